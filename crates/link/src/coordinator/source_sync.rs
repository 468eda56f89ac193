//! Gives this cluster the topics, partitions, configs, groups and ACLs of a reading. It writes only differences, and
//! adopts no name that exists here.
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_services::future_combinators::before;
use client::Topics;
use env::Instant;
use env::collections::Collect;
use metadata::Image;
use private_api::links::{
    LinkUpdate, LinkedTopic, SourceReading, SourceRole, SourceTopic, StopReason, TopicShape, TopicState,
    TruncationPurpose,
};
use protocol::ErrorCode;

use super::continuity::Continuity;
use super::point::partitions_of;
use super::{Coordinator, LinkedTopics, group_sync, has_source_gone_back, version_of};
use crate::context::some_of;
use crate::source::catalog::{self, Configs};
use crate::source::is_replaced;

/// How often configs and ACLs are compared, and what was left out is tried again.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(10);
/// How often the source's log directories are searched for topics that it hides.
const SEARCH_INTERVAL: Duration = Duration::from_secs(60);
/// How long a recovery point waits for such a search, or for a listing of share groups.
pub(super) const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);
pub(super) const METADATA_WAIT: Duration = Duration::from_secs(10);
/// The source's leader epoch is stored again when it has risen this far. A promotion leaves room for much more.
const EPOCH_STEP: i32 = 1_000;
/// A topic that appears with more records than this, within `NEW_WITHIN` of a reading without it, is an old one.
const NEW_RECORDS_MAX: i64 = 1_000_000;
const NEW_WITHIN: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct SourceSync {
    compared_at: Option<Instant>,
    /// When the configs of all mirrors were last copied.
    copied_all_at: Option<Instant>,
    searched_at: Option<Instant>,
    schemas_searched_at: Option<Instant>,
    /// When the first reading since the source's last absence has begun.
    returned_at: Option<Instant>,
    unmirrored: Unmirrored,
}

/// What the link leaves out, and why.
#[derive(Clone, Default)]
pub(super) struct Unmirrored {
    pub topics: BTreeMap<String, String>,
    pub groups: BTreeMap<String, String>,
    pub acls: Option<String>,
    /// The mirrors whose topics the source no longer has.
    pub deleted_topics: BTreeSet<String>,
    /// The selected topics that the link may not describe.
    pub hidden_topics: Vec<String>,
    /// See [`crate::source::Source::find_unmirrored_schemas`].
    pub schemas: Option<String>,
}

impl SourceSync {
    pub async fn follow(
        &mut self,
        coordinator: &Coordinator,
        reading: &SourceReading,
        began_at: Instant,
    ) -> Result<(), String> {
        let now = coordinator.context().now();
        let asked_at = coordinator.state.lock().asked_at;
        let is_asked = asked_at.is_some_and(|at| self.copied_all_at <= Some(at) && now.since(at) < COMPARISON_INTERVAL);
        let is_due = is_asked || self.compared_at.is_none_or(|at| now.since(at) >= COMPARISON_INTERVAL);
        let continuity = Continuity::of(coordinator, reading, *self.returned_at.get_or_insert(began_at));

        self.find_deleted_topics(coordinator, reading).await?;
        self.find_hidden_topics(coordinator, reading).await;
        self.follow_topics(coordinator, reading, is_due, &continuity).await?;
        group_sync::follow(coordinator, reading, is_due, &mut self.unmirrored.groups).await?;
        if reading.schema_id_floor > coordinator.context().image().operations.schema_id_floor() {
            coordinator.update(vec![LinkUpdate::RaiseSchemaIdFloor(reading.schema_id_floor)]).await?;
        }
        if reading.shared_producer_ids_end > coordinator.context().image().operations.shared_producer_ids_end().0 {
            let (end, ceiling) = (reading.shared_producer_ids_end, reading.producer_id_ceiling);
            coordinator.update(vec![LinkUpdate::RaiseSharedProducerIdsEnd { end, ceiling }]).await?;
        }
        if is_due {
            self.find_unmirrored_schemas(coordinator).await;
        }
        if is_due && continuity.allows_acls() {
            self.unmirrored.acls = follow_acls(coordinator, reading).await.err();
            self.compared_at = Some(now);
        }
        if is_due && matches!(continuity, Continuity::Checked) {
            self.copied_all_at = Some(now);
        }

        let mut state = coordinator.state.lock();
        (state.unmirrored, state.compared_at) = (self.unmirrored.clone(), self.copied_all_at);
        Ok(())
    }

