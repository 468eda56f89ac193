//! The search for records. One query scans a bounded part of one partition, and says where the next query begins. So a
//! broker keeps no state: a client cancels by not asking again, and after a failover it asks the new leader.
mod decimal;
mod decoder;
mod field_condition;
mod filter;
mod found_record;
mod json_escapes;
mod json_path;
mod key_type;
mod pattern;
mod scan;
#[cfg(test)]
mod tests;

use private_api::Query;
use serde::{Deserialize, Serialize};

pub use decoder::{SchemaLookup, SharedBy};
pub use filter::Filter;
pub use found_record::{FoundRecord, Payload, Transaction, json_object};
pub use key_type::KeyType;
pub use scan::Scan;

/// Finds records in a partition that this broker leads. It needs Read on the topic.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct ScanRecords {
    pub topic: String,
    pub partition: i32,
    pub start_offset: i64,
    /// The scan also ends at the last stable offset or, with `uncommitted`, at the high watermark.
    pub end_offset: i64,
    pub filter: Filter,
    /// Whether to find the records of aborted and open transactions, and markers, too.
    pub uncommitted: bool,
    pub matches_max: usize,
    /// The length to which keys, values and headers are cut.
    pub payload_bytes_max: Option<usize>,
}

impl Query for ScanRecords {
    const NAME: &'static str = "scan_records";
    type Result = Scanned;
}

#[derive(Debug, Default, Deserialize, Serialize)]
pub struct Scanned {
    /// Each match from the query's start offset up to this offset is in `records` or within `skipped`.
    pub next_offset: i64,
    pub records: Vec<FoundRecord>,
    pub skipped: Vec<Skipped>,
    /// The size of the batches that were read, as they are stored.
    pub scanned_bytes: u64,
    /// Whether the match or the batch at `next_offset` is so large that the client has to get it by a Fetch.
    pub needs_fetch: bool,
    /// How long the client must wait before its next query, for its quota or for the broker's memory.
    pub throttle_ms: u64,
    /// It is false if the broker runs a release that tests records with a schema id only as bytes.
    #[serde(default)]
    pub can_decode: bool,
    #[serde(default)]
    pub undecoded: Undecoded,
}

/// The records that did not match as bytes, and whose JSON could not be tested. They have a schema id, or there are field
/// conditions.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub struct Undecoded {
    pub records: u64,
    /// A whole sentence about the first of them.
    pub reason: String,
}

/// Offsets that could not be searched.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Skipped {
    pub start_offset: i64,
    pub end_offset: i64,
    pub reason: String,
}

impl Skipped {
    /// Says what was skipped, and why. `place` names the partition.
    pub fn describe(&self, place: &str) -> String {
        let (first, last, reason) = (self.start_offset, self.end_offset - 1, &self.reason);
        match first == last {
            true => format!("{place}: offset {first} was skipped, because {reason}"),
            false => format!("{place}: offsets {first} to {last} were skipped, because {reason}"),
        }
    }
}
