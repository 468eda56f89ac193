//! The faults that accompany a mistake or its restore. None of them may lose an acknowledged record.
use tier::simulated_store::Faults;

use super::Run;
use crate::operator::hosts::Hardware;
use crate::operator::incident_fault_selection::{ReturnDisk, StopMethod};
use crate::operator::{Failure, HEALTHY_MAX, Operator};

const NEW_BROKER: i32 = 4;

#[derive(Clone, Copy, Debug)]
enum Disturbance {
    Crash,
    CrashOfAll,
    EmptyDisk,
    LeaderChange,
    Move,
    NetworkPartition,
    StoreOutage,
}

impl Run {
    /// Injects one fault, and waits until the cluster is healthy again.
    pub(super) async fn disturb(&mut self) -> Result<(), Failure> {
        use Disturbance::{Crash, CrashOfAll, EmptyDisk, LeaderChange, Move, NetworkPartition, StoreOutage};
        if self.is_calm {
            return Ok(());
        }

        let has_topic = self.scenario.replicas(self.places()[0]).is_ok();
        let operator = &mut self.scenario.operator;
        let all =
            [Crash, Crash, CrashOfAll, EmptyDisk, LeaderChange, LeaderChange, Move, NetworkPartition, StoreOutage];
        let disturbance = *operator.chance.pick(&all);
        let node = *operator.chance.pick(&operator.hosts.brokers());
        operator.note(format!("disturbance: {disturbance:?}"), "");

        match disturbance {
            LeaderChange if has_topic => self.rotate_leaders().await?,
            Move if has_topic => self.move_replicas().await?,
            Crash | LeaderChange | Move => {
                operator.crash(node).await;
                operator.pause(0..12_000).await;
                operator.restart(node);
            }
            CrashOfAll => {
                let how = *operator.chance.pick(&[StopMethod::Kill, StopMethod::PowerLoss]);
                self.scenario.stop_all(how).await;
                self.scenario.start_all();
            }
            EmptyDisk => {
                // The first leader of a restored topic is alone in its ISR, and the loss of its disk would need the operator.
                let is_alone = |partition: &metadata::Partition| partition.isr[..] == [record::BrokerId(node)];
                let has_peers = |operator: &Operator| {
                    !operator
                        .hosts
                        .image()
                        .topics
                        .iter()
                        .any(|topic| topic.partitions.iter().any(|(_, it)| is_alone(it)))
                };
                operator.until("an ISR does not grow", HEALTHY_MAX, has_peers).await?;
                operator.crash(node).await;
                operator.hosts.change_disk(node, ReturnDisk::Empty);
                operator.restart(node);
            }
            NetworkPartition => {
                self.scenario.isolate(node, true);
                self.scenario.operator.pause(3_000..15_000).await;
                self.scenario.operator.world.heal();
            }
            StoreOutage => {
                self.scenario.bucket.store.set_down(true);
                operator.pause(2_000..10_000).await;
                self.scenario.bucket.store.set_down(false);
            }
        }
        self.scenario.operator.until_healthy().await
    }

    /// The errors last until the store is healed.
    pub(super) fn draw_store_errors(&mut self) {
        let probability = *self.scenario.operator.chance.pick(&[0.0, 0.01, 0.05]);
        if probability > 0.0 && !self.is_calm {
            self.scenario.operator.note("fault: the store has errors", format!("with a probability of {probability}"));
            let faults = Faults { stall: 0.0, flipped_bit: probability, ..Faults::transient(probability) };
            self.scenario.bucket.store.set_faults(faults);
        }
    }

    /// Stops a broker in some seeds, which then misses the mistakes.
    pub(super) async fn draw_absent_broker(&mut self) -> bool {
        let operator = &mut self.scenario.operator;
        let is_absent = !self.is_calm && operator.chance.happens(0.2);
        if is_absent {
            let node = *operator.chance.pick(&operator.hosts.brokers());
            operator.stop(node, StopMethod::Sigterm).await;
        }
        is_absent
    }

    /// Brings an absent broker back, or else injects up to two faults.
    pub(super) async fn disturb_restore(&mut self) -> Result<(), Failure> {
        self.draw_store_errors();
        let operator = &mut self.scenario.operator;
        if let Some(node) = operator.hosts.all().into_iter().find(|node| !operator.hosts.is_active(*node)) {
            operator.pause(0..10_000).await;
            operator.restart(node);
            operator.until_healthy().await?;
        } else {
            for _ in 0..operator.chance.index(3) {
                self.scenario.operator.pause(0..2_500).await;
                Box::pin(self.disturb()).await?;
            }
        }

        self.scenario.operator.pause(0..4_000).await;
        self.scenario.bucket.store.heal();
        Ok(())
    }

    pub(super) async fn rotate_leaders(&mut self) -> Result<(), Failure> {
        self.reassign(|replicas| replicas.rotate_left(1)).await
    }

    /// Each partition gets a new replica, which then leads it.
    async fn move_replicas(&mut self) -> Result<(), Failure> {
        let operator = &mut self.scenario.operator;
        if !operator.hosts.brokers().contains(&NEW_BROKER) {
            operator.hosts.install(NEW_BROKER, Hardware::default());
            operator.restart(NEW_BROKER);
            operator.until_healthy().await?;
        }

        let leaving = operator.chance.index(3);
        self.reassign(|replicas| {
            replicas[leaving] = (1..).find(|broker| !replicas.contains(broker)).expect("some broker has no replica");
            replicas.swap(0, leaving);
        })
        .await
    }

    async fn reassign(&mut self, change: impl Fn(&mut Vec<i32>)) -> Result<(), Failure> {
        let mut assignments = Vec::new();
        for place in self.places() {
            let mut replicas = self.scenario.replicas(place)?;
            change(&mut replicas);
            assignments.push((place, replicas));
        }
        self.scenario.assign(&assignments).await
    }
}
