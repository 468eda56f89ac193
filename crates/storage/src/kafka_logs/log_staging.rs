//! Prepares the folder of one recovered log for Kafka. Segments and indexes are completed in place, where Ottla can
//! still use them. Every other file is staged, and a plan says which files to truncate, rename and remove.
use std::collections::BTreeSet;
use std::io::IoSlice;
use std::path::Path;
use std::sync::Arc;

use env::disk::read_file;
use env::{File, OpenOptions};
use record::Offset;

use super::file_writer::{FileWriter, unless_missing};
use super::give_back_plan::Phase;
use super::give_back_survey::short_segment;
use super::layout::{self, STAGED};
use super::log_survey::{SEGMENTS_OPEN_MAX, SMALL_FILE_BYTES_MAX};
use super::segment_layout::{self, KafkaSegment};
use super::{ConversionError, producer_replay, text_files, transaction_index};
use crate::leader_epochs::LeaderEpochs;
use crate::producer_snapshots::{self, StoredSnapshot};
use crate::producer_state::ProducerState;
use crate::segment::{FileKind, Segment, SegmentSummary, file_name, parse_file_name};
use crate::{Log, LogConfig};

struct LogStaging<'a, 'w> {
    writer: &'a mut FileWriter<'w>,
    plan: &'a mut Phase,
    log: &'a Log,
    /// The name of the log's folder.
    folder: &'a str,
    directory: Arc<Path>,
    /// The files that are renamed, replaced or kept. All others that are named after an offset are removed.
    used: BTreeSet<String>,
}

const INDEXES: [FileKind; 2] = [FileKind::OffsetIndex, FileKind::TimeIndex];
const HOLE_AND_DAMAGE: &str = "the segment has both a hole and damaged records, and Kafka's recovery would truncate it at \
                               the hole; start Ottla, run `ottla topic verify`, and let it repair the records or give them up";

pub(super) fn stage_log(
    writer: &mut FileWriter<'_>,
    log: &Log,
    folder: &str,
    plan: &mut Phase,
) -> Result<(), ConversionError> {
    let (directory, ends) = (log.directory(), log.ends());
    let (segments, mut epochs, producers) = {
        let state = log.state();
        (Vec::from(state.files().segments.clone()), state.epochs.clone(), state.producers.clone())
    };
    // Ottla creates a log's folder only for its first record.
    writer.create_folder(&directory)?;
    let entries = writer.list(&directory)?;
    let faulty = log.faulty_ranges();
    for segment in &segments {
        let summary = segment.summary();
        let may_have_hole = summary.base_offset < ends.log_start && segment.may_have_hole(summary.end());
        // The indexes are then built around the damage, so that Kafka finds the batches behind it.
        if faulty.iter().any(|range| range.start < summary.end_offset && summary.base_offset < range.end)
            || may_have_hole
        {
            segment.scan_for_damage(summary.end(), &epochs)?;
        }

        let has_hole = may_have_hole && segment.damage().first().is_some_and(|it| it.offsets.end <= ends.log_start);
        if has_hole && segment.hole_end(ends.log_start).is_none() {
            return Err(ConversionError::new(&segment.path(FileKind::Log), HOLE_AND_DAMAGE));
        }
    }
    let for_kafka = segment_layout::for_kafka(writer.disk, log, &segments)?;
    let mut staging = LogStaging { writer, plan, log, folder, directory, used: BTreeSet::new() };

    let mut end = ends.log_end;
    let mut aborted = producers.aborted();
    aborted = &aborted[aborted.partition_point(|it| it.last_offset < ends.log_start)..];
    for (index, segment) in for_kafka.iter().enumerate() {
        if index % SEGMENTS_OPEN_MAX == 0 {
            for_kafka[index..].iter().take(SEGMENTS_OPEN_MAX).for_each(|segment| staging.prefetch(&segment.source));
        }
        end = staging.segment(segment)?;
        let next = for_kafka.get(index + 1).map_or(ends.log_end, |next| next.summary.base_offset);
        let (here, later) = aborted.split_at(aborted.partition_point(|it| it.last_offset < next));
        aborted = later;
        if !here.is_empty() {
            let name = file_name(segment.summary.base_offset, 0, FileKind::TransactionIndex);
            staging.stage(name, &transaction_index::encode(here))?;
        }
    }
    // Kafka takes the log end offset from the last segment. After a truncation into a gap, its last batch ends earlier.
    // A damaged segment must not be the last either, since Kafka reads that one when it starts.
    if end < ends.log_end || for_kafka.last().is_some_and(|last| !last.source.damage().is_empty()) {
        staging.empty_segment(ends.log_end)?;
    }
    let snapshots = entries.iter().filter_map(|entry| match parse_file_name(&entry.name) {
        Some((end, 0, FileKind::ProducerSnapshot)) => Some(end),
        _ => None,
    });
    staging.snapshots(&segments, &for_kafka, &snapshots.collect(), &epochs, &producers)?;
    epochs.truncate_from_start(ends.tiered_start);
    staging.stage(layout::LEADER_EPOCHS.to_owned(), text_files::format_epochs(&epochs).as_bytes())?;
    staging.stage(layout::PARTITION_METADATA.to_owned(), text_files::format_topic_id(log.topic_id()).as_bytes())?;

    // Kafka would load every segment that it finds, also one that was compacted, truncated or deleted.
    for entry in entries.iter().filter(|entry| !entry.is_dir && parse_file_name(&entry.name).is_some()) {
        if !staging.used.contains(&entry.name) {
            staging.plan.remove(&format!("{folder}/{}", entry.name));
        }
    }
    Ok(())
}

