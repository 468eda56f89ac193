//! The keys and values of records that are given up, for groups whose dead letters have a copy of them.
use std::collections::BTreeMap;
use std::ops::Range;

use record::{BatchView, Batches, Decompressor, Offset, Records};
use replication::Partition;
use replication::partition::{Fetch, Visibility};

use super::fetched_records::ReadRecords;

#[derive(Default)]
pub struct OriginalRecords {
    records: BTreeMap<Offset, Original>,
}

struct Original {
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
}

/// At most so much of the log is read for a batch of dead letters.
const READ_BYTES_MAX: usize = 1 << 20;
/// The largest size of a batch when decompressed. Letters for a larger one have no copy.
const DECOMPRESSED_BYTES_MAX: usize = 8 << 20;

impl OriginalRecords {
    /// Reads the records as far as possible: letters can do without a copy.
    pub async fn read(partition: &Partition, offsets: &Range<Offset>) -> OriginalRecords {
        let mut originals = OriginalRecords::default();
        let fetch = Fetch {
            from: offsets.start,
            bytes_max: READ_BYTES_MAX,
            minimum_one: true,
            visibility: Visibility::Uncommitted,
            leader_epoch: None,
            last_fetched_epoch: None,
        };
        let Ok(fetched) = partition.read(&fetch).await else { return originals };
        let Ok(read) = ReadRecords::of(partition, fetched).await else { return originals };
        for chunk in read.chunks() {
            for batch in Batches::new(chunk).map_while(Result::ok) {
                originals.add(&batch, offsets);
            }
        }
        originals
    }

    fn add(&mut self, batch: &BatchView<'_>, offsets: &Range<Offset>) {
        let mut decompressor = Decompressor::default();
        let Ok(body) = decompressor.body(batch, DECOMPRESSED_BYTES_MAX) else { return };
        let Ok(records) = Records::new(batch, body) else { return };
        for record in records.map_while(Result::ok).filter(|record| offsets.contains(&record.offset)) {
            let original = Original { key: record.key.map(<[u8]>::to_vec), value: record.value.map(<[u8]>::to_vec) };
            self.records.insert(record.offset, original);
        }
    }

    pub fn of(&self, offset: Offset) -> (Option<&[u8]>, Option<&[u8]>) {
        let original = self.records.get(&offset);
        original.map_or((None, None), |original| (original.key.as_deref(), original.value.as_deref()))
    }
}
