//! Finds the discards that are not what their offsets suggest: the store lacks some of their objects, the log has gone
//! on with other records, or it has got them back.
use std::collections::BTreeMap;

use record::ProducerId;

use crate::comparison::{Comparison, unless_lost};
use crate::error::TierError;
use crate::format::{Discard, DiscardCause, EndState, Entry, Footer, Head, OpenTransaction, PartitionKey, Purpose};
use crate::restore_plan::{batch_at, differs_since_claim, is_repeated};
use crate::source::{Source, SourceFuture};
use crate::tier::Tier;

/// A node remembers the lost objects of so many partitions.
const NOTED_PARTITIONS_MAX: usize = 1000;

impl Tier {
    /// The head with its discards split around their missing objects, so that a restore takes those for gaps. Their
    /// pages are then unfolded, and left to the sweep if this head is written.
    pub fn head_without_lost_discards(&self, key: PartitionKey) -> SourceFuture<'_, Head> {
        Box::pin(async move { Ok(self.head_and_lost_entries(key).await?.0) })
    }

    /// The same head, and its entries whose records the store lacks, whether discarded or not.
    pub fn head_and_lost_entries(&self, key: PartitionKey) -> SourceFuture<'_, (Head, Vec<Entry>)> {
        Box::pin(async move {
            let found = Comparison::of(self, key).await?;
            let Some(stored) = found.stored.head() else {
                return Ok((Head::clone(&*self.heads.load(key).await?.unwrap_or_default()), Vec::new()));
            };

            let mut head = Head::clone(stored);
            if !found.missing_discarded.is_empty() {
                head.discards.clear();
                for (discard, present) in stored.discards.iter().zip(&found.discarded) {
                    add_runs(&mut head, discard, present);
                }
            }

            let present = found.discarded.iter().flatten().chain(&found.present);
            let missing = found.missing_discarded.iter().chain(&found.missing);
            Ok((head, missing.chain(present.filter(|entry| entry.is_hole())).copied().collect()))
        })
    }

    /// The objects that this node's last restore of the partition has found lost.
    pub fn lost_at_restore(&self, key: PartitionKey) -> Vec<Entry> {
        self.lost_at_restore.lock().get(&key).cloned().unwrap_or_default()
    }

    pub(crate) fn note_lost_at_restore(&self, key: PartitionKey, lost: Vec<Entry>) {
        let mut noted = self.lost_at_restore.lock();
        if noted.len() >= NOTED_PARTITIONS_MAX {
            noted.pop_first();
        }
        noted.insert(key, lost);
    }

    /// The head that says which transactions are open at the tiered end. If its last object has been discarded, it names
    /// that again, since a restore may bring back records which need their markers.
    pub async fn head_with_last_object(&self, key: PartitionKey, head: &Head) -> Result<Head, TierError> {
        let mut of_history = head.discards.iter().rev().take_while(|it| !it.cause.ends_history());
        let last = of_history.find_map(|it| it.entries.last());
        let last = last.filter(|last| head.entries.is_empty() && last.end == head.tiered_end);
        let Some(last) = last else { return Ok(head.clone()) };

        Ok(match self.end_inside_transactions(key, *last).await? {
            Some((last, ..)) => Head { log_start: last.start(), entries: vec![last], ..head.clone() },
            None => head.clone(),
        })
    }

    /// The last transaction of each producer that is open at the end of a replaced backup, unless its marker is known to lie
    /// below the tiered end. A later backup lacks it if a trim or compaction has removed its records. An aborted one has no
    /// `records_end`.
    pub async fn open_in_replaced_backups(
        &self,
        key: PartitionKey,
        head: &Head,
    ) -> Result<BTreeMap<ProducerId, OpenTransaction>, TierError> {
        let mut found = BTreeMap::new();
        for discard in &head.discards {
            if discard.cause == DiscardCause::Conflict {
                found.clear();
                continue;
            }
            let last =
                discard.entries.last().filter(|_| discard.purpose == Purpose::Backup && !discard.cause.takes_prefix());
            let Some(last) = last else { continue };
            let Some((last, footer, state)) = self.end_inside_transactions(key, *last).await? else { continue };

            for (id, open) in state.open {
                match footer.aborted.iter().find(|it| it.producer_id == id && it.last_offset >= last.end) {
                    Some(aborted) if aborted.last_offset < head.tiered_end => found.remove(&id),
                    Some(_) => found.insert(id, OpenTransaction { records_end: None, ..open }),
                    None => found.insert(id, open),
                };
            }
        }
        Ok(found)
    }

    /// The last object of an entry, if it is intact and transactions are open at its end.
    async fn end_inside_transactions(
        &self,
        key: PartitionKey,
        mut last: Entry,
    ) -> Result<Option<(Entry, Footer, EndState)>, TierError> {
        while last.is_page() {
            let Some(page) = unless_lost(&|| Box::pin(self.page(key, &last))).await? else { return Ok(None) };
            last = *page.entries.last().expect("a page has entries");
        }

        let read = || async { Ok((last, self.footer(key, &last).await?, self.end_state(key, &last).await?)) };
        Ok(unless_lost(&|| Box::pin(read())).await?.filter(|(.., state)| !state.open.is_empty()))
    }

    /// Whether the log has got the records of this discard back, has uploaded all of them, and has discarded some again. A
    /// restore of the later discard then needs nothing of this one.
    pub async fn is_discarded_again(&self, key: PartitionKey, head: &Head, index: usize) -> Result<bool, TierError> {
        let (discard, later) = (&head.discards[index], &head.discards[index + 1..]);
        let again = later.iter().rposition(|it| it.offsets.contains(&discard.offsets.start));
        let Some(again) = again.filter(|_| later.iter().all(|it| it.cause != DiscardCause::Conflict)) else {
            return Ok(false);
        };

        let mut uploads = later[again..].to_vec();
        let offsets = head.log_start..head.tiered_end;
        uploads.push(Discard { purpose: head.purpose, offsets, entries: head.entries.clone(), ..*discard });
        uploads.retain(|it| it.purpose == discard.purpose);

        let extend = |end, entry: &Entry| if entry.covers(end) && !entry.is_hole() { entry.end } else { end };
        if uploads.iter().flat_map(|it| &it.entries).fold(discard.offsets.start, extend) < discard.offsets.end {
            return Ok(false);
        }
        Ok(discard.entries.is_empty()
            || unless_lost(&|| Box::pin(is_repeated(self, key, discard, &uploads))).await? == Some(true))
    }

    /// Counts the first discards whose offsets the log has assigned again, as after it was restored empty. A later leader
    /// has then written them, unless the disks have gone back.
    pub async fn count_overwritten(
        &self,
        key: PartitionKey,
        discards: &[Discard],
        source: &dyn Source,
    ) -> Result<usize, TierError> {
        let log = source.facts()?;
        for (index, discard) in discards.iter().enumerate().rev().filter(|(_, it)| !it.cause.is_routine()) {
            let last = discard.entries.last().map(|entry| entry.end - 1);
            let Some(last) = last.filter(|last| *last >= log.start) else { continue };

            let batch = unless_lost(&|| Box::pin(batch_at(self, key, &discard.entries, last))).await?.flatten();
            if last >= log.end || batch.is_some_and(|batch| log.epochs.epoch_for(last) > Some(batch.epoch)) {
                return Ok(index + 1);
            }
            if let Some(batch) = batch
                && differs_since_claim(self, &discard.entries, (last, batch), source).await?
            {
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
            head.mark_discontinuity();
            run.offsets.start = start.clamp(run.offsets.start, run.offsets.end);
        }
        run.entries.extend(entry);
        next = entry.map_or(next, |entry| entry.end);
    }
    head.discards.push(run);
}
