#!/usr/bin/env python3
"""Measures three brokers against the limits of this machine's disk, processors and network, and prints the table of targets.

It takes up to 30 minutes, and needs a C compiler and a machine that does nothing else. Rows 1, 5 and 6 need root.
Each row keeps its figures in target/bench/limits/figures.json, so `--write` also has those of earlier calls.
"""

import argparse
import json
import os
import signal
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path

from programs import RELEASE, ROOT, build

sys.path.insert(0, str(ROOT / "tests-clients"))

import limits_background
import limits_cpu
import limits_moves
import limits_volume
import limits_zones
import rounds
from harness.cache import Cache
from limits_loads import HOME, Run
from rounds import Figures
from scale_page import README, replace_table

FIGURES = HOME / "figures.json"
ROWS: dict[str, tuple[str, Callable[[Run], list[Figures]]]] = {
    "1": ("A volume of limited bandwidth", limits_volume.measure),
    "2": ("CPU time and throughput, 100 partitions", limits_cpu.measure_brokers),
    "3": ("Moves beside a light producer", limits_moves.measure),
    "4": ("The busiest thread of a broker, 100 partitions", limits_cpu.measure_threads),
    "5": ("Delays as across zones", limits_zones.measure),
    "6": ("Background work on a volume of 125 MiB/s", limits_background.measure),
}
ROWS_FOR_ROOT = {"1", "5", "6"}
TARGETS = limits_volume.TARGETS | limits_cpu.TARGETS | limits_moves.TARGETS | limits_zones.TARGETS | limits_background.TARGETS


def table(measured: Mapping[str, list[Figures]]) -> str:
    lines = ["| | Median (least to greatest) | Target | Verdict |", "|---|---|---|---|"]
    for row, found in sorted(measured.items()):
        lines.append(f"| **{row}. {ROWS[row][0]}** | | | |")
        for name, median in rounds.medians(found).items():
            judged = f"{TARGETS[name]} | {TARGETS[name].verdict(median)}" if name in TARGETS else "|"
            lines.append(f"| {name} | {rounds.with_spread(found, name)} | {judged} |")
    return "\n".join(lines)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--binary", type=Path, help="the broker and the load generator; by default a release build is made")
    parser.add_argument("--rows", type=lambda text: [row for row in text.split(",") if row], default=list(ROWS),
                        help="such as 1,2; with --write it may be empty")
    parser.add_argument("--rounds", type=int, default=rounds.ROUNDS_MIN)
    parser.add_argument("--profile", action="store_true", help="record one more pass of row 2 with perf")
    parser.add_argument("--scale", type=float, default=1, help="a factor for the size of all loads; below 1, no figures are kept")
    parser.add_argument("--write", action="store_true", help="put the latest figures of all rows into bench/README.md")
    given = parser.parse_args()
    if not set(given.rows) <= set(ROWS):
        parser.error(f"--rows takes some of {','.join(ROWS)}")
    if given.rounds < 1 or given.scale <= 0:
        parser.error("--rounds and --scale must be above 0")
    if os.geteuid() != 0 and ROWS_FOR_ROOT & set(given.rows):
        parser.error("rows 1, 5 and 6 mount file systems; run them as root, or choose others with --rows")
    if given.binary and not os.access(given.binary, os.X_OK):
        parser.error(f"--binary: {given.binary} is not a program")
    return given


def main() -> None:
    given, cache = arguments(), Cache(ROOT / "target/cache")
    cache.go_on_in_python()
    for number in (signal.SIGHUP, signal.SIGTERM):  # No broker, mount or device is left behind.
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    if given.rows and given.binary is None:
        build()
    HOME.mkdir(parents=True, exist_ok=True)
    run = Run((given.binary or RELEASE / "ottla").resolve(), cache, given.rounds, given.scale, given.profile)
    kept: dict[str, list[Figures]] = json.loads(FIGURES.read_text()) if FIGURES.exists() else {}
    measured = {}
    try:
        for row in given.rows:
            began = time.monotonic()
            measured[row] = ROWS[row][1](run)
            rounds.say(f"Row {row} took {time.monotonic() - began:.0f} s.")
            if given.scale >= 1:
                kept[row] = measured[row]
                FIGURES.write_text(json.dumps(kept, indent=1))
    finally:
        print(table(measured if given.rows else kept))
    if given.write:
        if unfit := [row for row in ROWS if len(kept.get(row, [])) < rounds.ROUNDS_MIN]:
            rounds.say(f"These rows are missing, or have fewer than {rounds.ROUNDS_MIN} rounds: {', '.join(unfit)}.")
        replace_table(README, "limits", table(kept), program="limits.py")


if __name__ == "__main__":
    main()
