//! Clears the faulty offsets that are intact in the segment's own file. The operator may have put the file back, or a
//! crash may have brought back a range that was repaired.
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use env::collections::Collect;
use env::disk::FileStatus;
use record::{BatchView, Offset, ProducerId};

use super::filler::{SEARCH_BYTES_MAX, marker_of};
use super::outcome_correction::OutcomeTracker;
use super::source_checks::has_epoch_of;
use super::unseen_markers::{ListedTransactions, MarkerCheck, SearchEnd, search_from};
use super::{DamagedSegment, LOG_CHANGED, RepairError, overlap};
use crate::Ticket;
use crate::log::{Log, ReadError};
use crate::range_set::{subtract, unite};
use crate::segment::FilePosition;

/// The most ranges that one verification clears, so that a log with many gaps does not get as many faulty ranges.
const INTACT_RANGES_MAX: usize = 64;

impl DamagedSegment {
    /// It changes whenever the segment's file does, and is `None` if there is none (blocking).
    pub fn file_version(&self) -> Option<FileStatus> {
        self.segment.file_version()
    }

    /// Whether the file may be that of another replica, which was compacted at another time (blocking). It begins with
    /// another batch, is longer than the segment, or ends early with a whole batch. Its batches may bring deleted keys back.
    pub fn may_be_foreign(&self) -> bool {
        let Self { log, segment } = self;
        if segment.has_other_first_batch() {
            return true;
        }

        let is_compacted =
            segment.generation() > 0 || segment.has_compacted_file() || log.state().is_compacted_at(segment);
        let Some(FileStatus { size_bytes: size_bytes @ 1.., .. }) = self.file_version().filter(|_| is_compacted) else {
            return false;
        };

        let ends_with_batch = segment.damage().last().is_some_and(|last| u64::from(last.positions.start) == size_bytes);
        size_bytes > segment.summary().size_bytes.into() || ends_with_batch
    }

    /// Whether the file has content, but not the recorded size or first header (blocking). It may just be damaged. But if two
    /// partitions begin alike, or the first batch is damaged too, nothing else shows that it is the other one's.
    pub fn differs_from_summary(&self) -> bool {
        let recorded_bytes = u64::from(self.segment.summary().size_bytes);
        self.file_version().is_some_and(|file| file.size_bytes > 0 && file.size_bytes != recorded_bytes)
            || self.segment.has_other_first_header()
    }

    /// Like [`Self::file_version`], but on the disk reader thread.
    pub fn file_version_later(&self) -> Ticket<Option<FileStatus>> {
        let segment = self.clone();
        self.log.shared.read_later(move || segment.file_version())
    }

    /// Reads the file from the disk (blocking), marks all of its damage, and clears the offsets that are intact. Returns
    /// [`RepairError::OtherOutcome`] if some of those must stay faulty.
    pub fn verify(&self) -> Result<(), RepairError> {
        let Self { log, segment } = self;
        let rewrites = log.rewrites();
        log.check_file(segment)?;
        let file = match segment.file() {
            Err(error) if error.io_kind() == Some(ErrorKind::NotFound) => return Ok(()),
            file => file?,
        };

        // A file that was put back may be only in the page cache, which may also hide damage.
        let mut candidates = self.faulty_ranges();
        segment.sync()?;
        file.evict_cached(0..segment.summary().size_bytes.into())?;
        let missing_writes = self.recall_writes(&*file, rewrites)?;
        self.scan_around_bad_blocks()?;

        for write in missing_writes.iter().filter(|write| self.has_other_batches_at(write)) {
            subtract(&mut candidates, &write.offsets);
        }
        for damage in segment.damage() {
            subtract(&mut candidates, &damage.offsets);
        }

        // Only a log without faulty ranges is compacted, and a repair is whole, so a later generation hides no loss.
        let is_certain = candidates.is_empty() || segment.generation() > 0;
        if is_certain {
            return self.clear(&candidates, rewrites);
        }

        let mut result = Ok(());
        while !candidates.is_empty() {
            match self.known_batches(&candidates, rewrites) {
                Err(RepairError::OtherOutcome(conflict)) => {
                    subtract(&mut candidates, &conflict.offsets);
                    result = Err(RepairError::OtherOutcome(conflict));
                }
                intact => return self.clear(&intact?, rewrites).and(result),
            }
        }
        result
    }

