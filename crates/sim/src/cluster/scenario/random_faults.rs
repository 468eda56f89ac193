//! Chooses random faults for a cluster, injects them, and schedules their ends.
use std::time::Duration;

use env::sim::Disk;
use record::BrokerId;

use super::{ClusterRun, large_cluster};

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum ClusterFault {
    ClockJump,
    ConfigChange,
    DirectoryFailure,
    DirectoryMove,
    DirectoryStall,
    OneWayPartition,
    DiskStall,
    DiskWiped,
    Isolation,
    Kill,
    KillOfAll,
    KillOfController,
    NetworkPartition,
    Pause,
    PowerLoss,
    PowerLossOfAll,
    PowerLossOfSome,
    PowerLossOfTenth,
    Reset,
    SlowLink,
    Stop,
}

const FAULTS: [ClusterFault; 17] = [
    ClusterFault::ClockJump,
    ClusterFault::OneWayPartition,
    ClusterFault::DiskStall,
    ClusterFault::DiskWiped,
    ClusterFault::Isolation,
    ClusterFault::Isolation,
    ClusterFault::Kill,
    ClusterFault::Kill,
    ClusterFault::KillOfAll,
    ClusterFault::NetworkPartition,
    ClusterFault::Pause,
    ClusterFault::PowerLoss,
    ClusterFault::PowerLossOfAll,
    ClusterFault::PowerLossOfSome,
    ClusterFault::Reset,
    ClusterFault::SlowLink,
    ClusterFault::Stop,
];

/// The faults that most often change a leader or an ISR.
const FAILOVER_FAULTS: [ClusterFault; 10] = [
    ClusterFault::DiskStall,
    ClusterFault::DiskWiped,
    ClusterFault::Isolation,
    ClusterFault::Isolation,
    ClusterFault::Isolation,
    ClusterFault::Kill,
    ClusterFault::NetworkPartition,
    ClusterFault::OneWayPartition,
    ClusterFault::PowerLoss,
    ClusterFault::SlowLink,
];

#[derive(Clone, Copy, Debug)]
pub enum FaultEnd {
    Boot(BrokerId),
    /// Ends all network faults.
    Heal,
    RepairDirectories(BrokerId),
    Resume(BrokerId),
    Thaw(BrokerId),
}

/// How long most faults last.
const SHORT_MS: std::ops::Range<u64> = 1..300;
const LONG_MS: std::ops::Range<u64> = 300..6_000;
const FAILOVER_MS: std::ops::Range<u64> = 300..4_500;
const CLOCK_JUMP_MAX_MS: i64 = 3_600_000;

