//! A leader's work on its partition in the bucket: uploads, merges, retention, the sweep and the end of a conflict.
//! Each operation claims the head, checks that the log fits it, and ends in one conditional write. The caller decides
//! when to do what, and may drop any future.
mod backup;
mod conflict;
mod copy;
mod give_up;
mod late_aborts;
mod lost_trims;
mod object_builder;
mod open_transactions;
mod purge;
mod rebuild;
mod restore;
mod retention;
mod stored_source;
mod sweep;
#[cfg(test)]
mod tests;
mod truncation;
mod unnamed_objects;

use std::ops::Range;
use std::sync::Arc;

use planted_bugs::planted;
use record::{LeaderEpoch, Offset};

use self::copy::CopyPlan;
pub(crate) use self::copy::apply as apply_to_state;
pub(crate) use self::object_builder::ObjectBuilder;
pub use self::rebuild::RebuiltHead;
pub use self::retention::Expiry;
pub use self::sweep::SweepReport;
use crate::error::TierError;
use crate::format::{DiscardCause, EndState, Entry, Fit, Head, LogFacts, PartitionKey, Purpose, SWEEP_AFTER_REPAIR};
use crate::head_writer::{Edit, HeadWriter};
use crate::source::Source;
use crate::tier::Tier;

const MERGED_ENTRIES: usize = 32;
const PREFETCHED_STATE_BYTES_MAX: u32 = 4 << 10;

pub struct Uploader {
    pub writer: HeadWriter,
    /// Whether damaged records of a tiered log become a faulty entry, so that uploads go on. Set it only if no
    /// replica can repair them.
    pub skips_faults: bool,
    /// Objects with records from this offset on do not expire, since the topic's table lacks them.
    pub held_from: Option<Offset>,
    /// Whether a compacted log replaces a backup that it is in conflict with. Unlike after [`Self::keep_log`], the head is
    /// never without a backup.
    pub replaces_conflicting_backup: bool,
    /// Whether an upload also applies the writer's retention, which saves a write of the head.
    pub retains_with_upload: bool,
    /// The state at the end of the last upload, and the object that has it. It saves a download.
    state: Option<(Entry, EndState)>,
    /// The oldest segment entry as retention last found it, which saves reading pages while nothing expires.
    oldest: Option<Entry>,
    /// A merge has failed below this offset, and is not tried again.
    merges_from: Offset,
    /// A sweep has found an object of the backup missing.
    is_backup_incomplete: bool,
    /// The backup must reach this offset, or it would end inside a transaction that compaction has used.
    backup_end_min: Offset,
}

impl Uploader {
    pub fn new(tier: Arc<Tier>, key: PartitionKey, topic_name: &str, leader_epoch: LeaderEpoch) -> Self {
        Self {
            writer: HeadWriter::new(tier, key, topic_name, leader_epoch),
            skips_faults: false,
            held_from: None,
            replaces_conflicting_backup: false,
            retains_with_upload: false,
            state: None,
            oldest: None,
            merges_from: Offset::ZERO,
            is_backup_incomplete: false,
            backup_end_min: Offset::ZERO,
        }
    }

