"""Groups whose coordinator assigns the partitions (KIP-848), request by request, and how groups change between the protocols."""

import struct
import time

import coverage
from admin_scenes import until
from connection import attempts
from scenes import coordinator_ready, create

MEMBER = "AAAAAAAAAAAAAAAAAAAAAQ"
LOADS = {14, 15, 16}


def consumer_groups(scene):
    create(scene, "cgroup", 2)
    with scene.connect() as connection:
        for _ in attempts():  # Kafka makes the offsets topic first.
            answer = connection.ask("ConsumerGroupDescribe", 0, {"groupIds": ["cg-0"]})
            found = connection.ask("FindCoordinator", 4, {"keyType": 0, "coordinatorKeys": ["cg-0"]})
            if found["coordinators"][0]["errorCode"] == 0 and answer["groups"][0]["errorCode"] not in LOADS:
                break
            time.sleep(0.02)
    coverage.forget("ConsumerGroupDescribe", 0, LOADS)
    for version in (0, 1):
        group = f"cg-{version}"

        def beat(label, **more):
            body = {"groupId": group, "memberId": MEMBER, "memberEpoch": 0, "rebalanceTimeoutMs": 120_000,
                    "subscribedTopicNames": ["cgroup"], "topicPartitions": []} | more
            return scene.ask(f"v{version} {label}", "ConsumerGroupHeartbeat", version, body)

        def describe(label, *groups):
            scene.ask(f"v{version} {label}", "ConsumerGroupDescribe", version, {"groupIds": list(groups)})

        describe("described before it is there", group)
        beat("no group", groupId="")
        beat("no time to rebalance", rebalanceTimeoutMs=-1)
        beat("no topics", subscribedTopicNames=None)
        beat("partitions at the beginning", topicPartitions=None)
        beat("an assignor that there is not", serverAssignor="sticky")
        beat("an epoch below all", memberEpoch=-3)
        beat("nobody there yet", memberEpoch=4)
        joined = beat("joins")
        known = {"memberEpoch": joined["memberEpoch"], "subscribedTopicNames": None, "rebalanceTimeoutMs": -1}
        beat("is still there", **known, topicPartitions=None)
        beat("an epoch more", **known | {"memberEpoch": joined["memberEpoch"] + 1}, topicPartitions=None)
        beat("another member", **known, memberId="AAAAAAAAAAAAAAAAAAAAAg", topicPartitions=None)
        describe("described", group, "never-was", "")
        beat("leaves", **known | {"memberEpoch": -1}, topicPartitions=None)
        beat("leaves again", **known | {"memberEpoch": -1}, topicPartitions=None)
        describe("described when empty", group)


def texts(*values):
    return b"".join(struct.pack(">h", len(value)) + value.encode() for value in values)


def subscription(topic, *owned):
    """The subscription of a consumer of the classic protocol, version 1."""
    owned = struct.pack(">i", 1) + texts(topic) + struct.pack(f">i{len(owned)}i", len(owned), *owned) if owned else struct.pack(">i", 0)
    return struct.pack(">hi", 1, 1) + texts(topic) + struct.pack(">i", -1) + owned


def assignment(topic, *partitions, user_data=None):
    """The assignment of a consumer of the classic protocol, version 1."""
    end = struct.pack(">i", -1) if user_data is None else struct.pack(">i", len(user_data)) + user_data
    return struct.pack(">hi", 1, 1) + texts(topic) + struct.pack(f">i{len(partitions)}i", len(partitions), *partitions) + end


class ClassicMember:
    """A static member, so that its assignment does not depend on a random id."""

    def __init__(self, scene, group, instance, topic):
        self.scene, self.group, self.instance, self.topic = scene, group, instance, topic
        self.id, self.generation = "", -1

    def body(self, *owned):
        return {"groupId": self.group, "sessionTimeoutMs": 120_000, "rebalanceTimeoutMs": 120_000, "memberId": self.id, "groupInstanceId": self.instance,
                "protocolType": "consumer", "protocols": [{"name": "range", "metadata": subscription(self.topic, *owned)}]}

    def took(self, answer):
        if answer["errorCode"] == 0:
            self.id, self.generation = answer["memberId"], answer["generationId"]

    def join(self, label, *owned):
        self.took(self.scene.ask(label, "JoinGroup", 9, self.body(*owned)))

    def sync(self, label, **assignments):
        self.scene.ask(label, "SyncGroup", 5, self.known() | {"protocolType": "consumer", "protocolName": "range", "assignments": [
            {"memberId": id, "assignment": content} for id, content in assignments.get("all", {}).items()]})

    def known(self):
        return {"groupId": self.group, "generationId": self.generation, "memberId": self.id, "groupInstanceId": self.instance}

    def beat(self, label):
        self.scene.ask(label, "Heartbeat", 4, self.known())

    def commit(self, label, partition, offset, generation=None):
        known = self.known()
        known["generationIdOrMemberEpoch"] = known.pop("generationId") if generation is None else generation
        known.pop("generationId", None)
        self.scene.ask(label, "OffsetCommit", 9, known | {"topics": [
            {"name": self.topic, "partitions": [{"partitionIndex": partition, "committedOffset": offset}]}]})


