"""Follows docs/link-migration.md from a real cluster of Apache Kafka, while clients write and read.

| Topic | Has |
|---|---|
| `letters` | the records of `running_clients.py`, and committed and aborted transactions |
| `latest` | values and tombstones of those transactions. Kafka compacts it before and during the copy |
| `orders` | the records of the application that moves first. Its oldest ones are deleted |
"""

import re
import sys
import time
from collections.abc import Callable
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).resolve().parents[1] / folder) for folder in (".", "operations", "takeover")]

from confluent_kafka import TopicPartition
from confluent_kafka.admin import ConfigResource
from firewall import Firewall
from forwarder import Forwarder
from guide import Guide, Step, directory_of
from kafka_nodes import KafkaCluster, expect, expect_equal, run, wait_until
from nodes import TIMEOUT_SECONDS
from records import (
    PARTITIONS,
    commit_offsets,
    committed_offsets,
    consumer_of,
    end_offsets,
    latest_values,
    read_log,
)
from running_clients import RunningClients
from source_kafka import SourceKafka
from transactional_writer import TransactionalWriter, Write

ASSIGNMENT = [[1, 2], [2, 1], [2, 1]]
COMPACTED = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01", "segment.ms": "2000"}
NAME_HOST = 100
ORDERS, ORDERS_DELETED, ORDERS_BILLED = 10, 3, 6
# A key is written by this many transactions, and then never again, so that no later value hides a loss.
WRITES_OF_A_KEY, TOMBSTONE_EVERY = 7, 5


def writes_of(number: int) -> list[Write]:
    key = number // WRITES_OF_A_KEY
    letters = [("letters", partition, None, f"transaction:{number}") for partition in range(PARTITIONS)]
    return [*letters, ("latest", key % PARTITIONS, str(key), None if number % TOMBSTONE_EVERY == 0 else str(number))]


def reject(step: Step, firewall: Firewall) -> None:
    [seconds] = re.findall(r"Wait (\d+) s", step.text)
    time.sleep(int(seconds))
    firewall.close()


