//! Handles DeleteRecords like `ReplicaManager.deleteRecords`. It responds once the new log start offset is durable.
use std::collections::BTreeMap;
use std::time::Duration;

use broker_services::error_codes;
use broker_services::required_acl_permissions::On;
use data_plane::request_context::{Call, RequestResult};
use env::Instant;
use protocol::ErrorCode;
use protocol::delete_records_request::DeleteRecordsRequestView;
use protocol::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsResponse, DeleteRecordsTopicResult,
};
use record::Offset;
use replication::partition::DeleteRecordsError;

/// The special offset that means "delete up to the high watermark".
const ALL: i64 = -1;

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
    let deadline = clock.now() + Duration::from_millis(request.timeout_ms.max(0) as u64);
    let mut topics = Vec::with_capacity(wanted.len());
    for (name, offsets) in wanted {
        let allowed = call.check(On::Topic(name));
        let mut partitions = Vec::with_capacity(offsets.len());
        for (index, offset) in offsets {
            let deleted = match allowed {
                Ok(()) => delete(&call, name, index, offset, deadline).await,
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

/// Deletes records and returns the low watermark, with REQUEST_TIMED_OUT if some replicas lag behind.
async fn delete(
    call: &Call,
    topic: &str,
    index: i32,
    offset: i64,
    deadline: Instant,
) -> Result<(Offset, ErrorCode), ErrorCode> {
    let partition = call.broker.partition(topic, index)?;
    if metadata::is_internal(topic) {
        return Err(ErrorCode::InvalidTopicException);
    }
    if is_only_compacted(call, topic) {
        return Err(ErrorCode::PolicyViolation);
    }
    let offset = match offset {
        ALL => partition.ends(None).map_err(|error| error_codes::of_read(&error))?.high_watermark,
        0.. => Offset(offset),
        _ => return Err(ErrorCode::OffsetOutOfRange),
    };
    partition.delete_records(offset).await.map_err(|error| match &error {
        DeleteRecordsError::Log(error) => error_codes::of_log_start(error),
        DeleteRecordsError::NotLeader => ErrorCode::NotLeaderOrFollower,
        DeleteRecordsError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
    })?;
    match partition.until_deleted(offset, &*call.broker.env.clock, deadline).await {
        None => Err(ErrorCode::NotLeaderOrFollower),
        Some(low_watermark) if low_watermark < offset => Ok((low_watermark, ErrorCode::RequestTimedOut)),
        Some(low_watermark) => Ok((low_watermark, ErrorCode::None)),
    }
}
