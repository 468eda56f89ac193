//! Derives `openapi.json` from the route table. It runs only as a test, and the binary embeds the committed file.
//! OTTLA_UPDATE=1 regenerates that file.
use axum::http::Method;
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use crate::{ApiError, Route};

type SchemaOf = fn(&mut SchemaGenerator) -> Schema;

pub struct Types {
    arguments: SchemaOf,
    common_arguments: SchemaOf,
    result: SchemaOf,
    content_type: &'static str,
}

impl Types {
    pub fn of<A: JsonSchema, Common: JsonSchema, T: JsonSchema>(content_type: &'static str) -> Types {
        let result = SchemaGenerator::subschema_for::<T>;
        Types { arguments: A::json_schema, common_arguments: Common::json_schema, result, content_type }
    }
}

/// Arguments and results have separate generators, because a field with a default is optional only in the former.
struct Generators {
    arguments: SchemaGenerator,
    results: SchemaGenerator,
}

fn document() -> Value {
    let settings = SchemaSettings::draft2020_12().with(|it| it.definitions_path = "/components/schemas".into());
    let mut generators = Generators {
        arguments: settings.clone().with(|it| it.inline_subschemas = true).into_generator(),
        results: settings.for_serialize().into_generator(),
    };
    let mut paths = Map::new();
    let mut routes = crate::api::routes();
    crate::server::session_routes::describe(&mut routes);
    crate::server::sign_on_routes::describe(&mut routes);
    for route in routes.0 {
        let method = route.method.as_str().to_lowercase();
        paths.insert(route.path.to_owned(), json!({ method: operation(&route, &mut generators) }));
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Ottla HTTP API",
            "version": "1",
            "description": "Each request runs as a Kafka client under the caller's principal. 64-bit numbers are strings.",
            "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
        },
        "servers": [{ "url": "." }],
        "security": [{}, { "basic": [] }, { "bearer": [] }, { "certificate": [] }],
        "paths": paths,
        "components": {
            "schemas": generators.results.take_definitions(true),
            "securitySchemes": {
                "basic": { "type": "http", "scheme": "basic" },
                "bearer": { "type": "http", "scheme": "bearer" },
                "certificate": { "type": "mutualTLS" },
            },
        },
    })
}

fn operation(route: &Route, generators: &mut Generators) -> Value {
    let Types { arguments, common_arguments, result, content_type } = route.types;
    let (result, error) = (result(&mut generators.results), generators.results.subschema_for::<ApiError>());
    let own = arguments(&mut generators.arguments);
    let mut in_query = parameters(&common_arguments(&mut generators.arguments));
    let mut operation = json!({
        "operationId": route.path[1..].replace(['/', '-'], "_"),
        "summary": route.summary,
        "responses": {
            "200": { "description": "The result.", "content": { content_type: { "schema": result } } },
            "default": { "description": "An error.", "content": { "application/json": { "schema": error } } },
        },
    });
    if route.method == Method::POST {
        operation["requestBody"] = json!({ "required": true, "content": { "application/json": { "schema": own } } });
    } else {
        in_query.splice(..0, parameters(&own));
    }
    operation["parameters"] = in_query.into();
    operation
}

/// Turns each field of an object into a parameter of the query string, which has no null.
fn parameters(object: &Schema) -> Vec<Value> {
    let required = object.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    let fields = object.get("properties").and_then(Value::as_object).cloned().unwrap_or_default();
    let parameter = |(name, mut schema): (String, Value)| {
        for (key, null) in [("type", json!("null")), ("enum", Value::Null), ("anyOf", json!({ "type": "null" }))] {
            if let Some(Value::Array(choices)) = schema.get_mut(key) {
                choices.retain(|choice| *choice != null);
            }
        }
        json!({ "in": "query", "required": required.contains(&json!(name)), "name": name, "schema": schema })
    };
    fields.into_iter().map(parameter).collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn openapi_page_says_what_the_routes_say() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("openapi.json");
        let page = format!("{:#}\n", document());
        if std::env::var_os("OTTLA_UPDATE").is_some() {
            std::fs::write(&path, &page).unwrap();
        }
        let written = std::fs::read_to_string(&path).unwrap_or_default();
        assert!(written == page, "openapi.json is stale; OTTLA_UPDATE=1 cargo test -p console openapi");
    }

    #[test]
    fn every_route_refuses_arguments_that_it_does_not_know() {
        let mut generator = SchemaSettings::draft2020_12().into_generator();
        for route in crate::api::routes().0 {
            let arguments = (route.types.arguments)(&mut generator);
            assert_eq!(
                arguments.get("additionalProperties"),
                Some(&json!(false)),
                "{} lacks deny_unknown_fields",
                route.path
            );
        }
    }
}
