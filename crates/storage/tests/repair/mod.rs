//! Tests the repair of faulty ranges from other copies of a log, and the ranges that are given up.
mod ranges_that_come_back;
mod readable_runs;
mod restored_files;
mod transactions_in_doubt;
mod unseen_markers;
mod zeroed_sectors;

use std::collections::BTreeMap;
use std::io::IoSlice;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use env::sim::{Disk, SeededRng};
use env::{Disk as _, OpenOptions};
use record::{BatchBuilder, Batches, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence};
use storage::batch_validation::Origin;
use storage::producer_state::TransactionVersion;
use storage::{
    CheckedChunk, DamagedSegment, InPlaceWrite, KeyScan, Log, LogChunk, LogConfig, Mismatch, OutcomeConflict,
    ReadError, RecoverableBatches, RepairError, SegmentRepair, Settings, StatedLoss,
};

use crate::consumer::{CLIENT, MARKER, append, end, fetch, plain, transactional};
use crate::directory_archive;
use crate::harness::{Harness, NOW, batch, checked, contents, idempotent_batch, settings};
use crate::transaction_model::{DELETE_RETENTION_MS, config};

struct Replica {
    test: Harness,
    log: Arc<Log>,
    /// What the operator states when offsets are given up.
    outcomes: BTreeMap<Offset, bool>,
    /// The batches that are no longer taken from a source.
    conflicts: Vec<OutcomeConflict>,
    /// The segments whose files were refused.
    refused_files: Vec<Range<Offset>>,
}

#[derive(Debug, PartialEq)]
enum Stop {
    LacksTombstones,
    Mismatch(Mismatch),
    Missing(Range<Offset>),
    PowerLoss,
    Repair(RepairError),
}

impl From<RepairError> for Stop {
    fn from(error: RepairError) -> Self {
        Stop::Repair(error)
    }
}

fn quick() -> Settings {
    let mut settings = settings();
    settings.compaction.backoff = Duration::from_millis(20);
    settings
}

fn uncompacted() -> LogConfig {
    LogConfig { segment_bytes: 3 << 10, ..LogConfig::default() }
}

impl Replica {
    /// Writes a log, and restarts so that only its segments have it.
    fn with(config: LogConfig, write: impl FnOnce(&Harness, &Log)) -> Self {
        let test = Harness::new(quick());
        write(&test, &test.create_with("t", config.clone()));
        test.close();
        let replica = Self::on(test.disk.kill());
        replica.log.configure(config);
        replica
    }

    /// Its segments begin at the offsets 0, 10 and 20, and it ends at 25.
    fn plain(epoch: i32) -> Self {
        Self::with(uncompacted(), |_, log| {
            for tag in 0..25 {
                let bytes = batch(tag, 1, 220);
                log.append(&checked(&bytes), &bytes, LeaderEpoch(epoch + tag as i32 / 13), NOW).unwrap();
            }
        })
    }

    fn on(disk: Disk) -> Self {
        let test = Harness::on(disk, quick()).unwrap();
        test.run();
        Self { log: test.log("t"), test, outcomes: BTreeMap::new(), conflicts: Vec::new(), refused_files: Vec::new() }
    }

    fn segment_files(&self) -> Vec<PathBuf> {
        let paths = self.test.disk.files().into_iter().map(|(path, _)| PathBuf::from(path));
        paths.filter(|path| path.extension().is_some_and(|extension| extension == "log")).collect()
    }

    /// Flips a bit in the first batch from each of these offsets on, and has the damage found.
    fn damage(&self, offsets: impl IntoIterator<Item = i64>) {
        for offset in offsets {
            let place = |path: PathBuf| {
                let bytes = self.test.disk.visible(&path).unwrap();
                let mut batches = Batches::new(&bytes);
                batches.find(|batch| batch.as_ref().unwrap().last_offset() >= Offset(offset))?.unwrap();
                Some((path, batches.position() as u64 - 1))
            };
            let (path, position) = self.segment_files().into_iter().find_map(place).unwrap();
            self.test.disk.rot(path, position, 1);
        }
        self.readable();
        self.test.run_for(Duration::from_millis(10));
    }

    fn faulty(&self) -> Vec<i64> {
        self.readable();
        self.log.faulty_ranges().iter().flat_map(|range| range.start.0..range.end.0).collect()
    }

    fn chunk(&self, from: Offset) -> Result<LogChunk, Range<Offset>> {
        self.test.wait(self.log.read_chunk(from..self.log.ends().log_end)).map_err(|error| match error {
            ReadError::Faulty { range, .. } => range,
            error => panic!("{error}"),
        })
    }

