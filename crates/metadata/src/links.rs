//! The state of cluster links, as entries of the [`OperationState`] with JSON values: `link.link.<name>`,
//! `link.topic.<topic id>`, `link.group.<group id>`, `link.deleted.<name>.<topic>`, and for a run of partitions
//! `link.<kind>.<topic id>.<run>`. `docs/format.md` has the kinds. The entry of a promoted topic outlives its link.

use std::collections::BTreeMap;
use std::sync::Arc;

use private_api::links::{
    Divergence, Link, LinkedGroup, LinkedTopic, NamePatterns, PastTruncation, Phase, RANDOM_PRODUCER_IDS,
    RESERVED_PREFIX, RepairedEnd, SourceCluster, TopicState, Truncation, VerificationCause,
};
use protocol::config_record::ConfigRecord;
use record::{ProducerId, TopicId};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{Image, OperationState, PartitionId, Pattern, Resource, Topic};

pub(crate) const PREFIX: &str = "link.";
const LINK: &str = "link.link.";
pub(crate) const TOPIC: &str = "link.topic.";
const GROUP: &str = "link.group.";
const DELETED: &str = "link.deleted.";
const TRUNCATIONS: &str = "link.truncations.";
const TRUNCATED: &str = "link.truncated.";
const DIVERGENCES: &str = "link.divergences.";
const REPAIRED: &str = "link.repaired.";
const SOURCE_EPOCHS: &str = "link.source-epochs.";
const LAST_SOURCE: &str = "link.last-source";
const RETENTION_START: &str = "link.retention-start";
const REBOOTSTRAP: &str = "link.rebootstrap";
const RETIRED_PRODUCER_IDS: &str = "link.retired-producer-ids";
const SHARED_PRODUCER_IDS: &str = "link.shared-producer-ids";
/// It lacks the prefix, since a cluster without links has such entries too.
const GIVEN_UP: &str = "given-up.";
/// How many partitions share an entry.
const RUN: i32 = 64;

impl OperationState {
    /// Whether the cluster has had a link. The other lookups format no key without that.
    pub fn has_link_state(&self) -> bool {
        self.with_prefix(PREFIX).next().is_some()
    }

    pub fn has_links(&self) -> bool {
        self.with_prefix(LINK).next().is_some()
    }

    pub fn link(&self, name: &str) -> Option<Link> {
        serde_json::from_str(self.get(&format!("{LINK}{name}"))?).ok()
    }

    pub fn links(&self) -> impl Iterator<Item = (&str, Link)> {
        self.with_prefix(LINK).filter_map(|(name, json)| Some((name, serde_json::from_str(json).ok()?)))
    }

    pub fn linked_topic(&self, id: TopicId) -> Option<LinkedTopic> {
        let json = self.has_link_state().then(|| self.get(&format!("{TOPIC}{id}")))??;
        serde_json::from_str(json).ok()
    }

    pub fn linked_group(&self, id: &str) -> Option<LinkedGroup> {
        let json = self.has_link_state().then(|| self.get(&format!("{GROUP}{id}")))??;
        serde_json::from_str(json).ok()
    }

