//! Finds where leader epochs end, with OffsetForLeaderEpoch requests to the partitions' leaders.
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use protocol::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use protocol::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderEpochResponse};
use record::TopicPartition;

use crate::request_routing::by_topic;
use crate::{Error, Session, partition_name};

pub const VERSIONS: RangeInclusive<i16> = 3..=4;

/// `epochs_of` returns the partition's current leader epoch or -1, and the epoch whose end is wanted.
pub fn request<'a>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
    epochs_of: impl Fn(&TopicPartition) -> (i32, i32),
) -> OffsetForLeaderEpochRequest {
    let partition_of = |one: &TopicPartition| {
        let (current_leader_epoch, leader_epoch) = epochs_of(one);
        OffsetForLeaderPartition { partition: one.partition, current_leader_epoch, leader_epoch, ..Default::default() }
    };
    let topic_of = |topic, partitions| OffsetForLeaderTopic { topic, partitions, ..Default::default() };
    let topics = by_topic(partitions, partition_of, topic_of);
    OffsetForLeaderEpochRequest { replica_id: -1, topics, ..Default::default() }
}

pub fn results(response: OffsetForLeaderEpochResponse) -> BTreeMap<TopicPartition, EpochEndOffset> {
    let mut found = BTreeMap::new();
    for topic in response.topics {
        for result in topic.partitions {
            found.insert(TopicPartition::new(topic.topic.as_str(), result.partition), result);
        }
    }
    found
}

/// Returns the end offset of each partition's epoch, or -1 if its leader lacks that epoch. Retries while leaders change.
pub(crate) async fn ends(
    session: &Session,
    epochs: &BTreeMap<TopicPartition, i32>,
) -> Result<BTreeMap<TopicPartition, i64>, Error> {
    let deadline = session.deadline();
    let mut ends = BTreeMap::new();
    loop {
        let missing = epochs.keys().filter(|partition| !ends.contains_key(*partition));
        for (leader, wanted) in session.client.cluster().by_leader(missing) {
            let request = request(wanted, |partition| (-1, epochs[partition]));
            let found = session.call_broker(leader, &request, VERSIONS).await.map(results).unwrap_or_default();
            for (partition, result) in found.into_iter().filter(|(_, result)| result.error_code == 0) {
                let is_known = epochs.get(&partition) == Some(&result.leader_epoch);
                ends.insert(partition, if is_known { result.end_offset } else { -1 });
            }
        }

        let Some(missing) = epochs.keys().find(|partition| !ends.contains_key(*partition)) else { return Ok(ends) };
        if !session.backoff(deadline).await {
            let error = Error::new(format!("the leader of {} does not tell its epochs", partition_name(missing)));
            return Err(error.hint("`ottla cluster health` says why"));
        }
        session.topics_of(std::slice::from_ref(missing)).await?;
    }
}
