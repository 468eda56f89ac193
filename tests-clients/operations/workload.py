"""Clients that write, read as a group and run transactions while an operator changes the cluster. Every record is checked."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from nodes import TIMEOUT_SECONDS, expect_equal, wait_until

PARTITIONS = range(3)
TOPICS = ("events", "transfers", "copies")
# Clients retry for this long, so that none gives up while nodes are down.
CLIENT_TIMEOUT_MS = 1_800_000
# On a busy machine, more frequent commits queue up before the group's heartbeats until its session ends.
COMMIT_INTERVAL_MS = 5000
KEYS = {"group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 6, "transaction.state.log.num.partitions": 6,
        "transaction.max.timeout.ms": CLIENT_TIMEOUT_MS}
# The offset that a transaction commits for the group `copiers`.
COPIED = 1


class Clients:
    """A producer writes `events`, which a group reads. Another writes `transfers` in transactions, and aborts every third.

    One more transaction, with a record for `copies` and an offset, stays open to the end. The others commit no
    offsets, since librdkafka hangs in `send_offsets_to_transaction` once the group's coordinator has been missing from the metadata.
    """

    def __init__(self, cluster):
        self.cluster, self.config = cluster, cluster.client_config()
        self.written, self.read = [[] for _ in PARTITIONS], [{} for _ in PARTITIONS]
        self.acknowledged, self.errors = 0, []
        self.committed, self.aborted = [], 0
        self.stop_writing, self.stop_reading = threading.Event(), threading.Event()
        cluster.defer(self.stop_writing.set)
        cluster.defer(self.stop_reading.set)
        self.open_transaction = self.begin_long_transaction()
        pool = ThreadPoolExecutor(3)
        self.tasks = [pool.submit(task) for task in (self.write, self.transact, self.read_as_group)]

    def write(self):
        def delivered(error, _message):
            if error:
                self.errors.append(error)
            self.acknowledged += 1

        producer = Producer(self.config | {"acks": "all", "enable.idempotence": True, "message.timeout.ms": CLIENT_TIMEOUT_MS})
        while not self.stop_writing.wait(0.05):
            for partition, values in enumerate(self.written):
                values.append(f"{partition}-{len(values)}".encode().ljust(200, b"."))
                producer.produce("events", values[-1], partition=partition, on_delivery=delivered)
            producer.poll(0)
        expect_equal(producer.flush(TIMEOUT_SECONDS), 0, "the records without an acknowledgement")

    def read_as_group(self):
        consumer = Consumer(self.config | {"group.id": "readers", "auto.offset.reset": "earliest",
                                           "auto.commit.interval.ms": COMMIT_INTERVAL_MS})
        consumer.subscribe(["events"])
        while not self.stop_reading.is_set():
            for message in consumer.consume(500, 0.2):
                if not message.error():
                    first = self.read[message.partition()].setdefault(message.offset(), message.value())
                    expect_equal(message.value(), first, f"offset {message.offset()}, when it was read again")
        consumer.close()

    def transactional_producer(self, name):
        producer = Producer(self.config | {"transactional.id": name, "transaction.timeout.ms": CLIENT_TIMEOUT_MS})
        self.retry(producer.init_transactions)
        return producer

    def begin_long_transaction(self):
        producer, consumer = self.transactional_producer("copier"), Consumer(self.config | {"group.id": "copiers"})
        producer.begin_transaction()
        producer.produce("copies", b"begun at the start", partition=0)
        self.retry(producer.send_offsets_to_transaction, [TopicPartition("events", 0, COPIED)], consumer.consumer_group_metadata())
        expect_equal(producer.flush(TIMEOUT_SECONDS), 0, "the records without an acknowledgement")
        consumer.close()
        return producer

    def transact(self):
        producer = self.transactional_producer("transferrer")
        while not self.stop_writing.wait(0.1):
            number = len(self.committed) + self.aborted
            value, commits = str(number).encode(), number % 3 != 2
            producer.begin_transaction()
            for partition in PARTITIONS:
                producer.produce("transfers", value, partition=partition)
            # An abort would drop the records that have not been sent yet.
            self.retry(producer.commit_transaction if commits else producer.flush)
            if commits:
                self.committed.append(value)
            else:
                self.retry(producer.abort_transaction)
                self.aborted += 1

    def retry(self, call, *arguments):
        while True:
            try:
                return call(*arguments, 10)
            except KafkaException as error:
                if not error.args[0].retriable() or self.stop_reading.is_set():
                    raise
                time.sleep(0.1)

    def counts(self):
        for task in self.tasks:
            if task.done():
                task.result()
        return self.acknowledged, sum(map(len, self.read)), len(self.committed), self.aborted

    def wait_for_progress(self):
        before = self.counts()
        wait_until(lambda: all(now > then for now, then in zip(self.counts(), before)), f"every client has got on from {before}")

    def finish_and_check(self):
        self.wait_for_progress()
        self.stop_writing.set()
        self.tasks[0].result()
        expect_equal(self.errors, [], "the errors of the producer")
        total = sum(map(len, self.written))
        wait_until(lambda: self.counts()[1] >= total, f"the group has read all {total} records")
        self.tasks[1].result()
        self.retry(self.open_transaction.commit_transaction)
        self.stop_reading.set()
        for task in self.tasks:
            task.result()
        for partition, written in enumerate(self.written):
            expect_equal([value for _, value in sorted(self.read[partition].items())], written, f"what the group has read of {partition}")
        self.check_cluster()
        # Each node is down once, so that other replicas have to show that they have every record.
        for node in self.cluster.running():
            node.stop()
            self.check_cluster()
            node.start()
            self.cluster.wait_until_healthy()
        print(f"# {total} records, {len(self.committed)} committed and {self.aborted} aborted transactions\n", end="")

    def check_cluster(self):
        for partition, written in enumerate(self.written):
            expect_equal(self.cluster.consume("events", partition), written, f"the records of events-{partition}")
            self.expect_committed("transfers", partition, self.committed)
        self.expect_committed("copies", 0, [b"begun at the start"])
        for group, offsets in (("readers", list(map(len, self.written))), ("copiers", [COPIED])):
            consumer = Consumer(self.cluster.client_config() | {"group.id": group})
            committed = consumer.committed([TopicPartition("events", partition) for partition in range(len(offsets))], TIMEOUT_SECONDS)
            consumer.close()
            expect_equal([position.offset for position in committed], offsets, f"the offsets of {group}")

    def expect_committed(self, topic, partition, values):
        """The marker of the last transaction may arrive after its commit has returned."""
        def all_are_there():
            found = self.cluster.consume(topic, partition)
            expect_equal(found, values[:len(found)], f"the committed records of {topic}-{partition}")
            return found == values

        wait_until(all_are_there, f"{topic}-{partition} has all {len(values)} committed records")