impl LogStaging<'_, '_> {
    fn stage(&mut self, name: String, content: &[u8]) -> Result<(), ConversionError> {
        let staged = format!("{name}{STAGED}");
        self.writer.create(&self.directory.join(&staged), content)?;
        self.keep(staged, name);
        Ok(())
    }

    /// Plans that the file `name` will be called `kafka_name`.
    fn keep(&mut self, name: String, kafka_name: String) {
        if name != kafka_name {
            self.plan.rename(&format!("{}/{name}", self.folder), &format!("{}/{kafka_name}", self.folder));
        }
        self.used.extend([name, kafka_name]);
    }

    fn empty_segment(&mut self, base: Offset) -> Result<(), ConversionError> {
        [FileKind::Log].into_iter().chain(INDEXES).try_for_each(|kind| self.stage(file_name(base, 0, kind), &[]))
    }

    /// Starts reading the small files of a segment, so that the reads of many segments overlap.
    fn prefetch(&self, segment: &Segment) {
        for kind in INDEXES.into_iter().chain([FileKind::ProducerSnapshot]) {
            if let Ok(file) = self.writer.disk.open(&segment.path(kind), OpenOptions::READ) {
                file.prefetch(0..SMALL_FILE_BYTES_MAX);
            }
        }
    }

    /// Completes a segment and its indexes. Returns the offset after its last batch.
    fn segment(&mut self, for_kafka: &KafkaSegment) -> Result<Offset, ConversionError> {
        let KafkaSegment { source: segment, summary } = for_kafka;
        let (base, size_bytes) = (summary.base_offset, u64::from(segment.summary().size_bytes));
        if summary.size_bytes == 0 {
            return self.empty_segment(base).map(|()| base);
        }
        let (disk, path) = (self.writer.disk, segment.path(FileKind::Log));
        let file = unless_missing(disk.open(&path, OpenOptions::WRITE)).map_err(ConversionError::at(&path))?;
        let file = file.ok_or_else(|| short_segment(&path))?;
        match file.len().map_err(ConversionError::at(&path))? {
            len if len < size_bytes => return Err(short_segment(&path).into()),
            len if len > size_bytes => file.set_len(size_bytes).map_err(ConversionError::at(&path))?,
            _ => {}
        }
        self.writer.include_file(&path, &*file)?;
        if let Some(hole_end) = segment.hole_end(self.log.ends().log_start) {
            return self.segment_without_hole(for_kafka, &*file, hole_end.position);
        }
        if *summary != segment.summary() {
            return self.reshaped_segment(for_kafka, &*file);
        }
        let [offsets, times] = INDEXES.map(|kind| {
            let path = segment.path(kind);
            unless_missing(read_file(disk, &path, SMALL_FILE_BYTES_MAX)).map_err(ConversionError::at(&path))
        });
        let (offsets, times) = (offsets?, times?);
        let complete = segment.complete_indexes(
            &*file,
            offsets.as_deref().unwrap_or_default(),
            times.as_deref().unwrap_or_default(),
        )?;
        self.update(&segment.path(FileKind::OffsetIndex), offsets, &complete.offsets)?;
        self.update(&segment.path(FileKind::TimeIndex), times, &complete.times)?;
        for kind in [FileKind::Log].into_iter().chain(INDEXES) {
            self.keep(file_name(base, segment.generation(), kind), file_name(base, 0, kind));
        }
        Ok(complete.end)
    }

    /// Stages a copy of the batches from position `start` on, since Kafka's recovery would truncate the log at a hole.
    fn segment_without_hole(
        &mut self,
        for_kafka: &KafkaSegment,
        source: &dyn File,
        start: u32,
    ) -> Result<Offset, ConversionError> {
        let whole = for_kafka.summary;
        let name = file_name(whole.base_offset, 0, FileKind::Log);
        let path = self.directory.join(format!("{name}{STAGED}"));
        self.stage(name, &[])?;
        let copy = self.writer.copy_into(&path, source, start.into()..whole.size_bytes.into())?;

        let intact = self.log.make_segment(&LogConfig::default(), whole);
        self.stage_indexes(intact.summary_of(&*copy, whole.size_bytes - start, whole.created)?, &*copy)
    }

