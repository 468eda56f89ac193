//! A simulated broker and a low-level test connection to it, for tests of protocol edge cases.
pub mod records;

use std::net::SocketAddr;

use env::Connection;
use env::sim::{Host, Settings, World};
use node_config::Config;
use protocol::{ApiKey, Message, Request};
use sim_cluster::Launch;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Runs `test` against a broker that has just started.
pub fn with_broker<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(World, Broker) -> F + Send + 'static) {
    sim_cluster::simulate(Settings::seed(1), |world: World| async move {
        let machine = world.host("broker");
        let config = Config::for_tests_at("/data", "0.0.0.0", 9092);
        let node = Launch::new(&machine, &config).start().await.expect("the node starts");
        let address = SocketAddr::new(machine.ip(), 9092);
        let broker = Broker { client: world.host("client"), address };
        test(world, broker).await;
        node.stop().await;
    });
}

pub struct Broker {
    client: Host,
    address: SocketAddr,
}

impl Broker {
    pub async fn connect(&self) -> TestConnection {
        TestConnection::open(&self.client, self.address).await
    }
}

pub struct TestConnection {
    connection: Connection,
}

impl TestConnection {
    pub fn new(connection: Connection) -> TestConnection {
        TestConnection { connection }
    }

    pub async fn open(client: &Host, address: SocketAddr) -> TestConnection {
        Self::new(client.env().net.connect(address).await.expect("it listens"))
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
