//! Tells a segment's own file from that of another log. All partitions have files of the same names, and a batch does not
//! say to which it belongs. So the summary records the CRC of the first data batch. A transaction marker would not do,
//! since it is the same in all partitions of its transaction.
use std::io;
use std::ops::ControlFlow;

use env::File;
use record::{BatchHeader, BatchView, HEADER_BYTES};

use super::scan::ScanBuffer;
use super::{Access, BatchPosition, Fault, FilePosition, Segment, SegmentError, SegmentSummary};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum FileIdentity {
    /// Earlier builds record none, and then the first timestamp has to do.
    Unknown,
    /// The segment has no data batch yet.
    Pending,
    Crc(u32),
}

/// The batch that identifies a file begins below this position. If none of them has data, it is the last one.
pub(crate) const IDENTITY_BYTES: u32 = 4096;

impl FileIdentity {
    /// Returns `None` if a later batch has to identify the file.
    pub(crate) fn of(batch: &BatchPosition) -> Option<Self> {
        (batch.has_data || batch.end().position >= IDENTITY_BYTES).then_some(if matches!(batch.crc, 0 | u32::MAX) {
            Self::Unknown
        } else {
            Self::Crc(batch.crc)
        })
    }

    pub(crate) fn encode(self) -> u32 {
        match self {
            Self::Unknown => 0,
            Self::Pending => u32::MAX,
            Self::Crc(crc) => crc,
        }
    }

    pub(crate) fn decode(code: u32) -> Self {
        match code {
            0 => Self::Unknown,
            u32::MAX => Self::Pending,
            crc => Self::Crc(crc),
        }
    }
}

impl SegmentSummary {
    /// Whether the file with this batch is the segment's own, or `None` if that depends on its next batch.
    fn owns(&self, batch: &BatchPosition) -> Option<bool> {
        match self.identity {
            FileIdentity::Unknown => {
                Some(self.first_timestamp.is_none() || self.first_timestamp == batch.max_timestamp)
            }
            FileIdentity::Crc(crc) if crc == batch.crc => Some(true),
            FileIdentity::Pending if batch.position >= self.size_bytes => Some(true),
            FileIdentity::Pending if batch.position == 0 && self.first_timestamp != batch.max_timestamp => Some(false),
            FileIdentity::Pending | FileIdentity::Crc(_) => FileIdentity::of(batch).map(|_| false),
        }
    }

    /// Like [`Self::owns`] for the unverified headers in the first `bytes` of a file.
    pub(crate) fn owns_start(&self, bytes: &[u8]) -> Option<bool> {
        let mut position = 0;
        loop {
            let batch = BatchPosition::of_header(&BatchHeader::parse(bytes.get(position as usize..)?).ok()?, position);
            if let Some(is_own) = self.owns(&batch) {
                return Some(is_own);
            }
            position = batch.end().position;
        }
    }
}

impl Segment {
    /// Whether the file begins with intact batches that could be the segment's, but are not the recorded ones.
    pub(super) fn is_other_file(&self, buffer: &mut ScanBuffer<'_>) -> io::Result<bool> {
        let summary = self.summary();
        let is_intact = |batch: &BatchView<'_>| {
            (summary.base_offset..summary.end_offset).contains(&batch.base_offset()) && batch.crc_is_valid()
        };

