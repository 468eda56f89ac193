"""Records a profile of running brokers with perf, and summarises it as text."""

import signal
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
    with subprocess.Popen(command) as perf:
        try:
            yield
        finally:
            perf.send_signal(signal.SIGINT)


def summarize(data: Path) -> None:
    report = ["perf", "report", f"--input={data}", "--stdio", "--quiet", "--call-graph=none", "--no-inline", "--percent-limit=0.3"]
    views = [subprocess.check_output([*report, *view], text=True) for view in VIEWS]
    summary = data.with_suffix(".txt")
    summary.write_text("".join(f"{line.rstrip()}\n" for line in "\n".join(views).splitlines()))
    rounds.say(f"The profile is in {data}, and its summary in {summary}.")
