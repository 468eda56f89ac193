//! The processes of a cluster of three nodes that pause at random.
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use sim::clients::streams_groups::SESSION;
use sim::clients::transactions::INTERNAL_PARTITIONS;

use crate::harness::{NodeProcess, OutputCapture, Signal, TIMEOUT, TestDir, free_port, reserve_nodes, server};

pub const NODES: usize = 3;
/// The task threads of each node, and at one in how many locks and wake-ups it pauses.
const SHAPES: [(usize, u32); NODES] = [(4, 100), (7, 300), (4, 1000)];

pub struct Nodes {
    /// It is taken out, and so not removed, when the test fails.
    home: Option<TestDir>,
    /// The client port and the controller port of each node.
    ports: [(u16, u16); NODES],
    processes: Vec<NodeProcess>,
    /// The index of the node and the log of each process that was started.
    logs: Vec<(usize, OutputCapture)>,
    has_passed: bool,
}

pub fn rack_of(node: usize) -> String {
    format!("rack-{}", node + 1)
}

impl Nodes {
    pub fn start() -> Self {
        reserve_nodes(NODES);
        let ports = [(); NODES].map(|()| (free_port(), free_port()));
        let mut nodes = Self {
            home: Some(TestDir::new("races")),
            ports,
            processes: Vec::new(),
            logs: Vec::new(),
            has_passed: false,
        };
        nodes.processes = (0..NODES).map(|node| nodes.spawn(node)).collect();
        nodes
    }

    pub fn addresses(&self) -> Arc<[SocketAddr]> {
        self.ports.iter().map(|(port, _)| SocketAddr::from(([127, 0, 0, 1], *port))).collect()
    }

    pub async fn restart(&mut self, node: usize, signal: Signal) {
        let mut process = self.processes.remove(node);
        process.signal(signal);
        let began = Instant::now();
        while !process.has_exited() {
            assert!(began.elapsed() < TIMEOUT, "node {} does not stop", node + 1);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let status = process.ended().status;
        assert!(status.success() || signal == Signal::KILL, "node {} has stopped with {status}", node + 1);

        let process = self.spawn(node);
        self.processes.insert(node, process);
    }

    pub fn assert_alive(&mut self) {
        for (node, process) in self.processes.iter_mut().enumerate() {
            assert!(!process.has_exited(), "node {} has ended", node + 1);
        }
    }

    /// Ends all nodes, and returns their logs.
    pub fn stop(mut self) -> String {
        self.processes.clear();
        let logs: String = (0..NODES).map(|node| self.log(node)).collect();
        let is_wrong = |line: &&str| line.contains(" is stalled for ");
        assert_eq!(logs.lines().find(is_wrong), None);
        self.has_passed = true;
        logs
    }

    fn home(&self) -> &TestDir {
        self.home.as_ref().expect("it is taken only at the drop")
    }

    fn log(&self, node: usize) -> String {
        self.logs.iter().filter(|(of, _)| *of == node).map(|(_, log)| log.text()).collect()
    }

    fn spawn(&mut self, node: usize) -> NodeProcess {
        let ((port, controller_port), (threads, pauses_one_in), id) = (self.ports[node], SHAPES[node], node + 1);
        let voter = |node: usize| format!("{}@127.0.0.1:{}", node + 1, self.ports[node].1);
        let settings = [
            format!("node.id={id}"),
            format!("log.dirs={0}-a,{0}-b", self.home().join(&format!("data-{id}")).display()),
            format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}"),
            format!("controller.quorum.voters={}", (0..NODES).map(voter).collect::<Vec<_>>().join(",")),
            format!("ottla.task.threads={threads}"),
            // Consumers read from followers too, which lets the test compare the replicas.
            format!("broker.rack={}", rack_of(node)),
            format!("replica.selector.class={}", node_config::RACK_AWARE_SELECTOR),
            format!("offsets.topic.num.partitions={INTERNAL_PARTITIONS}"),
            format!("transaction.state.log.num.partitions={INTERNAL_PARTITIONS}"),
            format!("share.coordinator.state.topic.num.partitions={INTERNAL_PARTITIONS}"),
            format!("group.streams.session.timeout.ms={}", SESSION.as_millis()),
        ];
        let mut command = server(self.home(), &settings);
        command.args(COMMON_SETTINGS.iter().flat_map(|setting| ["--override", setting]));
        command.arg("--ends-with-parent").env("OTTLA_RANDOM_PAUSES", pauses_one_in.to_string());
        let process = NodeProcess::spawn(command);
        self.logs.push((node, process.err.clone()));
        process
    }
}

const COMMON_SETTINGS: &[&str] = &[
    "process.roles=broker,controller",
    "controller.listener.names=CONTROLLER",
    "default.replication.factor=3",
    "min.insync.replicas=2",
    "offsets.topic.replication.factor=3",
    "transaction.state.log.replication.factor=3",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
    "group.streams.heartbeat.interval.ms=500",
    "group.streams.initial.rebalance.delay.ms=300",
    "group.streams.min.heartbeat.interval.ms=1",
    "group.streams.min.session.timeout.ms=1",
    "group.share.heartbeat.interval.ms=500",
    "group.share.min.heartbeat.interval.ms=1",
    "group.share.min.record.lock.duration.ms=1000",
    "group.share.min.session.timeout.ms=1",
    "group.share.record.lock.duration.ms=3000",
    "group.share.session.timeout.ms=3000",
    "share.coordinator.snapshot.update.records.per.snapshot=20",
    "share.coordinator.state.topic.min.isr=2",
    "share.coordinator.state.topic.replication.factor=3",
    // The replicas of this topic are compared from offset 0, so it must not be pruned.
    "share.coordinator.state.topic.prune.interval.ms=2147483647",
    "ottla.console.listener=",
    "ottla.http.listener=",
];

impl Drop for Nodes {
    fn drop(&mut self) {
        self.processes.clear();
        if !self.has_passed {
            for node in 0..NODES {
                let _ = std::fs::write(self.home().join(&format!("node-{}.log", node + 1)), self.log(node));
            }
            println!("the logs and the data of the nodes are kept in {}", self.home().path().display());
            std::mem::forget(self.home.take());
        }
    }
}
