//! Formats consumed records, either with the `%` placeholders that kcat and rpk use, or as one JSON object each.
use client::record_text;
use client::registry::Decoded;
use record::Record;
use schemas::SchemaId;
use search::json_object;
use serde_json::Value;

use crate::record_decoding::{DecodedParts, PARTS, part_name};

/// The parsed value of the `--format` option of `ottla consume`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Format {
    Json,
    Template(Vec<FormatPart>),
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum FormatPart {
    Headers,
    Key,
    KeySize,
    Literal(Vec<u8>),
    Offset,
    Partition,
    Timestamp,
    Topic,
    Value,
    ValueSize,
}

impl Format {
    /// Parses the value of `--format`. The error is a message for clap to print.
    pub fn parse(text: &str) -> Result<Format, String> {
        if text == "json" {
            return Ok(Format::Json);
        }
        let mut parts = Vec::new();
        let mut literal = Vec::new();
        let mut letters = text.chars();
        while let Some(letter) = letters.next() {
            let part = match letter {
                '%' => match letters.next() {
                    Some('%') => {
                        literal.push(b'%');
                        continue;
                    }
                    Some('h') => FormatPart::Headers,
                    Some('k') => FormatPart::Key,
                    Some('K') => FormatPart::KeySize,
                    Some('o') => FormatPart::Offset,
                    Some('p') => FormatPart::Partition,
                    Some('d' | 'T') => FormatPart::Timestamp,
                    Some('t') => FormatPart::Topic,
                    Some('v' | 's') => FormatPart::Value,
                    Some('V' | 'S') => FormatPart::ValueSize,
                    other => {
                        let verb = other.map_or("%".to_owned(), |letter| format!("%{letter}"));
                        return Err(format!(
                            "{verb} is not valid; use %t %p %o %k %v %h %T (time), %K %V (sizes), %%, or `json`"
                        ));
                    }
                },
                '\\' => {
                    escape(&mut letters, &mut literal)?;
                    continue;
                }
                other => {
                    literal.extend_from_slice(other.encode_utf8(&mut [0; 4]).as_bytes());
                    continue;
                }
            };
            if !literal.is_empty() {
                parts.push(FormatPart::Literal(std::mem::take(&mut literal)));
            }
            parts.push(part);
        }
        if !literal.is_empty() {
            parts.push(FormatPart::Literal(literal));
        }
        Ok(Format::Template(parts))
    }

    /// Whether the format prints the key, and the value.
    pub fn prints(&self) -> [bool; 2] {
        [FormatPart::Key, FormatPart::Value].map(|part| match self {
            Format::Json => true,
            Format::Template(parts) => parts.contains(&part),
        })
    }

    /// Formats one record and appends it to `out`. The sizes are always those of the bytes.
    pub fn put(
        &self,
        topic: &str,
        partition: i32,
        record: &Record<'_>,
        decoded: &DecodedParts,
        is_terminal: bool,
        out: &mut Vec<u8>,
    ) {
        match self {
            Format::Json => put_json(&json_object(topic, partition, record), decoded, is_terminal, out),
            Format::Template(parts) => {
                for part in parts {
                    match (part, decoded) {
                        (FormatPart::Key, [Decoded::Json { json, .. }, _])
                        | (FormatPart::Value, [_, Decoded::Json { json, .. }]) => {
                            put_text(json.as_bytes(), is_terminal, out)
                        }
                        _ => put_part(part, topic, partition, record, is_terminal, out),
                    }
                }
            }
        }
    }
}

