//! What a `read_committed` consumer gets from a range of a partition, and the comparison of a mirror with its source.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use protocol::Records;
use protocol::fetch_response::PartitionData;
use record::{BatchClass, Batches, Decompressor, Offset, ProducerId, ReadCommittedFilter};

const KEYS: u64 = 23;

#[derive(Default)]
pub struct LogCopy {
    pub offsets: Range<i64>,
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    /// The leader epoch of the last batch.
    pub last_epoch: Option<i32>,
    /// The CRC of each batch by its base offset, also of markers and of aborted batches.
    checksums: BTreeMap<i64, u32>,
    /// The producer id and the offset of each commit marker.
    commit_markers: BTreeSet<(i64, i64)>,
    /// The id of each committed record by its offset.
    pub records: BTreeMap<i64, u64>,
}

pub fn key_of(record_id: u64) -> u64 {
    record_id % KEYS
}

impl LogCopy {
    pub fn empty_at(offset: i64) -> Self {
        Self { offsets: offset..offset, ..Self::default() }
    }

    pub fn of_response(from: i64, data: &PartitionData) -> Self {
        let mut copy = Self {
            offsets: from..from,
            high_watermark: data.high_watermark,
            last_stable_offset: data.last_stable_offset,
            ..Self::default()
        };
        let Some(Records::InMemory(bytes)) = &data.records else { return copy };
        let aborted = data.aborted_transactions.iter().flatten();
        let mut filter: ReadCommittedFilter =
            aborted.map(|it| (ProducerId(it.producer_id), Offset(it.first_offset))).collect();

        let mut decompressor = Decompressor::default();
        for batch in Batches::new(bytes).map_while(Result::ok) {
            assert!(batch.crc_is_valid(), "a fetch returns a damaged batch at {}", batch.base_offset());
            copy.offsets.end = batch.next_offset().value();
            copy.last_epoch = Some(batch.partition_leader_epoch().value());
            copy.checksums.insert(batch.base_offset().value(), batch.crc());
            let class = filter.classify(&batch);
            if class == BatchClass::CommitMarker {
                copy.commit_markers.insert((batch.producer_id().value(), batch.base_offset().value()));
            }
            if class != BatchClass::Data {
                continue;
            }

            let body = decompressor.body(&batch, 1 << 20).expect("a valid batch");
            for record in record::Records::new(&batch, body).expect("a valid batch") {
                let record = record.expect("a valid record");
                let id = record.headers.iter().find_map(|(_, value)| value?.try_into().ok()).expect("an id");
                if record.offset.value() >= from {
                    copy.records.insert(record.offset.value(), u64::from_be_bytes(id));
                }
            }
        }
        copy
    }

    /// Appends the range that follows this one.
    pub fn extend(&mut self, next: Self) {
        assert_eq!(self.offsets.end, next.offsets.start);
        self.offsets.end = next.offsets.end;
        self.last_stable_offset = next.last_stable_offset;
        self.checksums.extend(next.checksums);
        self.commit_markers.extend(next.commit_markers);
        self.records.extend(next.records);
    }

    /// The offset of the marker that has committed this producer's record.
    pub fn commit_marker_after(&self, producer_id: i64, offset: i64) -> Option<i64> {
        self.commit_markers.range((producer_id, offset)..(producer_id, i64::MAX)).next().map(|(_, marker)| *marker)
    }

    /// Whether a record from `offset` on has the key of this record, so that compaction may have removed the latter.
    pub fn has_key_from(&self, offset: i64, record_id: u64) -> bool {
        self.records.range(offset..).any(|(_, other)| key_of(*other) == key_of(record_id))
    }

    /// Compares a mirror with its source. Each cluster compacts in its own time. A former source may have deleted more
    /// than the promoted cluster, since log starts are copied with a delay.
    pub fn compare(&self, source: &Self, is_compacted: bool) -> Result<(), String> {
        let start = self.offsets.start;
        if start < source.offsets.start || self.offsets.end != source.offsets.end {
            return Err(format!("the mirror has {:?}, and the source has {:?}", self.offsets, source.offsets));
        }

        for (one, other) in [(self, source), (source, self)] {
            let is_kept = |(offset, id): &(&i64, &u64)| match other.records.get(*offset) {
                Some(found) => found == *id,
                None => is_compacted && other.has_key_from(**offset, **id),
            };
            if let Some((offset, _)) = one.records.range(start..).find(|record| !is_kept(record)) {
                let (mirrored, original) = (self.records.get(offset), source.records.get(offset));
                return Err(format!("at {offset} the mirror has the record {mirrored:?}, and the source {original:?}"));
            }
        }
        match is_compacted || self.checksums.range(start..).eq(source.checksums.range(start..)) {
            true => Ok(()),
            false => Err("the committed records are equal, but not all batches".to_owned()),
        }
    }
}
