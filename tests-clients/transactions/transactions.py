"""Tests the promises of transactions with four clients. Another client reads the records of each.

Run by `../run.py`, or alone with BOOTSTRAP and HOME_DIR set. `orders.py` has the orders for the clients.
"""

import argparse
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import zip_longest
from pathlib import Path
from threading import Timer

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "python"))

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from checks import BOOTSTRAP, expect_error, run, unique
from topic_creation import ensure_topics
from orders import PARTITIONS

# The records that a worker reads in a transaction. Since a client may read one partition after the other, the last read
# partition may be left in the middle.
TAKEN_MAX = 25
INPUT_RECORDS = 90
SHORT_TIMEOUTS_MS = (4_000, 16_000, 64_000)
# After this time a client is killed, and its checks fail.
ORDER_SECONDS_MAX = 180
# The error of each client for a fenced producer. librdkafka and kafka-python speak the older protocol, in which a transaction
# that has timed out is fenced.
FENCED = {"java": "ProducerFencedException", "confluent-kafka": "_FENCED", "franz-go": "PRODUCER_FENCED",
          "kafka-python": "ProducerFencedError"}
TOO_SLOW = FENCED | {"java": "InvalidTxnStateException", "franz-go": "INVALID_TXN_STATE"}


class Client:
    """A client program that takes orders."""

    def __init__(self, name, command):
        self.name = name
        log = open(Path(os.environ["HOME_DIR"]) / f"{name}.log", "a")
        self.process = subprocess.Popen([str(part) for part in command], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        stderr=log, text=True)

    def __getattr__(self, order):
        return lambda *words: self.tell(order, *words)

    def tell(self, *words):
        patience = Timer(ORDER_SECONDS_MAX, self.process.kill)
        patience.start()
        self.process.stdin.write("\t".join(map(str, words)) + "\n")
        self.process.stdin.flush()
        outcome, *found = self.process.stdout.readline().rstrip("\n").split("\t")
        patience.cancel()
        if outcome != "ok":
            raise RuntimeError(f"{self.name}, {words[0]}: {' '.join(found) or 'the program has ended'}")
        return found

    def reads(self, level, topic, wanted):
        """Reads the topic, which must have exactly the records `wanted`, in order in each partition. They are (partition, value)."""
        records = [record.split(":", 2) for record in self.read(level, topic, len(wanted))]
        for partition in range(PARTITIONS):
            found = [value for p, _, value in records if int(p) == partition]
            expected = [value for p, value in wanted if p == partition]
            differs = next((at for at, pair in enumerate(zip_longest(found, expected)) if pair[0] != pair[1]), None)
            assert differs is None, (f"{self.name} reads {level}: record {differs} of {topic}-{partition} is "
                                     f"{found[differs:][:1]}, not {expected[differs:][:1]}")


