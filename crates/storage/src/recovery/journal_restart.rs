//! Restarts the journal during recovery: makes the replayed commits durable, and writes the first commit of this run.
use std::collections::BTreeSet;
use std::io::{ErrorKind, IoSlice};
use std::path::Path;
use std::sync::Arc;

use env::{Disk, OpenOptions};
use planted_bugs::planted;

use super::journal_bypass_verification::LogDirectories;
use super::{OpenError, io_error, sync_dir};
use crate::coverage_counters::RareState;
use crate::journal::scan::{JournalScan, JournalScanner, ScannedBody};
use crate::journal::writer::{JournalFile, journal_file_path, new_journal_file_path, parse_journal_file_name};
use crate::journal::{BLOCK, CommitBatchKind, JournalFiles, JournalWriter, NextLocation, Placement};
use crate::log_dir_layout;
use crate::log_dir_shared_state::LogDirContext;
use crate::segment::{FileKind, file_name};

/// Rewrites and syncs the journal commits not known to be durable, and the segment data that they refer to, since both
/// may be only in the page cache. This must happen before any of their operations is applied.
pub(super) fn make_durable(
    shared: &LogDirContext,
    journal_files: &[JournalFile],
    scanner: &mut JournalScanner<'_>,
    scanned: &JournalScan,
) -> Result<(), OpenError> {
    let disk = &*shared.env.disk;
    let directory = shared.path.join(log_dir_layout::JOURNAL);
    let io = |error: std::io::Error| io_error(&directory, &error);
    planted!(PublishUnsyncedAfterRecovery in shared.settings => return Ok(()));
    sync_dir(disk, &directory)?;
    let mut touched: Vec<u32> = Vec::new();
    for commit in scanned.commits.iter().filter(|commit| commit.number > scanned.durable_commit) {
        let slot = journal_files
            .iter()
            .find(|slot| slot.number == commit.place.file_number)
            .expect("the scan has read this file");
        let copy = scanner.commit_bytes(commit)?;
        let mut aligned = env::AlignedBuffer::new(copy.len());
        aligned[..copy.len()].copy_from_slice(copy);
        slot.file.write_all_at(&[IoSlice::new(&aligned[..copy.len()])], commit.place.at).map_err(io)?;
        touched.push(slot.number);
    }
    if !touched.is_empty() {
        shared.settings.reached(RareState::GroupMadeDurable);
    }
    for slot in journal_files.iter().filter(|slot| touched.contains(&slot.number)) {
        slot.file.sync_data().map_err(io)?;
    }
    let mut directories = LogDirectories::new(disk, &shared.path);
    for record in scanned.records.iter().filter(|record| record.commit > scanned.durable_commit) {
        let ScannedBody::DirectWrite { place, size_bytes, .. } = &record.body else { continue };
        let Some(directory) = directories.of(record.log_id)? else { continue };
        let path = directory.join(file_name(place.segment, 0, FileKind::Log));
        let io = |error: std::io::Error| io_error(&path, &error);
        let file = match disk.open(&path, OpenOptions::WRITE) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue, // The log's repair marks the loss.
            opened => opened.map_err(io)?,
        };
        let mut bytes = vec![0; *size_bytes as usize];
        let read = file.read_at(&mut bytes, place.position.into()).map_err(io)?;
        file.write_all_at(&[IoSlice::new(&bytes[..read])], place.position.into()).map_err(io)?;
        file.sync_data().map_err(io)?;
        shared.settings.reached(RareState::DirectWriteMadeDurable);
    }
    Ok(())
}

/// Writes the empty commit that marks this startup, after which the journal accepts writes.
pub(super) fn begin_incarnation(
    shared: &Arc<LogDirContext>,
    journal_files: &[JournalFile],
    heads: &[Option<u64>],
    scanned: &JournalScan,
    oldest: u64,
) -> Result<JournalWriter, OpenError> {
    let disk = &*shared.env.disk;
    let directory = shared.path.join(log_dir_layout::JOURNAL);
    let io = |error: std::io::Error| io_error(&directory, &error);
    // Unrelated files or directories that are named like journal files occupy those file numbers too.
    let entries = disk.read_dir(&directory).map_err(io)?;
    let number =
        |name: &str| parse_journal_file_name(name).or_else(|| parse_journal_file_name(name.strip_suffix(".new")?));
    let taken = entries.iter().filter(|entry| entry.is_dir || !entry.name.ends_with(".new"));
    let taken = taken.filter_map(|entry| number(&entry.name)).collect();
    let mut space = space_of(shared, journal_files, heads, scanned, oldest, taken);
    let incarnation = shared.env.rng.next_u64();

    let next = match scanned.next_location() {
        NextLocation::In(next) => Some(next),
        NextLocation::Here | NextLocation::Unknown => None,
    };
    // No new file gets the number of a lost one before the opening commit is durable, or a crash would hide the loss.
    let expected = next.unwrap_or(scanned.end.place.file_number);
    let is_lost = space.taken.insert(expected);
    space.gaps.remove(&expected);

    if space.used.is_empty() {
        // The journal file that the checkpoint refers to is missing.
        let slot = match space.free.pop_front() {
            Some(slot) => slot,
            None => create_journal_file(disk, &directory, shared.settings.journal_file_bytes, &mut space)?,
        };
        space.used.push_back((slot, scanned.end.number));
    }
    let current = space.used.back().expect("ensured above").0.clone();
    let mut journal = JournalWriter::new(incarnation, current, scanned.end, next);
    let mut room = journal.reserve(&mut space, BLOCK as u64);
    if room == Placement::NoSpace {
        // All journal files are full and still needed, so a new one is created for the commit that marks this startup.
        shared.settings.reached(RareState::JournalFileForOpening);
        let slot = create_journal_file(disk, &directory, shared.settings.journal_file_bytes, &mut space)?;
        space.free.push_back(slot);
        room = journal.reserve(&mut space, BLOCK as u64);
    }
    // `Placement::NextFile` is fine too, since the commit that marks this startup itself points to the next file.
    assert!(room != Placement::NoSpace, "a new file has space");
    journal.write_empty(CommitBatchKind::Opening).map_err(io)?;
    journal.file().sync_data().map_err(io)?;
    journal.durable_commit = journal.next_number() - 1;

    if room == Placement::NextFile {
        // A checkpoint records no pointer. It must begin in the next file, so that recovery notices if that is lost.
        let in_next_file = journal.reserve(&mut space, BLOCK as u64);
        assert!(in_next_file == Placement::Here, "the next file has space");
        journal.write_empty(CommitBatchKind::Seal).map_err(io)?;
        journal.file().sync_data().map_err(io)?;
        journal.durable_commit = journal.next_number() - 1;
    }

    if is_lost {
        space.gaps.insert(expected);
    }
    space.published = journal.point();
    space.wanted_bytes = None;
    let size_bytes = scanned.commits.iter().map(|commit| commit.size_bytes).sum();
    space.written_bytes = shared.settings.counted_commit_bytes(size_bytes, scanned.records.len());
    space.checkpoint_at_bytes = shared.settings.checkpoint_bytes;
    shared.note_journal_space(&space, 0);
    *shared.journal.lock() = space;
    Ok(journal)
}

