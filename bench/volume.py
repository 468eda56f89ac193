#!/usr/bin/env python3
"""Measures three brokers on a volume with a cloud's limits: the bytes written for each byte of a replica, and the rate.

The volume is an ext4 on a loop device, which a blkio cgroup throttles. That needs root and cgroups of version 1.
"""

import argparse
import os
import shutil
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from local_cluster import cluster_of, create_topic
from programs import ROOT

sys.path.insert(0, str(ROOT / "tests-clients"))

from harness.cache import Cache
from harness.cluster import BROKERS, Cluster

MIB = 1 << 20
BLKIO = Path("/sys/fs/cgroup/blkio")
# Partitions, and the size of a batch.
LOADS = [(1, 16384), (1, 262144), (100, 16384), (100, 262144)]


@dataclass
class Volume:
    path: Path
    device: Path

    def written(self) -> tuple[int, int]:
        """The writes and bytes that the device has received, once the page cache has no more."""
        run("sync", "--file-system", self.path)
        fields = (self.device / "stat").read_text().split()
        return int(fields[4]), int(fields[6]) * 512


def run(*command: object) -> str:
    return subprocess.run([str(word) for word in command], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


@contextmanager
def limited_volume(home: Path, mib_per_second: int, iops: int) -> Iterator[Volume]:
    if os.geteuid() != 0 or not (BLKIO / "blkio.throttle.write_bps_device").exists():
        sys.exit(f"This benchmark throttles a loop device. Run it as root, on a machine that has {BLKIO}.")
    with ExitStack() as cleanup:
        (home / "mount").mkdir(parents=True)
        cleanup.callback(shutil.rmtree, home)
        run("fallocate", "--length", "12G", home / "image")
        run("mkfs.ext4", "-q", "-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=0", "-N", "20000", home / "image")
        loop = run("losetup", "--find", "--show", "--direct-io=on", home / "image")
        cleanup.callback(run, "losetup", "--detach", loop)
        run("mount", loop, home / "mount")
        cleanup.callback(run, "umount", home / "mount")
        device = Path("/sys/block") / Path(loop).name
        number = (device / "dev").read_text().strip()
        # The kernel writes the page cache back in the root cgroup, so the limits of this one device are set there.
        for name, limit in (("write_bps_device", mib_per_second * MIB), ("write_iops_device", iops)):
            (BLKIO / f"blkio.throttle.{name}").write_text(f"{number} {limit}")
            cleanup.callback((BLKIO / f"blkio.throttle.{name}").write_text, f"{number} 0")
        yield Volume(home / "mount", device)


def measure(binary: Path, cluster: Cluster, volume: Volume, topic: str, batch_bytes: int, mib: int) -> list[float]:
    """Returns the bytes and the writes for each byte and each MiB of a replica, and the producer's MiB a second."""
    writes, written = volume.written()
    began = time.monotonic()
    run(binary, "bench", "produce", topic, "-b", cluster.bootstrap, "--num", mib * 1024, "--batch-bytes", batch_bytes)
    seconds = time.monotonic() - began
    time.sleep(2)  # The brokers write their last small appends to segments after a second.
    began = time.monotonic()
    writes_after, written_after = volume.written()
    seconds += time.monotonic() - began
    return [(written_after - written) / (BROKERS * mib * MIB), (writes_after - writes) / (BROKERS * mib), mib / seconds]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--mib", type=int, default=200, help="what the producer writes in each round")
    parser.add_argument("--mib-per-second", type=int, default=125, help="the bandwidth that the three brokers share")
    parser.add_argument("--iops", type=int, default=9000)
    parser.add_argument("--ottla-binary", type=Path, default=ROOT / "target/release/ottla")
    given = parser.parse_args()
    cache = Cache(ROOT / "target/cache")
    cache.go_on_in_python()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # No broker or device is left behind.
    print("| Partitions | Batch | Bytes for a byte | Writes for a MiB | MiB/s | % of the volume |\n|---|---|---|---|---|---|")
    with limited_volume(ROOT / "target/bench/volume", given.mib_per_second, given.iops) as volume:
        for partitions, batch_bytes in LOADS:
            cluster = cluster_of("ottla", given.ottla_binary, cache, volume.path / "cluster")
            try:
                cluster.start()
                create_topic(cluster, "load", partitions)
                # The first round is a warm-up, in which the journals create their files.
                found = [measure(given.ottla_binary, cluster, volume, "load", batch_bytes, given.mib)
                         for _ in range(given.rounds + 1)][1:]
            finally:
                cluster.kill()
            ratio, writes, rate = (statistics.median(column) for column in zip(*found, strict=True))
            share = 100 * rate * BROKERS / given.mib_per_second
            print(f"| {partitions} | {batch_bytes >> 10} KiB | {ratio:.2f} | {writes:.0f} | {rate:.1f} | {share:.0f} |", flush=True)


if __name__ == "__main__":
    main()
