//! Handles DeleteRecords like `ReplicaManager.deleteRecords`. It responds once the new log start offset is durable.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_services::error_codes;
use broker_services::required_acl_permissions::On;
use data_plane::request_context::{Call, RequestResult};
use env::Instant;
use env::join::{BoxedFuture, join_all};
use protocol::ErrorCode;
use protocol::delete_records_request::DeleteRecordsRequestView;
use protocol::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsResponse, DeleteRecordsTopicResult,
};
use record::Offset;
use replication::Partition;
use replication::partition::DeleteRecordsError;

/// The special offset that means "delete up to the high watermark".
const ALL: i64 = -1;
/// This many deletions share a commit of the journal, of which a full disk has only a limited number.
const CONCURRENT_MAX: usize = 256;
/// Within these limits, a request waits for half of its timeout for the upload of the records that it deletes.
const UPLOAD_WAIT_MIN: Duration = Duration::from_secs(5);
const UPLOAD_WAIT_MAX: Duration = Duration::from_secs(20);

/// A partition, and the offset below which its leader deletes the records.
type LocalOutcome = Result<(Arc<Partition>, Offset), ErrorCode>;

pub async fn handle(call: Call) -> RequestResult {
    let request: DeleteRecordsRequestView<'_> = call.request()?;
    // If a partition is named twice, its last offset wins, as in Kafka.
    let mut wanted: BTreeMap<&str, BTreeMap<i32, i64>> = BTreeMap::new();
    for topic in request.topics {
        for partition in topic.partitions {
            wanted.entry(topic.name).or_default().insert(partition.partition_index, partition.offset);
        }
    }
    let clock = &*call.broker.env.clock;
    let timeout = Duration::from_millis(request.timeout_ms.max(0) as u64);
    let deadline = clock.now() + timeout;
    let upload_deadline = clock.now() + (timeout / 2).clamp(UPLOAD_WAIT_MIN, UPLOAD_WAIT_MAX);

    // All uploads begin before any is awaited, so that a partition which uses up the deadline costs no other its upload.
    let mut targets = Vec::new();
    for (name, offsets) in &wanted {
        let allowed = call.check(On::Topic(name));
        targets
            .extend(offsets.iter().map(|(index, offset)| allowed.and_then(|()| prepare(&call, name, *index, *offset))));
    }

    // All deletions are made before any is awaited, so that one round of fetches takes them to the followers.
    let mut outcomes = Vec::new();
    for targets in targets.chunks(CONCURRENT_MAX) {
        let begin = |target| -> BoxedFuture<'_, _> { Box::pin(delete(&call, target, upload_deadline)) };
        outcomes.extend(join_all(targets.iter().cloned().map(begin).collect()).await);
    }

    let deadline = deadline.max(clock.now() + timeout / 2);
    let mut outcomes = outcomes.into_iter();
    let mut topics = Vec::with_capacity(wanted.len());
    for (name, offsets) in wanted {
        let mut partitions = Vec::with_capacity(offsets.len());
        for (index, outcome) in offsets.into_keys().zip(&mut outcomes) {
            let deleted = match outcome {
                Ok((partition, offset)) => await_followers(&call, &partition, offset, deadline).await,
                Err(error) => Err(error),
            };
            let (low_watermark, error) = deleted.unwrap_or_else(|error| (Offset(-1), error));
            partitions.push(DeleteRecordsPartitionResult {
                partition_index: index,
                low_watermark: low_watermark.0,
                error_code: error.code(),
                ..Default::default()
            });
        }
        topics.push(DeleteRecordsTopicResult { name: name.to_owned(), partitions, ..Default::default() });
    }
    call.reply(&DeleteRecordsResponse { topics, ..Default::default() })
}

/// Whether the topic's `cleanup.policy` is `compact` without `delete`, which forbids deleting records.
fn is_only_compacted(call: &Call, topic: &str) -> bool {
    let broker = &call.broker;
    let configs = broker.replicas.broker_configs();
    let cleanup = broker.image().topic_config(topic, broker.node_id, configs).cleanup;
    cleanup.compact && !cleanup.delete
}

/// Checks a deletion, and begins the upload of its records.
fn prepare(call: &Call, topic: &str, index: i32, offset: i64) -> LocalOutcome {
    let partition = call.broker.partition(topic, index)?;
    if metadata::is_internal(topic) {
        return Err(ErrorCode::InvalidTopicException);
    }
    if is_only_compacted(call, topic) || partition.is_restoring() || !partition.link_role().allows_deletion() {
        return Err(ErrorCode::PolicyViolation);
    }
    let offset = match offset {
        ALL => partition.ends(None).map_err(|error| error_codes::of_read(&error))?.high_watermark,
        0.. => Offset(offset),
        _ => return Err(ErrorCode::OffsetOutOfRange),
    };

    if let Some(tiering) = &call.broker.tiering {
        tiering.request_upload(&partition, offset);
    }
    Ok((partition, offset))
}

async fn delete(call: &Call, target: LocalOutcome, upload_deadline: Instant) -> LocalOutcome {
    let (partition, offset) = target?;
    if let Some(tiering) = &call.broker.tiering
        && !tiering.upload_before_trim(&partition, offset, upload_deadline).await
    {
        return Err(ErrorCode::RequestTimedOut);
    }
    // A restore may have begun during the wait.
    if partition.is_restoring() {
        return Err(ErrorCode::PolicyViolation);
    }

    partition.delete_records(offset).await.map_err(|error| match &error {
        DeleteRecordsError::Log(error) => error_codes::of_log_start(error),
        DeleteRecordsError::NotLeader => ErrorCode::NotLeaderOrFollower,
        DeleteRecordsError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
    })?;
    Ok((partition, offset))
}

/// Returns the low watermark, with REQUEST_TIMED_OUT if some replicas lag behind.
async fn await_followers(
    call: &Call,
    partition: &Partition,
    offset: Offset,
    deadline: Instant,
) -> Result<(Offset, ErrorCode), ErrorCode> {
    match partition.until_deleted(offset, &*call.broker.env.clock, deadline).await {
        None => Err(ErrorCode::NotLeaderOrFollower),
        Some(low_watermark) if low_watermark < offset => Ok((low_watermark, ErrorCode::RequestTimedOut)),
        Some(low_watermark) => Ok((low_watermark, ErrorCode::None)),
    }
}
