//! The one way by which records leave a head. They become a [`Discard`], from which they can be restored, and their
//! objects become garbage only after the delete delay. A discard has its own time and no deadline, so a new delay applies
//! to it too.
use std::ops::Range;

use bytes::BufMut;
use record::Offset;
use storage::leader_epochs::LeaderEpochs;
use storage::retention::RetentionRules;

use super::envelope::{Fields, FormatError, put_option, require};
use super::fit::LogFacts;
use super::head::{Head, Purpose};
use super::page::{Entry, Garbage};
use super::retention_history::{KnownStarts, put_rules, take_rules};

pub(super) const DISCARDS_MAX: usize = 64;
/// Discards of one cause are joined within this fraction of the delete delay, so a record may stay that much longer.
const JOINS_PER_DELAY: i64 = 32;
/// A discard with a page of this level takes no more entries, so that its own pages stay below the format's limit.
const JOINED_LEVEL_MAX: u8 = 10;

/// Records that have left the log together.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Discard {
    pub cause: DiscardCause,
    pub purpose: Purpose,
    pub offsets: Range<Offset>,
    /// When the first and the last of the records left the log, by the store's clock.
    pub first_ms: i64,
    pub last_ms: i64,
    /// The retention that a restore returns to, if the head knew it.
    pub retention: Option<RetentionRules>,
    /// Adjacent entries. An object that also had later records is not among them, but in the log or a later discard.
    pub entries: Vec<Entry>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum DiscardCause {
    /// The records have expired by a retention that has not been lowered lately.
    Expiry = 0,
    LoweredRetention = 1,
    Trim = 2,
    /// The topic is no longer tiered, or no longer backed up.
    SwitchOff = 3,
    /// A new backup of the compacted log has replaced this one.
    Compaction = 4,
    /// The log goes on with other records at these offsets.
    Conflict = 5,
}

impl DiscardCause {
    const ALL: [Self; 6] =
        [Self::Expiry, Self::LoweredRetention, Self::Trim, Self::SwitchOff, Self::Compaction, Self::Conflict];

    /// Whether records leave for this cause all the time, without anybody's action.
    pub fn is_routine(self) -> bool {
        matches!(self, Self::Expiry | Self::Compaction)
    }

    /// Whether the head may go on with other records than all that it has had before.
    pub(crate) fn ends_history(self) -> bool {
        matches!(self, Self::SwitchOff | Self::Conflict)
    }

    pub(crate) fn takes_prefix(self) -> bool {
        matches!(self, Self::Expiry | Self::LoweredRetention | Self::Trim)
    }
}

impl Head {
    /// Raises the log start. If it passes the tiered end, uploads resume there.
    pub fn discard_below(&mut self, start: Offset, cause: DiscardCause, now_ms: i64) {
        let count = self.entries.partition_point(|entry| entry.end <= start);
        let entries: Vec<Entry> = self.entries.drain(..count).collect();
        self.add_discard(self.log_start..start.min(self.tiered_end), entries, cause, now_ms);

        self.log_start = self.log_start.max(start);
        self.epochs.truncate_from_start(self.log_start);
        if start > self.tiered_end {
            self.begin_at(start);
        }
    }

    /// Like [`Self::discard_below`], for the start of a leader's log. If that is exactly the tiered end, neither a batch nor a
    /// gap is left to show a divergence.
    pub fn follow_start(&mut self, start: Offset, cause: DiscardCause, known: KnownStarts, now_ms: i64) {
        let may_have_diverged = known.is_unchecked && start == self.tiered_end && !self.entries.is_empty();
        self.discard_below(start, cause, now_ms);
        if may_have_diverged {
            self.mark_discontinuity();
        }
    }

    /// Makes the head blank. It forgets the offsets too: the disks still have records below the old tiered end, which a
    /// log start there would delete if uploads began again.
    pub fn discard_all(&mut self, cause: DiscardCause, now_ms: i64) {
        self.discard_below(self.tiered_end, cause, now_ms);
        self.begin_at(Offset::ZERO);
    }

    /// Discards the entries from `index` on. The caller must give the head a last batch again.
    pub fn discard_from(&mut self, index: usize, cause: DiscardCause, now_ms: i64) {
        let entries = self.entries.split_off(index);
        let Some(base) = entries.first().map(Entry::start) else { return };
        self.add_discard(base.max(self.log_start)..self.tiered_end, entries, cause, now_ms);

        (self.tiered_end, self.last_batch) = (base, None);
        self.log_start = self.log_start.min(base);
        self.epochs.truncate_from_end(base);
    }

