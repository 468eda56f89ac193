//! Scenarios in which a node dies, or a topic is deleted, at some step of a move.
use std::time::Duration;

use metadata::Partition;
use record::BrokerId;

use super::cluster_setup::{FEW_LARGE, HEAL_AFTER, REACTION_MAX, broker};
use crate::operator::incident_fault_selection::StopMethod;
use crate::operator::move_monitor::{partition_in, partitions};
use crate::operator::write_history::{ARCHIVE, PartitionName};
use crate::operator::{Failure, Operator};

#[derive(Clone, Copy, Debug)]
pub enum Victim {
    Source,
    Target,
    Controller,
}

#[derive(Clone, Copy, Debug)]
pub enum Step {
    Begun,
    Copying,
    /// The newcomer has all records, and is about to join the ISR.
    Copied,
    Completed,
}

const STEPS: [Step; 4] = [Step::Begun, Step::Copying, Step::Copied, Step::Completed];
/// The partitions of a broker that is drained must have moved within this time, unless a fault is in the way.
const DRAINED_MAX: Duration = Duration::from_secs(30);

/// A move of a large partition, with the partition's state at its beginning.
pub struct WatchedMove {
    pub place: PartitionName,
    pub partition: Partition,
}

impl WatchedMove {
    pub fn source(&self) -> i32 {
        self.partition.leader.expect("only a partition with a leader moves").0
    }

    pub fn target(&self) -> i32 {
        self.partition.adding[0].0
    }
}

impl Operator {
    /// Chooses a broker that has a large partition.
    pub fn broker_with_archive(&mut self) -> i32 {
        let image = self.hosts.image();
        self.chance.pick(&partition_in(&image, PartitionName(ARCHIVE, 0)).expect("it was filled").replicas).0
    }

    /// Waits until the first move of a large partition has reached a step.
    pub async fn until_step(&self, step: Step) -> Result<WatchedMove, Failure> {
        let find = |it: &Self| {
            let image = it.hosts.image();
            let (place, _, partition) = partitions(&image).find(|it| it.0.0 == ARCHIVE && !it.2.adding.is_empty())?;
            Some(WatchedMove { place, partition: partition.clone() })
        };
        self.until("no move begins", DRAINED_MAX, |it| find(it).is_some()).await?;
        let watched = find(self).expect("no time has passed");
        let size = |broker| self.hosts.monitor.log(BrokerId(broker), watched.place).map_or(0, |log| log.size_bytes());
        let size_bytes = size(watched.source());
        let has_reached = |it: &Self| match step {
            _ if partition_in(&it.hosts.image(), watched.place).is_none_or(|it| !it.is_reassigning()) => true,
            Step::Begun => true,
            Step::Copying => size(watched.target()) > 0,
            Step::Copied => size(watched.target()) >= size_bytes,
            Step::Completed => false,
        };
        self.until("a move does not end", DRAINED_MAX, has_reached).await?;
        self.note(format!("step of a move: {step:?}"), watched.place.to_string());
        Ok(watched)
    }

    /// Drains one of five brokers, and stops a node at the step that the seed chooses. The node returns before or after
    /// healing has begun, or never.
    pub async fn interrupt_move(&mut self, victim: Victim, seed: u64) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 5], FEW_LARGE).await?;
        let (drained, controller) = (self.broker_with_archive(), self.active_controller().await?);
        let bytes_before: Vec<u64> = (1..=5).map(|broker| self.bytes_on(&[broker])).collect();
        self.drain(drained, false).await?;
        let watched = self.until_step(STEPS[seed as usize % STEPS.len()]).await?;
        let node = match victim {
            Victim::Source if self.chance.happens(0.3) => drained,
            Victim::Source => watched.source(),
            Victim::Target => watched.target(),
            Victim::Controller => controller,
        };
        self.crash(node).await;
        let mut bytes_min = bytes_before[drained as usize - 1];
        let away = *self.chance.pick(&[Some(Duration::ZERO), Some(HEAL_AFTER + REACTION_MAX), None]);
        if away != Some(Duration::ZERO) && node != drained {
            // All that the node has, or has been given by the drain, is copied once more.
            bytes_min += self.bytes_on(&[node]);
        }
        if let Some(away) = away {
            self.world.sleep(away).await;
            self.pause(0..2_000).await;
            self.restart(node);
        }
        self.until_settled().await?;
        self.check_copied_bytes(bytes_min)
    }

    /// Leaves a moving partition only the replica that it is to lose, and the one that it is getting.
    pub async fn kill_followers_of_move(&mut self) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 4], FEW_LARGE).await?;
        let drained = self.broker_with_archive();
        let bytes = self.bytes_on(&[drained]);
        self.drain(drained, false).await?;
        let watched = self.until_step(Step::Begun).await?;
        let mut staying = self.hosts.brokers();
        staying.retain(|broker| ![drained, watched.target()].contains(broker));
        // The replicas leave the ISR at once only if they are killed, and stay in the ELR.
        for broker in &staying {
            self.note("stop: Kill", format!("node {broker}"));
            self.hosts.stop(*broker, StopMethod::Kill);
        }
        self.pause(3_000..6_000).await;
        staying.iter().for_each(|broker| self.restart(*broker));
        self.until_settled().await?;
        self.check_copied_bytes(bytes)
    }

    pub async fn cancel_drain_in_move(&mut self, seed: u64) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 4], FEW_LARGE).await?;
        self.hosts.monitor.require_min_isr();
        let drained = self.broker_with_archive();
        let bytes = self.bytes_on(&[drained]);
        self.drain(drained, false).await?;
        self.until_step(STEPS[seed as usize % STEPS.len()]).await?;
        self.command(&format!("ottla broker drain {drained} --cancel --yes")).await?;
        self.until_settled().await?;
        self.check_copied_bytes(bytes)
    }

    pub async fn delete_moving_topic(&mut self, seed: u64) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 4], FEW_LARGE).await?;
        let drained = self.broker_with_archive();
        self.drain(drained, false).await?;
        self.until_step(STEPS[seed as usize % STEPS.len()]).await?;
        self.history.forget_topic(ARCHIVE);
        self.command(&format!("ottla topic delete {ARCHIVE} --yes")).await?;
        if self.chance.happens(0.5) {
            self.command(&format!("ottla topic create {ARCHIVE} --partitions 3")).await?;
            self.fill(ARCHIVE, 1).await?;
        }
        Ok(())
    }
}
