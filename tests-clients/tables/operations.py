"""Tables get each record once while an operator changes the cluster, a disk fails, the history is in the bucket, or memory is short."""

import hashlib
import random
import re
from collections.abc import Callable
from pathlib import Path

import tabled  # isort: skip
import tiered
from api import ottla
from confluent_kafka import Producer
from directories import directories_with, move
from harness.teardown import FAILED_DIRECTORY
from memory import MIB, ContainedNode
from nodes import TIMEOUT_SECONDS, Cluster, expect, expect_equal, run, wait_until
from shapes import needs
from store_proxy import Fault
from stores import Minio
from tabled import Readers, describe, flush
from workload import KEYS, PARTITIONS, TOPICS, Clients

REPLICAS = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]
PROMPT = {"ottla.table": "raw", "ottla.table.commit.ms": "1000"}
LIMIT_MIB = 128


def start_load(cluster: Cluster) -> tuple[Callable[[], None], Callable[[], None]]:
    """Starts clients of topics whose tables have two writers.

    The first function waits until the tables have what was written so far. The second ends the clients, and checks every row.
    """
    store = tiered.start_store(cluster, Minio)
    tiered.connect(cluster, store).delay_seconds = 0.02
    cluster.start_all(KEYS | {"ottla.tier.lease.ms": 20_000, "ottla.tier.lag.max.ms": 3_600_000})
    for topic in TOPICS:
        cluster.create_topic(topic, REPLICAS, PROMPT | {"ottla.table.writers": "2", "segment.ms": "3000"})
    clients, readers = Clients(cluster), Readers(cluster, store)

    def wait_for_progress() -> None:
        clients.wait_for_progress()
        tabled.wait_for_rows(cluster, "events", sum(map(len, clients.written)))
        tabled.wait_for_rows(cluster, "transfers", len(PARTITIONS) * len(clients.committed))

    def finish() -> None:
        wait_for_progress()
        readers.expect("copies", [])
        clients.finish_and_check()
        readers.expect_partitions("events", clients.written)
        readers.expect_partitions("transfers", [clients.committed] * len(PARTITIONS))
        readers.expect_partitions("copies", [[b"begun at the start"]])
        expect_equal([describe(cluster, topic)["contents"]["gaps"] for topic in TOPICS], [[]] * len(TOPICS), "the gaps")

    wait_for_progress()
    return wait_for_progress, finish


def moves_between_brokers_and_directories_and_a_rolling_restart(cluster: Cluster) -> None:
    wait_for_progress, finish = start_load(cluster)
    cluster[4].start().wait_until_ready()
    # Writer 0 leaves broker 1, and writer 1 stays while the other partitions move.
    ottla(cluster, "partition", "move", *TOPICS, "--from", 1, "--to", 4, "--force", "--yes")
    wait_for_progress()

    for broker in (cluster[2], cluster[3], cluster[4]):
        targets = {}
        for partition in [(topic, index) for topic in ("events", "transfers") for index in PARTITIONS]:
            [source] = directories_with(broker, *partition)
            targets[partition] = broker.log_dirs[broker.log_dirs.index(source) - 1]
            move(broker, *partition, targets[partition])
        wait_until(lambda broker=broker, targets=targets: all(directories_with(broker, *it) == [target] for it, target in targets.items()),
                   f"each replica of broker {broker.id} is in its new directory alone")
        wait_for_progress()

    for node in cluster.running():
        expect_equal(node.stop(), 0, f"the exit code of node {node.id}")
        wait_for_progress()
        node.start()
        cluster.wait_until_healthy()
    finish()


def a_log_directory_fails_under_a_writer(cluster: Cluster) -> None:
    wait_for_progress, finish = start_load(cluster)
    node, cluster.may_set_aside = cluster[1], True
    # The first directory has the metadata log, without which the node would stop.
    directory = node.log_dirs[1]
    for topic in ("events", "transfers"):
        move(node, topic, 0, directory)
        wait_until(lambda topic=topic: directories_with(node, topic, 0) == [directory], f"{topic}-0 is in {directory}")
    expect_equal([cluster.partitions(topic)[0][0] for topic in ("events", "transfers")], [1, 1], "the brokers of writer 0")
    node.expect_errors(*FAILED_DIRECTORY)
    # The next segment cannot be created.
    directory.rename(node.home / "failed")
    wait_until(lambda: "the log directory is offline" in node.log(), "the directory is offline")
    wait_until(lambda: any(leader in (2, 3) for leader, _ in cluster.partitions("events")[:1]), "events-0 has another leader")
    wait_for_progress()

    node.stop()
    directory.mkdir()
    node.start()
    cluster.wait_until_healthy()
    finish()


