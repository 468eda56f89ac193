//! Extends a log backwards, while it goes on serving. The older records are written to new segments, which join the log
//! together once they are synced and read back. The caller reads the source, and sets the pace. The methods block on the
//! disk, unless they say otherwise.
//!
//! The log's first segments are written again too if they begin below its *seam*. That is the local start, or the removal
//! horizon if compaction has removed tombstones or transaction markers that the older records need.
use std::collections::BTreeMap;
use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;

use env::disk::ends_writeback_window;
use record::{BatchView, Batches, Offset, Timestamp};

use super::filler::OpenTransactions;
use super::moved_markers::SourceTransactions;
use super::segment_repair::sync_and_read_back;
use super::{DamagedSegment, LOG_CHANGED, NO_SPACE, RepairError};
use crate::flusher::FlusherJob;
use crate::leader_epochs::LeaderEpochs;
use crate::log::segment_replacement::may_replace;
use crate::log::{CleanerPause, Log, LogOffsets, LogState};
use crate::producer_snapshots;
use crate::producer_state::{ABORTED_BYTES, AbortedTransaction};
use crate::segment::{
    BatchPosition, EXTENSION_GENERATIONS, FilePosition, Segment, SegmentSummary, UnlistedFiles, fault_of,
    is_of_extension, log_files,
};

/// Dropping it before [`Self::finish`] has succeeded removes its files.
pub struct LogExtension {
    /// The log, with the first segment that stays.
    kept: DamagedSegment,
    source: ExtensionSource,
    before: LogOffsets,
    rewrites: u64,
    seam: Offset,
    /// The batches below this offset are written.
    next: Offset,
    generation: u32,
    segments: Vec<Arc<Segment>>,
    /// How far the last of them is synced and read back.
    verified: FilePosition,
    /// The log's leader epochs, and those of the written batches.
    epochs: LeaderEpochs,
    transactions: OpenTransactions,
    /// The source's aborted transactions, by the offsets of their markers.
    aborted: BTreeMap<Offset, AbortedTransaction>,
    /// It becomes `aborted` once the source's batches are written.
    of_source: Option<SourceTransactions>,
    /// It also keeps the cleaner from taking the new files for leftovers.
    _pause: CleanerPause,
}

/// Another copy of the partition, all of whose transactions are decided.
#[derive(Clone, Debug)]
pub struct ExtensionSource {
    /// They begin at the log's new start. Any offsets between their end and its old start are lost.
    pub offsets: Range<Offset>,
    /// The space that the records are known to need.
    pub size_bytes: u64,
    pub removal_horizon: Offset,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ExtensionError {
    /// The log is being changed, and the extension can be repeated.
    Changed,
    /// The text is a clause with the cause.
    Failed(String),
    NoSpace,
}

impl LogExtension {
    /// Returns whether an extension may begin, without blocking. If not, the caller must ask again.
    pub fn prepare(log: &Arc<Log>) -> bool {
        let last = replaced_segments(&log.state()).pop();
        last.is_none_or(|segment| DamagedSegment { log: log.clone(), segment }.prepare()) && is_ready(log, &log.state())
    }

    pub fn begin(log: &Arc<Log>, source: ExtensionSource) -> Result<Self, ExtensionError> {
        assert!(Offset::ZERO <= source.offsets.start, "no log starts below offset 0");
        let pause = log.pause_cleaner();
        let mut state = log.state();
        let before = state.ends().public();
        let seam = seam_of(&state);
        if !is_ready(log, &state) || state.compaction.is_extending || source.offsets.start >= before.log_start {
            return Err(ExtensionError::Changed);
        }
        if seam > before.log_start.max(source.offsets.end) {
            return Err(ExtensionError::Failed(format!(
                "they end at offset {}, and compaction has removed tombstones up to offset {seam}, so deleted keys could \
                 come back",
                source.offsets.end
            )));
        }

        state.compaction.is_extending = true;
        let replaced = replaced_segments(&state);
        let listed = state.files().segments.clone();
        let generation_max = listed.iter().map(|segment| segment.generation()).max().unwrap_or(0);
        let extension = Self {
            kept: DamagedSegment { log: log.clone(), segment: listed[replaced.len()].clone() },
            before,
            rewrites: state.compaction.rewrites(),
            seam,
            next: source.offsets.start,
            // A compaction that is still running may write the next generation.
            generation: (generation_max + 2).next_multiple_of(EXTENSION_GENERATIONS),
            segments: Vec::new(),
            verified: FilePosition { position: 0, offset: source.offsets.start },
            epochs: state.epochs.clone(),
            transactions: OpenTransactions::default(),
            aborted: BTreeMap::new(),
            of_source: Some(SourceTransactions::default()),
            source,
            _pause: pause,
        };
        drop(state);

        extension.kept.create_directory()?;
        extension.remove_leftovers(UnlistedFiles::new(listed, log.faulty_ranges()))?;
        let replaced_bytes: u64 = replaced.iter().map(|segment| u64::from(segment.summary().size_bytes)).sum();
        extension.kept.check_space(extension.source.size_bytes.saturating_add(replaced_bytes))?;
        Ok(extension)
    }

