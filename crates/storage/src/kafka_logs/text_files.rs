//! Parses and formats Kafka's small text files: the offset checkpoints, `leader-epoch-checkpoint`, `partition.metadata`
//! and `.kafka_cleanshutdown`. An error says what is wrong, and the caller adds the path.
use std::collections::BTreeMap;

use record::{LeaderEpoch, Offset, TopicId, TopicPartition};

use crate::leader_epochs::LeaderEpochs;

pub(super) type Offsets = BTreeMap<TopicPartition, Offset>;

/// Parses a `CheckpointFile`: the version 0, the number of entries, and a line for each. An empty file has no entries.
fn parse_checkpoint<T>(text: &str, parse: impl Fn(&[&str]) -> Option<T>) -> Result<Vec<T>, String> {
    let mut lines = text.lines();
    if lines.next().is_some_and(|version| version != "0") {
        return Err("line 1 is not the version 0".to_owned());
    }
    let count: usize = lines.next().map_or(Ok(0), str::parse).map_err(|_| "line 2 is not a number")?;
    let entry = |(index, line): (usize, &str)| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        parse(&fields).ok_or_else(|| format!("line {} is malformed", index + 3))
    };
    let entries: Vec<T> = lines.enumerate().map(entry).collect::<Result<_, _>>()?;
    if entries.len() != count {
        return Err(format!("the file has {} entries instead of {count}", entries.len()));
    }
    Ok(entries)
}

fn format_checkpoint(lines: impl Iterator<Item = String>) -> String {
    let lines: Vec<String> = lines.collect();
    format!("0\n{}\n{}", lines.len(), lines.concat())
}

pub(super) fn parse_offsets(text: &str) -> Result<Offsets, String> {
    let entries = parse_checkpoint(text, |fields| {
        let [topic, partition, offset] = fields else { return None };
        Some((TopicPartition::new(*topic, partition.parse().ok()?), Offset(offset.parse().ok()?)))
    });
    Ok(entries?.into_iter().collect())
}

pub(super) fn format_offsets(offsets: &Offsets) -> String {
    format_checkpoint(offsets.iter().map(|(name, offset)| format!("{} {} {offset}\n", name.topic, name.partition)))
}

pub(super) fn parse_epochs(text: &str) -> Result<LeaderEpochs, String> {
    let entries = parse_checkpoint(text, |fields| {
        let [epoch, start] = fields else { return None };
        let (epoch, start) = (epoch.parse().ok()?, start.parse().ok()?);
        (epoch >= 0 && start >= 0).then_some((LeaderEpoch(epoch), Offset(start)))
    });
    let mut epochs = LeaderEpochs::default();
    for (epoch, start) in entries? {
        epochs.assign(epoch, start);
    }
    Ok(epochs)
}

pub(super) fn format_epochs(epochs: &LeaderEpochs) -> String {
    format_checkpoint(epochs.iter().map(|entry| format!("{} {}\n", entry.epoch, entry.start)))
}

/// Parses `partition.metadata`. Kafka treats an empty file like a missing one, and accepts later versions.
pub(super) fn parse_topic_id(text: &str) -> Result<Option<TopicId>, String> {
    if text.is_empty() {
        return Ok(None);
    }
    let value = |line: usize, key: &str| Some(text.lines().nth(line)?.strip_prefix(key)?.trim());
    value(0, "version:").and_then(|version| version.parse::<u32>().ok()).ok_or("line 1 is not the version")?;
    let topic_id = value(1, "topic_id:").and_then(|id| id.parse::<TopicId>().ok());
    Ok(Some(topic_id.filter(|id| !id.is_zero()).ok_or("line 2 is not a topic id")?))
}

pub(super) fn format_topic_id(topic_id: TopicId) -> String {
    format!("version: 0\ntopic_id: {topic_id}")
}

/// Finds the broker epoch in `.kafka_cleanshutdown`. As in Kafka, a file without one still proves a clean shutdown.
pub(super) fn parse_broker_epoch(text: &str) -> Option<i64> {
    let value = text.split_once("\"brokerEpoch\"")?.1.trim_start().strip_prefix(':')?;
    value.split_once([',', '}'])?.0.trim().parse().ok().filter(|epoch| *epoch >= 0)
}

pub(super) fn format_broker_epoch(epoch: Option<i64>) -> String {
    format!("{{\"version\":0,\"brokerEpoch\":{}}}", epoch.unwrap_or(-1))
}
