"""A broker with an authorizer: how each API answers clients with and without the right to it.

Every client is User:ANONYMOUS here, so clients are told apart by their addresses: 127.0.0.1 may do everything, and each case has
an address of its own. Played by the suite `wire-access`; `limits.py` has the configuration. The list of rights is the table by
which the broker itself decides.
"""

import os
import re
import struct
import time
from pathlib import Path

from batches import batch, record
from connection import Closed, Connection, attempts
from scenes import NO_ID, SOME_ID, coordinator_ready, create, fetch, join, list_offsets, produce

# As Kafka writes SOME_ID.
SOME_ID_TEXT = "AAAAAAAAAAAAAAAAAAASNA"
TABLE = Path(__file__).resolve().parents[2] / "crates/broker-services/src/required_acl_permissions.rs"
TYPES = {"Topic": 2, "Group": 3, "Cluster": 4, "TransactionalId": 5, "DelegationToken": 6, "User": 7}
OPERATIONS = ["Unknown", "Any", "All", "Read", "Write", "Create", "Delete", "Alter", "Describe", "ClusterAction", "DescribeConfigs",
              "AlterConfigs", "IdempotentWrite", "CreateTokens", "DescribeTokens", "TwoPhaseCommit"]
ANY, LITERAL, PREFIXED = 1, 3, 4
DENY, ALLOW = 2, 3
# The resources of every case, and a second topic.
TOPIC, OTHER, GROUP, PRODUCER = "seen", "second", "readers", "writer"
NAMES = {"Topic": TOPIC, "Group": GROUP, "Cluster": "kafka-cluster", "TransactionalId": PRODUCER}


def entry(resource, operation, host, name=None, pattern=LITERAL, permission=ALLOW, principal="User:ANONYMOUS"):
    return {"resourceType": TYPES[resource], "resourceName": name or NAMES[resource], "resourcePatternType": pattern,
            "principal": principal, "host": host, "operation": OPERATIONS.index(operation), "permissionType": permission}


def administrator():
    """An entry by which clients from 127.0.0.1 may do everything. The broker itself has that address."""
    return [entry(resource, "All", "127.0.0.1", "kafka-cluster" if resource == "Cluster" else "*") for resource in TYPES]


EVERYTHING = {"resourceTypeFilter": ANY, "resourceNameFilter": None, "patternTypeFilter": ANY, "principalFilter": None,
              "hostFilter": None, "operation": ANY, "permissionType": ANY}


def put(scene, entries):
    """Makes entries without a line in the transcript. Returns once both broker and controller know them."""
    with scene.connect() as connection:
        answer = connection.ask("CreateAcls", 3, {"creations": administrator() + entries})
        assert all(result["errorCode"] == 0 for result in answer["results"]), answer
    wanted = {tuple(each.values()) for each in administrator() + entries}
    for address in (scene.address, os.environ["CONTROLLER"]):
        with Connection(address, scene.schemas) as connection:
            until(lambda: wanted <= known(connection))


def until(holds):
    for _ in attempts():
        if holds():
            return
        time.sleep(0.02)
    raise AssertionError("the entries are not as they were made")


def known(connection):
    return {(resource["resourceType"], resource["resourceName"], resource["patternType"], acl["principal"], acl["host"],
             acl["operation"], acl["permissionType"])
            for resource in connection.ask("DescribeAcls", 3, EVERYTHING)["resources"] for acl in resource["acls"]}


def prepared(scene):
    """Makes topics, a group and a transactional id, unless an earlier scene has. Returns the id of the topic."""
    put(scene, [])
    with scene.connect() as connection:
        known_topics = {topic["name"] for topic in connection.ask("Metadata", 12, {"topics": None})["topics"]}
    for name in (TOPIC, OTHER):
        if name not in known_topics:
            create(scene, name, retention_ms="-1")
    coordinator_ready(scene)
    with scene.connect() as connection:
        connection.ask("OffsetCommit", 8, {"groupId": GROUP, "generationIdOrMemberEpoch": -1, "topics": [
            {"name": name, "partitions": [{"partitionIndex": 0, "committedOffset": 1, "committedMetadata": ""}]} for name in (TOPIC, OTHER)]})
        for _ in attempts():
            if connection.ask("InitProducerId", 4, {"transactionalId": PRODUCER, "transactionTimeoutMs": 60_000,
                                                    "producerId": -1, "producerEpoch": -1})["errorCode"] == 0:
                break
            connection.ask("FindCoordinator", 4, {"keyType": 1, "coordinatorKeys": [PRODUCER]})
            time.sleep(0.05)
        return connection.ask("Metadata", 12, {"topics": [{"name": TOPIC}]})["topics"][0]["topicId"]


# Fields with names that an answer may reveal. Names of configurations are no secret.
NAMED = {"name", "topic", "topicName", "groupId", "transactionalId", "resourceName"}


