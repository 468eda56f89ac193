//! Writing the journal: where the next group commit goes, and which files may be reused. The committer thread owns the
//! [`JournalWriter`], and shares the [`JournalFiles`] with the flusher, which creates files and takes checkpoints.
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::File;

use super::header::{CommitBatchHeader, CommitBatchKind, JournalPosition, NextLocation};
use super::{BLOCK, CommitBatchBuilder};

/// A point between two group commits: where a journal scan may begin, and what it must find there.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct JournalCursor {
    /// The number of the next commit.
    pub number: u64,
    /// The random id of the broker run that wrote the previous commit.
    pub incarnation: u64,
    /// The header checksum of the previous commit.
    pub previous_crc: u32,
    /// The position after the previous commit. The next one is there, or at the start of another file.
    pub place: JournalPosition,
}

#[derive(Clone)]
pub(crate) struct JournalFile {
    pub number: u32,
    pub file: Arc<dyn File>,
    pub size_bytes: u64,
}

/// The journal's files. `used` lists them in order of use with their first commit number; the last is being written.
#[derive(Default)]
pub(crate) struct JournalFiles {
    pub used: VecDeque<(JournalFile, u64)>,
    pub free: VecDeque<JournalFile>,
    /// File numbers that are in use.
    pub taken: BTreeSet<u32>,
    /// Numbers of missing journal files. New files get these first, since recovery treats a gap as a lost file.
    pub gaps: BTreeSet<u32>,
    pub total_bytes: u64,
    /// Journal files below the minimum size. They are not reused, and are removed when no checkpoint needs them.
    pub short: Vec<JournalFile>,
    /// The journal position after the newest commit that has been applied to the logs.
    pub published: JournalCursor,
    /// Progress towards the next checkpoint: all bytes journaled, plus a quarter of those written directly to segments.
    pub written_bytes: u64,
    /// A checkpoint is due when `written_bytes` reaches this value.
    pub checkpoint_at_bytes: u64,
    /// Set while the committer is waiting for a journal file with this much space.
    pub wanted_bytes: Option<u64>,
}

impl JournalFiles {
    /// The file that is being written, and how many bytes of it the published commits take.
    pub fn current(&self) -> (&JournalFile, u64) {
        let (current, _) = self.used.back().expect("the journal has a current file");
        let place = self.published.place;
        (current, if current.number == place.file_number { place.at } else { 0 })
    }

    /// Allocates the number for a new journal file.
    pub fn take_number(&mut self) -> u32 {
        let free = || (0..).find(|number| !self.taken.contains(number)).expect("there are more numbers than files");
        let number = self.gaps.first().copied().unwrap_or_else(free);
        self.gaps.remove(&number);
        self.taken.insert(number);
        number
    }

    /// Frees the files that hold only commits before `start`, which no checkpoint needs. Returns their count.
    pub fn recycle(&mut self, start: u64) -> usize {
        let mut count = 0;
        while self.used.get(1).is_some_and(|(_, first_commit)| *first_commit <= start) {
            let (slot, _) = self.used.pop_front().expect("there are at least two files");
            if !self.short.iter().any(|short| short.number == slot.number) {
                self.free.push_back(slot);
            }
            count += 1;
        }
        count
    }
}

impl JournalFiles {
    /// Removes and returns the too-short files that are no longer needed.
    pub fn take_short(&mut self) -> Vec<JournalFile> {
        let is_used = |slot: &JournalFile| self.used.iter().any(|(used, _)| used.number == slot.number);
        let (kept, gone) = std::mem::take(&mut self.short).into_iter().partition(is_used);
        self.short = kept;
        self.gaps.extend(gone.iter().map(|slot: &JournalFile| slot.number));
        self.total_bytes -= gone.iter().map(|slot: &JournalFile| slot.size_bytes).sum::<u64>();
        gone
    }
}

pub(crate) fn journal_file_path(journal_dir: &Path, slot: u32) -> PathBuf {
    journal_dir.join(format!("lane-{slot:05}"))
}

/// The temporary path of a journal file during preallocation. A short file under its final name is thus damaged.
pub(crate) fn new_journal_file_path(journal_dir: &Path, slot: u32) -> PathBuf {
    journal_dir.join(format!("lane-{slot:05}.new"))
}

pub(crate) fn parse_journal_file_name(name: &str) -> Option<u32> {
    let digits = name.strip_prefix("lane-")?;
    (digits.len() == 5).then(|| digits.parse().ok())?
}

/// The space reserved at the end of a journal file for an empty commit that points to the next file.
pub(crate) const KEPT_BYTES: u64 = BLOCK as u64;

