"""Raw requests to the coordinators of one node, for the tests of their configuration keys.

The keys of timers are tested in simulated time, in `crates/node/tests/timers`.
"""

import sys
import time
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from nodes import ROOT, TIMEOUT_SECONDS, expect_equal, wait_until

sys.path.append(str(Path(__file__).resolve().parents[1] / "wire"))

from batches import batch, record
from connection import Connection
from schema import Schemas

SCHEMAS = Schemas(next((ROOT / "target/cache/kafka/clients").glob("kafka-clients-*.jar")))
TOPIC, BROKER, GROUP = 2, 4, 32
# The types of FindCoordinator.
GROUPS, TRANSACTIONS, SHARE_STATES = 0, 1, 2
# COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE and NOT_COORDINATOR.
COORDINATOR_NOT_READY = (14, 15, 16)
TOPIC_ALREADY_EXISTS = 36
TRANSACTIONAL_BATCH = 0x10
ONE_REPLICA = {
    "default.replication.factor": 1,
    "min.insync.replicas": 1,
    "offsets.topic.num.partitions": 1,
    "offsets.topic.replication.factor": 1,
    "share.coordinator.state.topic.min.isr": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "share.coordinator.state.topic.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "transaction.state.log.num.partitions": 1,
    "transaction.state.log.replication.factor": 1,
}
# With these keys a frozen follower stays in the ISR for an hour.
PATIENT_WITH_FOLLOWERS = {"broker.session.timeout.ms": 3_600_000, "ottla.replica.stall.timeout.ms": 0, "replica.lag.time.max.ms": 3_600_000}
# By default a coordinator fails a write that is not committed within 5 s, and raw requests are not retried.
PATIENT_WITH_WRITES = {"offsets.commit.timeout.ms": 60_000, "share.coordinator.write.timeout.ms": 60_000}


def start(cluster, keys, brokers=1):
    """Starts node 1 as the only controller, further brokers, and the topic `letters` on node 1. Returns a client of node 1."""
    cluster.voters, cluster.keys = [1], ONE_REPLICA | PATIENT_WITH_WRITES | keys
    cluster.start(*range(1, brokers + 1))
    for node in cluster.running():
        node.wait_until_ready()
    client = Client(cluster[1])
    client.create_topic("letters", [1])
    return client


