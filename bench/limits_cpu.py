"""Rows 2 and 4 of `limits.py`: the brokers' CPU time against a bare program, and that of their busiest thread."""

import os
import shutil
import time
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import perf_profile
import rounds
from generator import RECORD_BYTES
from harness.cluster import BROKERS, Cluster
from limits_loads import (
    HOME,
    MIB,
    PROPERTIES,
    Run,
    at_least,
    at_most,
    compiled,
    execute,
    running,
)
from local_cluster import cluster_of
from moves import disk_mib_per_second
from observed import cpu_seconds
from rounds import Figures, Subject

PASS_MIB = 512
# The brokers write their last small appends to segments after a second, which belongs to the cost of a pass.
FLUSH_SECONDS = 1.2
THREADS_SHOWN = 4

CPU = "brokers' CPU seconds per GiB"
RATE = "records/s"
AGAINST_BARE = "brokers' CPU against the bare program with `O_DIRECT`"
AGAINST_DISK = "three copies of them, in % of the disk's speed"
GENERATOR_SHARE = "generator's share of all cores, %"
BUSIEST = "CPU seconds per GiB of the busiest thread"
TARGETS = {AGAINST_BARE: at_most(2), AGAINST_DISK: at_least(80), GENERATOR_SHARE: at_most(15), BUSIEST: at_most(1)}


@dataclass(frozen=True)
class Load:
    run: Run
    cluster: Cluster

    def pids(self) -> list[int]:
        return [broker.process.pid for broker in self.cluster.brokers]

    def costs(self) -> Figures:
        mib = self.run.scaled(PASS_MIB)
        with self.run.new_topic(self.cluster) as topic:
            before = sum(map(cpu_seconds, self.pids()))
            seconds, generator = self.run.produce(self.cluster, topic, mib)
            time.sleep(FLUSH_SECONDS)
            spent = sum(map(cpu_seconds, self.pids())) - before
        return {CPU: spent * 1024 / mib, "generator's CPU seconds per GiB": generator * 1024 / mib,
                GENERATOR_SHARE: 100 * generator / seconds / len(os.sched_getaffinity(0)), RATE: mib * MIB / RECORD_BYTES / seconds}

    def thread_nanoseconds(self) -> Counter[tuple[str, Path]]:
        """The CPU time of each thread, by its name and its directory."""
        spent: Counter[tuple[str, Path]] = Counter()
        for thread in (thread for pid in self.pids() for thread in Path(f"/proc/{pid}/task").iterdir()):
            with suppress(OSError):  # The thread has ended.
                spent[(thread / "comm").read_text().strip(), thread] = int((thread / "schedstat").read_text().split()[0])
        return spent

    def threads(self) -> Figures:
        """The CPU seconds per GiB of the busiest thread of each name. The replicas of each broker write all records."""
        mib = self.run.scaled(PASS_MIB)
        with self.run.new_topic(self.cluster) as topic:
            before = self.thread_nanoseconds()
            self.run.produce(self.cluster, topic, mib)
            time.sleep(FLUSH_SECONDS)
            spent = self.thread_nanoseconds() - before
        return {name: nanoseconds / 1e9 * 1024 / mib for (name, _), nanoseconds in reversed(spent.most_common())}

    def profile(self) -> None:
        """Records a pass of its own, since perf slows the brokers down."""
        if shutil.which("perf") is None:
            rounds.say("There is no profile, since perf is not installed.")
            return
        data = HOME / "perf.data"
        with self.run.new_topic(self.cluster) as topic, perf_profile.recording(self.pids(), data):
            self.run.produce(self.cluster, topic, self.run.scaled(PASS_MIB))
        perf_profile.summarize(data)


def machine(bare: Path, mib: int) -> Figures:
    def bare_cpu(mode: str) -> float:
        return float(execute(bare, HOME, mib, mode)) * 1024 / mib
    return {"direct": bare_cpu("direct"), "cached": bare_cpu("cached"), "disk": disk_mib_per_second(HOME, 2 * mib * MIB)}


def measure_brokers(run: Run) -> list[Figures]:
    found: rounds.Rounds = {name: [{} for _ in range(run.rounds)] for name in ("ottla", "machine")}
    with running(cluster_of("ottla", run.binary, run.cache, HOME / "ottla", shared=PROPERTIES)) as cluster:
        load = Load(run, cluster)
        subjects = {"ottla": Subject(load.costs, load.pids),
                    "machine": Subject(partial(machine, compiled("bare_replication"), run.scaled(PASS_MIB)), list)}
        rounds.warm_up("ottla", subjects["ottla"])
        rounds.measure("100 partitions", subjects, found, is_cold=True)
        if run.with_profile:
            load.profile()
    return [compared(*turn) for turn in zip(found["ottla"], found["machine"], strict=True)]


def compared(ottla: Figures, limits: Figures) -> Figures:
    return ottla | {
        "bare program's CPU seconds per GiB, with `O_DIRECT`": limits["direct"],
        "bare program's CPU seconds per GiB, through the page cache": limits["cached"],
        AGAINST_BARE: ottla[CPU] / limits["direct"],
        AGAINST_DISK: 100 * BROKERS * ottla[RATE] * RECORD_BYTES / MIB / limits["disk"],
        "disk's speed, MiB/s": limits["disk"],
    }


def measure_threads(run: Run) -> list[Figures]:
    with running(cluster_of("ottla", run.binary, run.cache, HOME / "threads", shared=PROPERTIES)) as cluster:
        found = [Load(run, cluster).threads() for _ in range(1 + run.rounds)][1:]  # The first pass is a warm-up.
    names = sorted(rounds.medians(found).items(), key=lambda entry: -entry[1])[:THREADS_SHOWN]
    return [{BUSIEST: max(figures.values())} | {f"of the busiest thread named `{name}`": figures.get(name, 0) for name, _ in names}
            for figures in found]
