//! Copies the metadata log of a stopped node between Kafka's directory and Ottla's: a snapshot, and every batch behind
//! it. The uncommitted ones are among them, since a leader may have counted this replica for them.
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use env::disk::replace_file;
use env::{Disk, Env, OpenOptions};
use record::{BatchView, Batches, BrokerId, LeaderEpoch, Offset, OffsetAndEpoch, TopicId, TopicPartition};
use storage::offline_inspection::{self, InspectionLock, Remedy};
use storage::segment::{FileKind, file_name, parse_file_name};
use storage::{InitialLog, MetaProperties, Settings};

use super::snapshots::{BATCH_BYTES_MAX, SnapshotFiles};
use super::vote_files::VoteFiles;
use super::{TOPIC, recovery};
use crate::kraft::records::{Content, Control, content};
use crate::kraft::replica::ReplicaKey;
use crate::kraft::state_machine::ElectionState;
use crate::kraft::voters::{VoterChange, VoterSet};

/// The most bytes behind the snapshot. They become one segment. By default a snapshot is taken every 20 MiB.
const LOG_BYTES_MAX: usize = 1 << 30;
/// How many records a copy may begin before the newest snapshot, for the sake of their history.
const HISTORY_RECORDS_MAX: i64 = 1_000_000;

/// A metadata log in memory, whose checksums are verified.
#[derive(Default)]
pub struct LogCopy {
    snapshot: Option<(OffsetAndEpoch, Bytes)>,
    batches: Vec<u8>,
    /// The log end offset, and the epoch of the last record.
    pub end: OffsetAndEpoch,
    /// The serialized metadata records of the snapshot and of the batches.
    pub records: Vec<Bytes>,
    pub kraft_version: i16,
    /// Empty in a static quorum.
    pub voters: VoterSet,
}

/// What a replica must remember in order not to vote twice in an epoch.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct SavedVote {
    pub epoch: LeaderEpoch,
    pub leader: Option<BrokerId>,
    pub voted: Option<ReplicaKey>,
    /// The replica may lack acknowledged records, and must not vote until it has caught up.
    pub is_suspect: bool,
    /// The replica does not add itself to the voters.
    pub was_voter: bool,
}

fn invalid(reason: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.to_string())
}

impl SavedVote {
    /// Reads Ottla's vote files. Returns `None` if both are missing or damaged.
    pub fn read(disk: &dyn Disk, directory: &Path) -> io::Result<Option<SavedVote>> {
        let vote = |ElectionState { epoch, leader, voted, is_suspect, was_voter, .. }| SavedVote {
            epoch,
            leader,
            voted,
            is_suspect,
            was_voter,
        };
        Ok(VoteFiles::read(disk, directory)?.map(vote))
    }
}

impl LogCopy {
    /// Reads Kafka's `__cluster_metadata-0`. If `is_early_enough` rejects the records from the newest snapshot on, the
    /// copy begins with the newest older one that it accepts, provided that Kafka still has the batches behind that.
    pub fn read_kafka(
        disk: &Arc<dyn Disk>,
        directory: &Path,
        is_early_enough: impl Fn(&[Bytes]) -> bool,
    ) -> io::Result<LogCopy> {
        let entries = disk.read_dir(directory)?;
        let files = entries.iter().filter_map(|entry| parse_file_name(&entry.name));
        let bases: Vec<Offset> = files.filter(|(.., kind)| *kind == FileKind::Log).map(|(base, ..)| base).collect();
        let push_log = |copy: &mut LogCopy| {
            let first = bases.partition_point(|base| *base <= copy.end.offset).saturating_sub(1);
            for base in &bases[first..] {
                let name = file_name(*base, 0, FileKind::Log);
                if *base > copy.end.offset {
                    return Err(invalid(format!("the records from offset {} up to {name} are lost", copy.end.offset)));
                }
                let read = copy.push_segment(&**disk, &directory.join(&name));
                read.map_err(|error| io::Error::new(error.kind(), format!("{name}: {error}")))?;
            }
            Ok(())
        };
        let newest = Self::read(disk, directory, push_log)?;
        if is_early_enough(&newest.records) {
            return Ok(newest);
        }
        let files = SnapshotFiles::new(disk, directory);
        let older =
            files.list_whole()?.into_iter().rev().filter(|id| Offset::ZERO < id.offset && id.offset < newest.start());
        let is_near =
            |id: &Option<OffsetAndEpoch>| newest.start().0 - id.map_or(0, |id| id.offset.0) <= HISTORY_RECORDS_MAX;
        let mut starts =
            older.map(Some).chain([None]).take_while(is_near).filter_map(|id| Self::begin(&files, id).ok());
        let Some(mut copy) = starts.find(|copy| is_early_enough(&copy.records)) else { return Ok(newest) };
        // Two logs that end at the same offset and epoch have the same records.
        Ok(if push_log(&mut copy).is_ok() && copy.end == newest.end { copy } else { newest })
    }

