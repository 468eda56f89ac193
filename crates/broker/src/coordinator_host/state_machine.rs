//! The interface between a coordinator's state machine and the host that runs it.
use env::Instant;
use machine::Now;
use record::{BatchView, Offset, Record};
use tokio::sync::oneshot;

use super::partition_writer::{PartitionLog, Written};

/// The way of an answer to whoever has asked.
pub type Ticket<C> = oneshot::Sender<<C as Coordinator>::Answer>;

pub type Answers<C> = Vec<(Ticket<C>, <C as Coordinator>::Answer)>;

/// The machine that coordinates one partition.
pub trait Coordinator: Sized + Send + 'static {
    type Record: Written;
    type Answer: Send + 'static;

    const TOPIC: &'static str;
    /// What this coordinator serves, in words for the log.
    const SERVES: &'static str;

    /// Takes a record of the log while the machine loads, in the log's order. It may be a control record.
    fn replay(&mut self, batch: &BatchView<'_>, record: &Record<'_>) -> Result<(), String>;
    fn loaded(&mut self, log: &mut PartitionLog, log_end: Offset, high_watermark: Offset, now: Now) -> Answers<Self>;
    fn committed(&mut self, high_watermark: Offset) -> Answers<Self>;
    fn next_deadline(&self) -> Option<Instant>;
    fn tick(&mut self, log: &mut PartitionLog, now: Now) -> Answers<Self>;
    fn is_lost(&self) -> bool;
    fn resign(self) -> Answers<Self>;
}
