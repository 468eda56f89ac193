//! Compares a segment's file with the checksums of the [direct writes that recovery has missed](crate::missing_writes).
use env::File;
use record::Batches;

use super::{DamagedSegment, LOG_CHANGED, RepairError, overlap};
use crate::log::Log;
use crate::missing_writes::MissingWrite;
use crate::segment::BatchPosition;

impl Log {
    /// Gives the write to its segment. Returns false if its offsets have been repaired or deleted since.
    pub(crate) fn expect_write(&self, write: &MissingWrite) -> bool {
        let state = self.state();
        let Some(faulty) = state.faulty_within(&write.offsets).pop() else { return false };

        let segment = &state.files().segments[state.files().index_of(faulty.start)];
        let summary = segment.summary();
        let is_within = summary.generation == 0
            && summary.base_offset <= write.offsets.start
            && write.position.saturating_add(write.size_bytes) <= summary.size_bytes;
        if is_within {
            segment.add_missing_write(write.clone());
        }
        is_within
    }
}

impl DamagedSegment {
    /// Whether no damage explains that the file lacks this write, so that its valid batches are others.
    pub(super) fn has_other_batches_at(&self, write: &MissingWrite) -> bool {
        let is_damaged = self.segment.damage().iter().any(|it| overlap(&it.offsets, &write.offsets).is_some());
        write.is_in_other_file || !is_damaged
    }

    /// Tells the log the timestamps and leader epochs of the writes that the file has again (blocking). Returns the others.
    pub(super) fn recall_writes(&self, file: &dyn File, rewrites: u64) -> Result<Vec<MissingWrite>, RepairError> {
        let Self { log, segment } = self;
        let mut missing = Vec::new();
        for write in segment.missing_writes() {
            let mut bytes = vec![0; write.size_bytes as usize];
            let is_read = file.read_at(&mut bytes, write.position.into()).is_ok_and(|read| read == bytes.len());
            crate::disk_reader::note_progress();
            let is_truncated = segment.summary().end_offset < write.offsets.end;
            if is_truncated || !is_read || record::crc32c(&bytes) != write.crc {
                missing.push(write);
                continue;
            }

            let mut state = log.state();
            if !state.is_unchanged_since(rewrites) || !state.files().holds(segment) {
                return Err(LOG_CHANGED);
            }
            let mut position = write.position;
            for batch in Batches::new(&bytes).map_while(Result::ok) {
                let start = batch.base_offset().max(state.ends().log_start);
                if start < batch.next_offset() {
                    state.epochs.insert(batch.partition_leader_epoch(), start);
                }
                segment.note_late(&BatchPosition::of(&batch, position));
                position += batch.size_bytes() as u32;
            }
        }
        Ok(missing)
    }
}
