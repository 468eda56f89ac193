//! Applies metadata updates to this broker's replicas: creates, configures and deletes them, and makes them leaders or
//! followers.
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use metadata::configs::{Durability, TopicConfig};
use metadata::record_restores::RecordRestore;
use metadata::{Image, MissingReplica, Resource, Topic, Update};
use protocol::Uuid;
use record::{BrokerId, Offset, TopicPartition};
use storage::{CreateError, Log, LogConfig, LogDir};
use tier::format::Purpose;

use super::Replicas;
use super::deleted_logs::delete_or_keep;
use super::link_truncations::truncation_order;
use crate::catch_up::{self, Side};
use crate::fetcher::{ClusterView, Standing};
use crate::live_brokers::LiveBrokers;
use crate::log_dir_placement::{MissingLog, ReplicaPlace};
use crate::partition::{Leadership, Location, Partition, link_rules};
use crate::topic_config::TopicConfigs;
use crate::waiting_strays::{Origin, WaitingStray, has_witnessed_removal};
use crate::{damaged_replicas, stray_logs, topic_config};

impl Replicas {
    /// Applies a metadata update to the local replicas, without blocking. Only a change of the brokers, or of the
    /// defaults of topic configs, touches replicas that the delta does not name.
    pub fn apply(&self, update: &Update) {
        let Update { image, delta } = update;
        let _configuring = self.configuring.lock();
        let before = self.image.swap(image.clone());
        let (is_open, is_finished) = (image.is_takeover_open(), image.operations.is_takeover_finished());
        let have_features_changed = delta.features || is_open != before.is_takeover_open();
        if !delta.brokers.is_empty() || have_features_changed {
            self.brokers_changed(image, have_features_changed);
        }
        if !delta.configs.is_empty() {
            self.limits.configure(image, self.node_id);
            self.fetchers.configure(image);
        }
        for directory in self.directories().online() {
            // The metadata of an adopted node may not have its registration yet.
            directory.set_takeover_open(is_open || directory.properties().is_takeover && !is_finished);
        }
        // This comes before any new leadership, which must not accept a single append of the former writer.
        self.note_registry_owner(&before, image);
        for topic in &delta.topics_deleted {
            self.note_deletion(image, &topic.name, topic.id);
            self.delete_topic(topic, !delta.topics_missing.contains(&topic.id));
        }
        self.note_applied(update);
        let earlier_defaults = self.deletion_hold.configs();
        self.deletion_hold.update(&before, update);
        let defaults = self.deletion_hold.configs();
        let mut configs = TopicConfigs::new(image, self.node_id, &defaults);
        let earlier = TopicConfigs::new(&before, self.node_id, &earlier_defaults);
        // Configs come first, so that a replica that this update creates is configured only once.
        let has_hold_changed = !Arc::ptr_eq(&earlier_defaults, &defaults);
        let reconfigured = self.reconfigured_topics(update, earlier, &mut configs, has_hold_changed);
        for name in reconfigured {
            self.configure_topic(update, &name, configs.of(&name));
        }
        for &(topic_id, index) in &delta.partitions {
            let topic = image.topics.by_id(topic_id).expect("a delta names partitions of topics that exist");
            self.partition_changed(&before, image, topic, index, configs.of(&topic.name));
        }
        self.new_leaderships.announce();
        self.expects_logs.store(false, Ordering::Release);
        // A lost log of a leaderless partition gets its placeholder only with a later update.
        if self.not_found.lock().is_empty() {
            self.directories().online().for_each(LogDir::note_logs_accounted_for);
        }
        self.load_reporter.start();
        if !delta.configs.is_empty() {
            self.moves.configure(image, self.node_id, self.env.clock.now());
        }
        self.resume_moves(image);
    }

    /// A delta does not name a change of the owner, so the images are compared.
    fn note_registry_owner(&self, before: &Image, image: &Image) {
        let owner = image.operations.registry_owner();
        if owner == before.operations.registry_owner() {
            return;
        }
        for topic in [before.registry_topic(), image.registry_topic()].into_iter().flatten() {
            for partition in self.partitions(&topic.name) {
                partition.set_owned_by_registry(owner == Some(partition.topic_id()));
            }
        }
    }

