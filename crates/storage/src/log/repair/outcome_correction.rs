//! Corrects the outcomes of transactions in a log that recovers [batches it has never seen](UnseenBatches). The log has
//! given their transactions the outcome of a later marker. The true one follows from the batches, as it would in a new copy.
//!
//! Nothing is guessed across another faulty range: the repair of that range sees the transactions that reach into it.
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use env::collections::Collect;
use record::{BatchView, Offset, ProducerId};

use super::filler::{OpenTransactions, marker_of};
use super::postponed_outcomes::PostponedOutcomes;
use super::unseen_markers::{ListedTransactions, SearchEnd, search_from};
use super::{LOG_CHANGED, RepairError};
use crate::log::Log;
use crate::producer_snapshots;
use crate::producer_state::{OutcomeCorrection, UnseenBatches};

/// Follows the transactions that overlap one segment, in the order of offsets.
pub(super) struct OutcomeTracker {
    segment_offsets: Range<Offset>,
    listed: ListedTransactions,
    /// The producers of the abort markers that the log lists within the segment, by the markers' offsets.
    listed_markers: BTreeMap<Offset, ProducerId>,
    /// The log has seen the transactions that begin below this offset, and compaction may have removed their markers.
    compacted_end: Offset,
    /// The first offset of each transaction that is open at this point.
    open: BTreeMap<ProducerId, Offset>,
    /// The last offset of each transactional producer so far.
    last_offsets: BTreeMap<ProducerId, Offset>,
    /// The index of each split among the corrections for which its producer's next batch is still to come.
    unfinished_splits: BTreeMap<ProducerId, usize>,
    corrections: Vec<OutcomeCorrection>,
    /// The remaining faulty ranges that may hide how a transaction goes on. Their repair must correct the log too.
    later_doubts: Vec<UnseenBatches>,
    pub postponed: PostponedOutcomes,
}

impl OutcomeTracker {
    /// Reads the log before the segment (blocking).
    pub fn begin(log: &Log, segment_offsets: &Range<Offset>) -> Result<Self, RepairError> {
        let transactions = OpenTransactions::at(log, segment_offsets.start, true)?;
        let open = transactions.offsets().map(|(id, first_offset, _)| (id, first_offset)).collect_map();

        // Damage may hide the beginning of a transaction whose outcome is postponed.
        let first_in_doubt = log.state().producers.unseen().map(|unseen| unseen.first_in_doubt);
        let first_open = open.values().copied().chain(first_in_doubt).fold(segment_offsets.start, Offset::min);
        let postponed = PostponedOutcomes::read(log, first_open..segment_offsets.start)?;

        let state = log.state();
        let aborted = state.producers.aborted_within(segment_offsets.clone());
        Ok(Self {
            segment_offsets: segment_offsets.clone(),
            listed: ListedTransactions::within(&state, segment_offsets),
            listed_markers: aborted.iter().map(|it| (it.last_offset, it.producer_id)).collect_map(),
            compacted_end: state.compaction.compacted_end(),
            open,
            last_offsets: transactions.offsets().map(|(id, _, last_offset)| (id, last_offset)).collect_map(),
            unfinished_splits: BTreeMap::new(),
            corrections: Vec::new(),
            later_doubts: Vec::new(),
            postponed,
        })
    }

    /// The producer and the first offset of each transaction that is open at this point, and has records from `start` on.
    pub fn open_from(&self, start: Offset) -> impl Iterator<Item = (ProducerId, Offset)> {
        let with_records = self.open.iter().filter(move |(id, _)| self.last_offsets[*id] >= start);
        with_records.map(|(id, first_offset)| (*id, *first_offset))
    }

    pub fn apply(&mut self, batch: &BatchView<'_>) {
        self.postponed.apply(batch);
        self.follow(batch);
    }

    fn follow(&mut self, batch: &BatchView<'_>) {
        let (id, offset) = (batch.producer_id(), batch.base_offset());
        self.unlist_other_markers(batch);
        if let Some(marker) = marker_of(batch) {
            self.apply_marker(id, offset, marker.committed);
        } else if batch.is_transactional() && !batch.is_control() && batch.record_count() > 0 {
            self.open.entry(id).or_insert(offset);
            self.last_offsets.insert(id, batch.last_offset());
            if let Some(index) = self.unfinished_splits.remove(&id)
                && let OutcomeCorrection::Split { next_first_offset, .. } = &mut self.corrections[index]
            {
                *next_first_offset = Some(offset);
            }
        }
    }

    /// Continues at `end`, behind offsets that stay faulty. The transactions that reach into them stay in doubt.
    pub fn pass_damage(&mut self, end: Offset) {
        let first_in_doubt = std::mem::take(&mut self.open).into_values().min().unwrap_or(end);
        self.later_doubts.push(UnseenBatches { first_in_doubt, end });
        self.postponed.pass_damage(end);
    }

