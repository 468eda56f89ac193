//! The record batches in a message. They are either opaque bytes in memory, or just a length if the caller sends them
//! to the socket itself, for example from a file.

use std::ops::Range;

use bytes::Bytes;

/// The value of a `records` field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Records {
    InMemory(Bytes),
    /// Only the length of the records. The caller sends their bytes itself; see [`Segments`].
    External(usize),
}

/// An encoded frame with a hole for each [`Records::External`] field, in field order.
#[derive(Debug, PartialEq, Eq)]
pub struct Segments {
    pub(crate) bytes: Vec<u8>,
    pub(crate) holes: Vec<Hole>,
}

/// A gap in an encoded frame: `length` bytes of records must be sent before the byte at index `at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hole {
    pub at: usize,
    pub length: usize,
}

/// One part of a frame to be sent: either encoded bytes, or a placeholder for external records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Segment<B> {
    Bytes(B),
    /// A placeholder for the next [`Records::External`] field, whose bytes the caller sends.
    Records {
        length: usize,
    },
}

impl Records {
    pub(crate) fn copy_of(bytes: &[u8]) -> Self {
        Self::InMemory(Bytes::copy_from_slice(bytes))
    }

    pub fn len(&self) -> usize {
        match self {
            Self::InMemory(bytes) => bytes.len(),
            Self::External(length) => *length,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl Default for Records {
    fn default() -> Self {
        Self::InMemory(Bytes::new())
    }
}

impl<B: Into<Bytes>> From<B> for Records {
    fn from(bytes: B) -> Self {
        Self::InMemory(bytes.into())
    }
}

impl Segments {
    /// The length of the whole frame, including the length prefix and the external records.
    pub fn len(&self) -> usize {
        self.bytes.len() + self.holes.iter().map(|hole| hole.length).sum::<usize>()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The encoded frame without the external records. [`Segments::iter`] shows where those belong.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn iter(&self) -> impl Iterator<Item = Segment<&[u8]>> {
        pieces(self.holes.iter().copied(), self.bytes.len()).map(|piece| match piece {
            Segment::Bytes(range) => Segment::Bytes(&self.bytes[range]),
            Segment::Records { length } => Segment::Records { length },
        })
    }

    /// Like [`Segments::iter`], but yields owned `Bytes` that share one allocation. Nothing is copied.
    pub fn into_segments(self) -> impl Iterator<Item = Segment<Bytes>> {
        let bytes = Bytes::from(self.bytes);
        pieces(self.holes.into_iter(), bytes.len()).map(move |piece| match piece {
            Segment::Bytes(range) => Segment::Bytes(bytes.slice(range)),
            Segment::Records { length } => Segment::Records { length },
        })
    }
}

/// Yields the non-empty byte ranges between the holes of a `length`-byte buffer, interleaved with the holes.
fn pieces(holes: impl Iterator<Item = Hole>, length: usize) -> impl Iterator<Item = Segment<Range<usize>>> {
    let mut start = 0;
    holes.map(Some).chain(std::iter::once(None)).flat_map(move |hole| {
        let end = hole.map_or(length, |hole| hole.at);
        let range = std::mem::replace(&mut start, end)..end;
        let bytes = (!range.is_empty()).then_some(Segment::Bytes(range));
        bytes.into_iter().chain(hole.map(|hole| Segment::Records { length: hole.length }))
    })
}
