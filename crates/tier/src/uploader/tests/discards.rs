//! Tests of the delete delay, and of the objects that nothing explains.
use std::time::Duration;

use record::{Batches, LeaderEpoch, Offset};

use super::fixture::{Cluster, KEY, MemoryLog, run};
use super::{rules, tiny_objects};
use crate::format::{DiscardCause, Head, PartitionKey, Purpose};
use crate::{Agreement, JoinedLog, RestorePlan, Source, TierSettings, Uploader};

async fn segments_after(cluster: &Cluster, uploader: &mut Uploader, hours: u64) -> usize {
    for _ in 0..hours {
        cluster.sleep(3600).await;
        uploader.writer.delete_garbage().await.unwrap();
    }
    cluster.store.keys().iter().filter(|key| key.ends_with(".seg")).count()
}

#[test]
fn a_new_delete_delay_applies_to_what_waits_already_and_a_lower_one_can_be_taken_back() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader_with(1, tiny_objects()));
        let set_hours =
            |hours| tier.configure(TierSettings { delete_delay: Duration::from_hours(hours), ..tiny_objects() });
        uploader.writer.retention = Some(rules(-1, -1));
        uploader.upload(&log, log.append(3, b"a", 1)).await.unwrap();
        let discard = uploader.retain(&log, &rules(5, -1), 0).await.unwrap().discards[0].clone();
        assert_eq!((discard.cause, discard.retention), (DiscardCause::LoweredRetention, Some(rules(-1, -1))));

        set_hours(0);
        cluster.sleep(500).await;
        uploader.writer.delete_garbage().await.unwrap();
        set_hours(72);
        assert_eq!(segments_after(&cluster, &mut uploader, 48).await, 3);

        set_hours(24);
        assert_eq!(segments_after(&cluster, &mut uploader, 2).await, 0);
    });
}

#[test]
fn beside_older_brokers_the_head_keeps_version_1_and_objects_still_wait_for_the_delay() {
    run(1, |cluster| async move {
        let settings = TierSettings { writes_version_2: false, ..tiny_objects() };
        let (log, (_, mut uploader)) = (MemoryLog::default(), cluster.leader_with(1, settings));
        uploader.upload(&log, log.append(3, b"a", 1)).await.unwrap();
        assert_eq!(uploader.retain(&log, &rules(5, -1), 0).await.unwrap().log_start, Offset(6));
        assert!(cluster.store.object(&KEY.head()).unwrap().starts_with(b"OTHD\0\x01"));

        assert_eq!(segments_after(&cluster, &mut uploader, 24).await, 3);
        assert_eq!(segments_after(&cluster, &mut uploader, 1).await, 0);
    });
}

#[test]
fn the_objects_of_a_lost_head_are_reported_and_never_swept() {
    run(1, |cluster| async move {
        let (log, other) = (MemoryLog::default(), MemoryLog::default());
        cluster.leader_with(1, tiny_objects()).1.upload(&log, log.append(3, b"a", 1)).await.unwrap();
        cluster.store.lose(&KEY.head());

        // The old objects lie below, within and beyond the new log.
        let (_, mut uploader) = cluster.leader(2);
        other.advance_start(other.append(1, b"b", 1));
        uploader.upload(&other, other.append(1, b"b", 1)).await.unwrap();
        assert_eq!(uploader.sweep(&other).await.unwrap().unexplained.len(), 3);
        assert_eq!(segments_after(&cluster, &mut uploader, 50).await, 4);
    });
}

async fn upload_all(uploader: &mut Uploader, source: &dyn Source) {
    let end = source.facts().unwrap().end;
    while uploader.upload(source, end).await.unwrap().tiered_end < end {}
}

async fn restore(uploader: &mut Uploader, log: &MemoryLog) -> Offset {
    uploader.writer.is_restoring = true;
    uploader.upload(log, log.end()).await.unwrap();
    let start = uploader.restore(log, 0).await.unwrap().log_start;
    log.0.lock().facts.start = start;
    uploader.writer.is_restoring = false;
    start
}

