//! A JSON tree that keeps the order of keys and the digits of numbers, since a schema's printed text decides its id.
//! `serde_json` has both only as features, which would change it for every crate of the workspace.
use std::fmt;

use rustc_hash::FxHashMap;

/// A level of a schema takes up to four levels of JSON: a record, its fields, a field, and a union.
const NESTING_MAX: usize = 4 * crate::DEPTH_MAX;

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Json {
    Null,
    Bool(bool),
    /// The number as it was written.
    Number(String),
    String(String),
    Array(Vec<Json>),
    /// A key that is written twice keeps its first place and its last value, as in Jackson.
    Object(Vec<(String, Json)>),
}

impl Json {
    /// The error says what was expected, with its line and column.
    pub fn parse(text: &str) -> Result<Json, String> {
        Parser { text, at: 0, has_comments: false }.document()
    }

    /// Also skips `//` and `/* */` comments, as Avro's parser of schemas does.
    pub fn parse_with_comments(text: &str) -> Result<Json, String> {
        Parser { text, at: 0, has_comments: true }.document()
    }

    /// The value of an object's key.
    pub fn get(&self, key: &str) -> Option<&Json> {
        self.as_object()?.iter().find(|(name, _)| name == key).map(|(_, value)| value)
    }

    pub fn as_str(&self) -> Option<&str> {
        if let Json::String(text) = self { Some(text) } else { None }
    }

    pub fn as_array(&self) -> Option<&[Json]> {
        if let Json::Array(items) = self { Some(items) } else { None }
    }

    pub fn as_object(&self) -> Option<&[(String, Json)]> {
        if let Json::Object(members) = self { Some(members) } else { None }
    }
}

/// Prints compact JSON, with the escapes that Jackson writes.
impl fmt::Display for Json {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Json::Null => out.write_str("null"),
            Json::Bool(value) => write!(out, "{value}"),
            Json::Number(digits) => out.write_str(digits),
            Json::String(text) => out.write_str(&quoted(text)),
            Json::Array(items) => {
                out.write_str("[")?;
                for (index, item) in items.iter().enumerate() {
                    out.write_str(if index == 0 { "" } else { "," })?;
                    item.fmt(out)?;
                }
                out.write_str("]")
            }
            Json::Object(members) => {
                out.write_str("{")?;
                for (index, (key, value)) in members.iter().enumerate() {
                    write!(out, "{}{}:", if index == 0 { "" } else { "," }, quoted(key))?;
                    value.fmt(out)?;
                }
                out.write_str("}")
            }
        }
    }
}

/// Returns `text` as a JSON string.
pub fn quoted(text: &str) -> String {
    let mut json = Vec::with_capacity(text.len() + 2);
    write_string(text, &mut json);
    String::from_utf8(json).expect("only ASCII characters were replaced")
}

/// Appends `text` as a JSON string.
#[inline]
pub fn write_string(text: &str, json: &mut Vec<u8>) {
    json.push(b'"');
    let mut rest = text.as_bytes();
    while let Some(at) = rest.iter().position(|byte| matches!(byte, 0..0x20 | b'"' | b'\\')) {
        json.extend_from_slice(&rest[..at]);
        match rest[at] {
            byte @ (b'"' | b'\\') => json.extend([b'\\', byte]),
            0x08 => json.extend(b"\\b"),
            0x0c => json.extend(b"\\f"),
            b'\n' => json.extend(b"\\n"),
            b'\r' => json.extend(b"\\r"),
            b'\t' => json.extend(b"\\t"),
            byte => json.extend(format!("\\u{byte:04X}").bytes()),
        }
        rest = &rest[at + 1..];
    }
    json.extend_from_slice(rest);
    json.push(b'"');
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    has_comments: bool,
}

