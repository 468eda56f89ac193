//! Applies dynamic changes of the `log.cleaner.*` configs, other than topic defaults, to the log directories.
use std::time::Duration;

use config_keys::Value;
use metadata::{Image, Resource, Update};
use storage::LogDirs;

use crate::settings::broker_configs::NodeConfigs;
use crate::settings::component_settings::CLEANER_BACKOFF_MIN;

const BUFFER: &str = "log.cleaner.dedupe.buffer.size";
const THREADS: &str = "log.cleaner.threads";

/// Reconfigures the log cleaner of each directory. A key without a dynamic value reverts to its static value.
pub(crate) fn reconfigure(configs: &NodeConfigs, update: &Update, directories: &LogDirs, key_bytes_max: usize) {
    if !update.delta.configs.iter().any(|changed| matches!(changed, Resource::Broker(_) | Resource::BrokerDefault)) {
        return;
    }
    let dynamic = |name| configs.dynamic_value(&update.image, name);
    for directory in directories.opened() {
        let mut settings = directory.settings().compaction;
        if let Some(Value::Number(ms)) = dynamic("log.cleaner.backoff.ms") {
            settings.backoff = Duration::from_millis(ms.unsigned_abs()).max(CLEANER_BACKOFF_MIN);
        }
        if let Some(Value::Number(bytes)) = dynamic(BUFFER) {
            settings.key_bytes_max = (bytes.max(0) as usize).min(key_bytes_max);
        }
        if let Some(Value::Double(rate)) = dynamic("log.cleaner.io.max.bytes.per.second") {
            settings.bytes_per_second_max = rate;
        }
        directory.configure_compaction(settings);
    }
}

/// Enforces Kafka's rule of more than 1 MiB of dedupe buffer per cleaner thread (`KafkaConfig.validateValues`), because
/// Apache Kafka brokers in the cluster read these configs too.
pub(crate) fn check_buffer(
    configs: &NodeConfigs,
    image: &Image,
    changes: &[(&str, Option<&str>)],
) -> Result<(), String> {
    let changed = |name: &str| changes.iter().find(|(changed, _)| *changed == name).and_then(|(_, value)| *value);
    let number = |name: &str| {
        let text = changed(name).map(str::to_owned).or_else(|| configs.value(image, name));
        text.and_then(|text| text.trim().parse::<i64>().ok()).unwrap_or_default()
    };
    if changed(BUFFER).or(changed(THREADS)).is_some() && number(BUFFER) / number(THREADS).max(1) <= 1 << 20 {
        return Err(format!("requirement failed: {BUFFER} must be at least 1MB per cleaner thread."));
    }
    Ok(())
}
