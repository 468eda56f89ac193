"""The rows of `link.py` with a round trip of 80 ms between two single brokers: the first copy, the lag and the age of the recovery point.

They run in a network namespace of this process, over `c/delayed_link.c`, and so need root. The producer and the commands use loopback.
"""

import bisect
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import limits_loads
from limits_loads import MIB, at_least, at_most, compiled, execute
from limits_zones import delayed_link, own_network
from link_sites import RECORDS_PER_MIB, Run, Site, listed, running, seconds_since
from raw_requests import TopicPartition
from store_loads import row

# isort: split
from harness.broker import free_port, with_listeners

ROUND_TRIP_MS = 80
SOCKET_BUFFER_BYTES_MAX = 32 * MIB
OFFSET_POLL_SECONDS, STATUS_POLL_SECONDS = 0.01, 0.3

# The time of a sample, and the high watermarks then.
Sample = tuple[float, dict[TopicPartition, int]]


@contextmanager
def distant_pair(run: Run) -> Iterator[tuple[Site, Site]]:
    limits_loads.HOME.mkdir(parents=True, exist_ok=True)
    program = compiled("delayed_link")
    with own_network(), delayed_link(program, 0, ROUND_TRIP_MS * 1000) as link:
        # These two limits belong to the namespace.
        execute("sysctl", "-w", *(f"net.ipv4.tcp_{kind}mem=4096 131072 {SOCKET_BUFFER_BYTES_MAX}" for kind in "rw"))
        port = free_port()
        listeners = with_listeners(FAR=(f"{link.near}:{port}", "PLAINTEXT"))
        listeners["advertised.listeners"] = listeners["advertised.listeners"].replace(link.near, link.far)
        with running(run, "source", is_cluster=False, properties=listeners) as source, running(run, "mirror", is_cluster=False) as mirror:
            mirror.name_other_cluster(f"{link.far}:{port}")
            yield source, mirror


def first_copy(run: Run) -> None:
    """The time begins when `link create` returns, so it includes the creation of the mirror and TCP's slow start."""
    for partitions, mib, target in ((12, run.size(2048, 12), 100), (1, run.size(1024, 8), 40)):
        with distant_pair(run) as (source, mirror):
            created = source.create_topic("history", partitions)
            source.write("history", mib)
            ends, rates = source.end_offsets(created), []
            for _ in range(run.rounds):
                mirror.create_link("history")
                began = time.monotonic()
                mirror.wait_for_offsets(ends)
                rates.append(mib / seconds_since(began))
                mirror.delete_link()
        row(f"The first copy of {mib:,} MiB in {partitions} partition{'s' * (partitions > 1)} over {ROUND_TRIP_MS} ms, MiB/s",
            statistics.median(rates), at_least(target), listed(rates))


def lags_ms(of_source: list[Sample], of_mirror: list[Sample]) -> list[float]:
    """For each sample of the source and each partition, the time until the first sample in which the mirror has as much."""
    lags = []
    for partition in of_source[0][1]:
        mirrored = [ends[partition] for _, ends in of_mirror]
        lags += [max(0, of_mirror[bisect.bisect_left(mirrored, ends[partition])][0] - at) * 1000 for at, ends in of_source]
    return lags


def p99(values: list[float]) -> float:
    return sorted(values)[len(values) * 99 // 100]


def lag(run: Run) -> None:
    pace, seconds = run.size(30, 1), run.size(30, 3)
    with distant_pair(run) as (source, mirror), ThreadPoolExecutor() as pool:
        partitions = source.create_topic("stream", 12)
        mirror.create_link("stream")
        mirror.wait_for_recovery_point()
        source.write("stream", pace * run.size(5, 1), "--rate", pace * RECORDS_PER_MIB)
        load = pool.submit(source.write, "stream", pace * seconds, "--rate", pace * RECORDS_PER_MIB)

        def sample_ages() -> list[float]:
            ages = []
            while not load.done():
                ages.append(mirror.recovery_point_age_seconds())
                time.sleep(STATUS_POLL_SECONDS)
            return ages

        sampled_ages = pool.submit(sample_ages)
        of_source: list[Sample] = []
        of_mirror: list[Sample] = []
        while not load.done() or any(of_mirror[-1][1][it] < of_source[-1][1][it] for it in partitions):
            if not load.done():
                of_source.append((time.monotonic(), source.end_offsets(partitions)))
            ends = mirror.end_offsets(partitions)
            of_mirror.append((time.monotonic(), ends))
            time.sleep(OFFSET_POLL_SECONDS)
        achieved, ages, lags = load.result()["records_per_s"] / RECORDS_PER_MIB, sampled_ages.result(), lags_ms(of_source, of_mirror)

    row(f"p99 of the lag at {pace} MiB/s over {ROUND_TRIP_MS} ms, ms", p99(lags), at_most(2 * ROUND_TRIP_MS + 100),
        f"median {statistics.median(lags):.0f}; {len(of_source):,} samples in {seconds} s; the producer wrote {achieved:.1f} MiB/s")
    row("p99 of the age of the recovery point, s", p99(ages), at_most(3), f"median {statistics.median(ages):.2f}; {len(ages)} samples")