    fn chunk_within_log(&self, from: Offset) -> Option<LogChunk> {
        (from < self.log.ends().log_end).then(|| self.chunk(from).ok())?
    }

    /// Counts the offsets that can be read.
    fn readable(&self) -> i64 {
        let mut from = self.log.ends().log_start;
        while from < self.log.ends().log_end {
            from = self.chunk(from).map_or_else(|faulty| faulty.end, |chunk| chunk.offsets.end);
        }
        from.0 - self.log.faulty_ranges().iter().map(|range| range.end - range.start).sum::<i64>()
    }

    fn until<T>(&self, mut poll: impl FnMut() -> Option<T>) -> Result<T, Stop> {
        for _ in 0..20 {
            if let Some(result) = poll() {
                return Ok(result);
            }
            self.test.run_for(Duration::from_millis(10));
        }
        assert!(self.test.disk.is_off(), "the repair makes no progress");
        Err(Stop::PowerLoss)
    }

    fn repair(&self, sources: &[&Replica], gives_up: bool) -> Result<(), Stop> {
        for segment in self.log.damaged_segments() {
            match segment.verify() {
                Err(RepairError::OtherOutcome(_)) if gives_up => {}
                verified => verified?,
            }
        }
        for segment in self.log.damaged_segments() {
            self.repair_segment(segment, sources, gives_up)?;
        }
        self.test.run_for(Duration::from_millis(10));
        Ok(())
    }

    fn repair_segment(&self, segment: DamagedSegment, sources: &[&Replica], gives_up: bool) -> Result<(), Stop> {
        self.until(|| segment.prepare().then_some(()))?;
        let mut repair = SegmentRepair::begin(segment, gives_up)?;
        if let Err(stop) = self.write(&mut repair, sources, gives_up) {
            repair.discard()?;
            return Err(stop);
        }
        let mut ticket = self.until(|| repair.replace().transpose())??;
        self.until(|| ticket.try_recv().ok())?;
        repair.complete();
        Ok(())
    }

    fn write(&self, repair: &mut SegmentRepair, sources: &[&Replica], gives_up: bool) -> Result<(), Stop> {
        while !repair.is_whole() {
            let Some(mut wanted) = repair.copy_own(repair.remaining().end)? else { continue };
            let usable = if self.is_refused(&wanted) { &[] } else { sources };
            if let Some(tail) = self.take_tail(&mut wanted)? {
                repair.add(&tail)?;
                continue;
            }
            match usable.iter().find(|source| source.chunk(wanted.start).is_ok()) {
                Some(source) => {
                    let chunk = self.take(source, &wanted)?;
                    if let Some(mut check) = repair.check_for(&chunk)? {
                        while let Some(offset) = check.next_offset() {
                            check.add(source.chunk_within_log(offset).as_ref())?;
                        }
                        repair.conclude(check);
                    }
                    repair.add(&chunk)?;
                }
                None if gives_up => {
                    let (loss, recoverable) = self.stated_loss(sources);
                    repair.give_up(lacking_end(usable, &wanted), &loss, &recoverable)?;
                }
                None => return Err(Stop::Missing(wanted)),
            }
        }
        repair.check_markers()?;
        Ok(repair.finish()?)
    }

    fn is_refused(&self, offsets: &Range<Offset>) -> bool {
        self.conflicts.iter().any(|conflict| conflict.overlaps(offsets))
    }

    /// Reads beyond the recorded end of a file that was put back, or ends the `wanted` offsets where that has batches.
    fn take_tail(&self, wanted: &mut Range<Offset>) -> Result<Option<CheckedChunk>, Stop> {
        let is_refused = self.is_refused(wanted) || self.refused_files.iter().any(|file| file.contains(&wanted.start));
        let tail = self.test.wait(self.log.read_unrecorded_tail(wanted.start))?;
        let Some(tail) = tail.filter(|_| !is_refused) else { return Ok(None) };
        if tail.offsets.start > wanted.start {
            wanted.end = wanted.end.min(tail.offsets.start);
            return Ok(None);
        }
        self.log.check_chunk(tail, wanted).map(Some).map_err(Stop::Mismatch)
    }

    fn stated_loss(&self, sources: &[&Replica]) -> (StatedLoss, RecoverableBatches) {
        let mut loss = StatedLoss { outcomes: self.outcomes.clone(), ..StatedLoss::default() };
        let mut recoverable = RecoverableBatches::default();
        for mut rest in self.log.faulty_ranges() {
            while !rest.is_empty() {
                let mut wanted = rest.clone();
                let sources = if self.is_refused(&wanted) { &[] } else { sources };
                let source = sources.iter().find(|source| source.chunk(rest.start).is_ok());
                let tail = self.take_tail(&mut wanted).ok().flatten();
                match tail.or_else(|| self.take(source?, &wanted).ok()) {
                    Some(chunk) => {
                        recoverable.add(&chunk);
                        rest.start = chunk.end();
                    }
                    None => {
                        loss.ranges.push(rest.start..lacking_end(sources, &wanted));
                        rest.start = lacking_end(sources, &wanted);
                    }
                }
            }
        }
        (loss, recoverable)
    }

