//! A partition of a cluster link: who may append to it, the append of the source's batches, and the truncation that the
//! controller orders. The crate `link` fetches the batches, and decides when.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU8, Ordering};

use bytes::Bytes;
use planted_bugs::planted;
use private_api::links::{LinkedTopic, PastTruncation, REVERSAL_EPOCH_GAP, TopicState, Truncation, TruncationPurpose};
use record::{BatchClass, Batches, LeaderEpoch, Offset, ProducerId, ReadCommittedFilter, Timestamp};
use storage::batch_validation::Validated;
use storage::{AppendedBatch, LinkRules, Log, PromotionRules, TieredState, TruncateError};

use super::{AppendError, FetchPosition, Follower, FollowerError, Partition, Role};
use crate::bucket_election::LostMarker;
use crate::leader::Leader;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[repr(u8)]
pub enum LinkRole {
    Unlinked,
    /// Only the link appends.
    Mirror,
    /// Nobody appends, since the mirror is stopped or is being truncated.
    Frozen,
    /// Only transaction markers are appended.
    Demoted,
    /// Clients append, but may delete nothing.
    Drill,
    Promoted,
}

/// The fields are changed only under the partition's `role` lock.
#[derive(Default)]
pub(super) struct LinkState {
    role: AtomicU8,
    promotion_epoch: AtomicI32,
    /// The last leader epoch in which this replica has found no mirrored transaction open.
    aborted_in_epoch: AtomicI32,
    /// The last leader epoch for which this replica has applied an ordered truncation.
    truncated_in_epoch: AtomicI32,
    has_refused_producer: AtomicBool,
    /// Whether this replica has failed to apply a truncation that it has missed.
    has_failed_truncation: AtomicBool,
}

pub(crate) fn log_rules(linked: &LinkedTopic, index: i32, past: &[PastTruncation]) -> LinkRules {
    use TruncationPurpose::{DrillStart, DrillStop, Failover};

    let state = &linked.state;
    let is_standby = matches!(state, TopicState::Mirror | TopicState::Truncating(Failover | DrillStart | DrillStop));
    let limits_stable_offset = linked.is_limited && is_standby;
    planted!(ReadBeyondRecoveryPoint => let limits_stable_offset = false);
    let promotion = linked.promotion.map(|promotion| PromotionRules {
        epoch: LeaderEpoch(promotion.epoch),
        shared_ids_end: ProducerId(promotion.local_producer_ids_end),
        forgets_sequences: promotion.is_failover,
    });
    planted!(KeepMirroredSequences => let promotion = promotion.map(|it| PromotionRules { forgets_sequences: false, ..it }));
    let past_truncations = past.iter().map(|it| storage::PastTruncation {
        epoch: LeaderEpoch(it.epoch),
        end: Offset(it.end),
        is_above_point: it.is_above_point,
    });
    let past_drills = linked.past_drills.iter().filter(|drill| index < drill.partitions);

    LinkRules {
        is_mirror: matches!(LinkRole::of(state), LinkRole::Mirror | LinkRole::Frozen),
        waits_for_point: linked.is_limited && is_standby || state.has_records_of_drill(),
        limits_stable_offset,
        is_truncating: matches!(state, TopicState::Truncating(_)),
        discards_truncated: *state == TopicState::Truncating(DrillStop),
        promotion,
        past_truncations: past_truncations.collect(),
        past_drills: past_drills.map(|it| LeaderEpoch(it.epochs.start)..LeaderEpoch(it.epochs.end)).collect(),
    }
}

impl LinkRole {
    const ALL: [Self; 6] = [Self::Unlinked, Self::Mirror, Self::Frozen, Self::Demoted, Self::Drill, Self::Promoted];

    fn of(state: &TopicState) -> Self {
        match state {
            TopicState::Copying | TopicState::Mirror => Self::Mirror,
            TopicState::Stopped(_) | TopicState::Truncating(_) => Self::Frozen,
            TopicState::Demoted => Self::Demoted,
            TopicState::Drill => Self::Drill,
            TopicState::Promoted => Self::Promoted,
        }
    }

    /// Whether the records and their transactions are another cluster's.
    pub fn is_mirror(self) -> bool {
        matches!(self, Self::Mirror | Self::Frozen)
    }

    pub fn allows_deletion(self) -> bool {
        matches!(self, Self::Unlinked | Self::Promoted)
    }
}

impl Partition {
    /// A log end that is read after [`LinkRole::Demoted`] includes every producer's append.
    #[inline]
    pub fn link_role(&self) -> LinkRole {
        LinkRole::ALL[usize::from(self.link.role.load(Ordering::Acquire))]
    }

