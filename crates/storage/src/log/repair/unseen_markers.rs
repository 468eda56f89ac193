//! Finds recovered transaction markers that contradict the log's list of aborted and open transactions. After damage to
//! the journal the log has never seen them, so it has given their transactions the outcome of a later marker.
//!
//! The lists of two copies do not always show this: a copy forgets an aborted transaction once it has compacted it.
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use env::collections::Collect;
use record::{BatchView, Offset, ProducerId};

use super::RepairError;
use super::filler::{OpenTransactions, marker_of};
use crate::log::{Log, LogState, ReadError};

/// The markers of a log's aborted and open transactions, by their producers and first offsets.
pub(super) struct ListedTransactions(BTreeMap<(ProducerId, Offset), Offset>);

/// Follows the batches of one segment, in the order of offsets.
pub(super) struct MarkerCheck {
    segment_start: Offset,
    listed: ListedTransactions,
    /// The log has seen each marker below this offset, since it has compacted it.
    compacted_end: Offset,
    /// Whether the last batch of each transactional producer so far has records that the log takes for committed.
    awaits_commit: BTreeMap<ProducerId, bool>,
    /// The unlisted abort markers that are their producers' first batches in the segment.
    undecided: BTreeMap<ProducerId, Offset>,
    contradicting: Vec<Offset>,
}

#[derive(Eq, PartialEq)]
pub(super) enum SearchEnd {
    Faulty(Range<Offset>),
    Found,
    LogEnd,
    /// A read has failed, or the search has reached its limit.
    Unread,
}

impl ListedTransactions {
    pub fn within(state: &LogState, offsets: &Range<Offset>) -> Self {
        let uncommitted = state.uncommitted_within(offsets);
        Self(uncommitted.iter().map(|it| ((it.producer_id, it.first_offset), it.marker)).collect_map())
    }

    /// The marker of the producer's aborted or open transaction that contains `offset`.
    pub fn marker_for(&self, id: ProducerId, offset: Offset) -> Option<Offset> {
        let (_, marker) = self.0.range((id, Offset(i64::MIN))..=(id, offset)).next_back()?;
        (*marker >= offset).then_some(*marker)
    }
}

impl MarkerCheck {
    pub fn new(state: &LogState, segment_offsets: &Range<Offset>) -> Self {
        Self {
            segment_start: segment_offsets.start,
            listed: ListedTransactions::within(state, segment_offsets),
            compacted_end: state.compaction.compacted_end(),
            awaits_commit: BTreeMap::new(),
            undecided: BTreeMap::new(),
            contradicting: Vec::new(),
        }
    }

    /// Continues with the next batch. Only a marker that `is_recovered` from a faulty range is checked.
    pub fn apply(&mut self, batch: &BatchView<'_>, is_recovered: bool) {
        if !batch.is_transactional() {
            return;
        }
        let (id, offset) = (batch.producer_id(), batch.last_offset());
        let listed_marker = self.listed.marker_for(id, offset);
        let Some(marker) = marker_of(batch) else {
            if batch.record_count() > 0 {
                self.awaits_commit.insert(id, listed_marker.is_none());
            }
            return;
        };

        let awaited_commit = self.awaits_commit.insert(id, false);
        if !is_recovered || offset < self.compacted_end {
            return;
        }
        let contradicts = match listed_marker {
            Some(listed) => marker.committed || listed != offset,
            None if marker.committed => false,
            // The abort of a transaction without records is not listed.
            None => awaited_commit.unwrap_or_else(|| {
                self.undecided.insert(id, offset);
                false
            }),
        };
        if contradicts {
            self.contradicting.push(offset);
        }
    }

    /// The offsets of the markers that contradict the log. It reads earlier segments if it has to (blocking).
    pub fn contradicting_markers(&self, log: &Log) -> Result<Vec<Offset>, RepairError> {
        let mut found = self.contradicting.clone();
        if self.undecided.is_empty() {
            return Ok(found);
        }

        let open = OpenTransactions::across_damage(log, self.segment_start)?;
        for (id, marker) in &self.undecided {
            let Some(offset) = open.offset_of(*id) else { continue };
            let listed = log.state().uncommitted_within(&(offset..offset.next()));
            if !listed.iter().any(|it| it.contains(*id, offset)) {
                found.push(*marker);
            }
        }
        Ok(found)
    }
}

/// Visits the log's batches from `from` on, until `visit` has found what it seeks (blocking).
pub(super) fn search_from(
    log: &Log,
    from: Offset,
    bytes_max: u64,
    visit: &mut dyn FnMut(&BatchView<'_>) -> ControlFlow<()>,
) -> Result<SearchEnd, RepairError> {
    let mut rest = from..log.ends().log_end;
    let mut read_bytes = 0;
    while !rest.is_empty() {
        let chunk = match log.read_chunk_blocking(&rest) {
            Err(ReadError::Faulty { range, .. }) => return Ok(SearchEnd::Faulty(range)),
            Err(ReadError::Corrupt { .. } | ReadError::Io(_)) => return Ok(SearchEnd::Unread),
            read => read?,
        };
        if chunk.views().any(|batch| visit(&batch).is_break()) {
            return Ok(SearchEnd::Found);
        }

        read_bytes += chunk.batches.len() as u64;
        if read_bytes >= bytes_max {
            return Ok(SearchEnd::Unread);
        }
        rest.start = chunk.offsets.end;
    }
    Ok(SearchEnd::LogEnd)
}
