//! Incremental validation of one batch, in short steps and bounded memory. A megabyte can decompress to a gigabyte of
//! records, which Kafka accepts. The caller can yield to other work between steps.

use record::control_records::EndTxnMarker;
use record::{
    BatchHeader, BatchView, BodyReader, Compression, CompressionError, Decompressor, PartialRead, PartialRecordReader,
    RecordError, Records, Timestamp, TimestampType,
};

use super::error::ValidateError;
use super::record_checks::RecordChecks;
use super::{CompressionPolicy, Origin, Rules, Validated, check_as_a_whole, check_header, only_batch, recompression};
use crate::producer_state::ProducerBatch;

/// A validation in progress: the batch header has been checked, and possibly some of the records.
pub struct Validation<'a> {
    batch: BatchView<'a>,
    rules: Rules,
    origin: Origin,
    now: Timestamp,
    source: Compression,
    target: Compression,
    body: BodyReader<'a>,
    records: PartialRecordReader,
    checks: RecordChecks,
}

pub enum Step {
    Done(Validated),
    /// The validation is not finished. The caller may yield before the next step.
    More,
}

/// How many bytes one step reads or decompresses. That takes a millisecond or two.
const STEP_BYTES: usize = 1 << 20;
/// A smaller chunk counts as this many bytes, so that a body of many empty chunks is also split into steps.
const CHUNK_BYTES_MIN: usize = 4 << 10;
/// Records that must be recompressed are buffered whole, up to this size or `REWRITTEN_TO_STORED_MAX` times
/// `max.message.bytes`, whichever is larger.
const REWRITTEN_BYTES_MAX: usize = 64 << 20;
const REWRITTEN_TO_STORED_MAX: usize = 16;

