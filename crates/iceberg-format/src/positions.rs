//! How far a table has the records of its topic. The positions are a table property, which changes only in the commit
//! of a snapshot, together with the files that have the records.
use std::collections::BTreeMap;
use std::ops::Range;

use record::{LeaderEpoch, Offset, TopicId};
use serde_json::{Value, json};

pub const POSITIONS_PROPERTY: &str = "ottla.position";
const GAPS_MAX: usize = 100;
const EARLIER_EPOCHS_MAX: usize = 4;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Positions {
    pub topic_id: TopicId,
    pub partitions: BTreeMap<i32, Position>,
    /// How many partitions the topic had when the table began. The table begins at the log start of these, and lacks any
    /// offset that a later partition has lost.
    pub initial_partitions: Option<i32>,
    /// Whether the table also has rows of a deleted topic of the same name.
    pub has_earlier_topic: bool,
    /// The latest 100 gaps, the oldest first.
    pub gaps: Vec<Gap>,
    /// When the latest gap was recorded.
    pub last_gap_ms: Option<i64>,
    /// How many offsets all gaps had, including those that `gaps` no longer lists.
    pub skipped_offsets: u64,
    /// How many rows were written with a `kafka_error`.
    pub failed_records: u64,
    /// The snapshot with which these positions were committed.
    pub snapshot: Option<SnapshotMark>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Position {
    pub next_offset: Offset,
    /// The epoch of the last batch that was read, or -1 if there is none.
    pub leader_epoch: LeaderEpoch,
    /// The CRC of the batch that has the offset before `next_offset`, if that is known and is the same on all
    /// replicas.
    pub batch_crc: Option<u32>,
    /// The generation of the bucket in which the position was read from the log, or last compared with it.
    pub generation: u32,
    /// Whether a comparison has failed, so that the table is stopped until a reset.
    pub is_unconfirmed: bool,
    /// The log end offset when the table began. From there on, an offset that the log lacks is a gap. Below it, the log
    /// may have been compacted already.
    pub complete_from: Option<Offset>,
    /// The last records of the table that the log has lost. A cluster link may bring them back.
    pub lost: Option<LostRecords>,
    /// The position before each of the last changes of the epoch, the latest first.
    earlier: [Option<(Offset, LeaderEpoch)>; EARLIER_EPOCHS_MAX],
}

/// Records from offset `from` on, and the position that the table had behind them.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct LostRecords {
    pub from: Offset,
    pub next_offset: Offset,
    pub leader_epoch: LeaderEpoch,
    pub batch_crc: Option<u32>,
}

/// Offsets that were deleted from the log before the table had them.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Gap {
    pub partition: i32,
    pub offsets: Range<Offset>,
    /// How many of the offsets the table lacks. It has the others if compaction has made the gap.
    pub missing_count: u64,
}

impl Gap {
    /// A gap of all these offsets.
    pub fn new(partition: i32, offsets: Range<Offset>) -> Gap {
        let missing_count = offsets.end.0.saturating_sub(offsets.start.0).max(0).unsigned_abs();
        Gap { partition, offsets, missing_count }
    }

    pub fn is_partial(&self) -> bool {
        *self != Gap::new(self.partition, self.offsets.clone())
    }

