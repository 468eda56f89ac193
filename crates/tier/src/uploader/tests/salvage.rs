//! Tests of new heads for incomplete copies of a bucket, and of lost objects under a leader.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use env::Instant;
use record::{Batches, LeaderEpoch, Offset};
use storage::producer_state::ProducerState;

use super::fixture::{Cluster, KEY, MemoryLog, run};
use super::tiny_objects;
use crate::format::{Claim, DiscardCause, Entry, Purpose};
use crate::{Comparison, LostEnd, Ownership, Salvage, Tier, TierError, TierSettings, Uploader};

/// Salvages the partition as a restore does, and checks that the new head is whole and final.
pub(super) async fn restore(cluster: &Cluster, purpose: Purpose) -> Salvage {
    let tier = cluster.node(TierSettings::default());
    let plan =
        async || Salvage::plan(&tier, Comparison::of(&tier, KEY).await.unwrap(), purpose, LostEnd::Truncated).await;
    let salvage = plan().await.unwrap();
    let claim = Claim { generation: salvage.found.claim.generation + 1, ..salvage.found.claim };
    if salvage.changes_head() {
        salvage.write(&tier, "flights", claim).await.unwrap();
    }

    let again = plan().await.unwrap();
    assert_eq!((again.changes_head(), &again.offsets, again.holes()), (false, &salvage.offsets, salvage.holes()));
    salvage
}

/// The base offsets of the batches with records, and the state of a log that has all batches.
async fn download(tier: &Tier) -> (Vec<i64>, ProducerState) {
    let head = tier.heads.load(KEY).await.unwrap().unwrap_or_default();
    let (mut bases, mut state) = (Vec::new(), ProducerState::new(head.log_start));
    while let Some(chunk) = tier.download_chunk(KEY, &head, state.end()).await.unwrap() {
        for batch in Batches::new(&chunk.bytes).map(Result::unwrap) {
            assert!(batch.base_offset() >= state.end());
            bases.extend((batch.record_count() > 0 && !batch.is_control()).then_some(batch.base_offset().0));
            state.apply(&batch, batch.body());
        }
    }
    assert_eq!(tier.state_at_tiered_end(KEY, &head).await.unwrap().end, state.end());
    (bases, state)
}

async fn batches(cluster: &Cluster) -> Vec<i64> {
    download(&cluster.node(TierSettings::default())).await.0
}

fn log_for(purpose: Purpose) -> MemoryLog {
    let log = MemoryLog::default();
    log.0.lock().facts.purpose = purpose;
    log
}

async fn upload_each(uploader: &mut Uploader, log: &MemoryLog, count: usize) {
    for _ in 0..count {
        uploader.upload(log, log.append(1, b"a", 1)).await.unwrap();
    }
}

fn lose(cluster: &Cluster, entry: &Entry) -> Bytes {
    let bytes = cluster.store.object(&KEY.object(&entry.id)).unwrap();
    cluster.store.lose(&KEY.object(&entry.id));
    bytes
}

async fn put_back(cluster: &Cluster, entry: &Entry, bytes: Bytes) {
    cluster.node(TierSettings::default()).bucket.put(&KEY.object(&entry.id), vec![bytes]).await.unwrap();
}

fn numbers(ranges: &[Range<Offset>]) -> Vec<(i64, i64)> {
    ranges.iter().map(|range| (range.start.0, range.end.0)).collect()
}

