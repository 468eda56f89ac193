//! Tests of surveying and adopting a log directory of Kafka.
use std::fs;
use std::os::unix::fs::{MetadataExt, chown, symlink};
use std::time::Duration;

use env::sim::{Disk, SeededRng};
use record::{BatchBuilder, LeaderEpoch, Offset, ProducerId, Timestamp};
use storage::kafka_logs::{self, DamagedLogs, FindingKind, SurveyOptions};
use storage::{LogConfig, Settings, offline_inspection};

use crate::consumer::fetch;
use crate::harness::{self, Harness, NOW, append, contents, idempotent_batch, settings};
use crate::java::Directory;
use crate::kafka_directory::*;

/// Checks everything that the comment of `kafka_directory` says.
fn check_state(test: &Harness) {
    let log = test.log("t");
    assert_eq!(
        (log.ends().log_start, log.high_watermark_learned(), log.ends().log_end),
        (Offset(1), Offset(37), Offset(50))
    );
    assert_eq!(log.end_offset_for_epoch(LeaderEpoch(2)), Some((LeaderEpoch(1), Offset(35))));
    assert_eq!(log.first_unstable_offset(), Some(Offset(40)));
    let (mut seen, mut from) = (Vec::new(), Offset(1));
    while from < Offset(40) {
        from = fetch(&log, from, 1 << 20, &mut seen);
    }
    let committed: Vec<i64> = [1..2, 3..20, 22..25, 26..28, 35..40].into_iter().flatten().collect();
    assert_eq!(seen.iter().map(|record| record.offset.0).collect::<Vec<_>>(), committed);
    let found = test.wait(log.offset_for_timestamp(Timestamp(500), Offset(50))).unwrap().unwrap();
    assert_eq!((found.offset, found.timestamp), (Offset(6), Timestamp(900)));
    let repeated = append(&log, &idempotent_batch(0, 9, 5)).unwrap();
    assert_eq!((repeated.is_duplicate, repeated.base_offset), (true, Offset(49)));
    let empty = test.log(&long_topic());
    assert_eq!((empty.name().topic.len(), empty.ends().log_start, empty.ends().log_end), (249, Offset(12), Offset(12)));
    assert_eq!(test.dir.read_broker_epoch().map(|noted| noted.epoch), Some(77));
    assert!(log.is_recorded() && test.dir.properties().was_clean);
    // Kafka's stray log is kept, but is no backup of acknowledged records.
    assert!(files(&test.disk).keys().any(|name| name.starts_with("set-aside/") && name.contains("-stray/")));
    assert_eq!((test.dir.logs_count(), test.dir.set_aside_count()), (2, 0));
    assert_eq!(storage::set_aside_backups::notice(&test.dir), None);
}

fn add_leftovers(disk: &Disk) {
    for name in ["log.deleted", "index.cleaned", "timeindex", "snapshot"] {
        put(disk, &file("t-0", 60, name), "leftover");
    }
    put(disk, "t-0/leader-epoch-checkpoint.tmp", "");
    put(disk, &file("gone-0.0123456789abcdef0123456789abcdef-delete", 0, "log"), "leftover");
    put_segment(disk, "without-id-0", 0, []);
}

#[test]
fn an_adopted_log_has_kafka_s_state_and_none_of_its_small_files() {
    let disk = kafka_directory();
    add_leftovers(&disk);
    let test = adopted(&disk);
    check_state(&test);
    let segments = [0, 20, 30, 35]
        .into_iter()
        .flat_map(|base| ["index", "log", "timeindex"].map(|kind| file("t-0.1", base, kind)));
    let mut expected: Vec<_> = segments.chain([20, 35, 50].map(|end| file("t-0.1", end, "snapshot"))).collect();
    expected.sort();
    let left = files(&disk).into_keys().filter(|name| name.contains("00000"));
    assert_eq!(
        left.filter(|name| name.starts_with("t-") || name.contains("-0/") || name.contains("-delete"))
            .collect::<Vec<_>>(),
        expected
    );
    assert!(!files(&disk).keys().any(|name| name.contains("-checkpoint") || name.contains("partition.metadata")));

    let disk: std::sync::Arc<dyn env::Disk> = std::sync::Arc::new(disk);
    let report = offline_inspection::verify(&disk, root(), &offline_inspection::lock(&*disk, root()).unwrap()).unwrap();
    let about_logs = report.findings.iter().filter(|finding| format!("{finding:?}").contains("t-0.1"));
    assert_eq!(about_logs.count(), 0, "{:?}", report.findings);
}

