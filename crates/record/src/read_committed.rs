//! Tells which batches of a read belong to aborted transactions, by the rule of Kafka's consumer (`CompletedFetch`).
//! It does not know the last stable offset: a `read_committed` read ends there by itself.
use std::collections::BTreeSet;

use crate::control_records::ControlKind;
use crate::{BatchView, Offset, ProducerId, Records};

/// It is collected from the producer id and the first offset of each aborted transaction that a read lists.
#[derive(Clone, Debug, Default)]
pub struct ReadCommittedFilter {
    /// The aborted transactions whose markers are still to come.
    aborted: BTreeSet<(ProducerId, Offset)>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum BatchClass {
    AbortMarker,
    AbortedData,
    CommitMarker,
    /// The records that a `read_committed` consumer gets, be they of a transaction or not.
    Data,
    /// A control batch that ends no transaction, such as a marker whose record compaction has removed.
    OtherControl,
}

impl ReadCommittedFilter {
    /// The caller passes the batches of the read in order, with their markers.
    pub fn classify(&mut self, batch: &BatchView<'_>) -> BatchClass {
        if !batch.is_transactional() {
            return if batch.is_control() { BatchClass::OtherControl } else { BatchClass::Data };
        }

        let producer = batch.producer_id();
        let begun = (producer, Offset(i64::MIN))..=(producer, batch.last_offset());
        if !batch.is_control() {
            let is_aborted = self.aborted.range(begun).next().is_some();
            return if is_aborted { BatchClass::AbortedData } else { BatchClass::Data };
        }

        match control_kind(batch) {
            Some(ControlKind::Abort) => {
                self.aborted.extract_if(begun, |_| true).for_each(drop);
                BatchClass::AbortMarker
            }
            Some(ControlKind::Commit) => BatchClass::CommitMarker,
            _ => BatchClass::OtherControl,
        }
    }
}

impl FromIterator<(ProducerId, Offset)> for ReadCommittedFilter {
    fn from_iter<I: IntoIterator<Item = (ProducerId, Offset)>>(transactions: I) -> Self {
        let mut filter = Self::default();
        filter.aborted.extend(transactions);
        filter
    }
}

/// A marker is the only record of its batch, and is never compressed.
fn control_kind(batch: &BatchView<'_>) -> Option<ControlKind> {
    let record = Records::new(batch, batch.body()).ok()?.next()?.ok()?;
    ControlKind::of(&record).ok()
}

#[cfg(test)]
mod tests {
    use super::BatchClass::{AbortMarker, AbortedData, CommitMarker, Data, OtherControl};
    use super::*;
    use crate::builder::end_txn_marker;
    use crate::control_records::EndTxnMarker;
    use crate::{BatchBuilder, ProducerEpoch, Sequence, Timestamp};

    fn batch(producer: i64, is_transactional: bool, is_control: bool) -> Vec<u8> {
        let mut builder = BatchBuilder::default().with_producer(
            ProducerId(producer),
            ProducerEpoch(0),
            Sequence(0),
            is_transactional,
        );
        builder.control = is_control;
        builder.append(Timestamp(0), None, None);
        builder.build()
    }

    fn data(producer: i64) -> Vec<u8> {
        batch(producer, true, false)
    }

    fn marker(producer: i64, committed: bool) -> Vec<u8> {
        end_txn_marker(
            Timestamp(0),
            ProducerId(producer),
            ProducerEpoch(0),
            EndTxnMarker { committed, coordinator_epoch: 0 },
        )
    }

    /// Classifies a read that begins at offset 10, and has one offset in each batch.
    fn classes<const N: usize>(aborted: &[(i64, i64)], batches: [Vec<u8>; N]) -> Vec<BatchClass> {
        let mut filter: ReadCommittedFilter =
            aborted.iter().map(|&(id, first)| (ProducerId(id), Offset(first))).collect();
        let classify = |(base_offset, mut bytes): (i64, Vec<u8>)| {
            bytes[..8].copy_from_slice(&base_offset.to_be_bytes());
            filter.classify(&BatchView::parse(&bytes).unwrap())
        };
        (10..).zip(batches).map(classify).collect()
    }

    #[test]
    fn a_transaction_is_aborted_from_its_first_offset_to_its_marker() {
        let read = [data(1), marker(1, true), data(1), data(1), marker(1, false), data(1)];
        assert_eq!(classes(&[(1, 12)], read), [Data, CommitMarker, AbortedData, AbortedData, AbortMarker, Data]);
    }

    #[test]
    fn other_producers_and_batches_outside_of_transactions_are_not_affected() {
        let read = [data(1), data(3), marker(3, false), batch(2, false, false), data(2)];
        assert_eq!(classes(&[(2, 5)], read), [Data, Data, AbortMarker, Data, AbortedData]);
    }

    #[test]
    fn an_abort_marker_ends_all_transactions_that_have_begun_and_no_later_one() {
        let read = [marker(1, false), data(1), marker(1, true), data(1)];
        assert_eq!(classes(&[(1, 13), (1, 2), (1, 7)], read), [AbortMarker, Data, CommitMarker, AbortedData]);
    }

    #[test]
    fn no_other_control_batch_ends_an_aborted_transaction() {
        let read = [marker(1, true), batch(1, true, true), batch(1, false, true), data(1)];
        assert_eq!(classes(&[(1, 5)], read), [CommitMarker, OtherControl, OtherControl, AbortedData]);
    }
}