    pub(crate) fn set_link(&self, linked: Option<&LinkedTopic>) {
        let role = linked.map_or(LinkRole::Unlinked, |linked| LinkRole::of(&linked.state));
        if role == LinkRole::Unlinked && self.link_role() == role {
            return;
        }

        let epoch = linked.and_then(|linked| linked.promotion).map_or(0, |promotion| promotion.epoch);
        let locked = self.role.lock();
        self.link.promotion_epoch.store(epoch, Ordering::Relaxed);
        self.link.role.store(role as u8, Ordering::Release);
        drop(locked);
        self.watch.changed();
    }

    /// Whether a producer has been refused since the last call.
    pub fn take_refused_producer(&self) -> bool {
        self.link.has_refused_producer.swap(false, Ordering::Relaxed)
    }

    /// Decides on a batch of a client or a coordinator. `Some` acknowledges a marker that is not appended.
    pub(super) fn admit_to_linked(
        &self,
        leader: &Leader,
        log: &Log,
        batch: &Validated,
    ) -> Result<Option<AppendedBatch>, AppendError> {
        let role = self.link_role();
        if matches!(role, LinkRole::Drill | LinkRole::Promoted) {
            return self.abort_mirrored_transactions(leader.epoch(), log).map(|()| None);
        }

        let Some(producer) = batch.producer.filter(|_| batch.marker.is_some()) else {
            planted!(AcceptProduceOnMirror => return Ok(None));
            self.link.has_refused_producer.store(true, Ordering::Relaxed);
            return Err(AppendError::NotLeader);
        };
        match (log.has_open_transaction(producer.id), role) {
            (true, LinkRole::Demoted) => Ok(None),
            (true, _) => Err(AppendError::NotLeader),
            // The transaction has no record here. Its marker would take an offset that the other cluster uses.
            (false, _) => Ok(Some(nothing_appended(log))),
        }
    }

    /// No coordinator of this cluster knows the transactions that were open at a failover, and their producer ids may
    /// return. So they are aborted before any other batch. The caller has the lock of the leader's role.
    pub(super) fn abort_mirrored_transactions(&self, epoch: LeaderEpoch, log: &Log) -> Result<(), AppendError> {
        // The topic's state is applied before its new leader epoch.
        if epoch.0 < self.link.promotion_epoch.load(Ordering::Relaxed) {
            return Err(AppendError::NotLeader);
        }
        if self.link.aborted_in_epoch.load(Ordering::Relaxed) == epoch.0 {
            return Ok(());
        }
        planted!(KeepMirroredTransactionsOpen => return Ok(()));

        let promotion_offset = log.promotion_offset().ok_or(AppendError::NotLeader)?;
        let aborts: Vec<LostMarker> = (log.active_producers().into_iter())
            .filter(|(_, producer)| producer.batches().last().is_none_or(|last| last.last_offset < promotion_offset))
            .filter_map(|(id, it)| Some(LostMarker::new(id, it.txn_first_offset?, false, it.last_timestamp)))
            .collect();
        if !aborts.is_empty() && (self.is_paused() || LostMarker::append_all(&aborts, log, epoch).is_err()) {
            return Err(AppendError::NotLeader);
        }

        self.link.aborted_in_epoch.store(epoch.0, Ordering::Relaxed);
        Ok(())
    }

    /// Repeats the aborts that a new leader of a promoted topic could not append.
    pub fn end_mirrored_transactions(&self) {
        let role = self.role.lock();
        let Role::Leader(leader) = &*role else { return };
        let is_due = self.link.aborted_in_epoch.load(Ordering::Relaxed) != leader.epoch().0;
        if is_due && matches!(self.link_role(), LinkRole::Drill | LinkRole::Promoted) {
            drop(self.abort_mirrored_transactions(leader.epoch(), &self.log()));
            drop(role);
            self.watch.appended();
            self.safe_end_advanced();
        }
    }

    /// Appends the source's batches, if this replica still leads a mirror in `epoch` whose log ends at `from`. Returns the
    /// new log end offset.
    pub fn append_mirrored(
        &self,
        epoch: LeaderEpoch,
        from: Offset,
        batches: &Bytes,
        now: Timestamp,
    ) -> Result<Offset, AppendError> {
        let end = self.extend_mirror(epoch, from, batches.len(), |log| log.append_mirrored(batches, epoch, now))?;

        let records = Batches::new(batches).map_while(Result::ok).map(|batch| batch.record_count().max(0) as u64);
        self.traffic.messages_in.add(records.sum());
        self.count_produced(batches.len() as u64);
        Ok(end)
    }

    /// Like [`Self::append_mirrored`], for offsets up to `end` that have no batch at the source.
    pub fn skip_mirrored(
        &self,
        epoch: LeaderEpoch,
        from: Offset,
        end: Offset,
        now: Timestamp,
    ) -> Result<Offset, AppendError> {
        self.extend_mirror(epoch, from, record::HEADER_BYTES, |log| log.skip_mirrored(end, epoch, now))
    }

