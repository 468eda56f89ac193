//! Tests of a log that mirrors another cluster's partition: the batches that it takes, its recovery point, and what it
//! remembers of the source's producers after a promotion.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use record::{BatchBuilder, Batches, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use storage::producer_state::ProducerError;
use storage::{AppendError, LinkRules, Log, LogConfig, PromotionRules};

use crate::consumer::{end, transactional};
use crate::harness::{Harness, NOW, batch, checked, contents, idempotent_batch, set_aside, settings};

const SOURCE_EPOCH: i32 = 9;
const LOCAL_EPOCH: LeaderEpoch = LeaderEpoch(2);
const PROMOTION_EPOCH: LeaderEpoch = LeaderEpoch(70_000);
const SHARED_IDS_END: i64 = 100;

fn config(rules: LinkRules) -> LogConfig {
    LogConfig { link: Some(Box::new(rules)), ..LogConfig::default() }
}

fn mirror_rules() -> LinkRules {
    LinkRules { is_mirror: true, waits_for_point: true, limits_stable_offset: true, ..LinkRules::default() }
}

/// Gives a batch the offset and the leader epoch that it has in a log.
fn placed(batch: &[u8], offset: i64, epoch: i32) -> Vec<u8> {
    let mut bytes = batch.to_vec();
    bytes[..8].copy_from_slice(&offset.to_be_bytes());
    bytes[12..16].copy_from_slice(&epoch.to_be_bytes());
    bytes
}

fn at_source(batch: &[u8], offset: i64) -> Vec<u8> {
    placed(batch, offset, SOURCE_EPOCH)
}

fn mirror(log: &Log, batches: &[u8]) -> Result<Offset, AppendError> {
    log.append_mirrored(&Bytes::copy_from_slice(batches), LOCAL_EPOCH, NOW)
}

/// The first offset, the next offset and the record count of each batch.
fn layout(log: &Log) -> Vec<(i64, i64, i32)> {
    let all = contents(log);
    let batches = Batches::new(&all).map(Result::unwrap);
    batches.map(|batch| (batch.base_offset().0, batch.next_offset().0, batch.record_count())).collect()
}

#[test]
fn mirrored_batches_keep_all_their_bytes_but_the_leader_epoch() {
    let test = Harness::new(settings());
    let log = test.create_with("t", config(mirror_rules()));
    let batches = [(batch(0, 3, 20), 0), (idempotent_batch(1, 7, 500), 3)];
    let in_epoch = |epoch| batches.iter().flat_map(|(batch, at)| placed(batch, *at, epoch)).collect::<Vec<u8>>();

    assert_eq!(mirror(&log, &in_epoch(SOURCE_EPOCH)), Ok(Offset(4)));
    assert_eq!(contents(&log), in_epoch(LOCAL_EPOCH.0));
    assert_eq!(log.epoch_at(Offset(3)), Some(LOCAL_EPOCH));
}

#[test]
fn a_mirror_takes_all_whole_batches_of_a_response_or_none() {
    let test = Harness::new(settings());
    let log = test.create_with("t", config(mirror_rules()));
    let at = |offset| at_source(&batch(0, 2, 100), offset);

    let mut damaged = [at(0), at(2)].concat();
    *damaged.last_mut().unwrap() ^= 1;
    assert_eq!(mirror(&log, &damaged), Err(AppendError::CorruptBatch { position: at(0).len() }));
    let far = Offset(1 << 50);
    let beyond_any_gap = [at(0), at(far.0)].concat();
    assert_eq!(mirror(&log, &beyond_any_gap), Err(AppendError::NotContiguous { expected: Offset(2), found: far }));
    assert_eq!(log.ends().log_end, Offset(0));

    assert_eq!(mirror(&log, &[&at(0), &at(2)[..70]].concat()), Ok(Offset(2)));
    assert_eq!(mirror(&log, &at(1)), Err(AppendError::NotContiguous { expected: Offset(2), found: Offset(1) }));
}

#[test]
fn empty_batches_fill_gaps_of_any_width_and_survive_a_crash() {
    const BATCH_SPAN_MAX: i64 = i32::MAX as i64;
    let test = Harness::new(settings());
    let log = test.create_with("t", config(mirror_rules()));
    let far = 6 + BATCH_SPAN_MAX + 10;
    mirror(&log, &[at_source(&batch(0, 1, 20), 5), at_source(&batch(1, 1, 20), far)].concat()).unwrap();
    assert_eq!(log.skip_mirrored(Offset(far + 4), LOCAL_EPOCH, NOW), Ok(Offset(far + 4)));
    assert!(log.skip_mirrored(Offset(far + 4), LOCAL_EPOCH, NOW).is_err());

    let expected =
        [(0, 5, 0), (5, 6, 1), (6, far - 10, 0), (far - 10, far, 0), (far, far + 1, 1), (far + 1, far + 4, 0)];
    assert_eq!(layout(&log), expected);

    test.run_for(Duration::from_secs(2));
    let disk = test.disk.kill();
    test.process.end();
    let test = Harness::on(disk, settings()).unwrap();
    assert_eq!(layout(&test.log("t")), expected);
}

