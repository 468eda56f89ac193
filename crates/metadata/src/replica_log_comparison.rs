//! Brokers' reports on their logs of leaderless partitions, and the comparison of two such logs for a leader election,
//! as proposed in KIP-966. The reports are a tagged field of BrokerHeartbeat, which Kafka's controllers skip.

use protocol::broker_heartbeat_request::BrokerHeartbeatRequest;
use protocol::private_fields::LOG_REPORTS;
use protocol::{Reader, Uuid, Writer};
use record::{LeaderEpoch, Offset, TopicId};

use crate::PartitionId;
use crate::tagged_fields;

/// The maximum number of log reports in one BrokerHeartbeat.
pub const REPORTS_MAX: usize = 5_000;
/// The maximum number of leader epoch entries in one log report.
pub const EPOCHS_MAX: usize = 16;

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct LogReport {
    pub partition: PartitionId,
    /// The leader epoch in which the partition is leaderless. The log cannot change during that epoch.
    pub leader_epoch: LeaderEpoch,
    /// The state of the log. `None` if it is unknown, for example because the log directory is offline.
    pub log: Option<ReplicaLog>,
}

/// The state of one replica's log. A replica without a log reports an empty one.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct ReplicaLog {
    /// The log directory that holds the log, or in which it would be created.
    pub directory: Uuid,
    /// The end offset of the records that have been synced to disk.
    pub end: Offset,
    /// The replica's high watermark. After a crash it can be far below the partition's real one.
    pub high_watermark: Offset,
    /// The newest leader epochs with their start offsets, both ascending.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// Whether the replica has been in the ISR since the broker started, so its log is not a restored backup.
    pub kept_running: bool,
    /// Some records of the log cannot be read.
    pub is_damaged: bool,
}

impl ReplicaLog {
    /// The key that orders logs as Raft does: by last leader epoch, and then by end offset.
    pub fn position(&self) -> (LeaderEpoch, Offset) {
        (self.epochs.last().map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch), self.end)
    }

    /// Whether this log contains every record of `other`. It is assumed to if `other` ends before its reported epochs.
    pub fn contains(&self, other: &ReplicaLog) -> bool {
        match self.end_of_common_epoch(other) {
            Some(end) => end == other.end,
            None => other.end <= self.first_offset(),
        }
    }

    /// Whether this log has committed records that `other` certainly lacks.
    pub fn has_committed_beyond(&self, other: &ReplicaLog) -> bool {
        // Without a common epoch, the logs can only agree on offsets before the epochs that were reported.
        let unshown = || self.first_offset().max(other.first_offset()).min(other.end);
        self.high_watermark > self.end_of_common_epoch(other).unwrap_or_else(unshown)
    }

    /// Where the two logs diverge, or the shorter one ends. `None` if the reports have no epoch in common.
    fn end_of_common_epoch(&self, other: &ReplicaLog) -> Option<Offset> {
        self.epochs.iter().rev().find_map(|(epoch, _)| Some(self.end_of(*epoch)?.min(other.end_of(*epoch)?)))
    }

    fn end_of(&self, epoch: LeaderEpoch) -> Option<Offset> {
        let index = self.epochs.iter().position(|(known, _)| *known == epoch)?;
        Some(self.epochs.get(index + 1).map_or(self.end, |(_, start)| *start))
    }

    fn first_offset(&self) -> Offset {
        self.epochs.first().map_or(self.end, |(_, start)| *start)
    }

    fn write(&self, out: &mut Writer<'_>) {
        out.uuid(&self.directory);
        out.i64(self.end.0);
        out.i64(self.high_watermark.0);
        out.bool(self.kept_running);
        out.bool(self.is_damaged);
        out.unsigned_varint(self.epochs.len() as u32);
        for (epoch, start) in &self.epochs {
            out.i32(epoch.0);
            out.i64(start.0);
        }
    }

    fn read(from: &mut Reader<'_>) -> ReplicaLog {
        ReplicaLog {
            directory: from.uuid(),
            end: Offset(from.i64()),
            high_watermark: Offset(from.i64()),
            kept_running: from.bool(),
            is_damaged: from.bool(),
            epochs: tagged_fields::list(from, EPOCHS_MAX, |from| (LeaderEpoch(from.i32()), Offset(from.i64()))),
        }
    }
}

