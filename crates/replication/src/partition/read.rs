//! Reads of records and offsets. The rules are those of Kafka's `Partition.fetchRecords`.
use std::sync::Arc;

use bytes::Bytes;
use planted_bugs::planted;
use record::{BrokerId, LeaderEpoch, Offset, Timestamp};
use storage::producer_state::AbortedTransaction;
use storage::{FileSlice, Log, Read, Slice, TimestampOffset};

use super::{LeaderHorizon, Location, Partition, Role};
use crate::leader::{EpochError, FollowerFetch};
use crate::read_timeout::ReadTimeout;

/// The reason why a read of records or offsets fails.
#[derive(Debug)]
pub enum ReadError {
    FencedLeaderEpoch,
    Log(storage::ReadError),
    /// A follower has fetched records that are only in the bucket.
    MovedToTier,
    NotLeader,
    /// The fetching broker is not a replica of this partition.
    NotReplica,
    UnknownLeaderEpoch,
}

/// The fetch isolation, which decides up to which offset a client may read.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Visibility {
    /// A `read_committed` consumer reads up to the last stable offset.
    Committed,
    /// A `read_uncommitted` consumer reads up to the high watermark.
    Uncommitted,
    /// Kafka's debugging consumer (replica id -2) reads up to the log end offset.
    Debugging,
    /// A follower reads up to the log end offset.
    Replica(BrokerId),
}

/// The role in which a replica serves a read.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ReadRole {
    /// Only consumers read from followers (KIP-392).
    Follower,
    Leader,
}

pub struct Fetch {
    pub from: Offset,
    pub bytes_max: usize,
    /// The first batch is returned even if it exceeds `bytes_max`.
    pub minimum_one: bool,
    pub visibility: Visibility,
    pub leader_epoch: Option<LeaderEpoch>,
    /// The leader epoch of the last record that the client has fetched (KIP-595).
    pub last_fetched_epoch: Option<LeaderEpoch>,
}

#[derive(Default)]
pub struct Fetched {
    pub slices: Vec<Slice>,
    pub size_bytes: usize,
    /// If there are slices, no batch in them extends beyond this offset.
    pub end: Offset,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start: Offset,
    pub log_end: Offset,
    /// The leader epoch in which the fetch offset was checked against the log.
    pub leader_epoch: LeaderEpoch,
    /// For a `read_committed` consumer, the aborted transactions that overlap the returned records.
    pub aborted: Option<Vec<AbortedTransaction>>,
    /// The diverging epoch and its end offset, if the client must truncate its log.
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// The log's removal horizon, if a follower has read records from below it.
    pub removal_horizon: Option<LeaderHorizon>,
    /// Whether there are no slices because the [`ReadTimeout`] has expired. Nothing announces when a read works again.
    pub has_timed_out: bool,
    /// Whether there are no slices because the records have yet to come from the bucket. The watches announce that.
    pub awaits_download: bool,
}

/// A consistent snapshot of a replica's offsets.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaEnds {
    /// The start of the partition. Only the bucket has the records from there to `local_start`.
    pub log_start: Offset,
    pub local_start: Offset,
    pub log_end: Offset,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub epoch: LeaderEpoch,
    /// The start offset of the current leader epoch. A follower does not know it, and has 0.
    pub epoch_start: Offset,
}

impl ReplicaEnds {
    #[inline]
    pub(super) fn of(log: &Log, high_watermark: Offset, epoch: LeaderEpoch, epoch_start: Offset) -> Self {
        let ends = log.ends();
        let high_watermark = high_watermark.max(ends.log_start);
        let last_stable_offset = log.stable_limit().map_or(high_watermark, |first| first.min(high_watermark));
        Self {
            log_start: ends.tiered_start,
            local_start: ends.log_start,
            log_end: ends.log_end,
            high_watermark,
            // A transaction that began below the local start holds the last stable offset like any other.
            last_stable_offset: last_stable_offset.max(ends.tiered_start),
            epoch,
            epoch_start,
        }
    }

    /// Whether the high watermark may be returned as the latest offset. Until it reaches the start of the leader epoch,
    /// clients may have seen a higher one from the previous leader (KIP-207).
    pub fn is_high_watermark_current(&self) -> bool {
        self.high_watermark >= self.epoch_start
    }
}

