//! Monitors this node's disks from a task that does no disk I/O, and so keeps running when they hang. It reports their
//! state in heartbeats, passes the controller's list of failing disks to the replicas, and shows a failing disk in the
//! log, the health check and the metrics. The controller decides whether leaderships move.
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use controller::ControllerHandle;
use env::disk::{Space, is_ample};
use env::sync::Mutex;
use env::{Env, Instant};
use node_config::Config;
use planted_bugs::planted;
use protocol::Uuid;
use protocol::disk_health::{DiskReport, DiskState, FailingDisk};
use quorum::kraft::Quorum;
use record::BrokerId;
use replication::Replicas;
use storage::{CommitterWait, LogDir, Shortage};

use crate::cluster::broker_lifecycle::BrokerLifecycle;
use crate::disks::disk_stall_detector::{CommitWindows, Commits, StallGauge};

/// How long a disk must hang to be reported as stuck, if `ottla.replica.stall.timeout.ms` is disabled.
const TIMEOUT_FOR_HEALTH: Duration = Duration::from_secs(2);
/// How many readings are taken per stall timeout. A single broker takes only one, because no other could take over.
const READINGS: u32 = 8;
/// Commit times are averaged over windows of this length. After each, the logs that wait for a table on a full disk are
/// released.
const WINDOW: Duration = Duration::from_secs(5);
/// After a disk has been stuck for this long, Produce requests no longer wait for it, even if they hold up no other
/// directory. They hold request memory, and their clients have given up (`request.timeout.ms`).
const PRODUCE_WAIT_MAX: Duration = Duration::from_secs(30);
/// A lasting disk problem is logged again after this time.
const REMIND_EVERY: Duration = Duration::from_secs(60);

/// The status of each of the node's disks at the monitor's last check.
#[derive(Default)]
pub(crate) struct DiskHealth(Mutex<Vec<DiskStatus>>);

#[derive(Clone, Debug)]
pub(crate) struct DiskStatus {
    pub path: String,
    pub state: DiskState,
    pub is_demoted: bool,
    low_space: Option<Space>,
    committer_wait: Option<CommitterWait>,
    is_stuck_for_reads: bool,
}

/// The broker components that the disk monitor reports to. A controller-only node has none.
#[derive(Clone)]
pub(crate) struct MonitoredBroker {
    pub lifecycle: Arc<BrokerLifecycle>,
    pub replicas: Arc<Replicas>,
}

struct DiskMonitor {
    env: Env,
    node_id: BrokerId,
    controller: ControllerHandle,
    quorum: Quorum,
    broker: Option<MonitoredBroker>,
    /// The value of `ottla.replica.stall.timeout.ms`, or `None` if it is disabled.
    stall_timeout: Option<Duration>,
    /// The value of `ottla.disk.warning.free.bytes`.
    warning_free_bytes: u64,
    disks: Vec<Disk>,
    window_ends_at: Instant,
}

