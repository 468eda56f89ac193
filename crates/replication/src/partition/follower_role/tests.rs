//! Tests of how a follower appends, truncates and resets its log, on a simulated disk.
use std::time::Duration;

use env::sim::{Settings, World};
use record::{BatchBuilder, BrokerId, Compression, TopicId, TopicPartition};
use storage::batch_validation::Rules;
use storage::{Identity, LogConfig, LogDir};

use super::*;

const EPOCH: LeaderEpoch = LeaderEpoch(3);

fn follower(world: &World) -> Arc<Partition> {
    follower_in(&world.host("broker").env())
}

fn follower_in(env: &env::Env) -> Arc<Partition> {
    let identity = Identity { cluster_id: None, node_id: 1 };
    let directory = LogDir::open(env, "/data".as_ref(), &identity, storage::Settings::default()).expect("empty");
    let name = TopicPartition::new("letters", 0);
    let log = directory.create_log(name, TopicId([7; 16]), LogConfig::default(), None).expect("it is the first");
    let partition = Partition::new(directory, log, Rules::default(), Arc::default(), Arc::default());
    partition.follow(Some(BrokerId(2)), EPOCH);
    partition
}

/// One batch with `records` records, as a leader sends it.
fn batch(base: i64, records: i64) -> Bytes {
    batch_in(EPOCH, base, records)
}

fn batch_in(epoch: LeaderEpoch, base: i64, records: i64) -> Bytes {
    let mut batch = BatchBuilder::new(Compression::None);
    batch.base_offset = Offset(base);
    batch.partition_leader_epoch = epoch;
    for _ in 0..records {
        batch.append(Timestamp(1), Some(b"key"), Some(b"value"));
    }
    batch.build().into()
}

async fn take(partition: &Partition, batches: &Bytes) -> Offset {
    let asked = partition.position(EPOCH).expect("it follows");
    partition.append_fetched(&asked, batches, Timestamp(1)).await.expect("they fit")
}

fn simulate<F: Future<Output = ()> + Send + 'static>(scenario: impl FnOnce(World) -> F) {
    env::sim::simulate(Settings::seed(1), scenario);
}

/// Makes the follower skip the offsets 10 to 99, of which 50 begins a transaction that is still open.
async fn skip_tiered_records(partition: &Partition) {
    let mut state = TieredState { start: Offset(10), end: Offset(100), ..TieredState::default() };
    state.epochs.assign(LeaderEpoch(1), state.start);
    let (id, epoch, sequence) = (record::ProducerId(8), record::ProducerEpoch(0), record::Sequence(0));
    let open = storage::producer_state::ProducerBatch {
        id,
        epoch,
        first_sequence: sequence,
        last_sequence: sequence,
        transactional: true,
    };
    state.producers.apply_batch(&open, Offset(50), Offset(50), Timestamp(1));
    let asked = partition.position(EPOCH).expect("it follows");
    partition.begin_at_tiered(&asked, state, true).await.expect("it follows in this epoch");
}

#[test]
fn a_guarded_follower_sets_aside_what_the_bucket_has_deleted_before_it_skips_to_the_tiered_end() {
    for (is_guarded, start, backups) in [(true, 10, 1), (true, 0, 0), (false, 10, 0)] {
        simulate(move |world| async move {
            let partition = follower_in(&world.host("broker").env());
            take(&partition, &batch(0, 15)).await;
            if is_guarded {
                partition.guard_log_start();
            }

            let mut state = TieredState { start: Offset(start), end: Offset(100), ..TieredState::default() };
            state.epochs.assign(EPOCH, state.start);
            let asked = partition.position(EPOCH).expect("it follows");
            partition.begin_at_tiered(&asked, state, false).await.expect("it follows in this epoch");
            assert_eq!(partition.directory().set_aside_count(), backups);
        });
    }
}

#[test]
fn after_a_rollback_a_log_that_has_missed_a_compaction_is_set_aside_for_good() {
    for has_space in [true, false] {
        simulate(move |world| async move {
            let partition = follower_in(&world.host("broker").env());
            take(&partition, &batch(0, 15)).await;
            partition.guard_log_start();
            assert!(partition.release_log_start(Offset::ZERO));

            let asked = partition.position(EPOCH).expect("it follows");
            partition.empty_for_copy(&asked, Offset::ZERO, has_space).await.expect("it follows in this epoch");
            assert_eq!(partition.directory().set_aside_count(), 1);
        });
    }
}