def told(answer):
    """All error codes in an answer, and all names."""
    codes, names = set(), set()

    def look(value):
        if isinstance(value, list):
            for each in value:
                look(each)
        elif isinstance(value, dict):
            for key, inner in value.items():
                if key.lower().endswith("errorcode"):
                    codes.add(inner)
                elif key in NAMED and inner:
                    names.add(inner)
                elif key not in ("configs", "brokers", "apiKeys"):
                    look(inner)
    look(answer)
    return {"codes": sorted(codes), "names": sorted(names)}


def asked(scene, api, version, body, host, address=None):
    try:
        with Connection(address or scene.address, scene.schemas, source=host) as connection:
            return connection.ask(api, version, body)
    except Closed:
        return "closed"
    except TimeoutError:
        raise AssertionError(f"{api} from {host} has no answer")


def note(scene, label, answer):
    scene.note(label, answer if isinstance(answer, str) else told(answer))


# ---- the first entries

def without_entries(scene):
    """`allow.everyone.if.no.acl.found` counts only for resources without any entry, whomever an entry names."""
    create(scene, "free")
    create(scene, "taken")
    alone = "127.0.9.1"
    for name in ("free", "taken"):
        note(scene, f"{name}, before", asked(scene, "Fetch", 12, fetch(name, 0), alone))
    cluster_for_all = entry("Cluster", "All", "*", principal="User:*")
    with scene.connect() as connection:
        answer = connection.ask("CreateAcls", 3, {"creations": [cluster_for_all, entry("Topic", "Read", "*", "taken", principal="User:other")]})
        assert all(result["errorCode"] == 0 for result in answer["results"]), answer
        until(lambda: len(known(connection)) == 2)
    for name in ("free", "taken"):
        note(scene, f"{name}, when another may read taken", asked(scene, "Fetch", 12, fetch(name, 0), alone))
    put(scene, [])
    with scene.connect() as connection:
        connection.ask("DeleteAcls", 3, {"filters": [EVERYTHING | {"principalFilter": "User:*"}]})
        until(lambda: not any(each[3] == "User:*" for each in known(connection)))
    note(scene, "free, when another may read all", asked(scene, "Fetch", 12, fetch("free", 0), alone))


# ---- each API of the table

def rights():
    """The lines of both tables: API, versions, resource, operation, and the effect if the right is missing."""
    tables = re.findall(r"pub static (OF_BROKERS|OF_CONTROLLERS).*?required_permissions!\[(.*?)\n\];", TABLE.read_text(), re.S)
    line = re.compile(r"^    (\w+)(?: \[(\d+)\.\.=(\S+)\])? (\w+) (\w+) (\w+)(?: \w+)?,$", re.M)
    return {name: [{"api": api, "since": int(since or 0), "until": int(until) if until.isdigit() else None, "resource": resource,
                    "operation": operation, "lack": lack}
                   for api, since, until, resource, operation, lack in line.findall(lines)] for name, lines in tables}