#[test]
fn with_any_head_and_any_objects_all_intact_records_return_and_a_drill_reads_the_same() {
    for (purpose, state, lost) in
        (0..128).map(|case| ([Purpose::Tiered, Purpose::Backup][case / 64], case / 16 % 4, case % 16))
    {
        run(1, move |cluster| async move {
            let (log, (_, mut uploader)) = (log_for(purpose), cluster.leader(1));
            upload_each(&mut uploader, &log, 1).await;
            let old_head = cluster.store.object(&KEY.head()).unwrap();
            // Only a further upload shows that one beyond an old head was finished.
            let count = if state == 1 { 6 } else { 4 };
            upload_each(&mut cluster.leader(2).1, &log, count - 1).await;

            let is_lost = |index: &usize| lost >> index & 1 == 1;
            (0..4).filter(is_lost).for_each(|index| drop(lose(&cluster, &cluster.head().entries[index])));
            match state {
                0 => {}
                1 => cluster.store.damage(&KEY.head(), old_head),
                2 => cluster.store.damage(&KEY.head(), Bytes::new()),
                _ => assert!(cluster.store.lose(&KEY.head())),
            }
            let intact: Vec<i64> = (0..count).filter(|index| !is_lost(index)).map(|index| 2 * index as i64).collect();

            let (drill, changes) = (cluster.node(TierSettings::default()), cluster.store.changes().len());
            let found = Comparison::of(&drill, KEY).await.unwrap();
            let planned = Salvage::plan(&drill, found, purpose, LostEnd::Truncated).await.unwrap();
            drill
                .bucket
                .begin_drill(BTreeMap::from_iter(planned.substitutes(&drill, "", 1 << 20).await.unwrap().unwrap()));
            assert_eq!((&download(&drill).await.0, cluster.store.changes().len()), (&intact, changes));

            let salvage = restore(&cluster, purpose).await;
            assert_eq!(batches(&cluster).await, intact, "{purpose:?} {state} {lost:04b}");
            assert_eq!(salvage.offsets.end.0, intact.last().map_or(0, |last| last + 2));
            if state < 2 {
                let named: i64 =
                    salvage.holes().into_iter().chain(salvage.lost_end()).map(|it| it.end - it.start).sum();
                assert_eq!(named, 2 * i64::from(lost.count_ones()));
            }
        });
    }
}

#[test]
fn transactions_keep_their_outcomes_when_their_markers_are_in_a_hole_of_a_backup() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (log_for(Purpose::Backup), cluster.leader(1));
        (1..=5).for_each(|producer| log.append_in_transaction(producer));
        // The hole has three markers, and the first two producers end after it.
        for (producer, committed) in [(3, true), (4, false), (5, true), (1, true), (2, false)] {
            log.end_transaction(producer, committed);
        }
        log.append_in_transaction(5);
        log.end_transaction(5, false);
        for end in [10, 13, 18] {
            uploader.upload(&log, Offset(end)).await.unwrap();
        }

        lose(&cluster, &cluster.head().entries[1]);
        assert!(restore(&cluster, Purpose::Backup).await.may_have_wrong_keys());
        let (_, state) = download(&tier).await;
        let aborted = Vec::from_iter(state.aborted().iter().map(|it| (it.producer_id.0, it.first_offset.0)));
        assert_eq!((aborted, state.first_undecided_offset()), (vec![(4, 6), (2, 2), (5, 15)], None));
    });
}

#[test]
fn a_cut_transaction_stays_aborted_if_an_object_from_before_its_abort_stands_in() {
    for has_old_head in [false, true] {
        run(1, move |cluster| async move {
            let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
            log.append_in_transaction(7);
            let restored = log.fork();
            log.append_in_transaction(7);
            log.end_transaction(7, true);
            uploader.upload(&log, Offset(2)).await.unwrap();
            let old_head = cluster.store.object(&KEY.head()).unwrap();

            restored.end_transaction(7, false);
            let head = cluster.leader(2).1.upload(&restored, restored.end()).await.unwrap();
            lose(&cluster, &head.entries[0]);
            if has_old_head {
                cluster.store.damage(&KEY.head(), old_head);
            }

            let salvage = restore(&cluster, Purpose::Tiered).await;
            assert_eq!((numbers(&salvage.holes()), salvage.offsets), (Vec::new(), Offset(0)..Offset(3)));
            let footer = tier.footer(KEY, &cluster.head().entries[0]).await.unwrap();
            assert_eq!(Vec::from_iter(footer.aborted.iter().map(|it| (it.producer_id.0, it.last_offset.0))), [(7, 2)]);
        });
    }
}

#[test]
fn a_log_that_ends_within_an_upload_knows_its_open_transactions_and_an_unfinished_upload_makes_no_hole() {
    for has_old_head in [false, true] {
        run(1, move |cluster| async move {
            let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader_with(1, tiny_objects()));
            upload_each(&mut uploader, &log, 1).await;
            let old_head = cluster.store.object(&KEY.head()).unwrap();
            (0..2).for_each(|_| log.append_in_transaction(7));
            log.end_transaction(7, true);
            let head = uploader.upload(&log, log.end()).await.unwrap();

            lose(&cluster, &head.entries[2]);
            match has_old_head {
                true => cluster.store.damage(&KEY.head(), old_head),
                false => drop(lose(&cluster, &head.entries[3])),
            }
            assert_eq!(
                numbers(&restore(&cluster, Purpose::Tiered).await.unused),
                Vec::from_iter(has_old_head.then_some((6, 7)))
            );
            let state = tier.state_at_tiered_end(KEY, &cluster.head()).await.unwrap();
            assert_eq!((state.end, state.producers.first_undecided_offset()), (Offset(4), Some(Offset(2))));
        });
    }
}

