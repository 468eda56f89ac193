//! Decides whether a log with unseen batches may take offsets that another copy has given up. Those have markers only for
//! the transactions that were open there. This log has others if it has got an earlier range back, which that copy has lost.
use std::collections::BTreeMap;
use std::ops::Range;

use record::{Offset, ProducerId};

use super::recoverable_batches::TransactionalBatch;
use super::{LogChunk, OutcomeConflict, RepairError};

/// Compares this log's open transactions with the other copy's batches before the given-up offsets.
pub struct OpenTransactionCheck {
    /// The first offset of each transaction, and whether the other copy has shown a batch of it.
    open: BTreeMap<ProducerId, (Offset, bool)>,
    next: Offset,
    given_up: Range<Offset>,
}

impl OpenTransactionCheck {
    pub(super) fn new(open: impl Iterator<Item = (ProducerId, Offset)>, given_up: Range<Offset>) -> Self {
        let mut check = Self { open: BTreeMap::new(), next: given_up.start, given_up };
        for (id, first_offset) in open {
            check.open.insert(id, (first_offset, false));
            check.next = check.next.min(first_offset);
        }
        check
    }

    /// The offset from which the other copy must be read, or `None` once the check has passed.
    pub fn next_offset(&self) -> Option<Offset> {
        (self.next < self.given_up.start).then_some(self.next)
    }

    /// Continues with what the other copy has at the next offset.
    pub fn add(&mut self, chunk: Option<&LogChunk>) -> Result<(), RepairError> {
        let conflict =
            RepairError::OtherOutcome(OutcomeConflict { offsets: self.given_up.clone(), are_given_up: true });
        let Some(chunk) = chunk.filter(|chunk| chunk.offsets.end > self.next) else { return Err(conflict) };
        self.next = chunk.offsets.end;

        let batches = chunk.views().filter_map(|batch| TransactionalBatch::of(&batch));
        for batch in batches.take_while(|batch| batch.offsets.start < self.given_up.start) {
            let transaction = self.open.get_mut(&batch.producer_id).filter(|(first, _)| *first < batch.offsets.end);
            match transaction {
                Some(_) if batch.commits.is_some() => return Err(conflict),
                Some((_, is_known)) => *is_known = true,
                None => {}
            }
        }

        let may_pass = self.next_offset().is_some() || self.open.values().all(|(_, is_known)| *is_known);
        if may_pass { Ok(()) } else { Err(conflict) }
    }
}
