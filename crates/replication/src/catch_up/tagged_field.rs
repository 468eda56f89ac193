//! A tagged field in the partitions of a Fetch response, by which a leader tells a follower outside the ISR whether
//! the high watermark waits for it. Kafka's followers skip it, and Kafka's leaders do not send it.
use bytes::Bytes;
use protocol::TaggedField;
use protocol::fetch_response::PartitionDataView;

const TAG: u32 = 0x0774_6c6c;
/// The first version of Fetch with tagged fields.
const VERSION_MIN: i16 = 12;

pub fn write(is_awaited: Option<bool>, version: i16) -> Vec<TaggedField> {
    let field = |is_awaited| TaggedField { tag: TAG, value: Bytes::from_static(if is_awaited { &[1] } else { &[0] }) };
    is_awaited.filter(|_| version >= VERSION_MIN).map(field).into_iter().collect()
}

pub(crate) fn read(data: &PartitionDataView<'_>) -> Option<bool> {
    let fields = data.unknown_tagged_fields.to_fields(&[]);
    fields.iter().find(|field| field.tag == TAG).map(|field| *field.value != [0])
}