#[test]
fn a_backup_is_taken_from_one_whole_upload_so_that_no_deleted_key_returns() {
    for has_old_head in [false, true] {
        run(1, move |cluster| async move {
            let (log, (_, mut uploader)) = (log_for(Purpose::Backup), cluster.leader(1));
            upload_each(&mut uploader, &log, 3).await;
            let old_head = cluster.store.object(&KEY.head()).unwrap();

            // Compaction removes the second batch, and its tombstone in the fourth.
            log.append(2, b"b", 2);
            log.0.lock().batches.retain(|(end, _)| ![4, 8].contains(&end.0));
            log.0.lock().facts.compacted_end = Offset(8);
            let head = uploader.upload(&log, log.end()).await.unwrap();
            match has_old_head {
                true => cluster.store.damage(&KEY.head(), old_head),
                false => drop(lose(&cluster, &head.entries[0])),
            }

            assert!(!restore(&cluster, Purpose::Backup).await.may_have_wrong_keys());
            assert_eq!(batches(&cluster).await, if has_old_head { [0, 4, 8] } else { [0, 2, 4] });
            assert!(cluster.head().discards.is_empty() && cluster.head().garbage.is_empty());
        });
    }
}

#[test]
fn merged_objects_and_their_parts_stand_in_for_each_other() {
    for has_old_head in [false, true] {
        run(1, move |cluster| async move {
            let (log, (_, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
            upload_each(&mut uploader, &log, 30).await;
            let old_head = cluster.store.object(&KEY.head()).unwrap();
            upload_each(&mut uploader, &log, 4).await;
            if has_old_head {
                cluster.store.damage(&KEY.head(), old_head);
            }
            lose(&cluster, &cluster.head().entries[if has_old_head { 7 } else { 0 }]);

            assert_eq!(restore(&cluster, Purpose::Tiered).await.describe(), "");
            assert_eq!((cluster.check(&log).len(), cluster.head().tiered_end), (35, log.end()));
        });
    }
}

#[test]
fn the_objects_in_a_lost_page_return_by_a_restore_and_by_a_sweep() {
    for is_restore in [false, true] {
        run(1, move |cluster| async move {
            let (log, (_, mut uploader)) = (MemoryLog::default(), cluster.leader_with(1, tiny_objects()));
            log.append(260, b"a", 5);
            while uploader.upload(&log, log.end()).await.unwrap().tiered_end < log.end() {}
            log.0.lock().facts.local_start = Offset(500);
            assert!(cluster.head().entries[0].is_page());
            lose(&cluster, &cluster.head().entries[0]);

            match is_restore {
                true => assert_eq!(restore(&cluster, Purpose::Tiered).await.describe(), ""),
                false => assert_eq!(uploader.sweep(&log).await.unwrap(), Default::default()),
            }
            assert_eq!(cluster.check(&log), BTreeSet::from_iter(cluster.store.keys()));
        });
    }
}

#[test]
fn objects_that_arrive_late_fill_their_holes_and_never_continue_another_history() {
    run(1, |cluster| async move {
        let (log, (_, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        upload_each(&mut uploader, &log, 3).await;
        let restored = log.fork();
        upload_each(&mut uploader, &log, 3).await;
        let late = [1, 3, 4, 5].map(|index| cluster.head().entries[index]).map(|entry| (entry, lose(&cluster, &entry)));
        restore(&cluster, Purpose::Tiered).await;

        let (tier, mut next) = cluster.leader(9);
        tier.permit.set(Ownership::Owner { generation: 2, until: Instant::NEVER });
        restored.0.lock().facts.local_start = Offset(6);
        restored.0.lock().facts.epochs.assign(LeaderEpoch(9), Offset(6));
        next.upload(&restored, restored.append(1, b"new", 2)).await.unwrap();
        for (entry, bytes) in late {
            put_back(&cluster, &entry, bytes).await;
        }
        let report = next.sweep(&restored).await.unwrap();
        assert_eq!((report.abandoned_objects, report.unexplained.len()), (0, 3));
        cluster.check(&restored);

        for _ in 0..2 {
            assert_eq!(numbers(&restore(&cluster, Purpose::Tiered).await.unused), [(8, 12)]);
            cluster.check(&restored);
            cluster.store.lose(&KEY.head());
        }
    });
}

#[test]
fn a_restore_that_is_repeated_takes_what_has_arrived_meanwhile() {
    run(1, |cluster| async move {
        let (log, (_, mut uploader)) = (log_for(Purpose::Backup), cluster.leader(1));
        upload_each(&mut uploader, &log, 4).await;
        let late = [1, 3].map(|index| cluster.head().entries[index]).map(|entry| (entry, lose(&cluster, &entry)));
        restore(&cluster, Purpose::Backup).await;
        assert!(matches!(uploader.upload(&log, log.append(1, b"a", 1)).await, Err(TierError::Fenced(_))));

        for (entry, bytes) in late {
            put_back(&cluster, &entry, bytes).await;
        }
        assert_eq!(restore(&cluster, Purpose::Backup).await.describe(), "");
        assert_eq!(batches(&cluster).await, [0, 2, 4, 6, 8]);
    });
}

#[test]
fn a_lost_object_is_given_up_with_its_abort_marker_and_its_local_part_is_uploaded_again() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        log.append_in_transaction(7);
        log.end_transaction(7, false);
        log.append(2, b"a", 1);
        uploader.upload(&log, Offset(2)).await.unwrap();
        let lost = uploader.upload(&log, Offset(7)).await.unwrap().entries[1];
        log.0.lock().facts.local_start = Offset(5);
        let bytes = lose(&cluster, &lost);

        let report = uploader.sweep(&log).await.unwrap();
        assert_eq!(numbers(&report.lost), [(2, 5)]);
        assert!(uploader.give_up(&log, &report.lost[0]).await.unwrap());
        assert_eq!(uploader.sweep(&log).await.unwrap().repaired_objects, 1);
        let (bases, state) = download(&tier).await;
        assert_eq!((bases, state.aborted().len()), (vec![0, 5], 1));

        put_back(&cluster, &lost, bytes).await;
        uploader.sweep(&log).await.unwrap();
        assert_eq!(batches(&cluster).await, [0, 3, 5]);
    });
}

#[test]
fn the_intact_chunks_of_a_damaged_backup_are_kept() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (log_for(Purpose::Backup), cluster.leader(1));
        let head = uploader.upload(&log, log.append(3, &vec![b'a'; 600_000], 1)).await.unwrap();
        let key = KEY.object(&head.entries[0].id);
        let mut bytes = cluster.store.object(&key).unwrap().to_vec();
        bytes[900_000] ^= 1;
        cluster.store.damage(&key, bytes.into());

        let found = Comparison::of(&tier, KEY).await.unwrap();
        let salvage = Salvage::plan(&tier, found, Purpose::Backup, LostEnd::Kept).await.unwrap();
        salvage.write(&tier, "flights", Claim { leader_epoch: LeaderEpoch(2), ..head.claim }).await.unwrap();
        assert_eq!((batches(&cluster).await, cluster.head().garbage), (vec![0, 4], Vec::new()));
    });
}

