"""Tiered topics: their configs, their offsets at each stage, and the reads of remote records.

Played by the suite `wire-tiering`. Each large batch fills a segment, so both products have the same segments.
"""

import os
import subprocess
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from batches import SOME_TIME, batch, record
from connection import Connection
from restart_scenes import restart
from scenes import fetch, list_offsets, produce, until_led
from transaction_scenes import Producer
from transcript import Scene

LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, PENDING_UPLOAD = -1, -2, -3, -4, -5, -6
TIERED = {"remote.storage.enable": "true", "segment.bytes": "1048576", "retention.ms": "-1"}
ONLY_ACTIVE_IS_LOCAL = {"local.retention.bytes": "1"}
COPY_DISABLED = {"remote.log.copy.disable": "true", "local.retention.bytes": "-2"}
TOPIC, SET, DELETE = 2, 0, 1
REPLICA_NOT_AVAILABLE = 9
WAIT_SECONDS_MAX = 120
Configs = dict[str, Any]


def ask(scene: Scene, api: str, version: int, body: dict[str, Any]) -> Any:
    with scene.connect() as connection:
        return connection.ask(api, version, body)


def creation(name: str, configs: Configs) -> dict[str, Any]:
    entries = [{"name": key, "value": value} for key, value in configs.items()]
    return {"timeoutMs": 60_000, "topics": [{"name": name, "numPartitions": 1, "replicationFactor": 1, "configs": entries}]}


def create(scene: Scene, name: str, configs: Configs) -> str:
    response = ask(scene, "CreateTopics", 4, creation(name, TIERED | configs))
    assert response["topics"][0]["errorCode"] == 0, response
    with scene.connect() as connection:
        until_led(connection, name, 0)
    return name


def alter(scene: Scene, label: str, topic: str, configs: Configs) -> None:
    """A value of None deletes the config."""
    entries = [{"name": key, "configOperation": DELETE if value is None else SET, "value": value} for key, value in configs.items()]
    scene.ask(label, "IncrementalAlterConfigs", 1, {"resources": [{"resourceType": TOPIC, "resourceName": topic, "configs": entries}]})


def large(number: int) -> bytes:
    """Three records, a second apart. The batches are a minute apart."""
    records = [record(delta, 1000 * delta, value=bytes([number]) * 200_000) for delta in range(3)]
    time_ms = SOME_TIME + 60_000 * number
    return bytes(batch(records, first_time=time_ms, max_time=time_ms + 2000))


def write(scene: Scene, topic: str, *numbers: int) -> None:
    for number in numbers:
        response = ask(scene, "Produce", 11, produce(topic, large(number)))
        assert response["responses"][0]["partitionResponses"][0]["errorCode"] == 0, response


def offset(scene: Scene, topic: str, timestamp: int) -> dict[str, int]:
    """Kafka searches by time only once it has loaded the metadata of the remote segments."""
    request, deadline = list_offsets(topic, timestamp) | {"timeoutMs": 30_000}, time.monotonic() + WAIT_SECONDS_MAX
    while (found := ask(scene, "ListOffsets", 11, request)["topics"][0]["partitions"][0])["errorCode"] == REPLICA_NOT_AVAILABLE:
        assert time.monotonic() < deadline, f"{topic} is not available"
        time.sleep(0.05)
    return {key: found[key] for key in ("errorCode", "offset", "leaderEpoch", "timestamp")}


def wait_for(scene: Scene, topic: str, timestamp: int, wanted: int) -> None:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while (found := offset(scene, topic, timestamp))["offset"] != wanted or found["errorCode"]:
        assert time.monotonic() < deadline, f"{topic} has {found} for {timestamp}, and not the offset {wanted}"
        time.sleep(0.05)


