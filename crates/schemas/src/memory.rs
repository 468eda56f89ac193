//! Estimates the memory of a parsed schema from its text, so that a text can be refused before it takes that memory. The
//! weights come from the measurements in `tests/memory.rs`.
use crate::{Format, InvalidSchema, PARSED_BYTES_MAX};

/// Punctuation stands for the values and declarations. It also counts in strings and comments.
pub(crate) fn estimate(format: Format, text: &str) -> usize {
    // A descriptor in base64 has no punctuation.
    if format == Format::Protobuf && !text.contains([';', '{']) {
        return 60 * text.len();
    }
    let weight = |byte| match (format, byte) {
        (Format::Protobuf, b';') => 1100,
        (Format::Protobuf, b'{') => 1400,
        (Format::Protobuf, b'<') => 3600,
        (Format::Protobuf, b',') => 400,
        (Format::Protobuf, b'.') => 64,
        (_, b',') => 140,
        (_, b'[') => 200,
        (_, b'{') => 400,
        _ => 3,
    };
    1024 + text.bytes().map(weight).sum::<usize>()
}

pub(crate) fn check(bytes: usize) -> Result<usize, InvalidSchema> {
    if bytes <= PARSED_BYTES_MAX {
        return Ok(bytes);
    }
    Err(InvalidSchema(format!(
        "The schema and its references would take about {} MiB of memory, and the limit is {} MiB. Remove references, \
         declarations or values.",
        bytes.div_ceil(1 << 20),
        PARSED_BYTES_MAX >> 20
    )))
}