impl<'a> Validation<'a> {
    /// Checks the batch header and CRC. The records are checked by `step`.
    pub fn new(
        bytes: &'a [u8],
        rules: &Rules,
        origin: Origin,
        now: Timestamp,
        decompressor: &'a mut Decompressor,
    ) -> Result<Validation<'a>, ValidateError> {
        let batch = only_batch(bytes, origin)?;
        check_as_a_whole(&batch, rules, origin)?;
        let source = batch.compression()?;
        check_header(&batch, origin)?;
        let target = match rules.compression {
            CompressionPolicy::Producer => source,
            // Control batches are never compressed or rewritten.
            CompressionPolicy::Codec { .. } if batch.is_control() => source,
            CompressionPolicy::Codec { compression, .. } => compression,
        };
        let (is_held, record_bytes_max) = match source {
            Compression::None => (false, usize::MAX),
            _ => (source != target || batch.is_control(), rules.record_bytes_max),
        };
        let size_bytes_max = if is_held { held_bytes_max(rules) } else { usize::MAX };
        Ok(Validation {
            batch,
            rules: *rules,
            origin,
            now,
            source,
            target,
            body: BodyReader::new(decompressor, &batch, size_bytes_max, is_held)?,
            records: PartialRecordReader::new(&batch, record_bytes_max)?,
            checks: RecordChecks::new(source, target),
        })
    }

    /// Validates the next records. Must not be called again after an error or after `Done`.
    pub fn step(&mut self) -> Result<Step, ValidateError> {
        let mut work = 0;
        while work < STEP_BYTES {
            let window = self.body.window();
            let mut rest = window;
            let is_over = loop {
                if work + window.len() - rest.len() >= STEP_BYTES {
                    break None;
                }
                match self.records.next(&mut rest, self.body.is_complete()) {
                    Ok(PartialRead::Record(record)) => {
                        self.checks.check_record(&self.batch, &record, &self.rules, self.now)
                    }
                    Ok(PartialRead::NeedsMore) => break Some(false),
                    Ok(PartialRead::End) => break Some(true),
                    Err(error) => return Err(self.read_on_behind(error)),
                }
            };
            let taken = window.len() - rest.len();
            self.body.take(taken);
            match is_over {
                None => return Ok(Step::More),
                Some(true) => return self.finish().map(Step::Done),
                Some(false) => {
                    let chunk_bytes = self.body.more().map_err(|error| self.uncompressed_refusal(error))?;
                    work += chunk_bytes.max(CHUNK_BYTES_MIN);
                }
            }
        }
        Ok(Step::More)
    }

    /// Abandons the validation and returns the decompressor for reuse.
    pub fn into_decompressor(self) -> &'a mut Decompressor {
        self.body.into_decompressor()
    }

    /// If a field's length exceeds its record, Kafka reads on into the following data. If that data cannot be
    /// decompressed, Kafka reports the decompression error instead, and so does this function.
    fn read_on_behind(&mut self, error: RecordError) -> ValidateError {
        let claims_more = matches!(error, RecordError::BadHeaders { .. } | RecordError::BadStructure { .. });
        if claims_more
            && !self.body.is_complete()
            && let Err(unreadable) = self.body.more()
        {
            return self.uncompressed_refusal(unreadable);
        }
        self.refusal(error)
    }

    fn refusal(&self, error: RecordError) -> ValidateError {
        match error {
            RecordError::EndlessSize { index } if self.source == Compression::None => {
                ValidateError::EndlessRecordSize { index }
            }
            RecordError::TooLarge { size, .. } => {
                ValidateError::RecordTooLarge { size_bytes: size, size_bytes_max: self.rules.record_bytes_max }
            }
            error => ValidateError::Record(error),
        }
    }

    /// For an uncompressed topic, records too large to buffer would also be too large to store.
    fn uncompressed_refusal(&self, error: CompressionError) -> ValidateError {
        match error {
            CompressionError::TooLarge { size_bytes_max } if self.target == Compression::None => {
                ValidateError::RebuiltTooLarge {
                    size_bytes: size_bytes_max,
                    size_bytes_max: self.rules.message_bytes_max,
                }
            }
            error => ValidateError::Compression(error),
        }
    }

    fn finish(&mut self) -> Result<Validated, ValidateError> {
        let Validation { batch, ref rules, origin, now, source, target, ref body, ref mut checks, .. } = *self;
        if !checks.faults.is_empty() {
            return Err(ValidateError::Records(std::mem::take(&mut checks.faults)));
        }
        if source == target && source != Compression::None && !checks.offsets_in_sequence && origin.is_client() {
            // Kafka tries to rewrite a compressed batch with wrong offset deltas, but fails, having skipped keys and
            // values.
            return Err(ValidateError::NotRebuildable { reason: "Offsets of compressed records are not in sequence" });
        }
        // Kafka stores an uncompressed batch even if its offset deltas are not 0, 1, 2, which could give two records
        // the same offset. Ottla rewrites it.
        let keeps_bytes = source == target && (checks.offsets_in_sequence || !origin.is_client());
        let rebuilt =
            if keeps_bytes { None } else { Some(recompression::rebuild(&batch, body.kept(), rules, target, now)?) };
        let stored = match &rebuilt {
            None => batch,
            Some(bytes) => BatchView::parse(bytes).expect("a batch that was just built"),
        };
        if rebuilt.is_some() && stored.size_bytes() > rules.message_bytes_max {
            let (size_bytes, size_bytes_max) = (stored.size_bytes(), rules.message_bytes_max);
            return Err(ValidateError::RebuiltTooLarge { size_bytes, size_bytes_max });
        }
        if stored.size_bytes() > rules.segment_bytes_max {
            let (size_bytes, size_bytes_max) = (stored.size_bytes(), rules.segment_bytes_max);
            return Err(ValidateError::TooLargeForSegment { size_bytes, size_bytes_max });
        }

        let log_append_time = (rules.timestamp_type == TimestampType::LogAppendTime).then_some(now);
        let max_timestamp = log_append_time.unwrap_or(checks.max_timestamp);
        let mut header = BatchHeader::of(&stored);
        // The producer's max timestamp and timestamp type are not trusted, and are overwritten.
        header.set_max_timestamp(stored.body(), rules.timestamp_type, max_timestamp);
        Ok(Validated {
            compression: target,
            last_offset_delta: stored.last_offset_delta(),
            log_append_time,
            marker: marker(&batch, body),
            max_timestamp,
            producer: ProducerBatch::of(&batch),
            record_count: stored.record_count(),
            origin,
            header,
            verbatim_bytes: batch.size_bytes(),
            rebuilt,
        })
    }
}

fn held_bytes_max(rules: &Rules) -> usize {
    REWRITTEN_BYTES_MAX.max(rules.message_bytes_max.saturating_mul(REWRITTEN_TO_STORED_MAX))
}

fn marker(batch: &BatchView<'_>, body: &BodyReader<'_>) -> Option<EndTxnMarker> {
    if !batch.is_control() {
        return None;
    }
    let first = Records::new(batch, body.kept()).ok()?.next()?.ok()?;
    EndTxnMarker::parse(&first).ok()
}
