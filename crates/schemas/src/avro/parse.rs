//! Parses the text of a schema, and those that it refers to, into one table of types.
use std::collections::{BTreeMap, BTreeSet};

use super::logical_type::LogicalType;
use super::unions::{self, PlainTags};
use super::{AvroSchema, Field, Kind, Name, Named, Type, TypeId, Union, defaults};
use crate::json::{Json, quoted};
use crate::{DEPTH_MAX, InvalidSchema, Referenced, TEXT_BYTES_MAX, TextStyle, Validation};

/// How long all full names may be together. Each repeats its namespace, so they can be far longer than the text.
const NAME_BYTES_MAX: usize = 32 * TEXT_BYTES_MAX;

const TYPE_KEYS: &[&str] =
    &["aliases", "doc", "fields", "items", "name", "namespace", "size", "symbols", "type", "values"];
const FIELD_KEYS: &[&str] = &["aliases", "default", "doc", "name", "order", "type"];

impl AvroSchema {
    pub(crate) fn parse(
        text: &str,
        references: &[Referenced<'_>],
        validation: Validation,
    ) -> Result<AvroSchema, InvalidSchema> {
        let mut parser = Parser::default();
        let mut referenced = Vec::new();
        for Referenced { name, text } in references {
            let invalid = |reason| InvalidSchema(format!("The referenced Avro schema {name} is invalid: {reason}."));
            referenced.push(parser.document(text).map_err(invalid)?);
        }
        let invalid = |reason| InvalidSchema(format!("The Avro schema is invalid: {reason}."));
        let first_own_type = parser.types.len();
        parser.is_strict = validation == Validation::Strict;
        let root = parser.document(text).map_err(invalid)?;
        unions::choose_plain_tags(&mut parser.types);
        let schema = AvroSchema { types: parser.types, root, referenced };
        if parser.is_strict {
            defaults::check(&schema.types, first_own_type).map_err(invalid)?;
            // A type is printed where it is first used, which can be deeper than where the text defines it.
            if schema.print(TextStyle::Canonical).1 > DEPTH_MAX {
                return Err(invalid(too_deep()));
            }
        }
        Ok(schema)
    }
}

/// An error is the part of a sentence that follows "The schema is invalid:".
#[derive(Default)]
struct Parser {
    types: Vec<Type>,
    ids: BTreeMap<Name, TypeId>,
    named_ids: BTreeSet<TypeId>,
    /// The names that were used and whose definition has not begun, each with the place of its first use.
    undefined: BTreeMap<Name, String>,
    /// The innermost field that is being parsed, as `Record.field`.
    field: String,
    name_bytes: usize,
    is_strict: bool,
}

impl Parser {
    fn document(&mut self, text: &str) -> Result<TypeId, String> {
        let root = self.any_type(&Json::parse_with_comments(text)?, "", 0).map_err(|reason| self.place() + &reason)?;
        match self.undefined.first_key_value() {
            Some((Name(name), place)) => {
                Err(format!("{place}the type {name} is unknown. Define it, or add a reference to its schema"))
            }
            None => Ok(root),
        }
    }

    fn place(&self) -> String {
        if self.field.is_empty() { String::new() } else { format!("in the field {}, ", self.field) }
    }

    fn any_type(&mut self, json: &Json, namespace: &str, depth: usize) -> Result<TypeId, String> {
        let type_name = match json {
            Json::String(name) => return self.type_by_name(name, namespace),
            Json::Array(branches) => return self.union(branches, namespace, depth),
            Json::Object(_) => text_of(json, "type", "a type")?,
            _ => return Err(format!("{json} is not a type. Write a name in quotes, an object or a list")),
        };
        let inner = |key| json.get(key).ok_or_else(|| format!("the {type_name} has no \"{key}\""));
        let kind = match type_name {
            "array" | "map" | "record" | "error" if depth == DEPTH_MAX => return Err(too_deep()),
            "array" => Kind::Array(self.any_type(inner("items")?, namespace, depth + 1)?),
            "map" => Kind::Map(self.any_type(inner("values")?, namespace, depth + 1)?),
            "record" | "error" | "enum" | "fixed" => return self.named_type(json, type_name, namespace, depth),
            _ => match Kind::primitive(type_name) {
                Some(kind) => kind,
                // Java's Avro has refused `{"type":"Name"}` since 1.12, but registries accept it.
                None => return self.type_by_name(type_name, namespace),
            },
        };
        Ok(self.add(with_properties(kind, None, json)))
    }

