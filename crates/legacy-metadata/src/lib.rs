//! Format 1 of the metadata log, which Ottla wrote before it used KRaft and Kafka's metadata records. Nothing writes this
//! format any more. This crate reads it, and migrates it at the first start of a newer build.
mod kraft_migration;
mod log_entries;
mod log_file_format;
mod log_reader;
mod metadata_image_replay;
mod metadata_records;
mod record_decoder;
mod snapshot_reader;

pub use kraft_migration::{Migration, MigrationError};
pub use log_entries::{Entry, Inspected, LogId, Payload, Snapshot};
pub use log_reader::{OpenError, inspect};
pub use metadata_image_replay::Format1;
pub use metadata_records::{DecodeError, Record};
pub use record_decoder::decode;
