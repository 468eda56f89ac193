//! Reads the folder of one of Kafka's partitions, and computes the state in which Kafka's `LogLoader` would load it
//! after a clean shutdown. It writes nothing.
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use env::disk::read_file;
use env::{Disk, OpenOptions};
use record::{LeaderEpoch, Offset, Timestamp, TopicId};

use super::finding::{Finding, FindingKind, REFILL, RESTART_KAFKA};
use super::segment_survey::{SegmentSurvey, SurveyedSegment};
use super::{layout, producer_replay, text_files, transaction_index};
use crate::leader_epochs::LeaderEpochs;
use crate::producer_state::{AbortedTransaction, ProducerState};
use crate::segment::{
    BatchPosition, FileKind, IndexSettings, OpenFiles, Segment, SegmentError, SegmentSummary, file_name,
    parse_file_name,
};

/// The listing of a partition's folder.
pub(super) struct LogSurvey<'a> {
    disk: &'a dyn Disk,
    files: &'a Arc<OpenFiles>,
    folder: Arc<Path>,
    log_start: Offset,
    /// The log start offset of a tiered log, for which `log_start` is the first offset on the disk.
    pub tiered_start: Option<Offset>,
    /// The base offsets of the segments in order, without those that lie below the log start offset.
    bases: Vec<Offset>,
    snapshots: Vec<Offset>,
    transaction_indexes: Vec<Offset>,
    pub findings: Vec<Finding>,
}

/// A log that can be adopted.
pub(super) struct SurveyedLog {
    pub topic_id: TopicId,
    pub tiered_start: Option<Offset>,
    pub log_start: Offset,
    /// Never empty.
    pub segments: Vec<SegmentSummary>,
    pub epochs: LeaderEpochs,
    pub producers: ProducerState,
}

/// How many segments are open at a time, so that their reads overlap.
pub(super) const SEGMENTS_OPEN_MAX: usize = 64;
/// The most bytes read from any file but a segment. A snapshot of five million producers fits.
pub(super) const SMALL_FILE_BYTES_MAX: u64 = 256 << 20;

