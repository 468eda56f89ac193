//! Removes, truncates and replaces segment files, under a stopped and under a running engine. The loss must be marked
//! before anybody reads, must stay marked, and must cost no other record.
use std::io::IoSlice;
use std::path::Path;
use std::time::Duration;

use env::sim::disk::Exhausted;
use env::sim::{Disk, SeededRng};
use env::{Disk as _, OpenOptions};
use record::Offset;
use storage::{Durability, LogConfig, ReadError};

use crate::corruption_harness::{cut, open, remove, settings};
use crate::harness::{self, Harness, append, batch, sized_idempotent_batch};

const OLDEST: &str = "a-0.1/00000000000000000000.log";
const ACTIVE: &str = "a-0.1/00000000000000000008.log";
const END: i64 = 10;
/// A segment takes four such batches, which go through the journal.
const VALUE_BYTES: usize = 6000;
const DIRECT_VALUE_BYTES: usize = 10_000;

#[derive(Clone, Copy, Debug)]
enum Loss {
    Active,
    Directory,
    EndOfActive,
    Oldest,
    /// Another file, with only the first batch, takes the place of the active segment.
    Replaced,
}

const LOSSES: [Loss; 5] = [Loss::Active, Loss::Directory, Loss::EndOfActive, Loss::Oldest, Loss::Replaced];

impl Loss {
    /// Returns the offsets that are lost.
    fn inflict(self, disk: &Disk) -> Vec<i64> {
        let active = disk.visible(format!("/data/{ACTIVE}")).unwrap();
        let batch_bytes = sized_idempotent_batch(0, 7, 0, VALUE_BYTES).len();
        let lost = match self {
            Loss::Active => {
                remove(disk, ACTIVE);
                8..END
            }
            Loss::Directory => {
                env::disk::remove_dir_all(disk, Path::new("/data/a-0.1")).unwrap();
                disk.sync_dir(Path::new("/data")).unwrap();
                0..END
            }
            Loss::EndOfActive => {
                cut(disk, ACTIVE, batch_bytes as u64 + 100);
                9..END
            }
            Loss::Oldest => {
                remove(disk, OLDEST);
                0..4
            }
            Loss::Replaced => {
                env::disk::replace_file(disk, &Path::new("/data").join(ACTIVE), &active[..batch_bytes]).unwrap();
                9..END
            }
        };
        lost.collect()
    }
}

fn populated(durability: Durability) -> Harness {
    let test = Harness::new(settings());
    for topic in ["a", "b"] {
        let log = test.create_with(topic, LogConfig { segment_bytes: 26_000, durability, ..LogConfig::default() });
        for sequence in 0..END {
            append(&log, &sized_idempotent_batch(sequence as u64, 7, sequence as i32, VALUE_BYTES)).unwrap();
            test.run();
        }
    }
    checkpoint(&test);
    test
}

fn checkpoint(test: &Harness) {
    test.dir.checkpoint();
    test.run_for(Duration::from_secs(2));
    assert!(!test.dir.is_offline());
}

fn killed(test: Harness) -> Disk {
    test.process.end();
    test.disk.kill()
}

/// Asserts that exactly these offsets of the first log are marked before any read, and that all others can be read.
fn assert_lacks(test: &Harness, lost: &[i64], end: i64, case: &str) {
    let log = test.log("a");
    let marked: Vec<i64> = log.faulty_ranges().iter().flat_map(|range| range.start.0..range.end.0).take(99).collect();
    assert_eq!((&marked[..], log.ends().log_end), (lost, Offset(end)), "{case}");

    for offset in 0..end {
        match test.wait(test.dir.read_cold(&log, Offset(offset), 1, Offset(end), true)) {
            Ok(read) => assert_eq!(read.end, Offset(offset + 1), "{case}"),
            Err(ReadError::Faulty { .. }) if lost.contains(&offset) => {}
            Err(error) => panic!("{case}, offset {offset}: {error}"),
        }
    }
    assert!(!harness::contents(&test.log("b")).is_empty() && test.log("b").faulty_ranges().is_empty(), "{case}");
    assert!(!test.dir.is_offline(), "{case}");
}

