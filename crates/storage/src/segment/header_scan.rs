//! Scans the batch headers of a segment file without reading the bodies. Known damage is skipped, and a batch whose
//! offsets do not follow the previous batch's is reported as a fault.

use std::ops::{ControlFlow, Range};

use env::File;
use record::{BatchError, BatchHeader, HEADER_BYTES, LeaderEpoch, Offset};

use super::damage_scan::Damage;
use super::error::Fault;
use super::{Access, BatchPosition, FilePosition, Segment, SegmentError};

/// An iterator over the batch headers below a limit. It reads ahead, so that small batches share one read.
pub(super) struct HeaderScan<'a> {
    segment: &'a Segment,
    file: &'a dyn File,
    access: Access,
    // The position of the next header.
    position: u32,
    // The lowest offset at which the next batch may begin.
    expected: Offset,
    limit: u32,
    damage: Vec<Damage>,
    // The read buffer. Its first `filled` bytes are the file's content from position `start` on.
    bytes: Vec<u8>,
    filled: usize,
    start: u32,
    step_bytes: usize,
    // The leader epoch of the batch returned last.
    epoch: LeaderEpoch,
}

/// The result of advancing a header scan.
pub(super) enum HeaderStep {
    Batch(BatchPosition),
    Cold,
    End,
    /// The next batch is unparsable, extends beyond the limit, or has offsets that do not follow the previous batch's.
    Fault(Fault),
}

/// The read size for an offset lookup, which needs only a few batch headers.
pub(super) const LOOKUP_STEP_BYTES: usize = 8 << 10;
/// The read size for an index rebuild, which needs all batch headers.
pub(crate) const REBUILD_STEP_BYTES: usize = 256 << 10;

impl Segment {
    /// Starts a header scan at the batch at `position`.
    pub(super) fn scan_headers<'a>(
        &'a self,
        file: &'a dyn File,
        access: Access,
        position: u32,
        limit: u32,
        step_bytes: usize,
    ) -> HeaderScan<'a> {
        assert!(step_bytes >= HEADER_BYTES, "a header is read in one step");
        let damage = self.damage();
        let expected = self.base_offset;
        let (bytes, filled, start, epoch) = (Vec::new(), 0, 0, LeaderEpoch::NONE);
        HeaderScan {
            segment: self,
            file,
            access,
            position,
            expected,
            limit,
            damage,
            bytes,
            filled,
            start,
            step_bytes,
            epoch,
        }
    }

    /// Visits the headers of the batches at these byte positions. Their offsets must fit into the indexes.
    pub(crate) fn visit_headers(
        &self,
        file: &dyn File,
        positions: Range<u32>,
        step_bytes: usize,
        visit: &mut dyn FnMut(&BatchPosition, LeaderEpoch) -> ControlFlow<()>,
    ) -> Result<(), SegmentError> {
        let mut headers = self.scan_headers(file, Access::Blocking, positions.start, positions.end, step_bytes);
        loop {
            let (position, expected_min) = (headers.position, headers.expected);
            match headers.next() {
                HeaderStep::Batch(place) if place.last_offset - self.base_offset > i32::MAX.into() => {
                    let (base, last) = (place.base_offset, place.last_offset);
                    return Err(self.error_at(position, Fault::Offsets { expected_min, base, last }));
                }
                HeaderStep::Batch(place) if visit(&place, headers.epoch).is_continue() => {}
                HeaderStep::Batch(_) | HeaderStep::End | HeaderStep::Cold => return Ok(()),
                HeaderStep::Fault(fault) => return Err(self.error_at(position, fault)),
            }
        }
    }

    /// Visits the header of every batch below `written`, skipping the ranges in `damage`.
    pub(crate) fn each_batch(
        &self,
        file: &dyn File,
        written: FilePosition,
        damage: &[Damage],
        visit: &mut dyn FnMut(&BatchPosition, LeaderEpoch),
    ) {
        let mut headers = self.scan_headers(file, Access::Blocking, 0, written.position, REBUILD_STEP_BYTES);
        headers.damage = damage.to_vec();
        while let HeaderStep::Batch(place) = headers.next() {
            visit(&place, headers.epoch);
        }
    }
}

impl HeaderScan<'_> {
    pub fn position(&self) -> u32 {
        self.position
    }

    pub fn next(&mut self) -> HeaderStep {
        while let Some(damage) = self.damage.iter().find(|damage| damage.positions.contains(&self.position)) {
            self.position = damage.positions.end;
            self.expected = self.expected.max(damage.offsets.end);
        }
        if self.position >= self.limit {
            return HeaderStep::End;
        }
        match self.fill() {
            Ok(true) => {}
            Ok(false) => return HeaderStep::Cold,
            Err(error) => return HeaderStep::Fault(error.into()),
        }
        let at = (self.position - self.start) as usize;
        let header = match BatchHeader::parse(&self.bytes[at..self.filled]) {
            Ok(header) => header,
            Err(error) => return HeaderStep::Fault(error.into()),
        };
        let left = (self.limit - self.position) as usize;
        if header.size_bytes() > left {
            return HeaderStep::Fault(BatchError::Truncated { have: left, needed: header.size_bytes() }.into());
        }
        let place = BatchPosition::of_header(&header, self.position);
        if place.base_offset < self.expected || place.last_offset < place.base_offset {
            let (base, last) = (place.base_offset, place.last_offset);
            return HeaderStep::Fault(Fault::Offsets { expected_min: self.expected, base, last });
        }
        self.epoch = header.partition_leader_epoch();
        (self.position, self.expected) = (place.end().position, place.end().offset);
        HeaderStep::Batch(place)
    }

    /// Buffers the header at `position`, as far as the file has it. Returns false if the read would block.
    fn fill(&mut self) -> std::io::Result<bool> {
        let end = u64::from(self.start) + self.filled as u64;
        if self.position >= self.start && u64::from(self.position) + HEADER_BYTES as u64 <= end {
            return Ok(true);
        }
        let wanted = self.step_bytes.min((self.limit - self.position) as usize);
        if self.bytes.len() < wanted {
            self.bytes = vec![0; wanted];
        }

        self.start = self.position;
        let at = u64::from(self.position);
        let bytes = &mut self.bytes[..wanted];
        let mut read = self.file.read_cached_at(bytes, at)?;
        if read.is_none() && self.access == Access::Blocking {
            self.segment.verified.forget(self.position..self.position.saturating_add(wanted as u32));
            read = self.access.read_at(self.file, bytes, at)?;
        }
        self.filled = read.unwrap_or(0);
        Ok(read.is_some())
    }
}
