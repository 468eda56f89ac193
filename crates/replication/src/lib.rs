//! Replication: the partitions that a broker hosts, as leader or follower. This crate builds on the log storage and the
//! cluster metadata, and contains no request handlers.
pub mod acknowledged;
mod batch_validation;
mod damaged_replicas;
pub mod failing_disks;
mod fetcher;
pub mod in_sync;
pub mod leader;
mod live_brokers;
mod log_reports;
pub mod moving;
mod mutant;
pub mod partition;
pub mod placement;
pub mod replicas;
pub mod set_aside_field;
mod stalled_followers;
pub mod strays;
mod topic_config;
pub mod traffic;
pub mod watch;

pub use fetcher::FetchSettings;
#[cfg(feature = "mutants")]
pub use mutant::{Mutant, plant};
pub use partition::Partition;
pub use placement::Placement;
pub use replicas::{Replicas, ReplicationSettings};
