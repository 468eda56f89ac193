//! Writes Kafka's primitive types. As in [`Reader`](crate::Reader), the first error is stored and reported at the end,
//! so generated code can write field after field without checks.

use std::fmt;

use bytes::Bytes;

use crate::records::Hole;
use crate::{Records, STRING_BYTES_MAX, TaggedField, Uuid};

/// Extra capacity reserved after a bytes field, so that the following fields do not reallocate the buffer.
const TRAILING_BYTES: usize = 64;

/// Encodes a message of a given version by appending to a buffer.
#[derive(Debug)]
pub struct Writer<'o> {
    out: &'o mut Vec<u8>,
    version: i16,
    flexible: bool,
    // Collects the positions of external records. If this is `None`, external records are an error.
    holes: Option<&'o mut Vec<Hole>>,
    error: Option<EncodeError>,
}

/// Why a message cannot be written at a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EncodeError {
    /// The named field has a non-default value, but does not exist in this version and is not ignorable.
    FieldNotInVersion(&'static str),
    /// The named field is null, which this version does not allow.
    Null(&'static str),
    /// The message has [`Records::External`], but is being encoded into a single buffer.
    ExternalRecords,
    /// An unknown tagged field collides with a known tag, is duplicated or out of order, or has a tag above `i32::MAX`.
    TagOrder(u32),
    /// A string exceeds `STRING_BYTES_MAX`, or an array or bytes field is too long for an `i32` length.
    TooLong,
    /// The message has unknown tagged fields, but the version is not flexible.
    UnknownTags,
    UnsupportedVersion,
}

/// The progress of writing a struct's tagged fields, which must be in ascending tag order.
#[derive(Debug)]
pub struct TagsInProgress<'m> {
    count_at: usize,
    count: usize,
    next_tag: u32,
    unknown: &'m [TaggedField],
}

impl<'o> Writer<'o> {
    pub fn new(out: &'o mut Vec<u8>, version: i16, flexible: bool) -> Self {
        Self { out, version, flexible, holes: None, error: None }
    }

    pub(crate) fn with_holes(mut self, holes: &'o mut Vec<Hole>) -> Self {
        self.holes = Some(holes);
        self
    }

    pub fn version(&self) -> i16 {
        self.version
    }

    pub fn flexible(&self) -> bool {
        self.flexible
    }

    pub fn finish(self) -> Result<(), EncodeError> {
        self.error.map_or(Ok(()), Err)
    }

    pub fn fail(&mut self, error: EncodeError) {
        self.error.get_or_insert(error);
    }

    pub fn bool(&mut self, value: bool) {
        self.out.push(u8::from(value));
    }

    pub fn i8(&mut self, value: i8) {
        self.out.push(value as u8);
    }

    pub fn i16(&mut self, value: i16) {
        self.out.extend_from_slice(&value.to_be_bytes());
    }

    pub fn u16(&mut self, value: u16) {
        self.out.extend_from_slice(&value.to_be_bytes());
    }

    pub fn i32(&mut self, value: i32) {
        self.out.extend_from_slice(&value.to_be_bytes());
    }

    pub fn u32(&mut self, value: u32) {
        self.out.extend_from_slice(&value.to_be_bytes());
    }

    pub fn i64(&mut self, value: i64) {
        self.out.extend_from_slice(&value.to_be_bytes());
    }

    pub fn f64(&mut self, value: f64) {
        self.out.extend_from_slice(&value.to_be_bytes());
    }

    pub fn uuid(&mut self, value: &Uuid) {
        self.out.extend_from_slice(&value.0);
    }

    pub fn unsigned_varint(&mut self, value: u32) {
        if value < 0x80 {
            return self.out.push(value as u8);
        }
        let (bytes, length) = varint(value);
        self.out.extend_from_slice(&bytes[..length]);
    }

    pub fn string(&mut self, value: &str) {
        if value.len() > STRING_BYTES_MAX {
            return self.fail(EncodeError::TooLong);
        }
        if self.flexible {
            self.unsigned_varint(value.len() as u32 + 1);
        } else {
            self.i16(value.len() as i16);
        }
        self.out.extend_from_slice(value.as_bytes());
    }

    pub fn nullable_string(&mut self, value: Option<&str>) {
        match value {
            Some(value) => self.string(value),
            None if self.flexible => self.out.push(0),
            None => self.i16(-1),
        }
    }

    /// Writes a string that has a two-byte length even in flexible versions: the request header's client id.
    pub fn nullable_old_string(&mut self, value: Option<&str>) {
        let flexible = std::mem::replace(&mut self.flexible, false);
        self.nullable_string(value);
        self.flexible = flexible;
    }

    pub fn bytes(&mut self, value: &[u8]) {
        self.out.reserve(value.len() + TRAILING_BYTES);
        self.length(value.len());
        self.out.extend_from_slice(value);
    }

    pub fn nullable_bytes(&mut self, value: Option<&Bytes>) {
        match value {
            Some(value) => self.bytes(value),
            None => self.null_length(),
        }
    }

    pub fn records(&mut self, value: &Records) {
        match value {
            Records::InMemory(bytes) => self.bytes(bytes),
            Records::External(length) => {
                self.length(*length);
                let at = self.out.len();
                match &mut self.holes {
                    Some(holes) => holes.push(Hole { at, length: *length }),
                    None => self.fail(EncodeError::ExternalRecords),
                }
            }
        }
    }