/// The high watermark is 0, as after a crash that comes before the first checkpoint of a copied log.
#[test]
fn a_copy_of_a_compacted_log_is_emptied_if_a_truncated_record_may_have_superseded_one_that_it_lacks() {
    for (second_base, removal_horizon, log_end) in [(5, 0, 10), (8, 0, 0), (5, 15, 0)] {
        simulate(move |world| async move {
            let partition = follower(&world);
            partition.log().configure(LogConfig { compacts: true, ..LogConfig::default() });
            partition.log().inherit_removal_horizon(Offset(removal_horizon));
            take(&partition, &batch(0, 5)).await;
            take(&partition, &batch(second_base, 10 - second_base)).await;
            take(&partition, &batch(10, 10)).await;

            let asked = partition.position(EPOCH).expect("it follows");
            partition.truncate_to_leader(&asked, EPOCH, Offset(10)).await.expect("it follows in this epoch");
            assert_eq!((partition.log().ends().log_end, partition.directory().set_aside_count()), (Offset(log_end), 1));
        });
    }
}

/// The high watermark has fallen to an offset above the last gap, so the log itself shows no sign of its source's compaction.
#[test]
fn a_finished_copy_is_emptied_if_it_is_truncated_below_the_offset_at_which_it_caught_up() {
    for (caught_up_at, log_end) in [(20, 20), (30, 0)] {
        simulate(move |world| async move {
            let partition = follower(&world);
            let log = partition.log();
            log.configure(LogConfig { compacts: true, ..LogConfig::default() });
            log.begin_copy_epoch(EPOCH);
            for (base, count) in [(0, 5), (8, 2), (10, 10), (20, 10)] {
                if take(&partition, &batch(base, count)).await == Offset(caught_up_at) {
                    log.end_copy_epoch();
                }
            }
            log.learn_high_watermark(Offset(10));

            let asked = partition.position(EPOCH).expect("it follows");
            partition.truncate_to_leader(&asked, EPOCH, Offset(20)).await.expect("it follows in this epoch");
            assert_eq!((log.ends().log_end, partition.directory().set_aside_count()), (Offset(log_end), 1));
        });
    }
}

/// The uncommitted tail begins in a closed segment, so only the ELR shows that no compaction has used it.
#[test]
fn a_compacted_log_is_not_emptied_on_a_suspicion_while_it_may_be_elected() {
    for (elr, log_end) in [(BrokerId(1), 10), (BrokerId(3), 0)] {
        simulate(move |world| async move {
            let partition = follower(&world);
            partition.log().configure(LogConfig { compacts: true, segment_bytes: 100, ..LogConfig::default() });
            partition.note_elections(
                &metadata::Partition { elr: [elr].into_iter().collect(), ..Default::default() },
                BrokerId(1),
            );
            for base in [0, 10, 20] {
                take(&partition, &batch(base, 10)).await;
            }

            let asked = partition.position(EPOCH).expect("it follows");
            partition.truncate_to_leader(&asked, EPOCH, Offset(10)).await.expect("it follows in this epoch");
            assert_eq!((partition.log().ends().log_end, partition.directory().set_aside_count()), (Offset(log_end), 1));
        });
    }
}

#[test]
fn a_guarded_replica_keeps_the_records_below_the_start_of_the_bucket() {
    simulate(|world| async move {
        let partition = follower_in(&world.host("broker").env());
        skip_tiered_records(&partition).await;
        take(&partition, &batch(100, 5)).await;
        partition.guard_log_start();
        assert!(partition.awaits_bucket_start());

        partition.take_bucket_start(&partition.log(), Offset(105));
        world.sleep(Duration::from_secs(1)).await;
        assert!(!partition.awaits_bucket_start());
        assert_eq!((partition.log().ends().log_start, partition.guarded_log_start()), (Offset(100), Some(Offset(105))));
    });
}

