//! JSON Schema. The texts in these tests have single quotes, which `parse` and `encode` turn into double ones.
mod compatibility;
mod fuzz;
mod parsing;
mod records;

use schemas::{EncodeOptions, Format, Referenced, Schema, Validation};

const DRAFT_4: &str = "'$schema':'http://json-schema.org/draft-04/schema#'";
const DRAFT_2019: &str = "'$schema':'https://json-schema.org/draft/2019-09/schema'";
const DRAFT_2020: &str = "'$schema':'https://json-schema.org/draft/2020-12/schema'";

fn parse(text: &str, references: &[(&str, &str)], validation: Validation) -> Result<Schema, String> {
    let texts: Vec<String> = references.iter().map(|(_, text)| text.replace('\'', "\"")).collect();
    let references: Vec<_> = references.iter().zip(&texts).map(|((name, _), text)| Referenced { name, text }).collect();
    Schema::parse(Format::Json, &text.replace('\'', "\""), &references, validation).map_err(|error| error.0)
}

fn schema(text: &str) -> Schema {
    parse(text, &[], Validation::Strict).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn encode(schema: &Schema, json: &str) -> Result<String, String> {
    let mut payload = Vec::new();
    schema.encode(&json.replace('\'', "\""), &EncodeOptions::default(), &mut payload).map_err(|error| error.0)?;
    Ok(String::from_utf8(payload).unwrap().replace('"', "'"))
}

fn nested(opening: &str, inside: &str, closing: &str, levels: usize) -> String {
    opening.repeat(levels) + inside + &closing.repeat(levels)
}

/// Returns a schema of `links` definitions. Each is `link`, in which `NEXT` refers to the next one or to `last`.
fn chain(link: &str, last: &str, links: usize) -> String {
    let link = |index: usize| link.replace("NEXT", &format!("{{'$ref':'#/definitions/{}'}}", index + 1));
    let definitions: Vec<String> = (0..links).map(|index| format!("'{index}':{}", link(index))).collect();
    format!("{{'$ref':'#/definitions/0','definitions':{{{},'{links}':{last}}}}}", definitions.join(","))
}
