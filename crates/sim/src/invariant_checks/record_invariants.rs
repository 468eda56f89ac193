//! Tracks every batch that clients have sent, had acknowledged or fetched. It checks that acknowledged batches are in
//! the log once, in order, unchanged and durable, that an offset always holds the same batch, and that nothing above
//! the high watermark is fetched.
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use protocol::Uuid;
use record::BatchView;
use rustc_hash::FxHashMap;

use crate::clients::admin::TopicPlan;
use crate::clients::batches::BuiltBatch;
use crate::cluster::id_of;
use crate::invariant_checks::Invariant;
use crate::invariant_checks::broker_restart_history::BrokerHistory;
use crate::invariant_checks::compaction::{CompactedPartition, RetentionLimits};

/// The bytes that precede a test record's serial number. The simulated disk searches for them to track whether the
/// record is durable. Their first byte occurs nowhere else in the test data.
pub const MARK_PREFIX: [u8; 8] = *b"\xf1OTTLAsm";
/// The prefix of serial numbers that the disk does not track: all but the last in a batch, and all in a compressed
/// batch.
pub const UNTRACKED_PREFIX: [u8; 8] = *b"\xf2OTTLAsm";

/// Identifies a batch by its producer id, producer epoch and base sequence.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct BatchKey {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub sequence: i32,
}

#[derive(Clone, Debug)]
struct SentBatch {
    crc: u32,
    records: i32,
    size_bytes: usize,
    first_mark: u64,
    /// The serial number of the batch's last record, or `None` if the batch is compressed.
    mark: Option<u64>,
    /// The batch's base offset, once it is known.
    offset: Option<i64>,
}

/// A batch whose offset is known.
#[derive(Clone, Debug)]
struct LocatedBatch {
    key: BatchKey,
    end: i64,
    heard: Receipt,
    /// Whether the batch must survive every power loss.
    promised: bool,
}

/// When a client received a response, and how many events that may lose data, such as power losses, came before it.
#[derive(Clone, Copy, Debug)]
pub struct Receipt {
    pub generation: usize,
    pub at: Instant,
}

/// Whether a power loss may destroy acknowledged records of a topic.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Guarantee {
    Durable,
    Relaxed,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Deletion {
    #[default]
    No,
    Asked,
    Done,
}

#[derive(Clone, Debug)]
pub struct TopicRecords {
    pub name: Arc<str>,
    pub promise: Guarantee,
    /// Whether the topic has ever had `durability=relaxed`. A loss from that time may be noticed later.
    pub was_relaxed: bool,
    pub deletion: Deletion,
    /// `retention.ms`, after which old segments are deleted.
    pub retention: Option<Duration>,
    /// `delete.retention.ms`, if the topic is compacted. Its records are then tracked individually.
    pub delete_retention: Option<Duration>,
    /// The state of each partition. Copies of the checker, made to verify simulated power losses, share it
    /// copy-on-write.
    pub partitions: Vec<Arc<PartitionRecords>>,
    keyed: Vec<Arc<CompactedPartition>>,
}

#[derive(Clone, Debug, Default)]
pub struct PartitionRecords {
    sent: FxHashMap<BatchKey, SentBatch>,
    held: BTreeMap<i64, LocatedBatch>,
    /// The greatest offset up to which DeleteRecords was acknowledged.
    log_start_least: i64,
    /// The highest offset that any DeleteRecords request has named.
    log_start_most: i64,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct RecordCounts {
    pub acknowledged: u64,
    pub acknowledged_relaxed: u64,
    /// How many of the acknowledged batches went to compacted topics.
    pub acknowledged_keyed: u64,
    pub commits: u64,
    pub duplicates: u64,
    pub lost_relaxed: u64,
    pub read: u64,
    pub verified: u64,
}

#[derive(Clone)]
pub struct RecordChecker {
    pub topics: BTreeMap<Uuid, TopicRecords>,
    pub counts: RecordCounts,
    producer_ids: BTreeSet<i64>,
    pub broker_history: BrokerHistory,
    /// With `durability=relaxed`, a power loss may destroy records acknowledged up to this long before it.
    window: Duration,
    /// The maximum skew between any two wall clocks.
    wall_ahead: Duration,
    /// The offsets that groups have committed, by group and partition of one topic.
    pub committed: BTreeMap<(String, i32), CommittedOffset>,
    /// Whether this is a copy of the checker that verifies the disk left by a simulated power loss. A copy records
    /// nothing, so that it can keep sharing its data with the original.
    is_copy: bool,
}

/// The highest offsets that a group has sent and had acknowledged in commits for one partition.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct CommittedOffset {
    pub acknowledged: i64,
    pub sent: i64,
}

