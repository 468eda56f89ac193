//! The changes of a replica's log that an election with the bucket needs, each under the lock of the replica's role.
use bytes::Bytes;
use record::{LeaderEpoch, Offset, Timestamp};
use storage::Log;
use tier::TierError;

use super::{Follower, FollowerError, Partition, Role};
use crate::bucket_election::{ElectionState, LostMarker};

impl Partition {
    /// `change` must not call this partition.
    pub(crate) fn with_election<T>(&self, change: impl FnOnce(&mut ElectionState) -> T) -> T {
        change(self.election.lock().get_or_insert_default())
    }

    /// The leader epoch of the election that follows a download, if the replica has completed one in `epoch`.
    pub(crate) fn election_after_download(&self, epoch: LeaderEpoch) -> Option<LeaderEpoch> {
        let (downloaded_in, next) = self.election.lock().as_ref()?.download_epochs?;
        (downloaded_in == epoch).then_some(next)
    }

    /// A producer must not continue a transaction whose marker is lost, so a new leader writes such markers before any
    /// other batch. If that fails, its search for lost markers finds them again.
    pub(super) fn append_first_markers(&self, log: &Log, epoch: LeaderEpoch) {
        let markers = self.election.lock().as_mut().map(|election| std::mem::take(&mut election.markers));
        // A mirror gets the markers from its source.
        let may_append = !self.is_paused() && !self.link_role().is_mirror();
        if let Some(markers) = markers.filter(|markers| !markers.is_empty() && may_append) {
            drop(LostMarker::append_all(&markers, log, epoch));
        }
    }

    pub(crate) fn append_lost_markers(&self, epoch: LeaderEpoch, markers: &[LostMarker]) -> Result<(), TierError> {
        let role = self.role.lock();
        if self.is_paused() || !matches!(&*role, Role::Leader(leader) if leader.epoch() == epoch) {
            return Err(TierError::Changed);
        }
        if self.link_role().is_mirror() {
            return Ok(());
        }
        let appended = LostMarker::append_all(markers, &self.log(), epoch);
        drop(role);
        self.watch.appended();
        self.safe_end_advanced();
        appended
    }

    /// Unlike fetched batches, these may have any leader epoch, since the metadata may be older than the bucket.
    pub(crate) fn append_from_backup(
        &self,
        epoch: LeaderEpoch,
        batches: &Bytes,
        now: Timestamp,
    ) -> Result<(), FollowerError> {
        self.while_leaderless(epoch, &|log| log.append_as_follower(batches, now).map(drop))
    }

    /// Marks a downloaded backup as committed, and so as complete.
    pub(crate) fn finish_backup(&self, epoch: LeaderEpoch, end: Offset, start: Offset) -> Result<(), FollowerError> {
        self.while_leaderless(epoch, &|log| {
            log.learn_high_watermark(end);
            drop(log.advance_log_start(start));
            Ok(())
        })
    }

    fn while_leaderless(
        &self,
        epoch: LeaderEpoch,
        change: &dyn Fn(&Log) -> Result<(), storage::AppendError>,
    ) -> Result<(), FollowerError> {
        match &*self.role.lock() {
            Role::Follower(Follower { leader: None, epoch: own, .. }) if *own == epoch && !self.is_paused() => {
                change(&self.log()).map_err(FollowerError::Append)
            }
            _ => Err(FollowerError::StaleResponse),
        }
    }
}
