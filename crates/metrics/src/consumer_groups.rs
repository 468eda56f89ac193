//! Writes the metrics of consumer groups: counts by state, committed offsets, and lag in records and in seconds.
use std::sync::Arc;

use broker_services::Broker;
use broker_services::future_combinators::yield_now;
use broker_services::group_lag::{RecordTimes, WaitingRecord};
use coordinator::group::{GroupState, GroupSummary};
use http_server::prometheus_format::ScraperGone;

use crate::sample_writer::{MetricsWriter, Number, ROWS_AT_ONCE, Samples};

/// A snapshot, for one scrape, of the groups that this broker coordinates.
pub struct GroupMetrics {
    groups: Vec<GroupRow>,
    topics: Vec<GroupTopicRow>,
    partitions: Vec<GroupPartitionRow>,
    /// The number of committed offsets, including those that are not exported individually.
    pub offsets: usize,
}

/// The maximum number of committed offsets that are exported individually.
const PARTITIONS_MAX: usize = 200_000;

struct GroupRow {
    id: Arc<str>,
    state: GroupState,
    members: usize,
    lag_max: u64,
    lag_sum: u64,
    lag_seconds_max: Option<f64>,
}

struct GroupTopicRow {
    group: Arc<str>,
    topic: Box<str>,
    offset_sum: i64,
    lag_sum: u64,
}

struct GroupPartitionRow {
    /// The index of the group in `groups`.
    group: usize,
    topic: Box<str>,
    /// The partition index as a string, for use as a label value.
    number: String,
    offset: i64,
    /// The lag in records, or `None` if this broker does not lead the partition.
    lag: Option<u64>,
    /// The first record that the group has not committed, if there is one.
    waiting: Option<WaitingRecord>,
    lag_seconds: Option<f64>,
}

impl GroupMetrics {
    /// Reads the groups that this broker coordinates. If there are too many offsets to export, only sums are kept.
    pub async fn read(broker: &Broker, report: &MetricsWriter, lag_times: &RecordTimes) -> GroupMetrics {
        let mut groups = GroupMetrics { groups: vec![], topics: vec![], partitions: vec![], offsets: 0 };
        for shard in broker.groups.shards() {
            for summary in broker.groups.summaries(shard) {
                groups.add(broker, report, summary).await;
            }
            yield_now().await;
        }
        groups.find_lag_times(broker, lag_times).await;
        groups
    }

    async fn add(&mut self, broker: &Broker, report: &MetricsWriter, summary: GroupSummary) {
        let (image, index) = (broker.image(), self.groups.len());
        let mut group = GroupRow {
            id: summary.group_id.clone(),
            state: summary.state,
            members: summary.members,
            lag_max: 0,
            lag_sum: 0,
            lag_seconds_max: None,
        };
        self.offsets += summary.committed.len();
        let shows_group = report.selection.shows_topics(index + 1);
        let shows_partitions =
            shows_group && self.offsets <= PARTITIONS_MAX && report.selection.shows_partitions(self.offsets);
        if !shows_partitions {
            self.partitions = vec![];
        }
        if !shows_group {
            self.topics = vec![];
        }
        for (count, committed) in (self.offsets - summary.committed.len()..).zip(summary.committed) {
            if count % ROWS_AT_ONCE == 0 {
                yield_now().await;
            }
            let ends = broker.replicas.partition(&committed.topic, committed.partition);
            let ends = ends.and_then(|partition| partition.ends(None).ok());
            // The lag is clamped to zero, because a committed offset may lie beyond the end of a truncated log.
            let lag = ends.map(|ends| ends.high_watermark.0.saturating_sub(committed.offset).max(0) as u64);
            group.lag_max = group.lag_max.max(lag.unwrap_or(0));
            group.lag_sum += lag.unwrap_or(0);
            match self.topics.last_mut() {
                Some(last) if Arc::ptr_eq(&last.group, &group.id) && last.topic == committed.topic => {
                    last.offset_sum += committed.offset;
                    last.lag_sum += lag.unwrap_or(0);
                }
                _ if !shows_group => {}
                _ => self.topics.push(GroupTopicRow {
                    group: group.id.clone(),
                    topic: committed.topic.clone(),
                    offset_sum: committed.offset,
                    lag_sum: lag.unwrap_or(0),
                }),
            }
            if shows_partitions {
                let waiting = ends.zip(image.topics.by_name(&committed.topic)).map(|(ends, topic)| WaitingRecord {
                    topic: topic.id,
                    partition: committed.partition,
                    offset: committed.offset.max(ends.log_start.0),
                    high_watermark: ends.high_watermark.0,
                });
                self.partitions.push(GroupPartitionRow {
                    group: index,
                    topic: committed.topic,
                    number: committed.partition.to_string(),
                    offset: committed.offset,
                    lag,
                    waiting: waiting.filter(|record| record.offset < record.high_watermark),
                    lag_seconds: None,
                });
            }
        }
        self.groups.push(group);
    }

