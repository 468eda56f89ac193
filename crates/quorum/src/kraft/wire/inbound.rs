//! Decodes inbound KRaft requests from Kafka's protocol, and encodes their responses. A response names a leader only
//! together with an endpoint on the requester's listener, since a Kafka node crashes otherwise.
use std::sync::Arc;

use bytes::Bytes;
use connections::Address;
use env::Instant;
use protocol::add_raft_voter_request::AddRaftVoterRequest;
use protocol::add_raft_voter_response::AddRaftVoterResponse;
use protocol::begin_quorum_epoch_request::BeginQuorumEpochRequest;
use protocol::begin_quorum_epoch_response::{self, BeginQuorumEpochResponse};
use protocol::describe_quorum_request::DescribeQuorumRequest;
use protocol::describe_quorum_response::{self, DescribeQuorumResponse};
use protocol::end_quorum_epoch_request::EndQuorumEpochRequest;
use protocol::end_quorum_epoch_response::{self, EndQuorumEpochResponse};
use protocol::fetch_request::FetchRequest;
use protocol::fetch_response::{self, FetchResponse};
use protocol::fetch_snapshot_request::FetchSnapshotRequest;
use protocol::fetch_snapshot_response::{self, FetchSnapshotResponse};
use protocol::remove_raft_voter_request::RemoveRaftVoterRequest;
use protocol::remove_raft_voter_response::RemoveRaftVoterResponse;
use protocol::update_raft_voter_request::UpdateRaftVoterRequest;
use protocol::update_raft_voter_response::{self, UpdateRaftVoterResponse};
use protocol::vote_request::VoteRequest;
use protocol::vote_response::{self, VoteResponse};
use protocol::{ErrorCode, Records, Uuid};
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch};

use super::{PARTITION, TOPIC, log_state_tagged_field, voter_of};
use crate::kraft::message::{
    Fetch, FetchOutcome, FetchSnapshot, Identity, Leader, QuorumRequest, QuorumResponse, RequestBody, ResponseBody,
};
use crate::kraft::replica::{Endpoints, ReplicaKey};
use crate::kraft::state_machine::{QuorumDescription, ReplicaDescription};
use crate::kraft::voters::Voter;

/// The listener and API version of an inbound request. They determine which leader endpoint the response carries.
#[derive(Clone, Copy, Debug)]
pub struct RequestContext<'a> {
    pub listener: &'a str,
    pub version: i16,
}

fn request(cluster_id: &Option<String>, from: (i32, Uuid), epoch: i32, body: Option<RequestBody>) -> QuorumRequest {
    QuorumRequest {
        from: ReplicaKey::new(BrokerId(from.0), from.1),
        cluster_id: cluster_id.as_deref().map(Arc::from),
        epoch: LeaderEpoch(epoch),
        // A request is invalid unless it names exactly the one metadata partition.
        body: body.unwrap_or(RequestBody::Unreadable),
    }
}

/// Returns the element of a slice that has exactly one.
fn only<T>(items: &[T]) -> Option<&T> {
    match items {
        [item] => Some(item),
        _ => None,
    }
}

/// The leader id and endpoint to put into a response. The id is -1 if the requester could not reach the leader.
fn leader_for(leader: Option<Leader>, context: RequestContext<'_>, has_endpoints_from: i16) -> (i32, Option<Address>) {
    let Some(leader) = leader else { return (-1, None) };
    if context.version < has_endpoints_from {
        // In these old versions, the requester has the voters' addresses in its static configuration.
        return (leader.id.0, None);
    }
    leader.endpoints.of(context.listener).map_or((-1, None), |address| (leader.id.0, Some(address.clone())))
}

fn code(error: ErrorCode) -> i16 {
    error.code()
}

