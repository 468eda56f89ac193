//! Decides whether one schema reads what another writes, with the verdicts, rules and paths of Java's
//! `SchemaCompatibility`. As there, each pair of types is compared once, so a pair that is met again repeats its first
//! findings and their paths. Java starts a path anew inside a reader's union, and may repeat such a path. Here each
//! path starts at the root.
use rustc_hash::FxHashMap;

use super::record_error::shortened;
use super::{AvroSchema, Field, Kind, Name, Named, Type, TypeId};
use crate::{COMPARISON_STEPS_MAX, DEPTH_MAX, Incompatibility};

/// How deeply pairs may be nested. A level of a schema takes up to three: two unions, a union and a branch, two
/// branches.
const PAIRS_DEPTH_MAX: usize = 4 * DEPTH_MAX;
/// How many findings are reported. Named types that are used repeatedly can multiply them without end.
const FINDINGS_MAX: usize = 100;
/// In a union with more branches, a branch of another name is passed over. Java compares its fields all the same, which
/// takes too many steps for a union of hundreds of records.
const EXHAUSTIVE_BRANCHES_MAX: usize = 16;

impl AvroSchema {
    pub(crate) fn check_reads(&self, writer: &AvroSchema) -> Vec<Incompatibility> {
        let mut comparison = Comparison { reader: &self.types, writer: &writer.types, ..Comparison::default() };
        match comparison.pair("", self.root, writer.root) {
            Ok(found) => found.into_iter().map(|index| comparison.findings[index].clone()).collect(),
            Err(reason) => vec![*reason],
        }
    }
}

/// Indexes into [`Comparison::findings`], or the reason why the whole comparison ends.
type Found = Result<Vec<usize>, Box<Incompatibility>>;

#[derive(Default)]
struct Comparison<'a> {
    reader: &'a [Type],
    writer: &'a [Type],
    /// A pair that is still being compared has no findings here, which ends a recursion.
    compared: FxHashMap<(TypeId, TypeId), Vec<usize>>,
    findings: Vec<Incompatibility>,
    path: String,
    /// The innermost of the reader's fields that is being compared.
    field: Option<&'a str>,
    depth: usize,
    steps: usize,
}

impl<'a> Comparison<'a> {
    /// `step` is appended to the path while the two types are compared.
    fn pair(&mut self, step: &str, reader: TypeId, writer: TypeId) -> Found {
        self.spend(1)?;
        if let Some(found) = self.compared.get(&(reader, writer)) {
            self.steps += found.len();
            return Ok(found.clone());
        }
        if self.depth == PAIRS_DEPTH_MAX {
            return Err(Box::new(Incompatibility::too_complex()));
        }
        self.compared.insert((reader, writer), Vec::new());
        let path_length = self.path.len();
        self.path.push_str(step);
        self.depth += 1;
        let mut found = self.compare(reader, writer)?;
        self.depth -= 1;
        self.path.truncate(path_length);
        found.truncate(FINDINGS_MAX);
        self.steps += found.len();
        self.compared.insert((reader, writer), found.clone());
        Ok(found)
    }

    fn compare(&mut self, reader_id: TypeId, writer_id: TypeId) -> Found {
        let (reader, writer) = (&self.reader[reader_id], &self.writer[writer_id]);
        let mut found = Vec::new();
        match (&reader.kind, &writer.kind) {
            (Kind::Union(_), Kind::Union(union)) => {
                for (index, branch) in union.branches.iter().enumerate() {
                    if !self.pair("", reader_id, *branch)?.is_empty() {
                        found.push(self.missing_branch(&format!("/{index}"), reader, *branch));
                    }
                }
            }
            (_, Kind::Union(union)) => {
                for (index, branch) in union.branches.iter().enumerate() {
                    found.extend(self.pair(&format!("/{index}"), reader_id, *branch)?);
                }
            }
            (Kind::Union(union), _) => {
                for branch in &union.branches {
                    self.spend(1)?;
                    let is_hopeless = union.branches.len() > EXHAUSTIVE_BRANCHES_MAX
                        && !self.names_match(&self.reader[*branch], writer);
                    if !is_hopeless && self.pair("", *branch, writer_id)?.is_empty() {
                        return Ok(found);
                    }
                }
                found.push(self.missing_branch("", reader, writer_id));
            }
            (Kind::Array(reader), Kind::Array(writer)) => return self.pair("/items", *reader, *writer),
            (Kind::Map(reader), Kind::Map(writer)) => return self.pair("/values", *reader, *writer),
            (Kind::Record(fields), Kind::Record(written)) => {
                found.extend(self.name_mismatch(reader, writer));
                let outer_field = self.field;
                for (index, field) in fields.iter().enumerate() {
                    self.field = Some(&field.name);
                    found.extend(self.field(index, field, writer_id, written)?);
                }
                self.field = outer_field;
            }
            _ => return Ok(self.compare_leaves(reader, writer)),
        }
        Ok(found)
    }

    fn field(&mut self, index: usize, field: &Field, writer_id: TypeId, written: &[Field]) -> Found {
        self.spend(1 + field.aliases.len())?;
        let writer = &self.writer[writer_id];
        let mut positions = [&field.name].into_iter().chain(&field.aliases).filter_map(|name| writer.position(name));
        let type_step = format!("/fields/{index}/type");
        match (positions.next(), positions.next()) {
            (Some(position), None) => self.pair(&type_step, field.type_id, written[position].type_id),
            (None, _) if field.default.is_some() => Ok(Vec::new()),
            (None, _) => Ok(vec![self.missing_default(index, field)]),
            // Java throws an exception here, which a registry reports as an incompatibility.
            (Some(_), Some(_)) => {
                let fault =
                    "matches more than once in the writer's record, by its name and its aliases. Remove an alias";
                let finding = self.report("AMBIGUOUS_FIELD_ALIAS", &format!("/fields/{index}"), fault);
                Err(Box::new(self.findings[finding].clone()))
            }
        }
    }

