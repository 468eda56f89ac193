"""Random requests to share groups: members join, send heartbeats with old epochs, leave, fetch records and acknowledge right or wrong
ones, while offsets are moved and deleted. The broker stops in between.

Played by the suite `wire-shares`, whose groups are assigned at once and wait long for their members. Topics have one partition, since
Kafka chooses at random which member gets which of several. The sequences wait for three things that happen after an answer: the state of
a topic is initialized after a heartbeat, it is read after the first fetch, and Kafka releases records after the end of a session.
"""

import os
import time
from pathlib import Path

import moving
from batches import batch, record
from connection import attempts
from scenes import coordinator_ready, create, produce, until_led, until_read_at_once
from share_fetch_scenes import ACCEPT, GAP, GROUP, REJECT, RELEASE, RENEW, batches
from share_scenes import LOADS, id_of, until_coordinated

TOPICS = ["shr-a", "shr-b"]
BATCHES, RECORDS = 4, 5
MEMBERS_MAX = 3
IS_RECORDED = bool(os.environ.get("REWRITE"))
# The first fetch of a topic waits for the topic's state, later ones only for another member's fetch.
FIRST_WAIT_MS, WAIT_MS = (2000, 400) if IS_RECORDED else (1000, 10)
# The time from the written state until the leader hears of it.
RELEASE_SECONDS = 0.1
# Ottla responds to the end of a session only once the records are released, so the next step must find them without a wait.
RELEASES_LATE = os.environ.get("BROKER") != "ottla"
# The steps, such as `2.5`, in which Kafka gave records. Such a fetch ends as soon as it has records, so it can wait for a slow disk.
KAFKA_LINES = [] if IS_RECORDED else Path(__file__).with_name("kafka-4.4.0-shares.txt").read_text().splitlines()
STEPS_WITH_RECORDS = {line.split()[0] for line in KAFKA_LINES if '"acquiredRecords"' in line}
RECORDS_WAIT_MS = 60_000


class Member:
    """A member, with everything that its client knows. It keeps one connection, to which its share session is bound."""

    def __init__(self, id):
        self.id, self.connection = id, None
        self.epochs = []
        # The next epoch of the share session, and its topics.
        self.session, self.topics = 0, set()
        # Ranges of records that the member has and has not acknowledged, by topic.
        self.acquired = {}
        # The delivery count with which a record came, by topic and offset.
        self.deliveries = {}


