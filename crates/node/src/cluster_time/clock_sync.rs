//! Keeps a node's view of the cluster time up to date. It polls the clocks of the controllers and of some brokers, each
//! over its own connection, and logs clock problems. `clock_majority_rule` evaluates the responses.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use connections::{Address, Connection, ConnectionOptions, Links};
use env::collections::Collect;
use env::sync::Mutex;
use env::{Backoff, Clock, ClusterTime, Env, Instant};
use handlers::wall_clock_exchange::ClockReport;
use metadata::{Broker, Image, MetadataVersion, Update, ottla_version};
use node_config::Config;
use planted_bugs::planted;
use quorum::kraft::Quorum;
use record::BrokerId;
use tokio::sync::Notify;

use super::clock::{ClusterClock, notice, offset_of};
use super::clock_majority_rule::{PeerClock, Reading};
use super::machines::{self, Location};
use crate::auth::connection_security::OutboundEnvs;
use crate::cluster::cluster_metadata::{ClusterMetadata, links_to_brokers};

pub(crate) struct ClockSync {
    clock: Arc<ClusterClock>,
    node_id: BrokerId,
    is_broker: bool,
    quorum: Quorum,
    to_controllers: Env,
    to_brokers: Env,
    controller_links: Links,
    broker_links: Links,
    controller_listener: String,
    broker_listener: String,
    /// The hosts that this node advertises.
    own_hosts: BTreeSet<String>,
    state: Mutex<PeerTable>,
    /// Wakes all polling tasks, so that they poll immediately.
    poll_now: Notify,
}

#[derive(Default)]
struct PeerTable {
    /// The latest metadata image. Until the first one arrives, this node does not know which other nodes exist.
    image: Option<Arc<Image>>,
    peers: BTreeMap<BrokerId, Peer>,
    /// Whether this node polls no brokers, although some of them may be on other machines.
    skips_remote_brokers: bool,
    /// How many polling tasks have been started.
    tasks: u64,
    /// Since when the responses have shown a jump of the cluster time that this node has not made yet.
    jump_seen_at: Option<Instant>,
}

struct Peer {
    endpoint: Endpoint,
    location: Location,
    /// The id of the task that polls this peer. An older task for the same peer exits when it sees another id here.
    task: u64,
    response: Response,
    /// When the request for `response` began.
    asked_at: Instant,
}

/// The outcome of the last request for another node's clock.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Response {
    Clock {
        reading: Reading,
        machine_id: Option<u128>,
    },
    /// The node has not responded.
    Missing,
    /// The node does not report its clock, because it runs Apache Kafka or an older Ottla.
    Unsupported,
}

#[derive(Clone, Debug, Eq, PartialEq)]
enum Endpoint {
    Broker {
        address: Address,
        epoch: i64,
    },
    Controller(Address),
    /// A fenced broker is not polled, and counts as missing.
    Fenced {
        host: String,
    },
    /// A voter whose address is not known.
    None,
}

impl Endpoint {
    fn host(&self) -> Option<&str> {
        match self {
            Self::Broker { address, .. } | Self::Controller(address) => Some(&address.host),
            Self::Fenced { host } => Some(host),
            Self::None => None,
        }
    }
}

/// A node polls the clocks of all voters, and adds brokers until it has this many peers.
const PEERS_MAX: usize = 6;
/// With this many voters, one wrong clock is outvoted without polling any broker.
const VOTERS_ENOUGH: usize = 3;
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), POLL_INTERVAL);
const TIMEOUT: Duration = Duration::from_secs(5);
/// A peer's clock is assumed to be read halfway through the round trip, so a slower response is too imprecise.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);
const START_WAIT_MAX: Duration = Duration::from_secs(3);
const START_WAIT_STEP: Duration = Duration::from_millis(5);
const WARNING_INTERVAL: Duration = Duration::from_secs(300);