    fn compare_leaves(&mut self, reader: &Type, writer: &Type) -> Vec<usize> {
        let mut found = Vec::new();
        match (&reader.kind, &writer.kind) {
            (Kind::Fixed(size), Kind::Fixed(written)) => {
                found.extend(self.name_mismatch(reader, writer));
                if size != written {
                    let fault = format!("has a fixed of {size} bytes, and the writer's has {written}. Keep the size");
                    found.push(self.report("FIXED_SIZE_MISMATCH", "/size", &fault));
                }
            }
            (Kind::Enum { default, .. }, Kind::Enum { symbols, .. }) => {
                found.extend(self.name_mismatch(reader, writer));
                self.steps += symbols.len();
                let missing: Vec<&str> =
                    symbols.iter().map(String::as_str).filter(|symbol| reader.position(symbol).is_none()).collect();
                if !missing.is_empty() && default.as_ref().and_then(|symbol| reader.position(symbol)).is_none() {
                    let (name, missing) = (reader.description(), shortened(&missing.join(", ")));
                    let fault = format!(
                        "has the {name}, which lacks the writer's symbols {missing}. Add them, or give the enum a default"
                    );
                    found.push(self.report("MISSING_ENUM_SYMBOLS", "/symbols", &fault));
                }
            }
            (Kind::Long, Kind::Int) | (Kind::Float, Kind::Int | Kind::Long) => {}
            (Kind::Double, Kind::Int | Kind::Long | Kind::Float) => {}
            (Kind::Bytes, Kind::String) | (Kind::String, Kind::Bytes) => {}
            (reader, writer) if reader.name() == writer.name() => {}
            _ => {
                let (reader, writer) = (reader.description(), writer.description());
                let fault = format!(
                    "has the type {reader}, which cannot read the writer's {writer}. Keep the type, or use a union of both"
                );
                found.push(self.report("TYPE_MISMATCH", "", &fault));
            }
        }
        found
    }

    fn names_match(&mut self, reader: &Type, writer: &Type) -> bool {
        let (Some(Named { name, aliases, .. }), Some(writer)) = (reader.named.as_deref(), &writer.named) else {
            return true;
        };
        self.steps += aliases.len();
        // Java never matches an alias without a namespace if the type has one.
        let is_usable = |alias: &Name| !alias.namespace().is_empty() || name.namespace().is_empty();
        name.short() == writer.name.short() || aliases.iter().any(|alias| *alias == writer.name && is_usable(alias))
    }

    fn name_mismatch(&mut self, reader: &Type, writer: &Type) -> Option<usize> {
        (!self.names_match(reader, writer)).then(|| {
            let (reader, writer) = (reader.description(), writer.full_name());
            let fault = format!(
                "has the {reader}, and the writer's is named {writer}. Keep the name, or add the writer's as an alias"
            );
            self.report("NAME_MISMATCH", "/name", &fault)
        })
    }

    fn missing_default(&mut self, index: usize, field: &Field) -> usize {
        let fault = "is not in the writer's schema, and has no default. Give the field a default";
        // Java names another rule if the field's enum has a default, which does not stand in for the field's.
        match self.reader[field.type_id].kind {
            Kind::Enum { default: Some(_), .. } => {
                self.report("TYPE_MISMATCH", &format!("/fields/{index}/type"), fault)
            }
            _ => self.report("READER_FIELD_MISSING_DEFAULT_VALUE", &format!("/fields/{index}"), fault),
        }
    }

    /// Also says why the branch that has the same name, if there is one, cannot read the writer's type.
    fn missing_branch(&mut self, step: &str, reader: &Type, writer_id: TypeId) -> usize {
        let writer = &self.writer[writer_id];
        let branches = if let Kind::Union(union) = &reader.kind { &union.branches[..] } else { &[] };
        self.steps += branches.len();
        let namesake = branches.iter().find(|id| self.reader[**id].full_name() == writer.full_name());
        let cause = namesake.and_then(|id| self.compared.get(&(*id, writer_id))?.first());
        let remedy =
            cause.map_or("Add it to the union", |cause| self.findings[*cause].description.trim_end_matches('.'));
        let fault = format!("has a union with no branch that reads the writer's {}. {remedy}", writer.description());
        self.report("MISSING_UNION_BRANCH", step, &fault)
    }

    /// `fault` continues a sentence that begins with the reader's field.
    fn report(&mut self, rule: &'static str, step: &str, fault: &str) -> usize {
        let path =
            if self.path.is_empty() && step.is_empty() { "/".to_owned() } else { format!("{}{step}", self.path) };
        let description = match self.field {
            Some(field) => format!("The reader's field {field} {fault}."),
            None => format!("The reader's schema {fault}."),
        };
        self.steps += (path.len() + description.len()) / 32;
        self.findings.push(Incompatibility { rule, path, description });
        self.findings.len() - 1
    }

    fn spend(&mut self, steps: usize) -> Result<(), Box<Incompatibility>> {
        self.steps += steps;
        if self.steps > COMPARISON_STEPS_MAX { Err(Box::new(Incompatibility::too_complex())) } else { Ok(()) }
    }
}
