//! Validates changes of dynamic broker configs, with the rules and messages of Kafka's `DynamicBrokerConfig` and
//! `ConfigDef`. A key that Ottla reads only at startup is rejected, since a change would have no effect.
use std::collections::BTreeSet;

use config_keys::{ConfigKey, ConfigType, Effect, UpdateMode, broker_key, split_listener_key};
use env::collections::{ColdSort, Collect};
use metadata::Image;
use node_config::Profile;
use node_config::listener_reconfiguration::{self, invalid_dynamic};
use node_config::per_ip_overrides;
use protocol::ErrorCode;

use crate::settings::broker_configs::NodeConfigs;
use crate::settings::log_cleaner;

type Refused = (ErrorCode, String);

/// The keys that size Kafka's thread pools. One change may at most double or halve a size, as in Kafka.
const THREADS: [&str; 9] = [
    "background.threads",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.follower.thread.pool.size",
    "remote.log.reader.threads",
];
/// The keys that can be altered at runtime only with a listener prefix.
const PER_LISTENER: [&str; 10] = [
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];
/// The keys that may be set cluster-wide even with a listener prefix.
const ALSO_FOR_ALL: [&str; 3] = ["max.connection.creation.rate", "max.connections", "num.network.threads"];
/// Keys whose value must be positive, although their range begins with 0.
const POSITIVE: [&str; 2] = ["max.connection.creation.rate", "max.connections"];

impl NodeConfigs {
    /// Validates dynamic config changes for one broker or cluster-wide. A value of `None` deletes the config. The names
    /// must be in the order in which Kafka lists them in errors.
    pub fn check(&self, image: &Image, changes: &[(&str, Option<&str>)], cluster_wide: bool) -> Result<(), Refused> {
        check_names(changes, &READ_ONLY)?;
        check_names(changes, &WITHOUT_LISTENER)?;
        check_no_providers(changes)?;
        let mut by_name = changes.to_vec();
        by_name.cold_sort();
        by_name
            .iter()
            .filter_map(|(name, value)| Some((*name, (*value)?)))
            .try_for_each(|(name, value)| check_value(name, value))?;
        if cluster_wide {
            check_names(changes, &OF_ONE_BROKER)?;
        }
        by_name.iter().try_for_each(|(name, value)| check(self, image, name, *value, cluster_wide))?;
        if !cluster_wide {
            let checked = listener_reconfiguration::check(self.config(), &self.dynamic(image), changes);
            checked.map_err(|text| (ErrorCode::InvalidRequest, text))?;
        }
        let of_tiering = self.check_tiering(image, changes, cluster_wide);
        of_tiering.map_err(|text| (ErrorCode::InvalidRequest, invalid_dynamic(&text)))?;
        log_cleaner::check_buffer(self, image, changes).map_err(|text| (ErrorCode::InvalidRequest, text))?;
        check_certificates(self, image, &by_name).map_err(|text| (ErrorCode::InvalidRequest, text))
    }
}

/// A class of keys that may not be altered, with the error text that precedes the list of offending keys.
struct Forbidden {
    is_of: fn(&str) -> bool,
    text: &'static str,
}

const READ_ONLY: Forbidden = Forbidden {
    is_of: |name| {
        let key = broker_key(name).or_else(|| config_keys::store_option_key(name));
        key.is_some_and(|key| key.update_mode == UpdateMode::ReadOnly)
    },
    text: "Cannot update these configs dynamically",
};
const WITHOUT_LISTENER: Forbidden = Forbidden {
    is_of: |name| PER_LISTENER.contains(&name),
    text: "These security configs can be dynamically updated only per-listener using the listener prefix",
};
const OF_ONE_BROKER: Forbidden = Forbidden {
    is_of: |name| match split_listener_key(name) {
        Some((_, base)) => !ALSO_FOR_ALL.contains(&base),
        None => broker_key(name).is_some_and(|key| key.update_mode == UpdateMode::PerBroker),
    },
    text: "Cannot update these configs at default cluster level, broker id must be specified",
};

/// Rejects changes that set a forbidden key. Deleting one is allowed, since Kafka's broker does not check that.
fn check_names(changes: &[(&str, Option<&str>)], forbidden: &Forbidden) -> Result<(), Refused> {
    let set = changes.iter().filter(|(_, value)| value.is_some()).map(|(name, _)| *name);
    let found: Vec<&str> = set.filter(|name| (forbidden.is_of)(name)).collect();
    let text = format!("{}: [{}]", forbidden.text, found.join(", "));
    if found.is_empty() { Ok(()) } else { Err((ErrorCode::InvalidRequest, text)) }
}

