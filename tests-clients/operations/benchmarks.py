"""The parts of `bench/applications.py` that decide what the manual says: its search, its verdicts, and how it reads `ottla bench run`."""

import sys

from nodes import ROOT, expect, expect_equal, run

sys.path += [str(ROOT / "bench"), str(ROOT / "tests-clients")]

import applications_page
from applications_kafka import OFFERED, next_rate
from applications_results import Result, Results
from applications_run import MEASURED, REFERENCE
from named_loads import (
    CPU,
    GENERATOR_CORES,
    KEPT_RATE,
    MEDIAN,
    P99,
    RATE,
    Timing,
    run_load,
)
from racked_cluster import secured_cluster


def searched(saturated, limit):
    """The passes of a search in a cluster whose p99 exceeds 50 ms above the limit."""
    passes = [{RATE: saturated, CPU: 1, GENERATOR_CORES: 0.5}]
    for _ in range(6):
        rate = next_rate(passes, 20_000)
        passes.append({OFFERED: rate, KEPT_RATE: 1, P99: 50 if rate <= limit else 51})
    return passes


def result(row, sides, threads=1):
    return Result(row, threads, "new", "old", "a machine", 1, sides)


def the_search_ends_close_below_the_highest_rate(_cluster):
    for limit in (3_000, 20_000, 60_000, 99_000):
        found = applications_page.highest_rate(searched(100_000, limit))
        expect(0.75 * limit <= found <= limit, f"the search finds {found} for a limit of {limit}")
    expect(applications_page.highest_rate(searched(100_000, 200_000)) > 100_000, "a slow saturated pass bounds the search")
    expect_equal(applications_page.highest_rate(searched(100_000, 0)), 0, "the result if no rate is kept")
    expect_equal(applications_page.rate_cell(searched(100_000, 0)), "none (51 ms at 400)", "the cell if no rate is kept")


def the_loads_that_kafka_wins_are_listed(_cluster):
    compared = {"bulk": result("kafka-bulk", {"kafka": searched(90_000, 80_000), "ottla": searched(100_000, 40_000)}),
                "zstd": result("kafka-zstd", {"kafka": searched(100_000, 0), "ottla": searched(90_000, 40_000)}),
                "keyed": result("kafka-keyed", {"kafka": searched(50_000, 10_000), "ottla": searched(90_000, 60_000)})}
    listed = [line.partition(":")[0] for line in applications_page.kafka_wins(compared).splitlines()]
    expect_equal(listed, ["- `bulk` at a p99 of 50 ms", "- `zstd`, saturated"], "the list")
    expect_equal([line.split(" | ")[4] for line in applications_page.rates(compared).splitlines() if line.startswith("| `")],
                 ["**missed**", "not known", "met"], "the verdicts")

    compared["keyed"].sides["kafka"][0][applications_page.COMPILING] = 0.5
    expect_equal(applications_page.rates(compared).count("since Kafka was not warm"), 1, "the verdicts against a cold Kafka")


def rows_that_were_measured_apart_get_their_verdicts(cluster):
    def side(cpu, medians, p99s):
        return [{CPU: cpu, MEDIAN: median, P99: p99} for median, p99 in zip(medians, p99s, strict=True)]

    reference, file = side(100, (4, 5, 6), (10, 11, 12)), cluster.home / "results.json"
    for threads, cpu in ((1, 90), (4, 51), (1, 50)):
        Results(file).add(result("services", {REFERENCE: reference, MEASURED: side(cpu, (5, 6, 7), (13, 14, 15))}, threads))

    lines = applications_page.targets(Results(file)).partition("**`services`**")[2].splitlines()
    verdicts = [line.removesuffix(" |").rpartition(" | ")[2] for line in lines[1:9]]
    expect_equal(verdicts[:6], ["≤ 0.5: met", "≤ 0.5: **missed**", *["≤ 1: within the spread"] * 2, *["≤ 1: **missed**"] * 2], "the verdicts")
    expect_equal(verdicts[7], "**not measured**", "the verdict of `stream`")


def a_load_is_measured_on_a_secured_cluster(cluster):
    faults = []
    with secured_cluster(cluster.binary, cluster.home / "secured", {"ottla.journal.file.bytes": str(1 << 20)}, faults.append) as safe:
        options = ("--rate", 50, "--producers", 2, "--partitions", 3, "--command-config", safe.client_config)
        figures = run_load(cluster.binary, safe.cluster, Timing(0.5, 10), "services", *options, bootstrap=safe.bootstrap)
    expect_equal(faults, [], "the faults in the brokers' logs")
    expect_equal(set(figures), {RATE, CPU, MEDIAN, P99, KEPT_RATE, GENERATOR_CORES}, "the figures")
    expect(figures[CPU] > 0 and 0 < figures[MEDIAN] <= figures[P99], f"the figures are implausible: {figures}")


if __name__ == "__main__":
    run(the_search_ends_close_below_the_highest_rate, the_loads_that_kafka_wins_are_listed, rows_that_were_measured_apart_get_their_verdicts,
        a_load_is_measured_on_a_secured_cluster, all_need=("plain",))
