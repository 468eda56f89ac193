"""Transactions, request by request: both generations of the protocol, every version, and requests of a confused client.

If an answer depends on whether all partitions have the end of a transaction, the scene asks again until they have.
"""

import itertools
import time

import coverage
from batches import batch, record
from connection import attempts
from scenes import create, produce

TRANSACTIONAL = 0x10
# The error codes of coordinators that load, and of transactions that are being ended.
RETRIED = {14, 15, 16, 51}
GROUP, TRANSACTION = 0, 1


class Producer:
    """A producer with a transactional id, and everything that its client knows."""

    def __init__(self, scene, name, version=4):
        self.scene, self.name, self.version = scene, name, version
        self.id, self.epoch, self.sequence = -1, -1, {}

    def settled(self, label, api, version, body, error=lambda answer: answer["errorCode"]):
        """Asks until the answer has another error than those of RETRIED, and notes that answer."""
        with self.scene.connect() as connection:
            for _ in attempts():
                answer = connection.ask(api, version, body)
                if error(answer) not in RETRIED:
                    break
                time.sleep(0.02)
        coverage.forget(api, version, RETRIED)
        if label:
            self.scene.note(label, answer)
        return answer

    def find(self):
        """Waits for the coordinators. The first request makes their topics, which takes a while in Kafka."""
        for kind in (GROUP, TRANSACTION):
            body = {"keyType": kind, "coordinatorKeys": [self.name]}
            self.settled(None, "FindCoordinator", 4, body, lambda answer: answer["coordinators"][0]["errorCode"])

    def init(self, label, version=4, **more):
        body = {"transactionalId": self.name, "transactionTimeoutMs": 60_000} | more
        answer = self.settled(label, "InitProducerId", version, body)
        if answer["errorCode"] == 0:
            self.id, self.epoch, self.sequence = answer["producerId"], answer["producerEpoch"], {}
        return answer

    def add(self, label, version, topics, epoch=None, id=None):
        body = {"v3AndBelowTransactionalId": self.name, "v3AndBelowProducerId": self.id if id is None else id,
                "v3AndBelowProducerEpoch": self.epoch if epoch is None else epoch,
                "v3AndBelowTopics": [{"name": name, "partitions": partitions} for name, partitions in topics]}
        first = lambda answer: answer["resultsByTopicV3AndBelow"][0]["resultsByPartition"][0]["partitionErrorCode"]
        return self.settled(label, "AddPartitionsToTxn", version, body, first)

    def write(self, label, version, topic, partition=0, epoch=None):
        epoch = self.epoch if epoch is None else epoch
        sequence = self.sequence.get((topic, partition), 0)
        content = batch([record()], attributes=TRANSACTIONAL, producer=(self.id, epoch, sequence))
        body = produce(topic, content, partition, transactionalId=self.name)
        first = lambda answer: answer["responses"][0]["partitionResponses"][0]["errorCode"]
        answer = self.settled(label, "Produce", version, body, first)
        if first(answer) == 0:
            self.sequence[topic, partition] = sequence + 1

    def end(self, label, version, committed, epoch=None, id=None):
        body = {"transactionalId": self.name, "producerId": self.id if id is None else id,
                "producerEpoch": self.epoch if epoch is None else epoch, "committed": committed}
        answer = self.settled(label, "EndTxn", version, body)
        if version >= 5 and answer["errorCode"] == 0:
            self.id, self.epoch, self.sequence = answer["producerId"], answer["producerEpoch"], {}
        return answer

    def commit_offsets(self, label, version, topic, group, **more):
        partition = {"partitionIndex": 0, "committedOffset": 5, "committedMetadata": "m"}
        body = {"transactionalId": self.name, "groupId": group, "producerId": self.id, "producerEpoch": self.epoch,
                "topics": [{"name": topic, "partitions": [partition]}]} | more
        first = lambda answer: answer["topics"][0]["partitions"][0]["errorCode"]
        self.settled(label, "TxnOffsetCommit", version, body, first)


