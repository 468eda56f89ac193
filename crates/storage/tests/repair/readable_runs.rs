//! Tests the reads of a stray around the bad blocks of a segment.
use std::sync::Arc;
use std::time::Duration;

use env::sim::disk::Fault;
use record::{Batches, Offset};
use storage::{LogConfig, ReadError};

use crate::harness::{Harness, append, contents, keyed_batch, settings};

const BATCHES: i64 = 300;

#[test]
fn all_batches_outside_the_bad_blocks_are_read_in_bounded_chunks_and_none_is_marked() {
    let test = Harness::new(settings());
    let log = test.create_with("t", LogConfig::default());
    // The tag fills the value. A batch of zeros would be intact in a block that reads as zeros.
    for tag in 1..=BATCHES {
        append(&log, &keyed_batch(tag as u64, "key", Some(20_000))).unwrap();
        test.run();
    }
    test.dir.checkpoint();
    test.run_for(Duration::from_secs(2));
    test.dir.keep_stray(&log);
    let written = contents(&log);
    assert!(log.find_readable_runs(Offset(0)).unwrap().is_none());

    let bad_offsets = [0, 150, 152, BATCHES - 1];
    let batch_bytes = written.len() as i64 / BATCHES;
    for offset in bad_offsets {
        test.disk.inject(Fault::bad_sector((offset * batch_bytes + batch_bytes / 2) as u64).on_path(".log"));
    }
    let runs = Arc::new(log.find_readable_runs(Offset(0)).unwrap().unwrap());

    let (mut read, mut unreadable) = (Vec::new(), Vec::new());
    let mut from = Offset(0);
    while from < Offset(BATCHES) {
        from = match test.wait(runs.read_chunk(from)) {
            Ok(chunk) => {
                assert!(chunk.batches.len() <= 1 << 20);
                read.extend_from_slice(&chunk.batches);
                chunk.offsets.end
            }
            Err(ReadError::Faulty { range, .. }) => {
                unreadable.extend(range.start.0..range.end.0);
                range.end
            }
            Err(error) => panic!("offset {from}: {error}"),
        };
    }

    let intact = Batches::new(&written).flatten().filter(|batch| !bad_offsets.contains(&batch.base_offset().0));
    assert_eq!(unreadable, bad_offsets);
    assert!(read == intact.flat_map(|batch| batch.bytes().to_vec()).collect::<Vec<u8>>());
    assert_eq!(log.faulty_ranges(), []);

    let from_middle = test.wait(runs.read_chunk(Offset(149))).unwrap();
    assert_eq!((from_middle.offsets, from_middle.batches.len() as i64), (Offset(149)..Offset(150), batch_bytes));

    assert!(runs.is_current());
    test.disk.clear_faults();
    assert!(!runs.is_current());
}
