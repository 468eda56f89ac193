//! The checks of a cluster whose faults are over: it settles in time, is balanced, has not copied too much, and rests.
use std::collections::BTreeSet;
use std::time::Duration;

use balancer::plan::Cause;
use metadata::{Image, Partition};
use record::BrokerId;

use super::cluster_setup::{BALANCE_AFTER, HEAL_AFTER};
use crate::operator::move_monitor::{describe_partition, partitions};
use crate::operator::write_history::PartitionName;
use crate::operator::{EFFECT_MAX, Failure, Operator, within};

/// All moves must be over within this time after the last fault. It includes the wait of healing, the controller's hold
/// after an election, and the time for which a disk that has stalled is avoided.
pub const SETTLED_MAX: Duration = Duration::from_secs(60);
/// The records of the workload, which are added to the partitions while they move, amount to less than this.
const WORKLOAD_BYTES: u64 = 64 << 10;

impl Operator {
    /// Waits until every partition has all of its replicas in sync, and nothing is left to do or to clean up.
    pub async fn until_settled(&mut self) -> Result<(), Failure> {
        self.until_replicated().await?;
        within!(self, 2 * EFFECT_MAX, self.check_logs())
            .map_err(|why| self.failure("logs are missing or left over", &why))?;
        self.note("settled", "");
        Ok(())
    }

    pub async fn until_replicated(&mut self) -> Result<(), Failure> {
        within!(self, SETTLED_MAX, self.check_replicated().await).map_err(|why| self.failure("does not settle", &why))
    }

    async fn check_replicated(&mut self) -> Result<(), String> {
        let (image, serving) = (self.hosts.image(), self.hosts.serving());
        if let Some(broker) =
            self.hosts.brokers().into_iter().find(|it| self.hosts.is_active(*it) && !serving.contains(it))
        {
            return Err(format!("broker {broker} has not started"));
        }
        for (place, _, partition) in partitions(&image) {
            let is_served = |broker: &BrokerId| partition.isr.contains(broker) && serving.contains(&broker.0);
            let is_drained = |broker: &BrokerId| image.operations.drain_of(*broker).is_some();
            if partition.is_reassigning()
                || !partition.replicas.iter().all(is_served)
                || partition.replicas.iter().any(is_drained)
            {
                let status = self.client.status().await.map(|status| status.blocked);
                return Err(format!("{place} has {}; blocked: {status:?}", describe_partition(partition)));
            }
        }
        if let Some((key, value)) = image.operations.with_prefix("").find(|(key, _)| !is_lasting(key, &image)) {
            return Err(format!("the state entry {key}={value} is left over"));
        }
        let status = self.client.status().await?;
        match status.is_balancing || !status.moving.is_empty() || status.remaining.iter().any(|it| it.moves > 0) {
            true => Err(format!("the controller has more to do: {status:?}")),
            false => Ok(()),
        }
    }

    /// Checks that each running broker has the logs of its replicas, with all committed records, and no others.
    fn check_logs(&self) -> Result<(), String> {
        let image = self.hosts.image();
        for (place, _, partition) in partitions(&image) {
            let logs = partition.replicas.iter().map(|broker| self.hosts.monitor.log(*broker, place));
            let logs: Vec<_> = logs.collect::<Option<_>>().ok_or_else(|| format!("a replica of {place} has no log"))?;
            let committed = logs.iter().map(|log| log.high_watermark_learned()).max();
            if logs.iter().any(|log| Some(log.ends().durable_end) < committed) {
                return Err(format!("a replica of {place} lacks committed records"));
            }
        }
        for broker in self.hosts.serving() {
            let mut paths = self.hosts.disk(broker).files().into_iter().map(|(path, _)| path);
            if let Some(path) = paths.find(|path| {
                self.hosts.monitor.is_stray(broker, path) && !self.hosts.monitor.may_keep_stray(broker, path)
            }) {
                return Err(format!("broker {broker} keeps {path}"));
            }
        }
        Ok(())
    }

    pub async fn check_at_rest(&mut self) -> Result<(), Failure> {
        self.hosts.monitor.take_moves();
        self.world.sleep(2 * BALANCE_AFTER).await;
        self.check_nothing_moved("never at rest")
    }

