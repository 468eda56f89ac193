//! Observes a cluster until a node may be stopped. One survey without obstacles is not enough: the metadata still lists
//! a node that has just been told to stop, and the quorum one that has just died. So the cluster must stay that way for
//! a while, in which every voter catches up again, and every broker applies what was committed before.
use std::time::Duration;

use env::Instant;
use env::collections::ColdSort;
use env::sync::Mutex;

use super::obstacles::{ObstacleCause, possible_voters};
use super::survey::Survey;
use super::{TakeoverStatus, named, notes};
use crate::admin::elections::{self, Election};
use crate::admin::operation_progress::Progress;
use crate::{Error, ErrorKind, Session};

/// A broker that is told to stop leaves its ISRs well within this time.
const STEADY_MIN: Duration = Duration::from_secs(2);
/// A controller that has caught up and is to become a voter does so well within this time.
const JOIN_MAX: Duration = Duration::from_secs(30);
/// A survey lists every replica, so a large cluster is surveyed less often while there are obstacles.
const BACKOFF_PER_REPLICA: Duration = Duration::from_micros(100);
const BACKOFF_MAX: Duration = Duration::from_secs(4);

pub struct Wait {
    /// The node to be stopped, if it is not simply the next.
    node: Option<i32>,
    elects_preferred_leaders: bool,
    steady: Mutex<Option<Steady>>,
    outcome: Mutex<Option<Ready>>,
}

pub struct Ready {
    /// The node that may be stopped. It is `None` if none was named and all run Ottla.
    pub node: Option<i32>,
    pub status: TakeoverStatus,
}

/// The first of an unbroken series of surveys without obstacles.
#[derive(Clone)]
pub(super) struct Steady {
    since: Instant,
    controller_time_ms: i64,
    high_watermark: i64,
    /// The leader epoch of the quorum, its voters and the next node. A change of any begins a new series.
    key: (i32, Vec<i32>, Option<i32>),
}

impl Wait {
    pub fn new(node: Option<i32>, elects_preferred_leaders: bool) -> Wait {
        Wait { node, elects_preferred_leaders, steady: Mutex::default(), outcome: Mutex::default() }
    }

    /// The outcome, once [`Self::observe`] has returned `Progress::Done`.
    pub fn into_outcome(self) -> Option<Ready> {
        self.outcome.into_inner()
    }

    pub async fn observe(&self, session: &Session) -> Result<Progress, Error> {
        let earlier = self.steady.lock().take();
        let survey = Survey::take(session).await?;
        let mut status = TakeoverStatus::of(&survey);
        if let Some(denied) = status.waits_for.iter().find(|it| it.cause == ObstacleCause::NotAuthorized) {
            return Err(Error { kind: ErrorKind::NotAuthorized, ..Error::new(&denied.message) });
        }
        // Without an active controller, the list may lack the controllers.
        if let Some(id) = self.node.filter(|id| survey.quorum.is_ok() && status.nodes.iter().all(|it| it.id != *id)) {
            return Err(
                Error::not_found(format!("there is no node {id}")).hint("`ottla takeover status` lists the nodes")
            );
        }
        let clock = &session.env.clock;
        let Some(present) = Steady::of(&survey, &status, clock.now()) else {
            let replicas: u64 = status.nodes.iter().map(|node| node.counts.replicas).sum();
            let backoff = BACKOFF_PER_REPLICA.saturating_mul(u32::try_from(replicas).unwrap_or(u32::MAX));
            clock.sleep_until(clock.now() + backoff.min(BACKOFF_MAX)).await;
            return Ok(Progress::waiting(status.waits_for.into_iter().map(|it| it.message).collect()));
        };
        if self.elects_preferred_leaders && status.nodes.iter().any(|it| it.counts.preferred_leaders_missing > 0) {
            return Box::pin(elect_preferred_leaders(session, &survey)).await;
        }
        let (now, steady) = (present.since, earlier.filter(|it| it.key == present.key).unwrap_or(present));
        *self.steady.lock() = Some(steady.clone());
        if now.since(steady.since) < STEADY_MIN {
            return Ok(Progress::waiting(Vec::new()));
        }
        let joining = named(possible_voters(&survey, &status.nodes));
        if let Some(ids) = joining.filter(|_| now.since(steady.since) < JOIN_MAX) {
            let seconds = JOIN_MAX.as_secs();
            let obstacle =
                format!("The quorum has only two voters, and these nodes get {seconds} s to join it: {ids}.");
            return Ok(Progress::waiting(vec![obstacle]));
        }
        if let Some(ids) = named(steady.unconfirmed(&survey)) {
            return Ok(Progress::waiting(vec![format!("These nodes have not confirmed the newest metadata: {ids}.")]));
        }
        let node = self.node.or(status.next);
        status.notes = notes::list(session, &survey, &status, node).await;
        *self.outcome.lock() = Some(Ready { node, status });
        Ok(Progress::Done)
    }
}

impl Steady {
    /// Returns `None` if the survey has found an obstacle.
    pub(super) fn of(survey: &Survey, status: &TakeoverStatus, now: Instant) -> Option<Steady> {
        let quorum = survey.quorum.as_ref().ok().filter(|_| status.ready)?;
        Some(Steady {
            since: now,
            controller_time_ms: survey.controller_time_ms(),
            high_watermark: quorum.high_watermark,
            key: (quorum.leader_epoch, status.quorum.voters.clone(), status.next),
        })
    }

    /// The nodes of a later survey that have not shown since this one that they run and have its metadata.
    pub(super) fn unconfirmed(&self, survey: &Survey) -> Vec<i32> {
        let voters = survey.quorum.iter().flat_map(|quorum| &quorum.current_voters);
        let voters = voters.filter(|voter| voter.last_caught_up_timestamp <= self.controller_time_ms);
        let brokers =
            survey.reports().filter(|(_, it)| it.identity.metadata_offset < self.high_watermark.saturating_sub(1));
        let mut ids: Vec<i32> = voters.map(|voter| voter.replica_id).chain(brokers.map(|(id, _)| id)).collect();
        ids.cold_sort();
        ids.dedup();
        ids
    }
}

async fn elect_preferred_leaders(session: &Session, survey: &Survey) -> Result<Progress, Error> {
    let due = survey.cluster.partitions().filter(|(_, it)| it.replicas.first() != Some(&it.leader));
    let plan = due.map(|(topic, partition)| Election {
        topic: topic.name.clone(),
        partition: partition.index,
        leader: Some(partition.leader),
        running: partition.replicas.clone(),
        away: Vec::new(),
        new_leader: partition.replicas.first().copied(),
    });
    let plan: Vec<Election> = plan.collect();
    let errors = elections::execute(session, &plan, false).await?;
    let obstacle = match errors.into_iter().next() {
        Some(error) if error.kind == ErrorKind::NotAuthorized => return Err(error),
        Some(error) => format!("A preferred leader cannot be elected: {error}."),
        None => format!("The preferred leaders of {} partition(s) are being elected.", plan.len()),
    };
    Ok(Progress::waiting(vec![obstacle]))
}
