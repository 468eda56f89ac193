//! Encodes and decodes the `__consumer_offsets` records of classic groups and offsets. They are written exactly as
//! Kafka 4.4 writes them (`GroupCoordinatorRecordHelpers`), and read at every version that Kafka reads.

use protocol::group_metadata_key::{GroupMetadataKey, GroupMetadataKeyView};
use protocol::group_metadata_value::{GroupMetadataValue, GroupMetadataValueView};
use protocol::legacy_offset_commit_key::LegacyOffsetCommitKeyView;
use protocol::legacy_offset_commit_value::LegacyOffsetCommitValueView;
use protocol::offset_commit_key::{OffsetCommitKey, OffsetCommitKeyView};
use protocol::offset_commit_value::{OffsetCommitValue, OffsetCommitValueView};
use protocol::{DecodeError, EncodeError, Message, View, encode_with_version};
use record::{ProducerEpoch, ProducerId};

use super::{ConsumerChange, ShareChange, StreamsChange};

// The record types, which are stored in the first two bytes of a key.
const LEGACY_OFFSET_COMMIT: i16 = 0;
const OFFSET_COMMIT: i16 = 1;
const GROUP_METADATA: i16 = 2;

/// Kafka does not write version 4 yet, so that older brokers can still read these records.
const GROUP_METADATA_VERSION: i16 = 3;
const OFFSET_COMMIT_VERSION: i16 = 4;
/// The only version with an expiry timestamp, which stores the retention time of OffsetCommit up to version 4.
const OFFSET_COMMIT_EXPIRING_VERSION: i16 = 1;

/// A record of `__consumer_offsets`; one without a value is a tombstone. One operation writes either plain records, or
/// transactional records of one producer, or one transaction marker.
#[derive(Clone, Debug, PartialEq)]
pub enum GroupRecord {
    Consumer {
        group_id: String,
        change: Box<ConsumerChange>,
    },
    GroupMetadata {
        group_id: String,
        value: Option<GroupMetadataValue>,
    },
    OffsetCommit {
        group_id: String,
        topic: String,
        partition: i32,
        value: Option<OffsetCommitValue>,
    },
    Share {
        group_id: String,
        change: Box<ShareChange>,
    },
    Streams {
        group_id: String,
        change: Box<StreamsChange>,
    },
    /// A transaction marker. It is a control record, which the log encodes itself.
    TransactionEnd {
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        coordinator_epoch: i32,
        committed: bool,
        /// The transaction version, which determines how the log validates the marker.
        version: i16,
    },
    /// An offset that takes effect only when its transaction commits. It is encoded like a plain offset commit.
    TransactionalOffsetCommit {
        producer: TransactionalProducer,
        group_id: String,
        topic: String,
        partition: i32,
        value: OffsetCommitValue,
    },
}

/// The producer of a transactional record.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct TransactionalProducer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    /// The log's verification guard for the transaction. It is opaque to the group coordinator.
    pub guard: u64,
}

/// The result of decoding a record of the log.
#[derive(Clone, Debug, PartialEq)]
pub enum Replayed {
    Record(GroupRecord),
    /// The record type is unknown, for example from a newer Kafka. Kafka skips such records too.
    Skipped {
        kind: i16,
    },
}

/// Why a record cannot be replayed. As in Kafka, the partition then fails to load, since continuing would lose state.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ReplayError {
    BadKey(DecodeError),
    BadValue(DecodeError),
    NoKey,
    UnknownVersion { kind: i16, version: i16 },
}

impl GroupRecord {
    /// Encodes the record's key. Panics for a transaction marker, which the log encodes.
    pub fn key(&self) -> Vec<u8> {
        match self {
            GroupRecord::Consumer { group_id, change } => change.key(group_id),
            GroupRecord::Streams { group_id, change } => change.key(group_id),
            GroupRecord::GroupMetadata { group_id, .. } => {
                key(GROUP_METADATA, &GroupMetadataKey { group: group_id.clone(), ..Default::default() })
            }
            GroupRecord::OffsetCommit { group_id, topic, partition, .. }
            | GroupRecord::TransactionalOffsetCommit { group_id, topic, partition, .. } => {
                let (group, topic) = (group_id.clone(), topic.clone());
                key(OFFSET_COMMIT, &OffsetCommitKey { group, topic, partition: *partition, ..Default::default() })
            }
            GroupRecord::Share { group_id, change } => change.key(group_id),
            GroupRecord::TransactionEnd { .. } => panic!("a transaction marker has no group key: {self:?}"),
        }
    }

