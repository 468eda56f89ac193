//! ListOffsets at a broker of the source.
use client::{CallError, Connection};
use protocol::ErrorCode;
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use std::collections::BTreeMap;

use super::REQUEST_TIMEOUT;

/// From version 5 on, a new leader tells no offset until its high watermark is current (KIP-207).
const VERSIONS: std::ops::RangeInclusive<i16> = 5..=7;
const DEBUGGING_REPLICA_ID: i32 = -2;

#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Bound {
    LogStart,
    LastStableOffset,
    HighWatermark,
    /// It is the high watermark for a product that tells only that.
    LogEnd,
    /// The first record with this timestamp or a later one, or `i64::MAX` if there is none.
    FirstSince(i64),
}

/// A partition of the source, with the leader epoch in which its leader is to respond.
#[derive(Clone, Copy)]
pub(crate) struct SourcePosition<'a> {
    pub topic: &'a str,
    pub index: i32,
    pub leader_epoch: i32,
}

/// Returns the offset or the error code of each partition, in their order. Those of one topic must be neighbours.
pub(crate) async fn list(
    connection: &Connection,
    partitions: &[SourcePosition<'_>],
    bound: Bound,
) -> Result<Vec<Result<i64, i16>>, CallError> {
    let (timestamp, isolation_level) = match bound {
        Bound::LogStart => (-2, 0),
        Bound::LastStableOffset => (-1, 1),
        Bound::HighWatermark | Bound::LogEnd => (-1, 0),
        Bound::FirstSince(timestamp) => (timestamp.max(0), 0),
    };
    let partition_of = |it: &SourcePosition<'_>| ListOffsetsPartition {
        partition_index: it.index,
        current_leader_epoch: it.leader_epoch,
        timestamp,
        ..Default::default()
    };
    let topics = partitions.chunk_by(|one, other| one.topic == other.topic).map(|of_topic| ListOffsetsTopic {
        name: of_topic[0].topic.to_owned(),
        partitions: of_topic.iter().map(partition_of).collect(),
        ..Default::default()
    });
    let replica_id = if bound == Bound::LogEnd { DEBUGGING_REPLICA_ID } else { -1 };
    let request = ListOffsetsRequest { replica_id, isolation_level, topics: topics.collect(), ..Default::default() };
    let response = connection.call_within(&request, VERSIONS, REQUEST_TIMEOUT).await?;

    let mut found = BTreeMap::new();
    for topic in &response.topics {
        for it in &topic.partitions {
            let outcome = match it.error_code {
                0 if it.offset >= 0 => Ok(it.offset),
                0 if matches!(bound, Bound::FirstSince(_)) => Ok(i64::MAX),
                0 => Err(ErrorCode::OffsetNotAvailable.code()),
                code => Err(code),
            };
            found.insert((topic.name.as_str(), it.partition_index), outcome);
        }
    }
    let missing = Err(ErrorCode::UnknownTopicOrPartition.code());
    Ok(partitions.iter().map(|it| found.get(&(it.topic, it.index)).copied().unwrap_or(missing)).collect())
}
