//! Writes the segment that replaces a damaged one, in the order of offsets. Its methods block on the disk, unless they
//! say otherwise. Until the replacement it changes only its own new files.
use std::io::IoSlice;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use env::disk::ends_writeback_window;
use record::{Batches, Offset};

use super::filler::OpenTransactions;
use super::outcome_correction::OutcomeTracker;
use super::transactions_in_doubt::{self, StatedLoss, TransactionInDoubt};
use super::unseen_markers::MarkerCheck;
use super::{
    CheckedChunk, DamagedSegment, EARLIER_RANGE, LOG_CHANGED, NO_SPACE, OpenTransactionCheck, RecoverableBatches,
    RepairError,
};
use crate::Ticket;
use crate::leader_epochs::LeaderEpochs;
use crate::log::{CleanerPause, ReadError};
use crate::range_set::unite;
use crate::removal_horizons::Field;
use crate::segment::{BatchPosition, FileKind, FilePosition, Segment, SegmentSummary, UnlistedFiles, fault_of};

pub struct SegmentRepair {
    damaged: DamagedSegment,
    target: Arc<Segment>,
    /// The offsets that are still to be written.
    remaining: Range<Offset>,
    /// How far the new file is synced and read back.
    verified: FilePosition,
    /// The log's count of rewrites when the repair began.
    rewrites: u64,
    /// They are known only if offsets may be given up, or compaction may have removed markers.
    transactions: Option<OpenTransactions>,
    markers: MarkerCheck,
    /// It is there if the log may never have seen the recovered batches. They then correct it, and are not checked.
    outcomes: Option<OutcomeTracker>,
    /// The transactions that were in doubt at the offsets which such a log has given up so far.
    in_doubt: Vec<TransactionInDoubt>,
    /// The chunks may lack tombstones or transaction markers below this offset.
    removed_end: Option<Offset>,
    /// The offsets that were given up, here or by the source.
    given_up: Vec<Range<Offset>>,
    /// It also keeps the cleaner from taking the new files for leftovers.
    _pause: CleanerPause,
}

/// Where batches come from. Those that stand in for given-up offsets are built from what this log knows.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Origin {
    OtherCopy,
    ThisLog,
}

impl SegmentRepair {
    /// [`DamagedSegment::prepare`] must have returned true.
    pub fn begin(damaged: DamagedSegment, may_give_up: bool) -> Result<Self, RepairError> {
        let log = damaged.log.clone();
        let old = damaged.segment.summary();

        // Deleted records are not copied, so a hole needs no space.
        let log_start = log.ends().log_start;
        let hole = damaged.segment.damage().into_iter().rfind(|damage| damage.offsets.end <= log_start);
        damaged.check_space(old.size_bytes.saturating_sub(hole.map_or(0, |hole| hole.positions.end)).into())?;

        // A compaction that is still running may write the next generation.
        let pause = log.pause_cleaner();
        let state = log.state();
        let generation = state.files().segments.iter().map(|segment| segment.generation()).max().unwrap_or(0) + 2;
        let summary = SegmentSummary { generation, ..SegmentSummary::empty(old.base_offset, old.created) };
        let offsets = state.offsets_of(&damaged.segment);
        let mut repair = Self {
            target: log.make_segment(state.config(), summary),
            markers: MarkerCheck::new(&state, &offsets),
            outcomes: None,
            in_doubt: Vec::new(),
            remaining: offsets,
            verified: summary.end(),
            rewrites: state.compaction.rewrites(),
            transactions: None,
            removed_end: None,
            given_up: Vec::new(),
            _pause: pause,
            damaged,
        };
        let is_compacted = state.applied_end() > repair.remaining.start;
        let has_unseen = state.has_unseen_batches();
        drop(state);
        if has_unseen {
            repair.outcomes = Some(OutcomeTracker::begin(&log, &repair.remaining)?);
        }
        if may_give_up || is_compacted {
            repair.transactions = Some(OpenTransactions::at(&log, repair.remaining.start, !may_give_up)?);
        }

        repair.check_log()?;
        repair.damaged.create_directory()?;

        // Without a give-up the new segment gets all records that an earlier attempt has written.
        let lacked = if may_give_up { log.faulty_ranges() } else { Vec::new() };
        let listed = log.state().files().segments.clone();
        UnlistedFiles::new(listed, lacked).make_way_for(&repair.target)?;
        repair.target.create()?;
        Ok(repair)
    }

