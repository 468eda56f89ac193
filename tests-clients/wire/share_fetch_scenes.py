"""Records of share groups (KIP-932): sessions, fetches and acknowledgements, request by request."""

import time
import uuid

from batches import batch, record
from connection import attempts
from scenes import create, produce, until_read_at_once

GROUP = 32
A, B = "AAAAAAAAAAAAAAAAAAAAAQ", "AAAAAAAAAAAAAAAAAAAAAg"
ACCEPT, RELEASE, REJECT, RENEW, GAP = 1, 2, 3, 4, 0
SOME_ID = uuid.UUID(int=0x1234)


def joined(connection, group, topic, partitions=1):
    """Makes a group with a member that is assigned all partitions of the topic, from the log's beginning on."""
    feature = {"feature": "share.version", "maxVersionLevel": 2, "upgradeType": 1}
    connection.ask("UpdateFeatures", 1, {"timeoutMs": 60_000, "featureUpdates": [feature]})
    answer = connection.ask("IncrementalAlterConfigs", 1, {"validateOnly": False, "resources": [
        {"resourceType": GROUP, "resourceName": group,
         "configs": [{"name": "share.auto.offset.reset", "configOperation": 0, "value": "earliest"}]}]})
    assert answer["responses"][0]["errorCode"] == 0, answer
    member = {"groupId": group, "memberId": A, "memberEpoch": 0, "subscribedTopicNames": [topic]}
    for _ in attempts():
        connection.ask("FindCoordinator", 4, {"keyType": 0, "coordinatorKeys": [group]})  # This makes the topic of the coordinator.
        answer = connection.ask("ShareGroupHeartbeat", 1, member)
        assignment = answer["assignment"]
        if answer["errorCode"] == 0 and assignment and sum(len(one["partitions"]) for one in assignment["topicPartitions"]) == partitions:
            return
        if answer["errorCode"] == 0:
            member |= {"memberEpoch": answer["memberEpoch"]}
        time.sleep(0.05)
    raise AssertionError(f"{group} is given nothing: {answer}")


def id_of(connection, topic):
    return connection.ask("Metadata", 12, {"topics": [{"topicId": uuid.UUID(int=0), "name": topic}]})["topics"][0]["topicId"]


class Member:
    """A member with one share session. Each request is a line of the transcript."""

    def __init__(self, scene, connection, version, group, topic_id, name=A):
        self.scene, self.connection, self.version, self.name = scene, connection, version, name
        self.group, self.topic_id = group, topic_id

    def fetch(self, label, epoch, partitions=(0,), acks=None, **more):
        """`acks` has batches of (first, last, kinds) by partition."""
        acks = acks or {}
        topics = [{"topicId": self.topic_id, "partitions": [
            {"partitionIndex": index, "acknowledgementBatches": batches(acks.get(index, ()))}
            for index in sorted({*partitions, *acks})]}]
        body = {"groupId": self.group, "memberId": self.name, "shareSessionEpoch": epoch, "maxWaitMs": 20_000, "minBytes": 1,
                "maxBytes": 1 << 20, "maxRecords": 500, "batchSize": 500, "forgottenTopicsData": [],
                "topics": topics if partitions or acks else []} | more
        return self.note(label, "ShareFetch", body)

    def acknowledge(self, label, epoch, acks, **more):
        topics = [{"topicId": self.topic_id, "partitions": [
            {"partitionIndex": index, "acknowledgementBatches": batches(said)} for index, said in acks.items()]}]
        body = {"groupId": self.group, "memberId": self.name, "shareSessionEpoch": epoch, "topics": topics} | more
        return self.note(label, "ShareAcknowledge", body)

    def note(self, label, api, body):
        answer = self.connection.ask(api, self.version, body)
        self.scene.note(f"v{self.version} {label}", answer)
        return answer


def batches(said):
    return [{"firstOffset": first, "lastOffset": last, "acknowledgeTypes": list(kinds)} for first, last, kinds in said]


