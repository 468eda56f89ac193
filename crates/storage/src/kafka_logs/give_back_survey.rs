//! Surveys a log directory of Ottla without writing to it, and finds everything that prevents giving it to Kafka. Like
//! recovery, it computes the state of each log from the checkpoint and the journal.
use std::ops::Range;
use std::path::Path;

use env::{Disk, Env, OpenOptions};
use record::{Offset, TopicPartition};

use super::file_writer::unless_missing;
use super::finding::{Finding, FindingKind};
use super::layout::{Folder, NAME_BYTES_MAX};
use crate::journal::scan::JournalScanner;
use crate::log_dir_layout::{self, log_dir_name, parse_log_dir};
use crate::offline_inspection::newest_checkpoint;
use crate::recovery::checkpoint_loader::open_journal;
use crate::recovery::journal_bypass_verification::end_at_torn_direct_write;
use crate::recovery::journal_error;
use crate::recovery::plan::{RangeSource, RecoveryPlan, RecoveryPlans};
use crate::segment::{FileKind, file_name};
use crate::{OpenError, Settings};

/// What a give-back does with a log that has faulty ranges.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum DamagedLogs {
    /// Kafka gets the log as it is, unless its end is unknown.
    Keep,
    #[default]
    Refuse,
}

/// Offsets whose records are damaged or lost.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DamagedRange {
    pub partition: TopicPartition,
    pub offsets: Range<Offset>,
}

#[derive(Debug, Default)]
pub struct OttlaSurvey {
    /// The directory can be given back only if this is empty.
    pub findings: Vec<Finding>,
    /// The partitions that get a folder of their name, each once.
    pub partitions: Vec<TopicPartition>,
    pub damaged: Vec<DamagedRange>,
    pub segments: u64,
    pub size_bytes: u64,
    /// An estimate of the free space that the journal's records and Kafka's files need.
    pub needed_bytes: u64,
}

pub(super) const REPAIR: &str = "start Ottla, wait until `ottla cluster health` shows that the other replicas have \
                                 repaired it, and stop it; or give Kafka an empty directory";
const REPAIR_OR_KEEP: &str = "if the partition has other replicas, start Ottla, wait until `ottla cluster health` shows \
                              that they have repaired it, and stop it; otherwise add --keep-damaged, which gives the \
                              log back as it is";
const REPAIR_OR_ACCEPT: &str = "if the partition has other replicas, start Ottla, wait until `ottla cluster health` \
                                shows that they have repaired it, and stop it; otherwise create a file accept-loss in \
                                the log directory, and start Ottla once";
const RANGES_SHOWN_MAX: usize = 5;
/// A log needs a block for its folder, for each of its small files, and for the end of each index.
const LOG_BYTES: u64 = 8 * 4096;
/// The most that a producer takes in two snapshots, or an aborted transaction in an index.
const ENTRY_BYTES: u64 = 2 * 46;

/// Surveys the partition logs in `path`, after a clean shutdown or a crash.
pub fn survey_ottla(env: &Env, path: &Path, damaged: DamagedLogs) -> OttlaSurvey {
    let disk = &*env.disk;
    let mut survey = OttlaSurvey::default();
    match survey.read_plans(disk, path) {
        Ok(plans) => {
            plans.logs.values().for_each(|plan| survey.add(disk, path, plan, damaged));
            survey.findings.extend(check_folders(disk, path, plans.next_log_id));
        }
        Err(OpenError::Io { path, error }) => survey.findings.push(Finding::unreadable(Path::new(&path), error)),
        Err(error) => survey.findings.push(Finding::damaged(path, error, "give Kafka an empty directory")),
    }
    survey.partitions.sort();
    survey.partitions.dedup();
    survey.findings.extend(Finding::lack_of_space(disk, path, survey.needed_bytes + LOG_BYTES));
    survey
}

