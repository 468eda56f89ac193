"""What the HTTP API says where records or lag alone would mislead."""

import json
from contextlib import closing

from api_client import Api, start
from confluent_kafka import Consumer, Producer
from nodes import TIMEOUT_SECONDS, expect, expect_equal, run, wait_until

KEYS = {
    "group.initial.rebalance.delay.ms": 0,
    "offsets.topic.num.partitions": 1,
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "transaction.state.log.num.partitions": 1,
    "transaction.state.log.replication.factor": 1,
}


def seek(api, group, topic, offset):
    reset = {"group": group, "topics": [topic], "to": {"offset": str(offset)}}
    wait_until(lambda: api.post("group/reset", reset).status == 200, f"{group} has an offset in {topic}")


def described(api, group, *keys):
    found = wait_until(lambda: (reply := api.get(f"group?group={group}")).status != 503 and reply, "the coordinator responds").expect(200).json
    return [found[key] for key in keys]


def records_behind_an_open_transaction_are_counted(cluster):
    api = Api(start(cluster[1], KEYS))
    cluster.create_topic("orders", [[1], [1]])
    cluster.produce("orders", 1)
    producer = Producer(cluster.client_config() | {"transactional.id": "slow", "transaction.timeout.ms": 900_000})
    producer.init_transactions(TIMEOUT_SECONDS)
    producer.begin_transaction()
    producer.produce("orders", "open", partition=0)
    expect(producer.flush(TIMEOUT_SECONDS) == 0, "the record of the transaction was not acknowledged")
    cluster.produce("orders", 20)

    def first_line(path):
        def attempt():
            with api.open("GET", path) as response:
                return response.status != 503 and json.loads(response.readline())

        return wait_until(attempt, f"{path} responds")

    def has_warning(path):
        line = first_line(path)
        return line["offsets_held_back"] == "21" and line["warnings"][-1].startswith("21 newer offsets wait behind an open transaction")

    for route in ("records", "records/search", "records/tail"):
        wait_until(lambda route=route: has_warning(f"{route}?topic=orders"), f"{route} tells of the transaction")
    for selection in ("uncommitted=true", "partition=1"):
        expect_equal(first_line(f"records?topic=orders&{selection}")["warnings"], [], f"the warnings with {selection}")
    for group, offset in (("held", 1), ("beyond", 5)):
        move = {"topic": "orders", "partition": 0, "old": None, "new": str(offset)}
        wait_until(lambda group=group, move=move: api.post("group/reset", {"group": group, "offsets": [move]}).status == 200, "it has an offset")
    wait_until(lambda: described(api, "held", "offsets_held_back", "oldest_record") == ["21", None], "the group is held back")
    expect_equal(described(api, "beyond", "offsets_held_back", "lag"), ["0", "17"], "a group that reads uncommitted records")

    producer.commit_transaction(TIMEOUT_SECONDS)
    wait_until(lambda: len(first_line("records?topic=orders")["records"]) == 22, "the records are shown")
    expect_equal(first_line("records?topic=orders")["warnings"], [], "the warnings after the commit")


def assigned_partitions_count_and_unassigned_ones_do_not(cluster):
    api = Api(start(cluster[1], KEYS))
    for topic, count in (("orders", 30), ("old", 7)):
        cluster.create_topic(topic, [[1]])
        cluster.produce(topic, count)

    def readers(topic):
        return [row["group"] for row in api.get(f"groups?topic={topic}").expect(200).json["items"]]

    for protocol in ("classic", "consumer"):
        new, moved = f"new-{protocol}", f"moved-{protocol}"
        seek(api, moved, "old", 0)
        seek(api, moved, "orders", 28)
        expect_equal(described(api, moved, "lag", "topics"), ["9", 2], "a group without members")
        config = cluster.client_config() | {"group.protocol": protocol, "auto.offset.reset": "earliest", "enable.auto.commit": False}
        with closing(Consumer(config | {"group.id": new})) as first, closing(Consumer(config | {"group.id": moved})) as second:
            for consumer in (first, second):
                consumer.subscribe(["orders"])
                expect(consumer.poll(TIMEOUT_SECONDS), "a consumer gets no record")
            keys = ("lag", "topics", "partitions_uncommitted", "records_uncommitted")
            wait_until(lambda new=new, keys=keys: described(api, new, *keys) == [None, 1, 1, "30"], "the group shows that it has never committed")
            expect_equal(api.get(f"group/offsets?group={new}").json["items"][0]["end"], "30", "the end of its partition")
            wait_until(lambda new=new: new in readers("orders"), "the topic lists the group")
            expect(new not in readers("old"), "another topic lists the group")

            wait_until(lambda moved=moved: described(api, moved, "lag", "topics_unassigned") == ["2", 1], "the old topic does not count")
            expect_equal(described(api, moved, "oldest_record")[0]["topic"], "orders", "the topic of the oldest record")

            def listed(path, *keys, group=moved):
                rows = [row for row in api.get(path).expect(200).json["items"] if row.get("group", group) == group]
                return [[row[key] for key in keys] for row in rows]

            wait_until(lambda: listed("groups", "lag", "lag_unassigned", "topics") == [["2", "7", 2]], "the list leaves the old topic out")
            expect_equal(listed("groups?topic=old", "lag", "topics_unassigned"), [["7", 1]], "the group on the old topic's screen")
            for flags, lags in ((["--lag"], [2, 7]), (["--topic", "old"], [7, 7])):
                rows = json.loads(cluster.ottla("group", "list", *flags, "-o", "json").stdout)
                expect_equal([[row["lag"], row["lag_unassigned"]] for row in rows if row["group"] == moved], [lags], f"the lag with {flags}")
            wait_until(lambda moved=moved: api.get(f"groups/history?group={moved}").json["lag"][-1] == 2, "the chart leaves it out")
            if protocol == "classic":
                expect_equal(listed("topics?filter=old", "groups", "groups_unassigned", "lag"), [[1, 1, None]], "the readers of the old topic")
            refused = cluster.ottla("group", "delete-offsets", moved, "--topic", "orders")
            expect(refused.returncode and "still reads orders" in refused.stderr, refused.stderr)

            def marks(group=moved):
                return [(row["topic"], row["is_unassigned"]) for row in api.get(f"group/offsets?group={group}").json["items"]]

            api.post("group/delete-offsets", {"group": moved, "topic": "orders"}).expect(409, "still reads orders")
            api.post("group/delete-offsets?dry_run=true", {"group": moved, "topic": "old"}).expect(200, '"subject":"old/0"')
            expect_equal(marks(), [("old", True), ("orders", False)], "the offsets")
            if protocol == "classic":
                api.post("group/delete-offsets", {"group": moved, "topic": "old"}).expect(200)
            else:
                deleted = cluster.ottla("group", "delete-offsets", moved, "--topic", "old")
                expect(deleted.returncode == 0 and "auto.offset.reset" in deleted.stderr, deleted.stderr)
            expect_equal(marks(), [("orders", False)], "the offsets after the deletion")
            api.post("group/delete-offsets", {"group": moved, "topic": "old"}).expect(404)


if __name__ == "__main__":
    run(records_behind_an_open_transaction_are_counted, assigned_partitions_count_and_unassigned_ones_do_not)
