//! Finds the offsets of each partition that Kafka may have only in its tiered storage.
use std::collections::BTreeMap;
use std::ops::Range;

use client::{CallError, Client, Partition, Purpose, Topic};
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use record::{Offset, TopicPartition};

const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
/// Followers respond only to this replica id.
const DEBUGGING_REPLICA: i32 = -2;

/// Each range begins at the leader's log start. A partition whose leader has not responded is left out.
///
/// A leader that does not copy may not know the end of its tiered records, so every replica is asked, also for its local
/// start. No range ends above Kafka's tiered records, since Kafka could not take back a replica that began there.
pub(crate) async fn list(client: &Client, topics: &[Topic]) -> BTreeMap<TopicPartition, Range<Offset>> {
    let (mut starts, mut ends) = (BTreeMap::new(), BTreeMap::new());
    let brokers: Vec<i32> = client.cluster().brokers.keys().copied().collect();
    for broker in brokers {
        let Ok(local_starts) = offsets(client, broker, topics, EARLIEST_LOCAL).await else { continue };
        let Ok(last_tiered) = offsets(client, broker, topics, LATEST_TIERED).await else { continue };
        starts.extend(offsets(client, broker, topics, EARLIEST).await.unwrap_or_default());
        for (name, end) in local_starts.into_iter().chain(last_tiered.into_iter().map(|(name, last)| (name, last + 1)))
        {
            let known = ends.entry(name).or_insert(end);
            *known = end.max(*known);
        }
    }
    let range = |(name, start): (TopicPartition, i64)| {
        let end = start.max(*ends.get(&name)?);
        Some((name, Offset(start)..Offset(end)))
    };
    starts.into_iter().filter_map(range).collect()
}

/// Only leaders are asked for the log start, since that of a follower may be behind.
async fn offsets(
    client: &Client,
    broker: i32,
    topics: &[Topic],
    timestamp: i64,
) -> Result<Vec<(TopicPartition, i64)>, CallError> {
    let is_asked = |it: &&Partition| it.leader == broker || timestamp != EARLIEST && it.isr.contains(&broker);
    let partition =
        |it: &Partition| ListOffsetsPartition { partition_index: it.index, timestamp, ..Default::default() };
    let topic = |it: &Topic| {
        let partitions = it.partitions.iter().filter(is_asked).map(partition).collect();
        ListOffsetsTopic { name: it.name.clone(), partitions, ..Default::default() }
    };
    let topics: Vec<_> = topics.iter().map(topic).filter(|topic| !topic.partitions.is_empty()).collect();
    if topics.is_empty() {
        return Ok(Vec::new());
    }
    let request = ListOffsetsRequest { replica_id: DEBUGGING_REPLICA, topics, ..Default::default() };
    let (connection, mut found) = (client.broker(broker, Purpose::General).await?, Vec::new());
    for topic in connection.call_within(&request, 9..=9, client.options().request_timeout).await?.topics {
        let served = topic.partitions.iter().filter(|it| it.error_code == 0 && (0..i64::MAX).contains(&it.offset));
        found.extend(served.map(|it| (TopicPartition::new(topic.name.as_str(), it.partition_index), it.offset)));
    }
    Ok(found)
}
