//! Reads of whole batches from a log. They return slices of memory or of a file, which are sent without the log's lock.
use std::fmt;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use env::File;
use record::{BatchHeader, Batches, HEADER_BYTES, Offset, TopicPartition};

use super::damaged_offset_ranges::is_damage;
use super::{AppendGate, Log, LogOffsets, LogState};
use crate::leader_epochs::LeaderEpochs;
use crate::segment::{Access, FilePosition, ReadRequest, ReadResult, Segment, SegmentError, fault_of};

/// The result of a read. It is empty at the log end offset, or if no batch lies below the upper bound.
#[derive(Debug)]
pub struct Read {
    pub slices: Vec<Slice>,
    pub size_bytes: usize,
    /// No returned batch extends beyond this offset.
    pub end: Offset,
    pub ends: LogOffsets,
}

#[derive(Clone, Debug)]
pub enum Slice {
    Memory(Bytes),
    File(FileSlice),
}

impl Slice {
    pub fn size_bytes(&self) -> usize {
        match self {
            Slice::Memory(bytes) => bytes.len(),
            Slice::File(slice) => slice.size_bytes,
        }
    }
}

/// A range of whole batches in a segment file.
#[derive(Clone)]
pub struct FileSlice {
    pub file: Arc<dyn File>,
    pub position: u64,
    pub size_bytes: usize,
    /// No batch in the slice extends beyond this offset.
    end: Offset,
    log: Arc<Log>,
    segment: Arc<Segment>,
    /// The requested fetch offset.
    from: Offset,
    /// How far the segment file had been written when the slice was created.
    written: FilePosition,
    /// Whether the batches were just verified, and so are in the page cache and may be sent without another check.
    pub is_checked: bool,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ReadError {
    /// The read needs blocking disk I/O. The caller should retry with `LogDir::read_cold`.
    Cold,
    /// A batch failed its check, but a scan of the segment found no damage.
    Corrupt { name: TopicPartition, position: u64, reason: String },
    /// The log has been deleted.
    Deleted,
    /// The records in this range of offsets are damaged or lost.
    Faulty { name: TopicPartition, range: Range<Offset> },
    /// A segment file could not be read.
    Io(String),
    /// The log directory is offline.
    Offline,
    /// The fetch offset is below the local start or above the log end offset. `log_start` is the start of the
    /// partition, so a fetch offset that only the bucket has is not below it.
    OutOfRange { log_start: Offset, log_end: Offset },
}

impl Log {
    /// Returns up to `bytes_max` of batches, from the one that contains `from`, and none that ends above `up_to`. With
    /// `minimum_one`, the first batch is returned even if it is larger.
    pub fn read(&self, from: Offset, bytes_max: usize, up_to: Offset, minimum_one: bool) -> Result<Read, ReadError> {
        self.read_with(from, bytes_max, up_to, minimum_one, Access::Cached)
    }

    /// Like [`Self::read`], but blocks on the disk if necessary. Must not be called on an async runtime thread.
    pub fn read_blocking(
        &self,
        from: Offset,
        bytes_max: usize,
        up_to: Offset,
        minimum_one: bool,
    ) -> Result<Read, ReadError> {
        self.read_with(from, bytes_max, up_to, minimum_one, Access::Blocking)
    }