    /// The offsets that are still to be read from the source. It does not block.
    pub fn wanted(&self) -> Range<Offset> {
        self.next..self.source.offsets.end.min(self.seam)
    }

    /// Writes the source's next batches. `aborted` has every aborted transaction that overlaps them.
    pub fn add(&mut self, batches: &[u8], aborted: &[AbortedTransaction]) -> Result<(), ExtensionError> {
        let count = self.of_source.as_mut().expect("the source's batches come first").list(aborted);
        if !aborted.is_empty() && !self.kept.log.shared.has_memory_for_aborted(count * ABORTED_BYTES) {
            let cause = "the broker has no memory for their aborted transactions (ottla.client.state.bytes)";
            return Err(ExtensionError::Failed(cause.to_owned()));
        }
        self.write(batches, self.wanted().end)
    }

    /// Writes the next part of what follows the source's last batch. Returns whether more is left.
    pub fn add_own(&mut self) -> Result<bool, ExtensionError> {
        let log = self.kept.log.clone();
        let end = self.kept.base_offset();
        let rest = self.next.max(self.seam)..end;
        let chunk = (!rest.is_empty()).then(|| log.read_chunk_blocking(&rest)).transpose()?;

        // The local start may lie within a batch.
        let first = chunk.as_ref().and_then(|chunk| chunk.views().next()).map_or(end, |batch| batch.base_offset());
        let lost = self.next.max(self.source.offsets.end)..first.min(self.seam);
        if let Some(transactions) = self.of_source.take() {
            self.aborted = transactions.into_aborted(&log, &lost)?;
        }
        if !lost.is_empty() {
            let filler = self.transactions.closing_filler(&log, &lost, &self.aborted, &self.epochs)?;
            self.write(&filler, lost.end)?;
        }

        if let Some(chunk) = &chunk {
            self.write(&chunk.batches, end)?;
        }
        self.next = chunk.map_or(end, |chunk| chunk.offsets.end);
        Ok(self.next < end)
    }

    /// Makes the new segments a part of the log. Returns false if the caller must ask again, since the log has yet to get a
    /// marker or to store its removal horizon. [`Log::has_durable_start`] says when the change is durable.
    pub fn finish(&mut self) -> Result<bool, ExtensionError> {
        let log = self.kept.log.clone();
        assert_eq!(self.next, self.kept.base_offset(), "the new segments reach those that stay");
        self.check_log(&log.state())?;
        let has_markers = self.aborted.keys().next_back().is_none_or(|marker| *marker < log.high_watermark_learned());
        let horizon = self.source.removal_horizon.min(self.seam);
        // Without the file of horizons, a start would take the new segments for compacted.
        if !has_markers || !log.store_removal_horizon(horizon) {
            return Ok(false);
        }
        self.sync_files()?;

        let mut state = log.state();
        self.check_log(&state)?;
        if !is_ready(&log, &state) {
            return Ok(false);
        }
        let start = self.new_start(&state);
        let epochs = self.epochs.within(&(start..self.seam));
        state.prepend(start, std::mem::take(&mut self.segments), self.next, &epochs);
        state.producers.prepend_aborted(std::mem::take(&mut self.aborted), self.seam);
        state.producers.log_start_moved(start);
        state.compaction.horizon.end = state.compaction.horizon.end.max(horizon);
        log.shared.cleanable.insert(log.log_id());
        log.publish_lower_start(state);
        log.shared.give(FlusherJob::DropSegments { log: log.clone() });
        Ok(true)
    }

