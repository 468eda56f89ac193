#!/usr/bin/env python3
"""Measures how long Ottla takes to adopt 100,000 segments of Apache Kafka and to give them back, and how much it reads.

Kafka creates the partitions and stops. Then each log is replaced by valid segments of 16 MiB, with both indexes and a producer
snapshot. They are sparse files, so they take 2 GiB in all. An adoption reads the same from a segment of any size, so its share of
Kafka's usual 1 GiB is smaller. A give-back also reads both indexes, which have one or two entries here and 5 MiB in a full segment of
small batches. The content of all files is evicted from the page cache before each step. Their inodes stay cached, as after a stop of
Kafka. The exit code is 1 if an adoption misses a target.
"""

import argparse
import os
import resource
import signal
import struct
import sys
import time
from pathlib import Path
from typing import Any

from programs import ROOT

sys.path[1:1] = [str(ROOT / "tests-clients"), str(ROOT / "tests-clients/takeover")]

from harness.cache import Cache
from harness.kafka_releases import RELEASES
from kafka_cluster import formatted_cluster

SECONDS_MAX, SHARE_MAX = 10, 0.01
TOPIC = "adopted"
VALUE_BYTES, BATCHES_PER_SEGMENT = 8 << 20, 2
PARTITIONS_PER_REQUEST = 1000
START_SECONDS_MAX = 600


def write_logs(directory: Path, partitions: int, segments_each: int) -> int:
    """Fills the empty logs as a clean shutdown of Kafka would leave them, and returns the size of all segments."""
    from crc32c import crc32c  # type: ignore[import-not-found, unused-ignore]
    from raw_client import batch, record  # type: ignore[import-not-found]

    now_ms, end = int(time.time() * 1000), segments_each * BATCHES_PER_SEGMENT
    whole: bytes = batch([record(value=bytes(VALUE_BYTES))], first_time=now_ms, epoch=0)
    # The rest of a batch is zeros, and its CRC does not cover the base offset.
    head = whole.rstrip(b"\0")[8:]
    no_producers = struct.pack(">hIi", 1, crc32c(bytes(4)), 0)
    offset_index = b"".join(struct.pack(">ii", number, number * len(whole)) for number in range(1, BATCHES_PER_SEGMENT))
    for partition in range(partitions):
        folder = directory / f"{TOPIC}-{partition}"
        (folder / "leader-epoch-checkpoint").write_text("0\n1\n0 0\n")
        for base in range(0, end, BATCHES_PER_SEGMENT):
            with open(folder / f"{base:020}.log", "wb", buffering=0) as log:
                for number in range(BATCHES_PER_SEGMENT):
                    os.pwrite(log.fileno(), struct.pack(">q", base + number) + head, number * len(whole))
                log.truncate(BATCHES_PER_SEGMENT * len(whole))
            (folder / f"{base:020}.index").write_bytes(offset_index)
            (folder / f"{base:020}.timeindex").write_bytes(struct.pack(">qi", now_ms, 0))
            (folder / f"{base + BATCHES_PER_SEGMENT:020}.snapshot").write_bytes(no_producers)
    for name in ("recovery-point-offset-checkpoint", "replication-offset-checkpoint"):
        (directory / name).write_text(f"0\n{partitions}\n" + "".join(f"{TOPIC} {partition} {end}\n" for partition in range(partitions)))
    return partitions * end * len(whole)


def evict(directory: Path) -> None:
    os.sync()
    for folder, _, names in os.walk(directory):
        for name in names:
            descriptor = os.open(os.path.join(folder, name), os.O_RDONLY)
            os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
            os.close(descriptor)


def expect_ends(node: Any, partitions: int, end: int) -> None:
    """Waits until the node serves every partition with this high watermark."""
    from kafka_nodes import wait_until  # type: ignore[import-not-found]
    from raw_client import Client

    client = Client(node)
    request = {"replicaId": -1, "topics": [{"name": TOPIC, "partitions": [{"partitionIndex": it, "timestamp": -1} for it in range(partitions)]}]}
    wait_until(lambda: all(found["offset"] == end for found in client.ask("ListOffsets", 7, request)["topics"][0]["partitions"]),
               f"every partition ends at {end}", START_SECONDS_MAX)