    fn read_with(
        &self,
        from: Offset,
        bytes_max: usize,
        up_to: Offset,
        minimum_one: bool,
        access: Access,
    ) -> Result<Read, ReadError> {
        let mut damage_scans = 0;
        let mut bounds = ReadBounds { from, bytes_max, up_to, minimum_one };
        // Segments are read without the lock, since a file does not change below `written`.
        loop {
            let (segment, written, then) = {
                let state = self.state();
                self.check_range(&state, bounds.from)?;
                bounds.up_to = up_to.min(state.undamaged_end(bounds.from));
                let ends = state.ends().public();
                let mut read = Read { slices: Vec::new(), size_bytes: 0, end: bounds.from, ends };
                if bounds.from >= bounds.up_to {
                    return Ok(read);
                }
                if bounds.from >= state.ends().written.offset {
                    bounds.take_tail(&state, &mut read);
                    return Ok(read);
                }
                let index = state.files().index_of(bounds.from);
                let segment = state.files().segments[index].clone();
                let written = state.written_of(&segment);
                let next = state.files().segments.get(index + 1).map(|next| next.base_offset());
                (segment, written, next.unwrap_or(Offset(i64::MAX)).min(state.ends().written.offset))
            };
            let read = || self.read_segment(&segment, written, &bounds, access);
            let found = match (read(), access) {
                // Compaction or retention removed the segment during the read.
                (Err(_), _) if !self.state().files().holds(&segment) => continue,
                // The damaged offsets are now marked, so the next iteration fails for them or reads around them.
                (Err(error), Access::Blocking)
                    if is_damage(&error) && damage_scans < DAMAGE_SCANS_MAX && self.scan_for_damage(&segment)? =>
                {
                    damage_scans += 1;
                    continue;
                }
                // Locating the damage needs disk I/O, so the caller must retry with a blocking read.
                (Err(error), Access::Cached) if is_damage(&error) => SegmentRead::Cold,
                (Err(error), _) => {
                    if let Some(error) = error.io() {
                        self.note_read_failure(bounds.from, bounds.bytes_max, error);
                    }
                    return Err(error.into());
                }
                (Ok(found), _) => found,
            };
            match found {
                // As in Kafka, a read returns data from only one segment. The next fetch gets the rest.
                SegmentRead::Found(slice) => {
                    let (size_bytes, end) = (slice.size_bytes, slice.end.min(bounds.up_to));
                    return Ok(Read { size_bytes, slices: vec![Slice::File(slice)], end, ends: self.ends() });
                }
                SegmentRead::TooLarge => {
                    return Ok(Read { slices: Vec::new(), size_bytes: 0, end: bounds.from, ends: self.ends() });
                }
                SegmentRead::Cold => return Err(ReadError::Cold),
                SegmentRead::Beyond => {}
            }
            if then <= bounds.from {
                return Err(ReadError::Io(format!("{}: offset {} is in no segment", self.name(), bounds.from)));
            }
            bounds.from = then;
        }
    }

    fn read_segment(
        &self,
        segment: &Arc<Segment>,
        written: FilePosition,
        bounds: &ReadBounds,
        access: Access,
    ) -> Result<SegmentRead, SegmentError> {
        let request = ReadRequest {
            from: bounds.from,
            up_to: bounds.up_to,
            bytes_max: bounds.bytes_max.min(u32::MAX as usize) as u32,
            at_least_one: bounds.minimum_one,
            written,
        };
        match segment.read(&request, access)? {
            ReadResult::At(range) => Ok(SegmentRead::Found(FileSlice {
                file: range.file,
                position: u64::from(range.position),
                size_bytes: range.size_bytes as usize,
                end: range.end,
                log: self.me.upgrade().expect("the log is alive"),
                segment: segment.clone(),
                from: bounds.from,
                written,
                is_checked: false,
            })),
            ReadResult::End => Ok(SegmentRead::Beyond),
            ReadResult::TooLarge => Ok(SegmentRead::TooLarge),
            ReadResult::Cold => Ok(SegmentRead::Cold),
        }
    }
}

/// How many times one read scans for damage before it gives up.
const DAMAGE_SCANS_MAX: u32 = 3;

enum SegmentRead {
    /// The requested offset is after the last batch in this segment file.
    Beyond,
    /// The read needs blocking disk I/O.
    Cold,
    Found(FileSlice),
    TooLarge,
}

#[derive(Clone, Copy)]
struct ReadBounds {
    from: Offset,
    bytes_max: usize,
    up_to: Offset,
    minimum_one: bool,
}

impl ReadBounds {
    fn taken(&mut self, size_bytes: usize) {
        self.bytes_max = self.bytes_max.saturating_sub(size_bytes);
        self.minimum_one = false;
    }

