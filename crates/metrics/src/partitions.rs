//! Writes the metrics of topics and partitions: offsets, leaders, ISRs, sizes and traffic.
use std::sync::Arc;
use std::time::Duration;

use broker_services::Broker;
use http_server::prometheus_format::ScraperGone;
use metadata::Image;
use record::BrokerId;
use replication::alter_partition::IsrChanges;
use replication::topic_metrics::TrafficSums;

use crate::sample_writer::{Column, MetricsWriter, ROWS_AT_ONCE, Samples};
use crate::scrape_filter::Selection;

/// A snapshot of one partition, taken during a scrape.
struct PartitionRow {
    topic: Arc<str>,
    /// The partition index as a string, for use as a label value. It is empty in a row that is only counted.
    partition: String,
    leader: Option<BrokerId>,
    is_here: bool,
    is_offline: bool,
    is_led_here: bool,
    /// How many records this replica is behind its leader, if it follows one.
    lag: Option<i64>,
    is_preferred: bool,
    replicas: usize,
    /// The replicas without those that a reassignment adds, as in Kafka's `AssignmentState`.
    replication_factor: usize,
    is_reassigning: bool,
    in_sync: usize,
    in_sync_min: usize,
    log_start: i64,
    log_end: i64,
    high_watermark: i64,
    size_bytes: u64,
    segments: usize,
    producers: usize,
    /// Whether the partition has a hanging transaction: one that is open for longer than its coordinator would allow.
    has_late_transaction: bool,
}

/// A transaction is late once it is open for this much longer than the maximum timeout, as in Kafka's `ReplicaManager`.
const LATE_AFTER: Duration = Duration::from_secs(300);

/// The broker-wide sums, each with what one partition adds to it.
const SUMS: [Column<PartitionRow, usize>; 9] = [
    ("kafka_server_replicamanager_leadercount", |row| row.is_led_here.into()),
    ("kafka_server_replicamanager_partitioncount", |row| row.is_here.into()),
    ("kafka_server_replicamanager_underreplicatedpartitions", |row| row.if_led(row.is_under_replicated())),
    ("kafka_server_replicamanager_reassigningpartitions", |row| row.if_led(row.is_reassigning)),
    ("kafka_server_replicamanager_underminisrpartitioncount", |row| row.if_led(row.in_sync < row.in_sync_min)),
    ("kafka_server_replicamanager_atminisrpartitioncount", |row| row.if_led(row.in_sync == row.in_sync_min)),
    ("kafka_server_replicamanager_offlinereplicacount", |row| row.is_offline.into()),
    ("kafka_server_replicamanager_produceridcount", |row| row.producers),
    ("kafka_server_replicamanager_partitionswithlatetransactionscount", |row| row.has_late_transaction.into()),
];

