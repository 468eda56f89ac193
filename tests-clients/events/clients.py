"""Clients that write and read letters while hosts fail: librdkafka in threads of this process, and Java in a process of its own.

Each reports its acknowledged and received records to the `Log` at once.
"""

import subprocess
import threading
import time
from collections import Counter

from history import History, letter

PAUSE_SECONDS = 0.002
SILENCE_SECONDS_MAX = 90


class Log:
    """The history, and each client's longest time without a record of some partition since the last call of `take_longest`."""

    def __init__(self):
        self.history, self.errors, self.began = History(), [], time.monotonic()
        self.lock = threading.Lock()
        self.at, self.longest = {}, {}

    def wrote(self, writer, partition, number, offset):
        with self.lock:
            self.history.acknowledged[writer, partition][number] = offset
            self.came((writer, partition))

    def read(self, reader, partition, offset, value):
        with self.lock:
            self.history.seen[reader, partition].append((offset, value))
            self.came((f"{reader}, reading", partition))

    def failed(self, who, error):
        with self.lock:
            self.errors.append(f"{who}, after {time.monotonic() - self.began:.0f} s: {error}")

    def came(self, place):
        now = time.monotonic()
        who = place[0]
        self.longest[who] = max(self.longest.get(who, 0), now - self.at.get(place, now))
        self.at[place] = now

    def take_longest(self):
        """The longest pauses by client, in seconds. A pause that is not over counts up to now."""
        with self.lock:
            now, longest = time.monotonic(), dict(self.longest)
            for (who, _), at in self.at.items():
                longest[who] = max(longest[who], now - at)
            self.longest.clear()
            return longest

    def all_is_read(self):
        """Whether every reader has got at least as many records of each partition as were acknowledged."""
        with self.lock:
            written = Counter()
            for (_, partition), offsets in self.history.acknowledged.items():
                written[partition] += len(offsets)
            return all(len(seen) >= written[partition] for (_, partition), seen in self.history.seen.items())

    def all_go_on(self, since, places):
        """Whether every client has had a record of every partition since then."""
        with self.lock:
            return len(self.at) == places and min(self.at.values()) > since


def write_with_librdkafka(bootstrap, topic, partitions, log, stop, pause_seconds=PAUSE_SECONDS, **settings):
    from confluent_kafka import Producer
    # Java's producer is idempotent by default, and librdkafka's is not. Without idempotence both may write records twice.
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True} | settings)
    number = 0

    def answered(sent):
        def told(error, message):
            if error is not None:
                return log.failed("librdkafka", error)
            log.wrote("librdkafka", message.partition(), sent, message.offset())
        return told
    while not stop.is_set():
        producer.produce(topic, letter("librdkafka", number), partition=number % partitions, on_delivery=answered(number))
        producer.poll(0)
        stop.wait(pause_seconds)
        number += 1
    if left := producer.flush(120):
        log.failed("librdkafka", f"{left} records have no answer")


def read_with_librdkafka(bootstrap, topic, log, stop, name="librdkafka", **settings):
    """Reads in a group. `name` is the name of the reader and of the group."""
    from confluent_kafka import Consumer, KafkaError
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": name, "auto.offset.reset": "earliest"} | settings)
    consumer.subscribe([topic])
    while not stop.is_set():
        for message in consumer.consume(500, 0.05):
            if message.error() is None:
                log.read(name, message.partition(), message.offset(), message.value().decode())
            # A broker may learn of a new topic later than the readers.
            elif message.error().code() not in (KafkaError._ALL_BROKERS_DOWN, KafkaError.UNKNOWN_TOPIC_OR_PART):
                log.failed(f"{name}, reading", message.error())
    consumer.close()


class Java:
    """A process of LettersWithJava, and the thread that reads its output."""

    def __init__(self, command, log):
        self.log = log
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.thread = threading.Thread(target=self.listen)
        self.thread.start()

    def listen(self):
        for line in self.process.stdout:
            kind, rest = line.rstrip("\n").split(" ", 1)
            if kind == "w":
                partition, number, offset = map(int, rest.split())
                self.log.wrote("java", partition, number, offset)
            elif kind == "r":
                partition, offset, value = rest.split(" ", 2)
                self.log.read("java", int(partition), int(offset), value)
            else:
                self.log.failed("java", rest)

    def stop(self):
        self.process.stdin.write("\n")
        self.process.stdin.close()
        self.thread.join()
        if code := self.process.wait():
            self.log.failed("java", f"exit {code}")


def read_all(bootstrap, topic, partitions, **settings):
    """All records by partition, read by a new client."""
    from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "afterwards", "enable.auto.commit": False,
                         "enable.partition.eof": True} | settings)
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(partitions)])
    log, unread = {partition: [] for partition in range(partitions)}, set(range(partitions))
    heard_at = time.monotonic()
    while unread:
        assert time.monotonic() < heard_at + SILENCE_SECONDS_MAX, f"{topic}: partitions {unread} do not come to their end"
        for message in consumer.consume(5000, 0.1):
            heard_at = time.monotonic()
            if message.error() is None:
                value = message.value()
                log[message.partition()].append((message.offset(), value and value.decode("latin-1")))
            else:
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                unread.discard(message.partition())
    consumer.close()
    return log
