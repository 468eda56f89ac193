//! The format of journal records. Each concerns one log, and carries that log's previous end offset so that replay
//! detects gaps. Its checksum is seeded with the incarnation (a random number drawn at each startup), so stale records
//! in a reused file are rejected.
use std::sync::Arc;

use ::record::{LeaderEpoch, Offset, Timestamp, TopicId};

use crate::TieredState;
use crate::log::state::StartChange;
use crate::segment::{FileIdentity, SegmentSummary};
use crate::settings::Durability;

pub(crate) const HEAD_BYTES: usize = 32;
/// Journal records are aligned to this many bytes.
pub(crate) const ALIGN: usize = 8;
/// The size of the fields that precede the record batches in a data record.
pub(crate) const DATA_BYTES: usize = 24;

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct JournalRecord<'a> {
    pub log_id: u64,
    /// The log end offset before this record.
    pub previous_end: Offset,
    pub body: Body<'a>,
}

/// A position in a log's files: the base offset of a segment, and a byte position in it.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct SegmentPosition {
    pub segment: Offset,
    pub position: u32,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Body<'a> {
    /// A log is created.
    Create { topic_id: TopicId, partition: i32, durability: Durability, log_start: Offset, topic: &'a str },
    /// Record batches that end at offset `end`, byte for byte as they are stored at `place`.
    Data { end: Offset, place: SegmentPosition, batches: &'a [u8] },
    /// The log is deleted.
    Delete,
    /// Marks the offsets `from..to` as damaged or lost.
    Faulty { from: Offset, to: Offset },
    /// The position and checksum of data that was written straight to its segment.
    DirectWrite { end: Offset, place: SegmentPosition, size_bytes: u32, crc: u32 },
    /// The log is truncated. `left` describes its last segment afterwards. `epoch` is the log's latest leader epoch,
    /// and `high_watermark` the value after the truncation. `set_aside` numbers the directory with the backup of the
    /// removed records, or is 0 without one.
    Truncation { to: Offset, epoch: LeaderEpoch, high_watermark: Offset, set_aside: u32, left: SegmentSummary },
    /// The log's start offsets change.
    Start(StartChange),
    /// A compacted segment, already durable, replaces the segments whose base offsets are in `from..to`.
    /// Everything below `compacted_end` has then been compacted.
    Replace { from: Offset, to: Offset, compacted_end: Offset, summary: SegmentSummary },
    /// The log is emptied and restarts at a new offset. Its first segment begins at `base`, which may be below
    /// `log_start` if that lies within a batch. `set_aside` is as in `Truncation`. With `tiered`, the log is tiered and
    /// continues from that state.
    Reset { log_start: Offset, base: Offset, set_aside: u32, tiered: Option<Arc<TieredState>> },
    /// A log arrives from another log directory. The format reserves this kind, but no release writes it.
    SwapIn { entry: &'a [u8] },
    /// Everything below `end` is in synced segments. Earlier releases kept `durability=relaxed` logs outside the
    /// journal, and wrote this record regularly. This release writes it once for each such log.
    Synced { end: Offset, place: SegmentPosition, durability: Durability },
    /// The truncation record of earlier releases.
    LegacyTruncation { to: Offset, epoch: LeaderEpoch },
}

impl Body<'_> {
    pub fn kind(&self) -> u8 {
        match self {
            Body::Create { .. } => 1,
            Body::Data { .. } => 2,
            Body::DirectWrite { .. } => 3,
            Body::LegacyTruncation { .. } => 4,
            Body::Start(StartChange::Partition(_)) => 5,
            Body::Delete => 6,
            Body::SwapIn { .. } => 7,
            Body::Replace { .. } => 8,
            Body::Synced { .. } => 9,
            Body::Faulty { .. } => 10,
            Body::Truncation { .. } => 11,
            Body::Reset { tiered: None, .. } => 12,
            Body::Start(StartChange::Tiered(_)) => 13,
            Body::Start(StartChange::Local(_)) => 14,
            Body::Reset { tiered: Some(_), .. } => 15,
        }
    }

    /// Encodes the body, except for the record batches of a data record, which `CommitBatchBuilder` copies itself.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Body::Create { topic_id, partition, durability, log_start, topic } => {
                out.extend_from_slice(&topic_id.0);
                out.extend_from_slice(&log_start.0.to_be_bytes());
                out.extend_from_slice(&partition.to_be_bytes());
                out.push(durability_code(*durability));
                out.extend_from_slice(topic.as_bytes());
            }
            Body::Truncation { to, epoch, high_watermark, set_aside, left } => {
                out.extend_from_slice(&to.0.to_be_bytes());
                out.extend_from_slice(&high_watermark.0.to_be_bytes());
                out.extend_from_slice(&epoch.0.to_be_bytes());
                out.extend_from_slice(&set_aside.to_be_bytes());
                put_summary(out, left);
            }
            Body::Data { end, place, .. } => {
                out.extend_from_slice(&end.0.to_be_bytes());
                put_place(out, place);
                out.extend_from_slice(&[0; 4]);
            }
            Body::Delete => {}
            Body::Faulty { from, to } => {
                out.extend_from_slice(&from.0.to_be_bytes());
                out.extend_from_slice(&to.0.to_be_bytes());
            }
            Body::DirectWrite { end, place, size_bytes, crc } => {
                out.extend_from_slice(&end.0.to_be_bytes());
                put_place(out, place);
                out.extend_from_slice(&size_bytes.to_be_bytes());
                out.extend_from_slice(&crc.to_be_bytes());
            }
            Body::Start(StartChange::Local(to) | StartChange::Partition(to)) => {
                out.extend_from_slice(&to.0.to_be_bytes())
            }
            Body::Start(StartChange::Tiered(is_tiered)) => out.push((*is_tiered).into()),
            Body::Replace { from, to, compacted_end, summary } => {
                for offset in [from, to, compacted_end] {
                    out.extend_from_slice(&offset.0.to_be_bytes());
                }
                put_summary(out, summary);
            }
            Body::Reset { log_start, base, set_aside, tiered } => {
                out.extend_from_slice(&log_start.0.to_be_bytes());
                out.extend_from_slice(&base.0.to_be_bytes());
                out.extend_from_slice(&set_aside.to_be_bytes());
                if let Some(state) = tiered {
                    state.encode(out);
                }
            }
            Body::SwapIn { entry } => out.extend_from_slice(entry),
            Body::Synced { end, place, durability } => {
                out.extend_from_slice(&end.0.to_be_bytes());
                put_place(out, place);
                out.push(durability_code(*durability));
            }
            Body::LegacyTruncation { to, epoch } => {
                out.extend_from_slice(&to.0.to_be_bytes());
                out.extend_from_slice(&epoch.0.to_be_bytes());
            }
        }
    }
}

