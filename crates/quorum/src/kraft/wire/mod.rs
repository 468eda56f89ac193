//! Translates between the quorum's own types and Kafka's messages at each of their versions: for requests to other
//! replicas ([`outbound`]), and for requests that they send ([`inbound`]). Decides nothing.
pub mod inbound;
mod log_report;
pub mod outbound;

use client::Address;
use protocol::{ErrorCode, Uuid};
use record::BrokerId;

use super::message::Leader;
use super::replica::{Endpoints, ReplicaKey};
use super::store::TOPIC;

/// The only partition that there is a quorum for.
const PARTITION: i32 = 0;

/// A code that this build does not know is an error all the same.
fn error_of(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}

/// Kafka's "nobody" is -1.
fn id_of(id: i32) -> Option<BrokerId> {
    (id >= 0).then_some(BrokerId(id))
}

/// Whom a request is meant for, if it says so.
fn voter_of(id: i32, directory_id: Uuid) -> Option<ReplicaKey> {
    id_of(id).map(|id| ReplicaKey::new(id, directory_id))
}

/// The leader that an answer names. `endpoints` are all addresses in the answer, for the listener that was asked.
fn leader_of(id: i32, listener: &str, endpoints: impl Iterator<Item = (i32, String, u16)>) -> Option<Leader> {
    let id = id_of(id)?;
    let own = endpoints.filter(|(node, ..)| *node == id.0);
    let endpoints = Endpoints::new(own.map(|(_, host, port)| (listener.to_owned(), Address::new(host, port))));
    Some(Leader { id, endpoints })
}
