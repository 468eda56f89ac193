//! Parses the records that `ottla produce` reads from stdin: lines with or without a key, or JSON objects.
use client::producer::ProducerRecord;
use serde_json::Value;

use crate::command_error::Failure;
use crate::record_format::from_base64;
use crate::text_encoding::{MARK, not_utf_8};

/// The input format, and the key and headers that all records share.
#[derive(Clone, Debug, Default)]
pub struct InputOptions {
    pub delimiter: Vec<u8>,
    pub empty_is_null: bool,
    pub headers: Vec<(String, String)>,
    pub is_json: bool,
    pub key: Option<String>,
    pub key_separator: Option<Vec<u8>>,
}

/// Splits input chunks of any length into records.
pub struct RecordReader {
    options: InputOptions,
    rest: Vec<u8>,
    /// The part of `rest` before this index has already been searched for a delimiter.
    searched: usize,
    number: u64,
    has_begun: bool,
}

/// The size limit of one input record. No broker accepts a larger one, so such an input probably lacks delimiters.
const RECORD_BYTES_MAX: usize = 128 << 20;

impl RecordReader {
    pub fn new(options: InputOptions) -> RecordReader {
        RecordReader { options, rest: Vec::new(), searched: 0, number: 0, has_begun: false }
    }

    /// Parses a chunk, and adds the completed records to `records`. After an error, `records` has those before the
    /// invalid one.
    pub fn take(&mut self, chunk: &[u8], records: &mut Vec<ProducerRecord>) -> Result<(), Failure> {
        self.rest.extend_from_slice(chunk);
        if !self.has_begun {
            if MARK.starts_with(&self.rest) && self.rest.len() < MARK.len() {
                return Ok(()); // The next chunk may complete a byte-order mark.
            }
            self.has_begun = true;
            self.skip_byte_order_mark()?;
        }
        let mut start = 0;
        while let Some(end) = self.delimiter(start) {
            let line = self.rest[start..end].to_vec();
            records.extend(self.record(&line)?);
            start = end + self.options.delimiter.len();
        }
        self.rest.drain(..start);
        self.searched = self.rest.len().saturating_sub(self.options.delimiter.len() - 1);
        if self.rest.len() > RECORD_BYTES_MAX {
            return Err(Failure::new(format!("record {} is larger than {RECORD_BYTES_MAX} bytes", self.number + 1)));
        }
        Ok(())
    }

