//! The hosts of a simulated cluster with their configuration files, and what an administrator can do to them.
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::sim::{Disk, Host, SeededRng, World};
use node_config::{Config, Profile, Sources};
use storage::CompactionSettings;

use super::incident_fault_selection::{DiskFault, ReturnDisk, StopMethod};
use super::service_manager::{LaunchConfig, Service};
use super::write_history::MARK_PREFIX;
use super::{EventLog, Failure};
use crate::cluster::PORT;
use crate::single_broker::broker::DATA;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Layout {
    /// Three nodes that are brokers and controllers.
    Combined,
    /// Three nodes that are brokers and controllers. Node 1 has bootstrapped the quorum alone, and is the only
    /// bootstrap server.
    Grown,
    /// Three brokers and three controllers.
    Separate,
}

/// The hosts of one cluster. Clones share their state.
#[derive(Clone)]
pub struct Hosts {
    world: World,
    event_log: EventLog,
    layout: Layout,
    storage: storage::Settings,
    state: Arc<Mutex<HostsState>>,
}

struct HostsState {
    hosts: BTreeMap<i32, NodeHost>,
    /// Whether the configuration files list all controllers.
    lists_all: bool,
    snapshot_after_bytes: u64,
    chance: SeededRng,
}

struct NodeHost {
    machine: Host,
    service: Service,
    /// The parsed configuration file, cached because parsing takes longer than many simulated startups.
    config: Option<Arc<Config>>,
    backup: Option<Disk>,
    clock_error_ms: i64,
}

const BROKERS: [i32; 3] = [1, 2, 3];
const SEPARATE_CONTROLLERS: [i32; 3] = [101, 102, 103];
const CONTROLLER_PORT: u16 = 9093;
const FREE_BYTES: u64 = 1 << 40;
const SLOW_SYNC: Duration = Duration::from_millis(700);

/// The configuration of all nodes. No seed lasts a day, so only a wrong clock can make anything expire.
const KEYS: [&str; 17] = [
    "controller.listener.names=CONTROLLER",
    "default.replication.factor=3",
    "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    "log.cleaner.delete.retention.ms=86400000",
    "log.retention.hours=24",
    "min.insync.replicas=2",
    "offsets.retention.check.interval.ms=2000",
    "offsets.retention.minutes=1440",
    "offsets.topic.num.partitions=1",
    "offsets.topic.replication.factor=3",
    "ottla.http.listener=",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=2000",
    "transaction.remove.expired.transaction.cleanup.interval.ms=2000",
    "transaction.state.log.min.isr=2",
    "transaction.state.log.num.partitions=1",
    "transaction.state.log.replication.factor=3",
    "transactional.id.expiration.ms=86400000",
];

impl Hosts {
    pub fn new(world: &World, layout: Layout, event_log: &EventLog, chance: &mut SeededRng) -> Self {
        let controllers = SEPARATE_CONTROLLERS.into_iter().filter(|_| layout == Layout::Separate);
        let host = |node: i32| {
            let machine = world.host(&format!("node-{node}"));
            machine.disk().watch_marks(MARK_PREFIX);
            (node, NodeHost { machine, service: Service::default(), config: None, backup: None, clock_error_ms: 0 })
        };
        let state = HostsState {
            hosts: BROKERS.into_iter().chain(controllers).map(host).collect(),
            lists_all: layout != Layout::Grown,
            snapshot_after_bytes: *chance.pick(&[4 << 10, 20 << 20]),
            chance: chance.fork(),
        };
        let storage = storage::Settings {
            journal_file_bytes: 128 << 10,
            journal_bytes_max: 4 << 20,
            checkpoint_bytes: 256 << 10,
            commit_bytes_max: 64 << 10,
            memory_bytes_max: 8 << 20,
            syncers: 0,
            retention_check: Duration::from_secs(2),
            compaction: CompactionSettings {
                backoff: Duration::from_secs(3),
                key_bytes_max: 16 << 10,
                ..CompactionSettings::default()
            },
            ..storage::Settings::default()
        };
        Self { world: world.clone(), event_log: event_log.clone(), layout, storage, state: Arc::new(Mutex::new(state)) }
    }

