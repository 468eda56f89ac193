//! The logs of partitions that were reassigned away from this broker. If that happened in its absence, a log stays as a
//! stray until the partition has a full ISR in a later leader epoch. A log that may have acknowledged records which the
//! other replicas lack stays for the operator. One with records that are damaged on all of them waits for their repair.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use env::sync::Mutex;
use metadata::damage_report::DamageReport;
use metadata::{Image, Partition as Assignment, PartitionId};
use planted_bugs::planted;
use record::{BrokerId, LeaderEpoch, TopicId};
use storage::Log;

use crate::damage_reports::{has_any_of, id_of};
use crate::partition::{Location, last_record_epoch};
use crate::stray_logs;

pub(crate) const LEADER_MAY_LACK_RECORDS: &str =
    "it is no replica any more, but the partition's leader may lack acknowledged records that it has";

#[derive(Default)]
pub(crate) struct ReassignedLogs {
    /// The strays that wait for their partitions' ISRs.
    waiting: Mutex<BTreeMap<PartitionId, Vec<ReassignedLog>>>,
    /// The former strays that are replicas again, and not yet in sync. If their moves are cancelled, they wait again.
    restored: Mutex<BTreeSet<PartitionId>>,
    /// The offsets that no in-sync replica can read, according to the last heartbeat response.
    lacked: ArcSwap<DamageReport>,
    /// Whether a waiting log is deleted only with a heartbeat response, since `lacked` may be older than the ISR.
    consults_controller: AtomicBool,
}

pub(crate) struct ReassignedLog {
    pub location: Location,
    /// The last leader epoch in which the log is known to have been a prefix of the leader's.
    pub matched_epoch: LeaderEpoch,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Verdict {
    Delete,
    Wait,
    /// Only the operator may delete the log.
    Keep,
}

impl ReassignedLogs {
    /// Deletes the log, or makes it a stray, and returns which.
    pub fn add(&self, log: ReassignedLog, assignment: &Assignment) -> Verdict {
        let verdict = log.settle(assignment, self.awaits_controller(&log));
        if verdict == Verdict::Wait {
            let Location { directory, log: stray } = &log.location;
            directory.keep_stray(stray);
            tracing::info!(
                partition = %stray.name(), directory = %stray.directory().display(),
                "this broker is no replica any more, and keeps the log as a stray until the partition has a full ISR"
            );
            self.waiting.lock().entry((stray.topic_id(), stray.name().partition)).or_default().push(log);
        }
        verdict
    }

    /// Judges the waiting logs of a partition that has changed. If it is assigned to this broker again, the longest
    /// becomes the replica's log, as it would at a start.
    pub fn partition_changed(&self, id: PartitionId, assignment: &Assignment, node: BrokerId) {
        if assignment.isr.contains(&node) {
            self.forget_restored(id);
        }
        let mut waiting = self.waiting.lock();
        let Some(mut logs) = waiting.remove(&id) else { return };
        if assignment.replicas.contains(&node) {
            logs.sort_by_key(|log| log.location.log.ends().log_end);
            let restores = |log: &mut ReassignedLog| {
                log.verdict(assignment) != Verdict::Keep && log.location.directory.restore_stray(&log.location.log)
            };
            self.restored.lock().extend(logs.pop_if(restores).map(|_| id));
        }
        logs.retain(|log| log.settle(assignment, self.awaits_controller(log)) == Verdict::Wait);
        if !logs.is_empty() {
            waiting.insert(id, logs);
        }
    }

    pub fn consult_controller(&self) {
        self.consults_controller.store(true, Ordering::Relaxed);
    }

    fn awaits_controller(&self, log: &ReassignedLog) -> bool {
        self.consults_controller.load(Ordering::Relaxed) && last_record_epoch(&log.location.log).is_some()
    }

    /// Judges all waiting logs after a heartbeat response.
    pub fn judge_all(&self, lacked: DamageReport, newest_image: impl FnOnce() -> Arc<Image>, node: BrokerId) {
        let is_partial = lacked.is_partial;
        self.lacked.store(Arc::new(lacked));

        let mut waiting = self.waiting.lock();
        let image = newest_image();
        waiting.retain(|id, logs| {
            if let Some(assignment) = image.topics.partition(*id).filter(|it| !it.replicas.contains(&node)) {
                logs.retain(|log| {
                    log.settle(assignment, is_partial || self.is_needed(&log.location.log)) == Verdict::Wait
                });
            }
            !logs.is_empty()
        });
    }

