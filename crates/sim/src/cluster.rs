//! A simulated cluster whose starts, crashes and disks the record checker follows.
pub(crate) mod faults;
pub mod nodes;
pub mod scenario;
mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use env::sim::{Host, World};
use protocol::Uuid;
use record::BrokerId;
use sim_cluster::{BROKER_PORT, Cluster, fault_errors};

use crate::clients::shared_client_state::ClientContext;
use crate::cluster::nodes::Nodes;
use crate::invariant_checks::broker_restart_history::BrokerHistory;
use crate::invariant_checks::record_invariants::{MARK_PREFIX, RecordChecker};
use crate::process::Process;

pub struct CheckedCluster {
    pub world: World,
    pub shared: ClientContext,
    pub nodes: Nodes,
    cluster: Cluster,
    /// Each node's current process, or its last one.
    processes: BTreeMap<BrokerId, Process>,
    /// The brokers that have a failed log directory until their next start.
    impaired: BTreeSet<BrokerId>,
}

/// With `durability=relaxed`, simultaneous power losses may destroy records acknowledged up to this long before.
const RELAXED_WINDOW: Duration = Duration::from_millis(1_500);
/// At least this many replicas have every acknowledged record (`min.insync.replicas`).
pub const MIN_IN_SYNC: usize = 2;

/// The id of the broker with this zero-based index.
pub fn id_of(place: usize) -> BrokerId {
    BrokerId(i32::try_from(place + 1).expect("a few brokers"))
}

impl CheckedCluster {
    pub fn start(cluster: Cluster) -> Self {
        fault_errors::OUTAGE.expect();
        let world = cluster.world.clone();
        let brokers = cluster.broker_ids();
        let addresses = brokers.iter().map(|id| cluster.address(*id, BROKER_PORT)).collect();

        let nodes = Nodes::default();
        let inspected = nodes.clone();
        let isr_of = Arc::new(move |place| Some(inspected.partition_metadata(place)?.in_sync));
        let broker_history = BrokerHistory::new(brokers.len(), MIN_IN_SYNC.min(brokers.len()), Some(isr_of));
        let shared = ClientContext::new(world.env(), addresses, RecordChecker::new(broker_history, RELAXED_WINDOW));

        let mut checked = Self { world, shared, nodes, cluster, processes: BTreeMap::new(), impaired: BTreeSet::new() };
        for node in checked.all_nodes() {
            checked.machine(node).disk().watch_marks(MARK_PREFIX);
            checked.begin(node);
        }
        checked
    }

    /// The brokers, and then the separate controllers.
    pub fn all_nodes(&self) -> Vec<BrokerId> {
        self.cluster.machines.keys().copied().map(BrokerId).collect()
    }

    /// The nodes that share the machine of this one, itself included.
    pub fn on_machine_of(&self, node: BrokerId) -> Vec<BrokerId> {
        self.cluster.on_machine_of(node.0).into_iter().map(BrokerId).collect()
    }

    pub fn ids(&self) -> Vec<BrokerId> {
        (0..self.shared.addresses.len()).map(id_of).collect()
    }

    pub fn machine(&self, node: BrokerId) -> &Host {
        &self.cluster.machines[&node.0]
    }

    /// The index of a broker. A separate controller has none.
    pub fn place_of(&self, node: BrokerId) -> Option<usize> {
        self.cluster.is_broker(node.0).then(|| node.0 as usize - 1)
    }

    fn begin(&mut self, node: BrokerId) {
        let observe = self.nodes.observer(node, self.machine(node).clone());
        self.processes.insert(node, Process::spawn(&self.cluster.launch(node.0), false, observe));
        if let Some(place) = self.place_of(node) {
            self.shared.checker().broker_history.booted(place, self.machine(node).disk());
        }
    }

    /// All partitions that the record checker tracks, except those of topics that are being deleted.
    pub fn places(&self) -> Vec<(Uuid, usize)> {
        self.shared.checker().places()
    }
}