    /// Whether all offsets are written. It does not block.
    pub fn is_whole(&self) -> bool {
        self.remaining.is_empty()
    }

    /// The offsets that are still to be written. It does not block.
    pub fn remaining(&self) -> Range<Offset> {
        self.remaining.clone()
    }

    /// The offsets that the new segment gives up. It does not block.
    pub fn given_up(&self) -> &[Range<Offset>] {
        &self.given_up
    }

    /// Copies the next batches of the old segment that begin below `below`. If they cannot be read, returns the offsets that
    /// must come from another copy.
    pub fn copy_own(&mut self, below: Offset) -> Result<Option<Range<Offset>>, RepairError> {
        let Range { start, end } = self.remaining;
        match self.damaged.log.read_chunk_blocking(&self.remaining) {
            Ok(chunk) => {
                let mut size_bytes = 0;
                let mut copied_end = chunk.offsets.end.min(below);
                for batch in chunk.views().take_while(|batch| batch.base_offset() < below) {
                    size_bytes += batch.size_bytes();
                    copied_end = copied_end.max(batch.next_offset());
                }
                self.write(&chunk.batches[..size_bytes], copied_end, Origin::ThisLog).map(|()| None)
            }
            Err(ReadError::Faulty { range, .. }) => Ok(Some(start..range.end.min(end))),
            Err(ReadError::Io(_)) => Ok(Some(start..end)),
            Err(error) => Err(error.into()),
        }
    }

    /// The check that a chunk must pass before it is added, if its copy has given up markers that this log may never have
    /// seen. It does not block.
    pub fn check_for(&self, checked: &CheckedChunk) -> Result<Option<OpenTransactionCheck>, RepairError> {
        let log = &self.damaged.log;
        let Some(outcomes) = self.outcomes.as_ref().filter(|_| checked.is_given_up()) else { return Ok(None) };
        let given_up = checked.chunk.offsets.clone();
        let is_unseen = log.may_hide_markers_from(given_up.start);
        if is_unseen {
            self.check_earlier_ranges()?;
        }

        let log_start = log.ends().log_start;
        let in_doubt =
            outcomes.open_from(log_start).filter(|(_, first)| is_unseen || log.may_hide_markers_from(*first));
        Ok(Some(OpenTransactionCheck::new(in_doubt.map(|(id, first)| (id, first.max(log_start))), given_up)))
    }

    /// Takes the result of a check that has passed, before its chunk is added. It does not block.
    pub fn conclude(&mut self, check: OpenTransactionCheck) {
        check.hand_over(&mut self.outcomes.as_mut().expect("only a log with unseen batches has checks").postponed);
    }

    /// A transaction that begins in an earlier faulty range would be overlooked.
    fn check_earlier_ranges(&self) -> Result<(), RepairError> {
        let first = self.damaged.log.faulty_ranges().into_iter().next();
        if first.is_some_and(|first| first.start < self.target.base_offset()) { Err(EARLIER_RANGE) } else { Ok(()) }
    }

    pub fn add(&mut self, checked: &CheckedChunk) -> Result<(), RepairError> {
        let chunk = &checked.chunk;
        assert_eq!(chunk.offsets.start, self.remaining.start, "a chunk continues the new segment");
        assert!(!checked.needs_compaction(), "a chunk is compacted as far as the log");
        if checked.is_given_up() {
            unite(&mut self.given_up, chunk.offsets.clone());
        }
        if !checked.has_all_tombstones() {
            self.removed_end = Some(chunk.removal_horizon.min(chunk.offsets.end));
        }

        // The replacement waits until this is durable.
        let log = &self.damaged.log;
        if checked.has_gaps() && log.may_be_compacted() {
            log.raise_field(Field::CopiedEnd, log.ends().log_end);
        }

        self.write(&chunk.batches, chunk.offsets.end, Origin::OtherCopy)?;
        chunk.views().for_each(|batch| self.damaged.log.recall_producer(&batch, self.rewrites));
        Ok(())
    }