def together(one, other):
    """Two members join at the same time, since neither is answered before the other has joined."""
    with one.scene.connect() as first, other.scene.connect() as second:
        first.send(first.frame("JoinGroup", 9, one.body()))
        until(one.scene, "DescribeGroups", 5, {"groups": [one.group]}, lambda found: found["groups"][0]["groupState"] == "PreparingRebalance")
        other.took(second.ask("JoinGroup", 9, other.body()))
        one.took(first.answer("JoinGroup", 9))


def groups_that_change_their_protocol(scene):
    create(scene, "changing", 4)
    coordinator_ready(scene)
    a, b = (ClassicMember(scene, "changes", instance, "changing") for instance in ("a", "b"))
    a.join("a joins")
    together(b, a)
    # Only the leader's assignment counts. Either of them may lead, so both send the same one.
    shares = [{"memberId": a.id, "assignment": assignment("changing", 0, 1)}, {"memberId": b.id, "assignment": assignment("changing", 2, 3)}]
    with scene.connect() as first, scene.connect() as second:
        for connection, member in ((first, a), (second, b)):
            connection.send(connection.frame("SyncGroup", 5, member.known() | {
                "protocolType": "consumer", "protocolName": "range", "assignments": shares}))
        first.answer("SyncGroup", 5), second.answer("SyncGroup", 5)
    b.sync("b has its part")
    a.commit("a commits", 0, 5)

    def beat(label, epoch, **more):
        return scene.ask(label, "ConsumerGroupHeartbeat", 1, {
            "groupId": "changes", "memberId": MEMBER, "memberEpoch": epoch, "instanceId": "c", "rebalanceTimeoutMs": -1,
            "subscribedTopicNames": None, "topicPartitions": None} | more)

    def look(moment):
        with scene.connect() as connection:
            found = connection.ask("ConsumerGroupDescribe", 1, {"groupIds": ["changes"]})["groups"][0]
            found["members"].sort(key=lambda member: member["instanceId"])
            scene.note(f"{moment}: described", found)
            listed = connection.ask("ListGroups", 5, {"statesFilter": [], "typesFilter": []})["groups"]
            scene.note(f"{moment}: listed", [group for group in listed if group["groupId"] == "changes"])

    look("classic")
    joins = {"rebalanceTimeoutMs": 120_000, "subscribedTopicNames": ["changing"], "topicPartitions": [], "serverAssignor": "range"}
    epoch = beat("c joins with the consumer protocol", 0, **joins)["memberEpoch"]
    look("taken along")
    for member in (a, b):
        member.beat(f"{member.instance} is called")
        member.commit(f"{member.instance} commits meanwhile", 0 if member is a else 2, 6)
        member.sync(f"{member.instance} syncs meanwhile")
    a.join("a joins again, with what it has", 0, 1)
    a.sync("a hears what it keeps")
    a.beat("a is to join once more")
    b.join("b joins again, with nothing")
    b.sync("b hears what it gets")
    a.join("a joins once more")
    a.sync("a hears the same")
    a.beat("a is done")
    b.beat("b waits, or is done")
    beat("c gets its part", epoch)
    look("mixed")
    a.commit("a commits with the generation before", 0, 7, a.generation - 1)
    a.commit("a commits in a generation to come", 0, 8, a.generation + 1)
    beat("c leaves", -1)
    look("classic again")
    a.beat("a is called back")
    together(a, b)
    scene.note("they have a generation of their own", {"a": a.generation, "b": b.generation})
    scene.ask("what was committed is there", "OffsetFetch", 9, {"requireStable": True, "groups": [
        {"groupId": "changes", "memberEpoch": -1, "topics": [{"name": "changing", "partitionIndexes": [0, 2]}]}]})


def groups_that_stay_classic(scene):
    """Groups that cannot change to the consumer protocol."""
    create(scene, "staying", 2)
    coordinator_ready(scene)

    def taken_along(label, group):
        scene.ask(label, "ConsumerGroupHeartbeat", 1, {
            "groupId": group, "memberId": MEMBER, "memberEpoch": 0, "rebalanceTimeoutMs": 120_000, "subscribedTopicNames": ["staying"], "topicPartitions": []})

    for label, content in (("an assignor with data of its own", assignment("staying", 0, user_data=b"mine")), ("no assignment at all", b"what?")):
        member = ClassicMember(scene, f"stays, {label}", "a", "staying")
        member.join(f"{label}: joined")
        member.sync(f"{label}: synced", all={member.id: content})
        taken_along(label, member.group)
    with scene.connect() as connection:
        other = {"groupId": "stays, connect", "sessionTimeoutMs": 120_000, "rebalanceTimeoutMs": 120_000, "memberId": "", "protocolType": "connect",
                 "protocols": [{"name": "compatible", "metadata": b"\0\1"}]}
        connection.ask("JoinGroup", 3, other)
    taken_along("members that are no consumers", "stays, connect")


SCENES = [consumer_groups, groups_that_change_their_protocol, groups_that_stay_classic]