pub fn set_reports(request: &mut BrokerHeartbeatRequest, reports: &[LogReport]) {
    if reports.is_empty() {
        return;
    }
    tagged_fields::set(&mut request.unknown_tagged_fields, LOG_REPORTS, |out| {
        out.unsigned_varint(reports.len() as u32);
        for LogReport { partition: (topic, index), leader_epoch, log } in reports {
            out.uuid(&Uuid(topic.0));
            out.i32(*index);
            out.i32(leader_epoch.0);
            out.bool(log.is_some());
            log.iter().for_each(|log| log.write(out));
        }
    });
}

/// Decodes the log reports of a BrokerHeartbeat. A malformed field yields no reports.
pub fn reports(request: &BrokerHeartbeatRequest) -> Vec<LogReport> {
    let report = |from: &mut Reader<'_>| LogReport {
        partition: (TopicId(from.uuid().0), from.i32()),
        leader_epoch: LeaderEpoch(from.i32()),
        log: from.bool().then(|| ReplicaLog::read(from)),
    };
    let read = |from: &mut Reader<'_>| tagged_fields::list(from, REPORTS_MAX, report);
    tagged_fields::read(&request.unknown_tagged_fields, LOG_REPORTS, read).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(epochs: &[(i32, i64)], end: i64, high_watermark: i64) -> ReplicaLog {
        let epochs = epochs.iter().map(|(epoch, start)| (LeaderEpoch(*epoch), Offset(*start))).collect();
        ReplicaLog { epochs, end: Offset(end), high_watermark: Offset(high_watermark), ..ReplicaLog::default() }
    }

    #[test]
    fn a_log_contains_its_prefixes_and_no_log_that_diverges() {
        let long = log(&[(1, 0), (3, 50)], 80, 70);
        for prefix in [log(&[], 0, 0), log(&[(1, 0)], 50, 0), log(&[(1, 0), (3, 50)], 60, 0), long.clone()] {
            assert!(long.contains(&prefix), "{prefix:?}");
        }
        for other in [log(&[(1, 0)], 51, 0), log(&[(1, 0), (2, 50)], 55, 0), log(&[(2, 0)], 5, 0)] {
            assert!(!long.contains(&other) && !other.contains(&long), "{other:?}");
        }
        assert!(log(&[(9, 500)], 600, 0).contains(&long), "retention has deleted what the older log has");
    }

    #[test]
    fn only_a_high_watermark_beyond_the_common_prefix_shows_that_committed_records_are_missing() {
        let short = log(&[(1, 0)], 40, 40);
        assert!(!log(&[(1, 0)], 80, 40).has_committed_beyond(&short));
        assert!(log(&[(1, 0)], 80, 41).has_committed_beyond(&short));
        assert!(log(&[(1, 0), (2, 30)], 80, 35).has_committed_beyond(&short));
        assert!(log(&[(9, 500)], 600, 500).has_committed_beyond(&short));
        assert!(!short.has_committed_beyond(&log(&[(9, 500)], 600, 500)));
    }

    #[test]
    fn reports_survive_the_wire_and_a_truncated_field_has_none() {
        let report = |log| LogReport { partition: (TopicId([3; 16]), 7), leader_epoch: LeaderEpoch(4), log };
        let known = ReplicaLog { directory: Uuid([5; 16]), kept_running: true, ..log(&[(1, 0), (3, 50)], 80, 70) };
        let sent = [report(Some(known)), report(None)];
        let mut request = BrokerHeartbeatRequest::default();
        set_reports(&mut request, &sent);
        assert_eq!(reports(&request), sent);
        while let Some(shorter) = request.unknown_tagged_fields[0].value.len().checked_sub(1) {
            request.unknown_tagged_fields[0].value.truncate(shorter);
            assert_eq!(reports(&request), []);
        }
    }
}
