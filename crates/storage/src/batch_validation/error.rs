//! The reasons for rejecting a batch, with Kafka's error messages. Higher layers map them to error codes.

use std::fmt;

use record::compression::UnknownCompression;
use record::{BatchError, CompressionError, Offset, ProducerId, RecordError, Sequence, Timestamp, TopicPartition};

/// Why a batch is rejected. Each variant names the error code that Kafka 4.4 returns.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ValidateError {
    /// INVALID_RECORD
    BaseOffset { base_offset: Offset },
    /// UNKNOWN_SERVER_ERROR, since Kafka lets the codec's exception escape. Records that exceed Ottla's limit for
    /// recompression (`CompressionError::TooLarge`) get INVALID_RECORD, like an oversized record.
    Compression(CompressionError),
    /// INVALID_RECORD
    ControlBatch,
    /// CORRUPT_MESSAGE
    Corrupt { crc: u32 },
    /// UNKNOWN_SERVER_ERROR: the batch length overflows Kafka's 32-bit arithmetic.
    EndlessBatch,
    /// UNKNOWN_SERVER_ERROR: the length varint of an uncompressed record is too long. Kafka lets that exception escape
    /// only for uncompressed batches.
    EndlessRecordSize { index: i32 },
    /// INVALID_RECORD
    ManyBatches { produce_version: i16 },
    /// INVALID_RECORD
    NoBatch { produce_version: i16 },
    /// CORRUPT_MESSAGE: the length or the magic is invalid in every message format.
    NotABatch(BatchError),
    /// INVALID_RECORD
    OffsetRange { first: Offset, last: Offset },
    /// INVALID_RECORD
    OffsetsAndCount { first: Offset, last: Offset, count: i32 },
    /// INVALID_RECORD
    OldMagic { produce_version: i16 },
    /// UNKNOWN_SERVER_ERROR: the batch must be rewritten, and Kafka's `MemoryRecordsBuilder` would reject it.
    NotRebuildable { reason: &'static str },
    /// MESSAGE_TOO_LARGE: the batch is too large after recompression.
    RebuiltTooLarge { size_bytes: usize, size_bytes_max: usize },
    /// INVALID_RECORD
    Record(RecordError),
    /// INVALID_RECORD
    RecordCount { count: i32 },
    /// INVALID_RECORD
    RecordTooLarge { size_bytes: usize, size_bytes_max: usize },
    /// INVALID_TIMESTAMP if `RecordFaults::any_timestamp`, else INVALID_RECORD. The response lists the record errors.
    Records(RecordFaults),
    /// INVALID_RECORD
    Sequence { base_sequence: Sequence, producer_id: ProducerId },
    /// MESSAGE_TOO_LARGE
    TooLarge { size_bytes: usize, size_bytes_max: usize },
    /// RECORD_LIST_TOO_LARGE
    TooLargeForSegment { size_bytes: usize, size_bytes_max: usize },
    /// UNSUPPORTED_COMPRESSION_TYPE
    ZstdNotAllowed { produce_version: i16 },
}

/// The invalid records of one batch, by their index in it.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct RecordFaults {
    // The first `RECORD_FAULTS_MAX` faults, in order.
    kept: Vec<(i32, RecordFault)>,
    count: usize,
    any_timestamp: bool,
}

/// Kafka reports every invalid record. Beyond this limit Ottla only counts them, so that a small compressed batch
/// cannot cause a huge response.
pub const RECORD_FAULTS_MAX: usize = 10_000;

/// The minimum length of a batch in any message format (`LegacyRecord.RECORD_OVERHEAD_V0`).
const LENGTH_MIN: i32 = 14;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RecordFault {
    /// The record has no key, but the topic is compacted.
    NoKey,
    /// The record's timestamp is outside the range that the topic allows.
    Timestamp { timestamp: Timestamp, offset: Offset, earliest: Timestamp, latest: Timestamp },
    /// The producer has set the timestamp type to LogAppendTime.
    TimestampType { offset: Offset, timestamp: Timestamp, key_bytes: i64, value_bytes: i64, skips_bytes: bool },
}

