//! Redelivers released records. After several failed deliveries, records are delivered in ever smaller groups, and
//! finally alone, so that one poison record does not get its neighbours archived.
use std::ops::Range;

use record::Offset;

use super::SharePartitionConfig;
use super::acquisition::{AcquireMode, AcquiredRecords, Acquisition};
use super::in_flight_batch::{InFlightBatch, RecordRun, RecordState, common, len};

/// The lowest delivery count at which redelivery is throttled.
const THROTTLE_AFTER_MIN: i16 = 2;

impl SharePartitionConfig {
    /// The delivery count from which records are redelivered in smaller groups.
    fn throttle_after(&self) -> i16 {
        THROTTLE_AFTER_MIN.max(self.deliveries_max.saturating_add(1) / 2)
    }
}

impl InFlightBatch {
    /// Whether a record in `offsets` was delivered so often that the batch must be redelivered in smaller groups.
    pub(super) fn is_throttled(&self, offsets: &Range<Offset>, config: &SharePartitionConfig) -> bool {
        let is_meant = |run: &&RecordRun| run.is_available() && !common(&run.offsets, offsets).is_empty();
        self.runs().iter().filter(is_meant).any(|run| run.deliveries >= config.throttle_after())
    }

    pub(super) fn acquire(
        &mut self,
        offsets: &Range<Offset>,
        records_max: i64,
        is_throttled: bool,
        acquisition: &Acquisition<'_>,
        acquired: &mut Vec<AcquiredRecords>,
    ) {
        let (own, is_limited) = (self.offsets(), acquisition.wanted.mode == AcquireMode::RecordLimit);
        let is_whole = common(&own, offsets) == own && !(is_limited && len(&own) > records_max) && !is_throttled;
        if let Some(run) = self.whole() {
            if !run.is_available() {
                return;
            }
            if is_whole {
                run.take(acquisition);
                return acquired.push(AcquiredRecords { offsets: own, deliveries: run.deliveries });
            }
            self.split();
        }
        let records_max = if is_limited { records_max } else { i64::MAX };
        let before = acquired.len();
        for offsets in self.portion(offsets, records_max, acquisition.config) {
            self.change(&offsets, |run| {
                run.take(acquisition);
                let next = AcquiredRecords { offsets: run.offsets.clone(), deliveries: run.deliveries };
                match acquired[before..].last_mut() {
                    Some(last) if last.is_followed_by(&next) => last.offsets.end = next.offsets.end,
                    _ => acquired.push(next),
                }
            });
        }
    }

    /// The ranges of a split batch that one fetch may acquire.
    fn portion(&self, offsets: &Range<Offset>, records_max: i64, config: &SharePartitionConfig) -> Vec<Range<Offset>> {
        let (mut portion, mut taken, mut portion_max) = (Vec::new(), 0, None);
        for run in self.runs().iter().filter(|run| run.is_available()) {
            let range = common(&run.offsets, offsets);
            if range.is_empty() {
                continue;
            }
            let is_last_try = config.deliveries_max > THROTTLE_AFTER_MIN && run.deliveries == config.deliveries_max - 1;
            if is_last_try && taken > 0 {
                break;
            }
            if run.deliveries >= config.throttle_after() && portion_max.is_none() {
                let halvings = u32::from((run.deliveries - config.throttle_after() + 1).unsigned_abs());
                portion_max = Some(self.records().checked_shr(halvings).unwrap_or(0).max(1));
            }
            // As in Kafka, the limit is ignored if the fetch already exceeds it at the first throttled record.
            let portion_left = portion_max.map(|max| max - taken).filter(|left| *left > 0).unwrap_or(i64::MAX);
            let left = if is_last_try { 1 } else { portion_left.min(records_max - taken) };
            let records = len(&range).min(left);
            portion.push(range.start..Offset(range.start.0 + records));
            taken += records;
            if records == left {
                break;
            }
        }
        portion
    }
}

impl AcquiredRecords {
    fn is_followed_by(&self, next: &AcquiredRecords) -> bool {
        self.offsets.end == next.offsets.start && self.deliveries == next.deliveries
    }
}

impl RecordRun {
    fn take(&mut self, acquisition: &Acquisition<'_>) {
        self.state = RecordState::Acquired;
        self.deliveries = self.deliveries.saturating_add(1);
        self.owner = Some(acquisition.wanted.member.clone());
        self.locked_until = Some(acquisition.locked_until);
    }
}
