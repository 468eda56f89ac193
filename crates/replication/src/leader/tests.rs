use metadata::{Broker, Image, Partition};

use super::*;

const LEADER: BrokerId = BrokerId(1);
const FIRST: BrokerId = BrokerId(2);
const SECOND: BrokerId = BrokerId(3);
const EPOCH: LeaderEpoch = LeaderEpoch(4);

fn at(seconds: u64) -> Instant {
    Instant(0) + Duration::from_secs(seconds)
}

/// Brokers 1 to 3, each with its id as its epoch. Those in `fenced` are fenced.
fn brokers(fenced: &[BrokerId]) -> Arc<LiveBrokers> {
    brokers_with(fenced, &[])
}

fn brokers_with(fenced: &[BrokerId], features: &[&str]) -> Arc<LiveBrokers> {
    brokers_in_epochs(fenced, features, |id| id.value().into())
}

fn brokers_in_epochs(fenced: &[BrokerId], features: &[&str], epoch_of: fn(BrokerId) -> i64) -> Arc<LiveBrokers> {
    let mut image = Image::default();
    for id in [LEADER, FIRST, SECOND] {
        let broker = Broker {
            id,
            epoch: epoch_of(id),
            incarnation: protocol::Uuid::ZERO,
            endpoints: Vec::new(),
            features: features.iter().map(|name| ((*name).into(), 0..=1)).collect(),
            rack: None,
            directories: Vec::new(),
            cordoned: None,
            fenced: fenced.contains(&id),
            in_controlled_shutdown: false,
            journal_positions: Default::default(),
            has_lost_records: false,
            older_copies: Default::default(),
        };
        let record = broker.to_record(metadata::MetadataVersion::NEWEST).into();
        image.apply(record, &mut metadata::Delta::default()).expect("it fits");
    }
    Arc::new(LiveBrokers::of(&image, "PLAINTEXT"))
}

fn assignment(isr: &[BrokerId], partition_epoch: i32) -> Partition {
    Partition {
        replicas: [LEADER, FIRST, SECOND].into_iter().collect(),
        isr: isr.iter().copied().collect(),
        leader: Some(LEADER),
        leader_epoch: EPOCH,
        partition_epoch,
        ..Partition::default()
    }
}

/// Returns a leader whose epoch starts at offset 10, with `min.insync.replicas=2`.
fn leader(isr: &[BrokerId]) -> Leader {
    let mut leader = Leader::new(LEADER, &assignment(isr, 0), Offset(10), Offset(10), Offset(7), brokers(&[]), at(100));
    leader.configure(2, LagMax::default());
    leader
}

fn fetch(leader: &mut Leader, follower: BrokerId, from: i64, log_end: i64, seconds: u64) -> Option<Offset> {
    let (from, log_end, at) = (Offset(from), Offset(log_end), at(seconds));
    let (broker_epoch, log_start) = (follower.value().into(), Offset::ZERO);
    leader.follower_fetched(&FollowerFetch {
        follower,
        broker_epoch,
        leader_epoch: EPOCH,
        from,
        log_start,
        log_end,
        at,
    })
}

fn members(change: &IsrChange) -> Vec<BrokerId> {
    change.isr.iter().map(|(id, _)| *id).collect()
}

#[test]
fn a_leader_alone_commits_what_it_holds() {
    let alone = Partition { replicas: [LEADER].into_iter().collect(), ..assignment(&[LEADER], 0) };
    let mut leader = Leader::new(LEADER, &alone, Offset(10), Offset(10), Offset(7), brokers(&[]), at(0));
    leader.configure(2, LagMax::default()); // The minimum ISR is capped at the one replica.
    assert_eq!(leader.local_advanced(Offset(12)), Some(Offset(12)));
    assert_eq!(leader.local_advanced(Offset(11)), None);
    assert_eq!(leader.high_watermark(), Offset(12));
}

