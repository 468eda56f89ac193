//! Writes and reads the values of Ottla's private tagged fields, which `protocol::private_fields` lists. A malformed
//! field counts as absent. Trailing bytes are ignored, so that later releases can extend a field.

use protocol::{DecodeErrorKind, Reader, TaggedField, Writer};

/// Adds or replaces a field, and keeps the tags ascending, as the protocol requires.
pub(crate) fn set(fields: &mut Vec<TaggedField>, tag: u32, write: impl FnOnce(&mut Writer<'_>)) {
    let mut value = Vec::new();
    write(&mut Writer::new(&mut value, 0, true));
    fields.retain(|field| field.tag != tag);
    fields.insert(fields.partition_point(|field| field.tag < tag), TaggedField { tag, value: value.into() });
}

pub(crate) fn read<T>(fields: &[TaggedField], tag: u32, read: impl FnOnce(&mut Reader<'_>) -> T) -> Option<T> {
    let mut reader = Reader::new(&fields.iter().find(|field| field.tag == tag)?.value, 0, true);
    let value = read(&mut reader);
    reader.finish().is_ok().then_some(value)
}

/// Reads a count and that many items. A count above `count_max` makes the field unreadable.
pub(crate) fn list<T>(from: &mut Reader<'_>, count_max: usize, item: impl Fn(&mut Reader<'_>) -> T) -> Vec<T> {
    let count = from.unsigned_varint() as usize;
    if count > count_max.min(from.remaining().len()) {
        from.fail(DecodeErrorKind::Varint);
        return Vec::new();
    }
    (0..count).map(|_| item(from)).collect()
}
