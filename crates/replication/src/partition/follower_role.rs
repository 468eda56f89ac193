//! The follower's side of a partition: appends fetched records and truncates diverging ones. The rules are those of
//! Kafka's `AbstractFetcherThread` and `ReplicaFetcherThread`.
use std::sync::Arc;

use bytes::Bytes;
use planted_bugs::planted;
use record::{BatchError, Batches, LeaderEpoch, Offset, Timestamp};
use storage::{Log, Ticket, TieredState, TruncateError};

use super::truncation_safety::has_copied_compaction;
use super::{AppendError, Follower, Partition, Role, Unconfirmed};
use crate::follower_starts::state_at_split_batch;

/// The offsets and epochs that a follower sends for one partition in a Fetch request.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct FetchPosition {
    pub leader_epoch: LeaderEpoch,
    pub from: Offset,
    /// The epoch of the follower's last record.
    pub last_epoch: Option<LeaderEpoch>,
    /// The start of the partition, which in a tiered log may be below the first local record.
    pub log_start: Offset,
}

#[derive(Debug)]
pub(crate) enum FollowerError {
    Append(storage::AppendError),
    /// The response has a batch of this leader epoch, which is above that of the request.
    LaterEpoch(LeaderEpoch),
    /// The response has a message of the format v0 or v1, which no log of Ottla can hold.
    OldMessageFormat {
        magic: i8,
    },
    /// The metadata or the log has changed since the request was sent, so the response is ignored.
    StaleResponse,
    /// The response has more aborted transactions than this broker has memory for.
    OutOfMemory,
    OutOfSpace,
    /// The log directory has not made room for the records in time.
    SlowDirectory,
    /// The leader's log starts within the next batch, and this log has yet to delete its records below that.
    StartWithinBatch,
    Truncate(TruncateError),
}

impl Partition {
    /// Returns the next fetch position. `None` if this replica does not follow in this epoch, is being truncated, or is
    /// offline: the leader would wrongly take its log as durable up to that offset.
    pub(crate) fn position(&self, epoch: LeaderEpoch) -> Option<FetchPosition> {
        if self.is_offline() {
            return None;
        }
        let role = self.role.lock();
        match &*role {
            Role::Follower(follower) if follower.epoch == epoch && !follower.is_truncating => {}
            _ => return None,
        }
        let log = self.log();
        let ends = log.ends();
        let last_epoch = log.latest_epoch();
        planted!(OmitLastFetchedEpoch => let last_epoch = None);
        Some(FetchPosition { leader_epoch: epoch, from: ends.log_end, last_epoch, log_start: ends.tiered_start })
    }

    /// Appends the batches that were fetched at the position `asked`. Returns the new log end offset.
    pub(crate) async fn append_fetched(
        &self,
        asked: &FetchPosition,
        batches: &Bytes,
        now: Timestamp,
    ) -> Result<Offset, FollowerError> {
        match self.append_behind(asked, batches, now) {
            // The leader's log start offset lies inside a batch (DeleteRecords), so this empty log restarts at that
            // batch's base offset (`Partition.appendRecordsToFollowerOrFutureReplica`). The next response corrects the
            // log start offset.
            Err(FollowerError::Append(storage::AppendError::NotContiguous { found, .. }))
                if asked.log_start == asked.from =>
            {
                self.begin_at_leader_start(asked, found).await?;
                self.append_behind(&FetchPosition { from: found, log_start: found, ..*asked }, batches, now)
            }
            // The leader's local start stays inside that batch if the trim is undone.
            Err(FollowerError::Append(storage::AppendError::NotContiguous { expected, found }))
                if expected == asked.from
                    && self.log().ends().log_start == asked.from
                    && found >= Offset::ZERO
                    && (asked.last_epoch.is_none() || !self.distrusts_leader_epochs()) =>
            {
                let log = self.begin_truncation(asked)?;
                let reset = log.reset_to_tiered(state_at_split_batch(&log, found), false);
                self.end_truncation(reset.await.unwrap_or(Err(TruncateError::Offline)))?;
                self.append_behind(&FetchPosition { from: found, ..*asked }, batches, now)
            }
            appended => appended,
        }
    }

