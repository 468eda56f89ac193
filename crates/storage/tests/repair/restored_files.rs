//! Tests that a segment file which is put back too late for its give-up is set aside, and not deleted.
use env::sim::disk::{Call, Fault};
use storage::offline_inspection::{DumpDepth, dump};

use super::*;

const LOST: i64 = 13;

/// Returns a log that has lost one batch, with the path and the former content of its file.
fn damaged() -> (Replica, PathBuf, Vec<u8>) {
    let replica = Replica::plain(1);
    let path = replica.segment_files().remove(1);
    let backup = replica.test.disk.visible(&path).unwrap();
    replica.damage([LOST]);
    (replica, path, backup)
}

fn restored_files(replica: &Replica) -> Vec<Vec<u8>> {
    let disk = &replica.test.disk;
    let files = disk.files().into_iter().filter(|(path, _)| path.ends_with(".restored.damaged"));
    files.map(|(path, _)| disk.visible(path).unwrap()).collect()
}

#[test]
fn a_file_that_is_put_back_while_its_segment_is_being_replaced_is_set_aside() {
    let (replica, path, backup) = damaged();
    let segment = replica.log.damaged_segments().remove(0);
    replica.until(|| segment.prepare().then_some(())).unwrap();
    let mut repair = SegmentRepair::begin(segment, true).unwrap();
    replica.write(&mut repair, &[], true).unwrap();
    let _ticket = replica.until(|| repair.replace().unwrap()).unwrap();

    replica.test.disk.open(&path, OpenOptions::WRITE).unwrap().write_all_at(&[IoSlice::new(&backup)], 0).unwrap();
    replica.test.run_for(Duration::from_millis(100));
    assert!(replica.test.disk.visible(&path).is_none() && restored_files(&replica) == [backup]);
}

#[test]
fn a_start_sets_a_replaced_file_aside_only_if_it_has_records_that_were_given_up() {
    for (is_given_up, is_intact, is_clean_stop) in
        [(true, true, true), (true, true, false), (true, false, false), (false, true, false)]
    {
        let (replica, path, backup) = damaged();
        let content = if is_intact { backup } else { backup[..3 * backup.len() / 10 + 70].to_vec() };
        let source = Replica::plain(1);
        let sources = if is_given_up { vec![] } else { vec![&source] };
        assert_eq!(replica.repair(&sources, is_given_up), Ok(()));

        env::disk::replace_file(&replica.test.disk, &path, &content).unwrap();
        if is_clean_stop {
            replica.test.close();
        }
        let replica = Replica::on(replica.test.disk.kill());
        replica.log.configure(uncompacted());
        replica.test.run_for(Duration::from_secs(1));

        let kept = Vec::from_iter((is_given_up && is_intact).then_some(content));
        assert!(
            replica.test.disk.visible(&path).is_none() && restored_files(&replica) == kept,
            "{is_given_up} {is_intact}"
        );
    }
}

/// The batch is intact in the file, but the log has not verified that yet.
fn with_unverified_file() -> (Replica, PathBuf, Vec<u8>) {
    let (replica, path, backup) = damaged();
    env::disk::replace_file(&replica.test.disk, &path, &backup).unwrap();
    (replica, path, backup)
}

#[test]
fn a_restored_file_is_moved_before_its_deletion_if_it_cannot_be_searched_or_copied() {
    for (call, part) in [(Call::Read, ".log"), (Call::Write, ".damaged")] {
        let (replica, path, backup) = with_unverified_file();
        replica.test.disk.inject(Fault::input_output(call).on_path(part).times(u64::MAX));

        assert_eq!(replica.log.set_restored_batches_aside(Offset(15)), Offset(10), "its later records are needed");
        assert!(replica.test.disk.visible(&path).is_some());
        assert_eq!(replica.log.set_restored_batches_aside(Offset(20)), Offset(20));
        assert!(restored_files(&replica).contains(&backup));
    }
}

#[test]
fn the_deletion_of_a_log_keeps_a_file_that_was_put_back_after_its_search() {
    for is_put_back in [true, false] {
        let (replica, path, backup) = damaged();
        assert_eq!(replica.log.set_restored_batches_aside(Offset(i64::MAX)), Offset(i64::MAX));
        if is_put_back {
            env::disk::replace_file(&replica.test.disk, &path, &backup).unwrap();
        }

        replica.test.wait(replica.test.dir.delete_log(&replica.log)).unwrap();
        replica.test.run_for(Duration::from_secs(1));
        assert!(replica.segment_files().is_empty());
        assert!(restored_files(&replica) == Vec::from_iter(is_put_back.then_some(backup)));
    }
}