    pub fn note_absence(&mut self) {
        self.returned_at = None;
    }

    /// A topic that the link may no longer describe is missing from a listing too, and the point must wait for that one.
    async fn find_deleted_topics(&mut self, coordinator: &Coordinator, reading: &SourceReading) -> Result<(), String> {
        let mut topics = coordinator.topics(&coordinator.context().image());
        topics.retain(|name, (_, linked)| {
            (linked.state.is_fetched() || matches!(linked.state, TopicState::Stopped(_)))
                && !reading.topics.contains_key(name)
        });
        let names: Vec<String> = topics.keys().cloned().collect();

        if !names.is_empty() {
            let wanted = Topics::Named { names: &names, create: false };
            let (_, cluster) = coordinator.source.metadata(wanted, Some(&reading.cluster_id)).await?;
            let is_fetched = |name: &String| topics.get(name).is_some_and(|(_, linked)| linked.state.is_fetched());
            let hidden: Vec<_> = cluster
                .topics
                .iter()
                .filter(|it| it.error != ErrorCode::UnknownTopicOrPartition && is_fetched(&it.name))
                .collect();
            if !hidden.is_empty() {
                let names = some_of(hidden.iter().map(|topic| &topic.name));
                return Err(format!(
                    "it does not list the topics {names}; give the link Read and DescribeConfigs on them"
                ));
            }
        }
        self.unmirrored.deleted_topics = names.into_iter().collect_set();
        Ok(())
    }

    /// The first recovery point does not wait for a search.
    async fn find_hidden_topics(&mut self, coordinator: &Coordinator, reading: &SourceReading) {
        let now = coordinator.context().now();
        if self.compared_at.is_some() && self.searched_at.is_none_or(|at| now.since(at) >= SEARCH_INTERVAL) {
            self.searched_at = Some(now);
            let search = Box::pin(coordinator.source.hidden_topics(&coordinator.link.settings, reading));
            if let Some(Ok(hidden)) =
                before(&*coordinator.context().broker.env.clock, now + SEARCH_TIMEOUT, search).await
            {
                self.unmirrored.hidden_topics = hidden.unwrap_or_default();
            }
        }
        self.unmirrored.hidden_topics.retain(|name| !reading.topics.contains_key(name));
    }

    /// The recovery point does not depend on this, and a promotion searches again.
    async fn find_unmirrored_schemas(&mut self, coordinator: &Coordinator) {
        let now = coordinator.context().now();
        let is_recent = self.schemas_searched_at.is_some_and(|at| now.since(at) < SEARCH_INTERVAL);
        let Some(cluster) =
            coordinator.link.source.as_ref().filter(|_| !is_recent || self.unmirrored.schemas.is_some())
        else {
            return;
        };

        self.schemas_searched_at = Some(now);
        let search = Box::pin(coordinator.source.find_unmirrored_schemas(&coordinator.link.settings, cluster));
        if let Some(Ok(obstacle)) = before(&*coordinator.context().broker.env.clock, now + SEARCH_TIMEOUT, search).await
        {
            self.unmirrored.schemas = obstacle;
        }
    }

