//! Puts discarded objects back in front of a tiered log, by one write of the head. Only an object that overlaps its
//! successor is written again.
use std::ops::Range;
use std::sync::Arc;

use record::Offset;

use super::Uploader;
use super::copy;
use super::stored_source::StoredSource;
use crate::error::TierError;
use crate::format::{EndState, Entry, Garbage, Head, LogFacts, SWEEP_AFTER_REPAIR};
use crate::head_writer::Edit;
use crate::restore_plan::{RestorePlan, split_batch_end};
use crate::source::Source;
use crate::stored_log::{Part, StoredLog};

impl Uploader {
    /// Restores what was discarded since that time. Each replica must then lower its start to the returned head's, and
    /// until all have, every writer must know that it [`crate::HeadWriter::is_restoring`].
    pub async fn restore(&mut self, source: &dyn Source, since_ms: i64) -> Result<Arc<Head>, TierError> {
        assert!(self.writer.is_restoring, "the head would follow the log's start again");
        let (tier, key, log) = (self.writer.tier.clone(), self.writer.key, source.facts()?);
        let mut edit = self.fitting_edit(source, &log).await?;
        self.drop_lost_discards(&mut edit).await?;
        self.writer.raise_start(&mut edit, log.start).await?;

        let plan = RestorePlan::before_log(&tier, key, &edit.head, since_ms, edit.head.log_start);
        if plan.start == edit.head.log_start {
            return self.commit(edit, source, &log).await;
        }
        plan.check_history(source).await?;
        if edit.head.entries.is_empty() && split_batch_end(source).await?.is_some() {
            let reason = "The log's first batch must be uploaded before the restore, which an open transaction delays.";
            return Err(TierError::Source(reason.to_owned()));
        }

        // The objects of these discards either return, or have records that others have too.
        let border = self.align_first_object(&mut edit).await?;
        let stored = plan.records_within(plan.start..border);
        let taken = edit.head.discards.split_off(edit.head.discards.len() - plan.discards().len());
        let unused = taken.iter().enumerate().filter(|(index, _)| stored.parts.iter().all(|it| it.index != *index));
        let due_ms = tier.delayed_due_ms()?;
        edit.head.garbage.extend(unused.flat_map(|(_, it)| &it.entries).map(|entry| Garbage::of(entry, due_ms)));

        let mut entries = Vec::new();
        for (number, part) in stored.parts.iter().enumerate() {
            entries.extend(Box::pin(self.take_part(&mut edit, part, number == 0)).await?);
            let next = stored.parts.get(number + 1).map_or(border, |next| next.offsets.start);
            Box::pin(self.fill_up_to(&edit, &stored, &mut entries, next)).await?;
        }

        let was_empty = edit.head.entries.is_empty();
        edit.head.entries.splice(0..0, entries);
        edit.head.log_start = plan.start;
        if was_empty {
            Box::pin(self.complete_end(&mut edit, &stored, source, &log)).await?;
        }

        // Nothing has looked for these objects while they were discarded.
        edit.head.swept_ms = edit.head.swept_ms.min(SWEEP_AFTER_REPAIR + 1);
        self.oldest = None;
        self.commit(edit, source, &log).await
    }

    /// Turns the discarded objects that the store lacks into gaps. The plan has shown them, unless they were lost after it.
    async fn drop_lost_discards(&self, edit: &mut Edit) -> Result<(), TierError> {
        let (intact, lost) = self.writer.tier.head_and_lost_entries(self.writer.key).await?;
        let claimed = self.writer.head().filter(|head| head.write_id == intact.write_id).ok_or(TierError::Changed)?;
        if intact.discards != claimed.discards {
            self.writer.tier.note_lost_at_restore(self.writer.key, lost);
        }

        edit.head.discards.splice(..claimed.discards.len(), intact.discards);
        Ok(())
    }

    /// Lets the first object begin with its first batch, if the log started inside that. Returns where it begins.
    async fn align_first_object(&mut self, edit: &mut Edit) -> Result<Offset, TierError> {
        let Some(start) = edit.head.entries.first().map(Entry::start) else { return Ok(edit.head.tiered_end) };
        let batch = self.writer.tier.stored_batch(self.writer.key, &edit.head, start).await?;
        let base = batch.map_or(start, |batch| batch.base.min(start));
        if base < start {
            self.rewrite_first_object(edit, base).await?;
        }
        Ok(base)
    }