/// A fetched batch with the high watermark of its response.
pub struct FetchedBatch<'a> {
    pub batch: BatchView<'a>,
    pub high_watermark: i64,
}

/// The contents of a partition's log, as fetched for verification.
#[derive(Clone, Debug)]
pub struct FetchedLog {
    pub log_start: i64,
    /// The first offset that was fetched: the log start offset, or the base offset of a later batch.
    pub from: i64,
    pub log_end: i64,
    pub batches: Vec<(i64, BatchKey)>,
    /// The offset and serial number of each record, if the topic is compacted.
    pub records: Vec<(i64, u64)>,
    pub now: Instant,
}

/// A partition's name for failure messages, which is formatted only when printed.
#[derive(Clone)]
pub struct PartitionName {
    name: Arc<str>,
    topic: Uuid,
    partition: usize,
}

impl fmt::Display for PartitionName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{} ({})", self.name, self.partition, self.topic)
    }
}

impl fmt::Display for BatchKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}/{}", self.producer_id, self.producer_epoch, self.sequence)
    }
}

impl TopicRecords {
    fn partition(&mut self, index: usize) -> &mut PartitionRecords {
        Arc::make_mut(&mut self.partitions[index])
    }

    fn keyed(&mut self, index: usize) -> &mut CompactedPartition {
        Arc::make_mut(&mut self.keyed[index])
    }
}

impl BatchKey {
    pub fn of(batch: &BatchView<'_>) -> Self {
        Self {
            producer_id: batch.producer_id().value(),
            producer_epoch: batch.producer_epoch().value(),
            sequence: batch.base_sequence().value(),
        }
    }
}

/// Advances a sequence number by `records`, wrapping at 2^31 - 1 (`DefaultRecordBatch.incrementSequence`).
pub fn sequence_after(sequence: i32, records: i32) -> i32 {
    ((i64::from(sequence) + i64::from(records)) % (1 << 31)) as i32
}

impl RecordChecker {
    pub fn new(broker_history: BrokerHistory, window: Duration) -> Self {
        Self {
            topics: BTreeMap::new(),
            counts: RecordCounts::default(),
            producer_ids: BTreeSet::new(),
            broker_history,
            window,
            wall_ahead: Duration::ZERO,
            committed: BTreeMap::new(),
            is_copy: false,
        }
    }

    /// Returns a cheap copy of this checker for verifying the disk that a power loss at `now` would leave.
    pub fn as_if_power_was_lost(&self, now: Instant) -> Self {
        let mut copy = self.clone();
        copy.broker_history = self.broker_history.without_power(now);
        copy.is_copy = true;
        copy
    }

    pub fn topic_created(&mut self, id: Uuid, plan: &TopicPlan) {
        let topic = TopicRecords {
            name: plan.name.into(),
            promise: plan.promise,
            was_relaxed: plan.promise == Guarantee::Relaxed,
            deletion: Deletion::No,
            retention: plan.retention,
            delete_retention: plan.delete_retention,
            partitions: vec![Arc::default(); plan.partitions],
            keyed: vec![Arc::default(); plan.partitions],
        };
        let before = self.topics.insert(id, topic);
        assert!(before.is_none(), "the id {id} was used before");
    }

