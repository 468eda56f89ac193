//! Tests of the columns and data files. The reader of the crate `parquet` is the judge of the files.
mod evolution;
mod files;
mod values;

use std::sync::Arc;

use bytes::Bytes;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::Field as Cell;
use record::{LeaderEpoch, Offset, Record, Timestamp};
use schemas::{EncodeOptions, Format, Schema, Validation};

use crate::{Appended, DataFile, DataFileWriter, Decoding, Mode, Row, TableSchema};

fn parse(format: Format, text: &str) -> Arc<Schema> {
    Arc::new(Schema::parse(format, text, &[], Validation::Strict).unwrap())
}

/// An Avro record with these fields, each as its name and its type. The type can be followed by other keys.
fn avro(fields: &[(&str, &str)]) -> Arc<Schema> {
    let fields: Vec<_> = fields.iter().map(|(name, kind)| format!(r#"{{"name":"{name}","type":{kind}}}"#)).collect();
    parse(Format::Avro, &format!(r#"{{"type":"record","name":"R","fields":[{}]}}"#, fields.join(",")))
}

fn protobuf(text: &str) -> Arc<Schema> {
    let imports = ["timestamp", "wrappers", "struct"].map(|name| format!("import \"google/protobuf/{name}.proto\";"));
    parse(Format::Protobuf, &format!("syntax = \"proto3\"; {} {text}", imports.concat()))
}

fn encode(schema: &Schema, json: &str) -> Vec<u8> {
    let mut payload = Vec::new();
    schema.encode(json, &EncodeOptions::default(), &mut payload).unwrap();
    payload
}

/// Returns the schema as a writer on another broker reads it from the catalog.
fn stored(schema: &TableSchema) -> TableSchema {
    TableSchema::from_json(&schema.to_json(0), schema.last_column_id, schema.property().as_deref()).unwrap()
}

fn new_table() -> TableSchema {
    stored(&stored(&TableSchema::base(Mode::Schema)).evolve_to_mode(Mode::Schema).unwrap())
}

fn record(offset: i64, value: Option<&[u8]>) -> Record<'_> {
    let (headers, offset, timestamp) = (Default::default(), Offset(offset), Timestamp(1_000 + offset));
    Record { attributes: 0, headers, key: None, offset, offset_delta: 0, size_bytes: 0, timestamp, value }
}

fn row<'a>(record: &'a Record<'a>, decoding: Decoding<'a>) -> Row<'a> {
    Row { partition: 3, leader_epoch: LeaderEpoch(5), record, schema_id: Some(7), decoding }
}

/// Writes the payloads to one file. Only the first one may evolve the table.
fn write(table: &mut TableSchema, schema: &Arc<Schema>, payloads: &[Vec<u8>]) -> (Bytes, DataFile) {
    let mut writer = DataFileWriter::new(table).unwrap();
    for (offset, payload) in payloads.iter().enumerate() {
        let record = record(offset as i64, Some(payload));
        let row = row(&record, Decoding::Schema { schema, payload });
        if let Appended::NeedsSchema(evolved) = writer.append(&row).unwrap() {
            assert_eq!((offset, writer.record_count()), (0, 0));
            *table = stored(&evolved);
            writer = DataFileWriter::new(table).unwrap();
            assert_eq!(writer.append(&row), Ok(Appended::Row));
        }
    }
    finish(writer)
}

fn finish(writer: DataFileWriter) -> (Bytes, DataFile) {
    let (chunks, file) = writer.finish().unwrap();
    let bytes = Bytes::from(chunks.concat());
    assert_eq!(file.size_bytes, bytes.len() as u64);
    (bytes, file)
}

/// Prints the cells of each row that are not null, from the column with the index `first` on.
fn read(file: &Bytes, first: usize) -> Vec<String> {
    let reader = SerializedFileReader::new(file.clone()).unwrap();
    reader.get_row_iter(None).unwrap().map(|row| print_cells(&row.unwrap(), first)).collect()
}

fn print_cells(row: &parquet::record::Row, first: usize) -> String {
    let cells = row.get_column_iter().skip(first).filter(|(_, cell)| **cell != Cell::Null);
    cells.map(|(name, cell)| format!("{name}={}", print(cell))).collect::<Vec<_>>().join(" ")
}

fn print(cell: &Cell) -> String {
    match cell {
        Cell::Group(row) => format!("({})", print_cells(row, 0)),
        Cell::ListInternal(list) => format!("[{}]", list.elements().iter().map(print).collect::<Vec<_>>().join(",")),
        Cell::MapInternal(map) => {
            let entries = map.entries().iter().map(|(key, value)| format!("{}:{}", print(key), print(value)));
            format!("{{{}}}", entries.collect::<Vec<_>>().join(","))
        }
        Cell::Bytes(bytes) => format!("<{}>", bytes.data().escape_ascii()),
        Cell::Str(text) => text.clone(),
        Cell::Date(days) => format!("{days}d"),
        Cell::TimeMicros(time) | Cell::TimestampMicros(time) => format!("{time}us"),
        other => other.to_string(),
    }
}
