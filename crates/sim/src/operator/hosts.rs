//! What an administrator can do to the hosts of a simulated cluster, to their disks and to their configuration files.
mod node_configuration;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use client::SecuritySettings;
use controller::ControllerHandle;
use env::Env;
use env::sim::{Disk, Host, SeededRng, World};
use metadata::Image;
use sim_cluster::{BROKER_PORT, Cluster, DATA, fault_errors};
use tier::simulated_store::SimulatedStore;

pub use self::node_configuration::{Hardware, Volume};
use super::incident_fault_selection::{DiskFault, ReturnDisk, StopMethod};
use super::move_monitor::{MoveMonitor, describe_partition};
use super::service_manager::{LaunchConfig, Service};
use super::write_history::MARK_PREFIX;
use super::{EventLog, Failure};
use crate::cluster::faults::fail_directory;
use crate::shape::{Controllers, Shape};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Layout {
    /// Three nodes that are brokers and controllers.
    Combined,
    /// Three nodes that are brokers and controllers. Node 1 has bootstrapped the quorum alone, and is the only
    /// bootstrap server.
    Grown,
    /// Three brokers and three controllers.
    Separate,
    /// Three machines, each with a broker and a controller in processes of their own.
    Colocated,
    /// Three brokers and three controllers, of which the first two of each share one machine.
    Crowded,
}

impl Layout {
    /// Draws a layout that has the controllers where the shape wants them.
    pub fn random(shape: Shape, chance: &mut SeededRng) -> Self {
        let layout = *chance.pick(&[Self::Combined, Self::Combined, Self::Grown, Self::Separate]);
        match (shape.controllers, layout) {
            (Some(Controllers::Colocated), _) => Self::Colocated,
            (Some(Controllers::Separate), _) => Self::Separate,
            (Some(Controllers::Combined), Self::Separate) => Self::Combined,
            (Some(Controllers::Combined) | None, layout) => layout,
        }
    }

    fn has_separate_controllers(self) -> bool {
        matches!(self, Self::Separate | Self::Colocated | Self::Crowded)
    }
}

/// The hosts of one cluster. Clones share their state.
#[derive(Clone)]
pub struct Hosts {
    world: World,
    event_log: EventLog,
    pub layout: Layout,
    pub shape: Shape,
    pub monitor: MoveMonitor,
    state: Arc<Mutex<HostsState>>,
}

struct HostsState {
    cluster: Cluster,
    hosts: BTreeMap<i32, NodeHost>,
    /// A broker with outdated metadata, at which clients do not bootstrap.
    shunned: Option<i32>,
    client_security: SecuritySettings,
    chance: SeededRng,
}

#[derive(Default)]
struct NodeHost {
    hardware: Hardware,
    service: Service,
    /// The lines that only this node's configuration file has, in place of the usual ones with the same keys.
    own_keys: Vec<String>,
    backup: Option<Disk>,
    clock_error_ms: i64,
}

const FREE_BYTES: u64 = 1 << 40;
const SLOW_SYNC: Duration = Duration::from_millis(700);

impl Hosts {
    pub fn new(world: &World, layout: Layout, shape: Shape, event_log: &EventLog, chance: &mut SeededRng) -> Self {
        Self::named(world, "node", layout, shape, event_log, chance)
    }

    /// Like [`Hosts::new`], with another prefix of the host names.
    pub fn named(
        world: &World,
        host_prefix: &'static str,
        layout: Layout,
        shape: Shape,
        event_log: &EventLog,
        chance: &mut SeededRng,
    ) -> Self {
        fault_errors::OUTAGE.expect();
        let cluster = node_configuration::cluster(world, host_prefix, layout, chance);
        cluster.machines.values().for_each(|machine| machine.disk().watch_marks(MARK_PREFIX));
        let hosts = cluster.machines.keys().map(|node| (*node, NodeHost::default())).collect();

        let state = HostsState {
            cluster,
            hosts,
            shunned: None,
            client_security: SecuritySettings::default(),
            chance: chance.fork(),
        };
        let (monitor, state) = (MoveMonitor::new(world, event_log), Arc::new(Mutex::new(state)));
        Self { world: world.clone(), event_log: event_log.clone(), layout, shape, monitor, state }
    }

    /// Makes stopped hosts with the same nodes and configuration, at other addresses and with empty disks.
    pub fn second_cluster(&self, chance: &mut SeededRng) -> Self {
        expect_lost_disks();
        let second = Self::new(&self.world, self.layout, self.shape, &self.event_log, chance);
        self.brokers().into_iter().for_each(|broker| second.install(broker, Hardware::default()));
        second.state().cluster.keys.clone_from(&self.state().cluster.keys);
        second.correct_files();
        second
    }

