//! Client metrics subscriptions and push validation (KIP-714), like Kafka's `ClientMetricsManager`. Pushed metrics are
//! discarded, as in Kafka without a telemetry receiver plugin.
use std::collections::BTreeMap;
use std::time::Duration;

use env::Instant;
use env::sync::Mutex;
use metadata::Configs;
use metadata::configs::{MetricsSubscription, subscribed};
use protocol::{ErrorCode, Uuid};
use record::{Compression, Decompressor};
use rustc_hash::{FxHashMap, FxHasher};

/// The maximum number of cached client instances. The least recently used one is evicted first.
const INSTANCES_MAX: usize = 16_384;
/// A client instance expires after this idle time, or after three push intervals if that is longer.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// The ids that are not valid as a client instance id (Kafka's `Uuid.RESERVED`).
const RESERVED: [Uuid; 2] = [Uuid::ZERO, Uuid::METADATA_TOPIC];

pub struct Telemetry {
    /// `telemetry.max.bytes`
    bytes_max: usize,
    state: Mutex<ClientInstances>,
}

#[derive(Default)]
struct ClientInstances {
    instances: FxHashMap<Uuid, Instance>,
    /// The client instance ids, from the least to the most recently used.
    order: BTreeMap<u64, Uuid>,
    heard: u64,
    /// Incremented whenever a client metrics subscription changes.
    version: u64,
}

/// The telemetry state of one client instance.
struct Instance {
    client: ClientAttributes,
    subscribed: MetricsSubscription,
    subscription_id: i32,
    version: u64,
    subscribed_at: Option<Instant>,
    pushed_at: Option<Instant>,
    is_terminating: bool,
    /// The error with which the instance's last PushTelemetry request was rejected.
    refused: Option<ErrorCode>,
    heard: u64,
    heard_at: Instant,
}

/// Holds the id of the last client instance created on a connection, so that it is removed when the connection closes.
#[derive(Default)]
pub struct TelemetrySlot(Mutex<Option<Uuid>>);

/// The attributes of a client that a subscription's `match` patterns can refer to, such as `client_id`.
pub type ClientAttributes = BTreeMap<&'static str, String>;

/// The metrics that a client must push and the push interval, with the id of that subscription.
#[derive(Clone, Debug)]
pub struct Subscription {
    pub id: i32,
    pub subscribed: MetricsSubscription,
}

pub struct Client<'c> {
    pub id: Uuid,
    pub attributes: ClientAttributes,
    pub telemetry_slot: &'c TelemetrySlot,
}

#[derive(Clone, Copy, Debug)]
pub struct Push<'p> {
    pub subscription_id: i32,
    pub is_terminating: bool,
    pub compression_type: i8,
    pub metrics: &'p [u8],
}

impl Telemetry {
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max, state: Mutex::default() }
    }

    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Invalidates the cached subscriptions of all instances, after one was added, changed or deleted.
    pub fn subscriptions_changed(&self) {
        self.state.lock().version += 1;
    }

    /// Handles a GetTelemetrySubscriptions request.
    pub fn subscription(&self, client: Client<'_>, configs: &Configs, now: Instant) -> Result<Subscription, ErrorCode> {
        let mut state = self.state.lock();
        let instance = state.instance(client, configs, now);
        match instance.may_get_subscription(now) {
            true => instance.subscribed_at = Some(now),
            false if instance.must_get_subscription() => {}
            false => return Err(ErrorCode::ThrottlingQuotaExceeded),
        }
        instance.refused = None;
        Ok(Subscription { id: instance.subscription_id, subscribed: instance.subscribed.clone() })
    }

    /// Handles a PushTelemetry request.
    pub fn push(&self, client: Client<'_>, push: &Push<'_>, configs: &Configs, now: Instant) -> Result<(), ErrorCode> {
        if RESERVED.contains(&client.id) {
            return Err(ErrorCode::InvalidRequest);
        }
        let pushed = {
            let mut state = self.state.lock();
            let instance = state.instance(client, configs, now);
            let pushed = instance.push(push, self.bytes_max, now);
            instance.is_terminating = push.is_terminating;
            instance.refused = pushed.err();
            pushed
        };
        self.read(pushed?, push.metrics)
    }

    /// Checks that the pushed metrics can be decompressed within `telemetry.max.bytes`.
    fn read(&self, compression: Compression, metrics: &[u8]) -> Result<(), ErrorCode> {
        if compression == Compression::None || metrics.is_empty() {
            return Ok(());
        }
        let read = Decompressor::new().decompress(compression, metrics, self.bytes_max).map(|_| ());
        read.map_err(|_| ErrorCode::InvalidRecord)
    }

    /// Removes the client instance of a connection that has closed.
    pub fn forget(&self, telemetry_slot: &TelemetrySlot) {
        if let Some(id) = telemetry_slot.0.lock().take() {
            self.state.lock().remove(id);
        }
    }
}

