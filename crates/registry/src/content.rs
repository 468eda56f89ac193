//! What an id stands for: a schema's text with its references, metadata and rule set.
use md5::{Digest, Md5};
use schemas::json::Json;
use schemas::{Format, Guid};

use crate::data_contract::DataContract;
use crate::json_fields::{int_field, list_field, list_or_null, must_be, number, object, text, text_field};

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Content {
    pub format: Format,
    pub text: Box<str>,
    pub references: Box<[Reference]>,
    pub contract: DataContract,
}

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Reference {
    pub name: String,
    /// The subject as it was written. A plain name is in the context of the referring schema.
    pub subject: String,
    pub version: i32,
}

/// The version number that stands for the latest version.
pub const LATEST: i32 = -1;

impl Content {
    /// Reads the fields that a request and a record of the topic have in common. It does not parse the schema's text.
    pub fn parse(json: &Json) -> Result<Content, String> {
        let format = text_field(json, "schemaType")?.filter(|name| !name.is_empty()).unwrap_or("AVRO");
        let reference = |json: &Json| match (text_field(json, "name")?, text_field(json, "subject")?) {
            (Some(name), Some(subject)) => {
                let version = int_field(json, "version")?.ok_or_else(|| must_be("version", "set in a reference"))?;
                Ok(Reference { name: name.to_owned(), subject: subject.to_owned(), version })
            }
            _ => Err("A reference needs a name, a subject and a version.".to_owned()),
        };
        Ok(Content {
            format: Format::from_name(format).ok_or_else(|| must_be("schemaType", "AVRO, JSON or PROTOBUF"))?,
            text: text_field(json, "schema")?.unwrap_or_default().into(),
            references: list_field(json, "references")?.iter().map(reference).collect::<Result<_, _>>()?,
            contract: DataContract::parse(json, "metadata", "ruleSet")?,
        })
    }

    /// The fields that [`Content::parse`] reads, with `schema` as the text.
    pub fn members(&self, schema: String) -> [(&'static str, Json); 5] {
        let reference = |it: &Reference| {
            object(vec![("name", text(&it.name)), ("subject", text(&it.subject)), ("version", number(it.version))])
        };
        let [metadata, rule_set] = self.contract.to_json();
        [
            ("schemaType", text(self.format.name())),
            ("references", list_or_null(self.references.iter().map(reference).collect())),
            ("metadata", metadata),
            ("ruleSet", rule_set),
            ("schema", Json::String(schema)),
        ]
    }

    pub fn guid(&self) -> Guid {
        let mut md5 = Md5::new_with_prefix(self.text.as_bytes());
        for reference in &self.references {
            md5.update(reference.name.as_bytes());
            md5.update(reference.subject.as_bytes());
            md5.update(reference.version.to_be_bytes());
        }
        self.contract.hash(&mut md5);
        Guid(md5.finalize().into())
    }

    /// Karapace gives one id to JSON texts that differ in white space or in the order of their keys.
    pub fn has_text_of(&self, other: &Content) -> bool {
        let tree = |content: &Content| serde_json::from_str::<serde_json::Value>(&content.text).ok();
        self.format == other.format && (self.text == other.text || tree(self).is_some_and(|it| Some(it) == tree(other)))
    }

    /// An estimate, which includes the entries of the references in the index of referrers.
    pub fn size_bytes(&self) -> usize {
        let references = self.references.iter().map(|it| 250 + it.name.len() + 2 * it.subject.len());
        let contract = [&self.contract.metadata, &self.contract.rule_set].into_iter().flatten();
        100 + self.text.len() + references.sum::<usize>() + contract.map(|it| 8 * it.to_string().len()).sum::<usize>()
    }
}

pub fn digest(bytes: &[u8]) -> Guid {
    Guid(Md5::digest(bytes).into())
}
