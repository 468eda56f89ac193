//! The faults in which reads of segments fail with an I/O error, while writes succeed.
use env::sim::disk::{Call, Fault};
use sim_cluster::fault_errors;

use super::Run;
use super::file_damage::FileDamage;
use super::file_faults::{Replica, SCRUB_OFTEN};
use super::record_census::RecordCensus;
use super::remedy_table::Choice;
use super::setup::SHORT_SEGMENTS;
use crate::operator::Failure;
use crate::operator::tiering::LOCAL_RETENTION;
use crate::operator::write_history::IDLE;

/// The usual segments have one block, so a bad sector leaves nothing of them.
const LONG_SEGMENTS: &str = "internal.segment.bytes=32768 segment.ms=30000";

impl Run {
    pub(super) async fn scatter_bad_sectors(&mut self) -> Result<(), Failure> {
        let place = self.draw_partition().await?;
        self.scenario.configure(place, LONG_SEGMENTS).await?;
        self.scenario.operator.pause(10_000..20_000).await;
        self.scenario.configure(place, SHORT_SEGMENTS).await?;
        if self.scenario.operator.chance.happens(0.5) {
            self.rest().await?;
        }

        let replicas = self.replicas(place)?;
        self.damage_all_but_last_copies(place, &replicas, |run, _, batch| {
            FileDamage::bad_sector(batch, &mut run.scenario.operator.chance)
        });
        self.repair_by_scrubbing(place).await?;

        // A simulated bad sector belongs to a path, which a later file may have again.
        replicas.iter().for_each(|replica| self.disk(replica.broker).clear_faults());
        self.set_local_retention(place, LOCAL_RETENTION).await
    }

    /// A repaired segment cannot be read either, so the follower needs a new log.
    pub(super) async fn make_follower_unreadable(&mut self) -> Result<(), Failure> {
        self.rest().await?;
        self.keep_replicas(IDLE, &self.scenario.replicas(IDLE)?[..2]).await?;
        let census = RecordCensus::take(&self.scenario);

        let Replica { broker, directory } = self.replicas(IDLE)?.remove(1);
        self.scenario.operator.note("fault: no segment of a log can be read", format!("node {broker}"));
        fault_errors::CORRUPTION.expect();
        let fault = Fault::input_output(Call::Read).times(u64::MAX);
        self.disk(broker).inject(fault.on_path(&format!("{}/", directory.display())).on_path(".log"));
        self.command(SCRUB_OFTEN).await?;

        self.choose(Choice::AddReplica, &census).await?;
        self.obey_until_verified(IDLE, &census).await?;
        self.disk(broker).clear_faults();
        Ok(())
    }
}
