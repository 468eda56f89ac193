//! Why a value does not fit its type. The path is collected on the way out, so a record that fits pays nothing for it.
use crate::{DEPTH_MAX, InvalidRecord};

/// How many characters of a key or a value a message quotes.
const QUOTED_CHARACTERS_MAX: usize = 80;

pub(super) type Fallible<T = ()> = Result<T, Box<RecordError>>;

pub(super) struct RecordError {
    /// The part of a sentence that follows the field's name.
    reason: String,
    /// The steps to the value, the innermost first.
    path: Vec<String>,
}

impl RecordError {
    #[cold]
    pub(super) fn new(reason: impl Into<String>) -> Box<RecordError> {
        Box::new(RecordError { reason: reason.into(), path: Vec::new() })
    }

    #[cold]
    pub(super) fn too_deep() -> Box<RecordError> {
        RecordError::new(format!("is nested more than {DEPTH_MAX} levels deep"))
    }

    #[cold]
    pub(super) fn in_field(mut self: Box<Self>, name: &str) -> Box<Self> {
        self.path.push(format!(".{}", shortened(name)));
        self
    }

    #[cold]
    pub(super) fn in_item(mut self: Box<Self>, index: usize) -> Box<Self> {
        self.path.push(format!("[{index}]"));
        self
    }

    pub(super) fn depth(&self) -> usize {
        self.path.len()
    }

    pub(super) fn sentence(&self) -> InvalidRecord {
        let path: String = self.path.iter().rev().map(String::as_str).collect();
        InvalidRecord(match path.strip_prefix('.').unwrap_or(&path) {
            "" => format!("The Avro record {}.", self.reason),
            path => format!("The field {path} {}.", self.reason),
        })
    }
}

pub(super) fn shortened(text: &str) -> String {
    match text.char_indices().nth(QUOTED_CHARACTERS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
