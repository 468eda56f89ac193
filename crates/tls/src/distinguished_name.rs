//! Formats the subject of a certificate exactly as Java does (`X500Principal.getName`, RFC 2253), because Kafka's
//! principals, ACLs and principal mapping rules use that form. No crate produces it.
use std::fmt::Write as _;

use crate::der::{self, Malformed, Reader};

/// The attribute types that Java writes as keywords. All others are written as dotted object identifiers.
const KEYWORDS: [(&[u8], &str); 9] = [
    (&[0x55, 4, 3], "CN"),
    (&[0x55, 4, 6], "C"),
    (&[0x55, 4, 7], "L"),
    (&[0x55, 4, 8], "ST"),
    (&[0x55, 4, 9], "STREET"),
    (&[0x55, 4, 10], "O"),
    (&[0x55, 4, 11], "OU"),
    (&[0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 1], "UID"),
    (&[0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 25], "DC"),
];

const UTF8_STRING: u8 = 0x0c;
const PRINTABLE_STRING: u8 = 0x13;
const T61_STRING: u8 = 0x14;
const IA5_STRING: u8 = 0x16;
const GENERAL_STRING: u8 = 0x1b;
const BMP_STRING: u8 = 0x1e;

/// Formats a DER-encoded distinguished name, with the most specific part first.
pub fn format(subject: &[u8]) -> Result<String, Malformed> {
    let mut parts = parts(subject)?;
    parts.reverse();
    let written = parts.iter().map(|part| {
        let attributes = part.iter().map(|(kind, value)| attribute(kind, *value));
        attributes.collect::<Vec<_>>().join("+")
    });
    Ok(written.collect::<Vec<_>>().join(","))
}

/// Returns the last common name (CN) of a DER-encoded distinguished name, without escaping.
pub fn common_name(subject: &[u8]) -> Option<String> {
    let parts = parts(subject).ok()?;
    parts.iter().flatten().rev().find(|(kind, _)| *kind == KEYWORDS[0].0).and_then(|(_, value)| text(*value))
}

type Attribute<'a> = (&'a [u8], der::Value<'a>);

fn parts(subject: &[u8]) -> Result<Vec<Vec<Attribute<'_>>>, Malformed> {
    let mut parts = Vec::new();
    let mut reader = Reader::new(subject).inside(der::SEQUENCE)?;
    while !reader.is_empty() {
        let mut part = reader.inside(der::SET)?;
        let mut attributes = Vec::new();
        while !part.is_empty() {
            let mut attribute = part.inside(der::SEQUENCE)?;
            attributes.push((attribute.content(der::OBJECT_IDENTIFIER)?, attribute.any()?));
        }
        parts.push(attributes);
    }
    Ok(parts)
}

fn attribute(kind: &[u8], value: der::Value<'_>) -> String {
    let keyword = KEYWORDS.iter().find(|(identifier, _)| *identifier == kind).map(|(_, keyword)| *keyword);
    match (keyword, text(value)) {
        (Some(keyword), Some(text)) => format!("{keyword}={}", escaped(&text)),
        (keyword, _) => {
            let mut written = keyword.map_or_else(|| der::dotted(kind), str::to_owned);
            written.push_str("=#");
            for byte in value.whole {
                let _ = write!(written, "{byte:02x}");
            }
            written
        }
    }
}

fn text(value: der::Value<'_>) -> Option<String> {
    match value.tag {
        UTF8_STRING => Some(String::from_utf8_lossy(value.content).into_owned()),
        PRINTABLE_STRING | IA5_STRING | GENERAL_STRING | T61_STRING => {
            Some(value.content.iter().map(|byte| char::from(*byte)).collect())
        }
        BMP_STRING => {
            let units: Vec<u16> = value
                .content
                .chunks(2)
                .map(|pair| pair.iter().fold(0, |unit, byte| unit << 8 | u16::from(*byte)))
                .collect();
            Some(String::from_utf16_lossy(&units))
        }
        _ => None,
    }
}

fn escaped(text: &str) -> String {
    let mut escaped = String::new();
    let first = text.len() - text.trim_start_matches([' ', '\r']).len();
    let end = text.trim_end_matches([' ', '\r']).len();
    for (at, letter) in text.char_indices() {
        match letter {
            '\0' => escaped.push_str("\\00"),
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => escaped.extend(['\\', letter]),
            _ if at < first || at >= end => escaped.extend(['\\', letter]),
            _ => escaped.push(letter),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::certificate::Certificate;
    use crate::pem;

    #[test]
    fn names_are_written_as_java_writes_them() {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stores/names");
        let expected = std::fs::read_to_string(directory.join("java.txt")).unwrap();
        assert!(expected.lines().count() >= 9);
        for (index, expected) in expected.lines().enumerate() {
            let text = std::fs::read_to_string(directory.join(format!("{:02}.pem", index + 1))).unwrap();
            let certificate = pem::blocks(&text).unwrap().remove(0).content.unwrap();
            assert_eq!(format(Certificate::parse(&certificate).unwrap().subject).as_deref(), Ok(expected));
        }
    }
}
