//! The driver of the crash tests: it runs sequences of operations and crashes the engine after every step. The model
//! tracks only what was requested and acknowledged, not how the engine implements it.
mod model;
mod recovery_checks;

use std::fmt;
use std::sync::OnceLock;
use std::time::Duration;

use env::sim::disk::Tearing;
use env::sim::{Disk, SeededRng};
use storage::Settings;

use crate::harness::{self, Harness};
pub use model::{Model, Op};

pub struct Bounds {
    /// How many subsets of the unsynced writes are tried at each crash point.
    pub outcomes_max: usize,
    /// How many crashes during recovery are tried after each first crash.
    pub second_crashes: usize,
    pub seed: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Report {
    pub sequences: u64,
    pub crash_points: u64,
    pub recoveries: u64,
    pub crashes_inside_recovery: u64,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} sequences, {} crash points, {} recoveries, {} crashes inside one",
            self.sequences, self.crash_points, self.recoveries, self.crashes_inside_recovery
        )
    }
}

pub fn settings() -> Settings {
    Settings {
        // A journal file has four blocks for commits, plus one reserved for the pointer to the next file.
        journal_file_bytes: 20 << 10,
        journal_bytes_max: 120 << 10,
        checkpoint_bytes: u64::MAX / 2,
        commit_bytes_max: 16 << 10,
        segment_write_bytes: 4 << 10,
        direct_bytes: 9 << 10,
        direct_batch_bytes: 0,
        syncers: 1,
        snapshot_bytes: 0,
        file_system_sync_min: FILE_SYSTEM_SYNC_MIN.get(),
        #[cfg(feature = "mutants")]
        mutant: mutant(),
        ..Settings::default()
    }
}

thread_local! {
    pub static FILE_SYSTEM_SYNC_MIN: std::cell::Cell<usize> = const { std::cell::Cell::new(usize::MAX) };
}

#[cfg(feature = "mutants")]
pub fn set_mutant(mutant: Option<storage::Mutant>) {
    MUTANT.set(mutant);
}

#[cfg(feature = "mutants")]
thread_local! {
    /// The planted bug is thread-local, since other tests run concurrently in the same process.
    static MUTANT: std::cell::Cell<Option<storage::Mutant>> = const { std::cell::Cell::new(None) };
}

#[cfg(feature = "mutants")]
fn mutant() -> Option<storage::Mutant> {
    MUTANT.get()
}

pub fn enumerate(ops: &[Op], length: u32, bounds: &Bounds, report: &mut Report) {
    for number in 0..ops.len().pow(length) {
        let mut rest = number;
        let sequence: Vec<Op> = (0..length)
            .map(|_| {
                let op = ops[rest % ops.len()];
                rest /= ops.len();
                op
            })
            .collect();
        for pace in Pace::ALL {
            run(&sequence, pace, bounds, report);
        }
    }
}

pub fn sample(ops: &[Op], length: usize, count: u64, bounds: &Bounds, report: &mut Report) {
    let mut chance = SeededRng::new(bounds.seed * 1000 + length as u64);
    for _ in 0..count {
        let sequence: Vec<Op> = (0..length).map(|_| *chance.pick(ops)).collect();
        let pace = match chance.index(3) {
            0 => Pace::Settled,
            1 => Pace::AtOnce,
            _ => Pace::Random(chance.next_u64()),
        };
        run(&sequence, pace, bounds, report);
    }
}

/// How far the engine's background threads progress between two operations.
#[derive(Clone, Copy, Debug)]
pub enum Pace {
    /// The background threads finish all pending work.
    Settled,
    /// The background threads do nothing.
    AtOnce,
    /// The background threads take a few steps in random order, with this seed.
    Random(u64),
}

impl Pace {
    const ALL: [Pace; 2] = [Pace::Settled, Pace::AtOnce];
}

