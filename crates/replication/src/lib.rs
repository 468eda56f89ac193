//! Replicas: what a broker does for each partition it holds. Knows logs and the image of the cluster; knows no request, no
//! socket, no group.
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
