//! Keeps the bytes of records that are given up in a file of `set-aside/`. One flipped bit costs a whole batch, of which
//! an operator may still read most. The file raises no alarm, since the operator has confirmed the loss.
use std::io::{ErrorKind, IoSlice};
use std::ops::Range;
use std::sync::Arc;

use env::disk::ends_writeback_window;
use env::{File, OpenOptions};
use record::Offset;

use super::{DamagedSegment, RepairError, overlap};
use crate::Log;
use crate::log_dir_layout::SET_ASIDE;
use crate::range_set::subtract;
use crate::segment::STEP_BYTES;

impl Log {
    /// Durably copies the bytes of the faulty ranges that overlap any of `offsets` (blocking).
    pub fn set_damage_aside(self: &Arc<Self>, offsets: &[Range<Offset>]) -> Result<(), RepairError> {
        self.damaged_segments().iter().try_for_each(|segment| {
            let mut ranges = segment.faulty_ranges();
            ranges.retain(|range| offsets.iter().any(|it| overlap(it, range).is_some()));
            segment.set_damage_aside(&ranges)
        })
    }
}

impl DamagedSegment {
    /// Durably copies what the file has of these offsets (blocking). That may also be intact batches, which recovery has
    /// distrusted or the repair has refused.
    pub(super) fn set_damage_aside(&self, given_up: &[Range<Offset>]) -> Result<(), RepairError> {
        let (damage, recorded_end) = (self.segment.damage(), self.segment.summary().end());
        let mut undamaged = given_up.to_vec();
        damage.iter().for_each(|it| subtract(&mut undamaged, &it.offsets));
        if undamaged.first().is_some_and(|first| first.start < recorded_end.offset) {
            return self.copy_aside(self.base_offset(), 0..u32::MAX);
        }

        let mut lost = damage.iter().filter(|it| given_up.iter().any(|lost| overlap(&it.offsets, lost).is_some()));
        lost.try_for_each(|it| self.copy_aside(it.offsets.start, it.positions.clone()))?;
        if undamaged.is_empty() {
            Ok(())
        } else {
            self.copy_aside(recorded_end.offset, recorded_end.position..u32::MAX)
        }
    }

    fn copy_aside(&self, offset: Offset, positions: Range<u32>) -> Result<(), RepairError> {
        match self.segment.file() {
            Err(error) if error.is_missing() => Ok(()),
            file => {
                let suffix = format!("{offset}.{}", self.segment.generation());
                self.copy_aside_from(&*file?, positions, &suffix).map(drop)
            }
        }
    }

    /// Returns whether it could read all bytes. The others become zeros.
    pub(super) fn copy_aside_from(
        &self,
        source: &dyn File,
        positions: Range<u32>,
        suffix: &str,
    ) -> Result<bool, RepairError> {
        let Self { log, segment } = self;
        let start = u64::from(positions.start);
        let size_bytes = source.len()?.min(positions.end.into()).saturating_sub(start);
        if size_bytes == 0 {
            return Ok(true);
        }

        // A full disk needs this copy before it can delete the segment, so it may take half of what is left.
        let disk = &*log.shared.env.disk;
        if disk.space(&log.shared.path)?.free_bytes < 2 * size_bytes {
            self.check_space(size_bytes)?;
        }

        let path = segment.set_aside_path(suffix)?;
        let target = match disk.open(&path, OpenOptions::CREATE_NEW) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => disk.open(&path, OpenOptions::WRITE)?,
            created => created?,
        };

        let mut is_whole = true;
        for done in (0..size_bytes).step_by(STEP_BYTES) {
            let mut bytes = vec![0; STEP_BYTES.min((size_bytes - done) as usize)];
            if let Err(error) = source.read_at(&mut bytes, start + done) {
                tracing::warn!(kept_in = %path.display(), position = done, %error, "some damaged bytes cannot be read");
                is_whole = false;
            }
            target.write_all_at(&[IoSlice::new(&bytes)], done)?;
            if ends_writeback_window(done..done + bytes.len() as u64) {
                target.sync_data()?;
            }
        }
        target.sync_data()?;
        disk.sync_dir(&log.shared.path.join(SET_ASIDE))?;

        tracing::warn!(kept_in = %path.display(), "the bytes of damaged records stay until you remove the file");
        Ok(is_whole)
    }
}
