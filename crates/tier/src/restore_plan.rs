//! Chooses the discards that a restore brings back, and checks that they are of the log's history.
use std::ops::Range;
use std::sync::Arc;

use record::{BatchView, Batches, LeaderEpoch, Offset};

use crate::comparison::unless_lost;
use crate::error::TierError;
use crate::format::{BatchMark, Discard, DiscardCause, Entry, Head, LogFacts, PartitionKey, Purpose};
use crate::lookups::first_batch;
use crate::source::Source;
use crate::stored_log::StoredLog;
use crate::tier::Tier;

pub struct RestorePlan {
    tier: Arc<Tier>,
    key: PartitionKey,
    /// The head without the discards and entries that take no part.
    head: Head,
    /// The log start after the restore.
    pub start: Offset,
    /// The time from which the discards are of another history, and so take no part, unless all of those are routine.
    pub other_history_ms: Option<i64>,
}

/// How sure it is that the restored records are those that the log has had at their offsets.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Agreement {
    Verified,
    /// Two uploads differ as compaction explains, but so would an unclean election while the uploads were off.
    Unknown,
}

impl RestorePlan {
    /// Plans to put what was discarded since that time in front of a log that begins at `log_start`. The log does not
    /// continue what was discarded before a conflict.
    pub fn before_log(tier: &Arc<Tier>, key: PartitionKey, head: &Head, since_ms: i64, log_start: Offset) -> Self {
        let conflict = head.discards.iter().rposition(|discard| discard.cause == DiscardCause::Conflict);
        let after_conflict = conflict.map_or(0, |index| index + 1);
        let discards = head.discards[after_conflict.max(first_since(head, since_ms))..].to_vec();
        Self::of(tier, key, Head { discards, ..head.clone() }, log_start)
    }

    /// Plans a log of the records that were discarded since that time, until other records have taken their offsets.
    pub async fn of_discards_alone(
        tier: &Arc<Tier>,
        key: PartitionKey,
        head: &Head,
        since_ms: i64,
    ) -> Result<Self, TierError> {
        let mut head = Head { discards: head.discards[first_since(head, since_ms)..].to_vec(), ..head.clone() };
        let border = Box::pin(last_of_history(tier, key, &head.discards)).await?;
        let later = head.discards.split_off(border.map_or(head.discards.len(), |index| index + 1));
        let has_undoable = later.iter().any(|it| !it.cause.is_routine() && !it.is_discontinuity());
        let other_history_ms = later.first().filter(|_| has_undoable).map(|first| first.last_ms);

        // The first object of the log may have discarded records too.
        let shares_object = head.discards.last().is_some_and(|last| {
            border.is_none() && last.entries.last().is_none_or(|entry| entry.end < last.offsets.end)
        });
        head.entries.truncate(shares_object.into());

        let start = head.discards.first().map_or(Offset::ZERO, |first| first.offsets.start);
        Ok(Self { other_history_ms, ..Self::of(tier, key, head, start) })
    }

    fn of(tier: &Arc<Tier>, key: PartitionKey, head: Head, log_start: Offset) -> Self {
        // The head may not have followed the log's start yet.
        let live_start = head.entries.first().map(|_| head.log_start);
        let starts = head.discards.iter().map(|discard| discard.offsets.start).chain(live_start);
        let start = starts.fold(log_start, Offset::min);
        let mut plan = Self { tier: tier.clone(), key, start, head, other_history_ms: None };

        let stored = plan.records().offsets();
        plan.start = if stored.is_empty() { log_start } else { stored.start.min(log_start) };
        plan
    }

    pub fn head(&self) -> &Head {
        &self.head
    }

    pub fn discards(&self) -> &[Discard] {
        &self.head.discards
    }

    /// The bucket's records from the restored start on.
    pub fn records(&self) -> StoredLog {
        self.records_within(self.start..Offset(i64::MAX))
    }

    pub fn records_within(&self, offsets: Range<Offset>) -> StoredLog {
        StoredLog::new(self.tier.clone(), self.key, &self.head, offsets)
    }

    /// The time from which the retention of the oldest restored object counts.
    pub async fn oldest_ms(&self) -> Result<Option<i64>, TierError> {
        let stored = self.records();
        let Some(first) = stored.parts.first() else { return Ok(None) };
        Ok(Some(stored.object_at(first, first.offsets.start).await?.0.age_from_ms))
    }

    /// Whether a tombstone for a restored record may be neither in the bucket nor in the log. A backup has all tombstones
    /// for its own records, but none from after its end.
    pub fn may_revive_keys(&self, log: &LogFacts) -> bool {
        let stored = self.records();
        let ends_too_early =
            stored.parts.iter().any(|it| self.ends_backup(it.index) && it.offsets.end < log.removal_horizon);

        let is_compacted =
            self.head.discards.first().map_or(self.head.purpose, |first| first.purpose) == Purpose::Backup;
        (is_compacted || log.purpose == Purpose::Backup) && (ends_too_early || !stored.gaps(log.start).is_empty())
    }

