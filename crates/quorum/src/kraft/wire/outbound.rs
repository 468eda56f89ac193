//! Encodes outbound KRaft requests in Kafka's protocol, and decodes their responses.
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use connections::Address;
use protocol::add_raft_voter_request::{self, AddRaftVoterRequest};
use protocol::add_raft_voter_response::AddRaftVoterResponse;
use protocol::api_versions_response::ApiVersionsResponse;
use protocol::begin_quorum_epoch_request::{self, BeginQuorumEpochRequest};
use protocol::begin_quorum_epoch_response::BeginQuorumEpochResponse;
use protocol::describe_cluster_request::DescribeClusterRequest;
use protocol::describe_cluster_response::DescribeClusterResponse;
use protocol::describe_quorum_request::{self, DescribeQuorumRequest};
use protocol::describe_quorum_response::{self, DescribeQuorumResponse};
use protocol::end_quorum_epoch_request::{self, EndQuorumEpochRequest};
use protocol::end_quorum_epoch_response::EndQuorumEpochResponse;
use protocol::fetch_request::{self, FetchRequest};
use protocol::fetch_response::FetchResponse;
use protocol::fetch_snapshot_request::{self, FetchSnapshotRequest};
use protocol::fetch_snapshot_response::FetchSnapshotResponse;
use protocol::remove_raft_voter_request::RemoveRaftVoterRequest;
use protocol::remove_raft_voter_response::RemoveRaftVoterResponse;
use protocol::update_raft_voter_request::{self, UpdateRaftVoterRequest};
use protocol::update_raft_voter_response::UpdateRaftVoterResponse;
use protocol::vote_request::{self, VoteRequest};
use protocol::vote_response::VoteResponse;
use protocol::{ErrorCode, Records, Uuid};
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch};

use super::{PARTITION, TOPIC, error_of, id_of, leader_of, log_state_tagged_field};
use crate::kraft::message::{
    Fetch, FetchOutcome, FetchSnapshot, Identity, LastFetches, QuorumRequest, QuorumResponse, ResponseBody,
};
use crate::kraft::replica::{Endpoints, ReplicaKey};
use crate::kraft::voters::Voter;

/// The name of the KRaft feature in an ApiVersions response.
const KRAFT_VERSION: &str = "kraft.version";
/// The DescribeCluster endpoint type that selects controllers.
const CONTROLLERS: i8 = 2;
/// How long a Fetch before version 18 waits while the follower has uncommitted records. The leader cannot tell that the
/// follower's high watermark is behind, and would report a commit only after the whole wait.
const COMMIT_WAIT_MS: i32 = 20;

fn cluster_id(request: &QuorumRequest) -> Option<String> {
    request.cluster_id.as_ref().map(|id| id.to_string())
}

/// The error that stands in for a malformed response without any partition.
fn unreadable() -> QuorumResponse {
    QuorumResponse::Error(ErrorCode::UnknownServerError)
}

pub fn vote(
    request: &QuorumRequest,
    voter: Option<ReplicaKey>,
    last: OffsetAndEpoch,
    is_pre_vote: bool,
) -> VoteRequest {
    let voter = voter.unwrap_or(ReplicaKey::new(BrokerId::NONE, Uuid::ZERO));
    let partition = vote_request::PartitionData {
        partition_index: PARTITION,
        replica_epoch: request.epoch.0,
        replica_id: request.from.id.0,
        replica_directory_id: request.from.directory_id,
        voter_directory_id: voter.directory_id,
        last_offset_epoch: last.epoch.0,
        last_offset: last.offset.0,
        pre_vote: is_pre_vote,
        ..Default::default()
    };
    let topic =
        vote_request::TopicData { topic_name: TOPIC.to_owned(), partitions: vec![partition], ..Default::default() };
    VoteRequest { cluster_id: cluster_id(request), voter_id: voter.id.0, topics: vec![topic], ..Default::default() }
}

pub fn vote_response(response: VoteResponse, listener: &str) -> QuorumResponse {
    if response.error_code != 0 {
        return QuorumResponse::Error(error_of(response.error_code));
    }
    let endpoints = response.node_endpoints.into_iter().map(|it| (it.node_id, it.host, it.port));
    let Some(partition) = response.topics.first().and_then(|topic| topic.partitions.first()) else {
        return unreadable();
    };
    QuorumResponse::Partition {
        error: error_of(partition.error_code),
        epoch: LeaderEpoch(partition.leader_epoch),
        leader: leader_of(partition.leader_id, listener, endpoints),
        body: ResponseBody::Vote { is_granted: partition.vote_granted },
    }
}

