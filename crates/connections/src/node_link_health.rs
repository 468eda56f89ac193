//! Tracks a node's links to other nodes, where a link is one purpose (such as heartbeats) at one address. Applies the
//! connection setup timeout, and reports a link that keeps failing: in the node's health, and by one warning per minute
//! and peer. The callers own the connections and do the retries.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use env::{Backoff, Clock, Env, Instant};
use protocol::{ErrorCode, Message};

use crate::address::Address;
use crate::call_error::{CallError, ConnectFailure};
use crate::connection::Connection;
use crate::node_error_messages;
use crate::socket::ConnectionOptions;

/// The state of a node's connection attempts and requests to its peers. Clones are cheap and share that state.
#[derive(Clone, Debug, Default)]
pub struct Links {
    setup_timeout: SetupTimeout,
    is_unreported: bool,
    peers: Arc<Mutex<BTreeMap<PeerKey, Arc<Mutex<Peer>>>>>,
}

/// The timeout of connection setup. As in Kafka, it doubles with each consecutive timeout (KIP-601).
#[derive(Clone, Copy, Debug)]
pub struct SetupTimeout {
    /// The value of `socket.connection.setup.timeout.ms`.
    pub initial: Duration,
    /// The value of `socket.connection.setup.timeout.max.ms`.
    pub max: Duration,
}

/// One attempt to connect or send a request to a peer. Dropping it without an outcome records neither success nor
/// failure.
pub struct Attempt {
    clock: Arc<dyn Clock>,
    setup_timeout: SetupTimeout,
    is_unreported: bool,
    peer: Arc<Mutex<Peer>>,
    purpose: &'static str,
    node: Option<i32>,
    began: Instant,
}

/// A peer with a persistent failure.
pub struct FailingPeer {
    /// It is `None` for a broker that does not advertise this node's inter-broker listener.
    pub address: Option<Address>,
    /// The peer, the cause and the remedy, as a message for the operator.
    pub problem: String,
    /// Whether a request is still being retried, or has failed in a way that no retry can help.
    pub is_ongoing: bool,
    /// Whether a connection could not be set up.
    pub is_of_setup: bool,
}

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum PeerKey {
    Address(Address),
    /// A broker that does not advertise this node's inter-broker listener.
    Unlisted(i32),
}

#[derive(Debug)]
struct Peer {
    key: PeerKey,
    links: BTreeMap<&'static str, Link>,
    used_at: Instant,
    connected_at: Instant,
    /// The number of consecutive connection setup timeouts.
    timeouts: u32,
    warned_at: Option<Instant>,
    /// Whether a failure of this peer has been logged, and its recovery has not.
    has_warned: bool,
}

#[derive(Debug, Default)]
struct Link {
    /// The number of attempts in progress.
    attempts: usize,
    succeeded_at: Instant,
    failure: Option<LinkFailure>,
}

#[derive(Debug)]
struct LinkFailure {
    node: Option<i32>,
    /// The cause of the failure and its remedy, as a message for the operator.
    cause: String,
    kind: FailureKind,
    since: Instant,
    last_at: Instant,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum FailureKind {
    /// Retrying cannot help, so the failure is reported at once: the request may not be sent again for a long time.
    Permanent,
    Request,
    /// Connecting failed. Any later connection to the peer clears this failure.
    Setup,
    Timeout,
}

/// A failure is reported only after this time, since an election or the restart of a node may take that long.
pub const LASTING_AFTER: Duration = Duration::from_secs(5);
/// A failure is forgotten if the request has not been attempted again for this long.
const UNUSED_AFTER: Duration = Duration::from_secs(10);
/// The longest backoff of any request that a node keeps retrying is below this.
const RETRIED_WITHIN: Duration = Duration::from_secs(3);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// The most peers that [`Links::problem`] describes. The log reports all failing peers.
const PEERS_SHOWN_MAX: usize = 3;

impl Links {
    pub fn new(setup_timeout: SetupTimeout) -> Self {
        Self { setup_timeout, ..Self::default() }
    }

    /// Returns a new tracker with the same timeouts, which logs failures only at debug level.
    pub fn unreported(&self) -> Self {
        Self { is_unreported: true, ..Self::new(self.setup_timeout) }
    }

    /// Begins an attempt. `node` is the node that is expected at the address, if that is known.
    pub fn attempt(&self, env: &Env, node: Option<i32>, address: &Address, purpose: &'static str) -> Attempt {
        self.begin(env, node, PeerKey::Address(address.clone()), purpose)
    }

    /// Records that a registered broker is unreachable because it lacks this node's inter-broker listener.
    pub fn lacks_listener(&self, env: &Env, node: i32, purpose: &'static str) {
        let cause = "it does not advertise the listener that this node has as inter.broker.listener.name; add that \
                     listener to its listeners and advertised.listeners";
        self.begin(env, Some(node), PeerKey::Unlisted(node), purpose).failed_because(cause.to_owned());
    }

