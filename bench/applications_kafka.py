"""Searches for the highest rate of a load at which Ottla and Apache Kafka keep a p99 of 50 ms."""

import math
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import rounds
from applications_run import HOME, MEASURED, Run
from harness.broker import Kafka
from harness.cluster import Cluster
from limits_loads import remove_topic
from local_cluster import create_topic, maker_of, pids_of, single_record_producer
from named_loads import COMPILING, KEPT_RATE, P99, RATE, LoadFailed, Timing, run_load
from racked_cluster import racked_cluster
from raw_requests import TIMEOUT_SECONDS
from rounds import COMPILING_MAX, Figures, Rounds, compiler_seconds

P99_MS_MAX = 50
KAFKA_ATTEMPTS_MAX = 3
OFFERED, WARM_UP_SECONDS = "offered records a second", "seconds of warm-up"
WARM_UP_PASS = Timing(warm_up_seconds=5, seconds=10)
# Each pass has a new topic. Kafka's measurement begins later by this many times what it needs to serve one, so that it has also caught up.
NEW_TOPIC_FACTOR, DELAY_SECONDS_MAX = 1.5, 10
NEW_TOPIC_SECONDS_EXPECTED = 2
COMPILER_WAIT_SECONDS, COMPILER_WAITS_MAX = 0.25, 40
# The files of a pass must be gone before the next. Kafka looks for deleted logs at the interval of that delay, so it is not zero.
KAFKA_PROPERTIES = {"log.segment.delete.delay.ms": "200", "log.initial.task.delay.ms": "1000", "auto.create.topics.enable": "false"}
# Below this rate, a pass of `transactions` has too few commits for a p99.
RATE_MIN = 400


@dataclass(frozen=True)
class Load:
    partitions: int
    # The search begins here. With small records, the saturated rate is no guide, since it comes from full batches.
    first_rate: int


# A JVM compiles the code that has run often, so the loads with the most requests come first.
SEARCHED_LOADS = {"services": Load(48, 3_000), "transactions": Load(12, 1_200), "stream": Load(48, 20_000),
                  "keyed": Load(100, 10_000), "zstd": Load(12, 60_000), "bulk": Load(12, 30_000)}


@dataclass(frozen=True)
class Effort:
    steps: int
    # Kafka's warm-up and its repeated steps end after this time for each load.
    warm_up_seconds_max: float

    def expected_seconds(self, timing: Timing) -> float:
        """The time for one load, if Kafka needs all of its warm-up, and every other step is repeated."""
        both_passes = 2 * (timing.warm_up_seconds + timing.seconds) + NEW_TOPIC_FACTOR * NEW_TOPIC_SECONDS_EXPECTED + 3
        return (1 + 1.5 * self.steps) * both_passes + self.warm_up_seconds_max


def is_kept(step: Figures) -> bool:
    return bool(step[KEPT_RATE]) and step.get(P99, math.inf) <= P99_MS_MAX


def bounds(passes: list[Figures]) -> tuple[Figures | None, float]:
    """The step with the highest rate that was kept, and the least rate above it that was not. The first pass is the saturated one."""
    saturated, *steps = passes
    best = max(filter(is_kept, steps), key=lambda step: step[OFFERED], default=None)
    failed = [step[OFFERED] for step in steps if best is None or step[OFFERED] > best[OFFERED]]
    if failed:
        return best, min(failed)
    # One saturated pass can be slower than the cluster is, so the search may go beyond it.
    return best, max(saturated[RATE], best[OFFERED] * 2 if best else 0)


def next_rate(passes: list[Figures], first_rate: int) -> int:
    """Falls to a third until a rate is kept, and then bisects on a logarithmic scale."""
    if len(passes) == 1:
        return first_rate

    best, above = bounds(passes)
    if best is None:
        return max(RATE_MIN, round(above / 3))
    return round(math.sqrt(best[OFFERED] * above))


def new_topic_seconds(cluster: Cluster, partitions: int) -> float:
    """The time from the creation of a topic until each of its partitions has acknowledged a record."""
    topic, producer = f"new-{time.monotonic_ns()}", single_record_producer(cluster.bootstrap)
    create_topic(cluster, topic, partitions)
    began = time.monotonic()
    try:
        for partition in range(partitions):
            producer.produce(topic, b"x", partition=partition)
        if producer.flush(TIMEOUT_SECONDS):
            raise RuntimeError(f"a new topic of {cluster.name} takes no records within {TIMEOUT_SECONDS} s")
        return time.monotonic() - began
    finally:
        producer.close()
        remove_topic(cluster, topic)


