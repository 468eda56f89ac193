//! Decides whether `ottla consume` and `ottla topic search` show records that have a schema as JSON, and decodes them. A
//! pipe or a file gets the bytes unless it asks, since `consume | produce` must copy them whether a registry responds or not.
use std::collections::BTreeSet;

use clap::Args;
use client::registry::{Decoded, RecordPart, RegistryClient, Schemas};
use env::Env;
use record::{BatchBuilder, BatchView, Offset, Record, Records};
use schemas::{JsonStyle, Part, SchemaId};

use crate::command_error::Failure;
use crate::standard_streams::Console;

/// The most schema ids whose undecodable records get a warning.
const WARNINGS_MAX: usize = 10;
pub const PARTS: [Part; 2] = [Part::Key, Part::Value];

#[derive(Args, Debug)]
pub struct DecodeArgs {
    /// Print Avro, Protobuf and JSON Schema records as JSON, also into a pipe or a file [default: at a terminal]
    #[arg(long, overrides_with = "no_decode")]
    decode: bool,

    /// Print the bytes without asking a schema registry, and leave value_decoded and the like out of --format json
    #[arg(long)]
    no_decode: bool,
}

/// A record's key and value, in the order of [`PARTS`].
pub type DecodedParts = [Decoded; 2];
pub const NOT_DECODED: DecodedParts = [Decoded::NoSchema, Decoded::NoSchema];

pub struct RecordDecoder {
    /// There are none if nothing is decoded.
    schemas: Option<Schemas>,
    is_printed: [bool; 2],
    warned: BTreeSet<(Part, SchemaId)>,
}

/// A copy of a record that waits for its schema.
pub struct HeldRecord {
    batch: Vec<u8>,
    offset: Offset,
}

impl DecodeArgs {
    /// `keeps_bytes` says that the format has the decoded record beside its bytes, and not in their place.
    pub fn decoder(
        &self,
        registry: Result<RegistryClient, Failure>,
        is_printed: [bool; 2],
        keeps_bytes: bool,
        env: &Env,
        console: &mut Console,
    ) -> Result<RecordDecoder, Failure> {
        let schemas = match registry {
            _ if self.no_decode || !(self.decode || keeps_bytes || console.output_is_terminal) => None,
            Ok(registry) => Some(Schemas::new(registry, env.clone())),
            Err(failure) if self.decode => return Err(failure),
            Err(failure) => {
                console.warn_once(format!("records are not decoded: {}", failure.what));
                None
            }
        };
        Ok(RecordDecoder { schemas, is_printed, warned: BTreeSet::new() })
    }
}

impl RecordDecoder {
    /// Fails with a copy of the record if a schema has to be fetched, for [`RecordDecoder::decode`].
    pub fn decode_cached(&self, topic: &str, record: &Record<'_>) -> Result<DecodedParts, HeldRecord> {
        let mut decoded = NOT_DECODED;
        for part in PARTS {
            if let Some((schemas, data)) = self.wanted(topic, record, part) {
                let cached = schemas.decode_cached(data, JsonStyle::Plain);
                decoded[part as usize] = cached.ok_or_else(|| HeldRecord::of(record))?;
            }
        }
        Ok(decoded)
    }

    pub async fn decode(&self, topic: &str, record: &Record<'_>) -> DecodedParts {
        let mut decoded = NOT_DECODED;
        for part in PARTS {
            if let Some((schemas, data)) = self.wanted(topic, record, part) {
                decoded[part as usize] = schemas.decode(data, JsonStyle::Plain).await;
            }
        }
        decoded
    }

    /// Says why a record is shown as bytes, once for each schema id.
    pub fn warn(&mut self, decoded: &DecodedParts, topic: &str, partition: i32, offset: i64, console: &mut Console) {
        for (part, decoded) in PARTS.into_iter().zip(decoded) {
            if let Decoded::Undecodable { id, reason } = decoded
                && self.warned.len() < WARNINGS_MAX
                && self.warned.insert((part, *id))
            {
                console.end_progress();
                let (noun, place) = (part_name(part), format!("{topic}/{partition}@{offset}"));
                console
                    .say(&format!("warning: the {noun} of {place} is shown as bytes, as are others like it. {reason}"));
            }
        }
    }

    fn wanted<'a>(&self, topic: &'a str, record: &Record<'a>, part: Part) -> Option<(&Schemas, RecordPart<'a>)> {
        Some((self.schemas.as_ref().filter(|_| self.is_printed[part as usize])?, RecordPart::of(topic, record, part)?))
    }
}

impl HeldRecord {
    fn of(record: &Record<'_>) -> HeldRecord {
        let (mut builder, headers) = (BatchBuilder::default(), record.headers.iter().collect::<Vec<_>>());
        builder.append_with_headers(record.timestamp, record.key, record.value, &headers);
        HeldRecord { batch: builder.build(), offset: record.offset }
    }

    pub fn record(&self) -> Record<'_> {
        let batch = BatchView::parse(&self.batch).expect("the builder writes a whole batch");
        let record = Records::new(&batch, batch.body()).ok().and_then(|mut records| records.next()?.ok());
        Record { offset: self.offset, ..record.expect("the batch has the record") }
    }
}

pub fn part_name(part: Part) -> &'static str {
    ["key", "value"][part as usize]
}
