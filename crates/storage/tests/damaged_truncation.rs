//! Tests that a truncation which cannot read all earlier batches still knows the open transactions.
use std::time::Duration;

use env::Disk;
use env::sim::SeededRng;
use record::Offset;
use storage::{Log, LogConfig};

use crate::consumer::{MARKER, append, end};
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
fn so_it_is_if_a_start_repeats_the_truncation_without_its_snapshot() {
    for seed in 0..20 {
        let test = truncate_both(seed, 1400);
        let disk = test.disk.durable_image();
        for (path, _) in disk.files().into_iter().filter(|(path, _)| path.ends_with(".snapshot")) {
            disk.remove_file(path.as_ref()).unwrap();
        }

        let test = Harness::on(disk, settings()).unwrap();
        test.run();
        assert_eq!(abort_all(&test.log("damaged")), abort_all(&test.log("intact")), "seed {seed}");
    }
}
