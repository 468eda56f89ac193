//! One simulated replica: its Raft state machine, its disk, and its queue of pending effects.
use std::collections::{BTreeMap, VecDeque};

use connections::Address;
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch};

use super::disk::{Disk, Snapshot, StoredBatch};
use crate::kraft::message::Batch;
use crate::kraft::replica::ReplicaKey;
use crate::kraft::state_machine::{Append, ControlRecord, Effect, RaftStateMachine, Standalone, Token};

pub struct Node {
    pub id: BrokerId,
    pub address: Address,
    /// The node's Raft state machine. `None` while the node is down.
    pub machine: Option<RaftStateMachine>,
    /// The number of process starts, so that responses to an earlier process do not reach the current one.
    pub incarnation: u32,
    pub disk: Disk,
    pub queue: VecDeque<QueuedEffect>,
    /// Whether the effect at the head of the queue is being written to disk.
    pub is_storing: bool,
    pub is_syncing: bool,
    /// The number of completed log truncations and resets.
    pub truncations: u64,
    pub tokens: BTreeMap<Token, Requester>,
    pub next_token: Token,
    pub checked: Offset,
    /// The highest epoch that this node has sent to others. Its epoch must never fall below that.
    pub epoch: LeaderEpoch,
    pub next_tick: Option<(u64, u64)>,
    /// The settings for a standalone start, if this node's configuration names no other node.
    pub standalone: Option<Standalone>,
}

/// The process that has sent a request, and waits for its response.
#[derive(Clone, Copy, Debug)]
pub struct Requester {
    pub node: usize,
    pub incarnation: u32,
    pub correlation: u64,
}

/// An effect of the state machine, paired with the data that it writes.
#[derive(Debug)]
pub enum QueuedEffect {
    Append(Vec<StoredBatch>),
    Chunk { snapshot: OffsetAndEpoch, position: i64, size_bytes: i64, content: Option<Snapshot> },
    Effect(Effect),
}

/// The data that came with the current event, to which the state machine's effects refer.
#[derive(Default)]
pub struct EventPayload {
    pub batches: Vec<StoredBatch>,
    pub snapshot: Option<Snapshot>,
    pub proposed: Option<(usize, u64)>,
}

impl Node {
    pub fn key(&self) -> ReplicaKey {
        ReplicaKey::new(self.id, self.disk.directory_id)
    }

    /// Moves the state machine's new effects into this node's queue, in order.
    pub fn take_effects(&mut self, mut payload: EventPayload) {
        let Some(machine) = &mut self.machine else { return };
        for effect in machine.take_effects() {
            let work = match effect {
                Effect::Append(Append::Fetched { batches }) => {
                    QueuedEffect::Append(payload.batches.drain(..batches).collect())
                }
                Effect::Append(Append::Proposed { base, epoch }) => {
                    let (records, content) = payload.proposed.take().expect("it was proposed");
                    let batch =
                        Batch { base, end: base + records as i64, epoch, is_control: false, changes: Vec::new() };
                    QueuedEffect::Append(vec![StoredBatch { batch, content }])
                }
                Effect::Append(Append::Control { base, epoch, records }) => {
                    let change = |(index, record): (usize, &ControlRecord)| match record {
                        ControlRecord::LeaderChange { .. } => None,
                        ControlRecord::Voters(change) => Some((base + index as i64, change.clone())),
                    };
                    let changes = records.iter().enumerate().filter_map(change).collect();
                    let batch = Batch { base, end: base + records.len() as i64, epoch, is_control: true, changes };
                    let content = u64::from(epoch.0 as u32) << 32 | self.id.0 as u64;
                    QueuedEffect::Append(vec![StoredBatch { batch, content }])
                }
                Effect::StoreChunk { snapshot, position, size_bytes } => {
                    QueuedEffect::Chunk { snapshot, position, size_bytes, content: payload.snapshot.take() }
                }
                effect => QueuedEffect::Effect(effect),
            };
            self.queue.push_back(work);
        }
    }
}