impl OttlaSurvey {
    fn read_plans(&mut self, disk: &dyn Disk, path: &Path) -> Result<RecoveryPlans, OpenError> {
        let (header, entries) = newest_checkpoint(disk, path, &mut Vec::new())?.ok_or_else(|| OpenError::Journal {
            directory: path.display().to_string(),
            error: "neither checkpoint is valid".to_owned(),
        })?;
        let journal = path.join(log_dir_layout::JOURNAL);
        let files = open_journal(disk, path, OpenOptions::READ)?;
        let mut scanner = JournalScanner::new(&journal, &files)?;
        let mut scanned = scanner.scan(header.journal_start, header.durable_commit)?;
        let commit_bytes_max = Settings::default().commit_bytes_max as u64;
        let may_lack_logs = disk.real_path(&path.join(log_dir_layout::MAY_LACK_LOGS)).is_ok();
        if may_lack_logs
            || !scanned.damage.is_empty()
            || crate::last_commit::read(disk, path) >= scanned.end.number
            || scanner.may_be_truncated(&scanned, header.journal_file_bytes, commit_bytes_max)
        {
            self.findings.push(Finding::damaged(&journal, "the journal is damaged, so records may be lost", REPAIR));
        }
        end_at_torn_direct_write(disk, path, &mut scanned)?;
        let mut plans = RecoveryPlans::new(entries, header.next_log_id);
        plans.replay(scanned.records.iter(), &scanned.damage).map_err(|error| journal_error(path, &error))?;
        Ok(plans)
    }

    fn add(&mut self, disk: &dyn Disk, path: &Path, plan: &RecoveryPlan, damaged: DamagedLogs) {
        let folder = path.join(log_dir_name(&plan.name, plan.log_id));
        self.partitions.push(plan.name.clone());
        let summaries = plan.entry.as_ref().map_or(&[][..], |entry| &entry.segments);
        let in_journal = plan.ranges.iter().filter(|range| matches!(range.source, RangeSource::Journal(_)));
        let entries = plan.entry.as_ref().map_or(0, |entry| entry.producers.len() + entry.producers.aborted().len());
        self.needed_bytes += in_journal.map(|range| u64::from(range.size_bytes)).sum::<u64>();
        self.needed_bytes += LOG_BYTES + entries as u64 * ENTRY_BYTES;

        let known = summaries.iter().filter(|summary| summary.base_offset <= plan.synced.place.segment);
        let mut sizes: std::collections::BTreeMap<_, _> = known.map(|it| (it.base_offset, it.size_bytes)).collect();
        for range in &plan.ranges {
            sizes.insert(range.place.segment, range.place.position.saturating_add(range.size_bytes));
        }
        self.segments += sizes.len().max(1) as u64;
        self.size_bytes += sizes.into_values().map(u64::from).sum::<u64>();

        self.damaged.extend(damaged_ranges(&plan.name, &plan.faulty));
        self.findings.extend(check_damage(&folder, &plan.faulty, plan.has_unknown_end, damaged));
        self.findings.extend(check_log(disk, &folder, &plan.name));
        self.findings.extend(plan.tiered_start.map(|_| tiered_log(&folder)));
        let synced = summaries.iter().filter(|summary| {
            summary.size_bytes > 0 && plan.log_start < summary.end_offset && summary.end_offset <= plan.synced.offset
        });
        self.findings.extend(synced.into_iter().find_map(|summary| {
            let path = folder.join(file_name(summary.base_offset, summary.generation, FileKind::Log));
            match unless_missing(disk.open(&path, OpenOptions::WRITE).and_then(|file| file.len())) {
                Ok(Some(len)) if len >= summary.size_bytes.into() => None,
                Ok(_) => Some(short_segment(&path)),
                Err(error) => Some(Finding::unreadable(&path, error)),
            }
        }));
    }
}

pub(super) fn damaged_ranges(partition: &TopicPartition, faulty: &[Range<Offset>]) -> Vec<DamagedRange> {
    faulty.iter().map(|offsets| DamagedRange { partition: partition.clone(), offsets: offsets.clone() }).collect()
}

