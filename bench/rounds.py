"""The method of every comparison: warm each product up, measure them in turn, and give the median and the spread."""

import os
import statistics
import sys
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from observed import TICKS, cpu_seconds

Figures = dict[str, float]
# For each product, the figures of each round.
Rounds = dict[str, list[Figures]]

ROUNDS_MIN = 3
# A warm-up ends with the first pass that is at most this much faster than the best one before it,
RATE_GAIN_MAX = 0.05
# and in which the JVM's compilers took at most this share of the brokers' CPU time.
COMPILING_MAX = 0.15
WARM_UP_PASSES_MAX = 40


@dataclass(frozen=True)
class Subject:
    """One load on the running brokers of one product."""

    run: Callable[[], Figures]
    pids: Callable[[], list[int]]


def say(line: str) -> None:
    print(line, file=sys.stderr, flush=True)


def compiler_seconds(pids: Iterable[int]) -> dict[str, float]:
    """The CPU time of each thread of the JVMs' compilers. Ottla has none."""
    spent = {}
    for thread in (thread for pid in pids for thread in Path(f"/proc/{pid}/task").iterdir()):
        try:
            name, rest = (thread / "stat").read_text().rsplit(")", 1)
        except OSError:
            continue  # The thread has ended.
        if "CompilerThre" in name:
            fields = rest.split()
            spent[thread.name] = (int(fields[11]) + int(fields[12])) / TICKS
    return spent


def rate_of(figures: Figures) -> float:
    """The last figure that is a rate, or 0 for a load that measures only latencies."""
    return next((value for name, value in reversed(figures.items()) if name.endswith(("/s", ": per s"))), 0)


def is_steady(rates: list[float], compiling: float) -> bool:
    return len(rates) > 1 and rates[-1] <= max(rates[:-1]) * (1 + RATE_GAIN_MAX) and compiling <= COMPILING_MAX


def warm_up(product: str, subject: Subject) -> None:
    """Repeats the load until it is steady. A product without a JVM gets one pass, which makes its topics."""
    rates: list[float] = []
    for _ in range(WARM_UP_PASSES_MAX):
        pids = subject.pids()
        compilers, spent = compiler_seconds(pids), sum(map(cpu_seconds, pids))
        rates.append(rate_of(subject.run()))
        compiled = sum(seconds - compilers.get(thread, 0) for thread, seconds in compiler_seconds(pids).items())
        # A broker that does next to nothing has nothing left to compile, whatever the share is.
        compiling = compiled / max(sum(map(cpu_seconds, pids)) - spent, 2)
        say(f"  {product}, warm-up {len(rates)}: {number(rates[-1])} a second, {compiling:.0%} of the CPU time in compilers")
        if not compilers or is_steady(rates, compiling):
            return
    raise RuntimeError(f"{product} is not steady after {WARM_UP_PASSES_MAX} passes; give each pass more --seconds")


def measure(name: str, subjects: Mapping[str, Subject], rounds: Rounds, *, is_cold: bool = False) -> None:
    """Adds the figures of one load to each of `rounds`. A cold load, such as a start, has no warm-up."""
    say(name)
    for product, subject in subjects.items() if not is_cold else ():
        warm_up(product, subject)
    for turn in zip(*(rounds[product] for product in subjects), strict=True):
        for (product, subject), figures in zip(subjects.items(), turn, strict=True):
            os.sync()  # No product pays for writing back what the other has left in the page cache.
            found = subject.run()
            say(f"  {product}: {', '.join(map(number, found.values()))}")
            figures.update(found)


def empty(products: Iterable[str], count: int) -> Rounds:
    if count < ROUNDS_MIN:
        say(f"With fewer than {ROUNDS_MIN} rounds the figures are not fit to be published.")
    return {product: [{} for _ in range(count)] for product in products}


def medians(rounds: list[Figures]) -> Figures:
    names = {name: None for figures in rounds for name in figures}
    return {name: statistics.median(figures[name] for figures in rounds if name in figures) for name in names}


def with_spread(rounds: list[Figures], name: str) -> str:
    values = sorted(figures[name] for figures in rounds if name in figures)
    return f"{number(statistics.median(values))} ({number(values[0])} to {number(values[-1])})" if values else ""


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
