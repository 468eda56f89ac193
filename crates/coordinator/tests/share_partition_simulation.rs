//! Randomized tests of a share partition against a simple per-offset model. Members fetch, acknowledge, time out and
//! leave; writes are delayed or fail; retention and compaction remove records; leaders change. The invariants: no
//! record has two owners; a persisted acknowledgement is final; delivery counts only grow, up to the limit per leader;
//! the start offset passes only completed records; and in the end all records are completed.
//!
//! The same scenarios with planted bugs show that each invariant is checked.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use coordinator::share_partition::{
    AcknowledgeType, Acknowledgement, AcquireMode, AcquireRequest, FetchedBatches, LogBatch, MemberId, RecordState,
    SharePartition, SharePartitionConfig, StateBatch, StateWrite,
};
use env::Instant;
use record::Offset;

const SCENARIOS: u64 = 60;
const EVENTS_PER_SCENARIO: usize = 400;
const MEMBERS: usize = 4;
const RULES: SharePartitionConfig = SharePartitionConfig {
    allows_renewal: true,
    deliveries_max: 5,
    has_dead_letters: false,
    lock_duration: Duration::from_secs(30),
    locks_max: 60,
};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Bug {
    /// An acknowledgement is confirmed to the member before it is persisted.
    RespondsBeforeTheWrite,
    /// Releasing a record decrements its delivery count.
    ReleaseLowersTheCount,
    /// A new leader treats records without persisted state as completed.
    StartPassesHoles,
    /// Two concurrent fetches acquire records without seeing each other.
    TwoFetchesAtATime,
}

#[test]
fn each_record_is_delivered_until_it_is_acknowledged() {
    let mut counts = BTreeMap::new();
    for seed in 0..SCENARIOS {
        if let Err(violation) = Scenario::new(seed, None).run(&mut counts) {
            panic!("seed {seed}: {violation}");
        }
    }
    println!("{counts:?}");
    for what in
        ["accepted", "expired", "failed writes", "given up", "holes", "leaders", "left", "lost", "refused", "renewed"]
    {
        assert!(counts.get(what).is_some_and(|count| *count >= 10), "hardly any {what}: {counts:?}");
    }
}

#[test]
fn a_response_before_the_write_is_noticed() {
    assert_noticed(Bug::RespondsBeforeTheWrite, "came back");
}

#[test]
fn a_count_that_goes_down_is_noticed() {
    assert_noticed(Bug::ReleaseLowersTheCount, "delivery");
}

#[test]
fn a_start_beyond_a_hole_is_noticed() {
    assert_noticed(Bug::StartPassesHoles, "passed");
}

#[test]
fn two_owners_are_noticed() {
    assert_noticed(Bug::TwoFetchesAtATime, "has it");
}

fn assert_noticed(bug: Bug, expected: &str) {
    let mut counts = BTreeMap::new();
    let found = (0..SCENARIOS).find_map(|seed| Scenario::new(seed, Some(bug)).run(&mut counts).err());
    let violation = found.unwrap_or_else(|| panic!("{bug:?} goes unnoticed"));
    assert!(violation.contains(expected), "{bug:?}: {violation}");
}

/// A model of the share coordinator's state: the result of all writes, with one entry per offset.
#[derive(Clone, Default)]
struct PersistedState {
    start: i64,
    states: BTreeMap<i64, (i16, RecordState)>,
}

impl PersistedState {
    /// Applies a write. The higher delivery count wins, then the higher state.
    fn write(&mut self, write: &StateWrite) {
        self.start = self.start.max(write.start.0);
        for batch in &write.batches {
            for offset in batch.offsets.start.0..batch.offsets.end.0 {
                let new = (batch.deliveries, batch.state);
                let known = self.states.entry(offset).or_insert(new);
                if (new.0, new.1.code()) > (known.0, known.1.code()) {
                    *known = new;
                }
            }
        }
        self.states = self.states.split_off(&self.start);
    }

