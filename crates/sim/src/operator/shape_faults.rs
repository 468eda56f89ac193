//! What the operator does and checks only in some shapes of a cluster: files that differ, faults of one of several log
//! directories, moves between such directories, and a config change during an outage.
use std::time::Duration;

use record::BrokerId;

use super::incident_fault_selection::{DiskFault, Incident, ReturnDisk, StopMethod};
use super::move_monitor::{describe_partition, partition_in};
use super::write_history::{PARTITIONS, PartitionName};
use super::{EFFECT_MAX, Failure, Operator, TAKEOVER_MAX, cli_commands, within};
use crate::clients::log_dirs;

/// The commands set the value that the key has already. As in Kafka, that makes the controller revise the ELR.
const CONFIG_CHANGES: [&str; 2] =
    ["ottla config set broker default min.insync.replicas=2", "ottla config set topic orders min.insync.replicas=2"];
/// A request during faults is given up after this time.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Within this time each broker sends two heartbeats, whose reports could lead to an election.
const REPORTS_MAX: Duration = Duration::from_secs(5);
/// A replica that has stopped fetching is out of the ISR after this time, which is twice the stall timeout.
const STALL_NOTICED: Duration = Duration::from_secs(4);

/// A move between two log directories that a broker has accepted.
pub struct DirectoryMove {
    broker: i32,
    place: PartitionName,
    to: &'static str,
}

impl Operator {
    /// Gives each node a file of its own, if the shape asks for that. Retention differs only on request, since the
    /// controller moves no replicas to a broker whose defaults differ from the others'.
    pub fn mix_configs(&mut self, seed: u64, with_retention: bool) {
        for node in self.hosts.all().into_iter().filter(|_| self.hosts.shape.has_mixed_configs) {
            let mut keys = self.hosts.shape.own_keys(seed, node);
            keys.extend(with_retention.then(|| format!("log.retention.hours={}", self.chance.pick(&[24, 36, 168]))));
            self.hosts.configure_node(node, keys);
        }
    }

    fn is_in_directory(&self, broker: i32, place: PartitionName, path: &str) -> Option<bool> {
        Some(self.hosts.monitor.log(BrokerId(broker), place)?.directory().starts_with(path))
    }

    /// The usual partitions that have an in-sync replica on this broker, outside the directory.
    pub fn replicas_outside(&self, broker: i32, path: &str) -> Vec<PartitionName> {
        let image = self.hosts.image();
        let is_in_sync =
            |place: &PartitionName| partition_in(&image, *place).is_some_and(|it| it.isr.contains(&BrokerId(broker)));
        PARTITIONS
            .into_iter()
            .filter(is_in_sync)
            .filter(|place| self.is_in_directory(broker, *place, path) == Some(false))
            .collect()
    }

    /// Checks that a faulty log directory does not keep the broker's `other` replicas out of their ISRs.
    pub async fn check_other_directories(&mut self, broker: i32, other: &[PartitionName]) -> Result<(), Failure> {
        self.world.sleep(STALL_NOTICED).await;
        let broker = BrokerId(broker);
        within!(self, TAKEOVER_MAX, {
            let image = self.hosts.image();
            let mut partitions = other.iter().filter_map(|place| Some((place, partition_in(&image, *place)?)));
            let out = partitions.find(|(_, it)| it.replicas.contains(&broker) && !it.isr.contains(&broker));
            out.map_or(Ok(()), |(place, it)| Err(format!("broker {broker}: {place} has {}", describe_partition(it))))
        })
        .map_err(|why| self.failure("a faulty directory harms a replica in another one", &why))
    }

