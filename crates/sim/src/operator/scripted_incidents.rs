//! Incidents whose faults must come in an order that random seeds hardly ever draw. The seed still chooses the timing,
//! and which broker plays which part. The checks are those of every other incident.
use std::fmt;
use std::time::Duration;

use clap::ValueEnum;
use metadata::Partition;
use record::BrokerId;

use super::hosts::Layout;
use super::incident_fault_selection::{Backup, DAY_MS, NodeOutage, Outage, ReturnDisk, StopMethod};
use super::move_monitor::partition_in;
use super::write_history::IDLE;
use super::{EFFECT_MAX, ELECTION_MAX, Failure, Operator, cli_commands, within, workload};

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum ScriptedIncident {
    /// One clock after the other is ahead, each from the moment at which the previous one is corrected.
    ClocksInTurn,
    /// The clock of a machine with four of the six nodes is ahead.
    CrowdedMachine,
    /// A replica of a relaxed topic loses power, and comes back first after the topic was switched to `flush`.
    DurabilitySwitch,
    /// All replicas of the registry's topic go back to older copies, beside a broker that has served what they lose.
    LostRegistrations,
    /// All controllers go back to older copies, after the schema with the highest id was deleted and compacted away.
    LostReservations,
    /// The last leader comes back with a copy of its disk from before an unclean election.
    OldCopy,
}

/// This is beyond every retention time.
const CLOCK_ERROR_MS: i64 = 30 * DAY_MS;

impl ScriptedIncident {
    pub(super) fn layout(self) -> Layout {
        match self {
            Self::ClocksInTurn => Layout::Combined,
            Self::CrowdedMachine => Layout::Crowded,
            // The quorum must run while only one broker does.
            Self::DurabilitySwitch | Self::OldCopy => Layout::Separate,
            Self::LostRegistrations | Self::LostReservations => Layout::Separate,
        }
    }

    pub(super) fn needs_registry(self) -> bool {
        matches!(self, Self::LostRegistrations | Self::LostReservations)
    }
}

impl fmt::Display for ScriptedIncident {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.to_possible_value().expect("no incident is hidden").get_name())
    }
}

impl Operator {
    pub(super) async fn run_scripted(&mut self, seed: u64, incident: ScriptedIncident) -> Result<(), Failure> {
        self.start_all(seed);
        self.create_topics().await?;
        if !matches!(incident, ScriptedIncident::DurabilitySwitch) {
            self.start_writers();
        }
        self.write_to_idle().await?;
        self.pause(500..3_000).await;
        let mut brokers: [i32; 3] = self.hosts.brokers().try_into().expect("there are three brokers");
        brokers.rotate_left(self.chance.index(3));
        match incident {
            ScriptedIncident::ClocksInTurn => self.set_clocks_ahead_in_turn(&brokers.repeat(3)).await,
            ScriptedIncident::CrowdedMachine => self.set_clocks_ahead_in_turn(&[1]).await,
            ScriptedIncident::DurabilitySwitch => self.switch_durability_in_outage(brokers).await?,
            ScriptedIncident::LostRegistrations => self.lose_registrations(brokers).await?,
            ScriptedIncident::LostReservations => self.lose_reservations(brokers).await?,
            ScriptedIncident::OldCopy => self.restore_copy_from_before_unclean_election(brokers).await?,
        }
        self.until_healthy().await?;
        self.check_data().await
    }

    async fn set_clocks_ahead_in_turn(&mut self, nodes: &[i32]) {
        for &node in nodes {
            self.note("fault: clock ahead", format!("node {node}"));
            self.hosts.set_clock(node, CLOCK_ERROR_MS);
            self.pause(5_000..8_000).await;
            self.note("repair: clock", format!("node {node}"));
            self.hosts.set_clock(node, 0);
        }
    }