    fn state(&self) -> MutexGuard<'_, HostsState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn with<T>(&self, node: i32, act: impl FnOnce(&mut NodeHost) -> T) -> T {
        act(self.state().hosts.get_mut(&node).expect("a node of this cluster"))
    }

    fn machine(&self, node: i32) -> Host {
        self.with(node, |host| host.machine.clone())
    }

    fn service(&self, node: i32) -> Service {
        self.with(node, |host| host.service.clone())
    }

    pub fn all(&self) -> Vec<i32> {
        self.state().hosts.keys().copied().collect()
    }

    pub fn brokers(&self) -> Vec<i32> {
        BROKERS.to_vec()
    }

    pub fn voters(&self) -> Vec<i32> {
        if self.layout == Layout::Separate { SEPARATE_CONTROLLERS } else { BROKERS }.to_vec()
    }

    pub fn has_started(&self, node: i32) -> bool {
        self.service(node).state().has_started
    }

    /// The brokers whose processes have started.
    pub fn serving(&self) -> Vec<i32> {
        BROKERS.into_iter().filter(|node| self.has_started(*node)).collect()
    }

    pub fn address(&self, broker: i32) -> SocketAddr {
        SocketAddr::new(self.machine(broker).ip(), PORT)
    }

    pub fn disk(&self, node: i32) -> Disk {
        self.machine(node).disk()
    }

    pub fn start(&self, node: i32) {
        self.service(node).start(&self.world, &self.event_log, self.launch(node));
    }

    pub fn stop(&self, node: i32, how: StopMethod) {
        self.service(node).stop(how);
    }

    pub async fn until_stopped(&self, node: i32) {
        while self.service(node).state().is_active {
            self.world.sleep(Duration::from_millis(100)).await;
        }
    }

    pub fn launch(&self, node: i32) -> LaunchConfig {
        LaunchConfig { machine: self.machine(node), config: self.config(node), storage: self.storage.clone() }
    }

    fn config(&self, node: i32) -> Arc<Config> {
        if let Some(config) = self.with(node, |host| host.config.clone()) {
            return config;
        }
        let at = |node: i32, port: u16| SocketAddr::new(self.machine(node).ip(), port);
        let broker = BROKERS.contains(&node).then(|| ("broker", format!("PLAINTEXT://{}", at(node, PORT))));
        let is_voter = self.voters().contains(&node);
        let controller = is_voter.then(|| ("controller", format!("CONTROLLER://{}", at(node, CONTROLLER_PORT))));
        let (roles, listeners): (Vec<&str>, Vec<String>) = broker.into_iter().chain(controller).unzip();
        let mut keys: Vec<String> = KEYS.map(str::to_owned).into();
        keys.extend([
            format!("node.id={node}"),
            format!("process.roles={}", roles.join(",")),
            format!("listeners={}", listeners.join(",")),
            format!("log.dirs={DATA}"),
            format!("metadata.log.max.record.bytes.between.snapshots={}", self.state().snapshot_after_bytes),
        ]);
        let listed = if self.state().lists_all { self.voters() } else { vec![1] };
        let list = |entry: &dyn Fn(i32) -> String| listed.iter().map(|id| entry(*id)).collect::<Vec<_>>().join(",");
        if self.layout == Layout::Grown {
            let servers = list(&|id| at(id, CONTROLLER_PORT).to_string());
            keys.push(format!("controller.quorum.bootstrap.servers={servers}"));
            keys.push("controller.quorum.auto.join.enable=true".to_owned());
        } else {
            keys.push(format!("controller.quorum.voters={}", list(&|id| format!("{id}@{}", at(id, CONTROLLER_PORT)))));
        }
        let sources = Sources {
            profile: Profile::Server,
            file: None,
            variables: &[],
            overrides: &keys,
            strict: false,
            ephemeral: false,
        };
        let config = Arc::new(Config::load(&sources).unwrap_or_else(|errors| panic!("{errors}")));
        self.with(node, |host| host.config.insert(config).clone())
    }

    /// Writes the controllers' current addresses into all configuration files, which take effect at each node's next
    /// start.
    fn correct_files(&self) {
        let mut state = self.state();
        state.lists_all = true;
        state.hosts.values_mut().for_each(|host| host.config = None);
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
        let machine = self.machine(node);
        machine.kill();
        machine.replace_disk(disk);
    }

    pub fn break_disk(&self, node: i32, fault: DiskFault) {
        let machine = self.machine(node);
        match fault {
            DiskFault::Frozen => machine.freeze_disk(),
            DiskFault::Full => machine.disk().set_free_bytes(0),
            DiskFault::Slow => machine.slow_down_disk(SLOW_SYNC),
        }
    }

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
        for (((node, machine), disk), error_ms) in nodes.iter().zip(machines).zip(disks).zip(errors_ms) {
            machine.kill();
            machine.replace_disk(disk);
            self.with(*node, |host| host.machine = machine);
            self.set_clock(*node, error_ms);
        }
        self.correct_files();
    }

    /// Sets the node's clock this far ahead of the true time, and returns the previous offset.
    pub fn set_clock(&self, node: i32, error_ms: i64) -> i64 {
        self.with(node, |host| {
            host.machine.jump_wall_ms(error_ms - host.clock_error_ms);
            std::mem::replace(&mut host.clock_error_ms, error_ms)
        })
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
        let (mut text, mut images) = (String::new(), Vec::new());
        for node in self.all() {
            let service = self.service(node);
            let state = service.state();
            let status = match (state.is_active, state.has_started) {
                (false, _) => "is stopped",
                (true, false) => "has not started",
                (true, true) => "runs",
            };
            let _ = writeln!(text, "  node {node} {status}  {}", state.last_error.as_deref().unwrap_or_default());
            images.extend(state.metadata.as_ref().map(|metadata| metadata.image()));
        }
        let newest = images.iter().max_by_key(|image| image.position.offset);
        for topic in newest.iter().flat_map(|image| image.topics.iter()) {
            for (index, partition) in topic.partitions.iter() {
                let ids = |brokers: &[record::BrokerId]| brokers.iter().map(|id| id.0).collect::<Vec<_>>();
                let (isr, elr, last) = (ids(&partition.isr), ids(&partition.elr), ids(&partition.last_known_elr));
                let (name, leader) = (&topic.name, partition.leader.map_or(-1, |leader| leader.0));
                let _ =
                    writeln!(text, "  {name}-{index}: leader {leader}, ISR {isr:?}, ELR {elr:?}, last ELR {last:?}");
            }
        }
        text
    }
}

/// Reads `meta.properties` of the metadata log directory, whose directory id identifies a voter.
fn metadata_identity(disk: &Disk) -> String {
    let properties = disk.visible(format!("{DATA}/metadata/meta.properties")).unwrap_or_default();
    String::from_utf8_lossy(&properties).into_owned()
}
