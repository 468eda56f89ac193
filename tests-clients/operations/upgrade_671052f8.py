"""Clusters of commit 671052f8 are upgraded under load, like those of `upgrade.py`. That release also heals, and has log directories.

The variable OTTLA_OLD is the path of its binary.
"""

import time

import upgrade
from directories import directories_with, move
from nodes import Cluster, expect_equal, run, wait_until
from shapes import needs
from upgrade import OLD, check_mixed_cluster, make_active, restart, start_old_cluster
from workload import TOPICS


def a_mixed_cluster_heals_onto_an_old_broker_and_can_be_rolled_back(cluster):
    def isrs():
        return [isr for topic in TOPICS for _, isr in cluster.partitions(topic)]

    clients = start_old_cluster(cluster)
    cluster[4].binary = OLD
    cluster.start(4)
    for node_id in cluster.voters:
        restart(cluster, clients, cluster[node_id], cluster.binary)
    lost = next(node_id for node_id in cluster.voters if node_id != make_active(cluster, clients, cluster.binary).id)
    cluster.ottla("config", "set", "broker", "default", "ottla.heal.after.ms=5000")
    cluster.kill(lost)
    healed = sorted({1, 2, 3, 4} - {lost})
    wait_until(lambda: (found := isrs()) and all(isr == healed for isr in found), "broker 4 has replaced the lost broker", 240)
    cluster.ottla("config", "set", "broker", "default", "ottla.heal.after.ms=-1")
    cluster.start(lost)
    for node_id in cluster.voters:
        restart(cluster, clients, cluster[node_id], OLD)
    clients.finish_and_check()


def a_log_that_a_dropped_move_has_left_in_its_old_directory_is_served(cluster):
    """On a broker without the active controller, the old release changes the metadata and then deletes the copy."""
    cluster.voters = [1]
    broker = cluster[2]
    broker.log_dirs = [broker.home / "first", broker.home / "second"]
    cluster[1].binary = broker.binary = OLD
    broker.start()
    cluster.start_all()
    cluster.create_topic("letters", [[2]])
    written = cluster.produce("letters", 1000, size=1000)
    (source,) = wait_until(lambda: directories_with(broker, "letters", 0), "the log has a file")
    (target,) = set(broker.log_dirs) - {source}

    def is_leaderless_after_a_move_and_a_restart():
        move(broker, "letters", 0, target)
        time.sleep(3)  # The old release logs nothing about the move. If it has not ended by now, it is tried again.
        broker.stop()
        broker.start().wait_until_ready()
        return [leader for leader, _ in cluster.partitions("letters")] == [-1]

    wait_until(is_leaderless_after_a_move_and_a_restart, "the old release has lost sight of the log")
    for node in (broker, cluster[1]):
        node.stop()
        node.binary = cluster.binary
        node.start().wait_until_ready()
    expect_equal(cluster.consume("letters"), written, "the records")
    cluster.wait_until_healthy()


def replace_in_turn(cluster: Cluster, *steps: tuple[list[int], object]) -> None:
    """Each step restarts some nodes, one by one, with a binary."""
    clients = start_old_cluster(cluster)
    for step, (ids, binary) in enumerate(steps):
        for node_id in ids:
            restart(cluster, clients, cluster[node_id], binary)
        check_mixed_cluster(cluster, f"step-{step}")
    clients.finish_and_check()


@needs("separate", "2-dirs")
def separate_controllers_are_upgraded_before_brokers_with_two_directories(cluster: Cluster) -> None:
    replace_in_turn(cluster, (cluster.voters, cluster.binary), (cluster.brokers, cluster.binary))


@needs("separate", "2-dirs")
def brokers_with_two_directories_are_upgraded_before_separate_controllers_and_rolled_back(cluster: Cluster) -> None:
    replace_in_turn(cluster, (cluster.brokers, cluster.binary), (cluster.voters, cluster.binary), (cluster.first_nodes, OLD))


@needs("separate", "2-dirs")
def separate_controllers_and_brokers_with_two_directories_are_killed_and_then_upgraded(cluster: Cluster) -> None:
    upgrade.upgrade_all_at_once(cluster, lambda: cluster.kill(*cluster.first_nodes))


if __name__ == "__main__":
    plain = (
        a_log_that_a_dropped_move_has_left_in_its_old_directory_is_served,
        a_mixed_cluster_heals_onto_an_old_broker_and_can_be_rolled_back,
        upgrade.node_by_node_under_an_old_controller,
        upgrade.node_by_node_under_a_new_controller,
        upgrade.all_nodes_are_stopped_and_then_upgraded,
        upgrade.all_nodes_are_killed_and_then_upgraded,
    )
    run(*map(needs("plain"), plain),
        separate_controllers_are_upgraded_before_brokers_with_two_directories,
        brokers_with_two_directories_are_upgraded_before_separate_controllers_and_rolled_back,
        separate_controllers_and_brokers_with_two_directories_are_killed_and_then_upgraded,
        side_by_side=2, all_need=["no-racks", "equal-configs"])