    /// Notes that the objects which follow may lack tombstones for the records of the last discard, or may have
    /// diverged from them.
    pub(crate) fn mark_discontinuity(&mut self) {
        if let Some(last) = self.discards.last().filter(|last| last.cause.takes_prefix()) {
            let offsets = last.offsets.end..last.offsets.end;
            self.discards.push(Discard { cause: DiscardCause::Compaction, offsets, entries: Vec::new(), ..*last });
        }
    }

    /// Takes these ordered objects for what a trim has discarded from this log. Each run may be of another backup.
    pub(crate) fn discard_found_backups(&mut self, objects: &[Entry], log: &LogFacts, now_ms: i64) {
        // Only the lost head knew whether compaction had removed a tombstone between two uploads.
        let doubtful = objects.iter().find(|it| it.state_bytes > 0 && it.end < log.removal_horizon);

        let mut next = Offset::ZERO;
        for run in objects.chunk_by(|one, next| one.end == next.start() && Some(one) != doubtful) {
            let offsets = run[0].start().max(next)..run[run.len() - 1].end.min(log.start);
            next = offsets.end;
            self.add_discard(offsets, run.to_vec(), DiscardCause::Trim, now_ms);
            self.mark_discontinuity();
        }
    }

    /// Discards the pages that an earlier release has set aside in conflicts.
    pub fn discard_set_aside(&mut self, now_ms: i64) {
        for page in std::mem::take(&mut self.set_aside) {
            self.add_discard(page.start()..page.end, vec![page], DiscardCause::Conflict, now_ms);
        }
    }

    /// Gives a head without entries a new start.
    pub(super) fn begin_at(&mut self, start: Offset) {
        assert!(self.entries.is_empty(), "entries leave a head only as a discard");
        (self.log_start, self.tiered_end) = (start, start);
        (self.last_batch, self.epochs) = (None, LeaderEpochs::default());

        // The claims of a takeover have generation 0, and say nothing about Kafka's epochs.
        if self.claim.generation > 0 && start > Offset::ZERO {
            self.epochs.assign(self.claim.leader_epoch, start);
        }
    }

    fn add_discard(&mut self, offsets: Range<Offset>, entries: Vec<Entry>, cause: DiscardCause, now_ms: i64) {
        if cause.ends_history() {
            self.garbage.iter_mut().for_each(|item| item.size_bytes = Garbage::FOREIGN);
        }
        if offsets.is_empty() && entries.is_empty() {
            return;
        }

        // The brokers know the store's time only roughly, and discards are selected by time.
        let now_ms = self.discards.last().map_or(now_ms, |last| last.last_ms.max(now_ms));
        self.discards.push(Discard {
            cause,
            purpose: self.purpose,
            offsets: offsets.start..offsets.end.max(offsets.start),
            first_ms: now_ms,
            last_ms: now_ms,
            retention: self.retention.longest(),
            entries,
        });
    }

    /// Turns the discards up to `cutoff_ms` into garbage. They go in order, since one may need an object of a later one.
    pub fn expire_discards(&mut self, cutoff_ms: i64, due_ms: i64) {
        while self.discards.first().is_some_and(|oldest| oldest.last_ms <= cutoff_ms) {
            self.give_up_discard(0, due_ms);
        }
    }

    /// Joins discards, and keeps their number within its limit. The objects of one that no longer fits become garbage
    /// that is due at `delayed_ms`.
    pub fn limit_discards(&mut self, delay_ms: i64, delayed_ms: i64) {
        // A restore takes a discard as a whole, and of two trims only one may be a mistake.
        let keeps_trims_apart = self.discards.len() <= DISCARDS_MAX / 2;
        let is_alike = |pair: &[Discard]| {
            pair[0].cause == pair[1].cause
                && !(pair[0].cause == DiscardCause::Trim && keeps_trims_apart)
                && joined_span_ms(pair).is_some_and(|ms| ms <= delay_ms / JOINS_PER_DELAY)
        };
        while let Some(index) = self.discards.windows(2).position(is_alike) {
            self.join_discards(index);
        }

        while self.discards.len() > DISCARDS_MAX {
            let pairs = || self.discards.windows(2).enumerate();
            let joinable = pairs().filter_map(|(index, pair)| Some((joined_span_ms(pair)?, index)));
            if let Some((_, index)) = joinable.min() {
                self.join_discards(index);
                continue;
            }

            // The least is lost with a replaced backup that has closely followed another.
            let loss = |pair: &[Discard]| match (pair[0].cause, pair[1].cause) {
                (DiscardCause::Compaction, DiscardCause::Compaction) => (0, pair[1].last_ms.abs_diff(pair[0].last_ms)),
                (_, cause) => (if cause.is_routine() { 1 } else { 2 }, pair[1].size_bytes()),
            };
            // The last end of a history stays, since it shows that the discards before it are foreign.
            let border = self.discards.iter().rposition(|discard| discard.cause.ends_history());
            let others = pairs().filter(|(index, _)| Some(index + 1) != border);
            let (index, _) = others.min_by_key(|(_, pair)| loss(pair)).expect("there are many discards");
            self.give_up_discard(index + 1, delayed_ms);
        }
    }

