//! A subschema as Confluent's rules see it: each is one thing only. A list of types is an `anyOf`, and a subschema that
//! says several things, such as `type` and `enum`, is the `allOf` of them.
use super::graph::{Graph, Node};
use crate::DEPTH_MAX;
use crate::json::Json;

/// The types, each with the keywords that imply it where `type` is missing.
#[rustfmt::skip]
const TYPES: [(&str, &[&str]); 7] = [
    ("object", &[
        "properties", "patternProperties", "additionalProperties", "unevaluatedProperties", "required",
        "maxProperties", "minProperties", "dependentRequired", "dependentSchemas",
    ]),
    ("array", &["items", "prefixItems", "unevaluatedItems", "maxItems", "minItems", "uniqueItems", "contains"]),
    ("string", &["maxLength", "minLength", "pattern"]),
    ("number", &["maximum", "minimum", "exclusiveMaximum", "exclusiveMinimum", "multipleOf"]),
    ("integer", &[]),
    ("boolean", &[]),
    ("null", &[]),
];

/// A node, or one of the things that it says.
#[derive(Clone, Copy, Eq, Hash, PartialEq)]
pub(super) struct Part {
    pub(super) id: usize,
    /// A type, a keyword, `false`, or `true` for the empty schema. It is empty for the whole node.
    pub(super) kind: &'static str,
}

pub(super) struct Shape<'a> {
    pub(super) part: Part,
    pub(super) node: &'a Node,
    /// Like the kind of a part, but `type` has become `anyOf`, and a whole node `allOf`.
    pub(super) kind: &'static str,
    pub(super) branches: Vec<Part>,
}

impl Part {
    pub(super) fn whole(id: usize) -> Part {
        Part { id, kind: "" }
    }
}

/// A graph, and what each of its nodes comes down to once `$ref` is followed.
pub(super) struct Shapes<'a> {
    pub(super) graph: &'a Graph,
    resolved: Vec<Part>,
}

impl<'a> Shapes<'a> {
    pub(super) fn new(graph: &'a Graph) -> Shapes<'a> {
        let simplify = |id| match parts(graph, id)[..] {
            [] => Part { id, kind: "true" },
            [only] => only,
            _ => Part::whole(id),
        };
        let simplified: Vec<Part> = (0..graph.nodes.len()).map(simplify).collect();
        // A stored schema may have a cycle.
        let follow = |part: Part, _| if part.kind.is_empty() { simplified[part.id] } else { part };
        let resolved = simplified.iter().map(|part| (0..DEPTH_MAX).fold(*part, follow)).collect();
        Shapes { graph, resolved }
    }

    pub(super) fn kind(&self, id: usize) -> &'static str {
        self.resolved[id].kind
    }

    pub(super) fn of(&self, part: Part) -> Shape<'a> {
        let (graph, part) = (self.graph, if part.kind.is_empty() { self.resolved[part.id] } else { part });
        let node = &graph.nodes[part.id];
        let (kind, branches) = match part.kind {
            "" => ("allOf", parts(graph, part.id)),
            "type" => ("anyOf", types(node).into_iter().map(|kind| Part { kind, ..part }).collect()),
            kind @ ("allOf" | "anyOf" | "oneOf") => {
                (kind, node.children(kind).iter().map(|(_, id)| Part::whole(*id)).collect())
            }
            kind => (kind, Vec::new()),
        };
        Shape { part, node, kind, branches }
    }
}

fn parts(graph: &Graph, id: usize) -> Vec<Part> {
    let node = &graph.nodes[id];
    let has = |keyword: &&str| node.value(keyword).is_some() || node.child(keyword).is_some();
    let mut kinds = types(node);
    if kinds.len() > 1 {
        kinds = vec!["type"];
    } else if kinds.is_empty() {
        kinds.extend(TYPES.iter().filter(|(_, keywords)| keywords.iter().any(has)).map(|(name, _)| *name));
    }
    kinds.extend(["enum", "const", "not", "allOf", "anyOf", "oneOf"].into_iter().filter(has));
    kinds.extend(node.is_false.then_some("false"));
    kinds.extend(node.value("$ref").map(|_| "$ref"));
    let targets = node.children("$ref").iter().map(|(_, id)| Part::whole(*id));
    kinds.into_iter().map(|kind| Part { id, kind }).chain(targets).collect()
}

fn types(node: &Node) -> Vec<&'static str> {
    let names = node.value("type").map_or(&[][..], |names| names.as_array().unwrap_or(std::slice::from_ref(names)));
    let names = names.iter().take(2 * TYPES.len()).filter_map(Json::as_str);
    names.filter_map(|name| TYPES.iter().map(|(known, _)| *known).find(|known| *known == name)).collect()
}
