"""A replica keeps records that may have been acknowledged, and deletes those of a deleted topic.

Node 1 is the only controller, and nodes 2 and 3 have the replicas. So both can fail while the controller goes on.
"""

import shutil
import signal

from nodes import expect, expect_equal, run, wait_until

TOPIC = "letters"
METRIC = "ottla_log_set_aside_directories"
NOTICE = "records that may have been acknowledged"


def start(cluster, config=None):
    cluster.voters = [1]
    cluster.start(1, 2, 3)
    cluster.wait_until_healthy()
    cluster.create_topic(TOPIC, [[2, 3]], config)


def wait_for_partition(cluster, leader, isr):
    wait_until(lambda: cluster.partitions(TOPIC, via=[1]) == [(leader, isr)], f"{leader} leads with the ISR {isr}")


def acknowledged_records_are_set_aside_and_shown_until_they_are_removed(cluster):
    start(cluster, {"min.insync.replicas": "1", "unclean.leader.election.enable": "true"})
    node = cluster[2]
    shared = cluster.produce(TOPIC, 100)
    cluster.kill(3)
    wait_for_partition(cluster, 2, [2])
    lost = cluster.produce(TOPIC, 100, size=20)
    # After the crash node 2 no longer knows how far its log was committed.
    cluster.kill(2)
    cluster.start(3)
    wait_for_partition(cluster, 3, [3])
    cluster.start(2)
    wait_for_partition(cluster, 3, [2, 3])
    expect_equal(cluster.consume(TOPIC), shared, "the records of the leader")

    files = node.files("set-aside/*/*.log")
    expect(files, "nothing is set aside")
    set_aside = files[0].parents[1]
    dumped = "".join(cluster.run_ottla("log", "dump", "--print-data-log", file).stdout for file in files)
    expect_equal([value for value in lost if f"payload: {value.decode()}" not in dumped], [], "the records that are not set aside")

    def expect_alarm():
        node.wait_until_ready()
        errors = [line for line in node.log().splitlines() if "ERROR" in line and NOTICE in line]
        expect(any(str(files[0].parent) in line for line in errors), f"no error names the place: {errors}")
        expect(NOTICE in node.get()[1], f"/health/ready says {node.get()}")
        expect_equal(node.metric(METRIC), 1, METRIC)
        wait_until(lambda: cluster.health().get("brokers_with_records_set_aside") == [2], "cluster health names the broker")
        wait_until(lambda: (health := cluster.ottla("cluster", "health")).returncode == 10 and str(set_aside) in health.stdout,
                   "cluster health names the directory")

    expect_alarm()
    node.stop()
    node.start()
    expect_alarm()
    shutil.rmtree(set_aside)
    wait_until(lambda: node.metric(METRIC) == 0, "the metric is 0")
    expect(NOTICE not in node.get()[1], f"/health/ready still says {node.get()}")
    wait_until(lambda: cluster.health().get("healthy"), "the cluster is healthy")


def an_ordinary_failover_raises_no_alarm(cluster):
    # The follower must stay in the ISR while it is paused, however busy the machine is.
    cluster.keys["broker.session.timeout.ms"] = 30000
    start(cluster)
    committed = cluster.produce(TOPIC, 100)
    cluster[3].signal(signal.SIGSTOP)
    # The first record may still go to the follower, in the response to a fetch that waits.
    for _ in range(3):
        tail = cluster.produce(TOPIC, 1, via=[2], config={"acks": 1, "enable.idempotence": False})
    cluster.kill(2)
    cluster[3].signal(signal.SIGCONT)
    wait_for_partition(cluster, 3, [3])
    cluster.start(2)
    wait_for_partition(cluster, 3, [2, 3])
    read = cluster.consume(TOPIC)
    expect_equal(read[:100], committed, "the committed records")
    expect(tail[0] not in read, "the old leader had nothing to truncate")
    cluster.wait_until_healthy()
    expect_equal(cluster[2].metric(METRIC), 0, METRIC)
    expect(NOTICE not in cluster[2].log() and not cluster[2].files("set-aside"), "records were set aside")


def a_topic_that_was_deleted_before_a_snapshot_is_deleted_on_a_broker_that_was_away(cluster):
    # The broker takes no snapshot of its own, so it has the topic only in a log that the controller's snapshot replaces.
    cluster[1].keys["metadata.log.max.record.bytes.between.snapshots"] = 1
    start(cluster)
    node = cluster[3]
    cluster.produce(TOPIC, 100)
    node.stop()
    expect(node.files(f"{TOPIC}-*"), "the broker has no log of the topic")
    admin = cluster.admin()
    admin.delete_topics([TOPIC])[TOPIC].result()
    # The controller keeps the log behind its older snapshots for a while.
    seen = set()
    wait_until(lambda: seen.update(cluster[1].files("metadata/*.checkpoint")) or len(seen) > 10, "snapshots are taken")
    # The list of deleted topics must not depend on the process that has seen the deletion.
    cluster[1].stop()
    cluster.start(1, 3)
    node.wait_until_ready()
    expect_equal(node.metric("ottla_log_strays"), 0, "the strays")
    wait_until(lambda: not node.files(f"{TOPIC}-*"), "the log is deleted")


if __name__ == "__main__":
    run(
        acknowledged_records_are_set_aside_and_shown_until_they_are_removed,
        an_ordinary_failover_raises_no_alarm,
        a_topic_that_was_deleted_before_a_snapshot_is_deleted_on_a_broker_that_was_away,
    )
