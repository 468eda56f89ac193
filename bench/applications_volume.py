"""The row `java` of `applications.py`: one Java producer with its defaults, on the volume of 125 MiB/s of `limits_volume.py`."""

import time
from contextlib import closing

from applications_run import MEASURED, Run, Side
from generator import RECORD_BYTES, Generator
from harness.cluster import BROKERS, Cluster
from limits_cpu import FLUSH_SECONDS
from limits_loads import remove_topic
from limits_volume import AMPLIFICATION, Volume, limited_volume
from local_cluster import create_topic
from named_loads import NO_WINDOW, RATE, Window
from rounds import Figures, Rounds

PARTITIONS = (1, 100)
FIRST_PASS_RECORDS, JVM_WARM_UP_RECORDS = 10_000, 150_000


def figure(partitions: int, what: str) -> str:
    return f"{partitions} partition{'s' * (partitions > 1)}: {what}"


class Passes:
    """The passes on one topic. The fastest so far sizes the next, and the first one, which creates the files, does not count."""

    def __init__(self, run: Run, generator: Generator, volume: Volume, cluster: Cluster, partitions: int) -> None:
        self.generator, self.volume, self.cluster, self.partitions = generator, volume, cluster, partitions
        self.topic, self.seconds, self.records = f"over-{partitions}", run.timing.seconds, FIRST_PASS_RECORDS
        create_topic(cluster, self.topic, partitions)
        self.run_pass(NO_WINDOW)

    def run_pass(self, window: Window) -> Figures:
        records = self.records
        _, bytes_before, _ = self.volume.written()
        with window:
            rate = self.generator.produce(self.cluster.bootstrap, self.topic, records)
        self.records = max(records, round(rate * self.seconds))

        # The other build shares the volume, and must not pay for the appends that this one has yet to write to its segments.
        time.sleep(FLUSH_SECONDS)
        _, bytes_after, _ = self.volume.written()
        amplification = (bytes_after - bytes_before) / (BROKERS * records * RECORD_BYTES)
        return {figure(self.partitions, RATE): rate, figure(self.partitions, AMPLIFICATION): amplification}


def warm_up_jvm(generator: Generator, cluster: Cluster) -> None:
    """The cluster is not on the volume, where this would take several times as long."""
    create_topic(cluster, "warm-up", max(PARTITIONS))
    generator.produce(cluster.bootstrap, "warm-up", JVM_WARM_UP_RECORDS)
    remove_topic(cluster, "warm-up")


def measure(run: Run) -> Rounds:
    found: Rounds = {side: [{} for _ in range(run.rounds)] for side in run.binaries}
    with closing(Generator(run.cache.with_jars("tools"))) as generator, limited_volume() as volume, run.new_clusters(volume.path) as clusters:
        warm_up_jvm(generator, run.plain(MEASURED))
        for partitions in reversed(PARTITIONS):
            sides = {side: Side(cluster, Passes(run, generator, volume, cluster, partitions).run_pass) for side, cluster in clusters.items()}
            for side, measured in run.alternate(f"java-{partitions}", sides).items():
                found[side] = [earlier | figures for earlier, figures in zip(found[side], measured, strict=True)]
    return found
