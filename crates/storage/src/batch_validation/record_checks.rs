//! Validates each record of a batch (`LogValidator.validateRecord`). This is done even if the batch is stored as
//! received, so that no unreadable batch gets into the log.

use record::{BatchView, Compression, PartialRecord, Timestamp, TimestampType};

use super::Rules;
use super::error::{RecordFault, RecordFaults};

/// The accumulated results of validating a batch's records.
pub(super) struct RecordChecks {
    /// `NONE` if no record has a timestamp.
    pub max_timestamp: Timestamp,
    /// Whether the offset deltas are 0, 1, 2 and so on.
    pub offsets_in_sequence: bool,
    pub faults: RecordFaults,
    count: i32,
    skips_bytes: bool,
}

impl RecordChecks {
    pub fn new(source: Compression, target: Compression) -> RecordChecks {
        RecordChecks {
            max_timestamp: Timestamp::NONE,
            offsets_in_sequence: true,
            faults: RecordFaults::default(),
            count: 0,
            // If a batch keeps its compression, Kafka skips keys and values, which shows in its error messages.
            skips_bytes: source != Compression::None && source == target,
        }
    }

    pub fn check_record(&mut self, batch: &BatchView<'_>, record: &PartialRecord, rules: &Rules, now: Timestamp) {
        if let Some(fault) = fault(batch, record, rules, now, self.skips_bytes) {
            self.faults.push(self.count, fault);
        }
        self.max_timestamp = self.max_timestamp.max(record.timestamp);
        self.offsets_in_sequence &= record.offset_delta == self.count;
        self.count += 1;
    }
}

fn fault(
    batch: &BatchView<'_>,
    record: &PartialRecord,
    rules: &Rules,
    now: Timestamp,
    skips_bytes: bool,
) -> Option<RecordFault> {
    if rules.compacted && record.key_bytes.is_none() {
        return Some(RecordFault::NoKey);
    }
    // The order follows `LogValidator.validateTimestamp`: on a CreateTime topic, the LogAppendTime flag is detected
    // only on records without a timestamp.
    if rules.timestamp_type == TimestampType::CreateTime && record.timestamp != Timestamp::NONE {
        let age_ms = now.0.wrapping_sub(record.timestamp.0);
        if age_ms > rules.timestamp_before_max_ms || age_ms.wrapping_neg() > rules.timestamp_after_max_ms {
            return Some(RecordFault::Timestamp {
                timestamp: record.timestamp,
                offset: record.offset,
                earliest: Timestamp(now.0.wrapping_sub(rules.timestamp_before_max_ms)),
                latest: Timestamp(now.0.wrapping_add(rules.timestamp_after_max_ms)),
            });
        }
        None
    } else if batch.timestamp_type() == TimestampType::LogAppendTime {
        // Kafka's message gives a null key or value as -1 bytes if it skipped the data, and as 0 bytes otherwise.
        let null = if skips_bytes { -1 } else { 0 };
        let length = |bytes: Option<usize>| bytes.map_or(null, |bytes| bytes as i64);
        Some(RecordFault::TimestampType {
            offset: record.offset,
            timestamp: record.timestamp,
            key_bytes: length(record.key_bytes),
            value_bytes: length(record.value_bytes),
            skips_bytes,
        })
    } else {
        None
    }
}
