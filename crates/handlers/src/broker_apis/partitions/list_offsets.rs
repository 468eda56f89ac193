//! Handles ListOffsets, like Kafka's `ReplicaManager.fetchOffset` and `Partition.fetchOffsetForTimestamp`.
use std::collections::{BTreeMap, BTreeSet};

use broker::error_codes;
use broker::required_acl_permissions::On;
use protocol::ErrorCode;
use protocol::list_offsets_request::{ListOffsetsPartitionView, ListOffsetsRequestView};
use protocol::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse};
use record::{LeaderEpoch, Offset, Timestamp};
use replication::partition::{Partition, Visibility};
use storage::TimestampOffset;

use crate::broker_apis::request_context::{Call, RequestResult};

// Kafka's special ListOffsets timestamps. `SINCE` has the first request version that supports each.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;
const SINCE: [(i64, i16); 6] = [
    (LATEST, 1),
    (EARLIEST, 1),
    (MAX_TIMESTAMP, 7),
    (EARLIEST_LOCAL, 8),
    (LATEST_TIERED, 9),
    (EARLIEST_PENDING_UPLOAD, 11),
];
const CONSUMER_REPLICA_ID: i32 = -1;
/// The replica id of a debugging client, to which followers respond too.
const DEBUGGING_REPLICA_ID: i32 = -2;

pub async fn handle(call: Call) -> RequestResult {
    let request: ListOffsetsRequestView<'_> = call.request()?;
    let visibility = match (request.replica_id, request.isolation_level) {
        (CONSUMER_REPLICA_ID, 1) => Visibility::Committed,
        (CONSUMER_REPLICA_ID, _) => Visibility::Uncommitted,
        _ => Visibility::Debugging,
    };
    let asked = count(&request);
    let mut answered = BTreeSet::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let allowed = call.check(On::Topic(topic.name));
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in topic.partitions {
            if !answered.insert((topic.name, partition.partition_index)) {
                continue;
            }
            let mut found = match (allowed, asked[&(topic.name, partition.partition_index)]) {
                (Err(error), _) => Err(error),
                (Ok(()), 1) => find(&call, topic.name, &partition, visibility).await,
                (Ok(()), _) => Err(ErrorCode::InvalidRequest),
            };
            if request.replica_id == DEBUGGING_REPLICA_ID && matches!(found, Err(ErrorCode::NotLeaderOrFollower)) {
                found = find_on_follower(&call, topic.name, &partition).map(Some);
            }
            partitions.push(respond(call.version, partition.partition_index, found));
        }
        if partitions.is_empty() {
            continue;
        }
        topics.push(ListOffsetsTopicResponse { name: topic.name.to_owned(), partitions, ..Default::default() });
    }
    call.reply(&ListOffsetsResponse { topics, ..Default::default() })
}

/// Counts how often each partition is requested. Duplicates are an error (`ListOffsetsRequest.duplicatePartitions`).
fn count<'r>(request: &ListOffsetsRequestView<'r>) -> BTreeMap<(&'r str, i32), u32> {
    let mut asked = BTreeMap::new();
    for topic in request.topics {
        for partition in topic.partitions {
            *asked.entry((topic.name, partition.partition_index)).or_default() += 1;
        }
    }
    asked
}

