//! Compares the logs on a broker's disks with the metadata, and says which are stray logs and what becomes of each.
//! A starting broker acts on the result, and `ottla log verify` prints it.
use std::collections::{BTreeMap, BTreeSet};

use record::{BrokerId, Offset, TopicId};

use crate::{Image, MissingReplica};

/// The directory that really has each replica that is not in its assigned one. It is `None` if several may have it.
pub type MisplacedLogs = BTreeMap<(TopicId, i32), Option<TopicId>>;

/// A log that was found on disk at startup.
#[derive(Clone, Copy, Debug)]
pub struct FoundLog {
    /// The id of the log directory that contains the log.
    pub directory: TopicId,
    /// Log ids increase, so the newer of two logs has the greater id.
    pub log_id: u64,
    pub topic_id: TopicId,
    pub partition: i32,
    pub log_end: Offset,
    /// Whether this is a future log, which is being copied from another log directory.
    pub is_copy: bool,
}

/// The action that startup takes on a stray log, with the reason.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum StrayAction {
    /// The log is the future log of an interrupted directory move, which will be resumed.
    Copy,
    Deleted(&'static str),
    Kept(&'static str),
    /// The partition has no replica on this broker. Its ISR and its leader epoch decide what happens to the log.
    Reassigned,
}

/// Classifies the logs found on one broker as replicas, future logs or stray logs.
pub struct LogClassifier<'a> {
    image: &'a Image,
    removed: BTreeSet<TopicId>,
    node_id: BrokerId,
    /// The newest log of each partition in each directory. Startup opens only that one.
    newest: BTreeMap<(TopicId, TopicId, i32), FoundLog>,
    misplaced: MisplacedLogs,
}

impl<'a> LogClassifier<'a> {
    /// `logs` lists the logs of all readable log directories.
    pub fn new(image: &'a Image, node_id: BrokerId, logs: impl IntoIterator<Item = FoundLog>) -> Self {
        let mut newest: BTreeMap<_, FoundLog> = BTreeMap::new();
        for log in logs {
            let newer = newest.entry((log.directory, log.topic_id, log.partition)).or_insert(log);
            if log.log_id > newer.log_id {
                *newer = log;
            }
        }
        Self { image, removed: image.removed.iter().collect(), node_id, newest, misplaced: MisplacedLogs::new() }
    }

    pub fn with_misplaced(self, misplaced: MisplacedLogs) -> Self {
        Self { misplaced, ..self }
    }

    /// The directory of a partition's replica: the one in which it was found, or else the assigned one.
    pub fn directory_of(&self, topic_id: TopicId, partition: i32) -> Result<TopicId, MissingReplica> {
        let assigned = self.image.replica_directory(topic_id, partition, self.node_id)?;
        Ok(self.misplaced.get(&(topic_id, partition)).copied().flatten().unwrap_or(TopicId(assigned.0)))
    }

    /// Returns the action for a stray log, or `None` if the log is or may be an assigned replica.
    pub fn fate(&self, log: &FoundLog) -> Option<StrayAction> {
        let newest = self.newest_in(log.directory, log).filter(|newest| newest.log_id != log.log_id);
        let assigned = match self.directory_of(log.topic_id, log.partition) {
            Ok(assigned) => Some(assigned),
            Err(MissingReplica::Topic) if self.removed.contains(&log.topic_id) => {
                return Some(StrayAction::Deleted("its topic is gone"));
            }
            Err(MissingReplica::Replica) if newest.is_none() => return Some(StrayAction::Reassigned),
            Err(unplaced) if newest.is_none() => return Some(StrayAction::Kept(unplaced.reason())),
            Err(_) => None,
        };
        let replica = assigned.and_then(|assigned| self.newest_in(assigned, log));
        let awaits_replica = log.is_copy && assigned.is_some() && replica.is_none();
        if let Some(newest) = newest.filter(|_| !awaits_replica) {
            return Some(fate_of_hidden(log, newest, replica));
        }
        // No decision is made while the replica's assigned directory is offline.
        let replica = replica.filter(|replica| replica.directory != log.directory)?;
        Some(if log.is_copy {
            StrayAction::Copy
        } else if replica.log_end >= log.log_end {
            // A future log is promoted only when complete, so the old log is redundant.
            StrayAction::Deleted("its replica is in another log directory")
        } else {
            StrayAction::Kept("its replica is in another log directory, and ends before this one does")
        })
    }

    fn newest_in(&self, directory: TopicId, log: &FoundLog) -> Option<&FoundLog> {
        self.newest.get(&(directory, log.topic_id, log.partition))
    }
}

/// Returns the action for a log that is superseded by a newer one of the same partition in the same directory.
fn fate_of_hidden(log: &FoundLog, newest: &FoundLog, replica: Option<&FoundLog>) -> StrayAction {
    match replica.filter(|replica| replica.log_end >= log.log_end) {
        // A crash may come before a future log is marked, and the move then begins another beside it.
        Some(replica) if !log.is_copy && newest.is_copy && replica.directory != log.directory => {
            StrayAction::Deleted("its replica is in another log directory")
        }
        // A restarted move has two future logs until the new one is marked on disk.
        Some(replica) if log.is_copy && (replica.directory == newest.directory || newest.is_copy) => {
            StrayAction::Deleted("the copy was restarted")
        }
        Some(_) if log.is_copy => StrayAction::Copy,
        _ => StrayAction::Kept("the partition was created again without it"),
    }
}
