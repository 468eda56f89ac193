//! The `transaction.*` and `transactional.*` configs that the coordinator uses, with Kafka 4.4's defaults
//! (`TransactionStateManagerConfig`). The configs of the state topic itself are handled by the server.
use std::time::Duration;

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct TransactionConfig {
    /// `transaction.max.timeout.ms`
    pub timeout_ms_max: i32,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`
    pub timeout_check_interval: Duration,
    /// `transactional.id.expiration.ms`
    pub expiration: Duration,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`
    pub expiration_check_interval: Duration,
    /// How long a response waits for its records to be committed.
    pub commit_timeout: Duration,
    /// How long requests that add partitions wait for the completion of the previous transaction, from the first on. It is
    /// short, because a broker's requests for other producers may wait behind them.
    pub hold_max: Duration,
    /// The maximum number of pending requests per partition. Kafka has no such config.
    pub pending_requests_max: usize,
}

impl Default for TransactionConfig {
    fn default() -> TransactionConfig {
        TransactionConfig {
            timeout_ms_max: 900_000,
            timeout_check_interval: Duration::from_secs(10),
            expiration: Duration::from_secs(7 * 24 * 3600),
            expiration_check_interval: Duration::from_secs(3600),
            commit_timeout: Duration::from_secs(30),
            hold_max: Duration::from_millis(30),
            pending_requests_max: 100_000,
        }
    }
}
