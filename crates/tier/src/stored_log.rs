//! A partition's discarded and live objects as one log, which is the source of a restore. Where several objects have an
//! offset, the oldest counts: a later backup may lack the tombstones for the records of an earlier one.
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use env::sync::Mutex;
use record::{Batches, Offset};
use storage::leader_epochs::LeaderEpochs;
use storage::producer_state::AbortedTransaction;

use crate::comparison::unless_lost;
use crate::error::TierError;
use crate::format::{EndState, Entry, Footer, Head, LogFacts, PartitionKey, Purpose};
use crate::lookups::damaged;
use crate::salvage::overlapping;
use crate::source::{Source, SourceFuture};
use crate::tier::Tier;

/// One request downloads so many chunks of an object.
const CHUNKS_PER_READ: usize = 8;
/// The aborted transactions of so many objects are remembered for the object that a copy is filling.
const FOOTERS_MAX: usize = 1 << 16;

pub struct StoredLog {
    tier: Arc<Tier>,
    key: PartitionKey,
    purpose: Purpose,
    /// In order and without an overlap. Between two of them lie offsets that were never uploaded.
    pub(crate) parts: Vec<Part>,
    offsets: Range<Offset>,
    position: Mutex<Position>,
}

/// Adjacent entries, of which the log has these offsets.
pub(crate) struct Part {
    /// The index of the discard, or their count for the head's own entries.
    pub index: usize,
    pub offsets: Range<Offset>,
    pub entries: Vec<Entry>,
}

/// What the last reads have downloaded.
#[derive(Default)]
struct Position {
    object: Option<(Entry, Arc<Footer>)>,
    chunks: (Range<Offset>, Bytes),
    /// The aborted transactions of each object that has some, with the object's end.
    aborted: Vec<(Offset, Vec<AbortedTransaction>)>,
}

impl StoredLog {
    /// The log of the discards and of the head's entries, as far as it lies within `offsets`.
    pub fn new(tier: Arc<Tier>, key: PartitionKey, head: &Head, offsets: Range<Offset>) -> Self {
        let lists = head.discards.iter().map(|discard| &discard.entries).chain([&head.entries]).enumerate();

        let (mut parts, mut next) = (Vec::new(), offsets.start);
        let rest = |next: Offset, (index, entries): (usize, &Vec<Entry>)| {
            let offsets = entries.first()?.start().max(next)..entries.last()?.end.min(offsets.end);
            (!offsets.is_empty()).then(|| Part { index, offsets, entries: entries.clone() })
        };
        while let Some(part) = lists.clone().filter_map(|list| rest(next, list)).min_by_key(|part| part.offsets.start) {
            next = part.offsets.end;
            parts.push(part);
        }

        let purpose = head.discards.first().map_or(head.purpose, |first| first.purpose);
        let offsets = parts.first().map_or(next, |first| first.offsets.start)..next;
        Self { tier, key, purpose, parts, offsets, position: Mutex::default() }
    }

    pub fn offsets(&self) -> Range<Offset> {
        self.offsets.clone()
    }

    /// The ranges up to `end` that no object has.
    pub fn gaps(&self, end: Offset) -> Vec<Range<Offset>> {
        let starts = self.parts.iter().skip(1).map(|part| part.offsets.start.min(end)).chain([end]);
        self.parts.iter().zip(starts).map(|(part, next)| part.offsets.end..next).filter(|gap| !gap.is_empty()).collect()
    }

    /// The empty batches for a gap, with the markers of the aborted transactions that have ended in it.
    pub(crate) async fn filler(&self, gap: Range<Offset>) -> Result<Bytes, TierError> {
        let (aborted, epochs) = self.known_of_gap(&gap).await?;
        Ok(storage::remote_filler(&gap, &aborted, &epochs).into())
    }

    /// The aborted transactions that reach into a gap, and the leader epoch before it.
    pub(crate) async fn known_of_gap(
        &self,
        gap: &Range<Offset>,
    ) -> Result<(Vec<AbortedTransaction>, LeaderEpochs), TierError> {
        let (entry, footer) = self.object_before(gap.start).await?;
        let mut epochs = LeaderEpochs::default();
        if let Some(batch) = self.tier.batch_in(self.key, &entry, gap.start - 1).await? {
            epochs.assign(batch.epoch, gap.start);
        }

        // A copy from Kafka may have guessed the offsets of later markers.
        let mut aborted = overlapping(footer.aborted.clone(), gap);
        aborted.dedup_by_key(|it| it.last_offset);
        Ok((aborted, epochs))
    }

    /// The state at this offset, if an upload has ended there.
    pub(crate) async fn state_at(&self, end: Offset) -> Result<Option<EndState>, TierError> {
        let (entry, _) = self.object_before(end).await?;
        if entry.end != end || entry.state_bytes == 0 {
            return Ok(None);
        }
        unless_lost(&|| Box::pin(self.tier.end_state(self.key, &entry))).await
    }

