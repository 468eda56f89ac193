"""A transactional producer of librdkafka in a thread. It aborts every third transaction, and can be stopped and started again."""

import threading
from collections.abc import Callable

from confluent_kafka import KafkaException, Producer
from nodes import TIMEOUT_SECONDS, Cluster, expect

INTERVAL_SECONDS = 0.1
ABORT_EVERY = 3
# A record to write is a topic, a partition, a key and a value.
Write = tuple[str, int, str | None, str | None]


class TransactionalWriter:
    def __init__(self, cluster: Cluster, bootstrap: str, writes_of: Callable[[int], list[Write]]) -> None:
        """`writes_of` returns the records of the transaction with a number."""
        self.config = {"bootstrap.servers": bootstrap, "log_level": 0, "error_cb": lambda error: None, "transactional.id": "writer",
                       "transaction.timeout.ms": 300_000}
        self.writes_of = writes_of
        self.begun = 0
        self.committed: list[int] = []
        self.error: KafkaException | None = None
        self.is_stopping = threading.Event()
        self.thread: threading.Thread | None = None
        cluster.defer(lambda: self.is_stopping.set(), before_kill=True)

    def start(self) -> None:
        self.is_stopping = threading.Event()
        self.thread = threading.Thread(target=self.write, args=(self.is_stopping,), daemon=True)
        self.thread.start()

    def stop(self) -> None:
        """Lets the open transaction end."""
        self.is_stopping.set()
        self.thread.join(TIMEOUT_SECONDS)
        expect(not self.thread.is_alive(), "the transactional producer does not end its transaction")
        self.expect_no_error()

    def expect_no_error(self) -> None:
        expect(not self.error, f"the transactional producer has got {self.error}")

    def write(self, is_stopping: threading.Event) -> None:
        try:
            producer = Producer(self.config)
            producer.init_transactions(TIMEOUT_SECONDS)
            while not is_stopping.is_set():
                self.begun += 1
                self.transact(producer, self.begun, is_stopping)
        except KafkaException as error:
            self.error = error

    def transact(self, producer: Producer, number: int, is_stopping: threading.Event) -> None:
        producer.begin_transaction()
        for topic, partition, key, value in self.writes_of(number):
            producer.produce(topic, value, key, partition)
        # An abort would drop the records that have not been sent yet. The pause lets the link see open transactions.
        producer.flush(TIMEOUT_SECONDS)
        is_stopping.wait(INTERVAL_SECONDS)
        if number % ABORT_EVERY == 0:
            producer.abort_transaction(TIMEOUT_SECONDS)
        else:
            producer.commit_transaction(TIMEOUT_SECONDS)
            self.committed.append(number)
