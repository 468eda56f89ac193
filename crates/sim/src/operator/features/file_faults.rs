//! The faults in which files of replicas are deleted, truncated or damaged, on stopped and on running brokers. Each ends
//! with `remedies`: every record that still has an intact copy must come back to all replicas.
use std::path::{Path, PathBuf};

use env::sim::Disk;
use record::BrokerId;
use sim_cluster::fault_errors;

use super::file_damage::{FileDamage, StoredBatch, stored_batches};
use super::questions::{QUESTIONS, UNASKED};
use super::record_census::{Copies, RecordCensus, segments};
use super::{Feature, Run};
use crate::operator::incident_fault_selection::{DiskFault, StopMethod};
use crate::operator::tiering::producer::Producer;
use crate::operator::tiering::workloads::Workload;
use crate::operator::tiering::{EXPIRING, LOCAL_RETENTION, Scenario};
use crate::operator::write_history::{BUSY, COMPACTED, IDLE, PartitionName, TRANSACTIONAL};
use crate::operator::{Failure, HEALTHY_MAX, within};

/// How often each replica draws damage. A draw that would destroy the last copy of a record is skipped.
const DRAWS: usize = 3;
pub(super) const SCRUB_OFTEN: &str = "ottla config set broker default ottla.scrub.interval.ms=20000";

pub(super) struct Replica {
    pub broker: i32,
    pub directory: PathBuf,
}

impl Run {
    /// Kafka's operators have a replica copied again in this way, and go on as soon as health passes.
    pub(super) async fn delete_idle_directories(&mut self) -> Result<(), Failure> {
        self.rest().await?;
        let census = RecordCensus::take(&self.scenario);
        for Replica { broker, directory } in self.replicas(IDLE)? {
            self.scenario.operator.stop(broker, StopMethod::Sigterm).await;
            self.damage(broker, &FileDamage::DeletedDirectory(directory));
            self.start_stopped_brokers().await?;
            self.until_health_passes().await?;
        }
        self.obey_health(&census).await
    }

    pub(super) async fn delete_busy_directory(&mut self) -> Result<(), Failure> {
        let Replica { broker, directory } = self.replicas(BUSY[0])?.remove(0);
        self.scenario.operator.stop(broker, StopMethod::Sigterm).await;
        self.damage(broker, &FileDamage::DeletedDirectory(directory));
        self.repair().await?;
        self.scenario.lead_with(broker).await
    }

    pub(super) async fn delete_segment(&mut self) -> Result<(), Failure> {
        self.write_segments().await?;
        let Replica { broker, directory } = self.replicas(BUSY[0])?.remove(2);
        self.scenario.operator.stop(broker, StopMethod::Sigterm).await;
        self.damage(broker, &FileDamage::DeletedFile(segments(&self.disk(broker), &directory).remove(0)));
        self.repair().await
    }

    pub(super) async fn damage_segments(&mut self) -> Result<(), Failure> {
        self.write_segments().await?;
        for (index, replica) in self.replicas(BUSY[0])?.iter().enumerate() {
            self.scenario.operator.stop(replica.broker, StopMethod::Sigterm).await;

            let mut first_batches = self.batches(replica);
            first_batches.dedup_by(|one, other| one.path == other.path);
            let damage = FileDamage::flipped_bit(&first_batches[index], &mut self.scenario.operator.chance);
            self.damage(replica.broker, &damage);
        }
        self.repair_by_scrubbing(BUSY[0]).await
    }

    /// This includes the partitions of the coordinators and of the schema registry.
    pub(super) async fn delete_all_directories(&mut self) -> Result<(), Failure> {
        let broker = self.scenario.leader();
        self.maybe_stop(broker).await;

        let log_dirs = self.scenario.operator.hosts.shape.log_dirs();
        let all = segments(&self.disk(broker), Path::new("/"));
        let mut directories: Vec<&Path> = all.iter().filter_map(|segment| segment.parent()).collect();
        directories.retain(|directory| log_dirs.iter().any(|path| directory.parent() == Some(Path::new(path))));
        directories.dedup();
        for directory in directories {
            self.damage(broker, &FileDamage::DeletedDirectory(directory.to_owned()));
        }

        self.repair().await?;
        self.scenario.lead_with(broker).await
    }

