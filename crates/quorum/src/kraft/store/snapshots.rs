//! Reads and writes snapshot files, in Kafka's format and with Kafka's file names: a header control batch, the metadata
//! records, and a footer. An unfinished snapshot has the suffix `.part`.
use std::collections::BTreeSet;
use std::io::{self, ErrorKind, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use env::{Disk, File, OpenOptions};
use record::{BatchError, BatchView, LeaderEpoch, Offset, OffsetAndEpoch, Timestamp};

use crate::kraft::records::{self, Content, Control};
use crate::kraft::state_machine::SnapshotVoters;
use crate::kraft::voters::VoterChange;

const WHOLE: &str = ".checkpoint";
const PART: &str = ".checkpoint.part";
/// The file suffix of a corrupt snapshot, which is kept for inspection.
const DAMAGED: &str = ".checkpoint.damaged";
/// This file has blocks for the next download, so that a node that has fallen behind can start on a full disk.
const SPARE: &str = "snapshot.spare";
const SPARE_BYTES_MIN: u64 = 1 << 20;
/// Records are gathered into batches of about this size; one record may be larger.
const BATCH_BYTES: usize = 256 << 10;
/// The largest batch that Kafka's nodes accept (`KafkaRaftClient.MAX_BATCH_SIZE_BYTES`).
pub const BATCH_BYTES_MAX: usize = 8 << 20;

/// The serialized metadata records of a snapshot, in replay order.
pub type SnapshotRecords = Box<dyn Iterator<Item = Bytes> + Send>;

fn name(id: OffsetAndEpoch, ending: &str) -> String {
    format!("{:020}-{:010}{ending}", id.offset.0, id.epoch.0)
}

fn parse(name: &str) -> Option<OffsetAndEpoch> {
    let (offset, epoch) = name.strip_suffix(WHOLE)?.split_once('-')?;
    let is_padded = offset.len() == 20 && epoch.len() == 10;
    let id = OffsetAndEpoch { epoch: LeaderEpoch(epoch.parse().ok()?), offset: Offset(offset.parse().ok()?) };
    (is_padded && !id.offset.is_none() && !id.epoch.is_none()).then_some(id)
}

pub(super) fn is_missing_or_empty(disk: &dyn Disk, path: &Path) -> bool {
    disk.status(path).map_or_else(|error| error.kind() == ErrorKind::NotFound, |status| status.size_bytes == 0)
}

/// The snapshot files in one metadata directory.
#[derive(Clone)]
pub struct SnapshotFiles {
    disk: Arc<dyn Disk>,
    directory: Arc<Path>,
}

impl SnapshotFiles {
    pub fn new(disk: &Arc<dyn Disk>, directory: &Path) -> Self {
        Self { disk: disk.clone(), directory: directory.into() }
    }

    fn path(&self, id: OffsetAndEpoch, ending: &str) -> PathBuf {
        self.directory.join(name(id, ending))
    }

    pub fn is_lost(&self, id: OffsetAndEpoch) -> bool {
        is_missing_or_empty(&*self.disk, &self.path(id, WHOLE))
    }

    pub fn list_whole(&self) -> io::Result<BTreeSet<OffsetAndEpoch>> {
        Ok(self.disk.read_dir(&self.directory)?.iter().filter_map(|entry| parse(&entry.name)).collect())
    }

    /// Removes, at a start, the snapshots that were never finished.
    pub fn remove_unfinished(&self) -> io::Result<()> {
        for entry in self.disk.read_dir(&self.directory)?.iter().filter(|entry| entry.name.ends_with(PART)) {
            self.discard(&self.directory.join(&entry.name))?;
        }
        Ok(())
    }

    /// Removes an unfinished snapshot, or makes it the spare file if there is none.
    fn discard(&self, part: &Path) -> io::Result<()> {
        let spare = self.directory.join(SPARE);
        match self.disk.status(&spare) {
            Err(error) if error.kind() == ErrorKind::NotFound => self.disk.rename(part, &spare),
            _ => self.disk.remove_file(part),
        }
    }

    /// Allocates the spare file, with room for a quarter more than the newest snapshot.
    pub fn reserve_spare(&self) -> io::Result<()> {
        let newest = self.list_whole()?.pop_last().and_then(|id| self.disk.status(&self.path(id, WHOLE)).ok());
        let size_bytes = newest.map_or(0, |status| status.size_bytes + status.size_bytes / 4).max(SPARE_BYTES_MIN);

        let path = self.directory.join(SPARE);
        match self.disk.open(&path, OpenOptions::WRITE) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.disk.open(&path, OpenOptions::CREATE_NEW)?.preallocate(0..size_bytes)?;
                self.disk.sync_dir(&self.directory)
            }
            file => file?.preallocate(0..size_bytes),
        }
    }

    /// Renames a corrupt snapshot so that it is no longer used, and returns its new path.
    pub fn set_aside(&self, id: OffsetAndEpoch) -> io::Result<PathBuf> {
        let kept = self.path(id, DAMAGED);
        self.disk.rename(&self.path(id, WHOLE), &kept)?;
        self.disk.sync_dir(&self.directory)?;
        Ok(kept)
    }

    pub fn remove(&self, id: OffsetAndEpoch) -> io::Result<()> {
        match self.disk.remove_file(&self.path(id, WHOLE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }

    /// Reads a chunk for FetchSnapshot, and returns it with the file's size, or `None` if the snapshot does not exist.
    /// Every batch is validated, since a corrupt one would crash a Kafka follower at every start.
    pub fn read(&self, id: OffsetAndEpoch, position: u64, bytes_max: usize) -> io::Result<Option<(Bytes, u64)>> {
        let file = match self.disk.open(&self.path(id, WHOLE), OpenOptions::READ) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            other => other?,
        };
        let len = file.len()?;
        if position >= len {
            return Ok(Some((Bytes::new(), len)));
        }
        let part = match SnapshotReader::at(file.clone(), position).read_part(bytes_max) {
            Err(error) if is_damage(&error) => SnapshotReader::new(file).rest_of_batch(position)?.ok_or(error)?,
            part => part?,
        };
        Ok(Some((part, len)))
    }

    pub fn reader(&self, id: OffsetAndEpoch) -> io::Result<SnapshotReader> {
        let file = self.disk.open(&self.path(id, WHOLE), OpenOptions::READ)?;
        Ok(SnapshotReader::new(file))
    }

    /// Validates the whole snapshot, and returns its `kraft.version` and voter set.
    pub fn check(&self, id: OffsetAndEpoch) -> io::Result<SnapshotVoters> {
        SnapshotReader::new(self.disk.open(&self.path(id, WHOLE), OpenOptions::READ)?).check()
    }

    pub fn begin(&self, id: OffsetAndEpoch) -> io::Result<SnapshotPartFile> {
        let path = self.path(id, PART);
        match self.disk.remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let file = self.disk.open(&path, OpenOptions::CREATE_NEW)?;
        Ok(SnapshotPartFile { files: self.clone(), id, file, size_bytes: 0 })
    }

    /// Like [`Self::begin`], but in the spare file if there is one. The snapshot will have exactly `size_bytes`.
    pub fn begin_download(&self, id: OffsetAndEpoch, size_bytes: u64) -> io::Result<SnapshotPartFile> {
        let path = self.path(id, PART);
        match self.disk.rename(&self.directory.join(SPARE), &path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return self.begin(id),
            renamed => renamed?,
        }

        let file = self.disk.open(&path, OpenOptions::WRITE)?;
        file.set_len(size_bytes)?;
        Ok(SnapshotPartFile { files: self.clone(), id, file, size_bytes: 0 })
    }
}

