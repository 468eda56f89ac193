//! Tests that a truncation which cannot read all earlier batches still knows the open transactions.
use std::time::Duration;

use env::Disk;
use env::sim::SeededRng;
use record::Offset;
use storage::{Log, LogConfig};

use crate::consumer::{CLIENT, MARKER, append, end, transactional};
use crate::harness::{Harness, settings};
use crate::placeholders::{BATCHES, fill};

const TRUNCATION: Offset = Offset(BATCHES - 3);

/// Aborts all open transactions, and lists the aborted ones.
fn abort_all(log: &Log) -> Vec<(Offset, Offset)> {
    for producer in 0..3 {
        append(log, end(producer, 100, false), MARKER).unwrap();
    }
    let aborted = log.aborted_transactions(Offset::ZERO..log.ends().log_end).unwrap();
    aborted.iter().map(|it| (it.first_offset, it.last_offset)).collect()
}

/// Truncates a log whose first segment is damaged in its second batch, and the intact one beside it.
fn truncate_both(seed: u64, segment_bytes: u32) -> Harness {
    let test = Harness::new(settings());
    for topic in ["damaged", "intact"] {
        let log = test.create_with(topic, LogConfig { segment_bytes, ..LogConfig::default() });
        fill(&log, &mut SeededRng::new(seed));
    }
    for _ in 0..2 {
        test.dir.checkpoint();
        test.run_for(Duration::from_secs(2));
    }

    let path = test.log("damaged").directory().join(format!("{:020}.log", 0));
    test.disk.rot(&path, 140, 1);
    test.disk.evict(&path);
    for topic in ["damaged", "intact"] {
        assert_eq!(test.wait(test.log(topic).truncate_to(TRUNCATION)), Ok(TRUNCATION));
    }
    test
}

#[test]
fn a_transaction_that_is_aborted_after_a_truncation_past_damage_is_listed() {
    for seed in 0..20 {
        let test = truncate_both(seed, 1 << 20);
        assert!(!test.log("damaged").faulty_ranges().is_empty());
        assert_eq!(abort_all(&test.log("damaged")), abort_all(&test.log("intact")), "seed {seed}");
    }
}

#[test]
fn a_start_that_repeats_a_truncation_past_damage_knows_the_open_transactions() {
    // The damage is in the segment that is truncated, or in the one before it.
    for (seed, segment_bytes) in (0..40).zip([1 << 20, 1400].into_iter().cycle()) {
        let test = truncate_both(seed, segment_bytes);
        let disk = test.disk.durable_image();
        for (path, _) in disk.files().into_iter().filter(|(path, _)| path.ends_with(".snapshot")) {
            disk.remove_file(path.as_ref()).unwrap();
        }

        let test = Harness::on(disk, settings()).unwrap();
        test.run();
        assert_eq!(abort_all(&test.log("damaged")), abort_all(&test.log("intact")), "seed {seed}");
    }
}

#[test]
fn a_truncation_whose_replay_begins_in_a_removed_segment_knows_the_open_transactions() {
    for seed in 0..20 {
        let test = Harness::new(settings());
        let truncate = |log: &Log, to| assert_eq!(test.wait(log.truncate_to(to)), Ok(to));
        for topic in ["damaged", "intact"] {
            let log = test.create(topic);
            fill(&log, &mut SeededRng::new(seed));
            test.run_for(Duration::from_secs(2));
            // This leaves a producer snapshot in the middle of the segment.
            truncate(&log, TRUNCATION);
            append(&log, transactional(7, 0, 0, None, Some(b"value")), CLIENT).unwrap();
            append(&log, end(7, 1, false), MARKER).unwrap();
        }
        test.dir.checkpoint();
        test.run_for(Duration::from_secs(2));
        test.close();
        let disk = test.disk.kill();
        disk.remove_file(&test.log("damaged").directory().join(format!("{:020}.log", 0))).unwrap();

        let test = Harness::on(disk, settings()).unwrap();
        for topic in ["damaged", "intact"] {
            let log = test.log(topic);
            assert_eq!(test.wait(log.truncate_to(TRUNCATION.next())), Ok(TRUNCATION.next()));
            append(&log, end(7, 1, false), MARKER).unwrap();
        }
        assert_eq!(abort_all(&test.log("damaged")), abort_all(&test.log("intact")), "seed {seed}");
    }
}

/// The log no longer knows where that transaction began. Its records were committed, so a later abort must hide only newer ones.
#[test]
fn a_truncation_of_a_commit_marker_past_damage_hides_no_committed_record_and_shows_no_aborted_one() {
    let test = Harness::new(settings());
    let log = test.create("damaged");
    for sequence in 0..6 {
        append(&log, transactional(1, 0, sequence, None, Some(b"committed")), CLIENT).unwrap();
    }
    append(&log, end(1, 1, true), MARKER).unwrap();
    test.dir.checkpoint();
    test.run_for(Duration::from_secs(2));
    log.learn_high_watermark(Offset(7));

    let path = log.directory().join(format!("{:020}.log", 0));
    test.disk.rot(&path, 150, 1);
    test.disk.evict(&path);
    assert_eq!(test.wait(log.truncate_committed_to(Offset(6))), Ok(Offset(6)));
    assert!(!log.faulty_ranges().is_empty());

    append(&log, transactional(1, 2, 0, None, Some(b"aborted")), CLIENT).unwrap();
    assert_eq!(log.first_unstable_offset(), Some(Offset(6)));
    assert_eq!(abort_all(&log), [(Offset(6), Offset(8))]);
}
