//! The faults that block a move or healing. In each, health must offer a way on that does not end the fault.
use super::Run;
use super::record_census::RecordCensus;
use super::remedy_table::Choice;
use crate::operator::incident_fault_selection::DiskFault;
use crate::operator::move_monitor::partition_in;
use crate::operator::write_history::IDLE;
use crate::operator::{Failure, HEALTHY_MAX, Operator, within};

pub const HEAL_SOON: &str = "ottla config set broker default ottla.heal.after.ms=8000";
pub const HEAL_AS_USUAL: &str = "ottla config set broker default ottla.heal.after.ms=900000";
/// Of three brokers, this one has a rack of its own.
const ALONE_IN_RACK: i32 = 2;

impl Run {
    pub(super) async fn move_to_offline_broker(&mut self) -> Result<(), Failure> {
        let census = self.census_at_rest().await?;
        let mut replicas = self.scenario.replicas(IDLE)?;
        let operator = &mut self.scenario.operator;
        let target = operator.hosts.brokers().into_iter().find(|it| !replicas.contains(it)).expect("a broker is spare");
        operator.crash(target).await;

        let index = operator.chance.index(replicas.len());
        replicas[index] = target;
        let user = &mut self.scenario.user;
        within!(operator, HEALTHY_MAX, {
            let result = user.assign(IDLE, &replicas).await;
            if user.partition(IDLE).is_ok_and(|it| it.is_reassigning()) { Ok(()) } else { result }
        })
        .map_err(|why| operator.failure("a command fails", &why))?;

        self.scenario.workloads.resume();
        self.choose(Choice::CancelReassignments, &census).await?;
        self.obey_health(&census).await
    }

    /// The first log directory has the metadata log, so another one freezes. A shape without one gets a faulty disk.
    pub(super) async fn move_to_frozen_directory(&mut self) -> Result<(), Failure> {
        let &[source, .., target] = self.scenario.operator.hosts.shape.log_dirs() else {
            return self.break_disk().await;
        };
        let replicas = self.scenario.replicas(IDLE)?;
        let broker = *self.scenario.operator.chance.pick(&replicas);
        self.request_directory(broker, IDLE, source).await;
        let census = self.census_at_rest().await?;

        self.scenario.operator.note("fault: the target of a move freezes", format!("node {broker}: {target}"));
        self.scenario.operator.hosts.break_disk(broker, DiskFault::FrozenDirectory(target));
        self.scenario.workloads.resume();
        self.request_directory(broker, IDLE, target).await;

        self.choose(Choice::CancelDirectoryMoves, &census).await?;
        self.scenario.operator.hosts.repair_disk(broker);
        self.obey_health(&census).await
    }

    pub(super) async fn freeze_needed_follower(&mut self) -> Result<(), Failure> {
        let census = self.census_at_rest().await?;
        let replicas = self.scenario.replicas(IDLE)?;
        self.keep_replicas(IDLE, &replicas[..2]).await?;
        self.command(HEAL_SOON).await?;
        self.until_brokers_have_metadata().await?;

        let follower = replicas[1];
        self.scenario.operator.note("fault: disk Frozen", format!("node {follower}"));
        self.scenario.operator.hosts.break_disk(follower, DiskFault::Frozen);
        self.scenario.workloads.resume();
        self.choose(Choice::MoveReplicas, &census).await?;

        self.scenario.operator.hosts.repair_disk(follower);
        self.command(HEAL_AS_USUAL).await?;
        self.obey_health(&census).await
    }

    pub(super) async fn bring_rack_back(&mut self) -> Result<(), Failure> {
        let census = self.census_at_rest().await?;
        self.keep_replicas(IDLE, &[ALONE_IN_RACK, 1]).await?;
        self.command(&format!("ottla partition move {} --unpin --yes", IDLE.0)).await?;
        self.command(HEAL_SOON).await?;
        self.scenario.workloads.resume();

        let is_healed = |operator: &Operator| {
            let image = operator.hosts.image();
            partition_in(&image, IDLE).is_some_and(|it| it.replicas.iter().all(|broker| broker.0 != ALONE_IN_RACK))
        };
        self.scenario.operator.crash(ALONE_IN_RACK).await;
        self.scenario.operator.until("a replica is not rebuilt", HEALTHY_MAX, is_healed).await?;
        self.start_stopped_brokers().await?;

        self.choose(Choice::Balance, &census).await?;
        self.command(HEAL_AS_USUAL).await?;
        self.obey_health(&census).await
    }

    /// The random errors of the store end too, since health would report them.
    pub(super) async fn census_at_rest(&mut self) -> Result<RecordCensus, Failure> {
        self.scenario.bucket.store.heal();
        self.rest().await?;
        Ok(RecordCensus::take(&self.scenario))
    }
}
