#!/usr/bin/env python3
"""Writes hundreds of millions of records to one broker with retention and compaction on, and checks that nothing grows.

    bench/soak.py [--records 300e6] [--rounds 12] [--json FILE]

Each round writes to topics with short retention, `flush` and `relaxed`, and to a compacted topic whose keys come again and
again. Then a paced load measures the latency. At the end memory and latency of the last rounds are compared with those of the
first rounds after the warm-up. The data directory must be small, every record acknowledged, and the compacted topic must have
every key.
"""

import argparse
import json
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from programs import RELEASE, ROOT, build

sys.path.insert(0, str(ROOT / "tests-clients"))
from harness.broker import Ottla  # noqa: E402
from observed import cpu_seconds, memory_mib  # noqa: E402

KEYS = 100_000
LOAD = ["--size", "100", "--batch-bytes", "22000"]
RETAINED = ["--partitions", "16", "--config", "retention.bytes=16777216", "--config", "segment.bytes=8388608"]
TOPICS = {
    "retained": RETAINED,
    "retained-relaxed": [*RETAINED, "--config", "durability=relaxed"],
    "compacted": ["--partitions", "4", "--config", "cleanup.policy=compact", "--config", "segment.bytes=8388608",
                  "--config", "min.cleanable.dirty.ratio=0.2"],
    "paced": ["--partitions", "4", "--config", "retention.bytes=1048576", "--config", "segment.bytes=1048576"],
}
# Each topic with the options of its load and its share of a round's records.
LOADS = [("retained", LOAD, 0.5), ("retained-relaxed", LOAD, 0.3), ("compacted", [*LOAD, "--keys", KEYS], 0.2)]
PROPERTIES = {"log.retention.check.interval.ms": "5000", "log.cleaner.backoff.ms": "1000", "log.cleanup.policy": "delete"}
SECONDS_MAX = 1800
# The first rounds fill tables, caches and the journal, and are not compared.
WARM_UP = 2
# By how much the last third of the rounds may exceed the first third. A noisy machine moves latencies more than memory.
MEMORY_GROWTH_MAX, LATENCY_GROWTH_MAX = 1.25, 2.0
DATA_MIB_MAX = 4096


class Soak:
    def __init__(self, broker, records):
        self.broker, self.records = broker, records
        self.written = 0
        for topic, settings in TOPICS.items():
            self.ottla("topic", "create", topic, *settings)

    def ottla(self, *arguments):
        return subprocess.check_output([self.broker.binary, *map(str, arguments), "-b", self.broker.bootstrap], timeout=SECONDS_MAX)

    def load(self, *arguments):
        return json.loads(self.ottla("bench", "produce", *arguments, "--output", "json"))[0]

    def round(self):
        began, spent = time.monotonic(), cpu_seconds(self.broker.process.pid)
        written = sum(self.load(topic, *options, "--num", int(self.records * share))["records"] for topic, options, share in LOADS)
        seconds = time.monotonic() - began
        paced = self.load("paced", "--size", 100, "--rate", 1000, "--num", 4000, "--linger", "0ms")
        self.written += written
        return {
            "records": written,
            "records_per_second": written / seconds,
            "cpu_seconds_per_million_records": (cpu_seconds(self.broker.process.pid) - spent) / written * 1e6,
            "p50_ms": paced["p50_ms"],
            "p99_ms": paced["p99_ms"],
            "rss_mib": memory_mib(self.broker.process.pid, "VmRSS"),
            "data_mib": data_mib(self.broker.data),
        }


def data_mib(directory):
    """The allocated size of all files. Some may be removed meanwhile."""
    blocks = 0
    for path in Path(directory).rglob("*"):
        try:
            blocks += path.stat().st_blocks
        except FileNotFoundError:
            continue
    return blocks * 512 / (1 << 20)


def keys_of(soak):
    """The keys of the compacted topic, which Ottla's own consumer reads from its start."""
    return set(soak.ottla("consume", "compacted", "--offset", "start", "--exit", "--format", "%k ").split())


def judged(rounds, keys):
    """Returns a sentence for each thing that is wrong."""
    wrong = []
    settled = rounds[WARM_UP:]
    third = max(1, len(settled) // 3)
    first, last = settled[:third], settled[-third:]
    for figure, growth_max in (("rss_mib", MEMORY_GROWTH_MAX), ("p99_ms", LATENCY_GROWTH_MAX)):
        before, after = (statistics.median(one[figure] for one in some) for some in (first, last))
        print(f"{figure}: {before:.1f} at the start, {after:.1f} at the end")
        if after > before * growth_max:
            wrong.append(f"{figure} grew from {before:.1f} to {after:.1f}")
    if rounds[-1]["data_mib"] > DATA_MIB_MAX:
        wrong.append(f"the data directory has {rounds[-1]['data_mib']:.0f} MiB")
    if len(keys) != KEYS:
        wrong.append(f"the compacted topic has {len(keys)} keys of {KEYS}")
    return wrong


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--records", type=float, default=300e6)
    parser.add_argument("--rounds", type=int, default=12)
    parser.add_argument("--json", type=Path)
    options = parser.parse_args()
    if options.rounds < WARM_UP + 3:
        parser.error(f"at least {WARM_UP + 3} rounds: the first {WARM_UP} are the warm-up")
    build()
    home = Path(tempfile.mkdtemp(prefix="soak-", dir=RELEASE))
    broker = Ottla(RELEASE / "ottla", home / "broker", PROPERTIES)
    try:
        broker.start()
        soak, rounds = Soak(broker, options.records / options.rounds), []
        for number in range(options.rounds):
            rounds.append(soak.round())
            print(f"round {number + 1}: " + ", ".join(f"{what} {value:,.1f}" for what, value in rounds[-1].items()),
                  flush=True)
        wrong = judged(rounds, keys_of(soak))
        broker.kill_and_restart()
        if len(keys := keys_of(soak)) != KEYS:
            wrong.append(f"after a SIGKILL the compacted topic has {len(keys)} keys of {KEYS}")
    finally:
        broker.stop()
        shutil.rmtree(home, ignore_errors=True)
    if options.json:
        options.json.write_text(json.dumps({"rounds": rounds, "wrong": wrong}, indent=2))
    print(f"{soak.written:,} records; " + ("; ".join(wrong) if wrong else "flat"))
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
