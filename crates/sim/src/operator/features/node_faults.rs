//! The faults of whole nodes that the incidents of tiered storage lack: restarts, pauses, faulty disks and long absences.
use super::record_census::RecordCensus;
use super::{MINUTE, Run, health_check};
use crate::operator::incident_fault_selection::{DiskFault, StopMethod};
use crate::operator::{Failure, HEALTHY_MAX};

impl Run {
    pub(super) async fn restart_in_turn(&mut self) -> Result<(), Failure> {
        let operator = &mut self.scenario.operator;
        for node in operator.hosts.all() {
            operator.stop(node, StopMethod::Sigterm).await;
            operator.restart(node);
            operator.until_healthy().await?;
        }
        Ok(())
    }

    pub(super) async fn pause_leader(&mut self) -> Result<(), Failure> {
        let node = self.scenario.leader();
        let operator = &mut self.scenario.operator;
        operator.note("fault: pause", format!("node {node}"));
        operator.hosts.machine(node).pause();
        operator.pause(1_000..15_000).await;
        operator.hosts.machine(node).resume();
        Ok(())
    }

    pub(super) async fn break_disk(&mut self) -> Result<(), Failure> {
        let node = self.scenario.leader();
        let operator = &mut self.scenario.operator;
        let fault = *operator.chance.pick(&[DiskFault::Frozen, DiskFault::Full, DiskFault::Slow]);
        operator.note(format!("fault: disk {fault:?}"), format!("node {node}"));
        operator.hosts.break_disk(node, fault);
        operator.pause(3_000..20_000).await;
        operator.hosts.repair_disk(node);
        Ok(())
    }

    pub(super) async fn leave_node_to_health(&mut self) -> Result<(), Failure> {
        self.rest().await?;
        let census = RecordCensus::take(&self.scenario);
        self.scenario.workloads.resume();

        let node = self.scenario.leader();
        let operator = &mut self.scenario.operator;
        match operator.chance.index(3) {
            0 => operator.crash(node).await,
            1 => {
                operator.note("fault: wrong clock", format!("node {node}"));
                operator.hosts.set_clock(node, (20 * MINUTE).as_millis() as i64);
            }
            _ => {
                let fault = *operator.chance.pick(&[DiskFault::Frozen, DiskFault::Slow]);
                operator.note(format!("fault: disk {fault:?}"), format!("node {node}"));
                operator.hosts.break_disk(node, fault);
            }
        }
        operator.pause(10_000..35_000).await;
        self.obey_health(&census).await?;

        // Health may not have noticed a slow disk yet.
        self.scenario.operator.hosts.repair_disk(node);
        self.scenario.operator.hosts.set_clock(node, 0);
        Ok(())
    }

    /// Healing begins after 15 minutes, if there is a fourth broker.
    pub(super) async fn keep_broker_away(&mut self) -> Result<(), Failure> {
        self.settle_clients().await?;
        let node = self.scenario.leader();
        self.scenario.operator.crash(node).await;
        self.scenario.operator.world.sleep(20 * MINUTE).await;
        health_check::check_all_records(&mut self.scenario.user).await;

        self.scenario.workloads.resume();
        self.scenario.operator.pause(3_000..6_000).await;
        self.scenario.operator.restart(node);
        Ok(())
    }

    pub(super) async fn start_on_full_disk(&mut self) -> Result<(), Failure> {
        let node = self.scenario.leader();
        let operator = &mut self.scenario.operator;
        operator.hosts.break_disk(node, DiskFault::Full);
        operator.pause(3_000..6_000).await;

        operator.stop(node, StopMethod::Kill).await;
        operator.hosts.break_disk(node, DiskFault::Full);
        operator.restart(node);
        operator.until("no start on a full disk", HEALTHY_MAX, |it| it.hosts.has_started(node)).await?;
        operator.hosts.repair_disk(node);
        Ok(())
    }
}
