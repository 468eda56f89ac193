//! Ends a conflict in favour of the log. The bucket's records from the local start on are discarded. Those
//! below it stay, since the log has no other copy of them.
use std::sync::Arc;

use record::Offset;
use storage::producer_state::AbortedTransaction;

use super::Uploader;
use super::copy::{self, CopyPlan};
use super::stored_source::StoredSource;
use crate::error::TierError;
use crate::format::{DiscardCause, EndState, Fit, Head, LogFacts, Purpose};
use crate::head_writer::Edit;
use crate::lookups::first_batch;
use crate::source::Source;

impl Uploader {
    /// Does `ottla tier resolve --keep log`. Afterwards the log fits, and the partition's start must follow the returned
    /// head's: if the bucket's records do not lead up to the local start, all are discarded and that is the new start.
    pub async fn keep_log(&mut self, source: &dyn Source) -> Result<Arc<Head>, TierError> {
        Box::pin(self.fit_to_log(source, true)).await
    }

    /// Like [`Self::keep_log`], but leaves the conflict if the partition would lose records that only the bucket has.
    pub async fn discard_tail(&mut self, source: &dyn Source) -> Result<Arc<Head>, TierError> {
        Box::pin(self.fit_to_log(source, false)).await
    }

    async fn fit_to_log(&mut self, source: &dyn Source, may_raise_start: bool) -> Result<Arc<Head>, TierError> {
        let (tier, key, log) = (self.writer.tier.clone(), self.writer.key, source.facts()?);
        let mut edit = self.writer.edit().await?;
        if matches!(self.fit(&mut edit.head, source, &log).await?, Fit::Fits | Fit::CompactedDifferently) {
            return self.commit(edit, source, &log).await;
        }

        let mut border = log.local_start;
        let mut leads_up = log.start < border && log.purpose == Purpose::Tiered && edit.head.covers(border - 1);
        if leads_up {
            let epoch = log.epochs.epoch_for(border - 1);
            let last = tier.stored_batch(key, &edit.head, border - 1).await?;

            // After an undone trim the local start may lie inside a batch, which stays if both sides have it.
            if let Some(split) = last.filter(|last| last.end > border && border < log.end)
                && first_batch(&source.read(border..log.end, 1).await?) == last
            {
                border = split.end;
            }
            leads_up = last.is_some_and(|last| last.end == border && epoch.is_none_or(|epoch| epoch == last.epoch));
        }
        if leads_up {
            let aborted = source.aborted(border..border.next())?;
            let state = copy::rebuild_state(source, &log, border).await?;
            Box::pin(self.discard_from(&mut edit, border, &aborted, state)).await?;
        } else if may_raise_start || log.start == log.local_start {
            self.discard_in_conflict(&mut edit, &log).await?;
        } else {
            return self.writer.claim().await;
        }
        self.commit(edit, source, &log).await
    }

    /// Discards the head's records from `border` on, where one of its batches ends. `aborted` has the aborted transactions
    /// that span that offset. `state` is the one there, or at the start of the object that has it.
    pub(super) async fn discard_from(
        &mut self,
        edit: &mut Edit,
        border: Offset,
        aborted: &[AbortedTransaction],
        mut state: EndState,
    ) -> Result<(), TierError> {
        let (tier, key, log_start) = (self.writer.tier.clone(), self.writer.key, edit.head.log_start);
        let now_ms = tier.store_time_ms()?;
        protect_unnamed_objects(&mut edit.head, now_ms);

        // The object at the border is cut there. Its first part is written again, with the state at its new end.
        let index = self.writer.unfold_to(edit, border - 1, None).await?;
        let entry = edit.head.entries[index];
        let mut stored = StoredSource { tier: &tier, key, entry, footer: tier.footer(key, &entry).await? };
        stored.footer.aborted.retain(|aborted| aborted.last_offset < border);
        stored.footer.aborted.extend(aborted.iter().filter(|aborted| aborted.first_offset < border));
        edit.head.discard_from(index, DiscardCause::Conflict, now_ms);

        let offsets = entry.start()..border;
        let plan = CopyPlan { offsets, at_least: border, state: Some(&mut state), skips_faults: false };
        let copied = Box::pin(copy::copy(&mut self.writer, edit, &stored, plan)).await?;
        edit.head.append(&copied.entries, copied.last_batch, &state.epochs);
        edit.head.discard_below(log_start, DiscardCause::Conflict, now_ms);
        Ok(())
    }

    /// Discards all records of the head, which then begins at the log's local start.
    pub(super) async fn discard_in_conflict(&self, edit: &mut Edit, log: &LogFacts) -> Result<(), TierError> {
        let now_ms = self.writer.tier.store_time_ms()?;
        protect_unnamed_objects(&mut edit.head, now_ms);

        edit.head.discard_all(DiscardCause::Conflict, now_ms);
        edit.head.purpose = log.purpose;
        self.writer.raise_start(edit, log.local_start).await
    }
}

/// A head in conflict may have been lost or put back, so the objects that it does not name may be the only copy.
fn protect_unnamed_objects(head: &mut Head, now_ms: i64) {
    head.tracked_since = head.tracked_since.map(|_| (head.claim, now_ms));
}
