//! Decodes the records of the pre-KRaft metadata log (format 1). All lengths in them are checked against the input.

use std::collections::BTreeMap;

use bytes::Bytes;
use metadata::{
    Broker, Directories, Endpoint, Limit, Partition, QuotaEntity, QuotaEntityPart, Replicas, Resource, ScramCredential,
    ScramMechanism, directory_id,
};
use protocol::Uuid;
use record::{BrokerId, LeaderEpoch, ProducerId, TopicId};

use crate::metadata_records::{DecodeError, Record};

/// The type code of each kind of record.
mod kind {
    pub const TOPIC: u16 = 1;
    pub const PARTITION: u16 = 2;
    pub const TOPIC_REMOVED: u16 = 3;
    pub const CONFIG: u16 = 4;
    pub const BROKER: u16 = 5;
    pub const BROKER_FENCED: u16 = 6;
    pub const BROKER_REMOVED: u16 = 7;
    pub const LEADERSHIP_RENEWED: u16 = 8;
    pub const FEATURE: u16 = 9;
    pub const NEXT_PRODUCER_ID: u16 = 10;
    pub const NEXT_BROKER_EPOCH: u16 = 11;
    pub const CLIENT_QUOTA: u16 = 12;
    pub const SCRAM_CREDENTIAL: u16 = 13;
    pub const BROKER_DIRECTORIES: u16 = 14;
}

/// The latest record version, which is the same for all kinds of records.
const VERSION: u16 = 0;

/// Decodes the metadata records in one Raft log entry, and stops after the first error.
pub fn decode(bytes: &[u8]) -> impl Iterator<Item = Result<Record, DecodeError>> + use<'_> {
    let mut reader = Some(Reader::new(bytes));
    std::iter::from_fn(move || {
        let left = reader.as_mut().filter(|reader| !reader.is_empty())?;
        let record = read(left);
        if record.is_err() {
            reader = None;
        }
        Some(record)
    })
}

fn read(reader: &mut Reader<'_>) -> Result<Record, DecodeError> {
    let (kind, version, length) = (reader.u16()?, reader.u16()?, reader.u32()?);
    let mut reader = Reader::new(reader.take(length as usize)?);
    if version > VERSION {
        return Err(DecodeError::Newer { kind, version });
    }
    let record = read_fields(kind, &mut reader)?.ok_or(DecodeError::Newer { kind, version })?;
    match reader.is_empty() {
        true => Ok(record),
        false => Err(DecodeError::Malformed("bytes after the last field")),
    }
}

/// Decodes the fields of a record, or returns `None` if its type code is unknown.
fn read_fields(kind: u16, reader: &mut Reader<'_>) -> Result<Option<Record>, DecodeError> {
    Ok(Some(match kind {
        kind::BROKER => Record::Broker(Broker {
            id: BrokerId(reader.i32()?),
            epoch: reader.i64()?,
            incarnation: reader.uuid()?,
            endpoints: reader.array(|reader| {
                Ok(Endpoint {
                    listener: reader.string()?.into(),
                    host: reader.string()?.into(),
                    port: reader.u16()?,
                    security_protocol: reader.u16()? as i16,
                })
            })?,
            rack: reader.optional()?.map(str::to_owned),
            directories: reader.array(Reader::uuid)?,
            fenced: reader.bool()?,
            features: BTreeMap::new(),
            cordoned: None,
            in_controlled_shutdown: false,
            journal_positions: Default::default(),
            has_lost_records: false,
            older_copies: Default::default(),
        }),
        kind::BROKER_DIRECTORIES => Record::BrokerDirectories {
            broker: BrokerId(reader.i32()?),
            epoch: reader.i64()?,
            directories: reader.array(Reader::uuid)?,
        },
        kind::BROKER_FENCED => {
            Record::BrokerFenced { broker: BrokerId(reader.i32()?), epoch: reader.i64()?, fenced: reader.bool()? }
        }
        kind::BROKER_REMOVED => Record::BrokerRemoved(BrokerId(reader.i32()?)),
        kind::CLIENT_QUOTA => Record::ClientQuota {
            entity: quota_entity(reader)?,
            key: reader.string()?.into(),
            limit: match reader.bool()? {
                true => Some(
                    Limit::new(f64::from_bits(reader.i64()? as u64)).ok_or(DecodeError::Malformed("no such quota"))?,
                ),
                false => None,
            },
        },
        kind::CONFIG => {
            let (type_code, name) = (reader.u8()? as i8, reader.string()?);
            Record::Config {
                resource: Resource::of(type_code, name).ok_or(DecodeError::Malformed("no such config resource"))?,
                name: reader.string()?.into(),
                value: reader.optional()?.map(str::to_owned),
            }
        }
        kind::FEATURE => Record::Feature { name: reader.string()?.into(), level: reader.u16()? as i16 },
        kind::LEADERSHIP_RENEWED => Record::LeadershipRenewed(BrokerId(reader.i32()?)),
        kind::NEXT_BROKER_EPOCH => Record::NextBrokerEpoch(reader.i64()?),
        kind::NEXT_PRODUCER_ID => Record::NextProducerId(ProducerId(reader.i64()?)),
        kind::PARTITION => {
            let (topic, index) = (TopicId(reader.uuid()?.0), reader.i32()?);
            if index < 0 {
                return Err(DecodeError::Malformed("a partition below 0"));
            }
            Record::Partition { topic, index, partition: partition(reader)? }
        }
        kind::SCRAM_CREDENTIAL => Record::ScramCredential {
            key: (
                reader.string()?.into(),
                ScramMechanism::of(reader.u8()? as i8).ok_or(DecodeError::Malformed("no such SCRAM mechanism"))?,
            ),
            credential: match reader.bool()? {
                true => Some(ScramCredential {
                    salt: reader.blob()?,
                    stored_key: reader.blob()?,
                    server_key: reader.blob()?,
                    iterations: reader.i32()?,
                }),
                false => None,
            },
        },
        kind::TOPIC => Record::Topic { id: TopicId(reader.uuid()?.0), name: reader.string()?.into() },
        kind::TOPIC_REMOVED => Record::TopicRemoved(TopicId(reader.uuid()?.0)),
        _ => return Ok(None),
    }))
}