    pub fn groups_of_link<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a str, LinkedGroup)> {
        let all = self.with_prefix(GROUP).filter_map(|(id, json)| Some((id, serde_json::from_str(json).ok()?)));
        all.filter(move |(_, group): &(_, LinkedGroup)| group.link == name)
    }

    /// Whether this cluster has promoted the mirror of the source's topic with this name and id, and then deleted it.
    pub fn has_deleted_promoted(&self, link: &str, topic: &str, source_id: Option<&String>) -> bool {
        let json = self.get(&format!("{DELETED}{link}.{topic}"));
        json.is_some_and(|json| serde_json::from_str::<Option<String>>(json).is_ok_and(|id| id.as_ref() == source_id))
    }

    pub fn forget_deleted_promoted(&self, link: &str, is_forgotten: impl Fn(&str) -> bool) -> Vec<ConfigRecord> {
        let prefix = format!("{DELETED}{link}.");
        let topics = self.with_prefix(&prefix).map(|(topic, _)| topic).filter(|topic| is_forgotten(topic));
        topics.map(|topic| Self::record(&format!("{prefix}{topic}"), None)).collect()
    }

    /// What the partition's leader must remove before it leads.
    pub fn link_truncation(&self, id: PartitionId) -> Option<Truncation> {
        self.of_partition(TRUNCATIONS, id)
    }

    /// The truncations that a replica or the bucket may have missed. Their epochs and their ends increase.
    pub fn past_link_truncations(&self, id: PartitionId) -> Vec<PastTruncation> {
        self.of_partition(TRUNCATED, id).unwrap_or_default()
    }

    pub fn link_divergence(&self, id: PartitionId) -> Option<Divergence> {
        self.of_partition(DIVERGENCES, id)
    }

    pub fn link_repaired_end(&self, id: PartitionId) -> Option<RepairedEnd> {
        self.of_partition(REPAIRED, id)
    }

    /// The divergences of a topic differ only in their offsets.
    pub fn any_link_divergence(&self, topic: TopicId) -> Option<Divergence> {
        self.of_topic(DIVERGENCES, topic).into_values().next()
    }

    /// The source's leader epoch of a mirror's last batch. It is stored about a second after the batch.
    pub fn link_source_epoch(&self, id: PartitionId) -> Option<i32> {
        self.of_partition(SOURCE_EPOCHS, id)
    }

    pub fn link_source_epochs(&self, topic: TopicId) -> BTreeMap<i32, i32> {
        self.of_topic(SOURCE_EPOCHS, topic)
    }

    fn of_topic<T: DeserializeOwned>(&self, prefix: &str, topic: TopicId) -> BTreeMap<i32, T> {
        let prefix = format!("{prefix}{topic}.");
        let runs =
            self.with_prefix(&prefix).filter_map(|(_, json)| serde_json::from_str::<BTreeMap<i32, T>>(json).ok());
        runs.flatten().collect()
    }

    fn of_partition<T: DeserializeOwned>(&self, prefix: &str, (topic, index): PartitionId) -> Option<T> {
        self.with_prefix(prefix).next()?;
        let json = self.get(&format!("{prefix}{topic}.{}", index / RUN))?;
        serde_json::from_str::<BTreeMap<i32, T>>(json).ok()?.remove(&index)
    }

    /// Whether this group id or transactional id belongs to a link that exists.
    pub fn is_reserved_by_link(&self, id: &str) -> bool {
        let name = id.strip_prefix(RESERVED_PREFIX).and_then(|rest| rest.split('.').next());
        name.is_some_and(|name| self.get(&format!("{LINK}{name}")).is_some())
    }

    /// Until this time, clients are told to resolve their bootstrap servers again.
    pub fn rebootstrap_until_ms(&self) -> Option<i64> {
        self.get(REBOOTSTRAP)?.parse().ok()
    }

    /// The last time at which a link that was deleted since has opened a group.
    pub fn link_retention_start_ms(&self) -> Option<i64> {
        self.get(RETENTION_START)?.parse().ok()
    }

    /// Below this id, two producers may have got the same one in different clusters, and have come here over links.
    pub fn shared_producer_ids_end(&self) -> ProducerId {
        ProducerId(self.get(SHARED_PRODUCER_IDS).and_then(|end| end.parse().ok()).unwrap_or(0))
    }

    /// A transactional id has expired if its producer id lies below this one.
    pub fn retired_producer_ids_end(&self) -> ProducerId {
        ProducerId(self.get(RETIRED_PRODUCER_IDS).and_then(|end| end.parse().ok()).unwrap_or(0))
    }

    pub fn producer_ids_end_before_links(&self) -> ProducerId {
        let of_links = self.links().map(|(_, link)| ProducerId(link.local_producer_ids_end));
        of_links.fold(self.shared_producer_ids_end(), ProducerId::max)
    }

    /// Whether the topic may have empty batches in the place of lost records. Another cluster may have those, which
    /// matters once the topic is its mirror.
    pub fn has_given_up_offsets(&self, topic: TopicId) -> bool {
        self.get(&format!("{GIVEN_UP}{topic}")).is_some()
    }

    pub fn forget_given_up_offsets(&self, topic: TopicId) -> Vec<ConfigRecord> {
        self.deletions(&format!("{GIVEN_UP}{topic}"))
    }

    /// The groups that demoted links hold.
    pub fn demoted_groups(&self) -> Vec<Selection> {
        let demoted = self.links().filter(|(_, link)| link.phase == Phase::Demoted);
        demoted.map(|(_, link)| Selection::of(&link.settings.groups)).collect()
    }

    /// Builds the records that delete a topic's truncations.
    pub fn forget_link_truncations(&self, topic: TopicId) -> Vec<ConfigRecord> {
        self.deletions(&format!("{TRUNCATIONS}{topic}."))
    }

    pub fn forget_past_link_truncations(&self, topic: TopicId) -> Vec<ConfigRecord> {
        self.deletions(&format!("{TRUNCATED}{topic}."))
    }

    pub fn forget_link_divergences(&self, topic: TopicId) -> Vec<ConfigRecord> {
        self.deletions(&format!("{DIVERGENCES}{topic}."))
    }

    /// Builds the records that replace all of a topic's repaired ends.
    pub fn set_link_repaired_ends(&self, topic: TopicId, ends: &BTreeMap<i32, RepairedEnd>) -> Vec<ConfigRecord> {
        [self.deletions(&format!("{REPAIRED}{topic}.")), records_by_run(REPAIRED, topic, ends)].concat()
    }

    pub fn forget_link_source_epochs(&self, topic: TopicId) -> Vec<ConfigRecord> {
        self.deletions(&format!("{SOURCE_EPOCHS}{topic}."))
    }

    /// Builds the records of the runs that have one of these partitions.
    pub fn change_link_source_epochs(&self, topic: TopicId, changed: &BTreeMap<i32, i32>) -> Vec<ConfigRecord> {
        let mut epochs = self.link_source_epochs(topic);
        epochs.retain(|index, _| changed.range(index / RUN * RUN..(index / RUN + 1) * RUN).next().is_some());
        epochs.extend(changed);
        records_by_run(SOURCE_EPOCHS, topic, &epochs)
    }
}

