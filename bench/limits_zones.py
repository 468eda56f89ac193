"""Row 5 of `limits.py`: latency and throughput with the delays of a cluster across zones.

The brokers reach each other over `c/delayed_link.c`, in a network namespace of this process. Their data is on a tmpfs, and
`c/delayed_syncs.c` delays their syncs. Clients and controllers use loopback.
"""

import ctypes
import os
import socket
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import rounds
from generator import RECORD_BYTES
from harness.broker import Broker, Ottla, free_port
from harness.cluster import Cluster
from limits_loads import (
    HOME,
    MIB,
    PROPERTIES,
    Run,
    at_least,
    at_most,
    compiled,
    execute,
    mounted,
    running,
    started,
)
from local_cluster import Maker, cluster_of, create_assigned_topic
from raw_requests import (
    PRODUCE,
    acknowledged_in,
    frame,
    produce_request,
    read_response,
    wait_until,
)
from raw_requests import produce as produce_once
from rounds import Figures, Subject

ROUND_TRIP_MICROSECONDS, SYNC_MICROSECONDS = 2_000, 1_000
PASS_MIB = 512
SAMPLES = 200
# After this pause the brokers have finished with the previous record.
PAUSE_SECONDS = 0.01
CLONE_NEWNET = 0x4000_0000

LATENCY = "one record's latency against the sum of these three waits"
THROUGHPUT = "that in % of loopback without delays"
TARGETS = {LATENCY: at_most(1.25), THROUGHPUT: at_least(80)}

# This program prints the median milliseconds of a small write and its sync.
SYNC_PROBE = """
import os, statistics, sys, time
file, times = os.open(sys.argv[1], os.O_CREAT | os.O_WRONLY), []
for _ in range(int(sys.argv[2])):
    began = time.monotonic()
    os.pwrite(file, bytes(4096), 0)
    os.fdatasync(file)
    times.append(time.monotonic() - began)
print(statistics.median(times) * 1000)
"""


@dataclass(frozen=True)
class Link:
    """A connection to `far` arrives at `near`."""

    near: str
    far: str


