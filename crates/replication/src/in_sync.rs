//! Changes of in-sync sets on their way to the controller: one request at a time, with all partitions that wait for one.
//! Kafka's `DefaultAlterPartitionManager` and the expiration of `ReplicaManager`.
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::{BoxFuture, Env};
use parking_lot::Mutex;
use protocol::alter_partition_request::{AlterPartitionRequest, BrokerState, PartitionData, TopicData};
use protocol::alter_partition_response::AlterPartitionResponse;
use protocol::{ErrorCode, Uuid};
use record::{BrokerId, TopicId};
use tally::Counter;
use tokio::sync::Notify;

use crate::leader::{IsrChange, IsrOutcome};
use crate::{Partition, Replicas};

/// Who decides about in-sync sets.
pub trait Controller: Send + Sync {
    /// Asks the active controller, wherever it is. The error says why it could not be asked.
    fn alter_partition(&self, request: AlterPartitionRequest) -> BoxFuture<Result<AlterPartitionResponse, String>>;
}

/// The pause after the controller could not be asked, or has refused the whole request.
const BACKOFF: Duration = Duration::from_millis(50);
/// Most partitions of one request.
const PARTITIONS_MAX: usize = 10_000;

/// Changes that the controller has agreed to, of partitions led here.
#[derive(Debug, Default)]
pub struct IsrChanges {
    pub shrinks: Counter,
    pub expansions: Counter,
}

/// Partitions whose in-sync set may have to change.
#[derive(Default)]
pub(crate) struct PartitionQueue {
    partitions: Mutex<BTreeMap<(TopicId, i32), Weak<Partition>>>,
    wake: Notify,
}

impl PartitionQueue {
    pub fn push(&self, partition: &Arc<Partition>) {
        let key = (partition.topic_id(), partition.name().partition);
        self.partitions.lock().insert(key, Arc::downgrade(partition));
        self.wake.notify_one();
    }

    /// Waits until a partition has been pushed since the last wait.
    pub async fn pushed(&self) {
        self.wake.notified().await;
    }

    pub fn take_all(&self) -> Vec<Arc<Partition>> {
        let taken = std::mem::take(&mut *self.partitions.lock());
        taken.into_values().filter_map(|partition| partition.upgrade()).collect()
    }

    fn take(&self) -> Vec<Arc<Partition>> {
        let mut partitions = self.partitions.lock();
        let behind = partitions.keys().nth(PARTITIONS_MAX).copied();
        let rest = behind.map(|behind| partitions.split_off(&behind)).unwrap_or_default();
        let taken = std::mem::replace(&mut *partitions, rest);
        taken.into_values().filter_map(|partition| partition.upgrade()).collect()
    }
}

/// Looks at the followers of all partitions that are led here, from time to time: a late one must leave the in-sync
/// set.
pub(crate) async fn watch_followers(env: Env, replicas: Weak<Replicas>, lag_max: Duration) {
    loop {
        env.clock.sleep_until(env.clock.now() + lag_max / 2).await;
        let Some(replicas) = replicas.upgrade() else { return };
        replicas.check_followers();
    }
}

/// Brings the changes to the controller, for as long as the replicas live.
pub(crate) async fn send_alter_partition(
    env: Env,
    replicas: Weak<Replicas>,
    controller: Arc<dyn Controller>,
    agreed: Arc<IsrChanges>,
) {
    let mut changes: Vec<(Arc<Partition>, IsrChange)> = Vec::new();
    loop {
        let Some(isr_checks) = replicas.upgrade().map(|replicas| replicas.isr_checks()) else { return };
        let new = isr_checks.take().into_iter();
        changes.extend(new.filter_map(|partition| partition.next_isr_change().map(|change| (partition, change))));
        if changes.is_empty() {
            isr_checks.wake.notified().await;
            continue;
        }
        let Some((node, broker_epoch)) = replicas.upgrade().map(|replicas| replicas.node_and_epoch()) else { return };
        let answer = loop {
            // The same request is sent until it is answered: the change may have taken effect, and counts until the
            // metadata says more.
            match controller.alter_partition(request(node, broker_epoch, &changes)).await {
                Ok(answer) if answer.error_code == 0 => break Some(answer),
                Ok(answer) => {
                    let error = ErrorCode::from_code(answer.error_code);
                    tracing::debug!(?error, "the controller has rejected an AlterPartition request");
                }
                Err(reason) => tracing::debug!(reason, "cannot send AlterPartition to the controller"),
            }
            if replicas.upgrade().is_none_or(|replicas| replicas.node_and_epoch().1 != broker_epoch) {
                break None; // Another registration has begun, and with it other epochs.
            }
            env.clock.sleep_until(env.clock.now() + BACKOFF).await;
        };
        let Some(answer) = answer else {
            changes.clear();
            continue;
        };
        changes.retain(|(partition, change)| match outcome(&answer, partition) {
            Some(outcome) => {
                partition.isr_change_answered(change, outcome);
                if outcome == IsrOutcome::Agreed {
                    if change.is_expansion { &agreed.expansions } else { &agreed.shrinks }.add(1);
                }
                false
            }
            None => true,
        });
        if !changes.is_empty() {
            env.clock.sleep_until(env.clock.now() + BACKOFF).await;
        }
    }
}

fn request(node: BrokerId, broker_epoch: i64, changes: &[(Arc<Partition>, IsrChange)]) -> AlterPartitionRequest {
    let mut request = AlterPartitionRequest { broker_id: node.0, broker_epoch, ..Default::default() };
    for (partition, change) in changes {
        let topic_id = Uuid(partition.topic_id().0);
        if request.topics.last().is_none_or(|last| last.topic_id != topic_id) {
            request.topics.push(TopicData { topic_id, ..Default::default() });
        }
        let member =
            |&(id, broker_epoch): &(BrokerId, i64)| BrokerState { broker_id: id.0, broker_epoch, ..Default::default() };
        request.topics.last_mut().expect("one was just pushed, if there was none").partitions.push(PartitionData {
            partition_index: partition.name().partition,
            leader_epoch: change.leader_epoch.0,
            new_isr_with_epochs: change.isr.iter().map(member).collect(),
            leader_recovery_state: i8::from(change.is_recovering),
            partition_epoch: change.partition_epoch,
            ..Default::default()
        });
    }
    request
}

/// What an answer says of one partition. `None` if the same change must be asked for again.
fn outcome(answer: &AlterPartitionResponse, partition: &Partition) -> Option<IsrOutcome> {
    let topic = answer.topics.iter().find(|topic| topic.topic_id.0 == partition.topic_id().0)?;
    let found = topic.partitions.iter().find(|found| found.partition_index == partition.name().partition)?;
    match ErrorCode::from_code(found.error_code)? {
        ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted => Some(IsrOutcome::Refused),
        ErrorCode::None => Some(IsrOutcome::Agreed),
        // The change may have taken effect, or the partition has changed: the metadata will tell.
        ErrorCode::FencedLeaderEpoch
        | ErrorCode::InvalidRequest
        | ErrorCode::InvalidUpdateVersion
        | ErrorCode::NewLeaderElected
        | ErrorCode::UnknownTopicId
        | ErrorCode::UnknownTopicOrPartition => Some(IsrOutcome::Awaited),
        _ => None,
    }
}
