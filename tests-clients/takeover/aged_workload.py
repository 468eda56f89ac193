"""The applications and the administrator of the aged cluster. They work in rounds, and each round ends when the cleaners have run.

From the same state a round sends the same requests, so two clusters get the same records at the same offsets.
"""

import struct
import time
from dataclasses import dataclass, field

from administration import (
    ALLOW,
    BROKER_CONFIG,
    DESCRIBE,
    LITERAL,
    SCRAM_ITERATIONS,
    SCRAM_SHA_256,
    TOPIC,
    TOPIC_CONFIG,
    acl_filter,
)
from broker_client import TIMEOUT_MS
from cluster_client import BACKOFF_SECONDS, GROUPS, TRANSACTIONS, ClusterClient, Message
from kafka_nodes import eventually, expect, expect_equal, wait_until
from replicas import EARLIEST, TRANSACTIONAL, read_replica, records_of

# isort: split
from batches import batch, record
from nodes import TIMEOUT_SECONDS

HOUR_MS, DAY_MS = 3_600_000, 86_400_000
LATEST = -1
PREFIXED, DENY = 4, 2
SEGMENT_BYTES = 1024
EVERYWHERE = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]
COMPACTED = {"cleanup.policy": "compact", "delete.retention.ms": 100, "segment.bytes": SEGMENT_BYTES, "segment.ms": HOUR_MS}
# The replicas and the configs of each topic. Only an override on Kafka's command line keeps the records of `history` and `single`.
TOPICS: dict[str, tuple[list[list[int]], Message]] = {
    "letters": (EVERYWHERE, {"segment.bytes": 4 * SEGMENT_BYTES}),
    "balances": (EVERYWHERE, COMPACTED),
    "latest": (EVERYWHERE, COMPACTED),
    "expiring": ([[3, 1, 2]], {"segment.ms": HOUR_MS}),
    # Old tools have left these configs behind.
    "history": ([[2, 3, 1]], {"segment.ms": HOUR_MS, "message.format.version": "2.0", "message.timestamp.difference.max.ms": 400 * DAY_MS,
                              "leader.replication.throttled.replicas": "0:2,0:3", "follower.replication.throttled.replicas": "*"}),
    "single": ([[1], [2], [3]], {"segment.bytes": SEGMENT_BYTES, "min.insync.replicas": 1}),
}
INTERNAL_TOPICS = ("__consumer_offsets", "__transaction_state")
# Markers get the broker's time. The records of these topics are later, so that markers neither roll segments nor match a timestamp.
WITH_MARKERS = ("letters", "balances")
STEPS_PER_ROUND, PAYERS, READERS = 9, 6, 6
# This is more than the forgotten `replica.lag.max.messages` of the brokers' files.
LARGE_BATCH_RECORDS = 5000
TRANSACTION_TIMEOUT_MS = 20 * DAY_MS
# A subscription to `letters` and an assignment of its partition 0, in version 0 of the consumers' protocol.
SUBSCRIPTION = struct.pack(">hih7si", 0, 1, 7, b"letters", -1)
ASSIGNMENT = struct.pack(">hih7siii", 0, 1, 7, b"letters", 1, 0, -1)


@dataclass
class Producer:
    id: int
    epoch: int
    # Whether it uses version 2 of transactions (KIP-890).
    bumps_epochs: bool
    sequences: dict[tuple[str, int], int] = field(default_factory=dict)


@dataclass
class State:
    """All that the applications remember. It is stored with the aged directories."""

    began_ms: int
    # The time at which the test has taken the cluster from the cache.
    resumed_ms: int
    round: int = 0
    batches: int = 0
    is_kafka_4: bool = False
    producers: dict[str, Producer] = field(default_factory=dict)
    # The generation and the member id of each classic group that has a member.
    members: dict[str, tuple[int, str]] = field(default_factory=dict)
    last_idempotent_batch: bytes = b""

    def time_ms(self, topic: str, round_number: int) -> int:
        """The timestamp with which a round begins. A round stands for a day, which is long ago unless the topic has markers."""
        return self.began_ms + (round_number + (30 if topic in WITH_MARKERS else -100)) * DAY_MS


