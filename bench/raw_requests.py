"""The requests that the measurements send without a client library, so that no client's backoff is in their times."""

import socket
import struct
import sys
import time
from collections.abc import Callable, Iterable
from typing import BinaryIO, NamedTuple

from programs import ROOT

sys.path.insert(0, str(ROOT / "tests-clients"))

from harness.asking import Reader
from harness.broker import Broker

PRODUCE, METADATA, CREATE_TOPICS, ELECT_LEADERS, DESCRIBE_QUORUM = 0, 3, 19, 43, 55
TIMEOUT_SECONDS = 120
POLL_SECONDS = 0.02

TopicPartition = tuple[str, int]


class PartitionState(NamedTuple):
    leader: int
    replicas: tuple[int, ...]
    isr: tuple[int, ...]


def wait_until(what: str, holds: Callable[[], bool], poll_seconds: float = POLL_SECONDS) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not holds():
        if time.monotonic() > deadline:
            raise RuntimeError(f"waited {TIMEOUT_SECONDS} s in vain until {what}")
        time.sleep(poll_seconds)


def frame(api: int, version: int, body: bytes) -> bytes:
    request = struct.pack(">hhih", api, version, 1, -1) + body
    return struct.pack(">i", len(request)) + request


def read_response(stream: BinaryIO) -> Reader:
    """Returns a reader that stands behind the correlation id of the response."""
    response = Reader(stream.read(int.from_bytes(stream.read(4), "big")))
    response.take("i")
    return response


def call(broker: Broker, api: int, version: int, body: bytes) -> Reader:
    with socket.create_connection((broker.host, broker.port), timeout=TIMEOUT_SECONDS) as connection:
        connection.sendall(frame(api, version, body))
        with connection.makefile("rb") as stream:
            return read_response(stream)


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def by_topic(partitions: Iterable[TopicPartition], after_each: bytes = b"") -> bytes:
    """Encodes an array of topics, each with an array of its partitions."""
    topics: dict[str, list[bytes]] = {}
    for topic, index in partitions:
        topics.setdefault(topic, []).append(struct.pack(">i", index) + after_each)
    encoded = (string(topic) + struct.pack(">i", len(entries)) + b"".join(entries) for topic, entries in topics.items())
    return struct.pack(">i", len(topics)) + b"".join(encoded)


def partition_states(broker: Broker, topic: str | None = None) -> dict[TopicPartition, PartitionState]:
    """The partitions of one topic, or of all but the internal ones, by this broker's Metadata response."""
    topics = struct.pack(">i", -1) if topic is None else struct.pack(">i", 1) + string(topic)
    response = call(broker, METADATA, 4, topics + b"\0")
    response.take("i")  # throttle time
    for _ in range(response.take("i")):
        response.take("i"), response.text(), response.take("i"), response.text()
    response.text(), response.take("i")  # cluster id and controller
    states, body = {}, response.body
    for _ in range(response.take("i")):
        _, name, is_internal = response.take("h"), response.text(), response.take("b")
        # The reader would take several times as long, which counts with 10,000 partitions.
        count, at = response.take("i"), response.at
        for _ in range(count):
            _, index, leader, size = struct.unpack_from(">hiii", body, at)
            replicas = struct.unpack_from(f">{size + 1}i", body, at + 14)
            isr = struct.unpack_from(f">{replicas[-1]}i", body, at + 18 + 4 * size)
            at += 18 + 4 * (size + len(isr))
            if not is_internal:
                states[name, index] = PartitionState(leader, replicas[:-1], isr)
        response.at = at
    return states


def create_single_replica_topic(broker: Broker, topic: str, partitions: int = 1) -> None:
    """Returns once all partitions have a leader."""
    wanted = struct.pack(">i", 1) + string(topic) + struct.pack(">ihii", partitions, 1, 0, 0)
    response = call(broker, CREATE_TOPICS, 4, wanted + struct.pack(">i?", 30_000, False))
    response.take("i"), response.take("i"), response.text()  # throttle time, count and name
    if error := response.take("h"):
        raise RuntimeError(f"CreateTopics of {topic} has failed with error code {error}")
    wait_until(f"{topic} has leaders", lambda: sum(state.leader >= 0 for state in partition_states(broker, topic).values()) == partitions)


def active_controller(broker: Broker) -> int:
    """The node id of the quorum's leader."""
    topic = b"__cluster_metadata"
    # The version is flexible: lengths are one more than the count, and each structure ends with a zero, the header too.
    name = bytes([len(topic) + 1]) + topic
    response = call(broker, DESCRIBE_QUORUM, 0, b"\0\2" + name + b"\2" + struct.pack(">i", 0) + b"\0\0\0")
    response.take("b")
    error = response.take("h")
    if error == 0:
        response.at += 1 + len(name) + 1 + 4
        error = response.take("h")
    if error != 0:
        raise RuntimeError(f"DescribeQuorum has failed with error code {error}")
    return int(response.take("i"))


def elect_preferred_leaders(broker: Broker, topic: str | None = None) -> None:
    """Returns once each partition of one topic, or of all, is led by its first replica. All ISRs must be full."""
    def are_elected() -> bool:
        # Kafka's controller refuses more than 10,000 changes in one request.
        others = [key for key, state in partition_states(broker, topic).items() if state.leader != state.replicas[0]][:5000]
        if others:
            call(broker, ELECT_LEADERS, 1, b"\0" + by_topic(others) + struct.pack(">i", TIMEOUT_SECONDS * 1000))
        return not others
    wait_until("the preferred leaders are elected", are_elected)


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def varint(value: int) -> bytes:
    """An unsigned varint. A signed one that is not negative is that of twice the value."""
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + varint(value >> 7)


def with_length(content: bytes) -> bytes:
    return varint(2 * len(content)) + content


def batch_of(value: bytes, count: int = 1) -> bytes:
    """A batch of records with this value, without keys and headers."""
    now_ms = int(time.time() * 1000)
    records = b"".join(with_length(b"\0\0" + varint(2 * delta) + b"\x01" + with_length(value) + b"\0") for delta in range(count))
    checked = struct.pack(">hiqqqhii", 0, count - 1, now_ms, now_ms, -1, -1, -1, count) + records
    return struct.pack(">qiibI", 0, 9 + len(checked), -1, 2, crc32c(checked)) + checked


def produce_request(partitions: Iterable[TopicPartition], value: bytes) -> bytes:
    """The body of a request of version 3 that writes one record to each partition with acks=all."""
    batch = batch_of(value)
    return struct.pack(">hhi", -1, -1, 30_000) + by_topic(partitions, struct.pack(">i", len(batch)) + batch)


def produce(broker: Broker, partitions: Iterable[TopicPartition]) -> set[TopicPartition]:
    """Writes one record to each partition with acks=all. Returns the partitions that have acknowledged it."""
    return acknowledged_in(call(broker, PRODUCE, 3, produce_request(partitions, b"x")))


def acknowledged_in(response: Reader) -> set[TopicPartition]:
    acknowledged = set()
    for _ in range(response.take("i")):
        topic = response.text()
        for _ in range(response.take("i")):
            index, error, _, _ = response.take("i"), response.take("h"), response.take("q"), response.take("q")
            if error == 0:
                acknowledged.add((topic, index))
    return acknowledged