    async fn follow_topics(
        &mut self,
        coordinator: &Coordinator,
        reading: &SourceReading,
        is_due: bool,
        continuity: &Continuity,
    ) -> Result<(), String> {
        let (context, image) = (coordinator.context(), coordinator.context().image());
        let topics = coordinator.topics(&image);
        let has_listed = image.operations.link(coordinator.name()).is_some_and(|link| link.has_listed_topics);

        let mut omitted = self.unmirrored.topics.clone();
        omitted.retain(|name, _| !is_due && reading.topics.contains_key(name));
        let mut updates: Vec<(&String, LinkUpdate)> = Vec::new();
        let mut to_describe = Vec::new();
        for (name, found) in &reading.topics {
            match topics.get(name) {
                Some((_, linked))
                    if linked.state == TopicState::Promoted
                        && is_replaced(linked.source_id.as_ref(), found.id.as_ref()) =>
                {
                    let text = "an earlier topic of that name was promoted here; leave the new one out with \
                                --exclude-topics, or delete the local one if it is no longer used";
                    omitted.insert(name.clone(), text.to_owned());
                }
                Some((_, linked)) if !linked.state.is_fetched() => {}
                Some((_, linked)) if is_replaced(linked.source_id.as_ref(), found.id.as_ref()) => {
                    updates.push((name, stop_replaced(name, linked)));
                }
                // A restore can bring back the state of before a change of sides.
                Some(_) if found.role == SourceRole::Mirror => {
                    let text = "it is a mirror at the source too, so nobody can write to it; run `ottla link failover` in one cluster";
                    omitted.insert(name.clone(), text.to_owned());
                }
                None if image.operations.has_deleted_promoted(coordinator.name(), name, found.id.as_ref()) => {
                    let text = "it was promoted here and then deleted; leave it out with --exclude-topics, and include it again \
                                afterwards if it is to be mirrored";
                    omitted.insert(name.clone(), text.to_owned());
                }
                _ if omitted.contains_key(name) => {}
                Some((topic, linked)) => {
                    let has_grown = found.partitions.len() > topic.partitions.len() || has_new_epoch(found, linked);
                    to_describe.extend((is_due || has_grown).then_some(name));

                    // After a promotion, producers would send each key to another partition than before.
                    if found.partitions.len() < topic.partitions.len() {
                        let text = "it has fewer partitions at the source; add them there, or delete the mirror with \
                                    --exclude-topics and --delete-mirrors, and then take the exclusion back";
                        omitted.insert(name.clone(), text.to_owned());
                    }
                }
                None => match obstacle_to_mirror(&image, name, found) {
                    Some(reason) => drop(omitted.insert(name.clone(), reason.to_owned())),
                    None => to_describe.push(name),
                },
            }
        }

        let mut configs = coordinator.source.topic_configs(&to_describe).await?;
        for name in to_describe {
            match configs.remove(name).ok_or_else(|| format!("it does not describe the topic {name}"))? {
                Ok(mut configs) => {
                    if topics.get(name).is_some_and(|(topic, linked)| !continuity.allows_configs(topic, linked)) {
                        configs.clear();
                    }
                    let is_new = has_listed && may_be_new(coordinator, name, &reading.topics[name]);
                    let update =
                        topic_update(coordinator, &image, &topics, (name, &reading.topics[name]), configs, is_new);
                    updates.extend(update.map(|update| (name, update)));
                }
                Err(reason) => drop(omitted.insert(name.clone(), reason)),
            }
        }

        let (names, mut updates): (Vec<&String>, Vec<LinkUpdate>) = updates.into_iter().unzip();
        updates.extend((!has_listed).then_some(LinkUpdate::NoteTopicsListed));
        let refusals = context.update(coordinator.name(), coordinator.link.version, updates).await?;
        omitted.extend(names.iter().zip(refusals).filter_map(|(name, refusal)| Some((name.to_string(), refusal?))));
        self.unmirrored.topics = omitted;

        let is_applied = |image: &Image, name: &String| {
            let Some((topic, linked)) = image.linked_topic_by_name(name) else { return false };
            !linked.state.is_fetched() || topic.partitions.len() >= reading.topics[name].partitions.len()
        };
        let has_all = |image: &Image| {
            names.iter().all(|name| self.unmirrored.topics.contains_key(*name) || is_applied(image, name))
        };
        context.until(has_all, METADATA_WAIT).await.then_some(()).ok_or_else(lagging_metadata)
    }
}

