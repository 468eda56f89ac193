//! A partition's head, which says what the bucket has of it, and the transitions of a head as pure functions.
//! Those here keep all records; `discard` has the others. An object never returns from the garbage.
use std::ops::Range;

use bytes::{BufMut, Bytes};
use env::collections::ColdSort;
use record::{LeaderEpoch, Offset, Timestamp};
use storage::leader_epochs::LeaderEpochs;

use super::discard::{DISCARDS_MAX, Discard};
use super::envelope::{self, Fields, FormatError, require};
use super::fit::BatchMark;
use super::names::{Claim, ObjectId, PartitionKey};
use super::page::{Entry, Garbage, GarbageList, Page};
use super::retention_history::RetentionHistory;

const MAGIC: [u8; 4] = *b"OTHD";
// These limits keep a head below 96 KiB, up to a partition of 2^37 objects.
/// A head has at most this many segment entries, as many items of garbage, and a quarter as many pages of each level.
pub const HEAD_ITEMS_MAX: usize = 256;
const EPOCHS_MAX: usize = 512;
const SET_ASIDE_MAX: usize = 16;
/// Garbage that is due further apart than this shares a list only if there is no other choice.
const LIST_STEP_MS_MAX: u64 = 600_000;

/// The value of [`Head::swept_ms`] while a faulty entry waits until its records are repaired or given up. A sweep is due
/// for each new leader, and whenever the log's faulty ranges change.
pub const SWEEP_AFTER_REPAIR: i64 = 0;

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Purpose {
    /// The bucket has the very batches of the log, which may leave the disks.
    #[default]
    Tiered = 0,
    /// The bucket has a copy of a compacted log, which only a restore reads.
    Backup = 1,
}

/// The default is the blank head, which says as little as a missing one.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Head {
    /// A new random number in each write, by which a writer recognizes its own.
    pub write_id: u128,
    pub claim: Claim,
    pub purpose: Purpose,
    pub topic_name: String,
    // entries[0].start() <= log_start < entries[0].end, or log_start == tiered_end without entries.
    pub log_start: Offset,
    pub tiered_end: Offset,
    /// The last batch that was uploaded. It outlives its object, so that only a log that fits adopts the log start.
    pub last_batch: Option<BatchMark>,
    /// When the last upload, and the last upload of a whole backup, began to read the log, by the cluster's clock.
    pub uploaded_ms: i64,
    pub replaced_ms: i64,
    /// When the last sweep ended or the head was created, by the store's clock.
    pub swept_ms: i64,
    /// The newest leader epochs. [`super::EndState`] has all. After a start has passed the tiered end, this is
    /// the writer's epoch alone, and no record below that start has a later one.
    pub epochs: LeaderEpochs,
    /// Adjacent entries up to the tiered end: pages of falling levels, and then segment objects.
    pub entries: Vec<Entry>,
    /// Pages of the records that lost a conflict under an earlier release, oldest first.
    pub set_aside: Vec<Entry>,
    pub garbage: Vec<Garbage>,
    /// Every upload that was finished from this claim and this store's time on has passed through this head. It is `None`
    /// in version 1 of the format, which also lacks the fields below.
    pub tracked_since: Option<(Claim, i64)>,
    pub retention: RetentionHistory,
    /// The records that have left the log and can still be restored, oldest first.
    pub discards: Vec<Discard>,
    /// How many objects the last sweep has found that nothing explains.
    pub unexplained_objects: u32,
}

impl Head {
    pub fn size_bytes(&self) -> u64 {
        self.entries.iter().map(|entry| entry.size_bytes).sum()
    }

    pub fn max_timestamp(&self) -> Option<Timestamp> {
        self.entries.iter().map(|entry| entry.max_timestamp).max()
    }

    /// Whether the head has never named an object. That is what a claim makes of a missing one.
    pub fn is_unused(&self) -> bool {
        self.tiered_end == Offset::ZERO && self.uploaded_ms == 0 && self.garbage.is_empty()
    }

    /// Whether a consumer can read `offset` from the bucket.
    pub fn covers(&self, offset: Offset) -> bool {
        self.purpose == Purpose::Tiered && (self.log_start..self.tiered_end).contains(&offset)
    }

