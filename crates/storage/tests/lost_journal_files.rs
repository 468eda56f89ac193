//! Truncates and deletes journal files. Recovery must report each possible loss until an operator accepts it, and no other.
use std::path::Path;
use std::sync::Arc;
use std::task::Wake;
use std::time::Duration;

use env::sim::Disk;
use env::{BoxFuture, Disk as _, OpenOptions, Spawn, Worker, WorkerHandle};
use record::Offset;
use storage::{AppendError, Settings};

use crate::corruption_harness;
use crate::harness::{self, Harness, SimProcess, append, batch};

fn accept_loss(disk: &Disk) {
    disk.open(&Path::new(harness::ROOT).join("accept-loss"), OpenOptions::CREATE_NEW).unwrap();
}

fn content(disk: &Disk, file: &str) -> Option<Vec<u8>> {
    disk.visible(format!("{}/{file}", harness::ROOT))
}

fn restart(test: Harness, settings: &Settings) -> Harness {
    test.process.end();
    Harness::on(test.disk.kill(), settings.clone()).unwrap()
}

fn is_whole_or_refuses(test: &Harness, topic: &str, end: i64) -> bool {
    let log = test.log(topic);
    log.ends().log_end == Offset(end) || matches!(append(&log, &batch(99, 1, 10)), Err(AppendError::UnknownEnd { .. }))
}

/// A smaller volume or a smaller configured size must not excuse a truncated file. And a file that is only smaller than
/// the checkpoint says, as earlier builds left it on a grown volume, must not stop the appends.
#[test]
fn a_short_journal_file_is_reported_exactly_if_it_may_lack_a_commit() {
    const FILE: &str = "lane/lane-00000";
    const BATCHES: u64 = 6;

    let formatted = Settings { journal_file_bytes: 128 << 10, direct_bytes: usize::MAX, ..harness::settings() };
    let on_smaller_volume = Settings { journal_file_bytes: 8 << 10, ..formatted.clone() };
    let configured_smaller = Settings { new_journal_file_bytes_max: 8 << 10, ..formatted.clone() };

    for is_clean in [false, true] {
        let test = Harness::new(formatted.clone());
        let log = test.create("a");
        for tag in 0..BATCHES {
            append(&log, &batch(tag, 1, 5000)).unwrap();
            test.run();
        }
        if is_clean {
            test.close();
        }
        test.process.end();

        let image = test.disk.kill().durable_image();
        let content = content(&image, FILE).unwrap();
        let written_blocks = content.iter().rposition(|byte| *byte != 0).unwrap() as u64 / 4096 + 1;

        for settings in [&formatted, &on_smaller_volume, &configured_smaller] {
            for blocks in 3..written_blocks + 3 {
                let disk = image.fork().kill();
                corruption_harness::cut(&disk, FILE, blocks * 4096);
                // The first start is killed before a checkpoint can record what it has found.
                let test = restart(Harness::on(disk, settings.clone()).unwrap(), settings);
                let kept = test.log("a").ends().log_end;
                let appended = append(&test.log("a"), &batch(99, 1, 10));

                let case = format!("{blocks} of {written_blocks} blocks, clean: {is_clean}: {appended:?}");
                if blocks > written_blocks {
                    assert!(appended.is_ok() && kept == Offset(BATCHES as i64), "{case}");
                } else {
                    assert!(matches!(appended, Err(AppendError::UnknownEnd { .. })), "{case}");
                }
                test.process.end();
            }
        }
    }
}

/// Whichever file the checkpoint and the newest commit are in, no record disappears without a report. An accepted loss
/// stays accepted, and what is appended afterwards stays.
#[test]
fn a_lost_or_truncated_journal_file_is_reported_at_every_point_of_the_journals_cycle() {
    let settings = Settings { journal_bytes_max: 96 << 10, direct_bytes: usize::MAX, ..corruption_harness::settings() };
    let restart = |test| restart(test, &settings);

    let running = Harness::new(settings.clone());
    let log = running.create("a");
    let mut reported = 0;
    for tag in 0..24 {
        if tag % 5 == 0 {
            running.dir.checkpoint();
            running.run_for(Duration::from_millis(100));
        }
        append(&log, &batch(tag, 1, 5000)).unwrap();
        running.run_for(Duration::from_millis(100));

        let files = (0..3).map(|number| format!("lane/lane-{number:05}"));
        for file in files.filter(|file| content(&running.disk, file).is_some()) {
            for kept_blocks in [None].into_iter().chain((0..8).map(Some)) {
                let case = format!("after batch {tag}, {file} keeps {kept_blocks:?} blocks");
                let disk = running.disk.fork().kill();
                match kept_blocks {
                    Some(blocks) => corruption_harness::cut(&disk, &file, blocks * 4096),
                    None => corruption_harness::remove(&disk, &file),
                }

                let test = restart(Harness::on(disk, settings.clone()).unwrap());
                let is_whole = test.log("a").ends().log_end == log.ends().log_end;
                let is_refused = append(&test.log("a"), &batch(98, 1, 10)).is_err();
                assert!(is_whole || is_refused, "{case}");
                reported += u32::from(is_refused);

                accept_loss(&test.disk);
                let test = restart(test);
                let end = append(&test.log("a"), &batch(99, 1, 10)).expect(&case).end;
                test.run_for(Duration::from_secs(1));

                let test = restart(test);
                assert_eq!(append(&test.log("a"), &batch(100, 1, 10)).expect(&case).base_offset, end, "{case}");
                test.process.end();
            }
        }
    }
    assert!(reported > 24, "{reported}");
}

