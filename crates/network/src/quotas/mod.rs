//! Computes the throttle time of clients that exceed a quota, like Kafka's `ClientQuotaManager`,
//! `ClientRequestQuotaManager` and `ControllerMutationQuotaManager`. The limits come from the metadata image.
pub(crate) mod client_usage_map;
mod rate;
mod request_time_meter;

use std::time::Duration;

use env::Instant;
use env::counters::Counter;
use env::sync::Mutex;
use metadata::{Limit, QuotaEntity, QuotaEntityPart};
use rustc_hash::FxHashMap;

pub(crate) use self::rate::Rate;
use self::rate::TokenBucket;
pub use self::rate::Windows;
pub use self::request_time_meter::{Meter, Metered};

/// The direction of the bytes that a byte rate quota counts.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Flow {
    Fetch,
    Produce,
}

impl Flow {
    fn key(self) -> &'static str {
        if self == Flow::Fetch { "consumer_byte_rate" } else { "producer_byte_rate" }
    }
}

const MUTATION_KEY: &str = "controller_mutation_rate";
/// The quota on request handling time, in percent of one thread.
const REQUEST_KEY: &str = "request_percentage";

/// The user and client id by which a client's quota is looked up.
#[derive(Clone, Copy, Debug)]
pub struct Client<'c> {
    pub user: &'c str,
    pub client_id: &'c str,
}

/// The quota limit that applies to a client, and the key under which its usage is tracked.
#[derive(Clone, Debug, PartialEq)]
struct Quota {
    limit: Limit,
    shared_by: QuotaKey,
}

/// Identifies the clients that share one quota: those with this user, this client id, or both.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
struct QuotaKey {
    user: Option<String>,
    client_id: Option<String>,
}

pub struct Quotas {
    windows: Windows,
    /// `controller.quota.window.num`, `controller.quota.window.size.seconds`
    mutation_windows: Windows,
    fetched: UsageMap<Rate>,
    produced: UsageMap<Rate>,
    requests: UsageMap<Rate>,
    mutations: UsageMap<(TokenBucket, Limit)>,
    throttled: [Throttled; KINDS.len()],
}

/// The types of client quota, like Kafka's `QuotaType`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum QuotaKind {
    ControllerMutation,
    Fetch,
    Produce,
    Request,
}

pub const KINDS: [QuotaKind; 4] =
    [QuotaKind::ControllerMutation, QuotaKind::Fetch, QuotaKind::Produce, QuotaKind::Request];

/// How often clients were throttled, and the total throttle time.
#[derive(Default)]
pub struct Throttled {
    pub times: Counter,
    pub nanos: Counter,
}

impl Throttled {
    pub(crate) fn record(&self, throttle: Duration) {
        if !throttle.is_zero() {
            self.times.add(1);
            self.nanos.add(throttle.as_nanos() as u64);
        }
    }
}

/// The recent usage for each quota key.
type UsageMap<T> = Mutex<FxHashMap<QuotaKey, T>>;

impl Quotas {
    pub fn new(windows: Windows, mutation_windows: Windows) -> Self {
        let [fetched, produced, requests] = Default::default();
        let (mutations, throttled) = Default::default();
        Self { windows, mutation_windows, fetched, produced, requests, mutations, throttled }
    }

    /// Returns the throttling metrics of one quota type since the broker started.
    pub fn throttled(&self, kind: QuotaKind) -> &Throttled {
        &self.throttled[kind as usize]
    }

    /// Records fetched or produced bytes, and returns the client's throttle time.
    pub fn record(
        &self,
        quotas: &metadata::Quotas,
        flow: Flow,
        client: Client<'_>,
        bytes: f64,
        now: Instant,
    ) -> Duration {
        let Some(quota) = find(quotas, flow.key(), client) else { return Duration::ZERO };
        let kind = if flow == Flow::Fetch { QuotaKind::Fetch } else { QuotaKind::Produce };
        self.count_throttle(kind, self.record_rate(self.of_flow(flow), quota, bytes, now))
    }

    /// Subtracts bytes that were recorded but are not sent, because the fetch is throttled.
    pub fn unrecord(&self, quotas: &metadata::Quotas, flow: Flow, client: Client<'_>, bytes: f64, now: Instant) {
        if let Some(quota) = find(quotas, flow.key(), client) {
            self.record_rate(self.of_flow(flow), quota, -bytes, now);
        }
    }

    /// Returns the most bytes that a client can transfer at once without being throttled.
    pub fn burst_bytes(&self, quotas: &metadata::Quotas, flow: Flow, client: Client<'_>) -> Option<usize> {
        let quota = find(quotas, flow.key(), client)?;
        Some((quota.limit.value() * self.windows.burst().as_secs_f64()) as usize)
    }