    /// Returns the offset after the file's last batch.
    fn stage_indexes(&mut self, summary: SegmentSummary, file: &dyn File) -> Result<Offset, ConversionError> {
        let complete = self.log.make_segment(&LogConfig::default(), summary).complete_indexes(file, &[], &[])?;
        self.stage(file_name(summary.base_offset, 0, FileKind::OffsetIndex), &complete.offsets)?;
        self.stage(file_name(summary.base_offset, 0, FileKind::TimeIndex), &complete.times)?;
        Ok(complete.end)
    }

    /// Plans that a segment gets another base offset or size, and stages new indexes. Ottla's files stay valid.
    fn reshaped_segment(&mut self, for_kafka: &KafkaSegment, file: &dyn File) -> Result<Offset, ConversionError> {
        let KafkaSegment { source, summary } = for_kafka;
        let end = self.stage_indexes(*summary, file)?;
        let name = file_name(source.base_offset(), source.generation(), FileKind::Log);
        if summary.size_bytes < source.summary().size_bytes {
            self.plan.truncate(&format!("{}/{name}", self.folder), summary.size_bytes);
        }
        self.keep(name, file_name(summary.base_offset, 0, FileKind::Log));
        Ok(end)
    }

    /// Writes the part of an index file that differs from its `old` content.
    fn update(&mut self, path: &Path, old: Option<Vec<u8>>, new: &[u8]) -> Result<(), ConversionError> {
        let Some(old) = old else { return self.writer.create(path, new) };
        let same_bytes = if old == new { new.len() } else { old.iter().zip(new).take_while(|(a, b)| a == b).count() };
        let write = |file: &dyn File| {
            if same_bytes < old.len() {
                // If a power loss undid this, new entries could be followed by wrong ones.
                file.set_len(same_bytes as u64)?;
                file.sync_data()?;
            }
            match &new[same_bytes..] {
                [] => Ok(()),
                rest => file.write_all_at(&[IoSlice::new(rest)], same_bytes as u64),
            }
        };
        let file = self.writer.disk.open(path, OpenOptions::WRITE).map_err(ConversionError::at(path))?;
        write(&*file).map_err(ConversionError::at(path))?;
        self.writer.include_file(path, &*file)
    }

    /// Provides the snapshots that Kafka keeps: at the log's end, and where a segment begins. Kafka rebuilds its
    /// producers from the latter after a truncation or a crash. So they are computed, if they are missing, for all
    /// segments that may still be truncated, and for the active one.
    fn snapshots(
        &mut self,
        segments: &[Arc<Segment>],
        for_kafka: &[KafkaSegment],
        stored: &BTreeSet<Offset>,
        epochs: &LeaderEpochs,
        producers: &ProducerState,
    ) -> Result<(), ConversionError> {
        let (disk, directory, log_id, ends) =
            (self.writer.disk, self.directory.clone(), self.log.log_id(), self.log.ends());
        let read = |end: &Offset| producer_snapshots::read(disk, &directory, log_id, epochs, *end);
        let name = |end| file_name(end, 0, FileKind::ProducerSnapshot);
        // Kafka uploads each segment of a tiered log with the snapshot at its end.
        let truncatable_from = self.log.state().files().index_of(self.log.high_watermark_learned());
        let needed_from = if self.log.is_tiered() { 0 } else { truncatable_from };
        let first = segments.first().map_or(ends.log_start, |first| first.base_offset());
        // Damaged batches cannot be replayed.
        let is_damaged = !self.log.faulty_ranges().is_empty();
        // The state at the last base offset for which there is a snapshot.
        let mut known: Option<ProducerState> = None;
        for (index, base) in segments.iter().map(|segment| segment.base_offset()).enumerate() {
            // Kafka deletes a snapshot that is not above the log start offset, or where no segment begins.
            let is_base = for_kafka.binary_search_by_key(&base, |segment| segment.summary.base_offset).is_ok();
            if base <= ends.tiered_start || base < ends.log_start || base >= ends.log_end || !is_base {
                continue;
            }
            let state = match stored.get(&base).and_then(read) {
                Some(StoredSnapshot::Kafka(state)) => {
                    self.keep(name(base), name(base));
                    known = Some(state);
                    continue;
                }
                Some(StoredSnapshot::Ottla(state)) => state,
                None if index < needed_from || is_damaged => continue,
                None if producers.is_empty() => ProducerState::new(base),
                None if known.is_none() && segments[0].hole_end(ends.log_start).is_some() => producers.rewound_to(base),
                None => {
                    let from = known.as_ref().map_or(first, |known| known.end().next()).min(base);
                    let start = stored.range(from..base).rev().find_map(read).map(StoredSnapshot::into_state).or(known);
                    let is_from_start = start.is_none();
                    let mut state = start.unwrap_or_else(|| ProducerState::new(first));
                    producer_replay::replay(disk, &mut state, &segments[..index], base)?;
                    if is_from_start {
                        state.keep_below(base, producers);
                    }
                    state
                }
            };
            self.stage(name(base), &state.to_kafka_snapshot())?;
            known = Some(state);
        }
        if ends.log_end > ends.tiered_start {
            self.stage(name(ends.log_end), &producers.to_kafka_snapshot())?;
        }
        Ok(())
    }
}
