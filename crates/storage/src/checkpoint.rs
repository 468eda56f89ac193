//! The format of checkpoint files. A checkpoint records where replay of the journal (the write-ahead log shared by all
//! partitions of a log directory) begins, and the state of each log at that point. Two files are written alternately,
//! so a torn write leaves the other intact; the sequence number and checksum identify the newest valid one.
use std::fmt;
use std::ops::Range;

use record::{LeaderEpoch, Offset, TopicId, TopicPartition};

use crate::journal::record::{Fields, SegmentPosition, durability_code, put_summary};
use crate::journal::{JournalCursor, JournalPosition};
use crate::leader_epochs::LeaderEpochs;
use crate::log::state::LogPosition;
use crate::producer_memory::RecoveryBudget;
use crate::producer_state::{ProducerState, Snapshot, SnapshotInfo};
use crate::segment::{FileIdentity, SegmentSummary};
use crate::settings::Durability;

const MAGIC: &[u8; 8] = b"OTTLACKP";
const VERSION: u16 = 2;
/// The version of a checkpoint that has a tiered log. Any other is written so that older builds can read it.
const TIERED_VERSION: u16 = 3;
/// The bit of an entry's durability byte which says that the start of the partition follows.
const TIERED: u8 = 0x80;
/// The version of a checkpoint with a log that may have a hole. Older builds must refuse it, since their recovery can
/// truncate a segment at its hole. Unlike the format in `meta.properties`, it can be raised on a full disk.
const HOLE_VERSION: u16 = 4;
/// The bit of an entry's durability byte which says that a segment may have a hole.
const MAY_HAVE_HOLE: u8 = 0x40;
const HEADER_BYTES: usize = 88;
/// The most bytes read from a checkpoint file, so that a bogus file cannot exhaust memory.
pub(crate) const FILE_BYTES_MAX: u64 = 4 << 30;

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct CheckpointHeader {
    /// The checkpoint with the higher number is the newer one.
    pub sequence: u64,
    /// All log ids in use, now or earlier, are lower than this.
    pub next_log_id: u64,
    /// Where journal replay begins.
    pub journal_start: JournalCursor,
    /// The newest journal commit that was known to be durable.
    pub durable_commit: u64,
    /// The minimum size of a journal file. A smaller one has been truncated.
    pub journal_file_bytes: u64,
    /// Whether the shutdown was clean, so that the journal ends with `durable_commit`.
    pub is_clean: bool,
    pub entries: u32,
}

/// The state of one log at the time the checkpoint captured it.
#[derive(Debug)]
pub(crate) struct CheckpointEntry {
    pub log_id: u64,
    pub topic_id: TopicId,
    pub name: TopicPartition,
    pub durability: Durability,
    /// The log end offset. Everything below is durable, and `segments`, `epochs` and `producers` are exact up to here.
    pub end: Offset,
    /// The recovery point: everything below is in synced segments. `synced.offset <= end`
    pub synced: LogPosition,
    /// The start of the partition, if the log is tiered.
    pub tiered_start: Option<Offset>,
    pub log_start: Offset,
    /// Whether a hole below `log_start` has been planned in one of the segments.
    pub may_have_hole: bool,
    pub high_watermark: Offset,
    /// The number of the last journal commit whose non-append operations (such as truncations) this state reflects.
    pub lsn: u64,
    /// Everything below this offset has been compacted.
    pub compacted_end: Offset,
    pub segments: Vec<SegmentSummary>,
    pub epochs: LeaderEpochs,
    pub faulty: Vec<Range<Offset>>,
    pub producers: ProducerState,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum CheckpointError {
    /// The checksum does not match the content.
    Checksum,
    /// The checksum is valid but the content is inconsistent: a bug in Ottla, or a forged file.
    Content { entry: u32 },
    /// The file does not begin with a checkpoint's magic bytes.
    Magic,
    /// The file is shorter than its header or its length field requires.
    Short { bytes: usize, needed: u64 },
    /// The format version is unknown to this build.
    Version { version: u16 },
}

/// Encodes a checkpoint, one log entry at a time.
#[derive(Clone)]
pub(crate) struct CheckpointBuilder {
    bytes: Vec<u8>,
    /// The identity of each segment's file. They follow the checksum, where earlier builds ignore them.
    trailer: Vec<u8>,
    entries: u32,
    version: u16,
}

impl CheckpointBuilder {
    pub fn new() -> Self {
        Self { bytes: vec![0; HEADER_BYTES], trailer: Vec::new(), entries: 0, version: VERSION }
    }

