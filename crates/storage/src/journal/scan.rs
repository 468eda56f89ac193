//! Scans the journal (write-ahead log) during recovery, following the checksum chain up to the first incomplete group
//! commit. If that commit or a later one was durable, the journal is damaged: the scan notes the loss and continues.
//! Otherwise it is a torn write, and the journal ends before it.
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ::record::{Offset, TopicId, TopicPartition};
use env::AlignedBuffer;
use planted_bugs::planted;

use super::BLOCK;
use super::header::{CommitBatchHeader, CommitBatchKind, JournalPosition, NextLocation, SECTOR};
use super::record::{Body, DATA_BYTES, HEAD_BYTES, JournalRecord, SegmentPosition};
use super::writer::{JournalCursor, JournalFile, journal_file_path};
use crate::TieredState;
use crate::log::state::StartChange;
use crate::planted_bugs::Switch;
use crate::recovery::{OpenError, io_error};
use crate::segment::SegmentSummary;
use crate::settings::Durability;

/// The result of scanning the journal.
#[derive(Debug, Default)]
pub(crate) struct JournalScan {
    pub commits: Vec<ScannedCommit>,
    /// The journal records of all scanned commits, in order.
    pub records: Vec<ScannedRecord>,
    /// Where the scan began.
    pub start: JournalCursor,
    /// The journal position after the last commit.
    pub end: JournalCursor,
    /// The number of the newest commit that is known to be durable.
    pub durable_commit: u64,
    /// Commits that were durable and are now damaged.
    pub damage: Vec<JournalDamage>,
    /// Whether the journal ends at a partly written commit whose header is valid.
    pub is_torn: bool,
    /// Whether that commit extends beyond the end of its file, which no crash can cause.
    pub is_torn_by_truncation: bool,
}

