"""Asks the aged cluster all that clients can ask, and finds the differences between two sets of responses."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from administration import BROKER_CONFIG, GROUP_CONFIG, TOPIC_CONFIG, acl_filter
from aged_workload import HOUR_MS, LATEST, TOPICS, Workload
from cluster_client import GROUPS, Message
from kafka_nodes import KAFKA
from replicas import (
    COMPRESSION,
    CONTROL,
    EARLIEST,
    READ_COMMITTED,
    Replica,
    read_replica,
    records_of,
)

MAX_TIMESTAMP = -3
GZIP_HEADER_BYTES = 10
# The sources of configs that were set for a topic, for a broker, for all brokers, or for a group.
DYNAMIC_SOURCES = {1, 2, 3, 8}
# These also count where a topic inherits them.
VITAL_CONFIGS = {"cleanup.policy", "min.insync.replicas", "retention.bytes", "retention.ms", "segment.ms"}
# Kafka 4 has removed these. Ottla keeps them for the way back, and does not show them.
REMOVED_CONFIGS = {"message.format.version", "message.timestamp.difference.max.ms"}
# The batches of a round are a second apart.
OFFSETS_IN_ROUND_MS = (0, 15_000, 30_000, 45_000, HOUR_MS)


@dataclass
class Responses:
    """Each field maps a request to its response."""

    # These depend only on the requests so far.
    portable: dict[tuple[Any, ...], Any] = field(default_factory=dict)
    # These show leader epochs, random ids or a broker's clock. They must survive the replacement of a node.
    exact: dict[tuple[Any, ...], Any] = field(default_factory=dict)
    # Only Kafka is asked for these.
    of_kafka: dict[tuple[Any, ...], Any] = field(default_factory=dict)
    # The searches by timestamp that have not found the first record from that time on. Kafka fails so behind empty segments.
    wrong_searches: dict[tuple[Any, ...], Any] = field(default_factory=dict)


def differences(found: dict[tuple[Any, ...], Any], expected: dict[tuple[Any, ...], Any]) -> Iterator[str]:
    for request in {**expected, **found}:
        ours, theirs = found.get(request), expected.get(request)
        if ours != theirs:
            if isinstance(ours, list) and isinstance(theirs, list):
                only_ours, only_theirs = [it for it in ours if it not in theirs], [it for it in theirs if it not in ours]
                ours, theirs = f"{len(ours)} with {only_ours}", f"{len(theirs)} with {only_theirs}"
            yield f"{request}: found {str(ours)[:400]}, expected {str(theirs)[:400]}"


def unordered(value: Any) -> Any:
    """A response with all its lists sorted, and without the texts of errors."""
    if isinstance(value, dict):
        return {name: unordered(inner) for name, inner in value.items() if name != "errorMessage"}
    return sorted(map(unordered, value), key=repr) if isinstance(value, list) else value


def without(message: Message, *names: str) -> Message:
    return {name: value for name, value in message.items() if name not in names}


class Survey:
    """Collects `responses` from a cluster whose applications pause."""

    def __init__(self, workload: Workload) -> None:
        self.workload, self.client, self.state = workload, workload.client, workload.state
        self.responses = Responses()
        self.portable, self.exact = self.responses.portable, self.responses.exact
        # Brokers give out producer ids from blocks, and each restart begins a new block.
        self.producer_names = {producer.id: name for name, producer in self.state.producers.items()}
        topics = set()
        for broker in self.client.cluster.brokers:
            topics |= self.ask_broker(broker)
        for topic in topics:
            self.ask_configs(self.client.cluster.brokers[0], TOPIC_CONFIG, topic)
        for topic, (replicas, configs) in TOPICS.items():
            for index in range(len(replicas)):
                self.ask_partition(topic, index, is_compacted="cleanup.policy" in configs)
        self.ask_groups()
        self.ask_transactions()

    def ask_broker(self, broker: int) -> set[str]:
        """Asks what each broker answers from its own metadata, and returns the topics."""
        def ask(api: str, version: int, request: Message) -> Message:
            return self.client.to_broker(broker, api, version, request)

        metadata = ask("Metadata", 12, {"topics": None, "allowAutoTopicCreation": False})
        self.portable["cluster", broker] = metadata["clusterId"], sorted(it["nodeId"] for it in metadata["brokers"]), self.client.broker(broker).levels()
        for topic in metadata["topics"]:
            partitions = sorted((it["partitionIndex"], it["leaderId"], it["replicaNodes"], sorted(it["isrNodes"]), it["offlineReplicas"])
                                for it in topic["partitions"])
            self.portable["Metadata", broker, topic["name"]] = topic["isInternal"], partitions
            (self.portable if topic["name"] in TOPICS else self.exact)["topic id", broker, topic["name"]] = topic["topicId"]
        self.portable["DescribeAcls", broker] = unordered(ask("DescribeAcls", 3, acl_filter())["resources"])
        self.portable["DescribeClientQuotas", broker] = unordered(ask("DescribeClientQuotas", 1, {})["entries"])
        self.portable["DescribeUserScramCredentials", broker] = unordered(ask("DescribeUserScramCredentials", 0, {"users": None})["results"])
        self.portable["ListGroups", broker] = unordered(ask("ListGroups", 5, {})["groups"])
        listed = ask("ListTransactions", 1, {})["transactionStates"]
        self.portable["ListTransactions", broker] = unordered([it | {"producerId": self.producer_names.get(it["producerId"])} for it in listed])
        directories = ask("DescribeLogDirs", 4, {"topics": None})["results"]
        self.portable["DescribeLogDirs", broker] = sorted((topic["name"], it["partitionIndex"], it["isFutureKey"]) for directory in directories
                                                          for topic in directory["topics"] for it in topic["partitions"])
        for name in ("", str(broker)):
            self.ask_configs(broker, BROKER_CONFIG, name)
        return {topic["name"] for topic in metadata["topics"]}

    def ask_configs(self, broker: int, resource_type: int, name: str) -> None:
        request = {"resources": [{"resourceType": resource_type, "resourceName": name, "configurationKeys": None}]}
        configs = self.client.to_broker(broker, "DescribeConfigs", 4, request)["results"][0]["configs"]
        shown = sorted((it["name"], it["value"], it["configSource"]) for it in configs
                       if it["configSource"] in DYNAMIC_SOURCES or it["name"] in VITAL_CONFIGS)
        self.portable["DescribeConfigs", broker, resource_type, name] = [it for it in shown if it[0] not in REMOVED_CONFIGS]
        if self.client.cluster[broker].program == KAFKA:
            self.responses.of_kafka["DescribeConfigs", broker, resource_type, name] = [it for it in shown if it[0] in REMOVED_CONFIGS]

    def ask_partition(self, topic: str, index: int, is_compacted: bool) -> None:
        leader = self.client.leader(topic, index)
        for timestamp, isolation in ((EARLIEST, 0), (LATEST, 0), (LATEST, READ_COMMITTED), (MAX_TIMESTAMP, 0)):
            self.portable["ListOffsets", topic, index, timestamp, isolation] = self.client.list_offset(topic, index, timestamp, isolation)
        for broker in TOPICS[topic][0][index]:
            replica = read_replica(self.client.broker(broker), topic, index)
            if is_compacted:
                # Each cleaner removes tombstones and markers in its own time.
                kept = [(it, batch) for batch, is_visible in replica.batches if is_visible for it in records_of(batch) if it.value is not None]
                self.portable["records", topic, index, broker] = [(it, self.producer_names.get(batch.producer)) for it, batch in kept]
                self.exact["leader epochs", topic, index, broker] = [(it.offset, batch.leader_epoch) for it, batch in kept]
            else:
                self.portable["batches", topic, index, broker] = [self.portable_batch(*pair) for pair in replica.batches]
                self.exact["headers", topic, index, broker] = [batch._replace(body=None) for batch, _ in replica.batches]
            if broker == leader:
                self.ask_leader(topic, index, replica)

    def portable_batch(self, batch: Any, is_visible: bool) -> tuple[Any, ...]:
        # A marker's key says whether it commits. Its value has the coordinator's epoch. A gzip header has the time of day.
        body = batch.body[GZIP_HEADER_BYTES if batch.attributes & COMPRESSION else 0:]
        content = next(records_of(batch)).key if batch.attributes & CONTROL else (batch.first_time, batch.last_time, hash(body))
        return batch.offset, batch.count, batch.attributes, self.producer_names.get(batch.producer), batch.epoch, batch.sequence, content, is_visible

    def ask_leader(self, topic: str, index: int, replica: Replica) -> None:
        def ask(api: str, version: int, request: Message) -> Message:
            return self.client.to_leader(topic, index, api, version, request)["topics"][0]["partitions"][0]

        for number in range(1, self.state.round + 1):
            # Each round has one of the times, and the latest has all.
            for offset_ms in OFFSETS_IN_ROUND_MS if number == self.state.round else [OFFSETS_IN_ROUND_MS[number % len(OFFSETS_IN_ROUND_MS)]]:
                time_ms = self.state.time_ms(topic, number) + offset_ms
                later = ((it.offset, it.timestamp) for batch, _ in replica.batches if batch.last_time >= time_ms for it in records_of(batch)
                         if it.timestamp >= time_ms and it.offset >= replica.start)
                right, found = next(later, (-1, -1)), self.client.list_offset(topic, index, time_ms, READ_COMMITTED)
                if found != right:
                    self.responses.wrong_searches[topic, index, number, offset_ms] = found
        # The end of the last epoch with a record depends on later elections.
        last_epoch = max(batch.leader_epoch for batch, _ in replica.batches)
        for epoch in range(last_epoch):
            wanted = {"topic": topic, "partitions": [{"partition": index, "leaderEpoch": epoch}]}
            self.exact["OffsetForLeaderEpoch", topic, index, epoch] = ask("OffsetForLeaderEpoch", 4, {"replicaId": -1, "topics": [wanted]})
        producers = ask("DescribeProducers", 0, {"topics": [{"name": topic, "partitionIndexes": [index]}]})["activeProducers"]
        self.exact["DescribeProducers", topic, index] = unordered(producers)
        self.portable["DescribeProducers", topic, index] = unordered(
            [without(it, "lastTimestamp", "coordinatorEpoch") | {"producerId": self.producer_names.get(it["producerId"])} for it in producers])

    def ask_groups(self) -> None:
        def ask(group: str, api: str, version: int, request: Message) -> Message:
            return self.client.to_coordinator(GROUPS, group, api, version, request)

        for listed in [it for broker in self.client.cluster.brokers for it in self.portable["ListGroups", broker]]:
            group, kind = listed["groupId"], listed["groupType"].lower()
            if kind == "share":
                request = {"groups": [{"groupId": group, "topics": None}]}
                topics = ask(group, "DescribeShareGroupOffsets", 1, request)["groups"][0]["topics"]
                self.portable["DescribeShareGroupOffsets", group] = sorted((topic["topicName"], it["partitionIndex"], it["startOffset"], it["lag"])
                                                                           for topic in topics for it in topic["partitions"])
                self.ask_configs(self.client.cluster.brokers[0], GROUP_CONFIG, group)
                continue
            self.portable["OffsetFetch", group] = unordered(ask(group, "OffsetFetch", 7, {"groupId": group, "topics": None})["topics"])
            api, version, key = ("ConsumerGroupDescribe", 1, "groupIds") if kind == "consumer" else ("DescribeGroups", 5, "groups")
            self.exact[api, group] = described = unordered(ask(group, api, version, {key: [group]})["groups"][0])
            self.portable[api, group] = described | {"members": [without(member, "memberId") for member in described["members"]]}
        # The open transaction has an offset of this group.
        group = f"payers-{self.state.round % 3}"
        coordinator = self.client.broker(self.client.routes[GROUPS, group])
        self.portable["stable offsets", group] = unordered(coordinator.ask("OffsetFetch", 7, {"groupId": group, "topics": None, "requireStable": True}))

    def ask_transactions(self) -> None:
        for name in self.state.producers.keys() - {"idempotent"}:
            described = unordered(self.workload.transaction(name))
            self.portable["DescribeTransactions", name] = without(described, "producerId", "transactionStartTimeMs")
            if described["transactionState"] != "Empty":
                self.exact["DescribeTransactions", name] = described
        self.portable["repeated Produce", "letters"] = self.workload.send_batch("letters", 0, self.state.last_idempotent_batch)