def wait_for_compilers(cluster: Cluster) -> None:
    """Waits until the JVMs' compilers have paused, so that they take no core from the other product."""
    spent = sum(compiler_seconds(pids_of(cluster)).values())
    for _ in range(COMPILER_WAITS_MAX):
        time.sleep(COMPILER_WAIT_SECONDS)
        before, spent = spent, sum(compiler_seconds(pids_of(cluster)).values())
        if spent - before <= COMPILING_MAX * COMPILER_WAIT_SECONDS:
            return


class Search:
    """The passes of one load on one product."""

    def __init__(self, run: Run, cluster: Cluster, load: str, effort: Effort) -> None:
        self.run, self.cluster, self.load, self.effort = run, cluster, load, effort
        self.timing = run.timing
        self.warmed_seconds = 0.0
        self.passes: list[Figures] = []

    def run_pass(self, timing: Timing, *options: object) -> Figures:
        os.sync()
        figures = run_load(self.run.generator, self.cluster, timing, self.load, *options)
        shown = ", ".join(f"{name}: {rounds.number(value)}" for name, value in figures.items())
        rounds.say(f"  {self.cluster.name}, {' '.join(map(str, options)) or 'warm-up'}: {shown}")
        if self.cluster.name == "kafka":
            wait_for_compilers(self.cluster)
        return figures

    def run_required_pass(self, timing: Timing, *options: object) -> Figures:
        """Kafka gets further attempts, since a cold JVM can stall for a whole pass."""
        for _ in range(KAFKA_ATTEMPTS_MAX - 1 if self.cluster.name == "kafka" else 0):
            try:
                return self.run_pass(timing, *options)
            except LoadFailed as failure:
                rounds.say(f"  The pass is repeated, since {failure}")
        return self.run_pass(timing, *options)

    def may_warm_up(self, timing: Timing) -> bool:
        return self.cluster.name == "kafka" and self.warmed_seconds + timing.warm_up_seconds + timing.seconds <= self.effort.warm_up_seconds_max

    def saturate(self) -> None:
        """Warms a JVM up with the load at its default rate, and then measures the load without a limit on its rate."""
        rates: list[float] = []
        while self.may_warm_up(WARM_UP_PASS):
            began = time.monotonic()
            figures = self.run_required_pass(WARM_UP_PASS)
            self.warmed_seconds += time.monotonic() - began
            rates.append(figures[RATE])
            if rounds.is_steady(rates, figures[COMPILING]):
                break

        if self.cluster.name == "kafka":
            needed = new_topic_seconds(self.cluster, SEARCHED_LOADS[self.load].partitions)
            delay = min(NEW_TOPIC_FACTOR * needed, DELAY_SECONDS_MAX)
            rounds.say(f"  kafka serves a new topic after {needed:.1f} s, so its measurements begin {delay:.1f} s later")
            self.timing = Timing(self.timing.warm_up_seconds + delay, self.timing.seconds)
        self.passes.append(self.run_required_pass(self.timing, "--rate", "max") | {WARM_UP_SECONDS: self.warmed_seconds})

    def try_rate(self, rate: int) -> Figures:
        """A pass that fails while the JVM's compilers are busy counts as warm-up, and is repeated."""
        while True:
            began = time.monotonic()
            try:
                figures = self.run_required_pass(self.timing, "--rate", rate)
            except LoadFailed as failure:
                # Requests may time out in an overloaded Kafka. An error of Ottla is a fault, and ends the run.
                if self.cluster.name != "kafka":
                    raise
                rounds.say(f"  The rate counts as not kept, since {failure}")
                return {KEPT_RATE: 0}
            if is_kept(figures) or figures.get(COMPILING, 0) <= COMPILING_MAX or not self.may_warm_up(self.timing):
                return figures
            self.warmed_seconds += time.monotonic() - began

    def step(self) -> None:
        """A rate that misses only the p99 gets a second pass, since one stall of the machine is enough for that."""
        rate = next_rate(self.passes, SEARCHED_LOADS[self.load].first_rate)
        figures = self.try_rate(rate)
        if figures[KEPT_RATE] and not is_kept(figures):
            figures = self.try_rate(rate)
        self.passes.append(figures | {OFFERED: rate, WARM_UP_SECONDS: self.warmed_seconds})


@contextmanager
def kafka_cluster(run: Run) -> Iterator[Cluster]:
    with racked_cluster(maker_of("kafka", run.generator, run.cache, Kafka.DEFAULT_JVM), HOME / "kafka", KAFKA_PROPERTIES) as cluster:
        yield cluster


def compare(kafka: Cluster, load: str, effort: Effort, run: Run) -> Rounds:
    """Returns the passes of each product. They take turns at each step."""
    searches = {cluster.name: Search(run, cluster, load, effort) for cluster in (kafka, run.plain(MEASURED))}
    for search in searches.values():
        search.saturate()
    for _ in range(effort.steps):
        for search in searches.values():
            search.step()
    return {product: search.passes for product, search in searches.items()}