impl ClusterRun {
    /// Injects the fault with this number, counted from 0.
    pub async fn strike(&mut self, number: usize) {
        let shape_fault = self.shape_fault();
        let strike = shape_fault.unwrap_or_else(|| match self.is_large() {
            true => large_cluster::FAULTS[number % large_cluster::FAULTS.len()],
            false => *self.chance.pick(if self.failovers { &FAILOVER_FAULTS[..] } else { &FAULTS }),
        });
        let all = self.targets.clone();
        if all.is_empty() {
            return;
        }
        let mut one = *self.chance.pick(&all);
        if self.failovers && self.chance.happens(0.5) {
            let place = *self.chance.pick(&self.cluster.places());
            one = self.cluster.nodes.partition_metadata(place).and_then(|partition| partition.leader).unwrap_or(one);
        }
        let different = |ids: &[BrokerId]| ids.iter().copied().filter(|other| *other != one).collect::<Vec<_>>();
        let (others, peers) = (different(&all), different(&self.cluster.all_nodes()));
        let other = if others.is_empty() { one } else { *self.chance.pick(&others) };
        let is_alone = peers.is_empty();
        // Network faults may also hit the link to a cluster's only controller, which is spared all other faults.
        let peer = if is_alone { one } else { *self.chance.pick(&peers) };
        match strike {
            _ if shape_fault.is_some() => {
                if !self.strike_shape(strike, one).await {
                    return;
                }
            }
            ClusterFault::ClockJump => {
                let by_ms = self.chance.in_range(0..2 * CLOCK_JUMP_MAX_MS as u64) as i64 - CLOCK_JUMP_MAX_MS;
                self.cluster.jump_clock(one, by_ms);
            }
            ClusterFault::DiskStall => {
                let span = self.span();
                self.cluster.stall_disk(one, span);
            }
            ClusterFault::Kill => {
                self.cluster.kill([one]);
                self.boots_later([one]);
            }
            ClusterFault::KillOfAll => {
                self.cluster.kill(all.iter().copied());
                self.boots_later(all);
            }
            ClusterFault::KillOfController
                if let Some(controller) = self.cluster.nodes.active_controller(&self.voters) =>
            {
                one = controller;
                self.cluster.kill([one]);
                self.boots_later([one]);
            }
            ClusterFault::PowerLossOfTenth => {
                let tenth = self.tenth_of_brokers(one);
                self.cluster.power_loss(tenth.iter().copied());
                self.boots_later(tenth);
            }
            ClusterFault::PowerLoss => {
                self.cluster.power_loss([one]);
                self.boots_later([one]);
            }
            ClusterFault::PowerLossOfAll => {
                self.cluster.power_loss(all.iter().copied());
                self.boots_later(all);
            }
            ClusterFault::PowerLossOfSome => {
                self.cluster.power_loss([one, other]);
                self.boots_later([one, other]);
            }
            ClusterFault::Pause => {
                self.cluster.pause([one]);
                self.ends_later(FaultEnd::Resume(one));
            }
            ClusterFault::Reset => self.cluster.reset_connections(one),
            ClusterFault::Stop if self.cluster.machine(one).is_up() && !self.cluster.machine(one).is_paused() => {
                self.cluster.stop(one).await;
                self.boots_later([one]);
            }
            ClusterFault::DiskWiped if !is_alone && !self.voters.contains(&one) && self.have_all_records() => {
                self.last_wiped = self.cluster.nodes.broker_epoch(one).map(|epoch| (one, epoch));
                self.cluster.power_loss([one]);
                let disk = Disk::new(self.chance.next_u64());
                self.cluster.replace_disk(one, disk);
                self.boots_later([one]);
            }

            ClusterFault::OneWayPartition if !is_alone => {
                self.cluster.cut(one, peer);
                self.ends_later(FaultEnd::Heal);
            }
            ClusterFault::Isolation if !is_alone => {
                self.cluster.isolate(one);
                self.ends_later(FaultEnd::Heal);
            }
            ClusterFault::NetworkPartition if !is_alone => {
                self.cluster.part(one, peer);
                self.ends_later(FaultEnd::Heal);
            }
            ClusterFault::SlowLink if !is_alone => {
                let most = self.chance.in_range(2..200);
                self.cluster.slow_down(one, peer, Duration::from_millis(1)..Duration::from_millis(most));
                self.ends_later(FaultEnd::Heal);
            }
            _ => return, // This fault is not possible in the cluster's current state.
        }
        self.cluster.world.note(&format!("{strike:?} of {one}"));
        tracing::info!(?strike, broker = %one, %peer, "injecting a fault");
        *self.done.strikes.entry(strike).or_default() += 1;
    }

    fn span(&mut self) -> Duration {
        let range = if self.failovers {
            FAILOVER_MS
        } else if self.chance.happens(0.6) {
            SHORT_MS
        } else {
            LONG_MS
        };
        Duration::from_millis(self.chance.in_range(range))
    }

    pub(super) fn ends_later(&mut self, end: FaultEnd) {
        // `Heal` ends all network faults at once, so a second scheduled `Heal` would often end an earlier fault before
        // that has caused a failover.
        if self.failovers
            && matches!(end, FaultEnd::Heal)
            && self.ends.iter().any(|(_, end)| matches!(end, FaultEnd::Heal))
        {
            return;
        }
        let at = self.now() + self.span();
        self.ends.push((at, end));
    }

    fn boots_later(&mut self, brokers: impl IntoIterator<Item = BrokerId>) {
        brokers.into_iter().for_each(|broker| self.ends_later(FaultEnd::Boot(broker)));
    }

    pub fn end(&mut self, end: FaultEnd) {
        tracing::info!(?end, "a fault is over");
        match end {
            FaultEnd::Boot(broker) => self.cluster.boot([broker]),
            FaultEnd::Heal => self.cluster.heal(),
            FaultEnd::RepairDirectories(broker) => self.cluster.repair_directories(broker),
            FaultEnd::Resume(broker) => self.cluster.resume([broker]),
            FaultEnd::Thaw(broker) => self.cluster.machine(broker).thaw_disk(),
        }
    }
}