/// Adds the source's configs to the updates that end a repair or a reversal, so that the new copy is not compacted or
/// deleted by the earlier ones. If the source does not tell them now, they follow with its next reading.
pub(super) async fn add_configs(coordinator: &Coordinator, updates: &mut [LinkUpdate], topics: &LinkedTopics) {
    let mut ending = BTreeMap::new();
    for update in updates {
        if let LinkUpdate::EndTruncation { topic, configs, .. } = update
            && topics[&topic.name].1.state == TopicState::Truncating(TruncationPurpose::Repair)
        {
            ending.insert(&topic.name, configs);
        }
    }

    let names: Vec<&String> = ending.keys().copied().collect();
    let mut described = coordinator.source.topic_configs(&names).await.unwrap_or_default();
    for (name, configs) in ending {
        *configs = described.remove(name).and_then(Result::ok).unwrap_or_default();
    }
}

pub(super) fn lagging_metadata() -> String {
    "the metadata of the link's coordinator lags behind the controller's".to_owned()
}

pub(crate) fn obstacle_to_mirror(image: &Image, name: &str, found: &SourceTopic) -> Option<&'static str> {
    match () {
        () if image.linked_topic_by_name(name).is_some_and(|(_, it)| it.state != TopicState::Promoted) => {
            Some("another link has a topic of that name; leave it out with --exclude-topics")
        }
        () if image.topics.by_name(name).is_some() => {
            Some("a topic of that name exists here; delete it, or leave it out with --exclude-topics")
        }
        () if found.role == SourceRole::Mirror => {
            Some("it is a mirror at the source; leave it out with --exclude-topics")
        }
        () => None,
    }
}

/// A topic may also appear because the link has got a permission, or a local topic of its name was deleted. The recovery
/// point must not wait for the first copy of such a one.
fn may_be_new(coordinator: &Coordinator, name: &str, found: &SourceTopic) -> bool {
    let Some(earlier) = coordinator.state.lock().latest.clone() else { return true };
    let is_recent = coordinator.context().now().since(earlier.began_at) < NEW_WITHIN;
    let records = partitions_of(found).fold(0, |sum: i64, (_, it)| sum.saturating_add(it.high_watermark));
    let is_old = earlier.reading.topics.contains_key(name) || is_recent && records > NEW_RECORDS_MAX;
    !is_old
}

fn stop_replaced(name: &str, linked: &LinkedTopic) -> LinkUpdate {
    let text = "The source has deleted the topic, and has another of its name.".to_owned();
    let reason = StopReason::new(text, true);
    LinkUpdate::Stop { topic: version_of(name, linked), reason, since_ms: linked.since_ms }
}

fn highest_epoch(found: &SourceTopic) -> i32 {
    partitions_of(found).map(|(_, partition)| partition.leader_epoch).max().unwrap_or(0)
}

fn has_new_epoch(found: &SourceTopic, linked: &LinkedTopic) -> bool {
    highest_epoch(found) > linked.source_epoch.saturating_add(EPOCH_STEP)
}

fn topic_update(
    coordinator: &Coordinator,
    image: &Image,
    topics: &LinkedTopics,
    (name, found): (&String, &SourceTopic),
    configs: Configs,
    is_new: bool,
) -> Option<LinkUpdate> {
    let has_other_configs = !catalog::differing_keys(image, name, &configs).is_empty();
    let shape = TopicShape { partitions: found.partitions.len() as i32, configs, source_epoch: highest_epoch(found) };

    if let Some((topic, linked)) = topics.get(name) {
        let differs =
            has_other_configs || found.partitions.len() > topic.partitions.len() || has_new_epoch(found, linked);
        return differs.then(|| LinkUpdate::ReshapeTopic { topic: version_of(name, linked), shape });
    }

    let brokers = i16::try_from(image.brokers.iter().count()).unwrap_or(i16::MAX);
    let failed_over = partitions_of(found).filter(|_| found.promotion.is_some_and(|promotion| promotion.is_failover));
    Some(LinkUpdate::CreateTopic {
        name: name.clone(),
        shape,
        source_id: found.id.clone(),
        replication_factor: coordinator
            .link
            .settings
            .replication_factor
            .unwrap_or(found.replication_factor.min(brokers).max(1)),
        is_limited: coordinator.link.is_atomic() && *name != coordinator.context().config.registry_topic,
        is_new,
        promotion_epoch: found.promotion.map(|promotion| promotion.epoch),
        failover_offsets: failed_over.filter_map(|(index, it)| Some((index, it.promotion_offset?))).collect_map(),
    })
}