    pub fn waiting_logs(&self, id: PartitionId) -> Vec<Arc<Log>> {
        self.waiting.lock().get(&id).into_iter().flatten().map(|it| it.location.log.clone()).collect()
    }

    pub fn lacked(&self) -> Arc<DamageReport> {
        self.lacked.load_full()
    }

    /// Whether the log has records that no in-sync replica can read.
    pub fn is_needed(&self, log: &Log) -> bool {
        has_any_of(log, self.lacked.load().of(id_of(log)))
    }

    /// The health notice about a waiting log that [`Self::is_needed`].
    pub fn notice(&self) -> Option<String> {
        let waiting = self.waiting.lock();
        let log = waiting.values().flatten().map(|it| &it.location.log).find(|log| self.is_needed(log))?;
        Some(format!(
            "the stray log of {} has records that no in-sync replica can read; do not delete it, since they \
             are repaired from it",
            log.name()
        ))
    }

    /// Returns whether the replica's log was a waiting stray, and has not been in sync since.
    pub fn forget_restored(&self, id: PartitionId) -> bool {
        self.restored.lock().remove(&id)
    }

    pub fn forget_topic(&self, topic: TopicId) {
        self.waiting.lock().retain(|id, _| id.0 != topic);
        self.restored.lock().retain(|id| id.0 != topic);
    }
}

impl ReassignedLog {
    /// A log that was found at startup. Its latest epoch has no records if this broker led in it.
    pub fn found(location: Location) -> Self {
        Self { matched_epoch: location.log.latest_epoch().unwrap_or(LeaderEpoch::NONE), location }
    }

    fn verdict(&self, assignment: &Assignment) -> Verdict {
        verdict(&self.location.log, self.matched_epoch, assignment)
    }

    fn settle(&self, assignment: &Assignment, must_stay: bool) -> Verdict {
        let (Location { directory, log }, verdict) = (&self.location, self.verdict(assignment));
        match verdict {
            Verdict::Delete if must_stay => return Verdict::Wait,
            Verdict::Delete => {
                tracing::info!(partition = %log.name(), "a log is deleted: its partition has a full ISR elsewhere");
                drop(directory.delete_log(log));
            }
            Verdict::Keep => stray_logs::keep(directory, log, LEADER_MAY_LACK_RECORDS),
            Verdict::Wait => {}
        }
        verdict
    }
}

fn verdict(log: &Log, matched_epoch: LeaderEpoch, assignment: &Assignment) -> Verdict {
    planted!(DropStrayAtOnce => return Verdict::Delete);
    // The removal of a replica begins a leader epoch. If the log has reached that epoch, the metadata has gone back.
    let may_have_only_copy = |last: LeaderEpoch| {
        let matched = last.max(matched_epoch);
        last >= assignment.leader_epoch || matched > assignment.leader_epoch || matched < assignment.lossy_epoch
    };
    let is_present = |replica| assignment.isr.contains(replica) || assignment.adding.contains(replica);
    if last_record_epoch(log).is_some_and(may_have_only_copy) {
        Verdict::Keep
    } else if assignment.leader.is_some() && assignment.replicas.iter().all(is_present) {
        Verdict::Delete
    } else {
        Verdict::Wait
    }
}

/// Whether the broker has taken part in the change that removes its replica: a reassignment has completed while it was
/// in sync, or was cancelled while it was copying. Then the log is deleted at once, as in Kafka, since the point of
/// either may be to free the disk. A broker that has skipped changes, or is fenced, may have been away.
pub(crate) fn has_witnessed_removal(before: &Image, after: &Image, id: PartitionId, node: BrokerId) -> bool {
    /// A batch may cancel a reassignment and begin the next.
    const CHANGES_MAX: i32 = 2;
    let (Some(old), Some(new)) = (before.topics.partition(id), after.topics.partition(id)) else { return false };
    let is_unfenced = |image: &Image| image.brokers.find(node).is_some_and(|broker| !broker.fenced);
    is_unfenced(before)
        && is_unfenced(after)
        && (old.isr.contains(&node) || old.adding.contains(&node))
        && new.partition_epoch.saturating_sub(old.partition_epoch) <= CHANGES_MAX
}
