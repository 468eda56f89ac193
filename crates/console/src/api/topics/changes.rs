//! Creates a topic, changes its configs, and adds partitions. The controller validates each dry run as it does the write.
use std::collections::BTreeMap;
use std::slice;

use client::Topic;
use client::admin::configs::{self, Resource, ResourceKind};
use client::admin::topics::{self, PartitionIncrease, TopicResults, TopicSettings};
use client::admin::{change_risks, topic_status};
use serde::Deserialize;

use crate::{ApiError, Caller, Change, Command, Outcome};

const DEFAULT: &str = "the broker's default";

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewTopic {
    topic: String,
    /// By default the broker's `num.partitions`.
    partitions: Option<i32>,
    /// By default the broker's `default.replication.factor`.
    replication_factor: Option<i16>,
    #[serde(default)]
    configs: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct TopicAlteration {
    topic: String,
    #[serde(default)]
    set: BTreeMap<String, String>,
    /// The keys that go back to their defaults.
    #[serde(default)]
    delete: Vec<String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewPartitions {
    topic: String,
    /// The number of partitions that the topic has afterwards.
    total: i32,
}

pub async fn create(caller: Caller, new: NewTopic) -> Result<Outcome, ApiError> {
    let mut command = Command::new("topic create");
    let mut changes = Vec::new();
    let counts = [
        ("--partitions", "partitions", new.partitions),
        ("--replicas", "replication factor", new.replication_factor.map(i32::from)),
    ];
    for (flag, subject, count) in counts {
        // Kafka's protocol reads -1 as the default, but the command does not.
        if let Some(count @ ..=0) = count {
            return Err(ApiError::invalid(format!("{subject}: {count} is less than 1")));
        }
        command = count.into_iter().fold(command, |command, count| command.flag(flag, count));
        let after = count.map_or(DEFAULT.to_owned(), |count| count.to_string());
        changes.push(Change { subject: subject.to_owned(), before: None, after: Some(after) });
    }
    for (key, value) in &new.configs {
        command = command.flag("--config", format!("{key}={value}"));
        changes.push(Change { subject: key.clone(), before: None, after: Some(value.clone()) });
    }
    let (partitions, replicas) = (new.partitions, new.replication_factor);
    let settings = TopicSettings { partitions, replicas, configs: new.configs.into_iter().collect() };
    succeeded(topics::create(&caller.session, slice::from_ref(&new.topic), &settings, caller.is_dry_run).await?)?;
    if !caller.is_dry_run {
        await_partitions(&caller, &new.topic, partitions.unwrap_or(1)).await;
    }
    let warnings = change_risks::of_new_topic(&caller.session, &settings).await;
    let outcome = Outcome::new(&caller, format!("Create the topic {}.", new.topic), command.arguments([&new.topic]));
    Ok(outcome.changes(changes).warnings(warnings))
}

pub async fn alter(
    caller: Caller,
    TopicAlteration { topic, set, delete }: TopicAlteration,
) -> Result<Outcome, ApiError> {
    let set = set.into_iter().map(|(key, value)| configs::Change { key, value: Some(value) });
    let changes: Vec<_> = set.chain(delete.into_iter().map(|key| configs::Change { key, value: None })).collect();
    if changes.is_empty() {
        return Err(ApiError::invalid("the request changes nothing").remedy("name a config in `set` or in `delete`"));
    }
    let resource = Resource { kind: ResourceKind::Topic, name: topic.clone() };
    topic_status::one(&caller.session, &topic).await?;
    let previews = configs::preview(&caller.session, &resource, &changes).await?;
    // The records are counted first, since the change may delete them.
    let warnings = change_risks::of_configs(&caller.session, &resource, &previews, None).await;
    configs::alter(&caller.session, &resource, &changes, caller.is_dry_run).await?;

    let command = changes.iter().fold(Command::new("topic alter"), |command, change| match &change.value {
        Some(value) => command.flag("--set", format!("{}={value}", change.key)),
        None => command.flag("--delete", &change.key),
    });
    // DescribeConfigs does not reveal a default that the broker has in another unit, such as `log.retention.hours`.
    let after = |new: Option<String>| new.or_else(|| Some(DEFAULT.to_owned()));
    let changes = previews.into_iter().map(|it| Change { subject: it.key, before: it.old, after: after(it.new) });
    let outcome = Outcome::new(&caller, format!("Change the configuration of {topic}."), command.arguments([&topic]));
    Ok(outcome.changes(changes).warnings(warnings))
}

pub async fn add_partitions(
    caller: Caller,
    NewPartitions { topic, total }: NewPartitions,
) -> Result<Outcome, ApiError> {
    let found = topic_status::one(&caller.session, &topic).await?;
    refuse_internal(&found)?;
    let plan = [PartitionIncrease { topic: topic.clone(), old: found.partitions.len() as i32, new: total }];
    succeeded(topics::create_partitions(&caller.session, &plan, caller.is_dry_run).await?)?;
    if !caller.is_dry_run {
        await_partitions(&caller, &topic, total).await;
    }
    let command = Command::new("topic add-partitions").flag("--total", total).arguments([&topic]);
    let (before, after) = (Some(plan[0].old.to_string()), Some(total.to_string()));
    let warning =
        "Keys may go to other partitions from now on, which breaks their order. Partitions cannot be removed.";
    let outcome = Outcome::new(&caller, format!("Give {topic} {total} partitions."), command);
    Ok(outcome.changes([Change { subject: "partitions".to_owned(), before, after }]).warnings([warning.to_owned()]))
}

/// Lets the caller's next request see the partitions. The write has succeeded even if this wait fails.
async fn await_partitions(caller: &Caller, topic: &str, count: i32) {
    let _ = topics::await_created(&caller.session, &[(topic.to_owned(), count)]).await;
}

pub(super) fn succeeded(results: TopicResults) -> Result<(), ApiError> {
    let (_, result) = results.into_iter().next().ok_or_else(|| ApiError::conflict("the response lacks the topic"))?;
    Ok(result?)
}

/// Coordinators find their groups and transactions by the number of partitions, and lose them with the records.
pub(in crate::api) fn refuse_internal(topic: &Topic) -> Result<(), ApiError> {
    match topic.is_internal {
        true => Err(ApiError::invalid(format!("{} is an internal topic, which only the brokers change", topic.name))),
        false => Ok(()),
    }
}
