"""A cluster grows, heals, shrinks, restarts and is restored by docs/operations.md, under producers, a group and transactions."""

import json
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka.admin import NewTopic
from nodes import TIMEOUT_SECONDS, expect, expect_equal, run, wait_until
from shapes import needs
from topic_creation import ensure_topics
from workload import KEYS, PARTITIONS, TOPICS, Clients

# A broker that stalls on a busy machine loses its leaderships, and would by default get them back after five minutes.
QUICK = {"ottla.balance.after.ms": 1000, "leader.imbalance.check.interval.seconds": 30, "broker.heartbeat.interval.ms": 500}


def start_with_clients(cluster, keys):
    cluster.start_all(KEYS | keys)
    admin = cluster.admin()
    ensure_topics(admin, [NewTopic(topic, len(PARTITIONS), 3) for topic in TOPICS], TIMEOUT_SECONDS)
    clients = Clients(cluster)
    clients.wait_for_progress()
    return clients


def command(cluster, *words, via=None):
    done = cluster.ottla(*words, via=via, seconds=90)
    expect(done.returncode == 0, f"`ottla {' '.join(map(str, words))}` exited with {done.returncode}: {done.stderr}")
    return done.stdout


def wait_for_metric(cluster, name, *labels):
    wait_until(lambda: any(node.metric(name, *labels) for node in cluster.running()), f"a node reports {name} {labels}")


def wait_for_even_shares(cluster, brokers):
    """Waits until these brokers have all replicas and leaderships in about equal shares, and all ISRs are full."""
    def is_even():
        admin = cluster.admin(brokers)
        partitions = [it for topic in admin.list_topics(timeout=90).topics.values() for it in topic.partitions.values()]
        replicas = Counter(broker for it in partitions for broker in it.replicas)
        return (all(len(it.replicas) == len(it.isrs) == 3 for it in partitions) and sorted(replicas) == brokers
                and min(replicas.values()) >= 0.7 * replicas.total() / len(brokers)
                and sorted({it.leader for it in partitions}) == brokers)

    wait_until(is_even, f"brokers {brokers} share all replicas")


# Five brokers in racks of different sizes would not get equal shares.
@needs("combined", "no-racks")
def three_become_five_one_dies_and_three_remain(cluster):
    clients = start_with_clients(cluster, QUICK)
    cluster[4].start({"process.roles": "broker,controller", "controller.quorum.voters": None,
                      "controller.quorum.bootstrap.servers": ",".join(cluster[i].controller_address for i in (1, 2, 3)),
                      "listeners": f"PLAINTEXT://{cluster[4].address},CONTROLLER://{cluster[4].controller_address}"})
    cluster.start(5)
    wait_for_even_shares(cluster, [1, 2, 3, 4, 5])
    clients.wait_for_progress()

    command(cluster, "config", "set", "broker", "default", "ottla.heal.after.ms=-1")
    cluster.kill(3)
    wait_for_metric(cluster, "ottla_moves_blocked_partitions", 'reason="heal"', 'cause="disabled"')
    command(cluster, "config", "set", "broker", "default", "ottla.heal.after.ms=4000")
    wait_for_even_shares(cluster, [1, 2, 4, 5])
    clients.wait_for_progress()
    command(cluster, "cluster", "voter", "add", 4, cluster[4].controller_address)
    command(cluster, "broker", "remove", 3, "--yes")

    plan = json.loads(command(cluster, "broker", "remove", 5, "--dry-run", "-o", "json"))
    expect(plan["moves"] and all(5 in it["old_replicas"] and 5 not in it["new_replicas"] for it in plan["moves"]), f"the plan is {plan}")
    expect(not any(node.metric("ottla_broker_draining", 'id="5"') for node in cluster.running()), "a dry run drains")
    with ThreadPoolExecutor(1) as pool:
        removal = pool.submit(command, cluster, "broker", "remove", 5, "--yes")
        wait_for_metric(cluster, "ottla_broker_draining", 'id="5"')
        wait_for_even_shares(cluster, [1, 2, 4])
        # The broker may learn of the last move later than the others, and a stop does not wait long for deletions.
        wait_until(lambda: not cluster[5].files("events-*"), "the drained broker has deleted its logs")
        expect_equal(cluster[5].stop(), 0, "the exit code of the drained broker")
        removal.result()
    brokers = json.loads(command(cluster, "broker", "list", "-o", "json"))
    expect_equal([(it["id"], it["voter"]) for it in brokers], [(1, True), (2, True), (4, True)], "the brokers and voters")
    cluster.wait_until_healthy()
    # The checks stop each broker for a while, and nothing is to move then.
    command(cluster, "config", "set", "broker", "default", "ottla.heal.after.ms=-1")
    clients.finish_and_check()


def three_restart_scripts_at_once_never_stop_two_brokers(cluster):
    clients = start_with_clients(cluster, {"broker.heartbeat.interval.ms": 500, "leader.imbalance.check.interval.seconds": 30})
    wait_until(lambda: all(node.get("/health/restartable")[0] == 200 for node in cluster.running()), "each node is restartable")
    one_is_down, everybody = threading.Lock(), cluster.brokers

    def restart(node):
        command(cluster, "broker", "maintenance", node.id, "--wait", "--yes", via=everybody)
        expect(one_is_down.acquire(blocking=False), f"broker {node.id} may stop while another is down")
        # The lease is granted only if the other two are in sync, so these restarts must set nothing aside.
        cluster.stopped_since_in_sync.clear()
        wait_for_metric(cluster, "ottla_broker_in_maintenance", f'id="{node.id}"')
        for topic in TOPICS:
            wait_until(lambda topic=topic: node.id not in dict(cluster.partitions(topic)), f"broker {node.id} leads nothing of {topic}")
        node.stop()
        for other in (other for other in cluster.running() if other.id in everybody):
            expect_equal(other.get("/health/restartable")[0], 503, f"/health/restartable of {other.id} while {node.id} is down")
        clients.wait_for_progress()
        one_is_down.release()
        node.start()

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(restart, [cluster[node_id] for node_id in everybody]))
    wait_for_even_shares(cluster, everybody)
    cluster.wait_until_healthy()
    clients.finish_and_check()


def a_whole_cluster_is_restored_from_copies_of_its_stopped_nodes(cluster):
    cluster.start_all()
    cluster.create_topic("letters", [[1, 2, 3]])
    backed_up = cluster.produce("letters", 100)
    cluster.stop(*cluster.first_nodes)
    copies = {node: node.copy_data() for node in cluster.nodes.values()}
    for node, copy in copies.items():
        directories = [copy / directory.relative_to(node.data) for directory in node.log_dirs]
        expect_equal(cluster.run_ottla("log", "verify", *directories).returncode, 0, "the exit code of `log verify`")
    cluster.start_all()
    cluster.produce("letters", 100)
    command(cluster, "topic", "delete", "letters", "--yes")
    cluster.kill(*cluster.first_nodes)

    for node, copy in copies.items():
        node.restore_data(copy)
    cluster.start_all()
    later = cluster.produce("letters", 10)
    expect_equal(cluster.consume("letters"), backed_up + later, "the records")


if __name__ == "__main__":
    run(three_become_five_one_dies_and_three_remain,
        three_restart_scripts_at_once_never_stop_two_brokers,
        a_whole_cluster_is_restored_from_copies_of_its_stopped_nodes,
        side_by_side=2)