impl ClockSync {
    pub fn start(
        clock: Arc<ClusterClock>,
        outbound: &OutboundEnvs,
        config: &Config,
        metadata: &ClusterMetadata,
    ) -> Arc<Self> {
        let advertised = config.advertised.iter().chain(&config.controller_advertised);
        let sync = Arc::new(Self {
            clock,
            node_id: BrokerId(config.node_id),
            is_broker: config.cluster.is_broker,
            quorum: metadata.quorum.clone(),
            to_controllers: outbound.to_controllers.clone(),
            to_brokers: outbound.to_brokers.clone(),
            controller_links: metadata.links.clone(),
            broker_links: links_to_brokers(config, &metadata.links),
            controller_listener: config.cluster.controller_listener(),
            broker_listener: config.inter_broker_listener.clone(),
            own_hosts: advertised.filter_map(|endpoint| endpoint.host.clone()).collect(),
            state: Mutex::default(),
            poll_now: Notify::new(),
        });
        let listener = sync.clone();
        metadata.subscribers.subscribe(Box::new(move |update: &Update| {
            let is_first = listener.state.lock().image.replace(update.image.clone()).is_none();
            if is_first || !update.delta.brokers.is_empty() {
                listener.refresh_peers();
            }
        }));
        let (running, controller) = (sync.clone(), metadata.controller.clone());
        let run = async move {
            tokio::select! { biased;
                () = controller.ended() => {}
                () = running.watch() => {}
            }
            // The node has stopped. Clearing the peers makes the polling tasks exit.
            running.state.lock().peers.clear();
        };
        sync.to_controllers.spawn.task("cluster time", Box::pin(run));
        sync
    }

    /// Waits briefly for another node's clock, so that a broker with a wrong clock writes no wrong timestamps. A broker
    /// calls this after registering: by then another voter is running, unless this node is the only one. It does not
    /// wait for a majority, which may need other brokers that wait here too.
    pub async fn wait_for_time(self: &Arc<Self>) {
        self.refresh_peers();
        self.poll_now.notify_waiters();
        if self.voters().keys().eq([&self.node_id]) {
            return;
        }
        let deadline = self.clock.now() + START_WAIT_MAX;
        let is_unknown = || matches!(self.clock.cluster_time(), ClusterTime::Unknown { .. });
        let has_reading = || self.state.lock().peers.values().any(|peer| peer.reading().is_some());
        while is_unknown() && !has_reading() && self.clock.now() < deadline {
            self.clock.sleep_until(self.clock.now() + START_WAIT_STEP).await;
        }
    }

    /// Periodically picks up changes of the voter set, which are not in the metadata image, and logs clock problems.
    async fn watch(self: &Arc<Self>) {
        let (mut next_warning, mut has_warned, mut has_named_nodes) = (Instant(0), false, false);
        loop {
            self.clock.sleep_until(self.clock.now() + POLL_INTERVAL).await;
            self.refresh_peers();
            let names_nodes = !self.clock.awaited_nodes().is_empty();
            match notice(&*self.clock) {
                // Absent nodes need another remedy than a wrong clock, so they are named without delay.
                Some(notice) if self.clock.now() >= next_warning || names_nodes && !has_named_nodes => {
                    tracing::warn!("{notice}");
                    has_named_nodes = names_nodes;
                    (next_warning, has_warned) = (self.clock.now() + WARNING_INTERVAL, true);
                }
                None if std::mem::take(&mut has_warned) => {
                    tracing::info!("the clock of this machine agrees with the cluster time again");
                }
                Some(_) | None => {}
            }
        }
    }

    fn refresh_peers(self: &Arc<Self>) {
        let voters = self.voters();
        let mut state = self.state.lock();
        let Some(image) = state.image.clone() else { return };
        // A controller-only node may have no credentials for brokers, so it polls them only if there are few voters.
        let polls_brokers = self.is_broker || voters.len() < VOTERS_ENOUGH;
        let mut wanted = voters;
        wanted.remove(&self.node_id);
        if polls_brokers {
            self.add_brokers(&mut wanted, &image);
        }
        let is_remote = |(id, endpoint)| !self.locate(id, &endpoint).has_local_address();
        state.skips_remote_brokers = !polls_brokers && self.brokers(&image).any(is_remote);
        state.peers.retain(|id, _| wanted.contains_key(id));
        for (id, endpoint) in wanted {
            let known = state.peers.get(&id);
            if known.is_some_and(|peer| peer.endpoint == endpoint) {
                continue;
            }
            let mut location = self.locate(id, &endpoint);
            location.machine_id =
                known.filter(|it| it.location.host == location.host).and_then(|it| it.location.machine_id);
            state.tasks += 1;
            let (task, response, asked_at) = (state.tasks, Response::Missing, self.clock.now());
            state.peers.insert(id, Peer { endpoint: endpoint.clone(), location, task, response, asked_at });
            self.to_controllers.spawn.task("clock poll", Box::pin(self.clone().poll(id, task, endpoint)));
        }
        self.update_clock(&mut state);
    }

    fn locate(&self, id: BrokerId, endpoint: &Endpoint) -> Location {
        // A voter without a known address counts as a machine of its own.
        let host = endpoint.host().map_or_else(|| format!("node {id}"), str::to_owned);
        Location { host: Some(host).filter(|host| !self.own_hosts.contains(host)), machine_id: None }
    }

