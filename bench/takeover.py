#!/usr/bin/env python3
"""Measures the longest pause of producers while Ottla replaces three nodes of Apache Kafka, and while it gives them back.

The baseline is a rolling restart of Kafka alone, on the same cluster and with the same producers, after Kafka has warmed up. Every
step is the same: stop a node, start it, and run `ottla takeover wait --elect`. The active controller comes last.
`producer_pauses.py` says what a pause is. The exit code is 1 if the takeover has a longer pause than the baseline.
"""

import argparse
import json
import signal
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from programs import ROOT

sys.path[1:1] = [str(ROOT / "tests-clients"), str(ROOT / "tests-clients/takeover")]

from harness.cache import Cache
from harness.kafka_releases import RELEASES
from kafka_cluster import formatted_cluster
from producer_pauses import CLIENTS, PARTITIONS, PacedProducer

TOPIC = "pauses"
BASELINE, TAKEOVER, WAY_BACK = "rolling restart of Kafka", "takeover", "way back"
WAIT_SECONDS_MAX = 300


def give_back(node: Any) -> None:
    node.give_back()
    node.start_kafka()


# What each phase does with a stopped node.
PHASES: dict[str, Callable[[Any], object]] = {
    BASELINE: lambda node: node.start_kafka(),
    TAKEOVER: lambda node: node.start_ottla(),
    WAY_BACK: give_back,
}


class Measurement:
    def __init__(self, cluster: Any, producers: list[PacedProducer]) -> None:
        self.cluster, self.producers = cluster, producers
        # The longest pause of each step in seconds, by phase and client.
        self.pauses: dict[tuple[str, str], list[float]] = defaultdict(list)

    def wait(self) -> Any:
        """Returns the status of the cluster, once it is whole and each broker leads its partition."""
        done = self.cluster.ottla("takeover", "wait", "--elect", "-o", "json", via=self.cluster.brokers, seconds=WAIT_SECONDS_MAX)
        if done.returncode != 0:
            raise RuntimeError(f"`ottla takeover wait` has exited with {done.returncode}: {done.stderr}")
        return json.loads(done.stdout)

    def take_pauses(self) -> list[float]:
        return [producer.take_longest_pause(range(PARTITIONS)) for producer in self.producers]

    def measure(self, phase: str) -> None:
        active = self.wait()["quorum"]["leader"]
        for node in sorted(self.cluster.all_nodes(), key=lambda node: bool(node.id == active)):
            self.take_pauses()
            node.stop_cleanly()
            at_stop = self.take_pauses()
            PHASES[phase](node)
            self.wait()
            figures = []
            for client, stop, start in zip(CLIENTS, at_stop, self.take_pauses()):
                self.pauses[phase, client].append(max(stop, start))
                figures.append(f"{client} {stop * 1000:.0f} ms at the stop and {start * 1000:.0f} ms after it")
            print(f"{phase}, node {node.id}: {', '.join(figures)}", flush=True)

    def report(self) -> bool:
        """Prints a table, and returns whether the takeover has no longer pause than the baseline."""
        print(f"\n| Longest pause (median of the steps) | {' | '.join(CLIENTS)} |\n|---|{'---|' * len(CLIENTS)}")
        for phase in PHASES:
            steps = [self.pauses[phase, client] for client in CLIENTS]
            print(f"| {phase} |", *(f"{max(pauses) * 1000:.0f} ms ({statistics.median(pauses) * 1000:.0f} ms) |" for pauses in steps))
        slower = [client for client in CLIENTS if max(self.pauses[TAKEOVER, client]) > max(self.pauses[BASELINE, client])]
        for client in slower:
            print(f"The producer of {client} has paused longer in the takeover than in the {BASELINE}.")
        return not slower


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--release", choices=RELEASES, default="4.4", help="the release of Kafka")
    parser.add_argument("--rounds", type=int, default=3, help="how often the three phases are run")
    parser.add_argument("--warm-up-seconds", type=float, default=30, help="how long producers write to Kafka before the baseline and the takeover")
    parser.add_argument("--ottla-binary", type=Path, default=ROOT / "target/release/ottla")
    given = parser.parse_args()
    cache, home = Cache(ROOT / "target/cache"), ROOT / "target/bench/takeover"
    cache.go_on_in_python()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # No node is left behind.
    with formatted_cluster(given.ottla_binary, cache, home, given.release) as cluster, ExitStack() as cleanup:
        cluster.start_kafka()
        cluster.create_topic(TOPIC, [cluster.brokers[first:] + cluster.brokers[:first] for first in range(PARTITIONS)])
        producers = [PacedProducer(client, cache, cluster.bootstrap(), TOPIC) for client in CLIENTS]
        for producer in producers:
            cleanup.callback(producer.close)
        measurement = Measurement(cluster, producers)
        measurement.take_pauses()
        for phase in [*PHASES] * given.rounds:
            if phase != WAY_BACK:
                time.sleep(given.warm_up_seconds)
            measurement.measure(phase)
        return 0 if measurement.report() else 1


if __name__ == "__main__":
    sys.exit(main())
