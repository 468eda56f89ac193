//! Encodes and decodes the records of `__share_group_state`, exactly as Kafka 4.4 writes them
//! (`ShareCoordinatorRecordHelpers`). Each has only version 0.
use protocol::share_snapshot_key::{ShareSnapshotKey, ShareSnapshotKeyView};
use protocol::share_snapshot_value::{self, ShareSnapshotValue, ShareSnapshotValueView};
use protocol::share_update_key::{ShareUpdateKey, ShareUpdateKeyView};
use protocol::share_update_value::{self, ShareUpdateValue, ShareUpdateValueView};
use protocol::{DecodeError, DecodeErrorKind, View, encode_with_version};
use record::Offset;

use super::{ShareKey, StateBatch};
use crate::group::ReplayError;
use crate::group::{key, read};

// The record types, which are stored in the first two bytes of a key.
const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;
const VERSION: i16 = 0;

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ShareStateRecord {
    pub share: ShareKey,
    pub change: StateChange,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum StateChange {
    /// A tombstone. `ottla log dump` prints the variant's name, so it must stay.
    Forget,
    Snapshot(Snapshot),
    Update(Update),
}

/// A ShareSnapshot: the whole state of a share partition, which replaces all its earlier records.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Snapshot {
    pub snapshot_epoch: i32,
    pub state_epoch: i32,
    pub leader_epoch: i32,
    pub start_offset: Offset,
    pub delivery_complete_count: i32,
    /// When a request last changed the state.
    pub created_ms: i64,
    /// When the snapshot was written.
    pub written_ms: i64,
    pub batches: Vec<StateBatch>,
}

/// A ShareUpdate: changes on top of the snapshot with the same snapshot epoch.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Update {
    pub snapshot_epoch: i32,
    pub leader_epoch: i32,
    pub start_offset: Offset,
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
}

impl ShareStateRecord {
    pub fn key(&self) -> Vec<u8> {
        let ShareKey { group_id, topic_id, partition } = self.share.clone();
        let group_id = group_id.to_string();
        match self.change {
            StateChange::Forget | StateChange::Snapshot(_) => {
                key(SNAPSHOT, &ShareSnapshotKey { group_id, topic_id, partition, ..Default::default() })
            }
            StateChange::Update(_) => {
                key(UPDATE, &ShareUpdateKey { group_id, topic_id, partition, ..Default::default() })
            }
        }
    }

    pub fn value(&self) -> Option<Vec<u8>> {
        let encoded = match &self.change {
            StateChange::Forget => return None,
            StateChange::Snapshot(snapshot) => encode_with_version(&snapshot.to_message(), VERSION),
            StateChange::Update(update) => encode_with_version(&update.to_message(), VERSION),
        };
        Some(encoded.expect("every field came in a request, so it fits in a record"))
    }

    /// Decodes a record. Returns `None` for an unknown record type, which is skipped as in Kafka.
    pub fn replay(key: Option<&[u8]>, value: Option<&[u8]>) -> Result<Option<ShareStateRecord>, ReplayError> {
        let Some((kind, key)) = key.ok_or(ReplayError::NoKey)?.split_first_chunk() else {
            return Err(ReplayError::BadKey(DecodeError { kind: DecodeErrorKind::Truncated, at: 0 }));
        };
        let (group_id, topic_id, partition, change) = match i16::from_be_bytes(*kind) {
            SNAPSHOT => {
                let key = ShareSnapshotKeyView::decode(0, key).map_err(ReplayError::BadKey)?;
                let value = read::<ShareSnapshotValueView<'_>>(SNAPSHOT, value)?;
                let change = value.map_or(StateChange::Forget, |value| Snapshot::of(value.to_message()));
                (key.group_id, key.topic_id, key.partition, change)
            }
            UPDATE => {
                let key = ShareUpdateKeyView::decode(0, key).map_err(ReplayError::BadKey)?;
                // ShareUpdate tombstones are never written, so skip one.
                let Some(value) = read::<ShareUpdateValueView<'_>>(UPDATE, value)? else { return Ok(None) };
                (key.group_id, key.topic_id, key.partition, Update::of(value.to_message()))
            }
            _ => return Ok(None),
        };
        let share = ShareKey { group_id: group_id.into(), topic_id, partition };
        Ok(Some(ShareStateRecord { share, change }))
    }
}

/// Defines the conversions for the state batch types of ShareSnapshot and ShareUpdate, which have identical fields.
macro_rules! batches {
    ($message:ident) => {
        impl From<&StateBatch> for $message::StateBatch {
            fn from(batch: &StateBatch) -> Self {
                Self {
                    first_offset: batch.first_offset.0,
                    last_offset: batch.last_offset.0,
                    delivery_state: batch.delivery_state,
                    delivery_count: batch.delivery_count,
                    ..Default::default()
                }
            }
        }

        impl From<$message::StateBatch> for StateBatch {
            fn from(batch: $message::StateBatch) -> Self {
                Self {
                    first_offset: Offset(batch.first_offset),
                    last_offset: Offset(batch.last_offset),
                    delivery_state: batch.delivery_state,
                    delivery_count: batch.delivery_count,
                }
            }
        }
    };
}

batches!(share_snapshot_value);
batches!(share_update_value);

impl Snapshot {
    fn to_message(&self) -> ShareSnapshotValue {
        ShareSnapshotValue {
            snapshot_epoch: self.snapshot_epoch,
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start_offset: self.start_offset.0,
            delivery_complete_count: self.delivery_complete_count,
            create_timestamp: self.created_ms,
            write_timestamp: self.written_ms,
            state_batches: self.batches.iter().map(Into::into).collect(),
            ..Default::default()
        }
    }

    fn of(value: ShareSnapshotValue) -> StateChange {
        StateChange::Snapshot(Snapshot {
            snapshot_epoch: value.snapshot_epoch,
            state_epoch: value.state_epoch,
            leader_epoch: value.leader_epoch,
            start_offset: Offset(value.start_offset),
            delivery_complete_count: value.delivery_complete_count,
            created_ms: value.create_timestamp,
            written_ms: value.write_timestamp,
            batches: value.state_batches.into_iter().map(Into::into).collect(),
        })
    }
}

impl Update {
    fn to_message(&self) -> ShareUpdateValue {
        ShareUpdateValue {
            snapshot_epoch: self.snapshot_epoch,
            leader_epoch: self.leader_epoch,
            start_offset: self.start_offset.0,
            delivery_complete_count: self.delivery_complete_count,
            state_batches: self.batches.iter().map(Into::into).collect(),
            ..Default::default()
        }
    }

    fn of(value: ShareUpdateValue) -> StateChange {
        StateChange::Update(Update {
            snapshot_epoch: value.snapshot_epoch,
            leader_epoch: value.leader_epoch,
            start_offset: Offset(value.start_offset),
            delivery_complete_count: value.delivery_complete_count,
            batches: value.state_batches.into_iter().map(Into::into).collect(),
        })
    }
}
