//! Keeps a stated outcome for which a give-up has had no offset left. It depends on a later faulty range: if that comes back
//! instead of being given up too, the transaction may end at another marker.
//!
//! So a given-up marker stores the outcome in a header. Each replica follows the transaction from there to its marker, and
//! refuses the batches that would change its outcome.
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use record::{BatchView, Offset, ProducerId, Records};

use super::filler::marker_of;
use super::unseen_markers::{SearchEnd, search_from};
use super::{RepairError, overlap};
use crate::given_up_batches::is_given_up;
use crate::journal::record::Fields;
use crate::log::Log;

pub(super) const OUTCOME_HEADER: &[u8] = b"ottla.outcome";
/// The awaited offset of an outcome that no header has.
const NOT_STORED: Offset = Offset(i64::MAX);

pub(super) struct PostponedOutcome {
    pub producer_id: ProducerId,
    pub commits: bool,
    /// The end of the given-up offsets.
    pub given_up_end: Offset,
    /// The start of the faulty range on which the outcome depends.
    pub awaited: Offset,
}

/// Batches that cannot be a part of the log, since a transaction might get another outcome than was stated for it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct OutcomeConflict {
    pub offsets: Range<Offset>,
    /// Whether they are what another copy has given up. If not, they are the original batches.
    pub are_given_up: bool,
}

/// Follows batches in the order of their offsets.
#[derive(Default)]
pub(super) struct PostponedOutcomes {
    pending: BTreeMap<ProducerId, Pending>,
    /// The outcomes that are not brought about, each with the offset at which that has become clear.
    missed: Vec<(Pending, Offset)>,
    /// The end of the first range that is still faulty, and to which an outcome was left.
    unsettled_end: Option<Offset>,
}

struct Pending {
    outcome: PostponedOutcome,
    /// The offset of the marker that stores it.
    stored_at: Offset,
    /// Whether the awaited range has come back. The outcome cannot be left to a further one then, which may have no offset
    /// for it, or lie behind the producer's next transaction.
    is_awaited_back: bool,
}

impl PostponedOutcome {
    pub fn encode(&self) -> Vec<u8> {
        let numbers = [self.producer_id.0, self.given_up_end.0, self.awaited.0];
        numbers.into_iter().flat_map(i64::to_be_bytes).chain([u8::from(self.commits)]).collect()
    }

    fn decode(value: &[u8]) -> Option<Self> {
        let mut fields = Fields(value);
        Some(Self {
            producer_id: ProducerId(fields.i64()?),
            given_up_end: Offset(fields.i64()?),
            awaited: Offset(fields.i64()?),
            commits: fields.take()? == [1],
        })
    }
}

impl PostponedOutcomes {
    /// Reads the outcomes that are stored within these offsets, and still pending at their end (blocking).
    pub fn read(log: &Log, offsets: Range<Offset>) -> Result<Self, RepairError> {
        let mut outcomes = Self::default();
        let mut from = offsets.start.max(log.ends().log_start);
        while from < offsets.end {
            let search_end = search_from(log, from, u64::MAX, &mut |batch| {
                if batch.base_offset() < offsets.end {
                    outcomes.apply(batch);
                }
                if batch.next_offset() < offsets.end { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            match search_end {
                SearchEnd::Faulty(range) if range.start < offsets.end => {
                    outcomes.pass_damage(range.end);
                    from = range.end;
                }
                SearchEnd::Faulty(_) | SearchEnd::Found | SearchEnd::LogEnd => break,
                SearchEnd::Unread => return Err(RepairError::Postponed("earlier records cannot be read now")),
            }
        }
        Ok(outcomes)
    }

    /// Expects an outcome whose marker another copy has put behind the `given_up` offsets. No header stores it, so it cannot
    /// be left to a later repair.
    pub fn expect(&mut self, producer_id: ProducerId, commits: bool, given_up: &Range<Offset>) {
        let outcome = PostponedOutcome { producer_id, commits, given_up_end: given_up.end, awaited: NOT_STORED };
        self.pending.entry(producer_id).or_insert(Pending {
            outcome,
            stored_at: given_up.start,
            is_awaited_back: false,
        });
    }

    pub fn apply(&mut self, batch: &BatchView<'_>) {
        let offset = batch.base_offset();
        if is_given_up(batch) {
            self.leave_to_range_at(offset);
        } else {
            self.pending.values_mut().for_each(|pending| pending.is_awaited_back |= pending.outcome.awaited <= offset);
        }

        let Some(marker) = marker_of(batch) else { return };
        let ended = self.pending.remove(&batch.producer_id());
        let missed = ended.filter(|pending| pending.outcome.commits != marker.committed);
        self.missed.extend(missed.map(|pending| (pending, batch.next_offset())));
        if is_given_up(batch) {
            self.add_stored(batch);
        }
    }

    fn add_stored(&mut self, marker: &BatchView<'_>) {
        let records = Records::new(marker, marker.body()).into_iter().flatten().flatten();
        let headers = records.flat_map(|record| record.headers.iter()).filter(|(name, _)| *name == OUTCOME_HEADER);
        for outcome in headers.filter_map(|(_, value)| PostponedOutcome::decode(value?)) {
            let pending = Pending { outcome, stored_at: marker.base_offset(), is_awaited_back: false };
            self.pending.insert(pending.outcome.producer_id, pending);
        }
    }

    /// Continues at `end`, behind offsets that stay faulty.
    pub fn pass_damage(&mut self, end: Offset) {
        let unstored = self.pending.extract_if(.., |_, pending| pending.outcome.awaited == NOT_STORED);
        self.missed.extend(unstored.map(|(_, pending)| (pending, end)));

        if self.pending.values().any(|pending| pending.outcome.awaited <= end) {
            self.unsettled_end.get_or_insert(end);
        }
        self.leave_to_range_at(end);
    }

    /// Leaves the outcomes to the repair of a later range, which is faulty or given up at `offset`.
    fn leave_to_range_at(&mut self, offset: Offset) {
        let passed = self.pending.extract_if(.., |_, pending| pending.outcome.awaited <= offset);
        let missed = passed.map(|(_, pending)| pending).filter(|pending| pending.is_awaited_back);
        self.missed.extend(missed.map(|pending| (pending, offset)));
    }

    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Returns a conflict that the batches for the `repaired` ranges would cause. All batches up to the markers, or up to
    /// the log's end, must have been applied.
    pub fn into_conflict(mut self, repaired: &[Range<Offset>], unseen_end: Offset) -> Option<OutcomeConflict> {
        self.missed.extend(self.pending.into_values().map(|pending| (pending, Offset(i64::MAX))));

        let conflicts = self.missed.into_iter().flat_map(|(Pending { outcome, stored_at, .. }, end)| {
            let given_up = OutcomeConflict { offsets: stored_at..outcome.given_up_end, are_given_up: true };
            [given_up, OutcomeConflict { offsets: outcome.given_up_end..end, are_given_up: false }]
        });

        // The markers that are still to be written may need the offsets of all further ranges.
        let further = self.unsettled_end.map(|end| OutcomeConflict { offsets: end..unseen_end, are_given_up: false });
        conflicts.chain(further).find(|conflict| repaired.iter().any(|range| conflict.overlaps(range)))
    }
}

impl OutcomeConflict {
    pub fn overlaps(&self, offsets: &Range<Offset>) -> bool {
        overlap(&self.offsets, offsets).is_some()
    }
}
