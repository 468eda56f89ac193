//! The faults after which the last copy of a record is where a broker would normally discard it: in a replica that is
//! being removed, in a removed file that is still open, or beyond the recorded end of a log.
use super::Run;
use super::file_damage::FileDamage;
use super::file_faults::SCRUB_OFTEN;
use super::record_census::{RecordCensus, segments};
use crate::operator::incident_fault_selection::StopMethod;
use crate::operator::tiering::LOCAL_RETENTION;
use crate::operator::write_history::BUSY;
use crate::operator::{Failure, HEALTHY_MAX, within};

impl Run {
    /// A broker that loses its replica may be down meanwhile, and then finds a stray.
    pub(super) async fn remove_intact_replicas(&mut self) -> Result<(), Failure> {
        let place = self.draw_partition().await?;
        self.rest().await?;
        let assignment = self.scenario.replicas(place)?;

        let mut staying = self.replicas(place)?;
        let chance = &mut self.scenario.operator.chance;
        staying.rotate_left(chance.index(assignment.len()));
        let removed = staying.split_off(1 + chance.index(assignment.len() - 1));

        let census = RecordCensus::take(&self.scenario);
        let offset = self.draw_offset(&removed[0]);
        self.maybe_stop(removed[0].broker).await;
        for replica in &staying {
            if let Some(batch) = self.batches(replica).iter().find(|batch| Some(batch.base_offset) == offset) {
                let damage = FileDamage::flipped_bit(batch, &mut self.scenario.operator.chance);
                self.damage(replica.broker, &damage);
            }
        }

        let brokers = staying.iter().map(|replica| replica.broker.to_string()).collect::<Vec<_>>().join(",");
        let line = format!("ottla partition move {} -p {} --to {brokers} --force --yes --no-wait", place.0, place.1);
        let operator = &mut self.scenario.operator;
        operator.hosts.monitor.allow_resizing(place);
        within!(operator, HEALTHY_MAX, operator.command(&line).await)?;
        operator.pause(0..2_000).await;

        let disturbed = *operator.chance.pick(&assignment);
        if operator.hosts.is_active(disturbed) {
            self.maybe_stop(disturbed).await;
        }
        self.start_stopped_brokers().await?;
        self.scenario.operator.pause(2_000..6_000).await;

        // One replica confirms the records, so the damage of another may still be unknown.
        self.command(SCRUB_OFTEN).await?;
        self.obey_until_verified(place, &census).await?;

        self.scenario.assign(&[(place, assignment)]).await?;
        self.obey_health(&census).await?;
        self.set_local_retention(place, LOCAL_RETENTION).await
    }

    pub(super) async fn delete_open_files(&mut self) -> Result<(), Failure> {
        let place = self.draw_partition().await?;
        self.rest().await?;
        let census = RecordCensus::take(&self.scenario);

        // The comparison reads each replica, which opens its segments.
        self.scenario.operator.compare_replicas()?;
        for replica in self.replicas(place)? {
            if self.scenario.operator.chance.happens(0.5) {
                self.damage(replica.broker, &FileDamage::DeletedDirectory(replica.directory));
                continue;
            }
            for path in segments(&self.disk(replica.broker), &replica.directory) {
                self.damage(replica.broker, &FileDamage::DeletedFile(path));
            }
        }
        if self.scenario.operator.chance.happens(0.5) {
            self.scenario.workloads.resume();
        }

        let operator = &self.scenario.operator;
        within!(operator, HEALTHY_MAX, census.check(&self.scenario, "the removal of open files"))?;
        self.obey_health(&census).await?;
        self.set_local_retention(place, LOCAL_RETENTION).await
    }

    pub(super) async fn delete_recovery_files(&mut self) -> Result<(), Failure> {
        self.rest().await?;
        let census = RecordCensus::take(&self.scenario);
        self.scenario.workloads.resume();

        for replica in self.replicas(BUSY[0])? {
            let prefix = replica.directory.with_file_name(self.scenario.operator.chance.pick(&["checkpoint-", "lane"]));
            for (path, _) in self.disk(replica.broker).files() {
                if path.starts_with(&*prefix.to_string_lossy()) {
                    self.damage(replica.broker, &FileDamage::DeletedFile(path.into()));
                }
            }
        }

        // An orderly stop checks the files, and a crash must come after the periodic check.
        let operator = &mut self.scenario.operator;
        let how = *operator.chance.pick(&[StopMethod::PowerLoss, StopMethod::Sigterm]);
        operator.pause(if how == StopMethod::Sigterm { 0..5_000 } else { 20_000..25_000 }).await;
        self.scenario.stop_all(how).await;
        self.scenario.start_all();
        self.scenario.operator.until_healthy().await?;
        self.obey_health(&census).await
    }

    /// No replica knows its end, so only the operator can let the partition go on.
    pub(super) async fn damage_all_journals(&mut self) -> Result<(), Failure> {
        self.rest().await?;
        let replicas = self.replicas(BUSY[0])?;
        for replica in &replicas {
            self.scenario.operator.stop(replica.broker, StopMethod::Sigterm).await;
            self.empty_journal(replica);
        }
        self.repair().await
    }
}