fn quota_entity(reader: &mut Reader<'_>) -> Result<QuotaEntity, DecodeError> {
    let mut entity = QuotaEntity::default();
    let parts = reader.array(|reader| Ok((reader.string()?, QuotaEntityPart::from(reader.optional()?))))?;
    for (kind, part) in parts {
        *entity.part_mut(kind).ok_or(DecodeError::Malformed("no such kind of quota entity"))? = part;
    }
    Ok(entity)
}

fn partition(reader: &mut Reader<'_>) -> Result<Partition, DecodeError> {
    let leader = BrokerId(reader.i32()?);
    let (leader_epoch, partition_epoch) = (LeaderEpoch(reader.i32()?), reader.i32()?);
    let broker = |reader: &mut Reader<'_>| Ok(BrokerId(reader.i32()?));
    Ok(Partition {
        replicas: Replicas::from_vec(reader.array(broker)?),
        isr: Replicas::from_vec(reader.array(broker)?),
        directories: reader.array(Reader::uuid)?.into_iter().map(directory).collect::<Directories>(),
        leader: (!leader.is_none()).then_some(leader),
        leader_epoch,
        partition_epoch,
        ..Partition::default()
    })
}

/// Translates the old metadata log's special directory ids to Kafka's: 0 meant unassigned, and 1 meant lost.
fn directory(id: Uuid) -> Uuid {
    match u128::from_be_bytes(id.0) {
        0 => directory_id::UNASSIGNED,
        1 => directory_id::LOST,
        _ => id,
    }
}

struct Reader<'a> {
    bytes: &'a [u8],
}

impl<'a> Reader<'a> {
    fn new(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], DecodeError> {
        let (taken, rest) = self.bytes.split_at_checked(length).ok_or(DecodeError::Malformed("it ends early"))?;
        self.bytes = rest;
        Ok(taken)
    }

    fn fixed<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        Ok(self.take(N)?.try_into().expect("N bytes were taken"))
    }

    fn u8(&mut self) -> Result<u8, DecodeError> {
        Ok(self.fixed::<1>()?[0])
    }

    fn u16(&mut self) -> Result<u16, DecodeError> {
        self.fixed().map(u16::from_be_bytes)
    }

    fn u32(&mut self) -> Result<u32, DecodeError> {
        self.fixed().map(u32::from_be_bytes)
    }

    fn i32(&mut self) -> Result<i32, DecodeError> {
        self.fixed().map(i32::from_be_bytes)
    }

    fn i64(&mut self) -> Result<i64, DecodeError> {
        self.fixed().map(i64::from_be_bytes)
    }

    fn bool(&mut self) -> Result<bool, DecodeError> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(DecodeError::Malformed("neither true nor false")),
        }
    }

    fn uuid(&mut self) -> Result<Uuid, DecodeError> {
        self.fixed().map(Uuid)
    }

    fn string(&mut self) -> Result<&'a str, DecodeError> {
        let length = self.u32()? as usize;
        std::str::from_utf8(self.take(length)?).map_err(|_| DecodeError::Malformed("text that is not UTF-8"))
    }

    fn blob(&mut self) -> Result<Bytes, DecodeError> {
        let length = self.u32()? as usize;
        Ok(Bytes::copy_from_slice(self.take(length)?))
    }

    fn optional(&mut self) -> Result<Option<&'a str>, DecodeError> {
        match self.bool()? {
            true => self.string().map(Some),
            false => Ok(None),
        }
    }

    fn array<T>(&mut self, read: impl Fn(&mut Self) -> Result<T, DecodeError>) -> Result<Vec<T>, DecodeError> {
        let length = self.u32()? as usize;
        // Every element has at least two bytes, so this cap keeps a corrupt length from causing a huge allocation.
        let mut elements = Vec::with_capacity(length.min(self.bytes.len() / 2));
        for _ in 0..length {
            elements.push(read(self)?);
        }
        Ok(elements)
    }
}