class ShareGroups(moving.Sequence):
    ids, leader_epochs = {}, {}
    usual = {"acknowledgeErrorCode": 0, "acquisitionLockTimeoutMs": 600_000, "assignment": None, "assignorName": "simple", "authorizedOperations": -2**31,
             "clientHost": "/127.0.0.1", "clientId": "wire", "currentLeader": {"leaderId": 0, "leaderEpoch": 0}, "heartbeatIntervalMs": 5000,
             "leaderEpoch": 0, "partitionIndex": 0, "rackId": None}

    def __init__(self, seed):
        super().__init__(seed)
        self.group, self.members, self.count = f"shr-{seed}", [], 0
        # Topics for which the group has a state, and topics whose state the partition's leader has read.
        self.initialized, self.loaded = set(), set()

    def play(self):
        (self.random.choice(self.STEPS) if self.members else ShareGroups.join)(self)

    def rests(self):
        """Releases all records before the broker stops. Whether a stopping broker still writes releases depends on time. Connections close
        last, because Kafka loses a release if another connection of the group closes while the last session ends."""
        for member in self.members:
            if member.session:
                self.fetch(member, ends=True)
        for member in self.members:
            if member.connection:
                member.connection.socket.close()
            member.connection = None
        self.loaded = set()

    def ask(self, what, api, version, body, member=None):
        if member is None:
            with self.scene.connect() as connection:
                answer = settled(connection, api, version, body)
        else:
            member.connection = member.connection or self.scene.connect()
            answer = member.connection.ask(api, version, body)
        self.note(f"{what} v{version}", told({name: topic for topic, name in self.ids.items()}, answer))
        return answer

    # ---- members

    def join(self):
        if len(self.members) < MEMBERS_MAX:
            self.count += 1
            self.members.append(Member(f"m{self.count}"))
            self.beat(self.members[-1], 0)

    def beat(self, member=None, epoch=None):
        member = member or self.random.choice(self.members)
        if epoch is None:
            epoch = self.random.choice(member.epochs) if member.epochs and self.is_one_in(4) else (member.epochs or [0])[-1]
            epoch = max(epoch + self.pick(*[0] * 9, 1, -1), 0)
        topics = [self.topic()] if epoch == 0 or self.is_one_in(6) else None
        answer = self.heartbeat(member.id, epoch, topics)
        if answer["errorCode"] == 0:
            member.epochs.append(answer["memberEpoch"])
            self.until_initialized(set(topics or ()) - self.initialized)

    def heartbeat(self, member, epoch, topics=None):
        return self.ask(f"{member} at {epoch}{'' if topics is None else ' wants ' + ' '.join(topics)}", "ShareGroupHeartbeat", 1, {
            "groupId": self.group, "memberId": member, "memberEpoch": epoch, "subscribedTopicNames": topics})

    def until_initialized(self, topics):
        if not topics:
            return
        with self.scene.connect() as connection:
            for _ in attempts():
                [group] = connection.ask("DescribeShareGroupOffsets", 1, {"groups": [{"groupId": self.group, "topics": None}]})["groups"]
                if topics <= {topic["topicName"] for topic in group["topics"]}:
                    self.initialized |= topics
                    return
                time.sleep(0.005)
        raise AssertionError(f"{self.group} has no state of {topics}")

    def strange(self):
        """A heartbeat of an unknown member."""
        self.heartbeat("x", max([1, *self.members[-1].epochs]))

    def leave(self):
        member = self.random.choice(self.members)
        if self.heartbeat(member.id, -1)["errorCode"] == 0:
            member.epochs = []

    # ---- records

    def fetch(self, member=None, ends=False):
        member = member or self.random.choice(self.members)
        epoch = -1 if ends else self.session_of(member) if member.topics <= self.loaded else 0
        # No releases here: the same fetch might get the records, or not. A topic with an acknowledgement is fetched too.
        said = self.said(member, *[] if ends else [RELEASE]) if epoch != 0 and self.is_one_in(2) else {}
        said = said if ends or set(said) <= self.loaded else {}
        wanted, forgotten = set(), set()
        if epoch == 0:
            wanted = {self.random.choice(sorted(self.initialized or TOPICS))}
        elif self.loaded and not ends and self.is_one_in(3):
            wanted = {self.random.choice(sorted(self.loaded))}
        elif member.topics and not ends and self.is_one_in(8):
            forgotten = {self.random.choice(sorted(member.topics))}
        wait_ms = WAIT_MS if wanted <= self.loaded else FIRST_WAIT_MS
        if f"{self.seed}.{self.step + 1}" in STEPS_WITH_RECORDS:
            wait_ms = RECORDS_WAIT_MS
        version = self.pick(1, 2, 2)
        body = {"groupId": self.group, "memberId": member.id, "shareSessionEpoch": epoch, "maxWaitMs": wait_ms,
                "minBytes": 1, "maxBytes": 1 << 20, "maxRecords": self.pick(500, 500, 3), "batchSize": self.pick(500, 4),
                "forgottenTopicsData": [{"topicId": self.ids[topic], "partitions": [0]} for topic in forgotten],
                "topics": self.topics(wanted, said)}
        body |= {"shareAcquireMode": self.pick(0, 0, 1)} if version >= 2 else {}
        label = f"{member.id} {'ends' if ends else 'fetches'} at {epoch}{words(wanted, said)}{''.join(f', not {topic}' for topic in forgotten)}"
        answer = self.ask(label, "ShareFetch", version, body, member)
        if answer["errorCode"]:
            return
        if not ends:  # A topic with an acknowledgement joins the session too.
            member.topics = wanted if epoch == 0 else (member.topics | wanted | set(said)) - forgotten
        member.session = 0 if ends else max(epoch, 0) + 1
        self.loaded |= wanted & self.initialized
        if ends:
            if RELEASES_LATE:
                self.until_released(member)
            member.acquired, member.deliveries, member.topics = {}, {}, set()
        names = {id: name for name, id in self.ids.items()}
        for topic in answer["responses"]:
            for part in topic["partitions"]:
                ranges = [(one["firstOffset"], one["lastOffset"]) for one in part["acquiredRecords"]]
                if ranges:
                    member.acquired.setdefault(names[topic["topicId"]], []).extend(ranges)
                for one in part["acquiredRecords"]:
                    offsets = range(one["firstOffset"], one["lastOffset"] + 1)
                    member.deliveries.setdefault(names[topic["topicId"]], {}).update(dict.fromkeys(offsets, one["deliveryCount"]))

    def until_released(self, member):
        """Waits until the end of a session has released the member's records. The state has a delivery once it is over."""
        topics = sorted(member.topics & set(member.deliveries))
        with self.scene.connect() as connection:
            for topic in topics:
                asked = {"groupId": self.group, "topics": [{"topicId": self.ids[topic], "partitions": [
                    {"partition": 0, "leaderEpoch": self.leader_epochs[topic]}]}]}
                for _ in range(200):
                    [state] = connection.ask("ReadShareGroupState", 0, asked)["results"][0]["partitions"]
                    if state["errorCode"] or all(is_over(state, *delivery) for delivery in member.deliveries[topic].items()):
                        break
                    time.sleep(0.005)
        time.sleep(RELEASE_SECONDS if topics else 0)

    def acknowledge(self):
        member = self.random.choice(self.members)
        if not member.session and not self.is_one_in(5):
            return self.fetch(member)
        epoch, said, version = self.session_of(member), self.said(member), self.pick(1, 2)
        renews = {"isRenewAck": self.is_one_in(6)} if version >= 2 else {}
        label = f"{member.id} {'renews' if renews.get('isRenewAck') else 'says'} at {epoch}{words((), said)}"
        answer = self.ask(label, "ShareAcknowledge", version, {
            "groupId": self.group, "memberId": member.id, "shareSessionEpoch": epoch, "topics": self.topics((), said)} | renews, member)
        member.session = epoch + 1 if answer["errorCode"] == 0 else member.session

    def end(self):
        self.fetch(ends=True)

    def session_of(self, member):
        return max(member.session + self.pick(*[0] * 9, 1, -1), 0)

    def topic(self):
        return self.pick("shr-a", "shr-a", "shr-b")

    def said(self, member, *not_now):
        """Acknowledgements by topic: mostly of the member's first records, at times of another member's records, or of nobody's."""
        owner = self.random.choice(self.members) if self.is_one_in(10) else member
        if not owner.acquired or self.is_one_in(10):
            return {self.topic(): [(3, 4, [ACCEPT])]}
        topic = self.random.choice(sorted(owner.acquired))
        ranges = owner.acquired[topic]
        first, last = ranges[0]
        until = min(last, first + self.pick(0, 2, 9)) + self.pick(*[0] * 12, 1)
        if owner is member and not self.is_one_in(6):
            ranges[:1] = [(until + 1, last)] if until < last else []
            if not ranges:
                del owner.acquired[topic]
        choices = [kind for kind in (ACCEPT, ACCEPT, RELEASE, RELEASE, REJECT, GAP) if kind not in not_now]
        kinds = [self.pick(*choices) for _ in range(until - first + 1)]
        said = [(first, until, kinds if self.is_one_in(4) else self.pick(*[kinds[:1]] * 12, [RENEW]))]
        return {topic: said + ([(until, until, [ACCEPT])] if self.is_one_in(15) else [])}

    def topics(self, wanted, said):
        return [{"topicId": self.ids[topic], "partitions": [{"partitionIndex": 0, "acknowledgementBatches": batches(said.get(topic, []))}]}
                for topic in sorted({*wanted, *said})]

    # ---- the group

    def describe(self):
        self.ask("described", "ShareGroupDescribe", 1, {"groupIds": [self.group]})

    def offsets(self):
        self.ask("offsets", "DescribeShareGroupOffsets", self.pick(0, 1), {"groups": [{"groupId": self.group, "topics": None}]})

    def move_offsets(self):
        topic, offset = self.topic(), self.pick(0, 3, 5, 19)
        answer = self.ask(f"{topic} moved to {offset}", "AlterShareGroupOffsets", 0, {"groupId": self.group, "topics": [
            {"topicName": topic, "partitions": [{"partitionIndex": 0, "startOffset": offset}]}]})
        if answer["errorCode"] == 0:
            self.initialized.add(topic)
            self.anew(topic)

    def forget_offsets(self):
        topic = self.topic()
        answer = self.ask(f"{topic} forgotten", "DeleteShareGroupOffsets", 0, {"groupId": self.group, "topics": [{"topicName": topic}]})
        if answer["errorCode"] == 0:
            self.initialized.discard(topic)
            self.anew(topic)

    def anew(self, topic):
        """The state of the topic was replaced. The leader still has the old one, and cannot write it any more."""
        self.loaded.discard(topic)
        for member in self.members:
            member.deliveries.pop(topic, None)

    STEPS = [join] * 3 + [beat] * 8 + [leave] * 3 + [fetch] * 12 + [acknowledge] * 8 + [
        strange, end, describe, describe, offsets, offsets, move_offsets, move_offsets, forget_offsets]