def start_ottla(node: Any, partitions: int, end: int) -> tuple[float, int]:
    """Returns the seconds until the node serves all partitions, and the bytes that it has read until then, from the disk or the cache."""
    evict(node.data)
    started = time.monotonic()
    node.start_ottla().wait_until_ready(seconds=START_SECONDS_MAX)
    expect_ends(node, partitions, end)
    seconds = time.monotonic() - started
    counts = dict(line.split(": ") for line in Path(f"/proc/{node.process.pid}/io").read_text().splitlines())
    node.stop_cleanly()
    return seconds, max(int(counts["rchar"]), int(counts["read_bytes"]))


def give_back(node: Any) -> tuple[float, int]:
    """Returns the seconds, and the bytes read from the disk."""
    evict(node.data)
    started, blocks = time.monotonic(), resource.getrusage(resource.RUSAGE_CHILDREN).ru_inblock
    done = node.cluster.run_ottla("takeover", "give-back", "--config", node.config, seconds=START_SECONDS_MAX)
    if done.returncode != 0:
        sys.exit(f"the give-back has failed: {done.stdout}{done.stderr}")
    return time.monotonic() - started, 512 * (resource.getrusage(resource.RUSAGE_CHILDREN).ru_inblock - blocks)


def measure(cluster: Any, partitions: int, segments: int) -> bool:
    """Prints a row of the table, and returns whether the targets are met."""
    from raw_client import Client

    node, segments_each = cluster[1], max(1, segments // partitions)
    cluster.start_kafka()
    client = Client(node)
    client.create_topic(TOPIC, [1])
    for count in [*range(PARTITIONS_PER_REQUEST, partitions, PARTITIONS_PER_REQUEST), partitions]:
        client.ask("CreatePartitions", 3, {"topics": [{"name": TOPIC, "count": count, "assignments": None}], "timeoutMs": 60_000})
        expect_ends(node, count, 0)
    node.signal(signal.SIGTERM)
    node.wait_for_exit(START_SECONDS_MAX)
    size_bytes = write_logs(node.directories[0], partitions, segments_each)

    end = segments_each * BATCHES_PER_SEGMENT
    seconds, read_bytes = start_ottla(node, partitions, end)
    restart_seconds, _ = start_ottla(node, partitions, end)
    back_seconds, back_bytes = give_back(node)
    print(f"| {partitions:,} | {partitions * segments_each:,} | {size_bytes / 2**30:,.0f} GiB | {seconds:.1f} s "
          f"| {read_bytes / 2**20:,.0f} MiB, {read_bytes / size_bytes:.2%} | {restart_seconds:.1f} s | {back_seconds:.1f} s "
          f"| {back_bytes / 2**20:,.0f} MiB |", flush=True)
    return seconds <= SECONDS_MAX and read_bytes / size_bytes < SHARE_MAX


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--segments", type=int, default=100_000, help="how many segments the node has")
    parser.add_argument("--partitions", type=int, nargs="+", default=[20, 4000], help="over how many partitions they are spread, a run for each")
    parser.add_argument("--release", choices=RELEASES, default="4.4", help="the release of Kafka")
    parser.add_argument("--ottla-binary", type=Path, default=ROOT / "target/release/ottla")
    parser.add_argument("--home", type=Path, default=ROOT / "target/bench",
                        help="where the node's directory is made; on other file systems than ext4 and XFS, each file is synced by itself")
    given = parser.parse_args()
    cache, home = Cache(ROOT / "target/cache"), given.home.resolve() / "adoption"
    cache.go_on_in_python()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # No node is left behind.
    print("| Partitions | Segments | Size | Start with adoption | Read | Next start | Give-back | Read |\n" + "|---" * 8 + "|")
    are_met = True
    for partitions in given.partitions:
        with formatted_cluster(given.ottla_binary, cache, home, given.release, voters=[1]) as cluster:
            are_met &= measure(cluster, partitions, given.segments)
    verdict = "met" if are_met else "MISSED"
    print(f"\nA start with an adoption may take {SECONDS_MAX} s, and must read less than {SHARE_MAX:.0%} of the segments: {verdict}.")
    return 0 if are_met else 1


if __name__ == "__main__":
    sys.exit(main())
