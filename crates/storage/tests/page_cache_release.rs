//! Tests that large segments leave the page cache before their files are removed, and keep their content for readers.
use std::time::Duration;

use env::{Disk, OpenOptions};
use record::Offset;
use storage::{Log, LogConfig, Settings};

use crate::harness::{Harness, NOW, append, batch};

const SIZE_BYTES: u64 = 17 << 20;

fn assert_released_by(delete: impl Fn(&Harness, &Log)) {
    let test = Harness::new(Settings::default());
    let log = test.create_with("a", LogConfig { segment_bytes: 1 << 20, ..LogConfig::default() });
    log.append_as_follower(&batch(1, 1, SIZE_BYTES as usize), NOW).unwrap();
    append(&log, &batch(2, 1, 10)).unwrap();
    test.run_for(Duration::from_secs(2));

    let path = log.directory().join(format!("{:020}.log", 0));
    let reader = test.disk.open(&path, OpenOptions::WRITE).unwrap();
    reader.sync_data().unwrap();
    let mut content = vec![0; SIZE_BYTES as usize];
    assert_eq!(reader.read_at(&mut content, 0).unwrap(), content.len());
    let is_cached = |at: &u64| reader.read_cached_at(&mut [0], *at).unwrap().is_some();
    let cached_mib = || (0..SIZE_BYTES).step_by(1 << 20).filter(is_cached).count();
    assert_eq!(cached_mib(), 17);

    delete(&test, &log);
    test.run_for(Duration::from_secs(5));
    assert_eq!((test.disk.visible(&path), cached_mib()), (None, 0));

    let mut afterwards = vec![0; content.len()];
    reader.read_at(&mut afterwards, 0).unwrap();
    assert!(afterwards == content);
}

#[test]
fn the_segments_of_a_deleted_log_leave_the_page_cache_first() {
    assert_released_by(|test, log| test.wait(test.dir.delete_log(log)).unwrap());
}

#[test]
fn a_segment_below_the_log_start_leaves_the_page_cache_first() {
    assert_released_by(|test, log| {
        log.learn_high_watermark(Offset(2));
        assert_eq!(test.wait(log.advance_log_start(Offset(1))), Ok(Offset(1)));
    });
}
