//! Describes the KRaft metadata quorum, and adds and removes its voters one at a time (KIP-853).
use env::collections::ColdSort;
use protocol::add_raft_voter_request::{AddRaftVoterRequest, Listener};
use protocol::describe_quorum_request::{DescribeQuorumRequest, PartitionData, TopicData};
use protocol::describe_quorum_response::{self, ReplicaState};
use protocol::remove_raft_voter_request::RemoveRaftVoterRequest;
use protocol::{ApiKey, ErrorCode, Request};
use serde::Serialize;

use crate::{Address, Error, ErrorKind, Hint, Session, Topics};

/// A voter counts as away if it has not fetched from the leader for this long.
pub(super) const VOTER_AWAY_AFTER_MS: i64 = 5_000;

#[derive(Serialize)]
pub struct Quorum {
    pub leader: i32,
    pub epoch: i32,
    pub high_watermark: i64,
    pub voters: Vec<i32>,
    pub observers: Vec<i32>,
    pub voter_states: Vec<VoterState>,
}

#[derive(Serialize)]
pub struct VoterState {
    pub id: i32,
    /// The voter's role, either `leader` or `follower`.
    pub role: &'static str,
    /// The voter's state: `active`, or `away` if it has not fetched from the leader lately.
    pub state: &'static str,
    pub log_end: Option<i64>,
    pub lag: Option<i64>,
}

pub(super) fn describe_request() -> DescribeQuorumRequest {
    let (topic_name, partitions) = ("__cluster_metadata".to_owned(), vec![PartitionData::default()]);
    DescribeQuorumRequest {
        topics: vec![TopicData { topic_name, partitions, ..Default::default() }],
        ..Default::default()
    }
}

/// Describes the quorum. Returns `None` if the broker does not serve DescribeQuorum (KIP-595).
pub async fn describe(session: &Session) -> Result<Option<Quorum>, Error> {
    let connection = session.client.any().await?;
    if connection.version_of(ApiKey::DescribeQuorum, 0..=2).is_err() {
        return Ok(None);
    }
    let deadline = session.deadline();
    let partition = loop {
        let response = connection.call_within(&describe_request(), 0..=2, session.timeout).await?;
        let partition = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
        let code = partition.as_ref().map_or(response.error_code, |it| response.error_code + it.error_code);
        if let Some(partition) = partition.filter(|_| code == ErrorCode::None.code()) {
            break partition;
        }
        let error = Error::from_code("the controllers", code, response.error_message.as_deref());
        // A controller that has just lost its majority responds with NOT_LEADER_OR_FOLLOWER.
        if error.code != Some(ErrorCode::NotLeaderOrFollower) {
            return Err(error);
        }
        if !session.backoff(deadline).await {
            return Err(Error { kind: ErrorKind::Unreachable, ..error });
        }
    };
    let ids = |replicas: &[ReplicaState]| replicas.iter().map(|replica| replica.replica_id).collect();
    let log_end = |voter: &ReplicaState| (voter.log_end_offset >= 0).then_some(voter.log_end_offset);
    let leader = partition.current_voters.iter().find(|voter| voter.replica_id == partition.leader_id);
    // All timestamps are from the leader's clock, and the leader's own entry has the time of the response.
    let now = leader.map_or(0, |leader| leader.last_fetch_timestamp);
    let voter_state = |voter: &ReplicaState| VoterState {
        id: voter.replica_id,
        role: if voter.replica_id == partition.leader_id { "leader" } else { "follower" },
        state: if now > 0 && voter.last_fetch_timestamp < now - VOTER_AWAY_AFTER_MS { "away" } else { "active" },
        log_end: log_end(voter),
        lag: leader.and_then(log_end).zip(log_end(voter)).map(|(leader, voter)| (leader - voter).max(0)),
    };
    Ok(Some(Quorum {
        leader: partition.leader_id,
        epoch: partition.leader_epoch,
        high_watermark: partition.high_watermark,
        voters: ids(&partition.current_voters),
        observers: ids(&partition.observers),
        voter_states: partition.current_voters.iter().map(voter_state).collect(),
    }))
}

/// Makes an observer a voter. `listener` names its controller listener; by default it is the one that the voters have.
/// Returns the new voter ids, or `None` if the node is a voter already.
pub async fn add_voter(
    session: &Session,
    id: i32,
    address: Address,
    listener: Option<String>,
) -> Result<Option<Vec<i32>>, Error> {
    let members = QuorumMembers::describe(session).await?;
    // Reject the address of another node: the leader would accept it, and the new voter could then never vote.
    let cluster = session.client.metadata(Topics::None).await?;
    let brokers = cluster.brokers.iter().map(|(id, broker)| (*id, &broker.address, "listener for clients"));
    let others = members.addresses.iter().filter(|(voter, _)| *voter != id);
    let voters = others.map(|(id, address)| (*id, address, "controller listener"));
    if let Some((owner, _, kind)) = brokers.chain(voters).find(|(_, other, _)| **other == address) {
        let error = Error::invalid_argument(format!("{address} is the {kind} of node {owner}"));
        return Err(error.hint(format!("name the controller listener of node {id}; it needs the role controller")));
    }
    let observer = match (members.voter(id), members.observer(id)) {
        (Some(voter), Some(observer)) if observer.last_fetch_timestamp > voter.last_fetch_timestamp => {
            let error = Error::new(format!("node {id} is a voter with another disk than the one it runs on"));
            return Err(error.hint(Hint::RemoveVoter(id)));
        }
        (Some(_), _) => return Ok(None),
        (None, Some(observer)) => observer,
        (None, None) => {
            let error = Error::not_found(format!("node {id} does not follow the metadata log"));
            return Err(error.hint(Hint::StartController));
        }
    };
    let name = match (listener, &members.listeners[..]) {
        (Some(name), _) => name,
        (None, [only]) => only.clone(),
        (None, all) => {
            let error = Error::invalid_argument(format!("the voters have the listeners {}", all.join(", ")));
            return Err(error.hint(Hint::NameListener));
        }
    };
    let request = AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: session.timeout_ms(),
        voter_id: id,
        voter_directory_id: observer.replica_directory_id,
        listeners: vec![Listener { name, host: address.host, port: address.port, ..Default::default() }],
        ..Default::default()
    };
    change(session, id, &request, ErrorCode::DuplicateVoter, |it| (it.error_code, it.error_message)).await?;
    let mut voters = members.voter_ids();
    voters.push(id);
    voters.cold_sort();
    Ok(Some(voters))
}

