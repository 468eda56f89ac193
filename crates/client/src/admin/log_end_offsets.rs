//! Fetches the log end offset of every replica. Each broker is asked about its own replicas, so the result is also right
//! for a follower that cannot reach its leader. The replicas of a broker that does not respond are left out.
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::list_offsets_request::ListOffsetsRequest;
use record::TopicPartition;

use crate::offset_lookup::{LATEST, request_topics};
use crate::{Connection, Session, Topic};

/// With this replica id, followers also respond to ListOffsets, and return their log end offset.
pub(super) const DEBUGGING_REPLICA_ID: i32 = -2;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the log end offsets by partition and broker id.
pub async fn fetch(session: &Session, topics: &[Topic]) -> BTreeMap<(TopicPartition, i32), i64> {
    // A topic may be named twice, and a broker rejects a request that has a partition twice.
    let mut by_broker: BTreeMap<i32, BTreeSet<TopicPartition>> = BTreeMap::new();
    for topic in topics {
        for partition in &topic.partitions {
            for broker in &partition.replicas {
                by_broker.entry(*broker).or_default().insert(TopicPartition::new(topic.name.as_str(), partition.index));
            }
        }
    }
    let timeout = session.timeout.min(RESPONSE_TIMEOUT);
    let calls = by_broker.into_iter().map(|(broker, partitions)| {
        let topics = request_topics(&partitions, LATEST);
        let request = ListOffsetsRequest { replica_id: DEBUGGING_REPLICA_ID, topics, ..Default::default() };
        (
            broker,
            move |connection: Connection| async move { connection.call_within(&request, 1..=9, timeout).await.ok() },
        )
    });
    let mut ends = BTreeMap::new();
    for (broker, response) in session.call_each(calls, timeout).await {
        for topic in response.topics {
            for found in topic.partitions.iter().filter(|found| found.error_code == 0 && found.offset >= 0) {
                ends.insert((TopicPartition::new(topic.name.as_str(), found.partition_index), broker), found.offset);
            }
        }
    }
    ends
}
