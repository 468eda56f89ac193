//! All replicas on this broker, like Kafka's `ReplicaManager`. The caller passes the metadata updates in.
pub(crate) mod deleted_logs;
pub(crate) mod link_truncations;
mod metadata_updates;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use env::sync::{Mutex, RwLock};
use env::{Env, Instant};
use metadata::Image;
use metadata::configs::BrokerConfigs;
use metadata::load_report::LoadReport;
use record::{BrokerId, LeaderEpoch};
use rustc_hash::FxHashMap;
use storage::{LogDir, LogDirs};
use tier::Tier;

use crate::alter_partition::{self, Controller, IsrChanges, PartitionQueue};
use crate::batch_validation::DecompressionPermits;
use crate::bucket_election::BucketElections;
use crate::catch_up::ReplicationLimits;
use crate::confirmation;
use crate::damaged_replicas;
use crate::deletion_hold::DeletionHold;
use crate::directory_moves::Moves;
use crate::fetcher::{FetchSettings, Fetchers};
use crate::future_replica::MoveError;
use crate::lag_checks::LagChecks;
use crate::leader::{FollowerFetch, LagMax};
use crate::live_brokers::LiveBrokers;
use crate::load_reporter::LoadReporter;
use crate::log_dir_placement::{Placement, Replica};
use crate::metadata_rollback::RollbackGuard;
use crate::misplaced_logs;
use crate::new_leaderships::NewLeaderships;
use crate::partition::{FetchEffects, Location, Partition};
use crate::producer_shortages::ProducerShortages;
use crate::read_timeout::ReadTimeout;
use crate::repair::{self, Repairs};
use crate::replaced_logs::ReplacedLogs;
use crate::replica_differences::ReplicaDifferences;
use crate::stalled_followers;
use crate::stray_logs;
use crate::throttle::QuotaWindows;
use crate::topic_config::SharedRules;
use crate::topic_metrics::TrafficByTopic;
use crate::waiting_strays::WaitingStrays;

pub struct Replicas {
    pub(crate) env: Env,
    node_id: BrokerId,
    settings: ReplicationSettings,
    placement: Placement,
    pub(crate) fetchers: Fetchers,
    limits: Arc<ReplicationLimits>,
    read_timeout: ReadTimeout,
    repairs: Repairs,
    /// The newest metadata image that was applied.
    image: ArcSwap<Image>,
    brokers: ArcSwap<LiveBrokers>,
    isr_checks: Arc<PartitionQueue>,
    lag_checks: Arc<LagChecks>,
    /// The partitions whose high watermark waits for a follower, and which are checked for stalled followers.
    waiting: Arc<PartitionQueue>,
    /// The replicas that still have records which a link has removed.
    pub(crate) missed_truncations: Arc<PartitionQueue>,
    isr_changes: Arc<IsrChanges>,
    new_leaderships: NewLeaderships,
    broker_configs: BrokerConfigs,
    pub(crate) bucket_elections: Arc<BucketElections>,
    /// It is held while logs get their configs, so that no older config replaces a newer one.
    configuring: Mutex<()>,
    deletion_hold: DeletionHold,
    pub(crate) rollback: Arc<RollbackGuard>,
    topics: RwLock<FxHashMap<Arc<str>, ByIndex>>,
    permits: Arc<DecompressionPermits>,
    rules: SharedRules,
    pub(crate) producer_shortages: ProducerShortages,
    traffic: TrafficByTopic,
    load_reporter: LoadReporter,
    pub(crate) strays: Arc<WaitingStrays>,
    pub(crate) replaced: ReplacedLogs,
    deleted_logs: Mutex<deleted_logs::DeletedLogs>,
    pub(crate) differences: ReplicaDifferences,
    moves: Arc<Moves>,
    tier: OnceLock<Arc<Tier>>,
    /// The future logs of directory moves that were in progress when the broker last stopped.
    interrupted_moves: Mutex<Vec<Location>>,
    /// True until the first metadata image after startup is applied. Logs of replicas in that image should already
    /// exist.
    expects_logs: AtomicBool,
    /// Whether the metadata may list a replica of this broker as lost, although it still has its log.
    pub(crate) has_lost_replicas: AtomicBool,
    /// Replicas whose logs were not found at startup. They may be in an offline log directory.
    pub(crate) not_found: Mutex<BTreeSet<Replica>>,
    #[cfg(feature = "mutants")]
    pub watermark_over_received: bool,
    /// Another process has registered with this broker's id and replaced it.
    is_replaced: AtomicBool,
    has_had_relaxed_logs: AtomicBool,
}

