"""What the rows of `link.py` share: the two clusters of a link, their commands, and raw requests for offsets and writes."""

import json
import shutil
import struct
import subprocess
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from generator import RECORD_BYTES
from limits_loads import BATCH_BYTES, MIB
from observed import cpu_seconds
from programs import ROOT
from raw_requests import TopicPartition, by_topic, call, partition_states, produce
from rounds import say
from store_loads import wait_for

# isort: split
from harness.broker import Ottla
from harness.canaries import metrics
from harness.cluster import Cluster

HOME = ROOT / "target/bench/link"
LINK = "bench"
LIST_OFFSETS = 2
BYTES_OUT = "kafka_server_brokertopicmetrics_bytesout_total{"
RECORDS_PER_MIB = MIB // RECORD_BYTES
# A request may make fewer than 10,000 partitions.
CREATED_PARTITIONS_MAX = 5000
# Nothing may move or wait because this machine's disk is full.
PROPERTIES = {"log.segment.delete.delay.ms": "0", "ottla.balance.disk.percent.max": "100", "ottla.balance.after.ms": "-1"}


@dataclass(frozen=True)
class Run:
    binary: Path
    is_small: bool

    def size(self, full: int, small: int) -> int:
        return small if self.is_small else full

    @property
    def rounds(self) -> int:
        return self.size(3, 1)


@dataclass
class Site:
    """One of the two clusters. `nodes` is a `Cluster`, or a single broker."""

    binary: Path
    home: Path
    nodes: Any

    def ottla(self, *words: object) -> str:
        command = [str(word) for word in (self.binary, *words, "-b", self.nodes.bootstrap)]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        if done.returncode:
            raise RuntimeError(f"`{' '.join(command)}` has ended with {done.returncode}: {(done.stdout + done.stderr)[-600:]}")
        return done.stdout

    def create_topic(self, topic: str, partitions: int) -> list[TopicPartition]:
        """Returns once each partition has a record, and so its files."""
        self.ottla("topic", "create", topic, "-p", min(partitions, CREATED_PARTITIONS_MAX), "-r", len(self.nodes.brokers))
        if partitions > CREATED_PARTITIONS_MAX:
            self.ottla("topic", "add-partitions", topic, "--total", partitions)
        created = [(topic, index) for index in range(partitions)]
        self.write_to_each(created)
        return created

    def write(self, topic: str, mib: int, *options: object) -> dict[str, float]:
        """Writes random records with acks=all, and returns the generator's report."""
        report: dict[str, float] = json.loads(self.ottla("bench", "produce", topic, "--size", RECORD_BYTES, "--num", mib * RECORDS_PER_MIB,
                                                         "--batch-bytes", BATCH_BYTES, *options, "-o", "json"))[0]
        return report

    def try_to_write(self, partitions: Iterable[TopicPartition]) -> set[TopicPartition]:
        """Offers one record for each partition to every broker, and returns the partitions that have acknowledged it."""
        wanted, written = set(partitions), set[TopicPartition]()
        for broker in self.nodes.brokers:
            if wanted - written:
                written |= produce(broker, wanted - written)
        return written

    def write_to_each(self, partitions: Iterable[TopicPartition]) -> None:
        missing = set(partitions)

        def write_missing() -> bool:
            missing.difference_update(self.try_to_write(missing))
            return not missing
        wait_for("each partition has taken a record", write_missing, 0.05)

    def end_offsets(self, partitions: list[TopicPartition]) -> dict[TopicPartition, int]:
        """The high watermarks, as far as the partitions have a leader."""
        ends = {}
        for broker in self.nodes.brokers:
            response = call(broker, LIST_OFFSETS, 1, struct.pack(">i", -1) + by_topic(partitions, struct.pack(">q", -1)))
            for _ in range(response.take("i")):
                topic = response.text()
                for _ in range(response.take("i")):
                    index, error, _, offset = response.take("i"), response.take("h"), response.take("q"), response.take("q")
                    if error == 0:
                        ends[topic, index] = offset
        return ends

    def wait_for_offsets(self, ends: dict[TopicPartition, int]) -> None:
        def has_all() -> bool:
            own = self.end_offsets(list(ends))
            return all(own.get(partition, 0) >= end for partition, end in ends.items())
        wait_for("the copy has caught up", has_all, 0.05)

    def name_other_cluster(self, bootstrap: str) -> None:
        (self.home / "links" / f"{LINK}.properties").write_text(f"bootstrap.servers={bootstrap}\n")

    def create_link(self, topics: str) -> None:
        self.ottla("link", "create", LINK, "--topics", topics, "--replication-factor", len(self.nodes.brokers))

    def wait_for_recovery_point(self) -> None:
        self.ottla("link", "status", LINK, "--wait", "10m")

    def recovery_point_age_seconds(self) -> float:
        status = json.loads(self.ottla("link", "status", LINK, "-o", "json"))
        return float(status["recovery_point_age_ms"]) / 1000

    def delete_link(self) -> None:
        self.ottla("link", "delete", LINK, "--delete-mirrors", "--yes")
        wait_for("the mirrors are gone", lambda: not any(partition_states(broker) for broker in self.nodes.brokers))

    def cpu_seconds(self) -> float:
        return float(sum(cpu_seconds(broker.process.pid) for broker in self.nodes.brokers))

    def fetched_bytes(self, topic: str) -> float:
        """The bytes of the topic's batches that consumers, and so links, have fetched."""
        lines = (line for broker in self.nodes.brokers for line in metrics(broker).decode().splitlines())
        return sum(float(line.split()[-1]) for line in lines if line.startswith(BYTES_OUT) and f'topic="{topic}"' in line)

    def kill(self) -> None:
        for broker in self.nodes.brokers:
            if broker.process and broker.process.poll() is None:
                broker.kill()


@contextmanager
def running(run: Run, name: str, *, is_cluster: bool, properties: Mapping[str, str] | None = None) -> Iterator[Site]:
    """Starts three brokers or one. Their data is removed at the end, and their logs are kept."""
    home = HOME / name
    shutil.rmtree(home, ignore_errors=True)
    (home / "links").mkdir(parents=True)
    shared = PROPERTIES | {"ottla.link.config.dir": str(home / "links")} | dict(properties or {})
    nodes: Any = (Cluster(lambda place, own, port: Ottla(run.binary, place, own, port), home, shared) if is_cluster
                  else Ottla(run.binary, home / "broker-0", shared))
    site = Site(run.binary, home, nodes)
    try:
        nodes.start()
        yield site
    finally:
        site.kill()
        for broker in nodes.brokers:
            for fault in broker.teardown.finish():
                say(f"{name}: {fault}")
            shutil.rmtree(broker.data, ignore_errors=True)


@contextmanager
def running_pair(run: Run, *, is_source_a_cluster: bool) -> Iterator[tuple[Site, Site]]:
    """A source, and three brokers that can mirror it. A single source broker leaves them more of the cores."""
    with running(run, "source", is_cluster=is_source_a_cluster) as source, running(run, "mirror", is_cluster=True) as mirror:
        mirror.name_other_cluster(source.nodes.bootstrap)
        source.name_other_cluster(mirror.nodes.bootstrap)
        yield source, mirror


def listed(values: Iterable[float]) -> str:
    return ", ".join(f"{value:,.2f}" for value in values)


def seconds_since(began: float) -> float:
    return time.monotonic() - began
