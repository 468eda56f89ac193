"""Checks that only a measured stall lets a failed scenario begin again. The stalls are jumps of an imitated clock."""

import tempfile
from pathlib import Path

import nodes
from harness.stalls import repeated_after_stall
from slot_checks import slots_in

STALL_SECONDS = 5


def outcome(directory: Path, stalls_seconds: list[int], has_fault: bool = False) -> tuple[int, str]:
    """Each attempt stalls for the next of these times, and fails. The one after them passes. Returns the attempts and the failure."""
    clusters: list[nodes.Cluster] = []
    now = 0

    def new_cluster() -> nodes.Cluster:
        cluster = nodes.Cluster(None, Path(tempfile.mkdtemp(dir=directory)))
        cluster.teardown.slots = slots_in(directory)
        clusters.append(cluster)
        return cluster

    @repeated_after_stall(STALL_SECONDS, clock=lambda: now)
    def scenario(cluster: nodes.Cluster) -> None:
        nonlocal now
        if has_fault:
            cluster.teardown.note_unexpected_exit("node 1", 1)
        if len(clusters) <= len(stalls_seconds):
            now += stalls_seconds[len(clusters) - 1]
            raise nodes.Failed("planted")

    directory.mkdir(exist_ok=True)
    _, failure = nodes.outcome_of(scenario, new_cluster)
    return len(clusters), failure


def a_scenario_begins_again_only_after_a_stall(directory: Path) -> None:
    assert outcome(directory, [STALL_SECONDS] * nodes.STALLS_MAX) == (nodes.STALLS_MAX + 1, "")
    assert outcome(directory, [STALL_SECONDS - 1]) == (1, "planted")
    assert outcome(directory, [STALL_SECONDS, 0]) == (2, "planted")


def stalls_hide_no_lasting_failure_and_no_fault_of_a_node(directory: Path) -> None:
    attempts, failure = outcome(directory, [STALL_SECONDS] * 100)
    assert attempts == nodes.STALLS_MAX + 1 and "planted" in failure, failure

    attempts, failure = outcome(directory, [STALL_SECONDS], has_fault=True)
    assert attempts == 1 and "has exited unexpectedly" in failure and "planted" in failure, failure


CHECKS = [a_scenario_begins_again_only_after_a_stall, stalls_hide_no_lasting_failure_and_no_fault_of_a_node]