pub fn vote(wire: &VoteRequest) -> QuorumRequest {
    let topic = only(&wire.topics).filter(|topic| topic.topic_name == TOPIC);
    let partition = topic.and_then(|topic| only(&topic.partitions)).filter(|it| it.partition_index == PARTITION);
    let Some(partition) = partition else { return request(&wire.cluster_id, (-1, Uuid::ZERO), 0, None) };
    let body = RequestBody::Vote {
        voter: voter_of(wire.voter_id, partition.voter_directory_id),
        last: OffsetAndEpoch { epoch: LeaderEpoch(partition.last_offset_epoch), offset: Offset(partition.last_offset) },
        is_pre_vote: partition.pre_vote,
    };
    let from = (partition.replica_id, partition.replica_directory_id);
    request(&wire.cluster_id, from, partition.replica_epoch, Some(body))
}

pub fn vote_response(response: QuorumResponse, context: RequestContext<'_>) -> VoteResponse {
    let QuorumResponse::Partition { error, epoch, leader, body } = response else {
        return VoteResponse { error_code: error_code_of(&response), ..Default::default() };
    };
    let (leader_id, address) = leader_for(leader, context, 1);
    let partition = vote_response::PartitionData {
        partition_index: PARTITION,
        error_code: code(error),
        leader_id,
        leader_epoch: epoch.0,
        vote_granted: body == ResponseBody::Vote { is_granted: true },
        ..Default::default()
    };
    let topic =
        vote_response::TopicData { topic_name: TOPIC.to_owned(), partitions: vec![partition], ..Default::default() };
    let endpoint = |address: Address| vote_response::NodeEndpoint {
        node_id: leader_id,
        host: address.host,
        port: address.port,
        ..Default::default()
    };
    let node_endpoints = address.into_iter().map(endpoint).collect();
    VoteResponse { topics: vec![topic], node_endpoints, ..Default::default() }
}

fn error_code_of(response: &QuorumResponse) -> i16 {
    match response {
        QuorumResponse::Error(error) => code(*error),
        _ => code(ErrorCode::UnknownServerError),
    }
}

/// Builds an endpoint with its listener name in upper case, as Kafka normalizes it.
fn endpoint(listener: &str, host: &str, port: u16) -> (String, Address) {
    (listener.to_uppercase(), Address::new(host, port))
}

pub fn begin_epoch(wire: &BeginQuorumEpochRequest) -> QuorumRequest {
    let topic = only(&wire.topics).filter(|topic| topic.topic_name == TOPIC);
    let partition = topic.and_then(|topic| only(&topic.partitions)).filter(|it| it.partition_index == PARTITION);
    let Some(partition) = partition else { return request(&wire.cluster_id, (-1, Uuid::ZERO), 0, None) };
    let endpoints = wire.leader_endpoints.iter().map(|it| endpoint(&it.name, &it.host, it.port));
    let voter = voter_of(wire.voter_id, partition.voter_directory_id);
    let body = RequestBody::BeginEpoch { voter, endpoints: Endpoints::new(endpoints) };
    request(&wire.cluster_id, (partition.leader_id, Uuid::ZERO), partition.leader_epoch, Some(body))
}

pub fn begin_epoch_response(response: QuorumResponse, context: RequestContext<'_>) -> BeginQuorumEpochResponse {
    let QuorumResponse::Partition { error, epoch, leader, .. } = response else {
        return BeginQuorumEpochResponse { error_code: error_code_of(&response), ..Default::default() };
    };
    let (leader_id, address) = leader_for(leader, context, 1);
    let partition = begin_quorum_epoch_response::PartitionData {
        partition_index: PARTITION,
        error_code: code(error),
        leader_id,
        leader_epoch: epoch.0,
        ..Default::default()
    };
    let topic = begin_quorum_epoch_response::TopicData {
        topic_name: TOPIC.to_owned(),
        partitions: vec![partition],
        ..Default::default()
    };
    let endpoint = |address: Address| begin_quorum_epoch_response::NodeEndpoint {
        node_id: leader_id,
        host: address.host,
        port: address.port,
        ..Default::default()
    };
    let node_endpoints = address.into_iter().map(endpoint).collect();
    BeginQuorumEpochResponse { topics: vec![topic], node_endpoints, ..Default::default() }
}

