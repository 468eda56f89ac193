#!/usr/bin/env python3
"""Measures a search inside three brokers against consumers that filter the same records, and what it costs producers.

bench/README.md has the method. The program prints Markdown tables, and takes about two minutes.
"""

import argparse
import base64
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import threading
import time
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import rounds
from local_cluster import create_topic  # This import makes the harness importable.
from programs import ROOT
from rounds import Figures

# isort: split
from harness.broker import Broker, Ottla, free_port
from harness.cache import Cache, run
from harness.cluster import Cluster

CODECS = ("none", "zstd")
PARTITIONS = 6
FIRST_ID = 9_007_199_254_740_000
WANTED_ID = FIRST_ID + 993
WANTED_TEXT = "damaged in transit"
AMOUNT_MIN = 999_900
SPEED_UP_MIN = 5
P99_RATIO_MAX = 1.5
# The records a second of the producer whose latency is measured.
PACE = 1_000
# What the Overview asks for. A browser does so every five seconds, which would fall between the measured seconds.
POLLED = ("overview", "history", "groups?sort=-lag_seconds&limit=5", "groups/history")
POLL_SECONDS = 1
# The 19 columns of the flights from New York in 2013. A cancelled flight lacks some.
MAYBE_INT = ["null", "int"]
FLIGHT_FIELDS: dict[str, object] = {
    "year": "int", "month": "int", "day": "int", "dep_time": MAYBE_INT, "sched_dep_time": "int", "dep_delay": MAYBE_INT, "arr_time": MAYBE_INT,
    "sched_arr_time": "int", "arr_delay": MAYBE_INT, "carrier": "string", "flight": "int", "tailnum": ["null", "string"], "origin": "string",
    "dest": "string", "air_time": MAYBE_INT, "distance": "int", "hour": "int", "minute": "int",
    "time_hour": {"type": "long", "logicalType": "timestamp-millis"}}
FLIGHTS = 336_776
DISTANCE_MIN = 4_995


@dataclass(frozen=True)
class Query:
    name: str
    # The arguments of `ottla topic search`.
    arguments: tuple[str, ...]
    # A consumer parses only the values that contain this text, if the condition implies one.
    text: str | None
    holds: Callable[[bytes], bool]


QUERIES = (
    Query("text", (WANTED_TEXT,), WANTED_TEXT, lambda _: True),
    Query("field `id = N`", ("--field", f"id = {WANTED_ID}"), str(WANTED_ID), lambda value: json.loads(value)["id"] == WANTED_ID),
    Query("field `amount >= N`", ("--field", f"amount >= {AMOUNT_MIN}"), None, lambda value: json.loads(value)["amount"] >= AMOUNT_MIN),
)


def orders(count: int) -> Iterator[str]:
    """JSON values of about 230 bytes, of which about one in 10,000 has the text and one the amount."""
    draw = random.Random(1).getrandbits
    cities, notes = ("Oslo", "Lisbon", "Nairobi", "Osaka"), ("leave at the door", "ring twice", "gift wrap", "call on arrival")
    for index in range(count):
        note = WANTED_TEXT if index % 10_000 == 7 else notes[draw(2)]
        yield (f'{{"id":{FIRST_ID + index},"customer":{{"name":"customer-{draw(20)}","city":"{cities[draw(2)]}"}},"status":"shipped",'
               f'"amount":{draw(40) % 1_000_000},"items":[{{"sku":"sku-{draw(16)}","count":{draw(3)}}}],"note":"{note}","trace":"{draw(128):032x}"}}\n')


