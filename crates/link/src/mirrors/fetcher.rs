//! Fetches mirrors from one broker of the source as a `read_uncommitted` consumer, in one fetch session. A partition with
//! an error leaves the session for a while, so that it delays no other.
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client::{Address, CallError, Connection};
use env::Instant;
use env::collections::Collect;
use env::sync::Mutex;
use private_api::links::Standing;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic, ForgottenTopic};
use protocol::fetch_response::FetchResponse;
use protocol::metadata_request::MetadataRequest;
use protocol::{ApiKey, Uuid};
use replication::FetchSessionHandler;
use tokio::sync::Notify;

use super::Mirrors;
use super::cursor::{Cursor, Setback};
use super::mirror::Mirror;
use crate::context::{Context, check_code};
use crate::source::REQUEST_TIMEOUT;
use crate::source::offsets::{self, Bound, SourcePosition};
use crate::task::concurrently;

/// Kafka 2.4 has version 11.
const VERSION_MIN: i16 = 11;
/// The first version that names a topic by its id.
const IDS_SINCE: i16 = 13;
const WAIT_MAX: Duration = Duration::from_millis(500);
/// A round trip of 80 ms with this much reaches 100 MiB/s.
const PARTITION_BYTES_MAX: usize = 8 << 20;
const RESPONSE_BYTES: std::ops::RangeInclusive<usize> = (1 << 20)..=(32 << 20);
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// How soon a mirror that waits for its followers is looked at again.
const BACK_PRESSURE_POLL: Duration = Duration::from_millis(10);
/// How many last batches are read from the disk at a time.
const OPENED_MAX: usize = 64;
/// The longest throttle time of the source that is obeyed.
const THROTTLE_MAX: Duration = Duration::from_secs(60);

pub(super) struct Fetcher {
    mirrors: Arc<Mirrors>,
    address: Address,
    cluster_id: String,
    /// The targets that the router has assigned, until the fetcher takes them.
    assigned: Mutex<Option<Vec<Target>>>,
    reassigned: Notify,
}

#[derive(Clone)]
pub(super) struct Target {
    pub mirror: Arc<Mirror>,
    pub topic_id: Uuid,
    pub leader_epoch: i32,
}

type Key = (Arc<str>, i32);

/// The partitions of a fetcher, and what the source knows of them.
#[derive(Default)]
struct Partitions {
    entries: BTreeMap<Key, Entry>,
    names: BTreeMap<Uuid, Arc<str>>,
    session: FetchSessionHandler,
    /// The partitions that the next request must list, or remove from the session.
    changed: BTreeSet<Key>,
    delayed: BTreeMap<Key, Instant>,
    /// The partitions for which the source has a higher end, and has sent no batch.
    starved: BTreeSet<Key>,
    /// When the last request was sent that has got a response.
    responded_ms: i64,
}

struct Entry {
    target: Target,
    /// It is `None` until the mirror's last batch is read, and again after every error.
    cursor: Option<Cursor>,
    backoff: Duration,
}

impl Fetcher {
    pub fn new(mirrors: Arc<Mirrors>, address: Address, cluster_id: &str) -> Self {
        mirrors.context().fetchers.fetch_add(1, Ordering::Relaxed);
        Self {
            mirrors,
            address,
            cluster_id: cluster_id.to_owned(),
            assigned: Mutex::default(),
            reassigned: Notify::new(),
        }
    }

    pub fn assign(&self, targets: Vec<Target>) {
        *self.assigned.lock() = Some(targets);
        self.reassigned.notify_one();
    }

    fn context(&self) -> &Context {
        self.mirrors.context()
    }

    pub async fn run(self: Arc<Self>) {
        let mut partitions = Partitions::default();
        let mut backoff = BACKOFF_MIN;
        loop {
            let connected_at = self.context().now();
            let Err(reason) = Box::pin(self.fetch_until_failure(&mut partitions)).await;

            self.take_assignment(&mut partitions);
            partitions.disconnected(&reason, self.context().now());
            self.mirrors.reroute.notify_one();

            let has_lasted = self.context().now().since(connected_at) > BACKOFF_MAX;
            backoff = if has_lasted { BACKOFF_MIN } else { (backoff * 2).min(BACKOFF_MAX) };
            self.context().sleep(backoff).await;
        }
    }

