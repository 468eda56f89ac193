//! Appends the source's batches to a mirror, and skips the offsets that the source has deleted.
use bytes::Bytes;
use private_api::links::TopicState;
use record::builder::end_txn_marker;
use record::control_records::EndTxnMarker;
use record::{BatchError, BatchMut, Batches, LeaderEpoch, Offset, Timestamp};

use super::{Cursor, FetchError, mark_of};
use crate::context::Context;

impl Cursor {
    /// Goes on beyond records that the source has deleted before they were mirrored, unless retention has overtaken a
    /// mirror on which the operator relies.
    pub(super) fn skip_to(&mut self, context: &Context, start: Offset) -> Result<(), FetchError> {
        let (rules, replica) = (&self.mirror.rules, &self.mirror.replica);
        let mut open = replica.log().active_producers();
        open.retain(|(_, producer)| producer.txn_first_offset.is_some());

        let is_expected =
            self.end == Offset::ZERO || rules.linked.state == TopicState::Copying || rules.has_unlimited_retention();
        if !is_expected || open.len() as i64 > start - self.end {
            let text =
                format!("ends at offset {}, and the source has deleted the records from there to {start}", self.end);
            return Err(self.stop(&text, false));
        }
        if self.end > Offset::ZERO {
            tracing::info!(partition = %replica.name(), from = self.end.0, to = start.0, "a mirror skips offsets that its source has deleted");
        }

        self.mirror.progress.lock().skipped_end = Some(start);

        // The markers of the open transactions may be among the skipped offsets. Their records are deleted either way.
        let now = Timestamp(context.wall_ms());
        let mut markers = Vec::new();
        for (at, (id, producer)) in open.iter().enumerate() {
            let abort = EndTxnMarker { committed: false, coordinator_epoch: producer.coordinator_epoch.max(0) };
            let mut marker = end_txn_marker(now, *id, producer.epoch, abort);
            BatchMut::parse(&mut marker).expect("a batch that was just built").set_base_offset(self.end + at as i64);
            markers.extend(marker);
        }
        if !markers.is_empty() {
            self.end = replica.append_mirrored(self.mirror.epoch, self.end, &markers.into(), now)?;
        }
        if self.end < start {
            self.end = replica.skip_mirrored(self.mirror.epoch, self.end, start, now)?;
        }
        Ok(())
    }

    pub(super) async fn append(&mut self, context: &Context, mut records: Bytes) -> Result<usize, FetchError> {
        let replica = self.mirror.replica.clone();
        self.note_old_transactions(&records, context.wall_ms());

        let mut appended_bytes = 0;
        loop {
            let (size_bytes, last_epoch) = self.appendable(&records, context.wall_ms())?;
            if size_bytes == 0 {
                return Ok(appended_bytes);
            }

            let batches = records.split_to(size_bytes);
            if context.broker.replicas.is_too_full_to_mirror(&replica) {
                return Err(FetchError::Retry);
            }
            if !replica.log().has_memory_to_copy(&batches) {
                return Err(FetchError::Wait("its broker has no memory for more aborted transactions".to_owned()));
            }
            replica.wait_for_space(size_bytes).await?;
            self.end = replica.append_mirrored(self.mirror.epoch, self.end, &batches, Timestamp(context.wall_ms()))?;
            self.is_last_batch_compacted = false;
            appended_bytes += size_bytes;
            self.mirror.progress.lock().source_epoch = Some(last_epoch);
        }
    }

    /// The size of the first batches that may be appended, and the leader epoch of their last. A batch that may not is an
    /// error only if it is the first.
    fn appendable(&self, records: &[u8], now_ms: i64) -> Result<(usize, LeaderEpoch), FetchError> {
        let (mut size_bytes, mut expected, mut last_epoch) = (0, self.end, LeaderEpoch::NONE);
        for batch in Batches::new(records) {
            let batch = match batch {
                Ok(batch) => batch,
                Err(BatchError::Truncated { .. }) => break,
                Err(_) if size_bytes > 0 => break,
                Err(error) => return Err(self.unreadable(&error)),
            };

            let is_emptied_marker = batch.is_control() && batch.record_count() == 0;
            if is_emptied_marker && size_bytes > 0 {
                break;
            }
            if is_emptied_marker && self.mirror.replica.log().has_open_transaction(batch.producer_id()) {
                return Err(self.stop("has an open transaction whose marker the source has compacted away", true));
            }
            let follows_gap = batch.base_offset() > expected;
            if self.end > Offset::ZERO && (follows_gap || mark_of(&batch).is_compacted()) {
                self.check_compacted(follows_gap, now_ms)?;
            } else if self.is_last_batch_compacted && self.was_away() {
                self.require_unverified_mark()?;
            }

            size_bytes += batch.size_bytes();
            (expected, last_epoch) = (batch.next_offset(), batch.partition_leader_epoch());
        }
        Ok((size_bytes, last_epoch))
    }
}
