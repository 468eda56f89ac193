//! Decides whether a log and a head have the same history. Leader epochs alone do not show that, since a cluster whose
//! disks were rolled back uses them again. Two logs that have the same batch at an offset agree below it.
use planted_bugs::planted;
use record::{BatchView, LeaderEpoch, Offset};
use storage::leader_epochs::LeaderEpochs;

use super::head::{Head, Purpose};
use crate::error::TierError;

/// The words of the conflict that a lost head causes.
pub(crate) const NOWHERE: &str = "are neither in the bucket nor on this disk";

/// Identifies a batch.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct BatchMark {
    pub base: Offset,
    pub end: Offset,
    pub epoch: LeaderEpoch,
    pub crc: u32,
}

impl BatchMark {
    pub fn of(batch: &BatchView<'_>) -> BatchMark {
        let (base, end) = (batch.base_offset(), batch.next_offset());
        BatchMark { base, end, epoch: batch.partition_leader_epoch(), crc: batch.crc() }
    }
}

/// A log at one moment.
#[derive(Clone, Debug, Default)]
pub struct LogFacts {
    pub purpose: Purpose,
    // start <= local_start <= end
    /// The partition's start, as clients see it.
    pub start: Offset,
    pub local_start: Offset,
    pub end: Offset,
    pub epochs: LeaderEpochs,
    /// A count that changes with each truncation and compaction.
    pub rewrites: u64,
    /// Compaction has changed no batch from this offset on. Only a backup needs the fields after this one.
    pub compacted_end: Offset,
    /// Compaction has removed no tombstone or marker from this offset on. It is 0 if that is not known.
    pub removal_horizon: Offset,
    /// The log was seen to have the last batch of a backup that ends here, before compaction passed it.
    pub compared_end: Offset,
    pub size_bytes: u64,
    pub delete_retention_ms: i64,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Fit {
    /// The log continues what the bucket has, which may be nothing.
    Fits,
    /// The log ends below the tiered end, and nothing in it contradicts the bucket.
    Shorter,
    /// The text is a sentence that says how they differ.
    Conflict(String),
    /// A backup and its log differ only as compaction explains, so the log may replace the backup.
    CompactedDifferently,
}

impl Fit {
    /// Fails unless this log may write to the head.
    pub fn require(&self, head: &Head, log: &LogFacts) -> Result<(), TierError> {
        match self {
            Self::Fits | Self::CompactedDifferently => Ok(()),
            Self::Shorter => Err(TierError::Conflict(format!(
                "The log ends at offset {}, but the bucket has records up to {}.",
                log.end.0, head.tiered_end.0
            ))),
            Self::Conflict(how) => Err(TierError::Conflict(how.clone())),
        }
    }
}

impl Head {
    /// `stored` is the bucket's version of the last batch that both should have, if there is one, and `local` is what
    /// the log has in its place. A head of another purpose counts as blank.
    pub fn fit(&self, log: &LogFacts, local: Option<BatchMark>, stored: Option<BatchMark>) -> Fit {
        let tiered_end = if self.purpose == log.purpose { self.tiered_end } else { Offset::ZERO };
        if tiered_end.max(log.start) < log.local_start {
            let missing = format!("{} to {}", tiered_end.max(log.start).0, log.local_start.0 - 1);
            return Fit::Conflict(format!("The offsets {missing} {NOWHERE}."));
        }
        if self.purpose != log.purpose {
            return Fit::Fits;
        }
        planted!(FitByEpochsAlone => let stored = stored.filter(|_| false));

        // Compaction rewrites batches, and in a copy of a compacted log an epoch may begin later. But a
        // cluster whose disks were rolled back uses its leader epochs again, and has then claimed the bucket.
        let may_be_compaction = self.purpose == Purpose::Backup && !self.precedes_claim();
        let differing = stored.filter(|stored| local != Some(*stored));
        let is_rewritten =
            |stored: &BatchMark| local.is_none_or(|it| it.epoch == stored.epoch || it.base >= stored.end);
        if let Some(stored) = differing.filter(|stored| !(may_be_compaction && is_rewritten(stored))) {
            return Fit::Conflict(format!(
                "The log and the bucket have different batches at offset {}.",
                stored.base.0
            ));
        }
        let last = self.last_batch.map_or(Offset::ZERO, |batch| batch.end).min(log.end) - 1;
        if let (Some(ours), Some(theirs)) = (log.epochs.epoch_for(last), self.epochs.epoch_for(last))
            && ours != theirs
            // The head knows epochs only from batches, and compaction removes those.
            && (self.purpose == Purpose::Tiered || log.end >= tiered_end)
        {
            if may_be_compaction && ours < theirs && log.epochs.iter().any(|it| it.epoch == theirs) {
                return Fit::CompactedDifferently;
            }
            let epochs = format!("leader epoch {} in the log, but {} in the bucket", ours.0, theirs.0);
            return Fit::Conflict(format!("Offset {} has {epochs}.", last.0));
        }
        let last = tiered_end.min(log.end) - 1;
        if let (None, Some(ours), Some(theirs)) = (self.last_batch, log.epochs.epoch_for(last), self.epochs.latest())
            && ours > theirs.epoch
            && self.purpose == Purpose::Tiered
            // Faulty entries have no last batch either, and the epochs of their records are not known.
            && self.entries.is_empty()
        {
            return Fit::Conflict(format!(
                "Offset {} has leader epoch {} in the log, but the partition had passed it in epoch {}.",
                last.0, ours.0, theirs.epoch.0
            ));
        }

        if self.precedes_claim() && !self.may_be_compared_with(log) {
            return Fit::Conflict(format!(
                "The log may have been rolled back below offset {}, where its backup ends, and compaction has removed the \
                 batches that would show it.",
                tiered_end.0
            ));
        }

        // An earlier release has left damaged records out of a backup, also at its end.
        let has_all_batches = self.purpose == Purpose::Backup && self.last_batch.is_some_and(|it| it.end <= log.end);
        match log.end < tiered_end {
            true if !has_all_batches => Fit::Shorter,
            false if differing.is_none() => Fit::Fits,
            true | false => Fit::CompactedDifferently,
        }
    }

    /// Whether more than leader epochs can show that the log continues this head. A log that has downloaded a backup
    /// begins its next leader epoch exactly at the backup's end.
    pub fn may_be_compared_with(&self, log: &LogFacts) -> bool {
        log.purpose == Purpose::Tiered
            || self.last_batch.is_none_or(|batch| batch.base >= log.compacted_end)
            || [log.compared_end, log.end].contains(&self.tiered_end)
            || log.epochs.iter().any(|epoch| epoch.start == self.tiered_end)
    }

    /// Whether the last upload was before the bucket was last claimed or restored.
    pub fn precedes_claim(&self) -> bool {
        self.entries.last().is_some_and(|entry| entry.id.claim.generation < self.claim.generation)
    }
}
