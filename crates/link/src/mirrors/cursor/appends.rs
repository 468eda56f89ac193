//! Appends the source's batches to a mirror, and skips the offsets that the source has deleted.
use bytes::Bytes;
use env::Instant;
use private_api::links::{FetchState, TopicState};
use record::{BatchError, Batches, LeaderEpoch, Offset, Timestamp};

use super::{Cursor, FetchError, mark_of};
use crate::context::Context;

/// The first batches of a response that may be appended.
struct Appendable {
    size_bytes: usize,
    last_epoch: LeaderEpoch,
    has_reached_gap: bool,
}

impl Cursor {
    /// Goes on beyond records that the source has deleted before they were mirrored, unless retention has overtaken a
    /// mirror on which the operator relies.
    pub(super) fn skip_to(&mut self, context: &Context, start: Offset) -> Result<(), FetchError> {
        let (rules, replica) = (&self.mirror.rules, self.mirror.replica.clone());
        let producers = replica.log().active_producers();
        let open: Vec<_> = producers.iter().filter_map(|(id, it)| it.txn_first_offset.map(|_| *id)).collect();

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
        self.abort_transactions(context, &open)?;
        if self.end < start {
            self.end = replica.skip_mirrored(self.mirror.epoch, self.end, start, Timestamp(context.wall_ms()))?;
        }
        Ok(())
    }

    /// Holds the batches behind a gap, if a transaction is open there that has begun below `response_start`.
    pub(super) async fn append(
        &mut self,
        context: &Context,
        mut records: Bytes,
        response_start: Offset,
    ) -> Result<usize, FetchError> {
        let replica = self.mirror.replica.clone();
        let mut appended_bytes = 0;
        loop {
            let ends_at_gap = self.has_transaction_below(response_start);
            let Appendable { size_bytes, last_epoch, has_reached_gap } =
                self.appendable(&records, ends_at_gap, context.wall_ms())?;
            if size_bytes == 0 {
                match has_reached_gap {
                    true => self.hold(records, response_start),
                    false => self.note_response_appended(context.now()),
                }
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

    /// A session says no more about a partition until it has new records, so a gap at its end begins here.
    fn note_response_appended(&mut self, now: Instant) {
        self.note_empty_fetch(now);
        self.mirror.set_fetch_state(FetchState::Ok);
    }

    /// A batch that may not be appended is an error only if it is the first.
    fn appendable(&self, records: &[u8], ends_at_gap: bool, now_ms: i64) -> Result<Appendable, FetchError> {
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

            let follows_gap = batch.base_offset() > expected;
            if self.end > Offset::ZERO && (follows_gap || mark_of(&batch).is_compacted()) {
                self.check_compacted(now_ms)?;
            } else if self.is_last_batch_compacted && self.was_away() {
                self.require_unverified_mark()?;
            }

            if follows_gap && ends_at_gap {
                return Ok(Appendable { size_bytes, last_epoch, has_reached_gap: true });
            }
            if is_emptied_marker && self.mirror.replica.log().has_open_transaction(batch.producer_id()) {
                return Err(self.stop("has an open transaction whose marker the source has compacted away", true));
            }

            size_bytes += batch.size_bytes();
            (expected, last_epoch) = (batch.next_offset(), batch.partition_leader_epoch());
        }
        Ok(Appendable { size_bytes, last_epoch, has_reached_gap: false })
    }
}