impl Parser<'_> {
    fn document(mut self) -> Result<Json, String> {
        self.take("\u{feff}");
        let value = self.value(0)?;
        match self.next_token() {
            None => Ok(value),
            Some(_) => Err(self.expected("the end of the text")),
        }
    }

    fn value(&mut self, depth: usize) -> Result<Json, String> {
        match self.next_token() {
            Some(b'{' | b'[') if depth == NESTING_MAX => {
                Err(self.expected(&format!("at most {NESTING_MAX} levels of nesting")))
            }
            Some(b'{') => self.object(depth + 1),
            Some(b'[') => self.array(depth + 1),
            Some(b'"') => self.string().map(Json::String),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ if self.take("null") => Ok(Json::Null),
            _ if self.take("true") => Ok(Json::Bool(true)),
            _ if self.take("false") => Ok(Json::Bool(false)),
            _ => Err(self.expected("a JSON value")),
        }
    }

    fn array(&mut self, depth: usize) -> Result<Json, String> {
        let mut items = Vec::new();
        while self.has_element(items.is_empty(), "]")? {
            items.push(self.value(depth)?);
        }
        Ok(Json::Array(items))
    }

    fn object(&mut self, depth: usize) -> Result<Json, String> {
        let mut members = Vec::new();
        while self.has_element(members.is_empty(), "}")? {
            if self.next_token() != Some(b'"') {
                return Err(self.expected("a key in double quotes"));
            }
            let key = self.string()?;
            self.next_token();
            if !self.take(":") {
                return Err(self.expected("a colon"));
            }
            members.push((key, self.value(depth)?));
        }
        Ok(Json::Object(without_repeated_keys(members)))
    }

    /// Takes the opening bracket or a comma, and returns whether an element follows instead of the closing bracket.
    fn has_element(&mut self, is_first: bool, closing: &str) -> Result<bool, String> {
        self.at += usize::from(is_first);
        self.next_token();
        if self.take(closing) {
            return Ok(false);
        }
        if is_first || self.take(",") { Ok(true) } else { Err(self.expected(&format!("a comma or {closing}"))) }
    }

    fn string(&mut self) -> Result<String, String> {
        let bytes = self.text.as_bytes();
        let mut end = self.at + 1;
        while end < bytes.len() && bytes[end] != b'"' {
            end += if bytes[end] == b'\\' { 2 } else { 1 };
        }
        let text = bytes.get(self.at..=end).and_then(|literal| serde_json::from_slice(literal).ok());
        let text = text.ok_or_else(|| self.expected("a string with valid escapes that ends on its line"))?;
        self.at = end + 1;
        Ok(text)
    }

    fn number(&mut self) -> Result<Json, String> {
        let rest = &self.text[self.at..];
        let end = rest.find(|character| !matches!(character, '0'..='9' | '-' | '+' | '.' | 'e' | 'E'));
        let digits = &rest[..end.unwrap_or(rest.len())];
        serde_json::from_str::<serde::de::IgnoredAny>(digits).map_err(|_| self.expected("a JSON number"))?;
        self.at += digits.len();
        Ok(Json::Number(digits.to_owned()))
    }

    /// Skips white space and comments, and returns the byte that follows.
    fn next_token(&mut self) -> Option<u8> {
        loop {
            let rest = self.text[self.at..].trim_start_matches([' ', '\t', '\r', '\n']);
            self.at = self.text.len() - rest.len();
            let comment_bytes = match rest.as_bytes() {
                [b'/', b'/', ..] if self.has_comments => Some(rest.find(['\r', '\n']).unwrap_or(rest.len())),
                [b'/', b'*', ..] if self.has_comments => rest[2..].find("*/").map(|end| end + 4),
                _ => None,
            };
            match comment_bytes {
                Some(bytes) => self.at += bytes,
                None => return rest.bytes().next(),
            }
        }
    }

    fn take(&mut self, literal: &str) -> bool {
        let is_next = self.text[self.at..].starts_with(literal);
        self.at += if is_next { literal.len() } else { 0 };
        is_next
    }

    fn expected(&self, what: &str) -> String {
        let before = &self.text[..self.at];
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        format!("expected {what} at line {line}, column {column}")
    }
}

fn without_repeated_keys(members: Vec<(String, Json)>) -> Vec<(String, Json)> {
    let mut places: FxHashMap<&str, usize> = FxHashMap::default();
    let mut place_of = |key| {
        let next = places.len();
        *places.entry(key).or_insert(next)
    };
    let places: Vec<usize> = members.iter().map(|(key, _)| place_of(key.as_str())).collect();
    let mut unique = Vec::with_capacity(members.len());
    for (place, member) in places.into_iter().zip(members) {
        match unique.get_mut(place) {
            Some(earlier) => *earlier = member,
            None => unique.push(member),
        }
    }
    unique
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_and_digits_are_kept() {
        let text = "\u{feff}{ \"b\": 1, \"a\": [1.50, -9007199254740993e400, \"\\u001f\\u00e9\\\"\"],\r\n\"b\": {} }";
        let printed = r#"{"b":{},"a":[1.50,-9007199254740993e400,"\u001Fé\""]}"#;
        assert_eq!(Json::parse(text).unwrap().to_string(), printed);
    }

    #[test]
    fn comments_are_skipped_only_on_request() {
        let text = "/* a */ [1, // b\n 2] // c";
        assert_eq!(Json::parse_with_comments(text).unwrap().to_string(), "[1,2]");
        assert_eq!(Json::parse(text).unwrap_err(), "expected a JSON value at line 1, column 1");
    }

    #[test]
    fn an_error_has_its_line_and_column() {
        assert_eq!(Json::parse("{\n  \"é\": 1 2}").unwrap_err(), "expected a comma or } at line 2, column 10");
        for text in ["", "[1,]", "{\"a\":1,}", "01", "1.", "\"a", "\"\\", "\"\\é\"", "nul", "[] []", "{a:1}"] {
            assert!(Json::parse(text).is_err(), "{text}");
        }
        assert!(Json::parse(&"[".repeat(1_000_000)).unwrap_err().contains("levels of nesting"));
    }
}
