//! A user who keeps exceeding a quota, and keeps trying to write a topic without an ACL. Every node must throttle the
//! one and refuse the other, also after a restart.
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use env::Env;
use protocol::ErrorCode;
use protocol::produce_request::ProduceRequest;

use super::users::{GUEST_BYTES_PER_SECOND, GUEST_TOPIC, Login, Users};
use crate::cluster_run::{ClusterClient, LASTING_TOPIC, NODES, Ports, addresses, in_time, require, retry};
use crate::raw_client::produce;

const PRODUCE_VERSION: i16 = 9;
const INTERVAL: Duration = Duration::from_secs(1);

pub struct Guest {
    addresses: Arc<[SocketAddr]>,
    with_wrong_password: Env,
    has_written: AtomicBool,
    is_throttled: [AtomicBool; NODES],
}

impl Guest {
    /// Returns once every node has accepted the guest's password.
    pub async fn start(users: &Users, env: &Env, ports: Ports) -> Arc<Self> {
        let guest = Arc::new(Self {
            addresses: addresses(ports.clients),
            with_wrong_password: users.env(env, Login::GuestWithWrongPassword),
            has_written: AtomicBool::new(false),
            is_throttled: Default::default(),
        });
        for node in 0..NODES {
            let mut cluster = ClusterClient::new(users.env(env, Login::Guest), guest.addresses.clone());
            retry(async || cluster.topics(node).await).await;
            env.spawn.task("guest", Box::pin(guest.clone().keep_producing(cluster, node)));
        }
        guest
    }

    async fn keep_producing(self: Arc<Self>, mut cluster: ClusterClient, node: usize) {
        let mut request = request_for(GUEST_TOPIC, 3 * GUEST_BYTES_PER_SECOND);
        request.topic_data.extend(request_for(LASTING_TOPIC, 1).topic_data);
        loop {
            tokio::time::sleep(INTERVAL).await;
            let Ok(response) = cluster.call(node, &request, PRODUCE_VERSION).await else { continue };

            let error_of = |name: &str| {
                let topic = response.responses.iter().find(|topic| topic.name == name).expect("a response for each");
                ErrorCode::from_code(topic.partition_responses[0].error_code).expect("a known error code")
            };
            assert_eq!(error_of(LASTING_TOPIC), ErrorCode::TopicAuthorizationFailed, "node {}", node + 1);
            match error_of(GUEST_TOPIC) {
                ErrorCode::None => self.has_written.store(true, Ordering::Relaxed),
                error => assert!(error.is_retriable(), "node {} refuses the guest's topic: {error}", node + 1),
            }

            // As in Kafka, a request counts for the quota also on a node that does not lead its partition.
            self.is_throttled[node].fetch_or(response.throttle_time_ms > 0, Ordering::Relaxed);
            tokio::time::sleep(Duration::from_millis(response.throttle_time_ms as u64)).await;
        }
    }

    /// Checks the nodes that run now, whatever their earlier processes have done.
    pub async fn verify(&self) {
        self.has_written.store(false, Ordering::Relaxed);
        self.is_throttled.iter().for_each(|flag| flag.store(false, Ordering::Relaxed));
        retry(async || require(self.has_written.load(Ordering::Relaxed), "the guest cannot write")).await;

        for (address, is_throttled) in self.addresses.iter().zip(&self.is_throttled) {
            retry(async || require(is_throttled.load(Ordering::Relaxed), format!("{address} does not throttle"))).await;
            let login = in_time("a login gets no response", self.with_wrong_password.net.connect(*address)).await;
            assert_eq!(login.err().map(|error| error.kind()), Some(ErrorKind::PermissionDenied), "{address}");
        }
    }
}

fn request_for(topic: &str, value_bytes: usize) -> ProduceRequest {
    let mut request = produce(&"x".repeat(value_bytes));
    request.topic_data[0].name = topic.to_owned();
    request
}
