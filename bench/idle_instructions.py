#!/usr/bin/env python3
"""Checks that one replicated produce takes as many instructions beside 10,000 idle partitions as beside 10.

Each of two brokers leads half of the partitions and follows the others. A third node is the controller. One broker runs under
callgrind, and the count has all that it executes outside the kernel for one record as the leader and one as the follower. All clocks
stand still meanwhile, so it has no timers. Work that is left from creating the partitions only adds, so the least count is judged.
"""

import argparse
import os
import re
import shutil
import signal
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import local_cluster
from harness.broker import free_port
from harness.cache import Cache
from instruction_counter import CountedNode, StoppableNode
from programs import ROOT

FEW, MANY = 10, 10_000
GROWTH_MAX = 0.10
ROUNDS = 50
COUNTS_MIN, COUNTS_MAX = 3, 8
# Equal runs differ by some percent. A pass over all partitions multiplies the count, in every attempt.
ATTEMPTS = 3
BROKERS = (1, 2)
SECONDS_MAX = 900
# Under callgrind a broker is many times slower, and would spend much of its time on these between the counts.
RARE_TIMERS = {"auto.leader.rebalance.enable": "false", "broker.heartbeat.interval.ms": "30000", "metadata.max.idle.interval.ms": "30000"}


class Counted(CountedNode):
    """A broker of which only the total count matters."""

    def __init__(self, binary: Path, home: Path, properties: dict[str, str]) -> None:
        super().__init__(binary, home, properties)
        # For larger sizes glibc fills and copies with one `rep` instruction, which callgrind counts once for each byte.
        self.environment["GLIBC_TUNABLES"] = ":".join(f"glibc.cpu.x86_rep_{kind}_threshold=1000000000" for kind in ("stosb", "movsb"))

    def total(self) -> int:
        found = re.search(r"^totals: (\d+)", self.end_count(), re.MULTILINE)
        if found is None:
            raise RuntimeError("callgrind has written no total")
        return int(found[1])


class Pair:
    """The two brokers, and a producer for the one partition of each that is not idle."""

    def __init__(self, controller: StoppableNode, counted: Counted, peer: StoppableNode) -> None:
        self.controller = controller
        self.counted = counted
        self.nodes = [controller, counted, peer]
        self.create("busy", len(BROKERS))
        self.producer = local_cluster.single_record_producer(controller.bootstrap)
        self.produce(rounds=1)

    def create(self, topic: str, partitions: int) -> None:
        library = local_cluster.admin_library()
        replicas = [list(BROKERS[::-1] if index % 2 else BROKERS) for index in range(partitions)]
        admin = library.AdminClient({"bootstrap.servers": self.controller.bootstrap, "log_level": 0})
        wanted = library.NewTopic(topic, partitions, replica_assignment=replicas)
        admin.create_topics([wanted], request_timeout=SECONDS_MAX)[topic].result()

    def add_idle_partitions(self, topic: str, partitions: int) -> None:
        """Returns once each broker has replicated a record of its last new partition. Polls of the metadata would cost far more."""
        self.create(topic, partitions)
        errors: list[object] = []
        producer = local_cluster.single_record_producer(self.controller.bootstrap)
        for partition in range(partitions - len(BROKERS), partitions):
            producer.produce(topic, b"x", partition=partition, on_delivery=lambda error, _: errors.append(error))
        producer.flush(SECONDS_MAX)
        if errors != [None] * len(BROKERS):
            raise RuntimeError(f"the last partitions of {topic} take no records: {errors}")

    def produce(self, rounds: int) -> None:
        errors: list[object] = []
        deadline = time.monotonic() + SECONDS_MAX
        partitions = list(range(len(BROKERS))) * rounds
        for partition in partitions:
            if time.monotonic() > deadline:
                raise RuntimeError(f"{len(partitions)} records take more than {SECONDS_MAX} s; does each cause a pass over all partitions?")
            self.producer.produce("busy", b"x" * 100, partition=partition, on_delivery=lambda error, _: errors.append(error))
            self.producer.flush(SECONDS_MAX)
        if errors != [None] * len(partitions):
            raise RuntimeError(f"not every record was acknowledged: {errors}")

    def instructions(self, enough: float) -> float:
        """The least count for a record. It counts more often while that is above `enough`."""
        self.produce(rounds=2)  # A fetcher that is in a backoff when its clock stops would never leave it.
        for node in self.nodes:
            node.stop_clocks()

        counts: list[float] = []
        while len(counts) < COUNTS_MIN or (len(counts) < COUNTS_MAX and min(counts) > enough):
            self.counted.begin_count()
            self.produce(ROUNDS)
            counts.append(self.counted.total() / ROUNDS)

        for node in self.nodes:
            node.resume_clocks()
        return min(counts)


def count(binary: Path, home: Path) -> tuple[float, float]:
    """The instructions of a produce beside few idle partitions, and beside many."""
    with ExitStack() as cleanup:
        address = f"127.0.0.1:{free_port()}"
        shared = RARE_TIMERS | {"controller.quorum.voters": f"0@{address}"}
        controller = StoppableNode(binary, home / "0", shared | {"listeners": f"PLAINTEXT://{{bootstrap}},CONTROLLER://{address}"})
        own = shared | {"process.roles": "broker", "listeners": "PLAINTEXT://{bootstrap}"}
        counted = Counted(binary, home / "counted", own | {"node.id": str(BROKERS[0])})
        peer = StoppableNode(binary, home / "peer", own | {"node.id": str(BROKERS[1])})

        teardown = cleanup.enter_context(controller.teardown)
        teardown.slots.reserve(3)
        for node in (controller, counted, peer):
            node.teardown = teardown
            node.launch()
        for node in (counted, peer):
            node.wait_until_ready()
        pair = Pair(controller, counted, peer)
        pair.add_idle_partitions("few", FEW)
        few = pair.instructions(enough=float("inf"))
        pair.add_idle_partitions("many", MANY - FEW)
        return few, pair.instructions(enough=few * (1 + GROWTH_MAX))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--ottla-binary", type=Path, default=ROOT / "target/release/ottla")
    parser.add_argument("--profiles", type=Path, help="a directory for the broker's last profile, for callgrind_annotate")
    given = parser.parse_args()
    if missing := [tool for tool in ("valgrind", "cc") if shutil.which(tool) is None]:
        print(f"not run: the count of instructions, because {missing[0]} is missing")
        return 1 if os.environ.get("OTTLA_TEST_COMPLETE") else 0
    Cache(ROOT / "target/cache").go_on_in_python()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # No broker is left behind.
    for _ in range(ATTEMPTS):
        with tempfile.TemporaryDirectory(prefix="idle-instructions-") as home:
            few, many = count(given.ottla_binary.resolve(), Path(home))
            if given.profiles:
                shutil.copy(Path(home, "counted", "last-profile"), given.profiles / "callgrind.broker")
        print(f"A replicated produce takes {few:,.0f} instructions beside {FEW} idle partitions, and {many:,.0f} beside {MANY:,}: "
              f"{many / few - 1:+.1%}. The limit is {GROWTH_MAX:.0%}.", flush=True)
        if many <= few * (1 + GROWTH_MAX):
            return 0
    return 1


if __name__ == "__main__":
    sys.exit(main())
