//! Reads and commits the offsets of groups for a link's coordinator, at the broker that coordinates those groups.
use std::time::Duration;

use broker_services::error_codes;
use coordinator::group::{Caller, GroupRequest, VisibleTopics};
use coordinator::transaction::{Partitions, Producer};
use metadata::{GROUP_METADATA_TOPIC, Image};
use private_api::links::{
    CommitLinkOffsets, GroupOffsets, GroupState, LinkedTopic, Phase, RESERVED_PREFIX, ReadLinkOffsets, TopicState,
};
use protocol::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use protocol::{ErrorCode, Uuid};
use record::{ProducerEpoch, ProducerId, Sequence};
use storage::VerificationGuard;
use storage::producer_state::ProducerBatch;

use crate::context::{Context, check_code, reserved_id};
use crate::source::reading::collect_offsets;
use crate::task::concurrently;

const OFFSET_FETCH_VERSION: i16 = 9;
/// The last version in which the producer adds the partition of the offsets to its transaction.
const TXN_OFFSET_COMMIT_VERSION: i16 = 4;
/// How long a commit waits for this broker to learn that the group is held.
const HOLD_WAIT: Duration = Duration::from_secs(2);

pub(crate) async fn read(context: &Context, query: ReadLinkOffsets) -> Result<Vec<Option<GroupOffsets>>, String> {
    let reads = query.groups.iter().map(|id| read_group(context, id));
    concurrently(reads).await.into_iter().collect()
}

/// A group without members and offsets counts as missing.
async fn read_group(context: &Context, id: &str) -> Result<Option<GroupOffsets>, String> {
    let groups = &context.broker.groups;
    let fetch = async |require_stable| {
        let group = OffsetFetchRequestGroup { group_id: id.to_owned(), topics: None, ..Default::default() };
        let request = GroupRequest::OffsetFetch { group, require_stable };
        groups.request(id, &caller(OFFSET_FETCH_VERSION), request).await.into_offset_fetch(OFFSET_FETCH_VERSION)
    };

    // An application with exactly-once has pending offsets most of the time.
    let mut fetched = fetch(true).await;
    let is_unstable = |code: i16| code == ErrorCode::UnstableOffsetCommit.code();
    let unstable = fetched.topics.iter().filter(|topic| topic.partitions.iter().any(|it| is_unstable(it.error_code)));
    let unstable: Vec<&String> = unstable.map(|topic| &topic.name).collect();
    if !unstable.is_empty() && !unstable.iter().any(|topic| must_be_stable(&context.image(), id, topic)) {
        fetched = fetch(false).await;
    }

    if fetched.error_code == ErrorCode::GroupIdNotFound.code() {
        return Ok(None);
    }

    let partitions = || fetched.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
    let mut codes = partitions().map(|(_, it)| it.error_code).chain([fetched.error_code]);
    check_code(&format!("the group {id:.200}"), codes.find(|code| *code != 0).unwrap_or(0))?;

    let rows = partitions().map(|(topic, it)| (&topic.name, it.partition_index, it.committed_offset, &it.metadata));
    let offsets = collect_offsets(rows);
    let has_members = groups.summary(id).is_ok_and(|summary| summary.members > 0);
    Ok((has_members || !offsets.is_empty()).then_some(offsets))
}

/// Whether the link may replace the group's offsets in this topic.
fn must_be_stable(image: &Image, id: &str, topic: &str) -> bool {
    let operations = &image.operations;
    let is_truncated = |linked: LinkedTopic| match linked.state {
        TopicState::Truncating(_) => true,
        TopicState::Promoted => false,
        _ => operations.link(&linked.link).is_some_and(|link| link.phase == Phase::StoppingDrill),
    };

    id.starts_with(RESERVED_PREFIX)
        || operations.linked_group(id).is_some_and(|group| group.state != GroupState::Promoted)
        || image.linked_topic_by_name(topic).is_some_and(|(_, linked)| is_truncated(linked))
}