    /// Asks brokers to move some replicas to another log directory. Returns the moves that must survive this incident.
    pub async fn begin_directory_moves(&mut self, incident: &Incident) -> Vec<DirectoryMove> {
        let mut moves: Vec<DirectoryMove> = Vec::new();
        for _ in 0..1 + self.chance.index(6) {
            let broker = *self.chance.pick(&self.hosts.brokers());
            let (place, to) = (*self.chance.pick(&PARTITIONS), *self.chance.pick(self.hosts.shape.log_dirs()));
            if self.is_in_directory(broker, place, to) != Some(false) {
                continue;
            }
            moves.retain(|earlier| (earlier.broker, earlier.place) != (broker, place));
            let (env, address) = (self.world.env(), self.hosts.address(broker));
            let is_accepted = tokio::select! { biased;
                result = log_dirs::move_replica(&env, address, (place.0, place.1), to) => result.is_ok(),
                () = self.world.sleep(REQUEST_TIMEOUT) => false,
            };
            if is_accepted {
                self.note("command: move between log directories", format!("{place} on node {broker} to {to}"));
                moves.push(DirectoryMove { broker, place, to });
            }
        }
        // Only the disk knows of a move that has not ended, and it need not have synced that.
        let absences = || incident.outage.iter().flat_map(|outage| &outage.absences);
        let may_forget = |broker: i32| {
            absences().any(|it| it.node == broker && (it.disk != ReturnDisk::Own || it.stop == StopMethod::PowerLoss))
                || matches!(incident.disk_fault, Some((node, fault)) if node == broker && !matches!(fault, DiskFault::Slow))
        };
        let may_roll_back = absences().any(|it| self.hosts.voters().contains(&it.node) && it.disk != ReturnDisk::Own);
        moves.retain(|it| !may_forget(it.broker) && !may_roll_back);
        let pause_max_ms = *self.chance.pick(&[2, 20, 500]);
        self.pause(0..pause_max_ms).await;
        moves
    }

    /// Checks that all moves between log directories end, and that those of the last incident have arrived.
    pub async fn check_directory_moves(&mut self) -> Result<(), Failure> {
        let moves = std::mem::take(&mut self.directory_moves);
        within!(self, TAKEOVER_MAX, self.have_arrived(&moves).await)
            .map_err(|why| self.failure("a move between log directories does not end", &why))
    }

    async fn have_arrived(&self, moves: &[DirectoryMove]) -> Result<(), String> {
        for broker in self.hosts.serving().into_iter().filter(|_| self.hosts.shape.log_dir_count > 1) {
            let at_rest = log_dirs::at_rest(&self.world.env(), self.hosts.address(broker)).await;
            at_rest.map_err(|why| format!("broker {broker} {why}"))?;
        }
        let is_missing = |DirectoryMove { broker, place, to }: &&DirectoryMove| {
            self.hosts.monitor.is_replica(*broker, *place, true)
                && self.is_in_directory(*broker, *place, to) != Some(true)
        };
        moves
            .iter()
            .find(is_missing)
            .map_or(Ok(()), |it| Err(format!("{} on broker {} is not in {}", it.place, it.broker, it.to)))
    }

    /// Changes a config once a broker serves. That may fail, since nodes are still starting.
    pub async fn change_config(&mut self) {
        if within!(self, EFFECT_MAX, self.hosts.serving().first().copied().ok_or(())).is_err() {
            return;
        }
        let line = *self.chance.pick(&CONFIG_CHANGES);
        let is_changed = tokio::select! { biased;
            output = cli_commands::run(&self.world, &self.hosts, line) => output.is_ok(),
            () = self.world.sleep(REQUEST_TIMEOUT) => false,
        };
        if is_changed {
            self.note("command: config set during an outage", line);
        }
    }

    /// Checks that partitions which wait for an unclean election go on waiting after a config change.
    pub async fn check_config_elects_nobody(&mut self, leaderless: &[PartitionName]) -> Result<(), Failure> {
        let has_leader =
            |it: &Self, place| partition_in(&it.hosts.image(), place).is_some_and(|it| it.leader.is_some());
        let waiting: Vec<PartitionName> =
            leaderless.iter().copied().filter(|place| !has_leader(self, *place)).collect();
        self.change_config().await;
        self.world.sleep(REPORTS_MAX).await;
        match waiting.into_iter().find(|place| has_leader(self, *place)) {
            Some(place) => Err(self.failure("a config change elects a leader", &place.to_string())),
            None => Ok(()),
        }
    }
}
