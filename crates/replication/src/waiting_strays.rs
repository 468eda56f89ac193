//! The strays that go by themselves: the logs of partitions that were reassigned away from this broker, and what moves
//! between log directories leave behind. Each is deleted once a `confirmation` has found its records on the replicas,
//! and repairs may read it until then. A log that may have acknowledged records which they lack stays for the operator.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use env::sync::Mutex;
use metadata::damage_report::DamageReport;
use metadata::{Image, Partition as Assignment, PartitionId};
use planted_bugs::planted;
use record::{BrokerId, LeaderEpoch, TopicId};
use storage::{KeptStray, Log, LogDir};
use tokio::sync::Notify;

use crate::confirmation::{Confirmation, Confirmers};
use crate::damage_reports::{has_any_of, id_of};
use crate::partition::{Location, last_record_epoch};
use crate::stray_logs;

pub(crate) const LEADER_MAY_LACK_RECORDS: &str =
    "it is no replica any more, but the partition's leader may lack acknowledged records that it has";

pub(crate) struct WaitingStrays {
    node: BrokerId,
    waiting: Mutex<BTreeMap<PartitionId, Vec<WaitingStray>>>,
    /// The strays that the metadata has shown to be of its own history, whether they wait or are kept.
    repair_sources: Mutex<Vec<Weak<Log>>>,
    /// The former strays that are replicas again, and not yet in sync. If their moves are cancelled, they wait again.
    restored: Mutex<BTreeSet<PartitionId>>,
    /// The offsets that no in-sync replica can read, according to the last heartbeat response.
    lacked: ArcSwap<DamageReport>,
    changed: Notify,
}

pub(crate) struct WaitingStray {
    location: Location,
    origin: Origin,
    /// The last leader epoch in which the log is known to have been a prefix of the leader's.
    matched_epoch: LeaderEpoch,
    confirmation: Arc<Confirmation>,
    /// Unlike the copy of an abandoned move, such a log has no mark on the disk.
    is_source_of_move: bool,
}

/// Why a log is no longer needed.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Origin {
    /// Another log of this broker is the replica. This one is the copy of an abandoned move between log directories, the
    /// source of a completed one, or a damaged log that was copied again.
    Duplicate,
    /// The operator has created the file `drop-strays`.
    Dropped,
    /// A reassignment has removed the replica, and may have added another. See [`has_witnessed_removal`].
    Reassignment { is_witnessed: bool, added: Option<BrokerId> },
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Verdict {
    Delete,
    Wait,
    /// Only the operator may delete the log.
    Keep,
}

impl Origin {
    pub const MISSED_REASSIGNMENT: Self = Self::Reassignment { is_witnessed: false, added: None };
}

impl WaitingStrays {
    pub fn new(node: BrokerId) -> Self {
        Self {
            node,
            waiting: Mutex::default(),
            repair_sources: Mutex::default(),
            restored: Mutex::default(),
            lacked: ArcSwap::default(),
            changed: Notify::new(),
        }
    }

    /// Makes the log a stray, unless it can be deleted at once.
    pub fn add(&self, log: WaitingStray, assignment: &Assignment) {
        if self.settle(&log, assignment) == Verdict::Wait {
            self.insert(log);
        }
    }

    /// Takes a log of a replica that is in another log directory.
    pub fn add_duplicate(&self, location: Location, matched_epoch: LeaderEpoch) {
        let Location { directory, log } = &location;
        if last_record_epoch(log).is_none() {
            return drop(directory.delete_log(log));
        }
        // The mark is not awaited: without it a restart resumes the move.
        drop(directory.abandon_copy(log));
        self.insert(WaitingStray::new(location, Origin::Duplicate, matched_epoch));
    }

    /// Takes the old log of a completed move between log directories, whose files an operator may have put back. An intact
    /// copy has all that it can read.
    pub fn add_source_of_move(&self, location: Location, copy: &Log, matched_epoch: LeaderEpoch) {
        let stray = WaitingStray::new(location, Origin::Duplicate, matched_epoch);
        if copy.faulty_ranges().is_empty() {
            stray.confirmation.advance(stray.location.log.ends().log_end, self.node);
        }
        self.insert(WaitingStray { is_source_of_move: true, ..stray });
    }

    fn insert(&self, stray: WaitingStray) {
        let Location { directory, log } = &stray.location;
        tracing::info!(
            partition = %log.name(), directory = %log.directory().display(),
            "this log is no replica, and stays as a stray until the replicas have confirmed its records"
        );

        if stray.origin != Origin::Dropped {
            self.add_repair_source(log);
        }
        let mut waiting = self.waiting.lock();
        directory.keep_stray(log);
        waiting.entry(id_of(log)).or_default().push(stray);
        self.changed.notify_one();
    }

