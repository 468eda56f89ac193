//! Splits rows into the values and levels of Parquet's leaf columns, as the Dremel paper describes. A row is a series
//! of events for the columns that it has, and the columns that it lacks become null.
use std::ops::Range;
use std::sync::Arc;

use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::ParquetError;
use parquet::schema::types::{Type as ParquetType, TypePtr};
use schemas::Event;

use crate::pages::Leaf;
use crate::schema::{Field, KAFKA_COLUMNS, KAFKA_PARENT, TableSchema, Type};
use crate::source_field::{OFFSET, PARTITION};

/// Columns that are nested more deeply are a user's. The limit keeps each level within a byte.
const DEPTH_MAX: usize = 32;

pub(crate) struct Rows {
    /// Each column comes after its children, so the last one is the row itself.
    columns: Vec<Column>,
    pub leaves: Vec<Leaf>,
    /// The memory of the values and levels in `leaves`.
    pub size_bytes: usize,
    /// `size_bytes`, and the number of levels and of value bytes of each leaf, when the current row began.
    row_start: (usize, Vec<(usize, usize)>),
    /// The repetition level of the next value.
    repetition: u8,
    /// A buffer for the keys of one map.
    keys: Vec<Range<usize>>,
}

#[derive(Default)]
struct Column {
    field_id: i32,
    shape: Shape,
    children: Vec<usize>,
    leaves: Range<usize>,
    /// The definition level at which the column is present. A list or map is empty at this level.
    definition: u8,
    /// The repetition level of the second and later items of a list or map.
    repetition: u8,
    /// Whether the column has had its value in the enclosing struct or item.
    is_set: bool,
    // These describe the open list or map.
    item_count: usize,
    outer_repetition: u8,
    keys_start: usize,
}

#[derive(Clone, Copy, Default, Eq, PartialEq)]
enum Shape {
    Leaf,
    List,
    Map,
    #[default]
    Struct,
}

impl Rows {
    /// Also returns the Parquet schema. It has only the columns that we fill, since readers take the others as null.
    pub(crate) fn new(schema: &TableSchema) -> Result<(Rows, TypePtr), String> {
        let mut fields = schema.fields.clone();
        retain_ours(schema, &mut fields, false, 0)?;
        let (columns, leaves, row_start, keys) = Default::default();
        let mut rows = Rows { columns, leaves, size_bytes: 0, row_start, repetition: 0, keys };
        let cannot = |error: ParquetError| format!("The table's columns cannot be written as Parquet: {error}.");
        let (children, types) = rows.add_all(&fields, 0, 0).map_err(cannot)?;
        if children.is_empty() {
            return Err("All columns that the topic fills were dropped. Use another table name.".to_owned());
        }
        rows.columns.push(Column { children, ..Column::default() });
        Ok((rows, Arc::new(ParquetType::group_type_builder("table").with_fields(types).build().map_err(cannot)?)))
    }

    fn add_all(
        &mut self,
        fields: &[Field],
        definition: u8,
        repetition: u8,
    ) -> Result<(Vec<usize>, Vec<TypePtr>), ParquetError> {
        let (mut indexes, mut types) = (Vec::new(), Vec::new());
        for field in fields {
            types.push(Arc::new(self.add(field, definition + u8::from(!field.is_required), repetition)?));
            indexes.push(self.columns.len() - 1);
        }
        Ok((indexes, types))
    }