    fn write_beside(&self, missing: Range<Offset>, source: &Replica) -> Result<(), Stop> {
        let segment = self.log.damaged_segments().remove(0);
        segment.verify()?;
        self.until(|| segment.prepare().then_some(()))?;
        for offsets in segment.ranges_beside(&[missing]) {
            let chunk = self.take(source, &offsets)?;
            assert!(InPlaceWrite::begin(segment.clone(), &offsets, 1 << 20)?.is_none());
            InPlaceWrite::begin(segment.clone(), &offsets, chunk.size_bytes())?.unwrap().add(&chunk)?;
        }
        Ok(segment.verify()?)
    }

    fn take(&self, source: &Replica, wanted: &Range<Offset>) -> Result<CheckedChunk, Stop> {
        let read = |offsets: &Range<Offset>| {
            self.log.check_chunk(source.chunk(offsets.start).unwrap(), offsets).map_err(Stop::Mismatch)
        };
        let chunk = read(wanted)?;
        if chunk.may_revive_keys() {
            return Err(Stop::LacksTombstones);
        }
        if !chunk.needs_compaction() {
            return Ok(chunk);
        }

        let mut scan = KeyScan::begin(&self.log, &chunk, wanted.end)?;
        while let Some(rest) = scan.remaining() {
            scan.add(&read(&rest)?)?;
        }
        Ok(scan.compact(&self.log, chunk)?)
    }

    /// The offsets that a `read_committed` consumer gets. It must reach the log's end.
    fn committed(&self) -> Vec<i64> {
        let end = self.log.ends().log_end;
        self.log.learn_high_watermark(end);
        let mut seen = Vec::new();
        let mut from = Offset::ZERO;
        while from < end {
            let next = fetch(&self.log, from, 1 << 20, &mut seen);
            assert!(next > from, "the consumer is stuck at {from}");
            from = next;
        }
        seen.iter().map(|record| record.offset.0).collect()
    }

    fn copy(&self, config: LogConfig) -> Self {
        Self::with(config, |_, log| {
            log.append_as_follower(&contents(&self.log).into(), NOW).unwrap();
        })
    }
}

/// How far no source has these offsets.
fn lacking_end(sources: &[&Replica], offsets: &Range<Offset>) -> Offset {
    sources
        .iter()
        .filter_map(|source| source.chunk(offsets.start).err())
        .map(|it| it.end)
        .fold(offsets.end, Offset::min)
}

fn remove_directory(disk: &Disk, directory: &Path) {
    for entry in disk.read_dir(directory).unwrap() {
        disk.remove_file(&directory.join(entry.name)).unwrap();
    }
    disk.remove_dir(directory).unwrap();
}

#[test]
fn a_lost_directory_is_pieced_together_from_two_damaged_copies() {
    let [lost, one, other] = [1; 3].map(Replica::plain);
    let whole = contents(&one.log);
    remove_directory(&lost.test.disk, &lost.log.directory());
    assert_eq!(lost.readable(), 0);
    one.damage([0, 9, 10, 24]);
    other.damage([1, 13, 23]);

    assert_eq!(lost.repair(&[&one, &other], false), Ok(()));
    assert_eq!(one.repair(&[&other], false), Ok(()));
    for replica in [lost, one] {
        assert_eq!(replica.segment_files().len(), 3);
        let later = batch(25, 1, 8);
        replica.log.append(&checked(&later), &later, LeaderEpoch(2), NOW).unwrap();
        replica.test.run();
        let restarted = Replica::on(replica.test.disk.durable_image());
        assert_eq!(restarted.log.faulty_ranges(), []);
        assert_eq!(restarted.log.ends().log_end, Offset(26));
        assert!(contents(&restarted.log).starts_with(&whole));
    }
}

#[test]
fn a_power_loss_at_any_step_loses_no_intact_batch_and_the_repair_goes_on() {
    let source = Replica::plain(1);
    let damaged = Replica::plain(1);
    damaged.damage([12, 24]);
    damaged.test.close();

    for step in 0.. {
        let replica = Replica::on(damaged.test.disk.fork().kill());
        replica.test.disk.crash_at(replica.test.disk.operations() + step);
        let result = replica.repair(&[&source], false);
        if !replica.test.disk.is_off() {
            assert!(result.is_ok() && step > 20, "{result:?} after {step} steps");
            break;
        }

        for seed in 0..4 {
            let restarted = Replica::on(replica.test.disk.power_loss(&mut SeededRng::new(seed)));
            assert!(restarted.readable() >= 23, "step {step}");
            assert_eq!(restarted.repair(&[&source], false), Ok(()), "step {step}");
            assert_eq!(contents(&restarted.log), contents(&source.log), "step {step}");
        }
    }
}