/// The monitoring state of one configured log or metadata directory.
struct Disk {
    path: PathBuf,
    /// The topic logs here. `None` if the directory holds only the metadata log, or could not be opened.
    data: Option<Journal>,
    /// The metadata log, if it is here. It is written twice a second, so it also probes the disk of an idle broker.
    metadata: Option<Journal>,
    windows: CommitWindows,
    is_nearly_full: bool,
    /// The problem that was last logged, and when.
    logged: Option<(&'static str, Instant)>,
}

/// An open storage directory, with its stall gauges and its commit counters at the last reading.
struct Journal {
    directory: LogDir,
    gauge: StallGauge,
    read_gauge: StallGauge,
    /// Whether a read hangs, while commits do not.
    is_stuck_for_reads: bool,
    commits: Commits,
}

/// Starts the task that monitors the metadata log and a broker's log directories. It ends when the controller stops.
pub(crate) fn start(
    env: &Env,
    config: &Config,
    controller: &ControllerHandle,
    quorum: &Quorum,
    broker: Option<MonitoredBroker>,
    health: Arc<DiskHealth>,
) {
    let configured = broker.iter().flat_map(|broker| broker.replicas.directories().all());
    let mut disks: Vec<Disk> = configured.map(|directory| Disk::new(directory.path(), directory.online())).collect();
    let metadata_path = config.metadata_log_dir.as_ref().unwrap_or(&config.log_dirs[0]);
    let place = disks.iter().position(|disk| disk.path == *metadata_path).unwrap_or_else(|| {
        disks.push(Disk::new(metadata_path, None));
        disks.len() - 1
    });
    disks[place].metadata = Some(Journal::new(quorum.directory()));
    let monitor = DiskMonitor {
        env: env.clone(),
        node_id: BrokerId(config.node_id),
        controller: controller.clone(),
        quorum: quorum.clone(),
        broker,
        stall_timeout: config.replication.stall_timeout,
        warning_free_bytes: config.log.warning_free_bytes,
        disks,
        window_ends_at: env.clock.now() + WINDOW,
    };
    env.spawn.task("disk monitor", Box::pin(monitor.run(health)));
}

impl DiskMonitor {
    async fn run(mut self, health: Arc<DiskHealth>) {
        let timeout = self.stall_timeout.unwrap_or(TIMEOUT_FOR_HEALTH);
        let mut interval = Duration::ZERO;
        let mut reported = Vec::new();
        loop {
            planted!(MonitorWaitsForDisk => while self.disks.iter().any(Disk::has_work) {
                self.env.clock.sleep_until(self.env.clock.now() + timeout / READINGS).await;
            });
            let reports = self.read(interval, timeout);
            let failing = self.broker.as_ref().map(|broker| broker.lifecycle.failing_disks()).unwrap_or_default();
            let statuses = self.statuses(&reports, &failing);
            if let Some(broker) = &self.broker {
                // The controller moves leaderships off a disk only after a second report, so that one is urgent too.
                let awaits_demotion = |(report, status): (&DiskReport, &DiskStatus)| {
                    report.may_demote && report.state.takes_no_writes() && !status.is_demoted
                };
                let states: Vec<DiskState> = reports.iter().map(|report| report.state).collect();
                let has_changed = !reported.is_empty() && reported != states;
                let is_urgent = has_changed || reports.iter().zip(&statuses).any(awaits_demotion);
                broker.lifecycle.report_disks(DiskReport::to_field(&reports), is_urgent);
                reported = states;
                let stalling = reports.iter().filter(|report| report.state != DiskState::Good);
                broker.replicas.placement().failing_disks().update(failing, stalling.map(|it| it.directory).collect());
            }
            *health.0.lock() = statuses;
            let is_alone = self.broker.is_some() && self.controller.image().brokers.len() <= 1;
            interval = if is_alone { TIMEOUT_FOR_HEALTH } else { timeout.min(TIMEOUT_FOR_HEALTH) / READINGS };
            tokio::select! { biased;
                () = self.controller.ended() => return,
                () = self.env.clock.sleep_until(self.env.clock.now() + interval) => {}
            }
        }
    }

    fn read(&mut self, interval: Duration, timeout: Duration) -> Vec<DiskReport> {
        let now = self.env.clock.now();
        if now >= self.window_ends_at {
            self.window_ends_at = now + WINDOW;
            self.disks.iter_mut().for_each(Disk::end_window);
            self.broker.iter().for_each(|broker| broker.replicas.check_table_holds());
            self.broker.iter().for_each(|broker| broker.replicas.check_outdated_logs());
        }
        let may_demote = self.stall_timeout.is_some();
        let reports = self.disks.iter_mut().map(|disk| disk.read(interval, timeout, may_demote)).collect();
        self.probe_idle_disks();
        let has_several = self.disks.iter().filter(|disk| disk.data.is_some()).count() > 1;
        let produce_wait = self.stall_timeout.filter(|_| has_several).unwrap_or(PRODUCE_WAIT_MAX);
        self.disks.iter().for_each(|disk| disk.release_producers_after(produce_wait));
        // With a shorter timeout, voters that all have slow disks would never report their progress to the leader.
        let is_stuck = |log: &Journal| log.gauge.stuck_for() >= TIMEOUT_FOR_HEALTH;
        self.quorum.set_disk_stuck(may_demote && self.disks.iter().flat_map(|disk| &disk.metadata).any(is_stuck));
        reports
    }

