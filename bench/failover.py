#!/usr/bin/env python3
"""Measures how long clients wait when a broker of three is killed: the longest time without an acknowledgement or a record.

One broker after the other is killed, the active controller among them, while librdkafka with its default settings writes
and reads a partition on each broker. Then all three are killed at once and restarted. `--broker kafka` measures Apache
Kafka 4.4 in the same way.
"""

import argparse
import shutil
import statistics
import sys
import threading
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tests-clients"))

from harness.broker import Kafka, Ottla, new_cluster_id  # noqa: E402
from harness.cache import HERE, Cache  # noqa: E402
from harness.cluster import BROKERS, Cluster  # noqa: E402

TOPIC = "letters"
PARTITIONS = 6
PAUSE_SECONDS = 0.002
QUIET_SECONDS = 3


class Gaps:
    """The longest time that any partition was without a record, and when each partition had its last one."""

    def __init__(self):
        self.at = {}
        self.longest = 0.0

    def came(self, partition):
        now = time.monotonic()
        self.longest = max(self.longest, now - self.at.get(partition, now))
        self.at[partition] = now

    def take(self):
        longest, self.longest = self.longest, 0.0
        return longest


def write(bootstrap, topic, gaps, stop):
    from confluent_kafka import Producer
    producer = Producer({"bootstrap.servers": bootstrap, "log_level": 0})

    def answered(error, message):
        if error is not None:
            raise RuntimeError(f"a record is lost: {error}")
        gaps.came(message.partition())
    count = 0
    while not stop.is_set():
        producer.produce(topic, b"%d" % count, partition=count % PARTITIONS, on_delivery=answered)
        producer.poll(PAUSE_SECONDS)
        count += 1
    producer.flush(60)


def read(bootstrap, topic, gaps, stop):
    from confluent_kafka import Consumer, TopicPartition
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "reader", "auto.offset.reset": "earliest", "log_level": 0})
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(PARTITIONS)])
    while not stop.is_set():
        message = consumer.poll(0.1)
        if message is not None and not message.error():
            gaps.came(message.partition())
    consumer.close()


def create_topic(cluster, topic, partitions):
    from confluent_kafka.admin import AdminClient, NewTopic
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    admin.create_topics([NewTopic(topic, partitions, BROKERS)])[topic].result(60)


def delete_topic(cluster, topic):
    from confluent_kafka.admin import AdminClient
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    admin.delete_topics([topic])[topic].result(60)


def pauses(cluster, kills=BROKERS, kills_of_all=0, say=print, topic=TOPIC):
    """For each kill, the longest pause of the writer and of the reader in seconds. First come kills of one broker, then of all."""
    create_topic(cluster, topic, PARTITIONS)
    written, came, stop = Gaps(), Gaps(), threading.Event()
    clients = [threading.Thread(target=client, args=(cluster.bootstrap, topic, gaps, stop))
               for client, gaps in ((write, written), (read, came))]
    for client in clients:
        client.start()
    time.sleep(QUIET_SECONDS)
    say(f"{'':>11} {'written':>9} {'read':>9}   longest pause of a partition, ms")
    found = []
    for kill in range(kills + kills_of_all + 1):
        what = "undisturbed"
        if kill > kills:
            what = "all"
            cluster.kill()
            cluster.start()
        elif kill > 0:
            what = f"broker {cluster.next}"
            cluster.kill_and_restart()
        if kill > 0:
            time.sleep(QUIET_SECONDS)
        found.append((written.take(), came.take()))
        say(f"{what:>11} {found[-1][0] * 1000:>9.0f} {found[-1][1] * 1000:>9.0f}")
    stop.set()
    for client in clients:
        client.join()
    return found[1:]


def say_in_short(found, what):
    for of, pauses_of in zip(("written", "read"), zip(*found)):
        median, shortest, longest = (how(pauses_of) * 1000 for how in (statistics.median, min, max))
        print(f"{what}, {of}: median {median:.0f} ms, shortest {shortest:.0f} ms, longest {longest:.0f} ms", flush=True)


def cluster_of(broker, binary, cache, home, jvm=Kafka.SMALL_JVM, shared=None):
    shutil.rmtree(home, ignore_errors=True)
    cluster_id = new_cluster_id()

    def make(place, properties, port):
        if broker == "kafka":
            return Kafka(cache.with_jars("broker"), HERE / "java/log4j2.properties", place, properties, port, jvm,
                         cluster_id=cluster_id)
        return Ottla(binary, place, properties, port)
    return Cluster(make, home, shared)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--broker", choices=["kafka", "ottla"], default="ottla")
    parser.add_argument("--kills", type=int, default=BROKERS, help="how often one broker is killed")
    parser.add_argument("--kills-of-all", type=int, default=1, help="how often all three are killed at once")
    parser.add_argument("--ottla-binary", type=Path, default=ROOT / "target/release/ottla")
    given = parser.parse_args()
    cache = Cache(ROOT / "target/cache")
    cache.go_on_in_python()
    cluster = cluster_of(given.broker, given.ottla_binary, cache, ROOT / "target/bench/failover")
    try:
        cluster.start()
        found = pauses(cluster, given.kills, given.kills_of_all, lambda line: print(line, flush=True))
        say_in_short(found[:given.kills], "one killed")
        if given.kills_of_all:
            say_in_short(found[given.kills:], "all killed")
        cluster.stop()
    finally:
        cluster.kill()


if __name__ == "__main__":
    main()