class Migration:
    def __init__(self, kafka: KafkaCluster, release: str, has_zookeeper: bool, has_consumers: bool = True) -> None:
        self.kafka, self.source = kafka, SourceKafka(kafka, release, has_zookeeper)
        self.ottla = kafka.another("ottla")
        self.ottla_firewall = Firewall(self.ottla, "PLAINTEXT")
        self.guide = Guide("link-migration.md", kafka, {"kafka-1:9092": kafka[1].address, "ottla-1:9092": self.ottla[1].address})
        self.name = Forwarder(kafka, f"{kafka.host(NAME_HOST)}:21092", self.source.firewall.address)

        for topic, configs in (("letters", {"retention.ms": "86400000"}), ("latest", COMPACTED), ("orders", {})):
            kafka.create_topic(topic, ASSIGNMENT, configs)
        self.orders = [kafka.produce("orders", ORDERS, partition) for partition in range(PARTITIONS)]
        admin = kafka.admin()
        for deleted in admin.delete_records([TopicPartition("orders", index, ORDERS_DELETED) for index in range(PARTITIONS)]).values():
            deleted.result(TIMEOUT_SECONDS)
        commit_offsets(kafka, "billing", "orders", [ORDERS_DELETED] * PARTITIONS)
        commit_offsets(kafka, "dormant", "letters", [0] * PARTITIONS)

        self.clients = RunningClients(kafka, self.name.address, has_consumer_protocol=not has_zookeeper, has_consumers=has_consumers)
        self.transactions = TransactionalWriter(kafka, self.name.address, writes_of)
        self.transactions.start()

    def wait_for_progress(self) -> None:
        committed = len(self.transactions.committed)
        self.clients.wait_for_progress()
        wait_until(lambda: self.transactions.expect_no_error() or len(self.transactions.committed) > committed, "a transaction is committed")

    def wait_for_compaction(self) -> None:
        """Waits until Kafka has removed a record that is written from now on."""
        def has_removed() -> bool:
            last = self.transactions.committed[-1]
            kept = {record.value for records in read_log(self.kafka, "latest") for record in records}
            return any(str(number) not in kept for number in self.transactions.committed if first < number < last and number % TOMBSTONE_EVERY)

        first = self.transactions.begun
        wait_until(has_removed, "Kafka has compacted the topic latest")

    def copy(self) -> None:
        def start_ottla(step: Step) -> None:
            self.guide.configure_brokers(step, self.ottla)
            self.ottla.start_all({"group.initial.rebalance.delay.ms": 0})

        self.wait_for_progress()
        self.wait_for_compaction()
        self.guide.follow("Prepare", {"Set this key": start_ottla, "write the file": lambda step: self.guide.write_file(step, self.ottla)})
        self.guide.follow("Copy")

    def elect_leaders_at_the_source(self) -> None:
        for change in (self.source.kill_second_broker, self.source.restart_second_broker):
            change("letters")
            self.wait_for_progress()
            self.wait_until_mirrored()
        self.wait_for_compaction()
        self.guide.run("ottla link verify old --deep -b ottla-1:9092")

    def wait_until_mirrored(self) -> None:
        ends = end_offsets(self.kafka, "letters")
        wait_until(lambda: all(mirrored >= end for mirrored, end in zip(end_offsets(self.ottla, "letters"), ends)), f"the mirror has {ends}")

    def move_one_application(self) -> None:
        def stop(_: Step) -> None:
            """The application's last commit comes just before the promotion."""
            commit_offsets(self.kafka, "billing", "orders", [ORDERS_BILLED] * PARTITIONS)

        def start(_: Step) -> None:
            def has_read_all() -> bool:
                for message in consumer.consume(100, 0.2):
                    expect(not message.error(), f"the group billing has got {message.error()}")
                    read[message.partition()].append((message.offset(), message.value()))
                return sum(map(len, read)) >= sum(map(len, unread))

            written = [old + self.ottla.produce("orders", 1, partition) for partition, old in enumerate(self.orders)]
            unread, read = [list(enumerate(values))[ORDERS_BILLED:] for values in written], [[] for _ in written]
            with consumer_of(self.ottla, "billing") as consumer:
                consumer.subscribe(["orders"])
                wait_until(has_read_all, "the group billing has read the rest")
            expect_equal(read, unread, "what the group billing reads from Ottla")

        self.guide.follow("Move one application", {"Stop the producers": stop, "Start the application": start})
        expect_equal([records[0].offset for records in read_log(self.ottla, "orders")], [ORDERS_DELETED] * PARTITIONS, "the starts of orders")
        self.wait_for_progress()
        self.wait_until_mirrored()

    def steps_before_the_promotion(self) -> dict[str, Callable[[Step], object]]:
        return {
            "Stop the transactional producers": lambda _: self.transactions.stop(),
            "Point the bootstrap name at Ottla": lambda _: setattr(self.name, "target", self.ottla_firewall.address),
            "a firewall that drops": lambda _: self.source.firewall.drop(),
            "make the firewall reject": lambda step: reject(step, self.source.firewall),
        }

    def go_back_to_kafka(self) -> None:
        def open_kafka(_: Step) -> None:
            self.source.firewall.open()
            self.name.target = self.source.firewall.address

        def open_ottla(_: Step) -> None:
            self.wait_for_progress()
            self.ottla_firewall.open()

        self.guide.follow("Move all clients", self.steps_before_the_promotion(), last_step=4)
        wait_until(lambda: "producers wait" in self.guide.run("ottla link status old -b ottla-1:9092"), "a producer waits at Ottla")

        self.guide.follow("Go back to Kafka", {
            "Stop the consumers": lambda _: expect_equal(self.clients.consumers, [], "the running consumers"),
            "Open Kafka's firewall": open_kafka,
            "a firewall that drops": lambda _: self.ottla_firewall.drop(),
            "make the firewall reject": lambda step: reject(step, self.ottla_firewall),
            "Start the transactional producers": lambda _: self.transactions.start(),
            "open Ottla's firewall": open_ottla,
        })
        self.wait_until_mirrored()

    def move_all_clients(self) -> None:
        dormant = end_offsets(self.kafka, "letters")
        commit_offsets(self.kafka, "dormant", "letters", dormant)
        self.guide.follow("Move all clients", self.steps_before_the_promotion() | {
            "Start the transactional producers": lambda _: self.transactions.start(),
        })
        self.wait_for_progress()
        expect_equal(committed_offsets(self.ottla, "dormant", "letters"), dormant, "the offsets of the group without members")

    def compare_with_kafka(self) -> None:
        """Aborted records count too. Ottla's own records begin where Kafka's log ends."""
        ends = end_offsets(self.kafka, "letters")
        for is_committed in (True, False):
            copied = [[record for record in records if record.offset < end]
                      for records, end in zip(read_log(self.ottla, "letters", is_committed), ends)]
            expect_equal(copied, read_log(self.kafka, "letters", is_committed), "the records of letters below Kafka's end")

        admin = self.ottla.admin()
        for topic, expected in (("letters", {"retention.ms": "86400000"}), ("latest", COMPACTED)):
            [described] = admin.describe_configs([ConfigResource("topic", topic)]).values()
            expect_equal({key: described.result(TIMEOUT_SECONDS)[key].value for key in expected}, expected, f"the configs of {topic}")

    def finish(self) -> None:
        def shut_down(_: Step) -> None:
            self.kafka.kill(*self.kafka.brokers)
            (directory_of(self.ottla) / "old.properties").unlink()

        self.guide.follow("Finish", {"Shut Kafka down": shut_down})
        self.wait_for_progress()
        self.transactions.stop()
        self.clients.stop_writing()

    def judge(self) -> None:
        log, committed = read_log(self.ottla, "letters"), self.transactions.committed
        self.clients.judge(log)
        for partition, records in enumerate(log):
            found = [int(record.value.partition(":")[2]) for record in records if record.value.startswith("transaction:")]
            expect_equal(found, committed, f"the committed transactions in partition {partition}")

        written = {key: value for number in committed for topic, _, key, value in writes_of(number) if topic == "latest"}
        expect_equal(latest_values(read_log(self.ottla, "latest")), {key: value for key, value in written.items() if value}, "the latest values")


