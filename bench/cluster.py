#!/usr/bin/env python3
"""Measures three brokers of Apache Kafka and three of Ottla in turn on this machine, with the same load and acks=all.

Both run with their own defaults: Ottla acknowledges records once they are on stable storage on every in-sync replica, Kafka once
they are in memory. Both clusters run all the time, so that Kafka's JVMs stay warm. `rounds.py` has the method.
"""

import argparse
import json
import shutil
import signal
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import rounds
from failover import ROOT, cluster_of, create_topic, delete_topic, pauses
from generator import RECORD_BYTES, Generator, Report
from harness.broker import Kafka
from harness.cache import Cache
from harness.cluster import BROKERS, Cluster
from observed import cpu_seconds, memory_mib
from rounds import Figures, Subject

GIB = 1 << 30
# The records a second at which latency is measured. It is far below what either product can take.
PACE = 2_000
# Each pass deletes its topic. With the default, Kafka would remove the files a minute later, during another pass.
PROPERTIES = {"log.segment.delete.delay.ms": "0"}


class Loads:
    """The loads on one cluster, made by Kafka's own generator."""

    def __init__(self, cluster: Cluster, generator: Generator, seconds: int) -> None:
        self.cluster, self.generator, self.seconds = cluster, generator, seconds
        self.passes = 0
        # The last rate for each number of partitions, by which the next pass is sized.
        self.rates: dict[int, float] = {}

    def pids(self) -> list[int]:
        return [broker.process.pid for broker in self.cluster.brokers]

    def produce(self, partitions: int, records: int, throughput: int, *properties: str) -> tuple[Report, float]:
        """Writes to a new topic. Returns the generator's report and the brokers' CPU time."""
        self.passes += 1
        topic = f"pass-{self.passes}"
        create_topic(self.cluster, topic, partitions)
        if self.cluster.name == "kafka":  # Ottla makes a partition's directory with its first records, within the pass.
            self.wait_for_directories(topic, partitions * BROKERS)
        before = sum(map(cpu_seconds, self.pids()))
        report = self.generator.produce(["--bootstrap-server", self.cluster.bootstrap], topic, records, throughput, *properties)
        spent = sum(map(cpu_seconds, self.pids())) - before
        delete_topic(self.cluster, topic)
        self.wait_for_directories(topic, 0)
        return report, spent

    def wait_for_directories(self, topic: str, count: int) -> None:
        deadline = time.monotonic() + 120
        while sum(len(list(broker.data.glob(f"{topic}-*"))) for broker in self.cluster.brokers) != count:
            if time.monotonic() > deadline:
                raise RuntimeError(f"{topic} does not have {count} directories after two minutes")
            time.sleep(0.1)

    def throughput(self, partitions: int) -> Figures:
        records = int(self.rates.get(partitions, 10_000) * self.seconds)
        report, spent = self.produce(partitions, records, -1)
        self.rates[partitions] = report.rate()
        name = f"{partitions} partition{'s' * (partitions > 1)}"
        return {f"{name}: records/s": report.rate(), f"{name}: CPU-s per GiB": spent / (records * RECORD_BYTES / GIB)}

    def latency(self) -> Figures:
        report, _ = self.produce(1, PACE * self.seconds, PACE, "linger.ms=0")
        figures = {f"{PACE:,} records a second, linger.ms=0: {name}": value for name, value in report.latencies(PACE).items()}
        return figures | {"memory of all brokers, MiB": sum(memory_mib(pid, "VmRSS") for pid in self.pids())}

    def kill(self) -> Figures:
        """Each round kills the next broker."""
        self.passes += 1
        [(written, read)] = pauses(self.cluster, kills=1, say=lambda _: None, topic=f"pass-{self.passes}")
        return {"SIGKILL of a broker: longest pause of writing, s": written, "SIGKILL of a broker: longest pause of reading, s": read}


# The kills come last, since they leave cold JVMs behind.
LOADS: dict[str, Callable[[Loads], Figures]] = {
    "1 partition": lambda loads: loads.throughput(1),
    "100 partitions": lambda loads: loads.throughput(100),
    "latency": Loads.latency,
    "kills": Loads.kill,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=rounds.ROUNDS_MIN)
    parser.add_argument("--seconds", type=int, default=10, help="about how long each pass of a load takes")
    parser.add_argument("--ottla-binary", type=Path, default=ROOT / "target/release/ottla")
    parser.add_argument("--json", type=Path, help="a file for the figures of each round")
    given = parser.parse_args()
    cache = Cache(ROOT / "target/cache")
    cache.go_on_in_python()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # No broker is left behind.
    found, products = rounds.empty(("kafka", "ottla"), given.rounds), {}
    generator = Generator(cache.with_jars("tools"))
    with ExitStack() as cleanup:
        cleanup.callback(rounds.report, found)
        for product in found:
            home = ROOT / "target/bench" / f"cluster-{product}"
            cleanup.callback(shutil.rmtree, home, ignore_errors=True)
            cluster = cluster_of(product, given.ottla_binary, cache, home, Kafka.DEFAULT_JVM, PROPERTIES)
            cleanup.callback(cluster.kill)
            cluster.start()
            products[product] = Loads(cluster, generator, given.seconds)
        for name, load in LOADS.items():
            subjects = {product: Subject(partial(load, loads), loads.pids) for product, loads in products.items()}
            rounds.measure(name, subjects, found, is_cold=name == "kills")
    if given.json:
        given.json.write_text(json.dumps(found, indent=1))


if __name__ == "__main__":
    main()
