//! A share partition (KIP-932): how far a share group is in one partition, as the partition's leader keeps it. It knows
//! which records are given to whom, how often, and which are done. Rules of Kafka's `SharePartition`. Knows no log, no
//! clock, no session and no coordinator: the caller brings batches and the time, and writes what is returned.
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use record::Offset;

use crate::planted_bugs::{Mutant, has};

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

/// `start <= end`; equal while nothing is in flight. Every batch in flight lies between them.
#[derive(Debug)]
pub struct SharePartition {
    /// The epoch of the group's state, which is made anew when its offsets are set.
    state_epoch: i32,
    /// All records below this offset are done.
    start: Offset,
    /// No record from this offset on has been given out.
    end: Offset,
    /// Batches in flight, by their first offset. Offsets between them have no record.
    batches: BTreeMap<Offset, InFlightBatch>,
    writes: u64,
    /// No lock ends before this.
    next_expiry: Instant,
}

/// The configuration of the group, or the broker's where the group has none.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SharePartitionConfig {
    /// `share.renew.acknowledge.enable`
    pub allows_renewal: bool,
    /// `share.delivery.count.limit`
    pub deliveries_max: i16,
    /// The group has a topic for records that are given up.
    pub has_dead_letters: bool,
    /// `share.record.lock.duration.ms`
    pub lock_duration: Duration,
    /// `share.partition.max.record.locks`: the most offsets between the first record that is not done and the last one
    /// that was given out.
    pub locks_max: i64,
}

impl SharePartition {
    pub fn start(&self) -> Offset {
        self.start
    }

    pub fn state_epoch(&self) -> i32 {
        self.state_epoch
    }

    /// The offsets in flight, with holes and records that are done.
    pub fn in_flight(&self) -> i64 {
        if self.batches.is_empty() { 0 } else { self.end.0 - self.start.0 }
    }

    pub fn batches_in_flight(&self) -> usize {
        self.batches.len()
    }

    /// Where to read next: the first record that somebody may have, or behind all records in flight.
    pub fn next_fetch_offset(&self) -> Offset {
        let first = self.runs().find(|run| run.is_available());
        first.map_or(self.end, |run| run.offsets.start)
    }

    /// Whether a member could acquire anything. One record that is never done stops the partition in the end.
    pub fn can_acquire(&self, config: &SharePartitionConfig) -> bool {
        self.next_fetch_offset() != self.end || self.in_flight() < config.locks_max
    }

    /// The log begins at `log_start` now: records below are gone, whoever had them.
    pub fn log_start_moved(&mut self, log_start: Offset) {
        if log_start > self.start {
            self.forget_below(log_start);
        }
    }

    fn runs(&self) -> impl Iterator<Item = &RecordRun> {
        self.batches.values().flat_map(InFlightBatch::runs)
    }

    /// The keys of the batches that have any of these offsets.
    fn within(&self, offsets: &Range<Offset>) -> Vec<Offset> {
        let Range { start, end } = *offsets;
        if start >= end {
            return Vec::new();
        }
        let before = self.batches.range(..start).next_back().filter(|(_, batch)| batch.offsets().end > start);
        before.into_iter().chain(self.batches.range(start..end)).map(|(first, _)| *first).collect()
    }

    /// Lets `change` see every run of these offsets.
    fn change(&mut self, offsets: &Range<Offset>, mut change: impl FnMut(&mut RecordRun)) {
        for key in self.within(offsets) {
            let batch = self.batches.get_mut(&key).expect("found right before");
            if common(&batch.offsets(), offsets) != batch.offsets() {
                batch.split();
            }
            batch.change(offsets, &mut change);
        }
    }

    /// Moves the start over records that are done.
    fn advance_start(&mut self) {
        let is_passed = |run: &&RecordRun| run.is_done() || run.deliveries == 0 && has(Mutant::HolesArePassed);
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

    /// The time when a lock ends that begins now.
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

/// The id of a member. All records that the member has share its text.
pub type MemberId = Arc<str>;
