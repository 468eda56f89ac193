//! Writes objects again whose footers lack a transaction that was aborted after their upload, because its other records
//! were lost. That precedes any upload beyond those objects. So the abort marker stays on the disks, where readers find
//! it, until the footers have the transaction too.
use env::collections::ColdSort;
use planted_bugs::planted;
use record::Offset;
use storage::producer_state::AbortedTransaction;

use super::Uploader;
use super::stored_source::StoredSource;
use crate::comparison::{READ_ATTEMPTS, unless_lost};
use crate::error::TierError;
use crate::format::{Entry, Garbage, LogFacts, PartitionKey, Purpose};
use crate::head_writer::Edit;
use crate::source::Source;
use crate::tier::Tier;

impl Uploader {
    /// It sends no request unless an aborted transaction spans the tiered end, and an earlier leader has uploaded some of it.
    pub(super) async fn add_late_aborts(
        &mut self,
        source: &dyn Source,
        log: &LogFacts,
        up_to: Offset,
    ) -> Result<(), TierError> {
        planted!(FootersLackLateAborts => return Ok(()));
        let head = self.writer.claim().await?;
        let end = head.tiered_end;
        // The copy of a takeover has generation 0, and Kafka does not change the outcome of a transaction.
        let is_tiered = log.purpose == Purpose::Tiered && head.purpose == Purpose::Tiered && head.claim.generation > 0;
        if !is_tiered || !(log.local_start..up_to).contains(&end) {
            return Ok(());
        }

        let aborted = source.aborted(end..end.next())?;
        let Some(first) = aborted.iter().map(|it| it.first_offset).min().filter(|first| *first < end) else {
            return Ok(());
        };
        let (tier, key) = (self.writer.tier.clone(), self.writer.key);
        let mut next = first.max(head.log_start);
        let mut attempts = 0;
        while next < end {
            // This is a page only if that cannot be read.
            let mut entry = *Entry::find(&head.entries, next).expect("the head covers these offsets");
            let added = async {
                entry = tier.entries_within(key, &head, next..end, 1).await?[0];
                if entry.id.claim == head.claim || entry.is_faulty {
                    return Ok(());
                }
                Box::pin(self.add_aborts(source, log, entry, &aborted)).await
            };

            attempts += 1;
            match added.await {
                Err(error) if error.is_lost_object() && attempts < READ_ATTEMPTS => continue,
                Err(error) if error.is_lost_object() => warn_unchecked(&error),
                added => added?,
            }
            (next, attempts) = (entry.end, 0);
        }

        if first < head.log_start {
            Box::pin(self.add_aborts_to_discards(source, log, first, &aborted)).await?;
        }
        Ok(())
    }

    /// A restore may bring the discarded objects back.
    async fn add_aborts_to_discards(
        &mut self,
        source: &dyn Source,
        log: &LogFacts,
        first: Offset,
        aborted: &[AbortedTransaction],
    ) -> Result<(), TierError> {
        let (tier, key) = (self.writer.tier.clone(), self.writer.key);
        let (mut edit, due_ms) = (self.fitting_edit(source, log).await?, tier.garbage_due_ms()?);
        let of_history = edit
            .head
            .discards
            .iter()
            .rposition(|it| !it.cause.takes_prefix() && !it.is_discontinuity())
            .map_or(0, |index| index + 1);

        let mut has_changed = false;
        for index in of_history..edit.head.discards.len() {
            let entries = &mut edit.head.discards[index].entries;
            let mut stack = entries.split_off(entries.partition_point(|entry| entry.end <= first));
            stack.reverse();

            while let Some(entry) = stack.pop() {
                let mut kept = vec![entry];
                if entry.end <= first || entry.is_faulty && !entry.is_page() {
                    // It has no record of these transactions.
                } else if !entry.is_page() {
                    kept = Box::pin(self.discarded_with_aborts(&edit, entry, aborted)).await?;
                    has_changed |= kept != [entry];
                } else if let Some(page) = unless_lost(&|| Box::pin(tier.page(key, &entry))).await? {
                    stack.extend(page.entries.iter().rev());
                    kept.clear();
                }

                edit.head.garbage.extend((kept != [entry]).then(|| Garbage::alone(entry.id, due_ms)));
                edit.head.discards[index].entries.extend(kept);
            }
        }
        if has_changed { self.commit(edit, source, log).await.map(drop) } else { Ok(()) }
    }

    /// Returns the entries that take the place of a discarded object, which may be its own.
    async fn discarded_with_aborts(
        &mut self,
        edit: &Edit,
        entry: Entry,
        aborted: &[AbortedTransaction],
    ) -> Result<Vec<Entry>, TierError> {
        let (tier, key) = (self.writer.tier.clone(), self.writer.key);
        for attempt in (1..=READ_ATTEMPTS).filter(|_| entry.id.claim != edit.head.claim) {
            let rewritten = async {
                let Some(stored) = with_aborts(&tier, key, entry, aborted).await? else { return Ok(vec![entry]) };
                let mut state = None;
                if entry.end == edit.head.tiered_end && entry.state_bytes > 0 {
                    state = Some(tier.end_state(key, &entry).await?);
                }
                stored.rewrite(&mut self.writer, edit, entry.start()..entry.end, state.as_mut()).await
            };
            match rewritten.await {
                Err(error) if error.is_lost_object() && attempt < READ_ATTEMPTS => {}
                Err(error) if error.is_lost_object() => warn_unchecked(&error),
                entries => return entries,
            }
        }
        Ok(vec![entry])
    }

    async fn add_aborts(
        &mut self,
        source: &dyn Source,
        log: &LogFacts,
        entry: Entry,
        aborted: &[AbortedTransaction],
    ) -> Result<(), TierError> {
        let (tier, key) = (self.writer.tier.clone(), self.writer.key);
        let Some(stored) = with_aborts(&tier, key, entry, aborted).await? else { return Ok(()) };

        let mut edit = self.fitting_edit(source, log).await?;
        let index = self.writer.unfold_to(&mut edit, entry.end - 1, None).await?;
        if edit.head.entries[index] != entry {
            return Err(TierError::Changed);
        }
        let mut state = None;
        if entry.end == edit.head.tiered_end {
            state = Some(Box::pin(self.state_at_tiered_end(&edit.head, source, log)).await?);
        }

        let entries = stored.rewrite(&mut self.writer, &edit, entry.start()..entry.end, state.as_mut()).await?;
        edit.head.replace(index..index + 1, &entries, tier.garbage_due_ms()?);
        self.commit(edit, source, log).await.map(drop)
    }
}

fn warn_unchecked(error: &TierError) {
    tracing::warn!("an object cannot be checked for a transaction that a restore has aborted. {error}");
}

/// The object with a footer that has these transactions, unless its own has them.
async fn with_aborts<'a>(
    tier: &'a Tier,
    key: PartitionKey,
    entry: Entry,
    aborted: &[AbortedTransaction],
) -> Result<Option<StoredSource<'a>>, TierError> {
    let mut footer = tier.footer(key, &entry).await?;
    let is_listed = |id| footer.aborted.iter().any(|it| it.producer_id == id && it.last_offset >= entry.end);
    let lacking = aborted.iter().filter(|it| it.first_offset < entry.end && !is_listed(it.producer_id));
    let lacking: Vec<AbortedTransaction> = lacking.copied().collect();
    if lacking.is_empty() {
        return Ok(None);
    }

    footer.aborted.extend(lacking);
    footer.aborted.cold_sort_by_key(|it| it.last_offset);
    Ok(Some(StoredSource { tier, key, entry, footer }))
}
