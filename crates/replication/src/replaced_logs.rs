//! The damaged logs whose replicas are being copied again. Each stays as a stray beside the new log, and is deleted only
//! once that is in the ISR and can read all that the old one can. The leader may have given up records that the old log has,
//! and then that is kept. A start knows it by its faulty ranges.
use std::collections::BTreeMap;
use std::sync::Arc;

use env::sync::Mutex;
use metadata::{Partition as Assignment, PartitionId};
use record::{BrokerId, LeaderEpoch};
use storage::{Log, LogDir};

use crate::damage_reports::{has_any_of, id_of, unreadable_ranges};
use crate::partition::{Location, last_record_epoch};
use crate::waiting_strays::{Origin, Verdict, WaitingStray};
use crate::{Partition, Replicas, stray_logs};

#[derive(Default)]
pub(crate) struct ReplacedLogs(Mutex<BTreeMap<PartitionId, Vec<ReplacedLog>>>);

#[derive(Clone)]
struct ReplacedLog {
    location: Arc<Location>,
    /// The last leader epoch in which the log is known to have been a prefix of the leader's.
    matched_epoch: LeaderEpoch,
    /// Whether the copy has begun before the broker's start, so that nothing tells what it has fetched.
    is_found_at_start: bool,
}

/// A copy may be damaged in its turn. A replica with this many old logs is not copied once more.
const LOGS_PER_REPLICA_MAX: usize = 3;

impl ReplacedLogs {
    pub fn add(&self, location: Arc<Location>, matched_epoch: LeaderEpoch) {
        self.insert(ReplacedLog { location, matched_epoch, is_found_at_start: false });
    }

    pub fn add_found_at_start(&self, location: Arc<Location>) {
        self.insert(ReplacedLog { location, matched_epoch: LeaderEpoch::NONE, is_found_at_start: true });
    }

    fn insert(&self, old: ReplacedLog) {
        let Location { directory, log } = &*old.location;
        log.mark_read_failure();
        directory.keep_stray(log);

        let id = id_of(log);
        self.0.lock().entry(id).or_default().push(old);
    }

    pub fn contains(&self, log: &Arc<Log>) -> bool {
        self.0.lock().get(&id_of(log)).into_iter().flatten().any(|old| Arc::ptr_eq(&old.location.log, log))
    }

    pub fn has_room_for(&self, id: PartitionId) -> bool {
        self.0.lock().get(&id).is_none_or(|logs| logs.len() < LOGS_PER_REPLICA_MAX)
    }

    pub fn partitions(&self) -> Vec<PartitionId> {
        self.0.lock().keys().copied().collect()
    }

    /// Estimates what the copies that are under way have yet to write to this directory.
    pub fn bytes_to_copy(&self, directory: &LogDir) -> u64 {
        let missing = |old: ReplacedLog| {
            let (topic_id, index) = id_of(&old.location.log);
            Some(old.location.log.size_bytes_from(directory.log(topic_id, index)?.ends().log_end))
        };
        self.all().into_iter().filter_map(missing).sum()
    }

    fn all(&self) -> Vec<ReplacedLog> {
        self.0.lock().values().flatten().cloned().collect()
    }

    fn remove(&self, old: &ReplacedLog) {
        self.0.lock().retain(|_, logs| {
            logs.retain(|it| !Arc::ptr_eq(&it.location, &old.location));
            !logs.is_empty()
        });
    }
}

impl Replicas {
    /// Deletes the replaced logs that are no longer needed.
    pub(crate) fn settle_replaced_logs(&self) {
        let (node, _) = self.node_and_epoch();
        for old in self.replaced.all().into_iter().filter(|_| self.has_applied_metadata()) {
            let Location { directory, log } = &*old.location;
            // The image is read after the replica, so its ISR cannot be one from before that log was created.
            let replica = self.served(id_of(log)).filter(|replica| !Arc::ptr_eq(&replica.log(), log));
            // Retention and DeleteRecords free the old log's space too.
            let start = replica.as_ref().map(|it| it.log().ends().tiered_start.min(log.ends().log_end));
            if let Some(start) = start.filter(|start| *start > log.ends().tiered_start) {
                drop(log.advance_log_start(start));
            }

            let location = Location { directory: directory.clone(), log: log.clone() };
            match self.image().topics.partition(id_of(log)) {
                // The strays of a deleted topic are deleted with it.
                None => {}
                Some(assignment) if !assignment.replicas.contains(&node) => {
                    let stray = WaitingStray::new(location, Origin::MISSED_REASSIGNMENT, old.matched_epoch);
                    self.strays.add(stray, assignment);
                }
                Some(assignment) => {
                    match replica.as_ref().map_or(Verdict::Wait, |it| old.verdict(it, assignment, node)) {
                        // A confirmation looks for the given-up records in the old log.
                        Verdict::Delete if replica.is_some_and(|it| old.may_be_given_up_in(&it.log())) => {
                            self.strays
                                .add(WaitingStray::new(location, Origin::Duplicate, old.matched_epoch), assignment);
                        }
                        Verdict::Delete => {
                            tracing::info!(partition = %log.name(), "a damaged log is deleted: its copy is complete");
                            drop(directory.delete_log(log));
                        }
                        Verdict::Keep => self.strays.keep(&old.location, old.matched_epoch, assignment),
                        Verdict::Wait => continue,
                    }
                }
            }
            self.replaced.remove(&old);
        }
    }
}

impl ReplacedLog {
    fn verdict(&self, replica: &Partition, assignment: &Assignment, node: BrokerId) -> Verdict {
        let old = &self.location.log;
        let new = replica.log();
        let old_end = old.ends().log_end;
        let ends = new.ends();

        let is_in_sync = assignment.leader.is_some() && assignment.isr.contains(&node) && !replica.is_offline();
        let is_durable = new.is_recorded() && ends.durable_end >= old_end.min(ends.log_end);
        if !is_in_sync || !is_durable || has_any_of(old, &unreadable_ranges(&new)) {
            return Verdict::Wait;
        }
        if self.may_have_restored_batches(&new) {
            return Verdict::Keep;
        }
        if ends.log_end >= old_end && !stray_logs::has_other_records(old, &new) {
            return Verdict::Delete;
        }

        // The old log has a tail that the leader lacks. It was never acknowledged, unless an election has lost records.
        let Some(last) = last_record_epoch(old) else { return Verdict::Delete };
        if !(assignment.lossy_epoch..=assignment.leader_epoch).contains(&last.max(self.matched_epoch)) {
            Verdict::Keep
        } else if ends.log_end < old.high_watermark_learned() {
            Verdict::Wait
        } else {
            Verdict::Delete
        }
    }

    fn may_be_given_up_in(&self, new: &Log) -> bool {
        self.is_found_at_start || new.has_got_given_up_batches()
    }

    /// Whether the log may have restored batches that the leader has given up. While its transactions are in doubt, those
    /// may be markers or lie in a file that it has refused, and a confirmation would find neither.
    fn may_have_restored_batches(&self, new: &Log) -> bool {
        let old = &self.location.log;
        let is_in_doubt = old.may_hide_markers_from(old.ends().log_start);

        // The copy of a tiered log skips what the leader has uploaded, which may be given-up batches too.
        let has_skipped = new.is_tiered() && new.ends().log_start > old.ends().log_start;

        // An unknown end is the ordinary cause of such a copy, so a mere possibility does not keep that log.
        let is_possible = (self.is_found_at_start || has_skipped) && !old.has_unknown_end();
        is_in_doubt && (new.has_got_given_up_batches() || is_possible)
    }
}
