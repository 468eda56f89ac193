//! Validates a batch before the leader appends it, with the rules of Kafka's `ProduceRequest`, `LogValidator` and
//! `UnifiedLog`, in the same order. This runs outside the partition lock, so offsets are assigned later, by
//! `Validated::header_at`. Producer sequences and epochs are checked in `producer_state`.

mod error;
mod incremental_validator;
mod recompression;
mod record_checks;
#[cfg(test)]
mod tests;

pub use error::{RECORD_FAULTS_MAX, RecordFault, RecordFaults, ValidateError};
use record::batch::{BatchHeader, MAGIC};
use record::control_records::EndTxnMarker;
use record::{
    BatchError, BatchView, Compression, Decompressor, HEADER_BYTES, LeaderEpoch, Offset, Timestamp, TimestampType,
};

pub use incremental_validator::{Step, Validation};

use crate::log::VerificationGuard;
use crate::producer_state::{ProducerBatch, TransactionVersion};

/// The topic and broker configs that a batch is validated against.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Rules {
    /// `cleanup.policy` contains `compact`: every record needs a key.
    pub compacted: bool,
    /// `compression.type`.
    pub compression: CompressionPolicy,
    /// `max.message.bytes`, which limits the batch both as received and as stored.
    pub message_bytes_max: usize,
    /// `max.decompressed.message.bytes`, which limits each record of a compressed batch.
    pub record_bytes_max: usize,
    /// `segment.bytes`.
    pub segment_bytes_max: usize,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max_ms: i64,
    /// `message.timestamp.before.max.ms`.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
}

