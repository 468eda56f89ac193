"""The topics and clients that the console's tests look at. Tests only read them, and change topics and groups of their own.

The flights and airports are those of the npm package vega-datasets. The flights come from the U.S. Bureau of Transportation Statistics.
"""

import csv
import itertools
import json
import math
import socket
import struct
import threading
import time

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    ShareConsumer,
    TopicPartition,
)
from confluent_kafka.admin import NewTopic, OffsetSpec
from nodes import CLIENT_PORT, TIMEOUT_SECONDS, expect, wait_until
from topic_creation import ensure_topics

TOPICS = {
    "flights": (12, {"retention.ms": "259200000"}),
    "flights.delayed": (6, {"retention.ms": "86400000", "compression.type": "zstd"}),
    "airports": (3, {"cleanup.policy": "compact"}),
    "bookings": (3, {"retention.ms": "-1"}),
    "odd-records": (1, {}),
}
# A name with markup, a slash, a direction override and a control character. `tab.js` has the same one.
ODD = '<img src=x onerror=alert(1)>/..\u202e\x07"'
ODD_RECORDS = [
    (ODD, f"<script>alert(1)</script>{ODD}\x00\x1b[31m", [(ODD, ODD.encode())]),
    ("int64", '{"id":9007199254740993,"amount":0.10000000000000000001}', []),
    ("=1+1", "=HYPERLINK(\"x\")", [("empty", b""), ("null", None)]),
    ("binary", bytes(range(256)), []),
    ("tombstone", None, []),
    (None, "", []),
]
HISTORY_MS = 3_600_000
# Live records come in bursts, because the brokers spend their time on requests and not on records.
BURST_SECONDS = 2
DELAYED_MINUTES = 15
COORDINATOR_NOT_READY = (KafkaError.COORDINATOR_LOAD_IN_PROGRESS, KafkaError.COORDINATOR_NOT_AVAILABLE, KafkaError.NOT_COORDINATOR)


def now_ms():
    return time.time_ns() // 1_000_000