    /// Records a jump of a broker's wall clock, which increases the possible clock skew.
    pub fn wall_jumps(&mut self, by_ms: i64) {
        self.wall_ahead += Duration::from_millis(by_ms.unsigned_abs());
    }

    /// Whether the wall clock of a broker has jumped.
    pub fn do_clocks_differ(&self) -> bool {
        self.wall_ahead > Duration::ZERO
    }

    /// All partitions of topics that nobody has asked to delete.
    pub fn places(&self) -> Vec<(Uuid, usize)> {
        let there = self.topics.iter().filter(|(_, topic)| topic.deletion == Deletion::No);
        there.flat_map(|(id, topic)| (0..topic.partitions.len()).map(|index| (*id, index))).collect()
    }

    pub fn topic(&mut self, id: Uuid) -> &mut TopicRecords {
        self.topics.get_mut(&id).expect("a topic of ours")
    }

    /// Requires the topic's records to survive power losses from now on. That includes earlier records, unless they may
    /// already have been lost.
    pub fn promise_durable(&mut self, id: Uuid) {
        let generation = self.generation();
        let topic = self.topic(id);
        topic.promise = Guarantee::Durable;
        let partitions = topic.partitions.iter_mut().map(Arc::make_mut);
        for held in partitions.flat_map(|partition| partition.held.values_mut()) {
            held.promised |= held.heard.generation == generation;
        }
    }

    pub fn promise_relaxed(&mut self, id: Uuid) {
        let topic = self.topic(id);
        topic.promise = Guarantee::Relaxed;
        topic.was_relaxed = true;
    }

    pub fn producer_began(&mut self, id: i64) {
        assert!(self.producer_ids.insert(id), "the producer id {id} was given out twice");
    }

    pub fn sent(&mut self, topic: Uuid, partition: usize, made: &BuiltBatch, now: Instant) {
        let batch = made.view();
        let sent = SentBatch {
            crc: batch.crc(),
            records: batch.record_count(),
            size_bytes: batch.size_bytes(),
            first_mark: made.first_mark,
            mark: made.mark,
            offset: None,
        };
        let topic = self.topic(topic);
        topic.keyed(partition).sent(&made.keyed, now);
        let before = topic.partition(partition).sent.insert(made.key, sent);
        assert!(before.is_none(), "the client used {} twice", made.key);
    }

    /// The number of events so far that may have lost data, such as power losses. A client notes it when it connects,
    /// to tell which of these events came before the connection's responses.
    pub fn generation(&self) -> usize {
        self.broker_history.generation()
    }

    pub fn acknowledged(&mut self, topic: Uuid, partition: usize, key: BatchKey, offset: i64, heard: Receipt) {
        let place = self.place(topic, partition);
        if self.topic(topic).delete_retention.is_some() {
            return self.acknowledged_keyed(topic, partition, key, offset);
        }
        let promised = self.topic(topic).promise == Guarantee::Durable;
        if let Some(mark) = self.sent_mark(topic, partition, key)
            && promised
            && !self.may_be_gone(topic, partition, offset)
        {
            self.check_durable((topic, partition), mark, || format!("{place}: {key} was acknowledged at {offset}"));
        }
        match promised {
            true => self.counts.acknowledged += 1,
            false => self.counts.acknowledged_relaxed += 1,
        }
        self.put(topic, partition, key, offset, heard);
    }

    fn acknowledged_keyed(&mut self, topic: Uuid, partition: usize, key: BatchKey, offset: i64) {
        let place = self.place(topic, partition);
        let mark = self.sent_mark(topic, partition, key);
        let SentBatch { first_mark, records, .. } = self.topic(topic).partitions[partition].sent[&key];
        let may_be_gone = self.topic(topic).retention.is_some();
        let keyed = self.topic(topic).keyed(partition);
        let answer = keyed.acknowledged(first_mark..first_mark + records as u64, offset);
        answer.unwrap_or_else(|why| panic!("{place}: {key} was acknowledged at {offset}: {why}"));
        if let Some(mark) = mark.filter(|mark| keyed.is_newest(*mark) && !may_be_gone) {
            self.check_durable((topic, partition), mark, || format!("{place}: {key} was acknowledged at {offset}"));
        }
        self.counts.acknowledged += 1;
        self.counts.acknowledged_keyed += 1;
    }