#[test]
fn a_file_that_is_put_back_after_the_search_outlasts_a_crash_at_any_step_of_the_deletion() {
    for (is_given_up, is_put_back) in [(false, true), (true, true), (false, false), (true, false)] {
        for steps in 0.. {
            let (replica, path, backup) = damaged();
            if is_given_up {
                assert_eq!(replica.repair(&[], true), Ok(()));
            }
            replica.test.run_for(Duration::from_secs(1));
            replica.test.dir.keep_stray(&replica.log);
            assert_eq!(replica.log.set_restored_batches_aside(Offset(i64::MAX)), Offset(i64::MAX));
            if is_put_back {
                env::disk::replace_file(&replica.test.disk, &path, &backup).unwrap();
            }

            let _ticket = replica.test.dir.delete_log(&replica.log);
            let is_done = !(0..steps).all(|_| replica.test.process.step_any());
            let test = Harness::on(replica.test.disk.kill(), quick()).unwrap();
            test.run_for(Duration::from_secs(1));

            let files = test.disk.files();
            let has_backup = files.iter().any(|(path, _)| test.disk.visible(path).as_ref() == Some(&backup));
            let has_set_aside = files.iter().any(|(path, _)| path.ends_with(".restored.damaged"));
            assert!(if is_put_back { has_backup } else { !has_set_aside }, "{is_given_up} {is_put_back} {steps}");
            if is_done {
                assert!(steps > 3 && !files.iter().any(|(path, _)| path.ends_with(".log")));
                break;
            }
        }
    }
}

#[test]
fn the_new_segments_of_a_searched_stray_that_is_served_again_go_with_its_log() {
    for served in ["before the search", "after the search", "after a restart"] {
        for steps in 0..30 {
            let mut replica = Replica::plain(1);
            if served != "before the search" {
                replica.test.dir.keep_stray(&replica.log);
            }
            replica.log.set_restored_batches_aside(Offset(i64::MAX));
            if served == "after a restart" {
                replica = Replica::on(replica.test.disk.kill());
            }
            replica.test.dir.restore_stray(&replica.log);
            replica.log.configure(uncompacted());

            let files_before = replica.segment_files().len();
            for bytes in (25..35).map(|tag| batch(tag, 1, 220)) {
                replica.log.append(&checked(&bytes), &bytes, LeaderEpoch(2), NOW).unwrap();
            }
            replica.test.run_for(Duration::from_secs(1));
            assert!(replica.segment_files().len() > files_before);

            let _ticket = replica.test.dir.delete_log(&replica.log);
            (0..steps).for_each(|_| _ = replica.test.process.step_any());
            let test = Harness::on(replica.test.disk.kill(), quick()).unwrap();
            test.run_for(Duration::from_secs(1));
            assert!(!test.disk.files().iter().any(|(path, _)| path.ends_with(".damaged")), "{served}, {steps} steps");
        }
    }
}

#[test]
fn a_file_that_is_put_back_after_its_give_up_is_set_aside_before_its_log_is_deleted() {
    let (replica, path, backup) = damaged();
    assert_eq!(replica.repair(&[], true), Ok(()));
    replica.test.run_for(Duration::from_secs(1));

    env::disk::replace_file(&replica.test.disk, &path, &backup).unwrap();
    assert_eq!(replica.log.set_restored_batches_aside(Offset(i64::MAX)), Offset(i64::MAX));
    assert!(restored_files(&replica) == [backup]);
}

#[test]
fn only_the_batches_of_the_faulty_range_are_copied_and_a_dump_reads_them() {
    let (replica, ..) = with_unverified_file();
    replica.log.set_restored_batches_aside(Offset(i64::MAX));
    let (path, _) = replica.test.disk.files().into_iter().find(|(path, _)| path.ends_with(".damaged")).unwrap();
    assert!(path.ends_with(".13-14.restored.damaged"), "{path}");

    let mut line_count = 0;
    let mut count = |_| {
        line_count += 1;
        true
    };
    let is_known = dump(&replica.test.disk, Path::new(&path), DumpDepth::default(), &|_| None, &mut count).unwrap();
    assert_eq!((is_known, line_count), (true, 1));
}

