//! Protects the topic that the schema registry owns from the changes that could lose schemas or their order.

use metadata::{Image, Topic};
use protocol::ErrorCode;

use crate::api_error::ApiError;
use crate::controller_state::{ControllerState, MIN_ISR};
use crate::durability_changes::TOPIC_KEY as DURABILITY;

pub const CLEANUP_POLICY: &str = "cleanup.policy";
const DELETE_RETENTION: &str = "delete.retention.ms";
const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";
/// A broker that misses a tombstone would keep a deleted schema. This is Kafka's default, one day.
const DELETE_RETENTION_MS_MIN: i64 = 86_400_000;

/// Refuses a change if the registry owns the topic. `change` completes the sentence "it cannot …".
pub fn check_not_owned(image: &Image, topic: &str, change: &str) -> Result<(), ApiError> {
    if image.registry_topic().is_none_or(|owner| *owner.name != *topic) {
        return Ok(());
    }
    let text = format!(
        "The schema registry owns the topic '{topic}', so it cannot {change}. Run `ottla schema release` first, which \
         makes the registry read-only."
    );
    Err(ApiError::new(ErrorCode::PolicyViolation, text))
}

/// Refuses to set or delete a config of the registry's topic if that is not safe.
pub fn check_config(image: &Image, topic: &str, key: &str, value: Option<&str>) -> Result<(), ApiError> {
    match (image.registry_topic(), value) {
        (None, _) => Ok(()),
        (Some(owner), _) if is_safe(owner, key, value) => Ok(()),
        (_, Some(value)) => check_not_owned(image, topic, &format!("have {key}={value:.100}")),
        (_, None) => check_not_owned(image, topic, &format!("leave {key} to the brokers' default")),
    }
}

/// Whether the registry's topic may have this value of its own, or none.
pub fn is_safe(topic: &Topic, key: &str, value: Option<&str>) -> bool {
    let value = value.unwrap_or_default().trim();
    let is_at_least = |min: i64| value.parse().is_ok_and(|number: i64| number >= min);
    match key {
        CLEANUP_POLICY => value.split(',').all(|policy| policy.trim() == "compact"),
        DELETE_RETENTION => is_at_least(DELETE_RETENTION_MS_MIN),
        DURABILITY => value == "flush",
        MIN_ISR => !has_spare_replica(topic) || is_at_least(2),
        UNCLEAN_ELECTION => value.eq_ignore_ascii_case("false"),
        _ => true,
    }
}

/// The protected configs, each with a safe value that is not below the one in effect.
pub fn safe_configs(state: &ControllerState, topic: &Topic) -> Vec<(&'static str, String)> {
    let at_least = |key: &'static str, min: i64| (key, state.layers(&topic.name).number(key).max(min).to_string());
    let mut configs = vec![
        (CLEANUP_POLICY, "compact".to_owned()),
        at_least(DELETE_RETENTION, DELETE_RETENTION_MS_MIN),
        (DURABILITY, "flush".to_owned()),
        (UNCLEAN_ELECTION, "false".to_owned()),
    ];
    configs.extend(has_spare_replica(topic).then(|| at_least(MIN_ISR, 2)));
    configs
}

/// Whether a min ISR of 2 still allows writes while one broker restarts.
fn has_spare_replica(topic: &Topic) -> bool {
    topic.partitions.find(0).is_some_and(|partition| partition.replicas.len() >= 3 + partition.adding.len())
}
