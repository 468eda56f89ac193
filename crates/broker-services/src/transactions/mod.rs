//! The transaction coordinators of this broker, the writer of transaction markers, and partition verification.
mod commit_hold;
mod coordinator;
mod coordinator_context;
mod late_transactions;
mod marker_writer;
mod verification;

pub use self::commit_hold::{CommitHold, HOLD_MAX, HOLD_SPACING};
pub use self::coordinator::TransactionCoordinators;
pub use self::coordinator_context::{PartitionErrors, TransactionContext, each, same_for_all};
pub use self::late_transactions::LateTransactions;
pub use self::marker_writer::MarkerWriter;
