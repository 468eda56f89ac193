//! Ottla's private tagged fields in Kafka's requests and records, which Kafka and older releases skip. A malformed
//! field counts as absent. Trailing bytes are ignored, so that later releases can extend a field.

use protocol::{DecodeErrorKind, Reader, TaggedField, Writer};

pub(crate) const LOG_REPORTS: u32 = 0x0774_6c62;
pub(crate) const JOURNAL_POSITIONS: u32 = 0x0774_6c63;
pub(crate) const LAST_RUN: u32 = 0x0774_6c64;
pub(crate) const HAS_LOST_RECORDS: u32 = 0x0774_6c65;
pub(crate) const LOAD_REPORT: u32 = 0x0774_6c7a;
pub(crate) const REACHABILITY: u32 = 0x0774_6cb8;
pub(crate) const RECENT_WRITE_RATES: u32 = 0x0774_6cb9;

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