#[test]
fn a_start_marks_what_is_missing_and_new_records_stay_out_of_the_lost_file() {
    for loss in LOSSES {
        for is_clean in [false, true] {
            let case = format!("{loss:?}, clean: {is_clean}");
            let test = populated(Durability::Flush);
            if is_clean {
                test.close();
            }
            let disk = killed(test);
            let lost = loss.inflict(&disk);
            let path = format!("/data/{}", if matches!(loss, Loss::Oldest) { OLDEST } else { ACTIVE });
            let left = disk.visible(&path);

            let test = open(disk).unwrap();
            assert_lacks(&test, &lost, END, &case);
            for value_bytes in [DIRECT_VALUE_BYTES, 10, DIRECT_VALUE_BYTES] {
                append(&test.log("a"), &batch(1, 1, value_bytes)).unwrap();
                checkpoint(&test);
            }
            test.close();
            assert!(test.disk.visible(&path) == left, "{case}");
            assert_lacks(&open(killed(test)).unwrap(), &lost, END + 3, &case);
        }
    }
}

#[test]
fn an_idle_log_notices_the_loss_when_it_is_checked() {
    for loss in LOSSES {
        let test = populated(Durability::Flush);
        assert_eq!(test.wait(test.dir.has_whole_files(&test.log("a"))), Ok(true));
        let lost = loss.inflict(&test.disk);
        assert_eq!(test.wait(test.dir.has_whole_files(&test.log("a"))), Ok(false));
        assert_lacks(&test, &lost, END, &format!("{loss:?}"));
        test.close();
    }
}

#[test]
fn no_record_goes_to_a_file_that_has_lost_its_name() {
    for loss in LOSSES {
        for durability in [Durability::Flush, Durability::Relaxed] {
            for value_bytes in [10, DIRECT_VALUE_BYTES] {
                let case = format!("{loss:?}, {durability:?}, {value_bytes} bytes");
                // A start knows the active file to be durable, which a direct write needs. The read opens it.
                let test = open(killed(populated(durability))).unwrap();
                test.log("a").configure(LogConfig { durability, ..LogConfig::default() });
                assert_lacks(&test, &[], END, &case);

                let lost = loss.inflict(&test.disk);
                for tag in 0..3 {
                    append(&test.log("a"), &batch(tag, 1, value_bytes)).unwrap();
                    checkpoint(&test);
                }
                assert_lacks(&open(killed(test)).unwrap(), &lost, END + 3, &case);
            }
        }
    }
}

#[test]
fn a_checkpoint_does_not_believe_the_sync_of_an_unlinked_file() {
    for loss in [Loss::Active, Loss::Directory, Loss::Replaced] {
        let test = populated(Durability::Flush);
        append(&test.log("a"), &batch(0, 1, VALUE_BYTES)).unwrap();
        test.run();
        loss.inflict(&test.disk);
        checkpoint(&test);
        assert!(test.log("a").faulty_ranges().iter().any(|range| range.contains(&Offset(END))), "{loss:?}");
    }
}

#[test]
fn an_equal_copy_in_the_place_of_an_open_file_is_synced_and_used() {
    let test = populated(Durability::Flush);
    let path = Path::new("/data").join(ACTIVE);
    let content = test.disk.visible(&path).unwrap();
    remove(&test.disk, ACTIVE);
    test.disk.open(&path, OpenOptions::CREATE_NEW).unwrap().write_all_at(&[IoSlice::new(&content)], 0).unwrap();

    test.log("a").check_files().unwrap();
    assert_lacks(&open(killed(test).durable_image()).unwrap(), &[], END, "a copy");
}