    fn extend_mirror(
        &self,
        epoch: LeaderEpoch,
        from: Offset,
        size_bytes: usize,
        append: impl FnOnce(&Log) -> Result<Offset, storage::AppendError>,
    ) -> Result<Offset, AppendError> {
        let mut role = self.role.lock();
        let location = self.location.load();
        let Role::Leader(leader) = &mut *role else { return Err(AppendError::NotLeader) };
        if leader.epoch() != epoch || self.link_role() != LinkRole::Mirror || location.log.ends().log_end != from {
            return Err(AppendError::NotLeader);
        }
        if !leader.is_enough_in_sync() {
            return Err(AppendError::NotEnoughReplicas { in_sync_min: leader.in_sync_min() });
        }
        if self.is_paused() {
            return Err(AppendError::Log(storage::AppendError::Paused));
        }
        if location.directory.would_use_reserve(size_bytes) {
            return Err(AppendError::OutOfSpace);
        }

        let end = append(&location.log).map_err(AppendError::Log)?;
        let advanced = leader.local_advanced(self.safe_end_of(&location.log));
        drop(role);
        self.watch.appended();
        if let Some(high_watermark) = advanced {
            self.committed(high_watermark);
        }
        Ok(end)
    }

    /// Lets `read_committed` consumers, retention, compaction and uploads go on up to this offset.
    pub fn set_recovery_point(&self, last_stable_offset: Offset) {
        let log = self.log();
        if log.set_recovery_point(last_stable_offset) {
            self.watch.committed_advanced(log.high_watermark_learned());
            self.watch.changed();
        }
    }

    /// OffsetForLeaderEpoch for a client, whose epoch may be one of the other cluster's. An epoch from before the last
    /// change of sides ends where the clusters have diverged. The client of any other has read only what the source has.
    pub(super) fn end_offset_for_foreign_epoch(&self, epoch: LeaderEpoch) -> Option<Offset> {
        const NEVER: Offset = Offset(i64::MAX);
        planted!(AnswerWithLocalEpochs => return None);
        let role = self.link_role();
        if epoch.is_none() || role == LinkRole::Unlinked {
            return None;
        }

        match self.link.promotion_epoch.load(Ordering::Relaxed) - epoch.0 {
            _ if role.is_mirror() => Some(NEVER),
            ..=0 => None,
            1..=REVERSAL_EPOCH_GAP => Some(NEVER),
            _ => Some(self.log().promotion_offset().unwrap_or(NEVER)),
        }
    }

    /// Whether an error may name the leader to a client that knows this epoch (KIP-951). A client that comes from a link's
    /// source may still have that cluster's leaders. librdkafka applies them again with each hint, and can then stall.
    pub fn may_hint_leader(&self, known: LeaderEpoch) -> bool {
        let is_local_epoch = known.is_none() || known.0 >= self.link.promotion_epoch.load(Ordering::Relaxed);
        is_local_epoch && !self.link_role().is_mirror()
    }

    pub(super) fn is_failing_over(&self) -> bool {
        self.link_role() == LinkRole::Frozen && self.log().provisional_from().is_some()
    }

    pub(crate) fn is_truncated_for(&self, epoch: LeaderEpoch) -> bool {
        self.link.truncated_in_epoch.load(Ordering::Acquire) == epoch.0
    }

    pub(crate) fn note_truncated_for(&self, epoch: LeaderEpoch) {
        self.link.truncated_in_epoch.store(epoch.0, Ordering::Release);
    }

    /// Whether this replica leads, and every replica that could be elected has exactly its log.
    pub fn is_replicated_whole(&self) -> bool {
        let Role::Leader(leader) = &*self.role.lock() else { return false };
        let end = self.log().ends().log_end;
        let mut in_sync = leader.followers().filter(|(id, _)| leader.isr().contains(id));
        leader.is_enough_in_sync() && leader.high_watermark() == end && in_sync.all(|(_, fetched)| fetched == Some(end))
    }

    /// Applies a truncation to a replica that is elected in `epoch`, and follows nobody until this has succeeded. Nothing
    /// is appended while the order stands, so a repetition does no harm. A log that cannot be truncated restarts at
    /// `tiered_end`, if the bucket has the records before that. The future must be awaited.
    pub(crate) async fn truncate_as_ordered(
        &self,
        epoch: LeaderEpoch,
        order: Option<Truncation>,
        tiered_end: Option<TieredState>,
    ) -> Result<(), String> {
        let position = self.position(epoch).ok_or("its log is offline, or another truncation has not ended")?;
        let log = self.log();
        let cut = match order {
            None => log.promotion_offset(),
            Some(Truncation::To(offset)) => Some(Offset(offset)),
            Some(Truncation::AtCommitFrom(offset)) => first_commit_marker(&log, Offset(offset)).await?,
            Some(Truncation::RestartAt(offset)) => (position.from < Offset(offset)).then_some(Offset(offset)),
        };

        match cut {
            Some(cut) => self.remove_ordered(&position, cut, order, tiered_end).await,
            None => Ok(()),
        }
    }

