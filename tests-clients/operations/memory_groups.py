"""The full node of `memory.py` with groups of each kind, whose members subscribe to its topics and have their assignments."""

import struct
from contextlib import ExitStack
from typing import Any

from large_requests import GROUP
from memory import ContainedCluster, FullNode
from nodes import expect_equal, wait_until

# isort: split
from connection import Connection

# The subscriptions of a classic group are in one record, which has room for about twice as many.
MEMBERS = 8
SESSION_MS = 1_800_000
SHARE_STATES = 2
SUBTOPOLOGIES_MAX = 1000
# The classic group is the one that has committed offsets for all topics.
GROUPS = {"classic": GROUP, "consumer": "consumers", "share": "sharers", "streams": "streamers"}
# The members send no heartbeats while the node is measured.
KEYS = {f"group.{kind}.{bound}session.timeout.ms": SESSION_MS for kind in ("consumer", "share", "streams") for bound in ("", "max.")}
KEYS |= {f"share.coordinator.state.topic.{key}": 1 for key in ("num.partitions", "replication.factor", "min.isr")}
KEYS |= {"share.coordinator.write.timeout.ms": 60_000}

Fields = dict[str, Any]


def member_id(number: int) -> str:
    return f"member{number:015}A"


def consumer_protocol(topics: list[str], after_each: bytes = b"") -> bytes:
    """Version 0 of a classic member's subscription. With the partitions after each topic it is an assignment."""
    entries = b"".join(struct.pack(">h", len(topic)) + topic.encode() + after_each for topic in topics)
    return struct.pack(">hi", 0, len(topics)) + entries + struct.pack(">i", -1)


class NodeWithMembers(FullNode):
    def __init__(self, cluster: ContainedCluster) -> None:
        cluster.keys |= KEYS
        super().__init__(cluster, others=10)

    def create_topics(self, wire: Connection) -> None:
        """The topic of the share coordinator takes the place of the last one."""
        self.topics.pop()
        request = {"keyType": SHARE_STATES, "coordinatorKeys": ["group:AAAAAAAAAAAAAAAAAAAAAQ:0"]}
        wait_until(lambda: not wire.ask("FindCoordinator", 6, request)["coordinators"][0]["errorCode"], "there is a share coordinator")
        super().create_topics(wire)

    def join_classic(self, group: str) -> None:
        join = {"groupId": group, "sessionTimeoutMs": SESSION_MS, "rebalanceTimeoutMs": SESSION_MS, "protocolType": "consumer",
                "protocols": [{"name": "range", "metadata": consumer_protocol(self.topics)}]}
        with ExitStack() as stack:
            wires = [stack.enter_context(self.connect(self.node.address)) for _ in range(MEMBERS)]
            # The rebalance waits for all who have been given an id.
            ids = [wire.ask("JoinGroup", 4, join)["memberId"] for wire in wires]
            for wire, member in zip(wires, ids):
                wire.send(wire.frame("JoinGroup", 4, join | {"memberId": member}))
            joined = [wire.answer("JoinGroup", 4) for wire in wires]
            expect_equal({response["errorCode"] for response in joined}, {0}, f"the errors of joining {group}")
            assignments = [{"memberId": member, "assignment": consumer_protocol(self.topics[number::MEMBERS], struct.pack(">ii", 1, 0))}
                           for number, member in enumerate(ids)]
            sync = {"groupId": group, "generationId": joined[0]["generationId"], "memberId": joined[0]["leader"], "assignments": assignments}
            expect_equal(wires[0].ask("SyncGroup", 3, sync)["errorCode"], 0, f"the error of the assignment of {group}")

    def join(self, kind: str, group: str, topics: list[str], members: int = MEMBERS) -> list[Fields]:
        """Sends heartbeats until each member has a part of the topics and none is left over. Returns what the members own."""
        first: Fields = {"subscribedTopicNames": topics, "rebalanceTimeoutMs": SESSION_MS, "topicPartitions": []}
        expected = len(topics)
        if kind == "share":
            first = {"subscribedTopicNames": topics}
        elif kind == "streams":
            expected = SUBTOPOLOGIES_MAX
            subtopologies = [{"subtopologyId": str(number), "sourceTopics": topics[number::expected]} for number in range(expected)]
            first = {"topology": {"subtopologies": subtopologies}, "rebalanceTimeoutMs": SESSION_MS, "clientTags": [],
                     "activeTasks": [], "standbyTasks": [], "warmupTasks": []}
        epochs = [0] * members
        owned: list[list[Fields]] = [[] for _ in epochs]

        def heartbeat(wire: Connection, number: int) -> None:
            fields: Fields = {"consumer": {"topicPartitions": owned[number]}, "share": {},
                              "streams": {"activeTasks": owned[number], "standbyTasks": [], "warmupTasks": []}}[kind]
            if not epochs[number]:
                fields = first | ({"processId": member_id(number)} if kind == "streams" else {})
            request = {"groupId": group, "memberId": member_id(number), "memberEpoch": epochs[number]}
            response = wire.ask(f"{kind.title()}GroupHeartbeat", 1, request | fields)
            expect_equal(response["errorCode"], 0, f"the error of a heartbeat in {group} ({response['errorMessage']})")
            given = response["activeTasks"] if kind == "streams" else (response["assignment"] or {}).get("topicPartitions")
            epochs[number], owned[number] = response["memberEpoch"], owned[number] if given is None else given

        def is_assigned(wire: Connection) -> bool:
            for number in range(members):
                heartbeat(wire, number)
            distinct = {part.get("topicId") or part["subtopologyId"] for parts in owned for part in parts}
            return all(owned) and len(set(epochs)) == 1 and len(distinct) == expected

        with self.connect(self.node.address) as wire:
            wait_until(lambda: is_assigned(wire), f"the members of {group} have all topics")
        return [part for parts in owned for part in parts]