#[test]
fn a_segment_stays_as_it_is_without_a_fitting_source_or_without_space() {
    let replica = Replica::plain(1);
    replica.damage([4]);
    let files = replica.segment_files();

    assert_eq!(replica.repair(&[], false), Err(Stop::Missing(Offset(4)..Offset(5))));
    assert_eq!(replica.repair(&[&Replica::plain(2)], false), Err(Stop::Mismatch(Mismatch::Epochs)));

    let wanted = Offset(4)..Offset(5);
    let source = Replica::plain(1);
    let behind_gap = LogChunk { offsets: Offset(4)..Offset(10), ..source.chunk(Offset(5)).unwrap() };
    assert_eq!(replica.log.check_chunk(behind_gap, &wanted).unwrap_err(), Mismatch::Gap { end: Offset(5) });
    let intact = source.chunk(Offset(4)).unwrap();
    let mut flipped = intact.batches.to_vec();
    flipped[100] ^= 1;
    let flipped = LogChunk { batches: flipped.into(), ..intact };
    assert_eq!(replica.log.check_chunk(flipped, &wanted).unwrap_err(), Mismatch::Batches);

    replica.test.disk.set_free_bytes(0);
    assert!(matches!(replica.repair(&[&source], false), Err(Stop::Repair(RepairError::Postponed(_)))));
    assert_eq!((replica.segment_files(), replica.readable()), (files, 24));
}

#[test]
fn a_file_that_is_put_back_needs_no_other_copy() {
    let replica = Replica::plain(1);
    let disk = &replica.test.disk;
    let path = &replica.segment_files()[1];
    let saved = disk.visible(path).unwrap();
    replica.damage([11, 18]);

    // The first backup lacks the last three batches.
    for (size_bytes, readable) in [(saved.len() / 10 * 7, 22), (saved.len(), 25)] {
        disk.remove_file(path).unwrap();
        let file = disk.open(path, OpenOptions::CREATE_NEW).unwrap();
        file.write_all_at(&[IoSlice::new(&saved[..size_bytes])], 0).unwrap();
        replica.log.damaged_segments()[0].verify().unwrap();
        assert_eq!(replica.readable(), readable);
    }
    assert_eq!(disk.durable(path), Some(saved));
}

#[test]
fn the_ranges_beside_a_missing_one_are_written_in_place_across_a_power_loss() {
    let source = Replica::plain(1);
    let missing = Offset(14)..Offset(15);
    for loses_file in [false, true] {
        let damaged = Replica::plain(1);
        let files = damaged.segment_files();
        let disk = &damaged.test.disk;
        let faulty = if loses_file { (10..20).collect() } else { vec![11, 13, 14, 15, 19] };
        damaged.damage(faulty.clone());
        damaged.test.close();

        // Simulated rot would end with the next write to its page.
        let bytes = env::disk::read_file(disk, &files[1], 1 << 20).unwrap();
        env::disk::replace_file(disk, &files[1], &bytes).unwrap();
        if loses_file {
            disk.remove_file(&files[1]).unwrap();
            disk.sync_dir(&damaged.log.directory()).unwrap();
        }

        for step in 0.. {
            let replica = Replica::on(damaged.test.disk.fork().kill());
            replica.test.disk.crash_at(replica.test.disk.operations() + step);
            let result = replica.write_beside(missing.clone(), &source);
            if !replica.test.disk.is_off() {
                replica.test.disk.crash_at(u64::MAX);
                assert_eq!((result, replica.faulty(), replica.segment_files()), (Ok(()), vec![14], files));
                break;
            }

            let restarted = Replica::on(replica.test.disk.power_loss(&mut SeededRng::new(step)));
            assert!(restarted.faulty().iter().all(|offset| faulty.contains(offset)), "step {step}");
            assert_eq!(restarted.write_beside(missing.clone(), &source), Ok(()), "step {step}");
            assert_eq!(restarted.faulty(), [14], "step {step}");
        }
    }
}

#[test]
fn a_search_by_time_skips_no_damaged_record() {
    let replica = Replica::plain(1);
    let search = || replica.test.wait(replica.log.offset_for_timestamp(record::Timestamp(0), Offset(25)));
    replica.damage([0]);
    assert!(matches!(search(), Err(ReadError::Faulty { .. })));

    assert_eq!(replica.repair(&[&Replica::plain(1)], false), Ok(()));
    assert_eq!(search().unwrap().unwrap().offset, Offset(0));
}