    async fn fetch_until_failure(&self, partitions: &mut Partitions) -> Result<Infallible, String> {
        let (context, source) = (self.context(), &self.mirrors.source);
        let connection = self.connect().await?;
        loop {
            let ready_at = self.mirrors.rate.lock().ready_at(context.now());
            if ready_at > context.now() {
                context.broker.env.clock.sleep_until(ready_at).await;
                continue;
            }

            self.take_assignment(partitions);
            partitions.resume_delayed(context).await;
            let next_retry = partitions.delayed.values().min().map(|at| at.since(context.now()));
            let wait = next_retry.map_or(WAIT_MAX, |next| next.min(WAIT_MAX));
            if partitions.delayed.len() == partitions.entries.len() {
                context.sleep_unless(self.reassigned.notified(), wait).await;
                continue;
            }

            let version_max = if partitions.names.contains_key(&Uuid::default()) { IDS_SINCE - 1 } else { IDS_SINCE };
            let version =
                connection.version_of(ApiKey::Fetch, VERSION_MIN..=version_max).map_err(|it| source.describe(&it))?;
            let (request, sent_ms) = (partitions.request(wait, self.response_bytes_max()), context.wall_ms());
            let response = connection.call_within(&request, version..=version, REQUEST_TIMEOUT * 3).await;
            let response = response.map_err(|error| source.describe(&error))?;

            let throttle = Duration::from_millis(response.throttle_time_ms.max(0) as u64).min(THROTTLE_MAX);
            let in_doubt = self.receive(partitions, response, sent_ms).await;
            self.resolve(&connection, partitions, &in_doubt).await.map_err(|error| source.describe(&error))?;
            if !throttle.is_zero() {
                context.sleep(throttle).await;
            }
        }
    }

    /// Another cluster may listen at the address since the router has asked.
    async fn connect(&self) -> Result<Connection, String> {
        let source = &self.mirrors.source;
        let failed = |error: CallError| source.describe(&error);
        let client = source.client().await?;
        let connection = Connection::open(client.env(), &self.address, client.options()).await.map_err(failed)?;

        let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
        let metadata = connection.call_within(&request, 4..=12, REQUEST_TIMEOUT).await.map_err(failed)?;
        source.check_id(metadata.cluster_id.as_deref(), &self.cluster_id)?;
        Ok(connection)
    }

    /// With a rate, a response has a quarter of a second's bytes, so that the traffic is even.
    fn response_bytes_max(&self) -> usize {
        let share = self.context().config.fetch_bytes_max / self.context().fetchers.load(Ordering::Relaxed).max(1);
        let of_rate = self.mirrors.rate.lock().rate().map_or(usize::MAX, |rate| (rate / 4).max(1) as usize);
        share.clamp(*RESPONSE_BYTES.start(), *RESPONSE_BYTES.end()).min(of_rate)
    }

    fn take_assignment(&self, partitions: &mut Partitions) {
        if let Some(targets) = self.assigned.lock().take() {
            partitions.reassign(targets, self.context().now());
        }
    }

    /// Returns the partitions whose bounds at the source must decide how they go on.
    async fn receive(&self, partitions: &mut Partitions, response: FetchResponse, sent_ms: i64) -> Vec<Key> {
        let context = self.context();
        if let Err(reason) = check_code("the fetch session at the source", response.error_code) {
            partitions.disconnected(&reason, context.now() + BACKOFF_MIN);
            return Vec::new();
        }
        // A throttled response is empty, and says nothing about the partitions of its request.
        if response.throttle_time_ms > 0 && response.responses.is_empty() {
            partitions.session.forget();
            return Vec::new();
        }
        partitions.session.answered(response.session_id);

        let mut in_doubt = Vec::new();
        let mut received_bytes = 0;
        for topic in response.responses {
            let name = if topic.topic.is_empty() {
                partitions.names.get(&topic.topic_id).cloned()
            } else {
                Some(topic.topic.into())
            };
            let Some(name) = name else { continue };
            for data in topic.partitions {
                let key = (name.clone(), data.partition_index);
                let entry = partitions.entries.get_mut(&key).filter(|_| !partitions.delayed.contains_key(&key));
                let Some(Entry { cursor: Some(cursor), backoff, .. }) = entry else { continue };

                let from = cursor.fetch_offset();
                let outcome = cursor.receive(context, data, partitions.responded_ms).await;
                let (has_moved, is_starved, must_wait) =
                    (cursor.fetch_offset() != from, cursor.is_starved(), cursor.must_wait());
                match outcome {
                    Ok(size_bytes) => {
                        received_bytes += size_bytes as u64;
                        *backoff = BACKOFF_MIN;
                        partitions.starved.extend(is_starved.then(|| key.clone()));
                        partitions.delayed.extend(must_wait.then(|| (key.clone(), context.now() + BACK_PRESSURE_POLL)));
                        partitions.changed.extend((has_moved || must_wait).then_some(key));
                    }
                    Err(Setback::InDoubt) => in_doubt.push(key),
                    Err(setback) => self.set_back(partitions, key, setback),
                }
            }
        }

        self.mirrors.mirrored_bytes.fetch_add(received_bytes, Ordering::Relaxed);
        self.mirrors.rate.lock().record(received_bytes, context.now());
        partitions.responded_ms = sent_ms;
        partitions.judge_starved(context.now());
        in_doubt
    }

