//! Finds offsets by timestamp for ListOffsets: first in the segments, through their indexes, then in the in-memory
//! tail. This runs on the disk reader thread, since the indexes may not be in the page cache.
use std::sync::Arc;

use record::{BatchView, Decompressor, Offset, Timestamp};

use super::{Log, ReadError};
use crate::LogConfig;
use crate::in_memory_log_tail::TailBatch;
use crate::log_dir_shared_state::Ticket;
use crate::segment::{FilePosition, Segment, TimestampOffset};

/// A segment, and the position up to which its file has been written.
type WrittenSegment = (Arc<Segment>, FilePosition);

impl Log {
    /// Finds the first record below `up_to` whose timestamp is at least `timestamp`. It fails if that may be a damaged
    /// one, since a consumer would skip records that a repair brings back.
    pub fn offset_for_timestamp(
        self: &Arc<Self>,
        timestamp: Timestamp,
        up_to: Offset,
    ) -> Ticket<Result<Option<TimestampOffset>, ReadError>> {
        let log = self.clone();
        self.shared.read_later(move || log.in_files(|| log.find_timestamp(timestamp, up_to)))
    }

    /// Finds the first record with the largest timestamp, if it is below `up_to`. Records below the log start offset
    /// count while their segment exists, since Kafka's `UnifiedLog` considers whole segments.
    pub fn offset_of_max_timestamp(
        self: &Arc<Self>,
        up_to: Offset,
    ) -> Ticket<Result<Option<TimestampOffset>, ReadError>> {
        let log = self.clone();
        self.shared.read_later(move || log.in_files(|| log.find_max_timestamp(up_to)))
    }

    /// Finds out whether the log's own retention gives up all records below `end`, whichever segments they are in.
    pub fn has_expired_below(self: &Arc<Self>, end: Offset) -> Ticket<bool> {
        let log = self.clone();
        self.shared.read_later(move || {
            let LogConfig { deletes, retention_ms, retention_bytes, .. } = *log.state().config();
            if deletes && u64::try_from(retention_bytes).is_ok_and(|bytes| bytes <= log.measure_size_blocking(end)) {
                return true;
            }

            let now_ms = log.shared.env.clock.expiry_ms().filter(|_| deletes && retention_ms >= 0);
            let Some(now_ms) = now_ms else { return false };
            let oldest_kept = Timestamp(now_ms.saturating_sub(retention_ms));

            // A search by time finds no record without a timestamp, however young it is.
            let lacks_timestamps =
                log.view().0.iter().any(|(it, _)| it.base_offset() < end && it.summary().max_timestamp.is_none());
            !lacks_timestamps && matches!(log.in_files(|| log.find_timestamp(oldest_kept, end)), Ok(None))
        })
    }

    /// Runs `find`, and retries if it failed while a truncation or compaction removed a file.
    fn in_files<T>(&self, find: impl Fn() -> Result<T, ReadError>) -> Result<T, ReadError> {
        loop {
            let before = self.state().compaction.rewrites();
            match find() {
                Err(_) if self.state().compaction.rewrites() != before => {}
                found => return found,
            }
        }
    }

    fn find_timestamp(&self, timestamp: Timestamp, up_to: Offset) -> Result<Option<TimestampOffset>, ReadError> {
        let faulty_before = self.faulty_ranges();
        let (segments, tail, log_start) = self.view();
        let mut decompressor = Decompressor::default();
        for (segment, written) in &segments {
            if written.offset <= log_start || segment.summary().max_timestamp < timestamp {
                continue;
            }
            let found = self.read_skipping_damage(segment, || {
                segment.offset_for_timestamp(timestamp, log_start, *written, &mut decompressor)
            })?;

            // The search may have found damage, and a repair may have ended meanwhile.
            let passed_end = found.as_ref().map_or(written.offset, |found| found.offset);
            let mut faulty = self.faulty_ranges().into_iter().chain(faulty_before.iter().cloned());
            if let Some(range) = faulty.find(|range| range.start < passed_end && range.end > segment.base_offset()) {
                return Err(ReadError::Faulty { name: self.name().clone(), range });
            }
            if let Some(found) = found {
                return Ok(Some(found).filter(|found| found.offset < up_to));
            }
        }
        for batch in tail.iter().filter(|batch| batch.next > log_start) {
            let view = BatchView::parse(&batch.bytes).expect("a tail holds whole batches");
            if view.max_timestamp() >= timestamp {
                let found = first_in_batch(&view, timestamp, log_start, &mut decompressor)?;
                if found.is_some() {
                    return Ok(found.filter(|found| found.offset < up_to));
                }
            }
        }
        Ok(None)
    }

    fn find_max_timestamp(&self, up_to: Offset) -> Result<Option<TimestampOffset>, ReadError> {
        let (segments, tail, _) = self.view();
        let mut decompressor = Decompressor::default();
        let mut best: Option<TimestampOffset> = None;
        for (segment, written) in &segments {
            // The segment summary includes batches still in memory, so its max timestamp is an upper bound for the
            // file.
            if best.is_some_and(|best| segment.summary().max_timestamp <= best.timestamp) {
                continue;
            }
            let found =
                self.read_skipping_damage(segment, || segment.offset_of_max_timestamp(*written, &mut decompressor))?;
            if let Some(found) = found
                && best.is_none_or(|best| found.timestamp > best.timestamp)
            {
                best = Some(found);
            }
        }
        for batch in &tail {
            let view = BatchView::parse(&batch.bytes).expect("a tail holds whole batches");
            if best.is_none_or(|best| view.max_timestamp() > best.timestamp)
                && let Some(found) = first_in_batch(&view, view.max_timestamp(), Offset(0), &mut decompressor)?
            {
                best = Some(found);
            }
        }
        Ok(best.filter(|best| best.offset < up_to))
    }

    /// Returns the segments that have data on disk, the batches in memory, and the log start offset.
    fn view(&self) -> (Vec<WrittenSegment>, Vec<TailBatch>, Offset) {
        let state = self.state();
        let segments = state.files().segments.iter().map(|segment| (segment.clone(), state.written_of(segment)));
        let in_files = segments.filter(|(_, written)| written.position > 0).collect();
        (in_files, state.tail().batches().cloned().collect(), state.ends().log_start)
    }
}

/// Finds the first record at or above offset `from` whose timestamp is at least `timestamp`.
fn first_in_batch(
    batch: &BatchView<'_>,
    timestamp: Timestamp,
    from: Offset,
    decompressor: &mut Decompressor,
) -> Result<Option<TimestampOffset>, ReadError> {
    TimestampOffset::find(batch, timestamp, from, decompressor)
        .map_err(|fault| ReadError::Io(format!("offset {}: {fault}", batch.base_offset())))
}