    fn add(&mut self, new: Type) -> TypeId {
        self.types.push(new);
        self.types.len() - 1
    }

    fn type_by_name(&mut self, written: &str, namespace: &str) -> Result<TypeId, String> {
        if let Some(kind) = Kind::primitive(written) {
            return Ok(self.add(Type { kind, ..Type::default() }));
        }
        let name = self.full_name(written, namespace)?;
        let defined = |name: &Name| self.ids.get(name).filter(|_| !self.undefined.contains_key(name));
        let known = defined(&name).or_else(|| defined(&Name(written.to_owned()))).or_else(|| self.ids.get(&name));
        if let Some(id) = known {
            return Ok(*id);
        }
        self.name_bytes += self.field.len();
        self.undefined.insert(name.clone(), self.place());
        Ok(self.id_of(&name))
    }

    /// Returns the id of a named type, and reserves one if the name is new.
    fn id_of(&mut self, name: &Name) -> TypeId {
        let id = *self.ids.entry(name.clone()).or_insert(self.types.len());
        if self.named_ids.insert(id) {
            self.add(Type::default());
        }
        id
    }

    fn union(&mut self, written: &[Json], namespace: &str, depth: usize) -> Result<TypeId, String> {
        let (mut branches, mut seen) = (Vec::new(), BTreeSet::new());
        for json in written {
            if json.as_array().is_some() {
                return Err("a union has a union as a branch. Merge the two lists".to_owned());
            }
            let id = self.any_type(json, namespace, depth)?;
            // A named type may still be undefined, so it is recognized by its id.
            let written_name = json.get("type").unwrap_or(json).as_str().unwrap_or_default();
            if !seen.insert(if self.named_ids.contains(&id) { (id, "") } else { (0, written_name) }) {
                let name = json.get("name").and_then(Json::as_str).unwrap_or(written_name);
                return Err(format!("a union has two branches of the type {name}. Remove one"));
            }
            branches.push(id);
        }
        let kind = Kind::Union(Union { branches, plain_tags: PlainTags::Never });
        Ok(self.add(Type { kind, ..Type::default() }))
    }

    fn named_type(&mut self, json: &Json, type_name: &str, namespace: &str, depth: usize) -> Result<TypeId, String> {
        let mut named = self.header(json, type_name, namespace)?;
        let name = &named.name;
        let is_first_definition = self.undefined.remove(name).is_some() || !self.ids.contains_key(name);
        let id = self.id_of(name);
        let list = |key| {
            let list = json.get(key).and_then(Json::as_array);
            list.ok_or_else(|| format!("the {type_name} {} has no list of \"{key}\"", name.0))
        };
        let kind = match type_name {
            "enum" => self.enumeration(list("symbols")?, json, name)?,
            "fixed" => fixed(json, name)?,
            _ => self.record(list("fields")?, name, depth + 1)?,
        };
        named.positions = positions(&kind, name)?;
        let new = with_properties(kind, Some(named), json);
        if is_first_definition {
            self.types[id] = new;
        } else if !self.are_equal(&self.types[id], &new) {
            return Err(format!("the type {} has two different definitions. Rename one", new.full_name()));
        }
        Ok(id)
    }

    fn header(&mut self, json: &Json, type_name: &str, namespace: &str) -> Result<Box<Named>, String> {
        let namespace = json.get("namespace").and_then(Json::as_str).unwrap_or(namespace);
        let name = self.full_name(text_of(json, "name", &format!("the {type_name}"))?, namespace)?;
        name.0.split('.').try_for_each(|part| self.check_name(part))?;
        if Kind::primitive(&name.0).is_some() {
            return Err(format!("the {type_name} {} has the name of a primitive type. Rename it", name.0));
        }
        let mut names = Vec::new();
        for alias in aliases(json)? {
            let alias = self.full_name(&alias, name.namespace())?;
            self.check_name(alias.short())?;
            names.push(alias);
        }
        let mut seen = BTreeSet::new();
        names.retain(|alias| seen.insert(alias.clone()));
        let is_error = type_name == "error";
        Ok(Box::new(Named { name, doc: doc(json), aliases: names, is_error, positions: BTreeMap::new() }))
    }

