//! The journal at work: where the next group goes, and which files may be used again. The committer owns a [`Lane`];
//! the files that are free or still needed are [`LaneSpace`], shared with whoever makes files and checkpoints.
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::File;

use super::header::{CommitBatchHeader, CommitBatchKind, JournalPosition, NextLocation};
use super::{BLOCK, CommitBatchBuilder};

/// The place between two groups: where a walk may begin, and what it must find there.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct JournalCursor {
    /// The next group's number.
    pub number: u64,
    /// The run of the group before.
    pub incarnation: u64,
    /// The checksum of that group's header.
    pub previous_crc: u32,
    /// The place behind the group before. The next group may also be the first in any other file.
    pub place: JournalPosition,
}

/// One file of the journal.
#[derive(Clone)]
pub(crate) struct JournalFile {
    pub number: u32,
    pub file: Arc<dyn File>,
    pub size_bytes: u64,
}

/// The journal's files. `used` is in the order of use, each with the number of its first group; the last is being
/// written.
#[derive(Default)]
pub(crate) struct JournalFiles {
    pub used: VecDeque<(JournalFile, u64)>,
    pub free: VecDeque<JournalFile>,
    /// Numbers that no new file gets.
    pub taken: BTreeSet<u32>,
    /// Numbers of files that are gone. New files get these first, since a gap would mean that a file was lost.
    pub gaps: BTreeSet<u32>,
    pub total_bytes: u64,
    /// Files that were cut. They are not used again, and are removed when no checkpoint needs them.
    pub short: Vec<JournalFile>,
    /// The point behind the newest group whose records have taken effect.
    pub published: JournalCursor,
    /// The bytes of all groups, and a quarter of those of direct pieces, count towards the next checkpoint.
    pub written_bytes: u64,
    /// A checkpoint is due once `written_bytes` is this much.
    pub checkpoint_at_bytes: u64,
    /// The committer waits for a file with this much room.
    pub wanted_bytes: Option<u64>,
}

impl JournalFiles {
    /// The number of a new file.
    pub fn take_number(&mut self) -> u32 {
        let free = || (0..).find(|number| !self.taken.contains(number)).expect("there are more numbers than files");
        let number = self.gaps.first().copied().unwrap_or_else(free);
        self.gaps.remove(&number);
        self.taken.insert(number);
        number
    }

    /// Both checkpoints begin at `start` or later: files with only older groups are free. Returns how many came free.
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
    /// Takes out the cut files that nobody needs any more.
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

/// The path of a file until it is whole. A file that is too short under its final name was cut.
pub(crate) fn new_journal_file_path(journal_dir: &Path, slot: u32) -> PathBuf {
    journal_dir.join(format!("lane-{slot:05}.new"))
}

pub(crate) fn parse_journal_file_name(name: &str) -> Option<u32> {
    let digits = name.strip_prefix("lane-")?;
    (digits.len() == 5).then(|| digits.parse().ok())?
}

/// The space at the end of a file for the group that names the next file.
pub(crate) const KEPT_BYTES: u64 = BLOCK as u64;

pub(crate) struct JournalWriter {
    pub incarnation: u64,
    slot: JournalFile,
    at: u64,
    /// The next group's number.
    number: u64,
    previous_crc: u32,
    pub durable_commit: u64,
    /// The file that the newest group has named as the next one, or that the next group is to name.
    next_file: Option<u32>,
}

/// Where a group finds room.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Placement {
    Here,
    /// In the next file, once a group at the end of this one has named it.
    NextFile,
    NoSpace,
}

impl JournalWriter {
    /// Goes on at `point`, in the file that is used now.
    pub fn new(incarnation: u64, slot: JournalFile, point: JournalCursor, next_file: Option<u32>) -> Self {
        let at = if slot.number == point.place.file_number { point.place.at } else { 0 };
        let JournalCursor { number, previous_crc, .. } = point;
        Self { incarnation, slot, at, number, previous_crc, durable_commit: number - 1, next_file }
    }

    pub fn next_number(&self) -> u64 {
        self.number
    }

    /// Finds room for a group of this size. A start must notice if the next file is lost, with the newest groups in it:
    /// so a durable group names that file before it is used.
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
        // An early build has filled this file to its end: no group in it can name the next file.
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

    /// The next group's header, which the builder completes.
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

    /// Writes a finished group at the place of its header and moves behind it.
    pub fn write(&mut self, bytes: &[u8], crc: u32) -> io::Result<()> {
        let end = self.at + bytes.len() as u64;
        assert!(end <= self.slot.size_bytes, "a commit batch fits into its preallocated file");
        self.slot.file.write_all_at(&[io::IoSlice::new(bytes)], self.at)?;
        self.at = end;
        self.number += 1;
        self.previous_crc = crc;
        Ok(())
    }

    /// Writes a group without records. Returns how many bytes it took.
    pub fn write_empty(&mut self, kind: CommitBatchKind) -> io::Result<usize> {
        let mut builder = CommitBatchBuilder::new(self.incarnation, BLOCK);
        let (header, place) = self.next_header(kind);
        let header = builder.header(header, place);
        let (bytes, crc) = builder.finish(header);
        self.write(bytes, crc)?;
        Ok(bytes.len())
    }

    pub fn file(&self) -> &Arc<dyn File> {
        &self.slot.file
    }

    /// The point behind the newest group.
    pub fn point(&self) -> JournalCursor {
        JournalCursor {
            number: self.number,
            incarnation: self.incarnation,
            previous_crc: self.previous_crc,
            place: JournalPosition { file_number: self.slot.number, at: self.at },
        }
    }
}
