//! Where a mirror goes on in its source's log. A new cursor first fetches the mirror's last batch again, and compares
//! the two. A source that differs stops the mirror, which may have the only copy of its records.
mod appends;
mod compaction;
mod continuity;
mod open_transactions;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use broker_services::error_codes;
use bytes::Bytes;
use connections::describe_error;
use env::Instant;
use planted_bugs::planted;
use private_api::links::{BatchMark, FetchState, Likeness, StopReason};
use protocol::fetch_response::PartitionData;
use protocol::{ErrorCode, Records};
use record::{BatchError, BatchView, Batches, LeaderEpoch, Offset};
use replication::partition::AppendError;

pub(super) use self::compaction::ABSENCE_MS_MAX;
pub(crate) use self::compaction::COMPACTED_LAG_MS_MIN;
use self::open_transactions::HeldBatches;
use super::mirror::Mirror;
use crate::batch_reads;
use crate::context::Context;

/// A mirror waits while its followers lack more than this.
const UNREPLICATED_BYTES_MAX: u64 = 16 << 20;
/// A compacted source that sends no batch for this long, although its end is higher, may have none.
const GAP_AFTER: Duration = Duration::from_secs(2);

pub(super) struct Cursor {
    mirror: Arc<Mirror>,
    /// The mirror's log end offset.
    end: Offset,
    position: Position,
    /// The source's high watermark, once it has told it.
    source_end: Option<Offset>,
    empty_since: Option<Instant>,
    /// The source's leader epoch of the mirror's last batch. It is unknown after a repair or a reversal, and
    /// for a product without leader epochs.
    source_epoch: Option<LeaderEpoch>,
    /// Whether the mirror's last batch could not be compared. A source from a snapshot of its disks may have had another.
    is_last_batch_compacted: bool,
    held: Option<HeldBatches>,
}

#[derive(Clone, Copy)]
enum Position {
    /// The source has yet to send this batch, which is the mirror's last.
    Comparing(BatchMark),
    /// Compaction has removed that batch at the source, so its last one from this offset on is compared.
    Searching(Offset),
    /// The search has found an equal batch that ends here. Later ones may be in the source's next segment.
    Scanning(Offset),
    /// The source has yet to tell where this leader epoch ends.
    Validating(LeaderEpoch),
    Following,
    /// The source's log starts at this offset, beyond the mirror's end. Its first batch may begin below it.
    Skipping(Offset),
}

pub(super) enum FetchError {
    /// The source's log may not contain the fetch offset.
    InDoubt,
    /// The source must tell the topic's configs before the next batch is appended.
    ConfigsUnknown,
    Retry,
    StaleMetadata(String),
    Stop(StopReason),
    Wait(String),
}

impl Cursor {
    pub async fn open(context: &Context, mirror: Arc<Mirror>) -> Result<Cursor, FetchError> {
        if let FetchState::Stopped(reason) = mirror.fetch_state() {
            return Err(FetchError::Stop(reason));
        }
        let ends = mirror.replica.ends(Some(mirror.epoch)).map_err(|_| FetchError::Retry)?;
        let log = mirror.replica.log();
        let stored =
            || context.image().operations.link_source_epoch((mirror.rules.id, mirror.index())).map(LeaderEpoch);
        let fetched = mirror.progress.lock().source_epoch;
        let source_epoch = fetched.or_else(stored).filter(|epoch| !epoch.is_none());
        let mut cursor = Cursor {
            mirror,
            end: ends.log_end,
            position: Position::Following,
            source_end: None,
            empty_since: None,
            source_epoch,
            is_last_batch_compacted: false,
            held: None,
        };

        if log.lacks_values_since() == Some(cursor.mirror.epoch) {
            return Err(cursor.stop("was elected before it had all values of its compacted log", true));
        }
        if context.broker.replicas.is_too_full_to_mirror(&cursor.mirror.replica) {
            return Err(FetchError::Wait(
                "its disk is fuller than ottla.balance.disk.percent.max; add space".to_owned(),
            ));
        }
        planted!(SkipContinuityCheck => return Ok(cursor));

        let unreadable = || FetchError::Wait("its last batch cannot be read".to_owned());
        let batches = if ends.local_start < ends.log_end {
            let chunk = log.read_chunk(ends.log_end - 1..ends.log_end).await.ok().and_then(Result::ok);
            chunk.ok_or_else(unreadable)?.batches
        } else if ends.log_start < ends.log_end {
            // Local retention has deleted the batch, or an election has given the log the bucket's end.
            let read = batch_reads::read_mirror_batch(context, cursor.mirror.replica.name(), ends.log_end - 1);
            Box::pin(read).await.ok_or_else(unreadable)?
        } else {
            Bytes::new()
        };

        // An empty batch may be the mirror's own, for a gap.
        let last = Batches::new(&batches).map_while(Result::ok).last().map(|batch| mark_of(&batch));
        match last.filter(|last| last.record_count > 0 && last.next_offset == ends.log_end.0) {
            Some(last) => cursor.position = Position::Comparing(last),
            None if ends.log_start < ends.log_end && cursor.mirror.rules.is_compacted => {
                cursor.begin_validation(context.now())
            }
            None => {}
        }
        Ok(cursor)
    }

