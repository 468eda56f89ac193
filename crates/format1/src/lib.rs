//! Format 1 of the metadata log, which Ottla wrote before it used KRaft and Kafka's metadata records. Nothing writes this
//! format any more. This crate reads it, and migrates it at the first start of a newer build.
mod entries;
mod file_format;
mod log_reader;
mod migration;
mod record_decoder;
mod records;
mod replay;
mod snapshot;

pub use entries::{Entry, Inspected, LogId, Payload, Snapshot};
pub use log_reader::{OpenError, inspect};
pub use migration::{Migration, MigrationError};
pub use record_decoder::decode;
pub use records::{DecodeError, Record};
pub use replay::Format1;
