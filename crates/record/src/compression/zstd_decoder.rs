//! Decompresses zstd frames chunk by chunk. Each thread keeps one decompression context for the next batch, since a
//! Produce request has a decompressor of its own, and a new context costs more than a small batch.

use std::cell::Cell;

use zstd::zstd_safe::{DCtx, DParameter, InBuffer, OutBuffer, ResetDirective, get_error_name, get_frame_content_size};

use super::codec::{CHUNK_BYTES, Chunk};
use super::{Compression, CompressionError};

#[derive(Default)]
pub(super) struct ZstdDecoder {
    context: Option<Context>,
}

struct Context {
    zstd: DCtx<'static>,
    /// The size of `zstd` before it has allocated a window.
    new_bytes: usize,
}

thread_local! {
    // A context with a window is not kept. It may be large, and would let the next frame refer to bytes beyond the
    // window that it declares, which its consumers could not decompress.
    static SPARE: Cell<Option<Context>> = const { Cell::new(None) };
}

/// The default window limit of a zstd decoder, which Kafka also uses.
const WINDOW_LOG_MAX: u32 = 27;
/// A frame that declares at most this size is decompressed in one step, without a copy through the window. It is
/// the largest size of a block, since in one step the library does not refuse larger ones as consumers do.
const ONE_STEP_BYTES_MAX: usize = 128 << 10;
/// A declared size is not trusted beyond this multiple of the compressed size.
const ONE_STEP_GROWTH_MAX: usize = 32;
/// The position of a frame's header descriptor, and its flag which says that the window is the whole content.
const DESCRIPTOR_AT: usize = 4;
const SINGLE_SEGMENT: u8 = 0x20;

impl ZstdDecoder {
    /// Prepares for another body, whatever has become of the last one.
    pub fn begin(&mut self) -> Result<(), CompressionError> {
        let mut context = match self.context.take().or_else(|| SPARE.take()) {
            Some(context) => context,
            None => Context::new()?,
        };
        context.zstd.reset(ResetDirective::SessionOnly).map_err(corrupt_by_code)?;
        self.context = Some(context);
        Ok(())
    }

    /// Appends the next chunk of the body `bytes` to `out`. `read` counts the bytes that earlier calls have consumed.
    pub fn more(
        &mut self,
        bytes: &[u8],
        read: &mut usize,
        left_bytes_max: usize,
        out: &mut Vec<u8>,
    ) -> Result<Chunk, CompressionError> {
        if bytes.is_empty() {
            return Ok(Chunk { read_bytes: 0, is_last: true }); // As in zstd-jni, an empty body is valid.
        }
        let context = self.context.as_mut().expect("the body was begun");

        let whole_bytes = if *read == 0 { one_step_bytes(bytes, left_bytes_max) } else { None };
        match whole_bytes {
            Some(whole_bytes) => out.reserve_exact(whole_bytes),
            None => out.reserve(CHUNK_BYTES),
        }

        // `OutBuffer` writes into the vector's spare capacity and updates its length.
        let written = out.len();
        let mut input = InBuffer::around(next_input(&bytes[*read..]));
        let mut output = OutBuffer::around_pos(out, written);
        let more = context.zstd.decompress_stream(&mut output, &mut input).map_err(corrupt_by_code)?;

        let read_bytes = input.pos();
        *read += read_bytes;
        let is_last = more == 0 && *read == bytes.len();
        if !is_last && read_bytes == 0 && out.len() == written {
            // The decoder made no progress, so the input is incomplete.
            return Err(corrupt("the frame is truncated"));
        }
        Ok(Chunk { read_bytes, is_last })
    }
}

impl Drop for ZstdDecoder {
    fn drop(&mut self) {
        if let Some(context) = self.context.take().filter(|context| context.zstd.sizeof() == context.new_bytes) {
            // This fails only while the thread ends, and the context is freed then.
            let _ = SPARE.try_with(|spare| spare.set(Some(context)));
        }
    }
}

impl Context {
    fn new() -> Result<Context, CompressionError> {
        let mut zstd = DCtx::try_create().ok_or_else(|| corrupt("zstd could not allocate a decompression context"))?;
        zstd.set_parameter(DParameter::WindowLogMax(WINDOW_LOG_MAX)).map_err(corrupt_by_code)?;
        Ok(Context { new_bytes: zstd.sizeof(), zstd })
    }
}

/// Returns the declared size of the first frame, if the frame is to be decompressed in one step. The library does that
/// whenever the output has room for all of it.
fn one_step_bytes(bytes: &[u8], left_bytes_max: usize) -> Option<usize> {
    if bytes.get(DESCRIPTOR_AT)? & SINGLE_SEGMENT == 0 {
        return None;
    }

    let declared_bytes = usize::try_from(get_frame_content_size(bytes).ok()??).ok()?;
    let bytes_max = ONE_STEP_BYTES_MAX.min(left_bytes_max).min(bytes.len().saturating_mul(ONE_STEP_GROWTH_MAX));
    (1..=bytes_max).contains(&declared_bytes).then_some(declared_bytes)
}