def ready(scene, name):
    producer = Producer(scene, name)
    producer.find()
    producer.init(None)
    return producer


def transactions_with_old_versions(scene):
    create(scene, "told", 2)
    for version in range(6):
        producer = Producer(scene, f"old-{version}")
        producer.find()
        producer.init(f"init v{version}", version)
        add, end = min(version, 3), min(version, 4)
        producer.add(f"add v{add}", add, [("told", [0, 1])])
        producer.add(f"add v{add} again", add, [("told", [1])])
        producer.add(f"add v{add}, unknown", add, [("told", [0, 7]), ("never-was", [0])])
        producer.write(f"produce v{3 + version}", 3 + version, "told")
        producer.settled(f"offsets v{end}", "AddOffsetsToTxn", end, {
            "transactionalId": producer.name, "producerId": producer.id, "producerEpoch": producer.epoch, "groupId": "g-told"})
        producer.commit_offsets(f"commit offsets v{end}", end, "told", "g-told")
        producer.end(f"end v{end}", end, version % 2 == 0)
        producer.end(f"end v{end} again", end, version % 2 == 0)
        producer.end(f"end v{end} the other way", end, version % 2 != 0)


def transactions_with_new_versions(scene):
    create(scene, "tnew", 2)
    with scene.connect() as connection:
        topic_id = connection.ask("Metadata", 12, {"topics": [{"name": "tnew"}]})["topics"][0]["topicId"]
    for committed in (True, False):
        producer = ready(scene, f"new-{committed}")
        for round in range(3):
            producer.write(f"{committed} {round}: produce v12", 12, "tnew", round % 2)
            producer.commit_offsets(f"{committed} {round}: offsets v5", 5, "tnew", "g-tnew")
            topics = [{"topicId": topic_id, "partitions": [{"partitionIndex": 0, "committedOffset": 6}]}]
            producer.commit_offsets(f"{committed} {round}: offsets v6", 6, "tnew", "g-tnew", topics=topics)
            producer.end(f"{committed} {round}: end v5", 5, committed)
        producer.end(f"{committed}: nothing committed", 5, True)
        producer.end(f"{committed}: nothing aborted", 5, False)


def transactions_ended_in_every_state(scene):
    """EndTxn in each state and version, with both decisions and with epochs around the right one."""
    create(scene, "tstate")
    states = ("empty", "ongoing", "committed", "aborted")
    for number, (state, version, committed, off) in enumerate(itertools.product(states, (1, 4, 5), (True, False), (-1, 0, 1))):
        producer = ready(scene, f"state-{number}")
        producer.init(None, producerId=producer.id, producerEpoch=producer.epoch)  # So that there is an epoch below.
        if state != "empty":
            producer.add(None, 3, [("tstate", [0])])
            producer.write(None, 9, "tstate")
        if state in ("committed", "aborted"):
            producer.end(None, 5 if version == 5 else 3, state == "committed")
        decision = "commit" if committed else "abort"
        producer.end(f"{state}: {decision} v{version}, epoch {off:+}", version, committed, producer.epoch + off)