    /// Retention may go on in a tiered log. It must not make a long extension begin again and again.
    fn new_start(&self, state: &LogState) -> Offset {
        let raised = state.ends().tiered_start.filter(|start| *start > self.before.tiered_start);
        self.source.offsets.start.max(raised.unwrap_or(Offset::ZERO))
    }

    fn check_log(&self, state: &LogState) -> Result<(), ExtensionError> {
        let ends = state.ends().public();
        let is_unchanged = state.is_unchanged_since(self.rewrites)
            && ends.log_start == self.before.log_start
            && self.new_start(state) <= self.next
            && seam_of(state) == self.seam
            && self.kept.log.shared.takes_appends();
        if is_unchanged { Ok(()) } else { Err(ExtensionError::Changed) }
    }

    /// Removes what a crash has left of an earlier extension.
    fn remove_leftovers(&self, mut unlisted: UnlistedFiles) -> Result<(), ExtensionError> {
        let log = &self.kept.log;
        for (base, generation) in log_files(&*log.shared.env.disk, &log.directory)? {
            if is_of_extension(generation) && !unlisted.is_listed(base, generation) {
                unlisted.make_way_for(&self.empty_segment(base, generation))?;
            }
        }
        Ok(())
    }

    /// Checks and appends batches, none of which may end above `end`.
    fn write(&mut self, batches: &[u8], end: Offset) -> Result<(), ExtensionError> {
        self.check_log(&self.kept.log.state())?;
        self.kept.check_space(batches.len() as u64)?;
        let segment_bytes_max = self.kept.log.state().config().segment_bytes as usize;

        let mut unwritten = 0..0;
        for batch in Batches::new(batches) {
            let batch = batch.map_err(|error| self.misfit(&error))?;
            self.check_batch(&batch, end)?;
            if self.segments.is_empty() {
                self.roll(batch.base_offset())?;
            }

            let last = self.last().summary();
            let is_full = last.size_bytes > 0 && last.size_bytes as usize + batch.size_bytes() > segment_bytes_max;
            if is_full || batch.last_offset() - last.base_offset > i64::from(i32::MAX) {
                self.flush(&batches[unwritten.clone()])?;
                unwritten.start = unwritten.end;
                self.roll(batch.base_offset())?;
            }

            self.last().note(&BatchPosition::of(&batch, self.last().summary().size_bytes));
            self.kept.log.note_if_given_up(&batch);
            self.transactions.apply(&batch);
            if let Some(transactions) = &mut self.of_source {
                transactions.apply(&batch);
            }
            self.next = batch.next_offset();
            unwritten.end += batch.size_bytes();
        }
        self.flush(&batches[unwritten])
    }

    fn check_batch(&mut self, batch: &BatchView<'_>, end: Offset) -> Result<(), ExtensionError> {
        let base = batch.base_offset();
        let epoch = batch.partition_leader_epoch();
        // A tiered log knows the leader epochs of its remote records.
        let is_remote = (self.before.tiered_start..self.before.log_start).contains(&base);
        if self.epochs.epoch_for(base) != Some(epoch) && !(is_remote && self.kept.log.epoch_at(base).is_some()) {
            self.epochs.insert(epoch, base);
        }
        if self.epochs.epoch_for(base).is_none() && !epoch.is_none() {
            return Err(self.misfit(&format!("leader epoch {epoch} is above that of the log's first record")));
        }

        let written_end = self.segments.last().map_or(Offset::ZERO, |last| last.summary().end_offset);
        match fault_of(batch, written_end, end, &self.epochs) {
            Some(fault) => Err(self.misfit(&fault)),
            None if batch.next_offset() <= self.next => Err(self.misfit(&"it ends below that offset")),
            None => Ok(()),
        }
    }

    fn misfit(&self, cause: &dyn std::fmt::Display) -> ExtensionError {
        ExtensionError::Failed(format!("the batch at offset {} does not fit the log: {cause}", self.next))
    }

    /// Writes the batches that the last segment has noted last.
    fn flush(&mut self, batches: &[u8]) -> Result<(), ExtensionError> {
        if batches.is_empty() {
            return Ok(());
        }

        let written = self.last().summary().end();
        let position = written.position - batches.len() as u32;
        self.last().write_at(&[IoSlice::new(batches)], position)?;
        if ends_writeback_window(position.into()..written.position.into()) {
            self.last().write_indexes(written)?;
            self.verified = sync_and_read_back(self.last(), self.verified, &self.epochs)?;
        }
        Ok(())
    }