def requests(topic_id):
    """A request of each API that names all resources of its rights, and changes nothing."""
    part = {"partitionIndex": 0}
    never = "never-was"
    transaction = {"transactionalId": PRODUCER, "producerId": 0, "producerEpoch": 7}
    member = {"groupId": GROUP, "memberId": "nobody", "generationId": 1}
    own_state = {"groupId": GROUP, "topics": [{"topicId": topic_id, "partitions": [{"partition": 9}]}]}
    marker = {"producerId": 0, "producerEpoch": 7, "transactionResult": False, "coordinatorEpoch": 0,
              "topics": [{"name": never, "partitionIndexes": [0]}]}
    configured = [{"resourceType": kind, "resourceName": name} for kind, name in ((2, TOPIC), (4, "0"), (32, GROUP))]
    offsets = [{"name": TOPIC, "partitions": [{"partitionIndex": 0, "committedOffset": 1, "committedMetadata": ""}]}]
    return {
        "Produce": (12, produce(TOPIC, batch([record(0)]))),
        "Fetch": (12, fetch(TOPIC, 0, maxWaitMs=0)),
        "ListOffsets": (8, list_offsets(TOPIC, -1)),
        "Metadata": (12, {"topics": [{"name": TOPIC}], "includeTopicAuthorizedOperations": True}),
        "OffsetCommit": (9, {"groupId": GROUP, "generationIdOrMemberEpoch": -1, "topics": offsets}),
        "OffsetFetch": (9, {"groups": [{"groupId": GROUP, "topics": [{"name": TOPIC, "partitionIndexes": [0]}]}]}),
        "FindCoordinator": (5, {"keyType": 0, "coordinatorKeys": [GROUP]}),
        "JoinGroup": (9, join(GROUP, "nobody")),
        "Heartbeat": (4, member),
        "LeaveGroup": (5, {"groupId": GROUP, "members": [{"memberId": "nobody"}]}),
        "SyncGroup": (5, member | {"protocolType": "consumer", "protocolName": "range"}),
        "DescribeGroups": (6, {"groups": [GROUP], "includeAuthorizedOperations": True}),
        "ListGroups": (5, {}),
        "DeleteRecords": (2, {"timeoutMs": 60_000, "topics": [{"name": TOPIC, "partitions": [{"partitionIndex": 0, "offset": 0}]}]}),
        "InitProducerId": (4, {"transactionalId": PRODUCER, "transactionTimeoutMs": 0, "producerId": -1, "producerEpoch": -1}),
        "OffsetForLeaderEpoch": (4, {"replicaId": -2, "topics": [
            {"topic": TOPIC, "partitions": [{"partition": 0, "currentLeaderEpoch": -1, "leaderEpoch": 0}]}]}),
        "AddPartitionsToTxn": (3, {"v3AndBelowTransactionalId": PRODUCER, "v3AndBelowProducerId": 0, "v3AndBelowProducerEpoch": 7,
                                   "v3AndBelowTopics": [{"name": TOPIC, "partitions": [0]}]}),
        "AddOffsetsToTxn": (4, transaction | {"groupId": GROUP}),
        "EndTxn": (4, transaction | {"committed": False}),
        "WriteTxnMarkers": (1, {"markers": [marker]}),
        "TxnOffsetCommit": (4, transaction | {"groupId": GROUP, "generationIdOrMemberEpoch": -1, "topics": offsets}),
        "DescribeAcls": (3, EVERYTHING | {"principalFilter": "User:nobody"}),
        "DescribeConfigs": (4, {"resources": [each | {"configurationKeys": ["no.such"]} for each in configured]}),
        "IncrementalAlterConfigs": (1, {"validateOnly": True, "resources": configured}),
        "AlterConfigs": (2, {"validateOnly": True, "resources": configured}),
        "AlterReplicaLogDirs": (2, {"dirs": [{"path": "/never/was", "topics": [{"name": TOPIC, "partitions": [0]}]}]}),
        "DescribeLogDirs": (4, {"topics": [{"topic": TOPIC, "partitions": [0]}]}),
        "DeleteGroups": (2, {"groupsNames": [GROUP]}),
        "OffsetDelete": (0, {"groupId": GROUP, "topics": [{"name": TOPIC, "partitions": [{"partitionIndex": 9}]}]}),
        "DescribeClientQuotas": (1, {"components": [], "strict": False}),
        "DescribeUserScramCredentials": (0, {"users": [{"name": "nobody"}]}),
        "DescribeCluster": (1, {"endpointType": 1, "includeClusterAuthorizedOperations": True}),
        "DescribeProducers": (0, {"topics": [{"name": TOPIC, "partitionIndexes": [0]}]}),
        "DescribeTransactions": (0, {"transactionalIds": [PRODUCER]}),
        "ListTransactions": (1, {"durationFilter": -1}),
        "ConsumerGroupHeartbeat": (1, {"groupId": GROUP, "memberId": "nobody", "memberEpoch": 5, "rebalanceTimeoutMs": -1,
                                       "subscribedTopicNames": [TOPIC]}),
        "ConsumerGroupDescribe": (1, {"groupIds": [GROUP], "includeAuthorizedOperations": True}),
        "StreamsGroupHeartbeat": (0, {"groupId": GROUP, "memberId": "nobody", "memberEpoch": 5}),
        "StreamsGroupDescribe": (0, {"groupIds": [GROUP]}),
        "StreamsGroupTopologyDescriptionUpdate": (0, {"groupId": GROUP, "memberId": "nobody"}),
        "ListConfigResources": (1, {"resourceTypes": [16]}),
        "DescribeTopicPartitions": (0, {"topics": [{"name": TOPIC}], "responsePartitionLimit": 1}),
        "ShareFetch": (1, {"groupId": GROUP, "memberId": "nobody", "shareSessionEpoch": 5}),
        "ShareAcknowledge": (1, {"groupId": GROUP, "memberId": "nobody", "shareSessionEpoch": 5}),
        "ShareGroupHeartbeat": (1, {"groupId": GROUP, "memberId": "nobody", "memberEpoch": 5, "subscribedTopicNames": [TOPIC]}),
        "ShareGroupDescribe": (1, {"groupIds": [GROUP]}),
        "InitializeShareGroupState": (0, own_state), "ReadShareGroupState": (0, own_state), "WriteShareGroupState": (0, own_state),
        "DeleteShareGroupState": (0, own_state), "ReadShareGroupStateSummary": (0, own_state),
        "DescribeShareGroupOffsets": (0, {"groups": [{"groupId": GROUP, "topics": [{"topicName": TOPIC, "partitions": [0]}]}]}),
        "AlterShareGroupOffsets": (0, {"groupId": GROUP, "topics": [{"topicName": TOPIC, "partitions": [part | {"startOffset": 0}]}]}),
        "DeleteShareGroupOffsets": (0, {"groupId": GROUP, "topics": [{"topicName": TOPIC}]}),
        "CreateTopics": (7, {"validateOnly": True, "timeoutMs": 60_000, "topics": [
            {"name": TOPIC, "numPartitions": 1, "replicationFactor": 1, "assignments": [], "configs": []}]}),
        "DeleteTopics": (6, {"timeoutMs": 60_000, "topics": [{"name": None, "topicId": SOME_ID}, {"name": never}]}),
        "CreateAcls": (3, {"creations": [entry("Cluster", "Read", "*", "no-cluster")]}),
        "DeleteAcls": (3, {"filters": [EVERYTHING | {"principalFilter": "User:nobody"}]}),
        "CreatePartitions": (3, {"validateOnly": True, "timeoutMs": 60_000, "topics": [{"name": TOPIC, "count": 1}]}),
        "ElectLeaders": (2, {"electionType": 0, "timeoutMs": 60_000, "topicPartitions": [{"topic": never, "partitions": [0]}]}),
        "AlterPartitionReassignments": (1, {"timeoutMs": 60_000, "topics": [
            {"name": never, "partitions": [{"partitionIndex": 0, "replicas": [0]}]}]}),
        "ListPartitionReassignments": (0, {"timeoutMs": 60_000}),
        "AlterClientQuotas": (1, {"validateOnly": True, "entries": [{"entity": [{"entityType": "user", "entityName": "x"}], "ops": []}]}),
        "AlterUserScramCredentials": (0, {"deletions": [{"name": "nobody", "mechanism": 1}], "upsertions": []}),
        "UpdateFeatures": (1, {"timeoutMs": 60_000, "validateOnly": True, "featureUpdates": []}),
        "UnregisterBroker": (0, {"brokerId": 9}),
        "UnregisterController": (0, {"controllerId": 9}),
        "DescribeQuorum": (2, {"topics": [{"topicName": "__cluster_metadata", "partitions": [{"partitionIndex": 0}]}]}),
        "AddRaftVoter": (0, {"clusterId": "another", "timeoutMs": 1000, "voterId": 9, "voterDirectoryId": SOME_ID, "listeners": []}),
        "RemoveRaftVoter": (0, {"clusterId": "another", "voterId": 9, "voterDirectoryId": SOME_ID}),
    }