    /// Uploads from the tiered end toward `up_to`, below which all must be durable, committed, and in no open transaction.
    /// One call uploads at most about 256 MiB, so call again while the returned head's tiered end advances. The head's
    /// log start follows the log's. If it is the greater one, a tiered partition must follow it.
    ///
    /// A backup is uploaded again as a whole if it needs that. The caller should pause the cleaner meanwhile, since a
    /// compaction makes the upload fail with [`TierError::Changed`].
    pub async fn upload(&mut self, source: &dyn Source, up_to: Offset) -> Result<Arc<Head>, TierError> {
        let (tier, log) = (self.writer.tier.clone(), source.facts()?);
        let (now_ms, up_to) = (tier.env.clock.wall_ms(), up_to.min(log.end));
        Box::pin(self.add_late_aborts(source, &log, up_to)).await?;
        let mut edit = self.writer.edit().await?;
        let fit = self.fit(&mut edit.head, source, &log).await?;
        let is_backup = log.purpose == Purpose::Backup && log.start == log.local_start;
        planted!(ShortLogReplacesBackup if is_backup && fit != Fit::Fits => let fit = Fit::CompactedDifferently);
        let ends_conflict = is_backup && self.replaces_conflicting_backup && matches!(fit, Fit::Conflict(_));
        if !ends_conflict {
            fit.require(&edit.head, &log)?;
        }

        let is_foreign = fit != Fit::Fits || edit.head.purpose != log.purpose;
        let is_whole = is_foreign
            || is_backup && (self.is_backup_incomplete || backup::needs_whole_upload(&edit.head, &log, now_ms));
        // A backup never ends below what compaction has changed, or a key could lack both its old and its new value.
        let mut at_least = if is_backup { log.compacted_end.max(self.backup_end_min) } else { Offset::ZERO };
        let unchanged = self.writer.head().cloned().ok_or(TierError::Changed)?;
        if is_whole {
            // The new entries should not end below the old ones.
            at_least = at_least.max(unchanged.tiered_end.min(up_to));
            match ends_conflict {
                true => self.discard_in_conflict(&mut edit, &log).await?,
                false => self.begin_again(&mut edit, &log).await?,
            }
        }
        let is_same_purpose = unchanged.purpose == log.purpose;
        if up_to < at_least || is_whole && is_same_purpose && up_to < unchanged.tiered_end.min(log.end) {
            return Ok(unchanged);
        }
        if is_backup && unchanged.is_unused() {
            Box::pin(self.recover_discards_of_backup(&mut edit, source, &log)).await?;
        }
        self.writer.raise_start(&mut edit, log.start).await?;
        let offsets = edit.head.tiered_end..up_to;
        if is_whole && is_backup && offsets.is_empty() && log.end < unchanged.tiered_end {
            // An empty log, as after the loss of all disks, is no reason to discard the records of another purpose.
            return Ok(unchanged);
        }
        let mut state = None;
        if !offsets.is_empty() {
            if edit.head.entries.is_empty() {
                edit.head.replaced_ms = now_ms;
                if is_backup && log.removal_horizon > offsets.start {
                    edit.head.mark_discontinuity();
                }
            }
            let mut end_state = Box::pin(self.state_at_tiered_end(&edit.head, source, &log)).await?;
            // A backup with a hole would bring back the keys whose tombstones were there.
            let skips_faults = self.skips_faults && log.purpose == Purpose::Tiered;
            let plan = CopyPlan { offsets, at_least, state: Some(&mut end_state), skips_faults };
            let copied = Box::pin(copy::copy(&mut self.writer, &edit, source, plan)).await?;
            if copied.entries.iter().any(|entry| entry.is_faulty) {
                edit.head.swept_ms = SWEEP_AFTER_REPAIR;
            }
            if let Some(end) = copied.required_end {
                self.backup_end_min = end;
                return Ok(unchanged);
            }
            if let Some(last) = copied.entries.last() {
                let epochs = match is_backup {
                    true => &edit.head.epochs_of_backup(&log.epochs, &end_state.epochs),
                    false => &end_state.epochs,
                };
                edit.head.append(&copied.entries, copied.last_batch, epochs);
                edit.head.uploaded_ms = now_ms;
                state = Some((*last, end_state));
            }
        }
        if let Some(rules) = self.writer.retention.filter(|_| self.retains_with_upload) {
            let start = self.retained_start(&edit.head, &rules, 0).await?;
            self.writer.raise_start(&mut edit, start).await?;
        }

        let head = self.commit(edit, source, &log).await?;
        self.state = state.or(self.state.take());
        self.is_backup_incomplete &= !is_whole;
        // The records are safe by now. A failed merge is repeated after the next upload.
        Ok(Box::pin(self.merge(&head, source, &log)).await.ok().flatten().unwrap_or(head))
    }

    /// Lets the next upload replace the backup as a whole.
    pub fn replace_backup(&mut self) {
        self.is_backup_incomplete = true;
    }

    /// Reads what the first upload needs, which saves it two requests. This needs no permit.
    pub async fn prefetch(&mut self) -> Result<(), TierError> {
        let (tier, key) = (self.writer.tier.clone(), self.writer.key);
        self.writer.prefetched = tier.heads.load_version(key).await?;

        let last = self.writer.prefetched.as_ref().and_then(|(head, _)| head.entries.last().copied());
        if let Some(last) = last.filter(|last| last.state_bytes <= PREFETCHED_STATE_BYTES_MAX) {
            self.state = Some((last, tier.end_state(key, &last).await?));
        }
        Ok(())
    }

    /// Claims the head, and fails with [`TierError::Conflict`] unless the log fits it. Only after that may the partition
    /// adopt the head's log start.
    pub async fn check(&mut self, source: &dyn Source) -> Result<Arc<Head>, TierError> {
        let log = source.facts()?;
        let edit = self.fitting_edit(source, &log).await?;
        self.commit(edit, source, &log).await
    }

