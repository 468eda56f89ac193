//! Decides which unions need tags in plain JSON. A union is its bare value unless two of its branches can look the
//! same, as `string` and `bytes` or two records with the same field names do. Without a tag such a value would be
//! encoded again as the wrong branch.
use std::collections::{BTreeMap, BTreeSet};

use super::logical_type::LogicalType;
use super::{Kind, Type};

#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum PlainTags {
    Never,
    /// NaN and the infinities are strings, and another branch has strings too.
    ForNonFinite,
    /// Only null is bare.
    Always,
}

/// What a value can look like in JSON.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum Shape {
    Integer,
    Fraction,
    Text,
    Map,
    /// Records have the same number if they have the same field names.
    Record(usize),
}

pub(super) fn choose_plain_tags(types: &mut [Type]) {
    let mut numbers = BTreeMap::new();
    let mut record_numbers = Vec::with_capacity(types.len());
    for (id, it) in types.iter().enumerate() {
        let record = it.named.as_ref().filter(|_| matches!(it.kind, Kind::Record(_)));
        let field_names = record.map(|record| record.positions.keys().collect::<Vec<_>>());
        record_numbers.push(field_names.map_or(id, |names| *numbers.entry(names).or_insert(id)));
    }
    for id in 0..types.len() {
        let Kind::Union(union) = &types[id].kind else { continue };
        let tags = plain_tags(types, &union.branches, &record_numbers);
        if let Kind::Union(union) = &mut types[id].kind {
            union.plain_tags = tags;
        }
    }
}

fn plain_tags(types: &[Type], branches: &[usize], record_numbers: &[usize]) -> PlainTags {
    let mut seen = BTreeSet::new();
    let (mut has_decimal, mut has_record, mut resembles_tag) = (false, false, false);
    for id in branches {
        let branch = &types[*id];
        let shapes: &[Shape] = match (&branch.kind, branch.logical) {
            (_, Some(LogicalType::Decimal(_))) => &[Shape::Integer, Shape::Fraction],
            (_, Some(LogicalType::Temporal(_))) => &[Shape::Integer, Shape::Text],
            (Kind::Int | Kind::Long, _) => &[Shape::Integer],
            (Kind::Float | Kind::Double, _) => &[Shape::Fraction],
            (Kind::Bytes | Kind::String | Kind::Enum { .. } | Kind::Fixed(_), _) => &[Shape::Text],
            (Kind::Map(_), _) => &[Shape::Map],
            (Kind::Record(_), _) => &[Shape::Record(record_numbers[*id])],
            (Kind::Null | Kind::Boolean | Kind::Array(_) | Kind::Union(_), _) => &[],
        };
        if !shapes.iter().all(|shape| seen.insert(*shape)) {
            return PlainTags::Always;
        }
        has_decimal |= matches!(branch.logical, Some(LogicalType::Decimal(_)));
        if let Kind::Record(_) = branch.kind {
            has_record = true;
            resembles_tag |= ["bytes", "double", "float"].iter().any(|name| branch.position(name).is_some());
        }
    }
    let has_map = seen.contains(&Shape::Map);
    let tags_non_finite = !has_decimal && seen.contains(&Shape::Fraction) && seen.contains(&Shape::Text);
    // A decimal that exceeds its precision is an object with one key, as a tagged NaN is.
    if has_map && has_record || (has_map || resembles_tag) && (has_decimal || tags_non_finite) {
        PlainTags::Always
    } else if tags_non_finite {
        PlainTags::ForNonFinite
    } else {
        PlainTags::Never
    }
}
