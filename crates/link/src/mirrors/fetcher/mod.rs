//! Fetches mirrors from one broker of the source, as a `read_uncommitted` consumer with one fetch session.
mod lookups;

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client::{Address, CallError, Connection};
use env::sync::Mutex;
use protocol::fetch_response::FetchResponse;
use protocol::metadata_request::MetadataRequest;
use protocol::{ApiKey, Uuid};
use tokio::sync::Notify;

use super::Mirrors;
use super::cursor::FetchError;
use super::session::{BACK_PRESSURE_POLL, BACKOFF_MAX, BACKOFF_MIN, Entry, Key, Partitions, Target};
use crate::context::{Context, check_code};
use crate::source::REQUEST_TIMEOUT;

/// Kafka 2.4 has version 11.
const VERSION_MIN: i16 = 11;
/// The first version that names a topic by its id.
const IDS_SINCE: i16 = 13;
const WAIT_MAX: Duration = Duration::from_millis(500);
const RESPONSE_BYTES: std::ops::RangeInclusive<usize> = (1 << 20)..=(32 << 20);
const START_CHECK_INTERVAL: Duration = Duration::from_secs(5);
const HALVINGS_MAX: u32 = 8;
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
        let mut check_starts_at = context.now();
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
            if context.now() >= check_starts_at {
                self.check_starts(&connection, partitions).await.map_err(|error| source.describe(&error))?;
                check_starts_at = context.now() + START_CHECK_INTERVAL;
            }
            Box::pin(self.look_up(&connection, partitions, &in_doubt))
                .await
                .map_err(|error| source.describe(&error))?;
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
        partitions.session.answered(response.session_id);
        partitions.note_response(context.wall_ms());

        // A throttled response is empty. Kafka before 2.6 throttles one that exceeds the quota's window every time.
        if response.throttle_time_ms > 0 && response.responses.is_empty() {
            partitions.halvings = (partitions.halvings + 1).min(HALVINGS_MAX);
            return Vec::new();
        }
        partitions.halvings = partitions.halvings.saturating_sub(1);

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
                if cursor.epoch_to_validate().is_some() {
                    partitions.unvalidated.insert(key.clone());
                }
                if cursor.holds_batches() {
                    partitions.with_held_batches.insert(key.clone());
                }
                let (has_moved, lacks_batches, must_wait) =
                    (cursor.fetch_offset() != from, cursor.lacks_batches(), cursor.must_wait());
                match outcome {
                    Ok(size_bytes) => {
                        received_bytes += size_bytes as u64;
                        *backoff = BACKOFF_MIN;
                        partitions.possible_gaps.extend(lacks_batches.then(|| key.clone()));
                        partitions.delayed.extend(must_wait.then(|| (key.clone(), context.now() + BACK_PRESSURE_POLL)));
                        partitions.changed.extend((has_moved || must_wait).then_some(key));
                    }
                    Err(FetchError::InDoubt) => in_doubt.push(key),
                    Err(FetchError::ConfigsUnknown) => {
                        partitions.changed.insert(key.clone());
                        partitions.without_configs.insert(key);
                    }
                    Err(error) => self.handle_error(partitions, key, error),
                }
            }
        }

        self.count_mirrored(received_bytes);
        partitions.responded_ms = sent_ms;
        in_doubt
    }

    fn count_mirrored(&self, size_bytes: u64) {
        self.mirrors.mirrored_bytes.fetch_add(size_bytes, Ordering::Relaxed);
        self.mirrors.rate.lock().record(size_bytes, self.context().now());
    }

    fn handle_error(&self, partitions: &mut Partitions, key: Key, error: FetchError) {
        if matches!(error, FetchError::StaleMetadata(_)) {
            self.mirrors.reroute.notify_one();
        }
        partitions.handle_error(key, error, self.context().now());
    }
}

impl Drop for Fetcher {
    fn drop(&mut self) {
        self.context().fetchers.fetch_sub(1, Ordering::Relaxed);
    }
}