/// The starting point of every sequence: a log directory with some data, after a clean shutdown.
fn base() -> (Disk, Model) {
    static BASE: OnceLock<(env::sync::Mutex<Disk>, Model)> = OnceLock::new();
    let (disk, model) = BASE.get_or_init(|| {
        let test = Harness::on(Disk::new(1), settings()).unwrap();
        let mut model = Model::default();
        for op in [Op::Create, Op::Append, Op::AppendLarge, Op::Append] {
            model.apply(op, &test);
            test.run_for(Duration::from_secs(2));
            model.observe(&test);
        }
        test.close();
        (env::sync::Mutex::new(test.disk.kill().durable_image()), model)
    });
    (disk.lock().fork(), model.clone())
}

pub fn run_one(sequence: &[Op], bounds: &Bounds, report: &mut Report) {
    let pace = std::env::var("OTTLA_PACE").ok().and_then(|text| text.parse().ok()).map_or(Pace::Settled, Pace::Random);
    run(sequence, pace, bounds, report);
}

/// Tests a sequence after the threshold of the journal bypass has fallen. Returns the number of its direct writes.
pub fn run_with_lowered_threshold(sequence: &[Op], pace: Pace, bounds: &Bounds, report: &mut Report) -> u64 {
    let (test, mut model) = open_base();
    lower_threshold(&test);
    // A log bypasses the journal only once its segment's file exists. The first appends create the logs, and the second the files.
    for _ in 0..2 {
        model.apply(Op::AppendToAll, &test);
        test.run_for(Duration::from_secs(2));
    }
    // After two checkpoints no recovery has to replay this preparation.
    for _ in 0..2 {
        test.dir.checkpoint();
        test.run_for(Duration::from_secs(2));
    }
    model.observe(&test);
    let before = test.dir.counters().direct_writes;
    run_on(&test, model, sequence, pace, bounds, report);
    test.dir.counters().direct_writes - before
}

/// Lets the engine measure a slow disk. From then on 2,000 pending bytes of a log bypass the journal, provided that all
/// such logs together have `direct_bytes`. No later group commit is large enough to be measured.
fn lower_threshold(test: &Harness) {
    let log = test.create("slow");
    test.run_for(Duration::from_secs(2));
    // The batch is large enough to be measured. It goes through the journal, since its segment has no file yet.
    let written = test.dir.counters().journal_bytes + (32 << 10);
    harness::append(&log, &harness::batch(0, 1, 32 << 10)).unwrap();
    while test.dir.counters().journal_bytes < written {
        assert!(test.process.step_any(), "the group commit is written");
    }
    test.process.set_now(env::Clock::now(&*test.process) + Duration::from_millis(10));
    test.run_for(Duration::from_secs(2));
    assert_eq!(log.acknowledged_end(), log.ends().log_end, "the slow group commit has ended");
    assert!(test.wait(test.dir.delete_log(&log)).is_ok());
}

fn open_base() -> (Harness, Model) {
    let (disk, mut model) = base();
    let test = Harness::with_seed(disk, settings(), 5).unwrap();
    model.reopened(&test);
    (test, model)
}

pub fn run(sequence: &[Op], pace: Pace, bounds: &Bounds, report: &mut Report) {
    let (test, model) = open_base();
    run_on(&test, model, sequence, pace, bounds, report);
}

/// Tests a sequence after the operations of `beginning`, which complete without a crash.
pub fn run_after(beginning: &[Op], sequence: &[Op], pace: Pace, bounds: &Bounds, report: &mut Report) {
    let (test, mut model) = open_base();
    let _told = PrintOnPanic(&format!("{beginning:?}, which came first"));
    for op in beginning {
        model.apply(*op, &test);
        step_until_quiet(&test, &mut model, &mut |_, _| {});
    }
    run_on(&test, model, sequence, pace, bounds, report);
}