def migrate(kafka: KafkaCluster, release: str, has_zookeeper: bool) -> None:
    migration = Migration(kafka, release, has_zookeeper)
    migration.copy()
    migration.elect_leaders_at_the_source()
    migration.move_one_application()
    migration.move_all_clients()
    migration.compare_with_kafka()
    migration.finish()
    migration.judge()


def running_clients_move_from_kafka_4_4(kafka: KafkaCluster) -> None:
    migrate(kafka, "4.4", has_zookeeper=False)


def running_clients_move_from_kafka_2_8_with_zookeeper(kafka: KafkaCluster) -> None:
    migrate(kafka, "2.8", has_zookeeper=True)


def running_producers_go_back_to_kafka_4_4_and_move_later(kafka: KafkaCluster) -> None:
    migration = Migration(kafka, "4.4", has_zookeeper=False, has_consumers=False)
    migration.copy()
    migration.elect_leaders_at_the_source()
    migration.go_back_to_kafka()
    migration.move_all_clients()
    migration.compare_with_kafka()
    migration.finish()
    migration.judge()


if __name__ == "__main__":
    run(running_clients_move_from_kafka_4_4, running_clients_move_from_kafka_2_8_with_zookeeper,
        running_producers_go_back_to_kafka_4_4_and_move_later)
