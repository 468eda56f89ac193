"""Random requests to consumer groups: members send heartbeats with their epoch, an older one or none, claim their partitions or more,
leave, come back and change their protocol. The coordinator moves in between.

Played by the suite `wire-members`. Its broker assigns at once with `range`, and waits for members for ten minutes, so no answer depends on
time or on the order of a hash map. For the same reason a group has at most one member of the classic protocol, so that none waits for
another. Beside others that member has an instance id, since `range` sorts by ids, and the broker's own ids are random.
"""

import struct
import time

import coverage
import moving
from connection import attempts
from scenes import coordinator_ready, create
from share_scenes import LOADS

TOPICS = ["mem-a", "mem-b"]
PARTITIONS = {"mem-a": 4, "mem-b": 2}
PATIENCE = 600_000
# What Ottla tells a member that waits for partitions, where Kafka has the configured interval (docs/differences.md).
WAITING_INTERVAL_MS = 100


def subscription(topics, owned):
    """The subscription of a consumer of the classic protocol, version 1."""
    text = lambda value: struct.pack(">h", len(value)) + value.encode()
    numbers = lambda values: struct.pack(f">i{len(values)}i", len(values), *values)
    return (struct.pack(">hi", 1, len(topics)) + b"".join(map(text, topics)) + struct.pack(">i", -1)
            + struct.pack(">i", len(owned)) + b"".join(text(topic) + numbers(partitions) for topic, partitions in owned.items()))


def assigned(content):
    """Reads an assignment of the classic protocol: partitions by topic. It is sorted, as Kafka's order is that of a hash map."""
    count, at, topics = struct.unpack(">i", content[2:6])[0], 6, {}
    for _ in range(count):
        length = struct.unpack(">h", content[at:at + 2])[0]
        name, at = content[at + 2:at + 2 + length].decode(), at + 2 + length
        partitions = struct.unpack(">i", content[at:at + 4])[0]
        topics[name] = sorted(struct.unpack(f">{partitions}i", content[at + 4:at + 4 + 4 * partitions]))
        at += 4 + 4 * partitions
    return dict(sorted(topics.items()))


class Member:
    """A member, with everything that its client knows."""

    def __init__(self, id, instance, is_classic=False):
        self.id, self.instance, self.is_classic = id, instance, is_classic
        self.epochs, self.owned = [], {}

    def epoch(self):
        return self.epochs[-1] if self.epochs else 0