/// Returns only the header of a frame that is too large for one step, which the library would take if the output had room.
/// The header must be whole: the library would take the rest of a split one for the beginning of the frame.
fn next_input(unread: &[u8]) -> &[u8] {
    let is_large = matches!(get_frame_content_size(unread), Ok(Some(bytes)) if bytes > ONE_STEP_BYTES_MAX as u64);
    if !is_large {
        return unread;
    }

    let mut prefixes = (1..unread.len()).map(|end| &unread[..end]);
    prefixes.find(|prefix| get_frame_content_size(prefix).is_ok()).unwrap_or(unread)
}

fn corrupt_by_code(code: usize) -> CompressionError {
    corrupt(get_error_name(code))
}

fn corrupt(reason: &str) -> CompressionError {
    CompressionError::Corrupt { compression: Compression::Zstd, reason: reason.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns records that compress to about a half.
    fn content(size_bytes: usize) -> Vec<u8> {
        let mut state = 7_u32;
        let mut next = || {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (state >> 28) as u8
        };
        (0..size_bytes).map(|_| next()).collect()
    }

    /// Decompresses a body with a new decoder. Returns its content and the number of steps.
    fn decompress(body: &[u8]) -> Result<(Vec<u8>, usize), CompressionError> {
        decompress_into(Vec::new(), body)
    }

    fn decompress_into(mut out: Vec<u8>, body: &[u8]) -> Result<(Vec<u8>, usize), CompressionError> {
        let mut decoder = ZstdDecoder::default();
        decoder.begin()?;
        assert!(!has_spare(), "a decoder takes the thread's context");

        let (mut read, mut steps) = (0, 1);
        while !decoder.more(body, &mut read, usize::MAX, &mut out)?.is_last {
            steps += 1;
        }
        Ok((out, steps))
    }

    fn has_spare() -> bool {
        let spare = SPARE.take();
        let is_there = spare.is_some();
        SPARE.set(spare);
        is_there
    }

    #[test]
    fn a_frame_of_declared_size_takes_one_step_and_leaves_its_context_to_the_next() {
        for size_bytes in [300, 100_000, ONE_STEP_BYTES_MAX] {
            let content = content(size_bytes);
            let body = zstd::bulk::compress(&content, 3).unwrap();
            assert!(decompress(&body) == Ok((content, 1)), "{size_bytes} bytes");
            assert!(has_spare(), "{size_bytes} bytes");
        }
    }

    #[test]
    fn a_context_with_a_window_is_freed() {
        let content = content(ONE_STEP_BYTES_MAX + 1);
        let declared = zstd::bulk::compress(&content, 3).unwrap();
        let undeclared = zstd::stream::encode_all(&content[..], 3).unwrap();
        for body in [declared, undeclared] {
            let (out, steps) = decompress(&body).unwrap();
            assert!(out == content && steps > 1, "{steps} steps");
            assert!(!has_spare());
        }
    }

    #[test]
    fn a_damaged_or_truncated_frame_does_not_affect_the_next_batch() {
        let content = content(1000);
        let body = zstd::bulk::compress(&content, 3).unwrap();
        let mut wrong_size = body.clone();
        wrong_size[DESCRIPTOR_AT + 1] ^= 1;

        for bad in [&wrong_size[..], &body[..3], &body[..body.len() - 1]] {
            assert!(matches!(decompress(bad), Err(CompressionError::Corrupt { .. })));
            assert_eq!(decompress(&body), Ok((content.clone(), 1)));
        }
    }

    #[test]
    fn a_block_above_the_limit_of_the_format_is_refused() {
        const MAGIC_AND_DESCRIPTOR: [u8; 5] = [0x28, 0xb5, 0x2f, 0xfd, 0x80 | SINGLE_SEGMENT];
        for (size_bytes, is_valid) in [(128_u32 << 10, true), ((128 << 10) + 1, false), (200 << 10, false)] {
            let last_raw_block = (size_bytes << 3 | 1).to_le_bytes();
            let content = content(size_bytes as usize);
            let body = [&MAGIC_AND_DESCRIPTOR[..], &size_bytes.to_le_bytes(), &last_raw_block[..3], &content].concat();
            assert_eq!(decompress(&body).is_ok(), is_valid, "{size_bytes} bytes");

            // An earlier batch of the same request may have left a large buffer.
            assert_eq!(decompress_into(Vec::with_capacity(1 << 20), &body).is_ok(), is_valid, "{size_bytes} bytes");
        }
    }

    #[test]
    fn a_frame_that_begins_within_the_header_of_another_is_refused() {
        const MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
        let last_raw_block = (1000_u32 << 3 | 1).to_le_bytes();
        let inner = [&MAGIC[..], &[0xa0], &1000_u32.to_le_bytes(), &last_raw_block[..3], &content(1000)].concat();
        assert!(decompress(&inner).is_ok());

        // In this header, the inner frame reads as a dictionary id and a size of 256,160 bytes.
        let body = [&MAGIC[..], &[0xa3], &inner].concat();
        assert!(decompress_into(Vec::with_capacity(1 << 20), &body).is_err());
    }

    #[test]
    fn frames_after_a_small_first_one_are_read() {
        let (first, second) = (content(10), content(200_000));
        let body = [&first, &second].map(|content| zstd::bulk::compress(content, 3).unwrap()).concat();
        assert!(decompress(&body).unwrap().0 == [first, second].concat());
    }
}
