//! Handles stray logs: logs found at startup that the metadata does not assign to this broker or directory. Such a log
//! is deleted only if its topic is known to be deleted, if it is the leftover of a completed move, or by the rule of
//! `reassigned_logs`. Any other is kept for the administrator, like Kafka's `-stray` directories, since the metadata may
//! be an older copy or another cluster's.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use metadata::log_classifier::{FoundLog, LogClassifier, MisplacedLogs, StrayAction};
use metadata::{Image, MissingReplica};
use record::{BrokerId, LeaderEpoch, Offset, TopicId};
use storage::{Log, LogDir, LogDirs};

use crate::damage_reports::has_any_of;
use crate::partition::{Location, last_record_epoch};
use crate::reassigned_logs::{ReassignedLog, ReassignedLogs, Verdict};
use crate::replaced_logs::ReplacedLogs;

/// Keeps or deletes all stray logs, and returns the future logs of interrupted directory moves. Without `reassigned`,
/// the logs of partitions that are on other brokers are kept too.
pub(crate) fn settle(
    image: &Image,
    node_id: BrokerId,
    directories: &LogDirs,
    reassigned: Option<&ReassignedLogs>,
    replaced: &ReplacedLogs,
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
    let judge = LogClassifier::new(image, node_id, facts).with_misplaced(misplaced);
    let mut interrupted_moves = Vec::new();
    for (directory, logs) in all {
        let drops = directory.is_to_drop_strays();
        let (kept_before, mut kept) = (read_kept(directory), BTreeSet::new());
        for (found, log) in logs {
            let is_new = kept_before.as_ref().is_some_and(|kept| !kept.contains(&found.log_id));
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
                Some(StrayAction::Kept(_))
                    if is_new && reassigned.is_some() && is_replaced(&judge, directory, &log) =>
                {
                    replaced.add(Arc::new(Location { directory: directory.clone(), log }), LeaderEpoch::NONE);
                    continue;
                }
                Some(StrayAction::Kept(reason)) if !drops => {
                    keep(directory, &log, reason);
                    kept.insert(found.log_id);
                    continue;
                }
                Some(StrayAction::Reassigned) if !drops => {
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

/// Whether this is a damaged log whose replica has a newer log beside it.
fn is_replaced(judge: &LogClassifier<'_>, directory: &LogDir, log: &Log) -> bool {
    let index = log.name().partition;
    !log.faulty_ranges().is_empty()
        && judge.directory_of(log.topic_id(), index).is_ok()
        && directory.log(log.topic_id(), index).is_some_and(|newer| newer.log_id() > log.log_id())
}

/// Whether the local replica has a different leader epoch at this log's last offset. That happens if the replica was
/// refetched from a leader that lacked this log's records. A replica that cannot read some of them counts too.
fn diverges_from_replica(judge: &LogClassifier<'_>, directories: &LogDirs, log: &Log) -> bool {
    let (topic_id, index) = (log.topic_id(), log.name().partition);
    let replica = judge.directory_of(topic_id, index).ok().and_then(|id| directories.by_id(id)?.log(topic_id, index));
    replica.is_some_and(|replica| has_other_records(log, &replica) || has_any_of(log, &replica.faulty_ranges()))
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
