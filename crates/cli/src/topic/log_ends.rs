//! Finds how far each replica of a partition is. Every broker is asked about its own replicas, so one that is cut off from
//! its leader tells the truth. A broker that does not respond leaves its replicas unknown.
use std::collections::BTreeMap;
use std::time::Duration;

use client::{Partition, Purpose, Topic};
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use record::TopicPartition;
use tokio::sync::oneshot;

use crate::connect::Session;
use crate::consume::offsets::LATEST;

/// With `ListOffsetsRequest.DEBUGGING_REPLICA_ID` followers respond too, and with the end of their log.
const DEBUGGING_REPLICA_ID: i32 = -2;
const RESPONSE_MAX: Duration = Duration::from_secs(3);

/// The log end offsets by partition and broker.
pub struct LogEnds(BTreeMap<(TopicPartition, i32), i64>);

impl LogEnds {
    pub async fn of<'t>(session: &Session, topics: impl Iterator<Item = &'t Topic>) -> LogEnds {
        let timeout = session.timeout.min(RESPONSE_MAX);
        let deadline = session.env.clock.now() + timeout;
        let ask = |(broker, topics): (i32, Vec<ListOffsetsTopic>)| {
            let (client, clock) = (session.client.clone(), session.env.clock.clone());
            let list = async move {
                let request = ListOffsetsRequest { replica_id: DEBUGGING_REPLICA_ID, topics, ..Default::default() };
                let connection = client.broker(broker, Purpose::General).await.ok()?;
                Some(connection.call_within(&request, 1..=9, timeout).await.ok()?.topics)
            };
            let (result, response) = oneshot::channel();
            let task = async move {
                let _ = result.send(tokio::select! { biased;
                    topics = list => topics,
                    () = clock.sleep_until(deadline) => None,
                });
            };
            session.env.spawn.task("log ends", Box::pin(task));
            (broker, response)
        };
        let mut ends = BTreeMap::new();
        for (broker, response) in by_broker(topics).into_iter().map(ask).collect::<Vec<_>>() {
            for topic in response.await.ok().flatten().unwrap_or_default() {
                for found in topic.partitions.iter().filter(|found| found.error_code == 0 && found.offset >= 0) {
                    ends.insert(
                        (TopicPartition::new(topic.name.as_str(), found.partition_index), broker),
                        found.offset,
                    );
                }
            }
        }
        LogEnds(ends)
    }

    pub fn end(&self, topic: &Topic, partition: &Partition, broker: i32) -> Option<i64> {
        self.0.get(&(TopicPartition::new(topic.name.as_str(), partition.index), broker)).copied()
    }

    /// How many offsets the replica is behind its leader. It may have responded later than the leader, and be ahead.
    pub fn lag(&self, topic: &Topic, partition: &Partition, broker: i32) -> Option<i64> {
        Some((self.end(topic, partition, partition.leader)? - self.end(topic, partition, broker)?).max(0))
    }
}

fn by_broker<'t>(topics: impl Iterator<Item = &'t Topic>) -> BTreeMap<i32, Vec<ListOffsetsTopic>> {
    // A topic may be named twice, and a request that has a partition twice is refused.
    let topics: BTreeMap<&String, &Topic> = topics.map(|topic| (&topic.name, topic)).collect();
    let mut by_broker: BTreeMap<i32, Vec<ListOffsetsTopic>> = BTreeMap::new();
    for (name, topic) in topics {
        let mut of_topic: BTreeMap<i32, Vec<ListOffsetsPartition>> = BTreeMap::new();
        for partition in &topic.partitions {
            let latest =
                ListOffsetsPartition { partition_index: partition.index, timestamp: LATEST, ..Default::default() };
            partition.replicas.iter().for_each(|broker| of_topic.entry(*broker).or_default().push(latest.clone()));
        }
        for (broker, partitions) in of_topic {
            let asked = ListOffsetsTopic { name: name.clone(), partitions, ..Default::default() };
            by_broker.entry(broker).or_default().push(asked);
        }
    }
    by_broker
}
