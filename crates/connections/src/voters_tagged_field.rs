//! A private tagged field of DescribeCluster, in which an Ottla broker lists the quorum voters that it knows. It is
//! needed because DescribeQuorum fails while there is no active controller. Kafka's brokers ignore the field.
use bytes::Bytes;
use protocol::TaggedField;
use protocol::private_fields::VOTERS;

/// Builds the tagged field with which a DescribeCluster request asks for the voters.
pub fn request() -> TaggedField {
    TaggedField { tag: VOTERS, value: Bytes::new() }
}

/// Builds the tagged field of the response, which has each voter's id in four bytes.
pub fn response(voters: impl Iterator<Item = i32>) -> TaggedField {
    TaggedField { tag: VOTERS, value: voters.flat_map(i32::to_be_bytes).collect() }
}

/// Decodes the voter ids from the tagged fields. Returns `None` if the field is absent, and an empty list for a
/// request.
pub fn find(fields: &[TaggedField]) -> Option<Vec<i32>> {
    let field = fields.iter().find(|field| field.tag == VOTERS)?;
    Some(field.value.as_chunks().0.iter().copied().map(i32::from_be_bytes).collect())
}
