"""Checks that a suite does not pass if a thread has failed, or if its checks have not all run. Each check gets a new directory."""

import os
import sys
from argparse import Namespace
from pathlib import Path
from unittest.mock import patch

from harness.cache import HERE, Cache
from harness.registry import KarapaceTakeover
from harness.results import FAILED, NOT_RUN, Check, of_pytest
from harness.suite import OurProgram
from run import run_suite


def failed(checks: list[Check]) -> list[Check]:
    return [check for check in checks if check.outcome == FAILED]


def failures_of_program(home: Path, *arguments: object) -> list[Check]:
    class Planted(OurProgram):
        name = "planted"
        needs_broker = False

        def command(self, run):
            return [sys.executable, *arguments]

    home.mkdir(exist_ok=True)
    given = Namespace(broker="ottla", ottla_binary=Path("unused"), full=False, prepare=False)
    return failed(run_suite(Planted(), given, Cache(home), home).checks)


def only_the_exceptions_of_judged_threads_fail(home: Path) -> None:
    for harness in ("checks", "nodes"):
        found = failures_of_program(home, HERE / "teardown/failing_threads.py", harness, "--home", home)
        assert [check.reason.split()[0] for check in found] == ["load", "asserting-daemon"], (harness, found)


def a_suite_without_checks_fails(home: Path) -> None:
    found = failures_of_program(home, "-c", "import checks; checks.run([])")
    assert [check.name for check in found] == ["has checks"], found


def a_missing_karapace_is_not_run(_home: Path) -> None:
    with patch.dict(os.environ):
        os.environ.pop("KARAPACE_PYTHON", None)
        found = KarapaceTakeover("karapace_takeover", "").checks(Namespace(product="ottla"))
    assert [check.outcome for check in found] == [NOT_RUN], found


def an_exit_code_of_pytest_that_its_report_does_not_explain_fails(home: Path) -> None:
    home.mkdir()
    report = home / "report.xml"

    for content, explained in (("", 0), ('<failure message="wrong"/>', 1)):
        report.write_text(f'<testsuite><testcase classname="some" name="test">{content}</testcase></testsuite>')
        for code in (0, 1, 2, 3, "killed after 1 s"):
            names = [check.name for check in failed(of_pytest(report, code))]
            assert ("runs to its end" in names) == (code != explained), (code, names)


CHECKS = [
    only_the_exceptions_of_judged_threads_fail,
    a_suite_without_checks_fails,
    a_missing_karapace_is_not_run,
    an_exit_code_of_pytest_that_its_report_does_not_explain_fails,
]