/// A position at which acknowledged data is missing from the journal.
#[derive(Clone, Debug)]
pub(crate) struct JournalDamage {
    /// The number of the last commit that the damage affects.
    pub commit: u64,
    pub place: JournalPosition,
    /// Whether the lost records could belong to any log.
    pub is_unattributed: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ScannedCommit {
    pub number: u64,
    pub place: JournalPosition,
    pub size_bytes: u64,
    /// The journal position after this commit.
    pub point: JournalCursor,
    pub next_location: NextLocation,
    /// The number of journal records scanned up to the end of this commit.
    pub records_end: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct ScannedRecord {
    pub commit: u64,
    pub log_id: u64,
    pub previous_end: Offset,
    pub body: ScannedBody,
}

/// The body of a journal record without its record batches, which are read only when needed.
#[derive(Clone, Debug)]
pub(crate) enum ScannedBody {
    /// A log is created.
    Create { topic_id: TopicId, name: TopicPartition, durability: Durability, log_start: Offset },
    /// Record batches that belong at `place` in a segment, and are stored at `journal`.
    Data { end: Offset, place: SegmentPosition, journal: JournalPosition, size_bytes: u32 },
    /// The log is truncated. `left` describes its last segment afterwards.
    Truncation { to: Offset, high_watermark: Offset, set_aside: u32, left: SegmentSummary },
    /// The log is deleted.
    Delete,
    /// The offsets `from..to` are damaged or lost.
    Faulty { from: Offset, to: Offset },
    /// The position and checksum of data that was written straight to its segment.
    DirectWrite { end: Offset, place: SegmentPosition, size_bytes: u32, crc: u32 },
    /// The log's start offsets change.
    Start(StartChange),
    /// A damaged record in a durable commit. Its log id and previous end offset are unverified. `confirmed_end` is its
    /// end offset, if its record batches confirm it.
    Lost { kind: u8, confirmed_end: Option<Offset> },
    /// A compacted segment replaces the segments whose base offsets are in `from..to`.
    Replace { from: Offset, to: Offset, compacted_end: Offset, summary: SegmentSummary },
    /// The log is emptied and restarts at a new offset.
    Reset { log_start: Offset, base: Offset, set_aside: u32, tiered: Option<Arc<TieredState>> },
    /// Everything below `end` is in synced segments.
    Synced { end: Offset, place: SegmentPosition, durability: Durability },
    /// The truncation record of earlier releases.
    LegacyTruncation { to: Offset },
    /// A record kind that the format defines but no release writes yet.
    Unsupported,
}

impl ScannedRecord {
    /// `place` is the record's position in the journal.
    pub(super) fn of(record: &JournalRecord<'_>, commit: u64, place: JournalPosition) -> Self {
        let (log_id, previous_end) = (record.log_id, record.previous_end);
        Self { commit, log_id, previous_end, body: scanned_body(&record.body, place) }
    }
}

impl JournalScan {
    fn accept(&mut self, header: &CommitBatchHeader, crc: u32) {
        self.durable_commit = self.durable_commit.max(header.durable_commit);
        let place = JournalPosition { file_number: header.place.file_number, at: header.end_at() };
        self.end =
            JournalCursor { number: header.number + 1, incarnation: header.incarnation, previous_crc: crc, place };
        self.commits.push(ScannedCommit {
            number: header.number,
            place: header.place,
            size_bytes: header.size_bytes,
            point: self.end,
            next_location: header.next_location,
            records_end: self.records.len(),
        });
    }

    fn lose(&mut self, header: &CommitBatchHeader, is_unattributed: bool) {
        self.damage.push(JournalDamage { commit: header.number, place: header.place, is_unattributed });
    }

    /// Takes note that the commits up to this one were durable, as far as the scan has found them.
    pub fn confirm_up_to(&mut self, commit: u64) {
        self.durable_commit = self.durable_commit.max(commit.min(self.end.number.saturating_sub(1)));
    }

    /// Where the journal continues, according to the last commit's header.
    pub fn next_location(&self) -> NextLocation {
        self.commits.last().map_or(NextLocation::Unknown, |commit| commit.next_location)
    }

    /// Keeps only the first `kept` commits. Returns the journal records that were discarded.
    pub fn end_before(&mut self, kept: usize) -> Vec<ScannedRecord> {
        let before = self.commits[..kept].last();
        self.end = before.map_or(self.start, |commit| commit.point);
        let records_end = before.map_or(0, |commit| commit.records_end);
        self.commits.truncate(kept);
        self.records.split_off(records_end)
    }
}

pub(crate) struct JournalScanner<'a> {
    pub(super) journal_files: &'a [JournalFile],
    /// The header at the start of each journal file, with its checksum.
    pub(super) heads: Vec<Option<(CommitBatchHeader, u32)>>,
    pub(super) buffer: ReadBuffer,
    pub switch: Switch,
}

impl<'a> JournalScanner<'a> {
    /// `directory` is the directory that holds the journal files.
    pub fn new(directory: &Path, journal_files: &'a [JournalFile]) -> Result<Self, OpenError> {
        let mut buffer = ReadBuffer::new(directory);
        let mut heads = Vec::new();
        for slot in journal_files {
            let head = buffer.read_only(slot, 0, BLOCK as u64)?.and_then(CommitBatchHeader::decode);
            heads.push(head.filter(|(header, _)| header.place == JournalPosition { file_number: slot.number, at: 0 }));
        }
        Ok(Self { journal_files, heads, buffer, switch: Switch::default() })
    }

    /// Returns the first commit number of each journal file.
    pub fn heads(&self) -> Vec<Option<u64>> {
        self.heads.iter().map(|head| head.map(|(header, _)| header.number)).collect()
    }

    /// Scans from `start`. `durable_commit` is the newest commit that the checkpoint knows to be durable.
    pub fn scan(&mut self, start: JournalCursor, durable_commit: u64) -> Result<JournalScan, OpenError> {
        let mut scanned = JournalScan { start, end: start, durable_commit, ..JournalScan::default() };
        loop {
            let Some((header, crc)) = self.next_header(&scanned.end)? else {
                if self.skip_damage(&mut scanned)? {
                    continue;
                }
                break;
            };
            let records_before = scanned.records.len();
            if !self.take_records(&header, &mut scanned.records)? {
                let torn = scanned.records.split_off(records_before);
                if self.is_durable(&scanned, &header)? {
                    let salvaged = self.salvage(&header)?;
                    scanned.lose(&header, salvaged.is_incomplete);
                    scanned.records.extend(salvaged.records);
                } else {
                    planted!(ReplayDiscardedGroup in self.switch => scanned.records.extend(torn));
                    scanned.is_torn = true;
                    scanned.is_torn_by_truncation =
                        self.slot(header.place.file_number).is_none_or(|slot| slot.size_bytes < header.end_at());
                    break;
                }
            }
            scanned.accept(&header, crc);
        }
        Ok(scanned)
    }

