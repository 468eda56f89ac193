//! The way to other replicas: Kafka's protocol over connections of `client`. A trait, so that tests can put something else in
//! its place.
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use client::{Address, CallError, Connection, ConnectionOptions};
use env::{BoxFuture, Env};
use parking_lot::Mutex;
use protocol::api_versions_request::ApiVersionsRequest;
use protocol::{ApiKey, Request as WireRequest};
use record::BrokerId;

use crate::kraft::machine::Unanswered;
use crate::kraft::message::{QuorumAnswer, QuorumRequest, RequestBody};
use crate::kraft::wire::asking;

/// An answer, and the bytes that came with it: batches, or a piece of a snapshot.
pub struct Answered {
    pub answer: QuorumAnswer,
    pub bytes: Bytes,
}

pub trait Network: Send + Sync {
    /// The answer or an error comes after `within` at the latest, or not long after.
    fn ask(
        &self,
        address: Address,
        request: QuorumRequest,
        within: Duration,
    ) -> BoxFuture<Result<Answered, Unanswered>>;
}

/// Most bytes of one fetch, and of one piece of a snapshot (`controller.quorum.fetch.max.bytes`).
const FETCH_BYTES: i32 = 1 << 20;
/// A single batch may be larger than what was asked for.
const RESPONSE_BYTES_MAX: usize = 32 << 20;
/// At most this many idle connections are kept for each address.
const IDLE_MAX: usize = 2;

/// The versions of Fetch that Kafka's controllers use among themselves.
const FETCH: RangeInclusive<i16> = 12..=18;

/// Connections, used again and again; one request at a time on each.
pub struct Sockets {
    shared: std::sync::Arc<Shared>,
}

struct Shared {
    env: Env,
    options: ConnectionOptions,
    /// The name of the listener whose addresses answers carry.
    listener: String,
    idle: Mutex<BTreeMap<Address, Vec<Connection>>>,
}

impl Sockets {
    pub fn new(env: &Env, node_id: BrokerId, listener: &str) -> Self {
        let options = ConnectionOptions {
            client_id: format!("raft-client-{node_id}"),
            connect_timeout: Duration::from_secs(1),
            in_flight_max: 1,
            response_bytes_max: RESPONSE_BYTES_MAX,
            ..ConnectionOptions::default()
        };
        let idle = Mutex::default();
        let shared = Shared { env: env.clone(), options, listener: listener.to_owned(), idle };
        Self { shared: std::sync::Arc::new(shared) }
    }
}

impl Network for Sockets {
    fn ask(
        &self,
        address: Address,
        request: QuorumRequest,
        within: Duration,
    ) -> BoxFuture<Result<Answered, Unanswered>> {
        let shared = self.shared.clone();
        Box::pin(async move {
            let (connection, is_used) = shared.connection(&address, within).await?;
            let outcome = shared.ask(&connection, &request, within).await;
            // The peer may have closed an idle connection a moment ago, so a new one is tried.
            let outcome = match outcome {
                Err(CallError::Closed { .. }) if is_used => {
                    let connection = shared.open(&address, within).await?;
                    let outcome = shared.ask(&connection, &request, within).await;
                    shared.keep(address, connection);
                    outcome
                }
                outcome => {
                    shared.keep(address, connection);
                    outcome
                }
            };
            outcome.map_err(|error| {
                tracing::debug!(%error, "a request to another voter was not answered");
                unanswered(&error)
            })
        })
    }
}

fn unanswered(error: &CallError) -> Unanswered {
    match error {
        CallError::Connect { is_refused: true, .. } => Unanswered::Refused,
        CallError::Encode { .. } | CallError::Unsupported { .. } => Unanswered::Unsupported,
        _ => Unanswered::Failed,
    }
}

impl Shared {
    async fn connection(&self, address: &Address, within: Duration) -> Result<(Connection, bool), Unanswered> {
        let known = self.idle.lock().get_mut(address).and_then(Vec::pop).filter(|known| !known.is_closed());
        match known {
            Some(connection) => Ok((connection, true)),
            None => Ok((self.open(address, within).await?, false)),
        }
    }