pub fn begin_epoch(
    request: &QuorumRequest,
    voter: Option<ReplicaKey>,
    endpoints: &Endpoints,
) -> BeginQuorumEpochRequest {
    let voter = voter.unwrap_or(ReplicaKey::new(BrokerId::NONE, Uuid::ZERO));
    let partition = begin_quorum_epoch_request::PartitionData {
        partition_index: PARTITION,
        voter_directory_id: voter.directory_id,
        leader_id: request.from.id.0,
        leader_epoch: request.epoch.0,
        ..Default::default()
    };
    let topic = begin_quorum_epoch_request::TopicData {
        topic_name: TOPIC.to_owned(),
        partitions: vec![partition],
        ..Default::default()
    };
    let endpoint = |(name, address): (&String, &Address)| begin_quorum_epoch_request::LeaderEndpoint {
        name: name.clone(),
        host: address.host.clone(),
        port: address.port,
        ..Default::default()
    };
    BeginQuorumEpochRequest {
        cluster_id: cluster_id(request),
        voter_id: voter.id.0,
        topics: vec![topic],
        leader_endpoints: endpoints.iter().map(endpoint).collect(),
        ..Default::default()
    }
}

pub fn begin_epoch_response(response: BeginQuorumEpochResponse, listener: &str) -> QuorumResponse {
    if response.error_code != 0 {
        return QuorumResponse::Error(error_of(response.error_code));
    }
    let endpoints = response.node_endpoints.into_iter().map(|it| (it.node_id, it.host, it.port));
    let Some(partition) = response.topics.first().and_then(|topic| topic.partitions.first()) else {
        return unreadable();
    };
    QuorumResponse::Partition {
        error: error_of(partition.error_code),
        epoch: LeaderEpoch(partition.leader_epoch),
        leader: leader_of(partition.leader_id, listener, endpoints),
        body: ResponseBody::Nothing,
    }
}

pub fn end_epoch(request: &QuorumRequest, successors: &[ReplicaKey], endpoints: &Endpoints) -> EndQuorumEpochRequest {
    let candidate = |key: &ReplicaKey| end_quorum_epoch_request::ReplicaInfo {
        candidate_id: key.id.0,
        candidate_directory_id: key.directory_id,
        ..Default::default()
    };
    let partition = end_quorum_epoch_request::PartitionData {
        partition_index: PARTITION,
        leader_id: request.from.id.0,
        leader_epoch: request.epoch.0,
        preferred_successors: successors.iter().map(|key| key.id.0).collect(),
        preferred_candidates: successors.iter().map(candidate).collect(),
        ..Default::default()
    };
    let topic = end_quorum_epoch_request::TopicData {
        topic_name: TOPIC.to_owned(),
        partitions: vec![partition],
        ..Default::default()
    };
    let endpoint = |(name, address): (&String, &Address)| end_quorum_epoch_request::LeaderEndpoint {
        name: name.clone(),
        host: address.host.clone(),
        port: address.port,
        ..Default::default()
    };
    EndQuorumEpochRequest {
        cluster_id: cluster_id(request),
        topics: vec![topic],
        leader_endpoints: endpoints.iter().map(endpoint).collect(),
        ..Default::default()
    }
}

pub fn end_epoch_response(response: EndQuorumEpochResponse, listener: &str) -> QuorumResponse {
    if response.error_code != 0 {
        return QuorumResponse::Error(error_of(response.error_code));
    }
    let endpoints = response.node_endpoints.into_iter().map(|it| (it.node_id, it.host, it.port));
    let Some(partition) = response.topics.first().and_then(|topic| topic.partitions.first()) else {
        return unreadable();
    };
    QuorumResponse::Partition {
        error: error_of(partition.error_code),
        epoch: LeaderEpoch(partition.leader_epoch),
        leader: leader_of(partition.leader_id, listener, endpoints),
        body: ResponseBody::Nothing,
    }
}