def produce_noise(cluster: Cluster, topic: str, count: int, size: int) -> list[str]:
    """Writes values that do not compress to partition 0, and returns their digests."""
    producer, noise = Producer(cluster.client_config() | {"enable.idempotence": True}), random.Random(topic)
    digests: list[str] = []
    while len(digests) < count:
        for value in [noise.randbytes(size) for _ in range(1000)]:
            producer.produce(topic, value, partition=0)
            digests.append(hashlib.sha256(value).hexdigest())
        expect_equal(producer.flush(TIMEOUT_SECONDS), 0, "the records that got no response")
    return digests


def expect_digests(readers: Readers, topic: str, digests: list[str]) -> None:
    flush(readers.cluster, topic)
    query = describe(readers.cluster, topic)["readers"]["duckdb"].replace("*", "kafka_offset, sha256(kafka_value)")
    rows = readers.run("duckdb", query.replace("LIMIT 10", "ORDER BY kafka_offset"))
    expect_equal([tuple(row.values()) for row in rows], list(enumerate(digests)), f"the offsets and the digests in the table of {topic}")


def a_long_history_is_only_in_the_bucket(cluster: Cluster) -> None:
    store = tiered.start_store(cluster, Minio)
    proxy, readers = tiered.connect(cluster, store), Readers(cluster, store)
    cluster.start_all({"ottla.tier.lease.ms": 20_000, "broker.session.timeout.ms": 6000})
    cluster.create_topic("history", [[1, 2]], tiered.TIERED | {"segment.bytes": str(MIB), "min.insync.replicas": "1"})
    digests = produce_noise(cluster, "history", 30_000, 10_000)
    tiered.wait_until_remote([cluster[1], cluster[2]], "history", len(digests))

    # The first writer gets two thirds of the history, and is killed while it waits for more.
    proxy.reset_counts()
    proxy.delay_seconds, proxy.fault = 0.05, Fault.HANG
    proxy.affects = lambda method, path: method == "GET" and path.endswith(".seg") and proxy.bytes["GET"] > 200 * MIB
    ottla(cluster, "config", "set", "topic", "history", *(f"{name}={value}" for name, value in PROMPT.items()))
    tabled.wait_for_rows(cluster, "history", 1)
    rows = describe(cluster, "history")["contents"]["rows"]
    expect(rows < len(digests), "the table has the whole history before its writer is killed")
    cluster.kill(1)
    proxy.fault = Fault.NONE
    tabled.wait_for_rows(cluster, "history", rows + 1)
    cluster[1].start()
    cluster.wait_until_healthy()
    digests += [hashlib.sha256(value).hexdigest() for value in cluster.produce("history", 100)]
    expect_digests(readers, "history", digests)


def tables_catch_up_in_a_small_container(cluster: Cluster) -> None:
    """Three tables want the memory at once, and a slow store keeps each file in it for long."""
    store, topics = tiered.start_store(cluster, Minio), ("first", "second", "third")
    proxy, readers = tiered.connect(cluster, store), Readers(cluster, store)
    cluster.brokers = [1]
    node = cluster.nodes[1] = ContainedNode(cluster, 1, LIMIT_MIB)
    cluster.start_all(tiered.ALONE | {"ottla.tier.lease.ms": 20_000, "ottla.tier.lag.max.ms": 3_600_000, "controller.quorum.fetch.timeout.ms": None})
    for topic in topics:
        cluster.create_topic(topic, [[1]])
    digests = {topic: produce_noise(cluster, topic, 15_000, 10_000) for topic in topics}
    cluster.create_topic("live", [[1]], tiered.TIERED | PROMPT)
    proxy.bytes_per_second = 20 * MIB
    for topic in topics:
        ottla(cluster, "config", "set", "topic", topic, "ottla.table=raw")
    try:
        digests["live"] = produce_noise(cluster, "live", 15_000, 10_000)
        for topic, expected in digests.items():
            expect_digests(readers, topic, expected)
    finally:
        expect(not (node.cgroup and node.cgroup.has_killed()), "the kernel has killed the node at its limit")
    assert node.process
    # The program's own pages do not count, since the kernel can drop them.
    kib = {name: int(number) for name, number in re.findall(r"(\w+):\s+(\d+) kB", Path(f"/proc/{node.process.pid}/status").read_text())}
    peak_mib = (kib["VmHWM"] - kib["RssFile"]) >> 10
    print(f"# the node has needed {peak_mib} of {LIMIT_MIB} MiB\n", end="")
    expect(peak_mib <= LIMIT_MIB * 7 // 8, f"the node needs {peak_mib} MiB, which is more than seven eighths of its limit")


if __name__ == "__main__":
    run(*map(needs("2-dirs"), (moves_between_brokers_and_directories_and_a_rolling_restart, a_log_directory_fails_under_a_writer)),
        *map(needs("plain"), (a_long_history_is_only_in_the_bucket, tables_catch_up_in_a_small_container)), side_by_side=1, all_need=["separate"])
