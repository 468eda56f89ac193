//! Gives the console the security of one Kafka listener, and Kafka clients for its users.
use std::net::{IpAddr, SocketAddr};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use client::{Address, ConnectionOptions, Session};
use console::{Backend, Credentials, Login};
use env::{BoxFuture, Connection, Env};
use handlers::broker_apis::impersonation::ClientIdentity;
use network::audit_events::{Event, truncated};
use network::authentication::Authenticator;
use security::Principal;

use super::caller_network::{BrokerAccess, CallerNetwork};
use super::credentials::{self, Verdict};
use crate::blocking_disk_tasks::on_worker;
use crate::listeners::connection_limits::DynamicConnectionLimits;

/// The listener in the audit log. The names of Kafka's listeners are in upper case, so none can have this one.
const AUDITED_LISTENER: &str = "console";
const TLS: &str = "TLS";

pub(super) struct NodeBackend {
    pub access: Arc<BrokerAccess>,
    /// The name of the Kafka listener.
    pub listener: String,
    pub authenticator: Arc<Authenticator>,
    pub connection_limits: Arc<DynamicConnectionLimits>,
}

impl Backend for NodeBackend {
    fn accept(self: Arc<Self>, connection: Connection) -> BoxFuture<Option<(Connection, Option<Principal>)>> {
        Box::pin(async move {
            let address = connection.peer.ip();
            // Operators use a limit of 0 to keep hosts out.
            if self.connection_limits.now().of_ip(address) == 0 {
                tracing::info!(%address, "a connection to the console is refused: max.connections.per.ip allows it none");
                return None;
            }
            let accepted = self.handshake(connection).await;
            accepted.map_err(|reason| self.record(address, TLS, None, Err(&reason))).ok()
        })
    }

    fn log_in(self: Arc<Self>, credentials: Credentials, address: IpAddr) -> BoxFuture<Option<Login>> {
        Box::pin(async move {
            let sasl = self.authenticator.sasl.clone()?;
            // A panic on a worker would end the process, and anybody can send credentials.
            let verify = AssertUnwindSafe(move || credentials::verify(&sasl, credentials));
            let verifying = on_worker(&self.access.env, "login", move || Ok(catch_unwind(verify).ok()));
            let Verdict { mechanism, user, login } = verifying.await.ok()??;
            let outcome = login.as_ref().map(|login| &login.principal).map_err(String::as_str);
            self.record(address, mechanism, user.as_deref(), outcome);
            login.ok()
        })
    }

    fn partitions_count(&self) -> usize {
        self.access.broker.image().topics.partitions_count()
    }

    fn session(self: Arc<Self>, principal: &Principal, address: SocketAddr) -> Session {
        let (access, listener) = (self.access.clone(), self.listener.clone());
        let own = access.broker.endpoint_of(access.broker.node_id, &listener);
        let own = own.map_or_else(|| Address::new("", 0), |own| Address::new(own.host, own.port as u16));
        let caller = ClientIdentity { principal: principal.clone(), is_by_token: false, address, listener };
        let env = Env { net: Arc::new(CallerNetwork { access, caller }), ..self.access.env.clone() };
        Session::inside_broker(
            env,
            own,
            ConnectionOptions { client_id: "ottla-console".to_owned(), ..Default::default() },
        )
    }
}

impl NodeBackend {
    async fn handshake(&self, connection: Connection) -> Result<(Connection, Option<Principal>), String> {
        let (connection, subject) = match &self.authenticator.tls {
            Some(tls) => {
                let accepted = tls.accept(connection).await;
                let accepted = accepted.map_err(|error| format!("the TLS handshake failed: {error}"))?;
                (accepted.connection, accepted.subject)
            }
            None => (connection, None),
        };
        // With SASL, a certificate names no principal, as on the Kafka listener.
        if self.authenticator.sasl.is_some() {
            return Ok((connection, None));
        }
        let principal = self.authenticator.principal_of(subject)?;
        if !principal.is_anonymous() {
            self.record(connection.peer.ip(), TLS, None, Ok(&principal));
        }
        Ok((connection, Some(principal)))
    }

    fn record(&self, address: IpAddr, mechanism: &str, user: Option<&str>, outcome: Result<&Principal, &str>) {
        let (user, failure) = (user.map(truncated), outcome.err());
        if let Some(reason) = failure {
            tracing::info!(%address, ?user, mechanism, reason, "a login to the console has failed");
        }
        if let Some(audit) = &self.access.broker.audit {
            let event = Event::Authentication { listener: AUDITED_LISTENER, mechanism, failure, user: user.as_deref() };
            audit.record(outcome.unwrap_or(&Principal::anonymous()), address, &event);
        }
    }
}
