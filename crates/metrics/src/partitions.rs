//! Writes the metrics of topics and partitions: offsets, leaders, ISRs, sizes and traffic.
use std::sync::Arc;
use std::time::Duration;

use broker_services::Broker;
use broker_services::future_combinators::yield_now;
use http_server::prometheus_format::ScraperGone;
use metadata::Image;
use record::BrokerId;
use replication::alter_partition::IsrChanges;
use replication::topic_metrics::TrafficSums;

use crate::sample_writer::{Column, MetricsWriter, ROWS_AT_ONCE, Samples};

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
const SUMS: [Column<PartitionRow, usize>; 11] = [
    ("kafka_server_replicamanager_leadercount", |row| row.is_led_here.into()),
    ("kafka_server_replicamanager_partitioncount", |row| row.is_here.into()),
    ("kafka_server_replicamanager_underreplicatedpartitions", |row| row.if_led(row.is_under_replicated())),
    ("kafka_server_replicamanager_reassigningpartitions", |row| row.if_led(row.is_reassigning)),
    ("kafka_server_replicamanager_underminisrpartitioncount", |row| row.if_led(row.in_sync < row.in_sync_min)),
    ("kafka_server_replicamanager_atminisrpartitioncount", |row| row.if_led(row.in_sync == row.in_sync_min)),
    ("kafka_server_replicamanager_offlinereplicacount", |row| row.is_offline.into()),
    ("kafka_server_replicamanager_produceridcount", |row| row.producers),
    ("kafka_server_replicamanager_partitionswithlatetransactionscount", |row| row.has_late_transaction.into()),
    ("kafka_controller_kafkacontroller_offlinepartitionscount", |row| row.leader.is_none().into()),
    ("kafka_controller_kafkacontroller_preferredreplicaimbalancecount", |row| {
        (row.leader.is_some() && !row.is_preferred).into()
    }),
];

/// What a scrape has read of the cluster's partitions.
#[derive(Default)]
pub struct PartitionSnapshot {
    /// The values of [`SUMS`].
    sums: [usize; SUMS.len()],
    lag_max: Option<i64>,
    /// Ordered by topic and index. There are none if the scrape shows no single partitions.
    rows: Vec<PartitionRow>,
}

pub async fn read(broker: &Broker, image: &Image, shows_partitions: bool) -> PartitionSnapshot {
    let late_ms = broker.env.clock.wall_ms() - (broker.transactions.timeout_max() + LATE_AFTER).as_millis() as i64;
    let (mut snapshot, mut count) = (PartitionSnapshot::default(), 0);
    for topic in image.topics.iter() {
        for (index, partition) in topic.partitions.iter() {
            let here = broker.replicas.partition(&topic.name, index);
            let ends = here.as_ref().and_then(|partition| partition.ends(None).ok());
            let log = here.as_ref().map(|partition| partition.log());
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
                log_start: ends.map_or(-1, |ends| ends.log_start.0),
                log_end: ends.map_or(-1, |ends| ends.log_end.0),
                high_watermark: ends.map_or(-1, |ends| ends.high_watermark.0),
                size_bytes: log.as_ref().map_or(0, |log| log.size_bytes()),
                segments: log.as_ref().map_or(0, |log| log.segments()),
                producers,
                has_late_transaction: open_since.is_some_and(|since| since.0 < late_ms),
            };
            snapshot.sums.iter_mut().zip(SUMS).for_each(|(sum, (_, value))| *sum += value(&row));
            snapshot.lag_max = snapshot.lag_max.max(row.lag);
            snapshot.rows.extend(shows_partitions.then_some(row));
            count += 1;
            if count % ROWS_AT_ONCE == 0 {
                yield_now().await;
            }
        }
    }
    snapshot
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
        yield_now().await;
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

pub async fn write(
    report: &mut MetricsWriter,
    image: &Image,
    snapshot: &PartitionSnapshot,
    cluster_id: &str,
) -> Result<(), ScraperGone> {
    if report.selection.shows_topics(image.topics.len()) {
        let topics: Vec<_> = image.topics.iter().collect();
        report
            .rows("kafka_topic_partitions", &topics, |samples, topic| {
                samples.add(&[("topic", &topic.name)], topic.partitions.len());
            })
            .await?;
    }
    write_partitions(report, &snapshot.rows, cluster_id).await
}

async fn write_partitions(
    report: &mut MetricsWriter,
    rows: &[PartitionRow],
    cluster_id: &str,
) -> Result<(), ScraperGone> {
    let of_each: &[Column<PartitionRow, i64>] = &[
        ("kafka_topic_partition_leader", |row| row.leader.map_or(-1, |leader| leader.0.into())),
        ("kafka_topic_partition_leader_is_preferred", |row| row.is_preferred.into()),
        ("kafka_topic_partition_replicas", |row| row.replicas as i64),
        ("kafka_topic_partition_in_sync_replica", |row| row.in_sync as i64),
        ("kafka_topic_partition_under_replicated_partition", |row| row.is_under_replicated().into()),
    ];
    for (name, value) in of_each {
        report.rows(name, rows, |samples, row| add(samples, row, value(row))).await?;
    }
    let here: Vec<&PartitionRow> = rows.iter().filter(|row| row.is_here).collect();
    let of_those_here: &[Column<PartitionRow, i64>] = &[
        ("kafka_log_log_size", |row| row.size_bytes as i64),
        ("kafka_log_log_numlogsegments", |row| row.segments as i64),
    ];
    for (name, value) in of_those_here {
        report.rows(name, &here, |samples, row| add(samples, row, value(row))).await?;
    }
    let followed: Vec<&PartitionRow> = rows.iter().filter(|row| row.lag.is_some()).collect();
    report
        .rows("kafka_server_fetcherlagmetrics_consumerlag", &followed, |samples, row| {
            add(samples, row, row.lag.unwrap_or(0));
        })
        .await?;
    let led: Vec<&PartitionRow> = rows.iter().filter(|row| row.is_led_here).collect();
    let of_those_led: &[Column<PartitionRow, i64>] = &[
        ("kafka_topic_partition_current_offset", |row| row.high_watermark),
        ("kafka_topic_partition_oldest_offset", |row| row.log_start),
        ("kafka_log_log_logstartoffset", |row| row.log_start),
        ("kafka_log_log_logendoffset", |row| row.log_end),
        ("kafka_cluster_partition_replicascount", |row| row.replication_factor as i64),
        ("kafka_cluster_partition_insyncreplicascount", |row| row.in_sync as i64),
        ("kafka_cluster_partition_underreplicated", |row| row.is_under_replicated().into()),
        ("kafka_cluster_partition_underminisr", |row| (row.in_sync < row.in_sync_min).into()),
        ("kafka_cluster_partition_atminisr", |row| (row.in_sync == row.in_sync_min).into()),
    ];
    for (name, value) in of_those_led {
        report.rows(name, &led, |samples, row| add(samples, row, value(row))).await?;
    }
    let ends: &[Column<PartitionRow, i64>] = &[
        ("kafka_partition_latest_offset", |row| row.high_watermark),
        ("kafka_partition_earliest_offset", |row| row.log_start),
    ];
    for (name, value) in ends {
        report
            .rows(name, &led, |samples, row| {
                let labels = &[("cluster_name", cluster_id), ("topic", &row.topic), ("partition", &row.partition)];
                samples.add(labels, value(row));
            })
            .await?;
    }
    Ok(())
}

fn add(samples: &mut Samples<'_>, row: &PartitionRow, value: i64) {
    samples.add(&[("topic", &row.topic), ("partition", &row.partition)], value);
}
