//! Verifies every log of a directory: its segments up to the recovery point, and its records in the journal.
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::{Disk, File, OpenOptions};
use record::{Batches, LeaderEpoch, Offset, Timestamp};

use super::index_check;
use super::{Finding, LogReport, Remedy, Report, is_in_journal};
use crate::OpenError;
use crate::journal::record::SegmentPosition;
use crate::journal::scan::{JournalScan, JournalScanner, ScannedBody};
use crate::leader_epochs::LeaderEpochs;
use crate::log::state::LogPosition;
use crate::log_dir_layout;
use crate::producer_state::{ProducerState, Snapshot};
use crate::recovery::io_error;
use crate::recovery::plan::{RangeSource, RecoveryPlan, RecoveryPlans};
use crate::segment::{
    BatchPosition, FileKind, FilePosition, IndexSettings, OpenFiles, Segment, SegmentSummary, file_name,
    parse_file_name,
};
use crate::settings::Durability;

/// A segment that must exist, and the position up to which it must be intact.
struct ExpectedSegment {
    base: Offset,
    generation: u32,
    written: FilePosition,
    recorded: Option<SegmentSummary>,
}

/// Checks the leader epochs of successive batches, which the CRC does not cover. They must match the checkpoint up to
/// its end offset, and must never decrease after it.
struct EpochCheck<'a> {
    epochs: Option<&'a LeaderEpochs>,
    known_below: Offset,
    newest: LeaderEpoch,
    wrong: Option<(LeaderEpoch, LeaderEpoch, BatchPosition)>,
}

impl<'a> EpochCheck<'a> {
    fn of(plan: &'a RecoveryPlan) -> Self {
        let entry = plan.entry.as_ref();
        let known_below =
            entry.map_or(Offset(0), |entry| plan.truncated_to.map_or(entry.end, |cut| cut.min(entry.end)));
        Self { epochs: entry.map(|entry| &entry.epochs), known_below, newest: LeaderEpoch(0), wrong: None }
    }

    fn see(&mut self, place: &BatchPosition, epoch: LeaderEpoch) {
        let known = self.epochs.filter(|_| place.base_offset < self.known_below);
        let known = known.and_then(|epochs| epochs.epoch_for(place.base_offset));
        if epoch < self.newest || known.is_some_and(|known| known != epoch) {
            self.wrong = self.wrong.or(Some((known.unwrap_or(self.newest), epoch, *place)));
        }
        self.newest = self.newest.max(epoch);
    }

    /// Returns the first violation and its batch. The actual damage may be in an earlier batch.
    fn wrong(self) -> Option<(String, BatchPosition)> {
        let (other, epoch, place) = self.wrong?;
        Some((format!("a batch of leader epoch {epoch} where {other} led: it or one before it is damaged"), place))
    }
}

/// Segments are checked one at a time, so few need to be open.
const SEGMENTS_OPEN_MAX: usize = 64;

pub(super) struct InspectedLog<'a> {
    disk: &'a Arc<dyn Disk>,
    files: Arc<OpenFiles>,
    directory: Arc<Path>,
    plan: &'a RecoveryPlan,
    /// Whether the log was truncated, emptied or compacted, so that earlier journal records need not match its files.
    is_rewritten: bool,
}

pub(super) fn verify(
    disk: &Arc<dyn Disk>,
    root: &Path,
    plans: &mut RecoveryPlans,
    scanned: &JournalScan,
    scanner: &mut JournalScanner<'_>,
    report: &mut Report,
) -> Result<(), OpenError> {
    let rewrites = |body: &ScannedBody| {
        use ScannedBody::{LegacyTruncation, Replace, Reset, Truncation};
        matches!(body, Truncation { .. } | Replace { .. } | Reset { .. } | LegacyTruncation { .. })
    };
    let rewritten: BTreeSet<u64> =
        scanned.records.iter().filter(|record| rewrites(&record.body)).map(|record| record.log_id).collect();
    let files = OpenFiles::new(disk.clone(), SEGMENTS_OPEN_MAX);
    let mut known = BTreeMap::new();
    for plan in plans.logs.values() {
        let directory = root.join(log_dir_layout::log_dir_name(&plan.name, plan.log_id)).into();
        let log = InspectedLog {
            disk,
            files: files.clone(),
            directory,
            plan,
            is_rewritten: rewritten.contains(&plan.log_id),
        };
        let segments = log.known()?;
        report.logs.push(log.verify(&segments, log.report(), &mut report.findings)?);
        known.insert(plan.log_id, (log, segments));
    }
    for record in &scanned.records {
        let Some((log, segments)) = known.get(&record.log_id) else { continue };
        log.verify_record(segments, record, scanner, &mut report.findings)?;
    }
    Ok(())
}