def transactions_of_others(scene):
    create(scene, "tother")
    for version in (0, 3):
        producer = ready(scene, f"other-{version}")
        producer.add(f"add v{version}, an epoch more", version, [("tother", [0])], epoch=producer.epoch + 1)
        producer.add(f"add v{version}, another producer", version, [("tother", [0])], id=producer.id + 1000)
        producer.add(f"add v{version}, an internal topic", version, [("__consumer_offsets", [0])])
        producer.end(f"end v{version}, another producer", version, True, id=producer.id + 1000)
        producer.name = "never-was"
        producer.add(f"add v{version}, unknown id", version, [("tother", [0])])
        producer.end(f"end v{version}, unknown id", version, True)
        producer.name = ""
        producer.add(f"add v{version}, no id", version, [("tother", [0])])
        producer.end(f"end v{version}, no id", version, True)
    producer = ready(scene, "not-added")
    for version in (9, 10, 11):
        producer.write(f"produce v{version} without a word before", version, "tother")
    producer.commit_offsets("offsets v4 without a word before", 4, "tother", "g-tother")
    producer.commit_offsets("offsets v3 without a word before", 3, "tother", "g-tother")
    producer.write("produce v12 without a word before", 12, "tother")
    producer.write("produce v12, an epoch more", 12, "tother", epoch=producer.epoch + 1)
    for timeout in (0, -1, 900_001):
        producer.init(f"time-out {timeout}", transactionTimeoutMs=timeout)
    first = ready(scene, "taken-over")
    first.write(None, 12, "tother")
    second = Producer(scene, "taken-over")
    second.init("another takes over")
    first.write("the first goes on", 12, "tother")
    first.end("the first commits", 5, True)
    first.init("the first asks who it is", producerId=first.id, producerEpoch=first.epoch)
    second.init("the second asks who it is", producerId=second.id, producerEpoch=second.epoch)


def transactions_between_brokers(scene):
    """Requests that normally only brokers send. Clients may send them too."""
    create(scene, "tbroker", 2)
    for version in (4, 5):
        one, two = ready(scene, f"broker-{version}-1"), ready(scene, f"broker-{version}-2")
        def asked(label, verify_only, *producers, epoch=0):
            body = {"transactions": [
                {"transactionalId": producer.name, "producerId": producer.id, "producerEpoch": producer.epoch + epoch,
                 "verifyOnly": verify_only, "topics": [{"name": "tbroker", "partitions": [0, 1]}]} for producer in producers]}
            answer = one.settled(None, "AddPartitionsToTxn", version, body)
            results = sorted(answer["resultsByTransaction"], key=lambda result: result["transactionalId"])
            for result in results:
                for topic in result["topicResults"]:
                    topic["resultsByPartition"].sort(key=lambda partition: partition["partitionIndex"])
            scene.note(label, answer | {"resultsByTransaction": results})
        asked(f"v{version}: not there yet", True, one, two)
        asked(f"v{version}: added", False, one)
        asked(f"v{version}: one of two", True, one, two)
        asked(f"v{version}: an epoch more", True, one, epoch=1)
    producer = ready(scene, "markers")
    producer.init(None, producerId=producer.id, producerEpoch=producer.epoch)  # So that there is an epoch below.
    producer.write(None, 12, "tbroker")
    for version, transaction_version, epoch in itertools.product((1, 2), (0, 2), (-1, 0, 1)):
        if version == 1 and transaction_version:
            continue
        marker = {"producerId": producer.id, "producerEpoch": producer.epoch + epoch, "transactionResult": False,
                  "topics": [{"name": "tbroker", "partitionIndexes": [0]}], "coordinatorEpoch": 0}
        marker |= {"transactionVersion": transaction_version} if version == 2 else {}
        scene.ask(f"marker v{version} of version {transaction_version}, epoch {epoch:+}", "WriteTxnMarkers", version, {"markers": [marker]})
    unknown = {"producerId": 77_000, "producerEpoch": 0, "transactionResult": True, "coordinatorEpoch": 3,
               "topics": [{"name": "never-was", "partitionIndexes": [0]}]}
    scene.ask("a marker for nobody's topic", "WriteTxnMarkers", 1, {"markers": [unknown]})
    scene.ask("a marker of nobody's", "WriteTxnMarkers", 1, {"markers": [
        unknown | {"topics": [{"name": "tbroker", "partitionIndexes": [1]}]}]})


SCENES = [transactions_with_old_versions, transactions_with_new_versions, transactions_ended_in_every_state, transactions_of_others,
          transactions_between_brokers]
