//! Tracks the health of brokers' disks from their heartbeats. A stuck, full or slow disk is demoted if another broker
//! has a healthy one. Demotion means that `partitions::disk_demotion` moves leaderships away from the disk, until it
//! has been healthy for a while. This state is in memory only, and a new controller rebuilds it from heartbeats.

use std::collections::BTreeMap;
use std::time::Duration;

use env::collections::ColdSort;
use env::sync::{Mutex, MutexGuard};
use env::{Backoff, Instant};
use metadata::failing_disks::may_hold;
use metadata::{Broker, Image};
use planted_bugs::planted;
use protocol::Uuid;
use protocol::disk_health::{DiskReport, DiskState, FailingDisk};
use record::BrokerId;

/// A disk failure counts only when two heartbeats this far apart report it. After a stall of all disks, the delayed
/// heartbeats arrive in any order, and the first must not be compared with stale reports of the others.
const CONFIRMED_AFTER: Duration = Duration::from_millis(200);
/// A disk is slow only if its commits take longer than this.
const SLOW_MS_MIN: u32 = 100;
/// A disk is slow only if its commits take this many times as long as the median of the other brokers' disks.
const SLOW_FACTOR: u32 = 5;
/// How long a disk that lost its leaderships for bad health must stay healthy before it is used again. Each repeated
/// failure doubles this backoff.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(320));
/// The backoff doubles if a disk fails again within this time after it was put back into use.
const RELAPSE_WITHIN: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub struct DiskHealth(Mutex<BTreeMap<BrokerId, BrokerDisks>>);

#[derive(Debug)]
struct BrokerDisks {
    /// The broker epoch of the heartbeat that reported these disks.
    epoch: i64,
    /// The reported disks. A Kafka broker reports none, and its disks count as healthy.
    disks: Vec<Disk>,
}

#[derive(Debug)]
struct Disk {
    report: DiskReport,
    /// The state that the broker reported, or [`DiskState::Slow`] if the controller found the disk slow.
    state: DiskState,
    history: DemotionHistory,
    /// Since when every heartbeat has reported the disk as stuck.
    stuck_since: Option<Instant>,
}

/// A log directory whose writes or reads do not return.
#[derive(Clone, Debug)]
pub struct StuckDisk {
    pub broker: BrokerId,
    pub directory: Uuid,
    pub path: String,
    pub since: Instant,
    pub is_demoted: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct DemotionHistory {
    failing_since: Option<Instant>,
    is_demoted: bool,
    /// The end of the disk's current or last demotion: the period in which its replicas give up leadership because of
    /// its bad health. Another failure extends the period.
    demoted_until: Option<Instant>,
    backoff: Duration,
}

impl DiskHealth {
    fn brokers(&self) -> MutexGuard<'_, BTreeMap<BrokerId, BrokerDisks>> {
        self.0.lock()
    }

    /// Updates a broker's disks from a heartbeat, unless its broker epoch is stale.
    pub fn on_heartbeat(&self, broker: BrokerId, epoch: i64, reports: Vec<DiskReport>, image: &Image, now: Instant) {
        if image.brokers.find(broker).is_none_or(|known| known.epoch != epoch) {
            return;
        }
        let mut brokers = self.brokers();
        let before = brokers.remove(&broker).filter(|before| before.epoch == epoch).map(|before| before.disks);
        let peers = || brokers.iter().filter(|(id, _)| image.brokers.is_active(**id)).map(|(_, peer)| peer);
        let judge = |report: DiskReport| {
            let state = if is_slow(&report, peers()) { report.state.max(DiskState::Slow) } else { report.state };
            let known = before.iter().flatten().find(|known| known.report.path == report.path);
            let mut history = known.map(|known| known.history).unwrap_or_default();
            let was_demoted = history.is_demoted;
            let has_failed = report.may_demote && state.is_failing() && state != DiskState::Offline;
            let is_any_peer_good = || {
                planted!(ResignWithoutEvidence => return true);
                peers().any(BrokerDisks::has_good_disk)
            };
            history.advance(has_failed, is_any_peer_good, now);
            match (was_demoted, history.is_demoted) {
                (false, true) => tracing::warn!(
                    %broker, directory = report.path,
                    "this log directory is {}: its replicas give up leading and leave the ISR where enough others remain",
                    state.name()
                ),
                (true, false) => {
                    tracing::info!(%broker, directory = report.path, "the replicas on this disk may rejoin the ISR");
                }
                _ => {}
            }
            let stuck_since = known.and_then(|known| known.stuck_since).unwrap_or(now);
            Disk { report, state, history, stuck_since: (state == DiskState::Stuck).then_some(stuck_since) }
        };
        let disks = reports.into_iter().map(judge).collect();
        brokers.insert(broker, BrokerDisks { epoch, disks });
    }

