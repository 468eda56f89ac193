"""Copies a bucket with rclone while it is in use, restores the copy on three nodes, and compares the records with the plan."""

import json
import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any

import tiered  # isort: skip
from api import avro_record, ottla, registry_of
from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from harness.object_stores import with_rclone
from nodes import TIMEOUT_SECONDS, Cluster, expect, expect_equal, run, wait_until
from stores import ACCESS_KEY, BUCKET, REGION, SECRET_KEY, Minio

REPLICAS = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]
TOPICS = {"events": tiered.TIERED, "states": {"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0.1"}}
KEYS, SCHEMAS = 50, 3
# The key and the value at each offset.
Log = dict[int, tuple[bytes | None, bytes | None]]


def consumer(cluster: Cluster) -> closing[Consumer]:
    return closing(Consumer(cluster.client_config() | {"group.id": "readers", "enable.auto.commit": False, "enable.partition.eof": True}))


def write(cluster: Cluster, stop: threading.Event) -> dict[tuple[str, int], Log]:
    """Produces until it is stopped, and commits the ends of `events` for a group."""
    logs: dict[tuple[str, int], Log] = {(topic, index): {} for topic in TOPICS for index in range(len(REPLICAS))}

    def delivered(error: KafkaError | None, message: Message) -> None:
        expect(not error, f"a record is refused: {error}")
        logs[message.topic(), message.partition()][message.offset()] = (message.key(), message.value())

    producer, number = Producer(cluster.client_config() | {"enable.idempotence": True, "on_delivery": delivered}), 0
    with consumer(cluster) as group:
        while not stop.wait(0.1):
            for _ in range(10):
                number += 1
                for topic, index in logs:
                    producer.produce(topic, f"{number:<200}" if number % 7 else None, str(number % KEYS), index)
            expect_equal(producer.flush(TIMEOUT_SECONDS), 0, "the records without a response")
            group.commit(offsets=[TopicPartition("events", index, number) for index in range(len(REPLICAS))])
            group.poll(0)
    return logs


def read(cluster: Cluster, topic: str, index: int) -> Log:
    log: Log = {}
    with consumer(cluster) as client:
        client.assign([TopicPartition(topic, index, -2)])
        while (message := client.poll(TIMEOUT_SECONDS)) is not None and not message.error():
            log[message.offset()] = (message.key(), message.value())
    expect(message is not None and message.error().name() == "_PARTITION_EOF", f"{topic}-{index} cannot be read to its end")
    return log


def copy_bucket(store: Minio) -> None:
    """The pass is slow, so that heads change between the listing and their transfer. Objects that vanish make rclone fail."""
    remote = {"TYPE": "s3", "PROVIDER": "Minio", "ENV_AUTH": "false", "ENDPOINT": store.endpoint(), "REGION": REGION,
              "ACCESS_KEY_ID": ACCESS_KEY, "SECRET_ACCESS_KEY": SECRET_KEY}
    variables = {"PATH": os.environ["PATH"], "HOME": str(store.home)} | {f"RCLONE_CONFIG_STORE_{name}": value for name, value in remote.items()}
    command = [with_rclone(store.cache), "sync", f"store:{BUCKET}/tier", f"store:{BUCKET}/copy", "--checksum", "--retries=1", "--tpslimit=25",
               "--disable=copy", "--low-level-retries=1"]
    done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=5 * TIMEOUT_SECONDS, check=False)
    expect(store.keys("copy/"), f"rclone has copied nothing: {done.stderr}")


def check_records(cluster: Cluster, plan: dict[str, Any], logs: dict[tuple[str, int], Log]) -> None:
    planned = {(topic["topic"], it["partition"]): it for topic in plan["topics"] for it in topic["stored"]}
    for (topic, index), written in logs.items():
        part, found = planned[topic, index], read(cluster, topic, index)
        offsets = [it for it in range(part["start"], part["end"]) if not any(gap["start"] <= it < gap["end"] for gap in part["gaps"])]
        promised = {offset: written[offset] for offset in offsets}
        expect(promised and found.items() <= promised.items(), f"{topic}-{index} has records that its plan {part} lacks")
        if topic == "events":
            expect_equal(found, promised, f"the records of {topic}-{index}")
        elif not any(text.startswith(f"Partition {index} of {topic}") and "A key may" in text for text in plan["damage"]):
            expect_equal(dict(found.values()), dict(promised.values()), f"the keys of {topic}-{index}")

        with consumer(cluster) as client:
            place = TopicPartition(topic, index)
            expect_equal(client.get_watermark_offsets(place, TIMEOUT_SECONDS), (part["start"], part["end"]), f"the ends of {topic}-{index}")
            committed = client.committed([place], TIMEOUT_SECONDS)[0].offset
            expect(topic != "events" or 0 < committed <= part["end"], f"the group is at offset {committed} of {part}")


def printed_plan(cluster: Cluster, *flags: str) -> str:
    done = cluster.run_ottla("cluster", "restore", "--config", cluster[1].config, "--dry-run", *flags)
    expect(done.returncode == 0, f"the plan has failed: {done.stderr}")
    return done.stdout


def expect_plan(cluster: Cluster, flags: list[str], *sentences: str) -> None:
    plan = printed_plan(cluster, *flags)
    expect(all(sentence in plan for sentence in sentences), f"the plan with {flags} lacks one of {sentences}:\n{plan}")