        let mut compare = || {
            let mut position = 0;
            loop {
                let batch = BatchPosition::of_header(&buffer.header_at(position)?, position);
                let is_own = summary.owns(&batch);
                if is_own == Some(true) || !is_intact(&buffer.batch_at(position)?) {
                    return Ok(false);
                }
                if is_own == Some(false) {
                    return Ok(true);
                }
                position = batch.end().position;
            }
        };
        compare().or_else(|fault| if let Fault::Io(error) = fault { Err(error) } else { Ok(false) })
    }

    /// Whether the file at the segment's path is such a file (blocking).
    pub(crate) fn has_other_first_batch(&self) -> bool {
        self.open_uncached().is_ok_and(|file| self.begins_with_other_batch(&file))
    }

    /// Like [`Self::has_other_first_batch`], but also if that batch is damaged.
    pub(crate) fn has_other_first_header(&self) -> bool {
        let mut bytes = [0; IDENTITY_BYTES as usize + HEADER_BYTES];
        let read = self.open_uncached().ok().and_then(|file| file.read_at(&mut bytes, 0).ok()).unwrap_or(0);

        let summary = self.summary();
        read >= HEADER_BYTES && !summary.owns_start(&bytes[..read]).unwrap_or(summary.identity == FileIdentity::Pending)
    }

    /// The identity of the file's first `size_bytes`, for a truncation (blocking).
    pub(super) fn identity_within(&self, size_bytes: u32) -> FileIdentity {
        let identity = self.summary().identity;
        if size_bytes >= IDENTITY_BYTES || !matches!(identity, FileIdentity::Crc(_)) {
            return identity;
        }

        let mut has_data = false;
        let start = FilePosition { position: 0, offset: self.base_offset };
        let scanned = self.scan(start, size_bytes, &mut |_, batch| {
            has_data |= batch.has_data;
            ControlFlow::Continue(())
        });
        match scanned.map(|scanned| scanned.stop.map(|stop| stop.fault)) {
            _ if has_data => identity,
            Ok(None) => FileIdentity::Pending,
            Ok(Some(Fault::OtherFile)) => identity,
            Ok(Some(_)) | Err(_) => FileIdentity::Unknown,
        }
    }

    /// Whether the file is open, as for appends, and neither a read nor a scan has looked at its first batch.
    pub(crate) fn has_unidentified_file(&self) -> bool {
        let state = self.state.lock();
        state.log.is_some() && !state.is_file_identified && state.damage.is_empty()
    }

    /// Fails if `file` belongs to another log. Returns false if the check would block and may not. Beyond `written` the file
    /// may have an unacknowledged batch from before a crash.
    ///
    /// The disk is read once after the file was opened. Later calls look only in the page cache, where the content is if
    /// another program has just overwritten the file.
    pub(super) fn check_identity(
        &self,
        file: &dyn File,
        written: FilePosition,
        access: Access,
    ) -> Result<bool, SegmentError> {
        let state = self.state.lock();
        if state.damage.first().is_some_and(|damage| damage.positions.start == 0) {
            return Ok(true);
        }
        let summary = state.summary;
        let is_identified = state.is_file_identified;
        drop(state);

        let header_access = if is_identified { Access::Cached } else { access };
        let compare = |bytes: &mut [u8]| {
            header_access.read_at(file, bytes, 0).map(|read| read.map(|read| summary.owns_start(&bytes[..read])))
        };
        let compared = match compare(&mut [0; HEADER_BYTES]) {
            Ok(Some(None)) => {
                compare(&mut vec![0; (IDENTITY_BYTES as usize + HEADER_BYTES).min(written.position as usize)])
            }
            compared => compared,
        };
        let is_suspect = match compared {
            Ok(Some(is_own)) => is_own == Some(false),
            Ok(None) => return Ok(is_identified),
            // Damage at the start of the file is no reason to refuse the other batches.
            Err(_) => false,
        };

        if is_suspect && access == Access::Cached {
            return Ok(false);
        }
        if is_suspect && self.begins_with_other_batch(file) {
            return Err(self.error_at(0, Fault::OtherFile));
        }
        if !is_identified {
            self.state.lock().is_file_identified = true;
        }
        Ok(true)
    }

    /// Returns whether the file may be the segment's own (blocking), and remembers that.
    pub(crate) fn identify_file(&self) -> bool {
        let is_own = !self.has_other_first_batch();
        self.state.lock().is_file_identified = is_own;
        is_own
    }

    fn begins_with_other_batch(&self, file: &dyn File) -> bool {
        // The other file's first batch may be longer than this whole segment.
        let size_bytes = file.len().map_or(0, |len| len.min(i32::MAX as u64) as u32);
        let mut buffer = ScanBuffer::new(file, size_bytes);
        buffer.read_ahead_bytes = 0;
        self.is_other_file(&mut buffer).unwrap_or(false)
    }
}
