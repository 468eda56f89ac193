//! The faults in which segment files come back from a backup: as the remedy for lost records, or by mistake.
use std::io::IoSlice;
use std::path::Path;

use env::{Disk as _, OpenOptions};
use sim_cluster::fault_errors;

use super::Run;
use super::file_damage::stored_batches;
use super::file_faults::SCRUB_OFTEN;
use super::record_census::{RecordCensus, read, segments};
use super::remedies::Remedy;
use super::remedy_table::Choice;
use crate::operator::Failure;
use crate::operator::incident_fault_selection::StopMethod;
use crate::operator::tiering::LOCAL_RETENTION;
use crate::operator::write_history::{IDLE, PartitionName};

/// The number of backups that are taken while the segments grow.
const BACKUPS: usize = 8;

impl Run {
    pub(super) async fn leave_batch_to_file_backup(&mut self) -> Result<(), Failure> {
        self.rest().await?;
        let before_damage = RecordCensus::take(&self.scenario);
        let replicas = self.replicas(IDLE)?;
        let offset = self.draw_offset(&replicas[0]);

        // After an orderly stop, neither the journal nor an open file brings the batch back.
        for replica in &replicas {
            self.scenario.operator.stop(replica.broker, StopMethod::Sigterm).await;
        }
        for replica in &replicas {
            self.circumstances.backups.insert(replica.broker, self.disk(replica.broker).fork());
            for batch in self.batches(replica).iter().filter(|batch| Some(batch.base_offset) == offset) {
                let damage = self.draw_damage(replica, batch);
                self.damage(replica.broker, &damage);
            }
        }
        let census = RecordCensus::take(&self.scenario);
        self.start_stopped_brokers().await?;
        self.command(SCRUB_OFTEN).await?;

        let line = format!("ottla topic repair {} --partition {} --give-up", IDLE.0, IDLE.1);
        let give_up = Remedy::Command(line.clone());
        self.until_advised(&line, |it| *it == give_up).await?;
        self.decline(&line, &give_up, &census).await?;

        self.choose(Choice::PutFileBack, &census).await?;
        self.circumstances.backups.clear();
        self.obey_until_verified(IDLE, &before_damage).await
    }

    /// Puts back each file of the backup that has a batch which the replica lacks.
    pub(super) fn put_damaged_files_back(&mut self, broker: i32, place: PartitionName) -> Result<(), Failure> {
        let backup = self.circumstances.backups[&broker].fork();
        for replica in self.replicas(place)?.iter().filter(|replica| replica.broker == broker) {
            let intact = self.batches(replica);
            let mut lacking = stored_batches(&backup, &replica.directory);
            lacking.retain(|batch| intact.iter().all(|it| it.base_offset != batch.base_offset));
            lacking.dedup_by(|one, other| one.path == other.path);

            for batch in lacking {
                self.put_file_back(broker, &batch.path, &read(&backup, &batch.path));
            }
        }
        Ok(())
    }

    pub(super) async fn put_older_files_back(&mut self) -> Result<(), Failure> {
        let place = self.draw_partition().await?;
        let mut replicas = self.replicas(place)?;
        replicas.remove(self.scenario.operator.chance.index(replicas.len()));

        let mut copies = Vec::new();
        for _ in 0..BACKUPS {
            for replica in &replicas {
                let backup = self.disk(replica.broker).fork();
                let paths = segments(&backup, &replica.directory);
                copies.extend(paths.into_iter().map(|path| (replica.broker, read(&backup, &path), path)));
            }
            self.scenario.operator.pause(500..1_500).await;
        }
        if self.scenario.operator.chance.happens(0.5) {
            self.rest().await?;
        }
        for replica in &replicas {
            self.maybe_stop(replica.broker).await;
        }

        fault_errors::CORRUPTION.expect();
        for (broker, older, path) in copies {
            let has_changed = self.disk(broker).visible(&path).is_some_and(|present| present != older);
            if has_changed && self.scenario.operator.chance.happens(0.7) {
                self.scenario.operator.note("fault: an older copy of a segment is put back", format!("node {broker}"));
                self.put_file_back(broker, &path, &older);
            }
        }
        self.repair_by_scrubbing(place).await?;
        self.set_local_retention(place, LOCAL_RETENTION).await
    }

    /// The seed draws whether the file is overwritten, as by `cp`, or replaced, as by `mv`.
    fn put_file_back(&mut self, broker: i32, path: &Path, bytes: &[u8]) {
        let disk = self.disk(broker);
        let operator = &mut self.scenario.operator;
        let file = disk.open(path, OpenOptions::WRITE).ok().filter(|_| operator.chance.happens(0.5));
        let command = if file.is_some() { "cp" } else { "mv" };
        operator.note(format!("command: {command}"), format!("node {broker}: {}", path.display()));

        if let Some(file) = file {
            file.set_len(0).expect("the disk works");
            file.write_all_at(&[IoSlice::new(bytes)], 0).expect("the disk works");
            file.sync_data().expect("the disk works");
        } else {
            let directory = path.parent().expect("a segment is in a directory");
            env::disk::create_dir_all(&disk, directory).expect("the disk works");
            env::disk::replace_file(&disk, path, bytes).expect("the disk works");
        }
    }
}
