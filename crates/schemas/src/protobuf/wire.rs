//! Protobuf's wire format, without a schema.
use prost_reflect::{FieldDescriptor, Kind};

use super::Fault;

pub(super) const VARINT: u8 = 0;
pub(super) const FIXED64: u8 = 1;
pub(super) const BYTES: u8 = 2;
pub(super) const GROUP: u8 = 3;
pub(super) const GROUP_END: u8 = 4;
pub(super) const FIXED32: u8 = 5;

/// One occurrence of a field. It has either `bits` or `bytes`; the default is the zero of every type.
#[derive(Clone, Copy, Default)]
pub(super) struct Item<'a> {
    pub(super) number: u32,
    pub(super) wire_type: u8,
    pub(super) bits: u64,
    pub(super) bytes: &'a [u8],
}

/// The wire type of a single value of `field`, whose type is `kind`.
pub(super) fn wire_type(field: &FieldDescriptor, kind: &Kind) -> u8 {
    if field.is_group() { GROUP } else { kind.wire_type() as u8 }
}

pub(super) fn read_item<'a>(input: &mut &'a [u8]) -> Result<Item<'a>, Fault> {
    let mut item = read_tagged(input)?;
    let (start, mut depth) = (*input, usize::from(item.wire_type == GROUP));
    let mut last = item;
    while depth > 0 {
        item.bytes = &start[..start.len() - input.len()];
        last = read_tagged(input)?;
        depth = depth + usize::from(last.wire_type == GROUP) - usize::from(last.wire_type == GROUP_END);
    }
    if item.wire_type == GROUP_END || last.number != item.number {
        return Err(Fault::new("a group ends that has not begun"));
    }
    Ok(item)
}

fn read_tagged<'a>(input: &mut &'a [u8]) -> Result<Item<'a>, Fault> {
    match u32::try_from(read_varint(input)?) {
        Ok(tag @ 8..) => Ok(Item { number: tag >> 3, ..read_value(input, tag as u8 & 7)? }),
        _ => Err(Fault::new("a field has an invalid number")),
    }
}

pub(super) fn read_value<'a>(input: &mut &'a [u8], wire_type: u8) -> Result<Item<'a>, Fault> {
    let item = Item { wire_type, ..Item::default() };
    let length = match wire_type {
        VARINT => return Ok(Item { bits: read_varint(input)?, ..item }),
        GROUP | GROUP_END => return Ok(item),
        FIXED32 => 4,
        FIXED64 => 8,
        BYTES => usize::try_from(read_varint(input)?).unwrap_or(usize::MAX),
        _ => return Err(Fault::new("a field has an invalid wire type")),
    };
    let bytes = input.split_off(..length).ok_or_else(|| Fault::new("the bytes end within a field"))?;
    Ok(match wire_type {
        BYTES => Item { bytes, ..item },
        _ => Item { bits: bytes.iter().rev().fold(0, |bits, byte| bits << 8 | u64::from(*byte)), ..item },
    })
}

pub(super) fn read_varint(input: &mut &[u8]) -> Result<u64, Fault> {
    let mut value = 0;
    for (index, byte) in input.iter().take(10).enumerate() {
        value |= u64::from(byte & 0x7f) << (7 * index);
        if *byte < 0x80 {
            *input = &input[index + 1..];
            return Ok(value);
        }
    }
    Err(Fault::new("a number has no end"))
}

pub(super) fn unzigzag(bits: u64) -> i64 {
    (bits >> 1) as i64 ^ -((bits & 1) as i64)
}

pub(super) fn write_varint(mut value: u64, output: &mut Vec<u8>) {
    while value >= 0x80 {
        output.push(value as u8 | 0x80);
        value >>= 7;
    }
    output.push(value as u8);
}

pub(super) fn write_item(item: Item<'_>, output: &mut Vec<u8>) {
    let tag = u64::from(item.number) << 3;
    write_varint(tag | u64::from(item.wire_type), output);
    write_value(item, output);
    if item.wire_type == GROUP {
        write_varint(tag | u64::from(GROUP_END), output);
    }
}

pub(super) fn write_value(item: Item<'_>, output: &mut Vec<u8>) {
    match item.wire_type {
        VARINT => write_varint(item.bits, output),
        FIXED32 => output.extend((item.bits as u32).to_le_bytes()),
        FIXED64 => output.extend(item.bits.to_le_bytes()),
        BYTES => write_varint(item.bytes.len() as u64, output),
        _ => {}
    }
    output.extend_from_slice(item.bytes);
}