#[test]
fn the_batches_between_nearby_faults_are_intact() {
    // The bytes are in the length, the magic and the records.
    for byte in [10, 16, 100] {
        for damaged in [&[1, 3][..], &[0, 4, 9], &[2, 3, 5, 6, 8]] {
            let replica = Replica::plain(1);
            let path = &replica.segment_files()[0];
            let batch_bytes = replica.test.disk.visible(path).unwrap().len() as u64 / 10;
            for offset in damaged {
                replica.test.disk.rot(path, *offset as u64 * batch_bytes + byte, 4);
            }
            assert_eq!(replica.faulty(), damaged, "byte {byte}");

            assert_eq!(replica.repair(&[], true), Ok(()));
            assert_eq!(replica.committed().len(), 25 - damaged.len());
        }
    }
}

#[test]
fn batches_in_the_payload_of_damaged_records_are_not_served() {
    let original = contents(&Replica::plain(1).log);
    for shift in 0..3 {
        let replica = Replica::with(LogConfig::default(), |_, log| {
            append(log, plain(None, None), CLIENT).unwrap();
            for inner in Batches::new(&original).skip(shift).take(8) {
                append(log, plain(None, Some(inner.unwrap().bytes())), CLIENT).unwrap();
            }
        });
        let path = &replica.segment_files()[0];
        let bytes = replica.test.disk.visible(path).unwrap();
        let sizes: Vec<u64> = Batches::new(&bytes).map(|batch| batch.unwrap().size_bytes() as u64).collect();
        for offset in 2..6 {
            replica.test.disk.rot(path, sizes[..offset].iter().sum::<u64>() + 16, 4);
        }
        assert_eq!(replica.faulty(), [2, 3, 4, 5], "shifted by {shift}");
    }
}

/// Producers 1 and 2 each have three transactions with one record, of which the second has this outcome.
fn with_transactions(commits: bool) -> Replica {
    Replica::with(LogConfig { segment_bytes: 400, ..uncompacted() }, |_, log| {
        for epoch in 0..3 {
            for id in [1, 2] {
                append(log, transactional(id, epoch, 0, None, Some(b"value")), CLIENT).unwrap();
            }
            for id in [2, 1] {
                append(log, end(id, epoch + 1, commits || epoch != 1), MARKER).unwrap();
            }
        }
    })
}

#[test]
fn a_source_with_other_transactions_is_refused() {
    for commits in [false, true] {
        let replica = with_transactions(commits);
        replica.damage([4, 6]);
        assert_eq!(replica.repair(&[&with_transactions(!commits)], false), Err(Stop::Mismatch(Mismatch::Transactions)));
        assert_eq!(replica.repair(&[&with_transactions(commits)], false), Ok(()));
    }
}

/// Returns a log that starts at offset 2, within a transaction, and a copy that has never seen the offsets below that.
fn trimmed_within_a_transaction(writes_again: bool, commits: bool) -> [Replica; 2] {
    let original = Replica::with(uncompacted(), |test, log| {
        append(log, transactional(1, 0, 0, None, Some(b"first")), CLIENT).unwrap();
        for offset in 1..7 {
            let is_transactional = writes_again && offset == 4;
            let batch = if is_transactional { transactional(1, 0, 1, None, None) } else { plain(None, Some(b"value")) };
            append(log, batch, CLIENT).unwrap();
        }
        append(log, end(1, 1, commits), MARKER).unwrap();
        append(log, plain(None, Some(b"last")), CLIENT).unwrap();
        test.run();

        log.learn_high_watermark(Offset(9));
        test.wait(log.advance_log_start(Offset(2))).unwrap();
    });
    let copy = Replica::with(uncompacted(), |test, log| {
        test.wait(log.reset_to(Offset(2))).unwrap();
        log.append_as_follower(&contents(&original.log).into(), NOW).unwrap();
    });
    [original, copy]
}

#[test]
fn a_copy_that_has_missed_the_start_of_an_aborted_transaction_repairs_the_original_and_is_repaired_by_it() {
    for (writes_again, damaged) in [false, true].into_iter().flat_map(|again| [(again, 0), (again, 1)]) {
        for lost in (2..9).flat_map(|start| (start + 1..=9).map(move |end| start..end)) {
            let replicas = trimmed_within_a_transaction(writes_again, false);
            let (replica, source) = (&replicas[damaged], &replicas[1 - damaged]);
            replica.damage(lost.clone());
            assert_eq!(replica.repair(&[source], false), Ok(()), "{writes_again} {damaged} {lost:?}");
            assert!(contents(&replica.log) == contents(&source.log));
        }
    }
}

