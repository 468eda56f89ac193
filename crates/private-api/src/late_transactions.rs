//! The queries by which a health check finds hanging transactions. They need Describe on the cluster, and name no
//! transactional id. ListTransactions would not do: it hides the ids that the caller may not describe, and does not tell
//! whether a coordinator is missing.
use serde::{Deserialize, Serialize};

use crate::Query;

/// The most transactions that one broker lists. They are those that hold back the most records.
pub const TRANSACTIONS_MAX: usize = 100;

/// Lists the open transactions whose last record is older than a minute or `transaction.max.timeout.ms`, on the
/// partitions that the broker leads and the caller may describe.
#[derive(Deserialize, Serialize)]
pub struct ListLateTransactions {}

impl Query for ListLateTransactions {
    const NAME: &'static str = "ListLateTransactions";
    type Result = Vec<LateTransaction>;
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct LateTransaction {
    pub topic: String,
    pub partition: i32,
    pub start_offset: i64,
    pub producer: i64,
}

/// Asks which of at most [`TRANSACTIONS_MAX`] transactions the broker's coordinators will end.
#[derive(Deserialize, Serialize)]
pub struct FindCoordinatedTransactions {
    pub transactions: Vec<LateTransaction>,
}

impl Query for FindCoordinatedTransactions {
    const NAME: &'static str = "FindCoordinatedTransactions";
    type Result = CoordinatedTransactions;
}

#[derive(Deserialize, Serialize)]
pub struct CoordinatedTransactions {
    pub in_progress: Vec<LateTransaction>,
    /// The partitions of `__transaction_state` whose coordinators were asked.
    pub coordinators: Vec<i32>,
    /// How many partitions that topic has.
    pub coordinator_count: usize,
}
