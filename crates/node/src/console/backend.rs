//! Gives the console the security of one Kafka listener, and Kafka clients for its users.
use std::net::{IpAddr, SocketAddr};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use client::{Address, ConnectionOptions, Session};
use console::{AuthorizationCode, AuthorizationRequest, Backend, Credentials, Login, SignOnError};
use env::{BoxFuture, Connection, Env};
use handlers::broker_apis::impersonation::ClientIdentity;
use inspection::console_logins::{ConsoleLogin, FindConsoleLogin};
use network::audit_events::{Event, truncated};
use network::authentication::Authenticator;
use security::Principal;

use super::caller_network::{BrokerAccess, CallerNetwork};
use super::credentials::{self, Verdict};
use super::remote_logins::RemoteLogins;
use super::single_sign_on::SingleSignOn;
use crate::blocking_disk_tasks::on_worker;
use crate::listeners::connection_limits::DynamicConnectionLimits;

/// The listener in the audit log. The names of Kafka's listeners are in upper case, so none can have this one.
const AUDITED_LISTENER: &str = "console";
const TLS: &str = "TLS";
const OIDC: &str = "OpenID Connect";

pub(super) struct NodeBackend {
    pub access: Arc<BrokerAccess>,
    /// The name of the Kafka listener.
    pub listener: String,
    pub authenticator: Arc<Authenticator>,
    pub connection_limits: Arc<DynamicConnectionLimits>,
    pub remote_logins: Arc<RemoteLogins>,
    pub sign_on: Option<Arc<SingleSignOn>>,
}

impl Backend for NodeBackend {
    fn accept(self: Arc<Self>, connection: Connection) -> BoxFuture<Option<(Connection, Option<Principal>)>> {
        Box::pin(async move {
            let address = connection.peer.ip();
            if !self.admits(address) {
                tracing::info!(%address, "a connection to the console is refused: max.connections.per.ip allows it none");
                return None;
            }
            let accepted = self.handshake(connection).await;
            accepted.map_err(|reason| self.record(address, TLS, None, Err(&reason))).ok()
        })
    }

    /// Operators use a limit of 0 to keep hosts out.
    fn admits(&self, address: IpAddr) -> bool {
        self.connection_limits.now().of_ip(address) != 0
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

    fn begin_sign_on(self: Arc<Self>, redirect_uri: String) -> BoxFuture<Result<AuthorizationRequest, SignOnError>> {
        Box::pin(async move { self.sign_on.as_ref().ok_or(SignOnError::NotConfigured)?.begin(&redirect_uri).await })
    }

    fn finish_sign_on(
        self: Arc<Self>,
        code: AuthorizationCode,
        address: IpAddr,
    ) -> BoxFuture<Result<Login, SignOnError>> {
        Box::pin(async move {
            let login = self.sign_on.clone().ok_or(SignOnError::NotConfigured)?.finish(code).await;
            match &login {
                Ok(login) => self.record(address, OIDC, None, Ok(&login.principal)),
                Err(error) => self.record(address, OIDC, None, Err(&error.to_string())),
            }
            login
        })
    }

    fn find_login(
        self: Arc<Self>,
        broker: i32,
        key: [u8; 32],
        is_logout: bool,
    ) -> BoxFuture<Result<Option<ConsoleLogin>, String>> {
        let query = FindConsoleLogin { key, listener: self.listener.clone(), is_logout };
        Box::pin(self.remote_logins.clone().find(broker, query))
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
