"""Row 6 of `limits.py`: what background work costs the producer of another topic, on the limited volume of row 1.

Broker 0 has two log directories on that volume, and the only replica of the producer's topic. The other brokers and the bucket are
on the machine's disk. One partition with a full segment of the default size goes through each kind of work in turn.
"""

import os
import shutil
import struct
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path

import rounds
from harness.broker import Broker, Ottla
from harness.cluster import Cluster
from limits_loads import HOME, MIB, Run, at_most, execute, running
from limits_moves import light_producer, p99_ms
from limits_volume import limited_volume
from local_cluster import create_assigned_topic, delete_topic
from raw_requests import by_topic, call, partition_states, string, wait_until
from rounds import Figures

ALTER_REPLICA_LOG_DIRS = 34
BULK_MIB = 1_100
BULK_RECORD_BYTES = 32 << 10
# The load that causes checkpoints: small writes to many partitions, which stay in the page cache longest.
SPREAD_PARTITIONS = 500
SPREAD_MIB = 600
SPREAD_MIB_PER_SECOND = 16
SPREAD_RECORD_BYTES = 8 << 10
POLL_SECONDS = 0.2
# The work's last writes may still be under way when its result shows.
AFTERMATH_SECONDS = 2

SETTLE_SECONDS = 6
WORKS = ("copy from another broker", "copy between log directories", "compaction", "download of a backup", "deletion", "checkpoints")
P99, ALARMS = "producer's p99, ms", "alarms"
TARGETS = {f"{work}: {figure}": at_most(bound) for work in WORKS for figure, bound in ((P99, 100), (ALARMS, 0))}