    /// Probes the idle directories while another one makes no progress, since they may stall for the same reason.
    /// Otherwise they would count as good, and their replicas would take over from disks that are no worse.
    fn probe_idle_disks(&self) {
        if self.disks.iter().any(Disk::has_stalled) {
            let idle = self.disks.iter().filter(|disk| !disk.has_work() && !disk.has_stalled());
            idle.flat_map(|disk| &disk.data).for_each(|log| log.directory.probe());
        }
    }

    /// Combines the local measurements with the controller's list of failing disks, and logs any problems.
    fn statuses(&mut self, reports: &[DiskReport], failing: &[FailingDisk]) -> Vec<DiskStatus> {
        let (node_id, now) = (self.node_id, self.env.clock.now());
        let status = |(disk, report): (&mut Disk, &DiskReport)| {
            let verdict = failing.iter().find(|known| known.broker == node_id.0 && known.path == report.path);
            let is_slow = verdict.is_some_and(|verdict| verdict.state == DiskState::Slow);
            let status = DiskStatus {
                path: report.path.clone(),
                state: if is_slow { report.state.max(DiskState::Slow) } else { report.state },
                is_demoted: verdict.is_some_and(|verdict| verdict.is_demoted),
                low_space: disk.low_space(self.warning_free_bytes),
                committer_wait: disk.committer_wait(),
                is_stuck_for_reads: disk.data.iter().chain(&disk.metadata).any(|log| log.is_stuck_for_reads),
            };
            disk.log(&status, now);
            status
        };
        self.disks.iter_mut().zip(reports).map(status).collect()
    }
}

impl Disk {
    fn new(path: &Path, directory: Option<&LogDir>) -> Self {
        let (path, data) = (path.to_owned(), directory.map(Journal::new));
        Self { path, data, metadata: None, windows: CommitWindows::default(), is_nearly_full: false, logged: None }
    }

    fn has_work(&self) -> bool {
        self.data.iter().chain(&self.metadata).any(|log| log.directory.activity().has_work)
    }

    /// Whether a commit or a read has made no progress between the last two readings.
    fn has_stalled(&self) -> bool {
        let online = self.data.iter().chain(&self.metadata).filter(|log| !log.directory.is_offline());
        online.flat_map(|log| [&log.gauge, &log.read_gauge]).any(|gauge| !gauge.stuck_for().is_zero())
    }

    fn read(&mut self, interval: Duration, timeout: Duration, may_demote: bool) -> DiskReport {
        let read = |journal: &mut Journal| journal.read(interval, timeout);
        DiskReport {
            state: self.data.iter_mut().chain(&mut self.metadata).map(read).max().unwrap_or(DiskState::Offline),
            directory: self.data.as_ref().map_or(Uuid::ZERO, |log| Uuid(log.directory.id().0)),
            path: self.path.display().to_string(),
            may_demote: may_demote && self.data.is_some(),
            commit_ms_low: self.windows.low_ms(),
            commit_ms_high: self.windows.high_ms(),
        }
    }

    /// Makes Produce requests fail once the topic logs have been stuck for `wait`. On a slow disk that is extended to
    /// twice the time of its last commit, or no request would ever see its commit complete.
    fn release_producers_after(&self, wait: Duration) {
        let Some(log) = &self.data else { return };
        let commit_time = log.gauge.last_stall();
        log.directory.set_stuck(log.gauge.stuck_for() >= wait.max(2 * commit_time).min(PRODUCE_WAIT_MAX));
    }

