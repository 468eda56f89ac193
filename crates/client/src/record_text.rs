//! Writes records as text that a terminal or a spreadsheet only shows, and never acts on.
use search::{FoundRecord, Payload};

use crate::shell_words::is_invisible;

pub const CSV_HEADER: &str =
    "\"topic\",\"partition\",\"offset\",\"timestamp\",\"key\",\"value\",\"headers\",\"transaction\"\r\n";

/// Turns control and direction characters, except for tabs and line feeds, into escapes that are valid in JSON too.
/// Bytes that are not UTF-8 become `\xNN`.
pub fn escaped(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    escape(bytes, &mut |letter| text.push(letter));
    text
}

fn escape(bytes: &[u8], push: &mut dyn FnMut(char)) {
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match is_invisible(letter) && !matches!(letter, '\n' | '\t') {
                true => format!("\\u{:04x}", u32::from(letter)).chars().for_each(&mut *push),
                false => push(letter),
            }
        }
        chunk.invalid().escape_ascii().map(char::from).for_each(&mut *push);
    }
}

/// Returns a row below [`CSV_HEADER`]. The text is six times as large as the record at worst, so it is never copied.
pub fn csv_row(topic: &str, partition: i32, record: &FoundRecord) -> String {
    fn bytes(payload: &Option<Payload>) -> &[u8] {
        payload.as_ref().map_or(&[], |payload| &payload.bytes)
    }
    let headers = record.headers.iter().map(|(name, value)| [&name.bytes[..], b"=", bytes(value)].concat());
    let transaction = serde_json::json!(record.transaction);
    let mut row = String::new();
    for cell in [
        topic.as_bytes(),
        partition.to_string().as_bytes(),
        record.offset.to_string().as_bytes(),
        record.timestamp_ms.to_string().as_bytes(),
        bytes(&record.key),
        bytes(&record.value),
        &headers.collect::<Vec<_>>().join(&b','),
        transaction.as_str().unwrap_or_default().as_bytes(),
    ] {
        push_cell(&mut row, cell);
    }
    row + "\r\n"
}

/// A `'` comes before what a spreadsheet would take for a formula.
fn push_cell(row: &mut String, bytes: &[u8]) {
    row.push_str(if row.is_empty() { "\"" } else { ",\"" });
    let start = row.len();
    escape(bytes, &mut |letter| row.extend(std::iter::repeat_n(letter, if letter == '"' { 2 } else { 1 })));
    let cell = &row[start..];
    if cell.starts_with(['\t', '\n']) || cell.trim_start().starts_with(['=', '+', '-', '@']) {
        row.insert(start, '\'');
    }
    row.push('"');
}