    /// Continues at `end` without the records before it. The caller must know that no other copy has them.
    pub fn give_up(
        &mut self,
        end: Offset,
        stated: &StatedLoss,
        recoverable: &RecoverableBatches,
    ) -> Result<(), RepairError> {
        let log = &self.damaged.log;
        let lost = self.remaining.start..end;
        if log.state().faulty_at(lost.start).is_none_or(|faulty| faulty.end < end) {
            return Err(RepairError::Postponed("an I/O error may pass, so its records are not given up"));
        }
        if log.may_restore(&lost) {
            return Err(RepairError::Postponed("a removed file that is still open may have the records"));
        }

        let transactions = self.transactions.as_ref().expect("the repair was begun to give offsets up");
        // The log may have seen the marker of a transaction, but none of its records.
        let has_unseen_records = transactions.offsets().any(|(_, first, _)| log.may_hide_markers_from(first));
        let filler = if has_unseen_records || log.may_hide_markers_from(lost.start) {
            self.check_earlier_ranges()?;
            let in_doubt = transactions_in_doubt::find(log, transactions, &lost, stated, recoverable)?;
            let filler = transactions.filler_with_outcomes(log, &lost, &in_doubt, stated);

            // If the offsets are too few, the outcomes of later records may show that some markers are needless.
            let is_stated = |it: &TransactionInDoubt| stated.outcomes.contains_key(&it.last_offset);
            let lacks_offsets = filler.is_none() && in_doubt.iter().all(is_stated);
            let continuations = in_doubt.iter().filter_map(TransactionInDoubt::continuation);
            self.in_doubt.extend(in_doubt.iter().cloned().chain(continuations.filter(|_| lacks_offsets)));
            filler.ok_or_else(|| RepairError::InDoubt(self.in_doubt.clone()))?
        } else {
            transactions.filler(log, &lost)?
        };

        unite(&mut self.given_up, lost);
        self.write(&filler, end, Origin::ThisLog)
    }

    /// Fails if the whole new segment has a marker whose transaction has another outcome in this log, or mixes a batch of one
    /// copy with the gap that its marker has left in another.
    pub fn check_markers(&self) -> Result<(), RepairError> {
        let log = &self.damaged.log;
        if let Some(offset) = self.markers.contradicting_markers(log)?.first() {
            return Err(RepairError::Failed(format!(
                "this log has never seen the transaction marker at offset {offset}, and may have another outcome for its \
                 transaction"
            )));
        }

        let has_lost_markers = self.removed_end.is_some() || log.removal_horizon().end > self.target.base_offset();
        match &self.transactions {
            Some(open) if has_lost_markers && open.lack_marker(log, self.remaining.end)? => Err(RepairError::Failed(
                "the other copy is compacted differently, and a transaction would lack its marker".to_owned(),
            )),
            _ => Ok(()),
        }
    }

    /// Makes the whole new segment durable.
    pub fn finish(&mut self) -> Result<(), RepairError> {
        assert!(self.is_whole(), "only a whole segment replaces a damaged one");
        self.check_log()?;
        self.target.seal()?;
        self.sync_and_read_back()?;
        if let Some(outcomes) = self.outcomes.take() {
            outcomes.correct(&self.damaged.log, &self.damaged.faulty_ranges(), self.rewrites)?;
        }
        if !self.given_up.is_empty() {
            let version = self.damaged.file_version();
            self.damaged.set_damage_aside(&self.given_up)?;
            self.damaged.segment.note_saved(version);
        }
        self.damaged.sync_names()?;
        // The operator may have removed the file while it was open.
        self.damaged.log.shared.env.disk.open(&self.target.path(FileKind::Log), env::OpenOptions::READ)?;
        Ok(())
    }

    /// Has the journal record the replacement, without blocking. `None` means that the caller must ask again, since the
    /// removal horizon or the producer state is being written. With a ticket the files belong to the log, and must not be discarded.
    pub fn replace(&self) -> Result<Option<Ticket<()>>, RepairError> {
        let DamagedSegment { log, segment } = &self.damaged;
        assert!(self.is_whole() && self.verified == self.target.summary().end(), "the new segment was read back");
        self.check_log()?;
        // Without the file of horizons, a start would take every later generation for compacted.
        if !log.store_removal_horizon(self.removed_end.unwrap_or(Offset::ZERO)) || !log.has_durable_producers() {
            return Ok(None);
        }

        let state = log.state();
        if !state.is_unchanged_since(self.rewrites) {
            return Err(LOG_CHANGED);
        }
        let sources = std::slice::from_ref(segment);
        let ticket = log.request_replace(state, sources, self.target.clone(), Offset::ZERO, self.removed_end);
        ticket.map(Some).ok_or(LOG_CHANGED)
    }

