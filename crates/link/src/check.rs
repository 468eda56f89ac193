//! Looks at the other cluster before a link is created or reversed, and changes nothing.
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::{CallError, Client, Cluster, Purpose, Topics};
use coordinator::transaction::TransactionState;
use env::join::BoxedFuture;
use metadata::links::Selection;
use metadata::schema_registry::RECOVERY_ID_GAP;
use metadata::{GROUP_METADATA_TOPIC, Permission, Resource, TRANSACTION_STATE_TOPIC};
use private_api::health_codes::Severity;
use private_api::links::{
    CheckLink, Extent, GROUPS_MAX, LinkCheck, LinkSettings, PARTITIONS_MAX, Phase, PromotedSide, PromotedTopic,
    RESERVED_PREFIX, SourceCluster, SourceReading, SourceTopic, TakeRecoveryPoint,
};
use protocol::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use protocol::{ApiKey, ErrorCode};
use record::{BatchError, BatchView};

use crate::batch_reads;
use crate::context::{Context, some_of};
use crate::coordinator::{SHARE_GROUP_REASON, obstacle_to_mirror};
use crate::mirrors::COMPACTED_LAG_MS_MIN;
use crate::source::offsets::SourcePosition;
use crate::source::{REQUEST_TIMEOUT, Source, catalog, is_replaced, promotion_order};
use crate::task::concurrently;

/// From how many topics the first batch is fetched, and from how many at a time.
const FETCHED_TOPICS_MAX: usize = 1_000;
const CONCURRENT_FETCHES_MAX: usize = 32;
/// A connection that the source's send buffer keeps below this rate is worth a warning.
const SLOW_BYTES_PER_SECOND: f64 = 10.0 * 1024.0 * 1024.0;

struct Check {
    source: Source,
    result: LinkCheck,
}

pub(crate) async fn check(context: &Arc<Context>, query: CheckLink) -> LinkCheck {
    let mut check = Check { source: Source::new(context.clone(), &query.name), result: LinkCheck::default() };
    if let Err(reason) = check.run(query.settings.as_ref()).await {
        check.note(Severity::Error, format!("Broker {} cannot read the source: {reason}.", context.broker.node_id));
    }
    check.result
}

impl Check {
    fn note(&mut self, severity: Severity, text: String) {
        self.result.findings.push((severity, text));
    }

    async fn run(&mut self, settings: Option<&LinkSettings>) -> Result<(), String> {
        let (client, cluster) = self.source.metadata(Topics::None, None).await?;
        let reach = |id: &i32| client.broker(*id, Purpose::General);
        for connection in concurrently(cluster.brokers.keys().map(reach)).await {
            connection
                .and_then(|it| it.version_of(ApiKey::Fetch, 11..=13))
                .map_err(|error| self.source.describe(&error))?;
        }

        // Fetch 13 came with KIP-534.
        let lacks_delete_horizons = client.any().await.map(|it| it.version_of(ApiKey::Fetch, 13..=13).is_err());
        let lacks_delete_horizons = lacks_delete_horizons.map_err(|error| self.source.describe(&error))?;
        let source = SourceCluster { lacks_delete_horizons, ..self.identify(&cluster).await? };
        self.result.source = Some(source.clone());
        self.check_producer_ids(&source);
        let Some(settings) = settings else { return Ok(()) };

        let query = TakeRecoveryPoint {
            name: self.source.name.clone(),
            topics: settings.topics.clone(),
            groups: settings.groups.clone(),
            is_atomic: false,
        };
        let reading = self.source.read(&source, &query).await?;
        self.check_internal_topics();
        self.check_names(&reading);
        if let Some(obstacle) = Box::pin(self.source.find_unmirrored_schemas(settings, &source)).await? {
            self.note(Severity::Error, format!("The link {obstacle}."));
        }
        self.check_underscores(settings, &reading).await?;
        self.check_configs(&reading).await?;
        self.check_tiering(settings, &reading).await?;
        Box::pin(self.check_hosted_registry(settings, &source)).await?;
        self.check_records(&reading).await?;
        self.check_acls(settings).await;
        let share_groups = some_of(self.source.share_groups(&Selection::of(&settings.groups)).await?);
        if !share_groups.is_empty() {
            self.note(Severity::Warning, format!("The link will not follow {share_groups}: {SHARE_GROUP_REASON}."));
        }
        match self.source.check_no_hidden_name(settings, &reading).await {
            Ok(warning) => warning.into_iter().for_each(|text| self.note(Severity::Warning, text)),
            Err(text) => self.note(Severity::Error, text),
        }
        let sizes = self.source.topic_sizes().await?;
        let size_of = |sizes: BTreeMap<String, u64>| {
            reading.topics.keys().filter_map(|it| sizes.get(it)).fold(0, |sum: u64, it| sum.saturating_add(*it))
        };
        self.result.size_bytes = sizes.map(size_of);
        // Ottla reports Kafka's default, and lets the kernel choose.
        if !source.is_atomic {
            self.check_send_buffer(&client, &cluster).await;
        }
        Ok(())
    }

