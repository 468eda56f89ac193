//! Requests of other nodes, typed as they come from the server. The machine answers each; the records or the bytes of a
//! snapshot that an answer names are read here.
use bytes::{Bytes, BytesMut};
use protocol::ErrorCode;
use protocol::add_raft_voter_request::AddRaftVoterRequest;
use protocol::add_raft_voter_response::AddRaftVoterResponse;
use protocol::begin_quorum_epoch_request::BeginQuorumEpochRequest;
use protocol::begin_quorum_epoch_response::BeginQuorumEpochResponse;
use protocol::describe_quorum_request::DescribeQuorumRequest;
use protocol::describe_quorum_response::DescribeQuorumResponse;
use protocol::end_quorum_epoch_request::EndQuorumEpochRequest;
use protocol::end_quorum_epoch_response::EndQuorumEpochResponse;
use protocol::fetch_request::FetchRequest;
use protocol::fetch_response::FetchResponse;
use protocol::fetch_snapshot_request::FetchSnapshotRequest;
use protocol::fetch_snapshot_response::FetchSnapshotResponse;
use protocol::remove_raft_voter_request::RemoveRaftVoterRequest;
use protocol::remove_raft_voter_response::RemoveRaftVoterResponse;
use protocol::update_raft_voter_request::UpdateRaftVoterRequest;
use protocol::update_raft_voter_response::UpdateRaftVoterResponse;
use protocol::vote_request::VoteRequest;
use protocol::vote_response::VoteResponse;
use record::OffsetAndEpoch;
use tokio::sync::oneshot;

use super::Quorum;
use super::queued_effect::AtHand;
use crate::kraft::message::{AnswerBody, FetchOutcome, Identity, QuorumAnswer, QuorumRequest};
use crate::kraft::store::{BATCH_BYTES_MAX, is_damage};
use crate::kraft::wire::inbound::{self, Through, WallClock};

impl Quorum {
    /// While the quorum closes, the answer is that the broker is not available, as Kafka's is.
    async fn ask(&self, request: QuorumRequest) -> QuorumAnswer {
        self.core.ask(request).await.unwrap_or(QuorumAnswer::Refused(ErrorCode::BrokerNotAvailable))
    }

    pub async fn vote(&self, request: &VoteRequest, through: Through<'_>) -> VoteResponse {
        inbound::voted(self.ask(inbound::vote(request)).await, through)
    }

    pub async fn begin_quorum_epoch(
        &self,
        request: &BeginQuorumEpochRequest,
        through: Through<'_>,
    ) -> BeginQuorumEpochResponse {
        inbound::begun(self.ask(inbound::begin_epoch(request)).await, through)
    }

    pub async fn end_quorum_epoch(
        &self,
        request: &EndQuorumEpochRequest,
        through: Through<'_>,
    ) -> EndQuorumEpochResponse {
        inbound::ended(self.ask(inbound::end_epoch(request)).await, through)
    }

    /// May take as long as the request allows, if there is nothing new.
    pub async fn fetch(&self, request: &FetchRequest, through: Through<'_>) -> FetchResponse {
        let answer = self.ask(inbound::fetch(request, through.version)).await;
        let QuorumAnswer::Told { error: ErrorCode::None, epoch, reply: AnswerBody::Fetched { found, .. }, .. } =
            &answer
        else {
            return inbound::fetched(answer, Bytes::new(), through);
        };
        let FetchOutcome::Records { from } = *found else { return inbound::fetched(answer, Bytes::new(), through) };
        let bytes_max = usize::try_from(request.max_bytes).unwrap_or(0).min(BATCH_BYTES_MAX);
        let up_to = self.core.state.lock().machine.log().end;
        let read = self.core.store.read(from, bytes_max, up_to).await;
        // During the read this node may have lost its leadership, and its log may have been cut.
        if !self.core.leads_in(*epoch) {
            return inbound::fetched(QuorumAnswer::Refused(ErrorCode::BrokerNotAvailable), Bytes::new(), through);
        }
        match read {
            Ok(batches) => inbound::fetched(answer, joined(batches), through),
            Err(error) => {
                self.core.warn(&format!("the metadata log cannot be read for a follower at offset {from}: {error}"));
                inbound::fetched(QuorumAnswer::Refused(ErrorCode::UnknownServerError), Bytes::new(), through)
            }
        }
    }