/// The journal's batch goes beyond the end of the file, which then has the right size again. Without memory, recovery
/// writes it, and otherwise the flusher.
#[test]
fn no_crash_hides_a_hole() {
    for loss in [Loss::Directory, Loss::EndOfActive] {
        for memory_bytes_max in [1 << 20, 100] {
            let test = populated(Durability::Flush);
            append(&test.log("a"), &batch(0, 1, 100)).unwrap();
            test.run_for(Duration::from_millis(20));
            let image = killed(test);
            let lost = loss.inflict(&image);

            for step in 0.. {
                let disk = image.fork().kill();
                disk.crash_at(disk.operations() + step);
                if let Ok(test) = Harness::on(disk.clone(), storage::Settings { memory_bytes_max, ..settings() }) {
                    test.dir.checkpoint();
                    test.run_for(Duration::from_secs(2));
                    test.process.end();
                }

                let all_survive = disk.durable_image_with(&vec![true; disk.unsynced_effects().len()]);
                for after in [all_survive, disk.fork().power_loss(&mut SeededRng::new(step))] {
                    assert_lacks(&open(after).unwrap(), &lost, END + 1, &format!("{loss:?}, step {step}"));
                }
                if !disk.is_off() {
                    break;
                }
            }
        }
    }
}

#[test]
fn a_log_is_truncated_into_and_around_what_it_has_lost() {
    for loss in LOSSES {
        for to in [0, 2, 4, 6, 8, 9] {
            for sets_aside in [false, true] {
                let case = format!("{loss:?}, to {to}, sets aside: {sets_aside}");
                let test = open(killed(populated(Durability::Flush))).unwrap();
                let mut lost = loss.inflict(&test.disk);
                lost.retain(|offset| *offset < to);

                let log = test.log("a");
                let ticket =
                    if sets_aside { log.truncate_and_set_aside(Offset(to)) } else { log.truncate_to(Offset(to)) };
                assert_eq!(test.wait(ticket), Ok(Offset(to)), "{case}");
                append(&log, &batch(0, 1, VALUE_BYTES)).unwrap();
                log.check_files().unwrap();
                assert_lacks(&test, &lost, to + 1, &case);

                let test = open(killed(test)).unwrap();
                assert_lacks(&test, &lost, to + 1, &case);
                checkpoint(&test);
                assert_lacks(&open(killed(test)).unwrap(), &lost, to + 1, &case);
            }
        }
    }
}

#[test]
fn the_replay_of_a_truncation_does_not_take_a_missing_segment_for_empty() {
    let test = populated(Durability::Flush);
    assert_eq!(test.wait(test.log("a").truncate_to(Offset(9))), Ok(Offset(9)));
    let disk = killed(test);
    let lost = Loss::Directory.inflict(&disk);

    let test = open(disk).unwrap();
    append(&test.log("a"), &batch(0, 1, 10)).unwrap();
    checkpoint(&test);
    assert_lacks(&test, &lost[..9], END, "a truncation");
}

/// No later commit confirms the last one, so a direct write that is not there could pass for torn.
#[test]
fn a_missing_direct_write_costs_no_other_log_its_commit() {
    let test = open(killed(populated(Durability::Flush))).unwrap();
    append(&test.log("a"), &batch(0, 1, DIRECT_VALUE_BYTES)).unwrap();
    append(&test.log("b"), &batch(0, 1, 10)).unwrap();
    test.run();
    assert_eq!(test.dir.counters().direct_writes, 1);
    let disk = killed(test);
    let mut lost = Loss::Directory.inflict(&disk);
    lost.push(END);

    let test = open(disk).unwrap();
    checkpoint(&test);
    assert_lacks(&test, &lost, END + 1, "a direct write");
    assert_eq!(test.log("b").ends().log_end, Offset(END + 1));
}

#[test]
fn an_emptied_log_directory_goes_offline() {
    let test = populated(Durability::Flush);
    Loss::Directory.inflict(&test.disk);
    env::disk::remove_dir_all(&test.disk, Path::new("/data/lane")).unwrap();
    append(&test.log("a"), &batch(0, 1, VALUE_BYTES)).unwrap();
    test.run();
    assert!(test.dir.is_offline());
}

#[test]
fn no_hole_is_left_while_its_marker_cannot_be_created() {
    let test = populated(Durability::Flush);
    append(&test.log("a"), &batch(0, 1, 100)).unwrap();
    test.run_for(Duration::from_millis(20));
    let disk = killed(test);
    let lost = Loss::EndOfActive.inflict(&disk);
    disk.exhaust(Exhausted::Inodes);

    let test = Harness::on(disk, storage::Settings { memory_bytes_max: 100, ..settings() }).unwrap();
    let test = open(killed(test)).unwrap();
    assert_lacks(&test, &lost, END + 1, "without inodes");

    test.disk.set_free_bytes(1 << 30);
    checkpoint(&test);
    assert_lacks(&open(killed(test)).unwrap(), &lost, END + 1, "with inodes");
}

