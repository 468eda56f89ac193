//! Runs a `coordinator::group` state machine for each partition of `__consumer_offsets` that this broker leads.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use coordinator::group::{
    Caller, DeletedTopic, GroupConfig, GroupRecord, GroupRequest, GroupResponse, GroupShard, GroupSummary,
    PatternMatches, ShareInitialization, UnresolvedPatterns, topic_changes,
};
use coordinator::runtime::{GrowthCause, Now};
use coordinator::transaction::Producer;
use env::Env;
use env::sync::Mutex;
use metadata::restored_ends::RestoredEnds;
use metadata::shared_configs::OFFSETS_RETENTION;
use metadata::{Image, Resource, Update};
use private_api::links::SourceGroup;
use private_api::rebalances::Rebalances;
use protocol::{ErrorCode, Uuid};
use record::control_records::EndTxnMarker;
use record::{BatchBuilder, BatchView, Compression, Offset, Record, Sequence, Timestamp};
use replication::Replicas;
use storage::VerificationGuard;
use storage::batch_validation::Origin;
use tokio::sync::oneshot;

use crate::coordinator_host::{
    Coordinator, CoordinatorHost, CoordinatorLimits, CoordinatorMemory, CoordinatorRecord, PartitionLog, Responses,
    Shard, delegate_to_shard,
};
use crate::share::persister::SharePersister;
use crate::transaction_marker::Marker;

pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

type StateMachine = GroupShard<oneshot::Sender<GroupResponse>>;

/// The group coordinators of this broker. Clones share the same coordinators.
#[derive(Clone)]
pub struct GroupCoordinators {
    host: CoordinatorHost<StateMachine>,
    /// The latest metadata image, with which a newly loaded coordinator starts.
    image: Arc<Mutex<Arc<Image>>>,
    replicas: Arc<Replicas>,
    /// The retention of offsets that the loaded coordinators have in place of this broker's own.
    held_retention: Arc<Mutex<Option<Duration>>>,
    serves_consumer_protocol: bool,
    serves_streams_protocol: bool,
}

impl GroupCoordinators {
    /// `persister` initializes the state of share partitions at the share coordinators.
    pub fn new(
        env: Env,
        replicas: Arc<Replicas>,
        config: GroupConfig,
        persister: SharePersister,
        limits: CoordinatorLimits,
    ) -> Self {
        let GroupConfig { serves_consumer_protocol, serves_streams_protocol, .. } = config;
        let (config, rng, image) = (Arc::new(config), env.rng.clone(), Arc::<Mutex<Arc<Image>>>::default());
        let (newest, holding) = (image.clone(), replicas.clone());
        let make = Box::new(move || {
            let mut machine = GroupShard::new(config.clone(), rng.clone(), newest.lock().clone());
            machine.hold_expiry(held_retention(&holding));
            machine
        });
        let around = env.clone();
        let after_use = Box::new(move |shard: &Arc<Shard<StateMachine>>| {
            let unmatched =
                shard.with(&*around.clock, |machine, _, _| (machine.take_unresolved_patterns(), Vec::new()));
            for group in unmatched.into_iter().flatten() {
                around
                    .spawn
                    .task("regex subscriptions", Box::pin(match_patterns(around.clone(), shard.clone(), group)));
            }
            let initializations =
                shard.with(&*around.clock, |machine, _, _| (machine.take_initializations(), Vec::new()));
            for initialization in initializations.into_iter().flatten() {
                let initialize = initialize(around.clone(), shard.clone(), persister.clone(), initialization);
                around.spawn.task("share group initialization", Box::pin(initialize));
            }
        });
        let host = CoordinatorHost::new(env, replicas.clone(), make, after_use, limits);
        Self {
            host,
            image,
            replicas,
            held_retention: Arc::default(),
            serves_consumer_protocol,
            serves_streams_protocol,
        }
    }

    pub fn serves_consumer_protocol(&self) -> bool {
        self.serves_consumer_protocol
    }

    pub fn serves_streams_protocol(&self) -> bool {
        self.serves_streams_protocol
    }

