"""What a node is asked when its memory is tested: for each API, private query and HTTP route either the request with the largest
response, or the reason why its response does not grow with the cluster. Long lists in requests are generated from the schemas.
"""

import json
import struct
import sys
import uuid
from pathlib import Path

from nodes import ROOT

sys.path.append(str(Path(__file__).resolve().parents[1] / "wire"))

from schema import Message, array_size, unsigned_varint

TOPIC, GROUP, TRANSACTION = "orders.0", "group.0", "transaction.0"
# The partitions of this topic have a record of 30 MiB, of almost 4 MiB and of almost 1 MiB, whose text is six times as long.
BLOBS = "blobs"
QUERY_TAG = 0x0774_6C72
TOPIC_RESOURCE = 2

NOT_GROWING = {
    "it has a result for each entry of the request, or only one": """
        AddOffsetsToTxn AddPartitionsToTxn AddRaftVoter AllocateProducerIds AlterClientQuotas AlterConfigs AlterPartition
        AlterPartitionReassignments AlterReplicaLogDirs AlterShareGroupOffsets AlterUserScramCredentials ApiVersions
        AssignReplicasToDirs BeginQuorumEpoch BrokerHeartbeat BrokerRegistration ControllerRegistration CreateAcls
        CreateDelegationToken CreatePartitions DeleteGroups DeleteRecords DeleteShareGroupOffsets DeleteShareGroupState DeleteTopics
        EndQuorumEpoch EndTxn ExpireDelegationToken FindCoordinator Heartbeat IncrementalAlterConfigs InitProducerId
        InitializeShareGroupState LeaveGroup OffsetCommit OffsetDelete OffsetForLeaderEpoch Produce ReadShareGroupState
        ReadShareGroupStateSummary RemoveRaftVoter RenewDelegationToken SaslAuthenticate SaslHandshake ShareAcknowledge
        StreamsGroupTopologyDescriptionUpdate TxnOffsetCommit UnregisterBroker UnregisterController UpdateFeatures UpdateRaftVoter
        Vote WriteShareGroupState WriteTxnMarkers""",
    "it lists nodes": "DescribeCluster DescribeQuorum",
    "it is about one group, whose members have sent as much": """
        ConsumerGroupHeartbeat JoinGroup ShareGroupHeartbeat StreamsGroupHeartbeat SyncGroup""",
    "its records have a limit in bytes": "FetchSnapshot ShareFetch",
    "it is that of a forwarded request, which is tried by itself": "Envelope",
    "it lists no more than a request could have made, and this test cannot fill it on one node without SASL": """
        DescribeDelegationToken ListPartitionReassignments""",
    "it would delete the ACLs that DescribeAcls lists; the generated filters are tried": "DeleteAcls",
}


def of_whole_cluster(topics, groups, transactions):
    """The version and the body of each API's request with the largest response."""
    def with_partition(name, partition):
        return [{name: topic, "partitions": [partition]} for topic in topics]

    resources = [{"resourceType": TOPIC_RESOURCE, "resourceName": topic, "configurationKeys": None} for topic in topics]
    any_acl = {"resourceTypeFilter": 1, "patternTypeFilter": 1, "operation": 1, "permissionType": 1, "resourceNameFilter": None,
               "principalFilter": None, "hostFilter": None}
    created = [{"name": f"new.{topic}", "numPartitions": 1, "replicationFactor": 1} for topic in topics]
    return {
        "ConsumerGroupDescribe": (1, {"groupIds": groups}),
        "CreateTopics": (7, {"topics": created, "timeoutMs": 60_000, "validateOnly": True}),
        "DescribeAcls": (3, any_acl),
        "DescribeClientQuotas": (1, {}),
        "DescribeConfigs": (4, {"resources": resources, "includeSynonyms": True, "includeDocumentation": True}),
        "DescribeGroups": (5, {"groups": groups}),
        "DescribeLogDirs": (4, {"topics": None}),
        "DescribeProducers": (0, {"topics": [{"name": topic, "partitionIndexes": [0]} for topic in topics]}),
        "DescribeShareGroupOffsets": (0, {"groups": [{"groupId": group, "topics": None} for group in groups]}),
        "DescribeTopicPartitions": (0, {"responsePartitionLimit": 1 << 30}),
        "DescribeTransactions": (0, {"transactionalIds": transactions}),
        "DescribeUserScramCredentials": (0, {"users": None}),
        "ElectLeaders": (2, {"topicPartitions": None, "timeoutMs": 60_000}),
        "Fetch": (12, {"maxWaitMs": 500, "minBytes": 1 << 20, "topics": with_partition("topic", {"partitionMaxBytes": 1 << 20})}),
        "ListConfigResources": (1, {}),
        "ListGroups": (5, {}),
        "ListOffsets": (7, {"replicaId": -1, "topics": with_partition("name", {"timestamp": -1})}),
        "ListTransactions": (1, {}),
        "Metadata": (12, {"topics": None}),
        "OffsetFetch": (8, {"groups": [{"groupId": group, "topics": None} for group in [GROUP] * 50 + groups]}),
        "ShareGroupDescribe": (1, {"groupIds": groups}),
        "StreamsGroupDescribe": (0, {"groupIds": groups}),
    }


