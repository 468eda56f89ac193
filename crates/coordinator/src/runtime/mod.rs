//! The runtime that all coordinators share, like Kafka's `CoordinatorRuntime`. An operation reads the state and yields
//! records and responses. The runtime appends the records, applies them, and defers each response until the records
//! that it may depend on are committed.
//!
//! It does no I/O: the caller provides the state machine, the log and the time, and sends the responses.

mod coordinator_runtime;
mod growth;
mod partition_writer;
mod state_machine;
mod time;
mod timers;

pub use self::coordinator_runtime::{CoordinatorRuntime, RuntimeLimits, TooManyRequests};
pub use growth::{Growth, GrowthCause};
pub use partition_writer::{AppendError, PartitionWriter};
pub use state_machine::{Response, Responses, StateMachine, Step, WriteFailure};
pub use time::Now;
pub use timers::Timers;
