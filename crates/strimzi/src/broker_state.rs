//! Serves what Strimzi's Kafka Agent does: the readiness for the pod's probe, and the broker state for the operator, which
//! does not restart a pod in recovery. Both are served before the node starts.
//!
//! As in Kafka, a node that has started stays ready. Otherwise a lost quorum or a full disk would take brokers out of
//! their services, and the operator would stop the roll that repairs them.
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use env::tls::{ClientAuth, TlsSettings};
use env::{Env, ListenOptions};
use http_server::server::{self, Handler, HttpListener, Open};
use node_config::Config;
use quorum::kraft::Quorum;

const READINESS_PORT: u16 = 8080;
const OPERATOR_PORT: u16 = 8443;
const CONNECTIONS_MAX: usize = 16;
const VOTE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

// The codes of Kafka's `BrokerState`.
const STARTING: u8 = 1;
const RECOVERY: u8 = 2;
const RUNNING: u8 = 3;

#[derive(Clone, Default)]
pub struct BrokerState {
    /// Whether the node works on its directories. A node that waits for others does not, since a restart may help it.
    pub is_recovering: Arc<AtomicBool>,
    has_started: Arc<AtomicBool>,
}

impl BrokerState {
    /// Serves both ports until the process ends. The operator's has the certificates of the controller listener.
    pub fn serve(&self, env: &Env, config: &Config) -> Result<(), String> {
        let own = config.to_controllers_security.tls.clone().ok_or("Strimzi's controller listener must have TLS")?;
        let settings = TlsSettings { client_auth: ClientAuth::Required, ..own };
        let tls = env.tls.as_ref().ok_or("this program was built without TLS")?.server(&settings)?;

        let state = self.clone();
        let for_probe: Open = Box::new(move |connection| {
            Box::pin(std::future::ready(Some((connection, state.handler("/v1/ready", Self::readiness)))))
        });
        listen(env, &[Ipv4Addr::LOCALHOST.into()], READINESS_PORT, for_probe)?;

        let state = self.clone();
        let for_operator: Open = Box::new(move |connection| {
            let (handshake, handler) = (tls.accept(connection), state.handler("/v1/broker-state", Self::describe));
            Box::pin(async move { Some((handshake.await.ok()?.connection, handler)) })
        });
        listen(env, &[Ipv6Addr::UNSPECIFIED.into(), Ipv4Addr::UNSPECIFIED.into()], OPERATOR_PORT, for_operator)
    }

    /// Makes a started node ready. A controller with a new disk must vote first, or the operator would stop the next one.
    pub fn note_start(&self, env: &Env, quorum: &Quorum) {
        let (has_started, clock, quorum) = (self.has_started.clone(), env.clock.clone(), quorum.clone());
        let wait = async move {
            while quorum.awaits_vote() {
                clock.sleep_until(clock.now() + VOTE_CHECK_INTERVAL).await;
            }
            has_started.store(true, Ordering::Relaxed);
        };
        env.spawn.task("readiness", Box::pin(wait));
    }

    fn handler(&self, path: &'static str, respond: fn(&Self) -> Response) -> Handler {
        let state = self.clone();
        Box::new(move |request: Request| {
            let is_meant = request.uri().path().trim_end_matches('/') == path;
            Box::pin(std::future::ready(if is_meant { respond(&state) } else { StatusCode::NOT_FOUND.into_response() }))
        })
    }

    fn code(&self) -> u8 {
        match (self.has_started.load(Ordering::Relaxed), self.is_recovering.load(Ordering::Relaxed)) {
            (true, _) => RUNNING,
            (false, true) => RECOVERY,
            (false, false) => STARTING,
        }
    }

    fn readiness(&self) -> Response {
        if self.code() == RUNNING { StatusCode::NO_CONTENT } else { StatusCode::SERVICE_UNAVAILABLE }.into_response()
    }

    fn describe(&self) -> Response {
        ([(header::CONTENT_TYPE, "application/json")], format!("{{\"brokerState\":{}}}", self.code())).into_response()
    }
}

/// Listens on the first of `addresses` that the host has.
fn listen(env: &Env, addresses: &[IpAddr], port: u16, open: Open) -> Result<(), String> {
    let mut failure = String::new();
    for address in addresses {
        match env.net.listen(SocketAddr::new(*address, port), ListenOptions::with_backlog(CONNECTIONS_MAX as u32)) {
            Ok(socket) => {
                let listener = HttpListener { socket, connections_max: CONNECTIONS_MAX };
                env.spawn.task("broker state", Box::pin(server::serve(env.clone(), listener, open)));
                return Ok(());
            }
            Err(error) => failure = error.to_string(),
        }
    }
    Err(format!("cannot listen on port {port}, which Strimzi needs: {failure}; give Ottla's listeners other ports"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_in_recovery_is_not_ready_and_has_the_state_that_strimzi_waits_for() {
        for (is_recovering, has_started, expected) in
            [(false, false, (1, 503)), (true, false, (2, 503)), (false, true, (3, 204))]
        {
            let state = BrokerState {
                is_recovering: Arc::new(is_recovering.into()),
                has_started: Arc::new(has_started.into()),
            };
            assert_eq!((state.code(), state.readiness().status().as_u16()), expected);
        }
    }
}
