#!/usr/bin/env python3
"""After adopt and give-back, Ottla and Kafka answer as an untouched Kafka does.

One Kafka writes a directory whose state lies in its small files. A copy stays Kafka's. The other changes sides, and gets the same
requests.
"""

import re
import struct
import time

from kafka_nodes import expect, expect_equal, run, wait_until

# isort: split
from raw_client import (
    GROUPS,
    TOPIC,
    TRANSACTIONAL_BATCH,
    TRANSACTIONS,
    Client,
    batch,
    record,
)

MINUTE_MS, HOUR_MS = 60_000, 3_600_000
KEYS = {"log.cleaner.backoff.ms": 100, "log.retention.check.interval.ms": 200, "log.initial.task.delay.ms": 0,
        "offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1,
        # Kafka registers only once the session of the node's previous process has expired.
        "broker.session.timeout.ms": 5000, "broker.heartbeat.interval.ms": 500}
# Segments are rolled by the timestamps of their records, since Kafka 4 allows no small `segment.bytes`.
TOPICS = {
    "letters": {"segment.ms": "20000"},
    "latest": {"segment.ms": "20000", "cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.001"},
    "aging": {"segment.ms": str(30 * MINUTE_MS), "retention.ms": "-1"},
}
RECORDS_PER_BATCH, AGING_BATCHES, LATEST_KEYS = 3, 12, 5
CONTROL_BATCH, CONCURRENT_TRANSACTIONS = 0x20, 51
REPAIRS = re.compile(r"Recovering \d+ logs|Recovering unflushed|rebuilding index|orphaned index|[Cc]orrupt|Failed to load producer"
                     r"|Error occurred while reading|Deleting all segments|Resetting first dirty|marked stray")


