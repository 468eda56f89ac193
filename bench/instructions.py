#!/usr/bin/env python3
"""Counts the instructions and allocations of a request on the hot paths of the release binary, by callgrind.

    bench/instructions.py [--binary FILE] [--only NAME,..] [--top N] [--write]

Wall times are noisy, these counts are not. The broker runs under `valgrind --tool=callgrind`, and its clocks stand still, so that
no timer is counted. Some requests warm it up, and the following ones are counted. `ours` counts functions of this repository's crates, with
everything inlined into them. `all` counts everything but the kernel: the standard library, tokio, memcpy, malloc too.

bench/instructions.toml has the agreed figures. A figure well above them is a failure, and so is one more allocation. `--write`
accepts the new figures. `--top` names the functions behind them.
"""

import argparse
import collections
import os
import re
import shutil
import sys
import tempfile
import time
import tomllib
from functools import partial
from pathlib import Path

from instruction_counter import CountedNode
from programs import RELEASE, ROOT
from raw_requests import create_single_replica_topic
from single_requests import fetch, produce

AGREED = Path(__file__).with_suffix(".toml")
# The greatest figure that passes, given the agreed one. `all` varies with the moment, such as a wake-up whose thread is awake, and
# with the memcpy that the processor gets. Growing queues add fractions of an allocation.
TOLERANCE = {
    "ours": lambda agreed: agreed * 1.03,
    "all": lambda agreed: agreed * 1.06,
    "allocations": lambda agreed: agreed + 0.5,
}
ATTEMPTS = 3  # Noise only adds, so the least figure is judged. `--write` takes the greatest.
SETTLE_SECONDS = 1.5  # After a second the tails of logs are in their segments, from which all reads come then.

# Writes are measured in memory, where nothing waits for a disk and the code is the same. Reads ask what is in the page cache,
# which only a real file system can answer.
MEMORY, DISK = Path("/dev/shm"), ROOT / "target"
SMALL = partial(produce, topic="small", records=1, record_bytes=100)
LARGE = partial(produce, topic="large", records=64, record_bytes=1000)
# By name: the place of the data, a load that comes first, the load, and the requests that warm up and that are counted.
LOADS = {
    "produce of one 100-byte record": (MEMORY, None, SMALL, 200, 1000),
    "produce of 64 records of 1000 bytes": (MEMORY, None, LARGE, 100, 400),
    "fetch of one small batch": (DISK, partial(SMALL, requests=200), partial(fetch, topic="small", bytes_max=1), 400, 1200),
    "fetch of 1 MiB": (DISK, partial(LARGE, requests=80), partial(fetch, topic="large", bytes_max=1 << 20), 100, 500),
}


class Profile:
    """The content of a callgrind.out: instructions by function, and allocations by the function that makes them."""

    NAME = re.compile(r"(c?fn)=\((\d+)\)(?: (.*))?")
    ALLOCATES = re.compile(r"mi_(heap_)?(malloc|zalloc|calloc|realloc|rezalloc)(_small|_aligned)?(_at)?$")

    def __init__(self, text):
        self.functions, self.allocations = collections.Counter(), collections.Counter()
        names = {}
        function = callee = ""
        is_call = False
        for line in text.split("\n"):
            if found := self.NAME.match(line):
                key, number, name = found.groups()
                name = names.setdefault(number, name)
                if key == "fn":
                    function = name
                else:
                    callee = name
            elif line.startswith("calls="):
                is_call = True
                if self.ALLOCATES.match(callee) and not function.startswith(("mi_", "_mi_")):
                    self.allocations[function] += int(line[6:].split()[0])
            elif line[:1].isdigit() or line.startswith(("+", "-", "*")):
                if not is_call:  # The line after `calls=` has the cost of the callee, which is counted at the callee.
                    self.functions[function] += int(line.split()[1])
                is_call = False

    def per_request(self, requests):
        return tuple({name: count / requests for name, count in counts.items()} for counts in (self.functions, self.allocations))