impl RecordFaults {
    pub(super) fn push(&mut self, index: i32, fault: RecordFault) {
        self.count += 1;
        self.any_timestamp |= !matches!(fault, RecordFault::NoKey);
        if self.kept.len() < RECORD_FAULTS_MAX {
            self.kept.push((index, fault));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Whether any record has an invalid timestamp, which makes the error code INVALID_TIMESTAMP.
    pub fn any_timestamp(&self) -> bool {
        self.any_timestamp
    }

    /// The `record_errors` of the Produce response: each record's index in the batch, and a message.
    pub fn record_errors<'a>(&'a self, partition: &'a TopicPartition) -> impl Iterator<Item = (i32, String)> + 'a {
        self.kept.iter().map(|(index, fault)| (*index, fault.message(partition)))
    }

    /// The `error_message` of the Produce response.
    pub fn error_message(&self, partition: &TopicPartition) -> String {
        if self.any_timestamp {
            return "One or more records have been rejected due to invalid timestamp".to_string();
        }
        // This imitates how Java prints a list of `ProduceResponse.RecordError`.
        let first: Vec<String> = self
            .record_errors(partition)
            .take(3)
            .map(|(index, message)| format!("RecordError(batchIndex={index}, message='{message}')"))
            .collect();
        format!(
            "One or more records have been rejected due to {} record errors in total, and only showing the first \
             three errors at most: [{}]",
            self.count,
            first.join(", ")
        )
    }
}

impl RecordFault {
    fn message(&self, partition: &TopicPartition) -> String {
        match self {
            RecordFault::NoKey => {
                format!("Compacted topic cannot accept message without key in topic partition {partition}")
            }
            RecordFault::Timestamp { timestamp, offset, earliest, latest } => format!(
                "Timestamp {timestamp} of message with offset {offset} is out of range. The timestamp should be \
                 within [{earliest}, {latest}]"
            ),
            RecordFault::TimestampType { offset, timestamp, key_bytes, value_bytes, skips_bytes } => format!(
                "Invalid timestamp type in message {}DefaultRecord(offset={offset}, timestamp={timestamp}, \
                 key={key_bytes} bytes, value={value_bytes} bytes). Producer should not set timestamp type to \
                 LogAppendTime.",
                if *skips_bytes { "Partial" } else { "" }
            ),
        }
    }
}

impl ValidateError {
    /// The `error_message` of the Produce response. For most errors Kafka leaves it null.
    pub fn response_message(&self, partition: &TopicPartition) -> Option<String> {
        match self {
            // Kafka's `ByteBufferLogInputStream` throws these errors before any other validation.
            ValidateError::NotABatch(BatchError::UnsupportedMagic { magic }) => {
                Some(format!("Invalid magic found in record: {magic}"))
            }
            ValidateError::NotABatch(BatchError::TooSmall { length }) if *length < LENGTH_MIN => {
                Some(format!("Record size {length} is less than the minimum record overhead ({LENGTH_MIN})"))
            }
            ValidateError::Records(faults) => Some(faults.error_message(partition)),
            _ => None,
        }
    }

    /// Whether Kafka detects this error in `ProduceRequest.validateRecords`, and so returns no log start offset.
    pub fn is_of_request(&self) -> bool {
        matches!(
            self,
            ValidateError::EndlessBatch
                | ValidateError::ManyBatches { .. }
                | ValidateError::NoBatch { .. }
                | ValidateError::NotABatch(_)
                | ValidateError::OldMagic { .. }
                | ValidateError::ZstdNotAllowed { .. }
        )
    }

    /// The full error message, for the broker's application log.
    pub fn message(&self, partition: &TopicPartition) -> String {
        match self {
            ValidateError::BaseOffset { base_offset } => format!(
                "The baseOffset of the record batch in the append to {partition} should be 0, but it is {base_offset}"
            ),
            ValidateError::Compression(error) => format!("{error} in topic partition {partition}"),
            ValidateError::ControlBatch => {
                format!("Clients are not allowed to write control records in topic partition {partition}")
            }
            ValidateError::Corrupt { crc } => {
                format!("Record is corrupt (stored crc = {crc}) in topic partition {partition}.")
            }
            ValidateError::EndlessBatch => format!("Batch of more than 2 GiB in topic partition {partition}"),
            ValidateError::EndlessRecordSize { index } => {
                format!("Varint is too long in record {index} of a batch in topic partition {partition}")
            }
            ValidateError::ManyBatches { produce_version } => format!(
                "Produce requests with version {produce_version} are only allowed to contain exactly one record \
                 batch per partition"
            ),
            ValidateError::NoBatch { produce_version } => format!(
                "Produce requests with version {produce_version} must have at least one record batch per partition"
            ),
            ValidateError::NotABatch(error) => format!("Record is corrupt ({error}) in topic partition {partition}."),
            ValidateError::OffsetRange { first, last } => {
                format!("Batch has an invalid offset range: [{first}, {last}] in topic partition {partition}")
            }
            ValidateError::OffsetsAndCount { first, last, count } => format!(
                "Inconsistent batch offset range [{first}, {last}] and count of records {count} in topic partition \
                 {partition}"
            ),
            ValidateError::OldMagic { produce_version } => format!(
                "Produce requests with version {produce_version} are only allowed to contain record batches with \
                 magic version 2"
            ),
            ValidateError::NotRebuildable { reason } => format!("{reason} in topic partition {partition}"),
            ValidateError::RebuiltTooLarge { size_bytes, size_bytes_max } => format!(
                "Message batch size is {size_bytes} bytes in append to partition {partition} which exceeds the \
                 maximum configured size of {size_bytes_max}."
            ),
            ValidateError::Record(error) => format!("{error} in topic partition {partition}"),
            ValidateError::RecordCount { count } => {
                format!("Invalid reported count for record batch: {count} in topic partition {partition}")
            }
            ValidateError::RecordTooLarge { size_bytes, size_bytes_max } => format!(
                "Invalid record size: {size_bytes} exceeds the configured maximum record size of {size_bytes_max}."
            ),
            ValidateError::Records(faults) => faults.error_message(partition),
            ValidateError::Sequence { base_sequence, producer_id } => format!(
                "Invalid sequence number {base_sequence} in record batch with producerId {producer_id} in topic \
                 partition {partition}"
            ),
            ValidateError::TooLarge { size_bytes, size_bytes_max } => format!(
                "The record batch size in the append to {partition} is {size_bytes} bytes which exceeds the maximum \
                 configured value of {size_bytes_max})."
            ),
            ValidateError::TooLargeForSegment { size_bytes, size_bytes_max } => format!(
                "Message batch size is {size_bytes} bytes in append to partition {partition}, which exceeds the \
                 maximum configured segment size of {size_bytes_max}."
            ),
            ValidateError::ZstdNotAllowed { produce_version } => {
                format!("Produce requests with version {produce_version} are not allowed to use ZStandard compression")
            }
        }
    }
}

impl fmt::Display for ValidateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "batch refused: {self:?}")
    }
}

impl std::error::Error for ValidateError {}

impl From<CompressionError> for ValidateError {
    fn from(error: CompressionError) -> ValidateError {
        ValidateError::Compression(error)
    }
}

impl From<RecordError> for ValidateError {
    fn from(error: RecordError) -> ValidateError {
        ValidateError::Record(error)
    }
}

impl From<UnknownCompression> for ValidateError {
    fn from(unknown: UnknownCompression) -> ValidateError {
        ValidateError::Compression(CompressionError::Unknown(unknown))
    }
}
