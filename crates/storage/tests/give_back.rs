//! Tests of giving a log directory back to Kafka. `given_back` checks the segments and indexes each time.
use std::time::Duration;

use env::sim::{Disk, SeededRng};
use record::{BatchBuilder, BatchMut, Batches, HEADER_BYTES, Offset, Timestamp, TimestampType, TopicPartition};
use storage::kafka_logs::{self, DamagedLogs, DamagedRange, FindingKind};
use storage::producer_state::TransactionVersion;
use storage::{BrokerEpoch, Log, LogConfig, Settings};

use crate::consumer;
use crate::harness::{Harness, NOW, append, contents, settings, sized_idempotent_batch, topic_id};
use crate::kafka_directory::*;
use crate::transaction_model::Model;

/// Appends a batch for each offset as a follower would. Its timestamp mostly rises.
fn follow(test: &Harness, log: &Log, offsets: impl IntoIterator<Item = i64>, leader_epoch: i32) {
    for offset in offsets {
        let timestamp = i64::from(leader_epoch) * 1000 + offset - offset % 3 * 7;
        log.append_as_follower(&batch(BatchBuilder::default(), offset, leader_epoch, timestamp).into(), NOW).unwrap();
        test.run();
    }
}

fn text(disk: &Disk, name: &str) -> String {
    String::from_utf8(get(disk, name)).unwrap()
}

#[test]
fn a_directory_that_ottla_has_not_written_to_comes_back_byte_for_byte_but_for_its_empty_segment() {
    let original = kafka_directory();
    let test = adopted(&original.fork());
    contents(&test.log("t"));
    test.close();
    let mut expected = files(&original);
    expected.retain(|name, _| !name.starts_with(&file("t-0", 30, "")));
    assert_eq!(differences(&files(&given_back(&test.disk)), &expected), [".lock"]);
}

/// A batch of which compaction has left only the header.
fn empty_batch(offset: i64) -> Vec<u8> {
    let mut bytes = placed(BatchBuilder::default().build(), offset, 1);
    BatchMut::parse(&mut bytes).unwrap().set_max_timestamp(TimestampType::CreateTime, Timestamp(9000));
    bytes
}

/// Adds a log from offset 0 to 60 with empty segments, and with empty batches at all kinds of places.
fn put_compacted_log(disk: &Disk, topic: &str) {
    let full = |offset| batch(BatchBuilder::default(), offset, 1, 100 + offset);
    let mut imitation = BatchBuilder::default();
    imitation.append(Timestamp(145), Some(b"key"), Some(&empty_batch(45)[..HEADER_BYTES - 1]));
    let segments = [
        (0, vec![]),
        (5, vec![empty_batch(7)]),
        (10, (10..18).map(full).chain([18, 19].map(empty_batch)).collect()),
        (20, vec![empty_batch(20)]),
        (30, vec![full(30), empty_batch(31)]),
        (40, vec![empty_batch(40), placed(imitation.build(), 45, 1)]),
        (50, vec![full(50), empty_batch(59)]),
    ];
    segments.into_iter().for_each(|(base, batches)| put_segment(disk, &format!("{topic}-0"), base, batches));
    put_partition(disk, topic, "1 0\n");
}

#[test]
fn kafka_gets_no_closed_segment_that_is_empty_or_ends_in_an_empty_batch() {
    let closed = [(0, (10..18).collect()), (30, vec![30]), (40, vec![40, 45])];
    let cases = [("other", vec![(50, vec![50, 59])]), ("__transaction_state", vec![(50, vec![50]), (60, vec![])])];
    for (topic, active) in cases {
        let disk = kafka_directory();
        put_compacted_log(&disk, topic);
        adopted(&disk).close();
        let disk = given_back(&disk);
        let segment = |(name, log): (String, Vec<u8>)| {
            let base = name.strip_prefix(&format!("{topic}-0/"))?.strip_suffix(".log")?.parse().ok()?;
            Some((base, Batches::new(&log).map(|batch| batch.unwrap().base_offset().0).collect()))
        };
        let segments: Vec<(i64, Vec<i64>)> = files(&disk).into_iter().filter_map(segment).collect();
        assert_eq!(segments, [&closed[..], &active[..]].concat(), "{topic}");
        let ends = adopted(&disk).log(topic).ends();
        assert_eq!((ends.log_start, ends.log_end), (Offset(0), Offset(60)));
    }
}

