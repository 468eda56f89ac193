//! Truncates, removes and syncs a log's files so that they match the recovered log.
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use env::OpenOptions;
use record::{Offset, Timestamp};

use super::{LogInRepair, LogRepair, OpenError, RepairMode};
use crate::hole_marker;
use crate::log::damaged_offset_ranges::mark;
use crate::recovery::plan::RecoveryPlan;
use crate::recovery::segment_file_check::missing_ranges;
use crate::segment::{FileKind, Segment, SegmentSummary, UnlistedFile, UnlistedFiles, log_files, parse_file_name};
use crate::set_aside_backups::move_file;

impl LogRepair {
    /// Marks what the files lack below the recovery point. This must precede any write, which would hide a short file.
    pub(super) fn check_files(&mut self, log: &LogInRepair, plan: &RecoveryPlan) -> Result<(), OpenError> {
        let disk = &*self.env.disk;
        let may_have_holes = plan.synced.place.position > 0 && hole_marker::exists(disk, &self.directory);
        let missing = missing_ranges(plan, &log.segments, &log.epochs, may_have_holes);
        if missing.is_empty() && may_have_holes {
            hole_marker::remove(disk, &self.directory);
        }

        if !missing.is_empty() && !plan.ranges.is_empty() && self.mode != RepairMode::Tail {
            match hole_marker::create(disk, &self.directory) {
                // A full disk must not stop the start. It may have had no room for the directory either.
                Err(error) if env::disk::is_exhausted(&error) || error.kind() == ErrorKind::NotFound => {
                    self.lacks_hole_marker = true;
                }
                created => created.map_err(|error| self.io(error))?,
            }
        }
        for range in missing {
            mark(&mut self.faulty, range);
        }
        Ok(())
    }

    /// Truncates each segment file to its recovered size, and syncs the files and their directory.
    pub(super) fn settle_files(&self, log: &LogInRepair) -> Result<(), OpenError> {
        for segment in &log.segments {
            match segment.truncate_files() {
                Ok(()) => {}
                // The segment is empty, its batches are in the tail, or they are marked as faulty.
                Err(error) if error.is_missing() => {}
                Err(error) => return Err(error.into()),
            }
            // Unchanged files are synced too, since their content and even their length may be only in the page cache.
            let is_touched = segment.base_offset() >= self.synced.place.segment;
            if (segment.is_dirty() || is_touched) && segment.file().is_ok() {
                segment.sync()?;
            }
        }
        self.env.disk.sync_dir(&self.directory).map_err(|error| self.io(error))
    }

    /// Removes all of the log's files, or moves them to the backup directory.
    pub(super) fn clear_directory(&self) -> Result<(), OpenError> {
        for entry in self.env.disk.read_dir(&self.directory).map_err(|error| self.io(error))? {
            if let Some((_, _, kind)) = parse_file_name(&entry.name).filter(|_| !entry.is_dir) {
                self.take_out(&entry.name, kind)?;
            }
        }
        self.env.disk.sync_dir(&self.directory).map_err(|error| self.io(error))
    }

    /// Removes a file, or moves it to the backup directory if its records must be kept.
    fn take_out(&self, name: &str, kind: FileKind) -> Result<(), OpenError> {
        let (disk, path) = (&*self.env.disk, self.directory.join(name));
        // An existing backup was copied before the truncation, and must not be overwritten with a truncated file.
        let is_aside = |directory: &PathBuf| disk.open(&directory.join(name), OpenOptions::READ).is_ok();
        let keeps = |directory: &&PathBuf| kind == FileKind::Log && !is_aside(directory);
        let Some(directory) = self.backup_dir.as_ref().filter(keeps) else {
            return disk.remove_file(&path).map_err(|error| self.io(error));
        };
        // The operator may have removed all of `set-aside` since the truncation.
        env::disk::create_dir_all(disk, directory).map_err(|error| self.io(error))?;
        env::disk::sync_parents(disk, directory);
        move_file(disk, &path, &directory.join(name)).map_err(|error| self.io(error))?;
        disk.sync_dir(directory).map_err(|error| self.io(error))
    }