/// Classifies the journal files. Those that either checkpoint needs are in use, in commit order; the rest are free.
fn space_of(
    shared: &LogDirContext,
    journal_files: &[JournalFile],
    heads: &[Option<u64>],
    scanned: &JournalScan,
    oldest: u64,
    taken: BTreeSet<u32>,
) -> JournalFiles {
    let mut space = JournalFiles::default();
    let find = |number: u32| journal_files.iter().find(|slot| slot.number == number).cloned();
    let start = &scanned.start;
    if let Some(slot) = find(start.place.file_number) {
        space.used.push_back((slot, start.number));
    }
    for commit in &scanned.commits {
        let is_current = space.used.back().is_some_and(|(slot, _)| slot.number == commit.place.file_number);
        if let Some(slot) = find(commit.place.file_number).filter(|_| !is_current) {
            space.used.push_back((slot, commit.number));
        }
    }
    let is_scanned = |slot: &JournalFile| space.used.iter().any(|(used, _)| used.number == slot.number);
    let mut before: Vec<(u64, &JournalFile)> = heads
        .iter()
        .zip(journal_files)
        .filter(|(_, slot)| !is_scanned(slot))
        .filter_map(|(head, slot)| Some(((*head)?, slot)))
        .collect();
    before.retain(|(first, _)| *first < start.number);
    before.sort_by_key(|(first, _)| *first);
    let mut next = start.number;
    for (first, slot) in before.into_iter().rev() {
        // The file is needed if its last commit, the one before `next`, is at least `oldest`.
        if next > oldest {
            space.used.push_front((slot.clone(), first));
        }
        next = first;
    }
    for slot in journal_files {
        let is_used = space.used.iter().any(|(used, _)| used.number == slot.number);
        // A journal file that is too short is not reused.
        if !is_used && slot.size_bytes >= shared.settings.journal_file_bytes / BLOCK as u64 * BLOCK as u64 {
            space.free.push_back(slot.clone());
        }
    }
    let is_short =
        |slot: &&JournalFile| slot.size_bytes < shared.settings.journal_file_bytes / BLOCK as u64 * BLOCK as u64;
    let highest = journal_files.iter().filter(|slot| !is_short(slot)).map(|slot| slot.number).max().unwrap_or(0);
    space.gaps = (0..highest).filter(|number| !taken.contains(number)).collect();
    space.taken = taken;
    space.short = journal_files.iter().filter(is_short).cloned().collect();
    space.total_bytes = journal_files.iter().map(|slot| slot.size_bytes).sum();
    space
}

pub(crate) fn create_journal_file(
    disk: &dyn Disk,
    directory: &Path,
    size_bytes: u64,
    space: &mut JournalFiles,
) -> Result<JournalFile, OpenError> {
    let number = space.take_number();
    let path = new_journal_file_path(directory, number);
    let io = |error: std::io::Error| io_error(&path, &error);
    match disk.remove_file(&path) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(io(error)),
        _ => {}
    }
    let file = disk.open(&path, OpenOptions::CREATE_NEW.direct()).map_err(io)?;
    let zeroes = env::AlignedBuffer::new((1 << 20).min(size_bytes as usize));
    let mut at = 0;
    while at < size_bytes {
        let len = (zeroes.len() as u64).min(size_bytes - at) as usize;
        file.write_all_at(&[IoSlice::new(&zeroes[..len])], at).map_err(io)?;
        at += len as u64;
    }
    file.sync_data().map_err(io)?;
    disk.rename(&path, &journal_file_path(directory, number)).map_err(io)?;
    sync_dir(disk, directory)?;
    space.total_bytes += size_bytes;
    Ok(JournalFile { number, file, size_bytes })
}
