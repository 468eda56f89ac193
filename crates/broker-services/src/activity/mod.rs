//! What a broker's clients do: current rates, who writes and reads which topic, and the history of both and of lag.
//!
//! A request only adds to the counts of its own connection. Every 2 seconds [`Activity::sample`] collects those of the
//! connections that have sent something, so idle connections, topics and partitions cost nothing.
mod client_table;
pub mod connection;
mod history;
mod recent_samples;
mod ring;
mod series;
#[cfg(test)]
mod tests;
mod timeline;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::counters::{Distribution, Histogram};
use env::sync::Mutex;
use env::{Clock, Instant};
use private_api::clients::ClientIdentity;
use private_api::history::{BrokerHistory, LagHistory, Range};
use private_api::traffic::{BrokerLoad, Throughput};
use record::TopicId;

use self::client_table::ClientTable;
pub use self::client_table::ListedClient;
use self::connection::{Amounts, ConnectionActivity, Counts};
use self::history::{BrokerStep, History};
use self::recent_samples::{RecentSamples, Sample};
use crate::request_sender::Peer;

pub const BYTES_MIN: usize = 2 << 20;
/// With the 4 MiB of the groups' rebalances, all history of a node takes at most 32 MiB.
pub const BYTES_MAX: usize = 28 << 20;
/// A sample lets the other tasks of its thread run after this many connections or topics.
const ENTRIES_PER_TURN: usize = 256;
/// The most bytes that are kept of a text which a client has chosen.
const TEXT_BYTES_MAX: usize = 256;

pub struct Activity {
    clock: Arc<dyn Clock>,
    is_enabled: bool,
    /// The connections that have counted something since the last sample.
    active: Mutex<Vec<Arc<ConnectionActivity>>>,
    fetch_latency: Histogram,
    clients: Mutex<ClientTable>,
    recent: Mutex<RecentSamples>,
    history: Mutex<History>,
}

impl Activity {
    /// All that it keeps takes at most `bytes_max`, apart from what belongs to open connections. With 0 it keeps nothing.
    pub fn new(clock: Arc<dyn Clock>, bytes_max: usize) -> Activity {
        Activity {
            is_enabled: bytes_max > 0,
            active: Mutex::default(),
            fetch_latency: Histogram::new(),
            clients: Mutex::new(ClientTable::new(bytes_max / 8)),
            recent: Mutex::new(RecentSamples::new(bytes_max / 8)),
            // The shares leave a twelfth for the sample that is being taken.
            history: Mutex::new(History::new(&*clock, bytes_max / 3 * 2)),
            clock,
        }
    }

    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// The memory that is charged to the bound now.
    pub fn bytes(&self) -> usize {
        let of_history = self.history.lock().bytes();
        let of_clients = self.clients.lock().bytes();
        of_history + of_clients + self.recent().bytes()
    }

    /// Counts a request of an authenticated connection. The first one makes the connection a client.
    #[inline]
    pub fn count_request(&self, peer: &Peer, client_id: Option<&str>) {
        if self.is_enabled {
            peer.activity.get_or_init(|| self.connect(peer, client_id.unwrap_or("")));
            self.count(peer, |counts| counts.requests += 1);
        }
    }

    #[inline]
    pub fn count(&self, peer: &Peer, add: impl FnOnce(&mut Counts)) {
        if let Some(connection) = peer.activity.get()
            && connection.count(add)
        {
            self.active.lock().push(connection.clone());
        }
    }

    pub fn count_fetch_latency(&self, took: Duration) {
        self.fetch_latency.record(took);
    }

    #[cold]
    fn connect(&self, peer: &Peer, client_id: &str) -> Arc<ConnectionActivity> {
        let cut = |text: &str| text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
        let identity = ClientIdentity {
            client_id: cut(client_id),
            principal: peer.principal.to_string(),
            address: peer.address.ip().to_canonical().to_string(),
            library: peer.software.get().map(|software| cut(&software.0)),
            version: peer.software.get().map(|software| cut(&software.1)),
        };
        Arc::new(ConnectionActivity::new(self.clients.lock().connect(identity, self.clock.now())))
    }