    pub fn forget(&self, broker: BrokerId) {
        self.brokers().remove(&broker);
    }

    pub fn forget_all(&self) {
        self.brokers().clear();
    }

    /// All disks that are failing, or have failed recently and are not yet back in use (demoted).
    pub fn failing(&self) -> Vec<FailingDisk> {
        let brokers = self.brokers();
        let all = brokers.iter().flat_map(|(broker, known)| known.disks.iter().map(move |disk| (*broker, disk)));
        let failing = all.filter(|(_, disk)| disk.state.is_failing() || disk.history.is_demoted);
        let describe = |(broker, disk): (BrokerId, &Disk)| FailingDisk {
            broker: broker.0,
            directory: disk.report.directory,
            path: disk.report.path.clone(),
            state: disk.state,
            is_demoted: disk.history.is_demoted,
        };
        failing.map(describe).collect()
    }

    /// Whether any broker reports a disk without free bytes or inodes.
    pub fn is_any_full(&self) -> bool {
        let is_full =
            |disk: &Disk| matches!(disk.state, DiskState::Full | DiskState::OutOfInodes | DiskState::OverQuota);
        self.brokers().values().any(|known| known.disks.iter().any(is_full))
    }

    pub fn stuck(&self) -> Vec<StuckDisk> {
        let brokers = self.brokers();
        let all = brokers.iter().flat_map(|(broker, known)| known.disks.iter().map(move |disk| (*broker, disk)));
        let describe = |(broker, disk): (BrokerId, &Disk)| {
            let (since, DiskReport { directory, path, .. }) = (disk.stuck_since?, disk.report.clone());
            Some(StuckDisk { broker, directory, path, since, is_demoted: disk.history.is_demoted })
        };
        all.filter_map(describe).collect()
    }

    /// Whether the broker's replica in `directory` is known to be on a healthy disk.
    pub fn is_good(&self, broker: BrokerId, directory: Uuid) -> bool {
        let is_bad = |disk: &Disk| disk.state != DiskState::Good && may_hold(disk.report.directory, directory);
        planted!(ResignWithoutEvidence => return true);
        self.brokers().get(&broker).is_some_and(|known| !known.disks.iter().any(is_bad))
    }

    pub fn is_demoted(&self, broker: BrokerId, directory: Uuid) -> bool {
        let demotes = |disk: &Disk| disk.history.is_demoted && may_hold(disk.report.directory, directory);
        self.brokers().get(&broker).is_some_and(|known| known.disks.iter().any(demotes))
    }

    /// Whether all log directories of the broker are on disks that are avoided because of bad health (demoted).
    pub fn is_wholly_demoted(&self, broker: &Broker) -> bool {
        let mut directories = broker.directories.iter().peekable();
        match directories.peek() {
            Some(_) => directories.all(|directory| self.is_demoted(broker.id, *directory)),
            None => self.is_demoted(broker.id, metadata::directory_id::MIGRATING),
        }
    }
}

impl BrokerDisks {
    fn has_good_disk(&self) -> bool {
        let is_good = |disk: &Disk| disk.state == DiskState::Good && !disk.report.directory.is_zero();
        self.disks.is_empty() || self.disks.iter().any(is_good)
    }
}

impl DemotionHistory {
    fn advance(&mut self, has_failed: bool, is_any_peer_good: impl FnOnce() -> bool, now: Instant) {
        self.failing_since = has_failed.then(|| self.failing_since.unwrap_or(now));
        let Some(since) = self.failing_since else {
            self.is_demoted &= self.demoted_until.is_some_and(|until| now < until);
            return;
        };
        if !self.is_demoted && now - since >= CONFIRMED_AFTER && is_any_peer_good() {
            let is_relapse = self.demoted_until.is_some_and(|until| now < until + RELAPSE_WITHIN);
            self.backoff = if is_relapse { BACKOFF.after(self.backoff) } else { BACKOFF.first() };
            self.is_demoted = true;
        }
        if self.is_demoted {
            self.demoted_until = Some(now + self.backoff);
        }
    }
}

/// Compares a disk's lowest recent commit latency with the highest latencies of its peers. This way no disk counts as
/// slow when all slow down or recover together, whichever reports first.
fn is_slow<'a>(report: &DiskReport, peers: impl Iterator<Item = &'a BrokerDisks>) -> bool {
    let Some(own_ms) = report.commit_ms_low.filter(|ms| *ms > SLOW_MS_MIN) else { return false };
    let disks = peers.flat_map(|peer| &peer.disks).filter(|disk| !disk.report.directory.is_zero());
    let mut others_ms: Vec<u32> = disks.filter_map(|disk| disk.report.commit_ms_high).collect();
    others_ms.cold_sort();
    others_ms.get(others_ms.len() / 2).is_some_and(|median_ms| own_ms > median_ms.saturating_mul(SLOW_FACTOR))
}
