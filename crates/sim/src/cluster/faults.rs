//! The process, network and disk faults that can be injected into a cluster. Crashes, power losses and disk
//! replacements are reported to the record checker.
use std::ops::Range;
use std::time::Duration;

use env::sim::{Disk, Host};
use record::BrokerId;

use super::Cluster;
use crate::invariant_checks::record_invariants::MARK_PREFIX;

/// A controlled shutdown may take this long before the broker is killed.
const STOP_MAX: Duration = Duration::from_secs(30);

impl Cluster {
    /// Kills the processes of these brokers. Their page caches survive.
    pub fn kill(&mut self, brokers: impl IntoIterator<Item = BrokerId>) {
        self.go_down(brokers, Host::kill, false);
    }

    /// Cuts the power of these brokers. Only a random part of the unsynced data survives.
    pub fn power_loss(&mut self, brokers: impl IntoIterator<Item = BrokerId>) {
        self.go_down(brokers, Host::power_loss, true);
    }

    fn go_down(&mut self, brokers: impl IntoIterator<Item = BrokerId>, how: fn(&Host), loses_power: bool) {
        for broker in brokers {
            let (machine, now) = (self.machine(broker).clone(), self.shared.now());
            if machine.is_up() {
                how(&machine);
                let place = self.of(broker).seat.place();
                self.shared.checker().broker_history.went_down(place, loses_power.then_some(now));
            }
        }
    }

    /// Boots the hosts that are down, and starts their brokers.
    pub fn boot(&mut self, brokers: impl IntoIterator<Item = BrokerId>) {
        for broker in brokers {
            let place = self.of(broker).seat.place();
            if !self.brokers[place].machine.is_up() {
                self.brokers[place].machine.boot();
                self.begin(place);
            }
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

    // The hosts of all other brokers. Network partitions separate only brokers, never clients.

    fn others(&self, broker: BrokerId) -> impl Iterator<Item = &Host> {
        self.brokers.iter().filter(move |other| other.seat.id != broker).map(|other| &other.machine)
    }

    pub fn isolate(&self, broker: BrokerId) {
        self.others(broker).for_each(|other| self.world.partition(self.machine(broker), other));
    }

    pub fn part(&self, one: BrokerId, other: BrokerId) {
        self.world.partition(self.machine(one), self.machine(other));
    }

    /// Drops all traffic from `from` to `to`, but not in the other direction.
    pub fn cut(&self, from: BrokerId, to: BrokerId) {
        self.world.partition_one_way(self.machine(from), self.machine(to));
    }

    pub fn slow_down(&self, one: BrokerId, other: BrokerId, by: Range<Duration>) {
        self.world.slow_down(self.machine(one), self.machine(other), by);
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
        self.machine(broker).replace_disk(disk);
        self.machine(broker).disk().watch_marks(MARK_PREFIX);
        self.shared.checker().broker_history.has_other_disk(place);
    }

    /// Ends all faults: heals the network, ends disk stalls, and resumes or restarts all brokers.
    pub fn recover(&mut self) {
        self.heal();

        let all = self.ids();
        self.resume(all.iter().copied());
        all.iter().for_each(|broker| self.machine(*broker).end_disk_stall());
        self.boot(all);
    }
}
