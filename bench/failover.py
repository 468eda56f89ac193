#!/usr/bin/env python3
"""Measures how long clients wait when a broker of three is killed, and how soon the cluster is whole again.

`producer_pauses.py`, `consumer_pauses.py` and `recovery_times.py` have the methods. `--broker kafka` measures Apache Kafka 4.4
in the same way.
"""

import argparse
import shutil
import signal
import statistics
import sys
from collections.abc import Sequence
from pathlib import Path

from consumer_pauses import pauses
from local_cluster import cluster_of, create_topic
from producer_pauses import producer_pauses
from programs import ROOT
from recovery_times import recovery_times

# isort: split
from harness.cache import Cache
from harness.cluster import BROKERS, Cluster

__all__ = ["ROOT"]

TOPIC_PARTITIONS_MAX = 1_000


def say(line: str) -> None:
    print(line, flush=True)


def summarize(what: str, seconds: Sequence[float]) -> None:
    if seconds:
        median, shortest, longest = statistics.median(seconds), min(seconds), max(seconds)
        say(f"{what}: median {median * 1000:.0f} ms, shortest {shortest * 1000:.0f} ms, longest {longest * 1000:.0f} ms")


def measure_recovery(cluster: Cluster, partitions: int) -> None:
    for first in range(0, partitions, TOPIC_PARTITIONS_MAX):
        create_topic(cluster, f"many-{first}", min(TOPIC_PARTITIONS_MAX, partitions - first))
    cluster.wait_until_whole()
    times = [recovery_times(cluster) for _ in range(BROKERS)]
    summarize(f"{partitions:,} partitions, SIGKILL until all accept writes", [led for led, _ in times])
    summarize(f"{partitions:,} partitions, restart until all ISRs are full", [full for _, full in times])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--broker", choices=["kafka", "ottla"], default="ottla")
    parser.add_argument("--leader-kills", type=int, default=0, help="quick kills with a producer of librdkafka and one of Java")
    parser.add_argument("--kills", type=int, default=BROKERS, help="slow kills with a producer and a consumer of librdkafka")
    parser.add_argument("--kills-of-all", type=int, default=1, help="how often all three are killed at once")
    parser.add_argument("--partitions", type=int, default=0, help="at the end, kill each broker once with this many partitions")
    parser.add_argument("--ottla-binary", type=Path, default=ROOT / "target/release/ottla")
    given = parser.parse_args()
    cache, home = Cache(ROOT / "target/cache"), ROOT / "target/bench/failover"
    cache.go_on_in_python()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # No broker is left behind.
    cluster = cluster_of(given.broker, given.ottla_binary, cache, home)
    try:
        cluster.start()
        if given.leader_kills:
            for client, seconds in producer_pauses(cluster, cache, given.leader_kills, say=say).items():
                summarize(f"leader killed, {client}", seconds)
        if given.kills or given.kills_of_all:
            found = pauses(cluster, given.kills, given.kills_of_all, say)
            for what, part in (("one killed", found[:given.kills]), ("all killed", found[given.kills:])):
                summarize(f"{what}, written", [written for written, _ in part])
                summarize(f"{what}, read", [read for _, read in part])
        if given.partitions:
            measure_recovery(cluster, given.partitions)
        cluster.stop()
    finally:
        cluster.kill()
        shutil.rmtree(home, ignore_errors=True)


if __name__ == "__main__":
    main()
