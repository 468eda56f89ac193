//! Finds or chooses the log directory of each replica, by the rules of Kafka's `LogManager`, and queues the directory
//! assignments that must be reported to the controller.
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::sync::Mutex;
use metadata::directory_id;
use metadata::log_classifier::MisplacedLogs;
use protocol::Uuid;
use record::{TopicId, TopicPartition};
use storage::{Log, LogDir, LogDirs};
use tokio::sync::Notify;

use crate::failing_disks::FailingDisks;
use crate::load_reporter::LoadReporter;
use crate::log_dir_space::INCOMING_MAX;

/// At most this many preferred log directories are kept for partitions that do not exist here yet. Kafka has no limit.
const PREFERENCES_MAX: usize = 10_000;

/// Identifies a replica by its topic id and partition index.
pub type Replica = (TopicId, i32);

pub struct Placement {
    directories: LogDirs,
    /// The cordoned log directories, which get no new replicas.
    cordoned: Mutex<BTreeSet<PathBuf>>,
    /// The log directories requested by AlterReplicaLogDirs for partitions that do not exist here yet.
    preferences: Mutex<BTreeMap<TopicPartition, TopicId>>,
    /// The replicas that startup has found outside their assigned directories, until they are placed.
    misplaced: Mutex<MisplacedLogs>,
    assignments: Arc<Assignments>,
    failing_disks: Arc<FailingDisks>,
}

/// The replica-to-directory assignments that the controller has not accepted yet. One task sends them, so they arrive
/// in order.
#[derive(Default)]
pub struct Assignments {
    pending: Mutex<PendingAssignments>,
    assigned: Notify,
}

#[derive(Default)]
struct PendingAssignments {
    waiting: BTreeMap<Replica, Uuid>,
    /// The assignments that `next` has returned last.
    in_flight: BTreeMap<Replica, Uuid>,
}

/// The result of looking for a replica's log directory.
pub enum ReplicaPlace {
    Here(LogDir, Arc<Log>),
    /// The log must be created in this directory.
    New(LogDir),
    /// The replica's log directory is offline or cannot be determined.
    Nowhere,
}

/// Decides whether a log that is not found may be created.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MissingLog {
    /// The partition is new, so its log is created.
    Create,
    /// The log should exist, and may be in an offline directory.
    Expected,
    /// The partition has no leader, so no log is created.
    Skip,
}

impl Placement {
    pub fn new(directories: LogDirs) -> Self {
        Self {
            directories,
            cordoned: Mutex::default(),
            preferences: Mutex::default(),
            misplaced: Mutex::default(),
            assignments: Arc::default(),
            failing_disks: Arc::default(),
        }
    }

    /// Replaces the set of cordoned directories (`cordoned.log.dirs`, KIP-1066).
    pub fn cordon(&self, paths: BTreeSet<PathBuf>) {
        *self.cordoned.lock() = paths;
    }

    pub fn is_cordoned(&self, path: &Path) -> bool {
        self.cordoned.lock().contains(path)
    }

    pub fn directories(&self) -> &LogDirs {
        &self.directories
    }

    pub fn assignments(&self) -> &Arc<Assignments> {
        &self.assignments
    }

    pub fn failing_disks(&self) -> &Arc<FailingDisks> {
        &self.failing_disks
    }

    /// Whether a directory in the metadata no longer exists on this broker: its disk was replaced, or it was removed
    /// from `log.dirs`. This is false while any directory is offline, since it may be that one.
    pub fn is_gone(&self, directory: Uuid) -> bool {
        let is_known = || self.directories.by_id(TopicId(directory.0)).is_some();
        !directory_id::is_reserved(directory) && self.directories.offline_count() == 0 && !is_known()
    }

    pub(crate) fn set_misplaced(&self, misplaced: MisplacedLogs) {
        *self.misplaced.lock() = misplaced;
    }

    /// Reports a replica's real directory if the metadata has another. A replica that is lost, or whose directory is
    /// gone, is reported only when it has been refetched.
    pub(crate) fn correct(&self, replica: Replica, assigned: Uuid, real: &LogDir) {
        let is_unassigned = matches!(assigned, directory_id::UNASSIGNED | directory_id::MIGRATING);
        if is_unassigned || self.directories.by_id(TopicId(assigned.0)).is_some_and(|it| it.id() != real.id()) {
            self.assignments.tell(replica, Uuid(real.id().0));
        }
    }

