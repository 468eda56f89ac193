//! Copies the remote records of all tiered topics from a running cluster into the bucket. The heads have the progress, so
//! a copy that was interrupted continues there, and one that is repeated adds only what Kafka has tiered since.
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use client::{Client, Purpose, Topic, Topics};
use env::{Backoff, Env};
use node_config::Config;
use record::{LeaderEpoch, Offset, TopicId};
use serde::Serialize;
use tier::format::{Head, PartitionKey};
use tier::{Tier, TierError, TierSettings, Uploader};

use super::kafka_source::KafkaSource;
use super::{bucket, remote_ranges};
use crate::check::{TOPICS_PER_REQUEST, topic_configs};
use crate::concurrency::side_by_side;

/// A partition is given up after so many attempts without progress. They outlast a leader election.
const ATTEMPTS_MAX: u32 = 6;
const BACKOFF: Backoff = Backoff::unbounded(Duration::from_millis(500));
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// With this memory, a partition fills one object while another is on its way. Half of it is meant for downloads.
const PARTITION_BUFFER_BYTES: usize = 64 << 20;

#[derive(Clone, Copy, Debug)]
pub struct CopyOptions {
    pub bytes_per_second_max: u64,
    pub concurrent_partitions: usize,
}

#[derive(Debug, Default, Serialize)]
pub struct CopyReport {
    /// The bytes that this run has uploaded.
    pub copied_bytes: u64,
    pub partitions: Vec<CopiedPartition>,
    /// The topics without `remote.log.copy.disable`, of which Kafka may tier more.
    pub still_copying: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct CopiedPartition {
    pub topic: String,
    pub partition: i32,
    /// The bucket has the records below this offset. It is `None` after an error.
    pub tiered_end: Option<i64>,
    pub error: Option<String>,
}

/// `connect` returns a client with connections of its own. `progress` gets the bytes that have been uploaded.
pub async fn copy_tier(
    env: &Env,
    connect: &(dyn Fn() -> Client + Sync),
    config: &Config,
    options: CopyOptions,
    progress: &mut (dyn FnMut(u64) + Send),
) -> Result<CopyReport, String> {
    let (client, mut report) = (connect(), CopyReport::default());
    let cluster = client.metadata(Topics::All).await.map_err(|error| error.to_string())?;
    let topics = tiered_topics(&client, &cluster.topics, &mut report.still_copying).await?;
    let settings = TierSettings {
        copy_bytes_per_second_max: options.bytes_per_second_max,
        buffer_bytes_max: options.concurrent_partitions * PARTITION_BUFFER_BYTES,
        ..TierSettings::default()
    };
    let cluster_id = cluster.id.as_deref().ok_or("The brokers do not tell their cluster id.")?;
    let tier = bucket::open(env, config, cluster_id, settings).await?;
    tier.bucket.probe().await?;
    let mut copies = Vec::new();
    for (topic, partition) in topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it.index))) {
        let key = PartitionKey { topic: TopicId(topic.id.0), index: partition };
        let copy = PartitionCopy { tier: tier.clone(), client: connect(), topic: topic.name.clone(), key, end: None };
        // The future is made only when it is this partition's turn, since it is large.
        copies.push(async move { Box::pin(copy.run()).await });
        report.partitions.push(CopiedPartition { topic: topic.name.clone(), partition, tiered_end: None, error: None });
    }
    let watch = async {
        let mut renew_at = env.clock.now();
        loop {
            if env.clock.now() >= renew_at {
                // Without the permit each partition stops, and reports the reason.
                drop(bucket::renew_permit(&tier).await);
                renew_at = env.clock.now() + tier.settings().lease / 3;
            }
            progress(tier.counters.copy_bytes.load(Relaxed));
            env.clock.sleep_until(env.clock.now() + PROGRESS_INTERVAL).await;
        }
    };
    let outcomes = tokio::select! { biased;
        outcomes = side_by_side(env, options.concurrent_partitions, copies) => outcomes,
        outcomes = watch => outcomes,
    };
    for (partition, outcome) in report.partitions.iter_mut().zip(outcomes) {
        (partition.tiered_end, partition.error) = (outcome.as_ref().ok().map(|end| end.0), outcome.err());
    }
    Ok(CopyReport { copied_bytes: tier.counters.copy_bytes.load(Relaxed), ..report })
}

