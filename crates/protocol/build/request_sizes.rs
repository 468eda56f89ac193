//! Generates the functions behind `RequestSize`: one for each struct of each request, which adds up what it names.

use std::fmt::Write as _;

use crate::rust_syntax::snake_case;
use crate::schema::{FieldKind, FieldSpec, MessageSpec, StructSpec};

pub fn all(messages: &[MessageSpec]) -> String {
    let (mut arms, mut functions) = (String::new(), String::new());
    for message in messages.iter().filter(|message| message.kind == "request") {
        let (module, name) = (snake_case(&message.name), &message.name);
        let api = name.strip_suffix("Request").expect("requests are named so");
        let view = format!("crate::{module}::{name}View::decode(version, body).ok()?");
        writeln!(arms, "ApiKey::{api} => {}(&{view}, 0, size),", function_name(message, name)).unwrap();
        functions.extend(message.structs.iter().map(|part| function(message, part)));
    }
    format!(
        "pub(super) fn measure(api_key: ApiKey, version: i16, body: &[u8], size: &mut RequestSize) -> Option<()> {{\n\
        match api_key {{\n{arms}}}\nSome(())\n}}\n{functions}"
    )
}

fn function_name(message: &MessageSpec, part: &str) -> String {
    format!("{}_{}", snake_case(&message.name), snake_case(part))
}

fn function(message: &MessageSpec, part: &StructSpec) -> String {
    let (name, module) = (function_name(message, &part.name), snake_case(&message.name));
    let view = format!("crate::{module}::{}View<'_>", part.name);
    let mut out = format!("fn {name}(view: &{view}, mut names: usize, size: &mut RequestSize) {{\n");
    let fields = || part.fields.iter().filter(|field| !field.versions.is_empty());
    for field in fields().filter(|field| field.kind == FieldKind::String) {
        out.push_str(&with_value(field, "names += value.len();"));
    }
    for field in fields() {
        let code = match &field.kind {
            FieldKind::Struct(inner) => format!("{}(value, names, size);", function_name(message, inner)),
            FieldKind::Array(element) => match &**element {
                FieldKind::Struct(inner) => format!(
                    "for element in value {{ let before = size.entries; {}(&element, names, size); \
                    size.add(usize::from(size.entries == before), names); }}",
                    function_name(message, inner)
                ),
                // These are as cheap as a field of bytes.
                FieldKind::Int8 => continue,
                _ => "size.add(value.len(), names);".to_owned(),
            },
            _ => continue,
        };
        out.push_str(&with_value(field, &code));
    }
    out + "size.add(view.unknown_tagged_fields.count(), 0);\n}\n"
}

/// Runs `code` with a reference to the field's value, unless that is null.
fn with_value(field: &FieldSpec, code: &str) -> String {
    match field.is_option() {
        true => format!("if let Some(value) = &view.{} {{ {code} }}\n", field.rust_name()),
        false => format!("{{ let value = &view.{}; {code} }}\n", field.rust_name()),
    }
}
