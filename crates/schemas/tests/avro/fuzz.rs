//! Fuzzes the parser, the comparison and the codecs. An input is a schema on one line, and then a payload or JSON.
use schemas::json::Json;
use schemas::{Format, JsonStyle, Policy, Schema, TextStyle, Validation};

use super::{decode, encode};
use crate::mutate;

#[test]
fn any_bytes_as_an_avro_schema_and_record() {
    let mut decoded = 0;
    mutate::run(
        "avro",
        |_| {},
        |input| {
            let (text, rest) = input.split_at(input.iter().position(|byte| *byte == b'\n').map_or(0, |at| at + 1));
            let parse = |text: &str, validation| Schema::parse(Format::Avro, text, &[], validation);
            let text = String::from_utf8_lossy(text);
            let Ok(schema) = parse(&text, Validation::Lenient) else { return };
            schema.check_reads(&schema, Policy::Strict);
            for style in [TextStyle::Canonical, TextStyle::Normalized] {
                let printed = schema.text(style);
                if parse(&text, Validation::Strict).is_ok() {
                    parse(&printed, Validation::Lenient).unwrap();
                }
            }
            for style in [JsonStyle::Plain, JsonStyle::Standard] {
                if let Ok(payload) = encode(&schema, &String::from_utf8_lossy(rest), style) {
                    decode(&schema, &payload, style).unwrap();
                }
                let Ok(json) = decode(&schema, rest, style) else { continue };
                let again = decode(&schema, &encode(&schema, &json, style).unwrap(), style).unwrap();
                // The tree keeps only the last of a map's equal keys, as the encoder does.
                assert_eq!(Json::parse(&again).unwrap(), Json::parse(&json).unwrap());
                decoded += 1;
            }
        },
    );
    assert!(decoded > 0);
}
