//! Finds the column of each field, and evolves a table's schema where there is none. Columns are added and widened,
//! and never renamed or dropped. A column without an origin is a user's, and only its name matters here.
use std::collections::{BTreeMap, BTreeSet};

use schemas::RecordType;

use crate::schema::{Field, KAFKA_PARENT, Origin, TableSchema, Type, VALUE_PARENT};
use crate::source_field::{KAFKA_NODE_COUNT, Mode, SourceField};

const LEAF_COLUMNS_MAX: usize = 1_000;
/// How many names, and how many Protobuf numbers, an origin keeps.
const KEYS_MAX: usize = 16;
const PROPERTY_BYTES_MAX: usize = 512 << 10;
/// Iceberg reserves the ids above this one.
const FIELD_ID_MAX: i32 = i32::MAX - 200;

pub(crate) struct Mapping {
    /// The id of each node's column. A node has none if a user has dropped its column.
    pub field_ids: Vec<Option<i32>>,
    /// The schema that has these columns, unless the table's has them already.
    pub evolved: Option<TableSchema>,
}

impl TableSchema {
    /// The schema with which a table is created. Read the table's schema from the catalog afterwards.
    pub fn base(mode: Mode) -> TableSchema {
        let mut schema = TableSchema::default().map_kafka(mode).evolved.unwrap_or_default();
        schema.has_property = false;
        schema
    }

    /// Returns the schema to commit before records are written in `mode`, unless this one will do. The result has the
    /// columns of that mode and a [`TableSchema::property`], so a table that was just created needs it once.
    pub fn evolve_to_mode(&self, mode: Mode) -> Option<TableSchema> {
        let mut schema = self.map_kafka(mode).evolved.or_else(|| (!self.has_property).then(|| self.clone()))?;
        schema.has_property = true;
        Some(schema)
    }

    /// Returns the schema to commit before records of this type are written, unless this one will do. The error is
    /// the `kafka_error` of such records.
    pub fn evolve(&self, record_type: &RecordType) -> Result<Option<TableSchema>, String> {
        Ok(self.map_value(record_type)?.evolved)
    }

    pub(crate) fn map_kafka(&self, mode: Mode) -> Mapping {
        self.map(&SourceField::of_kafka(mode), KAFKA_PARENT, KAFKA_NODE_COUNT)
    }

    pub(crate) fn map_value(&self, record_type: &RecordType) -> Result<Mapping, String> {
        let mapping = self.map(&SourceField::of_value(record_type.root()), VALUE_PARENT, record_type.node_count());
        let Some(evolved) = &mapping.evolved else { return Ok(mapping) };
        let count = leaf_count(&evolved.fields);
        let excess = if count > LEAF_COLUMNS_MAX.max(leaf_count(&self.fields)) {
            format!("{count} columns, and the limit is {LEAF_COLUMNS_MAX}")
        } else if evolved.property().is_some_and(|text| text.len() > PROPERTY_BYTES_MAX) {
            format!("more than {PROPERTY_BYTES_MAX} bytes of field names")
        } else if evolved.last_column_id > FIELD_ID_MAX {
            "no field id left".to_owned()
        } else {
            return Ok(mapping);
        };
        Err(format!("With the record's schema the table would have {excess}. Use a smaller schema, or a new table."))
    }

    fn map(&self, sources: &[SourceField<'_>], parent: i32, node_count: usize) -> Mapping {
        let mut schema = self.clone();
        let (origins, last_id) = (&mut schema.origins, &mut schema.last_column_id);
        let mut merger = Merger { origins, last_id, field_ids: vec![None; node_count] };
        merger.merge_fields(sources, &mut schema.fields, parent);
        let field_ids = merger.field_ids;
        let is_changed = schema != *self;
        schema.has_property = true;
        Mapping { field_ids, evolved: is_changed.then_some(schema) }
    }
}

fn leaf_count(fields: &[Field]) -> usize {
    fields.iter().map(|field| leaf_count(&field.children).max(1)).sum()
}

/// Why a field belongs to a column, the best reason first.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum Match {
    Number,
    FirstName,
    LaterName,
    Alias,
}

/// Numbers count only within one message, since the records of a topic can be of unrelated messages.
fn match_of(origin: &Origin, source: &SourceField<'_>) -> Option<Match> {
    if let Some((message, number)) = source.number
        && let Some((_, known)) = origin.numbers.iter().find(|(other, _)| other == message)
    {
        return (known == number).then_some(Match::Number);
    }
    match origin.names.iter().position(|name| name == source.name) {
        Some(0) => Some(Match::FirstName),
        Some(_) => Some(Match::LaterName),
        None => source.aliases.iter().any(|alias| origin.names.contains(alias)).then_some(Match::Alias),
    }
}

struct Merger<'a> {
    origins: &'a mut BTreeMap<i32, Origin>,
    last_id: &'a mut i32,
    field_ids: Vec<Option<i32>>,
}