pub fn end_epoch(wire: &EndQuorumEpochRequest) -> QuorumRequest {
    let topic = only(&wire.topics).filter(|topic| topic.topic_name == TOPIC);
    let partition = topic.and_then(|topic| only(&topic.partitions)).filter(|it| it.partition_index == PARTITION);
    let Some(partition) = partition else { return request(&wire.cluster_id, (-1, Uuid::ZERO), 0, None) };
    let endpoints = wire.leader_endpoints.iter().map(|it| endpoint(&it.name, &it.host, it.port));
    // Version 0 of EndQuorumEpoch lists the successors by node id only.
    let by_id = partition.preferred_successors.iter().map(|id| ReplicaKey::new(BrokerId(*id), Uuid::ZERO));
    let candidates = partition.preferred_candidates.iter();
    let by_key = candidates.map(|it| ReplicaKey::new(BrokerId(it.candidate_id), it.candidate_directory_id));
    let successors = if partition.preferred_candidates.is_empty() { by_id.collect() } else { by_key.collect() };
    let body = RequestBody::EndEpoch { successors, endpoints: Endpoints::new(endpoints) };
    request(&wire.cluster_id, (partition.leader_id, Uuid::ZERO), partition.leader_epoch, Some(body))
}

pub fn end_epoch_response(response: QuorumResponse, context: RequestContext<'_>) -> EndQuorumEpochResponse {
    let QuorumResponse::Partition { error, epoch, leader, .. } = response else {
        return EndQuorumEpochResponse { error_code: error_code_of(&response), ..Default::default() };
    };
    let (leader_id, address) = leader_for(leader, context, 1);
    let partition = end_quorum_epoch_response::PartitionData {
        partition_index: PARTITION,
        error_code: code(error),
        leader_id,
        leader_epoch: epoch.0,
        ..Default::default()
    };
    let topic = end_quorum_epoch_response::TopicData {
        topic_name: TOPIC.to_owned(),
        partitions: vec![partition],
        ..Default::default()
    };
    let endpoint = |address: Address| end_quorum_epoch_response::NodeEndpoint {
        node_id: leader_id,
        host: address.host,
        port: address.port,
        ..Default::default()
    };
    let node_endpoints = address.into_iter().map(endpoint).collect();
    EndQuorumEpochResponse { topics: vec![topic], node_endpoints, ..Default::default() }
}

pub fn fetch(wire: &FetchRequest, version: i16) -> QuorumRequest {
    let is_ours = |topic: &&protocol::fetch_request::FetchTopic| match version {
        ..13 => topic.topic == TOPIC,
        _ => topic.topic_id == Uuid::METADATA_TOPIC,
    };
    let topic = only(&wire.topics).filter(is_ours);
    let partition = topic.and_then(|topic| only(&topic.partitions)).filter(|it| it.partition == PARTITION);
    let Some(partition) = partition else { return request(&wire.cluster_id, (-1, Uuid::ZERO), 0, None) };
    let replica_id = if version < 15 { wire.replica_id } else { wire.replica_state.replica_id };
    let fetch = Fetch {
        offset: Offset(partition.fetch_offset),
        last_epoch: LeaderEpoch(partition.last_fetched_epoch),
        last_crc: super::last_batch_tagged_field::decode(&wire.unknown_tagged_fields),
        high_watermark: Offset(partition.high_watermark),
        wait_ms_max: wire.max_wait_ms,
    };
    let from = (replica_id, partition.replica_directory_id);
    request(&wire.cluster_id, from, partition.current_leader_epoch, Some(RequestBody::Fetch(fetch)))
}

