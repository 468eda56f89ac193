//! Decodes the files of Ottla's pre-KRaft metadata log (format 1): the log files, and the Raft state file `vote`.
//!
//! A log file is a header block followed by commit groups, each starting on a new 4 KiB block. A commit group is the
//! Raft log entries of one write and one fsync, and starts only after the previous fsync has returned. So a group with
//! a wrong checksum is a torn write if it is the last one, and corruption otherwise. Numbers are big-endian, checksums
//! CRC-32C.

use bytes::Bytes;

use crate::log_entries::{Entry, LogId, Payload};

pub const BLOCK: u64 = env::buffer::BLOCK as u64;
pub const VERSION: u16 = 1;
/// The maximum size of one commit group: the Raft log entries that were written and synced together.
pub const GROUP_BYTES_MAX: usize = 16 * 1024 * 1024;

const FILE_MAGIC: [u8; 8] = *b"OTTLALOG";
const GROUP_MAGIC: [u8; 4] = *b"OTGR";
const VOTE_MAGIC: [u8; 8] = *b"OTTLAVOT";
const FILE_HEADER_BYTES: usize = 60;
pub const GROUP_HEADER_BYTES: usize = 60;
const VOTE_BYTES: usize = 26;
const ENTRY_HEADER_BYTES: usize = 13;
/// The limit for file numbers, commit group numbers, terms and indexes. No real log reaches it. Headers with larger
/// numbers are rejected, so that incrementing cannot overflow.
const NUMBER_MAX: u64 = 1 << 62;

/// The first block of a log file.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct FileHeader {
    /// The sequence number of the file, counted from 1.
    pub number: u64,
    /// A random id of this file. Commit headers must repeat it, so that client data cannot be mistaken for one.
    pub run: u64,
    /// The number of the last commit group in the previous file.
    pub previous_group: u64,
    pub previous_chain: u32,
    pub previous: LogId,
    /// Whether the file was written to always end with a synced block of zeros, whose absence then proves truncation.
    pub has_spare: bool,
}

/// The header of a commit group: the Raft log entries that were written and synced together.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct CommitHeader {
    pub run: u64,
    pub number: u64,
    /// The number of the latest commit group that was known to be synced when this one was written.
    pub durable: u64,
    pub first_index: u64,
    pub entries: u32,
    pub body_bytes: u32,
    body_crc: u32,
    /// The checksum of the previous commit header, which chains the commit groups together.
    pub previous_chain: u32,
    /// Whether this header only marks the end of the file, and says that a next file exists. It uses up no group
    /// number.
    pub is_last_of_file: bool,
    /// This header's own checksum.
    pub chain: u32,
}

/// Why a header could not be decoded.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Invalid {
    /// The header has this format version, which a newer Ottla wrote.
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

    /// The size of the commit group on disk, including padding.
    pub fn total_bytes(&self) -> u64 {
        (GROUP_HEADER_BYTES as u64 + u64::from(self.body_bytes)).next_multiple_of(BLOCK)
    }

    /// Decodes the Raft log entries in `body`, or returns `None` if `body` does not match this header.
    pub fn entries(&self, body: &Bytes) -> Option<Vec<Entry>> {
        if body.len() != self.body_bytes as usize || record::crc32c(body) != self.body_crc {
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

/// Decodes the Raft state file `vote`, and returns the term in it.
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
    /// Verifies the magic and the checksum in the last four of `len` bytes, and returns the fields after the magic.
    pub fn checked(bytes: &'a [u8], len: usize, magic: &[u8]) -> Result<Fields<'a>, Invalid> {
        let whole = bytes.get(..len).ok_or(Invalid::Unrecognized)?;
        let (covered, crc) = whole.split_at(len - 4);
        if !covered.starts_with(magic) || record::crc32c(covered).to_be_bytes() != crc {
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
