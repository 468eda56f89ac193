//! Tells a segment's own file from that of another log. All partitions have files of the same names, and a batch does not
//! say to which it belongs. So the summary records the CRC of the first batch.
use env::File;
use record::{BatchHeader, BatchView, HEADER_BYTES};

use super::scan::ScanBuffer;
use super::{Access, Fault, Segment, SegmentError, SegmentSummary};

impl SegmentSummary {
    fn may_begin_with(&self, header: &BatchHeader) -> bool {
        match self.first_batch_crc {
            Some(crc) => crc.get() == header.crc(),
            None => self.first_timestamp.is_none() || self.first_timestamp == header.max_timestamp(),
        }
    }
}

impl Segment {
    /// Whether this batch is intact and could be the first one, but is not the recorded one.
    pub(crate) fn is_other_first_batch(&self, first: &BatchView<'_>) -> bool {
        let summary = self.summary();
        !summary.may_begin_with(&BatchHeader::of(first))
            && (summary.base_offset..summary.end_offset).contains(&first.base_offset())
            && first.crc_is_valid()
    }

    /// Whether the file at the segment's path begins with such a batch (blocking).
    pub(crate) fn has_other_first_batch(&self) -> bool {
        self.open_uncached().is_ok_and(|file| self.begins_with_other_batch(&file))
    }

    /// Like [`Self::has_other_first_batch`], but also if that batch is damaged.
    pub(crate) fn has_other_first_header(&self) -> bool {
        let mut bytes = [0; HEADER_BYTES];
        let is_read = self.open_uncached().is_ok_and(|file| matches!(file.read_at(&mut bytes, 0), Ok(HEADER_BYTES)));
        is_read && !BatchHeader::parse(&bytes).is_ok_and(|header| self.summary().may_begin_with(&header))
    }

    /// Whether the file is open, as for appends, and neither a read nor a scan has looked at its first batch.
    pub(crate) fn has_unidentified_file(&self) -> bool {
        let state = self.state.lock();
        state.log.is_some() && !state.is_file_identified && state.damage.is_empty()
    }

    /// Fails if `file` belongs to another log. Returns false if the check would block and may not.
    ///
    /// The disk is read once after the file was opened. Later calls look only in the page cache, where the content is if
    /// another program has just overwritten the file.
    pub(super) fn check_identity(&self, file: &dyn File, access: Access) -> Result<bool, SegmentError> {
        let state = self.state.lock();
        if state.damage.first().is_some_and(|damage| damage.positions.start == 0) {
            return Ok(true);
        }
        let summary = state.summary;
        let is_identified = state.is_file_identified;
        drop(state);

        let mut bytes = [0; HEADER_BYTES];
        let header_access = if is_identified { Access::Cached } else { access };
        let is_suspect = match header_access.read_at(file, &mut bytes, 0) {
            Ok(Some(HEADER_BYTES)) => BatchHeader::parse(&bytes).is_ok_and(|header| !summary.may_begin_with(&header)),
            Ok(None) => return Ok(is_identified),
            // Damage at the start of the file is no reason to refuse the other batches.
            Ok(Some(_)) | Err(_) => false,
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

        buffer.header_at(0).is_ok_and(|header| !self.summary().may_begin_with(&header))
            && buffer.batch_at(0).is_ok_and(|first| self.is_other_first_batch(&first))
    }
}
