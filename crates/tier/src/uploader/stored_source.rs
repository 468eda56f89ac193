//! Lets an object in the bucket be written again in another form.
use std::ops::Range;

use bytes::Bytes;
use record::Offset;
use storage::producer_state::AbortedTransaction;

use crate::error::TierError;
use crate::format::{Entry, Footer, LogFacts, PartitionKey};
use crate::source::{Source, SourceFuture};
use crate::tier::Tier;

/// One object in the bucket as the source of a copy.
pub(super) struct StoredSource<'a> {
    pub tier: &'a Tier,
    pub key: PartitionKey,
    pub entry: Entry,
    pub footer: Footer,
}

impl Source for StoredSource<'_> {
    fn facts(&self) -> Result<LogFacts, TierError> {
        let start = self.entry.start();
        Ok(LogFacts { start, local_start: start, end: self.entry.end, ..LogFacts::default() })
    }

    fn read(&self, offsets: Range<Offset>, _bytes_max: usize) -> SourceFuture<'_, Bytes> {
        Box::pin(self.tier.stored_batches(self.key, &self.entry, &self.footer, offsets))
    }

    fn aborted(&self, offsets: Range<Offset>) -> Result<Vec<AbortedTransaction>, TierError> {
        let overlaps = |one: &&AbortedTransaction| one.first_offset < offsets.end && one.last_offset >= offsets.start;
        Ok(self.footer.aborted.iter().filter(overlaps).copied().collect())
    }
}
