//! A private tagged field of the Fetch request, with the CRC of the follower's last batch. Voters that were all restored
//! from older copies may use an epoch again, and then offsets and epochs do not tell two logs apart. Kafka ignores the field.
use protocol::TaggedField;
use protocol::private_fields::LAST_METADATA_BATCH;

pub fn encode(crc: u32) -> TaggedField {
    TaggedField { tag: LAST_METADATA_BATCH, value: crc.to_be_bytes().to_vec().into() }
}

/// A field of another size counts as absent.
pub fn decode(fields: &[TaggedField]) -> Option<u32> {
    let field = fields.iter().find(|field| field.tag == LAST_METADATA_BATCH)?;
    field.value[..].try_into().ok().map(u32::from_be_bytes)
}