    async fn identify(&mut self, cluster: &Cluster) -> Result<SourceCluster, String> {
        let id = cluster.id.clone().ok_or("it has no cluster id")?;
        if id == self.source.context.broker.cluster_id {
            return Err(format!("{}.properties names this cluster itself; name the other one", self.source.name));
        }

        let link = self.source.context.image().operations.link(&self.source.name);
        if let Some(known) = link.filter(|link| link.phase == Phase::Mirroring).and_then(|link| link.source) {
            self.source.check_id(Some(&id), &known.id)?;
        }

        let probe = TakeRecoveryPoint { name: self.source.name.clone(), ..TakeRecoveryPoint::default() };
        let failure = match self.source.ask(&probe).await? {
            Ok(reading) => {
                return Ok(SourceCluster { id, ..atomic_source(&reading) });
            }
            Err(failure) => failure,
        };
        let (severity, why) = match failure.code {
            Some(ErrorCode::UnsupportedVersion) => (Severity::Info, "The source is another product, or an older Ottla"),
            Some(ErrorCode::ClusterAuthorizationFailed) => {
                (Severity::Warning, "The link lacks DescribeConfigs on the source's cluster")
            }
            _ => return Err(failure.message),
        };
        self.note(severity, format!("{why}, so a failover may tear transactions, and the link cannot be reversed."));
        Ok(SourceCluster { id, ..SourceCluster::default() })
    }

    /// The creation of a link expires the transactional ids whose producer id the source may use too. Each broker names
    /// those that it coordinates.
    fn check_producer_ids(&mut self, source: &SourceCluster) {
        let (context, image) = (self.source.context.clone(), self.source.context.image());
        if image.operations.link(&self.source.name).is_some() {
            return;
        }

        if image.may_share_producer_ids(&self.source.name, source) {
            let text = "Producers that run here may have the same ids as the source's, so restart the producers here once the \
                        link exists. Health names those that still write with such an id.";
            self.note(Severity::Warning, text.to_owned());
        }

        let expiring =
            image.operations.retired_producer_ids_end()..image.common_producer_ids_end(&self.source.name, source);
        let Ok(mut found) = context.broker.transactions.list(|it| expiring.contains(&it.producer.id)) else {
            let node = context.broker.node_id;
            return self.note(Severity::Error, format!("Broker {node} is loading its transactions. Try again."));
        };
        found.retain(|(id, _)| !id.starts_with(RESERVED_PREFIX));

        let (open, idle): (Vec<_>, Vec<_>) = found.iter().partition(|(_, it)| it.state == TransactionState::Ongoing);
        let remedies = [
            (open, Severity::Error, "They have open transactions. Stop their producers until the link is created."),
            (idle, Severity::Warning, "Restart their producers afterwards, if those still run."),
        ];
        for (ids, severity, remedy) in remedies.into_iter().filter(|(ids, ..)| !ids.is_empty()) {
            let ids = some_of(ids.iter().map(|(id, _)| format!("{id:.200}")));
            let cause = "since the source may use their producer ids too";
            self.note(severity, format!("The link will expire the transactional ids {ids} here, {cause}. {remedy}"));
        }
    }