    fn clear(&self, intact: &[Range<Offset>], rewrites: u64) -> Result<(), RepairError> {
        let Self { log, segment } = self;
        if intact.is_empty() {
            return Ok(());
        }
        self.sync_names()?;

        let mut state = log.state();
        if !state.is_unchanged_since(rewrites) || !state.files().holds(segment) {
            return Err(LOG_CHANGED);
        }
        log.unmark_intact(&mut state, segment, intact);
        drop(state);
        tracing::info!(log = %log.name(), segment = %segment.base_offset(), "records that counted as damaged are intact");
        Ok(())
    }

    fn scan_around_bad_blocks(&self) -> Result<(), RepairError> {
        let Self { log, segment } = self;
        let scan = || log.scan_file_for_damage(segment, Some(Arc::new(segment.open_uncached()?)));
        match scan() {
            Err(ReadError::Io(error)) if segment.find_bad_blocks()? => {
                tracing::warn!(log = %log.name(), segment = %segment.base_offset(), error, "the disk has bad sectors");
                scan()?;
                log.forget_read_failure_within(&self.offsets());
            }
            scanned => drop(scanned?),
        }
        Ok(())
    }

    /// Whether a bad block can be read again (blocking), so that the file must be verified although it is unchanged.
    pub fn retry_bad_blocks(&self) -> bool {
        self.segment.retry_bad_blocks()
    }

    /// Makes the files in the log's directory durable by name, and the directory itself.
    pub(super) fn sync_names(&self) -> Result<(), RepairError> {
        let shared = &self.log.shared;
        for directory in [&self.log.directory, &shared.path] {
            let Err(error) = shared.env.disk.sync_dir(directory) else { continue };
            if error.kind() != ErrorKind::NotFound && !env::disk::is_out_of_descriptors(&error) {
                shared.go_offline("a sync of a directory failed", &error);
            }
            return Err(error.into());
        }
        Ok(())
    }

    /// Returns the candidates for which the file has batches that agree with the log's state. A valid checksum is not
    /// enough, since recovery skips batches that it cannot trust, and a copy skips what its source lacks. Outcomes that are
    /// in doubt are corrected instead.
    fn known_batches(&self, candidates: &[Range<Offset>], rewrites: u64) -> Result<Vec<Range<Offset>>, RepairError> {
        let Self { log, segment } = self;
        let state = log.state();
        let written = state.written_of(segment);
        let epochs = state.epochs.clone();
        let compacted_end = state.compaction.compacted_end();
        let offsets = state.offsets_of(segment);
        let listed = ListedTransactions::within(&state, &offsets);
        let mut markers = MarkerCheck::new(&state, &offsets);
        let has_unseen = state.has_unseen_batches();
        drop(state);

        let faulty = self.faulty_ranges();
        let scanned_offsets = offsets.start..written.offset.max(offsets.start);
        let mut outcomes = has_unseen.then(|| OutcomeTracker::begin(log, &scanned_offsets)).transpose()?;
        let mut transactions = TransactionCheck { listed, open: BTreeMap::new(), agrees: true };
        let max_timestamp = segment.summary().max_timestamp;
        let mut intact = Vec::new();
        for (from, up_to) in self.undamaged_parts(written) {
            let mut next = from.offset;
            transactions.open.clear();
            if let Some(outcomes) = outcomes.as_mut().filter(|_| from.offset > offsets.start) {
                outcomes.pass_damage(from.offset);
            }
            segment.scan(from, up_to, &mut |batch, _| {
                let start = if batch.base_offset() <= compacted_end { next } else { batch.base_offset() };
                next = batch.next_offset();
                let Some(served) = overlap(&(batch.base_offset()..next), &offsets) else {
                    return ControlFlow::Continue(());
                };
                transactions.apply(batch);
                markers.apply(batch, candidates.iter().any(|range| range.contains(&served.start)));

                let is_placeholder = crate::is_placeholder(batch);
                let is_known = batch.max_timestamp() <= max_timestamp && has_epoch_of(&epochs, batch, &served);
                if is_known && !is_placeholder && intact.len() < INTACT_RANGES_MAX {
                    for cleared in candidates.iter().filter_map(|range| overlap(range, &(start..next))) {
                        log.recall_producer(batch, rewrites);
                        unite(&mut intact, cleared);
                    }
                }

                let has_batch = |ranges: &[Range<Offset>]| ranges.iter().any(|range| range.contains(&served.start));
                match &mut outcomes {
                    Some(outcomes) if has_batch(&faulty) && !has_batch(&intact) => outcomes.pass_damage(next),
                    Some(outcomes) => outcomes.apply(batch),
                    None => {}
                }
                ControlFlow::Continue(())
            })?;
        }

        if let Some(outcomes) = outcomes.filter(|_| !intact.is_empty()) {
            outcomes.correct(log, &intact, rewrites)?;
            return Ok(intact);
        }
        if intact.is_empty() || !transactions.agrees || !may_commit(log, transactions.unlisted_open(), written.offset)?
        {
            return Ok(Vec::new());
        }

        // Damage before such a marker may hide one that explains it, so it says nothing against the other batches.
        for marker in markers.contradicting_markers(log)? {
            subtract(&mut intact, &(marker..marker.next()));
        }
        Ok(intact)
    }

