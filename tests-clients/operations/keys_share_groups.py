"""The configuration keys of share groups act on deliveries and dead letters, and those of the share coordinator on its log."""

from nodes import expect, expect_equal, run, wait_until
from raw_client import (
    BROKER,
    GROUP,
    GROUPS,
    SHARE_STATES,
    TOPIC,
    TRANSACTIONS,
    Member,
    start,
)

INVALID_RECORD_STATE, SHARE_SESSION_LIMIT_REACHED = 121, 133
RELEASE, REJECT, RENEW = 2, 3, 4
RECORD_LIMIT = 1
STATE_TOPIC = "__share_group_state"
ALLOWS_DEAD_LETTERS = {"errors.deadletterqueue.group.enable": "true"}
# No lock expires during a test.
LONG_LOCKS = {"group.share.record.lock.duration.ms": 600_000, "group.share.max.record.lock.duration.ms": 600_000}


def start_shares(cluster, keys, records=1):
    client = start(cluster, {"group.share.assignment.interval.ms": 0} | LONG_LOCKS | keys)
    client.wait_for_coordinator(GROUPS)
    client.wait_for_coordinator(SHARE_STATES)
    expect_equal(client.produce("letters", records), 0, "the error of Produce")
    return client


class ShareConsumer(Member):
    """The only member of a share group that has these configs. Unless they say otherwise, it begins with the first record."""

    def __init__(self, node, group, configs=None):
        super().__init__(node, "share", group)
        self.client.alter(GROUP, group, {"share.auto.offset.reset": "earliest"} | (configs or {}))
        self.topic_id, self.session_epoch = self.client.metadata("letters")["topicId"], 0
        wait_until(lambda: (self.heartbeat()["assignment"] or {}).get("topicPartitions"), f"{group} has the partition")

    def in_session(self, api, partition, **fields):
        request = {"groupId": self.group, "memberId": self.id, "shareSessionEpoch": self.session_epoch,
                   "topics": [{"topicId": self.topic_id, "partitions": [partition]}]}
        self.session_epoch += 1
        return self.client.ask(api, 2, request | fields)

    def fetch(self, records_max=1):
        return self.in_session("ShareFetch", {}, maxWaitMs=100, minBytes=1, maxRecords=records_max, batchSize=records_max,
                               shareAcquireMode=RECORD_LIMIT)

    def try_to_acquire(self, records_max=1):
        """Fetches once, and returns the offsets of the records."""
        partitions = [partition for topic in self.fetch(records_max)["responses"] for partition in topic["partitions"]]
        ranges = [one for partition in partitions for one in partition["acquiredRecords"]]
        return [offset for one in ranges for offset in range(one["firstOffset"], one["lastOffset"] + 1)]

    def acquire(self, records_max=1):
        return wait_until(lambda: self.try_to_acquire(records_max), f"{self.group} gets records")

    def acknowledge(self, offset, how):
        batches = [{"firstOffset": offset, "lastOffset": offset, "acknowledgeTypes": [how]}]
        response = self.in_session("ShareAcknowledge", {"acknowledgementBatches": batches}, isRenewAck=how == RENEW)
        return response["errorCode"] or response["responses"][0]["partitions"][0]["errorCode"]

    def lag(self):
        request = {"groups": [{"groupId": self.group, "topics": [{"topicName": "letters", "partitions": [0]}]}]}
        return self.client.ask("DescribeShareGroupOffsets", 1, request)["groups"][0]["topics"][0]["partitions"][0]["lag"]


def a_record_is_delivered_as_often_as_the_limit_allows(cluster):
    start_shares(cluster, {"group.share.delivery.count.limit": 3}, records=2)
    for group, configs, limit in (("plain", {}, 3), ("own", {"share.delivery.count.limit": 7}, 7)):
        consumer, deliveries = ShareConsumer(cluster[1], group, configs), 0
        while deliveries <= limit and consumer.acquire() == [0]:
            deliveries += 1
            expect_equal(consumer.acknowledge(0, RELEASE), 0, "the error of the release")
        expect_equal(deliveries, limit, f"the deliveries to {group}")


def no_more_records_are_locked_than_the_limit_allows(cluster):
    start_shares(cluster, {"group.share.partition.max.record.locks": 120}, records=300)
    for group, configs, limit in (("plain", {}, 120), ("own", {"share.partition.max.record.locks": 170}, 170)):
        expect_equal(len(ShareConsumer(cluster[1], group, configs).acquire(300)), limit, f"the records that {group} has locked")


def a_group_may_forbid_the_renewal_of_locks(cluster):
    start_shares(cluster, {})
    for group, configs, error in (("plain", {}, 0), ("own", {"share.renew.acknowledge.enable": "false"}, INVALID_RECORD_STATE)):
        consumer = ShareConsumer(cluster[1], group, configs)
        expect_equal(consumer.acknowledge(consumer.acquire()[0], RENEW), error, f"the error of a renewal in {group}")


def a_new_group_begins_where_its_offset_reset_says(cluster):
    client = start_shares(cluster, {})
    for reset in ("earliest", "by_duration:PT1H"):
        expect_equal(ShareConsumer(cluster[1], reset, {"share.auto.offset.reset": reset}).acquire(), [0], f"the first record with {reset}")
    consumer = ShareConsumer(cluster[1], "latest", {"share.auto.offset.reset": "latest"})
    offsets = wait_until(lambda: client.produce("letters") == 0 and consumer.try_to_acquire(), "the group gets a new record")
    expect(offsets != [0], "the group has got the old record with latest")


