//! The parts of which a salvaged log is put together, and the marks of the objects that are written for them.
use std::ops::Range;

use record::Offset;

use crate::format::{Entry, ObjectId};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Piece {
    /// These offsets of an object are written again as an object of their own.
    Copy(Entry, Range<Offset>),
    /// No object has these offsets, and nobody has given them up. They get a faulty entry.
    Faulty(Range<Offset>),
    /// No object has these offsets. They get empty batches, so that consumers go on.
    Filler(Range<Offset>),
    Whole(Entry),
}

/// The upper half of the random number in an object's id, or of a head's write id.
#[derive(Clone, Copy)]
pub(crate) enum Mark {
    /// The object of a backup follows another one of the same upload.
    Continuation = 0x0c07_71ed,
    /// The object has no records, and gives way to one that has.
    Filler = 0x0f11_1ed0,
    /// No leader has written this, so it does not show where a log has ended.
    Salvaged = 0x05a1_7a6e,
}

impl Piece {
    pub fn offsets(&self) -> Range<Offset> {
        match self {
            Self::Copy(_, offsets) | Self::Faulty(offsets) | Self::Filler(offsets) => offsets.clone(),
            Self::Whole(entry) => entry.start()..entry.end,
        }
    }

    /// The object in the bucket that has this piece.
    pub fn object(&self) -> Option<&Entry> {
        match self {
            Self::Copy(entry, _) | Self::Whole(entry) => Some(entry),
            Self::Faulty(_) | Self::Filler(_) => None,
        }
    }

    pub fn has_records(&self) -> bool {
        self.object().is_some_and(|entry| !entry.is_hole())
    }

    /// Whether an upload has ended with this piece, so that its object has the state there.
    pub fn ends_upload(&self) -> bool {
        self.has_records() && self.object().is_some_and(|it| it.state_bytes > 0 && it.end == self.offsets().end)
    }
}

impl Mark {
    pub fn put_on(self, random: u64) -> u64 {
        ((self as u64) << 32) | (random >> 32)
    }

    pub fn is_on(self, random: u64) -> bool {
        random >> 32 == self as u64
    }
}

impl ObjectId {
    pub(crate) fn is_filler(&self) -> bool {
        Mark::Filler.is_on(self.random)
    }
}

impl Entry {
    /// Whether the object only stands in for records that the bucket lacked.
    pub fn is_hole(&self) -> bool {
        self.is_faulty || self.id.is_filler()
    }
}