    /// Whether the scan may have ended too early, because the next commit could have been in a file that is missing or
    /// too short. The journal moves to another file only when the current one is full.
    ///
    /// A short file hides nothing if the scan has read the block where the next commit would begin. Earlier builds left
    /// such files on a volume whose size had changed.
    pub fn may_be_truncated(&self, scanned: &JournalScan, file_bytes: u64, commit_bytes: u64) -> bool {
        if scanned.is_torn_by_truncation {
            return true;
        }

        let end = scanned.end.place;
        let current = self.slot(end.file_number);
        let is_short = |slot: &JournalFile| slot.size_bytes < file_bytes / BLOCK as u64 * BLOCK as u64;
        let may_hide = |slot: &JournalFile, at: u64| {
            is_short(slot) && (slot.size_bytes < at + BLOCK as u64 || !scanned.damage.is_empty())
        };

        match scanned.next_location() {
            NextLocation::Here => return current.is_none_or(|slot| may_hide(slot, end.at)),
            // The writer follows no pointer into a short file.
            NextLocation::In(next) => return self.slot(next).is_none_or(is_short),
            NextLocation::Unknown => {}
        }
        if current.is_none_or(|slot| may_hide(slot, end.at)) {
            return true;
        }
        if current.is_some_and(|slot| slot.size_bytes.saturating_sub(end.at) >= commit_bytes) {
            return false;
        }

        // The next commit may begin any other file. Files are numbered consecutively, so a gap is a missing one.
        let whole_numbers = self.journal_files.iter().filter(|slot| !is_short(slot)).map(|slot| slot.number);
        let has_gap = whole_numbers.max().is_some_and(|highest| highest as usize >= self.journal_files.len());
        has_gap || self.journal_files.iter().zip(&self.heads).any(|(slot, head)| head.is_none() && may_hide(slot, 0))
    }

    /// Called when no header continues the checksum chain. If a later commit is valid or known to be durable, records
    /// the damage and resumes at the next valid one. Returns false if the journal ends here.
    fn skip_damage(&mut self, scanned: &mut JournalScan) -> Result<bool, OpenError> {
        let end = scanned.end;
        let Some((next, crc)) = self.next_valid_header(&end)? else {
            if scanned.durable_commit >= end.number {
                let (commit, place) = (scanned.durable_commit, end.place);
                scanned.damage.push(JournalDamage { commit, place, is_unattributed: true });
                // The next commit must not reuse the number of a lost one.
                scanned.end.number = scanned.durable_commit + 1;
            }
            return Ok(false);
        };
        let only_one = next.number == end.number + 1;
        // If the broker restarted between the two valid commits, the lost one was the empty commit written at startup.
        let opens_incarnation = only_one && next.incarnation != end.incarnation;
        let mut is_unattributed = !only_one;
        let mut blocks_bytes = 0;
        if only_one && !opens_incarnation {
            let salvaged = self.salvage_headless(&end, &next)?;
            scanned.records.extend(salvaged.records);
            (is_unattributed, blocks_bytes) = (salvaged.is_incomplete, salvaged.blocks_bytes);
        }
        scanned.damage.push(JournalDamage { commit: next.number - 1, place: end.place, is_unattributed });
        if blocks_bytes > 0 {
            let (number, place, records_end) = (end.number, end.place, scanned.records.len());
            let size_bytes = blocks_bytes;
            let next_location = NextLocation::Unknown;
            scanned.commits.push(ScannedCommit { number, place, size_bytes, point: end, next_location, records_end });
        }
        // The scan resumes as if it had just read the commit before `next`.
        scanned.end = JournalCursor {
            number: next.number,
            incarnation: next.incarnation,
            previous_crc: next.previous_crc,
            place: next.place,
        };
        let whole = self.take_records(&next, &mut Vec::new())?;
        if !whole && !self.is_durable(scanned, &next)? {
            return Ok(false);
        }
        debug_assert!(self.header_at(next.place)?.is_some_and(|(_, found)| found == crc));
        Ok(true)
    }