/// Takes the first steps of a repair, which need no other copy.
fn restore(test: &Harness) -> Result<(), storage::RepairError> {
    test.log("a").damaged_segments().iter().try_for_each(|segment| segment.restore().and_then(|_| segment.verify()))
}

fn inflict_and_check(test: &Harness, loss: Loss) {
    loss.inflict(&test.disk);
    assert_eq!(test.wait(test.dir.has_whole_files(&test.log("a"))), Ok(false));
}

#[test]
fn a_removed_file_stays_open_until_it_is_copied_back() {
    for loss in [Loss::Active, Loss::Directory, Loss::Oldest, Loss::Replaced] {
        let test = populated(Durability::Flush);
        append(&test.log("a"), &batch(0, 1, 100)).unwrap();
        let expected = harness::contents(&test.log("a"));
        inflict_and_check(&test, loss);
        checkpoint(&test);
        // The active segment's second file has only the last batch.
        inflict_and_check(&test, Loss::Active);

        test.disk.exhaust(Exhausted::Both);
        assert!(restore(&test).is_err() && test.log("a").may_restore(&(Offset(0)..Offset(END))));
        test.disk.set_free_bytes(1 << 30);
        restore(&test).unwrap();
        assert!(!test.log("a").may_restore(&(Offset(0)..Offset(END))));
        assert_lacks(&test, &[], END + 1, &format!("{loss:?}"));

        let test = open(killed(test).durable_image()).unwrap();
        restore(&test).unwrap();
        assert!(harness::contents(&test.log("a")) == expected, "{loss:?}");
    }
}

#[test]
fn a_removed_file_brings_no_truncated_record_back() {
    for to in [4, 6, 8, 9] {
        let test = populated(Durability::Flush);
        let log = test.log("a");
        let mut expected = harness::contents(&log);
        expected.truncate(expected.len() / END as usize * to as usize);
        inflict_and_check(&test, Loss::Directory);

        assert_eq!(test.wait(log.truncate_to(Offset(to))), Ok(Offset(to)));
        append(&log, &batch(99, 1, VALUE_BYTES)).unwrap();
        expected.extend(harness::contents_from(&log, Offset(to)));
        checkpoint(&test);
        restore(&test).unwrap();
        assert!(harness::contents(&log) == expected, "{to}");
    }
}

#[test]
fn a_deletion_frees_the_space_of_removed_files() {
    let test = populated(Durability::Flush);
    inflict_and_check(&test, Loss::Directory);
    let log = test.log("a");
    let used_bytes = test.disk.used_bytes();

    test.wait(test.dir.delete_log(&log)).unwrap();
    assert!(test.disk.used_bytes() + 4 * VALUE_BYTES as u64 <= used_bytes);
}

#[test]
fn a_start_without_both_checkpoints_names_its_remedy() {
    for is_removed in [true, false] {
        let disk = killed(populated(Durability::Flush));
        for name in ["checkpoint-0", "checkpoint-1"] {
            if is_removed { remove(&disk, name) } else { cut(&disk, name, 0) }
        }
        let error = open(disk).err().unwrap().to_string();
        assert!(error.contains("neither") && error.contains("Restore the log directory"), "{error}");
    }
}

