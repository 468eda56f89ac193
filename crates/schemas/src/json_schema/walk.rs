//! Describes a JSON Schema as a [`ValueType`], and walks a payload along it. The walk checks the types of the values,
//! and no other keyword.
use std::borrow::Cow;

use super::graph::Node;
use super::{JsonSchema, append_compact};
use crate::json::Json;
use crate::value_type::{Built, Event, TreeBuilder, ValueKind, ValueType, Visitor};
use crate::{DEPTH_MAX, InvalidRecord};

impl JsonSchema {
    pub(crate) fn value_type(&self, builder: &mut TreeBuilder) -> Built {
        self.describe(builder, 0)
    }

    fn describe(&self, builder: &mut TreeBuilder, id: usize) -> Built {
        // A stored schema can have a cycle of `$ref`.
        let id = std::iter::successors(Some(id), |id| self.delegate(*id)).take(DEPTH_MAX).last().unwrap_or(id);
        let node = &self.graph.nodes[id];
        match (only_type(node), node.child("items")) {
            (Some("object"), _) => {
                let mut object = builder.nested(ValueKind::Struct, Some(id), &mut |builder| {
                    // The graph numbers subschemas in the order of the text.
                    let mut properties: Vec<_> = node.children("properties").iter().collect();
                    builder.steps += properties.len();
                    properties.sort_unstable_by_key(|(_, id)| *id);
                    let describe = |(name, id): &(String, usize)| {
                        self.describe(builder, *id)?.named(name, &mut std::iter::empty())
                    };
                    properties.into_iter().map(describe).collect()
                })?;
                object.by_name = (0..object.children.len()).collect();
                object.by_name.sort_unstable_by_key(|index| &object.children[*index].name);
                Ok(object)
            }
            (Some("array"), Some(items)) if node.child("prefixItems").is_none() => {
                builder.nested(ValueKind::List, Some(id), &mut |builder| Ok(vec![self.describe(builder, items)?]))
            }
            (Some("boolean"), _) => builder.leaf(ValueKind::Boolean),
            (Some("integer"), _) => builder.leaf(ValueKind::Long),
            (Some("number"), _) => builder.leaf(ValueKind::Double),
            (Some("string"), _) => builder.leaf(ValueKind::String),
            _ => builder.leaf(ValueKind::Json),
        }
    }

    /// Returns the subschema that gives the type to one without a type: its `$ref`, or its only alternative to null.
    fn delegate(&self, id: usize) -> Option<usize> {
        let node = Some(&self.graph.nodes[id]).filter(|node| node.value("type").is_none())?;
        let is_null = |id: usize| self.graph.nodes[id].value("type").and_then(Json::as_str) == Some("null");
        node.child("$ref").or_else(|| match (node.children("oneOf"), node.children("anyOf")) {
            ([(_, a), (_, b)], []) | ([], [(_, a), (_, b)]) if is_null(*a) != is_null(*b) => {
                Some(if is_null(*a) { *b } else { *a })
            }
            _ => None,
        })
    }
}

/// Returns the type if there is just one beside null.
fn only_type(node: &Node) -> Option<&str> {
    match node.value("type")? {
        Json::Array(types) => {
            let mut types = types.iter().filter_map(Json::as_str).filter(|name| *name != "null");
            types.next().filter(|_| types.next().is_none())
        }
        name => name.as_str(),
    }
}

pub(crate) fn record(
    root: &ValueType,
    payload: &[u8],
    json_bytes_max: usize,
    visitor: &mut Visitor<'_>,
) -> Result<(), InvalidRecord> {
    let mut compact = Vec::with_capacity(payload.len());
    append_compact(str::from_utf8(payload).map_err(|error| super::not_json(&error))?, json_bytes_max, &mut compact)?;
    Walker { rest: &compact, visitor }.value(root).map_err(|(path, reason)| match path.strip_prefix('.') {
        Some(path) => InvalidRecord(format!("The field {path} {reason}.")),
        None => InvalidRecord(format!("The JSON record {reason}.")),
    })
}