    /// Encodes the record's value. Panics for a transaction marker, which the log encodes.
    pub fn value(&self) -> Option<Vec<u8>> {
        let encoded = match self {
            GroupRecord::Consumer { change, .. } => change.value()?,
            GroupRecord::Streams { change, .. } => change.value()?,
            GroupRecord::GroupMetadata { value, .. } => encode_with_version(value.as_ref()?, GROUP_METADATA_VERSION),
            GroupRecord::OffsetCommit { value, .. } => encode_offset(value.as_ref()?),
            GroupRecord::Share { change, .. } => change.value()?,
            GroupRecord::TransactionEnd { .. } => panic!("a transaction marker has no group value: {self:?}"),
            GroupRecord::TransactionalOffsetCommit { value, .. } => encode_offset(value),
        };
        Some(encoded.expect("every field came in a request, so it fits in a record"))
    }

    /// Decodes a record that this broker or Kafka has written.
    pub fn replay(key: Option<&[u8]>, value: Option<&[u8]>) -> Result<Replayed, ReplayError> {
        let key = key.ok_or(ReplayError::NoKey)?;
        let Some((kind, key)) = key.split_first_chunk() else {
            return Err(ReplayError::BadKey(DecodeError { kind: protocol::DecodeErrorKind::Truncated, at: 0 }));
        };
        let record = match i16::from_be_bytes(*kind) {
            LEGACY_OFFSET_COMMIT => {
                let key = LegacyOffsetCommitKeyView::decode(0, key).map_err(ReplayError::BadKey)?;
                let value = read::<LegacyOffsetCommitValueView<'_>>(LEGACY_OFFSET_COMMIT, value)?;
                GroupRecord::OffsetCommit {
                    group_id: key.group.to_owned(),
                    topic: key.topic.to_owned(),
                    partition: key.partition,
                    value: value.map(|value| OffsetCommitValue {
                        offset: value.offset,
                        metadata: value.metadata.to_owned(),
                        commit_timestamp: value.commit_timestamp,
                        ..Default::default()
                    }),
                }
            }
            OFFSET_COMMIT => {
                let key = OffsetCommitKeyView::decode(0, key).map_err(ReplayError::BadKey)?;
                let value = read::<OffsetCommitValueView<'_>>(OFFSET_COMMIT, value)?;
                GroupRecord::OffsetCommit {
                    group_id: key.group.to_owned(),
                    topic: key.topic.to_owned(),
                    partition: key.partition,
                    value: value.map(|value| value.to_owned()),
                }
            }
            GROUP_METADATA => {
                let key = GroupMetadataKeyView::decode(0, key).map_err(ReplayError::BadKey)?;
                let value = read::<GroupMetadataValueView<'_>>(GROUP_METADATA, value)?;
                let group_id = key.group.to_owned();
                GroupRecord::GroupMetadata { group_id, value: value.map(|value| value.to_owned()) }
            }
            kind => {
                if let Some((group_id, change)) = ConsumerChange::replay(kind, key, value)? {
                    GroupRecord::Consumer { group_id, change: Box::new(change) }
                } else if let Some((group_id, change)) = ShareChange::replay(kind, key, value)? {
                    GroupRecord::Share { group_id, change: Box::new(change) }
                } else if let Some((group_id, change)) = StreamsChange::replay(kind, key, value)? {
                    GroupRecord::Streams { group_id, change: Box::new(change) }
                } else {
                    return Ok(Replayed::Skipped { kind });
                }
            }
        };
        Ok(Replayed::Record(record))
    }
}

fn encode_offset(value: &OffsetCommitValue) -> Result<Vec<u8>, EncodeError> {
    let expires = value.expire_timestamp != -1;
    encode_with_version(value, if expires { OFFSET_COMMIT_EXPIRING_VERSION } else { OFFSET_COMMIT_VERSION })
}

pub(crate) fn key<M: Message>(kind: i16, key: &M) -> Vec<u8> {
    let mut out = kind.to_be_bytes().to_vec();
    key.encode(0, &mut out).expect("every field came in a request, so it fits in a key");
    out
}

/// Decodes a record value. As in Kafka, an unknown version is an error.
pub(crate) fn read<'a, V: View<'a>>(kind: i16, value: Option<&'a [u8]>) -> Result<Option<V>, ReplayError> {
    let Some(value) = value else { return Ok(None) };
    let Some((version, body)) = value.split_first_chunk() else {
        return Err(ReplayError::BadValue(DecodeError { kind: protocol::DecodeErrorKind::Truncated, at: 0 }));
    };
    let version = i16::from_be_bytes(*version);
    if !V::Owned::VERSIONS.contains(&version) {
        return Err(ReplayError::UnknownVersion { kind, version });
    }
    V::decode(version, body).map(Some).map_err(ReplayError::BadValue)
}

pub(crate) fn read_value<M: Message>(kind: i16, value: Option<&[u8]>) -> Result<Option<M>, ReplayError> {
    Ok(read::<M::View<'_>>(kind, value)?.map(|value| value.to_message()))
}
