//! The Raft state machine's handling of snapshots: taking them, serving them, and fetching them from the leader.
use env::Instant;
use protocol::ErrorCode;
use record::{LeaderEpoch, Offset, OffsetAndEpoch};

use super::request_tracker::Peer;
use super::responses::NextRequest;
use super::{Anomaly, Download, Effect, EpochState, RECOVERY_EPOCH_GAP, RaftStateMachine, Token};
use crate::kraft::message::{FetchSnapshot, ResponseBody};
use crate::kraft::replica::ReplicaKey;
use crate::kraft::voters::{VoterChange, VoterSet};

/// The previous snapshot and the log after it are kept too, so that a slightly lagging follower needs no snapshot.
const SNAPSHOTS_KEPT: usize = 2;

/// The `kraft.version` and the voter set that a snapshot stores.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct SnapshotVoters {
    pub kraft_version: i16,
    pub voters: Option<VoterSet>,
}

impl RaftStateMachine {
    /// The voter state to store in a snapshot with this id. Returns `None` if the offset is not committed, or is not
    /// beyond the last intact snapshot.
    pub fn may_snapshot(&self, id: OffsetAndEpoch) -> Option<SnapshotVoters> {
        let is_newer = self.log.snapshots.last().is_none_or(|newest| *newest < id);
        let is_wanted = is_newer || self.damaged_snapshot == Some(id);
        if id.offset > self.committed || !is_wanted || !self.log.holds(id) {
            return None;
        }
        let (kraft_version, voters) = self.voters.below(id.offset);
        Some(SnapshotVoters { kraft_version, voters })
    }

    /// Registers a local snapshot that has become durable, and deletes older snapshots and records.
    pub fn snapshot_taken(&mut self, id: OffsetAndEpoch, now: Instant) {
        if id.offset <= self.log.start || !self.log.holds(id) {
            return; // The log was reset to a later snapshot meanwhile.
        }
        self.log.snapshots.insert(id);
        self.damaged_snapshot.take_if(|damaged| *damaged == id);
        let oldest = self.log.snapshots.iter().rev().nth(SNAPSHOTS_KEPT - 1).copied();
        // Records that a majority has committed may not be synced here yet.
        let may_go = |oldest: &OffsetAndEpoch| oldest.offset > self.log.start && oldest.offset <= self.log.durable_end;
        if let Some(oldest) = oldest.filter(may_go) {
            self.log.advance_log_start(oldest);
            self.voters.advance_log_start(oldest.offset);
            self.effects.push(Effect::AdvanceLogStart { snapshot: oldest });
        }
        self.poll(now);
    }

    /// Marks a snapshot as corrupt, so that it is not sent to followers. Returns whether they can catch up without it,
    /// from the log or from another snapshot.
    pub fn snapshot_damaged(&mut self, id: OffsetAndEpoch) -> bool {
        let is_needed = self.log.start > Offset::ZERO && self.log.snapshots.iter().all(|other| *other == id);
        if is_needed {
            self.damaged_snapshot = Some(id);
        } else {
            self.log.snapshots.remove(&id);
        }
        !is_needed
    }

    /// Whether the only snapshot of the records before the log's start is damaged.
    pub fn lacks_snapshot(&self) -> bool {
        self.damaged_snapshot.is_some_and(|id| self.log.snapshots.last() == Some(&id))
    }

    /// Handles a FetchSnapshot request. The request handler then adds the bytes to the response, or an error if the
    /// position is out of range.
    pub(super) fn fetch_snapshot(
        &mut self,
        token: Token,
        from: ReplicaKey,
        epoch: LeaderEpoch,
        fetch: FetchSnapshot,
        now: Instant,
    ) {
        let error = self.check_leads(epoch);
        if error != ErrorCode::None {
            return self.respond(token, self.response_for(from, error, ResponseBody::Nothing));
        }
        if let EpochState::Leader(leading) = &mut self.state {
            leading.heard_from(from, now);
        }
        let FetchSnapshot { id, position } = fetch;
        let error = match () {
            () if !self.log.snapshots.contains(&id) => ErrorCode::SnapshotNotFound,
            () if position < 0 => ErrorCode::PositionOutOfRange,
            () => ErrorCode::None,
        };
        self.respond(token, self.response_for(from, error, ResponseBody::Snapshot { id, position, size_bytes: 0 }));
    }