    async fn open(&self, address: &Address, within: Duration) -> Result<Connection, Unanswered> {
        let options = ConnectionOptions { request_timeout: within, ..self.options.clone() };
        Connection::open(&self.env, address, &options).await.map_err(|error| {
            tracing::debug!(%error, "another voter cannot be reached");
            unanswered(&error)
        })
    }

    fn keep(&self, address: Address, connection: Connection) {
        if !connection.is_closed() {
            let mut idle = self.idle.lock();
            let known = idle.entry(address).or_default();
            if known.len() < IDLE_MAX {
                known.push(connection);
            }
        }
    }

    async fn ask(
        &self,
        connection: &Connection,
        request: &QuorumRequest,
        within: Duration,
    ) -> Result<Answered, CallError> {
        let listener = &self.listener;
        let answer = match &request.ask {
            RequestBody::Vote { voter, last, is_pre_vote } => {
                let wire = asking::vote(request, *voter, *last, *is_pre_vote);
                asking::voted(call(connection, &wire, within).await?, listener)
            }
            RequestBody::BeginEpoch { voter, endpoints } => {
                let wire = asking::begin_epoch(request, *voter, endpoints);
                asking::begun(call(connection, &wire, within).await?, listener)
            }
            RequestBody::EndEpoch { successors, endpoints } => {
                let wire = asking::end_epoch(request, successors, endpoints);
                asking::ended(call(connection, &wire, within).await?, listener)
            }
            RequestBody::Fetch(fetch) => {
                let version = connection.version_of(ApiKey::Fetch, FETCH)?;
                let wire = asking::fetch(request, fetch, FETCH_BYTES, version);
                let response = connection.call_within(&wire, version..=version, within).await?;
                let (answer, bytes) = asking::fetched(response, listener);
                return Ok(Answered { answer, bytes });
            }
            RequestBody::FetchSnapshot(fetch) => {
                let wire = asking::fetch_snapshot(request, fetch, FETCH_BYTES);
                let (answer, bytes) = asking::snapshot_fetched(call(connection, &wire, within).await?, listener);
                return Ok(Answered { answer, bytes });
            }
            RequestBody::AddVoter { voter, waits_for_commit } => {
                let wire = asking::add_voter(request, voter, *waits_for_commit, within.as_millis() as i32);
                asking::voter_added(call(connection, &wire, within).await?)
            }
            RequestBody::RemoveVoter { voter } => {
                let wire = asking::remove_voter(request, *voter);
                asking::voter_removed(call(connection, &wire, within).await?)
            }
            RequestBody::UpdateVoter { voter } => {
                let wire = asking::update_voter(request, voter);
                asking::voter_updated(call(connection, &wire, within).await?, listener)
            }
            RequestBody::ApiVersions => {
                let wire = ApiVersionsRequest {
                    client_software_name: "ottla".to_owned(),
                    client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
                    ..Default::default()
                };
                asking::versions(connection.call_within(&wire, 3..=4, within).await?)
            }
            RequestBody::Identify => {
                let (cluster, quorum) = asking::identify();
                let cluster = connection.call_within(&cluster, 1..=2, within).await?;
                // A node that cannot answer this request has no part in a founding.
                let quorum = match connection.call_within(&quorum, 2..=2, within).await {
                    Err(CallError::Unsupported { .. }) => None,
                    response => Some(response?),
                };
                asking::identity(cluster, quorum)
            }
            RequestBody::Unreadable => unreachable!("nobody asks that"),
        };
        Ok(Answered { answer, bytes: Bytes::new() })
    }
}

async fn call<R: WireRequest>(connection: &Connection, wire: &R, within: Duration) -> Result<R::Response, CallError> {
    connection.call_within(wire, R::KEY.versions(), within).await
}