    fn join_discards(&mut self, index: usize) {
        let later = self.discards.remove(index + 1);
        let joined = &mut self.discards[index];
        joined.offsets.end = later.offsets.end;
        joined.last_ms = joined.last_ms.max(later.last_ms);
        joined.entries.extend(later.entries);
        if joined.cause.is_routine() {
            (joined.cause, joined.retention) = (later.cause, later.retention);
        }
    }

    fn give_up_discard(&mut self, index: usize, due_ms: i64) {
        let has_ended = self.discards[index..].iter().any(|discard| discard.cause.ends_history());
        let Discard { cause, offsets, entries, .. } = self.discards.remove(index);
        let is_foreign = has_ended || cause.takes_prefix() && offsets.end > self.log_start;

        for entry in &entries {
            let size_bytes = if is_foreign { Garbage::FOREIGN } else { entry.size_bytes };
            self.garbage.push(Garbage { size_bytes, ..Garbage::of(entry, due_ms) });
        }
    }

    /// The discard and those of its entries that should move into a page next, if the head has too many. Low levels go
    /// first, so that pages nest slowly.
    pub fn next_discard_fold(&self, items_max: usize) -> Option<(usize, Range<usize>)> {
        let spare: usize = self.discards.iter().map(|discard| discard.entries.len().saturating_sub(1)).sum();
        let longest = self.discards.iter().enumerate().rev().max_by_key(|(_, discard)| discard.entries.len());
        let (index, Discard { entries, .. }) = longest.filter(|_| spare >= items_max)?;

        (0..=u8::MAX).find_map(|level| {
            let mut start = 0;
            for run in entries.split(|entry| entry.level > level) {
                if run.len() >= (entries.len() / 2).max(2) {
                    return Some((index, start..start + run.len().min(items_max)));
                }
                start += run.len() + 1;
            }
            None
        })
    }

    /// Whether records wait for the delete delay that somebody's action has discarded.
    pub fn has_undoable_change(&self) -> bool {
        self.discards.iter().any(|discard| !discard.cause.is_routine())
    }

    /// The segment objects and pages that wait for the delete delay.
    pub fn discarded_entries(&self) -> impl Iterator<Item = &Entry> {
        self.discards.iter().flat_map(|discard| &discard.entries)
    }
}

/// The time that two discards would span as one, if the second continues the first.
fn joined_span_ms(pair: &[Discard]) -> Option<i64> {
    let (earlier, later) = (&pair[0], &pair[1]);
    let continues = earlier.cause.takes_prefix()
        && later.cause.takes_prefix()
        && earlier.purpose == later.purpose
        && earlier.offsets.end == later.offsets.start
        && earlier.entries.last().zip(later.entries.first()).is_none_or(|(last, next)| last.end == next.start())
        && earlier.entries.iter().chain(&later.entries).all(|entry| entry.level < JOINED_LEVEL_MAX);
    continues.then(|| later.last_ms.saturating_sub(earlier.first_ms))
}

impl Discard {
    /// See [`Head::mark_discontinuity`].
    pub(crate) fn is_discontinuity(&self) -> bool {
        self.cause == DiscardCause::Compaction && self.offsets.is_empty() && self.entries.is_empty()
    }

    pub fn size_bytes(&self) -> u64 {
        self.entries.iter().map(|entry| entry.size_bytes).sum()
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.put_u8(self.cause as u8);
        out.put_u8(self.purpose as u8);
        for field in [self.offsets.start.0, self.offsets.end.0, self.first_ms, self.last_ms] {
            out.put_i64(field);
        }
        put_option(out, self.retention, put_rules);
        Entry::put_all(&self.entries, out);
    }

    pub(super) fn take(fields: &mut Fields<'_>) -> Result<Discard, FormatError> {
        let discard = Discard {
            cause: *DiscardCause::ALL.get(usize::from(fields.u8()?)).ok_or(FormatError::Content)?,
            purpose: Purpose::take(fields)?,
            offsets: fields.offset()?..fields.offset()?,
            first_ms: fields.i64()?,
            last_ms: fields.i64()?,
            retention: fields.option(take_rules)?,
            entries: fields.list(Entry::take)?,
        };
        require(discard.offsets.start <= discard.offsets.end).map(|()| discard)
    }
}
