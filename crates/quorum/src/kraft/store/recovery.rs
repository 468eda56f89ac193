//! Recovers the metadata log, its snapshots and the vote files at startup. A replica that may have lost acknowledged
//! records saves that fact, sets its damaged log aside, and then fetches the records from the other voters.
use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use env::Env;
use env::sync::Mutex;
use protocol::Uuid;
use record::{Batches, BrokerId, LeaderEpoch, Offset, OffsetAndEpoch, TopicId};
use storage::leader_epochs::LeaderEpochs;
use storage::{CompactionSettings, Identity, Log, LogDir, Settings, Slice};

use super::io_thread::IoThread;
use super::snapshots::{SnapshotFiles, is_damage};
use super::vote_files::VoteFiles;
use super::{Store, create_log};
use crate::kraft::log_offsets_and_epochs::LogView;
use crate::kraft::records;
use crate::kraft::state_machine::{ElectionState, RecoveredState};
use crate::kraft::voters::{VoterChange, VoterHistory, VoterSet};

pub struct OpenedStore {
    pub store: Store,
    pub start: RecoveredState,
    /// The id of `metadata/`, which is part of the voter's key.
    pub directory_id: Uuid,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum OpenError {
    /// Committed records are lost, and no other voter has them.
    Damaged {
        directory: String,
        reason: String,
    },
    Io {
        directory: String,
        error: String,
    },
    Storage(storage::OpenError),
}

/// The storage settings for one small log. Its journal and its segment are preallocated, so it goes on when the disk is full.
pub fn settings() -> Settings {
    Settings {
        journal_file_bytes: 8 << 20,
        journal_bytes_max: 64 << 20,
        checkpoint_bytes: 4 << 20,
        memory_bytes_max: 32 << 20,
        segment_write_bytes: 64 << 10,
        // An idle cluster writes twice a second, so the next write confirms each journal commit without an extra seal.
        seal_after: Duration::from_millis(700),
        // All writes go through the journal, and none directly to a segment.
        direct_bytes: usize::MAX,
        segment_files_max: 64,
        syncers: 0,
        // Nothing else repairs this log while the node runs.
        restores_unlinked_segments: true,
        compaction: CompactionSettings { is_enabled: false, ..CompactionSettings::default() },
        // A shortage is only reported. It refuses no append here.
        free_bytes_min: 64 << 10,
        segment_preallocation_bytes: 8 << 20,
        ..Settings::default()
    }
}

/// Opens the store, and reads everything from the newest snapshot on, with blocking I/O. `others` says whether other
/// nodes exist that may have records that are lost here.
pub fn open(env: &Env, directory: &Path, node_id: BrokerId, others: bool) -> Result<OpenedStore, OpenError> {
    let io =
        |error: std::io::Error| OpenError::Io { directory: directory.display().to_string(), error: error.to_string() };
    // The cluster id is unknown when the directory is created, so the vote files store it instead.
    let identity = Identity { cluster_id: Some(String::new()), node_id: node_id.0 };
    let dir = LogDir::open(env, directory, &identity, settings()).map_err(OpenError::Storage)?;
    let files = SnapshotFiles::new(&env.disk, directory);
    let mut snapshots = files.list_whole().map_err(io)?;
    let found = VoteFiles::open(&*env.disk, directory).map_err(io)?;
    let known = dir.log(TopicId::METADATA, 0);
    let is_log_empty = known.as_ref().is_none_or(|log| log.ends().log_end == Offset::ZERO) && snapshots.is_empty();
    let mut losses = Losses::default();
    let (mut votes, mut election) = match found.election {
        Some(election) => (found.votes, election),
        None if is_log_empty && !dir.may_lack_logs() => {
            (VoteFiles::create(&*env.disk, directory).map_err(io)?, ElectionState::default())
        }
        None => {
            losses.note("both vote files are missing or damaged");
            (found.votes, ElectionState::default())
        }
    };
    let SnapshotScan { newest, mut changes, damaged } = scan_snapshots(&files, &mut snapshots).map_err(io)?;
    if known.is_none() && dir.may_lack_logs() {
        losses.note("the log is missing, and so is the record of its creation");
    }
    let mut view = match &known {
        Some(log) => read_log(log, newest, &mut changes, &mut losses),
        None => LogView::default(),
    };
    view.snapshots = snapshots.into_iter().filter(|id| id.offset >= view.start).collect();
    // A corrupt snapshot loses no data as long as the log still has the records that it covers.
    if !losses.reasons.is_empty() || damaged.iter().any(|(id, _)| view.end < id.offset) {
        damaged
            .iter()
            .for_each(|(id, error)| losses.note(format!("the snapshot at {} is damaged: {error}", id.offset)));
    }
    let is_suspect = !losses.reasons.is_empty();
    let reason = losses.reasons.join("; ");
    if is_suspect {
        let mut voters = VoterHistory::new(VoterSet::default());
        changes.iter().for_each(|(offset, change)| voters.note(*offset, change));
        if voters.latest().len() < 2 && !others {
            // No file has been changed so far, so an operator can still repair the directory.
            return Err(OpenError::Damaged { directory: directory.display().to_string(), reason });
        }
        tracing::error!(directory = %directory.display(), %reason, "the metadata log may have lost records, and is fetched again");
        election.is_suspect = true;
        votes.save_now(&election).map_err(io)?;
    }
    files.remove_unfinished().map_err(io)?;
    for (id, error) in &damaged {
        let kept = files.set_aside(*id).map_err(io)?;
        tracing::warn!(%error, kept = %kept.display(), "a damaged snapshot of the metadata log is not used any more");
    }
    // If the snapshot is ahead of the log, the process crashed between downloading it and resetting the log.
    let is_whole = !is_suspect && newest.is_none_or(|newest| newest <= view.last());
    let log = match known {
        Some(log) if is_whole => log,
        old => {
            match old {
                // The damaged log is kept as a stray partition for inspection and for `ottla quorum recover`.
                Some(old) if is_suspect => dir.keep_stray(&old),
                Some(old) => drop(dir.delete_log(&old)),
                None => {}
            }
            view = LogView::default();
            if let Some(newest) = newest {
                view.reset(newest);
            }
            changes.retain(|(offset, _)| newest.is_some_and(|newest| *offset < newest.offset));
            create_log(&dir, view.start).map_err(|error| offline(directory, &error))?
        }
    };
    dir.note_logs_accounted_for();
    view.has_records |= newest.is_some();
    let directory_id = Uuid(dir.id().0);
    let mut store = Store {
        env: env.clone(),
        dir,
        recovered_end: view.last(),
        recovered_crc: None,
        log: Mutex::new(log),
        votes: Arc::new(Mutex::new(votes)),
        lacks_votes: false.into(),
        vote_thread: IoThread::new(env, "quorum-votes"),
        io_thread: IoThread::new(env, "quorum-files"),
        snapshots: files,
    };
    store.recovered_crc = store.crc_before(view.end);
    Ok(OpenedStore { store, start: RecoveredState { election, log: view, changes }, directory_id })
}

fn offline(directory: &Path, error: &storage::Offline) -> OpenError {
    OpenError::Io { directory: directory.display().to_string(), error: error.to_string() }
}

/// The reasons, for the error message, why acknowledged records may have been lost.
#[derive(Default)]
struct Losses {
    reasons: Vec<String>,
}

impl Losses {
    fn note(&mut self, reason: impl Into<String>) {
        self.reasons.push(reason.into());
    }
}

type Changes = Vec<(Offset, VoterChange)>;

#[derive(Default)]
struct SnapshotScan {
    /// The newest snapshot without damage.
    newest: Option<OffsetAndEpoch>,
    /// The `kraft.version` and the voter set of the newest valid snapshot.
    changes: Changes,
    /// The corrupt snapshots that are newer than the valid one, each with its error.
    damaged: Vec<(OffsetAndEpoch, std::io::Error)>,
}

/// Finds the newest valid snapshot. Newer, corrupt ones are removed from `snapshots`, but their files are kept.
fn scan_snapshots(files: &SnapshotFiles, snapshots: &mut BTreeSet<OffsetAndEpoch>) -> std::io::Result<SnapshotScan> {
    let mut scan = SnapshotScan::default();
    while let Some(id) = snapshots.last().copied() {
        match files.check(id) {
            Ok(voters) => {
                let at = id.offset - 1;
                let version = (voters.kraft_version > 0).then_some(VoterChange::KRaftVersion(voters.kraft_version));
                let changes = version.into_iter().chain(voters.voters.map(VoterChange::Voters));
                (scan.newest, scan.changes) = (Some(id), changes.map(|change| (at, change)).collect());
                break;
            }
            Err(error) if is_damage(&error) => {
                snapshots.remove(&id);
                scan.damaged.push((id, error));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(scan)
}

/// The maximum size of one read from the metadata log.
const READ_BYTES: usize = 4 << 20;

fn read_log(log: &Arc<Log>, newest: Option<OffsetAndEpoch>, changes: &mut Changes, losses: &mut Losses) -> LogView {
    // The operator may have put back what an earlier start has missed.
    for segment in log.damaged_segments() {
        if let Err(error) = segment.verify() {
            tracing::warn!(%error, "a damaged segment of the metadata log cannot be verified");
        }
    }

    let ends = log.ends();
    let mut view = LogView {
        start: ends.log_start,
        end: ends.log_end,
        durable_end: ends.durable_end,
        epochs: epochs_of(log, ends.log_start..ends.log_end),
        ..LogView::default()
    };
    let mut at = newest.map_or(Offset::ZERO, |id| id.offset);
    if at < ends.log_start {
        losses
            .note(format!("the log starts at offset {}, and no snapshot covers the records before it", ends.log_start));
        return view;
    }
    if log.faulty_ranges().iter().any(|range| range.end > at) {
        losses.note(format!("records that were acknowledged are damaged or missing in {}", log.directory().display()));
    }
    while at < ends.log_end {
        match read_batches(log, at, changes, &mut view) {
            Ok(next) => at = next,
            Err(reason) => {
                losses.note(format!("the log cannot be read from offset {at} on: {reason}"));
                break;
            }
        }
    }
    view
}

/// Reads batches from offset `from`, and collects their voter changes. Returns the offset to continue at.
fn read_batches(log: &Arc<Log>, from: Offset, changes: &mut Changes, view: &mut LogView) -> Result<Offset, String> {
    let read = log.read_blocking(from, READ_BYTES, Offset(i64::MAX), true).map_err(|error| error.to_string())?;
    let mut next = from;
    for slice in read.slices {
        let bytes = match slice {
            Slice::Memory(bytes) => bytes,
            Slice::File(file) => file.read_checked().map_err(|error| error.to_string())?,
        };
        for batch in Batches::new(&bytes) {
            let batch = batch.map_err(|error| error.to_string())?;
            let summary = records::summary(&batch, &bytes).map_err(|bad| bad.reason)?;
            view.has_records |= !summary.is_control;
            changes.extend(summary.changes);
            next = summary.end;
        }
    }
    if next == from { Err("there is no batch".to_owned()) } else { Ok(next) }
}

/// Builds the leader epoch cache for an offset range, by querying the log backwards from its end.
fn epochs_of(log: &Log, range: Range<Offset>) -> LeaderEpochs {
    let mut starts = Vec::new();
    let mut end = range.end;
    while end > range.start
        && let Some(epoch) = log.epoch_at(end - 1)
    {
        let start = log.end_offset_for_epoch(LeaderEpoch(epoch.0 - 1)).map_or(range.start, |(_, end)| end);
        starts.push((epoch, start.max(range.start)));
        end = start.min(end - 1);
    }
    let mut epochs = LeaderEpochs::default();
    for (epoch, start) in starts.into_iter().rev() {
        epochs.assign(epoch, start);
    }
    epochs
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OpenError::Damaged { directory, reason } => write!(
                f,
                "{directory}: {reason}. This node is the only voter, so nobody else has what is lost. Restore the \
                 directory from a copy. If only the log's end may be lost, an empty file named accept-loss in it lets \
                 this node start"
            ),
            OpenError::Io { directory, error } => write!(f, "{directory}: {error}"),
            OpenError::Storage(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for OpenError {}
