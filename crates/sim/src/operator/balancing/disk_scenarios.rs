//! Scenarios with disks that are nearly full, fail or stall.
use std::path::Path;
use std::time::Duration;

use balancer::plan::Cause;
use env::Disk as _;
use record::BrokerId;

use super::cluster_setup::{Archive, DIRECTORIES, FEW_LARGE, MANY_SMALL, MIB, broker, broker_with_volumes};
use super::final_checks::SETTLED_MAX;
use super::interrupted_moves::Step;
use crate::operator::hosts::Hardware;
use crate::operator::incident_fault_selection::DiskFault;
use crate::operator::move_monitor::{partition_in, partitions};
use crate::operator::{Failure, Operator, TAKEOVER_MAX, within, workload};

/// `ottla.balance.disk.percent.max`
const RELIEVED_PERCENT: u64 = 85;
/// Producers wait about 3 s for a stuck disk, and a request of the simulated client that has begun then takes 3 s more.
const STUCK_DISK_PAUSE_MAX: Duration = Duration::from_secs(10);

impl Operator {
    fn used_bytes(&self, broker: i32, directory: &str) -> u64 {
        let space = self.hosts.disk(broker).space(Path::new(directory)).expect("the broker has made it");
        space.total_bytes - space.free_bytes
    }

    /// The size of the replicas in one log directory.
    fn bytes_in(&self, broker: i32, directory: &str) -> u64 {
        let image = self.hosts.image();
        let logs = partitions(&image).filter_map(|(place, ..)| self.hosts.monitor.log(BrokerId(broker), place));
        logs.filter(|log| log.directory().starts_with(directory)).map(|log| log.size_bytes()).sum()
    }

    pub async fn lose_directory(&mut self) -> Result<(), Failure> {
        self.start_cluster(vec![broker_with_volumes(&[(100, 0), (100, 0)]); 4], MANY_SMALL).await?;
        let (broker, directory) = (self.broker_with_archive(), *self.chance.pick(&DIRECTORIES));
        let bytes = self.bytes_in(broker, directory);
        self.note("fault: a log directory fails", format!("{directory} of node {broker}"));
        self.hosts.break_disk(broker, DiskFault::FailedDirectory(directory));
        // Only a write shows the failure, and the directory may have no busy partition.
        self.check_writable_within(TAKEOVER_MAX).await?;
        let is_offline =
            |it: &Self| it.hosts.image().brokers.find(BrokerId(broker)).is_some_and(|it| it.directories.len() == 1);
        self.until("a failed directory is not reported", TAKEOVER_MAX, is_offline).await?;
        self.until_settled().await?;
        self.check_copied_bytes(bytes)
    }

