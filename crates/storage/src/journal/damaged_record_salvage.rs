//! Salvages a damaged part of the journal: finds the records that are still intact, and where the journal continues.
//! Each record has its own checksum, seeded with a random number per startup, so it can be trusted on its own.
use ::record::{BatchHeader, Offset};

use super::BLOCK;
use super::header::{CommitBatchHeader, JournalPosition, SECTOR};
use super::record::{ALIGN, DATA_BYTES, HEAD_BYTES, JournalRecord};
use super::scan::{JournalScanner, ScannedBody, ScannedRecord};
use super::writer::JournalCursor;
use crate::recovery::OpenError;

/// The journal records recovered from a damaged group commit, in order.
pub(super) struct SalvagedCommit {
    pub records: Vec<ScannedRecord>,
    /// Whether records were lost that cannot be attributed to any log.
    pub is_incomplete: bool,
    /// The space that the commit occupies in its journal file, in whole blocks.
    pub blocks_bytes: u64,
}

impl JournalScanner<'_> {
    /// Finds the valid header with the lowest commit number above that of `end`: later in the same file, at the start
    /// of another file, or after a file's damaged start. Only a torn commit's number is ever reused, so such a header
    /// proves that the commits before it were durable.
    pub(super) fn next_valid_header(
        &mut self,
        end: &JournalCursor,
    ) -> Result<Option<(CommitBatchHeader, u32)>, OpenError> {
        let mut found: Option<(CommitBatchHeader, u32)> = None;
        let mut offer = |(header, crc): (CommitBatchHeader, u32)| {
            if header.number > end.number && found.is_none_or(|(best, _)| header.number < best.number) {
                found = Some((header, crc));
            }
        };
        self.heads.iter().flatten().copied().for_each(&mut offer);
        for index in 0..self.journal_files.len() {
            let slot = self.journal_files[index].number;
            let mut at = match slot == end.place.file_number {
                true => end.place.at,
                false if self.has_damaged_head(index)? => BLOCK as u64,
                false => continue,
            };
            while at + BLOCK as u64 <= self.journal_files[index].size_bytes {
                if let Some(header) = self.header_at(JournalPosition { file_number: slot, at })? {
                    offer(header);
                    if header.0.number > end.number {
                        break;
                    }
                }
                at += BLOCK as u64;
            }
        }
        Ok(found)
    }

    /// Whether the journal file begins with nonzero bytes that are not a valid header.
    fn has_damaged_head(&mut self, index: usize) -> Result<bool, OpenError> {
        if self.heads[index].is_some() {
            return Ok(false);
        }
        let block = self.buffer.read(&self.journal_files[index], 0, BLOCK as u64)?;
        Ok(block.is_some_and(|block| block.iter().any(|byte| *byte != 0)))
    }

    /// Salvages the records of a group commit whose header is valid.
    pub(super) fn salvage(&mut self, header: &CommitBatchHeader) -> Result<SalvagedCommit, OpenError> {
        let blocks_bytes = header.blocks_bytes();
        let lost = SalvagedCommit { records: Vec::new(), is_incomplete: header.records > 0, blocks_bytes };
        let Some(slot) = self.slot(header.place.file_number) else { return Ok(lost) };
        let Some(bytes) = self.buffer.read(slot, header.place.at, blocks_bytes)? else { return Ok(lost) };
        let content = &bytes[SECTOR..header.size_bytes as usize];
        Ok(SalvagedCommit { blocks_bytes, ..records_of(content, header.number, header.incarnation, header.place) })
    }

    /// Salvages a group commit whose header is damaged. It ends where `next` begins, if that is in the same file.
    pub(super) fn salvage_headless(
        &mut self,
        end: &JournalCursor,
        next: &CommitBatchHeader,
    ) -> Result<SalvagedCommit, OpenError> {
        let place = match next.place {
            JournalPosition { file_number: slot, at } if at > 0 && slot != end.place.file_number => {
                JournalPosition { file_number: slot, at: 0 }
            }
            _ => end.place,
        };
        let is_bounded = place.file_number == next.place.file_number && next.place.at > place.at;
        let lost = SalvagedCommit { records: Vec::new(), is_incomplete: true, blocks_bytes: 0 };
        let Some(slot) = self.slot(place.file_number) else { return Ok(lost) };
        let limit = if is_bounded { next.place.at } else { slot.size_bytes };
        let Some(len) = limit.checked_sub(place.at).filter(|len| *len >= BLOCK as u64) else { return Ok(lost) };
        let Some(bytes) = self.buffer.read(slot, place.at, len)? else { return Ok(lost) };
        let (mut records, mut rest) = (Vec::new(), &bytes[SECTOR..]);
        while let Some((record, behind)) = JournalRecord::decode(rest, next.incarnation) {
            let at = place.at + (len - rest.len() as u64);
            records.push(ScannedRecord::of(
                &record,
                end.number,
                JournalPosition { file_number: place.file_number, at },
            ));
            rest = behind;
        }
        // Only zero padding may follow the last record.
        let used_bytes = len - rest.len() as u64;
        let padding = used_bytes.next_multiple_of(BLOCK as u64) - used_bytes;
        let is_padded = rest.iter().take(padding as usize).all(|byte| *byte == 0);
        let ends_here = !is_bounded || used_bytes.next_multiple_of(BLOCK as u64) == len;
        // A commit may have no records, but an all-zero block means that no commit was written here.
        let has_begun = !records.is_empty() || bytes[..SECTOR].iter().any(|byte| *byte != 0);
        Ok(SalvagedCommit {
            records,
            is_incomplete: !(is_padded && ends_here && has_begun),
            blocks_bytes: used_bytes.next_multiple_of(BLOCK as u64),
        })
    }
}