def flights() -> Iterator[str]:
    """Generated flights as JSON, of which about one in 1,000 has the distance."""
    draw = random.Random(1).randrange
    for index in range(FLIGHTS):
        month, day, hour, minute = 1 + index * 12 // FLIGHTS, draw(1, 29), draw(5, 24), draw(60)
        flight = {
            "year": 2013, "month": month, "day": day, "dep_time": draw(2400), "sched_dep_time": hour * 100 + minute, "dep_delay": draw(-20, 120),
            "arr_time": draw(2400), "sched_arr_time": draw(2400), "arr_delay": draw(-40, 120), "carrier": ("UA", "B6", "EV", "DL")[draw(4)],
            "flight": draw(1, 6000), "tailnum": f"N{draw(10_000, 99_999)}", "origin": ("EWR", "JFK", "LGA")[draw(3)],
            "dest": ("ORD", "ATL", "LAX", "BOS")[draw(4)], "air_time": draw(20, 700), "distance": draw(80, 5000), "hour": hour, "minute": minute,
            "time_hour": f"2013-{month:02}-{day:02}T{hour:02}:00:00Z"}
        cancelled = {name: None for name, kind in FLIGHT_FIELDS.items() if kind == MAYBE_INT and index % 40 == 0}
        yield json.dumps(flight | cancelled) + "\n"


def add_avro_packages(cache: Cache) -> None:
    requirements, folder = ROOT / "bench/avro-requirements.txt", cache.root / "bench-avro"

    def make() -> None:
        shutil.rmtree(folder, ignore_errors=True)
        run([sys.executable, "-m", "pip", "install", "-q", "--disable-pip-version-check", "--target", folder, "-r", requirements])
    cache.once("bench-avro", [requirements, sys.version], make)
    sys.path.append(str(folder))