def note_offsets(scene: Scene, moment: str, topic: str) -> None:
    times = [SOME_TIME + delta for delta in (0, 1500, 61_000, 120_000, 240_001, 999_000)]
    for timestamp in [*range(LATEST, PENDING_UPLOAD - 1, -1), *times]:
        scene.note(f"{moment}, offset of {timestamp}", offset(scene, topic, timestamp))


def read(scene: Scene, label: str, topic: str, start: int, **more: int) -> None:
    """Notes the response with the first batch. A remote read may return nothing at first."""
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while True:
        found = ask(scene, "Fetch", 12, fetch(topic, start, partitionMaxBytes=1, **more))["responses"][0]["partitions"][0]
        if found["errorCode"] or found["records"] or time.monotonic() > deadline:
            return scene.note(label, found)


def delete_records(scene: Scene, topic: str, below: int) -> None:
    request = {"timeoutMs": 60_000, "topics": [{"name": topic, "partitions": [{"partitionIndex": 0, "offset": below}]}]}
    scene.ask(f"delete below {below}", "DeleteRecords", 2, request)


def configs_of_new_tiered_topics(scene: Scene) -> None:
    cases = ["", "cleanup.policy=compact", "cleanup.policy=compact,delete", "cleanup.policy=", "remote.log.delete.on.disable=true",
             "remote.storage.enable=false retention.ms=10 local.retention.ms=20", "remote.storage.enable=maybe",
             "retention.ms=10 local.retention.ms=20 retention.bytes=10 local.retention.bytes=20"]
    for unit in ("ms", "bytes"):
        total, local, lag = f"retention.{unit}", f"local.retention.{unit}", f"remote.copy.lag.{unit}"
        cases += [f"{total}=10 {local}={value}" for value in (-3, -2, -1, 10, 11)]
        cases += [f"{total}=10 {local}=5 {lag}={value}" for value in (-2, -1, 0, 5, 6)]
        cases += [f"{total}=-1 {local}=-1 {lag}=7", f"{total}=10 {lag}=11", f"{total}=0 {local}=1"]
        cases += [f"remote.log.copy.disable=true {total}={all_tiers} {local}={value}" for all_tiers in (10, -1) for value in (-2, 5, all_tiers)]
    for number, case in enumerate(cases):
        configs = {"remote.storage.enable": "true"} | dict(pair.split("=") for pair in case.split())
        scene.ask(f"create with '{case}'", "CreateTopics", 4, creation(f"new-{number}", configs) | {"validateOnly": True})


