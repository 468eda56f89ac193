//! Encodes and decodes the records of the metadata log: a frame with the record's type and version, followed by the
//! message (Kafka's `AbstractApiMessageSerde`). The crate `metadata` interprets them.

use std::fmt;

use crate::{DecodeError, EncodeError, Message, View};

include!(concat!(env!("OUT_DIR"), "/metadata_record.rs"));

/// The version of the frame around a metadata record. Kafka has only this one.
const FRAME_VERSION: u32 = 1;

/// Why a record value cannot be decoded as a metadata record. Kafka treats each of these errors as fatal.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MetadataRecordError {
    Body {
        type_code: u32,
        version: u32,
        error: DecodeError,
    },
    /// The record's frame is truncated, or contains an invalid varint.
    Frame,
    FrameVersion(u32),
    TrailingBytes {
        type_code: u32,
        count: usize,
    },
    UnknownType(u32),
}

impl MetadataRecord {
    /// Encodes this metadata record as a record value for the metadata log.
    pub fn encode(&self, version: i16) -> Result<Vec<u8>, EncodeError> {
        let mut out = Vec::with_capacity(64);
        for number in [FRAME_VERSION, self.type_code(), version as u32] {
            write_varint(number, &mut out);
        }
        self.encode_body(version, &mut out)?;
        Ok(out)
    }

    /// Decodes a record value from the metadata log. Versions newer than the latest known one are rejected.
    pub fn decode(bytes: &[u8]) -> Result<Self, MetadataRecordError> {
        let mut rest = bytes;
        let mut number = || read_varint(&mut rest).ok_or(MetadataRecordError::Frame);
        match number()? {
            FRAME_VERSION => {}
            other => return Err(MetadataRecordError::FrameVersion(other)),
        }
        let (type_code, version) = (number()?, number()?);
        let known = i16::try_from(version).unwrap_or(i16::MAX);
        let decoded = Self::decode_body(type_code, known, rest).ok_or(MetadataRecordError::UnknownType(type_code))?;
        match decoded.map_err(|error| MetadataRecordError::Body { type_code, version, error })? {
            (record, []) => Ok(record),
            (_, trailing) => Err(MetadataRecordError::TrailingBytes { type_code, count: trailing.len() }),
        }
    }
}

fn write_varint(mut number: u32, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn read_varint(bytes: &mut &[u8]) -> Option<u32> {
    let mut number = 0;
    for shift in (0..32).step_by(7) {
        let (&byte, rest) = bytes.split_first()?;
        *bytes = rest;
        number |= u32::from(byte & 0x7f).checked_shl(shift)?;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

impl fmt::Display for MetadataRecordError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Body { type_code, version, error } => {
                write!(f, "a metadata record of type {type_code} version {version} cannot be read: {error}")
            }
            Self::Frame => f.write_str("a metadata record has an incomplete frame"),
            Self::FrameVersion(version) => write!(f, "a metadata record has the unknown frame version {version}"),
            Self::TrailingBytes { type_code, count } => {
                write!(f, "a metadata record of type {type_code} is followed by {count} bytes that do not belong to it")
            }
            Self::UnknownType(type_code) => write!(f, "there is no metadata record of type {type_code}"),
        }
    }
}

impl std::error::Error for MetadataRecordError {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::feature_level_record::FeatureLevelRecord;
    use crate::no_op_record::NoOpRecord;

    #[test]
    fn an_empty_record_is_the_four_bytes_of_kafka() {
        let record = MetadataRecord::from(NoOpRecord::default());
        assert_eq!(record.encode(0), Ok(vec![1, 20, 0, 0]));
        assert_eq!(MetadataRecord::decode(&[1, 20, 0, 0]), Ok(record));
    }

    #[test]
    fn what_kafka_would_end_at_is_refused_by_its_reason() {
        let level = FeatureLevelRecord { name: "metadata.version".into(), feature_level: 33, ..Default::default() };
        let whole = MetadataRecord::from(level).encode(0).expect("it fits");
        assert!(MetadataRecord::decode(&whole).is_ok());
        for end in 0..whole.len() {
            assert!(MetadataRecord::decode(&whole[..end]).is_err(), "{end} of {} bytes", whole.len());
        }
        let trailing = MetadataRecordError::TrailingBytes { type_code: 12, count: 1 };
        assert_eq!(MetadataRecord::decode(&[&whole[..], &[0]].concat()), Err(trailing));
        assert_eq!(MetadataRecord::decode(&[2, 20, 0, 0]), Err(MetadataRecordError::FrameVersion(2)));
        assert_eq!(MetadataRecord::decode(&[1, 30, 0, 0]), Err(MetadataRecordError::UnknownType(30)));
        assert_eq!(MetadataRecord::decode(&[0xff; 8]), Err(MetadataRecordError::Frame));
        let newer = MetadataRecord::decode(&[1, 20, 1, 0]);
        assert!(matches!(newer, Err(MetadataRecordError::Body { type_code: 20, version: 1, .. })), "{newer:?}");
    }
}