    /// Adds entries at the tiered end. `epochs` are those of the whole log up to their end.
    pub fn append(&mut self, entries: &[Entry], last_batch: Option<BatchMark>, epochs: &LeaderEpochs) {
        for entry in entries {
            assert_eq!(entry.start(), self.tiered_end, "entries have no gap or overlap");
            self.entries.push(*entry);
            self.tiered_end = entry.end;
        }
        self.last_batch = last_batch.or(self.last_batch);
        self.epochs = epochs.within(&(self.log_start..self.tiered_end));
        if let Some(oldest) = epochs.iter().nth(epochs.len().saturating_sub(EPOCHS_MAX)) {
            self.epochs.truncate_from_start(oldest.start);
        }
    }

    /// The leader epochs for the next head of a backup. Each begins at the lowest offset that this head, the log or the
    /// uploaded batches know for it, since Kafka's cleaner may have removed its first batches.
    pub(crate) fn epochs_of_backup(&self, of_log: &LeaderEpochs, of_batches: &LeaderEpochs) -> LeaderEpochs {
        let own = self.epochs.iter().filter(|_| !self.entries.is_empty());
        let mut starts = Vec::from_iter(own.chain(of_log.iter()).chain(of_batches.iter()));
        starts.retain(|it| of_batches.latest().is_some_and(|latest| it.epoch <= latest.epoch));
        starts.cold_sort_by_key(|it| it.start);

        let mut epochs = LeaderEpochs::default();
        for it in starts {
            if epochs.latest().is_none_or(|latest| latest.epoch < it.epoch) {
                epochs.assign(it.epoch, it.start);
            }
        }
        epochs
    }

    /// A head without a batch cannot show that its start is one of this log's history. So it gives way to the records
    /// that a disk has below that start, as a follower's start does to a new leader's.
    pub fn lower_start(&mut self, local_start: Offset) {
        if self.last_batch.is_none() && self.entries.is_empty() && local_start < self.log_start {
            self.begin_at(local_start);
        }
    }

    /// Replaces entries by others that have the same records.
    pub fn replace(&mut self, indexes: Range<usize>, entries: &[Entry], due_ms: i64) {
        self.garbage.extend(self.entries[indexes.clone()].iter().map(|entry| Garbage::of(entry, due_ms)));
        self.splice(indexes, entries);
    }

    /// Replaces the page at `index` by its entries.
    pub fn unfold(&mut self, index: usize, page: &Page, due_ms: i64) {
        self.garbage.push(Garbage::alone(self.entries[index].id, due_ms));
        self.splice(index..index + 1, &page.entries);
    }

    /// The entries that should move into a page next: a run of one level that is too long, or precedes a higher level.
    pub fn next_fold(&self, items_max: usize) -> Option<Range<usize>> {
        let mut start = 0;
        for run in self.entries.chunk_by(|one, next| one.level == next.level) {
            let (level, end) = (run[0].level, start + run.len());
            let is_too_long = run.len() >= if level == 0 { items_max } else { (items_max / 4).max(2) };
            if is_too_long || self.entries.get(end).is_some_and(|next| next.level > level) {
                return Some(start..end.min(start + items_max * 3 / 4));
            }
            start = end;
        }
        None
    }

    /// Moves entries into a page, which the caller must write before the head.
    pub fn fold(&mut self, indexes: Range<usize>, id: ObjectId) -> Page {
        let page = Page { entries: self.entries[indexes.clone()].to_vec() };
        self.splice(indexes, &[page.entry(id)]);
        page
    }

    /// Moves at most all but `kept` items of garbage into a list, which the caller must write before the head. They all wait for the
    /// last of them, so it takes those that are due closest together.
    pub fn spill_garbage(&mut self, id: ObjectId, kept: usize) -> GarbageList {
        self.garbage.cold_sort_by_key(|item| item.due_ms);
        let count = self.garbage.len() - kept;
        let spread_ms = |first: &usize| self.garbage[first + count - 1].due_ms.abs_diff(self.garbage[*first].due_ms);
        let first = (0..=kept).rev().min_by_key(spread_ms).unwrap_or(kept);

        let alike = self.garbage[first..first + count]
            .chunk_by(|one, next| next.due_ms.abs_diff(one.due_ms) <= LIST_STEP_MS_MAX);
        let runs = alike.scan(first, |start, run| Some(std::mem::replace(start, *start + run.len())..*start));
        let spilled = runs.max_by_key(Range::len).filter(|run| run.len() > 1).unwrap_or(first..first + count);

        let garbage: Vec<Garbage> = self.garbage.drain(spilled).collect();
        let (due_ms, size_bytes) = (garbage.last().map_or(0, |last| last.due_ms), Garbage::total_bytes(&garbage));
        self.garbage.push(Garbage { id, with_contents: true, due_ms, size_bytes });
        GarbageList { garbage }
    }

