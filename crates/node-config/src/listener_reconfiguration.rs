//! Validates dynamic changes of `listeners` and `listener.security.protocol.map`, by the rules of Kafka's
//! `DynamicListenerConfig`. Advertised and controller listeners cannot change, since the cluster knows their addresses.
use std::collections::BTreeMap;

use env::collections::Collect;
use metadata::Overrides;

use crate::config::Config;
use crate::dynamic_listeners::{LISTENERS, PROTOCOL_MAP, fixed_security_configs, protocol_is_fixed};
use crate::listeners::Listener;

/// Validates changes to this broker's current dynamic configs, `before`. A value of `None` deletes a config.
pub fn check(config: &Config, before: &Overrides, changes: &[(&str, Option<&str>)]) -> Result<(), String> {
    let mut after: BTreeMap<&str, Option<&str>> = before.iter().map(|(name, value)| (name, Some(value))).collect_map();
    after.extend(changes.iter().copied());
    let after: Overrides = after.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();

    // An invalid stored `listeners` config must not block changes of other configs.
    let existing = config.dynamic_listeners(before).unwrap_or_default();
    let mut wanted = existing.clone();
    if changes.iter().any(|(name, _)| [LISTENERS, PROTOCOL_MAP].contains(name)) {
        wanted = config.dynamic_listeners(&after)?;
        check_against_configuration(config, &after, &wanted)?;
    }
    for listener in wanted.iter().filter(|listener| config.listener(&listener.name).is_none()) {
        let name = &listener.name;
        match existing.iter().find(|existing| existing.name == *name) {
            Some(existing) if existing.protocol != listener.protocol => {
                return Err(invalid_dynamic(&protocol_is_fixed(name)));
            }
            Some(_) if fixed_security_configs(before, name) != fixed_security_configs(&after, name) => {
                return Err(invalid_dynamic(&format!(
                    "Configs cannot be updated dynamically for existing listener ListenerName({name}), restart broker or \
                     create a new listener for update"
                )));
            }
            Some(_) => {}
            None => {
                let security = config.added_security(&after, listener);
                security.map_err(|reason| format!("The listener {name} cannot be added: {reason}"))?;
            }
        }
    }
    Ok(())
}

/// Checks that the dynamic configs do not change listeners that only the static configuration may change.
pub fn check_against_configuration(config: &Config, dynamic: &Overrides, wanted: &[Listener]) -> Result<(), String> {
    let remedy = "change the broker's configuration file and restart the broker";
    let configured = config.listeners.iter().chain(&config.controller_listeners);
    for listener in configured.filter(|listener| config.is_advertised(&listener.name)) {
        if !wanted.contains(listener) {
            let Listener { name, host, port, .. } = listener;
            return Err(format!(
                "{LISTENERS} must keep {name}://{}:{port}, since this listener is advertised to clients or other nodes; to \
                 move or remove it, {remedy}",
                host.as_deref().unwrap_or_default()
            ));
        }
    }
    let mut added = wanted.iter().filter(|listener| config.listener(&listener.name).is_none());
    if let Some(listener) = added.find(|listener| !config.cluster.is_broker || config.is_advertised(&listener.name)) {
        return Err(format!("The listener {} of a controller cannot be added at runtime; {remedy}", listener.name));
    }
    config.check_protocol_map(dynamic, wanted)
}

/// Wraps an error in the text that Kafka uses when a reconfigurable component rejects a dynamic config.
pub fn invalid_dynamic(text: &str) -> String {
    format!(
        "Invalid value org.apache.kafka.common.config.ConfigException: {text} for configuration Invalid dynamic configuration"
    )
}
