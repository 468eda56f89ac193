//! Notices at once that the process of a broker is gone. Each node keeps a silent connection to every unfenced broker.
//! When a connection ends and the broker's address refuses the next one, others may lead its partitions without waiting
//! for the end of its session. A machine or a network that dies refuses nothing: there the session has to end.
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use client::{Address, CallError, ConnectFailure, Links};
use controller::Handle;
use env::Env;
use metadata::Image;
use parking_lot::Mutex;
use record::BrokerId;
use server::doubts::Doubts;
use tokio::io::AsyncReadExt;
use tokio::sync::oneshot;

pub(crate) struct FailureDetector {
    env: Env,
    links: Links,
    /// This node itself, to which no connection is kept.
    node_id: BrokerId,
    /// `inter.broker.listener.name`
    listener: String,
    controller: OnceLock<Handle>,
    doubts: Arc<Doubts>,
    connections: Mutex<BTreeMap<BrokerId, LivenessConnection>>,
}

/// The connection to one process of a broker.
struct LivenessConnection {
    epoch: i64,
    /// The connection ends when this is dropped.
    _cancel: oneshot::Sender<()>,
}

/// A firewall may drop a silent connection without a word, so each one is replaced after this time.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(240);
/// The first pause after a connection that failed or soon ended. A process that dies may still accept one.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

impl FailureDetector {
    pub fn new(env: &Env, links: Links, node_id: BrokerId, listener: &str, doubts: Arc<Doubts>) -> Arc<Self> {
        let (listener, controller, connections) = (listener.to_owned(), OnceLock::new(), Mutex::default());
        Arc::new(Self { env: env.clone(), links, node_id, listener, controller, doubts, connections })
    }

    /// Sets the controller that hears of processes that are gone.
    pub fn report_to(&self, controller: Handle) {
        drop(self.controller.set(controller));
    }

    /// Keeps a connection to each unfenced broker of this image, and to no other.
    pub fn follow(self: &Arc<Self>, image: &Image) {
        let mut connections = self.connections.lock();
        connections.retain(|id, connections| {
            let serves = image.brokers.unfenced().any(|broker| (broker.id, broker.epoch) == (*id, connections.epoch));
            if !serves {
                self.doubts.end(*id);
            }
            serves
        });
        for broker in image.brokers.unfenced().filter(|broker| broker.id != self.node_id) {
            let named = broker.endpoints.iter().find(|endpoint| *endpoint.listener == *self.listener);
            let Some(endpoint) = named.or(broker.endpoints.first()) else { continue };
            connections.entry(broker.id).or_insert_with(|| {
                let address = Address { host: endpoint.host.to_string(), port: endpoint.port };
                let (cancel, mut dropped) = oneshot::channel();
                let (lines, id, epoch) = (self.clone(), broker.id, broker.epoch);
                let monitor = async move {
                    tokio::select! { biased;
                        _ = &mut dropped => {}
                        () = lines.monitor(id, epoch, &address) => {}
                    }
                };
                self.env.spawn.task("lifeline", Box::pin(monitor));
                LivenessConnection { epoch, _cancel: cancel }
            });
        }
    }

    /// Keeps a connection to the broker, for as long as the broker is followed.
    async fn monitor(&self, broker: BrokerId, epoch: i64, address: &Address) {
        // If an address has never worked from here, its refusal says nothing about the broker.
        let mut was_reached = false;
        let mut backoff = BACKOFF_MIN;
        loop {
            let began = self.env.clock.now();
            let attempt = self.links.attempt(&self.env, Some(broker.0), address, "liveness");
            match attempt.reach(&self.env, address).await {
                Ok(mut connection) => {
                    attempt.succeeded();
                    was_reached = true;
                    self.doubts.end(broker);
                    let mut nothing = [0; 64];
                    let ended =
                        async { while connection.receiver.read(&mut nothing).await.is_ok_and(|bytes| bytes > 0) {} };
                    tokio::select! { biased;
                        () = ended => self.doubts.begin(broker, epoch),
                        () = self.env.clock.sleep_until(began + CONNECTION_AGE_MAX) => {}
                    }
                }
                // The report is repeated until a leader of the quorum can act on it.
                Err(CallError::Connect { kind: ConnectFailure::Refused, .. }) if was_reached => {
                    if let Some(controller) = self.controller.get() {
                        controller.suspect(broker, epoch).await;
                    }
                }
                Err(_) => {}
            }
            let now = self.env.clock.now();
            if now - began >= BACKOFF_MAX {
                backoff = BACKOFF_MIN;
                continue;
            }
            self.env.clock.sleep_until(now + backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }
}
