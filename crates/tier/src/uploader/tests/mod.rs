//! Tests of a leader's work on a simulated store.
mod backups;
mod discards;
mod faults;
mod fixture;
mod rebuild;
mod salvage;

use std::time::Duration;

use record::{Offset, ProducerId};
use storage::retention::RetentionRules;

use self::fixture::{KEY, MemoryLog, run};
use crate::format::{DiscardCause, Fit, Purpose};
use crate::simulated_store::Faults;
use crate::{Ownership, Source, TierError, TierSettings};

/// With these settings each batch has an object of its own.
fn tiny_objects() -> TierSettings {
    TierSettings { buffer_bytes_max: 200, ..TierSettings::default() }
}

fn rules(retention_ms: i64, retention_bytes: i64) -> RetentionRules {
    RetentionRules { deletes: true, retention_ms, retention_bytes }
}

#[test]
fn one_partition_uploads_faster_than_one_connection_in_objects_of_16_mib() {
    run(1, |cluster| async move {
        let (latency, bytes_per_second) = (Duration::from_millis(50), Some(50 << 20));
        cluster.store.set_faults(Faults { latency, bytes_per_second, ..Faults::default() });
        let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        log.append(500, &vec![1; 256 << 10], 1);
        let (end, began) = (log.append(1, &vec![2; 17 << 20], 1), cluster.env.clock.now());
        let head = uploader.upload(&log, end).await.unwrap();
        let seconds = cluster.env.clock.now().since(began).as_secs_f64();
        assert!(142.0 / seconds > 90.0, "142 MiB took {seconds} s");
        let (large, others) = head.entries.split_last().unwrap();
        assert_eq!((large.start(), large.end, others.len()), (end - 2, end, 8));
        assert!(others.iter().all(|entry| entry.size_bytes <= 16 << 20 && entry.state_bytes == 0));
        assert_eq!(tier.footer(KEY, &others[0]).await.unwrap().chunks.len(), 21);
        cluster.check(&log);
    });
}

#[test]
fn uploads_keep_the_copy_rate_and_write_the_head_once_a_second() {
    run(1, |cluster| async move {
        let settings = TierSettings { copy_bytes_per_second_max: 1 << 20, ..TierSettings::default() };
        let (log, (_, mut uploader)) = (MemoryLog::default(), cluster.leader_with(1, settings));
        let began = cluster.env.clock.now();
        uploader.upload(&log, log.append(6, &vec![1; 1 << 20], 1)).await.unwrap();
        assert_eq!(cluster.env.clock.now().since(began).as_secs(), 5);
        for _ in 0..3 {
            uploader.upload(&log, log.append(1, b"a", 1)).await.unwrap();
        }
        let mut writes = cluster.store.changes();
        writes.retain(|change| change.key == KEY.head());
        assert!(writes.len() == 5 && writes.is_sorted_by(|one, next| next.sent_ms - one.sent_ms >= 999));
    });
}

#[test]
fn the_next_leader_continues_the_producer_state_even_if_its_object_is_lost() {
    run(1, |cluster| async move {
        let log = MemoryLog::default();
        log.append_in_transaction(1);
        log.append_in_transaction(2);
        log.append(2, b"a", 1);
        log.end_transaction(1, false);
        log.end_transaction(2, true);
        for (epoch, up_to) in [(1, 4), (2, 6), (3, 8)] {
            let (tier, mut uploader) = cluster.leader(epoch);
            let head = uploader.upload(&log, Offset(up_to)).await.unwrap();
            let state = tier.state_at_tiered_end(KEY, &head).await.unwrap();
            assert_eq!((state.end, state.epochs.len(), state.producers.len()), (Offset(up_to), 1, 2));
            assert_eq!(state.producers.first_unstable_offset(), Some(Offset(0)));
            let aborted = tier.aborted_at_tiered_end(KEY, &head).await.unwrap();
            assert_eq!(aborted.iter().map(|aborted| aborted.producer_id).collect::<Vec<_>>(), [ProducerId(1)]);
            if epoch == 2 {
                cluster.check(&log);
                cluster.store.lose(&KEY.object(&head.entries[1].id));
            }
        }
    });
}

