//! Avro: parsing and printing, the rules of compatibility, records, and a comparison with Java's library.
mod compatibility;
mod fuzz;
mod java_oracle;
mod random_schemas;
mod records;
mod text;

use schemas::{EncodeOptions, Format, JsonStyle, Referenced, Schema, Validation};

/// The tests write JSON with single quotes, which is easier to read in Rust.
fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

fn parse(text: &str, references: &[&str], validation: Validation) -> Result<Schema, String> {
    let texts: Vec<String> = references.iter().map(|text| json(text)).collect();
    let references: Vec<_> = texts.iter().map(|text| Referenced { name: "other", text }).collect();
    Schema::parse(Format::Avro, &json(text), &references, validation).map_err(|error| error.0)
}

fn schema(text: &str) -> Schema {
    parse(text, &[], Validation::Strict).unwrap_or_else(|error| panic!("{text}: {error}"))
}

/// Each field is a name, a type, and possibly more keys, such as `a 'int','default':1`.
fn record(name: &str, fields: &[&str]) -> String {
    let fields = fields.iter().map(|field| field.split_once(' ').unwrap());
    let fields: Vec<String> = fields.map(|(name, rest)| format!("{{'name':'{name}','type':{rest}}}")).collect();
    format!("{{'type':'record','name':'{name}','fields':[{}]}}", fields.join(","))
}

fn decode(schema: &Schema, payload: &[u8], style: JsonStyle) -> Result<String, String> {
    let mut json = Vec::new();
    schema.decode(payload, style, 1 << 20, &mut json).map_err(|error| error.0)?;
    Ok(String::from_utf8(json).unwrap())
}

fn encode(schema: &Schema, json: &str, style: JsonStyle) -> Result<Vec<u8>, String> {
    let mut payload = Vec::new();
    schema.encode(json, &EncodeOptions { style, message: None }, &mut payload).map_err(|error| error.0)?;
    Ok(payload)
}

#[track_caller]
fn assert_fails<T>(result: Result<T, String>, words: &str) {
    let Err(error) = result else { panic!("no error with: {words}") };
    assert!(error.contains(words), "{error}\nlacks: {words}");
}