#[test]
fn a_log_that_has_outlived_a_restore_keeps_the_records_of_a_hole_until_it_has_uploaded_them() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        upload_each(&mut uploader, &log, 3).await;
        lose(&cluster, &cluster.head().entries[1]);
        restore(&cluster, Purpose::Tiered).await;

        tier.permit.set(Ownership::Owner { generation: 3, until: Instant::NEVER });
        assert_eq!(tier.confirmed_end(KEY, &log, log.end()).await, Err(TierError::FaultyEntry(Offset(2))));
        uploader.sweep(&log).await.unwrap();
        cluster.check(&log);
    });
}

#[test]
fn a_backup_that_the_uploader_has_refused_is_not_salvaged() {
    for (compacted_end, faulty, up_to) in [(4, 0..0, 4), (6, 4..6, 7)] {
        run(1, move |cluster| async move {
            let (log, (_, mut uploader)) = (log_for(Purpose::Backup), cluster.leader(1));
            upload_each(&mut uploader, &log, 1).await;
            (0..2).for_each(|_| log.append_in_transaction(7));
            log.end_transaction(7, true);

            // The transaction has replaced the values of the first batch.
            log.0.lock().batches.remove(0);
            log.0.lock().facts.compacted_end = Offset(compacted_end);
            log.0.lock().faulty = Offset(faulty.start)..Offset(faulty.end);
            drop(uploader.upload(&log, Offset(up_to)).await);
            cluster.sleep(5).await;

            restore(&cluster, Purpose::Backup).await;
            assert_eq!(batches(&cluster).await, [0]);
        });
    }
}

