//! Parses one line of `ottla produce --format json`. What is missing or has a wrong type is refused, and never replaced
//! by null, since a null value deletes its key from a compacted topic.
use std::fmt;

use client::producer::ProducerRecord;
use schemas::Part;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::encoding::Encoders;
use crate::command_error::Failure;
use crate::record_decoding::part_name;
use crate::record_format::from_base64;
use crate::text_encoding::not_utf_8;

/// Those from `topic` on say where `ottla consume` has found a record and how it was decoded, and are not written.
const RECORD_KEYS: [&str; 17] = [
    "key",
    "key_base64",
    "value",
    "value_base64",
    "headers",
    "timestamp",
    "topic",
    "partition",
    "offset",
    "key_decoded",
    "key_error",
    "key_schema_guid",
    "key_schema_id",
    "value_decoded",
    "value_error",
    "value_schema_guid",
    "value_schema_id",
];
const HEADER_KEYS: [&str; 3] = ["name", "value", "value_base64"];
const HEADERS_EXAMPLE: &str = r#"write "headers":[{"name":"n","value":"x"}]"#;

pub struct JsonRecord {
    pub record: ProducerRecord,
    /// The keys of the line whose content is not written.
    pub unknown_keys: Vec<String>,
}

impl JsonRecord {
    pub fn parse(line: &[u8], encoders: &Encoders) -> Result<JsonRecord, Failure> {
        let object = Object::of_line(line)?;
        let mut unknown_keys = object.unknown_keys(&RECORD_KEYS)?;
        let part =
            |part: Part| if encoders.has(part) { object.json(part_name(part)) } else { object.bytes(part_name(part)) };
        let value = part(Part::Value)?;
        if value.is_none() && object.get("value").is_none() {
            let remedy = match unknown_keys.is_empty() {
                _ if object.get("value_decoded").is_some() => "--value-schema encodes value_decoded",
                true => r#"a tombstone is written as "value":null"#,
                false if object.get("payload").is_some() => {
                    "rename payload, for example with jq -c '{key, value: .payload}'"
                }
                false => r#"put the content in "value"; without --format json, each whole line is a value"#,
            };
            return Err(Failure::new(r#"the object has no "value""#).remedy(remedy));
        }
        let mut headers = Vec::new();
        for header in object.typed::<Vec<Object<'_>>>("headers", "a list of objects", HEADERS_EXAMPLE)?.iter().flatten()
        {
            let lacks = |key: &str| Failure::new(format!("a header has no {key:?}")).remedy(HEADERS_EXAMPLE);
            let unknown = header.unknown_keys(&HEADER_KEYS)?;
            let name: String = header.typed("name", "a string", HEADERS_EXAMPLE)?.ok_or_else(|| lacks("name"))?;
            let value = header.bytes("value")?;
            if value.is_none() && header.get("value").is_none() && !unknown.is_empty() {
                return Err(lacks("value"));
            }
            headers.push((name.into_bytes(), value));
            unknown_keys.extend(unknown.iter().map(|key| format!("headers[].{key}")));
        }
        let example = r#"write the milliseconds since 1970 without quotes, as in "timestamp":1790000000000"#;
        let timestamp_ms = object.typed("timestamp", "a whole number", example)?;
        let record = ProducerRecord { headers, key: part(Part::Key)?, number: 0, timestamp_ms, value };
        Ok(JsonRecord { record, unknown_keys })
    }
}

/// The members of a JSON object as they were written, with duplicates, and with numbers of any length.
struct Object<'a>(Vec<(String, &'a RawValue)>);

