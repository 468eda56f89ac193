//! The starts of the quorum's last epochs, which tell two histories of the metadata apart even across a snapshot.
//! Controllers that return from older copies begin a new epoch where their log ends. So they have the history up to an
//! offset exactly if that offset is still in the same epoch.
use std::sync::Arc;

use protocol::TaggedField;
use protocol::private_fields::QUORUM_EPOCHS;
use record::{Offset, Timestamp};

use crate::tagged_fields;

const KEPT_MAX: usize = 1_000;

/// The first batch of an epoch. Its time identifies the epoch, since a restored quorum uses the numbers again.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct EpochStart {
    pub offset: Offset,
    pub append_time: Timestamp,
}

/// The list has no gaps. It begins anew after a snapshot of Kafka or of an earlier release.
#[derive(Clone, Debug, Default)]
pub struct QuorumEpochs(Arc<Vec<EpochStart>>);

impl QuorumEpochs {
    pub(crate) fn push(&mut self, start: EpochStart) {
        let starts = Arc::make_mut(&mut self.0);
        if starts.len() == KEPT_MAX {
            starts.remove(0);
        }
        starts.push(start);
    }

    /// Ends the last epoch before a recovery skips offsets. A broker that has applied any of those then knows they are lost.
    pub fn end_at(&mut self, offset: Offset) {
        self.push(EpochStart { offset, append_time: Timestamp::NONE });
    }

    /// The epoch of the last record below `end`, unless the list begins later.
    pub fn before(&self, end: Offset) -> Option<EpochStart> {
        self.0.iter().rfind(|start| start.offset < end).copied()
    }

    pub(crate) fn of_tagged_fields(fields: &[TaggedField]) -> Option<Self> {
        let starts = tagged_fields::read(fields, QUORUM_EPOCHS, |from| {
            tagged_fields::list(from, KEPT_MAX, |from| EpochStart {
                offset: Offset(from.i64()),
                append_time: Timestamp(from.i64()),
            })
        });
        starts.map(|starts| Self(Arc::new(starts)))
    }

    pub(crate) fn add_to(&self, fields: &mut Vec<TaggedField>) {
        if self.0.is_empty() {
            return;
        }
        tagged_fields::set(fields, QUORUM_EPOCHS, |to| {
            to.unsigned_varint(self.0.len() as u32);
            for start in self.0.iter() {
                to.i64(start.offset.0);
                to.i64(start.append_time.0);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use protocol::MetadataRecord;
    use record::{LeaderEpoch, OffsetAndEpoch};

    use super::*;
    use crate::Loader;

    #[test]
    fn the_last_epochs_outlast_aborted_transactions_and_a_snapshot() {
        let start = |epoch: i64| EpochStart { offset: Offset(epoch * 10), append_time: Timestamp(epoch) };
        let mut loader = Loader::default();
        for epoch in 1..=KEPT_MAX as i32 + 1 {
            let first = start(epoch.into());
            loader.replay(MetadataRecord::BeginTransaction(Default::default())).unwrap();
            for offset in [first.offset, first.offset + 1] {
                loader.begin_batch(offset, LeaderEpoch(epoch), first.append_time);
                loader.advance(OffsetAndEpoch { epoch: LeaderEpoch(epoch), offset: offset + 1 });
            }
            loader.replay(MetadataRecord::AbortTransaction(Default::default())).unwrap();
        }

        let mut loaded = Loader::default();
        crate::batches(loader.image().clone()).flatten().for_each(|value| loaded.load(&value).unwrap());
        let found = [20, 21, 30, 31].map(|end| loaded.image().quorum_epochs.before(Offset(end)));
        assert_eq!(found, [None, Some(start(2)), Some(start(2)), Some(start(3))]);
    }
}