#[test]
fn files_that_kafka_tolerates_give_the_same_state() {
    let cases: [fn(&Disk); 12] = [
        // Kafka before 2.8 also listed the abort of a transaction without records.
        |disk| {
            put(
                disk,
                &file("t-0", 35, "txnindex"),
                [&[0, 0][..], &[6_i64, 36, 36, 37].map(i64::to_be_bytes).concat()].concat(),
            )
        },
        |disk| remove(disk, &file("t-0", 0, "index")),
        |disk| remove(disk, &file("t-0", 0, "timeindex")),
        |disk| edit(disk, &file("t-0", 35, "timeindex"), |times| times.truncate(12)),
        |disk| edit(disk, &file("t-0", 0, "timeindex"), |times| times.resize(1200, 0)),
        |disk| edit(disk, &file("t-0", 35, "index"), |offsets| offsets.resize(800, 0)),
        |disk| edit(disk, &file("t-0", 35, "index"), |offsets| *offsets.last_mut().unwrap() ^= 1),
        |disk| edit(disk, &file("t-0", 35, "log"), |log| log.resize(100_000, 0)),
        |disk| remove(disk, &file("t-0", 50, "snapshot")),
        |disk| remove(disk, "t-0/leader-epoch-checkpoint"),
        |disk| put_partition(disk, "t", "0 0\n1 1\n2 30\n"),
        |disk| put_partition(disk, "t", "1 0\n3 35\n4 50\n5 70\n"),
    ];
    for (number, change) in cases.into_iter().enumerate() {
        println!("case {number}");
        let disk = kafka_directory();
        change(&disk);
        let test = adopted(&disk);
        check_state(&test);
        assert_eq!(test.log("t").latest_epoch(), Some(LeaderEpoch(3)));
    }
}

#[test]
fn timestamps_behind_a_first_batch_without_one_are_found_without_a_time_index() {
    let changes: [fn(&Disk, &str); 2] = [remove, |disk, name| put(disk, name, "")];
    for change in changes {
        let disk = kafka_directory();
        let at = |offset| batch(BatchBuilder::default(), offset, 1, if offset == 22 { -1 } else { 5000 });
        put_segment(&disk, "t-0", 20, (22..28).map(at));
        change(&disk, &file("t-0", 20, "timeindex"));
        let test = adopted(&disk);
        let found = test.wait(test.log("t").offset_for_timestamp(Timestamp(1000), Offset(50))).unwrap();
        assert_eq!(found.map(|found| found.offset), Some(Offset(23)));
    }
}

