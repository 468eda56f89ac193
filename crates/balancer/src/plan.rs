//! What the planner is asked for, and what it returns.

pub use private_api::moves::{Blocked, Cause, Move, Reason};
use serde::{Deserialize, Serialize};

/// The goals beyond healing and draining, which the model itself asks for.
#[derive(Clone, Copy, Debug)]
pub struct Goals {
    /// Whether directories above `disk_percent_max` are relieved.
    pub relieve_disks: bool,
    pub balance: Balance,
    /// The use at which a directory is relieved. A move fills a directory to 5 points less at most, and a move that
    /// heals to 5 points more.
    pub disk_percent_max: u8,
    /// The plan ends after this many moves. They are the most urgent ones.
    pub moves_max: usize,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Balance {
    Off,
    /// Replicas and leaderships move only to new brokers.
    NewBrokers,
    /// Rack spread is repaired, and the load of all brokers is evened out.
    All,
}

#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub struct Plan {
    /// The moves, the most urgent first. A partition has at most one.
    pub moves: Vec<Move>,
    pub blocked: Vec<Blocked>,
    /// What the moves give up, in sentences.
    pub warnings: Vec<String>,
    /// Whether the search has ended at its limit of steps, so that further moves might help.
    pub is_cut_short: bool,
}
