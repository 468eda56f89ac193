//! Encodes and decodes the batches and control records of the metadata log and its snapshots, in Kafka's format.
//! Metadata records are opaque bytes here.
use bytes::Bytes;
use connections::Address;
use protocol::kraft_version_record::KRaftVersionRecord;
use protocol::leader_change_message::{self, LeaderChangeMessage};
use protocol::snapshot_footer_record::SnapshotFooterRecord;
use protocol::snapshot_header_record::SnapshotHeaderRecord;
use protocol::voters_record::{self, VotersRecord};
use protocol::{Message, View};
use record::control_records::ControlKind;
use record::{BatchBuilder, BatchView, BrokerId, LeaderEpoch, Offset, Record, Records, Timestamp};

use super::message::Batch;
use super::replica::{Endpoints, ReplicaKey};
use super::state_machine::{ControlRecord, SnapshotVoters};
use super::voters::{Voter, VoterChange, VoterSet};

/// The schema version with which all KRaft control records are written and read.
const VERSION: i16 = 0;

fn value(message: &impl Message) -> Vec<u8> {
    let mut bytes = Vec::new();
    message.encode(VERSION, &mut bytes).expect("names and hosts are shorter than 32 KiB");
    bytes
}

fn voters_record(voters: &VoterSet) -> VotersRecord {
    let endpoint = |(name, address): (&String, &Address)| voters_record::Endpoint {
        name: name.clone(),
        host: address.host.clone(),
        port: address.port,
        ..Default::default()
    };
    let voter = |voter: &Voter| voters_record::Voter {
        voter_id: voter.key.id.0,
        voter_directory_id: voter.key.directory_id,
        endpoints: voter.endpoints.iter().map(endpoint).collect(),
        kraft_version_feature: voters_record::KRaftVersionFeature {
            min_supported_version: *voter.kraft_versions.start(),
            max_supported_version: *voter.kraft_versions.end(),
            ..Default::default()
        },
        ..Default::default()
    };
    VotersRecord { version: VERSION, voters: voters.iter().map(voter).collect(), ..Default::default() }
}

fn voters_of(record: VotersRecord) -> VoterSet {
    let endpoints = |endpoints: Vec<voters_record::Endpoint>| {
        Endpoints::new(endpoints.into_iter().map(|it| (it.name, Address::new(it.host, it.port))))
    };
    VoterSet::new(record.voters.into_iter().map(|voter| Voter {
        key: ReplicaKey::new(BrokerId(voter.voter_id), voter.voter_directory_id),
        endpoints: endpoints(voter.endpoints),
        kraft_versions: voter.kraft_version_feature.min_supported_version
            ..=voter.kraft_version_feature.max_supported_version,
    }))
}

fn voter_change(change: &VoterChange) -> (ControlKind, Vec<u8>) {
    match change {
        VoterChange::KRaftVersion(level) => {
            let message = KRaftVersionRecord { version: VERSION, kraft_version: *level, ..Default::default() };
            (ControlKind::KRaftVersion, value(&message))
        }
        VoterChange::Voters(voters) => (ControlKind::KRaftVoters, value(&voters_record(voters))),
    }
}

fn control_record(record: &ControlRecord) -> (ControlKind, Vec<u8>) {
    match record {
        ControlRecord::LeaderChange { leader, voters, granting } => {
            let by_id = |ids: &[BrokerId]| {
                let voter = |id: &BrokerId| leader_change_message::Voter { voter_id: id.0, ..Default::default() };
                ids.iter().map(voter).collect()
            };
            let message = LeaderChangeMessage {
                version: VERSION,
                leader_id: leader.0,
                voters: by_id(voters),
                granting_voters: by_id(granting),
                ..Default::default()
            };
            (ControlKind::LeaderChange, value(&message))
        }
        ControlRecord::Voters(change) => voter_change(change),
    }
}