    /// The source has had nothing new until `responded_ms`, if it had nothing in its last response about this partition.
    pub fn close(self, responded_ms: i64) {
        self.note_idle_until(responded_ms);
    }

    fn note_idle_until(&self, responded_ms: i64) {
        if self.source_end == Some(self.end) {
            self.mirror.note_caught_up(responded_ms);
        }
    }

    pub fn fetch_offset(&self) -> Offset {
        match self.position {
            Position::Comparing(_) => self.end - 1,
            Position::Validating(_) | Position::Following => self.end,
            Position::Searching(from) | Position::Scanning(from) | Position::Skipping(from) => from,
        }
    }

    pub fn must_wait(&self) -> bool {
        let Ok(ends) = self.mirror.replica.ends(None) else { return false };
        ends.high_watermark < ends.log_end
            && self.mirror.replica.log().size_bytes_from(ends.high_watermark) > UNREPLICATED_BYTES_MAX
    }

    pub fn lacks_batches(&self) -> bool {
        self.empty_since.is_some()
    }

    /// An empty response never means the end of a log that is not compacted, since its records may be in a bucket.
    pub fn may_be_in_gap(&self, now: Instant) -> bool {
        self.empty_since.is_some_and(|since| now.since(since) >= GAP_AFTER)
    }

    /// `is_empty` says that a request for this partition alone has got no batch and no error.
    pub fn note_probe(&mut self, context: &Context, is_empty: bool) -> Result<(), FetchError> {
        let now = context.now();
        if is_empty && !matches!(self.position, Position::Following | Position::Skipping(_)) {
            self.begin_validation(now);
            return Ok(());
        }

        // The recovery point may pass the gap, after which the mirror counts as caught up.
        let passed_end = self.end.max(self.mirror.progress.lock().point_offset);
        if is_empty && self.end > Offset::ZERO && self.source_end > Some(passed_end) {
            self.require_unverified_mark()?;
        }

        self.empty_since = (!is_empty).then_some(now);
        if let Some(source_end) = self.source_end.filter(|_| is_empty) {
            self.position = Position::Following;
            self.mirror.set_fetch_state(if source_end > self.end {
                FetchState::EndsInGap(source_end.0)
            } else {
                FetchState::Ok
            });
        }
        Ok(())
    }

    /// Appends the batches of a response, and returns their size.
    pub async fn receive(
        &mut self,
        context: &Context,
        data: PartitionData,
        responded_ms: i64,
    ) -> Result<usize, FetchError> {
        if data.error_code != 0 {
            return Err(FetchError::of_code(data.error_code));
        }
        if data.preferred_read_replica >= 0 {
            return Err(FetchError::Wait(
                "the source sends the link to a follower; exempt it from replica.selector.class".to_owned(),
            ));
        }
        if Offset(data.high_watermark) < self.end {
            return Err(FetchError::InDoubt);
        }

        self.note_idle_until(responded_ms);
        if self.end == Offset::ZERO {
            // An empty mirror has no value whose tombstone it could have missed, however long it has waited.
            self.mirror.note_caught_up(context.wall_ms());
        }
        self.source_end = Some(Offset(data.high_watermark));
        self.mirror.progress.lock().source_log_start = Offset(data.log_start_offset);

        let mut records = match data.records {
            Some(Records::InMemory(bytes)) => bytes,
            _ => Bytes::new(),
        };
        let batch = match BatchView::parse(&records) {
            Ok(batch) => batch,
            Err(BatchError::Truncated { .. }) => {
                self.receive_nothing(context.now());
                return Ok(0);
            }
            Err(error) => return Err(self.unreadable(&error)),
        };

        let first = mark_of(&batch);
        match self.position {
            Position::Comparing(last) if first.base_offset < last.next_offset => match first.compare(&last) {
                Likeness::Equal => {
                    self.mirror.progress.lock().source_epoch = Some(batch.partition_leader_epoch());
                    records = records.slice(batch.size_bytes()..);
                }
                Likeness::Unknown if first.next_offset <= last.next_offset => {
                    return self.search(&[], Offset(last.base_offset), context.now()).await.map(|()| 0);
                }
                _ => return Err(self.diverged()),
            },
            Position::Validating(_) => return Ok(0),
            Position::Searching(from) | Position::Scanning(from) => {
                return self.search(&records, from, context.now()).await.map(|()| 0);
            }
            _ if Offset(first.base_offset) < self.end => return Err(self.diverged()),
            Position::Skipping(_) if Offset(first.base_offset) > self.end => {
                self.skip_to(context, Offset(first.base_offset))?
            }
            Position::Comparing(_) if self.mirror.rules.linked.source_id.is_none() => {
                let text = "cannot be compared with its source, which has compacted its last batch away. That source has \
                            no topic ids, so it may have another topic of this name";
                return Err(self.stop(text, true));
            }
            Position::Comparing(last) => {
                return self.search(&[], Offset(last.base_offset), context.now()).await.map(|()| 0);
            }
            _ => {}
        }
        self.position = Position::Following;
        self.empty_since = None;
        self.append(context, records, self.end).await
    }

