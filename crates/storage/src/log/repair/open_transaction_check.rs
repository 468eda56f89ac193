//! Decides whether a log with unseen batches may take offsets that another copy has given up. Those have markers only for
//! the transactions that were open there. This log has others if it has got an earlier range back, which that copy has lost.
//!
//! The log may also take only the first of those offsets, and so miss markers that the copy has put into the rest.
use std::collections::BTreeMap;
use std::ops::Range;

use record::{Offset, ProducerId};

use super::postponed_outcomes::PostponedOutcomes;
use super::recoverable_batches::TransactionalBatch;
use super::{LogChunk, OutcomeConflict, RepairError};
use crate::given_up_batches::is_given_up;

/// Follows this log's open transactions through the other copy's batches, up to the end of what that has given up.
pub struct OpenTransactionCheck {
    /// The first offset of each transaction, and whether the other copy has shown a batch of it.
    open: BTreeMap<ProducerId, (Offset, bool)>,
    next: Option<Offset>,
    /// The offsets that the log is about to take.
    given_up: Range<Offset>,
    /// The producers whose given-up markers lie behind those offsets, and whether they commit.
    later_markers: Vec<(ProducerId, bool)>,
}

impl OpenTransactionCheck {
    pub(super) fn new(transactions: impl Iterator<Item = (ProducerId, Offset)>, given_up: Range<Offset>) -> Self {
        let mut open = BTreeMap::new();
        open.extend(transactions.map(|(id, first_offset)| (id, (first_offset, false))));
        let next = open.values().map(|(first_offset, _)| *first_offset).min();
        Self { open, next, given_up, later_markers: Vec::new() }
    }

    /// The offset from which the other copy must be read, or `None` once the check has passed.
    pub fn next_offset(&self) -> Option<Offset> {
        self.next
    }

    /// Continues with what the other copy has at the next offset.
    pub fn add(&mut self, chunk: Option<&LogChunk>) -> Result<(), RepairError> {
        let from = self.next.take().expect("the check has not passed yet");
        match chunk.filter(|chunk| chunk.offsets.end > from) {
            Some(chunk) => self.follow(chunk)?,
            None if from < self.given_up.start => return Err(self.conflict()),
            None => {}
        }

        let may_pass = self.next.is_some() || self.open.values().all(|(_, is_known)| *is_known);
        if may_pass { Ok(()) } else { Err(self.conflict()) }
    }

    fn follow(&mut self, chunk: &LogChunk) -> Result<(), RepairError> {
        for view in chunk.views() {
            let is_before = view.base_offset() < self.given_up.start;
            if self.open.is_empty() || !is_before && !is_given_up(&view) {
                return Ok(());
            }

            let Some(TransactionalBatch { producer_id: id, offsets, commits }) = TransactionalBatch::of(&view) else {
                continue;
            };
            let Some((_, is_known)) = self.open.get_mut(&id).filter(|(first, _)| *first < offsets.end) else {
                continue;
            };
            match commits {
                None => *is_known |= is_before,
                Some(_) if is_before || !*is_known => return Err(self.conflict()),
                Some(commits) => {
                    self.open.remove(&id);
                    self.later_markers.extend((offsets.start >= self.given_up.end).then_some((id, commits)));
                }
            }
        }
        self.next = Some(chunk.offsets.end);
        Ok(())
    }

    pub(super) fn hand_over(self, outcomes: &mut PostponedOutcomes) {
        assert!(self.next.is_none(), "the check has passed");
        for (id, commits) in self.later_markers {
            outcomes.expect(id, commits, &self.given_up);
        }
    }

    fn conflict(&self) -> RepairError {
        RepairError::OtherOutcome(OutcomeConflict { offsets: self.given_up.clone(), are_given_up: true })
    }
}
