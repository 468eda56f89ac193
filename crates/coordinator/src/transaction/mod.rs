//! Transactions, as Kafka 4.4's transaction coordinator serves them: which producer speaks for a transactional id,
//! which partitions its transaction has written to, and whether it was committed. One [`TransactionShard`] is one
//! partition of `__transaction_state`. The server gets the outcome as [`TxnMarkers`], and writes them to the partitions.
mod api;
mod config;
mod end_txn;
mod expiration;
mod record;
mod request_handlers;
mod shard;
mod state_machine;
mod transaction_metadata;

pub use api::{TransactionRequest, TransactionResponse};
pub use config::TransactionConfig;
pub use record::{ReplayError, TransactionRecord};
pub use shard::{Responses, TransactionShard, TxnMarkers};
pub use transaction_metadata::{Partitions, Producer, Transaction, TransactionState};