async fn all_batches(source: &dyn Source) -> Vec<u8> {
    let (log, mut all) = (source.facts().unwrap(), Vec::new());
    let mut next = log.start;
    while next < log.end {
        let bytes = source.read(next..log.end, 1000).await.unwrap();
        next = Batches::new(&bytes).last().unwrap().unwrap().next_offset();
        all.extend(bytes);
    }
    all
}

/// Trims end inside batches, objects and pages, and tiering begins again with other objects for the same records.
#[test]
fn any_series_of_trims_and_switch_offs_is_undone_and_leaks_nothing() {
    for seed in 0..40 {
        run(seed, |cluster| async move {
            let settings = TierSettings { buffer_bytes_max: [200, 700][seed as usize % 2], ..TierSettings::default() };
            let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader_with(1, settings));
            let random = |bound: i64| (cluster.env.rng.next_u64() % bound as u64) as i64;
            for _ in 0..8 {
                log.append_in_transaction(1);
                log.append(random(if seed < 4 { 400 } else { 9 }) as usize, b"a", 1);
                log.end_transaction(1, random(2) == 0);
                upload_all(&mut uploader, &log).await;

                let start = log.facts().unwrap().local_start;
                log.advance_start((start + random(log.end() - start + 5)).min(log.end()));
                match random(4) {
                    0 => drop(uploader.writer.empty(DiscardCause::SwitchOff).await.unwrap()),
                    1 => assert_eq!(restore(&mut uploader, &log).await, Offset(0), "seed {seed}"),
                    _ => {}
                }
            }

            assert_eq!(restore(&mut uploader, &log).await, Offset(0), "seed {seed}");
            upload_all(&mut uploader, &log).await;
            assert_eq!(tier.state_at_tiered_end(KEY, &cluster.head()).await.unwrap().end, log.end());
            cluster.check_nothing_leaks(&mut uploader, &log).await;
        });
    }
}

#[test]
fn offsets_that_were_never_uploaded_get_the_marker_of_an_aborted_transaction_in_place_and_in_a_copy() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        log.append_in_transaction(1);
        log.append(1, b"lost", 1);
        log.end_transaction(1, false);
        uploader.upload(&log, Offset(2)).await.unwrap();
        log.advance_start(log.append(1, b"kept", 1) - 1);

        let stored = RestorePlan::before_log(&tier, KEY, &cluster.head(), 0, Offset(6)).records();
        assert_eq!(stored.gaps(Offset(6)).pop(), Some(Offset(2)..Offset(6)));
        let joined = JoinedLog::new(Purpose::Tiered, stored, &log, Offset(6)..Offset(7));
        let copy = PartitionKey { index: 1, ..KEY };
        upload_all(&mut Uploader::new(tier.clone(), copy, "copy", LeaderEpoch(1)), &joined).await;
        restore(&mut uploader, &log).await;

        for key in [KEY, copy] {
            let head = tier.heads.load(key).await.unwrap().unwrap();
            let stored = RestorePlan::before_log(&tier, key, &head, 0, Offset(0)).records();
            let bytes = all_batches(&stored).await;
            let batches =
                Batches::new(&bytes).flatten().map(|it| (it.base_offset().0, it.record_count(), it.is_control()));
            assert_eq!(Vec::from_iter(batches), [(0, 2, false), (2, 0, false), (4, 1, true), (5, 2, false)]);
            assert_eq!(stored.aborted(Offset(0)..Offset(7)), log.aborted(Offset(0)..Offset(7)));
        }
    });
}