impl Image {
    /// The topics of a link, ordered by id.
    pub fn topics_of_link<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a Arc<Topic>, LinkedTopic)> {
        self.linked_topics().filter(move |(_, linked)| linked.link == name)
    }

    pub fn linked_topics(&self) -> impl Iterator<Item = (&Arc<Topic>, LinkedTopic)> {
        self.operations
            .with_prefix(TOPIC)
            .filter_map(|(id, json)| Some((self.topics.by_id(id.parse().ok()?)?, serde_json::from_str(json).ok()?)))
    }

    pub fn linked_topic_by_name(&self, name: &str) -> Option<(&Arc<Topic>, LinkedTopic)> {
        let topic = self.topics.by_name(name)?;
        Some((topic, self.operations.linked_topic(topic.id)?))
    }

    /// Below the result, a producer that runs here may have the id of one at this new source. The ids of the last source
    /// were kept apart from those here when its link was created. Two clusters from one template may have one cluster id.
    pub fn common_producer_ids_end(&self, link: &str, source: &SourceCluster) -> ProducerId {
        let last_source =
            self.operations.get(LAST_SOURCE).and_then(|json| serde_json::from_str::<(String, String)>(json).ok());
        match last_source.is_some_and(|(name, id)| name == link && id == source.id) {
            true => ProducerId(0),
            false => ProducerId(source.common_producer_ids_end(self.next_producer_id.value())),
        }
    }

    /// Whether the producers here must restart for a link from this source. Random ids follow the clock, so they are equal
    /// only if two clusters have drawn the same distance, and have allocated blocks within the same 10 ms.
    pub fn may_share_producer_ids(&self, link: &str, source: &SourceCluster) -> bool {
        self.common_producer_ids_end(link, source) > ProducerId(0)
            && !RANDOM_PRODUCER_IDS.contains(&self.next_producer_id.value())
    }

    /// Why a mirror may differ from its source in a way that only `verify --deep` finds.
    pub fn needs_verification(&self, link: &Link, topic: &Topic, linked: &LinkedTopic) -> Option<VerificationCause> {
        self.verification_cause(link, topic, linked).filter(|_| linked.state == TopicState::Mirror)
    }

    /// Like [`Self::needs_verification`], for a topic in any state.
    pub fn verification_cause(&self, link: &Link, topic: &Topic, linked: &LinkedTopic) -> Option<VerificationCause> {
        let first_copy = (linked.has_unsafe_copy(link) && self.is_compacted_mirror(&topic.name))
            .then_some(VerificationCause::Tombstones);
        let given_up = self.operations.has_given_up_offsets(topic.id).then_some(VerificationCause::GivenUpOffsets);
        let noted = linked.unverified.map(|unverified| unverified.cause);

        first_copy.max(given_up).max(noted)
    }

    /// A mirror has its source's effective policy as a config of its own.
    pub fn is_compacted_mirror(&self, topic: &str) -> bool {
        self.configs.value(&Resource::topic(topic), "cleanup.policy").is_some_and(|policy| policy.contains("compact"))
    }
}

