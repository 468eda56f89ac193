//! The guards and logins for a listener that serves programs: the schema registry's, or the REST proxy's. It
//! takes no cookies, and its limits suit a fleet of clients.
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::{Body, BodyDataStream, HttpBody};
use axum::http::request::Parts;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use bytes::Bytes;
use env::{BoxFuture, Env};
use futures_core::Stream;
use http_server::Buffers;
use http_server::server::HttpListener;
use security::Principal;

use crate::backend::{Backend, Settings};
use crate::connections::{self, check_address};
use crate::login_table::LoginTable;
use crate::logins::{Identity, LoginAttempts, Logins, Peer, Proof, unauthorized};
use crate::{ApiError, guards};

/// A whole fleet may have one principal, and each of its addresses has a login of its own.
const LOGINS_MAX: usize = 4096;

pub struct ClientGateway {
    pub env: Env,
    pub settings: Arc<Settings>,
    pub backend: Arc<dyn Backend>,
    pub buffers: Arc<Buffers>,
    logins: Arc<Logins>,
}

/// An API behind a [`ClientGateway`].
pub trait ClientApi: Send + Sync {
    /// Responds to a request that has passed the guards and the login.
    fn respond(self: Arc<Self>, sender: Sender, request: Parts, body: Body) -> BoxFuture<Response>;
    /// Makes the response to a request that has not.
    fn refusal(&self, request: &Parts, error: ApiError) -> Response;
}

/// Who has sent a request.
pub struct Sender {
    pub principal: Principal,
    pub address: SocketAddr,
}

impl ClientGateway {
    pub fn new(
        env: Env,
        settings: Settings,
        backend: Arc<dyn Backend>,
        buffers: Arc<Buffers>,
        attempts: Arc<LoginAttempts>,
    ) -> Arc<ClientGateway> {
        let (settings, verified) = (Arc::new(settings), LoginTable::new(LOGINS_MAX, LOGINS_MAX));
        let logins = Arc::new(Logins::new(env.clone(), settings.clone(), backend.clone(), verified, attempts));
        Arc::new(ClientGateway { env, settings, backend, buffers, logins })
    }

    pub fn serve(self: Arc<Self>, listener: HttpListener, api: Arc<dyn ClientApi>) -> BoxFuture<()> {
        let (env, backend, settings) = (self.env.clone(), self.backend.clone(), self.settings.clone());
        let respond = move |request, body, peer| -> BoxFuture<Response> {
            Box::pin(self.clone().respond(api.clone(), request, body, peer))
        };
        Box::pin(connections::serve(env, listener, backend, settings, Arc::new(respond)))
    }

    async fn respond(self: Arc<Self>, api: Arc<dyn ClientApi>, request: Parts, body: Body, peer: Peer) -> Response {
        let mut response = match self.identify(&request, &peer).await {
            Ok((principal, proof)) => {
                let body = self.ending_with_login(body, proof);
                api.respond(Sender { principal, address: peer.address }, request, body).await
            }
            Err(error) => api.refusal(&request, error),
        };
        if response.status() == 401 {
            let challenge =
                if self.settings.accepts_passwords { "Basic realm=\"ottla\"" } else { "Bearer realm=\"ottla\"" };
            response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
        }
        response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        response
    }

    async fn identify(&self, request: &Parts, peer: &Peer) -> Result<(Principal, Proof), ApiError> {
        // A browser has no credentials for a name that an attacker has rebound, so with a login every name is safe.
        if peer.principal.as_ref().is_some_and(Principal::is_anonymous) {
            guards::check_host(request, &self.settings.hosts)?;
        }
        check_address(&*self.backend, peer)?;
        guards::check_origin(request, &self.settings.hosts)
            .map_err(|error| error.remedy("send the request from a program, not from a web page"))?;
        if let Some(principal) = peer.principal.clone() {
            return Ok((principal, Proof::Connection));
        }
        match self.logins.identify_by_header(request, peer).await? {
            Identity::Known(principal, proof) => Ok((principal, proof)),
            Identity::Unknown(_) => Err(unauthorized("a login is needed")),
        }
    }

    /// A body without a length can go on for ever, and must not outlast its login.
    fn ending_with_login(&self, body: Body, proof: Proof) -> Body {
        if matches!(proof, Proof::Connection) || body.size_hint().exact().is_some() {
            return body;
        }
        Body::from_stream(UntilLoginEnds { chunks: body.into_data_stream(), ended: self.logins.clone().ended(proof) })
    }
}

struct UntilLoginEnds {
    chunks: BodyDataStream,
    ended: BoxFuture<()>,
}

impl Stream for UntilLoginEnds {
    type Item = Result<Bytes, axum::Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.ended.as_mut().poll(context).is_pending() {
            return Pin::new(&mut self.chunks).poll_next(context);
        }
        self.ended = Box::pin(std::future::ready(()));
        Poll::Ready(Some(Err(axum::Error::new("the login has ended"))))
    }
}
