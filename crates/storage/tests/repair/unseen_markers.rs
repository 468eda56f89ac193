//! Tests the repair of a log that has never seen some of its batches, and so has a wrong outcome for their transaction.
use super::*;

/// The outcomes of two transactions of one producer, and how many other records precede the first marker.
#[derive(Clone, Copy, Debug)]
pub(super) struct History {
    pub commits: [bool; 2],
    pub gap: i64,
}

/// The first gap keeps a transaction within a segment. The second spreads it over three.
const GAPS: [i64; 2] = [0, 25];
pub(super) const DATA_OFFSET: i64 = 1;

impl History {
    pub fn marker_offset(self) -> i64 {
        DATA_OFFSET + self.gap + 1
    }

    pub fn batches(self) -> Vec<(Vec<u8>, Origin)> {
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

    pub fn with_unseen(self, offsets: &[i64]) -> Replica {
        with_damaged_journal(&self.batches(), offsets)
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
    replica.segment_files().iter().for_each(|path| put_file_back(replica, path, whole));
    replica.log.damaged_segments()[0].verify().unwrap();
}

pub(super) fn put_file_back(replica: &Replica, path: &Path, whole: &Replica) {
    let disk = &replica.test.disk;
    let file = disk.open(path, OpenOptions::WRITE).or_else(|_| disk.open(path, OpenOptions::CREATE_NEW)).unwrap();
    file.write_all_at(&[IoSlice::new(&whole.test.disk.visible(path).unwrap())], 0).unwrap();
}

pub(super) fn histories() -> impl Iterator<Item = History> {
    let outcomes = [[false, false], [false, true], [true, false], [true, true]];
    outcomes.into_iter().flat_map(|commits| GAPS.map(|gap| History { commits, gap }))
}

/// A log that has recovered from a kill, after which these batches were damaged in its journal.
pub(super) fn with_damaged_journal(batches: &[(Vec<u8>, Origin)], offsets: &[i64]) -> Replica {
    let test = Harness::new(Settings { journal_file_bytes: 512 << 10, journal_bytes_max: 8 << 20, ..quick() });
    let log = test.create_with("t", uncompacted());
    for (bytes, origin) in batches {
        append(&log, bytes.clone(), *origin).unwrap();
        test.run();
    }
    test.run_for(Duration::from_millis(100));
    let written = contents(&log);

    assert_eq!(test.dir.counters().checkpoints, 0, "only the journal has the batches");
    test.process.end();
    let disk = test.disk.kill().durable_image();
    for batch in Batches::new(&written).flatten().filter(|batch| offsets.contains(&batch.base_offset().0)) {
        flip_last_bit(&disk, batch.bytes());
    }

    let replica = Replica::on(disk);
    replica.log.configure(uncompacted());
    assert_eq!(replica.faulty(), offsets);
    replica
}

impl Replica {
    /// Like [`Self::damage`], for a log whose files have gaps.
    pub(super) fn damage_batch(&self, whole: &Replica, offset: i64) {
        let written = contents(&whole.log);
        flip_last_bit(&self.test.disk, Batches::new(&written).nth(offset as usize).unwrap().unwrap().bytes());
        assert!(self.faulty().contains(&offset));
        self.test.run_for(Duration::from_millis(10));
    }
}

/// Damages the batch in each file that has it.
pub(super) fn flip_last_bit(disk: &Disk, batch: &[u8]) {
    for (path, _) in disk.files() {
        let content = disk.visible(&path).unwrap();
        if let Some(position) = content.windows(batch.len()).position(|bytes| bytes == batch) {
            disk.rot(&path, (position + batch.len() - 1) as u64, 1);
        }
    }
}

pub(super) fn restarted(replica: &Replica) -> Replica {
    replica.test.run();
    Replica::on(replica.test.disk.durable_image())
}

pub(super) fn aborted(replica: &Replica) -> Vec<(i64, i64, i64)> {
    let aborted = replica.log.aborted_transactions(Offset::ZERO..replica.log.ends().log_end).unwrap();
    aborted.iter().map(|it| (it.producer_id.0, it.first_offset.0, it.last_offset.0)).collect()
}

#[test]
fn a_marker_that_the_log_has_never_seen_corrects_the_outcome_that_was_in_doubt() {
    for history in histories() {
        let source = history.compacted_source();
        let replica = history.with_unseen(&[history.marker_offset()]);
        replica.test.close();
        let replica = Replica::on(replica.test.disk.kill());
        replica.log.configure(config());
        replica.log.learn_high_watermark(replica.log.ends().log_end);
        assert_eq!(replica.log.first_undecided_offset(), Some(Offset(DATA_OFFSET)), "{history:?}");
        assert_eq!(replica.log.first_unstable_offset(), Some(Offset(DATA_OFFSET)));

        assert_eq!(replica.repair(&[&source], false), Ok(()), "{history:?}");
        for replica in [&replica, &restarted(&replica)] {
            assert_eq!(replica.faulty(), []);
            assert!(source.committed().starts_with(&replica.committed()), "{history:?}");
        }
    }
}

/// The log is like one that an earlier release has recovered, which does not know what it has missed.
#[test]
fn a_marker_that_changes_an_outcome_is_refused_unless_that_is_in_doubt() {
    for history in histories() {
        let replica = Replica::with(config(), |test, log| history.write(test, log, Some(history.marker_offset())));
        replica.damage([history.marker_offset()]);
        let result = replica.repair(&[&history.compacted_source()], false);

        let cause = format!("never seen the transaction marker at offset {}", history.marker_offset());
        match history.commits {
            [true, true] => assert_eq!(result, Ok(())),
            _ => assert!(matches!(&result, Err(Stop::Repair(it)) if it.to_string().contains(&cause)), "{history:?}"),
        }
    }
}

/// Three producers write and end transactions, some of them empty, among other records.
pub(super) fn random_batches(rng: &mut SeededRng) -> Vec<(Vec<u8>, Origin)> {
    let mut producers = [(0, 0); 3];
    let mut batches = Vec::new();
    for _ in 0..40 {
        let id = (rng.next_u64() % 3) as usize;
        let (epoch, sequence) = &mut producers[id];
        batches.push(match rng.next_u64() % 8 {
            0..3 => {
                *sequence += 1;
                (transactional(id as i64, *epoch, *sequence - 1, None, Some(&[0; 300])), CLIENT)
            }
            3..6 => {
                (*epoch, *sequence) = (*epoch + 1, 0);
                (end(id as i64, *epoch, rng.next_u64().is_multiple_of(2)), MARKER)
            }
            _ => (plain(None, Some(&[0; 600])), CLIENT),
        });
    }

    let last_markers = (0..).zip(producers).map(|(id, (epoch, _))| end(id, epoch + 1, id == 0));
    batches.extend(last_markers.map(|marker| (marker, MARKER)));
    batches.push((plain(None, None), CLIENT));
    batches
}

#[test]
fn replicas_that_have_each_missed_other_batches_repair_each_other() {
    for seed in 0..60 {
        let mut rng = SeededRng::new(seed);
        let batches = random_batches(&mut rng);
        let whole = with_damaged_journal(&batches, &[]);

        let mut unseen = [Vec::new(), Vec::new()];
        for offset in 1..batches.len() as i64 - 1 {
            if let Some(offsets) = unseen.get_mut((rng.next_u64() % 12) as usize) {
                offsets.push(offset);
            }
        }
        let replicas = unseen.each_ref().map(|offsets| with_damaged_journal(&batches, offsets));

        // The first replica also loses a batch that it has seen.
        let rotten = (rng.next_u64() % batches.len() as u64) as i64;
        let replicas = replicas.map(|replica| {
            replica.test.close();
            Replica::on(replica.test.disk.kill())
        });
        if !unseen.iter().flatten().any(|offset| *offset == rotten) {
            replicas[0].damage_batch(&whole, rotten);
        }

        // A segment may have to wait until its source knows the same transactions.
        for (replica, source) in [(0, 1), (1, 0), (0, 1)].map(|(one, other)| (&replicas[one], &replicas[other])) {
            for segment in replica.log.damaged_segments() {
                drop(replica.repair_segment(segment, &[source], false));
            }
        }
        for replica in &replicas {
            for replica in [replica, &restarted(replica)] {
                assert_eq!(
                    (replica.faulty(), aborted(replica)),
                    (vec![], aborted(&whole)),
                    "{seed} {unseen:?} {rotten}"
                );
                assert_eq!(replica.committed(), whole.committed(), "{seed} {unseen:?}");
            }
        }
    }
}

#[test]
fn the_files_of_a_backup_correct_the_only_replica_in_any_order() {
    for seed in 0..60 {
        let mut rng = SeededRng::new(seed);
        let batches = random_batches(&mut rng);
        let whole = with_damaged_journal(&batches, &[]);
        whole.test.close();
        let whole = Replica::on(whole.test.disk.kill());

        let unseen: Vec<_> = (1..batches.len() as i64 - 1).filter(|_| rng.next_u64().is_multiple_of(12)).collect();
        let replica = with_damaged_journal(&batches, &unseen);
        replica.test.close();
        let replica = Replica::on(replica.test.disk.kill());

        let mut paths = whole.segment_files();
        if seed % 2 == 0 {
            paths.reverse();
        }
        for path in paths {
            put_file_back(&replica, &path, &whole);
            replica.log.damaged_segments().iter().try_for_each(DamagedSegment::verify).unwrap();
        }

        // A segment is written again if its last batches were lost.
        assert_eq!(replica.repair(&[], false), Ok(()), "{seed} {unseen:?}");
        for replica in [&replica, &restarted(&replica)] {
            replica.log.damaged_segments().iter().try_for_each(DamagedSegment::verify).unwrap();
            assert_eq!((replica.faulty(), aborted(replica)), (vec![], aborted(&whole)), "{seed} {unseen:?}");
            assert_eq!(replica.committed(), whole.committed(), "{seed} {unseen:?}");
        }
    }
}

#[test]
fn a_backup_brings_back_a_segment_of_which_the_journal_has_lost_every_batch() {
    let batches = History { commits: [false, true], gap: 25 }.batches();
    let whole = with_damaged_journal(&batches, &[]);
    whole.test.close();
    let whole = Replica::on(whole.test.disk.kill());
    let second = whole.log.segment_summaries()[1];
    let replica = with_damaged_journal(&batches, &Vec::from_iter(second.base_offset.0 - 1..second.end_offset.0));
    replica.test.close();
    let replica = Replica::on(replica.test.disk.kill());

    whole.segment_files().iter().for_each(|path| put_file_back(&replica, path, &whole));
    assert_eq!(replica.repair(&[], false), Ok(()));
    assert_eq!(contents(&restarted(&replica).log), contents(&whole.log));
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