#[test]
fn high_watermark_waits_for_the_slowest_in_sync_follower() {
    let mut leader = leader(&[LEADER, FIRST, SECOND]);
    assert_eq!(leader.local_advanced(Offset(20)), None);
    assert_eq!(fetch(&mut leader, FIRST, 20, 20, 101), None);
    assert_eq!(fetch(&mut leader, SECOND, 15, 20, 101), Some(Offset(15)));
    assert_eq!(fetch(&mut leader, SECOND, 20, 20, 102), Some(Offset(20)));
}

#[test]
fn what_the_leader_itself_has_not_synced_is_not_committed() {
    let mut leader = leader(&[LEADER, FIRST, SECOND]);
    fetch(&mut leader, FIRST, 20, 20, 101);
    assert_eq!(fetch(&mut leader, SECOND, 20, 20, 101), Some(Offset(10)), "the leader's own disk has no more");
    assert_eq!(leader.local_advanced(Offset(18)), Some(Offset(18)));
}

#[test]
fn high_watermark_stops_below_min_isr_and_advances_when_a_follower_is_back() {
    let mut leader = leader(&[LEADER]);
    assert!(!leader.is_enough_in_sync());
    assert_eq!(leader.local_advanced(Offset(20)), None);
    assert_eq!(fetch(&mut leader, FIRST, 20, 20, 101), None);
    let change = leader.next_isr_change().expect("it has everything");
    assert_eq!(members(&change), [LEADER, FIRST]);
    assert_eq!(change.isr[1].1, 2, "the epoch that it fetches with");
    assert_eq!(leader.next_isr_change(), None, "one at a time");
    leader.assign(&assignment(&[LEADER, FIRST], 1));
    assert_eq!(leader.refresh(brokers(&[]), at(102)), Some(Offset(20)));
}

#[test]
fn below_min_isr_the_high_watermark_passes_only_older_records_that_every_replica_has() {
    let mut leader = leader(&[LEADER]);
    leader.local_advanced(Offset(20));
    assert_eq!(fetch(&mut leader, FIRST, 9, 20, 101), None);
    assert_eq!(fetch(&mut leader, SECOND, 8, 20, 101), Some(Offset(8)));
    assert_eq!(fetch(&mut leader, SECOND, 15, 20, 102), Some(Offset(9)));
    assert_eq!(fetch(&mut leader, FIRST, 15, 20, 102), Some(Offset(10)));
}

#[test]
fn below_min_isr_the_high_watermark_passes_what_stuck_followers_have_stored() {
    for (elr, in_sync_min, expected) in [(FIRST, 2, 15), (SECOND, 2, 12), (FIRST, 3, 12)] {
        let mut leader = leader(&[LEADER]);
        leader.configure(in_sync_min, LagMax::default());
        leader.assign(&Partition { elr: [elr].into_iter().collect(), ..assignment(&[LEADER], 1) });
        leader.local_advanced(Offset(20));

        fetch(&mut leader, FIRST, 15, 20, 101);
        assert_eq!(fetch(&mut leader, SECOND, 12, 20, 101), Some(Offset(10)));
        assert_eq!(fetch(&mut leader, SECOND, 12, 20, 131), None);
        assert_eq!(fetch(&mut leader, SECOND, 12, 20, 132), Some(Offset(expected)));
    }
}

#[test]
fn below_min_isr_the_high_watermark_waits_for_an_absent_replica_if_it_is_in_the_elr_or_needed_for_the_minimum() {
    for (elr, in_sync_min, expected) in [(FIRST, 2, Some(Offset(9))), (SECOND, 2, None), (FIRST, 3, None)] {
        let mut leader = leader(&[LEADER]);
        leader.configure(in_sync_min, LagMax::default());
        leader.assign(&Partition { elr: [elr].into_iter().collect(), ..assignment(&[LEADER], 1) });
        assert_eq!(leader.refresh(brokers(&[SECOND]), at(101)), None);
        assert_eq!(fetch(&mut leader, FIRST, 9, 10, 101), expected);
    }
}