    async fn resolve(
        &self,
        connection: &Connection,
        partitions: &mut Partitions,
        keys: &[Key],
    ) -> Result<(), CallError> {
        if keys.is_empty() {
            return Ok(());
        }
        let keys = keys.iter().collect_set();
        let position_of = |key: &'_ Key| partitions.entries[key].target.leader_epoch;
        let positions: Vec<_> = keys
            .iter()
            .map(|key| SourcePosition { topic: &key.0, index: key.1, leader_epoch: position_of(key) })
            .collect();
        let starts = offsets::list(connection, &positions, Bound::LogStart).await?;
        let ends = offsets::list(connection, &positions, Bound::HighWatermark).await?;

        for (key, (start, end)) in keys.into_iter().zip(starts.into_iter().zip(ends)) {
            let Some(cursor) = partitions.entries.get_mut(key).and_then(|entry| entry.cursor.as_mut()) else {
                continue;
            };
            match start
                .and_then(|start| Ok(start..end?))
                .map_err(Setback::of_code)
                .and_then(|it| cursor.resolve(self.context(), it))
            {
                Ok(()) => drop(partitions.changed.insert(key.clone())),
                Err(setback) => self.set_back(partitions, key.clone(), setback),
            }
        }
        Ok(())
    }

    fn set_back(&self, partitions: &mut Partitions, key: Key, setback: Setback) {
        if matches!(setback, Setback::StaleMetadata(_)) {
            self.mirrors.reroute.notify_one();
        }
        partitions.set_back(key, setback, self.context().now());
    }
}