class Writer:
    """Writes the same records whenever it is restored to the same state."""

    def __init__(self, cluster):
        self.bumps_epochs = cluster.release != "3.9"
        self.began_ms = int(time.time() * 1000)
        # The records are younger than all markers, which get the broker's time. So markers roll no segment.
        self.state = {"time": self.began_ms + 10 * MINUTE_MS, "producers": {}, "last": None, "offset": 0}
        self.client = None

    def connect(self, node):
        node.wait_until_ready()
        self.client = Client(node)
        for kind in (GROUPS, TRANSACTIONS):
            self.client.wait_for_coordinator(kind)
        return self.client

    def send(self, topic, records, transactional_id=None):
        request = {"transactionalId": transactional_id, "acks": -1, "timeoutMs": 30_000,
                   "topicData": [{"name": topic, "partitionData": [{"records": records}]}]}

        def sent():
            response = self.client.ask("Produce", 12 if self.bumps_epochs else 11, request)["responses"][0]["partitionResponses"][0]
            return response["errorCode"] != CONCURRENT_TRANSACTIONS and response

        response = wait_until(sent, "the previous transaction has ended")
        expect_equal(response["errorCode"], 0, f"the error of a Produce to {topic} ({response['errorMessage']})")
        return response["baseOffset"]

    def next_batch(self, key=b"k", count=RECORDS_PER_BATCH, **fields):
        self.state["time"] += 1000
        records = [record(index, index, key, b"%0400d" % self.state["time"]) for index in range(count)]
        return batch(records, first_time=self.state["time"], max_time=self.state["time"] + count - 1, **fields)

    def letters(self, name=None, batches=1):
        """Writes as the producer `name`, which is transactional unless it is `idempotent`."""
        transactional_id = name if name != "idempotent" else None
        for _ in range(batches):
            producer = self.state["producers"].get(name, (-1, -1, -1))
            if transactional_id and not self.bumps_epochs:
                request = {"v3AndBelowTransactionalId": name, "v3AndBelowProducerId": producer[0], "v3AndBelowProducerEpoch": producer[1],
                           "v3AndBelowTopics": [{"name": "letters", "partitions": [0]}]}
                wait_until(lambda request=request: self.add_partition(request) == 0, "the partition is in the transaction")
            records = self.next_batch(producer=producer, attributes=TRANSACTIONAL_BATCH if transactional_id else 0)
            self.send("letters", records, transactional_id)
            if name:
                self.state["producers"] = self.state["producers"] | {name: (*producer[:2], producer[2] + RECORDS_PER_BATCH)}
            if name == "idempotent":
                self.state["last"] = records

    def add_partition(self, request):
        response = self.client.ask("AddPartitionsToTxn", 3, request)
        return response["resultsByTopicV3AndBelow"][0]["resultsByPartition"][0]["partitionErrorCode"]

    def end(self, name, commits):
        producer, end = self.state["producers"][name], self.client.log_end("letters")
        if self.bumps_epochs:
            self.state["producers"] = self.state["producers"] | {name: self.client.end_transaction(name, producer, commits)}
        else:
            request = {"transactionalId": name, "producerId": producer[0], "producerEpoch": producer[1], "committed": commits}
            expect_equal(self.client.ask("EndTxn", 3, request)["errorCode"], 0, "the error of EndTxn")
        wait_until(lambda: self.client.log_end("letters") > end and self.client.transaction(name)["transactionState"].startswith("Complete"),
                   "the marker is written")

    def delete_letters(self, offset):
        request = {"topics": [{"name": "letters", "partitions": [{"offset": offset}]}], "timeoutMs": 30_000}
        expect_equal(self.client.ask("DeleteRecords", 2, request)["topics"][0]["partitions"][0]["lowWatermark"], offset, "the log start")

    def commit_and_compact(self):
        self.state["offset"] += 7
        topic = {"name": "letters", "partitions": [{"committedOffset": self.state["offset"], "committedMetadata": "note"}]}
        response = self.client.ask("OffsetCommit", 4, {"groupId": "readers", "retentionTimeMs": -1, "topics": [topic]})
        expect_equal(response["topics"][0]["partitions"][0]["errorCode"], 0, "the error of OffsetCommit")
        for number in range(45):
            self.send("latest", self.next_batch(b"%d" % (number % LATEST_KEYS), count=1))
        self.state["time"] += MINUTE_MS
        self.send("latest", self.next_batch(b"0", count=1))
        wait_until(lambda: len(read_all(self.client, "latest")) == LATEST_KEYS + 1, "all closed segments are compacted")

    def aging(self):
        """Segment n is a little older than 4 - n hours, but for one batch in its middle, which only the time index knows."""
        for hours in (4, 3, 2, 1, 0):
            for number in range(AGING_BATCHES):
                time_ms = self.began_ms - hours * HOUR_MS + (10 if number == 2 else -10) * MINUTE_MS
                self.send("aging", batch([record(value=bytes(1500))], first_time=time_ms))

    def expect_retention(self, hours):
        self.client.alter(TOPIC, "aging", {"retention.ms": hours * HOUR_MS})
        start = (4 - hours) * AGING_BATCHES
        wait_until(lambda: self.client.log_start("aging") >= start, "retention has deleted a segment")
        expect_equal(self.client.log_start("aging"), start, f"the log start after a retention of {hours} h")


def fetch(client, topic, offset, isolation):
    """Returns the partition's offsets, the first batch, and whether a consumer would skip that batch as aborted."""
    request = {"maxBytes": 1, "isolationLevel": isolation, "topics": [{"topic": topic, "partitions": [{"fetchOffset": offset, "partitionMaxBytes": 1}]}]}
    found = client.ask("Fetch", 12, request)["responses"][0]["partitions"][0]
    if found["errorCode"]:
        return found["errorCode"], b"", False
    first = bytes(found["records"] or b"")
    first = first[:12 + int.from_bytes(first[8:12], "big")]
    base, attributes, producer_id = struct.unpack_from(">q13xh20xq", first) if first else (0, CONTROL_BATCH, -1)
    is_aborted = not attributes & CONTROL_BATCH and any(
        aborted["producerId"] == producer_id and aborted["firstOffset"] <= base for aborted in found["abortedTransactions"] or [])
    return (found["logStartOffset"], found["lastStableOffset"], found["highWatermark"]), first, is_aborted


