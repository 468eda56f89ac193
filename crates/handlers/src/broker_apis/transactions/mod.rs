//! The handlers for transactions and producer ids.
mod producer_admission;
pub(crate) mod producer_requests;
pub(crate) mod transaction_admin;
pub(crate) mod txn_offset_commit;
pub(crate) mod write_txn_markers;