#[test]
fn a_damaged_log_is_given_back_as_it_is_on_request() {
    // The damage is in a record or in the magic of a header, and in a closed segment or in the active one.
    for (base, offset, position) in [(20, 22, 500), (20, 22, 16), (35, 35, 500), (35, 35, 16)] {
        let test = adopted(&kafka_directory());
        edit(&test.disk, &file("t-0.1", base, "log"), |log| log[position] ^= 0x40);
        let rotten = get(&test.disk, &file("t-0.1", base, "log"));
        test.wait(test.dir.read_cold(&test.log("t"), Offset(offset), 9000, Offset(50), true)).unwrap_err();
        test.close();
        let env = env(&test.disk);
        let survey = kafka_logs::survey_ottla(&env, root(), DamagedLogs::Keep);
        assert_eq!(survey.findings, []);
        let damaged = kafka_logs::prepare_give_back(&env, root(), &settings(), DamagedLogs::Keep).unwrap();
        kafka_logs::finish_give_back(&env, root()).unwrap();
        let offsets = Offset(base)..Offset(offset + 1);
        assert_eq!(damaged, [DamagedRange { partition: TopicPartition::new("t", 0), offsets }]);
        assert_eq!(survey.damaged, damaged);
        let files = files(&test.disk.durable_image());
        assert!(files[&file("t-0", base, "log")] == rotten);
        // The time index reaches the segment's max timestamp, which lies behind the damage. At offset 25 is a marker.
        let (timestamp, newest) = if base == 20 { (crate::harness::NOW.0, 25) } else { (149, 49) };
        let entry = [&timestamp.to_be_bytes()[..], &((newest - base) as i32).to_be_bytes()].concat();
        let index = &files[&file("t-0", base, "timeindex")];
        assert!(index.ends_with(&entry), "{base} {position}: {index:?}");
        assert_eq!(files.contains_key(&file("t-0", 50, "log")), base == 35);
    }
}

#[test]
fn transactions_and_compaction_survive_changes_of_sides_at_random_crashes() {
    for seed in 0..12 {
        println!("seed {seed}");
        let mut rng = SeededRng::new(seed);
        let mut settings = Settings { snapshot_bytes: *rng.pick(&[3 << 10, 60 << 10]), ..settings() };
        settings.compaction.backoff = Duration::from_millis(20);
        let version = if seed % 3 == 0 { TransactionVersion::Legacy } else { TransactionVersion::V2 };
        let mut model = Model::new(settings, version);
        model.while_down = |disk| {
            let disk = given_back(&disk);
            adopt(&disk);
            disk
        };
        for value in 0..1000 {
            let id = rng.index(4) as i64;
            match rng.index(240) {
                0..=1 => model.crash(None, &mut rng),
                2..=6 => model.truncate(&mut rng),
                7 => model.advance_log_start(&mut rng),
                8..=20 => model.pass(&mut rng),
                21..=88 => model.write(None, value, &mut rng),
                89..=126 => model.end_transaction(id, rng.happens(0.5)),
                _ => model.write(Some(id), value, &mut rng),
            }
            model.test.run();
            if rng.happens(0.3) {
                model.check(&mut rng);
            }
        }
        let coverage = model.finish();
        assert!(coverage.crashes > 2 && coverage.compactions > 2, "{coverage:?}");
    }
}

#[test]
fn indexes_are_complete_and_true_after_truncations_and_a_power_loss() {
    for seed in 0..20 {
        let mut rng = SeededRng::new(seed);
        let test = Harness::new(Settings { checkpoint_bytes: 100 << 10, ..settings() });
        let log = test.create_with("t", LogConfig { segment_bytes: 400 << 10, ..LogConfig::default() });
        for leader_epoch in 1..4 {
            let end = log.ends().log_end.0;
            follow(&test, &log, end..end + rng.in_range(1..500) as i64, leader_epoch);
            let to = rng.in_range(0..log.ends().log_end.0 as u64) as i64;
            test.wait(log.truncate_to(Offset(to))).unwrap();
        }
        let end = log.ends().log_end.0;
        follow(&test, &log, end..end + rng.in_range(0..30) as i64, 4);
        let (records, end) = (contents(&log), log.ends().log_end);
        let test = adopted(&given_back(&test.disk.power_loss(&mut rng)));
        assert!(contents(&test.log("t")) == records && test.log("t").ends().log_end == end, "seed {seed}");
    }
}

#[test]
fn damaged_indexes_are_rebuilt() {
    let test = adopted(&kafka_directory());
    test.close();
    let cases: [fn(&mut Vec<u8>); 5] = [
        Vec::clear,
        |bytes| bytes.fill(0),
        |bytes| bytes.truncate(13),
        |bytes| bytes.extend([0; 24]),
        |bytes| *bytes.last_mut().unwrap() ^= 1,
    ];
    for (kind, damage) in ["index", "timeindex"].into_iter().flat_map(|kind| cases.map(|damage| (kind, damage))) {
        let disk = test.disk.fork();
        edit(&disk, &file("t-0.1", 0, kind), damage);
        remove(&disk, &file("t-0.1", 35, kind));
        given_back(&disk);
    }
}

