//! Tests of tiered logs, whose oldest records only a bucket has. `crash_enumeration` crashes the same operations.
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use env::sim::{Disk, SeededRng};
use record::{LeaderEpoch, Offset, Timestamp};
use storage::kafka_logs::{self, DamagedLogs, FindingKind};
use storage::offline_inspection;
use storage::retention::RetentionRules;
use storage::{Log, LogConfig, LogStartError, ReadError, Settings, TieredState, TruncateError};

use crate::consumer::{self, CLIENT, MARKER, end, transactional};
use crate::directory_archive;
use crate::harness::{self, Harness, NOW, append, contents, contents_from, idempotent_batch, settings};
use crate::kafka_directory::{env, files, get, root};

const NEVER: RetentionRules = RetentionRules { deletes: true, retention_ms: -1, retention_bytes: -1 };
const LONG: Duration = Duration::from_secs(400);

/// Each batch gets a segment of its own.
fn config() -> LogConfig {
    LogConfig { segment_bytes: 1, ..LogConfig::default() }
}

/// A tiered log with ten committed batches of producer 7, of which those below `local_start` have left the disk.
fn tiered_log(test: &Harness, local_start: i64) -> Arc<Log> {
    let log = test.create_with("t", config());
    for sequence in 0..10 {
        append(&log, &idempotent_batch(0, 7, sequence)).unwrap();
    }
    test.run_for(Duration::from_secs(2));
    log.learn_high_watermark(Offset(10));
    assert_eq!(test.wait(log.set_tiered(true)), Ok(Offset(0)));
    assert_eq!(test.wait(log.delete_local_below(Offset(local_start))), Ok(Offset(local_start)));
    log
}

fn starts(log: &Log) -> (i64, i64) {
    (log.ends().tiered_start.0, log.ends().log_start.0)
}

fn after_power_loss(test: &Harness) -> Harness {
    test.run();
    Harness::on(test.disk.durable_image(), settings()).unwrap()
}

/// The format in `meta.properties`, and the higher version of the two checkpoints.
fn versions(disk: &Disk) -> (bool, u8) {
    let is_format_3 = String::from_utf8(get(disk, "meta.properties")).unwrap().contains("ottla.format=3\n");
    (is_format_3, get(disk, "checkpoint-0")[9].max(get(disk, "checkpoint-1")[9]))
}

#[test]
fn only_a_tiered_log_raises_the_format_and_prevents_a_give_back() {
    let test = Harness::new(settings());
    let log = test.create("plain");
    append(&log, &idempotent_batch(0, 7, 0)).unwrap();
    log.learn_high_watermark(Offset(1));
    assert_eq!(test.wait(log.set_tiered(false)), Ok(Offset(0)));
    test.close();
    assert_eq!(versions(&test.disk), (false, 2));

    let test = after_power_loss(&test);
    tiered_log(&test, 4);
    assert_eq!(versions(&test.disk.durable_image()), (true, 2));
    test.close();
    assert_eq!(versions(&test.disk), (true, 3));
    let findings = kafka_logs::survey_ottla(&env(&test.disk), root(), DamagedLogs::Keep).findings;
    assert_eq!(findings.iter().map(|finding| finding.kind).collect::<Vec<_>>(), [FindingKind::TieredStorage]);

    let test = after_power_loss(&test);
    assert_eq!(test.wait(test.log("t").set_tiered(false)), Ok(Offset(4)));
    test.close();
    assert_eq!(kafka_logs::survey_ottla(&env(&test.disk), root(), DamagedLogs::Keep).findings, []);
}

#[test]
fn a_full_disk_delays_tiering_and_takes_nothing_offline() {
    let test = Harness::new(settings());
    let log = test.create("t");
    test.run_for(Duration::from_secs(2));
    test.disk.inject(env::sim::disk::Fault::no_space(env::sim::disk::Call::Write).on_path("meta.properties"));
    assert_eq!(test.wait(log.set_tiered(true)), Err(LogStartError::Paused));
    assert!(!log.is_tiered() && !test.dir.is_offline());
    assert_eq!(test.wait(log.set_tiered(true)), Ok(Offset(0)));
}

