"""The rows of `applications.py`: how each is measured, and about how long that takes."""

import os
import statistics
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial

import applications_backlog
import applications_volume
import rounds
from applications_run import HOME, MEASURED, REFERENCE, Run, Side
from idle_partitions import TOPIC_PARTITIONS, Probe
from limits_loads import compiled, mounted
from limits_zones import (
    ROUND_TRIP_MICROSECONDS,
    SYNC_MICROSECONDS,
    brokers_over,
    delayed_link,
    own_network,
)
from local_cluster import create_topic, pids_of
from named_loads import MEDIAN, Timing, Window
from observed import memory_mib
from producer_pauses import producer_pauses
from racked_cluster import secured_cluster
from rounds import Figures, Rounds

IDLE_PARTITIONS = 10_000
LONE_PRODUCER = ("transactions", "--producers", 1)
IDLE_CPU, RESIDENT, ANONYMOUS = "idle CPU, % of a core", "resident memory, MiB", "anonymous memory, MiB"
# A pass takes about this much longer than its load.
PASS_EXTRA_SECONDS = 0.4
NO_MINIMUM = Timing(0, 0)


def load(name: str, arguments: tuple[object, ...], run: Run) -> Rounds:
    return run.alternate(name, {side: run.side(run.plain(side), *arguments) for side in run.binaries})


def delayed(run: Run) -> Rounds:
    """The data is on a tmpfs, so that a sync takes its delay and no more."""
    link_program, prefix = compiled("delayed_link"), [str(compiled("delayed_syncs")), str(SYNC_MICROSECONDS)]
    with ExitStack() as cleanup:
        cleanup.enter_context(own_network())
        home = cleanup.enter_context(mounted(HOME / "tmpfs", "--types=tmpfs", "tmpfs"))
        link = cleanup.enter_context(delayed_link(link_program, 0, ROUND_TRIP_MICROSECONDS))
        clusters = cleanup.enter_context(run.new_clusters(home, lambda binary: brokers_over(binary, link, prefix)))
        return run.alternate("delayed", {side: run.side(cluster, *LONE_PRODUCER) for side, cluster in clusters.items()})


def secured(run: Run) -> Rounds:
    """The plain cluster is new too, since the shared one has the internal topics of earlier rows."""
    with run.new_cluster(MEASURED, HOME / "unsecured") as plain, secured_cluster(run.binaries[MEASURED], HOME / "secured", run.properties) as safe:
        return run.alternate("secured", {
            REFERENCE: run.side(plain, "services"),
            MEASURED: run.side(safe.cluster, "services", "--command-config", safe.client_config, bootstrap=safe.bootstrap),
        })


def memory_of(pids: list[int]) -> Figures:
    return {figure: statistics.mean(memory_mib(pid, field) for pid in pids) for figure, field in ((RESIDENT, "VmRSS"), (ANONYMOUS, "RssAnon"))}


def idle_memory(run: Run) -> Rounds:
    def of_new_cluster(side: str) -> Figures:
        # The kernel maps more pages of a binary that was just written, so both builds start from the disk.
        with run.binaries[side].open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        with run.new_cluster(side, HOME / "idle") as cluster:
            time.sleep(1)
            return memory_of(pids_of(cluster))

    found: Rounds = {side: [{} for _ in range(run.rounds)] for side in run.binaries}
    rounds.measure("memory", {side: rounds.Subject(partial(of_new_cluster, side), list) for side in found}, found, is_cold=True)
    return found


def idle_partitions(run: Run) -> Rounds:
    def measure(probe: Probe, window: Window) -> Figures:
        with window:
            return {IDLE_CPU: 100 * probe.idle_cpu(run.timing.seconds), MEDIAN: probe.median_ms()} | memory_of(probe.pids())

    with run.new_clusters(HOME / "idle") as clusters:
        probes = {side: Probe(cluster, run.timing.seconds / 4) for side, cluster in clusters.items()}
        for probe in probes.values():
            for first in range(0, IDLE_PARTITIONS, TOPIC_PARTITIONS):
                create_topic(probe.cluster, f"idle-{first}", TOPIC_PARTITIONS)
        for probe in probes.values():
            probe.settle()
        return run.alternate("partitions", {side: Side(probe.cluster, partial(measure, probe)) for side, probe in probes.items()})


def failover(run: Run) -> Rounds:
    """Each kill is a round. The kills of one build follow each other, so that its Java producer stays warm."""
    found: Rounds = {}
    for side in run.binaries:
        pauses = producer_pauses(run.plain(side), run.cache, run.rounds, say=rounds.say)
        found[side] = [{client: seconds[kill] * 1000 for client, seconds in pauses.items()} for kill in range(run.rounds)]
    return found


@dataclass(frozen=True)
class Row:
    measure: Callable[[Run], Rounds]
    set_up_seconds: float = 0
    # This is the time of one side's pass, if it is not that of the load with its warm-up.
    pass_seconds: Callable[[Timing], float] = lambda timing: timing.warm_up_seconds + timing.seconds + PASS_EXTRA_SECONDS
    needs_root: bool = False
    timing_min: Timing = NO_MINIMUM

    def expected_seconds(self, count: int, timing: Timing) -> float:
        return self.set_up_seconds + 2 * count * self.pass_seconds(timing.at_least(self.timing_min))


# The rows that measure latencies come before those that write gigabytes, after which a disk can be slow for a while.
ROWS = {
    "memory": Row(idle_memory, pass_seconds=lambda _: 2),
    "services": Row(partial(load, "services", ("services",))),
    "stream": Row(partial(load, "stream", ("stream",))),
    "transactions": Row(partial(load, "transactions", ("transactions",))),
    "lone": Row(partial(load, "lone", LONE_PRODUCER)),
    "delayed": Row(delayed, 4, needs_root=True),
    # All connections must have authenticated before the measurement.
    "secured": Row(secured, 4, timing_min=Timing(warm_up_seconds=3, seconds=0)),
    "partitions": Row(idle_partitions, 12, lambda timing: 1.25 * timing.seconds),
    "failover": Row(failover, 12, lambda _: 1.5),
    # Retention takes more than a second to delete a topic's records.
    "backlog": Row(applications_backlog.measure, 10, timing_min=Timing(warm_up_seconds=0, seconds=3)),
    "zstd": Row(partial(load, "zstd", ("zstd",))),
    "keyed": Row(partial(load, "keyed", ("keyed",))),
    "bulk": Row(partial(load, "bulk", ("bulk",))),
    "java": Row(applications_volume.measure, 22, lambda timing: 2 * (timing.seconds + 1.5), needs_root=True),
}
