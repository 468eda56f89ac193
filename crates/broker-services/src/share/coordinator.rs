//! Runs a share coordinator for each partition of `__share_group_state` that this broker leads (KIP-932). The
//! coordinator logic itself is in `coordinator::share_state`.
use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::runtime::Now;
use coordinator::share_state::{
    ShareKey, ShareStateConfig, ShareStateError, ShareStateRecord, ShareStateRequest, ShareStateResponse,
    ShareStateShard,
};
use env::Env;
use metadata::restored_ends::RestoredEnds;
use metadata::{SHARE_GROUP_STATE_TOPIC, Update};
use protocol::{ErrorCode, Uuid};
use record::{BatchBuilder, BatchView, Compression, Offset, Record, Timestamp, TopicId};
use replication::{Partition, Replicas};
use storage::batch_validation::Origin;
use tokio::sync::oneshot;

use crate::coordinator_host::{
    Coordinator, CoordinatorHost, CoordinatorLimits, CoordinatorRecord, PartitionLog, Responses, Shard,
    delegate_to_shard,
};

type StateMachine = ShareStateShard<oneshot::Sender<ShareStateResponse>>;

/// The share coordinators of this broker. Clones share the same coordinators.
#[derive(Clone)]
pub struct ShareCoordinators {
    host: CoordinatorHost<StateMachine>,
    replicas: Arc<Replicas>,
}

impl ShareCoordinators {
    pub fn new(env: Env, replicas: Arc<Replicas>, config: ShareStateConfig) -> Self {
        let config = Arc::new(config);
        let make = Box::new(move || ShareStateShard::new(config.clone()));
        let around = env.clone();
        let after_use = Box::new(move |shard: &Arc<Shard<StateMachine>>| {
            let prunable = shard.with(&*around.clock, |machine, _, _| (machine.take_prunable(), Vec::new()));
            if let Some(needed_from) = prunable.flatten() {
                let pruned = prune(shard.partition().clone(), needed_from);
                around.spawn.task("pruning of share states", Box::pin(pruned));
            }
        });
        // The state of share partitions is charged to their groups.
        Self { host: CoordinatorHost::new(env, replicas.clone(), make, after_use, CoordinatorLimits::NONE), replicas }
    }

    /// Applies a metadata update: deleted topics, and leadership changes of `__share_group_state`.
    pub fn apply(&self, update: &Update) {
        // The state of a topic that can be restored stays until that is purged.
        let Update { image, delta } = update;
        let changed = delta.topics_deleted.iter().map(|topic| topic.id).chain(delta.kept_topics.iter().copied());
        let gone = changed.filter(|id| image.topics.by_id(*id).is_none() && !image.operations.is_restorable(*id));
        let deleted: Vec<Uuid> = gone.map(|id| Uuid(id.0)).collect();
        if !deleted.is_empty() {
            for shard in self.host.shards() {
                self.host.with(&shard, |machine, log, now| ((), machine.topics_deleted(log, &deleted, now)));
            }
        }
        self.host.apply(update);
    }

    /// Returns the partition of `__share_group_state` to which this key maps, or `None` before the topic exists.
    pub fn partition_of(&self, name: &str) -> Option<i32> {
        self.host.partition_of(name)
    }

    /// Sends a request to the share coordinator of its key. It fails with NOT_COORDINATOR if that is on another broker.
    pub async fn request(&self, request: &ShareStateRequest) -> ShareStateResponse {
        let refused = request.refused(ShareStateError::Coordinator(ErrorCode::NotCoordinator));
        let Some(shard) = self.host.shard_of(&request.share.to_string()) else { return refused };
        self.send(&shard, request).await.unwrap_or(refused)
    }

    /// Has the share groups get the records from these ends on, which are by topic and partition. Returns the partitions
    /// of `__share_group_state` that have committed that.
    pub async fn lower_to(&self, ends: &BTreeMap<String, BTreeMap<i32, i64>>) -> Vec<i32> {
        let image = self.replicas.image();
        let end_of = |share: &ShareKey| {
            let topic = image.topics.by_id(TopicId(share.topic_id.0))?;
            ends.get(&*topic.name)?.get(&share.partition).copied().map(Offset)
        };

        let mut lowered = Vec::new();
        for shard in self.host.shards() {
            let Some(requests) = shard.read(|machine| machine.lowering_requests(&end_of)).flatten() else { continue };
            let responses: Vec<_> = requests.iter().map(|request| self.send(&shard, request)).collect();

            let mut is_done = true;
            for response in responses {
                is_done &= response.await.is_ok_and(|response| response.error().is_none());
            }
            lowered.extend(is_done.then(|| shard.index()));
        }
        lowered
    }

    fn send(
        &self,
        shard: &Arc<Shard<StateMachine>>,
        request: &ShareStateRequest,
    ) -> oneshot::Receiver<ShareStateResponse> {
        self.host.submit(shard, |machine, log, ticket, now| {
            machine.note_restores(&self.replicas.image());
            machine.request(log, request, ticket, now)
        })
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

/// Deletes the records that later snapshots have made redundant. After a failure, the next pruning catches up.
async fn prune(partition: Arc<Partition>, needed_from: Offset) {
    if let Err(error) = partition.delete_records(needed_from).await {
        tracing::debug!(partition = %partition.name(), %needed_from, ?error, "old share states could not be deleted");
    }
}

impl Coordinator for StateMachine {
    type Record = ShareStateRecord;
    type Response = ShareStateResponse;

    const TOPIC: &'static str = SHARE_GROUP_STATE_TOPIC;
    const SERVES: &'static str = "share states";

    fn replay(&mut self, batch: &BatchView<'_>, record: &Record<'_>) -> Result<(), String> {
        if batch.is_control() {
            return Ok(());
        }
        ShareStateShard::replay(self, record.offset, record.key, record.value).map_err(|error| format!("{error:?}"))
    }

    fn replay_restore(&mut self, ends: RestoredEnds<'_>) {
        ShareStateShard::replay_restore(self, ends);
    }

    fn loaded(&mut self, log: &mut PartitionLog, log_end: Offset, high_watermark: Offset, now: Now) -> Responses<Self> {
        ShareStateShard::loaded(self, log, log_end, high_watermark, now)
    }

    delegate_to_shard!();
}

impl CoordinatorRecord for ShareStateRecord {
    fn batch(records: &[ShareStateRecord], now: Timestamp) -> (Vec<u8>, Origin) {
        let mut batch = BatchBuilder::new(Compression::None);
        for record in records {
            batch.append(now, Some(&record.key()), record.value().as_deref());
        }
        (batch.build(), Origin::Coordinator)
    }
}