def others(topic_id):
    """Requests that need a right which those of `requests` do not, by API, resource and operation."""
    transaction = {"transactionalId": PRODUCER, "producerId": 0, "producerEpoch": 7}
    in_transaction = batch([record(0)], producer=(5, 0, 0), attributes=16)
    key = lambda kind, name: (5, {"keyType": kind, "coordinatorKeys": [name]})
    no_id = {"transactionalId": None, "transactionTimeoutMs": 0, "producerId": -1, "producerEpoch": -1}
    topology = {"epoch": 0, "subtopologies": [{"subtopologyId": "0", "sourceTopics": [TOPIC]}]}
    return {
        ("Produce", "TransactionalId", "Write"): (11, produce(TOPIC, in_transaction, transactionalId=PRODUCER)),
        ("Fetch", "Cluster", "ClusterAction"): (12, fetch(TOPIC, 0, maxWaitMs=0, replicaId=2)),
        ("Metadata", "Cluster", "Describe"): (9, {"topics": [], "includeClusterAuthorizedOperations": True}),
        ("FindCoordinator", "TransactionalId", "Describe"): key(1, PRODUCER),
        ("FindCoordinator", "Cluster", "ClusterAction"): (6, key(2, f"{GROUP}:{SOME_ID_TEXT}:0")[1]),
        ("InitProducerId", "Cluster", "IdempotentWrite"): (4, no_id),
        ("AddPartitionsToTxn", "Cluster", "ClusterAction"): (4, {"transactions": [
            transaction | {"verifyOnly": True, "topics": [{"name": TOPIC, "partitions": [0]}]}]}),
        ("OffsetForLeaderEpoch", "Cluster", "ClusterAction"): None,  # A client that may describe the topic does not need this right.
        ("StreamsGroupHeartbeat", "Topic", "Describe"): (0, {"groupId": GROUP, "memberId": "nobody", "memberEpoch": 0, "topology": topology}),
        # These requests make topics, so they are in `single_requests` and `passed_on`.
        ("Metadata", "Cluster", "Create"): None, ("Metadata", "Topic", "Create"): None,
        ("StreamsGroupHeartbeat", "Cluster", "Create"): None, ("StreamsGroupHeartbeat", "Topic", "Create"): None,
        # A broker's loggers.
        ("IncrementalAlterConfigs", "Cluster", "AlterConfigs"): (1, {"validateOnly": True, "resources": [
            {"resourceType": kind, "resourceName": "0", "configs": []} for kind in (4, 8)]}),
    }


