//! Encodes and decodes producer state snapshots, so that recovery need not read a log from its beginning. An invalid
//! snapshot is always an error, never an empty state, and the caller then rebuilds the state from the log.
//!
//! docs/format.md gives the layout (`OTPS`). The length and a checksum are at both ends, so that neither a truncated
//! file nor halves of two different snapshots are accepted.

use std::fmt;

use record::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::entry::{BATCHES_MAX, BatchMetadata, ProducerEntry};
use super::transactions::AbortedTransaction;
use super::{ProducerState, UnseenBatches};
use crate::journal::record::Fields;

/// The header fields of a producer snapshot.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SnapshotInfo {
    pub log_id: u64,
    pub lsn: u64,
    pub last_leader_epoch: LeaderEpoch,
}

/// A decoded producer snapshot.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub info: SnapshotInfo,
    pub state: ProducerState,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SnapshotError {
    /// A checksum does not match the content.
    Checksum { stored: u32, computed: u32 },
    /// The checksums are valid but the content is inconsistent, which means a bug in the writer.
    Content,
    /// A length field does not match the size of the snapshot.
    Length { stored: usize, bytes: usize },
    /// The bytes do not begin with the magic of a producer snapshot.
    Magic,
    /// The format version is unknown to this build.
    Version { version: u16 },
}

const MAGIC: [u8; 4] = *b"OTPS";
/// The format version without aborted transactions, which is the only one that early releases can read.
const VERSION: u16 = 1;
const ABORTED_VERSION: u16 = 2;
const HEADER_BYTES: usize = 52;
const TRAILER_BYTES: usize = 8;
const BATCH_BYTES: usize = 24;
/// The encoded size of a producer entry without its batches.
const PRODUCER_BYTES: usize = 31;
const TRANSACTION_BYTES: usize = 24;
const ABORTED_BYTES: usize = 32;

impl Snapshot {
    pub fn encode(state: &ProducerState, info: &SnapshotInfo) -> Vec<u8> {
        let mut out = Vec::with_capacity(size_bytes(state));
        out.extend_from_slice(&MAGIC);
        out.extend_from_slice(&version_of(state).to_be_bytes());
        out.extend_from_slice(&[0; 2]);
        out.extend_from_slice(&(size_bytes(state) as u32).to_be_bytes());
        out.extend_from_slice(&info.log_id.to_be_bytes());
        out.extend_from_slice(&info.lsn.to_be_bytes());
        out.extend_from_slice(&state.end.0.to_be_bytes());
        out.extend_from_slice(&info.last_leader_epoch.0.to_be_bytes());
        out.extend_from_slice(&(state.producers.len() as u32).to_be_bytes());
        out.extend_from_slice(&(transaction_count(state) as u32).to_be_bytes());
        put_crc(&mut out);
        for (id, entry) in &state.producers {
            put_producer(&mut out, *id, entry);
        }
        let unreplicated = state.transactions.unreplicated.iter().map(|(first, (id, marker))| (*id, *first, *marker));
        let unseen = state.unseen().map(|unseen| (ProducerId::NONE, unseen.first_in_doubt, unseen.end));
        for (id, first, marker) in unseen.into_iter().chain(unreplicated) {
            for field in [id.0, first.0, marker.0] {
                out.extend_from_slice(&field.to_be_bytes());
            }
        }
        let aborted = &state.transactions.aborted;
        if !aborted.is_empty() {
            out.extend_from_slice(&(aborted.len() as u32).to_be_bytes());
        }
        for one in aborted {
            for field in [one.producer_id.0, one.first_offset.0, one.last_offset.0, one.last_stable_offset.0] {
                out.extend_from_slice(&field.to_be_bytes());
            }
        }
        let size = (out.len() + TRAILER_BYTES) as u32;
        assert_eq!(size as usize, size_bytes(state), "the length written first must be the true one");
        out.extend_from_slice(&size.to_be_bytes());
        put_crc(&mut out);
        out
    }

