//! Compaction of transaction markers. Like a tombstone, a marker is retained for `delete.retention.ms` after the last
//! batch of its transaction is gone.

use record::control_records::EndTxnMarker;
use record::{BatchView, Compression, Records, Timestamp, TimestampType};

use super::batch_filter::{FilterResult, RetainRules, RewriteError, builder, remove};
use super::transactions::{CleanedTransactions, TransactionRemains};

/// The position of the attributes in a batch header.
const ATTRIBUTES: usize = 21;
/// The position of the CRC in a batch header.
const CRC: usize = 17;
/// The attribute bit of control batches.
const CONTROL: i16 = 0x20;

/// Appends to `out` what compaction retains of a control batch.
pub fn rewrite_marker(
    marker: &BatchView<'_>,
    transactions: &mut CleanedTransactions,
    retain: &RetainRules<'_>,
    out: &mut Vec<u8>,
) -> Result<FilterResult, RewriteError> {
    let fail = |error| RewriteError { error };
    let record = Records::new(marker, marker.body()).map_err(fail)?.next().transpose().map_err(fail)?;
    let rest = match record.as_ref().map(EndTxnMarker::parse) {
        Some(Ok(end)) => transactions.on_marker(marker, end.committed),
        // This control record is not a transaction marker, so it is retained.
        Some(Err(_)) => TransactionRemains::Batches,
        // Kafka's cleaner leaves empty control batches, and this log may have been replicated from Kafka.
        None => TransactionRemains::Nothing,
    };
    // Kafka retains only the header of a marker that is still needed. A header alone conveys neither the producer epoch
    // nor the end of the transaction, so Ottla retains the whole marker.
    if rest == TransactionRemains::Nothing && retain.has_expired(marker) && !retain.keeps_empty(marker) {
        transactions.on_marker_dropped(marker);
        return Ok(remove(marker, retain, out));
    }
    if rest != TransactionRemains::Batches && record.is_some() && marker.delete_horizon().is_none() {
        put_with_horizon(marker, retain.horizon(), out)?;
        return Ok(FilterResult::Changed);
    }
    out.extend_from_slice(marker.bytes());
    Ok(FilterResult::Kept)
}

fn put_with_horizon(marker: &BatchView<'_>, horizon: Timestamp, out: &mut Vec<u8>) -> Result<(), RewriteError> {
    let fail = |error| RewriteError { error };
    let mut builder = builder(marker, Compression::None);
    builder.delete_horizon = Some(horizon);
    if marker.timestamp_type() == TimestampType::LogAppendTime {
        builder.log_append_time = Some(marker.max_timestamp());
    }
    for record in Records::new(marker, marker.body()).map_err(fail)? {
        builder.append_record(&record.map_err(fail)?);
    }
    let start = out.len();
    builder.build_into(out);
    // `BatchBuilder` cannot build control batches for producers, so the control bit is set afterwards.
    let attributes = BatchView::parse(&out[start..]).expect("a batch that was just built").attributes() | CONTROL;
    out[start + ATTRIBUTES..start + ATTRIBUTES + 2].copy_from_slice(&attributes.to_be_bytes());
    let crc = BatchView::parse(&out[start..]).expect("only its attributes have changed").computed_crc();
    out[start + CRC..start + CRC + 4].copy_from_slice(&crc.to_be_bytes());
    Ok(())
}

#[cfg(test)]
mod tests {
    use record::builder::end_txn_marker;
    use record::{BatchBuilder, BatchMut, Offset, ProducerEpoch, ProducerId, Sequence};

    use super::super::{LastBatches, OffsetMap};
    use super::*;
    use crate::producer_state::AbortedTransaction;

    const ID: ProducerId = ProducerId(7);
    const NOW: Timestamp = Timestamp(5000);
    const LATER: Timestamp = Timestamp(5500);

    fn marker(committed: bool) -> Vec<u8> {
        let marker = EndTxnMarker { committed, coordinator_epoch: 3 };
        let mut bytes = end_txn_marker(Timestamp(1000), ID, ProducerEpoch(2), marker);
        BatchMut::parse(&mut bytes).unwrap().set_base_offset(Offset(9));
        bytes
    }

    fn aborted() -> AbortedTransaction {
        AbortedTransaction {
            producer_id: ID,
            first_offset: Offset(4),
            last_offset: Offset(9),
            last_stable_offset: Offset(10),
        }
    }

    fn rewritten(
        bytes: &[u8],
        transactions: &mut CleanedTransactions,
        last_batches: &LastBatches,
        now: Timestamp,
    ) -> (FilterResult, Vec<u8>) {
        let retain = RetainRules {
            keys: &OffsetMap::new(Offset(0), 1000),
            last_batches,
            epoch_starts: &[],
            end: Offset(100),
            delete_retention_ms: 500,
            keeps_expired: false,
            avoids_empty_batches: false,
            now,
        };
        let mut out = Vec::new();
        let rewritten = rewrite_marker(&BatchView::parse(bytes).unwrap(), transactions, &retain, &mut out).unwrap();
        (rewritten, out)
    }