    /// Applies a metadata update: deleted topics, leadership of `__consumer_offsets`, and changes that affect groups.
    pub fn apply(&self, update: &Update) {
        let before = std::mem::replace(&mut *self.image.lock(), update.image.clone());
        if concerns_groups(&before, update) {
            let changes = topic_changes(&before, &update.image, &update.delta);
            let deleted = update.delta.topics_deleted.iter().filter(|topic| &*topic.name != OFFSETS_TOPIC);
            let deleted: Vec<DeletedTopic> =
                deleted.map(|topic| DeletedTopic { name: topic.name.to_string(), id: Uuid(topic.id.0) }).collect();

            // No request comes between the image and its records. So no offset of a deleted topic follows its tombstone,
            // and no member is assigned a restored topic before its offsets are back.
            for shard in self.host.shards() {
                self.host.with(&shard, |machine, log, now| {
                    machine.topics_changed(&changes);
                    machine.cluster_changed(&update.image);
                    let mut answers =
                        Vec::from_iter(deleted.chunks(1).flat_map(|it| machine.topics_deleted(log, it, now)));
                    if !update.delta.kept_topics.is_empty() {
                        answers.extend(machine.settle_offsets(log, now));
                    }
                    ((), answers)
                });
            }
        }
        self.host.apply(update);
        let held = held_retention(&self.replicas);
        let was_held = std::mem::replace(&mut *self.held_retention.lock(), held);
        if held != was_held {
            for shard in self.host.shards() {
                self.host.with(&shard, |machine, _, _| (machine.hold_expiry(held), Vec::new()));
            }
        }
    }

    /// Sends a request to the coordinator of a group. The response may take as long as a rebalance.
    pub async fn request(&self, group_id: &str, caller: &Caller, request: GroupRequest) -> GroupResponse {
        match self.host.shard_of(group_id) {
            Some(shard) => self.submit(&shard, caller, request).await,
            None => request.refused(ErrorCode::NotCoordinator),
        }
    }

    /// Sends the same request to every group coordinator on this broker.
    pub async fn request_all(&self, caller: &Caller, request: GroupRequest) -> Vec<GroupResponse> {
        let shards = self.host.shards();
        let mut answers = Vec::with_capacity(shards.len());
        for shard in shards {
            answers.push(self.submit(&shard, caller, request.clone()).await);
        }
        answers
    }

    async fn submit(&self, shard: &Arc<Shard<StateMachine>>, caller: &Caller, request: GroupRequest) -> GroupResponse {
        let refused = request.refused(ErrorCode::NotCoordinator);
        self.send(shard, caller, request).await.unwrap_or(refused)
    }

    fn send(
        &self,
        shard: &Arc<Shard<StateMachine>>,
        caller: &Caller,
        request: GroupRequest,
    ) -> oneshot::Receiver<GroupResponse> {
        self.host.submit(shard, |machine, log, ticket, now| {
            let growth = machine.growth(caller, &request);
            if !shard.charge.admits(growth, now.at) {
                return vec![(ticket, request.out_of_memory())];
            }
            if growth.size_bytes > 0 && growth.cause != GrowthCause::PendingOffsets {
                let host = caller.host.trim_start_matches('/');
                self.memory().creators.note_added(&caller.client_id, host, growth.size_bytes);
            }
            machine.request(log, caller, request, ticket, now)
        })
    }

    /// Writes a transaction marker to a partition of `__consumer_offsets`, which commits or aborts pending offsets.
    pub async fn end_transaction(&self, index: i32, marker: &Marker) -> ErrorCode {
        let request = GroupRequest::EndTransaction {
            producer_id: marker.producer.id,
            producer_epoch: marker.producer.epoch,
            coordinator_epoch: marker.coordinator_epoch,
            committed: marker.commits,
            version: marker.version,
        };
        let error = match self.host.shard(index) {
            Some(shard) => self.submit(&shard, &Caller::default(), request).await.into_end_transaction(),
            None => ErrorCode::NotCoordinator,
        };
        match error {
            // The sender of WriteTxnMarkers expects the errors of a partition leader, not those of a coordinator.
            ErrorCode::CoordinatorLoadInProgress | ErrorCode::NotCoordinator => ErrorCode::NotLeaderOrFollower,
            error => error,
        }
    }

    /// Notifies a share group that the share coordinators have initialized the state of its partitions.
    pub fn share_initialized(&self, initialization: &ShareInitialization) {
        if let Some(shard) = self.host.shard_of(&initialization.group_id) {
            self.host.with(&shard, |machine, log, now| ((), note_initialized(machine, log, initialization, true, now)));
        }
    }