#[test]
fn a_move_does_not_stop_the_writes_of_a_partition_with_fewer_replicas_than_min_isr() {
    let one = |broker| Replicas::from(&[broker]);
    let replicas = Replicas::from(&[FIRST, LEADER]);
    let moving = Partition { replicas, adding: one(FIRST), removing: one(LEADER), ..assignment(&[LEADER], 1) };
    let mut leader = leader(&[LEADER]);
    leader.assign(&moving);
    assert_eq!(leader.local_advanced(Offset(20)), Some(Offset(20)));
    // A replica in the ELR must have every acknowledged record.
    leader.assign(&Partition { elr: one(FIRST), partition_epoch: 2, ..moving });
    assert_eq!(leader.local_advanced(Offset(30)), None);
}

#[test]
fn a_newcomer_counts_from_the_moment_in_which_it_is_proposed_and_a_leaver_until_it_has_left() {
    let mut leader = leader(&[LEADER, FIRST]);
    leader.local_advanced(Offset(20));
    fetch(&mut leader, FIRST, 20, 20, 101);
    fetch(&mut leader, SECOND, 20, 20, 101);
    assert_eq!(members(&leader.next_isr_change().expect("SECOND has caught up")), [LEADER, FIRST, SECOND]);
    leader.local_advanced(Offset(30));
    assert_eq!(fetch(&mut leader, FIRST, 30, 30, 102), None, "SECOND may be in sync already");
    leader.isr_change_answered(0, IsrOutcome::Awaited);
    assert_eq!(leader.refresh(brokers(&[]), at(103)), None, "nobody has said that it is not");
    leader.isr_change_answered(0, IsrOutcome::Refused);
    assert_eq!(leader.refresh(brokers(&[SECOND]), at(103)), Some(Offset(30)), "SECOND is fenced");
    // The follower FIRST stops fetching.
    leader.local_advanced(Offset(40));
    leader.refresh(brokers(&[SECOND]), at(140));
    assert_eq!(members(&leader.next_isr_change().expect("FIRST is late")), [LEADER]);
    assert_eq!(leader.refresh(brokers(&[SECOND]), at(141)), None, "FIRST counts until the metadata says otherwise");
}

#[test]
fn a_follower_that_the_controller_refuses_holds_up_no_other_isr_change() {
    let refuse_next = |leader: &mut Leader| {
        let change = leader.next_isr_change().expect("a change is due");
        leader.isr_change_answered(0, IsrOutcome::Refused);
        (members(&change), change.is_expansion)
    };

    let mut alone = leader(&[LEADER]);
    fetch(&mut alone, FIRST, 10, 10, 101);
    fetch(&mut alone, SECOND, 10, 10, 101);
    let proposals = [(); 3].map(|()| refuse_next(&mut alone).0);
    assert_eq!(proposals, [[LEADER, FIRST], [LEADER, SECOND], [LEADER, FIRST]]);

    let mut with_lagging = leader(&[LEADER, SECOND]);
    fetch(&mut with_lagging, FIRST, 10, 10, 140);
    assert_eq!(refuse_next(&mut with_lagging), (vec![LEADER, SECOND, FIRST], true));
    assert_eq!(refuse_next(&mut with_lagging), (vec![LEADER], false));
}

#[test]
fn a_follower_joins_only_with_all_that_was_there_when_the_epoch_began() {
    let mut leader = leader(&[LEADER, FIRST]);
    leader.local_advanced(Offset(12));
    // The high watermark is 7 and the epoch starts at 10, so offsets 8 and 9 are not enough to join the ISR.
    fetch(&mut leader, SECOND, 8, 12, 101);
    fetch(&mut leader, SECOND, 9, 12, 101);
    assert_eq!(leader.next_isr_change(), None);
    fetch(&mut leader, SECOND, 12, 12, 102);
    assert!(leader.next_isr_change().is_some());
}

#[test]
fn a_follower_that_was_caught_up_does_not_join_from_below_the_start_of_the_epoch() {
    let mut leader = leader(&[LEADER, FIRST]);
    fetch(&mut leader, SECOND, 10, 10, 101);
    // The high watermark is 7, but the previous leader may have committed the offsets 8 and 9.
    fetch(&mut leader, SECOND, 8, 10, 102);
    assert_eq!(leader.next_isr_change(), None, "it lacks records of the previous epoch");
    fetch(&mut leader, SECOND, 10, 10, 103);
    assert_eq!(members(&leader.next_isr_change().expect("it joins")), [LEADER, FIRST, SECOND]);
}