    #[test]
    fn an_expired_marker_at_a_given_up_offset_leaves_an_empty_batch() {
        let mut bytes = end_txn_marker(
            Timestamp::NONE,
            ID,
            ProducerEpoch(2),
            EndTxnMarker { committed: true, coordinator_epoch: 0 },
        );
        BatchMut::parse(&mut bytes).unwrap().set_base_offset(Offset(9));
        let clean =
            |bytes: &[u8], now| rewritten(bytes, &mut CleanedTransactions::new([], true), &LastBatches::new(), now);

        let (outcome, left) = clean(&clean(&bytes, NOW).1, LATER);
        let left = BatchView::parse(&left).unwrap();
        assert_eq!((outcome, left.base_offset(), left.has_producer_id()), (FilterResult::Emptied, Offset(9), false));
        assert!(crate::given_up_batches::is_certainly_given_up(&left));
    }

    #[test]
    fn the_time_of_a_marker_begins_when_no_batch_of_its_transaction_is_left() {
        let (nobody, bytes) = (LastBatches::new(), marker(true));
        let mut builder = BatchBuilder::default().with_producer(ID, ProducerEpoch(1), Sequence(0), true);
        builder.append(Timestamp(1), Some(b"k"), None);
        let batch = builder.build();
        let mut met = CleanedTransactions::new([], true);
        met.on_batch(&BatchView::parse(&batch).unwrap());
        assert_eq!(rewritten(&bytes, &mut met, &nobody, LATER), (FilterResult::Kept, bytes.clone()));

        let none = || CleanedTransactions::new([], true);
        let (outcome, waiting) = rewritten(&bytes, &mut none(), &nobody, NOW);
        let view = BatchView::parse(&waiting).unwrap();
        assert_eq!((outcome, view.delete_horizon(), view.crc_is_valid()), (FilterResult::Changed, Some(LATER), true));
        let [old, new] = [&bytes, &waiting].map(|bytes| {
            let view = BatchView::parse(bytes).unwrap();
            let record = Records::new(&view, view.body()).unwrap().next().unwrap().unwrap();
            assert!(view.is_control() && view.is_transactional());
            (view.producer_id(), view.producer_epoch(), record.offset, record.timestamp, EndTxnMarker::parse(&record))
        });
        assert_eq!(old, new);
        let early = Timestamp(LATER.0 - 1);
        assert_eq!(rewritten(&waiting, &mut none(), &nobody, early), (FilterResult::Kept, waiting.clone()));
        let mut transactions = none();
        assert_eq!(rewritten(&waiting, &mut transactions, &nobody, LATER), (FilterResult::Dropped, Vec::new()));
        assert_eq!(transactions.take_findings().dropped_marker, Some(Offset(9)));
    }

    #[test]
    fn a_marker_that_readers_may_be_waiting_for_stays() {
        let nobody = LastBatches::new();
        let (_, waiting) = rewritten(&marker(false), &mut CleanedTransactions::new([], true), &nobody, NOW);
        let mut listed = CleanedTransactions::new([aborted()], true);
        assert_eq!(rewritten(&waiting, &mut listed, &nobody, LATER), (FilterResult::Kept, waiting.clone()));
        assert_eq!(listed.take_findings().marker_only, [aborted()], "fetches need not list it any more");
        // Recovery may restore an older list of aborted transactions, so the marker must stay.
        for listed in [vec![], vec![aborted()]] {
            let mut transactions = CleanedTransactions::new(listed, false);
            assert_eq!(rewritten(&waiting, &mut transactions, &nobody, LATER), (FilterResult::Kept, waiting.clone()));
            assert_eq!(transactions.take_findings().marker_only, []);
        }
        assert_eq!(
            rewritten(&waiting, &mut CleanedTransactions::new([], true), &nobody, LATER).0,
            FilterResult::Dropped
        );
    }

    #[test]
    fn the_marker_that_has_begun_the_epoch_of_a_living_producer_stays_whole() {
        let (_, waiting) = rewritten(&marker(true), &mut CleanedTransactions::new([], true), &LastBatches::new(), NOW);
        let outcome = |last| {
            let living = LastBatches::from([(ID, last)]);
            rewritten(&waiting, &mut CleanedTransactions::new([], true), &living, LATER)
        };
        assert_eq!(outcome((None, ProducerEpoch(2))), (FilterResult::Kept, waiting.clone()));
        assert_eq!(outcome((None, ProducerEpoch(3))).0, FilterResult::Dropped);
        assert_eq!(outcome((Some(Offset(30)), ProducerEpoch(2))).0, FilterResult::Dropped, "a batch has the epoch too");
    }
}
