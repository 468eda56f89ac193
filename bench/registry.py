#!/usr/bin/env python3
"""Measures the schema registry of one broker: loading many schemas, a look-up by id, and the memory of an idle node.

bench/README.md has the method. The program prints a Markdown table, and takes about a minute.
"""

import argparse
import http.client
import json
import os
import random
import shutil
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from programs import ROOT

sys.path.insert(0, str(ROOT / "tests-clients"))

from harness.broker import Ottla, free_port

HOME = ROOT / "target/bench/registry"
ROUNDS = 3
LOAD_SECONDS_MAX, LOOK_UP_RATIO_MAX, IDLE_MIB_MAX = 2, 2, 2
VERSIONS_PER_SUBJECT = 5
IDLE_SECONDS = 3


@contextmanager
def running(binary: Path, properties: dict[str, str]) -> Iterator[Ottla]:
    shutil.rmtree(HOME, ignore_errors=True)
    broker = Ottla(binary, HOME, properties)
    try:
        broker.start()
        yield broker
    finally:
        broker.stop()
        shutil.rmtree(HOME)


def records(count: int) -> Iterator[str]:
    """Lines for `ottla produce`, with Avro schemas of about 500 bytes."""
    for index in range(count):
        subject, version = f"topic-{index // VERSIONS_PER_SUBJECT}-value", index % VERSIONS_PER_SUBJECT + 1
        fields = [{"name": f"field_{number}", "type": ["null", "string"], "default": None} for number in range(4 + version)]
        schema = compact({"type": "record", "name": f"Event{index // VERSIONS_PER_SUBJECT}", "namespace": "com.example", "fields": fields})
        key = {"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1}
        yield f"{compact(key)}\t{compact({'subject': subject, 'version': version, 'id': index + 1, 'schema': schema, 'deleted': False})}\n"


def compact(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


def connect(address: str) -> closing[http.client.HTTPConnection]:
    return closing(http.client.HTTPConnection(address, timeout=60))


def get(connection: http.client.HTTPConnection, target: str) -> int:
    connection.request("GET", target)
    response = connection.getresponse()
    response.read()
    return response.status


def process_directory(broker: Ottla) -> Path:
    process: Any = broker.process
    return Path(f"/proc/{process.pid}")


def cpu_seconds(broker: Ottla) -> float:
    return sum(int(path.read_text().split()[0]) for path in process_directory(broker).glob("task/*/schedstat")) / 1e9


def memory_mib(broker: Ottla, kind: str) -> float:
    lines = (process_directory(broker) / "status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(f"{kind}:")) / 1024


def load_seconds(broker: Ottla, address: str, last_id: int) -> float:
    """The registry loads its topic at the first request, which is sent once the broker is ready."""
    broker.stop_and_restart()
    with connect(broker.http) as health:
        while get(health, "/health/ready") != 200:
            time.sleep(0.01)
    with connect(address) as connection:
        began = time.monotonic()
        while (status := get(connection, f"/schemas/ids/{last_id}")) != 200:
            if status < 500 or time.monotonic() > began + 120:
                raise RuntimeError(f"the registry responds with {status} for its last schema")
        return time.monotonic() - began


def request_costs(broker: Ottla, address: str, targets: list[str]) -> tuple[float, float]:
    """Returns the broker's CPU time for a request and the median latency, in microseconds."""
    with connect(address) as connection:
        get(connection, targets[0])
        latencies, cpu_before = [], cpu_seconds(broker)
        for target in targets:
            began = time.perf_counter()
            if (status := get(connection, target)) != 200:
                raise RuntimeError(f"{target} has the status {status}")
            latencies.append(time.perf_counter() - began)
        return (cpu_seconds(broker) - cpu_before) / len(targets) * 1e6, statistics.median(latencies) * 1e6


def row(what: str, measured: str, value: float, limit: float | None = None) -> None:
    target = "" if limit is None else f"{limit}: {'met' if value <= limit else 'missed'}"
    print(f"| {what} | {measured} | {value:.2f} | {target} |", flush=True)


def measure_requests(binary: Path, schemas: int, requests: int) -> None:
    address = f"127.0.0.1:{free_port()}"
    with running(binary, {"ottla.registry.listener": address}) as broker:
        for words, stdin in ((["topic", "create", "_schemas", "-p", "1", "-r", "1", "--config", "cleanup.policy=compact"], ""),
                             (["produce", "_schemas", "-K", "\\t"], "".join(records(schemas)))):
            subprocess.run([str(binary), *words, "-b", broker.bootstrap], input=stdin.encode(), capture_output=True, check=True)
        loads = [load_seconds(broker, address, schemas) for _ in range(ROUNDS)]
        row(f"Loading {schemas:,} schemas, s", f"{min(loads):.2f} to {max(loads):.2f}", statistics.median(loads), LOAD_SECONDS_MAX)
        row("The node's memory then, MiB", "resident", memory_mib(broker, "VmRSS"))
        look_ups = [f"/schemas/ids/{number}" for number in random.Random(1).choices(range(1, schemas + 1), k=requests)]
        costs = [(request_costs(broker, address, look_ups), request_costs(broker, broker.http, ["/health/live"] * requests)) for _ in range(ROUNDS)]
        for index, what in enumerate(("CPU time", "latency")):
            look_up, live = (statistics.median(pair[side][index] for pair in costs) for side in (0, 1))
            row(f"A look-up by id against `/health/live`, {what}", f"{look_up:.0f} and {live:.0f} µs", look_up / live, LOOK_UP_RATIO_MAX)


def measure_idle_memory(binary: Path, before: Path) -> None:
    def idle(program: Path, *listeners: str) -> tuple[float, float]:
        # A file that was just written is cached in large folios, of which a process maps several MiB more than it uses.
        with program.open("rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        with running(program, {f"ottla.{name}.listener": f"127.0.0.1:{free_port()}" for name in listeners}) as broker:
            time.sleep(IDLE_SECONDS)
            return memory_mib(broker, "VmRSS"), memory_mib(broker, "RssAnon")

    sizes = [(idle(binary, "registry", "proxy"), idle(before)) for _ in range(ROUNDS)]
    for index, what in enumerate(("resident", "anonymous")):
        now, earlier = (statistics.median(pair[side][index] for pair in sizes) for side in (0, 1))
        row(f"Growth of an idle node's {what} memory, MiB", f"{now:.1f} and {earlier:.1f}", now - earlier, IDLE_MIB_MAX)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--schemas", type=int, default=100_000)
    parser.add_argument("--requests", type=int, default=10_000, help="how many requests of each kind a round sends")
    parser.add_argument("--before", type=Path, metavar="BINARY", help="a release without the registry, to compare an idle node's memory with")
    parser.add_argument("--ottla-binary", type=Path, default=ROOT / "target/release/ottla")
    given = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # No broker is left behind.
    print("| What | Measured | Result | Target |\n| --- | --- | --- | --- |")
    measure_requests(given.ottla_binary.resolve(), given.schemas, given.requests)
    if given.before:
        measure_idle_memory(given.ottla_binary.resolve(), given.before.resolve())


if __name__ == "__main__":
    main()