#[test]
fn a_higher_claim_fences_a_leader_and_no_permit_means_no_write() {
    run(1, |cluster| async move {
        let (log, (_, mut old), (tier, mut new)) = (MemoryLog::default(), cluster.leader(1), cluster.leader(2));
        old.upload(&log, log.append(1, b"a", 1)).await.unwrap();
        let claim = new.writer.claim().await.unwrap().claim;
        assert_eq!(old.upload(&log, log.append(1, b"b", 1)).await, Err(TierError::Fenced(claim)));
        assert_eq!(cluster.head().tiered_end, Offset(2));

        tier.permit.set(Ownership::NotOwner("No.".to_owned()));
        let changes = cluster.store.changes().len();
        assert_eq!(new.upload(&log, log.end()).await, Err(TierError::NoPermit("No.".to_owned())));
        assert!(new.sweep(&log).await.is_err() && tier.delete_topic(KEY.topic).await.is_err());
        assert_eq!(cluster.store.changes().len(), changes);
    });
}

#[test]
fn a_rolled_back_log_with_the_same_epochs_neither_uploads_nor_deletes() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        log.append(3, b"common", 1);
        let other = log.fork();
        let head = uploader.upload(&log, log.append(3, b"lost", 1)).await.unwrap();
        assert_eq!(tier.confirmed_end(KEY, &log, Offset(10)).await, Ok(Offset(10)));
        assert_eq!(tier.fit(KEY, &head, &other, &other.facts().unwrap()).await, Ok(Fit::Shorter));
        other.0.lock().facts.local_start = Offset(4);
        for batches in [1, 5] {
            let end = other.append(batches, b"new", 1);
            assert!(matches!(tier.confirmed_end(KEY, &other, end).await, Err(TierError::Conflict(_))));
            assert!(matches!(uploader.upload(&other, end).await, Err(TierError::Conflict(_))));
            assert!(matches!(uploader.retain(&other, &rules(0, 0), 0).await, Err(TierError::Conflict(_))));
        }
        assert_eq!(cluster.head(), *head);

        // The records below the local start stay readable, and no sweep deletes those that are set aside.
        let kept = uploader.keep_log(&other).await.unwrap();
        assert_eq!((kept.log_start, kept.tiered_end, kept.discards.len()), (Offset(0), Offset(4), 1));
        assert_eq!(tier.state_at_tiered_end(KEY, &kept).await.unwrap().end, Offset(4));
        let (_, mut next) = cluster.leader(2);
        assert_eq!(next.upload(&other, other.end()).await.unwrap().tiered_end, other.end());
        assert_eq!(next.sweep(&other).await.unwrap().abandoned_objects, 0);
        assert!(cluster.store.object(&KEY.object(&head.entries[0].id)).is_some());
        cluster.check(&other);
    });
}

#[test]
fn a_start_without_a_batch_deletes_nothing_and_gives_way_to_the_log() {
    for local_start in [Offset(0), Offset(2)] {
        run(1, move |cluster| async move {
            let (log, other, (tier, mut uploader)) = (MemoryLog::default(), MemoryLog::default(), cluster.leader(2));
            log.advance_start(log.append(3, b"old", 1));
            assert_eq!(cluster.leader(1).1.upload(&log, log.end()).await.unwrap().log_start, Offset(6));
            let end = other.append(5, b"new", 1);
            other.0.lock().facts.local_start = local_start;
            assert_eq!(tier.confirmed_end(KEY, &other, end).await, Ok(local_start));
            assert_eq!(uploader.retain(&other, &rules(-1, -1), 0).await.unwrap().log_start, local_start);
            let head = uploader.upload(&other, end).await.unwrap();
            assert_eq!((head.log_start, head.tiered_end), (local_start, end));
            cluster.check(&other);
        });
    }
}