def of_controllers():
    """Requests that only nodes send. Each names another cluster, or a broker that does not exist."""
    stranger = {"brokerId": 9, "brokerEpoch": 5}
    return {
        "Fetch": (17, {"clusterId": "another", "replicaState": {"replicaId": 9, "replicaEpoch": -1}, "maxWaitMs": 0, "minBytes": 0,
                       "maxBytes": 1, "topics": []}),
        "Vote": (1, {"clusterId": "another", "topics": []}),
        "BeginQuorumEpoch": (0, {"clusterId": "another", "topics": []}),
        "EndQuorumEpoch": (0, {"clusterId": "another", "topics": []}),
        "FetchSnapshot": (0, {"clusterId": "another", "replicaId": 9, "topics": []}),
        "AlterPartition": (3, stranger | {"topics": [{"topicId": SOME_ID, "partitions": []}]}),
        "BrokerRegistration": (4, {"brokerId": 9, "clusterId": "another", "incarnationId": SOME_ID, "listeners": [], "features": []}),
        "BrokerHeartbeat": (1, stranger),
        "AllocateProducerIds": (0, stranger),
        "AssignReplicasToDirs": (0, stranger | {"directories": []}),
        "UpdateRaftVoter": (0, {"clusterId": "another", "currentLeaderEpoch": 1, "voterId": 9, "voterDirectoryId": SOME_ID,
                                "listeners": [], "kRaftVersionFeature": {}}),
        "DescribeCluster": (1, {"endpointType": 2, "includeClusterAuthorizedOperations": True}),
    }


def cases(right):
    """The cases of one right: a name, and entries whose host is filled in later. Only `elsewhere` has a host of its own."""
    resource, operation = right["resource"], right["operation"]
    held = lambda **more: entry(resource, operation, None, **more)
    # This operation implies none that an API asks for.
    wrong = entry(resource, "CreateTokens", None)
    yield "none", []
    yield "wrong", [wrong]
    yield "held", [held()]
    yield "denied", [held(), held(permission=DENY)]
    if resource != "Cluster":
        yield "prefix", [held(name=NAMES[resource][:3], pattern=PREFIXED)]
        yield "all", [held(name="*")]
    yield "elsewhere", [held() | {"host": "127.9.9.9"}]


def every_right(scene):
    topic_id = prepared(scene)
    bodies, tables, more = (requests(topic_id), of_controllers()), rights(), others(topic_id)
    entries, plays = [], []
    for table, lines in tables.items():
        is_controller = table == "OF_CONTROLLERS"
        for number, right in enumerate(lines):
            api = right["api"]
            # A broker passes a client's change on to a controller, with the client's address.
            address = os.environ["CONTROLLER"] if is_controller and api in bodies[1] else None
            body = bodies[1 if address else 0].get(api)
            if not is_controller or api == "IncrementalAlterConfigs" and right["resource"] == "Cluster":
                body = more.get((api, right["resource"], right["operation"]), body)
            if body is None or (right["until"] is not None and body[0] > right["until"]) or body[0] < right["since"]:
                continue
            beside = [line for line in lines if line["api"] == api and line is not right and line["lack"] in ("FailsRequest", "FailsResource")
                      and line["since"] <= body[0]]
            for place, (name, held) in enumerate(cases(right)):
                host = f"127.{100 * is_controller + 10 + place}.{number // 200 + 1}.{number % 200 + 1}"
                entries += [{**each, "host": each["host"] or host} for each in held]
                entries += [entry(line["resource"], line["operation"], host) for line in beside
                            if (line["resource"], line["operation"]) != (right["resource"], right["operation"])]
                where = "controller, " if address else ""
                label = f"{where}{api}, {right['operation']} {right['resource']}, {name}"
                plays.append((label, api, *body, host, address))
    put(scene, entries)
    with scene.connect() as connection:  # The first question makes the topic of the coordinator.
        version, share_coordinator = more["FindCoordinator", "Cluster", "ClusterAction"]
        until(lambda: connection.ask("FindCoordinator", version, share_coordinator)["coordinators"][0]["errorCode"] == 0)
    # Requests that delete something come last, since others ask about it.
    for label, api, version, body, host, address in sorted(plays, key=lambda play: play[1] in ("DeleteGroups", "DeleteShareGroupOffsets")):
        note(scene, label, asked(scene, api, version, body, host, address))


# ---- single requests