class Round:
    def __init__(self, run: Run, cluster: Cluster, directories: list[Path]) -> None:
        self.run = run
        self.cluster = cluster
        self.directories = directories
        self.broker: Broker = cluster.brokers[0]
        self.figures: Figures = {}

    def command(self, *words: object) -> str:
        return execute(self.run.binary, *words, "-b", self.cluster.bootstrap)

    def metric(self, name: str) -> float:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{self.broker.http}/metrics") as response:
            lines = response.read().decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(name + "{"))

    def holders(self, topic: str) -> list[Path]:
        """The log directories of brokers 0 and 1 that have files of the topic, including those that await their removal."""
        directories = [*self.directories, self.cluster.brokers[1].data]
        return [directory for directory in directories if any(directory.glob(f"*{topic}-0.*"))]

    def alarms(self) -> int:
        """The warnings and errors that name a log directory, such as that it is stuck or slow."""
        lines = (self.broker.home / "broker.log").read_text().splitlines()
        return sum(("WARN" in line or "ERROR" in line) and str(self.directories[0].parent) in line for line in lines)

    def observe(self, work: str, begin: Callable[[], object], is_done: Callable[[], bool]) -> None:
        assert work in WORKS, work
        alarms = self.alarms()
        with light_producer(self.cluster) as latencies:
            wait_until("the producer runs", lambda: bool(latencies) and latencies[-1][1] < 1, POLL_SECONDS)
            began = time.monotonic()
            begin()
            wait_until(f"the end of: {work}", is_done, POLL_SECONDS)
            ended = time.monotonic()
            time.sleep(AFTERMATH_SECONDS)

        found = {f"{work}: seconds": ended - began, f"{work}: {P99}": p99_ms(latencies, began, ended + AFTERMATH_SECONDS),
                 f"{work}: {ALARMS}": self.alarms() - alarms}
        rounds.say(f"  {found}")
        self.figures |= found

    def move(self, topic: str, directory: Path) -> None:
        call(self.broker, ALTER_REPLICA_LOG_DIRS, 1, struct.pack(">i", 1) + string(str(directory)) + by_topic([(topic, 0)]))

    def copies(self) -> None:
        first, second = self.directories
        records = self.run.scaled(BULK_MIB) * MIB // BULK_RECORD_BYTES
        create_assigned_topic(self.cluster, "bulk", [[1]], {"segment.bytes": str(self.run.scaled(1024) * MIB)})
        self.command("bench", "produce", "bulk", "--size", BULK_RECORD_BYTES, "--num", records, "--keys", records, "--batch-bytes", 512 << 10)
        os.sync()

        self.move("bulk", second)
        self.observe("copy from another broker", lambda: self.command("partition", "move", "bulk", "--to", 0, "--no-wait", "--yes"),
                     lambda: partition_states(self.broker, "bulk")["bulk", 0].replicas == (0,))

        # Broker 1 deletes its log from the machine's disk, which has the volume's image too. That is no work of the volume.
        wait_until("the old replica is deleted", lambda: self.holders("bulk") == [second], POLL_SECONDS)
        os.sync()
        self.observe("copy between log directories", lambda: self.move("bulk", first), lambda: self.holders("bulk") == [first])

    def compaction(self) -> None:
        self.observe("compaction", lambda: self.command("config", "set", "topic", "bulk", "cleanup.policy=compact", "ottla.backup=false"),
                     lambda: self.metric("ottla_log_compactions_total") > 0)

    def download(self) -> None:
        """The broker loses its disk, and begins the download as soon as it has started again."""
        self.command("config", "set", "topic", "bulk", "ottla.backup=true")
        wait_until("the backup is complete", lambda: "up-to-date" in self.command("tier", "status", "bulk"), 1)
        delete_topic(self.cluster, "paced")
        self.broker.stop()
        for directory in self.directories:
            shutil.rmtree(directory)
        os.sync()
        # A virtual machine's disk may stall seconds after so much page cache is freed, which is no work of the broker.
        time.sleep(SETTLE_SECONDS)
        self.broker.start()
        self.create_paced()

        def has_arrived() -> bool:
            return self.metric("ottla_log_appended_bytes_total") >= self.run.scaled(BULK_MIB) * MIB

        self.observe("download of a backup", lambda: None, has_arrived)

    def deletion(self) -> None:
        self.observe("deletion", lambda: delete_topic(self.cluster, "bulk"), lambda: not self.holders("bulk"))

    def checkpoints(self) -> None:
        def produce(records: int) -> None:
            self.command("bench", "produce", "spread", "--size", SPREAD_RECORD_BYTES, "--num", records, "--batch-bytes", 1,
                         "--rate", SPREAD_MIB_PER_SECOND * MIB // SPREAD_RECORD_BYTES)

        create_assigned_topic(self.cluster, "spread", [[0]] * SPREAD_PARTITIONS)
        produce(4 * SPREAD_PARTITIONS)
        before = self.metric("ottla_log_checkpoints_total")
        self.observe("checkpoints", lambda: produce(SPREAD_MIB * MIB // SPREAD_RECORD_BYTES),
                     lambda: self.metric("ottla_log_checkpoints_total") > before)

    def create_paced(self) -> None:
        self.move("paced", self.directories[0])
        create_assigned_topic(self.cluster, "paced", [[0]])


def measure_once(run: Run) -> Figures:
    home = HOME / "background"
    shutil.rmtree(home, ignore_errors=True)
    (home / "bucket").mkdir(parents=True)
    shared = {"min.insync.replicas": "1", "log.cleaner.backoff.ms": "1000", "ottla.tier.url": f"file://{home}/bucket",
              "ottla.tier.lag.max.ms": "1000", "remote.log.manager.task.interval.ms": "500"}

    with limited_volume() as volume:
        directories = [volume.path / "first", volume.path / "second"]

        def make(place: Path, properties: dict[str, str], port: int) -> Broker:
            own = {"log.dirs": ",".join(map(str, directories))} if properties["node.id"] == "0" else {}
            return Ottla(run.binary, place, properties | own, port)

        with running(Cluster(make, home, shared)) as cluster:
            one = Round(run, cluster, directories)
            for step in (one.create_paced, one.copies, one.compaction, one.download, one.deletion, one.checkpoints):
                step()
            return one.figures


def measure(run: Run) -> list[Figures]:
    return [measure_once(run) for _ in range(run.rounds)]
