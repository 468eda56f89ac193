//! Scenarios in which brokers are away, and the controller has to heal, to wait or to hold.
use std::time::Duration;

use balancer::plan::Cause;

use super::cluster_setup::{
    BALANCE_AFTER, FEW_LARGE, HEAL_AFTER, MANY_SMALL, MIB, REACTION_MAX, broker, brokers_in_racks,
};
use crate::operator::incident_fault_selection::{ReturnDisk, StopMethod};
use crate::operator::move_monitor::{min_isr, partitions};
use crate::operator::write_history::{ARCHIVE, UNREPLICATED};
use crate::operator::{Failure, Operator};

/// A broker that starts is unfenced within this time.
const START_MAX: Duration = Duration::from_secs(3);
/// The clocks jump by more than the wait of healing, and by less than the timeout of the workload's transactions.
const CLOCK_JUMP_MS: i64 = 300_000;

impl Operator {
    /// Stops a broker that has data, in any way, and returns once it is fenced.
    async fn lose_any_broker(&mut self) -> Result<i32, Failure> {
        let broker = self.broker_with_archive();
        let how = *self.chance.pick(&[StopMethod::Kill, StopMethod::PowerLoss, StopMethod::Sigterm]);
        self.stop(broker, how).await;
        self.until_fenced(broker).await?;
        Ok(broker)
    }

    /// Waits for the first move after a broker was fenced. It may be late by the hold of a newly elected controller.
    async fn until_healing_begins(&self) -> Result<(), Failure> {
        self.world.sleep(HEAL_AFTER - Duration::from_secs(1)).await;
        self.check_nothing_moved("healing begins too early")?;
        self.until("healing does not begin", REACTION_MAX, |it| !it.hosts.monitor.moves().reassigned.is_empty()).await
    }