    pub fn size_bytes(&self) -> u64 {
        (self.bytes.len() + self.trailer.len()) as u64
    }

    pub fn push(&mut self, entry: &CheckpointEntryView<'_>) {
        // `decode_entry` rejects an entry that violates these conditions, and with it the whole checkpoint.
        let are_in_order = entry.segments.is_sorted_by(|one, next| one.base_offset < next.base_offset);
        assert!(
            are_in_order && !entry.segments.is_empty(),
            "the segments of {} are in order: {:?}",
            entry.name,
            entry.segments
        );
        assert!(entry.synced.offset <= entry.end, "the recovery point is not above the log end");
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&[0; 4]);
        entry.encode(&mut self.bytes);
        let len = (self.bytes.len() - start - 4) as u32;
        self.bytes[start..start + 4].copy_from_slice(&len.to_be_bytes());
        self.entries += 1;

        for segment in entry.segments {
            put(&mut self.trailer, segment.identity.encode().to_be_bytes());
        }
        if entry.tiered_start.is_some() {
            self.version = self.version.max(TIERED_VERSION);
        }
        if entry.may_have_hole {
            self.version = HOLE_VERSION;
        }
    }

    pub fn finish(mut self, header: &CheckpointHeader) -> Vec<u8> {
        let point = &header.journal_start;
        assert!(point.number <= header.durable_commit + 1, "replay skips no commit batch");
        let out = &mut self.bytes;
        let total = out.len() as u64 + 4;
        out[0..8].copy_from_slice(MAGIC);
        out[8..10].copy_from_slice(&self.version.to_be_bytes());
        out[10] = header.is_clean.into();
        out[12..16].copy_from_slice(&self.entries.to_be_bytes());
        out[16..24].copy_from_slice(&total.to_be_bytes());
        out[24..32].copy_from_slice(&header.sequence.to_be_bytes());
        out[32..40].copy_from_slice(&header.next_log_id.to_be_bytes());
        out[40..48].copy_from_slice(&header.durable_commit.to_be_bytes());
        out[48..56].copy_from_slice(&point.number.to_be_bytes());
        out[56..64].copy_from_slice(&point.incarnation.to_be_bytes());
        out[64..72].copy_from_slice(&point.place.at.to_be_bytes());
        out[72..76].copy_from_slice(&point.place.file_number.to_be_bytes());
        out[76..80].copy_from_slice(&point.previous_crc.to_be_bytes());
        out[80..88].copy_from_slice(&header.journal_file_bytes.to_be_bytes());
        let crc = record::crc32c(out);
        out.extend_from_slice(&crc.to_be_bytes());

        // The trailer's checksum covers the checkpoint's, so a leftover of another checkpoint does not pass.
        let covered_from = out.len() - 4;
        out.extend_from_slice(&self.trailer);
        let trailer_crc = trailer_checksum(&out[covered_from..]);
        put(out, trailer_crc.to_be_bytes());
        self.bytes
    }
}

/// The same as [`CheckpointEntry`] (one log's state in a checkpoint), but borrowed from the locked log.
pub(crate) struct CheckpointEntryView<'a> {
    pub log_id: u64,
    pub topic_id: TopicId,
    pub name: &'a TopicPartition,
    pub durability: Durability,
    pub end: Offset,
    pub synced: LogPosition,
    pub tiered_start: Option<Offset>,
    pub log_start: Offset,
    pub may_have_hole: bool,
    pub high_watermark: Offset,
    pub lsn: u64,
    pub compacted_end: Offset,
    pub segments: &'a [SegmentSummary],
    pub epochs: &'a LeaderEpochs,
    pub faulty: &'a [Range<Offset>],
    pub producers: &'a ProducerState,
}