    /// Begins an edit of a head that the log fits. A head of another purpose is made blank.
    async fn fitting_edit(&mut self, source: &dyn Source, log: &LogFacts) -> Result<Edit, TierError> {
        let mut edit = self.writer.edit().await?;
        let fit = self.fit(&mut edit.head, source, log).await?;
        fit.require(&edit.head, log)?;
        if edit.head.purpose != log.purpose {
            self.begin_again(&mut edit, log).await?;
        }
        Ok(edit)
    }

    /// Discards all of a head that has another purpose, or whose backup is about to be replaced.
    async fn begin_again(&self, edit: &mut Edit, log: &LogFacts) -> Result<(), TierError> {
        let mut cause = DiscardCause::SwitchOff;
        if edit.head.purpose == log.purpose {
            // It is not compaction that has removed the records below the log start.
            self.writer.raise_start(edit, log.start).await?;
            cause = DiscardCause::Compaction;
        }

        edit.head.discard_all(cause, self.writer.tier.store_time_ms()?);
        edit.head.purpose = log.purpose;
        Ok(())
    }

    /// A log that has reached the tiered end since `log` was taken is not shorter. If the log fits, the partition may
    /// adopt the start that `head` has afterwards.
    async fn fit(&self, head: &mut Head, source: &dyn Source, log: &LogFacts) -> Result<Fit, TierError> {
        match self.writer.tier.fit(self.writer.key, head, source, log).await? {
            Fit::Shorter if source.facts()?.end >= head.tiered_end => Err(TierError::Changed),
            Fit::Fits => {
                head.lower_start(log.local_start);
                Ok(Fit::Fits)
            }
            fit => Ok(fit),
        }
    }

    /// Commits, unless the log was truncated or compacted since `log`: what was read could then be of two histories.
    async fn commit(&mut self, edit: Edit, source: &dyn Source, log: &LogFacts) -> Result<Arc<Head>, TierError> {
        if source.facts()?.rewrites != log.rewrites {
            return Err(TierError::Changed);
        }
        Box::pin(self.writer.commit(edit)).await
    }

    async fn state_at_tiered_end(
        &mut self,
        head: &Head,
        source: &dyn Source,
        log: &LogFacts,
    ) -> Result<EndState, TierError> {
        let (tier, key) = (&self.writer.tier, self.writer.key);
        if let Some((_, state)) = self.state.take().filter(|(entry, _)| head.entries.last() == Some(entry)) {
            return Ok(state);
        }
        if let Some(last) = tier.last_entry(key, head).await? {
            match tier.end_state(key, &last).await {
                Err(error) if error.is_lost_object() => {}
                state => return state,
            }
        }
        copy::rebuild_state(source, log, head.tiered_end).await
    }

    /// Uploads a run of small objects again as one, if there is such a run and it is still on the disk.
    async fn merge(
        &mut self,
        head: &Head,
        source: &dyn Source,
        log: &LogFacts,
    ) -> Result<Option<Arc<Head>>, TierError> {
        let from = self.merges_from.max(log.local_start).max(log.compacted_end).max(head.log_start);
        let Some(indexes) = small_run(&head.entries, from, self.writer.tier.object_bytes_max as u64) else {
            return Ok(None);
        };
        let (mut edit, small) = (self.writer.edit().await?, &head.entries[indexes.clone()]);
        let (start, end) = (small[0].start(), small[MERGED_ENTRIES - 1].end);
        let plan = CopyPlan { offsets: start..end, at_least: end, state: None, skips_faults: false };
        let copied = copy::copy(&mut self.writer, &edit, source, plan).await?;
        let size_bytes: u64 = small.iter().map(|entry| entry.size_bytes).sum();
        match copied.entries[..] {
            [merged] if merged.end == end && merged.size_bytes == size_bytes && edit.head == *head => {
                let age_from_ms = small.iter().map(|entry| entry.age_from_ms).fold(i64::MIN, i64::max);
                let merged = Entry { is_merged: true, age_from_ms, ..merged };
                edit.head.replace(indexes, &[merged], self.writer.tier.garbage_due_ms()?);
                self.commit(edit, source, log).await.map(Some)
            }
            _ => {
                self.merges_from = end;
                Ok(None)
            }
        }
    }
}

/// The first run that fits into one object. The last entry stays, since it has the state. A merged entry stays too, or
/// its old records would never expire.
fn small_run(entries: &[Entry], from: Offset, bytes_max: u64) -> Option<Range<usize>> {
    let may_merge = |entry: &Entry| !entry.is_page() && !entry.is_faulty && !entry.is_merged && entry.start() >= from;
    let start = entries.split_last()?.1.windows(MERGED_ENTRIES).position(|run| {
        run.iter().all(may_merge) && run.iter().map(|entry| entry.size_bytes).sum::<u64>() < bytes_max
    })?;
    Some(start..start + MERGED_ENTRIES)
}