    /// The start and the end of each part of the file around its damage.
    fn undamaged_parts(&self, written: FilePosition) -> Vec<(FilePosition, u32)> {
        let mut parts = Vec::new();
        let mut from = FilePosition { position: 0, offset: self.base_offset() };
        for damage in self.segment.damage() {
            parts.push((from, damage.positions.start));
            from = FilePosition { position: damage.positions.end, offset: damage.offsets.end };
        }
        parts.push((from, written.position));
        parts
    }
}

/// Compares the transactions in a file with those that the log knows as aborted or open.
struct TransactionCheck {
    listed: ListedTransactions,
    /// The first offset of each transaction that is open at this point of the file.
    open: BTreeMap<ProducerId, Offset>,
    agrees: bool,
}

impl TransactionCheck {
    fn apply(&mut self, batch: &BatchView<'_>) {
        let id = batch.producer_id();
        let offset = batch.base_offset();
        if let Some(marker) = marker_of(batch) {
            let expected = (!marker.committed).then_some(offset);
            self.agrees &= match self.open.remove(&id) {
                Some(first) => self.listed.marker_for(id, first) == expected,
                None => [None, expected].contains(&self.listed.marker_for(id, offset)),
            };
        } else if batch.is_transactional() && batch.record_count() > 0 {
            self.open.entry(id).or_insert(offset);
        }
    }

    /// The producers whose transactions go on behind the file, and which the log takes for committed.
    fn unlisted_open(&self) -> BTreeSet<ProducerId> {
        let unlisted = self.open.iter().filter(|(id, first)| self.listed.marker_for(**id, **first).is_none());
        unlisted.map(|(id, _)| *id).collect_set()
    }
}

/// Whether the next marker of each of these producers from `from` on may be a commit (blocking). The search ends at damage,
/// which may have those markers.
fn may_commit(log: &Log, mut producers: BTreeSet<ProducerId>, from: Offset) -> Result<bool, RepairError> {
    if producers.is_empty() {
        return Ok(true);
    }

    let mut is_aborted = false;
    let search_end = search_from(log, from, SEARCH_BYTES_MAX, &mut |batch| {
        is_aborted = marker_of(batch).is_some_and(|marker| producers.remove(&batch.producer_id()) && !marker.committed);
        if is_aborted || producers.is_empty() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(!is_aborted && search_end != SearchEnd::LogEnd)
}