#[test]
fn the_stable_offset_waits_for_the_recovery_point_and_for_open_transactions() {
    let test = Harness::new(settings());
    let log = test.create_with("t", config(mirror_rules()));
    let open = transactional(7, 0, 0, None, Some(b"open"));
    mirror(&log, &[at_source(&batch(0, 4, 20), 0), at_source(&open, 4)].concat()).unwrap();
    assert!(log.awaits_recovery_point());
    assert_eq!(log.held_from(), Some(Offset(0)));

    assert!(log.set_recovery_point(Offset(2)) && !log.set_recovery_point(Offset(2)));
    assert!(!log.awaits_recovery_point());
    assert_eq!((log.stable_limit(), log.held_from()), (Some(Offset(2)), Some(Offset(2))));

    log.set_recovery_point(Offset(6));
    assert_eq!(log.stable_limit(), Some(Offset(4)));
    mirror(&log, &at_source(&end(7, 0, true), 5)).unwrap();
    test.run();
    log.learn_high_watermark(Offset(6));
    assert_eq!(log.stable_limit(), Some(Offset(6)));

    log.configure(LogConfig::default());
    assert_eq!((log.stable_limit(), log.held_from()), (None, None));
}

#[test]
fn a_truncation_sets_committed_records_aside_unless_they_are_a_drills() {
    for (discards_truncated, saved_batches) in [(false, 1), (true, 0)] {
        let test = Harness::new(settings());
        let log = test.create_with("t", config(mirror_rules()));
        mirror(&log, &[at_source(&batch(0, 1, 20), 0), at_source(&batch(1, 1, 20), 1)].concat()).unwrap();
        test.run();
        log.learn_high_watermark(Offset(2));

        log.configure(config(LinkRules { is_truncating: true, discards_truncated, ..mirror_rules() }));
        assert_eq!(test.wait(log.truncate_and_set_aside(Offset(1))), Ok(Offset(1)));
        assert_eq!(set_aside(&test.disk).len(), saved_batches);
    }
}

/// A promoted log, in which the producer's last mirrored batch is at offset 0 and has the sequence number 5.
fn promoted(test: &Harness, producer: i64, forgets_sequences: bool) -> Arc<Log> {
    let log = test.create_with(&format!("t{producer}-{forgets_sequences}"), config(mirror_rules()));
    mirror(&log, &at_source(&idempotent_batch(0, producer, 5), 0)).unwrap();
    assert_eq!(log.promotion_offset(), None);

    let shared_ids_end = ProducerId(SHARED_IDS_END);
    let promotion = Some(PromotionRules { epoch: PROMOTION_EPOCH, shared_ids_end, forgets_sequences });
    log.configure(config(LinkRules { promotion, ..LinkRules::default() }));
    log.assign_epoch(PROMOTION_EPOCH, Offset(1));
    assert_eq!(log.promotion_offset(), Some(Offset(1)));
    log
}

fn produce(log: &Log, bytes: &Bytes) -> Result<Offset, AppendError> {
    log.append(&checked(bytes), bytes, PROMOTION_EPOCH, NOW).map(|appended| appended.base_offset)
}

#[test]
fn only_a_failover_excuses_a_gap_after_mirrored_sequence_numbers() {
    let test = Harness::new(settings());
    let producer = SHARED_IDS_END;
    let is_out_of_order = |result| matches!(result, Err(AppendError::Producer(ProducerError::OutOfOrder { .. })));

    let planned = promoted(&test, producer, false);
    assert!(is_out_of_order(produce(&planned, &idempotent_batch(1, producer, 9))));
    assert_eq!(produce(&planned, &idempotent_batch(1, producer, 6)), Ok(Offset(1)));

    let failed_over = promoted(&test, producer, true);
    assert_eq!(produce(&failed_over, &idempotent_batch(1, producer, 9)), Ok(Offset(1)));
    assert!(is_out_of_order(produce(&failed_over, &idempotent_batch(2, producer, 20))));
}

#[test]
fn the_retry_of_a_mirrored_batch_is_a_duplicate_but_the_batch_of_a_local_producer_with_its_id_is_not() {
    let test = Harness::new(settings());
    let producer = SHARED_IDS_END - 1;
    let log = promoted(&test, producer, true);
    assert_eq!(produce(&log, &idempotent_batch(0, producer, 5)), Ok(Offset(0)));

    let mut local = BatchBuilder::default().with_producer(ProducerId(producer), ProducerEpoch(0), Sequence(5), false);
    local.append(Timestamp(NOW.0 + 1), None, Some(b"local"));
    let local = Bytes::from(local.build());
    assert_eq!(produce(&log, &local), Ok(Offset(1)));
    assert_eq!(produce(&log, &local), Ok(Offset(1)), "its own retry is a duplicate");
}

#[test]
fn a_mirrored_batch_of_a_shared_id_stays_a_duplicate_after_the_batches_that_were_sent_behind_it() {
    let test = Harness::new(settings());
    for is_next_refused in [false, true] {
        let producer = SHARED_IDS_END - 1;
        let log = promoted(&test, producer, is_next_refused);
        let (mirrored, next) = (idempotent_batch(0, producer, 5), idempotent_batch(1, producer, 6));
        if is_next_refused {
            log.note_refused(&checked(&mirrored).producer.unwrap());
        }

        assert_eq!(produce(&log, &next).is_err(), is_next_refused);
        assert_eq!(produce(&log, &mirrored), Ok(Offset(0)));
        assert_eq!(produce(&log, &next), Ok(Offset(1)));
        assert_eq!(log.ends().log_end, Offset(2));
    }
}
