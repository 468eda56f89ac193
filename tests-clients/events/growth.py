#!/usr/bin/env python3
"""One broker with a data directory of the first release becomes three while clients write and read, and then it dies.

Kafka's own tool gives every topic three replicas, also the offsets of groups. All old and new records must still be there.
"""

import argparse
import json
import shutil
import subprocess
import sys
import time
from pathlib import Path

from clients import read_all
from events import CLIENTS, ROOT, Clients
from history import faults
from hosts import CONTROLLER_PORT, HERE, Network, enter_own_network

sys.path.append(str(HERE.parent / "python"))

import thread_failures
from harness.broker import Ottla
from harness.cache import Cache
from harness.cluster import BROKERS, REPLICATED

RELEASE = ROOT / "crates/ottla/tests/releases/9153469/killed.tar.zst"
# The group in the data directory of the first release, and its topics.
GROUP = "readers"
TOPIC, PARTITIONS = "news", 6
LOOK_SECONDS = 0.2
MOVED_SECONDS_MAX = 120


def until(what, holds):
    deadline = time.monotonic() + MOVED_SECONDS_MAX
    while not holds():
        assert time.monotonic() < deadline, f"not within {MOVED_SECONDS_MAX} s: {what}"
        time.sleep(LOOK_SECONDS)


class Growth:
    def __init__(self, network, binary, home):
        self.binary, self.brokers = binary, []
        first = f"1@{network.hosts[0].address}:{CONTROLLER_PORT}"
        for number in range(BROKERS):
            own = {"node.id": str(number + 1), "controller.quorum.voters": first, "controller.quorum.auto.join.enable": "true"}
            if number == 0:
                own |= {"log.dirs": "{data}/one,{data}/two"}
            self.brokers.append(network.broker(number, self.make, home, REPLICATED | {"min.insync.replicas": "1"} | own))
        self.brokers[0].data.mkdir(parents=True)
        subprocess.run(["tar", "--zstd", "-xf", RELEASE, "-C", self.brokers[0].data], check=True)
        self.bootstrap = ",".join(broker.bootstrap for broker in self.brokers)

    def make(self, home, properties, port):
        return Ottla(self.binary, home, properties, port)

    def voters(self):
        answer = subprocess.run([self.binary, "cluster", "info", "--output", "json", "--bootstrap-server", self.bootstrap],
                                check=True, capture_output=True, text=True).stdout
        return '"voters":[1,2,3]' in answer

    def topics(self):
        from confluent_kafka.admin import AdminClient
        return AdminClient({"bootstrap.servers": self.bootstrap}).list_topics(timeout=30).topics

    def replicate(self, tools, home):
        """Gives each partition replicas on the two other brokers, by kafka-reassign-partitions."""
        plan = home / "plan.json"
        plan.write_text(json.dumps({"version": 1, "partitions": [
            {"topic": name, "partition": partition, "replicas": [1, 2, 3]}
            for name, topic in self.topics().items() for partition in topic.partitions]}))
        command = ["java", "-Xmx256m", f"-Dlog4j2.configurationFile={HERE.parent / 'java/log4j2.properties'}", "-cp", f"{tools}/*",
                   "org.apache.kafka.tools.reassign.ReassignPartitionsCommand", "--bootstrap-server", self.bootstrap,
                   "--reassignment-json-file", str(plan), "--execute"]
        subprocess.run(command, check=True, capture_output=True)
        until("all replicas in sync", lambda: all(
            len(partition.isrs) == BROKERS for topic in self.topics().values() for partition in topic.partitions.values()))

    def old_records(self):
        """The records of each topic in the old data directory, and the committed offsets of its group."""
        from confluent_kafka import Consumer, TopicPartition
        topics = {name: len(topic.partitions) for name, topic in self.topics().items()
                  if name != TOPIC and not name.startswith("__")}
        records = {name: read_all(self.bootstrap, name, partitions) for name, partitions in topics.items()}
        consumer = Consumer({"bootstrap.servers": self.bootstrap, "group.id": GROUP})
        places = [TopicPartition(name, partition) for name, count in topics.items() for partition in range(count)]
        committed = {(place.topic, place.partition): place.offset for place in consumer.committed(places, timeout=30)}
        consumer.close()
        return records, committed


def grow(cluster, classes, tools, home):
    from confluent_kafka.admin import AdminClient, NewTopic
    cluster.brokers[0].start()
    before = cluster.old_records()
    assert any(offset >= 0 for offset in before[1].values()), "the group of the release has committed nothing"
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    admin.create_topics([NewTopic(TOPIC, PARTITIONS, 1)])[TOPIC].result(30)
    clients = Clients(cluster, classes, TOPIC, PARTITIONS)
    try:
        clients.go_on()
        clients.log.take_longest()
        for broker in cluster.brokers[1:]:
            broker.start()
        until("three controllers", cluster.voters)
        cluster.replicate(tools, home)
        clients.go_on()
        cluster.brokers[0].kill()
        clients.go_on()
        longest = clients.log.take_longest()
        print("# longest pauses, ms: " + ", ".join(f"{who} {longest[who] * 1000:.0f}" for who in CLIENTS), flush=True)
    finally:
        clients.stop()
    history = clients.log.history
    history.log = read_all(cluster.bootstrap, TOPIC, PARTITIONS)
    wrong = [f"an application was told an error: {error}" for error in clients.log.errors] + faults(history)
    if cluster.old_records() != before:
        wrong.append("what the first release had written is not what it was")
    return wrong


def main():
    thread_failures.watch()
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--ottla-binary", type=Path, default=ROOT / "target/release/ottla")
    parser.add_argument("--home", type=Path, default=ROOT / "target/tests-clients/growth-alone")
    given = parser.parse_args()
    cache = Cache(ROOT / "target/cache")
    classes, tools = cache.with_java_programs(), cache.with_jars("tools")
    cache.go_on_in_python()
    enter_own_network()
    shutil.rmtree(given.home, ignore_errors=True)
    network = Network()
    cluster = Growth(network, given.ottla_binary.resolve(), given.home)
    try:
        wrong = grow(cluster, classes, tools, given.home)
    finally:
        network.end()
    what = "one broker becomes three and dies, and nothing is lost"
    print(f"not ok - {what}: {'; '.join(wrong[:20])}" if wrong else f"ok - {what}")
    print("all checks done")
    return 1 if wrong or thread_failures.failures else 0


if __name__ == "__main__":
    sys.exit(main())
