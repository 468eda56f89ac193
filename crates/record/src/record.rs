//! Parses the records of a batch, borrowing from its decompressed body. It accepts and rejects the same input as
//! Kafka's `DefaultRecord`.

use std::fmt;

use crate::batch::BatchView;
use crate::ids::{Offset, Timestamp, TimestampType};
use crate::varint::{VARINT_BYTES_MAX, take_i32, take_i64};

/// One record. Its headers have been validated, and are decoded again on demand.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    pub attributes: i8,
    pub headers: Headers<'a>,
    pub key: Option<&'a [u8]>,
    pub offset: Offset,
    pub offset_delta: i32,
    /// The size of the record, including its length field.
    pub size_bytes: usize,
    pub timestamp: Timestamp,
    pub value: Option<&'a [u8]>,
}

/// Iterates over a batch's records. Yields one error if the body does not hold exactly the declared number of them.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    rest: &'a [u8],
    place: RecordCursor,
}

/// The progress through a batch's records, with the batch header fields needed to decode them.
#[derive(Clone, Debug)]
pub(crate) struct RecordCursor {
    // 0 <= index <= count
    pub index: i32,
    pub count: i32,
    base_offset: Offset,
    base_timestamp: Timestamp,
    // Set for LogAppendTime batches, where it overrides the records' own timestamps.
    log_append_time: Option<Timestamp>,
}

/// The headers of one record, in order. Names may repeat.
#[derive(Clone, Copy, Debug, Default)]
pub struct Headers<'a> {
    bytes: &'a [u8],
    count: usize,
}

/// Why the records of a batch cannot be parsed. `index` is the record's position in the batch, from 0.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RecordError {
    /// The batch header has a negative record count.
    BadCount { count: i32 },
    /// The header count exceeds the record's size, or a header has a null name.
    BadHeaders { index: i32 },
    /// The body ends before the record does, or the record's length is negative.
    BadSize { index: i32, size: i32, left: usize },
    /// A record's fields do not match its length, or a varint is too long.
    BadStructure { index: i32 },
    /// The body has bytes after the last record.
    BytesLeft { bytes: usize },
    /// The varint with the record's length is longer than five bytes.
    EndlessSize { index: i32 },
    /// The record exceeds the reader's limit (`max.decompressed.message.bytes`).
    TooLarge { index: i32, size: usize },
}

impl<'a> Records<'a> {
    /// Iterates over the records of `batch`. `body` is its decompressed body.
    pub fn new(batch: &BatchView<'_>, body: &'a [u8]) -> Result<Records<'a>, RecordError> {
        Ok(Records { rest: body, place: RecordCursor::new(batch)? })
    }

    fn take(&mut self) -> Result<Record<'a>, RecordError> {
        let place = &mut self.place;
        let before = self.rest;
        let size = place.take_size(&mut self.rest)?;
        if size > self.rest.len() {
            return Err(RecordError::BadSize { index: place.index, size: size as i32, left: self.rest.len() });
        }
        let (fields, rest) = self.rest.split_at(size);
        self.rest = rest;
        let record = place.parse(fields, before.len() - rest.len())?;
        place.index += 1;
        if place.index == place.count && !rest.is_empty() {
            return Err(RecordError::BytesLeft { bytes: rest.len() });
        }
        Ok(record)
    }
}

impl RecordCursor {
    pub fn new(batch: &BatchView<'_>) -> Result<RecordCursor, RecordError> {
        let count = batch.record_count();
        if count < 0 {
            return Err(RecordError::BadCount { count });
        }
        let log_append_time = match batch.timestamp_type() {
            TimestampType::CreateTime => None,
            TimestampType::LogAppendTime => Some(batch.max_timestamp()),
        };
        let (base_offset, base_timestamp) = (batch.base_offset(), batch.base_timestamp());
        Ok(RecordCursor { index: 0, count, base_offset, base_timestamp, log_append_time })
    }

    /// Reads the length prefix of a record.
    #[inline]
    pub fn take_size(&self, bytes: &mut &[u8]) -> Result<usize, RecordError> {
        let index = self.index;
        match take_i32(bytes) {
            Some(size) => usize::try_from(size).map_err(|_| RecordError::BadSize { index, size, left: bytes.len() }),
            None if bytes.len() >= VARINT_BYTES_MAX => Err(RecordError::EndlessSize { index }),
            None => Err(RecordError::BadStructure { index }),
        }
    }

