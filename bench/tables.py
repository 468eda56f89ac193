#!/usr/bin/env python3
"""Measures the writers of Iceberg tables on MinIO: their rate, what they cost producers, and the memory of many tables.

The records are Avro with 20 fields and about 200 bytes. The store and the proxy in front of it share the brokers' cores, so the
rows say how much CPU time they took. Unless a row says otherwise, the proxy adds 50 ms and gives each connection 50 MiB/s.
"""

import json
import random
import time
from typing import Any

from limits_loads import MIB, at_least, at_most
from observed import memory_mib
from raw_requests import (
    PRODUCE,
    acknowledged_in,
    call,
    create_single_replica_topic,
    produce_request,
)
from store_loads import (
    CONNECTION_BYTES_PER_SECOND,
    DELAY_SECONDS,
    HOME,
    Run,
    Site,
    idle_memory,
    main,
    ratio_row,
    row,
    running,
    wait_for,
)

TOPIC = "events"
FIELD_TYPES = ["long"] * 6 + ["double"] * 4 + ["string"] * 10
# A page of a column is full before its values repeat, so repetition does not help compression.
DISTINCT_RECORDS = 150_000
COMMIT_SECONDS = 10
REGISTRY = {"ottla.registry.listener": "127.0.0.1:0"}


def write_events(site: Site, count: int, repeats: int) -> float:
    """Writes `count` different records `repeats` times. Returns the MiB of their values, estimated from the first ones."""
    schema = {"type": "record", "name": "Event", "fields": [{"name": f"f{index}", "type": kind} for index, kind in enumerate(FIELD_TYPES)]}
    (HOME / "event.avsc").write_text(json.dumps(schema))
    site.create(TOPIC, 1)
    site.ottla("schema", "register", f"{TOPIC}-value", HOME / "event.avsc")
    draw = random.Random(1)
    words = [draw.randbytes(7).hex()[:13] for _ in range(1000)]

    def value(kind: str) -> object:
        return draw.choice(words) if kind == "string" else draw.getrandbits(24) / 100 if kind == "double" else draw.getrandbits(24)

    lines = "".join(json.dumps({f"f{index}": value(kind) for index, kind in enumerate(FIELD_TYPES)}) + "\n" for _ in range(count)).encode()
    for _ in range(repeats):
        site.ottla("produce", TOPIC, "--value-schema", stdin=lines)
    return len(first_values(site, 100)) / 100 * count * repeats / MIB


def first_values(site: Site, count: int) -> bytes:
    return site.ottla("consume", TOPIC, "--offset", f"0:{count}", "--format", "%v")


def begin_table(site: Site, mode: str) -> None:
    """A new name makes the writer begin a new table at the log start."""
    name = f"pass_{time.monotonic_ns()}"
    site.configure(TOPIC, f"ottla.table={mode}", f"ottla.table.name=kafka.{name}")
    wait_for("the new table exists", lambda: any(it["contents"] and name in it["contents"]["location"] for it in site.json("table", "list")), 0.1)


def flush(site: Site, topic: str, rows: int) -> Any:
    contents = site.json("table", "flush", topic)[0]["contents"]
    if (contents["rows"], contents["failed_records"]) != (rows, 0):
        raise RuntimeError(f"the table of {topic} does not have {rows} good rows: {contents}")
    return contents


def writer(run: Run) -> None:
    """The time runs from the change of the config until the table has all records."""
    count, repeats = run.size(DISTINCT_RECORDS, 2000), run.size(10, 1)
    with running(run, is_cluster=False, properties=REGISTRY) as site:
        mib = write_events(site, count, repeats)
        for is_slow in (False, True):
            site.proxy.delay_seconds, site.proxy.bytes_per_second = (DELAY_SECONDS, CONNECTION_BYTES_PER_SECOND) if is_slow else (0, None)
            for mode, what, target in (("raw", "raw", 60), ("schema", "from Avro", 25)):
                with site.measured() as usage:
                    begin_table(site, mode)
                    contents = flush(site, TOPIC, count * repeats)
                row(f"One writer, {what}, {'slow store' if is_slow else 'store without limits'}, MiB/s", mib / usage.seconds, at_least(target),
                    f"{mib:.0f} MiB of values became {contents['size_bytes'] / MIB:.0f} MiB {usage}")


def producers(run: Run) -> None:
    count, repeats, pace, seconds = run.size(DISTINCT_RECORDS, 2000), run.size(10, 1), run.size(10, 1), run.size(4, 1)
    with running(run, is_cluster=True, properties=REGISTRY) as site:
        write_events(site, count, repeats)
        site.create("paced", 3)
        site.p99_ms("paced", pace, run.size(3, 1))
        plain, loaded, outlasted = [], [], 0
        for _ in range(run.rounds):
            plain.append(site.p99_ms("paced", pace, seconds))
            begin_table(site, "schema")
            with site.measured() as usage:
                loaded.append(site.p99_ms("paced", pace, seconds))
            outlasted += site.json("table", "list")[0]["state"] == "writing"
            flush(site, TOPIC, count * repeats)
        ratio_row(f"Producers' p99 at {pace} MiB/s on three brokers while a table catches up, against none", loaded, plain, 1.5,
                  f"the writer outlasted {outlasted} of {run.rounds} passes; the last one {usage}")


def slow_tables(run: Run) -> None:
    """Each topic gets one record a second."""
    topics, seconds = [f"slow-{index}" for index in range(run.size(200, 3))], run.size(2 * COMMIT_SECONDS, 2)
    with running(run, is_cluster=False, properties=REGISTRY) as site:
        broker = site.brokers[0]
        write_events(site, 100, 1)
        value = first_values(site, 1)

        def write() -> None:
            if len(acknowledged_in(call(broker, PRODUCE, 3, produce_request([(topic, 0) for topic in topics], value)))) != len(topics):
                raise RuntimeError("a record was not acknowledged")

        for topic in topics:
            create_single_replica_topic(broker, topic)
        write()
        before, lag_ms = memory_mib(broker.process.pid, "VmRSS"), 0
        for topic in topics:
            site.configure(topic, "ottla.table=schema", f"ottla.table.commit.ms={COMMIT_SECONDS * 1000}")

        def are_up_to_date(rows: int) -> bool:
            return [it["contents"] and it["contents"]["rows"] for it in site.json("table", "list")] == [rows] * len(topics)

        wait_for("each table has its first record", lambda: are_up_to_date(1))
        with site.measured() as usage:
            for _ in range(seconds):
                write()
                time.sleep(1)
                lag_ms = max(lag_ms, *(it["lag_ms"] for it in site.json("table", "list")))
            wait_for("the tables have all records", lambda: are_up_to_date(1 + seconds))
        row(f"Growth of the peak memory with {len(topics)} slow tables, MiB", memory_mib(broker.process.pid, "VmHWM") - before, at_most(256),
            f"{site.proxy.requests.total():,} requests {usage}")
        row("Their greatest lag beyond the commit interval, s", lag_ms / 1000 - COMMIT_SECONDS, at_most(5))
        time.sleep(2)  # The version hints follow the commits.
        site.proxy.reset_counts()
        time.sleep(run.size(COMMIT_SECONDS + 2, 2))
        row("Their requests once they are idle", sum("tables" in path for _, path in site.proxy.log), at_most(0))


ROWS = {"writer": writer, "p99": producers, "slow": slow_tables, "memory": idle_memory}

if __name__ == "__main__":
    main(__doc__.splitlines()[0], ROWS, ",".join(ROWS))
