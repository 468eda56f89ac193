//! Tests of the share coordinator: fencing, snapshots, pruning and the encoding of records.

use coordinator::runtime::AppendError;
use coordinator::share_state::{
    ShareKey, ShareStateRecord, Snapshot, StateChange, StateOperation, StateSummary, Update,
};
use protocol::ErrorCode;
use record::Offset;

use crate::support::formatting::hex;
use crate::support::share_coordinator::{INTERVAL, TOPIC, TestShard, batch, done, parts, request, write};

#[test]
fn a_new_leader_goes_on_where_the_last_one_has_written() {
    let mut world = TestShard::new(500);
    assert_eq!(world.read(0), Err(ErrorCode::InvalidRequest), "the state is not initialized");
    assert_eq!(world.write((0, 0), 0, &[]), Err(ErrorCode::InvalidRequest));
    world.initialize(2, -1).unwrap();
    assert_eq!(parts(&world.read(0).unwrap()), (2, None, vec![]));
    world.write((2, 0), 10, &[(10, 14, 2, 1), (15, 19, 0, 1)]).unwrap();
    world.write((2, 0), 15, &[(15, 16, 2, 2)]).unwrap();
    let expected = (2, Some(15), vec![(15, 16, 2, 2), (17, 19, 0, 1)]);
    assert_eq!(parts(&world.read(1).unwrap()), expected);
    world.fail_over();
    assert_eq!(parts(&world.read(1).unwrap()), expected);
}

/// A write from the old leader is fenced after the new leader has read the state.
#[test]
fn whoever_reads_fences_the_leaders_before_also_across_a_move() {
    let mut world = TestShard::new(500);
    world.initialize(2, 0).unwrap();
    world.read(3).unwrap();
    world.write((2, 3), 1, &[]).unwrap();
    world.read(4).unwrap();
    for _ in 0..2 {
        assert_eq!(world.write((2, 3), 9, &[]), Err(ErrorCode::FencedLeaderEpoch));
        assert_eq!(world.read(3), Err(ErrorCode::FencedLeaderEpoch));
        assert_eq!(parts(&world.read(4).unwrap()).1, Some(1));
        world.fail_over();
    }
    // A write with a higher leader epoch is accepted, but does not fence the current leader.
    world.write((2, 7), 2, &[]).unwrap();
    world.write((2, 4), 3, &[]).unwrap();
    assert_eq!(parts(&world.read(4).unwrap()).1, Some(3));
}