#[test]
fn a_start_is_a_conflict_if_damage_hides_the_batch_that_would_confirm_it() {
    run(1, |cluster| async move {
        let (log, other, (tier, mut uploader)) = (MemoryLog::default(), MemoryLog::default(), cluster.leader(1));
        uploader.upload(&log, log.append(3, b"old", 1)).await.unwrap();
        assert_eq!(uploader.retain(&log, &rules(0, -1), 0).await.unwrap().log_start, Offset(6));
        let end = other.append(5, b"new", 1);
        other.0.lock().faulty = Offset(4)..Offset(6);
        assert!(matches!(tier.confirmed_end(KEY, &other, end).await, Err(TierError::Conflict(_))));
        assert!(matches!(uploader.check(&other).await, Err(TierError::Conflict(_))));
        assert_eq!(uploader.keep_log(&other).await.unwrap().log_start, Offset(0));
    });
}

#[test]
fn a_lost_head_is_a_conflict_that_deletes_nothing() {
    run(1, |cluster| async move {
        let (log, (_, mut old), (_, mut new)) = (MemoryLog::default(), cluster.leader(1), cluster.leader(2));
        old.upload(&log, log.append(3, b"a", 1)).await.unwrap();
        log.0.lock().facts.local_start = Offset(4);
        cluster.store.lose(&KEY.head());
        assert!(matches!(new.sweep(&log).await, Err(TierError::Conflict(_))));
        assert_eq!(cluster.store.keys().len(), 2);
        assert_eq!(new.keep_log(&log).await.unwrap().log_start, Offset(4));
        assert_eq!(new.upload(&log, log.end()).await.unwrap().tiered_end, Offset(6));
    });
}

#[test]
fn retention_reaches_into_pages_and_its_objects_wait_for_the_delete_delay() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader_with(1, tiny_objects()));
        let now_ms = cluster.env.clock.wall_ms();
        log.append(100, b"a", now_ms - 10_000_000);
        let end = log.append(1900, b"a", now_ms);
        while uploader.upload(&log, end).await.unwrap().tiered_end < end {}
        let entries = tier.entries(KEY, &cluster.head()).await.unwrap();
        let (count, size) = (entries.len(), entries[0].size_bytes as i64);
        assert!(count == 2000 && cluster.head().entries.len() < 256);

        assert_eq!(uploader.retain(&log, &rules(5_000_000, -1), 0).await.unwrap().log_start, Offset(200));
        let head = uploader.retain(&log, &rules(-1, 1500 * size + 1), 100 * size as u64).await.unwrap();
        assert_eq!((head.log_start, head.size_bytes() as i64), (Offset(2 * 599), 1401 * size));
        log.advance_start(Offset(3901));
        assert_eq!(uploader.retain(&log, &rules(-1, -1), 0).await.unwrap().entries.len(), 50);
        for _ in 0..23 {
            cluster.sleep(3600).await;
            uploader.writer.delete_garbage().await.unwrap();
        }
        assert!(cluster.store.changes().iter().all(|change| !change.is_delete || change.key.ends_with(".page")));
        cluster.check_nothing_leaks(&mut uploader, &log).await;

        // The start passes the tiered end, and lies inside a batch.
        let end = log.append(3, b"a", now_ms);
        log.advance_start(end - 3);
        let head = uploader.upload(&log, end).await.unwrap();
        assert_eq!((head.log_start, head.tiered_end, head.entries.len()), (end - 3, end, 2));
        cluster.check_nothing_leaks(&mut uploader, &log).await;
    });
}