#[cfg(feature = "mutants")]
#[test]
#[should_panic(expected = "it lacks records of the previous epoch")]
fn the_planted_bug_that_joins_before_the_epoch_start_is_found() {
    crate::plant(Some(crate::Mutant::JoinBeforeEpochStart));
    a_follower_that_was_caught_up_does_not_join_from_below_the_start_of_the_epoch();
}

/// The new process may have come back with an empty disk (KIP-903).
#[test]
fn a_follower_that_has_restarted_does_not_join_by_a_fetch_of_its_earlier_process() {
    let mut leader = leader(&[LEADER, FIRST]);
    fetch(&mut leader, SECOND, 10, 10, 101);
    let restarted = brokers_in_epochs(&[], &[], |id| if id == SECOND { 9 } else { id.value().into() });
    leader.refresh(restarted, at(102));
    assert_eq!(leader.next_isr_change(), None, "its new process has not fetched");
    let (from, log_start, log_end) = (Offset(10), Offset::ZERO, Offset(10));
    let again =
        FollowerFetch { follower: SECOND, broker_epoch: 9, leader_epoch: EPOCH, from, log_start, log_end, at: at(103) };
    leader.follower_fetched(&again);
    // The controller needs the epoch to refuse the change if the follower restarts once more.
    assert_eq!(leader.next_isr_change().expect("it joins").isr[2], (SECOND, 9));
}

#[cfg(feature = "mutants")]
#[test]
#[should_panic(expected = "its new process has not fetched")]
fn the_planted_bug_that_joins_with_a_stale_broker_epoch_is_found() {
    crate::plant(Some(crate::Mutant::JoinWithStaleBrokerEpoch));
    a_follower_that_has_restarted_does_not_join_by_a_fetch_of_its_earlier_process();
}

#[test]
fn a_follower_that_the_controller_has_removed_rejoins_only_by_a_later_fetch() {
    let mut leader = leader(&[LEADER, FIRST, SECOND]);
    fetch(&mut leader, FIRST, 10, 10, 101);
    fetch(&mut leader, SECOND, 10, 10, 101);
    leader.assign(&assignment(&[LEADER, FIRST], 1));
    leader.refresh(brokers(&[]), at(1000));
    assert_eq!(leader.next_isr_change(), None);
    fetch(&mut leader, SECOND, 10, 10, 1000);
    assert_eq!(members(&leader.next_isr_change().expect("it rejoins")), [LEADER, FIRST, SECOND]);
}

#[test]
fn a_fetch_of_an_earlier_process_of_the_follower_says_nothing() {
    let mut leader = leader(&[LEADER, FIRST]);
    leader.local_advanced(Offset(20));
    fetch(&mut leader, FIRST, 12, 20, 101);
    let (from, log_start, log_end) = (Offset(20), Offset::ZERO, Offset(20));
    let late =
        FollowerFetch { follower: FIRST, broker_epoch: 1, leader_epoch: EPOCH, from, log_start, log_end, at: at(102) };
    assert_eq!(leader.follower_fetched(&late), None);
    assert_eq!(leader.high_watermark(), Offset(12));
}

/// Any client can put a replica id into a Fetch. With a wrong broker epoch the Fetch is ignored and does not displace
/// the real follower.
#[test]
fn a_fetch_with_a_broker_epoch_that_nobody_has_does_not_hide_the_follower() {
    let mut leader = leader(&[LEADER, FIRST]);
    leader.local_advanced(Offset(20));
    let (from, log_start, log_end) = (Offset(20), Offset::ZERO, Offset(20));
    let made_up = FollowerFetch {
        follower: FIRST,
        broker_epoch: i64::MAX,
        leader_epoch: EPOCH,
        from,
        log_start,
        log_end,
        at: at(101),
    };
    assert_eq!(leader.follower_fetched(&made_up), None, "it does not say what FIRST has");
    assert_eq!(fetch(&mut leader, FIRST, 15, 20, 102), Some(Offset(15)));
    assert_eq!(fetch(&mut leader, FIRST, 20, 20, 103), Some(Offset(20)));
}

