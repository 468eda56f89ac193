//! Tests of rebuilding a head from a listing.
use std::time::Duration;

use bytes::Bytes;
use record::{LeaderEpoch, Offset};

use super::fixture::{Cluster, KEY, MemoryLog, run};
use super::tiny_objects;
use crate::format::{DiscardCause, Head, Purpose, envelope};
use crate::simulated_store::Faults;
use crate::{Ownership, TierError, Uploader};

fn damage_head(cluster: &Cluster) -> Bytes {
    let mut bytes = cluster.store.object(&KEY.head()).unwrap().to_vec();
    bytes[60] ^= 1;
    cluster.store.damage(&KEY.head(), bytes.clone().into());
    bytes.into()
}

/// Uploads three objects of four records, of which the disk keeps the last.
async fn three_objects(cluster: &Cluster) -> (MemoryLog, Uploader, Head) {
    let (log, (_, mut uploader)) = (MemoryLog::default(), cluster.leader(2));
    for timestamp_ms in 1..=3 {
        uploader.upload(&log, log.append(2, b"a", timestamp_ms)).await.unwrap();
    }
    log.0.lock().facts.local_start = Offset(8);
    (log, uploader, cluster.head())
}

/// Returns the reason of a refusal, which must have changed nothing.
async fn refusal(cluster: &Cluster, uploader: &mut Uploader, log: &MemoryLog) -> String {
    let changes = cluster.store.changes().len();
    let error = uploader.rebuild_head(log).await.unwrap_err();
    assert_eq!(cluster.store.changes().len(), changes);
    error.to_string()
}

#[test]
fn a_rebuilt_head_has_the_same_entries_in_pages_and_the_damaged_bytes_outlast_a_sweep() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader_with(1, tiny_objects()));
        log.append_in_transaction(7);
        log.append(300, b"a", 5);
        log.end_transaction(7, false);
        log.advance_start(Offset(11));
        while uploader.upload(&log, log.end()).await.unwrap().tiered_end < log.end() {}
        log.0.lock().facts.local_start = Offset(600);
        assert_eq!(uploader.rebuild_head(&log).await, Ok(None));
        let (old, bytes) = (cluster.head(), damage_head(&cluster));
        let (_, mut next) = cluster.leader(2);
        let error = next.check(&log).await.unwrap_err();
        assert!(error.is_damaged_head(), "{error}");

        cluster.store.set_faults(Faults { has_short_pages: true, ..Faults::default() });
        let rebuilt = next.rebuild_head(&log).await.unwrap().unwrap();
        let new = rebuilt.head;
        assert_eq!((new.log_start, new.last_batch, &new.epochs), (old.log_start, old.last_batch, &old.epochs));
        assert_eq!(tier.entries(KEY, &new).await.unwrap(), tier.entries(KEY, &old).await.unwrap());
        assert!(new.entries[0].is_page() && cluster.store.changes().iter().all(|change| !change.is_delete));
        next.upload(&log, log.append(1, b"b", 6)).await.unwrap();
        assert!(next.sweep(&log).await.unwrap().missing.is_empty());
        assert_eq!(cluster.store.object(&rebuilt.damaged_copy.unwrap()), Some(bytes));
        cluster.check(&log);
    });
}

