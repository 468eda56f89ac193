//! The files of an Iceberg table: columns and their evolution, Parquet, manifests and table metadata. The crate does no I/O.
mod avro_file;
mod bounds;
mod column_matcher;
mod column_names;
#[cfg(test)]
mod column_tests;
mod commit;
mod data_file;
mod data_file_writer;
mod dictionary;
mod file_merge;
mod manifest;
mod mapping;
mod metrics_modes;
mod page_reader;
mod pages;
mod parquet_file;
mod partition_spec;
mod positions;
mod record_decoder;
mod rows;
mod schema;
mod source_field;
mod table_metadata;
mod timestamp_column;
mod unused_schemas;

pub use commit::{Commit, CommitError, NewSnapshot};
pub use data_file::{ColumnMetrics, DataFile};
pub use data_file_writer::{Appended, DataFileWriter, Decoding, FILE_BYTES_MAX, Row};
pub use file_merge::{MergedFile, merge_files};
pub use manifest::{Manifest, ManifestEntry, Status};
pub use partition_spec::{Partition, Partitioning};
pub use positions::{Gap, LostRecords, POSITIONS_PROPERTY, Position, Positions, SnapshotMark};
pub use schema::{COLUMNS_PROPERTY, Field, TableSchema, Type};
pub use source_field::Mode;
pub use table_metadata::{Description, Snapshot, TableMetadata, Totals};
pub use timestamp_column::TimestampColumn;
