//! Reads a snapshot file of the pre-KRaft metadata log (format 1): a header, checksummed chunks, and a trailer that
//! counts them, so that any truncation is detected. A damaged snapshot is an error, and is never treated as a missing
//! one.

use std::io;
use std::path::Path;

use bytes::Bytes;
use env::{Disk, OpenOptions};

use crate::log_entries::{LogId, Snapshot};
use crate::log_file_format::{Fields, Invalid};

const MAGIC: [u8; 8] = *b"OTTLASNP";
const HEADER_BYTES: usize = 30;
/// The size of the length and the checksum that precede each chunk.
const PIECE_HEADER_BYTES: usize = 8;
/// The value in a chunk's length field that marks the trailer.
const END: u32 = u32::MAX;
const END_BYTES: usize = 24;

/// The file name of a snapshot, from the index and term of its last entry: `00000000000000000042-0000000007.snapshot`.
pub fn file_name(last: LogId) -> String {
    format!("{:020}-{:010}.snapshot", last.index, last.term)
}

pub fn parse_file_name(name: &str) -> Option<LogId> {
    let (index, term) = name.strip_suffix(".snapshot")?.split_once('-')?;
    let last = LogId { term: term.parse().ok()?, index: index.parse().ok()? };
    (file_name(last) == name).then_some(last)
}

pub enum ReadError {
    Damaged(&'static str),
    Io(io::Error),
    Newer(u16),
}

impl From<io::Error> for ReadError {
    fn from(error: io::Error) -> Self {
        ReadError::Io(error)
    }
}

impl From<Invalid> for ReadError {
    fn from(invalid: Invalid) -> Self {
        match invalid {
            Invalid::Newer(version) => ReadError::Newer(version),
            Invalid::Unrecognized => ReadError::Damaged("its header is damaged"),
        }
    }
}

pub fn read(disk: &dyn Disk, path: &Path, named: LogId) -> Result<Snapshot, ReadError> {
    let file = disk.open(path, OpenOptions::READ)?;
    let len = file.len()?;
    // Each length is checked against the file's size before anything is allocated.
    let read = |at: u64, bytes: usize| -> Result<Bytes, ReadError> {
        if at.checked_add(bytes as u64).is_none_or(|end| end > len) {
            return Err(ReadError::Damaged("it is shorter than it says"));
        }
        let mut buffer = vec![0; bytes];
        match file.read_at(&mut buffer, at)? == bytes {
            true => Ok(buffer.into()),
            false => Err(ReadError::Damaged("it ends early")),
        }
    };
    let header = read(0, HEADER_BYTES)?;
    let mut fields = Fields::checked(&header, HEADER_BYTES, &MAGIC)?;
    fields.version()?;
    let last = LogId { term: fields.u64(), index: fields.u64() };
    if last != named {
        return Err(ReadError::Damaged("its name does not match its content"));
    }
    let mut pieces = Vec::new();
    let mut at = HEADER_BYTES as u64;
    loop {
        let header = read(at, PIECE_HEADER_BYTES)?;
        let (length, crc) = (number(&header[..4]), number(&header[4..]));
        if length == END {
            let end = read(at, END_BYTES)?;
            let mut fields = Fields::checked(&end, END_BYTES, &END.to_be_bytes())?;
            let (count, _, position) = (fields.u32(), fields.u32(), fields.u64());
            let is_whole = count as usize == pieces.len() && position == at && len == at + END_BYTES as u64;
            return is_whole
                .then_some(Snapshot { last, pieces })
                .ok_or(ReadError::Damaged("its trailer does not match its content"));
        }
        let piece = read(at + PIECE_HEADER_BYTES as u64, length as usize)?;
        if record::crc32c(&piece) != crc {
            return Err(ReadError::Damaged("the checksum of a chunk is wrong"));
        }
        at += (PIECE_HEADER_BYTES + piece.len()) as u64;
        pieces.push(piece);
    }
}

fn number(bytes: &[u8]) -> u32 {
    u32::from_be_bytes(bytes.try_into().expect("four bytes"))
}
