//! Writes Kafka records as the rows of one Parquet file. Every record becomes a row: one that cannot be decoded keeps
//! its bytes in `kafka_value`, and has the reason in `kafka_error`.
use std::sync::Arc;

use bytes::Bytes;
use parquet::errors::ParquetError;
use record::{LeaderEpoch, Record};
use schemas::{Event, RecordType, Schema};

use crate::data_file::DataFile;
use crate::parquet_file::{ParquetFile, ROW_GROUP_BYTES};
use crate::rows::Rows;
use crate::schema::TableSchema;
use crate::source_field::{self as node, Mode};

/// A file is full at this size.
pub const FILE_BYTES_MAX: usize = 64 << 20;
/// A file is also full at this count, since the metadata of its row groups stays in memory however well they compress.
const ROW_GROUPS_MAX: usize = 64;
/// How many record types a writer keeps, and how much memory their schemas may take beside the newest one's.
const PLANS_MAX: usize = 256;
const PLAN_BYTES_MAX: usize = 32 << 20;
const ERROR_BYTES_MAX: usize = 1_000;
const TOO_LARGE: &str = "expands to more values than a row may have";

pub struct DataFileWriter {
    schema: TableSchema,
    rows: Rows,
    file: ParquetFile,
    /// The column of each of Kafka's own fields.
    kafka_columns: Columns,
    /// The record types that were seen, the oldest first.
    plans: Vec<Plan>,
    record_count: u64,
}

#[derive(Clone, Copy)]
pub struct Row<'a> {
    pub partition: i32,
    /// The epoch of the record's batch.
    pub leader_epoch: LeaderEpoch,
    pub record: &'a Record<'a>,
    /// The number of the value's schema, for `kafka_schema_id`. A GUID's number is known only to the registry.
    pub schema_id: Option<i32>,
    pub decoding: Decoding<'a>,
}

/// What to do with a record's value. It does not matter for a tombstone.
#[derive(Clone, Copy)]
pub enum Decoding<'a> {
    /// The value has no schema, and this sentence says why.
    Failed(&'a str),
    /// The value stays as it is, as in the mode `raw`.
    Raw,
    /// `payload` is what `SchemaId::of_record` returns. The writer knows a schema again by the address in its `Arc`.
    Schema { schema: &'a Arc<Schema>, payload: &'a [u8] },
}

#[derive(Debug, PartialEq)]
pub enum Appended {
    /// The row has a `kafka_error`.
    Failed,
    /// Nothing was appended. Commit this schema, and append the record to a new writer with the catalog's schema. The
    /// rows so far remain valid.
    NeedsSchema(Box<TableSchema>),
    Row,
}

/// How the records of one schema, or of one Protobuf message, become columns.
struct Plan {
    schema: Arc<Schema>,
    indexes: Vec<u8>,
    /// The type, with its columns unless the table must evolve first. The error is for `kafka_error`.
    mapped: Result<(RecordType, Option<Columns>), String>,
}

/// The column of each node, unless a user has dropped it.
type Columns = Vec<Option<usize>>;

enum Decoded {
    Completely,
    NeedsSchema(Box<TableSchema>),
    /// The columns lack a part of the value, or all of it.
    Partly,
}

impl DataFileWriter {
    /// `schema` is the catalog's. The error says why no row can be written to the table, and the remedy.
    pub fn new(schema: &TableSchema) -> Result<DataFileWriter, String> {
        let (rows, parquet_schema) = Rows::new(schema)?;
        let file = ParquetFile::new(parquet_schema, &rows.leaves).map_err(cannot_write)?;
        let kafka_columns = rows.columns_of(&schema.map_kafka(Mode::Schema).field_ids);
        Ok(DataFileWriter { schema: schema.clone(), rows, file, kafka_columns, plans: Vec::new(), record_count: 0 })
    }

    pub fn record_count(&self) -> u64 {
        self.record_count
    }

    /// The bytes that were written, plus the rows that are not yet compressed.
    pub fn size_bytes(&self) -> usize {
        self.file.size_bytes() + self.rows.size_bytes
    }

    /// Whether the file should end. It takes further rows all the same, such as the rest of a batch.
    pub fn is_full(&self) -> bool {
        self.size_bytes() >= FILE_BYTES_MAX || self.file.row_group_count() >= ROW_GROUPS_MAX
    }

    /// No record causes an error. After one, the writer must be dropped.
    pub fn append(&mut self, row: &Row<'_>) -> Result<Appended, String> {
        self.rows.begin_row();
        let decoded = match row.decoding {
            _ if row.record.value.is_none() => Ok(Decoded::Completely),
            Decoding::Failed(reason) => Err(reason.to_owned()),
            Decoding::Raw => Ok(Decoded::Partly),
            Decoding::Schema { schema, payload } => self.decode(schema, payload).inspect_err(|_| self.rows.clear_row()),
        };
        let (value, error) = match decoded {
            Ok(Decoded::NeedsSchema(schema)) => return Ok(Appended::NeedsSchema(schema)),
            Ok(Decoded::Completely) => (None, None),
            Ok(Decoded::Partly) => (row.record.value, None),
            Err(reason) => (row.record.value, Some(reason)),
        };
        self.write_kafka_columns(row, value, error.as_deref())?;
        self.rows.end_row();
        self.record_count += 1;
        if self.rows.size_bytes >= ROW_GROUP_BYTES {
            self.file.write_row_group(&mut self.rows.leaves).map_err(cannot_write)?;
            self.rows.size_bytes = 0;
        }
        Ok(if error.is_some() { Appended::Failed } else { Appended::Row })
    }

