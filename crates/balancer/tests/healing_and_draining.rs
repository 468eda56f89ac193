//! Replicas that are lost, or on a draining broker.

use balancer::cluster_model::Mobility;
use balancer::plan::{Cause, Plan, Reason};

use crate::cluster::{Cluster, GIB, bytes_of};

fn new_replicas(plan: &Plan) -> Vec<&[i32]> {
    plan.moves.iter().map(|planned| planned.new_replicas.as_slice()).collect()
}

fn causes(plan: &Plan) -> Vec<(Reason, Cause, u64)> {
    plan.blocked.iter().map(|blocked| (blocked.reason, blocked.cause, blocked.partitions)).collect()
}

#[test]
fn the_replicas_of_a_dead_broker_are_spread_over_the_others() {
    let mut cluster = Cluster::of(5);
    cluster.add_topic("orders", 20, 3, &[1, 2, 3, 4, 5], GIB);
    cluster.lose(5);
    assert_eq!(bytes_of(&cluster.settle()), 12 * GIB);
    assert_eq!(cluster.replica_counts(), [15, 15, 15, 15, 0]);
}

#[test]
fn the_fewest_in_sync_copies_heal_first_then_internal_topics_then_the_smallest() {
    let mut cluster = Cluster::of(5);
    cluster.add_partition("a-large", &[1, 2, 5], 2 * GIB);
    cluster.add_partition("b-small", &[1, 2, 5], GIB);
    cluster.add_partition("__internal", &[1, 2, 5], 3 * GIB);
    cluster.add_partition("last-copy", &[1, 4, 5], 4 * GIB);
    cluster.lose(4);
    cluster.lose(5);
    let topics: Vec<String> = cluster.plan().moves.into_iter().map(|planned| planned.topic).collect();
    assert_eq!(topics, ["last-copy", "__internal", "b-small", "a-large"]);
    cluster.goals.moves_max = 1;
    assert_eq!(cluster.plan().moves[0].topic, "last-copy");
}

#[test]
fn two_lost_replicas_are_rebuilt_one_after_the_other() {
    let mut cluster = Cluster::of(5);
    cluster.add_partition("orders", &[1, 2, 3], GIB);
    cluster.lose(2);
    cluster.lose(3);
    assert_eq!(new_replicas(&cluster.preview()), [[1, 4, 5]]);
    let first = cluster.plan();
    assert_eq!(new_replicas(&first), [[1, 4, 3]]);
    let partition = cluster.begin(&first.moves[0]);
    assert_eq!(cluster.plan(), Plan::default());
    cluster.finish(partition);
    assert_eq!(new_replicas(&cluster.plan()), [[1, 4, 5]]);
}

#[test]
fn a_replica_in_an_offline_directory_is_rebuilt_on_another_broker() {
    let mut cluster = Cluster::of(4);
    cluster.add_partition("orders", &[1, 2, 3], GIB);
    cluster.lose_replicas(2);
    assert_eq!(new_replicas(&cluster.plan()), [[1, 4, 3]]);
}

#[test]
fn a_replica_on_an_unregistered_broker_is_rebuilt() {
    let mut cluster = Cluster::of(4);
    cluster.add_partition("orders", &[1, 2, 4], GIB);
    cluster.lose(4);
    cluster.model.brokers.pop();
    assert_eq!(new_replicas(&cluster.plan()), [[1, 2, 3]]);
}

#[test]
fn healing_keeps_the_racks_even_if_that_means_a_fuller_broker() {
    let mut cluster = Cluster::in_racks("abcac");
    cluster.add_partition("orders", &[1, 2, 3], GIB);
    cluster.add_partition("logs", &[5], 100 * GIB);
    cluster.lose(3);
    let plan = cluster.plan();
    assert_eq!(new_replicas(&plan), [[1, 2, 5]]);
    assert!(plan.warnings.is_empty());
}