/// The gap has only the marker of producer 2. Producer 1 ends after the gap, and producer 3 after the copy.
#[test]
fn a_copy_commits_the_whole_transactions_whose_markers_it_lacks() {
    for (purpose, local_offsets, expected) in [
        (Purpose::Backup, 5..8, &[(3, 8)][..]),
        (Purpose::Tiered, 5..8, &[(2, 4), (3, 8)]),
        (Purpose::Backup, 4..4, &[(1, 4), (2, 4)]),
    ] {
        run(1, move |cluster| async move {
            let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
            log.0.lock().facts.purpose = purpose;
            [1, 2].into_iter().for_each(|producer| log.append_in_transaction(producer));
            [2, 1].into_iter().for_each(|producer| log.end_transaction(producer, true));
            log.append_in_transaction(3);
            log.end_transaction(3, true);
            uploader.upload(&log, Offset(4)).await.unwrap();
            log.advance_start(Offset(5));

            let stored = RestorePlan::before_log(&tier, KEY, &cluster.head(), 0, Offset(5)).records();
            let joined = JoinedLog::new(purpose, stored, &log, Offset(local_offsets.start)..Offset(local_offsets.end));
            let copy = PartitionKey { index: 1, ..KEY };
            upload_all(&mut Uploader::new(tier.clone(), copy, "copy", LeaderEpoch(1)), &joined).await;

            let head = tier.heads.load(copy).await.unwrap().unwrap();
            let open = tier.open_at_tiered_end(copy, &head).await.unwrap();
            assert_eq!(Vec::from_iter(open.iter().map(|(id, it)| (id.0, it.records_end.unwrap().0))), expected);
        });
    }
}

#[test]
fn records_of_another_history_return_only_by_themselves() {
    for is_conflict in [false, true] {
        run(1, move |cluster| async move {
            let (log, other, (tier, mut uploader)) = (MemoryLog::default(), MemoryLog::default(), cluster.leader(1));
            uploader.upload(&log, log.append(3, b"old", 1)).await.unwrap();
            other.append(5, b"new", 1);
            other.advance_start(Offset(2));
            if is_conflict {
                uploader.keep_log(&other).await
            } else {
                uploader.writer.empty(DiscardCause::SwitchOff).await
            }
            .unwrap();

            uploader.writer.is_restoring = true;
            assert_eq!(uploader.restore(&other, 0).await.is_ok(), is_conflict);
            assert!(cluster.head().entries.is_empty());
            let alone = RestorePlan::of_discards_alone(&tier, KEY, &cluster.head(), 0).await.unwrap().records();
            assert_eq!(all_batches(&alone).await, all_batches(&log).await);
        });
    }
}

#[test]
fn keys_may_return_if_the_log_has_removed_tombstones_from_after_its_last_backup() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        log.0.lock().facts.purpose = Purpose::Backup;
        uploader.upload(&log, log.append(3, b"a", 1)).await.unwrap();
        let head = uploader.writer.empty(DiscardCause::SwitchOff).await.unwrap();
        log.append(2, b"a", 1);

        for (start, horizon, may_return) in [(4, 6, false), (4, 7, true), (8, 0, true)] {
            log.advance_start(Offset(start));
            log.0.lock().facts.removal_horizon = Offset(horizon);
            let plan = RestorePlan::before_log(&tier, KEY, &head, 0, Offset(start));
            assert_eq!(plan.may_revive_keys(&log.facts().unwrap()), may_return, "{start} {horizon}");
        }
    });
}

#[test]
fn an_older_history_does_not_return_in_the_place_of_trimmed_records() {
    run(1, |cluster| async move {
        let (log, other, (tier, mut uploader)) = (MemoryLog::default(), MemoryLog::default(), cluster.leader(1));
        uploader.upload(&log, log.append(3, b"old", 1)).await.unwrap();
        let since_ms = uploader.writer.empty(DiscardCause::SwitchOff).await.unwrap().discards[0].last_ms + 1;
        cluster.sleep(5).await;
        other.advance_start(uploader.upload(&other, other.append(5, b"new", 1)).await.unwrap().tiered_end);
        uploader.upload(&other, other.end()).await.unwrap();
        let alone = RestorePlan::of_discards_alone(&tier, KEY, &cluster.head(), 0).await.unwrap().records();
        assert_eq!(all_batches(&alone).await, all_batches(&log).await);
        assert_eq!(tier.is_discarded_again(KEY, &cluster.head(), 0).await, Ok(false));

        uploader.writer.is_restoring = true;
        assert!(uploader.restore(&other, 0).await.is_err());
        assert_eq!(uploader.restore(&other, since_ms).await.unwrap().log_start, Offset(0));
        cluster.check(&other);
    });
}