impl ClientInstances {
    fn instance(&mut self, client: Client<'_>, configs: &Configs, now: Instant) -> &mut Instance {
        let Client { id, attributes, telemetry_slot } = client;
        let known = self.remove(id).filter(|known| !known.is_forgotten(now));
        let mut instance = match known {
            Some(known) if known.version == self.version => known,
            known => {
                *telemetry_slot.0.lock() = Some(id);
                // The subscriptions are matched again, against the attributes that the client had at first.
                Instance::new(id, known.map_or(attributes, |known| known.client), configs, self.version, now)
            }
        };
        if self.instances.len() >= INSTANCES_MAX {
            let oldest = *self.order.values().next().expect("each instance has its place in the order");
            self.remove(oldest);
        }
        self.heard += 1;
        (instance.heard, instance.heard_at) = (self.heard, now);
        self.order.insert(self.heard, id);
        self.instances.entry(id).or_insert(instance)
    }

    fn remove(&mut self, id: Uuid) -> Option<Instance> {
        let instance = self.instances.remove(&id)?;
        self.order.remove(&instance.heard);
        Some(instance)
    }
}

impl Instance {
    fn new(id: Uuid, client: ClientAttributes, configs: &Configs, version: u64, now: Instant) -> Self {
        let subscribed = subscribed(configs, &client);
        let subscription_id = subscription_id(id, &subscribed);
        let (subscribed_at, pushed_at) = (None, None);
        Self {
            client,
            subscribed,
            subscription_id,
            version,
            subscribed_at,
            pushed_at,
            is_terminating: false,
            refused: None,
            heard: 0,
            heard_at: now,
        }
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(self.subscribed.interval_ms as u64)
    }

    fn is_forgotten(&self, now: Instant) -> bool {
        now.since(self.heard_at) >= IDLE_MAX.max(self.interval() * 3)
    }

    fn may_get_subscription(&self, now: Instant) -> bool {
        self.subscribed_at.max(self.pushed_at).is_none_or(|last| now.since(last) >= self.interval())
    }

    /// Whether the last push was rejected in a way that makes the client request its subscription again.
    fn must_get_subscription(&self) -> bool {
        matches!(self.refused, Some(ErrorCode::UnknownSubscriptionId | ErrorCode::UnsupportedCompressionType))
    }

    /// Whether a push is allowed now. The first one after GetTelemetrySubscriptions need not wait a whole interval.
    fn may_push(&self, now: Instant) -> bool {
        self.subscribed_at > self.pushed_at || self.pushed_at.is_none_or(|last| now.since(last) >= self.interval())
    }

    fn push(&mut self, push: &Push<'_>, bytes_max: usize, now: Instant) -> Result<Compression, ErrorCode> {
        if self.is_terminating {
            return Err(ErrorCode::InvalidRequest); // The client has already sent its terminating push.
        }
        match self.may_push(now) {
            true => self.pushed_at = Some(now),
            false if !push.is_terminating => return Err(ErrorCode::ThrottlingQuotaExceeded),
            false => {}
        }
        if push.subscription_id != self.subscription_id {
            return Err(ErrorCode::UnknownSubscriptionId);
        }
        let compression =
            Compression::from_id(push.compression_type).map_err(|_| ErrorCode::UnsupportedCompressionType)?;
        match push.metrics.len() > bytes_max {
            true => Err(ErrorCode::TelemetryTooLarge),
            false => Ok(compression),
        }
    }
}

/// Hashes a subscription into its id. When the id changes, the client requests the subscription again.
fn subscription_id(id: Uuid, subscribed: &MetricsSubscription) -> i32 {
    use std::hash::{Hash, Hasher};
    let mut hasher = FxHasher::default();
    (id, &subscribed.metrics, subscribed.interval_ms).hash(&mut hasher);
    (hasher.finish() >> 32) as i32
}
