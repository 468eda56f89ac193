//! In which log directory a replica is: where metadata and disk agree, where it was found, or where a new one goes. Rules
//! of Kafka's `LogManager`; says what the controller must be told, and tells it nothing itself.
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use metadata::directory_id;
use parking_lot::Mutex;
use protocol::Uuid;
use record::{TopicId, TopicPartition};
use storage::{Log, LogDir, LogDirs};
use tokio::sync::Notify;

use crate::failing_disks::FailingDisks;

/// At most this many wishes of clients are kept for partitions that are not here yet. Kafka remembers any number.
const PREFERENCES_MAX: usize = 10_000;

/// A partition's replica, by the identity of its topic.
pub type Replica = (TopicId, i32);

pub struct Placement {
    directories: LogDirs,
    /// Directories that get no new replicas.
    cordoned: Mutex<BTreeSet<PathBuf>>,
    /// In which directory clients want partitions that are not here yet (AlterReplicaLogDirs).
    preferences: Mutex<BTreeMap<TopicPartition, TopicId>>,
    assignments: Arc<Assignments>,
    failing_disks: Arc<FailingDisks>,
}

/// In which directories replicas are, as far as the controller does not know it yet.
#[derive(Default)]
pub struct Assignments {
    waiting: Mutex<BTreeMap<Replica, Uuid>>,
    assigned: Notify,
}

/// Where a replica is.
pub enum ReplicaPlace {
    Here(LogDir, Arc<Log>),
    /// The log is to be made here.
    New(LogDir),
    /// The replica is in a directory that is offline, or nobody can tell where.
    Nowhere,
}

/// Whether a log that is not found may be made.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Missing {
    /// The partition is new.
    IsMade,
    /// The log should be there. It may lie in a directory that is offline.
    WasThere,
    /// Nobody leads the partition, and nothing is made for it.
    StaysAway,
}

impl Placement {
    pub fn new(directories: LogDirs) -> Self {
        Self {
            directories,
            cordoned: Mutex::default(),
            preferences: Mutex::default(),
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

    /// Whether this node no longer has a directory that the metadata names: its disk was replaced, or it was taken out
    /// of `log.dirs`. While any directory is offline, it may be that one.
    pub fn is_gone(&self, directory: Uuid) -> bool {
        let is_known = || self.directories.by_id(TopicId(directory.0)).is_some();
        !directory_id::is_reserved(directory) && self.directories.offline_count() == 0 && !is_known()
    }

    /// Finds the replica's log, or a directory for a new one. `assigned` is the directory that the metadata names: it
    /// decides after a move that was cut short. If that directory is gone (`is_gone`), the caller tells the controller
    /// of the new one once the replica has everything again: until then it must not lead.
    pub fn place(&self, name: &TopicPartition, topic_id: TopicId, assigned: Uuid, missing: Missing) -> ReplicaPlace {
        let replica = (topic_id, name.partition);
        let is_gone = self.is_gone(assigned);
        if !directory_id::is_reserved(assigned) && !is_gone {
            let Some(directory) = self.online_by_id(assigned) else { return ReplicaPlace::Nowhere };
            return match directory.log(topic_id, name.partition) {
                Some(log) => ReplicaPlace::Here(directory, log),
                None if missing == Missing::StaysAway => ReplicaPlace::Nowhere,
                None => ReplicaPlace::New(directory),
            };
        }
        let found = self
            .directories
            .online()
            .filter_map(|directory| directory.log(topic_id, name.partition).map(|log| (directory.clone(), log)));
        let mut found: Vec<_> = found.collect();
        // Empty logs are left of moves that began before the controller knew the first directory: nothing is copied
        // before that.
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
            if !is_gone {
                self.assignments.tell(replica, directory);
            }
        };
        if let Some((directory, log)) = found.pop() {
            tell(Uuid(directory.id().0));
            return ReplicaPlace::Here(directory, log);
        }
        match missing {
            Missing::StaysAway => ReplicaPlace::Nowhere,
            Missing::WasThere if self.directories.offline_count() > 0 => {
                tell(directory_id::LOST);
                ReplicaPlace::Nowhere
            }
            Missing::IsMade | Missing::WasThere => {
                let preferred = self.preferences.lock().remove(name).and_then(|id| self.online_by_id(Uuid(id.0)));
                match preferred.or_else(|| self.emptiest()) {
                    Some(directory) => {
                        tell(Uuid(directory.id().0));
                        ReplicaPlace::New(directory)
                    }
                    None => ReplicaPlace::Nowhere,
                }
            }
        }
    }

    /// The emptiest directory that is not cordoned, and whose disk does not fail if there is such a one. If all are
    /// cordoned, the emptiest: the controller chose this broker before it knew.
    fn emptiest(&self) -> Option<LogDir> {
        let is_free = |directory: &LogDir| !self.is_cordoned(directory.path());
        let is_good = |directory: &LogDir| is_free(directory) && !self.failing_disks.is_avoided(Uuid(directory.id().0));
        let free = self.directories.emptiest(is_good).or_else(|| self.directories.emptiest(is_free));
        free.or_else(|| self.directories.emptiest(|_| true)).cloned()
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
        self.waiting.lock().insert(replica, directory);
        self.assigned.notify_one();
    }

    /// At most `max` assignments that the controller is to be told next. Those that could not be told come back by
    /// `tell_again`.
    pub async fn next(&self, max: usize) -> Vec<(Replica, Uuid)> {
        loop {
            let told = {
                let mut waiting = self.waiting.lock();
                let behind = waiting.keys().nth(max).copied();
                let rest = behind.map(|behind| waiting.split_off(&behind)).unwrap_or_default();
                std::mem::replace(&mut *waiting, rest)
            };
            if !told.is_empty() {
                return told.into_iter().collect();
            }
            self.assigned.notified().await;
        }
    }

    pub fn tell_again(&self, assignments: Vec<(Replica, Uuid)>) {
        let mut waiting = self.waiting.lock();
        for (replica, directory) in assignments {
            waiting.entry(replica).or_insert(directory); // A later assignment counts.
        }
        self.assigned.notify_one();
    }
}

/// Whether the log has no records, not even damaged ones.
fn holds_nothing(log: &Log) -> bool {
    let ends = log.ends();
    ends.log_start == ends.log_end && log.faulty_ranges().is_empty()
}
