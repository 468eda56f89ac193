#!/usr/bin/env python3
"""Measures the cluster link between two clusters of Ottla, which share this machine's cores with each other and with the load.

The rows `copy` and `lag` need root, and `cpu` needs Java and 10 GiB of disk.
"""

import argparse
import os
import signal
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from limits_loads import BATCH_BYTES, MIB, at_least, at_most
from link_cpu import cpu
from link_distance import first_copy, lag
from link_sites import LINK, Run, Site, listed, running_pair, seconds_since
from named_loads import RATE, Timing, run_load
from programs import RELEASE
from raw_requests import TopicPartition
from store_loads import WAIT_SECONDS_MAX, row

TOPIC = "records"
# Writes to all partitions would take the cores from the switchover.
PROBED_PARTITIONS = 50
PROBE_SECONDS = 0.05
# The headers of records and batches add at most this factor to the values.
RECORD_OVERHEAD = 1.02


def transactions(run: Run) -> None:
    """A link that copies only an idle topic shows what the recovery points cost the source. A copy also takes cores from it here."""
    # The link must have found the load's new topic before the measurement begins.
    timing = Timing(run.size(12, 1), run.size(10, 2))
    rates: dict[str | None, list[float]] = {None: [], "idle": [], ".*": []}
    with running_pair(run, is_source_a_cluster=True) as (source, mirror):
        source.create_topic("idle", 1)
        for _ in range(run.rounds):
            for topics, found in rates.items():
                if topics:
                    mirror.create_link(topics)
                    mirror.wait_for_recovery_point()
                found.append(run_load(run.binary, source.nodes, timing, "transactions")[RATE])
                if topics:
                    mirror.delete_link()

    alone, with_points, with_copy = (statistics.median(found) for found in rates.values())
    row("The source's rate of transactions under recovery points, % of that without a link", with_points / alone * 100, at_least(95),
        f"{listed(rates['idle'])} against {listed(rates[None])} records a second")
    row("The same while the load is also mirrored on the same cores", with_copy / alone * 100, details=listed(rates[".*"]))


