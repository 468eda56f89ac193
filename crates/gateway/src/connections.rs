//! Accepts the connections of a listener, and tells with each request from where it comes.
use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use env::{BoxFuture, Env};
use http_server::server::{Handler, HttpListener, Open};

use crate::backend::{Backend, Settings};
use crate::logins::Peer;
use crate::{ApiError, forwarded_for};

type Respond = Arc<dyn Fn(Parts, Body, Peer) -> BoxFuture<Response> + Send + Sync>;

pub async fn serve(
    env: Env,
    listener: HttpListener,
    backend: Arc<dyn Backend>,
    settings: Arc<Settings>,
    respond: Respond,
) {
    let open: Open = Box::new(move |connection| {
        let (backend, settings, respond) = (backend.clone(), settings.clone(), respond.clone());
        Box::pin(async move {
            let (connection, principal) = backend.accept(connection).await?;
            let peer = Peer { address: connection.peer, is_local: connection.peer.ip().is_loopback(), principal };
            let handler: Handler = Box::new(move |request| {
                let ((request, body), mut peer) = (request.into_parts(), peer.clone());
                let trusted = &settings.trusted_proxies;
                peer.address.set_ip(forwarded_for::client_address(&request.headers, peer.address.ip(), trusted));
                respond(request, body, peer)
            });
            Some((connection, handler))
        })
    });
    http_server::server::serve(env, listener, open).await;
}

/// The address may be one that a proxy has forwarded, so each request is checked.
pub fn check_address(backend: &dyn Backend, peer: &Peer) -> Result<(), ApiError> {
    let address = peer.address.ip();
    backend.admits(address).then_some(()).ok_or_else(|| {
        ApiError::new(StatusCode::FORBIDDEN, format!("max.connections.per.ip allows {address} no connections"))
    })
}