/// The `.part` file of a snapshot that is being written. [`SnapshotPartFile::finish`] gives it its final name.
pub struct SnapshotPartFile {
    files: SnapshotFiles,
    id: OffsetAndEpoch,
    file: Arc<dyn File>,
    size_bytes: u64,
}

impl SnapshotPartFile {
    pub fn id(&self) -> OffsetAndEpoch {
        self.id
    }

    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let start = self.size_bytes;
        self.file.write_all_at(&[IoSlice::new(bytes)], start)?;
        self.size_bytes += bytes.len() as u64;

        if env::disk::ends_writeback_window(start..self.size_bytes) {
            self.file.sync_data()?;
        }
        Ok(())
    }

    /// Syncs the file, and then durably renames it to its final name.
    pub fn finish(&self) -> io::Result<()> {
        self.file.sync_data()?;
        let Self { files, id, .. } = self;
        files.disk.rename(&files.path(*id, PART), &files.path(*id, WHOLE))?;
        files.disk.sync_dir(&files.directory)
    }

    /// Validates a snapshot that was downloaded from the leader, and returns its `kraft.version` and voter set.
    pub fn check(&self) -> io::Result<SnapshotVoters> {
        SnapshotReader::new(self.file.clone()).check()
    }

    pub fn abandon(&self) {
        // If this fails, the next start removes the file.
        let _ = self.files.discard(&self.files.path(self.id, PART));
    }
}

/// Writes a snapshot file incrementally, one batch per call.
pub struct SnapshotWriter {
    part: SnapshotPartFile,
    records: std::iter::Peekable<SnapshotRecords>,
    next: Offset,
    now: Timestamp,
}

impl SnapshotWriter {
    pub fn begin(
        files: &SnapshotFiles,
        id: OffsetAndEpoch,
        voters: &SnapshotVoters,
        last_record: Timestamp,
        now: Timestamp,
        records: SnapshotRecords,
    ) -> io::Result<SnapshotWriter> {
        let mut part = files.begin(id)?;
        let header = records::snapshot_header(id.epoch, now, last_record, voters);
        let next = BatchView::parse(&header).expect("it was just made").next_offset();
        part.write(&header)?;
        Ok(SnapshotWriter { part, records: records.peekable(), next, now })
    }

