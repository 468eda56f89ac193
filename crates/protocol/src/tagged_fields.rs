//! Tagged fields (KIP-482): optional fields at the end of a struct, each with a size so that readers can skip it.

use bytes::Bytes;

use crate::Reader;

/// A tagged field that the schema does not know, kept so that it survives decoding and encoding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaggedField {
    pub tag: u32,
    pub value: Bytes,
}

/// The tagged fields of a struct that the schema does not define, borrowed from the frame.
#[derive(Clone, Copy, Debug, Default)]
pub struct UnknownTags<'a> {
    // The struct's whole tagged field section, including known fields, or empty if it has no unknown tag.
    section: &'a [u8],
    count: u32,
}

/// The progress of a [`Reader`] through the tagged fields of one struct.
#[derive(Debug, Default)]
pub struct TagSection<'a> {
    section: &'a [u8],
    count: usize,
    left: usize,
    rest_after_value: usize,
    inside_value: bool,
    unknown: bool,
}

impl UnknownTags<'_> {
    /// Copies out the tagged fields whose tag is not in `known`.
    pub fn to_fields(self, known: &[u32]) -> Vec<TaggedField> {
        let mut reader = Reader::new(self.section, 0, true);
        let mut fields = Vec::new();
        for _ in 0..self.count {
            let tag = reader.unsigned_varint();
            let size = reader.unsigned_varint() as usize;
            let value = reader.slice(size);
            if !known.contains(&tag) {
                fields.push(TaggedField { tag, value: Bytes::copy_from_slice(value) });
            }
        }
        fields
    }

    pub fn contains(self, tag: u32) -> bool {
        let mut reader = Reader::new(self.section, 0, true);
        (0..self.count).any(|_| {
            let (found, size) = (reader.unsigned_varint(), reader.unsigned_varint());
            reader.slice(size as usize);
            found == tag
        })
    }

    pub fn is_empty(self) -> bool {
        self.section.is_empty()
    }

    pub(crate) fn count(self) -> usize {
        self.count as usize
    }
}

impl<'a> TagSection<'a> {
    pub(crate) fn new(section: &'a [u8], count: usize) -> Self {
        Self { section, count, left: count, ..Self::default() }
    }

    pub(crate) fn advance(&mut self) -> bool {
        let more = self.left > 0;
        self.left = self.left.saturating_sub(1);
        more
    }

    pub(crate) fn enter_value(&mut self, rest_after_value: usize) {
        self.rest_after_value = rest_after_value;
        self.inside_value = true;
    }

    pub(crate) fn is_inside_value(&self) -> bool {
        self.inside_value
    }

    pub(crate) fn rest_after_value(&self) -> usize {
        self.rest_after_value
    }

    pub(crate) fn saw_unknown(&mut self) {
        self.unknown = true;
    }

    pub fn unknown(&self) -> UnknownTags<'a> {
        if !self.unknown {
            return UnknownTags::default();
        }
        UnknownTags { section: self.section, count: self.count as u32 }
    }
}