/// The broker's settings for replication.
#[derive(Clone, Debug)]
pub struct ReplicationSettings {
    /// `inter.broker.listener.name`
    pub inter_broker_listener: String,
    pub lag_max: LagMax,
    pub fetch: FetchSettings,
    /// `replication.quota.window.num` and `replication.quota.window.size.seconds`
    pub quota_windows: QuotaWindows,
}

impl Default for ReplicationSettings {
    fn default() -> Self {
        let (inter_broker_listener, lag_max) = ("PLAINTEXT".to_owned(), LagMax::default());
        Self { inter_broker_listener, lag_max, fetch: FetchSettings::default(), quota_windows: QuotaWindows::default() }
    }
}

/// This broker's partitions of one topic, by partition index.
type ByIndex = BTreeMap<i32, Arc<Partition>>;

impl Replicas {
    /// `broker_configs` are the broker's static settings, which topics fall back to.
    pub fn new(
        env: Env,
        node_id: BrokerId,
        settings: ReplicationSettings,
        directories: LogDirs,
        broker_configs: BrokerConfigs,
    ) -> Self {
        let limits = Arc::new(ReplicationLimits::new(env.clock.clone(), settings.quota_windows));
        let placement = Placement::new(directories.clone());
        let strays = Arc::new(WaitingStrays::new(node_id));
        let moves = Arc::new(Moves::new(env.clone(), placement.assignments().clone(), strays.clone()));
        Self {
            fetchers: Fetchers::new(env.clone(), node_id, &settings, directories.clone(), limits.clone()),
            limits,
            read_timeout: ReadTimeout::new(env.clock.clone(), &directories),
            repairs: Repairs::new(env.clock.clone()),
            env,
            node_id,
            settings,
            image: ArcSwap::default(),
            brokers: ArcSwap::default(),
            isr_checks: Arc::default(),
            lag_checks: Arc::default(),
            waiting: Arc::default(),
            missed_truncations: Arc::default(),
            isr_changes: Arc::default(),
            new_leaderships: NewLeaderships::default(),
            placement,
            deletion_hold: DeletionHold::new(node_id, &broker_configs),
            broker_configs,
            configuring: Mutex::default(),
            rollback: Arc::default(),
            bucket_elections: Arc::default(),
            topics: RwLock::default(),
            permits: Arc::default(),
            rules: SharedRules::default(),
            producer_shortages: ProducerShortages::default(),
            traffic: TrafficByTopic::default(),
            is_replaced: AtomicBool::new(false),
            has_had_relaxed_logs: AtomicBool::new(false),
            load_reporter: LoadReporter::default(),
            strays,
            replaced: ReplacedLogs::default(),
            deleted_logs: Mutex::default(),
            differences: ReplicaDifferences::default(),
            moves,
            tier: OnceLock::new(),
            interrupted_moves: Mutex::default(),
            expects_logs: AtomicBool::new(true),
            has_lost_replicas: AtomicBool::new(false),
            not_found: Mutex::default(),
            #[cfg(feature = "mutants")]
            watermark_over_received: false,
        }
    }

    /// Starts the background tasks that maintain the ISRs and repair corrupt replicas.
    pub fn start(self: &Arc<Self>, controller: Arc<dyn Controller>) {
        let (env, replicas) = (self.env.clone(), Arc::downgrade(self));
        let told =
            alter_partition::send_alter_partition(env.clone(), replicas.clone(), controller, self.isr_changes.clone());
        env.clone().spawn.task("alter partition", Box::pin(told));
        env.spawn
            .task("damaged replicas", Box::pin(damaged_replicas::check_periodically(env.clone(), replicas.clone())));
        env.spawn.task("confirmation", Box::pin(confirmation::run(env.clone(), replicas.clone())));
        env.spawn.task("repair", Box::pin(repair::run(env.clone(), replicas.clone())));
        let truncations =
            link_truncations::apply_missed(env.clone(), replicas.clone(), self.missed_truncations.clone());
        env.spawn.task("missed truncations", Box::pin(truncations));
        if let Some(timeout) = self.settings.lag_max.stall {
            let watch = stalled_followers::watch(env.clone(), replicas.clone(), self.waiting.clone(), timeout);
            env.spawn.task("stalled followers", Box::pin(watch));
        }
        env.clone()
            .spawn
            .task("followers", Box::pin(alter_partition::watch_followers(env, replicas, self.settings.lag_max.time)));
    }

