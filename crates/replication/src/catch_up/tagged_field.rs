//! The tagged fields in the partitions of a Fetch response, by which a leader tells a follower that is behind whether
//! the high watermark waits for it, that it fetches below the removal horizon, and how to pass a faulty range.
//! Kafka's followers skip them, and Kafka's leaders do not send them.
use bytes::Bytes;
use env::collections::ColdSort;
use protocol::TaggedField;
use protocol::fetch_response::PartitionDataView;
use protocol::private_fields::{DAMAGED_REMOVAL_HORIZON, IS_AWAITED, PLACEHOLDER, REMOVAL_HORIZON};
use record::{LeaderEpoch, Offset};
use storage::RemovalHorizon;

use crate::partition::{LeaderHorizon, Placeholder};

/// The first version of Fetch with tagged fields.
const VERSION_MIN: i16 = 12;

/// `IS_AWAITED` has one byte, 1 or 0.
pub fn write(is_awaited: Option<bool>, horizon: Option<&LeaderHorizon>, version: i16) -> Vec<TaggedField> {
    let mut fields = Vec::new();
    if let (Some(is_awaited), VERSION_MIN..) = (is_awaited, version) {
        fields.push(TaggedField { tag: IS_AWAITED, value: Bytes::from_static(if is_awaited { &[1] } else { &[0] }) });
    }
    if let (Some(horizon), VERSION_MIN..) = (horizon, version) {
        fields.push(horizon_field(horizon));
    }
    fields
}

pub fn write_placeholder(placeholder: Placeholder, version: i16) -> Vec<TaggedField> {
    if version < VERSION_MIN {
        return Vec::new();
    }

    let mut fields = vec![TaggedField { tag: PLACEHOLDER, value: placeholder.batch }];
    fields.extend(placeholder.removal_horizon.as_ref().map(horizon_field));
    fields.cold_sort_by_key(|field| field.tag);
    fields
}

/// The field has the offset, the count of removals, and the start and the end of each faulty range, with 8 bytes each.
/// The upper half of the count has the leader epoch since which the log lacks values, or 0. Earlier builds only compare
/// that count with its last value.
fn horizon_field(LeaderHorizon { horizon, lacks_values_since, faulty_ranges }: &LeaderHorizon) -> TaggedField {
    let since = lacks_values_since.map_or(0, |epoch| epoch.0.max(0) as u64);
    let removals = since << 32 | u64::from(horizon.removals as u32);
    let bounds = faulty_ranges.iter().flatten().flat_map(|range| [range.start, range.end]);
    let mut value = [horizon.end.0.to_be_bytes(), removals.to_be_bytes()].concat();
    value.extend(bounds.flat_map(|offset| offset.0.to_be_bytes()));

    let tag = if faulty_ranges.is_some() { DAMAGED_REMOVAL_HORIZON } else { REMOVAL_HORIZON };
    TaggedField { tag, value: value.into() }
}

pub(crate) fn read_placeholder(data: &PartitionDataView<'_>) -> Option<Bytes> {
    find(data, PLACEHOLDER)
}

pub(crate) fn read_is_awaited(data: &PartitionDataView<'_>) -> Option<bool> {
    find(data, IS_AWAITED).map(|value| *value != [0])
}

pub(crate) fn read_horizon(data: &PartitionDataView<'_>) -> Option<LeaderHorizon> {
    let fields = data.unknown_tagged_fields.to_fields(&[]);
    let field = fields.iter().find(|field| [REMOVAL_HORIZON, DAMAGED_REMOVAL_HORIZON].contains(&field.tag))?;
    let [end, removals, bounds @ ..] = field.value.as_chunks::<8>().0 else { return None };

    let offset = |bytes: &[u8; 8]| Offset(i64::from_be_bytes(*bytes));
    let ranges = bounds.as_chunks::<2>().0.iter().map(|[start, end]| offset(start)..offset(end));
    let removals = u64::from_be_bytes(*removals);
    Some(LeaderHorizon {
        horizon: RemovalHorizon { end: offset(end), removals: u64::from(removals as u32) },
        lacks_values_since: Some(LeaderEpoch((removals >> 32) as i32)).filter(|epoch| epoch.0 > 0),
        faulty_ranges: (field.tag == DAMAGED_REMOVAL_HORIZON).then(|| ranges.collect()),
    })
}

fn find(data: &PartitionDataView<'_>, tag: u32) -> Option<Bytes> {
    data.unknown_tagged_fields.to_fields(&[]).iter().find(|field| field.tag == tag).map(|field| field.value.clone())
}