    fn splice(&mut self, indexes: Range<usize>, entries: &[Entry]) {
        self.entries = [&self.entries[..indexes.start], entries, &self.entries[indexes.end..]].concat();
    }

    fn is_valid(&self) -> bool {
        let has_its_offsets = match (self.entries.first(), self.entries.last()) {
            (Some(first), Some(last)) => {
                (first.start()..first.end).contains(&self.log_start) && last.end == self.tiered_end
            }
            _ => self.log_start == self.tiered_end,
        };
        has_its_offsets
            && Entry::are_adjacent(&self.entries)
            && self.last_batch.is_none_or(|batch| batch.base < batch.end && batch.end <= self.tiered_end)
            && self.garbage.iter().all(|item| self.entries.iter().all(|entry| entry.id != item.id))
            && self.discards.iter().all(|discard| Entry::are_adjacent(&discard.entries))
            && self.discards.len() <= if self.tracked_since.is_some() { DISCARDS_MAX } else { 0 }
    }

    pub fn encode(&self, key: PartitionKey) -> Bytes {
        assert!(self.is_valid(), "the transitions keep a head valid, or `decode` refuses it");
        let mut out = envelope::begin_version(MAGIC, if self.tracked_since.is_some() { 2 } else { 1 }, &key.head());
        out.put_u128(self.write_id);
        self.claim.put(&mut out);
        out.put_u8(self.purpose as u8);
        envelope::put_text(&mut out, &self.topic_name);
        for field in [self.log_start.0, self.tiered_end.0, self.uploaded_ms, self.replaced_ms, self.swept_ms] {
            out.put_i64(field);
        }
        out.put_u8(self.last_batch.is_some().into());
        if let Some(batch) = self.last_batch {
            out.put_i64(batch.base.0);
            out.put_i64(batch.end.0);
            out.put_i32(batch.epoch.0);
            out.put_u32(batch.crc);
        }
        self.epochs.encode(&mut out);
        Entry::put_all(&self.entries, &mut out);
        Entry::put_all(&self.set_aside, &mut out);
        Garbage::put_all(&self.garbage, &mut out);

        if let Some((claim, since_ms)) = self.tracked_since {
            claim.put(&mut out);
            out.put_i64(since_ms);
            self.retention.put(&mut out);
            out.put_u32(self.discards.len() as u32);
            self.discards.iter().for_each(|discard| discard.put(&mut out));
            out.put_u32(self.unexplained_objects);
        }
        envelope::seal(out)
    }

    pub fn decode(key: PartitionKey, bytes: &[u8]) -> Result<Head, FormatError> {
        let (version, mut fields) = envelope::open_version(MAGIC, 2, &key.head(), bytes)?;
        let mut head = Head {
            write_id: u128::from_be_bytes(fields.take()?),
            claim: Claim::take(&mut fields)?,
            purpose: Purpose::take(&mut fields)?,
            topic_name: fields.text()?.to_owned(),
            log_start: fields.offset()?,
            tiered_end: fields.offset()?,
            uploaded_ms: fields.i64()?,
            replaced_ms: fields.i64()?,
            swept_ms: fields.i64()?,
            last_batch: fields.option(take_batch)?,
            epochs: LeaderEpochs::decode(&mut fields.0).map_err(|_| FormatError::Content)?,
            entries: fields.list(Entry::take)?,
            set_aside: fields.list(Entry::take)?,
            garbage: fields.list(Garbage::take)?,
            ..Head::default()
        };
        if version == 2 {
            head.tracked_since = Some((Claim::take(&mut fields)?, fields.i64()?));
            head.retention = RetentionHistory::take(&mut fields)?;
            head.discards = fields.list(Discard::take)?;
            head.unexplained_objects = fields.u32()?;
        }
        fields.finish()?;

        let is_bounded = head.garbage.len() <= HEAD_ITEMS_MAX
            && head.set_aside.len() <= SET_ASIDE_MAX
            && head.epochs.len() <= EPOCHS_MAX;
        require(is_bounded && head.is_valid()).map(|()| head)
    }
}

impl Purpose {
    pub(super) fn take(fields: &mut Fields<'_>) -> Result<Purpose, FormatError> {
        Ok(if fields.flag()? { Purpose::Backup } else { Purpose::Tiered })
    }
}

fn take_batch(fields: &mut Fields<'_>) -> Result<BatchMark, FormatError> {
    let (base, end) = (fields.offset()?, fields.offset()?);
    Ok(BatchMark { base, end, epoch: LeaderEpoch(fields.i32()?), crc: fields.u32()? })
}
