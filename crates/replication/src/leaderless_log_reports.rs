//! Describes this broker's logs of leaderless partitions, so that the controller can compare the replicas and elect the
//! most complete one. These log reports are sent with broker heartbeats.
use metadata::replica_log_comparison::{EPOCHS_MAX, LogReport, REPORTS_MAX, ReplicaLog};
use metadata::{Partition as Assignment, PartitionId, Update, directory_id};
use protocol::Uuid;
use record::{BrokerId, Offset, TopicId};

use crate::bucket_election::Report;
use crate::topic_config::TopicConfigs;
use crate::{Partition, Replicas};

impl Replicas {
    /// Returns the log reports for one heartbeat, starting after the partition `after`.
    pub fn log_reports(&self, after: Option<PartitionId>) -> Vec<LogReport> {
        let (image, (node, _)) = (self.image(), self.node_and_epoch());
        let mut configs = TopicConfigs::new(&image, node, self.broker_configs());
        let report = |id: PartitionId| {
            let assignment = image.topics.partition(id)?;
            let assigned = assignment.directory_of(node)?;
            let topic = &image.topics.by_id(id.0)?.name;
            let replica = self.partition(topic, id.1).filter(|replica| replica.topic_id() == id.0);
            if replica.as_ref().is_some_and(|replica| replica.leader(node) != (None, assignment.leader_epoch)) {
                // The metadata update is still being applied, so the log may change. The next heartbeat reports it.
                return None;
            }
            // Records that a link has removed must not decide an election. It does not wait for a truncation that fails.
            if let Some(stale) =
                replica.as_ref().filter(|it| !it.is_offline() && it.log().missed_truncation().is_some())
            {
                self.missed_truncations.push(stale);
                let unknown = LogReport { partition: id, leader_epoch: assignment.leader_epoch, log: None };
                return stale.has_failed_truncation().then_some(unknown);
            }
            let log =
                match (self.report_after_bucket(&image, &mut configs, topic, assignment, replica.as_ref()), replica) {
                    (Report::Log, Some(replica)) => describe(&replica, assignment),
                    (Report::Log, None) => self.describe_missing(id, assigned),
                    (Report::Unknown, _) => None,
                    (Report::Withheld, _) => return None,
                };
            Some(LogReport { partition: id, leader_epoch: assignment.leader_epoch, log })
        };
        image.topics.leaderless_after(after).filter_map(report).take(REPORTS_MAX).collect()
    }

    /// How many of this broker's replicas have no leader.
    pub fn leaderless_count(&self) -> usize {
        let (image, (node, _)) = (self.image(), self.node_and_epoch());
        image
            .topics
            .leaderless()
            .filter(|id| image.topics.partition(*id).is_some_and(|it| awaits_leader(it, node)))
            .count()
    }

    /// Whether the update has changed a leaderless partition with a replica on this broker, so that a log report is
    /// due.
    pub fn has_new_reports(&self, Update { image, delta }: &Update) -> bool {
        let (node, _) = self.node_and_epoch();
        delta.partitions.iter().any(|id| image.topics.partition(*id).is_some_and(|it| awaits_leader(it, node)))
    }

    /// Reports a replica without a log as empty, unless its log may be in an offline directory or is not loaded yet.
    pub(crate) fn describe_missing(&self, (topic, index): PartitionId, assigned: Uuid) -> Option<ReplicaLog> {
        let directories = self.directories();
        if directories.online().any(|directory| directory.log(topic, index).is_some()) {
            return None;
        }
        let directory = match directories.by_id(TopicId(assigned.0)) {
            Some(directory) if !directory.is_offline() => assigned,
            _ if directories.offline_count() > 0 => return None,
            _ if matches!(assigned, directory_id::UNASSIGNED | directory_id::MIGRATING) => assigned,
            _ => Uuid(directories.with_fewest_logs(|_| true)?.id().0),
        };
        Some(ReplicaLog { directory, end: Offset::ZERO, high_watermark: Offset::ZERO, ..ReplicaLog::default() })
    }
}

fn awaits_leader(assignment: &Assignment, node: BrokerId) -> bool {
    assignment.leader.is_none() && assignment.replicas.contains(&node)
}

fn describe(replica: &Partition, assignment: &Assignment) -> Option<ReplicaLog> {
    let log_start = replica.position(assignment.leader_epoch)?.log_start;
    let log = replica.log();
    let end = log.acknowledged_end();
    // Leader epochs without records are left out, unless retention has emptied the log.
    // An undone trim lowers the start of a tiered log below its epochs.
    let all = log.epochs();
    let log_start = all.earliest().filter(|_| log.is_tiered()).map_or(log_start, |first| first.start.max(log_start));
    let shown = all.iter().filter(|entry| entry.start < end || entry.start == end && end <= log_start);
    let mut epochs: Vec<_> = shown.map(|entry| (entry.epoch, entry.start)).collect();
    epochs.drain(..epochs.len().saturating_sub(EPOCHS_MAX));
    Some(ReplicaLog {
        directory: Uuid(replica.directory().id().0),
        end,
        high_watermark: log.high_watermark_learned().min(end),
        epochs,
        kept_running: replica.was_in_isr(),
        is_damaged: crate::damaged_replicas::is_damaged(replica),
    })
}
