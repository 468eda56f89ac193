//! What a log does as the mirror of another cluster's partition, and after its promotion. The log does not know the link.
use std::ops::Range;

use bytes::Bytes;
use record::{BatchHeader, BatchView, Batches, LeaderEpoch, Offset, ProducerId, Timestamp};

use super::append::{NewBatch, valid_bytes};
use super::{Log, LogState};
use crate::AppendError;
use crate::batch_validation::Validated;
use crate::given_up_batches::skipped_offsets_batch;
use crate::producer_state::ProducerBatch;

/// The widest gap that a mirror fills. It takes one segment for each 2^31 offsets.
const GAP_MAX: i64 = 1 << 44;
/// Producers give a batch up long before this, by default after some minutes.
const RETRY_AGE_MS_MAX: i64 = 3_600_000;

/// The rules for a log whose topic belongs to a cluster link.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct LinkRules {
    /// Whether only the link appends records.
    pub is_mirror: bool,
    /// Whether retention, compaction and uploads stay below the recovery point, so that a truncation above it is clean.
    pub waits_for_point: bool,
    /// Whether the last stable offset stays at the recovery point too.
    pub limits_stable_offset: bool,
    /// Whether the link has ordered a truncation.
    pub is_truncating: bool,
    /// Whether the records that a truncation removes are only those of a drill.
    pub discards_truncated: bool,
    pub promotion: Option<PromotionRules>,
    /// Their epochs and their ends increase.
    pub past_truncations: Vec<PastTruncation>,
    /// The link has removed all records of these leader epochs, wherever they began.
    pub past_drills: Vec<Range<LeaderEpoch>>,
}

static UNLINKED: LinkRules = LinkRules {
    is_mirror: false,
    waits_for_point: false,
    limits_stable_offset: false,
    is_truncating: false,
    discards_truncated: false,
    promotion: None,
    past_truncations: Vec::new(),
    past_drills: Vec::new(),
};

/// The link has removed the records of all leader epochs below `epoch` from offset `end` on.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PastTruncation {
    pub epoch: LeaderEpoch,
    pub end: Offset,
    /// Whether they lay above the recovery point, so that no compaction and no upload has used them.
    pub is_above_point: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PromotionRules {
    /// The records of earlier leader epochs are mirrored.
    pub epoch: LeaderEpoch,
    /// A local producer below this id may share it with another producer at the source.
    pub shared_ids_end: ProducerId,
    pub forgets_sequences: bool,
}

impl LinkRules {
    /// The first truncation that a log with this last leader epoch and this end has missed. A replica applies them before
    /// it leads, and a follower diverges before it appends, so a log with a later epoch has missed none.
    fn missed_by(&self, last_epoch: LeaderEpoch, end: Offset) -> Option<&PastTruncation> {
        self.past_truncations.iter().find(|it| !last_epoch.is_none() && last_epoch < it.epoch && it.end < end)
    }
}

impl Log {
    /// Appends another cluster's batches as the leader, with their offsets and in the local `epoch`. Ignores a partial
    /// last batch, and appends all others or none. Returns the new log end offset.
    ///
    /// Empty batches fill each gap. So an epoch begins at the same offset on all replicas, and a truncation leaves a
    /// batch at the end.
    pub fn append_mirrored(&self, batches: &Bytes, epoch: LeaderEpoch, now: Timestamp) -> Result<Offset, AppendError> {
        let batches = &batches[..valid_bytes(batches)?];
        let each = || Batches::new(batches).map(|batch| batch.expect("all were just parsed"));
        let mut state = self.enter()?;

        let mut expected = state.ends().log_end;
        let mut position = 0;
        for batch in each() {
            if !(0..=GAP_MAX).contains(&(batch.base_offset() - expected)) {
                return Err(AppendError::NotContiguous { expected, found: batch.base_offset() });
            }
            if batch.last_offset().0 == i64::MAX {
                return Err(AppendError::Overflow);
            }
            // No broker sends a consumer such a batch. It would mark its offsets as damaged.
            if crate::is_placeholder(&batch) {
                return Err(AppendError::CorruptBatch { position });
            }
            expected = batch.next_offset();
            position += batch.size_bytes();
        }

        state.producer_charge.is_leader = false;
        for batch in each() {
            self.fill_gap(&mut state, batch.base_offset(), epoch, now);
            self.put_mirrored(&mut state, &batch, epoch, now);
        }

        let end = state.ends().log_end;
        self.leave(state);
        self.shared.keep_producer_budget();
        Ok(end)
    }

