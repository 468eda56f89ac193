//! Offline, read-only verification of a log directory. Like recovery, it reads the checkpoints and the journal and
//! computes the state of each log. Then it checks what recovery skips: every checksum, every index against its segment,
//! and the journal against the segments.
mod dump;
mod dump_line;
mod index_check;
mod internal_file_dump;
mod log_check;
mod unknown_files;
mod verification_finding;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use dump::{Decode, DumpDepth, dump};
pub use dump_line::{Line, Value};
use env::disk::Lock;
use env::{Disk, OpenOptions};
use record::{Offset, TopicId, TopicPartition};
use unknown_files::has_only_metadata;
pub use unknown_files::is_log_dir_entry;
pub use verification_finding::{Finding, Remedy};

use crate::OpenError;
use crate::checkpoint::{self, CheckpointEntry, CheckpointHeader};
use crate::journal::BLOCK;
use crate::journal::scan::{JournalScan, JournalScanner};
use crate::journal::writer::{JournalFile, journal_file_path};
use crate::log_dir_layout;
use crate::meta_properties::{self, MetaProperties};
use crate::recovery::checkpoint_loader::{open_journal, read_checkpoint};
use crate::recovery::journal_bypass_verification::end_at_torn_direct_write;
use crate::recovery::plan::{RangeSource, RecoveryPlans};
use crate::recovery::unrecorded_batches::log_ahead_of_journal;
use crate::recovery::{io_error, journal_error};
use crate::settings::{Durability, Settings};

/// The result of verifying a log directory.
#[derive(Debug)]
pub struct Report {
    pub directory: PathBuf,
    /// `None` if `meta.properties` is missing or invalid.
    pub properties: Option<MetaProperties>,
    /// False for a directory that has only the metadata log, as a controller's or a separate `metadata.log.dir`.
    pub is_for_topics: bool,
    /// Whether the last shutdown was clean.
    pub was_clean: bool,
    /// Whether the operator has asked the next startup to delete logs that the metadata does not know.
    pub drops_strays: bool,
    pub journal: JournalReport,
    pub logs: Vec<LogReport>,
    pub findings: Vec<Finding>,
}

#[derive(Debug, Default)]
pub struct JournalReport {
    pub files: usize,
    /// How many journal commits recovery would replay.
    pub commits: usize,
    pub records: usize,
    pub size_bytes: u64,
}

#[derive(Debug)]
pub struct LogReport {
    pub name: TopicPartition,
    pub topic_id: TopicId,
    pub log_id: u64,
    pub directory: PathBuf,
    /// Whether this is a future log, which is being copied from another log directory.
    pub is_copy: bool,
    pub durability: Durability,
    /// The start of the partition, if the log is tiered. Only the bucket has the records from there to `log_start`.
    pub tiered_start: Option<record::Offset>,
    pub log_start: record::Offset,
    pub log_end: record::Offset,
    pub segments: usize,
    /// How many valid batches the segments hold.
    pub batches: u64,
    pub size_bytes: u64,
    /// How many bytes of batches recovery would restore from the journal.
    pub journal_bytes: u64,
}

/// Prevents a broker from starting on the log directory for as long as this value exists.
pub struct InspectionLock {
    _lock: Option<Box<dyn Lock>>,
}

/// Locks the log directory. Fails with [`OpenError::Locked`] if a broker is using it.
pub fn lock(disk: &dyn Disk, path: &Path) -> Result<InspectionLock, OpenError> {
    disk.read_dir(path).map_err(|error| io_error(path, &error))?;
    match disk.lock_existing(path, log_dir_layout::LOCK) {
        Ok(lock) => Ok(InspectionLock { _lock: lock }),
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            Err(OpenError::Locked { directory: path.display().to_string() })
        }
        Err(error) => Err(io_error(&path.join(log_dir_layout::LOCK), &error)),
    }
}