/// Encodes a Fetch response, with the `records` that the request handler has read from the log.
pub fn fetch_response(response: QuorumResponse, records: Bytes, context: RequestContext<'_>) -> FetchResponse {
    let QuorumResponse::Partition { error, epoch, leader, body } = response else {
        return FetchResponse { error_code: error_code_of(&response), ..Default::default() };
    };
    let (leader_id, address) = leader_for(leader, context, 17);
    if error == ErrorCode::None && leader_id < 0 {
        // The leader has no endpoint on this listener, and a success without a leader would crash a Kafka node.
        return FetchResponse { error_code: code(ErrorCode::UnknownServerError), ..Default::default() };
    }
    let mut partition = fetch_response::PartitionData {
        partition_index: PARTITION,
        error_code: code(error),
        high_watermark: -1,
        current_leader: fetch_response::LeaderIdAndEpoch { leader_id, leader_epoch: epoch.0, ..Default::default() },
        records: Some(Records::InMemory(records)),
        ..Default::default()
    };
    if let ResponseBody::Fetched { log_start, high_watermark, found } = body {
        partition.log_start_offset = log_start.0;
        partition.high_watermark = high_watermark.map_or(-1, |known| known.0);
        match found {
            FetchOutcome::Records { .. } => {}
            FetchOutcome::Diverges(end) => {
                let (epoch, end_offset) = (end.epoch.0, end.offset.0);
                partition.diverging_epoch = fetch_response::EpochEndOffset { epoch, end_offset, ..Default::default() };
            }
            FetchOutcome::Snapshot(id) => {
                let (end_offset, epoch) = (id.offset.0, id.epoch.0);
                partition.snapshot_id = fetch_response::SnapshotId { end_offset, epoch, ..Default::default() };
            }
        }
    }
    let topic = fetch_response::FetchableTopicResponse {
        topic: TOPIC.to_owned(),
        topic_id: Uuid::METADATA_TOPIC,
        partitions: vec![partition],
        ..Default::default()
    };
    let endpoint = |address: Address| fetch_response::NodeEndpoint {
        node_id: leader_id,
        host: address.host,
        port: address.port.into(),
        ..Default::default()
    };
    let node_endpoints = address.into_iter().map(endpoint).collect();
    FetchResponse { responses: vec![topic], node_endpoints, ..Default::default() }
}

pub fn fetch_snapshot(wire: &FetchSnapshotRequest) -> QuorumRequest {
    let topic = only(&wire.topics).filter(|topic| topic.name == TOPIC);
    let partition = topic.and_then(|topic| only(&topic.partitions)).filter(|it| it.partition == PARTITION);
    let Some(partition) = partition else { return request(&wire.cluster_id, (-1, Uuid::ZERO), 0, None) };
    let id = OffsetAndEpoch {
        epoch: LeaderEpoch(partition.snapshot_id.epoch),
        offset: Offset(partition.snapshot_id.end_offset),
    };
    let body = RequestBody::FetchSnapshot(FetchSnapshot { id, position: partition.position });
    let from = (wire.replica_id, partition.replica_directory_id);
    request(&wire.cluster_id, from, partition.current_leader_epoch, Some(body))
}

pub fn fetch_snapshot_response(
    response: QuorumResponse,
    bytes: Bytes,
    context: RequestContext<'_>,
) -> FetchSnapshotResponse {
    let QuorumResponse::Partition { error, epoch, leader, body } = response else {
        return FetchSnapshotResponse { error_code: error_code_of(&response), ..Default::default() };
    };
    let (leader_id, address) = leader_for(leader, context, 1);
    let mut partition = fetch_snapshot_response::PartitionSnapshot {
        index: PARTITION,
        error_code: code(error),
        current_leader: fetch_snapshot_response::LeaderIdAndEpoch {
            leader_id,
            leader_epoch: epoch.0,
            ..Default::default()
        },
        unaligned_records: Records::InMemory(bytes),
        ..Default::default()
    };
    if let (ErrorCode::None, ResponseBody::Snapshot { id, position, size_bytes }) = (error, body) {
        let (end_offset, epoch) = (id.offset.0, id.epoch.0);
        partition.snapshot_id = fetch_snapshot_response::SnapshotId { end_offset, epoch, ..Default::default() };
        (partition.position, partition.size) = (position, size_bytes);
    }
    let topic = fetch_snapshot_response::TopicSnapshot {
        name: TOPIC.to_owned(),
        partitions: vec![partition],
        ..Default::default()
    };
    let endpoint = |address: Address| fetch_snapshot_response::NodeEndpoint {
        node_id: leader_id,
        host: address.host,
        port: address.port,
        ..Default::default()
    };
    let node_endpoints = address.into_iter().map(endpoint).collect();
    FetchSnapshotResponse { topics: vec![topic], node_endpoints, ..Default::default() }
}

