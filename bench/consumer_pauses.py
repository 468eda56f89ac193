"""Measures the pauses of a librdkafka producer and consumer while brokers are killed, stay away for seconds, and return."""

import threading
import time
from collections.abc import Callable
from typing import Any

from local_cluster import create_topic

# isort: split
from harness.cluster import BROKERS, Cluster

PARTITIONS = 6
POLL_SECONDS = 0.002
QUIET_SECONDS = 3


class Gaps:
    """The longest time that any partition was without a record, and when each partition had its last one."""

    def __init__(self) -> None:
        self.at: dict[int, float] = {}
        self.longest = 0.0

    def came(self, partition: int) -> None:
        now = time.monotonic()
        self.longest = max(self.longest, now - self.at.get(partition, now))
        self.at[partition] = now

    def take(self) -> float:
        longest, self.longest = self.longest, 0.0
        return longest


def write(bootstrap: str, topic: str, gaps: Gaps, stop: threading.Event) -> None:
    from confluent_kafka import Producer  # type: ignore[import-not-found, unused-ignore]
    producer = Producer({"bootstrap.servers": bootstrap, "log_level": 0})

    def answered(error: object, message: Any) -> None:
        if error is not None:
            raise RuntimeError(f"a record is lost: {error}")
        gaps.came(message.partition())
    count = 0
    while not stop.is_set():
        producer.produce(topic, b"%d" % count, partition=count % PARTITIONS, on_delivery=answered)
        producer.poll(POLL_SECONDS)
        count += 1
    producer.flush(60)


def read(bootstrap: str, topic: str, gaps: Gaps, stop: threading.Event) -> None:
    from confluent_kafka import Consumer, TopicPartition
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "reader", "auto.offset.reset": "earliest", "log_level": 0})
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(PARTITIONS)])
    while not stop.is_set():
        message = consumer.poll(0.1)
        if message is not None and not message.error() and (partition := message.partition()) is not None:
            gaps.came(partition)
    consumer.close()


def pauses(cluster: Cluster, kills: int = BROKERS, kills_of_all: int = 0, say: Callable[[str], None] = print,
           topic: str = "letters") -> list[tuple[float, float]]:
    """For each kill, the longest pause of the writer and of the reader in seconds. First come kills of one broker, then of all."""
    create_topic(cluster, topic, PARTITIONS)
    written, came, stop = Gaps(), Gaps(), threading.Event()
    clients = [threading.Thread(target=client, args=(cluster.bootstrap, topic, gaps, stop))
               for client, gaps in ((write, written), (read, came))]
    for client in clients:
        client.start()
    time.sleep(QUIET_SECONDS)
    say(f"{'':>11} {'written':>9} {'read':>9}   longest pause of a partition, ms")
    found = []
    for kill in range(kills + kills_of_all + 1):
        what = "undisturbed"
        if kill > kills:
            what = "all"
            cluster.kill()
            cluster.start()
        elif kill > 0:
            what = f"broker {cluster.next}"
            cluster.kill_and_restart()
        if kill > 0:
            time.sleep(QUIET_SECONDS)
        found.append((written.take(), came.take()))
        say(f"{what:>11} {found[-1][0] * 1000:>9.0f} {found[-1][1] * 1000:>9.0f}")
    stop.set()
    for client in clients:
        client.join()
    return found[1:]