    fn read_keyed(&mut self, topic: Uuid, partition: usize, seen: &FetchedBatch<'_>) -> Vec<(i64, u64)> {
        let place = self.place(topic, partition);
        let base = seen.batch.base_offset();
        let is_copy = self.is_copy;
        let topic = self.topic(topic);
        let found = topic.keyed[partition].read(&seen.batch);
        let found = found.and_then(|found| {
            match is_copy {
                true => topic.keyed[partition].may_be_at(&found)?,
                false => topic.keyed(partition).are_at(&found)?,
            }
            Ok(found)
        });
        self.counts.read += 1;
        found.unwrap_or_else(|why| panic!("{place}: the batch at {base} was read: {why}"))
    }

    /// Records the response to a duplicate of an acknowledged batch, which must have the original offset.
    pub fn acknowledged_again(&mut self, topic: Uuid, partition: usize, key: BatchKey, offset: i64, heard: Receipt) {
        self.counts.duplicates += 1;
        self.put(topic, partition, key, offset, heard);
    }

    /// Checks a fetched batch. Returns the offset and serial number of each record, if the topic is compacted.
    pub fn read(&mut self, topic: Uuid, partition: usize, seen: &FetchedBatch<'_>, heard: Receipt) -> Vec<(i64, u64)> {
        let place = self.place(topic, partition);
        let (base, key) = (seen.batch.base_offset().value(), BatchKey::of(&seen.batch));
        // Apache Kafka may return a high watermark from before its read, so real brokers are exempt.
        assert!(
            seen.batch.last_offset().value() < seen.high_watermark || !self.broker_history.sees_disks(),
            "{place}: {key} at {base} was read, above the high watermark {}",
            seen.high_watermark
        );
        assert!(seen.batch.crc_is_valid(), "{place}: {key} at {base} is damaged");
        let checker = &self.topics[&topic];
        if checker.delete_retention.is_some() {
            return self.read_keyed(topic, partition, seen);
        }
        let promised = checker.promise == Guarantee::Durable;
        let Some(sent) = checker.partitions[partition].sent.get(&key) else {
            panic!("{place}: {key} at {base} was never sent there");
        };
        assert_eq!(
            (seen.batch.crc(), seen.batch.record_count(), seen.batch.size_bytes()),
            (sent.crc, sent.records, sent.size_bytes),
            "{place}: {key} at {base} is not what was sent"
        );
        if let Some(mark) = sent.mark
            && promised
            && !self.may_be_gone(topic, partition, base)
        {
            self.check_durable((topic, partition), mark, || format!("{place}: {key} at {base} was read"));
        }
        self.counts.read += 1;
        self.put(topic, partition, key, base, heard);
        Vec::new()
    }

    fn sent_mark(&mut self, topic: Uuid, partition: usize, key: BatchKey) -> Option<u64> {
        let place = self.place(topic, partition);
        let sent = self.topic(topic).partitions[partition].sent.get(&key);
        sent.unwrap_or_else(|| panic!("{place}: a response for {key}, which was never sent")).mark
    }

    /// Whether the record or its topic may have been deleted before the response arrived.
    fn may_be_gone(&self, topic: Uuid, partition: usize, offset: i64) -> bool {
        self.topics[&topic].deletion != Deletion::No || self.may_begin_above(topic, partition, offset)
    }

    /// Fails unless the record with this serial number is durable on the disks of all ISR members.
    fn check_durable(&mut self, place: (Uuid, usize), mark: u64, what: impl FnOnce() -> String) {
        if let Some(broker) = self.broker_history.lacks(place, mark) {
            panic!("{}: {}, and is not durable on broker {}", Invariant::DurableProof, what(), id_of(broker));
        }
    }