    /// Gives the replicas access to the bucket. It must be called once, and not during [`Self::apply`].
    pub fn set_tier(&self, tier: Arc<Tier>) {
        let tier = self.tier.get_or_init(|| tier);
        self.all().iter().for_each(|partition| partition.set_tier(tier));
    }

    pub fn tier(&self) -> Option<&Arc<Tier>> {
        self.tier.get()
    }

    pub(crate) fn now(&self) -> Instant {
        self.env.clock.now()
    }

    pub(crate) fn isr_checks(&self) -> Arc<PartitionQueue> {
        self.isr_checks.clone()
    }

    /// Returns this broker's id and broker epoch.
    pub(crate) fn node_and_epoch(&self) -> (BrokerId, i64) {
        (self.node_id, self.brokers.load().epoch_of(self.node_id))
    }

    /// Whether a follower's broker epoch is not stale according to the metadata (KIP-903). -1 means that the Fetch has
    /// none.
    pub fn is_current_broker_epoch(&self, follower: BrokerId, broker_epoch: i64) -> bool {
        broker_epoch == -1 || broker_epoch >= self.brokers.load().epoch_of(follower)
    }

    pub(crate) fn live_brokers(&self) -> Arc<LiveBrokers> {
        self.brokers.load_full()
    }

    pub fn repairs(&self) -> &Repairs {
        &self.repairs
    }

    pub fn read_timeout(&self) -> &ReadTimeout {
        &self.read_timeout
    }

    /// The broker's epoch in the metadata that the replicas have applied, or -1.
    pub fn broker_epoch(&self, broker: BrokerId) -> i64 {
        self.brokers.load().epoch_of(broker)
    }

    /// Records a follower's Fetch, and schedules any ISR or stall check that it makes necessary.
    pub fn follower_fetched(&self, partition: &Arc<Partition>, fetch: &FollowerFetch) {
        let FetchEffects { may_join, awaits_others } = partition.follower_fetched(fetch);
        if may_join {
            self.isr_checks.push(partition);
        }
        if awaits_others {
            self.waiting.push(partition);
        }
    }

    /// Returns when a delayed Fetch of this follower must end, because a new leadership waits for its next Fetch.
    pub async fn until_follower_is_missed(&self, follower: BrokerId) {
        self.new_leaderships.until_missed(follower, &*self.env.clock).await;
    }

    /// `replica.fetch.wait.max.ms`
    pub fn fetch_wait_max(&self) -> Duration {
        self.settings.fetch.wait_max
    }

    /// How long a fetch that has only pending downloads waits at least.
    pub fn remote_fetch_wait_max(&self) -> Duration {
        self.tier().map_or_else(|| tier::TierSettings::default().fetch_wait_max, |tier| tier.settings().fetch_wait_max)
    }

    /// Describes why consumers of this broker wait for remote records, or fail to read them.
    pub fn remote_read_problem(&self) -> Option<String> {
        if let Some(tier) = self.tier() {
            return tier.reader.problem();
        }
        let has_remote = |ends: storage::LogOffsets| ends.tiered_start < ends.log_start;
        let name = self.all().iter().find(|partition| has_remote(partition.log().ends()))?.name().to_string();
        Some(format!(
            "Older records of {name} are only in an object store, and this broker has none. Set `ottla.tier.url` \
             again, or the consumers of those records will wait for ever."
        ))
    }

