//! Reads the metadata log of a stopped node for offline tools, without changing any file.
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use env::{Disk, OpenOptions};
use record::{Batches, LeaderEpoch, Offset, OffsetAndEpoch, Timestamp, TopicId};
use storage::offline_inspection::{is_log_dir_entry, lock, read_log};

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
    let io =
        |error: std::io::Error| OpenError::Io { directory: directory.display().to_string(), error: error.to_string() };
    let held = lock(&**disk, directory).map_err(OpenError::Storage)?;
    let election = VoteFiles::read(&**disk, directory).map_err(io)?;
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
    let mut take = |bytes: Vec<u8>, end: Offset| {
        let bytes = Bytes::from(bytes);
        for batch in Batches::new(&bytes) {
            let read = batch.map_err(|error| error.to_string()).and_then(|batch| {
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
    read_log(disk, directory, TopicId::METADATA, &held, &mut take).map_err(OpenError::Storage)?;
    Ok(InspectedLog { epoch, cluster_id, snapshot, batches, is_static, damage })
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