impl<'a> JournalRecord<'a> {
    /// Returns the record at the start of `bytes` and the remaining bytes, or `None` if there is no valid record.
    pub fn decode(bytes: &'a [u8], incarnation: u64) -> Option<(JournalRecord<'a>, &'a [u8])> {
        let head = bytes.get(..HEAD_BYTES)?;
        let size = u32::from_be_bytes(head[4..8].try_into().ok()?) as usize;
        let whole = bytes.get(..size).filter(|_| size >= HEAD_BYTES)?;
        let crc = u32::from_be_bytes(head[0..4].try_into().ok()?);
        if crc != checksum(incarnation, &whole[4..]) {
            return None;
        }
        let mut fields = Fields(&whole[HEAD_BYTES..]);
        let identity = FileIdentity::decode(u32::from_be_bytes(head[12..16].try_into().ok()?));
        let record = JournalRecord {
            log_id: u64::from_be_bytes(head[16..24].try_into().ok()?),
            previous_end: Offset(i64::from_be_bytes(head[24..32].try_into().ok()?)),
            body: decode_body(head[8], identity, &mut fields)?,
        };
        let rest = bytes.get(size.next_multiple_of(ALIGN)..).unwrap_or_default();
        Some((record, rest))
    }
}

/// Fills in the header and checksum of a journal record whose body is already in place.
pub(crate) fn finish(record: &mut [u8], incarnation: u64, body: &Body<'_>, log_id: u64, previous_end: Offset) {
    let size = u32::try_from(record.len()).expect("a record is smaller than 4 GiB");
    record[4..8].copy_from_slice(&size.to_be_bytes());
    record[8] = body.kind();
    record[9..16].fill(0);
    // Earlier builds ignore these bytes, and would take a longer body for damage.
    if let Body::Replace { summary, .. } | Body::Truncation { left: summary, .. } = body {
        record[12..16].copy_from_slice(&summary.identity.encode().to_be_bytes());
    }
    record[16..24].copy_from_slice(&log_id.to_be_bytes());
    record[24..32].copy_from_slice(&previous_end.0.to_be_bytes());
    let crc = checksum(incarnation, &record[4..]);
    record[0..4].copy_from_slice(&crc.to_be_bytes());
}

fn checksum(incarnation: u64, bytes: &[u8]) -> u32 {
    record::crc32c_of_parts([&incarnation.to_be_bytes()[..], bytes])
}

