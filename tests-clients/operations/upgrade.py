"""Clusters of an earlier release are upgraded while clients write, read as a group and run transactions. Every record is checked.

The variable OTTLA_OLD is the path of the earlier release's binary.
"""

import os
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from nodes import TIMEOUT_SECONDS, expect, expect_equal, run, wait_until

OLD = os.environ.get("OTTLA_OLD") or sys.exit("set OTTLA_OLD to the path of the earlier release's binary")
PARTITIONS = range(3)
ASSIGNMENT = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]
# Clients retry for this long, so that none gives up while nodes are down.
CLIENT_TIMEOUT_MS = 1_800_000
KEYS = {"group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 6, "transaction.state.log.num.partitions": 6,
        "transaction.max.timeout.ms": CLIENT_TIMEOUT_MS}
# The offset that a transaction commits for the group `copiers`.
COPIED = 1


class Clients:
    """A producer writes `events`, which a group reads. Another writes `transfers` in transactions, and aborts every third.

    One more transaction, with a record for `copies` and an offset, stays open during the whole upgrade. The others commit no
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
        consumer = Consumer(self.config | {"group.id": "readers", "auto.offset.reset": "earliest", "auto.commit.interval.ms": 200})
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
        producer.produce("copies", b"begun before the upgrade", partition=0)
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
        self.expect_committed("copies", 0, [b"begun before the upgrade"])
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


def start_old_cluster(cluster):
    for node_id in cluster.voters:
        cluster[node_id].binary = OLD
    cluster.start_all(KEYS)
    for topic in ("events", "transfers", "copies"):
        cluster.create_topic(topic, ASSIGNMENT)
    clients = Clients(cluster)
    clients.wait_for_progress()
    return clients


def restart(cluster, clients, node, binary, by=signal.SIGTERM):
    node.stop(by)
    clients.wait_for_progress()
    node.binary = binary
    node.start()
    cluster.wait_until_healthy()
    clients.wait_for_progress()


def check_mixed_cluster(cluster, name):
    """A topic can be created and used, and the commands of the earlier release work too."""
    cluster.create_topic(name, ASSIGNMENT)
    for partition in PARTITIONS:
        written = cluster.produce(name, 10, partition)
        expect_equal(cluster.consume(name, partition), written, f"the records of {name}-{partition}")
    new, cluster.binary = cluster.binary, OLD
    cluster.wait_until_healthy()
    cluster.binary = new


def make_active(cluster, clients, binary):
    """Restarts the active controller until one of this release is elected."""
    for _ in range(20):
        active = cluster[cluster.active_controller()]
        if active.binary == binary:
            return active
        restart(cluster, clients, active, active.binary)
    return expect(False, f"no node of {binary} was elected")


def node_by_node_under_an_old_controller(cluster):
    clients = start_old_cluster(cluster)
    for step in range(2):
        active = make_active(cluster, clients, OLD)
        restart(cluster, clients, next(node for node in cluster.running() if node.binary == OLD and node != active), cluster.binary)
        make_active(cluster, clients, OLD)
        check_mixed_cluster(cluster, f"mixed-{step}")
    restart(cluster, clients, next(node for node in cluster.running() if node.binary != OLD), cluster.binary, signal.SIGKILL)
    restart(cluster, clients, next(node for node in cluster.running() if node.binary == OLD), cluster.binary)
    clients.finish_and_check()


def node_by_node_under_a_new_controller(cluster):
    clients = start_old_cluster(cluster)
    restart(cluster, clients, cluster[1], cluster.binary)
    for node in (cluster[2], cluster[3]):
        make_active(cluster, clients, cluster.binary)
        check_mixed_cluster(cluster, f"mixed-{node.id}")
        restart(cluster, clients, node, OLD, signal.SIGKILL)
        restart(cluster, clients, node, cluster.binary)
    clients.finish_and_check()


def upgrade_all_at_once(cluster, stop):
    clients = start_old_cluster(cluster)
    stop()
    for node_id in cluster.voters:
        cluster[node_id].binary = cluster.binary
    cluster.start_all()
    clients.finish_and_check()


def all_nodes_are_stopped_and_then_upgraded(cluster):
    upgrade_all_at_once(cluster, lambda: cluster.stop(1, 2, 3))


def all_nodes_are_stopped_in_turn_and_then_upgraded(cluster):
    upgrade_all_at_once(cluster, lambda: [cluster.stop(node_id) for node_id in (1, 2, 3)])


def all_nodes_are_killed_and_then_upgraded(cluster):
    upgrade_all_at_once(cluster, lambda: cluster.kill(1, 2, 3))


if __name__ == "__main__":
    run(node_by_node_under_an_old_controller,
        node_by_node_under_a_new_controller,
        all_nodes_are_stopped_and_then_upgraded,
        all_nodes_are_stopped_in_turn_and_then_upgraded,
        all_nodes_are_killed_and_then_upgraded,
        side_by_side=2)
