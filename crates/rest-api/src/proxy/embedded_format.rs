//! The formats in which keys and values are embedded in the proxy's JSON, and their conversion to and from bytes.
use base64::Engine as _;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use client::registry::{Decoded, Encoder, RecordPart, Schemas};
use schemas::json::write_string;
use schemas::{EncodeOptions, Format, JsonStyle, Part};
use serde_json::value::RawValue;

use super::request::{Object, Quoting, must_be, string};
use super::response::{Outcome, Refusal, code};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// The limit on the JSON of a key or value with a schema. Its tree takes many times as much while it is encoded.
const SCHEMA_JSON_BYTES_MAX: usize = 2 << 20;
pub(super) const HEADERS_MAX: usize = 10_000;
pub(super) const FORMAT_NAMES: &str = "binary, json, string, avro, jsonschema or protobuf";

pub(super) type Headers = Vec<(Vec<u8>, Option<Vec<u8>>)>;

#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum EmbeddedFormat {
    Binary,
    Json,
    String,
    Schema(Format),
}

impl EmbeddedFormat {
    pub fn name(self) -> &'static str {
        match self {
            EmbeddedFormat::Binary => "binary",
            EmbeddedFormat::Json => "json",
            EmbeddedFormat::String => "string",
            EmbeddedFormat::Schema(Format::Avro) => "avro",
            EmbeddedFormat::Schema(Format::Json) => "jsonschema",
            EmbeddedFormat::Schema(Format::Protobuf) => "protobuf",
        }
    }

    pub fn from_name(name: &str) -> Option<EmbeddedFormat> {
        let plain = [EmbeddedFormat::Binary, EmbeddedFormat::Json, EmbeddedFormat::String];
        let mut all = plain.into_iter().chain(Format::ALL.map(EmbeddedFormat::Schema));
        all.find(|format| format.name().eq_ignore_ascii_case(name))
    }

    pub fn media_type(self) -> String {
        format!("application/vnd.kafka.{}.v2+json", self.name())
    }

    pub fn from_media_type(media_type: &str) -> Option<EmbeddedFormat> {
        EmbeddedFormat::from_name(media_type.strip_prefix("application/vnd.kafka.")?.strip_suffix(".v2+json")?)
    }

    /// `json` is valid JSON. A format with a schema needs `encoder`.
    pub fn encode(self, json: &str, encoder: Option<&Encoder>) -> Outcome<Vec<u8>> {
        let invalid = |message: &str| Refusal::new(code::INVALID, message);
        match (self, encoder) {
            (EmbeddedFormat::Binary, _) => from_base64(json).ok_or_else(|| invalid("Binary data must be in base64.")),
            (EmbeddedFormat::Json, _) => {
                let mut quoting = Quoting::default();
                Ok(json.bytes().filter(|byte| !(quoting.is_outside(*byte) && byte.is_ascii_whitespace())).collect())
            }
            (EmbeddedFormat::String, _) => {
                string(json).map(String::into_bytes).ok_or_else(|| invalid("The data must be a string."))
            }
            (EmbeddedFormat::Schema(_), None) => Err(invalid("The data needs a schema.")),
            (EmbeddedFormat::Schema(_), Some(_)) if json.len() > SCHEMA_JSON_BYTES_MAX => {
                let message = format!("Data with a schema may have at most {SCHEMA_JSON_BYTES_MAX} bytes of JSON.");
                Err(Refusal::new(code::TOO_LARGE, message))
            }
            (EmbeddedFormat::Schema(_), Some(encoder)) => {
                let options = EncodeOptions { style: JsonStyle::Standard, ..EncodeOptions::default() };
                encoder.encode(json, &options).map_err(|error| Refusal::new(code::CONVERSION, error.0))
            }
        }
    }

    /// Appends a key or value to `json`. The error is a sentence.
    pub async fn decode(self, part: RecordPart<'_>, schemas: &Schemas, json: &mut Vec<u8>) -> Result<(), String> {
        match self {
            EmbeddedFormat::Binary => write_base64(Some(part.data), json),
            // Confluent's deserializer reads no bytes as null.
            EmbeddedFormat::Json if part.data.is_empty() => json.extend_from_slice(b"null"),
            EmbeddedFormat::Json => {
                let valid = serde_json::from_slice::<&RawValue>(part.data);
                json.extend_from_slice(valid.map_err(|error| format!("It is not JSON: {error}."))?.get().as_bytes());
            }
            EmbeddedFormat::String => {
                write_string(std::str::from_utf8(part.data).map_err(|_| "It is not UTF-8.".to_owned())?, json);
            }
            EmbeddedFormat::Schema(_) => match schemas.decode(part, JsonStyle::Standard).await {
                Decoded::Json { json: text, .. } => json.extend_from_slice(text.as_bytes()),
                // Most topics whose values have a schema have plain strings as keys.
                Decoded::NoSchema => match std::str::from_utf8(part.data) {
                    Ok(text) if part.part == Part::Key && part.header.is_none() && !text.starts_with('\0') => {
                        write_string(text, json);
                    }
                    _ => return Err("It names no schema, or the cluster has no registry.".to_owned()),
                },
                Decoded::Undecodable { reason, .. } => return Err(reason),
            },
        }
        Ok(())
    }

    /// Fails if the schema has another format.
    pub fn check(self, encoder: Encoder) -> Outcome<Encoder> {
        let found = EmbeddedFormat::Schema(encoder.schema.format());
        if found != self {
            let message = format!("The schema with the id {} is {}, not {}.", encoder.id, found.name(), self.name());
            return Err(Refusal::new(code::INVALID_SCHEMA, message));
        }
        Ok(encoder)
    }
}

/// Reads a record's `headers`, whose names are in the field `name_field`.
pub(super) fn read_headers(record: &Object<'_>, name_field: &str) -> Outcome<Headers> {
    let header = |json: &str| -> Outcome<_> {
        let header = Object::parse(json.as_bytes())?;
        let name = header.text(name_field)?.ok_or_else(|| must_be(name_field, "a string"))?;
        let value = header.json("value").map(|json| from_base64(json).ok_or_else(|| must_be("value", "in base64")));
        Ok((name.into_bytes(), value.transpose()?))
    };
    let headers = record.list("headers")?;
    if headers.len() > HEADERS_MAX {
        return Err(must_be("headers", &format!("a list of at most {HEADERS_MAX}")));
    }
    headers.into_iter().map(header).collect::<Outcome<_>>().map_err(|refusal| refusal.at("headers"))
}

pub(super) fn write_base64(bytes: Option<&[u8]>, json: &mut Vec<u8>) {
    let Some(bytes) = bytes else { return json.extend_from_slice(b"null") };
    json.push(b'"');
    json.extend_from_slice(BASE64.encode(bytes).as_bytes());
    json.push(b'"');
}

fn from_base64(json: &str) -> Option<Vec<u8>> {
    BASE64.decode(string(json)?).ok()
}