    async fn find_lag_times(&mut self, broker: &Broker, lag_times: &RecordTimes) {
        let records: Vec<WaitingRecord> = self.partitions.iter().filter_map(|row| row.waiting).collect();
        lag_times.retain(&records);
        let mut ages_ms = lag_times.ages_ms(broker, &records).await.into_iter();
        for row in &mut self.partitions {
            let age_ms = if row.waiting.is_some() { ages_ms.next().flatten() } else { row.lag.map(|_| 0) };
            row.lag_seconds = age_ms.map(|age_ms| age_ms as f64 / 1000.0);
            let most = &mut self.groups[row.group].lag_seconds_max;
            *most = match (*most, row.lag_seconds) {
                (Some(most), Some(seconds)) => Some(most.max(seconds)),
                (most, seconds) => most.or(seconds),
            };
        }
    }

    /// The number of groups, and of their partitions, that are not exported individually.
    pub fn hidden(&self, report: &MetricsWriter) -> [usize; 2] {
        let groups = if report.selection.shows_topics(self.groups.len()) { 0 } else { self.groups.len() };
        [groups, self.offsets - self.partitions.len()]
    }

    pub async fn write(&self, report: &mut MetricsWriter, cluster_id: &str) -> Result<(), ScraperGone> {
        self.write_states(report).await?;
        if report.selection.shows_topics(self.groups.len()) {
            self.write_sums(report, cluster_id).await?;
        }
        self.write_partitions(report, cluster_id).await
    }

    async fn write_states(&self, report: &mut MetricsWriter) -> Result<(), ScraperGone> {
        let count = |state: GroupState| self.groups.iter().filter(|group| group.state == state).count();
        let name = |what: &str| format!("kafka_coordinator_group_groupmetadatamanager_{what}");
        report.one(&name("numgroups"), self.groups.len()).await?;
        let states = [
            ("numgroupspreparingrebalance", GroupState::PreparingRebalance),
            ("numgroupscompletingrebalance", GroupState::CompletingRebalance),
            ("numgroupsstable", GroupState::Stable),
            ("numgroupsempty", GroupState::Empty),
        ];
        for (what, state) in states {
            report.one(&name(what), count(state)).await?;
        }
        report.one(&name("numoffsets"), self.offsets).await
    }