    /// Decodes a snapshot. Allocates only in proportion to the size of `bytes`.
    pub fn decode(bytes: &[u8]) -> Result<Snapshot, SnapshotError> {
        let (header, _) = bytes.split_at_checked(HEADER_BYTES).ok_or(wrong_length(bytes, HEADER_BYTES))?;
        if !header.starts_with(&MAGIC) {
            return Err(SnapshotError::Magic);
        }
        let mut fields = Fields(&header[MAGIC.len()..]);
        let version = u16::from_be_bytes(fields.take().ok_or(SnapshotError::Content)?);
        if !(VERSION..=ABORTED_VERSION).contains(&version) {
            return Err(SnapshotError::Version { version });
        }
        check_crc(header)?;
        check_lengths(bytes)?;
        check_crc(bytes)?;
        decode_checked(bytes, version).ok_or(SnapshotError::Content)
    }
}

fn version_of(state: &ProducerState) -> u16 {
    if state.transactions.aborted.is_empty() { VERSION } else { ABORTED_VERSION }
}

/// Unseen batches are stored as a decided transaction without a producer, which earlier releases forget as such.
fn transaction_count(state: &ProducerState) -> usize {
    state.transactions.unreplicated.len() + usize::from(state.unseen().is_some())
}

fn size_bytes(state: &ProducerState) -> usize {
    let aborted_bytes = match state.transactions.aborted.len() {
        0 => 0,
        count => 4 + count * ABORTED_BYTES,
    };
    let batches: usize = state.producers.values().map(|entry| entry.batches().len()).sum();
    HEADER_BYTES
        + state.producers.len() * PRODUCER_BYTES
        + batches * BATCH_BYTES
        + transaction_count(state) * TRANSACTION_BYTES
        + aborted_bytes
        + TRAILER_BYTES
}

fn put_producer(out: &mut Vec<u8>, id: ProducerId, entry: &ProducerEntry) {
    out.extend_from_slice(&id.0.to_be_bytes());
    out.extend_from_slice(&entry.epoch.0.to_be_bytes());
    out.extend_from_slice(&entry.coordinator_epoch.to_be_bytes());
    out.extend_from_slice(&entry.last_timestamp.0.to_be_bytes());
    out.extend_from_slice(&entry.txn_first_offset.unwrap_or(Offset::NONE).0.to_be_bytes());
    out.push(entry.batches().len() as u8);
    for batch in entry.batches() {
        out.extend_from_slice(&batch.last_sequence.0.to_be_bytes());
        out.extend_from_slice(&batch.last_offset.0.to_be_bytes());
        out.extend_from_slice(&batch.offset_delta.to_be_bytes());
        out.extend_from_slice(&batch.timestamp.0.to_be_bytes());
    }
}

fn put_crc(out: &mut Vec<u8>) {
    let crc = record::crc32c(out);
    out.extend_from_slice(&crc.to_be_bytes());
}

/// Checks that the last four bytes are the checksum of all bytes before them.
fn check_crc(bytes: &[u8]) -> Result<(), SnapshotError> {
    let (covered, stored) = bytes.split_last_chunk().ok_or(SnapshotError::Content)?;
    let (stored, computed) = (u32::from_be_bytes(*stored), record::crc32c(covered));
    if stored == computed { Ok(()) } else { Err(SnapshotError::Checksum { stored, computed }) }
}

/// Checks the length fields in the header and the trailer against the actual size.
fn check_lengths(bytes: &[u8]) -> Result<(), SnapshotError> {
    let at = |at: usize| bytes.get(at..at + 4).map(|field| u32::from_be_bytes(field.try_into().expect("four bytes")));
    let first = at(8).ok_or(SnapshotError::Content)? as usize;
    if first != bytes.len() || first < HEADER_BYTES + TRAILER_BYTES {
        return Err(wrong_length(bytes, first));
    }
    let last = at(bytes.len() - TRAILER_BYTES).ok_or(SnapshotError::Content)? as usize;
    if last == first { Ok(()) } else { Err(wrong_length(bytes, last)) }
}

