//! Writes the metrics of a broker, section by section.
use std::sync::Arc;
use std::time::Duration;

use broker_services::group_lag::ScanTimes;
use env::Env;
use env::sync::Mutex;
use http_server::WriteMetrics;
use http_server::prometheus_format::{MetricsPage, ScraperGone};
use tokio::sync::Semaphore;

use crate::consumer_groups::GroupMetrics;
use crate::counter_sliding_window::RecentReadings;
use crate::metric_sources::{MetricsSource, Reading};
use crate::quorum_metrics::QuorumMetrics;
use crate::requests::IdleTime;
use crate::sample_writer::MetricsWriter;
use crate::scrape_filter::Selection;
use crate::{
    catch_up, certificates, cluster, link_metrics, partitions, requests, schema_registry, share_groups,
    storage_metrics, table_metrics, tier_metrics, transactions,
};

pub struct BrokerMetrics {
    source: MetricsSource,
    /// The metrics that a scrape without query parameters gets.
    default_selection: Selection,
    recent: Mutex<RecentReadings<Arc<Reading>>>,
    lag_times: ScanTimes,
    lag_scans: Semaphore,
    quorum: QuorumMetrics,
    idle_time: IdleTime,
}

const READING_INTERVAL: Duration = Duration::from_secs(60);
/// So many scrapes measure the lag at once, each with a batch of offsets in memory. Prometheus often runs in pairs.
const LAG_SCANS_MAX: usize = 2;

impl BrokerMetrics {
    /// Creates the broker's metrics, and starts the task that reads their counters each minute.
    pub fn start(source: MetricsSource, default_selection: Selection) -> Arc<Self> {
        let env = source.broker.env.clone();
        let first = Arc::new(Reading::of(&source));
        let quorum =
            QuorumMetrics::new(source.broker.controller.clone(), source.broker.quorum.clone(), env.clock.clone());
        let idle_time = IdleTime::since(first.clone());
        let metrics = Arc::new(Self {
            source,
            default_selection,
            recent: Mutex::new(RecentReadings::new(first)),
            lag_times: ScanTimes::default(),
            lag_scans: Semaphore::new(LAG_SCANS_MAX),
            quorum,
            idle_time,
        });
        env.spawn.task("recent metrics", Box::pin(Self::keep_recent(Arc::downgrade(&metrics), env.clone())));
        metrics
    }

    pub fn source(&self) -> &MetricsSource {
        &self.source
    }

    /// Reads the counters each minute, for recent quantiles and rates, until the metrics are dropped.
    async fn keep_recent(metrics: std::sync::Weak<Self>, env: Env) {
        loop {
            env.clock.sleep_until(env.clock.now() + READING_INTERVAL).await;
            let Some(metrics) = metrics.upgrade() else { return };
            let reading = Arc::new(Reading::of(&metrics.source));
            metrics.recent.lock().push(reading);
        }
    }

    pub fn writing(self: &Arc<Self>, query: &[(String, String)]) -> Result<WriteMetrics, String> {
        let (metrics, selection) = (self.clone(), self.default_selection.with_query(query)?);
        Ok(Box::new(move |page| Box::pin(async move { metrics.write(page, selection).await })))
    }

    async fn write(&self, page: MetricsPage, selection: Selection) -> Result<(), ScraperGone> {
        let mut report = MetricsWriter::new(page, selection);
        let (source, broker) = (&self.source, &*self.source.broker);
        let (now, before) = (Reading::of(source), self.recent.lock().oldest().clone());
        cluster::write(&mut report, source).await?;
        Box::pin(self.quorum.write(&mut report)).await?;
        certificates::write(&mut report, &*source.node).await?;
        storage_metrics::write(&mut report, source, &now, &before).await?;
        requests::write(&mut report, source, &now, &before).await?;
        self.idle_time.write(&mut report, &now).await?;
        partitions::write_traffic(&mut report, broker).await?;

        // Without a session this broker cannot know whether others have taken over its part of the cluster's series.
        let has_session = (source.has_session)();
        let image = broker.image();
        let reports_metadata = has_session && cluster::metadata_reporter(&image) == Some(broker.node_id);
        let (topics, partitions) = (image.topics.len(), image.topics.partitions_count());
        let shows_partitions = report.selection.shows_partitions(partitions);
        let snapshot = partitions::read(broker, &image, &report.selection).await;
        partitions::write_sums(&mut report, &snapshot, broker.replicas.isr_changes()).await?;
        catch_up::write(&mut report, &broker.replicas).await?;
        partitions::write_replicas(&mut report, &snapshot).await?;
        if has_session {
            partitions::write_offsets(&mut report, &snapshot, &broker.cluster_id).await?;
        }
        if reports_metadata {
            cluster::write_brokers(&mut report, &image).await?;
            partitions::write_metadata(&mut report, &image, &snapshot).await?;
            link_metrics::write_states(&mut report, &image).await?;
        }
        drop((snapshot, image));

        let hidden_partitions = if shows_partitions { 0 } else { partitions };
        let hidden_topics = if report.selection.shows_topics(topics) { 0 } else { topics };
        let permit = self.lag_scans.acquire().await;
        let groups =
            Box::pin(GroupMetrics::read(broker, &report.selection, &self.lag_times, has_session, now.at)).await;
        drop(permit);
        groups.write(&mut report, &broker.cluster_id).await?;
        let hidden_groups = groups.lag.hidden_groups();
        let hidden_group_partitions = groups.lag.hidden_offsets();
        drop(groups);

        share_groups::write(&mut report, broker).await?;
        tier_metrics::write_store(&mut report, &*source.node).await?;
        Box::pin(tier_metrics::write_broker(&mut report, broker, &now, &before)).await?;
        Box::pin(table_metrics::write(&mut report, broker)).await?;
        Box::pin(link_metrics::write(&mut report, broker, has_session)).await?;
        transactions::write(&mut report, broker).await?;
        schema_registry::write(&mut report, broker).await?;
        report
            .family("ottla_metrics_hidden", |samples| {
                samples.add(&[("level", "topic")], hidden_topics);
                samples.add(&[("level", "partition")], hidden_partitions);
                samples.add(&[("level", "group")], hidden_groups);
                samples.add(&[("level", "group_partition")], hidden_group_partitions);
            })
            .await?;
        report.end().await
    }
}