    /// The known voters. A broker in a static quorum of Apache Kafka controllers may know only the leader.
    fn voters(&self) -> BTreeMap<BrokerId, Endpoint> {
        let (voters, role) = (self.quorum.voters(), self.quorum.role());
        let leader = role.leader_id.map(|id| (id, &role.leader_endpoints));
        let all = leader.into_iter().chain(voters.iter().map(|voter| (voter.key.id, &voter.endpoints)));
        let endpoint = |address: Option<&Address>| address.cloned().map_or(Endpoint::None, Endpoint::Controller);
        all.map(|(id, endpoints)| (id, endpoint(endpoints.of(&self.controller_listener)))).collect_map()
    }

    /// The other brokers, with the unfenced ones first.
    fn brokers<'a>(&'a self, image: &'a Image) -> impl Iterator<Item = (BrokerId, Endpoint)> {
        let all = image.brokers.unfenced().chain(image.brokers.iter().filter(|broker| broker.fenced));
        all.filter(|broker| broker.id != self.node_id).filter_map(|broker| Some((broker.id, self.endpoint_of(broker)?)))
    }

    fn endpoint_of(&self, broker: &Broker) -> Option<Endpoint> {
        let named = broker.endpoints.iter().find(|endpoint| *endpoint.listener == *self.broker_listener)?;
        let host = named.host.clone();
        Some(match broker.fenced {
            true => Endpoint::Fenced { host },
            false => Endpoint::Broker { address: Address { host, port: named.port }, epoch: broker.epoch },
        })
    }

    /// Fills up the peers with brokers. Hosts without a peer come first, so that the brokers of one machine cannot
    /// crowd out the other machines, whether those run or not.
    fn add_brokers(&self, peers: &mut BTreeMap<BrokerId, Endpoint>, image: &Image) {
        for needs_new_host in [true, false] {
            for (id, endpoint) in self.brokers(image) {
                if peers.len() >= PEERS_MAX {
                    return;
                }
                let is_own_host = endpoint.host().is_some_and(|host| self.own_hosts.contains(host));
                let is_new_host = !is_own_host && peers.values().all(|peer| peer.host() != endpoint.host());
                if is_new_host || !needs_new_host {
                    peers.entry(id).or_insert(endpoint);
                }
            }
        }
    }

    async fn poll(self: Arc<Self>, id: BrokerId, task: u64, endpoint: Endpoint) {
        let (env, links, address) = match &endpoint {
            Endpoint::Broker { address, .. } => (&self.to_brokers, &self.broker_links, address),
            Endpoint::Controller(address) => (&self.to_controllers, &self.controller_links, address),
            Endpoint::Fenced { .. } | Endpoint::None => return,
        };
        let (mut connection, mut backoff) = (None, BACKOFF.first());
        loop {
            let mut poll_now = std::pin::pin!(self.poll_now.notified());
            poll_now.as_mut().enable();
            let asked_at = self.clock.now();
            let response = self.read_clock(env, links, id, address, &mut connection).await.unwrap_or_else(|reason| {
                tracing::debug!(node = id.0, reason, "the clock of another node could not be read");
                Response::Missing
            });
            if !self.record(id, task, response, asked_at) {
                return;
            }
            let delay = if response == Response::Missing { backoff } else { POLL_INTERVAL };
            backoff = if response == Response::Missing { BACKOFF.after(backoff) } else { BACKOFF.first() };
            tokio::select! { biased;
                () = poll_now => {}
                () = self.clock.sleep_until(self.clock.now() + delay) => {}
            }
        }
    }

    /// Requests a peer's clock. Reuses the connection in `kept`, and stores the connection there unless it has failed.
    async fn read_clock(
        &self,
        env: &Env,
        links: &Links,
        id: BrokerId,
        address: &Address,
        kept: &mut Option<Connection>,
    ) -> Result<Response, String> {
        let attempt = links.attempt(env, Some(id.0), address, "clock");
        let connection = match kept.take() {
            Some(connection) => connection,
            None => {
                let client_id = format!("node-{}-clock", self.node_id);
                let options = ConnectionOptions { client_id, request_timeout: TIMEOUT, ..ConnectionOptions::default() };
                attempt.connect(env, address, options).await.map_err(|error| error.to_string())?
            }
        };
        let (request, versions) = (ClockReport::request(), ClockReport::VERSION..=ClockReport::VERSION);
        let sent_at = self.clock.now();
        let response = connection.call_within(&request, versions, TIMEOUT).await;
        let response = response.inspect_err(|error| attempt.failed(error)).map_err(|error| error.to_string())?;
        let round_trip = self.clock.now() - sent_at;
        let report = ClockReport::of(&response);
        if let Some(other) = report.filter(|report| report.node_id != id) {
            let cause = format!("node {} responds at its address", other.node_id);
            attempt.failed_because(format!("{cause}; give each node an address of its own in advertised.listeners"));
            return Err(cause);
        }
        attempt.succeeded();
        *kept = Some(connection);
        let Some(report) = report else { return Ok(Response::Unsupported) };
        if round_trip > ROUND_TRIP_MAX {
            return Err(format!("the response took {} ms", round_trip.as_millis()));
        }
        let offset = |wall_ms| offset_of(wall_ms, sent_at + round_trip / 2);
        let reading = Reading { clock: offset(report.machine_ms), confirmed: report.confirmed_ms.map(offset) };
        Ok(Response::Clock { reading, machine_id: report.machine_id })
    }

    /// Stores a peer's response. Returns false if this task is no longer the one that polls the peer.
    fn record(&self, id: BrokerId, task: u64, response: Response, asked_at: Instant) -> bool {
        let mut state = self.state.lock();
        let Some(peer) = state.peers.get_mut(&id).filter(|peer| peer.task == task) else { return false };
        (peer.response, peer.asked_at) = (response, asked_at);
        if let Response::Clock { machine_id, .. } = response {
            peer.location.machine_id = machine_id;
        }
        self.update_clock(&mut state);
        true
    }

    /// The cluster time jumps only once all clocks have been read again. A clock that has just been corrected and one
    /// that has just gone wrong could otherwise form a majority that has never existed.
    fn update_clock(&self, state: &mut PeerTable) {
        let (clocks, missing) = state.votes(self.clock.machine_id());
        let would_jump = self.clock.would_jump(&clocks);
        planted!(JumpOnStaleClocks => let would_jump = false);
        if would_jump {
            let seen_at = *state.jump_seen_at.get_or_insert_with(|| {
                self.poll_now.notify_waiters();
                self.clock.now()
            });
            if state.peers.values().any(|peer| peer.reading().is_some() && peer.asked_at < seen_at) {
                return;
            }
        }
        state.jump_seen_at = None;
        self.clock.update(&clocks, missing);
    }
}

