//! The tagged fields in the partitions of a Fetch response, by which a leader tells a follower that is behind whether
//! the high watermark waits for it, that it fetches below the removal horizon, and how to pass a faulty range.
//! Kafka's followers skip them, and Kafka's leaders do not send them.
use bytes::Bytes;
use protocol::TaggedField;
use protocol::fetch_response::PartitionDataView;
use protocol::private_fields::{IS_AWAITED, PLACEHOLDER, REMOVAL_HORIZON};
use record::Offset;
use storage::RemovalHorizon;

/// The first version of Fetch with tagged fields.
const VERSION_MIN: i16 = 12;

/// `IS_AWAITED` has one byte, 1 or 0. `REMOVAL_HORIZON` has the offset and the count of removals, with 8 bytes each.
pub fn write(is_awaited: Option<bool>, horizon: Option<RemovalHorizon>, version: i16) -> Vec<TaggedField> {
    let mut fields = Vec::new();
    if let (Some(is_awaited), VERSION_MIN..) = (is_awaited, version) {
        fields.push(TaggedField { tag: IS_AWAITED, value: Bytes::from_static(if is_awaited { &[1] } else { &[0] }) });
    }
    if let (Some(RemovalHorizon { end, removals }), VERSION_MIN..) = (horizon, version) {
        let value = [end.0.to_be_bytes(), removals.to_be_bytes()].concat().into();
        fields.push(TaggedField { tag: REMOVAL_HORIZON, value });
    }
    fields
}

pub fn write_placeholder(batch: Option<Bytes>, version: i16) -> Vec<TaggedField> {
    batch.filter(|_| version >= VERSION_MIN).map(|value| TaggedField { tag: PLACEHOLDER, value }).into_iter().collect()
}

pub(crate) fn read_placeholder(data: &PartitionDataView<'_>) -> Option<Bytes> {
    find(data, PLACEHOLDER)
}

pub(crate) fn read_is_awaited(data: &PartitionDataView<'_>) -> Option<bool> {
    find(data, IS_AWAITED).map(|value| *value != [0])
}

pub(crate) fn read_horizon(data: &PartitionDataView<'_>) -> Option<RemovalHorizon> {
    let value = find(data, REMOVAL_HORIZON)?;
    let (end, rest) = value.split_first_chunk()?;
    Some(RemovalHorizon { end: Offset(i64::from_be_bytes(*end)), removals: u64::from_be_bytes(*rest.first_chunk()?) })
}

fn find(data: &PartitionDataView<'_>, tag: u32) -> Option<Bytes> {
    data.unknown_tagged_fields.to_fields(&[]).iter().find(|field| field.tag == tag).map(|field| field.value.clone())
}
