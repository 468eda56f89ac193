//! The transaction coordinator of Kafka 4.4. One [`TransactionShard`] serves one partition of `__transaction_state`. It
//! returns the result of each transaction as [`TxnMarkers`], which the server writes to the transaction's partitions.
mod api;
mod config;
mod end_txn;
mod expiration;
mod held_additions;
mod memory;
mod record;
mod request_handlers;
mod shard;
mod state_machine;
mod transaction_metadata;

pub use api::{TransactionRequest, TransactionResponse};
pub use config::TransactionConfig;
pub use memory::ID_BYTES;
pub use record::{ReplayError, TransactionRecord};
pub use shard::{Responses, TransactionShard, TxnMarkers};
pub use transaction_metadata::{Partitions, Producer, Transaction, TransactionState};