/// Verifies a locked log directory. Damage is reported as findings; only I/O failures are errors.
pub fn verify(disk: &Arc<dyn Disk>, path: &Path, _held: &InspectionLock) -> Result<Report, OpenError> {
    let mut findings = Vec::new();
    let properties = match meta_properties::read(&**disk, path, None) {
        Ok(Some(properties)) if !properties.is_prepared() => Some(properties),
        Ok(_) => {
            let why = "the directory was never formatted, or the file is lost";
            findings.push(Finding::of(path.join(log_dir_layout::META), why, Remedy::Refused));
            None
        }
        Err(error) => {
            findings.push(Finding::of(path.join(log_dir_layout::META), error, Remedy::Refused));
            None
        }
    };
    let mut report = Report {
        directory: path.to_owned(),
        properties,
        is_for_topics: !has_only_metadata(&**disk, path)?,
        was_clean: false,
        drops_strays: disk.open(&path.join(log_dir_layout::DROP_STRAYS), OpenOptions::READ).is_ok(),
        journal: JournalReport::default(),
        logs: Vec::new(),
        findings,
    };
    if report.is_for_topics
        && let Some((header, entries)) = newest_checkpoint(&**disk, path, &mut report.findings)?
    {
        let journal_files = open_journal(&**disk, path, OpenOptions::READ)?;
        let mut scanner = JournalScanner::new(&path.join(log_dir_layout::JOURNAL), &journal_files)?;
        let scanned = scan(&**disk, path, &journal_files, &mut scanner, &header, &mut report)?;
        let mut plans = RecoveryPlans::new(entries, header.next_log_id);
        match plans.replay(scanned.records.iter(), &scanned.damage) {
            Ok(()) => {
                if let Some(ahead) = log_ahead_of_journal(disk, path, &plans) {
                    let why = format!("the journal is older than the segments of {}", ahead.name);
                    report.findings.push(Finding::of(path.join(log_dir_layout::JOURNAL), why, Remedy::AcceptLoss));
                }
                log_check::verify(disk, path, &mut plans, &scanned, &mut scanner, &mut report)?;
            }
            Err(error) => report.findings.push(Finding::of(path.join(log_dir_layout::JOURNAL), error, Remedy::Refused)),
        }
        unknown_files::verify(&**disk, path, &plans, header.next_log_id, &mut report.findings)?;
        report.was_clean =
            header.is_clean && scanned.end.number == header.durable_commit + 1 && scanned.damage.is_empty();
    }

    let marker = path.join(log_dir_layout::MAY_LACK_LOGS);
    if disk.open(&marker, OpenOptions::READ).is_ok() {
        let why = "an earlier start has found damage to the journal that may have erased whole logs. Leave this file: \
                   the broker removes it once it has compared its logs with the metadata";
        report.findings.push(Finding::of(marker, why, Remedy::Start));
    }
    Ok(report)
}

/// Reads the newest log of this topic from a locked log directory, as recovery would restore it. Each call of `out`
/// passes the next batches and an end offset; batches beyond that offset must be ignored.
pub fn read_log(
    disk: &Arc<dyn Disk>,
    path: &Path,
    topic_id: TopicId,
    held: &InspectionLock,
    out: &mut dyn FnMut(Vec<u8>, Offset),
) -> Result<(), OpenError> {
    read_nth_newest_log(disk, path, topic_id, 0, held, out).map(drop)
}

/// Like [`read_log`], but skips the `skipped` newest logs of the topic. Returns the log start offset, or `None` if
/// there is no such log.
pub fn read_nth_newest_log(
    disk: &Arc<dyn Disk>,
    path: &Path,
    topic_id: TopicId,
    skipped: usize,
    _held: &InspectionLock,
    out: &mut dyn FnMut(Vec<u8>, Offset),
) -> Result<Option<Offset>, OpenError> {
    let Some((header, entries)) = newest_checkpoint(&**disk, path, &mut Vec::new())? else { return Ok(None) };
    let journal_files = open_journal(&**disk, path, OpenOptions::READ)?;
    let mut scanner = JournalScanner::new(&path.join(log_dir_layout::JOURNAL), &journal_files)?;
    let mut scanned = scanner.scan(header.journal_start, header.durable_commit)?;
    end_at_torn_direct_write(&**disk, path, &mut scanned)?;
    let mut plans = RecoveryPlans::new(entries, header.next_log_id);
    plans.replay(scanned.records.iter(), &scanned.damage).map_err(|error| journal_error(path, &error))?;

    let mut logs: Vec<_> = plans.logs.values().filter(|plan| plan.topic_id == topic_id).collect();
    logs.sort_by_key(|plan| plan.log_id);
    let Some(plan) = logs.into_iter().nth_back(skipped) else { return Ok(None) };
    log_check::read(disk, path, plan, &mut scanner, out)?;
    Ok(Some(plan.log_start))
}