impl Partition {
    /// Reads records on the leader, however long its disk or the bucket takes.
    pub fn read(&self, fetch: &Fetch) -> impl Future<Output = Result<Fetched, ReadError>> {
        self.read_as(ReadRole::Leader, fetch, None)
    }

    pub async fn read_as(
        &self,
        role: ReadRole,
        fetch: &Fetch,
        timeout: Option<&ReadTimeout>,
    ) -> Result<Fetched, ReadError> {
        loop {
            let location = self.location();
            match self.read_at(&location, role, fetch, timeout).await {
                // The replica has moved to another directory during the read.
                Err(ReadError::Log(storage::ReadError::Deleted)) if !Arc::ptr_eq(&location, &self.location.load()) => {
                    continue;
                }
                Ok(Fetched { awaits_download: true, .. }) if timeout.is_none() => {}
                read => return read,
            }
            // This rare path is boxed to keep the future of a Fetch small.
            Box::pin(self.until_downloaded(fetch.from)).await;
        }
    }

    /// A trim removes the leader epochs that would show where a follower has diverged below the new start. That follower
    /// normally deletes those records, but a restore keeps it from taking the start. So it must begin again without them.
    #[cold]
    fn check_records_below_local_start(
        &self,
        follower: BrokerId,
        last_epoch: LeaderEpoch,
        ends: &ReplicaEnds,
    ) -> Result<(), ReadError> {
        let is_lowered = ends.log_start < ends.local_start;
        let is_unchecked = (is_lowered || self.is_restoring())
            && self.standing_outside_isr(follower, ends.local_start).is_some()
            && self.log().epochs().earliest().is_some_and(|earliest| last_epoch < earliest.epoch);
        match (is_unchecked, is_lowered) {
            (false, _) => Ok(()),
            (true, false) => Err(out_of_range(ends)),
            (true, true) => Err(ReadError::MovedToTier),
        }
    }