#[test]
fn small_objects_are_merged_once() {
    run(1, |cluster| async move {
        let (log, (_, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        for _ in 0..70 {
            uploader.upload(&log, log.append(1, b"a", 1)).await.unwrap();
        }
        let records: Vec<i64> = cluster.head().entries.iter().map(|entry| entry.end - entry.start()).collect();
        assert_eq!(records, [64, 64, 2, 2, 2, 2, 2, 2]);
        cluster.check_nothing_leaks(&mut uploader, &log).await;
    });
}

#[test]
fn damage_stops_uploads_unless_it_may_become_a_faulty_entry() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        let (end, faulty) = (log.append(5, b"a", 1), Offset(4)..Offset(6));
        log.0.lock().faulty = faulty.clone();
        assert_eq!(uploader.upload(&log, end).await.unwrap().tiered_end, faulty.start);
        assert_eq!(uploader.upload(&log, end).await, Err(TierError::Faulty(faulty)));
        uploader.skips_faults = true;
        while uploader.upload(&log, end).await.unwrap().tiered_end < end {}
        assert!(cluster.head().entries[1].is_faulty);
        assert_eq!(tier.confirmed_end(KEY, &log, end).await, Ok(Offset(4)));

        // A replica that has the records keeps them until its sweep has uploaded them.
        log.0.lock().faulty = Offset(0)..Offset(0);
        assert!(tier.confirmed_end(KEY, &log, end).await.is_err());
        assert_eq!(uploader.sweep(&log).await.unwrap().repaired_objects, 1);
        assert_eq!(tier.confirmed_end(KEY, &log, end).await, Ok(end));
        cluster.check_nothing_leaks(&mut uploader, &log).await;
    });
}

#[test]
fn the_sweep_removes_only_abandoned_uploads_and_uploads_missing_objects_again() {
    run(1, |cluster| async move {
        let (log, (tier, mut old)) = (MemoryLog::default(), cluster.leader_with(1, tiny_objects()));
        let end = log.append(300, b"a", 1);
        while old.upload(&log, end).await.unwrap().tiered_end < end {}
        let entries = tier.entries(KEY, &cluster.head()).await.unwrap();
        let (before, named) = (cluster.store.object(&KEY.head()).unwrap(), cluster.store.keys());
        old.upload(&log, log.append(1, b"a", 1)).await.unwrap();
        let abandoned = cluster.store.keys().into_iter().find(|key| !named.contains(key)).unwrap();
        tier.bucket.put(&KEY.head(), vec![before]).await.unwrap();
        let strays =
            ["00000000000000000000-1-1-0000000000000000.seg", "00000000000000000000-1-2-0000000000000000.seg", "x"];
        for name in strays {
            tier.bucket.put(&(KEY.directory() + name), Vec::new()).await.unwrap();
        }
        for index in [0, 50, 299] {
            cluster.store.lose(&KEY.object(&entries[index].id));
        }
        log.0.lock().facts.local_start = Offset(2);
        assert!(matches!(tier.confirmed_end(KEY, &log, end).await, Err(TierError::Missing { .. })));

        let (_, mut new) = cluster.leader(2);
        let report = new.sweep(&log).await.unwrap();
        assert_eq!((report.abandoned_objects, report.repaired_objects, report.missing.len()), (0, 2, 1));
        assert_eq!(report.missing[0], Offset(0)..Offset(2));
        assert_eq!(tier.state_at_tiered_end(KEY, &cluster.head()).await.unwrap().end, end);
        assert_eq!(tier.confirmed_end(KEY, &log, Offset(400)).await, Ok(Offset(400)));

        // The abandoned upload goes once the head has its records, and no object is missing.
        log.advance_start(Offset(2));
        new.upload(&log, log.end()).await.unwrap();
        let report = new.sweep(&log).await.unwrap();
        assert_eq!((report.abandoned_objects, report.unexplained.len(), cluster.head().unexplained_objects), (1, 1, 1));
        cluster.sleep(25 * 3600).await;
        new.writer.delete_garbage().await.unwrap();
        assert!(cluster.store.object(&abandoned).is_none());
        assert!(strays.iter().all(|name| cluster.store.object(&(KEY.directory() + name)).is_some()));
    });
}