#[test]
fn a_running_engine_writes_its_journal_checkpoints_and_properties_again() {
    let losses: [fn(&Disk); 5] = [
        |disk| env::disk::remove_dir_all(disk, Path::new("/data/lane")).unwrap(),
        |disk| ["checkpoint-0", "checkpoint-1"].iter().for_each(|name| remove(disk, name)),
        |disk| ["checkpoint-0", "checkpoint-1"].iter().for_each(|name| cut(disk, name, 0)),
        |disk| remove(disk, "meta.properties"),
        |disk| {
            let files = disk.read_dir(Path::new("/data/lane")).unwrap();
            files.iter().for_each(|file| cut(disk, &format!("lane/{}", file.name), 0));
        },
    ];
    for (index, inflict) in losses.into_iter().enumerate() {
        for stops_at_once in [false, true] {
            let test = populated(Durability::Flush);
            checkpoint(&test);
            test.dir.configure_scrubber(None);
            append(&test.log("a"), &batch(0, 1, 100)).unwrap();
            test.run();

            inflict(&test.disk);
            if !stops_at_once {
                test.run_for(Duration::from_secs(16));
            }
            append(&test.log("a"), &batch(1, 1, 100)).unwrap();
            test.run();
            if stops_at_once {
                test.close();
            }

            let case = format!("loss {index}, stops at once: {stops_at_once}");
            assert_lacks(&open(killed(test).durable_image()).expect(&case), &[], END + 2, &case);
        }
    }
}

#[test]
fn a_journal_that_cannot_be_written_again_is_reported_and_a_start_keeps_the_segments() {
    let test = populated(Durability::Flush);
    test.dir.configure_scrubber(None);
    env::disk::remove_dir_all(&test.disk, Path::new("/data/lane")).unwrap();
    let log = open(test.disk.fork().kill()).unwrap().log("a");
    assert!(log.is_faulty_at(Offset(END)) && harness::contents(&log) == harness::contents(&test.log("a")));

    test.disk.exhaust(Exhausted::Both);
    for is_reported in [true, false] {
        test.run_for(Duration::from_secs(16));
        assert_eq!(test.dir.lost_files_notice().is_some(), is_reported);
        test.disk.set_free_bytes(1 << 30);
    }
    assert_lacks(&open(killed(test)).unwrap(), &[], END, "with space");
}

#[test]
fn a_segment_that_another_program_has_edited_is_not_sent_unchecked() {
    let test = populated(Durability::Flush);
    let may_be_sent = || {
        test.log("a").check_files().unwrap();
        let read = test.log("a").read_blocking(Offset(0), 1, Offset(END), true).unwrap();
        matches!(&read.slices[0], storage::Slice::File(slice) if slice.may_be_sent())
    };
    assert!(may_be_sent());

    test.disk.set_wall_ms(123_456);
    let file = test.disk.open(&Path::new("/data").join(OLDEST), OpenOptions::WRITE).unwrap();
    file.write_all_at(&[IoSlice::new(b"edit")], 1000).unwrap();
    assert!(!may_be_sent());
}

/// The file of another partition, whose batches have the same offsets, sizes and timestamps.
fn other_log_s_file(offsets: std::ops::Range<i64>) -> Vec<u8> {
    let build = |offset| {
        let mut builder = record::BatchBuilder::default();
        builder.append(harness::NOW, Some(b"key"), Some(&[9; VALUE_BYTES]));
        let mut bytes = builder.build();
        bytes[..8].copy_from_slice(&i64::to_be_bytes(offset));
        bytes
    };
    offsets.flat_map(build).collect()
}

fn overwrite(disk: &Disk, name: &str, content: &[u8]) {
    cut(disk, name, 0);
    let file = disk.open(&Path::new("/data").join(name), OpenOptions::WRITE).unwrap();
    file.write_all_at(&[IoSlice::new(content)], 0).unwrap();
    file.sync_data().unwrap();
}

#[test]
fn no_record_of_another_partition_s_file_is_served_and_the_right_file_ends_the_damage() {
    for (name, offsets) in [(OLDEST, 0..4), (ACTIVE, 8..END)] {
        for (more, is_running) in [(-1, false), (1, false), (-1, true), (0, true), (1, true)] {
            let case = format!("{name} with {more} more batches, running: {is_running}");
            let mut test = populated(Durability::Flush);
            let own = test.disk.visible(format!("/data/{name}")).unwrap();
            test.log("a").check_files().unwrap();

            test.disk.set_wall_ms(123_456);
            overwrite(&test.disk, name, &other_log_s_file(offsets.start..offsets.end + more));
            if is_running {
                test.log("a").check_files().unwrap();
            } else {
                test = open(killed(test)).unwrap();
            }
            test.run();
            restore(&test).unwrap();
            assert_lacks(&test, &offsets.clone().collect::<Vec<_>>(), END, &case);

            append(&test.log("a"), &batch(0, 1, 100)).unwrap();
            checkpoint(&test);
            overwrite(&test.disk, name, &own);
            restore(&test).unwrap();
            assert_lacks(&test, &[], END + 1, &case);
        }
    }
}

