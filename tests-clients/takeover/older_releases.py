"""One node goes from Kafka 3.9 or 4.0 to Ottla and back, with configs and records that only those releases have."""

import re

from kafka_nodes import expect, expect_equal, run, wait_until  # isort: skip

from confluent_kafka import Consumer, KafkaException
from confluent_kafka.admin import (
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ConfigSource,
)

SECONDS_MAX = 60
KEYS_OF_3_9 = {
    "inter.broker.protocol.version": "3.9",
    "log.message.downconversion.enable": "false",
    "log.segment.bytes": 500_000,
    "auto.include.jmx.reporter": "false",
    # Kafka is to load a snapshot that Ottla has written.
    "metadata.log.max.record.bytes.between.snapshots": 200,
}
TOPIC_CONFIGS_OF_3_9 = {"message.downconversion.enable": "false", "message.format.version": "3.0-IV1", "segment.bytes": "20000"}


def set_config(cluster, kind, name, key, value):
    """Returns the error message, or None."""
    admin = cluster.admin()
    resource = ConfigResource(kind, name, incremental_configs=[ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)])
    try:
        admin.incremental_alter_configs([resource])[resource].result(SECONDS_MAX)
    except KafkaException as error:
        return error.args[0].str()
    return None


def configs_from(cluster, kind, name, source):
    admin, resource = cluster.admin(), ConfigResource(kind, name)
    entries = admin.describe_configs([resource])[resource].result(SECONDS_MAX).values()
    return {entry.name: entry.value for entry in entries if entry.source == source.value}


def snapshots(node):
    return {path.name for path in node.data.glob("*/__cluster_metadata-0/*.checkpoint")}


def give_back(node):
    node.stop_cleanly()
    node.give_back()
    node.start_kafka().wait_until_ready()


def expect_no_errors(node):
    expect_equal([line for line in node.log().splitlines() if " ERROR " in line], [], "the errors in Kafka's log")


def kafka_3_9_gets_its_configs_back(cluster):
    cluster.configure("3.9", voters=[1], keys=KEYS_OF_3_9)
    cluster.format("--add-scram", "SCRAM-SHA-256=[name=billing,password=secret]")
    cluster.start_kafka()
    node = cluster[1]
    cluster.create_topic("old", [[1]], TOPIC_CONFIGS_OF_3_9)
    written = cluster.produce("old", 5)

    node.stop_cleanly()
    snapshots_of_kafka = snapshots(node)
    node.start_ottla().wait_until_ready()
    for _ in range(3):
        written += cluster.produce("old", 1, size=15_000)
    wait_until(lambda: len(list(node.data.glob("*/old-0*/*.log"))) >= 3, "the log has rolled at the topic's small segment.bytes")
    expect_equal(set_config(cluster, "topic", "old", "retention.ms", "86400000"), None, "the error of a change of another key")
    for kind, key, value in (("group", "consumer.session.timeout.ms", "50000"), ("topic", "max.decompressed.message.bytes", "50000"),
                             ("topic", "durability", "relaxed")):
        error = set_config(cluster, kind, "old", key, value)
        expect("ottla takeover finish" in str(error), f"{key}, which Kafka 3.9 lacks, has got {error}")

    give_back(node)
    expect(min(snapshots(node)) not in snapshots_of_kafka, "Kafka has not got a snapshot of Ottla's")
    expect_equal(cluster.consume("old"), written, "the records")
    expected = TOPIC_CONFIGS_OF_3_9 | {"retention.ms": "86400000"}
    expect_equal(configs_from(cluster, "topic", "old", ConfigSource.DYNAMIC_TOPIC_CONFIG), expected, "the topic's configs")
    expect_equal(set_config(cluster, "topic", "old", "retention.ms", "-1"), None, "the error of a change by Kafka")
    replayed = set(re.findall(r"Replayed ConfigRecord for ConfigResource\(type=(\w+)", node.log()))
    expect_equal(replayed, {"TOPIC"}, "the kinds of config in the metadata")
    expect_no_errors(node)


def a_group_of_kafka_4_0_follows_its_regex_on_both_sides(cluster):
    cluster.start_kafka("4.0", voters=[1], keys={"group.consumer.min.heartbeat.interval.ms": 500, "group.consumer.heartbeat.interval.ms": 500})
    node, received, written = cluster[1], [], []
    own = {"group.id": "readers", "group.protocol": "consumer", "auto.offset.reset": "earliest"}
    consumer = Consumer(cluster.client_config() | own)
    cluster.defer(consumer.close, before_kill=True)

    def has_all():
        message = consumer.poll(0.2)
        if message is not None and not message.error():
            received.append(message.value())
        return len(received) >= len(written)

    def reads_a_new_topic(topic):
        cluster.create_topic(topic, [[1]])
        written.extend(cluster.produce(topic, 3))
        wait_until(has_all, f"the group has read {topic}", 2 * SECONDS_MAX)
        expect_equal(received, written, "the records that the group has read")

    cluster.create_topic("events-none", [[1]])
    consumer.subscribe(["^events-.*"])
    reads_a_new_topic("events-of-kafka")
    node.stop_cleanly()
    node.start_ottla().wait_until_ready()
    reads_a_new_topic("events-of-ottla")
    expect("unknown type" not in node.log(), "Ottla has skipped records of Kafka 4.0")
    give_back(node)
    reads_a_new_topic("events-of-kafka-again")
    expect_no_errors(node)


if __name__ == "__main__":
    run(kafka_3_9_gets_its_configs_back, a_group_of_kafka_4_0_follows_its_regex_on_both_sides)