    fn brokers_changed(&self, image: &Image, have_features_changed: bool) {
        let disks = self.placement.failing_disks().clone();
        let brokers = Arc::new(LiveBrokers::of(image, &self.settings.inter_broker_listener).with_disks(disks));
        self.load_reporter.set_fenced(image.brokers.iter().filter(|broker| broker.fenced).map(|broker| broker.id));
        // Most changes of a registration, such as new journal positions, mean nothing to the replicas.
        if !have_features_changed && brokers.has_same_brokers(&self.brokers.load()) {
            return;
        }
        let before = self.brokers.swap(brokers.clone());
        if image.brokers.iter().any(|broker| broker.is_active() && !before.is_active(broker.id)) {
            self.new_leaderships.note_activation();
        }
        self.fetchers.cluster_changed(ClusterView { brokers, metadata_version: image.metadata_version() });
        self.check_followers();
    }

    fn partition_changed(&self, before: &Image, image: &Image, topic: &Topic, index: i32, config: &TopicConfig) {
        let (id, Some(wanted)) = ((topic.id, index), topic.partitions.find(index)) else { return };
        self.strays.partition_changed(id, wanted, || self.served(id).is_some());
        if wanted.replicas.contains(&self.node_id) {
            return self.apply_partition(image, topic, index, config);
        }
        let Some(partition) = self.take_replica(topic, index) else { return };
        self.stop(&partition);

        let is_witnessed = !self.strays.forget_restored(id) && has_witnessed_removal(before, image, id, self.node_id);
        let was_adding = |broker: &BrokerId| before.topics.partition(id).is_some_and(|it| it.adding.contains(broker));
        let origin = Origin::Reassignment { is_witnessed, added: wanted.isr.iter().copied().rfind(was_adding) };
        let location = Location { directory: partition.directory(), log: partition.log() };
        self.strays.add(WaitingStray::new(location, origin, partition.matched_epoch()), wanted);
    }

    /// Removes a replica that was reassigned to other brokers or is corrupt from the served ones.
    fn take_replica(&self, topic: &Topic, index: i32) -> Option<Arc<Partition>> {
        self.not_found.lock().remove(&(topic.id, index));
        let mut topics = self.topics.write();
        let partitions = topics.get_mut(&topic.name)?;
        let partition = partitions.get(&index).filter(|partition| partition.topic_id() == topic.id)?.clone();
        partitions.remove(&index);
        if partitions.is_empty() {
            topics.remove(&topic.name);
            self.traffic.forget(&topic.name);
        }
        Some(partition)
    }

    fn stop(&self, partition: &Arc<Partition>) {
        self.fetchers.forget(partition);
        self.load_reporter.forget(partition);
        partition.follow(None, partition.leader_epoch());
        partition.stop_moves();
    }

    /// Stops the replica and gives its log up. With a `reason_to_keep`, the log stays on disk as a stray log.
    fn delete(&self, partition: &Arc<Partition>, reason_to_keep: Option<&str>) {
        self.stop(partition);
        match reason_to_keep {
            Some(reason) => stray_logs::keep(&partition.directory(), &partition.log(), reason),
            None => self.retire_log(&self.image(), &partition.directory(), &partition.log()),
        }
    }

    /// Removes a topic that is no longer in the metadata. Its logs are deleted only if the metadata proves that the
    /// topic was deleted.
    fn delete_topic(&self, topic: &Topic, is_proven: bool) {
        // The replicas come first, since their moves between log directories leave strays.
        self.delete_replicas(topic, is_proven);
        for directory in self.directories().online().filter(|_| is_proven) {
            let strays =
                directory.strays().into_iter().filter(|log| log.topic_id() == topic.id && !self.is_deleted_log(log));
            strays.for_each(|log| delete_or_keep(&self.image(), directory, &log));
        }
        self.strays.forget_topic(topic.id);
    }

    fn delete_replicas(&self, topic: &Topic, is_proven: bool) {
        self.not_found.lock().retain(|(topic_id, _)| *topic_id != topic.id);
        let mut topics = self.topics.write();
        // The topic may have been recreated under the same name.
        let is_this = |partition: &Arc<Partition>| partition.topic_id() == topic.id;
        let Some(partitions) = topics.get(&topic.name).filter(|partitions| partitions.values().all(is_this)) else {
            return;
        };
        let partitions: Vec<Arc<Partition>> = partitions.values().cloned().collect();
        topics.remove(&topic.name);
        drop(topics);
        self.traffic.forget(&topic.name);
        let reason_to_keep = (!is_proven).then(|| MissingReplica::Topic.reason());
        partitions.iter().for_each(|partition| self.delete(partition, reason_to_keep));
    }

