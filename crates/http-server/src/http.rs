//! The routes of the HTTP server, and the adapter that lets axum use the sockets of `env`.
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{RawQuery, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use env::net::{Receive, Send};
use env::tls::Secret;
use env::{BoxFuture, Clock, Listener};
use subtle::ConstantTimeEq;
use tokio::io::Join;

use crate::prometheus_format::Format;
use crate::query_string;
use crate::scrape_body::{self, WriteMetrics};

/// The source of a node's health and metrics.
pub trait Status: std::marker::Send + Sync + 'static {
    fn health(&self) -> Health;
    /// Returns a function that writes the metrics that `query` selects, or an error message if the query is invalid.
    fn metrics(self: Arc<Self>, query: &[(String, String)]) -> Result<WriteMetrics, String>;
}

/// Finds out whether the node may be stopped now. The error has the reasons, one in each line.
pub type AskRestartable = Arc<dyn Fn() -> BoxFuture<Result<(), String>> + std::marker::Send + Sync>;

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Health {
    /// False if the process should be restarted.
    pub live: bool,
    /// The reason why the node is not ready for clients, or `None` if it is ready.
    pub not_ready: Option<String>,
    /// A problem that the operator should know about, although the node is ready.
    pub notice: Option<String>,
    /// Describes the replicas that are not yet in their ISRs. Meanwhile no other broker should be stopped.
    pub out_of_sync: Option<String>,
}

/// Serves HTTP until the process ends. `login` is the `name:password` that all routes except the health checks require.
pub async fn serve(
    listener: Box<dyn Listener>,
    clock: Arc<dyn Clock>,
    status: Arc<dyn Status>,
    ask_restartable: AskRestartable,
    login: Option<Secret>,
) -> io::Result<()> {
    let guarded = Router::new().route("/metrics", get(metrics));
    let guarded = match login {
        Some(login) => guarded.route_layer(from_fn_with_state(Arc::new(BasicAuth::new(&login)), BasicAuth::check)),
        None => guarded,
    };
    let routes = Router::new()
        .route("/health/live", get(live))
        .route("/health/ready", get(ready))
        .route("/health/restartable", get(move || restartable(ask_restartable())))
        .merge(guarded)
        .with_state(status);
    axum::serve(AxumListener { listener, clock }, routes).await
}

/// Middleware for HTTP Basic authentication (RFC 7617).
struct BasicAuth {
    expected: String,
}

impl BasicAuth {
    fn new(login: &Secret) -> Self {
        Self { expected: BASE64.encode(login.reveal()) }
    }

    async fn check(State(guard): State<Arc<BasicAuth>>, request: Request, next: Next) -> Response {
        let given = request.headers().get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
        let given =
            given.and_then(|value| value.split_once(' ')).filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"));
        let is_right = given.is_some_and(|(_, login)| login.trim().as_bytes().ct_eq(guard.expected.as_bytes()).into());
        if is_right {
            return next.run(request).await;
        }
        let asks = [(header::WWW_AUTHENTICATE, "Basic realm=\"ottla\"")];
        (StatusCode::UNAUTHORIZED, asks, "a name and a password are needed: ottla.http.login\n").into_response()
    }
}

async fn live(State(status): State<Arc<dyn Status>>) -> impl IntoResponse {
    match status.health().live {
        true => (StatusCode::OK, "live\n"),
        false => (StatusCode::SERVICE_UNAVAILABLE, "not live\n"),
    }
}

async fn ready(State(status): State<Arc<dyn Status>>, RawQuery(query): RawQuery) -> impl IntoResponse {
    readiness(status.health(), &query.unwrap_or_default())
}

async fn restartable(verdict: BoxFuture<Result<(), String>>) -> impl IntoResponse {
    match verdict.await {
        Ok(()) => (StatusCode::OK, "restartable\n".to_owned()),
        Err(reasons) => (StatusCode::SERVICE_UNAVAILABLE, format!("not restartable: {reasons}\n")),
    }
}

fn readiness(health: Health, query: &str) -> (StatusCode, String) {
    let Health { live, not_ready, notice, out_of_sync } = health;
    if !live {
        return (StatusCode::SERVICE_UNAVAILABLE, "not live\n".to_owned());
    }
    let must_be_in_sync = query_string::values(query).iter().any(|(name, value)| name == "in-sync" && value != "false");
    if let Some(why) = not_ready.or_else(|| out_of_sync.clone().filter(|_| must_be_in_sync)) {
        return (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n"));
    }
    match notice.into_iter().chain(out_of_sync).collect::<Vec<_>>().join("; ") {
        notices if notices.is_empty() => (StatusCode::OK, "ready\n".to_owned()),
        notices => (StatusCode::OK, format!("ready, but {notices}\n")),
    }
}

async fn metrics(State(status): State<Arc<dyn Status>>, RawQuery(query): RawQuery, headers: HeaderMap) -> Response {
    let accept: Vec<&str> = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok()).collect();
    let format = Format::accepted(&accept.join(","));
    match status.metrics(&query_string::values(&query.unwrap_or_default())) {
        Ok(writing) => {
            let content_type = [(header::CONTENT_TYPE, format.content_type())];
            (StatusCode::OK, content_type, scrape_body::body(format, writing)).into_response()
        }
        Err(reason) => (StatusCode::BAD_REQUEST, format!("{reason}\n")).into_response(),
    }
}

/// Adapts a listener of `env` to axum's `Listener` trait.
struct AxumListener {
    listener: Box<dyn Listener>,
    clock: Arc<dyn Clock>,
}

/// The backoff after a connection could not be accepted, for example for lack of file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

impl axum::serve::Listener for AxumListener {
    type Io = Join<Box<dyn Receive>, Box<dyn Send>>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, SocketAddr) {
        loop {
            match self.listener.accept().await {
                Ok(connection) => return (tokio::io::join(connection.receiver, connection.sender), connection.peer),
                Err(error) => {
                    tracing::warn!(%error, "HTTP listener: a connection could not be accepted");
                    self.clock.sleep_until(self.clock.now() + ACCEPT_RETRY).await;
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.listener.local_address())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_that_catches_up_is_ready_unless_it_must_be_in_sync() {
        let in_sync = Health { live: true, not_ready: None, notice: None, out_of_sync: None };
        let behind = Health { out_of_sync: Some("it is behind".to_owned()), ..in_sync.clone() };
        assert_eq!(readiness(in_sync, "in-sync"), (StatusCode::OK, "ready\n".to_owned()));
        for query in ["", "in-sync=false"] {
            assert_eq!(readiness(behind.clone(), query), (StatusCode::OK, "ready, but it is behind\n".to_owned()));
        }
        for query in ["in-sync", "in-sync=true"] {
            let refusal = (StatusCode::SERVICE_UNAVAILABLE, "not ready: it is behind\n".to_owned());
            assert_eq!(readiness(behind.clone(), query), refusal);
        }
    }
}
