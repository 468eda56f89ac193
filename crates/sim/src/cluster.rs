//! A simulated cluster, in which each node has its own host, disk and process.
pub(crate) mod faults;
pub mod nodes;
pub mod scenario;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use env::sim::{Host, World};
use protocol::Uuid;
use record::BrokerId;
use tokio::sync::Notify;

use crate::clients::shared_client_state::ClientContext;
use crate::cluster::nodes::Nodes;
use crate::invariant_checks::broker_restart_history::BrokerHistory;
use crate::invariant_checks::record_invariants::{MARK_PREFIX, RecordChecker};
use crate::shape::Controllers;

pub const PORT: u16 = 9092;

/// A broker's id and the addresses of its cluster.
#[derive(Clone, Debug)]
pub struct NodeIdentity {
    pub id: BrokerId,
    /// The addresses of all brokers, this one included, in the order of their ids.
    pub addresses: Arc<[SocketAddr]>,
}

/// A simulated broker or separate controller with its host, whether it is running or not.
pub struct Broker {
    pub seat: NodeIdentity,
    pub machine: Host,
    /// The broker's current process, or its last one.
    pub process: Process,
}

/// The brokers of one simulated cluster.
pub struct Cluster {
    pub world: World,
    pub shared: ClientContext,
    pub nodes: Nodes,
    brokers: Vec<Broker>,
    /// The controllers that are no brokers.
    controllers: Vec<Broker>,
    /// The brokers that have a failed log directory until their next start.
    impaired: BTreeSet<BrokerId>,
}

/// With `durability=relaxed`, simultaneous power losses may destroy records acknowledged up to this long before.
const RELAXED_WINDOW: Duration = Duration::from_millis(1_500);
/// At least this many replicas have every acknowledged record (`min.insync.replicas`).
pub const MIN_IN_SYNC: usize = 2;

/// A handle for waiting until a broker process has started, and for stopping it.
#[derive(Clone, Default)]
pub struct Process {
    stop: Arc<Notify>,
    stopped: Arc<Notify>,
    /// Whether the start has succeeded. `None` until that is known.
    starts: Arc<Mutex<Option<bool>>>,
    is_known: Arc<Notify>,
}

/// The id of the broker with this zero-based index.
pub fn id_of(place: usize) -> BrokerId {
    BrokerId(i32::try_from(place + 1).expect("a few brokers"))
}

pub fn addresses(machines: &[Host]) -> Arc<[SocketAddr]> {
    machines.iter().map(|machine| SocketAddr::new(machine.ip(), PORT)).collect()
}

impl NodeIdentity {
    /// Returns the identity of the only broker in a cluster.
    pub fn alone(machine: &Host) -> Self {
        Self { id: id_of(0), addresses: addresses(std::slice::from_ref(machine)) }
    }

    /// The broker's zero-based index.
    pub fn place(&self) -> usize {
        (self.id.0 - 1) as usize
    }
}

impl Cluster {
    pub fn start(world: &World, brokers: usize, nodes: Nodes) -> Self {
        let machines: Vec<Host> = (1..=brokers).map(|number| world.host(&format!("broker-{number}"))).collect();
        let (addresses, inspected) = (addresses(&machines), nodes.clone());
        let isr_of = Arc::new(move |place| Some(inspected.partition_metadata(place)?.in_sync));
        let broker_history = BrokerHistory::new(brokers, MIN_IN_SYNC.min(brokers), Some(isr_of));
        let shared =
            ClientContext::new(world.env(), addresses.clone(), RecordChecker::new(broker_history, RELAXED_WINDOW));
        let node = |id, machine| Broker {
            seat: NodeIdentity { id, addresses: addresses.clone() },
            machine,
            process: Process::default(),
        };
        let controller = |(id, broker): (BrokerId, &Host)| match nodes.shape().controllers {
            Some(Controllers::Separate) => Some(node(id, world.host(&format!("controller-{id}")))),
            Some(Controllers::Colocated) => Some(node(id, world.host_beside(&format!("controller-{id}"), broker))),
            Some(Controllers::Combined) | None => None,
        };
        let controllers = nodes.voters().into_iter().zip(&machines).filter_map(controller).collect();
        let brokers = machines.into_iter().enumerate().map(|(place, machine)| node(id_of(place), machine)).collect();
        let mut cluster = Self { world: world.clone(), shared, nodes, brokers, controllers, impaired: BTreeSet::new() };
        for node in cluster.all_nodes() {
            cluster.machine(node).disk().watch_marks(MARK_PREFIX);
            cluster.begin(node);
        }
        cluster
    }

    /// The brokers, and then the separate controllers.
    pub fn all_nodes(&self) -> Vec<BrokerId> {
        self.brokers.iter().chain(&self.controllers).map(|node| node.seat.id).collect()
    }

    /// The nodes that share the machine of this one, itself included.
    pub fn on_machine_of(&self, node: BrokerId) -> Vec<BrokerId> {
        let (ip, nodes) = (self.machine(node).ip(), self.brokers.iter().chain(&self.controllers));
        nodes.filter(|other| other.machine.ip() == ip).map(|other| other.seat.id).collect()
    }

    pub fn ids(&self) -> Vec<BrokerId> {
        self.brokers.iter().map(|broker| broker.seat.id).collect()
    }

    pub fn machine(&self, broker: BrokerId) -> &Host {
        &self.of(broker).machine
    }

    fn of(&self, node: BrokerId) -> &Broker {
        self.brokers
            .iter()
            .chain(&self.controllers)
            .find(|there| there.seat.id == node)
            .expect("a node of this cluster")
    }

    /// The index of a broker. A separate controller has none.
    pub fn place_of(&self, node: BrokerId) -> Option<usize> {
        self.brokers.iter().position(|broker| broker.seat.id == node)
    }

    fn begin(&mut self, node: BrokerId) {
        let ip_of = |voter| self.machine(voter).ip();
        let voters: Vec<_> = self.nodes.voters().into_iter().map(|voter| (voter, ip_of(voter))).collect();
        let process = self.nodes.start(self.machine(node), &self.of(node).seat, &voters);
        if let Some(place) = self.place_of(node) {
            self.shared.checker().broker_history.booted(place, self.machine(node).disk());
        }
        let mut nodes = self.brokers.iter_mut().chain(&mut self.controllers);
        nodes.find(|there| there.seat.id == node).expect("a node of this cluster").process = process;
    }

    /// All partitions that the record checker tracks, except those of topics that are being deleted.
    pub fn places(&self) -> Vec<(Uuid, usize)> {
        self.shared.checker().places()
    }
}

impl Process {
    /// Called by the broker process to report whether its startup has succeeded.
    pub fn set_started(&self, starts: bool) {
        *self.starts.lock().unwrap_or_else(PoisonError::into_inner) = Some(starts);
        self.is_known.notify_one();
    }

    pub fn has_started(&self) -> bool {
        *self.starts.lock().unwrap_or_else(PoisonError::into_inner) == Some(true)
    }

    /// Waits until a shutdown is requested. The process calls [`Process::has_stopped`] once it has shut down.
    pub async fn is_to_stop(&self) {
        self.stop.notified().await;
    }

    pub fn has_stopped(&self) {
        self.stopped.notify_one();
    }

    /// Waits for the end of startup, and returns whether it has succeeded.
    pub async fn starts(&self) -> bool {
        loop {
            let known = *self.starts.lock().unwrap_or_else(PoisonError::into_inner);
            match known {
                Some(starts) => return starts,
                None => self.is_known.notified().await,
            }
        }
    }

    pub async fn stop(&self) {
        self.stop.notify_one();
        self.stopped.notified().await;
    }
}