    /// The logs of that directory have unknown ends, and one of them has the only intact copy of a batch.
    pub(super) async fn damage_journal(&mut self) -> Result<(), Failure> {
        self.rest().await?;
        let replicas = self.replicas(BUSY[0])?;
        let replica = self.scenario.operator.chance.pick(&replicas);
        self.scenario.operator.stop(replica.broker, StopMethod::Sigterm).await;

        self.empty_journal(replica);
        for other in replicas.iter().filter(|other| other.broker != replica.broker) {
            let damage = FileDamage::flipped_bit(&self.batches(other)[0], &mut self.scenario.operator.chance);
            self.damage(other.broker, &damage);
        }

        if self.scenario.operator.chance.happens(0.5) {
            // The copy of the log then begins before anybody knows of the others' damage.
            let census = RecordCensus::take(&self.scenario);
            self.start_stopped_brokers().await?;
            self.scenario.operator.pause(12_000..30_000).await;
            census.check(&self.scenario, "the copy of a log")?;
        }
        self.repair_by_scrubbing(BUSY[0]).await
    }

    pub(super) async fn scatter_damage(&mut self) -> Result<(), Failure> {
        let place = self.draw_partition().await?;
        if self.scenario.operator.chance.happens(0.5) {
            self.rest().await?;
        }
        let replicas = self.replicas(place)?;
        for replica in &replicas {
            self.maybe_stop(replica.broker).await;
        }

        self.damage_all_but_last_copies(place, &replicas, Self::draw_damage);
        self.repair_by_scrubbing(place).await?;
        self.set_local_retention(place, LOCAL_RETENTION).await
    }

    pub(super) fn damage_all_but_last_copies(
        &mut self,
        place: PartitionName,
        replicas: &[Replica],
        draw: fn(&mut Self, &Replica, &StoredBatch) -> FileDamage,
    ) {
        let before = self.copies(place, replicas, None).entries();
        for replica in replicas.iter().cycle().take(DRAWS * replicas.len()) {
            let batches = self.batches(replica);
            if batches.is_empty() {
                continue;
            }
            let batch = self.scenario.operator.chance.pick(&batches);
            let damage = draw(self, replica, batch);
            if self.copies(place, replicas, Some((replica.broker, &damage))).lacking(place, &before).is_empty() {
                self.damage(replica.broker, &damage);
            }
        }
    }

    pub(super) async fn damage_all_replicas(&mut self) -> Result<(), Failure> {
        let place = self.draw_partition().await?;
        self.damage_same_batch(place).await
    }

    pub(super) async fn leave_batch_to_backup(&mut self) -> Result<(), Failure> {
        self.scenario.bucket.store.heal();
        self.write_segments().await?;
        self.damage_same_batch(COMPACTED).await
    }

    /// The batch comes back if the bucket has it. Otherwise health must name the command that gives it up.
    async fn damage_same_batch(&mut self, place: PartitionName) -> Result<(), Failure> {
        self.rest().await?;
        self.scenario.check_records().await?;
        if self.plan.has(Feature::Tiering) {
            self.check_bucket().await?;
        }
        let replicas = self.replicas(place)?;
        for replica in &replicas {
            self.maybe_stop(replica.broker).await;
        }

        let offset = self.draw_offset(&replicas[0]);
        for replica in &replicas {
            if let Some(batch) = self.batches(replica).iter().find(|batch| Some(batch.base_offset) == offset) {
                // A running broker would restore a deleted file that it has open.
                let is_running = self.scenario.operator.hosts.is_active(replica.broker);
                let damage = match self.draw_damage(replica, batch) {
                    FileDamage::DeletedDirectory(_) | FileDamage::DeletedFile(_) if is_running => {
                        FileDamage::Truncated { path: batch.path.clone(), size_bytes: 0 }
                    }
                    damage => damage,
                };
                self.damage(replica.broker, &damage);
            }
        }
        let destroyed = self.copies(place, &replicas, None).lacking(place, &self.scenario.user.model.entries(place));
        self.scenario.operator.event_log.count("records destroyed on all replicas", destroyed.len() as u64);

        let questions_before = self.scenario.count(QUESTIONS);
        self.repair_by_scrubbing(place).await?;

        // A broker may have had some of the records in its journal.
        let mut lost =
            Copies::everywhere(&self.scenario, place).lacking(place, &self.scenario.user.model.entries(place));
        lost.retain(|offset| destroyed.contains(offset));
        if !lost.is_empty() && place != EXPIRING && self.scenario.count(QUESTIONS) == questions_before {
            let why = format!("health passes without the offsets {lost:?} of {place}");
            return Err(self.scenario.operator.failure(UNASKED, &why));
        }
        self.go_on_without(place, &lost).await?;
        self.set_local_retention(place, LOCAL_RETENTION).await
    }