pub(super) fn read(
    disk: &Arc<dyn Disk>,
    root: &Path,
    plan: &RecoveryPlan,
    scanner: &mut JournalScanner<'_>,
    out: &mut dyn FnMut(Vec<u8>, Offset),
) -> Result<(), OpenError> {
    let directory = root.join(log_dir_layout::log_dir_name(&plan.name, plan.log_id)).into();
    let files = OpenFiles::new(disk.clone(), SEGMENTS_OPEN_MAX);
    let log = InspectedLog { disk, files, directory, plan, is_rewritten: false };
    for ExpectedSegment { base, generation, written, .. } in log.known()? {
        let place = SegmentPosition { segment: base, position: 0 };
        let path = log.path(base, generation, FileKind::Log);
        out(log.range(&path, place, written.position as usize)?.unwrap_or_default(), written.offset);
    }
    if let Some(cut) = plan.truncated_to.filter(|cut| *cut <= plan.synced.offset) {
        // The byte position of the truncation is unknown, so the whole segment is returned.
        let base = plan.synced.place.segment;
        let (path, place) = (log.path(base, 0, FileKind::Log), SegmentPosition { segment: base, position: 0 });
        out(log.range(&path, place, log.len(base)? as usize)?.unwrap_or_default(), cut);
    }
    for range in &plan.ranges {
        let bytes = match range.source {
            RangeSource::Journal(journal) => scanner.data(journal, range.size_bytes)?,
            RangeSource::Direct { .. } => {
                let path = log.path(range.place.segment, 0, FileKind::Log);
                log.range(&path, range.place, range.size_bytes as usize)?.unwrap_or_default()
            }
            RangeSource::Lost => Vec::new(),
        };
        out(bytes, range.to);
    }
    Ok(())
}