    /// Returns the partitions of `__consumer_offsets` that this broker coordinates.
    pub fn shards(&self) -> Vec<i32> {
        self.host.shards().iter().map(|shard| shard.index()).collect()
    }

    /// Summarizes the groups in one partition of `__consumer_offsets`. That shard's requests are blocked meanwhile.
    pub fn summaries(&self, shard: i32) -> Vec<GroupSummary> {
        self.host.shard(shard).and_then(|shard| shard.read(GroupShard::summaries)).unwrap_or_default()
    }

    /// Summarizes one group, or returns the error that a request for it would get.
    pub fn summary(&self, group_id: &str) -> Result<GroupSummary, ErrorCode> {
        let shard = self.host.shard_of(group_id).ok_or(ErrorCode::NotCoordinator)?;
        shard.read(|machine| machine.summary(group_id)).unwrap_or(Err(ErrorCode::NotCoordinator))
    }

    /// Reads the selected groups of each loaded partition of `__consumer_offsets`, with its index and its leader epoch.
    pub fn read_for_link(&self, is_wanted: &dyn Fn(&str) -> bool) -> Vec<(i32, i32, BTreeMap<String, SourceGroup>)> {
        let read = |shard: &Arc<Shard<StateMachine>>| {
            let groups = shard.read(|machine| machine.read_for_link(is_wanted))?.ok()?;
            Some((shard.index(), shard.epoch().0, groups))
        };
        self.host.shards().iter().filter_map(read).collect()
    }

    /// The ids of the producers whose open transactions have offsets of groups that a link holds.
    pub fn held_offset_producers(&self) -> Vec<i64> {
        let read = |shard: &Arc<Shard<StateMachine>>| shard.read(GroupShard::held_offset_producers)?.ok();
        self.host.shards().iter().filter_map(read).flatten().map(|id| id.0).collect()
    }

    /// Lists the recent rebalances of a group, or returns the error that a request for it would get.
    pub fn rebalances(&self, group_id: &str, now: env::Instant) -> Result<Rebalances, ErrorCode> {
        let shard = self.host.shard_of(group_id).ok_or(ErrorCode::NotCoordinator)?;
        shard.read(|machine| machine.rebalances(group_id, now)).unwrap_or(Err(ErrorCode::NotCoordinator))
    }

    /// The memory that the recorded rebalances of all groups take.
    pub fn rebalances_bytes(&self) -> usize {
        self.host.shards().iter().filter_map(|shard| shard.read(GroupShard::rebalances_bytes)).sum()
    }

    /// Whether a partition of `__consumer_offsets` is still being loaded, so that its groups are not known yet.
    pub fn is_loading(&self) -> bool {
        self.host.shards().iter().any(|shard| shard.read(GroupShard::is_active) != Some(true))
    }

    /// Returns the partition of `__consumer_offsets` that stores a group, or `None` before the topic exists.
    pub fn partition_of(&self, group_id: &str) -> Option<i32> {
        self.host.partition_of(group_id)
    }

    pub(crate) fn memory(&self) -> &CoordinatorMemory {
        self.host.memory()
    }

    pub(crate) fn check_progress(&self) {
        self.host.check_progress();
    }

    pub(crate) fn notice(&self) -> Option<String> {
        self.host.notice()
    }

    /// Unloads all coordinators and fails their pending requests.
    pub fn close(&self) {
        self.host.close();
    }
}

/// How many topics are matched against a pattern before other tasks get their turn.
const MATCHES_PER_TURN: usize = 64;

/// Resolves a group's regular expression subscriptions.
async fn match_patterns(env: Env, shard: Arc<Shard<StateMachine>>, group: UnresolvedPatterns) {
    let mut matched = PatternMatches::new();
    for pattern in group.patterns {
        let (compiled, mut topics) = (metadata::Pattern::new(&pattern), BTreeSet::new());
        for (index, topic) in group.image.topics.iter().enumerate() {
            if compiled.matches_whole(&topic.name) && group.visible_topics.contains(&topic.name) {
                topics.insert(topic.name.to_string());
            }
            if index % MATCHES_PER_TURN == 0 {
                env::yield_now().await;
            }
        }
        matched.insert(pattern, topics);
    }

    shard.with(&*env.clock, |machine, log, now| {
        if !shard.charge.admits(machine.pattern_growth(&group.group_id, &matched), now.at) {
            machine.postpone_patterns(&group.group_id);
            return ((), Vec::new());
        }
        ((), machine.patterns_resolved(log, &group.group_id, &matched, now))
    });
}