    /// Without these topics the link would have no coordinator.
    fn check_internal_topics(&mut self) {
        let (image, internal) = (self.source.context.image(), self.source.context.broker.settings.internal_topics);
        let brokers = image.brokers.iter().count();
        let needs = [
            (TRANSACTION_STATE_TOPIC, "transaction.state.log", internal.transactions_replication_factor),
            (GROUP_METADATA_TOPIC, "offsets.topic", internal.offsets_replication_factor),
        ];

        for (topic, key, factor) in needs {
            if image.topics.by_name(topic).is_none() && usize::try_from(factor).is_ok_and(|factor| factor > brokers) {
                let text = format!("A link needs {topic}, which is to have {factor} replicas on {brokers} brokers.");
                self.note(Severity::Error, format!("{text} Add brokers, or lower {key}.replication.factor."));
            }
        }
    }

    fn check_names(&mut self, reading: &SourceReading) {
        let image = self.source.context.image();
        let link = Some(&self.source.name).filter(|name| image.operations.link(name).is_some());
        let mut obstacles: BTreeMap<&str, Vec<&String>> = BTreeMap::new();
        for (name, found) in &reading.topics {
            let is_own = image.linked_topic_by_name(name).is_some_and(|(_, linked)| Some(&linked.link) == link);
            if let Some(reason) = obstacle_to_mirror(&image, name, found).filter(|_| !is_own) {
                obstacles.entry(reason).or_default().push(name);
            }
        }
        for (reason, names) in obstacles {
            self.note(Severity::Warning, format!("The link will not mirror {}: {reason}.", some_of(names)));
        }

        self.result.topics = reading.topics.len();
        self.result.partitions = reading.topics.values().map(|topic| topic.partitions.len()).sum();
        self.result.groups =
            reading.groups.values().filter(|it| it.offsets.keys().any(|it| reading.topics.contains_key(it))).count();
        if reading.topics.is_empty() {
            self.note(Severity::Warning, "No topic that the link may describe matches its patterns.".to_owned());
        }
        if self.result.partitions > PARTITIONS_MAX || self.result.groups > GROUPS_MAX {
            let text = format!("A link can have {PARTITIONS_MAX} partitions and {GROUPS_MAX} groups. Exclude some.");
            self.note(Severity::Error, text);
        }
    }

    /// The link takes every name that begins with two underscores for an internal topic's, but a user may have chosen it.
    async fn check_underscores(&mut self, settings: &LinkSettings, reading: &SourceReading) -> Result<(), String> {
        let (_, cluster) = self.source.metadata(Topics::All, Some(&reading.cluster_id)).await?;
        let selection = Selection::of(&settings.topics);
        let names = cluster.topics.iter().filter(|topic| !topic.is_internal).map(|topic| &topic.name);

        let left_out = some_of(names.filter(|name| !selection.has_topic(name) && selection.matches(name)));
        if !left_out.is_empty() {
            let reason = "names that begin with two underscores are taken for internal topics";
            self.note(Severity::Warning, format!("The link will not mirror {left_out}: {reason}."));
        }
        Ok(())
    }

    async fn check_configs(&mut self, reading: &SourceReading) -> Result<(), String> {
        let configs = self.source.topic_configs(&reading.topics.keys().collect::<Vec<_>>()).await?;
        let refused = some_of(configs.iter().filter(|(_, configs)| configs.is_err()).map(|(name, _)| name));
        if !refused.is_empty() {
            self.note(
                Severity::Error,
                format!("The source does not tell the configs of {refused}. Give the link DescribeConfigs on them."),
            );
        }

        if configs.values().flatten().any(|it| catalog::tombstone_lifetime_ms(it).is_some()) {
            let text = "The source can remove tombstones and abort markers during the first copy of a compacted topic. So \
                        most of those are promoted only after `ottla link verify --deep`.";
            self.note(Severity::Info, text.to_owned());
        }

        let forgets_soon =
            |configs| catalog::tombstone_lifetime_ms(configs).is_some_and(|ms| ms < COMPACTED_LAG_MS_MIN);
        let hasty = some_of(configs.iter().filter(|(_, it)| it.as_ref().is_ok_and(forgets_soon)).map(|(name, _)| name));
        if !hasty.is_empty() {
            let text = format!(
                "The source keeps the tombstones of {hasty} for less than a minute, so a mirror may miss some."
            );
            self.note(Severity::Warning, format!("{text} Raise delete.retention.ms there."));
        }
        Ok(())
    }

