//! Tiered storage: the layout of the bucket, and the upload, retention and reading of remote records. Three rules hold:
//!
//! 1. The bucket has the metadata of remote records, since no restored disk rolls it back.
//! 2. A record leaves a disk only once the bucket is known to have that very record.
//! 3. Produce, ordinary failover and healing never wait for the store.
mod bucket;
mod comparison;
mod directory_store;
mod error;
pub mod format;
mod garbage;
mod head_writer;
mod heads;
mod joined_log;
mod lookups;
mod lost_discards;
pub mod permit;
pub mod planted_bugs;
mod presence;
pub mod reader;
mod restore_plan;
mod salvage;
pub mod settings;
#[cfg(any(test, feature = "sim"))]
pub mod simulated_store;
mod source;
mod stored_log;
mod tier;
mod topics;
mod uploader;

pub use bucket::{Bucket, BucketCounters, Priority, RequestCounters, open_store};
pub use comparison::{Comparison, StoredHead};
pub use error::TierError;
pub use head_writer::HeadWriter;
pub use heads::Heads;
pub use joined_log::JoinedLog;
pub use permit::{Ownership, Permit};
pub use reader::Reader;
pub use restore_plan::{Agreement, RestorePlan, split_batch_end};
pub use salvage::{LostEnd, Salvage};
pub use settings::TierSettings;
pub use source::{Source, SourceFuture};
pub use stored_log::StoredLog;
pub use tier::{Tier, UploadCounters};
pub use topics::StoredTopic;
pub use uploader::{Expiry, RebuiltHead, SweepReport, Uploader};