/// Rejects config providers and their placeholders. Kafka resolves them at runtime too, which lets anybody who may
/// alter configs read the broker's files and environment variables.
fn check_no_providers(changes: &[(&str, Option<&str>)]) -> Result<(), Refused> {
    let uses_provider = |name: &str, value: &str| {
        config_keys::providers::is_provider_key(name) || config_keys::providers::has_placeholder(value)
    };
    let Some((name, _)) = changes.iter().find(|(name, value)| value.is_some_and(|value| uses_provider(name, value)))
    else {
        return Ok(());
    };
    let text = format!(
        "{name} cannot use a config provider at runtime; give the value itself, or set it in the broker's configuration and restart the broker"
    );
    Err((ErrorCode::InvalidRequest, text))
}

/// Checks that the value has the key's type and lies in its valid range.
fn check_value(name: &str, value: &str) -> Result<(), Refused> {
    let base = split_listener_key(name).map_or(name, |(_, base)| base);
    match broker_key(base) {
        Some(key) if key.update_mode != UpdateMode::ReadOnly => {
            parse(key, value).map_err(|text| (ErrorCode::InvalidRequest, text))
        }
        _ => Ok(()), // Kafka accepts unknown keys, for plugins.
    }
}

/// Checks one change against the specific rules of its key. A value of `None` deletes the config.
fn check(
    configs: &NodeConfigs,
    image: &Image,
    name: &str,
    value: Option<&str>,
    cluster_wide: bool,
) -> Result<(), Refused> {
    let invalid = |text: String| Err((ErrorCode::InvalidRequest, text));
    let has_elr = image.features.level("eligible.leader.replicas.version").is_some();
    let check_in_sync = || match name == "min.insync.replicas" && !cluster_wide && has_elr {
        true => {
            let text = "Broker-level min.insync.replicas cannot be altered while ELR is enabled.";
            Err((ErrorCode::InvalidConfig, text.to_owned()))
        }
        false => Ok(()),
    };
    let Some(value) = value else { return check_in_sync() };
    if split_listener_key(name).is_some() {
        return check_of_listener(configs, name, value).or_else(&invalid);
    }
    let Some(key) = broker_key(name) else { return Ok(()) };
    check_in_sync()?;
    check_against_other_keys(configs, image, name, value.trim()).or_else(&invalid)?;
    match key.effect {
        Effect::Refused(reason) if Some(value) != key.default => {
            invalid(format!("Ottla does not serve {name} yet: {reason}"))
        }
        // Strimzi sets such a key until the node describes it, and restarts the node each time that is refused.
        _ if key.at_start && configs.config().profile == Profile::Strimzi && is_in_file(configs, key, value) => Ok(()),
        _ if key.at_start => invalid(format!(
            "{name} cannot change at runtime; set it in the broker's configuration and restart the broker"
        )),
        _ => Ok(()),
    }
}

fn is_in_file(configs: &NodeConfigs, key: &ConfigKey, value: &str) -> bool {
    configs.static_value(key.name).is_some_and(|own| key.shown(own) == key.shown(value))
}

/// Checks a listener-prefixed config. As in Kafka, an unknown listener is accepted, because it may be added later.
fn check_of_listener(configs: &NodeConfigs, name: &str, value: &str) -> Result<(), String> {
    let Some((listener, base)) = split_listener_key(name) else { return Ok(()) };
    if !configs.has_listener(listener) {
        return Ok(());
    }
    // Only keystores and truststores are reloaded. Accepting a new SASL password would leave the old one in force.
    let is_security = ["sasl.", "ssl.", "principal.", "connections.max.reauth"].iter().any(|part| base.contains(part));
    if is_security && !PER_LISTENER.contains(&base) && configs.static_value(name) != Some(value) {
        return Err(invalid_dynamic(&format!(
            "Configs cannot be updated dynamically for existing listener ListenerName({}), restart broker or create a new \
             listener for update",
            listener.to_uppercase()
        )));
    }
    let Some(key) = broker_key(base) else { return Ok(()) };
    parse(key, value).map_err(|error| invalid_dynamic(&error))?;
    let is_none = || value.trim().parse().is_ok_and(|number: i64| number <= 0);
    match POSITIVE.contains(&base) && is_none() {
        true => Err(invalid_dynamic(&format!("Invalid {base} {}", value.trim()))),
        false => Ok(()),
    }
}

