//! Tests that a `read_committed` consumer gets exactly the committed and non-transactional records, across truncations,
//! DeleteRecords and restarts. Also tests transaction verification (KIP-890).

use std::collections::BTreeMap;

use env::sim::SeededRng;
use record::{BatchBuilder, Offset, ProducerEpoch, ProducerId, Sequence};
use storage::batch_validation::Origin;
use storage::producer_state::{ProducerBatch, ProducerError, TransactionVersion};
use storage::{AppendError, AppendedBatch, Log, LogConfig, Settings, VerificationGuard};

use crate::consumer::{CLIENT, MARKER, append, end, fetch, plain, transactional};
use crate::harness::{Harness, NOW, settings};

fn data(id: i64, epoch: i16, sequence: i32, value: u64, value_bytes: usize) -> Vec<u8> {
    let mut bytes = value.to_be_bytes().to_vec();
    bytes.resize(8 + value_bytes, 0);
    transactional(id, epoch, sequence, None, Some(&bytes))
}

/// A producer: its epoch, its next sequence, and the records of its open transaction.
#[derive(Clone, Default)]
struct Producer {
    epoch: i16,
    sequence: i32,
    open: Vec<(Offset, u64)>,
}

/// The expected producers and committed records as of some log end offset.
#[derive(Clone, Default)]
struct History {
    producers: BTreeMap<i64, Producer>,
    committed: BTreeMap<Offset, u64>,
}

/// With `has_holes` the segments are large, and the disk is full for a while after each DeleteRecords.
fn read_at_random(seed: u64, settings: &Settings, has_holes: bool) {
    let mut chance = SeededRng::new(seed);
    let mut test = Harness::new(settings.clone());
    let config = LogConfig { segment_bytes: if has_holes { 60 << 10 } else { 6 << 10 }, ..LogConfig::default() };
    test.create_with("t", config.clone());
    let mut history = vec![(Offset::ZERO, History::default())];
    let mut epochs = BTreeMap::new();
    let mut aborted = 0;
    for value in 0..250_u64 {
        let log = test.log("t");
        let (_, mut now) = history.last().unwrap().clone();
        let id = 1 + chance.index(4) as i64;
        match chance.index(40) {
            0 => {
                test.run_for(std::time::Duration::from_secs(2));
                let disk = if chance.happens(0.5) { test.disk.kill() } else { test.disk.power_loss(&mut chance) };
                test.process.end();
                test = Harness::on(disk, settings.clone()).unwrap();
                test.log("t").configure(config.clone());
                continue;
            }
            1 => {
                let back = chance.index(history.len().min(40));
                let (to, _) = history[history.len() - 1 - back];
                if to < log.high_watermark_learned() || to < log.ends().log_start {
                    continue;
                }
                assert_eq!(test.wait(log.truncate_to(to)), Ok(to), "seed {seed}");
                history.truncate(history.len() - back);
                // The coordinator resends the transaction markers that the truncation removed.
                now = history.last().unwrap().1.clone();
                for (&id, &epoch) in &epochs {
                    if now.producers.get(&id).is_none_or(|producer| producer.epoch < epoch) {
                        append(&log, end(id, epoch, false), MARKER).unwrap();
                        now.producers.insert(id, Producer { epoch, ..Producer::default() });
                    }
                }
            }
            2 => {
                let to = log.ends().log_start.0 + chance.in_range(0..20) as i64;
                let to = if has_holes { to.max(log.ends().log_end.0 - 25) } else { to };
                log.learn_high_watermark(Offset(to));
                if to <= log.ends().log_end.0 {
                    test.wait(log.advance_log_start(Offset(to))).unwrap();
                }
                if has_holes {
                    test.run_for(std::time::Duration::from_secs(20));
                    test.disk.set_free_bytes(0);
                    test.run_for(std::time::Duration::from_secs(20));
                    test.disk.set_free_bytes(1 << 30);
                }
                continue;
            }
            3..=6 => {
                let offset = append(&log, plain(None, Some(&value.to_be_bytes())), CLIENT).unwrap().base_offset;
                now.committed.insert(offset, value);
            }
            7..=16 => {
                let producer = now.producers.entry(id).or_default();
                let committed = chance.happens(0.4);
                producer.epoch += 1;
                producer.sequence = 0;
                epochs.insert(id, producer.epoch);
                append(&log, end(id, producer.epoch, committed), MARKER).unwrap();
                let records = std::mem::take(&mut producer.open);
                aborted += usize::from(!committed && !records.is_empty());
                if committed {
                    now.committed.extend(records);
                }
            }
            _ => {
                let producer = now.producers.entry(id).or_default();
                let bytes = data(id, producer.epoch, producer.sequence, value, chance.index(600));
                let appended = append(&log, bytes, CLIENT).unwrap();
                producer.sequence += 1;
                producer.open.push((appended.base_offset, value));
            }
        }
        history.push((log.ends().log_end, now));
        test.run();
        if chance.happens(0.3) {
            check(&log, &history.last().unwrap().1, &mut chance, seed);
        }
    }
    assert!(aborted > 10, "seed {seed}: only {aborted} transactions were aborted");
    test.process.end();
}