#[test]
fn a_divergence_that_compaction_and_a_trim_have_hidden_is_not_taken_for_agreement() {
    for purpose in [Purpose::Tiered, Purpose::Backup] {
        run(1, move |cluster| async move {
            let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
            log.0.lock().facts.purpose = purpose;
            log.append(2, b"common", 1);
            let elected = log.fork();
            uploader.upload(&log, log.append(1, b"replaced", 1)).await.unwrap();
            uploader.writer.empty(DiscardCause::SwitchOff).await.unwrap();

            // Compaction removes the batch that the next leader has written at the offsets 4 and 5.
            elected.0.lock().facts.epochs.assign(LeaderEpoch(2), Offset(4));
            elected.append(3, b"new", 1);
            elected.0.lock().batches.remove(2);
            elected.0.lock().facts.compacted_end = Offset(6);
            upload_all(&mut cluster.leader(2).1, &elected).await;
            elected.advance_start(Offset(8));
            elected.0.lock().facts.epochs.truncate_from_start(Offset(8));

            let plan = RestorePlan::before_log(&tier, KEY, &cluster.head(), 0, Offset(8));
            assert_eq!(plan.check_history(&elected).await, Ok(Agreement::Unknown), "{purpose:?}");
        });
    }
}

#[test]
fn the_discarded_records_alone_end_at_a_divergence_that_follows_a_trim_to_the_tiered_end() {
    run(1, |cluster| async move {
        let (log, other, (tier, mut uploader)) = (MemoryLog::default(), MemoryLog::default(), cluster.leader(1));
        uploader.upload(&log, log.append(3, b"old", 1)).await.unwrap();
        let mut head = cluster.head();
        head.discard_below(Offset(6), DiscardCause::Trim, 1);
        head.mark_discontinuity();

        uploader.writer.empty(DiscardCause::SwitchOff).await.unwrap();
        let mut later = Head::clone(&uploader.upload(&other, other.append(5, b"new", 1)).await.unwrap());
        later.discards = head.discards;
        later.discard_below(Offset(10), DiscardCause::Trim, 2);

        let alone = RestorePlan::of_discards_alone(&tier, KEY, &later, 0).await.unwrap().records();
        assert_eq!(all_batches(&alone).await, all_batches(&log).await);
    });
}

#[test]
fn a_purge_counts_an_upload_that_no_head_has_named_and_deletes_it_when_asked() {
    run(1, |cluster| async move {
        let (log, (_, mut uploader)) = (MemoryLog::default(), cluster.leader(2));
        cluster.leader(1).1.upload(&log, log.append(3, b"a", 1)).await.unwrap();
        cluster.store.lose(&KEY.head());
        log.advance_start(log.end());

        assert_eq!((uploader.purge(&log, false).await, cluster.store.keys().len()), (Ok(1), 2));
        assert_eq!((uploader.purge(&log, true).await, cluster.store.keys().len()), (Ok(0), 1));
    });
}

#[test]
fn keys_may_return_if_a_trim_has_taken_the_whole_backup_and_tombstones_went_before_the_next_upload() {
    for (horizon, is_trim_written) in [(6, true), (8, true), (8, false)] {
        run(1, move |cluster| async move {
            let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
            let may_return = || {
                RestorePlan::before_log(&tier, KEY, &cluster.head(), 0, Offset(6))
                    .may_revive_keys(&log.facts().unwrap())
            };
            log.0.lock().facts.purpose = Purpose::Backup;
            log.advance_start(uploader.upload(&log, log.append(3, b"a", 1)).await.unwrap().tiered_end);
            if is_trim_written {
                uploader.upload(&log, log.end()).await.unwrap();
            }

            log.append(2, b"a", 1);
            log.0.lock().facts.removal_horizon = Offset(horizon);
            assert_eq!(may_return(), horizon > 6);
            upload_all(&mut uploader, &log).await;
            assert_eq!(may_return(), horizon > 6);
        });
    }
}

