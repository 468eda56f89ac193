#!/usr/bin/env python3
"""Real Kafka clients against a broker: `run.py --broker kafka|ottla`. See README.md beside this file.

Uses only Python's standard library. The exit code is 0 if no suite failed, and with --complete if none was left out either.
"""

import argparse
import json
import os
import shutil
import sys
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import closing
from pathlib import Path

# The cache's packages are installed without bytecode, so each of the many programs would otherwise compile its imports again.
sys.dont_write_bytecode = False
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)

from harness import canaries, tiers
from harness.broker import KEYS, SMALL_JOURNAL, STOP_SECONDS_MAX, Kafka, Ottla, new_cluster_id
from harness.cache import HERE, Cache, NotHere
from harness.cluster import Cluster, MixedCluster
from harness.control import Control
from harness.results import FAILED, NOT_APPLICABLE, NOT_RUN, PASSED, Check, NotApplicable, Result
from harness.suite import Run
from harness.suites import SUITES, port_for
from harness.teardown import Teardown

ROOT = HERE.parent
CORES = len(os.sched_getaffinity(0))
# How many suites run at a time: those that keep a client and a broker busy, and beside them those that mostly wait.
BUSY_MAX, WAITING_MAX = max(1, CORES // 2), CORES + 1
NAMES = [suite.name for suite in SUITES]
NO_LEAK = "nobody is told a secret"


def arguments():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--broker", choices=["kafka", "ottla"], default="ottla")
    parser.add_argument("--ottla-binary", type=Path, default=ROOT / "target/release/ottla")
    parser.add_argument("--tier", choices=tiers.TIERS, help="run the suites of this tier; by default those of `test` and `ci`")
    parser.add_argument("--only", metavar="NAME,..", help="run these suites instead; `operations` stands for all of that kind")
    parser.add_argument("--list", action="store_true", help="name each suite with its tier, and fail if one is in none")
    parser.add_argument("--complete", action="store_true", help="a check that is not run counts as a failure")
    parser.add_argument("--full", action="store_true", help="all three million flights, not a slice")
    parser.add_argument("--prepare", action="store_true", help="only fill the cache")
    parser.add_argument("--summary", type=Path, metavar="FILE.json")
    given = parser.parse_args()
    if given.only:
        operations = [name for name in NAMES if name.startswith("operations-")]
        given.only = [name for word in given.only.split(",") for name in (operations if word == "operations" else [word])]
    else:
        given.only = [suite.name for suite in SUITES if tiers.tier_of(suite) in ([given.tier] if given.tier else ["test", "ci"])]
    if unknown := set(given.only) - set(NAMES):
        parser.error(f"no such suite: {', '.join(sorted(unknown))}")
    return given


def make_broker(given, cache, home, suite):
    cluster_id = new_cluster_id()

    def kafka(home, properties, port):
        return Kafka(cache.with_jars("broker"), HERE / "java/log4j2.properties", home, properties, port, cluster_id=cluster_id)

    def ottla(home, properties, port):
        of_cluster = {"ottla.cluster.id": cluster_id} if suite.products else {}
        journal = {} if tiers.tier_of(suite) == "long" else SMALL_JOURNAL
        return Ottla(given.ottla_binary, home, journal | properties | of_cluster | canaries.talkative(home), port)
    makers = {"kafka": kafka, "ottla": ottla}
    make = makers[given.broker]
    if suite.products:
        return MixedCluster([kafka if make is kafka else makers[product] for product in suite.products], home / "broker", suite.properties)
    if suite.is_for_clusters:
        return Cluster(make, home / "broker", suite.properties)
    return make(home / "broker", suite.properties, port_for(suite))


def checks_with_broker(suite, given, run, teardown):
    """Runs one suite against a fresh broker of its own."""
    broker = run.broker = make_broker(given, run.cache, run.home, suite)
    for node in broker.brokers:
        node.teardown = teardown
    suite.furnish(broker, run.cache)
    broker.start()

    with closing(Control(broker)) as control:
        run.control = control.url
        checks = suite.checks(run)

    checks += [Check(NO_LEAK, FAILED, leak) for leak in canaries.shown(broker)]
    if broker.stop() is None:
        checks.append(Check("broker stops on SIGTERM", FAILED, f"still running after {STOP_SECONDS_MAX} s"))
    return checks


def checks_of(suite, given, cache, home):
    shutil.rmtree(home, ignore_errors=True)
    home.mkdir(parents=True)
    excused = NotApplicable(HERE / "not_applicable.toml", given.broker, suite.name)
    run = Run(given.broker, cache, home, excused, given.full, given.ottla_binary.resolve())

    teardown = Teardown()
    teardown.expect_errors(*suite.expected_errors)
    teardown.slots.reserve(suite.slots(given.broker))
    try:
        checks = checks_with_broker(suite, given, run, teardown) if suite.needs_broker else suite.checks(run)
        checks = [excused.judge(check) for check in checks]
        checks += [Check(NO_LEAK, FAILED, leak) for leak in canaries.told(run.broker, home)]
    except (OSError, RuntimeError) as error:  # The teardown may know why a broker has not started or responded.
        checks = [Check("starts", FAILED, str(error))]
    finally:
        faults = teardown.finish()
    checks += [Check("teardown", FAILED, fault) for fault in faults]

    if not any(check.outcome == FAILED for check in checks):
        for data in [home / "broker/data", *home.glob("broker/*/data")]:
            shutil.rmtree(data, ignore_errors=True)
    return checks


def run_suite(suite, given, cache, work):
    started = time.monotonic()
    result = Result(suite.name)
    try:
        suite.prepare(cache)
        if given.prepare:
            return result
        # Two runs of one suite would share its folder, so they take turns.
        with cache.locked(f"suite-{given.broker}-{suite.name}"):
            print(f"{suite.name} ...\n", end="", flush=True)
            result.checks = checks_of(suite, given, cache, work / suite.name)
        if not result.checks:
            result.checks.append(Check("has checks", FAILED, f"the suite has reported no check, see {work / suite.name}"))
    except NotHere as missing:
        result.not_run = str(missing)
    except Exception as error:  # The run goes on: an exception here would hide the suites after this one.
        result.checks.append(Check("starts", FAILED, str(error)))
    result.seconds = time.monotonic() - started
    return result


def list_suites():
    for suite in SUITES:
        print(f"{tiers.tier_of(suite):<5} {suite.name}: {suite.client} ({suite.version}; {suite.language}): {suite.exercises}")
    return "\n".join(tiers.problems(SUITES)) or 0


def main():
    given = arguments()
    if given.list:
        return list_suites()
    cache = Cache(ROOT / "target/cache")
    work = ROOT / "target/tests-clients" / given.broker
    chosen = [suite for suite in SUITES if suite.name in given.only]
    with ThreadPoolExecutor(BUSY_MAX) as busy, ThreadPoolExecutor(WAITING_MAX) as waiting:
        running = [(waiting if suite.waits_mostly else busy).submit(run_suite, suite, given, cache, work)
                   for suite in chosen]
        for ended in as_completed(running):
            result = ended.result()
            for check in result.checks:
                if check.outcome == FAILED:
                    print(f"  failed: {result.suite}/{check.name}: {check.reason}", flush=True)
            print(result.line(), flush=True)
    results = [ended.result() for ended in running]
    shutil.rmtree(KEYS, ignore_errors=True)

    total = {outcome: sum(result.count(outcome) for result in results)
             for outcome in (PASSED, FAILED, NOT_APPLICABLE, NOT_RUN)}
    if given.summary:
        given.summary.write_text(json.dumps({
            "broker": given.broker, "total": total,
            "suites": [{"name": result.suite, "not run": result.not_run, "seconds": round(result.seconds, 1),
                        "checks": [vars(check) for check in result.checks]} for result in results]}, indent=1))
    print(f"{total[PASSED]} passed, {total[FAILED]} failed, {total[NOT_RUN]} skipped, "
          f"{total[NOT_APPLICABLE]} not applicable")
    return 1 if total[FAILED] or (given.complete and total[NOT_RUN]) else 0


if __name__ == "__main__":
    sys.exit(main())
