//! Judges the tiered topics: Kafka must have stopped copying them, and Ottla's bucket must have what Kafka has copied.
use client::{Client, Topic};
use env::Env;
use node_config::Config;
use record::{TopicId, TopicPartition};
use tier::TierSettings;
use tier::format::{Head, PartitionKey};

use super::description::Description;
use super::findings::Findings;
use super::findings::Grade::{Blocks, Differs, Unchecked};
use crate::tiered::{bucket, remote_ranges};

const MS_PER_HOUR: f64 = 3_600_000.0;

pub(super) fn judge_configs(cluster: &Description, findings: &mut Findings) {
    for (topic, configs) in cluster.topic_configs.iter().filter(|(_, configs)| configs.is_tiered()) {
        if !configs.is_copy_disabled() {
            let message = "Kafka still moves records of these topics to its tiered storage, which Ottla cannot read.";
            let remedy = "Run `ottla takeover copy-tier`. Then set remote.log.copy.disable=true, local.retention.ms=-2 and \
                          local.retention.bytes=-2 on each topic, and run it once more.";
            findings.add(Blocks, "tiered-topics", message, remedy).detail(topic);
        }
        report_growth(findings).detail(topic);
    }
}

fn report_growth(findings: &mut Findings) -> &mut super::Finding {
    let message = "Tiered topics keep all new records on the local disks until the takeover has finished, and retention \
                   does not apply to them while Ottla leads.";
    findings.add(Differs, "tiered-growth", message, "Make sure that the disks have the space for that time.")
}

/// Compares the bucket of the node's configuration with Kafka's remote records.
pub(super) async fn judge_bucket(
    env: &Env,
    client: &Client,
    cluster: &Description,
    config: Option<&Config>,
    findings: &mut Findings,
) {
    let is_tiered = |topic: &&Topic| cluster.topic_configs.get(&topic.name).is_some_and(|configs| configs.is_tiered());
    let topics: Vec<Topic> = cluster.topics.iter().filter(is_tiered).cloned().collect();
    let Some(cluster_id) = cluster.cluster_id.as_deref() else { return };
    if topics.is_empty() || cluster.kafka_nodes().next().is_none() {
        return;
    }
    let unchecked = |findings: &mut Findings, detail: String| {
        let message = "It is not known whether Ottla's bucket has the remote records of the tiered topics.";
        let remedy =
            "Run the check with --config and a file that has ottla.tier.url, while all partitions have a leader.";
        findings.add(Unchecked, "tier-copy", message, remedy).detail(detail);
    };
    let Some(config) = config else { return unchecked(findings, "no configuration was loaded".to_owned()) };
    let tier = match bucket::open(env, config, cluster_id, TierSettings::default()).await {
        Ok(tier) => tier,
        Err(error) => {
            let message = "Topics are tiered, and this node cannot use Ottla's bucket.";
            let remedy = "Correct ottla.tier.url and its options.";
            findings.add(Blocks, "tier-bucket", message, remedy).on([config.node_id]).detail(error);
            return;
        }
    };
    let ranges = remote_ranges::list(client, &topics).await;
    let partitions: Vec<_> =
        topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it))).collect();
    let keys = partitions.iter().map(|(topic, it)| PartitionKey { topic: TopicId(topic.id.0), index: it.index });
    let (heads, mut bytes_per_ms) = (bucket::load_heads(&tier, keys.collect()).await, 0.0);
    for ((topic, partition), head) in partitions.into_iter().zip(heads) {
        let name = TopicPartition::new(topic.name.as_str(), partition.index);
        match (ranges.get(&name), head) {
            (None, _) => unchecked(findings, format!("{name}: no leader tells its offsets")),
            (_, Err(error)) => unchecked(findings, format!("{name}: {error}")),
            (Some(range), Ok(head)) if head.tiered_end.max(range.start) < range.end => {
                let message = "Ottla's bucket lacks records that Kafka has moved to its tiered storage.";
                let detail = format!("{name}: offsets {} to {}", head.tiered_end.max(range.start), range.end - 1);
                findings.add(Blocks, "tier-copy", message, "Run `ottla takeover copy-tier`.").detail(detail);
            }
            (Some(_), Ok(head)) => bytes_per_ms += write_rate(&head).unwrap_or(0.0) * partition.replicas.len() as f64,
        }
    }
    if bytes_per_ms > 0.0 {
        let mib = (bytes_per_ms * MS_PER_HOUR / f64::from(1 << 20)).ceil();
        report_growth(findings)
            .detail(format!("about {mib} MiB an hour on all brokers together, at the rate of the past"));
    }
}

/// The bytes in a millisecond, by the timestamps of the records in the bucket.
fn write_rate(head: &Head) -> Option<f64> {
    let first = head.entries.first().filter(|first| first.max_timestamp.0 >= 0)?;
    let time_ms = head.max_timestamp()?.0 - first.max_timestamp.0;
    (time_ms > 0).then(|| (head.size_bytes() - first.size_bytes) as f64 / time_ms as f64)
}