fn check(log: &Log, history: &History, chance: &mut SeededRng, seed: u64) {
    let start = log.ends().log_start;
    let from = start + chance.in_range(0..(log.ends().log_end.0 - start.0 + 1) as u64) as i64;
    let stable = log.first_unstable_offset().unwrap_or(log.ends().log_end);
    let (mut seen, mut at) = (Vec::new(), from);
    while at < stable {
        let next = fetch(log, at, 200 + chance.index(8000), &mut seen);
        assert!(next > at, "seed {seed}: nothing at {at}, below {stable}");
        at = next;
    }
    let expected: Vec<_> =
        history.committed.range(from..stable.max(from)).map(|(offset, value)| (*offset, *value)).collect();
    let number = |value: Option<Vec<u8>>| u64::from_be_bytes(value.unwrap()[..8].try_into().unwrap());
    let seen = seen.into_iter().map(|record| (record.offset, number(record.value)));
    let seen: Vec<_> = seen.filter(|(offset, _)| *offset >= from).collect();
    assert_eq!(seen, expected, "seed {seed}, from {from} to {stable}");
}

#[test]
fn readers_of_committed_data_get_all_of_it_and_nothing_else() {
    for seed in 0..60 {
        read_at_random(seed, &settings(), false);
        read_at_random(seed, &settings(), true);
    }
}

fn batch_of(id: i64, epoch: i16, sequence: i32) -> ProducerBatch {
    let sequence = Sequence(sequence);
    ProducerBatch {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
        first_sequence: sequence,
        last_sequence: sequence,
        transactional: true,
    }
}

fn verified(guard: Option<VerificationGuard>) -> Origin {
    Origin::Verified { produce_version: Some(12), guard: guard.unwrap_or(VerificationGuard::NONE) }
}

