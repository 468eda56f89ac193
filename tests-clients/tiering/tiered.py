"""What the scenarios of tiered storage share. Importing it makes `../operations` and `../registry` importable."""

import json
import socket
import struct
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent), str(HERE.parent / "operations"), str(HERE.parent / "registry")]

from api import ottla
from confluent_kafka import Consumer, KafkaError, TopicPartition
from harness import canaries
from nodes import Cluster, Failed, Node, expect, expect_equal, wait_until
from store_proxy import StoreProxy
from stores import ACCESS_KEY, SECRET_KEY, Store

BACKUP_KEY = f"{canaries.PASSWORD}-of-backups"
QUICK = {"ottla.tier.lease.ms": 4000, "ottla.tier.lag.max.ms": 2000, "remote.log.manager.task.interval.ms": 250,
         "log.retention.check.interval.ms": 500, "broker.heartbeat.interval.ms": 500,
         "group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 2,
         "transaction.state.log.num.partitions": 2, "ottla.backup.key": BACKUP_KEY}
ALONE = {"default.replication.factor": 1, "min.insync.replicas": 1, "offsets.topic.replication.factor": 1,
         "controller.quorum.fetch.timeout.ms": 200}
# The records of such a topic leave the disks as soon as the bucket has them.
TIERED = {"remote.storage.enable": "true", "local.retention.ms": "500", "retention.ms": "-1"}


def start_store[AnyStore: Store](cluster: Cluster, kind: type[AnyStore]) -> AnyStore:
    store = kind(cluster.home)
    cluster.defer(store.stop)
    store.start()
    return store


def connect(cluster: Cluster, store: Store, prefix: str = "tier") -> StoreProxy:
    """Makes the nodes use the store from their next start on, through a proxy of their own."""
    proxy = StoreProxy(store.port)
    cluster.defer(proxy.close)
    cluster.keys |= QUICK | store.properties(prefix, proxy.port)
    return proxy


def alone(cluster: Cluster) -> Node:
    cluster.voters = [1]
    cluster.keys |= ALONE
    return cluster[1]


def segments(node: Node, topic: str, partition: int = 0) -> dict[int, int]:
    """The size of each segment file, by its base offset."""
    while True:
        try:
            return {int(path.name[:20]): path.stat().st_size for path in node.files(f"{topic}-{partition}.*/*.log")}
        except FileNotFoundError:
            continue


def local_start(node: Node, topic: str, partition: int = 0) -> int:
    """The first offset on the node's disk, or -1. Files do not show it, since the newest records are only in the journal."""
    # This is ListOffsets v8 for the time -4, from a debugging client, to which followers respond too.
    request = struct.pack(f">hhihbibbb{len(topic)}sbiiqbbb", 2, 8, 1, -1, 0, -2, 0, 2, len(topic) + 1, topic.encode(), 2, partition, -1, -4, 0, 0, 0)
    host, port = node.cluster.bootstrap([node.id]).split(":")
    with suppress(OSError, struct.error), socket.create_connection((host, int(port)), timeout=10) as connection:
        connection.sendall(len(request).to_bytes(4) + request)
        with connection.makefile("rb") as stream:
            error, _, offset = struct.unpack(">hqq", stream.read(int.from_bytes(stream.read(4)))[-25:-7])
        return -1 if error else int(offset)
    return -1


def wait_until_remote(nodes: Iterable[Node], topic: str, end: int, partition: int = 0) -> None:
    """Waits until these nodes have no record below `end`, and no segment file that begins there."""
    for node in nodes:
        wait_until(lambda node=node: min([local_start(node, topic, partition), *segments(node, topic, partition)]) >= end,
                   f"the first {end} records of {topic}-{partition} have left the disk of node {node.id}")


def produce_remote(cluster: Cluster, topic: str, count: int, after: int = 0) -> list[bytes]:
    """Writes to partition 0, which has `after` records, and waits until only the bucket has them."""
    written: list[bytes] = cluster.produce(topic, count, size=200)
    wait_until_remote(cluster.running(), topic, after + count)
    return written


def status(cluster: Cluster) -> dict[str, Any]:
    """The JSON of `ottla tier status`, whose exit code tells of problems."""
    report: dict[str, Any] = json.loads(wait_until(lambda: cluster.ottla("tier", "status", "-o", "json").stdout, "`tier status` prints a report"))
    return report