fn run_on(test: &Harness, mut model: Model, sequence: &[Op], pace: Pace, bounds: &Bounds, report: &mut Report) {
    report.sequences += 1;
    let label = format!("{sequence:?} {pace:?}");
    let _told = PrintOnPanic(&label);
    let mut chance = SeededRng::new(bounds.seed);
    let mut order = SeededRng::new(if let Pace::Random(seed) = pace { seed } else { 0 });
    let mut seen = None;
    let mut crash = |test: &Harness, model: &Model| {
        // A crash point is skipped if neither the disk nor the acknowledged state has changed since the last one.
        let now = Some((test.disk.operations(), model.promises()));
        if seen != now {
            seen = now;
            recovery_checks::crash(test, model, &label, bounds, &mut chance, report);
        }
    };
    for op in sequence {
        model.apply(*op, test);
        crash(test, &model);
        match pace {
            Pace::Settled => step_until_quiet(test, &mut model, &mut crash),
            Pace::AtOnce => {}
            Pace::Random(_) => {
                for _ in 0..order.index(12) {
                    step(test, &mut order);
                    model.observe(test);
                    crash(test, &model);
                }
            }
        }
    }
    if let Pace::Random(_) = pace {
        // Work that remains after the last operation, such as a compaction, also runs in random order.
        for _ in 0..order.index(80) {
            step(test, &mut order);
            model.observe(test);
            crash(test, &model);
        }
    }
    step_until_quiet(test, &mut model, &mut crash);
    test.run_for(Duration::from_secs(2));
    model.observe(test);
    crash(test, &model);
    test.process.end();
}

/// Prints the sequence of operations when a test panics.
struct PrintOnPanic<'a>(&'a str);

impl Drop for PrintOnPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("in the sequence {}", self.0);
        }
    }
}

fn step(test: &Harness, order: &mut SeededRng) {
    let runnable = test.process.runnable();
    if runnable.is_empty() {
        if let Some(at) = test.process.next_timer() {
            test.process.set_now(at);
        }
        return;
    }
    test.process.step_at(*order.pick(&runnable));
}

/// Steps the engine's background threads until they are idle, and tests a crash after each step.
fn step_until_quiet(test: &Harness, model: &mut Model, crash: &mut impl FnMut(&Harness, &Model)) {
    let deadline = env::Clock::now(&*test.process) + Duration::from_millis(20);
    for _ in 0..3000 {
        if !test.process.step_any() {
            match test.process.next_timer() {
                Some(at) if at <= deadline => test.process.set_now(at),
                _ => return,
            }
            continue;
        }
        model.observe(test);
        crash(test, model);
    }
    panic!("the workers never become idle");
}

pub const TEARING: Tearing = Tearing::At512;

/// Recovers from this disk. Without `has_memory`, recovery writes journaled data to segments instead of buffering it.
pub fn open(disk: Disk, has_memory: bool) -> Result<Harness, storage::OpenError> {
    let memory_bytes_max = if has_memory { 1 << 20 } else { 0 };
    Harness::with_seed(disk, Settings { memory_bytes_max, ..settings() }, 9)
}

pub use harness::contents;

/// Prints the commit headers of all journal files, to help debug a failure.
pub fn show_journal(disk: &Disk) {
    for slot in 0..10 {
        let Some(bytes) = disk.visible(format!("{}/lane/lane-{slot:05}", harness::ROOT)) else { continue };
        eprintln!("journal file {slot}, {} bytes", bytes.len());
        for (index, block) in bytes.chunks(4096).enumerate().filter(|(_, block)| block.starts_with(b"OTTLAGRP")) {
            let u64_at = |at: usize| u64::from_be_bytes(block[at..at + 8].try_into().unwrap());
            eprintln!(
                "  block {index}: kind {} incarnation {:x} commit {} size {} durable {}",
                block[10],
                u64_at(16),
                u64_at(24),
                u64_at(32),
                u64_at(40)
            );
        }
    }
}
