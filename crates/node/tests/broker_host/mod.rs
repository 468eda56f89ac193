//! A simulated host for one broker, for tests in which the broker is stopped, killed and restarted.
use std::net::SocketAddr;
use std::time::Duration;

use env::sim::{Host, Settings, World};
use node::StartError;
use node_config::Config;
use sim_cluster::{BROKER_PORT, Launch, RunningNode};

use crate::test_client::TestConnection;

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
    sim_cluster::simulate(Settings::seed(seed), |world: World| async move {
        let machine = world.host("broker");
        test(BrokerHost { client: world.host("client"), machine, world }).await;
    });
}

impl BrokerHost {
    /// Starts a broker, and first boots its host if that is down. `config` must listen on port 9092.
    pub async fn start_with(&self, config: &Config) -> Result<RunningNode, StartError> {
        Launch::new(&self.machine, config).start().await
    }

    pub async fn connect(&self) -> TestConnection {
        TestConnection::open(&self.client, SocketAddr::new(self.machine.ip(), BROKER_PORT)).await
    }

    pub async fn killed(&self, node: RunningNode) {
        self.machine.kill();
        self.machine.down().await;
        drop(node);
    }

    pub async fn without_power(&self, node: RunningNode) {
        self.machine.power_loss();
        self.machine.down().await;
        drop(node);
    }

    pub async fn sleep(&self, span: Duration) {
        self.world.sleep(span).await;
    }
}
