#!/usr/bin/env python3
"""Measures moves of replicas between four idle brokers: how fast they are, and how a throttle holds.

Kafka's own kafka-reassign-partitions starts each move, with its defaults unless a throttle is measured. The partitions move from
the first three brokers to the fourth and back in turn, and are read from the disk. The product `mixed` has three brokers of
Apache Kafka and a fourth of Ottla. `rounds.py` has the method, and `limits.py` measures moves beside a producer.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import rounds
from failover import ROOT
from generator import RECORD_BYTES
from harness.broker import Broker, Kafka, Ottla, new_cluster_id
from harness.cache import HERE, Cache
from harness.cluster import BROKERS, Cluster
from local_cluster import create_assigned_topic
from rounds import Figures, Rounds, Subject

MIB = 1 << 20
PARTITIONS = 6
POLL_SECONDS = 0.05
MOVE_SECONDS_MAX = 3_600
# With the default, Kafka would remove the files of a moved replica a minute later, during another pass.
PROPERTIES = {"log.segment.delete.delay.ms": "0"}
LOG4J = HERE / "java/log4j2.properties"


def wait_until(holds: Callable[[], bool], what: str) -> float:
    """Returns the time at which the condition was first seen to hold."""
    deadline = time.monotonic() + MOVE_SECONDS_MAX
    while not holds():
        if time.monotonic() > deadline:
            raise RuntimeError(f"waited {MOVE_SECONDS_MAX} s in vain until {what}")
        time.sleep(POLL_SECONDS)
    return time.monotonic()


def disk_mib_per_second(directory: Path, size_bytes: int) -> float:
    """How fast one file is written and synced."""
    block, path = os.urandom(8 * MIB), directory / "disk-speed"
    blocks = max(1, min(size_bytes, 2048 * MIB) // len(block))
    began = time.monotonic()
    with path.open("wb", buffering=0) as file:
        for _ in range(blocks):
            file.write(block)
        os.fdatasync(file.fileno())
    seconds = time.monotonic() - began
    path.unlink()
    return blocks * len(block) / MIB / seconds


def drop_from_page_cache(cluster: Cluster, topic: str) -> None:
    """The files must have been synced."""
    for path in cluster.data.glob(f"*/data/{topic}-*/*.log"):
        try:
            with path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        except FileNotFoundError:
            continue  # The replica has moved away, and is being deleted.


class Moves:
    """The loads on one cluster."""

    def __init__(self, cluster: Cluster, tools: Path, given: argparse.Namespace) -> None:
        from confluent_kafka.admin import AdminClient  # type: ignore[import-not-found, unused-ignore]
        self.cluster, self.tools, self.given = cluster, tools, given
        self.admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        self.sizes: dict[str, int] = {}

    def pids(self) -> list[int]:
        return [broker.process.pid for broker in self.cluster.brokers]

    def replicas(self, topic: str) -> list[list[int]]:
        partitions = self.admin.list_topics(topic, timeout=60).topics[topic].partitions
        return [partitions[index].replicas for index in sorted(partitions)]

    def prepare(self, topic: str, size_bytes: int, partitions: int) -> None:
        """Fills the topic if it is new, and drops its files from the page cache."""
        if topic not in self.sizes:
            create_assigned_topic(self.cluster, topic, [[index % BROKERS] for index in range(partitions)], {"min.insync.replicas": "1"})
            fill = ["bench", "produce", topic, "-n", str(size_bytes // RECORD_BYTES), "-s", str(RECORD_BYTES)]
            subprocess.run([self.given.ottla_binary, *fill, "-b", self.cluster.bootstrap], check=True, stdout=subprocess.DEVNULL)
            self.sizes[topic] = size_bytes
        os.sync()
        if not self.given.cached:
            drop_from_page_cache(self.cluster, topic)

    def tool(self, *options: str) -> list[str]:
        return [*Kafka.with_classes(self.tools, LOG4J), "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
                "--bootstrap-server", self.cluster.bootstrap, "--reassignment-json-file", str(self.cluster.data / "plan.json"), *options]

    def move(self, topic: str, *options: str) -> tuple[float, float]:
        """Moves the topic to the fourth broker, or back. Returns when the move began and ended, without the start of the tool."""
        before = self.replicas(topic)
        target = [[index % BROKERS if replicas == [BROKERS] else BROKERS] for index, replicas in enumerate(before)]
        plan = [{"topic": topic, "partition": index, "replicas": replicas} for index, replicas in enumerate(target)]
        (self.cluster.data / "plan.json").write_text(json.dumps({"version": 1, "partitions": plan}))
        with subprocess.Popen(self.tool("--execute", *options), stdout=subprocess.DEVNULL) as tool:
            began = wait_until(lambda: bool(tool.poll()) or self.replicas(topic) != before, f"{topic} moves")
            ended = wait_until(lambda: bool(tool.poll()) or self.replicas(topic) == target, f"{topic} has moved")
        if tool.returncode:
            raise RuntimeError(f"kafka-reassign-partitions has ended with {tool.returncode}")
        return began, ended

    def idle(self) -> Figures:
        self.prepare("moved", int(self.given.gib * 1024 * MIB), PARTITIONS)
        disk = disk_mib_per_second(self.cluster.data, self.sizes["moved"])
        began, ended = self.move("moved")
        syncing = time.monotonic()
        os.sync()  # Kafka ends a move before its records are on the disk.
        speed = self.sizes["moved"] / MIB / (ended - began + time.monotonic() - syncing)
        return {"disk, written and synced, MiB/s": disk, "move in an idle cluster, MiB/s": speed, "that in % of the disk": 100 * speed / disk}

    def throttled(self) -> Figures:
        """One partition moves, so that one source and one target have the throttle."""
        rate = self.given.throttle
        self.prepare("throttled", rate * self.given.seconds, 1)
        began, ended = self.move("throttled", "--throttle", str(rate))
        subprocess.run(self.tool("--verify"), check=True, stdout=subprocess.DEVNULL)
        return {f"move throttled to {rate:,} bytes a second, % of that": 100 * self.sizes["throttled"] / (ended - began) / rate}


LOADS: dict[str, Callable[[Moves], Figures]] = {"idle": Moves.idle, "throttle": Moves.throttled}


def four_brokers(product: str, binary: Path, cache: Cache, home: Path) -> Cluster:
    shutil.rmtree(home, ignore_errors=True)
    cluster_id = new_cluster_id()

    def make(place: Path, properties: dict[str, str], port: int) -> Broker:
        if product == "ottla" or (product == "mixed" and properties["node.id"] == str(BROKERS)):
            return Ottla(binary, place, properties, port)
        return Kafka(cache.with_jars("broker"), LOG4J, place, properties, port, Kafka.DEFAULT_JVM, cluster_id=cluster_id)
    return Cluster(make, home, PROPERTIES, brokers_only=1)


def report(found: Rounds) -> None:
    print("| median (least to greatest) | " + " | ".join(product.capitalize() for product in found) + " |")
    print("|---|" + "---:|" * len(found))
    for name in {name: None for figures in found.values() for name in rounds.medians(figures)}:
        print(f"| {name} | " + " | ".join(rounds.with_spread(figures, name) for figures in found.values()) + " |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--gib", type=float, default=10, help="how much moves; the disk needs twice that for each product")
    parser.add_argument("--products", nargs="+", choices=["kafka", "ottla", "mixed"], default=["kafka", "ottla"])
    parser.add_argument("--loads", nargs="+", choices=list(LOADS), default=list(LOADS))
    parser.add_argument("--rounds", type=int, default=rounds.ROUNDS_MIN + 1, help="an even number has as many moves in each direction")
    parser.add_argument("--seconds", type=int, default=20, help="how long a throttled move should take")
    parser.add_argument("--throttle", type=int, default=10_000_000, help="bytes a second")
    parser.add_argument("--cached", action="store_true", help="leave the moved files in the page cache")
    parser.add_argument("--no-warm-up", action="store_true", help="for a quick try; Kafka's figures are then not fit to be published")
    parser.add_argument("--ottla-binary", type=Path, default=ROOT / "target/release/ottla")
    given = parser.parse_args()
    cache = Cache(ROOT / "target/cache")
    cache.go_on_in_python()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # No broker is left behind.
    found, products = rounds.empty(given.products, given.rounds), {}
    with ExitStack() as cleanup:
        cleanup.callback(report, found)
        for product in found:
            home = ROOT / "target/bench" / f"moves-{product}"
            cleanup.callback(shutil.rmtree, home, ignore_errors=True)
            cluster = four_brokers(product, given.ottla_binary.resolve(), cache, home)
            cleanup.callback(cluster.kill)
            cluster.start()
            products[product] = Moves(cluster, cache.with_jars("tools"), given)
        for name in given.loads:
            subjects = {product: Subject(partial(LOADS[name], moves), moves.pids) for product, moves in products.items()}
            # The first load warms up the code of all.
            rounds.measure(name, subjects, found, is_cold=given.no_warm_up or name != given.loads[0])


if __name__ == "__main__":
    main()