    fn batches(&self) -> Vec<StateBatch> {
        let batch = |(offset, (deliveries, state)): (&i64, &(i16, RecordState))| StateBatch {
            offsets: Offset(*offset)..Offset(offset + 1),
            state: *state,
            deliveries: *deliveries,
        };
        self.states.iter().map(batch).collect()
    }
}

/// The model's state of one record.
#[derive(Clone, Debug, Default)]
struct Record {
    /// The member that has acquired the record, and when its lock expires.
    owner: Option<(usize, Instant)>,
    /// The delivery count under the current partition leader.
    deliveries: i16,
    /// The number of deliveries under all partition leaders together.
    deliveries_ever: i32,
    /// Whether the member got a successful response for acknowledging the record as Accept, Reject or Gap.
    is_done: bool,
    /// Whether the record need not be delivered: it was archived, deleted by retention, compacted away, or aborted.
    is_exempt: bool,
}

struct PendingWrite {
    write: StateWrite,
    /// The offsets that are completed once the write succeeds.
    done: Vec<i64>,
    /// Whether the write is for expired locks, whose records are already available again.
    is_lock_expiry: bool,
}

struct Scenario {
    state: u64,
    bug: Option<Bug>,
    partition: SharePartition,
    now: Instant,
    log: Vec<LogBatch>,
    log_start: i64,
    persisted: PersistedState,
    writes: Vec<PendingWrite>,
    records: BTreeMap<i64, Record>,
    leaders: i32,
}

type Counts = BTreeMap<&'static str, usize>;

impl Scenario {
    fn new(seed: u64, bug: Option<Bug>) -> Scenario {
        Scenario {
            state: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1,
            bug,
            partition: SharePartition::load(0, Offset(0), &[]).unwrap(),
            now: Instant(0),
            log: Vec::new(),
            log_start: 0,
            persisted: PersistedState::default(),
            writes: Vec::new(),
            records: BTreeMap::new(),
            leaders: 1,
        }
    }

    /// Returns a pseudo-random number below `limit` (xorshift).
    fn below(&mut self, limit: usize) -> usize {
        self.state ^= self.state << 13;
        self.state ^= self.state >> 7;
        self.state ^= self.state << 17;
        (self.state >> 11) as usize % limit
    }

    fn run(mut self, counts: &mut Counts) -> Result<(), String> {
        for _ in 0..EVENTS_PER_SCENARIO {
            self.step(counts)?;
            self.check_start()?;
        }
        self.settle()
    }

    fn step(&mut self, counts: &mut Counts) -> Result<(), String> {
        let mut count = |what| *counts.entry(what).or_default() += 1;
        match self.below(100) {
            0..15 => self.produce(),
            15..50 => {
                let member = self.below(MEMBERS);
                self.fetch(member)?;
            }
            50..75 => {
                let member = self.below(MEMBERS);
                self.acknowledge(member, &mut count)?;
            }
            75..88 => {
                if !self.writes.is_empty() {
                    let index = self.below(self.writes.len());
                    let fails = self.below(6) == 0;
                    if fails {
                        count("failed writes");
                    }
                    self.end_write(index, !fails);
                }
            }
            88..94 => {
                let seconds = self.below(20) as u64;
                if self.advance(seconds) {
                    count("expired");
                }
            }
            94..96 => {
                let member = self.below(MEMBERS);
                self.leave(member);
                count("left");
            }
            96 => {
                self.advance_log_start();
                count("lost");
            }
            97 => {
                self.clean();
                count("holes");
            }
            _ => {
                self.change_leader();
                count("leaders");
            }
        }
        let given_up = self.records.values().filter(|record| record.deliveries >= RULES.deliveries_max).count();
        if given_up > 0 {
            count("given up");
        }
        Ok(())
    }

    fn produce(&mut self) {
        let start = self.log.last().map_or(self.log_start, |batch| batch.offsets.end.0);
        let end = start + 1 + self.below(12) as i64;
        let is_aborted = self.below(8) == 0;
        self.log.push(LogBatch { offsets: Offset(start)..Offset(end), is_aborted });
        for offset in start..end {
            self.records.insert(offset, Record { is_exempt: is_aborted, ..Record::default() });
        }
    }

