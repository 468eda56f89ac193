//! Deletes the records of partitions before an offset or a time, with DeleteRecords.
use std::collections::{BTreeMap, BTreeSet};

use env::join::{BoxedFuture, join_all};
use protocol::ErrorCode;
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::list_offsets_request::ListOffsetsRequest;
use record::TopicPartition;
use serde::Serialize;

use super::log_end_offsets::DEBUGGING_REPLICA_ID;
use crate::offset_lookup::{self, OffsetBounds, OffsetSpec, Offsets};
use crate::request_routing::by_topic;
use crate::{Error, Session, partition_name};

const AWAITS_UPLOAD: &str = "nothing is deleted yet, since the records are uploaded first, which an open transaction, \
    a conflict or a recent restart delays. `ottla tier status` shows the progress; then repeat the command";

/// A partition with its current and its new log start offset.
#[derive(Serialize)]
pub struct RecordDeletion {
    pub topic: String,
    pub partition: i32,
    pub start: i64,
    pub new_start: i64,
    pub end: i64,
    #[serde(rename = "goes")]
    pub deleted_offsets: i64,
}

pub async fn plan(
    session: &Session,
    partitions: &[TopicPartition],
    to: OffsetSpec,
) -> Result<Vec<RecordDeletion>, Error> {
    let bounds = match offset_lookup::bounds(session, partitions).await {
        Err(error) if error.code == Some(ErrorCode::OffsetNotAvailable) => {
            Box::pin(committed_bounds(session, partitions)).await.ok_or(error)?
        }
        bounds => bounds?,
    };

    let deletion = |(partition, new_start): (TopicPartition, i64)| {
        let OffsetBounds { start, end } = bounds[&partition];
        let (topic, partition) = (partition.topic.to_string(), partition.partition);
        RecordDeletion { topic, partition, start, new_start, end, deleted_offsets: new_start - start }
    };
    Ok(offset_lookup::resolve(session, partitions, to, &bounds).await?.into_iter().map(deletion).collect())
}

/// Takes the high watermarks from Fetch responses. ListOffsets withholds that of a new leader until its followers have
/// caught up, which those on full disks do only after the deletion.
async fn committed_bounds(
    session: &Session,
    partitions: &[TopicPartition],
) -> Option<BTreeMap<TopicPartition, OffsetBounds>> {
    let mut bounds = BTreeMap::new();
    for (leader, led) in session.client.cluster().by_leader(partitions) {
        // A Fetch at the log end offset reads no record, so damaged ones do not make it fail.
        let topics = offset_lookup::request_topics(led, offset_lookup::LATEST);
        let request = ListOffsetsRequest { replica_id: DEBUGGING_REPLICA_ID, topics, ..Default::default() };
        let mut ends = Offsets::new();
        for topic in session.call_broker(leader, &request, 1..=9).await.ok()?.topics {
            let found = topic.partitions.iter().filter(|found| found.error_code == 0);
            ends.extend(found.map(|it| (TopicPartition::new(topic.name.as_str(), it.partition_index), it.offset)));
        }

        let topics = by_topic(
            ends.keys(),
            |one| FetchPartition { partition: one.partition, fetch_offset: ends[one], ..Default::default() },
            |topic, partitions| FetchTopic { topic, partitions, ..Default::default() },
        );
        let request = FetchRequest { max_bytes: 0, topics, ..Default::default() };

        for topic in session.call_broker(leader, &request, 5..=12).await.ok()?.responses {
            for found in topic.partitions.iter().filter(|found| found.error_code == 0) {
                let partition = TopicPartition::new(topic.topic.as_str(), found.partition_index);
                let start = found.log_start_offset;
                bounds.insert(partition, OffsetBounds { start, end: found.high_watermark.max(start) });
            }
        }
    }
    partitions.iter().all(|partition| bounds.contains_key(partition)).then_some(bounds)
}

/// Sends DeleteRecords to each leader, and retries while leaders change. Returns the errors of single partitions.
pub async fn execute(session: &Session, plan: &[RecordDeletion]) -> Result<Vec<Error>, Error> {
    let plan = plan.iter().filter(|it| it.deleted_offsets > 0);
    let mut starts: Offsets =
        plan.map(|it| (TopicPartition::new(it.topic.as_str(), it.partition), it.new_start)).collect();
    let deadline = session.deadline();
    while !starts.is_empty() {
        // A leader that waits for a follower must not hold up the deletions of the others.
        let mut calls: Vec<BoxedFuture<'_, _>> = Vec::new();
        for (leader, partitions) in session.topics_of(starts.keys()).await?.by_leader(starts.keys()) {
            let topics = by_topic(
                partitions,
                |one| DeleteRecordsPartition {
                    partition_index: one.partition,
                    offset: starts[one],
                    ..Default::default()
                },
                |name, partitions| DeleteRecordsTopic { name, partitions, ..Default::default() },
            );
            let request = DeleteRecordsRequest { topics, timeout_ms: session.timeout_ms(), ..Default::default() };
            calls.push(Box::pin(async move { session.call_broker(leader, &request, 0..=2).await }));
        }

        let (mut errors, mut retriable) = (Vec::new(), BTreeSet::new());
        for response in join_all(calls).await {
            for topic in response?.topics {
                for result in topic.partitions.iter().filter(|result| result.error_code != 0) {
                    let partition = TopicPartition::new(topic.name.as_str(), result.partition_index);
                    let awaits_upload =
                        result.error_code == ErrorCode::RequestTimedOut.code() && result.low_watermark < 0;
                    let reason = awaits_upload.then_some(AWAITS_UPLOAD);
                    errors.push(Error::from_code(&partition_name(&partition), result.error_code, reason));
                    if ErrorCode::from_code(result.error_code).is_some_and(ErrorCode::is_retriable) {
                        retriable.insert(partition);
                    }
                }
            }
        }
        // Retry only if every error is retriable. The records that are deleted by now stay deleted.
        if retriable.is_empty() || retriable.len() < errors.len() || !session.backoff(deadline).await {
            return Ok(errors);
        }
        starts.retain(|partition, _| retriable.contains(partition));
    }
    Ok(Vec::new())
}
