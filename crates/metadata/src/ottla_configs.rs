//! Topic configs that Ottla has and Kafka has not, as the metadata log keeps them. Kafka's controllers drop a topic's config that
//! they do not know (KAFKA-19851), but keep any config of the default of all brokers. So Ottla's own configs are kept there,
//! under a name that begins with `ottla.topic.` and has the topic's id, which no other topic ever gets.

use protocol::config_record::ConfigRecord;
use record::TopicId;

use crate::Resource;

const PREFIX: &str = "ottla.topic.";
/// The names of the topic configs that Kafka does not know.
const OWN: &[&str] = &["durability"];

/// The record that sets a config, or removes it. `topic` is the id of the topic whose config it is.
pub fn config_record(resource: &Resource, topic: Option<TopicId>, name: &str, value: Option<&str>) -> ConfigRecord {
    let (resource, name) = match topic {
        Some(id) if OWN.contains(&name) => (&Resource::BrokerDefault, format!("{PREFIX}{id}.{name}")),
        _ => (resource, name.to_owned()),
    };
    ConfigRecord {
        resource_type: resource.type_code(),
        resource_name: resource.name(),
        name,
        value: value.map(str::to_owned),
        ..Default::default()
    }
}

/// Whether a config stays in Kafka's log when its topic is deleted, and so needs a record that removes it.
pub fn outlives_topic(name: &str) -> bool {
    OWN.contains(&name)
}

/// Reads the topic's id and the config's name from the name that [`config_record`] gave the config in the log.
pub(crate) fn of_name_in_log(name: &str) -> Option<(TopicId, &str)> {
    let (id, key) = name.strip_prefix(PREFIX)?.split_once('.')?;
    Some((id.parse().ok()?, OWN.iter().find(|own| **own == key)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_config_that_kafka_does_not_know_is_kept_where_kafka_keeps_anything() {
        let (topic, id) = (Resource::topic("letters"), TopicId([7; 16]));
        let own = config_record(&topic, Some(id), "durability", Some("relaxed"));
        assert_eq!((own.resource_type, own.resource_name.as_str()), (Resource::BROKER_TYPE, ""));
        assert_eq!(of_name_in_log(&own.name), Some((id, "durability")));
        let theirs = config_record(&topic, Some(id), "retention.ms", None);
        assert_eq!((theirs.resource_name.as_str(), theirs.name.as_str()), ("letters", "retention.ms"));
        assert_eq!(of_name_in_log("ottla.topic.letters.durability"), None);
        assert_eq!(of_name_in_log("log.durability"), None);
    }
}
