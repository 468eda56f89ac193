//! One authenticated socket to a broker: version negotiation, the limit on requests in flight, and request timeouts.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use env::Env;
use protocol::api_versions_request::ApiVersionsRequest;
use protocol::{ApiKey, Request, decode_response_header, encode_request};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::address::Address;
use crate::api_versions::{Negotiation, Versions, decode_negotiation};
use crate::call_error::CallError;
use crate::connector::reach_within;
use crate::request_queue::{self, RequestQueue};

/// The client id, timeouts and limits of a connection.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ConnectionOptions {
    pub client_id: String,
    /// The timeout of connection setup. The DNS lookup before it may take as long as a request.
    pub connect_timeout: Duration,
    /// The most requests in flight. Further requests wait before they are sent.
    pub in_flight_max: usize,
    /// The size limit of a response. A larger response closes the connection.
    pub response_bytes_max: usize,
    /// The timeout of requests for which the caller gives none.
    pub request_timeout: Duration,
}

impl Default for ConnectionOptions {
    fn default() -> ConnectionOptions {
        ConnectionOptions {
            client_id: "ottla".to_owned(),
            connect_timeout: Duration::from_secs(10),
            in_flight_max: 5,
            response_bytes_max: 128 << 20,
            request_timeout: Duration::from_secs(30),
        }
    }
}

/// A queued request, with the channel and the deadline of its response.
pub(crate) struct SentRequest {
    pub response: oneshot::Receiver<Bytes>,
    pub deadline: env::Instant,
}

pub(crate) struct Socket {
    shared: Arc<RequestQueue>,
    pub env: Env,
    pub options: ConnectionOptions,
    peer: String,
    pub versions: Versions,
    /// The time, in nanoseconds, from which this socket should be replaced because its SASL session expires soon.
    renew_at: AtomicU64,
    /// Whether a request that has no response (Produce with acks=0) has been sent on this socket.
    has_sent_one_way: AtomicBool,
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.shared.close("closed by the client");
    }
}

/// The backoff after a failed attempt to replace a socket whose SASL session expires soon.
const RENEWAL_BACKOFF: Duration = Duration::from_secs(10);
/// The newest version of ApiVersions that does not carry the expected cluster id and node id.
const API_VERSIONS_VERSION: i16 = 4;

impl Socket {
    /// Connects to the first address of the host that accepts, and negotiates the API versions.
    pub async fn open(env: &Env, address: &Address, options: &ConnectionOptions) -> Result<Socket, CallError> {
        let lookup_timeout = options.request_timeout.max(options.connect_timeout);
        let connection = reach_within(env, address, lookup_timeout, options.connect_timeout).await?;
        let env::net::Connection { receiver, sender, renew_at, .. } = connection;
        let shared = RequestQueue::new(options.in_flight_max, sender);
        env.spawn.task("client-write", Box::pin(request_queue::write(shared.clone())));
        let bytes_max = options.response_bytes_max;
        env.spawn.task("client-read", Box::pin(request_queue::read(shared.clone(), receiver, bytes_max)));
        let (env, options, versions) = (env.clone(), options.clone(), Versions::default());
        let (renew_at, has_sent_one_way) =
            (AtomicU64::new(renew_at.unwrap_or(env::Instant::NEVER).0), AtomicBool::new(false));
        let mut socket =
            Socket { shared, env, options, peer: address.to_string(), versions, renew_at, has_sent_one_way };
        socket.versions = socket.negotiate().await?;
        Ok(socket)
    }

    pub fn is_closed(&self) -> bool {
        self.shared.closed().is_some()
    }

    pub fn close(&self, reason: impl Into<String>) {
        self.shared.close(reason);
    }

    /// Whether this socket should be replaced because its SASL session expires soon.
    pub fn needs_renewal(&self) -> bool {
        let renew_at = self.renew_at.load(Ordering::Relaxed);
        renew_at != env::Instant::NEVER.0 && self.env.clock.now().0 >= renew_at && !self.is_closed()
    }

    /// Postpones the replacement of this socket, after an attempt to replace it has failed or is taking long.
    pub fn postpone_renewal(&self) {
        self.renew_at.store((self.env.clock.now() + RENEWAL_BACKOFF).0, Ordering::Relaxed);
    }

