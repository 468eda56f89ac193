//! The transaction coordinators of this broker, the writer of transaction markers, and partition verification.
mod context;
mod coordinator;
mod marker_writer;
mod verification;

pub use self::context::{Parts, Verdicts, each, same_for_all};
pub use self::coordinator::Transactions;
pub use self::marker_writer::MarkerWriter;
