//! Tracks during compaction which batches were aborted and which markers are obsolete, like Kafka's
//! `CleanedTransactionMetadata`. Cleaning stops below the last stable offset, so every transaction is decided.

use std::collections::{BTreeMap, BTreeSet};

use record::{BatchView, Offset, ProducerId};

use crate::producer_state::AbortedTransaction;

/// The cleaner's transaction state. It must see every batch from the start of the log, in order.
pub struct CleanedTransactions {
    /// Aborted transactions by producer id and marker offset. A producer's transactions do not overlap, so only the
    /// next marker after a batch can have aborted it.
    aborted: BTreeMap<(ProducerId, Offset), AbortedTransaction>,
    /// See [`super::CleanerInput::is_aborted_list_durable`].
    is_aborted_list_durable: bool,
    /// See [`super::CleanerInput::forgets_aborted_early`].
    pub(super) forgets_early: bool,
    /// Producers with a transactional batch that no marker has followed yet.
    unfinished: BTreeSet<ProducerId>,
    findings: TransactionFindings,
}

/// What compaction found out about transactions, for the cleaner thread to apply to the log.
#[derive(Debug, Default)]
pub struct TransactionFindings {
    /// Aborted transactions of which only the marker remains, in marker order. Fetch responses need not list them.
    pub marker_only: Vec<AbortedTransaction>,
    /// The offset of the last marker that was dropped. Older producer snapshots are now invalid, since their open
    /// transactions would never end.
    pub dropped_marker: Option<Offset>,
}

/// What remains of a transaction besides its marker.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum TransactionRemains {
    /// Some batches remain, if only as headers. Without the marker, readers would see an open transaction.
    Batches,
    /// The transaction is in the log's aborted list, or may be after recovery. Consumers then need its marker.
    Listed,
    Nothing,
}

impl CleanedTransactions {
    pub fn new(
        aborted: impl IntoIterator<Item = AbortedTransaction>,
        is_aborted_list_durable: bool,
    ) -> CleanedTransactions {
        let aborted = aborted.into_iter().map(|it| ((it.producer_id, it.last_offset), it)).collect();
        CleanedTransactions {
            aborted,
            is_aborted_list_durable,
            forgets_early: false,
            unfinished: BTreeSet::new(),
            findings: TransactionFindings::default(),
        }
    }

    /// Whether this batch belongs to an aborted transaction.
    pub fn is_aborted(&self, batch: &BatchView<'_>) -> bool {
        let id = batch.producer_id();
        let next = self.aborted.range((id, batch.last_offset())..=(id, Offset(i64::MAX))).next();
        batch.is_transactional()
            && !batch.is_control()
            && next.is_some_and(|(_, aborted)| aborted.first_offset <= batch.last_offset())
    }

    /// Records a data batch, whether or not compaction retains it.
    pub fn on_batch(&mut self, batch: &BatchView<'_>) {
        if batch.is_transactional() {
            self.unfinished.insert(batch.producer_id());
        }
    }

    /// Records a transaction marker, and returns what remains of its transaction.
    pub fn on_marker(&mut self, marker: &BatchView<'_>, committed: bool) -> TransactionRemains {
        if self.unfinished.remove(&marker.producer_id()) {
            return TransactionRemains::Batches;
        }
        let listed = self.aborted.get(&(marker.producer_id(), marker.last_offset()));
        if self.is_aborted_list_durable || self.forgets_early {
            self.findings.marker_only.extend(listed);
        }

        if !self.is_aborted_list_durable {
            return if committed { TransactionRemains::Nothing } else { TransactionRemains::Listed };
        }
        if listed.is_some() { TransactionRemains::Listed } else { TransactionRemains::Nothing }
    }

    pub fn on_marker_dropped(&mut self, marker: &BatchView<'_>) {
        self.findings.dropped_marker = Some(marker.last_offset());
    }

    /// Returns the transactions and markers that compaction has found obsolete since the last call.
    pub fn take_findings(&mut self) -> TransactionFindings {
        std::mem::take(&mut self.findings)
    }
}

#[cfg(test)]
mod tests {
    use record::{BatchBuilder, ProducerEpoch, Sequence, Timestamp};

    use super::*;

    #[test]
    fn a_batch_is_aborted_if_it_lies_between_its_producer_s_first_one_and_the_marker() {
        let aborted = |id, first, marker| AbortedTransaction {
            producer_id: ProducerId(id),
            first_offset: Offset(first),
            last_offset: Offset(marker),
            last_stable_offset: Offset(marker + 1),
        };
        let transactions = CleanedTransactions::new([aborted(1, 10, 20), aborted(2, 12, 30), aborted(1, 40, 50)], true);
        let is_aborted = |id, offset, transactional| {
            let mut builder =
                BatchBuilder::default().with_producer(ProducerId(id), ProducerEpoch(0), Sequence(0), transactional);
            builder.base_offset = Offset(offset);
            builder.append(Timestamp(1), None, None);
            transactions.is_aborted(&BatchView::parse(&builder.build()).unwrap())
        };
        assert_eq!([9, 10, 19, 25, 39, 40, 49, 51].map(|offset| is_aborted(1, offset, true)), {
            [false, true, true, false, false, true, true, false]
        });
        assert_eq!([11, 12, 29, 31].map(|offset| is_aborted(2, offset, true)), [false, true, true, false]);
        assert!(!is_aborted(3, 15, true) && !is_aborted(1, 15, false));
    }
}