    pub fn disconnect(&self, peer: &Peer) {
        if let Some(connection) = peer.activity.get() {
            self.clients.lock().disconnect(&connection.client);
        }
    }

    pub fn next_sample_at(&self) -> Instant {
        self.history.lock().next_sample_at(self.clock.now())
    }

    /// Collects what has been counted since the last sample. `produce_latency` has all Produce requests so far.
    pub async fn sample(&self, produce_latency: Distribution, topic_exists: impl Fn(TopicId) -> bool) {
        let now = self.clock.now();
        let mut step = self.history.lock().begin_sample(&*self.clock, [produce_latency, self.fetch_latency.read()]);
        let active = std::mem::take(&mut *self.active.lock());
        let (mut connections, mut topics) = (Vec::with_capacity(active.len()), BTreeMap::<TopicId, Amounts>::new());
        let mut entries = 0;
        for connection in active {
            let sample = connection.take();
            self.clients.lock().update(&sample, now);
            for chunk in sample.topics.chunks(ENTRIES_PER_TURN) {
                for (topic, usage) in chunk.iter().filter(|(_, usage)| !usage.amounts.is_zero()) {
                    topics.entry(*topic).or_default().add(&usage.amounts);
                }
                take_turns(&mut entries, chunk.len()).await;
            }
            connections.push(sample);
            take_turns(&mut entries, 1).await;
        }
        for (topic, amounts) in topics {
            step.amounts.add(&amounts);
            self.history.lock().add_topic(topic, &amounts);
            take_turns(&mut entries, 1).await;
        }
        self.finish_sample(step, connections, now, &topic_exists);
    }

    fn finish_sample(
        &self,
        step: BrokerStep,
        connections: Vec<connection::ConnectionSample>,
        now: Instant,
        topic_exists: &dyn Fn(TopicId) -> bool,
    ) {
        let has_expired = self.history.lock().finish_sample(&step, topic_exists);
        if has_expired {
            self.clients.lock().expire(now, topic_exists);
        }
        self.recent.lock().push(Sample { step, connections });
    }

    /// A query works on a copy, so that the sampler never waits for it.
    fn recent(&self) -> RecentSamples {
        self.recent.lock().clone()
    }

    pub fn broker_load(&self) -> BrokerLoad {
        let connections = self.clients.lock().client_connections();
        BrokerLoad { connections, ..self.recent().broker_load() }
    }

    /// The current rates of the topics that have traffic.
    pub fn topic_rates(&self) -> BTreeMap<TopicId, Throughput> {
        self.recent().topic_rates()
    }

    /// Lists the connected clients, or those that have used a topic. Also says whether the bound has dropped some uses.
    pub fn clients(&self, topic: Option<TopicId>) -> (Vec<ListedClient>, bool) {
        let (mut clients, is_truncated) = self.clients.lock().list(topic, self.clock.now());
        self.recent().add_rates(&mut clients, topic);
        (clients, is_truncated)
    }

    /// The history of a topic, or of the whole broker.
    pub fn history(&self, topic: Option<TopicId>, range: Range) -> BrokerHistory {
        self.history.lock().traffic(topic, range, self.clock.now())
    }

    /// Notes a group's lag. Each step keeps its last sample.
    pub fn record_lag(&self, group: &str, records: u64, seconds: Option<f64>) {
        if self.is_enabled {
            self.history.lock().set_lag(group, records, seconds, self.clock.now());
        }
    }

    pub fn forget_group(&self, group: &str) {
        self.history.lock().forget_group(group);
    }

    pub fn lag_history(&self, group: &str, range: Range) -> LagHistory {
        self.history.lock().lag(group, range, self.clock.now())
    }
}

async fn take_turns(entries: &mut usize, more: usize) {
    *entries += more;
    if *entries >= ENTRIES_PER_TURN {
        *entries = 0;
        env::yield_now().await;
    }
}
