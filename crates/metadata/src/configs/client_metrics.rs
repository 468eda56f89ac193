//! Validation of client metrics subscriptions (KIP-714), and matching them to clients. The rules and error messages are
//! those of Kafka 4.4's `ClientMetricsConfigs`.
use std::collections::{BTreeMap, BTreeSet};

use config_keys::{Value, client_metrics_keys};
use protocol::ErrorCode;

use crate::regex::matches_whole;
use crate::{Configs, Overrides, Resource, is_pattern};

const INTERVAL: &str = "interval.ms";
const MATCH: &str = "match";
const METRICS: &str = "metrics";

/// The properties of a client that a pattern can match.
const MATCHED: [&str; 6] = [
    "client_id",
    "client_instance_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

const ALL: &str = "*";
const INTERVAL_MS_DEFAULT: i32 = 300_000;
const INTERVAL_MS_MIN: i64 = 100;
const INTERVAL_MS_MAX: i64 = 3_600_000;

/// Validates the configs of a client metrics subscription. As in Kafka, an unknown name or an out-of-range interval
/// gives INVALID_REQUEST, and any other mistake INVALID_CONFIG.
pub fn check_client_metrics(configs: &Overrides) -> Result<(), (ErrorCode, String)> {
    let keys = client_metrics_keys();
    if let Some(name) = configs.first_unknown(|name| keys.iter().any(|key| key.name == name)) {
        return Err((ErrorCode::InvalidRequest, format!("Unknown client metrics configuration: {name}")));
    }
    let invalid = |text: String| Err((ErrorCode::InvalidConfig, text));
    for key in keys {
        let Some(value) = configs.value(key.name) else { continue };
        match key.parse(value) {
            Ok(Value::Number(ms)) if !(INTERVAL_MS_MIN..=INTERVAL_MS_MAX).contains(&ms) => {
                let bounds = format!("between {INTERVAL_MS_MIN} and {INTERVAL_MS_MAX} (1 hour)");
                let text = format!("Invalid value {ms} for {INTERVAL}, interval must be {bounds}");
                return Err((ErrorCode::InvalidRequest, text));
            }
            Ok(_) => {}
            Err(text) => return invalid(text),
        }
    }
    match elements(configs.value(MATCH)).find(|element| !is_match(element)) {
        Some(element) => invalid(format!("Illegal client matching pattern: {element}")),
        None => Ok(()),
    }
}

fn elements(list: Option<&str>) -> impl Iterator<Item = &str> {
    list.map(str::trim).filter(|list| !list.is_empty()).into_iter().flat_map(|list| list.split(',').map(str::trim))
}

/// Whether an element of `match` has the form `name=pattern`, with the name of a property that can be matched.
fn is_match(element: &str) -> bool {
    element.split_once('=').is_some_and(|(name, pattern)| {
        MATCHED.contains(&name.trim()) && !pattern.is_empty() && !pattern.contains('=') && is_pattern(pattern.trim())
    })
}

/// The metrics that one client is asked to send.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct MetricsSubscription {
    /// The prefixes of the metrics' names; `*` stands for all metrics.
    pub metrics: BTreeSet<String>,
    pub interval_ms: i32,
}

/// Merges all subscriptions that match a client's properties (`ClientMetricsManager.createClientInstance`).
pub fn subscribed(configs: &Configs, client: &BTreeMap<&str, String>) -> MetricsSubscription {
    let own = configs.iter().filter(|(resource, _)| matches!(resource, Resource::ClientMetrics(_)));
    let matching = own.map(|(_, subscription)| subscription).filter(|subscription| is_for(subscription, client));
    let mut subscribed = MetricsSubscription { metrics: BTreeSet::new(), interval_ms: INTERVAL_MS_DEFAULT };
    for subscription in matching {
        subscribed.metrics.extend(elements(subscription.value(METRICS)).map(str::to_owned));
        let interval = subscription.value(INTERVAL).and_then(|text| text.trim().parse().ok());
        subscribed.interval_ms = subscribed.interval_ms.min(interval.unwrap_or(INTERVAL_MS_DEFAULT));
    }
    if subscribed.metrics.contains(ALL) {
        subscribed.metrics = BTreeSet::from([ALL.to_owned()]);
    }
    subscribed
}

fn is_for(subscription: &Overrides, client: &BTreeMap<&str, String>) -> bool {
    let patterns: BTreeMap<&str, &str> = elements(subscription.value(MATCH))
        .filter_map(|element| element.split_once('='))
        .map(|(name, pattern)| (name.trim(), pattern.trim()))
        .collect();
    patterns.iter().all(|(name, pattern)| client.get(name).is_some_and(|known| matches_whole(pattern, known)))
}
