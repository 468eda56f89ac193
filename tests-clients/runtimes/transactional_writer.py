"""A transactional producer that runs in the background of a test."""

import itertools
import threading

from clients import QUIET, create_topic, read
from confluent_kafka import KafkaException, Producer
from nodes import expect, expect_equal, wait_until

PARTITIONS = 3
WAIT_SECONDS = 300


class TransactionalWriter:
    """Commits four of five transactions, until `finish` checks that exactly their records are there, once and in order."""

    def __init__(self, cluster, config, topic="orders"):
        self.config, self.topic = config, topic
        self.committed, self.error = [], None
        create_topic(config, topic, PARTITIONS)
        self.stopping = threading.Event()
        cluster.defer(self.stopping.set)
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()
        self.wait_for_progress()

    def write(self):
        producer = Producer(self.config | QUIET | {"transactional.id": self.topic, "transaction.timeout.ms": 120_000})
        try:
            self.retry(producer.init_transactions)
            for number in itertools.takewhile(lambda _: not self.stopping.wait(0.1), itertools.count(1)):
                self.run_transaction(producer, str(number).encode(), commits=number % 5 > 0)
        except KafkaException as error:
            self.error = error

    def run_transaction(self, producer, value, commits):
        producer.begin_transaction()
        try:
            for partition in range(PARTITIONS):
                producer.produce(self.topic, value, partition=partition)
            producer.flush(WAIT_SECONDS)
            if commits:
                self.retry(producer.commit_transaction)
                self.committed.append(value)
                return
        except KafkaException as error:
            if error.args[0].fatal():
                raise
        self.retry(producer.abort_transaction)

    @staticmethod
    def retry(request):
        for attempts_left in reversed(range(WAIT_SECONDS // 10)):
            try:
                return request(10)
            except KafkaException as error:
                if not error.args[0].retriable() or not attempts_left:
                    raise
        return None

    def wait_for_progress(self):
        wanted = len(self.committed) + 5
        wait_until(lambda: self.error or len(self.committed) >= wanted, "further transactions are committed", WAIT_SECONDS)
        expect(not self.error, f"the producer has failed: {self.error}")

    def finish(self):
        self.wait_for_progress()
        self.stopping.set()
        self.thread.join()
        expect(not self.error, f"the producer has failed: {self.error}")
        found = read(self.config, self.topic, PARTITIONS * len(self.committed))
        expect_equal(found, dict.fromkeys(range(PARTITIONS), self.committed), "the committed records")