def a_group_that_reads_committed_records_skips_aborted_ones(cluster):
    client = start_shares(cluster, {})
    client.wait_for_coordinator(TRANSACTIONS)
    producer = client.new_producer("aborts")
    expect_equal(client.produce("letters", 1, producer, "aborts"), 0, "the error of Produce")
    client.end_transaction("aborts", producer, commits=False)
    wait_until(lambda: client.log_end("letters") == 3, "the marker is written")
    expect_equal(client.produce("letters"), 0, "the error of Produce")
    for group, configs, has_aborted in (("plain", {}, True), ("own", {"share.isolation.level": "read_committed"}, False)):
        consumer, offsets = ShareConsumer(cluster[1], group, configs), []
        while 3 not in offsets:
            offsets += consumer.acquire(10)
        expect_equal(1 in offsets, has_aborted, f"whether {group} has got the aborted record")


def share_sessions_are_limited(cluster):
    start_shares(cluster, {"group.share.max.share.sessions": 3, "group.share.max.size": 2})
    errors = [ShareConsumer(cluster[1], f"group-{number}").fetch()["errorCode"] for number in range(4)]
    expect_equal(errors, [0, 0, 0, SHARE_SESSION_LIMIT_REACHED], "the errors of opening sessions")


def has_dead_letter(client, topic, configs=None):
    """Lets a new group with this dead letter topic reject a record. The record is done once its letter is written or given up."""
    consumer = ShareConsumer(client.node, f"group-of-{topic}", {"errors.deadletterqueue.topic.name": topic} | (configs or {}))
    expect_equal(consumer.acknowledge(consumer.acquire()[0], REJECT), 0, "the error of the rejection")
    wait_until(lambda: consumer.lag() == 0, "the record is done")
    return client.log_end(topic) == 1


def dead_letters_go_to_the_topic_of_the_group_if_it_allows_them(cluster):
    cluster.expect_errors("there is no topic for them: it lacks errors.deadletter")
    client = start_shares(cluster, {})
    client.create_topic("dlq.closed", [1])
    expect(not has_dead_letter(client, "dlq.closed"), "a topic that does not allow dead letters has got one")
    for topic, configs, value in (("dlq.plain", {}, None), ("dlq.copy", {"errors.deadletterqueue.copy.record.enable": "true"}, b"v")):
        client.create_topic(topic, [1], ALLOWS_DEAD_LETTERS)
        expect(has_dead_letter(client, topic, configs), f"{topic} has no dead letter")
        expect_equal(client.messages(topic)[0].value(), value, f"the value of the letter in {topic}")
    client.create_topic("dlq.opened", [1])
    client.alter(TOPIC, "dlq.opened", ALLOWS_DEAD_LETTERS)
    expect(has_dead_letter(client, "dlq.opened"), "a topic that allows dead letters by now has got none")


def dead_letter_topics_need_the_prefix(cluster):
    cluster.expect_errors("there is no topic for them: its name is internal or lacks")
    key = "errors.deadletterqueue.topic.name.prefix"
    client = start_shares(cluster, {key: "static."})
    for broker, old, new in ((None, "dlq.", "static."), ("", "static.", "all."), ("1", "all.", "one.")):
        if broker is not None:
            client.alter(BROKER, broker, {key: new})
        topics = [f"{old}old", f"{new}new"]
        for topic in topics:
            client.create_topic(topic, [1], ALLOWS_DEAD_LETTERS)
        expect_equal([has_dead_letter(client, topic) for topic in topics], [False, True], f"whether {topics} have dead letters")


def dead_letter_topics_are_created_if_that_is_enabled(cluster):
    cluster.expect_errors("there is no topic for them: it does not exist")
    key = "errors.deadletterqueue.auto.create.topics.enable"
    client = start_shares(cluster, {key: "true"})
    expect(has_dead_letter(client, "dlq.static"), "the topic was not created")
    client.alter(BROKER, "", {key: "false"})
    expect(not has_dead_letter(client, "dlq.all"), "the topic was created although that is disabled for all brokers")
    client.alter(BROKER, "1", {key: "true"})
    expect(has_dead_letter(client, "dlq.one"), "the topic was not created although that is enabled for this broker")


def a_snapshot_follows_the_configured_number_of_updates(cluster):
    client = start_shares(cluster, {"share.coordinator.snapshot.update.records.per.snapshot": 3})
    errors = [client.share_state(api, "group") for api in ["InitializeShareGroupState"] + ["WriteShareGroupState"] * 8]
    expect_equal(errors, [0] * 9, "the errors")
    # The second byte of a key is 0 for a snapshot and 1 for an update.
    expect_equal([message.key()[1] for message in client.messages(STATE_TOPIC)], [0, 1, 1, 1, 0, 1, 1, 1, 0], "the kinds of records")


if __name__ == "__main__":
    run(
        dead_letter_topics_need_the_prefix,
        dead_letter_topics_are_created_if_that_is_enabled,
        dead_letters_go_to_the_topic_of_the_group_if_it_allows_them,
        a_snapshot_follows_the_configured_number_of_updates,
        a_record_is_delivered_as_often_as_the_limit_allows,
        no_more_records_are_locked_than_the_limit_allows,
        a_group_may_forbid_the_renewal_of_locks,
        a_new_group_begins_where_its_offset_reset_says,
        a_group_that_reads_committed_records_skips_aborted_ones,
        share_sessions_are_limited,
        side_by_side=10,
    )
