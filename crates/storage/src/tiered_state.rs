//! What a replica must know about the records below an offset in order to continue a tiered log there without them.
//! The same encoding is used in the journal, in the bucket and between nodes (docs/format.md).

use record::Offset;

use crate::journal::record::Fields;
use crate::leader_epochs::LeaderEpochs;
use crate::producer_snapshots::last_epoch;
use crate::producer_state::{ProducerState, Snapshot, SnapshotInfo};

/// The state of a partition at the offset `end`.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct TieredState {
    /// The log start offset of the partition. `0 <= start <= end`
    pub start: Offset,
    pub end: Offset,
    /// The leader epochs of `start..end`.
    pub epochs: LeaderEpochs,
    /// The producers after all batches below `end`, with the transactions that are open there. `producers.end() == end`
    pub producers: ProducerState,
}

impl TieredState {
    /// The leader epochs and the producers of a log that was reset to `base`, with this state or without one.
    pub(crate) fn or_empty(state: Option<&TieredState>, base: Offset) -> (LeaderEpochs, ProducerState) {
        match state {
            Some(state) => (state.epochs.clone(), state.producers.clone()),
            None => (LeaderEpochs::default(), ProducerState::new(base)),
        }
    }

    /// Appends the two offsets (8 bytes each, big-endian), the epochs, and a producer snapshot after its length (4).
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.start.0.to_be_bytes());
        out.extend_from_slice(&self.end.0.to_be_bytes());
        self.epochs.encode(out);
        let info = SnapshotInfo { log_id: 0, lsn: 0, last_leader_epoch: last_epoch(&self.epochs, self.end) };
        let snapshot = Snapshot::encode(&self.producers, &info);
        out.extend_from_slice(&(snapshot.len() as u32).to_be_bytes());
        out.extend_from_slice(&snapshot);
    }

    /// Decodes the output of `encode` from the front of `bytes`. Returns `None` if it is incomplete or inconsistent.
    /// Allocates only in proportion to the input.
    pub fn decode(bytes: &mut &[u8]) -> Option<TieredState> {
        let mut fields = Fields(bytes);
        let (start, end) = (Offset(fields.i64()?), Offset(fields.i64()?));
        let epochs = LeaderEpochs::decode(&mut fields.0).ok()?;
        let size_bytes = u32::from_be_bytes(fields.take()?);
        let (snapshot, rest) = fields.0.split_at_checked(size_bytes as usize)?;
        let mut producers = Snapshot::decode(snapshot).ok()?.state;
        producers.apply_nothing(end);
        *bytes = rest;
        Some(Self { start, end, epochs, producers }).filter(Self::is_consistent)
    }

    pub(crate) fn is_consistent(&self) -> bool {
        Offset::ZERO <= self.start && self.start <= self.end && self.producers.end() == self.end
    }
}