    /// Like [`Self::append_fetched`], for a log that needs no reset.
    pub(crate) fn append_behind(
        &self,
        asked: &FetchPosition,
        batches: &Bytes,
        now: Timestamp,
    ) -> Result<Offset, FollowerError> {
        let role = self.role.lock();
        let Role::Follower(follower) = &*role else { return Err(FollowerError::StaleResponse) };
        let location = self.location.load();
        if follower.epoch != asked.leader_epoch || location.log.ends().log_end != asked.from {
            return Err(FollowerError::StaleResponse);
        }
        if self.is_paused() {
            return Err(FollowerError::Append(storage::AppendError::Paused));
        }
        // A deposed leader may truncate and rewrite a file range before it has sent it (KAFKA-18723). Such batches have
        // passed no divergence check, and their epoch would hide the divergence from the next leader.
        let epochs = Batches::new(batches).map_while(Result::ok).map(|batch| batch.partition_leader_epoch());
        if let Some(later) = epochs.max().filter(|epoch| *epoch > asked.leader_epoch) {
            return Err(FollowerError::LaterEpoch(later));
        }
        let appended = location.log.append_as_follower(batches, now).map_err(|error| {
            match Batches::new(batches).find_map(Result::err) {
                Some(BatchError::UnsupportedMagic { magic: magic @ (0 | 1) }) => {
                    FollowerError::OldMessageFormat { magic }
                }
                _ => FollowerError::Append(error),
            }
        })?;
        self.count_fetched_from_leader(batches.len() as u64);
        Ok(appended.end)
    }

    /// How far the log end offset is behind the leader's last reported high watermark. `None` unless this replica
    /// follows a leader.
    pub fn lag(&self) -> Option<i64> {
        match &*self.role.lock() {
            Role::Follower(Follower { leader: Some(_), leader_high_watermark, .. }) => {
                Some((leader_high_watermark.unwrap_or(Offset::ZERO).0 - self.log().ends().log_end.0).max(0))
            }
            _ => None,
        }
    }

    /// Registers a callback that runs once, when this replica has joined the ISR.
    pub(crate) fn begin_copy_again(&self, once_filled: Box<dyn FnOnce() + Send>) {
        *self.once_filled.lock() = Some(once_filled);
    }

    /// Records that the metadata lists this replica in the ISR, so it has all committed records. Fetch responses need
    /// not show that, since a fetch session omits unchanged partitions.
    pub(crate) fn note_in_isr(&self) {
        self.was_in_isr.store(true, std::sync::atomic::Ordering::Relaxed);
        if let Some(once_filled) = self.once_filled.lock().take() {
            once_filled();
        }
    }

    /// Applies the high watermark and the log start offset from a Fetch response.
    pub(crate) fn learn_from_leader(&self, asked: &FetchPosition, high_watermark: Offset, log_start: Offset) {
        let mut role = self.role.lock();
        let Role::Follower(follower) = &mut *role else { return };
        if follower.epoch != asked.leader_epoch {
            return;
        }
        let before = follower.leader_high_watermark.replace(high_watermark);
        self.note_match(asked.leader_epoch);
        let log = self.log();
        let ends = log.ends();
        let high_watermark = high_watermark.min(ends.log_end);
        if high_watermark > log.high_watermark_learned() || Some(high_watermark) > before {
            log.learn_high_watermark(high_watermark);
            // Consumers that read from this follower wait for the high watermark (KAFKA-14334).
            self.watch.committed_advanced(high_watermark);
        }
        if log_start > ends.tiered_start && log_start <= high_watermark {
            self.take_log_start(&log, log_start);
        }
    }

    /// Whether the disk is full, and these fetched bytes are appended nevertheless. A coordinator goes on writing then, and
    /// commits nothing without its followers. A replica that is far behind gets larger responses, and has to wait.
    pub(crate) fn follows_on_full_disk(&self, bytes: usize) -> bool {
        const BYTES_MAX: usize = 256 << 10;
        let directory = &self.location.load().directory;
        directory.refuses_produce()
            && metadata::is_internal(&self.name.topic)
            && bytes <= BYTES_MAX
            && directory.memory_in_use() < directory.memory_bytes_max()
            && !directory.would_use_reserve(bytes)
    }

    pub(crate) fn is_disk_full(&self) -> bool {
        self.location.load().directory.refuses_produce()
    }

    pub(crate) fn is_short_of_space(&self) -> bool {
        self.location.load().directory.is_short_of_space()
    }