/// Appends a line with a record's object, to which it adds what was decoded. That stays text, so no number is rounded.
pub fn put_json(object: &Value, decoded: &DecodedParts, is_terminal: bool, out: &mut Vec<u8>) {
    let mut line = object.to_string();
    line.pop();
    for (part, decoded) in PARTS.map(part_name).into_iter().zip(decoded) {
        let (id, outcome) = match decoded {
            Decoded::NoSchema => continue,
            Decoded::Json { id, json, .. } => (id, format!(r#""{part}_decoded":{json}"#)),
            Decoded::Undecodable { id, reason } => (id, format!(r#""{part}_error":{}"#, Value::from(&**reason))),
        };
        line += &match id {
            SchemaId::Number(id) => format!(r#",{outcome},"{part}_schema_id":{id}"#),
            SchemaId::Guid(guid) => format!(r#",{outcome},"{part}_schema_guid":"{guid}""#),
        };
    }
    put_text((line + "}\n").as_bytes(), is_terminal, out);
}

fn put_part(part: &FormatPart, topic: &str, partition: i32, record: &Record<'_>, is_terminal: bool, out: &mut Vec<u8>) {
    let size = |bytes: Option<&[u8]>| bytes.map_or("-1".to_owned(), |bytes| bytes.len().to_string());
    match part {
        FormatPart::Headers => {
            for (index, (name, value)) in record.headers.iter().enumerate() {
                if index > 0 {
                    out.push(b',');
                }
                put_text(name, is_terminal, out);
                out.push(b'=');
                put_text(value.unwrap_or_default(), is_terminal, out);
            }
        }
        FormatPart::Key => put_text(record.key.unwrap_or_default(), is_terminal, out),
        FormatPart::KeySize => out.extend_from_slice(size(record.key).as_bytes()),
        FormatPart::Literal(bytes) => out.extend_from_slice(bytes),
        FormatPart::Offset => out.extend_from_slice(record.offset.0.to_string().as_bytes()),
        FormatPart::Partition => out.extend_from_slice(partition.to_string().as_bytes()),
        FormatPart::Timestamp => out.extend_from_slice(record.timestamp.0.to_string().as_bytes()),
        FormatPart::Topic => out.extend_from_slice(topic.as_bytes()),
        FormatPart::Value => put_text(record.value.unwrap_or_default(), is_terminal, out),
        FormatPart::ValueSize => out.extend_from_slice(size(record.value).as_bytes()),
    }
}

/// Appends bytes of a record, of which a terminal gets only those unchanged that it shows as text.
pub fn put_text(bytes: &[u8], is_terminal: bool, out: &mut Vec<u8>) {
    if is_terminal { out.extend(record_text::escaped(bytes).bytes()) } else { out.extend_from_slice(bytes) }
}

/// Parses the rest of a backslash escape: `\n`, `\t`, `\r`, `\0`, `\\` or `\xNN`.
fn escape(letters: &mut std::str::Chars<'_>, out: &mut Vec<u8>) -> Result<(), String> {
    out.push(match letters.next() {
        Some('n') => b'\n',
        Some('r') => b'\r',
        Some('t') => b'\t',
        Some('0') => 0,
        Some('\\') => b'\\',
        Some('x') => {
            let digits: String = letters.by_ref().take(2).collect();
            let byte = (digits.len() == 2).then(|| u8::from_str_radix(&digits, 16).ok()).flatten();
            byte.ok_or_else(|| format!("\\x{digits} is not a byte such as \\x1f"))?
        }
        Some(other) => return Err(format!("\\{other} is not valid; use \\n \\t \\r \\0 \\\\ and \\xNN")),
        None => return Err("a backslash at the end is not valid".to_owned()),
    });
    Ok(())
}

/// Parses a separator from the command line, with its escapes. It must not be empty.
pub fn separator(text: &str) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => escape(&mut letters, &mut out)?,
            other => out.extend_from_slice(other.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    if out.is_empty() { Err("a separator needs at least one character".to_owned()) } else { Ok(out) }
}

const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// Decodes padded base64. Returns `None` if `text` is not valid.
pub fn from_base64(text: &str) -> Option<Vec<u8>> {
    let bare = text.trim_end_matches('=');
    if !text.len().is_multiple_of(4) || text.len() - bare.len() > 2 {
        return None;
    }
    let mut bytes = Vec::with_capacity(text.len() / 4 * 3);
    let (mut bits, mut count) = (0u32, 0);
    for letter in bare.bytes() {
        let sextet = ALPHABET.iter().position(|other| *other == letter)? as u32;
        (bits, count) = (bits << 6 | sextet, count + 6);
        if count >= 8 {
            count -= 8;
            bytes.push((bits >> count) as u8);
        }
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use record::{BatchBuilder, BatchView, Compression, Records, Timestamp};

    use super::*;

    fn formatted(format: &str, key: Option<&[u8]>, value: Option<&[u8]>) -> String {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.append_with_headers(Timestamp(1234), key, value, &[(b"a", Some(b"1")), (b"b", None)]);
        let batch = builder.build();
        let batch = BatchView::parse(&batch).unwrap();
        let record = Records::new(&batch, batch.body()).unwrap().next().unwrap().unwrap();
        let mut out = Vec::new();
        Format::parse(format).unwrap().put("t", 3, &record, &crate::record_decoding::NOT_DECODED, false, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn verbs_are_those_of_kcat_and_rpk() {
        let record = |format| formatted(format, Some(b"k"), Some(b"value"));
        assert_eq!(record("%t/%p@%o %k=%v %T [%h] %K,%S%%\\n\\x41"), "t/3@0 k=value 1234 [a=1,b=] 1,5%\nA");
        assert_eq!(formatted("%k|%K|%s|%V", None, None), "|-1||-1");
    }

    #[test]
    fn json_loses_nothing() {
        assert_eq!(
            formatted("json", None, Some(b"\xff\"")),
            "{\"headers\":[{\"name\":\"a\",\"value\":\"1\"},{\"name\":\"b\",\"value\":null}],\"key\":null,\"offset\":0,\
             \"partition\":3,\"timestamp\":1234,\"topic\":\"t\",\"value_base64\":\"/yI=\"}\n"
        );
    }

    #[test]
    fn a_terminal_gets_control_characters_as_text() {
        let mut out = Vec::new();
        put_text(&["\x1b[2J\r\u{9b}\u{202e}ü\t\n".as_bytes(), b"\x9b"].concat(), true, &mut out);
        assert_eq!(String::from_utf8(out).unwrap(), "\\u001b[2J\\u000d\\u009b\\u202eü\t\n\\x9b");
    }

    #[test]
    fn what_means_nothing_is_said() {
        for format in ["%x", "%", "\\q", "\\", "\\x1", "\\xzz"] {
            assert!(
                Format::parse(format).unwrap_err().contains("is not valid") || format.starts_with("\\x"),
                "{format}"
            );
        }
        assert!(separator("").is_err());
        assert_eq!(separator("\\t:"), Ok(b"\t:".to_vec()));
    }

    #[test]
    fn base64_is_rfc_4648() {
        for (bytes, text) in
            [("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v"), ("foob", "Zm9vYg=="), ("foobar", "Zm9vYmFy")]
        {
            assert_eq!(from_base64(text).as_deref(), Some(bytes.as_bytes()));
        }
        for text in ["Z", "Zg=", "Z===", "Zg!=", "===="] {
            assert_eq!(from_base64(text), None, "{text}");
        }
    }
}