    /// Skips the byte-order mark that some editors write before UTF-8, and refuses UTF-16.
    fn skip_byte_order_mark(&mut self) -> Result<(), Failure> {
        match &self.rest[..] {
            [0xef, 0xbb, 0xbf, ..] => drop(self.rest.drain(..MARK.len())),
            [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => {
                let remedy = "convert it: iconv -f UTF-16 -t UTF-8";
                return Err(Failure::new("the input is UTF-16, and records are read as UTF-8").remedy(remedy));
            }
            _ => {}
        }
        Ok(())
    }

    /// Adds the last record, if the input has ended without a final delimiter.
    pub fn finish(&mut self, records: &mut Vec<ProducerRecord>) -> Result<(), Failure> {
        let rest = std::mem::take(&mut self.rest);
        if !rest.is_empty() {
            records.extend(self.record(&rest)?);
        }
        Ok(())
    }

    fn delimiter(&self, start: usize) -> Option<usize> {
        let delimiter = self.options.delimiter.as_slice();
        let from = if start == 0 { self.searched } else { start };
        match delimiter {
            [single] => self.rest[from..].iter().position(|byte| byte == single).map(|at| from + at),
            _ => self.rest[from..].windows(delimiter.len()).position(|window| window == delimiter).map(|at| from + at),
        }
    }

    fn record(&mut self, line: &[u8]) -> Result<Option<ProducerRecord>, Failure> {
        self.number += 1;
        let mut input = match self.options.is_json {
            true if line.iter().all(u8::is_ascii_whitespace) => return Ok(None),
            true => self.json(line)?,
            false => self.line(line)?,
        };
        let common = self.options.headers.iter().map(|(name, value)| (name.clone().into(), Some(value.clone().into())));
        input.headers.extend(common);
        input.number = self.number;
        Ok(Some(input))
    }

    fn line(&self, line: &[u8]) -> Result<ProducerRecord, Failure> {
        let mut key = self.options.key.clone().map(String::into_bytes);
        let mut value = line;
        if let Some(separator) = &self.options.key_separator {
            let at = line.windows(separator.len()).position(|window| window == separator.as_slice());
            let at = at.ok_or_else(|| {
                let what =
                    format!("record {} has no {}", self.number, String::from_utf8_lossy(separator).escape_debug());
                Failure::new(what).remedy("every line needs the separator of --key-separator")
            })?;
            key = Some(line[..at].to_vec());
            value = &line[at + separator.len()..];
        }
        let value = if self.options.empty_is_null && value.is_empty() { None } else { Some(value.to_vec()) };
        Ok(ProducerRecord { key, value, ..ProducerRecord::default() })
    }

    fn json(&self, line: &[u8]) -> Result<ProducerRecord, Failure> {
        let wrong = |what: String| {
            Failure::new(format!("record {}: {what}", self.number))
                .remedy(r#"write {"key":"k","value":"v","headers":[{"name":"n","value":"x"}]}, one object per line"#)
        };
        let text = line.trim_ascii();
        if str::from_utf8(text).is_err() {
            return Err(not_utf_8(format!("record {}: is not UTF-8, as JSON has to be", self.number)));
        }
        if text.starts_with(b"[") {
            let failure =
                Failure::new(format!("record {}: a JSON array, and each line should be an object", self.number));
            return Err(failure.remedy("jq -c '.[]' makes lines of it"));
        }
        if let (Some(object), true) = (text.strip_suffix(b","), text.starts_with(b"{"))
            && serde_json::from_slice::<Value>(object).is_ok()
        {
            return Err(wrong("a comma follows the object".to_owned()));
        }
        let object: Value = serde_json::from_slice(line).map_err(|error| wrong(error.to_string()))?;
        if !object.is_object() {
            return Err(wrong("is not a JSON object".to_owned()));
        }
        let mut headers = Vec::new();
        for header in object["headers"].as_array().into_iter().flatten() {
            let name = header["name"].as_str().ok_or_else(|| wrong("a header has no name".to_owned()))?;
            headers.push((name.as_bytes().to_vec(), bytes_of(header, "value").map_err(wrong)?));
        }
        let key = bytes_of(&object, "key").map_err(wrong)?;
        let key = key.or_else(|| self.options.key.clone().map(String::into_bytes));
        let value = bytes_of(&object, "value").map_err(wrong)?;
        let value = value.filter(|value| !(self.options.empty_is_null && value.is_empty()));
        Ok(ProducerRecord { headers, key, number: 0, timestamp_ms: object["timestamp"].as_i64(), value })
    }
}

/// Returns the bytes of a JSON field: a string's text, the decoded `_base64` variant, or any other value as JSON text.
fn bytes_of(object: &Value, name: &str) -> Result<Option<Vec<u8>>, String> {
    if let Some(text) = object[format!("{name}_base64")].as_str() {
        return from_base64(text).map(Some).ok_or_else(|| format!("{name}_base64 is not base64"));
    }
    Ok(match &object[name] {
        Value::Null => None,
        Value::String(text) => Some(text.as_bytes().to_vec()),
        other => Some(other.to_string().into_bytes()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines() -> InputOptions {
        InputOptions { delimiter: b"\n".to_vec(), ..InputOptions::default() }
    }

    fn read(options: InputOptions, chunks: &[&str]) -> Vec<(Option<String>, Option<String>)> {
        let mut reader = RecordReader::new(options);
        let mut records: Vec<ProducerRecord> = Vec::new();
        for chunk in chunks {
            reader.take(chunk.as_bytes(), &mut records).unwrap();
        }
        reader.finish(&mut records).unwrap();
        let text = |bytes: Option<Vec<u8>>| bytes.map(|bytes| String::from_utf8(bytes).unwrap());
        records.into_iter().map(|record| (text(record.key), text(record.value))).collect()
    }

    fn some(key: &str, value: &str) -> (Option<String>, Option<String>) {
        (Some(key.to_owned()), Some(value.to_owned()))
    }

    #[test]
    fn chunks_may_end_anywhere() {
        let value = |text: &str| (None, Some(text.to_owned()));
        assert_eq!(read(lines(), &["a\nb", "c\n\n", "d"]), [value("a"), value("bc"), value(""), value("d")]);
        let options = InputOptions { delimiter: b"--".to_vec(), ..InputOptions::default() };
        assert_eq!(read(options, &["a-", "-b", "---", "c"]), [value("a"), value("b"), value("-c")]);
    }

    #[test]
    fn keys_stand_before_the_first_separator() {
        let options = InputOptions { key_separator: Some(b":".to_vec()), empty_is_null: true, ..lines() };
        assert_eq!(
            read(options.clone(), &["k:v:w\n:x\nd:\n"]),
            [some("k", "v:w"), some("", "x"), (Some("d".to_owned()), None)]
        );
        let mut before = Vec::new();
        let failure = RecordReader::new(options).take(b"a:b\nno key\nc:d\n", &mut before).unwrap_err();
        assert_eq!((failure.what.as_str(), before.len()), ("record 2 has no :", 1));
        let options = InputOptions { key: Some("all".to_owned()), ..lines() };
        assert_eq!(read(options, &["v"]), [some("all", "v")]);
    }

    #[test]
    fn json_is_what_consume_writes() {
        let options = InputOptions { is_json: true, headers: vec![("h".into(), "1".into())], ..lines() };
        let mut reader = RecordReader::new(options);
        let text = concat!(
            r#"{"topic":"t","partition":1,"offset":7,"timestamp":5,"key":"k","value_base64":"/yI=","headers":[{"name":"n","value":null}]}"#,
            "\n\n",
            r#"{"value":{"nested":[1]}}"#
        );
        let mut records = Vec::new();
        reader.take(text.as_bytes(), &mut records).unwrap();
        reader.finish(&mut records).unwrap();
        assert_eq!(records.len(), 2);
        assert_eq!(records[0].value.as_deref(), Some(b"\xff\"".as_slice()));
        assert_eq!(records[0].timestamp_ms, Some(5));
        assert_eq!(records[0].headers, [(b"n".to_vec(), None), (b"h".to_vec(), Some(b"1".to_vec()))]);
        assert_eq!(records[1].value.as_deref(), Some(br#"{"nested":[1]}"#.as_slice()));
        assert_eq!((records[1].key.as_deref(), records[1].number), (None, 3));
        for wrong in ["[]", "{", r#"{"value_base64":"?"}"#, r#"{"headers":[{}]}"#] {
            let options = InputOptions { is_json: true, ..lines() };
            assert!(
                RecordReader::new(options).take(format!("{wrong}\n").as_bytes(), &mut Vec::new()).is_err(),
                "{wrong}"
            );
        }
    }

    #[test]
    fn files_as_editors_save_them_are_read_or_refused_with_the_cause() {
        let json = InputOptions { is_json: true, ..lines() };
        let value = (None, Some("a".to_owned()));
        for chunks in [&["\u{feff}{\"value\":\"a\"}\r\n"][..], &["\u{feff}", "{\"value\":\"a\"}"]] {
            assert_eq!(read(json.clone(), chunks), std::slice::from_ref(&value));
        }
        assert_eq!(read(lines(), &["\u{feff}a\n"]), [value]);
        let refused = |bytes: &[u8]| RecordReader::new(json.clone()).take(bytes, &mut Vec::new()).unwrap_err().what;
        assert!(refused(b"\xff\xfe{\0\n\0").contains("UTF-16"));
        assert!(refused(b"{\"value\":\"\xe9\"}\n").contains("not UTF-8"));
        assert!(refused(b"[{\"value\":\"a\"}]\n").contains("JSON array"));
        assert!(refused(b"{\"value\":\"a\"},\n").contains("comma"));
        // The byte-order mark may be split across two chunks.
        let (mut reader, mut records) = (RecordReader::new(json.clone()), Vec::new());
        reader.take(b"\xef\xbb", &mut records).unwrap();
        reader.take(b"\xbf{}\n", &mut records).unwrap();
        assert_eq!(records.len(), 1);
    }
}
