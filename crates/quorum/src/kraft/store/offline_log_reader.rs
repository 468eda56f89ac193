//! Reads the metadata log of a stopped node for offline tools, without changing any file.
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use env::{Disk, OpenOptions};
use record::{Batches, LeaderEpoch, Offset, OffsetAndEpoch, Timestamp, TopicId};
use storage::offline_inspection::{InspectionLock, is_log_dir_entry, lock, read_nth_newest_log};

use super::recovery::OpenError;
use super::snapshots::SnapshotFiles;
use super::vote_files::VoteFiles;
use crate::kraft::records::{Content, Control, content};
use crate::kraft::voters::VoterChange;

#[derive(Debug)]
pub struct InspectedLog {
    /// The saved epoch. `None` if both vote files are missing or corrupt.
    pub epoch: Option<LeaderEpoch>,
    pub cluster_id: Option<Arc<str>>,
    /// The id and the batches of the newest valid snapshot.
    pub snapshot: Option<(OffsetAndEpoch, Vec<BatchContent>)>,
    /// The batches after the snapshot. The last ones may be uncommitted.
    pub batches: Vec<InspectedBatch>,
    /// Whether no readable record has a voter set, as in a static quorum (kraft.version 0).
    pub is_static: bool,
    /// A description of each part of the log or its snapshots that cannot be read.
    pub damage: Vec<String>,
}

#[derive(Debug)]
pub struct InspectedBatch {
    pub base: Offset,
    /// The offset after the batch's last record.
    pub end: Offset,
    pub epoch: LeaderEpoch,
    pub append_time: Timestamp,
    pub size_bytes: usize,
    pub content: BatchContent,
}

#[derive(Debug)]
pub enum BatchContent {
    /// The control batch with which a new leader starts its epoch.
    EpochBegan,
    /// Any other KRaft control batch.
    Quorum,
    /// The serialized metadata records of a data batch.
    Records(Vec<Bytes>),
}

impl BatchContent {
    /// Classifies a batch, and clears `is_static` if it has a voter set.
    fn of(content: Content, is_static: &mut bool) -> Self {
        if let Content::Control(records) = &content {
            *is_static &= !records.iter().any(|record| matches!(record, Control::Voters(VoterChange::Voters(_))));
        }
        match content {
            Content::Records(records) => BatchContent::Records(records),
            Content::Control(records) if records.contains(&Control::Other) => BatchContent::EpochBegan,
            Content::Control(_) => BatchContent::Quorum,
        }
    }
}

/// Whether this directory holds a KRaft log, and not a metadata log in Ottla's older on-disk format 1. That
/// includes a log that has lost its `meta.properties`.
pub fn is_quorum(disk: &dyn Disk, directory: &Path) -> bool {
    disk.open(&directory.join("meta.properties"), OpenOptions::READ).is_ok()
        || disk.read_dir(directory).is_ok_and(|entries| entries.iter().any(|entry| is_log_dir_entry(&entry.name)))
}

/// Reads the newest snapshot and the whole log into memory, with blocking I/O.
pub fn inspect(disk: &Arc<dyn Disk>, directory: &Path) -> Result<InspectedLog, OpenError> {
    let held = lock(&**disk, directory).map_err(OpenError::Storage)?;
    Ok(read_candidate(disk, directory, 0, &held)?.log)
}

/// Like [`inspect`], but until the replica has caught up, a damaged log that a start has kept as a stray takes the
/// place of the current log if its readable part is more up to date. All batches come from one log.
pub fn inspect_for_recovery(disk: &Arc<dyn Disk>, directory: &Path) -> Result<InspectedLog, OpenError> {
    let held = lock(&**disk, directory).map_err(OpenError::Storage)?;
    let Candidate { log: mut best, is_suspect, .. } = read_candidate(disk, directory, 0, &held)?;
    if !is_suspect {
        return Ok(best);
    }

    for skipped in 1..usize::MAX {
        let kept = match read_candidate(disk, directory, skipped, &held) {
            Ok(kept) if kept.exists => kept,
            Ok(_) => break,
            Err(error) => {
                best.damage.push(format!("a log that a start has set aside cannot be read: {error}"));
                break;
            }
        };
        let end = readable_end(&kept.log);
        if kept.continues_snapshot && end > readable_end(&best) {
            best = kept.log;
            best.damage
                .push(format!("a start has set this log aside, and records from offset {} on may be lost", end.offset));
        }
    }
    Ok(best)
}

