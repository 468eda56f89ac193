//! Producer snapshot files (`<end offset>.snapshot`), which let truncation and recovery rebuild producer state without
//! reading the whole log. They can be derived from the log, so a corrupt snapshot, or one from a diverged history, is
//! ignored. A log that was adopted from Kafka also has snapshots in Kafka's format.
use std::io::{self, ErrorKind, IoSlice};
use std::path::{Path, PathBuf};

use env::{Disk, OpenOptions};
use record::{LeaderEpoch, Offset};

use crate::leader_epochs::LeaderEpochs;
use crate::producer_state::{ProducerState, Snapshot, SnapshotInfo};
use crate::segment::{FileKind, file_name, parse_file_name};

/// The most bytes read from a snapshot, so that a bogus file cannot exhaust memory. `PRODUCERS_MAX` producers fit.
const FILE_BYTES_MAX: u64 = 64 << 20;

fn path_of(directory: &Path, end: Offset) -> PathBuf {
    directory.join(file_name(end, 0, FileKind::ProducerSnapshot))
}

/// The leader epoch of the last record below `end`. A snapshot stores it to show that the log has not diverged since.
pub(crate) fn last_epoch(epochs: &LeaderEpochs, end: Offset) -> LeaderEpoch {
    epochs.epoch_for(end - 1).unwrap_or(LeaderEpoch::NONE)
}

/// Returns the end offsets of the log's snapshots in order. The list is empty if the directory does not exist yet.
pub(crate) fn list(disk: &dyn Disk, directory: &Path) -> io::Result<Vec<Offset>> {
    let entries = match disk.read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        other => other?,
    };
    let snapshot = |name: &str| match parse_file_name(name) {
        Some((end, 0, FileKind::ProducerSnapshot)) => Some(end),
        _ => None,
    };
    let mut ends: Vec<Offset> =
        entries.iter().filter(|entry| !entry.is_dir).filter_map(|entry| snapshot(&entry.name)).collect();
    ends.sort_unstable();
    Ok(ends)
}

/// The content of a valid snapshot file.
pub(crate) enum StoredSnapshot {
    /// Kafka's format lacks the transactions that have ended.
    Kafka(ProducerState),
    Ottla(ProducerState),
}

impl StoredSnapshot {
    pub fn into_state(self) -> ProducerState {
        let (StoredSnapshot::Kafka(state) | StoredSnapshot::Ottla(state)) = self;
        state
    }
}

/// Reads the snapshot of this log at `end`. Returns `None` if there is no valid one.
pub(crate) fn read(
    disk: &dyn Disk,
    directory: &Path,
    log_id: u64,
    epochs: &LeaderEpochs,
    end: Offset,
) -> Option<StoredSnapshot> {
    let bytes = env::disk::read_file(disk, &path_of(directory, end), FILE_BYTES_MAX).ok()?;
    let Ok(Snapshot { info, state }) = Snapshot::decode(&bytes) else {
        // Kafka's format names no epoch. Such a file can outlive its records only when the log restarts at or above it.
        let state = ProducerState::from_kafka_snapshot(&bytes, end)?;
        return (!last_epoch(epochs, end).is_none()).then_some(StoredSnapshot::Kafka(state));
    };
    let is_ours = info.log_id == log_id && info.last_leader_epoch == last_epoch(epochs, end);
    (is_ours && state.end() == end).then_some(StoredSnapshot::Ottla(state))
}

/// Returns the newest valid snapshot of this log whose end offset is in `from..=up_to`. The caller must complete it
/// with [`ProducerState::keep_below`].
pub(crate) fn newest(
    disk: &dyn Disk,
    directory: &Path,
    log_id: u64,
    epochs: &LeaderEpochs,
    (from, up_to): (Offset, Offset),
) -> io::Result<Option<ProducerState>> {
    let mut ends = list(disk, directory)?.into_iter().rev().filter(|end| (from..=up_to).contains(end));
    Ok(ends.find_map(|end| read(disk, directory, log_id, epochs, end)).map(StoredSnapshot::into_state))
}

/// Writes a snapshot without syncing it. If a power loss tears it, its checksum will fail.
pub(crate) fn write(disk: &dyn Disk, directory: &Path, state: &ProducerState, info: &SnapshotInfo) -> io::Result<()> {
    let path = path_of(directory, state.end());
    remove(disk, directory, state.end())?;
    let file = disk.open(&path, OpenOptions::CREATE_NEW)?;
    file.write_all_at(&[IoSlice::new(&Snapshot::encode(state, info))], 0)
}

pub(crate) fn remove(disk: &dyn Disk, directory: &Path, end: Offset) -> io::Result<()> {
    match disk.remove_file(&path_of(directory, end)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
