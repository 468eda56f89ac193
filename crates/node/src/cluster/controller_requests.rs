//! Sends the AlterPartition and AssignReplicasToDirs requests of this broker's replicas to the controller.
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use broker_services::channels::controller_channel::{ControllerChannel, Purpose};
use env::BoxFuture;
use protocol::alter_partition_request::AlterPartitionRequest;
use protocol::alter_partition_response::AlterPartitionResponse;
use protocol::assign_replicas_to_dirs_request::{AssignReplicasToDirsRequest, DirectoryData, PartitionData, TopicData};
use protocol::{ErrorCode, Uuid};
use record::TopicId;
use replication::alter_partition::Controller;
use replication::log_dir_placement::Replica;

pub(crate) struct AlterPartitionSender {
    controller: Arc<ControllerChannel>,
    /// Numbers the requests, so that the controller ignores a delayed one that this broker has given up on.
    tries: AtomicU64,
}

impl AlterPartitionSender {
    pub fn new(controller: Arc<ControllerChannel>) -> Self {
        Self { controller, tries: AtomicU64::new(0) }
    }
}

impl Controller for AlterPartitionSender {
    fn alter_partition(&self, mut request: AlterPartitionRequest) -> BoxFuture<Result<AlterPartitionResponse, String>> {
        controller::set_attempt(&mut request, self.tries.fetch_add(1, Ordering::Relaxed));
        let controller = self.controller.clone();
        Box::pin(
            async move { controller.call(Purpose::AlterPartition, &request).await.map_err(|error| error.to_string()) },
        )
    }
}

/// The most assignments in one request, as in Kafka's `AssignmentsManager.MAX_ASSIGNMENTS_PER_REQUEST`.
pub(crate) const ASSIGNMENTS_MAX: usize = 2250;

/// Sends AssignReplicasToDirs to the controller. Returns the assignments that must be sent again.
pub(crate) async fn assign(
    controller: &ControllerChannel,
    (broker_id, broker_epoch): (i32, i64),
    assignments: Vec<(Replica, Uuid)>,
) -> Vec<(Replica, Uuid)> {
    let mut request = AssignReplicasToDirsRequest { broker_id, broker_epoch, ..Default::default() };
    for &((topic, partition_index), id) in &assignments {
        let at = request.directories.iter().position(|directory| directory.id == id).unwrap_or_else(|| {
            request.directories.push(DirectoryData { id, ..Default::default() });
            request.directories.len() - 1
        });
        let (topics, topic_id) = (&mut request.directories[at].topics, Uuid(topic.0));
        if topics.last().is_none_or(|last| last.topic_id != topic_id) {
            topics.push(TopicData { topic_id, ..Default::default() });
        }
        let partition = PartitionData { partition_index, ..Default::default() };
        topics.last_mut().expect("one was just pushed, if there was none").partitions.push(partition);
    }
    let answer = match controller.call(Purpose::Directories, &request).await {
        Ok(answer) if answer.error_code == 0 => answer,
        Ok(answer) => {
            let error = ErrorCode::from_code(answer.error_code);
            tracing::debug!(?error, "the controller has rejected AssignReplicasToDirs");
            return assignments;
        }
        Err(error) => {
            tracing::debug!(%error, "AssignReplicasToDirs could not be sent to the controller");
            return assignments;
        }
    };
    // The assignment of a deleted topic is not retried (KAFKA-17190), nor that of a replica that has left this broker.
    let is_done = |code: i16| {
        let done = [
            ErrorCode::None,
            ErrorCode::UnknownTopicId,
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::NotLeaderOrFollower,
        ];
        done.iter().any(|error| error.code() == code)
    };
    let mut taken = BTreeSet::new();
    for directory in &answer.directories {
        for topic in &directory.topics {
            let done = topic.partitions.iter().filter(|partition| is_done(partition.error_code));
            taken.extend(done.map(|partition| ((TopicId(topic.topic_id.0), partition.partition_index), directory.id)));
        }
    }
    assignments.into_iter().filter(|assignment| !taken.contains(assignment)).collect()
}
