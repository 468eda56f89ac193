"""The file in which `applications.py` keeps the raw figures of each row, so that rows can be measured apart."""

import json
import os
import platform
import re
from dataclasses import asdict, dataclass
from pathlib import Path

from rounds import Rounds


@dataclass(frozen=True)
class Result:
    row: str
    threads: int
    # These name the measured build and the baseline.
    build: str
    baseline: str
    machine: str
    seconds: float
    sides: Rounds


class Results:
    def __init__(self, path: Path) -> None:
        self.path = path
        self.all = [Result(**fields) for fields in json.loads(path.read_text())] if path.exists() else []

    def of(self, row: str) -> list[Result]:
        """The results of a row, by their number of task threads."""
        return sorted((result for result in self.all if result.row == row), key=lambda result: result.threads)

    def add(self, new: Result) -> None:
        """Replaces an earlier result of the same row with as many threads, and saves the file."""
        self.all = [*(old for old in self.all if (old.row, old.threads) != (new.row, new.threads)), new]
        draft = self.path.with_suffix(".new")
        draft.write_text(json.dumps([asdict(result) for result in self.all], indent=1, ensure_ascii=False))
        draft.replace(self.path)


def this_machine() -> str:
    model = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / (1 << 30)
    return f"{len(os.sched_getaffinity(0))} cores ({model[1] if model else platform.machine()}) and {gib:.0f} GiB of memory"