/// Encodes a batch of KRaft control records.
pub fn control_batch(base: Offset, epoch: LeaderEpoch, now: Timestamp, records: &[ControlRecord]) -> Bytes {
    let records: Vec<_> = records.iter().map(control_record).collect();
    record::builder::control_batch(base, epoch, now, &records).into()
}

/// Encodes a batch of metadata records. Kafka expects one timestamp for all of them, and no keys or headers.
pub fn data_batch(base: Offset, epoch: LeaderEpoch, now: Timestamp, values: &[Bytes]) -> Bytes {
    let mut builder = BatchBuilder::default();
    (builder.base_offset, builder.partition_leader_epoch) = (base, epoch);
    values.iter().for_each(|value| builder.append(now, None, Some(value)));
    builder.build().into()
}

pub fn snapshot_header(epoch: LeaderEpoch, now: Timestamp, last_record: Timestamp, voters: &SnapshotVoters) -> Bytes {
    let header =
        SnapshotHeaderRecord { version: VERSION, last_contained_log_timestamp: last_record.0, ..Default::default() };
    let mut records = vec![(ControlKind::SnapshotHeader, value(&header))];
    if voters.kraft_version > 0 {
        records.push(voter_change(&VoterChange::KRaftVersion(voters.kraft_version)));
        records.extend(voters.voters.as_ref().map(|set| (ControlKind::KRaftVoters, value(&voters_record(set)))));
    }
    record::builder::control_batch(Offset::ZERO, epoch, now, &records).into()
}

/// The last batch of a snapshot. Without it the snapshot is incomplete.
pub fn snapshot_footer(base: Offset, epoch: LeaderEpoch, now: Timestamp) -> Bytes {
    let footer = SnapshotFooterRecord { version: VERSION, ..Default::default() };
    record::builder::control_batch(base, epoch, now, &[(ControlKind::SnapshotFooter, value(&footer))]).into()
}

/// The decoded records of a batch.
#[derive(Clone, Debug, PartialEq)]
pub enum Content {
    /// The serialized metadata records of a data batch.
    Records(Vec<Bytes>),
    Control(Vec<Control>),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Control {
    Footer,
    /// A snapshot header, with the timestamp of the last log record that the snapshot contains.
    Header(Timestamp),
    /// Another control record, which readers of the log can ignore.
    Other,
    Voters(VoterChange),
}

/// A batch that is corrupt, or is not valid in a KRaft log.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct BadBatch {
    pub base: Offset,
    pub reason: String,
}

/// Reads a batch that is part of `bytes`, and checks its checksum. The records are slices of `bytes`.
pub fn content(batch: &BatchView<'_>, bytes: &Bytes) -> Result<Content, BadBatch> {
    let bad = |reason: String| BadBatch { base: batch.base_offset(), reason };
    if !batch.crc_is_valid() {
        return Err(bad("its checksum does not match".to_owned()));
    }
    if batch.compression().ok() != Some(record::Compression::None) {
        return Err(bad("it is compressed".to_owned()));
    }
    let records = Records::new(batch, batch.body()).map_err(|error| bad(error.to_string()))?;
    let records: Vec<Record<'_>> = records.collect::<Result<_, _>>().map_err(|error| bad(error.to_string()))?;
    if batch.next_offset() - batch.base_offset() != records.len() as i64 {
        return Err(bad(format!("it has {} records, but its offsets say otherwise", records.len())));
    }
    if batch.is_control() {
        let controls = records.iter().map(|record| control(record).map_err(bad));
        return Ok(Content::Control(controls.collect::<Result<_, _>>()?));
    }
    let value = |record: &Record<'_>| record.value.map(|value| bytes.slice_ref(value));
    let values = records.iter().map(|record| value(record).ok_or_else(|| bad("a record has no value".to_owned())));
    Ok(Content::Records(values.collect::<Result<_, _>>()?))
}

