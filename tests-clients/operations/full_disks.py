"""Real ext4 and XFS without a free byte or inode: nodes start, stop and serve reads, deletions free space, and writes resume.

Each file system is an image file of the scenario, which is mounted in a mount namespace of this program.
"""

import errno
import os
import shutil
import subprocess
import sys
import threading
import time
from contextlib import contextmanager, suppress

from confluent_kafka import Producer
from nodes import expect, expect_equal, run, wait_until

INSIDE = "OTTLA_TEST_MOUNTS"
MIB = 1 << 20
# XFS needs 300 MiB.
IMAGE_BYTES = 320 * MIB
MKFS = {"ext4": ["mkfs.ext4", "-q", "-m", "0", "-N", "2000", "-b", "4096"], "xfs": ["mkfs.xfs", "-q"]}
ALONE = {"default.replication.factor": 1, "min.insync.replicas": 1}
RECORD_BYTES = 1 << 16
# Each of these topics is named after the way in which it loses its records.
DELETIONS = {
    "retention": ("config", "set", "topic", "retention", "retention.ms=1000"),
    "trimmed": ("topic", "trim", "trimmed", "--to", "end", "--yes"),
    "deleted": ("topic", "delete", "deleted", "--yes"),
}


def mount(node, kind):
    """Puts the node's log directory, with the metadata log, on a new file system. Returns its root."""
    image, volume = node.home / "image", node.home / "volume"
    volume.mkdir()
    with image.open("wb") as file:
        file.truncate(IMAGE_BYTES)
    subprocess.run([*MKFS[kind], image], check=True)
    subprocess.run(["mount", "-o", "loop", image, volume], check=True)
    node.cluster.defer(lambda: subprocess.run(["umount", volume], check=True))

    node.cluster.has_default_journals = True
    node.data = volume / "data"
    node.log_dirs = [node.data]
    return volume


def repeat_until_full(action):
    try:
        while True:
            action()
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise


@contextmanager
def kept_full(volume):
    """Takes all bytes and inodes, and those that become free, as another program would. Gives them back at the end."""
    folder, is_over = volume / "other", threading.Event()
    folder.mkdir()
    descriptor = os.open(folder / "bytes", os.O_CREAT | os.O_WRONLY)

    def take():
        for size in (16 * MIB, MIB // 4, 4096):
            repeat_until_full(lambda size=size: os.posix_fallocate(descriptor, os.fstat(descriptor).st_size, size))
        repeat_until_full(lambda: (folder / str(time.monotonic_ns())).touch())

    def keep_taking():
        while not is_over.wait(0.02):
            take()

    # A directory keeps its blocks, so this one will have space for a name for each inode.
    for action in ("touch", "unlink"):
        for number in range(4000):
            with suppress(OSError):
                getattr(folder / f"{number:040}", action)()
    take()
    thread = threading.Thread(target=keep_taking)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()
        os.close(descriptor)
        shutil.rmtree(folder)


def segment_bytes(node, topic):
    with suppress(FileNotFoundError):
        return sum(path.stat().st_size for path in node.files(f"{topic}-*/*.log"))
    return segment_bytes(node, topic)


def flood(cluster, topic, count):
    """Sends records as fast as possible, and returns the numbers of those that were acknowledged."""
    own = {"enable.idempotence": True, "message.timeout.ms": 10_000}
    producer, acknowledged = Producer(cluster.client_config() | own), []
    for number in range(count):
        value = str(number).encode().ljust(RECORD_BYTES)
        producer.produce(topic, value, on_delivery=lambda error, _, number=number: error or acknowledged.append(number))
    producer.flush(15)
    return acknowledged


def start_and_read(cluster, topic):
    cluster.start(1)
    wait_until(lambda: cluster[1].expect_running() or cluster.partitions(topic) == [(1, [1])], "the node leads")
    return cluster.consume(topic)


def delete(cluster, node, topic):
    expect(segment_bytes(node, topic) > MIB, f"{topic} has nothing to delete")
    done = cluster.ottla(*DELETIONS[topic])
    expect_equal(done.returncode, 0, f"the exit code after {done.stderr}")
    wait_until(lambda: node.expect_running() or segment_bytes(node, topic) == 0, f"the segments of {topic} are gone")


def fill_topics(cluster, replicas):
    for topic in (*DELETIONS, "kept"):
        cluster.create_topic(topic, [replicas])
    for topic in DELETIONS:
        cluster.produce(topic, 100, size=RECORD_BYTES)
    return cluster.produce("kept", 20, size=RECORD_BYTES)


def a_producer_fills_the_disk(cluster, kind):
    cluster.voters = [1]
    mount(cluster[1], kind)
    # After the restart, the disk may be just above the limit below which retention is checked early.
    cluster.start_all(ALONE | {"log.retention.check.interval.ms": 1000})
    cluster.create_topic("retention", [[1]])
    acknowledged = []
    while not cluster[1].metric("ottla_log_directory_full"):
        acknowledged += flood(cluster, "retention", IMAGE_BYTES // RECORD_BYTES)

    cluster.kill(1)
    found = iter(map(int, start_and_read(cluster, "retention")))
    expect(acknowledged and all(number in found for number in acknowledged), "acknowledged records are missing")
    delete(cluster, cluster[1], "retention")
    cluster.produce("retention", 10)


def another_program_keeps_the_disk_full(cluster, kind):
    cluster.voters = [1]
    volume = mount(cluster[1], kind)
    cluster.start_all(ALONE)
    written = fill_topics(cluster, [1])

    with kept_full(volume):
        # The node accepts these until it has noticed.
        acknowledged = flood(cluster, "kept", 300)
        cluster.kill(1)
        found = start_and_read(cluster, "kept")
        expect_equal(found[:len(written)], written, "the older records")
        expect_equal([int(value) for value in found[len(written):][:len(acknowledged)]], acknowledged, "the newer records")

        for topic in DELETIONS:
            delete(cluster, cluster[1], topic)
            expect_equal(cluster.stop(1), [0], "the exit code")
            expect_equal(start_and_read(cluster, "kept"), found, "the records")

    found += cluster.produce("kept", 10)
    expect_equal(cluster.consume("kept"), found, "the records")
    cluster.stop(1)
    verified = cluster.run_ottla("log", "verify", cluster[1].data)
    expect_equal(verified.returncode, 0, f"the exit code after {verified.stdout}")


def a_full_follower_deletes_with_its_leader(cluster, kind):
    cluster.voters = [1, 2, 3]
    volume = mount(cluster[3], kind)
    cluster.start_all({"log.retention.check.interval.ms": 1000})
    written = fill_topics(cluster, [1, 2, 3])

    with kept_full(volume):
        for topic in DELETIONS:
            cluster.produce(topic, 20, size=RECORD_BYTES)
        written += cluster.produce("kept", 20, size=RECORD_BYTES)
        cluster.kill(3)
        cluster.start(3)
        for topic in DELETIONS:
            delete(cluster, cluster[3], topic)

    cluster.wait_until_healthy()
    expect_equal(cluster.consume("kept"), written, "the records")


def a_trim_within_the_active_segment_frees_its_blocks(cluster, kind):
    cluster.voters = [1]
    volume = mount(cluster[1], kind)
    cluster.start_all(ALONE)
    cluster.create_topic("trimmed", [[1]])
    live = cluster.produce("trimmed", 500, size=RECORD_BYTES)[490:]
    wait_until(lambda: segment_bytes(cluster[1], "trimmed") > 500 * RECORD_BYTES, "the segment is written")
    [segment] = cluster[1].files("trimmed-*/*.log")

    with kept_full(volume):
        done = cluster.ottla("topic", "trim", "trimmed", "--to", "490", "--yes")
        expect_equal(done.returncode, 0, f"the exit code after {done.stderr}")
        wait_until(lambda: cluster[1].expect_running() or segment.stat().st_blocks * 512 < 16 * MIB, "the blocks are free")
        cluster.kill(1)
        expect_equal(start_and_read(cluster, "trimmed"), live, "the records")

    cluster.stop(1)
    verified = cluster.run_ottla("log", "verify", cluster[1].data)
    expect_equal(verified.returncode, 0, f"the exit code after {verified.stdout}")


def a_full_former_leader_frees_the_space_to_set_its_tail_aside(cluster, kind):
    cluster.voters = [1, 2, 3]
    volume = mount(cluster[1], kind)
    cluster.start_all()
    cluster.create_topic("trimmed", [[1, 2, 3]])
    cluster.produce("trimmed", 1000, size=RECORD_BYTES)

    producer = Producer(cluster.client_config() | {"acks": 1})
    producer.produce("trimmed", b"connects")
    producer.flush(15)
    cluster.kill(2, 3)
    for _ in range(300):
        producer.produce("trimmed", bytes(RECORD_BYTES))
    wait_until(lambda: segment_bytes(cluster[1], "trimmed") > 1300 * RECORD_BYTES, "the tail is written")
    cluster.kill(1)

    # The backup of the tail can begin, but does not fit.
    with (volume / "other").open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(volume).free - 8 * MIB)
    cluster.start(2, 3)
    wait_until(lambda: any(leader in (2, 3) for leader, _ in cluster.partitions("trimmed")), "another broker leads")
    done = cluster.ottla(*DELETIONS["trimmed"])
    expect_equal(done.returncode, 0, f"the exit code after {done.stderr}")

    cluster.start(1)
    wait_until(lambda: any(1 in isr for _, isr in cluster.partitions("trimmed", via=[2])), "broker 1 is in sync")
    saved_bytes = sum(path.stat().st_size for path in cluster[1].files("set-aside/*/*.log"))
    expect(saved_bytes > 300 * RECORD_BYTES, f"only {saved_bytes} bytes are set aside")


def on(kind, check):
    def scenario(cluster):
        check(cluster, kind)

    scenario.__name__ = f"on_{kind}_{check.__name__}"
    return scenario


if __name__ == "__main__":
    if INSIDE not in os.environ:
        variables = os.environ | {INSIDE: "1", "PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin"}
        os.execvpe("unshare", ["unshare", "--mount", sys.executable, *sys.argv], variables)
    checks = (a_producer_fills_the_disk, another_program_keeps_the_disk_full, a_full_follower_deletes_with_its_leader,
              a_trim_within_the_active_segment_frees_its_blocks, a_full_former_leader_frees_the_space_to_set_its_tail_aside)
    run(*(on(kind, check) for check in checks for kind in MKFS), side_by_side=2, all_need=["plain"])