async fn tiered_topics(client: &Client, all: &[Topic], still_copying: &mut Vec<String>) -> Result<Vec<Topic>, String> {
    let broker = client.cluster().brokers.keys().next().copied().ok_or("The cluster has no running broker.")?;
    let connection = client.broker(broker, Purpose::General).await.map_err(|error| error.to_string())?;
    let mut tiered = Vec::new();
    for topics in all.chunks(TOPICS_PER_REQUEST) {
        let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
        let mut described = topic_configs(&connection, &names).await?;
        for topic in topics {
            let configs = described.remove(&topic.name).unwrap_or_else(|| Err("the response lacks it".to_owned()));
            let configs = configs.map_err(|error| format!("The topic {} cannot be described: {error}.", topic.name))?;
            if configs.is_tiered() {
                tiered.push(topic.clone());
                still_copying.extend((!configs.is_copy_disabled()).then(|| topic.name.clone()));
            }
        }
    }
    Ok(tiered)
}

struct PartitionCopy {
    tier: Arc<Tier>,
    client: Client,
    topic: String,
    key: PartitionKey,
    /// Where Kafka's remote records ended when the copy began. A copy that followed them might never end.
    end: Option<Offset>,
}

impl PartitionCopy {
    async fn run(mut self) -> Result<Offset, String> {
        let mut uploader = Box::new(Uploader::new(self.tier.clone(), self.key, &self.topic, LeaderEpoch(0)));
        let (clock, mut reached, mut failures) = (self.tier.env.clock.clone(), Offset::ZERO, 0);
        loop {
            let error = match Box::pin(self.upload(&mut uploader)).await {
                Ok(head) if Some(head.tiered_end) >= self.end => return Ok(head.tiered_end),
                Ok(head) if head.tiered_end > reached => {
                    (reached, failures) = (head.tiered_end, 0);
                    continue;
                }
                Ok(head) => format!("The leader has no whole batch at offset {}.", head.tiered_end),
                Err(TierError::Conflict(how)) => {
                    let directory = self.key.directory();
                    return Err(format!("{how} Delete {directory} in the cluster's directory of the bucket."));
                }
                Err(error) if error.is_damaged_head() => {
                    let directory = self.key.directory();
                    return Err(format!(
                        "The head is damaged. Delete {directory} in the cluster's directory of the bucket."
                    ));
                }
                Err(error @ TierError::Fenced(_)) => return Err(error.to_string()),
                Err(error) => error.to_string(),
            };
            failures += 1;
            if failures == ATTEMPTS_MAX {
                return Err(error);
            }
            clock.sleep_until(clock.now() + BACKOFF.delay(failures - 1)).await;
        }
    }

    /// Finds the leader and the log start again, since both may have changed, and uploads the next objects.
    async fn upload(&mut self, uploader: &mut Uploader) -> Result<Arc<Head>, TierError> {
        let names = std::slice::from_ref(&self.topic);
        let cluster = self.client.metadata(Topics::Named { names, create: false }).await;
        let cluster = cluster.map_err(|error| TierError::Source(format!("The cluster cannot be reached: {error}.")))?;
        let mut topic = cluster.topics.iter().find(|topic| topic.id.0 == self.key.topic.0).cloned();
        topic.iter_mut().for_each(|topic| topic.partitions.retain(|partition| partition.index == self.key.index));
        let leader = topic.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.leader).next();
        let range = Box::pin(remote_ranges::list(&self.client, topic.as_slice())).await.into_values().next();
        let Some((leader, range)) = leader.zip(range) else {
            return Err(TierError::Source("No leader tells the offsets of the partition.".to_owned()));
        };
        let source = Box::pin(KafkaSource::open(&self.client, leader, &self.topic, self.key, range.start)).await?;
        Box::pin(uploader.upload(&source, *self.end.get_or_insert(range.end))).await
    }
}
