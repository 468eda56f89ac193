//! A replica's log as the source of uploads and of comparisons with the bucket. It reads through the disk reader, which
//! verifies each batch and yields to commits. Once the leadership has ended, every call fails.
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use metadata::damage_report::{covers, intersection};
use planted_bugs::planted;
use record::{Batches, LeaderEpoch, Offset, ProducerId};
use storage::producer_state::{AbortedTransaction, ProducerState};
use storage::{Log, ReadError, Slice};
use tier::format::{LogFacts, Purpose};
use tier::{Source, SourceFuture, TierError};

use super::policy::{Goal, Policy};
use crate::Replicas;
use crate::follower_starts::state_at_split_batch;
use crate::partition::{Location, Partition, ReplicaEnds};

pub(super) struct LogSource {
    pub partition: Arc<Partition>,
    pub purpose: Purpose,
    /// The epoch in which the replica leads, or `None` for the work of a follower.
    pub epoch: Option<LeaderEpoch>,
    pub read_bytes: AtomicU64,
    /// The ranges that no replica can repair, if the disk needs the space that they hold.
    pub droppable: Vec<Range<Offset>>,
    pub replicas: Arc<Replicas>,
    location: Arc<Location>,
    delete_retention_ms: i64,
    /// The offsets of the first batch that lie below the local start, if they count as local.
    split: Range<Offset>,
}

/// The offset below which a leader's records may be uploaded. That is the last stable offset, unless a tiered log
/// `lacks_followers`: their disks may be too full for a marker until the records before it are uploaded. Its outcome is final
/// all the same, since a coordinator sends markers only once it has stored its decision.
pub(super) fn stable_end(ends: &ReplicaEnds, log: &Log, lacks_followers: bool) -> Offset {
    let end = match lacks_followers && log.is_tiered() {
        true => log.first_undecided_offset().map_or(ends.high_watermark, |first| first.min(ends.high_watermark)),
        false => ends.last_stable_offset,
    };
    planted!(UploadToHighWatermark => let end = ends.high_watermark);
    let end = log.provisional_from().map_or(end, |provisional| provisional.min(end));
    end.min(log.ends().durable_end)
}

impl LogSource {
    pub fn new(
        replicas: Arc<Replicas>,
        partition: Arc<Partition>,
        policy: &Policy,
        epoch: Option<LeaderEpoch>,
    ) -> Self {
        let purpose = if policy.goal == Goal::Backup { Purpose::Backup } else { Purpose::Tiered };
        let (location, delete_retention_ms) = (partition.location(), policy.delete_retention_ms);
        Self {
            partition,
            purpose,
            epoch,
            read_bytes: AtomicU64::new(0),
            droppable: Vec::new(),
            replicas,
            location,
            delete_retention_ms,
            split: Range::default(),
        }
    }

    /// After an undone trim the local start may lie inside a batch. The disk has that whole, so a sweep can upload it again.
    pub async fn with_split_batch(&self) -> Result<Self, TierError> {
        let ends = self.log()?.ends();
        let mut split = Range::default();
        if ends.tiered_start < ends.log_start && ends.log_start < ends.log_end {
            let bytes = self.read_batches(ends.log_start..ends.log_end, 1).await.unwrap_or_default();
            let first = Batches::new(&bytes).flatten().next();
            split = first.map_or(split, |first| first.base_offset().min(ends.log_start)..ends.log_start);
        }

        let (partition, replicas, location) = (self.partition.clone(), self.replicas.clone(), self.location.clone());
        Ok(Self { partition, replicas, location, split, read_bytes: AtomicU64::new(0), droppable: Vec::new(), ..*self })
    }

    /// The log has the batches and transactions of [`Self::split`] at its local start.
    fn on_disk(&self, offsets: Range<Offset>) -> Range<Offset> {
        if self.split.contains(&offsets.start) { self.split.end..offsets.end.max(self.split.end) } else { offsets }
    }

    /// Fails if the replica has moved to another directory, or no longer leads: its log may then be truncated.
    pub fn log(&self) -> Result<&Arc<Log>, TierError> {
        let has_role = self.epoch.is_none() || self.partition.led_epoch() == self.epoch;
        let is_current = has_role && Arc::ptr_eq(&self.location, &self.partition.location());
        if is_current { Ok(&self.location.log) } else { Err(TierError::Changed) }
    }

    pub fn leader_ends(&self) -> Result<ReplicaEnds, TierError> {
        self.partition.ends(self.epoch).map_err(|_| TierError::Changed)
    }

    /// The faulty ranges of which the repair has found that no copy has them.
    pub async fn lost_ranges(&self) -> Vec<Range<Offset>> {
        self.replicas.repairs().verified_lost_offsets(&self.location.log).await
    }