/// Whether a read of this offset is refused as faulty.
fn is_refused(test: &Harness, offset: i64) -> bool {
    matches!(test.log("a").read_blocking(Offset(offset), 1, Offset(END), true), Err(ReadError::Faulty { .. }))
}

#[test]
fn each_reader_finds_another_partition_s_file_of_the_same_size() {
    let readers: [fn(&Harness); 3] = [
        |test| assert!(is_refused(test, 2)),
        |test| drop(test.wait(test.log("a").verify_later(storage::VerifyCursor::at(Offset(0))))),
        |test| drop(test.wait(test.log("a").verify_later(storage::VerifyCursor::at(Offset(2))))),
    ];
    for (index, read) in readers.into_iter().enumerate() {
        let disk = killed(populated(Durability::Flush));
        overwrite(&disk, OLDEST, &other_log_s_file(0..4));
        let findings = crate::corruption_harness::verify(&disk).findings;
        assert!(findings.iter().any(|finding| finding.is_damage() && finding.path.ends_with(OLDEST)));

        let test = open(disk.durable_image()).unwrap();
        read(&test);
        assert_lacks(&test, &[0, 1, 2, 3], END, &format!("reader {index}"));
    }
}

#[test]
fn a_file_that_is_overwritten_between_two_reads_is_not_served() {
    let test = populated(Durability::Flush);
    assert!(!is_refused(&test, 9));
    overwrite(&test.disk, ACTIVE, &other_log_s_file(8..END));
    assert!(matches!(test.log("a").read(Offset(9), 1, Offset(END), true), Err(ReadError::Cold)));
    assert!(is_refused(&test, 9));
}

#[test]
fn the_journal_record_of_a_truncation_keeps_the_crc_of_the_first_batch() {
    let test = populated(Durability::Flush);
    assert_eq!(test.wait(test.log("a").truncate_to(Offset(9))), Ok(Offset(9)));
    let test = open(killed(test)).unwrap();
    overwrite(&test.disk, ACTIVE, &other_log_s_file(8..9));
    assert!(is_refused(&test, 8));
}

#[test]
fn a_damaged_trailer_of_a_checkpoint_makes_no_segment_faulty() {
    let disk = killed(populated(Durability::Flush));
    for path in ["/data/checkpoint-0", "/data/checkpoint-1"] {
        let trailer_at = u64::from_be_bytes(disk.visible(path).unwrap()[16..24].try_into().unwrap());
        disk.rot(path, trailer_at, 1);
    }
    assert_lacks(&open(disk.durable_image()).unwrap(), &[], END, "a damaged trailer");
}

#[test]
fn a_trailer_with_a_plain_checksum_is_that_of_an_earlier_build_and_is_ignored() {
    let disk = killed(populated(Durability::Flush));
    for name in ["checkpoint-0", "checkpoint-1"] {
        let mut bytes = disk.visible(format!("/data/{name}")).unwrap();
        let trailer_at = u64::from_be_bytes(bytes[16..24].try_into().unwrap()) as usize;
        bytes.truncate(trailer_at);

        // Each of the two logs has three segments.
        bytes.extend([7; 6 * 4]);
        bytes.extend(record::crc32c(&bytes[trailer_at - 4..]).to_be_bytes());
        overwrite(&disk, name, &bytes);
    }
    assert_lacks(&open(disk).unwrap(), &[], END, "an earlier build's trailer");
}

