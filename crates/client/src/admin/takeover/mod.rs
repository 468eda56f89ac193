//! The state of a takeover from Kafka in a running cluster: what each node runs, which is next, and what that one waits
//! for. Everything but [`finish`] also works in a cluster of Kafka alone.
pub mod finish;
mod identity;
mod nodes;
mod notes;
mod obstacles;
mod share_coordinators;
mod survey;
#[cfg(test)]
mod tests;
pub mod wait;

use env::collections::ColdSort;
use private_api::takeover::DescribeTakeover;
pub use private_api::takeover::TakeoverState;
use protocol::ErrorCode;
use schemars::JsonSchema;
use serde::Serialize;

pub use self::identity::{Identity, NodeKind, identify, kafka_release};
pub use self::nodes::{ControllerRole, NodeState, TakeoverNode};
pub use self::obstacles::{Obstacle, ObstacleCause};
use self::survey::Survey;
use crate::{Error, Session, inspect};

const KRAFT_VERSION: &str = "kraft.version";
const METADATA_VERSION: &str = "metadata.version";

#[derive(Clone, Debug, JsonSchema, Serialize)]
pub struct TakeoverStatus {
    pub cluster: Option<String>,
    pub state: TakeoverState,
    /// Whether nodes can be given back to Kafka.
    pub way_back_open: bool,
    pub quorum: TakeoverQuorum,
    pub levels: Vec<FeatureLevel>,
    pub nodes: Vec<TakeoverNode>,
    /// The node to replace next: brokers come first, then standby controllers, and the active controller last.
    pub next: Option<i32>,
    /// Whether nothing was found to wait for. Only `ottla takeover wait` makes sure that this is not outdated.
    pub ready: bool,
    pub waits_for: Vec<Obstacle>,
    /// What no waiting changes, such as the partitions that pause while the next node is stopped.
    pub notes: Vec<String>,
    pub next_command: Option<&'static str>,
}

#[derive(Clone, Debug, JsonSchema, Serialize)]
pub struct TakeoverQuorum {
    /// It is `static` at `kraft.version` 0, and `dynamic` above.
    pub kind: &'static str,
    /// The active controller, if one responds.
    pub leader: Option<i32>,
    pub voters: Vec<i32>,
}

#[derive(Clone, Debug, JsonSchema, Serialize)]
pub struct FeatureLevel {
    pub feature: String,
    pub level: i16,
    /// The level that `ottla takeover finish` raises it to. Only a broker that runs Ottla tells it.
    pub target: Option<i16>,
}

impl FeatureLevel {
    pub fn rises(&self) -> bool {
        self.target.is_some_and(|target| target > self.level)
    }
}

pub async fn status(session: &Session) -> Result<TakeoverStatus, Error> {
    let survey = Box::pin(Survey::take(session)).await?;
    let mut status = TakeoverStatus::of(&survey);
    status.notes = notes::list(session, &survey, &status, status.next).await;
    Ok(status)
}

/// Returns the state of a takeover that is open or finishing, with one request if the broker at hand runs Ottla.
pub(super) async fn unfinished(session: &Session) -> Option<TakeoverState> {
    let (connection, timeout) = (session.client.any().await.ok()?, session.timeout.min(inspect::BROKER_TIMEOUT));
    let metadata = match inspect::ask_on(&connection, -1, &DescribeTakeover {}, timeout).await {
        Err(Error { code: Some(ErrorCode::UnsupportedVersion), .. }) => {
            inspect::ask_all(session, &DescribeTakeover {}).await.ok()?.into_values().find_map(Result::ok)?
        }
        metadata => metadata.ok()?,
    };
    Some(metadata.state).filter(|state| matches!(state, TakeoverState::Open | TakeoverState::Finishing))
}

/// Describes a takeover that is open or finishing in one sentence, for the health of the cluster.
pub fn sentence(state: TakeoverState) -> &'static str {
    match state {
        TakeoverState::Finishing => {
            "The takeover from Kafka has ended, but the feature levels have not been raised yet."
        }
        _ => "A takeover from Kafka is open: feature levels, healing, balancing and maintenance wait for its end.",
    }
}

impl TakeoverStatus {
    /// Judges a survey. The notes need further requests, and are left empty.
    fn of(survey: &Survey) -> TakeoverStatus {
        let nodes = nodes::list(survey);
        let has = |kind| nodes.iter().any(|node| node.kind == kind);
        let state = match survey.metadata().map(|metadata| metadata.state) {
            Some(TakeoverState::None) | None if !has(NodeKind::Ottla) => TakeoverState::NotStarted,
            Some(TakeoverState::None) if !has(NodeKind::Kafka) => TakeoverState::None,
            Some(TakeoverState::None) | None => TakeoverState::Open,
            Some(state) => state,
        };
        let next = nodes::next(&nodes);
        let next_command = match state {
            _ if next.is_some() => Some("ottla takeover wait"),
            TakeoverState::Open | TakeoverState::Finishing => Some("ottla takeover finish"),
            _ => None,
        };
        let quorum = TakeoverQuorum {
            kind: if survey.level(KRAFT_VERSION) == 0 { "static" } else { "dynamic" },
            leader: survey.quorum.as_ref().ok().map(|quorum| quorum.leader_id),
            voters: survey.voters(),
        };
        let waits_for = obstacles::list(survey, &nodes);
        TakeoverStatus {
            cluster: survey.cluster.id.clone(),
            state,
            way_back_open: matches!(state, TakeoverState::NotStarted | TakeoverState::Open),
            quorum,
            levels: levels(survey),
            nodes,
            next,
            ready: waits_for.is_empty(),
            waits_for,
            notes: Vec::new(),
            next_command,
        }
    }
}

/// Lists the features that are finalized or will be, in the order in which they rise.
fn levels(survey: &Survey) -> Vec<FeatureLevel> {
    let targets = survey.metadata().map_or(&[][..], |metadata| &metadata.target_levels);
    let others = survey.levels.keys().chain(targets.iter().map(|(name, _)| name)).map(String::as_str);
    let mut names: Vec<&str> = [KRAFT_VERSION].into_iter().chain(others).collect();
    names.cold_sort_by_key(|name| (*name != KRAFT_VERSION, *name != METADATA_VERSION, *name));
    names.dedup();
    let level = |name: &str| FeatureLevel {
        feature: name.to_owned(),
        level: survey.level(name),
        target: targets.iter().find(|(known, _)| known == name).map(|(_, level)| *level),
    };
    names.into_iter().map(level).collect()
}

/// Names the first items as part of a sentence, and counts the others. Returns `None` if there are none.
fn named(items: impl IntoIterator<Item = impl ToString>) -> Option<String> {
    const NAMED_MAX: usize = 5;
    let mut items = items.into_iter();
    let names: Vec<String> = items.by_ref().take(NAMED_MAX).map(|item| item.to_string()).collect();
    match items.count() {
        0 => (!names.is_empty()).then(|| names.join(", ")),
        more => Some(format!("{} and {more} more", names.join(", "))),
    }
}
