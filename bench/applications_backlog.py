"""The row `backlog` of `applications.py`: `stream` alone, and while a consumer reads from the disk and retention deletes."""

import math
import os
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

from applications_run import HOME, MEASURED, REFERENCE, Run, Side
from generator import RECORD_BYTES
from harness.cluster import BROKERS, Cluster
from limits_loads import MIB, execute
from local_cluster import admin_library, create_assigned_topic, pids_of
from moves import drop_from_page_cache
from named_loads import Window, run_load
from rounds import Figures, Rounds

# For each second of a pass, the backlog has this many MiB, and retention deletes this many from each broker.
BACKLOG_MIB, EXPIRING_MIB = 128, 32
# Each broker leads one partition of both topics.
ASSIGNMENT = [[(leader + place) % BROKERS for place in range(BROKERS)] for leader in range(BROKERS)]
READ, DELETED = "MiB read from the disk", "MiB deleted"


def fill(run: Run, cluster: Cluster, topic: str, mib_per_second: int, config: dict[str, str]) -> None:
    create_assigned_topic(cluster, topic, ASSIGNMENT, config)
    records = math.ceil(mib_per_second * run.timing.seconds) * MIB // RECORD_BYTES
    execute(run.generator, "bench", "produce", topic, "--size", RECORD_BYTES, "--num", records, "--batch-bytes", 512 << 10, "-b", cluster.bootstrap)


def mib_read_from_disk(cluster: Cluster) -> float:
    counters = (dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines()) for pid in pids_of(cluster))
    return sum(int(of_broker["read_bytes"]) for of_broker in counters) / MIB


def mib_stored(cluster: Cluster, topic: str) -> float:
    size = 0
    for path in cluster.data.glob(f"*/data/{topic}-*/*"):
        with suppress(FileNotFoundError):
            size += path.stat().st_size
    return size / MIB


def read_backlog(run: Run, cluster: Cluster, stop: threading.Event) -> None:
    """Reads the backlog as fast as possible, and each time from the disk, until `stop` is set."""
    while not stop.is_set():
        drop_from_page_cache(cluster, "backlog")
        with subprocess.Popen([run.generator, "bench", "consume", "backlog", "-b", cluster.bootstrap], stdout=subprocess.DEVNULL) as consumer:
            while consumer.poll() is None:
                if stop.wait(0.02):
                    consumer.kill()
                    return
        if consumer.returncode != 0:
            raise RuntimeError(f"`ottla bench consume` has ended with {consumer.returncode}")


def disturbed_pass(run: Run, cluster: Cluster, expiring: str, window: Window) -> Figures:
    library = admin_library()
    admin = library.AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    expiry = library.ConfigEntry("retention.ms", "1", incremental_operation=library.AlterConfigOpType.SET)
    work: Figures = {}

    @contextmanager
    def disturbance() -> Iterator[None]:
        read, stored, stop = mib_read_from_disk(cluster), mib_stored(cluster, expiring), threading.Event()
        with window, ThreadPoolExecutor(1) as pool:
            reader = pool.submit(read_backlog, run, cluster, stop)
            try:
                [altered] = admin.incremental_alter_configs([library.ConfigResource("topic", expiring, incremental_configs=[expiry])]).values()
                yield
                work.update({READ: mib_read_from_disk(cluster) - read, DELETED: stored - mib_stored(cluster, expiring)})
            finally:
                stop.set()
        reader.result()
        altered.result()

    figures = run_load(run.generator, cluster, run.timing, "stream", window=disturbance())
    if min(work.values()) < 1:
        raise RuntimeError(f"the pass had no background work ({work}); give it more --seconds, and keep target/ on a disk")
    return figures | work


def measure(run: Run) -> Rounds:
    with run.new_cluster(MEASURED, HOME / "backlog", {"log.retention.check.interval.ms": "250"}) as cluster:
        fill(run, cluster, "backlog", BACKLOG_MIB, {})
        expiring = [f"expiring{number}" for number in range(run.rounds + run.with_profile)]
        for topic in expiring:
            fill(run, cluster, topic, EXPIRING_MIB, {"segment.bytes": str(8 * MIB)})
        os.sync()

        disturbed = Side(cluster, lambda window: disturbed_pass(run, cluster, expiring.pop(), window))
        return run.alternate("backlog", {REFERENCE: run.side(cluster, "stream"), MEASURED: disturbed})
