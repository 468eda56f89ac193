//! The topic configs of tiered storage (KIP-405, KIP-950), and their validation with the errors of Kafka's `LogConfig`.

use config_keys::Value;

use super::precedence::{BrokerConfigs, Layers};
use crate::Overrides;

pub const TIER_URL: &str = "ottla.tier.url";
pub const TIERING_ENABLE: &str = "remote.log.storage.system.enable";
pub(super) const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
const COPY_DISABLE: &str = "remote.log.copy.disable";
/// The value of a local retention that means the same as the total retention.
const AS_RETENTION: i64 = -2;
/// The endings of the keys that exist once for size and once for time, in the order in which Kafka validates them.
const UNITS: [&str; 2] = ["bytes", "ms"];

/// The settings of a tiered topic. Values that refer to other configs are resolved, and `None` means unlimited.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct RemoteStorage {
    pub is_copy_disabled: bool,
    /// Neither local retention exceeds the total one.
    pub local_retention_bytes: Option<u64>,
    pub local_retention_ms: Option<i64>,
    /// A closed segment is due once so many newer bytes follow it, or its newest record is `copy_lag_ms` old.
    pub copy_lag_bytes: Option<u64>,
    /// The default is 0, so that a segment is due when it closes.
    pub copy_lag_ms: Option<i64>,
}

impl RemoteStorage {
    pub(super) fn of(layers: &Layers<'_>) -> Option<Self> {
        layers.topic.filter(|configs| is_tiered(configs))?;
        let [bytes, ms] = UNITS.map(|unit| {
            let Limits { total, local, lag } = Limits::of(layers, unit);
            let limit = |number: i64| (number >= 0).then_some(number);
            let local = limit(local).into_iter().chain(limit(total)).min();
            (local, limit(lag).or(local))
        });
        Some(Self {
            is_copy_disabled: layers.boolean(COPY_DISABLE),
            local_retention_bytes: bytes.0.map(i64::unsigned_abs),
            local_retention_ms: ms.0,
            copy_lag_bytes: bytes.1.map(i64::unsigned_abs),
            copy_lag_ms: ms.1,
        })
    }
}

/// Whether a topic with these overrides has `remote.storage.enable`.
pub fn is_tiered(configs: &Overrides) -> bool {
    is_true(configs.value("remote.storage.enable"))
}

/// Whether a topic with these overrides is tiered, and has no `remote.log.copy.disable`.
pub fn is_copied(configs: &Overrides) -> bool {
    is_tiered(configs) && !is_true(configs.value(COPY_DISABLE))
}

pub fn has_store(fixed: &BrokerConfigs) -> bool {
    fixed.value(TIER_URL).is_some_and(|url| !url.is_empty())
}

