//! Writes the metrics of the groups that this broker coordinates: counts by state, committed offsets, and the lag in
//! records and in seconds in all their partitions, wherever those are led.
use broker_services::Broker;
use broker_services::group_lag::{LagScan, MeasuredGroup, ScanTimes};
use coordinator::group::GroupState;
use env::Instant;
use http_server::prometheus_format::ScraperGone;
use private_api::groups::GroupKind;

use crate::lag_rows::{LagRow, LagRows, Level};
use crate::sample_writer::{MetricsWriter, Number};
use crate::scrape_filter::Selection;

/// What one scrape has measured.
pub struct GroupMetrics {
    /// The number of groups of each of [`GroupKind::ALL`] in each of [`STATES`].
    counts: [[usize; STATES.len()]; GroupKind::ALL.len()],
    committed_offsets: usize,
    has_session: bool,
    /// Whether groups may be missing from `lag`.
    is_incomplete: bool,
    pub lag: LagRows,
}

const STATES: [(GroupState, &str); 7] = [
    (GroupState::Assigning, "assigning"),
    (GroupState::CompletingRebalance, "completing-rebalance"),
    (GroupState::Empty, "empty"),
    (GroupState::NotReady, "not-ready"),
    (GroupState::PreparingRebalance, "preparing-rebalance"),
    (GroupState::Reconciling, "reconciling"),
    (GroupState::Stable, "stable"),
];