def share_fetches(scene):
    topic = create(scene, "shared")
    with scene.connect() as connection:
        for _ in range(3):
            connection.ask("Produce", 9, produce(topic, batch([record(index) for index in range(10)])))
        topic_id = id_of(connection, topic)
    until_read_at_once(scene, topic)
    for version in (1, 2):
        group = f"sf-{version}"
        with scene.connect() as connection, scene.connect() as other:
            joined(connection, group, topic)
            a = Member(scene, connection, version, group, topic_id)
            b = Member(scene, other, version, group, topic_id, B)
            a.fetch("no session yet", 1)
            a.fetch("the end of no session", -1, ())
            a.fetch("no group", 0, groupId=None)
            a.fetch("no member", 0, memberId=None)
            a.fetch("a member without a name", 0, memberId="")
            a.fetch("a member with a long name", 0, memberId="m" * 37)
            a.fetch("acknowledges at the beginning", 0, acks={0: [(0, 1, [ACCEPT])]})
            a.fetch("a topic that there is not", 0, maxWaitMs=100, topics=[
                {"topicId": SOME_ID, "partitions": [{"partitionIndex": 0, "acknowledgementBatches": []}]}])
            a.fetch("a partition that there is not", 0, (7,), maxWaitMs=100)
            a.fetch("begins", 0)
            a.fetch("nothing more", 1, (), maxWaitMs=100)
            a.fetch("the same again", 1, (), maxWaitMs=100)
            a.acknowledge("an epoch before", 1, {0: [(0, 1, [ACCEPT])]})
            a.acknowledge("as if it began", 0, {0: [(0, 1, [ACCEPT])]})
            b.acknowledge("without a session", 1, {0: [(0, 1, [ACCEPT])]})
            a.acknowledge("accepts", 2, {0: [(0, 4, [ACCEPT])]})
            a.acknowledge("accepts again", 3, {0: [(0, 4, [ACCEPT])]})
            a.acknowledge("one by one", 4, {0: [(5, 9, [ACCEPT, REJECT, GAP, RELEASE, ACCEPT])]})
            a.fetch("what was released", 5, ())
            a.acknowledge("reversed", 6, {0: [(12, 11, [ACCEPT])]})
            a.acknowledge("out of order", 7, {0: [(14, 15, [ACCEPT]), (10, 11, [ACCEPT])]})
            a.acknowledge("as many kinds as do not fit", 8, {0: [(10, 15, [ACCEPT, ACCEPT])]})
            a.acknowledge("no kind", 9, {0: [(10, 15, [])]})
            a.acknowledge("a kind that there is not", 10, {0: [(10, 15, [9])]})
            a.acknowledge("beyond what it has", 11, {0: [(10, 99, [ACCEPT])]})
            a.acknowledge("far beyond", 12, {0: [(90, 99, [ACCEPT])]})
            a.acknowledge("one good, one bad", 13, {0: [(10, 11, [ACCEPT]), (11, 12, [ACCEPT])]})
            a.acknowledge("nothing of it", 14, {0: []})
            a.acknowledge("a partition that there is not", 15, {7: [(0, 1, [ACCEPT])]})
            a.acknowledge("a topic that there is not", 16, {}, topics=[
                {"topicId": SOME_ID, "partitions": [{"partitionIndex": 0, "acknowledgementBatches": batches([(0, 1, [1])])}]}])
            a.acknowledge("renews without saying so", 17, {0: [(10, 11, [RENEW])]})
            b.fetch("another member finds nothing", 0, maxWaitMs=100)
            b.acknowledge("another member's records", 1, {0: [(10, 11, [ACCEPT])]})
            a.fetch("says it with a fetch", 18, (), acks={0: [(8, 8, [ACCEPT]), (10, 19, [ACCEPT])]}, maxWaitMs=100)
            a.fetch("says nonsense with a fetch", 19, (), acks={0: [(8, 8, [ACCEPT])]}, maxWaitMs=100)
            a.fetch("forgets the partition", 20, (), maxWaitMs=100,
                    forgottenTopicsData=[{"topicId": topic_id, "partitions": [0]}])
            a.fetch("and has it again", 21, maxWaitMs=100)
            a.fetch("the end", -1, (), acks={0: [(20, 29, [RELEASE])]})
            a.fetch("after the end", 22, ())
            b.fetch("what the other one had", 2, ())
            b.acknowledge("the end with the last records", -1, {0: [(20, 29, [ACCEPT])]})
            b.acknowledge("after the end", -1, {0: [(20, 29, [ACCEPT])]})


def share_fetches_of_today(scene):
    """The additions of version 2: a strict limit of records, and renewed locks."""
    topic = create(scene, "shared-today")
    with scene.connect() as connection:
        for _ in range(2):
            connection.ask("Produce", 9, produce(topic, batch([record(index) for index in range(10)])))
        topic_id = id_of(connection, topic)
        until_read_at_once(scene, topic)
        joined(connection, "sg-today", topic)
        a = Member(scene, connection, 2, "sg-today", topic_id)
        a.fetch("a way to acquire that there is not", 0, shareAcquireMode=7)
        a.fetch("three records and no more", 0, shareAcquireMode=1, maxRecords=3)
        a.fetch("the next three", 1, (), shareAcquireMode=1, maxRecords=3)
        a.fetch("at least three", 2, (), maxRecords=3)
        nothing = {"maxWaitMs": 0, "minBytes": 0, "maxBytes": 0, "maxRecords": 0}
        a.fetch("renews and wants records", 3, (), acks={0: [(0, 2, [RENEW])]}, isRenewAck=True)
        a.fetch("renews", 3, (), acks={0: [(0, 2, [RENEW])]}, isRenewAck=True, **nothing)
        a.acknowledge("renews some, accepts others", 4, {0: [(0, 2, [RENEW, ACCEPT, RENEW])]}, isRenewAck=True)
        a.acknowledge("renews what it has no more", 5, {0: [(1, 1, [RENEW])]}, isRenewAck=True)
        a.fetch("no records are wanted", 6, (), maxRecords=0)
        a.fetch("no bytes are wanted", 7, (), maxBytes=0)
        a.fetch("the end", -1, ())


def share_connections(scene):
    """A member loses its records when its connection ends. The next member gets them at once, as a second delivery."""
    topic = create(scene, "shared-connections")
    with scene.connect() as connection, scene.connect() as waiting:
        connection.ask("Produce", 9, produce(topic, batch([record(index) for index in range(10)])))
        topic_id = id_of(connection, topic)
        joined(connection, "sg-connections", topic)
        b = Member(scene, waiting, 2, "sg-connections", topic_id, B)
        with scene.connect() as leaving:
            a = Member(scene, leaving, 2, "sg-connections", topic_id)
            a.fetch("has them", 0)
            b.fetch("has nothing", 0, maxWaitMs=100)
        b.fetch("has them after the other one", 1, ())


SCENES = [share_fetches, share_fetches_of_today, share_connections]
