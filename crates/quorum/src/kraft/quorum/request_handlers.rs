//! The handlers of the KRaft APIs. The Raft state machine decides on each response, and the handlers read the records
//! or snapshot bytes that it refers to.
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
use record::{Batches, Offset, OffsetAndEpoch};

use super::Quorum;
use super::queued_io_action::EventPayload;
use crate::kraft::message::{Fetch, FetchOutcome, Identity, QuorumRequest, QuorumResponse, RequestBody, ResponseBody};
use crate::kraft::state_machine::LEADER_LACKS_COMMITTED;
use crate::kraft::store::{BATCH_BYTES_MAX, is_damage};
use crate::kraft::wire::inbound::{self, RequestContext, WallClock};

impl Quorum {
    /// Passes a request to the state machine. During shutdown the response is BROKER_NOT_AVAILABLE, as in Kafka.
    async fn handle_request(&self, request: QuorumRequest) -> QuorumResponse {
        self.driver.handle_request(request).await.unwrap_or(QuorumResponse::Error(ErrorCode::BrokerNotAvailable))
    }

    pub async fn vote(&self, request: &VoteRequest, context: RequestContext<'_>) -> VoteResponse {
        inbound::vote_response(self.handle_request(inbound::vote(request)).await, context)
    }

    pub async fn begin_quorum_epoch(
        &self,
        request: &BeginQuorumEpochRequest,
        context: RequestContext<'_>,
    ) -> BeginQuorumEpochResponse {
        inbound::begin_epoch_response(self.handle_request(inbound::begin_epoch(request)).await, context)
    }

    pub async fn end_quorum_epoch(
        &self,
        request: &EndQuorumEpochRequest,
        context: RequestContext<'_>,
    ) -> EndQuorumEpochResponse {
        inbound::end_epoch_response(self.handle_request(inbound::end_epoch(request)).await, context)
    }

    /// Handles a Fetch of the metadata log. If there is nothing new, it waits for up to the request's `max_wait_ms`.
    pub async fn fetch(&self, request: &FetchRequest, context: RequestContext<'_>) -> FetchResponse {
        let decoded = inbound::fetch(request, context.version);
        let without_records = |response| inbound::fetch_response(response, Bytes::new(), context);
        if self.has_other_last_batch(&decoded).await {
            return without_records(QuorumResponse::Error(LEADER_LACKS_COMMITTED));
        }

        let response = self.handle_request(decoded).await;
        let QuorumResponse::Partition {
            error: ErrorCode::None, epoch, body: ResponseBody::Fetched { found, .. }, ..
        } = &response
        else {
            return without_records(response);
        };
        let FetchOutcome::Records { from } = *found else { return without_records(response) };
        let bytes_max = usize::try_from(request.max_bytes).unwrap_or(0).min(BATCH_BYTES_MAX);
        let up_to = self.driver.state.lock().machine.log().end;
        let read = self.driver.store.read(from, bytes_max, up_to).await;
        // During the read, this node may have lost its leadership and truncated its log.
        if !self.driver.leads_in(*epoch) {
            return without_records(QuorumResponse::Error(ErrorCode::BrokerNotAvailable));
        }
        match read {
            Ok(batches) => inbound::fetch_response(response, joined(batches), context),
            // A snapshot has replaced these records meanwhile. The follower's next Fetch is referred to it.
            Err(storage::ReadError::OutOfRange { .. }) => without_records(response),
            Err(error) => {
                self.driver.warn(&format!("the metadata log cannot be read for a follower at offset {from}: {error}"));
                without_records(QuorumResponse::Error(ErrorCode::UnknownServerError))
            }
        }
    }

