//! The clusters of the balancing scenarios: their waits, hardware and data, and the ways to stop their nodes. Sizes and
//! waits are scaled down, so that a seed takes a few seconds.
use std::time::Duration;

use crate::operator::hosts::{Hardware, Volume};
use crate::operator::incident_fault_selection::StopMethod;
use crate::operator::move_monitor::partitions;
use crate::operator::write_history::{ARCHIVE, PartitionName};
use crate::operator::{EFFECT_MAX, Failure, HEALTHY_MAX, Operator, within, workload};

pub const MIB: u64 = 1 << 20;
pub const HEAL_AFTER: Duration = Duration::from_secs(8);
pub const BALANCE_AFTER: Duration = Duration::from_secs(3);
pub const SESSION: Duration = Duration::from_secs(4);
/// The controller must act within this time once its wait is over.
pub const REACTION_MAX: Duration = Duration::from_secs(6);
/// The parent of all log directories that have a limited size.
pub const VOLUMES: &str = "/volumes";
pub const DIRECTORIES: [&str; 2] = ["/volumes/a", "/volumes/b"];
/// The value of a large record, which fits one group commit.
pub static LARGE_VALUE: [u8; 60 << 10] = [1; 60 << 10];

/// The number of partitions of the topic `archive`, and the size of each.
#[derive(Clone, Copy)]
pub struct Archive(pub usize, pub u64);

/// Enough partitions to spread them evenly.
pub const MANY_SMALL: Archive = Archive(10, MIB / 8);
/// Partitions that take several fetches to copy.
pub const FEW_LARGE: Archive = Archive(3, 2 * MIB);

pub fn broker() -> Hardware {
    Hardware { disk_bytes_per_second: 40 * MIB, network_bytes_per_second: 10 * MIB, ..Hardware::default() }
}

/// A broker whose log directories have these sizes in MiB, each with the percentage that other programs take.
pub fn broker_with_volumes(sizes: &[(u64, u64)]) -> Hardware {
    let volume = |(path, (mib, percent)): (&'static str, &(u64, u64))| Volume {
        path,
        total_bytes: mib * MIB,
        foreign_bytes: mib * MIB * percent / 100,
    };
    Hardware { volumes: DIRECTORIES.into_iter().zip(sizes).map(volume).collect(), ..broker() }
}

/// Brokers that take turns in the racks, so that the first three are in different ones.
pub fn brokers_in_racks(brokers: usize, racks: usize) -> Vec<Hardware> {
    (0..brokers).map(|index| Hardware { rack: Some(format!("rack-{}", index % racks)), ..broker() }).collect()
}

impl Operator {
    /// Starts a cluster of these brokers, whose ids begin at 1, with the workload and a filled topic `archive`.
    pub async fn start_cluster(&mut self, brokers: Vec<Hardware>, archive: Archive) -> Result<(), Failure> {
        self.hosts.configure("broker.heartbeat.interval.ms", SESSION.as_millis() / 4);
        self.hosts.configure("broker.session.timeout.ms", SESSION.as_millis());
        self.start_with_short_waits(brokers, archive).await
    }

    pub async fn start_with_short_waits(&mut self, brokers: Vec<Hardware>, archive: Archive) -> Result<(), Failure> {
        self.hosts.configure("ottla.balance.after.ms", BALANCE_AFTER.as_millis());
        self.hosts.configure("ottla.heal.after.ms", HEAL_AFTER.as_millis());
        (1..).zip(brokers).for_each(|(id, hardware)| self.install_broker(id, hardware));
        self.hosts.all().into_iter().for_each(|node| self.hosts.start(node));
        // A broker that joined after the first topic was created would be a new one.
        let is_complete = |it: &Self| it.hosts.image().brokers.unfenced().count() == it.hosts.brokers().len();
        self.until("no start", HEALTHY_MAX, |it| is_complete(it) && it.hosts.serving() == it.hosts.brokers()).await?;
        self.start_workload().await?;
        if archive.0 > 0 {
            self.command(&format!("ottla topic create {ARCHIVE} --partitions {}", archive.0)).await?;
            self.fill(ARCHIVE, archive.1).await?;
        }
        self.until_healthy().await
    }

    /// Writes this many bytes to each partition of a topic, and drops them from the page caches.
    pub async fn fill(&mut self, topic: &'static str, bytes: u64) -> Result<(), Failure> {
        self.until("no start", EFFECT_MAX, |it| it.hosts.image().topics.by_name(topic).is_some()).await?;
        let image = self.hosts.image();
        let places: Vec<PartitionName> = partitions(&image).map(|it| it.0).filter(|place| place.0 == topic).collect();
        for place in places {
            for _ in 0..bytes.div_ceil(LARGE_VALUE.len() as u64) {
                within!(self, EFFECT_MAX, {
                    workload::write_value(&mut self.client, &self.history, place, &LARGE_VALUE)
                        .await
                        .then_some(())
                        .ok_or(())
                })
                .map_err(|()| self.failure("no start", &format!("{place} takes no record")))?;
            }
        }
        // The brokers write their segments within a second, and sync them at their next checkpoint.
        self.pause(1_200..2_000).await;
        for disk in self.hosts.brokers().into_iter().map(|broker| self.hosts.disk(broker)) {
            disk.files().into_iter().filter(|(path, _)| path.contains(topic)).for_each(|(path, _)| disk.evict(path));
        }
        Ok(())
    }

    pub fn add_broker(&mut self, hardware: Hardware) -> i32 {
        let id = self.hosts.brokers().len() as i32 + 1;
        self.note("new broker", format!("node {id}"));
        self.install_broker(id, hardware);
        self.hosts.start(id);
        id
    }

    fn install_broker(&mut self, id: i32, hardware: Hardware) {
        self.hosts.install(id, hardware);
        if self.hosts.shape.has_mixed_configs {
            self.hosts.configure_node(id, self.hosts.shape.own_keys(self.chance.next_u64(), id));
        }
    }

    /// Kills a node, or cuts its power if no other node shares its machine.
    pub async fn crash(&mut self, node: i32) {
        let how = *self.chance.pick(&[StopMethod::Kill, StopMethod::PowerLoss]);
        self.stop(node, if self.hosts.on_machine_of(node).len() > 1 { StopMethod::Kill } else { how }).await;
    }

    pub async fn stop(&self, node: i32, how: StopMethod) {
        self.note(format!("stop: {how:?}"), format!("node {node}"));
        self.hosts.stop(node, how);
        self.hosts.until_stopped(node).await;
    }

    pub fn restart(&self, node: i32) {
        self.note("start", format!("node {node}"));
        self.hosts.start(node);
    }

    pub async fn until_fenced(&self, broker: i32) -> Result<(), Failure> {
        let is_fenced = |it: &Self| it.hosts.image().brokers.find(record::BrokerId(broker)).is_some_and(|it| it.fenced);
        self.until("a broker is not fenced", 3 * SESSION, is_fenced).await
    }

    /// Waits for a condition, which is tested more often at first, to catch the steps of a move.
    pub async fn until(
        &self,
        kind: &'static str,
        limit: Duration,
        holds: impl Fn(&Self) -> bool,
    ) -> Result<(), Failure> {
        let began = self.world.now();
        while !holds(self) {
            let waited = self.world.now() - began;
            if waited > limit {
                return Err(self.failure(kind, &format!("after {limit:?}")));
            }
            self.world.sleep((waited / 100).clamp(Duration::from_micros(500), Duration::from_millis(20))).await;
        }
        Ok(())
    }
}
