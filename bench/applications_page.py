"""The targets of `applications.py`, and the tables in which bench/README.md and docs/performance.md show its results."""

import math
import statistics
from collections.abc import Iterable
from dataclasses import dataclass

import rate_chart
from applications_backlog import DELETED, READ
from applications_kafka import OFFERED, P99_MS_MAX, WARM_UP_SECONDS, bounds
from applications_results import Result, Results
from applications_rows import ANONYMOUS, IDLE_CPU, RESIDENT, ROWS
from applications_run import MEASURED, REFERENCE
from applications_volume import PARTITIONS, figure
from limits_loads import Target, at_least, at_most
from limits_volume import AMPLIFICATION
from named_loads import (
    COMPILING,
    CPU,
    GENERATOR_CORES,
    KEPT_RATE,
    LOADS,
    MEDIAN,
    P99,
    RATE,
)
from programs import ROOT
from rounds import COMPILING_MAX, Figures, number, say, with_spread
from scale_page import README, replace_table

MANUAL, CHART = ROOT / "docs/performance.md", ROOT / "docs/rates-against-kafka.svg"
AGAINST_KAFKA = at_least(3)
NO_MORE, NO_LESS = at_most(1), at_least(1)


@dataclass(frozen=True)
class Line:
    """The target bounds the measured median divided by that of the reference. A line without a target only informs."""

    row: str
    figure: str
    target: Target | None = None
    words: str = ""

    def cells(self, result: Result) -> list[str]:
        sides = [result.sides[REFERENCE], result.sides[MEASURED]]
        shown = [with_spread(side, self.figure) for side in sides]
        if not all(shown):
            return [*shown, "", ""]

        before, after = ([figures[self.figure] for figures in side] for side in sides)
        if not statistics.median(before):
            return [*shown, "", "not known"]
        ratio = statistics.median(after) / statistics.median(before)
        if self.target is None:
            return [*shown, f"{ratio:.2f}", ""]

        verdict = self.target.verdict(ratio)
        # Two equal builds would miss "no worse" in every other run.
        if self.target.bound == 1 and verdict != "met" and min(after) <= max(before) and min(before) <= max(after):
            verdict = "within the spread"
        if any(not figures.get(KEPT_RATE, 1) for figures in result.sides[MEASURED]):
            verdict = "**missed**, since the rate was not kept"
        elif any(not figures.get(KEPT_RATE, 1) for figures in result.sides[REFERENCE]):
            verdict += ", but the reference did not keep the rate"
        return [*shown, f"{ratio:.2f}", f"{self.target}: {verdict}"]


LINES = {
    **{f"`{load}`": [Line(load, CPU, at_most(0.5)), Line(load, MEDIAN, NO_MORE), Line(load, P99, NO_MORE)] for load in ("services", "stream")},
    "`transactions`": [
        Line("transactions", CPU, at_most(0.5)),
        Line("transactions", RATE),
        Line("lone", MEDIAN, at_most(0.6), "a lone producer's transaction, ms"),
        Line("delayed", MEDIAN, at_most(0.6), "the same with 2 ms between brokers and 1 ms for a sync"),
    ],
    **{f"`{load}`": [Line(load, CPU, at_most(0.7)), Line(load, RATE)] for load in ("keyed", "zstd")},
    "`services` with TLS, SCRAM and ACLs, against plain": [Line("secured", CPU, at_most(1.25))],
    "One Java producer on the volume of 125 MiB/s": [
        Line("java", figure(partitions, what), target) for partitions in PARTITIONS for what, target in ((RATE, at_least(1.4)), (AMPLIFICATION, None))],
    "`stream` beside a backlog and retention, against alone": [Line("backlog", P99, at_most(2)), Line("backlog", READ), Line("backlog", DELETED)],
    "`bulk`": [Line("bulk", CPU, NO_MORE), Line("bulk", RATE, NO_LESS)],
    "10,000 idle partitions": [
        Line("partitions", MEDIAN, NO_MORE, "one record beside them, ms"), Line("partitions", IDLE_CPU, NO_MORE), Line("partitions", RESIDENT, NO_MORE)],
    "SIGKILL of a broker": [
        Line("failover", "librdkafka", NO_MORE, "pause of a librdkafka producer, ms"), Line("failover", "java", NO_MORE, "pause of a Java producer, ms")],
    "An idle node": [Line("memory", RESIDENT, NO_MORE), Line("memory", ANONYMOUS, NO_MORE)],
}


def table(header: list[str], rows: Iterable[list[str]]) -> str:
    head, *body = (f"| {' | '.join(cells)} |" for cells in (header, *rows))
    return "\n".join([head, "|---" * len(header) + "|", *body])


def either(values: Iterable[object]) -> str:
    return " or ".join(sorted({str(value) for value in values}))


def origin(results: list[Result]) -> str:
    builds, machines = either(f"`{result.build}`" for result in results), either(result.machine for result in results)
    return f"Measured with {builds} on {machines}, in passes of {either(f'{result.seconds:g}' for result in results)} s"