async fn initialize(
    env: Env,
    shard: Arc<Shard<StateMachine>>,
    persister: SharePersister,
    initialization: ShareInitialization,
) {
    let failed = persister.initialize_all(&initialization).await;
    if let Some(((topic_id, index), error)) = failed.first_key_value() {
        let (group, count) = (&*initialization.group_id, failed.len());
        tracing::warn!(group, %topic_id, index, ?error, count, "the state of a share group could not be initialized");
    }
    shard.with(&*env.clock, |machine, log, now| {
        ((), note_initialized(machine, log, &initialization, failed.is_empty(), now))
    });
}

fn note_initialized(
    machine: &mut StateMachine,
    log: &mut PartitionLog,
    initialization: &ShareInitialization,
    is_done: bool,
    now: Now,
) -> Responses<StateMachine> {
    machine.partitions_initialized(log, &initialization.group_id, &initialization.by_topic(), is_done, now)
}

fn held_retention(replicas: &Replicas) -> Option<Duration> {
    replicas.held_expiry(OFFSETS_RETENTION).map(|minutes| Duration::from_secs(minutes.saturating_mul(60)))
}

/// Whether a metadata update can affect group assignments or group configs. Leader and ISR changes cannot.
fn concerns_groups(before: &Image, update: &Update) -> bool {
    let delta = &update.delta;
    let has_group_configs =
        |resource: &Resource| matches!(resource, Resource::Broker(_) | Resource::BrokerDefault | Resource::Group(_));
    !delta.topics_created.is_empty()
        || !delta.topics_deleted.is_empty()
        || !delta.kept_topics.is_empty()
        || delta.links
        || before.topics.partitions_count() != update.image.topics.partitions_count()
        || delta.configs.iter().any(has_group_configs)
}

impl Coordinator for StateMachine {
    type Record = GroupRecord;
    type Response = GroupResponse;

    const TOPIC: &'static str = OFFSETS_TOPIC;
    const SERVES: &'static str = "groups";

    fn replay(&mut self, batch: &BatchView<'_>, record: &Record<'_>) -> Result<(), String> {
        if batch.is_control() {
            if let Ok(marker) = EndTxnMarker::parse(record) {
                self.replay_end(batch.producer_id(), marker.committed);
            }
            return Ok(());
        }
        let replayed = match batch.is_transactional() {
            true => self.replay_in_transaction(record.offset, batch.producer_id(), record.key, record.value),
            false => GroupShard::replay(self, record.offset, record.key, record.value),
        };
        replayed.map_err(|error| format!("{error:?}"))
    }

    fn replay_restore(&mut self, ends: RestoredEnds<'_>) {
        GroupShard::replay_restore(self, ends);
    }

    fn loaded(&mut self, log: &mut PartitionLog, log_end: Offset, high_watermark: Offset, now: Now) -> Responses<Self> {
        GroupShard::loaded(self, log, log_end, high_watermark, now)
    }

    fn size_bytes(&self) -> usize {
        GroupShard::size_bytes(self)
    }

    delegate_to_shard!();
}

impl CoordinatorRecord for GroupRecord {
    fn batch(records: &[GroupRecord], now: Timestamp) -> (Vec<u8>, Origin) {
        let mut batch = BatchBuilder::new(Compression::None);
        let mut origin = Origin::Coordinator;
        match records {
            [GroupRecord::TransactionEnd { producer_id, producer_epoch, coordinator_epoch, committed, version }] => {
                let producer = Producer { id: *producer_id, epoch: *producer_epoch };
                let (commits, coordinator_epoch, version) = (*committed, *coordinator_epoch, *version);
                let marker = Marker { producer, commits, coordinator_epoch, version };
                return (marker.batch(now), marker.origin());
            }
            [GroupRecord::TransactionalOffsetCommit { producer, .. }, ..] => {
                batch = batch.with_producer(producer.id, producer.epoch, Sequence::NONE, true);
                origin = Origin::Verified { produce_version: None, guard: VerificationGuard(producer.guard) };
            }
            _ => {}
        }
        for record in records {
            batch.append(now, Some(&record.key()), record.value().as_deref());
        }
        (batch.build(), origin)
    }
}
