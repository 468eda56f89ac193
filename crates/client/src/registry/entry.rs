//! A schema as the registry's API writes it.
use std::fmt;
use std::str::FromStr;

use schemas::Format;
use serde_json::{Value, json};

use super::{RegistryError, unexpected};
use crate::Error;

/// A registered schema. An answer to a look-up by id may lack the subject and the version, and one by GUID the id; they
/// are then empty or 0.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Entry {
    pub subject: String,
    pub version: i32,
    pub id: i32,
    pub guid: Option<String>,
    pub is_deleted: bool,
    pub definition: Definition,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Definition {
    pub format: Format,
    pub text: String,
    pub references: Vec<Reference>,
}

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Reference {
    /// The name in the referring text.
    pub name: String,
    pub subject: String,
    pub version: Version,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Version {
    Number(i32),
    Latest,
}

impl Entry {
    pub(super) fn of(definition: Definition) -> Entry {
        Entry { subject: String::new(), version: 0, id: 0, guid: None, is_deleted: false, definition }
    }

    pub(super) fn read(json: &Value) -> Result<Entry, RegistryError> {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let name = json["schemaType"].as_str().unwrap_or("AVRO");
        let format = Format::from_name(name).ok_or_else(|| Error::new(format!("the schema type {name} is unknown")))?;
        let reference = |it: &Value| {
            let version = number(&it["version"]).map(|it| if it < 0 { Version::Latest } else { Version::Number(it) });
            Some(Reference { name: text(&it["name"])?, subject: text(&it["subject"])?, version: version? })
        };
        let references: Option<Vec<_>> = json["references"].as_array().into_iter().flatten().map(reference).collect();
        Ok(Entry {
            subject: text(&json["subject"]).unwrap_or_default(),
            version: number(&json["version"]).unwrap_or(0),
            id: number(&json["id"]).unwrap_or(0),
            guid: text(&json["guid"]),
            is_deleted: json["deleted"] == true,
            definition: Definition {
                format,
                text: text(&json["schema"]).ok_or_else(|| unexpected("schema"))?,
                references: references.ok_or_else(|| unexpected("valid references"))?,
            },
        })
    }
}

impl Definition {
    /// The body of a request.
    pub fn json(&self) -> Value {
        let reference = |Reference { name, subject, version }: &Reference| {
            let version = if let Version::Number(number) = version { *number } else { -1 };
            json!({ "name": name, "subject": subject, "version": version })
        };
        let references: Value = self.references.iter().map(reference).collect();
        json!({ "schema": self.text, "schemaType": self.format.name(), "references": references })
    }
}

impl FromStr for Version {
    type Err = String;

    fn from_str(text: &str) -> Result<Version, String> {
        match text.parse() {
            Ok(number @ 1..) => Ok(Version::Number(number)),
            _ if text == "latest" => Ok(Version::Latest),
            _ => Err(format!("`{text}` is not a version, which is a number from 1 or `latest`")),
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Version::Number(number) => write!(f, "{number}"),
            Version::Latest => f.write_str("latest"),
        }
    }
}

pub(super) fn number(json: &Value) -> Option<i32> {
    json.as_i64()?.try_into().ok()
}
