//! Finds the transactions whose markers may be among given-up offsets that the log has never seen. Nothing in the log tells
//! their outcomes, so the operator states them, and the given-up offsets get the markers that bring them about.
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use env::collections::{ColdSort, Collect};
use record::{BatchView, Offset, ProducerId};

use super::RepairError;
use super::filler::{OpenTransactions, marker_of};
use super::unseen_markers::{SearchEnd, search_from};
use crate::log::Log;

/// Whether the operator commits each transaction in doubt, by its [last offset](TransactionInDoubt::last_offset).
pub type StatedOutcomes = BTreeMap<Offset, bool>;

/// A transaction that is open where the lost offsets begin.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct TransactionInDoubt {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// The offset of its last record before the lost ones.
    pub last_offset: Offset,
    /// The first lost offset.
    pub lost_start: Offset,
    /// The offset of the producer's next marker that is known, and whether it commits.
    pub next_marker: Option<(Offset, bool)>,
    /// The span of the producer's records between the lost offsets and that marker.
    later_offsets: Option<Range<Offset>>,
    at_later_damage: Option<LaterDamage>,
}

/// The first faulty range between the lost offsets and the producer's next marker.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct LaterDamage {
    start: Offset,
    /// The offset of the producer's last record before it.
    last_offset: Offset,
}

/// Returns the transactions in doubt among those that are `open` at the start of the `lost` offsets (blocking).
pub(super) fn find(
    log: &Log,
    open: &OpenTransactions,
    lost: &Range<Offset>,
) -> Result<Vec<TransactionInDoubt>, RepairError> {
    let log_start = log.ends().tiered_start;
    let with_records = open.offsets().filter(|(_, _, last_offset)| *last_offset >= log_start);
    let in_doubt = with_records.map(|(producer_id, first_offset, last_offset)| TransactionInDoubt {
        producer_id,
        first_offset: first_offset.max(log_start),
        last_offset,
        lost_start: lost.start,
        next_marker: None,
        later_offsets: None,
        at_later_damage: None,
    });
    let mut search = MarkerSearch { unended: in_doubt.map(|it| (it.producer_id, it)).collect_map(), ended: Vec::new() };

    // The log may have seen a part of the lost offsets.
    for aborted in log.state().uncommitted_within(lost).iter().filter(|it| lost.contains(&it.marker)) {
        search.end(aborted.producer_id, aborted.marker, false);
    }

    let mut from = lost.end;
    while !search.unended.is_empty() {
        match search_from(log, from, u64::MAX, &mut |batch| search.apply(batch))? {
            SearchEnd::Found | SearchEnd::LogEnd => break,
            SearchEnd::Unread => return Err(RepairError::Postponed("later records cannot be read now")),
            SearchEnd::Faulty(range) => {
                search.pass_damage(range.start.max(from));
                from = range.end;
            }
        }
    }

    let mut found: Vec<_> = search.ended.into_iter().chain(search.unended.into_values()).collect();
    found.cold_sort_by_key(|it| it.last_offset);
    Ok(found)
}

/// Returns the markers that give these transactions their stated outcomes, at some of the `free` lost offsets. Returns
/// `None` if an outcome is not stated, or if the outcomes need more markers than can have been lost.
pub(super) fn markers_for(
    in_doubt: &[TransactionInDoubt],
    outcomes: &StatedOutcomes,
    free: impl Iterator<Item = Offset>,
) -> Option<Vec<(Offset, ProducerId, bool)>> {
    let mut wanted = Vec::new();
    for transaction in in_doubt {
        let committed = *outcomes.get(&transaction.last_offset)?;
        wanted.extend(transaction.need(committed, outcomes).map(|need| (need, transaction, committed)));
    }

    let deadline = |it: &TransactionInDoubt| it.next_marker.map_or(Offset(i64::MAX), |(offset, _)| offset);
    wanted.cold_sort_by_key(|(need, it, _)| (*need, deadline(it), it.last_offset));

    let mut free = free.peekable();
    let mut markers = Vec::new();
    for (need, transaction, committed) in wanted {
        match free.next_if(|offset| *offset < deadline(transaction)) {
            Some(offset) => markers.push((offset, transaction.producer_id, committed)),
            None if need == MarkerNeed::Here => return None,
            None => {}
        }
    }
    Some(markers)
}

/// How urgently a transaction needs a marker among the lost offsets.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum MarkerNeed {
    Here,
    /// The later damage may get it instead.
    HereOrLater,
    /// The next marker has the same outcome, unless the later damage hides another.
    Precaution,
}

impl TransactionInDoubt {
    fn need(&self, committed: bool, outcomes: &StatedOutcomes) -> Option<MarkerNeed> {
        let agrees = self.next_marker.is_some_and(|(_, next_commits)| next_commits == committed);
        let Some(later) = &self.at_later_damage else { return (!agrees).then_some(MarkerNeed::Here) };

        // Without a marker here, it shares the outcome of the producer's records before that damage.
        Some(match outcomes.get(&later.last_offset) {
            Some(later_commits) if *later_commits != committed => MarkerNeed::Here,
            None => MarkerNeed::Here,
            Some(_) if agrees => MarkerNeed::Precaution,
            Some(_) => MarkerNeed::HereOrLater,
        })
    }

    /// The producer's records between the lost offsets and later damage. If they have the same outcome, this transaction
    /// needs no marker of its own.
    pub(super) fn continuation(&self) -> Option<Self> {
        let later = self.at_later_damage.filter(|later| later.last_offset > self.last_offset)?;
        Some(Self {
            first_offset: self.later_offsets.as_ref()?.start,
            last_offset: later.last_offset,
            lost_start: later.start,
            later_offsets: self.later_offsets.clone().filter(|offsets| offsets.end > later.start),
            at_later_damage: None,
            ..self.clone()
        })
    }

    /// Whether the producer has records between the lost offsets and its next marker.
    pub fn has_later_records(&self) -> bool {
        self.later_offsets.is_some()
    }
}

/// Follows the producers of the transactions in doubt up to their next markers.
struct MarkerSearch {
    unended: BTreeMap<ProducerId, TransactionInDoubt>,
    ended: Vec<TransactionInDoubt>,
}

impl MarkerSearch {
    fn apply(&mut self, batch: &BatchView<'_>) -> ControlFlow<()> {
        if let Some(marker) = marker_of(batch) {
            self.end(batch.producer_id(), batch.base_offset(), marker.committed);
        } else if let Some(transaction) = self.unended.get_mut(&batch.producer_id()) {
            let start = transaction.later_offsets.as_ref().map_or(batch.base_offset(), |offsets| offsets.start);
            transaction.later_offsets = Some(start..batch.next_offset());
        }
        if self.unended.is_empty() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn pass_damage(&mut self, start: Offset) {
        for transaction in self.unended.values_mut() {
            let last_offset = transaction.later_offsets.as_ref().map_or(transaction.last_offset, |it| it.end - 1);
            transaction.at_later_damage.get_or_insert(LaterDamage { start, last_offset });
        }
    }

    fn end(&mut self, id: ProducerId, marker: Offset, committed: bool) {
        let transaction = self.unended.remove(&id);
        self.ended.extend(transaction.map(|it| TransactionInDoubt { next_marker: Some((marker, committed)), ..it }));
    }
}
