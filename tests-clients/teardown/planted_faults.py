"""Plants each fault that the teardown must find in a real node, under `run.py` and under `operations/nodes.py`.

The arguments are Ottla's binary and a directory for the nodes.
"""

import os
import signal
import sys
from argparse import Namespace
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

sys.path += [str(Path(__file__).resolve().parents[1] / folder) for folder in (".", "operations")]

import checks
import nodes
import slot_checks
import stall_checks
import verdict_checks
from harness.cache import Cache
from harness.canaries import PASSWORD
from harness.results import FAILED
from harness.suite import Suite
from run import checks_of

BINARY, HOME = map(Path, sys.argv[1:3])
PANICS_FIRST = HOME / "panics-first"
PANIC = "\nthread 'main' (1) panicked at crates/ottla/src/main.rs:1:1:\na planted panic"
CONFIGURED = "a-configured-password"
# A node that has run before starts without this class, and logs an error.
FOREIGN_CLASS = {"security.providers": "com.example.Own"}


@dataclass
class Case:
    name: str
    # The failure must have this text. Without one, the test must pass.
    failure: str | None
    # The node has these keys at its second start. It warns of an unknown key by name, which puts any text into its log.
    keys: dict[str, str] = field(default_factory=dict)
    expected_errors: tuple[str, ...] = ()
    program: Path = BINARY
    # The node gets this signal behind the back of its harness.
    ended_by: int | None = None

    def end(self, process) -> None:
        if self.ended_by:
            os.kill(process.pid, self.ended_by)
            process.wait()


CASES = [
    Case("a declared ERROR and a password that is not logged pass", None, FOREIGN_CLASS | {"ssl.key.password": CONFIGURED}, ("com.example.Own",)),
    Case("a panic fails", "has a panic in its log", program=PANICS_FIRST),
    Case("an unexpected SIGKILL fails", "has exited unexpectedly with -9", ended_by=signal.SIGKILL),
    Case("an unexpected clean exit fails", "has exited unexpectedly with 0", ended_by=signal.SIGTERM),
    Case("an undeclared ERROR fails", "has logged an undeclared ERROR", FOREIGN_CLASS, ("com.example.Other",)),
    Case("a canary in the log fails", "has a secret in its log", {PASSWORD: "1"}),
    Case("a configured password in the log fails", "has a secret in its log", {"ssl.key.password": CONFIGURED, CONFIGURED: "1"}),
]


def in_a_suite(case: Case, home: Path) -> str:
    class Planted(Suite):
        expected_errors = case.expected_errors

        def checks(self, run):
            with open(run.broker.config, "a") as config:
                config.writelines(f"{key}={value}\n" for key, value in case.keys.items())
            if case.keys:
                run.broker.stop_and_restart()
            case.end(run.broker.process)
            return []

    given = Namespace(broker="ottla", ottla_binary=case.program, full=False)
    found = checks_of(Planted(), given, Cache(nodes.ROOT / "target/cache"), home)
    return "; ".join(check.reason for check in found if check.outcome == FAILED)


def in_a_scenario(case: Case, home: Path) -> str:
    def scenario(cluster: nodes.Cluster) -> None:
        cluster.voters = [1]
        node = cluster[1]
        node.expect_errors(*case.expected_errors)
        node.start().wait_until_ready()
        if case.keys:
            node.stop()
            node.start(case.keys).wait_until_ready()
        case.end(node.process)

    home.mkdir()
    return nodes.failure_of(scenario, nodes.Cluster(case.program, home))


def judge(case: Case, outcome) -> None:
    failure = outcome.result()
    assert case.failure in failure if case.failure else not failure, failure or "the test has passed"


def main() -> None:
    # No input is known to make the binary panic, so a script logs one. The node then serves, as it does after a contained panic.
    PANICS_FIRST.write_text(f'#!/bin/sh\necho "{PANIC}" >&2\nexec "{BINARY}" "$@"\n')
    PANICS_FIRST.chmod(0o755)

    # The nodes run before the checks begin, whose timeout must not include a wait for slots.
    named = []
    with ThreadPoolExecutor(4) as pool:
        for harness in (in_a_suite, in_a_scenario):
            for case in CASES:
                outcome = pool.submit(harness, case, HOME / f"case-{len(named)}")
                named.append((f"{case.name} {harness.__name__}", partial(judge, case, outcome)))

    named += [(check.__name__, partial(check, HOME / check.__name__)) for check in slot_checks.CHECKS + stall_checks.CHECKS + verdict_checks.CHECKS]
    checks.run([(name.replace("_", " "), check) for name, check in named])


if __name__ == "__main__":
    main()
