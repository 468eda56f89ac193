//! The operations of IncrementalAlterConfigs (`AlterConfigOp.OpType`), including APPEND and SUBTRACT on lists.

use config_keys::{ConfigType, broker_key, topic_key};
use metadata::{Image, Resource};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Operation {
    Set,
    Delete,
    Append,
    Subtract,
}

impl Operation {
    pub fn of(code: i8) -> Option<Operation> {
        [Operation::Set, Operation::Delete, Operation::Append, Operation::Subtract]
            .get(usize::try_from(code).ok()?)
            .copied()
    }

    pub fn name(self) -> &'static str {
        match self {
            Operation::Set => "SET",
            Operation::Delete => "DELETE",
            Operation::Append => "APPEND",
            Operation::Subtract => "SUBTRACT",
        }
    }
}

/// Applies APPEND or SUBTRACT to a list config, or to its default if it is unset. Returns `None` for other types.
pub fn changed_list(
    image: &Image,
    resource: &Resource,
    name: &str,
    operation: Operation,
    given: &str,
) -> Option<String> {
    let key = match resource {
        Resource::Topic(_) => topic_key(name),
        Resource::Broker(_) | Resource::BrokerDefault => broker_key(name),
        // Some configs of these resources are lists, but Kafka does not treat them as such (`KafkaConfigSchema`).
        Resource::ClientMetrics(_) | Resource::Group(_) => None,
    };
    let key = key.filter(|key| key.kind == ConfigType::List)?;
    let present = image.configs.value(resource, name).or(key.default).unwrap_or_default();
    let mut elements: Vec<&str> = present.split(',').filter(|element| !element.is_empty()).collect();
    for element in given.split(',') {
        match operation {
            Operation::Append if !elements.contains(&element) => elements.push(element),
            Operation::Subtract => {
                if let Some(place) = elements.iter().position(|other| *other == element) {
                    elements.remove(place);
                }
            }
            _ => {}
        }
    }
    Some(elements.join(","))
}