class Scenarios:
    """One client writes, the other one reads."""

    def __init__(self, writer, reader):
        self.writer, self.reader = writer, reader
        self.admin = AdminClient({"bootstrap.servers": BOOTSTRAP})

    def all(self):
        return {
            "two of three transactions are committed": self.two_of_three,
            "a producer is fenced by its successor": self.fenced,
            "a transaction that is too slow is aborted": self.too_slow,
            "a transaction may be empty, or hold only offsets": self.empty,
            "a producer goes on after an abort": self.goes_on,
        }

    def name(self, what):
        """A new name for a topic, group or transactional id."""
        return unique(f"{what}-{self.writer.name}")

    def topic(self, name):
        topic = self.name(name)
        ensure_topics(self.admin, [NewTopic(topic, PARTITIONS, 1)], 90)
        return topic

    def input(self, name, count):
        topic, producer = self.topic(name), Producer({"bootstrap.servers": BOOTSTRAP})
        for i in range(count):
            producer.produce(topic, f"record {i}", partition=i % PARTITIONS)
        assert producer.flush(90) == 0, "the input is not written within 90 s"
        return topic

    def take(self, worker, next_offsets):
        """Reads further records, and moves `next_offsets` behind them."""
        taken = [record.split(":", 2) for record in self.writer.take(worker, TAKEN_MAX)]
        assert len(taken) == TAKEN_MAX, f"{len(taken)} records"
        for partition, offset, _ in taken:
            assert int(offset) == next_offsets[int(partition)], f"{partition}:{offset} after {next_offsets}"
            next_offsets[int(partition)] += 1
        return [(int(partition), value) for partition, _, value in taken]

    def same_offsets(self, group, topic, wanted):
        """Checks the group's offsets. A partition without a read record may have the offset 0 or none."""
        committed = dict(map(int, offset.split(":")) for offset in self.reader.committed(group, topic))
        found = [committed.get(partition, 0) for partition in range(PARTITIONS)]
        assert found == wanted, f"{self.reader.name} is told that {group} has committed {found}, not {wanted}"

    def two_of_three(self):
        source, group = self.input("input", INPUT_RECORDS), self.name("group")
        same, moved = self.topic("same"), self.topic("moved")
        self.writer.worker("worker", self.name("two-of-three"), group, source)
        offsets, committed_offsets, everything, committed = [0] * PARTITIONS, None, [], None
        for end in ("commit", "commit", "abort"):
            taken = self.take("worker", offsets)
            self.writer.begin("worker")
            for partition, value in taken:
                self.writer.send("worker", same, partition, value)
                self.writer.send("worker", moved, (partition + 1) % PARTITIONS, value)
            self.writer.offsets("worker")
            self.writer.flush("worker")
            self.writer.tell(end, "worker")
            everything += taken
            if end == "commit":
                committed_offsets, committed = list(offsets), list(everything)
        self.writer.close("worker")
        for topic, by in ((same, 0), (moved, 1)):
            self.reader.reads("committed", topic, [((p + by) % PARTITIONS, value) for p, value in committed])
            self.reader.reads("uncommitted", topic, [((p + by) % PARTITIONS, value) for p, value in everything])
        self.same_offsets(group, source, committed_offsets)

    def fenced(self):
        topic, transactional_id = self.topic("fenced"), self.name("fenced")
        for name in ("first", "second"):
            self.writer.producer(name, transactional_id, 0)
            self.writer.begin(name)
            self.writer.send(name, topic, 0, f"of the {name}")
            self.writer.flush(name)
        self.writer.commit("second")
        expect_error(lambda: self.writer.commit("first"), FENCED[self.writer.name])
        self.reader.reads("committed", topic, [(0, "of the second")])
        self.reader.reads("uncommitted", topic, [(0, "of the first"), (0, "of the second")])

    def begin_short_transaction(self):
        """Returns its topic and its id. If it times out before it has its record, one with a longer timeout follows."""
        for timeout_ms in SHORT_TIMEOUTS_MS:
            topic = self.topic(f"slow-{timeout_ms}")
            transactional_id = self.name(f"slow-{timeout_ms}")
            self.writer.producer("slow", transactional_id, timeout_ms)

            expires_at = time.monotonic() + timeout_ms / 1000
            try:
                self.writer.begin("slow")
                self.writer.send("slow", topic, 0, "too slow")
                self.writer.flush("slow")
            except RuntimeError:
                if time.monotonic() < expires_at:
                    raise
            if time.monotonic() < expires_at:
                return topic, transactional_id
        raise AssertionError("no transaction has got its record before its timeout")

    def too_slow(self):
        topic, transactional_id = self.begin_short_transaction()
        self.writer.producer("quick", self.name("quick"), 0)
        self.writer.begin("quick")
        self.writer.send("quick", topic, 0, "quick")
        self.writer.commit("quick")
        # The record is committed behind an open transaction. Readers get it once the broker has ended that transaction.
        self.reader.reads("committed", topic, [(0, "quick")])
        expect_error(lambda: self.writer.commit("slow"), TOO_SLOW[self.writer.name])
        self.writer.producer("again", transactional_id, 0)
        self.writer.begin("again")
        self.writer.send("again", topic, 0, "again")
        self.writer.commit("again")
        self.reader.reads("committed", topic, [(0, "quick"), (0, "again")])
        self.reader.reads("uncommitted", topic, [(0, "too slow"), (0, "quick"), (0, "again")])

    def empty(self):
        source, group, topic = self.input("only-read", TAKEN_MAX), self.name("only-reads"), self.topic("after-empty")
        self.writer.worker("worker", self.name("empty"), group, source)
        self.writer.begin("worker")
        self.writer.commit("worker")
        offsets = [0] * PARTITIONS
        self.take("worker", offsets)
        self.writer.begin("worker")
        self.writer.offsets("worker")
        self.writer.commit("worker")
        self.same_offsets(group, source, offsets)
        self.writer.begin("worker")
        self.writer.send("worker", topic, 1, "not empty")
        self.writer.commit("worker")
        self.writer.close("worker")
        self.reader.reads("committed", topic, [(1, "not empty")])

    def goes_on(self):
        topic = self.topic("goes-on")
        self.writer.producer("producer", self.name("goes-on"), 0)
        ends = ("commit", "abort", "abort", "commit", "abort", "commit")
        records = [(partition, f"{number} {end}") for number, end in enumerate(ends) for partition in range(PARTITIONS)]
        for number, end in enumerate(ends):
            self.writer.begin("producer")
            for partition, value in records[number * PARTITIONS:][:PARTITIONS]:
                self.writer.send("producer", topic, partition, value)
            self.writer.flush("producer")
            self.writer.tell(end, "producer")
        self.writer.close("producer")
        self.reader.reads("committed", topic, [(p, value) for p, value in records if value.endswith("commit")])
        self.reader.reads("uncommitted", topic, records)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--java", required=True, help="class path of TransactionsWithJava")
    parser.add_argument("--go", required=True, help="the program of ../go/transactions")
    given = parser.parse_args()
    commands = {
        "java": ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1",
                 f"-Dlog4j2.configurationFile={HERE.parent / 'java/log4j2.properties'}",
                 "-cp", given.java, "TransactionsWithJava"],
        "confluent-kafka": [sys.executable, HERE / "with_confluent.py"],
        "franz-go": [given.go],
        "kafka-python": [sys.executable, HERE / "with_kafka_python.py"],
    }
    names, checks = list(commands), []
    # The pairs run at the same time, each with one scenario after the other. The report waits for them in order.
    pairs = [ThreadPoolExecutor(1) for _ in names]
    for at, (name, pair) in enumerate(zip(names, pairs)):
        other = names[at - 1]
        scenarios = Scenarios(Client(name, commands[name]), Client(other, commands[other]))
        for what, scenario in scenarios.all().items():
            checks.append((f"{name}, read by {other}, {what}", pair.submit(scenario).result))
    run(checks)


if __name__ == "__main__":
    main()