    fn enumeration(&self, written: &[Json], json: &Json, name: &Name) -> Result<Kind, String> {
        let mut symbols = Vec::new();
        for symbol in written {
            let symbol = symbol.as_str().ok_or_else(|| format!("the symbol {symbol} of {} is not a string", name.0))?;
            self.check_name(symbol)?;
            symbols.push(symbol.to_owned());
        }
        match json.get("default").and_then(Json::as_str).map(str::to_owned) {
            Some(default) if self.is_strict && !symbols.contains(&default) => {
                Err(format!("the default {default} of the enum {} is not one of its symbols", name.0))
            }
            default => Ok(Kind::Enum { symbols, default }),
        }
    }

    fn record(&mut self, written: &[Json], record: &Name, depth: usize) -> Result<Kind, String> {
        let outer_field = std::mem::take(&mut self.field);
        let mut fields = Vec::with_capacity(written.len());
        for json in written {
            self.field.clear();
            let name = text_of(json, "name", "a field").map_err(|reason| format!("in {}, {reason}", record.0))?;
            self.field.extend([record.short(), ".", name]);
            self.name_bytes += record.0.len();
            let type_id = self.any_type(json.get("type").ok_or("\"type\" is missing")?, record.namespace(), depth)?;
            fields.push(self.field(json, name, type_id, fields.is_empty())?);
        }
        self.field = outer_field;
        Ok(Kind::Record(fields))
    }

    fn field(&self, json: &Json, name: &str, type_id: TypeId, is_first: bool) -> Result<Field, String> {
        self.check_name(name)?;
        self.check_name_bytes()?;
        let order = json.get("order").map(|order| order.as_str().unwrap_or_default().to_ascii_lowercase());
        let order = match order.as_deref() {
            Some("descending") => Some("descending"),
            Some("ignore") => Some("ignore"),
            Some(other) if other != "ascending" && self.is_strict => {
                return Err("\"order\" must be ascending, descending or ignore".to_owned());
            }
            _ => None,
        };
        Ok(Field {
            name: name.to_owned(),
            json_key: format!("{}{}:", if is_first { "" } else { "," }, quoted(name)).into_bytes().into(),
            type_id,
            doc: doc(json),
            default: json.get("default").map(|default| defaults::parse(default, &self.types[type_id].kind)),
            order,
            aliases: aliases(json)?,
            properties: properties(json, &|key| FIELD_KEYS.contains(&key)),
        })
    }

    fn full_name(&mut self, written: &str, namespace: &str) -> Result<Name, String> {
        let (namespace, short) = written.rsplit_once('.').unwrap_or((namespace, written));
        self.name_bytes += namespace.len() + short.len();
        self.check_name_bytes()?;
        Ok(Name(if namespace.is_empty() { short.to_owned() } else { format!("{namespace}.{short}") }))
    }

    fn check_name_bytes(&self) -> Result<(), String> {
        if self.name_bytes > NAME_BYTES_MAX {
            return Err(format!("the full names have more than {NAME_BYTES_MAX} bytes in all. Shorten them"));
        }
        Ok(())
    }

    fn check_name(&self, name: &str) -> Result<(), String> {
        let is_valid = name.starts_with(|first: char| first.is_alphabetic() || first == '_')
            && name.chars().all(|character| character.is_alphanumeric() || character == '_');
        if self.is_strict && !is_valid {
            let rule = "Use only letters, digits and underscores, and no digit at the start";
            return Err(format!("{} is not a valid name. {rule}", quoted(name)));
        }
        Ok(())
    }