fn decode_body<'a>(kind: u8, identity: FileIdentity, fields: &mut Fields<'a>) -> Option<Body<'a>> {
    let body = match kind {
        1 => Body::Create {
            topic_id: TopicId(fields.take()?),
            log_start: fields.offset()?,
            partition: fields.i32()?,
            durability: fields.durability()?,
            topic: std::str::from_utf8(fields.rest()).ok()?,
        },
        2 => {
            let (end, place) = (fields.offset()?, fields.place()?);
            fields.u32()?;
            Body::Data { end, place, batches: fields.rest() }
        }
        3 => Body::DirectWrite {
            end: fields.offset()?,
            place: fields.place()?,
            size_bytes: fields.u32()?,
            crc: fields.u32()?,
        },
        4 => Body::LegacyTruncation { to: fields.offset()?, epoch: LeaderEpoch(fields.i32()?) },
        5 => Body::Start(StartChange::Partition(fields.offset()?)),
        6 => Body::Delete,
        7 => Body::SwapIn { entry: fields.rest() },
        8 => Body::Replace {
            from: fields.offset()?,
            to: fields.offset()?,
            compacted_end: fields.offset()?,
            summary: SegmentSummary { identity, ..fields.summary()? },
        },
        9 => Body::Synced { end: fields.offset()?, place: fields.place()?, durability: fields.durability()? },
        10 => Body::Faulty { from: fields.offset()?, to: fields.offset()? },
        11 => Body::Truncation {
            to: fields.offset()?,
            high_watermark: fields.offset()?,
            epoch: LeaderEpoch(fields.i32()?),
            set_aside: fields.u32()?,
            left: SegmentSummary { identity, ..fields.summary()? },
        },
        12 | 15 => Body::Reset {
            log_start: fields.offset()?,
            base: fields.offset()?,
            set_aside: fields.u32()?,
            tiered: if kind == 15 { Some(Arc::new(TieredState::decode(&mut fields.0)?)) } else { None },
        },
        13 => Body::Start(StartChange::Tiered(fields.u8()? == 1)),
        14 => Body::Start(StartChange::Local(fields.offset()?)),
        _ => return None,
    };
    fields.0.is_empty().then_some(body)
}

fn put_place(out: &mut Vec<u8>, place: &SegmentPosition) {
    out.extend_from_slice(&place.segment.0.to_be_bytes());
    out.extend_from_slice(&place.position.to_be_bytes());
}

/// Encodes a segment summary for a journal record or a checkpoint, each of which has `identity` elsewhere.
pub(crate) fn put_summary(out: &mut Vec<u8>, summary: &SegmentSummary) {
    for number in [
        summary.base_offset.0,
        summary.end_offset.0,
        summary.created.0,
        summary.first_timestamp.0,
        summary.max_timestamp.0,
        summary.max_timestamp_offset.0,
    ] {
        out.extend_from_slice(&number.to_be_bytes());
    }
    out.extend_from_slice(&summary.size_bytes.to_be_bytes());
    out.extend_from_slice(&summary.generation.to_be_bytes());
}

pub(crate) fn durability_code(durability: Durability) -> u8 {
    match durability {
        Durability::Flush => 0,
        Durability::Relaxed => 1,
    }
}

/// A bounds-checked reader of big-endian fields.
pub(crate) struct Fields<'a>(pub &'a [u8]);

impl<'a> Fields<'a> {
    pub fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (field, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*field)
    }

    pub fn slice(&mut self, len: usize) -> Option<&'a [u8]> {
        let (slice, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(slice)
    }

    pub fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.0)
    }

    pub fn u8(&mut self) -> Option<u8> {
        self.take().map(|[byte]| byte)
    }

    pub fn u16(&mut self) -> Option<u16> {
        self.take().map(u16::from_be_bytes)
    }

    pub fn u32(&mut self) -> Option<u32> {
        self.take().map(u32::from_be_bytes)
    }

    pub fn u64(&mut self) -> Option<u64> {
        self.take().map(u64::from_be_bytes)
    }

    pub fn i32(&mut self) -> Option<i32> {
        self.take().map(i32::from_be_bytes)
    }

    pub fn i64(&mut self) -> Option<i64> {
        self.take().map(i64::from_be_bytes)
    }

    pub fn offset(&mut self) -> Option<Offset> {
        self.i64().map(Offset)
    }

    pub fn summary(&mut self) -> Option<SegmentSummary> {
        Some(SegmentSummary {
            base_offset: self.offset()?,
            end_offset: self.offset()?,
            created: Timestamp(self.i64()?),
            first_timestamp: Timestamp(self.i64()?),
            identity: FileIdentity::Unknown,
            max_timestamp: Timestamp(self.i64()?),
            max_timestamp_offset: self.offset()?,
            size_bytes: self.u32()?,
            generation: self.u32()?,
        })
    }

    pub fn place(&mut self) -> Option<SegmentPosition> {
        Some(SegmentPosition { segment: self.offset()?, position: self.u32()? })
    }

    pub fn durability(&mut self) -> Option<Durability> {
        match self.u8()? {
            0 => Some(Durability::Flush),
            1 => Some(Durability::Relaxed),
            _ => None,
        }
    }
}