    /// Waits until the broker has processed all requests, and returns all in-flight permits, so that no new request is
    /// sent while the caller holds them. Returns `None` if the socket has closed.
    pub async fn idle(&self) -> Option<OwnedSemaphorePermit> {
        let all = self.options.in_flight_max.max(1) as u32;
        let permits = self.shared.in_flight.clone().acquire_many_owned(all).await.ok()?;
        if self.has_sent_one_way.load(Ordering::Relaxed) {
            // A broker processes requests in order, so the response to this one proves that earlier acks=0 requests are
            // done.
            let frame = self.encode(&ApiVersionsRequest::default(), 0).ok()?;
            let own = Arc::new(Semaphore::new(1)).try_acquire_owned().ok()?;
            self.shared.send(frame, own).ok()?.await.ok()?;
        }
        Some(permits)
    }

    async fn negotiate(&self) -> Result<Versions, CallError> {
        let api_key = ApiKey::ApiVersions;
        let mut version = API_VERSIONS_VERSION;
        loop {
            let request = ApiVersionsRequest {
                client_software_name: "ottla".to_owned(),
                client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
                ..Default::default()
            };
            let request = if version < 3 { ApiVersionsRequest::default() } else { request };
            let timeout = self.options.request_timeout;
            let sent = self.send(&request, version, timeout).await?;
            let frame = self.wait(api_key, sent, timeout).await?;
            let decode = |error| CallError::Decode { api_key, version, error };
            let (_, body) = decode_response_header(api_key, version, &frame).map_err(decode)?;
            match decode_negotiation(version, body).map_err(decode)? {
                Negotiation::Versions(versions) => return Ok(versions),
                Negotiation::RetryWith(lower) => version = lower,
                Negotiation::Refused(error) => return Err(self.closed(format!("ApiVersions was refused: {error}"))),
            }
        }
    }

    fn encode<R: Request>(&self, request: &R, version: i16) -> Result<Vec<u8>, CallError> {
        encode_request(request, version, 0, Some(&self.options.client_id)).map_err(|error| CallError::Encode {
            api_key: R::KEY,
            version,
            error,
        })
    }

    pub async fn send<R: Request>(
        &self,
        request: &R,
        version: i16,
        timeout: Duration,
    ) -> Result<SentRequest, CallError> {
        let deadline = self.env.clock.now() + timeout;
        let frame = self.encode(request, version)?;
        let permit = self.permit(R::KEY, deadline, timeout).await?;
        let response = self.shared.send(frame, permit).map_err(|reason| self.closed(reason))?;
        Ok(SentRequest { response, deadline })
    }

    pub async fn send_one_way<R: Request>(
        &self,
        request: &R,
        version: i16,
        timeout: Duration,
    ) -> Result<(), CallError> {
        let deadline = self.env.clock.now() + timeout;
        let frame = self.encode(request, version)?;
        let permit = self.permit(R::KEY, deadline, timeout).await?;
        self.has_sent_one_way.store(true, Ordering::Relaxed);
        let written = self.shared.send_one_way(frame, permit).map_err(|reason| self.closed(reason))?;
        tokio::select! {
            biased;
            written = written => written.map_err(|_| self.closed("closed")),
            () = self.env.clock.sleep_until(deadline) => Err(self.timed_out(R::KEY, timeout)),
        }
    }

    /// Waits until the limit on requests in flight allows one more.
    async fn permit(
        &self,
        api_key: ApiKey,
        deadline: env::Instant,
        timeout: Duration,
    ) -> Result<OwnedSemaphorePermit, CallError> {
        if let Ok(permit) = self.shared.in_flight.clone().try_acquire_owned() {
            return Ok(permit);
        }
        tokio::select! {
            biased;
            permit = self.shared.in_flight.clone().acquire_owned() => permit.map_err(|_| self.closed("closed")),
            () = self.env.clock.sleep_until(deadline) => Err(self.timed_out(api_key, timeout)),
        }
    }

    pub async fn wait(&self, api_key: ApiKey, sent: SentRequest, timeout: Duration) -> Result<Bytes, CallError> {
        tokio::select! {
            biased;
            response = sent.response => response.map_err(|_| self.closed("closed")),
            () = self.env.clock.sleep_until(sent.deadline) => Err(self.timed_out(api_key, timeout)),
        }
    }

    /// Closes the connection after a request timeout. Responses arrive in order, so all later ones would be late too.
    fn timed_out(&self, api_key: ApiKey, after: Duration) -> CallError {
        self.shared.close(format!("{api_key} got no response within {} ms", after.as_millis()));
        CallError::Timeout { api_key, peer: self.peer.clone(), after }
    }

    fn closed(&self, reason: impl Into<String>) -> CallError {
        let reason = self.shared.closed().unwrap_or_else(|| reason.into());
        CallError::Closed { peer: self.peer.clone(), reason }
    }
}