def is_over(state, offset, deliveries):
    return offset < state["startOffset"] or any(
        batch["firstOffset"] <= offset <= batch["lastOffset"] and batch["deliveryCount"] >= deliveries for batch in state["stateBatches"])


def settled(connection, api, version, body):
    for _ in attempts():
        answer = connection.ask(api, version, body)
        if answer.get("errorCode") not in LOADS:
            break
        time.sleep(0.005)
    return answer


def words(wanted, said):
    return "".join([f" {topic}" for topic in sorted(wanted)] + [
        f", {topic} {' '.join(f'{first}-{last}:' + ','.join(map(str, kinds)) for first, last, kinds in batches)}" for topic, batches in said.items()])


def told(names, value, key=""):
    """Replaces random ids of topics by names, and answers for one partition by short ones. `0-4x1` means that five records were acquired,
    with delivery count 1."""
    if key == "acquiredRecords":
        return " ".join(f"{one['firstOffset']}-{one['lastOffset']}x{one['deliveryCount']}" for one in value)
    if key == "assignment" and value is not None:
        return " ".join(sorted(f"{names[one['topicId']]}:{one['partitions']}" for one in value["topicPartitions"])) or "none"
    if isinstance(value, dict):
        return {inner: told(names, value[inner], inner) for inner in value}
    if isinstance(value, list):
        if key in ("responses", "topics") and all(len(one.get("partitions", ())) == 1 for one in value):
            return {names[one["topicId"]]: told(names, one["partitions"][0]) for one in sorted(value, key=lambda one: names[one["topicId"]])} or ""
        return [told(names, inner) for inner in value]
    return names.get(value, value)


