//! The transaction coordinators of this broker, the writer of transaction markers, and partition verification.
mod context;
mod coordinator;
mod marker_writer;
mod verification;

pub use self::context::{PartitionErrors, TransactionContext, each, same_for_all};
pub use self::coordinator::TransactionCoordinators;
pub use self::marker_writer::MarkerWriter;
