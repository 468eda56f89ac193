"""Brokers with several log directories, and with few file descriptors for them."""

import signal
import socket
import struct

from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource
from nodes import CLIENT_PORT, TIMEOUT_SECONDS, expect, expect_equal, run, wait_until
from shapes import needs

ALTER_REPLICA_LOG_DIRS = 34
THROTTLE = "replica.alter.log.dirs.io.max.bytes.per.second"
DESCRIPTORS = 400


def move(broker, topic, partition, directory):
    """Sends AlterReplicaLogDirs v1, which librdkafka lacks."""
    def text(value):
        return struct.pack(">h", len(value.encode())) + value.encode()

    one = struct.pack(">i", 1)
    header = struct.pack(">hhi", ALTER_REPLICA_LOG_DIRS, 1, 0) + text("test")
    request = header + one + text(str(directory)) + one + text(topic) + one + struct.pack(">i", partition)
    with socket.create_connection((broker.host, CLIENT_PORT), TIMEOUT_SECONDS) as connection, connection.makefile("rb") as stream:
        connection.sendall(struct.pack(">i", len(request)) + request)
        response = stream.read(struct.unpack(">i", stream.read(4))[0])
    expect_equal(struct.unpack(">h", response[-2:])[0], 0, f"the error of moving {topic}-{partition} on broker {broker.id}")


def directories_with(broker, topic, partition):
    return [directory for directory in broker.log_dirs if any(directory.glob(f"{topic}-{partition}.*"))]


def throttle(cluster, brokers, rate):
    admin = cluster.admin()
    for broker in brokers:
        entry = ConfigEntry(THROTTLE, str(rate), incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource(ConfigResource.Type.BROKER, str(broker.id), incremental_configs=[entry])
        admin.incremental_alter_configs([resource])[resource].result(TIMEOUT_SECONDS)


@needs("separate", "colocated", "2-dirs", "3-dirs")
def moves_go_on_after_restarts_and_the_records_stay(cluster):
    brokers = [cluster[node_id] for node_id in cluster.brokers]
    cluster.start_all()
    # Each broker has one partition alone, so that no other replica could hide a loss.
    assignments = {"alone": [[1], [2], [3]], "shared": [[1, 2, 3], [2, 3, 1]]}
    cluster.create_topic("alone", assignments["alone"], {"min.insync.replicas": "1"})
    cluster.create_topic("shared", assignments["shared"])
    partitions = {(topic, index): ids for topic, assignment in assignments.items() for index, ids in enumerate(assignment)}
    written = {(topic, index): cluster.produce(topic, 50, index, size=2000, config={"batch.num.messages": 5}) for topic, index in partitions}
    throttle(cluster, brokers, 1)

    targets = {}
    for broker, ending in zip(brokers, (signal.SIGTERM, signal.SIGKILL, None)):
        for partition in [partition for partition, ids in partitions.items() if broker.id in ids]:
            [source] = wait_until(lambda: directories_with(broker, *partition), "the replica has a directory")  # noqa: B023 - It is called at once.
            targets[broker, partition] = broker.log_dirs[broker.log_dirs.index(source) - 1]
            move(broker, *partition, targets[broker, partition])
        if ending:
            broker.stop(ending)
            broker.start().wait_until_ready()
    throttle(cluster, brokers, 1 << 40)
    wait_until(lambda: all(directories_with(broker, *partition) == [target] for (broker, partition), target in targets.items()),
               "each replica is in its new directory alone")

    cluster.kill(1, 2, 3)
    cluster.start(1, 2, 3)
    cluster.wait_until_healthy()
    for partition, values in written.items():
        expect_equal(cluster.consume(*partition), values, f"the records of {partition}")


def idle_connections_leave_descriptors_for_logs_peers_and_health(cluster):
    victim, launcher = cluster[1], cluster[1].home / "with-few-descriptors"
    launcher.write_text(f'#!/bin/sh\nulimit -n {DESCRIPTORS}\nexec "{victim.binary}" "$@"\n')
    launcher.chmod(0o755)
    victim.binary = launcher
    cluster.start_all()
    for _ in range(DESCRIPTORS + 20):
        idle = socket.socket()
        cluster.defer(idle.close)
        idle.setblocking(False)
        idle.connect_ex((victim.host, CLIENT_PORT))
    wait_until(lambda: "file descriptors that they may" in victim.get()[1], "/health/ready says what connections have run out of")

    # The followers and the clients of this topic need new connections, and its logs need new files.
    cluster.create_topic("letters", [[1, 2, 3]] * 20, via=[2, 3])
    written = cluster.produce("letters", 10, via=[2, 3])
    wait_until(lambda: victim.files("letters-0.*/*.log"), "the records are in a segment")
    expect_equal(cluster.consume("letters", via=[2, 3]), written, "the records")
    expect_equal(victim.get()[0], 200, "the status of /health/ready")
    expect("Too many open files" not in victim.log(), "the broker has run out of file descriptors")


if __name__ == "__main__":
    run(moves_go_on_after_restarts_and_the_records_stay, idle_connections_leave_descriptors_for_logs_peers_and_health)
