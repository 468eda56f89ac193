//! Handles ListOffsets, like Kafka's `ReplicaManager.fetchOffset` and `Partition.fetchOffsetForTimestamp`.
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_services::error_codes;
use broker_services::future_combinators::{BoxedFuture, before, join_all};
use broker_services::required_acl_permissions::On;
use data_plane::request_context::{Call, RequestResult};
use protocol::ErrorCode;
use protocol::list_offsets_request::{ListOffsetsPartitionView, ListOffsetsRequestView};
use protocol::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse};
use record::{LeaderEpoch, Offset, Timestamp};
use replication::partition::{Partition, Visibility};
use storage::TimestampOffset;
use tier::TierSettings;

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
/// How many partitions of one request may wait for the bucket at a time.
const REMOTE_LOOKUPS_MAX: usize = 64;

type Found = Result<Option<TimestampOffset>, ErrorCode>;

/// A lookup that may need the bucket, with the places of its topic and its partition in the response.
struct RemoteLookup<'r> {
    place: (usize, usize),
    found: BoxedFuture<'r, Found>,
}

pub async fn handle(call: Call) -> RequestResult {
    let request: ListOffsetsRequestView<'_> = call.request()?;
    let visibility = match (request.replica_id, request.isolation_level) {
        (CONSUMER_REPLICA_ID, 1) => Visibility::Committed,
        (CONSUMER_REPLICA_ID, _) => Visibility::Uncommitted,
        _ => Visibility::Debugging,
    };
    let asked = count(&request);
    let mut answered = BTreeSet::new();
    let (mut topics, mut remote) = (Vec::with_capacity(request.topics.len()), Vec::new());
    for topic in request.topics {
        let allowed = call.check(On::Topic(topic.name));
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in topic.partitions {
            if !answered.insert((topic.name, partition.partition_index)) {
                continue;
            }
            let mut found = match (allowed, asked[&(topic.name, partition.partition_index)]) {
                (Err(error), _) => Err(error),
                (Ok(()), 1) if may_need_bucket(&call, topic.name, &partition) => {
                    let (call, name, asked) = (&call, topic.name, partition);
                    let found = Box::pin(async move { find(call, name, &asked, visibility).await });
                    remote.push(RemoteLookup { place: (topics.len(), partitions.len()), found });
                    Ok(None)
                }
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
    find_remote(&call, request.timeout_ms, remote, &mut topics).await;
    call.reply(&ListOffsetsResponse { topics, ..Default::default() })
}

fn may_need_bucket(call: &Call, topic: &str, asked: &ListOffsetsPartitionView<'_>) -> bool {
    matches!(asked.timestamp, 0..|LATEST_TIERED| EARLIEST_PENDING_UPLOAD)
        && call.broker.partition(topic, asked.partition_index).is_ok_and(|partition| partition.log().is_tiered())
}

/// Runs the lookups side by side until the request's timeout, or else the broker's (`DelayedRemoteListOffsets`).
async fn find_remote(
    call: &Call,
    timeout_ms: i32,
    mut lookups: Vec<RemoteLookup<'_>>,
    topics: &mut [ListOffsetsTopicResponse],
) {
    if lookups.is_empty() {
        return;
    }
    let (clock, tier) = (&*call.broker.env.clock, call.broker.replicas.tier());
    let timeout = match timeout_ms {
        1.. => Duration::from_millis(timeout_ms as u64),
        _ => tier.map_or(TierSettings::default().list_offsets_timeout, |tier| tier.settings().list_offsets_timeout),
    };
    let deadline = clock.now() + timeout;
    while !lookups.is_empty() {
        let (mut places, mut running) = (Vec::new(), Vec::<BoxedFuture<'_, Option<Found>>>::new());
        for RemoteLookup { place, found } in lookups.split_off(lookups.len().saturating_sub(REMOTE_LOOKUPS_MAX)) {
            places.push(place);
            running.push(Box::pin(before(clock, deadline, found)));
        }
        for ((topic, partition), found) in places.into_iter().zip(join_all(running).await) {
            let response = &mut topics[topic].partitions[partition];
            *response =
                respond(call.version, response.partition_index, found.unwrap_or(Err(ErrorCode::RequestTimedOut)));
        }
    }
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

async fn find(call: &Call, topic: &str, asked: &ListOffsetsPartitionView<'_>, visibility: Visibility) -> Found {
    let timestamp = asked.timestamp;
    if timestamp < 0 && !SINCE.iter().any(|&(special, since)| special == timestamp && call.version >= since) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let partition = call.broker.partition(topic, asked.partition_index)?;
    let epoch = Some(LeaderEpoch(asked.current_leader_epoch)).filter(|epoch| *epoch != LeaderEpoch::NONE);
    let ends = partition.ends(epoch).map_err(|error| error_codes::of_read(&error))?;
    let up_to = partition.visible_end(&ends, visibility).map_err(|error| error_codes::of_read(&error))?;
    let is_client = matches!(visibility, Visibility::Committed | Visibility::Uncommitted);
    let is_limit_unknown = visibility == Visibility::Committed && partition.log().awaits_recovery_point();
    let unsettled = match call.version {
        _ if !is_client || ends.is_high_watermark_current() && !is_limit_unknown => None,
        5.. => Some(ErrorCode::OffsetNotAvailable),
        _ => Some(ErrorCode::LeaderNotAvailable),
    };
    let at = |offset: Offset, leader_epoch| TimestampOffset { timestamp: Timestamp::NONE, offset, leader_epoch };
    let log = partition.log();
    let with_epoch = |offset: Offset| at(offset, log.epoch_at(offset).unwrap_or(LeaderEpoch::NONE));
    let found = match timestamp {
        LATEST => unsettled.is_none().then_some(at(up_to, ends.epoch)),
        EARLIEST => Some(with_epoch(ends.log_start)),
        EARLIEST_LOCAL => Some(with_epoch(ends.local_start)),
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD if !log.is_tiered() => return Ok(None),
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD => {
            let tiered_end =
                Box::pin(partition.load_tiered_end()).await.map_err(|error| error_codes::of_read(&error))?;
            let Some(offset) = tiered_offset(timestamp, tiered_end, ends.log_start, ends.local_start) else {
                return Ok(None);
            };
            (offset < up_to).then_some(with_epoch(offset))
        }
        MAX_TIMESTAMP => by_time(call, &partition, partition.offset_of_max_timestamp(up_to)).await?,
        _ => by_time(call, &partition, partition.offset_for_timestamp(Timestamp(timestamp), up_to)).await?,
    };
    match (found, unsettled) {
        (None, Some(error)) => Err(error), // The record may be above a new leader's stale high watermark.
        (found, _) => Ok(found),
    }
}

/// Returns the last offset in the bucket (KIP-1005), or the first one that has yet to be uploaded (KIP-1023).
fn tiered_offset(timestamp: i64, tiered_end: Option<Offset>, log_start: Offset, local_start: Offset) -> Option<Offset> {
    match (timestamp, tiered_end) {
        (LATEST_TIERED, _) => tiered_end.map(|end| end - 1),
        (_, Some(end)) => Some(end.max(log_start)),
        (_, None) => (local_start == log_start).then_some(log_start),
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
    let with_epoch = |offset: Offset| (offset, log.epoch_at(offset).unwrap_or(LeaderEpoch::NONE));
    let (offset, leader_epoch) = match (LeaderEpoch(asked.current_leader_epoch), asked.timestamp) {
        (named, _) if named > epoch => return Err(ErrorCode::UnknownLeaderEpoch),
        (named, _) if named < epoch && named != LeaderEpoch::NONE => return Err(ErrorCode::FencedLeaderEpoch),
        (_, LATEST) => (ends.log_end, epoch),
        (_, EARLIEST) => with_epoch(ends.tiered_start),
        (_, EARLIEST_LOCAL) => with_epoch(ends.log_start),
        _ => return Err(ErrorCode::NotLeaderOrFollower),
    };
    Ok(TimestampOffset { timestamp: Timestamp::NONE, offset, leader_epoch })
}

async fn by_time(
    call: &Call,
    partition: &Partition,
    lookup: impl Future<Output = Result<Option<TimestampOffset>, replication::partition::ReadError>>,
) -> Found {
    let found = call.broker.replicas.read_timeout().run(&partition.directory(), lookup).await;
    found.ok_or(ErrorCode::KafkaStorageError)?.map_err(|error| {
        tracing::warn!(partition = %partition.name(), ?error, "no offset could be found by time");
        error_codes::of_read(&error)
    })
}

fn respond(version: i16, index: i32, found: Found) -> ListOffsetsPartitionResponse {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tiered_offsets_are_those_of_kafka() {
        let both = |end: Option<i64>, start, local_start| {
            let of = |timestamp| tiered_offset(timestamp, end.map(Offset), Offset(start), Offset(local_start));
            [LATEST_TIERED, EARLIEST_PENDING_UPLOAD].map(|timestamp| of(timestamp).map_or(-1, |offset| offset.0))
        };
        assert_eq!(both(Some(50), 10, 40), [49, 50]);
        assert_eq!(both(Some(50), 60, 60), [49, 60]);
        assert_eq!(both(None, 10, 10), [-1, 10]);
        assert_eq!(both(None, 10, 40), [-1, -1]);
    }
}
