"""The configuration keys of transactions act, and so do those of the three coordinators' topics."""

from nodes import expect, expect_equal, run, wait_until
from raw_client import GROUPS, SHARE_STATES, TRANSACTIONS, Client, start

COORDINATOR_NOT_AVAILABLE, INVALID_TRANSACTION_TIMEOUT = 15, 50
TOPICS = {GROUPS: "__consumer_offsets", TRANSACTIONS: "__transaction_state", SHARE_STATES: "__share_group_state"}


def the_timeout_of_transactions_is_limited(cluster):
    client = start(cluster, {"transaction.max.timeout.ms": 12_345})
    client.wait_for_coordinator(TRANSACTIONS)
    client.new_producer("longest", 12_345)
    expect_equal(client.init_producer("too long", 12_346)["errorCode"], INVALID_TRANSACTION_TIMEOUT, "the error")


def write(client, kind, key):
    """Makes a coordinator write a record with this key, and returns the error."""
    if kind == GROUPS:
        return client.commit_offset(key)
    return client.init_producer(key)["errorCode"] if kind == TRANSACTIONS else client.share_state("InitializeShareGroupState", key)


def internal_topics_have_their_partitions_and_replicas(cluster):
    client = start(cluster, {
        "offsets.topic.num.partitions": 3, "offsets.topic.replication.factor": 1,
        "transaction.state.log.num.partitions": 5, "transaction.state.log.replication.factor": 2,
        "share.coordinator.state.topic.num.partitions": 7, "share.coordinator.state.topic.replication.factor": 4,
        "default.replication.factor": 3}, brokers=4)
    for kind, (partitions, replicas) in {GROUPS: (3, 1), TRANSACTIONS: (5, 2), SHARE_STATES: (7, 4)}.items():
        client.find_coordinator(kind)
        found = [len(partition["replicaNodes"]) for partition in client.metadata(TOPICS[kind])["partitions"]]
        expect_equal(found, [replicas] * partitions, f"the replicas of each partition of {TOPICS[kind]}")


def internal_topics_need_their_min_isr(cluster):
    client = start(cluster, {"transaction.state.log.min.isr": 3, "transaction.state.log.replication.factor": 3,
                             "share.coordinator.state.topic.min.isr": 1, "share.coordinator.state.topic.replication.factor": 3,
                             "min.insync.replicas": 2}, brokers=3)

    def errors(kind):
        """The errors of all running brokers, one of which is the coordinator."""
        return {write(Client(node), kind, "key") for node in cluster.running()}

    for kind in (TRANSACTIONS, SHARE_STATES):
        client.find_coordinator(kind)
        wait_until(lambda kind=kind: 0 in errors(kind), f"{TOPICS[kind]} is written with three replicas")
    cluster.stop(3)
    wait_until(lambda: COORDINATOR_NOT_AVAILABLE in errors(TRANSACTIONS), "transactions are refused with two replicas")
    expect(0 not in errors(TRANSACTIONS), "a transaction has begun with two replicas")
    cluster.stop(2)
    wait_until(lambda: 0 in errors(SHARE_STATES), "share states are written with one replica")


def internal_topics_roll_their_segments_at_the_configured_size(cluster):
    keys = {"offsets.topic.segment.bytes": 1_100_000, "transaction.state.log.segment.bytes": 1_200_000,
            "share.coordinator.state.topic.segment.bytes": 1_300_000}
    client, key_bytes = start(cluster, keys | {"log.cleaner.enable": "false"}), 30_000
    for kind in TOPICS:
        client.wait_for_coordinator(kind)
    client.new_producer("first")
    for kind, limit in zip(TOPICS, keys.values(), strict=True):
        errors = {write(client, kind, str(number).ljust(key_bytes, "x")) for number in range(limit // key_bytes + 2)}
        expect_equal(errors, {0}, f"the errors of writes to {TOPICS[kind]}")
    cluster.stop(1)
    for topic, limit in zip(TOPICS.values(), keys.values(), strict=True):
        sizes = [segment.stat().st_size for segment in cluster[1].files(f"{topic}-0.*/*.log")]
        expect(len(sizes) == 2 and limit - 2 * key_bytes < sizes[0] <= limit, f"{topic} has segments of {sizes} bytes, with a limit of {limit}")


if __name__ == "__main__":
    run(
        internal_topics_need_their_min_isr,
        internal_topics_have_their_partitions_and_replicas,
        internal_topics_roll_their_segments_at_the_configured_size,
        the_timeout_of_transactions_is_limited,
        side_by_side=8,
    )
