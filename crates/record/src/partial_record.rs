//! A streaming record parser that skips keys and values, so that a batch can be validated without buffering its whole
//! decompressed body. It accepts and rejects exactly the same input as `Records`.

use crate::batch::BatchView;
use crate::ids::{Offset, Timestamp};
use crate::record::{RecordCursor, RecordError};
use crate::varint::{VARINT_BYTES_MAX, VARLONG_BYTES_MAX, take_i32, take_i64};

/// A record with only the lengths of its key and value, like Kafka's `PartialDefaultRecord`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PartialRecord {
    pub key_bytes: Option<usize>,
    pub offset: Offset,
    pub offset_delta: i32,
    pub timestamp: Timestamp,
    pub value_bytes: Option<usize>,
}

pub struct PartialRecordReader {
    place: RecordCursor,
    record_bytes_max: usize,
    /// The state of a large record that continues beyond the current window.
    large: Option<Box<LargeRecord>>,
}

pub enum PartialRead {
    Record(PartialRecord),
    /// The window ends within the record. The caller must add more data to the unconsumed bytes.
    NeedsMore,
    /// All records that the header declares have been read, and no bytes follow them.
    End,
}

/// A record up to this size is buffered until it is complete. A larger one is parsed field by field.
const WHOLE_RECORD_BYTES_MAX: usize = 64 << 10;

impl PartialRecordReader {
    /// A record larger than `record_bytes_max` is rejected by its length, before its bytes are needed.
    pub fn new(batch: &BatchView<'_>, record_bytes_max: usize) -> Result<PartialRecordReader, RecordError> {
        Ok(PartialRecordReader { place: RecordCursor::new(batch)?, record_bytes_max, large: None })
    }

    /// Parses the next record from the front of `window`. `is_all` means that no more data follows the window. Must not
    /// be called again after an error.
    pub fn next(&mut self, window: &mut &[u8], is_all: bool) -> Result<PartialRead, RecordError> {
        if self.large.is_some() {
            return self.next_of_large(window, is_all);
        }
        if self.place.index == self.place.count {
            return self.end(window, is_all);
        }
        if window.len() < VARINT_BYTES_MAX && !is_all {
            return Ok(PartialRead::NeedsMore);
        }
        let mut rest = *window;
        let size = self.place.take_size(&mut rest)?;
        let index = self.place.index;
        if size > self.record_bytes_max {
            return Err(RecordError::TooLarge { index, size });
        }
        if size <= rest.len() {
            let (fields, after) = rest.split_at(size);
            let record = self.place.parse(fields, window.len() - after.len())?;
            *window = after;
            self.place.index += 1;
            return Ok(PartialRead::Record(PartialRecord {
                key_bytes: record.key.map(<[u8]>::len),
                offset: record.offset,
                offset_delta: record.offset_delta,
                timestamp: record.timestamp,
                value_bytes: record.value.map(<[u8]>::len),
            }));
        }
        if is_all {
            return Err(RecordError::BadSize { index, size: size as i32, left: rest.len() });
        }
        if size > WHOLE_RECORD_BYTES_MAX {
            *window = rest;
            self.large = Some(Box::new(LargeRecord::new(size)));
            return self.next_of_large(window, is_all);
        }
        Ok(PartialRead::NeedsMore)
    }

    fn end(&self, window: &[u8], is_all: bool) -> Result<PartialRead, RecordError> {
        match window.len() {
            // Like `Records`, this checks for trailing bytes only after a record, so an empty batch may have some.
            _ if self.place.count == 0 => Ok(PartialRead::End),
            0 if is_all => Ok(PartialRead::End),
            0 => Ok(PartialRead::NeedsMore),
            bytes => Err(RecordError::BytesLeft { bytes }),
        }
    }

    fn next_of_large(&mut self, window: &mut &[u8], is_all: bool) -> Result<PartialRead, RecordError> {
        let index = self.place.index;
        let large = self.large.as_mut().expect("only called within a large record");
        if !large.walk(window, index)? {
            let (size, left) = (large.size as i32, large.size - large.left);
            return if is_all { Err(RecordError::BadSize { index, size, left }) } else { Ok(PartialRead::NeedsMore) };
        }
        let partial = PartialRecord {
            key_bytes: large.key_bytes,
            offset: self.place.offset(large.offset_delta),
            offset_delta: large.offset_delta,
            timestamp: self.place.timestamp(large.timestamp_delta),
            value_bytes: large.value_bytes,
        };
        self.large = None;
        self.place.index += 1;
        Ok(PartialRead::Record(partial))
    }
}