#[test]
fn a_transaction_from_below_the_log_start_must_still_have_the_same_outcome() {
    for (commits, damaged) in [false, true].into_iter().flat_map(|commits| [(commits, 0), (commits, 1)]) {
        let replica = &trimmed_within_a_transaction(true, commits)[damaged];
        replica.damage([4]);
        for source in &trimmed_within_a_transaction(true, !commits) {
            assert_eq!(replica.repair(&[source], false), Err(Stop::Mismatch(Mismatch::Transactions)));
        }
    }
}

#[test]
fn whichever_range_is_given_up_each_transaction_keeps_its_outcome_on_every_copy() {
    for lost in (0..12).flat_map(|start| (start + 1..=12).map(move |end| start..end)) {
        let replica = with_transactions(false);
        let follower = replica.copy(LogConfig { segment_bytes: 250, ..uncompacted() });
        replica.damage(lost.clone());
        follower.damage(lost.clone());
        assert_eq!(replica.repair(&[], true), Ok(()), "{lost:?}");
        assert_eq!(follower.repair(&[&replica], false), Ok(()), "{lost:?}");

        let expected: Vec<i64> = [0, 1, 8, 9].into_iter().filter(|offset| !lost.contains(offset)).collect();
        for copy in [replica.copy(uncompacted()), Replica::on(replica.test.disk.durable_image()), follower, replica] {
            assert_eq!(copy.committed(), expected, "{lost:?}");
        }
    }
}

#[test]
fn whichever_range_is_given_up_its_producers_go_on_with_a_new_replica() {
    let legacy = Origin::Marker(TransactionVersion::Legacy);
    for lost in (0..8).flat_map(|start| (start + 1..=8).map(move |end| start..end)) {
        let replica = Replica::with(uncompacted(), |_, log| {
            for sequence in 0..2 {
                append(log, idempotent_batch(0, 7, sequence).to_vec(), CLIENT).unwrap();
                append(log, transactional(8, 3, sequence, None, None), CLIENT).unwrap();
                append(log, transactional(9, 3, sequence, None, None), CLIENT).unwrap();
                append(log, end(8, 3, sequence == 0), legacy).unwrap();
            }
        });
        replica.damage(lost.clone());
        assert_eq!(replica.repair(&[], true), Ok(()), "{lost:?}");

        let copy = replica.copy(uncompacted());
        assert!(append(&copy.log, idempotent_batch(0, 7, 1).to_vec(), CLIENT).unwrap().is_duplicate, "{lost:?}");
        append(&copy.log, idempotent_batch(0, 7, 2).to_vec(), CLIENT).unwrap();
        for id in [8, 9] {
            append(&copy.log, transactional(id, 3, 2, None, None), CLIENT).unwrap();
            append(&copy.log, end(id, 3, id == 8), legacy).unwrap();
        }
        copy.test.run();
        let expected: Vec<i64> = [0, 1, 4, 8, 9].into_iter().filter(|offset| !lost.contains(offset)).collect();
        assert_eq!(copy.committed(), expected, "{lost:?}");
    }
}

#[test]
fn a_range_that_is_given_up_keeps_its_leader_epochs_and_its_bytes_are_set_aside() {
    let replica = Replica::plain(1);
    replica.damage(11..16);
    let disk = &replica.test.disk;
    let damaged = env::disk::read_file(disk, &replica.segment_files()[1], 1 << 20).unwrap();
    assert_eq!(replica.repair(&[], true), Ok(()));
    assert_eq!(replica.copy(uncompacted()).log.epochs(), replica.log.epochs());

    let (kept, _) = disk.files().into_iter().find(|(path, _)| path.ends_with(".11.0.damaged")).unwrap();
    let batch_bytes = damaged.len() / 10;
    assert_eq!(disk.durable_image().visible(kept).unwrap(), damaged[batch_bytes..6 * batch_bytes]);
}

/// A key is written at offset 0, and deleted at offset 31.
fn compacted(passes: i64) -> Replica {
    compacted_with(passes, 4, |round, log| {
        let key = if round < 2 { b"gone" } else { b"kept" };
        append(log, plain(Some(key), (round != 1).then_some(b"value")), CLIENT).unwrap();
    })
}

