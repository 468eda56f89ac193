//! What a producer state knows of batches that it has never seen, since recovery found them damaged. They may have had
//! transaction markers, so the state's outcomes are in doubt until the repair has corrected them.
use record::{Offset, ProducerId};

use super::{AbortedTransaction, ProducerState};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct UnseenBatches {
    /// The first offset of the transactions whose outcome is in doubt. Without any it is `end`.
    pub first_in_doubt: Offset,
    /// The state has seen all batches from here on.
    pub end: Offset,
}

/// What a producer's recovered batches show, and the state lacks.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum OutcomeCorrection {
    /// The marker aborts the producer's records from `first_offset` on.
    Abort { id: ProducerId, first_offset: Offset, marker: Offset },
    /// The marker lies within what the state takes for one aborted or open transaction. The rest of that begins at
    /// `next_first_offset`, if it has records.
    Split { id: ProducerId, marker: Offset, committed: bool, next_first_offset: Option<Offset> },
    /// The offset has another batch than the abort marker that the state lists.
    Unlist { marker: Offset },
}

impl UnseenBatches {
    pub(super) fn held_offset(self) -> Option<Offset> {
        Some(self.first_in_doubt).filter(|first| *first < self.end)
    }

    pub(super) fn below(self, end: Offset) -> Self {
        Self { first_in_doubt: self.first_in_doubt.min(end), end: self.end.min(end) }
    }
}

impl ProducerState {
    pub(crate) fn unseen(&self) -> Option<UnseenBatches> {
        self.transactions.unseen
    }

    /// Advances the state's end offset over damaged batches. Each open transaction may have ended among them.
    pub(crate) fn apply_unseen(&mut self, end: Offset) {
        if end > self.end {
            let first_in_doubt = self.transactions.open.keys().next().copied().unwrap_or(end);
            self.add_unseen(UnseenBatches { first_in_doubt, end });
            self.end = end;
        }
    }

    pub(crate) fn add_unseen(&mut self, added: UnseenBatches) {
        let known = self.transactions.unseen.unwrap_or(added);
        let end = known.end.max(added.end);
        let first_in_doubt = known.held_offset().into_iter().chain(added.held_offset()).min().unwrap_or(end);
        self.transactions.unseen = Some(UnseenBatches { first_in_doubt, end });
    }

    /// Ends the doubt about earlier transactions. Batches below the same end may still be unseen.
    pub(crate) fn release_unseen(&mut self) {
        if let Some(unseen) = &mut self.transactions.unseen {
            unseen.first_in_doubt = unseen.end;
        }
    }

    /// Ends the open transactions whose records are all deleted. Their markers may have been deleted unseen, and they would
    /// then hold the last stable offset for ever.
    pub(crate) fn end_transactions_below(&mut self, log_start: Offset) {
        self.transactions.open.retain(|first_offset, id| {
            let entry = self.producers.get_mut(id).filter(|it| it.last_offset().max(*first_offset) < log_start);
            entry.map(|entry| entry.txn_first_offset = None).is_none()
        });
    }

    pub(crate) fn forget_unseen(&mut self) {
        self.transactions.unseen = None;
    }

    /// Applies corrections, which are in the order of their markers. One that was applied before changes nothing.
    pub(crate) fn correct_outcomes(&mut self, corrections: &[OutcomeCorrection]) {
        for correction in corrections {
            match *correction {
                OutcomeCorrection::Abort { id, first_offset, marker } => self.list_aborted(id, first_offset, marker),
                OutcomeCorrection::Split { id, marker, committed, next_first_offset } => {
                    let of_open = self.split_open(id, marker, next_first_offset);
                    let first_offset = of_open.or_else(|| self.split_aborted(id, marker, next_first_offset));
                    if let Some(first_offset) = first_offset.filter(|_| !committed) {
                        self.list_aborted(id, first_offset, marker);
                    }
                }
                OutcomeCorrection::Unlist { marker } => self.transactions.aborted.retain(|it| it.last_offset != marker),
            }
        }

        // Searches end at an entry before which no later transaction begins.
        let transactions = &mut self.transactions;
        let mut earliest = transactions.open.keys().next().copied().unwrap_or(Offset(i64::MAX));
        for aborted in transactions.aborted.iter_mut().rev() {
            aborted.last_stable_offset = aborted.last_stable_offset.min(earliest);
            earliest = earliest.min(aborted.first_offset);
        }
    }

    fn list_aborted(&mut self, producer_id: ProducerId, first_offset: Offset, marker: Offset) {
        let list = &mut self.transactions.aborted;
        match list.binary_search_by_key(&marker, |aborted| aborted.last_offset) {
            Ok(index) => list[index].first_offset = list[index].first_offset.min(first_offset),
            Err(index) => list.insert(
                index,
                AbortedTransaction {
                    producer_id,
                    first_offset,
                    last_offset: marker,
                    last_stable_offset: marker.next(),
                },
            ),
        }
    }

    /// Ends the producer's open transaction at `marker`, if it began before. Returns its first offset then.
    fn split_open(&mut self, id: ProducerId, marker: Offset, next_first_offset: Option<Offset>) -> Option<Offset> {
        let entry = self.producers.get_mut(&id)?;
        let first_offset = entry.txn_first_offset.filter(|first| *first < marker)?;
        entry.txn_first_offset = next_first_offset;

        self.transactions.end(id, first_offset, marker, false);
        if let Some(next_first_offset) = next_first_offset {
            self.transactions.begin(id, next_first_offset);
        }
        Some(first_offset)
    }

    /// Takes the part up to `marker` from the producer's aborted transaction around it. Returns that part's first offset.
    fn split_aborted(&mut self, id: ProducerId, marker: Offset, next_first_offset: Option<Offset>) -> Option<Offset> {
        let list = &mut self.transactions.aborted;
        let is_around = |it: &AbortedTransaction| (it.first_offset..it.last_offset).contains(&marker);
        let index = list.iter().position(|it| it.producer_id == id && is_around(it))?;
        let first_offset = list[index].first_offset;
        match next_first_offset.filter(|next| *next < list[index].last_offset) {
            Some(next_first_offset) => list[index].first_offset = next_first_offset,
            None => _ = list.remove(index),
        }
        Some(first_offset)
    }
}
