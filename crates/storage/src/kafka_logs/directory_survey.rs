//! Surveys a log directory of Kafka without writing to it: finds everything that prevents its adoption, and builds the
//! checkpoint with which Ottla will open it.
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use env::disk::read_file;
use env::{Disk, Env};
use record::{Offset, Timestamp, TopicId, TopicPartition};

use super::finding::{Finding, FindingKind};
use super::layout::{self, Folder};
use super::log_survey::{LogSurvey, SMALL_FILE_BYTES_MAX, SurveyedLog, read_text};
use super::text_files::{self, Offsets};
use crate::checkpoint::{CheckpointBuilder, CheckpointEntryView};
use crate::journal::record::SegmentPosition;
use crate::leader_epochs::LeaderEpochs;
use crate::log::state::LogPosition;
use crate::segment::OpenFiles;
use crate::settings::{Durability, Settings};

#[derive(Clone, Debug, Default)]
pub struct SurveyOptions {
    /// Kafka may be running, so whatever its shutdown will settle is not reported. Such a survey cannot be adopted.
    pub is_running: bool,
    /// Reads every batch header, and not only the first of each segment and the last few of each log.
    pub is_deep: bool,
    /// The directory holds only the metadata log. Kafka marks no clean shutdown there, and Ottla needs no journal.
    pub is_metadata_only: bool,
    /// The topics with `remote.storage.enable`, whose logs may begin below their first segment.
    pub tiered_topics: BTreeSet<String>,
}

/// A log of a tiered topic. The disk lacks its records from `start` to `local_start`.
#[derive(Clone, Debug)]
pub struct TieredLog {
    pub folder: PathBuf,
    pub topic_id: TopicId,
    pub partition: i32,
    pub start: Offset,
    pub local_start: Offset,
    pub end: Offset,
    pub epochs: LeaderEpochs,
}

pub struct KafkaSurvey {
    /// The directory can be adopted only if this is empty.
    pub findings: Vec<Finding>,
    /// The broker epoch of Kafka's last registration.
    pub broker_epoch: Option<i64>,
    pub partitions: Vec<TopicPartition>,
    pub segments: u64,
    pub size_bytes: u64,
    /// The free space that the adoption and Ottla's first start need.
    pub needed_bytes: u64,
    /// The caller must make sure that a bucket has their remote records.
    pub tiered: Vec<TieredLog>,
    pub path: PathBuf,
    /// The entries of `partitions`, whose log ids count from 1. `None` if the logs were not read completely.
    pub(super) checkpoint: Option<CheckpointBuilder>,
}

/// The number of the empty commit with which the first start opens the journal. A log of LSN 0 counts as not durable.
const FIRST_LSN: u64 = 1;

/// Surveys the partition logs in `path`. `settings` are those with which Ottla will open the directory.
pub fn survey_kafka(env: &Env, path: &Path, settings: &Settings, options: &SurveyOptions) -> KafkaSurvey {
    let disk = &*env.disk;
    let mut survey = KafkaSurvey {
        findings: Vec::new(),
        broker_epoch: None,
        partitions: Vec::new(),
        segments: 0,
        size_bytes: 0,
        needed_bytes: 0,
        tiered: Vec::new(),
        path: path.to_owned(),
        checkpoint: None,
    };
    let partitions = survey.list(disk);
    let files = OpenFiles::new(env.disk.clone(), settings.segment_files_max);
    if options.is_metadata_only {
        // Kafka does not look at the other folders here. But records in them may mean that log.dirs is incomplete.
        survey.findings.retain(|finding| finding.kind == FindingKind::Unreadable);
        let problem = "the directory is not in log.dirs, but it has this partition";
        let remedy = "add the directory to log.dirs, or move the folder out of it";
        let folders = partitions.iter().map(|name| path.join(name.to_string()));
        let logs = folders.filter(|folder| LogSurvey::list(disk, &files, folder, Offset::ZERO).has_segments());
        survey.findings.extend(logs.map(|folder| Finding::new(FindingKind::UnknownFolder, &folder, problem, remedy)));
        return survey;
    }
    // The files of a Kafka that was killed may be torn, and its next start repairs them.
    let is_settled = !options.is_running && survey.read_clean_shutdown(disk);
    survey.checkpoint = is_settled.then(CheckpointBuilder::new);
    let [log_starts, high_watermarks, recovery_points, cleaner_offsets] =
        layout::OFFSET_CHECKPOINTS.map(|name| survey.read_offsets(disk, name));
    for name in partitions {
        let of = |offsets: &Offsets| offsets.get(&name).copied();
        let log_start = of(&log_starts).unwrap_or(Offset::ZERO);
        let mut log = LogSurvey::list(disk, &files, &path.join(name.to_string()), log_start);
        log.tiered_start = options.tiered_topics.contains(&*name.topic).then_some(log_start);
        if !is_settled {
            let (segments, size_bytes) = log.read_formats(options.is_deep);
            survey.count(name, segments, size_bytes);
        } else if let Some(found) = log.read(of(&recovery_points), options.is_deep, Timestamp(env.clock.wall_ms())) {
            survey.add(name.clone(), found, of(&high_watermarks), of(&cleaner_offsets));
        } else if !log.findings.is_empty() {
            survey.count(name, 0, 0);
        }
        survey.findings.append(&mut log.findings);
    }
    let checkpoint_bytes = survey.checkpoint.as_ref().map_or(0, CheckpointBuilder::size_bytes);
    survey.needed_bytes = 2 * (checkpoint_bytes + settings.new_journal_file_bytes()) + settings.free_bytes_min;
    survey.findings.extend(Finding::lack_of_space(disk, path, survey.needed_bytes));
    survey
}