#[test]
fn a_log_without_files_or_with_a_gap_at_its_end_keeps_its_offsets() {
    let test = Harness::new(settings());
    let name = TopicPartition::new("empty", 0);
    test.dir.create_log_from(name, topic_id("empty"), Offset(9), LogConfig::default(), None).unwrap();
    let log = test.create("gap");
    follow(&test, &log, [0, 1, 7], 2);
    test.run_for(Duration::from_secs(2));
    test.dir.checkpoint();
    test.run_for(Duration::from_secs(2));
    assert_eq!(test.wait(log.truncate_to(Offset(5))), Ok(Offset(5)));
    let disk = given_back(&test.disk.kill());
    assert_eq!(text(&disk, "recovery-point-offset-checkpoint"), "0\n2\nempty 0 9\ngap 0 5\n");
    assert_eq!([get(&disk, &file("empty-0", 9, "log")), get(&disk, &file("gap-0", 5, "log"))], [[], []]);
}

#[test]
fn kafka_gets_a_snapshot_where_the_active_segment_begins_without_a_read_of_the_one_before() {
    let test = Harness::new(Settings { checkpoint_bytes: 100 << 10, ..settings() });
    let log = test.create_with("t", LogConfig { segment_bytes: 2 << 20, ..LogConfig::default() });
    for sequence in 0..600 {
        append(&log, &sized_idempotent_batch(0, 5, sequence, 4000)).unwrap();
        test.run();
    }
    log.learn_high_watermark(Offset(600));
    test.close();
    let names = files(&test.disk).into_keys();
    let base: i64 =
        names.filter_map(|name| name.strip_prefix("t-0.1/")?.strip_suffix(".log")?.parse().ok()).max().unwrap();
    let without_snapshot = test.disk.fork();
    remove(&without_snapshot, &file("t-0.1", base, "snapshot"));

    test.disk.evict(root().join(file("t-0.1", 0, "log")));
    test.disk.take_work();
    let snapshot = get(&given_back(&test.disk), &file("t-0", base, "snapshot"));
    assert!(test.disk.take_work().cold_reads < 10);
    assert_eq!(snapshot[20..32], [&(base as i32 - 1).to_be_bytes()[..], &(base - 1).to_be_bytes()].concat());
    assert_eq!(get(&given_back(&without_snapshot), &file("t-0", base, "snapshot")), snapshot);
}

/// Returns the disk of a killed Ottla that has compacted, deleted and appended since the adoption.
fn used_directory() -> (Disk, Vec<u8>) {
    let disk = kafka_directory();
    put_compacted_log(&disk, "other");
    let test = adopted(&disk);
    let log = test.log("t");
    log.configure(LogConfig {
        compacts: true,
        deletes: false,
        dirty_ratio_min: 0.0,
        segment_bytes: 4000,
        ..LogConfig::default()
    });
    log.append_as_follower(&placed(consumer::end(8, 1, false), 50, 4).into(), NOW).unwrap();
    follow(&test, &log, [51], 4);
    let deleted = test.create("deleted");
    follow(&test, &deleted, 0..20, 0);
    log.learn_high_watermark(Offset(52));
    test.run_for(Duration::from_secs(60));
    assert!(test.dir.counters().compactions > 0);
    drop(test.dir.delete_log(&deleted));
    log.append_as_follower(&batch(BatchBuilder::default(), 52, 4, 500).into(), NOW).unwrap();
    while test.process.step_named("committer") {}
    let records = contents(&log);
    (test.disk.kill(), records)
}

#[test]
fn an_interrupted_give_back_leaves_a_directory_of_ottla_or_is_finished() {
    let (original, records) = used_directory();
    let expected = files(&given_back(&original.fork()));
    assert!(
        !expected.keys().any(|name| name.starts_with("deleted") || name.starts_with("lane") || name.contains("plan"))
    );
    let mut rng = SeededRng::new(1);
    for crash in 0.. {
        let disk = original.fork();
        disk.crash_at(disk.operations() + crash / 2);
        let is_committed = kafka_logs::prepare_give_back(&env(&disk), root(), &settings(), DamagedLogs::Refuse).is_ok();
        let is_finished = is_committed && kafka_logs::finish_give_back(&env(&disk), root()).is_ok();
        let mut disk = if crash % 2 == 0 { disk.kill() } else { disk.power_loss(&mut rng) };
        if is_committed {
            disk.set_free_bytes(0);
            kafka_logs::finish_give_back(&env(&disk), root()).unwrap();
            disk = disk.durable_image();
        } else {
            assert!(contents(&Harness::on(disk.fork(), settings()).unwrap().log("t")) == records);
            disk = given_back(&disk);
        }
        assert_eq!(differences(&files(&disk), &expected), [""; 0], "crash {crash}");
        if is_finished {
            return assert!(crash > 100 && contents(&adopted(&given_back(&original)).log("t")) == records);
        }
    }
}

