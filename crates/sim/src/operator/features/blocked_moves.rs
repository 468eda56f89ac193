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
const USUAL_DISK_LIMIT: &str = "ottla config set broker default ottla.balance.disk.percent.max=85";
/// The limit applies only to a disk with less than 1 GiB to spare.
const SMALL_DISK_BYTES: u64 = 4 << 30;
const NEARLY_FULL_PERCENT: u64 = 92;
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

        self.scenario.operator.crash(ALONE_IN_RACK).await;
        self.until_healed(ALONE_IN_RACK).await?;
        self.start_stopped_brokers().await?;

        self.choose(Choice::Balance, &census).await?;
        self.command(HEAL_AS_USUAL).await?;
        self.obey_health(&census).await
    }

    pub(super) async fn heal_to_nearly_full_disk(&mut self) -> Result<(), Failure> {
        let census = self.census_at_rest().await?;
        let replicas = self.scenario.replicas(IDLE)?;
        self.keep_replicas(IDLE, &replicas[..2]).await?;
        self.command(USUAL_DISK_LIMIT).await?;
        self.command(HEAL_SOON).await?;
        self.scenario.workloads.resume();

        let (absent, target) = (replicas[1], replicas[2]);
        self.scenario.operator.note("fault: a disk is nearly full", format!("node {target}"));
        self.disk(target).mount("/", SMALL_DISK_BYTES, SMALL_DISK_BYTES / 100 * NEARLY_FULL_PERCENT);
        self.scenario.operator.pause(10_000..15_000).await;
        self.scenario.operator.crash(absent).await;

        self.choose(Choice::RaiseDiskLimit, &census).await?;
        self.until_healed(absent).await?;

        self.disk(target).mount("/", SMALL_DISK_BYTES, 0);
        self.scenario.operator.hosts.repair_disk(target);
        self.command(HEAL_AS_USUAL).await?;
        self.obey_health(&census).await?;
        self.command(USUAL_DISK_LIMIT).await
    }

    async fn until_healed(&mut self, absent: i32) -> Result<(), Failure> {
        let is_healed = |operator: &Operator| {
            let image = operator.hosts.image();
            partition_in(&image, IDLE).is_some_and(|it| it.replicas.iter().all(|broker| broker.0 != absent))
        };
        self.scenario.operator.until("a replica is not rebuilt", HEALTHY_MAX, is_healed).await
    }

    /// The random errors of the store end too, since health would report them.
    pub(super) async fn census_at_rest(&mut self) -> Result<RecordCensus, Failure> {
        self.scenario.bucket.store.heal();
        self.rest().await?;
        Ok(RecordCensus::take(&self.scenario))
    }
}
