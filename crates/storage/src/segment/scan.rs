//! Reads a segment file sequentially and validates every batch, for recovery, compaction and rebuilding producer state.
//! A scan reports where and why the valid data ends; the caller decides what to do about it.

use std::ops::{ControlFlow, Range};

use crc_fast::{CrcAlgorithm, Digest};
use env::File;
use record::{BatchError, BatchHeader, BatchView, HEADER_BYTES, Offset, Timestamp};

use super::error::Fault;
use super::header_scan::{HeaderStep, REBUILD_STEP_BYTES};
use super::{Access, BatchPosition, FilePosition, Segment, SegmentError, SegmentSummary};

#[derive(Debug)]
pub struct ScanResult {
    /// The end of the last batch that was visited.
    pub end: FilePosition,
    /// Why the scan stopped early, or `None` if it reached its limit or the visitor ended it.
    pub stop: Option<ScanStop>,
}

/// Why the batch at which a scan stopped is invalid.
#[derive(Debug)]
pub struct ScanStop {
    pub fault: Fault,
}

/// How many bytes are read at once, unless a single batch is larger.
pub(crate) const STEP_BYTES: usize = 1 << 20;
/// A batch that claims to be larger is buffered only once its checksum has confirmed that. A flipped bit in its length
/// could otherwise make a scan allocate as much as the segment has.
const UNCONFIRMED_BYTES_MAX: usize = 16 << 20;
/// The position of the checksum in a batch. It covers all that follows it.
const CRC_FIELD: Range<usize> = 17..21;

/// A read buffer over a part of a segment file.
pub(super) struct ScanBuffer<'a> {
    file: &'a dyn File,
    limit: u32,
    bytes: Vec<u8>,
    start: u32,
    /// A read fills the buffer to at least this size.
    pub read_ahead_bytes: usize,
}