    fn take_tail(&mut self, state: &LogState, read: &mut Read) {
        let ReadBounds { from, up_to, .. } = *self;
        for batch in state.tail().from(from).take_while(|batch| batch.next <= up_to) {
            if batch.bytes.len() > self.bytes_max && !self.minimum_one {
                break;
            }
            self.taken(batch.bytes.len());
            read.size_bytes += batch.bytes.len();
            read.end = batch.next;
            read.slices.push(Slice::Memory(batch.bytes.clone()));
        }
    }
}

impl Log {
    fn check_range(&self, state: &LogState, from: Offset) -> Result<(), ReadError> {
        let LogOffsets { tiered_start, log_start, log_end, .. } = state.ends().public();
        match state.gate() {
            AppendGate::Deleted => Err(ReadError::Deleted),
            _ if from < log_start || from > log_end => Err(ReadError::OutOfRange { log_start: tiered_start, log_end }),
            _ => match state.faulty_at(from) {
                Some(range) => Err(ReadError::Faulty { name: self.name().clone(), range: range.clone() }),
                None => Ok(()),
            },
        }
    }
}

/// The distance between probes that test whether a file range is in the page cache.
const PROBE_BYTES: usize = 256 << 10;
/// A read from the disk copies this much at a time.
const READ_STEP_BYTES: usize = 256 << 10;

impl FileSlice {
    fn positions(&self) -> Range<u32> {
        let position = self.position as u32;
        position..position + self.size_bytes as u32
    }

    /// Whether the slice may be sent with `sendfile`: its batches have been verified, and probes find them in the page
    /// cache. The probes may miss a range whose eviction has just begun.
    pub fn may_be_sent(&self) -> bool {
        if !self.segment.verified().covers(&self.positions()) {
            return false;
        }
        let last = self.size_bytes.saturating_sub(1);
        let places = (0..last).step_by(PROBE_BYTES).chain([last]);
        let is_cached = places.into_iter().all(|place| {
            let mut byte = [0];
            matches!(self.file.read_cached_at(&mut byte, self.position + place as u64), Ok(Some(1)))
        });
        if !is_cached {
            self.segment.verified().forget(self.positions());
        }
        is_cached
    }

    /// Reads the slice from the page cache. Returns `None` if it is not fully cached or a batch is invalid.
    pub fn read_cached(&self) -> io::Result<Option<Bytes>> {
        let mut bytes = vec![0; self.size_bytes + self.next_header_bytes()];
        let read = self.file.read_cached_at(&mut bytes, self.position)?;
        if read != Some(bytes.len()) || self.check(&bytes, &self.log.epochs()).is_err() {
            return Ok(None);
        }
        bytes.truncate(self.size_bytes);
        Ok(Some(bytes.into()))
    }

    /// Reads and verifies the slice (blocking). Returns the batches before any damage, or an error if there are none.
    pub fn read_checked(&self) -> Result<Bytes, ReadError> {
        let epochs = self.log.epochs();
        let mut bytes = vec![0; self.size_bytes + self.next_header_bytes()];
        let read = self.read_in_steps(&mut bytes).map_err(|error| {
            self.segment.verified().forget(self.positions());
            self.log.note_read_failure(self.from, self.size_bytes, &error);
            ReadError::Io(error.to_string())
        })?;
        bytes.truncate(read);
        let Err((valid_bytes, reason)) = self.check(&bytes, &epochs) else {
            self.segment.verified().add(self.positions());
            bytes.truncate(self.size_bytes);
            return Ok(bytes.into());
        };
        self.segment.verified().forget(self.positions());
        self.log.scan_for_damage(&self.segment)?;
        let positions = self.positions();
        let damage = self.segment.damage();
        let hit = damage
            .iter()
            .find(|damage| damage.positions.end > positions.start && damage.positions.start < positions.end);
        let valid_bytes = match hit {
            Some(damage) => damage.positions.start.saturating_sub(positions.start) as usize,
            // The slice itself is valid. Only the batch after it can be damaged.
            None if self.check_batches(&bytes, &epochs).is_ok() => self.size_bytes,
            None => valid_bytes,
        };
        if valid_bytes == 0 {
            return Err(match hit {
                Some(damage) if damage.offsets.contains(&self.from) => {
                    ReadError::Faulty { name: self.log.name().clone(), range: damage.offsets.clone() }
                }
                // The requested offset is outside the damaged range, so a retry will skip the damage.
                Some(_) => ReadError::Cold,
                None => ReadError::Corrupt { name: self.log.name().clone(), position: self.position, reason },
            });
        }
        bytes.truncate(valid_bytes);
        Ok(bytes.into())
    }