pub(crate) async fn commit(context: &Context, query: CommitLinkOffsets) -> Result<(), String> {
    // A promoted group's coordinator decides whether a truncation allows the commit.
    let is_in_drill =
        |image: &Image, id: &str| image.operations.linked_group(id).is_some_and(|it| it.state == GroupState::Drill);
    let is_ready = |image: &Image| {
        let has_topics = |offsets: &GroupOffsets| offsets.keys().all(|name| image.topics.by_name(name).is_some());
        query.groups.iter().all(|(id, offsets)| !is_in_drill(image, id) && has_topics(offsets))
    };
    if !context.until(is_ready, HOLD_WAIT).await {
        return Err("a group is not held, or a topic of its offsets is missing".to_owned());
    }

    let producer = Producer { id: ProducerId(query.producer_id), epoch: ProducerEpoch(query.producer_epoch) };
    let transactional_id = reserved_id(&query.name);
    let commits =
        (query.groups.iter()).map(|(id, offsets)| commit_group(context, &transactional_id, producer, id, offsets));

    let codes = concurrently(commits).await;
    query.groups.iter().zip(codes).try_for_each(|((id, _), code)| check_code(&format!("the group {id:.200}"), code))
}

async fn commit_group(
    context: &Context,
    transactional_id: &str,
    producer: Producer,
    id: &str,
    offsets: &GroupOffsets,
) -> i16 {
    let guard = match verify(context, transactional_id, producer, id).await {
        Ok(guard) => guard,
        Err(error) => return error.code(),
    };

    // The source's leader epochs mean nothing here, so the offsets have none.
    let image = context.image();
    let partition_of = |(index, (offset, metadata)): (&i32, &(i64, String))| TxnOffsetCommitRequestPartition {
        partition_index: *index,
        committed_offset: *offset,
        committed_metadata: Some(metadata.clone()),
        ..Default::default()
    };
    let topics = offsets.iter().filter_map(|(name, partitions)| {
        Some(TxnOffsetCommitRequestTopic {
            name: name.clone(),
            topic_id: Uuid(image.topics.by_name(name)?.id.0),
            partitions: partitions.iter().map(partition_of).collect(),
            ..Default::default()
        })
    });
    let request = TxnOffsetCommitRequest {
        transactional_id: transactional_id.to_owned(),
        group_id: id.to_owned(),
        producer_id: producer.id.0,
        producer_epoch: producer.epoch.0,
        topics: topics.collect(),
        ..Default::default()
    };

    let request = GroupRequest::TxnOffsetCommit { request, guard: guard.0 };
    let response = context.broker.groups.request(id, &caller(TXN_OFFSET_COMMIT_VERSION), request).await;
    let response = response.into_txn_offset_commit();
    response
        .topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .map(|it| it.error_code)
        .find(|code| *code != 0)
        .unwrap_or(0)
}

/// Asks the transaction coordinator whether the transaction is still open, so that a late commit cannot leave it hanging.
async fn verify(
    context: &Context,
    transactional_id: &str,
    producer: Producer,
    group: &str,
) -> Result<VerificationGuard, ErrorCode> {
    let broker = &context.broker;
    let index = broker.groups.partition_of(group).ok_or(ErrorCode::NotCoordinator)?;
    let replica = broker.replica(GROUP_METADATA_TOPIC, index).ok().filter(|replica| replica.is_leader());
    let replica = replica.ok_or(ErrorCode::NotCoordinator)?;

    let batch = ProducerBatch {
        id: producer.id,
        epoch: producer.epoch,
        first_sequence: Sequence::NONE,
        last_sequence: Sequence::NONE,
        transactional: true,
    };
    let begun = replica.begin_verification(&batch, false).map_err(|error| error_codes::of_producer(&error))?;
    let Some(guard) = begun else { return Ok(VerificationGuard::NONE) };

    let partitions = Partitions::from([(GROUP_METADATA_TOPIC.to_owned(), [index].into())]);
    let verdicts = broker.transactions.verify(transactional_id, producer, partitions, false).await;
    verdicts.into_values().find(|error| error.is_error()).map_or(Ok(guard), Err)
}

fn caller(version: i16) -> Caller {
    Caller {
        version,
        client_id: "ottla-link".to_owned(),
        host: String::new(),
        visible_topics: VisibleTopics::default(),
    }
}
