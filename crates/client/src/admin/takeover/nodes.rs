//! Joins what a survey has learned about each node, and chooses the node to replace next. Kafka 3.9 lists neither fenced
//! brokers nor registered controllers, so nodes are also found among the replicas and the members of the quorum.
use std::collections::{BTreeMap, BTreeSet};

use env::collections::Collect;
use private_api::takeover::Registration;
use schemars::JsonSchema;
use serde::Serialize;

use super::identity::{NodeKind, kafka_release};
use super::survey::Survey;

#[derive(Clone, Debug, JsonSchema, Serialize)]
pub struct TakeoverNode {
    pub id: i32,
    pub kind: NodeKind,
    /// The release of Kafka without its patch number, or that of an Ottla broker that responds.
    pub release: Option<String>,
    /// It is empty for a node of which only its fetches of the metadata log are known.
    pub roles: Vec<&'static str>,
    pub controller: Option<ControllerRole>,
    pub state: NodeState,
    /// The address of an unfenced broker.
    pub address: Option<String>,
    /// How many committed records of the metadata log it lacked at its last fetch.
    pub metadata_lag: Option<i64>,
    #[serde(flatten)]
    pub counts: ReplicaCounts,
}

#[derive(Clone, Copy, Debug, Default, JsonSchema, Serialize)]
pub struct ReplicaCounts {
    pub replicas: u64,
    pub replicas_out_of_sync: u64,
    pub leaders: u64,
    /// How many partitions have this broker as their preferred leader.
    pub preferred_leaders: u64,
    /// How many of those it does not lead.
    pub preferred_leaders_missing: u64,
}

#[derive(Clone, Copy, Debug, Eq, JsonSchema, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ControllerRole {
    /// A registered controller that is no voter.
    Observer,
    Standby,
    Active,
}

#[derive(Clone, Copy, Debug, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    Up,
    /// The broker is fenced, but has fetched the metadata log within the last seconds.
    Fenced,
    Down,
    /// Only an active controller could tell, and none responds.
    Unknown,
}

impl TakeoverNode {
    pub fn is_broker(&self) -> bool {
        self.roles.contains(&"broker")
    }

    pub(super) fn is_voter(&self) -> bool {
        self.controller >= Some(ControllerRole::Standby)
    }

    /// Whether only a registration is left of this node, which neither a partition nor the quorum needs.
    pub(super) fn is_left_behind(&self) -> bool {
        self.state == NodeState::Down && self.counts.replicas == 0 && !self.is_voter()
    }
}

pub(super) fn list(survey: &Survey) -> Vec<TakeoverNode> {
    let mut counts = BTreeMap::<i32, ReplicaCounts>::new();
    for (_, partition) in survey.cluster.partitions() {
        for (position, id) in partition.replicas.iter().enumerate() {
            let (counts, leads) = (counts.entry(*id).or_default(), partition.leader == *id);
            counts.replicas += 1;
            counts.replicas_out_of_sync += u64::from(!partition.isr.contains(id));
            counts.leaders += u64::from(leads);
            counts.preferred_leaders += u64::from(position == 0);
            counts.preferred_leaders_missing += u64::from(position == 0 && !leads);
        }
    }
    let registered = survey.metadata().into_iter().flat_map(|it| it.brokers.iter().chain(&it.controllers));
    let fetching = survey.quorum_members().filter(|member| survey.is_recent(member.last_fetch_timestamp));
    let mut ids: BTreeSet<i32> = counts.keys().chain(survey.cluster.brokers.keys()).copied().collect_set();
    ids.extend(registered.map(|it| it.id).chain(fetching.map(|it| it.replica_id)).chain(survey.voters()));
    ids.into_iter().map(|id| describe(survey, id, counts.get(&id).copied().unwrap_or_default())).collect()
}

fn describe(survey: &Survey, id: i32, counts: ReplicaCounts) -> TakeoverNode {
    let metadata = survey.metadata();
    let as_broker = metadata.and_then(|metadata| metadata.brokers.iter().find(|it| it.id == id));
    let as_controller = metadata.and_then(|metadata| metadata.controllers.iter().find(|it| it.id == id));
    let (unfenced, report) = (survey.cluster.brokers.get(&id), survey.report(id));
    let controller = match &survey.quorum {
        Ok(quorum) if quorum.leader_id == id => Some(ControllerRole::Active),
        _ if survey.voters().contains(&id) => Some(ControllerRole::Standby),
        _ => as_controller.map(|_| ControllerRole::Observer),
    };
    // A combined node that has become only a controller leaves a fenced broker without replicas behind.
    let is_broker =
        unfenced.is_some() || counts.replicas > 0 || as_broker.is_some() && controller < Some(ControllerRole::Standby);

    let registration: Option<&Registration> = as_broker.filter(|_| is_broker).or(as_controller);
    let (kind, metadata_version_max) =
        match (report.map(|it| &it.identity).or(survey.controllers.get(&id)), registration) {
            (Some(identity), _) => (identity.kind, identity.metadata_version_max),
            (None, Some(it)) => (if it.is_ottla { NodeKind::Ottla } else { NodeKind::Kafka }, it.metadata_version_max),
            (None, None) => (NodeKind::Unknown, None),
        };
    let release = match kind {
        NodeKind::Kafka => metadata_version_max.map(|level| kafka_release(level).to_owned()),
        _ => report.and_then(|report| Some(report.metadata.as_ref()?.release.clone())),
    };

    let member = survey.quorum_members().filter(|it| it.replica_id == id).max_by_key(|it| it.last_fetch_timestamp);
    let is_fetching = member.is_some_and(|member| survey.is_recent(member.last_fetch_timestamp));
    let cannot_be_asked = survey.is_inside_broker && kind == NodeKind::Kafka;
    let state = match unfenced {
        Some(_) if report.is_some() || cannot_be_asked && is_fetching => NodeState::Up,
        Some(_) if !cannot_be_asked => NodeState::Down,
        _ if survey.quorum.is_err() => NodeState::Unknown,
        _ if !is_fetching => NodeState::Down,
        _ if is_broker => NodeState::Fenced,
        _ => NodeState::Up,
    };
    let log_end = member.map(|member| member.log_end_offset).filter(|end| *end >= 0);
    let high_watermark = survey.quorum.as_ref().ok().map(|quorum| quorum.high_watermark);
    TakeoverNode {
        id,
        kind,
        release,
        roles: [is_broker.then_some("broker"), controller.map(|_| "controller")].into_iter().flatten().collect(),
        controller,
        state,
        address: unfenced.map(|broker| broker.address.to_string()),
        metadata_lag: high_watermark.zip(log_end).map(|(committed, end)| committed.saturating_sub(end).max(0)),
        counts,
    }
}

/// A faulty active controller can stop every other node, so it is replaced last, and other controllers just before it.
pub(super) fn next(nodes: &[TakeoverNode]) -> Option<i32> {
    let left = nodes.iter().filter(|it| it.kind != NodeKind::Ottla && !it.roles.is_empty() && !it.is_left_behind());
    let order =
        |it: &&TakeoverNode| (it.controller == Some(ControllerRole::Active), !it.is_broker(), it.controller, it.id);
    left.min_by_key(order).map(|node| node.id)
}
