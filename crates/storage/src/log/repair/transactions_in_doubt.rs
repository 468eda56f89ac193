//! Finds the transactions whose markers may be among given-up offsets that the log has never seen. Nothing in the log tells
//! their outcomes, so the operator states them, and the given-up offsets get the markers that bring them about.
//!
//! A transaction needs a marker if the producer's next records have another outcome, and any lost offset before those will do.
//! So the earliest deadlines get the free offsets first, which finds room for all markers if there is any. An outcome for
//! which no offset is left is [stored](super::postponed_outcomes), since the later ranges may come back.
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use env::collections::{ColdSort, Collect};
use record::{Offset, ProducerId};

use super::filler::OpenTransactions;
use super::postponed_outcomes::PostponedOutcome;
use super::recoverable_batches::{RecoverableBatches, TransactionalBatch};
use super::unseen_markers::{SearchEnd, search_from};
use super::{RepairError, overlap};
use crate::log::Log;
use crate::range_set::unite;

/// What an operator has said about the offsets that no copy has.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct StatedLoss {
    /// The offsets that may be given up.
    pub ranges: Vec<Range<Offset>>,
    /// Whether each transaction in doubt commits, by its [last offset](TransactionInDoubt::last_offset).
    pub outcomes: BTreeMap<Offset, bool>,
}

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
    lookahead: Lookahead,
}

/// How lost offsets bring the stated outcomes about.
#[derive(Default)]
pub(super) struct MarkerPlan {
    /// The offset and the producer of each marker, and whether it commits.
    pub markers: Vec<(Offset, ProducerId, bool)>,
    /// The outcomes that depend on a later faulty range, since no offset is left for their markers.
    pub postponed: Vec<PostponedOutcome>,
}

/// What lies between the lost offsets and the producer's next marker.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
struct Lookahead {
    /// The producer's next records, up to the first faulty range behind them.
    records: Option<Range<Offset>>,
    /// The start of that range. Those records are in doubt there.
    damage_behind_records: Option<Offset>,
    /// The producer's records behind that range.
    further_records: Option<Range<Offset>>,
    /// The start of the first faulty range that precedes the next records, and so could take the marker.
    damage_before_records: Option<Offset>,
    /// Whether a later range may still be repaired, and so bring any batch.
    has_unknown_batches: bool,
}