    fn add(&mut self, field: &Field, definition: u8, repetition: u8) -> Result<ParquetType, ParquetError> {
        let presence = if field.is_required { Repetition::REQUIRED } else { Repetition::OPTIONAL };
        let (shape, repeated) = match field.kind {
            Type::List => (Shape::List, Some(("list", LogicalType::List))),
            Type::Map => (Shape::Map, Some(("key_value", LogicalType::Map))),
            Type::Struct => (Shape::Struct, None),
            _ => (Shape::Leaf, None),
        };
        let (first_leaf, step) = (self.leaves.len(), u8::from(repeated.is_some()));
        let (children, types) = self.add_all(&field.children, definition + step, repetition + step)?;
        let group = ParquetType::group_type_builder(&field.name).with_repetition(presence).with_id(Some(field.id));
        let parquet_type = match repeated {
            Some((name, logical)) => {
                let items = ParquetType::group_type_builder(name).with_repetition(Repetition::REPEATED);
                let items = Arc::new(items.with_fields(types).build()?);
                group.with_logical_type(Some(logical)).with_fields(vec![items]).build()?
            }
            None if shape == Shape::Struct => group.with_fields(types).build()?,
            None => {
                let primitive = primitive(field, presence)?;
                self.leaves.push(Leaf::new(&primitive, definition, repetition));
                primitive
            }
        };
        let (field_id, leaves, repetition) = (field.id, first_leaf..self.leaves.len(), repetition + step);
        self.columns.push(Column { field_id, shape, children, leaves, definition, repetition, ..Column::default() });
        Ok(parquet_type)
    }

    /// Converts field ids to the indexes that [`Rows::write`] takes.
    pub(crate) fn columns_of(&self, field_ids: &[Option<i32>]) -> Vec<Option<usize>> {
        let fields = &self.columns[..self.columns.len() - 1];
        field_ids.iter().map(|id| fields.iter().position(|column| Some(column.field_id) == *id)).collect()
    }

    pub(crate) fn begin_row(&mut self) {
        self.row_start.0 = self.size_bytes;
        self.row_start.1.clear();
        self.row_start.1.extend(self.leaves.iter().map(|leaf| (leaf.definitions.len(), leaf.values.len())));
    }

    /// Removes all that was written since the row began.
    pub(crate) fn clear_row(&mut self) {
        (self.size_bytes, self.repetition) = (self.row_start.0, 0);
        for (leaf, (levels, value_bytes)) in self.leaves.iter_mut().zip(&self.row_start.1) {
            leaf.truncate(*levels, *value_bytes);
        }
        self.columns.iter_mut().for_each(|column| column.is_set = false);
    }

    pub(crate) fn end_row(&mut self) {
        self.end_fields(self.columns.len() - 1, 0);
    }