    pub(super) fn apply_partition(&self, image: &Image, topic: &Topic, index: i32, config: &TopicConfig) {
        // Metadata recovered from an older copy may lack a local partition. The next startup keeps its log as a stray.
        let Some(wanted) = topic.partitions.find(index) else { return };
        let Some(partition) = self.replica(topic, index, wanted, config) else { return };
        // Being in the ISR of a leaderless partition proves nothing: without the ELR feature, the last ISR member stays
        // in the ISR across restarts.
        if wanted.isr.contains(&self.node_id) && wanted.leader.or(partition.leader(self.node_id).0).is_some() {
            partition.note_in_isr();
        }
        self.has_had_relaxed_logs.fetch_or(config.durability == Durability::Relaxed, Ordering::Relaxed);
        partition.set_restoring(restore_of(image, topic).is_some_and(|restore| restore.copy.is_none()));
        partition.note_elections(wanted, self.node_id);
        partition.note_last_restore(image.operations.epoch_after_restore((topic.id, index)));
        let now = self.env.clock.now();
        self.load_reporter.track(&partition, wanted, self.node_id, now);
        let linked = image.operations.linked_topic(topic.id);
        partition.set_link(linked.as_ref());

        // A leader that has yet to truncate its log for a link follows nobody.
        let is_stale = linked.is_some() && partition.log().missed_truncation().is_some();
        let has_order = || {
            linked.is_some_and(|linked| truncation_order(image, &linked, (topic.id, index)).is_some())
                && !partition.is_truncated_for(wanted.leader_epoch)
                && partition.led_epoch() != Some(wanted.leader_epoch)
        };
        let awaits_truncation = wanted.leader == Some(self.node_id) && (is_stale || has_order());
        match wanted.leader.filter(|_| !self.is_replaced.load(Ordering::Relaxed) && !awaits_truncation) {
            Some(leader) if leader == self.node_id => {
                self.fetchers.forget(&partition);
                partition.note_match(wanted.leader_epoch);
                partition.set_leader_throttled(catch_up::is_listed(image, Side::Leader, &topic.name, index, leader));
                let is_new = partition.leader(leader) != (Some(leader), wanted.leader_epoch);
                if is_new {
                    self.abort_skipped_transactions(image, &partition);
                }
                partition.lead(&self.leadership_in(wanted, config, now));
                if is_new {
                    self.new_leaderships.add(&partition, wanted.isr.iter().copied().filter(|id| *id != leader), now);
                    if let Some(purpose) = self.purpose_of(&topic.name, config) {
                        self.seek_lost_markers(&partition, wanted, purpose);
                    }
                }
            }
            leader => {
                partition.follow(leader, wanted.leader_epoch);
                partition.set_follower_in_isr(wanted.isr.contains(&self.node_id));
                match leader {
                    Some(leader) => {
                        let standing =
                            Standing::of(image, topic, index, wanted, self.node_id, config.min_insync_replicas);
                        self.fetchers.follow(&partition, leader, wanted.leader_epoch, standing);
                    }
                    None => self.fetchers.forget(&partition),
                }
            }
        }
        if is_stale {
            self.missed_truncations.push(&partition);
        }
    }

    /// The leadership that the current metadata gives this replica, if any.
    pub(crate) fn leadership(&self, partition: &Partition) -> Option<Leadership> {
        let (image, name) = (self.image(), partition.name());
        let wanted = image.topics.by_id(partition.topic_id())?.partitions.find(name.partition)?;
        let config = image.topic_config(&name.topic, self.node_id, &self.broker_configs);
        (wanted.leader == Some(self.node_id)).then(|| self.leadership_in(wanted, &config, self.env.clock.now()))
    }

    fn leadership_in(&self, wanted: &Arc<metadata::Partition>, config: &TopicConfig, now: env::Instant) -> Leadership {
        Leadership {
            node: self.node_id,
            assignment: wanted.clone(),
            in_sync_min: config.min_insync_replicas as usize,
            lag_max: self.settings.lag_max,
            brokers: self.brokers.load_full(),
            now,
        }
    }