def queries(topics, groups):
    """The arguments of each query of the crate `private-api`."""
    scan = {"topic": BLOBS, "partition": 2, "start_offset": 0, "end_offset": 1, "filter": {}, "uncommitted": False, "matches_max": 9}
    call = {"method": "POST", "target": "/subjects/s", "body": json.dumps({"schema": '"int"', "unknown": "x" * 3_000_000})}
    return {
        "CommitTablePositions": {"positions": [[0, 0, 0]] * 80_000},
        "DescribeGroupLag": {"group": GROUP},
        "DescribeHistory": {"range": "1d"},
        "DescribeRegistryTopic": {},
        "DescribeTables": {},
        "DescribeTakeover": {},
        "DescribeTier": {"with_followers": True},
        "DescribeTraffic": {"topics": "RatesAndSizes"},
        "FindCoordinatedTransactions": {"transactions": [{"topic": TOPIC, "partition": 0, "start_offset": 0, "producer": 0}] * 100},
        "FlushTable": {"topic": TOPIC, "ends": [0] * 300_000},
        "ListCatalogTables": {},
        "ListClients": {},
        "ListGroupLag": {},
        "ListLateTransactions": {},
        "ListRebalances": {"group": GROUP},
        "ListUnstablePartitions": {},
        "LoadCatalogTable": {"name": "kafka.absent"},
        "ReadFollowerStarts": {"partitions": [[[0] * 16, 0, 0]] * 15_000},
        "ReadLagHistory": {"groups": groups[:1000], "range": "5m"},
        "ReadLogBounds": {"topics": [[TOPIC, [0] * 300_000]]},
        "ReadRecordTimes": {"records": [[topic, 0, 0] for topic in topics], "is_urgent": True},
        "ReadTableEnds": {"positions": [[0, 0, 0]] * 10_000},
        "WriteRegistry": {"topic": "another", "call": call},
        "call_registry": call,
        "check-access": {"principal": "User:0", "host": "127.0.0.1", "resource_type": TOPIC_RESOURCE, "name": TOPIC},
        "list-denials": {},
        "scan_records": scan,
    } | link_queries(groups)


def link_queries(groups):
    """The node has no link, so only the queries to a link's source and for the offsets of groups have their largest response."""
    link, everything = {"name": "absent"}, {"included": [".*"]}
    offsets = [[group, {TOPIC: {0: [0, ""]}}] for group in groups]
    return dict.fromkeys(("CheckLink", "CompareLink", "DescribePromotedSide", "ReadMirrors"), link) | {
        "CommitLinkOffsets": link | {"producer_id": 0, "producer_epoch": 0, "groups": offsets},
        "DescribeLinks": {},
        "ListHeldOffsetProducers": {},
        "LowerShareStates": {"ends": {TOPIC: {0: 1 << 40}}},
        "PlanPromotion": link | {"topics": [], "groups": groups, "accepts_gap": False},
        "ReadLinkOffsets": {"groups": groups},
        "ReadMirrorBatches": {"topic": BLOBS, "partition": 2, "side": "mirror", "from": 0, "extent": "keys"},
        "ReadRecoveryPoint": link | {"broker": 1, "revision": 0},
        "SkipMirrorGap": link | {"topic": TOPIC, "partition": 0, "end": 0},
        "StepRecoveryPoint": {"id": 0, "step": "release-commits"},
        "TakeRecoveryPoint": link | {"topics": everything, "groups": everything, "is_atomic": True},
    }


