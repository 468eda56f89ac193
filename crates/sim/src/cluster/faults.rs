//! The process, network and disk faults that can be injected into a cluster. Crashes, power losses and disk
//! replacements are reported to the record checker.
use std::ops::Range;
use std::time::Duration;

use env::sim::disk::{Call, Fault};
use env::sim::{Disk, Host};
use record::BrokerId;

use super::Cluster;
use crate::invariant_checks::record_invariants::MARK_PREFIX;

/// A controlled shutdown may take this long before the broker is killed.
const STOP_MAX: Duration = Duration::from_secs(30);

/// Makes every change of this directory fail until the host's next process starts.
pub fn fail_directory(disk: &Disk, directory: &str) {
    for call in [Call::CreateDir, Call::CreateFile, Call::SyncData, Call::SyncDir, Call::Write] {
        disk.inject(Fault::input_output(call).on_path(directory).times(u64::MAX));
    }
}

impl Cluster {
    /// Kills the processes of these brokers. Their page caches survive.
    pub fn kill(&mut self, brokers: impl IntoIterator<Item = BrokerId>) {
        self.go_down(brokers, Host::kill, false);
    }

    /// Cuts the power of these nodes' machines. Only a random part of the unsynced data survives.
    pub fn power_loss(&mut self, nodes: impl IntoIterator<Item = BrokerId>) {
        let nodes: Vec<BrokerId> = nodes.into_iter().flat_map(|node| self.on_machine_of(node)).collect();
        self.go_down(nodes, Host::power_loss, true);
    }

    fn go_down(&mut self, nodes: impl IntoIterator<Item = BrokerId>, how: fn(&Host), loses_power: bool) {
        for node in nodes {
            let (machine, now) = (self.machine(node).clone(), self.shared.now());
            if machine.is_up() {
                how(&machine);
                // A log directory may have failed at any time until now, and has then lost its unsynced records.
                let may_lose_records = self.impaired.remove(&node) || loses_power;
                if let Some(place) = self.place_of(node) {
                    self.shared.checker().broker_history.went_down(place, may_lose_records.then_some(now));
                }
            }
        }
    }

    /// Boots the hosts of these nodes' machines that are down, and starts their nodes.
    pub fn boot(&mut self, nodes: impl IntoIterator<Item = BrokerId>) {
        let nodes: Vec<BrokerId> = nodes.into_iter().flat_map(|node| self.on_machine_of(node)).collect();
        for node in nodes {
            if !self.machine(node).is_up() {
                self.machine(node).boot();
                self.begin(node);
            }
        }
    }

    /// Whether the node has started, and is neither down nor paused.
    pub fn is_serving(&self, node: BrokerId) -> bool {
        self.machine(node).is_up() && !self.machine(node).is_paused() && self.of(node).process.has_started()
    }

    /// Makes a log directory of a running broker fail, until [`Cluster::repair_directories`] or another restart.
    pub fn fail_directory(&mut self, broker: BrokerId, directory: &str) {
        fail_directory(&self.machine(broker).disk(), directory);
        self.impaired.insert(broker);
        self.shared.checker().broker_history.log_dir_failed(self.of(broker).seat.place(), self.shared.now());
    }

    /// Restarts a broker if it has a failed log directory.
    pub fn repair_directories(&mut self, broker: BrokerId) {
        if self.impaired.contains(&broker) {
            self.kill([broker]);
            self.boot([broker]);
        }
    }

    /// Shuts a broker down cleanly, and kills it if that takes too long, for example in a network partition.
    pub async fn stop(&mut self, broker: BrokerId) {
        let process = self.of(broker).process.clone();
        let patience = self.world.sleep(STOP_MAX);
        tokio::select! {
            biased;
            () = process.stop() => {}
            () = patience => {}
        }
        self.kill([broker]);
    }

    /// Suspends these brokers, as SIGSTOP would. Their connections stay open.
    pub fn pause(&self, brokers: impl IntoIterator<Item = BrokerId>) {
        brokers.into_iter().for_each(|broker| self.machine(broker).pause());
    }

    pub fn resume(&self, brokers: impl IntoIterator<Item = BrokerId>) {
        brokers.into_iter().for_each(|broker| self.machine(broker).resume());
    }

    pub fn jump_clock(&self, broker: BrokerId, by_ms: i64) {
        self.machine(broker).jump_wall_ms(by_ms);
        self.shared.checker().wall_jumps(by_ms);
    }

    /// All pairs of a host on the machine of `one` and a host on another machine, that of `other`. Network faults separate
    /// only nodes, never clients.
    fn routes(&self, one: BrokerId, other: BrokerId) -> Vec<(&Host, &Host)> {
        let hosts = |node| self.on_machine_of(node).into_iter().map(|node| self.machine(node));
        let pairs = hosts(one).flat_map(|from| hosts(other).map(move |to| (from, to)));
        pairs.filter(|(from, to)| from.ip() != to.ip()).collect()
    }

    pub fn isolate(&self, node: BrokerId) {
        self.all_nodes().into_iter().for_each(|other| self.part(node, other));
    }

    pub fn part(&self, one: BrokerId, other: BrokerId) {
        self.routes(one, other).into_iter().for_each(|(one, other)| self.world.partition(one, other));
    }

    /// Drops all traffic from `from` to `to`, but not in the other direction.
    pub fn cut(&self, from: BrokerId, to: BrokerId) {
        self.routes(from, to).into_iter().for_each(|(from, to)| self.world.partition_one_way(from, to));
    }

    pub fn slow_down(&self, one: BrokerId, other: BrokerId, by: Range<Duration>) {
        self.routes(one, other).into_iter().for_each(|(one, other)| self.world.slow_down(one, other, by.clone()));
    }

    /// Breaks all connections of a broker, those of clients too.
    pub fn reset_connections(&self, broker: BrokerId) {
        self.world.reset_connections(self.machine(broker));
    }

    pub fn heal(&self) {
        self.world.heal();
    }

    pub fn stall_disk(&self, broker: BrokerId, span: Duration) {
        self.machine(broker).stall_disk(span);
    }

    /// Replaces the disk of a broker, whose host must be down.
    pub fn replace_disk(&self, broker: BrokerId, disk: Disk) {
        let place = self.of(broker).seat.place();
        self.machine(broker).thaw_disk();
        self.machine(broker).replace_disk(disk);
        self.machine(broker).disk().watch_marks(MARK_PREFIX);
        self.shared.checker().broker_history.has_other_disk(place);
    }

    /// Ends all faults: heals the network, ends disk stalls, and resumes or restarts all brokers.
    pub fn recover(&mut self) {
        self.heal();

        let all = self.all_nodes();
        self.resume(all.iter().copied());
        for node in &all {
            self.machine(*node).end_disk_stall();
            self.machine(*node).thaw_disk();
            self.repair_directories(*node);
        }
        self.boot(all);
    }
}