    /// Describes the persistent failures for the node's health report, each with its peer, cause and remedy.
    pub fn problem(&self, now: Instant) -> Option<String> {
        let mut problems: Vec<String> =
            self.peers.lock().values().filter_map(|peer| peer.lock().problem(now)).collect();
        let more = problems.len().saturating_sub(PEERS_SHOWN_MAX);
        problems.truncate(PEERS_SHOWN_MAX);
        problems.extend((more > 0).then(|| format!("the log names {more} more addresses that fail")));
        (!problems.is_empty()).then(|| problems.join("; "))
    }

    pub fn failing(&self, now: Instant) -> Vec<FailingPeer> {
        self.peers.lock().values().filter_map(|peer| peer.lock().failing(now)).collect()
    }

    /// Records that a connection to this address has been set up outside of any link.
    pub fn reached(&self, address: &Address, now: Instant) {
        if let Some(peer) = self.peers.lock().get(&PeerKey::Address(address.clone())) {
            peer.lock().connected(now);
        }
    }

    fn begin(&self, env: &Env, node: Option<i32>, key: PeerKey, purpose: &'static str) -> Attempt {
        let (now, mut peers) = (env.clock.now(), self.peers.lock());
        if !peers.contains_key(&key) {
            peers.retain(|_, peer| Arc::strong_count(peer) > 1 || now - peer.lock().used_at < WARNING_INTERVAL);
        }
        let peer = peers.entry(key).or_insert_with_key(|key| Arc::new(Mutex::new(Peer::new(key.clone())))).clone();
        {
            let mut peer = peer.lock();
            peer.used_at = now;
            let link = peer.links.entry(purpose).or_default();
            if link.current_failure(now).is_none() {
                link.failure = None;
            }
            link.attempts += 1;
        }
        let Self { setup_timeout, is_unreported, .. } = *self;
        Attempt { clock: env.clock.clone(), setup_timeout, is_unreported, peer, purpose, node, began: now }
    }
}

impl Default for SetupTimeout {
    fn default() -> Self {
        Self { initial: Duration::from_secs(10), max: Duration::from_secs(30) }
    }
}

impl Attempt {
    /// Opens a connection within the setup timeout, and records a failure.
    pub async fn connect(
        &self,
        env: &Env,
        address: &Address,
        options: ConnectionOptions,
    ) -> Result<Connection, CallError> {
        let options = ConnectionOptions { connect_timeout: self.timeout(), ..options };
        self.set_up(Box::pin(Connection::open(env, address, &options)).await)
    }

    /// Like [`Self::connect`], but opens a raw connection, on which no Kafka request is sent.
    pub async fn reach(&self, env: &Env, address: &Address) -> Result<env::Connection, CallError> {
        self.set_up(crate::reach(env, address, self.timeout()).await)
    }

    /// Records the outcome of a request. Among the error codes of a response, only an authorization failure counts as a
    /// failure.
    pub fn ended<M: Message>(&self, outcome: &Result<M, CallError>) {
        let response = match outcome {
            Ok(response) => response,
            Err(error) => return self.failed(error),
        };
        let mut denial = None;
        response.each_error_code(*M::VERSIONS.end(), &mut |code| {
            denial = denial.or(ErrorCode::from_code(code).filter(|error| node_error_messages::is_denial(*error)));
        });
        match denial {
            Some(error) => self.refused(error),
            None => self.succeeded(),
        }
    }

    pub fn succeeded(&self) {
        let (now, mut peer) = (self.clock.now(), self.peer.lock());
        let link = peer.link(self.purpose);
        (link.succeeded_at, link.failure) = (now, None);
        if peer.has_warned && peer.problem(now).is_none() {
            peer.has_warned = false;
            tracing::info!("requests to {} succeed again", peer.name(self.node));
        }
    }

    pub fn failed(&self, error: &CallError) {
        let kind = match error {
            CallError::Connect { .. } => FailureKind::Setup,
            CallError::Timeout { .. } => FailureKind::Timeout,
            _ if error.is_retriable() => FailureKind::Request,
            _ => FailureKind::Permanent,
        };
        self.note(kind, node_error_messages::of_failure(error));
    }

    /// Records that the peer has responded with an error code.
    pub fn refused(&self, error: ErrorCode) {
        self.refused_because(error, node_error_messages::of_refusal(error));
    }

    /// Like [`Self::refused`], for a caller that explains the error code. `cause` must end with the remedy.
    pub fn refused_because(&self, error: ErrorCode, cause: String) {
        let kind = if node_error_messages::is_denial(error) { FailureKind::Permanent } else { FailureKind::Request };
        self.note(kind, cause);
    }

    /// Records a failure that the caller explains. `cause` must end with the remedy.
    pub fn failed_because(&self, cause: String) {
        self.note(FailureKind::Request, cause);
    }

