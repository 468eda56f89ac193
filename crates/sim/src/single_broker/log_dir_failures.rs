//! Faults in which one of two log directories fails, fills up or disappears. Its partitions go offline, while the
//! others are still served in full. Once the directory is back after a restart, no record may be missing.
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use env::sim::disk::{self, Call};
use env::{Disk as _, Env};
use protocol::{ErrorCode, Uuid};
use sim_cluster::DATA;

use super::{SingleBrokerRun, connect};
use crate::clients::admin::{ADMIN_ACTIONS, AdminAction};
use crate::clients::consumer::{Extent, LATEST, list_offset, verify};
use crate::clients::log_dirs;
use crate::single_broker::broker::MORE;

const MORE_PART: &str = "/more/";
/// The path to which a log directory is renamed to make it disappear.
const ELSEWHERE: &str = "/elsewhere";
/// All requests that clients have sent are answered within this time.
const ANSWERED_MAX: Duration = Duration::from_secs(1);
/// The broker notices a failed directory within this time, since it checks its directories every second.
const NOTICED_MAX: Duration = Duration::from_secs(10);

impl SingleBrokerRun {
    /// Whether one of two log directories is offline. The broker must be running.
    pub(super) async fn is_directory_offline(&self) -> bool {
        for directory in self.setup.log_dirs {
            if self.setup.log_dirs.len() > 1 && self.partitions_of(directory).await.is_err() {
                return true;
            }
        }
        false
    }

    /// Makes one log directory fail while the broker runs, and sometimes also at its next startup.
    pub(super) async fn lose_directory(&mut self) {
        let known = self.partitions_of(DATA).await.unwrap_or_default();
        // A partition that is being moved may be in either directory.
        let known = &known - &self.may_be_moving;
        if self.chance.happens(0.3) {
            self.take_away();
            self.shared.met("directory: taken away");
        } else {
            self.fail_calls(&[Call::CreateFile, Call::SyncData, Call::SyncDir, Call::Write]);
            self.shared.met("directory: its calls failed");
        }
        self.shared.checker().broker_history.is_impaired(0);
        self.sleep_ms(1..100).await;
        self.verify_other_directory(&known).await;
        if self.chance.happens(0.5) {
            let lost_power = self.crash();
            self.went_down(lost_power);
            self.bring_back();
            self.broker.machine.boot();
            self.fail_calls(&[Call::Read]);
            self.start();
            assert!(self.broker.process.starts().await, "one directory cannot be read, and the broker does not start");
            self.shared.checker().broker_history.is_impaired(0);
            self.sleep_ms(1..100).await;
            self.verify_other_directory(&known).await;
            self.shared.met("directory: not found at a start");
        }
    }

    /// Makes some writes in one log directory fail with ENOSPC. The broker must recover without a restart.
    pub(super) async fn fill_directory(&mut self) {
        let times = self.chance.in_range(1..100);
        // Only segment writes fail, since journal and checkpoint files are preallocated.
        let fault = disk::Fault::no_space(Call::Write).on_path(MORE_PART).on_path(".log");
        self.broker.machine.disk().inject(fault.times(times));
        self.sleep_ms(10..2_000).await;
        self.shared.met("directory: full");
    }

    fn fail_calls(&self, calls: &[Call]) {
        for call in calls {
            let fault = disk::Fault::input_output(*call).on_path(MORE_PART);
            self.broker.machine.disk().inject(fault.times(u64::MAX));
        }
    }

    fn take_away(&self) {
        let disk = self.broker.machine.disk();
        disk.rename(Path::new(MORE), Path::new(ELSEWHERE)).expect("a disk that works");
        disk.sync_dir(Path::new("/")).expect("a disk that works");
    }

    /// Restores a log directory that was renamed away, before the next startup.
    pub(super) fn bring_back(&self) {
        let disk = self.broker.machine.disk();
        if disk.read_dir(Path::new(ELSEWHERE)).is_ok() {
            disk.rename(Path::new(ELSEWHERE), Path::new(MORE)).expect("a disk that works");
            disk.sync_dir(Path::new("/")).expect("a disk that works");
        }
    }

    async fn partitions_of(&self, directory: &str) -> Result<BTreeSet<(String, usize)>, ErrorCode> {
        partitions_of(&self.world.env(), self.address(), directory).await
    }

    /// Waits until the broker has noticed the failure, and verifies the healthy directory's partitions while the
    /// clients are idle.
    async fn verify_other_directory(&mut self, known: &BTreeSet<(String, usize)>) {
        let began = self.world.now();
        while self.partitions_of(MORE).await.is_ok() {
            assert!(self.world.now() - began < NOTICED_MAX, "a directory has failed, and nobody has noticed");
            self.sleep_ms(1..50).await;
        }
        self.shared.checker().broker_history.log_dir_failed(0, self.shared.now());
        drop(self.shared.idle(2 * ANSWERED_MAX));
        self.world.sleep(ANSWERED_MAX).await;
        let served = self.partitions_of(DATA).await.expect("the first directory serves");
        for (id, name, partitions) in self.lasting_topics() {
            for partition in 0..partitions {
                let place = (name.to_string(), partition);
                // A partition that moved into the failed directory at the last moment leaves files in the healthy one,
                // which the broker does not serve.
                let has_moved = self.may_be_moving.contains(&place) && !self.is_led(&name, partition).await;
                if served.contains(&place) && !has_moved {
                    drop(self.shared.idle(2 * ANSWERED_MAX));
                    let env = self.world.env();
                    let mut wire = connect(&env, self.address()).await.expect("a broker that serves");
                    verify(&mut wire, &self.shared, (id, partition), Extent::Whole)
                        .await
                        .expect("a broker that responds");
                } else {
                    assert!(!known.contains(&place), "{name}-{partition} has gone with the other directory");
                }
            }
        }
    }

    async fn is_led(&self, name: &str, partition: usize) -> bool {
        let env = self.world.env();
        let mut wire = connect(&env, self.address()).await.expect("a broker that serves");
        let asked = list_offset(&mut wire, name, partition, LATEST).await;
        asked.is_ok_and(|(error, _)| error == ErrorCode::None)
    }

    /// The topics that the admin clients never delete.
    fn lasting_topics(&self) -> Vec<(Uuid, Arc<str>, usize)> {
        let is_recreated = |name: &str| {
            ADMIN_ACTIONS
                .concat()
                .iter()
                .any(|act| matches!(act, AdminAction::Recreate(recreated) if *recreated == name))
        };
        let checker = self.shared.checker();
        let lasting = checker.topics.iter().filter(|(_, topic)| !is_recreated(&topic.name));
        lasting.map(|(id, topic)| (*id, topic.name.clone(), topic.partitions.len())).collect()
    }
}

/// Lists a log directory's partitions with DescribeLogDirs, or returns the directory's error code.
pub(super) async fn partitions_of(
    env: &Env,
    address: SocketAddr,
    directory: &str,
) -> Result<BTreeSet<(String, usize)>, ErrorCode> {
    loop {
        let mut wire = connect(env, address).await.expect("a broker that serves");
        // Retry if the connection breaks.
        if let Ok(mut described) = log_dirs::describe(&mut wire).await {
            return described.remove(directory).expect("it is configured").map(|held| held.served);
        }
    }
}