#[test]
fn a_batch_that_a_crash_has_left_beyond_the_end_does_not_identify_the_file() {
    use crate::consumer::{self, MARKER};
    let test = Harness::new(settings());
    assert!(consumer::append(&test.create("a"), consumer::end(1, 1, true), MARKER).is_ok());
    checkpoint(&test);

    let disk = killed(test);
    let mut unacknowledged = batch(1, 1, 100).to_vec();
    unacknowledged[..8].copy_from_slice(&1_i64.to_be_bytes());
    overwrite(&disk, OLDEST, &[disk.visible(format!("/data/{OLDEST}")).unwrap(), unacknowledged].concat());

    let test = open(disk).unwrap();
    append(&test.log("a"), &batch(2, 1, 100)).unwrap();
    let read = test.log("a").read_blocking(Offset(0), 1, Offset(1), true);
    assert_eq!(read.map(|read| read.end).ok(), Some(Offset(1)));
}

#[test]
fn another_partition_s_file_gives_way_to_the_open_one_that_it_has_replaced() {
    let test = populated(Durability::Flush);
    let expected = harness::contents(&test.log("a"));
    env::disk::replace_file(&test.disk, &Path::new("/data").join(OLDEST), &other_log_s_file(0..5)).unwrap();
    test.log("a").check_files().unwrap();
    test.run();

    restore(&test).unwrap();
    assert!(harness::contents(&test.log("a")) == expected);
    assert!(!test.log("a").may_restore(&(Offset(0)..Offset(END))));
}

#[test]
fn a_damaged_base_offset_gets_into_no_rebuilt_index() {
    let disk = killed(populated(Durability::Flush));
    let second_batch_at = sized_idempotent_batch(0, 7, 0, VALUE_BYTES).len() as u64;
    disk.rot(format!("/data/{ACTIVE}"), second_batch_at + 2, 1);
    let test = open(disk).unwrap();

    // The flusher loads the index when 64 entries are pending, and writes it again at the shutdown.
    for tag in 0..80 {
        append(&test.log("a"), &batch(tag, 1, VALUE_BYTES)).unwrap();
        test.run();
    }
    test.close();
    let index = test.disk.visible(Path::new("/data").join(ACTIVE).with_extension("index")).unwrap();
    assert!(!index.is_empty() && index.chunks(8).all(|entry| entry[..3] == [0; 3]));
}

/// A killed engine whose logs each have a journaled batch, and then direct writes of a later time and leader epoch.
fn killed_after_direct_writes(last_is_journaled: bool) -> Disk {
    let test = Harness::new(settings());
    for (topic, fill) in [("a", 1), ("b", 2)] {
        let log = test.create_with(topic, LogConfig::default());
        for offset in 0..5 {
            let is_journaled = offset == 0 || offset == 4 && last_is_journaled;
            let value = vec![fill; if is_journaled { VALUE_BYTES } else { DIRECT_VALUE_BYTES }];
            let mut builder = record::BatchBuilder::default();
            builder.append(record::Timestamp(harness::NOW.0 + offset), None, Some(&value));

            let bytes = builder.build().into();
            let epoch = record::LeaderEpoch(if offset < 3 { 1 } else { 2 });
            log.append(&harness::checked(&bytes), &bytes, epoch, harness::NOW).unwrap();
            test.run_for(Duration::from_secs(2));
        }
    }
    assert!(test.dir.counters().direct_writes >= 4);
    killed(test)
}

#[test]
fn only_the_right_file_brings_back_the_direct_writes_that_recovery_has_missed() {
    for (is_swapped, restarts) in [(false, false), (false, true), (true, false), (true, true)] {
        let case = format!("swapped: {is_swapped}, restarts: {restarts}");
        let disk = killed_after_direct_writes(is_swapped);
        let own = disk.visible(format!("/data/{OLDEST}")).unwrap();
        match is_swapped {
            true => overwrite(&disk, OLDEST, &disk.visible("/data/b-0.2/00000000000000000000.log").unwrap()),
            false => remove(&disk, OLDEST),
        }

        let mut test = open(disk).unwrap();
        if restarts {
            checkpoint(&test);
            checkpoint(&test);
            test = open(killed(test)).unwrap();
        }
        restore(&test).unwrap();
        assert!(is_refused(&test, 2) && is_refused(&test, 3), "{case}");

        overwrite(&test.disk, OLDEST, &own);
        restore(&test).unwrap();
        assert_lacks(&test, &[], 5, &case);
        assert!(harness::contents(&test.log("a")) == own, "{case}");
    }
}