#[test]
fn a_survey_reports_every_reason_to_refuse_and_changes_nothing() {
    use FindingKind::*;
    type Case = (FindingKind, &'static str, bool, fn(&Disk));
    let cases: [Case; 15] = [
        (UncleanShutdown, "", false, |disk| remove(disk, ".kafka_cleanshutdown")),
        (OldMessageFormat, "20.log", true, |disk| edit(disk, &file("t-0", 20, "log"), |log| log[16] = 1)),
        (UnfinishedCompaction, ".swap", false, |disk| put(disk, &file("t-0", 0, "log.swap"), "")),
        (Move, "-future", true, |disk| put(disk, "t-0.0123-future/partition.metadata", "")),
        (UnknownFolder, "backup", true, |disk| put(disk, "backup/file", "")),
        (NoSpace, "", true, |disk| disk.set_free_bytes(100_000)),
        (Damaged, "t-0", false, |disk| put(disk, "recovery-point-offset-checkpoint", "0\n1\nt 0 51\n")),
        (Damaged, "t-0", false, |disk| edit(disk, &file("t-0", 20, "log"), |log| log[15] = 9)),
        (Damaged, "35.log", false, |disk| edit(disk, &file("t-0", 35, "log"), |log| log.truncate(log.len() - 1))),
        (Damaged, "20.log", false, |disk| edit(disk, &file("t-0", 20, "log"), |log| log.fill(0))),
        (Damaged, "50.snapshot", false, |disk| edit(disk, &file("t-0", 50, "snapshot"), |bytes| bytes[20] ^= 1)),
        (Damaged, "20.txnindex", false, |disk| edit(disk, &file("t-0", 20, "txnindex"), |bytes| bytes.truncate(30))),
        (Damaged, "epoch-checkpoint", false, |disk| put(disk, "t-0/leader-epoch-checkpoint", "0\n2\n1 1\n")),
        (Damaged, "partition.metadata", false, |disk| remove(disk, "t-0/partition.metadata")),
        (Damaged, "offset-checkpoint", true, |disk| put(disk, "log-start-offset-checkpoint", "0\n1\nt 0\n")),
    ];
    let kinds = |disk: &Disk, is_running| {
        let findings = survey(disk, SurveyOptions { is_running, ..SurveyOptions::default() }).findings;
        findings.iter().map(|finding| finding.kind).collect::<Vec<_>>()
    };
    for (kind, name, shows_while_running, change) in cases {
        let disk = kafka_directory();
        put(&disk, "lost+found/1", "");
        change(&disk);
        let operations = disk.operations();
        assert_eq!(kinds(&disk, false), [kind], "{name}");
        assert_eq!(kinds(&disk, true), [kind][..usize::from(shows_while_running)], "{name}");
        let error = prepare_adoption(&disk).unwrap_err();
        assert!(error.path.to_str().unwrap().ends_with(name), "{error}");
        assert_eq!(disk.operations(), operations);
    }
    let disk = kafka_directory();
    cases[1..6].iter().for_each(|(.., change)| change(&disk));
    assert_eq!(kinds(&disk, false).len(), 5);
}

#[test]
fn a_directory_outside_log_dirs_may_have_any_folder_but_a_log() {
    let disk = kafka_directory();
    for name in ["backup/file", "backup-2024/file"] {
        put(&disk, name, "");
    }
    let findings = survey(&disk, SurveyOptions { is_metadata_only: true, ..SurveyOptions::default() }).findings;
    let paths: Vec<_> = findings.into_iter().map(|finding| finding.path).collect();
    assert_eq!(paths, [root().join("t-0"), root().join(long_topic() + "-0")]);
}

#[test]
fn only_a_deep_survey_finds_an_old_format_in_the_middle_of_a_segment() {
    let disk = kafka_directory();
    let second = batch(BatchBuilder::default(), 0, 1, 100).len();
    edit(&disk, &file("t-0", 0, "log"), |log| log[second + 16] = 0);
    for is_running in [false, true] {
        let found = |is_deep| survey(&disk, SurveyOptions { is_running, is_deep, ..Default::default() }).findings;
        assert_eq!(found(false), []);
        assert!(found(true)[0].problem.contains(&format!("byte {second} have message format v0")));
    }
}

#[test]
fn no_damage_to_a_small_file_makes_the_adoption_or_the_start_fail() {
    let original = kafka_directory();
    let mut rng = SeededRng::new(3);
    let names: Vec<_> =
        files(&original).into_iter().filter(|(_, bytes)| !bytes.is_empty()).map(|(name, _)| name).collect();
    for _ in 0..600 {
        let (disk, name) = (original.fork(), rng.pick(&names));
        edit(&disk, name, |bytes| {
            let at = rng.index(bytes.len().min(80));
            bytes[at] = *rng.pick(&[0, 0x7f, 0x80, 0xff, b'9', b'-']);
        });
        if name != "meta.properties" && survey(&disk, SurveyOptions::default()).findings.is_empty() {
            adopted(&disk).process.end();
        }
    }
}

#[test]
fn an_interrupted_adoption_is_undone_on_a_full_disk_or_finished() {
    let original = kafka_directory();
    add_leftovers(&original);
    let mut rng = SeededRng::new(1);
    for crash in 0.. {
        let disk = original.fork();
        disk.crash_at(disk.operations() + crash / 4);
        let is_committed = prepare_adoption(&disk).is_ok();
        let is_finished = is_committed && kafka_logs::finish_adoption(&env(&disk), root()).is_ok();
        let disk = if crash % 4 == 0 { disk.kill() } else { disk.power_loss(&mut rng) };
        let repair = if is_committed { kafka_logs::finish_adoption } else { kafka_logs::undo_adoption };
        // The repair is interrupted too.
        disk.crash_at(disk.operations() + rng.in_range(0..20));
        let _ = repair(&env(&disk), root());
        let disk = disk.power_loss(&mut rng);
        if is_committed {
            repair(&env(&disk), root()).unwrap();
            check_state(&Harness::on(disk.durable_image(), settings()).unwrap());
        } else {
            disk.set_free_bytes(0);
            repair(&env(&disk), root()).unwrap();
            assert_eq!(differences(&files(&disk.durable_image()), &files(&original)), [""; 0]);
        }
        if is_finished {
            assert!(crash > 100 && kafka_logs::undo_adoption(&env(&disk), root()).is_err());
            return;
        }
    }
}

#[test]
fn a_truncation_continues_from_kafka_s_snapshot_and_keeps_the_aborted_transactions() {
    let disk = kafka_directory();
    put(&disk, "replication-offset-checkpoint", "0\n1\nt 0 35\n");
    let test = adopted(&disk);
    let mut rng = SeededRng::new(1);
    // Without the first segment, only a snapshot knows producer 7.
    put(&test.disk, &file("t-0.1", 0, "log"), "");
    let ticket = test.log("t").truncate_to(Offset(35));
    let mut images = Vec::new();
    while test.process.step_any() {
        images.push(test.disk.fork().power_loss(&mut rng));
    }
    assert_eq!(test.wait(ticket), Ok(Offset(35)));
    let restarted = images.into_iter().map(|disk| Harness::on(disk, settings()).unwrap());
    for log in restarted.chain([test]).map(|test| test.log("t")).filter(|log| log.ends().log_end == Offset(35)) {
        let producers: Vec<_> = log.active_producers().into_iter().map(|(id, _)| id).collect();
        assert_eq!((producers, log.first_unstable_offset()), (vec![ProducerId(7)], None));
        assert_eq!(log.aborted_transactions(Offset(1)..Offset(35)).unwrap().len(), 1);
    }
}

#[test]
fn a_truncation_into_the_gap_at_the_end_of_a_closed_segment_ends_there() {
    let disk = kafka_directory();
    remove(&disk, "replication-offset-checkpoint");
    remove(&disk, "cleaner-offset-checkpoint");
    let test = adopted(&disk);
    assert_eq!(test.wait(test.log("t").truncate_to(Offset(29))), Ok(Offset(29)));
    let test = adopted(&given_back(&test.disk.kill()));
    assert_eq!(test.log("t").ends().log_end, Offset(29));
}

#[test]
fn retention_goes_by_the_time_index_or_else_by_the_file_s_time() {
    let disk = kafka_directory();
    put_partition(&disk, "old", "0 0\n");
    for (base, modified_ms) in [(0, NOW.0 - 9000), (10, NOW.0), (20, NOW.0 - 9000)] {
        disk.set_wall_ms(modified_ms);
        put_segment(&disk, "old-0", base, (base..base + 10).map(|at| batch(BatchBuilder::default(), at, 0, -1)));
    }
    let test = adopted(&disk);
    for (topic, retention_ms, log_start) in [("old", 5000, 10), ("t", NOW.0 - 900, 1), ("t", NOW.0 - 901, 20)] {
        let log = test.log(topic);
        log.learn_high_watermark(log.ends().log_end);
        log.configure(LogConfig { retention_ms, ..LogConfig::default() });
        test.run_for(Duration::from_secs(301));
        assert_eq!(log.ends().log_start, Offset(log_start), "{topic}");
    }
}

#[test]
fn the_adoption_and_the_first_start_read_a_few_pages_of_each_segment() {
    let disk = kafka_directory();
    put_partition(&disk, "big", "0 0\n");
    for base in [0, 2000, 4000] {
        put_segment(&disk, "big-0", base, (base..base + 2000).map(|at| batch(BatchBuilder::default(), at, 0, at)));
    }
    // Before 3.9.1, a follower's index entry had the last offset of an append and the position of its first batch.
    edit(&disk, &file("big-0", 4000, "index"), |offsets| {
        offsets.iter_mut().skip(3).step_by(8).for_each(|low| *low |= 2)
    });
    let expected: Vec<u8> =
        [0, 2000, 4000].into_iter().flat_map(|base| get(&disk, &file("big-0", base, "log"))).collect();
    let evict = |disk: &Disk| {
        disk.files().iter().filter(|(path, _)| path.contains("big-0")).for_each(|(path, _)| disk.evict(path))
    };
    evict(&disk);
    disk.take_work();
    adopt(&disk);
    let test = Harness::on(disk, settings()).unwrap();
    test.run_for(Duration::from_secs(400));
    let pages = test.disk.take_work().cold_reads;
    assert!((6..=12).contains(&pages), "{pages} pages");
    assert!(contents(&test.log("big")) == expected);
}

#[test]
fn a_linked_folder_stays_linked_and_kafka_s_files_get_the_owner_of_the_directory() {
    let (home, runtime) = (Directory::new("adoption"), env::real::Runtime::new(1).unwrap());
    let (path, elsewhere) = (home.0.join("logs"), home.0.join("elsewhere"));
    for (name, bytes) in files(&kafka_directory()) {
        fs::create_dir_all(path.join(&name).parent().unwrap()).unwrap();
        fs::write(path.join(name), bytes).unwrap();
    }
    fs::rename(path.join("t-0"), &elsewhere).unwrap();
    symlink("nowhere", path.join("t-0")).unwrap();
    let (env, settings) = (runtime.env(), Settings { free_bytes_min: 0, ..harness::settings() });
    let survey = || kafka_logs::survey_kafka(&env, &path, &settings, &SurveyOptions::default());
    assert_eq!(survey().findings[0].kind, FindingKind::Unreadable);
    fs::remove_file(path.join("t-0")).unwrap();
    symlink(&elsewhere, path.join("t-0")).unwrap();
    // Only root can give a folder to another user. For everybody else, all files have one owner anyway.
    let _ = [&path, &elsewhere].map(|folder| chown(folder, Some(4321), Some(4321)));

    kafka_logs::prepare_adoption(&env, survey(), &settings).unwrap();
    kafka_logs::finish_adoption(&env, &path).unwrap();
    kafka_logs::prepare_give_back(&env, &path, &settings, DamagedLogs::Refuse).unwrap();
    kafka_logs::finish_give_back(&env, &path).unwrap();
    assert_eq!((survey().findings, fs::read_link(path.join("t-0")).unwrap()), (vec![], elsewhere.clone()));
    let owner = fs::metadata(&path).unwrap().uid();
    let in_logs = [elsewhere, path.join(long_topic() + "-0")].into_iter().flat_map(|it| fs::read_dir(it).unwrap());
    for file in in_logs.map(|entry| entry.unwrap().path()).chain([path.join(".kafka_cleanshutdown")]) {
        assert_eq!(fs::metadata(&file).unwrap().uid(), owner, "{}", file.display());
    }
}

#[test]
fn a_tiered_log_keeps_its_start_and_its_epochs_in_both_directions() {
    let disk = kafka_directory();
    files(&disk).keys().filter(|name| name.starts_with(&file("t-0", 0, ""))).for_each(|name| remove(&disk, name));
    put(&disk, "remote-log-index-cache/0.index", "");
    let found = survey(&disk, SurveyOptions { tiered_topics: ["t".to_owned()].into(), ..SurveyOptions::default() });
    let offsets: Vec<_> = found.tiered.iter().map(|log| (log.start.0, log.local_start.0, log.end.0)).collect();
    assert_eq!(offsets, [(1, 20, 50)]);
    kafka_logs::prepare_adoption(&env(&disk), found, &settings()).unwrap();
    kafka_logs::finish_adoption(&env(&disk), root()).unwrap();

    let test = Harness::on(disk.durable_image(), settings()).unwrap();
    let (log, ends) = (test.log("t"), test.log("t").ends());
    assert_eq!((log.is_tiered(), ends.tiered_start, ends.log_start), (true, Offset(1), Offset(20)));
    assert!(log.epoch_at(Offset(1)).is_some());
    test.close();

    let findings = kafka_logs::survey_ottla(&env(&test.disk), root(), DamagedLogs::Refuse).findings;
    assert_eq!(findings.iter().map(|finding| finding.kind).collect::<Vec<_>>(), [FindingKind::TieredStorage]);
    kafka_logs::prepare_give_back(&env(&test.disk), root(), &settings(), DamagedLogs::Refuse).unwrap();
    kafka_logs::finish_give_back(&env(&test.disk), root()).unwrap();
    let text = |name| String::from_utf8(get(&test.disk, name)).unwrap();
    assert!(text("log-start-offset-checkpoint").contains("\nt 0 1\n"));
    assert!(text("t-0/leader-epoch-checkpoint").lines().nth(2).unwrap().ends_with(" 1"));
    assert!(files(&test.disk).contains_key(&file("t-0", 35, "snapshot")));
}
