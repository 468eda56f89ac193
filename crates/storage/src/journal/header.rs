//! The header of a commit batch (a group commit to the journal): one sector with its own checksum. It identifies the
//! broker run that wrote it, the previous commit, its own size, and the newest commit known to be durable.
use std::fmt;

use super::BLOCK;

/// The unit that a disk writes atomically.
pub(crate) const SECTOR: usize = 512;
const MAGIC: &[u8; 8] = b"OTTLAGRP";
const VERSION: u16 = 1;
const CRC_AT: usize = SECTOR - 4;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum CommitBatchKind {
    Data,
    /// The first commit after a startup. Its `previous_crc` is that of the last commit that recovery accepted.
    Opening,
    /// An empty commit that confirms that the previous one is durable. It needs no confirmation itself.
    Seal,
}

/// A position in the journal. Each commit's header stores its position, so that a misplaced write is detected.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct JournalPosition {
    pub file_number: u32,
    pub at: u64,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct CommitBatchHeader {
    pub kind: CommitBatchKind,
    /// A random number drawn at each startup. It seeds the checksums of the journal records.
    pub incarnation: u64,
    /// The commit number, which increases by one with each group commit, also across restarts. Only a loss skips some.
    pub number: u64,
    /// The size of the header and records, without the padding to a whole block.
    pub size_bytes: u64,
    pub records: u32,
    /// The checksum of the previous commit's header.
    pub previous_crc: u32,
    /// The number of the newest commit that was durable, with all earlier ones, when this header was built.
    pub durable_commit: u64,
    pub place: JournalPosition,
    pub next_location: NextLocation,
}

/// Where in the journal the next commit is.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) enum NextLocation {
    /// Early releases did not record it: the next commit follows this one, or begins any other journal file.
    #[default]
    Unknown,
    Here,
    /// The journal continues at the start of the file with this number. Only the last header of a file says so.
    In(u32),
}

impl fmt::Display for NextLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NextLocation::Unknown => f.write_str("unsaid"),
            NextLocation::Here => f.write_str("here"),
            NextLocation::In(slot) => write!(f, "lane-{slot:05}"),
        }
    }
}

impl NextLocation {
    fn encode(self) -> u32 {
        match self {
            NextLocation::Unknown => 0,
            NextLocation::Here => 1,
            NextLocation::In(slot) => slot + 2,
        }
    }

    fn decode(code: u32) -> NextLocation {
        match code {
            0 => NextLocation::Unknown,
            1 => NextLocation::Here,
            slot => NextLocation::In(slot - 2),
        }
    }
}

impl CommitBatchHeader {
    /// Encodes the header. Returns its checksum, which the next header stores as `previous_crc`.
    pub fn encode(&self, sector: &mut [u8]) -> u32 {
        let sector = &mut sector[..SECTOR];
        sector.fill(0);
        sector[0..8].copy_from_slice(MAGIC);
        sector[8..10].copy_from_slice(&VERSION.to_be_bytes());
        sector[10] = self.kind as u8;
        sector[12..16].copy_from_slice(&self.records.to_be_bytes());
        sector[16..24].copy_from_slice(&self.incarnation.to_be_bytes());
        sector[24..32].copy_from_slice(&self.number.to_be_bytes());
        sector[32..40].copy_from_slice(&self.size_bytes.to_be_bytes());
        sector[40..48].copy_from_slice(&self.durable_commit.to_be_bytes());
        sector[48..56].copy_from_slice(&self.place.at.to_be_bytes());
        sector[56..60].copy_from_slice(&self.place.file_number.to_be_bytes());
        sector[60..64].copy_from_slice(&self.previous_crc.to_be_bytes());
        sector[64..68].copy_from_slice(&self.next_location.encode().to_be_bytes());
        let crc = record::crc32c(&sector[..CRC_AT]);
        sector[CRC_AT..].copy_from_slice(&crc.to_be_bytes());
        crc
    }

    /// Returns the header and its checksum, or `None` if the sector is not a valid header.
    pub fn decode(sector: &[u8]) -> Option<(CommitBatchHeader, u32)> {
        let sector = sector.get(..SECTOR)?;
        if !sector.starts_with(MAGIC) || sector[8..10] != VERSION.to_be_bytes() {
            return None;
        }
        let crc = u32_at(sector, CRC_AT);
        if crc != record::crc32c(&sector[..CRC_AT]) {
            return None;
        }
        let kind = match sector[10] {
            0 => CommitBatchKind::Data,
            1 => CommitBatchKind::Opening,
            2 => CommitBatchKind::Seal,
            _ => return None,
        };
        let header = CommitBatchHeader {
            kind,
            incarnation: u64_at(sector, 16),
            number: u64_at(sector, 24),
            size_bytes: u64_at(sector, 32),
            records: u32_at(sector, 12),
            previous_crc: u32_at(sector, 60),
            durable_commit: u64_at(sector, 40),
            place: JournalPosition { file_number: u32_at(sector, 56), at: u64_at(sector, 48) },
            next_location: NextLocation::decode(u32_at(sector, 64)),
        };
        (header.size_bytes >= SECTOR as u64).then_some((header, crc))
    }

    /// The space that the commit occupies in its journal file, including padding.
    pub fn blocks_bytes(&self) -> u64 {
        self.size_bytes.next_multiple_of(BLOCK as u64)
    }

    pub fn end_at(&self) -> u64 {
        self.place.at.saturating_add(self.blocks_bytes())
    }
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_be_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_be_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_comes_back_as_it_was_and_no_changed_byte_goes_unnoticed() {
        let header = CommitBatchHeader {
            kind: CommitBatchKind::Opening,
            incarnation: 0x0123_4567_89ab_cdef,
            number: 77,
            size_bytes: 4711,
            records: 3,
            previous_crc: 0xdead_beef,
            durable_commit: 76,
            place: JournalPosition { file_number: 5, at: 8192 },
            next_location: NextLocation::In(9),
        };
        let mut sector = [0; SECTOR];
        let crc = header.encode(&mut sector);
        assert_eq!(CommitBatchHeader::decode(&sector), Some((header, crc)));
        assert_eq!((header.blocks_bytes(), header.end_at()), (8192, 16384));
        for at in 0..SECTOR {
            sector[at] ^= 0x10;
            assert_eq!(CommitBatchHeader::decode(&sector), None, "byte {at}");
            sector[at] ^= 0x10;
        }
        assert_eq!(CommitBatchHeader::decode(&sector[..SECTOR - 1]), None);
    }
}