class Client:
    """One connection to a node."""

    def __init__(self, node):
        self.node = node
        connection = Connection(node.address, SCHEMAS, timeout=TIMEOUT_SECONDS)
        node.cluster.defer(connection.socket.close)
        self.ask = connection.ask

    def try_to_alter(self, kind, name, configs):
        changes = [{"name": key, "configOperation": 0, "value": str(value)} for key, value in configs.items()]
        resource = {"resourceType": kind, "resourceName": name, "configs": changes}
        return self.ask("IncrementalAlterConfigs", 1, {"resources": [resource]})["responses"][0]["errorCode"]

    def alter(self, kind, name, configs):
        """The name of a broker is its id as a string, and that of all brokers is empty."""
        expect_equal(self.try_to_alter(kind, name, configs), 0, f"the error of setting {configs} for {name!r}")

    def create_topic(self, topic, replicas, configs=None):
        """Creates a topic with one partition, and waits until its leader serves it."""
        new = {"name": topic, "numPartitions": -1, "replicationFactor": -1, "assignments": [{"brokerIds": replicas}],
               "configs": [{"name": name, "value": value} for name, value in (configs or {}).items()]}
        created = self.ask("CreateTopics", 7, {"topics": [new], "timeoutMs": TIMEOUT_SECONDS * 1000})["topics"][0]
        # If the active controller changes meanwhile, the request is repeated, and finds the topic that it has created.
        if created["errorCode"] != TOPIC_ALREADY_EXISTS:
            expect_equal(created["errorCode"], 0, f"the error of creating {topic} ({created['errorMessage']})")
        leader = Client(self.node.cluster[replicas[0]])
        wait_until(lambda: leader.log_end(topic) >= 0, f"{topic} has a leader")

    def metadata(self, topic):
        return self.ask("Metadata", 12, {"topics": [{"name": topic}], "allowAutoTopicCreation": False})["topics"][0]

    def log_end(self, topic):
        """The high watermark of partition 0, or -1 if this node does not serve it."""
        wanted = {"name": topic, "partitions": [{"timestamp": -1}]}
        return self.ask("ListOffsets", 7, {"replicaId": -1, "topics": [wanted]})["topics"][0]["partitions"][0]["offset"]

    def produce(self, topic, count=1, producer=(-1, -1, -1), transactional_id=None):
        """Sends one batch and returns the error. `producer` is the id, the epoch and the first sequence."""
        records = batch([record(index) for index in range(count)], producer=producer, first_time=int(time.time() * 1000),
                        attributes=TRANSACTIONAL_BATCH if transactional_id else 0)
        request = {"transactionalId": transactional_id, "acks": -1, "timeoutMs": TIMEOUT_SECONDS * 1000,
                   "topicData": [{"name": topic, "partitionData": [{"records": records}]}]}
        return self.ask("Produce", 12, request)["responses"][0]["partitionResponses"][0]["errorCode"]

    def messages(self, topic):
        """All messages of partition 0."""
        count = self.log_end(topic)
        consumer = Consumer(self.node.cluster.client_config() | {"group.id": "unused", "enable.auto.commit": False})
        try:
            consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
            return consumer.consume(count, TIMEOUT_SECONDS)
        finally:
            consumer.close()

    def find_coordinator(self, kind):
        """Creates the topic of this kind of coordinator if it is missing, and waits until it has a leader."""
        key = "group:AAAAAAAAAAAAAAAAAAAAAQ:0" if kind == SHARE_STATES else "any"
        request = {"keyType": kind, "coordinatorKeys": [key]}
        wait_until(lambda: self.ask("FindCoordinator", 6, request)["coordinators"][0]["errorCode"] == 0, "there is a coordinator")

    def wait_for_coordinator(self, kind):
        """Waits until this node serves as the only coordinator of this kind."""
        probes = {
            GROUPS: lambda: self.ask("DescribeGroups", 5, {"groups": ["any"]})["groups"][0]["errorCode"],
            TRANSACTIONS: lambda: self.transaction("any")["errorCode"],
            SHARE_STATES: lambda: self.share_state("ReadShareGroupStateSummary", "any"),
        }
        self.find_coordinator(kind)
        wait_until(lambda: probes[kind]() not in COORDINATOR_NOT_READY, "the coordinator has loaded")

    def commit_offset(self, group, metadata=""):
        """Commits offset 1 of `letters`, and returns the error."""
        topic = {"name": "letters", "partitions": [{"committedOffset": 1, "committedMetadata": metadata}]}
        response = self.ask("OffsetCommit", 4, {"groupId": group, "retentionTimeMs": -1, "topics": [topic]})
        return response["topics"][0]["partitions"][0]["errorCode"]

    def init_producer(self, transactional_id=None, timeout_ms=600_000):
        return self.ask("InitProducerId", 5, {"transactionalId": transactional_id, "transactionTimeoutMs": timeout_ms})

    def new_producer(self, transactional_id=None, timeout_ms=600_000):
        """The id, the epoch and the first sequence of a new producer."""
        def initialized():
            response = self.init_producer(transactional_id, timeout_ms)
            return response["errorCode"] == 0 and (response["producerId"], response["producerEpoch"], 0)

        return wait_until(initialized, "the producer has an id")

    def end_transaction(self, transactional_id, producer, commits):
        """Returns the producer for the next transaction."""
        request = {"transactionalId": transactional_id, "producerId": producer[0], "producerEpoch": producer[1], "committed": commits}
        response = self.ask("EndTxn", 5, request)
        expect_equal(response["errorCode"], 0, "the error of EndTxn")
        return response["producerId"], response["producerEpoch"], 0

    def transaction(self, transactional_id):
        return self.ask("DescribeTransactions", 0, {"transactionalIds": [transactional_id]})["transactionStates"][0]

    def share_state(self, api, group):
        """Sends a request about a share group's state of `letters`, as brokers do, and returns the error."""
        topic = {"topicId": self.metadata("letters")["topicId"], "partitions": [{"partition": 0}]}
        return self.ask(api, 0, {"groupId": group, "topics": [topic]})["results"][0]["partitions"][0]["errorCode"]


class Member:
    """A member of a `consumer`, `share` or `streams` group that reads `letters`. Its first heartbeat joins the group."""

    def __init__(self, node, kind, group, number=1):
        self.client, self.kind, self.group, self.epoch = Client(node), kind, group, 0
        self.id = f"member{number:015}A"

    def heartbeat(self, **fields):
        request = {"groupId": self.group, "memberId": self.id, "memberEpoch": self.epoch}
        response = self.client.ask(f"{self.kind.title()}GroupHeartbeat", 1, request | ({} if self.epoch else self._join()) | fields)
        if response["errorCode"] == 0:
            self.epoch = response["memberEpoch"]
        return response

    def join(self, **fields):
        response = self.heartbeat(**fields)
        expect_equal(response["errorCode"], 0, f"the error of joining {self.group} ({response['errorMessage']})")
        return response

    def _join(self):
        if self.kind == "share":
            return {"subscribedTopicNames": ["letters"]}
        if self.kind == "consumer":
            return {"subscribedTopicNames": ["letters"], "rebalanceTimeoutMs": 60_000, "topicPartitions": []}
        subtopology = {"subtopologyId": "0", "sourceTopics": ["letters"], "stateChangelogTopics": [{"name": "changelog"}]}
        return {"topology": {"subtopologies": [subtopology]}, "rebalanceTimeoutMs": 60_000, "processId": self.id, "clientTags": [],
                "activeTasks": [], "standbyTasks": [], "warmupTasks": []}
