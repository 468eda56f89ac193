"""The rows of `tiering.py` whose store takes 70 ms for each request: many slow partitions, and the download of a backup."""

import shutil
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from limits_loads import MIB, at_least, at_most
from memory_store import MemoryStore, Served
from observed import cpu_seconds
from recovery_times import are_isrs_full
from store_loads import (
    CONNECTION_BYTES_PER_SECOND,
    HOME,
    LEASE_SECONDS,
    Run,
    Site,
    row,
    running_brokers,
    wait_for,
)
from tiered_topics import (
    RECORDS_PER_MIB,
    TIERED,
    TOPIC,
    create_with_records,
    is_led,
    set_upload_lag,
    wait_until_uploaded,
    write_to_each,
)

DELAY_SECONDS = 0.07


@contextmanager
def running(run: Run, *, is_cluster: bool, properties: Mapping[str, int]) -> Iterator[Site]:
    shutil.rmtree(HOME, ignore_errors=True)
    own = {"log.retention.check.interval.ms": "300000"} | {key: str(value) for key, value in properties.items()}
    with (MemoryStore(DELAY_SECONDS, CONNECTION_BYTES_PER_SECOND) as store,
          running_brokers(run, is_cluster=is_cluster, properties=store.properties() | own) as brokers):
        site = Site(run.binary, brokers, store, None)
        site.wait_for_permits()
        yield site


def puts_by_partition(served: list[Served]) -> list[list[Served]]:
    """The PUTs of each partition, from that of its first object with records on."""
    puts: dict[str, list[Served]] = defaultdict(list)
    for request in served:
        directory = request.key.rpartition("/")[0]
        if request.method == "PUT" and (directory in puts or request.key.endswith(".seg")):
            puts[directory].append(request)
    return list(puts.values())


def upload_times(site: Site, first_request: int, partitions: int) -> list[float]:
    """Waits until each partition's head names a new object, and returns when each did. It does not load the brokers."""
    def times() -> list[float]:
        heads = ([it.at for it in puts if it.key.endswith("/head")] for puts in puts_by_partition(site.store.served[first_request:]))
        return [written[0] for written in heads if written]

    wait_for("each partition is uploaded", lambda: len(times()) >= partitions, 3)
    wait_until_uploaded(site, TOPIC, partitions)
    return times()


def restart_in_turn(site: Site) -> float:
    """Returns when the last broker was launched."""
    launched = 0.0
    for broker in site.brokers:
        wait_for("all replicas are in sync", lambda: are_isrs_full(site.brokers[0]))
        broker.stop()
        launched = time.monotonic()
        broker.start()
    return launched


def restart_together(site: Site) -> float:
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda broker: broker.stop(), site.brokers))
    launched = time.monotonic()
    for broker in site.brokers:
        broker.launch()
    for broker in site.brokers:
        broker.wait_until_ready()
    return launched


def rolling_restart(run: Run) -> None:
    catch_up_after(run, "a rolling restart", restart_in_turn)


def full_restart(run: Run) -> None:
    catch_up_after(run, "a restart of all brokers", restart_together)


def catch_up_after(run: Run, kind: str, restart: Callable[[Site], float]) -> None:
    """The worst case with the default lease and task interval: every partition has a record that is beyond the lag limit."""
    partitions, lag_seconds = run.size(10_000, 30), run.size(120, 4)
    properties = {"ottla.tier.lease.ms": run.size(60_000, 4000), "remote.log.manager.task.interval.ms": 30_000}
    with running(run, is_cluster=True, properties=properties) as site:
        create_with_records(site, partitions, TIERED)
        set_upload_lag(site, lag_seconds * 250)
        upload_times(site, 0, partitions)

        set_upload_lag(site, 3_600_000)
        write_to_each(site, partitions)
        time.sleep(lag_seconds)

        first_request = len(site.store.served)
        launched = restart(site)
        set_upload_lag(site, lag_seconds * 1000)
        times = upload_times(site, first_request, partitions)
        row(f"{partitions:,} overdue partitions after {kind}, until all are uploaded, s", max(times) - launched, at_most(120),
            f"the first after {min(times) - launched:.0f} s; {len(site.store.served) - first_request:,} requests")


