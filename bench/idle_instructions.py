#!/usr/bin/env python3
"""Checks that one replicated produce takes as many instructions beside 10,000 idle partitions as beside 10.

Two brokers run under callgrind, and each leads half of the partitions and follows the others. A third node is the controller.
The count has all that the two brokers execute while the records are written, outside the kernel. It does not depend on the
speed of the machine, apart from timers, which only add: so the least of several counts is judged.
"""

import argparse
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import local_cluster
from harness.asking import metadata
from harness.broker import Ottla, free_port
from harness.cache import Cache
from programs import ROOT

FEW, MANY = 10, 10_000
GROWTH_MAX = 0.10
RECORDS = 100
COUNTS_MIN, COUNTS_MAX = 2, 8
# Equal runs differ by some percent. A pass over all partitions multiplies the count, in every attempt.
ATTEMPTS = 3
BROKERS = (1, 2)
SECONDS_MAX = 300
# Under callgrind a broker is fifty times slower, which must not look like a failure.
PATIENT = {"broker.session.timeout.ms": "120000", "replica.lag.time.max.ms": "120000", "auto.leader.rebalance.enable": "false"}
# Timers would weigh fifty times as much too. A heartbeat samples up to 1,200 replicas, however many records are written.
RARE_TIMERS = {"broker.heartbeat.interval.ms": "30000", "metadata.max.idle.interval.ms": "30000"}


class Counted(Ottla):
    """A broker under callgrind, which counts only on request."""

    def __init__(self, binary: Path, home: Path, properties: dict[str, str]) -> None:
        super().__init__(binary, home, properties)
        self.inside = ("valgrind", "--quiet", "--tool=callgrind", "--instr-atstart=no", f"--vgdb-prefix={home}/vgdb",
                       f"--callgrind-out-file={home}/callgrind.out")  # type: ignore[assignment]
        # For larger sizes glibc fills and copies with one `rep` instruction, which callgrind counts once for each byte.
        self.environment["GLIBC_TUNABLES"] = ":".join(f"glibc.cpu.x86_rep_{kind}_threshold=1000000000" for kind in ("stosb", "movsb"))

    def tell(self, *command: str) -> None:
        vgdb = ["vgdb", f"--vgdb-prefix={self.home}/vgdb", "--max-invoke-ms=0"]
        subprocess.run([*vgdb, *command], check=True, capture_output=True, timeout=SECONDS_MAX)

    def take_count(self) -> int:
        """The instructions since the last count."""
        self.tell("dump")
        [dump] = self.home.glob("callgrind.out.*")
        found = re.search(r"^totals: (\d+)", dump.read_text(errors="replace"), re.MULTILINE)
        dump.replace(self.home / "last-profile")
        if found is None:
            raise RuntimeError("callgrind has written no total")
        return int(found[1])