#[test]
fn a_follower_under_steady_load_is_in_sync_though_it_never_reaches_the_end() {
    let mut leader = leader(&[LEADER, FIRST]);
    for step in 0..100 {
        let end = 100 * (step + 2);
        leader.local_advanced(Offset(end));
        // The follower fetches at the previous log end offset.
        fetch(&mut leader, FIRST, end - 100, end, 101 + step as u64);
        assert_eq!(leader.next_isr_change(), None, "at {step} s");
    }
    assert_eq!(leader.high_watermark(), Offset(10_000));
}

#[test]
fn a_follower_without_progress_leaves_the_isr_although_it_keeps_fetching() {
    let mut leader = leader(&[LEADER, FIRST]);
    leader.local_advanced(Offset(20));
    for second in 101..131 {
        fetch(&mut leader, FIRST, 12, 20 + second as i64, second);
        assert_eq!(leader.next_isr_change(), None, "at {second} s");
    }
    fetch(&mut leader, FIRST, 12, 200, 132);
    assert_eq!(members(&leader.next_isr_change().expect("it is late")), [LEADER]);
}

#[test]
fn a_wiped_follower_comes_back_with_less_than_it_had() {
    let mut leader = leader(&[LEADER, FIRST, SECOND]);
    leader.local_advanced(Offset(20));
    fetch(&mut leader, FIRST, 20, 20, 101);
    fetch(&mut leader, SECOND, 20, 20, 101);
    fetch(&mut leader, FIRST, 0, 20, 102);
    leader.local_advanced(Offset(30));
    assert_eq!(fetch(&mut leader, SECOND, 30, 30, 103), None, "FIRST has nothing and counts");
    assert_eq!(leader.high_watermark(), Offset(20), "it never falls");
}

#[test]
fn records_that_a_follower_has_lost_since_its_fetch_are_not_committed() {
    let mut leader = leader(&[LEADER, FIRST, SECOND]);
    leader.local_advanced(Offset(20));
    fetch(&mut leader, FIRST, 20, 20, 101);
    fetch(&mut leader, FIRST, 12, 20, 102);
    assert_eq!(fetch(&mut leader, SECOND, 20, 20, 103), Some(Offset(12)), "FIRST has lost the rest");
}

#[cfg(feature = "mutants")]
#[test]
#[should_panic(expected = "FIRST has lost the rest")]
fn the_planted_bug_that_keeps_the_highest_fetch_offset_is_found() {
    crate::plant(Some(crate::Mutant::KeepHighestFetchOffset));
    records_that_a_follower_has_lost_since_its_fetch_are_not_committed();
}

#[test]
fn a_client_s_epoch_is_checked_if_it_names_one() {
    let leader = leader(&[LEADER]);
    assert_eq!(leader.check_epoch(None), Ok(()));
    assert_eq!(leader.check_epoch(Some(LeaderEpoch(4))), Ok(()));
    assert_eq!(leader.check_epoch(Some(LeaderEpoch(3))), Err(EpochError::Fenced));
    assert_eq!(leader.check_epoch(Some(LeaderEpoch(5))), Err(EpochError::Unknown));
}

#[test]
fn what_is_deleted_is_gone_once_no_living_replica_has_it() {
    let mut leader = leader(&[LEADER, FIRST, SECOND]);
    let begins = |leader: &mut Leader, follower: BrokerId, log_start: i64| {
        let (broker_epoch, log_start) = (follower.value().into(), Offset(log_start));
        let (from, log_end, at) = (Offset(10), Offset(10), at(101));
        leader.follower_fetched(&FollowerFetch {
            follower,
            broker_epoch,
            leader_epoch: EPOCH,
            from,
            log_start,
            log_end,
            at,
        });
    };
    begins(&mut leader, FIRST, 5);
    assert_eq!(leader.low_watermark(Offset(5)), Offset::ZERO, "the second has not shown where it begins");
    begins(&mut leader, SECOND, 3);
    assert_eq!(leader.low_watermark(Offset(5)), Offset(3));
    leader.refresh(brokers(&[SECOND]), at(102));
    assert_eq!(leader.low_watermark(Offset(5)), Offset(5), "one that is away deletes when it is back");
}

