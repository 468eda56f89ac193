//! Every planted bug must break an invariant. Not every seed finds a bug, so each bug is tried with many seeds.
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::Mutant;
use super::cluster_formation::two_new_disks_of_three;
use super::duplicate_nodes::a_copy_joins_the_leader;
use super::faults::{DEFAULT_FAULTS, Faults};
use super::restored_disks::{Restored, the_complete_voter_returns_in_time};
use super::scenarios::run_scenario;
use super::simulation::World;
use super::static_quorums::{a_replaced_voter_meets_a_deposed_leader, a_voter_is_replaced_between_two_votes};

fn assert_found(seeds: u64, scenario: impl Fn(u64)) {
    let found = (0..seeds).find(|seed| catch_unwind(AssertUnwindSafe(|| scenario(*seed))).is_err());
    println!("found by seed {found:?}");
    assert!(found.is_some(), "{seeds} seeds have not found the bug");
}

fn assert_found_in(faults: Faults, bug: Mutant) {
    assert_found(5_000, |seed| drop(run_scenario(seed, faults, Some(bug))));
}

#[test]
fn a_fetch_before_the_sync_is_found() {
    assert_found_in(DEFAULT_FAULTS, Mutant::FetchBeforeSync);
}

#[test]
fn a_forgotten_vote_is_found() {
    assert_found_in(DEFAULT_FAULTS, Mutant::ForgetVote);
}

#[test]
fn a_leader_that_goes_on_after_its_restart_is_found() {
    assert_found_in(DEFAULT_FAULTS, Mutant::LeadOnAfterRestart);
}

#[test]
fn a_leader_that_counts_what_it_has_not_synced_is_found() {
    assert_found_in(DEFAULT_FAULTS, Mutant::LeaderCountsUnsynced);
}

#[test]
fn a_vote_for_an_old_log_is_found() {
    assert_found_in(DEFAULT_FAULTS, Mutant::VoteForAnyLog);
}

#[test]
fn a_vote_without_a_comparison_of_logs_after_a_start_is_found() {
    for restored in [Restored::Follower, Restored::Leader] {
        for restarts in [false, true] {
            assert_found(10, |seed| {
                the_complete_voter_returns_in_time(seed, restored, restarts, Some(Mutant::VoteAtOnceAfterStart));
            });
        }
    }
}

#[test]
fn the_vote_of_who_has_lost_something_is_found() {
    assert_found_in(Faults { damage: 0.05, ..DEFAULT_FAULTS }, Mutant::VoteThoughSuspect);
}

#[test]
fn the_vote_of_a_new_disk_in_the_old_one_s_name_is_found() {
    assert_found_in(Faults { wipe: 0.05, ..DEFAULT_FAULTS }, Mutant::VoteAsAnother);
}

#[test]
fn the_second_vote_of_a_static_voter_is_found() {
    assert_found(10, |seed| a_voter_is_replaced_between_two_votes(seed, Some(Mutant::TrustNewStaticVoter)));
}

#[test]
fn a_static_voter_that_counts_for_a_deposed_leader_is_found() {
    assert_found(50, |seed| a_replaced_voter_meets_a_deposed_leader(seed, Some(Mutant::SkipEpochRecovery)));
}

/// Figure 8 of the Raft paper: records of an old epoch are not committed just because a majority holds them. A log with
/// a higher last epoch may still win an election and replace them.
fn an_old_epoch_reaches_a_majority(seed: u64, bug: Option<Mutant>) {
    let mut world = World::new(seed);
    world.bug = bug;
    world.refusals = 0.0; // Without refused connections, the random election timeouts pick the next leader.
    let all = world.start_cluster(3);
    world.run_ms(1_000);
    let first = world.leader().expect("a leader is elected without faults");
    let others: Vec<usize> = all.iter().copied().filter(|node| *node != first).collect();
    // The first leader is isolated, and appends more batches than one fetch can return.
    world.partitions = others.iter().map(|other| (first, *other)).collect();
    (0..12).for_each(|_| assert!(world.propose(first)));
    world.run_ms(50);
    world.crash(first);
    // The second leader has only the first batch of its epoch, and no other node has that batch.
    let second = loop {
        world.run_ms(1);
        if let Some(leader) = world.leader() {
            break leader;
        }
    };
    world.partitions = vec![(others[0], others[1])];
    world.run_ms(60);
    world.crash(second);
    // The first leader is elected again, and replicates its old records before the first batch of its new epoch.
    let committed = world.invariants.end();
    world.partitions.clear();
    world.start(first);
    for _ in 0..3_000 {
        world.run_ms(1);
        if world.invariants.end() > committed {
            break;
        }
    }
    world.crash(first);
    world.start(second);
    world.run_ms(2_000);
    world.assert_converges();
}

#[test]
fn a_commit_of_an_old_epoch_is_found() {
    (0..10).for_each(|seed| an_old_epoch_reaches_a_majority(seed, None));
    assert_found(10, |seed| an_old_epoch_reaches_a_majority(seed, Some(Mutant::CommitOldEpochs)));
}

#[test]
fn two_changes_of_voters_at_once_are_found() {
    assert_found_in(Faults { remove: 0.3, ..DEFAULT_FAULTS }, Mutant::TwoChangesAtOnce);
}

#[test]
fn a_cluster_formed_by_a_majority_is_found() {
    assert_found(1, |_| two_new_disks_of_three(Some(Mutant::FormByMajority)));
}

#[test]
fn a_copy_that_acts_beside_its_original_is_found() {
    assert_found(10, |seed| drop(a_copy_joins_the_leader(seed, Some(Mutant::SkipDuplicateCheck))));
}
