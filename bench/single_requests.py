"""Sends one kind of request again and again on one connection, each after the response to the last.

A client library would add requests of its own and choose versions and batches, so that no two counts would be equal.
"""

import socket
import struct
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from raw_requests import (
    PRODUCE,
    TIMEOUT_SECONDS,
    batch_of,
    by_topic,
    call,
    frame,
    string,
    varint,
    wait_until,
)

# isort: split
from harness.asking import Reader
from harness.broker import Broker

FETCH, OFFSET_COMMIT, FIND_COORDINATOR = 1, 8, 10
RESPONSE_BYTES_MAX = 2 << 20


@contextmanager
def connected(broker: Broker) -> Iterator[Callable[[bytes], Reader]]:
    """Gives a function that sends a frame, and returns a reader behind the correlation id of the response."""
    # With new memory for each response, the client would read so slowly that the broker waits for its socket.
    buffer = memoryview(bytearray(RESPONSE_BYTES_MAX))
    with socket.create_connection((broker.host, broker.port), timeout=TIMEOUT_SECONDS) as connection, connection.makefile("rb") as stream:
        def exchange(request: bytes) -> Reader:
            connection.sendall(request)
            size = int.from_bytes(stream.read(4), "big")
            if size == 0 or stream.readinto(buffer[:size]) != size:
                raise RuntimeError(f"the broker has closed the connection, or its response is too large: {broker.last_words()}")
            return Reader(buffer[4:size])

        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        yield exchange


def flexible_frame(api: int, version: int, body: bytes) -> bytes:
    """In a flexible version, lengths are one more than the count, and each structure ends with a zero, the header too."""
    request = struct.pack(">hhi", api, version, 1) + string("bench") + b"\0" + body + b"\0"
    return struct.pack(">i", len(request)) + request


def compact(content: bytes) -> bytes:
    return varint(len(content) + 1) + content


def first_partition(topic: str, fields: bytes) -> bytes:
    """A flexible array of one topic, with partition 0 and its further fields."""
    return b"\2" + compact(topic.encode()) + b"\2" + struct.pack(">i", 0) + fields + b"\0\0"


def check_partition(response: Reader, topic: str) -> None:
    """Reads a flexible array of one topic up to the error code of its partition."""
    response.at += 1 + len(compact(topic.encode())) + 1 + 4
    if error := response.take("h"):
        raise RuntimeError(f"a request for {topic} has failed with error code {error}")


def produce(broker: Broker, requests: int, topic: str, records: int, record_bytes: int) -> None:
    """Each request has version 9, acks=all and one batch for partition 0."""
    batch = compact(batch_of(b"x" * record_bytes, records))
    request = flexible_frame(PRODUCE, 9, b"\0" + struct.pack(">hi", -1, 30_000) + first_partition(topic, batch))
    with connected(broker) as exchange:
        for _ in range(requests):
            response = exchange(request)
            response.at += 1  # the header's tags
            check_partition(response, topic)


def fetch(broker: Broker, requests: int, topic: str, bytes_max: int) -> None:
    """Reads partition 0 from its start again and again, by version 12 and without a session."""
    offset = 0
    with connected(broker) as exchange:
        for _ in range(requests):
            wanted = first_partition(topic, struct.pack(">iqiqi", -1, offset, -1, -1, bytes_max))
            response = exchange(flexible_frame(FETCH, 12, struct.pack(">iiiibii", -1, 0, 1, bytes_max, 0, 0, -1) + wanted + b"\1\1"))
            response.at += 1 + 4 + 2 + 4  # the header's tags, throttle time, error code and session
            check_partition(response, topic)
            high_watermark = response.take("q")
            response.at += 8 + 8 + 1 + 4  # last stable offset, log start offset, no aborted transactions, preferred replica
            while response.take("B") & 0x80:  # the length of the records
                pass
            offset = next_offset(response.body, response.at) % high_watermark


def next_offset(body: memoryview, at: int) -> int:
    """The offset after the last whole batch from `at` on."""
    after = None
    while at + 27 <= len(body):
        base, length, last_delta = struct.unpack_from(">qi11xi", body, at)
        at += 12 + length
        if at <= len(body):
            after = base + last_delta + 1
    if after is None:
        raise RuntimeError("a Fetch response has no batch")
    return int(after)


def commits_per_second(broker: Broker, topic: str, seconds: float) -> float:
    """Commits one offset of partition 0 after the other, for a group without members."""
    with connected(broker) as exchange:
        def commit(offset: int) -> int:
            member = string(topic) + struct.pack(">i", -1) + string("") + struct.pack(">h", -1)
            response = exchange(frame(OFFSET_COMMIT, 7, member + by_topic([(topic, 0)], struct.pack(">qi", offset, -1) + string(""))))
            return int.from_bytes(response.body[-2:], "big")  # The error code comes last.

        call(broker, FIND_COORDINATOR, 0, string(topic))  # The first one creates the internal topic.
        wait_until("the coordinator has loaded", lambda: commit(0) == 0)
        commits, end = 0, time.monotonic() + seconds
        while time.monotonic() < end:
            commits += 1
            if error := commit(commits):
                raise RuntimeError(f"OffsetCommit has failed with error code {error}")
    return commits / seconds
