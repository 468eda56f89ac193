"""The loads of `scale.py` on a single broker: its first start, offset commits, and Kafka's own producer and consumer."""

import itertools
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from generator import RECORD_BYTES, Generator
from harness.broker import Broker
from local_cluster import admin_library
from observed import cpu_seconds, memory_mib
from raw_requests import create_single_replica_topic, produce, wait_until
from rounds import Figures
from single_requests import commits_per_second

GIB = 1 << 30
PARTITIONS = (1, 100)
# A pass has this many records for each of its seconds.
RECORDS_PER_SECOND = 60_000
START, IDLE_MEMORY = "from the first start to an acknowledged record, s", "memory of an idle node, MiB"
COMMITS = "commits of an offset: per s"


def figure(verb: str, partitions: int, what: str) -> str:
    return f"{verb} {partitions} partition{'s' * (partitions > 1)}: {what}"


def pid_of(broker: Broker) -> int:
    process: Any = broker.process
    return int(process.pid)


def create_and_write(broker: Broker, topic: str, partitions: int) -> None:
    """Writes until each partition has taken a record. Kafka needs a moment for that, and syncs its epochs with the first one."""
    create_single_replica_topic(broker, topic, partitions)
    wanted = {(topic, index) for index in range(partitions)}
    wait_until(f"{topic} takes records", lambda: produce(broker, wanted) == wanted, poll_seconds=0.01)


def first_start(make: Callable[[Path], Broker], home: Path) -> Figures:
    broker = make(home)
    try:
        began = time.monotonic()
        broker.launch()
        wait_until("the broker is ready", broker.answers, poll_seconds=0.005)
        create_and_write(broker, "first", 1)
        seconds = time.monotonic() - began

        time.sleep(1)
        return {START: seconds, IDLE_MEMORY: memory_mib(pid_of(broker), "VmRSS")}
    finally:
        broker.stop()
        shutil.rmtree(home)


class Loads:
    def __init__(self, broker: Broker, generator: Generator, seconds: float) -> None:
        self.broker, self.generator, self.seconds = broker, generator, seconds
        self.topics = (f"pass{number}" for number in itertools.count())
        create_and_write(broker, "commits", 1)

    def pids(self) -> list[int]:
        return [pid_of(self.broker)]

    def commits(self) -> Figures:
        return {COMMITS: commits_per_second(self.broker, "commits", self.seconds)}

    def write_and_read(self, partitions: int) -> Figures:
        topic, records = next(self.topics), int(RECORDS_PER_SECOND * self.seconds)
        create_and_write(self.broker, topic, partitions)
        # Ottla creates a partition's first segment a second after its first record.
        wait_until(f"{topic} has its files", lambda: len(list(self.broker.data.glob(f"{topic}-*/*.log"))) >= partitions)

        # The producer's rate comes last in the figures, since the last rate decides when the warm-up ends.
        figures: Figures = {}
        for verb, tool in (("producing to", self.generator.produce), ("consuming", self.generator.consume)):
            before = cpu_seconds(pid_of(self.broker))
            rate = tool(self.broker.bootstrap, topic, records)
            spent = (cpu_seconds(pid_of(self.broker)) - before) / (records * RECORD_BYTES / GIB)
            figures = {figure(verb, partitions, "records/s"): rate, figure(verb, partitions, "CPU-s per GiB"): spent} | figures

        admin = admin_library().AdminClient({"bootstrap.servers": self.broker.bootstrap, "log_level": 0})
        admin.delete_topics([topic])[topic].result(60)
        wait_until(f"the files of {topic} are gone", lambda: not any(self.broker.data.glob(f"{topic}-*")))
        return figures