# These list nodes, their addresses and their notices.
QUERIES_NOT_GROWING = {"DescribeControllerHealth", "DescribeHealth", "IdentifyEndpoint", "ProbeAddresses", "ReportAddresses"}
# This returns one node's configuration.
QUERIES_NOT_GROWING.add("DescribeSetup")
# This returns one address.
QUERIES_NOT_GROWING.add("FindCatalogEndpoint")
# This returns one offset.
QUERIES_NOT_GROWING.add("ConfirmRecords")
# This returns true or false.
QUERIES_NOT_GROWING.add("ClaimHead")
# This returns one count.
QUERIES_NOT_GROWING.add("HoldCleanupLimits")
# This returns one principal.
QUERIES_NOT_GROWING.add("FindConsoleLogin")
# These return one read of 1 MiB, and at most 1,000 ranges.
QUERIES_NOT_GROWING.update(["ReadReplica", "RepairTopic"])
# These return at most 64 partitions, and one number.
QUERIES_NOT_GROWING.update(["DescribeDiscards", "PurgeDiscards"])
# These return one sentence.
QUERIES_NOT_GROWING.update(["ResetTable", "ResolveTierConflict", "VerifyReplica", "VerifyTier"])


def query_body(name, arguments):
    """A DescribeCluster request of version 0 that carries the query."""
    query = json.dumps({"query": name, "arguments": arguments}).encode()
    return b"\0\1" + unsigned_varint(QUERY_TAG) + unsigned_varint(len(query)) + query


# The values of the arguments of GET routes.
ARGUMENTS = {"broker": 1, "group": GROUP, "limit": 1000, "name": TOPIC, "offset": 0, "part": "value", "partition": 0, "principal": "User:0",
             "resource": "topic", "topic": TOPIC, "id": 1, "subject": f"{TOPIC}-value"}
ROUTES_NOT_TRIED = {
    "/session/login": "its body has at most 32 KiB, and its response is one cookie",
    "/session/logout": "it takes and returns nothing",
    "/session/oidc/begin": "its body has at most 32 KiB, and its response is one URL",
    "/session/oidc/finish": "its body has at most 32 KiB, and its response is one cookie",
}


def bodies():
    """The body of each POST route. Those with lists come close to the limit of 2 MiB."""
    keys = [f"k{number}" for number in range(100_000)]
    acl = {"principal": "User:0", "resource": "topic", "name": TOPIC, "permission": "allow", "operations": ["read"] * 200_000}
    user = {"name": "user", "password": "x" * 1000, "mechanisms": ["SCRAM-SHA-256"] * 120_000}
    return {
        "/acls/create": acl,
        "/acls/delete": acl,
        "/balancing/cancel": {},
        "/balancing/start": {},
        "/brokers/cancel-drain": {"broker": 1},
        "/brokers/drain": {"broker": 1},
        "/group/delete": {"group": GROUP},
        "/group/delete-offsets": {"group": GROUP, "topic": TOPIC},
        "/group/reset": {"group": GROUP, "to": "earliest"},
        "/leaders/elect": {},
        "/quotas/delete": {"entity": {"user": "0"}, "keys": keys},
        "/quotas/set": {"entity": {"user": "0"}, "limits": dict.fromkeys(keys, 1)},
        "/records/produce": {"topic": TOPIC, "value": "", "headers": [{"name": key} for key in keys[:90_000]]},
        "/schemas/delete": {"subject": "s"},
        "/schemas/level/set": {"subject": "s", "level": "FULL"},
        "/schemas/register": {"subject": "s", "format": "PROTOBUF", "text": "".join(f"message {key} {{}}" for key in keys[:55_000])},
        "/topic/add-partitions": {"topic": TOPIC, "total": 1_000_000},
        "/topic/alter": {"topic": TOPIC, "set": dict.fromkeys(keys, "")},
        "/topic/create": {"topic": "new", "configs": dict.fromkeys(keys, "")},
        "/topic/delete": {"topic": TOPIC},
        "/topic/trim": {"topic": TOPIC, "to": "end", "partitions": [0] * 600_000},
        "/transactions/abort": {"topic": TOPIC, "partition": 0, "start_offset": "0"},
        "/users/create": user,
        "/users/delete": {"name": "0"},
        "/users/set": user,
    }