#[test]
fn a_follower_of_a_tiered_partition_never_takes_its_local_start_for_the_partition_s() {
    simulate(|world| async move {
        let env = world.host("broker").env();
        let partition = follower_in(&env);
        take(&partition, &batch(0, 15)).await;
        skip_tiered_records(&partition).await;
        assert_eq!(partition.directory().set_aside_count(), 1);
        let asked = partition.position(EPOCH).expect("it follows on");
        assert_eq!((asked.from, asked.log_start, asked.last_epoch), (Offset(100), Offset(10), Some(LeaderEpoch(1))));
        assert_eq!(take(&partition, &batch(100, 2)).await, Offset(102));

        partition.learn_from_leader(&asked, Offset(102), Offset(20));
        env.clock.sleep_until(env.clock.now() + Duration::from_secs(1)).await;
        let ends = crate::partition::ReplicaEnds::of(&partition.log(), Offset(102), EPOCH, Offset::ZERO);
        assert_eq!((ends.log_start, ends.local_start, ends.last_stable_offset), (Offset(20), Offset(100), Offset(50)));

        let asked = partition.position(EPOCH).expect("it follows on");
        partition.truncate_to_leader(&asked, LeaderEpoch(1), Offset(70)).await.expect("it follows in this epoch");
        let asked = partition.position(EPOCH).expect("it follows on");
        assert_eq!((asked.from, asked.log_start, partition.directory().set_aside_count()), (Offset(20), Offset(20), 2));
    });
}

#[test]
fn a_follower_that_ends_below_the_leader_s_log_start_begins_there() {
    simulate(|world| async move {
        let partition = follower(&world);
        take(&partition, &batch(0, 5)).await;
        let before = partition.position(EPOCH).expect("it follows");
        partition.begin_at_leader_start(&before, Offset(100)).await.expect("it follows in this epoch");
        let position = partition.position(EPOCH).expect("it follows on");
        assert_eq!((position.from, position.log_start, position.last_epoch), (Offset(100), Offset(100), None));
        assert_eq!(take(&partition, &batch(100, 2)).await, Offset(102));
        // The response to an earlier request is stale now that the log has changed.
        let late = partition.begin_at_leader_start(&before, Offset(50)).await;
        assert!(matches!(late, Err(FollowerError::StaleResponse)), "{late:?}");
        assert_eq!(partition.log().ends().log_end, Offset(102));
    });
}

#[test]
fn only_the_current_leader_moves_a_follower_s_log_start() {
    simulate(|world| async move {
        let partition = follower(&world);
        take(&partition, &batch(0, 5)).await;
        let outdated = partition.position(EPOCH).expect("it follows");
        partition.follow(Some(BrokerId(3)), LeaderEpoch(4));
        let current = partition.position(LeaderEpoch(4)).expect("it follows");

        for (asked, log_start) in [(outdated, Offset(0)), (current, Offset(3))] {
            partition.learn_from_leader(&asked, Offset(5), Offset(3));
            world.sleep(Duration::from_secs(1)).await;
            assert_eq!(partition.log().ends().log_start, log_start);
        }
    });
}

#[test]
fn a_former_leader_truncates_nothing() {
    simulate(|world| async move {
        let partition = follower(&world);
        take(&partition, &batch(0, 5)).await;
        let outdated = partition.position(EPOCH).expect("it follows");
        partition.follow(Some(BrokerId(3)), LeaderEpoch(4));

        partition.truncate_to_leader(&outdated, EPOCH, Offset(0)).await.unwrap_err();
        assert_eq!(partition.log().ends().log_end, Offset(5));
    });
}

#[test]
fn a_diverging_follower_deletes_only_what_it_shares_with_its_leader() {
    simulate(|world| async move {
        let partition = follower(&world);
        take(&partition, &batch_in(LeaderEpoch(1), 0, 5)).await;
        let asked = partition.position(EPOCH).expect("it follows");

        // The follower has no record of epoch 2, so that response does not show where the logs diverge.
        for (epoch, log_start) in [(LeaderEpoch(2), Offset(0)), (LeaderEpoch(1), Offset(2))] {
            partition.follow_log_start(&asked, Offset(4), Some((epoch, Offset(2))));
            world.sleep(Duration::from_secs(1)).await;
            assert_eq!(partition.log().ends().log_start, log_start);
        }
    });
}

#[test]
fn a_follower_begins_with_the_batch_within_which_the_leader_s_log_begins() {
    simulate(|world| async move {
        let partition = follower(&world);
        let asked = partition.position(EPOCH).expect("it follows");
        partition.begin_at_leader_start(&asked, Offset(100)).await.expect("it follows in this epoch");
        assert_eq!(take(&partition, &batch(98, 5)).await, Offset(103));
        assert_eq!(partition.log().ends().log_start, Offset(98));
        let asked = partition.position(EPOCH).expect("it follows");
        partition.learn_from_leader(&asked, Offset(103), Offset(100));
        world.sleep(Duration::from_secs(1)).await;
        assert_eq!(partition.log().ends().log_start, Offset(100));
    });
}