/// Compiled [`NamePatterns`].
pub struct Selection {
    included: Vec<Pattern>,
    excluded: Vec<Pattern>,
}

impl Selection {
    pub fn of(patterns: &NamePatterns) -> Selection {
        let compile = |texts: &[String]| texts.iter().map(|text| Pattern::new(text)).collect();
        Selection { included: compile(&patterns.included), excluded: compile(&patterns.excluded) }
    }

    /// Names that begin with two underscores are those of Kafka's internal topics, and of its vendors' own.
    pub fn has_topic(&self, name: &str) -> bool {
        !name.starts_with("__") && self.matches(name)
    }

    pub fn has_group(&self, id: &str) -> bool {
        !id.starts_with(RESERVED_PREFIX) && self.matches(id)
    }

    pub fn matches(&self, name: &str) -> bool {
        let any = |patterns: &[Pattern]| patterns.iter().any(|pattern| pattern.matches_whole(name));
        any(&self.included) && !any(&self.excluded)
    }
}

pub fn link_record(name: &str, link: Option<&Link>) -> ConfigRecord {
    json_record(&format!("{LINK}{name}"), link)
}

/// It must follow the topic's own record.
pub fn topic_record(id: TopicId, topic: Option<&LinkedTopic>) -> ConfigRecord {
    json_record(&format!("{TOPIC}{id}"), topic)
}

pub fn deleted_promoted_record(topic: &str, linked: &LinkedTopic) -> ConfigRecord {
    json_record(&format!("{DELETED}{}.{topic}", linked.link), Some(&linked.source_id))
}

pub fn group_record(id: &str, group: Option<&LinkedGroup>) -> ConfigRecord {
    json_record(&format!("{GROUP}{id}"), group)
}

pub fn truncation_records(topic: TopicId, truncations: &BTreeMap<i32, Truncation>) -> Vec<ConfigRecord> {
    records_by_run(TRUNCATIONS, topic, truncations)
}

pub fn past_truncation_records(topic: TopicId, past: &BTreeMap<i32, Vec<PastTruncation>>) -> Vec<ConfigRecord> {
    records_by_run(TRUNCATED, topic, past)
}

pub fn divergence_records(topic: TopicId, divergences: &BTreeMap<i32, Divergence>) -> Vec<ConfigRecord> {
    records_by_run(DIVERGENCES, topic, divergences)
}

fn records_by_run<T: Serialize>(prefix: &str, topic: TopicId, values: &BTreeMap<i32, T>) -> Vec<ConfigRecord> {
    let mut runs: BTreeMap<i32, BTreeMap<i32, &T>> = BTreeMap::new();
    for (index, value) in values {
        runs.entry(index / RUN).or_default().insert(*index, value);
    }
    runs.iter().map(|(run, of_run)| json_record(&format!("{prefix}{topic}.{run}"), Some(of_run))).collect()
}

pub fn last_source_record(link: &str, cluster_id: &str) -> ConfigRecord {
    json_record(LAST_SOURCE, Some(&(link, cluster_id)))
}

pub fn retention_start_record(start_ms: i64) -> ConfigRecord {
    json_record(RETENTION_START, Some(&start_ms))
}

pub fn retired_producer_ids_record(end: ProducerId) -> ConfigRecord {
    json_record(RETIRED_PRODUCER_IDS, Some(&end.0))
}

pub fn shared_producer_ids_record(end: ProducerId) -> ConfigRecord {
    json_record(SHARED_PRODUCER_IDS, Some(&end.0))
}

pub fn given_up_record(topic: TopicId) -> ConfigRecord {
    json_record(&format!("{GIVEN_UP}{topic}"), Some(&true))
}

pub fn rebootstrap_record(until_ms: Option<i64>) -> ConfigRecord {
    json_record(REBOOTSTRAP, until_ms.as_ref())
}

fn json_record(key: &str, value: Option<&impl Serialize>) -> ConfigRecord {
    let json = value.map(|value| serde_json::to_string(value).expect("the keys of its maps are strings or numbers"));
    OperationState::record(key, json.as_deref())
}
