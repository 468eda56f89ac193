"""Ottla serves the topic of a real Karapace beside it, takes it over, and gives it back.

Karapace is in no package registry, so the variable KARAPACE_PYTHON must name a Python in which Karapace 6 is installed.
"""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from api import (
    HERE,
    TOPIC,
    Registry,
    avro_record,
    ottla,
    reference,
    start_alone,
    submission,
)
from nodes import Cluster, expect, expect_equal, run, wait_until

SCHEMAS, PORT = HERE / "schemas", 21682
# Karapace sorts keys, also those of properties such as Kafka Connect writes.
NOTE = {"name": "note", "type": {"type": "string", "connect.version": 1, "connect.parameters": {"b": "1", "a": "2"}}, "default": ""}


@contextmanager
def running_karapace(cluster: Cluster) -> Iterator[Registry]:
    karapace = Registry(cluster.host(2), PORT)
    settings = {"karapace_registry": "true", "bootstrap_uri": cluster.bootstrap(), "host": karapace.host, "port": PORT, "log_level": "INFO",
                "waiting_time_before_acting_as_master_ms": 100, "kafka_schema_reader_strict_mode": "true"}
    with open(cluster.home / "karapace.log", "ab") as log:
        process = subprocess.Popen([os.environ["KARAPACE_PYTHON"], "-m", "karapace"], stdout=log, stderr=log, cwd=cluster.home,
                                   env={f"KARAPACE_{name.upper()}": str(value) for name, value in settings.items()})

    def is_master() -> bool:
        expect(process.poll() is None, "Karapace has exited, see karapace.log")
        return karapace.call("GET", "/master_available") == (200, {"master_available": True})

    try:
        wait_until(is_master, "Karapace takes writes")
        yield karapace
    finally:
        process.kill()
        process.wait()


def contents(registry: Registry) -> dict[str, object]:
    """What a client can read. Karapace prints JSON again and Protobuf in its own way, so spacing and the order of keys do not count."""
    found: dict[str, object] = {"live": sorted(registry.get("/subjects")), "level": registry.get("/config")["compatibilityLevel"]}
    for subject in registry.get("/subjects?deleted=true"):
        found[f"level of {subject}"] = registry.get(f"/config/{subject}?defaultToGlobal=true")["compatibilityLevel"]
        for version in registry.get(f"/subjects/{subject}/versions?deleted=true"):
            entry = registry.get(f"/subjects/{subject}/versions/{version}?deleted=true")
            text, kind = registry.get(f"/schemas/ids/{entry['id']}")["schema"], entry.get("schemaType") or "AVRO"
            found[f"{subject}:{version}"] = entry["id"], kind, entry.get("references") or [], text.split() if kind == "PROTOBUF" else json.loads(text)
    return found


def expect_same(registry: Registry, karapace: Registry) -> None:
    ours, theirs = contents(registry), contents(karapace)
    for name in ours | theirs:
        expect_equal(ours.get(name), theirs.get(name), f"{name}, which Karapace serves")


def fill(registry: Registry, prefix: str) -> dict[str, tuple[object, int]]:
    """Makes every kind of change. Returns a request for each live subject, with its id."""
    def register(subject: str, *schema: object, **more: object) -> None:
        body = submission(*schema, **more)
        registered[prefix + subject] = body, registry.ok("POST", f"/subjects/{prefix}{subject}/versions", body)["id"]

    registered: dict[str, tuple[object, int]] = {}
    register("letters", avro_record(prefix))
    register("letters", avro_record(prefix, NOTE))
    register("json", {"type": "object", "title": prefix, "properties": {"to": {"type": "string"}}}, "JSON")
    register("customer", (SCHEMAS / "customer.proto").read_text(), "PROTOBUF")
    register("order", f'syntax = "proto3"; import "customer.proto"; message {prefix} {{ shop.Customer by = 1; map<string, int32> counts = 2; }}',
             "PROTOBUF", references=[reference("customer.proto", f"{prefix}customer")])
    for subject in ("soft", "hard"):
        registry.register(prefix + subject, avro_record(prefix + subject))
        registry.ok("DELETE", f"/subjects/{prefix}{subject}")
    registry.ok("DELETE", f"/subjects/{prefix}hard?permanent=true")
    registry.ok("DELETE", f"/subjects/{prefix}letters/versions/1")
    registry.ok("PUT", f"/config/{prefix}letters", {"compatibility": "FULL"})
    return registered


def expect_known(registry: Registry, registered: dict[str, tuple[object, int]]) -> None:
    for subject, (body, schema_id) in registered.items():
        for target in (f"/subjects/{subject}", f"/subjects/{subject}/versions"):
            expect_equal(registry.ok("POST", target, body)["id"], schema_id, f"the id from {registry.url}{target}")


def karapaces_topic_is_served_beside_it_taken_over_and_given_back(cluster: Cluster) -> None:
    registry = start_alone(cluster)
    with running_karapace(cluster) as karapace:
        karapace.ok("PUT", "/config", {"compatibility": "BACKWARD_TRANSITIVE"})
        before = fill(karapace, "Before")
        expect_same(registry, karapace)
        expect_known(registry, before)
        registry.refuses(42205, "POST", "/subjects/new/versions", submission('"int"'), naming="ottla schema claim")
        highest = karapace.register("last", '"long"')
        expect_equal(registry.get(f"/schemas/ids/{highest}/versions"), [{"subject": "last", "version": 1}], "Karapace's latest schema")

    ottla(cluster, "schema", "claim", "--yes")
    expect_known(registry, before)
    expect_equal(registry.register("new", '"int"'), highest + 1, "the first id after the claim")
    owned = fill(registry, "Owned")
    ottla(cluster, "schema", "delete", "Beforejson", "--permanent", "--yes")
    highest = registry.register("latest", avro_record("Latest"))
    ottla(cluster, "schema", "release", "--yes")

    with running_karapace(cluster) as karapace:
        expect_same(registry, karapace)
        expect_known(karapace, owned)
        expect_equal(karapace.register("back", '"double"'), highest + 1, "Karapace's first id after the release")
        for query in ("", "?permanent=true"):
            karapace.ok("DELETE", f"/subjects/Ownedjson{query}")
        expect_same(registry, karapace)
    # After a key with unusual fields Karapace would spell its own differently, and compaction would bring deleted schemas back.
    keys = ottla(cluster, "consume", TOPIC, "--exit", "--format", "%k\\n").splitlines()
    expect_equal([key for key in keys if not key.startswith('{"keytype"')], [], "the keys that are spelled differently")


if __name__ == "__main__":
    run(karapaces_topic_is_served_beside_it_taken_over_and_given_back, all_need=["plain"])