    /// The drained broker has 12 MiB. One target has room for a few partitions in each directory. The other has room as a
    /// whole, but none in the directory with the most free bytes, where it would put a replica.
    pub async fn drain_onto_unequal_disks(&mut self) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 3], Archive(12, MIB)).await?;
        self.command("ottla config set broker default ottla.balance.after.ms=-1").await?;
        let percent = self.chance.in_range(70..74);
        // The link is slow, so that the controller plans again while replicas are partly copied.
        let tight = broker_with_volumes(&[(40, percent), (30, percent - 4)]);
        self.add_broker(Hardware { network_bytes_per_second: MIB / 2, ..tight });
        self.add_broker(broker_with_volumes(&[(200, 81), (30, 0)]));
        self.until_healthy().await?;
        let drained = self.broker_with_archive();
        let bytes = self.bytes_on(&[drained]);
        self.drain(drained, true).await?;
        within!(self, SETTLED_MAX, {
            // Space that is reserved for a move that has just ended may be free with the next report.
            let moved = self.hosts.monitor.moves().reassigned;
            self.pause(2_000..2_500).await;
            let has_paused = moved == self.hosts.monitor.moves().reassigned;
            let status = self.client.status().await.unwrap_or_default();
            let lacks_space = status.blocked.iter().any(|blocked| blocked.cause == Cause::NoSpace);
            if has_paused && lacks_space && status.moving.is_empty() { Ok(()) } else { Err(status) }
        })
        .map_err(|status| self.failure("a drain does not say that it lacks space", &format!("{status:?}")))?;
        self.add_broker(broker_with_volumes(&[(100, 0)]));
        self.until("does not settle", SETTLED_MAX, |it| it.bytes_on(&[drained]) == 0).await?;
        self.check_copied_bytes(bytes)?;
        self.command("ottla config unset broker default ottla.balance.after.ms").await
    }

    /// Other programs fill a directory, until it is above the limit by half of what its replicas take.
    pub async fn relieve_disk(&mut self) -> Result<(), Failure> {
        const TOTAL_MIB: u64 = 40;
        let mut hardware = broker_with_volumes(&[(TOTAL_MIB, 0)]);
        self.start_cluster(vec![hardware.clone(); 4], Archive(10, MIB / 2)).await?;
        let (broker, directory) = (self.broker_with_archive(), DIRECTORIES[0]);
        let (limit_bytes, excess_bytes) = (TOTAL_MIB * MIB * RELIEVED_PERCENT / 100, self.bytes_on(&[broker]) / 4);
        hardware.volumes[0].foreign_bytes = limit_bytes + excess_bytes - self.used_bytes(broker, directory);
        self.note("fault: a disk is nearly full", format!("node {broker}"));
        self.hosts.install(broker, hardware);
        self.until("a full disk is not relieved", SETTLED_MAX, |it| it.used_bytes(broker, directory) <= limit_bytes)
            .await?;
        self.until_settled().await?;
        // Relief goes on until the directory is 5 points below the limit.
        self.check_copied_bytes(excess_bytes + TOTAL_MIB * MIB / 20)
    }

    pub async fn stall_one_disk(&mut self) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 5], FEW_LARGE).await?;
        let drained = self.broker_with_archive();
        let bytes = self.bytes_on(&[drained]);
        self.drain(drained, false).await?;
        let watched = self.until_step(Step::Begun).await?;
        let stalled = *self.chance.pick(&[watched.source(), watched.source(), watched.target()]);
        self.note("fault: disk Frozen", format!("node {stalled}"));
        self.hosts.break_disk(stalled, DiskFault::Frozen);
        // The broker learns of no new leaders, so it would send clients to itself for ever.
        self.hosts.shun(Some(stalled));
        self.check_writable_within(STUCK_DISK_PAUSE_MAX).await?;
        self.pause(0..6_000).await;
        self.note("repair: disk", format!("node {stalled}"));
        self.hosts.repair_disk(stalled);
        self.hosts.shun(None);
        self.until_settled().await?;
        self.check_copied_bytes(bytes)
    }

    /// Checks that every partition takes a record within this time.
    async fn check_writable_within(&mut self, limit: Duration) -> Result<(), Failure> {
        let (image, deadline) = (self.hosts.image(), self.world.now() + limit);
        let places: Vec<_> =
            partitions(&image).map(|it| it.0).filter(|place| !metadata::is_internal(place.0)).collect();
        for place in places {
            while !workload::write(&mut self.client, &self.history, place).await {
                if self.world.now() > deadline {
                    return Err(self.failure("no writes beside a faulty disk", &format!("{place} takes no record")));
                }
                self.pause(100..200).await;
            }
        }
        Ok(())
    }

    pub async fn stall_all_disks(&mut self) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 4], FEW_LARGE).await?;
        let drained = self.broker_with_archive();
        let bytes = self.bytes_on(&[drained]);
        self.drain(drained, false).await?;
        self.until_step(Step::Begun).await?;
        self.hosts.monitor.require_min_isr();
        let before = self.hosts.image();
        self.note("fault: all disks Frozen", "");
        self.hosts.brokers().into_iter().for_each(|broker| self.hosts.break_disk(broker, DiskFault::Frozen));
        self.pause(5_000..10_000).await;
        self.note("repair: disk", "");
        self.hosts.brokers().into_iter().for_each(|broker| self.hosts.repair_disk(broker));
        self.until_settled().await?;
        let (after, moved) = (self.hosts.image(), self.hosts.monitor.moves().reassigned);
        for (place, _, old) in partitions(&before).filter(|(place, ..)| !moved.contains(place)) {
            if partition_in(&after, place).is_none_or(|new| new.partition_epoch != old.partition_epoch) {
                return Err(self.failure("a replica resigns although all disks stall", &place.to_string()));
            }
        }
        self.check_copied_bytes(bytes)
    }
}
