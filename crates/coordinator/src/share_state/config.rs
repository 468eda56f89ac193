//! The `share.coordinator.*` configs that the share coordinator uses, with Kafka 4.4's defaults
//! (`ShareCoordinatorConfig`). The configs of the state topic itself are handled by the server.
use std::time::Duration;

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ShareStateConfig {
    /// `share.coordinator.cold.partition.snapshot.interval.ms`
    pub cold_snapshot_interval: Duration,
    /// `share.coordinator.state.topic.prune.interval.ms`
    pub prune_interval: Duration,
    /// `share.coordinator.snapshot.update.records.per.snapshot`
    pub updates_per_snapshot: u32,
    /// `share.coordinator.write.timeout.ms`: how long a response waits for its records to be committed.
    pub commit_timeout: Duration,
    /// The maximum number of pending requests per partition. Kafka has no such config.
    pub pending_requests_max: usize,
}

impl Default for ShareStateConfig {
    fn default() -> ShareStateConfig {
        ShareStateConfig {
            cold_snapshot_interval: Duration::from_secs(300),
            prune_interval: Duration::from_secs(300),
            updates_per_snapshot: 500,
            commit_timeout: Duration::from_secs(5),
            pending_requests_max: 100_000,
        }
    }
}