#[test]
fn a_start_keeps_an_older_generation_while_the_log_has_a_faulty_range() {
    let (replica, path, backup) = damaged();
    assert_eq!(replica.repair(&[&Replica::plain(1)], false), Ok(()));
    replica.damage([LOST]);
    replica.test.run_for(Duration::from_secs(1));

    env::disk::replace_file(&replica.test.disk, &path, &backup).unwrap();
    let replica = Replica::on(replica.test.disk.kill());
    assert!(replica.test.disk.visible(&path) == Some(backup));
}

#[test]
fn a_restored_file_stays_beside_the_logs_if_no_directory_can_be_created_for_it() {
    let (replica, path, backup) = with_unverified_file();
    replica.test.disk.inject(Fault::input_output(Call::CreateDir).on_path("set-aside").times(u64::MAX));

    assert_eq!(replica.log.set_restored_batches_aside(Offset(i64::MAX)), Offset(i64::MAX));
    assert!(replica.test.disk.visible(&path).is_none() && restored_files(&replica) == [backup]);
}

/// A backup may be from before a compaction or a copy of the log.
#[test]
fn a_backup_of_any_name_outlasts_a_start_and_the_deletion_of_the_log_only_if_that_lacks_its_records() {
    let names = ["00000000000000000005.log", "00000000000000000010.7.log", "00000000000000000012.log"];
    for (name, repair) in names.into_iter().flat_map(|name| [None, Some(true), Some(false)].map(|it| (name, it))) {
        for restarts in [true, false] {
            let (mut replica, path, backup) = damaged();
            match repair {
                Some(true) => assert_eq!(replica.repair(&[&Replica::plain(1)], false), Ok(())),
                Some(false) => assert_eq!(replica.repair(&[], true), Ok(())),
                None => {}
            }
            replica.test.run_for(Duration::from_secs(1));

            let backup = backup[backup.len() / 5..].to_vec();
            env::disk::replace_file(&replica.test.disk, &path.with_file_name(name), &backup).unwrap();
            if restarts {
                replica = Replica::on(replica.test.disk.kill());
            }
            assert_eq!(replica.log.set_restored_batches_aside(Offset(i64::MAX)), Offset(i64::MAX));

            let kept = Vec::from_iter((repair != Some(true)).then_some(backup));
            assert!(restored_files(&replica) == kept, "{name}, repaired: {repair:?}, restarts: {restarts}");
        }
    }
}

#[test]
fn a_start_does_not_take_a_backup_within_the_active_segment_for_a_file_beyond_the_end() {
    let replica = Replica::plain(1);
    let path = replica.segment_files().remove(2);
    let backup = replica.test.disk.visible(&path).unwrap();
    let backup = backup[backup.len() / 5..].to_vec();
    replica.damage([22]);
    replica.test.run_for(Duration::from_secs(1));

    env::disk::replace_file(&replica.test.disk, &path.with_file_name("00000000000000000021.log"), &backup).unwrap();
    let replica = Replica::on(replica.test.disk.kill());
    replica.log.set_restored_batches_aside(Offset(i64::MAX));
    assert!(restored_files(&replica) == [backup]);
}

#[test]
fn a_log_may_not_be_deleted_while_a_backup_in_its_directory_cannot_be_moved() {
    let (replica, path, backup) = damaged();
    env::disk::replace_file(&replica.test.disk, &path.with_extension("7.log"), &backup).unwrap();
    replica.test.disk.inject(Fault::input_output(Call::Rename).times(u64::MAX));
    assert_eq!(replica.log.set_restored_batches_aside(Offset(i64::MAX)), Offset::ZERO);
}

#[test]
fn a_backup_with_the_name_of_a_new_segment_is_not_overwritten() {
    let (replica, path, backup) = damaged();
    env::disk::replace_file(&replica.test.disk, &path.with_extension("2.log"), &backup).unwrap();
    assert_eq!(replica.repair(&[], true), Ok(()));
    assert!(restored_files(&replica) == std::slice::from_ref(&backup), "by the repair");

    // The cleaner has looked for leftovers before it writes the next generation.
    replica.test.run_for(Duration::from_secs(1));
    let cleaned = path.with_extension("3.log");
    env::disk::replace_file(&replica.test.disk, &cleaned, &backup).unwrap();
    replica.log.learn_high_watermark(replica.log.ends().durable_end);
    replica.log.configure(config());
    replica.test.run_for(Duration::from_secs(1));
    assert!(replica.log.compacted_end() > Offset(LOST));
    assert!(restored_files(&replica) == [backup.clone(), backup], "by the cleaner");
}
