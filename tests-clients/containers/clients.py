"""What the tests of containers do as clients: with confluent-kafka, and over HTTP."""

import http.client
import itertools
import threading

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from nodes import TIMEOUT_SECONDS, expect, expect_equal, wait_until
from topic_creation import ensure_topics

QUIET = {"log_level": 0, "reconnect.backoff.max.ms": 500}
groups = itertools.count()


def get(address, port, path):
    """Returns the status and the body, or the status 0 if nothing responds."""
    connection = http.client.HTTPConnection(address, port, timeout=15)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()
    except (OSError, http.client.HTTPException):
        return 0, ""
    finally:
        connection.close()


def create_topic(config, name, partitions=1):
    admin = AdminClient(config | QUIET)
    ensure_topics(admin, [NewTopic(name, partitions)], TIMEOUT_SECONDS)


def describe(config, topic=None):
    return AdminClient(config | QUIET).list_topics(topic, timeout=TIMEOUT_SECONDS)


def read(config, topic, count):
    """Reads as a group. Returns the values of each partition."""
    consumer = Consumer(config | QUIET | {"group.id": f"readers-{next(groups)}", "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    found = {}

    def has_all():
        for message in consumer.consume(10_000, 0.1):
            if not message.error():
                found.setdefault(message.partition(), []).append(message.value())
        return sum(map(len, found.values())) >= count

    try:
        wait_until(has_all, f"a group has read {count} records of {topic}")
    finally:
        consumer.close()
    return found


def expect_served(config, topic="letters"):
    """Writes in a transaction and reads as a group, which needs the internal topics too."""
    producer = Producer(config | QUIET | {"transactional.id": topic})
    create_topic(config, topic)
    producer.init_transactions(TIMEOUT_SECONDS)
    producer.begin_transaction()
    producer.produce(topic, b"hello")
    producer.commit_transaction(TIMEOUT_SECONDS)
    expect_kept(config, topic)


def expect_kept(config, topic="letters"):
    expect_equal(read(config, topic, 1), {0: [b"hello"]}, f"the records of {topic}")


class Writer:
    """Writes to three partitions with `acks=all` in the background, until `finish` checks that each record is there once."""

    def __init__(self, cluster, config, topic="events"):
        self.config, self.topic = config, topic
        self.written, self.acknowledged, self.errors = {0: [], 1: [], 2: []}, [0, 0, 0], []
        create_topic(config, topic, 3)
        self.stopping = threading.Event()
        cluster.defer(self.stopping.set)
        self.thread = threading.Thread(target=self.write)
        self.thread.start()

    def write(self):
        def delivered(error, message):
            if error:
                self.errors.append(error)
            else:
                self.acknowledged[message.partition()] += 1

        producer = Producer(self.config | QUIET | {"enable.idempotence": True, "message.timeout.ms": 600_000})
        while not self.stopping.wait(0.05):
            for partition, values in self.written.items():
                values.append(str(len(values)).encode())
                producer.produce(self.topic, values[-1], partition=partition, on_delivery=delivered)
            producer.poll(0)
        producer.flush(TIMEOUT_SECONDS)

    def wait_for_progress(self):
        written = [len(values) for values in self.written.values()]
        wait_until(lambda: all(now > then for now, then in zip(self.acknowledged, written)), "each partition takes new records")

    def isr_sizes(self):
        return [len(partition.isrs) for partition in describe(self.config, self.topic).topics[self.topic].partitions.values()]

    def finish(self):
        self.wait_for_progress()
        self.stopping.set()
        self.thread.join()
        expect(not self.errors, f"the producer has failed: {self.errors[:3]}")
        total = sum(map(len, self.written.values()))
        expect_equal(read(self.config, self.topic, total), self.written, "the records")
