//! Delayed Produce: waits until appended records satisfy the producer's `acks`. The condition is checked again at each
//! wake-up, since a partition also wakes its waiters when it loses its leadership or its disk.
use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Instant};
use record::{LeaderEpoch, Offset};
use smallvec::SmallVec;

use crate::partition::{Acks, AppendError, Partition};
use crate::purgatory::{DelayedRequest, Registration, WaitCondition};

/// How often a waiting Produce looks whether its log directories are stuck.
const STUCK_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// An append that may have to wait, and its outcome.
pub struct PendingAppend {
    pub partition: Arc<Partition>,
    pub end: Offset,
    /// The leader epoch of the last appended record. In a later epoch another record may have the same offset.
    pub epoch: LeaderEpoch,
    pub outcome: Outcome,
}

#[derive(Debug)]
pub enum Outcome {
    Acknowledged,
    Failed(AppendError),
    /// The append is not acknowledged yet. At the deadline the response is REQUEST_TIMED_OUT, and the records stay in
    /// the log.
    Pending,
}

/// Like [`acknowledged`], but also returns once all pending appends are in stuck log directories, since the later
/// responses of the connection wait for this one.
pub async fn acknowledged_or_stuck(
    appended: &mut [PendingAppend],
    acks: Acks,
    clock: &dyn Clock,
    mut now: Instant,
    deadline: Instant,
) {
    let is_awaited = |one: &PendingAppend| matches!(one.outcome, Outcome::Pending) && !one.partition.is_stuck();
    while appended.iter().any(is_awaited) {
        let until = deadline.min(now + STUCK_CHECK_INTERVAL);
        acknowledged(appended, acks, clock, until).await;
        if until == deadline || !appended.iter().any(|one| matches!(one.outcome, Outcome::Pending)) {
            return;
        }
        now = clock.now();
    }
    update_outcomes(appended, acks);
}

/// Returns when no outcome is [`Outcome::Pending`] any more, or at the deadline.
pub async fn acknowledged(appended: &mut [PendingAppend], acks: Acks, clock: &dyn Clock, deadline: Instant) {
    loop {
        update_outcomes(appended, acks);
        let missing = appended.iter().filter(|one| matches!(one.outcome, Outcome::Pending)).count();
        if missing == 0 {
            return;
        }
        let waiting = DelayedRequest::new(missing);
        let _registrations: SmallVec<Registration, 1> =
            appended.iter_mut().filter_map(|one| register(one, acks, &waiting)).collect();
        if !waiting.until(clock, deadline).await {
            return update_outcomes(appended, acks);
        }
    }
}

fn update_outcomes(appended: &mut [PendingAppend], acks: Acks) {
    for one in appended.iter_mut().filter(|one| matches!(one.outcome, Outcome::Pending)) {
        one.outcome = match one.partition.is_acknowledged(acks, one.end, one.epoch) {
            Ok(true) => Outcome::Acknowledged,
            Ok(false) => Outcome::Pending,
            Err(error) => Outcome::Failed(error),
        };
    }
}

/// Registers the waiter and then checks the condition again, since an advance before the registration wakes nobody.
fn register(one: &mut PendingAppend, acks: Acks, waiting: &Arc<DelayedRequest>) -> Option<Registration> {
    if !matches!(one.outcome, Outcome::Pending) {
        return None;
    }
    let until = match acks {
        Acks::All => WaitCondition::Committed(one.end),
        Acks::Leader | Acks::None => WaitCondition::Durable(one.end),
    };
    let registration = one.partition.register(until, waiting);
    if let Ok(false) = one.partition.is_acknowledged(acks, one.end, one.epoch) {
        return Some(registration);
    }
    registration.holds();
    None
}
