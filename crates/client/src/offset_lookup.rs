//! Resolves positions such as "an hour ago" to offsets, with ListOffsets requests to the partitions' leaders.
use std::collections::BTreeMap;

use env::collections::Collect;
use protocol::ErrorCode;
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use record::TopicPartition;

use crate::request_routing::by_topic;
use crate::{Error, Session, partition_name};

/// A position in a partition, which ListOffsets resolves to an offset.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum OffsetSpec {
    /// The current log start offset.
    Start,
    /// The current end offset, just after the last record.
    End,
    /// This many offsets after the log start offset.
    FromStart(i64),
    /// This many offsets before the end offset.
    FromEnd(i64),
    Offset(i64),
    /// The first record at or after this timestamp, in milliseconds since the Unix epoch.
    Time(i64),
    /// The first record that is at most this many milliseconds old.
    Ago(i64),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct OffsetRange {
    pub start: OffsetSpec,
    /// The position at which reading stops, or `None` to read without end.
    pub end: Option<OffsetSpec>,
}

/// The special timestamps with which ListOffsets requests the latest and the earliest offset.
pub const LATEST: i64 = -1;

pub(crate) const EARLIEST: i64 = -2;
/// The first offset on the leader's disk. Brokers before Kafka 3.5 refuse it.
pub(crate) const EARLIEST_LOCAL: i64 = -4;

const UNKNOWN_END: &str = "a new leader knows the end offset only once its followers have caught up; until then, \
                           records can be read from the start, without an end";

/// A partition's log start offset, and the offset after its last record.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct OffsetBounds {
    pub start: i64,
    pub end: i64,
}

pub type Offsets = BTreeMap<TopicPartition, i64>;

/// Returns the offset at `timestamp` in each partition, or -1 where there is none. Retries while leaders change.
pub(crate) async fn at(session: &Session, partitions: &[TopicPartition], timestamp: i64) -> Result<Offsets, Error> {
    look_up(session, partitions, timestamp, false).await
}

/// Returns the last stable offsets, at which the oldest open transaction begins, or else the log ends.
pub(crate) async fn last_stable(session: &Session, partitions: &[TopicPartition]) -> Result<Offsets, Error> {
    look_up(session, partitions, LATEST, true).await
}

async fn look_up(
    session: &Session,
    partitions: &[TopicPartition],
    timestamp: i64,
    is_read_committed: bool,
) -> Result<Offsets, Error> {
    let deadline = session.deadline();
    let mut offsets = Offsets::new();
    loop {
        let missing = partitions.iter().filter(|partition| !offsets.contains_key(*partition));
        let mut retriable = None;
        for (leader, wanted) in session.client.cluster().by_leader(missing) {
            retriable = list(session, leader, &wanted, timestamp, is_read_committed, &mut offsets).await?.or(retriable);
        }
        let Some(error) = retriable else { return Ok(offsets) };
        if !session.backoff(deadline).await {
            return Err(error);
        }
        session.topics_of(partitions).await?;
    }
}

pub async fn bounds(
    session: &Session,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, OffsetBounds>, Error> {
    let starts = at(session, partitions, EARLIEST).await?;
    let ends = at(session, partitions, LATEST).await?;
    let bounds = |(partition, start): (TopicPartition, i64)| {
        let end = ends[&partition].max(start);
        (partition, OffsetBounds { start, end })
    };
    Ok(starts.into_iter().map(bounds).collect_map())
}

/// Resolves `point` to an offset in each partition. An offset below the log start becomes the log start offset. An
/// offset beyond the end is an error, since waiting for it would look like success.
pub async fn resolve(
    session: &Session,
    partitions: &[TopicPartition],
    point: OffsetSpec,
    bounds: &BTreeMap<TopicPartition, OffsetBounds>,
) -> Result<Offsets, Error> {
    let timestamp = match point {
        OffsetSpec::Time(ms) => Some(ms),
        OffsetSpec::Ago(ms) => Some(session.env.clock.wall_ms() - ms),
        _ => None,
    };
    let of_time = match timestamp {
        Some(ms) => at(session, partitions, ms.max(0)).await?,
        None => Offsets::new(),
    };
    let mut offsets = Offsets::new();
    for partition in partitions {
        let OffsetBounds { start, end } = bounds[partition];
        let offset = match point {
            OffsetSpec::Start => start,
            OffsetSpec::End => end,
            OffsetSpec::FromStart(count) => start.saturating_add(count).min(end),
            OffsetSpec::FromEnd(count) => end.saturating_sub(count).max(start),
            OffsetSpec::Offset(offset) if offset > end => {
                let (topic, index) = (&partition.topic, partition.partition);
                let what = format!("{topic}/{index} has no offset {offset}");
                return Err(Error::not_found(what).hint(format!("its offsets are {start} to {end}")));
            }
            OffsetSpec::Offset(offset) => offset.max(start),
            OffsetSpec::Time(_) | OffsetSpec::Ago(_) => match of_time[partition] {
                -1 => end, // No record is at or after the timestamp.
                offset => offset,
            },
        };
        offsets.insert(partition.clone(), offset);
    }
    Ok(offsets)
}

pub(crate) fn request_topics<'a>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
    timestamp: i64,
) -> Vec<ListOffsetsTopic> {
    by_topic(
        partitions,
        |one| ListOffsetsPartition { partition_index: one.partition, timestamp, ..Default::default() },
        |name, partitions| ListOffsetsTopic { name, partitions, ..Default::default() },
    )
}

/// Sends ListOffsets to one leader and adds the results to `offsets`. Returns a retriable error if some are missing.
async fn list(
    session: &Session,
    leader: i32,
    wanted: &[&TopicPartition],
    timestamp: i64,
    is_read_committed: bool,
    offsets: &mut Offsets,
) -> Result<Option<Error>, Error> {
    if let Some(first) = wanted.first().filter(|_| leader < 0) {
        let error = Error::new(format!("{} has no leader", partition_name(first)));
        return Ok(Some(error.hint("`ottla cluster health` says why")));
    }

    let topics = request_topics(wanted.iter().copied(), timestamp);
    let request =
        ListOffsetsRequest { replica_id: -1, isolation_level: is_read_committed.into(), topics, ..Default::default() };
    let response = match session.call_broker(leader, &request, 1..=9).await {
        Ok(response) => response,
        Err(error) if error.is_retriable() => return Ok(Some(error.into())),
        Err(error) => return Err(error.into()),
    };
    let mut retriable = None;
    for topic in response.topics {
        for result in topic.partitions {
            let code = ErrorCode::from_code(result.error_code).unwrap_or(ErrorCode::UnknownServerError);
            let partition = TopicPartition::new(topic.name.as_str(), result.partition_index);
            match Error::check(&partition_name(&partition), code.code(), None) {
                Ok(()) => drop(offsets.insert(partition, result.offset)),
                Err(error) if code == ErrorCode::OffsetNotAvailable => {
                    retriable = Some(error.hint(UNKNOWN_END.to_owned()))
                }
                Err(error) if code.is_retriable() => retriable = Some(error),
                Err(error) => return Err(error),
            }
        }
    }
    let is_incomplete = wanted.iter().any(|partition| !offsets.contains_key(*partition));
    Ok(retriable.or_else(|| is_incomplete.then(|| Error::new("the broker's response lacks a partition"))))
}
