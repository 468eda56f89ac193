//! The fault in which disks have no free byte or inode. Their brokers must start and serve reads, and deletions must
//! remove files on leaders and followers before any disk is enlarged.
use std::path::PathBuf;

use env::sim::disk::Exhausted;
use record::BrokerId;

use super::Run;
use super::record_census::{RecordCensus, segments};
use crate::operator::incident_fault_selection::DiskFault;
use crate::operator::tiering::{SWITCHED, Scenario};
use crate::operator::write_history::IDLE;
use crate::operator::{Failure, HEALTHY_MAX, within};

impl Run {
    pub(super) async fn fill_disks(&mut self) -> Result<(), Failure> {
        self.rest().await?;
        let census = RecordCensus::take(&self.scenario);
        self.scenario.workloads.resume();

        let mut brokers = self.scenario.replicas(SWITCHED)?;
        let operator = &mut self.scenario.operator;
        operator.pause(1_000..3_000).await;
        if operator.chance.happens(0.6) {
            brokers = vec![*operator.chance.pick(&brokers)];
        }
        let taken =
            *operator.chance.pick(&[None, Some(Exhausted::Bytes), Some(Exhausted::Inodes), Some(Exhausted::Both)]);
        operator
            .note(format!("fault: disks are full, and another program takes {taken:?}"), format!("nodes {brokers:?}"));
        for &broker in &brokers {
            operator.hosts.break_disk(broker, DiskFault::Full);
            if let Some(taken) = taken {
                operator.hosts.repair_disk(broker);
                operator.hosts.disk(broker).exhaust(taken);
            }
        }
        operator.pause(4_000..10_000).await;

        for &broker in &brokers {
            self.maybe_stop(broker).await;
        }
        self.start_stopped_brokers().await?;
        let Scenario { operator, user, .. } = &mut self.scenario;
        within!(operator, HEALTHY_MAX, user.check_log(IDLE).await)
            .map_err(|why| operator.failure("no reads beside a full disk", &why))?;

        if operator.chance.happens(0.5) {
            self.free_space(&format!("ottla topic trim {} --to end --yes", SWITCHED.0)).await?;
        }
        self.obey_health(&census).await?;
        brokers.iter().for_each(|broker| self.scenario.operator.hosts.repair_disk(*broker));
        Ok(())
    }

    /// This remedy says that it deletes records, so the operator chooses a topic that can spare them.
    pub(super) async fn lower_retention(&mut self) -> Result<(), Failure> {
        self.free_space(&format!("ottla config set topic {} retention.ms=2000", SWITCHED.0)).await?;
        self.scenario.configure(SWITCHED, "retention.ms=-1").await
    }

    /// Runs a command that deletes records, and waits until each replica has removed its oldest closed segment.
    async fn free_space(&mut self, line: &str) -> Result<(), Failure> {
        let replicas = self.scenario.replicas(SWITCHED)?;
        let mut files: Vec<_> = replicas.into_iter().filter_map(|it| Some((it, self.oldest_segment(it)?))).collect();
        self.scenario.user.model.allow_deletion(SWITCHED, i64::MAX);
        self.command(line).await?;

        let operator = &self.scenario.operator;
        operator.event_log.count("segments removed to free space", files.len() as u64);
        within!(operator, HEALTHY_MAX, {
            files.retain(|(broker, path)| operator.hosts.disk(*broker).visible(path).is_some());
            if files.is_empty() { Ok(()) } else { Err(format!("after `{line}` the brokers still have {files:?}")) }
        })
        .map_err(|why| operator.failure("a deletion frees no space", &why))
    }

    fn oldest_segment(&self, broker: i32) -> Option<PathBuf> {
        let log = self.scenario.operator.hosts.monitor.log(BrokerId(broker), SWITCHED)?;
        segments(&self.disk(broker), &log.directory()).split_last()?.1.first().cloned()
    }
}
