//! What the active controller says about reassignments for the metrics: what is left to move, what is blocked, and how
//! many moves have ended. A scrape reads the summary of the last round, and never waits for the controller.

use std::collections::BTreeMap;

use balancer::plan::{Cause, Reason};
use env::sync::{Mutex, MutexGuard};
use private_api::admin_messages::{Remaining, Status};

#[derive(Debug, Default)]
pub struct MoveMetrics(Mutex<MoveSummary>);

#[derive(Clone, Debug, Default)]
pub struct MoveSummary {
    pub remaining: Vec<Remaining>,
    /// The number of partitions that should move and cannot.
    pub blocked: BTreeMap<(Reason, Cause), u64>,
    /// The moves that have ended while this process was the active controller.
    pub finished: BTreeMap<Reason, u64>,
    pub cancelled: BTreeMap<Reason, u64>,
}

impl MoveMetrics {
    fn lock(&self) -> MutexGuard<'_, MoveSummary> {
        self.0.lock()
    }

    pub fn publish(&self, status: &Status) {
        let mut summary = self.lock();
        summary.remaining.clone_from(&status.remaining);
        summary.blocked.clear();
        for blocked in &status.blocked {
            *summary.blocked.entry((blocked.reason, blocked.cause)).or_default() += blocked.partitions;
        }
    }

    pub fn count_finished(&self, reason: Reason) {
        *self.lock().finished.entry(reason).or_default() += 1;
    }

    pub fn count_cancelled(&self, reason: Reason) {
        *self.lock().cancelled.entry(reason).or_default() += 1;
    }

    pub fn summary(&self) -> MoveSummary {
        self.lock().clone()
    }
}