    fn put(&mut self, topic: Uuid, partition: usize, key: BatchKey, base: i64, heard: Receipt) {
        let place = self.place(topic, partition);
        let checker = &self.topics[&topic];
        let promised = checker.promise == Guarantee::Durable;
        let sent = checker.partitions[partition].sent.get(&key).expect("looked for by the caller");
        let (end, known) = (base + i64::from(sent.records), sent.offset);
        if known == Some(base) && self.is_copy {
            return; // The batch is already known at this offset, so no other batch can be.
        }
        if self.is_copy {
            // If this batch was known at another offset, or another batch at this one, the earlier copy was lost.
            let elsewhere = known.filter(|known| *known != base);
            let other = self.conflict(topic, partition, base..end).filter(|(_, held)| held.key != key);
            for lost in elsewhere.into_iter().chain(other.map(|(other, _)| other)) {
                let held = &checker.partitions[partition].held[&lost];
                self.may_be_lost(&place, lost, held, &format!("{key} is at {base}"));
            }
            return;
        }
        if known == Some(base) {
            let held = &checker.partitions[partition].held[&base];
            // Note if the batch has survived a power loss since a client last saw it.
            let is_news = heard.generation > held.heard.generation;
            if is_news || promised && !held.promised {
                let held = self.topic(topic).partition(partition).held.get_mut(&base).expect("as before");
                held.heard = if is_news { heard } else { held.heard };
                held.promised |= promised;
            }
            return;
        }
        if let Some(known) = known {
            // A batch may change its offset only if it was fetched, lost in a power loss, and then retried by its
            // producer, which never got an acknowledgement.
            let why = format!("{key} is at {base}, and at {known} too");
            let is_moved = checker.partitions[partition].held[&known].heard.generation < heard.generation;
            assert!(is_moved, "{}: {place}: {why}", Invariant::Producers);
            self.lose_from(topic, partition, known, heard.generation, &why);
        }
        // Any other batch known at these offsets must have been lost in a way that the topic's durability allows.
        while let Some((other, held)) = self.conflict(topic, partition, base..end) {
            let why = format!("{key} is at {base}, and {} at {other}..{}", held.key, held.end);
            assert!(held.heard.generation < heard.generation, "{}: {place}: {why}", Invariant::ConsistentRead);
            self.lose_from(topic, partition, other, heard.generation, &why);
        }
        let partition = self.topic(topic).partition(partition);
        partition.sent.get_mut(&key).expect("as before").offset = Some(base);
        partition.held.insert(base, LocatedBatch { key, end, heard, promised });
    }

    /// Returns a known batch that overlaps these offsets.
    fn conflict(&self, topic: Uuid, partition: usize, offsets: Range<i64>) -> Option<(i64, LocatedBatch)> {
        let held = &self.topics[&topic].partitions[partition].held;
        let before = held.range(..offsets.start).next_back().filter(|(_, held)| held.end > offsets.start);
        let first = before.or_else(|| held.range(offsets).next());
        first.map(|(base, held)| (*base, held.clone()))
    }

    /// Forgets the batch at this offset and the later ones that were last seen before the same power loss. Fails if
    /// they were not allowed to be lost.
    fn lose_from(&mut self, topic: Uuid, partition: usize, offset: i64, generation: usize, why: &str) {
        let place = self.place(topic, partition);
        let above = self.topic(topic).partition(partition).held.split_off(&offset);
        let last_seen = above[&offset].heard.generation.min(generation - 1);
        let (lost, kept): (BTreeMap<i64, LocatedBatch>, _) =
            above.into_iter().partition(|(_, held)| held.heard.generation <= last_seen);
        self.topic(topic).partition(partition).held.extend(kept);
        for (base, held) in lost {
            self.may_be_lost(&place, base, &held, why);
            self.counts.lost_relaxed += 1;
            // The batch is lost, so a retry by its producer would get another offset.
            self.topic(topic).partition(partition).sent.get_mut(&held.key).expect("was sent").offset = None;
        }
    }