#[test]
fn a_batch_of_a_later_epoch_is_refused_until_the_follower_fetches_in_that_epoch() {
    simulate(|world| async move {
        let (partition, later) = (follower(&world), LeaderEpoch(4));
        take(&partition, &batch(0, 1)).await;
        let asked = partition.position(EPOCH).expect("it follows");
        let mixed = Bytes::from([batch(1, 1), batch_in(later, 2, 1)].concat());
        for rewritten in [&batch_in(later, 1, 1), &mixed] {
            let refused = partition.append_fetched(&asked, rewritten, Timestamp(1)).await;
            assert!(matches!(refused, Err(FollowerError::LaterEpoch(LeaderEpoch(4)))), "{refused:?}");
            assert_eq!(partition.position(EPOCH), Some(asked));
        }
        partition.follow(Some(BrokerId(3)), later);
        let asked = partition.position(later).expect("it follows");
        assert_eq!(partition.append_fetched(&asked, &mixed, Timestamp(1)).await.expect("they fit"), Offset(3));
    });
}

/// The leader's records from offset 2 on are of epoch 0 or 1, and the follower's of epoch 2 (KIP-279).
#[test]
fn a_diverging_follower_keeps_no_record_of_a_later_epoch_than_the_leader_names() {
    for epoch in [0, 1] {
        simulate(move |world| async move {
            let partition = follower(&world);
            take(&partition, &batch_in(LeaderEpoch(0), 0, 2)).await;
            for base in 2..5 {
                take(&partition, &batch_in(LeaderEpoch(2), base, 1)).await;
            }
            let asked = partition.position(EPOCH).expect("it follows");
            let truncation = partition.truncate_to_leader(&asked, LeaderEpoch(epoch), Offset(4));
            truncation.await.expect("it follows in this epoch");
            assert_eq!(partition.log().ends().log_end, Offset(2), "epoch {epoch}");
        });
    }
}

#[cfg(feature = "mutants")]
#[test]
#[should_panic(expected = "failed: epoch 0")]
fn the_planted_bug_that_truncates_to_the_leader_s_epoch_end_is_found() {
    crate::plant(Some(crate::Mutant::TruncateToLeaderEpochEnd));
    a_diverging_follower_keeps_no_record_of_a_later_epoch_than_the_leader_names();
}

/// After an unclean election the follower truncates committed records, but saves them to a separate directory.
#[test]
fn a_leader_that_lacks_committed_records_is_followed() {
    simulate(|world| async move {
        let partition = follower(&world);
        for base in 0..5 {
            take(&partition, &batch(base, 1)).await;
        }
        let asked = partition.position(EPOCH).expect("it follows");
        partition.learn_from_leader(&asked, Offset(4), Offset(0));
        partition.truncate_to_leader(&asked, EPOCH, Offset(2)).await.expect("it follows in this epoch");
        let log = partition.log();
        assert_eq!((log.ends().log_end, log.high_watermark_learned()), (Offset(2), Offset(2)));
        assert_eq!(take(&partition, &batch(2, 1)).await, Offset(3));
    });
}

/// The follower has not learned any high watermark, as is the case after a crash.
#[test]
fn truncated_records_are_set_aside_unless_only_ordinary_failovers_followed_them() {
    for (case, record_epoch, lossy_epoch, is_kept) in [
        ("an ordinary failover", 2, 0, false),
        ("an ordinary failover after an outage", 2, 2, false),
        ("the leader was elected after an outage", 2, 3, true),
        ("the leader before it was", 1, 2, true),
        ("the leader lacks records of its own epoch", 3, 0, true),
        ("the metadata is older than the records", 4, 0, true),
    ] {
        simulate(move |world| async move {
            let env = world.host("broker").env();
            let partition = follower_in(&env);
            let (record_epoch, lossy_epoch) = (LeaderEpoch(record_epoch), LeaderEpoch(lossy_epoch));
            partition.note_elections(&metadata::Partition { lossy_epoch, ..Default::default() }, BrokerId(1));
            take(&partition, &batch_in(LeaderEpoch(0), 0, 2)).await;
            let dropped = batch_in(record_epoch, 2, 3);
            partition.log().append_as_follower(&dropped, Timestamp(1)).expect("it continues the log");
            let asked = partition.position(EPOCH).expect("it follows");
            partition.truncate_to_leader(&asked, LeaderEpoch(0), Offset(2)).await.expect("it follows in this epoch");
            assert_eq!(partition.log().ends().log_end, Offset(2), "{case}");
            let kept =
                storage::set_aside_backups::batches(&*env.disk, "/data".as_ref(), partition.name()).expect("readable");
            assert_eq!(kept, Vec::from_iter(is_kept.then(|| dropped.to_vec())), "{case}");
            assert_eq!(partition.directory().set_aside_count(), usize::from(is_kept), "{case}");
        });
    }
}