pub(crate) struct JournalWriter {
    pub incarnation: u64,
    slot: JournalFile,
    at: u64,
    /// The number of the next commit.
    number: u64,
    previous_crc: u32,
    pub durable_commit: u64,
    /// The next journal file, once it has been chosen. The last commit of the current file points to it.
    next_file: Option<u32>,
}

/// Where in the journal there is space for a group commit.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Placement {
    Here,
    /// In the next file, after an empty commit at the end of the current file has pointed to it.
    NextFile,
    NoSpace,
}

impl JournalWriter {
    /// Continues the journal at `point`, in the file `slot`.
    pub fn new(incarnation: u64, slot: JournalFile, point: JournalCursor, next_file: Option<u32>) -> Self {
        let at = if slot.number == point.place.file_number { point.place.at } else { 0 };
        let JournalCursor { number, previous_crc, .. } = point;
        Self { incarnation, slot, at, number, previous_crc, durable_commit: number - 1, next_file }
    }

    pub fn next_number(&self) -> u64 {
        self.number
    }

    /// Finds space for a commit of this size. A durable pointer to the next file is written before that file is used,
    /// so that recovery notices if the file with the newest commits is lost.
    pub fn reserve(&mut self, space: &mut JournalFiles, bytes: u64) -> Placement {
        let bytes = bytes + KEPT_BYTES;
        if let Some(next) = self.next_file.take()
            && let Some(index) = space.free.iter().position(|slot| slot.number == next)
        {
            self.move_to(space, index);
        }
        if self.at + bytes <= self.slot.size_bytes {
            space.wanted_bytes = None;
            return Placement::Here;
        }
        let Some(index) = space.free.iter().position(|slot| slot.size_bytes >= bytes) else {
            space.wanted_bytes = Some(bytes);
            return Placement::NoSpace;
        };
        if self.at + KEPT_BYTES <= self.slot.size_bytes {
            self.next_file = Some(space.free[index].number);
            return Placement::NextFile;
        }
        // An early release has filled this file completely, so there is no space for a pointer to the next file.
        self.move_to(space, index);
        space.wanted_bytes = None;
        Placement::Here
    }

    fn move_to(&mut self, space: &mut JournalFiles, index: usize) {
        let slot = space.free.remove(index).expect("it was just found");
        assert!(space.used.iter().all(|(used, _)| used.number != slot.number), "no file is free and in use");
        space.used.push_back((slot.clone(), self.number));
        self.slot = slot;
        self.at = 0;
    }

    /// Returns the header of the next commit, for `CommitBatchBuilder` to complete, and its position.
    pub fn next_header(&self, kind: CommitBatchKind) -> (CommitBatchHeader, JournalPosition) {
        assert!(self.durable_commit < self.number, "a header confirms only earlier commit batches");
        let place = JournalPosition { file_number: self.slot.number, at: self.at };
        let header = CommitBatchHeader {
            kind,
            incarnation: self.incarnation,
            number: self.number,
            size_bytes: 0,
            records: 0,
            previous_crc: self.previous_crc,
            durable_commit: self.durable_commit,
            place,
            next_location: self.next_file.map_or(NextLocation::Here, NextLocation::In),
        };
        (header, place)
    }

    /// Writes a finished group commit at the current position, and advances the position.
    pub fn write(&mut self, bytes: &[u8], crc: u32) -> io::Result<()> {
        let end = self.at + bytes.len() as u64;
        assert!(end <= self.slot.size_bytes, "a commit batch fits into its preallocated file");
        self.slot.file.write_all_at(&[io::IoSlice::new(bytes)], self.at)?;
        self.at = end;
        self.number += 1;
        self.previous_crc = crc;
        Ok(())
    }

    /// Writes a commit without records. Returns its size in bytes.
    pub fn write_empty(&mut self, kind: CommitBatchKind) -> io::Result<usize> {
        let mut builder = CommitBatchBuilder::new(self.incarnation, BLOCK);
        let (header, place) = self.next_header(kind);
        let header = builder.header(header, place);
        let (bytes, crc) = builder.finish(header);
        self.write(bytes, crc)?;
        Ok(bytes.len())
    }

    /// Uses a copy of the journal file with this number from now on.
    pub fn replace_file(&mut self, space: &mut JournalFiles, number: u32, copy: &Arc<dyn File>) {
        let all = space.used.iter_mut().map(|(slot, _)| slot).chain(&mut space.free).chain([&mut self.slot]);
        all.filter(|slot| slot.number == number).for_each(|slot| slot.file = copy.clone());
    }

    pub fn file(&self) -> &Arc<dyn File> {
        &self.slot.file
    }

    /// The journal position after the newest commit.
    pub fn point(&self) -> JournalCursor {
        JournalCursor {
            number: self.number,
            incarnation: self.incarnation,
            previous_crc: self.previous_crc,
            place: JournalPosition { file_number: self.slot.number, at: self.at },
        }
    }
}
