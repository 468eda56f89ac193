//! The routes of topics: their list, one topic with its partitions and configs, and the changes of a topic.
mod changes;
mod deletion;
mod listing;
mod partitions;

use serde::Deserialize;

pub(super) use self::changes::refuse_internal;
use crate::Routes;

pub fn routes(api: &mut Routes) {
    api.list("/topics", "Lists the topics with their size, traffic, retention and lag.", listing::topics);
    api.read("/topic", "Describes one topic.", listing::topic);
    api.read("/topic/configs", "Lists all configs of a topic with their origins.", listing::configs);
    api.list("/topic/partitions", "Lists a topic's partitions with replicas, offsets and sizes.", partitions::list);
    api.write("/topic/create", "Creates a topic.", changes::create);
    api.write("/topic/alter", "Sets configs of a topic, or resets them to their defaults.", changes::alter);
    api.write("/topic/add-partitions", "Raises the number of a topic's partitions.", changes::add_partitions);
    api.write("/topic/trim", "Deletes a topic's records before an offset or a time.", deletion::trim);
    api.write("/topic/delete", "Deletes a topic with all its records.", deletion::delete);
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct TopicName {
    topic: String,
}
