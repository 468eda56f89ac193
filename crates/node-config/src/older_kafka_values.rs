//! Lets a node with `ottla.takeover=true` start on the unchanged configuration of Kafka 3.9 to 4.3, also where Kafka 4.4
//! would refuse or ignore a line. Each such line gets a warning, because it must change before the key is removed.
use config_keys::{ConfigKey, ConfigType};

use crate::raw_config_values::Settings;

pub(crate) const TAKEOVER: &str = "ottla.takeover";
pub(crate) const ONLY_IN_TAKEOVER: &str =
    "older releases of Kafka accept this, and Ottla only with ottla.takeover=true";
/// Kafka 3.9 reads this key if [`TOKEN_SECRET`] is not set. Ignoring it would lock out the holders of all tokens.
pub(crate) const OLD_TOKEN_SECRET: &str = "delegation.token.master.key";
pub(crate) const TOKEN_SECRET: &str = "delegation.token.secret.key";

/// Reads a value that [`ConfigKey::read`] has refused, by the rules of older releases.
pub(crate) fn read(key: &ConfigKey, text: &str) -> Option<String> {
    let text = match key.kind {
        // Before KIP-1161, Kafka skipped the empty elements of `listeners`, `log.dirs` and other lists.
        ConfigType::List => text.split(',').filter(|element| !element.trim().is_empty()).collect::<Vec<_>>().join(","),
        _ => text.to_owned(),
    };
    key.with_widest_range().read(&text).ok()
}

/// Raises the maximum of a share partition's record locks to the configured number, and returns the warning. Kafka has
/// that maximum only from 4.3 on.
pub(crate) fn raise_record_locks_max(settings: &mut Settings) -> Option<String> {
    let (name, most) = ("group.share.partition.max.record.locks", "group.share.max.partition.max.record.locks");
    let locks = settings.number(name);
    if settings.is_written(most) || locks <= settings.number(most) {
        return None;
    }
    settings.set(most, locks.to_string(), settings.setting(name).source.clone());
    Some(format!("{} is above {most}: {ONLY_IN_TAKEOVER}; write {most}={locks}", settings.subject(name)))
}