#[test]
fn delete_records_moves_the_local_start_only_if_it_passes_it() {
    let test = Harness::new(settings());
    let log = tiered_log(&test, 6);
    assert_eq!((starts(&log), log.epoch_at(Offset(0))), ((0, 6), Some(LeaderEpoch(1))));
    assert_eq!(test.wait(log.advance_log_start(Offset(3))), Ok(Offset(3)));
    assert_eq!((starts(&log), log.epoch_at(Offset(2)), log.epoch_at(Offset(3))), ((3, 6), None, Some(LeaderEpoch(1))));
    let refusal = ReadError::OutOfRange { log_start: Offset(3), log_end: Offset(10) };
    assert_eq!(log.read(Offset(5), 1000, Offset(10), true).err(), Some(refusal));
    assert_eq!(append(&log, &idempotent_batch(0, 7, 10)).unwrap().log_start, Offset(3));
    assert_eq!(starts(&after_power_loss(&test).log("t")), (3, 6));

    assert_eq!(test.wait(log.advance_log_start(Offset(8))), Ok(Offset(8)));
    assert_eq!(starts(&after_power_loss(&test).log("t")), (8, 8));
    // The last batch is not committed.
    let last = contents_from(&log, Offset(10));
    assert_eq!(test.wait(log.delete_local_below(Offset(99))), Ok(Offset(10)));
    assert_eq!(test.wait(log.truncate_committed_to(Offset(9))), Err(TruncateError::ResetRequired));
    assert_eq!(test.wait(log.reset_and_set_aside(Offset(8))), Ok(Offset(8)));
    let test = after_power_loss(&test);
    assert_eq!((starts(&test.log("t")), test.log("t").is_tiered()), ((8, 8), true));
    assert!(harness::set_aside(&test.disk).contains(&last));
}

#[test]
fn retention_deletes_nothing_that_a_tiered_log_still_has() {
    let test = Harness::new(settings());
    let log = tiered_log(&test, 2);
    log.configure(LogConfig { retention_ms: 0, retention_bytes: 0, ..config() });
    test.process.set_wall_ms(NOW.0 + 10_000);
    test.run_for(LONG);
    assert_eq!((starts(&log), log.segments()), ((0, 2), 8));
    assert_eq!(test.wait(log.advance_log_start(Offset(10))), Ok(Offset(10)));
    test.run_for(LONG);
    assert_eq!((starts(&log), log.size_bytes()), ((10, 10), 0));
}

#[test]
fn local_retention_counts_from_the_closing_of_a_segment_with_future_timestamps() {
    let test = Harness::new(settings());
    let log = test.create_with("t", config());
    let rules = RetentionRules { retention_ms: 500, ..NEVER };
    for second in 0..4 {
        let bytes = harness::batch(0, 1, 10);
        log.append(&harness::checked(&bytes), &bytes, LeaderEpoch(1), Timestamp(second * 1000)).unwrap();
    }
    test.run_for(Duration::from_secs(2));
    log.learn_high_watermark(Offset(4));
    let wanted = |rules, now, is_urgent| log.local_deletion_wanted(&rules, Some(Timestamp(now)), is_urgent);
    assert_eq!(wanted(rules, 9000, true), None, "the log is not tiered");
    assert_eq!(test.wait(log.delete_local_below(Offset(3))), Ok(Offset(0)));
    test.wait(log.set_tiered(true)).unwrap();
    assert_eq!(
        [1500, 1501, 2501, 9000].map(|now| wanted(rules, now, false)),
        [None, Some(1), Some(2), Some(3)].map(|it| it.map(Offset))
    );
    assert_eq!((wanted(NEVER, 9000, false), wanted(NEVER, 9000, true)), (None, Some(Offset(3))));
    // The active segment is rolled once it has expired and is the last one.
    assert_eq!((wanted(rules, NOW.0 + 501, false), log.segments()), (Some(Offset(3)), 4));
    test.wait(log.delete_local_below(Offset(3))).unwrap();
    assert_eq!((wanted(rules, NOW.0 + 500, false), wanted(rules, NOW.0 + 501, false)), (None, Some(Offset(4))));
    assert_eq!(test.wait(log.delete_local_below(Offset(4))), Ok(Offset(4)));
    test.run_for(Duration::from_secs(5));
    assert!(files(&test.disk).iter().all(|(name, bytes)| !name.ends_with(".log") || bytes.is_empty()));
    assert_eq!(starts(&after_power_loss(&test).log("t")), (0, 4));
}