def switchover_pause(active: Site, standby: Site, partitions: list[TopicPartition]) -> tuple[float, float]:
    """Returns the longest time between a partition's last write on one side and its first on the other, and the command's time."""
    def switch_over() -> float:
        standby.ottla("link", "switchover", LINK, "--source-bootstrap-server", active.nodes.bootstrap, "--yes")
        return seconds_since(began)

    probed = partitions[::max(1, len(partitions) // PROBED_PARTITIONS)]
    active.write_to_each(probed)
    began = time.monotonic()
    last_writes, pauses = dict.fromkeys(probed, began), []
    with ThreadPoolExecutor(1) as pool:
        command = pool.submit(switch_over)
        while last_writes:
            if command.done():
                command.result()
            if seconds_since(began) > WAIT_SECONDS_MAX:
                raise RuntimeError(f"{len(last_writes)} partitions take no writes after the switchover")
            written = active.try_to_write(last_writes)
            last_writes |= dict.fromkeys(written, time.monotonic())
            pauses += [seconds_since(last_writes.pop(partition)) for partition in standby.try_to_write(last_writes.keys() - written)]
            time.sleep(PROBE_SECONDS)
        return max(pauses), command.result()


def switchover(run: Run) -> None:
    """The clusters change sides in each round, and a promotion follows the last. Raw requests write, so no client's backoff counts."""
    count, times = run.size(1000, 6), []
    with running_pair(run, is_source_a_cluster=True) as (active, standby):
        partitions = active.create_topic(TOPIC, count)
        standby.create_link(TOPIC)
        for _ in range(run.size(3, 2)):
            standby.wait_for_recovery_point()
            times.append(switchover_pause(active, standby, partitions))
            active, standby = standby, active
            active.write_to_each(partitions)
        pauses, commands = zip(*times)
        row(f"The longest write pause in a switchover of {count:,} partitions, s", statistics.median(pauses), at_most(3),
            f"{listed(pauses)}; the command took {listed(commands)}")

        standby.wait_for_recovery_point()
        active.write_to_each(partitions)
        began = time.monotonic()
        standby.ottla("link", "promote", LINK, "--yes")
        command_seconds = seconds_since(began)
        standby.write_to_each(partitions)
        row("The same in a promotion, s", seconds_since(began), at_most(5), f"the command took {command_seconds:.2f}")


def reversal(run: Run) -> None:
    """The former source has a lost tail. It should fetch only what the promoted cluster has taken since the failover."""
    count, shared_mib, new_mib = 12, run.size(256, 2), run.size(32, 1)
    with running_pair(run, is_source_a_cluster=True) as (former, promoted):
        former.create_topic(TOPIC, count)
        former.write(TOPIC, shared_mib)
        promoted.create_link(TOPIC)
        promoted.wait_for_recovery_point()
        promoted.ottla("link", "failover", LINK, "--yes")

        former.write(TOPIC, new_mib)
        promoted.write(TOPIC, new_mib)
        former.ottla("link", "reverse", LINK, "--yes")
        former.wait_for_recovery_point()
        row(f"Fetched by a reversal for {new_mib} MiB of new values after {shared_mib} MiB of shared ones, MiB",
            promoted.fetched_bytes(TOPIC) / MIB, at_most(round(new_mib * RECORD_OVERHEAD + count * BATCH_BYTES / MIB, 1)))


def written_bytes(site: Site) -> int:
    """The bytes that the brokers have caused to be written to the disk."""
    counters = (Path(f"/proc/{broker.process.pid}/io").read_text().split() for broker in site.nodes.brokers)
    return sum(int(words[words.index("write_bytes:") + 1]) for words in counters)


def idle_cost(source: Site, mirror: Site, seconds: int) -> tuple[float, str]:
    """The mirroring brokers' share of a core in percent, and a text with the source's and with their writes."""
    time.sleep(seconds / 3)
    before, before_at_source, written = mirror.cpu_seconds(), source.cpu_seconds(), written_bytes(mirror)
    time.sleep(seconds)
    percent, at_source = ((site.cpu_seconds() - then) / seconds * 100 for site, then in ((mirror, before), (source, before_at_source)))
    return percent, f"the source {at_source:.2f} %, {(written_bytes(mirror) - written) / seconds / 1024:,.0f} KiB/s written"


def many_partitions(run: Run) -> None:
    count, seconds = run.size(10_000, 12), run.size(30, 2)
    with running_pair(run, is_source_a_cluster=False) as (source, mirror):
        partitions = source.create_topic(TOPIC, count)
        mirror.create_link(TOPIC)
        mirror.wait_for_recovery_point()
        percent, details = idle_cost(source, mirror, seconds)
        row(f"Three brokers with {count:,} idle mirrors, % of a core", percent, at_most(3), details)

        source.kill()
        began = time.monotonic()
        mirror.ottla("link", "failover", LINK, "--yes", "--wait", "10m")
        command_seconds = seconds_since(began)
        mirror.write_to_each(partitions)
        row("Their failover, until each has taken a record, s", seconds_since(began), at_most(10), f"the command took {command_seconds:.2f}")


ROWS = {"cpu": cpu, "copy": first_copy, "lag": lag, "transactions": transactions, "switchover": switchover, "reversal": reversal,
        "partitions": many_partitions}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ottla-binary", type=Path, default=RELEASE / "ottla", help="the broker and the load generator")
    parser.add_argument("--rows", default=",".join(ROWS), help="some of %(default)s (default: all)")
    parser.add_argument("--small", action="store_true", help="shrink all loads to try the program; the figures then mean nothing")
    given = parser.parse_args()
    chosen = given.rows.split(",")
    if not set(chosen) <= set(ROWS):
        parser.error(f"--rows takes some of {','.join(ROWS)}")
    if not os.access(given.ottla_binary, os.X_OK):
        parser.error(f"{given.ottla_binary} is not a program")
    for number in (signal.SIGHUP, signal.SIGTERM):  # No broker is left behind.
        signal.signal(number, lambda received, _: sys.exit(128 + received))

    print("| What | Result | Target | Details |\n|---|---|---|---|", flush=True)
    for name in chosen:
        began = time.monotonic()
        ROWS[name](Run(given.ottla_binary.resolve(), given.small))
        print(f"The row {name} took {seconds_since(began):.0f} s.", file=sys.stderr)


if __name__ == "__main__":
    main()
