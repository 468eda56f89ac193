"""confluent-kafka (librdkafka) against three brokers, each of which is killed in turn."""

import os
import time
import urllib.request

from checks import BOOTSTRAP, eventually, run, unique
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from topic_creation import ensure_topics

BROKERS = PARTITIONS = 3
RECORDS_PER_ROUND = 300
# Generous, because the machine may be busy.
TIMEOUT_SECONDS = 100
# A broker that has not yet heard of a new topic makes librdkafka wait for its next refresh of the metadata.
COMMON = {"bootstrap.servers": BOOTSTRAP, "log_level": 2, "topic.metadata.refresh.interval.ms": 1000}


def control(path):
    urllib.request.urlopen(os.environ["CONTROL"] + path, data=b"", timeout=TIMEOUT_SECONDS).read()


class Checks:
    def __init__(self):
        self.topic, self.group = unique("replicated"), unique("group")
        self.admin = AdminClient(COMMON)
        self.producer = Producer(COMMON | {"enable.idempotence": True})
        self.unread = {partition: [] for partition in range(PARTITIONS)}
        self.written = 0

    def create(self):
        ensure_topics(self.admin, [NewTopic(self.topic, PARTITIONS, BROKERS)], TIMEOUT_SECONDS)

        def is_in_sync():
            topic = self.admin.list_topics(timeout=TIMEOUT_SECONDS).topics.get(self.topic)
            return topic and [len(partition.isrs) for partition in topic.partitions.values()] == [BROKERS] * PARTITIONS
        eventually(is_in_sync, "every broker is in the ISR of every partition", TIMEOUT_SECONDS)

    def write(self):
        errors = []
        for number in range(self.written, self.written + RECORDS_PER_ROUND):
            value, partition = str(number).encode(), number % PARTITIONS
            self.producer.produce(self.topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
            self.unread[partition].append(value)
        self.written += RECORDS_PER_ROUND
        assert self.producer.flush(TIMEOUT_SECONDS) == 0, f"not all records are acknowledged after {TIMEOUT_SECONDS} s"
        assert not any(errors), next(filter(None, errors))

    def read(self):
        """A new member of the group must get exactly the records after the committed offsets, in order."""
        consumer = Consumer(COMMON | {"group.id": self.group, "auto.offset.reset": "earliest", "enable.auto.commit": False})
        consumer.subscribe([self.topic])
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while any(self.unread.values()):
            assert time.monotonic() < deadline, f"{sum(map(len, self.unread.values()))} records have not come"
            if (message := consumer.poll(0.2)) is not None:
                assert not message.error(), message.error()
                expected = self.unread[message.partition()]
                assert expected[:1] == [message.value()], f"record {message.value()} has come instead of {expected[:1]}"
                del expected[0]
        errors = [partition.error for partition in consumer.commit(asynchronous=False)]
        assert not any(errors), errors
        consumer.close()

    def write_and_read(self):
        self.write()
        self.read()

    def survive_a_kill(self):
        self.write()
        control("/kill")
        try:
            self.write()
        finally:
            control("/start")
        self.read()


if __name__ == "__main__":
    checks = Checks()
    run([("a topic has three replicas in sync", checks.create),
         ("a group reads what was written", checks.write_and_read),
         *((f"writes go on, and records and offsets survive, when broker {broker} is killed", checks.survive_a_kill)
           for broker in range(BROKERS))])