def put_counts(run: Run) -> None:
    """The timers have the proportions of the defaults. Only the delete delay is shorter, so that objects are deleted during the count."""
    partitions, lag_seconds = run.size(10_000, 6), run.size(60, 10)
    lag_ms = lag_seconds * 1000
    properties = {"ottla.tier.lag.max.ms": lag_ms, "remote.log.manager.task.interval.ms": lag_ms // 30,
                  "ottla.tier.lease.ms": max(2000, lag_ms // 15), "ottla.tier.delete.delay.ms": lag_ms * 2}
    with running(run, is_cluster=True, properties=properties) as site:
        create_with_records(site, partitions, TIERED, f"retention.ms={lag_ms * 3 // 2}")
        counts_from = time.monotonic() + run.size(7, 9) * lag_seconds
        while (began := time.monotonic()) < counts_from + 4 * lag_seconds:
            write_to_each(site, partitions)
            time.sleep(max(0, began + lag_seconds / 8 - time.monotonic()))
        served = [it for it in site.store.served if it.at >= counts_from]

    # Only whole periods from one upload to another count, since the partitions keep in step.
    count, seconds = 0, 0.0
    for puts in puts_by_partition(served):
        last = max(index for index, it in enumerate(puts) if it.key.endswith(".seg"))
        count, seconds = count + last, seconds + puts[last].at - puts[0].at
    deletes = sum(it.method == "DELETE" and it.key.endswith(".seg") for it in served)
    if deletes < partitions:
        raise RuntimeError(f"retention has deleted only {deletes} objects of {partitions} partitions")
    row(f"PUTs for each of {partitions:,} slow partitions and interval, with retention", count / seconds * lag_seconds, at_most(2.2),
        f"{count:,} PUTs, and {deletes:,} expired objects")


def download(run: Run) -> None:
    """A partition writes its head once a second at most, so the small objects are those of several partitions."""
    download_backup(run, partitions=1, uploads=1, mib_each=run.size(1024, 40))
    download_backup(run, partitions=run.size(32, 4), uploads=run.size(30, 3), mib_each=run.size(8, 1))


def download_backup(run: Run, *, partitions: int, uploads: int, mib_each: int) -> None:
    """The time is from the first request for records until all partitions have a leader."""
    with running(run, is_cluster=False, properties={"ottla.tier.lag.max.ms": 1000}) as site:
        site.create(TOPIC, partitions, "cleanup.policy=compact", "min.compaction.lag.ms=3600000")
        for _ in range(uploads):
            site.write(TOPIC, mib_each, "--keys", mib_each * RECORDS_PER_MIB)
            wait_until_uploaded(site, TOPIC, partitions)
        time.sleep(LEASE_SECONDS)  # The backup of the metadata follows within a lease.

        [broker] = site.brokers
        broker.kill()
        shutil.rmtree(broker.data)
        subprocess.run([site.binary, "cluster", "restore", "--config", broker.config, "--yes"], stdout=subprocess.DEVNULL, check=True)
        first_request, own_cpu = len(site.store.served), time.process_time()
        broker.start()
        wait_for("all partitions have a leader", lambda: is_led(broker, TOPIC, partitions), 0.05)

        gets = [it for it in site.store.served[first_request:] if it.method == "GET" and it.key.endswith(".seg")]
        seconds, mib, objects = time.monotonic() - gets[0].at, uploads * mib_each, len({it.key for it in gets})
        cpu = f"broker {cpu_seconds(broker.process.pid):.1f}, store {time.process_time() - own_cpu:.1f}"
        site.ottla("bench", "consume", TOPIC, "--offset", "start", "--num", mib * RECORDS_PER_MIB)
        row(f"Downloading a backup of {mib:,} MiB in {objects:,} objects, MiB/s", mib / seconds, at_least(100),
            f"{len(gets):,} GETs with {sum(it.size_bytes for it in gets) / MIB:.0f} MiB in {seconds:.1f} s, CPU seconds: {cpu}")