#[test]
fn switching_off_keeps_objects_for_the_delay_and_no_start_for_the_next_time() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        uploader.upload(&log, log.append(3, b"a", 1)).await.unwrap();
        uploader.writer.empty(DiscardCause::SwitchOff).await.unwrap();
        cluster.sleep(23 * 3600).await;
        assert_eq!(uploader.writer.delete_garbage().await.unwrap().discards.len(), 1);
        let head = uploader.upload(&log, log.end()).await.unwrap();
        assert_eq!((head.log_start, head.tiered_end), (Offset(0), Offset(6)));
        cluster.check_nothing_leaks(&mut uploader, &log).await;

        cluster.store.set_faults(Faults { has_short_pages: true, ..Faults::default() });
        let stored = tier.stored_topics().await.unwrap().remove(&KEY.topic).unwrap();
        assert_eq!((stored.partitions, stored.objects), ([0].into(), 2));
        tier.delete_topic(KEY.topic).await.unwrap();
        assert!(cluster.store.keys().is_empty());
    });
}

#[test]
fn a_backup_is_replaced_when_it_is_bloated_or_stale() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader_with(1, tiny_objects()));
        log.0.lock().facts.purpose = Purpose::Backup;
        log.0.lock().facts.delete_retention_ms = 2_000_000;
        let compact = |removed: usize| {
            let mut log = log.0.lock();
            log.batches.drain(1..1 + removed);
            (log.facts.compacted_end, log.facts.rewrites) = (log.facts.end, log.facts.rewrites + 1);
        };
        uploader.upload(&log, log.append(10, b"a", 1)).await.unwrap();
        assert_eq!(tier.confirmed_end(KEY, &log, log.end()).await, Ok(Offset(0)));

        // Compaction passes the tiered end. One write of the head then covers all that it has changed.
        let end = log.append(30, b"a", 1);
        compact(2);
        let head = uploader.upload(&log, end).await.unwrap();
        assert_eq!((head.tiered_end, head.entries.len(), head.discarded_entries().count()), (end, 40, 0));

        compact(20);
        let head = uploader.upload(&log, end).await.unwrap();
        assert_eq!((head.tiered_end, head.entries.len(), head.discarded_entries().count()), (end, 18, 40));

        cluster.sleep(1000).await;
        let end = log.append(1, b"a", 1);
        compact(1);
        assert_eq!(uploader.upload(&log, end).await.unwrap().entries.len(), 18);
        cluster.check_nothing_leaks(&mut uploader, &log).await;
    });
}

#[test]
fn a_log_that_is_behind_its_backup_never_replaces_it() {
    run(1, |cluster| async move {
        let log = MemoryLog::default();
        log.0.lock().facts.purpose = Purpose::Backup;
        log.append(2, b"a", 1);
        let rolled_back = log.fork();
        let head = cluster.leader(1).1.upload(&log, log.append(3, b"a", 1)).await.unwrap();

        // The log is shorter, then has other records in a later leader epoch, and then is compacted past them.
        let (_, mut uploader) = cluster.leader(2);
        let start = rolled_back.end();
        rolled_back.0.lock().facts.epochs.assign(record::LeaderEpoch(2), start);
        for (batches, is_compacted) in [(1, false), (5, false), (1, true)] {
            let end = rolled_back.append(batches, b"b", 1);
            rolled_back.0.lock().facts.compacted_end = if is_compacted { end } else { Offset::ZERO };
            let refusal = uploader.upload(&rolled_back, end).await;
            assert!(matches!(refusal, Err(TierError::Conflict(_))), "{refusal:?}");
            assert_eq!(cluster.head().entries, head.entries);
        }

        assert_eq!(uploader.keep_log(&rolled_back).await.unwrap().discards.len(), 1);
        assert_eq!(uploader.upload(&rolled_back, rolled_back.end()).await.unwrap().tiered_end, rolled_back.end());
    });
}