    /// Whether the leader has responded within `silence_max` to a Fetch for this follower, and without an error.
    pub fn has_heard_from_leader(&self, partition: &Partition, silence_max: Duration) -> bool {
        let responded_at = partition.leader(self.node_id).0.and_then(|id| self.fetchers.responded_at(partition, id));
        responded_at.is_some_and(|at| self.env.clock.now() <= at + silence_max)
    }

    /// Schedules an ISR check of every led partition, since the live brokers have changed.
    pub(crate) fn check_followers(&self) {
        self.check_followers_of(self.all());
    }

    /// Schedules an ISR check of the led partitions in which followers may have fallen behind.
    pub(crate) fn check_lagging_followers(&self) {
        self.check_followers_of(self.lag_checks.take());
    }

    fn check_followers_of(&self, partitions: Vec<Arc<Partition>>) {
        let (brokers, now) = (self.brokers.load_full(), self.env.clock.now());
        for partition in partitions.into_iter().filter(|partition| partition.has_followers()) {
            partition.refresh(&brokers, now);
            self.isr_checks.push(&partition);
        }
    }

    pub fn image(&self) -> Arc<Image> {
        self.image.load_full()
    }

    pub(crate) fn has_applied_metadata(&self) -> bool {
        !self.expects_logs.load(Ordering::Acquire)
    }

    pub fn all(&self) -> Vec<Arc<Partition>> {
        self.topics.read().values().flat_map(BTreeMap::values).cloned().collect()
    }

    pub fn partition(&self, topic: &str, index: i32) -> Option<Arc<Partition>> {
        self.topics.read().get(topic)?.get(&index).cloned()
    }

    /// Returns this broker's partitions of one topic, ordered by index.
    pub fn partitions(&self, topic: &str) -> Vec<Arc<Partition>> {
        self.topics.read().get(topic).map(|partitions| partitions.values().cloned().collect()).unwrap_or_default()
    }

    pub fn traffic(&self) -> &TrafficByTopic {
        &self.traffic
    }

    pub fn load_reporter(&self) -> &LoadReporter {
        &self.load_reporter
    }

    /// Returns the load report for the next heartbeat. The [`LoadReporter`] must be told what became of it.
    pub fn load_report(&self) -> LoadReport {
        let directories = self.placement.directory_loads();
        let report = self.load_reporter.next_report(self.env.clock.now());
        LoadReport { directories, unconfirmed_logs: self.strays.unconfirmed_count(), ..report }
    }

    /// The replication throttles and the pace of catch-up.
    pub fn limits(&self) -> &ReplicationLimits {
        &self.limits
    }

