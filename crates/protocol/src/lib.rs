//! Kafka 4.4's wire protocol: every request and response of keys 0-94 at every version, the records of the metadata
//! log and those of the internal topics. They are generated from the files in `schema/` (written by `cargo xtask schema`, read by
//! `build.rs`).
//!
//! Each message has two types, in a module named after it: an owned struct (`metadata_request::MetadataRequest`) that
//! [`Message::encode`] writes, and a view (`MetadataRequestView<'a>`) that [`View::decode`] borrows from a frame. Names
//! are Kafka's in snake_case; a field that a version lacks has the schema's default.
//!
//! Decoding validates the whole message once and allocates nothing; arrays are then read lazily ([`Array`]). Unlike
//! Kafka's, it refuses strings that are not UTF-8 and tagged fields with a wrong declared size. Bytes after the message
//! are ignored, as Kafka does. Record batches are opaque bytes to this crate.

mod api_key;
mod array;
pub mod disk_health;
mod error_code;
mod frame;
mod java_hash_order;
mod message;
mod metadata_record;
pub mod private_fields;
mod reader;
mod records;
mod request_size;
mod tagged_fields;
mod uuid;
mod writer;

pub use api_key::{ApiKey, ApiSpec, Listeners};
pub use array::{Array, ArrayIter, Element};
pub use error_code::ErrorCode;
pub use frame::{
    FrameError, RequestFrame, decode_response_header, encode_request, encode_response, encode_response_in_segments,
};
pub use java_hash_order::{HashOrder, hash_code};
pub use kind::MessageKind;
pub use message::{Message, Request, View, decode_with_version, encode_with_version};
pub use metadata_record::{MetadataRecord, MetadataRecordError};
pub use reader::{DecodeError, DecodeErrorKind, Reader};
pub use records::{Records, Segment, Segments};
pub use request_size::RequestSize;
pub use tagged_fields::{TaggedField, UnknownTags};
pub use uuid::{InvalidUuid, Uuid};
pub use writer::{EncodeError, Writer};

/// The maximum number of elements in an array, as in Kafka 4.4 (`MessageUtil.MAX_ARRAY_LENGTH`).
pub const ARRAY_ELEMENTS_MAX: usize = 1_000_000;
/// The maximum number of tagged fields in a struct, as in Kafka 4.4 (`MessageUtil.MAX_TAGGED_FIELD_COUNT`).
pub const TAGGED_FIELDS_MAX: usize = 10_000;
/// The maximum length of a string in Kafka's protocol, which also applies to compact strings.
pub const STRING_BYTES_MAX: usize = i16::MAX as usize;

include!(concat!(env!("OUT_DIR"), "/messages.rs"));