pub fn add_voter(wire: &AddRaftVoterRequest) -> QuorumRequest {
    let endpoints = wire.listeners.iter().map(|it| endpoint(&it.name, &it.host, it.port));
    let voter = Voter {
        key: ReplicaKey::new(BrokerId(wire.voter_id), wire.voter_directory_id),
        endpoints: Endpoints::new(endpoints),
        kraft_versions: 0..=0, // A placeholder: the leader queries the new voter with ApiVersions.
    };
    let body = RequestBody::AddVoter { voter, waits_for_commit: wire.ack_when_committed };
    request(&wire.cluster_id, (-1, Uuid::ZERO), 0, Some(body))
}

pub fn add_voter_response(response: QuorumResponse) -> AddRaftVoterResponse {
    let (error_code, error_message) = changed(response);
    AddRaftVoterResponse { error_code, error_message, ..Default::default() }
}

pub fn remove_voter(wire: &RemoveRaftVoterRequest) -> QuorumRequest {
    let body = RequestBody::RemoveVoter { voter: ReplicaKey::new(BrokerId(wire.voter_id), wire.voter_directory_id) };
    request(&wire.cluster_id, (-1, Uuid::ZERO), 0, Some(body))
}

pub fn remove_voter_response(response: QuorumResponse) -> RemoveRaftVoterResponse {
    let (error_code, error_message) = changed(response);
    RemoveRaftVoterResponse { error_code, error_message, ..Default::default() }
}

fn changed(response: QuorumResponse) -> (i16, Option<String>) {
    match response {
        QuorumResponse::VoterChanged { error, message } => (code(error), message),
        other => (error_code_of(&other), None),
    }
}

pub fn update_voter(wire: &UpdateRaftVoterRequest) -> QuorumRequest {
    let endpoints = wire.listeners.iter().map(|it| endpoint(&it.name, &it.host, it.port));
    let versions = &wire.kraft_version_feature;
    let voter = Voter {
        key: ReplicaKey::new(BrokerId(wire.voter_id), wire.voter_directory_id),
        endpoints: Endpoints::new(endpoints),
        kraft_versions: versions.min_supported_version..=versions.max_supported_version,
    };
    let body = RequestBody::UpdateVoter { voter };
    request(&wire.cluster_id, (-1, Uuid::ZERO), wire.current_leader_epoch, Some(body))
}

pub fn update_voter_response(response: QuorumResponse, context: RequestContext<'_>) -> UpdateRaftVoterResponse {
    let QuorumResponse::Partition { error, epoch, leader, .. } = response else {
        return UpdateRaftVoterResponse { error_code: error_code_of(&response), ..Default::default() };
    };
    let (leader_id, address) = leader_for(leader, context, 0);
    let (host, port) = address.map_or((String::new(), 0), |address| (address.host, address.port));
    let current_leader = update_raft_voter_response::CurrentLeader {
        leader_id,
        leader_epoch: epoch.0,
        host,
        port: port.into(),
        ..Default::default()
    };
    UpdateRaftVoterResponse { error_code: code(error), current_leader, ..Default::default() }
}

/// Converts monotonic instants to wall-clock timestamps.
#[derive(Clone, Copy, Debug)]
pub struct WallClock {
    pub now: Instant,
    pub wall_ms: i64,
}

impl WallClock {
    fn at(&self, instant: Option<Instant>) -> i64 {
        instant.map_or(-1, |instant| self.wall_ms - (self.now - instant).as_millis() as i64)
    }
}