    /// Returns the local replica, after finding or creating its log if necessary.
    fn replica(
        &self,
        topic: &Topic,
        index: i32,
        wanted: &metadata::Partition,
        config: &TopicConfig,
    ) -> Option<Arc<Partition>> {
        if let Some(partition) = self.partition(&topic.name, index)
            && partition.topic_id() == topic.id
        {
            if damaged_replicas::is_given_up(&partition, wanted, self.node_id)
                && self.replaced.has_room_for((topic.id, index))
            {
                self.take_replica(topic, index);
                self.stop(&partition);
                self.replaced.add(partition.location(), partition.matched_epoch());
                // A newer log hides a stray only within its directory.
                self.placement.prefer(partition.name().clone(), &partition.directory());
                return self.replica(topic, index, wanted, config);
            }
            if wanted.directory_of(self.node_id) == Some(metadata::directory_id::LOST) {
                self.has_lost_replicas.store(true, Ordering::Release);
            }
            if let Some(assigned) = wanted.directory_of(self.node_id)
                && partition.note_assigned_directory(assigned, &self.placement)
            {
                partition.log().configure(self.log_config(topic, partition.name(), config));
            }
            return Some(partition);
        }
        let name = TopicPartition::new(topic.name.clone(), index);
        let log_config = self.log_config(topic, &name, config);
        let is_first = self.expects_logs.load(Ordering::Relaxed);
        let was_there = is_first || self.not_found.lock().contains(&(topic.id, index));
        let assigned = wanted.directory_of(self.node_id)?;
        // The bucket's records need a log before the election, unless the replica's own may be in an offline directory.
        let takes_from_bucket = || {
            self.purpose_of(&topic.name, config).is_some()
                && self.describe_missing((topic.id, index), assigned).is_some()
        };
        let missing = match (wanted.leader, was_there) {
            (None, _) if takes_from_bucket() => MissingLog::Create,
            (None, _) => MissingLog::Skip,
            (Some(_), true) => MissingLog::Expected,
            (Some(_), false) => MissingLog::Create,
        };
        let is_gone = self.placement.is_gone(assigned);
        let is_incoming = wanted.adding.contains(&self.node_id);
        let choose = || is_incoming.then(|| self.placement.for_incoming((topic.id, index), &self.load_reporter))?;
        let place = self.placement.place(&name, topic.id, assigned, missing, choose);
        let is_new_copy = is_incoming && matches!(place, ReplicaPlace::New(_));

        // A forgotten reassignment may have moved the log away. An empty log in the ISR would hide that.
        let may_have_gone_back = was_there && self.rollback.needs_comparison();
        let may_have_moved = may_have_gone_back && wanted.leader.is_some() && wanted.isr.contains(&self.node_id);
        let is_lost = |directory: &LogDir| may_have_moved || was_there && directory.may_lack_logs();

        let (directory, log) = match place {
            ReplicaPlace::Here(directory, log) => {
                // The broker's file may have a new retention.
                if self.purpose_of(&topic.name, config) == Some(Purpose::Backup) {
                    self.defer_retention(&log);
                }
                log.configure(log_config);
                (directory, log)
            }
            ReplicaPlace::New(directory) => {
                match Self::create_log(is_lost(&directory), &directory, name, topic, log_config) {
                    Ok(log) => (directory, log),
                    // The log directory is closing for a shutdown, or has failed and has already logged the failure.
                    Err(CreateError::Offline) => return None,
                    Err(error) => {
                        tracing::error!(topic = %topic.name, index, ?error, "a log could not be created");
                        return None;
                    }
                }
            }
            ReplicaPlace::Nowhere => {
                if is_first {
                    self.not_found.lock().insert((topic.id, index));
                }
                tracing::debug!(topic = %topic.name, index, "the replica is not served: its log directory is offline");
                return None;
            }
        };
        let partition =
            Partition::new(directory, log, self.rules.of(config), self.permits.clone(), self.traffic.of(&topic.name));
        partition.set_demands_schemas(config.schema_validation.is_some());
        partition.set_owned_by_registry(self.image.load().operations.registry_owner() == Some(topic.id));
        partition.is_new_copy.store(is_new_copy, Ordering::Relaxed);
        if may_have_gone_back {
            self.rollback.protect(&partition);
        }
        self.lag_checks.attach(&partition);
        if let Some(tier) = self.tier() {
            partition.set_tier(tier);
        }
        partition.note_assigned_directory(assigned, &self.placement);
        if is_gone {
            tracing::warn!(
                partition = %partition.name(), directory = %partition.directory().path().display(),
                "the log directory of this replica is gone; refetching it from the leader"
            );
            let (assignments, replica) = (self.placement.assignments().clone(), (topic.id, index));
            let directory = Uuid(partition.directory().id().0);
            partition.begin_copy_again(Box::new(move || assignments.tell(replica, directory)));
        }
        #[cfg(feature = "mutants")]
        partition.watermark_over_received.store(self.watermark_over_received, std::sync::atomic::Ordering::Relaxed);
        self.not_found.lock().remove(&(topic.id, index));
        let mut topics = self.topics.write();
        topics.entry(topic.name.clone()).or_default().insert(index, partition.clone());
        Some(partition)
    }