/// Returns a leader with `replica.lag.max.messages=5`, whose followers were caught up at offset 10 in second 100.
fn leader_with_message_limit(log_end: i64) -> Leader {
    let mut leader = leader(&[LEADER, FIRST, SECOND]);
    leader.configure(2, LagMax { messages: Some(5), ..LagMax::default() });
    fetch(&mut leader, FIRST, 10, 10, 100);
    fetch(&mut leader, SECOND, 10, 10, 100);
    leader.local_advanced(Offset(log_end));
    fetch(&mut leader, FIRST, 11, log_end, 100);
    leader
}

#[test]
fn a_lag_in_messages_removes_followers_after_two_seconds_but_not_below_the_min_isr() {
    for (log_end, second, isr) in [(15, 103, None), (5_000, 102, None), (17, 103, Some(vec![LEADER, FIRST]))] {
        let mut leader = leader_with_message_limit(log_end);
        leader.update(brokers(&[]), at(second));
        assert_eq!(leader.next_isr_change().map(|change| members(&change)), isr, "{log_end} in second {second}");
    }
}

#[test]
fn a_lag_in_messages_does_nothing_during_a_takeover() {
    let mut leader = leader_with_message_limit(5_000);
    leader.update(brokers_with(&[], &[metadata::takeover::FEATURE]), at(110));
    assert_eq!(leader.next_isr_change(), None);
}

/// Returns a leader that has 20 records, as has `FIRST`, while `SECOND` has stopped at 10. The stall timeout is 2 s.
fn leader_with_silent_follower(isr: &[BrokerId], in_sync_min: usize) -> Leader {
    let mut leader = leader(isr);
    leader.configure(in_sync_min, LagMax { stall: Some(Duration::from_secs(2)), ..LagMax::default() });
    fetch(&mut leader, SECOND, 10, 10, 100);
    leader.local_advanced(Offset(20));
    fetch(&mut leader, FIRST, 20, 20, 100);
    leader
}

/// Runs as many stall checks as make up one timeout, and returns the followers found stalled.
fn stalled(leader: &mut Leader, is_own_disk_stalling: bool, seconds: u64) -> Vec<BrokerId> {
    (0..=STALL_CHECKS).flat_map(|_| leader.check_stalls(is_own_disk_stalling, at(seconds)).stalled).collect()
}

#[test]
fn a_silent_follower_leaves_early_and_rejoins_after_a_backoff() {
    let mut leader = leader_with_silent_follower(&[LEADER, FIRST, SECOND], 2);
    assert_eq!(stalled(&mut leader, false, 102), [SECOND]);
    assert_eq!(members(&leader.next_isr_change().expect("it leaves")), [LEADER, FIRST]);
    assert_eq!(leader.refresh(brokers(&[]), at(102)), None, "it counts until the metadata says otherwise");
    leader.assign(&assignment(&[LEADER, FIRST], 1));
    assert_eq!(leader.refresh(brokers(&[]), at(110)), Some(Offset(20)));
    fetch(&mut leader, SECOND, 20, 20, 110);
    assert_eq!(leader.next_isr_change(), None);
    fetch(&mut leader, SECOND, 20, 20, 112);
    assert_eq!(members(&leader.next_isr_change().expect("it rejoins")), [LEADER, FIRST, SECOND]);
}

#[test]
fn an_early_removal_keeps_min_isr_and_two_replicas() {
    assert_eq!(stalled(&mut leader_with_silent_follower(&[LEADER, FIRST, SECOND], 3), false, 102), []);
    assert_eq!(stalled(&mut leader_with_silent_follower(&[LEADER, SECOND], 1), false, 102), []);
    let mut leader = leader_with_silent_follower(&[LEADER, FIRST, SECOND], 1);
    assert_eq!(stalled(&mut leader, false, 102), [SECOND]);
    leader.assign(&assignment(&[LEADER, SECOND], 1));
    assert_eq!(leader.next_isr_change(), None, "FIRST was fenced before the change was asked for");
}