impl PeerTable {
    /// Returns the clocks of the peers that have a vote, and the ids of those among them that have not responded.
    fn votes(&self, own_machine_id: Option<u128>) -> (Vec<PeerClock>, Vec<i32>) {
        let has_vote = |(id, peer): &(&BrokerId, &Peer)| match peer.response {
            Response::Clock { .. } => true,
            Response::Missing => self.image.as_ref().is_none_or(|image| may_report_clock(image, **id)),
            Response::Unsupported => false,
        };
        let voting: Vec<(&BrokerId, &Peer)> = self.peers.iter().filter(has_vote).collect();
        let locations: Vec<Location> = voting.iter().map(|(_, peer)| peer.location.clone()).collect();
        if self.skips_remote_brokers && machines::are_all_on_own_machine(own_machine_id, &locations) {
            // Controllers on one machine must not confirm its clock, since a starting broker would take their time.
            return (Vec::new(), Vec::new());
        }
        let numbered = machines::number(own_machine_id, &locations).into_iter().zip(&voting);
        let clocks = numbered.map(|(machine, (_, peer))| PeerClock { machine, reading: peer.reading() });
        let missing = voting.iter().filter(|(_, peer)| peer.reading().is_none()).map(|(id, _)| id.0);
        (clocks.collect(), missing.collect())
    }
}

impl Peer {
    fn reading(&self) -> Option<Reading> {
        match self.response {
            Response::Clock { reading, .. } => Some(reading),
            Response::Missing | Response::Unsupported => None,
        }
    }
}

/// Whether a node that does not respond would report its clock, as far as its registration shows. A node of Kafka that
/// is down must not hold up retention, since it would have no vote if it ran.
fn may_report_clock(image: &Image, id: BrokerId) -> bool {
    match (image.brokers.find(id), image.controllers.find(id)) {
        (Some(broker), _) => broker.features.contains_key(ottla_version::FEATURE),
        (None, Some(controller)) => controller.features.iter().any(|feature| feature.name == ottla_version::FEATURE),
        // An image without a metadata version is still empty, and shows nothing about the other nodes.
        (None, None) if image.features.level(MetadataVersion::FEATURE).is_none() => true,
        (None, None) => image.metadata_version().has_controller_registration(),
    }
}