#[test]
fn a_log_that_can_only_be_reset_is_set_aside_whole() {
    simulate(|world| async move {
        let env = world.host("broker").env();
        let partition = follower_in(&env);
        let asked = partition.position(EPOCH).expect("it follows");
        partition.begin_at_leader_start(&asked, Offset(100)).await.expect("it follows in this epoch");
        assert_eq!(partition.directory().set_aside_count(), 0);
        let batches = [batch(100, 1), batch(101, 1)];
        take(&partition, &batches.concat().into()).await;
        partition.log().configure(LogConfig { compacts: true, segment_bytes: 100, ..LogConfig::default() });
        take(&partition, &batch(102, 1)).await;
        let asked = partition.position(EPOCH).expect("it follows");
        partition.truncate_to_leader(&asked, EPOCH, Offset(101)).await.expect("it follows in this epoch");
        assert_eq!(partition.log().ends().log_end, Offset(100));
        let kept =
            storage::set_aside_backups::batches(&*env.disk, "/data".as_ref(), partition.name()).expect("readable");
        assert_eq!(kept.len(), 3);
    });
}

#[test]
fn after_a_rollback_a_batch_that_does_not_continue_the_log_shows_a_reused_leader_epoch() {
    const OLDER: LeaderEpoch = LeaderEpoch(1);
    const REUSED: LeaderEpoch = LeaderEpoch(2);
    for (fetched, last_epoch) in [
        (batch_in(OLDER, 15, 5), REUSED),
        (batch_in(OLDER, 10, 9), REUSED),
        (batch_in(REUSED, 12, 9), REUSED),
        (batch_in(REUSED, 12, 9), LeaderEpoch(3)),
    ] {
        simulate(move |world| async move {
            let partition = follower(&world);
            take(&partition, &batch_in(OLDER, 0, 10)).await;
            take(&partition, &batch_in(REUSED, 10, 2)).await;
            take(&partition, &batch_in(REUSED, 12, 2)).await;
            take(&partition, &batch_in(last_epoch, 14, 1)).await;
            partition.note_match(EPOCH);

            let asked = partition.position(EPOCH).expect("it follows");
            let error = partition.append_fetched(&asked, &fetched, Timestamp(1)).await.expect_err("it does not fit");
            assert_eq!(partition.note_hidden_divergence(&asked, &error), None);

            partition.distrust_leader_epochs();
            let (epoch, end) = partition.note_hidden_divergence(&asked, &error).expect("the logs diverge");
            partition.truncate_to_leader(&asked, epoch, end).await.expect("it follows in this epoch");
            assert_eq!(take(&partition, &batch_in(OLDER, 10, 9)).await, Offset(19));
            assert_eq!(partition.directory().set_aside_count(), 1);
        });
    }
}

#[test]
fn a_log_that_ends_within_the_leader_s_first_batch_is_deleted_unless_the_metadata_has_gone_back() {
    for has_gone_back in [false, true] {
        simulate(move |world| async move {
            let partition = follower(&world);
            take(&partition, &batch_in(LeaderEpoch(2), 0, 15)).await;
            if has_gone_back {
                partition.distrust_leader_epochs();
            }

            let (asked, fetched) = (partition.position(EPOCH).expect("it follows"), batch(12, 9));
            if !partition.follow_start_within_batch(&asked, Offset(15), &fetched) {
                let error = partition.append_fetched(&asked, &fetched, Timestamp(1)).await.expect_err("it overlaps");
                let (epoch, end) = partition.note_hidden_divergence(&asked, &error).expect("the logs diverge");
                partition.truncate_to_leader(&asked, epoch, end).await.expect("it follows in this epoch");
            }
            world.sleep(Duration::from_secs(1)).await;

            assert_eq!(take(&partition, &fetched).await, Offset(21));
            assert_eq!(partition.directory().set_aside_count(), usize::from(has_gone_back));
        });
    }
}