    fn may_be_lost(&self, place: &PartitionName, base: i64, held: &LocatedBatch, why: &str) {
        assert!(!held.promised, "{}: {place}: {} at {base} is gone: {why}", Invariant::NothingLost, held.key);
        let Some(loss) = self.broker_history.loss(held.heard.generation) else {
            panic!("{place}: {} at {base} is gone without a power loss: {why}", held.key);
        };
        assert!(
            held.heard.at + self.window >= loss,
            "{place}: {} at {base} is gone, known {:?} before the power was lost: {why}",
            held.key,
            loss - held.heard.at
        );
    }

    pub fn delete_records_asked(&mut self, topic: Uuid, partition: usize, offset: i64) {
        let partition = self.topic(topic).partition(partition);
        partition.log_start_most = partition.log_start_most.max(offset);
    }

    pub fn delete_records_done(&mut self, topic: Uuid, partition: usize, log_start: i64) {
        let place = self.place(topic, partition);
        let has_retention = self.topic(topic).retention.is_some();
        let partition = self.topic(topic).partition(partition);
        assert!(
            log_start <= partition.log_start_most || has_retention,
            "{place}: the log start {log_start} is above all that was requested, {}",
            partition.log_start_most
        );
        partition.log_start_least = partition.log_start_least.max(log_start);
    }

    pub fn log_start_seen(&mut self, topic: Uuid, partition: usize, log_start: i64) {
        let place = self.place(topic, partition);
        let least = self.topic(topic).partitions[partition].log_start_least;
        assert!(log_start >= least, "{place}: the log start {log_start} is back below {least}");
        self.log_start_is_allowed(topic, partition, log_start);
    }

    /// Fails if the log start offset is above every offset that DeleteRecords has named.
    pub fn log_start_is_allowed(&mut self, topic: Uuid, partition: usize, log_start: i64) {
        let place = self.place(topic, partition);
        let has_retention = self.topic(topic).retention.is_some();
        let partition = &self.topic(topic).partitions[partition];
        assert!(
            log_start <= partition.log_start_most || has_retention,
            "{place}: the log start {log_start} is above all that was requested, {}",
            partition.log_start_most
        );
    }

    /// Whether DeleteRecords or retention may have deleted the record at this offset.
    pub fn may_begin_above(&self, topic: Uuid, partition: usize, offset: i64) -> bool {
        let topic = &self.topics[&topic];
        topic.retention.is_some() || offset < topic.partitions[partition].log_start_most
    }

    /// The greatest offset up to which DeleteRecords was acknowledged.
    pub fn known_start(&self, topic: Uuid, partition: usize) -> i64 {
        self.topics[&topic].partitions[partition].log_start_least
    }

    pub fn known_end(&self, topic: Uuid, partition: usize) -> i64 {
        let topic = &self.topics[&topic];
        let end = topic.partitions[partition].held.last_key_value().map_or(0, |(_, held)| held.end);
        end.max(topic.keyed[partition].known_end())
    }

    /// The base offset from which the partition's last known batches add up to at most `tail_bytes`.
    pub fn tail_start(&self, topic: Uuid, partition: usize, tail_bytes: usize) -> i64 {
        let partition = &self.topics[&topic].partitions[partition];
        let mut bytes = 0;
        let tail = partition.held.iter().rev().take_while(|(_, held)| {
            bytes += partition.sent[&held.key].size_bytes;
            bytes <= tail_bytes
        });
        tail.last().map_or(0, |(base, _)| *base)
    }

    pub fn next_known(&self, topic: Uuid, partition: usize, above: i64) -> Option<i64> {
        let topic = &self.topics[&topic];
        let held = topic.partitions[partition].held.range(above + 1..).next().map(|(base, _)| *base);
        held.or_else(|| topic.keyed[partition].next_known(above))
    }