    pub async fn return_early(&mut self) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 4], MANY_SMALL).await?;
        // The second absence must not be added to the first.
        let broker = self.lose_any_broker().await?;
        for is_last in [false, true] {
            self.world.sleep(HEAL_AFTER - START_MAX).await;
            self.restart(broker);
            self.until_settled().await?;
            if !is_last {
                self.stop(broker, StopMethod::Kill).await;
            }
        }
        self.check_nothing_moved("healing begins too early")
    }

    /// The broker also has the only replica of a partition, which must wait for it.
    pub async fn return_late(&mut self) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 4], FEW_LARGE).await?;
        self.command(&format!("ottla topic create {UNREPLICATED} --partitions 4 --replicas 1")).await?;
        self.fill(UNREPLICATED, MIB / 16).await?;
        let broker = self.lose_any_broker().await?;
        let bytes = self.bytes_on(&[broker]);
        self.until_healing_begins().await?;
        let pause_max_ms = *self.chance.pick(&[1, 500, 5_000]);
        self.pause(0..pause_max_ms).await;
        self.restart(broker);
        self.until_settled().await?;
        self.check_copied_bytes(bytes)
    }

    /// The old logs of the broker that returns are spare copies, until their partitions have a full ISR again.
    pub async fn return_to_degraded_cluster(&mut self) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 4], MANY_SMALL).await?;
        let healed = self.lose_any_broker().await?;
        self.until_settled().await?;
        let other = healed % 4 + 1;
        self.stop(other, StopMethod::Sigterm).await;
        let segments = |it: &Self| {
            let files = it.hosts.disk(healed).files().into_iter();
            files.filter(|(path, _)| path.contains(ARCHIVE) && path.ends_with(".log")).count()
        };
        let before = segments(self);
        self.restart(healed);
        self.until("no start", START_MAX, |it| it.hosts.has_started(healed)).await?;
        self.pause(1_500..2_500).await;
        if segments(self) < before {
            return Err(
                self.failure("a spare log is dropped while the ISR is not full", &format!("on broker {healed}"))
            );
        }
        self.restart(other);
        Ok(())
    }

    pub async fn lose_broker(&mut self) -> Result<(), Failure> {
        self.start_cluster(brokers_in_racks(6, 3), MANY_SMALL).await?;
        let broker = self.lose_any_broker().await?;
        let bytes = self.bytes_on(&[broker]);
        self.until_healing_begins().await?;
        self.until_settled().await?;
        self.check_racks()?;
        self.check_copied_bytes(bytes)
    }

    /// The rack has only a quarter of the brokers, and the other three racks could take its replicas.
    pub async fn lose_rack(&mut self) -> Result<(), Failure> {
        self.start_cluster(brokers_in_racks(8, 4), MANY_SMALL).await?;
        let first = 1 + self.chance.index(4) as i32;
        let rack = [first, first + 4];
        for broker in rack {
            self.crash(broker).await;
        }
        self.until_fenced(first).await?;
        self.check_hold(&[Cause::LargeOutage]).await?;
        rack.into_iter().for_each(|broker| self.restart(broker));
        self.until_settled().await?;
        self.check_nothing_moved("replicas move in a hold")
    }

    /// Only partitions that have lost their min ISR get a new replica, and only one.
    pub async fn lose_two_of_five(&mut self) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 5], MANY_SMALL).await?;
        let first = self.broker_with_archive();
        let lost = [first, first % 5 + 1];
        let is_endangered = |partition: &metadata::Partition| {
            partition.replicas.iter().filter(|broker| lost.contains(&broker.0)).count() == 2
        };
        let image = self.hosts.image();
        let bytes = self.replica_bytes(|partition, broker| is_endangered(partition) && broker.0 == first);
        for broker in lost {
            self.crash(broker).await;
        }
        self.until_fenced(lost[0]).await?;
        self.until_fenced(lost[1]).await?;
        self.check_hold(&[Cause::LargeOutage]).await?;
        let has_min_isr = |it: &Self| partitions(&it.hosts.image()).all(|it| it.2.isr.len() >= min_isr(it.2));
        self.until("a partition stays below its min ISR", REACTION_MAX, has_min_isr).await?;
        let moved = self.hosts.monitor.moves().reassigned;
        if let Some((place, ..)) = partitions(&image).find(|it| moved.contains(&it.0) && !is_endangered(it.2)) {
            return Err(self.failure("replicas move in a hold", &place.to_string()));
        }
        self.check_copied_bytes(bytes)?;
        // If one broker returned much sooner, the other would rightly be healed.
        lost.into_iter().for_each(|broker| self.restart(broker));
        Ok(())
    }

    pub async fn split_one_way(&mut self) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 4], MANY_SMALL).await?;
        let (broker, is_outgoing) = (self.broker_with_archive(), self.chance.happens(0.7));
        self.note("fault: one-way split from the controllers", format!("node {broker}"));
        for voter in self.hosts.voters() {
            let (from, to) = if is_outgoing { (broker, voter) } else { (voter, broker) };
            self.world.partition_one_way(&self.hosts.machine(from), &self.hosts.machine(to));
        }
        self.hosts.shun(Some(broker));
        self.until_fenced(broker).await?;
        self.check_hold(&[Cause::NetworkSplit]).await?;
        self.note("repair: network", "");
        self.world.heal();
        self.hosts.shun(None);
        self.until_settled().await?;
        self.check_nothing_moved("replicas move in a hold")
    }

    /// All clocks jump, or else the cluster time would hide the jump.
    pub async fn jump_clocks(&mut self, seed: u64) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 4], MANY_SMALL).await?;
        // The controller must have led for long enough to heal.
        self.world.sleep(HEAL_AFTER).await;
        let controller = self.active_controller().await?;
        let broker = if controller == 4 { 3 } else { 4 };
        let bytes = self.bytes_on(&[broker]);
        self.stop(broker, StopMethod::Kill).await;
        self.until_fenced(broker).await?;
        let error_ms = if seed % 2 == 1 { CLOCK_JUMP_MS } else { -CLOCK_JUMP_MS };
        self.note("fault: all clocks jump", format!("by {error_ms} ms"));
        self.hosts.all().into_iter().for_each(|node| _ = self.hosts.set_clock(node, error_ms));
        self.until_healing_begins().await?;
        self.until_settled().await?;
        self.check_copied_bytes(bytes)
    }

    pub async fn replace_disk(&mut self) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 4], MANY_SMALL).await?;
        let broker = self.lose_any_broker().await?;
        self.hosts.change_disk(broker, ReturnDisk::Empty);
        self.restart(broker);
        self.until_healthy().await?;
        self.world.sleep(BALANCE_AFTER + REACTION_MAX).await;
        match self.hosts.monitor.moves().new_brokers.is_empty() {
            true => self.check_nothing_moved("a replaced disk counts as a new broker"),
            false => Err(self.failure("a replaced disk counts as a new broker", "it has got a state entry")),
        }
    }
}