#[test]
fn a_restore_waits_for_the_upload_of_a_batch_that_the_trim_has_split() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        uploader.upload(&log, log.append(1, b"a", 1)).await.unwrap();
        log.advance_start(log.append(1, b"a", 1) - 1);
        uploader.writer.is_restoring = true;
        assert!(uploader.restore(&log, 0).await.is_err());

        restore(&mut uploader, &log).await;
        let stored = RestorePlan::before_log(&tier, KEY, &cluster.head(), 0, Offset(0)).records();
        assert_eq!(all_batches(&stored).await, log.bytes(Offset(0)..log.end(), usize::MAX));
    });
}

#[test]
fn a_tiered_log_returns_around_any_discarded_object_that_is_lost() {
    for (lost, start) in [(0, 2), (1, 0), (2, 0)] {
        run(1, move |cluster| async move {
            let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader_with(1, tiny_objects()));
            let head = uploader.upload(&log, log.append(3, b"a", 1)).await.unwrap();
            uploader.writer.empty(DiscardCause::SwitchOff).await.unwrap();
            log.advance_start(log.end());
            cluster.store.lose(&KEY.object(&head.entries[lost].id));

            assert_eq!(restore(&mut uploader, &log).await, Offset(start));
            let stored = RestorePlan::before_log(&tier, KEY, &cluster.head(), 0, Offset(start)).records();
            let batches = all_batches(&stored).await;
            assert_eq!(Batches::new(&batches).flatten().filter(|batch| batch.record_count() > 0).count(), 2);
        });
    }
}

#[test]
fn only_the_leader_that_has_uploaded_the_records_before_a_gap_vouches_for_those_after_it() {
    for (epoch, is_damaged, may_join) in
        [(0, false, true), (1, false, false), (2, false, false), (3, false, true), (2, true, true)]
    {
        run(1, move |cluster| async move {
            let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(2));
            let first = uploader.upload(&log, log.append(1, b"a", 1)).await.unwrap().entries[0];
            log.advance_start(log.append(1, b"never uploaded", 1));
            let head = uploader.upload(&log, log.end()).await.unwrap();
            log.0.lock().facts.epochs.assign(record::LeaderEpoch(epoch), Offset(4));

            let mut bytes = cluster.store.object(&KEY.object(&first.id)).unwrap().to_vec();
            bytes[30] ^= u8::from(is_damaged);
            cluster.store.damage(&KEY.object(&first.id), bytes.into());

            let plan = RestorePlan::before_log(&tier, KEY, &head, 0, Offset(4));
            assert_eq!(plan.may_join_histories(&log.facts().unwrap()).await, Ok(may_join), "{epoch}");
        });
    }
}

#[test]
fn an_undone_switch_off_does_not_end_the_discarded_records_of_the_same_history() {
    for purpose in [Purpose::Tiered, Purpose::Backup] {
        run(1, move |cluster| async move {
            let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
            log.0.lock().facts.purpose = purpose;
            for _ in 0..3 {
                uploader.upload(&log, log.append(2, b"a", 1)).await.unwrap();
                uploader.writer.empty(DiscardCause::SwitchOff).await.unwrap();
            }

            let alone = RestorePlan::of_discards_alone(&tier, KEY, &cluster.head(), 0).await.unwrap().records();
            assert_eq!(all_batches(&alone).await, all_batches(&log).await);
        });
    }
}