def targets(results: Results) -> str:
    rows = []
    for title, lines in LINES.items():
        rows.append([f"**{title}**", *[""] * 5])
        for line in lines:
            words = line.words or line.figure
            measured = [[words, str(result.threads), *line.cells(result)] for result in results.of(line.row)]
            rows += measured or [[words, "", "", "", "", "**not measured**"]]

    used = [result for row in ROWS for result in results.of(row)]
    rounds, baselines = either(len(result.sides[MEASURED]) for result in used), either(f"`{result.baseline}`" for result in used)
    caption = f"{origin(used)}. The baseline is {baselines}, and the number of rounds is {rounds}.\n\n" if used else ""
    return caption + table(["", "Task threads", "Reference", "Measured", "Ratio", "Target"], rows)


def comparisons(results: Results) -> dict[str, Result]:
    """If a load was compared with several numbers of task threads, the least counts."""
    return {load: found[0] for load in LOADS if (found := results.of(f"kafka-{load}"))}


def highest_rate(passes: list[Figures]) -> float:
    best, _ = bounds(passes)
    return best[OFFERED] if best else 0


def compiling_share(passes: list[Figures]) -> float:
    return statistics.median([figures[COMPILING] for figures in passes if COMPILING in figures] or [0])


def rate_cell(passes: list[Figures]) -> str:
    best, above = bounds(passes)
    failed = [step for step in passes if step.get(OFFERED) == above]
    if best is None:
        p99 = min(step.get(P99, math.inf) for step in failed)
        return f"none ({number(p99)} ms at {number(above)})" if p99 < math.inf else f"none (not {number(above)})"
    return f"{number(best[OFFERED])}{f' (not {number(above)})' * bool(failed)}"


def rates(compared: dict[str, Result]) -> str:
    rows = []
    for load, result in compared.items():
        kafka, ottla = result.sides["kafka"], result.sides["ottla"]
        ratio = highest_rate(ottla) / highest_rate(kafka) if highest_rate(kafka) else None
        judged = ["", "not known"] if ratio is None else [f"{ratio:.2g}" if ratio < 10 else f"{ratio:.0f}", AGAINST_KAFKA.verdict(ratio)]
        if compiling_share(kafka) > COMPILING_MAX and judged[1] == "met":
            judged = ["", "not known, since Kafka was not warm"]
        saturated = [f"{number(kafka[0][what])}; {number(ottla[0][what])}" for what in (RATE, CPU, GENERATOR_CORES)]
        rows.append([f"`{load}`", rate_cell(kafka), rate_cell(ottla), *judged, *saturated])

    header = ["Load", f"Records a second at a p99 of {P99_MS_MAX} ms: Kafka", "Ottla", "Ratio", f"Aim of {AGAINST_KAFKA.bound:g}",
              "Saturated: Kafka; Ottla", "Their CPU µs for a record then", "Cores of the generator then"]
    caption = f"{origin(list(compared.values()))}, with `ottla.task.threads={either(result.threads for result in compared.values())}`."
    return f"![The highest rates of Kafka and Ottla, as in the table below]({CHART.name})\n\n{table(header, rows)}\n\n{caption}"


def kafka_wins(compared: dict[str, Result]) -> str:
    wins = []
    for load, result in compared.items():
        kafka, ottla = result.sides["kafka"], result.sides["ottla"]
        if highest_rate(kafka) > highest_rate(ottla):
            wins.append(f"- `{load}` at a p99 of {P99_MS_MAX} ms: Kafka keeps {rate_cell(kafka)} records a second, and Ottla {rate_cell(ottla)}.")
        if kafka[0][RATE] > ottla[0][RATE]:
            wins.append(f"- `{load}`, saturated: Kafka takes {number(kafka[0][RATE])} records a second, and Ottla {number(ottla[0][RATE])}.")
    return "\n".join(wins) or "Kafka has reached a higher rate than Ottla in none of the loads above."


def warmth(compared: dict[str, Result]) -> str:
    rows = []
    for load, result in compared.items():
        passes = result.sides["kafka"]
        share = compiling_share(passes)
        rows.append([f"`{load}`", f"{passes[-1][WARM_UP_SECONDS]:.0f}", f"{100 * share:.0f}", "yes" if share <= COMPILING_MAX else "**no**"])
    return table(["Load", "Kafka's warm-up with it, s", "Compilers' share of its CPU time in the search, %", "Warm"], rows)


def text(results: Results) -> str:
    compared = comparisons(results)
    return "\n\n".join([targets(results), *(part(compared) for part in (rates, kafka_wins, warmth) if compared)])


def write(results: Results) -> None:
    """Replaces the tables and the chart. A page stays as it is unless the results have all of its rows."""
    if missing := [row for row in ROWS if not results.of(row)]:
        say(f"{README} is not written, since these rows have no results: {','.join(missing)}")
    else:
        replace_table(README, "targets", targets(results), program="applications.py")

    compared = comparisons(results)
    if missing := [f"kafka-{load}" for load in LOADS if load not in compared]:
        say(f"{MANUAL} is not written, since these rows have no results: {','.join(missing)}")
        return
    for part in (rates, kafka_wins, warmth):
        replace_table(MANUAL, part.__name__, part(compared), program="applications.py")

    warm = {load: result for load, result in compared.items() if compiling_share(result.sides["kafka"]) <= COMPILING_MAX}
    bars = {load: {product.title(): highest_rate(passes) for product, passes in result.sides.items()} for load, result in warm.items()}
    CHART.write_text(rate_chart.chart(f"Records a second at a p99 of {P99_MS_MAX} ms. Each load has its own scale.", bars))