#[test]
fn after_a_claim_a_backup_that_cannot_be_compared_is_not_continued() {
    run(1, |cluster| async move {
        let log = MemoryLog::default();
        log.0.lock().facts.purpose = Purpose::Backup;
        log.0.lock().facts.delete_retention_ms = 2_000_000;
        let rolled_back = log.fork();
        cluster.leader(1).1.upload(&log, log.append(3, b"a", 1)).await.unwrap();

        let end = rolled_back.append(5, b"b", 1);
        rolled_back.0.lock().facts.compacted_end = end;
        let (tier, mut uploader) = cluster.leader(1);
        tier.permit.set(crate::Ownership::Owner { generation: 2, until: env::Instant::NEVER });
        assert!(matches!(uploader.upload(&rolled_back, end).await, Err(TierError::Conflict(_))));
        cluster.check(&log);

        // The log that was compared in time goes on.
        let compared_end = log.end();
        let end = log.append(2, b"a", 1);
        let facts = log.facts().unwrap();
        log.0.lock().facts = crate::format::LogFacts { compacted_end: end, compared_end, ..facts };
        assert_eq!(uploader.upload(&log, end).await.unwrap().tiered_end, end);
    });
}

#[cfg(feature = "mutants")]
#[test]
fn the_tests_find_the_planted_bugs() {
    use crate::planted_bugs::{Mutant, plant};
    let finders: [(Mutant, fn()); 9] = [
        (Mutant::AbortedByMarker, the_next_leader_continues_the_producer_state_even_if_its_object_is_lost),
        (
            Mutant::DeleteAfterUnknownOutcome,
            faults::a_leader_recognizes_its_own_writes_and_cleans_up_after_its_failed_uploads,
        ),
        (Mutant::EntryBeforeObject, faults::competing_leaders_on_a_faulty_store_lose_no_record_and_leak_no_object),
        (Mutant::FitByEpochsAlone, a_rolled_back_log_with_the_same_epochs_neither_uploads_nor_deletes),
        (Mutant::HeadWithoutCondition, faults::competing_leaders_on_a_faulty_store_lose_no_record_and_leak_no_object),
        (Mutant::NoFullUploadAfterOutage, a_backup_is_replaced_when_it_is_bloated_or_stale),
        (Mutant::ShortLogReplacesBackup, a_log_that_is_behind_its_backup_never_replaces_it),
        (Mutant::SweepIgnoresEpochs, the_sweep_removes_only_abandoned_uploads_and_uploads_missing_objects_again),
        (Mutant::SweepIgnoresPages, the_sweep_removes_only_abandoned_uploads_and_uploads_missing_objects_again),
    ];
    for (mutant, test) in finders {
        plant(Some(mutant));
        assert!(std::panic::catch_unwind(test).is_err(), "no test finds {mutant:?}");
    }
}

#[test]
fn a_marker_in_a_faulty_entry_leaves_no_transaction_open() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        log.append_in_transaction(1);
        log.end_transaction(1, false);
        let end = log.append(1, b"a", 1);
        log.0.lock().faulty = Offset(2)..Offset(3);
        uploader.skips_faults = true;
        while uploader.upload(&log, end).await.unwrap().tiered_end < end {}
        let state = tier.state_at_tiered_end(KEY, &cluster.head()).await.unwrap();
        assert_eq!((state.producers.len(), state.producers.first_unstable_offset()), (1, None));
    });
}

#[test]
fn the_offsets_and_epochs_survive_the_loss_of_the_last_object() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        log.append_in_transaction(1);
        log.end_transaction(1, true);
        let head = uploader.upload(&log, log.end()).await.unwrap();
        let (whole, loss) = tier.surviving_state(KEY, &head).await.unwrap();
        assert_eq!((whole.producers.len(), loss), (1, None));
        assert!(cluster.store.lose(&KEY.object(&head.entries[0].id)));
        let (rest, loss) = tier.surviving_state(KEY, &head).await.unwrap();
        assert_eq!((rest.end, rest.epochs, rest.producers.len()), (whole.end, whole.epochs, 0));
        assert!(matches!(loss, Some(TierError::Missing { .. })));
        cluster.store.set_down(true);
        assert!(tier.surviving_state(KEY, &head).await.is_err());
    });
}
