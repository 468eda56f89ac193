//! Keeps the metadata readable for Kafka while a node runs it or can be given back to it. `metadata.version` selects the
//! versions of records, but says nothing about the config keys and ACL operations within them. An older release turns
//! an unknown resource type or operation into UNKNOWN in its snapshots, and refuses all further changes to a resource
//! that has an unknown key.

use config_keys::KafkaRelease;
use metadata::{Image, Operation, Resource};
use protocol::ErrorCode;

use crate::api_error::ApiError;
use crate::durability_changes;

/// Whether Kafka may still come to read the metadata. The registrations of Kafka's brokers count too, because the first
/// controller of Ottla may become active before its own registration opens the takeover.
pub fn is_required(image: &Image) -> bool {
    let has_kafka = || image.brokers.iter().any(|broker| !broker.reports_logs());
    image.is_takeover_open() || !image.operations.is_takeover_finished() && has_kafka()
}

/// Refuses to set a config that the oldest release of Kafka for the cluster's `metadata.version` does not know.
pub fn check_config(image: &Image, resource: &Resource, name: &str) -> Result<(), ApiError> {
    check_own_config(image, resource, name)?;
    let since = match resource {
        Resource::Topic(_) => KafkaRelease::of_topic_key(name),
        Resource::Group(_) => Some(KafkaRelease::of_group_key(name)),
        // Every release accepts unknown broker configs, and the keys of client metrics have not changed.
        Resource::Broker(_) | Resource::BrokerDefault | Resource::ClientMetrics(_) => None,
    };
    since.map_or(Ok(()), |since| check(image, since, name, ErrorCode::InvalidConfig))
}

/// Refuses to add a config of Ottla's own while Kafka 3.9 may run. Kafka describes an unknown broker config without its
/// value, and the tool of that release must send all values back with each change. It does so to Ottla too, so a config
/// that is stored already may be set again.
fn check_own_config(image: &Image, resource: &Resource, name: &str) -> Result<(), ApiError> {
    let static_key = match resource {
        Resource::Topic(_) if name == durability_changes::TOPIC_KEY => durability_changes::BROKER_KEY.to_owned(),
        Resource::Broker(_) | Resource::BrokerDefault if name.starts_with("ottla.") => name.to_owned(),
        _ => return Ok(()),
    };
    let level = image.metadata_version().level();
    if level >= KafkaRelease::V4_0.first_metadata_version
        || image.configs.value(resource, name).is_some()
        || !is_required(image)
    {
        return Ok(());
    }
    let text = format!(
        "{name} would keep kafka-configs.sh of Kafka 3.9 from altering broker configs, and with metadata.version {level} \
         a node of this cluster may run that release. Set {static_key} in the nodes' server.properties, or repeat this \
         after `ottla takeover finish`."
    );
    Err(ApiError::new(ErrorCode::InvalidConfig, text))
}

/// Like [`check_config`], for the operation of a new ACL.
pub fn check_acl_operation(image: &Image, operation: Operation) -> Result<(), ApiError> {
    match operation {
        Operation::TwoPhaseCommit => check(image, KafkaRelease::V4_1, operation.name(), ErrorCode::InvalidRequest),
        _ => Ok(()),
    }
}

fn check(image: &Image, since: KafkaRelease, subject: &str, code: ErrorCode) -> Result<(), ApiError> {
    let level = image.metadata_version().level();
    if level >= since.first_metadata_version || !is_required(image) {
        return Ok(());
    }
    let text = format!(
        "{subject} needs Kafka {} or later, and with metadata.version {level} a node of this cluster may run an older \
         release. It can be used after `ottla takeover finish`.",
        since.name
    );
    Err(ApiError::new(code, text))
}