    /// Whether a `request_percentage` quota applies to this client, so that its requests must be timed.
    pub fn limits_requests(&self, quotas: &metadata::Quotas, client: Client<'_>) -> bool {
        find(quotas, REQUEST_KEY, client).is_some()
    }

    /// Records the thread time of a request, and returns the client's throttle time.
    pub fn record_request(
        &self,
        quotas: &metadata::Quotas,
        client: Client<'_>,
        spent: Duration,
        now: Instant,
    ) -> Duration {
        let Some(quota) = find(quotas, REQUEST_KEY, client) else { return Duration::ZERO };
        let percent = spent.as_secs_f64() * 100.0;
        // The throttle time is capped at one quota window, so the client is slowed down but not locked out.
        let throttle = self.record_rate(&self.requests, quota, percent, now).min(self.windows.length);
        self.count_throttle(QuotaKind::Request, throttle)
    }

    /// Takes partition mutations from the client's token bucket, unless `is_strict` and the bucket is already
    /// overdrawn. Returns whether the mutations are allowed, and the throttle time.
    pub fn record_mutations(
        &self,
        quotas: &metadata::Quotas,
        client: Client<'_>,
        mutations: f64,
        is_strict: bool,
        now: Instant,
    ) -> (bool, Duration) {
        let Some(Quota { limit, shared_by }) = find(quotas, MUTATION_KEY, client) else {
            return (true, Duration::ZERO);
        };
        let windows = self.mutation_windows;
        let mut counted = self.mutations.lock();
        let is_full = |(bucket, limit): &mut (TokenBucket, Limit)| bucket.is_full(limit.value(), now);
        let (bucket, known_limit) =
            client_usage_map::entry(&mut counted, shared_by, QuotaKey::default(), is_full, || {
                (TokenBucket::default(), limit)
            });
        *known_limit = limit;
        let overdrawn = bucket.throttle(limit.value(), now, windows);
        if is_strict && !overdrawn.is_zero() {
            return (false, self.count_throttle(QuotaKind::ControllerMutation, overdrawn));
        }
        bucket.take(mutations, limit.value(), now);
        match is_strict {
            // In strict mode, the request that first overdraws the bucket is not throttled.
            true => (true, Duration::ZERO),
            false => {
                let throttle = bucket.throttle(limit.value(), now, windows);
                (true, self.count_throttle(QuotaKind::ControllerMutation, throttle))
            }
        }
    }

    fn count_throttle(&self, kind: QuotaKind, throttle: Duration) -> Duration {
        self.throttled(kind).record(throttle);
        throttle
    }

    fn of_flow(&self, flow: Flow) -> &UsageMap<Rate> {
        match flow {
            Flow::Fetch => &self.fetched,
            Flow::Produce => &self.produced,
        }
    }

    fn record_rate(&self, counted: &UsageMap<Rate>, quota: Quota, used: f64, now: Instant) -> Duration {
        let mut counted = counted.lock();
        let is_forgotten = |rate: &mut Rate| rate.is_forgotten(now, self.windows);
        let rate =
            client_usage_map::entry(&mut counted, quota.shared_by, QuotaKey::default(), is_forgotten, Rate::default);
        rate.record(used, now, self.windows);
        rate.throttle(quota.limit.value(), now, self.windows)
    }
}

/// Finds a client's quota with the precedence of Kafka's `DefaultQuotaCallback`: user and client id, then user, then
/// client id, with named entities before defaults.
fn find(quotas: &metadata::Quotas, key: &str, client: Client<'_>) -> Option<Quota> {
    if quotas.is_empty() {
        return None;
    }
    let named = |name: &str| QuotaEntityPart::Named(name.to_owned());
    let (user, client_id) = (named(client.user), named(client.client_id));
    let candidates = [
        (user.clone(), client_id.clone()),
        (user.clone(), QuotaEntityPart::Default),
        (user, QuotaEntityPart::Absent),
        (QuotaEntityPart::Default, client_id.clone()),
        (QuotaEntityPart::Default, QuotaEntityPart::Default),
        (QuotaEntityPart::Default, QuotaEntityPart::Absent),
        (QuotaEntityPart::Absent, client_id),
        (QuotaEntityPart::Absent, QuotaEntityPart::Default),
    ];
    candidates.into_iter().find_map(|(user, client_id)| {
        let shared_by = QuotaKey {
            user: (user != QuotaEntityPart::Absent).then(|| client.user.to_owned()),
            client_id: (client_id != QuotaEntityPart::Absent).then(|| client.client_id.to_owned()),
        };
        let limit = quotas.limit(&QuotaEntity { user, client_id, ip: QuotaEntityPart::Absent }, key)?;
        Some(Quota { limit, shared_by })
    })
}

#[cfg(test)]
mod tests;