def single_requests(scene):
    """Requests with special cases: resources that do not exist, none named, or several at once."""
    topic_id = prepared(scene)
    missing, more = "missing", "127.0.8"
    create_tp = lambda name, **other: {"timeoutMs": 60_000, "topics": [
        {"name": name, "numPartitions": 1, "replicationFactor": 1, "assignments": [], "configs": []}]} | other
    init = {"transactionalId": None, "transactionTimeoutMs": 0, "producerId": -1, "producerEpoch": -1}
    transactional = batch([record(0)], producer=(5, 0, 0), attributes=16)
    idempotent = batch([record(0)], producer=(5000, 0, 0))
    topic, group, cluster = (lambda operation, **other: ("Topic", operation, other)), (lambda operation, **other: ("Group", operation, other)), \
        (lambda operation, **other: ("Cluster", operation, other))
    plays = [
        ("metadata of a missing topic", [], "Metadata", 12, {"topics": [{"name": missing}], "allowAutoTopicCreation": False}),
        ("metadata of all", [topic("Read")], "Metadata", 12, {"topics": None}),
        ("metadata makes a topic", [topic("Describe", name=missing)], "Metadata", 12,
         {"topics": [{"name": missing}], "allowAutoTopicCreation": True}),
        ("metadata by id", [], "Metadata", 12, {"topics": [{"topicId": topic_id, "name": None}]}),
        ("metadata by an unknown id", [], "Metadata", 12, {"topics": [{"topicId": SOME_ID, "name": None}]}),
        ("produce without answer", [], "Produce", 9, produce(TOPIC, batch([record(0)]), acks=0)),
        ("produce in a transaction", [topic("Write")], "Produce", 9, produce(TOPIC, transactional, transactionalId=PRODUCER)),
        ("produce idempotently", [topic("Write")], "Produce", 9, produce(TOPIC, idempotent)),
        ("fetch of a follower", [topic("Read")], "Fetch", 12, fetch(TOPIC, 0, replicaId=2)),
        ("fetch of an unknown id", [], "Fetch", 13, {"maxWaitMs": 0, "minBytes": 0, "maxBytes": 9, "sessionEpoch": -1, "topics": [
            {"topicId": SOME_ID, "partitions": [{"partition": 0, "fetchOffset": 0, "partitionMaxBytes": 9}]}]}),
        ("fetch, read denied by a prefix", [topic("Read", name="*"), topic("Read", name="se", pattern=PREFIXED, permission=DENY)],
         "Fetch", 12, fetch(TOPIC, 0, maxWaitMs=0)),
        ("metadata, read allowed and denied", [topic("Read"), topic("Read", permission=DENY)], "Metadata", 12, {"topics": [{"name": TOPIC}]}),
        ("offsets of all topics", [group("Describe")], "OffsetFetch", 8, {"groups": [{"groupId": GROUP, "topics": None}]}),
        ("groups", [], "ListGroups", 4, {}),
        ("create, config untold", [topic("Create", name="xa", pattern=PREFIXED)], "CreateTopics", 7, create_tp("xa1")),
        ("create, config told", [topic("Create", name="xb"), topic("DescribeConfigs", name="xb")], "CreateTopics", 7, create_tp("xb")),
        ("create by the right to the cluster", [cluster("Create")], "CreateTopics", 7, create_tp("xc")),
        ("create twice", [], "CreateTopics", 7, {"timeoutMs": 60_000, "topics": create_tp("xd")["topics"] * 2}),
        ("delete what may only be seen", [topic("Describe")], "DeleteTopics", 6, {"timeoutMs": 60_000, "topics": [{"name": TOPIC}]}),
        ("delete by id what may be seen", [topic("Describe")], "DeleteTopics", 6,
         {"timeoutMs": 60_000, "topics": [{"name": None, "topicId": topic_id}]}),
        ("delete by id what may not be seen", [], "DeleteTopics", 6, {"timeoutMs": 60_000, "topics": [{"name": None, "topicId": topic_id}]}),
        ("delete what is missing", [topic("Delete", name="gone")], "DeleteTopics", 6, {"timeoutMs": 60_000, "topics": [{"name": "gone"}]}),
        ("delete what is missing without a right", [], "DeleteTopics", 6, {"timeoutMs": 60_000, "topics": [{"name": "gone"}]}),
        ("an id for a producer, some topic", [topic("Write", name="q", pattern=PREFIXED)], "InitProducerId", 4, init),
        ("an id for a producer, no topic", [topic("Write", name="q", pattern=PREFIXED), topic("Write", name="*", permission=DENY)],
         "InitProducerId", 4, init),
        ("an id for a producer, idempotent", [cluster("IdempotentWrite")], "InitProducerId", 4, init),
        ("partitions for a transaction, one denied", [("TransactionalId", "Write", {}), topic("Write")], "AddPartitionsToTxn", 3,
         {"v3AndBelowTransactionalId": PRODUCER, "v3AndBelowProducerId": 0, "v3AndBelowProducerEpoch": 7,
          "v3AndBelowTopics": [{"name": name, "partitions": [0]} for name in (TOPIC, OTHER)]}),
        ("partitions for a transaction, as a broker", [("TransactionalId", "Write", {})], "AddPartitionsToTxn", 4, {"transactions": []}),
        ("markers, as an administrator", [cluster("Alter")], "WriteTxnMarkers", 1, {"markers": []}),
        ("join a consumer group", [group("Read", name="new")], "ConsumerGroupHeartbeat", 1,
         {"groupId": "new", "memberId": "m", "memberEpoch": 0, "rebalanceTimeoutMs": 9000, "subscribedTopicNames": [TOPIC], "topicPartitions": []}),
        ("cluster, operations", [], "DescribeCluster", 1, {"endpointType": 1, "includeClusterAuthorizedOperations": True}),
        ("several configurations", [topic("DescribeConfigs")], "DescribeConfigs", 4, {"resources": [
            {"resourceType": kind, "resourceName": name, "configurationKeys": ["no.such"]} for kind, name in ((2, TOPIC), (2, OTHER), (4, "0"), (32, "g"))]}),
        ("log directories before errors had a place", [], "DescribeLogDirs", 1, {"topics": None}),
    ]
    address = lambda place: f"{more}.{place + 1}"
    put(scene, [entry(resource, operation, address(place), **other)
                for place, (_, held, *_) in enumerate(plays) for resource, operation, other in held])
    for place, (label, _, api, version, body) in enumerate(plays):
        if body.get("acks") == 0:
            with Connection(scene.address, scene.schemas, source=address(place)) as connection:
                connection.send(connection.frame(api, version, body))
                scene.note(label, connection.fate())
            continue
        note(scene, label, asked(scene, api, version, body, address(place)))


