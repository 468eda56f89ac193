//! Tests that either checkpoint file may be corrupted: the other one and the journal still restore everything.

use env::Disk as _;
use env::sim::{Disk, SeededRng};
use storage::Settings;

use crate::harness::{self, Harness, append, batch, contents, settings};

/// Settings with a journal so small that recycled files are overwritten at once.
fn small_journal() -> Settings {
    Settings { journal_file_bytes: 32 << 10, journal_bytes_max: 96 << 10, checkpoint_bytes: 48 << 10, ..settings() }
}

/// Kills the engine at a random point, corrupts one checkpoint, and compares each log with what was appended.
fn lose_one_checkpoint(seed: u64, settings: &Settings) {
    let mut chance = SeededRng::new(seed);
    let test = Harness::new(settings.clone());
    let logs = ["a", "b", "c"].map(|topic| test.create(topic));
    for tag in 0..60 + chance.in_range(0..60) {
        append(&logs[chance.index(logs.len())], &batch(tag, 1, 500 + chance.index(6000))).unwrap();
        if chance.happens(0.7) {
            test.run();
        }
    }
    test.run();
    assert!(test.dir.counters().recycled_files > 0, "seed {seed}: the journal was never reused");
    let expected = logs.each_ref().map(|log| contents(log));
    let disk = test.disk.kill();
    test.process.end();
    let which = chance.index(2);
    destroy(&disk, which);
    let test = Harness::on(disk, settings.clone()).unwrap();
    assert_eq!(test.dir.faulty_ranges(), 0, "seed {seed}, without checkpoint {which}");
    assert!(!test.dir.may_lack_logs(), "seed {seed}: the journal lacks commits without checkpoint {which}");
    for (topic, expected) in ["a", "b", "c"].iter().zip(&expected) {
        assert!(contents(&test.log(topic)) == *expected, "seed {seed}, without checkpoint {which}: {topic}");
    }
    test.process.end();
}

fn destroy(disk: &Disk, which: usize) {
    let path = format!("{}/checkpoint-{which}", harness::ROOT);
    let file = disk.open(path.as_ref(), env::OpenOptions::WRITE).unwrap();
    file.write_all_at(&[std::io::IoSlice::new(&[0x55; 40])], 8).unwrap();
    file.sync_data().unwrap();
}

#[test]
fn either_checkpoint_may_rot() {
    for seed in 0..60 {
        lose_one_checkpoint(seed, &small_journal());
    }
}

/// Shows that `either_checkpoint_may_rot` detects the planted bugs.
#[cfg(feature = "mutants")]
#[test]
fn planted_bugs_of_checkpoints_are_found() {
    for mutant in storage::Mutant::OF_CHECKPOINTS {
        let settings = Settings { mutant: Some(mutant), ..small_journal() };
        let is_found = |seed| std::panic::catch_unwind(|| lose_one_checkpoint(seed, &settings)).is_err();
        assert!((0..60).any(is_found), "not found: {mutant:?}");
    }
}

#[test]
fn verify_takes_one_torn_checkpoint_for_a_note_and_two_for_damage() {
    let test = Harness::new(harness::settings());
    test.close();
    let disk = test.disk.kill();
    for (which, is_damage) in [(0, false), (1, true)] {
        disk.rot(format!("{}/checkpoint-{which}", harness::ROOT), 30, 1);
        let findings = crate::corruption_harness::verify(&disk).findings;
        assert_eq!(findings.len(), which + 1);
        assert!(findings.iter().all(|finding| finding.is_damage() == is_damage));
    }
}