/// Test-loads each affected listener's new keystore and truststore, before any of the changes is written.
fn check_certificates(configs: &NodeConfigs, image: &Image, changes: &[(&str, Option<&str>)]) -> Result<(), String> {
    let of_stores =
        changes.iter().filter_map(|(name, _)| split_listener_key(name).filter(|(_, base)| PER_LISTENER.contains(base)));
    let listeners: BTreeSet<&str> = of_stores.map(|(listener, _)| listener).collect_set();
    let value_of = |listener: &str, name: &str| configs.changed_value_of_listener(image, changes, listener, name);
    listeners.into_iter().try_for_each(|listener| {
        configs
            .credentials
            .certificates
            .check(listener, &value_of)
            .map_err(|why| invalid_dynamic(&format!("Validation of dynamic config update of SslFactory failed: {why}")))
    })
}

/// Parses a value by Kafka's rules, without suffixes such as `1GiB`, because Apache Kafka nodes may read it too.
fn parse(key: &ConfigKey, text: &str) -> Result<(), String> {
    let trimmed = text.trim();
    let mut seen = BTreeSet::new();
    match key.kind {
        ConfigType::Class if !trimmed.is_empty() => {
            Err(key.invalid(text, format_args!("Class {trimmed} could not be found.")))
        }
        // Kafka rejects duplicate list elements in dynamic configs, although it removes them in a configuration file.
        ConfigType::List if !trimmed.split(',').all(|element| seen.insert(element.trim())) => {
            Err(format!("Configuration '{}' values must not be duplicated.", key.name))
        }
        _ => key.parse(text).map(drop),
    }
}

/// Checks a value against the other configs, like `KafkaConfig.validateValues` and Kafka's reconfigurables.
fn check_against_other_keys(configs: &NodeConfigs, image: &Image, name: &str, value: &str) -> Result<(), String> {
    let number = || value.parse::<i64>().unwrap_or_default(); // `check_value` has validated it.
    let present = |name: &str| configs.value(image, name).unwrap_or_default();
    let present_number = |name: &str| present(name).parse::<i64>().unwrap_or_default();
    let required = |holds: bool, rule: String| if holds { Ok(()) } else { Err(format!("requirement failed: {rule}")) };
    let dynamic = |text: String| invalid_dynamic(&text);
    match name {
        "log.retention.ms" | "log.retention.minutes" | "log.retention.hours" => {
            required(number() != 0, format!("{name} must be unlimited (-1) or, greater than or equal to 1"))
        }
        "log.roll.ms" => required(number() >= 1, format!("{name} must be greater than or equal to 1")),
        "log.roll.jitter.ms" => required(number() >= 0, format!("{name} must be greater than or equal to 0")),
        "log.cleaner.threads" => {
            let (now, text) = (present_number(name), "Log cleaner threads cannot be");
            required(number() >= 1, format!("{name} must be at least 1"))?;
            match number() {
                less if less < now / 2 => {
                    Err(dynamic(format!("{text} reduced to less than half the current value {now}")))
                }
                more if more > now * 2 => {
                    Err(dynamic(format!("{text} increased to more than double the current value {now}")))
                }
                _ => Ok(()),
            }
        }
        "cordoned.log.dirs" => {
            let given: Vec<&str> = value.split(',').map(str::trim).filter(|path| !path.is_empty()).collect();
            let all_or_some = !given.contains(&"*") || given.len() == 1;
            required(all_or_some, format!("When {name} is set to *, it must not contain other values"))?;
            let is_own = |path: &&str| *path == "*" || configs.log_dirs().iter().any(|own| own.to_str() == Some(path));
            let missing: Vec<&str> = given.into_iter().filter(|path| !is_own(path)).collect();
            let rule = "All entries in cordoned.log.dirs must be present in log.dirs or log.dir. Missing entries :";
            required(missing.is_empty(), format!("{rule} {}", missing.join(", ")))
        }
        "max.connections.per.ip" => required(
            number() > 0 || !present("max.connections.per.ip.overrides").is_empty(),
            format!("{name} can be set to zero only if max.connections.per.ip.overrides property is set."),
        ),
        "max.connections.per.ip.overrides" if per_ip_overrides(value).is_none() => {
            Err(format!("Error parsing configuration property '{name}': it is not host:number, host:number, ..."))
        }
        _ if POSITIVE.contains(&name) && number() <= 0 => Err(dynamic(format!("Invalid {name} {value}"))),
        _ if THREADS.contains(&name) => {
            let (now, text) = (present_number(name), "Dynamic thread count update validation failed for");
            let value = number();
            if value < now / 2 {
                let bound = format!("value should be at least half the current value {now}");
                return Err(dynamic(format!("{text} {name}={value}, {bound}")));
            }
            if value > now * 2 {
                let bound = format!("value should not be greater than double the current value {now}");
                return Err(dynamic(format!("{text} {name}={value}, {bound}")));
            }
            Ok(())
        }
        _ => Ok(()),
    }
}
