//! Sends the same appends to Kafka 4.4's log and to Ottla's, and repeatedly runs both cleaners. They must retain the
//! same batches, records, producer fields and delete horizons. The data has repeated keys, expiring tombstones and
//! idempotent producers. Half of the logs have transactions, where Ottla must keep at least the markers that Kafka
//! keeps. Needs Java and the broker's jars, as `kafka_append.rs` does; without them the test prints `not run: reason`,
//! and fails if `OTTLA_TEST_COMPLETE` is 1.

use std::time::Duration;

use bytes::Bytes;
use env::sim::SeededRng;
use record::builder::end_txn_marker;
use record::control_records::EndTxnMarker;
use record::{
    BatchBuilder, Batches, Compression, Decompressor, ProducerEpoch, ProducerId, Records, Sequence, Timestamp,
    TimestampType,
};
use storage::batch_validation::{Origin, Rules, validate};
use storage::producer_state::TransactionVersion;
use storage::{Log, LogConfig};

use crate::harness::{Harness, contents, settings};
use crate::java::{self, Directory, LEADER_EPOCH, Oracle, sized};

const NOW: i64 = 1_700_000_000_000;
/// The test runs this many logs without transactions, and as many with transactions.
const LOGS: u64 = 12;
const ROUNDS: usize = 4;
const DELETE_RETENTION_MS: i64 = 1000;

#[test]
fn kafka_s_cleaner_leaves_the_same() {
    let Some(jars) = java::jars("broker", "kafka_2.13-4.4") else { return };
    let directory = Directory::new("kafka-clean");
    let mut kafka = Oracle::start(&jars, &directory.0);
    let mut seen = BatchCounts::default();
    for seed in 0..2 * LOGS {
        let mut chance = SeededRng::new(seed);
        let is_append_time = seed % 4 == 3;
        let mut both = LogPair::new(&mut kafka, is_append_time);
        both.has_transactions = seed >= LOGS;
        for round in 0..ROUNDS {
            for _ in 0..chance.in_range(10..80) {
                if chance.happens(0.1) {
                    both.roll();
                }
                both.append(&mut chance);
            }
            // Only closed segments are cleaned, so their transactions are ended and a new segment is rolled.
            both.end_transactions(&mut chance);
            both.roll();
            both.append(&mut chance);
            both.now += chance.in_range(0..1500) as i64;
            both.clean();
            let (ours, theirs) = (contents(&both.log), both.kafka.request(b"D"));
            let [data, markers] = described(&ours);
            let [their_data, their_markers] = described(&theirs);
            assert_eq!(data, their_data, "log {seed}, round {round}");
            let lost: Vec<_> = their_markers.iter().filter(|marker| !markers.contains(marker)).collect();
            assert!(lost.is_empty(), "log {seed}, round {round}: {lost:#?} of {markers:#?}");
            seen.note(&ours);
            seen.markers_more += markers.len() - their_markers.len();
        }
    }
    println!("{seen:?}");
    // Guards the test's coverage: the generator must still produce each of these kinds of batch.
    let BatchCounts { empty, with_horizon, with_gaps, tombstones, batches, markers, markers_more } = seen;
    assert!(markers > 50 && markers_more < markers / 2, "{markers_more} of {markers} markers are too many");
    assert!([empty, with_horizon, with_gaps, tombstones].iter().all(|count| *count >= 10), "{batches} batches");
}

/// How many batches and records of each kind compaction retained.
#[derive(Debug, Default)]
struct BatchCounts {
    batches: usize,
    empty: usize,
    with_horizon: usize,
    with_gaps: usize,
    tombstones: usize,
    markers: usize,
    /// Markers that Ottla retained but Kafka removed.
    markers_more: usize,
}

