//! Appends the source's batches to a mirror, unless it may have missed a tombstone or a transaction's marker before them.
use bytes::Bytes;
use private_api::links::TopicState;
use record::builder::end_txn_marker;
use record::control_records::EndTxnMarker;
use record::{BatchError, BatchMut, BatchView, Batches, LeaderEpoch, Offset, Timestamp};

use super::{Cursor, FetchError, mark_of};
use crate::context::Context;

/// A mirror may always be this far behind a compacted source, or a topic with a tiny `delete.retention.ms` could never
/// be copied.
pub(crate) const COMPACTED_LAG_MS_MIN: i64 = 60_000;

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
        self.doubt_old_transactions(&records, context.wall_ms());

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
            appended_bytes += size_bytes;
            self.mirror.progress.lock().source_epoch = Some(last_epoch);
        }
    }

    /// Kafka before 3.1 may remove an old marker right after its records, and the producer's next marker would decide them
    /// here. One response shows the log at one time, so that concerns only transactions which were open before it.
    fn doubt_old_transactions(&self, records: &[u8], now_ms: i64) {
        let rules = &self.mirror.rules;
        if !rules.lacks_delete_horizons || !rules.is_compacted {
            return;
        }

        let mut expected = self.end;
        let mut batches = Batches::new(records).map_while(Result::ok);
        if batches.any(|batch| std::mem::replace(&mut expected, batch.next_offset()) < batch.base_offset()) {
            let mut producers = self.mirror.replica.log().active_producers();
            producers.retain(|(_, it)| it.last_timestamp.0 < now_ms.saturating_sub(rules.delete_retention_ms));
            let first_offsets = producers.iter().filter_map(|(_, producer)| producer.txn_first_offset);
            self.mirror.progress.lock().doubted_transactions.extend(first_offsets);
        }
    }

    pub fn doubted_transaction(&self) -> Option<Offset> {
        self.mirror.progress.lock().doubted_transactions.last().copied()
    }

    /// Decides by the source's batches from [`Self::doubted_transaction`] on. A marker stays as long as one of its records.
    pub fn confirm_transaction(&self, parts: &[Bytes]) -> Result<(), FetchError> {
        let first_offset = self.mirror.progress.lock().doubted_transactions.pop();
        let found = parts.first().and_then(|part| BatchView::parse(part).ok()).filter(|batch| batch.record_count() > 0);
        match found.map(|batch| batch.base_offset()) == first_offset {
            true => Ok(()),
            false => Err(self.stop(
                "has a transaction that the source has compacted away during the copy, perhaps with its abort marker",
                true,
            )),
        }
    }

    /// The size of the first batches that may be appended, and the leader epoch of their last. A batch that may not is an
    /// error only if it is the first.
    fn appendable(&self, records: &[u8], now_ms: i64) -> Result<(usize, LeaderEpoch), FetchError> {
        let rules = &self.mirror.rules;
        let caught_up_ms = self.mirror.progress.lock().caught_up_ms;
        let lag_ms = now_ms - caught_up_ms;
        let was_behind = |until_ms: i64, limit_ms: i64| until_ms - caught_up_ms > limit_ms.max(COMPACTED_LAG_MS_MIN);
        let was_behind_earlier =
            rules.linked.earlier_delete_retention.is_some_and(|it| was_behind(it.until_ms, it.value_ms));

        // The source's configs may have changed while the link was away, and the mirror gets them only some seconds later.
        let told =
            self.mirror.progress.lock().source_compaction.filter(|it| now_ms - it.told_ms < COMPACTED_LAG_MS_MIN);
        let was_behind_told = told.and_then(|it| it.delete_retention_ms).is_some_and(|ms| was_behind(now_ms, ms));
        let may_miss_tombstones = rules.is_compacted
            && (was_behind(now_ms, rules.delete_retention_ms) || was_behind_earlier)
            || was_behind_told;

        // A gap may have had the marker that aborts an open transaction, which its producer's next one would commit.
        let may_miss_marker = rules.is_compacted
            && lag_ms > rules.delete_retention_ms
            && self.mirror.replica.log().first_undecided_offset().is_some();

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
            let is_compacted = self.end > Offset::ZERO && (follows_gap || mark_of(&batch).is_compacted());
            if may_miss_tombstones && is_compacted || may_miss_marker && follows_gap {
                if rules.linked.state == TopicState::Mirror && !self.mirror.progress.lock().has_heard_of_point {
                    return Err(FetchError::Wait("its link's coordinator has not told the recovery point".to_owned()));
                }
                let text = "was behind for longer than delete.retention.ms, so it may have missed tombstones and abort \
                            markers. If a new copy takes longer than that, raise it at the source first";
                return Err(self.stop(text, true));
            }
            if is_compacted && told.is_none() && lag_ms > COMPACTED_LAG_MS_MIN {
                return Err(FetchError::ConfigsUnknown);
            }

            size_bytes += batch.size_bytes();
            (expected, last_epoch) = (batch.next_offset(), batch.partition_leader_epoch());
        }
        Ok((size_bytes, last_epoch))
    }
}
