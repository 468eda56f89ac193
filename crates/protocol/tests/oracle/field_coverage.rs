//! Tracks which field shapes the codec tests have covered: nullable fields null and not, arrays and strings empty and
//! filled, and tagged fields set and not. The required shapes are generated from the schema.

use std::collections::HashSet;
use std::ops::RangeInclusive;

use bytes::Bytes;
use protocol::{Message, MessageKind, Records, TaggedField, Uuid};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Shape {
    Empty,
    Filled,
    /// The length is too large for a one-byte varint.
    Long,
    Null,
    TagDefault,
    TagSet,
    UnknownTags,
}

/// The name of a field (or of a struct, for unknown tags), paired with a shape that its value can have.
pub type FieldShape = (&'static str, Shape);

pub struct Expected {
    pub shape: FieldShape,
    pub versions: RangeInclusive<i16>,
}

#[derive(Default)]
pub struct ShapeCoverage(HashSet<FieldShape>);

impl ShapeCoverage {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the field shapes that this version allows and that no test message has had yet.
    pub fn missing(&self, kind: MessageKind, version: i16) -> Vec<FieldShape> {
        let expected = expected(kind).iter().filter(|expected| expected.versions.contains(&version));
        expected.map(|expected| expected.shape).filter(|shape| !self.0.contains(shape)).collect()
    }

    fn see(&mut self, field: &'static str, shape: Shape) {
        self.0.insert((field, shape));
    }

    fn length(&mut self, field: &'static str, length: usize) {
        self.see(field, if length == 0 { Shape::Empty } else { Shape::Filled });
        if length >= 128 {
            self.see(field, Shape::Long);
        }
    }

    fn tag(&mut self, field: &'static str, is_set: bool) {
        self.see(field, if is_set { Shape::TagSet } else { Shape::TagDefault });
    }

    fn unknown_tags(&mut self, part: &'static str, tags: &[TaggedField]) {
        if !tags.is_empty() {
            self.see(part, Shape::UnknownTags);
        }
    }
}

fn walk_through<M: Message + Walk>(version: i16, bytes: &[u8], seen: &mut ShapeCoverage) {
    M::decode(version, bytes).unwrap_or_else(|error| panic!("{} v{version}: {error}", M::NAME)).walk(seen);
}

/// Records the shapes of a struct's fields. The default implementation, for types without fields, does nothing.
trait Walk {
    fn walk(&self, _seen: &mut ShapeCoverage) {}
}

trait HasShape {
    fn shape(&self, field: &'static str, seen: &mut ShapeCoverage);
}

impl<T: Walk> HasShape for T {
    fn shape(&self, _field: &'static str, seen: &mut ShapeCoverage) {
        self.walk(seen);
    }
}

macro_rules! without_fields {
    ($($type:ty)*) => { $( impl Walk for $type {} )* };
}

without_fields! { bool i8 i16 u16 i32 u32 i64 f64 Uuid }

impl<T: HasShape> HasShape for Option<T> {
    fn shape(&self, field: &'static str, seen: &mut ShapeCoverage) {
        match self {
            Some(value) => value.shape(field, seen),
            None => seen.see(field, Shape::Null),
        }
    }
}

impl<T: HasShape> HasShape for Vec<T> {
    fn shape(&self, field: &'static str, seen: &mut ShapeCoverage) {
        seen.length(field, self.len());
        self.iter().for_each(|element| element.shape("", seen));
    }
}

macro_rules! with_length {
    ($($type:ty)*) => { $(
        impl HasShape for $type {
            fn shape(&self, field: &'static str, seen: &mut ShapeCoverage) {
                seen.length(field, self.len());
            }
        }
    )* };
}

with_length! { String Bytes Records }

include!(concat!(env!("OUT_DIR"), "/oracle_shapes.rs"));
