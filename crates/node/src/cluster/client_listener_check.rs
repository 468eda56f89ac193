//! Checks the addresses that a new broker advertises for its client listeners, with bare TCP connections. Brokers often
//! cannot reach such listeners at all, so an address counts only if this node reaches the established brokers' ones.
use std::time::Duration;

use broker_services::future_combinators::{BoxedFuture, join_all};
use connections::Address;
use env::{Backoff, Env};
use metadata::{Broker, Endpoint, Image};
use record::BrokerId;

const LISTENERS_MAX: usize = 8;
/// How many established brokers are tried on each listener.
const ESTABLISHED_MAX: usize = 3;
/// The timeout of the DNS lookup and of the connection. The controller waits ten seconds before it names a broker.
const TIMEOUT: Duration = Duration::from_secs(2);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(30));
/// A failure is logged once, when the backoff has doubled to this.
const WARNING_BACKOFF: Duration = Duration::from_secs(4);

pub(crate) struct ClientListenerCheck {
    /// It adds neither TLS nor SASL, since this node has no credentials for client listeners.
    env: Env,
    broker: BrokerId,
    /// Each client endpoint of the new broker, and the addresses of established brokers on that listener.
    listeners: Vec<(Endpoint, Vec<Address>)>,
}

impl ClientListenerCheck {
    /// Returns `None` unless the broker is new, and has a client listener that can be compared with another broker's.
    pub fn of(env: &Env, image: &Image, own_id: BrokerId, broker: &Broker, inter_broker: &str) -> Option<Self> {
        if !image.operations.is_new_broker(broker.id) {
            return None;
        }
        let mut listeners = Vec::new();
        for endpoint in broker.endpoints.iter().filter(|it| it.listener != inter_broker).take(LISTENERS_MAX) {
            // A connection to this node's own machine passes no firewall, so it is no evidence.
            let others =
                image.brokers.unfenced().filter(|it| it.id != own_id && !image.operations.is_new_broker(it.id));
            let remote = others.filter_map(|it| it.endpoint(&endpoint.listener)).filter(|it| !it.is_loopback());
            let established: Vec<Address> = remote.take(ESTABLISHED_MAX).map(address_of).collect();
            if !established.is_empty() {
                listeners.push((endpoint.clone(), established));
            }
        }
        (!listeners.is_empty()).then(|| Self { env: env.clone(), broker: broker.id, listeners })
    }

    /// Returns once nothing speaks against any of the addresses.
    pub async fn until_passed(&self) {
        let checks = self
            .listeners
            .iter()
            .map(|(endpoint, established)| -> BoxedFuture<'_, ()> { Box::pin(self.check(endpoint, established)) });
        join_all(checks.collect()).await;
    }

    /// The established brokers are tried only once, so that a later outage of theirs does not excuse a wrong address.
    async fn check(&self, endpoint: &Endpoint, established: &[Address]) {
        let attempts = established.iter().map(|address| -> BoxedFuture<'_, bool> {
            Box::pin(async move { Box::pin(connections::reach(&self.env, address, TIMEOUT)).await.is_ok() })
        });
        let outcomes: Vec<bool> = join_all(attempts.collect()).await;
        if outcomes.iter().filter(|is_reached| **is_reached).count() * 2 <= outcomes.len() {
            return;
        }
        let (address, mut backoff) = (address_of(endpoint), BACKOFF.first());
        loop {
            let Err(error) = Box::pin(connections::reach(&self.env, &address, TIMEOUT)).await else { return };
            if backoff == WARNING_BACKOFF {
                tracing::warn!(
                    "this node reaches other brokers on the listener {}, but not the new broker {} ({error}); correct \
                     its advertised.listeners or the network",
                    endpoint.listener,
                    self.broker
                );
            }
            self.env.clock.sleep_until(self.env.clock.now() + backoff).await;
            backoff = BACKOFF.after(backoff);
        }
    }
}

fn address_of(endpoint: &Endpoint) -> Address {
    Address::new(endpoint.host.clone(), endpoint.port)
}
