//! The settings of a simulated cluster whose data expires soon, and a test client that tries each node in turn until one
//! accepts its request.
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use env::sim::{Host, Settings, World};
use protocol::{Message, Request};
use sim_cluster::{BROKER_PORT, RunningNode, Wait};

use crate::test_client::TestConnection;

pub const NODES: [i32; 3] = [1, 2, 3];
const STEP: Duration = Duration::from_millis(200);
const WAIT_MAX: Duration = Duration::from_secs(60);
const KEYS: &[&str] = &[
    "leader.imbalance.check.interval.seconds=1",
    "log.cleaner.backoff.ms=500",
    "log.retention.check.interval.ms=1000",
    "offsets.retention.check.interval.ms=1000",
    "offsets.topic.num.partitions=3",
    "ottla.journal.file.bytes=1048576",
    "producer.id.expiration.check.interval.ms=1000",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
    "transaction.remove.expired.transaction.cleanup.interval.ms=1000",
    "transaction.state.log.min.isr=1",
    "transaction.state.log.num.partitions=3",
];

pub struct Cluster {
    nodes: sim_cluster::Cluster,
    client: Host,
}

pub fn with_cluster<T, F: Future<Output = T> + Send + 'static>(test: impl FnOnce(Cluster) -> F + Send + 'static) -> T
where
    T: Send + 'static,
{
    let scenario = |world: World| async move {
        let mut nodes = sim_cluster::Cluster::new(&world, 3, 3);
        nodes.base_keys = KEYS.iter().map(|key| (*key).to_owned()).collect();
        test(Cluster { nodes, client: world.host("client") }).await
    };
    sim_cluster::simulate(Settings::seed(1), scenario).0
}

impl Deref for Cluster {
    type Target = sim_cluster::Cluster;

    fn deref(&self) -> &Self::Target {
        &self.nodes
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.nodes
    }
}

impl Cluster {
    pub fn shift_clock(&self, id: i32, by_ms: i64) {
        self.machines[&id].jump_wall_ms(by_ms);
    }

    pub fn true_time_ms(&self) -> i64 {
        self.client.wall_ms()
    }

    pub async fn until(&self, what: &str, holds: impl Fn(&Cluster) -> bool) {
        let wait = Wait::begin(&self.world, STEP, WAIT_MAX);
        while !holds(self) {
            wait.pause(|| what.to_owned()).await;
        }
    }

    /// Waits until each node leads one partition of each of these topics.
    pub async fn until_balanced(&self, topics: &[&str]) {
        let is_balanced = |node: &RunningNode| {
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
        let wait = Wait::begin(&self.world, STEP, WAIT_MAX);
        loop {
            for id in self.running.keys() {
                let mut wire = TestConnection::open(&self.client, self.address(*id, BROKER_PORT)).await;
                let response = wire.ask(request, version).await.expect("a response");
                if is_final(&response) {
                    return response;
                }
            }
            wait.pause(|| format!("a node accepts {:?}", R::KEY)).await;
        }
    }
}