def read_all(client, topic, isolation=0):
    """The batches that a consumer would deliver, each as its offset and the bytes that its CRC covers."""
    offset, batches = client.log_start(topic), []
    while True:
        _, first, is_aborted = fetch(client, topic, offset, isolation)
        if not first:
            return batches
        base, attributes, last_delta, count = struct.unpack_from(">q13xhi30xi", first)
        if count and not is_aborted and not attributes & CONTROL_BATCH:
            batches.append((base, first[17:]))
        offset = base + last_delta + 1


def answers(writer):
    """Returns the answers that depend only on the requests so far, and then those that also show leader epochs and markers' times."""
    client, portable, exact = writer.client, {}, {}
    for topic in TOPICS:
        wait_until(lambda topic=topic: client.log_end(topic) > 0, f"{topic} is served")
        start, end = client.log_start(topic), client.log_end(topic)
        for isolation in (0, 1):
            portable["records", topic, isolation] = read_all(client, topic, isolation)
            for offset in {start - 1, *range(start, end, 4), end - 1, end, end + 1}:
                exact["Fetch", topic, offset, isolation] = found = fetch(client, topic, offset, isolation)
                portable["Fetch", topic, offset, isolation] = found[0]
        times = [int.from_bytes(covered[10:18], "big") + 1 for _, covered in portable["records", topic, 0][::3]]
        for timestamp, isolation in [(-1, 1), *((timestamp, 0) for timestamp in [-1, -2, -3, *times])]:
            wanted = {"name": topic, "partitions": [{"timestamp": timestamp}]}
            found = client.ask("ListOffsets", 7, {"replicaId": -1, "isolationLevel": isolation, "topics": [wanted]})["topics"][0]["partitions"][0]
            portable["ListOffsets", topic, timestamp, isolation] = found["errorCode"], found["offset"], found["timestamp"]
            if timestamp != -1:
                exact["ListOffsets", topic, timestamp] = found
        for epoch in range(1 + int.from_bytes(exact["Fetch", topic, end - 1, 0][1][12:16], "big")):
            request = {"replicaId": -1, "topics": [{"topic": topic, "partitions": [{"leaderEpoch": epoch}]}]}
            exact["OffsetForLeaderEpoch", topic, epoch] = client.ask("OffsetForLeaderEpoch", 4, request)["topics"]
    found = client.ask("DescribeProducers", 0, {"topics": [{"name": "letters", "partitionIndexes": [0]}]})["topics"][0]["partitions"][0]
    exact["DescribeProducers"] = producers = sorted(found["activeProducers"], key=lambda producer: producer["producerId"])
    portable["DescribeProducers"] = [[it[field] for field in ("producerId", "producerEpoch", "lastSequence", "currentTxnStartOffset")] for it in producers]
    expect_equal(len(producers), len(writer.state["producers"]), "the number of producers")
    portable["the repeated Produce"] = writer.send("letters", writer.state["last"]), client.log_end("letters")
    portable["OffsetFetch"] = client.ask("OffsetFetch", 7, {"groupId": "readers", "topics": None, "requireStable": True})["topics"]
    expect(len(portable["records", "letters", 1]) < len(portable["records", "letters", 0]), "read_committed hides nothing")
    return portable, portable | {("exactly", key): value for key, value in exact.items()}


def expect_same(found, expected, who):
    for question in [*expected, *found]:
        expect_equal(found.get(question), expected.get(question), f"the answer of {who} to {question}")


