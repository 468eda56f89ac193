"""Row 1 of `limits.py`: the bytes that three brokers write for each byte, and their rate, on a volume with a cloud's limits.

The volume is an ext4 on a loop device, which the blkio controller of cgroups version 1 throttles.
"""

import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import rounds
from harness.cluster import BROKERS
from limits_loads import HOME, MIB, Run, at_least, at_most, execute, mounted, running
from local_cluster import cluster_of, create_topic
from rounds import Figures

BLKIO = Path("/sys/fs/cgroup/blkio")
BYTES_PER_SECOND, WRITES_PER_SECOND = 125 * MIB, 9_000
PASS_MIB = 160
# The partitions, the size of a batch, and the number of producers. A producer has at most five batches in flight to a partition,
# so it takes several to saturate the volume with one partition.
LOADS = [(1, 16 << 10, 16), (1, 256 << 10, 4), (100, 16 << 10, 1), (100, 256 << 10, 1)]

AMPLIFICATION = "bytes written for a byte of a replica"
RATE = "rate, in % of what the volume allows"
SATURATION = "use of the volume's bandwidth or writes, %"


def name_of(partitions: int, batch_bytes: int) -> str:
    return f"{partitions} partition{'s' * (partitions > 1)}, batches of {batch_bytes >> 10} KiB"


TARGETS = {f"{name_of(partitions, batch_bytes)}: {figure}": target
           for partitions, batch_bytes, _ in LOADS
           for figure, target in ((AMPLIFICATION, at_most(1.3)), (RATE, at_least(75)), (SATURATION, at_least(90)))
           if figure != RATE or partitions > 1}


@dataclass(frozen=True)
class Volume:
    path: Path
    device: Path

    def written(self) -> tuple[int, int, float]:
        """Syncs the volume. Returns the writes and the bytes that the device has received by then, and that time."""
        execute("sync", "--file-system", self.path)
        fields = (self.device / "stat").read_text().split()
        return int(fields[4]), int(fields[6]) * 512, time.monotonic()


@contextmanager
def limited_volume() -> Iterator[Volume]:
    # The kernel writes the page cache back in the root cgroup, so the limits of this one device are set there.
    if ":blkio:/\n" not in Path("/proc/self/cgroup").read_text():
        sys.exit(f"This row throttles a loop device. Run it on a machine that has {BLKIO}, in the root of that hierarchy.")
    with ExitStack() as cleanup:
        image = HOME / "volume.image"
        image.unlink(missing_ok=True)
        cleanup.callback(image.unlink, missing_ok=True)
        execute("fallocate", "--length", "12G", image)
        execute("mkfs.ext4", "-q", "-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=0", "-N", "20000", image)
        loop = execute("losetup", "--find", "--show", "--direct-io=on", image)
        cleanup.callback(execute, "losetup", "--detach", loop)
        path = cleanup.enter_context(mounted(HOME / "volume", loop))
        device = Path("/sys/block") / Path(loop).name
        number = (device / "dev").read_text().strip()
        for name, limit in (("write_bps_device", BYTES_PER_SECOND), ("write_iops_device", WRITES_PER_SECOND)):
            (BLKIO / f"blkio.throttle.{name}").write_text(f"{number} {limit}")
            cleanup.callback((BLKIO / f"blkio.throttle.{name}").write_text, f"{number} 0")
        yield Volume(path, device)


def measure(run: Run) -> list[Figures]:
    found: list[Figures] = [{} for _ in range(run.rounds)]
    mib = run.scaled(PASS_MIB)
    with limited_volume() as volume:
        for partitions, batch_bytes, producers in LOADS:
            name = name_of(partitions, batch_bytes)
            rounds.say(name)
            with running(cluster_of("ottla", run.binary, run.cache, volume.path / "volume")) as cluster:
                create_topic(cluster, "load", partitions)
                # The passes follow each other without a pause, and each ends with a sync. So each inherits as many unwritten
                # appends in the brokers' memory as it leaves. The first is a warm-up, in which the journals create their files.
                marks = []
                for _ in range(1 + run.rounds):
                    run.produce(cluster, "load", mib, batch_bytes, producers)
                    marks.append(volume.written())
            for figures, before, after in zip(found, marks[:-1], marks[1:], strict=True):
                writes, written, seconds = (last - first for first, last in zip(before, after, strict=True))
                replicated = BROKERS * mib * MIB
                figures |= {
                    f"{name}: {AMPLIFICATION}": written / replicated,
                    f"{name}: writes for a MiB of a replica": writes / (replicated / MIB),
                    f"{name}: {RATE}": 100 * replicated / seconds / BYTES_PER_SECOND,
                    f"{name}: {SATURATION}": 100 * max(written / BYTES_PER_SECOND, writes / WRITES_PER_SECOND) / seconds,
                }
    return found