    /// Applies a hold that has begun outside of a metadata update.
    pub(crate) fn configure_logs_again(&self, topic: &Topic) {
        let _configuring = self.configuring.lock();
        self.deletion_hold.mark_changed();
        let config = self.image().topic_config(&topic.name, self.node_id, &self.defaults_of_logs());
        for partition in self.partitions(&topic.name) {
            partition.log().configure(self.log_config(topic, partition.name(), &config));
        }
    }

    fn log_config(&self, topic: &Topic, name: &TopicPartition, config: &TopicConfig) -> LogConfig {
        let image = self.image();
        let mut config = topic_config::log_config_of(name, &self.rollback.restrict(topic.id, config));
        config.renamed_at = image.operations.renamed_at((topic.id, name.partition));
        config.link = image.operations.linked_topic(topic.id).map(|linked| {
            let past = image.operations.past_link_truncations((topic.id, name.partition));
            Box::new(link_rules(&linked, name.partition, &past))
        });
        match restore_of(&image, topic).is_some() {
            true => LogConfig { retention_ms: -1, retention_bytes: -1, ..config },
            false => config,
        }
    }

    fn create_log(
        is_lost: bool,
        directory: &LogDir,
        name: TopicPartition,
        topic: &Topic,
        config: LogConfig,
    ) -> Result<Arc<Log>, CreateError> {
        match is_lost {
            true => directory.create_lost_log(name, topic.id, config, None),
            false => directory.create_log(name, topic.id, config, None),
        }
    }

    /// The topics whose own configs have changed, and those here that inherit a changed config of this broker.
    fn reconfigured_topics(
        &self,
        update: &Update,
        mut earlier: TopicConfigs,
        configs: &mut TopicConfigs,
        has_hold_changed: bool,
    ) -> BTreeSet<Arc<str>> {
        let (mut names, mut has_new_defaults) = (BTreeSet::new(), has_hold_changed);
        for resource in &update.delta.configs {
            match resource {
                Resource::Topic(name) => _ = names.insert(name.clone()),
                Resource::Broker(id) => has_new_defaults |= *id == self.node_id,
                Resource::BrokerDefault => has_new_defaults = true,
                Resource::ClientMetrics(_) | Resource::Group(_) => {}
            }
        }
        if has_new_defaults {
            names.extend(self.topics().into_iter().filter(|name| earlier.of(name) != configs.of(name)));
        }
        names
    }

    /// The tiering task prolongs this until the log's backup has the records.
    fn defer_retention(&self, log: &Log) {
        if let Some(tier) = self.tier() {
            log.defer_retention(Offset::ZERO, tier.settings().task_interval.saturating_mul(2));
        }
    }

    fn configure_topic(&self, Update { image, delta }: &Update, name: &str, config: &TopicConfig) {
        let Some(topic) = image.topics.by_name(name) else { return };
        for partition in self.partitions(name) {
            partition.set_rules(self.rules.of(config));
            partition.set_demands_schemas(config.schema_validation.is_some());
            let (log, log_config) = (partition.log(), self.log_config(topic, partition.name(), config));
            if log.is_compacted_with_other_retention(&log_config) {
                self.defer_retention(&log);
            }
            log.configure(log_config);

            let index = partition.name().partition;
            if !delta.partitions.contains(&(topic.id, index)) {
                self.apply_partition(image, topic, index, config);
            }
        }
        // A leaderless replica gets its log once the bucket takes part in its election.
        if self.purpose_of(name, config).is_some() {
            for (index, wanted) in topic.partitions.iter().filter(|(_, wanted)| wanted.leader.is_none()) {
                if wanted.replicas.contains(&self.node_id) && self.partition(name, index).is_none() {
                    self.apply_partition(image, topic, index, config);
                }
            }
        }
    }
}

/// This is asked for every partition, so it formats no key unless a restore runs.
fn restore_of(image: &Image, topic: &Topic) -> Option<RecordRestore> {
    image.operations.restoring_topics().next().and_then(|_| image.operations.record_restore(topic.id))
}