    fn read(&mut self) -> (Offset, Vec<LogBatch>) {
        let (from, most) = (self.partition.next_fetch_offset(), 1 + self.below(6));
        let batches = self.log.iter().filter(|batch| batch.offsets.end > from).take(most).cloned().collect();
        (from, batches)
    }

    fn fetch(&mut self, member: usize) -> Result<(), String> {
        if !self.partition.can_acquire(&RULES) {
            return Ok(());
        }
        if self.partition.next_fetch_offset().0 < self.log_start {
            self.partition.log_start_moved(Offset(self.log_start));
            return Ok(());
        }
        let before = (self.bug == Some(Bug::TwoFetchesAtATime)).then(|| self.clone_partition());
        let read = self.read();
        self.acquire(member, &read)?;
        if let Some(before) = before {
            let after = std::mem::replace(&mut self.partition, before);
            self.acquire((member + 1) % MEMBERS, &read)?;
            self.partition = after;
        }
        Ok(())
    }

    /// Builds a fresh partition at the same start offset, which is enough of a copy for the planted bug.
    fn clone_partition(&self) -> SharePartition {
        SharePartition::load(0, self.partition.start(), &[]).unwrap()
    }

    fn acquire(&mut self, member: usize, (from, batches): &(Offset, Vec<LogBatch>)) -> Result<(), String> {
        let name: MemberId = member.to_string().into();
        let mode = if self.below(2) == 0 { AcquireMode::BatchOptimized } else { AcquireMode::RecordLimit };
        let records_max = 1 + self.below(20) as i64;
        let wanted = AcquireRequest { member: &name, mode, batch_records: 1 + self.below(10) as i32, records_max };
        let fetched = FetchedBatches { from: *from, batches };
        let acquired = self.partition.acquire(&wanted, &fetched, &RULES, self.now);
        let count: i64 = acquired.iter().map(|one| one.offsets.end.0 - one.offsets.start.0).sum();
        if mode == AcquireMode::RecordLimit && count > records_max {
            return Err(format!("{count} records in place of {records_max}"));
        }
        for one in acquired {
            for offset in one.offsets.start.0..one.offsets.end.0 {
                self.deliver(member, offset, one.deliveries)?;
            }
        }
        Ok(())
    }

    fn deliver(&mut self, member: usize, offset: i64, deliveries: i16) -> Result<(), String> {
        let until = self.now + RULES.lock_duration;
        let record = self.records.get_mut(&offset).ok_or(format!("{offset} is in no batch"))?;
        if let Some((owner, _)) = record.owner {
            return Err(format!("{offset} goes to {member} while {owner} has it"));
        }
        if record.is_done {
            return Err(format!("{offset} came back after it was acknowledged"));
        }
        if deliveries <= record.deliveries || deliveries > RULES.deliveries_max {
            return Err(format!("{offset}: delivery {deliveries} after {}", record.deliveries));
        }
        record.deliveries = deliveries;
        record.deliveries_ever += 1;
        if record.deliveries_ever > i32::from(RULES.deliveries_max) * self.leaders {
            return Err(format!("{offset}: delivery {} with {} leaders", record.deliveries_ever, self.leaders));
        }
        record.owner = Some((member, until));
        Ok(())
    }