    /// What the committer that has been stalled longest waits for, if that is no disk call of its own.
    fn committer_wait(&self) -> Option<CommitterWait> {
        self.data.iter().chain(&self.metadata).max_by_key(|log| log.gauge.stuck_for())?.directory.committer_wait()
    }

    /// The disk's space, if it was nearly full when it was last written to, and is not ample for its logs.
    fn low_space(&mut self, limit_bytes_max: u64) -> Option<Space> {
        let low = self.data.iter().chain(&self.metadata).find_map(|log| {
            let space = log.directory.space().filter(|space| is_low(*space, limit_bytes_max, self.is_nearly_full))?;
            // The warning ends only with clearly more space, so that it does not flap.
            let margin_bytes = if self.is_nearly_full { space.free_bytes / 5 } else { 0 };
            (!is_ample(space.free_bytes - margin_bytes, log.directory.recent_logs_bytes())).then_some(space)
        });
        self.is_nearly_full = low.is_some();
        low
    }

    /// Ends a measurement window: records the mean commit time of the topic logs or, if idle, of the metadata log.
    fn end_window(&mut self) {
        let mean = |log: &mut Journal| {
            let earlier = std::mem::replace(&mut log.commits, commits(&log.directory));
            log.commits.mean_since(&earlier)
        };
        let (of_data, of_metadata) = (self.data.as_mut().and_then(mean), self.metadata.as_mut().and_then(mean));
        self.windows.push(of_data.or(of_metadata));
    }

    fn log(&mut self, status: &DiskStatus, now: Instant) {
        match (status.problem(), self.logged) {
            (Some((kind, _)), Some((logged, at))) if kind == logged && now < at + REMIND_EVERY => {}
            (Some((kind, text)), _) => {
                tracing::warn!("{text}");
                self.logged = Some((kind, now));
            }
            (None, Some(_)) => {
                tracing::info!("the disk of {} is good again", status.path);
                self.logged = None;
            }
            (None, None) => {}
        }
    }
}

impl Journal {
    fn new(directory: &LogDir) -> Self {
        Self {
            directory: directory.clone(),
            gauge: StallGauge::default(),
            read_gauge: StallGauge::default(),
            is_stuck_for_reads: false,
            commits: commits(directory),
        }
    }

