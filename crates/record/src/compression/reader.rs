//! A streaming reader that decompresses a batch body chunk by chunk, so that the whole body need not be in memory.

use super::codec::{CHUNK_BYTES, DecoderState};
use super::{Compression, CompressionError, Decompressor, RETAINED_BYTES_MAX};
use crate::batch::BatchView;

pub struct BodyReader<'a> {
    decompressor: &'a mut Decompressor,
    source: DecoderState<'a>,
    /// Whether consumed bytes stay in the buffer.
    keeps_all: bool,
    is_complete: bool,
    // How many bytes of the buffer, or of an uncompressed body, have been consumed.
    taken_bytes: usize,
    left_bytes_max: usize,
    size_bytes_max: usize,
}

impl<'a> BodyReader<'a> {
    /// Reads the body of `batch`, and fails if it exceeds `size_bytes_max`. An uncompressed body is not copied.
    pub fn new(
        decompressor: &'a mut Decompressor,
        batch: &BatchView<'a>,
        size_bytes_max: usize,
        keeps_all: bool,
    ) -> Result<BodyReader<'a>, CompressionError> {
        let compression = batch.compression().map_err(CompressionError::Unknown)?;
        let mut reader = BodyReader::begin(decompressor, compression, batch.body(), size_bytes_max, keeps_all)?;
        reader.is_complete = compression == Compression::None;
        Ok(reader)
    }

    pub(super) fn begin(
        decompressor: &'a mut Decompressor,
        compression: Compression,
        bytes: &'a [u8],
        size_bytes_max: usize,
        keeps_all: bool,
    ) -> Result<BodyReader<'a>, CompressionError> {
        decompressor.buffer.clear();
        decompressor.buffer.shrink_to(RETAINED_BYTES_MAX);
        let source = decompressor.codecs.begin(compression, bytes)?;
        let (left_bytes_max, taken_bytes, is_complete) = (size_bytes_max, 0, false);
        Ok(BodyReader { decompressor, source, keeps_all, is_complete, taken_bytes, left_bytes_max, size_bytes_max })
    }

    /// The decompressed bytes that have not been consumed yet.
    pub fn window(&self) -> &[u8] {
        &self.kept()[self.taken_bytes..]
    }

    /// All buffered bytes. With `keeps_all`, this is everything decompressed so far.
    pub fn kept(&self) -> &[u8] {
        match &self.source {
            DecoderState::None(bytes) if !bytes.is_empty() => bytes,
            _ => &self.decompressor.buffer,
        }
    }

    /// Whether the whole body has been decompressed.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Consumes bytes from the front of the window.
    pub fn take(&mut self, size_bytes: usize) {
        assert!(size_bytes <= self.window().len(), "more is taken than is there");
        self.taken_bytes += size_bytes;
    }

    /// Decompresses the next chunk, which may be empty. Returns the bytes read or written, whichever is more, as a
    /// measure of the work done. Must not be called again after an error.
    pub fn more(&mut self) -> Result<usize, CompressionError> {
        let Decompressor { buffer, codecs } = &mut *self.decompressor;
        if !self.keeps_all {
            buffer.drain(..self.taken_bytes);
            self.taken_bytes = 0;
        }
        let before = buffer.len();
        if self.left_bytes_max <= before {
            // gzip and zstd fill all spare capacity, so a buffer that doubled now would go far beyond the limit.
            buffer.reserve_exact(self.left_bytes_max + CHUNK_BYTES);
        }
        let too_large = CompressionError::TooLarge { size_bytes_max: self.size_bytes_max };
        let chunk = match codecs.more(&mut self.source, self.left_bytes_max, buffer) {
            Err(CompressionError::TooLarge { .. }) => return Err(too_large),
            chunk => chunk?,
        };
        let written_bytes = buffer.len() - before;
        self.left_bytes_max = self.left_bytes_max.checked_sub(written_bytes).ok_or(too_large)?;
        self.is_complete = chunk.is_last;
        Ok(chunk.read_bytes.max(written_bytes))
    }

    /// Abandons the body and returns the decompressor for reuse.
    pub fn into_decompressor(self) -> &'a mut Decompressor {
        self.decompressor
    }
}
