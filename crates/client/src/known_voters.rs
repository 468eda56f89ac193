//! A private tagged field of DescribeCluster, by which an Ottla broker lists the voters that it knows. DescribeQuorum cannot
//! tell them while there is no active controller. Kafka's brokers skip the field.
use bytes::Bytes;
use protocol::TaggedField;

const TAG: u32 = 0x0774_6c70;

/// The field of a request that asks for the voters.
pub fn request() -> TaggedField {
    TaggedField { tag: TAG, value: Bytes::new() }
}

/// The field of a response: the id of each voter, in four bytes.
pub fn response(voters: impl Iterator<Item = i32>) -> TaggedField {
    TaggedField { tag: TAG, value: voters.flat_map(i32::to_be_bytes).collect() }
}

/// The voters in these fields, or `None` if the field is not among them. A request has no voters.
pub fn find(fields: &[TaggedField]) -> Option<Vec<i32>> {
    let field = fields.iter().find(|field| field.tag == TAG)?;
    Some(field.value.as_chunks().0.iter().copied().map(i32::from_be_bytes).collect())
}
