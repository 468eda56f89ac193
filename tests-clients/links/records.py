"""Reads the records and offsets of a topic from either product, with librdkafka."""

import time
from contextlib import closing, suppress
from typing import NamedTuple

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    IsolationLevel,
    KafkaError,
    KafkaException,
    TopicPartition,
)
from confluent_kafka.admin import OffsetSpec
from nodes import POLL_SECONDS, TIMEOUT_SECONDS, Cluster, expect, wait_until

PARTITIONS = 3


class Record(NamedTuple):
    offset: int
    key: str | None
    value: str | None


# The records of each partition.
Log = list[list[Record]]


def consumer_of(cluster: Cluster, group: str = "unused", config: dict[str, object] | None = None) -> closing[Consumer]:
    own = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "error", "fetch.wait.max.ms": 50}
    return closing(Consumer(cluster.client_config() | own | (config or {})))


def end_offsets(cluster: Cluster, topic: str, isolation: IsolationLevel = IsolationLevel.READ_UNCOMMITTED) -> list[int]:
    def attempt() -> list[int] | None:
        admin, places = cluster.admin(), [TopicPartition(topic, partition) for partition in range(PARTITIONS)]
        with suppress(KafkaException):
            found = admin.list_offsets(dict.fromkeys(places, OffsetSpec.latest()), isolation_level=isolation, request_timeout=5)
            return [found[place].result().offset for place in places]
        return None

    return wait_until(attempt, f"the end offsets of {topic} are known")


def read_log(cluster: Cluster, topic: str, is_committed: bool = True) -> Log:
    """Reads at least up to the present last stable offsets, or up to the high watermarks."""
    isolation = IsolationLevel.READ_COMMITTED if is_committed else IsolationLevel.READ_UNCOMMITTED
    ends = end_offsets(cluster, topic, isolation)
    log: Log = [[] for _ in ends]
    unfinished, deadline = set(range(PARTITIONS)), time.monotonic() + TIMEOUT_SECONDS

    with consumer_of(cluster, config={"enable.partition.eof": True, "isolation.level": isolation.name.lower()}) as consumer:
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in unfinished])
        while unfinished:
            expect(time.monotonic() < deadline, f"the ends {ends} of {topic} were not reached in the partitions {unfinished}")
            for message in consumer.consume(1000, POLL_SECONDS):
                if not message.error():
                    key, value = (None if part is None else part.decode() for part in (message.key(), message.value()))
                    log[message.partition()].append(Record(message.offset(), key, value))
                    continue
                expect(message.error().code() == KafkaError._PARTITION_EOF, f"a reader of {topic} has got {message.error()}")
                if message.offset() >= ends[message.partition()]:
                    unfinished.discard(message.partition())
    return log


def latest_values(log: Log) -> dict[str, str]:
    """The last value of each key that has no tombstone."""
    values = {record.key: record.value for records in log for record in records}
    return {key: value for key, value in values.items() if value is not None}


def committed_offsets(cluster: Cluster, group: str, topic: str) -> list[int]:
    with consumer_of(cluster, group) as consumer:
        return [place.offset for place in consumer.committed([TopicPartition(topic, index) for index in range(PARTITIONS)], TIMEOUT_SECONDS)]


def commit_offsets(cluster: Cluster, group: str, topic: str, offsets: list[int]) -> None:
    with consumer_of(cluster, group) as consumer:
        consumer.commit(offsets=[TopicPartition(topic, *place) for place in enumerate(offsets)], asynchronous=False)
