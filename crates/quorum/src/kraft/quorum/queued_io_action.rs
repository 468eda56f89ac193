//! Pairs the Raft state machine's effects with the bytes that they write, for the driver's queue.
use bytes::Bytes;
use record::{OffsetAndEpoch, Timestamp};

use crate::kraft::records;
use crate::kraft::state_machine::{Append, Effect};

/// The bytes that came with the current event. The state machine never sees them, but its effects refer to them.
#[derive(Default)]
pub struct EventPayload {
    /// The fetched record batches, or the fetched chunk of a snapshot.
    pub bytes: Bytes,
    /// Where each of the fetched batches ends in `bytes`.
    pub ends: Vec<usize>,
    /// The serialized batch that the controller has proposed.
    pub proposed: Bytes,
}

pub enum QueuedEffect {
    Append(Bytes),
    Chunk { snapshot: OffsetAndEpoch, position: u64, size_bytes: u64, bytes: Bytes },
    Effect(Effect),
}

impl QueuedEffect {
    pub fn of(effect: Effect, payload: &mut EventPayload, now: Timestamp) -> QueuedEffect {
        match effect {
            Effect::Append(Append::Fetched { batches }) => {
                QueuedEffect::Append(payload.bytes.slice(..payload.ends[batches - 1]))
            }
            Effect::Append(Append::Proposed { .. }) => QueuedEffect::Append(std::mem::take(&mut payload.proposed)),
            Effect::Append(Append::Control { base, epoch, records }) => {
                QueuedEffect::Append(records::control_batch(base, epoch, now, &records))
            }
            Effect::StoreChunk { snapshot, position, size_bytes } => QueuedEffect::Chunk {
                snapshot,
                position: position as u64,
                size_bytes: size_bytes as u64,
                bytes: std::mem::take(&mut payload.bytes),
            },
            effect => QueuedEffect::Effect(effect),
        }
    }
}
