//! Scans a segment file for damaged ranges. The whole file is read, since the batch at which a check fails need not be
//! the damaged one. Later reads skip these ranges and serve everything else.

use std::io::ErrorKind;
use std::ops::Range;
use std::sync::Arc;

use env::File;
use record::{BatchHeader, BatchView, HEADER_BYTES, LeaderEpoch, Offset};

use super::error::Fault;
use super::scan::{ScanBuffer, check_next};
use super::{FilePosition, Segment, SegmentError};
use crate::leader_epochs::LeaderEpochs;

/// A damaged byte range of a segment file, from an expected batch start to the next valid batch.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Damage {
    pub positions: Range<u32>,
    /// The offsets of the records that were in the damaged bytes.
    pub offsets: Range<Offset>,
}

/// A damaged range ends where this many valid batches follow in a row. Fewer could be a record's payload.
const CHAIN_BATCHES: usize = 16;
/// The position of the magic byte in a batch header.
const MAGIC_AT: usize = 16;
/// The magic of Kafka's record batches since version 0.11.
const MAGIC: u8 = 2;

impl Segment {
    /// Scans the file without changing any state. Returns each damaged range with its first fault.
    pub(crate) fn find_damage(
        &self,
        file: &dyn File,
        written: FilePosition,
        epochs: &LeaderEpochs,
    ) -> Result<Vec<(Damage, Fault)>, SegmentError> {
        DamageScan { segment: self, file, written, epochs }.run()
    }

    /// Scans the file (blocking), and remembers the damaged ranges so that reads skip them.
    pub fn scan_for_damage(&self, written: FilePosition, epochs: &LeaderEpochs) -> Result<Vec<Damage>, SegmentError> {
        self.scan_file_for_damage(None, written, epochs)
    }

    /// Like [`Self::scan_for_damage`], but through `file`, if the caller has opened one.
    pub(crate) fn scan_file_for_damage(
        &self,
        file: Option<Arc<dyn File>>,
        written: FilePosition,
        epochs: &LeaderEpochs,
    ) -> Result<Vec<Damage>, SegmentError> {
        let truncations = self.state.lock().truncations;
        let all = Damage { positions: 0..written.position, offsets: self.base_offset..written.offset };
        let found = match file.map_or_else(|| self.file(), Ok) {
            Ok(file) => self.find_damage(&*file, written, epochs)?.into_iter().map(|(damage, _)| damage).collect(),
            Err(error) if error.io_kind() == Some(ErrorKind::NotFound) && written.position > 0 => vec![all],
            Err(error) if error.is_missing() => Vec::new(),
            Err(error) => return Err(error),
        };
        if found != self.damage() {
            // The indexes are rebuilt below, since they may stop at the damage or be wrong themselves.
            if self.state.lock().truncations != truncations {
                return Ok(Vec::new()); // The segment was truncated during the scan, so the damage may be gone.
            }
            self.invalidate_indexes(written)?;
            self.state.lock().damage = found.clone();
        }
        Ok(found)
    }

    /// Finds the first intact batch from `from` on, also beyond the segment's end. Returns its start and leader epoch.
    pub(crate) fn first_intact_batch(
        &self,
        from: FilePosition,
    ) -> Result<Option<(FilePosition, LeaderEpoch)>, SegmentError> {
        let file = match self.file() {
            Err(error) if error.is_missing() => return Ok(None),
            file => file?,
        };
        let size_bytes = file.len().map_err(|error| self.error_at(from.position, error))?.min(i32::MAX as u64) as u32;
        if size_bytes <= from.position {
            return Ok(None);
        }

        // The indexes hold no offset beyond this one.
        let written =
            FilePosition { position: size_bytes, offset: Offset(self.base_offset.0.saturating_add(i32::MAX.into())) };
        let scan = DamageScan { segment: self, file: &*file, written, epochs: &LeaderEpochs::default() };
        let mut buffer = ScanBuffer::new(&*file, size_bytes);
        let start = match scan.candidate(&mut buffer, from.position, from.offset, 1)? {
            Some(start) => start,
            None => scan.next_valid(&mut buffer, from)?,
        };
        Ok(buffer.header_at(start.position).ok().map(|header| (start, header.partition_leader_epoch())))
    }

    pub fn damage(&self) -> Vec<Damage> {
        self.state.lock().damage.clone()
    }
}

/// Returns what is wrong with a batch, if anything. The CRC covers neither its base offset nor its leader epoch, so
/// these are checked against the neighbouring batches and the leader epoch cache.
pub(crate) fn fault_of(
    batch: &BatchView<'_>,
    expected_min: Offset,
    end: Offset,
    epochs: &LeaderEpochs,
) -> Option<Fault> {
    if let Err(fault) = check_next(batch, expected_min) {
        return Some(fault);
    }
    let (base, last) = (batch.base_offset(), batch.last_offset());
    if last >= end {
        return Some(Fault::Offsets { expected_min, base, last });
    }
    if crate::is_placeholder(batch) {
        return Some(Fault::Placeholder);
    }
    let found = batch.partition_leader_epoch();
    match epochs.epoch_for(base) {
        Some(expected) if expected != found && found != LeaderEpoch::NONE => Some(Fault::Epoch { expected, found }),
        _ => None,
    }
}

struct DamageScan<'a> {
    segment: &'a Segment,
    file: &'a dyn File,
    written: FilePosition,
    epochs: &'a LeaderEpochs,
}

