//! The one shape of the coordinators: *decide* (reads state, yields records and answers) -> *append* to the log ->
//! *apply* -> hold each answer until the records that it may depend on are committed. Knows no group, no transaction,
//! no clock, no task and no log format: the caller brings the machine, the log and the time, and sends the answers that
//! come back.

mod partition_writer;
mod runtime;
mod state_machine;
mod time;
mod timers;

pub use partition_writer::{AppendError, PartitionWriter};
pub use runtime::{CoordinatorRuntime, RuntimeLimits, TooManyRequests};
pub use state_machine::{Response, Responses, StateMachine, Step, WriteFailure};
pub use time::Now;
pub use timers::Timers;