class Members(moving.Sequence):
    ids = {}

    def __init__(self, seed):
        super().__init__(seed)
        self.group, self.members, self.count = f"mem-{seed}", [], 0

    def play(self):
        first = Members.classic_join if self.is_one_in(5) else Members.join
        (self.random.choice(self.STEPS) if self.members else first)(self)

    def ask(self, what, api, version, body):
        with self.scene.connect() as connection:
            for _ in attempts():
                answer = connection.ask(api, version, body)
                if not LOADS & coverage.codes(answer):
                    break
                time.sleep(0.01)
        if answer.get("heartbeatIntervalMs") == WAITING_INTERVAL_MS:
            answer["heartbeatIntervalMs"] = 5000
        self.note(f"{what} v{version}", self.named(answer))
        return answer

    def named(self, value):
        """Replaces random ids by names. Members of the consumer protocol have ids of their own choice, which stay."""
        if isinstance(value, dict):
            value = {key: assigned(inner) if key in ("assignment", "memberAssignment") and isinstance(inner, bytes) and inner else inner
                     for key, inner in value.items()}
            return {key: self.named("classic" if key in ("memberId", "leader") and inner and len(inner) > 5 else inner)
                    for key, inner in value.items()}
        if isinstance(value, list):
            return [self.named(inner) for inner in value]
        return next((name for name, id in self.ids.items() if id == value), value)

    def member(self, classic=None):
        found = [member for member in self.members if classic is None or member.is_classic == classic]
        return self.random.choice(found) if found else None

    def epoch_of(self, member):
        """Mostly the last epoch that the member was told."""
        epoch = self.random.choice(member.epochs) if member.epochs and self.pick(*[False] * 4, True) else member.epoch()
        return epoch + self.pick(*[0] * 9, 1, -1)

    def owned(self, member):
        owned = dict(member.owned)
        if owned and self.pick(*[False] * 5, True):
            owned.popitem()
        if self.pick(*[False] * 8, True):
            owned["mem-a"] = list(range(PARTITIONS["mem-a"]))
        return [{"topicId": self.ids[topic], "partitions": partitions} for topic, partitions in owned.items()]

    # ---- the consumer protocol

    def beat(self, member=None, epoch=None):
        member = member or self.member(classic=False)
        if member is None:
            return
        epoch = max(self.epoch_of(member), 0) if epoch is None else epoch
        body = {"groupId": self.group, "memberId": member.id, "memberEpoch": epoch, "instanceId": member.instance, "rebalanceTimeoutMs": -1,
                "subscribedTopicNames": None, "topicPartitions": None}
        if epoch == 0 or self.pick(*[False] * 4, True):
            body |= {"rebalanceTimeoutMs": PATIENCE, "subscribedTopicNames": self.pick(TOPICS[:1], TOPICS[:1], TOPICS, []), "topicPartitions": []}
        if epoch != 0:
            body |= {"topicPartitions": self.pick(None, self.owned(member), self.owned(member))}
        answer = self.ask(f"{self.called(member)} at {epoch}", "ConsumerGroupHeartbeat", 1, body)
        if answer["errorCode"]:
            return
        member.is_classic = False
        member.epochs.append(answer["memberEpoch"])
        if answer["assignment"]:
            names = {id: name for name, id in self.ids.items()}
            member.owned = dict(sorted((names[topic["topicId"]], topic["partitions"]) for topic in answer["assignment"]["topicPartitions"]))

    def called(self, member):
        return f"{member.id if len(member.id) < 5 else 'the classic one'}{'/' + member.instance if member.instance else ''}"

    def join(self):
        if len(self.members) >= 4 or any(member.is_classic and not member.instance for member in self.members):
            return
        self.count += 1
        member = Member(f"m{self.count}", self.pick(None, None, "i", "j"))
        self.beat(member, 0)
        if member.epochs:
            self.members = [known for known in self.members if not member.instance or known.instance != member.instance] + [member]

    def leave(self):
        member = self.member(classic=False)
        if member is None:
            return
        epoch = self.pick(-1, -2) if member.instance else self.pick(-1, -1, -1, -2)
        answer = self.ask(f"{self.called(member)} leaves with {epoch}", "ConsumerGroupHeartbeat", 1, {
            "groupId": self.group, "memberId": member.id, "memberEpoch": epoch, "instanceId": member.instance, "rebalanceTimeoutMs": -1,
            "subscribedTopicNames": None, "topicPartitions": None})
        if answer["errorCode"] == 0 and epoch == -1:
            self.members.remove(member)

    # ---- the classic protocol

    def classic_join(self):
        member = self.member(classic=True)
        version = self.pick(3, 5, 9)
        if member is None:
            version = self.pick(5, 9) if self.members else version
            member = Member("", self.pick("i", "j") if self.members or version >= 5 and self.is_one_in(2) else None, is_classic=True)
        content = subscription(self.pick(TOPICS[:1], TOPICS), member.owned if self.pick(True, False) else {})
        protocols = [{"name": name, "metadata": content} for name in self.pick(["range"], ["range", "sticky"], ["range", "sticky"])]
        body = {"groupId": self.group, "sessionTimeoutMs": PATIENCE, "rebalanceTimeoutMs": PATIENCE, "memberId": member.id,
                "protocolType": self.pick(*["consumer"] * 7, "connect"), "protocols": protocols}
        body |= {"groupInstanceId": member.instance} if version >= 5 else {}
        answer = self.ask(f"{self.called(member)} joins", "JoinGroup", version, body)
        if answer["errorCode"] == 79:  # MEMBER_ID_REQUIRED: the member has to join again with this id.
            member.id = answer["memberId"]
            answer = self.ask(f"{self.called(member)} joins", "JoinGroup", version, body | {"memberId": member.id})
        if answer["errorCode"] in (25, 82):  # The member is unknown, or fenced by another one.
            self.members = [known for known in self.members if known is not member]
        if answer["errorCode"]:
            return
        member.id = answer["memberId"]
        member.epochs.append(answer["generationId"])
        self.members = [known for known in self.members if known is not member and not (member.instance and known.instance == member.instance)] + [member]

    def classic_sync(self):
        member = self.member(classic=True)
        if member:
            self.ask("sync", "SyncGroup", 5, self.classic(member) | {"protocolType": "consumer", "protocolName": self.pick(*["range"] * 5, "sticky"),
                                                                      "assignments": []})

    def classic_beat(self):
        member = self.member(classic=True)
        if member:
            self.ask("beat", "Heartbeat", 4, self.classic(member))

    def classic(self, member):
        return {"groupId": self.group, "generationId": self.epoch_of(member), "memberId": member.id, "groupInstanceId": member.instance}

    def send_away(self):
        member = self.member()
        answer = self.ask(f"{self.called(member)} is sent away", "LeaveGroup", 5, {"groupId": self.group, "members": [
            {"memberId": "" if member.instance and self.pick(True, False) else member.id, "groupInstanceId": member.instance}]})
        if answer["members"] and answer["members"][0]["errorCode"] == 0:
            self.members.remove(member)

    # ---- offsets and looks

    def commit(self):
        member, topic = self.member(), self.pick(*TOPICS)
        partitions = sorted({self.pick(0, 1), self.pick(*(member.owned.get(topic) or [0]))})
        version = self.pick(8, 9, 9, 10)
        named = {"topicId": self.ids[topic]} if version >= 10 else {"name": topic}
        self.ask(f"{self.called(member)} commits {topic}-{partitions}", "OffsetCommit", version, {
            "groupId": self.group, "memberId": member.id, "generationIdOrMemberEpoch": self.epoch_of(member), "groupInstanceId": member.instance,
            "topics": [named | {"partitions": [{"partitionIndex": index, "committedOffset": self.step} for index in partitions]}]})

    def committed(self):
        member = self.member()
        asked = self.pick({"memberId": None, "memberEpoch": -1}, {"memberId": member.id, "memberEpoch": self.epoch_of(member)})
        self.ask("committed", "OffsetFetch", 9, {"requireStable": True, "groups": [
            {"groupId": self.group, "topics": [{"name": topic, "partitionIndexes": [0, 1]} for topic in TOPICS]} | asked]})

    def describe(self):
        self.ask("described", "ConsumerGroupDescribe", 1, {"groupIds": [self.group]})

    def describe_classic(self):
        self.ask("described as classic", "DescribeGroups", 6, {"groups": [self.group]})

    STEPS = [beat] * 12 + [join] * 4 + [leave] * 2 + [classic_join] * 4 + [classic_sync] * 3 + [classic_beat] * 3 + [
        send_away, commit, commit, commit, committed, describe, describe, describe_classic]


def prepare(scene):
    coordinator_ready(scene)
    moving.until_loaded(scene, [f"mem-{seed}" for seed in range(moving.FIRST, moving.LAST + 1)])
    with scene.connect() as connection:
        ask = lambda: connection.ask("Metadata", 12, {"topics": [{"name": name} for name in TOPICS], "allowAutoTopicCreation": False})["topics"]
        if any(topic["errorCode"] for topic in ask()):
            for name, partitions in PARTITIONS.items():
                create(scene, name, partitions)
        Members.ids = {topic["name"]: topic["topicId"] for topic in ask()}


SCENES = moving.scenes("members", Members, prepare)
