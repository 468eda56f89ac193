//! The objects in the bucket, as docs/bucket-format.md describes them. Nothing here does I/O, and nothing that is read
//! is trusted: a decoder returns a value that keeps its type's invariants, or an error.
mod discard;
pub mod envelope;
mod fit;
mod footer;
mod head;
mod names;
mod page;
mod progress;
mod retention_history;
#[cfg(test)]
mod tests;

pub use discard::{Discard, DiscardCause};
pub use envelope::FormatError;
pub(crate) use fit::NOWHERE;
pub use fit::{BatchMark, Fit, LogFacts};
pub use footer::{Chunk, EndState, Footer, OpenTransaction};
pub use head::{HEAD_ITEMS_MAX, Head, Purpose, SWEEP_AFTER_REPAIR};
pub use names::{Claim, NO_OWNER_KEY, OWNER_KEY, ObjectId, ObjectKind, PartitionKey, TOPICS_DIRECTORY};
pub use page::{Entry, Garbage, GarbageList, Page};
pub use progress::{PROGRESS_DIRECTORY, Progress, ProgressMark};
pub use retention_history::{KnownStarts, RetentionHistory, union as union_of_rules};
