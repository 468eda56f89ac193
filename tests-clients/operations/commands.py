"""What `ottla cluster info` and `topic describe` show of a cluster in trouble, and `ottla group seek` with a share group."""

import json
import signal
import time

from confluent_kafka import ShareConsumer
from nodes import expect, expect_equal, run, wait_until
from shapes import needs


def shown(cluster, *words, via=None):
    result = cluster.ottla(*words, via=via, seconds=60)
    expect_equal(result.returncode, 0, f"the exit code of {words} ({result.stderr.strip()})")
    return result.stdout


def parsed(cluster, *words, via=None):
    return json.loads(shown(cluster, *words, "-o", "json", via=via))


@needs("combined")
def info_shows_roles_the_lag_of_voters_and_partitions_in_trouble(cluster):
    cluster.start_all({"broker.session.timeout.ms": 600_000, "broker.heartbeat.interval.ms": 500})
    cluster[4].start().wait_until_ready()
    leader = cluster.active_controller()
    gone, other = leader % 3 + 1, (leader + 1) % 3 + 1
    epoch = parsed(cluster, "cluster", "info")["controllers"]["epoch"]
    cluster.create_topic("wide", [[leader, other, gone]])
    cluster.create_topic("pairs", [[leader, gone], [leader, other]])
    cluster.create_topic("narrow", [[gone]])
    cluster[gone].stop()
    cluster.create_topic("later", [[leader]])
    expected = {"total": 5, "under_replicated": 2, "under_min_isr": 1, "offline": 1}
    wait_until(lambda: parsed(cluster, "cluster", "info")["partitions"] == expected, f"the partitions are {expected}")
    info = parsed(cluster, "cluster", "info")
    expect_equal([broker["roles"] for broker in info["brokers"]], [["broker", "controller"]] * 3 + [["broker"]], "the roles")
    voters = {voter["id"]: voter for voter in info["controllers"]["voter_states"]}
    active = voters[info["controllers"]["leader"]]
    expect_equal((active["role"], active["lag"], voters[gone]["role"]), ("leader", 0, "follower"), "the voters")
    # A leader that was elected since has not heard from the stopped voter.
    lag = voters[gone]["lag"]
    expect(lag > 0 if info["controllers"]["epoch"] == epoch else lag != 0, f"the stopped voter does not lag: {voters}")
    # A busy broker may be fenced for a moment, which changes the counts.
    counts = "partitions 5  under-replicated 2  under-min-isr 1  offline 1"
    table = wait_until(lambda: counts in (text := shown(cluster, "cluster", "info")) and text, f"the table has {counts!r}")
    expect("CONTROLLER  ROLE" in table, table)


def describe_shows_how_far_each_replica_is(cluster):
    cluster.voters = [1]
    cluster.start_all({"min.insync.replicas": 1, "broker.session.timeout.ms": 600_000})
    # This follower serves clients, but it connects to a listener that its leader does not have.
    cluster[2].start({"listeners": f"PLAINTEXT://{cluster[2].address},APART://{cluster[2].host}:21094",
                      "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,APART:PLAINTEXT,CONTROLLER:PLAINTEXT",
                      "inter.broker.listener.name": "APART"})
    cluster[3].start()
    for node in cluster.running():
        node.wait_until_ready()
    cluster.create_topic("letters", [[1, 2, 3]])
    cluster.produce("letters", 25, config={"acks": 1, "enable.idempotence": False})

    def states():
        partition = parsed(cluster, "topic", "describe", "letters", via=[1])[0]["partitions"][0]
        return [(state["id"], state["log_end"], state["lag"]) for state in partition["replica_states"]]

    wait_until(lambda: states() == [(1, 25, 0), (2, 0, 25), (3, 25, 0)], "one follower has everything and one has nothing")
    cluster[3].stop(signal.SIGKILL)
    wait_until(lambda: shown(cluster, "topic", "describe", "letters", via=[1]).split()[-2:] == ["25", "0,25,-"], "the table has the lags")


def seek_moves_a_share_group_to_every_kind_of_offset(cluster):
    cluster.voters = [1]
    cluster.start_all({"default.replication.factor": 1, "min.insync.replicas": 1, "offsets.topic.replication.factor": 1,
                       "offsets.topic.num.partitions": 1, "share.coordinator.state.topic.replication.factor": 1,
                       "share.coordinator.state.topic.min.isr": 1, "share.coordinator.state.topic.num.partitions": 1,
                       "group.share.heartbeat.interval.ms": 200, "group.share.min.heartbeat.interval.ms": 200,
                       "group.share.assignment.interval.ms": 0})
    cluster.create_topic("jobs", [[1]])
    shown(cluster, "config", "set", "group", "workers", "share.auto.offset.reset=earliest")
    cluster.produce("jobs", 15)
    time.sleep(0.01)
    between = int(time.time() * 1000)
    cluster.produce("jobs", 5)

    def consume_through(last):
        """Accepts all records up to this offset, and returns the first offset."""
        consumer, offsets = ShareConsumer(cluster.client_config() | {"group.id": "workers", "fetch.wait.max.ms": 50}), []

        def has_all():
            offsets.extend(message.offset() for message in consumer.poll(0.2) if not message.error())
            return last in offsets

        consumer.subscribe(["jobs"])
        try:
            wait_until(has_all, f"offset {last} is delivered")
            consumer.commit_sync()
        finally:
            consumer.close()
        expect_equal(offsets, list(range(offsets[0], last + 1)), "the delivered offsets")
        wait_until(lambda: "Empty" in shown(cluster, "group", "list"), "the member has left")
        return offsets[0]

    def seek(to):
        row = parsed(cluster, "group", "seek", "workers", "--to", to, "--yes")[0]
        return row["old"], row["new"]

    expect_equal(consume_through(19), 0, "the first offset")
    for to, first in (("start", 0), ("start", 0), ("7", 7), ("+3", 3), ("-4", 16), (f"@{between}", 15), ("@-1h", 0)):
        expect_equal(seek(to), (20, first), f"the old and the new offset of --to {to}")
        expect_equal(consume_through(19), first, f"the first offset after --to {to}")
    cluster.produce("jobs", 5)
    expect_equal(seek("end")[1], 25, "the new offset of --to end")
    cluster.produce("jobs", 1)
    expect_equal(consume_through(25), 25, "the first offset after --to end")


if __name__ == "__main__":
    run(info_shows_roles_the_lag_of_voters_and_partitions_in_trouble, describe_shows_how_far_each_replica_is,
        seek_moves_a_share_group_to_every_kind_of_offset)