def by_crate(functions):
    crates = collections.Counter()
    for function, spent in functions.items():
        crate = found[1] if (found := re.search(r"(\w+)::", function)) else "C"
        crates["std" if crate in ("alloc", "core", "std") else crate] += spent
    return crates


def profile(binary, place, before, load, warm_up, requests):
    """Starts a broker, warms it up with the load, and returns the profile of this number of further requests."""
    home = Path(tempfile.mkdtemp(prefix="instructions-", dir=place if place.is_dir() else DISK))
    try:
        broker = CountedNode(binary, home / "broker", {})
        with broker.teardown:
            broker.teardown.slots.reserve(1)
            broker.start()
            create_single_replica_topic(broker, load.keywords["topic"])
            if before:
                before(broker)
                time.sleep(SETTLE_SECONDS)

            broker.stop_clocks()
            load(broker, warm_up)
            broker.begin_count()
            load(broker, requests)
            return Profile(broker.end_count())
    finally:
        shutil.rmtree(home, ignore_errors=True)


def measure(binary, place, before, load, warm_up, requests):
    functions, allocations = profile(binary, place, before, load, warm_up, requests).per_request(requests)
    crates = by_crate(functions)
    ours = {path.name.replace("-", "_") for path in (ROOT / "crates").iterdir()}
    figures = {
        "ours": round(sum(spent for crate, spent in crates.items() if crate in ours)),
        "all": round(sum(crates.values())),
        "allocations": round(sum(allocations.values()), 1),
    }
    return figures, {"instructions by crate": crates, "instructions by function": functions,
                     "allocations by function": allocations}


def is_within(figures, agreed):
    return all(figures[figure] <= limit(agreed[figure]) for figure, limit in TOLERANCE.items())


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--binary", type=Path, default=RELEASE / "ottla")
    parser.add_argument("--only", type=lambda text: text.split(","), default=[])
    parser.add_argument("--top", type=int, default=0)
    parser.add_argument("--write", action="store_true")
    arguments = parser.parse_args()
    for tool in ("valgrind", "cc"):
        if shutil.which(tool) is None:
            print(f"not run: instruction counts, because {tool} is missing")
            return 1 if os.environ.get("OTTLA_TEST_COMPLETE") else 0

    agreed = tomllib.loads(AGREED.read_text()) if AGREED.exists() else {}
    failed = 0
    print(f"{'per request':<38} {'ours':>16} {'all':>18} {'allocations':>14}   (agreed -> found)")
    chosen = {name: load for name, load in LOADS.items() if any(part in name for part in arguments.only or [""])}
    if not chosen:
        parser.error(f"no such hot path; there are: {', '.join(LOADS)}")
    DISK.mkdir(exist_ok=True)
    # The number of the broker's threads depends on its cores.
    os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[:2])
    for name, load in chosen.items():
        old = agreed.get(name)
        figures, details = measure(arguments.binary, *load)
        judged = max if arguments.write else min
        for _ in range(ATTEMPTS - 1):
            if not arguments.write and (old is None or is_within(figures, old)):
                break
            again, _ = measure(arguments.binary, *load)
            figures = {figure: judged(figures[figure], again[figure]) for figure in figures}
        found = (f"{old[figure] if old else '-'} -> {figures[figure]}" for figure in TOLERANCE)
        verdict = "" if old and is_within(figures, old) or arguments.write else "   TOO MUCH" if old else "   NOT AGREED ON"
        failed += bool(verdict)
        print("{:<38} {:>16} {:>18} {:>14}".format(name, *found) + verdict, flush=True)
        agreed[name] = figures
        for title, counts in details.items() if arguments.top else ():
            print(f"  {title}")
            for what, spent in sorted(counts.items(), key=lambda item: -item[1])[:arguments.top]:
                print(f"    {spent:>10.1f}  {what}")
    if arguments.write:
        AGREED.write_text("# Instructions and allocations a request: bench/instructions.py --write\n" + "".join(
            f"\n[\"{name}\"]\n" + "".join(f"{figure} = {value}\n" for figure, value in figures.items())
            for name, figures in agreed.items()))
    print(f"{failed} of {len(chosen)} hot paths cost more than agreed" if failed else "hot paths cost what was agreed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