#[test]
fn a_file_that_ends_within_a_missing_direct_write_brings_its_whole_batches_back() {
    let test = open(killed(populated(Durability::Flush))).unwrap();
    for tag in 0..2 {
        append(&test.log("a"), &batch(tag, 1, DIRECT_VALUE_BYTES)).unwrap();
    }
    test.run_for(Duration::from_secs(2));
    assert_eq!(test.dir.counters().direct_writes, 1);
    let disk = killed(test);
    let own = disk.visible(format!("/data/{ACTIVE}")).unwrap();
    cut(&disk, ACTIVE, 0);

    let test = open(disk).unwrap();
    overwrite(&test.disk, ACTIVE, &own[..own.len() - 100]);
    restore(&test).unwrap();
    assert_lacks(&test, &[END + 1], END + 2, "a short file");
}

#[test]
fn another_partition_s_file_is_refused_although_both_begin_with_the_same_markers() {
    use crate::consumer::{self, MARKER};
    for (markers, truncates) in [(1, false), (3, false), (3, true)] {
        let test = Harness::new(settings());
        for (topic, tag) in [("a", 1), ("b", 2)] {
            let log = test.create(topic);
            (0..markers).for_each(|id| assert!(consumer::append(&log, consumer::end(id, 1, true), MARKER).is_ok()));
            if truncates {
                append(&log, &batch(3 - tag, 1, 100)).unwrap();
                checkpoint(&test);
                assert_eq!(test.wait(log.truncate_to(Offset(markers))), Ok(Offset(markers)));
            }
        }
        checkpoint(&test);

        let test = open(killed(test)).unwrap();
        append(&test.log("a"), &batch(1, 1, 100)).unwrap();
        append(&test.log("b"), &batch(2, 1, 100)).unwrap();
        checkpoint(&test);
        assert!(!is_refused(&test, markers));

        let disk = killed(test);
        overwrite(&disk, OLDEST, &disk.visible("/data/b-0.2/00000000000000000000.log").unwrap());
        assert!(is_refused(&open(disk).unwrap(), markers), "{markers} markers, truncates: {truncates}");
    }
}

#[test]
fn the_cleaner_does_not_compact_another_partition_s_file() {
    let disk = killed(populated(Durability::Flush));
    overwrite(&disk, OLDEST, &other_log_s_file(0..4));
    let test = open(disk).unwrap();
    test.log("a").configure(LogConfig { compacts: true, ..LogConfig::default() });
    test.log("a").learn_high_watermark(Offset(END));

    test.dir.compact();
    test.run_for(Duration::from_secs(20));
    assert_lacks(&test, &[0, 1, 2, 3], END, "the cleaner");
}

#[test]
fn the_backup_of_a_prefix_has_the_bytes_of_its_faulty_ranges() {
    let disk = killed(populated(Durability::Flush));
    disk.rot(format!("/data/{OLDEST}"), VALUE_BYTES as u64 + 500, 1);
    let test = open(disk.durable_image()).unwrap();

    let mut backup = storage::PrefixBackup::below(test.log("a"), Offset(4));
    assert!((0..10).any(|_| backup.advance().unwrap()));
    let saved = test.disk.files().into_iter().filter(|(path, _)| path.contains("set-aside"));
    assert_eq!(saved.map(|(_, size_bytes)| size_bytes).sum::<u64>(), other_log_s_file(0..4).len() as u64);
}

#[test]
fn missing_writes_that_a_start_could_not_record_are_recorded_once_there_is_space() {
    let disk = killed_after_direct_writes(false);
    cut(&disk, OLDEST, VALUE_BYTES as u64 + 500);
    disk.exhaust(Exhausted::Inodes);
    let test = open(disk).unwrap();
    let is_recorded = || test.disk.status(Path::new("/data/missing-writes")).is_ok();
    assert!(!is_recorded());

    test.disk.set_free_bytes(1 << 30);
    checkpoint(&test);
    assert!(is_recorded());
}
