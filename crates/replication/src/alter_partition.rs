//! Sends ISR changes to the controller, with one AlterPartition request in flight for all pending partitions. This
//! corresponds to Kafka's `DefaultAlterPartitionManager` and the ISR expiration task of `ReplicaManager`.
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::counters::Counter;
use env::sync::Mutex;
use env::{BoxFuture, Env};
use protocol::alter_partition_request::{AlterPartitionRequest, BrokerState, PartitionData, TopicData};
use protocol::alter_partition_response::AlterPartitionResponse;
use protocol::{ErrorCode, Uuid};
use record::{BrokerId, TopicId};
use tokio::sync::Notify;

use crate::leader::{IsrChange, IsrOutcome};
use crate::{Partition, Replicas};

/// The channel through which leaders send ISR changes to the controller.
pub trait Controller: Send + Sync {
    /// Sends the request to the active controller. The error says why it could not be delivered.
    fn alter_partition(&self, request: AlterPartitionRequest) -> BoxFuture<Result<AlterPartitionResponse, String>>;
}

/// The backoff after the controller was unreachable or rejected the whole request.
const BACKOFF: Duration = Duration::from_millis(50);
/// The maximum number of partitions in one AlterPartition request.
const PARTITIONS_MAX: usize = 10_000;

/// Counts the ISR changes that the controller has accepted for partitions led by this broker.
#[derive(Debug, Default)]
pub struct IsrChanges {
    pub shrinks: Counter,
    pub expansions: Counter,
}

/// A set of partitions that wait for a background task to check them.
#[derive(Default)]
pub(crate) struct PartitionQueue {
    partitions: Mutex<BTreeMap<(TopicId, i32), Weak<Partition>>>,
    wake: Notify,
}

impl PartitionQueue {
    pub fn push(&self, partition: &Arc<Partition>) {
        self.partitions.lock().insert(key_of(partition), Arc::downgrade(partition));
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
        if !rest.is_empty() {
            self.wake.notify_one();
        }
        let taken = std::mem::replace(&mut *partitions, rest);
        taken.into_values().filter_map(|partition| partition.upgrade()).collect()
    }
}

/// Periodically checks the followers of the led partitions that are not idle, so that lagging ones leave the ISR.
pub(crate) async fn watch_followers(env: Env, replicas: Weak<Replicas>, lag_max: Duration) {
    loop {
        env.clock.sleep_until(env.clock.now() + lag_max / 2).await;
        let Some(replicas) = replicas.upgrade() else { return };
        replicas.check_lagging_followers();
    }
}

/// Sends pending ISR changes to the controller until `Replicas` is dropped.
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
            // The same request is retried until it gets a response, since the change may already have taken effect.
            match controller.alter_partition(request(node, broker_epoch, &changes)).await {
                Ok(answer) if answer.error_code == 0 => break Some(answer),
                Ok(answer) => {
                    let error = ErrorCode::from_code(answer.error_code);
                    tracing::debug!(?error, "the controller has rejected an AlterPartition request");
                }
                Err(reason) => tracing::debug!(reason, "cannot send AlterPartition to the controller"),
            }
            if replicas.upgrade().is_none_or(|replicas| replicas.node_and_epoch().1 != broker_epoch) {
                break None; // The broker has registered again, so the request's broker epoch is stale.
            }
            env.clock.sleep_until(env.clock.now() + BACKOFF).await;
        };
        let Some(answer) = answer else {
            changes.clear();
            continue;
        };
        let outcomes = outcomes(&answer);
        changes.retain(|(partition, change)| match outcomes.get(&key_of(partition)).copied() {
            Some(outcome) => {
                partition.isr_change_answered(change, outcome);
                if outcome == IsrOutcome::Agreed {
                    if change.is_expansion { &agreed.expansions } else { &agreed.shrinks }.add(1);
                }
                false
            }
            None => true,
        });
        // A follower that the controller refuses, as it does a damaged one, may be proposed again with each Fetch.
        if !changes.is_empty() || outcomes.values().any(|outcome| *outcome == IsrOutcome::Refused) {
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

fn key_of(partition: &Partition) -> (TopicId, i32) {
    (partition.topic_id(), partition.name().partition)
}

/// The results in an AlterPartition response. The change of a partition that has none must be retried.
fn outcomes(answer: &AlterPartitionResponse) -> BTreeMap<(TopicId, i32), IsrOutcome> {
    let partitions = answer.topics.iter().flat_map(|topic| {
        let topic_id = TopicId(topic.topic_id.0);
        topic.partitions.iter().filter_map(move |one| Some(((topic_id, one.partition_index), outcome(one.error_code)?)))
    });
    partitions.collect()
}

fn outcome(error_code: i16) -> Option<IsrOutcome> {
    match ErrorCode::from_code(error_code)? {
        ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted => Some(IsrOutcome::Refused),
        ErrorCode::None => Some(IsrOutcome::Agreed),
        // The change may have taken effect, or the partition has changed. The next metadata update will show which.
        ErrorCode::FencedLeaderEpoch
        | ErrorCode::InvalidRequest
        | ErrorCode::InvalidUpdateVersion
        | ErrorCode::NewLeaderElected
        | ErrorCode::UnknownTopicId
        | ErrorCode::UnknownTopicOrPartition => Some(IsrOutcome::Awaited),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn the_task_is_woken_for_partitions_that_did_not_fit_into_a_request() {
        let queue = PartitionQueue::default();
        let keys = (0..=PARTITIONS_MAX as i32).map(|index| (TopicId([1; 16]), index));
        queue.partitions.lock().extend(keys.map(|key| (key, Weak::new())));
        for is_any_left in [true, false] {
            queue.take();
            assert_eq!(pin!(queue.pushed()).poll(&mut Context::from_waker(Waker::noop())).is_ready(), is_any_left);
        }
    }
}