/// Removes a voter, and returns the ids of the remaining ones.
pub async fn remove_voter(session: &Session, id: i32) -> Result<Vec<i32>, Error> {
    let members = QuorumMembers::describe(session).await?;
    let mut voters = members.voter_ids();
    let Some(voter) = members.voter(id) else {
        let voters: Vec<String> = voters.iter().map(i32::to_string).collect();
        return Err(Error::not_found(format!("node {id} is not a voter; the voters are {}", voters.join(","))));
    };
    if voters.len() == 1 {
        return Err(Error::new(format!("node {id} is the only voter")).hint("add another voter first"));
    }
    let voter_directory_id = voter.replica_directory_id;
    let request = RemoveRaftVoterRequest { cluster_id: None, voter_id: id, voter_directory_id, ..Default::default() };
    change(session, id, &request, ErrorCode::VoterNotFound, |it| (it.error_code, it.error_message)).await?;
    voters.retain(|voter| *voter != id);
    Ok(voters)
}

/// Sends AddRaftVoter or RemoveRaftVoter, and retries while the leader changes or is busy. The error `done` counts as
/// success, because an earlier attempt that timed out may have taken effect.
async fn change<R: Request>(
    session: &Session,
    id: i32,
    request: &R,
    done: ErrorCode,
    error_of: fn(R::Response) -> (i16, Option<String>),
) -> Result<(), Error> {
    let deadline = session.deadline();
    loop {
        let (code, message) = error_of(session.call_any(request, R::KEY.versions()).await?);
        let error = ErrorCode::from_code(code);
        if error == Some(ErrorCode::None) || error == Some(done) {
            return Ok(());
        }
        if !is_transient(code) || !session.backoff(deadline).await {
            return Err(Error::from_code(&format!("voter {id}"), code, message.as_deref()));
        }
    }
}

pub(super) fn is_transient(code: i16) -> bool {
    matches!(
        ErrorCode::from_code(code),
        Some(ErrorCode::NotLeaderOrFollower | ErrorCode::NotController | ErrorCode::RequestTimedOut)
    )
}

/// The quorum's voters and observers, with the directory ids that AddRaftVoter and RemoveRaftVoter need.
struct QuorumMembers {
    quorum: describe_quorum_response::PartitionData,
    /// The names of the voters' listeners.
    listeners: Vec<String>,
    /// The id and the listener address of each voter.
    addresses: Vec<(i32, Address)>,
}

impl QuorumMembers {
    /// Fails for a static quorum, whose voters no request can change.
    async fn describe(session: &Session) -> Result<QuorumMembers, Error> {
        let deadline = session.deadline();
        loop {
            let response = session.call_any(&describe_request(), 2..=2).await?;
            let quorum = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
            let code = quorum.as_ref().map_or(response.error_code, |quorum| quorum.error_code);
            if let Some(quorum) = quorum.filter(|_| code == ErrorCode::None.code()) {
                if quorum.current_voters.iter().any(|voter| voter.replica_directory_id.is_zero()) {
                    let error = Error::new("the quorum is static: its voters are those of controller.quorum.voters");
                    return Err(error.hint("raise kraft.version to 1 first, as `ottla takeover finish` does"));
                }
                let addresses = response.nodes.iter().flat_map(|node| {
                    node.listeners.iter().map(|listener| (node.node_id, Address::new(&listener.host, listener.port)))
                });
                let addresses = addresses.collect();
                let listeners = response.nodes.into_iter().flat_map(|node| node.listeners);
                let mut listeners: Vec<String> = listeners.map(|listener| listener.name).collect();
                listeners.cold_sort();
                listeners.dedup();
                return Ok(QuorumMembers { quorum, listeners, addresses });
            }
            if !is_transient(code) || !session.backoff(deadline).await {
                return Err(Error::from_code("the controllers", code, response.error_message.as_deref()));
            }
        }
    }

    fn voter(&self, id: i32) -> Option<&ReplicaState> {
        self.quorum.current_voters.iter().find(|voter| voter.replica_id == id)
    }

    /// Finds the observer with this node id. After a disk replacement the leader lists it twice for some minutes, so
    /// the entry with the latest fetch is used.
    fn observer(&self, id: i32) -> Option<&ReplicaState> {
        let entries = self.quorum.observers.iter().filter(|observer| observer.replica_id == id);
        entries.max_by_key(|observer| observer.last_fetch_timestamp)
    }

    fn voter_ids(&self) -> Vec<i32> {
        self.quorum.current_voters.iter().map(|voter| voter.replica_id).collect()
    }
}