    /// The source's sizes leave out what is in its bucket, and a mirror is tiered only by a local config.
    async fn check_tiering(&mut self, settings: &LinkSettings, reading: &SourceReading) -> Result<(), String> {
        let tiered = some_of(self.source.tiered_topics(&reading.topics.keys().collect::<Vec<_>>()).await?);
        if !tiered.is_empty() && !settings.topic_configs.contains_key(catalog::TIERING_KEY) {
            let text = format!(
                "The mirrors would have all records on disk, although the source tiers these topics: {tiered}."
            );
            self.note(Severity::Warning, format!("{text} Add --set {}=true.", catalog::TIERING_KEY));
        }
        Ok(())
    }

    /// Fetches the first batch of one partition of each topic, if possible of one with records. That shows the
    /// permission and the oldest format.
    async fn check_records(&mut self, reading: &SourceReading) -> Result<(), String> {
        let (client, cluster) = self.source.metadata(Topics::All, Some(&reading.cluster_id)).await?;
        let first_of = |topic: &'_ client::Topic| {
            let found = reading.topics.get(&topic.name)?;
            let ends_of = |index: i32| *found.partitions.get(usize::try_from(index).ok()?)?;
            let partitions = topic.partitions.iter().filter_map(|it| Some((it.clone(), ends_of(it.index)?)));
            partitions.min_by_key(|(_, ends)| ends.log_start == ends.high_watermark)
        };
        let firsts: Vec<_> =
            cluster.topics.iter().filter_map(|it| Some((&it.name, first_of(it)?))).take(FETCHED_TOPICS_MAX).collect();

        let (mut denied, mut old) = (Vec::new(), Vec::new());
        for firsts in firsts.chunks(CONCURRENT_FETCHES_MAX) {
            let fetches = firsts.iter().map(|(name, (partition, ends))| -> BoxedFuture<'_, Result<_, CallError>> {
                let position =
                    SourcePosition { topic: name, index: partition.index, leader_epoch: partition.leader_epoch };
                let client = &client;
                Box::pin(async move {
                    let connection = client.broker(partition.leader, Purpose::Fetch).await?;
                    batch_reads::fetch(&connection, position, ends.log_start, Extent::OneBatch, Duration::ZERO).await
                })
            });