    /// The offsets of all records that must have survived every power loss.
    pub fn must_be_there(&self, topic: Uuid, partition: usize, log_start: i64) -> Vec<i64> {
        let of_topic = &self.topics[&topic];
        let held = of_topic.partitions[partition].held.range(log_start..);
        let held = held.filter(|(base, held)| held.promised && !self.may_begin_above(topic, partition, **base));
        let newest = of_topic.keyed[partition].newest_values().filter(|_| of_topic.retention.is_none());
        held.map(|(base, _)| *base).chain(newest).collect()
    }

    /// Verifies a fetched log. Its batches must have been passed to [`RecordChecker::read`] up to the log end offset,
    /// and from the log start offset if the topic is compacted.
    pub fn verify(&mut self, topic: Uuid, partition: usize, found: &FetchedLog) {
        let place = self.place(topic, partition);
        let generation = self.generation();
        self.log_start_seen(topic, partition, found.log_start);
        if let Some(delete_retention) = self.topic(topic).delete_retention {
            let (retention, wall_ahead) = (self.topic(topic).retention, self.wall_ahead);
            let horizon = RetentionLimits { delete_retention, retention, now: found.now, wall_ahead };
            let end = self.known_end(topic, partition);
            assert!(found.log_end >= end, "{place}: the log ends at {}, and went up to {end}", found.log_end);
            let judged = self.topic(topic).keyed[partition].verify(&found.records, horizon);
            judged.unwrap_or_else(|why| panic!("{place}: {why}: the log is {}..{}", found.log_start, found.log_end));
            self.counts.verified += found.batches.len() as u64;
            return;
        }
        self.check_contiguous(&place, topic, partition, found);
        loop {
            let held = &self.topic(topic).partitions[partition].held;
            let first = held.range(..found.from).next_back().filter(|(_, held)| held.end > found.from);
            let mut there = found.batches.iter().map(|(base, _)| base).peekable();
            let mut is_there = |base: &i64| {
                while there.next_if(|found| *found < base).is_some() {}
                there.peek() == Some(&base)
            };
            let missing = first.into_iter().chain(held.range(found.from..)).find(|(base, _)| !is_there(base));
            let Some((base, held)) = missing.map(|(base, held)| (*base, held.clone())) else { break };
            let why = format!("the log is {}..{}", found.log_start, found.log_end);
            let may_be_gone = held.heard.generation < generation;
            assert!(may_be_gone, "{}: {place}: {} at {base} is gone: {why}", Invariant::NothingLost, held.key);
            self.lose_from(topic, partition, base, generation, &why);
        }
        self.counts.verified += found.batches.len() as u64;
    }

    /// Fails if there is a gap in the offsets or in a producer's sequences.
    fn check_contiguous(&mut self, place: &PartitionName, topic: Uuid, partition: usize, found: &FetchedLog) {
        let partition = &self.topic(topic).partitions[partition];
        let mut next = None;
        let mut sequences = BTreeMap::new();
        for (base, key) in &found.batches {
            let records = partition.sent[key].records;
            match next {
                None => assert!(*base <= found.from, "{place}: nothing between {} and {base}", found.from),
                Some(next) => assert_eq!(*base, next, "{place}: the offsets are not contiguous"),
            }
            next = Some(base + i64::from(records));
            let expected =
                sequences.insert((key.producer_id, key.producer_epoch), sequence_after(key.sequence, records));
            if let Some(expected) = expected {
                let place = || format!("{place}: {key} at {base}, and the next sequence is {expected}");
                assert!(key.sequence == expected, "{}: {}", Invariant::Producers, place());
            }
        }
        let end = next.unwrap_or(found.from);
        assert_eq!(end, found.log_end, "{place}: the log ends elsewhere than its last batch");
    }

    pub fn place(&self, topic: Uuid, partition: usize) -> PartitionName {
        PartitionName { name: self.topics[&topic].name.clone(), topic, partition }
    }
}
