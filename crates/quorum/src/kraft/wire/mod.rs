//! Converts between the Raft state machine's messages and all versions of Kafka's protocol: [`outbound`] for requests
//! to other replicas, and [`inbound`] for requests from them.
pub mod inbound;
mod last_batch_tagged_field;
mod log_state_tagged_field;
pub mod outbound;

use connections::Address;
use protocol::{ErrorCode, Uuid};
use record::BrokerId;

use super::message::Leader;
use super::replica::{Endpoints, ReplicaKey};
use super::store::TOPIC;

/// The index of the only partition of `__cluster_metadata`.
const PARTITION: i32 = 0;

/// Decodes an error code. An unknown code becomes UNKNOWN_SERVER_ERROR.
fn error_of(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}

/// Decodes a node id, where Kafka's -1 means none.
fn id_of(id: i32) -> Option<BrokerId> {
    (id >= 0).then_some(BrokerId(id))
}

/// Decodes the key of the voter that a request is addressed to, if it has one.
fn voter_of(id: i32, directory_id: Uuid) -> Option<ReplicaKey> {
    id_of(id).map(|id| ReplicaKey::new(id, directory_id))
}

/// Decodes the leader of a response. `endpoints` are the response's node endpoints, which belong to `listener`.
fn leader_of(id: i32, listener: &str, endpoints: impl Iterator<Item = (i32, String, u16)>) -> Option<Leader> {
    let id = id_of(id)?;
    let own = endpoints.filter(|(node, ..)| *node == id.0);
    let endpoints = Endpoints::new(own.map(|(_, host, port)| (listener.to_owned(), Address::new(host, port))));
    Some(Leader { id, endpoints })
}
