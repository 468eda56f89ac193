"""What nodes log: no line repeats without a limit, and ordinary starts and stops log nothing that misleads."""

import base64
import re
import threading
import time
import uuid

from confluent_kafka import Producer
from nodes import expect, expect_equal, run, wait_until
from shapes import needs

COPIES_PER_MINUTE = 5


def a_broker_that_cannot_register_is_logged_five_times_a_minute(cluster):
    cluster.voters = [1]
    cluster.start_all({"default.replication.factor": 1, "min.insync.replicas": 1})
    cluster[2].start().wait_until_ready()
    started = time.monotonic()
    twin = cluster[3].start({"node.id": 2}, {"OTTLA_LOG": "info,node=debug"})
    wait_until(lambda: twin.log().count("another process has its node.id") > COPIES_PER_MINUTE + 2, "the twin has tried often")
    cluster.kill(3, 2)
    cluster[1].stop()
    lines = [line for line in cluster[1].log().splitlines() if "a broker cannot register" in line]
    reports = [line for line in lines if re.search(r"suppressed \d+ lines like this one", line)]
    minutes = int(time.monotonic() - started) // 60 + 2
    expect(reports, f"the log does not say that lines were suppressed: {lines}")
    expect(COPIES_PER_MINUTE <= len(lines) - len(reports) <= COPIES_PER_MINUTE * minutes, f"the log has {len(lines)} such lines")


@needs("combined")
def formatted_nodes_that_wait_for_each_other_are_no_other_cluster(cluster):
    def new_id():
        return "A" + base64.urlsafe_b64encode(uuid.uuid4().bytes).decode()[1:22]

    cluster_id = new_id()
    for node in (cluster[node_id] for node_id in (1, 2, 3, 4)):
        for directory in node.log_dirs:
            directory.mkdir(parents=True)
            (directory / "meta.properties").write_text(f"version=1\ncluster.id={cluster_id}\nnode.id={node.id}\ndirectory.id={new_id()}\n")
    cluster.start(1, 2)
    wait_until(lambda: all(cluster[node_id].get("/health/live")[0] for node_id in (1, 2)), "two founders listen")
    cluster[4].start()
    wait_until(lambda: "waits for" in cluster[4].log(), "the broker says what it waits for")
    cluster.start(3)
    cluster.wait_until_healthy()
    for node in cluster.running():
        expect("another cluster" not in node.log(), f"node {node.id} has logged: {node.log()[:600]}")


def a_follower_that_stops_under_load_logs_no_error(cluster):
    cluster.voters = [1]
    cluster.start_all({"min.insync.replicas": 1})
    follower = cluster[2].start()
    follower.wait_until_ready()
    cluster.create_topic("letters", [[1, 2]] * 8)
    producer, is_over = Producer(cluster.client_config([1]) | {"acks": 1, "linger.ms": 0}), threading.Event()

    def produce():
        while not is_over.wait(0.001):
            for partition in range(8):
                producer.produce("letters", b"letter", partition=partition)
            producer.flush(5)

    thread = threading.Thread(target=produce)
    thread.start()
    try:
        for _ in range(4):
            follower.wait_until_ready("/health/ready?in-sync")
            expect_equal(follower.stop(), 0, "the exit code")
            follower.start()
    finally:
        is_over.set()
        thread.join()


if __name__ == "__main__":
    run(a_broker_that_cannot_register_is_logged_five_times_a_minute, formatted_nodes_that_wait_for_each_other_are_no_other_cluster,
        a_follower_that_stops_under_load_logs_no_error)
