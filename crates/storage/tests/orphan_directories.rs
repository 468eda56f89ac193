//! Tests what a start does with a directory that is named like a log, and that no log owns.
use std::path::Path;
use std::time::Duration;

use crate::harness::{Harness, ROOT, batch, set_aside, settings};

#[test]
fn a_directory_is_removed_at_a_start_only_if_it_has_the_id_of_a_deleted_log() {
    let test = Harness::new(settings());
    let log = test.create("deleted");
    test.run();
    test.wait(test.dir.delete_log(&log)).unwrap();
    test.close();

    let disk = test.disk.kill();
    let unknown = Path::new(ROOT).join("unknown-0.ff");
    let segments = [&*log.directory(), &*unknown].map(|directory| directory.join("00000000000000000000.log"));
    for (tag, segment) in (0..).zip(&segments) {
        env::disk::create_dir_all(&disk, segment.parent().unwrap()).unwrap();
        env::disk::replace_file(&disk, segment, &batch(tag, 1, 10)).unwrap();
    }

    let test = Harness::on(disk, settings()).unwrap();
    test.run_for(Duration::from_secs(5));
    assert!(segments.iter().all(|segment| test.disk.visible(segment).is_none()));
    assert_eq!(set_aside(&test.disk), [batch(1, 1, 10).to_vec()]);
}
