"""Turns the output of a suite into checks, and checks into the summary.

Our own programs print one line a check: `ok - NAME`, `not ok - NAME: reason`, `ok - NAME # SKIP reason` for a check that was
not run, `ok - NAME # NA reason` for one that does not apply. The checks of other projects come from their test runner's report.
"""

import re
import tomllib
import xml.etree.ElementTree as xml
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path

PASSED, FAILED, NOT_APPLICABLE, NOT_RUN = "passed", "failed", "not applicable", "not run"


@dataclass
class Check:
    name: str
    outcome: str
    reason: str = ""


@dataclass
class Result:
    """One suite's checks. A suite that could not start has none, and says why in `not_run`."""

    suite: str
    checks: list = field(default_factory=list)
    not_run: str = ""
    seconds: float = 0.0

    def count(self, outcome):
        counted = sum(check.outcome == outcome for check in self.checks)
        return counted + (1 if outcome == NOT_RUN and self.not_run else 0)

    def line(self):
        text = f"{self.suite}: passed {self.count(PASSED)}, failed {self.count(FAILED)}"
        if self.count(NOT_APPLICABLE):
            text += f", not applicable {self.count(NOT_APPLICABLE)}"
        text += f", not run {self.count(NOT_RUN)}"
        reasons = [self.not_run] if self.not_run else sorted({c.reason for c in self.checks if c.outcome == NOT_RUN})
        if reasons:
            text += f" ({'; '.join(reasons)})"
        return f"{text} [{self.seconds:.0f} s]"


class NotApplicable:
    """The excuses of one suite in `not_applicable.toml`."""

    def __init__(self, table: Path, broker, suite):
        entries = tomllib.loads(table.read_text())["entry"]
        self.entries = [entry for entry in entries
                        if entry["suite"] == suite and entry["broker"] in (broker, "any")]

    def reason(self, check, how):
        """Why `check` is excused by an entry whose `how` is this: "fails" or "not run". None without such an entry."""
        for entry in self.entries:
            if entry["how"] == how and any(fnmatchcase(check, pattern) for pattern in entry["checks"]):
                return entry["reason"]
        return None

    def left_out(self):
        """The patterns of checks that are not started at all."""
        return [pattern for entry in self.entries if entry["how"] == "not run" for pattern in entry["checks"]]

    def judge(self, check):
        """An excused check that fails becomes not applicable. If it passes, its entry is wrong, and the check fails."""
        reason = self.reason(check.name, "not run")
        if reason:
            return Check(check.name, NOT_APPLICABLE, reason)
        reason = self.reason(check.name, "fails")
        if reason and check.outcome == FAILED:
            return Check(check.name, NOT_APPLICABLE, reason)
        if reason and check.outcome == PASSED:
            return Check(check.name, FAILED, "passes although not_applicable.toml says it cannot: remove the entry")
        return check


def of_our_programs(text):
    checks = []
    for line in text.splitlines():
        if excused := re.match(r"ok - (.*?) # NA (.*)", line):
            checks.append(Check(excused[1], NOT_APPLICABLE, excused[2]))
        elif skipped := re.match(r"ok - (.*?) # SKIP (.*)", line):
            checks.append(Check(skipped[1], NOT_RUN, skipped[2]))
        elif passed := re.match(r"ok - (.*)", line):
            checks.append(Check(passed[1].strip(), PASSED))
        elif failed := re.match(r"not ok - (.*?)(?:: (.*))?$", line):
            checks.append(Check(failed[1], FAILED, failed[2] or ""))
    return checks


def of_pytest(report: Path, code):
    checks = []
    for case in xml.parse(report).getroot().iter("testcase"):
        name = f"{case.get('classname').split('.')[-1]}::{case.get('name')}"
        bad = case.find("failure") if case.find("failure") is not None else case.find("error")
        skipped = case.find("skipped")
        if bad is not None:
            checks.append(Check(name, FAILED, (bad.get("message") or "").splitlines()[0][:200]))
        elif skipped is not None:
            checks.append(Check(name, NOT_RUN, skipped.get("message") or ""))
        else:
            checks.append(Check(name, PASSED))

    # pytest exits with 1 if tests have failed. It also writes a report after an interruption or an internal error.
    has_failed = any(check.outcome == FAILED for check in checks)
    if code != (1 if has_failed else 0):
        checks.append(Check("runs to its end", FAILED, f"exit {code}, see {report.parent}"))
    return checks


def of_cargo_test(program, text):
    """Reads the lines of Rust's test harness: `test NAME ... ok`, with output of the test in between."""
    return [Check(f"{program}::{name}", PASSED if outcome == "ok" else FAILED)
            for name, outcome in re.findall(r"^test (\S+) \.\.\. (?:.*\n(?!test )(?:.*\n)*?)??(ok|FAILED)$", text, re.M)]