    /// Whether no later object is of the same backup as the discard with this index, or as the head's own entries.
    fn ends_backup(&self, index: usize) -> bool {
        let Some((discard, later)) = self.head.discards[index..].split_first() else { return true };
        let next = later.iter().find(|it| !it.entries.is_empty() || !it.cause.takes_prefix());
        !discard.cause.takes_prefix() || next.map_or(&self.head.entries, |next| &next.entries).is_empty()
    }

    /// Fails if the log has other records than the bucket at some offset, as after an unclean election during which the
    /// topic was not uploaded. Leader epochs show that, and so do the batches unless compaction may have changed them.
    pub async fn check_history(&self, source: &dyn Source) -> Result<Agreement, TierError> {
        let (stored, log) = (self.records(), source.facts()?);
        let discarded = self.head.discards.iter().map(|discard| (discard.purpose, &discard.entries));
        let lists = discarded.chain([(self.head.purpose, &self.head.entries)]).collect::<Vec<_>>();

        let mut agreement = Agreement::Verified;
        for part in &stored.parts {
            // A later discard, or the head, has what the log had at that offset before its start passed it.
            let last = part.offsets.end - 1;
            let later = (part.index + 1..lists.len()).find(|index| Entry::find(lists[*index].1, last).is_some());
            if last < log.start && later.is_none() {
                continue;
            }
            let Some(batch) = batch_at(&self.tier, self.key, &part.entries, last).await? else { continue };

            let is_tiered = lists[part.index].0 == Purpose::Tiered;
            let found = match later.filter(|_| last < log.local_start) {
                Some(later) => self.compare_uploads(&lists, part.index..later, (last, batch), &log).await?,
                None => {
                    let is_unchanged = is_tiered && last >= log.local_start && batch.base >= log.compacted_end;
                    let is_same = last < log.end
                        && log.epochs.epoch_for(last) <= Some(batch.epoch)
                        && (!is_unchanged || first_batch(&source.read(last..log.end, 1).await?) == Some(batch))
                        && !differs_since_claim(&self.tier, &part.entries, (last, batch), source).await?;
                    is_same.then_some(Agreement::Verified)
                }
            };

            agreement = agreement.max(found.ok_or_else(|| {
                TierError::Source(format!(
                    "The log does not have the discarded record of offset {last}, so the two cannot be joined. \
                     `--discarded-only --as NAME` restores the discarded records alone, and `--since` later ones."
                ))
            })?);
        }
        Ok(agreement)
    }

    /// Compares the `batch` that the list `indexes.start` has at `offset` with that of the list `indexes.end`. Returns
    /// `None` if the two have diverged.
    async fn compare_uploads(
        &self,
        lists: &[(Purpose, &Vec<Entry>)],
        indexes: Range<usize>,
        (offset, batch): (Offset, BatchMark),
        log: &LogFacts,
    ) -> Result<Option<Agreement>, TierError> {
        let ((purpose, earlier), (later_purpose, later)) = (lists[indexes.start], lists[indexes.end]);
        let Some(other) = batch_at(&self.tier, self.key, later, offset).await?.filter(|other| *other != batch) else {
            return Ok(Some(Agreement::Verified));
        };
        let is_removed = other.base > offset;

        // A tiered log may have been compacted while its tiering was off.
        let has_backup = lists[indexes.start..].iter().any(|(purpose, _)| *purpose == Purpose::Backup);
        let may_be_compacted = if [purpose, later_purpose].contains(&Purpose::Backup) {
            is_removed || other.epoch == batch.epoch
        } else {
            (has_backup || batch.base < log.compacted_end)
                && log.epochs.epoch_for(offset) <= Some(batch.epoch)
                && generation_at(earlier, offset) == generation_at(later, offset)
                && (is_removed || other == BatchMark { crc: other.crc, ..batch })
        };

        // Each leader has compared its log with the head, unless the uploads were off in between.
        let was_compared = self.head.discards[indexes].iter().all(|discard| !discard.cause.ends_history());
        let has_same_epoch = other.epoch == batch.epoch || log.epochs.epoch_for(offset) == Some(batch.epoch);
        let is_verified = was_compared || has_backup && has_same_epoch;
        Ok(may_be_compacted.then_some(if is_verified { Agreement::Verified } else { Agreement::Unknown }))
    }

