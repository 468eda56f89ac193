//! Replication: the partitions that a broker hosts, as leader or follower. This crate builds on the log storage and the
//! cluster metadata, and contains no request handlers.
pub mod alter_partition;
mod batch_validation;
mod damaged_replicas;
pub mod delayed_produce;
pub mod failing_disks;
mod fetcher;
pub mod future_replica;
pub mod leader;
mod live_brokers;
pub mod log_dir_notice;
mod log_reports;
mod mutant;
pub mod partition;
pub mod placement;
pub mod purgatory;
pub mod replicas;
mod stalled_followers;
pub mod stray_logs;
mod topic_config;
pub mod topic_metrics;

pub use fetcher::FetchSettings;
#[cfg(feature = "mutants")]
pub use mutant::{Mutant, plant};
pub use partition::Partition;
pub use placement::Placement;
pub use replicas::{Replicas, ReplicationSettings};
