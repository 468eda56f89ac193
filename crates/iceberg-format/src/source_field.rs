//! The fields that want a column, with their Iceberg types: those of a record's value, and those that every table has.
use schemas::{ValueKind, ValueType};

use crate::schema::{KAFKA_COLUMNS, Type};

/// A longer `fixed` is binary, because readers reserve its size for each null too.
const FIXED_BYTES_MAX: usize = 256;

// The nodes of Kafka's own fields. The first nine are indexes of `KAFKA_COLUMNS`.
pub(crate) const PARTITION: usize = 0;
pub(crate) const OFFSET: usize = 1;
pub(crate) const LEADER_EPOCH: usize = 2;
pub(crate) const TIMESTAMP: usize = 3;
pub(crate) const KEY: usize = 4;
pub(crate) const HEADERS: usize = 5;
pub(crate) const VALUE: usize = 6;
pub(crate) const SCHEMA_ID: usize = 7;
pub(crate) const ERROR: usize = 8;
pub(crate) const HEADER: usize = 9;
pub(crate) const HEADER_KEY: usize = 10;
pub(crate) const HEADER_VALUE: usize = 11;
pub(crate) const KAFKA_NODE_COUNT: usize = 12;

/// The topic config `ottla.table`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Mode {
    Raw,
    Schema,
}

pub(crate) struct SourceField<'a> {
    /// The number by which events name the field.
    pub node: usize,
    pub name: &'a str,
    pub aliases: &'a [String],
    pub number: Option<&'a (String, u32)>,
    pub kind: Type,
    pub is_json: bool,
    pub is_required: bool,
    pub children: Vec<SourceField<'a>>,
}

impl<'a> SourceField<'a> {
    fn new(node: usize, name: &'a str, kind: Type, children: Vec<SourceField<'a>>) -> SourceField<'a> {
        SourceField { node, name, aliases: &[], number: None, kind, is_json: false, is_required: false, children }
    }

    pub(crate) fn of_kafka(mode: Mode) -> Vec<SourceField<'a>> {
        use Type::{Binary, Int, List, Long, String, Struct, Timestamptz};
        let kinds = [Int, Long, Int, Timestamptz, Binary, List, Binary, Int, String];
        let field = |(node, kind): (usize, Type)| SourceField {
            is_required: matches!(node, PARTITION | OFFSET),
            ..SourceField::new(node, KAFKA_COLUMNS[node], kind, Vec::new())
        };
        let mut fields: Vec<_> = kinds.into_iter().enumerate().map(field).collect();
        let key = SourceField::new(HEADER_KEY, "key", String, Vec::new());
        let value = SourceField::new(HEADER_VALUE, "value", Binary, Vec::new());
        fields[HEADERS].children.push(SourceField::new(HEADER, "element", Struct, vec![key, value]));
        if mode == Mode::Raw {
            fields.truncate(SCHEMA_ID);
        }
        fields
    }

    /// A value that is no record is one field, named `value`.
    pub(crate) fn of_value(root: &'a ValueType) -> Vec<SourceField<'a>> {
        let root = SourceField::of(root, "value");
        if root.kind == Type::Struct { root.children } else { vec![root] }
    }

    fn of(node: &'a ValueType, name: &'a str) -> SourceField<'a> {
        let children = match (node.kind, &node.children[..]) {
            (ValueKind::List, [element]) => vec![SourceField::of(element, "element")],
            (ValueKind::Map, [key, value]) => {
                vec![SourceField { is_required: true, ..SourceField::of(key, "key") }, SourceField::of(value, "value")]
            }
            (_, fields) => fields.iter().map(|field| SourceField::of(field, &field.name)).collect(),
        };
        SourceField {
            aliases: &node.aliases,
            number: node.number.as_ref(),
            is_json: node.kind == ValueKind::Json,
            ..SourceField::new(node.id, name, iceberg_type(node.kind), children)
        }
    }
}

fn iceberg_type(kind: ValueKind) -> Type {
    match kind {
        ValueKind::Boolean => Type::Boolean,
        ValueKind::Fixed(size @ 1..=FIXED_BYTES_MAX) => Type::Fixed(size as u16),
        ValueKind::Bytes | ValueKind::Fixed(_) => Type::Binary,
        ValueKind::Date => Type::Date,
        ValueKind::Decimal { precision, scale } => Type::Decimal { precision, scale },
        ValueKind::Double => Type::Double,
        ValueKind::Float => Type::Float,
        ValueKind::Int => Type::Int,
        ValueKind::Json | ValueKind::String => Type::String,
        ValueKind::List => Type::List,
        ValueKind::Long => Type::Long,
        ValueKind::Map => Type::Map,
        ValueKind::Struct | ValueKind::Union => Type::Struct,
        ValueKind::Time => Type::Time,
        ValueKind::Timestamp { is_utc: false } => Type::Timestamp,
        ValueKind::Timestamp { is_utc: true } => Type::Timestamptz,
    }
}