/// The first start writes a checkpoint beyond the damage, so the later ones find an intact journal.
#[test]
fn a_lost_creation_is_remembered_until_the_logs_are_accounted_for() {
    let settings = harness::settings();
    let mut test = Harness::new(settings.clone());
    test.run_for(Duration::from_millis(100));
    append(&test.create("a"), &batch(0, 1, 10)).unwrap();
    test.run();
    corruption_harness::remove(&test.disk, "lane/lane-00000");

    for start in 0..3 {
        test = restart(test, &settings);
        assert!(test.dir.log(harness::topic_id("a"), 0).is_none(), "start {start}");
        assert!(test.dir.may_lack_logs(), "start {start}");
        test.run_for(Duration::from_secs(1));
    }

    // The process is killed before its next checkpoint.
    test.dir.note_logs_accounted_for();
    let test = restart(test, &settings);
    assert!(test.dir.may_lack_logs());

    let name = record::TopicPartition::new("a", 0);
    test.dir.create_lost_log(name, harness::topic_id("a"), storage::LogConfig::default(), None).unwrap();
    test.dir.note_logs_accounted_for();
    test.run_for(Duration::from_secs(1));

    let test = restart(test, &settings);
    assert!(!test.dir.may_lack_logs());
    assert!(matches!(append(&test.log("a"), &batch(1, 1, 10)), Err(AppendError::UnknownEnd { .. })));
}

/// Each start takes one block, so one of them fills the first file.
#[test]
fn the_file_after_an_opening_commit_is_missed() {
    let settings = Settings { journal_bytes_max: 64 << 10, ..corruption_harness::settings() };
    for restarts in 1..8 {
        let mut test = Harness::new(settings.clone());
        test.create("a");
        test.run_for(Duration::from_millis(100));
        for _ in 0..restarts {
            test = restart(test, &settings);
        }

        test.dir.checkpoint();
        test.run_for(Duration::from_millis(100));
        append(&test.log("a"), &batch(0, 1, 10)).unwrap();
        test.run();

        corruption_harness::remove(&test.disk, "lane/lane-00001");
        assert!(is_whole_or_refuses(&restart(test, &settings), "a", 1), "after {restarts} restarts");
    }
}

/// The new file is emptied again, as if the start had crashed before its opening commit.
#[test]
fn a_new_file_does_not_pass_for_the_lost_one() {
    let settings = Settings { journal_bytes_max: 32 << 10, ..corruption_harness::settings() };
    let test = Harness::new(settings.clone());
    let log = test.create("a");
    test.run();
    test.dir.checkpoint();
    test.run_for(Duration::from_millis(100));
    append(&log, &batch(0, 1, 10)).unwrap();
    test.run();

    corruption_harness::remove(&test.disk, "lane/lane-00000");
    let test = restart(test, &settings);
    for (path, size) in test.disk.files().into_iter().filter(|(path, _)| path.contains("/lane/")) {
        let file = test.disk.open(Path::new(&path), OpenOptions::WRITE).unwrap();
        file.write_all_at(&[std::io::IoSlice::new(&vec![0; size as usize])], 0).unwrap();
    }
    assert!(is_whole_or_refuses(&restart(test, &settings), "a", 1));
}

/// The checkpoint captures a log that was created after its start, and the journal is truncated at that start.
#[test]
fn a_checkpoint_entry_does_not_confirm_the_end_of_its_log() {
    let settings = harness::settings();
    let test = Harness::new(settings.clone());
    test.run_for(Duration::from_millis(100));
    test.dir.checkpoint();
    test.process.step_named("flusher");
    for topic in ["a", "b"] {
        test.create(topic);
        while test.process.step_named("committer") {}
    }
    test.run_for(Duration::from_millis(100));
    append(&test.log("b"), &batch(0, 1, 10)).unwrap();
    test.run();

    corruption_harness::cut(&test.disk, "lane/lane-00000", 4096);
    assert!(is_whole_or_refuses(&restart(test, &settings), "b", 1));
}