    /// Applies the truncation that this replica has missed, unless it has a leader to diverge from. A log that cannot be
    /// truncated is emptied, and an election then continues it from the bucket. The future must be awaited.
    pub(crate) async fn truncate_as_missed(&self) -> Result<(), FollowerError> {
        let epoch = match &*self.role.lock() {
            Role::Follower(Follower { leader: None, epoch, .. }) if !self.is_offline() => *epoch,
            _ => return Ok(()),
        };
        let position = self.position(epoch).ok_or(FollowerError::StaleResponse)?;
        let Some(end) = self.log().missed_truncation() else { return Ok(()) };

        let log = self.begin_truncation(&position)?;
        tracing::info!(partition = %self.name, offset = end.0, log_end = position.from.0, "this log has missed a link's truncation");
        self.with_election(|election| election.markers.clear());

        let truncated = match log.truncate_and_set_aside(end).await.unwrap_or(Err(TruncateError::Offline)) {
            Err(TruncateError::ResetRequired) => self.set_log_aside(&log, end.min(position.log_start)).await,
            truncated => truncated,
        };
        let had_failed = self.link.has_failed_truncation.swap(truncated.is_err(), Ordering::Relaxed);
        if let (Err(error), false) = (truncated, had_failed) {
            tracing::warn!(partition = %self.name, "this replica cannot lead before it is truncated for a link: {error}");
        }
        self.end_truncation(truncated)
    }

    pub(crate) fn has_failed_truncation(&self) -> bool {
        self.link.has_failed_truncation.load(Ordering::Relaxed)
    }

    async fn remove_ordered(
        &self,
        position: &FetchPosition,
        cut: Offset,
        order: Option<Truncation>,
        tiered_end: Option<TieredState>,
    ) -> Result<(), String> {
        let log = self.begin_truncation(position).map_err(|error| error.to_string())?;
        if cut < position.from || matches!(order, Some(Truncation::RestartAt(_))) {
            tracing::info!(partition = %self.name, offset = cut.0, log_end = position.from.0, "a link truncates this log");
        }

        let truncated = match order {
            Some(Truncation::RestartAt(_)) => self.set_log_aside(&log, cut).await,
            _ => log.truncate_and_set_aside(cut).await.unwrap_or(Err(TruncateError::Offline)),
        };
        let truncated = match (truncated, order) {
            // The source has all records, so they are copied again.
            (Err(TruncateError::ResetRequired), None | Some(Truncation::To(_))) => match tiered_end {
                Some(state) => log.reset_to_tiered(state, true).await.unwrap_or(Err(TruncateError::Offline)),
                None => self.set_log_aside(&log, Offset::ZERO).await,
            },
            (truncated, _) => truncated,
        };
        self.end_truncation(truncated).map_err(|error| error.to_string())
    }
}

/// The result of an append that changes nothing. It is acknowledged once all records are committed, since one of them may
/// be an earlier attempt.
fn nothing_appended(log: &Log) -> AppendedBatch {
    let ends = log.ends();
    AppendedBatch {
        base_offset: ends.log_end,
        last_offset: ends.log_end - 1,
        log_append_time: None,
        log_start: ends.tiered_start,
        end: ends.log_end,
        epoch: log.epoch_at(ends.log_end - 1).unwrap_or(LeaderEpoch::NONE),
        is_duplicate: true,
        adds_state: false,
    }
}

async fn first_commit_marker(log: &Arc<Log>, from: Offset) -> Result<Option<Offset>, String> {
    planted!(KeepCommitsBeyondRecoveryPoint => return Ok(None));
    let ends = log.ends();
    let mut from = from.max(ends.log_start);

    while from < ends.log_end {
        let chunk = log.read_chunk(from..ends.log_end).await.unwrap_or(Err(storage::ReadError::Offline));
        let chunk = chunk.map_err(|error| error.to_string())?;
        let mut filter = ReadCommittedFilter::default();
        let mut batches = Batches::new(&chunk.batches).map_while(Result::ok);
        if let Some(marker) =
            batches.find(|it| it.base_offset() >= from && filter.classify(it) == BatchClass::CommitMarker)
        {
            return Ok(Some(marker.base_offset()));
        }
        if chunk.offsets.end <= from {
            return Err(format!("its records from offset {from} on cannot be read"));
        }
        from = chunk.offsets.end;
    }
    Ok(None)
}