    /// Takes in a later gap of the same partition.
    pub fn extend(&mut self, later: &Gap) {
        assert_eq!(self.partition, later.partition, "a gap is of one partition");
        self.offsets.end = later.offsets.end;
        self.missing_count = self.missing_count.saturating_add(later.missing_count);
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SnapshotMark {
    pub id: i64,
    pub sequence_number: i64,
    pub timestamp_ms: i64,
}

impl Position {
    pub fn new(next_offset: Offset, leader_epoch: LeaderEpoch) -> Position {
        Position {
            next_offset,
            leader_epoch,
            batch_crc: None,
            generation: 1,
            is_unconfirmed: false,
            complete_from: None,
            lost: None,
            earlier: Default::default(),
        }
    }

    /// Moves past a record or a batch.
    pub fn advance(&mut self, next_offset: Offset, leader_epoch: LeaderEpoch, batch_crc: Option<u32>) {
        if leader_epoch != self.leader_epoch {
            self.earlier.rotate_right(1);
            self.earlier[0] = Some((self.next_offset, self.leader_epoch));
        }
        (self.next_offset, self.leader_epoch, self.batch_crc) = (next_offset, leader_epoch, batch_crc);
    }

    /// Goes back to where the table agrees with a log whose highest epoch up to the position's is `epoch`, and ends at
    /// `end`. As for a follower (KIP-279), that is the lower of both ends: the log may have more records of that epoch.
    pub fn truncate(&mut self, epoch: LeaderEpoch, end: Offset) {
        let old = (self.next_offset, self.leader_epoch);
        while let Some(before) = self.earlier[0].filter(|(offset, _)| self.leader_epoch > epoch || *offset >= end) {
            (self.next_offset, self.leader_epoch) = before;
            self.earlier[0] = None;
            self.earlier.rotate_left(1);
        }
        (self.next_offset, self.leader_epoch) = (self.next_offset.min(end), self.leader_epoch.min(epoch));
        self.batch_crc = self.batch_crc.filter(|_| (self.next_offset, self.leader_epoch) == old);
    }

    /// Makes an unconfirmed position count. Only its offset is kept, since its epochs may be those of another log.
    pub fn reset(&mut self) {
        if self.is_unconfirmed {
            *self = Position { generation: self.generation, ..Position::new(self.next_offset, LeaderEpoch::NONE) };
        }
    }

    fn to_json(self, index: i32) -> Value {
        let all = [(self.next_offset, self.leader_epoch)].into_iter().chain(self.earlier.into_iter().flatten());
        [i64::from(index)].into_iter().chain(all.flat_map(|(offset, epoch)| [offset.0, epoch.0.into()])).collect()
    }

    fn from_json(json: &Value) -> Option<Position> {
        let pair = |at: usize| {
            let offset = json[at].as_i64().filter(|offset| *offset >= 0)?;
            Some((Offset(offset), LeaderEpoch(json[at + 1].as_i64()?.try_into().ok()?)))
        };
        let (next_offset, leader_epoch) = pair(1)?;
        Some(Position {
            earlier: std::array::from_fn(|at| pair(3 + 2 * at)),
            ..Position::new(next_offset, leader_epoch)
        })
    }
}

impl LostRecords {
    fn to_json(self) -> Value {
        json!([self.from.0, self.next_offset.0, self.leader_epoch.0, self.batch_crc])
    }

    fn from_json(json: &Value) -> Option<LostRecords> {
        Some(LostRecords {
            from: Offset(json[0].as_i64()?),
            next_offset: Offset(json[1].as_i64()?),
            leader_epoch: LeaderEpoch(json[2].as_i64()?.try_into().ok()?),
            batch_crc: json[3].as_u64().and_then(|crc| crc.try_into().ok()),
        })
    }
}

impl Positions {
    pub fn new(topic_id: TopicId) -> Positions {
        Positions { topic_id, ..Positions::default() }
    }

    /// The position of a partition that has none yet, if it must be read from the offset 0.
    pub fn start_of_later_partition(&self, partition: i32) -> Option<Position> {
        let start = Position { complete_from: Some(Offset::ZERO), ..Position::new(Offset::ZERO, LeaderEpoch::NONE) };
        self.initial_partitions.is_some_and(|count| count <= partition).then_some(start)
    }

    pub fn add_gap(&mut self, gap: Gap) {
        self.skipped_offsets = self.skipped_offsets.saturating_add(gap.missing_count);
        self.gaps.push(gap);
        self.gaps.drain(..self.gaps.len().saturating_sub(GAPS_MAX));
    }

    pub fn to_property(&self) -> String {
        let partitions = self.partitions.iter().map(|(index, it)| it.to_json(*index));
        let checks = self.partitions.iter().map(|(index, it)| {
            let complete_from = it.complete_from.map(|offset| offset.0);
            let always = [
                json!(index),
                json!(it.generation),
                json!(it.batch_crc),
                json!(it.is_unconfirmed),
                json!(complete_from),
            ];
            always.into_iter().chain(it.lost.map(LostRecords::to_json)).collect::<Value>()
        });
        let gaps =
            self.gaps.iter().map(|it| json!([it.partition, it.offsets.start.0, it.offsets.end.0, it.missing_count]));
        let property = json!({
            "version": 1,
            "topic-id": self.topic_id.to_string(),
            "partitions": partitions.collect::<Value>(),
            "checks": checks.collect::<Value>(),
            "initial-partitions": self.initial_partitions,
            "has-earlier-topic": self.has_earlier_topic,
            "gaps": gaps.collect::<Value>(),
            "last-gap-ms": self.last_gap_ms,
            "skipped-offsets": self.skipped_offsets,
            "failed-records": self.failed_records,
            "snapshot": self.snapshot.map(|it| json!([it.id, it.sequence_number, it.timestamp_ms])),
        });
        property.to_string()
    }

    /// Returns nothing for a text that is damaged, or of a later version.
    pub fn from_property(text: &str) -> Option<Positions> {
        let json = serde_json::from_str::<Value>(text).ok().filter(|json| json["version"] == 1)?;
        let triple = |json: &Value| Some((json[0].as_i64()?, json[1].as_i64()?, json[2].as_i64()?));
        let mut positions = Positions::new(json["topic-id"].as_str()?.parse().ok()?);
        for partition in json["partitions"].as_array()? {
            positions.partitions.insert(partition[0].as_i64()?.try_into().ok()?, Position::from_json(partition)?);
        }
        for check in json["checks"].as_array().into_iter().flatten() {
            let number = |at: usize| u32::try_from(check[at].as_u64()?).ok();
            let position = positions.partitions.get_mut(&i32::try_from(number(0)?).ok()?)?;
            (position.generation, position.batch_crc) = (number(1)?, number(2));
            position.is_unconfirmed = check[3].as_bool()?;
            position.complete_from = check[4].as_i64().map(Offset);
            position.lost = LostRecords::from_json(&check[5]);
        }
        for gap in json["gaps"].as_array()? {
            let (partition, start, end) = triple(gap)?;
            let whole = Gap::new(partition.try_into().ok()?, Offset(start)..Offset(end));
            positions.add_gap(Gap { missing_count: gap[3].as_u64().unwrap_or(whole.missing_count), ..whole });
        }
        positions.initial_partitions = json["initial-partitions"].as_i64().and_then(|count| count.try_into().ok());
        positions.has_earlier_topic = json["has-earlier-topic"] == true;
        positions.last_gap_ms = json["last-gap-ms"].as_i64();
        positions.skipped_offsets = json["skipped-offsets"].as_u64()?;
        positions.failed_records = json["failed-records"].as_u64()?;
        if !json["snapshot"].is_null() {
            let (id, sequence_number, timestamp_ms) = triple(&json["snapshot"])?;
            positions.snapshot = Some(SnapshotMark { id, sequence_number, timestamp_ms });
        }
        Some(positions)
    }
}