/// A family, and its value for a partition if this broker has one.
type OptionalColumn = (&'static str, fn(&PartitionRow) -> Option<i64>);

/// Dashboards add up the families of these two tables. If there are too many partitions to show, their sums are written.
const ADDITIVE_OF_REPLICAS: [OptionalColumn; 5] = [
    ("kafka_log_log_size", |row| row.is_here.then_some(row.size_bytes as i64)),
    ("kafka_log_log_numlogsegments", |row| row.is_here.then_some(row.segments as i64)),
    ("kafka_cluster_partition_underreplicated", |row| row.is_led_here.then_some(row.is_under_replicated().into())),
    ("kafka_cluster_partition_underminisr", |row| row.is_led_here.then_some((row.in_sync < row.in_sync_min).into())),
    ("kafka_cluster_partition_atminisr", |row| row.is_led_here.then_some((row.in_sync == row.in_sync_min).into())),
];
const ADDITIVE_OF_METADATA: [OptionalColumn; 3] = [
    ("kafka_topic_partition_replicas", |row| Some(row.replicas as i64)),
    ("kafka_topic_partition_in_sync_replica", |row| Some(row.in_sync as i64)),
    // Unlike Kafka's MBean, kafka_exporter also counts a replica that a reassignment adds.
    ("kafka_topic_partition_under_replicated_partition", |row| Some((row.in_sync < row.replicas).into())),
];

/// The sums of the additive families over one topic, or over all topics if there are too many of those too.
#[derive(Default)]
struct SumRow {
    topic: Option<Arc<str>>,
    of_replicas: [Option<i64>; ADDITIVE_OF_REPLICAS.len()],
    of_metadata: [Option<i64>; ADDITIVE_OF_METADATA.len()],
}

/// What a scrape has read of the cluster's partitions.
#[derive(Default)]
pub struct PartitionSnapshot {
    /// The values of [`SUMS`].
    sums: [usize; SUMS.len()],
    lag_max: Option<i64>,
    /// Ordered by topic and index. There are none if the scrape shows no single partitions.
    rows: Vec<PartitionRow>,
    /// These stand in for `rows` if there are too many partitions to show.
    sum_rows: Vec<SumRow>,
}

pub async fn read(broker: &Broker, image: &Image, selection: &Selection) -> PartitionSnapshot {
    let shows_partitions = selection.shows_partitions(image.topics.partitions_count());
    let shows_sums = selection.wants_partitions() && !shows_partitions;
    let shows_topics = selection.shows_topics(image.topics.len());

    let late_ms = broker.env.clock.wall_ms() - (broker.transactions.timeout_max() + LATE_AFTER).as_millis() as i64;
    let (mut snapshot, mut count) = (PartitionSnapshot::default(), 0);
    for topic in image.topics.iter() {
        if shows_sums && (shows_topics || snapshot.sum_rows.is_empty()) {
            snapshot.sum_rows.push(SumRow { topic: shows_topics.then(|| topic.name.clone()), ..SumRow::default() });
        }
        for (index, partition) in topic.partitions.iter() {
            let here = broker.replicas.partition(&topic.name, index);
            let ends = here.as_ref().and_then(|partition| partition.ends(None).ok());
            let log = here.as_ref().map(|partition| partition.log());
            let log_ends = log.as_ref().map(|log| log.ends());
            let (producers, open_since) = log.as_ref().map(|log| log.producers_summary()).unwrap_or_default();
            let row = PartitionRow {
                topic: topic.name.clone(),
                partition: if shows_partitions { index.to_string() } else { String::new() },
                leader: partition.leader,
                is_here: here.is_some(),
                // A replica whose log directory could not be opened is not among the broker's partitions at all.
                is_offline: partition.replicas.contains(&broker.node_id)
                    && here.as_ref().is_none_or(|partition| partition.is_offline()),
                is_led_here: ends.is_some(),
                lag: here.as_ref().and_then(|partition| partition.lag()),
                is_preferred: partition.leader.is_some() && partition.leader.as_ref() == partition.replicas.first(),
                replicas: partition.replicas.len(),
                replication_factor: partition.replicas.iter().filter(|it| !partition.adding.contains(it)).count(),
                is_reassigning: partition.is_reassigning(),
                in_sync: partition.isr.len(),
                in_sync_min: here.as_ref().and_then(|partition| partition.in_sync_min()).unwrap_or(0),
                log_start: log_ends.map_or(-1, |ends| ends.tiered_start.0),
                log_end: log_ends.map_or(-1, |ends| ends.log_end.0),
                high_watermark: ends.map_or(-1, |ends| ends.high_watermark.0),
                size_bytes: log.as_ref().map_or(0, |log| log.size_bytes()),
                segments: log.as_ref().map_or(0, |log| log.segments()),
                producers,
                has_late_transaction: open_since.is_some_and(|since| since.0 < late_ms),
            };
            snapshot.sums.iter_mut().zip(SUMS).for_each(|(sum, (_, value))| *sum += value(&row));
            snapshot.lag_max = snapshot.lag_max.max(row.lag);
            if let Some(sums) = snapshot.sum_rows.last_mut() {
                add_to(&mut sums.of_replicas, &ADDITIVE_OF_REPLICAS, &row);
                add_to(&mut sums.of_metadata, &ADDITIVE_OF_METADATA, &row);
            }
            snapshot.rows.extend(shows_partitions.then_some(row));
            count += 1;
            if count % ROWS_AT_ONCE == 0 {
                env::yield_now().await;
            }
        }
    }
    snapshot
}

fn add_to(sums: &mut [Option<i64>], columns: &[OptionalColumn], row: &PartitionRow) {
    for (sum, (_, value)) in sums.iter_mut().zip(columns) {
        if let Some(value) = value(row) {
            *sum.get_or_insert(0) += value;
        }
    }
}

impl PartitionRow {
    fn is_under_replicated(&self) -> bool {
        self.in_sync < self.replication_factor
    }

    fn if_led(&self, holds: bool) -> usize {
        (self.is_led_here && holds).into()
    }
}

/// Writes the broker-wide partition counts: leaders, under-replicated, offline and so on.
pub async fn write_sums(
    report: &mut MetricsWriter,
    snapshot: &PartitionSnapshot,
    isr_changes: &IsrChanges,
) -> Result<(), ScraperGone> {
    for ((name, _), sum) in SUMS.into_iter().zip(snapshot.sums) {
        report.one(name, sum).await?;
    }
    report
        .family("kafka_server_replicafetchermanager_maxlag", |samples| {
            samples.add(&[("clientId", "Replica")], snapshot.lag_max.unwrap_or(0));
        })
        .await?;
    report.one("kafka_server_replicamanager_isrshrinks_total", isr_changes.shrinks.value()).await?;
    report.one("kafka_server_replicamanager_isrexpands_total", isr_changes.expansions.value()).await
}

pub async fn write_traffic(report: &mut MetricsWriter, broker: &Broker) -> Result<(), ScraperGone> {
    const COLUMNS: &[Column<TrafficSums, u64>] = &[
        ("kafka_server_brokertopicmetrics_messagesin_total", |sums| sums.messages_in),
        ("kafka_server_brokertopicmetrics_bytesin_total", |sums| sums.bytes_in),
        ("kafka_server_brokertopicmetrics_bytesout_total", |sums| sums.bytes_out),
        ("kafka_server_brokertopicmetrics_replicationbytesin_total", |sums| sums.replication_bytes_in),
        ("kafka_server_brokertopicmetrics_replicationbytesout_total", |sums| sums.replication_bytes_out),
        ("kafka_server_brokertopicmetrics_totalproducerequests_total", |sums| sums.produce_requests),
        ("kafka_server_brokertopicmetrics_totalfetchrequests_total", |sums| sums.fetch_requests),
        ("kafka_server_brokertopicmetrics_failedproducerequests_total", |sums| sums.failed_produce_requests),
        ("kafka_server_brokertopicmetrics_failedfetchrequests_total", |sums| sums.failed_fetch_requests),
    ];
    let (topics, all) = broker.replicas.traffic().totals();
    report.one("kafka_server_brokertopicmetrics_reassignmentbytesin_total", all.reassignment_bytes_in).await?;
    report.one("kafka_server_brokertopicmetrics_reassignmentbytesout_total", all.reassignment_bytes_out).await?;
    let mut rows: Vec<(Option<Arc<str>>, TrafficSums)> = vec![(None, all)];
    let mut has_more = report.selection.shows_topics(topics);
    while has_more {
        let after = rows.last().and_then(|(topic, _)| topic.as_deref()).unwrap_or("");
        let page = broker.replicas.traffic().page(after, ROWS_AT_ONCE);
        has_more = page.len() == ROWS_AT_ONCE;
        rows.extend(page.into_iter().map(|(topic, sums)| (Some(topic), sums)));
        env::yield_now().await;
    }
    for (name, sum) in COLUMNS {
        report
            .rows(name, &rows, |samples, (topic, sums)| match topic {
                Some(topic) => samples.add(&[("topic", topic)], sum(sums)),
                None => samples.add(&[], sum(sums)),
            })
            .await?;
    }
    Ok(())
}

/// Writes what kafka_exporter takes from a Metadata response. Only one broker of the cluster does that.
pub async fn write_metadata(
    report: &mut MetricsWriter,
    image: &Image,
    snapshot: &PartitionSnapshot,
) -> Result<(), ScraperGone> {
    const COLUMNS: [OptionalColumn; 2] = [
        ("kafka_topic_partition_leader", |row| Some(row.leader.map_or(-1, |leader| leader.0.into()))),
        ("kafka_topic_partition_leader_is_preferred", |row| Some(row.is_preferred.into())),
    ];
    if report.selection.shows_topics(image.topics.len()) {
        let topics: Vec<_> = image.topics.iter().collect();
        report
            .rows("kafka_topic_partitions", &topics, |samples, topic| {
                samples.add(&[("topic", &topic.name)], topic.partitions.len());
            })
            .await?;
    }

    write_columns(report, &snapshot.rows, &COLUMNS).await?;
    write_columns(report, &snapshot.rows, &ADDITIVE_OF_METADATA).await?;
    write_sum_rows(report, &snapshot.sum_rows, &ADDITIVE_OF_METADATA, |sums| &sums.of_metadata).await
}

/// Writes Kafka's MBeans of the replicas on this broker.
pub async fn write_replicas(report: &mut MetricsWriter, snapshot: &PartitionSnapshot) -> Result<(), ScraperGone> {
    const COLUMNS: [OptionalColumn; 5] = [
        ("kafka_log_log_logstartoffset", |row| row.is_here.then_some(row.log_start)),
        ("kafka_log_log_logendoffset", |row| row.is_here.then_some(row.log_end)),
        ("kafka_server_fetcherlagmetrics_consumerlag", |row| row.lag),
        ("kafka_cluster_partition_replicascount", |row| row.is_led_here.then_some(row.replication_factor as i64)),
        ("kafka_cluster_partition_insyncreplicascount", |row| row.is_led_here.then_some(row.in_sync as i64)),
    ];
    write_columns(report, &snapshot.rows, &COLUMNS).await?;
    write_columns(report, &snapshot.rows, &ADDITIVE_OF_REPLICAS).await?;
    write_sum_rows(report, &snapshot.sum_rows, &ADDITIVE_OF_REPLICAS, |sums| &sums.of_replicas).await
}

/// Writes what the exporters take from ListOffsets responses, for the partitions that this broker leads.
pub async fn write_offsets(
    report: &mut MetricsWriter,
    snapshot: &PartitionSnapshot,
    cluster_id: &str,
) -> Result<(), ScraperGone> {
    const OF_KAFKA_EXPORTER: [OptionalColumn; 2] = [
        ("kafka_topic_partition_current_offset", |row| row.is_led_here.then_some(row.high_watermark)),
        ("kafka_topic_partition_oldest_offset", |row| row.is_led_here.then_some(row.log_start)),
    ];
    const OF_LAG_EXPORTER: [Column<PartitionRow, i64>; 2] = [
        ("kafka_partition_latest_offset", |row| row.high_watermark),
        ("kafka_partition_earliest_offset", |row| row.log_start),
    ];
    write_columns(report, &snapshot.rows, &OF_KAFKA_EXPORTER).await?;

    let led: Vec<&PartitionRow> = snapshot.rows.iter().filter(|row| row.is_led_here).collect();
    for (name, value) in OF_LAG_EXPORTER {
        report
            .rows(name, &led, |samples, row| {
                let labels = &[("cluster_name", cluster_id), ("topic", &row.topic), ("partition", &row.partition)];
                samples.add(labels, value(row));
            })
            .await?;
    }
    Ok(())
}

async fn write_columns(
    report: &mut MetricsWriter,
    rows: &[PartitionRow],
    columns: &[OptionalColumn],
) -> Result<(), ScraperGone> {
    for (name, value) in columns {
        let values: Vec<(&PartitionRow, i64)> = rows.iter().filter_map(|row| Some((row, value(row)?))).collect();
        report.rows(name, &values, |samples, (row, value)| add(samples, row, *value)).await?;
    }
    Ok(())
}

async fn write_sum_rows(
    report: &mut MetricsWriter,
    rows: &[SumRow],
    columns: &[OptionalColumn],
    sums_of: fn(&SumRow) -> &[Option<i64>],
) -> Result<(), ScraperGone> {
    for (index, (name, _)) in columns.iter().enumerate() {
        let sums: Vec<(&SumRow, i64)> = rows.iter().filter_map(|row| Some((row, sums_of(row)[index]?))).collect();
        report
            .rows(name, &sums, |samples, (row, sum)| {
                samples.add_with_known_labels(&[("topic", row.topic.as_deref())], *sum);
            })
            .await?;
    }
    Ok(())
}

fn add(samples: &mut Samples<'_>, row: &PartitionRow, value: i64) {
    samples.add(&[("topic", &row.topic), ("partition", &row.partition)], value);
}
