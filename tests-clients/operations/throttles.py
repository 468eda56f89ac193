"""Replication throttles, as Kafka's own kafka-reassign-partitions sets and removes them. KAFKA_TOOLS names the folder of its jars."""

import json
import os
import subprocess
import time

from confluent_kafka.admin import ConfigResource, ResourceType
from nodes import ROOT, TIMEOUT_SECONDS, Cluster, expect, expect_equal, run, wait_until

RATE, RECORD_BYTES, RECORDS = 100_000, 50_000, 800


def reassign(cluster: Cluster, *options: str) -> str:
    plan = cluster.home / "plan.json"
    plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": "letters", "partition": 0, "replicas": [1, 3]}]}))
    java = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", f"-Dlog4j2.configurationFile={ROOT}/tests-clients/java/log4j2.properties"]
    tool = ["-cp", f"{os.environ['KAFKA_TOOLS']}/*", "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"]
    done = subprocess.run([*java, *tool, "--bootstrap-server", cluster.bootstrap(), "--reassignment-json-file", plan, *options],
                          capture_output=True, text=True, timeout=2 * TIMEOUT_SECONDS, check=False)
    expect(done.returncode == 0, f"the tool has failed with {options}: {done.stdout[-300:]} {done.stderr[-300:]}")
    return done.stdout


def throttles(cluster: Cluster) -> list[str]:
    """The throttles that are set for the topic, its leader and its new replica."""
    admin, found = cluster.admin(), []
    for kind, name in ((ResourceType.TOPIC, "letters"), (ResourceType.BROKER, "1"), (ResourceType.BROKER, "3")):
        (future,) = admin.describe_configs([ConfigResource(kind, name)]).values()
        found += [key for key, entry in future.result(TIMEOUT_SECONDS).items() if ".throttled." in key and entry.value]
    return found


def kafka_s_tool_throttles_a_move_and_removes_the_throttle(cluster: Cluster) -> None:
    # Broker 1 must lead throughout, also if the machine stalls.
    cluster.start_all({"broker.session.timeout.ms": 3_600_000, "ottla.replica.stall.timeout.ms": 0, "replica.lag.time.max.ms": 3_600_000})
    cluster.create_topic("letters", [[1, 2]])
    written = cluster.produce("letters", RECORDS, size=RECORD_BYTES, config={"batch.num.messages": 1})
    began = time.monotonic()
    reassign(cluster, "--execute", "--throttle", str(RATE))

    def copied() -> float:
        return cluster[3].metric("ottla_catch_up_bytes_total", 'role="follower"')

    wait_until(lambda: copied() >= 3 * RATE, "the move makes progress")
    expect(copied() <= RATE * (time.monotonic() - began + 1), f"{copied()} bytes were copied in {time.monotonic() - began:.0f} s")
    wait_until(lambda: cluster[1].metric("kafka_server_leaderreplication_byte_rate") > 0, "the leader shows throttled bytes")
    wait_until(lambda: cluster[3].metric("kafka_server_followerreplication_byte_rate") > 0, "the follower shows throttled bytes")
    expect_equal(len(throttles(cluster)), 6, "the number of lists and rates")
    written += cluster.produce("letters", 40, size=RECORD_BYTES)
    partitions = wait_until(lambda: cluster.partitions("letters"), "a broker describes the topic")
    expect_equal(partitions, [(1, [1, 2])], "the leader and the ISR during the move")

    reassign(cluster, "--execute", "--additional", "--throttle", str(1000 * RATE))
    wait_until(lambda: cluster.partitions("letters") == [(1, [1, 3])], "the move has ended")
    expect("Clearing broker-level throttles" in reassign(cluster, "--verify"), "the tool has removed no throttle")
    wait_until(lambda: not throttles(cluster), "no throttle is left")
    cluster[1].stop()
    expect(cluster.consume("letters") == written, "the new replica has other records")


if __name__ == "__main__":
    run(kafka_s_tool_throttles_a_move_and_removes_the_throttle)
