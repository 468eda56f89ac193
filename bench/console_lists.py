#!/usr/bin/env python3
"""Times every list of the HTTP API on three brokers with 10,000 partitions and 1,000 groups, and checks that each is paged.

The routes come from the node's own OpenAPI document, so a new one is measured without a change here. It prints a Markdown
table and the memory of the history, and exits with 1 if a target is missed or a route cannot be measured.
"""

import argparse
import http.client
import json
import re
import signal
import statistics
import sys
import tempfile
import time
import urllib.parse
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import local_cluster
from harness.broker import Ottla, free_port
from harness.cache import Cache
from harness.cluster import BROKERS, Cluster
from programs import ROOT

MS_MAX = 200
HISTORY_MIB_MAX = 32
HISTORY_METRIC = "ottla_history_memory_bytes"
CALLS = 9
# The largest page that the API returns. No other array of a response may be longer, or it would need pages too.
ROWS_MAX = 1000
TIMEOUT_SECONDS = 120
SMALL_TOPIC_PARTITIONS = 5
TOPICS_PER_REQUEST = 200
# The first topic has half of all partitions, and the first group has an offset in each of them.
WIDE_TOPIC, WIDE_GROUP = "topic-0", "group-0"
# The values of required arguments, by their names.
ARGUMENTS = {"topic": WIDE_TOPIC, "group": WIDE_GROUP, "partition": "0", "offset": "0", "principal": "User:user-0", "resource": "cluster"}
PROPERTIES = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "offsets.topic.num.partitions": "50",
}


@dataclass
class Timing:
    route: str
    rows: int | None = None
    size_bytes: int = 0
    first_ms: float = 0
    median_ms: float = 0
    fault: str = ""


class Api:
    """One HTTP connection, as a browser keeps it."""

    def __init__(self, address: str) -> None:
        self.connection = http.client.HTTPConnection(address, timeout=TIMEOUT_SECONDS)

    def get(self, path: str, arguments: dict[str, str]) -> tuple[Any, int, float]:
        """Returns the JSON, its size, and the milliseconds until its last byte."""
        started = time.perf_counter()
        self.connection.request("GET", f"/api/v1{path}?{urllib.parse.urlencode(arguments)}")
        response = self.connection.getresponse()
        body = response.read()
        elapsed_ms = (time.perf_counter() - started) * 1000
        if response.status != http.HTTPStatus.OK:
            raise RuntimeError(f"status {response.status}: {body.decode()[:200]}")
        return json.loads(body), len(body), elapsed_ms


def create_topics(admin: Any, partitions: int) -> dict[str, int]:
    small = partitions // 2 // SMALL_TOPIC_PARTITIONS - 1
    topics = {WIDE_TOPIC: partitions - small * SMALL_TOPIC_PARTITIONS}
    topics |= {f"topic-{number}": SMALL_TOPIC_PARTITIONS for number in range(1, small + 1)}
    wanted = [local_cluster.admin_library().NewTopic(name, count, BROKERS) for name, count in topics.items()]
    for start in range(0, len(wanted), TOPICS_PER_REQUEST):
        for created in admin.create_topics(wanted[start:start + TOPICS_PER_REQUEST], request_timeout=TIMEOUT_SECONDS).values():
            created.result()
    return topics


def produce(bootstrap: str, topics: dict[str, int]) -> None:
    """Writes two records to each partition."""
    import confluent_kafka  # type: ignore[import-not-found, unused-ignore]
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "linger.ms": 200, "log_level": 0})
    errors: list[object] = []
    for topic, count in topics.items():
        for partition in [*range(count)] * 2:
            producer.produce(topic, b"x" * 100, partition=partition, on_delivery=lambda error, _: errors.append(error))
    if producer.flush(TIMEOUT_SECONDS) or any(errors):
        raise RuntimeError(f"not every record was acknowledged: {next(filter(None, errors), 'timeout')}")


def create_groups(admin: Any, topics: dict[str, int], groups: int) -> None:
    """Each group but the first has offsets in two small topics, and an ACL. Each offset is one record behind."""
    import confluent_kafka
    library, small, pending = local_cluster.admin_library(), list(topics)[1:], []
    for number in range(groups):
        own = {small[number % len(small)], small[(number + 1) % len(small)]} if number else {WIDE_TOPIC}
        offsets = [confluent_kafka.TopicPartition(topic, partition, 1) for topic in own for partition in range(topics[topic])]
        commit = confluent_kafka.ConsumerGroupTopicPartitions(f"group-{number}", offsets)
        pending += admin.alter_consumer_group_offsets([commit], request_timeout=TIMEOUT_SECONDS).values()
        if not number:
            pending[0].result()  # The first commit waits for `__consumer_offsets`.
    for committed in pending:
        if errors := [offset.error for offset in committed.result().topic_partitions if offset.error]:
            raise RuntimeError(f"an offset was not committed: {errors[0]}")
    acls = [library.AclBinding("group", f"group-{number}", "literal", f"User:user-{number}", "*", "read", "allow") for number in range(groups)]
    for created in admin.create_acls(acls, request_timeout=TIMEOUT_SECONDS).values():
        created.result()


def arrays_in(value: Any) -> Iterator[list[Any]]:
    if isinstance(value, list):
        yield value
    if isinstance(value, list | dict):
        for part in value.values() if isinstance(value, dict) else value:
            yield from arrays_in(part)


