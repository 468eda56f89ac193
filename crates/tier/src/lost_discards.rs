//! Finds the discards that are not what their offsets suggest: the store lacks some of their objects, or the log has gone
//! on with other records.
use crate::comparison::{Comparison, unless_lost};
use crate::error::TierError;
use crate::format::{Discard, DiscardCause, Entry, Head, LogFacts, PartitionKey};
use crate::source::SourceFuture;
use crate::tier::Tier;

impl Tier {
    /// The head with its discards split around their missing objects, so that a restore takes those for gaps. Their
    /// pages are then unfolded, and left to the sweep if this head is written.
    pub fn head_without_lost_discards(&self, key: PartitionKey) -> SourceFuture<'_, Head> {
        Box::pin(async move {
            let found = Comparison::of(self, key).await?;
            let Some(stored) = found.stored.head() else {
                return Ok(Head::clone(&*self.heads.load(key).await?.unwrap_or_default()));
            };

            let mut head = Head::clone(stored);
            if !found.missing_discarded.is_empty() {
                head.discards.clear();
                for (discard, present) in stored.discards.iter().zip(&found.discarded) {
                    add_runs(&mut head, discard, present);
                }
            }
            Ok(head)
        })
    }

    /// The head that says which transactions are open at the tiered end. If its last object has been discarded, it names
    /// that again, since a restore may bring back records which need their markers.
    pub async fn head_with_last_object(&self, key: PartitionKey, head: &Head) -> Result<Head, TierError> {
        let mut of_history = head.discards.iter().rev().take_while(|it| !it.cause.ends_history());
        let last = of_history.find_map(|it| it.entries.last());
        let last = last.filter(|last| head.entries.is_empty() && last.end == head.tiered_end);
        let Some(mut last) = last.copied() else { return Ok(head.clone()) };

        while last.is_page() {
            let Some(page) = unless_lost(&|| Box::pin(self.page(key, &last))).await? else { return Ok(head.clone()) };
            last = *page.entries.last().expect("a page has entries");
        }
        let read = || async { self.footer(key, &last).await.and(self.end_state(key, &last).await) };
        Ok(match unless_lost(&|| Box::pin(read())).await? {
            Some(state) if !state.open.is_empty() => {
                Head { log_start: last.start(), entries: vec![last], ..head.clone() }
            }
            _ => head.clone(),
        })
    }

    /// Counts the first discards whose offsets the log has assigned again, as after it was restored empty. A later leader
    /// has then written them.
    pub async fn count_overwritten(
        &self,
        key: PartitionKey,
        discards: &[Discard],
        log: &LogFacts,
    ) -> Result<usize, TierError> {
        for (index, discard) in discards.iter().enumerate().rev().filter(|(_, it)| !it.cause.is_routine()) {
            let last = discard.entries.last().map(|entry| entry.end - 1);
            let Some(last) = last.filter(|last| *last >= log.start) else { continue };

            let head = Head { entries: discard.entries.clone(), ..Head::default() };
            let batch = unless_lost(&|| Box::pin(self.stored_batch(key, &head, last))).await?.flatten();
            if last >= log.end || batch.is_some_and(|batch| log.epochs.epoch_for(last) > Some(batch.epoch)) {
                return Ok(index + 1);
            }
        }
        Ok(0)
    }
}

/// Adds a discard for each run of adjacent objects.
fn add_runs(head: &mut Head, discard: &Discard, present: &[Entry]) {
    let Some((first, last)) = discard.entries.first().zip(discard.entries.last()) else {
        return head.discards.push(discard.clone());
    };
    // Only the last run of a conflict ends that history.
    let cause = if discard.cause == DiscardCause::Conflict { DiscardCause::SwitchOff } else { discard.cause };

    let mut run = Discard { offsets: discard.offsets.clone(), entries: Vec::new(), ..*discard };
    let mut next = first.start();
    for entry in present.iter().map(Some).chain([None]) {
        let start = entry.map_or(last.end, Entry::start);
        if start > next {
            let offsets = run.offsets.start..next.max(run.offsets.start);
            head.discards.push(Discard { cause, offsets, entries: std::mem::take(&mut run.entries), ..run });
            head.end_discarded_backup();
            run.offsets.start = start.clamp(run.offsets.start, run.offsets.end);
        }
        run.entries.extend(entry);
        next = entry.map_or(next, |entry| entry.end);
    }
    head.discards.push(run);
}
