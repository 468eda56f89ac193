//! The damaged logs whose replicas are being copied again. Each stays as a stray beside the new log until that is in the ISR,
//! and then until it has confirmed the old log's records. A start knows it by its faulty ranges.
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
}

/// A copy may be damaged in its turn. A replica with this many old logs is not copied once more.
const LOGS_PER_REPLICA_MAX: usize = 3;

impl ReplacedLogs {
    pub fn add(&self, location: Arc<Location>, matched_epoch: LeaderEpoch) {
        let Location { directory, log } = &*location;
        log.mark_read_failure();

        // Health would report a stray that is not on this list.
        let (id, mut replaced) = (id_of(log), self.0.lock());
        directory.keep_stray(log);
        replaced.entry(id).or_default().push(ReplacedLog { location, matched_epoch });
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
    /// Hands the replaced logs whose copies are complete to the `waiting_strays`.
    pub(crate) fn settle_replaced_logs(&self) {
        for old in self.replaced.all().into_iter().filter(|_| self.has_applied_metadata()) {
            if self.settle_replaced_log(&old) {
                self.replaced.remove(&old);
            }
        }
    }

    /// Returns false if the log must go on waiting for its copy.
    fn settle_replaced_log(&self, old: &ReplacedLog) -> bool {
        let (node, _) = self.node_and_epoch();
        let log = &old.location.log;

        // The image is read after the replica, so its ISR cannot be one from before that log was created.
        let replica = self.served(id_of(log)).filter(|replica| !Arc::ptr_eq(&replica.log(), log));
        let image = self.image();

        // Retention and DeleteRecords free the old log's space too.
        let start = replica.as_ref().map(|it| it.log().ends().tiered_start.min(log.ends().log_end));
        if let Some(start) = start.filter(|start| *start > log.ends().tiered_start) {
            drop(log.advance_log_start(start));
        }

        // The strays of a deleted topic are deleted with it.
        let Some(assignment) = image.topics.partition(id_of(log)) else { return true };
        let stray = |origin| WaitingStray::new((*old.location).clone(), origin, old.matched_epoch);
        if !assignment.replicas.contains(&node) {
            self.strays.add(stray(Origin::MISSED_REASSIGNMENT), assignment);
            return true;
        }

        match replica.map_or(Verdict::Wait, |replica| old.verdict(&replica, assignment, node)) {
            Verdict::Delete => self.strays.add(stray(Origin::Duplicate), assignment),
            Verdict::Keep => self.strays.keep(&old.location, old.matched_epoch, assignment),
            Verdict::Wait => return false,
        }
        true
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
}