    /// Whether no other replica could repair the records that are damaged and not uploaded yet.
    pub fn has_no_intact_replica(&self) -> bool {
        let untiered = self.partition.tiered_end()..Offset(i64::MAX);
        let faulty = intersection(&self.location.log.faulty_ranges(), std::slice::from_ref(&untiered));
        let is_lost =
            || !faulty.is_empty() && covers(&self.replicas.repairs().lost_offsets(&self.location.log), &faulty);
        !self.partition.has_followers() || is_lost()
    }

    async fn read_batches(&self, offsets: Range<Offset>, bytes_max: usize) -> Result<Bytes, TierError> {
        let (log, directory) = (self.log()?, &self.location.directory);
        let read = async { directory.read_cold(log, offsets.start, bytes_max, offsets.end, true).await };
        // A disk that hangs must not keep the memory that the uploads from other disks need.
        let Some(read) = self.replicas.read_timeout().run(directory, read).await else {
            return Err(TierError::Source(format!(
                "The log directory {} does not respond.",
                directory.path().display()
            )));
        };
        self.log()?;
        let read = read.unwrap_or(Err(ReadError::Offline)).map_err(tier_error)?;
        let memory = |slice| match slice {
            Slice::Memory(bytes) => bytes,
            _ => unreachable!("a cold read is all in memory"),
        };
        let mut parts: Vec<Bytes> = read.slices.into_iter().map(memory).collect();
        Ok(if parts.len() == 1 { parts.remove(0) } else { parts.concat().into() })
    }
}

impl Source for LogSource {
    fn facts(&self) -> Result<LogFacts, TierError> {
        let log = self.log()?;
        // The count comes first, so that it changes if any later fact is of a rewritten log.
        let (rewrites, ends) = (log.rewrites(), log.ends());
        Ok(LogFacts {
            purpose: self.purpose,
            start: ends.tiered_start,
            local_start: if ends.log_start == self.split.end {
                self.split.start.max(ends.tiered_start)
            } else {
                ends.log_start
            },
            end: ends.log_end,
            epochs: log.epochs(),
            rewrites,
            compacted_end: log.compacted_end(),
            removal_horizon: log.removal_horizon().end,
            compared_end: self.partition.compared_end(),
            size_bytes: log.size_bytes(),
            delete_retention_ms: self.delete_retention_ms,
        })
    }

    fn read(&self, offsets: Range<Offset>, bytes_max: usize) -> SourceFuture<'_, Bytes> {
        Box::pin(async move {
            let bytes = self.read_batches(self.on_disk(offsets), bytes_max).await?;
            self.read_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
            Ok(bytes)
        })
    }

    fn read_ahead(&self, from: Offset, bytes_max: usize) -> SourceFuture<'_, Bytes> {
        Box::pin(self.read_batches(from..self.location.log.ends().log_end, bytes_max))
    }

    fn size_bytes_from(&self, from: Offset) -> Option<u64> {
        Some(self.location.log.size_bytes_from(from))
    }

    fn is_damaged_within(&self, offsets: &Range<Offset>) -> bool {
        self.location.log.faulty_ranges().iter().any(|it| it.start < offsets.end && offsets.start < it.end)
    }

    fn is_damaged_throughout(&self, offsets: &Range<Offset>) -> bool {
        self.location.log.first_recoverable(offsets.start) >= offsets.end
    }

    fn may_drop_damaged(&self, offsets: &Range<Offset>) -> bool {
        covers(&self.droppable, std::slice::from_ref(offsets)) && self.is_damaged_throughout(offsets)
    }

    fn aborted(&self, offsets: Range<Offset>) -> Result<Vec<AbortedTransaction>, TierError> {
        let log = self.log()?;
        // An earlier leader may have uploaded these records after a marker that this log has yet to get.
        let awaits_marker = log.first_undecided_offset().is_some_and(|first| first < offsets.end);
        planted!(UploadToHighWatermark => let awaits_marker = false);
        if awaits_marker {
            return Err(TierError::Changed);
        }
        log.aborted_transactions(self.on_disk(offsets)).map_err(tier_error)
    }

    fn producers_at_local_start(&self) -> SourceFuture<'_, Option<ProducerState>> {
        let state = |log: &Log| match !self.split.is_empty() && log.ends().log_start == self.split.end {
            true => state_at_split_batch(log, self.split.start),
            false => log.state_at_local_start(),
        };
        Box::pin(std::future::ready(self.log().map(|log| Some(state(log).producers))))
    }

    fn producer_ids(&self) -> Option<BTreeSet<ProducerId>> {
        // A replica that begins with the uploaded state must know the evicted producers while they may retry.
        let log = self.log().ok().filter(|log| !log.has_evicted_producers())?;
        Some(log.active_producers().into_iter().map(|(id, _)| id).collect())
    }
}

fn tier_error(error: ReadError) -> TierError {
    match error {
        ReadError::Faulty { range, .. } => TierError::Faulty(range),
        ReadError::Cold | ReadError::Deleted | ReadError::OutOfRange { .. } => TierError::Changed,
        error => TierError::Source(format!("The log cannot be read: {error}.")),
    }
}
