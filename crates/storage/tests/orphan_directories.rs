//! Tests what a start does with a directory that is named like a log, and that no log owns.
use std::path::Path;
use std::time::Duration;

use env::sim::SeededRng;

use crate::harness::{Harness, ROOT, append, batch, set_aside, settings};

/// The foreign directories have the id of a deleted log, that of a live one, and an unused one.
#[test]
fn a_start_removes_the_directory_of_a_deleted_log_and_no_other() {
    let test = Harness::new(settings());
    let log = test.create("gone");
    test.create("live");
    append(&log, &batch(0, 1, 10)).unwrap();
    test.run_for(Duration::from_secs(2));
    test.dir.checkpoint();
    test.run();
    for name in ["moved-0.1", "moved-0.2", "moved-0.ff"] {
        let directory = Path::new(ROOT).join(name);
        env::disk::create_dir_all(&test.disk, &directory).unwrap();
        env::disk::replace_file(&test.disk, &directory.join("00000000000000000000.log"), &batch(1, 1, 10)).unwrap();
    }

    // The threads that remove files do not run, so a checkpoint forgets the log while its directory is there.
    drop(test.dir.delete_log(&log));
    while test.process.step_named("committer") {}
    test.dir.checkpoint();
    let mut rng = SeededRng::new(1);
    while test.process.step_named("flusher") {
        let again = Harness::on(test.disk.fork().power_loss(&mut rng), settings()).unwrap();
        again.run_for(Duration::from_secs(1));
        assert!(!again.disk.files().iter().any(|(path, _)| path.contains("gone")));
        assert_eq!(set_aside(&again.disk), vec![batch(1, 1, 10).to_vec(); 3]);
    }
    assert_eq!(test.dir.counters().checkpoints, 2);
}