/// Where the snapshot and the batches that follow it without a gap end.
fn readable_end(log: &InspectedLog) -> OffsetAndEpoch {
    let mut end = log.snapshot.as_ref().map(|(id, _)| *id).unwrap_or_default();
    for batch in &log.batches {
        if batch.base != end.offset || batch.epoch < end.epoch {
            break;
        }
        end = OffsetAndEpoch { epoch: batch.epoch, offset: batch.end };
    }
    end
}

/// The newest valid snapshot with one of the directory's logs.
struct Candidate {
    log: InspectedLog,
    exists: bool,
    /// Whether the log is known not to have diverged before the snapshot's end.
    continues_snapshot: bool,
    /// Whether the replica may lack records that it has acknowledged.
    is_suspect: bool,
}

/// Reads the newest log but `skipped`.
fn read_candidate(
    disk: &Arc<dyn Disk>,
    directory: &Path,
    skipped: usize,
    held: &InspectionLock,
) -> Result<Candidate, OpenError> {
    let io =
        |error: std::io::Error| OpenError::Io { directory: directory.display().to_string(), error: error.to_string() };
    let election = VoteFiles::read(&**disk, directory).map_err(io)?;
    let is_suspect = election.as_ref().is_none_or(|election| election.is_suspect);
    let (epoch, cluster_id) = election.map_or((None, None), |election| (Some(election.epoch), election.cluster_id));
    let mut damage = Vec::new();
    let files = SnapshotFiles::new(disk, directory);
    let (mut snapshot, mut is_static) = (None, true);
    for id in files.list_whole().map_err(io)?.into_iter().rev() {
        match read_snapshot(&files, id, &mut is_static) {
            Ok(content) => {
                snapshot = Some((id, content));
                break;
            }
            Err(error) => damage.push(format!("the snapshot at {} is damaged: {error}", id.offset)),
        }
    }
    let mut batches: Vec<InspectedBatch> = Vec::new();
    let mut next = snapshot.as_ref().map_or(Offset::ZERO, |(id, _)| id.offset);
    let snapshot_id: Option<OffsetAndEpoch> = snapshot.as_ref().map(|(id, _)| *id);
    let mut continues_snapshot = false;
    let mut take = |bytes: Vec<u8>, end: Offset| {
        let bytes = Bytes::from(bytes);
        for batch in Batches::new(&bytes) {
            let read = batch.map_err(|error| error.to_string()).and_then(|batch| {
                // The leader of the snapshot's last record wrote this batch with that record, or after it.
                continues_snapshot |= snapshot_id.is_some_and(|id| {
                    batch.partition_leader_epoch() == id.epoch && (id.offset..=end).contains(&batch.next_offset())
                });
                if batch.base_offset() < next || batch.next_offset() > end {
                    return Ok(None);
                }
                let content = BatchContent::of(content(&batch, &bytes).map_err(|bad| bad.reason)?, &mut is_static);
                Ok(Some(InspectedBatch {
                    base: batch.base_offset(),
                    end: batch.next_offset(),
                    epoch: batch.partition_leader_epoch(),
                    append_time: batch.max_timestamp(),
                    size_bytes: batch.size_bytes(),
                    content,
                }))
            });
            match read {
                Ok(Some(batch)) => {
                    if batch.base > next {
                        damage.push(format!("the records between the offsets {next} and {} are lost", batch.base));
                    }
                    next = batch.end;
                    batches.push(batch);
                }
                Ok(None) => {}
                Err(error) => {
                    damage.push(format!("the log cannot be read from offset {next} on: {error}"));
                    return;
                }
            }
        }
    };
    let start = read_nth_newest_log(disk, directory, TopicId::METADATA, skipped, held, &mut take)
        .map_err(OpenError::Storage)?;

    // Only committed records precede the start of a log.
    continues_snapshot |= snapshot_id.is_none_or(|id| start == Some(id.offset));
    let log = InspectedLog { epoch, cluster_id, snapshot, batches, is_static, damage };
    Ok(Candidate { log, exists: start.is_some(), continues_snapshot, is_suspect })
}

fn read_snapshot(
    files: &SnapshotFiles,
    id: OffsetAndEpoch,
    is_static: &mut bool,
) -> std::io::Result<Vec<BatchContent>> {
    let mut reader = files.reader(id)?;
    let mut batches = Vec::new();
    while let Some(content) = reader.read_batch()? {
        batches.push(BatchContent::of(content, is_static));
    }
    Ok(batches)
}