    /// A give-up that did not complete has listed abort markers which the log never had.
    fn unlist_other_markers(&mut self, batch: &BatchView<'_>) {
        let is_abort = marker_of(batch).is_some_and(|marker| !marker.committed);
        for (marker, id) in self.listed_markers.range(batch.base_offset()..batch.next_offset()) {
            if *marker >= self.compacted_end && !(is_abort && *id == batch.producer_id()) {
                self.corrections.push(OutcomeCorrection::Unlist { marker: *marker });
            }
        }
    }

    fn apply_marker(&mut self, id: ProducerId, marker: Offset, committed: bool) {
        let first_offset = self.open.remove(&id);
        if first_offset.unwrap_or(marker) < self.compacted_end {
            return;
        }

        match self.listed.marker_for(id, marker).filter(|listed| *listed > marker) {
            // Without records since the last split, this marker ends nothing.
            Some(_) if self.unfinished_splits.contains_key(&id) => {}
            Some(_) => {
                self.unfinished_splits.insert(id, self.corrections.len());
                self.corrections.push(OutcomeCorrection::Split { id, marker, committed, next_first_offset: None });
            }
            None => _ = self.unfinished_splits.remove(&id),
        }

        let is_listed = |first_offset: &Offset| self.listed.marker_for(id, *first_offset) == Some(marker);
        if let Some(first_offset) = first_offset.filter(|first| !committed && !is_listed(first)) {
            self.corrections.push(OutcomeCorrection::Abort { id, first_offset, marker });
        }
    }

    /// Follows the unfinished transactions behind the segment, and corrects the log's state for the `repaired` ranges
    /// (blocking). That is durable once the log [has durable producers](Log::has_durable_producers).
    pub fn correct(mut self, log: &Log, repaired: &[Range<Offset>], rewrites: u64) -> Result<(), RepairError> {
        let state = log.state();
        let entries_before = self.unfinished_splits.keys().map(|id| (*id, state.producers.producer(*id).cloned()));
        let entries_before = entries_before.collect_map();
        drop(state);

        self.follow_behind_segment(log)?;
        let postponed = std::mem::take(&mut self.postponed);
        let unseen_end = log.state().producers.unseen().map_or(Offset::ZERO, |unseen| unseen.end);
        if let Some(conflict) = postponed.into_conflict(repaired, unseen_end) {
            return Err(RepairError::OtherOutcome(conflict));
        }

        let mut state = log.state();
        let has_written_since = |id: &ProducerId| {
            entries_before.get(id).is_none_or(|before| before.as_ref() != state.producers.producer(*id))
        };
        if !state.is_unchanged_since(rewrites) || self.unfinished_splits.keys().any(has_written_since) {
            return Err(LOG_CHANGED);
        }

        state.producers.correct_outcomes(&self.corrections);
        state.producers.high_watermark_moved(log.high_watermark_learned());
        self.later_doubts.iter().for_each(|doubt| state.producers.add_unseen(*doubt));
        state.producers_corrected();
        let knows_open = self.open.iter().all(|(id, first)| {
            state.producers.producer(*id).and_then(|entry| entry.txn_first_offset).is_some_and(|known| known <= *first)
        });
        drop(state);

        log.shared.want_checkpoint();
        self.remove_later_snapshots(log)?;
        match knows_open {
            true => Ok(()),
            false => {
                Err(RepairError::Postponed("a transaction that began among the damaged records has not ended yet"))
            }
        }
    }

    /// Afterwards only the transactions are left that are unfinished at the log's end.
    fn follow_behind_segment(&mut self, log: &Log) -> Result<(), RepairError> {
        let mut from = self.segment_offsets.end;
        while !self.is_finished() {
            match search_from(log, from, u64::MAX, &mut |batch| self.apply_behind_segment(batch))? {
                SearchEnd::Found | SearchEnd::LogEnd => break,
                SearchEnd::Unread => return Err(RepairError::Postponed("later records cannot be read now")),
                SearchEnd::Faulty(range) => {
                    from = range.end.min(log.ends().log_end);
                    self.pass_damage(from);
                }
            }
        }
        Ok(())
    }

    /// A transaction that begins behind the segment is not followed.
    fn apply_behind_segment(&mut self, batch: &BatchView<'_>) -> ControlFlow<()> {
        let id = batch.producer_id();
        self.postponed.apply(batch);
        if self.open.contains_key(&id) {
            self.follow(batch);
        } else if self.unfinished_splits.contains_key(&id) {
            self.follow(batch);
            self.open.remove(&id);
        }
        if self.is_finished() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn is_finished(&self) -> bool {
        self.open.is_empty() && self.unfinished_splits.is_empty() && self.postponed.is_empty()
    }

    /// They have missed the same batches, and a truncation or the next repair would begin with one.
    fn remove_later_snapshots(&self, log: &Log) -> Result<(), RepairError> {
        let disk = &*log.shared.env.disk;
        let ends = producer_snapshots::list(disk, &log.directory)?;
        for end in ends.into_iter().filter(|end| *end > self.segment_offsets.start) {
            producer_snapshots::remove(disk, &log.directory, end)?;
        }
        Ok(())
    }
}
