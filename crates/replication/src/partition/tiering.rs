//! What a replica knows about the bucket: the node's access to it, and how far the partition is uploaded.
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

use env::sync::Mutex;
use record::Offset;
use tier::Tier;
use tier::format::PartitionKey;

use super::Partition;
use super::missed_restore::LastRestore;
use super::skipped_records::SuspectOffsets;

#[derive(Default)]
pub(super) struct TierLink {
    tier: OnceLock<Arc<Tier>>,
    tiered_end: AtomicI64,
    is_restoring: AtomicBool,
    pub last_restore: LastRestore,
    /// See [`tier::format::LogFacts::compared_end`].
    compared_end: AtomicI64,
    pub suspects: Mutex<Option<Box<SuspectOffsets>>>,
}

impl Partition {
    /// The node's tiered storage, if it has any. The log says whether this partition uses it.
    pub fn tier(&self) -> Option<&Arc<Tier>> {
        self.tier.tier.get()
    }

    pub(crate) fn set_tier(&self, tier: &Arc<Tier>) {
        self.tier.tier.get_or_init(|| tier.clone());
    }

    /// Whether discarded records of the topic are being restored, so that its log starts must not rise.
    pub fn is_restoring(&self) -> bool {
        self.tier.is_restoring.load(Ordering::Acquire)
    }

    pub(crate) fn set_restoring(&self, is_restoring: bool) {
        self.tier.is_restoring.store(is_restoring, Ordering::Release);
    }

    pub fn tier_key(&self) -> PartitionKey {
        PartitionKey { topic: self.topic_id, index: self.name.partition }
    }

    /// The offset up to which the bucket had the partition when this replica last looked, or 0. It may be old, so it is
    /// good for estimates, but not for deleting records.
    pub fn tiered_end(&self) -> Offset {
        Offset(self.tier.tiered_end.load(Ordering::Relaxed))
    }

    pub(crate) fn compared_end(&self) -> Offset {
        Offset(self.tier.compared_end.load(Ordering::Relaxed))
    }

    pub(crate) fn set_compared_end(&self, end: Offset) {
        self.tier.compared_end.store(end.0, Ordering::Relaxed);
    }

    /// Estimates what a new replica must copy, if this is the log of a tiered partition and the bucket has the rest.
    pub(crate) fn untiered_bytes(&self) -> Option<u64> {
        let (tier, log) = (self.tier()?, self.log());
        (log.is_tiered() && tier.settings().followers_start_at_tiered_end)
            .then(|| log.size_bytes_from(self.tiered_end()))
    }

    pub fn set_tiered_end(&self, end: Offset) {
        self.tier.tiered_end.store(end.0, Ordering::Relaxed);
    }
}