    /// Replaces the first object by one that has its batches from `start` on.
    pub(super) async fn rewrite_first_object(&mut self, edit: &mut Edit, start: Offset) -> Result<(), TierError> {
        let tier = self.writer.tier.clone();
        self.writer.unfold_to(edit, edit.head.entries[0].start(), None).await?;
        let first = edit.head.entries[0];
        let mut state = match first.end == edit.head.tiered_end {
            true => Some(tier.end_state(self.writer.key, &first).await?),
            false => None,
        };

        let entries = self.rewrite(edit, first, start..first.end, state.as_mut()).await?;
        edit.head.replace(0..1, &entries, tier.garbage_due_ms()?);
        Ok(())
    }

    /// Returns the entries with the offsets of a part, and makes its others garbage. The first object of the log may
    /// begin below the log start.
    async fn take_part(&mut self, edit: &mut Edit, part: &Part, is_first: bool) -> Result<Vec<Entry>, TierError> {
        let (tier, key) = (self.writer.tier.clone(), self.writer.key);
        let due_ms = tier.delayed_due_ms()?;

        let (mut taken, mut stack) = (Vec::new(), Vec::from_iter(part.entries.iter().rev().copied()));
        while let Some(entry) = stack.pop() {
            let mut wanted = entry.start().max(part.offsets.start)..entry.end.min(part.offsets.end);
            if is_first && !entry.is_page() && !wanted.is_empty() {
                wanted.start = entry.start();
            }

            if wanted == (entry.start()..entry.end) {
                taken.push(entry);
            } else if wanted.is_empty() {
                edit.head.garbage.push(Garbage::of(&entry, due_ms));
            } else {
                edit.head.garbage.push(Garbage::alone(entry.id, due_ms));
                match entry.is_page() {
                    true => stack.extend(tier.page(key, &entry).await?.entries.iter().rev()),
                    false => taken.extend(self.rewrite(edit, entry, wanted, None).await?),
                }
            }
        }
        Ok(taken)
    }

    /// Adds an object with empty batches for the offsets before `end` that were never uploaded.
    async fn fill_up_to(
        &mut self,
        edit: &Edit,
        stored: &StoredLog,
        entries: &mut Vec<Entry>,
        end: Offset,
    ) -> Result<(), TierError> {
        let last = *entries.last().ok_or(TierError::Changed)?;
        if last.end < end {
            let batches = stored.filler(last.end..end).await?;
            let filler = copy::put_object(&mut self.writer, edit, stored, (last.end..end, batches), None).await?;
            entries.push(Entry { age_from_ms: last.age_from_ms, ..filler });
        }
        Ok(())
    }

    /// Gives a head that had no entries its last batch, and a state in its last object.
    async fn complete_end(
        &mut self,
        edit: &mut Edit,
        stored: &StoredLog,
        source: &dyn Source,
        log: &LogFacts,
    ) -> Result<(), TierError> {
        let (tier, key, end) = (self.writer.tier.clone(), self.writer.key, edit.head.tiered_end);
        if edit.head.last_batch.is_none() {
            edit.head.last_batch = tier.stored_batch(key, &edit.head, stored.offsets().end - 1).await?;
        }

        let index = self.writer.unfold_to(edit, end - 1, None).await?;
        let last = edit.head.entries[index];
        if last.state_bytes == 0 {
            let mut state = copy::rebuild_state(source, log, end).await?;
            let entries = self.rewrite(edit, last, last.start()..end, Some(&mut state)).await?;
            edit.head.replace(index..index + 1, &entries, tier.garbage_due_ms()?);
        }
        Ok(())
    }

    /// Writes the batches of an object that end within `offsets` again.
    async fn rewrite(
        &mut self,
        edit: &Edit,
        entry: Entry,
        offsets: Range<Offset>,
        state: Option<&mut EndState>,
    ) -> Result<Vec<Entry>, TierError> {
        let (tier, key) = (self.writer.tier.clone(), self.writer.key);
        let stored = StoredSource { tier: &tier, key, entry, footer: tier.footer(key, &entry).await? };
        stored.rewrite(&mut self.writer, edit, offsets, state).await
    }
}