    fn timeout(&self) -> Duration {
        let SetupTimeout { initial, max } = self.setup_timeout;
        Backoff::new(initial, max).delay(self.peer.lock().timeouts)
    }

    fn set_up<T>(&self, outcome: Result<T, CallError>) -> Result<T, CallError> {
        let mut peer = self.peer.lock();
        match &outcome {
            Ok(_) => peer.connected(self.clock.now()),
            // Ignore the failure, because a newer attempt has connected in the meantime.
            Err(CallError::Connect { .. }) if self.began < peer.connected_at => {}
            Err(error) => {
                let is_timeout = matches!(error, CallError::Connect { kind: ConnectFailure::Timeout, .. });
                peer.timeouts = peer.timeouts.saturating_add(is_timeout.into());
                drop(peer);
                self.failed(error);
            }
        }
        outcome
    }

    fn note(&self, kind: FailureKind, cause: String) {
        let (now, mut peer) = (self.clock.now(), self.peer.lock());
        tracing::debug!(peer = peer.name(self.node), purpose = self.purpose, cause, "a request has failed");
        peer.used_at = now;
        let link = peer.link(self.purpose);
        if self.is_unreported || self.began < link.succeeded_at {
            return;
        }
        let has_waited = matches!(kind, FailureKind::Setup | FailureKind::Timeout);
        let since = link.failure.as_ref().map_or(if has_waited { self.began } else { now }, |failure| failure.since);
        link.failure = Some(LinkFailure { node: self.node, cause, kind, since, last_at: now });
        if peer.warned_at.is_none_or(|at| now - at >= WARNING_INTERVAL)
            && let Some(problem) = peer.problem(now)
        {
            (peer.warned_at, peer.has_warned) = (Some(now), true);
            drop(peer);
            tracing::warn!("{problem}");
        }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.peer.lock().link(self.purpose).attempts -= 1;
    }
}

impl Peer {
    fn new(key: PeerKey) -> Self {
        let (links, never) = (BTreeMap::new(), Instant::default());
        Self { key, links, used_at: never, connected_at: never, timeouts: 0, warned_at: None, has_warned: false }
    }

    fn link(&mut self, purpose: &'static str) -> &mut Link {
        self.links.get_mut(purpose).expect("an attempt has made its link")
    }

    fn connected(&mut self, now: Instant) {
        (self.connected_at, self.timeouts) = (now, 0);
        for link in self.links.values_mut() {
            link.failure.take_if(|failure| failure.kind == FailureKind::Setup);
        }
    }

    fn failing(&self, now: Instant) -> Option<FailingPeer> {
        let failures = self.links.values().filter_map(|link| Some((link, link.current_failure(now)?)));
        let mut lasting = failures.filter(|(_, failure)| failure.is_lasting());
        Some(FailingPeer {
            problem: self.problem(now)?,
            address: match &self.key {
                PeerKey::Address(address) => Some(address.clone()),
                PeerKey::Unlisted(_) => None,
            },
            is_of_setup: lasting.clone().any(|(_, failure)| failure.kind == FailureKind::Setup),
            is_ongoing: lasting.any(|(link, failure)| {
                link.attempts > 0 || failure.kind == FailureKind::Permanent || now < failure.last_at + RETRIED_WITHIN
            }),
        })
    }

    fn name(&self, node: Option<i32>) -> String {
        match (&self.key, node) {
            (PeerKey::Address(address), Some(node)) => format!("node {node} at {address}"),
            (PeerKey::Address(address), None) => format!("the controller at {address}"),
            (PeerKey::Unlisted(node), _) => format!("node {node}"),
        }
    }

    /// Describes this peer's oldest persistent failure, and lists all kinds of request that fail for the same cause.
    fn problem(&self, now: Instant) -> Option<String> {
        let failures = self.links.iter().filter_map(|(purpose, link)| Some((*purpose, link.current_failure(now)?)));
        let lasting = failures.filter(|(_, failure)| failure.is_lasting());
        let (_, oldest) = lasting.clone().min_by_key(|(_, failure)| failure.since)?;
        let (purposes, alike): (Vec<&str>, Vec<&LinkFailure>) =
            lasting.filter(|(_, failure)| failure.cause == oldest.cause).unzip();
        let name = self.name(alike.iter().find_map(|failure| failure.node));
        let seconds = (now - oldest.since).as_secs().max(1);
        Some(format!("requests to {name} ({}) have failed for {seconds} s: {}", purposes.join(", "), oldest.cause))
    }
}

impl Link {
    fn current_failure(&self, now: Instant) -> Option<&LinkFailure> {
        self.failure.as_ref().filter(|failure| self.attempts > 0 || now - failure.last_at < UNUSED_AFTER)
    }
}

impl LinkFailure {
    fn is_lasting(&self) -> bool {
        self.kind == FailureKind::Permanent || self.last_at - self.since >= LASTING_AFTER
    }
}
