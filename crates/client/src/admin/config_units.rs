//! Reads and writes config values with units, such as `7d` and `1GiB`. Kafka's protocol has only plain numbers, so the
//! client converts them, in the same way for files, flags and the console.
use config_keys::{ConfigKey, InvalidValue, Unit};
use protocol::ErrorCode;

use super::configs::ResourceKind;
use crate::Error;

const DURATIONS_MS: [(&str, i64); 4] = [("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000)];
const SIZES: [(&str, i64); 7] = [
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("GB", 1_000_000_000),
    ("MiB", 1 << 20),
    ("MB", 1_000_000),
    ("KiB", 1 << 10),
    ("kB", 1000),
];

pub fn known_keys(kind: ResourceKind) -> Vec<&'static ConfigKey> {
    match kind {
        ResourceKind::Topic => config_keys::topic_keys().iter().collect(),
        ResourceKind::Group => config_keys::group_keys().iter().collect(),
        ResourceKind::ClientMetrics => config_keys::client_metrics_keys().iter().collect(),
        ResourceKind::Broker => config_keys::broker_keys().to_vec(),
        ResourceKind::BrokerLogger => Vec::new(),
    }
}

pub fn definition(kind: ResourceKind, name: &str) -> Option<&'static ConfigKey> {
    match config_keys::split_listener_key(name).filter(|_| kind == ResourceKind::Broker) {
        Some((_, base)) => config_keys::broker_key(base).or_else(|| config_keys::listener_override_key(name)),
        None => known_keys(kind).into_iter().find(|key| key.name == name),
    }
}

/// Converts a value to the form in which a broker describes it, such as `7d` to `604800000`.
pub fn read(key: &ConfigKey, text: &str) -> Result<String, InvalidValue> {
    // Brokers accept a few forms that a configuration file does not, such as a comma at the end of a list.
    key.read(text).or_else(|invalid| key.parse(text).map(|value| value.text()).map_err(|_| invalid))
}

/// Converts a number with a unit. Any other value stays as it is, since the cluster may be of another release.
pub(super) fn without_unit(kind: ResourceKind, name: &str, text: &str) -> Result<String, Error> {
    let has_unit =
        text.trim().starts_with(|letter: char| letter.is_ascii_digit()) && text.trim().parse::<f64>().is_err();
    match definition(kind, name).filter(|key| has_unit && key.unit() != Unit::Count) {
        Some(key) => read(key, text).map_err(|InvalidValue { rule, remedy }| Error {
            code: Some(ErrorCode::InvalidConfig),
            ..Error::new(format!("{name} is {text:.100}, but {rule}")).hint(remedy)
        }),
        None => Ok(text.to_owned()),
    }
}

/// Writes a number of milliseconds or bytes in the largest unit that divides it, if there is one.
pub fn with_unit(key: &ConfigKey, text: &str) -> Option<String> {
    let units = match key.unit() {
        Unit::Milliseconds => &DURATIONS_MS[..],
        Unit::Bytes => &SIZES[..],
        _ => return None,
    };
    let number = text.parse::<i64>().ok().filter(|number| *number > 0)?;
    units.iter().find(|(_, size)| number % size == 0).map(|(name, size)| format!("{}{name}", number / size))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_converted_or_refused_and_other_values_are_left_to_the_cluster() {
        let sent = |kind, name, text| without_unit(kind, name, text).map_err(|error| error.message);
        for (name, text, plain) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", "3m", "180000"),
            ("retention.ms", "-5", "-5"),
            ("retention.bytes", "1.5 GiB", "1610612736"),
            ("local.retention.ms", "2h", "7200000"),
            ("local.retention.bytes", "-2", "-2"),
            ("remote.copy.lag.bytes", "1MiB", "1048576"),
            ("segment.bytes", "10", "10"),
            ("leader.replication.throttled.replicas", "0:1", "0:1"),
            ("of.a.later.release.ms", "7d", "7d"),
        ] {
            assert_eq!(sent(ResourceKind::Topic, name, text).as_deref(), Ok(plain), "{name}={text}");
        }
        for (kind, name, text, cause) in [
            (ResourceKind::Topic, "retention.ms", "3M", "months or minutes"),
            (ResourceKind::Broker, "log.retention.hours", "60 M", "months or minutes"),
            (ResourceKind::Topic, "retention.bytes", "3M", "whole number of bytes"),
            (ResourceKind::Group, "consumer.session.timeout.ms", "7 days", "whole number of milliseconds"),
        ] {
            assert!(sent(kind, name, text).unwrap_err().contains(cause), "{name}={text}");
        }
    }

    #[test]
    fn a_number_that_is_shown_with_a_unit_is_read_back_as_the_same() {
        for name in ["retention.ms", "retention.bytes"] {
            let key = config_keys::topic_key(name).unwrap();
            for number in [1000, 180_000, 7_200_000, 604_800_000, 3_000_000_000, 1000 << 30, 1000_i64 << 40] {
                let shown = with_unit(key, &number.to_string()).unwrap();
                assert_eq!(read(key, &shown), Ok(number.to_string()), "{shown}");
            }
        }
    }
}
