//! Tests a sector of zeros that ends within the base offset of a batch, which its CRC does not cover.
use std::io::IoSlice;

use bytes::Bytes;
use env::sim::disk::SECTOR;
use env::{Disk as _, OpenOptions};
use record::Offset;
use storage::{LogConfig, Settings};

use super::Replica;
use crate::corruption_harness::cut;
use crate::harness::{Harness, ROOT, append, batch, contents, settings};

/// The zeros take this many bytes of the third batch. A base offset of 300 becomes 44.
const ZEROED_BYTES: usize = 7;

/// The second batch has this many records, and each other has one. Also returns where the zeros end.
fn batches(records: usize) -> (Vec<Bytes>, usize) {
    let second = batch(2, records, 8);
    let zeros_end = |first: &Bytes| first.len() + second.len() + ZEROED_BYTES;
    let first = (200..).map(|size| batch(1, 1, size)).find(|it| zeros_end(it).is_multiple_of(SECTOR)).unwrap();
    let end = zeros_end(&first);
    ([first, second].into_iter().chain((3..30).map(|tag| batch(tag, 1, 100))).collect(), end)
}

#[test]
fn a_batch_whose_base_offset_was_lowered_by_zeros_is_not_served() {
    // The zeros do not change a base offset of 200.
    for (records, faulty_end) in [(299, 301), (199, 200)] {
        let (batches, zeros_end) = batches(records);
        for zeros_start in [zeros_end - SECTOR, batches[0].len()] {
            for damaged_batch in [None, Some(3), Some(5)] {
                let replica = Replica::with(LogConfig::default(), |_, log| {
                    batches.iter().for_each(|bytes| _ = append(log, bytes).unwrap());
                });

                let path = &replica.segment_files()[0];
                let bytes = replica.test.disk.visible(path).unwrap();
                for position in (zeros_start..zeros_end).filter(|position| bytes[*position] != 0) {
                    replica.test.disk.rot(path, position as u64, bytes[position]);
                }
                if let Some(index) = damaged_batch {
                    let batch_end: usize = batches[..=index].iter().map(Bytes::len).sum();
                    replica.test.disk.rot(path, batch_end as u64 - 1, 1);
                }

                let damaged_offset = damaged_batch.map(|index| (records + index - 1) as i64);
                let expected: Vec<i64> = (1..faulty_end).chain(damaged_offset).collect();
                assert_eq!(replica.faulty(), expected, "{records} {zeros_start} {damaged_batch:?}");
            }
        }
    }
}

#[test]
fn a_recovery_without_the_journal_takes_no_batch_at_a_lowered_offset() {
    let settings = Settings { journal_file_bytes: 128 << 10, direct_bytes: usize::MAX, ..settings() };
    let (batches, zeros_end) = batches(299);
    let test = Harness::new(settings.clone());
    let log = test.create_with("t", LogConfig::default());
    append(&log, &batches[0]).unwrap();
    test.close();

    let test = Harness::on(test.disk.kill(), settings.clone()).unwrap();
    let (log, lane) = (test.log("t"), "lane/lane-00000");
    test.run();
    let journal = test.disk.visible(format!("{}/{lane}", ROOT)).unwrap();
    let journal_end = (journal.iter().rposition(|byte| *byte != 0).unwrap() + 1).next_multiple_of(4096);
    batches[1..].iter().for_each(|bytes| _ = append(&log, bytes).unwrap());
    test.run();

    let mut bytes = contents(&log);
    bytes[batches[0].len()..zeros_end].fill(0);
    test.process.end();
    let disk = test.disk.kill();
    let file = disk.open(&log.directory().join("00000000000000000000.log"), OpenOptions::WRITE).unwrap();
    file.write_all_at(&[IoSlice::new(&bytes)], 0).unwrap();
    cut(&disk, lane, journal_end as u64);

    let log = Harness::on(disk, settings).unwrap().log("t");
    assert_eq!(log.faulty_ranges(), [Offset(1)..Offset(301), Offset(327)..Offset(i64::MAX)]);
}
