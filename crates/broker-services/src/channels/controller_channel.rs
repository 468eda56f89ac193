//! Sends requests to the active controller, by a function call if it is in this process and otherwise over a
//! connection. It is like Kafka's `NodeToControllerChannelManager` and `ForwardingManager`.
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use connections::{Address, Attempt, CallError, Connection, ConnectionOptions, Links, Versions};
use env::Env;
use network::connection::Close;
use private_api::admin_messages::{self, Operation, Response};
use protocol::alter_partition_reassignments_request::AlterPartitionReassignmentsRequest;
use protocol::envelope_request::EnvelopeRequest;
use protocol::private_fields::ADMIN_MESSAGE;
use protocol::{ErrorCode, Message, Request, RequestFrame, TaggedField, View, decode_response_header};
use record::BrokerId;
use tokio::sync::Mutex;

use super::forwarded_principal;
use super::local_controller::{ControllerResponse, LocalController};
use crate::request_sender::Requester;

/// Returns the id of the active controller, and its address if that is known.
pub type FindActive = dyn Fn() -> Option<(BrokerId, Option<Address>)> + Send + Sync;

pub struct ControllerChannel {
    env: Env,
    links: Links,
    node_id: BrokerId,
    /// The controller of this node, if it has one.
    local: Option<Arc<dyn LocalController>>,
    find_active: Box<FindActive>,
    /// `controller.socket.timeout.ms`
    timeout: Duration,
    /// One connection for each purpose, so that a heartbeat never waits behind a slow metadata change.
    connections: [Mutex<Option<(BrokerId, Address, Connection)>>; PURPOSES],
    /// The API versions that the most recently connected controller supports.
    versions: env::sync::Mutex<Option<Arc<Versions>>>,
}

/// The purpose of a connection to the controller.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Purpose {
    AlterPartition,
    Directories,
    Forwarding,
    Heartbeat,
    ProducerIds,
    /// The requests by which a controller node registers itself, or a former one leaves the voters.
    Registration,
    /// A broker asks how far the metadata log is committed.
    MetadataBarrier,
    /// The requests behind `/health/restartable`, which wait for the heartbeats of other brokers.
    RestartVerdict,
    SchemaIds,
    /// The updates of the coordinators of cluster links, and the notes of given-up offsets.
    Links,
}

const PURPOSES: usize = 10;
/// The backoff before a retry, while no active controller is known or the response is NOT_CONTROLLER.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// How often a pending request checks whether its target is still the active controller.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long a request is retried while it gets NOT_CONTROLLER or no response.
const RETRY_MAX: Duration = Duration::from_secs(60);

impl ControllerChannel {
    pub fn new(
        env: Env,
        links: Links,
        node_id: BrokerId,
        local: Option<Arc<impl LocalController>>,
        find_active: Box<FindActive>,
        timeout: Duration,
    ) -> Self {
        let (local, (connections, versions)) = (local.map(|local| local as _), Default::default());
        Self { env, links, node_id, local, find_active, timeout, connections, versions }
    }

    /// Sends one of this node's own requests. A `CallError` means that no response was received.
    pub async fn call<R: Request>(&self, purpose: Purpose, request: &R) -> Result<R::Response, CallError> {
        self.call_within(purpose, request, self.timeout).await
    }

