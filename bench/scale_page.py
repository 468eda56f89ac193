"""The targets, and the tables and the chart in which bench/README.md shows the figures of `scale.py`."""

import re
import statistics
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import one_broker
from idle_partitions import CONSUMERS, STEPS, figure
from latency_chart import chart
from programs import ROOT
from rounds import Figures, Rounds, number

README, CHART = ROOT / "bench/README.md", ROOT / "bench/latency-over-partitions.svg"
LEADERS, FULL_ISRS = "SIGKILL until all have a leader, s", "restart until all ISRs are full, s"
ONE_TO_EACH = "one record to each of 10,000 partitions, s"
SYNCS = "the disk alone: syncs/s"
# A figure's name, or how it follows from the figures of one round.
Source = str | Callable[[Figures], float]

def pause(client: str) -> str:
    return f"pause of a {client} producer, s"

def over(partitions: int, what: str) -> str:
    return f"over {partitions:,} of 10,100 partitions: {what}"

class Results:
    def __init__(self, parts: dict[str, Rounds]) -> None:
        self.parts = parts

    def values(self, product: str, source: Source) -> list[float]:
        """The value of each round that has measured it."""
        values = []
        for figures in (figures for part in self.parts.values() for figures in part.get(product, [])):
            try:
                values.append(figures[source] if isinstance(source, str) else source(figures))
            except KeyError:
                continue
        return sorted(values)

@dataclass(frozen=True)
class Row:
    """A target bounds Ottla's figure, or with `of_kafka` its ratio to Kafka's. A row without a bound only informs."""

    words: str
    source: Source
    least: float | None = None
    most: float | None = None
    of_kafka: bool = False
    is_longest: bool = False

    def cell(self, values: list[float]) -> str:
        if len(values) < 2 or self.is_longest:
            return number(values[-1]) if values else ""
        return f"{number(statistics.median(values))} ({number(values[0])} to {number(values[-1])})"

    def cells(self, results: Results) -> list[str]:
        """The words, Kafka's figure, Ottla's, their ratio, and the target with its verdict."""
        kafka, ottla = (results.values(product, self.source) for product in ("kafka", "ottla"))
        theirs, ours = (None if not of else of[-1] if self.is_longest else statistics.median(of) for of in (kafka, ottla))
        ratio = ours / theirs if ours is not None and theirs else None
        target, judged = "", ratio if self.of_kafka else ours
        if (bound := self.least or self.most) is not None:
            is_met = judged is not None and (judged >= bound if self.least else judged <= bound)
            verdict = "met" if is_met else "**missed**" if judged is not None else "**not measured**"
            target = f"{'≥' if self.least else '≤'} {bound:g}{' of Kafka' * self.of_kafka}: {verdict}"
        shown = "" if ratio is None else f"{ratio:.2g}" if ratio < 100 else f"{ratio:.0f}"
        return [self.words, self.cell(kafka), self.cell(ottla), shown, target]

def quotient(above: str, below: str) -> Source:
    return lambda figures: figures[above] / figures[below]

def slowdown(idle: int, what: str = "ms a record") -> Source:
    """The latency against that without idle partitions, corrected for the disk's drift where an empty cluster has shown it."""
    def of(figures: Figures) -> float:
        empty = figures.get(figure(idle, f"{what} in the empty cluster"), figures[figure(0, what)])
        return figures[figure(idle, what)] / empty
    return of

def kib_per_replica(idle: int) -> Source:
    memory = "memory of a node, MiB"
    return lambda figures: (figures[figure(idle, memory)] - figures[figure(0, memory)]) * 1024 / idle

def on_one_broker(verb: str, partitions: int) -> list[Row]:
    rate, cpu = (one_broker.figure(verb, partitions, what) for what in ("records/s", "CPU-s per GiB"))
    return [Row(rate.replace("records/s", "records a second"), rate, least=2 if partitions > 1 else None, of_kafka=True),
            Row(cpu.replace("CPU-s", "CPU seconds"), cpu)]

def pauses(client: str, name: str) -> list[Row]:
    return [Row(f"pause of a {name} producer, s", pause(client), most=0.15),
            Row("the longest of them, s", pause(client), most=0.5, is_longest=True)]

