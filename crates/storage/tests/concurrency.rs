//! Runs appenders, readers and the engine's background threads concurrently on real threads, while crash images of the
//! simulated disk are checked. `crash_enumeration.rs` treats each step of a thread as atomic, so only this test finds
//! races within a step. (`shuttle` could enumerate those, but would need every lock, atomic and channel behind a
//! switch.) The test is bounded by the number of appends, not by time.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use env::sim::{Disk, SeededRng};
use env::sync::Mutex;
use record::{Batches, Offset, TopicPartition};
use storage::{AppendError, Durability, Log, LogConfig, LogDir, LogListener, ReadError, Settings, Slice};

use crate::harness::{self, ROOT, append, identity, settings, topic_id};

const APPENDERS: u64 = 3;
const BATCHES: u64 = 250;
const TOPICS: [&str; 3] = ["flush", "rolling", "relaxed"];

/// A listener that records the acknowledged end offset, and asserts that it only increases.
#[derive(Default)]
struct RecordingListener {
    acknowledged_end: AtomicI64,
}

impl LogListener for RecordingListener {
    fn acknowledged_end_advanced(&self, end: Offset) {
        let before = self.acknowledged_end.fetch_max(end.0, Ordering::SeqCst);
        assert!(before < end.0, "notified of {end} after {before}");
    }

    fn went_offline(&self) {
        panic!("nothing fails here");
    }
}

fn config(topic: &str) -> LogConfig {
    let segment_bytes = if topic == "rolling" { 20_000 } else { 1 << 30 };
    let durability = if topic == "relaxed" { Durability::Relaxed } else { Durability::Flush };
    LogConfig { segment_bytes, durability, index_interval_bytes: 512, ..LogConfig::default() }
}

fn small() -> Settings {
    Settings {
        journal_file_bytes: 128 << 10,
        journal_bytes_max: 8 << 20,
        checkpoint_bytes: 200 << 10,
        segment_write_bytes: 4 << 10,
        direct_bytes: 16 << 10,
        direct_batch_bytes: 0,
        free_bytes_min: 0,
        segment_write_delay: Duration::from_millis(3),
        ..settings()
    }
}

/// The bytes that were appended, by offset. Reads are compared with them.
type AppendedBatches = Mutex<BTreeMap<Offset, Vec<u8>>>;

struct Workload {
    logs: Vec<Arc<Log>>,
    heard: Vec<Arc<RecordingListener>>,
    truths: Vec<AppendedBatches>,
    directory: LogDir,
    runtime: env::real::Runtime,
    seed: u64,
    is_over: AtomicBool,
    reads: AtomicU64,
}

fn open(disk: &Disk, runtime: &env::real::Runtime) -> LogDir {
    let env = env::Env { disk: Arc::new(disk.clone()), ..runtime.env() };
    LogDir::open(&env, Path::new(ROOT), &identity(), small()).unwrap()
}

fn append_all(workload: &Workload, appender: u64) {
    let mut chance = SeededRng::new(workload.seed * 1000 + appender);
    for number in 0..BATCHES {
        let index = chance.index(TOPICS.len());
        let bytes = harness::batch(appender << 32 | number, 1, 8 + chance.index(3000));
        let base = loop {
            // The append and its bookkeeping must be atomic, as they would be under the partition lock.
            let mut truth = workload.truths[index].lock();
            match append(&workload.logs[index], &bytes) {
                Ok(appended) => {
                    truth.insert(appended.base_offset, bytes[body_start()..].to_vec());
                    break appended.base_offset;
                }
                Err(AppendError::Paused) => {}
                Err(error) => panic!("{error}"),
            }
            drop(truth);
            std::thread::yield_now();
        };
        if chance.index(40) == 0 {
            workload.directory.checkpoint();
        }
        if chance.index(8) == 0 {
            // This producer waits for its acknowledgement.
            let log = &workload.logs[index];
            while log.acknowledged_end() <= base {
                std::thread::yield_now();
            }
        }
    }
}

/// The size of the header fields that the log may set: base offset, length and leader epoch.
const fn body_start() -> usize {
    16
}

fn read_again_and_again(workload: &Workload, reader: u64) {
    let mut chance = SeededRng::new(workload.seed * 1000 + 100 + reader);
    while !workload.is_over.load(Ordering::SeqCst) {
        let index = chance.index(TOPICS.len());
        let log = &workload.logs[index];
        let ends = log.ends();
        assert!(ends.durable_end <= ends.log_end, "{ends:?}");
        let from = Offset(ends.log_start.0 + chance.index((ends.log_end - ends.log_start) as usize + 1) as i64);
        let read = match log.read(from, 20_000, ends.log_end, true) {
            Err(ReadError::Cold) => workload
                .runtime
                .block_on(workload.directory.read_cold(log, from, 20_000, ends.log_end, true))
                .expect("the ticket resolves"),
            read => read,
        };
        let mut bytes = Vec::new();
        for slice in read.unwrap_or_else(|error| panic!("{log:?} at {from}: {error}")).slices {
            match slice {
                Slice::Memory(part) => bytes.extend_from_slice(&part),
                Slice::File(slice) => match slice.read_cached().unwrap() {
                    Some(part) => bytes.extend_from_slice(&part),
                    None => {
                        let part = workload
                            .runtime
                            .block_on(workload.directory.read_slice_cold(slice))
                            .expect("the ticket resolves");
                        bytes.extend_from_slice(&part.unwrap());
                    }
                },
            }
        }
        assert_eq!(bytes.is_empty(), from == ends.log_end, "{log:?} at {from} of {ends:?}");
        let truth = workload.truths[index].lock();
        let mut expected = from;
        for batch in Batches::new(&bytes) {
            let batch = batch.unwrap();
            assert_eq!(batch.base_offset(), expected, "{log:?}: in order, without a gap");
            assert!(truth[&expected] == batch.bytes()[body_start()..], "{log:?}: wrong bytes at {expected}");
            expected = batch.next_offset();
        }
        workload.reads.fetch_add(1, Ordering::Relaxed);
    }
}

