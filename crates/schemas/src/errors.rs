//! Why a schema or a record is refused, and how two schemas differ.
use std::fmt;

/// A whole sentence that says what is wrong with a schema's text, and where.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct InvalidSchema(pub String);

/// A whole sentence that says why a record does not fit its schema, and names the field.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct InvalidRecord(pub String);

/// One reason why a reader's schema cannot read what a writer's schema wrote.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Incompatibility {
    /// The name that Confluent's registry has for the rule, such as `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub rule: &'static str,
    /// The place in the schema, as Confluent's registry writes it for the format, such as `/fields/2`.
    pub path: String,
    /// A sentence that names the field and a remedy. It calls the two schemas "the reader's" and "the writer's".
    pub description: String,
}

impl Incompatibility {
    /// The result of a comparison that has used up [`crate::COMPARISON_STEPS_MAX`].
    pub(crate) fn too_complex() -> Incompatibility {
        Incompatibility {
            rule: "TOO_COMPLEX",
            path: String::new(),
            description: "The schemas are too complex to compare. Simplify them, or set the compatibility to NONE."
                .to_owned(),
        }
    }
}

impl fmt::Display for InvalidSchema {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl fmt::Display for InvalidRecord {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl std::error::Error for InvalidSchema {}

impl std::error::Error for InvalidRecord {}