TARGETS: dict[str, list[Row]] = {
    "Idle partitions, three brokers": [
        Row("latency beside 10,000, against none", slowdown(10_000), most=1.5),
        Row("latency beside 100,000, against none", slowdown(100_000), most=2),
        *(Row(f"latency beside 10,000 that a {client} consumer reads, against none",
              slowdown(10_000, f"ms a record, {client} consumer"), most=1.5) for client in CONSUMERS),
        Row("idle CPU of all three with 10,000, % of a core", figure(10_000, "idle CPU, % of a core"), most=2),
        Row("memory for an idle replica, of 10,000, KiB", kib_per_replica(10_000), most=4),
        Row("memory for an idle replica, of 100,000, KiB", kib_per_replica(100_000), most=4),
    ],
    "ProducerPerformance, three brokers": [
        Row("10,000 partitions: records a second", over(10_000, "records/s")),
        Row("that against 100 partitions in the same cluster", quotient(over(10_000, "records/s"), over(100, "records/s")), least=0.5),
        Row("10,000 partitions: CPU seconds per GiB", over(10_000, "CPU-s per GiB")),
        Row("librdkafka writes one record to each of them, s", ONE_TO_EACH),
    ],
    "SIGKILL of one broker of three": [
        *pauses("librdkafka", "librdkafka"),
        *pauses("java", "Java"),
        Row("10,000 partitions: until all have a leader, s", LEADERS, most=1),
        Row("10,000 partitions: from the restart until all ISRs are full, s", FULL_ISRS, most=5),
    ],
    "One broker": [
        Row(one_broker.START, one_broker.START),
        Row(one_broker.IDLE_MEMORY, one_broker.IDLE_MEMORY, most=25),
        Row("offset commits a second of one consumer", one_broker.COMMITS),
        Row("that against the disk's syncs a second", quotient(one_broker.COMMITS, SYNCS), least=1),
        *(row for partitions in one_broker.PARTITIONS for verb in ("producing to", "consuming") for row in on_one_broker(verb, partitions)),
    ],
}
IMAGE = {
    "snapshot.image_bytes_per_partition": "memory for a partition in a node that has loaded a snapshot, bytes",
    "active_controller_bytes_per_partition": "memory for a partition in the active controller that has made them, bytes",
    "snapshot.bytes": "size of a snapshot, bytes",
    "snapshot.write_ms": "writing a snapshot, ms",
    "snapshot.load_ms": "loading a snapshot, ms",
    "failover.decide_ms": "a broker is fenced: deciding on 10,000 leaders and 30,000 ISRs, ms",
    "failover.replay_ms": "replaying those records, ms",
    "rejoin.ms": "the broker returns to its 30,000 ISRs, ms",
    "drain_preview.ms": "a preview of draining it, ms",
    "drain_preview.longest_heartbeat_ms": "the slowest heartbeat meanwhile, ms",
}

def targets(results: Results) -> str:
    lines = ["| | Kafka | Ottla | Ratio | Target |", "|---|---|---|---|---|"]
    for title, rows in TARGETS.items():
        lines.append(f"| **{title}** | | | | |")
        lines += [f"| {' | '.join(row.cells(results))} |" for row in rows]
    return "\n".join(lines)

def over_partitions(results: Results, product: str, what: str) -> dict[int, float]:
    return {idle: statistics.median(values) for idle in STEPS[product] if (values := results.values(product, figure(idle, what)))}

def partitions(results: Results) -> str:
    steps = STEPS["ottla"]
    lines = [f"| Idle partitions | {' | '.join(f'{idle:,}' for idle in steps)} |", "|---" * (len(steps) + 1) + "|"]
    for what in ("ms a record", *(f"ms a record, {client} consumer" for client in CONSUMERS), "idle CPU, % of a core", "memory of a node, MiB"):
        for product in ("kafka", "ottla"):
            if line := over_partitions(results, product, what):
                lines.append(f"| {product.title()}: {what} | {' | '.join(number(line[idle]) if idle in line else '' for idle in steps)} |")
    return "\n".join(lines)

def image(results: Results) -> str:
    rows = (Row(words, f"image.{name}") for name, words in IMAGE.items())
    return "\n".join(["| | Ottla |", "|---|---|", *(f"| {row.words} | {row.cell(results.values('ottla', row.source))} |" for row in rows)])

def replace_table(path: Path, name: str, table: str, program: str = "scale.py") -> None:
    page = path.read_text()
    found = re.search(rf"<!-- bench/{re.escape(program)}: {name} -->\n(.*?)<!-- end -->", page, re.DOTALL)
    if found is None:
        raise RuntimeError(f"{path} lacks the lines <!-- bench/{program}: {name} --> and <!-- end --> around a table")
    path.write_text(f"{page[:found.start(1)]}\n{table}\n\n{page[found.end(1):]}")


def write(parts: dict[str, Rounds]) -> str:
    """Replaces the tables and the chart, and returns all figures. The text around them is written by hand."""
    results = Results(parts)
    for table in (targets, partitions, image):
        replace_table(README, table.__name__, table(results))
    CHART.write_text(chart({product.title(): line for product in STEPS if (line := over_partitions(results, product, "ms a record"))}))
    return "\n\n".join(table(results) for table in (targets, partitions, image))
