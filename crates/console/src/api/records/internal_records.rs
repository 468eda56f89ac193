//! Converts the records of the coordinators' topics to JSON. It interprets the files from which `protocol` generates their
//! types, so that it knows every field and adds no generated code.
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use protocol::{DecodeErrorKind, Reader};
use schemas::json::quoted;

/// The lines of the schema file that describe the records of an internal topic.
pub struct InternalSchemas(Vec<Line>);

struct Line {
    depth: usize,
    words: Vec<&'static str>,
}

impl InternalSchemas {
    pub fn of(topic: &str) -> Option<InternalSchemas> {
        let text = match topic {
            "__consumer_offsets" => include_str!("../../../../protocol/schema/group_coordinator_records.txt"),
            "__share_group_state" => include_str!("../../../../protocol/schema/share_coordinator_records.txt"),
            "__transaction_state" => include_str!("../../../../protocol/schema/transaction_coordinator_records.txt"),
            _ => return None,
        };
        let line = |text: &'static str| Line {
            depth: (text.len() - text.trim_start().len()) / 2,
            words: text.split_whitespace().collect(),
        };
        Some(InternalSchemas(text.lines().map(line).filter(|line| line.words.len() >= 3).collect()))
    }

    /// Converts `value`, or else the key, which gets the name of the record's type as its first field.
    pub fn to_json(&self, key: &[u8], value: Option<&[u8]>) -> Result<String, String> {
        let split = |bytes: &[u8]| bytes.first_chunk().copied().map(i16::from_be_bytes);
        let bytes = value.unwrap_or(key);
        let (kind, first) = split(key).zip(split(bytes)).ok_or("The record is too short for its type and version.")?;
        let (part, version) = if value.is_some() { ("coordinator-value", first) } else { ("coordinator-key", 0) };
        let is_wanted = |line: &Line| line.words[0] == part && line.option("key=").parse() == Ok(kind);
        let at = self.0.iter().position(is_wanted).ok_or_else(|| format!("The record type {kind} is unknown."))?;
        let (head, message) = (&self.0[at], nested(&self.0, at));
        if !includes(head.option("versions="), version) {
            return Err(format!("Version {version} of {} is unknown.", head.words[1]));
        }
        let mut reader = Reader::new(&bytes[2..], version, includes(head.option("flexible="), version));
        let mut json = match value {
            None => format!("{{\"type\":{}", quoted(head.words[1].trim_end_matches("Key"))),
            Some(_) => "{".to_owned(),
        };
        write_fields(message, message, &mut reader, &mut json);
        reader.finish().map(|_| json).map_err(|error| format!("The {} is damaged: {error}.", head.words[1]))
    }
}

impl Line {
    /// The text after `prefix`, which is empty if no word begins with it.
    fn option(&self, prefix: &str) -> &'static str {
        self.words.iter().find_map(|word| word.strip_prefix(prefix)).unwrap_or_default()
    }
}

/// The lines that are indented below `lines[at]`.
fn nested(lines: &[Line], at: usize) -> &[Line] {
    let rest = &lines[at + 1..];
    &rest[..rest.iter().take_while(|line| line.depth > lines[at].depth).count()]
}

/// `versions` is `2`, `2+` or `0-4`. Any other text includes no version.
fn includes(versions: &str, version: i16) -> bool {
    let (low, high) = versions.split_once(['+', '-']).unwrap_or((versions, versions));
    low.parse().is_ok_and(|low: i16| (low..=high.parse().unwrap_or(i16::MAX)).contains(&version))
}

/// Continues an object with the fields of a struct, and closes it. Unknown tagged fields are left out.
fn write_fields(message: &[Line], lines: &[Line], reader: &mut Reader<'_>, json: &mut String) {
    let version = reader.version();
    let is_field = |line: &Line| line.depth == lines[0].depth && line.words[0] != "struct";
    let fields = (0..lines.len()).filter(|at| is_field(&lines[*at]) && includes(lines[*at].words[2], version));
    let tag_of = |at: &usize| lines[*at].option("tag=").split_once('@').and_then(|(tag, _)| tag.parse::<u32>().ok());
    let mut write = |at: usize, reader: &mut Reader<'_>| {
        let (initial, rest) = lines[at].words[0].split_at(1);
        let comma = if json.ends_with('{') { "" } else { "," };
        json.push_str(&format!("{comma}\"{}{rest}\":", initial.to_lowercase()));
        write_value(message, lines, at, lines[at].words[1], reader, json);
    };
    fields.clone().filter(|at| tag_of(at).is_none()).for_each(|at| write(at, reader));
    let count = if reader.flexible() { reader.unsigned_varint() } else { 0 };
    for _ in 0..count {
        let (tag, size) = (reader.unsigned_varint(), reader.unsigned_varint());
        let mut tagged = Reader::new(reader.slice(size as usize), version, true);
        fields.clone().filter(|at| tag_of(at) == Some(tag)).for_each(|at| write(at, &mut tagged));
        if reader.finish().and(tagged.finish()).is_err() {
            return reader.fail(DecodeErrorKind::TagSize);
        }
    }
    json.push('}');
}