    /// Deletes the records below the leader's log start offset, as far as they are known to be the same as the leader's.
    /// `diverging` is the response's diverging epoch with its end offset.
    pub(crate) fn follow_log_start(
        &self,
        asked: &FetchPosition,
        log_start: Offset,
        diverging: Option<(LeaderEpoch, Offset)>,
    ) {
        let role = self.role.lock();
        let Role::Follower(follower) = &*role else { return };
        let log = self.log();
        let ends = log.ends();
        if follower.epoch != asked.leader_epoch || follower.is_truncating || ends.log_end != asked.from {
            return;
        }

        let common_end = match diverging {
            None => ends.log_end,
            Some((epoch, end)) => match log.end_offset_for_epoch(epoch) {
                Some((own, own_end)) if own == epoch => own_end.min(end),
                _ => return,
            },
        };

        let log_start = log_start.min(common_end);
        if log_start > ends.tiered_start {
            // A leader deletes only committed records.
            log.learn_high_watermark(log_start);
            self.take_log_start(&log, log_start);
        }
        self.note_leader_start();
    }

    /// Deletes all records and returns true if this log ends at the leader's log start offset, and that lies within the first of
    /// the fetched `records`. The last ones are then of an earlier leader, and no divergence shows that. The empty log restarts at
    /// that batch. After a rollback of the metadata they may have been acknowledged, so they are left to a truncation.
    pub(crate) fn follow_start_within_batch(&self, asked: &FetchPosition, log_start: Offset, records: &[u8]) -> bool {
        let follows = log_start == asked.from
            && asked.log_start < asked.from
            && matches!(Batches::new(records).next(), Some(Ok(batch)) if batch.base_offset() < asked.from)
            && !self.distrusts_leader_epochs();
        if follows {
            self.follow_log_start(asked, log_start, None);
        }
        follows
    }