    fn roll(&mut self, mut base: Offset) -> Result<(), ExtensionError> {
        if self.segments.is_empty() {
            // The cleaner removes what a crash leaves of a replaced segment only within the offsets of the new ones.
            base = base.min(self.source.offsets.start).min(self.kept.log.state().files().segments[0].base_offset());
        } else {
            self.seal()?;
        }

        let segment = self.empty_segment(base, self.generation);
        segment.create()?;
        self.verified = segment.summary().end();
        self.segments.push(segment);
        Ok(())
    }

    fn seal(&mut self) -> Result<(), ExtensionError> {
        self.last().seal()?;
        self.verified = sync_and_read_back(self.last(), self.verified, &self.epochs)?;
        Ok(())
    }

    fn sync_files(&mut self) -> Result<(), ExtensionError> {
        if self.segments.is_empty() {
            self.roll(self.source.offsets.start)?;
        }
        self.seal()?;

        // An old snapshot may have a transaction open whose marker is lost.
        let log = &self.kept.log;
        let disk = &*log.shared.env.disk;
        for end in producer_snapshots::list(disk, &log.directory)?.into_iter().filter(|end| *end < self.seam) {
            producer_snapshots::remove(disk, &log.directory, end)?;
        }
        self.kept.sync_names()?;

        // Another program may have removed a file meanwhile.
        for segment in &self.segments {
            if !segment.file_condition(segment.summary().size_bytes)?.is_as_written() {
                return Err(ExtensionError::Failed("a new segment's file is missing or short".to_owned()));
            }
        }
        Ok(())
    }

    fn empty_segment(&self, base: Offset, generation: u32) -> Arc<Segment> {
        let log = &self.kept.log;
        let now = Timestamp(log.shared.env.clock.wall_ms());
        log.make_segment(log.state().config(), SegmentSummary { generation, ..SegmentSummary::empty(base, now) })
    }

    fn last(&self) -> &Segment {
        self.segments.last().expect("a segment is begun before a batch is written")
    }
}

impl Drop for LogExtension {
    fn drop(&mut self) {
        let log = self.kept.log.clone();
        let unused = std::mem::take(&mut self.segments);
        drop(self.kept.log.shared.read_later(move || {
            if let Err(error) = unused.iter().try_for_each(|segment| segment.remove_files()) {
                tracing::warn!(log = %log.name(), "an unfinished segment with older records cannot be removed: {error}");
            }
            log.state().compaction.is_extending = false;
        }));
    }
}

fn seam_of(state: &LogState) -> Offset {
    let ends = state.ends();
    // Consumers of a tiered log have been reading its older records all along, unless tiering has just been switched off.
    if ends.tiered_start.is_some() && !state.config().compacts {
        ends.log_start
    } else {
        ends.log_start.max(state.compaction.horizon.end)
    }
}

fn replaced_segments(state: &LogState) -> Vec<Arc<Segment>> {
    let seam = seam_of(state);
    state.files().segments.iter().take_while(|segment| segment.base_offset() < seam).cloned().collect()
}

fn is_ready(log: &Log, state: &LogState) -> bool {
    let files = state.files();
    let has_old_files = !files.dropped.is_empty() || !files.superseded.is_empty() || files.unlinking_from.is_some();

    // A segment that was written again cannot be truncated, so its records must be committed.
    let replaced = replaced_segments(state);
    let is_settled = |offsets: Range<Offset>| {
        offsets.end <= log.high_watermark_learned() && state.faulty_within(&offsets).is_empty()
    };
    let is_replaceable = replaced.is_empty() || may_replace(state, &replaced).is_some_and(is_settled);
    log.shared.takes_appends() && state.may_lower_start() && !has_old_files && is_replaceable
}

impl<E: Into<RepairError>> From<E> for ExtensionError {
    fn from(error: E) -> Self {
        match error.into() {
            error if error == LOG_CHANGED => Self::Changed,
            error if error == NO_SPACE => Self::NoSpace,
            RepairError::Failed(cause) => Self::Failed(cause),
            error => Self::Failed(error.to_string()),
        }
    }
}