impl CheckpointEntryView<'_> {
    fn encode(&self, out: &mut Vec<u8>) {
        put(out, self.log_id.to_be_bytes());
        put(out, self.topic_id.0);
        put(out, self.name.partition.to_be_bytes());
        let flags = self.tiered_start.map_or(0, |_| TIERED) | if self.may_have_hole { MAY_HAVE_HOLE } else { 0 };
        put(out, [durability_code(self.durability) | flags]);
        if let Some(start) = self.tiered_start {
            put(out, start.0.to_be_bytes());
        }
        put(out, (self.name.topic.len() as u16).to_be_bytes());
        out.extend_from_slice(self.name.topic.as_bytes());
        for offset in [self.end, self.synced.offset, self.synced.place.segment, self.log_start, self.high_watermark] {
            put(out, offset.0.to_be_bytes());
        }
        put(out, self.synced.place.position.to_be_bytes());
        put(out, self.lsn.to_be_bytes());
        put(out, self.compacted_end.0.to_be_bytes());
        put(out, (self.segments.len() as u32).to_be_bytes());
        for segment in self.segments {
            put_summary(out, segment);
        }
        put(out, (self.faulty.len() as u32).to_be_bytes());
        for range in self.faulty {
            put(out, range.start.0.to_be_bytes());
            put(out, range.end.0.to_be_bytes());
        }
        self.epochs.encode(out);
        let last_leader_epoch = self.epochs.latest().map_or(LeaderEpoch::NONE, |latest| latest.epoch);
        let info = SnapshotInfo { log_id: self.log_id, lsn: self.lsn, last_leader_epoch };
        out.extend_from_slice(&Snapshot::encode(self.producers, &info));
    }
}

fn put<const N: usize>(out: &mut Vec<u8>, bytes: [u8; N]) {
    out.extend_from_slice(&bytes);
}

/// Decodes a checkpoint file. Allocates only in proportion to the size of `bytes`.
pub(crate) fn decode(bytes: &[u8]) -> Result<(CheckpointHeader, Vec<CheckpointEntry>), CheckpointError> {
    decode_within(bytes, usize::MAX)
}

/// Verifies the checksum of a checkpoint file, and returns its header and its encoded entries.
pub(crate) fn verify(bytes: &[u8]) -> Result<(CheckpointHeader, &[u8]), CheckpointError> {
    let short = |needed| CheckpointError::Short { bytes: bytes.len(), needed };
    let head = bytes.get(..HEADER_BYTES).ok_or(short(HEADER_BYTES as u64))?;
    if !head.starts_with(MAGIC) {
        return Err(CheckpointError::Magic);
    }
    let mut fields = Fields(&head[8..]);
    let (version, total) = (fields.u16().unwrap_or(0), u64::from_be_bytes(head[16..24].try_into().expect("8 bytes")));
    if !(VERSION..=HOLE_VERSION).contains(&version) {
        return Err(CheckpointError::Version { version });
    }
    // Leftover bytes of an older, longer checkpoint may follow.
    let whole = usize::try_from(total).ok().and_then(|total| bytes.get(..total)).ok_or(short(total))?;
    let (content, crc) = whole.split_last_chunk::<4>().ok_or(short(total))?;
    if content.len() < HEADER_BYTES || record::crc32c(content) != u32::from_be_bytes(*crc) {
        return Err(CheckpointError::Checksum);
    }
    let header = decode_header(head).ok_or(CheckpointError::Content { entry: 0 })?;
    Ok((header, &content[HEADER_BYTES..]))
}

/// Like [`decode`], but forgets the oldest producers as soon as all of them take more than `producer_bytes_max`.
pub(crate) fn decode_within(
    bytes: &[u8],
    producer_bytes_max: usize,
) -> Result<(CheckpointHeader, Vec<CheckpointEntry>), CheckpointError> {
    let (header, encoded) = verify(bytes)?;
    let mut fields = Fields(encoded);
    let mut budget = RecoveryBudget::new(producer_bytes_max);
    let mut entries = Vec::new();
    for entry in 0..header.entries {
        let wrong = CheckpointError::Content { entry };
        let len = fields.u32().ok_or(wrong.clone())? as usize;
        let mut entry = Fields(fields.slice(len).ok_or(wrong.clone())?);
        let entry = decode_entry(&mut entry).ok_or(wrong)?;

        let added_bytes = entry.producers.size_bytes();
        entries.push(entry);
        budget.grow(added_bytes, entries.iter_mut().map(|entry| &mut entry.producers));
    }
    if !fields.0.is_empty() {
        return Err(CheckpointError::Content { entry: header.entries });
    }

    apply_trailer(&bytes[HEADER_BYTES + encoded.len()..], &mut entries);
    Ok((header, entries))
}

