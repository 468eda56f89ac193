//! The fault in which the last copy of a batch is on a replica that has missed tombstones. That copy may bring deleted
//! keys back, so the leader takes it only after `ottla topic repair --give-up --force`.
use record::BrokerId;

use super::Run;
use super::choices::give_up_by_force;
use super::file_damage::FileDamage;
use super::file_faults::SCRUB_OFTEN;
use super::record_census::RecordCensus;
use super::remedy_table::Choice;
use crate::operator::incident_fault_selection::StopMethod;
use crate::operator::write_history::COMPACTED;
use crate::operator::{Failure, HEALTHY_MAX};

/// The workload does not reach this key, so its records are not superseded.
const FIRST_UNUSED_KEY: u64 = 1 << 32;
const KEYS_PER_WRITE: u64 = 4;

impl Run {
    pub(super) async fn leave_batch_to_outdated_replica(&mut self) -> Result<(), Failure> {
        self.rest().await?;
        let mut replicas = self.replicas(COMPACTED)?;
        let outdated = replicas.remove(self.scenario.operator.chance.index(replicas.len()));
        self.scenario.operator.stop(outdated.broker, StopMethod::Sigterm).await;
        self.remove_new_tombstones(&[replicas[0].broker, replicas[1].broker]).await?;

        let census = RecordCensus::take(&self.scenario);
        let offset = census.first_offset(COMPACTED);
        for replica in &replicas {
            if let Some(batch) = self.batches(replica).iter().rfind(|batch| Some(batch.base_offset) <= offset) {
                let damage = FileDamage::flipped_bit(batch, &mut self.scenario.operator.chance);
                self.damage(replica.broker, &damage);
            }
        }

        // An outdated log is reported if the ISR has lacked records since it was set aside (docs/durability.md).
        sim_cluster::expect_errors(&["the records of an outdated log are still set aside"]);

        // The command fails, since it finds the damage.
        drop(self.scenario.operator.command(&format!("ottla topic verify {}", COMPACTED.0)).await);
        self.command(SCRUB_OFTEN).await?;
        self.start_stopped_brokers().await?;

        let remedy = self.until_advised("--force", |it| it.is(Choice::GiveUpByForce)).await?;
        self.decline(&give_up_by_force(COMPACTED), &remedy, &census).await?;

        self.circumstances.beyond_repair = Some(COMPACTED);
        self.choose(Choice::GiveUpByForce, &census).await?;
        self.circumstances.beyond_repair = None;
        self.obey_until_verified(COMPACTED, &census).await
    }

    /// Writes until compaction has removed one of the new tombstones on each of these brokers.
    async fn remove_new_tombstones(&mut self, brokers: &[i32]) -> Result<(), Failure> {
        let model = self.scenario.user.model.clone();
        let monitor = self.scenario.operator.hosts.monitor.clone();
        let end = model.end(COMPACTED);
        let has_removed =
            |broker: &i32| monitor.log(BrokerId(*broker), COMPACTED).is_some_and(|it| it.removal_horizon().end.0 > end);

        self.scenario.configure(COMPACTED, "delete.retention.ms=1000").await?;
        let deadline = self.scenario.operator.world.now() + HEALTHY_MAX;
        while !brokers.iter().all(has_removed) {
            if self.scenario.operator.world.now() >= deadline {
                return Err(self.scenario.operator.failure("a rare state is not reached", "no tombstone is removed"));
            }
            let first_key = model.end(COMPACTED) as u64 + FIRST_UNUSED_KEY;
            self.write_keys(COMPACTED, (first_key..first_key + KEYS_PER_WRITE).collect()).await?;
            self.scenario.operator.pause(1_000..2_000).await;
        }
        self.scenario.configure(COMPACTED, "delete.retention.ms=86400000").await?;
        self.scenario.operator.pause(1_000..2_000).await;

        // The checks expect the last record of each key, so the keys of removed tombstones get another one.
        let tombstones =
            model.records(COMPACTED, i64::MAX).into_iter().filter(|(_, record)| record.value_digest.is_none());
        self.write_keys(COMPACTED, tombstones.map(|(_, record)| record.key).collect()).await?;
        self.scenario.operator.pause(2_000..3_000).await;
        Ok(())
    }
}
