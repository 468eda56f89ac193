"""Checks the limit on nodes. Each check has a directory with three slots of its own."""

import fcntl
import math
import os
import shutil
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import nodes
from checks import eventually
from harness.cache import HERE
from harness.node_slots import WAITING_FILE, Slots, TooFewSlots
from harness.results import NotApplicable
from harness.suite import Run
from harness.teardown import Teardown

IDLE_NODE = [shutil.which("sleep"), "3600"]


def slots_in(directory: Path) -> Slots:
    slots = Slots()
    slots.directory = directory
    slots.limit = 3
    return slots


def a_test_waits_for_slots_before_it_begins(directory: Path) -> None:
    running = slots_in(directory)
    running.reserve(1)
    running.grow(2)

    later = slots_in(directory)
    waiting = threading.Thread(target=later.reserve, args=[2], daemon=True)
    waiting.start()
    eventually((directory / "2").exists, "the second test has tried the last slot")
    waiting.join(0.5)
    assert waiting.is_alive(), "two tests have four of three slots"

    running.release()
    waiting.join()
    later.release()

    # A test that wants more slots than exist gets all, which shows that none has been lost.
    largest = slots_in(directory)
    largest.reserve(100)
    largest.release()


def a_growing_cluster_starts_no_node_before_it_has_a_slot(directory: Path) -> None:
    other = slots_in(directory)
    other.reserve(2)
    with Teardown() as teardown:
        teardown.slots = slots_in(directory)
        teardown.slots.growing_seconds_max = math.inf
        teardown.slots.reserve(1)
        teardown.start("first", IDLE_NODE, directory / "first.log")

        growing = threading.Thread(target=teardown.start, args=["second", IDLE_NODE, directory / "second.log"], daemon=True)
        growing.start()
        growing.join(0.5)
        assert len(teardown.processes) == 1, "two tests have four nodes in three slots"

        other.release()
        growing.join()
        assert len(teardown.processes) == 2, "the node has not started in a free slot"


def clusters_that_need_each_others_slots_begin_again(directory: Path) -> None:
    clusters: list[nodes.Cluster] = []
    node_counts: list[int] = []
    both_run = threading.Barrier(2)

    def new_cluster() -> nodes.Cluster:
        cluster = nodes.Cluster(None, Path(tempfile.mkdtemp(dir=directory)))
        cluster.voters = [1]
        cluster.teardown.slots = slots_in(directory)
        cluster.teardown.slots.growing_seconds_max = 0
        clusters.append(cluster)
        return cluster

    def grows_to_three_nodes(cluster: nodes.Cluster) -> None:
        for node_id in (1, 2, 3):
            cluster[node_id].command = lambda: IDLE_NODE
            cluster[node_id].start()
            started = [process for each in clusters for process in each.teardown.processes]
            node_counts.append(sum(process.poll() is None for process in started))
            if node_id == 1 and not cluster.slots_min:
                both_run.wait()

    directory.mkdir()
    with ThreadPoolExecutor(2) as pool:
        outcomes = list(pool.map(nodes.outcome_of, [grows_to_three_nodes] * 2, [new_cluster] * 2))

    assert [(len(cluster.teardown.processes), reason) for cluster, reason in outcomes] == [(3, "")] * 2, outcomes
    assert max(node_counts) == 3, f"{max(node_counts)} nodes have run in three slots"
    assert len(clusters) > 2, "no scenario has begun again"


def a_lack_of_slots_hides_no_fault(directory: Path) -> None:
    def scenario(cluster: nodes.Cluster) -> None:
        cluster.teardown.note_unexpected_exit("node 1", 1)
        raise TooFewSlots(4)

    cluster = nodes.Cluster(None, directory)
    cluster.teardown.slots = slots_in(directory)
    assert nodes.outcome_of(scenario, lambda: cluster)[1] == "node 1 has exited unexpectedly with 1"


def a_timeout_pauses_only_while_its_program_waits_for_slots(directory: Path) -> None:
    directory.mkdir()
    run = Run("ottla", None, directory, NotApplicable(HERE / "not_applicable.toml", "ottla", None), False, Path())
    waiting_file = Path(run.environment()[WAITING_FILE])
    waiting_file.touch()
    assert run.output(["sleep", "1.5"], seconds_max=1)[1] == 0
    waiting_file.unlink()
    assert run.output(["sleep", "600"], seconds_max=1)[1] == "killed after 1 s"


def a_program_says_that_it_waits_for_slots(directory: Path) -> None:
    directory.mkdir()
    slots = slots_in(directory)
    waiting_file = Path(os.environ[WAITING_FILE])
    waiting = threading.Thread(target=slots.reserve, args=[1], daemon=True)
    with open(directory / "gate", "w") as gate:
        fcntl.flock(gate, fcntl.LOCK_EX)
        waiting.start()
        eventually(waiting_file.exists, "the file says that the program waits")

    waiting.join()
    assert not waiting_file.exists(), "the timeout of a running test is paused"
    slots.release()


CHECKS = [a_test_waits_for_slots_before_it_begins, a_growing_cluster_starts_no_node_before_it_has_a_slot,
          clusters_that_need_each_others_slots_begin_again, a_lack_of_slots_hides_no_fault,
          a_timeout_pauses_only_while_its_program_waits_for_slots, a_program_says_that_it_waits_for_slots]