#[test]
fn the_losers_of_a_conflict_fill_no_gap_once_they_are_garbage() {
    for case in 0..4 {
        run(1, move |cluster| async move {
            let (writes_version_2, is_restore) = (case / 2 == 1, case % 2 == 1);
            let leader = |epoch| cluster.leader_with(epoch, TierSettings { writes_version_2, ..tiny_objects() }).1;
            let (loser, mut uploader) = (MemoryLog::default(), leader(1));
            loser.append(260, b"loses", 1);
            while uploader.upload(&loser, loser.end()).await.unwrap().tiered_end < loser.end() {}

            // Both logs have the same leader epoch, as after a rollback of all disks.
            let (log, mut uploader) = (MemoryLog::default(), leader(2));
            log.append(3, b"stays", 1);
            uploader.keep_log(&log).await.unwrap();
            cluster.sleep(25 * 3600).await;
            let head = uploader.upload(&log, log.end()).await.unwrap();
            assert!(head.discards.is_empty() && head.garbage.iter().any(|item| item.with_contents));

            lose(&cluster, &head.entries[0]);
            log.0.lock().facts.local_start = Offset(4);
            let gaps = match is_restore {
                true => restore(&cluster, Purpose::Tiered).await.holes(),
                false => uploader.sweep(&log).await.unwrap().lost,
            };
            assert_eq!(numbers(&gaps), [(0, 2)]);
        });
    }
}

#[test]
fn new_objects_keep_the_version_of_an_earlier_release() {
    for is_restore in [false, true] {
        run(1, move |cluster| async move {
            let settings = TierSettings { writes_version_2: false, ..tiny_objects() };
            let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader_with(1, settings));
            log.append(1, b"a", 1);
            (0..2).for_each(|_| log.append_in_transaction(7));
            log.end_transaction(7, true);

            if is_restore {
                lose(&cluster, &uploader.upload(&log, Offset(6)).await.unwrap().entries[2]);
                restore(&cluster, Purpose::Tiered).await;
            } else {
                let mut uploader =
                    cluster.leader_with(1, TierSettings { writes_version_2: false, ..Default::default() }).1;
                lose(&cluster, &uploader.upload(&log, Offset(6)).await.unwrap().entries[0]);
                log.0.lock().facts.local_start = Offset(2);
                assert!(uploader.give_up(&log, &(Offset(0)..Offset(2))).await.unwrap());
            }
            let state = tier.end_state(KEY, cluster.head().entries.last().unwrap()).await.unwrap();
            assert_eq!((state.producers.first_undecided_offset(), state.open.len()), (Some(Offset(2)), 0));
        });
    }
}

#[test]
fn the_plan_names_the_committed_transactions_that_are_not_known_to_be_whole() {
    for case in 0..4 {
        run(1, move |cluster| async move {
            let (purpose, writes_version_2) = ([Purpose::Tiered, Purpose::Backup][case / 2], case % 2 == 1);
            let (tier, mut uploader) = cluster.leader_with(1, TierSettings { writes_version_2, ..tiny_objects() });
            let log = log_for(purpose);
            [1, 2, 3, 1, 3].into_iter().for_each(|producer| log.append_in_transaction(producer));
            (1..=3).for_each(|producer| log.end_transaction(producer, producer != 3));
            for end in [2, 6] {
                uploader.upload(&log, Offset(end)).await.unwrap();
            }

            let mut salvage = restore(&cluster, purpose).await;
            salvage.find_cut_transactions(&tier).await.unwrap();
            let whole = if writes_version_2 { "" } else { " and producer 2 from offset 2" };
            assert!(salvage.describe().contains(&format!("of producer 1 from offset 0{whole} may lack")), "{case}");
        });
    }
}