/// A family, its finest level, and its value in a row.
type LagColumn = (&'static str, Level, fn(&LagRow) -> Option<Number>);

const OF_KAFKA_EXPORTER: [LagColumn; 5] = [
    ("kafka_consumergroup_members", Level::Group, |row| Some(row.members.into())),
    ("kafka_consumergroup_current_offset_sum", Level::Topic, |row| number(row.all.offset_sum())),
    ("kafka_consumergroup_lag_sum", Level::Topic, |row| number(row.all.lag_sum())),
    ("kafka_consumergroup_current_offset", Level::Partition, |row| number(row.all.offset_sum())),
    ("kafka_consumergroup_lag", Level::Partition, |row| number(row.all.lag_sum())),
];
const OF_LAG_EXPORTER: [LagColumn; 7] = [
    ("kafka_consumergroup_group_max_lag", Level::Group, |row| number(row.subscribed.lag_max())),
    ("kafka_consumergroup_group_max_lag_seconds", Level::Group, |row| number(row.subscribed.lag_seconds_max())),
    ("kafka_consumergroup_group_sum_lag", Level::Group, |row| number(row.subscribed.lag_sum())),
    ("kafka_consumergroup_group_topic_sum_lag", Level::Topic, |row| number(row.subscribed.lag_sum())),
    ("kafka_consumergroup_group_offset", Level::Partition, |row| number(row.subscribed.offset_sum())),
    ("kafka_consumergroup_group_lag", Level::Partition, |row| number(row.subscribed.lag_sum())),
    ("kafka_consumergroup_group_lag_seconds", Level::Partition, |row| number(row.subscribed.lag_seconds_max())),
];
const UNKNOWN: LagColumn =
    ("ottla_group_lag_unknown_partitions", Level::Group, |row| number(row.subscribed.unknown_partitions()));

/// A scrape lets other tasks run after it has added this many groups and offsets.
const ENTRIES_AT_ONCE: usize = 512;

impl GroupMetrics {
    /// A broker without a session reports neither counts nor lag, because other brokers may have taken over its groups.
    pub async fn read(
        broker: &Broker,
        selection: &Selection,
        times: &ScanTimes,
        has_session: bool,
        began_at: Instant,
    ) -> GroupMetrics {
        let mut metrics = GroupMetrics {
            counts: Default::default(),
            committed_offsets: 0,
            has_session,
            is_incomplete: !has_session || broker.groups.is_loading(),
            lag: LagRows::new(selection.clone()),
        };
        if !has_session {
            return metrics;
        }

        let mut scan = LagScan::new(broker, times, began_at);
        let mut entries = 0;
        while let Some(groups) = scan.next_batch().await {
            for group in &groups {
                metrics.add(group);
                entries += 1 + group.offsets.len();
                if entries >= ENTRIES_AT_ONCE {
                    entries = 0;
                    env::yield_now().await;
                }
            }
        }
        metrics
    }

    fn add(&mut self, group: &MeasuredGroup) {
        *self.count_mut(group.summary.kind, group.summary.state) += 1;
        if group.summary.kind != GroupKind::Share {
            self.committed_offsets += group.offsets.len();
        }
        self.lag.add(group);
    }

    fn count_mut(&mut self, kind: GroupKind, state: GroupState) -> &mut usize {
        let kind = GroupKind::ALL.iter().position(|known| *known == kind).expect("all kinds are listed");
        let state = STATES.iter().position(|(known, _)| *known == state).expect("all states are listed");
        &mut self.counts[kind][state]
    }

    /// The kind, the state, its label and the number of groups, for each pair of kind and state.
    fn counts(&self) -> impl Iterator<Item = (GroupKind, GroupState, &'static str, usize)> {
        GroupKind::ALL.into_iter().zip(self.counts).flat_map(|(kind, counts)| {
            STATES.into_iter().zip(counts).map(move |((state, label), count)| (kind, state, label, count))
        })
    }

    pub async fn write(&self, report: &mut MetricsWriter, cluster_id: &str) -> Result<(), ScraperGone> {
        if self.has_session {
            self.write_counts(report).await?;
        }
        report.one("ottla_groups_unmeasured", self.is_incomplete).await?;
        self.write_lag(report, UNKNOWN, None, "group").await?;
        for column in OF_KAFKA_EXPORTER {
            self.write_lag(report, column, None, "consumergroup").await?;
        }
        for column in OF_LAG_EXPORTER {
            self.write_lag(report, column, Some(cluster_id), "group").await?;
        }
        Ok(())
    }

    async fn write_counts(&self, report: &mut MetricsWriter) -> Result<(), ScraperGone> {
        report
            .family("ottla_groups", |samples| {
                // Most pairs do not exist. That of stable groups is always there, so that dashboards find the metric.
                for (kind, state, label, count) in self.counts() {
                    if count > 0 || state == GroupState::Stable {
                        samples.add(&[("type", kind.name()), ("state", label)], count);
                    }
                }
            })
            .await?;

        // Kafka's `GroupMetadataManager` MBeans count only the groups of the classic protocol.
        let name = |what: &str| format!("kafka_coordinator_group_groupmetadatamanager_{what}");
        let states = [
            ("numgroups", None),
            ("numgroupspreparingrebalance", Some(GroupState::PreparingRebalance)),
            ("numgroupscompletingrebalance", Some(GroupState::CompletingRebalance)),
            ("numgroupsstable", Some(GroupState::Stable)),
            ("numgroupsempty", Some(GroupState::Empty)),
        ];
        for (what, wanted) in states {
            let classic = self.counts().filter(|(kind, ..)| *kind == GroupKind::Classic);
            let in_state = classic.filter(|(_, state, ..)| wanted.is_none_or(|wanted| wanted == *state));
            let count: usize = in_state.map(|(.., count)| count).sum();
            report.one(&name(what), count).await?;
        }
        report.one(&name("numgroupsdead"), 0).await?;
        report.one(&name("numoffsets"), self.committed_offsets).await
    }

    async fn write_lag(
        &self,
        report: &mut MetricsWriter,
        (name, level, value): LagColumn,
        cluster_name: Option<&str>,
        group_label: &str,
    ) -> Result<(), ScraperGone> {
        if level == Level::Partition && !report.selection.wants_partitions() {
            return Ok(());
        }

        let rows: Vec<&LagRow> = self.lag.at_most(level).iter().filter(|row| value(row).is_some()).collect();
        report
            .rows(name, &rows, |samples, row| {
                let partition = row.partition.map(|partition| partition.to_string());
                let labels = [
                    ("cluster_name", cluster_name),
                    (group_label, row.group.as_deref()),
                    ("topic", row.topic.as_deref()),
                    ("partition", partition.as_deref()),
                ];
                samples.add_with_known_labels(&labels, value(row).expect("rows without a value were left out"));
            })
            .await
    }
}

fn number(value: Option<impl Into<Number>>) -> Option<Number> {
    value.map(Into::into)
}
