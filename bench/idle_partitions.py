"""What idle partitions cost a cluster: the latency of one record at a time beside them, idle CPU time, and memory."""

import select
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import local_cluster
import rounds
from harness.cluster import BROKERS, Cluster
from observed import cpu_seconds, memory_mib
from programs import ROOT
from rounds import Figures, Subject

# The numbers of idle partitions at which each product is measured.
STEPS = {"kafka": (0, 1_000, 3_000, 10_000), "ottla": (0, 1_000, 3_000, 10_000, 30_000, 100_000)}
WITH_CONSUMER = (0, 10_000)
CONSUMERS = ("Java", "librdkafka")
TOPIC_PARTITIONS = 1_000
# A cluster has settled once a second costs it less than this share of a core, or no less than the second before.
SETTLED_CPU = 0.02
SECONDS_MAX = 600


def figure(idle: int, what: str) -> str:
    return f"{idle:,} idle partitions: {what}"


class Probe:
    """A producer that writes one record at a time to one partition with three replicas, and waits for each."""

    def __init__(self, cluster: Cluster, seconds: float) -> None:
        local_cluster.create_topic(cluster, "busy", 1)
        self.cluster, self.seconds = cluster, seconds
        self.producer = local_cluster.single_record_producer(cluster.bootstrap)
        self.median_ms()

    def pids(self) -> list[int]:
        return [broker.process.pid for broker in self.cluster.brokers]

    def median_ms(self) -> float:
        times: list[float] = []
        errors: list[object] = []
        end = time.monotonic() + self.seconds
        while (began := time.monotonic()) < end:
            self.producer.produce("busy", b"x", partition=0, on_delivery=lambda error, _: errors.append(error))
            self.producer.flush(SECONDS_MAX)
            times.append(time.monotonic() - began)
        if errors != [None] * len(times):
            raise RuntimeError(f"not every record was acknowledged: {set(map(str, errors))}")
        return statistics.median(times) * 1000

    def idle_cpu(self, seconds: float) -> float:
        """The share of a core that all brokers use together."""
        before = sum(map(cpu_seconds, self.pids()))
        time.sleep(seconds)
        return float(sum(map(cpu_seconds, self.pids())) - before) / seconds

    def settle(self) -> None:
        self.cluster.wait_until_whole()
        last = float("inf")
        while SETTLED_CPU < (now := self.idle_cpu(1)) and (now < last or now > 1):
            last = now


@contextmanager
def consumer(client: str, cluster: Cluster, partitions: int, jars: Path) -> Iterator[int]:
    """Runs a consumer of all partitions, and gives its process id once it reads them."""
    java = ["java", f"-Dlog4j2.configurationFile={ROOT}/tests-clients/java/log4j2.properties", "-cp", f"{jars}/*"]
    program = [*java, f"{ROOT}/bench/IdleConsumer.java"] if client == "Java" else [sys.executable, f"{ROOT}/bench/idle_consumer.py"]
    with subprocess.Popen([*program, cluster.bootstrap], stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            line = process.stdout.readline() if select.select([process.stdout], [], [], SECONDS_MAX)[0] else ""
            if line.strip() != str(partitions):
                raise RuntimeError(f"the {client} consumer does not read all {partitions} partitions: {line!r}")
            yield process.pid
        finally:
            process.kill()


def measure(cluster: Cluster, empty: Cluster | None, found: list[Figures], seconds: float, jars: Path) -> None:
    """Adds idle partitions to a new cluster step by step, and each step's figures to every round in `found`.

    The disk's latency drifts over minutes. So `empty`, a cluster that gets no idle partitions, is measured in turn with it.
    """
    probe, reference = Probe(cluster, seconds), Probe(empty, seconds) if empty else None
    rounds.warm_up(cluster.name, Subject(lambda: {"records/s": 1000 / probe.median_ms()}, probe.pids))
    made = 0
    for idle in STEPS[cluster.name]:
        began = time.monotonic()
        while made < idle:
            made += TOPIC_PARTITIONS
            local_cluster.create_topic(cluster, f"idle-{made}", TOPIC_PARTITIONS)
        probe.settle()
        rounds.say(f"  {cluster.name} has {idle:,} idle partitions after {time.monotonic() - began:.0f} s")
        # For Kafka these would show the JVM: its compilers work on after a load, and its heap fills whatever is live.
        for figures in found if cluster.name == "ottla" else ():
            figures[figure(idle, "idle CPU, % of a core")] = probe.idle_cpu(seconds) * 100
            figures[figure(idle, "memory of a node, MiB")] = sum(memory_mib(pid, "VmRSS") for pid in probe.pids()) / BROKERS
        for figures in found:
            figures[figure(idle, "ms a record")] = probe.median_ms()
            if reference:
                figures[figure(idle, "ms a record in the empty cluster")] = reference.median_ms()
        for client in CONSUMERS if idle in WITH_CONSUMER else ():
            with consumer(client, cluster, idle + 1, jars) as pid:
                for _ in range(3 if client == "Java" else 1):  # The consumer's JVM compiles, and the sessions fill.
                    probe.median_ms()
                for figures in found:
                    before = cpu_seconds(pid)
                    figures[figure(idle, f"ms a record, {client} consumer")] = probe.median_ms()
                    figures[figure(idle, f"CPU of the {client} consumer, % of a core")] = (cpu_seconds(pid) - before) / seconds * 100
        rounds.say("\n".join(f"    {name}: {rounds.with_spread(found, name)}" for name in found[0] if name.startswith(figure(idle, ""))))