/// Encodes a Fetch request. The replica id has moved in version 15, and topic ids replace names in version 13.
pub fn fetch(request: &QuorumRequest, fetch: &Fetch, bytes_max: i32, version: i16) -> FetchRequest {
    let partition = fetch_request::FetchPartition {
        partition: PARTITION,
        current_leader_epoch: request.epoch.0,
        fetch_offset: fetch.offset.0,
        last_fetched_epoch: fetch.last_epoch.0,
        partition_max_bytes: 0,
        replica_directory_id: request.from.directory_id,
        high_watermark: fetch.high_watermark.0,
        ..Default::default()
    };
    let topic = fetch_request::FetchTopic {
        topic: TOPIC.to_owned(),
        topic_id: Uuid::METADATA_TOPIC,
        partitions: vec![partition],
        ..Default::default()
    };
    let awaits_commit = version < 18 && fetch.high_watermark < fetch.offset;
    let mut wire = FetchRequest {
        cluster_id: cluster_id(request),
        max_wait_ms: if awaits_commit { fetch.wait_ms_max.min(COMMIT_WAIT_MS) } else { fetch.wait_ms_max },
        max_bytes: bytes_max,
        topics: vec![topic],
        ..Default::default()
    };
    wire.unknown_tagged_fields.extend(fetch.last_crc.map(super::last_batch_tagged_field::encode));
    match version {
        ..15 => wire.replica_id = request.from.id.0,
        _ => wire.replica_state.replica_id = request.from.id.0,
    }
    wire
}

/// Decodes a Fetch response, and returns it with its record batches.
pub fn fetch_response(mut response: FetchResponse, listener: &str) -> (QuorumResponse, Bytes) {
    if response.error_code != 0 {
        return (QuorumResponse::Error(error_of(response.error_code)), Bytes::new());
    }
    let endpoints = response.node_endpoints.into_iter();
    let endpoints = endpoints.filter_map(|it| Some((it.node_id, it.host, u16::try_from(it.port).ok()?)));
    let Some(partition) = response.responses.first_mut().and_then(|topic| topic.partitions.first_mut()) else {
        return (unreadable(), Bytes::new());
    };
    let records = match partition.records.take() {
        Some(Records::InMemory(bytes)) => bytes,
        Some(Records::External(_)) | None => Bytes::new(),
    };
    let place = |epoch: i32, offset: i64| OffsetAndEpoch { epoch: LeaderEpoch(epoch), offset: Offset(offset) };
    let (diverging, snapshot) = (&partition.diverging_epoch, &partition.snapshot_id);
    let found = if diverging.epoch >= 0 {
        FetchOutcome::Diverges(place(diverging.epoch, diverging.end_offset))
    } else if snapshot.epoch >= 0 || snapshot.end_offset >= 0 {
        FetchOutcome::Snapshot(place(snapshot.epoch, snapshot.end_offset))
    } else {
        FetchOutcome::Records { from: Offset::ZERO }
    };
    let current = &partition.current_leader;
    let response = QuorumResponse::Partition {
        error: error_of(partition.error_code),
        epoch: LeaderEpoch(current.leader_epoch),
        leader: leader_of(current.leader_id, listener, endpoints),
        body: ResponseBody::Fetched {
            log_start: Offset(partition.log_start_offset),
            high_watermark: (partition.high_watermark >= 0).then_some(Offset(partition.high_watermark)),
            found,
        },
    };
    (response, records)
}

pub fn fetch_snapshot(request: &QuorumRequest, fetch: &FetchSnapshot, bytes_max: i32) -> FetchSnapshotRequest {
    let partition = fetch_snapshot_request::PartitionSnapshot {
        partition: PARTITION,
        current_leader_epoch: request.epoch.0,
        snapshot_id: fetch_snapshot_request::SnapshotId {
            end_offset: fetch.id.offset.0,
            epoch: fetch.id.epoch.0,
            ..Default::default()
        },
        position: fetch.position,
        replica_directory_id: request.from.directory_id,
        ..Default::default()
    };
    let topic = fetch_snapshot_request::TopicSnapshot {
        name: TOPIC.to_owned(),
        partitions: vec![partition],
        ..Default::default()
    };
    FetchSnapshotRequest {
        cluster_id: cluster_id(request),
        replica_id: request.from.id.0,
        max_bytes: bytes_max,
        topics: vec![topic],
        ..Default::default()
    }
}