    /// Clears the segment's faulty ranges once the ticket of [`Self::replace`] has resolved. It does not block.
    pub fn complete(&self) {
        let log = &self.damaged.log;
        let offsets = self.target.base_offset()..self.remaining.end;
        log.forget_read_failure_within(&offsets);

        let mut state = log.state();
        if state.files().holds(&self.target) {
            log.unmark_intact(&mut state, &self.target, &[offsets]);
        }
    }

    /// Removes the new files.
    pub fn discard(&self) -> Result<(), RepairError> {
        let log = &self.damaged.log;
        assert!(!log.state().files().holds(&self.target), "a segment of the log is never discarded");
        self.damaged.segment.forget_saved();
        Ok(self.target.remove_files()?)
    }

    fn check_log(&self) -> Result<(), RepairError> {
        let DamagedSegment { log, segment } = &self.damaged;
        if log.shared.is_full() {
            return Err(NO_SPACE);
        }
        let state = log.state();
        let is_unchanged = state.is_unchanged_since(self.rewrites) && state.files().holds(segment);
        if is_unchanged && log.shared.takes_appends() { Ok(()) } else { Err(LOG_CHANGED) }
    }

    /// Appends verified batches, which stand for the offsets up to `end`.
    fn write(&mut self, batches: &[u8], end: Offset, origin: Origin) -> Result<(), RepairError> {
        assert!(self.remaining.start < end && end <= self.remaining.end, "a write advances within the segment");
        self.check_log()?;

        let start = self.target.summary().size_bytes;
        for batch in Batches::new(batches) {
            let batch = batch.expect("the batches were verified");
            self.damaged.log.note_if_given_up(&batch);
            let summary = self.target.summary();
            let fits = batch.base_offset() >= summary.end_offset
                && batch.last_offset() - summary.base_offset <= i64::from(i32::MAX)
                && summary.size_bytes as usize + batch.size_bytes() <= i32::MAX as usize;
            if !fits {
                return Err(RepairError::Failed(format!("the batch at offset {} does not fit", batch.base_offset())));
            }
            self.target.note(&BatchPosition::of(&batch, summary.size_bytes));
            match &mut self.outcomes {
                Some(outcomes) => outcomes.apply(&batch),
                None => self.markers.apply(&batch, origin == Origin::OtherCopy),
            }
            if let Some(transactions) = &mut self.transactions {
                transactions.apply(&batch);
            }
        }
        self.remaining.start = end;

        if !batches.is_empty() {
            self.target.write_at(&[IoSlice::new(batches)], start)?;
        }
        if ends_writeback_window(start.into()..self.target.summary().size_bytes.into()) {
            self.sync_and_read_back()?;
        }
        Ok(())
    }

    fn sync_and_read_back(&mut self) -> Result<(), RepairError> {
        self.verified = sync_and_read_back(&self.target, self.verified, &self.damaged.log.epochs())?;
        Ok(())
    }
}

/// Verifies a new segment from `verified` on, and returns its end. It is read from the disk, and not from the page cache.
pub(super) fn sync_and_read_back(
    segment: &Segment,
    verified: FilePosition,
    epochs: &LeaderEpochs,
) -> Result<FilePosition, RepairError> {
    let written = segment.summary().end();
    let file = segment.file()?;
    segment.sync()?;
    segment.verified().forget_all();
    file.evict_cached(0..written.position.into())?;

    let mut is_valid = true;
    let scanned = segment.scan(verified, written.position, &mut |batch, _| {
        is_valid &= fault_of(batch, Offset::ZERO, written.offset, epochs).is_none();
        ControlFlow::Continue(())
    })?;
    if !is_valid || scanned.end != written {
        return Err(RepairError::Failed("the disk returns other bytes than were written".to_owned()));
    }
    Ok(written)
}