    /// Starts to download the snapshot that the leader has named in a Fetch response. Returns false if it is invalid.
    pub(super) fn begin_download(&mut self, id: OffsetAndEpoch) -> bool {
        if !self.is_log_empty() && id.epoch.0.saturating_sub(self.log.last_epoch().0) > RECOVERY_EPOCH_GAP / 2 {
            // The cluster was recovered, and its snapshot could make topics of this log look deleted. Marking this log
            // as suspect also keeps the voters from before the recovery from forming a second quorum.
            self.is_suspect = true;
            self.save();
            self.duplicate_check.displace();
            self.report_anomaly(Anomaly::Recovered);
            return false;
        }
        if id.offset < self.committed || id.offset.is_none() || id.epoch.is_none() || id.epoch > self.epoch {
            self.report_anomaly(Anomaly::TruncationBelowCommitted { to: id.offset, committed: self.committed });
            return false;
        }
        if self.is_log_empty() {
            self.begin_log();
        }
        if self.log.snapshots.contains(&id) && self.damaged_snapshot != Some(id) {
            // This replica already has the snapshot, so it only resets its log.
            self.log.reset(id);
            self.truncations += 1;
            self.voters.truncate(id.offset);
            self.effects.push(Effect::Reset { to: Some(id) });
            return true;
        }
        if let EpochState::Follower(follower) = &mut self.state {
            follower.download = Some(Download { id, position: 0, is_storing: false });
        }
        true
    }

    pub(super) fn drop_download(&mut self) {
        if let EpochState::Follower(follower) = &mut self.state
            && let Some(download) = follower.download.take()
        {
            self.effects.push(Effect::DropDownload { snapshot: download.id });
        }
    }

    /// Validates a fetched snapshot chunk, and emits the effect that writes it to disk.
    pub(super) fn handle_snapshot_chunk(
        &mut self,
        id: OffsetAndEpoch,
        position: i64,
        size_bytes: i64,
        now: Instant,
    ) -> NextRequest {
        let is_next = self.download().is_some_and(|known| known.id == id && known.position == position);
        if !is_next || position >= size_bytes {
            self.report_anomaly(Anomaly::BadSnapshotChunk { snapshot: id, position });
            self.drop_download();
            return NextRequest::AfterBackoff;
        }
        self.download().expect("checked above").is_storing = true;
        self.effects.push(Effect::StoreChunk { snapshot: id, position, size_bytes });
        self.reset_fetch_timeout(now);
        NextRequest::Now
    }

    /// Continues the download at `position`, after the previous chunk has been written.
    pub fn chunk_stored(&mut self, snapshot: OffsetAndEpoch, position: i64, now: Instant) {
        if let Some(download) = self.download().filter(|download| download.id == snapshot) {
            (download.position, download.is_storing) = (position, false);
        }
        self.poll(now);
    }

    /// Ends a download that this node's disk has refused. The next one begins after a backoff.
    pub fn snapshot_not_stored(&mut self, id: OffsetAndEpoch, now: Instant) {
        if self.download().is_some_and(|download| download.id == id) {
            self.drop_download();
            let leader = self.leader.as_ref().expect("a follower has a leader").id;
            self.peers.delay(Peer::Replica(leader), now + self.config.timing.fetch_timeout / 4);
        }
        self.poll(now);
    }

    /// Completes a snapshot download, and resets the log to the snapshot. `voters` is `None` if the snapshot is
    /// corrupt.
    pub fn snapshot_stored(&mut self, id: OffsetAndEpoch, voters: Option<SnapshotVoters>, now: Instant) {
        let is_wanted = self.download().is_some_and(|download| download.id == id);
        match voters {
            Some(voters) if is_wanted && id.offset >= self.committed => {
                if let EpochState::Follower(follower) = &mut self.state {
                    follower.download = None;
                }
                let version = (voters.kraft_version > 0).then_some(VoterChange::KRaftVersion(voters.kraft_version));
                let changes: Vec<_> = version.into_iter().chain(voters.voters.map(VoterChange::Voters)).collect();
                self.log.reset(id);
                self.damaged_snapshot = None;
                self.truncations += 1;
                self.voters.reset(id.offset - 1, &changes);
                self.apply_static_voters();
                self.effects.push(Effect::Reset { to: Some(id) });
                self.learn_committed(id.offset);
                self.reset_fetch_timeout(now);
                self.note_cluster();
                self.maybe_trust();
            }
            Some(_) => self.effects.push(Effect::DropDownload { snapshot: id }),
            None if is_wanted => {
                self.report_anomaly(Anomaly::BadSnapshotChunk { snapshot: id, position: 0 });
                self.drop_download();
            }
            None => {}
        }
        self.poll(now);
    }
}