class Bench:
    def __init__(self, binary: Path, home: Path, records: int) -> None:
        self.binary, self.home, self.records = binary, home, records
        registries = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        self.registry = f"http://{registries[-1]}"
        consoles = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        self.api = f"http://{consoles[-1]}/api/v1/"

        def make(place: Path, properties: dict[str, str], port: int) -> Broker:
            return Ottla(binary, place, properties | {"ottla.console.listener": consoles.pop(), "ottla.registry.listener": registries.pop()}, port)
        self.cluster = Cluster(make, home, None)

    def command(self, *words: object) -> list[str]:
        return [str(self.binary), *map(str, words), "-b", self.cluster.bootstrap]

    def ottla(self, *words: object, stdin: bytes = b"") -> bytes:
        return subprocess.run(self.command(*words), input=stdin, stdout=subprocess.PIPE, check=True).stdout

    def fill(self) -> None:
        lines = "".join(orders(self.records)).encode()
        for codec in CODECS:
            self.ottla("topic", "create", codec, "-p", PARTITIONS, "-r", 1)
            self.ottla("produce", codec, "-z", codec, stdin=lines)
        create_topic(self.cluster, "latency", PARTITIONS)

    def fill_flights(self) -> None:
        schema = self.home / "flight.avsc"
        schema.write_text(json.dumps({"type": "record", "name": "Flight", "fields": [{"name": name, "type": kind} for name, kind in FLIGHT_FIELDS.items()]}))
        self.ottla("topic", "create", "flights", "-p", PARTITIONS, "-r", 1)
        self.ottla("schema", "register", "flights-value", schema)
        self.ottla("produce", "flights", "--value-schema", "-z", "none", stdin="".join(flights()).encode())

    def compare_avro(self) -> Figures:
        from confluent_kafka.schema_registry import SchemaRegistryClient  # type: ignore[import-not-found, unused-ignore]
        from confluent_kafka.schema_registry.avro import AvroDeserializer  # type: ignore[import-not-found, unused-ignore]
        from confluent_kafka.serialization import MessageField, SerializationContext  # type: ignore[import-not-found, unused-ignore]
        decode: Any = AvroDeserializer(SchemaRegistryClient({"url": self.registry}))
        context = SerializationContext("flights", MessageField.VALUE)
        arguments = ("--field", f"distance >= {DISTANCE_MIN}", "--format", "json", "--no-decode")
        query = Query("distance", arguments, None, lambda value: decode(value, context)["distance"] >= DISTANCE_MIN)
        seconds, lines = self.search("flights", query)
        found = [base64.b64decode(json.loads(line)["value_base64"]) for line in lines]
        its_seconds, its_found = self.consume_with_librdkafka("flights", query)
        if not found or sorted(found) != sorted(its_found):
            raise RuntimeError(f"the search found {len(found)} flights, and the consumer {len(its_found)}")
        return {"search": FLIGHTS / seconds / 1e6, "consumer": FLIGHTS / its_seconds / 1e6, "ratio": its_seconds / seconds}

    def search(self, topic: str, query: Query) -> tuple[float, list[bytes]]:
        began = time.monotonic()
        found = self.ottla("topic", "search", topic, *query.arguments)
        return time.monotonic() - began, found.splitlines()

    def consume_with_librdkafka(self, topic: str, query: Query) -> tuple[float, list[bytes]]:
        import confluent_kafka  # type: ignore[import-not-found, unused-ignore]
        # By default a full queue would stop the fetches for a second.
        consumer = confluent_kafka.Consumer({
            "bootstrap.servers": self.cluster.bootstrap, "group.id": "unused", "enable.auto.commit": False, "enable.auto.offset.store": False,
            "fetch.queue.backoff.ms": 1, "fetch.wait.max.ms": 10, "log_level": 0})
        consumer.list_topics(topic)
        text, found, left, began = (query.text or "").encode(), [], FLIGHTS if topic == "flights" else self.records, time.monotonic()
        consumer.assign([confluent_kafka.TopicPartition(topic, partition, 0) for partition in range(PARTITIONS)])
        while left:
            messages = consumer.consume(min(left, 1000), 30)
            if not messages:
                raise RuntimeError(f"the consumer of {topic} still lacks {left} records")
            left -= len(messages)
            found += [value for message in messages if text in (value := message.value() or b"") and query.holds(value)]
        seconds = time.monotonic() - began
        consumer.close()
        return seconds, found

    def consume_with_grep(self, topic: str, query: Query) -> tuple[float, list[bytes]]:
        began = time.monotonic()
        with subprocess.Popen(self.command("consume", topic, "--exit"), stdout=subprocess.PIPE) as consumer:
            lines = subprocess.run(["grep", "-F", query.text or ""], stdin=consumer.stdout, stdout=subprocess.PIPE, check=True).stdout
        found = [line for line in lines.splitlines() if query.holds(line)]
        return time.monotonic() - began, found

    def compare(self, topic: str, query: Query) -> Figures:
        seconds, found = self.search(topic, query)
        figures = {"search": self.records / seconds / 1e6}
        for name, consume in {"librdkafka": self.consume_with_librdkafka, "grep": self.consume_with_grep}.items():
            if query.text or name != "grep":
                its_seconds, its_found = consume(topic, query)
                if not found or sorted(found) != sorted(its_found):
                    raise RuntimeError(f"{query.name} in {topic}: the search found {len(found)} records, and {name} {len(its_found)}")
                figures |= {name: self.records / its_seconds / 1e6, f"{name} ratio": its_seconds / seconds}
        return figures

    def p99_ms(self, seconds: float) -> float:
        report = self.ottla("bench", "produce", "latency", "-n", int(PACE * seconds), "--rate", PACE, "--linger", "0ms", "-o", "json")
        return float(json.loads(report)[0]["p99_ms"])

    def get(self, path: str) -> bytes:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(self.api + path, timeout=60) as response:
            return bytes(response.read())

    def p99_ms_beside_console(self, topic: str, seconds: float) -> tuple[float, float]:
        """Also returns how many million records a second the search has passed meanwhile."""
        ended = threading.Event()

        def poll() -> None:
            while not ended.is_set():
                for path in POLLED:
                    self.get(path)
                ended.wait(POLL_SECONDS)

        def search() -> float:
            path = "records/search?" + urllib.parse.urlencode({"topic": topic, "field": f"amount >= {AMOUNT_MIN}"})
            searches, began = 0, time.monotonic()
            while not ended.is_set():
                last = json.loads(self.get(path).splitlines()[-1])
                if not last["is_last"] or last["has_more"]:
                    raise RuntimeError(f"the search has not come to its end: {last['problems']}")
                searches += 1
            return searches * self.records / (time.monotonic() - began) / 1e6

        with ThreadPoolExecutor(2) as pool:
            polling, searching = pool.submit(poll), pool.submit(search)
            try:
                p99 = self.p99_ms(seconds)
            finally:
                ended.set()
            polling.result()
            return p99, searching.result()