#[test]
fn initializing_again_fences_older_state_epochs() {
    let mut world = TestShard::new(500);
    world.initialize(2, -1).unwrap();
    world.read(5).unwrap();
    world.write((2, 5), 10, &[(10, 19, 2, 1)]).unwrap();
    world.initialize(4, 3).unwrap();
    assert_eq!(world.write((2, 5), 20, &[]), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(world.initialize(3, 0), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(world.read(4), Err(ErrorCode::FencedLeaderEpoch), "the leaders are the same");
    assert_eq!(parts(&world.read(5).unwrap()), (4, Some(3), vec![]), "old batches are gone");
}

#[test]
fn the_start_never_goes_back_and_its_count_stays_with_it() {
    let mut world = TestShard::new(500);
    world.initialize(1, 0).unwrap();
    let summary = |world: &mut TestShard| (world.summary(0).start_offset, world.summary(0).delivery_complete_count);
    assert_eq!(summary(&mut world), (Some(Offset(0)), 0), "it is known where the group begins, so nothing is done");
    let counted = |world: &mut TestShard, start, count| {
        done(world.send(0, StateOperation::Write(write((1, 0), start, count, &[])))).unwrap();
    };
    counted(&mut world, 10, 4);
    counted(&mut world, 10, 2);
    assert_eq!(summary(&mut world), (Some(Offset(10)), 4));
    counted(&mut world, 7, 6);
    assert_eq!(summary(&mut world), (Some(Offset(10)), 4));
    counted(&mut world, 12, 2);
    assert_eq!(summary(&mut world), (Some(Offset(12)), 2));
}

#[test]
fn what_there_is_no_state_of_has_a_summary_and_may_be_deleted() {
    let mut world = TestShard::new(500);
    let nothing = StateSummary { delivery_complete_count: -1, ..StateSummary::default() };
    assert_eq!(world.summary(0), nothing);
    done(world.send(0, StateOperation::Delete)).unwrap();
    assert_eq!(world.log.records.len(), 0, "nothing is written of what is not there");
    world.initialize(1, 5).unwrap();
    done(world.send(0, StateOperation::Delete)).unwrap();
    world.fail_over();
    assert_eq!(world.summary(0), nothing);
    assert_eq!(world.read(0), Err(ErrorCode::InvalidRequest));
}

#[test]
fn requests_that_cannot_be_are_refused_in_kafkas_order() {
    let mut world = TestShard::new(500);
    let mut unknown = request(0, StateOperation::Initialize { state_epoch: 1, start_offset: None });
    unknown.is_known = false;
    assert_eq!(done(world.request(&unknown)), Err(ErrorCode::UnknownTopicOrPartition));
    for operation in [
        StateOperation::Initialize { state_epoch: -1, start_offset: None },
        StateOperation::Write(write((0, -1), 0, 0, &[])),
        StateOperation::Write(write((-1, 0), 0, 0, &[])),
    ] {
        assert_eq!(done(world.send(0, operation)), Err(ErrorCode::InvalidRequest));
    }
    assert_eq!(world.read(-1), Err(ErrorCode::InvalidRequest));
    for operation in [StateOperation::Delete, StateOperation::Initialize { state_epoch: 1, start_offset: None }] {
        assert_eq!(done(world.send(-1, operation)), Err(ErrorCode::InvalidRequest));
    }
}

#[test]
fn no_response_is_sent_before_the_commit() {
    let mut world = TestShard::new(500);
    world.initialize(1, 0).unwrap();
    world.is_committing = false;
    let asked = request(0, StateOperation::Write(write((1, 0), 5, 0, &[])));
    assert!(world.shard.request(&mut world.log, &asked, 100, world.now).is_empty());
    // A read sees the uncommitted write, so its response is deferred too.
    assert!(world.shard.request(&mut world.log, &request(0, StateOperation::ReadSummary), 101, world.now).is_empty());
    world.is_committing = true;
    let answered: Vec<u32> = world.commit().into_iter().map(|(handle, _)| handle).collect();
    assert_eq!(answered, [100, 101]);
    // A write that the log rejects leaves the state unchanged.
    world.log.refuse_next = Some(AppendError::NotEnoughReplicas);
    assert_eq!(world.write((1, 0), 9, &[]), Err(ErrorCode::CoordinatorNotAvailable));
    assert_eq!(world.summary(0).start_offset, Some(Offset(5)));
}

#[test]
fn a_snapshot_after_some_updates_holds_all_of_them() {
    let mut world = TestShard::new(3);
    world.initialize(1, 0).unwrap();
    for first in 0..10 {
        world.write((1, 0), 0, &[(first * 2, first * 2, 2, 1)]).unwrap();
    }
    let snapshots = world.log.records.iter().filter(|(key, _)| key[..2] == [0, 0]).count();
    assert_eq!(snapshots, 3, "the first, and one after each three updates");
    let all = (0..10).map(|first| (first * 2, first * 2, 2, 1)).collect::<Vec<_>>();
    assert_eq!(parts(&world.read(0).unwrap()).2, all);
    world.fail_over();
    assert_eq!(parts(&world.read(0).unwrap()).2, all);
}

#[test]
fn what_is_pruned_was_needed_by_nobody() {
    let mut world = TestShard::new(2);
    for partition in 0..3 {
        done(world.send(partition, StateOperation::Initialize { state_epoch: 1, start_offset: None })).unwrap();
    }
    for round in 0..7 {
        for partition in 0..2 {
            let state = write((1, 0), round, 0, &[(round, round + 3, 0, 1)]);
            done(world.send(partition, StateOperation::Write(state))).unwrap();
        }
    }
    assert_eq!(world.advance(INTERVAL), Some(Offset(2)), "partition 2 rests, and its only snapshot is needed");
    // By the next pruning, partition 2 has got a cold snapshot.
    let needed_from = world.advance(INTERVAL).expect("the next pruning");
    assert!(needed_from > Offset(10), "{needed_from}");
    let before: Vec<StateSummary> = (0..3).map(|partition| world.summary(partition)).collect();
    let state = parts(&world.read(0).unwrap());
    world.prune(needed_from);
    world.fail_over();
    assert_eq!((0..3).map(|partition| world.summary(partition)).collect::<Vec<_>>(), before);
    assert_eq!(parts(&world.read(0).unwrap()), state);
    world.prune(Offset(needed_from.0 + 1));
    world.fail_over();
    assert_ne!((0..3).map(|partition| world.summary(partition)).collect::<Vec<_>>(), before, "not one record more");
}

#[test]
fn nothing_is_pruned_before_what_replaces_it_is_committed() {
    let mut world = TestShard::new(0);
    world.initialize(1, 0).unwrap();
    world.is_committing = false;
    let asked = request(0, StateOperation::Write(write((1, 0), 5, 0, &[])));
    world.shard.request(&mut world.log, &asked, 100, world.now);
    assert_eq!(world.advance(INTERVAL), None);
    world.is_committing = true;
    world.commit();
    assert_eq!(world.shard.take_prunable(), Some(Offset(1)));
    assert_eq!(world.shard.take_prunable(), None, "once");
}

#[test]
fn topics_take_their_states_with_them() {
    let mut world = TestShard::new(500);
    world.initialize(1, 0).unwrap();
    world.shard.topics_deleted(&mut world.log, &[protocol::Uuid([8; 16])], world.now);
    assert_eq!(world.shard.len(), 1);
    world.shard.topics_deleted(&mut world.log, &[TOPIC], world.now);
    assert!(world.shard.is_empty());
    world.fail_over();
    assert!(world.shard.is_empty());
}

/// The expected bytes were written by Kafka 4.4.0.
#[test]
fn records_are_written_and_read_as_kafka_does_it() {
    let share =
        ShareKey { group_id: "g".into(), topic_id: protocol::Uuid((1u128 << 64 | 2).to_be_bytes()), partition: 3 };
    let batches = vec![batch((10, 14, 2, 1))];
    let snapshot = Snapshot {
        snapshot_epoch: 1,
        state_epoch: 2,
        leader_epoch: 3,
        start_offset: Offset(10),
        delivery_complete_count: 5,
        created_ms: 1000,
        written_ms: 2000,
        batches: batches.clone(),
    };
    let update =
        Update { snapshot_epoch: 1, leader_epoch: 3, start_offset: Offset(10), delivery_complete_count: -1, batches };
    for (change, key, value) in [
        (StateChange::Snapshot(snapshot), SNAPSHOT_KEY, Some(SNAPSHOT)),
        (StateChange::Update(update), UPDATE_KEY, Some(UPDATE)),
        (StateChange::Forget, SNAPSHOT_KEY, None),
    ] {
        let record = ShareStateRecord { share: share.clone(), change };
        assert_eq!(hex(&record.key()), key, "{record:?}");
        assert_eq!(record.value().map(|value| hex(&value)).as_deref(), value, "{record:?}");
        assert_eq!(ShareStateRecord::replay(Some(&record.key()), record.value().as_deref()), Ok(Some(record)));
    }
    assert_eq!(ShareStateRecord::replay(Some(&[0, 2, 9]), None), Ok(None), "a kind of a later Kafka");
    assert!(ShareStateRecord::replay(Some(&[0, 0, 9]), None).is_err());
    assert!(ShareStateRecord::replay(None, None).is_err());
}

const SNAPSHOT_KEY: &str = "00000001670000000000000001000000000000000200000003";
const UPDATE_KEY: &str = "00010001670000000000000001000000000000000200000003";
const SNAPSHOT: &str = "0000000000010000000200000003000000000000000a00000000000003e800000000000007d002\
                        000000000000000a000000000000000e0200010001000400000005";
const UPDATE: &str = "00000000000100000003000000000000000a02000000000000000a000000000000000e0200010000";
