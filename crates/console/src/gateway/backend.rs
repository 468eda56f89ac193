//! What the console needs from its node. The node decides who a client is, and the console only asks.
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use client::Session;
use env::tls::Secret;
use env::{BoxFuture, Connection};
use security::Principal;

pub trait Backend: Send + Sync {
    /// Admits a connection and does its TLS handshake. The principal is `None` if each request must have a login.
    fn accept(self: Arc<Self>, connection: Connection) -> BoxFuture<Option<(Connection, Option<Principal>)>>;
    /// Verifies credentials, and records the outcome in the audit log.
    fn log_in(self: Arc<Self>, credentials: Credentials, address: IpAddr) -> BoxFuture<Option<Login>>;
    /// Returns a new Kafka client that every broker takes for this principal at this address.
    fn session(self: Arc<Self>, principal: &Principal, address: SocketAddr) -> Session;
    /// How many partitions the cluster has.
    fn partitions_count(&self) -> usize;
}

#[derive(Clone)]
pub enum Credentials {
    Password { user: String, password: Secret },
    Token(Secret),
}

#[derive(Clone)]
pub struct Login {
    pub principal: Principal,
    /// Returns false once the login has expired or its credential has changed.
    pub is_valid: Arc<dyn Fn() -> bool + Send + Sync>,
}

pub struct Settings {
    pub cluster_name: Option<String>,
    pub node_id: i32,
    pub cluster_id: String,
    /// The port of the console's listener.
    pub port: u16,
    pub is_read_only: bool,
    /// The node's own names and `ottla.http.hosts`.
    pub hosts: Vec<String>,
    pub has_tls: bool,
    pub accepts_certificates: bool,
    pub accepts_passwords: bool,
    pub accepts_tokens: bool,
    pub allows_passwords_without_tls: bool,
    pub session_timeout: Duration,
    /// `connection.failed.authentication.delay.ms`
    pub failure_delay: Duration,
}