def print_table(head: list[str], rows: list[list[str]]) -> None:
    print("\n".join(f"| {' | '.join(row)} |" for row in [head, ["---"] * len(head), *rows]), end="\n\n", flush=True)


def verdict(is_met: bool) -> str:
    return "met" if is_met else "**missed**"


def measure_speed(bench: Bench, count: int) -> None:
    rows = []
    for topic in CODECS:
        for query in QUERIES:
            found = [bench.compare(topic, query) for _ in range(count)]
            cells = [rounds.number(rounds.medians(found)[name]) for name in ("search", "librdkafka")]
            ratios = [rounds.with_spread(found, f"{name} ratio") for name in ("librdkafka", "grep")]
            rows.append([query.name, topic, *cells, ratios[0], verdict(rounds.medians(found)["librdkafka ratio"] >= SPEED_UP_MIN), ratios[1]])
    print_table(["Search by", "Compression", "Search, million records/s", "librdkafka, million records/s", "Ratio",
                 f"Target of {SPEED_UP_MIN}", "Ratio to `ottla consume` and `grep`"], rows)


def measure_avro(bench: Bench, count: int) -> None:
    found = [bench.compare_avro() for _ in range(count)]
    medians = rounds.medians(found)
    cells = [rounds.number(medians["search"]), rounds.number(medians["consumer"]), rounds.with_spread(found, "ratio")]
    print_table(["Search by", "Search, million records/s", "Python's confluent-kafka with AvroDeserializer, million records/s", "Ratio",
                 f"Target of {SPEED_UP_MIN}"], [["Avro field `distance >= N`", *cells, verdict(medians["ratio"] >= SPEED_UP_MIN)]])


def measure_latency(bench: Bench, count: int, seconds: float) -> None:
    bench.p99_ms(seconds / 3)
    found: dict[str, list[Figures]] = {topic: [] for topic in CODECS}
    for _ in range(count):
        alone = bench.p99_ms(seconds)
        for topic in CODECS:
            beside, rate = bench.p99_ms_beside_console(topic, seconds)
            found[topic].append({"alone": alone, "beside": beside, "rate": rate})
    rows = []
    for topic, figures in found.items():
        ratio = rounds.medians(figures)["beside"] / rounds.medians(figures)["alone"]
        cells = [rounds.with_spread(figures, name) for name in ("alone", "beside", "rate")]
        rows.append([topic, *cells[:2], f"{ratio:.2f}", verdict(ratio <= P99_RATIO_MAX), cells[2]])
    print_table(["Compression of the searched topic", "Producer's p99 alone, ms", "With a console and a search, ms", "Ratio",
                 f"Target of {P99_RATIO_MAX}", "Search meanwhile, million records/s"], rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--records", type=int, default=600_000, help="how many records are searched; at least 20,000")
    parser.add_argument("--rounds", type=int, default=rounds.ROUNDS_MIN)
    parser.add_argument("--seconds", type=float, default=3, help="how long each measurement of latency takes")
    parser.add_argument("--only", choices=["speed", "avro", "latency"])
    parser.add_argument("--ottla-binary", type=Path, default=ROOT / "target/release/ottla")
    given = parser.parse_args()
    cache = Cache(ROOT / "target/cache")
    cache.go_on_in_python()
    if given.only in (None, "avro"):
        add_avro_packages(cache)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # No broker is left behind.
    home = ROOT / "target/bench/search"
    shutil.rmtree(home, ignore_errors=True)
    with ExitStack() as cleanup:
        cleanup.callback(shutil.rmtree, home, ignore_errors=True)
        bench = Bench(given.ottla_binary.resolve(), home, given.records)
        cleanup.callback(bench.cluster.kill)
        bench.cluster.start()
        if given.only != "avro":
            bench.fill()
        if given.only in (None, "avro"):
            bench.fill_flights()
        os.sync()  # Writing the records back would delay the producer.
        if given.only in (None, "speed"):
            measure_speed(bench, given.rounds)
        if given.only in (None, "avro"):
            measure_avro(bench, given.rounds)
        if given.only in (None, "latency"):
            measure_latency(bench, given.rounds, given.seconds)


if __name__ == "__main__":
    main()