    pub fn offset(&self, delta: i32) -> Offset {
        self.base_offset + i64::from(delta)
    }

    pub fn timestamp(&self, delta: i64) -> Timestamp {
        // The addition wraps as in Java, since a client may send any base timestamp and delta.
        self.log_append_time.unwrap_or(Timestamp(self.base_timestamp.0.wrapping_add(delta)))
    }

    pub fn parse<'a>(&self, mut fields: &'a [u8], size_bytes: usize) -> Result<Record<'a>, RecordError> {
        let bad = RecordError::BadStructure { index: self.index };
        let (&attributes, rest) = fields.split_first().ok_or(bad)?;
        fields = rest;
        let timestamp_delta = take_i64(&mut fields).ok_or(bad)?;
        let offset_delta = take_i32(&mut fields).ok_or(bad)?;
        let key = take_bytes(&mut fields).ok_or(bad)?;
        let value = take_bytes(&mut fields).ok_or(bad)?;
        let headers = take_headers(&mut fields).ok_or(RecordError::BadHeaders { index: self.index })?;
        if !fields.is_empty() {
            return Err(bad);
        }
        Ok(Record {
            attributes: attributes as i8,
            headers,
            key,
            offset: self.offset(offset_delta),
            offset_delta,
            size_bytes,
            timestamp: self.timestamp(timestamp_delta),
            value,
        })
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, RecordError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.place.index == self.place.count {
            return None;
        }
        let record = self.take();
        if record.is_err() {
            self.place.index = self.place.count;
        }
        Some(record)
    }
}

impl<'a> Headers<'a> {
    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Header names are returned as bytes, since the broker does not check that they are UTF-8.
    pub fn iter(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + use<'a> {
        let mut rest = self.bytes;
        (0..self.count).map_while(move |_| take_header(&mut rest))
    }

    /// The encoded headers as they appear in the record, without their count.
    pub(crate) fn bytes(&self) -> &'a [u8] {
        self.bytes
    }
}

impl fmt::Display for RecordError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RecordError::BadCount { count } => write!(f, "Found invalid record count {count} in magic v2 batch"),
            RecordError::BadHeaders { index } => write!(f, "Found invalid record headers in record {index}"),
            RecordError::BadSize { index, size, left } => {
                write!(f, "Invalid record size: {size} bytes in record {index}, but only {left} are left in the batch")
            }
            RecordError::BadStructure { index } => write!(f, "Found invalid record structure in record {index}"),
            RecordError::BytesLeft { bytes } => {
                write!(f, "Incorrect declared batch size, {bytes} bytes still remaining after the last record")
            }
            RecordError::EndlessSize { index } => write!(f, "Varint is too long: the length of record {index}"),
            RecordError::TooLarge { index, size } => write!(f, "Record {index} has {size} bytes, too many"),
        }
    }
}

impl std::error::Error for RecordError {}

/// Reads a nullable byte string. Any negative length means null (`Utils.readBytes`).
fn take_bytes<'a>(fields: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    let length = take_i32(fields)?;
    if length < 0 {
        return Some(None);
    }
    let (bytes, rest) = fields.split_at_checked(length as usize)?;
    *fields = rest;
    Some(Some(bytes))
}

fn take_header<'a>(fields: &mut &'a [u8]) -> Option<(&'a [u8], Option<&'a [u8]>)> {
    let name = take_bytes(fields)??;
    Some((name, take_bytes(fields)?))
}

/// Validates all headers once, so that later iteration cannot fail. The remaining bytes bound the count.
fn take_headers<'a>(fields: &mut &'a [u8]) -> Option<Headers<'a>> {
    let count = usize::try_from(take_i32(fields)?).ok()?;
    if count > fields.len() {
        return None;
    }
    let bytes = *fields;
    for _ in 0..count {
        take_header(fields)?;
    }
    Some(Headers { bytes: &bytes[..bytes.len() - fields.len()], count })
}