    /// Gives each node this object store from its next start on. The store knows node 1 as `{cluster}-1`.
    pub fn use_store(&self, store: &SimulatedStore, cluster: &'static str) {
        fault_errors::FAULTY_STORE.expect();
        let store = store.clone();
        let with_store = move |env, node| Env { stores: Some(store.stores_for(format!("{cluster}-{node}"))), ..env };
        self.state().cluster.wrap_env = Arc::new(with_store);
    }

    /// Gives the nodes the default of every timer and limit that [`Hosts::configure`] does not set.
    pub fn use_defaults(&self) {
        let mut state = self.state();
        state.cluster.base_keys.clear();
        state.cluster.tuning = Arc::new(node::Tuning::default);
    }

    pub fn set_client_security(&self, security: SecuritySettings) {
        self.state().client_security = security;
    }

    /// The environment of a client, whose connections authenticate if the cluster needs that.
    pub fn client_env(&self) -> Env {
        self.secure(&self.world.env())
    }

    pub fn secure(&self, env: &Env) -> Env {
        self.state().client_security.clone().secure(env)
    }

    /// Adds a line to all configuration files, which takes effect at each node's next start.
    pub fn configure(&self, key: &str, value: impl std::fmt::Display) {
        self.state().cluster.keys.push(format!("{key}={value}"));
    }

    /// Changes the configuration file of one node, which takes effect at its next start.
    pub fn configure_node(&self, node: i32, keys: Vec<String>) {
        self.with(node, |host| host.own_keys = keys);
    }

    /// Gives a broker this hardware. A broker that does not exist yet gets a host, and is not started.
    pub fn install(&self, broker: i32, hardware: Hardware) {
        let mut state = self.state();
        if !state.hosts.contains_key(&broker) {
            state.cluster.add_machine(broker);
            state.cluster.machines[&broker].disk().watch_marks(MARK_PREFIX);
        }
        hardware.install(&state.cluster.machines[&broker]);
        state.hosts.entry(broker).or_default().hardware = hardware;
    }