impl Merger<'_> {
    fn merge_fields(&mut self, sources: &[SourceField<'_>], columns: &mut Vec<Field>, parent: i32) {
        let places: BTreeMap<i32, usize> = columns.iter().enumerate().map(|(at, column)| (column.id, at)).collect();
        // The type of a dropped column is unknown, so a column that fits is preferred to it.
        let mut candidates = BTreeSet::new();
        for (id, origin) in self.origins.iter().filter(|(_, origin)| origin.parent == parent) {
            let column = places.get(id).map(|at| &columns[*at]);
            for (index, source) in sources.iter().enumerate() {
                if let Some(reason) = match_of(origin, source)
                    && column.is_none_or(|column| self.fits(source, column))
                {
                    candidates.insert((reason, column.is_none(), *id, index));
                }
            }
        }
        let (mut matches, mut taken) = (vec![None; sources.len()], BTreeSet::new());
        for (reason, _, id, index) in candidates {
            if matches[index].is_none() && taken.insert(id) {
                matches[index] = Some((id, reason));
            }
        }
        let mut names: BTreeSet<String> = columns.iter().map(|column| column.name.to_lowercase()).collect();
        for (source, matched) in sources.iter().zip(matches) {
            let Some((id, reason)) = matched else {
                let name = free_name(source.name, parent == VALUE_PARENT, &mut names);
                columns.push(self.add(source, name, parent));
                continue;
            };
            self.learn(id, source, reason);
            if let Some(at) = places.get(&id) {
                self.merge(source, &mut columns[*at]);
            }
        }
    }

    /// Returns whether the column can hold the field, if need be after widening.
    fn fits(&self, source: &SourceField<'_>, column: &Field) -> bool {
        let Some(kind) = common_type(&source.kind, &column.kind) else { return false };
        let parts_fit = || source.children.iter().zip(&column.children).all(|(source, part)| self.fits(source, part));
        self.origins.get(&column.id).is_some_and(|origin| origin.is_json == source.is_json)
            && match kind {
                Type::List => parts_fit(),
                // Iceberg does not allow a change to the key of a map.
                Type::Map => {
                    let key = &column.children[0].kind;
                    common_type(&source.children[0].kind, key).as_ref() == Some(key) && parts_fit()
                }
                _ => true,
            }
    }

    fn merge(&mut self, source: &SourceField<'_>, column: &mut Field) {
        self.field_ids[source.node] = Some(column.id);
        column.kind = common_type(&source.kind, &column.kind).expect("the field fits the column");
        if column.kind == Type::Struct {
            self.merge_fields(&source.children, &mut column.children, column.id);
        } else {
            source.children.iter().zip(&mut column.children).for_each(|(source, part)| self.merge(source, part));
        }
    }

    /// Keeps the field's new name or number, which a later schema may have without the alias or the name.
    fn learn(&mut self, id: i32, source: &SourceField<'_>, reason: Match) {
        let Some(origin) = self.origins.get_mut(&id) else { return };
        if reason == Match::Alias && origin.names.len() < KEYS_MAX {
            origin.names.push(source.name.to_owned());
        }
        if reason != Match::Number && origin.numbers.len() < KEYS_MAX {
            origin.numbers.extend(source.number.cloned());
        }
    }

    fn add(&mut self, source: &SourceField<'_>, name: String, parent: i32) -> Field {
        *self.last_id = self.last_id.saturating_add(1);
        let (id, mut children) = (*self.last_id, Vec::new());
        let (names, numbers) = (vec![source.name.to_owned()], source.number.cloned().into_iter().collect());
        self.origins.insert(id, Origin { parent, names, numbers, is_json: source.is_json });
        self.field_ids[source.node] = Some(id);
        self.merge_fields(&source.children, &mut children, id);
        let (is_required, kind) = (source.is_required, source.kind.clone());
        Field { id, name, is_required, kind, children, other: serde_json::Map::new() }
    }
}

/// Returns the narrowest type that holds both, if Iceberg can promote both to it.
fn common_type(a: &Type, b: &Type) -> Option<Type> {
    match (a, b) {
        (Type::Int, Type::Long) | (Type::Long, Type::Int) => Some(Type::Long),
        (Type::Float, Type::Double) | (Type::Double, Type::Float) => Some(Type::Double),
        (&Type::Decimal { precision, scale }, &Type::Decimal { precision: other, scale: other_scale }) => {
            (scale == other_scale).then_some(Type::Decimal { precision: precision.max(other), scale })
        }
        _ => (a == b).then(|| a.clone()),
    }
}

/// Returns a name that is not among the lower-case names in `taken`, and adds it to them. It has no dots, because
/// Iceberg refuses a schema in which `a.b` is both a column and the field of a struct.
fn free_name(wanted: &str, is_top_level: bool, taken: &mut BTreeSet<String>) -> String {
    let stem =
        if wanted.is_empty() { "_".to_owned() } else { wanted.replace(|it: char| it == '.' || it.is_control(), "_") };
    let is_reserved = is_top_level && stem.to_lowercase().starts_with("kafka_");
    let mut names =
        (!is_reserved).then(|| stem.clone()).into_iter().chain((2..).map(|suffix| format!("{stem}_{suffix}")));
    names.find(|name| taken.insert(name.to_lowercase())).expect("there are more suffixes than columns")
}
