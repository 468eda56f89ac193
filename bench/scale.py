#!/usr/bin/env python3
"""Measures many partitions, failovers and a single broker beside Apache Kafka, and writes the tables into bench/README.md.

It takes about 30 minutes, and needs Java, Maven and a machine that does nothing else. Each part adds its figures to
target/bench/scale.json once it has ended, so `--only` can repeat a part, and `--only page` writes the page alone.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path

from programs import RELEASE, ROOT, build

sys.path.insert(0, str(ROOT / "tests-clients"))

import idle_partitions
import one_broker
import rounds
import scale_page
from generator import RECORD_BYTES, Generator
from harness.broker import Broker, Kafka, free_port
from harness.cache import Cache
from harness.cluster import Cluster
from limits_loads import PROPERTIES
from local_cluster import (
    admin_library,
    cluster_of,
    create_topic,
    maker_of,
    pids_of,
    single_record_producer,
)
from observed import cpu_seconds
from producer_pauses import producer_pauses
from raw_requests import wait_until
from recovery_times import recovery_times
from rounds import Figures, Rounds, Subject

HOME = ROOT / "target/bench"
FIGURES = HOME / "scale.json"
WIDE = 10_000
# Kafka needs half a minute for each kill.
KILLS = {"kafka": 3, "ottla": 50}


class Run:
    """The parts of a run. Each returns the rounds of each product."""

    def __init__(self, products: list[str], count: int, seconds: int, cache: Cache) -> None:
        self.products, self.count, self.seconds, self.cache = products, count, seconds, cache

    @contextmanager
    def cluster(self, product: str, name: str = "scale") -> Iterator[Cluster]:
        """Three new brokers. Their logs are kept if the part fails."""
        home = HOME / f"{name}-{product}"
        cluster = cluster_of(product, RELEASE / "ottla", self.cache, home, Kafka.DEFAULT_JVM, PROPERTIES)
        try:
            cluster.start()
            yield cluster
        finally:
            cluster.kill()
        shutil.rmtree(home)

    def idle(self) -> Rounds:
        found = rounds.empty(self.products, self.count)
        for product, figures in found.items():
            with ExitStack() as cleanup:
                cluster = cleanup.enter_context(self.cluster(product))
                # Three more JVMs would disturb Kafka, whose latency grows by far more than the disk's drifts.
                empty = cleanup.enter_context(self.cluster(product, "empty")) if product == "ottla" else None
                idle_partitions.measure(cluster, empty, figures, self.seconds / 3, self.cache.with_jars("tools"))
        return found

    def wide(self) -> Rounds:
        """The products run one after the other, since with 10,000 partitions Kafka keeps the machine busy without any load."""
        found = rounds.empty(self.products, self.count)
        for product, of_product in found.items():
            with self.cluster(product) as cluster, closing(Generator(self.cache.with_jars("tools"))) as generator:
                wide(cluster, generator, self.seconds, of_product)
                for figures in of_product[:None if product == "ottla" else 1]:
                    leaders, in_sync = recovery_times(cluster)
                    rounds.say(f"  {product}: all have a leader after {leaders:.2f} s, and full ISRs after {in_sync:.2f} s")
                    figures |= {scale_page.LEADERS: leaders, scale_page.FULL_ISRS: in_sync}
        return found

    def failover(self) -> Rounds:
        """Each kill is a round."""
        found: Rounds = {}
        for product in self.products:
            with self.cluster(product) as cluster:
                pauses = producer_pauses(cluster, self.cache, KILLS[product], say=rounds.say)
            found[product] = [{scale_page.pause(client): of[kill] for client, of in pauses.items()} for kill in range(KILLS[product])]
        return found

    def one_broker(self) -> Rounds:
        def make(product: str, home: Path) -> Broker:
            shutil.rmtree(home, ignore_errors=True)
            return maker_of(product, RELEASE / "ottla", self.cache, Kafka.DEFAULT_JVM)(home, PROPERTIES, free_port())

        found = rounds.empty(self.products, self.count)
        starts = {product: Subject(partial(one_broker.first_start, partial(make, product), HOME / "first-start"), list) for product in found}
        rounds.measure("the first start", starts, found, is_cold=True)

        with ExitStack() as cleanup:
            generator, loads = cleanup.enter_context(closing(Generator(self.cache.with_jars("tools")))), {}
            for product in found:
                broker = make(product, HOME / f"one-{product}")
                cleanup.callback(shutil.rmtree, broker.home)
                cleanup.callback(broker.stop)
                broker.start()
                loads[product] = one_broker.Loads(broker, generator, self.seconds * 2 / 3)
            for partitions in one_broker.PARTITIONS:
                subjects = {product: Subject(partial(of.write_and_read, partitions), of.pids) for product, of in loads.items()}
                rounds.measure(f"{partitions} partitions", subjects, found)
            rounds.measure("commits", {product: Subject(of.commits, of.pids) for product, of in loads.items()}, found)

        for figures in found.get("ottla", []):
            figures[scale_page.SYNCS] = syncs_per_second(5000, 4096)
        return found

    def image(self) -> Rounds:
        command = ["cargo", "run", "--quiet", "--release", "--package=controller", "--example=metadata_scale"]
        return {"ottla": [flat("image", json.loads(subprocess.check_output(command, cwd=ROOT))) for _ in range(self.count)]}


def flat(name: str, report: object) -> Figures:
    """The numbers in a report of nested objects, each named by its path."""
    if isinstance(report, dict):
        return {path: value for key, part in report.items() for path, value in flat(f"{name}.{key}", part).items()}
    return {name: report} if isinstance(report, int | float) else {}


def syncs_per_second(count: int, size: int) -> float:
    """What the disk alone allows, if it writes `size` bytes between two syncs. No sync waits for a growing file."""
    block, file_bytes = b"x" * size, 32 << 20
    with tempfile.TemporaryFile(dir=HOME, buffering=0) as file:
        file.write(bytes(file_bytes))
        os.fsync(file.fileno())
        began = time.monotonic()
        for number in range(count):
            os.pwrite(file.fileno(), block, number * size % file_bytes)
            os.fdatasync(file.fileno())
        return count / (time.monotonic() - began)


def wide(cluster: Cluster, generator: Generator, seconds: float, found: list[Figures]) -> None:
    """Writes to 100 and to 10,000 partitions in turn. These topics stay, since Kafka takes minutes to make and delete them."""
    rates = {100: 5_000.0, WIDE: 5_000.0}

    def produce(partitions: int) -> Figures:
        records, before = int(rates[partitions] * seconds), sum(map(cpu_seconds, pids_of(cluster)))
        rates[partitions] = generator.produce(cluster.bootstrap, f"over-{partitions}", records)
        spent = (sum(map(cpu_seconds, pids_of(cluster))) - before) / (records * RECORD_BYTES / one_broker.GIB)
        rounds.say(f"  {cluster.name}, {partitions:,} partitions: {rates[partitions]:,.0f} records/s, {spent:.1f} CPU-s per GiB")
        return {scale_page.over(partitions, "records/s"): rates[partitions], scale_page.over(partitions, "CPU-s per GiB"): spent}

    create_topic(cluster, "over-100", 100)
    rounds.warm_up(cluster.name, Subject(partial(produce, 100), partial(pids_of, cluster)))

    library = admin_library()
    create_topic(cluster, f"over-{WIDE}", WIDE // 2)  # A request may make fewer than 10,000 partitions.
    admin = library.AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    admin.create_partitions([library.NewPartitions(f"over-{WIDE}", WIDE)], request_timeout=600)[f"over-{WIDE}"].result()
    cluster.wait_until_whole()
    if cluster.name == "kafka":
        replicas = WIDE * len(cluster.brokers)
        wait_until("all replicas have a directory", lambda: len(list(cluster.data.glob(f"*/data/over-{WIDE}-*"))) == replicas, poll_seconds=1)

    for partitions in (100, WIDE, WIDE):  # These passes size the next ones, and most partitions get their first record.
        produce(partitions)
    for figures in found:
        figures |= produce(100) | produce(WIDE)
    for figures in found if cluster.name == "ottla" else ():
        figures[scale_page.ONE_TO_EACH] = one_to_each(cluster)


def one_to_each(cluster: Cluster) -> float:
    """The seconds in which librdkafka writes one record to each of the 10,000 partitions."""
    producer, began = single_record_producer(cluster.bootstrap), time.monotonic()
    errors: list[object] = []
    for partition in range(WIDE):
        producer.produce(f"over-{WIDE}", b"x", partition=partition, on_delivery=lambda error, _: errors.append(error))
    producer.flush(120)
    if errors != [None] * WIDE:
        raise RuntimeError(f"{WIDE - errors.count(None)} records were not acknowledged: {set(map(str, errors))}")
    return time.monotonic() - began


PARTS: dict[str, Callable[[Run], Rounds]] = {
    "idle": Run.idle, "wide": Run.wide, "failover": Run.failover, "one-broker": Run.one_broker, "image": Run.image}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--only", action="append", choices=[*PARTS, "page"], help="run only this part; may be repeated")
    parser.add_argument("--product", action="append", choices=["kafka", "ottla"], help="measure only this product")
    parser.add_argument("--rounds", type=int, default=rounds.ROUNDS_MIN)
    parser.add_argument("--seconds", type=int, default=6, help="about how long each pass of a load takes")
    given = parser.parse_args()
    cache = Cache(ROOT / "target/cache")
    cache.go_on_in_python()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # No broker is left behind.
    chosen = [part for part in PARTS if part in (given.only or PARTS)]
    if chosen:
        build()
    HOME.mkdir(parents=True, exist_ok=True)
    parts: dict[str, Rounds] = json.loads(FIGURES.read_text()) if given.only and FIGURES.exists() else {}
    run = Run(given.product or ["kafka", "ottla"], given.rounds, given.seconds, cache)
    for part in chosen:
        began = time.monotonic()
        parts[part] = parts.get(part, {}) | PARTS[part](run)
        FIGURES.write_text(json.dumps(parts, indent=1))
        rounds.say(f"The part {part} took {time.monotonic() - began:.0f} s.")
    if missing := [part for part in PARTS if part not in parts]:
        rounds.say(f"The page stays as it is, since these parts have no figures yet: {', '.join(missing)}.")
    print(scale_page.write(parts) if not missing else scale_page.targets(scale_page.Results(parts)))


if __name__ == "__main__":
    main()