def prepare(scene):
    coordinator_ready(scene)
    moving.until_loaded(scene, [f"shr-{seed}" for seed in range(moving.FIRST, moving.LAST + 1)])
    if not ShareGroups.ids:
        with scene.connect() as connection:
            for topic in TOPICS:
                create(scene, topic, retention_ms="-1")
                for _ in range(BATCHES):
                    connection.ask("Produce", 9, produce(topic, batch([record(index) for index in range(RECORDS)])))
            config = {"name": "share.auto.offset.reset", "configOperation": 0, "value": "earliest"}
            answer = connection.ask("IncrementalAlterConfigs", 1, {"validateOnly": False, "resources": [
                {"resourceType": GROUP, "resourceName": f"shr-{seed}", "configs": [config]} for seed in range(moving.FIRST, moving.LAST + 1)]})
            assert all(each["errorCode"] == 0 for each in answer["responses"]), answer
        ShareGroups.ids = {topic: id_of(scene, topic) for topic in TOPICS}
    with scene.connect() as connection:
        for topic in TOPICS:
            until_led(connection, topic, 0)
            until_read_at_once(scene, topic)
        known = connection.ask("Metadata", 12, {"topics": [{"name": topic} for topic in TOPICS], "allowAutoTopicCreation": False})["topics"]
    ShareGroups.leader_epochs = {topic["name"]: topic["partitions"][0]["leaderEpoch"] for topic in known}
    until_coordinated(scene, "shr-1", ShareGroups.ids["shr-a"], (0,))


SCENES = moving.scenes("shares", ShareGroups, prepare)