    pub(crate) fn write(&mut self, index: usize, event: Event<'_>) -> Result<(), &'static str> {
        let column = &mut self.columns[index];
        let definition = column.definition;
        match event {
            Event::Undeclared => {}
            Event::Item => {
                column.item_count += 1;
                if column.item_count > 1 {
                    self.end_fields(index, definition + 1);
                    self.repetition = self.columns[index].repetition;
                }
            }
            Event::End if column.shape == Shape::Struct => self.end_fields(index, definition),
            Event::End if column.item_count == 0 => self.write_nulls(index, definition),
            Event::End => {
                let (outer_repetition, has_keys) = (column.outer_repetition, column.shape == Shape::Map);
                self.end_fields(index, definition + 1);
                self.repetition = outer_repetition;
                if has_keys && self.has_a_key_twice(index) {
                    return Err("has a key twice");
                }
            }
            _ if column.is_set => return Err("occurs twice"),
            // The enclosing column writes the nulls at its end.
            Event::Null => {}
            Event::Begin => {
                (column.is_set, column.item_count, column.outer_repetition) = (true, 0, self.repetition);
                column.keys_start = self.leaves[column.leaves.start].values.len();
            }
            value => {
                column.is_set = true;
                self.size_bytes += self.leaves[column.leaves.start].push(self.repetition, value);
            }
        }
        Ok(())
    }

    /// Ends a struct or an item, which is present at the level `definition`.
    fn end_fields(&mut self, index: usize, definition: u8) {
        for at in 0..self.columns[index].children.len() {
            let child = self.columns[index].children[at];
            if !std::mem::take(&mut self.columns[child].is_set) {
                self.write_nulls(child, definition);
            }
        }
    }

    fn write_nulls(&mut self, index: usize, definition: u8) {
        for leaf in &mut self.leaves[self.columns[index].leaves.clone()] {
            self.size_bytes += leaf.push_levels(self.repetition, definition);
        }
    }

    /// DuckDB fails a whole query on a map that has a key twice.
    fn has_a_key_twice(&mut self, index: usize) -> bool {
        let map = &self.columns[index];
        let (leaf, mut at) = (&self.leaves[map.leaves.start], map.keys_start);
        self.keys.clear();
        while let Some(key) = leaf.value_at(at) {
            at = key.end;
            self.keys.push(key);
        }
        self.keys.sort_unstable_by_key(|key| &leaf.values[key.clone()]);
        self.keys.windows(2).any(|pair| leaf.values[pair[0].clone()] == leaf.values[pair[1].clone()])
    }
}

/// Removes the columns that we do not fill, and those that are then empty. It fails if rows could lack a required one.
fn retain_ours(schema: &TableSchema, fields: &mut Vec<Field>, is_map: bool, depth: usize) -> Result<(), String> {
    for (index, mut field) in std::mem::take(fields).into_iter().enumerate() {
        let origin = schema.origins.get(&field.id);
        let kafka_name = origin.filter(|origin| origin.parent == KAFKA_PARENT).and_then(|origin| origin.names.first());
        let is_always_set = (is_map && index == 0)
            || kafka_name.is_some_and(|name| name == KAFKA_COLUMNS[PARTITION] || name == KAFKA_COLUMNS[OFFSET]);
        if field.is_required && !is_always_set {
            let name = &field.name;
            return Err(format!("The column {name} is required, but records may lack it. Make it optional."));
        }
        if origin.is_none() || depth == DEPTH_MAX {
            continue;
        }
        retain_ours(schema, &mut field.children, field.kind == Type::Map, depth + 1)?;
        let is_complete = match field.kind {
            Type::Other(_) => false,
            Type::Map => field.children.len() == 2,
            Type::List | Type::Struct => !field.children.is_empty(),
            _ => true,
        };
        fields.extend(is_complete.then_some(field));
    }
    Ok(())
}

/// The types are those of the appendix on Parquet in Iceberg's specification.
fn primitive(field: &Field, presence: Repetition) -> Result<ParquetType, ParquetError> {
    let of = |physical| ParquetType::primitive_type_builder(&field.name, physical);
    let builder = match field.kind {
        Type::Boolean => of(Physical::BOOLEAN),
        Type::Date => of(Physical::INT32).with_logical_type(Some(LogicalType::Date)),
        Type::Decimal { precision, scale } => {
            let stored = match precision {
                ..=9 => of(Physical::INT32),
                10..=18 => of(Physical::INT64),
                _ => {
                    let bits = 129 - (10_u128.pow(precision.into()) - 1).leading_zeros();
                    of(Physical::FIXED_LEN_BYTE_ARRAY).with_length(bits.div_ceil(8) as i32)
                }
            };
            let logical = LogicalType::decimal(scale.into(), precision.into());
            stored.with_logical_type(Some(logical)).with_precision(precision.into()).with_scale(scale.into())
        }
        Type::Double => of(Physical::DOUBLE),
        Type::Fixed(size) => of(Physical::FIXED_LEN_BYTE_ARRAY).with_length(size.into()),
        Type::Float => of(Physical::FLOAT),
        Type::Int => of(Physical::INT32),
        Type::Long => of(Physical::INT64),
        Type::String => of(Physical::BYTE_ARRAY).with_logical_type(Some(LogicalType::String)),
        Type::Time => of(Physical::INT64).with_logical_type(Some(LogicalType::time(false, TimeUnit::MICROS))),
        Type::Timestamp | Type::Timestamptz => {
            let logical = LogicalType::timestamp(field.kind == Type::Timestamptz, TimeUnit::MICROS);
            of(Physical::INT64).with_logical_type(Some(logical))
        }
        _ => of(Physical::BYTE_ARRAY),
    };
    builder.with_repetition(presence).with_id(Some(field.id)).build()
}