/// The broker epoch with which Kafka last stopped in the log directory `path`, if it has noted one.
pub fn clean_shutdown_epoch(disk: &dyn Disk, path: &Path) -> Option<i64> {
    let bytes = read_file(disk, &path.join(layout::CLEAN_SHUTDOWN), SMALL_FILE_BYTES_MAX).ok()?;
    text_files::parse_broker_epoch(&String::from_utf8_lossy(&bytes))
}

impl KafkaSurvey {
    /// Returns the partitions that have a folder, and reports the folders that prevent an adoption.
    fn list(&mut self, disk: &dyn Disk) -> Vec<TopicPartition> {
        let entries = disk.read_dir(&self.path).unwrap_or_else(|error| {
            self.findings.push(Finding::unreadable(&self.path, error));
            Vec::new()
        });
        let mut partitions = Vec::new();
        for entry in entries {
            let path = self.path.join(&entry.name);
            match Folder::of(&entry.name) {
                // A link to a disk that is not mounted must not be taken for a replica that never existed.
                Folder::Partition(_) if !entry.is_dir && disk.real_path(&path).is_err() => {
                    self.findings.push(Finding::unreadable(&path, "this link to a partition's folder leads nowhere"));
                }
                _ if !entry.is_dir => {}
                Folder::Partition(name) => partitions.push(name),
                Folder::Future => {
                    let problem = "a replica is being moved to this log directory";
                    let remedy = "let Kafka run until the move has ended, or cancel the move";
                    self.findings.push(Finding::new(FindingKind::Move, &path, problem, remedy));
                }
                Folder::Unknown if entry.name != "lost+found" => self.findings.push(Finding::unknown_folder(&path)),
                Folder::Deleted | Folder::Metadata | Folder::RemoteIndexCache | Folder::Stray | Folder::Unknown => {}
            }
        }
        partitions
    }

    /// Returns whether Kafka has marked a clean shutdown.
    fn read_clean_shutdown(&mut self, disk: &dyn Disk) -> bool {
        let path = self.path.join(layout::CLEAN_SHUTDOWN);
        let finding = match read_file(disk, &path, SMALL_FILE_BYTES_MAX) {
            Ok(bytes) => {
                self.broker_epoch = text_files::parse_broker_epoch(&String::from_utf8_lossy(&bytes));
                return true;
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Finding::new(
                FindingKind::UncleanShutdown,
                &self.path,
                format!("Kafka was not shut down cleanly: {} is missing", layout::CLEAN_SHUTDOWN),
                "start Kafka once, wait until it has recovered its logs, and stop it with SIGTERM",
            ),
            Err(error) => Finding::unreadable(&path, error),
        };
        self.findings.push(finding);
        false
    }

    fn read_offsets(&mut self, disk: &dyn Disk, name: &str) -> Offsets {
        let remedy = match name {
            layout::LOG_STARTS => "correct the file; without it, records that DeleteRecords has removed may return",
            _ => "remove the file",
        };
        read_text(disk, &self.path.join(name), text_files::parse_offsets, remedy).unwrap_or_else(|finding| {
            self.findings.push(finding);
            Offsets::new()
        })
    }

    fn count(&mut self, name: TopicPartition, segments: u64, size_bytes: u64) {
        self.partitions.push(name);
        self.segments += segments;
        self.size_bytes += size_bytes;
    }

    fn add(
        &mut self,
        name: TopicPartition,
        mut log: SurveyedLog,
        high_watermark: Option<Offset>,
        first_dirty: Option<Offset>,
    ) {
        let size_bytes = log.segments.iter().map(|summary| u64::from(summary.size_bytes)).sum();
        self.count(name.clone(), log.segments.len() as u64, size_bytes);
        let (Some(checkpoint), Some(active)) = (&mut self.checkpoint, log.segments.last()) else { return };
        let (log_start, end) = (log.log_start, active.end_offset);
        let place = SegmentPosition { segment: active.base_offset, position: active.size_bytes };
        let high_watermark = high_watermark.unwrap_or(log_start).clamp(log_start, end);
        log.producers.high_watermark_moved(high_watermark);
        self.tiered.extend(log.tiered_start.map(|start| TieredLog {
            folder: self.path.join(name.to_string()),
            topic_id: log.topic_id,
            partition: name.partition,
            start,
            local_start: log_start,
            end,
            epochs: log.epochs.clone(),
        }));
        checkpoint.push(&CheckpointEntryView {
            log_id: self.partitions.len() as u64,
            topic_id: log.topic_id,
            name: &name,
            durability: Durability::Flush,
            end,
            synced: LogPosition { offset: end, place },
            tiered_start: log.tiered_start,
            log_start,
            may_have_hole: false,
            high_watermark,
            lsn: FIRST_LSN,
            // Kafka's cleaner also begins again if its offset lies outside the log.
            compacted_end: first_dirty.filter(|offset| (log_start..=end).contains(offset)).unwrap_or(log_start),
            segments: &log.segments,
            epochs: &log.epochs,
            faulty: &[],
            producers: &log.producers,
        });
    }
}
