//! Prints rows of results as an aligned table or as JSON.
use std::time::Duration;

use clap::ValueEnum;
use client::shell_words::is_invisible;
use serde::Serialize;
use serde_json::{Map, Value};

use crate::command_error::Failure;
use crate::standard_streams::Console;

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, ValueEnum)]
pub enum Output {
    #[default]
    Table,
    /// One array of JSON objects
    Json,
}

/// A table with named columns. Column names have no spaces, so that `awk` can split the heading line.
#[derive(Debug)]
pub struct Table {
    columns: &'static [&'static str],
    rows: Vec<Vec<Value>>,
    has_sizes: bool,
}

impl Table {
    pub fn new(columns: &'static [&'static str]) -> Table {
        Table { columns, rows: Vec::new(), has_sizes: false }
    }

    /// Builds a table from the fields of `rows`. A column shows the field of its name in lower case, unless it is written
    /// as `HEADING=field`.
    pub fn of(columns: &'static [&'static str], rows: impl IntoIterator<Item = impl Serialize>) -> Table {
        let keys: Vec<String> = columns.iter().map(|column| heading_and_key(column).1).collect();
        let cells =
            |row: Value| keys.iter().map(|key| row.get(key).expect("each column names a field").clone()).collect();
        Table { columns, rows: rows.into_iter().map(to_json).map(cells).collect(), has_sizes: false }
    }

    /// Shows the fields that have `bytes` in their name with a unit. JSON keeps the exact numbers.
    pub fn with_sizes(self) -> Table {
        Table { has_sizes: true, ..self }
    }

    pub fn row(&mut self, row: Vec<Value>) {
        assert_eq!(row.len(), self.columns.len(), "a cell for each column");
        self.rows.push(row);
    }

    pub fn print(&self, output: Output, console: &mut Console) -> Result<(), Failure> {
        match output {
            Output::Table => {
                for line in self.lines() {
                    console.print(&line)?;
                }
                Ok(())
            }
            Output::Json => {
                let object = |row: &Vec<Value>| {
                    let names = self.columns.iter().map(|column| heading_and_key(column).1);
                    Value::Object(names.zip(row.iter().cloned()).collect::<Map<_, _>>())
                };
                console.print(&Value::Array(self.rows.iter().map(object).collect()).to_string())
            }
        }
    }

    /// Formats the table's lines. Each column is as wide as its widest cell, and numbers are right-aligned.
    pub fn lines(&self) -> Vec<String> {
        let head: Vec<String> = self.columns.iter().map(|column| heading_and_key(column).0.to_owned()).collect();
        let is_size: Vec<bool> =
            self.columns.iter().map(|it| self.has_sizes && heading_and_key(it).1.contains("bytes")).collect();
        let text =
            |(value, is_size): (&Value, &bool)| value.as_u64().filter(|_| *is_size).map_or_else(|| cell(value), size);
        let cells: Vec<Vec<String>> =
            self.rows.iter().map(|row| row.iter().zip(&is_size).map(text).collect()).collect();
        let width = |column: usize| {
            let widths = cells.iter().map(|row| row[column].chars().count());
            widths.max().unwrap_or(0).max(head[column].chars().count())
        };
        let widths: Vec<usize> = (0..self.columns.len()).map(width).collect();
        let is_number = |column: usize| {
            let mut values = self.rows.iter().map(|row| &row[column]);
            values.clone().any(Value::is_number) && values.all(|value| value.is_number() || value.is_null())
        };
        let right: Vec<bool> = (0..self.columns.len()).map(is_number).collect();
        let line = |row: &[String]| {
            let cells = row.iter().enumerate().map(|(column, cell)| match right[column] {
                true => format!("{cell:>width$}", width = widths[column]),
                false => format!("{cell:<width$}", width = widths[column]),
            });
            cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
        };

        std::iter::once(line(&head)).chain(cells.iter().map(|row| line(row))).collect()
    }
}

fn heading_and_key(column: &str) -> (&str, String) {
    let (heading, key) = column.split_once('=').unwrap_or((column, column));
    (heading, key.to_lowercase())
}

/// Converts a result to JSON, in which the keys of objects are sorted.
pub fn to_json(result: impl Serialize) -> Value {
    serde_json::to_value(result).expect("results have only strings as keys")
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => printable(text),
        Value::Array(values) => values.iter().map(cell).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

/// Escapes the characters that a terminal would obey instead of showing, since anybody may have chosen a name.
pub fn printable(text: &str) -> String {
    let mut printable = String::with_capacity(text.len());
    for letter in text.chars() {
        match is_invisible(letter) {
            true => printable.extend(letter.escape_default()),
            false => printable.push(letter),
        }
    }
    printable
}

/// Formats a count with its noun, as in "1 record" or "2 records".
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Formats ids as in "1,2,3".
pub fn listed(ids: &[i32]) -> String {
    match ids {
        [] => "-".to_owned(),
        ids => ids.iter().map(i32::to_string).collect::<Vec<_>>().join(","),
    }
}

/// Formats a size as in "512B" or "1.5GiB". It has no space, so that it is one word of a table's line.
pub fn size(bytes: u64) -> String {
    match (bytes.max(1).ilog2() / 10) as usize {
        0 => format!("{bytes}B"),
        power => format!("{:.1}{}iB", bytes as f64 / (1u64 << (10 * power)) as f64, &"KMGTPE"[power - 1..power]),
    }
}

/// Formats a time as in "45s", "3m20s" or "2h5m".
pub fn time_span(time: Duration) -> String {
    match time.as_secs() {
        seconds @ ..60 => format!("{seconds}s"),
        seconds @ ..3600 => format!("{}m{}s", seconds / 60, seconds % 60),
        seconds => format!("{}h{}m", seconds / 3600, seconds % 3600 / 60),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn columns_are_as_wide_as_they_must_be() {
        let mut table = Table::new(&["TOPIC", "LAG", "REPLICAS"]);
        table.row(vec![json!("a"), json!(12345), json!([1, 2])]);
        table.row(vec![json!("a-longer-name"), Value::Null, json!([])]);
        assert_eq!(
            table.lines(),
            ["TOPIC            LAG  REPLICAS", "a              12345  1,2", "a-longer-name      -"]
        );
    }
}
