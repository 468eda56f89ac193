//! Tests the repair of a log that has never seen some of its batches, and so has a wrong outcome for their transaction.
use super::*;

/// The outcomes of two transactions of one producer, and how many other records precede the first marker.
#[derive(Clone, Copy, Debug)]
struct History {
    commits: [bool; 2],
    gap: i64,
}

/// The first gap keeps a transaction within a segment. The second spreads it over three.
const GAPS: [i64; 2] = [0, 25];
const DATA_OFFSET: i64 = 1;

impl History {
    fn marker_offset(self) -> i64 {
        DATA_OFFSET + self.gap + 1
    }

    fn batches(self) -> Vec<(Vec<u8>, Origin)> {
        let other = |key: u8| (plain(Some(&[key]), Some(&[0; 200])), CLIENT);
        let mut batches = vec![other(0), (transactional(1, 0, 0, Some(b"key1"), Some(b"value1")), CLIENT)];
        batches.extend((1..=self.gap).map(|key| other(key as u8)));
        batches.push((end(1, 1, self.commits[0]), MARKER));
        batches.push((transactional(1, 1, 0, Some(b"key2"), Some(b"value2")), CLIENT));
        batches.push((end(1, 2, self.commits[1]), MARKER));
        batches.push(other(100));
        batches
    }

    fn write(self, test: &Harness, log: &Log, unseen_offset: Option<i64>) {
        for (offset, (mut bytes, mut origin)) in (0..).zip(self.batches()) {
            if Some(offset) == unseen_offset {
                // It has the size of a marker, and of a batch of the transactions.
                (bytes, origin) = (plain(Some(b"key0"), Some(b"value0")), CLIENT);
            }
            append(log, bytes, origin).unwrap();
            test.run();
        }
    }

    /// A copy that has compacted its aborted transactions, and no longer lists them.
    fn compacted_source(self) -> Replica {
        Replica::with(config(), |test, log| {
            self.write(test, log, None);
            let written = Offset::ZERO..log.ends().log_end;
            for round in 0..10 {
                for index in 0..60 {
                    append(log, plain(Some(&[round, index]), Some(&[0; 200])), CLIENT).unwrap();
                    test.run();
                }
                log.learn_high_watermark(log.ends().durable_end);
                test.run_for(Duration::from_millis(500));
            }
            assert_eq!(log.aborted_transactions(written).unwrap(), []);
        })
    }

    /// A log that has recovered from a kill, after which the first marker was damaged in its journal.
    fn with_damaged_journal(self) -> Replica {
        let test = Harness::new(Settings { journal_file_bytes: 512 << 10, journal_bytes_max: 8 << 20, ..quick() });
        let log = test.create_with("t", uncompacted());
        self.write(&test, &log, None);
        test.run_for(Duration::from_millis(100));
        let written = contents(&log);
        let marker = Batches::new(&written).nth(self.marker_offset() as usize).unwrap().unwrap();

        assert_eq!(test.dir.counters().checkpoints, 0, "only the journal has the marker");
        test.process.end();
        let disk = test.disk.kill().durable_image();
        for (path, _) in disk.files() {
            let content = disk.visible(&path).unwrap();
            if let Some(position) = content.windows(marker.size_bytes()).position(|bytes| bytes == marker.bytes()) {
                disk.rot(path, (position + marker.size_bytes() - 1) as u64, 1);
            }
        }

        let replica = Replica::on(disk);
        replica.log.configure(config());
        assert_eq!(replica.faulty(), [self.marker_offset()]);
        replica
    }

    fn with_file_put_back(self, unseen_offset: i64) -> Replica {
        let whole = Replica::with(uncompacted(), |test, log| self.write(test, log, None));
        let replica = Replica::with(uncompacted(), |test, log| self.write(test, log, Some(unseen_offset)));
        put_back(&replica, unseen_offset, &whole);
        replica
    }
}

/// Damages a batch, puts the files of the `whole` log in place, and has them verified.
fn put_back(replica: &Replica, damaged_offset: i64, whole: &Replica) {
    replica.damage([damaged_offset]);
    for path in replica.segment_files() {
        let file = replica.test.disk.open(&path, OpenOptions::WRITE).unwrap();
        file.write_all_at(&[IoSlice::new(&whole.test.disk.visible(&path).unwrap())], 0).unwrap();
    }
    replica.log.damaged_segments()[0].verify().unwrap();
}

fn histories() -> impl Iterator<Item = History> {
    let outcomes = [[false, false], [false, true], [true, false], [true, true]];
    outcomes.into_iter().flat_map(|commits| GAPS.map(|gap| History { commits, gap }))
}

#[test]
fn a_marker_that_the_log_has_never_seen_is_taken_only_if_it_changes_no_outcome() {
    for history in histories() {
        let source = history.compacted_source();
        let replica = history.with_damaged_journal();
        let result = replica.repair(&[&source], false);

        if history.commits == [true, true] {
            assert_eq!(result, Ok(()), "{history:?}");
            assert!(source.committed().starts_with(&replica.committed()));
        } else {
            let cause = format!("never seen the transaction marker at offset {}", history.marker_offset());
            assert!(
                matches!(&result, Err(Stop::Repair(it)) if it.to_string().contains(&cause)),
                "{history:?} {result:?}"
            );
            assert_eq!(replica.faulty(), [history.marker_offset()]);
        }
    }
}

#[test]
fn a_file_that_is_put_back_changes_no_outcome() {
    for history in histories() {
        let replica = history.with_file_put_back(history.marker_offset());
        assert_eq!(replica.faulty().is_empty(), history.commits == [true, true], "{history:?}");

        let replica = history.with_file_put_back(DATA_OFFSET);
        assert_eq!(replica.faulty().is_empty(), history.commits[0], "{history:?}");
    }
}

#[test]
fn a_file_that_is_put_back_does_not_commit_an_open_transaction() {
    for gap in GAPS {
        let with_data = |data: Vec<u8>| {
            Replica::with(uncompacted(), |_, log| {
                let other = plain(None, Some(&[0; 200]));
                for bytes in [other.clone(), data].into_iter().chain((0..gap).map(|_| other.clone())) {
                    append(log, bytes, CLIENT).unwrap();
                }
            })
        };
        let replica = with_data(plain(None, None));
        put_back(&replica, DATA_OFFSET, &with_data(transactional(1, 0, 0, None, None)));
        assert_eq!(replica.faulty(), [DATA_OFFSET]);
    }
}

#[test]
fn an_abort_marker_without_records_is_repaired() {
    for (gap, is_first_aborted) in GAPS.into_iter().flat_map(|gap| [(gap, false), (gap, true)]) {
        let write = |_: &Harness, log: &Log| {
            append(log, transactional(1, 0, 0, None, None), CLIENT).unwrap();
            append(log, end(1, 1, !is_first_aborted), MARKER).unwrap();
            for _ in 0..gap {
                append(log, plain(None, Some(&[0; 200])), CLIENT).unwrap();
            }
            append(log, end(1, 2, false), MARKER).unwrap();
        };
        let [replica, source] = [(); 2].map(|()| Replica::with(uncompacted(), write));

        replica.damage([1, gap + 2]);
        assert_eq!(replica.repair(&[&source], false), Ok(()));
        assert_eq!(replica.committed(), source.committed());
    }
}
