//! Keeps a transaction that is open on a mirror from being decided by the marker of a later one.
//!
//! Compaction removes a marker after the last record of its transaction. So the batches behind a gap are held until the source
//! has told whether it still has a record of each open transaction. If it has, their marker was not in the gap. If it has none,
//! they were aborted, overwritten or expired, and the mirror aborts the transaction at an offset of the gap. That can bring back
//! the value before an expired tombstone, which the verification after any gap finds.
use bytes::Bytes;
use private_api::links::Extent;
use record::builder::end_txn_marker;
use record::control_records::EndTxnMarker;
use record::{BatchMut, BatchView, Batches, Offset, ProducerId, Timestamp};

use super::{Cursor, FetchError};
use crate::context::Context;

/// The rest of a response, which begins after a gap.
pub(super) struct HeldBatches {
    records: Bytes,
    searches: Vec<Search>,
    /// The producers of whose open transactions the source has no record.
    compacted_away: Vec<ProducerId>,
}

/// Looks for a record of an open transaction at the source.
struct Search {
    producer_id: ProducerId,
    from: Offset,
    extent: Extent,
}

impl Cursor {
    /// A response shows the source's log at one time, so only the transactions from before it can lack their markers.
    pub(super) fn has_transaction_below(&self, offset: Offset) -> bool {
        self.mirror.replica.log().first_undecided_offset().is_some_and(|first| first < offset)
    }

    pub(super) fn hold(&mut self, records: Bytes, response_start: Offset) {
        let source_start = self.mirror.progress.lock().source_log_start;
        let producers = self.mirror.replica.log().active_producers();
        let searches = producers.iter().filter_map(|(id, producer)| {
            let first_offset = producer.txn_first_offset.filter(|offset| *offset < response_start)?;
            Some(Search { producer_id: *id, from: first_offset.max(source_start), extent: Extent::OneBatch })
        });
        self.held = Some(HeldBatches { records, searches: searches.collect(), compacted_away: Vec::new() });
    }

    pub fn holds_batches(&self) -> bool {
        self.held.is_some()
    }

    /// What to read from the source next, before [`Self::append_held`].
    pub fn next_search(&self) -> Option<(Offset, Extent)> {
        self.held.as_ref()?.searches.last().map(|search| (search.from, search.extent))
    }

    /// Takes the source's batches for [`Self::next_search`].
    pub fn note_search(&mut self, parts: &[Bytes]) -> Result<(), FetchError> {
        let held = self.held.as_mut().expect("a search belongs to held batches");
        let search = held.searches.pop().expect("the fetcher has asked for it");
        let batches = || parts.iter().flat_map(|part| Batches::new(part).map_while(Result::ok));

        let is_of_transaction = |batch: &BatchView<'_>| {
            batch.producer_id() == search.producer_id && batch.base_offset() < self.end && batch.record_count() > 0
        };
        if batches().any(|batch| is_of_transaction(&batch)) {
            return Ok(());
        }

        // The source has the held batches, so an empty response proves nothing.
        let read_end = batches().last().map(|batch| batch.next_offset()).filter(|end| *end > search.from);
        match read_end.ok_or(FetchError::Retry)? {
            from if from < self.end => held.searches.push(Search { from, extent: Extent::Batches, ..search }),
            _ => held.compacted_away.push(search.producer_id),
        }
        Ok(())
    }

    /// Returns the size of the source's batches that it has appended.
    pub async fn append_held(&mut self, context: &Context) -> Result<usize, FetchError> {
        let HeldBatches { records, searches, compacted_away } = self.held.take().expect("the cursor holds batches");
        assert!(searches.is_empty(), "the source has not been asked about every open transaction");

        let gap_end = BatchView::parse(&records).expect("the gap was found by this batch").base_offset();
        if compacted_away.len() as i64 > gap_end - self.end {
            let text = "has transactions that the source has compacted away, perhaps with their abort markers";
            return Err(self.stop(text, true));
        }
        self.abort_transactions(context, &compacted_away)?;

        // The later gaps of this response need no search.
        self.append(context, records, Offset::ZERO).await
    }

    /// Appends an abort marker for each of these producers. The source must have no batch at those offsets.
    pub(super) fn abort_transactions(&mut self, context: &Context, ids: &[ProducerId]) -> Result<(), FetchError> {
        let replica = &self.mirror.replica;
        let mut producers = replica.log().active_producers();
        producers.retain(|(id, _)| ids.contains(id));

        let mut markers = Vec::new();
        for (at, (id, producer)) in producers.iter().enumerate() {
            let abort = EndTxnMarker { committed: false, coordinator_epoch: producer.coordinator_epoch.max(0) };
            let mut marker = end_txn_marker(producer.last_timestamp, *id, producer.epoch, abort);
            BatchMut::parse(&mut marker).expect("a batch that was just built").set_base_offset(self.end + at as i64);
            markers.extend(marker);
        }

        if !markers.is_empty() {
            let now = Timestamp(context.wall_ms());
            self.end = replica.append_mirrored(self.mirror.epoch, self.end, &markers.into(), now)?;
        }
        Ok(())
    }
}
