//! Reads a log file through, batch by batch, and checks everything: for recovery, and for whoever rebuilds what is
//! derived from the log. Says where the file stops being a log, and why; decides nothing about what is behind.

use std::ops::ControlFlow;

use env::File;
use record::{BatchHeader, BatchView, HEADER_BYTES, Offset, Timestamp};

use super::error::Fault;
use super::header_scan::{HeaderStep, REBUILD_STEP_BYTES};
use super::{Access, BatchPosition, FilePosition, Segment, SegmentError, SegmentSummary};

/// What a scan has come to.
#[derive(Debug)]
pub struct ScanResult {
    /// The end of the last batch that was visited.
    pub end: FilePosition,
    /// `None` if the scan came to its limit, or the visitor ended it.
    pub stop: Option<ScanStop>,
}

/// Why the next batch is not sound.
#[derive(Debug)]
pub struct ScanStop {
    pub fault: Fault,
}

/// How much is read at once. A larger batch is read alone.
const STEP_BYTES: usize = 1 << 20;

/// The part of the file that is in memory.
pub(super) struct ScanBuffer<'a> {
    file: &'a dyn File,
    limit: u32,
    bytes: Vec<u8>,
    start: u32,
}

impl Segment {
    /// Visits all batches from `from` on up to the position `up_to`, each whole, with its checksum right and its
    /// offsets behind those of the one before.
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

    /// As [`Self::scan`], in a file that somebody else has opened.
    pub(crate) fn scan_file(
        &self,
        file: &dyn File,
        from: FilePosition,
        up_to: u32,
        visit: &mut dyn FnMut(&BatchView<'_>, BatchPosition) -> ControlFlow<()>,
    ) -> Result<ScanResult, SegmentError> {
        let mut end = from;
        let mut buffer = ScanBuffer::new(file, up_to);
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

    /// What the first `size_bytes` of the file hold, from the headers alone.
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

    /// Adds what the file holds from the end of the summary up to `position`, from the headers alone.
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
                HeaderStep::Batch(place) => summary.add(&place),
                HeaderStep::End | HeaderStep::Cold => return Ok(()),
                HeaderStep::Fault(fault) => return Err(self.error_at(position, fault)),
            }
        }
    }
}

/// Checks that the next batch of a log, on the disk or sent by a leader, is sound, and that its offsets follow.
/// Compaction leaves gaps before a batch and in it, and never removes its last offset.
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

impl<'a> ScanBuffer<'a> {
    pub fn new(file: &'a dyn File, limit: u32) -> ScanBuffer<'a> {
        ScanBuffer { file, limit, bytes: Vec::new(), start: 0 }
    }

    pub fn batch_at(&mut self, position: u32) -> Result<BatchView<'_>, Fault> {
        self.fill(position, HEADER_BYTES)?;
        let size = BatchHeader::parse(self.from(position))?.size_bytes();
        // A size beyond the limit leaves the batch cut off, and allocates nothing.
        self.fill(position, size)?;
        Ok(BatchView::parse(self.from(position))?)
    }

    pub fn from(&self, position: u32) -> &[u8] {
        &self.bytes[(position - self.start) as usize..]
    }

    /// Sees to it that `wanted` bytes from `position` on are here, as far as the file has them below the limit.
    pub fn fill(&mut self, position: u32, wanted: usize) -> Result<(), Fault> {
        let left = (self.limit - position) as usize;
        let end = self.start as usize + self.bytes.len();
        if self.start <= position && position as usize + wanted.min(left) <= end {
            return Ok(());
        }
        self.bytes.resize(wanted.max(STEP_BYTES).min(left), 0);
        self.start = position;
        let read = self.file.read_at(&mut self.bytes, position.into())?;
        self.bytes.truncate(read);
        Ok(())
    }
}