fn wrong_length(bytes: &[u8], stored: usize) -> SnapshotError {
    SnapshotError::Length { stored, bytes: bytes.len() }
}

/// Decodes a snapshot whose checksums are valid. Returns `None` if its content is inconsistent.
fn decode_checked(bytes: &[u8], version: u16) -> Option<Snapshot> {
    let mut fields = Fields(&bytes[12..bytes.len() - TRAILER_BYTES]);
    let log_id = u64::from_be_bytes(fields.take()?);
    let lsn = u64::from_be_bytes(fields.take()?);
    let end = Offset(fields.i64()?);
    let last_leader_epoch = LeaderEpoch(fields.i32()?);
    let producers = fields.i32()?;
    let transactions = fields.i32()?;
    fields.i32()?; // Skips the header's checksum.

    let mut state = ProducerState::new(end);
    for _ in 0..producers {
        let (id, entry) = take_producer(&mut fields)?;
        if let Some(first) = entry.txn_first_offset {
            state.transactions.begin(id, first);
        }
        if state.producers.insert(id, Box::new(entry)).is_some() {
            return None;
        }
    }
    for _ in 0..transactions {
        let (id, first, marker) = (ProducerId(fields.i64()?), Offset(fields.i64()?), Offset(fields.i64()?));
        match id {
            ProducerId::NONE => state.add_unseen(UnseenBatches { first_in_doubt: first, end: marker }),
            _ => _ = state.transactions.unreplicated.insert(first, (id, marker)),
        }
    }
    let aborted = if version == ABORTED_VERSION { fields.i32()? } else { 0 };
    for _ in 0..aborted {
        state.transactions.aborted.push(AbortedTransaction {
            producer_id: ProducerId(fields.i64()?),
            first_offset: Offset(fields.i64()?),
            last_offset: Offset(fields.i64()?),
            last_stable_offset: Offset(fields.i64()?),
        });
    }
    let info = SnapshotInfo { log_id, lsn, last_leader_epoch };
    fields.0.is_empty().then_some(Snapshot { info, state })
}

fn take_producer(fields: &mut Fields<'_>) -> Option<(ProducerId, ProducerEntry)> {
    let id = ProducerId(fields.i64()?);
    let mut entry = ProducerEntry::in_epoch(ProducerEpoch(i16::from_be_bytes(fields.take()?)));
    let coordinator_epoch = fields.i32()?;
    let last_timestamp = Timestamp(fields.i64()?);
    let txn_first_offset = Offset(fields.i64()?);
    let [batches] = fields.take()?;
    if usize::from(batches) > BATCHES_MAX {
        return None;
    }
    for _ in 0..batches {
        let batch = BatchMetadata {
            last_sequence: Sequence(fields.i32()?),
            last_offset: Offset(fields.i64()?),
            offset_delta: fields.i32()?,
            timestamp: Timestamp(fields.i64()?),
        };
        entry.add(entry.epoch, batch);
    }
    entry.coordinator_epoch = coordinator_epoch;
    entry.last_timestamp = last_timestamp;
    entry.txn_first_offset = (!txn_first_offset.is_none()).then_some(txn_first_offset);
    Some((id, entry))
}

impl fmt::Display for SnapshotError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SnapshotError::Checksum { stored, computed } => {
                write!(f, "producer snapshot: checksum {computed:08x} instead of {stored:08x}")
            }
            SnapshotError::Content => f.write_str("producer snapshot: contradictory content"),
            SnapshotError::Length { stored, bytes } => {
                write!(f, "producer snapshot: {bytes} bytes instead of {stored}")
            }
            SnapshotError::Magic => f.write_str("not a producer snapshot"),
            SnapshotError::Version { version } => write!(f, "producer snapshot of version {version}"),
        }
    }
}

impl std::error::Error for SnapshotError {}
