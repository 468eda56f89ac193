"""MirrorMaker 2 copies a cluster of Apache Kafka to a separate one of Ottla, with `mirror-maker.properties`."""

import os
import re
import subprocess
from contextlib import closing
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import ConfigResource
from kafka_nodes import CACHE, expect, expect_equal, run, wait_until

# isort: split
from harness.broker import Kafka
from harness.cache import HERE
from nodes import TIMEOUT_SECONDS

TOPIC, PARTITIONS = "letters", range(2)
RETENTION_MS = "86400000"
COPY_SECONDS_MAX = 300
# Otherwise the JVM warns of the library with which MirrorMaker looks for plugins.
ALLOW_UNSAFE = "--sun-misc-unsafe-memory-access=allow"
# A MirrorCheckpointTask that stops, as it does for each new group, closes its admin clients while its scheduler may still use them.
STOPPED_TASK = re.compile(r"\.MirrorCheckpointTask\)\n.*Cannot accept new calls when AdminClient is closing")


def start_mirror_maker(kafka, ottla):
    text = Path(__file__).with_name("mirror-maker.properties").read_text()
    file = kafka.home / "mirror-maker.properties"
    file.write_text(text.replace("kafka-1:9092", kafka.bootstrap()).replace("ottla-1:9092", ottla.bootstrap()))
    command = [kafka.java[0], *Kafka.QUICK_JVM, ALLOW_UNSAFE, f"-Dlog4j2.configurationFile={HERE / 'java/log4j2.properties'}",
               "-cp", f"{CACHE.with_jars('mirror')}/*", "org.apache.kafka.connect.mirror.MirrorMaker", file]
    # The JVM would print a notice of this variable, whose options the command has already.
    variables = {name: value for name, value in os.environ.items() if name != "JAVA_TOOL_OPTIONS"}
    with open(kafka.home / "mirror-maker.log", "wb") as log:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=variables)
    kafka.defer(lambda: (process.kill(), process.wait()), before_kill=True)
    return process


def errors_of_mirror_maker(kafka):
    """Returns the entries of its log with their stack traces, except those that it causes itself with any target."""
    entries = re.split(r"^(?=\d\d:\d\d:\d\d,)", (kafka.home / "mirror-maker.log").read_text(), flags=re.MULTILINE)
    return "".join(entry for entry in entries if not STOPPED_TASK.search(entry))


def write_aborted(cluster):
    producer = Producer(cluster.client_config() | {"transactional.id": "aborter"})
    producer.init_transactions(TIMEOUT_SECONDS)
    producer.begin_transaction()
    for partition in PARTITIONS:
        producer.produce(TOPIC, b"aborted", partition=partition)
    producer.flush(TIMEOUT_SECONDS)
    producer.abort_transaction(TIMEOUT_SECONDS)


def consumer_of(cluster, group):
    return closing(Consumer(cluster.client_config() | {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}))


def read_as(cluster, group, count):
    """Reads this many records as a member of the group, commits their offsets, and returns their values by partition."""
    values = [[] for _ in PARTITIONS]

    def has_all():
        for message in consumer.consume(count - sum(map(len, values)), 0.5):
            expect(not message.error(), f"{group} has got {message.error()}")
            values[message.partition()].append(message.value())
        return sum(map(len, values)) == count

    with consumer_of(cluster, group) as consumer:
        consumer.subscribe([TOPIC])
        wait_until(has_all, f"{group} has read {count} records")
        consumer.commit(asynchronous=False)
    return values


def committed(cluster, group):
    with consumer_of(cluster, group) as consumer:
        return [place.offset for place in consumer.committed([TopicPartition(TOPIC, index) for index in PARTITIONS], TIMEOUT_SECONDS)]


def topics_keep_their_names_and_groups_go_on_where_they_stopped(kafka):
    def write(cluster, count):
        return [cluster.produce(TOPIC, count, partition) for partition in PARTITIONS]

    def wait_for(condition, what):
        def holds():
            expect(mirror_maker.poll() is None, f"MirrorMaker has exited with {mirror_maker.returncode}")
            return condition()

        wait_until(holds, what, COPY_SECONDS_MAX)

    kafka.start_kafka("3.9", voters=[1])
    ottla = kafka.another("ottla")
    ottla.start_all({"group.initial.rebalance.delay.ms": 0})
    kafka.create_topic(TOPIC, [[1] for _ in PARTITIONS], {"retention.ms": RETENTION_MS})
    # The aborted record and its marker are not copied, so the offsets of the two clusters differ.
    write_aborted(kafka)
    old = write(kafka, 100)
    expect_equal(read_as(kafka, "behind", 200), old, "what a group reads from Kafka")
    topics_of_kafka = set(kafka.admin().list_topics(timeout=TIMEOUT_SECONDS).topics)

    mirror_maker = start_mirror_maker(kafka, ottla)
    wait_for(lambda: len(ottla.partitions(TOPIC)) == len(PARTITIONS), "Ottla has the topic")
    written = [before + after for before, after in zip(old, write(kafka, 100))]
    expect_equal(read_as(kafka, "current", 400), written, "what a group reads from Kafka")
    wait_for(lambda: [ottla.consume(TOPIC, partition) for partition in PARTITIONS] == written, "Ottla has each committed record once")
    wait_for(lambda: committed(ottla, "current") == [200, 200], "the group that has read everything is at the end in Ottla")
    wait_for(lambda: min(committed(ottla, "behind")) >= 0, "the group that is behind has offsets in Ottla")
    mirror_maker.terminate()
    mirror_maker.wait(TIMEOUT_SECONDS)

    admin, resource = ottla.admin(), ConfigResource("topic", TOPIC)
    expect_equal(admin.describe_configs([resource])[resource].result(TIMEOUT_SECONDS)["retention.ms"].value, RETENTION_MS, "retention.ms")
    expect_equal(set(kafka.admin().list_topics(timeout=TIMEOUT_SECONDS).topics), topics_of_kafka, "the topics of Kafka")
    # A group that is behind may read records again, but it must skip none.
    behind = committed(ottla, "behind")
    expect(max(behind) <= 100, f"the group that had read 100 records of each partition goes on at {behind}")
    print(f"# the group that had read 100 records of each partition goes on at {behind}")
    new = write(ottla, 10)
    expect_equal(read_as(ottla, "current", 20), new, "what the group reads after its move to Ottla")
    expect_equal(errors_of_mirror_maker(kafka)[:1000], "", "the errors of MirrorMaker")


if __name__ == "__main__":
    run(topics_keep_their_names_and_groups_go_on_where_they_stopped)