def paging_fault(api: Api, path: str, arguments: dict[str, str], first: Any, is_list: bool) -> str:
    if (longest := max(map(len, arrays_in(first)), default=0)) > ROWS_MAX:
        return f"not paged: an array has {longest:,} elements"
    if is_list:
        pages = [api.get(path, arguments | {"limit": "1", "offset": str(offset)})[0] for offset in (0, 1)]
        if any(len(page["items"]) != (page["total"] > offset) for offset, page in enumerate(pages)):
            return "not paged: limit or offset has no effect"
    return ""


def time_route(api: Api, path: str, parameters: list[Any]) -> Timing:
    is_list = {"limit", "offset", "sort"} <= {parameter["name"] for parameter in parameters}
    required = [parameter["name"] for parameter in parameters if parameter["required"]]
    if unknown := [name for name in required if name not in ARGUMENTS]:
        return Timing(path, fault=f"not measured: ARGUMENTS has no value for {', '.join(unknown)}")
    arguments = {name: ARGUMENTS[name] for name in required}
    try:
        calls = [api.get(path, arguments) for _ in range(1 + CALLS)]
        first, size_bytes, first_ms = calls[0]
        timing = Timing(path, first["total"] if is_list else None, size_bytes, first_ms, statistics.median(ms for _, _, ms in calls[1:]))
        timing.fault = paging_fault(api, path, arguments, first, is_list)
    except RuntimeError as error:
        return Timing(path, fault=str(error))
    # A response that leaves out a broker may be fast for that reason.
    if problems := [problem for response, _, _ in calls for problem in response.get("problems", [])]:
        timing.fault = timing.fault or f"partial: {problems[0]['message']}"
    if max(timing.first_ms, timing.median_ms) > MS_MAX:
        timing.fault = timing.fault or f"above {MS_MAX} ms"
    return timing


def time_routes(api: Api) -> list[Timing]:
    """Times every GET route that responds with one JSON document. Streams and downloads are no lists."""
    if not (paths := api.get("/openapi.json", {})[0].get("paths")):
        raise RuntimeError("the binary's OpenAPI document has no routes; run OTTLA_UPDATE=1 cargo test -p console openapi, and build again")
    reads = {path: methods["get"] for path, methods in paths.items() if "get" in methods}
    return [time_route(api, path, read["parameters"]) for path, read in reads.items() if "application/json" in read["responses"]["200"]["content"]]


def history_bytes(broker: Ottla) -> float:
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{broker.http}/metrics?detail=cluster") as response:
        found = re.findall(rf"^{HISTORY_METRIC}\S* (\S+)$", response.read().decode(), re.MULTILINE)
    if not found:
        raise RuntimeError(f"the broker has no metric {HISTORY_METRIC}")
    return sum(map(float, found))


def measure(binary: Path, home: Path, partitions: int, groups: int) -> tuple[list[Timing], float]:
    consoles: list[str] = []

    def make(place: Path, properties: dict[str, str], port: int) -> Ottla:
        consoles.append(f"127.0.0.1:{free_port()}")
        return Ottla(binary, place, properties | {"ottla.console.listener": consoles[-1]}, port)

    cluster = Cluster(make, home, PROPERTIES)
    try:
        cluster.start()
        admin = local_cluster.admin_library().AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        topics = create_topics(admin, partitions)
        cluster.wait_until_whole()
        produce(cluster.bootstrap, topics)
        create_groups(admin, topics, groups)
        api = Api(consoles[0])
        timings = time_routes(api)
        if (listed := api.get("/groups", {})[0]["total"]) != groups:
            raise RuntimeError(f"the API lists {listed} groups instead of {groups}")
        return timings, max(map(history_bytes, cluster.brokers))
    finally:
        cluster.kill()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--ottla-binary", type=Path, default=ROOT / "target/release/ottla")
    parser.add_argument("--partitions", type=int, default=10_000, help="at least 20")
    parser.add_argument("--groups", type=int, default=1000, help="at least 1")
    given = parser.parse_args()
    if given.partitions < 4 * SMALL_TOPIC_PARTITIONS or given.groups < 1:
        parser.error("the cluster needs at least 20 partitions and 1 group")
    Cache(ROOT / "target/cache").go_on_in_python()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # No broker is left behind.
    with tempfile.TemporaryDirectory(prefix="console-lists-") as home:
        timings, history = measure(given.ottla_binary.resolve(), Path(home), given.partitions, given.groups)
    print("| Route | Rows in all | Response, KiB | First call, ms | Median, ms | Result |\n|---|---|---|---|---|---|")
    for it in timings:
        rows = "" if it.rows is None else f"{it.rows:,}"
        figures = f"{it.size_bytes / 1024:.1f} | {it.first_ms:.0f} | {it.median_ms:.0f}" if it.size_bytes else "| |"
        print(f"| `{it.route}` | {rows} | {figures} | {it.fault or 'met'} |")
    print(f"\nThe cluster has {given.partitions:,} partitions and {given.groups:,} groups. "
          f"History takes {history / 2**20:.1f} MiB on the fullest node; the limit is {HISTORY_MIB_MAX} MiB.")
    return int(any(it.fault for it in timings) or history > HISTORY_MIB_MAX * 2**20)


if __name__ == "__main__":
    sys.exit(main())
