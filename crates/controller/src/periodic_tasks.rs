//! The tasks that a controller does by itself, and when each is due. There is no regular tick: a node with nothing to do sleeps.

use std::time::Duration;

use env::Instant;

use crate::broker_sessions::Sessions;
use crate::controller_state::Machine;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Task {
    ElectUncleanly,
    FenceSilent,
    ForgetTokens,
    LeadAsPreferred,
    NoOp,
}

/// The pause before a task that could not be carried out is tried again.
pub const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The pause before a long task goes on. Requests are decided in between.
const NEXT_PART_PAUSE: Duration = Duration::from_millis(10);

pub struct Periodic {
    elect_uncleanly_at: Instant,
    fence_silent_at: Instant,
    forget_tokens_at: Instant,
    lead_as_preferred_at: Instant,
    proposed_at: Instant,
}

impl Periodic {
    pub fn new(machine: &Machine) -> Self {
        let times = &machine.options.times;
        Self {
            elect_uncleanly_at: machine.now + times.unclean_election_interval,
            fence_silent_at: machine.now + times.session_max,
            forget_tokens_at: machine.now + times.token_check_interval,
            lead_as_preferred_at: times.rebalance_interval.map_or(Instant::NEVER, |interval| machine.now + interval),
            proposed_at: machine.now,
        }
    }

    pub fn proposed(&mut self, now: Instant) {
        self.proposed_at = now;
    }

    pub fn next(&self, machine: &Machine) -> (Task, Instant) {
        let idle_max = machine.options.times.idle_max.filter(|_| !is_alone(machine));
        let tasks = [
            (Task::FenceSilent, self.fence_silent_at),
            (Task::ForgetTokens, self.forget_tokens_at),
            (Task::NoOp, idle_max.map_or(Instant::NEVER, |idle| self.proposed_at + idle)),
            (Task::LeadAsPreferred, self.lead_as_preferred_at),
            (Task::ElectUncleanly, self.elect_uncleanly_at),
        ];
        tasks.into_iter().min_by_key(|(_, due)| *due).expect("the list has five tasks")
    }

    /// Plans when a task is due again. `None` means that it could not be carried out.
    pub fn done(&mut self, task: Task, outcome: Option<Outcome>, machine: &Machine) {
        let times = &machine.options.times;
        let next = |interval: Duration| match outcome {
            None => machine.now + RETRY_PAUSE,
            Some(Outcome::Again) => machine.now + NEXT_PART_PAUSE,
            Some(Outcome::At(at)) => at,
            Some(Outcome::Done) => machine.now + interval,
        };
        match task {
            Task::ElectUncleanly => self.elect_uncleanly_at = next(times.unclean_election_interval),
            Task::FenceSilent => self.fence_silent_at = next(times.session_max),
            Task::ForgetTokens => self.forget_tokens_at = next(times.token_check_interval),
            Task::LeadAsPreferred => {
                self.lead_as_preferred_at = next(times.rebalance_interval.unwrap_or(Duration::MAX));
            }
            Task::NoOp => self.proposed_at = machine.now,
        }
    }

    /// A controller that wakes up much too late did not run, and has heard no broker meanwhile. That time does not
    /// count against the brokers.
    pub fn forgive_pause(&self, sessions: &Sessions, late: Duration, now: Instant) {
        if late > sessions.max / 4 {
            tracing::warn!(late_ms = late.as_millis() as u64, "this controller did not run for a while");
            sessions.forgive(late, now);
        }
    }
}

/// When a task is due again.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Outcome {
    /// The task has more to do.
    Again,
    At(Instant),
    Done,
}

/// Whether no other node reads the log, so that no record need show that the quorum lives.
fn is_alone(machine: &Machine) -> bool {
    let controllers = &machine.image.controllers;
    machine.quorum.voters.len() <= 1 && machine.image.brokers.len() <= 1 && controllers.iter().nth(1).is_none()
}