    async fn switch_durability_in_outage(&mut self, [first, crashing, last]: [i32; 3]) -> Result<(), Failure> {
        self.set_idle_durability("relaxed").await?;
        self.stop_broker(first, StopMethod::Sigterm).await?;
        // A simulated sync takes effect too soon for a power loss to come between it and the acknowledgement. So the disk
        // goes back to before the record instead, and the other writers, whose records are synced, start only afterwards.
        self.hosts.back_up(crashing, true);
        self.write_to_idle().await?;
        self.stop_broker(crashing, StopMethod::PowerLoss).await?;
        self.hosts.change_disk(crashing, ReturnDisk::Copy(Backup::Running));
        self.start_writers();
        self.set_idle_durability("flush").await?;
        self.stop_broker(last, StopMethod::Sigterm).await?;
        for voter in self.hosts.voters() {
            self.note("restart of a controller", format!("node {voter}"));
            self.hosts.stop(voter, StopMethod::Kill);
            self.hosts.until_stopped(voter).await;
            self.hosts.start(voter);
        }
        // No loss is excused: the partition must wait for the last leader, however late that is.
        self.note("start", format!("node {crashing}"));
        self.hosts.start(crashing);
        self.world.sleep(ELECTION_MAX).await;
        self.note("start", format!("nodes {first} and {last}"));
        [first, last].into_iter().for_each(|node| self.hosts.start(node));
        Ok(())
    }

    async fn restore_copy_from_before_unclean_election(&mut self, brokers: [i32; 3]) -> Result<(), Failure> {
        let [survivor, follower, leader] = brokers;
        let outage = |disk: ReturnDisk, is_late: bool| {
            let of = |node| NodeOutage::restart(node, StopMethod::Sigterm);
            let [follower, leader] = [follower, leader].map(|node| NodeOutage { disk, is_late, ..of(node) });
            Outage { absences: vec![of(survivor), follower, leader], ..Outage::default() }
        };
        // The copies have a committed record that the unclean election then discards.
        self.stop_broker(survivor, StopMethod::Sigterm).await?;
        self.write_to_idle().await?;
        for node in [follower, leader] {
            self.stop_broker(node, StopMethod::Sigterm).await?;
            self.hosts.back_up(node, false);
        }
        self.bring_back(&outage(ReturnDisk::Own, true)).await?;
        self.until_healthy().await?;
        self.check_data().await?;

        // The survivor alone keeps the next record, and loses the high watermark that shows it as committed.
        self.write_to_idle().await?;
        self.stop_broker(survivor, StopMethod::PowerLoss).await?;
        for node in [follower, leader] {
            self.stop_broker(node, StopMethod::Sigterm).await?;
        }
        self.bring_back(&outage(ReturnDisk::Copy(Backup::Earlier), false)).await
    }

    async fn write_to_idle(&mut self) -> Result<(), Failure> {
        within!(self, EFFECT_MAX, workload::write(&mut self.client, &self.history, IDLE).await.then_some(()).ok_or(()))
            .map_err(|()| self.failure("no writes", &format!("{IDLE} takes no record")))
    }

    async fn set_idle_durability(&mut self, value: &str) -> Result<(), Failure> {
        let line = format!("ottla config set topic {} durability={value}", IDLE.0);
        within!(self, EFFECT_MAX, cli_commands::run(&self.world, &self.hosts, &line).await)
            .map_err(|output| self.failure("a command fails", &output))?;
        self.note(format!("command: {line}"), "");
        Ok(())
    }

    /// Stops a broker, and waits until the other brokers know that it has left the ISR of the idle partition.
    async fn stop_broker(&mut self, node: i32, how: StopMethod) -> Result<(), Failure> {
        self.note(format!("stop: {how:?}"), format!("node {node}"));
        self.hosts.stop(node, how);
        self.hosts.until_stopped(node).await;
        let is_in_sync = |partition: &Partition| partition.isr.contains(&BrokerId(node));
        within!(
            self,
            ELECTION_MAX,
            match partition_in(&self.hosts.image(), IDLE).is_some_and(is_in_sync) {
                true => Err(format!("node {node}")),
                false => Ok(()),
            }
        )
        .map_err(|why| self.failure("a stopped broker stays in the ISR", &why))?;
        // Let responses that are in flight arrive.
        self.world.sleep(Duration::from_secs(1)).await;
        Ok(())
    }
}
