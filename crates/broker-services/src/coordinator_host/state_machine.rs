//! The interface between a coordinator's state machine and the host that runs it.
use coordinator::runtime::Now;
use env::Instant;
use metadata::restored_ends::RestoredEnds;
use record::{BatchView, Offset, Record};
use tokio::sync::oneshot;

use super::partition_writer::{CoordinatorRecord, PartitionLog};

/// The channel through which a coordinator's response reaches the request handler.
pub type ResponseSender<C> = oneshot::Sender<<C as Coordinator>::Response>;

pub type Responses<C> = Vec<(ResponseSender<C>, <C as Coordinator>::Response)>;

/// The state machine that coordinates one partition of an internal topic.
pub trait Coordinator: Sized + Send + 'static {
    type Record: CoordinatorRecord;
    type Response: Send + 'static;

    const TOPIC: &'static str;
    /// What this coordinator manages, such as "groups". It appears in log messages.
    const SERVES: &'static str;

    /// Applies one record while the coordinator loads, in offset order. It may be a control record.
    fn replay(&mut self, batch: &BatchView<'_>, record: &Record<'_>) -> Result<(), String>;
    /// Applies a restore of the cluster while the coordinator loads, after the records from before it.
    fn replay_restore(&mut self, _ends: RestoredEnds<'_>) {}
    fn loaded(&mut self, log: &mut PartitionLog, log_end: Offset, high_watermark: Offset, now: Now) -> Responses<Self>;
    fn committed(&mut self, high_watermark: Offset) -> Responses<Self>;
    fn next_deadline(&self) -> Option<Instant>;
    fn tick(&mut self, log: &mut PartitionLog, now: Now) -> Responses<Self>;
    fn is_unloaded(&self) -> bool;
    /// Estimates the memory of the state. It is 0 for a coordinator whose state another one accounts for.
    fn size_bytes(&self) -> usize {
        0
    }
    fn resign(self) -> Responses<Self>;
}

/// Implements the methods of [`Coordinator`] that every shard type has as inherent methods with the same signature.
macro_rules! delegate_to_shard {
    () => {
        fn committed(&mut self, high_watermark: Offset) -> Responses<Self> {
            Self::committed(self, high_watermark)
        }
        fn next_deadline(&self) -> Option<env::Instant> {
            Self::next_deadline(self)
        }
        fn tick(&mut self, log: &mut PartitionLog, now: Now) -> Responses<Self> {
            Self::tick(self, log, now)
        }
        fn is_unloaded(&self) -> bool {
            Self::is_unloaded(self)
        }
        fn resign(self) -> Responses<Self> {
            Self::resign(self)
        }
    };
}
pub(crate) use delegate_to_shard;
