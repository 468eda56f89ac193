//! The machines of a simulated cluster, the configuration of each node, and the nodes that run. A change of a field takes
//! effect at each node's next start.
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use env::Env;
use env::sim::{Host, World};
use node::{Resources, StartError, Tuning};
use node_config::{Config, Profile, Sources};
use tokio::sync::oneshot;

use crate::{Launch, RESOURCES, RunningNode};

pub const BROKER_PORT: u16 = 9092;
pub const CONTROLLER_PORT: u16 = 9093;
/// The first log directory, which also has the metadata log.
pub const DATA: &str = "/data";
/// The value of `ottla.link.config.dir` with which a broker finds what [`Cluster::write_link_file`] has written.
pub const LINK_CONFIG_DIR: &str = "/links";

pub struct Cluster {
    pub world: World,
    /// The host name of a machine is this prefix, a hyphen and the id of its node.
    host_prefix: &'static str,
    pub machines: BTreeMap<i32, Host>,
    /// The nodes that [`Cluster::start`] has started.
    pub running: BTreeMap<i32, RunningNode>,
    /// The number of KRaft voters. They are the first brokers, unless the controllers are separate.
    pub voters: i32,
    /// The id of the first voter, if the voters are no brokers.
    pub first_separate_controller: Option<i32>,
    /// The voters that have given up their broker role.
    pub former_brokers: Vec<i32>,
    /// The nodes in `controller.quorum.bootstrap.servers`. Without any, `controller.quorum.voters` lists all voters.
    pub bootstrap_controllers: Vec<i32>,
    /// Whether each node has ports of its own, so that nodes of one role can share a machine.
    pub has_distinct_ports: bool,
    /// It must be set before the first node is configured.
    pub profile: Profile,
    /// The configs of a whole family of scenarios, each as `key=value`. The last line with a key counts, and `{id}` and
    /// `{ip}` stand for a node's id and address. `listeners` names only those of the broker role.
    pub base_keys: Vec<String>,
    /// The configs of one scenario, which follow `base_keys`.
    pub keys: Vec<String>,
    /// The configs of single nodes, which follow `keys`.
    pub node_keys: BTreeMap<i32, Vec<String>>,
    pub resources: Resources,
    pub tuning: Arc<dyn Fn() -> Tuning + Send + Sync>,
    /// Changes the environment of the node with the given id, for example to give it an object store.
    pub wrap_env: Arc<dyn Fn(Env, i32) -> Env + Send + Sync>,
    /// The configurations by their lines, cached because parsing takes longer than many simulated startups.
    parsed: Mutex<BTreeMap<Vec<String>, Arc<Config>>>,
}

impl Cluster {
    /// Makes a machine for each node from 1 to `nodes`, and starts none. Timers and limits have their defaults.
    pub fn new(world: &World, nodes: i32, voters: i32) -> Self {
        Self::named(world, "node", nodes, voters)
    }

    /// Like [`Cluster::new`], but the machines are named `{host_prefix}-{id}`, so that two clusters can use the same node
    /// ids in one simulation.
    pub fn named(world: &World, host_prefix: &'static str, nodes: i32, voters: i32) -> Self {
        let mut cluster = Self {
            world: world.clone(),
            host_prefix,
            machines: BTreeMap::new(),
            running: BTreeMap::new(),
            voters,
            first_separate_controller: None,
            former_brokers: Vec::new(),
            bootstrap_controllers: Vec::new(),
            has_distinct_ports: false,
            profile: Profile::Server,
            base_keys: Vec::new(),
            keys: Vec::new(),
            node_keys: BTreeMap::new(),
            resources: RESOURCES,
            tuning: Arc::new(Tuning::default),
            wrap_env: Arc::new(|env, _| env),
            parsed: Mutex::default(),
        };
        (1..=nodes).for_each(|id| cluster.add_machine(id));
        cluster
    }

    /// Gives a node a machine of its own, unless it has one.
    pub fn add_machine(&mut self, id: i32) {
        self.machines.entry(id).or_insert_with(|| self.world.host(&format!("{}-{id}", self.host_prefix)));
    }

