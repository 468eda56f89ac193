"""The configuration keys of transactions and producers act, and so do those of the three coordinators' topics."""

import signal

from nodes import expect, expect_equal, run, wait_until
from raw_client import (
    GROUPS,
    PATIENT_WITH_FOLLOWERS,
    SHARE_STATES,
    TRANSACTIONS,
    Client,
    Stopwatch,
    side_by_side,
    start,
)

COORDINATOR_NOT_AVAILABLE, INVALID_TRANSACTION_TIMEOUT, CONCURRENT_TRANSACTIONS, TRANSACTIONAL_ID_NOT_FOUND = 15, 50, 51, 105
TOPICS = {GROUPS: "__consumer_offsets", TRANSACTIONS: "__transaction_state", SHARE_STATES: "__share_group_state"}


def the_timeout_of_transactions_is_limited(cluster):
    client = start(cluster, {"transaction.max.timeout.ms": 12_345})
    client.wait_for_coordinator(TRANSACTIONS)
    client.new_producer("longest", 12_345)
    expect_equal(client.init_producer("too long", 12_346)["errorCode"], INVALID_TRANSACTION_TIMEOUT, "the error")


def late_transactions_are_aborted_at_the_check_interval(cluster):
    client, stopwatch = start(cluster, {"transaction.abort.timed.out.transaction.cleanup.interval.ms": 11_000}), Stopwatch()
    client.wait_for_coordinator(TRANSACTIONS)
    expect_equal(client.produce("letters", 1, client.new_producer("late", 1000), "late"), 0, "the error of Produce")
    stopwatch.expect_after(11_000, lambda: client.transaction("late")["transactionState"] != "Ongoing", "the transaction is aborted")


def expect_id_to_expire(client, ms):
    stopwatch = Stopwatch()
    client.wait_for_coordinator(TRANSACTIONS)
    client.new_producer("idle")
    stopwatch.expect_after(ms, lambda: client.transaction("idle")["errorCode"] == TRANSACTIONAL_ID_NOT_FOUND, "the id is removed")


def an_unused_transactional_id_expires(cluster):
    keys = {"transactional.id.expiration.ms": 3000, "transaction.remove.expired.transaction.cleanup.interval.ms": 100}
    expect_id_to_expire(start(cluster, keys), 3000)


def expired_transactional_ids_are_removed_at_the_check_interval(cluster):
    keys = {"transactional.id.expiration.ms": 1, "transaction.remove.expired.transaction.cleanup.interval.ms": 3000}
    expect_id_to_expire(start(cluster, keys), 3000)


def expect_producer_to_expire(client, stopwatch, ms):
    def is_forgotten():
        response = client.ask("DescribeProducers", 0, {"topics": [{"name": "letters", "partitionIndexes": [0]}]})
        return not response["topics"][0]["partitions"][0]["activeProducers"]

    expect_equal(client.produce("letters", 1, client.new_producer()), 0, "the error of Produce")
    stopwatch.expect_after(ms, is_forgotten, "the producer is forgotten")


def an_idle_producer_expires(cluster):
    client = start(cluster, {"producer.id.expiration.ms": 3000, "producer.id.expiration.check.interval.ms": 100})
    expect_producer_to_expire(client, Stopwatch(), 3000)


def expired_producers_are_removed_at_the_check_interval(cluster):
    stopwatch = Stopwatch()
    client = start(cluster, {"producer.id.expiration.ms": 1, "producer.id.expiration.check.interval.ms": 4000})
    expect_producer_to_expire(client, stopwatch, 4000)


def a_broker_retries_adding_a_partition_while_the_previous_transaction_ends(cluster):
    client = start(cluster, {"add.partitions.to.txn.retry.backoff.ms": 200, "add.partitions.to.txn.retry.backoff.max.ms": 2000}, brokers=3)
    client.create_topic(TOPICS[TRANSACTIONS], [1])
    client.create_topic("next", [2])
    client.create_topic("previous", [3])
    client.wait_for_coordinator(TRANSACTIONS)
    producer = client.new_producer("id")
    expect_equal(Client(cluster[3]).produce("previous", 1, producer, "id"), 0, "the error of Produce")
    # The previous transaction cannot end without its marker on node 3.
    cluster.kill(3)
    producer = client.end_transaction("id", producer, commits=True)

    def attempts():
        return cluster[1].metric("kafka_network_requestmetrics_requests_total", 'request="AddPartitionsToTxn"')

    before, stopwatch = attempts(), Stopwatch()
    expect_equal(Client(cluster[2]).produce("next", 1, producer, "id"), CONCURRENT_TRANSACTIONS, "the error of Produce")
    stopwatch.expect_at_least(2000, "the broker has given up")
    # Nine attempts come within 255 ms, while the backoff doubles, and then one in 200 ms. The default would allow about 100.
    count = attempts() - before
    expect(2 <= count <= 20, f"the broker has made {count} attempts")


def coordinators_wait_for_their_followers_until_the_timeout(cluster):
    keys = {"offsets.commit.timeout.ms": 6000, "share.coordinator.write.timeout.ms": 7000}
    client = start(cluster, PATIENT_WITH_FOLLOWERS | keys, brokers=2)
    for kind in (GROUPS, SHARE_STATES):
        client.create_topic(TOPICS[kind], [1, 2])
        client.wait_for_coordinator(kind)
    cluster[2].signal(signal.SIGSTOP)

    def expect_timeout(kind, ms):
        own, stopwatch = Client(cluster[1]), Stopwatch()
        expect_equal(write(own, kind, "key"), COORDINATOR_NOT_AVAILABLE, f"the error of a write to {TOPICS[kind]}")
        stopwatch.expect_at_least(ms, f"the write to {TOPICS[kind]} has timed out")

    side_by_side(expect_timeout, [(GROUPS, 6000), (SHARE_STATES, 7000)])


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
        late_transactions_are_aborted_at_the_check_interval,
        coordinators_wait_for_their_followers_until_the_timeout,
        a_broker_retries_adding_a_partition_while_the_previous_transaction_ends,
        expired_producers_are_removed_at_the_check_interval,
        an_idle_producer_expires,
        an_unused_transactional_id_expires,
        expired_transactional_ids_are_removed_at_the_check_interval,
        internal_topics_need_their_min_isr,
        internal_topics_have_their_partitions_and_replicas,
        internal_topics_roll_their_segments_at_the_configured_size,
        the_timeout_of_transactions_is_limited,
        side_by_side=8,
    )