    fn receive_nothing(&mut self, now: Instant) {
        let gap = self.source_end.map(|end| FetchState::EndsInGap(end.0));
        if Some(self.mirror.fetch_state()) == gap {
            return;
        }

        self.note_empty_fetch(now);
        if matches!(self.position, Position::Following) {
            self.mirror.set_fetch_state(FetchState::Ok);
        }
    }

    fn note_empty_fetch(&mut self, now: Instant) {
        let has_more = self.source_end > Some(self.fetch_offset());
        self.empty_since = (has_more && self.mirror.rules.is_compacted).then(|| self.empty_since.unwrap_or(now));
    }

    /// Decides by the source's log start offset and its high watermark, which its leader tells only when it is current.
    pub fn resolve(&mut self, context: &Context, source: Range<i64>) -> Result<(), FetchError> {
        let source = Offset(source.start)..Offset(source.end);
        if source.end < self.end {
            let text =
                format!("ends at offset {}, and its source at {}: the source has lost records", self.end, source.end);
            return Err(self.stop_for_lost_records(&text, false));
        }
        if source.start <= self.fetch_offset() {
            return Err(FetchError::Retry);
        }

        if source.start >= source.end && source.end > self.end {
            self.skip_to(context, source.end)?;
        }
        self.position = if source.start > self.end { Position::Skipping(source.start) } else { Position::Following };
        Ok(())
    }

    fn unreadable(&self, error: &BatchError) -> FetchError {
        match error {
            BatchError::UnsupportedMagic { magic: 0 | 1 } => {
                let text =
                    format!("has messages of Kafka's format v0 or v1 at offset {} of its source", self.fetch_offset());
                self.stop(&text, false)
            }
            _ => {
                FetchError::Wait(format!("the source sends a damaged batch at offset {}: {error}", self.fetch_offset()))
            }
        }
    }

    fn diverged(&self) -> FetchError {
        self.stop_for_lost_records(
            &format!("has another batch than its source at offset {}: the source has lost records", self.end - 1),
            false,
        )
    }

    /// `text` completes a sentence about the partition.
    fn stop(&self, text: &str, needs_new_copy: bool) -> FetchError {
        FetchError::Stop(self.stop_reason(text, needs_new_copy))
    }

    fn stop_for_lost_records(&self, text: &str, needs_new_copy: bool) -> FetchError {
        FetchError::Stop(StopReason { has_source_gone_back: true, ..self.stop_reason(text, needs_new_copy) })
    }

    fn stop_reason(&self, text: &str, needs_new_copy: bool) -> StopReason {
        StopReason::new(format!("Partition {} {text}.", self.mirror.index()), needs_new_copy)
    }
}

impl FetchError {
    pub fn of_code(code: i16) -> FetchError {
        match ErrorCode::from_code(code) {
            Some(ErrorCode::OffsetOutOfRange) => FetchError::InDoubt,
            Some(ErrorCode::TopicAuthorizationFailed) => {
                FetchError::Wait("the source does not let the link read the topic; give it Read there".to_owned())
            }
            _ => FetchError::StaleMetadata(describe_error("its leader at the source", code, None)),
        }
    }
}

impl From<AppendError> for FetchError {
    fn from(error: AppendError) -> FetchError {
        match error {
            AppendError::NotLeader | AppendError::Log(storage::AppendError::Paused) => FetchError::Retry,
            AppendError::NotEnoughReplicas { .. } => {
                FetchError::Wait("its ISR is smaller than min.insync.replicas".to_owned())
            }
            error => FetchError::Wait(describe_error("its log", error_codes::of_append(&error).code(), None)),
        }
    }
}

pub(crate) fn mark_of(batch: &BatchView<'_>) -> BatchMark {
    BatchMark {
        base_offset: batch.base_offset().0,
        next_offset: batch.next_offset().0,
        crc: batch.crc(),
        record_count: batch.record_count(),
        producer: (batch.producer_id().0, batch.producer_epoch().0, batch.base_sequence().0),
        has_delete_horizon: batch.delete_horizon().is_some(),
    }
}