fn control(record: &Record<'_>) -> Result<Control, String> {
    let kind = ControlKind::of(record).map_err(|error| error.to_string())?;
    let value = record.value.ok_or("a control record has no value")?;
    let unread = |error: protocol::DecodeError| format!("its control record {} cannot be read: {error}", kind.id());
    Ok(match kind {
        ControlKind::SnapshotHeader => {
            let header = protocol::snapshot_header_record::SnapshotHeaderRecordView::decode(VERSION, value);
            Control::Header(Timestamp(header.map_err(unread)?.last_contained_log_timestamp))
        }
        ControlKind::SnapshotFooter => Control::Footer,
        ControlKind::KRaftVersion => {
            let level = KRaftVersionRecord::decode(VERSION, value).map_err(unread)?.kraft_version;
            Control::Voters(VoterChange::KRaftVersion(level))
        }
        ControlKind::KRaftVoters => {
            let record = VotersRecord::decode(VERSION, value).map_err(unread)?;
            Control::Voters(VoterChange::Voters(voters_of(record)))
        }
        _ => Control::Other,
    })
}

/// Validates a batch, and extracts the properties that the Raft state machine needs.
pub fn summary(batch: &BatchView<'_>, bytes: &Bytes) -> Result<Batch, BadBatch> {
    let base = batch.base_offset();
    let (is_control, changes) = match content(batch, bytes)? {
        Content::Records(_) => (false, Vec::new()),
        Content::Control(controls) => {
            let change = |(index, control)| match control {
                Control::Voters(change) => Some((base + index as i64, change)),
                _ => None,
            };
            (true, controls.into_iter().enumerate().filter_map(change).collect())
        }
    };
    Ok(Batch { base, end: batch.next_offset(), epoch: batch.partition_leader_epoch(), is_control, changes })
}

#[cfg(test)]
mod tests {
    use protocol::Uuid;

    use super::*;

    fn voters() -> VoterSet {
        VoterSet::new((1..=3).map(|id| Voter {
            key: ReplicaKey::new(BrokerId(id), Uuid([id as u8; 16])),
            endpoints: Endpoints::new([("CONTROLLER".to_owned(), Address::new("localhost", 9090 + id as u16))]),
            kraft_versions: 0..=1,
        }))
    }

    #[test]
    fn what_the_quorum_writes_it_reads_again() {
        let ids = vec![BrokerId(1), BrokerId(2), BrokerId(3)];
        let changes = [VoterChange::KRaftVersion(1), VoterChange::Voters(voters())];
        let mut records = vec![ControlRecord::LeaderChange { leader: BrokerId(2), voters: ids.clone(), granting: ids }];
        records.extend(changes.iter().cloned().map(ControlRecord::Voters));
        let bytes = control_batch(Offset(70), LeaderEpoch(5), Timestamp(99), &records);
        let view = BatchView::parse(&bytes).unwrap();
        let batch = summary(&view, &bytes).unwrap();
        assert_eq!(
            (batch.base, batch.end, batch.epoch, batch.is_control),
            (Offset(70), Offset(73), LeaderEpoch(5), true)
        );
        let [version, set] = changes;
        assert_eq!(batch.changes, [(Offset(71), version), (Offset(72), set)]);
    }

    #[test]
    fn values_come_back_without_a_copy_and_damage_is_seen() {
        let values = [Bytes::from_static(b"one"), Bytes::from_static(b"three")];
        let bytes = data_batch(Offset(7), LeaderEpoch(5), Timestamp(99), &values);
        let view = BatchView::parse(&bytes).unwrap();
        assert_eq!(content(&view, &bytes), Ok(Content::Records(values.to_vec())));
        assert_eq!(summary(&view, &bytes).map(|batch| batch.end), Ok(Offset(9)));
        let mut damaged = bytes.to_vec();
        *damaged.last_mut().unwrap() ^= 1;
        let damaged = Bytes::from(damaged);
        let view = BatchView::parse(&damaged).unwrap();
        assert!(content(&view, &damaged).is_err());
    }
}
