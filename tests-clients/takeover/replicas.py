"""Reads every replica of every partition, the followers too, and compares them. A consumer with a rack may fetch from any replica."""

import gzip
import struct
from collections import namedtuple
from contextlib import ExitStack
from dataclasses import dataclass

from administration import TOPIC_CONFIG
from broker_client import BrokerClient
from kafka_nodes import eventually, expect, expect_equal

# The fields of a batch's header, and its records.
Batch = namedtuple("Batch", "offset size leader_epoch magic crc attributes last_delta first_time last_time producer epoch sequence count body")
Record = namedtuple("Record", "offset timestamp key value")
HEADER = struct.Struct(">qiibIhiqqqhii")
# The size of a batch does not count its first two fields.
SIZE_END = 12
COMPRESSION, TRANSACTIONAL, CONTROL = 0x07, 0x10, 0x20
GZIP = 1
READ_COMMITTED, EARLIEST = 1, -2
FETCH_BYTES_MAX = 1 << 20
# The replica id with which ListOffsets gets a response from a follower too.
DEBUGGING_REPLICA = -2


@dataclass
class Replica:
    """The batches from `start` to the last stable offset `end`, each with whether a consumer of committed records gets it."""

    start: int
    end: int
    batches: list

    def latest_values(self, end):
        """What a consumer of a compacted topic knows after it has read up to `end`."""
        values = {}
        for batch, is_visible in self.batches:
            if is_visible and batch.offset < end:
                values.update((record.key, record.value) for record in records_of(batch))
        return {key: value for key, value in values.items() if value is not None}

    def batches_between(self, start, end):
        return {batch.offset: (batch, is_visible) for batch, is_visible in self.batches if start <= batch.offset < end}


def batches_of(content):
    """A response may end with a part of a batch."""
    at = 0
    while at + HEADER.size <= len(content):
        header = HEADER.unpack_from(content, at)
        end = at + SIZE_END + header[1]
        if end > len(content):
            return
        yield Batch(*header, content[at + HEADER.size:end])
        at = end


def records_of(batch):
    def varint():
        nonlocal at
        value = shift = 0
        while True:
            byte, at = body[at], at + 1
            value, shift = value | (byte & 0x7F) << shift, shift + 7
            if byte < 0x80:
                return (value >> 1) ^ -(value & 1)

    def sized():
        nonlocal at
        size = varint()
        at += max(size, 0)
        return body[at - size:at] if size >= 0 else None

    codec = batch.attributes & COMPRESSION
    expect(codec <= GZIP, f"the batch at offset {batch.offset} has the codec {codec}")
    body, at = gzip.decompress(batch.body) if codec and batch.count else batch.body, 0
    for _ in range(batch.count):
        end = varint() + at
        at += 1  # The attributes are followed by the deltas of the timestamp and the offset.
        timestamp = batch.first_time + varint()
        yield Record(batch.offset + varint(), timestamp, sized(), sized())
        at = end


def read_replica(client, topic, index):
    def fetch(offset):
        wanted = {"partition": index, "fetchOffset": offset, "partitionMaxBytes": FETCH_BYTES_MAX}
        request = {"maxBytes": FETCH_BYTES_MAX, "isolationLevel": READ_COMMITTED, "rackId": "any",
                   "topics": [{"topic": topic, "partitions": [wanted]}]}
        return checked(client.ask("Fetch", 12, request)["responses"][0]["partitions"][0])

    def checked(response):
        expect_equal(response["errorCode"], 0, f"the error of {client.name} for {topic}-{index}")
        return response

    wanted = {"name": topic, "partitions": [{"partitionIndex": index, "timestamp": EARLIEST}]}
    offset = checked(client.ask("ListOffsets", 7, {"replicaId": DEBUGGING_REPLICA, "topics": [wanted]})["topics"][0]["partitions"][0])["offset"]
    replica = Replica(offset, fetch(offset)["lastStableOffset"], [])
    while offset < replica.end and (batches := list(batches_of((response := fetch(offset))["records"]))):
        # As in a consumer, a producer's batches are dropped from the first offset of an aborted transaction to its marker.
        aborted = sorted((entry["firstOffset"], entry["producerId"]) for entry in response["abortedTransactions"] or [])
        aborting = set()
        for batch in batches:
            offset = batch.offset + batch.last_delta + 1
            while aborted and aborted[0][0] < offset:
                aborting.add(aborted.pop(0)[1])
            if batch.attributes & CONTROL:
                aborting.discard(batch.producer)
            is_aborted = batch.attributes & TRANSACTIONAL and batch.producer in aborting
            replica.batches.append((batch, not (batch.attributes & CONTROL or is_aborted)))
    return replica


def difference(replicas, is_compacted, is_quiet):
    """The first difference between replicas by name, or None. Unless they are quiet, only the offsets that all of them have count."""
    bounds = {name: (replica.start, replica.end) for name, replica in replicas.items()}
    if is_quiet and len(set(bounds.values())) > 1:
        return f"the starts and ends are {bounds}"
    start, end = max(start for start, _ in bounds.values()), min(end for _, end in bounds.values())
    contents = {name: replica.latest_values(end) if is_compacted else replica.batches_between(start, end) for name, replica in replicas.items()}
    for key in sorted(set().union(*contents.values())):
        found = {name: content.get(key) for name, content in contents.items()}
        if len(set(found.values())) > 1:
            return f"at {key!r} they have {str(found)[:900]}"
    return None


def expect_equal_replicas(cluster, security, is_quiet):
    """Returns the replicas of each partition, by topic and index. `is_quiet` says that the applications write no more."""
    def compare(topic, index, brokers):
        is_compacted = "compact" in clients[brokers[0]].config(TOPIC_CONFIG, topic, "cleanup.policy")
        replicas = {clients[broker].name: read_replica(clients[broker], topic, index) for broker in brokers}
        # Coordinators write to their topics also then.
        found = difference(replicas, is_compacted, is_quiet and not topic.startswith("__"))
        expect(not found, f"the replicas of {topic}-{index} differ: {found}")
        return replicas

    with ExitStack() as stack:
        clients = {broker: stack.enter_context(BrokerClient(cluster[broker], security)) for broker in cluster.brokers}
        partitions = clients[cluster.brokers[0]].partitions()
        # Replicas may differ for a moment, while records are written, deleted or compacted.
        return {place: eventually(compare, *place, partition["replicaNodes"]) for place, partition in partitions.items()}