#[test]
fn what_an_abandoned_attempt_has_staged_is_not_used() {
    let test = adopted(&kafka_directory());
    test.close();
    kafka_logs::prepare_give_back(&env(&test.disk), root(), &settings(), DamagedLogs::Refuse).unwrap();
    let test = Harness::on(test.disk.kill(), settings()).unwrap();
    test.wait(test.log("t").reset_to(Offset(70))).unwrap();
    let left: Vec<_> =
        files(&given_back(&test.disk.kill())).into_keys().filter(|name| name.starts_with("t-0/0")).collect();
    assert_eq!(left, ["index", "log", "timeindex"].map(|kind| file("t-0", 70, kind)));
}

#[test]
fn the_broker_epoch_is_given_back_unless_a_crash_may_have_lost_records() {
    for (has_relaxed_logs, is_clean, expected) in [(false, false, 5), (true, true, 5), (true, false, -1)] {
        let test = Harness::new(settings());
        test.wait(test.dir.write_broker_epoch(BrokerEpoch { epoch: 5, has_relaxed_logs })).unwrap();
        if is_clean {
            test.close();
        }
        let disk = test.disk.kill();
        if !is_clean {
            // The recovery of a first attempt must not hide the crash from the second.
            kafka_logs::prepare_give_back(&env(&disk), root(), &settings(), DamagedLogs::Refuse).unwrap();
        }
        assert_eq!(text(&given_back(&disk), ".kafka_cleanshutdown"), BROKER_EPOCH.replace("77", &expected.to_string()));
    }
}

#[test]
fn the_older_of_two_logs_of_one_name_becomes_a_stray() {
    let test = Harness::new(settings());
    for id in ["old", "new"] {
        let log = test.dir.create_log(TopicPartition::new("t", 0), topic_id(id), LogConfig::default(), None).unwrap();
        follow(&test, &log, 0..3, 0);
    }
    let disk = given_back(&test.disk.kill());
    assert!(text(&disk, "t-0/partition.metadata").ends_with(&topic_id("new").to_string()));
    assert_eq!(files(&disk).keys().filter(|name| name.ends_with("-stray/00000000000000000000.log")).count(), 1);
}

#[test]
fn a_survey_refuses_what_kafka_cannot_use_and_changes_nothing() {
    use FindingKind::*;
    type Case = (FindingKind, fn(&Harness));
    let cases: [Case; 7] = [
        (Damaged, |test| put(&test.disk, "may-lack-logs", "")),
        (SetAside, |test| assert!(test.wait(test.log("t").reset_and_set_aside(Offset(9))).is_ok())),
        (Move, |test| test.wait(test.dir.mark_copy(&test.log("t"))).unwrap()),
        (UnknownFolder, |test| put(&test.disk, "lost+found/1", "")),
        (Damaged, |test| remove(&test.disk, &file("t-0.1", 20, "log"))),
        (Damaged, |test| {
            edit(&test.disk, &file("t-0.1", 20, "log"), |log| log[500] ^= 1);
            test.wait(test.dir.read_cold(&test.log("t"), Offset(22), 9000, Offset(50), true)).unwrap_err();
        }),
        (NoSpace, |_| {}),
    ];
    for (kind, change) in cases {
        let test = adopted(&kafka_directory());
        change(&test);
        test.close();
        if kind == NoSpace {
            test.disk.set_free_bytes(4096);
        }
        let (env, operations) = (env(&test.disk), test.disk.operations());
        let findings = kafka_logs::survey_ottla(&env, root(), DamagedLogs::Refuse).findings;
        assert_eq!(findings.iter().map(|finding| finding.kind).collect::<Vec<_>>(), [kind]);
        assert_eq!(test.disk.operations(), operations);
        kafka_logs::prepare_give_back(&env, root(), &settings(), DamagedLogs::Refuse).unwrap_err();
        kafka_logs::undo_give_back(&env, root()).unwrap();
        assert!(!files(&test.disk).keys().any(|name| name.ends_with(".staged")));
        kafka_logs::finish_give_back(&env, root()).unwrap_err();
    }
}