@contextmanager
def own_network() -> Iterator[None]:
    """Puts this thread, and the threads and processes that it starts, into a new network namespace, which ends with them."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as before:
        if libc.unshare(CLONE_NEWNET) != 0:
            sys.exit(f"This row cannot make a network namespace: {os.strerror(ctypes.get_errno())}.")
        try:
            execute("ip", "link", "set", "lo", "up")
            yield
        finally:
            libc.setns(before.fileno(), CLONE_NEWNET)


@contextmanager
def delayed_link(program: Path, number: int, round_trip_microseconds: int) -> Iterator[Link]:
    device, link = f"link{number}", Link(f"10.77.{number}.1", f"10.77.{number}.2")
    with started(program, device, round_trip_microseconds // 2, stdout=subprocess.PIPE) as process:
        if not (process.stdout and process.stdout.readline()):
            raise RuntimeError("the TUN device could not be made")
        execute("ip", "address", "add", f"{link.near}/24", "dev", device)
        execute("ip", "link", "set", device, "mtu", 9000, "txqueuelen", 10_000, "up")
        yield link


def brokers_over(binary: Path, link: Link, prefix: list[str]) -> Maker:
    def make(place: Path, properties: dict[str, str], port: int) -> Broker:
        between = free_port()
        broker = Ottla(binary, place, properties | {
            "listeners": f"{properties['listeners']},BETWEEN://{link.near}:{between}",
            "advertised.listeners": f"PLAINTEXT://{{bootstrap}},BETWEEN://{link.far}:{between}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,BETWEEN:PLAINTEXT",
            "inter.broker.listener.name": "BETWEEN",
        }, port)
        broker.inside = prefix  # type: ignore[assignment]
        return broker
    return make


def median_ms(run: Run, exchange: Callable[[], object], pause_seconds: float = PAUSE_SECONDS) -> float:
    times = []
    for _ in range(run.scaled(SAMPLES)):
        time.sleep(pause_seconds)
        began = time.monotonic()
        exchange()
        times.append(time.monotonic() - began)
    return statistics.median(times) * 1000


def round_trip_ms(run: Run, link: Link) -> float:
    """The time in which another thread returns the bytes of a record."""
    def echo(connection: socket.socket) -> None:
        with connection:
            while data := connection.recv(RECORD_BYTES, socket.MSG_WAITALL):
                connection.sendall(data)

    with socket.create_server((link.near, 0)) as server, socket.create_connection((link.far, server.getsockname()[1])) as client:
        threading.Thread(target=echo, args=(server.accept()[0],), daemon=True).start()
        return median_ms(run, lambda: (client.send(bytes(RECORD_BYTES)), client.recv(RECORD_BYTES, socket.MSG_WAITALL)))


def latencies(run: Run, cluster: Cluster, link: Link, prefix: list[str]) -> Figures:
    """A record needs one round trip from its client, one between the brokers, and one sync, since all replicas can sync at once."""
    waits = {
        "round trip of a client, ms": round_trip_ms(run, Link("127.0.0.1", "127.0.0.1")),
        "round trip between brokers, ms": round_trip_ms(run, link),
        "sync, ms": float(execute(*prefix, sys.executable, "-c", SYNC_PROBE, cluster.data / "probe", run.scaled(SAMPLES))),
    }
    leader, request = cluster.brokers[0], frame(PRODUCE, 3, produce_request([("single", 0)], bytes(RECORD_BYTES)))
    with socket.create_connection((leader.host, leader.port), timeout=60) as connection, connection.makefile("rb") as stream:
        def write() -> None:
            connection.sendall(request)
            if not acknowledged_in(read_response(stream)):
                raise RuntimeError("a record was not acknowledged")
        single, successive = median_ms(run, write), median_ms(run, write, pause_seconds=0)
    return waits | {"one record's latency, ms": single, LATENCY: single / sum(waits.values()),
                    "latency of a record that follows the last acknowledgement at once, ms": successive}


def throughput(run: Run, cluster: Cluster) -> Figures:
    mib = run.scaled(PASS_MIB)
    with run.new_topic(cluster) as topic:
        seconds, _ = run.produce(cluster, topic, mib)
    return {"records/s": mib * MIB / RECORD_BYTES / seconds}


def measure(run: Run) -> list[Figures]:
    link_program, sync_program = compiled("delayed_link"), str(compiled("delayed_syncs"))
    with ExitStack() as cleanup:
        cleanup.enter_context(own_network())
        home = cleanup.enter_context(mounted(HOME / "memory", "--types=tmpfs", "tmpfs"))
        link, prefix = cleanup.enter_context(delayed_link(link_program, 0, ROUND_TRIP_MICROSECONDS)), [sync_program, str(SYNC_MICROSECONDS)]
        # The two programs take CPU time from the brokers. A cluster in which they add no delay shows how much that costs.
        instant_link = cleanup.enter_context(delayed_link(link_program, 1, 0))
        clusters = {
            "delayed": Cluster(brokers_over(run.binary, link, prefix), home / "delayed", PROPERTIES),
            "instant": Cluster(brokers_over(run.binary, instant_link, [sync_program, "0"]), home / "instant", PROPERTIES),
            "loopback": cluster_of("ottla", run.binary, run.cache, home / "loopback", shared=PROPERTIES),
        }
        for cluster in clusters.values():
            cleanup.enter_context(running(cluster))
        create_assigned_topic(clusters["delayed"], "single", [[0, 1, 2]])
        wait_until("the topic takes records", lambda: bool(produce_once(clusters["delayed"].brokers[0], [("single", 0)])))
        found = [latencies(run, clusters["delayed"], link, prefix) for _ in range(run.rounds)]
        rates: rounds.Rounds = {name: [{} for _ in found] for name in clusters}
        rounds.measure("100 partitions", {name: Subject(partial(throughput, run, of), list) for name, of in clusters.items()}, rates)
    for figures, *turn in zip(found, *rates.values(), strict=True):
        delayed, instant, loopback = (rate["records/s"] for rate in turn)
        figures |= {"100 partitions, records/s": delayed, THROUGHPUT: 100 * delayed / loopback,
                    "that in % of the same link and syncs with delays of zero": 100 * delayed / instant}
    return found
