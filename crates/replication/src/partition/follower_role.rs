//! Following: what is fetched from the leader goes into the log, and what the leader does not have goes out of it. Rules of
//! Kafka's `AbstractFetcherThread` and `ReplicaFetcherThread`.
use std::sync::Arc;

use bytes::Bytes;
use record::{LeaderEpoch, Offset, Timestamp};
use storage::{Log, TruncateError};

use super::{AppendError, Follower, Partition, Role};
use crate::mutant::{Mutant, has};

/// Where a follower goes on.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct FetchPosition {
    pub leader_epoch: LeaderEpoch,
    pub from: Offset,
    /// The epoch of the follower's last record.
    pub last_epoch: Option<LeaderEpoch>,
    pub log_start: Offset,
}

#[derive(Debug)]
pub(crate) enum FollowerError {
    Append(storage::AppendError),
    /// The metadata or the log has changed since the request, so the answer does not count.
    StaleResponse,
    OutOfSpace,
    Truncate(TruncateError),
}

impl Partition {
    /// Where to fetch from in this epoch. `None` if this replica does not follow in it, is being cut, or is offline:
    /// its position would tell the leader what is safe here.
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
        let last_epoch = log.latest_epoch().filter(|_| !has(Mutant::OmitLastFetchedEpoch));
        Some(FetchPosition { leader_epoch: epoch, from: ends.log_end, last_epoch, log_start: ends.log_start })
    }

    /// Appends the batches that the leader had behind `asked`. Returns the new log end.
    pub(crate) async fn append_fetched(
        &self,
        asked: &FetchPosition,
        batches: &Bytes,
        now: Timestamp,
    ) -> Result<Offset, FollowerError> {
        match self.append_behind(asked, batches, now) {
            // The leader's log begins within a batch (DeleteRecords). This log is empty, and begins with that batch
            // (`Partition.appendRecordsToFollowerOrFutureReplica`). The next answer brings the log start again.
            Err(FollowerError::Append(storage::AppendError::NotNext { found, .. }))
                if asked.log_start == asked.from =>
            {
                self.begin_at_leader_start(asked, found).await?;
                self.append_behind(&FetchPosition { from: found, log_start: found, ..*asked }, batches, now)
            }
            appended => appended,
        }
    }

    fn append_behind(&self, asked: &FetchPosition, batches: &Bytes, now: Timestamp) -> Result<Offset, FollowerError> {
        let role = self.role.lock();
        let Role::Follower(follower) = &*role else { return Err(FollowerError::StaleResponse) };
        let location = self.location.load();
        if follower.epoch != asked.leader_epoch || location.log.ends().log_end != asked.from {
            return Err(FollowerError::StaleResponse);
        }
        if self.is_paused() {
            return Err(FollowerError::Append(storage::AppendError::Paused));
        }
        let appended = location.log.append_as_follower(batches, now).map_err(FollowerError::Append)?;
        self.traffic.replication_bytes_in.add(batches.len() as u64);
        Ok(appended.end)
    }

    /// How many records that the leader has committed are not here yet, by its last answer. `None` if this replica follows
    /// nobody.
    pub fn lag(&self) -> Option<i64> {
        match &*self.role.lock() {
            Role::Follower(Follower { leader: Some(_), leader_high_watermark, .. }) => {
                Some((leader_high_watermark.0 - self.log().ends().log_end.0).max(0))
            }
            _ => None,
        }
    }

    /// Calls `once_filled` when this replica has joined the ISR, and only once.
    pub(crate) fn refill(&self, once_filled: Box<dyn FnOnce() + Send>) {
        *self.once_filled.lock() = Some(once_filled);
    }

    /// The metadata has this replica in the ISR, so it has everything that was committed. The leader's responses need
    /// not show that: a fetch session leaves out a partition that has no news.
    pub(crate) fn note_in_isr(&self) {
        self.was_in_isr.store(true, std::sync::atomic::Ordering::Relaxed);
        if let Some(once_filled) = self.once_filled.lock().take() {
            once_filled();
        }
    }

    /// Takes note of what the leader has committed, and of where its log begins.
    pub(crate) fn learn_from_leader(&self, asked: &FetchPosition, high_watermark: Offset, log_start: Offset) {
        let mut role = self.role.lock();
        let Role::Follower(follower) = &mut *role else { return };
        if follower.epoch != asked.leader_epoch {
            return;
        }
        follower.leader_high_watermark = high_watermark;
        self.note_match(asked.leader_epoch);
        let log = self.log();
        let ends = log.ends();
        let high_watermark =
            if has(Mutant::LearnWatermarkAboveLogEnd) { high_watermark } else { high_watermark.min(ends.log_end) };
        if high_watermark > log.high_watermark_learned() {
            log.learn_high_watermark(high_watermark);
        }
        if log_start > ends.log_start && log_start <= high_watermark {
            drop(log.advance_log_start(log_start)); // Not awaited: the next answer says it again.
        }
    }

    /// In the leader's log the records of `epoch` end at `end`. Cuts this log where it differs, as far as its own
    /// epochs tell. Other differences show with the next Fetch.
    pub(crate) async fn truncate_to_leader(
        &self,
        asked: &FetchPosition,
        epoch: LeaderEpoch,
        end: Offset,
    ) -> Result<(), FollowerError> {
        let log = self.begin_truncation(asked)?;
        let to = match log.end_offset_for_epoch(epoch) {
            _ if has(Mutant::TruncateToHighWatermark) => log.high_watermark_learned().min(end),
            _ if has(Mutant::TruncateToLeaderEpochEnd) => end,
            // This log has no records of `epoch`: the next Fetch compares those of the epoch before.
            Some((own, own_end)) if own != epoch => own_end,
            Some((_, own_end)) => own_end.min(end),
            None => end,
        };
        let ends = log.ends();
        if has(Mutant::KeepEmptyEpochs) && to >= ends.log_end {
            return self.end_truncation(Ok(to));
        }
        tracing::info!(
            partition = %self.name, leader_epoch = asked.leader_epoch.0, from = to.0, log_end = ends.log_end.0,
            "truncating records that the leader does not have"
        );
        // The leader decides, even about records that were acknowledged. The log sets those aside, and says so.
        let truncation = match self.may_be_acknowledged(&log, to, asked.leader_epoch) {
            true => log.truncate_and_set_aside(to.min(ends.log_end)),
            false => log.truncate_committed_to(to.min(ends.log_end)),
        };
        let cut = match truncation.await {
            // The log can only be emptied, which an ordinary failover never needs. All of it is fetched again, from where
            // the leader's log begins.
            Ok(Err(TruncateError::OnlyReset)) => log.reset_and_set_aside(to.min(ends.log_start)).await,
            cut => cut,
        };
        self.end_truncation(cut.unwrap_or(Err(TruncateError::Offline)))
    }

    /// All records of this log are older than the leader's first one: it begins anew there.
    pub(crate) async fn begin_at_leader_start(
        &self,
        asked: &FetchPosition,
        start: Offset,
    ) -> Result<(), FollowerError> {
        let reset = self.begin_truncation(asked)?.reset_to(start).await;
        self.end_truncation(reset.unwrap_or(Err(TruncateError::Offline)))
    }

    /// Whether everything below `end` is safe here, or can never be.
    pub(crate) fn is_safe_up_to(&self, end: Offset) -> bool {
        let location = self.location.load();
        location.directory.is_offline()
            || location.log.acknowledged_end() >= end
            || location.log.ends().log_end < end
            || has(Mutant::FetchBeforeSync)
    }

    /// Begins a cut. Until `end_truncation` nobody may go on from the log's end.
    fn begin_truncation(&self, asked: &FetchPosition) -> Result<Arc<Log>, FollowerError> {
        let mut role = self.role.lock();
        let Role::Follower(follower) = &mut *role else { return Err(FollowerError::StaleResponse) };
        let log = self.log();
        if follower.epoch != asked.leader_epoch || follower.is_truncating || log.ends().log_end != asked.from {
            return Err(FollowerError::StaleResponse);
        }
        follower.is_truncating = true;
        Ok(log)
    }

    /// Ends a cut: this replica goes on from the log's new end, in the role that the metadata gives it by now.
    fn end_truncation(&self, cut: Result<Offset, TruncateError>) -> Result<(), FollowerError> {
        let mut role = self.role.lock();
        let Role::Follower(follower) = &mut *role else {
            unreachable!("a replica does not become leader during a truncation")
        };
        assert!(follower.is_truncating, "a truncation is in progress");
        follower.is_truncating = false;
        let leads = follower.leads_after.take();
        drop(role);
        if let Some(leadership) = leads {
            self.lead(&leadership);
        }
        cut.map(drop).map_err(FollowerError::Truncate)
    }
}

impl FollowerError {
    /// The error of a directory that has no room.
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
            Self::StaleResponse => f.write_str("the fetch response is stale"),
            Self::OutOfSpace => f.write_str("the file system is full"),
            Self::Truncate(error) => error.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests;