    /// Reads Ottla's `metadata`, as its next start would recover it.
    pub fn read_ottla(disk: &Arc<dyn Disk>, directory: &Path, held: &InspectionLock) -> io::Result<LogCopy> {
        // A lost end of the log leaves no gap between the batches, and shows only in the journal.
        let report = offline_inspection::verify(disk, directory, held).map_err(io::Error::other)?;
        // A log that was damaged earlier is kept beside the one that has replaced it.
        let newest = report.logs.iter().max_by_key(|log| log.log_id);
        let replaced = || report.logs.iter().filter(|log| newest.is_some_and(|newest| log.log_id < newest.log_id));
        let mut losses = report.findings.iter().filter(|finding| finding.remedy >= Remedy::AcceptLoss);
        if let Some(loss) = losses.find(|loss| !replaced().any(|log| loss.path.starts_with(&log.directory))) {
            return Err(invalid(format!("{}: {}", loss.path.display(), loss.reason)));
        }
        let log_end = newest.map_or(Offset::ZERO, |log| log.log_end);
        Self::read(disk, directory, |copy| {
            let mut pushed = Ok(());
            let mut take = |bytes: Vec<u8>, end: Offset| {
                let bytes = Bytes::from(bytes);
                let batches = Batches::new(&bytes).map_while(Result::ok);
                for batch in batches.filter(|batch| batch.next_offset() <= end) {
                    if pushed.is_ok() {
                        pushed = copy.push(&batch, &bytes);
                    }
                }
            };
            offline_inspection::read_log(disk, directory, TopicId::METADATA, held, &mut take)
                .map_err(io::Error::other)?;
            pushed?;
            match copy.end.offset < log_end {
                true => Err(invalid(format!("the records from offset {} to {log_end} are lost", copy.end.offset))),
                false => Ok(()),
            }
        })
    }

    /// Begins with the newest snapshot that the log continues, or with none.
    fn read(
        disk: &Arc<dyn Disk>,
        directory: &Path,
        push_log: impl Fn(&mut LogCopy) -> io::Result<()>,
    ) -> io::Result<LogCopy> {
        let files = SnapshotFiles::new(disk, directory);
        // Kafka's snapshot at offset 0 has what `kafka-storage.sh format` wrote. The first leader has logged all of it.
        let snapshots: Vec<_> = files.list_whole()?.into_iter().filter(|id| id.offset > Offset::ZERO).collect();
        let from = |snapshot: Option<OffsetAndEpoch>| {
            let mut copy = Self::begin(&files, snapshot)?;
            push_log(&mut copy).map(|()| copy)
        };
        let newest = snapshots.last().copied();
        from(newest).or_else(|error| {
            let older = snapshots.iter().rev().skip(1).copied().map(Some).chain(newest.map(|_| None));
            let reaches_newest = |copy: &LogCopy| newest.is_some_and(|newest| copy.end >= newest);
            older.filter_map(|snapshot| from(snapshot).ok()).find(reaches_newest).ok_or(error)
        })
    }

    fn begin(files: &SnapshotFiles, snapshot: Option<OffsetAndEpoch>) -> io::Result<LogCopy> {
        let mut copy = LogCopy::default();
        if let Some(id) = snapshot {
            let damaged = |error| invalid(format!("the snapshot at offset {} is damaged: {error}", id.offset));
            copy.take_snapshot(files, id).map_err(damaged)?;
        }
        Ok(copy)
    }

    fn take_snapshot(&mut self, files: &SnapshotFiles, id: OffsetAndEpoch) -> io::Result<()> {
        files.check(id)?;
        let (bytes, _) = files.read(id, 0, usize::MAX)?.ok_or(io::ErrorKind::NotFound)?;
        for batch in Batches::new(&bytes) {
            self.take_content(&batch.map_err(invalid)?, &bytes)?;
        }
        (self.snapshot, self.end) = (Some((id, bytes)), id);
        Ok(())
    }

    fn push_segment(&mut self, disk: &dyn Disk, path: &Path) -> io::Result<()> {
        let file = disk.open(path, OpenOptions::READ)?;
        let (mut position, len) = (0, file.len()?);
        while position < len {
            let mut chunk = vec![0; (len - position).min(2 * BATCH_BYTES_MAX as u64) as usize];
            file.read_at(&mut chunk, position)?;
            let (chunk, before) = (Bytes::from(chunk), position);
            for batch in Batches::new(&chunk).map_while(Result::ok) {
                self.push(&batch, &chunk)?;
                position += batch.size_bytes() as u64;
            }
            if position == before {
                return Err(invalid(format!("there is no whole batch at byte {position}")));
            }
        }
        Ok(())
    }

