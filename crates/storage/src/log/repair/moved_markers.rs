//! Compares the aborted transactions that the source of an extension lists with the markers in the log. An upload may end
//! inside a transaction. If the disks are lost then, the next leader writes its marker directly after the uploaded
//! records. That is another offset than the source expects, and it may abort what the source takes for committed.
use std::collections::BTreeMap;
use std::ops::Range;

use record::{BatchView, Offset, ProducerId};

use super::RepairError;
use super::chunk::NO_MARKER;
use super::filler::marker_of;
use crate::log::Log;
use crate::producer_state::AbortedTransaction;

/// A marker's producer and offset.
type Marker = (ProducerId, Offset);

/// Each map has the first offsets of transactions.
#[derive(Default)]
pub(super) struct SourceTransactions {
    listed: BTreeMap<Marker, Offset>,
    /// The aborted ones among the batches. One without records begins at its marker.
    seen: BTreeMap<Marker, Offset>,
    open: BTreeMap<ProducerId, Offset>,
}

impl SourceTransactions {
    /// Returns how many are listed now.
    pub fn list(&mut self, aborted: &[AbortedTransaction]) -> usize {
        for it in aborted {
            let first_offset = self.listed.entry((it.producer_id, it.last_offset)).or_insert(it.first_offset);
            *first_offset = it.first_offset.min(*first_offset);
        }
        self.listed.len()
    }

    pub fn apply(&mut self, batch: &BatchView<'_>) {
        let (id, offset) = (batch.producer_id(), batch.base_offset());
        if batch.is_control() {
            let first_offset = self.open.remove(&id).unwrap_or(offset);
            self.seen.extend(is_abort(batch).then_some(((id, offset), first_offset)));
        } else if batch.is_transactional() {
            self.open.entry(id).or_insert(offset);
        }
    }

    /// Returns the aborted transactions by the offsets of their markers (blocking). The log's own batches follow the
    /// `lost` offsets, which may be none.
    pub fn into_aborted(
        mut self,
        log: &Log,
        lost: &Range<Offset>,
    ) -> Result<BTreeMap<Offset, AbortedTransaction>, RepairError> {
        let own = lost.end.max(log.ends().log_start)..log.ends().log_end;
        let open_at_end = self.open.clone();
        if lost.is_empty() && !own.is_empty() && !self.open.is_empty() {
            let chunk = log.read_chunk_blocking(&own)?;
            chunk.views().take_while(|batch| batch.is_control()).for_each(|batch| self.apply(&batch));
        }

        let known = log.state().uncommitted_within(&(own.start..own.start.next()));
        let (mut aborted, mut unmarked) = (BTreeMap::new(), Vec::new());
        for (&(id, expected), &first_offset) in &self.listed {
            let in_log = known.iter().find(|it| it.contains(id, first_offset)).map(|it| it.marker);
            match self.seen_marker((id, expected), first_offset).or(in_log) {
                // Compaction has removed its records, so no leader writes its marker again if that is lost.
                None if expected >= own.start && !open_at_end.contains_key(&id) => {}
                None if !lost.is_empty() && expected >= lost.end && !has_marker(log, (id, expected))? => {
                    unmarked.push(((id, expected), first_offset));
                }
                None | Some(NO_MARKER) => add(&mut aborted, (id, expected), first_offset),
                Some(offset) => add(&mut aborted, (id, offset), first_offset),
            }
        }

        for ((id, expected), first_offset) in unmarked {
            let free = (lost.start.0..lost.end.0).map(Offset).find(|offset| !aborted.contains_key(offset));
            add(&mut aborted, (id, free.unwrap_or(expected)), first_offset);
        }

        // The gaps of a tiered log have no commit markers, so its batches do not show where a transaction begins.
        if log.state().config().compacts {
            let with_records = self.seen.into_iter().filter(|((_, offset), first_offset)| first_offset < offset);
            with_records.for_each(|(marker, first_offset)| add(&mut aborted, marker, first_offset));
        }
        Ok(aborted)
    }

    fn seen_marker(&self, (id, expected): Marker, first_offset: Offset) -> Option<Offset> {
        let ((_, offset), begun) = self.seen.range((id, first_offset)..(id, NO_MARKER)).next()?;
        (*begun <= expected).then_some(*offset)
    }
}

fn add(aborted: &mut BTreeMap<Offset, AbortedTransaction>, (producer_id, last_offset): Marker, first_offset: Offset) {
    let same = aborted.get(&last_offset).filter(|it| it.producer_id == producer_id);
    let first_offset = same.map_or(first_offset, |it| it.first_offset.min(first_offset));

    // The log lowers the last stable offsets when it takes the list.
    let transaction =
        AbortedTransaction { producer_id, first_offset, last_offset, last_stable_offset: last_offset.next() };
    aborted.insert(last_offset, transaction);
}

fn is_abort(batch: &BatchView<'_>) -> bool {
    marker_of(batch).is_some_and(|marker| !marker.committed)
}

fn has_marker(log: &Log, (id, offset): Marker) -> Result<bool, RepairError> {
    let ends = log.ends();
    if !(ends.log_start..ends.log_end).contains(&offset) {
        return Ok(false);
    }

    let chunk = log.read_chunk_blocking(&(offset..ends.log_end))?;
    Ok(chunk.views().next().is_some_and(|it| (it.producer_id(), it.base_offset()) == (id, offset) && is_abort(&it)))
}
