#!/usr/bin/env python3
"""Times the start of a broker with 10,000 partitions that have records, against an earlier build.

A start lasts from the launch of the process until all partitions have a leader. Each build has a directory of its own, and they take
turns. For a cold start the file system, an ext4 on a loop device, is mounted again, which needs root. The exit code is 1 if a start takes
more than 1.5 times as long as the earlier build's.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import rounds
from programs import RELEASE, ROOT

sys.path.insert(0, str(ROOT / "tests-clients"))

from harness.broker import Broker, Ottla
from raw_requests import (
    create_single_replica_topic,
    partition_states,
    produce,
    wait_until,
)

HOME = ROOT / "target/bench/startup"
IMAGE, VOLUME = HOME / "volume.img", HOME / "volume"
TOPICS, PARTITIONS_EACH = 10, 1000
RATIO_MAX = 1.5
POLL_SECONDS = 0.005


def mount() -> None:
    os.sync()
    with IMAGE.open("rb") as image:
        os.posix_fadvise(image.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    subprocess.run(["mount", "-o", "loop", IMAGE, VOLUME], check=True)


def unmount() -> None:
    subprocess.run(["umount", VOLUME], check=True)


def fill(broker: Broker, topic: str) -> None:
    create_single_replica_topic(broker, topic, PARTITIONS_EACH)
    partitions = {(topic, index) for index in range(PARTITIONS_EACH)}
    wait_until(f"{topic} has records", lambda: produce(broker, partitions) == partitions)


def start_seconds(broker: Broker) -> float:
    began = time.monotonic()
    broker.launch()
    wait_until("the broker responds", broker.answers, POLL_SECONDS)

    # The time to parse the last response is not the broker's.
    asked_at = began

    def has_all_leaders() -> bool:
        nonlocal asked_at
        asked_at = time.monotonic()
        return sum(state.leader >= 0 for state in partition_states(broker).values()) == TOPICS * PARTITIONS_EACH

    wait_until("all partitions have a leader", has_all_leaders, POLL_SECONDS)
    broker.stop()
    return asked_at - began


def measure(brokers: dict[str, Broker], count: int) -> rounds.Rounds:
    for broker in brokers.values():
        broker.start()
        for number in range(TOPICS):
            fill(broker, f"topic-{number}")
        broker.stop()

    found = rounds.empty(brokers, count)
    for turn in range(count):
        for name, broker in brokers.items():
            unmount()
            mount()
            found[name][turn]["cold"] = start_seconds(broker)
            found[name][turn]["warm"] = start_seconds(broker)
    return found


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--baseline-binary", type=Path, required=True, help="the earlier build; bed4e8c6 checks no file at its start")
    parser.add_argument("--ottla-binary", type=Path, default=RELEASE / "ottla")
    parser.add_argument("--rounds", type=int, default=5)
    given = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("this mounts a file system; run it as root")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # No broker or mount is left behind.

    shutil.rmtree(HOME, ignore_errors=True)
    VOLUME.mkdir(parents=True)
    subprocess.run(["mkfs.ext4", "-q", "-E", "lazy_itable_init=0", IMAGE, "8G"], check=True, stdout=subprocess.DEVNULL)
    binaries = {"baseline": given.baseline_binary, "ottla": given.ottla_binary}
    brokers: dict[str, Broker] = {name: Ottla(binary.resolve(), HOME / name, {"log.dirs": str(VOLUME / name)}) for name, binary in binaries.items()}

    mount()
    try:
        found = measure(brokers, given.rounds)
    finally:
        for broker in brokers.values():
            broker.stop()
        unmount()
        IMAGE.unlink()

    print("| Start | Baseline, s | This build, s | Ratio |\n|---|---|---|---|")
    ratios = {kind: seconds / rounds.medians(found["baseline"])[kind] for kind, seconds in rounds.medians(found["ottla"]).items()}
    for kind, ratio in ratios.items():
        print(f"| {kind} | {rounds.with_spread(found['baseline'], kind)} | {rounds.with_spread(found['ottla'], kind)} | {ratio:.2f} |")
    return int(max(ratios.values()) > RATIO_MAX)


if __name__ == "__main__":
    sys.exit(main())