    /// Does what a repair must never do: it deletes the replica that has the last intact copy of a batch.
    pub(super) async fn delete_last_copy(&mut self) -> Result<(), Failure> {
        self.rest().await?;
        let replicas = self.replicas(IDLE)?;
        for replica in &replicas[1..] {
            let damage = FileDamage::flipped_bit(&self.batches(replica)[0], &mut self.scenario.operator.chance);
            self.damage(replica.broker, &damage);
        }

        let census = RecordCensus::take(&self.scenario);
        self.damage(replicas[0].broker, &FileDamage::DeletedDirectory(replicas[0].directory.clone()));
        self.obey_health(&census).await
    }

    /// Nobody tells the brokers of the damage.
    pub(super) async fn repair(&mut self) -> Result<(), Failure> {
        let census = RecordCensus::take(&self.scenario);
        self.start_stopped_brokers().await?;
        self.obey_health(&census).await
    }

    /// The scrubber or `ottla topic verify` finds the damage, and often a second fault meets the repair.
    pub(super) async fn repair_by_scrubbing(&mut self, place: PartitionName) -> Result<(), Failure> {
        let census = RecordCensus::take(&self.scenario);
        self.start_stopped_brokers().await?;

        let verify = format!("ottla topic verify {}", place.0);
        self.command(SCRUB_OFTEN).await?;
        if self.scenario.operator.chance.happens(0.5) {
            // The command fails if it finds damage.
            drop(self.scenario.operator.command(&verify).await);
        }

        self.disturb_repair(place).await?;
        self.obey_until_verified(place, &census).await
    }

    pub(super) async fn obey_until_verified(
        &mut self,
        place: PartitionName,
        census: &RecordCensus,
    ) -> Result<(), Failure> {
        let verify = format!("ottla topic verify {}", place.0);
        self.obey_health(census).await?;

        // The census does not wait for the scrubber to find a batch that is superseded, or damaged on all replicas.
        if self.scenario.operator.command(&verify).await.is_err() {
            self.obey_health(census).await?;
            self.command(&verify).await?;
        }
        Ok(())
    }

    async fn disturb_repair(&mut self, place: PartitionName) -> Result<(), Failure> {
        let mut replicas = self.scenario.replicas(place)?;
        let operator = &mut self.scenario.operator;
        let newcomer = operator.hosts.brokers().into_iter().find(|broker| !replicas.contains(broker));
        let broker = replicas.remove(operator.chance.index(replicas.len()));
        operator.pause(0..2_000).await;

        match (operator.chance.index(4), newcomer) {
            (0, _) => {
                operator.crash(broker).await;
                operator.pause(0..12_000).await;
            }
            (1, _) => {
                operator.note("fault: a disk is full during a repair", format!("node {broker}"));
                operator.hosts.break_disk(broker, DiskFault::Full);
                operator.pause(3_000..12_000).await;
                operator.hosts.repair_disk(broker);
            }
            (_, Some(newcomer)) => {
                replicas.push(newcomer);
                within!(operator, HEALTHY_MAX, operator.reassign(place, &replicas).await)?;
            }
            (_, None) => {}
        }
        self.start_stopped_brokers().await
    }

    /// Forgets the destroyed records. In a compacted log their keys are written again, since older values may be back.
    async fn go_on_without(&mut self, place: PartitionName, destroyed: &[i64]) -> Result<(), Failure> {
        let Scenario { user, workloads, .. } = &mut self.scenario;
        let records = user.model.forget_offsets(place, destroyed);
        if !destroyed.is_empty() {
            // A producer would send a destroyed batch once more, and take the response for its acknowledgement.
            workloads.restart();
        }

        let keys = records.iter().filter(|_| place == COMPACTED).map(|record| record.key);
        self.write_keys(place, keys.collect()).await
    }

    pub(super) async fn write_keys(&mut self, place: PartitionName, keys: Vec<u64>) -> Result<(), Failure> {
        let Scenario { operator, user, .. } = &mut self.scenario;
        let mut producer = Producer::new(place).with_first_keys(keys);
        while !producer.is_finished() {
            within!(operator, HEALTHY_MAX, producer.step(user).await)
                .map_err(|why| operator.failure("no writes", &why))?;
        }
        Ok(())
    }

    /// Draws a partition that gets records, and lets it grow by some segments, which also a tiered one keeps locally.
    pub(super) async fn draw_partition(&mut self) -> Result<PartitionName, Failure> {
        let mut places = vec![BUSY[0]];
        places.extend(self.plan.has(Feature::Compaction).then_some(COMPACTED));
        places.extend(self.plan.has(Feature::PlainRecords).then_some(EXPIRING));
        places.extend(self.plan.has(Feature::Transactions).then_some(TRANSACTIONAL));
        let place = *self.scenario.operator.chance.pick(&places);
        self.scenario.operator.note(format!("fault: damage in {place}"), "");

        self.scenario.bucket.store.heal();
        self.set_local_retention(place, "local.retention.ms=-2").await?;
        self.scenario.operator.pause(6_000..12_000).await;
        Ok(place)
    }