    /// Returns the bytes of the file, and its description for a manifest.
    pub fn finish(mut self) -> Result<(Vec<Bytes>, DataFile), String> {
        self.file.finish(&mut self.rows.leaves).map_err(cannot_write)
    }

    fn decode(&mut self, schema: &Arc<Schema>, payload: &[u8]) -> Result<Decoded, String> {
        let (indexes, body) = RecordType::split(schema, payload).map_err(|error| error.0)?;
        let known = self.plans.iter().rposition(|plan| Arc::ptr_eq(&plan.schema, schema) && plan.indexes == indexes);
        let index = known.unwrap_or_else(|| self.add_plan(schema, indexes));
        let (record_type, columns) = self.plans[index].mapped.as_ref().map_err(String::clone)?;
        // A null takes no byte in a payload and two in a column, so the limit must allow for some expansion.
        let bytes_max = ((1 << 20) + 1_000 * body.len()).min(2 * ROW_GROUP_BYTES + 2 * body.len());
        let (rows, mut unwritten, mut decoded) = (&mut self.rows, 0, Decoded::Completely);
        let size_bytes_max = rows.size_bytes + bytes_max;
        let mut visit = |node: usize, event: Event<'_>| {
            match (event, columns.as_ref().and_then(|columns| columns[node])) {
                (Event::Undeclared, _) => decoded = Decoded::Partly,
                (_, Some(column)) => rows.write(column, event)?,
                (Event::Bytes(bytes), None) => unwritten += 1 + bytes.len(),
                (_, None) => unwritten += 1,
            }
            if rows.size_bytes + unwritten > size_bytes_max { Err(TOO_LARGE) } else { Ok(()) }
        };
        record_type.walk(body, bytes_max, &mut visit).map_err(|error| error.0)?;
        if columns.is_some() {
            return Ok(decoded);
        }
        // The walk came first, so that bytes which only look like a schema's id add no columns.
        let evolved = self.schema.evolve(record_type)?.expect("the plan has found that the table must evolve");
        Ok(Decoded::NeedsSchema(Box::new(evolved)))
    }

    /// Returns the index of the new plan.
    fn add_plan(&mut self, schema: &Arc<Schema>, indexes: &[u8]) -> usize {
        let others = self.plans.iter().filter(|plan| !Arc::ptr_eq(&plan.schema, schema));
        if self.plans.len() == PLANS_MAX || others.map(|plan| plan.schema.size_bytes()).sum::<usize>() > PLAN_BYTES_MAX
        {
            self.plans.clear();
        }
        let mapped = RecordType::new(schema.clone(), indexes).map_err(|error| error.0).and_then(|record_type| {
            let mapping = self.schema.map_value(&record_type)?;
            Ok((record_type, mapping.evolved.is_none().then(|| self.rows.columns_of(&mapping.field_ids))))
        });
        self.plans.push(Plan { schema: schema.clone(), indexes: indexes.to_vec(), mapped });
        self.plans.len() - 1
    }

    fn write_kafka_columns(&mut self, row: &Row<'_>, value: Option<&[u8]>, error: Option<&str>) -> Result<(), String> {
        let mut write = |node: usize, event: Event<'_>| match self.kafka_columns[node] {
            Some(column) => self.rows.write(column, event).map_err(|reason| format!("A column of Kafka {reason}.")),
            None => Ok(()),
        };
        let integer = |number: Option<i64>| number.map_or(Event::Null, Event::Integer);
        let record = row.record;
        write(node::PARTITION, Event::Integer(row.partition.into()))?;
        write(node::OFFSET, Event::Integer(record.offset.0))?;
        write(node::LEADER_EPOCH, integer(Some(row.leader_epoch.0.into()).filter(|epoch| *epoch >= 0)))?;
        // A record without a timestamp has -1.
        write(node::TIMESTAMP, integer(record.timestamp.0.checked_mul(1000).filter(|time| *time != -1000)))?;
        write(node::KEY, record.key.map_or(Event::Null, Event::Bytes))?;
        write(node::HEADERS, Event::Begin)?;
        for (key, value) in record.headers.iter() {
            write(node::HEADERS, Event::Item)?;
            write(node::HEADER, Event::Begin)?;
            write(node::HEADER_KEY, Event::Bytes(String::from_utf8_lossy(key).as_bytes()))?;
            write(node::HEADER_VALUE, value.map_or(Event::Null, Event::Bytes))?;
            write(node::HEADER, Event::End)?;
        }
        write(node::HEADERS, Event::End)?;
        write(node::VALUE, value.map_or(Event::Null, Event::Bytes))?;
        write(node::SCHEMA_ID, integer(row.schema_id.map(i64::from)))?;
        let error = error.map(|text| &text.as_bytes()[..text.floor_char_boundary(ERROR_BYTES_MAX)]);
        write(node::ERROR, error.map_or(Event::Null, Event::Bytes))
    }
}

fn cannot_write(error: ParquetError) -> String {
    format!("A Parquet file could not be written: {error}.")
}