#[test]
fn the_log_keeps_its_remote_records_in_a_conflict_although_its_local_start_is_inside_a_batch() {
    run(1, |cluster| async move {
        let (loser, (_, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        loser.append(3, b"common", 1);
        let log = loser.fork();
        uploader.upload(&loser, loser.append(1, b"loses", 1)).await.unwrap();
        log.append(1, b"stays", 1);
        log.0.lock().facts.local_start = Offset(3);

        let head = uploader.keep_log(&log).await.unwrap();
        assert_eq!((head.log_start, head.tiered_end), (Offset(0), Offset(4)));
        uploader.upload(&log, log.end()).await.unwrap();
        cluster.check(&log);
    });
}

#[test]
fn a_backup_in_conflict_can_be_replaced_by_one_write_of_the_head() {
    run(1, |cluster| async move {
        let (loser, (_, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        loser.0.lock().facts.purpose = Purpose::Backup;
        loser.append(3, b"common", 1);
        let log = loser.fork();
        uploader.upload(&loser, loser.append(1, b"loses", 1)).await.unwrap();
        log.0.lock().facts.epochs.assign(LeaderEpoch(2), Offset(6));
        let (end, (_, mut uploader)) = (log.append(2, b"stays", 1), cluster.leader(2));
        assert!(matches!(uploader.upload(&log, end).await, Err(crate::TierError::Conflict(_))));

        let head_writes = || cluster.store.changes().iter().filter(|change| change.key == KEY.head()).count();
        let before = head_writes();
        uploader.replaces_conflicting_backup = true;
        let head = uploader.upload(&log, end).await.unwrap();
        assert_eq!((head.tiered_end, head_writes()), (end, before + 1));
        assert_eq!((head.discards[0].cause, head.discards[0].offsets.end), (DiscardCause::Conflict, loser.end()));
        cluster.check(&log);
    });
}

#[test]
fn records_that_are_given_up_below_an_undone_trim_keep_the_leader_epoch_before_them() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        for _ in 0..3 {
            uploader.upload(&log, log.append(1, b"a", 1)).await.unwrap();
        }
        log.0.lock().facts.local_start = Offset(4);
        log.0.lock().facts.epochs.truncate_from_start(Offset(4));
        cluster.store.lose(&KEY.object(&cluster.head().entries[1].id));

        assert!(uploader.give_up(&log, &(Offset(2)..Offset(4))).await.unwrap());
        assert_eq!(tier.stored_batch(KEY, &cluster.head(), Offset(2)).await.unwrap().unwrap().epoch.0, 1);
    });
}

#[test]
fn a_log_that_was_compacted_while_its_tiering_was_off_gets_its_records_back() {
    run(1, |cluster| async move {
        let (log, (_, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        uploader.upload(&log, log.append(3, b"a", 1)).await.unwrap();
        uploader.writer.empty(DiscardCause::SwitchOff).await.unwrap();
        log.advance_start(Offset(2));
        log.append(1, b"a", 1);
        log.0.lock().batches.retain(|(end, _)| end.0 != 6);
        log.0.lock().facts.compacted_end = Offset(6);

        upload_all(&mut uploader, &log).await;
        log.0.lock().facts.local_start = Offset(8);
        assert_eq!(restore(&mut uploader, &log).await, Offset(0));
    });
}

#[test]
fn a_trim_exactly_to_the_tiered_end_may_hide_a_divergence_unless_the_leader_has_compared_its_log() {
    for is_unchecked in [false, true] {
        run(1, move |cluster| async move {
            let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(2));
            cluster.leader(1).1.upload(&log, log.append(2, b"a", 1)).await.unwrap();
            log.advance_start(log.end());
            log.0.lock().facts.epochs.assign(LeaderEpoch(2), Offset(4));
            uploader.writer.known_starts.is_unchecked = is_unchecked;
            uploader.upload(&log, log.end()).await.unwrap();

            let plan = RestorePlan::before_log(&tier, KEY, &cluster.head(), 0, Offset(4));
            assert_eq!(plan.may_join_histories(&log.facts().unwrap()).await, Ok(is_unchecked));
        });
    }
}