#[test]
fn expired_objects_are_discarded_again_merged_ones_are_left_out_and_a_faulty_one_and_a_large_footer_are_found() {
    run(1, |cluster| async move {
        let (log, (_, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        uploader.upload(&log, log.append(1, b"expires", 1)).await.unwrap();
        log.advance_start(Offset(2));
        for timestamp_ms in 0..34 {
            uploader.upload(&log, log.append(1, b"a", timestamp_ms)).await.unwrap();
        }
        for producer in 0..600 {
            log.append_in_transaction(producer);
            log.end_transaction(producer, false);
        }
        uploader.upload(&log, log.end()).await.unwrap();
        let (start, end) = (log.end(), log.append(1, b"faulty", 1));
        (log.0.lock().faulty, uploader.skips_faults) = (start..end, true);
        let old = uploader.upload(&log, end).await.unwrap();
        assert!(
            old.garbage.len() + old.discarded_entries().count() == 33
                && old.entries.iter().any(|entry| entry.footer_bytes > 16 << 10)
        );
        damage_head(&cluster);
        let new = uploader.rebuild_head(&log).await.unwrap().unwrap().head;
        assert_eq!(new.discards[0].offsets, Offset(0)..Offset(2));
        let summary = |head: &Head| Vec::from_iter(head.entries.iter().map(|it| (it.id, it.end, it.is_faulty)));
        assert_eq!((summary(&new), new.last_batch), (summary(&old), old.last_batch));
    });
}

#[test]
fn objects_of_two_histories_are_refused_until_one_is_moved_away() {
    run(1, |cluster| async move {
        let (lost, mut uploader, old) = three_objects(&cluster).await;
        let log = MemoryLog::default();
        log.append(6, b"other", 1);
        uploader.keep_log(&log).await.unwrap();
        uploader.upload(&log, log.end()).await.unwrap();
        damage_head(&cluster);
        for entry in &old.entries {
            assert!(refusal(&cluster, &mut uploader, &log).await.contains(&KEY.object(&entry.id)));
            cluster.store.lose(&KEY.object(&entry.id));
        }
        uploader.rebuild_head(&log).await.unwrap().unwrap();
        cluster.check(&log);
        assert!(matches!(uploader.check(&lost).await, Err(TierError::Conflict(_))));
    });
}

#[test]
fn a_damaged_object_is_refused_and_a_gap_that_the_log_lacks_too_is_reported_as_lost() {
    run(1, |cluster| async move {
        let (log, mut uploader, old) = three_objects(&cluster).await;
        damage_head(&cluster);
        let middle = KEY.object(&old.entries[1].id);
        cluster.store.damage(&middle, Bytes::from_static(b"no footer"));
        assert!(refusal(&cluster, &mut uploader, &log).await.contains(&middle));
        cluster.store.lose(&middle);
        let head = uploader.rebuild_head(&log).await.unwrap().unwrap().head;
        assert_eq!((head.entries[0], head.entries[2]), (old.entries[0], old.entries[2]));
        assert_eq!(uploader.sweep(&log).await.unwrap().lost.first(), Some(&(Offset(4)..Offset(8))));
        cluster.store.lose(&KEY.object(&head.entries[1].id));
        damage_head(&cluster);
        let short = MemoryLog::default();
        short.append(1, b"a", 1);
        assert!(refusal(&cluster, &mut uploader, &short).await.contains("has records that the log lacks"));

        for (start, local_start, offsets) in [(0, 4, (0, 4)), (8, 8, (8, 12))] {
            log.advance_start(Offset(start));
            log.0.lock().facts.local_start = Offset(local_start);
            let head = uploader.rebuild_head(&log).await.unwrap().unwrap().head;
            assert_eq!((head.log_start.0, head.tiered_end.0), offsets);
            uploader.check(&log).await.unwrap();
            damage_head(&cluster);
        }
    });
}

#[test]
fn after_a_lost_disk_a_gap_is_blamed_on_the_older_objects() {
    run(1, |cluster| async move {
        let ((_, mut uploader, old), empty) = (three_objects(&cluster).await, MemoryLog::default());
        damage_head(&cluster);
        cluster.store.lose(&KEY.object(&old.entries[1].id));
        let reason = refusal(&cluster, &mut uploader, &empty).await;
        assert!(reason.contains("4 to 7") && reason.contains("objects that begin below offset 8"), "{reason}");
        cluster.store.lose(&KEY.object(&old.entries[0].id));
        let head = uploader.rebuild_head(&empty).await.unwrap().unwrap().head;
        assert_eq!((head.log_start, &head.entries[..]), (Offset(8), &old.entries[2..]));
    });
}

#[test]
fn a_rebuild_needs_the_permit_the_highest_claim_a_known_version_and_an_unchanged_head() {
    run(1, |cluster| async move {
        let (log, mut leader, _) = three_objects(&cluster).await;
        let mut newer = envelope::begin(*b"OTHD", &KEY.head());
        newer[5] = 3;
        cluster.store.damage(&KEY.head(), envelope::seal(newer));
        assert!(refusal(&cluster, &mut leader, &log).await.ends_with("needs a newer Ottla."));
        cluster.store.damage(&KEY.head(), Bytes::new());
        assert!(refusal(&cluster, &mut cluster.leader(1).1, &log).await.starts_with("A newer leader"));
        let (tier, mut stranger) = cluster.leader(3);
        tier.permit.set(Ownership::NotOwner("Not the owner.".to_owned()));
        assert_eq!(refusal(&cluster, &mut stranger, &log).await, "Not the owner.");

        // Both find the damage, and the slower one must not replace the other's head.
        cluster.store.set_faults(Faults { latency: Duration::from_secs(1), ..Faults::default() });
        let (_, mut slower) = cluster.leader(3);
        let (first, second) = tokio::join!(Box::pin(leader.rebuild_head(&log)), async {
            cluster.sleep(2).await;
            Box::pin(slower.rebuild_head(&log)).await
        });
        assert_eq!((&*first.unwrap().unwrap().head, second), (&cluster.head(), Err(TierError::Changed)));
    });
}

#[test]
fn a_head_that_is_missing_or_was_created_again_is_rebuilt_but_one_that_was_emptied_is_not() {
    run(1, |cluster| async move {
        let (log, _, old) = three_objects(&cluster).await;
        for epoch in [3, 4] {
            let (_, mut next) = cluster.leader(epoch);
            cluster.store.lose(&KEY.head());
            if epoch == 4 {
                assert!(matches!(next.check(&log).await, Err(TierError::Conflict(_))));
            }
            let rebuilt = next.rebuild_head(&log).await.unwrap().unwrap();
            assert_eq!((&rebuilt.head.entries, rebuilt.damaged_copy), (&old.entries, None));
        }
        let (_, mut last) = cluster.leader(5);
        last.writer.empty(DiscardCause::SwitchOff).await.unwrap();
        assert_eq!(last.rebuild_head(&log).await, Ok(None));
    });
}

#[test]
fn an_abandoned_upload_that_a_rebuilt_head_names_does_not_become_garbage() {
    run(1, |cluster| async move {
        let (log, mut uploader, _) = three_objects(&cluster).await;
        let end = log.append(2, b"b", 4);
        // The upload is dropped after it has sent its object.
        tokio::select! { biased;
            _ = Box::pin(uploader.upload(&log, end)) => unreachable!("a request takes at least 2 ms"),
            () = cluster.env.clock.sleep_until(cluster.env.clock.now() + Duration::from_millis(1)) => {}
        }
        cluster.sleep(1).await;
        damage_head(&cluster);
        let rebuilt = uploader.rebuild_head(&log).await.unwrap().unwrap();
        assert_eq!(rebuilt.head.tiered_end, end);
        cluster.store.lose(&rebuilt.damaged_copy.unwrap());
        cluster.check_nothing_leaks(&mut uploader, &log).await;
    });
}

#[test]
fn a_backup_begins_again_unless_the_log_lacks_its_records() {
    run(1, |cluster| async move {
        let (log, empty, (_, mut uploader)) = (MemoryLog::default(), MemoryLog::default(), cluster.leader(1));
        for log in [&log, &empty] {
            log.0.lock().facts.purpose = Purpose::Backup;
        }
        uploader.upload(&log, log.append(3, b"a", 1)).await.unwrap();
        damage_head(&cluster);
        assert!(refusal(&cluster, &mut uploader, &empty).await.contains("has records that the log lacks"));
        uploader.rebuild_head(&log).await.unwrap().unwrap();
        let head = uploader.upload(&log, log.end()).await.unwrap();
        assert_eq!((head.purpose, head.tiered_end), (Purpose::Backup, log.end()));
        cluster.check(&log);
    });
}

fn compacted_topic(batches: usize, value: &[u8]) -> MemoryLog {
    let log = MemoryLog::default();
    log.0.lock().facts.purpose = Purpose::Backup;
    log.append(batches, value, 1);
    log
}

/// Backs up six records in one object, and damages the head. Returns the object's key too.
async fn damaged_backup(cluster: &Cluster) -> (MemoryLog, Uploader, String) {
    let log = compacted_topic(3, b"a");
    let head = cluster.leader(1).1.upload(&log, log.end()).await.unwrap();
    damage_head(cluster);
    (log, cluster.leader(2).1, KEY.object(&head.entries[0].id))
}

#[test]
fn a_log_that_ends_inside_the_last_object_does_not_replace_a_backup() {
    run(1, |cluster| async move {
        let ((_, mut uploader, object), short) = (damaged_backup(&cluster).await, compacted_topic(2, b"a"));
        assert!(refusal(&cluster, &mut uploader, &short).await.contains(&object));
        cluster.store.lose(&KEY.head());
        assert!(refusal(&cluster, &mut uploader, &short).await.contains(&object));
    });
}

#[test]
fn a_log_of_another_history_does_not_replace_a_backup() {
    run(1, |cluster| async move {
        let ((_, mut uploader, object), other) = (damaged_backup(&cluster).await, compacted_topic(5, b"other"));
        assert!(refusal(&cluster, &mut uploader, &other).await.contains(&object));

        // After a compaction, only the leader epoch shows the difference.
        other.0.lock().facts.compacted_end = Offset(8);
        other.0.lock().facts.epochs.assign(LeaderEpoch(2), Offset(2));
        assert!(refusal(&cluster, &mut uploader, &other).await.contains(&object));
    });
}

#[test]
fn a_log_that_was_compacted_or_trimmed_since_replaces_its_backup() {
    run(1, |cluster| async move {
        let (log, mut uploader, _) = damaged_backup(&cluster).await;
        log.append(2, b"b", 2);
        // A replica that has copied a compacted log has gaps above its own compacted end.
        log.0.lock().batches.remove(2);
        for start in [0, 8] {
            log.advance_start(Offset(start));
            assert!(uploader.rebuild_head(&log).await.unwrap().unwrap().head.entries.is_empty());
            damage_head(&cluster);
        }
    });
}

#[test]
fn the_start_of_a_log_of_another_history_drops_no_object_from_a_rebuilt_head() {
    run(1, |cluster| async move {
        let ((_, mut uploader, old), other) = (three_objects(&cluster).await, MemoryLog::default());
        other.append(5, b"other", 1);
        other.advance_start(Offset(8));
        damage_head(&cluster);
        let head = uploader.rebuild_head(&other).await.unwrap().unwrap().head;
        assert_eq!((head.log_start, &head.entries), (Offset(0), &old.entries));
        assert!(matches!(uploader.check(&other).await, Err(TierError::Conflict(_))));
    });
}

#[test]
fn objects_from_before_a_claim_become_no_discard_of_a_log_that_only_starts_where_they_end() {
    for purpose in [Purpose::Tiered, Purpose::Backup] {
        run(1, move |cluster| async move {
            let (lost, log) = (compacted_topic(2, b"lost"), compacted_topic(3, b"other"));
            [&lost, &log].iter().for_each(|log| log.0.lock().facts.purpose = purpose);
            cluster.leader(1).1.upload(&lost, lost.end()).await.unwrap();
            damage_head(&cluster);

            let (tier, mut uploader) = cluster.leader(1);
            tier.permit.set(Ownership::Owner { generation: 2, until: env::Instant::NEVER });
            log.advance_start(lost.end());
            uploader.rebuild_head(&log).await.unwrap();
            assert_eq!(uploader.upload(&log, log.end()).await.unwrap().discards, []);
            assert_eq!(uploader.sweep(&log).await.unwrap().unexplained.len(), 1);
        });
    }
}

#[test]
fn the_trimmed_records_of_a_lost_head_may_revive_keys_if_compaction_has_removed_a_tombstone() {
    for horizon in [0, 8] {
        run(1, move |cluster| async move {
            let (log, (tier, mut uploader)) = (compacted_topic(0, b""), cluster.leader(1));
            for _ in 0..2 {
                uploader.upload(&log, log.append(3, b"a", 1)).await.unwrap();
            }
            log.advance_start(Offset(10));
            log.0.lock().facts.removal_horizon = Offset(horizon);
            cluster.store.lose(&KEY.head());

            let head = cluster.leader(2).1.upload(&log, log.end()).await.unwrap();
            let plan = crate::RestorePlan::before_log(&tier, KEY, &head, 0, Offset(10));
            assert_eq!((plan.start, plan.may_revive_keys(&log.0.lock().facts)), (Offset(0), horizon > 0));

            // They stay restorable if one of their objects must stand in for the backup.
            cluster.store.lose(&KEY.object(&head.entries[0].id));
            assert_eq!(super::salvage::restore(&cluster, Purpose::Backup).await.offsets, Offset(10)..Offset(12));
            assert_eq!(crate::RestorePlan::before_log(&tier, KEY, &cluster.head(), 0, Offset(10)).start, Offset(0));
        });
    }
}