/// With so many logs, the shutdown leaves their records in the journal, and the next start replays it once more.
#[test]
fn an_accepted_loss_stays_accepted_after_an_immediate_shutdown() {
    let settings = Settings { journal_file_bytes: 1 << 20, journal_bytes_max: 16 << 20, ..harness::settings() };
    let test = Harness::new(settings.clone());
    for number in 0..200 {
        append(&test.create(&format!("t{number}")), &batch(number, 1, 10)).unwrap();
    }
    test.run_for(Duration::from_millis(100));

    let written = content(&test.disk, "lane/lane-00000").unwrap().iter().rposition(|byte| *byte != 0).unwrap();
    corruption_harness::cut(&test.disk, "lane/lane-00000", written as u64);
    accept_loss(&test.disk);
    let test = restart(test, &settings);

    // A full disk holds up the first checkpoint until the shutdown has abandoned it.
    test.disk.set_free_bytes(0);
    let mut closed = test.dir.close();
    test.run_for(Duration::from_millis(100));
    test.disk.set_free_bytes(1 << 30);
    test.run_for(Duration::from_secs(5));
    closed.try_recv().unwrap().unwrap();

    append(&restart(test, &settings).log("t0"), &batch(1, 1, 10)).unwrap();
}

/// Spawns a committer that does all its work as soon as it is woken, as on a core of its own.
struct EagerSpawn(Arc<SimProcess>);

struct EagerWaker(Arc<SimProcess>, WorkerHandle);

impl Spawn for EagerSpawn {
    fn task(&self, name: &'static str, future: BoxFuture<()>) {
        self.0.task(name, future);
    }

    fn worker(&self, name: &'static str, worker: Box<dyn Worker>) -> WorkerHandle {
        let handle = self.0.worker(name, worker);
        WorkerHandle::new(Arc::new(EagerWaker(self.0.clone(), handle)).into()).0
    }
}

impl Wake for EagerWaker {
    fn wake(self: Arc<Self>) {
        self.1.wake();
        while self.0.step_named("committer") {}
    }
}

#[test]
fn no_crash_turns_the_placeholder_of_a_lost_log_into_an_empty_log() {
    for step in 0.. {
        let disk = Disk::new(1);
        let process = SimProcess::new(1);
        let env = env::Env { spawn: Arc::new(EagerSpawn(process.clone())), ..harness::env_on(&disk, &process) };
        let dir =
            storage::LogDir::open(&env, Path::new(harness::ROOT), &harness::identity(), harness::settings()).unwrap();

        disk.crash_at(disk.operations() + step);
        let name = record::TopicPartition::new("a", 0);
        dir.create_lost_log(name, harness::topic_id("a"), storage::LogConfig::default(), None).unwrap();
        process.end();

        let test = Harness::on(disk.durable_image(), harness::settings()).unwrap();
        assert_eq!(test.dir.faulty_ranges(), test.dir.logs_count(), "step {step}");
        if !disk.is_off() {
            assert_eq!(test.dir.logs_count(), 1);
            break;
        }
    }
}

/// Spawns threads that begin their work before the spawning one goes on.
struct HeadStartSpawn(Arc<SimProcess>);

impl Spawn for HeadStartSpawn {
    fn task(&self, name: &'static str, future: BoxFuture<()>) {
        self.0.task(name, future);
    }

    fn worker(&self, name: &'static str, worker: Box<dyn Worker>) -> WorkerHandle {
        let handle = self.0.worker(name, worker);
        while self.0.step_named(name) {}
        handle
    }
}

#[test]
fn a_checkpoint_that_is_due_at_the_start_keeps_the_records_that_only_the_journal_has() {
    let test = Harness::new(harness::settings());
    append(&test.create("a"), &batch(1, 1, 10)).unwrap();
    test.run();
    test.process.end();

    let (disk, process) = (test.disk.kill(), SimProcess::new(1));
    let env = env::Env { spawn: Arc::new(HeadStartSpawn(process.clone())), ..harness::env_on(&disk, &process) };
    let settings = Settings { checkpoint_bytes: 1, ..harness::settings() };
    let dir = storage::LogDir::open(&env, Path::new(harness::ROOT), &harness::identity(), settings).unwrap();
    let test = Harness { disk, process, dir };
    test.run();
    assert_eq!(test.dir.counters().checkpoints, 1);

    let log = restart(test, &harness::settings()).log("a");
    assert_eq!((log.ends().log_end, log.faulty_ranges()), (Offset(1), Vec::new()));
}