/// Gives the segments the identities of their files, if the trailer is intact. `bytes` begin at the checkpoint's checksum.
fn apply_trailer(bytes: &[u8], entries: &mut [CheckpointEntry]) {
    let count: usize = entries.iter().map(|entry| entry.segments.len()).sum();
    let mut fields = Fields(bytes);
    let Some(covered) = fields.slice(4 + 4 * count) else { return };
    if fields.u32() != Some(trailer_checksum(covered)) {
        return;
    }

    let mut crcs = Fields(&covered[4..]);
    for segment in entries.iter_mut().flat_map(|entry| &mut entry.segments) {
        segment.identity = crcs.u32().map_or(FileIdentity::Unknown, FileIdentity::decode);
    }
}

/// The CRC is inverted, so that earlier builds ignore the trailer. They identify a segment by its first batch of any kind, and
/// would take one that begins with a transaction marker for another partition's.
fn trailer_checksum(covered: &[u8]) -> u32 {
    !record::crc32c(covered)
}

fn decode_header(head: &[u8]) -> Option<CheckpointHeader> {
    let is_clean = head[10] == 1;
    let mut fields = Fields(&head[12..]);
    let entries = fields.u32()?;
    fields.u64()?;
    let (sequence, next_log_id, durable_commit) = (fields.u64()?, fields.u64()?, fields.u64()?);
    let (number, incarnation, at) = (fields.u64()?, fields.u64()?, fields.u64()?);
    let (slot, previous_crc, journal_file_bytes) = (fields.u32()?, fields.u32()?, fields.u64()?);
    let journal_start =
        JournalCursor { number, incarnation, previous_crc, place: JournalPosition { file_number: slot, at } };
    Some(CheckpointHeader {
        sequence,
        next_log_id,
        journal_start,
        durable_commit,
        journal_file_bytes,
        is_clean,
        entries,
    })
}

fn decode_entry(fields: &mut Fields<'_>) -> Option<CheckpointEntry> {
    let log_id = fields.u64()?;
    let topic_id = TopicId(fields.take()?);
    let partition = fields.i32()?;
    let flags = fields.u8()?;
    let durability = Fields(&[flags & !(TIERED | MAY_HAVE_HOLE)]).durability()?;
    let tiered_start = if flags & TIERED == 0 { None } else { Some(fields.offset()?) };
    let topic_len = fields.u16()?;
    let topic = std::str::from_utf8(fields.slice(topic_len.into())?).ok()?;
    let [end, synced, segment, log_start, high_watermark] = [(); 5].map(|()| fields.offset());
    let place = SegmentPosition { segment: segment?, position: fields.u32()? };
    let lsn = fields.u64()?;
    let compacted_end = fields.offset()?;
    let mut segments = Vec::new();
    for _ in 0..fields.u32()? {
        segments.push(fields.summary()?);
    }
    let mut faulty = Vec::new();
    for _ in 0..fields.u32()? {
        faulty.push(fields.offset()?..fields.offset()?);
    }
    let epochs = LeaderEpochs::decode(&mut fields.0).ok()?;
    let snapshot = Snapshot::decode(fields.rest()).ok()?;
    let in_order = segments.windows(2).all(|pair| pair[0].base_offset < pair[1].base_offset);
    if snapshot.info.log_id != log_id || segments.is_empty() || !in_order || tiered_start > log_start {
        return None;
    }
    Some(CheckpointEntry {
        log_id,
        topic_id,
        name: TopicPartition::new(topic, partition),
        durability,
        end: end?,
        synced: LogPosition { offset: synced?, place },
        tiered_start,
        log_start: log_start?,
        may_have_hole: flags & MAY_HAVE_HOLE != 0,
        high_watermark: high_watermark?,
        lsn,
        compacted_end,
        segments,
        epochs,
        faulty,
        producers: snapshot.state,
    })
}

impl fmt::Display for CheckpointError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CheckpointError::Checksum => f.write_str("the checksum does not match"),
            CheckpointError::Content { entry } => write!(f, "entry {entry} is inconsistent"),
            CheckpointError::Magic => f.write_str("not a checkpoint"),
            CheckpointError::Short { bytes, needed } => write!(f, "{bytes} bytes instead of {needed}"),
            CheckpointError::Version { version } => {
                write!(f, "format version {version}; this build knows {VERSION} to {HOLE_VERSION}")
            }
        }
    }
}