impl Drop for Fetcher {
    fn drop(&mut self) {
        self.context().fetchers.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Partitions {
    /// A session cannot follow a change of topic ids, and such changes are rare, so any removal begins a new session.
    fn reassign(&mut self, targets: Vec<Target>, now: Instant) {
        let mut known = std::mem::take(&mut self.entries);
        self.names.clear();
        for target in targets {
            let key = (target.mirror.rules.name.clone(), target.mirror.index());
            self.names.insert(target.topic_id, key.0.clone());

            let is_same = |entry: &Entry| {
                let Target { mirror, topic_id, leader_epoch } = &entry.target;
                Arc::ptr_eq(mirror, &target.mirror)
                    && (*topic_id, *leader_epoch) == (target.topic_id, target.leader_epoch)
            };
            let entry = match known.get(&key).is_some_and(is_same) {
                true => known.remove(&key).expect("it was just found"),
                false => {
                    self.delayed.insert(key.clone(), now);
                    Entry { target, cursor: None, backoff: BACKOFF_MIN }
                }
            };
            self.entries.insert(key, entry);
        }

        if !known.is_empty() {
            self.session.forget();
            self.delayed.retain(|key, _| self.entries.contains_key(key));
        }
    }

    /// Each mirror is compared with the source again, whose log may have changed unseen.
    fn disconnected(&mut self, reason: &str, retry_at: Instant) {
        self.session.forget();
        for (key, entry) in &mut self.entries {
            entry.target.mirror.set_standing(Standing::Waiting(reason.to_owned()));
            entry.cursor.take().into_iter().for_each(|cursor| cursor.close(self.responded_ms));
            self.delayed.insert(key.clone(), retry_at);
        }
    }

    fn set_back(&mut self, key: Key, setback: Setback, now: Instant) {
        let entry = self.entries.get_mut(&key).expect("only its own partitions are set back");
        entry.cursor.take().into_iter().for_each(|cursor| cursor.close(self.responded_ms));
        entry.target.mirror.set_standing(match setback {
            Setback::InDoubt | Setback::Retry => Standing::Unchecked,
            Setback::StaleMetadata(reason) | Setback::Wait(reason) => Standing::Waiting(reason),
            Setback::Stop(reason) => Standing::Stopped(reason),
        });

        self.delayed.insert(key.clone(), now + entry.backoff);
        self.changed.insert(key);
        entry.backoff = (entry.backoff * 2).min(BACKOFF_MAX);
    }

    async fn resume_delayed(&mut self, context: &Context) {
        let now = context.now();
        let due: Vec<Key> = self.delayed.iter().filter(|(_, at)| **at <= now).map(|(key, _)| key.clone()).collect();

        for due in due.chunks(OPENED_MAX) {
            let closed: Vec<&Key> = due.iter().filter(|key| self.entries[*key].cursor.is_none()).collect();
            let open = |key: &&Key| Cursor::open(context, self.entries[*key].target.mirror.clone());
            let opened = concurrently(closed.iter().map(open)).await;
            for (key, opened) in closed.into_iter().zip(opened) {
                match opened {
                    Ok(cursor) => self.entries.get_mut(key).expect("it was just opened").cursor = Some(cursor),
                    Err(setback) => self.set_back(key.clone(), setback, now),
                }
            }

            for key in due {
                match self.entries[key].cursor.as_ref().map(Cursor::must_wait) {
                    Some(true) => drop(self.delayed.insert(key.clone(), now + BACK_PRESSURE_POLL)),
                    Some(false) => self.changed.extend(self.delayed.remove_entry(key).map(|(key, _)| key)),
                    None => {}
                }
            }
        }
    }

    fn judge_starved(&mut self, now: Instant) {
        for key in std::mem::take(&mut self.starved) {
            let Some(cursor) = self.entries.get_mut(&key).and_then(|entry| entry.cursor.as_mut()) else { continue };
            let from = cursor.fetch_offset();
            cursor.judge_starvation(now);

            self.changed.extend((cursor.fetch_offset() != from).then(|| key.clone()));
            self.starved.extend(cursor.is_starved().then_some(key));
        }
    }

    fn request(&mut self, wait: Duration, bytes_max: usize) -> FetchRequest {
        let mut request = FetchRequest {
            max_wait_ms: wait.as_millis() as i32,
            min_bytes: 1,
            max_bytes: bytes_max as i32,
            ..Default::default()
        };
        self.session.stamp(&mut request);

        let changed = std::mem::take(&mut self.changed);
        let listed: Vec<&Key> =
            if self.session.is_full() { self.entries.keys().collect() } else { changed.iter().collect() };
        for of_topic in listed.chunk_by(|one, other| one.0 == other.0) {
            let mut fetched = FetchTopic { topic: of_topic[0].0.to_string(), ..Default::default() };
            let mut forgotten = ForgottenTopic { topic: fetched.topic.clone(), ..Default::default() };
            for (key, entry) in of_topic.iter().filter_map(|key| self.entries.get_key_value(*key)) {
                (fetched.topic_id, forgotten.topic_id) = (entry.target.topic_id, entry.target.topic_id);
                match entry.cursor.as_ref().filter(|_| !self.delayed.contains_key(key)) {
                    Some(cursor) => fetched.partitions.push(FetchPartition {
                        partition: key.1,
                        current_leader_epoch: entry.target.leader_epoch,
                        fetch_offset: cursor.fetch_offset().0,
                        partition_max_bytes: bytes_max.min(PARTITION_BYTES_MAX) as i32,
                        ..Default::default()
                    }),
                    None => forgotten.partitions.push(key.1),
                }
            }

            request.topics.extend(Some(fetched).filter(|topic| !topic.partitions.is_empty()));
            let is_forgotten = !forgotten.partitions.is_empty() && !self.session.is_full();
            request.forgotten_topics_data.extend(is_forgotten.then_some(forgotten));
        }

        // Without a session, the source fills a response in the order of the request, so that order must change.
        if request.session_id == 0 && !request.topics.is_empty() {
            let turn = self.responded_ms as usize;
            let first = turn % request.topics.len();
            request.topics.rotate_left(first);
            let partitions = &mut request.topics[0].partitions;
            let first = turn / 7 % partitions.len();
            partitions.rotate_left(first);
        }
        request
    }
}