#[test]
fn a_follower_is_not_stalled_if_it_fetches_or_the_leader_was_paused_or_its_disk_stalls() {
    let mut leader = leader_with_silent_follower(&[LEADER, FIRST, SECOND], 2);
    assert_eq!(leader.check_stalls(false, at(110)).stalled[..], [], "ten seconds are one check");
    assert_eq!(stalled(&mut leader, true, 112), []);
    for second in 112..128 {
        fetch(&mut leader, SECOND, 11, 20, second);
        (0..4).for_each(|_| assert_eq!(leader.check_stalls(false, at(second)).stalled[..], []));
    }
}

#[test]
fn a_silent_follower_outside_the_isr_stops_holding_back_the_high_watermark() {
    let mut leader = leader_with_silent_follower(&[LEADER, FIRST], 2);
    assert_eq!(leader.high_watermark(), Offset(10), "SECOND had caught up");
    assert_eq!(stalled(&mut leader, false, 102), [SECOND]);
    assert_eq!(leader.refresh(brokers(&[]), at(102)), Some(Offset(20)));
}

#[test]
fn a_follower_outside_the_isr_that_appends_nothing_stops_holding_back_the_high_watermark() {
    let mut leader = leader_with_silent_follower(&[LEADER, FIRST], 2);
    assert_eq!(fetch(&mut leader, SECOND, 10, 20, 102), None);
    assert_eq!(fetch(&mut leader, SECOND, 11, 20, 103), Some(Offset(11)));
    assert_eq!(fetch(&mut leader, SECOND, 11, 20, 105), None);
    assert_eq!(fetch(&mut leader, SECOND, 11, 20, 106), Some(Offset(20)));
}

#[test]
fn a_fetch_that_is_noted_after_a_later_one_does_not_take_the_follower_back() {
    let mut leader = leader(&[LEADER, FIRST]);
    fetch(&mut leader, SECOND, 10, 10, 102);
    fetch(&mut leader, SECOND, 3, 10, 101);
    assert_eq!(leader.followers().last(), Some((SECOND, Some(Offset(10)))));
}

#[test]
fn a_follower_outside_the_isr_is_awaited_once_it_has_reached_the_end_of_its_previous_fetch() {
    let mut leader = leader(&[LEADER, FIRST]);
    leader.local_advanced(Offset(30));
    let mut is_awaited = |from, log_end, seconds| {
        fetch(&mut leader, SECOND, from, log_end, seconds);
        leader.standing_outside_isr(SECOND, Offset(from)).map(|standing| standing.is_awaited)
    };
    assert_eq!(
        [is_awaited(0, 10, 101), is_awaited(9, 20, 102), is_awaited(20, 30, 103)],
        [false, false, true].map(Some)
    );
    assert!(leader.standing_outside_isr(FIRST, Offset(30)).is_none());
}

/// Lets a follower fetch at offset 10 in a session, and returns the session if the partition may be idle in it.
fn idle(leader: &mut Leader, follower: BrokerId, seconds: u64) -> Option<Arc<LastFetch>> {
    let session = Arc::new(LastFetch::default());
    session.advance(at(seconds));
    fetch(leader, follower, 10, 10, seconds);
    leader.join_session(follower, Offset(10), &session).then_some(session)
}

#[test]
fn an_idle_follower_is_caught_up_as_of_its_sessions_last_fetch_before_the_news() {
    let mut leader = leader(&[LEADER, FIRST]);
    let session = idle(&mut leader, FIRST, 101).expect("it has all records");
    assert!(!leader.needs_lag_checks());
    session.advance(at(1000));
    leader.local_advanced(Offset(11));
    assert!(leader.needs_lag_checks());
    leader.refresh(brokers(&[]), at(1029));
    assert_eq!(leader.next_isr_change(), None);
    leader.leave_session(&session);
    session.advance(at(1029));
    assert_eq!(leader.fetched_at(FIRST), Some(at(1000)));
    leader.refresh(brokers(&[]), at(1031));
    assert_eq!(leader.next_isr_change().as_ref().map(members), Some(vec![LEADER]));
}

