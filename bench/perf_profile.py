"""Records a profile of running brokers with perf, and summarises it as text."""

import re
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

import rounds

VIEWS = (("--no-children", "--sort=comm"), ("--no-children", "--sort=dso"), ("--no-children", "--sort=comm,symbol"),
         ("--children", "--sort=symbol"))


@contextmanager
def recording(pids: Iterable[int], data: Path) -> Iterator[None]:
    """perf slows the brokers down, so the figures of the recorded pass must not count."""
    command = ["perf", "record", "--quiet", "--no-buildid-cache", "-g", "--freq=999", f"--output={data}", f"--pid={','.join(map(str, pids))}"]
    # perf starts `cat` once it records, and ends with it.
    with subprocess.Popen([*command, "--", "cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as perf:
        assert perf.stdin and perf.stdout
        print(file=perf.stdin, flush=True)
        if not perf.stdout.readline():
            raise RuntimeError("perf cannot record; run as root, or lower kernel.perf_event_paranoid")
        yield


def summarize(data: Path) -> None:
    report = ["perf", "report", f"--input={data}", "--stdio", "--quiet", "--call-graph=none", "--no-inline", "--percent-limit=0.3"]
    views = [subprocess.check_output([*report, *view], text=True) for view in VIEWS]
    summary = data.with_suffix(".txt")
    summary.write_text(re.sub(r"[ -]+$", "", "\n".join(views), flags=re.MULTILINE))  # perf pads each line with empty columns.
    rounds.say(f"The profile is in {data}, and its summary in {summary}.")