    pub async fn fetch_snapshot(&self, request: &FetchSnapshotRequest, through: Through<'_>) -> FetchSnapshotResponse {
        let mut answer = self.ask(inbound::fetch_snapshot(request)).await;
        let mut bytes = Bytes::new();
        if let QuorumAnswer::Told { error, reply: AnswerBody::Snapshot { id, position, size_bytes }, .. } = &mut answer
            && *error == ErrorCode::None
        {
            let bytes_max = usize::try_from(request.max_bytes).unwrap_or(0).min(BATCH_BYTES_MAX);
            match self.read_snapshot(*id, *position as u64, bytes_max).await {
                Ok(Some((read, size))) if (*position as u64) < size => (bytes, *size_bytes) = (read, size as i64),
                Ok(Some(_)) => *error = ErrorCode::PositionOutOfRange,
                Ok(None) => *error = ErrorCode::SnapshotNotFound,
                Err(trouble) => {
                    self.core
                        .warn(&format!("no follower gets the metadata's snapshot at offset {}: {trouble}", id.offset));
                    let damaged = Some(*id).filter(|_| is_damage(&trouble));
                    let can_do_without = damaged.is_some_and(|id| {
                        self.core.event(AtHand::default(), |machine, _| machine.snapshot_damaged(id))
                    });
                    match can_do_without {
                        true => *error = ErrorCode::SnapshotNotFound,
                        false => answer = QuorumAnswer::Refused(ErrorCode::UnknownServerError),
                    }
                }
            }
        }
        inbound::snapshot_fetched(answer, bytes, through)
    }

    async fn read_snapshot(
        &self,
        id: OffsetAndEpoch,
        position: u64,
        bytes_max: usize,
    ) -> std::io::Result<Option<(Bytes, u64)>> {
        let (answer, read) = oneshot::channel();
        let files = self.core.store.snapshots.clone();
        let mut answer = Some(answer);
        self.core.store.hands.give(move || {
            if let Some(answer) = answer.take() {
                let _ = answer.send(files.read(id, position, bytes_max)); // Whoever asked may be gone.
            }
            true
        });
        read.await.unwrap_or_else(|_| Err(std::io::ErrorKind::Interrupted.into()))
    }

    pub async fn add_raft_voter(&self, request: &AddRaftVoterRequest) -> AddRaftVoterResponse {
        inbound::voter_added(self.ask(inbound::add_voter(request)).await)
    }

    pub async fn remove_raft_voter(&self, request: &RemoveRaftVoterRequest) -> RemoveRaftVoterResponse {
        inbound::voter_removed(self.ask(inbound::remove_voter(request)).await)
    }

    pub async fn update_raft_voter(
        &self,
        request: &UpdateRaftVoterRequest,
        through: Through<'_>,
    ) -> UpdateRaftVoterResponse {
        inbound::voter_updated(self.ask(inbound::update_voter(request)).await, through)
    }

    /// Only the leader knows how far the others are.
    pub fn describe_quorum(&self, request: &DescribeQuorumRequest, through: Through<'_>) -> DescribeQuorumResponse {
        if !inbound::is_our_partition(request) {
            return inbound::unknown_partitions(request);
        }
        let version = through.version;
        let clock = &self.core.env.clock;
        let (description, identity, now) =
            self.core.event(AtHand::default(), |machine, now| (machine.describe(now), machine.identity(), now));
        // The node's next process may ask before this one has ended, and must not think that this one goes on.
        let identity = if self.core.is_running() {
            identity
        } else {
            Identity { own: None, process: None, seen: Vec::new(), ..identity }
        };
        match description {
            Some(description) => {
                let clock = WallClock { now, wall_ms: clock.wall_ms() };
                inbound::described(&description, self.own.id, clock, version)
            }
            None => inbound::identified(&identity, version),
        }
    }
}

fn joined(mut batches: Vec<Bytes>) -> Bytes {
    if batches.len() < 2 {
        return batches.pop().unwrap_or_default();
    }
    let mut bytes = BytesMut::with_capacity(batches.iter().map(Bytes::len).sum());
    batches.iter().for_each(|batch| bytes.extend_from_slice(batch));
    bytes.freeze()
}