/// Each round ends with 30 records of other keys. The cleaner runs in the first `passes` rounds.
fn compacted_with(passes: i64, rounds: i64, begin_round: impl Fn(i64, &Log)) -> Replica {
    Replica::with(config(), |test, log| {
        for round in 0..rounds {
            test.process.set_wall_ms(NOW.0 + round * 2 * DELETE_RETENTION_MS);
            begin_round(round, log);
            for index in 0..30 {
                append(log, plain(Some(&[round as u8, index]), Some(&[0; 200])), CLIENT).unwrap();
                test.run();
            }
            if round < passes {
                log.learn_high_watermark(log.ends().durable_end);
            }
            test.run_for(Duration::from_millis(500));
        }
    })
}

#[test]
fn copies_that_are_compacted_differently_bring_no_deleted_key_back() {
    // Two passes remove the value, and four the tombstone too.
    let refused = [(0, 4, 31)];
    let filtered = [(2, 0, 0), (4, 0, 0), (4, 0, 31), (4, 2, 31)];
    let accepted = [(0, 0, 0), (0, 2, 0), (0, 2, 31), (2, 4, 31), (4, 4, 31), (4, 0, 5), (0, 4, 5)];
    for case @ (own_passes, source_passes, offset) in refused.into_iter().chain(filtered).chain(accepted) {
        let replica = compacted(own_passes);
        replica.damage([offset]);
        let result = replica.repair(&[&compacted(source_passes)], false);
        if refused.contains(&case) {
            assert_eq!(result, Err(Stop::LacksTombstones), "{case:?}");
            continue;
        }

        assert_eq!(result, Ok(()), "{case:?}");
        let offsets = replica.committed();
        assert!(own_passes == 0 || !offsets.contains(&0), "{case:?}");
        let has_applied_tombstone = !offsets.contains(&0) && replica.log.removal_horizon().end > Offset(31);
        assert!(offsets.contains(&31) || has_applied_tombstone, "{case:?}");
        assert!((1..31).chain(32..62).all(|offset| offsets.contains(&offset)), "{case:?}");
    }
}

#[test]
fn the_empty_batch_that_compaction_leaves_at_the_start_of_a_leader_epoch_is_not_given_up() {
    let [replica, source] = [(); 2].map(|()| {
        Replica::with(config(), |test, log| {
            for offset in 0..60 {
                let bytes = plain(Some(b"key"), Some(&[0; 200])).into();
                log.append(&checked(&bytes), &bytes, LeaderEpoch(1 + offset / 5), NOW).unwrap();
                test.run();
            }
            log.learn_high_watermark(log.ends().durable_end);
            test.run_for(Duration::from_millis(500));
        })
    });
    let chunk = source.chunk(Offset(5)).unwrap();
    let first = Batches::new(&chunk.batches).next().unwrap().unwrap();
    assert!(first.base_offset() == Offset(5) && first.record_count() == 0 && first.max_timestamp().is_none());
    assert!(!replica.take(&source, &(Offset(5)..Offset(6))).unwrap().is_given_up());

    let given_up = Replica::plain(1);
    given_up.damage([13]);
    assert_eq!(given_up.repair(&[], true), Ok(()));
    assert!(Replica::plain(1).take(&given_up, &(Offset(13)..Offset(14))).unwrap().is_given_up());
}

#[test]
fn a_copy_of_a_compacted_log_is_repaired_from_a_source_that_still_has_earlier_batches() {
    let copy = compacted(2).copy(config());
    assert_eq!(copy.log.epochs().epoch_for(Offset(0)), None);
    copy.damage([0]);
    assert_eq!(copy.faulty()[0], 0);

    assert_eq!(copy.repair(&[&compacted(0)], false), Ok(()));
    assert!(copy.faulty().is_empty() && copy.committed().contains(&1));
}

#[test]
fn a_segment_from_before_its_compaction_is_not_served_in_place_of_the_compacted_one() {
    let older = compacted(0);
    let bytes: Vec<u8> = older.segment_files().iter().flat_map(|path| older.test.disk.visible(path).unwrap()).collect();
    for is_renamed in [false, true] {
        let replica = compacted(4);
        let path = replica.segment_files().remove(0);
        replica.damage([5]);
        if is_renamed {
            env::disk::replace_file(&replica.test.disk, &path, &bytes).unwrap();
        } else {
            let file = replica.test.disk.open(&path, OpenOptions::WRITE).unwrap();
            file.write_all_at(&[IoSlice::new(&bytes)], 0).unwrap();
        }

        // The first attempt waits for the journal.
        let segment = replica.log.damaged_segments().remove(0);
        let mut is_restored = false;
        for _ in 0..2 {
            is_restored |= segment.restore() == Ok(true);
            segment.verify().unwrap();
            replica.test.run_for(Duration::from_millis(10));
        }

        // The segment's own file returns if it is still open, and the older one is set aside.
        let is_set_aside = replica.test.disk.files().iter().any(|(path, _)| path.ends_with(".foreign.damaged"));
        assert_eq!((is_restored, is_set_aside), (is_renamed, is_renamed));
        assert_eq!(replica.log.is_faulty_at(Offset(0)), !is_renamed);

        assert_eq!(replica.repair(&[&compacted(4)], false), Ok(()));
        assert_eq!(replica.committed(), compacted(4).committed());
    }
}

