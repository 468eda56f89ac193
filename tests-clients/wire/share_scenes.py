"""Share groups (KIP-932), request by request: the state that the share coordinator keeps for leaders of partitions."""

import base64
import time

import coverage
from batches import batch, record
from connection import attempts
from scenes import SOME_ID, coordinator_ready, create, produce

# The error codes of a coordinator that is being made or loads.
LOADS = {14, 15, 16}
UNSUPPORTED_VERSION = 35


def id_of(scene, topic):
    with scene.connect() as connection:
        return connection.ask("Metadata", 12, {"topics": [{"name": topic}]})["topics"][0]["topicId"]


def until_coordinated(scene, group, topic_id, partitions):
    """Waits until each partition has its share coordinator. Kafka makes the topic of the states first."""
    with scene.connect() as connection:
        for partition in partitions:
            key = {"keyType": 2, "coordinatorKeys": [f"{group}:{topic_id_text(topic_id)}:{partition}"]}
            summary = {"groupId": group, "topics": [{"topicId": topic_id, "partitions": [{"partition": partition}]}]}
            for _ in attempts():
                found = connection.ask("FindCoordinator", 6, key)["coordinators"][0]["errorCode"]
                answer = connection.ask("ReadShareGroupStateSummary", 1, summary)
                if found == 0 and answer["results"][0]["partitions"][0]["errorCode"] not in LOADS:
                    break
                time.sleep(0.02)
            else:
                raise AssertionError(f"nobody coordinates {key}")
    coverage.forget("FindCoordinator", 6, LOADS)
    coverage.forget("ReadShareGroupStateSummary", 1, LOADS)


def topic_id_text(topic_id):
    return base64.urlsafe_b64encode(topic_id.bytes).decode().rstrip("=")


def share_states(scene):
    create(scene, "shares", 2)
    topic, group = id_of(scene, "shares"), "share-states"
    until_coordinated(scene, group, topic, (0, 1))

    def ask(label, api, version, *partitions, topic_id=topic, group_id=group):
        body = {"groupId": group_id, "topics": [{"topicId": topic_id, "partitions": list(partitions)}]}
        return scene.ask(f"{label}, v{version}", api, version, body)

    def initialize(label, epoch, start=-1, partition=0, **more):
        ask(label, "InitializeShareGroupState", 0, {"partition": partition, "stateEpoch": epoch, "startOffset": start}, **more)

    def read(label, epoch, partition=0, **more):
        ask(label, "ReadShareGroupState", 0, {"partition": partition, "leaderEpoch": epoch}, **more)

    def write(label, state_epoch, leader_epoch, start, *batches, partition=0, version=1, complete=0, **more):
        batches = [{"firstOffset": first, "lastOffset": last, "deliveryState": state, "deliveryCount": count}
                   for first, last, state, count in batches]
        body = {"partition": partition, "stateEpoch": state_epoch, "leaderEpoch": leader_epoch, "startOffset": start,
                "stateBatches": batches} | ({"deliveryCompleteCount": complete} if version else {})
        ask(label, "WriteShareGroupState", version, body, **more)

    def summarize(label, partition=0, **more):
        for version in (0, 1):
            ask(label, "ReadShareGroupStateSummary", version, {"partition": partition, "leaderEpoch": 0}, **more)

    def delete(label, partition=0, **more):
        ask(label, "DeleteShareGroupState", 0, {"partition": partition}, **more)

    read("read before there is anything", 0)
    write("written before there is anything", 0, 0, 0)
    summarize("summary of nothing")
    delete("nothing deleted")
    initialize("a negative epoch", -1)
    initialize("a negative partition", 1, partition=-1)
    initialize("a partition too many", 1, partition=2)
    initialize("a topic that there is not", 1, topic_id=SOME_ID)
    initialize("begun", 2)
    summarize("summary of a beginning")
    read("read by the first leader", 3)
    write("written", 2, 3, 5, (5, 9, 2, 1), (10, 14, 0, 1), complete=5)
    write("written without a count", 2, 3, 5, (10, 11, 2, 2), version=0)
    write("written over", 2, 3, 5, (8, 12, 0, 1), (20, 20, 4, 5), complete=3)
    summarize("summary")
    read("read again", 3)
    read("read by the next leader", 4)
    write("written by the leader before", 2, 3, 6)
    read("read by the leader before", 3)
    write("written at an epoch before", 1, 4, 6)
    write("written at later epochs", 9, 9, 7)
    write("the start goes back", 2, 4, 1)
    read("what has come of it", 4)
    write("a negative leader epoch", 2, -1, 7)
    write("a negative state epoch", -1, 4, 7)
    write("a negative partition written", 2, 4, 7, partition=-1)
    read("a negative epoch read", -1)
    read("a negative partition read", 4, partition=-1)
    summarize("a negative partition summarized", partition=-1)
    delete("a negative partition deleted", partition=-1)
    read("a topic that there is not, read", 4, topic_id=SOME_ID)
    summarize("a topic that there is not, summarized", topic_id=SOME_ID)
    delete("a topic that there is not, deleted", topic_id=SOME_ID)
    initialize("begun anew at an epoch before", 1, 3)
    initialize("begun anew", 4, 3)
    read("read after a new beginning", 4)
    write("written after a new beginning", 2, 4, 7)
    summarize("summary of a new beginning")
    delete("deleted")
    summarize("summary of what is deleted")
    for api, versions in (("InitializeShareGroupState", (0,)), ("ReadShareGroupState", (0,)), ("WriteShareGroupState", (0, 1)),
                          ("DeleteShareGroupState", (0,)), ("ReadShareGroupStateSummary", (0, 1))):
        for version in versions:
            ask(f"{api} of no group", api, version, {"partition": 0}, group_id="")
            ask(f"{api} of no partition", api, version)
            scene.ask(f"{api} of no topic, v{version}", api, version, {"groupId": group, "topics": []})