def lose_disks(cluster: Cluster) -> None:
    cluster.kill(*cluster.first_nodes)
    for node in cluster.nodes.values():
        node.wipe_data()
        node.write_config()


def check_rewind(cluster: Cluster, plan: dict[str, Any]) -> None:
    """The group has committed only acknowledged offsets, so it must go back to before each partition's first gap."""
    ottla(cluster, *plan["rewind"]["command"].replace("GROUP", "readers").split()[1:], "--yes")
    for part in next(topic for topic in plan["topics"] if topic["topic"] == "events")["stored"]:
        with consumer(cluster) as client:
            committed = client.committed([TopicPartition("events", part["partition"])], TIMEOUT_SECONDS)[0].offset
        whole_end = min([part["end"], *(gap["start"] for gap in part["gaps"])])
        expect(0 <= committed <= whole_end, f"the group is rewound to offset {committed} of {part}")


def a_copy_that_was_made_under_load_restores_as_planned(cluster: Cluster) -> None:
    store = tiered.start_store(cluster, Minio)
    tiered.connect(cluster, store)
    registry = registry_of(cluster[2])
    cluster.start_all({"ottla.tier.delete.delay.ms": 0, "log.cleaner.backoff.ms": 500})
    for topic, configs in TOPICS.items():
        cluster.create_topic(topic, REPLICAS, configs)

    def objects(prefix: str, topic: str) -> list[str]:
        topic_id = json.loads(ottla(cluster, "topic", "describe", topic, "-o", "json"))[0]["id"]
        return sorted(key for key in store.keys(prefix) if f"/{topic_id}/0/" in key and key.endswith(".seg"))

    stop, schema_ids = threading.Event(), []
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write, cluster, stop)
        try:
            wait_until(lambda: registry.call("GET", "/subjects")[0] == 200, "the registry responds")
            for number in range(SCHEMAS):
                schema_ids.append(registry.register(f"subject-{number}", avro_record(f"Record{number}")))
                tiered.wait_until_uploaded(cluster, "_schemas")
            wait_until(lambda: len(objects("tier/", "events")) > 4, "the bucket has several objects of a partition")
            for _ in range(2):
                copy_bucket(store)
        finally:
            stop.set()
    logs = writer.result()

    # A replication that copies small objects first also leaves holes.
    store.delete(objects("copy/", "events")[1])
    store.delete(next(key for key in objects("copy/", "_schemas") if b"Record1" in store.get(key)))
    copied = tiered.contents(store, "copy/")
    tiered.connect(cluster, store, "copy")

    for flags in (["--read-only"], []):
        lose_disks(cluster)
        expect_plan(cluster, flags, "are lost, and a transaction", "add `--stop-at-gap TOPIC`", "ottla group seek GROUP --as-of")
        expect_plan(cluster, [*flags, "--stop-at-gap", "events"], "It ends before its first gap")
        expect(tiered.contents(store, "copy/") == copied, "a plan or the drill has changed the copy")

        done = cluster.run_ottla("cluster", "restore", "--config", cluster[1].config, "-o", "json", "--yes", *flags)
        expect(done.returncode == 0, f"the restore has failed: {done.stderr}")
        plan = json.loads(done.stdout)
        print("".join(f"# {text}\n" for text in plan["damage"]), end="", flush=True)
        cluster.start(*cluster.first_nodes)
        cluster.wait_until_healthy()

        check_records(cluster, plan, logs)
        check_rewind(cluster, plan)
        wait_until(lambda: registry.call("GET", "/subjects")[0] == 200, "the registry responds")
        expect_equal([registry.call("GET", f"/schemas/ids/{it}")[0] for it in schema_ids], [200, 404, 200], "the responses for the schemas")

    cluster.produce("events", 10)
    tiered.wait_until_uploaded(cluster, *TOPICS)
    wait_until(lambda: cluster.ottla("tier", "verify").returncode == 0, "the restored bucket is whole")


def records_that_have_expired_meanwhile_are_named_and_can_be_kept(cluster: Cluster) -> None:
    tiered.connect(cluster, tiered.start_store(cluster, Minio))
    cluster.start_all()
    cluster.create_topic("brief", [[1, 2, 3]], tiered.TIERED | {"retention.ms": "40000"})
    written = cluster.produce("brief", 10)
    tiered.wait_until_uploaded(cluster, "brief")
    lose_disks(cluster)

    wait_until(lambda: "The oldest 10 of the 10 offsets of brief" in printed_plan(cluster), "the plan names the expired records", seconds=90)
    expect_plan(cluster, ["--keep-expired"], "these configs are set until you change them", "retention.ms")
    expect("What expires at once" not in printed_plan(cluster, "--keep-expired"), "records expire in spite of --keep-expired")

    done = cluster.run_ottla("cluster", "restore", "--config", cluster[1].config, "--keep-expired", "--yes")
    expect(done.returncode == 0, f"the restore has failed: {done.stderr}")
    cluster.start(*cluster.first_nodes)
    cluster.wait_until_healthy()
    written += cluster.produce("brief", 10)
    tiered.wait_until_uploaded(cluster, "brief")
    expect_equal(cluster.consume("brief"), written, "the records")


if __name__ == "__main__":
    run(a_copy_that_was_made_under_load_restores_as_planned, records_that_have_expired_meanwhile_are_named_and_can_be_kept, all_need=["plain"])
