//! The processes of the cluster, and the settings that both of its tests need. After a failure the logs are kept.
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use super::{require, retry};
use crate::harness::{NodeProcess, OutputCapture, Signal, TestDir, free_port, reserve_nodes};

pub const NODES: usize = 3;

pub struct Nodes {
    pub ports: Ports,
    processes: Vec<NodeProcess>,
    /// The index of the node and the log of each process that was started.
    logs: Vec<(usize, OutputCapture)>,
    spawn: Box<Spawn>,
    /// It is taken out, and so not removed, when the test fails.
    home: Option<TestDir>,
}

type Spawn = dyn Fn(&TestDir, usize, Ports) -> NodeProcess;

/// Each node has these ports on a loopback address of its own.
#[derive(Clone, Copy)]
pub struct Ports {
    pub clients: u16,
    pub brokers: u16,
    pub controllers: u16,
    pub http: u16,
    pub console: u16,
    pub registry: u16,
    pub proxy: u16,
}

impl Nodes {
    pub fn start(home: TestDir, spawn: impl Fn(&TestDir, usize, Ports) -> NodeProcess + 'static) -> Self {
        reserve_nodes(NODES);
        std::fs::create_dir_all(home.join("bucket")).unwrap();
        let [clients, brokers, controllers, http, console, registry, proxy] = std::array::from_fn(|_| free_port());
        let ports = Ports { clients, brokers, controllers, http, console, registry, proxy };

        let mut nodes =
            Self { ports, processes: Vec::new(), logs: Vec::new(), spawn: Box::new(spawn), home: Some(home) };
        (0..NODES).for_each(|node| nodes.start_node(node));
        for process in &nodes.processes {
            process.err.wait_for("listening on CLIENTS://");
        }
        nodes
    }

    fn start_node(&mut self, node: usize) {
        let process = (self.spawn)(self.home(), node, self.ports);
        self.logs.push((node, process.err.clone()));
        self.processes.insert(node, process);
    }

    pub async fn restart(&mut self, node: usize, signal: Signal) {
        self.assert_alive();
        let mut process = self.processes.remove(node);
        process.signal(signal);
        retry(async || require(process.has_exited(), format!("node {} does not stop", node + 1))).await;
        let status = process.ended().status;
        assert!(status.success() || signal == Signal::KILL, "node {} has stopped with {status}", node + 1);

        self.start_node(node);
    }

    pub async fn pause(&self, node: usize, until: impl Future<Output = ()>) {
        self.processes[node].signal(Signal::STOP);
        until.await;
        self.processes[node].signal(Signal::CONT);
    }

    pub fn assert_alive(&mut self) {
        for (node, process) in self.processes.iter_mut().enumerate() {
            assert!(!process.has_exited(), "node {} has ended", node + 1);
        }
    }

    /// Ends all nodes, and returns their logs.
    pub fn stop(&mut self) -> String {
        self.processes.clear();
        let logs: String = (0..NODES).map(|node| self.log(node)).collect();
        assert_eq!(logs.lines().find(|line| line.contains(" is stalled for ")), None);
        logs
    }

    pub fn home(&self) -> &TestDir {
        self.home.as_ref().expect("it is taken only at the drop")
    }

    fn log(&self, node: usize) -> String {
        self.logs.iter().filter(|(of, _)| *of == node).map(|(_, log)| log.text()).collect()
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        self.processes.clear();
        if std::thread::panicking() {
            for node in 0..NODES {
                let _ = std::fs::write(self.home().join(&format!("node-{}.log", node + 1)), self.log(node));
            }
            println!("the logs of the nodes are kept in {}", self.home().path().display());
            std::mem::forget(self.home.take());
        }
    }
}

/// The controller would take 127.0.0.1 beside other hosts for a mistake in `advertised.listeners`.
pub fn host_of(node: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 0, node as u8 + 2)
}

pub fn addresses(port: u16) -> Arc<[SocketAddr]> {
    (0..NODES).map(|node| SocketAddr::from((host_of(node), port))).collect()
}

pub fn rack_of(node: usize) -> String {
    format!("rack-{}", node + 1)
}

/// The names of a node's log directories within the test's directory.
pub fn log_dirs_of(node: usize) -> [String; 2] {
    ["a", "b"].map(|disk| format!("data-{}-{disk}", node + 1))
}

/// These settings place a node and switch its features on, as an operator would. They change no timer and no limit.
pub fn common_settings(home: &TestDir, node: usize, ports: Ports) -> Vec<String> {
    let Ports { clients, brokers, controllers, http, console, registry, proxy } = ports;
    let host = host_of(node);
    let advertised = format!("CLIENTS://{host}:{clients},BROKERS://{host}:{brokers}");
    let voters: Vec<String> =
        (0..NODES).map(|voter| format!("{}@{}:{controllers}", voter + 1, host_of(voter))).collect();
    let log_dirs = log_dirs_of(node).map(|name| home.join(&name).display().to_string());

    vec![
        format!("node.id={}", node + 1),
        format!("log.dirs={}", log_dirs.join(",")),
        format!("listeners={advertised},CONTROLLERS://{host}:{controllers}"),
        format!("advertised.listeners={advertised}"),
        format!("controller.quorum.voters={}", voters.join(",")),
        "default.replication.factor=3".to_owned(),
        "min.insync.replicas=2".to_owned(),
        // Consumers read from followers too, which lets the test compare the replicas.
        format!("broker.rack={}", rack_of(node)),
        format!("replica.selector.class={}", node_config::RACK_AWARE_SELECTOR),
        format!("ottla.http.listener={host}:{http}"),
        format!("ottla.console.listener={host}:{console}"),
        format!("ottla.registry.listener={host}:{registry}"),
        format!("ottla.proxy.listener={host}:{proxy}"),
        format!("ottla.tier.url=file://{}", home.join("bucket").display()),
    ]
}
