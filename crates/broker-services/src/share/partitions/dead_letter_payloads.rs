//! Reads the keys and values of undeliverable records, for share groups that copy them into their dead letter queue.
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

/// The maximum number of bytes that are read from the log for one batch of dead letter records.
const READ_BYTES_MAX: usize = 1 << 20;
/// The maximum decompressed size of a batch. The records of a larger batch are not copied.
const DECOMPRESSED_BYTES_MAX: usize = 8 << 20;

impl OriginalRecords {
    /// Reads the records on a best-effort basis, since a dead letter record is still useful without the payload.
    pub async fn read(partition: &Partition, offsets: &Range<Offset>) -> OriginalRecords {
        let mut originals = OriginalRecords::default();
        let mut fetch = Fetch {
            from: offsets.start,
            bytes_max: READ_BYTES_MAX,
            minimum_one: true,
            visibility: Visibility::Uncommitted,
            leader_epoch: None,
            last_fetched_epoch: None,
        };
        // A read ends with its segment, or with what has been downloaded.
        while fetch.from < offsets.end && fetch.bytes_max > 0 {
            let Ok(fetched) = partition.read(&fetch).await else { break };
            let Ok(read) = ReadRecords::of(partition, fetched, None).await else { break };
            let Some(last) = read.batches.last() else { break };
            for chunk in read.chunks() {
                for batch in Batches::new(chunk).map_while(Result::ok) {
                    originals.add(&batch, offsets);
                }
            }
            fetch.bytes_max = fetch.bytes_max.saturating_sub(read.size_bytes);
            (fetch.from, fetch.minimum_one) = (last.offsets.end, false);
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