def operations(scene):
    """Answers that have the client's allowed operations as bits."""
    prepared(scene)
    some, none = "127.0.7.1", "127.0.7.2"
    put(scene, [entry("Topic", "Write", some), entry("Topic", "AlterConfigs", some), entry("Group", "Delete", some),
                entry("Cluster", "Describe", some), entry("Cluster", "Create", some), entry("Topic", "Describe", none)])
    for host in (some, none):
        who = "some" if host == some else "few"
        answer = asked(scene, "Metadata", 10, {"topics": [{"name": TOPIC}], "includeClusterAuthorizedOperations": True,
                                               "includeTopicAuthorizedOperations": True}, host)
        scene.note(f"{who}, metadata", [answer["clusterAuthorizedOperations"], answer["topics"][0]["topicAuthorizedOperations"]])
        answer = asked(scene, "DescribeCluster", 1, {"endpointType": 1, "includeClusterAuthorizedOperations": True}, host)
        scene.note(f"{who}, cluster", answer["clusterAuthorizedOperations"])
        answer = asked(scene, "DescribeTopicPartitions", 0, {"topics": [{"name": TOPIC}], "responsePartitionLimit": 1}, host)
        scene.note(f"{who}, partitions", answer["topics"][0]["topicAuthorizedOperations"])
        answer = asked(scene, "DescribeGroups", 5, {"groups": [GROUP], "includeAuthorizedOperations": True}, host)
        scene.note(f"{who}, group", answer["groups"][0]["authorizedOperations"])


# ---- the entries themselves