impl<'a> Object<'a> {
    fn of_line(line: &'a [u8]) -> Result<Object<'a>, Failure> {
        let text = str::from_utf8(line).map_err(|_| not_utf_8("it is not UTF-8, as JSON has to be".to_owned()))?;
        if text.trim_ascii().starts_with('[') {
            let failure = Failure::new("it is a JSON array, and each line should be an object");
            return Err(failure.remedy("jq -c '.[]' makes lines of it"));
        }
        serde_json::from_str(text).map_err(|error| {
            let is_json = |text: &str| serde_json::from_str::<IgnoredAny>(text).is_ok();
            let what = match text.trim_ascii().strip_suffix(',') {
                Some(rest) if is_json(rest) => "a comma follows the object".to_owned(),
                _ if is_json(text) => "it is not a JSON object".to_owned(),
                _ => error.to_string().replace(" at line 1 column ", " at column "),
            };
            Failure::new(what)
                .remedy(r#"write {"key":"k","value":"v","headers":[{"name":"n","value":"x"}]}, one object per line"#)
        })
    }

    fn get(&self, key: &str) -> Option<&'a str> {
        self.0.iter().find(|(other, _)| other == key).map(|&(_, value)| value.get())
    }

    /// Returns the other keys. Fails if a known key is given twice, or only in another case.
    fn unknown_keys(&self, known: &[&str]) -> Result<Vec<String>, Failure> {
        for key in known {
            if self.0.iter().filter(|(other, _)| other == key).count() > 1 {
                return Err(Failure::new(format!("{key:?} is given twice")).remedy("remove one of them"));
            }
            let misspelt = self.0.iter().find(|(other, _)| other.eq_ignore_ascii_case(key) && other != key);
            if let Some((other, _)) = misspelt.filter(|_| self.get(key).is_none() && !RECORD_KEYS[6..].contains(key)) {
                return Err(Failure::new(format!("the key {other:?} is unknown")).remedy(format!("write {key:?}")));
            }
        }
        Ok(self.0.iter().map(|(key, _)| key).filter(|key| !known.contains(&key.as_str())).cloned().collect())
    }

    /// Returns a member that has to be null, absent or of the type `T`.
    fn typed<T: Deserialize<'a>>(&self, key: &str, kind: &str, remedy: &str) -> Result<Option<T>, Failure> {
        serde_json::from_str(self.get(key).unwrap_or("null"))
            .map_err(|_| Failure::new(format!("{key:?} must be {kind}")).remedy(remedy))
    }

    /// Returns the JSON to encode with a schema: the `_decoded` variant, or else the member itself.
    fn json(&self, key: &str) -> Result<Option<Vec<u8>>, Failure> {
        let decoded = self.get(&format!("{key}_decoded"));
        let has = |suffix: &str| self.get(&format!("{key}_{suffix}")).is_some_and(|text| text != "null");
        if decoded.is_none() && (has("base64") || has("error")) {
            let failure = Failure::new(format!("the {key} is given as bytes, and a schema encodes only JSON"));
            return Err(failure.remedy(format!("without --{key}-schema, the bytes are copied")));
        }
        Ok(decoded.or(self.get(key).filter(|text| *text != "null")).map(|text| text.as_bytes().to_vec()))
    }

    /// Returns the text of a string, the JSON text of any other value, or the decoded `_base64` variant.
    fn bytes(&self, key: &str) -> Result<Option<Vec<u8>>, Failure> {
        let (encoded_key, remedy) = (format!("{key}_base64"), r#"write padded base64, such as "/wA=""#);
        let encoded: Option<String> = self.typed(&encoded_key, "a string", remedy)?;
        match (self.get(key).filter(|text| *text != "null"), encoded) {
            (None, None) => Ok(None),
            (None, Some(encoded)) => from_base64(&encoded)
                .map(Some)
                .ok_or_else(|| Failure::new(format!("{encoded_key:?} is not base64")).remedy(remedy)),
            (Some(_), Some(_)) => {
                Err(Failure::new(format!("{key:?} and {encoded_key:?} are both given")).remedy("remove one of them"))
            }
            (Some(text), None) if text.starts_with('"') => {
                let remedy = format!("other bytes go into {encoded_key:?}");
                Ok(self.typed(key, "valid Unicode", &remedy)?.map(String::into_bytes))
            }
            (Some(text), None) => Ok(Some(text.as_bytes().to_vec())),
        }
    }
}

impl<'a> Deserialize<'a> for Object<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Object(Vec::new()))
    }
}

impl<'a> Visitor<'a> for Object<'a> {
    type Value = Object<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut members: A) -> Result<Object<'a>, A::Error> {
        while let Some(member) = members.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}