#[test]
fn a_transaction_begins_only_with_the_guard_that_still_holds() {
    let test = Harness::new(settings());
    let log = test.create("t");
    let refused = |appended: Result<AppendedBatch, AppendError>| match appended {
        Err(AppendError::Producer(error)) => error,
        other => panic!("{other:?}"),
    };
    let not_in_transaction = |offset| ProducerError::NotInTransaction { id: ProducerId(1), offset: Offset(offset) };
    assert_eq!(refused(append(&log, data(1, 0, 0, 1, 0), verified(None))), not_in_transaction(0));
    let first = log.begin_verification(&batch_of(1, 0, 0), true).unwrap();
    assert!(first.is_some());
    append(&log, data(1, 0, 0, 1, 0), verified(first)).unwrap();
    // Once the transaction is open, no verification is needed, and a retry of its first batch is a duplicate.
    assert_eq!(log.begin_verification(&batch_of(1, 0, 1), true).unwrap(), None);
    append(&log, data(1, 0, 1, 2, 0), verified(None)).unwrap();
    assert!(append(&log, data(1, 0, 0, 1, 0), verified(None)).unwrap().is_duplicate);

    // A marker arrives before the coordinator's response, which makes that verification stale.
    append(&log, end(1, 1, false), MARKER).unwrap();
    let late = log.begin_verification(&batch_of(1, 1, 0), true).unwrap();
    append(&log, end(1, 2, false), MARKER).unwrap();
    let stale = refused(append(&log, data(1, 1, 0, 3, 0), verified(late)));
    assert!(matches!(stale, ProducerError::Epoch { .. }), "{stale:?}");
    assert_eq!(refused(append(&log, data(1, 2, 0, 3, 0), verified(late))), not_in_transaction(4));

    // A marker with the epoch being verified ends the previous transaction, so the guard stays valid.
    let next = log.begin_verification(&batch_of(1, 3, 0), true).unwrap();
    append(&log, end(1, 3, true), MARKER).unwrap();
    append(&log, data(1, 3, 0, 4, 0), verified(next)).unwrap();
}

#[test]
fn the_first_batch_of_a_transaction_is_the_one_with_the_lowest_sequence() {
    let test = Harness::new(settings());
    let log = test.create("t");
    let guard = log.begin_verification(&batch_of(1, 0, 0), true).unwrap();
    assert_eq!(log.begin_verification(&batch_of(1, 0, 1), true).unwrap(), guard);
    let early = append(&log, data(1, 0, 1, 2, 0), verified(guard));
    assert!(matches!(early, Err(AppendError::Producer(ProducerError::WithoutState { .. }))), "{early:?}");
    append(&log, data(1, 0, 0, 1, 0), verified(guard)).unwrap();
    append(&log, data(1, 0, 1, 2, 0), verified(guard)).unwrap();
}

/// Transactional offset commits have no sequence numbers, so those of two transactions look like duplicates.
#[test]
fn offsets_are_verified_in_each_transaction_of_an_epoch() {
    let test = Harness::new(settings());
    let log = test.create("t");
    for transaction in 0..2 {
        let guard = log.begin_verification(&batch_of(1, 0, -1), false).unwrap();
        assert!(guard.is_some(), "transaction {transaction}");
        let origin = Origin::Verified { produce_version: None, guard: guard.unwrap() };
        append(&log, data(1, 0, -1, transaction, 0), origin).unwrap();
        append(&log, end(1, 0, true), Origin::Marker(TransactionVersion::Legacy)).unwrap();
    }
}

/// The producer may not know that its transaction has ended, so the coordinator must be asked again.
#[test]
fn a_repetition_after_the_end_of_its_transaction_is_verified_like_any_other_batch() {
    let test = Harness::new(settings());
    let log = test.create("t");
    let guard = log.begin_verification(&batch_of(1, 0, 0), false).unwrap();
    append(&log, data(1, 0, 0, 1, 0), verified(guard)).unwrap();
    append(&log, end(1, 0, true), Origin::Marker(TransactionVersion::Legacy)).unwrap();
    assert!(log.begin_verification(&batch_of(1, 0, 0), false).unwrap().is_some());
}

/// The batch under verification will be retried, and its sequence number must still be accepted then.
#[test]
fn a_batch_outside_of_transactions_does_not_overtake_one_that_is_being_verified() {
    let test = Harness::new(settings());
    let log = test.create("t");
    log.begin_verification(&batch_of(1, 0, 0), false).unwrap();
    let mut later = BatchBuilder::default().with_producer(ProducerId(1), ProducerEpoch(0), Sequence(1), false);
    later.append(NOW, None, Some(b"later"));
    let refused = append(&log, later.build(), CLIENT);
    assert!(matches!(refused, Err(AppendError::Producer(ProducerError::Unverified { .. }))), "{refused:?}");
}
