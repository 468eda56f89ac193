//! Handles stray logs: logs found at startup that the metadata does not assign to this broker or directory. Such a log
//! is deleted only if its topic is known to be deleted, if it is the leftover of a completed move, or by the rule of
//! `reassigned_logs`. Any other is kept for the administrator, like Kafka's `-stray` directories, since the metadata may
//! be an older copy or another cluster's.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use metadata::{Image, MissingReplica};
use record::{BrokerId, Offset, TopicId};
use storage::{Log, LogDir, LogDirs};

use crate::misplaced_logs::MisplacedLogs;
use crate::partition::{Location, last_record_epoch};
use crate::reassigned_logs::{ReassignedLog, ReassignedLogs, Verdict};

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

    /// The directory of a partition's replica: the one in which it was found, or else the assigned one.
    fn directory_of(&self, topic_id: TopicId, partition: i32) -> Result<TopicId, MissingReplica> {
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
        if let Some(newest) = newest {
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
    match replica.filter(|replica| log.is_copy && replica.log_end >= log.log_end) {
        // A restarted move has two future logs until the new one is marked on disk.
        Some(replica) if replica.directory == newest.directory || newest.is_copy => {
            StrayAction::Deleted("the copy was restarted")
        }
        Some(_) => StrayAction::Copy,
        None => StrayAction::Kept("the partition was created again without it"),
    }
}

/// Keeps or deletes all stray logs, and returns the future logs of interrupted directory moves. Without `reassigned`,
/// the logs of partitions that are on other brokers are kept too.
pub(crate) fn settle(
    image: &Image,
    node_id: BrokerId,
    directories: &LogDirs,
    reassigned: Option<&ReassignedLogs>,
    misplaced: MisplacedLogs,
) -> Vec<Location> {
    let logs_of = |directory: &LogDir| [directory.strays(), directory.logs()].concat();
    let logs_by_directory: Vec<(&LogDir, Vec<Arc<Log>>)> =
        directories.online().map(|directory| (directory, logs_of(directory))).collect();
    let mut counts: BTreeMap<(TopicId, i32), usize> = BTreeMap::new();
    for log in logs_by_directory.iter().flat_map(|(_, logs)| logs) {
        *counts.entry((log.topic_id(), log.name().partition)).or_default() += 1;
    }
    // The future log mark is read from disk only for partitions with several logs, to keep startup fast.
    let is_alone = |log: &Log| counts[&(log.topic_id(), log.name().partition)] == 1;
    let mut all = Vec::new();
    for (directory, logs) in logs_by_directory {
        let with_facts = |log: Arc<Log>| (found(directory, &log, !is_alone(&log) && directory.is_copy(&log)), log);
        all.push((directory, logs.into_iter().map(with_facts).collect::<Vec<_>>()));
    }
    let facts = all.iter().flat_map(|(_, logs)| logs.iter().map(|(found, _)| *found));
    let judge = LogClassifier { misplaced, ..LogClassifier::new(image, node_id, facts) };
    let mut interrupted_moves = Vec::new();
    for (directory, logs) in all {
        let drops = directory.is_to_drop_strays();
        let (kept_before, mut kept) = (read_kept(directory), BTreeSet::new());
        for (found, log) in logs {
            let fate = match judge.fate(&found) {
                Some(StrayAction::Deleted(_)) if !found.is_copy && diverges_from_replica(&judge, directories, &log) => {
                    Some(StrayAction::Kept("its replica is in another log directory, and has other records"))
                }
                fate => fate,
            };
            let reason = match fate {
                None => continue,
                Some(StrayAction::Copy) => {
                    interrupted_moves.push(Location { directory: directory.clone(), log });
                    continue;
                }
                Some(StrayAction::Kept(reason)) if !drops => {
                    keep(directory, &log, reason);
                    kept.insert(found.log_id);
                    continue;
                }
                Some(StrayAction::Reassigned) if !drops => {
                    let is_new = kept_before.as_ref().is_some_and(|kept| !kept.contains(&found.log_id));
                    let location = Location { directory: directory.clone(), log };
                    if settle_reassigned(image, location, reassigned.filter(|_| is_new)) == Verdict::Keep {
                        kept.insert(found.log_id);
                    }
                    continue;
                }
                Some(StrayAction::Reassigned) => MissingReplica::Replica.reason(),
                Some(StrayAction::Deleted(reason) | StrayAction::Kept(reason)) => reason,
            };
            tracing::info!(partition = %log.name(), topic_id = %log.topic_id(), "a stray log is deleted: {reason}");
            // The deletion is not awaited: after a crash the next startup makes the same decision.
            drop(directory.delete_log(&log));
        }
        if kept_before.as_ref() != Some(&kept)
            && let Err(error) = directory.write_kept_strays(&kept)
        {
            tracing::error!(directory = %directory.path().display(), %error, "the file kept-strays cannot be written");
        }
        if drops {
            directory.has_dropped_strays();
        }
    }
    interrupted_moves
}

/// The ids of the logs that an earlier start has kept. If they cannot be read, any log may be among them.
fn read_kept(directory: &LogDir) -> Option<BTreeSet<u64>> {
    let warn = |error: &std::io::Error| {
        tracing::warn!(
            directory = %directory.path().display(), %error,
            "the file kept-strays cannot be read, so all stray logs of this directory are kept"
        );
    };
    directory.read_kept_strays().inspect_err(warn).ok()
}

fn settle_reassigned(image: &Image, location: Location, reassigned: Option<&ReassignedLogs>) -> Verdict {
    let assignment = image.topics.partition((location.log.topic_id(), location.log.name().partition));
    if let Some((reassigned, assignment)) = reassigned.zip(assignment) {
        return reassigned.add(ReassignedLog::found(location), assignment);
    }
    let reason = "the partition has no replica on this broker, and its replicas may lack records of this log";
    keep(&location.directory, &location.log, reason);
    Verdict::Keep
}

/// Keeps the log on disk as a stray log, and logs an error for the administrator.
pub(crate) fn keep(directory: &LogDir, log: &Log, reason: &str) {
    directory.keep_stray(log);
    let ends = log.ends();
    tracing::error!(
        partition = %log.name(), topic_id = %log.topic_id(), directory = %log.directory().display(),
        log_start = ends.log_start.0, log_end = ends.log_end.0,
        "a stray log is kept and not served: {reason}. `ottla log dump` reads it, and a start with metadata that counts it \
         as the replica serves it again; to delete it, make a file named drop-strays in the log directory and start again"
    );
}

/// Whether the local replica has a different leader epoch at this log's last offset. That happens if the replica was
/// refetched from a leader that lacked this log's records.
fn diverges_from_replica(judge: &LogClassifier<'_>, directories: &LogDirs, log: &Log) -> bool {
    let (topic_id, index) = (log.topic_id(), log.name().partition);
    let replica = judge.directory_of(topic_id, index).ok().and_then(|id| directories.by_id(id)?.log(topic_id, index));
    replica.is_some_and(|replica| has_other_records(log, &replica))
}

/// Whether the last record of `log` has another leader epoch in `longer`.
pub(crate) fn has_other_records(log: &Log, longer: &Log) -> bool {
    let last = Offset(log.ends().log_end.0 - 1);
    last_record_epoch(log)
        .is_some_and(|epoch| last >= longer.ends().tiered_start && longer.epoch_at(last) != Some(epoch))
}

fn found(directory: &LogDir, log: &Log, is_copy: bool) -> FoundLog {
    FoundLog {
        directory: directory.id(),
        log_id: log.log_id(),
        topic_id: log.topic_id(),
        partition: log.name().partition,
        log_end: log.ends().log_end,
        is_copy,
    }
}