def entries(scene):
    prepared(scene)
    good = entry("Topic", "Read", "*", "one", principal="User:made")

    def make(label, *creations, version=3):
        scene.ask(f"create, {label}", "CreateAcls", version, {"creations": creations})

    def remove(label, version=3, **more):
        answer = asked(scene, "DeleteAcls", version, {"filters": [EVERYTHING | {"principalFilter": "User:made"} | more]}, None)
        for result in answer["filterResults"]:
            result["matchingAcls"] = sorted(list(acl.values()) for acl in result["matchingAcls"])
        scene.note(f"delete, {label}", answer)

    def find(label, version=3, **more):
        answer = asked(scene, "DescribeAcls", version, EVERYTHING | {"principalFilter": "User:made"} | more, None)
        found = sorted([resource["resourceType"], resource["resourceName"], resource["patternType"], *acl.values()]
                       for resource in answer["resources"] for acl in resource["acls"])
        scene.note(f"describe, {label}", {"errorCode": answer["errorCode"], "found": found})

    make("one", good)
    make("the same again, and twice", good, good, good | {"resourceName": "two"}, good | {"resourceName": "two"})
    make("nothing")
    for version in (1, 2, 3):
        make(f"v{version}", good | {"resourceName": f"v{version}"}, version=version)
    for label, change in [
        ("any type", {"resourceType": 1}), ("no such type", {"resourceType": 9}), ("any pattern", {"resourcePatternType": 1}),
        ("match", {"resourcePatternType": 2}), ("no such pattern", {"resourcePatternType": 9}), ("any operation", {"operation": 1}),
        ("no such operation", {"operation": 99}), ("any permission", {"permissionType": 1}), ("no such permission", {"permissionType": 9}),
        ("no name", {"resourceName": ""}), ("no type of principal", {"principal": "made"}), ("half a principal", {"principal": "User:"}),
        ("no host", {"host": ""}), ("a name as host", {"host": "host.example"}), ("a range", {"host": "10.0.0.0/8"}),
        ("a range of IPv6", {"host": "2001:db8::/32"}), ("no range", {"host": "10.0.0.0/33"}), ("no range of IPv6", {"host": "::/129"}),
        ("half a range", {"host": "10.0.0.0/"}), ("a range without an address", {"host": "a/8"}),
        ("another cluster", {"resourceType": 4, "resourceName": "mine"}),
        ("an operation of another type", {"operation": 13}), ("unknown type", {"resourceType": 0}),
    ]:
        make(label, good | change)
    make("right and wrong together", good | {"resourceName": "right"}, good | {"host": ""}, good | {"operation": 1})
    make("a prefix", good | {"resourceName": "on", "resourcePatternType": PREFIXED})
    make("all topics", good | {"resourceName": "*"})
    find("all")
    for version in (1, 2, 3):
        find(f"v{version}", version, resourceNameFilter="one")
    for label, change in [
        ("literal", {"patternTypeFilter": LITERAL, "resourceNameFilter": "one"}), ("match", {"patternTypeFilter": 2, "resourceNameFilter": "one"}),
        ("prefixed", {"patternTypeFilter": PREFIXED}), ("by host", {"hostFilter": "10.0.0.0/8"}), ("by operation", {"operation": 13}),
        ("no such type", {"resourceTypeFilter": 9}), ("unknown type", {"resourceTypeFilter": 0}), ("denied", {"permissionType": DENY}),
    ]:
        if label != "unknown type":
            find(label, **change)
    remove("by name", resourceNameFilter="two")
    remove("again", resourceNameFilter="two")
    remove("match", patternTypeFilter=2, resourceNameFilter="one")
    remove("no such type", resourceTypeFilter=9)
    remove("no such operation", operation=99)
    for version in (1, 2, 3):
        remove(f"v{version}", version, resourceNameFilter=f"v{version}")
    remove("all that is left")


# ---- requests that a broker passes on

def envelope(connection, api, version, body, principal="User:ANONYMOUS", host="127.0.6.9", kind=None):
    kind, name = principal.split(":")
    compact = lambda text: bytes([len(text) + 1]) + text.encode()
    who = struct.pack(">h", 0) + compact(kind) + compact(name) + b"\0\0"
    inner = connection.frame(api, version, body)[4:]
    return {"requestData": inner, "requestPrincipal": who, "clientHostAddress": bytes(map(int, host.split(".")))}


def passed_on(scene):
    """A controller judges the client's name and address, not the broker's, but the broker needs a right of its own."""
    prepared(scene)
    near, broker, nobody = "127.0.6.9", "127.0.6.1", "127.0.6.2"
    put(scene, [entry("Topic", "Create", near, "passed", PREFIXED), entry("Cluster", "ClusterAction", broker),
                entry("Cluster", "Alter", nobody), entry("Topic", "Create", "*", "rooted", permission=DENY, principal="User:*"),
                entry("Cluster", "Create", "*", permission=DENY, principal="User:root"),
                entry("Topic", "Create", "*", "for-a", principal="User:a")])

    def ask(label, name, source=broker, api="CreateTopics", body=None, **who):
        body = body or {"timeoutMs": 60_000, "validateOnly": True, "topics": [
            {"name": name, "numPartitions": 1, "replicationFactor": 1, "assignments": [], "configs": []}]}
        with Connection(os.environ["CONTROLLER"], scene.schemas, source=source) as connection:
            asked = envelope(connection, api, 12 if api == "Metadata" else 7, body, **who)
            answer = connection.ask("Envelope", 0, asked)
            inner = answer["responseData"]
            if inner is None:
                return scene.note(label, {"errorCode": answer["errorCode"]})
            scene.note(label, told(scene.schemas.response(api).decode(7, inner[5:])))

    ask("of a client with the right", "passed1")
    ask("of a client from elsewhere", "passed1", host="127.0.6.8")
    ask("of a client without the right", "other")
    ask("of a super user, though it is denied", "rooted", principal="User:root")
    ask("of somebody else, though it is denied", "rooted", principal="User:a")
    ask("of a client by name", "for-a", principal="User:a")
    ask("of a client by another type", "for-a", principal="Group:a")
    ask("by a broker without the right", "passed1", source=nobody)
    ask("of what is not passed on", "passed1", api="Metadata", body={"topics": []})


SCENES = [without_entries, single_requests, operations, every_right, entries, passed_on]