/// An empty listing removes nothing, since it may come from a broker that has not loaded its ACLs.
async fn follow_acls(coordinator: &Coordinator, reading: &SourceReading) -> Result<(), String> {
    if !coordinator.link.settings.copies_acls || coordinator.link.has_promoted {
        return Ok(());
    }

    // A source that has lost its disks may return with its cluster id, and the ACLs here are then the only ones.
    let mut mirrors = coordinator.topics(&coordinator.context().image());
    mirrors.retain(|_, (_, linked)| linked.state != TopicState::Promoted);
    let is_at_source = |name: &String, linked: &LinkedTopic| {
        reading.topics.get(name).is_some_and(|found| !is_replaced(linked.source_id.as_ref(), found.id.as_ref()))
    };
    if !mirrors.is_empty() && !mirrors.iter().any(|(name, (_, linked))| is_at_source(name, linked)) {
        return Err("the source has none of the mirrored topics, so it may have lost its ACLs too".to_owned());
    }

    if has_source_gone_back(&mirrors) {
        return Err(
            "a mirror has stopped because the source has lost records, so its ACLs may be old ones too".to_owned()
        );
    }

    let wanted = coordinator.source.acls().await?;
    let local = catalog::local_acls(&coordinator.context().image());

    let created = wanted.difference(&local).cloned().map(LinkUpdate::CreateAcl);
    let deleted = local.difference(&wanted).filter(|_| !wanted.is_empty()).cloned().map(LinkUpdate::DeleteAcl);
    coordinator.update(created.chain(deleted).collect()).await
}

impl Unmirrored {
    /// What the source has and this cluster lacks. Each is a sentence about the link `link`.
    pub fn omissions(&self, link: &str) -> Vec<String> {
        let mut sentences = Vec::new();
        for (what, omitted) in [("topics", &self.topics), ("groups", &self.groups)] {
            let mut by_reason: BTreeMap<&str, Vec<String>> = BTreeMap::new();
            for (name, reason) in omitted {
                by_reason.entry(reason.trim_end_matches('.')).or_default().push(format!("{name:.249}"));
            }
            let of_reason =
                |(reason, names)| format!("the link {link} does not follow the {what} {}: {reason}", some_of(names));
            sentences.extend(by_reason.into_iter().take(10).map(of_reason));
        }

        if !self.hidden_topics.is_empty() {
            sentences.push(format!(
                "the source hides {} from the link {link}; give it Read and DescribeConfigs there, or use --exclude-topics",
                some_of(&self.hidden_topics)
            ));
        }
        sentences.extend(self.schemas.iter().map(|obstacle| format!("the link {link} {obstacle}")));
        sentences.extend(self.acls.iter().map(|reason| format!("the link {link} does not copy the ACLs: {reason}")));
        sentences
    }

    /// The omissions, and the mirrors of deleted topics.
    pub fn sentences(&self, link: &str) -> Vec<String> {
        let mut sentences = self.omissions(link);
        if !self.deleted_topics.is_empty() {
            sentences.push(format!(
                "the source of the link {link} lacks the topics {}; keep their mirrors with `ottla link promote {link} \
                 --topic`, or delete them with `ottla link alter {link} --exclude-topics` and --delete-mirrors, and then \
                 take the exclusion back",
                some_of(&self.deleted_topics)
            ));
        }
        sentences
    }
}