    /// Appends a batch that is part of `bytes`, unless the snapshot has replaced it.
    fn push(&mut self, batch: &BatchView<'_>, bytes: &Bytes) -> io::Result<()> {
        let (base, epoch) = (batch.base_offset(), batch.partition_leader_epoch());
        // A replica may have stopped between the download of a snapshot and the reset of its diverged log.
        let is_diverged = self.batches.is_empty() && epoch < self.end.epoch;
        if batch.next_offset() <= self.end.offset || is_diverged {
            return Ok(());
        }
        if base != self.end.offset || epoch < self.end.epoch {
            let OffsetAndEpoch { offset, epoch: last } = self.end;
            let reason = format!("a batch at offset {base} of epoch {epoch} follows the end {offset} of epoch {last}");
            return Err(invalid(reason));
        }
        if self.batches.len() + batch.size_bytes() > LOG_BYTES_MAX {
            return Err(invalid(format!("more than {LOG_BYTES_MAX} bytes follow the newest snapshot")));
        }
        self.take_content(batch, bytes)?;
        self.batches.extend_from_slice(batch.bytes());
        self.end = OffsetAndEpoch { offset: batch.next_offset(), epoch };
        Ok(())
    }

    fn take_content(&mut self, batch: &BatchView<'_>, bytes: &Bytes) -> io::Result<()> {
        let bad = |reason| invalid(format!("the batch at offset {} is damaged: {reason}", batch.base_offset()));
        match content(batch, bytes).map_err(|error| bad(error.reason))? {
            Content::Records(records) => self.records.extend(records),
            Content::Control(records) => {
                for record in records {
                    match record {
                        Control::Voters(VoterChange::KRaftVersion(level)) => self.kraft_version = level,
                        Control::Voters(VoterChange::Voters(voters)) => self.voters = voters,
                        Control::Footer | Control::Header(_) | Control::Other => {}
                    }
                }
            }
        }
        Ok(())
    }

    fn start(&self) -> Offset {
        self.snapshot.as_ref().map_or(Offset::ZERO, |(id, _)| id.offset)
    }

    pub fn size_bytes(&self) -> u64 {
        (self.snapshot.as_ref().map_or(0, |(_, bytes)| bytes.len()) + self.batches.len()) as u64
    }

    /// The disk space that [`Self::write_ottla`] needs.
    pub fn ottla_bytes(&self, of_node: &Settings) -> u64 {
        self.size_bytes() + settings(of_node).journal_file_bytes
    }

    /// Creates and syncs Ottla's `metadata`, which must not exist. The voter gets the ids of `holder`, the directory that
    /// holds it.
    pub fn write_ottla(
        &self,
        env: &Env,
        directory: &Path,
        holder: &MetaProperties,
        vote: SavedVote,
        of_node: &Settings,
    ) -> io::Result<()> {
        let name = TopicPartition::new(TOPIC, 0);
        let log = InitialLog { name, topic_id: TopicId::METADATA, start: self.start(), batches: &self.batches };
        let properties = MetaProperties { cluster_id: String::new(), is_takeover: false, ..holder.clone() };
        log.format(env, directory, &properties, &settings(of_node)).map_err(io::Error::other)?;
        let SavedVote { epoch, leader, voted, is_suspect, was_voter } = vote;
        let cluster_id = Some(holder.cluster_id.as_str().into());
        let election = ElectionState { epoch, leader, voted, is_suspect, was_voter, cluster_id, replaces_voter: false };
        VoteFiles::create(&*env.disk, directory)?.save_now(&election)?;
        self.write_snapshot(&env.disk, directory)
    }

    /// Writes and syncs the snapshot and one segment in an empty directory. Kafka recovers its metadata log at every
    /// start, and builds the indexes and the leader epoch checkpoint then (`KafkaRaftLog`).
    pub fn write_kafka(&self, disk: &Arc<dyn Disk>, directory: &Path) -> io::Result<()> {
        replace_file(&**disk, &directory.join(file_name(self.start(), 0, FileKind::Log)), &self.batches)?;
        self.write_snapshot(disk, directory)
    }

    fn write_snapshot(&self, disk: &Arc<dyn Disk>, directory: &Path) -> io::Result<()> {
        let Some((id, bytes)) = &self.snapshot else { return Ok(()) };
        let mut part = SnapshotFiles::new(disk, directory).begin(*id)?;
        part.write(bytes)?;
        part.finish()
    }
}

/// The metadata log's storage settings, with a first journal file that is no larger than the node's others.
fn settings(of_node: &Settings) -> Settings {
    let own = recovery::settings();
    Settings { journal_file_bytes: own.journal_file_bytes.min(of_node.journal_file_bytes), ..own }
}
