"""Random requests of transactions: producers use their epoch, an older one or a wrong one, repeat requests and disturb each other, in both
generations of the protocol. Markers come late.

Played by the suite `wire-transactions`. A request is repeated until all partitions have the end of the last transaction.
"""

import os
import time

import moving
from batches import batch, record
from connection import attempts
from scenes import coordinator_ready, create, list_offsets, produce
from transaction_scenes import GROUP, RETRIED, TRANSACTION, TRANSACTIONAL

TOPICS = ["txs-a", "txs-b"]
# How often a request is repeated, 5 ms apart: enough for a slow disk, and fewer times if the transaction may never end. Only a
# recording gives up early, since it would be a difference from Kafka's responses to take a slow transaction for a stuck one.
ATTEMPTS = 3000
ATTEMPTS_AFTER_LATE_MARKER = 300 if os.environ.get("REWRITE") else ATTEMPTS


class Transactions(moving.Sequence):
    """One transactional id. Sequences that are played together have different partitions."""

    # Kafka verifies several transactions in one request, and then mixes up the errors for old and new clients.
    at_once = 8 if os.environ.get("BROKER") == "ottla" else 1

    def __init__(self, seed):
        super().__init__(seed)
        self.id, self.group = f"txs-{seed}", f"txs-g-{seed}"
        self.producers, self.sequences = [], {}
        # A late marker has raised the epoch of a partition, which then refuses the right epoch for ever.
        self.is_stuck = False
        self.has_late_marker = False

    def settled(self, what, api, version, body, error=lambda answer: answer["errorCode"]):
        with self.scene.connect() as connection:
            for _ in range(ATTEMPTS):
                answer = connection.ask(api, version, body)
                if error(answer) not in RETRIED or self.is_stuck:
                    break
                time.sleep(0.005)
        self.note(f"{what} v{version}", answer)
        return answer

    def partition(self):
        return (self.seed - moving.FIRST) % moving.TOGETHER

    def who(self):
        """A producer id and epoch, mostly the newest."""
        if not self.producers:
            return 4_000_000, 0
        id, epoch = self.producers[-1] if self.pick(*[True] * 4, False) else self.random.choice(self.producers)
        return id, epoch + self.pick(*[0] * 8, 1, -1)

    def learn(self, answer):
        if answer["errorCode"] == 0 and answer.get("producerId", -1) >= 0:
            self.producers.append((answer["producerId"], answer["producerEpoch"]))

    def play(self):
        (self.random.choice(self.STEPS) if self.producers else Transactions.init)(self)

    def init(self):
        known = self.who() if self.producers and self.pick(True, False) else None
        body = {"transactionalId": self.id, "transactionTimeoutMs": self.pick(600_000, 600_000, 600_000, 0)}
        version = self.pick(0, 2, 3, 4, 5)
        if known and version >= 3:
            body |= {"producerId": known[0], "producerEpoch": known[1]}
        self.learn(self.settled(f"init{f' of epoch {known[1]}' if known and version >= 3 else ''}", "InitProducerId", version, body))

    def add(self):
        id, epoch = self.who()
        topics = [{"name": name, "partitions": [self.partition()]} for name in self.pick(TOPICS, TOPICS[:1], TOPICS[1:])]
        first = lambda answer: answer["resultsByTopicV3AndBelow"][0]["resultsByPartition"][0]["partitionErrorCode"]
        self.settled(f"add of epoch {epoch}", "AddPartitionsToTxn", self.pick(0, 2, 3), {
            "v3AndBelowTransactionalId": self.id, "v3AndBelowProducerId": id, "v3AndBelowProducerEpoch": epoch, "v3AndBelowTopics": topics}, first)

    def write(self):
        (id, epoch), topic = self.who(), self.random.choice(TOPICS)
        next = self.sequences.get((id, epoch, topic), 0)
        sequence = self.pick(*[next] * 5, next + 1, max(0, next - 1))
        attributes = self.pick(*[TRANSACTIONAL] * 7, 0)
        # Records have the time of now: at a start Kafka forgets producers whose records are older than a day.
        now = int(time.time() * 1000)
        content = batch([record()], attributes=attributes, producer=(id, max(epoch, 0), sequence), first_time=now)
        first = lambda answer: answer["responses"][0]["partitionResponses"][0]["errorCode"]
        what = f"produce {topic} of epoch {epoch}, sequence {sequence}{'' if attributes else ', plain'}"
        answer = self.settled(what, "Produce", self.pick(9, 11, 12, 12), produce(topic, content, self.partition(), transactionalId=self.id), first)
        if first(answer) == 0:
            self.sequences[id, epoch, topic] = sequence + 1

    def add_offsets(self):
        id, epoch = self.who()
        self.settled(f"add offsets of epoch {epoch}", "AddOffsetsToTxn", self.pick(0, 3, 4), {
            "transactionalId": self.id, "producerId": id, "producerEpoch": epoch, "groupId": self.group})

    def commit_offsets(self):
        id, epoch = self.who()
        body = {"transactionalId": self.id, "groupId": self.group, "producerId": id, "producerEpoch": epoch, "topics": [
            {"name": TOPICS[0], "partitions": [{"partitionIndex": self.partition(), "committedOffset": self.step}]}]}
        first = lambda answer: answer["topics"][0]["partitions"][0]["errorCode"]
        version = self.pick(2, 3, 4, 5, 5)
        if version >= 3 and self.pick(*[False] * 5, True):
            body |= {"memberId": "nobody", "generationIdOrMemberEpoch": 5}
        self.settled(f"commit offsets of epoch {epoch}", "TxnOffsetCommit", version, body, first)

    def end(self):
        id, epoch = self.who()
        committed = self.pick(True, True, False)
        body = {"transactionalId": self.id, "producerId": id, "producerEpoch": epoch, "committed": committed}
        version = self.pick(1, 3, 4, 5, 5, 5)
        what = f"{'commit' if committed else 'abort'} of epoch {epoch}"
        self.learn(self.settled(what, "EndTxn", version, body))
        if self.pick(True, False, False):
            self.learn(self.settled(f"{what}, again", "EndTxn", version, body))
        self.ended()

    def ended(self):
        """Waits until all partitions have the marker, so that the next answers do not depend on time."""
        with self.scene.connect() as connection:
            for _ in range(ATTEMPTS_AFTER_LATE_MARKER if self.has_late_marker else ATTEMPTS):
                state = connection.ask("DescribeTransactions", 0, {"transactionalIds": [self.id]})["transactionStates"][0]
                if not state["transactionState"].startswith("Prepare") or self.is_stuck:
                    return state
                time.sleep(0.005)
        self.is_stuck = True
        return state

    def late_marker(self):
        self.has_late_marker = True
        id, epoch = self.who()
        version = self.pick(1, 2)
        marker = {"producerId": id, "producerEpoch": max(epoch, 0), "transactionResult": self.pick(True, False), "coordinatorEpoch": 0,
                  "topics": [{"name": TOPICS[0], "partitionIndexes": [self.partition()]}]}
        marker |= {"transactionVersion": self.pick(0, 2)} if version == 2 else {}
        self.settled(f"late marker of epoch {max(epoch, 0)}, version {marker.get('transactionVersion', 0)}", "WriteTxnMarkers", version, {"markers": [marker]}, lambda _: 0)

    def describe(self):
        state = self.ended()
        started = state.pop("transactionStartTimeMs") >= 0
        self.note("described", state | {"started": started})

    def offsets(self):
        self.ended()
        topic = self.random.choice(TOPICS)
        level = self.pick(0, 1, 1)
        body = list_offsets(topic, -1, self.partition()) | {"isolationLevel": level}
        self.settled(f"end of {topic} at level {level}", "ListOffsets", 7, body, lambda _: 0)

    def committed(self):
        self.ended()
        self.settled("committed", "OffsetFetch", 8, {"requireStable": self.pick(True, False), "groups": [
            {"groupId": self.group, "topics": [{"name": TOPICS[0], "partitionIndexes": [self.partition()]}]}]}, lambda _: 0)

    STEPS = [init, init, add, add, write, write, write, write, write, add_offsets, commit_offsets, commit_offsets, end, end, end, end, late_marker,
             describe, offsets, offsets, committed, committed]


def prepare(scene):
    """Waits until the internal topics and the topics of the sequences have leaders."""
    coordinator_ready(scene)
    moving.until_loaded(scene, [f"txs-g-{seed}" for seed in range(moving.FIRST, moving.LAST + 1)])
    with scene.connect() as connection:
        for kind in (GROUP, TRANSACTION):
            for _ in attempts():
                found = connection.ask("FindCoordinator", 4, {"keyType": kind, "coordinatorKeys": ["txs-1"]})["coordinators"][0]
                if found["errorCode"] == 0:
                    break
                time.sleep(0.02)
        known = connection.ask("Metadata", 9, {"topics": [{"name": TOPICS[0]}], "allowAutoTopicCreation": False})["topics"][0]
    if known["errorCode"]:
        for topic in TOPICS:
            create(scene, topic, moving.TOGETHER)


SCENES = moving.scenes("transactions", Transactions, prepare, moves=False)