    async fn read_at(
        &self,
        location: &Location,
        role: ReadRole,
        fetch: &Fetch,
        timeout: Option<&ReadTimeout>,
    ) -> Result<Fetched, ReadError> {
        let ends = self.ends_as(role, fetch.leader_epoch)?;
        let mut fetched = Fetched {
            high_watermark: ends.high_watermark,
            last_stable_offset: ends.last_stable_offset,
            log_start: ends.log_start,
            log_end: ends.log_end,
            leader_epoch: ends.epoch,
            aborted: (fetch.visibility == Visibility::Committed).then(Vec::new),
            ..Fetched::default()
        };
        let last_fetched_epoch = fetch.last_fetched_epoch;
        planted!(SkipDivergenceCheck => let last_fetched_epoch = None);
        if let Some(epoch) = last_fetched_epoch {
            let (ours, end) = self.location.load().log.end_offset_for_epoch(epoch).ok_or(out_of_range(&ends))?;
            if fetch.from < ends.log_start {
                // A fetch offset below the log start is not reported as divergence, which would make a follower
                // truncate needlessly.
                return Err(out_of_range(&ends));
            }
            if ours < epoch || end < fetch.from {
                planted!(CountDivergingFetch => if let Visibility::Replica(follower) = fetch.visibility {
                    let (ReplicaEnds { log_start, log_end, .. }, from, at) = (ends, fetch.from, env::Instant(0));
                    let (broker_epoch, leader_epoch) = (-1, ends.epoch);
                    let counted = FollowerFetch { follower, broker_epoch, leader_epoch, from, log_start, log_end, at };
                    self.follower_fetched(&counted);
                });
                fetched.diverging = Some((ours, end));
                return Ok(fetched);
            }
            if fetch.from == ends.local_start
                && let Visibility::Replica(follower) = fetch.visibility
            {
                self.check_records_below_local_start(follower, epoch, &ends)?;
            }
        }
        let up_to = self.visible_end(&ends, fetch.visibility).map_err(|error| match error {
            // A follower that sends a leader epoch may know of a reassignment that this broker does not
            // (`followerReplicaOrThrow`).
            ReadError::NotReplica if fetch.leader_epoch.is_some() => ReadError::UnknownLeaderEpoch,
            error => error,
        })?;
        // A consumer that has come from the source of a mirror may be ahead of it, and must not reset its position.
        let may_be_ahead = || self.link_role().is_mirror() && !matches!(fetch.visibility, Visibility::Replica(_));
        if fetch.from < ends.log_start || fetch.from > ends.log_end && !may_be_ahead() {
            return Err(out_of_range(&ends));
        }
        let has_room = fetch.minimum_one || fetch.bytes_max > 0;
        // A fetch between the last visible offset and the log end offset returns no records and no error.
        if fetch.from < up_to && has_room {
            let before = match fetch.visibility {
                Visibility::Replica(follower) => Some((follower, location.log.removal_horizon())),
                _ => None,
            };
            let rewrites = fetched.aborted.is_some().then(|| location.log.rewrites());
            let read = match location.log.read(fetch.from, fetch.bytes_max, up_to, fetch.minimum_one) {
                // This rare path is boxed to keep the future of a Fetch small.
                Err(storage::ReadError::Cold) => Box::pin(find_cold(location, fetch, up_to, timeout)).await,
                Ok(read) if timeout.is_some_and(|timeout| cannot_be_loaded(&read, location, timeout)) => None,
                read => Some(read.map_err(ReadError::Log)),
            };
            let read = match read {
                Some(Ok(read)) => read,
                Some(Err(error)) => return self.fetch_remote(error, role, fetch, up_to, fetched),
                None => return Ok(Fetched { has_timed_out: true, ..fetched }),
            };
            // In an empty read, `end` is only the next offset after a gap, and may exceed the last visible offset.
            assert!(read.size_bytes == 0 || read.end <= up_to, "a read stays below the fetch isolation's limit");
            if let Some((follower, before)) = before {
                fetched.removal_horizon = self.horizon_for(follower, fetch.from, &location.log, &ends);
                if fetched.removal_horizon.as_ref().is_some_and(|after| after.horizon != before) {
                    // The cleaner has replaced segments during the read, so the records may belong to either horizon.
                    return Ok(fetched);
                }
            }
            if let Some(rewrites) = rewrites.filter(|_| read.size_bytes > 0) {
                match location.log.aborted_unless_rewritten(fetch.from..read.end, rewrites) {
                    Ok(Some(aborted)) => fetched.aborted = Some(aborted),
                    Ok(None) => return Ok(fetched),
                    Err(error) => return self.fetch_remote(ReadError::Log(error), role, fetch, up_to, fetched),
                }
            }
            fetched.size_bytes = read.size_bytes;
            fetched.end = read.end;
            fetched.slices = read.slices;
        }
        Ok(fetched)
    }

    /// Returns the leader's offsets, if this broker is the leader and `leader_epoch` is current.
    pub fn ends(&self, leader_epoch: Option<LeaderEpoch>) -> Result<ReplicaEnds, ReadError> {
        if self.is_offline() {
            return Err(ReadError::Log(storage::ReadError::Offline));
        }
        let role = self.role.lock();
        let Role::Leader(leader) = &*role else { return Err(ReadError::NotLeader) };
        leader.check_epoch(leader_epoch).map_err(ReadError::from)?;
        Ok(ReplicaEnds::of(&self.location.load().log, leader.high_watermark(), leader.epoch(), leader.epoch_start()))
    }

    /// Returns the offsets of this replica, if it has that role and `leader_epoch` is current.
    #[inline]
    pub fn ends_as(&self, role: ReadRole, leader_epoch: Option<LeaderEpoch>) -> Result<ReplicaEnds, ReadError> {
        match role {
            ReadRole::Follower => self.follower_ends(leader_epoch),
            ReadRole::Leader => self.ends(leader_epoch),
        }
    }

    /// Returns the offset up to which a client with this isolation may read.
    pub fn visible_end(&self, ends: &ReplicaEnds, visibility: Visibility) -> Result<Offset, ReadError> {
        match visibility {
            Visibility::Committed => Ok(ends.last_stable_offset),
            Visibility::Uncommitted => Ok(ends.high_watermark),
            Visibility::Debugging => Ok(ends.log_end),
            Visibility::Replica(id) => match &*self.role.lock() {
                Role::Leader(leader) if leader.has_replica(id) => Ok(ends.log_end),
                _ => Err(ReadError::NotReplica),
            },
        }
    }

