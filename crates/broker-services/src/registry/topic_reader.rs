//! Reads the committed records and the offsets of the registry's topic from its leader, in one leader epoch. Another
//! broker is asked as by a consumer, so it may run Kafka. This broker's own log is read directly.
use std::time::Duration;

use bytes::Bytes;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use protocol::{ErrorCode, Records, Uuid};
use record::{BrokerId, LeaderEpoch, Offset, ProducerId, ReadCommittedFilter};
use replication::Partition;
use replication::partition::{Fetch, ReadError, Visibility};
use replication::purgatory::{DelayedRequest, WaitCondition};
use storage::Slice;

use super::context::{Leadership, RETRY_BACKOFF, RegistryContext};
use crate::channels::broker_channel::Purpose;
use crate::error_codes;

const FETCH_BYTES: usize = 1 << 20;
const FETCH_WAIT: Duration = Duration::from_secs(1);
const CONSUMER: i32 = -1;
/// Followers respond to this replica id too.
const DEBUGGING_CONSUMER: i32 = -2;
const READ_COMMITTED: i8 = 1;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

#[derive(Default)]
pub(super) struct Chunk {
    /// The last batch of each part may be truncated.
    pub parts: Vec<Bytes>,
    pub aborted: ReadCommittedFilter,
    pub last_stable_offset: Offset,
}

/// The offset up to which a `read_committed` consumer reads. It is above every acknowledged record of the registry.
pub(super) async fn committed_end(context: &RegistryContext, leadership: Leadership) -> Result<Offset, String> {
    leader_offset(context, leadership, LATEST).await
}

pub(super) async fn log_start(context: &RegistryContext, leadership: Leadership) -> Result<Offset, String> {
    leader_offset(context, leadership, EARLIEST).await
}

/// Whether another replica knows this leader epoch, and no later one.
pub(super) async fn is_in_epoch(context: &RegistryContext, replica: BrokerId, epoch: LeaderEpoch) -> bool {
    list_offset(context, replica, DEBUGGING_CONSUMER, epoch, EARLIEST).await.is_ok()
}

async fn leader_offset(context: &RegistryContext, leadership: Leadership, timestamp: i64) -> Result<Offset, String> {
    let leader = context.leader(leadership)?;
    if leader != context.node_id {
        return list_offset(context, leader, CONSUMER, leadership.epoch, timestamp).await;
    }
    match context.own_replica(leadership.log)?.ends(Some(leadership.epoch)) {
        Ok(ends) if timestamp == EARLIEST => Ok(ends.log_start),
        Ok(ends) if ends.is_high_watermark_current() => Ok(ends.last_stable_offset),
        Ok(_) => Err(context.refused(leader, ErrorCode::OffsetNotAvailable.code())),
        Err(error) => Err(context.refused(leader, error_codes::of_read(&error).code())),
    }
}

async fn list_offset(
    context: &RegistryContext,
    broker: BrokerId,
    replica_id: i32,
    epoch: LeaderEpoch,
    timestamp: i64,
) -> Result<Offset, String> {
    let partitions = vec![ListOffsetsPartition { current_leader_epoch: epoch.0, timestamp, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: context.settings.topic.clone(), partitions, ..Default::default() }];
    let request = ListOffsetsRequest { replica_id, isolation_level: READ_COMMITTED, topics, ..Default::default() };
    let response = context.broker_channel.call(broker, Purpose::RegistryOffsets, &request, 5..=7).await;
    let response = response.map_err(|error| unreachable(context, broker, &error))?;
    match response.topics.first().and_then(|topic| topic.partitions.first()) {
        Some(found) if found.error_code == 0 && found.offset >= 0 => Ok(Offset(found.offset)),
        found => Err(context.refused(broker, found.map_or(-1, |found| found.error_code))),
    }
}