#[test]
fn healing_gives_up_a_rack_that_has_no_broker_left_but_a_drain_does_not() {
    let mut cluster = Cluster::in_racks("abca");
    cluster.add_partition("orders", &[1, 2, 3], GIB);
    cluster.drain(3);
    let plan = cluster.plan();
    assert!(plan.moves.is_empty());
    assert_eq!(
        plan.blocked[0].message,
        "1 replica cannot leave broker 3: each possible target would leave the partition in too few racks. Add a \
         broker in rack c or in a further rack, or choose a target with `ottla partition move`."
    );

    cluster.lose(3);
    let plan = cluster.plan();
    assert_eq!(new_replicas(&plan), [[1, 2, 4]]);
    assert!(plan.warnings[0].starts_with("Healing broker 3 leaves 1 partition in fewer racks"), "{plan:?}");
}

#[test]
fn five_brokers_become_three_and_the_preview_has_all_bytes() {
    let mut cluster = Cluster::of(5);
    cluster.add_topic("orders", 30, 3, &[1, 2, 3, 4, 5], GIB);
    cluster.drain(4);
    cluster.drain(5);
    assert_eq!(bytes_of(&cluster.preview().moves), 36 * GIB);
    assert_eq!(bytes_of(&cluster.settle()), 36 * GIB);
    assert_eq!(cluster.replica_counts(), [30, 30, 30, 0, 0]);
    assert_eq!(cluster.leader_counts(), [10, 10, 10, 0, 0]);
}

#[test]
fn a_drain_needs_as_many_brokers_as_replicas() {
    let mut cluster = Cluster::of(4);
    cluster.add_topic("orders", 4, 3, &[1, 2, 3, 4], GIB);
    cluster.drain(3);
    cluster.drain(4);
    let preview = cluster.preview();
    assert_eq!(preview.blocked.iter().map(|blocked| blocked.partitions).sum::<u64>(), 4);
    assert!(preview.blocked.iter().all(|blocked| blocked.cause == Cause::NoTarget));
    assert!(preview.blocked[0].message.contains("Add a broker"));
}

#[test]
fn the_only_replica_is_drained_but_cannot_be_healed() {
    let mut cluster = Cluster::of(2);
    cluster.add_partition("orders", &[2], GIB);
    cluster.drain(2);
    assert_eq!(new_replicas(&cluster.plan()), [[1]]);
    cluster.lose(2);
    assert!(cluster.plan().moves.is_empty());
    assert_eq!(causes(&cluster.plan()), [(Reason::Heal, Cause::NoLeader, 1)]);
}

#[test]
fn a_pinned_partition_is_drained_and_a_cancelled_one_is_not() {
    let mut cluster = Cluster::of(2);
    cluster.add_partition("pinned", &[2], GIB).mobility = Mobility::Pinned;
    cluster.add_partition("cancelled", &[2], GIB).mobility = Mobility::Cancelled;
    cluster.drain(2);
    let plan = cluster.plan();
    assert_eq!((plan.moves.len(), plan.moves[0].topic.as_str()), (1, "pinned"));
    assert_eq!(causes(&plan), [(Reason::Drain, Cause::Cancelled, 1)]);
}

#[test]
fn a_target_to_which_a_move_has_failed_is_avoided() {
    let mut cluster = Cluster::of(3);
    cluster.add_partition("orders", &[1], GIB).excluded_targets = vec![2];
    cluster.drain(1);
    assert_eq!(new_replicas(&cluster.plan()), [[3]]);
    cluster.model.partitions[0].excluded_targets.push(3);
    assert_eq!(causes(&cluster.plan()), [(Reason::Drain, Cause::NoTarget, 1)]);
}

#[test]
fn a_broker_gets_no_more_replicas_than_its_limit_allows() {
    let mut cluster = Cluster::of(5);
    cluster.add_topic("orders", 6, 3, &[1, 2, 3], GIB);
    cluster.lose(3);
    cluster.broker(4).replica_room = Some(1);
    cluster.broker(5).replica_room = Some(3);
    let plan = cluster.plan();
    let gets = |broker| new_replicas(&plan).iter().filter(|replicas| replicas.contains(&broker)).count();
    assert_eq!([gets(4), gets(5)], [1, 3]);
    assert_eq!(causes(&plan), [(Reason::Heal, Cause::NoSpace, 2)]);
    assert!(plan.blocked[0].message.contains("ottla.replicas.max"));
}