#[test]
fn a_faulty_range_below_the_tiered_end_leaves_with_its_segment() {
    let test = Harness::new(settings());
    let log = tiered_log(&test, 2);
    test.close();
    test.disk.rot(log.directory().join("00000000000000000004.log"), 70, 0x55);
    let test = after_power_loss(&test);
    let log = test.log("t");
    test.wait(test.dir.read_cold(&log, Offset(4), 1000, Offset(10), true)).unwrap_err();
    assert!(log.is_faulty_at(Offset(4)));
    assert_eq!(test.wait(log.delete_local_below(Offset(5))), Ok(Offset(5)));
    let test = after_power_loss(&test);
    assert_eq!((test.dir.faulty_ranges(), starts(&test.log("t"))), (0, (0, 5)));
}

/// What replicas must agree on: the last stable offset, the aborted transactions, and what a retry is checked against.
fn transactions(log: &Log, from: Offset) -> String {
    let aborted = log.aborted_transactions(from..log.ends().log_end).unwrap();
    let aborted: Vec<_> = aborted.iter().map(|it| (it.producer_id, it.first_offset, it.last_offset)).collect();
    let producers = log.active_producers();
    let producers: Vec<_> =
        producers.iter().map(|(id, it)| (id, it.epoch, it.txn_first_offset, it.batches())).collect();
    format!("{:?} {aborted:?} {producers:?}", log.first_unstable_offset())
}

/// A follower begins at the leader's local start, below which transactions are open. It must reach the leader's state,
/// and both must reopen those transactions when their markers are truncated, also across a power loss.
#[test]
fn transactions_that_began_below_the_local_start_hold_the_last_stable_offset() {
    let mut reopened = 0;
    for seed in 0..30 {
        let mut chance = SeededRng::new(seed);
        let test = Harness::new(settings());
        let leader = test.create_with("t", LogConfig { segment_bytes: 300, ..config() });
        test.wait(leader.set_tiered(true)).unwrap();
        let (mut producers, mut open) = ([(0, 0); 3], [None; 3]);
        // For each log end offset, the first offsets of the open transactions.
        let mut history = vec![open];
        for offset in 0..40 {
            let id = chance.index(3);
            let (epoch, sequence) = &mut producers[id];
            if chance.happens(0.2) {
                (*epoch, *sequence, open[id]) = (*epoch + 1, 0, None);
                consumer::append(&leader, end(id as i64, *epoch, chance.happens(0.5)), MARKER).unwrap();
            } else {
                consumer::append(&leader, transactional(id as i64, *epoch, *sequence, None, None), CLIENT).unwrap();
                (*sequence, open[id]) = (*sequence + 1, open[id].or(Some(Offset(offset))));
            }
            history.push(open);
        }
        leader.learn_high_watermark(Offset(25));
        let start = test.wait(leader.delete_local_below(Offset(25))).unwrap();
        let mut encoded = Vec::new();
        leader.state_at_local_start().encode(&mut encoded);
        assert!((0..encoded.len()).all(|length| TieredState::decode(&mut &encoded[..length]).is_none()));
        let state = TieredState::decode(&mut &encoded[..]).unwrap();
        let follower = test.create_with("f", config());
        assert_eq!(test.wait(follower.reset_to_tiered(state, false)), Ok(start));
        follower.append_as_follower(&contents(&leader).into(), NOW).unwrap();
        follower.learn_high_watermark(Offset(25));
        assert_eq!(transactions(&follower, start), transactions(&leader, start), "seed {seed}");
        assert_eq!((follower.epochs(), starts(&follower)), (leader.epochs(), starts(&leader)));

        if chance.happens(0.5) {
            test.dir.checkpoint();
        }
        test.run_for(Duration::from_secs(2));
        let to = 25 + chance.index(10);
        for log in [&leader, &follower] {
            assert_eq!(test.wait(log.truncate_to(Offset(to as i64))), Ok(Offset(to as i64)));
        }
        // Recovery cannot count on a snapshot.
        let disk = test.disk.kill();
        for name in files(&disk).into_keys().filter(|name| name.ends_with(".snapshot") && seed % 2 == 0) {
            env::Disk::remove_file(&disk, &root().join(name)).unwrap();
        }
        let recovered = Harness::on(disk, settings()).unwrap();
        let expected = history[to].into_iter().flatten().min();
        reopened += usize::from(expected.is_some_and(|first| first < start && !open.contains(&Some(first))));
        for log in [leader, follower, recovered.log("t"), recovered.log("f")] {
            log.learn_high_watermark(Offset(to as i64));
            assert_eq!(log.first_unstable_offset(), expected, "seed {seed}, {log:?}");
        }
    }
    assert!(reopened >= 5, "only {reopened} transactions were reopened");
}