    /// Finds the first record below `up_to` whose timestamp is at least `timestamp`, in the bucket and on the disk.
    pub async fn offset_for_timestamp(
        &self,
        timestamp: Timestamp,
        up_to: Offset,
    ) -> Result<Option<TimestampOffset>, ReadError> {
        let mut searched_end = Offset::ZERO;
        loop {
            let log = self.log();
            let ends = log.ends();
            let remote = ends.tiered_start.max(searched_end)..ends.log_start;
            if !remote.is_empty()
                && let Some(found) = Box::pin(self.remote_offset_for_timestamp(timestamp, remote)).await?
            {
                return Ok(Some(found).filter(|found| found.offset < up_to));
            }
            searched_end = ends.log_start;
            let found = ticket(log.offset_for_timestamp(timestamp, up_to)).await;
            // Segments that have left the disk meanwhile were searched in neither place.
            let ends = log.ends();
            if ends.log_start <= ends.tiered_start.max(searched_end) {
                return found;
            }
        }
    }

    /// As in Kafka, only the records on the disk count.
    pub async fn offset_of_max_timestamp(&self, up_to: Offset) -> Result<Option<TimestampOffset>, ReadError> {
        let found = self.log().offset_of_max_timestamp(up_to);
        ticket(found).await
    }

    /// OffsetForLeaderEpoch: returns the largest known epoch that is at most `epoch`, and its end offset.
    pub fn end_offset_for_epoch(
        &self,
        current: Option<LeaderEpoch>,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, ReadError> {
        self.ends(current)?;
        Ok(self.location.load().log.end_offset_for_epoch(epoch))
    }

    /// Like [`Self::end_offset_for_epoch`], for a client, which may have come from the source of a link.
    pub fn end_offset_for_client_epoch(
        &self,
        current: Option<LeaderEpoch>,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, ReadError> {
        let local = self.end_offset_for_epoch(current, epoch)?;
        Ok(self.end_offset_for_foreign_epoch(epoch).map(|end| (epoch, end)).or(local))
    }

    /// Reads a range of a segment that is not in the page cache, and checks its batches, on a thread of its own.
    pub async fn read_cold(&self, slice: FileSlice) -> Result<Bytes, storage::ReadError> {
        let read = self.location.load().directory.read_slice_cold(slice);
        read.await.unwrap_or(Err(storage::ReadError::Offline))
    }
}

/// Reads on the disk reader thread. Returns `None` if the timeout expires.
async fn find_cold(
    location: &Location,
    fetch: &Fetch,
    up_to: Offset,
    timeout: Option<&ReadTimeout>,
) -> Option<Result<Read, ReadError>> {
    let (Location { directory, log }, &Fetch { from, bytes_max, minimum_one, .. }) = (location, fetch);
    let found = async { ticket(directory.find_cold(log, from, bytes_max, up_to, minimum_one)).await };
    match timeout {
        Some(timeout) => timeout.run(directory, found).await,
        None => Some(found.await),
    }
}

/// Whether the batches that were found need the disk reader, and its timeout has expired. A Fetch that counted them
/// towards `min_bytes` would return at once and without records, again and again.
fn cannot_be_loaded(read: &Read, location: &Location, timeout: &ReadTimeout) -> bool {
    matches!(read.slices.first(), Some(Slice::File(slice)) if timeout.has_expired(&location.directory) && !slice.may_be_sent())
}

fn out_of_range(ends: &ReplicaEnds) -> ReadError {
    ReadError::Log(storage::ReadError::OutOfRange { log_start: ends.log_start, log_end: ends.log_end })
}

/// Awaits the result of a storage thread. A closed channel means that the log directory has gone offline.
async fn ticket<T>(ticket: storage::Ticket<Result<T, storage::ReadError>>) -> Result<T, ReadError> {
    ticket.await.unwrap_or(Err(storage::ReadError::Offline)).map_err(ReadError::Log)
}

impl From<EpochError> for ReadError {
    fn from(error: EpochError) -> Self {
        match error {
            EpochError::Fenced => Self::FencedLeaderEpoch,
            EpochError::Unknown => Self::UnknownLeaderEpoch,
        }
    }
}