    fn acknowledge(&mut self, member: usize, count: &mut impl FnMut(&'static str)) -> Result<(), String> {
        let being_written = self.being_written();
        let is_own = |offset: &i64, record: &Record| {
            record.owner.is_some_and(|(owner, _)| owner == member) && !being_written.contains(offset)
        };
        let own = self.records.iter().filter(|(offset, record)| is_own(offset, record)).map(|(offset, _)| *offset);
        let own: Vec<i64> = own.collect();
        if own.is_empty() {
            return Ok(());
        }
        let first = self.below(own.len());
        let last = first + self.below(own.len() - first);
        // Acknowledge adjacent records that the member owns, and sometimes one that it does not own.
        let run = (first..=last).take_while(|index| own[*index] - own[first] == (index - first) as i64).count() as i64;
        let stranger = i64::from(self.below(15) == 0);
        let offsets = own[first]..own[first] + run + stranger;
        let kinds = self.kinds(&offsets);
        let acknowledgement =
            Acknowledgement { offsets: Offset(offsets.start)..Offset(offsets.end), kinds: kinds.clone() };
        let name = member.to_string();
        let outcome = self.partition.acknowledge(&name, &[acknowledgement], &RULES, self.now);
        let Ok(write) = outcome else {
            let has_stranger =
                offsets.clone().any(|offset| !self.records.get(&offset).is_some_and(|record| is_own(&offset, record)));
            count("refused");
            return if has_stranger { Ok(()) } else { Err(format!("{offsets:?} are refused to their owner {member}")) };
        };
        let mut done = Vec::new();
        for (index, offset) in offsets.clone().enumerate() {
            let kind = if kinds.len() == 1 { kinds[0] } else { kinds[index] };
            let Some(record) = self.records.get_mut(&offset) else { continue };
            match kind {
                AcknowledgeType::Renew => {
                    count("renewed");
                    record.owner = record.owner.map(|(owner, _)| (owner, self.now + RULES.lock_duration));
                }
                AcknowledgeType::Release => {}
                AcknowledgeType::Accept | AcknowledgeType::Gap | AcknowledgeType::Reject => {
                    count("accepted");
                    done.push(offset);
                }
            }
        }
        if let Some(write) = write {
            if self.bug == Some(Bug::RespondsBeforeTheWrite) {
                self.finish(&done);
            }
            self.writes.push(PendingWrite { write, done, is_lock_expiry: false });
        }
        Ok(())
    }

    fn kinds(&mut self, offsets: &Range<i64>) -> Vec<AcknowledgeType> {
        const KINDS: [AcknowledgeType; 6] = [
            AcknowledgeType::Accept,
            AcknowledgeType::Accept,
            AcknowledgeType::Release,
            AcknowledgeType::Reject,
            AcknowledgeType::Gap,
            AcknowledgeType::Renew,
        ];
        let count = if self.below(2) == 0 { 1 } else { offsets.end - offsets.start };
        (0..count).map(|_| KINDS[self.below(KINDS.len())]).collect()
    }

    /// Marks records as completed, because their acknowledgement was confirmed to the member.
    fn finish(&mut self, offsets: &[i64]) {
        for offset in offsets {
            if let Some(record) = self.records.get_mut(offset) {
                record.is_done = true;
            }
        }
    }

    fn end_write(&mut self, index: usize, is_written: bool) {
        let PendingWrite { write, done, is_lock_expiry } = self.writes.swap_remove(index);
        if is_written {
            self.persisted.write(&write);
            self.finish(&done);
            for batch in write.batches.iter().filter(|_| !is_lock_expiry) {
                for (_, record) in self.records.range_mut(batch.offsets.start.0..batch.offsets.end.0) {
                    record.owner = None;
                    record.is_exempt |= batch.state == RecordState::Archived;
                }
            }
        }
        self.partition.written(&write, is_written, &RULES, self.now);
        self.release_expired();
    }

    /// The offsets whose acknowledgement is being persisted.
    fn being_written(&self) -> BTreeSet<i64> {
        let batches = self.writes.iter().filter(|way| !way.is_lock_expiry).flat_map(|way| &way.write.batches);
        batches.flat_map(|batch| batch.offsets.start.0..batch.offsets.end.0).collect()
    }

    /// Releases the model's records whose lock has expired, unless their acknowledgement is being persisted.
    fn release_expired(&mut self) {
        let being_written = self.being_written();
        for (offset, record) in &mut self.records {
            let is_over = record.owner.is_some_and(|(_, until)| until <= self.now);
            if is_over && !being_written.contains(offset) {
                record.owner = None;
                record.is_exempt |= record.deliveries >= RULES.deliveries_max;
            }
        }
    }

    fn advance(&mut self, seconds: u64) -> bool {
        self.now = self.now + Duration::from_secs(seconds);
        self.release_expired();
        let write = self.partition.expire(&RULES, self.now);
        let has_expired = write.is_some();
        self.writes.extend(write.map(|write| PendingWrite { write, done: Vec::new(), is_lock_expiry: true }));
        has_expired
    }

    fn leave(&mut self, member: usize) {
        if let Some(write) = self.partition.release(&member.to_string(), &RULES) {
            self.writes.push(PendingWrite { write, done: Vec::new(), is_lock_expiry: false });
        }
    }

    fn advance_log_start(&mut self) {
        if self.log.len() > 3 {
            let lost = self.log.remove(0);
            self.log_start = lost.offsets.end.0;
            self.exempt(lost.offsets.start.0..lost.offsets.end.0);
        }
    }

    /// Simulates compaction by removing a batch from the middle of the log.
    fn clean(&mut self) {
        if self.log.len() > 4 {
            let index = 1 + self.below(self.log.len() - 2);
            let cleaned = self.log.remove(index);
            self.exempt(cleaned.offsets.start.0..cleaned.offsets.end.0);
        }
    }

    fn exempt(&mut self, offsets: Range<i64>) {
        self.records.range_mut(offsets).for_each(|(_, record)| record.is_exempt = true);
    }

    fn change_leader(&mut self) {
        // Each in-flight write either lands before the new leader reads the state, or is fenced.
        while !self.writes.is_empty() {
            let PendingWrite { write, done, .. } = self.writes.remove(0);
            if self.below(2) == 0 {
                self.persisted.write(&write);
                self.finish(&done);
            }
        }
        self.leaders += 1;
        let (mut start, mut batches) = (Offset(self.persisted.start), self.persisted.batches());
        match self.bug {
            Some(Bug::StartPassesHoles) => start = batches.first().map_or(start, |batch| batch.offsets.start),
            Some(Bug::ReleaseLowersTheCount) => batches.iter_mut().for_each(|batch| batch.deliveries -= 1),
            _ => {}
        }
        self.partition = SharePartition::load(0, start, &batches).expect("what was written can be read");
        for (offset, record) in &mut self.records {
            record.owner = None;
            let persisted = self.persisted.states.get(offset);
            record.deliveries = persisted.map_or(0, |(deliveries, _)| *deliveries);
            record.is_exempt |= persisted.is_some_and(|(_, state)| *state == RecordState::Archived);
        }
    }

    fn check_start(&self) -> Result<(), String> {
        let start = self.partition.start().0;
        let is_done = |record: &Record| record.is_done || record.is_exempt;
        match self.records.range(..start).find(|(_, record)| !is_done(record)) {
            Some((offset, record)) => Err(format!("the start {start} has passed {offset}: {record:?}")),
            None => Ok(()),
        }
    }

    /// Runs without faults, accepting every record, and checks that all records are completed in the end.
    fn settle(mut self) -> Result<(), String> {
        for _ in 0..2000 {
            while !self.writes.is_empty() {
                self.end_write(0, true);
            }
            self.advance(31);
            while !self.writes.is_empty() {
                self.end_write(0, true);
            }
            self.fetch(0)?;
            let own = self.records.iter().filter(|(_, record)| record.owner.is_some()).map(|(offset, _)| *offset);
            let own: Vec<i64> = own.collect();
            for offset in own {
                let offsets = Offset(offset)..Offset(offset + 1);
                let accepted = Acknowledgement { offsets, kinds: vec![AcknowledgeType::Accept] };
                let write = self.partition.acknowledge("0", &[accepted], &RULES, self.now);
                let write = write.map_err(|error| format!("{offset}: {error:?}"))?;
                self.writes.extend(write.map(|write| PendingWrite {
                    write,
                    done: vec![offset],
                    is_lock_expiry: false,
                }));
            }
            self.check_start()?;
            let is_over = |record: &Record| record.is_done || record.is_exempt;
            if self.writes.is_empty() && self.records.values().all(is_over) {
                return Ok(());
            }
        }
        let left = self.records.iter().find(|(_, record)| !record.is_done && !record.is_exempt);
        Err(format!("{left:?} is left over, start {}", self.partition.start()))
    }
}