#[test]
fn a_gap_in_a_copy_that_has_diverged_replaces_no_record() {
    // Only the diverged copy has the tombstone, since this log continues in another leader epoch.
    let replica = Replica::with(config(), |_, log| {
        append(log, plain(Some(b"gone"), Some(b"value")), CLIENT).unwrap();
        let later = batch(1, 1, 8);
        log.append(&checked(&later), &later, LeaderEpoch(2), NOW).unwrap();
    });
    replica.damage([0]);
    assert_eq!(replica.repair(&[&compacted(2)], false), Err(Stop::Mismatch(Mismatch::Epochs)));
}

#[test]
fn an_aborted_record_of_a_less_compacted_source_supersedes_nothing() {
    let [replica, source] = [4, 0].map(|passes| {
        compacted_with(passes, 4, |round, log| {
            append(log, transactional(1, round as i16, 0, Some(b"key"), Some(b"value")), CLIENT).unwrap();
            append(log, end(1, round as i16 + 1, round < 2), MARKER).unwrap();
        })
    });
    let before = replica.committed();
    assert!(before.contains(&32) && !before.contains(&0));

    remove_directory(&replica.test.disk, &replica.log.directory());
    replica.log.check_files().unwrap();
    assert_eq!(replica.repair(&[&source], false), Ok(()));
    assert_eq!(replica.committed(), before);
    assert_eq!(replica.copy(config()).committed(), before);
}

#[test]
fn a_source_that_has_removed_a_marker_is_refused_while_the_log_has_its_transaction() {
    let [replica, source] = [2, 9].map(|passes| {
        compacted_with(passes, 9, |round, log| {
            let (bytes, origin) = match round {
                0 => (transactional(1, 0, 0, Some(b"key"), Some(b"old")), CLIENT),
                1 => (end(1, 1, true), MARKER),
                // The producer's last batch would keep the marker.
                2 => {
                    let producer = (ProducerId(1), ProducerEpoch(1));
                    let mut batch = BatchBuilder::default().with_producer(producer.0, producer.1, Sequence(0), false);
                    batch.append(NOW, Some(b"key"), Some(b"new"));
                    (batch.build(), CLIENT)
                }
                _ => return,
            };
            append(log, bytes, origin).unwrap();
        })
    });
    replica.damage([31]);
    let result = replica.repair(&[&source], false);
    assert!(matches!(&result, Err(Stop::Repair(error)) if error.to_string().contains("its marker")), "{result:?}");
}

/// The log `t` has a repaired segment, and has given up the offsets 6 to 8. The log `copy` has placeholders for those.
fn write_repaired_directory(archive: &Path) {
    let replica = with_transactions(false);
    replica.damage([0]);
    assert_eq!(replica.repair(&[&with_transactions(false)], false), Ok(()));
    replica.damage(6..9);

    let copy = replica.test.create("copy");
    while copy.ends().log_end < replica.log.ends().log_end {
        let from = copy.ends().log_end;
        let batches = replica.chunk(from).map_or_else(|_| replica.log.placeholder_at(from).unwrap(), |it| it.batches);
        copy.append_as_follower(&batches, NOW).unwrap();
        replica.test.run();
    }
    assert_eq!(replica.repair(&[], true), Ok(()));
    directory_archive::write(&replica.test.disk, archive);
}

/// The archive must never change. `OTTLA_WRITE_REPAIRED=FILE` writes such an archive with the current build, and tests that.
#[test]
fn a_kept_directory_with_repaired_segments_and_placeholders_is_opened() {
    let written = std::env::var_os("OTTLA_WRITE_REPAIRED").map(PathBuf::from);
    let written = written.inspect(|path| write_repaired_directory(path));
    let archive = written.unwrap_or_else(|| Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/repaired_directory.txt"));

    let replica = Replica::on(directory_archive::read(&archive));
    assert_eq!(replica.repair(&[], false), Ok(()));
    assert_eq!(replica.committed(), [0, 1, 9]);

    let mut copy = Replica::on(directory_archive::read(&archive));
    copy.log = copy.test.log("copy");
    assert_eq!(copy.faulty(), [6, 7, 8]);
    assert_eq!(copy.repair(&[&with_transactions(false)], false), Ok(()));
    assert_eq!(copy.committed(), [0, 1, 8, 9]);
}