    pub fn check_nothing_moved(&self, kind: &'static str) -> Result<(), Failure> {
        let moves = self.hosts.monitor.moves();
        if moves.reassigned.is_empty() { Ok(()) } else { Err(self.failure(kind, &format!("{moves:?}"))) }
    }

    /// Waits well beyond the time at which healing would begin, and checks that the controller names one of these causes.
    pub async fn check_hold(&mut self, causes: &[Cause]) -> Result<(), Failure> {
        self.world.sleep(2 * HEAL_AFTER).await;
        let status =
            within!(self, EFFECT_MAX, self.client.status().await).map_err(|why| self.failure("no status", &why))?;
        match status.blocked.iter().any(|blocked| causes.contains(&blocked.cause)) {
            true => Ok(()),
            false => Err(self.failure("healing does not hold, or does not say why", &format!("{:?}", status.blocked))),
        }
    }

    /// Checks that the brokers that run have got at most 1.5 times the bytes that had to be copied.
    pub fn check_copied_bytes(&self, bytes_min: u64) -> Result<(), Failure> {
        let (moves, serving) = (self.hosts.monitor.take_moves(), self.hosts.serving());
        let copied: u64 = moves.copied_bytes.iter().filter(|(broker, _)| serving.contains(broker)).map(|it| it.1).sum();
        self.note("bytes copied", format!("{copied}, for a lower bound of {bytes_min}"));
        match copied <= bytes_min * 3 / 2 + WORKLOAD_BYTES {
            true => Ok(()),
            false => Err(self.failure("too many bytes move", &format!("{copied} instead of {bytes_min}: {moves:?}"))),
        }
    }

    /// The size of the replicas that `counts` selects.
    pub fn replica_bytes(&self, counts: impl Fn(&Partition, BrokerId) -> bool) -> u64 {
        let bytes = |(place, _, partition): (PartitionName, _, &Partition)| {
            let logs = partition.replicas.iter().filter_map(|broker| self.hosts.monitor.log(*broker, place));
            let replicas = partition.replicas.iter().filter(|broker| counts(partition, **broker)).count();
            logs.map(|log| log.size_bytes()).max().unwrap_or(0) * replicas as u64
        };
        partitions(&self.hosts.image()).map(bytes).sum()
    }

    pub fn bytes_on(&self, brokers: &[i32]) -> u64 {
        self.replica_bytes(|_, broker| brokers.contains(&broker.0))
    }

    /// Checks that each of these brokers is within 20 % of the mean number of replicas, where balancing would begin.
    pub fn check_balanced(&self, brokers: &[i32]) -> Result<(), Failure> {
        let image = self.hosts.image();
        let count = |broker: &i32| image.topics.of_broker(BrokerId(*broker)).count();
        let counts: Vec<usize> = self.hosts.serving().iter().map(count).collect();
        let (sum, len) = (counts.iter().sum::<usize>(), counts.len());
        let allowed = sum * 4 / (5 * len)..=(sum * 6).div_ceil(5 * len);
        match brokers.iter().all(|broker| allowed.contains(&count(broker))) {
            true => Ok(()),
            false => Err(self.failure("not balanced", &format!("the brokers have {counts:?} replicas"))),
        }
    }

    /// Checks that no two replicas of a partition share a rack.
    pub fn check_racks(&self) -> Result<(), Failure> {
        let image = self.hosts.image();
        let racks = |partition: &Partition| {
            let racks = partition.replicas.iter().filter_map(|broker| image.brokers.find(*broker)?.rack.as_ref());
            racks.collect::<BTreeSet<_>>().len()
        };
        match partitions(&image).find(|(.., partition)| racks(partition) < partition.replicas.len()) {
            Some((place, ..)) => Err(self.failure("replicas share a rack", &place.to_string())),
            None => Ok(()),
        }
    }
}

/// Whether a state entry belongs into the metadata of a cluster that has nothing to do.
fn is_lasting(key: &str, image: &Image) -> bool {
    match key.split_once('.') {
        None => key == "created",
        Some(("balance", "end") | ("registry", _)) => true,
        Some(("pinned" | "pinning", topic)) => topic.parse().is_ok_and(|id| image.topics.by_id(id).is_some()),
        Some(("drain", broker)) => broker.parse().is_ok_and(|id| image.brokers.find(BrokerId(id)).is_some()),
        Some(_) => false,
    }
}