impl BatchCounts {
    fn note(&mut self, bytes: &[u8]) {
        for batch in Batches::new(bytes) {
            let batch = batch.unwrap();
            self.batches += 1;
            self.markers += usize::from(batch.is_control());
            self.empty += usize::from(batch.record_count() == 0);
            self.with_horizon += usize::from(batch.delete_horizon().is_some());
            let count = batch.record_count();
            self.with_gaps += usize::from(count > 0 && count <= batch.last_offset_delta());
            let mut decompressor = Decompressor::new();
            let body = decompressor.body(&batch, 1 << 20).unwrap();
            self.tombstones +=
                Records::new(&batch, body).unwrap().filter(|it| it.as_ref().unwrap().value.is_none()).count();
        }
    }
}

/// The current transaction of a producer. Each transaction has its own epoch.
#[derive(Clone, Copy, Default)]
struct Transaction {
    epoch: i16,
    sequence: i32,
}

/// The same log in Kafka and in Ottla.
struct LogPair<'a> {
    kafka: &'a mut Oracle,
    test: Harness,
    log: std::sync::Arc<Log>,
    rules: Rules,
    now: i64,
    sequences: [i32; 3],
    has_transactions: bool,
    transactions: [Transaction; 3],
    first_dirty: i64,
    rolls: bool,
}

