"""Exactly-once sources of Kafka Connect: numbered lines go from a file into a topic, while brokers and the worker are killed.

A reader of committed records must find each line once, in order. Arguments: the folder of Connect's jars, log4j's configuration, a free port.
KILLS is the number of killed brokers.
"""

import os
import sys
import threading
import time
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition

from checks import BOOTSTRAP, eventually, kill_and_restart_broker, run, unique
from connect_worker import Worker

HOME = Path(os.environ["HOME_DIR"]) / "connect"
WORKER = Worker(HOME, *sys.argv[1:], **{"exactly.once.source.support": "enabled"})
SOURCE, CONNECTOR, TOPIC = HOME / "in.txt", "counts", unique("counted")
KILLS = int(os.environ["KILLS"])
ARRIVE_SECONDS_MAX = 100


class Counting:
    """Appends numbers to a file all the time."""

    LINES, PAUSE_SECONDS = 10, 0.02

    def __init__(self):
        self.count, self.is_over = 0, threading.Event()
        self.thread = threading.Thread(target=self.run)

    def run(self):
        with open(SOURCE, "a") as out:
            while not self.is_over.wait(self.PAUSE_SECONDS):
                out.write("".join(f"{number}\n" for number in range(self.count, self.count + self.LINES)))
                out.flush()
                self.count += self.LINES

    def end(self):
        self.is_over.set()
        self.thread.join()


COUNTING = Counting()


class Reader:
    """Reads the committed records of the topic from its beginning."""

    def __init__(self):
        self.consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": unique("reader"), "enable.auto.commit": False,
                                  "isolation.level": "read_committed"})
        self.consumer.assign([TopicPartition(TOPIC, 0, 0)])
        self.next = 0

    def read(self):
        for message in self.consumer.consume(1000, 0.2):
            if message.error() is None:
                number = int(message.value())
                assert number == self.next, f"offset {message.offset()} has line {number} after line {self.next - 1}"
                self.next += 1

    def reads_to(self, count):
        def comes():
            self.read()
            return self.next >= count
        eventually(comes, lambda: f"line {count} is read, {self.next} have come", ARRIVE_SECONDS_MAX)


def starts():
    WORKER.start()
    COUNTING.thread.start()
    WORKER.connect(CONNECTOR, "Source", file=str(SOURCE), topic=TOPIC, **{
        "batch.size": "500", "exactly.once.support": "required", "transaction.boundary": "poll",
        # A starting worker reads the offsets first, and waits until a dead worker's open transaction there has timed out.
        "producer.override.transaction.timeout.ms": "15000",
        "topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "-1"})


READER = Reader()


def brokers_are_killed():
    for _ in range(KILLS):
        kill_and_restart_broker()
        READER.reads_to(COUNTING.count)


def the_worker_is_killed():
    # Lines come all the time, so the worker often dies within a transaction.
    WORKER.kill()
    WORKER.start()
    eventually(lambda: WORKER.states(CONNECTOR) == ["RUNNING", "RUNNING"], "the connector runs again", 90)
    READER.reads_to(COUNTING.count)


def all_lines_are_there_once():
    COUNTING.end()
    READER.reads_to(COUNTING.count)
    time.sleep(2)
    READER.read()
    assert READER.next == COUNTING.count, f"{READER.next} lines of {COUNTING.count}"
    again = Reader()
    again.reads_to(COUNTING.count)
    WORKER.process.terminate()
    assert WORKER.process.wait(60) in (0, 143)


run([
    ("an exactly-once source starts", starts),
    ("brokers are killed: each line comes once, in order", brokers_are_killed),
    ("the worker is killed: each line comes once, in order", the_worker_is_killed),
    ("read again from the beginning, all lines are there once", all_lines_are_there_once),
])
