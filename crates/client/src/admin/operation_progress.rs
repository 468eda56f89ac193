//! Finds out how far a drain, a balance or a set of moves has come. All state is in the cluster, so any client may ask
//! at any time. Each function makes one observation; the caller repeats it until the operation has ended.
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::collections::Collect;
use private_api::admin_messages::{Assignment, BalanceEnd, BrokerStatus, Status};
use private_api::moves::{Blocked, Cause, Reason};

use super::partition_moves::{by_id, id_of};
use super::{balancing, partitions, topics};
use crate::{Cluster, Error, Session, Topics};

/// One observation waits at most this long for a response, so that a broker that hangs is soon left for another.
const OBSERVATION_TIMEOUT: Duration = Duration::from_secs(15);

/// The reasons of the moves that a job of `ottla cluster balance` makes.
pub const BALANCE_REASONS: [Reason; 4] =
    [Reason::RelieveDisk, Reason::RepairRacks, Reason::BalanceLeaders, Reason::Balance];

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Progress {
    Running {
        /// How many replicas, moves or leaderships are left.
        left: u64,
        bytes_left: u64,
        /// Why something does not go on, in sentences.
        obstacles: Vec<String>,
    },
    Done,
    /// The operation has ended before its goal, for this reason.
    Unfinished(String),
}

impl Progress {
    /// Nothing is copied, and the operation waits for these reasons.
    pub fn waiting(obstacles: Vec<String>) -> Progress {
        Progress::Running { left: 0, bytes_left: 0, obstacles }
    }
}

/// Returns the session for one observation. It refreshes the list of brokers, since those that the client knows may be
/// the ones that are removed.
pub(super) async fn observer(session: &Session) -> Result<Session, Error> {
    session.client.metadata(Topics::None).await?;
    Ok(session.with_timeout_max(OBSERVATION_TIMEOUT))
}

/// Fails unless each of the brokers is registered, or was unregistered too early and still has replicas.
pub async fn check_drainable(session: &Session, status: &Status, ids: &[i32]) -> Result<(), Error> {
    let unknown = replicas_of_unregistered(session, status, ids).await?.into_iter().find(|(_, count)| *count == 0);
    unknown.map_or(Ok(()), |(id, _)| Err(balancing::no_such_broker(id)))
}

/// Counts the replicas of those `ids` that the status lacks.
async fn replicas_of_unregistered(
    session: &Session,
    status: &Status,
    ids: &[i32],
) -> Result<BTreeMap<i32, u64>, Error> {
    let unregistered = ids.iter().filter(|id| status.brokers.iter().all(|broker| broker.id != **id));
    let mut counts: BTreeMap<i32, u64> = unregistered.map(|id| (*id, 0)).collect_map();
    if !counts.is_empty() {
        let cluster = session.client.metadata(Topics::All).await?;
        for id in cluster.partitions().flat_map(|(_, partition)| &partition.replicas) {
            counts.entry(*id).and_modify(|count| *count += 1);
        }
    }
    Ok(counts)
}

pub async fn of_drain(session: &Session, ids: &[i32]) -> Result<Progress, Error> {
    let status = balancing::status(&observer(session).await?).await?;
    let brokers: Vec<&BrokerStatus> = status.brokers.iter().filter(|broker| ids.contains(&broker.id)).collect();
    if let Some(broker) = brokers.iter().find(|broker| !broker.is_draining && !broker.is_removing) {
        return Ok(Progress::Unfinished(format!("somebody has cancelled the drain of broker {}", broker.id)));
    }
    let unregistered = replicas_of_unregistered(session, &status, ids).await?;
    let logs = brokers.iter().map(|broker| broker.replicas + broker.unconfirmed_logs);
    let left = logs.chain(unregistered.values().copied()).sum();
    if left == 0 {
        return Ok(Progress::Done);
    }
    // The replicas of a fenced broker leave it by healing.
    let is_fenced = !unregistered.is_empty() || brokers.iter().any(|broker| broker.fenced_for_ms.is_some());
    let reasons: &[Reason] = if is_fenced { &[Reason::Drain, Reason::Heal] } else { &[Reason::Drain] };
    let is_of_others = |id: i32| !ids.contains(&id) && status.brokers.iter().any(|it| it.id == id && it.is_draining);
    let obstacles = obstacles(&status, |it| reasons.contains(&it.reason) && !it.broker.is_some_and(is_of_others));
    Ok(Progress::Running { left, bytes_left: remaining(&status, reasons).1, obstacles })
}