/// Decodes a FetchSnapshot response, and returns it with its chunk of the snapshot file.
pub fn fetch_snapshot_response(mut response: FetchSnapshotResponse, listener: &str) -> (QuorumResponse, Bytes) {
    if response.error_code != 0 {
        return (QuorumResponse::Error(error_of(response.error_code)), Bytes::new());
    }
    let endpoints = response.node_endpoints.into_iter().map(|it| (it.node_id, it.host, it.port));
    let Some(partition) = response.topics.first_mut().and_then(|topic| topic.partitions.first_mut()) else {
        return (unreadable(), Bytes::new());
    };
    let bytes = match std::mem::take(&mut partition.unaligned_records) {
        Records::InMemory(bytes) => bytes,
        Records::External(_) => Bytes::new(),
    };
    let id = &partition.snapshot_id;
    let response = QuorumResponse::Partition {
        error: error_of(partition.error_code),
        epoch: LeaderEpoch(partition.current_leader.leader_epoch),
        leader: leader_of(partition.current_leader.leader_id, listener, endpoints),
        body: ResponseBody::Snapshot {
            id: OffsetAndEpoch { epoch: LeaderEpoch(id.epoch), offset: Offset(id.end_offset) },
            position: partition.position,
            size_bytes: partition.size,
        },
    };
    (response, bytes)
}

pub fn add_voter(
    request: &QuorumRequest,
    voter: &Voter,
    waits_for_commit: bool,
    timeout_ms: i32,
) -> AddRaftVoterRequest {
    let listener = |(name, address): (&String, &Address)| add_raft_voter_request::Listener {
        name: name.clone(),
        host: address.host.clone(),
        port: address.port,
        ..Default::default()
    };
    AddRaftVoterRequest {
        cluster_id: cluster_id(request),
        timeout_ms,
        voter_id: voter.key.id.0,
        voter_directory_id: voter.key.directory_id,
        listeners: voter.endpoints.iter().map(listener).collect(),
        ack_when_committed: waits_for_commit,
        ..Default::default()
    }
}

pub fn add_voter_response(response: AddRaftVoterResponse) -> QuorumResponse {
    QuorumResponse::VoterChanged { error: error_of(response.error_code), message: response.error_message }
}

pub fn remove_voter(request: &QuorumRequest, voter: ReplicaKey) -> RemoveRaftVoterRequest {
    RemoveRaftVoterRequest {
        cluster_id: cluster_id(request),
        voter_id: voter.id.0,
        voter_directory_id: voter.directory_id,
        ..Default::default()
    }
}

pub fn remove_voter_response(response: RemoveRaftVoterResponse) -> QuorumResponse {
    QuorumResponse::VoterChanged { error: error_of(response.error_code), message: response.error_message }
}

pub fn update_voter(request: &QuorumRequest, voter: &Voter) -> UpdateRaftVoterRequest {
    let listener = |(name, address): (&String, &Address)| update_raft_voter_request::Listener {
        name: name.clone(),
        host: address.host.clone(),
        port: address.port,
        ..Default::default()
    };
    UpdateRaftVoterRequest {
        cluster_id: cluster_id(request),
        current_leader_epoch: request.epoch.0,
        voter_id: voter.key.id.0,
        voter_directory_id: voter.key.directory_id,
        listeners: voter.endpoints.iter().map(listener).collect(),
        kraft_version_feature: update_raft_voter_request::KRaftVersionFeature {
            min_supported_version: *voter.kraft_versions.start(),
            max_supported_version: *voter.kraft_versions.end(),
            ..Default::default()
        },
        ..Default::default()
    }
}

pub fn update_voter_response(response: UpdateRaftVoterResponse, listener: &str) -> QuorumResponse {
    let leader = response.current_leader;
    let has_host = !leader.host.is_empty();
    let port = u16::try_from(leader.port).ok().filter(|_| has_host);
    let endpoints = port.into_iter().map(|port| (leader.leader_id, leader.host.clone(), port));
    QuorumResponse::Partition {
        error: error_of(response.error_code),
        epoch: LeaderEpoch(leader.leader_epoch),
        leader: leader_of(leader.leader_id, listener, endpoints),
        body: ResponseBody::Nothing,
    }
}

pub fn versions(response: ApiVersionsResponse) -> QuorumResponse {
    if response.error_code != 0 {
        return QuorumResponse::Error(error_of(response.error_code));
    }
    let level = response.supported_features.into_iter().find(|feature| feature.name == KRAFT_VERSION);
    QuorumResponse::KRaftVersions(level.map(|level| level.min_version..=level.max_version))
}

