//! A connection to one broker. Several requests may be in flight, and they keep the order in which they were sent.
use std::marker::PhantomData;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::Env;
use env::sync::Mutex;
use protocol::{ApiKey, Message, Request, View, decode_response_header};
use tokio::sync::{Mutex as AsyncMutex, oneshot};

use crate::address::Address;
use crate::api_versions::Versions;
use crate::call_error::CallError;
use crate::socket::{ConnectionOptions, SentRequest, Socket};

/// The longest time that a request waits for the socket to be replaced by a newly authenticated one.
const RENEWAL_MAX: Duration = Duration::from_secs(5);

/// A connection to a broker. Clones are cheap, and the socket closes when the last clone is dropped.
#[derive(Clone)]
pub struct Connection {
    state: Arc<ConnectionState>,
}

struct ConnectionState {
    address: Address,
    /// The current socket. It is replaced by a new one before its SASL session expires.
    socket: Mutex<Arc<Socket>>,
    /// This lock is held while the replacement socket is opened.
    renewing: AsyncMutex<()>,
}

impl Connection {
    /// Connects to the first address of the host that accepts, and negotiates the API versions.
    pub async fn open(env: &Env, address: &Address, options: &ConnectionOptions) -> Result<Connection, CallError> {
        let socket = Arc::new(Socket::open(env, address, options).await?);
        let state =
            ConnectionState { address: address.clone(), socket: Mutex::new(socket), renewing: AsyncMutex::new(()) };
        Ok(Connection { state: Arc::new(state) })
    }

    /// Sends a request in the highest version that both sides support, and waits for the response.
    pub async fn call<R: Request>(&self, request: &R) -> Result<R::Response, CallError> {
        let timeout = self.socket().options.request_timeout;
        self.call_within(request, R::KEY.stable_versions(), timeout).await
    }

    /// Sends a request in the highest of `versions` that the broker supports, and waits for the response.
    pub async fn call_within<R: Request>(
        &self,
        request: &R,
        versions: RangeInclusive<i16>,
        timeout: Duration,
    ) -> Result<R::Response, CallError> {
        let version = self.version_of(R::KEY, versions)?;
        self.send(request, version, timeout).await?.response().await?.into_owned()
    }

    /// Sends a request without waiting for the response. Waits first if `in_flight_max` requests are in flight.
    pub async fn send<R: Request>(
        &self,
        request: &R,
        version: i16,
        timeout: Duration,
    ) -> Result<Pending<R>, CallError> {
        loop {
            let socket = self.renewed(timeout).await;
            match socket.send(request, version, timeout).await {
                Ok(SentRequest { response, deadline }) => {
                    return Ok(Pending { socket, response, version, timeout, deadline, request: PhantomData });
                }
                Err(error) if !self.has_successor(&socket) => return Err(error),
                Err(_) => {} // The request was not sent, so it is safe to retry it on the new socket.
            }
        }
    }

    /// Sends a request that has no response, such as Produce with acks=0, and waits until it is written.
    pub async fn send_one_way<R: Request>(
        &self,
        request: &R,
        version: i16,
        timeout: Duration,
    ) -> Result<(), CallError> {
        loop {
            let socket = self.renewed(timeout).await;
            match socket.send_one_way(request, version, timeout).await {
                Err(_) if self.has_successor(&socket) => {}
                sent => return sent,
            }
        }
    }

    /// Returns the highest API version in `ours` that the broker supports.
    pub fn version_of(&self, api_key: ApiKey, ours: RangeInclusive<i16>) -> Result<i16, CallError> {
        self.socket().versions.choose(api_key, ours)
    }

    pub fn versions(&self) -> Versions {
        self.socket().versions.clone()
    }

    pub fn is_closed(&self) -> bool {
        self.socket().is_closed()
    }

    fn socket(&self) -> Arc<Socket> {
        self.state.socket.lock().clone()
    }

    fn has_successor(&self, socket: &Arc<Socket>) -> bool {
        !Arc::ptr_eq(&self.socket(), socket)
    }

    /// Returns the socket for the next request, after replacing it if its SASL session expires soon. If the replacement
    /// takes long, the old socket is used, since its session is still valid.
    async fn renewed(&self, timeout: Duration) -> Arc<Socket> {
        let socket = self.socket();
        if !socket.needs_renewal() {
            return socket;
        }
        let clock = &socket.env.clock;
        let deadline = clock.now() + RENEWAL_MAX.min(timeout / 2);
        tokio::select! {
            biased;
            socket = self.renew() => socket,
            () = clock.sleep_until(deadline) => {
                socket.postpone_renewal();
                self.socket()
            }
        }
    }

    /// Replaces the socket once it has no request in flight, so that no request is lost or reordered.
    async fn renew(&self) -> Arc<Socket> {
        let _alone = self.state.renewing.lock().await;
        let socket = self.socket();
        if !socket.needs_renewal() {
            return socket;
        }
        let Some(_nothing_begins) = socket.idle().await else { return socket };
        match Box::pin(Socket::open(&socket.env, &self.state.address, &socket.options)).await {
            Ok(next) if next.versions == socket.versions => {
                let next = Arc::new(next);
                *self.state.socket.lock() = next.clone();
                socket.close("replaced by a new connection before its SASL session expired");
                next
            }
            Ok(_) => {
                socket.close("the broker's API versions have changed");
                socket
            }
            Err(error) => {
                tracing::warn!(%error, "a connection's SASL session expires soon, and no new connection could be opened");
                socket.postpone_renewal();
                socket
            }
        }
    }
}

/// A request in flight. Dropping this value discards the response, but does not cancel the request.
pub struct Pending<R> {
    socket: Arc<Socket>,
    response: oneshot::Receiver<Bytes>,
    version: i16,
    timeout: Duration,
    deadline: env::Instant,
    request: PhantomData<fn() -> R>,
}

impl<R: Request> Pending<R> {
    pub async fn response(self) -> Result<Response<R>, CallError> {
        let Pending { socket, response, version, timeout, deadline, request } = self;
        let frame = socket.wait(R::KEY, SentRequest { response, deadline }, timeout).await?;
        let decode = |error| CallError::Decode { api_key: R::KEY, version, error };
        let (_, body) = decode_response_header(R::KEY, version, &frame).map_err(decode)?;
        Ok(Response { body: frame.slice_ref(body), version, request })
    }
}

/// An undecoded response. [`Self::view`] decodes it without copying, and [`Self::into_owned`] decodes a copy.
pub struct Response<R> {
    body: Bytes,
    pub version: i16,
    request: PhantomData<fn() -> R>,
}

impl<R: Request> Response<R> {
    pub fn view(&self) -> Result<<R::Response as Message>::View<'_>, CallError> {
        <R::Response as Message>::View::decode(self.version, &self.body).map_err(|error| self.error(error))
    }

    pub fn into_owned(self) -> Result<R::Response, CallError> {
        R::Response::decode(self.version, &self.body).map_err(|error| self.error(error))
    }

    /// Returns the response's bytes. `body().slice_ref(records)` keeps a part of them without copying.
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    fn error(&self, error: protocol::DecodeError) -> CallError {
        CallError::Decode { api_key: R::KEY, version: self.version, error }
    }
}