    pub(crate) async fn object_before(&self, end: Offset) -> Result<(Entry, Arc<Footer>), TierError> {
        let part = self.parts.iter().find(|part| part.offsets.contains(&(end - 1))).ok_or(TierError::Changed)?;
        self.object_at(part, end - 1).await
    }

    /// The segment object of a part that has this offset.
    pub(crate) async fn object_at(&self, part: &Part, offset: Offset) -> Result<(Entry, Arc<Footer>), TierError> {
        let known = self.position.lock().object.clone();
        if let Some(known) = known.filter(|(entry, _)| offset > part.offsets.start && entry.covers(offset)) {
            return Ok(known);
        }

        let mut entry = *Entry::find(&part.entries, offset).expect("a part's entries have its offsets");
        while entry.is_page() {
            let page = self.tier.page(self.key, &entry).await?;
            entry = *Entry::find(&page.entries, offset).expect("a page has the offsets of its entry");
        }
        let footer = Arc::new(self.tier.footer(self.key, &entry).await?);

        let mut position = self.position.lock();
        position.object = Some((entry, footer.clone()));
        if !footer.aborted.is_empty() {
            if position.aborted.len() == FOOTERS_MAX {
                position.aborted.drain(..FOOTERS_MAX / 2);
            }
            position.aborted.push((entry.end, footer.aborted.clone()));
        }
        Ok((entry, footer))
    }

    /// Downloads the chunk that has this offset, and some that follow it. Returns their end, and their batches.
    async fn chunks_at(&self, part: &Part, offset: Offset) -> Result<(Offset, Bytes), TierError> {
        let (known, bytes) = self.position.lock().chunks.clone();
        if known.contains(&offset) {
            return Ok((known.end, bytes));
        }

        let (entry, footer) = self.object_at(part, offset).await?;
        let chunks = &footer.chunks[footer.chunks.partition_point(|chunk| chunk.end <= offset)..];
        let chunks = &chunks[..chunks.len().min(CHUNKS_PER_READ)];
        let (Some(first), Some(last)) = (chunks.first(), chunks.last()) else {
            return Err(TierError::Faulty(offset..entry.end));
        };

        let bytes = self.tier.object(self.key, &entry.id, Some(first.position..last.range().end)).await?;
        for chunk in chunks {
            let start = (chunk.position - first.position) as usize;
            let own = bytes.get(start..start + chunk.size_bytes as usize).unwrap_or_default();
            chunk.check(own).map_err(damaged(self.key, &entry.id))?;
        }
        self.position.lock().chunks = (offset..last.end, bytes.clone());
        Ok((last.end, bytes))
    }

    async fn read_batches(&self, offsets: Range<Offset>, bytes_max: usize) -> Result<Bytes, TierError> {
        let Some(part) = self.parts.iter().find(|part| part.offsets.end > offsets.start) else {
            return Ok(Bytes::new());
        };
        let from = offsets.start.max(part.offsets.start);
        let (end, bytes) = self.chunks_at(part, from).await?;

        let (mut skipped, mut taken) = (0, 0);
        for batch in Batches::new(&bytes).flatten() {
            if batch.next_offset() <= from {
                skipped += batch.size_bytes();
            } else if batch.next_offset() > offsets.end.min(end) || taken > 0 && taken + batch.size_bytes() > bytes_max
            {
                break;
            } else {
                taken += batch.size_bytes();
            }
        }
        Ok(bytes.slice(skipped..skipped + taken))
    }
}

impl Source for StoredLog {
    fn facts(&self) -> Result<LogFacts, TierError> {
        let Range { start, end } = self.offsets;
        let used =
            self.parts.iter().flat_map(|part| part.entries.iter().filter(|entry| entry.end > part.offsets.start));
        let size_bytes = used.filter(|entry| entry.start() < end).map(|entry| entry.size_bytes).sum();
        Ok(LogFacts { purpose: self.purpose, start, local_start: start, end, size_bytes, ..LogFacts::default() })
    }

    fn read(&self, offsets: Range<Offset>, bytes_max: usize) -> SourceFuture<'_, Bytes> {
        Box::pin(self.read_batches(offsets, bytes_max))
    }

    /// The transactions that have ended below these offsets are forgotten, so a reader must ask in order.
    fn aborted(&self, offsets: Range<Offset>) -> Result<Vec<AbortedTransaction>, TierError> {
        let mut position = self.position.lock();
        position
            .aborted
            .retain(|(end, list)| *end > offsets.start || list.iter().any(|it| it.last_offset >= offsets.start));

        let all = position.aborted.iter().flat_map(|(_, list)| list);
        Ok(overlapping(all.copied().collect(), &offsets))
    }
}