impl<'a> LogSurvey<'a> {
    /// Lists the folder. `log_start` is that of `log-start-offset-checkpoint`.
    pub fn list(disk: &'a dyn Disk, files: &'a Arc<OpenFiles>, folder: &Path, log_start: Offset) -> LogSurvey<'a> {
        let mut survey = LogSurvey {
            disk,
            files,
            folder: folder.into(),
            log_start,
            tiered_start: None,
            bases: Vec::new(),
            snapshots: Vec::new(),
            transaction_indexes: Vec::new(),
            findings: Vec::new(),
        };
        match disk.read_dir(folder) {
            Ok(entries) => entries.iter().filter(|entry| !entry.is_dir).for_each(|entry| survey.add(&entry.name)),
            // A running Kafka has deleted or renamed the folder.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => survey.findings.push(Finding::unreadable(folder, error)),
        }
        survey.bases.drain(..survey.bases.partition_point(|base| *base <= log_start).saturating_sub(1));
        survey.log_start = log_start.max(survey.bases.first().copied().unwrap_or(Offset::ZERO));
        survey
    }

    pub fn has_segments(&self) -> bool {
        !self.bases.is_empty()
    }

    fn partition_start(&self) -> Offset {
        self.tiered_start.unwrap_or(self.log_start)
    }

    fn add(&mut self, name: &str) {
        match parse_file_name(name) {
            Some((base, 0, FileKind::Log)) => self.bases.push(base),
            Some((end, 0, FileKind::ProducerSnapshot)) => self.snapshots.push(end),
            Some((base, 0, FileKind::TransactionIndex)) => self.transaction_indexes.push(base),
            Some((_, 0, _)) => {}
            Some(_) => {
                let remedy = "move it out of the log directory";
                self.report(Finding::damaged(&self.folder.join(name), "Kafka does not name a file like this", remedy));
            }
            None if name.ends_with(layout::SWAP) => {
                let (path, problem) = (self.folder.join(name), "the log cleaner was interrupted");
                self.report(Finding::new(FindingKind::UnfinishedCompaction, &path, problem, RESTART_KAFKA));
            }
            None => {}
        }
    }

    /// Adds a finding about a segment. Only the first of each kind is kept, since a log may have thousands.
    fn report(&mut self, finding: Finding) {
        if !self.findings.iter().any(|known| known.kind == finding.kind) {
            self.findings.push(finding);
        }
    }

    /// Looks only for old message formats, which is possible while Kafka changes the files. Returns the number of
    /// segments and their size.
    pub fn read_formats(&mut self, is_deep: bool) -> (u64, u64) {
        self.findings.retain(|finding| finding.kind != FindingKind::UnfinishedCompaction);
        let mut size_bytes = 0;
        for bases in self.bases.clone().chunks(SEGMENTS_OPEN_MAX) {
            let opened: Vec<_> = bases.iter().map(|base| self.open(*base, OpenOptions::READ)).collect();
            for survey in opened {
                let read = survey.and_then(|survey| {
                    size_bytes += u64::from(survey.file_bytes());
                    if is_deep { survey.read_all(&mut |_, _| {}).map(drop) } else { survey.first_batch().map(drop) }
                });
                let error = read.err().filter(|error| error.io_kind() != Some(ErrorKind::NotFound));
                if let Some(finding) = error.map(Finding::from).filter(|it| it.kind != FindingKind::Damaged) {
                    self.report(finding);
                }
            }
        }
        (self.bases.len() as u64, size_bytes)
    }

    /// Returns `None` after a finding, and for an empty log without a topic id, which is dropped.
    pub fn read(&mut self, recovery_point: Option<Offset>, is_deep: bool, now: Timestamp) -> Option<SurveyedLog> {
        let remedy = "remove the file, start Kafka once, and stop it cleanly";
        let epochs = read_text(self.disk, &self.folder.join(layout::LEADER_EPOCHS), text_files::parse_epochs, remedy);
        let mut epochs = self.checked(epochs).unwrap_or_default();
        let path = self.folder.join(layout::PARTITION_METADATA);
        let topic_id = read_text(self.disk, &path, text_files::parse_topic_id, "copy the file from another replica");
        let topic_id = self.checked(topic_id);

        epochs.truncate_from_start(self.partition_start());
        let (log_start, mut has_wrong_epochs) = (self.log_start, false);
        let mut segments = self.summarize(recovery_point, is_deep, &mut |place, epoch| {
            let is_served = place.base_offset >= log_start && !epoch.is_none();
            has_wrong_epochs |= is_served && epochs.epoch_for(place.base_offset) != Some(epoch);
        })?;
        if segments.is_empty() {
            segments.push(SegmentSummary::empty(log_start, now));
        }
        if topic_id == Some(None) {
            if segments.iter().any(|summary| summary.size_bytes > 0) {
                let remedy = "copy the file from another replica; or start Kafka once, which marks the log as a stray";
                self.findings.push(Finding::damaged(&path, "the log has records, but no topic id", remedy));
            }
            return None;
        }
        let end = segments.last()?.end_offset;
        let reached = recovery_point.unwrap_or(log_start).max(log_start);
        if end < reached {
            let problem =
                format!("the log ends at offset {end}, but Kafka's checkpoints say that it reached {reached}");
            self.findings.push(Finding::damaged(&self.folder, problem, REFILL));
            return None;
        }
        if has_wrong_epochs {
            let remote =
                self.tiered_start.filter(|start| *start < log_start).map(|start| epochs.within(&(start..log_start)));
            epochs = self.checked(self.rebuild_epochs(remote.unwrap_or_default()))?;
        }
        epochs.truncate_from_end(end);
        let aborted = self.read_aborted(end);
        let mut producers = self.checked(self.read_producers(&segments, end))?;
        producers.set_aborted(aborted);
        let log = SurveyedLog {
            topic_id: topic_id??,
            tiered_start: self.tiered_start,
            log_start,
            segments,
            epochs,
            producers,
        };
        self.findings.is_empty().then_some(log)
    }

    fn checked<T>(&mut self, result: Result<T, Finding>) -> Option<T> {
        result.map_err(|finding| self.findings.push(finding)).ok()
    }

    fn segment(&self, summary: SegmentSummary) -> Arc<Segment> {
        Segment::new(self.files, self.folder.clone(), summary, IndexSettings::default())
    }

    fn open(&self, base: Offset, options: OpenOptions) -> Result<SegmentSurvey, SegmentError> {
        SegmentSurvey::open(self.disk, self.segment(SegmentSummary::empty(base, Timestamp::NONE)), options)
    }

    /// Returns `None` if a segment has a finding.
    fn summarize(
        &mut self,
        recovery_point: Option<Offset>,
        is_deep: bool,
        visit: &mut dyn FnMut(&BatchPosition, LeaderEpoch),
    ) -> Option<Vec<SegmentSummary>> {
        let mut summaries = Vec::with_capacity(self.bases.len());
        let all = self.bases.clone();
        let mut next_bases = all.iter().skip(1);
        for bases in all.chunks(SEGMENTS_OPEN_MAX) {
            // The files are opened as Ottla will open them, so that missing permissions show before anything changes.
            let open = |base: &Offset| {
                let mut survey = self.open(*base, OpenOptions::WRITE)?;
                survey.open_indexes(self.disk, OpenOptions::WRITE, all.last() == Some(base)).map(|()| survey)
            };
            let opened: Vec<Result<SegmentSurvey, SegmentError>> = bases.iter().map(open).collect();
            for survey in opened {
                let next_base = next_bases.next().copied();
                let found =
                    survey.and_then(|survey| survey.summarize(next_base, is_deep, visit)).map_err(Finding::from);
                match found.and_then(|found| self.check_end(&found, next_base, recovery_point)) {
                    Ok(summary) => summaries.push(summary),
                    Err(finding) => self.report(finding),
                }
            }
        }
        (summaries.len() == all.len()).then_some(summaries)
    }

    fn check_end(
        &self,
        found: &SurveyedSegment,
        next_base: Option<Offset>,
        recovery_point: Option<Offset>,
    ) -> Result<SegmentSummary, Finding> {
        let SegmentSummary { base_offset, end_offset, size_bytes, .. } = found.summary;
        let problem = if next_base.is_some_and(|next| end_offset > next) {
            format!("the segment ends at offset {end_offset}, after the next one begins")
        } else if found.ends_in_zeros && next_base.or(recovery_point) != Some(end_offset) {
            // Zeros are preallocated space only if no record is missing.
            format!("the segment has zeros instead of a batch at byte {size_bytes}")
        } else {
            return Ok(found.summary);
        };
        Err(Finding::damaged(&self.folder.join(file_name(base_offset, 0, FileKind::Log)), problem, REFILL))
    }

    /// Reads the leader epochs from all batch headers. Kafka never compares its file with the batches, but Ottla takes
    /// a batch of another epoch for damaged. `epochs` are those of the records that the disk lacks.
    fn rebuild_epochs(&self, mut epochs: LeaderEpochs) -> Result<LeaderEpochs, Finding> {
        let path = self.folder.join(layout::LEADER_EPOCHS);
        tracing::warn!(path = %path.display(), "the file does not match the log, so all batch headers are read instead");
        let mut fall = None;
        for base in &self.bases {
            self.open(*base, OpenOptions::READ)?.read_all(&mut |place, epoch| {
                if place.last_offset < self.log_start {
                    return;
                }
                if !epoch.is_none() && epochs.latest().is_some_and(|latest| epoch < latest.epoch) {
                    fall = Some(place.base_offset);
                }
                epochs.assign(epoch, place.base_offset);
            })?;
        }
        if let Some(offset) = fall {
            let remedy = format!(
                "{REFILL}; if all replicas have this fault, delete the records below that offset with \
                 kafka-delete-records.sh"
            );
            return Err(Finding::damaged(&self.folder, format!("the leader epoch falls at offset {offset}"), remedy));
        }
        epochs.truncate_from_start(self.partition_start());
        Ok(epochs)
    }

    /// Each damaged file gets a finding, since each needs its own repair.
    fn read_aborted(&mut self, end: Offset) -> Vec<AbortedTransaction> {
        let mut all: Vec<AbortedTransaction> = Vec::new();
        for base in &self.transaction_indexes {
            let Ok(index) = self.bases.binary_search(base) else { continue };
            let markers = *base..self.bases.get(index + 1).copied().unwrap_or(end);
            let is_valid = |found: &Vec<AbortedTransaction>| {
                found.is_sorted_by_key(|it| it.last_offset) && found.iter().all(|it| markers.contains(&it.last_offset))
            };
            let path = self.folder.join(file_name(*base, 0, FileKind::TransactionIndex));
            match read_small(self.disk, &path).map(|bytes| transaction_index::decode(&bytes).filter(is_valid)) {
                Ok(Some(found)) => all.extend(found.into_iter().filter(|it| it.last_offset >= self.log_start)),
                Ok(None) => {
                    let remedy = "remove the segment's .index file, so that Kafka rebuilds all its indexes; then start \
                                  Kafka once, and stop it cleanly";
                    self.findings.push(Finding::damaged(&path, "the list of aborted transactions is damaged", remedy));
                }
                Err(finding) => self.findings.push(finding),
            }
        }
        all.dedup_by_key(|aborted| aborted.last_offset);
        all
    }

    /// Follows `UnifiedLog.rebuildProducerState`. After a clean shutdown the newest snapshot is normally at the end.
    fn read_producers(&self, segments: &[SegmentSummary], end: Offset) -> Result<ProducerState, Finding> {
        if self.snapshots.is_empty() {
            return Ok(ProducerState::new(end));
        }
        let mut state = ProducerState::new(self.log_start);
        let is_usable =
            |offset: &&Offset| self.partition_start() < **offset && (self.log_start..=end).contains(*offset);
        if let Some(newest) = self.snapshots.iter().rfind(is_usable) {
            let path = self.folder.join(file_name(*newest, 0, FileKind::ProducerSnapshot));
            state = ProducerState::from_kafka_snapshot(&read_small(self.disk, &path)?, *newest)
                .ok_or_else(|| Finding::damaged(&path, "the producer snapshot is damaged", RESTART_KAFKA))?;
        }
        let after = segments.iter().filter(|summary| summary.end_offset > state.end());
        let after: Vec<_> = after.map(|summary| self.segment(*summary)).collect();
        producer_replay::replay(self.disk, &mut state, &after, end)?;
        Ok(state)
    }
}

/// A missing file is read as an empty one, as Kafka does.
fn read_small(disk: &dyn Disk, path: &Path) -> Result<Vec<u8>, Finding> {
    match read_file(disk, path, SMALL_FILE_BYTES_MAX) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        bytes => bytes.map_err(|error| Finding::unreadable(path, error)),
    }
}

/// Reads and parses a text file. `remedy` says what to do if it is malformed.
pub(super) fn read_text<T>(
    disk: &dyn Disk,
    path: &Path,
    parse: fn(&str) -> Result<T, String>,
    remedy: &str,
) -> Result<T, Finding> {
    parse(&String::from_utf8_lossy(&read_small(disk, path)?)).map_err(|problem| Finding::damaged(path, problem, remedy))
}