    /// Says which throttles, between brokers or between log directories, are too low for a move ever to end, and what
    /// else holds up the moves between log directories.
    pub fn throttle_notices(&self) -> impl Iterator<Item = String> + use<'_> {
        self.limits.notices().chain(self.moves.notices())
    }

    /// Says which static defaults of this broker would delete more than those of its peers, and are held back.
    pub fn deletion_hold_notices(&self) -> Vec<String> {
        self.deletion_hold.notices()
    }

    /// The peers' value of a static config of expiry, if this broker's own is shorter and is held back.
    pub fn held_expiry(&self, key: &str) -> Option<u64> {
        let is_of_offsets = key == metadata::shared_configs::OFFSETS_RETENTION;
        let inherited = self.image().inherited_offsets_retention(self.node_id).filter(|_| is_of_offsets);
        self.deletion_hold.held_number(key).max(inherited)
    }

    /// The health notice about followers that have met the message format v0 or v1.
    pub fn old_format_notice(&self) -> Option<String> {
        self.fetchers.old_format_notice()
    }

    /// The health notices about followers that have records to fetch and make no progress.
    pub fn follower_notices(&self) -> Vec<String> {
        self.fetchers.progress_notices()
    }

    /// Counts the replicas on this broker that a catch-up fetcher has.
    pub fn catching_up_count(&self) -> usize {
        self.fetchers.catching_up_count()
    }

    /// Counts the ISR shrinks and expansions since the broker started.
    pub fn isr_changes(&self) -> &IsrChanges {
        &self.isr_changes
    }

    /// Returns the sorted names of the topics that have partitions on this broker.
    pub fn topics(&self) -> Vec<Arc<str>> {
        let mut names: Vec<Arc<str>> = self.topics.read().keys().cloned().collect();
        names.sort();
        names
    }

    pub fn directories(&self) -> &LogDirs {
        self.placement.directories()
    }

    pub fn placement(&self) -> &Placement {
        &self.placement
    }

    pub fn broker_configs(&self) -> &BrokerConfigs {
        &self.broker_configs
    }

    /// The static configs from which the configs of logs are resolved. They differ while a deletion is held back.
    pub(crate) fn defaults_of_logs(&self) -> Arc<BrokerConfigs> {
        self.deletion_hold.configs()
    }

    /// Whether this process has served a topic with `durability=relaxed`.
    pub fn has_had_relaxed_logs(&self) -> bool {
        self.has_had_relaxed_logs.load(Ordering::Relaxed)
    }

    pub fn len(&self) -> usize {
        self.topics.read().values().map(BTreeMap::len).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.topics.read().is_empty()
    }

    /// Counts the partitions that are leaderless because this broker no longer has their log directory.
    pub fn lost_with_directories(&self, image: &Image) -> usize {
        let is_lost = |partition: &metadata::Partition| {
            let directory = partition.directory_of(self.node_id);
            directory.is_some_and(|directory| self.placement.is_gone(directory))
        };
        image.topics.leaderless().filter_map(|id| image.topics.partition(id)).filter(|it| is_lost(it)).count()
    }

    /// Uses the first metadata image after startup to keep or delete stray logs, which belong to no assigned replica.
    /// If `has_replaced_metadata`, the logs may stem from metadata that the cluster has lost, and none counts as moved.
    pub fn settle_strays(&self, image: &Image, has_replaced_metadata: bool) {
        self.retire_found_logs(image);
        let misplaced = misplaced_logs::find(image, self.node_id, &self.placement, &self.strays);
        self.placement.set_misplaced(misplaced.clone());
        let interrupted_moves = stray_logs::settle(self, image, misplaced, has_replaced_metadata);
        self.interrupted_moves.lock().extend(interrupted_moves);
        let lost = self.lost_with_directories(image);
        if lost > 0 {
            tracing::error!(
                partitions = lost,
                "partitions have no leader, since their log directory is not in log.dirs any more. Put it back. If it \
                 is lost, other replicas may have the records: start their brokers, and see `ottla cluster health`"
            );
        }
    }

    fn resume_moves(&self, image: &Image) {
        for copy in std::mem::take(&mut *self.interrupted_moves.lock()) {
            let topic = image.topics.by_id(copy.log.topic_id());
            let partition = topic.and_then(|topic| self.partition(&topic.name, copy.log.name().partition));
            let Some(partition) = partition else {
                self.strays.add_duplicate(copy, LeaderEpoch::NONE);
                continue;
            };
            tracing::info!(
                partition = %partition.name(), to = %copy.directory.path().display(),
                "resuming the move of this replica to another log directory"
            );
            if let Err(error) = partition.resume_move(copy, &self.moves) {
                tracing::warn!(partition = %partition.name(), %error, "the replica stays in its log directory");
            }
        }
    }

    /// AlterReplicaLogDirs: starts moving a replica to another directory. Naming its current directory cancels a move.
    pub async fn move_replica(
        &self,
        partition: &Arc<Partition>,
        wanted: &LogDir,
        asked_at: Instant,
    ) -> Result<(), MoveError> {
        let id = (partition.topic_id(), partition.name().partition);
        let start = |may_wait: bool| {
            // After a crash, the source of the last move would look like a log whose partition was created again.
            if may_wait && self.strays.is_about_to_delete(id, wanted) {
                return Err(MoveError::Busy);
            }
            partition.move_to(wanted, self.directories().offline_count() > 0, &self.moves)
        };
        self.moves.start_when_free(asked_at, start).await
    }

    pub fn moves(&self) -> &Moves {
        &self.moves
    }

    /// Sets whether another process has taken over this broker's id, and returns whether the flag changed. Once the
    /// full image is applied again, a replaced broker leads and follows nothing.
    pub fn set_replaced(&self, is_replaced: bool) -> bool {
        self.is_replaced.swap(is_replaced, Ordering::Relaxed) != is_replaced
    }
}

#[cfg(test)]
mod tests;
