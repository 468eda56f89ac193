//! Dispatches compression and chunked decompression to the library of each codec.

use std::cell::RefCell;
use std::io::Cursor;

use flate2::{Compress, FlushCompress, Status};
use zstd::bulk::Compressor;
use zstd::compress_bound;

use super::zstd_decoder::ZstdDecoder;
use super::{Compression, CompressionError, gzip, lz4, snappy};

/// The approximate output of one gzip or zstd step. For lz4 and snappy, a step is one block of the writer's size.
pub(super) const CHUNK_BYTES: usize = 64 << 10;

/// Decoders that are reused from one batch to the next.
#[derive(Default)]
pub(super) struct Decoders {
    snappy: snap::raw::Decoder,
    zstd: ZstdDecoder,
}

/// The decompression state within one batch body.
pub(super) enum DecoderState<'a> {
    None(&'a [u8]),
    Gzip(Box<gzip::Members<'a>>),
    Snappy(snappy::Stream<'a>),
    Lz4(lz4::Frame<'a>),
    Zstd { bytes: &'a [u8], read: usize },
}

/// The result of decompressing one chunk.
pub(super) struct Chunk {
    /// How many compressed bytes were consumed.
    pub read_bytes: usize,
    pub is_last: bool,
}

impl Decoders {
    pub(super) fn begin<'a>(
        &mut self,
        compression: Compression,
        bytes: &'a [u8],
    ) -> Result<DecoderState<'a>, CompressionError> {
        Ok(match compression {
            Compression::None => DecoderState::None(bytes),
            Compression::Gzip => DecoderState::Gzip(Box::new(gzip::Members::new(bytes)?)),
            Compression::Snappy => DecoderState::Snappy(snappy::Stream::new(bytes)?),
            Compression::Lz4 => DecoderState::Lz4(lz4::Frame::new(bytes)?),
            Compression::Zstd => {
                self.zstd.begin()?;
                DecoderState::Zstd { bytes, read: 0 }
            }
        })
    }

    /// Appends the next decompressed chunk to `out`: one block, a small zstd frame, about `CHUNK_BYTES`, or nothing. A
    /// block that declares more than `left_bytes_max` is rejected before it is decompressed.
    pub(super) fn more(
        &mut self,
        source: &mut DecoderState<'_>,
        left_bytes_max: usize,
        out: &mut Vec<u8>,
    ) -> Result<Chunk, CompressionError> {
        match source {
            DecoderState::None(bytes) => {
                out.extend_from_slice(bytes);
                Ok(Chunk { read_bytes: std::mem::take(bytes).len(), is_last: true })
            }
            DecoderState::Gzip(members) => members.more(out),
            DecoderState::Snappy(stream) => stream.more(&mut self.snappy, left_bytes_max, out),
            DecoderState::Lz4(frame) => frame.more(out),
            DecoderState::Zstd { bytes, read } => self.zstd.more(bytes, read, left_bytes_max, out),
        }
    }
}

pub(super) fn compress(compression: Compression, level: Option<i32>, bytes: &[u8], out: &mut Vec<u8>) {
    match compression {
        Compression::None => out.extend_from_slice(bytes),
        Compression::Gzip => deflate(flate2::Compression::new(level.unwrap_or(6) as u32), bytes, out),
        Compression::Snappy => snappy::compress(bytes, out),
        Compression::Lz4 => lz4::compress(bytes, out),
        Compression::Zstd => zstd(level.unwrap_or(3), bytes, out),
    }
}

thread_local! {
    // This thread's cached compressors and their levels. Creating one costs as much as compressing a few kilobytes.
    static DEFLATE: RefCell<Option<(flate2::Compression, Compress)>> = const { RefCell::new(None) };
    static ZSTD: RefCell<Option<(i32, Compressor<'static>)>> = const { RefCell::new(None) };
}

/// A zstd compressor is cached only for inputs up to this size, since its tables grow with the input.
const ZSTD_KEPT_BYTES_MAX: usize = 64 << 10;

/// Writes one zstd frame. It includes the content size, so that readers can allocate exactly.
fn zstd(level: i32, bytes: &[u8], out: &mut Vec<u8>) {
    let new = || Compressor::new(level).expect("the level is in zstd's range");
    let compress = |compressor: &mut Compressor<'_>| {
        out.reserve_exact(compress_bound(bytes.len()));
        let at = out.len() as u64;
        let mut end = Cursor::new(out);
        end.set_position(at);
        compressor.compress_to_buffer(bytes, &mut end).expect("the worst case was reserved");
    };
    if bytes.len() > ZSTD_KEPT_BYTES_MAX {
        return compress(&mut new());
    }
    ZSTD.with_borrow_mut(|kept| {
        let (_, compressor) = match kept {
            Some(kept) if kept.0 == level => kept,
            other => other.insert((level, new())),
        };
        compress(compressor);
    });
}

/// The largest deflate window, which Java also uses.
const WINDOW_BITS: u8 = 15;

/// Writes one gzip member.
fn deflate(level: flate2::Compression, bytes: &[u8], out: &mut Vec<u8>) {
    DEFLATE.with_borrow_mut(|kept| {
        let (_, deflate) = match kept {
            Some(kept) if kept.0 == level => {
                kept.1.reset();
                kept
            }
            other => other.insert((level, Compress::new_gzip(level, WINDOW_BITS))),
        };
        let mut rest = bytes;
        loop {
            out.reserve(rest.len() / 2 + 256);
            let before = deflate.total_in();
            let status = deflate.compress_vec(rest, out, FlushCompress::Finish).expect("space was reserved");
            rest = &rest[(deflate.total_in() - before) as usize..];
            if status == Status::StreamEnd {
                break;
            }
        }
    });
}