    /// Whether Java takes two definitions for the same type. It ignores docs and aliases.
    fn are_equal(&self, left: &Type, right: &Type) -> bool {
        // Named types that have different ids have different names.
        let same = |left: &TypeId, right: &TypeId| {
            let types = [&self.types[*left], &self.types[*right]];
            let is_named = |id| self.named_ids.contains(id);
            left == right || !is_named(left) && !is_named(right) && self.are_equal(types[0], types[1])
        };
        let same_field = |(left, right): (&Field, &Field)| {
            (&left.name, &left.default, left.order) == (&right.name, &right.default, right.order)
                && are_equal_in_any_order(&left.properties, &right.properties)
                && same(&left.type_id, &right.type_id)
        };
        are_equal_in_any_order(&left.properties, &right.properties)
            && match (&left.kind, &right.kind) {
                (Kind::Array(left), Kind::Array(right)) | (Kind::Map(left), Kind::Map(right)) => same(left, right),
                (Kind::Union(Union { branches: left, .. }), Kind::Union(Union { branches: right, .. })) => {
                    left.len() == right.len() && left.iter().zip(right).all(|(left, right)| same(left, right))
                }
                (Kind::Record(left), Kind::Record(right)) => {
                    left.len() == right.len() && left.iter().zip(right).all(same_field)
                }
                (Kind::Enum { symbols: left, .. }, Kind::Enum { symbols: right, .. }) => left == right,
                (Kind::Fixed(left), Kind::Fixed(right)) => left == right,
                (left, right) => left.name() == right.name(),
            }
    }
}

fn are_equal_in_any_order(left: &[(String, Json)], right: &[(String, Json)]) -> bool {
    if left.len() != right.len() {
        return false;
    }
    let left: BTreeMap<&String, &Json> = left.iter().map(|(key, value)| (key, value)).collect();
    right.iter().all(|(key, value)| left.get(key) == Some(&value))
}

fn too_deep() -> String {
    format!("types are nested more than {DEPTH_MAX} levels deep. Flatten them")
}

fn fixed(json: &Json, name: &Name) -> Result<Kind, String> {
    let size = json.get("size").and_then(defaults::as_int).and_then(|size| usize::try_from(size).ok());
    size.map(Kind::Fixed).ok_or_else(|| format!("the fixed {} needs a \"size\", which is a number of bytes", name.0))
}

fn positions(kind: &Kind, owner: &Name) -> Result<BTreeMap<String, usize>, String> {
    let (what, names): (_, Vec<&String>) = match kind {
        Kind::Record(fields) => ("field", fields.iter().map(|field| &field.name).collect()),
        Kind::Enum { symbols, .. } => ("symbol", symbols.iter().collect()),
        _ => return Ok(BTreeMap::new()),
    };
    let mut positions = BTreeMap::new();
    for (position, name) in names.into_iter().enumerate() {
        if positions.insert(name.clone(), position).is_some() {
            return Err(format!("the {} {} has the {what} {name} twice. Remove one", kind.name(), owner.0));
        }
    }
    Ok(positions)
}

fn with_properties(kind: Kind, named: Option<Box<Named>>, json: &Json) -> Type {
    let is_enum = matches!(kind, Kind::Enum { .. });
    let properties = properties(json, &|key| TYPE_KEYS.contains(&key) || is_enum && key == "default");
    Type { logical: LogicalType::of(&kind, json), kind, named, properties }
}

fn properties(json: &Json, is_reserved: &dyn Fn(&str) -> bool) -> Vec<(String, Json)> {
    let members = json.as_object().unwrap_or_default().iter().filter(|(key, _)| !is_reserved(key));
    members.map(|(key, value)| (key.clone(), defaults::with_java_numbers(value))).collect()
}

fn aliases(json: &Json) -> Result<Vec<String>, String> {
    let Some(aliases) = json.get("aliases") else { return Ok(Vec::new()) };
    let names: Option<Vec<&str>> = aliases.as_array().and_then(|aliases| aliases.iter().map(Json::as_str).collect());
    let mut seen = BTreeSet::new();
    let names = names.ok_or("\"aliases\" must be a list of strings")?;
    Ok(names.into_iter().filter(|name| seen.insert(*name)).map(str::to_owned).collect())
}

fn doc(json: &Json) -> Option<String> {
    json.get("doc").and_then(Json::as_str).map(str::to_owned)
}

fn text_of<'a>(json: &'a Json, key: &str, owner: &str) -> Result<&'a str, String> {
    json.get(key).and_then(Json::as_str).ok_or_else(|| format!("{owner} needs a \"{key}\" that is a string"))
}