#[test]
fn a_backup_aborts_a_transaction_whose_last_record_is_in_a_hole_until_that_arrives() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (log_for(Purpose::Backup), cluster.leader(1));
        [1, 2, 3, 1, 2].into_iter().for_each(|producer| log.append_in_transaction(producer));
        [1, 3, 2].into_iter().for_each(|producer| log.end_transaction(producer, true));
        for end in [6, 12, 13] {
            uploader.upload(&log, Offset(end)).await.unwrap();
        }

        let late = cluster.head().entries[1];
        let bytes = lose(&cluster, &late);
        for expected in [&[1, 2][..], &[]] {
            restore(&cluster, Purpose::Backup).await;
            let (_, state) = download(&tier).await;
            assert_eq!(Vec::from_iter(state.aborted().iter().map(|it| it.producer_id.0)), expected);
            assert_eq!(state.first_undecided_offset(), None);
            put_back(&cluster, &late, bytes.clone()).await;
        }
    });
}

#[test]
fn the_objects_of_an_undone_mistake_stand_in_for_a_lost_backup_of_the_same_history() {
    for (is_same_history, is_trim) in [(true, true), (true, false), (false, true), (false, false)] {
        run(1, move |cluster| async move {
            let (log, (_, mut uploader)) = (log_for(Purpose::Backup), cluster.leader(1));
            upload_each(&mut uploader, &log, 3).await;
            let mut restored = log.fork();
            if !is_same_history {
                restored = log_for(Purpose::Backup);
                restored.0.lock().facts.epochs.assign(LeaderEpoch(2), Offset(0));
                restored.append(5, b"other", 1);
                log.append(1, b"never uploaded", 1);
            }
            log.advance_start(log.end());
            match is_trim {
                true => uploader.upload(&log, log.end()).await.unwrap(),
                false => uploader.writer.empty(DiscardCause::SwitchOff).await.unwrap(),
            };

            // The head has no records left, so it gives way to a log that starts lower.
            let mut edit = uploader.writer.edit().await.unwrap();
            edit.head.last_batch = None;
            edit.head.lower_start(Offset(0));
            uploader.writer.commit(edit).await.unwrap();
            lose(&cluster, &cluster.leader(2).1.upload(&restored, restored.end()).await.unwrap().entries[0]);

            restore(&cluster, Purpose::Backup).await;
            assert_eq!(batches(&cluster).await, if is_same_history { &[0, 2, 4][..] } else { &[] });
        });
    }
}

#[test]
fn a_log_stops_at_a_hole_only_until_a_leader_has_gone_on_after_it() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        let end = async || {
            let found = Comparison::of(&tier, KEY).await.unwrap();
            Salvage::plan(&tier, found, Purpose::Tiered, LostEnd::TruncatedAtHole).await.unwrap().offsets.end
        };
        upload_each(&mut uploader, &log, 3).await;
        lose(&cluster, &cluster.head().entries[1]);
        assert_eq!(end().await, Offset(2));
        restore(&cluster, Purpose::Tiered).await;
        assert_eq!(end().await, Offset(2));

        tier.permit.set(Ownership::Owner { generation: 3, until: Instant::NEVER });
        upload_each(&mut uploader, &log, 1).await;
        assert_eq!(end().await, Offset(8));
    });
}

#[test]
fn a_repeated_restore_stops_at_a_lost_first_object_again_or_names_it() {
    run(1, |cluster| async move {
        let (log, (tier, mut uploader)) = (MemoryLog::default(), cluster.leader(1));
        upload_each(&mut uploader, &log, 4).await;
        lose(&cluster, &cluster.head().entries[0]);
        for generation in [2, 3] {
            let found = Comparison::of(&tier, KEY).await.unwrap();
            let salvage = Salvage::plan(&tier, found, Purpose::Tiered, LostEnd::TruncatedAtHole).await.unwrap();
            assert_eq!((salvage.offsets.end, numbers(&salvage.left_out)), (Offset(0), vec![(2, 8)]));
            salvage.write(&tier, "flights", Claim { generation, ..salvage.found.claim }).await.unwrap();
        }
        assert!(restore(&cluster, Purpose::Tiered).await.describe().contains("No object has the offsets 0 to 1."));
    });
}

