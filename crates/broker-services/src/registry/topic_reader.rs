//! Reads the committed records and the offsets of the registry's topic from its leader, in one leader epoch. Another
//! broker is asked as by a consumer, so it may run Kafka. This broker's own log is read directly.
use std::time::Duration;

use protocol::ErrorCode;
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use record::{BrokerId, LeaderEpoch, Offset};
use replication::Partition;
use replication::purgatory::{DelayedRequest, WaitCondition};

use super::context::{Leadership, RETRY_BACKOFF, RegistryContext};
use crate::channels::broker_channel::Purpose;
use crate::committed_read::{Chunk, CommittedRead, READ_COMMITTED, ReadFailure};
use crate::error_codes;

const FETCH_BYTES: usize = 1 << 20;
const FETCH_WAIT: Duration = Duration::from_secs(1);
const CONSUMER: i32 = -1;
/// Followers respond to this replica id too.
const DEBUGGING_CONSUMER: i32 = -2;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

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
    let leader = context.leader(leadership)?;
    let wait = if may_wait { FETCH_WAIT } else { Duration::ZERO };
    let backoff_ends = context.after(RETRY_BACKOFF);

    let read = CommittedRead {
        topic: leadership.log.topic,
        partition: 0,
        leader_epoch: leadership.epoch,
        from,
        last_fetched_epoch: None,
        bytes_max: FETCH_BYTES,
    };
    let outcome = if leader == context.node_id {
        let partition = context.own_replica(leadership.log)?;
        read_own(context, &partition, &read, wait).await
    } else {
        read.remote(&context.broker_channel, leader, Purpose::RegistryFetch, CONSUMER, wait).await
    };

    match outcome {
        Ok(chunk) => {
            if chunk.parts.is_empty() && (may_wait || from < chunk.last_stable_offset) {
                // A leader may return nothing at once, as when it throttles the request.
                context.env.clock.sleep_until(backoff_ends).await;
            }
            Ok(Some(chunk))
        }
        Err(ReadFailure::Refused { code }) if code == ErrorCode::OffsetOutOfRange.code() => Ok(None),
        Err(ReadFailure::Refused { code }) => Err(context.refused(leader, code)),
        Err(ReadFailure::Unreachable(error)) => Err(unreachable(context, leader, &error)),
    }
}

async fn read_own(
    context: &RegistryContext,
    partition: &Partition,
    read: &CommittedRead,
    wait: Duration,
) -> Result<Chunk, ReadFailure> {
    // The waiter is registered before the check, since a commit in between would wake nobody.
    let waiting = DelayedRequest::new(1);
    let _registration = partition.register(WaitCondition::Committed(read.from.next()), &waiting);
    if partition.ends(Some(read.leader_epoch))?.high_watermark <= read.from {
        waiting.until(&*context.env.clock, context.after(wait)).await;
    }
    read.local(partition).await
}

pub(super) fn unreachable(context: &RegistryContext, broker: BrokerId, error: &connections::CallError) -> String {
    format!("Broker {broker}, which has the topic '{}', cannot be reached: {error}.", context.settings.topic)
}
