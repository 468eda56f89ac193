//! The clients that are connected, and when each has last written and read a topic. Such a use is kept for a day, also
//! after its client has left. At the bound on memory the older half of all uses is dropped.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use private_api::clients::{ClientIdentity, ClientKind, ClientUsage};
use record::TopicId;

use super::connection::ConnectionSample;

const RETENTION: Duration = Duration::from_secs(24 * 60 * 60);
/// A throttle time is shown for this long after it has ended, which is the time that current rates cover.
const THROTTLE_SHOWN: Duration = Duration::from_secs(10);
/// An entry in a B-tree whose nodes may be less than half full.
const ENTRY_BYTES: usize = 3 * size_of::<(Arc<ClientIdentity>, KnownClient)>();

pub(super) struct ClientTable {
    /// Each client has a connection or a topic.
    clients: BTreeMap<Arc<ClientIdentity>, KnownClient>,
    bytes: usize,
    bytes_max: usize,
    truncated: Option<Instant>,
}

struct KnownClient {
    connections: u32,
    seen: Instant,
    /// The latest throttle time, and when it ends.
    throttle: Option<(Duration, Instant)>,
    /// They are sorted by topic.
    uses: Vec<TopicUse>,
}

struct TopicUse {
    topic: TopicId,
    written: Option<Instant>,
    read: Option<Instant>,
}

pub struct ListedClient {
    pub identity: Arc<ClientIdentity>,
    /// It lacks the names of the topics, which depend on the caller's ACLs.
    pub usage: ClientUsage,
    pub topics: Vec<TopicId>,
}

impl ClientTable {
    pub fn new(bytes_max: usize) -> ClientTable {
        ClientTable { clients: BTreeMap::new(), bytes: 0, bytes_max, truncated: None }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the identity that all connections of this client share.
    pub fn connect(&mut self, identity: ClientIdentity, now: Instant) -> Arc<ClientIdentity> {
        let entry = self.clients.entry(Arc::new(identity));
        let identity = entry.key().clone();
        let client = entry.or_insert_with(|| KnownClient::new(now));
        self.bytes -= client.bytes(&identity);
        (client.connections, client.seen) = (client.connections + 1, now);
        self.bytes += client.bytes(&identity);
        identity
    }

    pub fn disconnect(&mut self, identity: &Arc<ClientIdentity>) {
        let Some(seen) = self.clients.get(identity).map(|client| client.seen) else { return };
        self.change(identity, seen, &mut |client| client.connections -= 1);
    }

    /// Takes note of a sample, whose connection may have been closed meanwhile.
    pub fn update(&mut self, sample: &ConnectionSample, now: Instant) {
        self.change(&sample.client, now, &mut |client| client.update(sample, now));
    }

    fn change(&mut self, identity: &Arc<ClientIdentity>, now: Instant, change: &mut dyn FnMut(&mut KnownClient)) {
        let client = self.clients.entry(identity.clone()).or_insert_with(|| KnownClient::new(now));
        self.bytes -= client.bytes(identity);
        change(client);
        self.bytes += client.bytes(identity);
        if client.is_gone() {
            self.clients.remove(identity);
        }
        while self.bytes > self.bytes_max {
            let mut times: Vec<_> = self.clients.values().flat_map(|it| &it.uses).map(TopicUse::last).collect();
            let middle = times.len() / 2;
            let median = *times.select_nth_unstable(middle).1;
            self.retain(&|it| it.last() > median);
            self.truncated = self.truncated.max(median);
        }
    }

    pub fn expire(&mut self, now: Instant, topic_exists: &dyn Fn(TopicId) -> bool) {
        self.retain(&|it| it.last().is_some_and(|last| now.since(last) < RETENTION) && topic_exists(it.topic));
    }

    fn retain(&mut self, is_kept: &dyn Fn(&TopicUse) -> bool) {
        self.bytes = 0;
        self.clients.retain(|identity, client| {
            client.uses.retain(is_kept);
            client.uses.shrink_to_fit();
            self.bytes += client.bytes(identity);
            !client.is_gone()
        });
    }

    pub fn client_connections(&self) -> u32 {
        let clients = self.clients.iter().filter(|(id, it)| id.kind(!it.uses.is_empty()) == ClientKind::Client);
        clients.map(|(_, client)| client.connections).sum()
    }

    /// Lists the connected clients or the users of a topic, sorted by identity, and says whether uses were dropped.
    pub fn list(&self, topic: Option<TopicId>, now: Instant) -> (Vec<ListedClient>, bool) {
        let age_ms = |at: Instant| now.since(at).as_millis() as u64;
        let listed = |(identity, client): (&Arc<ClientIdentity>, &KnownClient)| {
            let uses = match topic {
                Some(topic) => std::slice::from_ref(&client.uses[client.find(topic, client.uses.len())?]),
                None => (client.connections > 0).then_some(&client.uses[..])?,
            };
            let throttle = client.throttle.filter(|(_, ends)| now < *ends + THROTTLE_SHOWN);
            let usage = ClientUsage {
                connections: client.connections,
                throttle_ms: throttle.map_or(0, |(time, _)| time.as_millis().max(1) as u64),
                seen_age_ms: age_ms(client.seen),
                write_age_ms: uses.iter().filter_map(|it| it.written).max().map(age_ms),
                read_age_ms: uses.iter().filter_map(|it| it.read).max().map(age_ms),
                ..ClientUsage::default()
            };
            Some(ListedClient { identity: identity.clone(), usage, topics: uses.iter().map(|it| it.topic).collect() })
        };
        let is_truncated = self.truncated.is_some_and(|at| now.since(at) < RETENTION);
        (self.clients.iter().filter_map(listed).collect(), is_truncated)
    }
}

impl KnownClient {
    fn new(now: Instant) -> KnownClient {
        KnownClient { connections: 0, seen: now, throttle: None, uses: Vec::new() }
    }