/// Decodes the records of a group commit. A damaged record is repaired if possible, or else reported as lost.
fn records_of(content: &[u8], commit: u64, incarnation: u64, place: JournalPosition) -> SalvagedCommit {
    let mut salvaged = SalvagedCommit { records: Vec::new(), is_incomplete: false, blocks_bytes: 0 };
    let mut rest = content;
    while !rest.is_empty() {
        let at = place.at + (SECTOR + content.len() - rest.len()) as u64;
        if let Some((record, behind)) = JournalRecord::decode(rest, incarnation) {
            salvaged.records.push(ScannedRecord::of(
                &record,
                commit,
                JournalPosition { file_number: place.file_number, at },
            ));
            rest = behind;
            continue;
        }
        let is_valid_at = |at: &usize| *at == rest.len() || JournalRecord::decode(&rest[*at..], incarnation).is_some();
        let next_valid = (ALIGN..rest.len()).step_by(ALIGN).find(is_valid_at).unwrap_or(rest.len());
        // The damaged record's length is trusted if a valid record follows there. Otherwise the damaged record ends at
        // the next valid record, or at the end of the commit.
        let claimed = claimed_size(rest).filter(is_valid_at);
        let place = JournalPosition { file_number: place.file_number, at };
        let repaired = |size: usize| Some((repair_record(&rest[..size], incarnation, commit, place)?, size));
        let (record, size) = match repaired(next_valid).or_else(|| repaired(claimed.filter(|it| *it > next_valid)?)) {
            Some((record, size)) => (Some(record), size),
            None => {
                // Unless both agree, the damaged bytes may hide records of other logs.
                salvaged.is_incomplete |= claimed != Some(next_valid);
                let size = claimed.unwrap_or(next_valid);
                (lost_record(&rest[..size], commit), size)
            }
        };
        salvaged.is_incomplete |= record.is_none();
        salvaged.records.extend(record);
        rest = &rest[size..];
    }
    salvaged
}

/// Repairs a single flipped bit in a journal record's header, by trying each bit against the checksum. Unrepaired, the
/// record could be attributed to another log, and its own log would silently end early.
fn repair_record(bytes: &[u8], incarnation: u64, commit: u64, place: JournalPosition) -> Option<ScannedRecord> {
    let mut bytes = bytes.to_vec();
    for bit in 0..HEAD_BYTES.min(bytes.len()) * 8 {
        bytes[bit / 8] ^= 1 << (bit % 8);
        if let Some((record, rest)) = JournalRecord::decode(&bytes, incarnation)
            && rest.is_empty()
        {
            return Some(ScannedRecord::of(&record, commit, place));
        }
        bytes[bit / 8] ^= 1 << (bit % 8);
    }
    None
}

fn claimed_size(bytes: &[u8]) -> Option<usize> {
    let size = u32::from_be_bytes(bytes.get(4..8)?.try_into().ok()?) as usize;
    let size = size.checked_next_multiple_of(ALIGN)?;
    (HEAD_BYTES..=bytes.len()).contains(&size).then_some(size)
}

/// Extracts the unverified log id and offsets from a damaged record. Replay checks them against that log.
fn lost_record(bytes: &[u8], commit: u64) -> Option<ScannedRecord> {
    let u64_at = |at: usize| Some(u64::from_be_bytes(bytes.get(at..at + 8)?.try_into().ok()?));
    let end = u64_at(HEAD_BYTES).map(|end| Offset(end as i64)).filter(|_| matches!(bytes[8], 2 | 3));
    let confirmed_end = end.filter(|end| bytes[8] == 2 && batches_end(&bytes[HEAD_BYTES + DATA_BYTES..]) == Some(*end));
    let body = ScannedBody::Lost { kind: *bytes.get(8)?, confirmed_end };
    Some(ScannedRecord { commit, log_id: u64_at(16)?, previous_end: Offset(u64_at(24)? as i64), body })
}

/// Returns the end offset of the record batches in `bytes`, if they fill it exactly.
fn batches_end(mut bytes: &[u8]) -> Option<Offset> {
    let mut end = None;
    while bytes.len() >= ALIGN {
        let header = BatchHeader::parse(bytes).ok()?;
        end = Some(header.next_offset());
        bytes = bytes.get(header.size_bytes()..)?;
    }
    end
}
