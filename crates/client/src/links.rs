//! The links of a node to other nodes: how long the setup of a connection may take, and which links keep failing. A link is
//! one purpose at one address. Its failure is reported once it has lasted, by one warning a minute for each peer and in the
//! node's health, until the link works or is no longer used. Keeps no connection, and repeats no request.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Env, Instant};
use parking_lot::Mutex;
use protocol::{ErrorCode, Message};

use crate::address::Address;
use crate::call_error::{CallError, ConnectFailure};
use crate::connection::Connection;
use crate::remedy;
use crate::socket::ConnectionOptions;

/// Cheap to clone; all clones share what they know.
#[derive(Clone, Debug, Default)]
pub struct Links {
    setup_timeout: SetupTimeout,
    is_unreported: bool,
    peers: Arc<Mutex<BTreeMap<PeerKey, Arc<Mutex<Peer>>>>>,
}

/// How long the setup of a connection may take. As in Kafka, the time doubles with each timeout in a row (KIP-601).
#[derive(Clone, Copy, Debug)]
pub struct SetupTimeout {
    /// `socket.connection.setup.timeout.ms`
    pub initial: Duration,
    /// `socket.connection.setup.timeout.max.ms`
    pub max: Duration,
}

/// One use of a link. An attempt that is dropped without an outcome says nothing about the link.
pub struct Attempt {
    clock: Arc<dyn Clock>,
    setup_timeout: SetupTimeout,
    is_unreported: bool,
    peer: Arc<Mutex<Peer>>,
    purpose: &'static str,
    node: Option<i32>,
    began: Instant,
}

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum PeerKey {
    Address(Address),
    /// A broker that has no address for this node.
    Unlisted(i32),
}

#[derive(Debug)]
struct Peer {
    key: PeerKey,
    links: BTreeMap<&'static str, Link>,
    used_at: Instant,
    connected_at: Instant,
    /// How many setups in a row have timed out.
    timeouts: u32,
    warned_at: Option<Instant>,
    /// Whether the last line in the log about this peer is a warning.
    has_warned: bool,
}

#[derive(Debug, Default)]
struct Link {
    /// How many attempts are under way.
    attempts: usize,
    succeeded_at: Instant,
    failure: Option<Failure>,
}

#[derive(Debug)]
struct Failure {
    node: Option<i32>,
    /// The cause and the remedy.
    cause: String,
    kind: FailureKind,
    since: Instant,
    last_at: Instant,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum FailureKind {
    /// Time does not help, so the failure is reported at once. The request may be a rare one.
    Permanent,
    Request,
    /// No connection could be made. Any connection to the peer ends this failure.
    Setup,
    Timeout,
}

/// A shorter failure is not reported, since an election or the restart of a node may take this long.
pub const LASTING_AFTER: Duration = Duration::from_secs(5);
/// A link that has not been tried for this long is no longer needed.
const UNUSED_AFTER: Duration = Duration::from_secs(10);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// How many peers [`Links::problem`] describes. The log has all of them.
const PEERS_SHOWN_MAX: usize = 3;

impl Links {
    pub fn new(setup_timeout: SetupTimeout) -> Self {
        Self { setup_timeout, ..Self::default() }
    }

    /// Links with the same timeouts, whose failures are logged at debug level only.
    pub fn unreported(&self) -> Self {
        Self { is_unreported: true, ..Self::new(self.setup_timeout) }
    }

    /// Begins an attempt. `node` is the node that is expected at the address, if that is known.
    pub fn attempt(&self, env: &Env, node: Option<i32>, address: &Address, purpose: &'static str) -> Attempt {
        self.begin(env, node, PeerKey::Address(address.clone()), purpose)
    }

    /// Notes that a registered broker cannot be reached because it lacks the listener that this node uses.
    pub fn lacks_listener(&self, env: &Env, node: i32, purpose: &'static str) {
        let cause = "it does not advertise the listener that this node has as inter.broker.listener.name; add that \
                     listener to its listeners and advertised.listeners";
        self.begin(env, Some(node), PeerKey::Unlisted(node), purpose).failed_because(cause.to_owned());
    }