    /// Judges the waiting logs of a partition that has changed. If it is assigned to this broker again, the longest
    /// former replica becomes the replica's log, as it would at a start.
    pub fn partition_changed(&self, id: PartitionId, assignment: &Assignment, is_served: impl FnOnce() -> bool) {
        if assignment.isr.contains(&self.node) {
            self.forget_restored(id);
        }
        if !self.waiting.lock().contains_key(&id) {
            return;
        }

        let needs_log = assignment.replicas.contains(&self.node) && !is_served();
        let mut waiting = self.waiting.lock();
        let Some(mut logs) = waiting.remove(&id) else { return };
        if needs_log {
            let was_replica = |log: &WaitingStray| matches!(log.origin, Origin::Reassignment { .. });
            logs.sort_by_key(|log| (was_replica(log), log.location.log.ends().log_end));
            let restores = |log: &mut WaitingStray| {
                was_replica(log)
                    && log.verdict(assignment, self.node) != Verdict::Keep
                    && log.location.directory.restore_stray(&log.location.log)
            };
            self.restored.lock().extend(logs.pop_if(restores).map(|_| id));
        }
        logs.retain(|log| self.settle(log, assignment) == Verdict::Wait);
        if !logs.is_empty() {
            waiting.insert(id, logs);
            self.changed.notify_one();
        }
    }

    /// Deletes the logs that are confirmed. Returns the confirmations of those that wait for nothing else.
    pub fn settle_all(&self, newest_image: impl FnOnce() -> Arc<Image>) -> Vec<Arc<Confirmation>> {
        self.repair_sources.lock().retain(|log| log.strong_count() > 0);

        let mut pending = Vec::new();
        let mut waiting = self.waiting.lock();
        let image = newest_image();
        waiting.retain(|id, logs| {
            if let Some(assignment) = image.topics.partition(*id) {
                logs.retain(|log| self.settle(log, assignment) == Verdict::Wait);
                let due = logs.iter().filter(|log| log.verdict(assignment, self.node) == Verdict::Delete);
                pending.extend(due.map(|log| log.confirmation.clone()).filter(|it| !it.is_complete()));
            }
            !logs.is_empty()
        });
        pending
    }

    fn settle(&self, stray: &WaitingStray, assignment: &Assignment) -> Verdict {
        let Location { directory, log } = &stray.location;
        let verdict = self.final_verdict(stray, assignment);
        if stray.confirmation.has_diverged() {
            self.repair_sources.lock().retain(|source| source.as_ptr() != Arc::as_ptr(log));
        }

        match verdict {
            Verdict::Delete => {
                tracing::info!(partition = %log.name(), "a log is deleted: the replicas have its records");
                drop(directory.delete_log(log));
            }
            Verdict::Keep => self.keep(&stray.location, stray.matched_epoch, assignment),
            Verdict::Wait => {}
        }
        verdict
    }

    /// Leaves a log to the operator, so that no later start lets it go by itself.
    pub fn keep(&self, Location { directory, log }: &Location, matched_epoch: LeaderEpoch, assignment: &Assignment) {
        if precedes_lossy_epoch(log, matched_epoch, assignment) {
            self.add_repair_source(log);
        }
        stray_logs::keep(directory, log, LEADER_MAY_LACK_RECORDS);
        directory.add_kept_stray(log.log_id(), KeptStray { is_repair_source: self.is_repair_source(log) });
    }

    fn final_verdict(&self, stray: &WaitingStray, assignment: &Assignment) -> Verdict {
        planted!(DropStrayAtOnce => return Verdict::Delete);
        let is_complete = stray.confirmation.is_complete();
        match stray.verdict(assignment, self.node) {
            _ if stray.confirmation.has_only_copy() && stray.origin != Origin::Dropped => Verdict::Keep,
            Verdict::Delete if !is_complete || self.is_needed(&stray.location.log) => Verdict::Wait,
            verdict => verdict,
        }
    }