pub(crate) fn newest_checkpoint(
    disk: &dyn Disk,
    path: &Path,
    findings: &mut Vec<Finding>,
) -> Result<Option<(CheckpointHeader, Vec<CheckpointEntry>)>, OpenError> {
    let mut newest: Option<(CheckpointHeader, Vec<CheckpointEntry>)> = None;
    let mut wrong = Vec::new();
    for name in log_dir_layout::CHECKPOINTS {
        let path = path.join(name);
        let found = match read_checkpoint(disk, &path, OpenOptions::READ) {
            Ok((_, bytes)) => checkpoint::decode(&bytes).map_err(|error| (error.to_string(), Remedy::Unsynced)),
            Err(error) if error.kind() == ErrorKind::NotFound => Err(("the file is lost".to_owned(), Remedy::Rebuilt)),
            Err(error) => return Err(io_error(&path, &error)),
        };
        match found {
            Ok(found) if newest.as_ref().is_none_or(|newest| newest.0.sequence < found.0.sequence) => {
                newest = Some(found);
            }
            Ok(_) => {}
            Err(error) => wrong.push((path, error)),
        }
    }
    // A checkpoint is overwritten in place, so any power loss can tear one. That is harmless if the other one is valid.
    for (path, (reason, remedy)) in wrong {
        findings.push(Finding::of(path, reason, if newest.is_some() { remedy } else { Remedy::Refused }));
    }
    Ok(newest)
}

fn scan(
    disk: &dyn Disk,
    path: &Path,
    journal_files: &[JournalFile],
    scanner: &mut JournalScanner<'_>,
    header: &CheckpointHeader,
    report: &mut Report,
) -> Result<JournalScan, OpenError> {
    let mut scanned = scanner.scan(header.journal_start, header.durable_commit)?;
    let journal = path.join(log_dir_layout::JOURNAL);
    for damage in &scanned.damage {
        let (path, at) = (journal_file_path(&journal, damage.place.file_number), damage.place.at);
        let why = match damage.is_unattributed {
            true => {
                format!(
                    "commit batch {} was durable and is damaged; it may have lost records of any log",
                    damage.commit
                )
            }
            false => format!("commit batch {} was durable and is damaged", damage.commit),
        };
        report.findings.push(Finding::of(path, why, Remedy::Start).at(at..at + BLOCK as u64));
    }
    let file_bytes = header.journal_file_bytes;
    for slot in journal_files.iter().filter(|slot| slot.size_bytes < file_bytes / BLOCK as u64 * BLOCK as u64) {
        let why = format!("the file is truncated: {} bytes instead of {file_bytes}", slot.size_bytes);
        report.findings.push(Finding::of(journal_file_path(&journal, slot.number), why, Remedy::Start));
    }
    let last_commit = crate::last_commit::read(disk, path);
    scanned.confirm_up_to(last_commit);
    if scanner.may_be_truncated(&scanned, file_bytes, Settings::default().commit_bytes_max as u64) {
        let why = "the journal ends at a truncated or missing file: the newest commits may be lost";
        report.findings.push(Finding::of(
            journal_file_path(&journal, scanned.end.place.file_number),
            why,
            Remedy::AcceptLoss,
        ));
    } else if last_commit >= scanned.end.number {
        let why =
            format!("the journal ends before commit batch {last_commit}, which was durable: it may be an older copy");
        report.findings.push(Finding::of(journal.clone(), why, Remedy::AcceptLoss));
    }
    let end = scanned.end;
    let discarded = end_at_torn_direct_write(disk, path, &mut scanned)?;
    if scanned.is_torn || !discarded.is_empty() {
        let why = "a write that was perhaps never durable: the journal ends before it";
        let path = journal_file_path(&journal, scanned.end.place.file_number);
        report.findings.push(Finding::of(path, why, Remedy::Nothing).at(scanned.end.place.at..end.place.at + 1));
    }
    report.journal = JournalReport {
        files: journal_files.len(),
        commits: scanned.commits.len(),
        records: scanned.records.len(),
        size_bytes: scanned.commits.iter().map(|commit| commit.size_bytes).sum(),
    };
    Ok(scanned)
}

/// Whether recovery restores a range of offsets with this source from the journal.
fn is_in_journal(source: &RangeSource) -> bool {
    matches!(source, RangeSource::Journal(_))
}