    async fn write_sums(&self, report: &mut MetricsWriter, cluster_id: &str) -> Result<(), ScraperGone> {
        report
            .rows("kafka_consumergroup_members", &self.groups, |samples, group| {
                samples.add(&[("consumergroup", &group.id)], group.members);
            })
            .await?;
        let of_topic = |row: &GroupTopicRow, value: i64, samples: &mut Samples<'_>| {
            samples.add(&[("consumergroup", &row.group), ("topic", &row.topic)], value);
        };
        report
            .rows("kafka_consumergroup_current_offset_sum", &self.topics, |samples, row| {
                of_topic(row, row.offset_sum, samples)
            })
            .await?;
        report
            .rows("kafka_consumergroup_lag_sum", &self.topics, |samples, row| {
                of_topic(row, row.lag_sum as i64, samples)
            })
            .await?;
        let committed: Vec<&GroupRow> = self.groups_with_offsets().collect();
        let labels = |group: &'_ GroupRow| [("cluster_name", cluster_id.to_owned()), ("group", group.id.to_string())];
        let add = |samples: &mut Samples<'_>, group: &GroupRow, value: Number| {
            let labels = labels(group);
            samples.add(&[(labels[0].0, &labels[0].1), (labels[1].0, &labels[1].1)], value);
        };
        report
            .rows("kafka_consumergroup_group_max_lag", &committed, |samples, group| {
                add(samples, group, group.lag_max.into())
            })
            .await?;
        report
            .rows("kafka_consumergroup_group_sum_lag", &committed, |samples, group| {
                add(samples, group, group.lag_sum.into())
            })
            .await?;
        report
            .rows("kafka_consumergroup_group_topic_sum_lag", &self.topics, |samples, row| {
                let labels = &[("cluster_name", cluster_id), ("group", &*row.group), ("topic", &*row.topic)];
                samples.add(labels, row.lag_sum);
            })
            .await?;
        let timed: Vec<(&GroupRow, f64)> =
            self.groups.iter().filter_map(|group| Some((group, group.lag_seconds_max?))).collect();
        report
            .rows("kafka_consumergroup_group_max_lag_seconds", &timed, |samples, (group, seconds)| {
                add(samples, group, (*seconds).into());
            })
            .await
    }

    fn groups_with_offsets(&self) -> impl Iterator<Item = &GroupRow> {
        let mut with_offsets = self.topics.iter().map(|row| &row.group).peekable();
        self.groups.iter().filter(move |group| {
            let has_offsets = with_offsets.peek().is_some_and(|with_offsets| Arc::ptr_eq(with_offsets, &group.id));
            while with_offsets.next_if(|with_offsets| Arc::ptr_eq(with_offsets, &group.id)).is_some() {}
            has_offsets
        })
    }

    async fn write_partitions(&self, report: &mut MetricsWriter, cluster_id: &str) -> Result<(), ScraperGone> {
        let lagging: Vec<&GroupPartitionRow> = self.partitions.iter().filter(|row| row.lag.is_some()).collect();
        let timed: Vec<&GroupPartitionRow> = lagging.iter().copied().filter(|row| row.lag_seconds.is_some()).collect();
        let group = |row: &GroupPartitionRow| &*self.groups[row.group].id;
        report
            .rows("kafka_consumergroup_current_offset", &self.partitions, |samples, row| {
                let labels = &[("consumergroup", group(row)), ("topic", &row.topic), ("partition", &row.number)];
                samples.add(labels, row.offset);
            })
            .await?;
        report
            .rows("kafka_consumergroup_lag", &lagging, |samples, row| {
                let labels = &[("consumergroup", group(row)), ("topic", &row.topic), ("partition", &row.number)];
                samples.add(labels, row.lag.unwrap_or(0));
            })
            .await?;
        let add = |samples: &mut Samples<'_>, row: &GroupPartitionRow, value: Number| {
            let labels = &[
                ("cluster_name", cluster_id),
                ("group", group(row)),
                ("topic", &row.topic),
                ("partition", &row.number),
            ];
            samples.add(labels, value);
        };
        report
            .rows("kafka_consumergroup_group_offset", &self.partitions, |samples, row| {
                add(samples, row, row.offset.into())
            })
            .await?;
        report
            .rows("kafka_consumergroup_group_lag", &lagging, |samples, row| {
                add(samples, row, row.lag.unwrap_or(0).into())
            })
            .await?;
        report
            .rows("kafka_consumergroup_group_lag_seconds", &timed, |samples, row| {
                add(samples, row, row.lag_seconds.unwrap_or(0.0).into())
            })
            .await
    }
}