/// The error has the path of a field, and what is wrong with it.
type Fallible<T = ()> = Result<T, (String, &'static str)>;

struct Walker<'a, 'v> {
    /// The rest of a text that is valid JSON and has no white space between its tokens.
    rest: &'a [u8],
    visitor: &'a mut Visitor<'v>,
}

impl<'a> Walker<'a, '_> {
    fn value(&mut self, node: &ValueType) -> Fallible {
        if matches!((node.kind, self.rest[0]), (ValueKind::Struct, b'{') | (ValueKind::List, b'[')) {
            return self.members(node);
        }
        let text = self.take_value();
        let event = match (node.kind, text[0]) {
            (_, b'n') => Some(Event::Null),
            (ValueKind::Json, _) => Some(Event::Bytes(text)),
            (ValueKind::String, b'"') => return self.visit(node, Event::Bytes(&unquoted(text)?)),
            (ValueKind::Boolean, first @ (b't' | b'f')) => Some(Event::Boolean(first == b't')),
            (ValueKind::Long, _) => str::from_utf8(text).ok().and_then(integer).map(Event::Integer),
            (ValueKind::Double, _) => str::from_utf8(text).ok().and_then(finite).map(Event::Float),
            _ => None,
        };
        self.visit(node, event.ok_or((String::new(), "has a value that does not fit its type in the schema"))?)
    }

    fn members(&mut self, node: &ValueType) -> Fallible {
        self.visit(node, Event::Begin)?;
        // An opening bracket or a comma precedes each member.
        while !matches!(self.rest.split_off_first(), Some(b'}' | b']')) {
            if matches!(self.rest[0], b'}' | b']') {
                continue;
            }
            if node.kind == ValueKind::List {
                self.visit(node, Event::Item)?;
                self.value(&node.children[0])?;
                continue;
            }
            let name = unquoted(self.take_value())?;
            self.rest = &self.rest[1..];
            if let Ok(at) = node.by_name.binary_search_by(|index| node.children[*index].name.as_bytes().cmp(&name)) {
                let child = &node.children[node.by_name[at]];
                self.value(child).map_err(|(path, reason)| (format!(".{}{path}", child.name), reason))?;
            } else {
                self.take_value();
                self.visit(node, Event::Undeclared)?;
            }
        }
        self.visit(node, Event::End)
    }

    /// Takes the text of a value or a key.
    fn take_value(&mut self) -> &'a [u8] {
        let (text, mut at, mut depth) = (self.rest, 0, 0);
        while at < text.len() {
            match text[at] {
                b'"' => {
                    at += 1;
                    while text[at] != b'"' {
                        at += if text[at] == b'\\' { 2 } else { 1 };
                    }
                }
                b',' | b':' | b'}' | b']' if depth == 0 => break,
                b'{' | b'[' => depth += 1,
                b'}' | b']' => depth -= 1,
                _ => {}
            }
            at += 1;
        }
        self.rest = &text[at..];
        &text[..at]
    }

    fn visit(&mut self, node: &ValueType, event: Event<'_>) -> Fallible {
        (self.visitor)(node.id, event).map_err(|reason| (String::new(), reason))
    }
}

fn unquoted(text: &[u8]) -> Fallible<Cow<'_, [u8]>> {
    if !text.contains(&b'\\') {
        return Ok(Cow::Borrowed(&text[1..text.len() - 1]));
    }
    let text: String = serde_json::from_slice(text).map_err(|_| (String::new(), "has a string that is not Unicode"))?;
    Ok(Cow::Owned(text.into_bytes()))
}

/// JSON Schema counts 1.0 and 1e3 as integers.
fn integer(text: &str) -> Option<i64> {
    let is_exact = |number: &f64| number.fract() == 0.0 && number.abs() < 9e15;
    text.parse().ok().or_else(|| finite(text).filter(is_exact).map(|number| number as i64))
}

fn finite(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}