#[test]
fn lag_checks_go_on_until_a_follower_outside_the_isr_no_longer_counts() {
    let mut leader = leader(&[LEADER, FIRST]);
    assert!(leader.needs_lag_checks(), "an ISR member has not fetched in this epoch");
    fetch(&mut leader, FIRST, 10, 10, 101);
    fetch(&mut leader, SECOND, 10, 10, 101);
    assert!(leader.needs_lag_checks());
    leader.refresh(brokers(&[]), at(132));
    assert!(!leader.needs_lag_checks());
}

#[test]
fn a_follower_is_not_idle_while_noting_its_fetches_may_change_something() {
    let mut outside = leader(&[LEADER, FIRST]);
    assert!(idle(&mut outside, FIRST, 101).is_some());
    assert!(idle(&mut outside, SECOND, 101).is_none(), "it is outside the ISR");

    let mut leader = leader(&[LEADER, FIRST, SECOND]);
    assert!(idle(&mut leader, FIRST, 101).is_none(), "the high watermark waits for the other follower");
    let session = idle(&mut leader, SECOND, 101).expect("all is committed");
    session.advance(at(102));
    assert!(!leader.join_session(FIRST, Offset(10), &session), "the session's last Fetch was not noted");

    fetch(&mut leader, SECOND, 8, 10, 103);
    assert!(!leader.is_idle_in_session(SECOND), "a late Fetch of another connection has replaced the offset");
    assert!(!leader.join_session(SECOND, Offset(10), &session));
}

#[test]
fn a_fetch_that_was_checked_in_an_earlier_leader_epoch_says_nothing() {
    let mut leader = leader(&[LEADER, FIRST]);
    let (from, log_start, log_end, leader_epoch) = (Offset(10), Offset::ZERO, Offset(10), LeaderEpoch(2));
    let late = FollowerFetch { follower: FIRST, broker_epoch: 2, leader_epoch, from, log_start, log_end, at: at(101) };
    assert_eq!(leader.follower_fetched(&late), None);
    assert_eq!(fetch(&mut leader, FIRST, 10, 10, 101), Some(Offset(10)));
}

#[test]
fn a_late_isr_check_does_not_bring_back_older_brokers() {
    let (mut leader, mut image) = (leader(&[LEADER, FIRST]), Image::default());
    image.position.offset = Offset(50);
    leader.update(Arc::new(LiveBrokers::of(&image, "PLAINTEXT")), at(101));
    leader.update(brokers(&[]), at(102));
    assert!(!leader.brokers.is_active(FIRST));
}

#[test]
fn the_high_watermark_waits_for_a_returning_follower_only_if_its_log_has_not_gone_back() {
    for (from, is_awaited) in [(10, true), (9, false), (0, false)] {
        let mut leader = leader(&[LEADER, FIRST, SECOND]);
        fetch(&mut leader, SECOND, 10, 10, 101);
        leader.assign(&assignment(&[LEADER, FIRST], 1));
        fetch(&mut leader, FIRST, 10, 10, 101);
        leader.local_advanced(Offset(20));
        assert_eq!(leader.standing_outside_isr(SECOND, Offset(from)).unwrap().is_awaited, is_awaited);
        fetch(&mut leader, SECOND, from, 20, 102);
        assert_eq!(fetch(&mut leader, FIRST, 20, 20, 102), (!is_awaited).then_some(Offset(20)), "from {from}");
    }
}

#[test]
fn only_a_live_follower_that_gets_on_holds_back_the_cleaner() {
    let mut leader = leader(&[LEADER, FIRST]);
    fetch(&mut leader, SECOND, 3, 10, 200);
    fetch(&mut leader, SECOND, 3, 10, 700);
    let holds = |leader: &Leader, end, seconds| leader.is_copied_below(Offset(end), at(seconds));
    assert_eq!([holds(&leader, 4, 799), holds(&leader, 3, 799), holds(&leader, 4, 800)], [true, false, false]);
    leader.update(brokers(&[SECOND]), at(701));
    assert!(!holds(&leader, 4, 701));
}