/// The two requests that make up `Identify`. DescribeCluster is needed because every Kafka node reports its cluster id
/// there.
pub fn identify() -> (DescribeClusterRequest, DescribeQuorumRequest) {
    let partition = describe_quorum_request::PartitionData { partition_index: PARTITION, ..Default::default() };
    let topic = describe_quorum_request::TopicData {
        topic_name: TOPIC.to_owned(),
        partitions: vec![partition],
        ..Default::default()
    };
    let cluster = DescribeClusterRequest { endpoint_type: CONTROLLERS, ..Default::default() };
    (cluster, DescribeQuorumRequest { topics: vec![topic], ..Default::default() })
}

/// Decodes a node's identity. An Ottla non-leader lists itself as the only observer, and the initial voters that it has
/// discovered as voters. A Kafka non-leader lists no replicas.
pub fn identity(cluster: DescribeClusterResponse, quorum: Option<DescribeQuorumResponse>) -> QuorumResponse {
    if cluster.error_code != 0 {
        return QuorumResponse::Error(error_of(cluster.error_code));
    }
    let mut identity = Identity {
        cluster_id: (!cluster.cluster_id.is_empty()).then(|| Arc::from(cluster.cluster_id)),
        ..Identity::default()
    };
    let partition = quorum.and_then(|quorum| quorum.topics.into_iter().next()?.partitions.into_iter().next());
    let key = |state: &describe_quorum_response::ReplicaState| {
        id_of(state.replica_id).map(|id| ReplicaKey::new(id, state.replica_directory_id))
    };
    if let Some(partition) = partition {
        let voters: Vec<ReplicaKey> = partition.current_voters.iter().filter_map(key).collect();
        // With an error Kafka leaves the leader id at its default, which is 0 and not -1.
        match id_of(partition.leader_id).filter(|_| partition.error_code == 0) {
            Some(leader) => {
                identity.own = voters.into_iter().find(|voter| voter.id == leader);
                identity.log = Some(log_state_tagged_field::of_leader(&partition));
                identity.last_fetches = last_fetches(&partition);
            }
            None => {
                let own = partition.observers.first();
                identity.process = own.map(|own| own.last_caught_up_timestamp).filter(|process| *process >= 0);
                (identity.own, identity.seen) = (own.and_then(key), voters);
                log_state_tagged_field::decode(&partition.unknown_tagged_fields, &mut identity);
                let is_follower = error_of(partition.error_code) == ErrorCode::NotLeaderOrFollower;
                identity.is_kafka_follower = is_follower && identity.own.is_none() && identity.log.is_none();
            }
        }
    }
    QuorumResponse::Identity(identity)
}

/// A leader reports its current time as its own last fetch, so the ages need no clock of this node.
fn last_fetches(partition: &describe_quorum_response::PartitionData) -> Option<LastFetches> {
    let fetched = || partition.current_voters.iter().filter(|voter| voter.last_fetch_timestamp >= 0);
    let now_ms = fetched().find(|voter| voter.replica_id == partition.leader_id)?.last_fetch_timestamp;
    let age = |fetched_ms: i64| Duration::from_millis(u64::try_from(now_ms - fetched_ms).unwrap_or(0));
    let ages = fetched().map(|voter| (BrokerId(voter.replica_id), age(voter.last_fetch_timestamp))).collect();
    Some(LastFetches { epoch: LeaderEpoch(partition.leader_epoch), ages })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kraft::message::RequestBody;

    #[test]
    fn a_fetch_waits_only_briefly_for_a_commit_that_an_old_leader_would_not_report() {
        let wait_ms = |high_watermark, version| {
            let (offset, last_epoch) = (Offset(9), LeaderEpoch(1));
            let body =
                Fetch { offset, last_epoch, last_crc: None, high_watermark: Offset(high_watermark), wait_ms_max: 500 };
            let (from, epoch) = (ReplicaKey::default(), last_epoch);
            fetch(&QuorumRequest { from, cluster_id: None, epoch, body: RequestBody::Fetch(body) }, &body, 1, version)
                .max_wait_ms
        };
        assert_eq!([wait_ms(8, 17), wait_ms(9, 17), wait_ms(8, 18)], [COMMIT_WAIT_MS, 500, 500]);
    }
}