class Workload:
    def __init__(self, client: ClusterClient, state: State) -> None:
        self.client, self.state = client, state

    def create_topics(self) -> None:
        for topic, (replicas, configs) in TOPICS.items():
            self.create_topic(topic, replicas, configs)
        self.client.to_coordinator(GROUPS, "any", "DescribeGroups", 5, {"groups": ["any"]})
        for name in ("idempotent", *(f"payer-{number}" for number in range(PAYERS))):
            self.init_producer(name)

    def create_topic(self, topic: str, replicas: list[list[int]], configs: Message) -> None:
        new = {"name": topic, "numPartitions": -1, "replicationFactor": -1,
               "assignments": [{"partitionIndex": index, "brokerIds": brokers} for index, brokers in enumerate(replicas)],
               "configs": [{"name": name, "value": str(value)} for name, value in configs.items()]}
        self.client.to_controller("CreateTopics", 7, {"topics": [new], "timeoutMs": TIMEOUT_MS})

    def run_round(self) -> None:
        state = self.state
        state.round, state.batches = state.round + 1, 0
        number = state.round
        ends = self.log_ends(*INTERNAL_TOPICS)
        if number > 1:
            self.end_transaction(f"slow-{number - 1}", commits=number % 3 > 0)
        self.administer()
        self.init_producer(f"payer-{number % PAYERS}")
        for step in range(STEPS_PER_ROUND):
            self.step(step)
        self.change_groups()
        if state.is_kafka_4:
            self.use_new_groups()
        self.produce("history", 0, [(None, b"")] * LARGE_BATCH_RECORDS, codec="gzip")
        self.delete_old_records()
        # A tombstone of two hours later closes the segment, so all records before it can be compacted.
        ends |= self.log_ends("balances", "latest")
        for topic in ("balances", "latest"):
            for index in range(len(EVERYWHERE)):
                self.produce(topic, index, [(b"end-%d" % number, None)], later_ms=2 * HOUR_MS)
        # This transaction stays open until the next round.
        self.init_producer(f"slow-{number}")
        self.transfer(f"slow-{number}", number % 3, b"slow", later_ms=2 * HOUR_MS)
        for (topic, index), end in ends.items():
            for broker in self.client.cluster.brokers:
                eventually(self.expect_compacted, broker, topic, index, end)

    def step(self, step: int) -> None:
        number, index = self.state.round, step % 3
        value = b"%d.%d" % (number, step) + bytes(40)
        self.produce("letters", index, [(None, value)] * 3, "idempotent", codec=("none", "gzip")[step % 2])
        # Partition 0 has only keys that each round overwrites. The others also get keys that stay for some rounds, and tombstones.
        keys = [b"%d" % (step % 2), b"%d" % ((number * 5 + step) % 23 if index else 2)]
        self.produce("latest", index, [(keys[0], value), (keys[1], None if (number + step) % 4 == 0 else value)],
                     codec=("none", "gzip")[number % 2])
        self.produce("single", index, [(None, value)])
        payer = f"payer-{(step + step // PAYERS) % PAYERS}"
        self.transfer(payer, index, b"%d" % ((number + step) % 7))
        self.end_transaction(payer, commits=(number + step) % 4 > 0)
        self.commit(f"readers-{step % READERS}", "letters", step)

    def produce(self, topic: str, index: int, records: list[tuple[bytes | None, bytes | None]], name: str | None = None,
                codec: str = "none", later_ms: int = 0) -> None:
        """Writes one batch as the producer `name`, which is transactional unless it is `idempotent`."""
        self.state.batches += 1
        time_ms = self.state.time_ms(topic, self.state.round) + self.state.batches * 1000 + later_ms
        transactional_id, fields, version = name if name != "idempotent" else None, (-1, -1, -1), 11
        if name:
            producer = self.state.producers[name]
            fields = producer.id, producer.epoch, producer.sequences.get((topic, index), 0)
            producer.sequences[topic, index] = fields[2] + len(records)
            version += producer.bumps_epochs
        content = batch([record(delta, delta, *pair) for delta, pair in enumerate(records)], codec=codec, producer=fields, first_time=time_ms,
                        max_time=time_ms + len(records) - 1, attributes=TRANSACTIONAL if transactional_id else 0)
        self.send_batch(topic, index, content, transactional_id, version)
        if name == "idempotent" and index == 0:
            self.state.last_idempotent_batch = content

    def send_batch(self, topic: str, index: int, content: bytes, transactional_id: str | None = None, version: int = 11) -> int:
        request = {"transactionalId": transactional_id, "acks": -1, "timeoutMs": TIMEOUT_MS,
                   "topicData": [{"name": topic, "partitionData": [{"index": index, "records": content}]}]}
        return self.client.to_leader(topic, index, "Produce", version, request)["responses"][0]["partitionResponses"][0]["baseOffset"]

    def init_producer(self, name: str) -> None:
        request = {"transactionalId": name if name != "idempotent" else None, "transactionTimeoutMs": TRANSACTION_TIMEOUT_MS}
        response = self.client.to_coordinator(TRANSACTIONS, name, "InitProducerId", 4, request)
        others = [other for other, producer in self.state.producers.items() if producer.id == response["producerId"] and other != name]
        expect_equal(others, [], f"the earlier owners of the producer id of {name}")
        self.state.producers[name] = Producer(response["producerId"], response["producerEpoch"], self.state.is_kafka_4)

    def transfer(self, name: str, index: int, key: bytes, later_ms: int = 0) -> None:
        """Begins a transaction with records in two topics, and with an offset of a group."""
        producer, group = self.state.producers[name], f"payers-{index}"
        ids = {"transactionalId": name, "producerId": producer.id, "producerEpoch": producer.epoch}
        if not producer.bumps_epochs:
            request = {"v3AndBelowTransactionalId": name, "v3AndBelowProducerId": producer.id, "v3AndBelowProducerEpoch": producer.epoch,
                       "v3AndBelowTopics": [{"name": topic, "partitions": [index]} for topic in WITH_MARKERS]}
            self.until_added(name, request)
            self.client.to_coordinator(TRANSACTIONS, name, "AddOffsetsToTxn", 3, ids | {"groupId": group})
        for topic in WITH_MARKERS:
            self.produce(topic, index, [(key, b"%d" % self.state.batches)], name, later_ms=later_ms)
        offset = {"partitionIndex": index, "committedOffset": self.state.round * 1000 + self.state.batches}
        self.client.to_coordinator(GROUPS, group, "TxnOffsetCommit", 5 if producer.bumps_epochs else 3,
                                   ids | {"groupId": group, "topics": [{"name": "letters", "partitions": [offset]}]})

    def until_added(self, name: str, request: Message) -> None:
        def is_added() -> bool:
            results = self.client.to_coordinator(TRANSACTIONS, name, "AddPartitionsToTxn", 3, request)["resultsByTopicV3AndBelow"]
            return not any(it["partitionErrorCode"] for topic in results for it in topic["resultsByPartition"])

        wait_until(is_added, f"the partitions are in the transaction of {name}")

    def end_transaction(self, name: str, commits: bool) -> None:
        """Waits for the markers, so that their offsets do not depend on timing."""
        producer, deadline = self.state.producers[name], time.monotonic() + TIMEOUT_SECONDS
        request = {"transactionalId": name, "producerId": producer.id, "producerEpoch": producer.epoch, "committed": commits}
        response = self.client.to_coordinator(TRANSACTIONS, name, "EndTxn", 5 if producer.bumps_epochs else 3, request)
        if producer.bumps_epochs:
            self.state.producers[name] = Producer(response["producerId"], response["producerEpoch"], bumps_epochs=True)
        while not self.transaction(name)["transactionState"].startswith("Complete"):
            expect(time.monotonic() < deadline, f"the transaction of {name} does not end")
            time.sleep(BACKOFF_SECONDS)

    def transaction(self, name: str) -> Message:
        return self.client.to_coordinator(TRANSACTIONS, name, "DescribeTransactions", 0, {"transactionalIds": [name]})["transactionStates"][0]

    def commit(self, group: str, topic: str, step: int = 0, member: tuple[int, str] = (-1, "")) -> None:
        offsets = [{"partitionIndex": index, "committedOffset": self.state.round * 100 + step, "committedLeaderEpoch": 0,
                    "committedMetadata": f"round {self.state.round}"} for index in range(len(EVERYWHERE))]
        request = {"groupId": group, "generationIdOrMemberEpoch": member[0], "memberId": member[1],
                   "topics": [{"name": topic, "partitions": offsets}]}
        self.client.to_coordinator(GROUPS, group, "OffsetCommit", 9, request)

    def change_groups(self) -> None:
        """Each round has a new group. Of every three, one keeps its member for good, one is left empty, and one is deleted."""
        number, members, send = self.state.round, self.state.members, self.client.to_coordinator
        for group, (generation, member) in members.items():
            send(GROUPS, group, "Heartbeat", 4, {"groupId": group, "generationId": generation, "memberId": member})
        group = f"members-{number}"
        joined = send(GROUPS, group, "JoinGroup", 3, {"groupId": group, "sessionTimeoutMs": DAY_MS, "rebalanceTimeoutMs": TIMEOUT_MS,
                                                      "protocolType": "consumer", "protocols": [{"name": "range", "metadata": SUBSCRIPTION}]})
        members[group] = generation, member = joined["generationId"], joined["memberId"]
        send(GROUPS, group, "SyncGroup", 3, {"groupId": group, "generationId": generation, "memberId": member,
                                             "assignments": [{"memberId": member, "assignment": ASSIGNMENT}]})
        self.commit(group, "letters", member=members[group])
        if number > 1 and number % 3 != 2:
            group = f"members-{number - 1}"
            send(GROUPS, group, "LeaveGroup", 4, {"groupId": group, "members": [{"memberId": members.pop(group)[1]}]})
            if number % 3:
                send(GROUPS, group, "DeleteGroups", 2, {"groupsNames": [group]})
        group = f"readers-{number % READERS}"
        send(GROUPS, group, "OffsetDelete", 0, {"groupId": group, "topics": [{"name": "letters", "partitions": [{"partitionIndex": 1}]}]})

    def use_new_groups(self) -> None:
        """A member of the consumer protocol takes over a classic group of the past, and a share group accepts some records."""
        member, send = f"member{self.state.round:015}A", self.client.to_coordinator
        group, join = "members-2", {"memberId": member, "subscribedTopicNames": ["letters"]}
        joined = send(GROUPS, group, "ConsumerGroupHeartbeat", 1, join | {"groupId": group, "rebalanceTimeoutMs": TIMEOUT_MS, "topicPartitions": []})
        self.commit(group, "letters", member=(joined["memberEpoch"], member))
        send(GROUPS, group, "ConsumerGroupHeartbeat", 1, {"groupId": group, "memberId": member, "memberEpoch": -1})

        ids, epoch = {"groupId": "sharers", "memberId": member}, 0

        def is_assigned() -> bool:
            nonlocal epoch
            response = send(GROUPS, "sharers", "ShareGroupHeartbeat", 1, ids | {"memberEpoch": epoch, "subscribedTopicNames": ["single"]})
            epoch = response["memberEpoch"]
            return bool(response["assignment"] and response["assignment"]["topicPartitions"])

        wait_until(is_assigned, "the member of the share group has its partitions")
        topic_id = self.client.metadata("single")["topics"][0]["topicId"]
        for index in range(len(EVERYWHERE)):
            def acquire(index: int = index) -> list[Message]:
                request = ids | {"maxWaitMs": 500, "minBytes": 1, "maxBytes": 1 << 20, "maxRecords": 4, "batchSize": 4,
                                 "topics": [{"topicId": topic_id, "partitions": [{"partitionIndex": index}]}]}
                responses = self.client.to_leader("single", index, "ShareFetch", 1, request)["responses"]
                return [it for topic in responses for partition in topic["partitions"] for it in partition["acquiredRecords"]]

            # The member accepts one record, and the end of its session releases the others.
            first = wait_until(acquire, "the member of the share group has records")[0]["firstOffset"]
            accepted = {"partitionIndex": index, "acknowledgementBatches": [{"firstOffset": first, "lastOffset": first, "acknowledgeTypes": [1]}]}
            self.client.to_leader("single", index, "ShareAcknowledge", 1,
                                  ids | {"shareSessionEpoch": -1, "topics": [{"topicId": topic_id, "partitions": [accepted]}]})
        send(GROUPS, "sharers", "ShareGroupHeartbeat", 1, ids | {"memberEpoch": -1})

    def administer(self) -> None:
        """Creates a topic, a user, ACLs and quotas, and deletes some older ones. The topic's name returns every third round."""
        number, send = self.state.round, self.client.to_controller
        user, topic = f"user-{number}", f"temporary-{number % 3}"
        self.create_topic(topic, EVERYWHERE, {})
        self.produce(topic, 0, [(None, b"%d" % number)])
        eventually(self.commit, "readers-0", topic)
        acl = {"resourceType": TOPIC, "resourceName": ("letters", "*", "lat")[number % 3], "principal": f"User:{user}", "host": "*",
               "resourcePatternType": PREFIXED if number % 3 == 2 else LITERAL, "operation": DESCRIBE, "permissionType": (ALLOW, DENY)[number % 2]}
        send("CreateAcls", 3, {"creations": [acl]})
        password = {"name": user, "mechanism": SCRAM_SHA_256, "iterations": SCRAM_ITERATIONS + number, "salt": b"salt", "saltedPassword": bytes(32)}
        send("AlterUserScramCredentials", 0, {"upsertions": [password]})
        # ZooKeeper has these names in an escaped form, and a default entity as `<default>`.
        entities = ({"user": f"CN={user},O=a b"}, {"user": None, "client-id": f"client/{number}"}, {"client-id": None})
        entries = [{"entity": [{"entityType": kind, "entityName": name} for kind, name in entity.items()],
                    "ops": [{"key": "producer_byte_rate", "value": 1e9 + number}]} for entity in entities]
        send("AlterClientQuotas", 1, {"entries": entries})
        self.client.alter_configs(BROKER_CONFIG, "", {"log.cleaner.io.max.bytes.per.second": 10**9 + number})
        self.client.alter_configs(BROKER_CONFIG, str(number % 3 + 1), {"leader.replication.throttled.rate": 10**9 + number})
        self.client.alter_configs(TOPIC_CONFIG, "history", {"max.message.bytes": 10**6 + number})
        if number > 1:
            send("DeleteTopics", 6, {"topics": [{"name": f"temporary-{(number - 1) % 3}"}], "timeoutMs": TIMEOUT_MS})
        if number % 4 == 0:
            send("DeleteAcls", 3, {"filters": [acl_filter(f"user-{number - 2}")]})
            send("AlterUserScramCredentials", 0, {"deletions": [{"name": f"user-{number - 2}", "mechanism": SCRAM_SHA_256}]})

    def delete_old_records(self) -> None:
        """DeleteRecords moves a log start into a batch, and retention leaves the segments of the last two rounds."""
        number = self.state.round
        partitions = [{"partitionIndex": 1, "offset": number * 5 + 1}]
        self.client.to_leader("letters", 1, "DeleteRecords", 2, {"topics": [{"name": "letters", "partitions": partitions}], "timeoutMs": TIMEOUT_MS})
        self.produce("expiring", 0, [(None, b"%d" % number)])
        age_ms = self.state.resumed_ms - self.state.time_ms("expiring", number - 1) + DAY_MS // 2
        self.client.alter_configs(TOPIC_CONFIG, "expiring", {"retention.ms": age_ms})
        wait_until(lambda: self.client.list_offset("expiring", 0, EARLIEST)[0] >= number - 2, "retention has deleted a segment")

    def log_ends(self, *topics: str) -> dict[tuple[str, int], int]:
        return {(topic, index): self.client.list_offset(topic, index, LATEST)[0] for topic in topics for index in range(len(EVERYWHERE))}

    def expect_compacted(self, broker: int, topic: str, index: int, end: int) -> None:
        client = self.client.broker(broker)
        replica = read_replica(client, topic, index)
        keys = [it.key for content, is_visible in replica.batches if is_visible for it in records_of(content) if it.offset < end]
        expect(replica.end >= end and len(keys) == len(set(keys)),
               f"{client.name} has {len(keys)} records of {len(set(keys))} keys in {topic}-{index} below offset {end}, and ends at {replica.end}")
