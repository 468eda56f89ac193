//! A simulated host for one broker, for tests in which the broker is stopped, killed and restarted.
use std::net::SocketAddr;
use std::time::Duration;

use env::sim::{Host, Settings, World};
use node::{Node, Resources, StartError};
use node_config::Config;

use crate::test_client::TestConnection;

const RESOURCES: Resources = Resources { memory_bytes: 1 << 30, open_files_max: 1 << 12 };

pub struct BrokerHost {
    pub world: World,
    pub machine: Host,
    pub client: Host,
}

pub fn scenario<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(BrokerHost) -> F + Send + 'static) {
    scenario_with_seed(11, test);
}

pub fn scenario_with_seed<F: Future<Output = ()> + Send + 'static>(
    seed: u64,
    test: impl FnOnce(BrokerHost) -> F + Send + 'static,
) {
    env::sim::simulate(Settings::seed(seed), |world: World| async move {
        let machine = world.host("broker");
        test(BrokerHost { client: world.host("client"), machine, world }).await;
    });
}

impl BrokerHost {
    /// Starts a broker, and first boots its host if that is down. `config` must listen on port 9092.
    pub async fn start_with(&self, config: &Config) -> Result<Node, StartError> {
        let env = if self.machine.is_up() { self.machine.env() } else { self.machine.boot() };
        Node::start(env, config, RESOURCES).await
    }

    pub async fn connect(&self) -> TestConnection {
        let address = SocketAddr::new(self.machine.ip(), 9092);
        TestConnection::new(self.client.env().net.connect(address).await.expect("it listens"))
    }

    pub async fn killed(&self, node: Node) {
        self.machine.kill();
        self.machine.down().await;
        drop(node);
    }

    pub async fn without_power(&self, node: Node) {
        self.machine.power_loss();
        self.machine.down().await;
        drop(node);
    }

    pub async fn sleep(&self, span: Duration) {
        self.world.sleep(span).await;
    }
}