    /// Whether this leader has written another batch than the follower's last one, in the same epoch and at the same offset.
    async fn has_other_last_batch(&self, request: &QuorumRequest) -> bool {
        let RequestBody::Fetch(Fetch { offset, last_epoch, last_crc: Some(crc), .. }) = request.body else {
            return false;
        };
        if offset <= Offset::ZERO || !self.driver.leads_in(request.epoch) {
            return false;
        }

        let up_to = {
            let state = self.driver.state.lock();
            let own_id = state.machine.cluster_id();
            if request.cluster_id.as_deref().is_some_and(|id| own_id.is_none_or(|own| own[..] != *id)) {
                return false;
            }
            if let Some(own) = state.recent_batches.crc_before(OffsetAndEpoch { epoch: last_epoch, offset }) {
                return own != crc;
            }
            state.machine.log().end
        };

        let bytes = joined(self.driver.store.read(offset - 1, 1, up_to).await.unwrap_or_default());
        let own = Batches::new(&bytes).next().and_then(Result::ok);
        own.is_some_and(|own| own.partition_leader_epoch() == last_epoch && own.crc() != crc)
    }

    pub async fn fetch_snapshot(
        &self,
        request: &FetchSnapshotRequest,
        context: RequestContext<'_>,
    ) -> FetchSnapshotResponse {
        let mut response = self.handle_request(inbound::fetch_snapshot(request)).await;
        let mut bytes = Bytes::new();
        if let QuorumResponse::Partition { error, body: ResponseBody::Snapshot { id, position, size_bytes }, .. } =
            &mut response
            && *error == ErrorCode::None
        {
            let bytes_max = usize::try_from(request.max_bytes).unwrap_or(0).min(BATCH_BYTES_MAX);
            let (files, snapshot, at) = (self.driver.store.snapshots.clone(), *id, *position as u64);
            let read = self.driver.store.io_thread.call(move || files.read(snapshot, at, bytes_max));
            match read.await.unwrap_or_else(|_| Err(std::io::ErrorKind::Interrupted.into())) {
                Ok(Some((read, size))) if at < size => (bytes, *size_bytes) = (read, size as i64),
                Ok(Some(_)) => *error = ErrorCode::PositionOutOfRange,
                Ok(None) => *error = ErrorCode::SnapshotNotFound,
                Err(problem) => {
                    self.driver.warn(&format!("cannot serve the metadata snapshot at offset {}: {problem}", id.offset));
                    let damaged = is_damage(&problem).then_some(*id);
                    let can_do_without = damaged.is_some_and(|id| {
                        self.driver.event(EventPayload::default(), |machine, _| machine.snapshot_damaged(id))
                    });
                    match can_do_without {
                        true => *error = ErrorCode::SnapshotNotFound,
                        false => response = QuorumResponse::Error(ErrorCode::UnknownServerError),
                    }
                }
            }
        }
        inbound::fetch_snapshot_response(response, bytes, context)
    }

    pub async fn add_raft_voter(&self, request: &AddRaftVoterRequest) -> AddRaftVoterResponse {
        inbound::add_voter_response(self.handle_request(inbound::add_voter(request)).await)
    }

    pub async fn remove_raft_voter(&self, request: &RemoveRaftVoterRequest) -> RemoveRaftVoterResponse {
        inbound::remove_voter_response(self.handle_request(inbound::remove_voter(request)).await)
    }

    pub async fn update_raft_voter(
        &self,
        request: &UpdateRaftVoterRequest,
        context: RequestContext<'_>,
    ) -> UpdateRaftVoterResponse {
        inbound::update_voter_response(self.handle_request(inbound::update_voter(request)).await, context)
    }

    /// Handles DescribeQuorum. The leader reports each replica's progress, and other nodes only identify themselves.
    pub fn describe_quorum(
        &self,
        request: &DescribeQuorumRequest,
        context: RequestContext<'_>,
    ) -> DescribeQuorumResponse {
        if !inbound::is_our_partition(request) {
            return inbound::unknown_partitions(request);
        }
        let version = context.version;
        let clock = &self.driver.env.clock;
        let (description, identity, now) =
            self.driver.event(EventPayload::default(), |machine, now| (machine.describe(now), machine.identity(), now));
        // A stopped replica hides its identity, so that the node's next process does not take it for a duplicate.
        let identity = if self.driver.is_running() {
            identity
        } else {
            Identity { own: None, process: None, seen: Vec::new(), ..identity }
        };
        match description {
            Some(description) => {
                let clock = WallClock { now, wall_ms: clock.wall_ms() };
                inbound::describe_response(&description, self.own.id, clock, version)
            }
            None => inbound::identity_response(&identity, version),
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
