//! The leader epoch cache: Kafka's `LeaderEpochFileCache`, without its own file. It is built from the log's batches and
//! from leader changes, and serves OffsetForLeaderEpoch and divergence detection.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use record::{LeaderEpoch, Offset};

/// The first offset that the leader of this epoch wrote, or would have written.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct EpochStart {
    pub epoch: LeaderEpoch,
    pub start: Offset,
}

/// The start offsets of all leader epochs in a log.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct LeaderEpochs {
    // Epochs and offsets increase strictly and are not negative. The `Arc` is there because every read clones the list.
    entries: Arc<Vec<EpochStart>>,
}

/// Why encoded leader epochs cannot be decoded.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum EpochsError {
    CutOff,
    NotRising { index: usize },
}

const ENTRY_BYTES: usize = 12;

impl LeaderEpochs {
    /// Records that `epoch` begins at `start`, and returns whether anything changed. Conflicting entries are removed:
    /// they belong to leaders whose records were never committed. A batch without an epoch is ignored.
    pub fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        let continues = |last: Option<&EpochStart>| last.is_some_and(|last| last.epoch == epoch && last.start <= start);
        if continues(self.entries.last()) || epoch.is_none() || start.is_none() {
            return false;
        }
        let entries = Arc::make_mut(&mut self.entries);
        // A checkpoint may still have an epoch without records that a follower has dropped since, which is not
        // journaled. The epoch before it then continues, and keeps its start.
        while entries.pop_if(|last| last.start >= start).is_some() {}
        if !continues(entries.last()) {
            while entries.pop_if(|last| last.epoch >= epoch).is_some() {}
            entries.push(EpochStart { epoch, start });
        }
        true
    }

    /// Adds the epoch of a batch in the middle of the log, unless it is known or contradicts the other entries.
    pub(crate) fn insert(&mut self, epoch: LeaderEpoch, start: Offset) {
        let at = self.entries.partition_point(|entry| entry.start < start);
        let follows = self.entries[..at].last().is_none_or(|before| before.epoch < epoch);
        let precedes = self.entries.get(at).is_none_or(|next| epoch <= next.epoch && start < next.start);
        if follows && precedes && !epoch.is_none() {
            let entries = Arc::make_mut(&mut self.entries);
            entries.insert(at, EpochStart { epoch, start });
            entries.dedup_by_key(|entry| entry.epoch);
        }
    }

    pub fn latest(&self) -> Option<EpochStart> {
        self.entries.last().copied()
    }

    pub fn earliest(&self) -> Option<EpochStart> {
        self.entries.first().copied()
    }

    pub fn iter(&self) -> impl Iterator<Item = EpochStart> + '_ {
        self.entries.iter().copied()
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the largest epoch that is at most `epoch`, and its end offset. Returns `None` where Kafka returns (-1,
    /// -1): for an undefined epoch or one above the latest. An epoch below the earliest ends where the earliest begins,
    /// since all its records have been deleted.
    pub fn end_offset_for(&self, epoch: LeaderEpoch, log_end: Offset) -> Option<(LeaderEpoch, Offset)> {
        if epoch == LeaderEpoch::NONE {
            return None;
        }
        let above = self.entries.partition_point(|entry| entry.epoch <= epoch);
        match (above.checked_sub(1).map(|at| self.entries[at]), self.entries.get(above)) {
            (Some(floor), None) if floor.epoch == epoch => Some((epoch, log_end)),
            (_, None) => None,
            (None, Some(next)) => Some((epoch, next.start)),
            (Some(floor), Some(next)) => Some((floor.epoch, next.start)),
        }
    }

    /// Returns the leader epoch in which `offset` was written.
    pub fn epoch_for(&self, offset: Offset) -> Option<LeaderEpoch> {
        let above = self.entries.partition_point(|entry| entry.start <= offset);
        above.checked_sub(1).map(|at| self.entries[at].epoch)
    }

    /// Returns the epochs restricted to this range of offsets.
    pub fn within(&self, offsets: &Range<Offset>) -> LeaderEpochs {
        let mut within = self.clone();
        within.truncate_from_end(offsets.end);
        within.truncate_from_start(offsets.start);
        within
    }

    /// The greatest epoch below `epoch`.
    pub fn previous(&self, epoch: LeaderEpoch) -> Option<EpochStart> {
        let at = self.entries.partition_point(|entry| entry.epoch < epoch);
        at.checked_sub(1).map(|at| self.entries[at])
    }

    /// Removes the epochs that begin at or after `end`. Returns whether there were any.
    pub fn truncate_from_end(&mut self, end: Offset) -> bool {
        let left = self.entries.partition_point(|entry| entry.start < end);
        let changed = left < self.entries.len();
        if changed {
            Arc::make_mut(&mut self.entries).truncate(left);
        }
        changed
    }

    /// Removes the epochs that end at or before `start`. The epoch that contains `start` now begins there.
    pub fn truncate_from_start(&mut self, start: Offset) -> bool {
        let gone = self.entries.partition_point(|entry| entry.start <= start);
        let Some(last) = gone.checked_sub(1) else { return false };
        let changed = last > 0 || self.entries[last].start != start;
        if changed {
            let entries = Arc::make_mut(&mut self.entries);
            entries[last].start = start;
            entries.drain(..last);
        }
        changed
    }

    /// Appends a count (4 bytes), then each epoch (4) and start offset (8), all big-endian.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let rise = self.entries.is_sorted_by(|one, next| one.epoch < next.epoch && one.start < next.start);
        assert!(rise, "epochs and their starts rise, or `decode` refuses them");
        out.extend_from_slice(&(self.entries.len() as u32).to_be_bytes());
        for entry in self.entries.iter() {
            out.extend_from_slice(&entry.epoch.0.to_be_bytes());
            out.extend_from_slice(&entry.start.0.to_be_bytes());
        }
    }

    /// Decodes the output of `encode` from the front of `bytes`. Allocates only in proportion to the input.
    pub fn decode(bytes: &mut &[u8]) -> Result<LeaderEpochs, EpochsError> {
        let (count, rest) = bytes.split_first_chunk().ok_or(EpochsError::CutOff)?;
        let size = (u32::from_be_bytes(*count) as usize).checked_mul(ENTRY_BYTES).ok_or(EpochsError::CutOff)?;
        let (fields, rest) = rest.split_at_checked(size).ok_or(EpochsError::CutOff)?;
        let mut entries: Vec<EpochStart> = Vec::with_capacity(size / ENTRY_BYTES);
        for (index, field) in fields.as_chunks::<ENTRY_BYTES>().0.iter().enumerate() {
            let (epoch, start) = field.split_at(4);
            let entry = EpochStart {
                epoch: LeaderEpoch(i32::from_be_bytes(epoch.try_into().expect("four bytes"))),
                start: Offset(i64::from_be_bytes(start.try_into().expect("eight bytes"))),
            };
            let rises = entries.last().is_none_or(|last| last.epoch < entry.epoch && last.start < entry.start);
            if !rises || entry.epoch.is_none() || entry.start.is_none() {
                return Err(EpochsError::NotRising { index });
            }
            entries.push(entry);
        }
        *bytes = rest;
        Ok(LeaderEpochs { entries: entries.into() })
    }
}