    /// Writes the next batch. Returns true after the footer, when only the sync is left.
    pub fn advance(&mut self) -> io::Result<bool> {
        let (mut values, mut size_bytes) = (Vec::new(), 0);
        while size_bytes < BATCH_BYTES
            && let Some(value) =
                self.records.next_if(|value| size_bytes + value.len() < BATCH_BYTES_MAX / 2 || size_bytes == 0)
        {
            size_bytes += value.len();
            values.push(value);
        }
        let epoch = self.part.id.epoch;
        if values.is_empty() {
            self.part.write(&records::snapshot_footer(self.next, epoch, self.now))?;
            return Ok(true);
        }
        self.part.write(&records::data_batch(self.next, epoch, self.now, &values))?;
        self.next += values.len() as i64;
        Ok(false)
    }

    pub fn part(&self) -> &SnapshotPartFile {
        &self.part
    }
}

pub struct SnapshotReader {
    file: Arc<dyn File>,
    position: u64,
    buffer: BytesMut,
    has_footer: bool,
}

const READ_BYTES: usize = 1 << 20;

/// Whether the error means that the snapshot file is corrupt, as opposed to an I/O failure.
pub fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof)
}

fn invalid(reason: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, reason.into())
}

impl SnapshotReader {
    fn new(file: Arc<dyn File>) -> Self {
        Self::at(file, 0)
    }

    /// Creates a reader at byte `position`, which must be the start of a batch.
    fn at(file: Arc<dyn File>, position: u64) -> Self {
        Self { file, position, buffer: BytesMut::new(), has_footer: false }
    }

    /// Reads the next batch. Returns `None` after the footer, and an error if the file ends without a footer.
    pub fn read_batch(&mut self) -> io::Result<Option<Content>> {
        Ok(self.read_whole()?.map(|(_, content)| content))
    }

    /// Reads as many batches as fit into `bytes_max`, but at least one.
    fn read_part(mut self, bytes_max: usize) -> io::Result<Bytes> {
        let mut part = BytesMut::new();
        while part.len() < bytes_max.max(1)
            && let Some((batch, _)) = self.read_whole()?
            && (part.is_empty() || part.len() + batch.len() <= bytes_max)
        {
            part.extend_from_slice(&batch);
        }
        Ok(part.freeze())
    }

    /// Reads from `position` to the end of its batch, or returns `None` at a batch boundary. Ottla sends only whole
    /// batches, but a follower may have started its download from a leader that does not.
    fn rest_of_batch(mut self, position: u64) -> io::Result<Option<Bytes>> {
        let mut begins = 0;
        while begins < position
            && let Some((batch, _)) = self.read_whole()?
        {
            let ends = begins + batch.len() as u64;
            if position < ends {
                return Ok(Some(batch.slice((position - begins) as usize..)));
            }
            begins = ends;
        }
        Ok(None)
    }

    /// Reads and validates the next batch, and returns both its bytes and its decoded records.
    fn read_whole(&mut self) -> io::Result<Option<(Bytes, Content)>> {
        loop {
            let size_bytes = match BatchView::parse(&self.buffer) {
                Ok(batch) => batch.size_bytes(),
                Err(BatchError::Truncated { needed, .. }) if needed <= BATCH_BYTES_MAX * 2 => {
                    if self.fill(needed)? {
                        continue;
                    }
                    return match self.has_footer && self.buffer.is_empty() {
                        true => Ok(None),
                        false => Err(invalid("the snapshot ends early")),
                    };
                }
                Err(error) => return Err(invalid(error.to_string())),
            };
            let bytes = self.buffer.split_to(size_bytes).freeze();
            let batch = BatchView::parse(&bytes).expect("it was just parsed");
            let content = records::content(&batch, &bytes).map_err(|bad| invalid(bad.reason))?;
            if self.has_footer {
                return Err(invalid("something follows the end of the snapshot"));
            }
            self.has_footer = matches!(&content, Content::Control(records) if records.contains(&Control::Footer));
            return Ok(Some((bytes, content)));
        }
    }

    /// Reads more of the file, aiming for at least `needed` bytes in the buffer. Returns false at end of file.
    fn fill(&mut self, needed: usize) -> io::Result<bool> {
        let before = self.buffer.len();
        self.buffer.resize(needed.max(before + READ_BYTES), 0);
        let read = self.file.read_at(&mut self.buffer[before..], self.position)?;
        self.buffer.truncate(before + read);
        self.position += read as u64;
        Ok(read > 0)
    }

    fn check(mut self) -> io::Result<SnapshotVoters> {
        let mut voters = SnapshotVoters { kraft_version: 0, voters: None };
        let mut has_header = false;
        while let Some(content) = self.read_batch()? {
            if let Content::Control(records) = content {
                for record in records {
                    match record {
                        Control::Header(_) => has_header = true,
                        Control::Voters(VoterChange::KRaftVersion(version)) => voters.kraft_version = version,
                        Control::Voters(VoterChange::Voters(set)) => voters.voters = Some(set),
                        Control::Footer | Control::Other => {}
                    }
                }
            }
            if !has_header {
                return Err(invalid("the snapshot has no header"));
            }
        }
        Ok(voters)
    }
}