impl Segment {
    /// Visits each batch from `from` up to byte position `up_to`, after checking its CRC and that its offsets increase.
    pub fn scan(
        &self,
        from: FilePosition,
        up_to: u32,
        visit: &mut dyn FnMut(&BatchView<'_>, BatchPosition) -> ControlFlow<()>,
    ) -> Result<ScanResult, SegmentError> {
        if from.position >= up_to {
            return Ok(ScanResult { end: from, stop: None });
        }
        self.scan_file(&*self.file()?, from, up_to, visit)
    }

    /// Like [`Self::scan`], but on a file that the caller has opened.
    pub(crate) fn scan_file(
        &self,
        file: &dyn File,
        from: FilePosition,
        up_to: u32,
        visit: &mut dyn FnMut(&BatchView<'_>, BatchPosition) -> ControlFlow<()>,
    ) -> Result<ScanResult, SegmentError> {
        let mut end = from;
        let mut buffer = ScanBuffer::new(file, up_to);
        if from.position == 0 && self.is_other_file(&mut buffer).map_err(|error| self.error_at(0, error))? {
            return Ok(ScanResult { end, stop: Some(ScanStop { fault: Fault::OtherFile }) });
        }

        while end.position < up_to {
            let batch = match buffer.batch_at(end.position) {
                Ok(batch) => batch,
                Err(Fault::Io(error)) => return Err(self.error_at(end.position, error)),
                Err(fault) => return Ok(ScanResult { end, stop: Some(ScanStop { fault }) }),
            };
            if let Err(fault) = check_next(&batch, end.offset) {
                return Ok(ScanResult { end, stop: Some(ScanStop { fault }) });
            }
            let place = BatchPosition::of(&batch, end.position);
            end = place.end();
            if visit(&batch, place).is_break() {
                break;
            }
        }
        Ok(ScanResult { end, stop: None })
    }

    /// Computes the summary of the first `size_bytes` of the file, reading only batch headers.
    pub(crate) fn summary_of(
        &self,
        file: &dyn File,
        size_bytes: u32,
        created: Timestamp,
    ) -> Result<SegmentSummary, SegmentError> {
        let mut summary = self.empty_summary(created);
        self.add_to(&mut summary, file, size_bytes)?;
        Ok(summary)
    }

    /// Extends the summary with the batches from its end up to `position`, reading only their headers.
    pub(super) fn add_to(
        &self,
        summary: &mut SegmentSummary,
        file: &dyn File,
        position: u32,
    ) -> Result<(), SegmentError> {
        let mut headers = self.scan_headers(file, Access::Blocking, summary.size_bytes, position, REBUILD_STEP_BYTES);
        loop {
            let position = headers.position();
            match headers.next() {
                // The scan has skipped damage that another thread has just found.
                HeaderStep::Batch(BatchPosition { position: found, base_offset: base, last_offset: last, .. })
                    if found != position =>
                {
                    return Err(
                        self.error_at(position, Fault::Offsets { expected_min: summary.end_offset, base, last })
                    );
                }
                HeaderStep::Batch(place) => summary.add(&place),
                HeaderStep::End | HeaderStep::Cold => return Ok(()),
                HeaderStep::Fault(fault) => return Err(self.error_at(position, fault)),
            }
        }
    }
}

/// Checks a batch's CRC, and that it begins at or after `expected_min`. Gaps are allowed, since compaction leaves them.
pub(crate) fn check_next(batch: &BatchView<'_>, expected_min: Offset) -> Result<(), Fault> {
    let (stored, computed) = (batch.crc(), batch.computed_crc());
    if stored != computed {
        return Err(Fault::Crc { stored, computed });
    }
    let (base, last) = (batch.base_offset(), batch.last_offset());
    if base < expected_min || last < base {
        return Err(Fault::Offsets { expected_min, base, last });
    }
    Ok(())
}

/// Whether a batch with a valid CRC begins at this position.
pub(crate) fn has_intact_batch(file: &dyn File, position: u64) -> bool {
    let size_bytes = file.len().unwrap_or(0).min(i32::MAX as u64);
    position < size_bytes
        && ScanBuffer::new(file, size_bytes as u32).batch_at(position as u32).is_ok_and(|batch| batch.crc_is_valid())
}

impl<'a> ScanBuffer<'a> {
    pub fn new(file: &'a dyn File, limit: u32) -> ScanBuffer<'a> {
        ScanBuffer { file, limit, bytes: Vec::new(), start: 0, read_ahead_bytes: STEP_BYTES }
    }

    pub fn batch_at(&mut self, position: u32) -> Result<BatchView<'_>, Fault> {
        self.fill(position, HEADER_BYTES)?;
        let size = BatchHeader::parse(self.from(position))?.size_bytes();
        if size > UNCONFIRMED_BYTES_MAX {
            self.confirm_size(position, size)?;
        }
        // A size beyond the limit makes the batch fail to parse.
        self.fill(position, size)?;
        Ok(BatchView::parse(self.from(position))?)
    }

    /// Checks the checksum of the batch whose header is buffered, with one step of it in memory at a time.
    fn confirm_size(&mut self, position: u32, size_bytes: usize) -> Result<(), Fault> {
        let left = (self.limit - position) as usize;
        if size_bytes > left {
            return Err(BatchError::Truncated { have: left, needed: size_bytes }.into());
        }

        let stored = u32::from_be_bytes(self.from(position)[CRC_FIELD].try_into().expect("the field has four bytes"));
        let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
        for done in (CRC_FIELD.end..size_bytes).step_by(STEP_BYTES) {
            let wanted = STEP_BYTES.min(size_bytes - done);
            self.fill(position + done as u32, wanted)?;
            let part = self.from(position + done as u32);
            digest.update(
                part.get(..wanted).ok_or(BatchError::Truncated { have: done + part.len(), needed: size_bytes })?,
            );
        }

        let computed = digest.finalize() as u32;
        if stored == computed { Ok(()) } else { Err(Fault::Crc { stored, computed }) }
    }

    pub fn from(&self, position: u32) -> &[u8] {
        &self.bytes[(position - self.start) as usize..]
    }

    /// Ensures that `wanted` bytes from `position` on are buffered, as far as the file has them below the limit.
    pub fn fill(&mut self, position: u32, wanted: usize) -> Result<(), Fault> {
        let left = (self.limit - position) as usize;
        let end = self.start as usize + self.bytes.len();
        if self.start <= position && position as usize + wanted.min(left) <= end {
            return Ok(());
        }

        // What the buffer has from `position` on is not read again.
        let kept = if self.start <= position { end.saturating_sub(position as usize) } else { 0 };
        let dropped = self.bytes.len() - kept;
        self.bytes.copy_within(dropped.., 0);
        self.bytes.resize(wanted.max(self.read_ahead_bytes).min(left), 0);
        self.start = position;

        let read = self.file.read_at(&mut self.bytes[kept..], u64::from(position) + kept as u64);
        let read = read.inspect_err(|_| self.bytes.truncate(kept))?;
        crate::disk_reader::note_progress();
        self.bytes.truncate(kept + read);
        Ok(())
    }
}