    /// Describes the failures that have lasted, with peer, cause and remedy.
    pub fn problem(&self, now: Instant) -> Option<String> {
        let mut problems: Vec<String> =
            self.peers.lock().values().filter_map(|peer| peer.lock().problem(now)).collect();
        let more = problems.len().saturating_sub(PEERS_SHOWN_MAX);
        problems.truncate(PEERS_SHOWN_MAX);
        problems.extend((more > 0).then(|| format!("the log names {more} more addresses that fail")));
        (!problems.is_empty()).then(|| problems.join("; "))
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
    /// Opens a connection within the setup timeout. A failure is noted.
    pub async fn connect(
        &self,
        env: &Env,
        address: &Address,
        options: ConnectionOptions,
    ) -> Result<Connection, CallError> {
        let options = ConnectionOptions { connect_timeout: self.timeout(), ..options };
        self.set_up(Box::pin(Connection::open(env, address, &options)).await)
    }

    /// As [`Self::connect`], for a connection on which no request is sent.
    pub async fn reach(&self, env: &Env, address: &Address) -> Result<env::Connection, CallError> {
        self.set_up(crate::reach(env, address, self.timeout()).await)
    }

    /// Notes the outcome of a request. Of the errors in a response only a missing permission is a failure of the link.
    pub fn ended<M: Message>(&self, outcome: &Result<M, CallError>) {
        let response = match outcome {
            Ok(response) => response,
            Err(error) => return self.failed(error),
        };
        let mut denial = None;
        response.each_error_code(*M::VERSIONS.end(), &mut |code| {
            denial = denial.or(ErrorCode::from_code(code).filter(|error| remedy::is_denial(*error)));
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
        self.note(kind, remedy::of_failure(error));
    }

    /// Notes that the peer has responded with an error.
    pub fn refused(&self, error: ErrorCode) {
        let kind = if remedy::is_denial(error) { FailureKind::Permanent } else { FailureKind::Request };
        self.note(kind, remedy::of_refusal(error));
    }

    /// Notes a failure that only the caller can explain. `cause` ends with the remedy.
    pub fn failed_because(&self, cause: String) {
        self.note(FailureKind::Request, cause);
    }

    fn timeout(&self) -> Duration {
        let SetupTimeout { initial, max } = self.setup_timeout;
        initial.saturating_mul(2_u32.saturating_pow(self.peer.lock().timeouts)).min(max)
    }

    fn set_up<T>(&self, outcome: Result<T, CallError>) -> Result<T, CallError> {
        let mut peer = self.peer.lock();
        match &outcome {
            Ok(_) => {
                (peer.connected_at, peer.timeouts) = (self.clock.now(), 0);
                for link in peer.links.values_mut() {
                    link.failure.take_if(|failure| failure.kind == FailureKind::Setup);
                }
            }
            // A newer attempt has connected meanwhile.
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
        link.failure = Some(Failure { node: self.node, cause, kind, since, last_at: now });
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

    fn name(&self, node: Option<i32>) -> String {
        match (&self.key, node) {
            (PeerKey::Address(address), Some(node)) => format!("node {node} at {address}"),
            (PeerKey::Address(address), None) => format!("the controller at {address}"),
            (PeerKey::Unlisted(node), _) => format!("node {node}"),
        }
    }

    /// Describes the oldest of the lasting failures, and names all links that have its cause.
    fn problem(&self, now: Instant) -> Option<String> {
        let failures = self.links.iter().filter_map(|(purpose, link)| Some((*purpose, link.current_failure(now)?)));
        let lasting = failures.filter(|(_, failure)| failure.is_lasting());
        let (_, oldest) = lasting.clone().min_by_key(|(_, failure)| failure.since)?;
        let (purposes, alike): (Vec<&str>, Vec<&Failure>) =
            lasting.filter(|(_, failure)| failure.cause == oldest.cause).unzip();
        let name = self.name(alike.iter().find_map(|failure| failure.node));
        let seconds = (now - oldest.since).as_secs().max(1);
        Some(format!("requests to {name} ({}) have failed for {seconds} s: {}", purposes.join(", "), oldest.cause))
    }
}

impl Link {
    fn current_failure(&self, now: Instant) -> Option<&Failure> {
        self.failure.as_ref().filter(|failure| self.attempts > 0 || now - failure.last_at < UNUSED_AFTER)
    }
}

impl Failure {
    fn is_lasting(&self) -> bool {
        self.kind == FailureKind::Permanent || self.last_at - self.since >= LASTING_AFTER
    }
}