pub async fn of_balance(session: &Session) -> Result<Progress, Error> {
    let session = observer(session).await?;
    let status = balancing::status(&session).await?;
    if status.is_balancing {
        let (left, bytes_left) = remaining(&status, &BALANCE_REASONS);
        let obstacles = obstacles(&status, |it| BALANCE_REASONS.contains(&it.reason));
        return Ok(Progress::Running { left, bytes_left, obstacles });
    }
    let unfinished = |why: &str| Progress::Unfinished(why.to_owned());
    Ok(match status.last_balance {
        Some(BalanceEnd::Balanced) => Progress::Done,
        Some(BalanceEnd::BytesExhausted) => {
            unfinished("the job has copied the approved bytes, and has ended short of balance")
        }
        Some(BalanceEnd::Incomplete) => unfinished(
            "the job has ended short of balance: partitions are under-replicated, or the search has reached its limit",
        ),
        Some(BalanceEnd::Cancelled) | None => unfinished("somebody has cancelled the balancing job"),
    })
}

pub async fn of_moves(session: &Session, assignments: &[Assignment]) -> Result<Progress, Error> {
    let session = observer(session).await?;
    let mut all = partitions::ongoing(&session).await?;
    let ours = assignments.iter().filter_map(|wanted| {
        all.remove_entry(&id_of(wanted)).filter(|(_, ongoing)| have_same_brokers(&ongoing.new, &wanted.replicas))
    });
    let ours: BTreeMap<_, _> = ours.collect_map();
    if ours.is_empty() {
        return outcome_of_moves(&session, assignments).await;
    }
    let status = balancing::status_if_supported(&session).await?;
    let moving = partitions::progress_of(&session, &ours, status.as_ref()).await;
    let bytes_left = moving.iter().map(|it| it.planned.bytes.saturating_sub(it.copied_bytes)).sum();
    let obstacles = match status {
        Some(status) => obstacles(&status, |it| it.reason == Reason::Requested),
        None => {
            let (running, targets) = (session.client.cluster(), ours.values().flat_map(|it| &it.adding));
            let away: BTreeSet<_> = targets.filter(|id| !running.brokers.contains_key(id)).collect_set();
            away.iter().map(|id| format!("Broker {id} is fenced. The moves to it go on when it is back.")).collect()
        }
    };
    Ok(Progress::Running { left: moving.len() as u64, bytes_left, obstacles })
}

/// Tells moves that are complete from those that somebody has cancelled or replaced, once none is under way.
async fn outcome_of_moves(session: &Session, assignments: &[Assignment]) -> Result<Progress, Error> {
    let missed = |cluster: &Cluster, is_met: fn(&[i32], &[i32]) -> bool| -> Vec<&Assignment> {
        let partitions = by_id(cluster);
        let has_arrived = |it: &Assignment| {
            partitions.get(&(it.topic.as_str(), it.partition)).is_some_and(|now| is_met(&now.replicas, &it.replicas))
        };
        assignments.iter().filter(|it| !has_arrived(it)).collect()
    };
    let names: BTreeSet<&String> = assignments.iter().map(|it| &it.topic).collect_set();
    let names: Vec<String> = names.into_iter().cloned().collect();
    topics::await_metadata(session, &names, |cluster| missed(cluster, |now, wanted| now == wanted).is_empty()).await?;
    Ok(match missed(&session.client.cluster(), have_same_brokers)[..] {
        [] => Progress::Done,
        [only] => Progress::Unfinished(format!(
            "somebody has cancelled or replaced the move of {}, or has deleted its topic",
            id_of(only)
        )),
        ref several => Progress::Unfinished(format!(
            "somebody has cancelled or replaced {} of {} moves, or has deleted their topics; the first is that of {}",
            several.len(),
            assignments.len(),
            id_of(several[0])
        )),
    })
}

/// Returns the number of moves and the bytes that are left for these reasons.
pub fn remaining(status: &Status, reasons: &[Reason]) -> (u64, u64) {
    let remaining = status.remaining.iter().filter(|it| reasons.contains(&it.reason));
    remaining.fold((0, 0), |(moves, bytes), it| (moves + it.moves, bytes + it.bytes))
}

fn obstacles(status: &Status, concerns: impl Fn(&Blocked) -> bool) -> Vec<String> {
    let holds_back_commands = |it: &&Blocked| match (it.cause, it.reason) {
        // The switches and the waiting time of healing govern only what moves by itself.
        (Cause::Disabled, _) | (Cause::Waiting, Reason::Heal) => false,
        // The job does not wait for pinned partitions.
        (Cause::Pinned, _) => false,
        // This is about the steps of a removal that follow the drain.
        (Cause::Waiting, Reason::Drain) => it.partitions > 0,
        _ => true,
    };
    status.blocked.iter().filter(holds_back_commands).filter(|it| concerns(it)).map(|it| it.message.clone()).collect()
}

fn have_same_brokers(left: &[i32], right: &[i32]) -> bool {
    left.len() == right.len() && left.iter().all(|id| right.contains(id))
}