#[test]
fn a_backup_from_before_an_unclean_election_is_not_taken_for_whole_where_compaction_hides_the_new_epoch() {
    // A replica that has copied the compacted log sees the epoch begin only at its first remaining batch.
    for (epoch_start, expected) in [(2, &[0, 8][..]), (6, &[0, 2, 4, 8])] {
        run(1, move |cluster| async move {
            let (log, (_, mut uploader)) = (log_for(Purpose::Backup), cluster.leader(1));
            upload_each(&mut uploader, &log, 1).await;
            let elected = log.fork();
            upload_each(&mut uploader, &log, 2).await;
            uploader.writer.empty(DiscardCause::SwitchOff).await.unwrap();

            elected.append(2, b"compacted", 1);
            elected.0.lock().batches.truncate(1);
            elected.0.lock().facts.epochs.assign(LeaderEpoch(2), Offset(epoch_start));
            upload_each(&mut cluster.leader(2).1, &elected, 2).await;
            let entries = cluster.head().entries;
            lose(&cluster, &entries[0]);

            // Without the last object, no hole shows that anything is wrong.
            let last = lose(&cluster, &entries[1]);
            let tier = cluster.node(TierSettings::default());
            let found = Comparison::of(&tier, KEY).await.unwrap();
            let planned = Salvage::plan(&tier, found, Purpose::Backup, LostEnd::Truncated).await.unwrap();
            put_back(&cluster, &entries[1], last).await;

            restore(&cluster, Purpose::Backup).await;
            assert_eq!(batches(&cluster).await, expected);
            assert!(planned.may_have_wrong_keys());
        });
    }
}

#[test]
fn an_older_backup_that_meets_a_newer_one_between_its_objects_may_revive_keys() {
    for has_old_head in [false, true] {
        run(1, move |cluster| async move {
            let (log, (_, mut uploader)) = (log_for(Purpose::Backup), cluster.leader_with(1, tiny_objects()));
            upload_each(&mut uploader, &log, 3).await;
            let old_head = cluster.store.object(&KEY.head()).unwrap();

            // Compaction removes the first batch, and its tombstone in the third.
            log.append(1, b"a", 2);
            log.0.lock().batches.retain(|(end, _)| ![2, 6].contains(&end.0));
            log.0.lock().facts.compacted_end = Offset(8);
            lose(&cluster, &uploader.upload(&log, log.end()).await.unwrap().entries[0]);
            if has_old_head {
                cluster.store.damage(&KEY.head(), old_head);
            }

            let salvage = restore(&cluster, Purpose::Backup).await;
            assert_eq!((batches(&cluster).await, salvage.may_have_wrong_keys()), (vec![0, 2, 6], true));
        });
    }
}

#[test]
fn the_plan_names_a_transaction_that_is_cut_inside_trimmed_records() {
    for purpose in [Purpose::Tiered, Purpose::Backup] {
        run(1, move |cluster| async move {
            let (log, (tier, mut uploader)) = (log_for(purpose), cluster.leader(1));
            [1, 2, 1].into_iter().for_each(|producer| log.append_in_transaction(producer));
            (1..=2).for_each(|producer| log.end_transaction(producer, true));
            uploader.upload(&log, Offset(4)).await.unwrap();
            log.advance_start(Offset(4));
            assert_eq!(uploader.upload(&log, Offset(4)).await.unwrap().entries, []);

            let mut salvage = restore(&cluster, purpose).await;
            salvage.find_cut_transactions(&tier).await.unwrap();
            assert!(salvage.describe().contains("of producer 1 from offset 0 may lack"), "{purpose:?}");
        });
    }
}

#[test]
fn an_old_backup_that_ends_where_a_later_object_of_a_new_one_begins_may_have_wrong_keys() {
    for is_replaced in [false, true] {
        run(1, move |cluster| async move {
            let (log, (_, mut uploader)) = (log_for(Purpose::Backup), cluster.leader_with(1, tiny_objects()));
            upload_each(&mut uploader, &log, 1).await;
            let old_head = cluster.store.object(&KEY.head()).unwrap();
            if is_replaced {
                uploader.replace_backup();
            }
            let head = uploader.upload(&log, log.append(2, b"b", 2)).await.unwrap();

            cluster.store.damage(&KEY.head(), old_head);
            if is_replaced {
                lose(&cluster, &head.entries[0]);
            }
            assert_eq!(restore(&cluster, Purpose::Backup).await.may_have_wrong_keys(), is_replaced);
        });
    }
}
