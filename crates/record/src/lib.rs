//! Kafka's record batch format: headers, records, compression and control records, and the id types (`Offset`,
//! `LeaderEpoch`, `ProducerId`, `TopicId`) that all higher layers use. The crate works on bytes and does no I/O.

pub mod batch;
pub mod builder;
mod checksum;
pub mod compression;
pub mod control_records;
pub mod ids;
pub mod partial_record;
mod read_committed;
pub mod record;
mod varint;

pub use batch::{BatchError, BatchHeader, BatchMut, BatchView, Batches, HEADER_BYTES};
pub use builder::BatchBuilder;
pub use checksum::{crc32c, crc32c_of_parts};
pub use compression::{BodyReader, Compression, CompressionError, Decompressor};
pub use ids::{
    BrokerId, LeaderEpoch, Offset, OffsetAndEpoch, ProducerEpoch, ProducerId, Sequence, Timestamp, TimestampType,
    TopicId, TopicPartition,
};
pub use partial_record::{PartialRead, PartialRecord, PartialRecordReader};
pub use read_committed::{BatchClass, ReadCommittedFilter};
pub use record::{Record, RecordError, Records};