def wait_until_uploaded(cluster: Cluster, *topics: str) -> None:
    """Waits until the bucket has all records of these topics."""
    admin = cluster.admin()
    count = sum(len(it.partitions) for name, it in admin.list_topics(timeout=90).topics.items() if name in topics)

    def is_uploaded() -> bool:
        leaders = [it for it in status(cluster)["partitions"] if it["topic"] in topics and it["is_leader"]]
        return sum(it["tiered_end"] == it["log_end"] for it in leaders) == count

    wait_until(is_uploaded, f"the bucket has all records of {topics}")


def wait_for_problem(cluster: Cluster, *words: str, logged: str | None = None) -> None:
    """Waits until one problem of `cluster health` has all these words, and a log has the last of them, or `logged`."""
    problems: list[str] = []

    def is_named() -> bool:
        problems[:] = [problem["text"] for problem in cluster.health().get("node_problems", [])]
        return any(all(word in text for word in words) for text in problems)

    try:
        wait_until(is_named, f"health names {words}")
    except Failed as error:
        raise Failed(f"{error}; it has {problems}") from None
    wait_until(lambda: any((logged or words[-1]) in node.log() for node in cluster.running()), f"a log names {logged or words[-1]!r}")


def wait_for_leases(cluster: Cluster, proxy: StoreProxy) -> None:
    """Gives the nodes the time in which they would do what they must not. Each reads `owner` three to nine times in a lease."""
    def reads() -> int:
        return sum(method == "GET" and path.endswith("/owner") for method, path in proxy.log)

    enough = reads() + 12 + 5 * len(cluster.running())
    wait_until(lambda: reads() >= enough, "the nodes have read the owner of the bucket again and again")


def forget_requests(proxy: StoreProxy) -> None:
    """The nodes must have ended. Their last writes may still be on their way to the store."""
    wait_until(lambda: not proxy.clients, "the store has responded to the last requests")
    proxy.reset_counts()


def expect_no_writes(proxy: StoreProxy) -> None:
    expect_equal([request for request in proxy.log if request[0] not in ("GET", "HEAD", "LIST")], [], "the writes to the bucket")


def contents(store: Store, prefix: str = "") -> dict[str, bytes]:
    return {key: store.get(key) for key in store.keys(prefix)}


def expect_no_secrets(cluster: Cluster, store: Store | None = None, **more: bytes) -> None:
    """Looks in what the nodes show, and in the backups of the metadata. The teardown looks in the logs."""
    cluster.teardown.add_secrets(*(secret.decode() for secret in more.values()))
    shown = cluster.home / "shown"
    shown.mkdir(exist_ok=True)
    for node in cluster.running():
        texts = [json.dumps(status(cluster)), json.dumps(cluster.health()), node.get()[1], node.get("/metrics")[1],
                 ottla(cluster, "config", "get", "broker", node.id, "--all"), ottla(cluster, "export")]
        (shown / f"responses-{node.id}").write_text("\n".join(texts))
    for key in store.keys() if store else []:
        if store and "/metadata/" in key:
            (shown / f"backup-{Path(key).name}").write_bytes(store.get(key))
    wanted = {"a password": canaries.MARK.encode(), "the secret key": SECRET_KEY.encode(), "the access key": ACCESS_KEY.encode()} | more
    found = [f"{name} is in {path}" for name, path in canaries.places([shown], wanted)]
    expect(not found, ", ".join(found))


class Reader:
    """A consumer of partition 0 that outlasts a fault. It would go to the end if it were told that its offset is out of range."""

    def __init__(self, cluster: Cluster, topic: str) -> None:
        own = {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "latest", "fetch.wait.max.ms": 100}
        self.consumer = Consumer(cluster.client_config() | own)
        self.consumer.assign([TopicPartition(topic, 0, 0)])
        self.values: list[bytes] = []
        self.errors: list[KafkaError] = []

    def poll(self) -> list[bytes]:
        for message in self.consumer.consume(10_000, 0.1):
            if error := message.error():
                self.errors.append(error)
            else:
                expect_equal(message.offset(), len(self.values), "the next offset of the waiting consumer")
                self.values.append(message.value() or b"")
        return self.values

    def expect(self, values: list[bytes]) -> None:
        wait_until(lambda: len(self.poll()) >= len(values), f"the waiting consumer has {len(values)} records")
        expect_equal(self.values, values, "the records of the waiting consumer")

    def finish(self, values: list[bytes]) -> None:
        self.expect(values)
        self.consumer.close()
