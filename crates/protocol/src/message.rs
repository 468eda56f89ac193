//! The traits of all generated messages: [`Message`] for the owned structs that are encoded, and [`View`] for the
//! borrowed structs that are decoded.

use std::fmt::Debug;
use std::ops::RangeInclusive;

use crate::records::Hole;
use crate::{ApiKey, DecodeError, DecodeErrorKind, Element, EncodeError, Reader, Writer};

/// A protocol message that owns its data and can be encoded.
pub trait Message: Clone + Debug + Default + PartialEq {
    const NAME: &'static str;
    const VERSIONS: RangeInclusive<i16>;
    type View<'a>: View<'a, Owned = Self>;

    fn is_flexible(version: i16) -> bool;

    /// Writes all fields of the message. Callers should use [`Message::encode`] instead.
    fn write(&self, writer: &mut Writer<'_>);

    /// Sets the response's `throttle_time_ms`. Does nothing if the message has no such field.
    fn set_throttle_time_ms(&mut self, _: i32) {}

    /// Reports each error code of a response that Kafka's error metrics would count (`AbstractResponse.errorCounts`).
    /// Fields that this version lacks are skipped.
    fn each_error_code(&self, _version: i16, _report: &mut impl FnMut(i16)) {}

    /// Appends the message to `out`, or fails and leaves `out` as it was. A field that the version lacks must have its
    /// default, unless the schema says that it may be ignored.
    fn encode(&self, version: i16, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        encode_into(self, version, out, None)
    }

    /// Decodes into an owned message with its unknown tagged fields. Servers should use [`View::decode`].
    fn decode(version: i16, bytes: &[u8]) -> Result<Self, DecodeError> {
        Ok(Self::View::decode(version, bytes)?.to_message())
    }
}

/// A request message, with its API key and its response type.
pub trait Request: Message {
    const KEY: ApiKey;
    type Response: Message;
}

/// A decoded message that borrows its data from the frame.
pub trait View<'a>: Element<'a> {
    type Owned: Message<View<'a> = Self>;

    /// Copies the view into an owned message, like the view's inherent `to_owned` method.
    fn to_message(&self) -> Self::Owned;

    /// Decodes and validates the whole message. Trailing bytes are ignored, as in Kafka.
    fn decode(version: i16, bytes: &'a [u8]) -> Result<Self, DecodeError> {
        Ok(Self::decode_prefix(version, bytes)?.0)
    }

    /// Decodes and validates the message, and also returns the bytes that follow it.
    fn decode_prefix(version: i16, bytes: &'a [u8]) -> Result<(Self, &'a [u8]), DecodeError> {
        if !Self::Owned::VERSIONS.contains(&version) {
            return Err(DecodeError { kind: DecodeErrorKind::UnsupportedVersion, at: 0 });
        }
        let mut reader = Reader::new(bytes, version, Self::Owned::is_flexible(version));
        let view = Self::read(&mut reader);
        Ok((view, reader.finish()?))
    }
}

/// Encodes a two-byte version and then the message, as internal topics and the consumer protocol do.
pub fn encode_with_version<M: Message>(message: &M, version: i16) -> Result<Vec<u8>, EncodeError> {
    let mut out = version.to_be_bytes().to_vec();
    message.encode(version, &mut out)?;
    Ok(out)
}

/// Decodes what [`encode_with_version`] writes, and returns the stated version and the message. A version above the
/// latest is read as the latest, as Kafka does for the consumer protocol, whose versions only append fields. Callers
/// that must reject such a version check the returned one.
pub fn decode_with_version<'a, V: View<'a>>(bytes: &'a [u8]) -> Result<(i16, V), DecodeError> {
    let Some((version, body)) = bytes.split_first_chunk() else {
        return Err(DecodeError { kind: DecodeErrorKind::Truncated, at: 0 });
    };
    let version = i16::from_be_bytes(*version);
    let readable = version.min(*V::Owned::VERSIONS.end());
    let view = V::decode(readable, body).map_err(|error| DecodeError { at: error.at + 2, ..error })?;
    Ok((version, view))
}

pub(crate) fn encode_into<M: Message>(
    message: &M,
    version: i16,
    out: &mut Vec<u8>,
    holes: Option<&mut Vec<Hole>>,
) -> Result<(), EncodeError> {
    if !M::VERSIONS.contains(&version) {
        return Err(EncodeError::UnsupportedVersion);
    }
    let length_before = out.len();
    let mut writer = Writer::new(out, version, M::is_flexible(version));
    if let Some(holes) = holes {
        writer = writer.with_holes(holes);
    }
    message.write(&mut writer);
    let written = writer.finish();
    if written.is_err() {
        out.truncate(length_before);
    }
    written
}
