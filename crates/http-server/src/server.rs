//! Accepts HTTP connections and runs hyper on each, with bounds on their number, their memory and their time.
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::response::Response;
use env::sync::Mutex;
use env::{BoxFuture, Clock, Connection, Env, Listener};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::connection_state::{ConnectionState, ObservedSocket};

/// Responds to the requests of one connection.
pub type Handler = Box<dyn Fn(Request) -> BoxFuture<Response> + Send + Sync>;
/// Prepares an accepted connection, for example by a TLS handshake. `None` closes it.
pub type Open = Box<dyn Fn(Connection) -> BoxFuture<Option<(Connection, Handler)>> + Send + Sync>;

/// The limit on the head of a request, which is also that of a connection's read buffer.
const HEAD_BYTES_MAX: usize = 32 << 10;
/// The backoff after a connection could not be accepted, for example for lack of file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// How long a closing connection discards what its client still sends.
const LINGER_MAX: Duration = Duration::from_secs(2);

/// A listener, and how many connections it may have at once.
pub struct HttpListener {
    pub socket: Box<dyn Listener>,
    pub connections_max: usize,
}

/// Serves a listener for ever.
pub async fn serve(env: Env, listener: HttpListener, open: Open) {
    let HttpListener { mut socket, connections_max } = listener;
    let connections = Arc::new(Connections::default());
    for id in 0..=u64::MAX {
        let connection = match socket.accept().await {
            Ok(connection) => connection,
            Err(error) => {
                tracing::warn!(%error, "HTTP listener: a connection could not be accepted");
                env.clock.sleep_until(env.clock.now() + ACCEPT_RETRY).await;
                continue;
            }
        };
        let (state, clock) = (ConnectionState::new(env.clock.clone()), env.clock.clone());
        let Some(slot) = connections.admit(id, &state, connections_max) else {
            tracing::warn!(peer = %connection.peer, "an HTTP connection is refused: {connections_max} others are busy");
            continue;
        };
        let opening = open(connection);
        env.spawn.connection(Box::pin(async move {
            tokio::select! { biased;
                () = state.evicted.notified() => {}
                () = serve_connection(opening, &state, &*clock) => {}
                () = state.timed_out() => tracing::debug!("an HTTP connection is closed: its client took too long"),
            }
            drop(slot);
        }));
    }
}

async fn serve_connection(
    opening: BoxFuture<Option<(Connection, Handler)>>,
    state: &Arc<ConnectionState>,
    clock: &dyn Clock,
) {
    let Some((connection, handler)) = opening.await else { return };
    let socket = TokioIo::new(ObservedSocket { connection, state: state.clone() });
    let state = state.clone();
    let service = hyper::service::service_fn(move |request: Request<Incoming>| -> BoxFuture<Result<_, Infallible>> {
        let (in_progress, body_in_progress) = state.begin_request(!request.body().is_end_stream());
        let response = handler(request.map(|body| holding(Body::new(body), body_in_progress)));
        Box::pin(async move { Ok(response.await.map(|body| holding(body, in_progress))) })
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    http.auto_date_header(false).header_read_timeout(None).max_buf_size(HEAD_BYTES_MAX).max_header_size(HEAD_BYTES_MAX);
    let mut serving = http.serve_connection(socket, service);
    if let Err(error) = (&mut serving).await {
        tracing::debug!(%error, "an HTTP connection has failed");
    }
    let connection = serving.into_parts().io.into_inner().connection;
    tokio::select! { biased;
        () = clock.sleep_until(clock.now() + LINGER_MAX) => {}
        () = linger(connection) => {}
    }
}

/// Closing a socket with unread bytes resets it, and the client may then lose the response that refuses those bytes.
async fn linger(mut connection: Connection) {
    let mut discarded = vec![0; 8 << 10];
    let _ = connection.sender.shutdown().await;
    while connection.receiver.read(&mut discarded).await.is_ok_and(|bytes| bytes > 0) {}
}

/// Returns a body that keeps `guard` for as long as it exists.
fn holding(body: Body, guard: impl Send + 'static) -> Body {
    Body::new(body.map_err(move |error| {
        let _captured = &guard;
        error
    }))
}

#[derive(Default)]
struct Connections(Mutex<BTreeMap<u64, Arc<ConnectionState>>>);

struct ConnectionSlot(Arc<Connections>, u64);

impl Connections {
    /// At the limit, the connection that has waited longest for its client is closed. Otherwise silent clients could
    /// keep out a liveness probe.
    fn admit(
        self: &Arc<Self>,
        id: u64,
        state: &Arc<ConnectionState>,
        connections_max: usize,
    ) -> Option<ConnectionSlot> {
        let mut all = self.0.lock();
        if all.len() >= connections_max {
            let (_, longest) = all.iter().filter_map(|(id, state)| Some((state.wait()?.0, *id))).min()?;
            all.remove(&longest)?.evicted.notify_one();
        }
        all.insert(id, state.clone());
        Some(ConnectionSlot(self.clone(), id))
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}