impl InspectedLog<'_> {
    /// Builds the part of the report that is known without reading the segments.
    fn report(&self) -> LogReport {
        let plan = self.plan;
        let in_journal = plan.ranges.iter().filter(|range| is_in_journal(&range.source));
        LogReport {
            name: plan.name.clone(),
            topic_id: plan.topic_id,
            log_id: plan.log_id,
            directory: self.directory.to_path_buf(),
            is_copy: self.disk.open(&self.directory.join(log_dir_layout::COPY), OpenOptions::READ).is_ok(),
            durability: plan.durability,
            tiered_start: plan.tiered_start,
            log_start: plan.log_start,
            log_end: plan.ranges.last().map_or(plan.synced.offset, |range| range.to).max(plan.log_start),
            segments: 0,
            batches: 0,
            size_bytes: 0,
            journal_bytes: in_journal.map(|range| u64::from(range.size_bytes)).sum(),
        }
    }

    fn path(&self, base: Offset, generation: u32, kind: FileKind) -> PathBuf {
        self.directory.join(file_name(base, generation, kind))
    }

    fn open(&self, path: &Path) -> Result<Option<Arc<dyn File>>, OpenError> {
        match self.disk.open(path, OpenOptions::READ) {
            Ok(file) => Ok(Some(file)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(io_error(path, &error)),
        }
    }

    /// Lists the segments below the recovery point. After a truncation, lists only those entirely below the truncation.
    fn known(&self) -> Result<Vec<ExpectedSegment>, OpenError> {
        let plan = self.plan;
        let entry = plan.entry.as_ref();
        let end = plan.synced.offset.min(plan.truncated_to.unwrap_or(Offset(i64::MAX)));
        let SegmentPosition { segment: last, position } = plan.synced.place;
        let mut bases: BTreeMap<Offset, (u32, Option<SegmentSummary>)> = entry
            .into_iter()
            .flat_map(|entry| &entry.segments)
            .map(|summary| (summary.base_offset, (summary.generation, Some(*summary))))
            .collect();
        // Includes segments that were synced after the checkpoint recorded the log's state.
        let youngest = bases.keys().next_back().copied();
        for base in self.files()?.filter(|base| youngest.is_none_or(|youngest| *base > youngest) && *base <= last) {
            bases.insert(base, (0, None));
        }
        let mut known = Vec::new();
        let all: Vec<_> = bases.into_iter().collect();
        for (index, (base, (generation, summary))) in all.iter().enumerate() {
            // Segments below the log start offset may be deleted at any time.
            let next = all.get(index + 1).map(|(next, _)| *next);
            if next.is_some_and(|next| next <= plan.log_start) || *base > last || *base >= end {
                continue;
            }
            let written = if *base == last {
                if plan.truncated_to.is_some_and(|cut| cut <= plan.synced.offset) {
                    continue; // The byte position at which this segment was truncated is not known yet.
                }
                FilePosition { position, offset: plan.synced.offset }
            } else {
                let end_offset = next.unwrap_or(plan.synced.offset);
                if end_offset > end {
                    continue;
                }
                let position = match summary {
                    Some(summary) => summary.size_bytes,
                    None => self.len(*base)?,
                };
                FilePosition { position, offset: end_offset }
            };
            if written.position > 0 {
                known.push(ExpectedSegment { base: *base, generation: *generation, written, recorded: *summary });
            }
        }
        Ok(known)
    }

    /// Returns the base offsets of the segment files that were not written by compaction.
    fn files(&self) -> Result<impl Iterator<Item = Offset> + use<>, OpenError> {
        let entries = match self.disk.read_dir(&self.directory) {
            Ok(entries) => entries,
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(io_error(&self.directory, &error)),
        };
        let parsed = entries.into_iter().filter_map(|entry| parse_file_name(&entry.name));
        Ok(parsed.filter(|(_, generation, kind)| *generation == 0 && *kind == FileKind::Log).map(|(base, ..)| base))
    }

    fn len(&self, base: Offset) -> Result<u32, OpenError> {
        let path = self.path(base, 0, FileKind::Log);
        let Some(file) = self.open(&path)? else { return Ok(0) };
        let len = file.len().map_err(|error| io_error(&path, &error))?;
        Ok(len.min(u32::MAX.into()) as u32)
    }

    fn verify(
        &self,
        segments: &[ExpectedSegment],
        mut report: LogReport,
        findings: &mut Vec<Finding>,
    ) -> Result<LogReport, OpenError> {
        let plan = self.plan;
        for range in &plan.faulty {
            let why = match range.end {
                Offset(i64::MAX) => "known to be lost since an earlier start; appends need the file accept-loss",
                _ => "known to be lost since an earlier start",
            };
            findings
                .push(Finding::of(self.directory.to_path_buf(), why, Remedy::Start).in_log(&plan.name, range.clone()));
        }
        if plan.has_unknown_end {
            let why = "acknowledged records may be lost after the known end of the log";
            let range = report.log_end..Offset(i64::MAX);
            let finding = Finding::of(self.directory.to_path_buf(), why, Remedy::AcceptLoss);
            findings.push(finding.in_log(&plan.name, range));
        }
        for range in plan.ranges.iter().filter(|range| matches!(range.source, RangeSource::Lost)) {
            let why = format!("commit batch {} of the journal has lost these records", range.commit);
            let finding = Finding::of(self.directory.to_path_buf(), why, Remedy::Start);
            findings.push(finding.in_log(&plan.name, range.from..range.to));
        }
        for known in segments {
            report.segments += 1;
            report.size_bytes += u64::from(known.written.position);
            report.batches += self.verify_segment(known, findings)?;
        }
        if plan.durability == Durability::Relaxed && plan.unsynced_truncation.is_none() {
            self.follow(&mut report, findings)?;
        }
        self.verify_snapshots(findings)?;
        Ok(report)
    }

    /// Finds the end of a `durability=relaxed` log, by following valid batches in its files past the recovery point.
    fn follow(&self, report: &mut LogReport, findings: &mut Vec<Finding>) -> Result<(), OpenError> {
        let mut at = self.plan.synced;
        loop {
            let path = self.path(at.place.segment, 0, FileKind::Log);
            let Some(file) = self.open(&path)? else { return Ok(()) };
            let len = self.len(at.place.segment)?;
            let segment = self.segment(at.place.segment, 0, None);
            let from = FilePosition { position: at.place.position, offset: at.offset };
            let (mut next, mut position, mut batches) = (at.offset, at.place.position, 0);
            let mut epoch_check = EpochCheck::of(self.plan);
            segment.scan_file(&*file, from, len, &mut |batch, place| {
                if batch.base_offset() != next {
                    return ControlFlow::Break(());
                }
                (next, position) = (batch.next_offset(), place.end().position);
                epoch_check.see(&place, batch.partition_leader_epoch());
                batches += 1;
                ControlFlow::Continue(())
            })?;
            report.batches += batches;
            report.log_end = report.log_end.max(next);
            if let Some((why, place)) = epoch_check.wrong() {
                let finding = Finding::of(path.clone(), why, Remedy::Start).at(0..u64::from(place.position) + 1);
                findings.push(finding.in_log(&self.plan.name, at.place.segment..place.last_offset.next()));
            }
            let has_next = next > at.place.segment && self.open(&self.path(next, 0, FileKind::Log))?.is_some();
            if !has_next {
                if position < len {
                    let why = "a relaxed log ends here, as after a power loss";
                    let finding = Finding::of(path, why, Remedy::Nothing);
                    findings.push(finding.at(position.into()..len.into()));
                }
                return Ok(());
            }
            at = LogPosition { offset: next, place: SegmentPosition { segment: next, position: 0 } };
        }
    }

    fn segment(&self, base: Offset, generation: u32, recorded: Option<SegmentSummary>) -> Arc<Segment> {
        let summary = recorded.unwrap_or(SegmentSummary { generation, ..SegmentSummary::empty(base, Timestamp::NONE) });
        Segment::new(&self.files, self.directory.clone(), summary, IndexSettings::default())
    }

    /// Returns the number of valid batches.
    fn verify_segment(&self, known: &ExpectedSegment, findings: &mut Vec<Finding>) -> Result<u64, OpenError> {
        let ExpectedSegment { base, generation, written, recorded } = *known;
        let name = &self.plan.name;
        let path = self.path(base, generation, FileKind::Log);
        let found = |reason: &dyn std::fmt::Display, positions: Range<u32>, offsets: Range<Offset>| {
            let positions = u64::from(positions.start)..u64::from(positions.end);
            // Damage below the log start offset is harmless, since nobody reads there.
            let is_read = offsets.end > self.plan.log_start;
            let remedy = if is_read { Remedy::Start } else { Remedy::Nothing };
            Finding::of(path.clone(), reason, remedy).at(positions).in_log(name, offsets)
        };
        let Some(file) = self.open(&path)? else {
            findings.push(found(&"the file is lost", 0..written.position, base..written.offset));
            return Ok(0);
        };
        let segment = self.segment(base, generation, recorded);
        let none = LeaderEpochs::default();
        let entry = self.plan.entry.as_ref().filter(|entry| entry.end >= written.offset);
        let epochs = entry.map_or(&none, |entry| &entry.epochs);
        let damage = segment.find_damage(&*file, written, epochs)?;
        for (damage, fault) in
            damage.iter().filter(|(it, fault)| !fault.is_hole() || it.offsets.end > self.plan.log_start)
        {
            findings.push(found(fault, damage.positions.clone(), damage.offsets.clone()));
        }
        let damage: Vec<_> = damage.into_iter().map(|(damage, _)| damage).collect();
        if entry.is_none() {
            // For batches appended since the checkpoint, only the order of the leader epochs can be checked.
            let mut epoch_check = EpochCheck::of(self.plan);
            segment.each_batch(&*file, written, &damage, &mut |place, epoch| epoch_check.see(place, epoch));
            if let Some((why, place)) = epoch_check.wrong() {
                findings.push(found(&why, 0..place.position + 1, base..place.last_offset.next()));
            }
        }
        index_check::verify(self, &segment, &*file, written, &damage, findings)
    }

    /// Reads all of a small file. Returns `None` if it does not exist.
    pub(super) fn read(&self, path: &Path) -> Result<Option<Vec<u8>>, OpenError> {
        let Some(file) = self.open(path)? else { return Ok(None) };
        super::dump::read_all(&*file).map(Some).map_err(|error| io_error(path, &error))
    }

    pub(super) fn plan(&self) -> &RecoveryPlan {
        self.plan
    }

    fn verify_snapshots(&self, findings: &mut Vec<Finding>) -> Result<(), OpenError> {
        let entries = match self.disk.read_dir(&self.directory) {
            Ok(entries) => entries,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(io_error(&self.directory, &error)),
        };
        for entry in entries {
            let path = self.directory.join(&entry.name);
            match parse_file_name(&entry.name) {
                Some((end, _, FileKind::ProducerSnapshot)) => {
                    let bytes = self.read(&path)?.unwrap_or_default();
                    if let Err(error) = Snapshot::decode(&bytes)
                        && ProducerState::from_kafka_snapshot(&bytes, end).is_none()
                    {
                        let why = format!("{error}, as after a power loss; the broker ignores this snapshot");
                        findings.push(Finding::of(path, why, Remedy::Nothing));
                    }
                }
                Some(_) => {}
                None if [log_dir_layout::MAY_HAVE_HOLES, log_dir_layout::SEARCHED_FILES].contains(&&*entry.name) => {}
                None => findings.push(Finding::of(path, "not made by the broker", Remedy::Nothing)),
            }
        }
        Ok(())
    }

    /// Checks one journal record: its batches must be valid, and identical to any copy of them in the segment.
    fn verify_record(
        &self,
        segments: &[ExpectedSegment],
        record: &crate::journal::scan::ScannedRecord,
        scanner: &mut JournalScanner<'_>,
        findings: &mut Vec<Finding>,
    ) -> Result<(), OpenError> {
        let name = &self.plan.name;
        let from = record.previous_end;
        // A hole may have taken the place of deleted records.
        let segments = if from < self.plan.log_start { &[] } else { segments };
        match &record.body {
            ScannedBody::Data { end, place, journal, size_bytes } => {
                let bytes = scanner.data(*journal, *size_bytes)?;
                if let Err(reason) = whole_batches(&bytes, from, *end) {
                    let finding = Finding::of(self.directory.to_path_buf(), reason, Remedy::Start);
                    findings.push(finding.in_log(name, from..*end));
                }
                let Some(there) = self.in_segment(segments, *place, *end, bytes.len())? else { return Ok(()) };
                if there != bytes {
                    let at = there.iter().zip(&bytes).take_while(|(one, other)| one == other).count();
                    let why = format!("commit batch {} of the journal has different bytes", record.commit);
                    let path = self.path(place.segment, 0, FileKind::Log);
                    let at = u64::from(place.position) + at as u64;
                    findings.push(Finding::of(path, why, Remedy::Start).at(at..at + 1).in_log(name, from..*end));
                }
            }
            ScannedBody::DirectWrite { end, place, size_bytes, crc } => {
                let path = self.path(place.segment, 0, FileKind::Log);
                let is_needed = *end > self.plan.synced.offset && !self.is_rewritten;
                let there = match is_needed {
                    true => self.range(&path, *place, *size_bytes as usize)?,
                    false => self.in_segment(segments, *place, *end, *size_bytes as usize)?,
                };
                if there.as_ref().map_or(is_needed, |there| record::crc32c(there) != *crc) {
                    let why = format!(
                        "the data does not match its checksum in commit batch {} of the journal",
                        record.commit
                    );
                    let positions = u64::from(place.position)..u64::from(place.position) + u64::from(*size_bytes);
                    findings.push(Finding::of(path, why, Remedy::Start).at(positions).in_log(name, from..*end));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Reads the bytes at `place`, if the segment is expected to hold them.
    fn in_segment(
        &self,
        segments: &[ExpectedSegment],
        place: SegmentPosition,
        end: Offset,
        size_bytes: usize,
    ) -> Result<Option<Vec<u8>>, OpenError> {
        let holds = |known: &ExpectedSegment| {
            known.base == place.segment && known.generation == 0 && end <= known.written.offset
        };
        if self.is_rewritten || self.plan.durability == Durability::Relaxed || !segments.iter().any(holds) {
            return Ok(None);
        }
        let path = self.path(place.segment, 0, FileKind::Log);
        if self.open(&path)?.is_none() {
            return Ok(None); // The missing file has already been reported.
        }
        Ok(Some(self.range(&path, place, size_bytes)?.unwrap_or_default()))
    }

    fn range(&self, path: &Path, place: SegmentPosition, size_bytes: usize) -> Result<Option<Vec<u8>>, OpenError> {
        let Some(file) = self.open(path)? else { return Ok(None) };
        let mut bytes = vec![0; size_bytes];
        let read = file.read_at(&mut bytes, place.position.into()).map_err(|error| io_error(path, &error))?;
        bytes.truncate(read);
        Ok(Some(bytes))
    }
}

/// Checks that the batches cover exactly the offsets `from..to`, and that their CRCs are valid.
fn whole_batches(bytes: &[u8], from: Offset, to: Offset) -> Result<(), String> {
    let mut next = from;
    for batch in Batches::new(bytes) {
        let batch = batch.map_err(|error| error.to_string())?;
        if !batch.crc_is_valid() {
            return Err(format!("the journal has a damaged batch at offset {}", batch.base_offset()));
        }
        if batch.base_offset() != next {
            return Err(format!("the journal has a batch at offset {} where {next} comes next", batch.base_offset()));
        }
        next = batch.next_offset();
    }
    if next == to { Ok(()) } else { Err(format!("batches in the journal end at offset {next} and not at {to}")) }
}