/// The state of a record that is parsed field by field as its bytes arrive.
struct LargeRecord {
    size: usize,
    // The bytes of the record that are still unread. `skip <= left <= size`
    left: usize,
    /// How many bytes of the current field remain to be skipped.
    skip: usize,
    next: Field,
    headers_left: usize,
    key_bytes: Option<usize>,
    offset_delta: i32,
    timestamp_delta: i64,
    value_bytes: Option<usize>,
}

#[derive(Clone, Copy)]
enum Field {
    Attributes,
    TimestampDelta,
    OffsetDelta,
    Key,
    Value,
    HeaderCount,
    HeaderName,
    HeaderValue,
    End,
}

/// A field is complete but has an invalid value.
struct InvalidField;

impl LargeRecord {
    fn new(size: usize) -> LargeRecord {
        LargeRecord {
            size,
            left: size,
            skip: 0,
            next: Field::Attributes,
            headers_left: 0,
            key_bytes: None,
            offset_delta: 0,
            timestamp_delta: 0,
            value_bytes: None,
        }
    }

    /// Parses as much as the window allows. Returns true at the end of the record, and false if more data is needed.
    fn walk(&mut self, window: &mut &[u8], index: i32) -> Result<bool, RecordError> {
        loop {
            let skipped = self.skip.min(window.len());
            *window = &window[skipped..];
            self.skip -= skipped;
            self.left -= skipped;
            if self.skip > 0 {
                return Ok(false);
            }
            if let Field::End = self.next {
                return if self.left == 0 { Ok(true) } else { Err(RecordError::BadStructure { index }) };
            }
            let fields = &window[..window.len().min(self.left)];
            let mut rest = fields;
            match self.take_field(&mut rest) {
                Ok(Some(next)) => self.next = next,
                Ok(None) if fields.len() < self.left.min(VARLONG_BYTES_MAX) => return Ok(false),
                Err(InvalidField)
                    if matches!(self.next, Field::HeaderCount | Field::HeaderName | Field::HeaderValue) =>
                {
                    return Err(RecordError::BadHeaders { index });
                }
                Ok(None) | Err(InvalidField) => return Err(RecordError::BadStructure { index }),
            }
            let taken = fields.len() - rest.len();
            *window = &window[taken..];
            self.left -= taken;
            if self.skip > self.left {
                return Err(RecordError::BadStructure { index });
            }
        }
    }

    /// Reads one field, or only the length of a byte string. Returns `None`, consuming nothing, if it is incomplete.
    fn take_field(&mut self, fields: &mut &[u8]) -> Result<Option<Field>, InvalidField> {
        if let Field::TimestampDelta = self.next {
            return Ok(take_i64(fields).map(|delta| {
                self.timestamp_delta = delta;
                Field::OffsetDelta
            }));
        }
        if let Field::Attributes = self.next {
            return Ok(fields.split_off_first().map(|_| Field::TimestampDelta));
        }
        let Some(number) = take_i32(fields) else { return Ok(None) };
        // A negative length means null.
        let length = usize::try_from(number).ok();
        Ok(Some(match self.next {
            Field::OffsetDelta => {
                self.offset_delta = number;
                Field::Key
            }
            Field::Key => {
                self.key_bytes = length;
                self.skip = length.unwrap_or(0);
                Field::Value
            }
            Field::Value => {
                self.value_bytes = length;
                self.skip = length.unwrap_or(0);
                Field::HeaderCount
            }
            Field::HeaderCount => {
                self.headers_left = length.filter(|count| *count <= self.left).ok_or(InvalidField)?;
                self.next_header()
            }
            Field::HeaderName => {
                self.skip = length.ok_or(InvalidField)?;
                Field::HeaderValue
            }
            Field::HeaderValue => {
                self.skip = length.unwrap_or(0);
                self.headers_left -= 1;
                self.next_header()
            }
            Field::Attributes | Field::TimestampDelta | Field::End => unreachable!("read above, or nothing to read"),
        }))
    }

    fn next_header(&self) -> Field {
        if self.headers_left == 0 { Field::End } else { Field::HeaderName }
    }
}
