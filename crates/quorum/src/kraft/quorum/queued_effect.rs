//! What the machine wants done, together with the bytes that belong to it, in the order in which it is to be done.
use bytes::Bytes;
use record::{OffsetAndEpoch, Timestamp};

use crate::kraft::records;
use crate::kraft::state_machine::{Append, Effect};

/// What the event that caused the effects has brought along.
#[derive(Default)]
pub struct AtHand {
    /// Batches that were fetched, or a piece of a snapshot.
    pub bytes: Bytes,
    /// Where each of the fetched batches ends in `bytes`.
    pub ends: Vec<usize>,
    /// A batch that was proposed.
    pub proposed: Bytes,
}

pub enum Work {
    Append(Bytes),
    Chunk { snapshot: OffsetAndEpoch, position: u64, size_bytes: u64, bytes: Bytes },
    Effect(Effect),
}

impl Work {
    pub fn of(effect: Effect, at_hand: &mut AtHand, now: Timestamp) -> Work {
        match effect {
            Effect::Append(Append::Fetched { batches }) => {
                Work::Append(at_hand.bytes.slice(..at_hand.ends[batches - 1]))
            }
            Effect::Append(Append::Proposed { .. }) => Work::Append(std::mem::take(&mut at_hand.proposed)),
            Effect::Append(Append::Control { base, epoch, records }) => {
                Work::Append(records::control_batch(base, epoch, now, &records))
            }
            Effect::StoreChunk { snapshot, position, size_bytes } => Work::Chunk {
                snapshot,
                position: position as u64,
                size_bytes: size_bytes as u64,
                bytes: std::mem::take(&mut at_hand.bytes),
            },
            effect => Work::Effect(effect),
        }
    }
}
