//! A simulated broker and a low-level test connection to it, for tests of protocol edge cases.
pub mod records;

use std::net::SocketAddr;

use env::sim::{Host, Settings, World};
use env::{Connection, Env};
use node::{Node, Resources};
use node_config::Config;
use protocol::{ApiKey, Message, Request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const RESOURCES: Resources = Resources { memory_bytes: 1 << 30, open_files_max: 1 << 12 };

/// Runs `test` against a broker that has just started.
pub fn with_broker<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(World, Broker) -> F + Send + 'static) {
    env::sim::simulate(Settings::seed(1), |world: World| async move {
        let machine = world.host("broker");
        let config = Config::for_tests_at("/data", "0.0.0.0", 9092);
        let node = Node::start(machine.env(), &config, RESOURCES).await.expect("the node starts");
        let address = SocketAddr::new(machine.ip(), 9092);
        let broker = Broker { client: world.host("client").env(), address, _machine: machine };
        test(world, broker).await;
        node.stop().await;
    });
}

pub struct Broker {
    client: Env,
    address: SocketAddr,
    _machine: Host,
}

impl Broker {
    pub async fn connect(&self) -> TestConnection {
        TestConnection { connection: self.client.net.connect(self.address).await.expect("it listens") }
    }
}

pub struct TestConnection {
    connection: Connection,
}

impl TestConnection {
    pub fn new(connection: Connection) -> TestConnection {
        TestConnection { connection }
    }

    /// Sends a request, and returns the decoded response, or `None` if the broker has closed the connection.
    pub async fn ask<R: Request>(&mut self, request: &R, version: i16) -> Option<R::Response> {
        let frame = protocol::encode_request(request, version, 7, Some("test")).expect("a request that can be sent");
        let body = self.exchange(&frame, R::KEY, version).await?;
        let response = R::Response::decode(version, &body);
        Some(response.unwrap_or_else(|error| panic!("{:?} version {version}: {error}", R::KEY)))
    }

    /// Sends an encoded request frame, and returns the body of the response.
    pub async fn exchange(&mut self, frame: &[u8], key: ApiKey, version: i16) -> Option<Vec<u8>> {
        self.connection.sender.write_all(frame).await.ok()?;
        let response = self.receive().await?;
        let (correlation_id, body) = protocol::decode_response_header(key, version, &response).expect("a header");
        assert_eq!(correlation_id, 7);
        Some(body.to_vec())
    }

    pub async fn send(&mut self, bytes: &[u8]) {
        // The broker may have closed the connection already. In that case the next `receive` returns `None`.
        let _ = self.connection.sender.write_all(bytes).await;
    }

    /// Reads the next response frame, and returns it without its length prefix.
    pub async fn receive(&mut self) -> Option<Vec<u8>> {
        let length = self.connection.receiver.read_i32().await.ok()?;
        let mut frame = vec![0; length as usize];
        self.connection.receiver.read_exact(&mut frame).await.ok()?;
        Some(frame)
    }
}
