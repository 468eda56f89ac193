//! Replication: the partitions that a broker hosts, as leader or follower. This crate builds on the log storage and the
//! cluster metadata, and contains no request handlers.
pub mod alter_partition;
mod batch_validation;
mod bucket_election;
pub mod catch_up;
mod client_rates;
mod damaged_replicas;
pub mod delayed_produce;
mod deletion_hold;
pub mod directory_moves;
pub mod failing_disks;
pub mod fetch_watch;
mod fetcher;
mod follower_starts;
pub mod future_replica;
mod lag_checks;
pub mod leader;
mod leaderless_log_reports;
mod live_brokers;
pub mod load_reporter;
pub mod log_dir_placement;
mod log_dir_space;
pub mod log_dirs_tagged_field;
mod misplaced_logs;
mod new_leaderships;
mod outdated_logs;
pub mod partition;
mod planted_bugs;
mod producer_shortages;
pub mod purgatory;
pub mod read_timeout;
mod reassigned_logs;
pub mod refill;
pub mod replica_manager;
mod stalled_followers;
mod stray_logs;
pub mod throttle;
pub mod tiering;
mod topic_config;
pub mod topic_metrics;

#[cfg(feature = "mutants")]
pub use crate::planted_bugs::{Mutant, plant};
pub use bucket_election::bucket_purpose;
pub use fetcher::FetchSettings;
pub use log_dir_placement::Placement;
pub use partition::Partition;
pub use replica_manager::{Replicas, ReplicationSettings};