    /// Skips the offsets up to `end`, for which the source has no batch.
    pub fn skip_mirrored(&self, end: Offset, epoch: LeaderEpoch, now: Timestamp) -> Result<Offset, AppendError> {
        let mut state = self.enter()?;
        let expected = state.ends().log_end;
        if !(1..=GAP_MAX).contains(&(end - expected)) {
            return Err(AppendError::NotContiguous { expected, found: end });
        }

        self.fill_gap(&mut state, end, epoch, now);
        self.leave(state);
        Ok(end)
    }

    fn fill_gap(&self, state: &mut LogState, end: Offset, epoch: LeaderEpoch, now: Timestamp) {
        while state.ends().log_end < end {
            let start = state.ends().log_end;
            let bytes = skipped_offsets_batch(&(start..end.min(start + i64::from(i32::MAX))), epoch);
            self.put_mirrored(state, &BatchView::parse(&bytes).expect("a batch that was just built"), epoch, now);
        }
    }

    fn put_mirrored(&self, state: &mut LogState, batch: &BatchView<'_>, epoch: LeaderEpoch, now: Timestamp) {
        // The leader epoch lies outside the CRC.
        let mut header = BatchHeader::of(batch);
        header.assign(batch.base_offset(), epoch);
        let new = NewBatch {
            base: batch.base_offset(),
            last: batch.last_offset(),
            max_timestamp: batch.max_timestamp(),
            crc: batch.crc(),
            has_data: header.has_data(),
            parts: [header.as_bytes(), batch.body()],
        };
        self.put(state, &new, now);

        state.producers.apply(batch, batch.body());
        if batch.has_producer_id() {
            // The producer writes at the source, so a batch that was refused here says nothing about its next one.
            state.verifications.end(batch.producer_id());
        }
        state.epochs.assign(epoch, batch.base_offset());
        self.shared.counters.appended_batches.add(1);
        self.shared.counters.appended_bytes.add(batch.size_bytes() as u64);
    }

    /// Sets the last stable offset of the link's recovery point, and returns whether it has changed. It is kept only in
    /// memory, so a log that has not been told holds all records.
    pub fn set_recovery_point(&self, offset: Offset) -> bool {
        let mut state = self.state();
        state.link_rules().waits_for_point && std::mem::replace(&mut state.recovery_point, offset) != offset
    }

    /// The offset from which a failover or the end of a drill may remove records.
    pub fn provisional_from(&self) -> Option<Offset> {
        self.state().provisional_from()
    }

    /// The offset from which the link lets neither retention nor compaction remove records.
    pub fn held_for_link(&self) -> Option<Offset> {
        self.state().held_for_link()
    }

    /// The offset from which this log has records that a link has removed while the replica was away.
    pub fn missed_truncation(&self) -> Option<Offset> {
        self.state().missed_truncation().map(|it| it.end)
    }

    /// Like [`Self::missed_truncation`], for another copy of the partition with this last batch.
    pub fn truncation_missed_by(&self, last_epoch: LeaderEpoch, end: Offset) -> Option<Offset> {
        self.state().link_rules().missed_by(last_epoch, end).map(|it| it.end)
    }

    /// The offset from which `read_committed` consumers get no records yet, if that is not simply the high watermark.
    pub fn stable_limit(&self) -> Option<Offset> {
        let state = self.state();
        let first_unstable = state.producers.first_unstable_offset();
        match state.link_rules().limits_stable_offset {
            true => Some(first_unstable.map_or(state.recovery_point, |first| first.min(state.recovery_point))),
            false => first_unstable,
        }
    }

    /// Whether the last stable offset is too low, because the log has not been told a recovery point.
    pub fn awaits_recovery_point(&self) -> bool {
        let state = self.state();
        state.link_rules().limits_stable_offset && state.recovery_point == Offset::NONE
    }

    /// Where the local records of a promoted topic begin. It is the log start offset once that has passed them.
    pub fn promotion_offset(&self) -> Option<Offset> {
        self.state().promotion_offset()
    }