impl<'a> LogPair<'a> {
    fn new(kafka: &'a mut Oracle, is_append_time: bool) -> LogPair<'a> {
        let timestamp_type = if is_append_time { TimestampType::LogAppendTime } else { TimestampType::CreateTime };
        let name = if is_append_time { "LogAppendTime" } else { "CreateTime" };
        let properties = format!(
            "cleanup.policy=compact\nmessage.timestamp.type={name}\ndelete.retention.ms={DELETE_RETENTION_MS}\n"
        );
        kafka.request_text(&[b"L", &sized(properties.as_bytes())[..]].concat());
        let test = Harness::new(settings());
        let log = test.create_with("a", config(false));
        let rules = Rules { compacted: true, timestamp_type, ..Rules::default() };
        LogPair {
            kafka,
            test,
            log,
            rules,
            now: NOW,
            sequences: [0; 3],
            has_transactions: false,
            transactions: Default::default(),
            first_dirty: 0,
            rolls: false,
        }
    }

    fn roll(&mut self) {
        // Kafka ignores a roll of an empty segment, and Ottla rolls only with the next append.
        if !self.rolls {
            self.kafka.request(b"R");
            self.rolls = true;
        }
    }

    fn append(&mut self, chance: &mut SeededRng) {
        self.now += chance.in_range(0..5) as i64;
        if self.has_transactions && chance.happens(0.2) {
            self.end_transaction(chance.index(3), chance.happens(0.5));
        }
        let bytes = self.batch(chance);
        let asked = [b"A", &i16::to_be_bytes(12)[..], &self.now.to_be_bytes(), &sized(&bytes)].concat();
        self.append_to_both(&bytes, &asked, Origin::Client { produce_version: 12 });
    }

    fn end_transactions(&mut self, chance: &mut SeededRng) {
        for index in 0..self.transactions.len() {
            if self.transactions[index].sequence > 0 {
                self.end_transaction(index, chance.happens(0.5));
            }
        }
    }

    fn end_transaction(&mut self, index: usize, committed: bool) {
        let epoch = self.transactions[index].epoch + 1;
        self.transactions[index] = Transaction { epoch, sequence: 0 };
        let marker = EndTxnMarker { committed, coordinator_epoch: 3 };
        let id = ProducerId(200 + index as i64);
        let bytes: Bytes = end_txn_marker(Timestamp(self.now), id, ProducerEpoch(epoch), marker).into();
        let asked = [b"M", &self.now.to_be_bytes()[..], &sized(&bytes)].concat();
        self.append_to_both(&bytes, &asked, Origin::Marker(TransactionVersion::V2));
    }

    fn append_to_both(&mut self, bytes: &Bytes, asked: &[u8], origin: Origin) {
        let answer = self.kafka.request_text(asked);
        assert!(answer.starts_with("ok "), "{answer}");
        let now = Timestamp(self.now);
        let validated = validate(bytes, &self.rules, origin, now, &mut Decompressor::default()).unwrap();
        let segment_bytes = if std::mem::take(&mut self.rolls) { 1 } else { 1 << 30 };
        self.log.configure(LogConfig { segment_bytes, ..config(false) });
        self.log.append(&validated, bytes, LEADER_EPOCH, now).unwrap();
    }

    fn batch(&mut self, chance: &mut SeededRng) -> Bytes {
        let mut builder = BatchBuilder::new(*chance.pick(&Compression::ALL));
        let producer = chance.index(5);
        let count = chance.in_range(1..6);
        if self.has_transactions && chance.happens(0.6) {
            let index = chance.index(3);
            let Transaction { epoch, sequence } = &mut self.transactions[index];
            let id = ProducerId(200 + index as i64);
            builder = builder.with_producer(id, ProducerEpoch(*epoch), Sequence(*sequence), true);
            *sequence += count as i32;
        } else if let Some(sequence) = self.sequences.get_mut(producer) {
            let id = ProducerId(100 + producer as i64);
            builder = builder.with_producer(id, ProducerEpoch(0), Sequence(*sequence), false);
            *sequence += count as i32;
        }
        for _ in 0..count {
            let key = format!("key-{}", chance.in_range(0..25));
            let value = format!("value-{}", chance.next_u64());
            let value = chance.happens(0.7).then_some(value.as_bytes());
            let timestamp = Timestamp(self.now - chance.in_range(0..50) as i64);
            builder.append_with_headers(timestamp, Some(key.as_bytes()), value, &[(b"h", Some(b"x"))]);
        }
        builder.build().into()
    }

    fn clean(&mut self) {
        let asked = [b"C", &self.first_dirty.to_be_bytes()[..], &self.now.to_be_bytes()].concat();
        self.first_dirty = self.kafka.request_text(&asked).parse().unwrap();
        self.test.process.set_wall_ms(self.now);
        // The cleaner replaces only segments that both checkpoints have as synced, so two checkpoints are taken first.
        // One run then cleans as much as Kafka's does.
        for _ in 0..2 {
            self.test.run_for(Duration::from_secs(2));
            self.test.dir.checkpoint();
            self.test.run_for(Duration::from_millis(10));
        }
        self.log.learn_high_watermark(self.log.ends().durable_end);
        self.log.configure(config(true));
        let before = self.test.dir.counters().compactions;
        self.test.dir.compact();
        self.test.run_for(Duration::from_millis(10));
        assert_eq!(self.test.dir.counters().compactions, before + 1);
        self.log.configure(config(false));
    }
}

fn config(compacts: bool) -> LogConfig {
    LogConfig {
        compacts,
        deletes: false,
        dirty_ratio_min: 0.0,
        delete_retention_ms: DELETE_RETENTION_MS,
        ..LogConfig::default()
    }
}

/// Describes the data batches and the markers as text, including everything except the compressed bytes.
fn described(bytes: &[u8]) -> [Vec<String>; 2] {
    let mut all = [Vec::new(), Vec::new()];
    for batch in Batches::new(bytes) {
        let batch = batch.unwrap();
        assert!(batch.crc_is_valid());
        let mut lines = format!(
            "batch {}..={} {:?} attributes {:x} producer {:?}/{:?}/{:?} {} to {} horizon {:?}, {} records",
            batch.base_offset(),
            batch.last_offset(),
            batch.partition_leader_epoch(),
            batch.attributes(),
            batch.producer_id(),
            batch.producer_epoch(),
            batch.base_sequence(),
            batch.base_timestamp().0,
            batch.max_timestamp().0,
            batch.delete_horizon(),
            batch.record_count(),
        );
        let mut decompressor = Decompressor::new();
        let body = decompressor.body(&batch, 1 << 20).unwrap();
        for record in Records::new(&batch, body).unwrap() {
            let record = record.unwrap();
            let text = |bytes: Option<&[u8]>| bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned());
            lines += &format!(
                "\n  {} {} {:?} {:?} {}",
                record.offset,
                record.timestamp.0,
                text(record.key),
                text(record.value),
                record.headers.len()
            );
        }
        all[usize::from(batch.is_control())].push(lines);
    }
    all
}