impl DamageScan<'_> {
    fn run(&self) -> Result<Vec<(Damage, Fault)>, SegmentError> {
        let mut damage = Vec::new();
        let mut buffer = ScanBuffer::new(self.file, self.written.position);
        let mut at = FilePosition { position: 0, offset: self.segment.base_offset };
        while at.position < self.written.position {
            let fault = match self.batch(&mut buffer, at)? {
                Ok(end) => {
                    at = end;
                    continue;
                }
                Err(fault) => fault,
            };
            let next = self.next_valid(&mut buffer, at)?;
            let found = Damage { positions: at.position..next.position, offsets: at.offset..next.offset };
            damage.push((found, fault));
            at = next;
        }
        Ok(damage)
    }

    /// Returns the end of the batch at `at` if it is valid. The inner error says why it is not.
    fn batch(
        &self,
        buffer: &mut ScanBuffer<'_>,
        at: FilePosition,
    ) -> Result<Result<FilePosition, Fault>, SegmentError> {
        let (end, has_gap) = {
            let batch = match buffer.batch_at(at.position) {
                Ok(batch) => batch,
                Err(Fault::Io(error)) => return Err(self.segment.error_at(at.position, error)),
                Err(fault) => return Ok(Err(fault)),
            };
            if let Some(fault) = fault_of(&batch, at.offset, self.written.offset, self.epochs) {
                return Ok(Err(fault));
            }
            let end = FilePosition { position: at.position + batch.size_bytes() as u32, offset: batch.next_offset() };
            (end, batch.base_offset() > at.offset)
        };
        // A gap may come from compaction or from a corrupted base offset. The next batch shows which.
        if has_gap && end.position < self.written.position {
            let next = match buffer.header_at(end.position) {
                Ok(header) => header.base_offset(),
                Err(Fault::Io(error)) => return Err(self.segment.error_at(end.position, error)),
                Err(fault) => return Ok(Err(fault)),
            };
            if next < end.offset {
                return Ok(Err(Fault::Offsets { expected_min: end.offset, base: next, last: next }));
            }
        }
        Ok(Ok(end))
    }

    /// Finds the next valid batch after the damage at `at`.
    fn next_valid(&self, buffer: &mut ScanBuffer<'_>, at: FilePosition) -> Result<FilePosition, SegmentError> {
        let limit = self.written.position;
        // Most likely only the body is damaged, and the header's length still leads to the next batch.
        if let Ok(header) = buffer.header_at(at.position) {
            let next = u64::from(at.position) + header.size_bytes() as u64;
            if next == u64::from(limit) {
                return Ok(self.written);
            }
            if next < u64::from(limit)
                && let Some(found) = self.candidate(buffer, next as u32, at.offset, 1)?
            {
                return Ok(found);
            }
        }
        let mut position = at.position + 1;
        while position as usize + HEADER_BYTES <= limit as usize {
            let window = match buffer.window(position) {
                Ok(window) => window,
                Err(error) => return Err(self.segment.error_at(position, error)),
            };
            if window.len() < HEADER_BYTES {
                break;
            }
            let last = window.len() - HEADER_BYTES;
            match (0..=last).find(|index| window[index + MAGIC_AT] == MAGIC) {
                None => position += last as u32 + 1,
                Some(index) => {
                    position += index as u32;
                    if let Some(found) = self.candidate(buffer, position, at.offset, CHAIN_BATCHES)? {
                        return Ok(found);
                    }
                    position += 1;
                }
            }
        }
        Ok(self.written)
    }

    /// Returns the start of the batch at `position`, if `chain` consecutive batches from there are valid.
    fn candidate(
        &self,
        buffer: &mut ScanBuffer<'_>,
        position: u32,
        expected_min: Offset,
        chain: usize,
    ) -> Result<Option<FilePosition>, SegmentError> {
        let Ok(header) = buffer.header_at(position) else { return Ok(None) };
        let base = header.base_offset();
        if base < expected_min || u64::from(position) + header.size_bytes() as u64 > u64::from(self.written.position) {
            return Ok(None);
        }
        let mut at = FilePosition { position, offset: base };
        for _ in 0..chain {
            match self.batch(buffer, at)? {
                Ok(end) => at = end,
                // Batches that lie exactly between two holes are a write of their own.
                Err(_) if at.position > position && buffer.is_hole(at.position) && buffer.follows_hole(position) => {
                    break;
                }
                Err(_) => return Ok(None),
            }
            if at.position >= self.written.position {
                break;
            }
        }
        Ok(Some(FilePosition { position, offset: base }))
    }
}

impl ScanBuffer<'_> {
    /// Whether the file has zeros here, for the length of the smallest batch.
    fn is_hole(&mut self, position: u32) -> bool {
        self.window(position).is_ok_and(|bytes| bytes.starts_with(&[0; HEADER_BYTES]))
    }

    fn follows_hole(&mut self, position: u32) -> bool {
        position.checked_sub(HEADER_BYTES as u32).is_some_and(|before| self.is_hole(before))
    }

    fn header_at(&mut self, position: u32) -> Result<BatchHeader, Fault> {
        self.fill(position, HEADER_BYTES)?;
        Ok(BatchHeader::parse(self.from(position))?)
    }

    /// Returns the bytes from `position` on, as many as one read yields.
    fn window(&mut self, position: u32) -> std::io::Result<&[u8]> {
        match self.fill(position, HEADER_BYTES) {
            Ok(()) => Ok(self.from(position)),
            Err(Fault::Io(error)) => Err(error),
            Err(_) => Ok(&[]),
        }
    }
}