    /// Like [`Self::call`], with a shorter timeout. After a timeout, the next request uses a new connection.
    pub async fn call_within<R: Request>(
        &self,
        purpose: Purpose,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, CallError> {
        self.call_at(purpose, request, R::KEY.stable_versions(), timeout.min(self.timeout)).await
    }

    /// Has the controller run one of Ottla's own operations. Returns the error code, and the response if it has one.
    pub async fn run(&self, purpose: Purpose, operation: Operation) -> Result<(i16, Option<Response>), CallError> {
        let value = admin_messages::Request::Run(operation).to_json().into();
        let unknown_tagged_fields = vec![TaggedField { tag: ADMIN_MESSAGE, value }];
        let request = AlterPartitionReassignmentsRequest { unknown_tagged_fields, ..Default::default() };
        let response = self.call(purpose, &request).await?;

        let field = response.unknown_tagged_fields.iter().find(|field| field.tag == ADMIN_MESSAGE);
        Ok((response.error_code, field.and_then(|field| Response::from_json(&field.value).ok())))
    }

    /// Whether this node knows of an active controller. That controller may have died since.
    pub fn knows_active(&self) -> bool {
        (self.find_active)().is_some()
    }

    /// Returns the active controller's API versions, or `None` if it is this node or has not been reached yet.
    pub fn controller_versions(&self) -> Option<Arc<Versions>> {
        let versions = self.versions.lock().clone();
        versions.filter(|_| (self.find_active)().is_none_or(|(id, _)| id != self.node_id))
    }

    async fn call_at<R: Request>(
        &self,
        purpose: Purpose,
        request: &R,
        versions: RangeInclusive<i16>,
        timeout: Duration,
    ) -> Result<R::Response, CallError> {
        let unknown =
            || CallError::Closed { peer: "the active controller".to_owned(), reason: "there is none".to_owned() };
        let (id, address) = (self.find_active)().ok_or_else(unknown)?;
        match &self.local {
            Some(local) if id == self.node_id => self.call_local(local, request, *versions.end()).await,
            _ => {
                let call = async {
                    let address = address.ok_or_else(unknown)?;
                    let attempt = self.links.attempt(&self.env, Some(id.0), &address, purpose.name());
                    let connection = self.connect(purpose, id, address, timeout, &attempt).await?;
                    let outcome = connection.call_within(request, versions, timeout).await;
                    match &outcome {
                        // This is no connection failure: the broker lifecycle resends the heartbeat with fewer fields.
                        Err(CallError::Encode { .. }) if purpose == Purpose::Heartbeat => {}
                        outcome => attempt.ended(outcome),
                    }
                    outcome
                };
                tokio::select! { biased;
                    answer = call => answer,
                    () = self.until_another_leads(id) => {
                        Err(CallError::Closed { peer: format!("node {id}"), reason: "another controller is active by now".to_owned() })
                    }
                }
            }
        }
    }

    /// Waits until another controller is active, so that a stalled controller cannot delay heartbeats to its successor.
    async fn until_another_leads(&self, asked: BrokerId) {
        while (self.find_active)().is_none_or(|(id, _)| id == asked) {
            self.env.clock.sleep_until(self.env.clock.now() + CHECK_INTERVAL).await;
        }
    }

    /// Sends an encoded request to the controller in this process, without a socket.
    async fn call_local<R: Request>(
        &self,
        local: &Arc<dyn LocalController>,
        request: &R,
        version: i16,
    ) -> Result<R::Response, CallError> {
        let encode = |error| CallError::Encode { api_key: R::KEY, version, error };
        let frame = protocol::encode_request(request, version, 0, None).map_err(encode)?;
        let answered = local.clone().begin(Bytes::from(frame).slice(4..), Requester::local()).await;
        let closed = |Close(reason)| CallError::Closed { peer: "this node's controller".to_owned(), reason };
        let ControllerResponse { frame, .. } = answered.map_err(closed)?;
        let decode = |error| CallError::Decode { api_key: R::KEY, version, error };
        let (_, body) = decode_response_header(R::KEY, version, &frame[4..]).map_err(decode)?;
        Ok(<R::Response as protocol::Message>::View::decode(version, body).map_err(decode)?.to_message())
    }

    /// Forwards a client's request frame (without length prefix) unchanged, and retries until a controller is active.
    pub async fn forward(&self, frame: &Bytes, client: &Requester) -> Result<ControllerResponse, ErrorCode> {
        let give_up_at = self.env.clock.now() + RETRY_MAX;
        loop {
            let answered = match ((self.find_active)(), &self.local) {
                (Some((id, _)), Some(local)) if id == self.node_id => {
                    let requester = Requester { was_forwarded: true, ..client.clone() };
                    Some(local.clone().begin(frame.clone(), requester).await.map_err(|Close(reason)| {
                        tracing::debug!(reason, "the controller has rejected a forwarded request");
                        ErrorCode::UnsupportedVersion
                    }))
                }
                (Some((id, Some(address))), _) => self.forward_to(id, address, frame, client).await,
                (None | Some((_, None)), _) => None,
            };
            match answered {
                Some(Ok(answered)) if answered.is_not_controller() => {}
                Some(answered) => return answered,
                None => {}
            }
            if self.env.clock.now() >= give_up_at {
                return Err(ErrorCode::RequestTimedOut);
            }
            self.env.clock.sleep_until(self.env.clock.now() + RETRY_BACKOFF).await;
        }
    }

    /// Like [`Self::forward`], for a request that is not encoded yet. This node's own requests use no Envelope.
    pub async fn submit<R: Request>(
        &self,
        request: &R,
        version: i16,
        client_id: Option<&str>,
        client: &Requester,
    ) -> Result<(R::Response, Duration), ErrorCode> {
        if client.is_local() {
            return Ok((self.send_own(request, version).await?, Duration::ZERO));
        }
        let unreadable = |error: &dyn std::fmt::Display| {
            tracing::error!(api = ?R::KEY, version, %error, "a request to the controller cannot be encoded, or its response cannot be decoded");
            ErrorCode::UnknownServerError
        };
        let frame = protocol::encode_request(request, version, 0, client_id).map_err(|error| unreadable(&error))?;
        let ControllerResponse { frame, throttle, .. } = self.forward(&Bytes::from(frame).slice(4..), client).await?;
        let (_, body) = decode_response_header(R::KEY, version, &frame[4..]).map_err(|error| unreadable(&error))?;
        let response = <R::Response as protocol::Message>::decode(version, body).map_err(|error| unreadable(&error))?;
        Ok((response, throttle))
    }

    /// Sends one of this node's own requests, and retries until a controller is active.
    async fn send_own<R: Request>(&self, request: &R, version: i16) -> Result<R::Response, ErrorCode> {
        let give_up_at = self.env.clock.now() + RETRY_MAX;
        while self.env.clock.now() < give_up_at {
            if let Ok(response) = self.call_at(Purpose::Forwarding, request, version..=version, self.timeout).await {
                let mut is_not_controller = false;
                let not_controller = ErrorCode::NotController.code();
                response.each_error_code(version, &mut |code| is_not_controller |= code == not_controller);
                if !is_not_controller {
                    return Ok(response);
                }
            }
            self.env.clock.sleep_until(self.env.clock.now() + RETRY_BACKOFF).await;
        }
        Err(ErrorCode::RequestTimedOut)
    }

    /// Forwards a request in an Envelope. Returns `None` if it must be retried, possibly on another controller.
    async fn forward_to(
        &self,
        id: BrokerId,
        address: Address,
        frame: &Bytes,
        client: &Requester,
    ) -> Option<Result<ControllerResponse, ErrorCode>> {
        let request = EnvelopeRequest {
            request_data: frame.clone(),
            request_principal: forwarded_principal::encode(&client.principal, client.is_by_token).map(Bytes::from),
            client_host_address: match client.address {
                IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
                IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
            },
            ..Default::default()
        };
        let attempt = self.links.attempt(&self.env, Some(id.0), &address, Purpose::Forwarding.name());
        let connection = tokio::select! { biased;
            connection = self.connect(Purpose::Forwarding, id, address, self.timeout, &attempt) => connection.ok()?,
            () = self.until_another_leads(id) => return None,
        };
        let outcome = connection.call_within(&request, 0..=0, self.timeout).await;
        attempt.ended(&outcome);
        let response = outcome.ok()?;
        match (ErrorCode::from_code(response.error_code), response.response_data) {
            (Some(ErrorCode::None), Some(data)) => {
                let length = (data.len() as u32).to_be_bytes();
                let errors = errors_of(frame, &data);
                Some(Ok(ControllerResponse { frame: [&length[..], &data].concat(), throttle: Duration::ZERO, errors }))
            }
            (Some(ErrorCode::NotController), _) => None,
            (Some(error @ ErrorCode::PrincipalDeserializationFailure), _) if !client.principal.groups.is_empty() => {
                tracing::warn!(
                    controller = id.0,
                    principal = %client.principal,
                    "a request is refused: its client has groups, which a controller of Kafka or of an older release cannot \
                     authorize; upgrade the controllers, or unset ottla.oauthbearer.groups.claim.name until then"
                );
                Some(Err(error))
            }
            (error, _) => Some(Err(error.unwrap_or(ErrorCode::UnknownServerError))),
        }
    }

    async fn connect(
        &self,
        purpose: Purpose,
        id: BrokerId,
        address: Address,
        timeout: Duration,
        attempt: &Attempt,
    ) -> Result<Connection, CallError> {
        let mut slot = self.connections[purpose as usize].lock().await;
        if let Some((to, at, connection)) = &*slot
            && (*to, at) == (id, &address)
            && !connection.is_closed()
        {
            return Ok(connection.clone());
        }
        let options = ConnectionOptions {
            client_id: format!("broker-{}-{}", self.node_id, purpose.name()),
            request_timeout: timeout,
            ..ConnectionOptions::default()
        };
        let connection = attempt.connect(&self.env, &address, options).await?;
        *self.versions.lock() = Some(Arc::new(connection.versions()));
        *slot = Some((id, address, connection.clone()));
        Ok(connection)
    }
}

/// Returns all error codes in the response to a request. Both frames are passed without their length prefix.
fn errors_of(request: &[u8], response: &[u8]) -> Vec<i16> {
    let Ok(RequestFrame { api_key, api_version: version, .. }) = RequestFrame::parse(request) else {
        return Vec::new();
    };
    let Ok((_, body)) = decode_response_header(api_key, version, response) else { return Vec::new() };
    api_key.response_kind().error_codes(version, body).unwrap_or_default()
}

impl Purpose {
    fn name(self) -> &'static str {
        match self {
            Purpose::AlterPartition => "alter-partition",
            Purpose::Directories => "directory-assignments",
            Purpose::Forwarding => "forwarding",
            Purpose::Heartbeat => "heartbeat",
            Purpose::ProducerIds => "producer-ids",
            Purpose::Registration => "registration",
            Purpose::MetadataBarrier => "metadata-barrier",
            Purpose::RestartVerdict => "restart-verdict",
            Purpose::SchemaIds => "schema-ids",
            Purpose::Links => "links",
        }
    }
}