    pub(super) async fn set_local_retention(&mut self, place: PartitionName, config: &str) -> Result<(), Failure> {
        if self.plan.has(Feature::Tiering) && place != COMPACTED {
            self.scenario.configure(place, config).await?;
        }
        Ok(())
    }

    /// Lets the busy partition get more closed segments than it has replicas, and holds the clients.
    async fn write_segments(&mut self) -> Result<(), Failure> {
        self.scenario.operator.pause(15_000..20_000).await;
        self.rest().await
    }

    /// Holds the clients, and waits until their last records are in segments.
    pub(super) async fn rest(&mut self) -> Result<(), Failure> {
        self.settle_clients().await?;
        self.scenario.operator.pause(2_000..3_000).await;
        Ok(())
    }

    pub(super) async fn maybe_stop(&mut self, broker: i32) {
        let operator = &mut self.scenario.operator;
        match operator.chance.index(4) {
            0 => operator.stop(broker, StopMethod::Sigterm).await,
            1 => operator.crash(broker).await,
            _ => {}
        }
    }

    pub(super) async fn start_stopped_brokers(&mut self) -> Result<(), Failure> {
        let operator = &self.scenario.operator;
        let mut brokers = operator.hosts.brokers();
        brokers.retain(|broker| !self.circumstances.lost_nodes.contains(broker));
        brokers.iter().filter(|it| !operator.hosts.is_active(**it)).for_each(|broker| operator.restart(*broker));
        operator.until("a broker does not start", HEALTHY_MAX, |it| it.hosts.serving() == brokers).await
    }

    pub(super) fn empty_journal(&self, Replica { broker, directory }: &Replica) {
        fault_errors::LOST_LOGS.expect();
        let journal = directory.with_file_name("lane");
        for (path, _) in self.disk(*broker).files() {
            if Path::new(&path).starts_with(&journal) {
                self.damage(*broker, &FileDamage::Truncated { path: path.into(), size_bytes: 0 });
            }
        }
    }

    pub(super) fn draw_offset(&mut self, replica: &Replica) -> Option<i64> {
        let batches = self.batches(replica);
        (!batches.is_empty()).then(|| self.scenario.operator.chance.pick(&batches).base_offset)
    }

    pub(super) fn draw_damage(&mut self, replica: &Replica, batch: &StoredBatch) -> FileDamage {
        let operator = &mut self.scenario.operator;
        FileDamage::draw(batch, !operator.hosts.is_active(replica.broker), &mut operator.chance)
    }

    pub(super) fn damage(&self, broker: i32, damage: &FileDamage) {
        let operator = &self.scenario.operator;
        let state = if operator.hosts.is_active(broker) { "running" } else { "stopped" };
        operator.note(format!("fault: {} on a {state} broker", damage.name()), format!("node {broker}: {damage:?}"));

        fault_errors::CORRUPTION.expect();
        damage.apply(&self.disk(broker)).expect("the file exists");
    }

    /// What the replicas and the bucket have, or would have after this damage on one broker.
    fn copies(&self, place: PartitionName, replicas: &[Replica], trial: Option<(i32, &FileDamage)>) -> Copies {
        let mut copies = Copies::in_bucket(&self.scenario, place);
        for replica in replicas {
            let disk = self.disk(replica.broker).fork();
            if let Some((_, damage)) = trial.filter(|(broker, _)| *broker == replica.broker) {
                damage.apply(&disk).expect("the file exists");
            }
            copies.add_directory(&disk, &replica.directory);
        }
        copies
    }

    pub(super) fn replicas(&self, place: PartitionName) -> Result<Vec<Replica>, Failure> {
        let replica = |broker| {
            let log = self.scenario.operator.hosts.monitor.log(BrokerId(broker), place);
            Replica { broker, directory: log.expect("a healthy broker has its replicas").directory().to_path_buf() }
        };
        Ok(self.scenario.replicas(place)?.into_iter().map(replica).collect())
    }

    pub(super) fn batches(&self, replica: &Replica) -> Vec<StoredBatch> {
        stored_batches(&self.disk(replica.broker), &replica.directory)
    }

    pub(super) fn disk(&self, broker: i32) -> Disk {
        self.scenario.operator.hosts.disk(broker)
    }
}
