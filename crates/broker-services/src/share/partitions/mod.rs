//! The share partitions that this broker leads: their in-flight records, persisted state and dead letter queues.
mod dead_letter_payloads;
mod dead_letter_queue;
mod fetched_records;
mod manager;
mod metrics;
mod persistence;
mod settings;
mod share_partition;
mod state_loader;

pub use self::dead_letter_queue::{DeadLetterQueue, DeadLetterSettings};
pub use self::fetched_records::ReadRecords;
pub use self::manager::{Acknowledged, SharePartitions};
pub use self::metrics::SharePartitionMetrics;
pub use self::settings::{Bounded, ShareGroupSettings, visibility};
pub use self::share_partition::{FetchLock, LeaderSharePartition, ReadAttempt, SharePartitionKey};