impl fmt::Display for EpochsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EpochsError::CutOff => f.write_str("the leader epochs are incomplete"),
            EpochsError::NotRising { index } => write!(f, "leader epoch entry {index} does not increase"),
        }
    }
}

impl std::error::Error for EpochsError {}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> LeaderEpochs {
        let mut epochs = LeaderEpochs::default();
        for (epoch, start) in entries {
            epochs.assign(LeaderEpoch(*epoch), Offset(*start));
        }
        epochs
    }

    fn listed(epochs: &LeaderEpochs) -> Vec<(i32, i64)> {
        epochs.iter().map(|entry| (entry.epoch.0, entry.start.0)).collect()
    }

    fn end(epochs: &LeaderEpochs, epoch: i32) -> Option<(i32, i64)> {
        epochs.end_offset_for(LeaderEpoch(epoch), Offset(100)).map(|(epoch, end)| (epoch.0, end.0))
    }

    #[test]
    fn an_epoch_ends_where_the_next_begins_and_the_latest_at_the_log_end() {
        let epochs = epochs(&[(2, 10), (5, 20), (6, 40)]);
        assert_eq!(end(&epochs, 6), Some((6, 100)));
        assert_eq!(end(&epochs, 5), Some((5, 40)));
        assert_eq!(end(&epochs, 4), Some((2, 20)));
        assert_eq!(end(&epochs, 2), Some((2, 20)));
        assert_eq!(end(&epochs, 1), Some((1, 10)));
        assert_eq!(end(&epochs, 7), None);
        assert_eq!(end(&epochs, -1), None);
        assert_eq!(end(&epochs, -2), Some((-2, 10)));
        assert_eq!(end(&LeaderEpochs::default(), 0), None);
    }

    #[test]
    fn a_new_epoch_removes_the_entries_that_it_contradicts() {
        let mut changing = epochs(&[(1, 0), (2, 10), (3, 20)]);
        assert!(!changing.assign(LeaderEpoch(3), Offset(25)));
        assert!(changing.assign(LeaderEpoch(3), Offset(15)));
        assert_eq!(listed(&changing), [(1, 0), (2, 10), (3, 15)]);
        // An epoch without records is replaced when the next epoch begins at the same offset.
        assert!(changing.assign(LeaderEpoch(4), Offset(15)));
        assert_eq!(listed(&changing), [(1, 0), (2, 10), (4, 15)]);
        assert!(changing.assign(LeaderEpoch(2), Offset(30)));
        assert_eq!(listed(&changing), [(1, 0), (2, 30)]);
        assert!(!changing.assign(LeaderEpoch(-1), Offset(40)));
    }

    #[test]
    fn an_epoch_that_continues_after_one_without_records_keeps_its_start() {
        let mut changing = epochs(&[(1, 0), (2, 10), (6, 20)]);
        assert!(changing.assign(LeaderEpoch(2), Offset(20)));
        assert_eq!(listed(&changing), [(1, 0), (2, 10)]);
    }

    #[test]
    fn truncation_forgets_what_no_record_is_left_of() {
        let mut cut = epochs(&[(1, 0), (2, 10), (3, 20)]);
        assert!(cut.truncate_from_end(Offset(20)));
        assert!(!cut.truncate_from_end(Offset(11)));
        assert_eq!(listed(&cut), [(1, 0), (2, 10)]);

        let mut cut = epochs(&[(1, 0), (2, 10), (3, 20)]);
        assert!(cut.truncate_from_start(Offset(15)));
        assert_eq!(listed(&cut), [(2, 15), (3, 20)]);
        assert!(cut.truncate_from_start(Offset(20)));
        assert!(!cut.truncate_from_start(Offset(20)));
        assert_eq!(listed(&cut), [(3, 20)]);
        assert!(!cut.truncate_from_start(Offset(3)));
    }

    #[test]
    fn an_offset_belongs_to_the_last_epoch_that_began_at_it_or_before() {
        let epochs = epochs(&[(1, 5), (4, 10)]);
        let epoch_for = |offset| epochs.epoch_for(Offset(offset)).map(|epoch| epoch.0);
        assert_eq!([4, 5, 9, 10, 99].map(epoch_for), [None, Some(1), Some(1), Some(4), Some(4)]);
        assert_eq!(epochs.previous(LeaderEpoch(4)).map(|entry| entry.epoch), Some(LeaderEpoch(1)));
        assert_eq!(epochs.previous(LeaderEpoch(1)), None);
    }

    #[test]
    fn bytes_come_back_whole_or_as_an_error() {
        let written = epochs(&[(0, 0), (7, 1 << 40)]);
        let mut bytes = Vec::new();
        written.encode(&mut bytes);
        bytes.push(9);
        let mut rest = &bytes[..];
        assert_eq!(LeaderEpochs::decode(&mut rest), Ok(written));
        assert_eq!(rest, [9]);
        for cut in 0..bytes.len() - 1 {
            assert_eq!(LeaderEpochs::decode(&mut &bytes[..cut]), Err(EpochsError::CutOff));
        }
        bytes[7] = 7; // The first epoch is now as large as the second.
        assert_eq!(LeaderEpochs::decode(&mut &bytes[..]), Err(EpochsError::NotRising { index: 1 }));
        assert_eq!(LeaderEpochs::decode(&mut &[0xff; 64][..]), Err(EpochsError::CutOff));
    }
}
