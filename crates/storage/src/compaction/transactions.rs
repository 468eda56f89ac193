//! Which batches belong to aborted transactions, and which end markers have outlived theirs: Kafka's
//! `CleanedTransactionMetadata`. A run ends below the last stable offset, so every transaction that it meets is decided.

use std::collections::{BTreeMap, BTreeSet};

use record::{BatchView, Offset, ProducerId};

use crate::producer_state::AbortedTransaction;

/// What a run knows of transactions. It must meet all batches from the log's beginning on, in their order.
pub struct CleanedTransactions {
    /// Aborted transactions by producer and marker. The transactions of a producer follow one another, so only the next
    /// marker behind a batch can have aborted it.
    aborted: BTreeMap<(ProducerId, Offset), AbortedTransaction>,
    /// As in [`super::Part`].
    is_aborted_list_durable: bool,
    /// Producers of which a transactional batch was met, and no marker behind it.
    unfinished: BTreeSet<ProducerId>,
    findings: TransactionFindings,
}

/// What a part of a run has found out about transactions, and the compactor must know.
#[derive(Debug, Default)]
pub struct TransactionFindings {
    /// Aborted transactions of which the log holds nothing but the marker, by their markers: readers need not be told of them.
    pub marker_only: Vec<AbortedTransaction>,
    /// The newest marker that is not written again. An older state of the log's producers no longer fits the log: its
    /// open transactions would never end.
    pub dropped_marker: Option<Offset>,
}

/// What there is of a transaction besides its marker.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum TransactionRemains {
    /// Batches are left, if only their headers: without the marker the transaction would be open for whoever reads
    /// them.
    Batches,
    /// Readers are told that the transaction was aborted, or may be after a start: they skip the producer's records up
    /// to the marker.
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
            unfinished: BTreeSet::new(),
            findings: TransactionFindings::default(),
        }
    }

    /// Whether the records of this batch are of a transaction that was aborted.
    pub fn is_aborted(&self, batch: &BatchView<'_>) -> bool {
        let id = batch.producer_id();
        let next = self.aborted.range((id, batch.last_offset())..=(id, Offset(i64::MAX))).next();
        batch.is_transactional()
            && !batch.is_control()
            && next.is_some_and(|(_, aborted)| aborted.first_offset <= batch.last_offset())
    }

    /// A batch of data was met, whatever becomes of it.
    pub fn on_batch(&mut self, batch: &BatchView<'_>) {
        if batch.is_transactional() {
            self.unfinished.insert(batch.producer_id());
        }
    }

    /// An end marker was met.
    pub fn on_marker(&mut self, marker: &BatchView<'_>, committed: bool) -> TransactionRemains {
        if self.unfinished.remove(&marker.producer_id()) {
            return TransactionRemains::Batches;
        }
        let listed = self.aborted.get(&(marker.producer_id(), marker.last_offset()));
        if !self.is_aborted_list_durable {
            return if committed { TransactionRemains::Nothing } else { TransactionRemains::Listed };
        }
        self.findings.marker_only.extend(listed);
        if listed.is_some() { TransactionRemains::Listed } else { TransactionRemains::Nothing }
    }

    /// This marker is not written again.
    pub fn on_marker_dropped(&mut self, marker: &BatchView<'_>) {
        self.findings.dropped_marker = Some(marker.last_offset());
    }

    /// What was found out since the last call.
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