MEMBER = "AAAAAAAAAAAAAAAAAAAAAQ"


def share_groups(scene):
    create(scene, "sgroup", 2)
    topic, group = id_of(scene, "sgroup"), "share-group"
    coordinator_ready(scene)
    with scene.connect() as connection:
        serve = {"feature": "share.version", "maxVersionLevel": 1, "upgradeType": 1}
        connection.ask("UpdateFeatures", 1, {"timeoutMs": 60_000, "featureUpdates": [serve]})
        for _ in attempts():
            described = connection.ask("ShareGroupDescribe", 1, {"groupIds": [group]})["groups"][0]
            if described["errorCode"] not in LOADS | {UNSUPPORTED_VERSION}:
                break
            time.sleep(0.02)
        coverage.forget("ShareGroupDescribe", 1, LOADS | {UNSUPPORTED_VERSION})
    until_coordinated(scene, group, topic, (0, 1))
    scene.connect().ask("Produce", 9, produce("sgroup", batch([record(delta) for delta in range(3)])))

    def beat(label, **more):
        body = {"groupId": group, "memberId": MEMBER, "memberEpoch": 0, "subscribedTopicNames": ["sgroup"]} | more
        return scene.ask(label, "ShareGroupHeartbeat", 1, body)

    def describe(label, *groups, **more):
        scene.ask(label, "ShareGroupDescribe", 1, {"groupIds": list(groups)} | more)

    def offsets(label, name=group, topics=None):
        for version in (0, 1):
            groups = [{"groupId": name, "topics": topics}]
            scene.ask(f"{label}, v{version}", "DescribeShareGroupOffsets", version, {"groups": groups})

    def alter(label, *partitions, name=group, topic="sgroup"):
        partitions = [{"partitionIndex": index, "startOffset": offset} for index, offset in partitions]
        body = {"groupId": name, "topics": [{"topicName": topic, "partitions": partitions}]}
        scene.ask(label, "AlterShareGroupOffsets", 0, body)

    def forget(label, *topics, name=group):
        body = {"groupId": name, "topics": [{"topicName": topic} for topic in topics]}
        scene.ask(label, "DeleteShareGroupOffsets", 0, body)

    def delete(label, *names):
        scene.ask(label, "DeleteGroups", 2, {"groupsNames": list(names)})

    describe("described before it is there", group, "")
    offsets("offsets before it is there")
    forget("offsets deleted before it is there", "sgroup")
    beat("no member", memberId="")
    beat("a long name of a member", memberId="x" * 37)
    beat("no group", groupId="")
    beat("an empty rack", rackId="")
    beat("no topics said", subscribedTopicNames=None)
    beat("no topics", subscribedTopicNames=[])
    beat("an epoch below all", memberEpoch=-2)
    beat("nobody there yet", memberEpoch=4)
    beat("leaves before it is there", memberEpoch=-1)
    beat("joins")
    with scene.connect() as connection:  # The member gets its partitions once they have a state.
        member = {"groupId": group, "memberId": MEMBER, "memberEpoch": 0, "subscribedTopicNames": ["sgroup"]}
        for _ in attempts():
            answer = connection.ask("ShareGroupHeartbeat", 1, member)
            if answer["assignment"]["topicPartitions"]:
                break
            member["memberEpoch"] = answer["memberEpoch"]
            time.sleep(0.02)
        else:
            raise AssertionError("nothing was assigned")
        epoch = answer["memberEpoch"]
    beat("is still there", memberEpoch=epoch, subscribedTopicNames=None)
    beat("says its topics again", memberEpoch=epoch)
    beat("the epoch before", memberEpoch=epoch - 1, subscribedTopicNames=None)
    beat("an epoch more", memberEpoch=epoch + 1)
    beat("another member", memberEpoch=epoch, memberId="AAAAAAAAAAAAAAAAAAAAAg")
    describe("described", group, "never-was", "", includeAuthorizedOperations=True)
    scene.ask("described as a classic one", "DescribeGroups", 6, {"groups": [group]})
    scene.ask("described as a consumer group", "ConsumerGroupDescribe", 1, {"groupIds": [group]})
    for label, filters in {"its type": {"typesFilter": ["share"]}, "its type and state": {"typesFilter": ["Share"], "statesFilter": ["Stable"]},
                           "another state": {"typesFilter": ["share"], "statesFilter": ["Empty"]}}.items():
        scene.ask(f"listed by {label}", "ListGroups", 5, filters)
    classic = {"groupId": group, "memberId": "", "protocolType": "consumer", "sessionTimeoutMs": 120_000, "rebalanceTimeoutMs": 120_000,
               "protocols": [{"name": "range", "metadata": b""}]}
    scene.ask("joined as a classic group", "JoinGroup", 5, classic)
    commit = {"groupId": group, "topics": [{"name": "sgroup", "partitions": [{"partitionIndex": 0, "committedOffset": 1}]}]}
    scene.ask("offsets committed", "OffsetCommit", 8, commit | {"generationIdOrMemberEpoch": -1})
    consumer = {"groupId": group, "memberId": MEMBER, "memberEpoch": 0, "rebalanceTimeoutMs": 120_000,
                "subscribedTopicNames": ["sgroup"], "topicPartitions": []}
    scene.ask("joined as a consumer group", "ConsumerGroupHeartbeat", 1, consumer)
    offsets("offsets of a beginning")
    alter("moved while somebody is in it", (0, 1))
    forget("offsets deleted while somebody is in it", "sgroup")
    delete("deleted while somebody is in it", group)
    beat("leaves", memberEpoch=-1)
    beat("leaves again", memberEpoch=-1)
    describe("described when empty", group)
    alter("moved", (0, 1), (1, 0), (7, 0))
    alter("moved to nowhere", (1, -1))
    alter("moved in a topic that there is not", (0, 0), topic="never-was")
    alter("moved in no group", (0, 0), name="")
    offsets("offsets after that")
    offsets("some offsets", topics=[{"topicName": "sgroup", "partitions": [0]}])
    forget("offsets deleted of no group", "sgroup", name="")
    forget("offsets deleted", "sgroup", "never-was")
    offsets("offsets when they are deleted")
    alter("moved in a new group", (0, 2), name="share-moved")
    describe("described as it was made", "share-moved")
    offsets("offsets as they were made", name="share-moved")
    scene.ask("a consumer in it", "ConsumerGroupHeartbeat", 1, consumer | {"groupId": "share-moved"})
    delete("deleted", group, "share-moved", "never-was")
    describe("described when deleted", group)


SCENES = [share_states, share_groups]
