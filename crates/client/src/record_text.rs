//! Writes records as text that a terminal or a spreadsheet only shows, and never acts on.
use inspection::search::{FoundRecord, Payload};

use crate::shell_words::is_invisible;

pub const CSV_HEADER: &str =
    "\"topic\",\"partition\",\"offset\",\"timestamp\",\"key\",\"value\",\"headers\",\"transaction\"\r\n";

/// Turns control and direction characters, except for tabs and line feeds, into escapes that are valid in JSON too.
/// Bytes that are not UTF-8 become `\xNN`.
pub fn escaped(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match is_invisible(letter) && !matches!(letter, '\n' | '\t') {
                true => text += &format!("\\u{:04x}", u32::from(letter)),
                false => text.push(letter),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// Returns a row below [`CSV_HEADER`]. A `'` comes before what a spreadsheet would take for a formula.
pub fn csv_row(topic: &str, partition: i32, record: &FoundRecord) -> String {
    let text = |payload: Option<&Payload>| payload.map(|payload| escaped(&payload.bytes)).unwrap_or_default();
    let headers = record.headers.iter().map(|(name, value)| format!("{}={}", text(Some(name)), text(value.as_ref())));
    let transaction = serde_json::json!(record.transaction);
    let cells = [
        topic.to_owned(),
        partition.to_string(),
        record.offset.to_string(),
        record.timestamp_ms.to_string(),
        text(record.key.as_ref()),
        text(record.value.as_ref()),
        headers.collect::<Vec<_>>().join(","),
        transaction.as_str().unwrap_or_default().to_owned(),
    ];
    let quoted = |cell: String| {
        let is_formula = cell.starts_with(['\t', '\n']) || cell.trim_start().starts_with(['=', '+', '-', '@']);
        format!("\"{}{}\"", if is_formula { "'" } else { "" }, cell.replace('"', "\"\""))
    };
    cells.map(quoted).join(",") + "\r\n"
}
