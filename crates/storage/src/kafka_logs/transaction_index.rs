//! Encodes and decodes Kafka's `.txnindex`, which lists the transactions whose abort markers are in one segment.
use record::ProducerId;

use crate::journal::record::Fields;
use crate::producer_state::AbortedTransaction;

const VERSION: u16 = 0;

/// Returns `None` if the file is truncated, or has an entry that no abort can have caused.
pub(super) fn decode(bytes: &[u8]) -> Option<Vec<AbortedTransaction>> {
    let (mut fields, mut all) = (Fields(bytes), Vec::new());
    while !fields.0.is_empty() {
        let version = fields.u16()?;
        let aborted = AbortedTransaction {
            producer_id: ProducerId(fields.i64()?),
            first_offset: fields.offset()?,
            last_offset: fields.offset()?,
            last_stable_offset: fields.offset()?,
        };
        if version != VERSION || !(0..=aborted.last_offset.0).contains(&aborted.first_offset.0) {
            return None;
        }
        // Before 2.8, Kafka also listed the markers of transactions without records in the partition.
        if aborted.first_offset < aborted.last_offset {
            all.push(aborted);
        }
    }
    Some(all)
}

pub(super) fn encode(all: &[AbortedTransaction]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for one in all {
        bytes.extend(VERSION.to_be_bytes());
        for field in [one.producer_id.0, one.first_offset.0, one.last_offset.0, one.last_stable_offset.0] {
            bytes.extend(field.to_be_bytes());
        }
    }
    bytes
}
