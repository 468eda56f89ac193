//! The health and the metrics of a node that is a controller and no broker.
use std::sync::Arc;

use admin::text::Gone;
use admin::{Health, Status, Writing};
use controller::Handle;
use env::{Clock, Env};
use quorum::kraft::Quorum;

use super::cluster::{write_clock, write_decisions, write_process};
use super::report::Report;
use super::wanted::Wanted;
use crate::certificates::Certificates;
use crate::cluster_metadata::ClusterMetadata;
use crate::config::Config;
use crate::disk_monitor::{self, DiskHealth};

pub(crate) struct ControllerStatus {
    controller: Handle,
    quorum: Quorum,
    clock: Arc<dyn Clock>,
    cluster_id: String,
    node_id: String,
    started_ms: i64,
    disks: Arc<DiskHealth>,
    certificates: Arc<Certificates>,
    /// The metrics that a scrape gets if it asks for no others.
    usual: Wanted,
}

impl ControllerStatus {
    pub fn new(
        env: &Env,
        metadata: &ClusterMetadata,
        cluster_id: &str,
        config: &Config,
        certificates: Arc<Certificates>,
    ) -> Arc<Self> {
        let (controller, quorum) = (metadata.controller.clone(), metadata.quorum.clone());
        let (cluster_id, node_id) = (cluster_id.to_owned(), config.node_id.to_string());
        let (started_ms, usual) = (env.clock.wall_ms(), config.metrics.clone());
        let disks = disk_monitor::start(env, config, &controller, &quorum, None);
        Arc::new(Self {
            controller,
            quorum,
            clock: env.clock.clone(),
            cluster_id,
            node_id,
            started_ms,
            disks,
            certificates,
            usual,
        })
    }

    async fn write(&self, report: &mut Report) -> Result<(), Gone> {
        let version = env!("CARGO_PKG_VERSION");
        report.family("ottla_build_info", |samples| samples.add(&[("version", version)], 1)).await?;
        let labels = &[("cluster_id", &*self.cluster_id), ("node_id", &self.node_id)];
        report.family("ottla_node_info", |samples| samples.add(labels, 1)).await?;
        write_decisions(report, &self.controller, &self.quorum).await?;
        super::engine::write_disks(report, &self.disks).await?;
        super::certificates::write(report, &self.certificates).await?;
        write_clock(report, &*self.clock).await?;
        write_process(report, self.started_ms).await
    }
}

impl Status for ControllerStatus {
    fn health(&self) -> Health {
        let has_leader = self.quorum.role().leader_id.is_some();
        let not_ready = (!has_leader).then(|| "nobody leads the controllers".to_owned());
        let mut notices: Vec<String> =
            self.disks.notice().into_iter().chain(crate::cluster_time::notice(&*self.clock)).collect();
        notices.extend(self.certificates.notices(self.clock.wall_ms()));
        Health {
            live: true,
            not_ready: self.disks.not_ready().or(not_ready),
            notice: (!notices.is_empty()).then(|| notices.join("; ")),
            out_of_sync: None,
        }
    }

    fn metrics(self: Arc<Self>, query: &[(String, String)]) -> Result<Writing, String> {
        let wanted = self.usual.asked(query)?;
        Ok(Box::new(move |page| {
            Box::pin(async move {
                let mut report = Report::new(page, wanted);
                self.write(&mut report).await?;
                report.end().await
            })
        }))
    }
}
