//! Takes over Kafka's tiered topics. Their remote records are copied through Fetch into Ottla's bucket, which works with
//! every storage plugin, and leaves Kafka's own objects as they are for the way back.
//!
//! One rule keeps every record: a log is adopted only if the bucket reaches its local start. No node writes to the bucket
//! or deletes a local segment while the takeover is open, so that stays true.
mod adoption;
pub(crate) mod bucket;
mod copy;
mod kafka_source;
pub(crate) mod remote_ranges;

pub use adoption::check_adoption;
pub use copy::{CopiedPartition, CopyOptions, CopyReport, copy_tier};
