//! The Raft state machine's view of the metadata log: its offsets, leader epochs and snapshots. `store` has the data.
use std::collections::BTreeSet;

use record::{LeaderEpoch, Offset, OffsetAndEpoch};
use storage::leader_epochs::LeaderEpochs;

/// The offsets of the metadata log, where `start <= durable_end <= end`, and its epochs and snapshots.
#[derive(Clone, Debug, Default)]
pub struct LogView {
    pub start: Offset,
    pub end: Offset,
    /// All records below this offset are synced.
    pub durable_end: Offset,
    pub epochs: LeaderEpochs,
    /// The ids of the snapshots, oldest first. If `start` is above 0, one snapshot ends exactly there.
    pub snapshots: BTreeSet<OffsetAndEpoch>,
    /// Whether the log has ever contained metadata records, and not only KRaft control records.
    pub has_records: bool,
}

/// Whether a follower's fetch offset and epoch match the leader's log (Kafka's `ValidOffsetAndEpoch`).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum FetchValidation {
    Valid,
    /// The follower must truncate. This is the last epoch that both logs may share, and its end in the leader's log.
    Diverges(OffsetAndEpoch),
    /// The follower must fetch this snapshot instead of records from the log.
    NeedsSnapshot(OffsetAndEpoch),
}

impl LogView {
    pub fn last(&self) -> OffsetAndEpoch {
        OffsetAndEpoch { epoch: self.last_epoch(), offset: self.end }
    }

    /// The epoch of the last record, or of the snapshot if no record follows it. Returning 0 in that case would make
    /// every candidate's log look up to date.
    pub fn last_epoch(&self) -> LeaderEpoch {
        let of_snapshot = || self.snapshots.iter().rev().find(|id| id.offset == self.end).map(|id| id.epoch);
        self.epochs.latest().map(|latest| latest.epoch).or_else(of_snapshot).unwrap_or(LeaderEpoch(0))
    }

    /// The newest epoch that is not above `epoch`, and where it ends (`KafkaRaftLog.endOffsetForEpoch`).
    pub fn end_of(&self, epoch: LeaderEpoch) -> OffsetAndEpoch {
        let Some((found, end)) = self.epochs.end_offset_for(epoch, self.end) else { return self.last() };
        match self.snapshots.first() {
            // All records of `epoch` have been deleted, but the snapshot's id says which epoch ended there.
            Some(oldest) if oldest.offset == end && found == epoch => *oldest,
            _ => OffsetAndEpoch { epoch: found, offset: end },
        }
    }

    /// Checks a follower's fetch offset and last fetched epoch against this log (`RaftLog.validateOffsetAndEpoch`).
    pub fn validate_fetch(&self, offset: Offset, epoch: LeaderEpoch) -> FetchValidation {
        let newest = self.snapshots.last().copied();
        if offset == Offset::ZERO {
            // A follower with an empty log catches up faster from a snapshot, if there is one.
            return newest.map_or(FetchValidation::Valid, FetchValidation::NeedsSnapshot);
        }
        if let (Some(oldest), Some(newest)) = (self.snapshots.first(), newest)
            && (offset < self.start || offset == self.start && epoch != oldest.epoch || epoch < oldest.epoch)
        {
            // A Kafka follower crashes on a snapshot that is not ahead of its log. So a follower with uncommitted
            // records of a later epoch is told to truncate first.
            let is_ahead = newest > OffsetAndEpoch { epoch, offset };
            return if is_ahead { FetchValidation::NeedsSnapshot(newest) } else { FetchValidation::Diverges(*oldest) };
        }
        let end = self.end_of(epoch);
        if end.epoch != epoch || end.offset < offset { FetchValidation::Diverges(end) } else { FetchValidation::Valid }
    }

    /// The offset to truncate this log to, given the diverging epoch from the leader (`RaftLog.truncateToEndOffset`).
    pub fn truncation_offset(&self, leader: OffsetAndEpoch) -> Offset {
        if leader.epoch == LeaderEpoch(0) {
            return leader.offset.min(self.end);
        }
        let own = self.end_of(leader.epoch);
        if own.epoch == leader.epoch { own.offset.min(leader.offset) } else { own.offset }
    }

    pub fn append(&mut self, epoch: LeaderEpoch, end: Offset) {
        assert!(self.end < end && self.last_epoch() <= epoch, "a log grows, and its epochs never fall");
        self.epochs.assign(epoch, self.end);
        self.end = end;
    }

    pub fn truncate(&mut self, end: Offset) {
        assert!(self.start <= end && end <= self.end, "a truncation stays within the log");
        self.end = end;
        self.durable_end = self.durable_end.min(end);
        self.epochs.truncate_from_end(end);
    }