/// The defaults of Kafka 4.4.
impl Default for Rules {
    fn default() -> Rules {
        Rules {
            compacted: false,
            compression: CompressionPolicy::Producer,
            message_bytes_max: (1 << 20) + 12,
            record_bytes_max: i32::MAX as usize - 8,
            segment_bytes_max: 1 << 30,
            timestamp_after_max_ms: 3_600_000,
            timestamp_before_max_ms: i64::MAX,
            timestamp_type: TimestampType::CreateTime,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum CompressionPolicy {
    /// Keeps the codec that the producer chose.
    #[default]
    Producer,
    /// Recompresses batches that use a different codec. The level applies only to those.
    Codec { compression: Compression, level: Option<i32> },
}

/// The origin of a leader's append, like Kafka's `AppendOrigin`. Follower appends are not validated here.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Origin {
    /// A Produce request of this version.
    Client { produce_version: i16 },
    /// A coordinator on this broker, writing to an internal topic.
    Coordinator,
    /// A transaction marker, written under this transaction version.
    Marker(TransactionVersion),
    /// Transactional data that was verified with its coordinator, from a Produce request or from this broker.
    Verified { produce_version: Option<i16>, guard: VerificationGuard },
}

impl Origin {
    /// The version of the Produce request, or `None` if the append comes from this broker.
    pub fn produce_version(self) -> Option<i16> {
        match self {
            Origin::Client { produce_version } => Some(produce_version),
            Origin::Coordinator | Origin::Marker(_) => None,
            Origin::Verified { produce_version, .. } => produce_version,
        }
    }

    pub fn is_client(self) -> bool {
        self.produce_version().is_some()
    }
}

/// A validated batch, which only lacks its offsets.
#[derive(Clone, Debug)]
pub struct Validated {
    /// The codec of the batch as it will be stored.
    pub compression: Compression,
    pub last_offset_delta: i32,
    /// The log append time for the Produce response. Set only if the topic uses LogAppendTime.
    pub log_append_time: Option<Timestamp>,
    /// The marker, if the batch ends a transaction.
    pub marker: Option<EndTxnMarker>,
    pub max_timestamp: Timestamp,
    pub producer: Option<ProducerBatch>,
    pub record_count: i32,
    pub origin: Origin,
    header: BatchHeader,
    /// The size of the batch as it was received.
    verbatim_bytes: usize,
    /// The whole rewritten batch, if the received bytes could not be stored as they were.
    rebuilt: Option<Vec<u8>>,
}

/// Zstandard came with version 7 of Produce (KIP-110); older consumers could not read it.
const ZSTD_PRODUCE_VERSION_MIN: i16 = 7;

/// The largest batch size that does not overflow Kafka's 32-bit size computation.
const BATCH_BYTES_MAX: usize = i32::MAX as usize;

/// Validates one partition's records from a Produce request in a single call. `now` is the broker's wall-clock time.
pub fn validate(
    bytes: &[u8],
    rules: &Rules,
    origin: Origin,
    now: Timestamp,
    decompressor: &mut Decompressor,
) -> Result<Validated, ValidateError> {
    let mut validation = Validation::new(bytes, rules, origin, now, decompressor)?;
    loop {
        if let Step::Done(validated) = validation.step()? {
            return Ok(validated);
        }
    }
}

impl Validated {
    /// The size of the batch as it will be stored.
    pub fn size_bytes(&self) -> usize {
        self.rebuilt.as_ref().map_or(self.verbatim_bytes, Vec::len)
    }

    /// Returns the header to store, with the assigned base offset and leader epoch. `body` follows it.
    pub fn header_at(&self, base_offset: Offset, epoch: LeaderEpoch) -> BatchHeader {
        let mut header = self.header;
        header.assign(base_offset, epoch);
        header
    }

    /// Returns the records to store. `bytes` must be the input that was validated.
    pub fn body<'a>(&'a self, bytes: &'a [u8]) -> &'a [u8] {
        match &self.rebuilt {
            None => &bytes[HEADER_BYTES..self.verbatim_bytes],
            Some(rebuilt) => &rebuilt[HEADER_BYTES..],
        }
    }

    /// Whether the batch was rewritten, for example to change its compression.
    pub fn is_rebuilt(&self) -> bool {
        self.rebuilt.is_some()
    }
}

/// Requires exactly one batch of magic 2 (`ProduceRequest.validateRecords`). A partial batch after it is ignored, as in
/// `UnifiedLog.trimInvalidBytes`, and a partial first batch counts as none.
fn only_batch(bytes: &[u8], origin: Origin) -> Result<BatchView<'_>, ValidateError> {
    let produce_version = origin.produce_version().unwrap_or(i16::MAX);
    let batch = match BatchView::parse(bytes) {
        Ok(batch) => batch,
        Err(BatchError::Truncated { needed, .. }) if needed > BATCH_BYTES_MAX => {
            return Err(ValidateError::EndlessBatch);
        }
        Err(BatchError::Truncated { .. }) => return Err(ValidateError::NoBatch { produce_version }),
        Err(BatchError::UnsupportedMagic { magic }) if (0..MAGIC).contains(&magic) => {
            return Err(ValidateError::OldMagic { produce_version });
        }
        Err(error) => return Err(ValidateError::NotABatch(error)),
    };
    if produce_version < ZSTD_PRODUCE_VERSION_MIN && batch.compression() == Ok(Compression::Zstd) {
        return Err(ValidateError::ZstdNotAllowed { produce_version });
    }
    match BatchView::parse(&bytes[batch.size_bytes()..]) {
        Err(BatchError::Truncated { needed, .. }) if needed > BATCH_BYTES_MAX => Err(ValidateError::EndlessBatch),
        Err(BatchError::Truncated { .. }) => Ok(batch),
        Ok(_) => Err(ValidateError::ManyBatches { produce_version }),
        Err(BatchError::UnsupportedMagic { magic }) if (0..MAGIC).contains(&magic) => {
            Err(ValidateError::ManyBatches { produce_version })
        }
        Err(error) => Err(ValidateError::NotABatch(error)),
    }
}

/// The checks of Kafka's `UnifiedLog.analyzeAndValidateRecords`.
fn check_as_a_whole(batch: &BatchView<'_>, rules: &Rules, origin: Origin) -> Result<(), ValidateError> {
    let base_offset = batch.base_offset();
    if origin.is_client() && base_offset != Offset::ZERO {
        return Err(ValidateError::BaseOffset { base_offset });
    }
    let (size_bytes, size_bytes_max) = (batch.size_bytes(), rules.message_bytes_max);
    if size_bytes > size_bytes_max {
        return Err(ValidateError::TooLarge { size_bytes, size_bytes_max });
    }
    if !batch.crc_is_valid() {
        return Err(ValidateError::Corrupt { crc: batch.crc() });
    }
    Ok(())
}

/// The checks of Kafka's `LogValidator.validateBatch`.
fn check_header(batch: &BatchView<'_>, origin: Origin) -> Result<(), ValidateError> {
    if !origin.is_client() {
        return Ok(());
    }
    let (first, last) = (batch.base_offset(), batch.last_offset());
    let count = batch.record_count();
    let counted = last - first + 1;
    if counted <= 0 {
        return Err(ValidateError::OffsetRange { first, last });
    }
    if count <= 0 {
        return Err(ValidateError::RecordCount { count });
    }
    if counted != i64::from(count) {
        return Err(ValidateError::OffsetsAndCount { first, last, count });
    }
    if batch.is_control() {
        return Err(ValidateError::ControlBatch);
    }
    let base_sequence = batch.base_sequence();
    if batch.has_producer_id() && base_sequence.is_none() {
        return Err(ValidateError::Sequence { base_sequence, producer_id: batch.producer_id() });
    }
    Ok(())
}