    pub fn nullable_records(&mut self, value: Option<&Records>) {
        match value {
            Some(value) => self.records(value),
            None => self.null_length(),
        }
    }

    pub fn strings(&mut self, values: &[String]) {
        self.length(values.len());
        values.iter().for_each(|value| self.string(value));
    }

    pub fn i8s(&mut self, values: &[i8]) {
        self.length(values.len());
        values.iter().for_each(|value| self.i8(*value));
    }

    pub fn i16s(&mut self, values: &[i16]) {
        self.length(values.len());
        values.iter().for_each(|value| self.i16(*value));
    }

    pub fn i32s(&mut self, values: &[i32]) {
        self.length(values.len());
        values.iter().for_each(|value| self.i32(*value));
    }

    pub fn i64s(&mut self, values: &[i64]) {
        self.length(values.len());
        values.iter().for_each(|value| self.i64(*value));
    }

    pub fn uuids(&mut self, values: &[Uuid]) {
        self.length(values.len());
        values.iter().for_each(|value| self.uuid(value));
    }

    /// Writes the length prefix of a bytes field or an array.
    pub fn length(&mut self, length: usize) {
        if length >= i32::MAX as usize {
            self.fail(EncodeError::TooLong);
        } else if self.flexible {
            self.unsigned_varint(length as u32 + 1);
        } else {
            self.i32(length as i32);
        }
    }

    /// Writes the length prefix of a null bytes field or a null array.
    pub fn null_length(&mut self) {
        if self.flexible {
            self.out.push(0);
        } else {
            self.i32(-1);
        }
    }

    /// Writes the tagged fields of a struct whose schema defines none.
    pub fn unknown_tags(&mut self, unknown: &[TaggedField]) {
        match (self.flexible, unknown) {
            (true, []) => self.out.push(0),
            (true, _) => {
                let tags = self.begin_tags(unknown);
                self.end_tags(tags);
            }
            (false, []) => {}
            (false, _) => self.fail(EncodeError::UnknownTags),
        }
    }

    pub fn begin_tags<'m>(&mut self, unknown: &'m [TaggedField]) -> TagsInProgress<'m> {
        let count_at = self.out.len();
        self.out.push(0); // This placeholder for the field count is widened later if necessary.
        TagsInProgress { count_at, count: 0, next_tag: 0, unknown }
    }

    /// Writes the unknown tagged fields that precede `tag`, and then `tag`. The caller writes the value and calls
    /// [`Writer::end_tag`], which fills in its size.
    pub fn begin_tag(&mut self, tags: &mut TagsInProgress<'_>, tag: u32) -> usize {
        while let [field, rest @ ..] = tags.unknown
            && field.tag < tag
        {
            tags.unknown = rest;
            self.tag_number(tags, field.tag);
            self.unsigned_varint(field.value.len() as u32);
            self.out.extend_from_slice(&field.value);
        }
        self.tag_number(tags, tag);
        self.out.push(0); // This placeholder for the value's size is widened later if necessary.
        self.out.len()
    }

    pub fn end_tag(&mut self, value_at: usize) {
        let size = self.out.len() - value_at;
        self.patch_varint(value_at - 1, size);
    }

    pub fn end_tags(&mut self, mut tags: TagsInProgress<'_>) {
        for field in std::mem::take(&mut tags.unknown) {
            self.tag_number(&mut tags, field.tag);
            self.unsigned_varint(field.value.len() as u32);
            self.out.extend_from_slice(&field.value);
        }
        self.patch_varint(tags.count_at, tags.count);
    }

    fn tag_number(&mut self, tags: &mut TagsInProgress<'_>, tag: u32) {
        if tag < tags.next_tag || tag > i32::MAX as u32 {
            self.fail(EncodeError::TagOrder(tag));
        }
        tags.next_tag = tag.saturating_add(1);
        tags.count += 1;
        self.unsigned_varint(tag);
    }

    /// Replaces the one-byte placeholder at `at` with a varint, and shifts the following bytes if the varint is longer.
    fn patch_varint(&mut self, at: usize, value: usize) {
        let (bytes, length) = varint(value as u32);
        self.out[at] = bytes[0];
        if length > 1 {
            // Shifting moves no external records, because the generator allows none in tagged fields.
            self.out.splice(at + 1..at + 1, bytes[1..length].iter().copied());
        }
    }
}

fn varint(value: u32) -> ([u8; 5], usize) {
    let mut bytes = [0; 5];
    let mut rest = value;
    let mut length = 0;
    while rest >= 0x80 {
        bytes[length] = rest as u8 | 0x80;
        rest >>= 7;
        length += 1;
    }
    bytes[length] = rest as u8;
    (bytes, length + 1)
}

impl fmt::Display for EncodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::FieldNotInVersion(field) => write!(f, "{field} is set, and this version has no such field"),
            Self::Null(field) => write!(f, "{field} is null, which this version does not allow"),
            Self::ExternalRecords => f.write_str("external records cannot be encoded into a single buffer"),
            Self::TagOrder(tag) => write!(f, "unknown tagged field {tag} is out of order"),
            Self::TooLong => f.write_str("a string, array or byte field is too long for its length prefix"),
            Self::UnknownTags => f.write_str("unknown tagged fields are set, and this version is not flexible"),
            Self::UnsupportedVersion => f.write_str("unsupported version"),
        }
    }
}

impl std::error::Error for EncodeError {}