    /// Empties the log, so that it starts at the end offset of `snapshot`.
    pub fn reset(&mut self, snapshot: OffsetAndEpoch) {
        let snapshots = BTreeSet::from([snapshot]);
        let epochs = LeaderEpochs::default();
        let end = snapshot.offset;
        *self = Self { start: end, end, durable_end: end, epochs, snapshots, has_records: true };
    }

    /// Whether `id` is a valid snapshot id for this log: the record before `id.offset` exists and has `id.epoch`.
    pub fn holds(&self, id: OffsetAndEpoch) -> bool {
        id.offset > self.start && id.offset <= self.end && self.epochs.epoch_for(id.offset - 1) == Some(id.epoch)
    }

    /// Advances the log start offset to the end of `snapshot`, and drops older snapshots.
    pub fn advance_log_start(&mut self, snapshot: OffsetAndEpoch) {
        assert!(snapshot.offset <= self.durable_end, "the log goes on behind the snapshot");
        self.start = self.start.max(snapshot.offset);
        self.epochs.truncate_from_start(self.start);
        self.snapshots.retain(|id| *id >= snapshot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(epoch: i32, offset: i64) -> OffsetAndEpoch {
        OffsetAndEpoch { epoch: LeaderEpoch(epoch), offset: Offset(offset) }
    }

    fn view(epochs: &[(i32, i64)], end: i64) -> LogView {
        let mut view = LogView::default();
        for (epoch, start) in epochs {
            view.epochs.assign(LeaderEpoch(*epoch), Offset(*start));
        }
        view.end = Offset(end);
        view
    }

    fn fit(view: &LogView, epoch: i32, offset: i64) -> FetchValidation {
        view.validate_fetch(Offset(offset), LeaderEpoch(epoch))
    }

    #[test]
    fn a_follower_fits_where_both_logs_have_the_same_past() {
        let view = view(&[(1, 0), (3, 50), (4, 70)], 90);
        assert_eq!(fit(&view, 0, 0), FetchValidation::Valid);
        assert_eq!(fit(&view, 3, 60), FetchValidation::Valid);
        assert_eq!(fit(&view, 3, 71), FetchValidation::Diverges(id(3, 70)));
        assert_eq!(fit(&view, 2, 60), FetchValidation::Diverges(id(1, 50)));
        assert_eq!(fit(&view, 4, 91), FetchValidation::Diverges(id(4, 90)));
    }

    #[test]
    fn what_only_a_snapshot_has_is_got_from_the_newest() {
        let mut view = view(&[(3, 40), (4, 70)], 90);
        view.start = Offset(40);
        view.snapshots = BTreeSet::from([id(3, 40), id(4, 80)]);
        assert_eq!(fit(&view, 0, 0), FetchValidation::NeedsSnapshot(id(4, 80)));
        assert_eq!(fit(&view, 3, 39), FetchValidation::NeedsSnapshot(id(4, 80)));
        assert_eq!(fit(&view, 2, 40), FetchValidation::NeedsSnapshot(id(4, 80)));
        assert_eq!(fit(&view, 3, 40), FetchValidation::Valid);
        assert_eq!(fit(&view, 3, 75), FetchValidation::Diverges(id(3, 70)));
    }

    /// The follower has uncommitted records of epoch 7 from offset 38 on. The leader has only a snapshot of the
    /// committed records of epoch 5.
    #[test]
    fn a_follower_that_must_truncate_first_is_not_sent_to_an_older_snapshot() {
        let mut leader = LogView::default();
        leader.reset(id(5, 40));
        leader.append(LeaderEpoch(8), Offset(60));
        let follower = view(&[(5, 0), (7, 38)], 40);
        let FetchValidation::Diverges(end) = fit(&leader, 7, 40) else {
            panic!("Kafka's follower would end its process")
        };
        assert_eq!(follower.truncation_offset(end), Offset(38));
        assert_eq!(fit(&leader, 5, 38), FetchValidation::NeedsSnapshot(id(5, 40)));
    }

    #[test]
    fn behind_a_snapshot_the_log_has_the_epoch_of_the_snapshot() {
        let mut view = LogView::default();
        assert_eq!(view.last(), id(0, 0));
        view.reset(id(5, 80));
        assert_eq!(view.last(), id(5, 80));
        view.append(LeaderEpoch(6), Offset(90));
        assert_eq!(view.last(), id(6, 90));
        view.truncate(Offset(80));
        assert_eq!(view.last(), id(5, 80));
        assert!(!view.holds(id(5, 80)) && view.snapshots.contains(&id(5, 80)));
    }

    #[test]
    fn a_truncation_keeps_what_both_logs_have_of_the_epoch() {
        let view = view(&[(1, 0), (3, 50), (4, 70)], 90);
        assert_eq!(view.truncation_offset(id(3, 60)), Offset(60));
        assert_eq!(view.truncation_offset(id(3, 80)), Offset(70));
        assert_eq!(view.truncation_offset(id(2, 60)), Offset(50));
        assert_eq!(view.truncation_offset(id(0, 10)), Offset(10));
    }
}