fn is_true(value: Option<&str>) -> bool {
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// The values of `retention.*`, `local.retention.*` and `remote.copy.lag.*` in one unit.
struct Limits {
    total: i64,
    local: i64,
    lag: i64,
}

impl Limits {
    fn of(layers: &Layers<'_>, unit: &str) -> Self {
        let number = |name: &str| layers.number(&format!("{name}.{unit}"));
        Self { total: number("retention"), local: number("local.retention"), lag: number("remote.copy.lag") }
    }

    /// `prefix` is `log.` for broker configs.
    fn check_retention(&self, prefix: &str, unit: &str) -> Result<(), String> {
        let Self { total, local, .. } = *self;
        let rule = match local {
            _ if total < 0 || local == AS_RETENTION => return Ok(()),
            -1 => format!("Value must not be -1 as {prefix}retention.{unit} value is set as {total}."),
            _ if local > total => {
                format!("Value must not be more than {prefix}retention.{unit} property value: {total}")
            }
            _ => return Ok(()),
        };
        Err(format!("Invalid value {local} for configuration {prefix}local.retention.{unit}: {rule}"))
    }

    fn check_lag(&self, prefix: &str, unit: &str) -> Result<(), String> {
        let (lag, local) = (self.lag, if self.local == AS_RETENTION { self.total } else { self.local });
        if (0..lag).contains(&local) {
            return Err(format!(
                "Invalid value {lag} for configuration {prefix}remote.copy.lag.{unit}: Value must not exceed \
                 {prefix}local.retention.{unit} (effective value: {local})"
            ));
        }
        Ok(())
    }

    fn check_without_copies(&self, unit: &str) -> Result<(), String> {
        if self.local != AS_RETENTION && self.local != self.total {
            return Err(format!(
                "When `{COPY_DISABLE}` is set to true, the `local.retention.{unit}` and `retention.{unit}` must be set to \
                 the identical value because there will be no more logs copied to the remote storage."
            ));
        }
        Ok(())
    }
}

/// Validates a topic that may be tiered.
pub(super) fn check(layers: &Layers<'_>) -> Result<(), String> {
    if !layers.topic.is_some_and(is_tiered) {
        return Ok(());
    }
    if !is_true(layers.broker_value(TIERING_ENABLE)) {
        let text = "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.";
        return Err(text.to_owned());
    }
    if matches!(layers.value("cleanup.policy"), Value::List(policies) if policies.iter().any(|it| it != "delete")) {
        let text =
            "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list.";
        return Err(text.to_owned());
    }
    let limits = UNITS.map(|unit| (Limits::of(layers, unit), unit));
    limits.iter().try_for_each(|(limits, unit)| limits.check_retention("", unit))?;
    limits.iter().try_for_each(|(limits, unit)| limits.check_lag("", unit))?;
    if layers.boolean(COPY_DISABLE) {
        limits.iter().try_for_each(|(limits, unit)| limits.check_without_copies(unit))?;
    }
    Ok(())
}

/// Validates a broker's defaults for local retention and the copy lag, as Kafka does at runtime even without a store.
pub fn check_tiering_defaults(brokers: &Layers<'_>) -> Result<(), String> {
    let limits = ["ms", "bytes"].map(|unit| (Limits::of(brokers, unit), unit));
    limits.iter().try_for_each(|(limits, unit)| limits.check_retention("log.", unit))?;
    limits.iter().try_for_each(|(limits, unit)| limits.check_lag("log.", unit))
}

/// Refuses to switch tiered storage off unless the remote records may be deleted (KIP-950).
pub fn check_tiering_disabled(before: &Overrides, after: &Overrides) -> Result<(), String> {
    if is_tiered(before) && !is_tiered(after) && !is_true(after.value(DELETE_ON_DISABLE)) {
        return Err(format!(
            "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote data \
             and turn to read only, please set `remote.storage.enable=true,{COPY_DISABLE}=true`. If you want to disable \
             remote storage and delete all remote data, please set `remote.storage.enable=false,{DELETE_ON_DISABLE}=true`."
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configs::TopicConfig;

    fn config(topic: &str, broker: &str) -> TopicConfig {
        let parse = |text: &str| text.split(' ').filter_map(|pair| pair.split_once('=')).collect::<Overrides>();
        let (topic, fixed) = (parse(&format!("remote.storage.enable=true {topic}")), parse(broker));
        TopicConfig::of(&Layers { topic: Some(&topic), ..Layers::of_brokers(&fixed) })
    }

    #[test]
    fn local_retention_and_the_copy_lag_follow_the_configs_that_they_refer_to() {
        for (topic, broker, local_ms, lag_ms) in [
            ("retention.ms=100", "", Some(100), Some(0)),
            ("retention.ms=100 local.retention.ms=10 remote.copy.lag.ms=-1", "", Some(10), Some(10)),
            ("retention.ms=-1 remote.copy.lag.ms=-1", "", None, None),
            ("retention.ms=-1 remote.copy.lag.ms=7", "log.local.retention.ms=30", Some(30), Some(7)),
            ("retention.ms=20", "log.local.retention.ms=30", Some(20), Some(0)),
            ("retention.ms=20", "log.local.retention.ms=-1", Some(20), Some(0)),
        ] {
            let remote = config(topic, broker).remote.unwrap();
            assert_eq!((remote.local_retention_ms, remote.copy_lag_ms), (local_ms, lag_ms), "{topic} {broker}");
        }
    }

    #[test]
    fn the_defaults_of_brokers_bound_each_other_in_kafka_s_words() {
        for (name, value, expected) in [
            ("log.local.retention.ms", "604800000", None),
            (
                "log.local.retention.ms",
                "-1",
                Some("Value must not be -1 as log.retention.ms value is set as 604800000."),
            ),
            (
                "log.remote.copy.lag.ms",
                "604800001",
                Some("Value must not exceed log.local.retention.ms (effective value: 604800000)"),
            ),
        ] {
            let expected = expected.map(|rule| format!("Invalid value {value} for configuration {name}: {rule}"));
            assert_eq!(
                check_tiering_defaults(&Layers::of_brokers(&Overrides::from_iter([(name, value)]))).err(),
                expected
            );
        }
    }

    #[test]
    fn no_default_of_a_broker_compacts_a_tiered_topic() {
        let config = config("", "log.cleanup.policy=compact");
        assert!(config.remote.is_some() && !config.cleanup.compact && !config.is_backed_up);
    }
}
