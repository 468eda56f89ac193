//! Tracks the transactions that hold back the last stable offset: open ones, and those whose marker is not below the
//! high watermark. Also lists aborted transactions, which `read_committed` consumers must skip.

use std::collections::BTreeMap;
use std::ops::Range;

use record::{Offset, ProducerId};

use super::UnseenBatches;

/// A committed or aborted transaction that has records on this partition.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct CompletedTxn {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// The offset of the transaction marker.
    pub last_offset: Offset,
    pub aborted: bool,
}

/// An aborted transaction, like an entry of Kafka's transaction index.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct AbortedTransaction {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// The offset of the abort marker.
    pub last_offset: Offset,
    /// The last stable offset after the abort: transactions that end later begin at or above it.
    pub last_stable_offset: Offset,
}

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Transactions {
    // Open transactions by their first offset, at most one for each producer.
    pub(super) open: BTreeMap<Offset, ProducerId>,
    // Completed transactions whose markers are not yet below the high watermark, by first offset.
    pub(super) unreplicated: BTreeMap<Offset, (ProducerId, Offset)>,
    /// The aborted transactions that the log still holds, in the order of their markers.
    pub(super) aborted: Vec<AbortedTransaction>,
    /// It is set while the log has faulty ranges whose batches were never applied.
    pub(super) unseen: Option<UnseenBatches>,
}

impl Transactions {
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty() && self.unreplicated.is_empty() && self.aborted.is_empty() && self.unseen.is_none()
    }

    pub(super) fn begin(&mut self, id: ProducerId, first: Offset) {
        self.open.insert(first, id);
    }

    pub(super) fn end(&mut self, id: ProducerId, first: Offset, marker: Offset, aborted: bool) -> CompletedTxn {
        self.open.remove(&first);
        self.unreplicated.insert(first, (id, marker));
        if aborted {
            self.aborted.push(AbortedTransaction {
                producer_id: id,
                first_offset: first,
                last_offset: marker,
                last_stable_offset: self.open.keys().next().copied().unwrap_or(marker.next()),
            });
        }
        CompletedTxn { producer_id: id, first_offset: first, last_offset: marker, aborted }
    }

    pub(super) fn replicated_to(&mut self, high_watermark: Offset) {
        self.unreplicated.retain(|_, (_, marker)| *marker >= high_watermark);
    }

    pub(super) fn log_start_moved(&mut self, log_start: Offset) {
        self.replicated_to(log_start);
        let gone = self.aborted.partition_point(|aborted| aborted.last_offset < log_start);
        self.aborted.drain(..gone);
        self.aborted.shrink_to(2 * self.aborted.len());
    }

    /// Removes these aborted transactions. `gone` must be in marker order.
    pub(super) fn forget_aborted(&mut self, gone: &[AbortedTransaction]) {
        let mut gone = gone.iter().peekable();
        self.aborted.retain(|aborted| {
            while gone.next_if(|gone| gone.last_offset < aborted.last_offset).is_some() {}
            gone.next_if_eq(&aborted).is_none()
        });
        self.aborted.shrink_to(2 * self.aborted.len());
    }

    /// Returns exactly the aborted transactions with records in `range`. An extra one would make the consumer skip that
    /// producer's records until it sees an abort marker.
    pub(super) fn aborted_within(&self, range: Range<Offset>) -> Vec<AbortedTransaction> {
        let ended = self.aborted.partition_point(|aborted| aborted.last_offset < range.start);
        let mut found = Vec::new();
        for aborted in &self.aborted[ended..] {
            if aborted.first_offset < range.end {
                found.push(*aborted);
            }
            if aborted.last_stable_offset >= range.end {
                break;
            }
        }
        found
    }

    /// The producers and first offsets of the known transactions that begin below `offset` and do not end below it.
    pub(super) fn spanning(&self, offset: Offset) -> Vec<(ProducerId, Offset)> {
        let open = self.open.range(..offset).map(|(first, id)| (*id, *first));
        let ended = self.unreplicated.range(..offset).filter(|(_, (_, marker))| *marker >= offset);
        let aborted = self.aborted_within(offset..offset).into_iter().map(|it| (it.producer_id, it.first_offset));
        open.chain(ended.map(|(first, (id, _))| (*id, *first))).chain(aborted).collect()
    }

    pub(super) fn first_undecided_offset(&self) -> Option<Offset> {
        let open = self.open.keys().next().copied();
        open.into_iter().chain(self.unseen.and_then(UnseenBatches::held_offset)).min()
    }

    pub(super) fn first_unstable_offset(&self) -> Option<Offset> {
        let unreplicated = self.unreplicated.keys().next().copied();
        self.first_undecided_offset().into_iter().chain(unreplicated).min()
    }
}