    fn state(&self) -> MutexGuard<'_, HostsState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn with<T>(&self, node: i32, act: impl FnOnce(&mut NodeHost) -> T) -> T {
        act(self.state().hosts.get_mut(&node).expect("a node of this cluster"))
    }

    pub fn machine(&self, node: i32) -> Host {
        self.state().cluster.machines[&node].clone()
    }

    fn service(&self, node: i32) -> Service {
        self.with(node, |host| host.service.clone())
    }

    pub fn all(&self) -> Vec<i32> {
        self.state().hosts.keys().copied().collect()
    }

    pub fn brokers(&self) -> Vec<i32> {
        self.state().cluster.broker_ids()
    }

    pub fn voters(&self) -> Vec<i32> {
        self.state().cluster.voter_ids().collect()
    }

    /// The nodes that share the machine of this one, itself included.
    pub fn on_machine_of(&self, node: i32) -> Vec<i32> {
        self.state().cluster.on_machine_of(node)
    }

    /// The nodes on which `ottla quorum rejoin` was run, as a log had advised, since the last call.
    pub fn take_rejoined(&self) -> Vec<i32> {
        self.all().into_iter().filter(|node| std::mem::take(&mut self.service(*node).state().has_rejoined)).collect()
    }

    /// Runs `ottla quorum rejoin` on the brokers that wait for that instead of exiting. Returns whether there were any.
    pub async fn rejoin_waiting_brokers(&self) -> Result<bool, Failure> {
        let mut waiting = self.brokers();
        waiting.retain(|node| self.service(*node).awaits_rejoin(&self.event_log));

        for &node in &waiting {
            self.stop(node, StopMethod::Sigterm);
            self.until_stopped(node).await;

            self.event_log.note(&self.world, "command: quorum rejoin, as a log has advised", &format!("node {node}"));
            self.launch(node).rejoin().await.map_err(|error| Failure::new("a command fails", error.0))?;
            self.service(node).state().has_rejoined = true;
            self.start(node);
        }
        Ok(!waiting.is_empty())
    }

    pub fn has_started(&self, node: i32) -> bool {
        self.service(node).state().has_started
    }

    /// The brokers whose processes have started.
    pub fn serving(&self) -> Vec<i32> {
        self.brokers().into_iter().filter(|node| self.has_started(*node)).collect()
    }

    /// The brokers that clients ask for metadata.
    pub fn bootstrap_servers(&self) -> Vec<i32> {
        let shunned = self.state().shunned;
        self.serving().into_iter().filter(|broker| Some(*broker) != shunned).collect()
    }

    pub fn shun(&self, broker: Option<i32>) {
        self.state().shunned = broker;
    }

    /// Whether the node runs or is starting.
    pub fn is_active(&self, node: i32) -> bool {
        self.service(node).state().is_active
    }

    /// The controller and the metadata of a running broker.
    pub fn controller(&self, broker: i32) -> Option<ControllerHandle> {
        self.service(broker).state().metadata.clone()
    }

    /// The newest metadata that a running broker has. It is empty if none runs.
    pub fn image(&self) -> Arc<Image> {
        let image_of = |node| Some(self.controller(node)?.image());
        self.all().into_iter().filter_map(image_of).max_by_key(|image| image.position.offset).unwrap_or_default()
    }

    pub fn address(&self, broker: i32) -> SocketAddr {
        self.state().cluster.address(broker, BROKER_PORT)
    }

    /// The addresses of all brokers, whether they run or not, as the value of `bootstrap.servers`.
    pub fn all_addresses(&self) -> String {
        self.state().cluster.bootstrap_servers()
    }

    pub fn write_link_file(&self, link: &str, properties: &str) {
        self.state().cluster.write_link_file(link, properties);
    }

    pub fn disk(&self, node: i32) -> Disk {
        self.machine(node).disk()
    }

    pub fn start(&self, node: i32) {
        let machine = self.machine(node);
        self.with(node, |host| host.hardware.install(&machine));
        self.service(node).start(&self.world, &self.event_log, self.launch(node));
    }

    pub fn stop(&self, node: i32, how: StopMethod) {
        self.service(node).stop(how);
    }

    pub async fn until_stopped(&self, node: i32) {
        while self.is_active(node) {
            self.world.sleep(Duration::from_millis(100)).await;
        }
    }

    pub fn launch(&self, node: i32) -> LaunchConfig {
        let HostsState { cluster, hosts, .. } = &mut *self.state();
        let host = &hosts[&node];
        let mut keys = if cluster.is_broker(node) { host.hardware.keys(node, self.shape) } else { Vec::new() };
        keys.extend_from_slice(&host.own_keys);
        cluster.node_keys.insert(node, keys);

        let all = self.clone();
        let list_controllers = Arc::new(move || {
            all.correct_files();
            all.launch(node).node
        });
        LaunchConfig { node: cluster.launch(node), monitor: self.monitor.clone(), list_controllers }
    }

    /// Writes the controllers' current addresses into all configuration files, which take effect at each node's next
    /// start.
    pub fn correct_files(&self) {
        if self.layout == Layout::Grown {
            let cluster = &mut self.state().cluster;
            cluster.bootstrap_controllers = cluster.voter_ids().collect();
        }
    }

    /// The node's disk without the unsynced writes that a power loss has happened to keep, since those may be torn.
    pub fn synced_disk(&self, node: i32) -> Disk {
        let synced = self.service(node).state().synced_at_power_loss.clone();
        synced.unwrap_or_else(|| self.disk(node))
    }

    /// Copies the node's disk like a volume snapshot, with or without its unsynced data.
    pub fn back_up(&self, node: i32, is_synced_only: bool) {
        let disk = self.disk(node);
        let copy = if is_synced_only { disk.durable_image() } else { disk.fork() };
        self.with(node, |host| host.backup = Some(copy));
    }

    /// Whether the node has a disk backup with its current metadata directory id. A backup with an earlier id would not
    /// belong to any KRaft voter.
    pub fn has_backup(&self, node: i32) -> bool {
        let present = self.metadata_identity(node);
        self.with(node, |host| host.backup.as_ref().is_some_and(|backup| metadata_identity(backup) == present))
    }

    pub fn metadata_identity(&self, node: i32) -> String {
        metadata_identity(&self.disk(node))
    }

    /// Gives a stopped node the disk with which it returns. A replaced disk is discarded.
    pub fn change_disk(&self, node: i32, to: ReturnDisk) {
        let disk = match to {
            ReturnDisk::Own => return,
            ReturnDisk::Copy(_) => self.with(node, |host| host.backup.as_ref().expect("the node was backed up").fork()),
            ReturnDisk::Empty => {
                // Node 1 may list only itself as a bootstrap server, and can then find its cluster only through a
                // running peer.
                if node == 1 && self.serving().len() < 2 {
                    self.correct_files();
                }
                let disk = Disk::new(self.state().chance.next_u64());
                disk.watch_marks(MARK_PREFIX);
                disk
            }
        };
        self.replace_disk(node, disk);
    }

    pub fn replace_disk(&self, node: i32, disk: Disk) {
        expect_lost_disks();
        let machine = self.machine(node);
        machine.kill();
        machine.replace_disk(disk);
        self.service(node).state().synced_at_power_loss = None;
    }

    pub fn break_disk(&self, node: i32, fault: DiskFault) {
        match fault {
            DiskFault::Frozen | DiskFault::FrozenDirectory(_) | DiskFault::Slow => fault_errors::STUCK_DISK.expect(),
            DiskFault::Full => {
                fault_errors::FULL_DISK.expect();
                fault_errors::FAILED_METADATA_LOG.expect();
            }
            DiskFault::FailedDirectory(_) => fault_errors::FAILED_DIRECTORY.expect(),
        }

        let machine = self.machine(node);
        match fault {
            DiskFault::Frozen => machine.freeze_disk(),
            DiskFault::Full => machine.disk().set_free_bytes(0),
            DiskFault::Slow => machine.slow_down_disk(SLOW_SYNC),
            DiskFault::FrozenDirectory(path) => machine.freeze_directory(path),
            DiskFault::FailedDirectory(path) => fail_directory(&machine.disk(), path),
        }
    }

    /// A failed log directory also needs a restart of its node.
    pub fn repair_disk(&self, node: i32) {
        let machine = self.machine(node);
        machine.thaw_disk();
        machine.disk().set_free_bytes(FREE_BYTES);
        machine.slow_down_disk(Duration::ZERO);
    }

    /// Moves stopped nodes, with their disks and clocks, to new hosts or to each other's.
    pub fn move_nodes(&self, nodes: &[i32], swaps: bool) {
        let mut machines: Vec<Host> = nodes.iter().map(|node| self.machine(*node)).collect();
        let errors_ms: Vec<i64> = nodes.iter().map(|node| self.set_clock(*node, 0)).collect();
        machines.iter().for_each(Host::kill);
        let disks: Vec<Disk> = machines.iter().map(|machine| machine.disk().fork()).collect();
        if swaps {
            machines.rotate_left(1);
        } else {
            machines = nodes.iter().map(|node| self.world.host(&format!("node-{node}"))).collect();
        }
        for ((node, machine), disk) in nodes.iter().zip(machines).zip(disks) {
            machine.kill();
            machine.replace_disk(disk);
            self.state().cluster.machines.insert(*node, machine);
        }
        // Until all have moved, two nodes may seem to share a machine, and so a clock.
        for (node, error_ms) in nodes.iter().zip(errors_ms) {
            self.set_clock(*node, error_ms);
        }
        self.correct_files();
    }

    /// Sets the clock of the node's machine this far ahead of the true time, and returns the previous offset.
    pub fn set_clock(&self, node: i32, error_ms: i64) -> i64 {
        let before_ms = self.with(node, |host| host.clock_error_ms);
        self.machine(node).jump_wall_ms(error_ms - before_ms);
        self.on_machine_of(node).into_iter().for_each(|node| self.with(node, |host| host.clock_error_ms = error_ms));
        before_ms
    }

    // Checks that all nodes have only ever started with the same cluster id.

    pub fn check_cluster_ids(&self) -> Result<(), Failure> {
        let ids: Vec<_> = self.all().into_iter().map(|id| (id, self.service(id).state().cluster_ids.clone())).collect();
        let mut all = ids.iter().flat_map(|(_, ids)| ids);
        let first = all.next();
        match all.all(|id| Some(id) == first) {
            true => Ok(()),
            false => Err(Failure::new("a second cluster", format!("the nodes have started in the clusters {ids:?}"))),
        }
    }

    /// Describes each node's status, and each partition according to the newest metadata, for a failure message.
    pub fn describe(&self) -> String {
        let mut text = String::new();
        for node in self.all() {
            let service = self.service(node);
            let state = service.state();
            let status = match (state.is_active, state.has_started) {
                (false, _) => "is stopped",
                (true, false) => "has not started",
                (true, true) => "runs",
            };
            let _ = writeln!(text, "  node {node} {status}  {}", state.last_error.as_deref().unwrap_or_default());
        }
        let image = self.image();
        for topic in image.topics.iter() {
            for (index, partition) in topic.partitions.iter() {
                let _ = writeln!(text, "  {}-{index}: {}", topic.name, describe_partition(partition));
            }
        }
        for (key, value) in image.operations.with_prefix("") {
            let _ = writeln!(text, "  state {key}={value}");
        }
        text
    }
}

fn expect_lost_disks() {
    fault_errors::LOST_LOGS.expect();
    fault_errors::LOST_METADATA.expect();
    fault_errors::LOST_TABLE_SOURCE.expect();
}

/// Reads `meta.properties` of the metadata log directory, whose directory id identifies a voter.
fn metadata_identity(disk: &Disk) -> String {
    let properties = disk.visible(format!("{DATA}/metadata/meta.properties")).unwrap_or_default();
    String::from_utf8_lossy(&properties).into_owned()
}
