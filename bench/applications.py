#!/usr/bin/env python3
"""Measures three brokers under the loads of `ottla bench run`: against an earlier build, and against Apache Kafka.

It needs a machine that does nothing else, a C compiler, openssl, Java and Maven. The rows `delayed` and `java` need root. Each row
is saved once it has ended, so rows can be measured apart, and `--rows '' --write` writes the pages alone.
"""

import argparse
import fcntl
import math
import os
import shutil
import signal
import sys
import time
import traceback
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path

from programs import RELEASE, ROOT, build

sys.path.insert(0, str(ROOT / "tests-clients"))

import applications_kafka
import applications_page
import limits_loads
from applications_kafka import Effort
from applications_results import Result, Results, this_machine
from applications_rows import ROWS
from applications_run import HOME, MEASURED, REFERENCE, Run
from harness.cache import Cache
from limits_loads import execute
from named_loads import Timing
from rounds import ROUNDS_MIN, Rounds, say

BASELINE = "bed4e8c6"
KAFKA_ROWS = {f"kafka-{load}": load for load in applications_kafka.SEARCHED_LOADS}
GROUPS = {"targets": list(ROWS), "kafka": list(KAFKA_ROWS)}
KAFKA_START_SECONDS = 40


def program(text: str) -> Path:
    if not (Path(text).is_file() and os.access(text, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{text} is not a program")
    return Path(text).resolve()


def row_names(text: str) -> list[str]:
    named = [row for word in text.split(",") if word for row in GROUPS.get(word, [word])]
    known = [*ROWS, *KAFKA_ROWS]
    if unknown := [row for row in named if row not in known]:
        raise argparse.ArgumentTypeError(f"there is no row {unknown[0]!r}; choose from {', '.join([*GROUPS, *known])}")
    return [row for row in known if row in named]


def thread_counts(text: str) -> list[int]:
    return [int(word) for word in text.split(",")]


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=program, help="the measured build; by default a release build is made")
    parser.add_argument("--baseline-binary", type=program, help=f"by default the release build of {BASELINE}, which is made once")
    parser.add_argument("--generator-binary", type=program, help="the build that runs `ottla bench`; by default the measured one")
    parser.add_argument("--build-name", help="what the pages call the measured build; by default the checkout's commit")
    parser.add_argument("--baseline-name", default=BASELINE, help="what the pages call the baseline")
    parser.add_argument("--rows", type=row_names, default="targets,kafka", help=f"some of {', '.join([*GROUPS, *ROWS, *KAFKA_ROWS])}")
    parser.add_argument("--threads", type=thread_counts, default="1,4", help="the numbers of task threads; Kafka is compared with the first")
    parser.add_argument("--rounds", type=int, default=ROUNDS_MIN, help="how often each side of a target is measured")
    parser.add_argument("--seconds", type=float, default=6, help="how long a pass is measured")
    parser.add_argument("--warm-up-seconds", type=float, default=2, help="how long the load of a pass runs before that")
    parser.add_argument("--steps", type=int, default=6, help="how many rates the comparison with Kafka tries for each load")
    parser.add_argument("--kafka-warm-up-seconds", type=float, default=300, help="the longest warm-up of Kafka for each load")
    parser.add_argument("--profile", action="store_true", help="record one more pass of each target with perf, except memory and failover")
    parser.add_argument("--results", type=Path, default=HOME / "results.json", help="the file to which the raw figures are added")
    parser.add_argument("--dry-run", action="store_true", help="only print how long each row is expected to take")
    parser.add_argument("--write", action="store_true", help="put all results of that file into bench/README.md and docs/performance.md")
    given = parser.parse_args()

    amounts = (given.rounds, given.seconds, given.warm_up_seconds, given.kafka_warm_up_seconds, given.steps, *given.threads)
    if not all(0 < value < math.inf for value in amounts):
        parser.error("--rounds, --seconds, --warm-up-seconds, --kafka-warm-up-seconds, --steps and --threads must be above 0")
    for_root = [row for row in given.rows if row in ROWS and ROWS[row].needs_root]
    if for_root and os.geteuid() != 0 and not given.dry_run:
        parser.error(f"only root can mount the file systems of {' and '.join(for_root)}; choose other rows with --rows")
    if given.profile and shutil.which("perf") is None:
        parser.error("--profile needs perf (Debian: linux-perf)")
    return given


def built_baseline(cache: Cache) -> Path:
    """The commit is built with its own release profile."""
    binary, source = cache.root / f"ottla-{BASELINE}-release", cache.root / f"ottla-{BASELINE}-release-source"

    def make() -> None:
        shutil.rmtree(source, ignore_errors=True)
        source.mkdir()
        execute("git", "-C", ROOT, "archive", "-o", source / "source.tar", BASELINE)
        execute("tar", "-C", source, "-xf", source / "source.tar")
        execute("env", "-C", source, "cargo", "build", "--release", "--locked", "--package=ottla", "--target-dir=target")
        shutil.copy(source / "target/release/ottla", binary)
        shutil.rmtree(source)

    cache.once(binary.name, [BASELINE], make)
    return binary


def print_expected_times(given: argparse.Namespace, timing: Timing, effort: Effort) -> None:
    expected = {row: len(given.threads) * ROWS[row].expected_seconds(given.rounds, timing) if row in ROWS else effort.expected_seconds(timing)
                for row in given.rows}
    if KAFKA_ROWS.keys() & expected:
        expected["the start of Kafka"] = KAFKA_START_SECONDS
    for row, seconds in expected.items():
        say(f"{row:<20}{seconds:5.0f} s")
    say(f"The run is expected to take {sum(expected.values()) / 60:.1f} minutes, without builds.")


def measure(given: argparse.Namespace, cache: Cache, timing: Timing, effort: Effort, results: Results) -> list[str]:
    """Returns the rows that have failed. The others are measured all the same."""
    targets, comparisons = ([row for row in given.rows if row in group] for group in (ROWS, KAFKA_ROWS))
    if given.binary is None:
        build()
    binary = given.binary or RELEASE / "ottla"
    binaries = {REFERENCE: given.baseline_binary or built_baseline(cache), MEASURED: binary} if targets else {MEASURED: binary}
    build_name = given.build_name or execute("git", "-C", ROOT, "describe", "--always", "--abbrev=8", "--dirty")
    failed = []

    def new_run(threads: int, cleanup: ExitStack) -> Run:
        return Run(binaries, given.generator_binary or binary, cache, threads, given.rounds, timing, given.profile, cleanup)

    def record(row: str, run: Run, measure_row: Callable[[Run], Rounds]) -> None:
        began, threads = time.monotonic(), run.threads
        try:
            results.add(Result(row, threads, build_name, given.baseline_name, this_machine(), run.timing.seconds, measure_row(run)))
        except Exception:  # noqa: BLE001 - The exit code reports it.
            traceback.print_exc()
            failed.append(f"--rows {row} --threads {threads}")
        say(f"The row {row} with ottla.task.threads={threads} took {time.monotonic() - began:.0f} s.")

    for threads in given.threads:
        with ExitStack() as cleanup:
            run = new_run(threads, cleanup)
            for row in targets:
                record(row, replace(run, timing=timing.at_least(ROWS[row].timing_min)), ROWS[row].measure)

    if comparisons:
        with ExitStack() as cleanup:
            run = new_run(given.threads[0], cleanup)
            kafka = cleanup.enter_context(applications_kafka.kafka_cluster(run))
            for row in comparisons:
                record(row, run, partial(applications_kafka.compare, kafka, KAFKA_ROWS[row], effort))
    return failed


def main() -> None:
    given, cache = arguments(), Cache(ROOT / "target/cache")
    timing, effort = Timing(given.warm_up_seconds, given.seconds), Effort(given.steps, given.kafka_warm_up_seconds)
    if given.dry_run:
        print_expected_times(given, timing, effort)
        return

    cache.go_on_in_python()
    for number in (signal.SIGHUP, signal.SIGTERM):  # No broker, mount or device is left behind.
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    for directory in (HOME, limits_loads.HOME, given.results.parent):
        directory.mkdir(parents=True, exist_ok=True)

    lock = os.open(HOME, os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        sys.exit(f"Another run has its clusters in {HOME}. Wait for its end.")

    results, failed = Results(given.results), []
    if given.rows:
        print_expected_times(given, timing, effort)
        failed = measure(given, cache, timing, effort, results)

    print(applications_page.text(results))
    if given.write:
        applications_page.write(results)
    if failed:
        sys.exit(f"These rows have failed, and keep any earlier results: {'; '.join(failed)}")


if __name__ == "__main__":
    main()
