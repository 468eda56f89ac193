"""What the rows of `limits.py` share: the options of a run, clusters that are removed again, and the load."""

import os
import resource
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from generator import RECORD_BYTES
from local_cluster import create_topic, delete_topic, end
from programs import ROOT
from raw_requests import wait_until
from rounds import say

sys.path.insert(0, str(ROOT / "tests-clients"))

from harness.cache import Cache
from harness.cluster import Cluster

MIB = 1 << 20
HOME = ROOT / "target/bench/limits"
PARTITIONS = 100
# The default of Kafka's producer.
BATCH_BYTES = 16 << 10
# With the default delay, the files of a deleted topic would be removed a minute later, during another pass.
PROPERTIES = {"log.segment.delete.delay.ms": "0"}


@dataclass(frozen=True)
class Target:
    bound: float
    is_maximum: bool

    def verdict(self, value: float) -> str:
        return "met" if (value <= self.bound if self.is_maximum else value >= self.bound) else "**missed**"

    def __str__(self) -> str:
        return f"{'≤' if self.is_maximum else '≥'} {self.bound:g}"


def at_most(bound: float) -> Target:
    return Target(bound, is_maximum=True)


def at_least(bound: float) -> Target:
    return Target(bound, is_maximum=False)


@dataclass(frozen=True)
class Run:
    binary: Path
    cache: Cache
    rounds: int
    scale: float
    with_profile: bool

    def scaled(self, amount: int) -> int:
        return max(1, round(amount * self.scale))

    def produce(self, cluster: Cluster, topic: str, mib: int, batch_bytes: int = BATCH_BYTES, producers: int = 1) -> tuple[float, float]:
        """Writes as fast as possible with acks=all. Returns the seconds that this took, and the CPU seconds of the producers."""
        command = [self.binary, "bench", "produce", topic, "-b", cluster.bootstrap, "--size", RECORD_BYTES,
                   "--num", mib * MIB // RECORD_BYTES // producers, "--batch-bytes", batch_bytes]
        began, spent = time.monotonic(), cpu_seconds_of_children()
        with ExitStack() as cleanup:
            for process in [cleanup.enter_context(started(*command, stdout=subprocess.DEVNULL)) for _ in range(producers)]:
                if process.wait():
                    raise RuntimeError(f"`ottla bench produce` has ended with {process.returncode}")
        return time.monotonic() - began, cpu_seconds_of_children() - spent

    @contextmanager
    def new_topic(self, cluster: Cluster) -> Iterator[str]:
        """A topic of 100 partitions that already have their files. It is deleted afterwards, so that all passes begin alike."""
        topic = f"pass-{time.monotonic_ns()}"
        create_topic(cluster, topic, PARTITIONS)
        self.produce(cluster, topic, 2, batch_bytes=1)
        wait_until(f"{topic} has its files", lambda: len({path.parent for path in cluster.data.glob(f"*/data/{topic}-*/*.log")})
                   == PARTITIONS * len(cluster.brokers), poll_seconds=0.1)
        yield topic
        remove_topic(cluster, topic)


def remove_topic(cluster: Cluster, topic: str) -> None:
    delete_topic(cluster, topic)
    wait_until(f"the files of {topic} are gone", lambda: not any(cluster.data.glob(f"*/data/{topic}-*")), poll_seconds=0.1)


def cpu_seconds_of_children() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def execute(*command: object) -> str:
    return subprocess.run([str(word) for word in command], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


@contextmanager
def started(*command: object, stdout: int) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([str(word) for word in command], stdout=stdout) as process:
        try:
            yield process
        finally:
            process.kill()


def compiled(name: str) -> Path:
    execute("cc", "-O2", "-march=native", "-Wall", "-pthread", "-o", HOME / name, ROOT / f"bench/c/{name}.c")
    return HOME / name


@contextmanager
def running(cluster: Cluster) -> Iterator[Cluster]:
    """Starts the brokers, and removes them and their data at the end. Their logs are kept."""
    try:
        cluster.start()
        yield cluster
    finally:
        for fault in end(cluster):
            say(fault)
        for log in cluster.data.glob("*/broker.log"):
            shutil.copy(log, HOME / f"{cluster.data.name}-{log.parent.name}.log")
        shutil.rmtree(cluster.data)


@contextmanager
def mounted(path: Path, *source: object) -> Iterator[Path]:
    if os.path.ismount(path):
        sys.exit(f"{path} is in use by another run, or is left from one that was killed. End its brokers, and unmount it.")
    path.mkdir(exist_ok=True)
    execute("mount", *source, path)
    try:
        yield path
    finally:
        execute("umount", path)