    /// Returns when [`Self::settle_all`] may have something new to do.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    pub fn add_repair_source(&self, log: &Arc<Log>) {
        self.repair_sources.lock().push(Arc::downgrade(log));
    }

    pub fn is_repair_source(&self, log: &Arc<Log>) -> bool {
        self.repair_sources.lock().iter().any(|it| it.as_ptr() == Arc::as_ptr(log))
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.lock().is_empty()
    }

    pub fn contains(&self, log: &Arc<Log>) -> bool {
        self.waiting.lock().get(&id_of(log)).into_iter().flatten().any(|it| Arc::ptr_eq(&it.location.log, log))
    }

    /// Whether this directory has the source of a move that only waits to be searched for restored files.
    pub fn is_about_to_delete(&self, id: PartitionId, directory: &LogDir) -> bool {
        self.waiting.lock().get(&id).into_iter().flatten().any(|it| {
            it.is_source_of_move
                && it.location.directory.id() == directory.id()
                && it.confirmation.unconfirmed().is_empty()
                && !self.is_needed(&it.location.log)
        })
    }

    /// Counts the logs of removed replicas that wait for no ISR, but only for their confirmation.
    pub fn unconfirmed_count(&self) -> u64 {
        let is_witnessed = |it: &&WaitingStray| matches!(it.origin, Origin::Reassignment { is_witnessed: true, .. });
        self.waiting.lock().values().flatten().filter(is_witnessed).count() as u64
    }

    pub fn lacked(&self) -> Arc<DamageReport> {
        self.lacked.load_full()
    }

    pub fn set_lacked(&self, lacked: DamageReport) {
        self.lacked.store(Arc::new(lacked));
    }

    /// Whether the log has records that no in-sync replica can read.
    fn is_needed(&self, log: &Log) -> bool {
        has_any_of(log, self.lacked.load().of(id_of(log)))
    }

    /// The health notice about a log that [`Self::is_needed`], or whose confirmation keeps failing.
    pub fn notice(&self) -> Option<String> {
        let waiting = self.waiting.lock();
        let Some(needed) = waiting.values().flatten().find(|it| self.is_needed(&it.location.log)) else {
            return waiting.values().flatten().find_map(|it| it.confirmation.notice());
        };
        Some(format!(
            "the stray log of {} has records that no in-sync replica can read; do not delete it, since it goes by itself \
             once they are repaired",
            needed.location.log.name()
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

impl WaitingStray {
    pub fn new(location: Location, origin: Origin, matched_epoch: LeaderEpoch) -> Self {
        let confirmers = match origin {
            Origin::Duplicate => Confirmers::LocalReplica,
            Origin::Dropped => Confirmers::Isr,
            Origin::Reassignment { added, .. } => added.map_or(Confirmers::Isr, Confirmers::IsrWithAdded),
        };
        let confirmation = Confirmation::of_log(&location, confirmers);
        Self { confirmation, location, origin, matched_epoch, is_source_of_move: false }
    }

    /// A log that was found at startup. Its latest epoch has no records if this broker led in it.
    pub fn found(location: Location, origin: Origin) -> Self {
        let matched_epoch = location.log.latest_epoch().unwrap_or(LeaderEpoch::NONE);
        Self::new(location, origin, matched_epoch)
    }

    /// What the metadata allows. A deletion also needs the confirmation.
    pub fn verdict(&self, assignment: &Assignment, node: BrokerId) -> Verdict {
        let is_witnessed = match self.origin {
            Origin::Duplicate if assignment.replicas.contains(&node) => return Verdict::Delete,
            Origin::Duplicate => false,
            Origin::Dropped if assignment.leader.is_some() => return Verdict::Delete,
            Origin::Dropped => return Verdict::Wait,
            Origin::Reassignment { is_witnessed, .. } => is_witnessed,
        };

        let may_have_only_copy = |last: LeaderEpoch| {
            // The removal of a replica begins a leader epoch. If the log has reached it, the metadata has gone back.
            let has_gone_back = last >= assignment.leader_epoch && !is_witnessed;
            has_gone_back || !(assignment.lossy_epoch..=assignment.leader_epoch).contains(&last.max(self.matched_epoch))
        };
        let is_present = |replica| assignment.isr.contains(replica) || assignment.adding.contains(replica);
        if last_record_epoch(&self.location.log).is_some_and(may_have_only_copy) {
            Verdict::Keep
        } else if assignment.leader.is_some() && (is_witnessed || assignment.replicas.iter().all(is_present)) {
            Verdict::Delete
        } else {
            Verdict::Wait
        }
    }
}

/// Whether an election since the log's last leader epoch may have lost records. Such a log is kept, but its leader
/// epochs still tell which of its records the replicas share.
pub(crate) fn precedes_lossy_epoch(log: &Log, matched_epoch: LeaderEpoch, assignment: &Assignment) -> bool {
    log.latest_epoch().is_some_and(|latest| latest.max(matched_epoch) < assignment.lossy_epoch)
}

/// Whether the broker has taken part in the change that removes its replica: a reassignment has completed while it was
/// in sync, or was cancelled while it was copying. Then the log does not wait for a full ISR, since the point of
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