/// Returns the transactions in doubt among those that are `open` at the start of the `lost` offsets (blocking).
pub(super) fn find(
    log: &Log,
    open: &OpenTransactions,
    lost: &Range<Offset>,
    stated: &StatedLoss,
    recoverable: &RecoverableBatches,
) -> Result<Vec<TransactionInDoubt>, RepairError> {
    let log_start = log.ends().tiered_start;
    let with_records = open.offsets().filter(|(_, _, last_offset)| *last_offset >= log_start);
    let in_doubt = with_records.map(|(producer_id, first_offset, last_offset)| TransactionInDoubt {
        producer_id,
        first_offset: first_offset.max(log_start),
        last_offset,
        lost_start: lost.start,
        next_marker: None,
        lookahead: Lookahead::default(),
    });
    let mut search = MarkerSearch { unended: in_doubt.map(|it| (it.producer_id, it)).collect_map(), ended: Vec::new() };

    // This log cannot take what a copy has given up until the earlier ranges are settled, so it must not wait for that.
    let mut all_lost = recoverable.given_up.clone();
    stated.ranges.iter().for_each(|range| unite(&mut all_lost, range.clone()));

    search.apply_listed_aborts(log, lost);
    let mut from = lost.end;
    while !search.unended.is_empty() {
        let search_end = search_from(log, from, u64::MAX, &mut |batch| {
            TransactionalBatch::of(batch).inspect(|batch| search.apply(batch));
            if search.unended.is_empty() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        match search_end {
            SearchEnd::Found | SearchEnd::LogEnd => break,
            SearchEnd::Unread => return Err(RepairError::Postponed("later records cannot be read now")),
            SearchEnd::Faulty(range) => {
                let faulty = range.start.max(from)..range.end.min(log.ends().log_end);
                search.apply_faulty_range(log, &faulty, &all_lost, recoverable);
                from = range.end;
            }
        }
    }

    let mut found: Vec<_> = search.ended.into_iter().chain(search.unended.into_values()).collect();
    found.cold_sort_by_key(|it| it.last_offset);
    Ok(found)
}

/// Plans the markers for the stated outcomes, at some of the `free` offsets among the `lost` ones. Returns `None` if that
/// depends on an outcome that is not stated, or if the outcomes need more markers than can have been lost.
pub(super) fn plan_markers(
    in_doubt: &[TransactionInDoubt],
    stated: &StatedLoss,
    lost: &Range<Offset>,
    free: impl Iterator<Item = Offset>,
) -> Option<MarkerPlan> {
    let mut wanted = Vec::new();
    let mut precautions = Vec::new();
    for transaction in in_doubt {
        let committed = *stated.outcomes.get(&transaction.last_offset)?;
        if transaction.outcome_without_marker(stated) != Some(committed) {
            wanted.push((transaction, committed));
        } else if transaction.next_damage().is_some() {
            precautions.push((transaction, committed));
        }
    }
    wanted.cold_sort_by_key(|(it, _)| (it.may_wait(), it.deadline(), it.last_offset));

    // A marker that may turn out to be needless must not take the place of another.
    let mut continuations = wanted.iter().filter_map(|(it, _)| it.continuation());
    let are_all_needed = continuations.all(|it| stated.outcomes.contains_key(&it.last_offset));

    let mut free = free.peekable();
    let mut plan = MarkerPlan::default();
    for &(transaction, committed) in &wanted {
        match free.next_if(|offset| *offset < transaction.deadline()) {
            Some(offset) => plan.markers.push((offset, transaction.producer_id, committed)),
            None if transaction.may_wait() && are_all_needed => {
                plan.postponed.push(transaction.postpone(committed, lost))
            }
            None => return None,
        }
    }

    // A later range may come back after all, with another marker of the producer.
    for (transaction, committed) in precautions {
        match free.next_if(|offset| *offset < transaction.deadline()) {
            Some(offset) => plan.markers.push((offset, transaction.producer_id, committed)),
            None => plan.postponed.push(transaction.postpone(committed, lost)),
        }
    }
    Some(plan)
}

impl TransactionInDoubt {
    /// Whether the producer has records between the lost offsets and its next marker.
    pub fn has_later_records(&self) -> bool {
        self.lookahead.records.is_some()
    }

    /// The producer's next records, if they are in doubt at a later range.
    pub(super) fn continuation(&self) -> Option<Self> {
        let records = self.lookahead.records.as_ref()?;
        Some(Self {
            producer_id: self.producer_id,
            first_offset: records.start,
            last_offset: records.end - 1,
            lost_start: self.lookahead.damage_behind_records?,
            next_marker: self.next_marker,
            lookahead: Lookahead { records: self.lookahead.further_records.clone(), ..Lookahead::default() },
        })
    }

    /// The outcome of what follows, which the transaction shares unless it gets a marker.
    fn outcome_without_marker(&self, stated: &StatedLoss) -> Option<bool> {
        if self.lookahead.has_unknown_batches {
            return None;
        }
        match self.continuation() {
            Some(next) => stated.outcomes.get(&next.last_offset).copied(),
            None => self.next_marker.map(|(_, commits)| commits),
        }
    }

    /// The offset before which it needs its marker.
    fn deadline(&self) -> Offset {
        let next_record = self.lookahead.records.as_ref().map(|records| records.start);
        next_record.or(self.next_marker.map(|(offset, _)| offset)).unwrap_or(Offset(i64::MAX))
    }

    /// The start of the first faulty range before the producer's next marker.
    fn next_damage(&self) -> Option<Offset> {
        self.lookahead.damage_before_records.or(self.lookahead.damage_behind_records)
    }

    fn postpone(&self, commits: bool, lost: &Range<Offset>) -> PostponedOutcome {
        let awaited = self.next_damage().expect("only a later faulty range postpones an outcome");
        PostponedOutcome { producer_id: self.producer_id, commits, given_up_end: lost.end, awaited }
    }

    fn may_wait(&self) -> bool {
        self.lookahead.damage_before_records.is_some() && !self.lookahead.has_unknown_batches
    }
}

/// Follows the producers of the transactions in doubt up to their next markers.
struct MarkerSearch {
    unended: BTreeMap<ProducerId, TransactionInDoubt>,
    ended: Vec<TransactionInDoubt>,
}

impl MarkerSearch {
    fn apply(&mut self, batch: &TransactionalBatch) {
        if let Some(commits) = batch.commits {
            self.end(batch.producer_id, batch.offsets.start, commits);
        } else if let Some(transaction) = self.unended.get_mut(&batch.producer_id) {
            let lookahead = &mut transaction.lookahead;
            let records = match lookahead.damage_behind_records {
                Some(_) => &mut lookahead.further_records,
                None => &mut lookahead.records,
            };
            records.get_or_insert(batch.offsets.clone()).end = batch.offsets.end;
        }
    }

    /// Goes through a faulty range, of which other copies may have parts.
    fn apply_faulty_range(
        &mut self,
        log: &Log,
        faulty: &Range<Offset>,
        all_lost: &[Range<Offset>],
        recoverable: &RecoverableBatches,
    ) {
        let mut next = faulty.start;
        for offsets in recoverable.ranges.iter().filter_map(|range| overlap(range, faulty)) {
            self.pass_damage(log, &(next..offsets.start), all_lost);
            recoverable.within(&offsets).iter().for_each(|batch| self.apply(batch));
            next = offsets.end;
        }
        self.pass_damage(log, &(next..faulty.end), all_lost);
    }

    fn pass_damage(&mut self, log: &Log, damage: &Range<Offset>, all_lost: &[Range<Offset>]) {
        if damage.is_empty() {
            return;
        }

        let is_lost = all_lost.iter().any(|lost| lost.start <= damage.start && damage.end <= lost.end);
        let lookaheads = self.unended.values_mut().map(|transaction| &mut transaction.lookahead);
        for lookahead in lookaheads.filter(|it| it.damage_behind_records.is_none()) {
            lookahead.has_unknown_batches |= !is_lost;
            match lookahead.records {
                Some(_) => lookahead.damage_behind_records = Some(damage.start),
                None => _ = lookahead.damage_before_records.get_or_insert(damage.start),
            }
        }
        self.apply_listed_aborts(log, damage);
    }

    /// The log may have seen a part of the damaged offsets.
    fn apply_listed_aborts(&mut self, log: &Log, damage: &Range<Offset>) {
        for aborted in log.state().uncommitted_within(damage).iter().filter(|it| damage.contains(&it.marker)) {
            self.end(aborted.producer_id, aborted.marker, false);
        }
    }

    fn end(&mut self, id: ProducerId, marker: Offset, committed: bool) {
        let transaction = self.unended.remove(&id);
        self.ended.extend(transaction.map(|it| TransactionInDoubt { next_marker: Some((marker, committed)), ..it }));
    }
}