async fn find(
    call: &Call,
    topic: &str,
    asked: &ListOffsetsPartitionView<'_>,
    visibility: Visibility,
) -> Result<Option<TimestampOffset>, ErrorCode> {
    let timestamp = asked.timestamp;
    if timestamp < 0 && !SINCE.iter().any(|&(special, since)| special == timestamp && call.version >= since) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let partition = call.broker.partition(topic, asked.partition_index)?;
    let epoch = Some(LeaderEpoch(asked.current_leader_epoch)).filter(|epoch| *epoch != LeaderEpoch::NONE);
    let ends = partition.ends(epoch).map_err(|error| error_codes::of_read(&error))?;
    let up_to = partition.visible_end(&ends, visibility).map_err(|error| error_codes::of_read(&error))?;
    let is_client = matches!(visibility, Visibility::Committed | Visibility::Uncommitted);
    let unsettled = match call.version {
        _ if !is_client || ends.is_high_watermark_current() => None,
        5.. => Some(ErrorCode::OffsetNotAvailable),
        _ => Some(ErrorCode::LeaderNotAvailable),
    };
    let at = |offset: Offset, leader_epoch| TimestampOffset { timestamp: Timestamp::NONE, offset, leader_epoch };
    let found = match timestamp {
        LATEST => Some(at(up_to, ends.epoch)).filter(|_| unsettled.is_none()),
        EARLIEST | EARLIEST_LOCAL => {
            let epoch = partition.log().epoch_at(ends.log_start).unwrap_or(LeaderEpoch::NONE);
            Some(at(ends.log_start, epoch))
        }
        // There is no tiered storage, so these offsets do not exist.
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD => return Ok(None),
        MAX_TIMESTAMP => by_time(call, &partition, partition.offset_of_max_timestamp(up_to)).await?,
        _ => by_time(call, &partition, partition.offset_for_timestamp(Timestamp(timestamp), up_to)).await?,
    };
    match (found, unsettled) {
        (None, Some(error)) => Err(error), // The record may be above a new leader's stale high watermark.
        (found, _) => Ok(found),
    }
}

/// Returns the log start or log end offset of a follower. Only leaders search by timestamp.
fn find_on_follower(
    call: &Call,
    topic: &str,
    asked: &ListOffsetsPartitionView<'_>,
) -> Result<TimestampOffset, ErrorCode> {
    let image = call.broker.image();
    let known = image.topics.by_name(topic).and_then(|topic| topic.partitions.find(asked.partition_index));
    let epoch = known.ok_or(ErrorCode::UnknownTopicOrPartition)?.leader_epoch;
    let log = call.broker.partition(topic, asked.partition_index)?.log();
    let ends = log.ends();
    let (offset, leader_epoch) = match (LeaderEpoch(asked.current_leader_epoch), asked.timestamp) {
        (named, _) if named > epoch => return Err(ErrorCode::UnknownLeaderEpoch),
        (named, _) if named < epoch && named != LeaderEpoch::NONE => return Err(ErrorCode::FencedLeaderEpoch),
        (_, LATEST) => (ends.log_end, epoch),
        (_, EARLIEST | EARLIEST_LOCAL) => (ends.log_start, log.epoch_at(ends.log_start).unwrap_or(LeaderEpoch::NONE)),
        _ => return Err(ErrorCode::NotLeaderOrFollower),
    };
    Ok(TimestampOffset { timestamp: Timestamp::NONE, offset, leader_epoch })
}

async fn by_time(
    call: &Call,
    partition: &Partition,
    lookup: impl Future<Output = Result<Option<TimestampOffset>, replication::partition::ReadError>>,
) -> Result<Option<TimestampOffset>, ErrorCode> {
    let found = call.broker.replicas.read_timeout().run(&partition.directory(), lookup).await;
    found.ok_or(ErrorCode::KafkaStorageError)?.map_err(|error| {
        tracing::warn!(partition = %partition.name(), ?error, "no offset could be found by time");
        error_codes::of_read(&error)
    })
}

fn respond(
    version: i16,
    index: i32,
    found: Result<Option<TimestampOffset>, ErrorCode>,
) -> ListOffsetsPartitionResponse {
    let nothing = ListOffsetsPartitionResponse { partition_index: index, ..Default::default() };
    match found {
        Ok(Some(found)) => ListOffsetsPartitionResponse {
            timestamp: found.timestamp.0,
            offset: found.offset.0,
            leader_epoch: if version >= 4 { found.leader_epoch.0 } else { LeaderEpoch::NONE.0 },
            ..nothing
        },
        Ok(None) => nothing,
        Err(error) => ListOffsetsPartitionResponse { error_code: error.code(), ..nothing },
    }
}
