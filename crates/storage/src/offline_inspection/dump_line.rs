//! The output lines of `ottla log dump`, as named fields, so that text and JSON output show the same data.
use std::fmt;

/// One line of a dump. An inner line belongs to the last outer line, and is printed with the prefix `| `.
#[derive(Clone, Debug, Default)]
pub struct Line {
    pub is_inner: bool,
    pub fields: Vec<(&'static str, Value)>,
}

#[derive(Clone, Debug)]
pub enum Value {
    Flag(bool),
    Number(i128),
    Text(String),
    /// A record's key or value. `None` means null, which is distinct from empty.
    Bytes(Option<Vec<u8>>),
}

impl Line {
    pub fn new() -> Line {
        Line::default()
    }

    pub fn inner() -> Line {
        Line { is_inner: true, fields: Vec::new() }
    }

    pub fn flag(self, name: &'static str, value: bool) -> Line {
        self.with(name, Value::Flag(value))
    }

    pub fn number(self, name: &'static str, value: impl Into<i128>) -> Line {
        self.with(name, Value::Number(value.into()))
    }

    pub fn text(self, name: &'static str, value: impl fmt::Display) -> Line {
        self.with(name, Value::Text(value.to_string()))
    }

    pub fn with(mut self, name: &'static str, value: Value) -> Line {
        self.fields.push((name, value));
        self
    }
}

/// Formats the line as Kafka's tools do.
impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_inner {
            f.write_str("| ")?;
        }
        for (index, (name, value)) in self.fields.iter().enumerate() {
            let space = if index > 0 { " " } else { "" };
            write!(f, "{space}{name}: {value}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Flag(value) => value.fmt(f),
            Value::Number(value) => value.fmt(f),
            Value::Text(text) => f.write_str(text),
            Value::Bytes(None) => f.write_str("null"),
            Value::Bytes(Some(bytes)) => f.write_str(&String::from_utf8_lossy(bytes)),
        }
    }
}