    /// Finds the replica's log, or a directory for a new one. `assigned` is the directory in the metadata, which
    /// prevails unless the replica is among the misplaced ones. If it no longer exists, the caller reports the new
    /// directory only once the replica has caught up, so that it cannot become leader earlier. `choose` may overrule
    /// Kafka's choice of the directory with the fewest logs.
    pub fn place(
        &self,
        name: &TopicPartition,
        topic_id: TopicId,
        assigned: Uuid,
        missing: MissingLog,
        choose: impl FnOnce() -> Option<LogDir>,
    ) -> ReplicaPlace {
        let replica = (topic_id, name.partition);
        let is_gone = self.is_gone(assigned);
        let misplaced = self.misplaced.lock().get(&replica).copied();
        if !directory_id::is_reserved(assigned) && !is_gone && misplaced.is_none() {
            let Some(directory) = self.online_by_id(assigned) else { return ReplicaPlace::Nowhere };
            return match directory.log(topic_id, name.partition) {
                Some(log) => ReplicaPlace::Here(directory, log),
                None if missing == MissingLog::Skip => ReplicaPlace::Nowhere,
                None => ReplicaPlace::New(directory),
            };
        }
        let found = self
            .directories
            .online()
            .filter(|directory| misplaced.flatten().is_none_or(|real| real == directory.id()))
            .filter_map(|directory| directory.log(topic_id, name.partition).map(|log| (directory.clone(), log)));
        let mut found: Vec<_> = found.collect();
        // Empty duplicates are left by moves that were interrupted before any record was copied.
        found.sort_by_key(|(_, log)| std::cmp::Reverse(log.ends().log_end));
        while found.len() > 1
            && let Some((directory, copy)) = found.pop_if(|(_, log)| holds_nothing(log))
        {
            drop(directory.delete_log(&copy));
        }
        if let [(directory, _), (other, _), ..] = &found[..] {
            tracing::error!(
                partition = %name,
                "Duplicate log directories found: {}, {}. Recover the broker by taking one of the two away.",
                directory.path().display(),
                other.path().display()
            );
            return ReplicaPlace::Nowhere;
        }
        let tell = |directory: Uuid| {
            self.misplaced.lock().remove(&replica);
            if !is_gone {
                self.assignments.tell(replica, directory);
            }
        };
        if let Some((directory, log)) = found.pop() {
            tell(Uuid(directory.id().0));
            return ReplicaPlace::Here(directory, log);
        }
        match missing {
            MissingLog::Skip => ReplicaPlace::Nowhere,
            MissingLog::Expected if self.directories.offline_count() > 0 => {
                tell(directory_id::LOST);
                ReplicaPlace::Nowhere
            }
            MissingLog::Create | MissingLog::Expected => {
                let preferred = self.preferences.lock().remove(name).and_then(|id| self.online_by_id(Uuid(id.0)));
                match preferred.or_else(choose).or_else(|| self.emptiest()) {
                    Some(directory) => {
                        tell(Uuid(directory.id().0));
                        ReplicaPlace::New(directory)
                    }
                    None => ReplicaPlace::Nowhere,
                }
            }
        }
    }

    /// Returns the emptiest directory that is not cordoned, preferring healthy disks. If all are cordoned, the emptiest
    /// is used anyway, since the controller has already assigned the replica.
    fn emptiest(&self) -> Option<LogDir> {
        let is_free = |directory: &LogDir| !self.is_cordoned(directory.path());
        let is_good = |directory: &LogDir| self.takes_replicas(directory);
        let free = self.directories.with_fewest_logs(is_good).or_else(|| self.directories.with_fewest_logs(is_free));
        free.or_else(|| self.directories.with_fewest_logs(|_| true)).cloned()
    }

    /// Whether the directory is neither cordoned nor on a failing disk.
    pub(crate) fn takes_replicas(&self, directory: &LogDir) -> bool {
        !self.is_cordoned(directory.path()) && !self.failing_disks.is_avoided(Uuid(directory.id().0))
    }

    /// Returns the directory for a replica that a reassignment adds, if Kafka's rule does not apply.
    pub(crate) fn for_incoming(&self, (topic_id, index): Replica, loads: &LoadReporter) -> Option<LogDir> {
        self.directories.online().nth(1)?;
        // A newer log hides a stray only within its directory. Beside it, a restart could find two replicas.
        let has_stray = |directory: &&LogDir| {
            directory.strays().iter().any(|log| log.topic_id() == topic_id && log.name().partition == index)
        };
        let of_stray = self.directories.online().find(has_stray).cloned();
        of_stray.or_else(|| self.with_most_free_bytes(&loads.incoming(INCOMING_MAX)?))
    }

    fn online_by_id(&self, id: Uuid) -> Option<LogDir> {
        self.directories.by_id(TopicId(id.0)).filter(|directory| !directory.is_offline()).cloned()
    }

    /// Remembers a directory for a partition that is not here yet (`LogManager.maybeUpdatePreferredLogDir`).
    pub fn prefer(&self, name: TopicPartition, directory: &LogDir) {
        let mut preferences = self.preferences.lock();
        if preferences.len() < PREFERENCES_MAX || preferences.contains_key(&name) {
            preferences.insert(name, directory.id());
        }
    }
}

impl Assignments {
    pub fn tell(&self, replica: Replica, directory: Uuid) {
        self.pending.lock().waiting.insert(replica, directory);
        self.assigned.notify_one();
    }

    /// Whether the controller has accepted all assignments.
    pub fn is_empty(&self) -> bool {
        let pending = self.pending.lock();
        pending.waiting.is_empty() && pending.in_flight.is_empty()
    }

    pub(crate) fn is_pending(&self, replica: Replica) -> bool {
        let pending = self.pending.lock();
        pending.waiting.contains_key(&replica) || pending.in_flight.contains_key(&replica)
    }

    /// Waits for assignments to report to the controller, and returns at most `max`. Those of the previous call count
    /// as accepted, unless they were given to `requeue`.
    pub async fn next(&self, max: usize) -> Vec<(Replica, Uuid)> {
        loop {
            let told: Vec<_> = {
                let PendingAssignments { waiting, in_flight } = &mut *self.pending.lock();
                let behind = waiting.keys().nth(max).copied();
                let rest = behind.map(|behind| waiting.split_off(&behind)).unwrap_or_default();
                *in_flight = std::mem::replace(waiting, rest);
                in_flight.iter().map(|(replica, directory)| (*replica, *directory)).collect()
            };
            if !told.is_empty() {
                return told;
            }
            self.assigned.notified().await;
        }
    }

    pub fn requeue(&self, assignments: Vec<(Replica, Uuid)>) {
        let waiting = &mut self.pending.lock().waiting;
        for (replica, directory) in assignments {
            waiting.entry(replica).or_insert(directory); // A newer assignment takes precedence.
        }
        self.assigned.notify_one();
    }
}

/// Whether the log has no records, not even damaged ones.
pub(crate) fn holds_nothing(log: &Log) -> bool {
    let ends = log.ends();
    ends.log_start == ends.log_end && log.faulty_ranges().is_empty()
}
