//! The console of a controller-only node, which only points to the brokers. Such a node has no listener for clients
//! whose logins it could use, and no credentials for the inter-broker listener.
use std::sync::Arc;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use env::Env;
use gateway::guards;
use http_server::server::{Handler, HttpListener, Open};

use crate::ApiError;

const MESSAGE: &str = "this node is a controller only, and serves no clients";

/// `remedy` says where the brokers are.
pub async fn serve_controller_notice(
    env: Env,
    listener: HttpListener,
    hosts: Vec<String>,
    remedy: Box<dyn Fn() -> String + Send + Sync>,
) {
    let respond = Arc::new(move |request: Request| {
        let (request, status) = (request.into_parts().0, StatusCode::MISDIRECTED_REQUEST);
        guards::with_security_headers(match guards::check_host(&request, &hosts) {
            Err(error) => error.into_response(),
            Ok(()) if request.uri.path() == "/" => {
                (status, format!("Ottla: {MESSAGE}; {}.\n", remedy())).into_response()
            }
            Ok(()) => ApiError::new(status, MESSAGE).remedy(remedy()).into_response(),
        })
    });
    let open: Open = Box::new(move |connection| {
        let respond = respond.clone();
        let handler: Handler = Box::new(move |request| Box::pin(std::future::ready(respond(request))));
        Box::pin(std::future::ready(Some((connection, handler))))
    });
    http_server::server::serve(env, listener, open).await;
}