class Pair:
    """The two brokers, and a producer for the one partition that is not idle."""

    def __init__(self, brokers: list[Counted]) -> None:
        self.brokers = brokers
        self.create("busy", 1)
        self.producer = local_cluster.single_record_producer(brokers[0].bootstrap)

    def create(self, topic: str, partitions: int) -> None:
        library = local_cluster.admin_library()
        replicas = [list(BROKERS[::-1] if index % 2 else BROKERS) for index in range(partitions)]
        admin = library.AdminClient({"bootstrap.servers": self.brokers[0].bootstrap, "log_level": 0})
        wanted = library.NewTopic(topic, partitions, replica_assignment=replicas)
        admin.create_topics([wanted], request_timeout=SECONDS_MAX)[topic].result()

    def wait_for_partitions(self, count: int) -> None:
        deadline = time.monotonic() + SECONDS_MAX
        while min(map(in_sync_partitions, self.brokers)) != count:
            if time.monotonic() > deadline:
                raise RuntimeError(f"the brokers do not have {count} partitions with full ISRs after {SECONDS_MAX} s")
            time.sleep(0.5)

    def produce(self) -> None:
        errors: list[object] = []
        deadline = time.monotonic() + SECONDS_MAX
        for _ in range(RECORDS):
            if time.monotonic() > deadline:
                raise RuntimeError(f"{RECORDS} records take more than {SECONDS_MAX} s; does each cause a pass over all partitions?")
            self.producer.produce("busy", b"x" * 100, partition=0, on_delivery=lambda error, _: errors.append(error))
            self.producer.flush(SECONDS_MAX)
        if errors != [None] * RECORDS:
            raise RuntimeError(f"not every record was acknowledged: {errors}")

    def instructions(self, enough: float) -> float:
        """The least count for a record. It counts more often while that is above `enough`."""
        self.produce()  # The fetch sessions take in the new partitions meanwhile.
        counts: list[float] = []
        for broker in self.brokers:
            broker.tell("instrumentation", "on")
        while len(counts) < COUNTS_MIN or (len(counts) < COUNTS_MAX and min(counts) > enough):
            self.produce()
            counts.append(sum(broker.take_count() for broker in self.brokers) / RECORDS)
        for broker in self.brokers:
            broker.tell("instrumentation", "off")
        return min(counts)


def in_sync_partitions(broker: Ottla) -> int:
    try:
        _, topics = metadata(broker)
    except TimeoutError:
        return 0
    return sum(len(isr) == len(BROKERS) for partitions in topics.values() for _, _, isr in partitions)


def count(binary: Path, home: Path) -> tuple[float, float]:
    """The instructions of a produce beside few idle partitions, and beside many."""
    with ExitStack() as cleanup:
        address = f"127.0.0.1:{free_port()}"
        shared = PATIENT | RARE_TIMERS | {"controller.quorum.voters": f"0@{address}"}
        controller = Ottla(binary, home / "0", shared | {"listeners": f"PLAINTEXT://{{bootstrap}},CONTROLLER://{address}"})
        own = shared | {"process.roles": "broker", "listeners": "PLAINTEXT://{bootstrap}"}
        brokers = [Counted(binary, home / str(node), own | {"node.id": str(node)}) for node in BROKERS]
        for node in (controller, *brokers):
            node.launch()
            cleanup.callback(node.kill)
        for node in brokers:
            node.wait_until_ready()
        pair = Pair(brokers)
        pair.create("few", FEW)
        pair.wait_for_partitions(1 + FEW)
        few = pair.instructions(enough=float("inf"))
        pair.create("many", MANY - FEW)
        pair.wait_for_partitions(1 + MANY)
        return few, pair.instructions(enough=few * (1 + GROWTH_MAX))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--ottla-binary", type=Path, default=ROOT / "target/release/ottla")
    parser.add_argument("--profiles", type=Path, help="a directory for the brokers' last profiles, for callgrind_annotate")
    given = parser.parse_args()
    if missing := [tool for tool in ("valgrind", "vgdb") if shutil.which(tool) is None]:
        print(f"not run: the count of instructions, because {missing[0]} is missing")
        return 1 if os.environ.get("OTTLA_TEST_COMPLETE") else 0
    Cache(ROOT / "target/cache").go_on_in_python()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # No broker is left behind.
    for _ in range(ATTEMPTS):
        with tempfile.TemporaryDirectory(prefix="idle-instructions-") as home:
            few, many = count(given.ottla_binary.resolve(), Path(home))
            for node in BROKERS if given.profiles else ():
                shutil.copy(Path(home, str(node), "last-profile"), given.profiles / f"callgrind.broker-{node}")
        print(f"A replicated produce takes {few:,.0f} instructions beside {FEW} idle partitions, and {many:,.0f} beside {MANY:,}: "
              f"{many / few - 1:+.1%}. The limit is {GROWTH_MAX:.0%}.", flush=True)
        if many <= few * (1 + GROWTH_MAX):
            return 0
    return 1


if __name__ == "__main__":
    sys.exit(main())