    /// Whether this commit was durable: a header says so, or a later commit exists.
    fn is_durable(&mut self, scanned: &JournalScan, header: &CommitBatchHeader) -> Result<bool, OpenError> {
        if header.number <= scanned.durable_commit {
            return Ok(true);
        }
        let at = JournalCursor { number: header.number, place: header.place, ..scanned.end };
        Ok(self.next_valid_header(&at)?.is_some())
    }

    /// Finds the header that continues the checksum chain, after the last commit or at the start of another file. If an
    /// earlier recovery ended the journal here, the commit that it wrote wins over the one that it discarded.
    fn next_header(&mut self, point: &JournalCursor) -> Result<Option<(CommitBatchHeader, u32)>, OpenError> {
        let here = self.header_at(point.place)?;
        if here.is_some_and(|(header, _)| header.kind == CommitBatchKind::Opening && header.number > point.number) {
            return Ok(None); // An earlier recovery has skipped the numbers of lost commits.
        }

        let here = here.filter(|(header, _)| continues(header, point));
        if here.is_some_and(|(header, _)| header.kind == CommitBatchKind::Opening) {
            return Ok(here);
        }
        let elsewhere = || self.heads.iter().flatten().filter(|(header, _)| continues(header, point));
        let opening = elsewhere().find(|(header, _)| header.kind == CommitBatchKind::Opening);
        Ok(opening.copied().or(here).or_else(|| elsewhere().next().copied()))
    }

    pub(super) fn slot(&self, number: u32) -> Option<&'a JournalFile> {
        self.journal_files.iter().find(|slot| slot.number == number)
    }

    pub(super) fn header_at(&mut self, place: JournalPosition) -> Result<Option<(CommitBatchHeader, u32)>, OpenError> {
        let Some(slot) = self.slot(place.file_number) else { return Ok(None) };
        let block = self.buffer.read(slot, place.at, BLOCK as u64)?;
        Ok(block.and_then(CommitBatchHeader::decode).filter(|(header, _)| header.place == place))
    }

    /// Appends the commit's journal records to `records`. Returns false if any is damaged or missing.
    fn take_records(
        &mut self,
        header: &CommitBatchHeader,
        records: &mut Vec<ScannedRecord>,
    ) -> Result<bool, OpenError> {
        let Some(slot) = self.slot(header.place.file_number) else { return Ok(false) };
        let Some(bytes) = self.buffer.read(slot, header.place.at, header.blocks_bytes())? else { return Ok(false) };
        let content = &bytes[SECTOR..header.size_bytes as usize];
        let mut rest = content;
        for _ in 0..header.records {
            let at = header.place.at + (SECTOR + content.len() - rest.len()) as u64;
            let Some((record, behind)) = JournalRecord::decode(rest, header.incarnation) else { return Ok(false) };
            records.push(ScannedRecord::of(&record, header.number, JournalPosition { file_number: slot.number, at }));
            rest = behind;
        }
        Ok(rest.is_empty())
    }

    /// Reads the record batches of a journal data record.
    pub fn data(&mut self, journal: JournalPosition, size_bytes: u32) -> Result<Vec<u8>, OpenError> {
        let slot = self.slot(journal.file_number).expect("the scan has read this file");
        let first = journal.at / BLOCK as u64 * BLOCK as u64;
        let end = (journal.at + u64::from(size_bytes)).next_multiple_of(BLOCK as u64);
        let skip = (journal.at - first) as usize;
        let bytes = self.buffer.read(slot, first, end - first)?.expect("the scan has read it");
        Ok(bytes[skip..skip + size_bytes as usize].to_vec())
    }

    /// Reads a whole group commit, including its padding.
    pub fn commit_bytes(&mut self, commit: &ScannedCommit) -> Result<&[u8], OpenError> {
        let slot = self.slot(commit.place.file_number).expect("the scan has read this file");
        let len = commit.size_bytes.next_multiple_of(BLOCK as u64);
        Ok(self.buffer.read(slot, commit.place.at, len)?.expect("the scan has read it"))
    }
}

