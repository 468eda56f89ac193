//! Tells the controller in each heartbeat which offsets this broker's replicas cannot read, and learns from the response
//! which ones no in-sync replica can read. Nothing here waits for a disk.
use std::ops::Range;
use std::sync::Arc;

use metadata::PartitionId;
use metadata::damage_report::{DamageReport, UNKNOWN_END, covers, intersection};
use record::{LeaderEpoch, Offset};
use storage::Log;

use crate::leader::lacks_replica;
use crate::{Partition, Replicas};

impl Replicas {
    /// The report for the next heartbeat. Its response must be passed to [`Self::damage_reported`].
    pub fn damage_report(&self) -> DamageReport {
        self.fetchers.unreported().begin_report();
        let mut report = DamageReport::default();
        for partition in self.damaged() {
            report.insert(id_of(&partition.log()), unreadable_ranges(&partition.log()));
        }

        // Until a new log has fetched, its leader may take it to be as long as the one that it replaces.
        let (node, _) = self.node_and_epoch();
        let has_yet_to_fetch = |partition: Arc<Partition>| {
            let (leader, _) = partition.leader(node);
            leader.is_some_and(|leader| leader != node) && partition.matched_epoch() == LeaderEpoch::NONE
        };
        for id in self.replaced.partitions() {
            if self.served(id).is_some_and(has_yet_to_fetch) {
                report.insert(id, Vec::from([Offset::ZERO..UNKNOWN_END]));
            }
        }
        report
    }

    /// `lacked` has the offsets that no in-sync replica can read.
    pub fn damage_reported(&self, lacked: DamageReport) {
        self.fetchers.unreported().end_report();
        self.strays.set_lacked(lacked);
        self.settle_replaced_logs();
    }

    /// Returns when a follower waits for the next report.
    pub async fn until_damage_report_is_due(&self) {
        self.fetchers.unreported().added().await;
    }

    /// Names a replica that lacks records which another may have. It is not in sync, even if the ISR still lists it.
    pub fn damaged_replica_notice(&self) -> Option<String> {
        let image = self.image();
        let is_under_replicated =
            |it: &Partition| image.topics.partition(id_of(&it.log())).is_some_and(|it| lacks_replica(it));
        let partition =
            self.damaged().into_iter().find(|it| self.lacks_more_than_isr(it) || is_under_replicated(it))?;
        Some(format!("its replica of {} is damaged, and not repaired yet", partition.name()))
    }

    pub(crate) fn lacks_more_than_isr(&self, partition: &Partition) -> bool {
        let log = partition.log();
        let id = id_of(&log);
        self.image().topics.partition(id).is_some_and(|it| it.replicas.len() > 1)
            && !covers(self.strays.lacked().of(id), &unreadable_ranges(&log))
    }

    /// The replicas with faulty ranges or lasting read failures. It costs nothing for intact ones.
    pub(crate) fn damaged(&self) -> Vec<Arc<Partition>> {
        let logs = self.directories().online().flat_map(storage::LogDir::logs_with_unreadable_records);
        logs.filter_map(|log| self.served(id_of(&log)).filter(|partition| Arc::ptr_eq(&partition.log(), &log)))
            .collect()
    }

    pub(crate) fn served(&self, (topic_id, index): PartitionId) -> Option<Arc<Partition>> {
        self.partition(&self.image().topics.by_id(topic_id)?.name, index).filter(|it| it.topic_id() == topic_id)
    }
}

pub(crate) fn id_of(log: &Log) -> PartitionId {
    (log.topic_id(), log.name().partition)
}

/// The faulty ranges, and the offset of a lasting read failure, in order.
pub(crate) fn unreadable_ranges(log: &Log) -> Vec<Range<Offset>> {
    let mut ranges = log.faulty_ranges();
    if let Some((offset, _)) = log.lasting_read_failure()
        && !ranges.iter().any(|range| range.contains(&offset))
    {
        ranges.insert(ranges.partition_point(|range| range.start < offset), offset..offset.next());
    }
    ranges
}

/// Whether the log may be able to read any of these offsets.
pub(crate) fn has_any_of(log: &Log, ranges: &[Range<Offset>]) -> bool {
    let ends = log.ends();
    let stored = ends.log_start..ends.log_end;
    !covers(&log.faulty_ranges(), &intersection(ranges, std::slice::from_ref(&stored)))
}