/// Waits a while for records at `from`. Returns `None` if that offset is outside the log.
pub(super) async fn read(
    context: &RegistryContext,
    leadership: Leadership,
    from: Offset,
    may_wait: bool,
) -> Result<Option<Chunk>, String> {
    let (leader, wait) = (context.leader(leadership)?, if may_wait { FETCH_WAIT } else { Duration::ZERO });
    let backoff_ends = context.after(RETRY_BACKOFF);
    let read = if leader == context.node_id {
        let partition = context.own_replica(leadership.log)?;
        let read = read_own(context, &partition, leadership.epoch, from, wait).await;
        read.map_err(|error| error_codes::of_read(&error).code())
    } else {
        fetch(context, leader, leadership, from, wait).await?
    };
    match read {
        Ok(chunk) => {
            if chunk.parts.is_empty() && (may_wait || from < chunk.last_stable_offset) {
                // A leader may return nothing at once, as when it throttles the request.
                context.env.clock.sleep_until(backoff_ends).await;
            }
            Ok(Some(chunk))
        }
        Err(code) if code == ErrorCode::OffsetOutOfRange.code() => Ok(None),
        Err(code) => Err(context.refused(leader, code)),
    }
}

async fn read_own(
    context: &RegistryContext,
    partition: &Partition,
    epoch: LeaderEpoch,
    from: Offset,
    wait: Duration,
) -> Result<Chunk, ReadError> {
    // The waiter is registered before the check, since a commit in between would wake nobody.
    let waiting = DelayedRequest::new(1);
    let _registration = partition.register(WaitCondition::Committed(from.next()), &waiting);
    if partition.ends(Some(epoch))?.high_watermark <= from {
        waiting.until(&*context.env.clock, context.after(wait)).await;
    }
    let (bytes_max, visibility, leader_epoch) = (FETCH_BYTES, Visibility::Committed, Some(epoch));
    let fetch = Fetch { from, bytes_max, minimum_one: true, visibility, leader_epoch, last_fetched_epoch: None };
    let (fetched, mut parts) = (partition.read(&fetch).await?, Vec::new());
    for slice in fetched.slices {
        parts.push(match slice {
            Slice::Memory(bytes) => bytes,
            Slice::File(slice) => partition.read_cold(slice).await.map_err(ReadError::Log)?,
        });
    }
    let aborted = fetched.aborted.iter().flatten().map(|it| (it.producer_id, it.first_offset)).collect();
    Ok(Chunk { parts, aborted, last_stable_offset: fetched.last_stable_offset })
}

/// The inner error is the code of the leader's response.
async fn fetch(
    context: &RegistryContext,
    leader: BrokerId,
    leadership: Leadership,
    from: Offset,
    wait: Duration,
) -> Result<Result<Chunk, i16>, String> {
    let partitions = vec![FetchPartition {
        current_leader_epoch: leadership.epoch.0,
        fetch_offset: from.0,
        partition_max_bytes: FETCH_BYTES as i32,
        ..Default::default()
    }];
    let request = FetchRequest {
        max_wait_ms: wait.as_millis() as i32,
        min_bytes: 1,
        max_bytes: FETCH_BYTES as i32,
        isolation_level: READ_COMMITTED,
        topics: vec![FetchTopic { topic_id: Uuid(leadership.log.topic.0), partitions, ..Default::default() }],
        ..Default::default()
    };
    // Version 13 is the first that names a topic by its id.
    let response = context.broker_channel.call(leader, Purpose::RegistryFetch, &request, 13..=13).await;
    let response = response.map_err(|error| unreachable(context, leader, &error))?;
    Ok(match response.responses.into_iter().flat_map(|topic| topic.partitions).next() {
        None if response.error_code == 0 => Err(ErrorCode::ThrottlingQuotaExceeded.code()),
        None => Err(response.error_code),
        Some(data) if data.error_code != 0 => Err(data.error_code),
        // Only a custom replica selector of Kafka sends a consumer without a rack to a follower.
        Some(data) if data.preferred_read_replica >= 0 => Err(ErrorCode::ReplicaNotAvailable.code()),
        Some(data) => Ok(Chunk {
            parts: match data.records {
                Some(Records::InMemory(bytes)) if !bytes.is_empty() => vec![bytes],
                _ => Vec::new(),
            },
            aborted: data
                .aborted_transactions
                .iter()
                .flatten()
                .map(|it| (ProducerId(it.producer_id), Offset(it.first_offset)))
                .collect(),
            last_stable_offset: Offset(data.last_stable_offset),
        }),
    })
}

pub(super) fn unreachable(context: &RegistryContext, broker: BrokerId, error: &connections::CallError) -> String {
    format!("Broker {broker}, which has the topic '{}', cannot be reached: {error}.", context.settings.topic)
}
