//! Checks a subschema against the metaschema of its draft. It checks one level at a time, since `boon` takes many stack
//! frames for each level.
use std::sync::LazyLock;

use boon::{Draft, Format, SchemaIndex, Schemas};
use serde_json::{Map, Value};

use super::graph::{Holds, keyword};
use super::validator::{compiler, first_cause, to_value};
use crate::json::Json;

const DRAFTS: [(Draft, &str); 5] = [
    (Draft::V4, "http://json-schema.org/draft-04/schema"),
    (Draft::V6, "http://json-schema.org/draft-06/schema"),
    (Draft::V7, "http://json-schema.org/draft-07/schema"),
    (Draft::V2019_09, "https://json-schema.org/draft/2019-09/schema"),
    (Draft::V2020_12, "https://json-schema.org/draft/2020-12/schema"),
];

static METASCHEMAS: LazyLock<(Schemas, [SchemaIndex; 5])> = LazyLock::new(|| {
    let (mut compiler, mut schemas) = (compiler(), Schemas::new());
    // Generators write references such as `#/definitions/List<Order>`, which are not strictly URLs.
    for name in ["uri", "uri-reference"] {
        compiler.register_format(Format { name, func: |_| Ok(()) });
    }
    let indexes = DRAFTS.map(|(_, url)| compiler.compile(url, &mut schemas).expect("boon bundles the metaschemas"));
    (schemas, indexes)
});

/// The error continues a sentence whose subject is the subschema.
pub(super) fn check(json: &Json, draft: Draft) -> Result<(), String> {
    let Json::Object(members) = json else {
        return if matches!(json, Json::Bool(_)) { Ok(()) } else { Err("must be an object, true or false".to_owned()) };
    };
    let mut level = Map::new();
    for (key, value) in members {
        let value = match (key.as_str(), keyword(key, draft).map(|(_, holds)| holds), value) {
            // A pattern may use what the regex crate lacks.
            ("pattern", _, Json::String(_)) => Value::from(""),
            ("patternProperties", _, Json::Object(_)) => Value::Object(Map::new()),
            (_, Some(Holds::Map), Json::Object(members)) => {
                members.iter().map(|(name, member)| (name.clone(), emptied(member))).collect()
            }
            (_, Some(Holds::Schema | Holds::List), _) => emptied(value),
            _ => to_value(value),
        };
        level.insert(key.clone(), value);
    }
    let (schemas, indexes) = &*METASCHEMAS;
    let index = DRAFTS.iter().position(|(known, _)| *known == draft).expect("boon has these five drafts");
    schemas.validate(&Value::Object(level), indexes[index]).map_err(|error| {
        let cause = first_cause(&error);
        let keyword = cause.instance_location.to_string();
        format!("has an invalid keyword {}: {} (see {})", keyword.trim_start_matches('/'), cause.kind, DRAFTS[index].1)
    })
}

/// Replaces a subschema, or those in a list, by `{}`.
fn emptied(json: &Json) -> Value {
    match json {
        Json::Object(_) => Value::Object(Map::new()),
        Json::Array(items) => items.iter().map(emptied).collect(),
        _ => to_value(json),
    }
}
