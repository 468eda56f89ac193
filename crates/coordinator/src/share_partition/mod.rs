//! A share partition (KIP-932): the delivery state of one partition for one share group, kept by the partition's
//! leader. The rules are those of Kafka's `SharePartition`. The caller provides record batches and the time, and
//! persists the returned writes.
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use planted_bugs::planted;
use record::Offset;

mod acknowledgement;
mod acquisition;
mod in_flight_batch;
mod persistence;
mod redelivery;

pub use acknowledgement::{AcknowledgeError, AcknowledgeType, Acknowledgement};
pub use acquisition::{AcquireMode, AcquireRequest, AcquiredRecords, FetchedBatches, LogBatch};
pub use in_flight_batch::RecordState;
use in_flight_batch::{InFlightBatch, RecordRun, common};
pub use persistence::{DeadLetterCause, DeadLetters, LoadError, StateBatch, StateWrite};

/// The in-flight records lie between `start` and `end`. The two are equal while nothing is in flight.
#[derive(Debug)]
pub struct SharePartition {
    /// The state epoch, which is bumped when the group's offsets are reset.
    state_epoch: i32,
    /// The share-partition start offset: all records below it are acknowledged or archived.
    start: Offset,
    /// The share-partition end offset: no record from this offset on has been acquired.
    end: Offset,
    /// The in-flight batches by their first offset. Offsets between batches have no records.
    batches: BTreeMap<Offset, InFlightBatch>,
    writes: u64,
    /// The records that were archived although their write has failed. No later change would persist them.
    unwritten: Vec<StateBatch>,
    /// No acquisition lock expires before this time.
    next_expiry: Instant,
}

/// The share group's configs, with the broker's defaults where the group sets none.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SharePartitionConfig {
    /// `share.renew.acknowledge.enable`
    pub allows_renewal: bool,
    /// `share.delivery.count.limit`
    pub deliveries_max: i16,
    /// Whether the group has a dead-letter queue topic.
    pub has_dead_letters: bool,
    /// `share.record.lock.duration.ms`
    pub lock_duration: Duration,
    /// `share.partition.max.record.locks`: the maximum distance between the start offset and the last acquired record.
    pub locks_max: i64,
}

impl SharePartition {
    pub fn start(&self) -> Offset {
        self.start
    }

    pub fn state_epoch(&self) -> i32 {
        self.state_epoch
    }

    /// The size of the in-flight window, including gaps and completed records.
    pub fn in_flight(&self) -> i64 {
        if self.batches.is_empty() { 0 } else { self.end.0 - self.start.0 }
    }

    pub fn batches_in_flight(&self) -> usize {
        self.batches.len()
    }

    /// The offset to fetch next: the first available in-flight record, or else the end of the in-flight window.
    pub fn next_fetch_offset(&self) -> Offset {
        let first = self.runs().find(|run| run.is_available());
        first.map_or(self.end, |run| run.offsets.start)
    }

    /// Whether a member could acquire any record. One unfinished record eventually fills the in-flight window.
    pub fn can_acquire(&self, config: &SharePartitionConfig) -> bool {
        self.next_fetch_offset() != self.end || self.in_flight() < config.locks_max
    }

    /// Drops the records below the new log start offset, even if they are acquired.
    pub fn log_start_moved(&mut self, log_start: Offset) {
        if log_start > self.start {
            self.forget_below(log_start);
        }
    }

    fn runs(&self) -> impl Iterator<Item = &RecordRun> {
        self.batches.values().flat_map(InFlightBatch::runs)
    }

    /// The keys of the in-flight batches that overlap `offsets`.
    fn within(&self, offsets: &Range<Offset>) -> Vec<Offset> {
        let Range { start, end } = *offsets;
        if start >= end {
            return Vec::new();
        }
        let before = self.batches.range(..start).next_back().filter(|(_, batch)| batch.offsets().end > start);
        before.into_iter().chain(self.batches.range(start..end)).map(|(first, _)| *first).collect()
    }

    /// Calls `change` on every run of in-flight records within `offsets`.
    fn change(&mut self, offsets: &Range<Offset>, mut change: impl FnMut(&mut RecordRun)) {
        for key in self.within(offsets) {
            let batch = self.batches.get_mut(&key).expect("the key is from this map");
            if common(&batch.offsets(), offsets) != batch.offsets() {
                batch.split();
            }
            batch.change(offsets, &mut change);
        }
    }

    /// Advances the start offset past acknowledged and archived records.
    fn advance_start(&mut self) {
        let is_passed = |run: &&RecordRun| {
            planted!(HolesArePassed if run.deliveries == 0 => return true);
            run.is_done()
        };
        let first = self.runs().find(|run| !is_passed(run)).map(|run| run.offsets.start);
        self.forget_below(first.unwrap_or(self.end));
    }

    fn forget_below(&mut self, start: Offset) {
        while let Some(entry) = self.batches.first_entry().filter(|entry| *entry.key() < start) {
            if let Some(rest) = entry.remove().starting_at(start) {
                self.batches.insert(rest.offsets().start, rest);
            }
        }
        self.start = self.start.max(start);
        self.end = self.end.max(self.start);
        if self.batches.is_empty() {
            self.start = self.end;
        }
    }

    /// Returns when an acquisition lock taken now expires, and schedules the expiry check.
    fn lock(&mut self, config: &SharePartitionConfig, now: Instant) -> Instant {
        let until = now + config.lock_duration;
        self.next_expiry = self.next_expiry.min(until);
        until
    }

    /// When to call [`SharePartition::expire`].
    pub fn next_deadline(&self) -> Option<Instant> {
        (self.next_expiry != Instant::NEVER).then_some(self.next_expiry)
    }
}

/// A member id, shared by all records that the member has acquired.
pub type MemberId = Arc<str>;