/// `kind` is the type of the field at `lines[at]`, or that of its elements.
fn write_value(message: &[Line], lines: &[Line], at: usize, kind: &str, reader: &mut Reader<'_>, json: &mut String) {
    let null = || "null".to_owned();
    let text = match (kind, kind.strip_prefix("[]")) {
        (_, Some(element)) => {
            let count = if reader.flexible() { i64::from(reader.unsigned_varint()) - 1 } else { reader.i32().into() };
            json.push_str(if count < 0 { "null" } else { "[" });
            for index in 0..count {
                json.push_str(if index > 0 { "," } else { "" });
                write_value(message, lines, at, element, reader, json);
                if reader.finish().is_err() {
                    return;
                }
            }
            String::from(if count < 0 { "" } else { "]" })
        }
        ("bool", _) => reader.bool().to_string(),
        ("bytes", _) => reader.nullable_bytes().map_or_else(null, |bytes| quoted(&BASE64_STANDARD.encode(bytes))),
        ("int8", _) => reader.i8().to_string(),
        ("int16", _) => reader.i16().to_string(),
        ("int32", _) => reader.i32().to_string(),
        ("int64", _) => reader.i64().to_string(),
        ("string", _) => reader.nullable_string().map_or_else(null, quoted),
        ("uint16", _) => reader.u16().to_string(),
        ("uuid", _) => quoted(&reader.uuid().to_string()),
        _ => {
            let field = &lines[at];
            let is_nullable = field.words[1] == kind && includes(field.option("nullable="), reader.version());
            // A tagged struct marks null by 0, and any other by a negative byte.
            if is_nullable && reader.i8() < i8::from(!field.option("tag=").is_empty()) {
                return json.push_str("null");
            }
            let shared = message.iter().position(|line| line.words[..2] == ["struct", kind]);
            json.push('{');
            let fields = shared.map_or_else(|| nested(lines, at), |shared| nested(message, shared));
            return write_fields(message, fields, reader, json);
        }
    };
    json.push_str(&text);
}

#[cfg(test)]
mod tests {
    use protocol::consumer_group_member_metadata_value::{ClassicMemberMetadata, ConsumerGroupMemberMetadataValue};
    use protocol::encode_with_version;
    use protocol::offset_commit_value::OffsetCommitValue;

    use super::*;

    const OFFSET_KEY: &[u8] = b"\0\x01\0\x01g\0\x01t\0\0\0\x07";

    fn groups(key: &[u8], value: Option<&[u8]>) -> Result<String, String> {
        InternalSchemas::of("__consumer_offsets").unwrap().to_json(key, value)
    }

    #[test]
    fn an_offset_commit_has_the_fields_of_its_version() {
        let key = r#"{"type":"OffsetCommit","group":"g","topic":"t","partition":7}"#;
        assert_eq!(groups(OFFSET_KEY, None).unwrap(), key);
        let value = OffsetCommitValue { offset: i64::MAX, ..OffsetCommitValue::default() };
        let json = |version| groups(OFFSET_KEY, Some(&encode_with_version(&value, version).unwrap())).unwrap();
        assert_eq!(json(1), r#"{"offset":9223372036854775807,"metadata":"","commitTimestamp":0,"expireTimestamp":-1}"#);
        assert_eq!(json(4), r#"{"offset":9223372036854775807,"leaderEpoch":-1,"metadata":"","commitTimestamp":0}"#);
    }

    #[test]
    fn tagged_structs_and_arrays_are_read_and_every_cut_is_an_error() {
        let value = ConsumerGroupMemberMetadataValue {
            subscribed_topic_names: vec!["a".into(), "b".into()],
            classic_member_metadata: Some(ClassicMemberMetadata { session_timeout_ms: 9, ..Default::default() }),
            ..Default::default()
        };
        let bytes = encode_with_version(&value, 0).unwrap();
        let json = groups(&[0, 5], Some(&bytes)).unwrap();
        assert!(json.contains(r#""subscribedTopicNames":["a","b"]"#), "{json}");
        assert!(json.ends_with(r#""classicMemberMetadata":{"sessionTimeoutMs":9,"supportedProtocols":[]}}"#), "{json}");
        assert!((0..bytes.len()).all(|length| groups(&[0, 5], Some(&bytes[..length])).is_err()));
        assert_eq!(groups(&[0, 99], None).unwrap_err(), "The record type 99 is unknown.");
    }

    #[test]
    fn every_type_in_the_schema_files_is_known() {
        let known = ["bool", "bytes", "int8", "int16", "int32", "int64", "string", "uint16", "uuid"];
        for topic in ["__consumer_offsets", "__share_group_state", "__transaction_state"] {
            for line in InternalSchemas::of(topic).unwrap().0.iter().filter(|line| line.depth > 0) {
                let kind = line.words[1].trim_start_matches("[]");
                assert!(kind.starts_with(char::is_uppercase) || known.contains(&kind), "{topic} has {kind}");
            }
        }
    }
}
