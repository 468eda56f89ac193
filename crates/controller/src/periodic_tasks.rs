//! Schedules the controller's periodic tasks. There is no fixed tick: an idle node sleeps until the next task is due.

use std::time::Duration;

use env::Instant;

use crate::balancing::Balancing;
use crate::broker_sessions::BrokerSessions;
use crate::controller_result::TaskOutcome;
use crate::controller_state::ControllerState;
use crate::{durability_changes, maintenance};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PeriodicTask {
    Balance,
    SuperviseMaintenance,
    ElectUncleanly,
    FenceStaleBrokers,
    ExpireTokens,
    ExpireDurabilityChanges,
    ElectPreferred,
    NoOp,
}

/// The backoff before a failed task is retried.
pub const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// The delay before a long task continues, so that requests are handled in between.
const CONTINUE_DELAY: Duration = Duration::from_millis(10);
/// On a full disk the metadata log has only its preallocated space, which must last until a deletion arrives. So once a
/// broker's disk has been full for `FULL_DISK_GRACE`, NoOpRecords are at least this far apart.
const FULL_DISK_NO_OP_INTERVAL: Duration = Duration::from_secs(30);
const FULL_DISK_GRACE: Duration = Duration::from_secs(300);

pub struct PeriodicTasks {
    supervise_maintenance_at: Instant,
    elect_uncleanly_at: Instant,
    fence_stale_at: Instant,
    expire_tokens_at: Instant,
    expire_durability_at: Instant,
    elect_preferred_at: Instant,
    proposed_at: Instant,
    /// Since when each NoOpRecord has found a broker with a full disk.
    full_disk_since: Option<Instant>,
}

impl PeriodicTasks {
    pub fn new(state: &ControllerState) -> Self {
        let times = &state.options.times;
        Self {
            supervise_maintenance_at: next_supervision(state),
            elect_uncleanly_at: state.now + times.unclean_election_interval,
            fence_stale_at: state.now + times.session_max,
            expire_tokens_at: state.now + times.token_check_interval,
            expire_durability_at: next_durability_sweep(state),
            elect_preferred_at: times.rebalance_interval.map_or(Instant::NEVER, |interval| state.now + interval),
            proposed_at: state.now,
            full_disk_since: None,
        }
    }

    pub fn proposed(&mut self, now: Instant) {
        self.proposed_at = now;
    }

    /// Schedules the tasks that run only while the metadata has work for them.
    pub fn schedule_for_new_records(&mut self, state: &ControllerState) {
        self.expire_durability_at = self.expire_durability_at.min(next_durability_sweep(state));
        self.supervise_maintenance_at = self.supervise_maintenance_at.min(next_supervision(state));
    }

    pub fn next(&self, state: &ControllerState, balancing: &Balancing) -> (PeriodicTask, Instant) {
        let idle_max = state.options.times.idle_max.filter(|_| !is_alone(state));
        let saves_space = self.full_disk_since.is_some_and(|since| since + FULL_DISK_GRACE <= self.proposed_at);
        let idle_max = idle_max.map(|idle| if saves_space { idle.max(FULL_DISK_NO_OP_INTERVAL) } else { idle });

        let tasks = [
            (PeriodicTask::FenceStaleBrokers, self.fence_stale_at),
            (PeriodicTask::SuperviseMaintenance, self.supervise_maintenance_at),
            (PeriodicTask::ExpireTokens, self.expire_tokens_at),
            (PeriodicTask::ExpireDurabilityChanges, self.expire_durability_at),
            (PeriodicTask::NoOp, idle_max.map_or(Instant::NEVER, |idle| self.proposed_at + idle)),
            (PeriodicTask::ElectPreferred, self.elect_preferred_at),
            (PeriodicTask::ElectUncleanly, self.elect_uncleanly_at),
            (PeriodicTask::Balance, balancing.next_round_at()),
        ];
        tasks.into_iter().min_by_key(|(_, due)| *due).expect("the list is not empty")
    }

    /// Schedules the next run of a task. An `outcome` of `None` means that the task failed.
    pub fn done(&mut self, task: PeriodicTask, outcome: Option<TaskOutcome>, state: &ControllerState) {
        let times = &state.options.times;
        let next = |interval: Duration| match outcome {
            None => state.now + RETRY_BACKOFF,
            Some(TaskOutcome::Again) => state.now + CONTINUE_DELAY,
            Some(TaskOutcome::At(at)) => at,
            Some(TaskOutcome::Done) => state.now + interval,
        };
        match task {
            PeriodicTask::Balance => {} // It schedules its own rounds.
            PeriodicTask::SuperviseMaintenance => self.supervise_maintenance_at = next_supervision(state),
            PeriodicTask::ElectUncleanly => self.elect_uncleanly_at = next(times.unclean_election_interval),
            PeriodicTask::FenceStaleBrokers => self.fence_stale_at = next(times.session_max),
            PeriodicTask::ExpireTokens => self.expire_tokens_at = next(times.token_check_interval),
            PeriodicTask::ExpireDurabilityChanges => self.expire_durability_at = next_durability_sweep(state),
            PeriodicTask::ElectPreferred => {
                self.elect_preferred_at = next(times.rebalance_interval.unwrap_or(Duration::MAX));
            }
            PeriodicTask::NoOp => {
                self.proposed_at = state.now;
                let since = self.full_disk_since.unwrap_or(state.now);
                self.full_disk_since = state.sessions.disks.is_any_full().then_some(since);
            }
        }
    }

    /// Extends the broker sessions if the controller was stalled, and so could not receive heartbeats.
    pub fn compensate_stall(&self, sessions: &BrokerSessions, late: Duration, now: Instant) {
        if late > sessions.max / 4 {
            tracing::warn!(late_ms = late.as_millis() as u64, "this controller was stalled; extending broker sessions");
            sessions.extend_all(late, now);
        }
    }
}

fn next_supervision(state: &ControllerState) -> Instant {
    if maintenance::needs_supervision(&state.image) {
        state.now + maintenance::SUPERVISE_INTERVAL
    } else {
        Instant::NEVER
    }
}

fn next_durability_sweep(state: &ControllerState) -> Instant {
    if durability_changes::has_entries(&state.image) {
        state.now + durability_changes::SWEEP_INTERVAL
    } else {
        Instant::NEVER
    }
}

/// Whether this is a single-node cluster, which needs no NoOpRecords.
fn is_alone(state: &ControllerState) -> bool {
    let controllers = &state.image.controllers;
    state.quorum.voters.len() <= 1 && state.image.brokers.len() <= 1 && controllers.iter().nth(1).is_none()
}