    /// The offset below which this replica's cleaner may have used records to remove others, if it has done so at all.
    pub fn compaction_reach(&self) -> Option<Offset> {
        let state = self.state();
        let segments = &state.files().segments;
        let compacted_end = state.compaction.compacted_end();

        // A run that has not finished may have read all closed segments.
        let unfinished = segments.iter().skip(state.files().index_of(compacted_end.max(state.ends().log_start)));
        if state.compaction.is_replacing() || unfinished.into_iter().any(|segment| segment.generation() > 0) {
            return Some(state.files().active().base_offset());
        }
        (state.config().compacts || state.was_compacted()).then_some(compacted_end)
    }
}

impl LogState {
    pub(crate) fn link_rules(&self) -> &LinkRules {
        self.config().link.as_deref().unwrap_or(&UNLINKED)
    }

    fn missed_truncation(&self) -> Option<PastTruncation> {
        let (rules, last_epoch, log_end) = (self.link_rules(), self.epochs.latest()?.epoch, self.ends().log_end);
        let drill = rules.past_drills.iter().find(|epochs| epochs.contains(&last_epoch)).and_then(|epochs| {
            let first = self.epochs.iter().find(|it| epochs.contains(&it.epoch) && it.start < log_end)?;
            Some(PastTruncation { epoch: epochs.end, end: first.start, is_above_point: true })
        });

        rules.missed_by(last_epoch, log_end).copied().into_iter().chain(drill).min_by_key(|it| it.end)
    }

    pub(crate) fn provisional_from(&self) -> Option<Offset> {
        self.link_rules().waits_for_point.then(|| self.recovery_point.max(Offset::ZERO))
    }

    /// Whether a link has ordered a truncation at this offset, and it lies at or above the recovery point.
    pub(super) fn is_truncating_above_point(&self, offset: Offset) -> bool {
        self.link_rules().is_truncating && self.provisional_from().is_some_and(|point| point <= offset)
            || self.missed_truncation().is_some_and(|it| it.is_above_point && it.end <= offset)
    }

    /// A drill holds all records. Its own count for `retention.bytes`, and would push out the mirrored ones. So would
    /// those that a missed truncation has left.
    pub(crate) fn held_for_link(&self) -> Option<Offset> {
        if self.missed_truncation().is_some() {
            return Some(Offset::ZERO);
        }

        let is_drill = self.link_rules().promotion.is_some();
        self.provisional_from().map(|from| if is_drill { Offset::ZERO } else { from })
    }

    fn promotion_offset(&self) -> Option<Offset> {
        let promotion = self.link_rules().promotion?;
        self.epochs.iter().find(|it| it.epoch >= promotion.epoch).map(|it| it.start)
    }

    /// The promotion offset, if this producer's mirrored batches say nothing about its next sequence number.
    pub(super) fn foreign_sequences_end(&self, id: ProducerId) -> Option<Offset> {
        self.link_rules().promotion.filter(|it| it.forgets_sequences || id < it.shared_ids_end)?;
        self.promotion_offset()
    }

    /// Whether the batch is the retry of one that the source has appended. Its timestamp tells it from a batch of another
    /// producer with the same id. With LogAppendTime only the age of the original does.
    pub(super) fn is_mirrored_retry(&self, producer: &ProducerBatch, batch: &Validated) -> bool {
        let is_retry_of = |original: Timestamp| match batch.log_append_time {
            Some(now) => now.0.saturating_sub(original.0) <= RETRY_AGE_MS_MAX,
            None => batch.max_timestamp == original,
        };
        let is_promoted = self.link_rules().promotion.is_some();
        is_promoted && self.producers.duplicate_of(producer, Offset::ZERO).is_some_and(|it| is_retry_of(it.timestamp))
    }

    /// Whether the producer's state may be that of another producer with the same id, at the source.
    pub(super) fn may_share_id(&self, id: ProducerId) -> bool {
        self.link_rules().promotion.is_some_and(|it| id < it.shared_ids_end)
    }

    /// Forgets the epochs of such a producer, unless it has written since the promotion. Only a leader validates, so
    /// followers may keep them. An idempotent producer in the same epoch may still retry its mirrored batches, so those stay.
    pub(super) fn forget_foreign_producer(&mut self, batch: &ProducerBatch) {
        let Some(end) = self.may_share_id(batch.id).then(|| self.promotion_offset()).flatten() else { return };
        let has_same_epoch = self.producers.producer(batch.id).is_some_and(|entry| entry.epoch == batch.epoch);
        if batch.transactional || !has_same_epoch {
            self.producers.forget_below(batch.id, end);
        }
    }
}