/// Whether a commit follows `point`: it has the next number and the previous header's checksum, and was either written
/// by the same broker run or is the first commit after a restart.
fn continues(header: &CommitBatchHeader, point: &JournalCursor) -> bool {
    header.number == point.number
        && header.previous_crc == point.previous_crc
        && (header.incarnation == point.incarnation || header.kind == CommitBatchKind::Opening)
}

fn scanned_body(body: &Body<'_>, record: JournalPosition) -> ScannedBody {
    match body {
        Body::Create { topic_id, partition, durability, log_start, topic } => ScannedBody::Create {
            topic_id: *topic_id,
            name: TopicPartition::new(*topic, *partition),
            durability: *durability,
            log_start: *log_start,
        },
        Body::Data { end, place, batches } => ScannedBody::Data {
            end: *end,
            place: *place,
            journal: JournalPosition { at: record.at + (HEAD_BYTES + DATA_BYTES) as u64, ..record },
            size_bytes: batches.len() as u32,
        },
        Body::Truncation { to, high_watermark, set_aside, left, .. } => {
            ScannedBody::Truncation { to: *to, high_watermark: *high_watermark, set_aside: *set_aside, left: *left }
        }
        Body::Delete => ScannedBody::Delete,
        Body::Faulty { from, to } => ScannedBody::Faulty { from: *from, to: *to },
        Body::DirectWrite { end, place, size_bytes, crc } => {
            ScannedBody::DirectWrite { end: *end, place: *place, size_bytes: *size_bytes, crc: *crc }
        }
        Body::Start(change) => ScannedBody::Start(*change),
        Body::Replace { from, to, compacted_end, summary } => {
            ScannedBody::Replace { from: *from, to: *to, compacted_end: *compacted_end, summary: *summary }
        }
        Body::Reset { log_start, base, set_aside, tiered } => {
            ScannedBody::Reset { log_start: *log_start, base: *base, set_aside: *set_aside, tiered: tiered.clone() }
        }
        Body::SwapIn { .. } => ScannedBody::Unsupported,
        Body::Synced { end, place, durability } => {
            ScannedBody::Synced { end: *end, place: *place, durability: *durability }
        }
        Body::LegacyTruncation { to, .. } => ScannedBody::LegacyTruncation { to: *to },
    }
}

/// A read-ahead buffer over one journal file, aligned for O_DIRECT.
pub(super) struct ReadBuffer {
    directory: PathBuf,
    buffer: AlignedBuffer,
    slot: u32,
    start: u64,
    len: u64,
}

const READ_BYTES: u64 = 1 << 20;

impl ReadBuffer {
    fn new(directory: &Path) -> Self {
        Self { directory: directory.to_owned(), buffer: AlignedBuffer::new(0), slot: 0, start: 0, len: 0 }
    }

    /// Reads whole blocks. Returns `None` if the file is too short.
    pub(super) fn read(&mut self, slot: &JournalFile, at: u64, len: u64) -> Result<Option<&[u8]>, OpenError> {
        self.read_ahead(slot, at, len, READ_BYTES)
    }

    /// Like `read`, but without reading ahead.
    fn read_only(&mut self, slot: &JournalFile, at: u64, len: u64) -> Result<Option<&[u8]>, OpenError> {
        self.read_ahead(slot, at, len, len)
    }

    fn read_ahead(&mut self, slot: &JournalFile, at: u64, len: u64, ahead: u64) -> Result<Option<&[u8]>, OpenError> {
        let Some(end) = at.checked_add(len).filter(|end| *end <= slot.size_bytes) else { return Ok(None) };
        let is_here = slot.number == self.slot && self.start <= at && end <= self.start + self.len;
        if !is_here {
            let wanted = len.max(ahead).min(slot.size_bytes - at);
            if (self.buffer.len() as u64) < wanted {
                self.buffer = AlignedBuffer::new(wanted as usize);
            }
            let read = slot.file.read_at(&mut self.buffer[..wanted as usize], at);
            let read = read.map_err(|error| io_error(&journal_file_path(&self.directory, slot.number), &error))?;
            (self.slot, self.start, self.len) = (slot.number, at, read as u64);
            if (read as u64) < len {
                return Ok(None);
            }
        }
        let skip = (at - self.start) as usize;
        Ok(Some(&self.buffer[skip..skip + len as usize]))
    }
}