            let is_old =
                |part: &bytes::Bytes| matches!(BatchView::parse(part), Err(BatchError::UnsupportedMagic { .. }));
            for ((name, _), outcome) in firsts.iter().zip(concurrently(fetches).await) {
                match outcome {
                    Ok(Ok(read)) if read.parts.iter().any(is_old) => old.push(*name),
                    Ok(Err(code)) if code == ErrorCode::TopicAuthorizationFailed.code() => denied.push(*name),
                    _ => {}
                }
            }
        }

        if !denied.is_empty() {
            self.note(
                Severity::Error,
                format!("The link may not read {}. Give it Read on them at the source.", some_of(denied)),
            );
        }
        if !old.is_empty() {
            let text = format!("{} begin with Kafka's format v0 or v1, at which a mirror stops.", some_of(old));
            self.note(Severity::Warning, format!("{text} `ottla link repair` then skips those messages."));
        }
        Ok(())
    }

    /// A hosted registry has no topic, so nothing shows which ids it has given out. The registry here must have none of them.
    async fn check_hosted_registry(&mut self, settings: &LinkSettings, source: &SourceCluster) -> Result<(), String> {
        let (image, topic) = (self.source.context.image(), self.source.context.config.registry_topic.clone());
        let is_new = image.operations.link(&self.source.name).is_none();
        if !is_new || source.is_atomic || !self.source.lacks_schemas(source).await? {
            return Ok(());
        }

        self.result.source = Some(SourceCluster { schema_id_floor: RECOVERY_ID_GAP, ..source.clone() });
        let text = format!(
            "New schemas here will get ids above {RECOVERY_ID_GAP}, since the source may use a hosted registry."
        );
        self.note(Severity::Info, text);

        if image.topics.by_name(&topic).is_some() && !settings.has_own_schemas {
            let text = format!(
                "The registry here has schemas, and the source has none in {topic}. If it uses a hosted registry, its records may \
                 be decoded here with other schemas of the same ids. Add --own-schemas if it uses none, if `ottla schema copy` has \
                 copied them, or if its records are not decoded with this registry."
            );
            self.note(Severity::Error, text);
        }
        Ok(())
    }

    async fn check_acls(&mut self, settings: &LinkSettings) {
        let own =
            "The link copies no users, quotas, ACLs of the cluster resource, or IAM and RBAC rules. Create them here.";
        self.note(Severity::Info, own.to_owned());
        if !settings.copies_acls {
            return self.note(
                Severity::Info,
                "Without --acls the link copies no ACLs of topics and groups either.".to_owned(),
            );
        }

        let local = catalog::local_acls(&self.source.context.image());
        let wanted = match self.source.acls().await {
            Ok(wanted) => wanted,
            Err(reason) => return self.note(Severity::Error, format!("The link cannot copy the ACLs: {reason}.")),
        };
        self.note(Severity::Info, format!("The link will create {} ACLs.", wanted.difference(&local).count()));

        let deleted = local.difference(&wanted).filter(|_| !wanted.is_empty());
        let (denying, allowing): (Vec<_>, Vec<_>) =
            deleted.partition(|acl| acl.permission_type == Permission::Deny.code());
        for (kind, acls) in
            [("DENY ACLs", denying), ("ACLs", allowing)].into_iter().filter(|(_, acls)| !acls.is_empty())
        {
            let names = some_of(acls.into_iter().map(catalog::acl_name));
            self.note(
                Severity::Warning,
                format!("The link will delete the {kind} that only this cluster has: {names}."),
            );
        }
    }

    /// A connection carries at most one send buffer in each round trip. The source need not tell its size.
    async fn check_send_buffer(&mut self, client: &Client, cluster: &Cluster) -> Option<()> {
        const KEY: &str = "socket.send.buffer.bytes";
        let (context, broker) = (self.source.context.clone(), cluster.brokers.keys().next()?);
        let resource = DescribeConfigsResource {
            resource_type: Resource::BROKER_TYPE,
            resource_name: broker.to_string(),
            configuration_keys: Some(vec![KEY.to_owned()]),
            ..Default::default()
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let connection = client.broker(*broker, Purpose::General).await.ok()?;

        let (mut round_trip, mut buffer_bytes) = (Duration::MAX, None);
        for _ in 0..3 {
            let sent_at = context.now();
            let response = connection.call_within(&request, 1..=4, REQUEST_TIMEOUT).await.ok()?;
            round_trip = round_trip.min(context.now().since(sent_at));
            buffer_bytes =
                response.results.first()?.configs.iter().find(|it| it.name == KEY)?.value.as_ref()?.parse::<u32>().ok();
        }

        let rate = f64::from(buffer_bytes?) / round_trip.as_secs_f64();
        if rate < SLOW_BYTES_PER_SECOND {
            let text = format!(
                "With a round trip of {} ms, the source's {KEY} limits a connection to {:.1} MiB/s. Set it to -1 there.",
                round_trip.as_millis(),
                rate / f64::from(1 << 20)
            );
            self.note(Severity::Warning, text);
        }
        Some(())
    }
}

