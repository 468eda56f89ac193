//! Identifies a record batch without its leader epoch, which a mirror replaces, and compares two copies of it.
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct BatchMark {
    pub base_offset: i64,
    pub next_offset: i64,
    pub crc: u32,
    pub record_count: i32,
    /// The producer's id, its epoch and the first sequence number.
    pub producer: (i64, i16, i32),
    pub has_delete_horizon: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Likeness {
    Equal,
    Different,
    /// Compaction has left too little of a copy to tell.
    Unknown,
}

impl BatchMark {
    /// Whether compaction has rewritten the batch, which changes its CRC but keeps its offsets and its producer.
    pub fn is_compacted(&self) -> bool {
        self.has_delete_horizon || i64::from(self.record_count) < self.next_offset - self.base_offset
    }

    /// Compares two batches that have an offset in common.
    pub fn compare(&self, other: &BatchMark) -> Likeness {
        let place = |mark: &BatchMark| (mark.base_offset, mark.next_offset, mark.producer);
        let is_same_place = place(self) == place(other);

        match () {
            () if is_same_place && self.crc == other.crc => Likeness::Equal,
            // An empty batch may stand for a whole gap.
            () if self.record_count == 0 || other.record_count == 0 => Likeness::Unknown,
            () if is_same_place && (self.is_compacted() || other.is_compacted()) => Likeness::Unknown,
            () => Likeness::Different,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BATCH: BatchMark = BatchMark {
        base_offset: 10,
        next_offset: 13,
        crc: 7,
        record_count: 3,
        producer: (5, 0, 100),
        has_delete_horizon: false,
    };

    #[test]
    fn only_compaction_excuses_another_crc() {
        let cases = [
            (BATCH, Likeness::Equal),
            (BatchMark { crc: 8, ..BATCH }, Likeness::Different),
            (BatchMark { crc: 8, record_count: 1, ..BATCH }, Likeness::Unknown),
            (BatchMark { crc: 8, has_delete_horizon: true, ..BATCH }, Likeness::Unknown),
            (BatchMark { crc: 8, record_count: 1, producer: (6, 0, 100), ..BATCH }, Likeness::Different),
            (BatchMark { base_offset: 11, next_offset: 14, ..BATCH }, Likeness::Different),
            (BatchMark { base_offset: 0, record_count: 0, producer: (-1, -1, -1), ..BATCH }, Likeness::Unknown),
        ];
        for (other, likeness) in cases {
            assert_eq!((BATCH.compare(&other), other.compare(&BATCH)), (likeness, likeness), "{other:?}");
        }
    }
}
