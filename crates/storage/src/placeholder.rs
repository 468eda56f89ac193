//! The batch that stands in a copy of a log for a faulty range of its source. It has the offsets and the leader epoch of
//! the missing records, and their effect on producers and transactions. So the journal, recovery and truncation handle
//! it like any batch. Its offsets are a faulty range, and no read returns it.
use std::ops::Range;

use record::control_records::ControlKind;
use record::{BatchView, LeaderEpoch, Offset, Records};

use crate::producer_state::{ProducerState, Snapshot, SnapshotInfo};

/// Kafka and earlier releases skip a control record of this type.
const KIND: ControlKind = ControlKind::Unknown(0x4f50);

#[inline]
pub fn is_placeholder(batch: &BatchView<'_>) -> bool {
    read_value(batch, |_| ()).is_some()
}

pub(crate) fn build(offsets: Range<Offset>, epoch: LeaderEpoch, producers: &ProducerState) -> Vec<u8> {
    let info = SnapshotInfo { log_id: 0, lsn: 0, last_leader_epoch: epoch };
    record::builder::spanning_control_batch(offsets, epoch, KIND, &Snapshot::encode(producers, &info))
}

/// The delta of the producer state that the batch carries, if it is a placeholder.
#[inline]
pub(crate) fn producers_of(batch: &BatchView<'_>) -> Option<ProducerState> {
    Some(read_value(batch, Snapshot::decode)?.ok()?.state)
}

#[inline]
fn read_value<T>(batch: &BatchView<'_>, read: impl FnOnce(&[u8]) -> T) -> Option<T> {
    if !batch.is_control() || batch.has_producer_id() {
        return None;
    }
    let record = Records::new(batch, batch.body()).ok()?.next()?.ok()?;
    record.value.filter(|_| ControlKind::of(&record) == Ok(KIND)).map(read)
}