class Traffic:
    def __init__(self, cluster, data):
        self.cluster, self.data = cluster, data
        self.flights = json.loads((data / "flights-20k.json").read_text())
        # What has ended a client's thread.
        self.errors = []
        self.open_transaction = None

    def start(self):
        admin = self.cluster.admin()
        new = [NewTopic(name, partitions, 3, config=config) for name, (partitions, config) in TOPICS.items()]
        ensure_topics(admin, new, TIMEOUT_SECONDS)
        # A broker that has the topics also has the users and ACLs, without which it would deny the first records.
        replicas = sum(partitions for partitions, _ in TOPICS.values())
        wait_until(lambda: all((node.metric("kafka_server_replicamanager_partitioncount") or 0) >= replicas for node in self.cluster.running()),
                   "every broker has the topics")
        producer = self.producer("flight-ingest", {"compression.type": "lz4"})
        self.write_history(producer)
        ends = admin.list_offsets({TopicPartition("flights", index): OffsetSpec.latest() for index in range(12)})
        self.commit("warehouse-export", {place.partition: end.result(TIMEOUT_SECONDS).offset - 5 for place, end in ends.items()})
        self.commit("nightly-report", dict.fromkeys(range(12), 100))
        self.spawn(self.write_live, producer)
        for number in (1, 2):
            self.spawn(self.consume, "flight-dashboard", f"dashboard-{number}", ["flights", "airports"], "consumer")
            self.spawn(self.consume, "delay-alerts", f"alerts-{number}", ["flights.delayed"], "classic")
        self.spawn(self.consume, "warehouse-export", "exporter", ["flights"], "consumer", 0.5)
        self.spawn(self.consume, ODD, ODD, ["odd-records"], "classic")
        self.spawn(self.consume_shared, "rebooking-workers", "flights.delayed")
        self.spawn(self.join_streams_group, "route-statistics", "flights")
        self.write_transactions()

        def groups_are_there():
            expect(not self.errors, f"a client has failed: {self.errors}")
            return len(json.loads(self.cluster.ottla("group", "list", "-o", "json").stdout or "[]")) == 7

        wait_until(groups_are_there, "all groups exist")

    def commit(self, group, offsets):
        consumer = Consumer(self.cluster.config_of("analytics") | {"group.id": group})

        def is_committed():
            try:
                consumer.commit(offsets=[TopicPartition("flights", *offset) for offset in offsets.items()], asynchronous=False)
            except KafkaException as error:
                # The first commit creates the offsets topic, and librdkafka retries only twice.
                if error.args[0].code() not in COORDINATOR_NOT_READY:
                    raise
                return False
            return True

        wait_until(is_committed, f"{group} has its offsets")
        consumer.close()

    def spawn(self, client, *arguments):
        def run():
            try:
                client(*arguments)
            except Exception as error:  # noqa: BLE001 - The run reports it.
                self.errors.append(repr(error))

        threading.Thread(target=run, daemon=True).start()

    def producer(self, client_id, config):
        return Producer(self.cluster.config_of("ingest") | {"client.id": client_id, "enable.idempotence": True} | config)

    @staticmethod
    def write_flight(producer, number, flight, timestamp):
        value, headers = json.dumps({"id": number} | flight, separators=(",", ":")), {"source": "bts", "route": "{origin}-{destination}".format(**flight)}
        for topic in ["flights", "flights.delayed"] if flight["delay"] > DELAYED_MINUTES else ["flights"]:
            producer.produce(topic, value, flight["origin"], timestamp=timestamp, headers=headers)

    def write_history(self, producer):
        """Writes 20,000 flights with times in the last hour, at a rate that rises and falls."""
        start = now_ms() - HISTORY_MS
        for number, flight in enumerate(self.flights):
            share = number / len(self.flights)
            self.write_flight(producer, number, flight, start + int(HISTORY_MS * (share + math.sin(share * 6 * math.pi) / 32)))
        with open(self.data / "airports.csv", newline="") as file:
            for airport in csv.DictReader(file):
                producer.produce("airports", json.dumps(airport), airport["iata"])
        odd = self.producer(ODD, {})
        for key, value, headers in ODD_RECORDS:
            odd.produce("odd-records", value, key, headers=headers)
        expect(producer.flush(TIMEOUT_SECONDS) + odd.flush(TIMEOUT_SECONDS) == 0, "the first records were not acknowledged")

    def write_live(self, producer):
        flights = enumerate(itertools.cycle(self.flights), len(self.flights))
        while True:
            rate = 120 + 50 * math.sin(time.monotonic() / 19) + 20 * math.sin(time.monotonic() / 4.3)
            for number, flight in itertools.islice(flights, int(rate * BURST_SECONDS)):
                self.write_flight(producer, number, flight, now_ms())
            producer.poll(0)
            time.sleep(BURST_SECONDS)

    def write_transactions(self):
        """Each partition of `bookings` gets a committed and an aborted record. A third transaction stays open in partition 0."""
        producer = self.producer("booking-service", {"transactional.id": "booking-service-1", "transaction.timeout.ms": 3_600_000})
        producer.init_transactions(TIMEOUT_SECONDS)
        for state, partitions, end in (("committed", 3, producer.commit_transaction), ("aborted", 3, producer.abort_transaction), ("open", 1, None)):
            producer.begin_transaction()
            for partition in range(partitions):
                producer.produce("bookings", json.dumps({"state": state, "seat": f"{partition + 12}A"}), f"{state}-{partition}", partition)
            producer.flush(TIMEOUT_SECONDS)
            if end:
                end(TIMEOUT_SECONDS)
        self.open_transaction = producer

    def consume(self, group, client_id, topics, protocol, pause_seconds=0):
        """With a pause the consumer is slower than the producer."""
        own = {"group.id": group, "client.id": client_id, "group.protocol": protocol, "auto.offset.reset": "earliest",
               "auto.commit.interval.ms": 1000, "fetch.wait.max.ms": 1000}
        consumer = Consumer(self.cluster.config_of("analytics") | own)
        consumer.subscribe(topics)
        while True:
            consumer.consume(40 if pause_seconds else 5000, 0.5)
            time.sleep(pause_seconds)

    def consume_shared(self, group, topic):
        consumer = ShareConsumer(self.cluster.config_of("analytics") | {"group.id": group, "client.id": "rebooking-1"})
        consumer.subscribe([topic])
        while True:
            try:
                consumer.poll(1)
            except KafkaException as error:
                # A test kills a broker.
                if error.args[0].fatal():
                    raise
            time.sleep(0.5)

    def join_streams_group(self, group, topic):
        """Sends StreamsGroupHeartbeat by hand, since only Java has a client for it. The member reads nothing."""
        def text(value):
            return bytes([len(value) + 1]) + value.encode()

        topology = b"\x01" + bytes(4) + b"\x02" + text("0") + b"\x02" + text(topic) + b"\x01" * 5 + bytes(2)
        joining = struct.pack(">i", 60_000) + topology + b"\x01" * 3 + text("process-1") + b"\xff\x01" + bytes(4)
        unchanged = struct.pack(">i", -1) + b"\xff" + bytes(4) + b"\xff" + bytes(5)
        epoch, nodes = 0, itertools.cycle(self.cluster.voters)
        node = next(nodes)
        while True:
            request = struct.pack(">hhih", 88, 0, 1, 12) + b"statistics-1\0" + text(group) + text("member-1")
            request += struct.pack(">ii", epoch, 0) + bytes(2) + (unchanged if epoch else joining)
            try:
                with socket.create_connection((self.cluster[node].host, CLIENT_PORT), timeout=5) as connection:
                    connection.sendall(struct.pack(">i", len(request)) + request)
                    stream = connection.makefile("rb")
                    response = stream.read(int.from_bytes(stream.read(4), "big"))
            except OSError:
                response = b""
            # The error code follows the correlation id, the header's tagged fields and the throttle time.
            if response[9:11] == bytes(2):
                epoch = struct.unpack_from(">i", response, response.index(text("member-1")) + len(text("member-1")))[0]
                time.sleep(3)
            else:
                epoch, node = 0, next(nodes)
                time.sleep(0.2)