    /// Fills `bytes` up to the end of the file, and lets waiting threads have the core between the steps.
    fn read_in_steps(&self, bytes: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        for step in bytes.chunks_mut(READ_STEP_BYTES) {
            if filled > 0 {
                crate::disk_reader::yield_core(&self.log.shared.env);
            }

            let read = self.file.read_at(step, self.position + filled as u64)?;
            crate::disk_reader::note_progress();
            filled += read;
            if read < step.len() {
                break;
            }
        }
        Ok(filled)
    }

    /// Verifies the slice (blocking) and returns it as a file slice. If a batch is damaged, returns the valid batches
    /// before it in memory instead.
    pub(crate) fn checked(mut self) -> Result<Slice, ReadError> {
        let read = self.read_checked()?;
        self.is_checked = read.len() == self.size_bytes;
        Ok(if self.is_checked { Slice::File(self) } else { Slice::Memory(read) })
    }

    /// How many header bytes of the following batch to read. Its base offset confirms the offsets of the last batch.
    fn next_header_bytes(&self) -> usize {
        let left = u64::from(self.written.position).saturating_sub(self.position + self.size_bytes as u64);
        HEADER_BYTES.min(left as usize)
    }

    /// Verifies the batches, and that the following batch continues them. An error has the valid length and the reason.
    fn check(&self, bytes: &[u8], epochs: &LeaderEpochs) -> Result<(), (usize, String)> {
        let (last, expected) = self.check_batches(bytes, epochs)?;
        if self.next_header_bytes() == 0 {
            return Ok(());
        }
        match BatchHeader::parse(&bytes[self.size_bytes..]) {
            Ok(next) if next.base_offset() >= expected => Ok(()),
            Ok(next) => Err((last, format!("offset {} comes after {}", next.base_offset(), expected - 1))),
            Err(error) => Err((last, error.to_string())),
        }
    }

    /// Verifies only the slice's own batches. Returns the position of the last batch and its end offset.
    fn check_batches(&self, bytes: &[u8], epochs: &LeaderEpochs) -> Result<(usize, Offset), (usize, String)> {
        let range = &bytes[..self.size_bytes.min(bytes.len())];
        let mut batches = Batches::new(range);
        let mut last = 0;
        let mut expected = self.segment.base_offset();
        loop {
            let at = batches.position();
            match batches.next() {
                None if at < self.size_bytes => return Err((at, "the file ends early".to_owned())),
                None => return Ok((last, expected)),
                Some(Err(error)) => return Err((at, error.to_string())),
                Some(Ok(batch)) => {
                    if let Some(fault) = fault_of(&batch, expected, self.written.offset, epochs) {
                        return Err((at, fault.to_string()));
                    }
                    (last, expected) = (at, batch.next_offset());
                }
            }
        }
    }
}

impl fmt::Debug for FileSlice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let range = self.position..self.position + self.size_bytes as u64;
        write!(f, "FileSlice({}, {range:?})", self.log.name())
    }
}

impl From<SegmentError> for ReadError {
    fn from(error: SegmentError) -> Self {
        ReadError::Io(error.to_string())
    }
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ReadError::Cold => f.write_str("the read would block on the disk"),
            ReadError::Corrupt { name, position, reason } => {
                write!(f, "{name}: damaged batch at byte {position} of a segment: {reason}")
            }
            ReadError::Deleted => f.write_str("the log is deleted"),
            ReadError::Faulty { name, range } => {
                write!(f, "{name}: offsets {} to {} are damaged", range.start, range.end)
            }
            ReadError::Io(error) => write!(f, "cannot read a segment: {error}"),
            ReadError::Offline => f.write_str("the log directory is offline"),
            ReadError::OutOfRange { log_start, log_end } => {
                write!(f, "the log holds offsets from {log_start} to {log_end}")
            }
        }
    }
}

impl std::error::Error for ReadError {}
