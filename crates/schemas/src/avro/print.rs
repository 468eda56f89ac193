//! Prints a schema exactly as Java's `Schema.toString` does, since the text decides its id and its GUID. A chain of
//! named types can be as long as the schema, so the printer keeps its own stack.
use super::logical_type::LogicalType;
use super::{AvroSchema, Field, Kind, Named, Type, TypeId, defaults};
use crate::TextStyle;
use crate::json::{Json, quoted};

impl AvroSchema {
    pub(crate) fn text(&self, style: TextStyle) -> String {
        self.print(style).0
    }

    /// Returns the text, and how deeply records, arrays and maps are nested in it.
    pub(super) fn print(&self, style: TextStyle) -> (String, usize) {
        let printer = Printer { types: &self.types, is_normalized: style == TextStyle::Normalized };
        let mut is_known = vec![false; self.types.len()];
        for id in &self.referenced {
            is_known[*id] = style != TextStyle::Resolved;
        }
        let (mut text, mut depth_max) = (String::new(), 0);
        let mut pending = vec![(Piece::Type(self.root, ""), 0)];
        while let Some((piece, depth)) = pending.pop() {
            match piece {
                Piece::Text(piece) => text.push_str(&piece),
                Piece::Type(id, namespace) => match &self.types[id].named {
                    Some(named) if is_known[id] => text.push_str(&quoted(relative(&named.name.0, namespace))),
                    _ => {
                        is_known[id] = true;
                        let it = &self.types[id];
                        let depth =
                            depth + usize::from(matches!(it.kind, Kind::Record(_) | Kind::Array(_) | Kind::Map(_)));
                        depth_max = depth_max.max(depth);
                        pending.extend(printer.definition(it, namespace).into_iter().rev().map(|piece| (piece, depth)));
                    }
                },
            }
        }
        (text, depth_max)
    }
}

enum Piece<'a> {
    Text(String),
    /// A type, with the namespace around it.
    Type(TypeId, &'a str),
}

/// A registry normalizes a schema by writing it in another form and parsing that again. What it stores is therefore in
/// the usual form, but with sorted properties and aliases, and with defaults that are converted to their types.
struct Printer<'a> {
    types: &'a [Type],
    is_normalized: bool,
}

impl<'a> Printer<'a> {
    fn definition(&self, it: &'a Type, namespace: &'a str) -> Vec<Piece<'a>> {
        let text = |text: &str| Piece::Text(text.to_owned());
        let mut pieces = vec![Piece::Text(self.opening(it, namespace))];
        match &it.kind {
            Kind::Union(union) => {
                let mut pieces = vec![text("[")];
                for (index, id) in union.branches.iter().enumerate() {
                    pieces.extend([text(if index == 0 { "" } else { "," }), Piece::Type(*id, namespace)]);
                }
                pieces.push(text("]"));
                return pieces;
            }
            Kind::Array(id) => pieces.extend([text(",\"items\":"), Piece::Type(*id, namespace)]),
            Kind::Map(id) => pieces.extend([text(",\"values\":"), Piece::Type(*id, namespace)]),
            Kind::Record(fields) => {
                let namespace = it.named.as_ref().map_or("", |named| named.name.namespace());
                pieces.push(text(",\"fields\":["));
                for (index, field) in fields.iter().enumerate() {
                    let comma = if index == 0 { "" } else { "," };
                    pieces.push(Piece::Text(format!("{comma}{{\"name\":{},\"type\":", quoted(&field.name))));
                    pieces.extend([Piece::Type(field.type_id, namespace), Piece::Text(self.field_closing(field))]);
                }
                pieces.push(text("]"));
            }
            Kind::Enum { symbols, default } => {
                let symbols: Vec<String> = symbols.iter().map(|symbol| quoted(symbol)).collect();
                let default = optional("default", default.as_deref());
                pieces.push(Piece::Text(format!(",\"symbols\":[{}]{default}", symbols.join(","))));
            }
            Kind::Fixed(size) => pieces.push(Piece::Text(format!(",\"size\":{size}"))),
            primitive if it.properties.is_empty() => return vec![Piece::Text(quoted(primitive.name()))],
            _ => {}
        }
        let aliases = it.named.as_ref().map_or(String::new(), |named| self.type_aliases(named));
        pieces.push(Piece::Text(self.properties(&it.properties, it.logical) + &aliases + "}"));
        pieces
    }

    fn opening(&self, it: &Type, namespace: &str) -> String {
        let Some(named) = &it.named else { return format!("{{\"type\":\"{}\"", it.kind.name()) };
        format!(
            "{{\"type\":\"{}\",\"name\":{}{}{}",
            if named.is_error && !self.is_normalized { "error" } else { it.kind.name() },
            quoted(named.name.short()),
            optional("namespace", Some(named.name.namespace()).filter(|own| *own != namespace)),
            optional("doc", named.doc.as_deref().filter(|doc| !(self.is_normalized && doc.is_empty()))),
        )
    }

    fn type_aliases(&self, named: &Named) -> String {
        let mut names: Vec<&str> = named.aliases.iter().map(|alias| alias.0.as_str()).collect();
        if self.is_normalized {
            names.sort_unstable();
        }
        aliases(names.into_iter().map(|alias| relative(alias, named.name.namespace())).collect())
    }

    fn field_closing(&self, field: &Field) -> String {
        let mut text = optional("doc", field.doc.as_deref());
        if let Some(default) = &field.default {
            text += &self.member("default", default, Some(field.type_id));
        }
        let mut names: Vec<&str> = field.aliases.iter().map(String::as_str).collect();
        if self.is_normalized {
            names.sort_unstable();
        }
        text + &optional("order", field.order) + &aliases(names) + &self.properties(&field.properties, None) + "}"
    }

    fn properties(&self, properties: &[(String, Json)], logical: Option<LogicalType>) -> String {
        let mut properties: Vec<&(String, Json)> = properties.iter().collect();
        if self.is_normalized {
            let first: &[&str] = match logical {
                Some(LogicalType::Decimal(decimal)) if decimal.scale > 0 => &["logicalType", "precision", "scale"],
                Some(LogicalType::Decimal(_)) => &["logicalType", "precision"],
                Some(_) => &["logicalType"],
                None => &[],
            };
            properties.sort_unstable_by_key(|(key, _)| (!first.contains(&key.as_str()), key));
        }
        properties.into_iter().map(|(key, value)| self.member(key, value, None)).collect()
    }

    fn member(&self, key: &str, value: &Json, id: Option<TypeId>) -> String {
        let normalized = self.is_normalized.then(|| defaults::normalized(self.types, id, value));
        format!(",{}:{}", quoted(key), normalized.as_ref().unwrap_or(value))
    }
}

fn optional(key: &str, text: Option<&str>) -> String {
    text.map_or(String::new(), |text| format!(",\"{key}\":{}", quoted(text)))
}

fn aliases(names: Vec<&str>) -> String {
    let names: Vec<String> = names.into_iter().map(quoted).collect();
    if names.is_empty() { String::new() } else { format!(",\"aliases\":[{}]", names.join(",")) }
}

/// A name is short inside its namespace, unless it would then read as one of Avro's own types.
fn relative<'a>(full_name: &'a str, namespace: &str) -> &'a str {
    let is_reserved = |name| {
        Kind::primitive(name).is_some() || matches!(name, "array" | "enum" | "fixed" | "map" | "record" | "union")
    };
    match full_name.rsplit_once('.') {
        Some((own, short)) if own == namespace && !is_reserved(short) => short,
        _ => full_name,
    }
}
