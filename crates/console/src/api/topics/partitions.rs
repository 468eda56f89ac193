//! The partitions of one topic, with their replicas, offsets and sizes.
use client::Partition;
use client::admin::topic_status::{self, ReplicaLogs};
use serde::Serialize;

use super::TopicName;
use crate::{ApiError, Caller, Int64, Order, Page, Paging};

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TopicPartition {
    partition: i32,
    leader: Option<i32>,
    leader_epoch: i32,
    /// The replicas, the preferred leader first.
    replicas: Vec<PartitionReplica>,
    start_offset: Option<Int64>,
    high_watermark: Option<Int64>,
    /// The offsets between those two.
    records: Option<Int64>,
    /// The size of the leader's log. It needs Describe on the cluster.
    size_bytes: Option<Int64>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PartitionReplica {
    broker: i32,
    in_sync: bool,
    offline: bool,
    /// How many offsets a replica outside the ISR is behind the high watermark.
    lag: Option<Int64>,
}

const ORDERS: &[Order<TopicPartition>] = &[
    ("partition", |a, b| a.partition.cmp(&b.partition)),
    ("leader", |a, b| a.leader.cmp(&b.leader)),
    ("replicas", |a, b| b.replicas_out_of_sync().cmp(&a.replicas_out_of_sync())),
    ("records", |a, b| a.records.cmp(&b.records)),
    ("size_bytes", |a, b| a.size_bytes.cmp(&b.size_bytes)),
];

pub async fn list(caller: Caller, name: TopicName, paging: Paging) -> Result<Page<TopicPartition>, ApiError> {
    let topic = topic_status::one(&caller.session, &name.topic).await?;
    let matching: Vec<&Partition> =
        topic.partitions.iter().filter(|it| paging.matches(&it.index.to_string())).collect();
    let page =
        |logs: &ReplicaLogs| paging.page(matching.iter().map(|it| TopicPartition::of(it, logs)).collect(), ORDERS);
    // Where the metadata alone decides the order, the brokers are asked only about the partitions of this page.
    let mut measured = matching.clone();
    if !matches!(paging.sort_field(), Some("records" | "size_bytes")) {
        let shown = page(&ReplicaLogs::default())?.items;
        measured.retain(|partition| shown.iter().any(|row| row.partition == partition.index));
    }
    let logs = topic_status::replica_logs(&caller.session, &topic.name, &measured).await?;
    Ok(page(&logs)?.problems(logs.failures))
}

impl TopicPartition {
    fn of(partition: &Partition, logs: &ReplicaLogs) -> TopicPartition {
        let leader = logs.get(partition.index, partition.leader);
        let (start, high_watermark) = (leader.and_then(|log| log.start), leader.and_then(|log| log.high_watermark));
        let below_high_watermark = |offset: Option<i64>| Some(Int64((high_watermark? - offset?).max(0)));
        let replica = |&broker: &i32| PartitionReplica {
            broker,
            in_sync: partition.isr.contains(&broker),
            offline: partition.offline.contains(&broker),
            lag: below_high_watermark(logs.get(partition.index, broker).and_then(|log| log.end)),
        };
        TopicPartition {
            partition: partition.index,
            leader: (partition.leader >= 0).then_some(partition.leader),
            leader_epoch: partition.leader_epoch,
            replicas: partition.replicas.iter().map(replica).collect(),
            start_offset: start.map(Int64),
            high_watermark: high_watermark.map(Int64),
            records: below_high_watermark(start),
            size_bytes: leader.and_then(|log| log.size_bytes).map(Int64),
        }
    }

    fn replicas_out_of_sync(&self) -> usize {
        self.replicas.iter().filter(|replica| !replica.in_sync).count()
    }
}