    /// Removes the segments after the log's end, whose records were never acknowledged or were truncated. Returns their
    /// total size.
    pub(super) fn remove_beyond(&self, log: &LogInRepair) -> Result<u64, OpenError> {
        let first = log.segments[0].base_offset();
        let last = log.segments.back().expect("a log has a segment").base_offset();
        let lacks_records = !self.faulty.is_empty() || log.segments.iter().any(|segment| segment.is_disturbed());
        let mut unlisted = UnlistedFiles::new(log.segments.iter().cloned(), self.faulty.clone());
        let mut bytes = 0;
        for entry in self.env.disk.read_dir(&self.directory).map_err(|error| self.io(error))? {
            let parsed = parse_file_name(&entry.name).filter(|_| !entry.is_dir);
            let Some((base, generation, kind)) = parsed else { continue };
            if kind == FileKind::ProducerSnapshot {
                if base > log.noted {
                    self.env.disk.remove_file(&self.directory.join(&entry.name)).map_err(|error| self.io(error))?;
                }
                continue;
            }
            let is_it = |segment: &Arc<Segment>| segment.base_offset() == base && segment.generation() == generation;
            // A file that compaction has left or made may have the records that the listed segments lack.
            if (base <= last || generation > 0) && lacks_records {
                continue;
            }
            // A cleaned segment that was never swapped in is left to the cleaner, since judging it takes long.
            let covering = log.segments.iter().rfind(|segment| segment.base_offset() <= base);
            if base < log.noted && covering.is_some_and(|segment| generation > segment.generation()) {
                continue;
            }
            // Also removes segments that compaction has replaced.
            if base > last || base >= first && !log.segments.iter().any(is_it) {
                let path = self.directory.join(&entry.name);
                if kind == FileKind::Log && base > last {
                    let file = self.env.disk.open(&path, OpenOptions::READ).map_err(|error| self.io(error))?;
                    bytes += file.len().map_err(|error| self.io(error))?;
                }
                let is_kept = base > last && self.unsynced_truncation == Some(log.noted);
                if is_kept {
                    self.take_out(&entry.name, kind)?;
                } else if kind != FileKind::Log
                    || base >= log.noted
                    || unlisted.keep_if_restored(base, generation) == UnlistedFile::Removable
                {
                    self.env.disk.remove_file(&path).map_err(|error| self.io(error))?;
                }
            }
        }
        Ok(bytes)
    }

    pub(super) fn dropped(&self, log: &LogInRepair) -> Result<Vec<Arc<Segment>>, OpenError> {
        let first = log.segments[0].base_offset();
        let mut unlisted = UnlistedFiles::new(log.segments.iter().cloned(), vec![self.remote_only.clone()]);
        let mut dropped: Vec<Arc<Segment>> = Vec::new();
        for (base, generation) in self.files()?.into_iter().filter(|(base, _)| *base < first) {
            let is_put_back = !self.remote_only.is_empty() && base < self.remote_only.end;
            if is_put_back && unlisted.keep_if_restored(base, generation) != UnlistedFile::Removable {
                continue;
            }

            let summary = SegmentSummary { generation, ..SegmentSummary::empty(base, Timestamp::NONE) };
            let segment = self.segment(summary);
            let Some(other) = dropped.pop_if(|last| last.base_offset() == base) else {
                dropped.push(segment);
                continue;
            };
            // Compaction may have left two files with the same base offset, of which only one belongs to the log.
            let is_other = self.known.contains(&(base, other.generation()));
            let (ours, orphan) = if is_other { (other, segment) } else { (segment, other) };
            orphan.remove_files()?;
            dropped.push(ours);
        }
        Ok(dropped)
    }

    /// Returns the base offsets of the segment files in order. Compacted segments are left out, since the checkpoint or
    /// the journal lists them.
    pub(super) fn segment_files(&self) -> Result<Vec<Offset>, OpenError> {
        Ok(self.files()?.into_iter().filter(|(_, generation)| *generation == 0).map(|(base, _)| base).collect())
    }

    /// The base offsets and generations of all segment files, in order.
    fn files(&self) -> Result<Vec<(Offset, u32)>, OpenError> {
        log_files(&*self.env.disk, &self.directory).map_err(|error| self.io(error))
    }
}