    /// Whether the log may have gone back within a gap, where [`Self::check_history`] has nothing to compare. A
    /// discontinuity counts as an empty gap.
    pub async fn may_join_histories(&self, log: &LogFacts) -> Result<bool, TierError> {
        let stored = self.records();
        let is_marked = |index: usize| self.head.discards.get(index + 1).is_some_and(Discard::is_discontinuity);
        let marked = stored.parts.iter().filter(|part| is_marked(part.index));
        let ends = marked.map(|part| part.offsets.end).filter(|end| *end < stored.offsets().end || *end <= log.end);

        let mut gaps = stored.gaps(log.start);
        for end in ends.filter(|end| *end <= log.start) {
            if gaps.iter().all(|gap| gap.start != end) {
                gaps.push(end..end);
            }
        }

        for gap in gaps {
            if unless_lost(&|| Box::pin(self.has_one_leader(&stored, &gap, log))).await? != Some(true) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the leader that has uploaded the records before a gap had those after it too. An unclean election begins
    /// a leader epoch, and the claim after a rollback of the disks begins a generation.
    async fn has_one_leader(&self, stored: &StoredLog, gap: &Range<Offset>, log: &LogFacts) -> Result<bool, TierError> {
        let (before, _) = stored.object_before(gap.start).await?;
        let last = self.tier.batch_in(self.key, &before, gap.start - 1).await?;
        let epochs = last.map_or(LeaderEpoch::NONE, |batch| batch.epoch)..=before.id.claim.leader_epoch;

        let (generation, epoch) = match stored.parts.iter().find(|part| part.offsets.start == gap.end) {
            Some(part) => {
                let (after, _) = stored.object_at(part, gap.end).await?;
                let first = self.tier.batch_in(self.key, &after, gap.end).await?;
                (Some(after.id.claim.generation), first.map(|batch| batch.epoch))
            }
            None => (self.tier.generation().ok(), log.epochs.epoch_for(gap.end)),
        };
        Ok(generation == Some(before.id.claim.generation) && epoch.is_some_and(|epoch| epochs.contains(&epoch)))
    }
}

/// The end of the log's first batch, if the log starts inside that. Restored objects must end where that batch begins.
pub async fn split_batch_end(source: &dyn Source) -> Result<Option<Offset>, TierError> {
    let log = source.facts()?;
    if log.start < log.local_start || log.start >= log.end {
        return Ok(None);
    }
    let first = first_batch(&source.read(log.start..log.end, 1).await?);
    Ok(first.filter(|batch| batch.base < log.start).map(|batch| batch.end))
}

/// The index of the first discard whose offsets other records may have taken. After an undone mistake the same records are
/// uploaded again, and a later discard has them too.
async fn last_of_history(tier: &Tier, key: PartitionKey, discards: &[Discard]) -> Result<Option<usize>, TierError> {
    for (index, discard) in discards.iter().enumerate() {
        let later = &discards[index + 1..];
        let next = later.iter().find(|it| !it.is_discontinuity());
        let begins_again = next.is_some_and(|next| next.offsets.start < discard.offsets.end);
        let is_last = match discard.cause {
            DiscardCause::Conflict => true,
            DiscardCause::Compaction => false,
            _ => begins_again && unless_lost(&|| Box::pin(is_repeated(tier, key, discard, later))).await? != Some(true),
        };
        if is_last {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

/// Whether the next upload of a discard's last offset has the same batch there, as far as compaction lets that show.
pub(crate) async fn is_repeated(
    tier: &Tier,
    key: PartitionKey,
    discard: &Discard,
    later: &[Discard],
) -> Result<bool, TierError> {
    let last = discard.entries.last().map_or(discard.offsets.end, |entry| entry.end) - 1;
    let next = later.iter().find(|it| it.cause.ends_history() || Entry::find(&it.entries, last).is_some());
    let Some(next) = next else { return Ok(false) };

    let batches = (batch_at(tier, key, &discard.entries, last).await?, batch_at(tier, key, &next.entries, last).await?);
    let (Some(one), Some(other)) = batches else { return Ok(false) };
    let generation = |it: &Discard| generation_at(&it.entries, last);
    let is_compacted = [discard.purpose, next.purpose].contains(&Purpose::Backup);
    Ok(one == other || is_compacted && generation(discard) == generation(next) && one.epoch == other.epoch)
}

/// Whether the bucket was claimed since `entries` got this batch, and the log has another one at its offset that compaction has
/// not touched. Disks that have gone back use their leader epochs again, so only the batches show that.
pub(crate) async fn differs_since_claim(
    tier: &Tier,
    entries: &[Entry],
    (offset, uploaded): (Offset, BatchMark),
    source: &dyn Source,
) -> Result<bool, TierError> {
    let log = source.facts()?;
    if generation_at(entries, offset) >= tier.generation().ok() || !(log.local_start..log.end).contains(&offset) {
        return Ok(false);
    }

    let bytes = match source.read(offset..log.end, 1).await {
        Err(TierError::Faulty(_)) => return Ok(false),
        bytes => bytes?,
    };
    let is_untouched = |batch: &BatchView<'_>| {
        batch.base_offset() <= offset
            && i64::from(batch.record_count()) == batch.next_offset() - batch.base_offset()
            && batch.delete_horizon().is_none()
    };
    Ok(Batches::new(&bytes).flatten().next().is_some_and(|it| is_untouched(&it) && BatchMark::of(&it) != uploaded))
}

fn generation_at(entries: &[Entry], offset: Offset) -> Option<u32> {
    Entry::find(entries, offset).map(|entry| entry.id.claim.generation)
}

pub(crate) async fn batch_at(
    tier: &Tier,
    key: PartitionKey,
    entries: &[Entry],
    offset: Offset,
) -> Result<Option<BatchMark>, TierError> {
    tier.stored_batch(key, &Head { entries: entries.to_vec(), ..Head::default() }, offset).await
}

fn first_since(head: &Head, since_ms: i64) -> usize {
    head.discards.iter().position(|discard| discard.last_ms >= since_ms).unwrap_or(head.discards.len())
}
