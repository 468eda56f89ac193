"""Clusters of an earlier release are upgraded while clients write, read as a group and run transactions. Every record is checked.

The variable OTTLA_OLD is the path of the earlier release's binary.
"""

import os
import signal
import sys

from api_client import Api, basic, plain, start
from nodes import expect, expect_equal, run, wait_until
from workload import KEYS, PARTITIONS, TOPICS, Clients

OLD = os.environ.get("OTTLA_OLD") or sys.exit("set OTTLA_OLD to the path of the earlier release's binary")
ASSIGNMENT = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]


def start_old_cluster(cluster):
    for node_id in cluster.first_nodes:
        cluster[node_id].binary = OLD
    cluster.start_all(KEYS)
    for topic in TOPICS:
        cluster.create_topic(topic, ASSIGNMENT)
    clients = Clients(cluster)
    clients.wait_for_progress()
    return clients


def restart(cluster, clients, node, binary, by=signal.SIGTERM):
    node.stop(by)
    clients.wait_for_progress()
    node.binary = binary
    node.start()
    cluster.wait_until_healthy()
    clients.wait_for_progress()


def check_mixed_cluster(cluster, name):
    """A topic can be created and used, and the commands of the earlier release work too."""
    cluster.create_topic(name, ASSIGNMENT)
    for partition in PARTITIONS:
        written = cluster.produce(name, 10, partition)
        expect_equal(cluster.consume(name, partition), written, f"the records of {name}-{partition}")
    new, cluster.binary = cluster.binary, OLD
    cluster.wait_until_healthy()
    cluster.binary = new


def make_active(cluster, clients, binary):
    """Restarts the active controller until one of this release is elected."""
    for _ in range(20):
        active = cluster[cluster.active_controller()]
        if active.binary == binary:
            return active
        restart(cluster, clients, active, active.binary)
    return expect(False, f"no node of {binary} was elected")


def node_by_node_under_an_old_controller(cluster):
    clients = start_old_cluster(cluster)
    for step in range(2):
        active = make_active(cluster, clients, OLD)
        restart(cluster, clients, next(node for node in cluster.running() if node.binary == OLD and node != active), cluster.binary)
        make_active(cluster, clients, OLD)
        check_mixed_cluster(cluster, f"mixed-{step}")
    restart(cluster, clients, next(node for node in cluster.running() if node.binary != OLD), cluster.binary, signal.SIGKILL)
    restart(cluster, clients, next(node for node in cluster.running() if node.binary == OLD), cluster.binary)
    clients.finish_and_check()


def node_by_node_under_a_new_controller(cluster):
    clients = start_old_cluster(cluster)
    restart(cluster, clients, cluster[1], cluster.binary)
    for node in (cluster[2], cluster[3]):
        make_active(cluster, clients, cluster.binary)
        check_mixed_cluster(cluster, f"mixed-{node.id}")
        restart(cluster, clients, node, OLD, signal.SIGKILL)
        restart(cluster, clients, node, cluster.binary)
    clients.finish_and_check()


def upgrade_all_at_once(cluster, stop):
    clients = start_old_cluster(cluster)
    stop()
    for node_id in cluster.first_nodes:
        cluster[node_id].binary = cluster.binary
    cluster.start_all()
    clients.finish_and_check()


def all_nodes_are_stopped_and_then_upgraded(cluster):
    upgrade_all_at_once(cluster, lambda: cluster.stop(1, 2, 3))


def all_nodes_are_stopped_in_turn_and_then_upgraded(cluster):
    upgrade_all_at_once(cluster, lambda: [cluster.stop(node_id) for node_id in (1, 2, 3)])


def all_nodes_are_killed_and_then_upgraded(cluster):
    upgrade_all_at_once(cluster, lambda: cluster.kill(1, 2, 3))


def nothing_moves_until_the_upgrade_is_complete_and_it_can_be_rolled_back_afterwards(cluster):
    def blocked():
        return {it["cause"] for it in (cluster.health().get("moves") or {}).get("blocked", [])}

    def has_replicas(broker):
        return any(broker in isr for topic in (*TOPICS, "__consumer_offsets") for _, isr in cluster.partitions(topic))

    clients = start_old_cluster(cluster)
    cluster.keys |= {"ottla.heal.after.ms": 5000, "ottla.balance.disk.percent.max": 100}
    cluster.start(4)
    for node in (cluster[1], cluster[2]):
        restart(cluster, clients, node, cluster.binary)
    make_active(cluster, clients, cluster.binary)
    expect(cluster.ottla("cluster", "balance", "--yes").returncode != 0, "a mixed cluster is balanced")
    cluster.kill(2)
    wait_until(lambda: "mixed-cluster" in blocked(), "healing holds because of the older node")
    cluster.start(2)
    cluster.wait_until_healthy()
    restart(cluster, clients, cluster[3], cluster.binary)

    cluster.start(5)
    wait_until(lambda: "disabled" in blocked(), "the new broker is not balanced in a cluster of an earlier release")
    expect(not has_replicas(4) and not has_replicas(5), "replicas have moved by themselves")
    cluster.ottla("config", "set", "broker", "default", "ottla.balance.after.ms=0")
    wait_until(lambda: has_replicas(5), "the new broker has replicas")
    expect_equal(cluster.ottla("cluster", "balance", "--yes", seconds=60).returncode, 0, "the exit code of `cluster balance`")
    cluster.ottla("config", "set", "broker", "default", "ottla.heal.after.ms=-1")

    for node in cluster.running():
        restart(cluster, clients, node, OLD)
    clients.finish_and_check()


def the_console_uses_an_old_broker_only_as_anybody_could(cluster):
    cluster.keys, cluster[2].binary = plain("secured", "alice"), OLD
    new, _ = (start(cluster[node_id], protocol="SASL_PLAINTEXT") for node_id in (1, 2))
    cluster.create_topic("letters", [[1], [2]])

    def high_watermarks(api):
        return [row["high_watermark"] for row in api.get("topic/partitions?topic=letters").expect(200).json["items"]]

    alice = Api(new, basic("alice"))
    wait_until(lambda: high_watermarks(alice) == ["0", None], "only the new broker answers for alice")
    alice.get("topics").expect(200, "older release")
    new.stop()
    start(new, {"ottla.console.security.listener.name": "PLAINTEXT"}, "SASL_PLAINTEXT")
    wait_until(lambda: high_watermarks(Api(new)) == ["0", "0"], "both brokers answer an anonymous user")


if __name__ == "__main__":
    run(the_console_uses_an_old_broker_only_as_anybody_could,
        node_by_node_under_an_old_controller,
        node_by_node_under_a_new_controller,
        all_nodes_are_stopped_and_then_upgraded,
        all_nodes_are_stopped_in_turn_and_then_upgraded,
        all_nodes_are_killed_and_then_upgraded,
        nothing_moves_until_the_upgrade_is_complete_and_it_can_be_rolled_back_afterwards,
        side_by_side=2, all_need=["plain"])