/// Repeatedly recovers a power-loss image of the disk, and checks that acknowledged data survives.
fn fail_again_and_again(workload: &Workload, disk: &Disk) {
    let mut chance = SeededRng::new(workload.seed * 1000 + 200);
    let mut images = 0;
    while !workload.is_over.load(Ordering::SeqCst) || images == 0 {
        std::thread::sleep(Duration::from_millis(5));
        // A `durability=relaxed` log may lose acknowledged records, but not durable ones.
        let required = |(log, heard): (&Arc<Log>, &Arc<RecordingListener>)| match log.name().topic.as_ref() {
            "relaxed" => log.ends().durable_end.0,
            _ => heard.acknowledged_end.load(Ordering::SeqCst),
        };
        let required: Vec<i64> = workload.logs.iter().zip(&workload.heard).map(required).collect();
        let image = disk.fork().power_loss(&mut chance);
        let test = harness::Harness::with_seed(image, small(), 3).unwrap();
        for (index, topic) in TOPICS.iter().enumerate() {
            let Some(log) = test.dir.log(topic_id(topic), 0) else {
                assert_eq!(required[index], 0, "{topic} is gone");
                continue;
            };
            assert!(
                log.ends().log_end.0 >= required[index],
                "{topic}: {:?}, and {} was durable",
                log.ends(),
                required[index]
            );
            let truth = workload.truths[index].lock();
            for batch in Batches::new(&harness::contents(&log)) {
                let batch = batch.unwrap();
                assert!(
                    truth[&batch.base_offset()] == batch.bytes()[body_start()..],
                    "{topic}: {}",
                    batch.base_offset()
                );
            }
        }
        test.process.end();
        images += 1;
    }
}

/// `OTTLA_THREADS=100` runs 100 rounds instead of 5.
#[test]
fn appenders_readers_committer_and_flusher_meet_and_nothing_is_lost() {
    let rounds = std::env::var("OTTLA_THREADS").ok().and_then(|text| text.parse().ok()).unwrap_or(5);
    (0..rounds).for_each(meet);
}

fn meet(seed: u64) {
    let disk = Disk::new(seed);
    // Some reads miss the page cache, and so go to the disk reader thread.
    disk.set_cold_probability(0.2);
    let runtime = env::real::Runtime::new(2).unwrap();
    let directory = open(&disk, &runtime);
    let heard: Vec<Arc<RecordingListener>> = TOPICS.iter().map(|_| Arc::default()).collect();
    let create = |(topic, heard): (&&str, &Arc<RecordingListener>)| {
        let name = TopicPartition::new(*topic, 0);
        directory.create_log(name, topic_id(topic), config(topic), Some(heard.clone())).unwrap()
    };
    let logs: Vec<Arc<Log>> = TOPICS.iter().zip(&heard).map(create).collect();
    let truths = TOPICS.iter().map(|_| AppendedBatches::default()).collect();
    let (is_over, reads) = (AtomicBool::new(false), AtomicU64::new(0));
    let workload = Workload { logs, heard, truths, directory, runtime, seed, is_over, reads };
    std::thread::scope(|scope| {
        let appenders: Vec<_> = (0..APPENDERS)
            .map(|appender| {
                scope.spawn({
                    let workload = &workload;
                    move || append_all(workload, appender)
                })
            })
            .collect();
        for reader in 0..2 {
            let workload = &workload;
            scope.spawn(move || read_again_and_again(workload, reader));
        }
        scope.spawn(|| fail_again_and_again(&workload, &disk));
        let ended: Vec<_> = appenders.into_iter().map(|appender| appender.join()).collect();
        workload.is_over.store(true, Ordering::SeqCst);
        assert!(ended.iter().all(Result::is_ok), "an appender has failed");
    });
    workload.runtime.block_on(workload.directory.close()).unwrap().unwrap();
    let counters = workload.directory.counters();
    assert_eq!(counters.appended_batches, APPENDERS * BATCHES);
    assert!(counters.checkpoints > 1 && counters.segment_writes > 10 && counters.commits > 20, "{counters:?}");
    assert!(workload.reads.load(Ordering::Relaxed) > 20);
    println!("{counters:?}, {} reads", workload.reads.load(Ordering::Relaxed));

    let test = harness::Harness::with_seed(disk.kill().durable_image(), small(), 3).unwrap();
    assert!(test.dir.properties().was_clean);
    for (index, topic) in TOPICS.iter().enumerate() {
        let contents = harness::contents(&test.log(topic));
        let read: Vec<Offset> = Batches::new(&contents).map(|batch| batch.unwrap().base_offset()).collect();
        let expected: Vec<Offset> = workload.truths[index].lock().keys().copied().collect();
        assert_eq!(read, expected, "{topic}");
    }
}
