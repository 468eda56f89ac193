//! Tests the holes that free deleted records on a full disk, in a segment that still has live ones. No reader of the
//! segment may take a hole for a loss.
use std::path::{Path, PathBuf};
use std::time::Duration;

use env::Disk as _;
use env::sim::disk::Exhausted;
use env::sim::{Disk, SeededRng};
use record::{BatchBuilder, Batches, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use storage::kafka_logs::{DamagedLogs, prepare_give_back};
use storage::offline_inspection::{DumpDepth, dump};
use storage::{LogConfig, Settings, Slice, VerifyCursor};

use crate::corruption_harness::verify;
use crate::directory_archive;
use crate::harness::{self, Harness, NOW, append, contents, contents_from};
use crate::kafka_directory::{adopted, env, given_back, root};

const FILE: &str = "/data/t-0.1/00000000000000000000.log";
const START: Offset = Offset(30);
const END: Offset = Offset(40);
const PATIENCE: Duration = Duration::from_secs(20);

fn settings() -> Settings {
    Settings { journal_file_bytes: 128 << 10, direct_bytes: 9 << 10, direct_batch_bytes: 0, ..harness::settings() }
}

/// Every other batch bypasses the journal. The timestamps rise, but the highest one is at offset 10.
fn batch_at(offset: i64) -> bytes::Bytes {
    let mut builder =
        BatchBuilder::default().with_producer(ProducerId(7), ProducerEpoch(0), Sequence(offset as i32), false);
    let value = vec![1; if offset % 2 == 0 { 10_000 } else { 700 }];
    builder.append(Timestamp(NOW.0 + if offset == 10 { 99 } else { offset }), Some(&[offset as u8]), Some(&value));
    builder.build().into()
}

/// Returns an engine with a full disk, and the batches from `START` on.
fn filled() -> (Harness, Vec<u8>) {
    let test = Harness::new(settings());
    let log = test.create("t");
    log.configure(LogConfig::default());
    for offset in 0..END.0 {
        append(&log, &batch_at(offset)).unwrap();
        test.run_for(Duration::from_millis(100));
    }
    test.run_for(PATIENCE);

    test.disk.exhaust(Exhausted::Both);
    (test, contents_from(&log, START))
}

fn trim(test: &Harness, start: Offset) {
    test.log("t").learn_high_watermark(start);
    assert_eq!(test.wait(test.log("t").advance_log_start(start)), Ok(start));
}

fn has_hole(disk: &Disk) -> bool {
    disk.visible(FILE).unwrap()[20_000..140_000].iter().all(|byte| *byte == 0)
}

/// Returns the disk of a killed engine that has punched a hole, and the live batches.
fn punched() -> (Disk, Vec<u8>) {
    let (test, live) = filled();
    trim(&test, START);
    test.run_for(PATIENCE);
    assert!(has_hole(&test.disk));

    test.process.end();
    (test.disk.kill(), live)
}

fn open(disk: Disk) -> Harness {
    let test = Harness::on(disk, settings()).unwrap();
    test.log("t").configure(LogConfig::default());
    test
}

fn remove_all(disk: &Disk, suffix: &str) {
    for (path, _) in disk.files().into_iter().filter(|(path, _)| path.ends_with(suffix)) {
        disk.remove_file(path.as_ref()).unwrap();
    }
}

fn assert_whole(test: &Harness, live: &[u8]) {
    let log = test.log("t");
    assert!(contents(&log) == live);
    assert!(append(&log, &batch_at(log.ends().log_end.0 - 1)).unwrap().is_duplicate);
    assert!(log.faulty_ranges().is_empty() && !test.dir.is_offline());
}

#[test]
fn a_power_loss_at_any_step_of_a_hole_costs_no_live_record() {
    let (test, live) = filled();
    trim(&test, START);

    let mut rng = SeededRng::new(1);
    let mut steps_with_hole = 0;
    for _ in 0..300 {
        while test.process.step_any() {
            let restarted = open(test.disk.fork().power_loss(&mut rng));
            restarted.run_for(PATIENCE);
            assert!(has_hole(&restarted.disk));
            assert_whole(&restarted, &live);
            restarted.process.end();

            steps_with_hole += usize::from(has_hole(&test.disk));
            if steps_with_hole == 3 {
                return assert_whole(&test, &live);
            }
        }
        test.process.set_now(test.process.next_timer().unwrap());
    }
    panic!("no hole was punched");
}

#[test]
fn no_hole_is_punched_while_the_disk_has_space_or_a_fetch_is_sending_the_records() {
    let (test, _) = filled();
    test.disk.set_free_bytes(1 << 30);
    trim(&test, START);
    test.run_for(20 * PATIENCE);
    assert!(!has_hole(&test.disk));

    let (test, _) = filled();
    let read = test.log("t").read_blocking(Offset(8), 50_000, END, true).unwrap();
    trim(&test, START);
    test.run_for(PATIENCE);
    assert!(matches!(&read.slices[..], [Slice::File(slice)] if slice.read_checked().unwrap().len() == read.size_bytes));

    drop(read);
    test.run_for(PATIENCE);
    assert!(has_hole(&test.disk));
}

#[test]
fn each_reader_passes_a_hole_after_a_restart_with_or_without_indexes() {
    let readers: [fn(&Harness); 5] = [
        |_| {},
        |test| assert_eq!(test.wait(test.log("t").offset_for_timestamp(NOW, END)).unwrap().unwrap().offset, START),
        |test| assert_eq!(test.wait(test.log("t").offset_of_max_timestamp(END)).unwrap().unwrap().offset, END - 1),
        |test| {
            let step = test.wait(test.log("t").verify_later(VerifyCursor::at(Offset::ZERO))).unwrap();
            assert_eq!(step.offsets, START..END);
        },
        |test| {
            test.run_for(PATIENCE);
            let writes = test.disk.operations();
            test.run_for(PATIENCE);
            assert_eq!(test.disk.operations(), writes, "the hole is not punched again and again");
        },
    ];
    for (read, lost) in readers.into_iter().flat_map(|read| [(read, "nothing"), (read, "index")]) {
        let (disk, live) = punched();
        remove_all(&disk, lost);
        let test = open(disk);
        read(&test);
        assert_whole(&test, &live);
    }
}

#[test]
fn a_truncation_and_a_start_that_repeats_it_keep_the_batches_and_producers_after_a_hole() {
    let (disk, live) = punched();
    let test = open(disk);
    assert_eq!(test.wait(test.log("t").truncate_to(START + 2)), Ok(START + 2));
    let live = &live[..batch_at(START.0).len() + batch_at(START.0 + 1).len()];
    assert_whole(&test, live);
    test.process.end();

    let disk = test.disk.kill();
    remove_all(&disk, ".snapshot");
    assert_whole(&open(disk), live);
}

#[test]
fn damage_just_after_a_hole_costs_only_its_own_batch() {
    let (disk, live) = punched();
    disk.rot(FILE, (disk.visible(FILE).unwrap().len() - live.len() + 10_400) as u64, 1);
    let test = open(disk.durable_image());

    test.wait(test.dir.read_cold(&test.log("t"), START + 1, 1, END, true)).unwrap_err();
    assert_eq!(test.log("t").faulty_ranges(), std::slice::from_ref(&(START + 1..START + 2)));
}

#[test]
fn the_offline_tools_and_kafka_get_the_batches_after_a_hole() {
    let (disk, live) = punched();
    assert!(verify(&disk).findings.iter().all(|finding| !finding.is_damage() && !finding.path.ends_with(FILE)));

    let mut lines = 0;
    let mut count = |_| {
        lines += 1;
        true
    };
    dump(&disk, Path::new(FILE), DumpDepth::default(), &|_| None, &mut count).unwrap();
    assert_eq!(lines, 13, "the first batch, the hole, the batch that it spares, and the live ones");

    disk.set_free_bytes(1 << 30);
    let disk = given_back(&disk);
    let file = disk.visible(FILE.replace("t-0.1", "t-0")).unwrap();
    assert!(file.ends_with(&live) && Batches::new(&file).all(|batch| batch.is_ok()));
    assert_whole(&adopted(&disk), &live);
}

#[test]
fn the_cleaner_compacts_a_segment_with_a_hole() {
    let (disk, live) = punched();
    disk.set_free_bytes(1 << 30);
    let test = open(disk);
    let log = test.log("t");
    log.configure(LogConfig { compacts: true, dirty_ratio_min: 0.1, segment_bytes: 100_000, ..LogConfig::default() });
    append(&log, &batch_at(END.0)).unwrap();
    log.learn_high_watermark(END + 1);

    test.run_for(10 * PATIENCE);
    assert!(test.dir.counters().compactions > 0);
    assert!(contents(&log).starts_with(&live) && log.faulty_ranges().is_empty());
}

#[test]
fn a_batch_that_contains_the_log_start_stays_readable_between_a_hole_and_damage() {
    let test = Harness::new(settings());
    let log = test.create("t");
    log.configure(LogConfig::default());
    let mut builder = BatchBuilder::default();
    for _ in 0..2 {
        builder.append(NOW, None, Some(&[1; 5_000]));
    }
    let batch: bytes::Bytes = builder.build().into();
    for _ in 0..20 {
        append(&log, &batch).unwrap();
        test.run_for(Duration::from_secs(1));
    }

    test.disk.exhaust(Exhausted::Both);
    trim(&test, Offset(33));
    test.run_for(PATIENCE);
    assert!(has_hole(&test.disk));
    test.process.end();

    let disk = test.disk.kill();
    disk.rot(FILE, (18 * batch.len() + 500) as u64, 1);
    let test = open(disk.durable_image());
    test.wait(test.dir.read_cold(&test.log("t"), Offset(36), 1, END, true)).unwrap_err();
    assert_eq!(test.log("t").faulty_ranges(), std::slice::from_ref(&(Offset(36)..Offset(38))));
}

#[test]
fn holes_are_punched_for_some_minutes_after_the_disk_was_full() {
    for (minutes, is_punched) in [(1, true), (6, false)] {
        let (test, _) = filled();
        trim(&test, Offset(1));
        test.run_for(PATIENCE);
        test.disk.set_free_bytes(1 << 30);
        test.run_for(Duration::from_secs(60 * minutes));

        trim(&test, START);
        test.run_for(PATIENCE);
        assert_eq!(has_hole(&test.disk), is_punched);
    }
}

#[test]
fn kafka_gets_no_hole_before_damage_since_it_would_truncate_the_intact_batches_between_them() {
    let (disk, live) = punched();
    disk.rot(FILE, (disk.visible(FILE).unwrap().len() - live.len() + 10_400) as u64, 1);
    let disk = disk.durable_image();
    disk.set_free_bytes(1 << 30);

    let refusal = prepare_give_back(&env(&disk), root(), &settings(), DamagedLogs::Keep).unwrap_err();
    assert!(refusal.to_string().contains("has both a hole and damaged records"), "{refusal}");
}

/// An earlier build opens a directory if it knows the version of either checkpoint.
fn checkpoint_versions(disk: &Disk) -> [u8; 2] {
    ["/data/checkpoint-0", "/data/checkpoint-1"].map(|path| disk.visible(path).unwrap()[9])
}

#[test]
fn earlier_builds_are_kept_out_from_before_a_hole_is_punched_until_its_segment_is_gone() {
    let (test, _) = filled();
    assert_eq!(checkpoint_versions(&test.disk), [2, 2]);

    trim(&test, START);
    while !has_hole(&test.disk) {
        if !test.process.step_any() {
            test.process.set_now(test.process.next_timer().unwrap());
        }
    }
    assert_eq!(checkpoint_versions(&test.disk.durable_image()), [4, 4]);
    test.process.end();

    // A process that has never seen the disk full knows of the hole only from the checkpoint.
    let mut disk = test.disk.kill();
    disk.set_free_bytes(1 << 30);
    for _ in 0..2 {
        let test = open(disk);
        test.close();
        disk = test.disk.durable_image();
    }
    assert_eq!(checkpoint_versions(&disk), [4, 4]);

    let test = open(disk);
    test.log("t").configure(LogConfig { segment_bytes: 100_000, ..LogConfig::default() });
    append(&test.log("t"), &batch_at(END.0)).unwrap();
    trim(&test, END);
    test.run_for(PATIENCE);
    test.close();
    assert!(test.disk.visible(FILE).is_none());
    assert!(checkpoint_versions(&test.disk).contains(&2));
}

/// The values are zeros, which the archive leaves out.
fn write_directory_with_hole(archive: &Path) {
    let test = Harness::new(settings());
    let log = test.create_with("t", LogConfig::default());
    for sequence in 0..10 {
        let mut builder =
            BatchBuilder::default().with_producer(ProducerId(7), ProducerEpoch(0), Sequence(sequence), false);
        builder.append(NOW, None, Some(&[0; 10_000]));
        append(&log, &builder.build().into()).unwrap();
        test.run_for(Duration::from_secs(1));
    }

    test.disk.exhaust(Exhausted::Both);
    trim(&test, Offset(7));
    test.run_for(PATIENCE);
    test.close();
    directory_archive::write(&test.disk, archive);
}

/// The archive must never change. `OTTLA_WRITE_HOLE=FILE` writes such an archive with the current build, and tests that.
#[test]
fn a_kept_directory_with_a_hole_is_opened() {
    let written = std::env::var_os("OTTLA_WRITE_HOLE").map(PathBuf::from);
    let written = written.inspect(|path| write_directory_with_hole(path));
    let archive =
        written.unwrap_or_else(|| Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/directory_with_hole.txt"));

    let disk = directory_archive::read(&archive);
    assert_eq!(checkpoint_versions(&disk), [4, 4]);
    assert!(disk.visible(FILE).unwrap()[15_000..55_000].iter().all(|byte| *byte == 0));

    let test = open(disk);
    let live = contents(&test.log("t"));
    assert_eq!(Batches::new(&live).map(|batch| batch.unwrap().base_offset().0).collect::<Vec<_>>(), [7, 8, 9]);
    assert!(test.log("t").faulty_ranges().is_empty());
}