    /// Truncates this log after a diverging epoch response: in the leader's log, `epoch` ends at offset `end`. The next
    /// Fetch reveals any remaining divergence. Unless the log must be read first, the truncation begins with the call. The
    /// future must be awaited.
    pub(crate) fn truncate_to_leader(
        &self,
        asked: &FetchPosition,
        epoch: LeaderEpoch,
        end: Offset,
    ) -> impl Future<Output = Result<(), FollowerError>> + use<'_> {
        let begun = self.begin_truncation(asked).map(|log| (self.request_truncation(&log, asked, epoch, end), log));
        async move {
            let ((to, truncation), log) = begun?;
            planted!(KeepEmptyEpochs if truncation.is_none() && to >= log.ends().log_end => return self.end_truncation(Ok(to)));
            let cut = match truncation {
                Some(truncation) => truncation.await,
                None if has_copied_compaction(&log, to).await => Ok(Err(TruncateError::ResetRequired)),
                None => log.truncate_and_set_aside(to).await,
            };

            let cut = match cut {
                // A failover has no source to copy from, so an empty log must not be elected. It leaves the ISR first.
                Ok(Err(TruncateError::ResetRequired)) if self.is_electable() && self.is_failing_over() => {
                    Err(TruncateError::ResetRequired)
                }
                // The log cannot be truncated at this offset, which never happens in an ordinary failover. It is emptied
                // and refetched. The start of the partition must not rise to the local start by that.
                Ok(Err(TruncateError::ResetRequired)) => {
                    self.set_log_aside(&log, to.min(log.ends().tiered_start)).await
                }
                cut => cut.unwrap_or(Err(TruncateError::Offline)),
            };
            self.end_truncation(cut)
        }
    }

    /// Returns the offset from which this log diverges, and the result of truncating it there. There is none yet if the log
    /// may lack values that the truncated records have superseded.
    fn request_truncation(
        &self,
        log: &Log,
        asked: &FetchPosition,
        epoch: LeaderEpoch,
        end: Offset,
    ) -> (Offset, Option<Ticket<Result<Offset, TruncateError>>>) {
        let to = match log.end_offset_for_epoch(epoch) {
            // This log has no records of `epoch`, so the next Fetch compares the preceding epoch.
            Some((own, own_end)) if own != epoch => own_end,
            Some((_, own_end)) => own_end.min(end),
            None => end,
        };
        planted!(TruncateToHighWatermark => let to = log.high_watermark_learned().min(end));
        planted!(TruncateToLeaderEpochEnd => let to = end);
        let ends = log.ends();
        planted!(KeepEmptyEpochs if to >= ends.log_end => return (to, None));
        // At the log end offset, only leader epochs without records are removed.
        if to < ends.log_end {
            tracing::info!(
                partition = %self.name, leader_epoch = asked.leader_epoch.0, from = to.0, log_end = ends.log_end.0,
                "truncating records that the leader does not have"
            );
        }
        // The leader's log prevails. Records that may have been acknowledged are first saved to a separate directory.
        let truncation = match self.may_be_acknowledged(log, to, asked.leader_epoch) {
            true if self.is_electable() => log.truncate_uncommitted_and_set_aside(to.min(ends.log_end)),
            true if to < ends.log_end && log.may_be_compacted() => return (to, None),
            true => log.truncate_and_set_aside(to.min(ends.log_end)),
            false => log.truncate_committed_to(to.min(ends.log_end)),
        };
        (to, Some(truncation))
    }

    /// Empties the log and restarts it at the leader's log start offset, which is above all local records. Unless they
    /// are guarded, the reset begins with the call. The future must be awaited.
    pub(crate) fn begin_at_leader_start(
        &self,
        asked: &FetchPosition,
        start: Offset,
    ) -> impl Future<Output = Result<(), FollowerError>> + use<'_> {
        let begun = self
            .begin_truncation(asked)
            .map(|log| ((!self.guards_records_below(start)).then(|| log.reset_to(start)), log));
        async move {
            let (unguarded, log) = begun?;
            let reset = match unguarded {
                Some(reset) => reset,
                None if log.has_expired_below(start).await.unwrap_or(false) => log.reset_to(start),
                None => log.reset_and_set_aside(start),
            };
            self.end_truncation(reset.await.unwrap_or(Err(TruncateError::Offline)))
        }
    }

    /// Empties the log and continues it from the leader's `state`, which ends above all local records. They are backed
    /// up if `sets_aside`, or if the bucket lacks some. While the store fails, they stay until the ISR has confirmed them.
    pub(crate) async fn begin_at_tiered(
        &self,
        asked: &FetchPosition,
        state: TieredState,
        sets_aside: bool,
    ) -> Result<(), FollowerError> {
        let unconfirmed = if sets_aside { None } else { self.confirm_log_in_bucket(state.start).await.err() };
        let sets_aside =
            sets_aside || self.guards_records_below(state.start) || unconfirmed == Some(Unconfirmed::Lacking);

        let log = self.begin_truncation(asked)?;
        let reset = match unconfirmed {
            Some(Unconfirmed::StoreFails) if !sets_aside => log.reset_outdated_to_tiered(state, asked.leader_epoch),
            _ => log.reset_to_tiered(state, sets_aside),
        };
        self.end_truncation(reset.await.unwrap_or(Err(TruncateError::Offline)))
    }

    /// Empties the log so that it is copied again from `start`, the leader's log start offset. The reset begins with
    /// the call, and the future must be awaited.
    pub(crate) fn empty_for_copy(
        &self,
        asked: &FetchPosition,
        start: Offset,
        sets_aside: bool,
    ) -> impl Future<Output = Result<(), FollowerError>> + use<'_> {
        let begun = self.begin_truncation(asked).map(|log| {
            // An election must not take the new log for one that has all committed records.
            self.was_in_isr.store(false, std::sync::atomic::Ordering::Relaxed);
            if self.guards_against_copy(start) {
                log.reset_and_set_aside(start)
            } else if sets_aside {
                log.reset_outdated(start, asked.leader_epoch)
            } else {
                log.reset_and_discard(start)
            }
        });
        async move { self.end_truncation(begun?.await.unwrap_or(Err(TruncateError::Offline))) }
    }

    /// Empties a log that may differ from its leader's in the values that compaction has left. With `sets_aside` the old log is kept
    /// and reported. Otherwise the ISR must have confirmed its records.
    pub(crate) async fn restart_copy(&self, asked: &FetchPosition, sets_aside: bool) -> Result<(), FollowerError> {
        if sets_aside {
            let log = self.begin_truncation(asked)?;
            return self.end_truncation(self.set_log_aside(&log, asked.log_start).await);
        }

        // The caller keeps this replica from fetching, so no new copy has begun.
        self.empty_for_copy(asked, asked.log_start, false).await?;
        self.log().forget_copied_compaction();
        Ok(())
    }

    /// Empties a log whose truncation has begun, and reports its records.
    pub(super) async fn set_log_aside(&self, log: &Log, start: Offset) -> Result<Offset, TruncateError> {
        self.was_in_isr.store(false, std::sync::atomic::Ordering::Relaxed);
        let end = log.reset_and_set_aside(start).await.unwrap_or(Err(TruncateError::Offline))?;
        log.forget_copied_compaction();
        Ok(end)
    }

    /// Empties the log of a leaderless partition for the download of its backup. With `sets_aside` the old log is reported.
    /// Otherwise the backup has its records, and it stays until the next ISR has confirmed them, or is an unfinished copy.
    pub(crate) async fn empty_for_download(
        &self,
        asked: &FetchPosition,
        start: Offset,
        sets_aside: bool,
    ) -> Result<(), FollowerError> {
        let log = self.begin_truncation(asked)?;
        self.was_in_isr.store(false, std::sync::atomic::Ordering::Relaxed);

        let reset = if sets_aside || self.guards_against_copy(start) {
            log.reset_and_set_aside(start)
        } else if !log.is_unfinished_copy() {
            log.reset_outdated(start, asked.leader_epoch)
        } else {
            log.reset_and_discard(start)
        };
        self.end_truncation(reset.await.unwrap_or(Err(TruncateError::Offline)))
    }

    /// Whether the log is durable below `end`, so that a Fetch may have that offset.
    pub(crate) fn is_safe_up_to(&self, end: Offset) -> bool {
        planted!(FetchBeforeSync => return true);
        self.location.load().log.acknowledged_end() >= end
    }

    /// Whether the log is yet to become durable below `end`. It never will if it is offline, was truncated, or belongs
    /// to a replica that was removed, which has no leader. Each of these events wakes the waiters after it has taken
    /// effect.
    pub(crate) fn awaits_sync(&self, end: Offset) -> bool {
        !self.is_safe_up_to(end)
            && matches!(&*self.role.lock(), Role::Follower(Follower { leader: Some(_), .. }))
            && !self.is_offline()
            && self.log().ends().log_end >= end
    }

    pub(crate) fn is_truncating(&self) -> bool {
        matches!(&*self.role.lock(), Role::Follower(Follower { is_truncating: true, .. }))
    }

    /// Marks the log as being truncated, which blocks fetching and leading until `end_truncation`.
    pub(super) fn begin_truncation(&self, asked: &FetchPosition) -> Result<Arc<Log>, FollowerError> {
        let mut role = self.role.lock();
        let Role::Follower(follower) = &mut *role else { return Err(FollowerError::StaleResponse) };
        let log = self.log();
        if follower.epoch != asked.leader_epoch || follower.is_truncating || log.ends().log_end != asked.from {
            return Err(FollowerError::StaleResponse);
        }
        follower.is_truncating = true;
        self.watch.changed();
        Ok(log)
    }

    /// Finishes a truncation, and becomes leader if the metadata has elected this replica meanwhile.
    pub(super) fn end_truncation(&self, cut: Result<Offset, TruncateError>) -> Result<(), FollowerError> {
        let mut role = self.role.lock();
        let Role::Follower(follower) = &mut *role else {
            unreachable!("a replica does not become leader during a truncation")
        };
        assert!(follower.is_truncating, "a truncation is in progress");
        follower.is_truncating = false;
        // The fetcher of a later leader epoch may wait for the sync of records that are gone.
        self.watch.durable_advanced(Offset(i64::MAX));
        // The lock is kept, or this leadership could replace a role that newer metadata has brought meanwhile.
        match follower.leads_after.take() {
            Some(leadership) => self.lead_under_lock(role, &leadership),
            None => drop(role),
        }
        // The fetcher of a later leader epoch may be waiting for this.
        self.position_changed();
        cut.map(drop).map_err(FollowerError::Truncate)
    }
}

impl FollowerError {
    /// Converts the error from waiting for buffer space in a log directory.
    pub fn of_no_space(error: AppendError) -> Self {
        match error {
            AppendError::Log(error) => Self::Append(error),
            _ => Self::OutOfSpace,
        }
    }
}

impl std::fmt::Display for FollowerError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Append(error) => error.fmt(f),
            Self::LaterEpoch(epoch) => write!(f, "a fetched batch has the later leader epoch {epoch}"),
            Self::OldMessageFormat { magic } => write!(f, "a fetched message has the format v{magic}"),
            Self::StaleResponse => f.write_str("the fetch response is stale"),
            Self::OutOfMemory => f.write_str("its broker has no memory for more aborted transactions"),
            Self::OutOfSpace => f.write_str("its log directory lacks space, inodes or file descriptors"),
            Self::SlowDirectory => f.write_str("its log directory is too slow to take the records"),
            Self::StartWithinBatch => {
                f.write_str("it has yet to delete the records below the leader's log start offset")
            }
            Self::Truncate(error) => error.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests;