def first_writes(writer, node):
    client = writer.connect(node)
    for topic, configs in TOPICS.items():
        client.create_topic(topic, [1], configs)
    writer.state["producers"] = {name: client.new_producer(name if name != "idempotent" else None) for name in ("idempotent", "one", "other")}
    writer.letters("idempotent", batches=4)
    writer.letters("one", batches=25)
    writer.letters("other", batches=2)
    writer.end("one", commits=False)
    writer.end("other", commits=True)
    writer.aging()
    node.stop_cleanly()
    writer.connect(node.start_kafka())
    writer.letters(batches=10)
    writer.letters("idempotent", batches=2)
    writer.letters("one", batches=15)
    writer.delete_letters(RECORDS_PER_BATCH + 1)
    writer.commit_and_compact()


def later_writes(writer):
    """Aborts the open transaction. Another begins before the active segment, and is aborted in it. A third stays open."""
    writer.end("one", commits=False)
    writer.letters("other", batches=25)
    writer.delete_letters(25 * RECORDS_PER_BATCH + 1)
    writer.commit_and_compact()
    writer.letters("one", batches=2)
    writer.end("other", commits=False)
    writer.letters("idempotent", batches=2)


def give_back(writer, node):
    node.give_back()
    writer.connect(node.start_kafka())
    lines = [line for line in node.log().splitlines() if "__cluster_metadata" not in line]
    expect(any("Skipping recovery of" in line for line in lines), "Kafka has not found a clean shutdown")
    expect_equal([line for line in lines if REPAIRS.search(line)], [], "the repairs that Kafka has logged")


def compare(cluster, release):
    cluster.start_kafka(release, voters=[1], keys=KEYS)
    node, writer = cluster[1], Writer(cluster)
    first_writes(writer, node)
    node.stop_cleanly()
    copy, state = node.copy_data(), dict(writer.state)

    writer.connect(node.start_kafka())
    _, at_first = answers(writer)
    writer.expect_retention(hours=3)
    _, after_retention = answers(writer)
    writer.expect_retention(hours=2)
    later_writes(writer)
    at_last, _ = answers(writer)
    node.kill()

    node.restore_data(copy)
    writer.state = state
    writer.connect(node.start_ottla())
    expect_same(answers(writer)[1], at_first, "Ottla")
    writer.expect_retention(hours=3)
    node.stop_cleanly()
    give_back(writer, node)
    expect_same(answers(writer)[1], after_retention, "Kafka after a give-back")
    writer.expect_retention(hours=2)
    node.stop_cleanly()

    writer.connect(node.start_ottla())
    later_writes(writer)
    portable, before_kill = answers(writer)
    expect_same(portable, at_last, "Ottla after more writes")
    # Ottla writes a small batch to its segment after a second, so this one is only in the journal.
    in_journal = writer.next_batch()
    writer.client.create_topic("newest", [1])
    writer.send("newest", in_journal)
    node.kill()
    give_back(writer, node)
    expect_same(answers(writer)[1], before_kill, "Kafka after a kill of Ottla")
    wait_until(lambda: writer.client.log_end("newest") > 0, "the newest topic is served")
    expect_equal(read_all(writer.client, "newest"), [(0, in_journal[17:])], "the records from the journal")
    # Kafka's own recovery rebuilds the aborted transactions of the active segment from the snapshot at its beginning.
    node.kill()
    writer.connect(node.start_kafka())
    expect(re.search(r"Recovering unflushed segment.* letters-0", node.log()), "Kafka has not recovered")
    expect_same(answers(writer)[1], before_kill, "Kafka after its own recovery")
    writer.expect_retention(hours=1)


def kafka_3_9_answers_as_if_untouched(cluster):
    compare(cluster, "3.9")


def kafka_4_0_answers_as_if_untouched(cluster):
    compare(cluster, "4.0")


def kafka_4_1_answers_as_if_untouched(cluster):
    compare(cluster, "4.1")


def kafka_4_4_answers_as_if_untouched(cluster):
    compare(cluster, "4.4")


if __name__ == "__main__":
    run(kafka_3_9_answers_as_if_untouched, kafka_4_0_answers_as_if_untouched, kafka_4_1_answers_as_if_untouched,
        kafka_4_4_answers_as_if_untouched)