def changes_of_tiered_topics(scene: Scene) -> None:
    topic = create(scene, "changed", {"retention.ms": "5000", "local.retention.ms": "1000"})
    steps: dict[str, Configs] = {
        "compaction": {"cleanup.policy": "compact"},
        "less retention than local retention": {"retention.ms": "999"},
        "off": {"remote.storage.enable": "false"},
        "the switch deleted": {"remote.storage.enable": None},
        "copy disabled with local retention": {"remote.log.copy.disable": "true"},
        "copy disabled": {"remote.log.copy.disable": "true", "local.retention.ms": None},
        "local retention while copy is disabled": {"local.retention.ms": "1000"},
        "off while copy is disabled": {"remote.storage.enable": "false"},
        "copy enabled": {"remote.log.copy.disable": "false"},
        "off with deletion": {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"},
        "compaction when off": {"cleanup.policy": "compact"},
        "on when compacted": {"remote.storage.enable": "true"},
        "on again": {"remote.storage.enable": "true", "cleanup.policy": "delete", "remote.log.delete.on.disable": None},
    }
    for label, configs in steps.items():
        alter(scene, label, topic, configs)
    scene.ask("all configs replaced", "AlterConfigs", 2, {"resources": [{"resourceType": TOPIC, "resourceName": topic, "configs": []}]})


def offsets_of_a_tiered_topic(scene: Scene) -> None:
    topic = create(scene, "stages", {})
    write(scene, topic, 0)
    # Ottla marks the log as tiered a moment after its creation.
    wait_for(scene, topic, PENDING_UPLOAD, 0)
    note_offsets(scene, "before the first upload", topic)
    write(scene, topic, 1)
    wait_for(scene, topic, LATEST_TIERED, 2)
    note_offsets(scene, "uploaded", topic)

    restart("stop")
    wait_for(scene, topic, LATEST, 6)
    write(scene, topic, 2, 3, 4)
    alter(scene, "local retention", topic, ONLY_ACTIVE_IS_LOCAL)
    wait_for(scene, topic, EARLIEST_LOCAL, 12)
    note_offsets(scene, "after local deletion", topic)
    for start in (0, 4, 11, 12, 16):
        read(scene, f"read at {start}", topic, start)
    for epoch in range(4):
        request = {"replicaId": -1, "topics": [{"topic": topic, "partitions": [{"currentLeaderEpoch": -1, "leaderEpoch": epoch}]}]}
        scene.ask(f"end of epoch {epoch}", "OffsetForLeaderEpoch", 4, request)
    scene.ask("write after local deletion", "Produce", 11, produce(topic, batch()))
    for version in (7, 8, 9, 10):
        for timestamp in (EARLIEST_LOCAL, LATEST_TIERED, PENDING_UPLOAD):
            scene.ask(f"offset of {timestamp} in version {version}", "ListOffsets", version, list_offsets(topic, timestamp))

    delete_records(scene, topic, 4)
    note_offsets(scene, "after DeleteRecords", topic)
    for start in (3, 4):
        read(scene, f"read at {start} after DeleteRecords", topic, start)
    scene.ask("write after DeleteRecords", "Produce", 11, produce(topic, batch()))

    alter(scene, "copy disabled", topic, COPY_DISABLED)
    note_offsets(scene, "with copy disabled", topic)
    read(scene, "read with copy disabled", topic, 7)

    alter(scene, "off", topic, {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})
    wait_for(scene, topic, EARLIEST, 12)
    note_offsets(scene, "switched off", topic)
    read(scene, "read after switching off", topic, 7)
    scene.ask("write after switching off", "Produce", 11, produce(topic, batch()))


def a_log_start_above_the_remote_records(scene: Scene) -> None:
    topic = create(scene, "passed", ONLY_ACTIVE_IS_LOCAL)
    write(scene, topic, 0, 1)
    wait_for(scene, topic, EARLIEST_LOCAL, 3)
    delete_records(scene, topic, 5)
    for timestamp in (EARLIEST, EARLIEST_LOCAL, PENDING_UPLOAD, SOME_TIME):
        scene.note(f"offset of {timestamp}", offset(scene, topic, timestamp))


def remote_transactions(scene: Scene) -> None:
    """The second transaction begins in one segment, and is aborted two segments later."""
    topic, producer = create(scene, "transactions", ONLY_ACTIVE_IS_LOCAL), Producer(scene, "remote")
    producer.find()
    producer.init(None)
    end = 0
    for is_committed, numbers in ((True, [0]), (False, [1, 2]), (True, [3]), (False, [])):
        producer.write(None, 12, topic)
        write(scene, topic, *numbers)
        producer.end(None, 5, is_committed)
        end += 2 + 3 * len(numbers)
        wait_for(scene, topic, LATEST, end)
    write(scene, topic, 4)
    wait_for(scene, topic, EARLIEST_LOCAL, end)
    start, visible = 0, []
    # Kafka may list more aborted transactions than a response has, so only what a consumer makes of them is compared.
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while start < end and time.monotonic() < deadline:
        found = ask(scene, "Fetch", 12, fetch(topic, start, isolationLevel=1, partitionMaxBytes=1))["responses"][0]["partitions"][0]
        if found["records"]:
            after = int.from_bytes(found["records"][:8]) + int.from_bytes(found["records"][23:27]) + 1
            aborted = [each["firstOffset"] for each in found["abortedTransactions"] if each["firstOffset"] < after]
            visible.append({"from": start, "to": after, "aborted": aborted, "lastStableOffset": found["lastStableOffset"]})
            start = after
    for each in visible:
        scene.note(f"committed at {each['from']}", each)
    found = ask(scene, "ListOffsets", 11, list_offsets(topic, LATEST_TIERED) | {"isolationLevel": 1})
    scene.note("the last tiered offset of committed records", found)


def the_offsets_tool(scene: Scene) -> None:
    topic = create(scene, "tool", ONLY_ACTIVE_IS_LOCAL)
    write(scene, topic, 0, 1, 2)
    wait_for(scene, topic, EARLIEST_LOCAL, 6)
    logging = Path(__file__).resolve().parents[1] / "java/log4j2.properties"

    def get_offsets(moment: str) -> str:
        java = ["java", "-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", f"-Dlog4j2.configurationFile={logging}"]
        tool = ["org.apache.kafka.tools.GetOffsetShell", "--bootstrap-server", scene.address, "--topic", topic, "--time", moment]
        done = subprocess.run([*java, "-cp", f"{os.environ['TOOLS']}/*", *tool], capture_output=True, text=True, timeout=120, check=True)
        return done.stdout.strip()

    moments = ["latest-tiered", "earliest-pending-upload"]
    with ThreadPoolExecutor() as pool:
        for moment, printed in zip(moments, pool.map(get_offsets, moments), strict=True):
            scene.note(moment, printed)


def a_follower_of_a_tiered_topic(scene: Scene) -> None:
    """It registers a broker that never runs, so it must be the last scene."""
    topic = create(scene, "followed", ONLY_ACTIVE_IS_LOCAL)
    write(scene, topic, 0, 1, 2)
    wait_for(scene, topic, EARLIEST_LOCAL, 6)
    delete_records(scene, topic, 1)
    supported = ask(scene, "ApiVersions", 4, {"clientSoftwareName": "wire", "clientSoftwareVersion": "1.0"})["supportedFeatures"]
    registration = {
        "brokerId": 1, "clusterId": ask(scene, "DescribeCluster", 0, {})["clusterId"], "incarnationId": uuid.uuid4(),
        "listeners": [{"name": "PLAINTEXT", "host": "127.0.0.1", "port": int(scene.port)}], "logDirs": [uuid.uuid4()],
        "features": [{"name": each["name"], "minSupportedVersion": each["minVersion"], "maxSupportedVersion": each["maxVersion"]} for each in supported],
    }
    with Connection(os.environ["CONTROLLER"], scene.schemas) as controller:
        assert (response := controller.ask("BrokerRegistration", 4, registration))["errorCode"] == 0, response
    move = {"timeoutMs": 60_000, "topics": [{"name": topic, "partitions": [{"partitionIndex": 0, "replicas": [0, 1]}]}]}
    scene.ask("a second replica", "AlterPartitionReassignments", 0, move)
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while ask(scene, "Fetch", 12, fetch(topic, 6, replicaId=1))["responses"][0]["partitions"][0]["errorCode"]:
        assert time.monotonic() < deadline, "the leader does not know its follower"
        time.sleep(0.05)
    for start in (0, 1, 5, 6):
        read(scene, f"fetch at {start}", topic, start, replicaId=1)
    request = fetch(topic, 3, replicaId=1)
    request["topics"][0]["partitions"][0]["lastFetchedEpoch"] = 0
    scene.ask("fetch after a known epoch", "Fetch", 12, request)
    for timestamp in (EARLIEST_LOCAL, PENDING_UPLOAD):
        scene.ask(f"offset of {timestamp}", "ListOffsets", 11, list_offsets(topic, timestamp) | {"replicaId": 1})


SCENES = [configs_of_new_tiered_topics, changes_of_tiered_topics, offsets_of_a_tiered_topic, a_log_start_above_the_remote_records,
          remote_transactions, the_offsets_tool, a_follower_of_a_tiered_topic]
