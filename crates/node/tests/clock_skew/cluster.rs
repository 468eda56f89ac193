//! A simulated three-node cluster, and a test client that tries each node in turn until one accepts its request.
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use env::sim::{Host, Settings, World};
use node::{Node, Resources};
use node_config::{Config, Profile, Sources};
use protocol::{Message, Request};
use tokio::sync::oneshot;

use super::shared_machines::ContainerClock;
use crate::test_client::TestConnection;

pub const NODES: [i32; 3] = [1, 2, 3];
const RESOURCES: Resources = Resources { memory_bytes: 1 << 30, open_files_max: 1 << 12 };
const STEP: Duration = Duration::from_millis(200);
const STEPS_MAX: usize = 300;
const KEYS: &[&str] = &[
    "controller.listener.names=CONTROLLER",
    "leader.imbalance.check.interval.seconds=1",
    "log.cleaner.backoff.ms=500",
    "log.dirs=/data",
    "log.retention.check.interval.ms=1000",
    "offsets.retention.check.interval.ms=1000",
    "offsets.topic.num.partitions=3",
    "ottla.http.listener=",
    "producer.id.expiration.check.interval.ms=1000",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
    "transaction.remove.expired.transaction.cleanup.interval.ms=1000",
    "transaction.state.log.min.isr=1",
    "transaction.state.log.num.partitions=3",
];

pub struct Cluster {
    pub world: World,
    /// The nodes with ids up to this one are voters, and the others are broker-only.
    pub voters: i32,
    /// Additional configs for all nodes, each as `key=value`.
    pub keys: Vec<&'static str>,
    pub running: BTreeMap<i32, Node>,
    pub machines: BTreeMap<i32, Host>,
    /// The machine ids that nodes report. Nodes with the same id stand for containers on one machine.
    pub machine_ids: BTreeMap<i32, u128>,
    client: Host,
}

pub fn with_cluster<T, F: Future<Output = T> + Send + 'static>(test: impl FnOnce(Cluster) -> F + Send + 'static) -> T
where
    T: Send + 'static,
{
    let scenario = |world: World| async move {
        let machines = NODES.into_iter().map(|id| (id, world.host(&format!("node-{id}")))).collect();
        let client = world.host("client");
        let (running, machine_ids) = Default::default();
        test(Cluster { world, voters: 3, keys: Vec::new(), running, machines, machine_ids, client }).await
    };
    env::sim::simulate(Settings::seed(1), scenario).0
}

impl Cluster {
    pub fn shift_clock(&self, id: i32, by_ms: i64) {
        self.machines[&id].jump_wall_ms(by_ms);
    }

    pub fn true_time_ms(&self) -> i64 {
        self.client.wall_ms()
    }

    /// Starts these nodes concurrently, and waits until they are serving.
    pub async fn start(&mut self, ids: &[i32]) {
        let mut starting = Vec::new();
        for &id in ids {
            let machine = &self.machines[&id];
            let mut env = if machine.is_up() { machine.env() } else { machine.boot() };
            if let Some(&machine_id) = self.machine_ids.get(&id) {
                env.clock = Arc::new(ContainerClock { host: env.clock, machine_id });
            }
            let (config, (started, node)) = (self.config(id), oneshot::channel());
            let spawn = env.spawn.clone();
            spawn.task("node", Box::pin(async move { drop(started.send(Node::start(env, &config, RESOURCES).await)) }));
            starting.push((id, node));
        }
        for (id, node) in starting {
            self.running.insert(id, node.await.expect("its host is up").expect("it starts"));
        }
    }

    pub async fn kill(&mut self, ids: &[i32]) {
        ids.iter().for_each(|id| self.machines[id].kill());
        for id in ids {
            self.machines[id].down().await;
            self.running.remove(id);
        }
    }

    pub async fn until(&self, what: &str, holds: impl Fn(&Cluster) -> bool) {
        for _ in 0..STEPS_MAX {
            if holds(self) {
                return;
            }
            self.world.sleep(STEP).await;
        }
        panic!("timed out waiting until {what}");
    }

    /// Waits until each node leads one partition of each of these topics.
    pub async fn until_balanced(&self, topics: &[&str]) {
        let is_balanced = |node: &Node| {
            topics.iter().all(|topic| {
                let partitions = node.broker().replicas.partitions(topic);
                let leads = partitions.iter().filter(|partition| partition.is_leader());
                partitions.len() == NODES.len() && leads.count() == 1
            })
        };
        self.until("each node leads one partition of each topic", |cluster| cluster.running.values().all(is_balanced))
            .await;
    }

    /// Sends the request to each node in turn, and returns the first response without an error.
    pub async fn ask<R: Request>(&self, request: &R, version: i16) -> R::Response {
        let has_no_error = |response: &R::Response| {
            let mut has_no_error = true;
            response.each_error_code(version, &mut |code| has_no_error &= code == 0);
            has_no_error
        };
        self.ask_until(request, version, has_no_error).await
    }

    pub async fn ask_until<R: Request>(
        &self,
        request: &R,
        version: i16,
        is_final: impl Fn(&R::Response) -> bool,
    ) -> R::Response {
        for _ in 0..STEPS_MAX {
            for id in self.running.keys() {
                let address = SocketAddr::new(self.machines[id].ip(), 9092);
                let mut wire = TestConnection::new(self.client.env().net.connect(address).await.expect("it listens"));
                let response = wire.ask(request, version).await.expect("a response");
                if is_final(&response) {
                    return response;
                }
            }
            self.world.sleep(STEP).await;
        }
        panic!("no node accepts {:?}", R::KEY);
    }

    pub fn config(&self, id: i32) -> Config {
        let voters: Vec<String> =
            (1..=self.voters).map(|id| format!("{id}@{}:9093", self.machines[&id].ip())).collect();
        let ip = self.machines[&id].ip();
        let (roles, listeners) = match id <= self.voters {
            true => ("broker,controller", format!("PLAINTEXT://{ip}:9092,CONTROLLER://{ip}:9093")),
            false => ("broker", format!("PLAINTEXT://{ip}:9092")),
        };
        let mut overrides = vec![
            format!("node.id={id}"),
            format!("process.roles={roles}"),
            format!("listeners={listeners}"),
            format!("controller.quorum.voters={}", voters.join(",")),
        ];
        overrides.extend(KEYS.iter().chain(&self.keys).map(|key| (*key).to_owned()));
        let sources = Sources {
            profile: Profile::Server,
            file: None,
            variables: &[],
            overrides: &overrides,
            strict: true,
            ephemeral: false,
        };
        Config::load(&sources).unwrap_or_else(|errors| panic!("{errors}"))
    }
}