    fn read(&mut self, interval: Duration, timeout: Duration) -> DiskState {
        if self.directory.is_offline() {
            return DiskState::Offline;
        }
        let shortage = self.directory.shortage();
        let of_writes = self.gauge.read(self.directory.activity(), shortage.is_some(), interval, timeout);
        let of_reads = self.read_gauge.read(self.directory.read_activity(), false, interval, timeout);
        self.is_stuck_for_reads = of_reads == DiskState::Stuck && of_writes != DiskState::Stuck;
        let state = of_writes.max(of_reads);
        match (state, shortage) {
            (DiskState::Full, Some(Shortage::Descriptors)) => DiskState::OutOfDescriptors,
            (DiskState::Full, Some(Shortage::Inodes)) => DiskState::OutOfInodes,
            (DiskState::Full, Some(Shortage::Quota)) => DiskState::OverQuota,
            _ => state,
        }
    }
}

/// Whether less than a tenth of the disk, and less than `limit_bytes_max`, is free. If that was so before, the limit is
/// 25% higher, so that the warning does not flap.
fn is_low(space: Space, limit_bytes_max: u64, was_low: bool) -> bool {
    let limit = (space.total_bytes / 10).min(limit_bytes_max);
    space.free_bytes < limit + if was_low { limit / 4 } else { 0 }
}

fn commits(directory: &LogDir) -> Commits {
    let times = directory.commit_times().both;
    Commits { count: times.count(), time: times.sum(), bytes: directory.counters().appended_bytes }
}

impl DiskStatus {
    /// Returns the kind of the disk's problem and a message with advice, or `None` if the disk is healthy.
    fn problem(&self) -> Option<(&'static str, String)> {
        let lacks = |shortage: Shortage| Some((self.state.name(), shortage.describe(&self.path)));
        let stalls = |cause: &str| {
            Some(("stalled", format!("the committer of {} has work and makes no progress: {cause}", self.path)))
        };
        let (kind, remedy) = match (self.state, self.low_space) {
            (DiskState::Offline, _) => ("offline", "repair or replace it, and restart the node".to_owned()),
            (DiskState::Full, _) => return lacks(Shortage::Bytes),
            (DiskState::OverQuota, _) => return lacks(Shortage::Quota),
            (DiskState::OutOfInodes, _) => return lacks(Shortage::Inodes),
            (DiskState::OutOfDescriptors, _) => return lacks(Shortage::Descriptors),
            (DiskState::Stuck, _) if self.is_stuck_for_reads => {
                ("stuck for reads", "a read does not return; check the device or its volume".to_owned())
            }
            (DiskState::Stuck, _) => match self.committer_wait {
                Some(CommitterWait::JournalSpace) => {
                    return stalls("the journal is full, and no checkpoint frees it; check the device or its volume");
                }
                Some(CommitterWait::WakeUp) => {
                    return stalls(
                        "its thread does not run, although no write is pending; restart the node if that lasts",
                    );
                }
                None => ("stuck", "a write does not return; check the device or its volume".to_owned()),
            },
            (DiskState::Slow, _) => {
                ("slow", "commits take much longer than on other brokers; check the device or its volume".to_owned())
            }
            _ if self.is_demoted => ("recovering", "its replicas rejoin the ISR if it stays good".to_owned()),
            (_, Some(Space { free_bytes, total_bytes, .. })) => {
                let (free_mib, total_mib) = (free_bytes >> 20, total_bytes >> 20);
                let remedy = "enlarge it, or lower the retention.ms of topics";
                ("nearly full", format!("{free_mib} of {total_mib} MiB are free; {remedy}"))
            }
            (_, None) => return None,
        };
        Some((kind, format!("the disk of {} is {kind}: {remedy}", self.path)))
    }
}

impl DiskHealth {
    pub fn statuses(&self) -> Vec<DiskStatus> {
        self.0.lock().clone()
    }

    /// Describes the disks that are stuck or full, which make the node not ready.
    pub fn not_ready(&self) -> Option<String> {
        self.problems(true)
    }

    /// Describes the disk problems that leave the node ready, such as a slow disk.
    pub fn notice(&self) -> Option<String> {
        self.problems(false)
    }

    fn problems(&self, takes_no_writes: bool) -> Option<String> {
        let statuses = self.0.lock();
        let meant = statuses.iter().filter(|status| status.state.takes_no_writes() == takes_no_writes);
        let texts: Vec<String> = meant.filter_map(DiskStatus::problem).map(|(_, text)| text).collect();
        (!texts.is_empty()).then(|| texts.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_nearly_full_below_a_tenth_and_until_it_has_clearly_more() {
        let is_low = |free_gib: u64, total_gib: u64, was_low| {
            let (free_bytes, total_bytes) = (free_gib << 30, total_gib << 30);
            is_low(Space { free_bytes, total_bytes, used_bytes: 0, file_system_id: 1 }, 20 << 30, was_low)
        };
        assert!(is_low(9, 100, false) && !is_low(11, 100, false));
        assert!(is_low(11, 100, true) && !is_low(13, 100, true));
        assert!(is_low(19, 4000, false) && !is_low(21, 4000, false));
        assert!(!is_low(0, 0, false), "a tmpfs without a size says 0 of 0");
    }
}