    fn update(&mut self, sample: &ConnectionSample, now: Instant) {
        self.seen = now;
        if !sample.throttle.is_zero() {
            self.throttle = Some((sample.throttle, now + sample.throttle));
        }
        let sorted = self.uses.len();
        for (topic, usage) in &sample.topics {
            let index = self.find(*topic, sorted).unwrap_or_else(|| {
                self.uses.push(TopicUse { topic: *topic, written: None, read: None });
                self.uses.len() - 1
            });
            let known = &mut self.uses[index];
            known.written = (usage.amounts.bytes_in > 0).then_some(now).or(known.written);
            known.read = usage.is_read.then_some(now).or(known.read);
        }
        if self.uses.len() > sorted {
            self.uses.sort_unstable_by_key(|it| it.topic);
            self.uses.shrink_to_fit();
        }
    }

    /// Looks for a topic among the first `sorted` uses.
    fn find(&self, topic: TopicId, sorted: usize) -> Option<usize> {
        self.uses[..sorted].binary_search_by_key(&topic, |it| it.topic).ok()
    }

    fn is_gone(&self) -> bool {
        self.connections == 0 && self.uses.is_empty()
    }

    /// What the bound is charged. The entry of a connected client belongs to its connections, which have their own limit.
    fn bytes(&self, identity: &ClientIdentity) -> usize {
        let has_left = self.connections == 0 && !self.uses.is_empty();
        self.uses.capacity() * size_of::<TopicUse>() + if has_left { ENTRY_BYTES + identity_bytes(identity) } else { 0 }
    }
}

impl TopicUse {
    fn last(&self) -> Option<Instant> {
        self.written.max(self.read)
    }
}

pub(super) fn identity_bytes(identity: &ClientIdentity) -> usize {
    let ClientIdentity { client_id, principal, address, library, version } = identity;
    let texts = [client_id, principal, address].into_iter().chain(library).chain(version);
    // Each allocation is charged 16 bytes for the allocator's rounding, or for the counts of the `Arc`.
    size_of::<ClientIdentity>() + 16 + texts.map(|text| text.capacity() + 16).sum::<usize>()
}