pub(super) fn check_damage(
    folder: &Path,
    faulty: &[Range<Offset>],
    has_unknown_end: bool,
    damaged: DamagedLogs,
) -> Option<Finding> {
    if has_unknown_end || faulty.iter().any(|range| range.end == Offset(i64::MAX)) {
        let problem = "records may be lost at the end of this log, and Kafka would use their offsets again";
        return Some(Finding::damaged(folder, problem, REPAIR_OR_ACCEPT));
    }
    (!faulty.is_empty() && damaged == DamagedLogs::Refuse).then(|| {
        let shown = faulty.iter().take(RANGES_SHOWN_MAX).map(|range| format!("{} to {}", range.start, range.end - 1));
        let offsets = shown.collect::<Vec<_>>().join(", ");
        let more = if faulty.len() > RANGES_SHOWN_MAX { " and more" } else { "" };
        let problem =
            format!("the records at offsets {offsets}{more} are damaged or lost, and Kafka would not notice that");
        Finding::damaged(folder, problem, REPAIR_OR_KEEP)
    })
}

fn tiered_log(folder: &Path) -> Finding {
    let problem = "this log is tiered, and Kafka cannot read the records that only Ottla's bucket has";
    let remedy = "copy the records that you need to another topic; then start Ottla, and set remote.storage.enable=false \
                  with remote.log.delete.on.disable=true on this topic, which deletes its remote records";
    Finding::new(FindingKind::TieredStorage, folder, problem, remedy)
}

pub(super) fn short_segment(path: &Path) -> Finding {
    Finding::damaged(path, "the segment is missing or too short", "restore the file, or give Kafka an empty directory")
}

/// Finds what prevents a log from getting a folder of Kafka's, apart from damage.
pub(super) fn check_log(disk: &dyn Disk, folder: &Path, name: &TopicPartition) -> Option<Finding> {
    if disk.real_path(&folder.join(log_dir_layout::COPY)).is_ok() {
        let problem = "a replica is being moved to this log directory";
        return Some(Finding::new(FindingKind::Move, folder, problem, "let Ottla run until the move has ended"));
    }
    let kafka_name = name.to_string();
    (kafka_name.len() > NAME_BYTES_MAX || Folder::of(&kafka_name) != Folder::Partition(name.clone())).then(|| {
        let problem = "Kafka cannot name a folder after this partition";
        Finding::new(FindingKind::UnknownFolder, folder, problem, "delete the topic, or move the replica away")
    })
}

/// Finds the folders with which Kafka would not start. Those of logs below `next_log_id` are renamed or removed.
pub(super) fn check_folders(disk: &dyn Disk, path: &Path, next_log_id: u64) -> Vec<Finding> {
    let entries = match disk.read_dir(path) {
        Ok(entries) => entries,
        Err(error) => return vec![Finding::unreadable(path, error)],
    };
    let finding = |name: &str| match name {
        log_dir_layout::JOURNAL => None,
        log_dir_layout::SET_ASIDE => check_set_aside(disk, &path.join(name)),
        _ if parse_log_dir(name).is_some_and(|log_id| log_id < next_log_id) => None,
        _ if matches!(Folder::of(name), Folder::Metadata | Folder::Stray) => None,
        _ => Some(Finding::unknown_folder(&path.join(name))),
    };
    entries.iter().filter(|entry| entry.is_dir).filter_map(|entry| finding(&entry.name)).collect()
}

/// Kafka's own stray logs return to the log directory, so only other content is reported.
fn check_set_aside(disk: &dyn Disk, path: &Path) -> Option<Finding> {
    match disk.read_dir(path) {
        Ok(entries) if entries.iter().all(|entry| entry.is_dir && Folder::of(&entry.name) == Folder::Stray) => None,
        Ok(_) => {
            let problem =
                "records that may have been acknowledged are set aside here, and Kafka does not start with them";
            Some(Finding::new(FindingKind::SetAside, path, problem, "move the folder out of the log directory"))
        }
        Err(error) => Some(Finding::unreadable(path, error)),
    }
}
