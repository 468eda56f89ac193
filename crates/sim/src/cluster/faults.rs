//! The process, network and disk faults that can be injected into a cluster. Crashes, power losses and disk
//! replacements are reported to the record checker.
use std::ops::Range;
use std::time::Duration;

use env::sim::disk::{Call, Fault};
use env::sim::{Disk, Host};
use record::BrokerId;
use sim_cluster::fault_errors;

use super::CheckedCluster;
use crate::invariant_checks::record_invariants::MARK_PREFIX;

/// A controlled shutdown may take this long before the broker is killed.
const STOP_MAX: Duration = Duration::from_secs(30);

/// Makes every change of this directory fail until the host's next process starts.
pub fn fail_directory(disk: &Disk, directory: &str) {
    fault_errors::FAILED_DIRECTORY.expect();
    for call in [Call::CreateDir, Call::CreateFile, Call::SyncData, Call::SyncDir, Call::Write] {
        disk.inject(Fault::input_output(call).on_path(directory).times(u64::MAX));
    }
}

impl CheckedCluster {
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
                self.begin(node);
            }
        }
    }

    /// Whether the node has started, and is neither down nor paused.
    pub fn is_serving(&self, node: BrokerId) -> bool {
        self.machine(node).is_up() && !self.machine(node).is_paused() && self.processes[&node].has_started()
    }

    /// Makes a log directory of a running broker fail, until [`CheckedCluster::repair_directories`] or another restart.
    pub fn fail_directory(&mut self, broker: BrokerId, directory: &str) {
        fail_directory(&self.machine(broker).disk(), directory);
        self.impaired.insert(broker);
        let place = self.place_of(broker).expect("the node is a broker");
        self.shared.checker().broker_history.log_dir_failed(place, self.shared.now());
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
        let process = self.processes[&broker].clone();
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

    /// Network faults separate only nodes, never clients.
    pub fn isolate(&self, node: BrokerId) {
        self.all_nodes().into_iter().for_each(|other| self.part(node, other));
    }

    pub fn part(&self, one: BrokerId, other: BrokerId) {
        self.cluster.disconnect(one.0, other.0);
    }

    /// Drops all traffic from `from` to `to`, but not in the other direction.
    pub fn cut(&self, from: BrokerId, to: BrokerId) {
        for (from, to) in self.cluster.routes(from.0, to.0) {
            self.world.partition_one_way(from, to);
        }
    }

    pub fn slow_down(&self, one: BrokerId, other: BrokerId, by: Range<Duration>) {
        for (one, other) in self.cluster.routes(one.0, other.0) {
            self.world.slow_down(one, other, by.clone());
        }
    }

    /// Breaks all connections of a broker, those of clients too.
    pub fn reset_connections(&self, broker: BrokerId) {
        self.world.reset_connections(self.machine(broker));
    }

    pub fn heal(&self) {
        self.world.heal();
    }

    pub fn stall_disk(&self, broker: BrokerId, span: Duration) {
        fault_errors::STUCK_DISK.expect();
        self.machine(broker).stall_disk(span);
    }

    /// Replaces the disk of a broker, whose host must be down.
    pub fn replace_disk(&self, broker: BrokerId, disk: Disk) {
        fault_errors::LOST_LOGS.expect();
        let place = self.place_of(broker).expect("the node is a broker");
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
