//! The routes of the port for operators. All of them only read.
use std::sync::Arc;

use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use env::tls::Secret;
use env::{BoxFuture, Env};
use subtle::ConstantTimeEq;

use crate::prometheus_format::Format;
use crate::query_string;
use crate::scrape_body::{self, WriteMetrics};
use crate::server::{self, Handler, Open};

/// The source of a node's health and metrics.
pub trait Status: Send + Sync + 'static {
    fn health(&self) -> Health;
    /// Returns a function that writes the metrics that `query` selects, or an error message if the query is invalid.
    fn metrics(self: Arc<Self>, query: &[(String, String)]) -> Result<WriteMetrics, String>;
}

/// Finds out whether the node may be stopped now. The error has the reasons, one in each line.
pub type AskRestartable = Arc<dyn Fn() -> BoxFuture<Result<(), String>> + Send + Sync>;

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

struct Routes {
    status: Arc<dyn Status>,
    ask_restartable: AskRestartable,
    /// The credentials of HTTP Basic authentication (RFC 7617), in base64.
    login: Option<String>,
}

/// Serves HTTP until the process ends. `login` is the `name:password` that all routes except the health checks require.
pub async fn serve(
    env: Env,
    listener: server::HttpListener,
    status: Arc<dyn Status>,
    ask_restartable: AskRestartable,
    login: Option<Secret>,
) {
    let routes = Arc::new(Routes { status, ask_restartable, login: login.map(|login| BASE64.encode(login.reveal())) });
    let open: Open = Box::new(move |connection| {
        let routes = routes.clone();
        let handler: Handler =
            Box::new(move |request: Request| Box::pin(routes.clone().respond(request.into_parts().0)));
        Box::pin(std::future::ready(Some((connection, handler))))
    });
    server::serve(env, listener, open).await;
}

impl Routes {
    async fn respond(self: Arc<Self>, request: Parts) -> Response {
        let query = request.uri.query().unwrap_or_default();
        match (request.uri.path(), matches!(request.method, Method::GET | Method::HEAD)) {
            ("/health/live", true) if self.status.health().live => "live\n".into_response(),
            ("/health/live", true) => (StatusCode::SERVICE_UNAVAILABLE, "not live\n").into_response(),
            ("/health/ready", true) => readiness(self.status.health(), query).into_response(),
            ("/health/restartable", true) => restartable((self.ask_restartable)()).await.into_response(),
            ("/metrics", _) if !self.is_authenticated(&request) => {
                let asks = [(header::WWW_AUTHENTICATE, "Basic realm=\"ottla\"")];
                (StatusCode::UNAUTHORIZED, asks, "a name and a password are needed: ottla.http.login\n").into_response()
            }
            ("/metrics", true) => self.metrics(&request, query),
            ("/health/live" | "/health/ready" | "/health/restartable" | "/metrics", false) => {
                (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, "GET,HEAD")]).into_response()
            }
            _ => StatusCode::NOT_FOUND.into_response(),
        }
    }

    fn is_authenticated(&self, request: &Parts) -> bool {
        let Some(expected) = &self.login else { return true };
        let given = request.headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
        let given =
            given.and_then(|value| value.split_once(' ')).filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"));
        given.is_some_and(|(_, login)| login.trim().as_bytes().ct_eq(expected.as_bytes()).into())
    }

    fn metrics(&self, request: &Parts, query: &str) -> Response {
        let accept = request.headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
        let format = Format::accepted(&accept.collect::<Vec<_>>().join(","));
        match self.status.clone().metrics(&query_string::values(query)) {
            Ok(writing) => {
                let content_type = [(header::CONTENT_TYPE, format.content_type())];
                (StatusCode::OK, content_type, scrape_body::body(format, writing)).into_response()
            }
            Err(reason) => (StatusCode::BAD_REQUEST, format!("{reason}\n")).into_response(),
        }
    }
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
