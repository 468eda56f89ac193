"""Row 3 of `limits.py`: how fast replicas are copied beside a light producer, and what that costs the producer.

Six partitions have replicas on brokers 0, 1 and 3, and those of broker 3 move to broker 2. They are read from the disk. For
partitions that lack a replica, broker 3 is stopped first. The producer writes to another topic, on brokers 0 to 2.
"""

import os
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import rounds
from generator import RECORD_BYTES
from harness.cluster import BROKERS, Cluster
from limits_loads import (
    HOME,
    MIB,
    Run,
    at_least,
    at_most,
    execute,
    remove_topic,
    running,
)
from local_cluster import create_assigned_topic
from moves import PARTITIONS, disk_mib_per_second, drop_from_page_cache, four_brokers
from raw_requests import partition_states, wait_until
from rounds import Figures

MOVED_MIB = 1024
TARGET, LEAVING = 2, 3
# The records a second of the producer whose latency is measured.
PACE = 1_000
# The first records wait for connections and metadata, and the disk still works off the load.
SETTLE_SECONDS = 6
BASELINE_SECONDS = 4
# A move that takes longer is judged by the bytes that have arrived by then.
MOVE_SECONDS_MAX = 20
POLL_SECONDS = 0.05

MOVE, HEAL = "move", "move of partitions that lack a replica"
SPEED, P99 = "in % of the disk's speed", "that p99 in % of twice the p99 before plus 10 ms"
TARGETS = {f"{MOVE}: {SPEED}": at_least(25), f"{HEAL}: {SPEED}": at_least(50),
           f"{MOVE}: {P99}": at_most(100), f"{HEAL}: {P99}": at_most(100)}


@contextmanager
def light_producer(cluster: Cluster) -> Iterator[list[tuple[float, float]]]:
    """Writes at a steady pace with acks=all. The list gets the time at which each record was sent, and its latency."""
    from confluent_kafka import Producer  # type: ignore[import-not-found, unused-ignore]
    bootstrap = ",".join(broker.bootstrap for broker in cluster.brokers[:BROKERS])
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 0, "socket.nagle.disable": True, "log_level": 0})
    latencies: list[tuple[float, float]] = []
    errors: list[object] = []
    stop = threading.Event()

    def delivered(sent: float, error: object, _: object) -> None:
        latencies.append((sent, time.monotonic() - sent))
        errors.extend([error] if error else [])

    def write() -> None:
        due = time.monotonic()
        while not stop.is_set():
            producer.produce("paced", bytes(RECORD_BYTES), on_delivery=partial(delivered, time.monotonic()))
            due += 1 / PACE
            while (left := due - time.monotonic()) > 0:
                producer.poll(max(left, 0.001))
        errors.extend(["a timeout"] if producer.flush(60) else [])

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield latencies
    finally:
        stop.set()
        thread.join()
    if errors:
        raise RuntimeError(f"a record was not acknowledged: {errors[0]}")


def p99_ms(latencies: list[tuple[float, float]], began: float, ended: float) -> float:
    """The 99th percentile of the records that were sent in this time."""
    within = sorted(seconds for sent, seconds in latencies if began <= sent <= ended)
    if not within:
        raise RuntimeError("no record was sent during the move; give it a larger --scale")
    return within[int(len(within) * 0.99)] * 1000


def move(run: Run, cluster: Cluster, name: str) -> Figures:
    topic, mib, observer = f"moved-{time.monotonic_ns()}", run.scaled(MOVED_MIB), cluster.brokers[0]

    def has_moved() -> bool:
        return all(LEAVING not in state.replicas for state in partition_states(observer, topic).values())

    create_assigned_topic(cluster, topic, [[index % 2, 1 - index % 2, LEAVING] for index in range(PARTITIONS)])
    run.produce(cluster, topic, mib, batch_bytes=256 << 10)
    cluster.wait_until_whole()
    if name == HEAL:
        cluster.brokers[LEAVING].stop()
        wait_until("the stopped broker has left the ISRs",
                   lambda: all(LEAVING not in state.isr for state in partition_states(observer, topic).values()))
    os.sync()
    drop_from_page_cache(cluster, topic)
    with light_producer(cluster) as latencies:
        time.sleep(SETTLE_SECONDS)
        quiet = time.monotonic()
        time.sleep(BASELINE_SECONDS)
        began = time.monotonic()
        execute(run.binary, "partition", "move", topic, "--from", LEAVING, "--to", TARGET, "--no-wait", "-b", observer.bootstrap)
        wait_until(f"{topic} has moved", lambda: has_moved() or time.monotonic() > began + MOVE_SECONDS_MAX, POLL_SECONDS)
        ended = time.monotonic()
        arrived = mib if has_moved() else sum(path.stat().st_size for path in cluster.brokers[TARGET].data.glob(f"{topic}-*/*.log")) / MIB
    wait_until(f"{topic} has moved", has_moved, POLL_SECONDS)
    disk = disk_mib_per_second(HOME, mib * MIB)
    if name == HEAL:
        cluster.brokers[LEAVING].start()
    remove_topic(cluster, topic)
    before, during, speed = p99_ms(latencies, quiet, began), p99_ms(latencies, began, ended), arrived / (ended - began)
    rounds.say(f"  {name}: {speed:.0f} of {disk:.0f} MiB/s; p99 {before:.1f} ms before, {during:.1f} ms during")
    return {f"{name}: MiB/s": speed, f"{name}: {SPEED}": 100 * speed / disk, f"{name}: producer's p99 before, ms": before,
            f"{name}: producer's p99 during it, ms": during, f"{name}: {P99}": 100 * during / (2 * before + 10)}


def measure(run: Run) -> list[Figures]:
    with running(four_brokers("ottla", run.binary, run.cache, HOME / "moves")) as cluster:
        create_assigned_topic(cluster, "paced", [[(first + step) % BROKERS for step in range(BROKERS)] for first in range(BROKERS)])
        return [move(run, cluster, MOVE) | move(run, cluster, HEAL) for _ in range(run.rounds)]