/// Writes a directory with a tiered log in its checkpoints, and each record of format 3 in its journal.
fn write_format_3(archive: &Path) {
    let test = Harness::new(Settings { journal_bytes_max: 128 << 10, ..settings() });
    let log = tiered_log(&test, 6);
    consumer::append(&log, transactional(8, 0, 0, None, None), CLIENT).unwrap();
    append(&log, &idempotent_batch(0, 7, 10)).unwrap();
    test.wait(log.advance_log_start(Offset(2))).unwrap();
    test.run_for(Duration::from_secs(5));
    log.learn_high_watermark(Offset(12));
    test.wait(log.delete_local_below(Offset(11))).unwrap();
    let follower = test.create("f");
    test.wait(follower.reset_to_tiered(log.state_at_local_start(), false)).unwrap();
    follower.append_as_follower(&contents_from(&log, Offset(11)).into(), NOW).unwrap();
    test.wait(test.create("empty").set_tiered(true)).unwrap();
    directory_archive::write(&test.disk, archive);
}

/// The archive must never change. `OTTLA_WRITE_FORMAT_3=FILE` writes such an archive with the current build, and tests that.
#[test]
fn a_directory_of_format_3_is_opened() {
    let written = std::env::var_os("OTTLA_WRITE_FORMAT_3").map(PathBuf::from).inspect(|path| write_format_3(path));
    let archive = written.unwrap_or_else(|| Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/format_3.txt"));
    let disk = directory_archive::read(&archive);
    assert_eq!(versions(&disk), (true, 3));
    let inspected = env(&disk).disk;
    let report = offline_inspection::verify(&inspected, root(), &offline_inspection::lock(&disk, root()).unwrap());
    let tiered: Vec<_> = report.unwrap().logs.iter().map(|log| log.tiered_start.map(|start| start.0)).collect();
    assert_eq!(tiered, [Some(2), Some(2), Some(0)]);
    let test = Harness::on(disk, settings()).unwrap();
    for log in [test.log("t"), test.log("f")] {
        assert_eq!((starts(&log), log.epoch_at(Offset(2))), ((2, 11), Some(LeaderEpoch(1))));
        assert_eq!((log.first_unstable_offset(), log.ends().log_end), (Some(Offset(10)), Offset(12)));
        assert_eq!(record::Batches::new(&contents(&log)).count(), 1);
        assert!(append(&log, &idempotent_batch(0, 7, 9)).unwrap().is_duplicate);
    }
}

#[test]
fn the_size_from_an_offset_is_measured_before_retention_relies_on_it() {
    let test = Harness::new(settings());
    let log = test.create_with("t", LogConfig { retention_ms: -1, retention_bytes: 10_000, ..LogConfig::default() });
    let small = harness::batch(0, 50, 1);
    for batch in [&harness::batch(0, 1, 20_000), &small, &small] {
        append(&log, batch).unwrap();
    }

    // The last batch is only in memory at first, and then in the segment's file.
    assert_eq!(test.wait(log.measure_size_from(Offset(51))), small.len() as u64);
    test.dir.checkpoint();
    test.run_for(Duration::from_secs(2));
    assert_eq!(test.wait(log.measure_size_from(Offset(51))), small.len() as u64);

    assert!(log.size_bytes_from(Offset(1)) > 10_000, "the estimate takes all records for equally large");
    assert!(!test.wait(log.has_expired_below(Offset(1))));
    assert_eq!(log.size_bytes_from(Offset(1)), 2 * small.len() as u64, "the estimate has learned from the measurement");
}