pub(crate) async fn describe_promoted_side(context: &Arc<Context>, name: &str) -> Result<PromotedSide, String> {
    let source = Source::new(context.clone(), name);
    let mut query = TakeRecoveryPoint { name: name.to_owned(), ..TakeRecoveryPoint::default() };
    let probe = source.ask(&query).await?.map_err(|failure| failure.message)?;

    // The other cluster may have deleted its link after the promotion, and its topics still know their offsets.
    let own_id = &context.broker.cluster_id;
    let settings = match (probe.link, context.image().operations.link(name)) {
        (Some(link), _) if link.source.as_ref().is_none_or(|source| source.id != *own_id) => {
            return Err(format!(
                "the other cluster's link {name} has mirrored another cluster than this one; if this one is new, delete that \
                 link, and run `ottla link create {name}` here"
            ));
        }
        (Some(link), _) if link.phase != Phase::Promoted => {
            return Err(format!(
                "the other cluster's link {name} is {}; promote it or fail it over first",
                link.phase.name()
            ));
        }
        (Some(link), _) | (None, Some(link)) => link.settings,
        (None, None) => {
            return Err(format!("neither cluster has a link {name}; name its topics with `ottla link demote`"));
        }
    };

    (query.topics, query.groups) = (settings.topics.clone(), settings.groups.clone());
    let reading = source.ask(&query).await?.map_err(|failure| failure.message)?;
    check_nothing_hidden(&source, &settings, &reading).await?;
    let has_own_promotion = context.image().topics_of_link(name).any(|(_, linked)| linked.promotion.is_some());
    let was_never_promoted = reading.link.is_none() && reading.topics.values().all(|it| it.promotion.is_none());
    if was_never_promoted && !has_own_promotion {
        return Err(format!("the other cluster has no link {name}, and has promoted none of its topics"));
    }
    if was_never_promoted || promotion_order(&context.image(), &reading).is_some_and(Ordering::is_gt) {
        return Err(format!(
            "this cluster was promoted after the other one, and has the current records; run `ottla link reverse {name}` on the other cluster"
        ));
    }

    let promoted = reading.topics.iter().filter_map(|(name, topic)| Some((name, topic, topic.promoted_ms?)));
    let (image, broker) = (context.image(), &context.broker);
    let topics = promoted.map(|(name, topic, promoted_ms)| {
        let local_id = image.topics.by_name(name).map(|it| it.id.to_string());
        let config = image.topic_config(name, broker.node_id, broker.replicas.broker_configs());
        let is_compacted_only_here =
            config.cleanup.compact && topic.partitions.iter().flatten().all(|it| it.compacted_end.is_none());
        let needs_new_copy = is_compacted_only_here
            || is_replaced(topic.mirrored_id.as_ref(), local_id.as_ref())
            || topic.promotion.is_some_and(|promotion| promotion.had_stopped);

        Ok(PromotedTopic {
            name: name.clone(),
            id: topic.id.clone(),
            leader_epoch: topic.partitions.iter().flatten().map(|it| it.leader_epoch).max().unwrap_or(0),
            promotion_epoch: topic.promotion.map_or(0, |promotion| promotion.epoch),
            is_failover: topic.promotion.is_some_and(|promotion| promotion.is_failover),
            needs_new_copy,
            is_unverified: topic.is_unverified,
            mirrored_epochs: topic.mirrored_epochs.clone(),
            has_retention: config.cleanup.delete && (config.retention_ms.is_some() || config.retention_bytes.is_some()),
            promoted_ms,
            is_limited: *name != context.config.registry_topic,
            partitions: promotion_offsets(topic)
                .ok_or_else(|| format!("a partition of {name} has no leader at the other cluster"))?,
        })
    });

    let is_linked =
        |offsets: &private_api::links::GroupOffsets| offsets.keys().any(|it| reading.topics.contains_key(it));
    Ok(PromotedSide {
        topics: topics.collect::<Result<_, String>>()?,
        groups: reading.groups.iter().filter(|(_, it)| is_linked(&it.offsets)).map(|(id, _)| id.clone()).collect(),
        source: atomic_source(&reading),
        settings,
    })
}

fn atomic_source(reading: &SourceReading) -> SourceCluster {
    SourceCluster {
        id: reading.cluster_id.clone(),
        is_atomic: true,
        producer_id_ceiling: reading.producer_id_ceiling,
        shared_producer_ids_end: reading.shared_producer_ids_end,
        schema_id_floor: reading.schema_id_floor,
        lacks_delete_horizons: false,
    }
}

/// A topic that the other cluster hides from the link would pass for one that it has not promoted.
async fn check_nothing_hidden(source: &Source, settings: &LinkSettings, reading: &SourceReading) -> Result<(), String> {
    let (image, selection) = (source.context.image(), Selection::of(&settings.topics));
    let missing =
        image.topics.iter().filter(|it| selection.has_topic(&it.name) && !reading.topics.contains_key(&*it.name));
    let hidden =
        source.hidden_among(missing.map(|topic| topic.name.to_string()).collect(), &reading.cluster_id).await?;
    match hidden.is_empty() {
        true => Ok(()),
        false => Err(format!(
            "the other cluster hides {} from the link; give it Read and DescribeConfigs there",
            some_of(hidden)
        )),
    }
}

/// A partition that was added after the promotion has only records of its own cluster.
fn promotion_offsets(topic: &SourceTopic) -> Option<Vec<(i64, i64)>> {
    topic
        .partitions
        .iter()
        .map(|partition| partition.map(|it| (it.log_start, it.promotion_offset.unwrap_or(0))))
        .collect()
}
