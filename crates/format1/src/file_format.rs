//! The bytes of a metadata log file and of the vote. Opens no file.
//!
//! A log file is a header block, then groups, each on a fresh 4 KiB block. A group is what one write and one sync made
//! durable; it starts only after the sync of the one before it has returned. So a group whose checksum is wrong is torn
//! if it is the last one, and damaged if any later one exists. All numbers are big-endian, all checksums CRC-32C.

use bytes::Bytes;

use crate::entries::{Entry, LogId, Payload};

pub const BLOCK: u64 = env::buffer::BLOCK as u64;
pub const VERSION: u16 = 1;
/// Most bytes of one group.
pub const GROUP_BYTES_MAX: usize = 16 * 1024 * 1024;

const FILE_MAGIC: [u8; 8] = *b"OTTLALOG";
const GROUP_MAGIC: [u8; 4] = *b"OTGR";
const VOTE_MAGIC: [u8; 8] = *b"OTTLAVOT";
const FILE_HEADER_BYTES: usize = 60;
pub const GROUP_HEADER_BYTES: usize = 60;
const VOTE_BYTES: usize = 26;
const ENTRY_HEADER_BYTES: usize = 13;
/// No log comes this far. A header with a greater number is refused, so that counting on never overflows.
const NUMBER_MAX: u64 = 1 << 62;

/// The first block of a log file.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct FileHeader {
    /// The file's number: 1, 2, 3 ...
    pub number: u64,
    /// Random for each file. Only headers that carry it count, so that no value of a client's can pass for a group.
    pub run: u64,
    /// The last group and entry before this file.
    pub previous_group: u64,
    pub previous_chain: u32,
    pub previous: LogId,
    /// The file always has a synced block of zeros behind its last group, torn or whole: without that block it was cut.
    /// Files of the first builds do not say so.
    pub has_spare: bool,
}

/// What a group says of itself.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct CommitHeader {
    pub run: u64,
    pub number: u64,
    /// The newest group whose sync had returned. All syncs before it had returned, too.
    pub durable: u64,
    pub first_index: u64,
    pub entries: u32,
    pub body_bytes: u32,
    body_crc: u32,
    /// The checksum of the header before this one.
    pub previous_chain: u32,
    /// The next file exists. Such a group takes no number of its own.
    pub is_last_of_file: bool,
    /// This header's own checksum.
    pub chain: u32,
}

/// Why bytes were not accepted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Invalid {
    /// Written by a later Ottla.
    Newer(u16),
    Unrecognized,
}

impl FileHeader {
    pub fn decode(block: &[u8]) -> Result<FileHeader, Invalid> {
        let mut reader = Fields::checked(block, FILE_HEADER_BYTES, &FILE_MAGIC)?;
        reader.version()?;
        let header = FileHeader {
            has_spare: reader.u16() & 1 != 0,
            number: reader.u64(),
            run: reader.u64(),
            previous_group: reader.u64(),
            previous_chain: reader.u32(),
            previous: LogId { term: reader.u64(), index: reader.u64() },
        };
        let numbers = [header.number, header.previous_group, header.previous.term, header.previous.index];
        if numbers.iter().all(|number| *number < NUMBER_MAX) { Ok(header) } else { Err(Invalid::Unrecognized) }
    }
}

impl CommitHeader {
    pub fn decode(block: &[u8]) -> Result<CommitHeader, Invalid> {
        let mut reader = Fields::checked(block, GROUP_HEADER_BYTES, &GROUP_MAGIC)?;
        reader.version()?;
        Ok(CommitHeader {
            is_last_of_file: reader.u16() & 1 != 0,
            run: reader.u64(),
            number: reader.u64(),
            durable: reader.u64(),
            first_index: reader.u64(),
            entries: reader.u32(),
            body_bytes: reader.u32(),
            body_crc: reader.u32(),
            previous_chain: reader.u32(),
            chain: reader.u32(),
        })
    }

    /// The group's size on disk, padding included.
    pub fn total_bytes(&self) -> u64 {
        (GROUP_HEADER_BYTES as u64 + u64::from(self.body_bytes)).next_multiple_of(BLOCK)
    }

    /// `None` if the body is not the one this header was written with.
    pub fn entries(&self, body: &Bytes) -> Option<Vec<Entry>> {
        if body.len() != self.body_bytes as usize || crc32c::crc32c(body) != self.body_crc {
            return None;
        }
        let mut entries = Vec::new();
        let mut at = 0;
        for index in (self.first_index..).take(self.entries as usize) {
            let mut reader = Fields { bytes: body.get(at..at + ENTRY_HEADER_BYTES)? };
            let (term, kind, len) = (reader.u64(), reader.u8(), reader.u32() as usize);
            if term >= NUMBER_MAX {
                return None;
            }
            at += ENTRY_HEADER_BYTES;
            body.get(at..at.checked_add(len)?)?;
            let payload = match kind {
                0 => Payload::TermStart,
                1 => Payload::Records(body.slice(at..at + len)),
                _ => return None,
            };
            at += len;
            entries.push(Entry { id: LogId { term, index }, payload });
        }
        (at == body.len()).then_some(entries)
    }
}

/// The term that the file `vote` names.
pub fn term_of_vote(bytes: &[u8]) -> Result<u64, Invalid> {
    let mut reader = Fields::checked(bytes, VOTE_BYTES, &VOTE_MAGIC)?;
    reader.version()?;
    let term = reader.u64();
    if term < NUMBER_MAX { Ok(term) } else { Err(Invalid::Unrecognized) }
}

/// Reads numbers from bytes whose length was checked before.
pub struct Fields<'a> {
    bytes: &'a [u8],
}

impl<'a> Fields<'a> {
    /// The fields behind the magic, if the magic is right, and the checksum in the last four of `len` bytes.
    pub fn checked(bytes: &'a [u8], len: usize, magic: &[u8]) -> Result<Fields<'a>, Invalid> {
        let whole = bytes.get(..len).ok_or(Invalid::Unrecognized)?;
        let (covered, crc) = whole.split_at(len - 4);
        if !covered.starts_with(magic) || crc32c::crc32c(covered).to_be_bytes() != crc {
            return Err(Invalid::Unrecognized);
        }
        Ok(Fields { bytes: &whole[magic.len()..] })
    }

    pub fn version(&mut self) -> Result<(), Invalid> {
        match self.u16() {
            VERSION => Ok(()),
            newer => Err(Invalid::Newer(newer)),
        }
    }

    fn take<const N: usize>(&mut self) -> [u8; N] {
        let (first, rest) = self.bytes.split_first_chunk().expect("the length was checked for all fields");
        self.bytes = rest;
        *first
    }

    pub fn u8(&mut self) -> u8 {
        self.take::<1>()[0]
    }

    pub fn u16(&mut self) -> u16 {
        u16::from_be_bytes(self.take())
    }

    pub fn u32(&mut self) -> u32 {
        u32::from_be_bytes(self.take())
    }

    pub fn u64(&mut self) -> u64 {
        u64::from_be_bytes(self.take())
    }
}
