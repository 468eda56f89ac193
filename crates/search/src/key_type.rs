//! Keys that are numbers or UUIDs, as the serializers of Kafka's Java client write them.
use std::str::FromStr;

use schemars::JsonSchema;
use schemas::Guid;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyType {
    Int,
    Long,
    Double,
    Uuid,
}

impl KeyType {
    /// Returns the text of a key, or `None` if it is not of this type.
    pub fn text(self, key: &[u8]) -> Option<String> {
        Some(match self {
            KeyType::Int => i32::from_be_bytes(key.try_into().ok()?).to_string(),
            KeyType::Long => i64::from_be_bytes(key.try_into().ok()?).to_string(),
            KeyType::Double => format!("{:?}", f64::from_be_bytes(key.try_into().ok()?)),
            KeyType::Uuid => {
                key.try_into().ok().map(Guid).or_else(|| Guid::parse(str::from_utf8(key).ok()?))?.to_string()
            }
        })
    }

    /// Returns the keys that `text` stands for. Java writes a UUID as text, and many others write its 16 bytes.
    pub(crate) fn encodings(self, text: &str) -> Result<Vec<Vec<u8>>, String> {
        let one = |bytes: &[u8]| vec![bytes.to_vec()];
        let (encodings, expected) = match self {
            KeyType::Int => (text.parse().ok().map(|it: i32| one(&it.to_be_bytes())), "a whole number of 32 bits"),
            KeyType::Long => (text.parse().ok().map(|it: i64| one(&it.to_be_bytes())), "a whole number of 64 bits"),
            KeyType::Double => (text.parse().ok().map(|it: f64| one(&it.to_be_bytes())), "a number"),
            KeyType::Uuid => (
                Guid::parse(text).map(|it| vec![it.0.into(), text.to_lowercase().into(), text.to_uppercase().into()]),
                "a UUID such as 123e4567-e89b-12d3-a456-426614174000",
            ),
        };
        encodings.ok_or_else(|| format!("the key {text:?} is not {expected}; correct it, or choose another key type"))
    }
}

impl FromStr for KeyType {
    type Err = String;

    fn from_str(name: &str) -> Result<KeyType, String> {
        match name {
            "int" => Ok(KeyType::Int),
            "long" => Ok(KeyType::Long),
            "double" => Ok(KeyType::Double),
            "uuid" => Ok(KeyType::Uuid),
            _ => Err("the key types are int, long, double and uuid".to_owned()),
        }
    }
}