class Schemas:
    """The requests and responses of crates/protocol/schema, in the form that `wire/connection.py` takes."""

    def __init__(self):
        described, parents = [], []
        for path in sorted((ROOT / "crates/protocol/schema").glob("*.txt")):
            parents = []
            for line in filter(str.strip, path.read_text().splitlines()):
                words, depth = line.split(), (len(line) - len(line.lstrip())) // 2
                given = dict(word.split("=", 1) for word in words if "=" in word)
                if depth == 0:
                    parents = [{"name": words[1], "apiKey": int(given["key"]), "validVersions": given["versions"],
                                "flexibleVersions": given["flexible"]}] if words[0] in ("request", "response") else []
                    described += parents
                elif parents and words[0] == "struct":
                    parents[depth:] = [{"name": words[1]}]
                    parents[0].setdefault("commonStructs", []).append(parents[-1])
                elif parents:
                    tag, _, tagged = given.get("tag", "").partition("@")
                    parents[depth:] = [{"name": words[0], "type": words[1], "versions": words[2], "default": given.get("default"),
                                        "nullableVersions": given.get("nullable"), "tag": int(tag or 0), "taggedVersions": tagged}]
                    parents[-2].setdefault("fields", []).append(parents[-1])
        self.messages = {message["name"]: Message(message) for message in described}
        self.names = {message.key: name.removesuffix("Request") for name, message in self.messages.items() if name.endswith("Request")}

    def request(self, api):
        return self.messages[f"{api}Request"]

    def response(self, api):
        return self.messages[f"{api}Response"]


class LongLists:
    """Generates a request for each list in a message, in which that list is long and those around it have one element."""

    MARK = 0x7A7B7C7D

    def __init__(self, message, version, topic_id):
        self.message, self.version, self.topic_id = message, version, topic_id

    def paths(self, fields=None):
        for field in self.present(self.message.root if fields is None else fields):
            if field.is_array:
                yield (field,)
            yield from ((field, *rest) for rest in self.paths(self.message.structs.get(field.element, [])))

    def body(self, path, count):
        """The elements name the same topic or group, and differ in their first number if they have one."""
        message, version, long = self.message, self.version, path[-1]
        flexible = version in message.flexible
        element = self.value(long)
        if long.element == "int32":
            element = self.MARK
        elif numbers := [field for field in self.present(message.structs.get(long.element, [])) if field.type == "int32"]:
            element[numbers[0].name] = self.MARK
        before, mark, after = message.encode_element(long, version, flexible, element).partition(struct.pack(">i", self.MARK))
        elements = b"".join(before + struct.pack(">i", number) + after for number in range(count)) if mark else before * count
        encoded, encode_value = array_size(range(count), flexible) + elements, message.encode_value
        message.encode_value = lambda field, *rest: encoded if rest[-1] is encoded else encode_value(field, *rest)
        try:
            return message.encode(version, self.around(message.root, path, encoded))
        finally:
            del message.encode_value

    def around(self, fields, path, encoded):
        field, rest = path[0], path[1:]
        inner = self.around(self.message.structs[field.element], rest, encoded) if rest else encoded
        return self.struct(fields) | {field.name: [inner] if rest and field.is_array else inner}

    def present(self, fields):
        return [field for field in fields if self.version in field.versions]

    def struct(self, fields):
        named = {field.name: self.value(field) for field in self.present(fields) if field.type in ("string", "uuid")}
        given = {"acks": 1, "validateOnly": True, "resourceType": TOPIC_RESOURCE, "resourceTypeFilter": TOPIC_RESOURCE}
        given |= {"operation": 3, "permissionType": 3}
        return named | {field.name: given[field.name] for field in fields if field.name in given}

    def value(self, field):
        if field.element in self.message.structs:
            return self.struct(self.message.structs[field.element])
        name = field.name.lower()
        text = GROUP if "group" in name else TRANSACTION if "transaction" in name else TOPIC
        # A request that deletes names what does not exist, so that the others find a full cluster.
        deletes = self.message.name in ("DeleteTopicsRequest", "DeleteGroupsRequest", "OffsetDeleteRequest")
        return {"string": "absent" if deletes else text, "uuid": uuid.UUID(int=7) if deletes else self.topic_id}.get(field.element, 0)