/// Encodes the leader's DescribeQuorum response, with the progress of each voter and observer.
pub fn describe_response(
    description: &QuorumDescription,
    leader: BrokerId,
    clock: WallClock,
    version: i16,
) -> DescribeQuorumResponse {
    let state = |replica: &ReplicaDescription| describe_quorum_response::ReplicaState {
        replica_id: replica.key.id.0,
        replica_directory_id: if version < 2 { Uuid::ZERO } else { replica.key.directory_id },
        log_end_offset: replica.end.map_or(-1, |end| end.0),
        last_fetch_timestamp: clock.at(replica.fetched_at),
        last_caught_up_timestamp: clock.at(replica.caught_up_at),
        ..Default::default()
    };
    let partition = describe_quorum_response::PartitionData {
        partition_index: PARTITION,
        leader_id: leader.0,
        leader_epoch: description.epoch.0,
        high_watermark: description.high_watermark.map_or(-1, |known| known.0),
        current_voters: description.voters.iter().map(state).collect(),
        observers: description.observers.iter().map(state).collect(),
        ..Default::default()
    };
    let listener = |(name, address): (&String, &Address)| describe_quorum_response::Listener {
        name: name.clone(),
        host: address.host.clone(),
        port: address.port,
        ..Default::default()
    };
    let node = |voter: &ReplicaDescription| describe_quorum_response::Node {
        node_id: voter.key.id.0,
        listeners: voter.endpoints.iter().map(listener).collect(),
        ..Default::default()
    };
    let nodes = if version < 2 { Vec::new() } else { description.voters.iter().map(node).collect() };
    DescribeQuorumResponse { topics: vec![quorum_topic(partition)], nodes, ..Default::default() }
}

/// Encodes a non-leader's DescribeQuorum response. Tools see only the error. For Ottla's nodes it lists this replica as
/// the observer, with its process id in a timestamp field, and the discovered initial voters.
pub fn identity_response(identity: &Identity, version: i16) -> DescribeQuorumResponse {
    let state = |key: &ReplicaKey| describe_quorum_response::ReplicaState {
        replica_id: key.id.0,
        replica_directory_id: if version < 2 { Uuid::ZERO } else { key.directory_id },
        log_end_offset: -1,
        ..Default::default()
    };
    let own = |key: &ReplicaKey| describe_quorum_response::ReplicaState {
        last_caught_up_timestamp: identity.process.unwrap_or(-1),
        ..state(key)
    };
    let partition = describe_quorum_response::PartitionData {
        partition_index: PARTITION,
        error_code: code(ErrorCode::NotLeaderOrFollower),
        leader_id: -1,
        leader_epoch: -1,
        high_watermark: -1,
        current_voters: identity.seen.iter().map(state).collect(),
        observers: identity.own.iter().map(own).collect(),
        unknown_tagged_fields: log_state_tagged_field::encode(identity).into_iter().collect(),
        ..Default::default()
    };
    DescribeQuorumResponse { topics: vec![quorum_topic(partition)], ..Default::default() }
}

/// The DescribeQuorum response to a request that names other partitions: UNKNOWN_TOPIC_OR_PARTITION for each.
pub fn unknown_partitions(wire: &DescribeQuorumRequest) -> DescribeQuorumResponse {
    let partition =
        |partition: &protocol::describe_quorum_request::PartitionData| describe_quorum_response::PartitionData {
            partition_index: partition.partition_index,
            error_code: code(ErrorCode::UnknownTopicOrPartition),
            error_message: Some("This server does not host this topic-partition.".to_owned()),
            ..Default::default()
        };
    let topic = |topic: &protocol::describe_quorum_request::TopicData| describe_quorum_response::TopicData {
        topic_name: topic.topic_name.clone(),
        partitions: topic.partitions.iter().map(partition).collect(),
        ..Default::default()
    };
    DescribeQuorumResponse { topics: wire.topics.iter().map(topic).collect(), ..Default::default() }
}

pub fn is_our_partition(wire: &DescribeQuorumRequest) -> bool {
    let topic = only(&wire.topics).filter(|topic| topic.topic_name == TOPIC);
    topic.and_then(|topic| only(&topic.partitions)).is_some_and(|it| it.partition_index == PARTITION)
}

fn quorum_topic(partition: describe_quorum_response::PartitionData) -> describe_quorum_response::TopicData {
    describe_quorum_response::TopicData {
        topic_name: TOPIC.to_owned(),
        partitions: vec![partition],
        ..Default::default()
    }
}
