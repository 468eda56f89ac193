"""Carries out the orders of `orders.py` by kafka-python, with its default settings."""

import logging
import os
import time

import kafka_python_mended  # noqa: F401  Mends a race, after which a consumer would never ask for its topic.
from kafka import KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition

from orders import PARTITIONS, PATIENCE_SECONDS, QUIET_SECONDS, serve

logging.getLogger("kafka").setLevel(logging.CRITICAL)
BOOTSTRAP = os.environ["BOOTSTRAP"]
# With a short poll a member can get lost while it joins, see ../python/kafka_python_checks.py.
POLL_MS = 2_000


class KafkaPython:
    def __init__(self):
        self.producers, self.consumers = {}, {}

    def producer(self, name, transactional_id, timeout_ms):
        config = {} if timeout_ms == "0" else {"transaction_timeout_ms": int(timeout_ms)}
        self.producers[name] = KafkaProducer(bootstrap_servers=BOOTSTRAP, transactional_id=transactional_id, **config)
        self.producers[name].init_transactions()

    def worker(self, name, transactional_id, group, topic):
        self.producer(name, transactional_id, "0")
        self.consumers[name] = KafkaConsumer(topic, bootstrap_servers=BOOTSTRAP, group_id=group,
                                             auto_offset_reset="earliest", enable_auto_commit=False)

    def begin(self, name):
        self.producers[name].begin_transaction()

    def commit(self, name):
        self.producers[name].commit_transaction()

    def abort(self, name):
        self.producers[name].abort_transaction()

    def send(self, name, topic, partition, value):
        self.producers[name].send(topic, value.encode(), partition=int(partition))

    def flush(self, name):
        self.producers[name].flush(PATIENCE_SECONDS)

    def take(self, name, count):
        return polled(self.consumers[name], int(count), POLL_MS)

    def offsets(self, name):
        consumer = self.consumers[name]
        taken = {part: OffsetAndMetadata(consumer.position(part), "", -1) for part in consumer.assignment()}
        self.producers[name].send_offsets_to_transaction(taken, consumer.group_metadata())

    def close(self, name):
        if name in self.consumers:
            self.consumers.pop(name).close()
        self.producers.pop(name).close()

    def read(self, level, topic, count):
        consumer = KafkaConsumer(bootstrap_servers=BOOTSTRAP, isolation_level=f"read_{level}")
        parts = [TopicPartition(topic, p) for p in range(PARTITIONS)]
        consumer.assign(parts)
        consumer.seek_to_beginning(*parts)
        found = polled(consumer, int(count), 100)
        quiet_at = time.monotonic() + QUIET_SECONDS
        while time.monotonic() < quiet_at:
            found += told(consumer.poll(100))
        consumer.close()
        return found

    def committed(self, group, topic):
        # Only this isolation level waits for the markers of pending transactional offsets.
        consumer = KafkaConsumer(bootstrap_servers=BOOTSTRAP, group_id=group, isolation_level="read_committed")
        found = [consumer.committed(TopicPartition(topic, p)) for p in range(PARTITIONS)]
        consumer.close()
        return [f"{p}:{offset}" for p, offset in enumerate(found) if offset is not None]


def polled(consumer, count, timeout_ms):
    """`count` records, or fewer if they do not come in time."""
    found, deadline = [], time.monotonic() + PATIENCE_SECONDS
    while len(found) < count and time.monotonic() < deadline:
        found += told(consumer.poll(timeout_ms, max_records=count - len(found)))
    return found


def told(batches):
    return [f"{r.partition}:{r.offset}:{r.value.decode()}" for batch in batches.values() for r in batch]


serve(KafkaPython())