    /// Puts a node on the machine of another, whose address and clock it shares.
    pub fn add_beside(&mut self, id: i32, other: i32) {
        let host = self.world.host_beside(&format!("{}-{id}", self.host_prefix), &self.machines[&other]);
        assert!(self.machines.insert(id, host).is_none(), "node {id} has a machine already");
    }

    /// The nodes that share the machine of this one, itself included.
    pub fn on_machine_of(&self, id: i32) -> Vec<i32> {
        let ip = self.machines[&id].ip();
        self.machines.iter().filter(|(_, machine)| machine.ip() == ip).map(|(other, _)| *other).collect()
    }

    pub fn voter_ids(&self) -> Range<i32> {
        let first = self.first_separate_controller.unwrap_or(1);
        first..first + self.voters
    }

    pub fn is_broker(&self, id: i32) -> bool {
        let is_separate = self.first_separate_controller.is_some() && self.voter_ids().contains(&id);
        !is_separate && !self.former_brokers.contains(&id)
    }

    pub fn broker_ids(&self) -> Vec<i32> {
        self.machines.keys().copied().filter(|id| self.is_broker(*id)).collect()
    }

    /// The address of a node's listener, which is named by [`BROKER_PORT`] or [`CONTROLLER_PORT`].
    pub fn address(&self, id: i32, usual_port: u16) -> SocketAddr {
        let shift = if self.has_distinct_ports { 10 * id as u16 } else { 0 };
        SocketAddr::new(self.machines[&id].ip(), usual_port + shift)
    }

    /// The addresses of all brokers, as the value of `bootstrap.servers`.
    pub fn bootstrap_servers(&self) -> String {
        let address = |id| self.address(id, BROKER_PORT).to_string();
        self.broker_ids().into_iter().map(address).collect::<Vec<_>>().join(",")
    }

    /// Writes the client properties of a cluster link into [`LINK_CONFIG_DIR`] of each broker, and syncs them.
    pub fn write_link_file(&self, link: &str, properties: &str) {
        let directory = Path::new(LINK_CONFIG_DIR);
        let path = directory.join(format!("{link}.properties"));
        for id in self.broker_ids() {
            let disk = self.machines[&id].disk();
            env::disk::create_dir_all(&disk, directory).expect("the disk works");
            env::disk::replace_file(&disk, &path, properties.as_bytes()).expect("the disk works");
        }
    }

    pub fn add_keys(&mut self, keys: &[&str]) {
        self.keys.extend(keys.iter().map(|key| (*key).to_owned()));
    }

    pub fn config(&self, id: i32) -> Arc<Config> {
        let mut parsed = self.parsed.lock().unwrap_or_else(PoisonError::into_inner);
        let load = |lines: &Vec<String>| Arc::new(load_config(self.profile, lines));
        parsed.entry(self.config_lines(id)).or_insert_with_key(load).clone()
    }

    fn config_lines(&self, id: i32) -> Vec<String> {
        let own_keys = self.node_keys.get(&id).into_iter().flatten();
        let given: Vec<String> = self.base_keys.iter().chain(&self.keys).chain(own_keys).cloned().collect();
        let value_of = |prefix: &str| given.iter().rev().find_map(|line| line.strip_prefix(prefix));

        let mut roles = Vec::new();
        let mut listeners = Vec::new();
        if self.is_broker(id) {
            let usual = format!("PLAINTEXT://{}", self.address(id, BROKER_PORT));
            roles.push("broker");
            listeners.push(value_of("listeners=").map_or(usual, str::to_owned));
        }
        if self.voter_ids().contains(&id) {
            roles.push("controller");
            listeners.push(format!("CONTROLLER://{}", self.address(id, CONTROLLER_PORT)));
        }

        let id_key = if value_of("broker.id=").is_some() { "broker.id" } else { "node.id" };
        let mut lines = vec![
            format!("{id_key}={id}"),
            format!("process.roles={}", roles.join(",")),
            self.quorum_line(),
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("log.dirs={DATA}"),
            "ottla.http.listener=".to_owned(),
        ];
        lines.extend(given);
        lines.push(format!("listeners={}", listeners.join(",")));

        let ip = self.machines[&id].ip().to_string();
        lines.iter().map(|line| line.replace("{ip}", &ip).replace("{id}", &id.to_string())).collect()
    }

