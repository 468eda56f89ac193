"""One of three nodes has a stuck, full or slow disk, or is frozen.

Nothing but the early removal can pass these scenarios, since Kafka's timeouts are set to an hour. So they need no quiet
machine. They print how long the producer has waited; the simulated tests of `node` hold that to three seconds.
"""

import signal
import time

from faulty_disk import FaultyDisk
from nodes import expect_equal, run, wait_until
from shapes import needs

NO_OTHER_TIMEOUTS = {"replica.lag.time.max.ms": 3_600_000, "broker.session.timeout.ms": 3_600_000}


def start(cluster, is_controller):
    """Returns a broker that is the active controller or not, its disk, and the ids of the others."""
    cluster.has_default_journals = True
    disks = {node_id: FaultyDisk(cluster[node_id]) for node_id in cluster.brokers}
    cluster.start_all(NO_OTHER_TIMEOUTS)
    controller = cluster.active_controller()
    victim = controller if is_controller else controller % 3 + 1
    return cluster[victim], disks[victim], [node_id for node_id in cluster.brokers if node_id != victim]


def produce_timed(cluster, partition, via, what):
    started = time.monotonic()
    values = cluster.produce("letters", 10, partition, via=via)
    print(f"# {what}: partition {partition} took records after {time.monotonic() - started:.1f} s\n", end="", flush=True)
    return values


def check_failing_disk(cluster, is_controller, problem, fail):
    victim, disk, others = start(cluster, is_controller)
    cluster.create_topic("letters", [[victim.id, *others], [*others, victim.id]])
    written = [cluster.produce("letters", 10, partition) for partition in (0, 1)]

    fail(disk)
    for partition in (0, 1):
        written[partition] += produce_timed(cluster, partition, others, problem)
    wait_until(lambda: [isr for _, isr in cluster.partitions("letters", others)] == [others] * 2, "the node has left both ISRs")

    # The fault hits all log directories of the node. It shows in those that are written to.
    directory = wait_until(lambda: next((it for it in victim.log_dirs if f"the disk of {it} is {problem}" in victim.log()), None),
                           f"the log says that a disk is {problem}")
    named = f"the disk of {directory} is {problem}"
    status = 200 if problem == "slow" else 503
    # The verdict may change for a moment: a slow disk can seem stuck, and a full one is tried again every second.
    wait_until(lambda: (found := victim.get())[0] == status and named in found[1], f"/health/ready is {status} and says that {named}")
    wait_until(lambda: victim.metric("ottla_disk_failing", f'problem="{problem}"', f'"{directory}"') == 1, "ottla_disk_failing is 1")
    failing = {"broker": victim.id, "directory": str(directory), "problem": problem, "demoted": True}
    wait_until(lambda: failing in cluster.health(others).get("disks_failing", []), "cluster health names the disk")

    disk.repair()
    cluster.wait_until_healthy()
    for partition in (0, 1):
        expect_equal(cluster.consume("letters", partition), written[partition], "the records")


@needs("combined")
def the_disk_of_the_active_controller_is_stuck(cluster):
    check_failing_disk(cluster, True, "stuck", lambda disk: setattr(disk, "is_stuck", True))


@needs("combined")
def the_disk_of_another_voter_is_stuck(cluster):
    check_failing_disk(cluster, False, "stuck", lambda disk: setattr(disk, "is_stuck", True))


def a_disk_is_full(cluster):
    check_failing_disk(cluster, False, "full", lambda disk: setattr(disk, "is_full", True))


# Only a directory that goes on committing can be found slow. The producer stops, so it must hold the metadata log.
@needs("combined", "1-dir")
def a_disk_is_slow(cluster):
    check_failing_disk(cluster, False, "slow", lambda disk: setattr(disk, "sync_seconds", 1.2))


def a_follower_is_frozen(cluster):
    cluster.start_all(NO_OTHER_TIMEOUTS)
    victim = cluster[cluster.active_controller() % 3 + 1]
    others = [node_id for node_id in cluster.brokers if node_id != victim.id]
    cluster.create_topic("letters", [[*others, victim.id]])
    written = cluster.produce("letters", 10)
    victim.signal(signal.SIGSTOP)
    written += produce_timed(cluster, 0, others, "frozen")
    wait_until(lambda: [isr for _, isr in cluster.partitions("letters", others)] == [others], "the follower has left the ISR")
    victim.signal(signal.SIGCONT)
    cluster.wait_until_healthy()
    expect_equal(cluster.consume("letters"), written, "the records")


if __name__ == "__main__":
    run(a_disk_is_slow, the_disk_of_the_active_controller_is_stuck, the_disk_of_another_voter_is_stuck, a_disk_is_full,
        a_follower_is_frozen)