    fn quorum_line(&self) -> String {
        let address = |id: &i32| self.address(*id, CONTROLLER_PORT).to_string();
        if self.bootstrap_controllers.is_empty() {
            let voters: Vec<String> = self.voter_ids().map(|id| format!("{id}@{}", address(&id))).collect();
            format!("controller.quorum.voters={}", voters.join(","))
        } else {
            let servers: Vec<String> = self.bootstrap_controllers.iter().map(address).collect();
            format!("controller.quorum.bootstrap.servers={}", servers.join(","))
        }
    }

    /// Prepares a node's processes for a caller that runs them itself, such as a service manager.
    pub fn launch(&self, id: i32) -> Launch {
        Launch {
            machine: self.machines[&id].clone(),
            config: self.config(id),
            resources: self.resources,
            tuning: self.tuning.clone(),
            wrap_env: self.wrap_env.clone(),
        }
    }

    /// Starts these nodes concurrently, and waits until they serve.
    pub async fn start(&mut self, ids: impl IntoIterator<Item = i32>) -> Result<(), StartError> {
        let mut starting = Vec::new();
        for id in ids {
            let (started, node) = oneshot::channel();
            self.launch(id).spawn(|result| async move { drop(started.send(result)) });
            starting.push((id, node));
        }

        for (id, node) in starting {
            self.running.insert(id, node.await.expect("its machine is up")?);
        }
        Ok(())
    }

    /// Stops a node cleanly. Its machine stays up.
    pub async fn stop(&mut self, id: i32) {
        self.running.remove(&id).expect("the node runs").stop().await;
    }

    /// Kills a node. All that it has written stays, and its machine is down until the next start.
    pub async fn kill(&mut self, id: i32) {
        self.kill_all(&[id]).await;
    }

    pub async fn kill_all(&mut self, ids: &[i32]) {
        self.take_down(ids, Host::kill).await;
    }

    /// Kills a node whose machine stays up, and so refuses connections.
    pub async fn kill_process(&mut self, id: i32) {
        self.kill(id).await;
        self.machines[&id].boot();
    }

    /// Cuts the power of a node's machine. Its peers are not told, and their connections stay open.
    pub async fn cut_power(&mut self, id: i32) {
        self.take_down(&self.on_machine_of(id), Host::power_loss).await;
    }

    async fn take_down(&mut self, ids: &[i32], how: fn(&Host)) {
        ids.iter().for_each(|id| how(&self.machines[id]));
        for id in ids {
            self.machines[id].down().await;
            self.running.remove(id);
        }
    }

    /// Drops all packets between the machines of two nodes.
    pub fn disconnect(&self, one: i32, other: i32) {
        self.routes(one, other).into_iter().for_each(|(one, other)| self.world.partition(one, other));
    }

    /// All pairs of a host on the machine of `one` and a host on another machine, that of `other`.
    pub fn routes(&self, one: i32, other: i32) -> Vec<(&Host, &Host)> {
        let hosts = |id| self.on_machine_of(id).into_iter().map(|id| &self.machines[&id]);
        let pairs = hosts(one).flat_map(|from| hosts(other).map(move |to| (from, to)));
        pairs.filter(|(from, to)| from.ip() != to.ip()).collect()
    }
}

/// Parses lines `key=value`, which must be a valid configuration without unknown keys.
pub fn load_config(profile: Profile, lines: &[String]) -> Config {
    let sources = Sources { profile, file: None, variables: &[], overrides: lines, strict: true, ephemeral: false };
    Config::load(&sources).unwrap_or_else(|errors| panic!("{errors}"))
}
