"""Each shipped alert fires in its real failure on real nodes, and no other alert does.

The files of each cluster are on a tmpfs in a mount namespace of this program, so that no alert depends on the machine's disk.
"""

import functools
import os
import socket
import struct
import subprocess
import sys
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from datetime import timedelta
from email.utils import format_datetime, parsedate_to_datetime
from io import BufferedReader
from pathlib import Path
from typing import Any

from prometheus_server import ALERTS, Prometheus

# isort: split
import tiered
from confluent_kafka import Producer
from faulty_disk import FaultyDisk
from harness.teardown import FAILED_DIRECTORY, NOT_OWNER, STRAY_LOG
from nodes import CLIENT_PORT, Cluster, Node, expect_equal, run, wait_until
from protocol_truth import Brokers
from shapes import WORDS, needs
from store_proxy import Fault, StoreProxy
from stores import Minio

INSIDE = "OTTLA_TEST_MOUNTS"
MIB = 1 << 20
API_VERSIONS = struct.pack(">ihhih", 10, 18, 0, 0, -1)
KEYS = {"offsets.topic.num.partitions": 3}
TABLE = {"ottla.table": "raw", "ottla.table.commit.ms": "1000"}
LONE_COORDINATOR = {"transaction.state.log.replication.factor": 1, "transaction.state.log.min.isr": 1}
DEAD_BROKER = ("OttlaNodeDown", "OttlaBrokerFenced")
STORE_OUTAGE = ("OttlaObjectStoreFails", "OttlaBucketOwnerUnknown")

Scenario = Callable[[Cluster], Prometheus]
SCENARIOS: list[Callable[[Cluster], None]] = []
PROVOKED: set[str] = set()


def plain_words(scenario: Scenario) -> list[str]:
    """The first word of each line of which the scenario needs none."""
    return [words[0] for words in WORDS.values() if set(words).isdisjoint(getattr(scenario, "needs", ()))]


def provokes(*names: str) -> Callable[[Scenario], Callable[[Cluster], None]]:
    """Registers a scenario, which returns its Prometheus. It fails unless it has seen these alerts firing."""
    def register(scenario: Scenario) -> Callable[[Cluster], None]:
        @functools.wraps(scenario)
        def checked(cluster: Cluster) -> None:
            expect_equal(set(names) - scenario(cluster).fired, set(), "the alerts that have not fired")

        # Unless a scenario needs another shape, it gets the plain one.
        SCENARIOS.append(needs(*getattr(scenario, "needs", ()), *plain_words(scenario))(checked))
        PROVOKED.update(names)
        return checked

    return register


def every_alert_has_a_scenario(_: Cluster) -> None:
    expect_equal(sorted(ALERTS ^ PROVOKED), [], "the alerts without a scenario, or scenarios without an alert")


def mount(node: Node, size: str = "64g") -> None:
    volume = node.home / "volume"
    volume.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", volume], check=True)
    node.cluster.defer(lambda: subprocess.run(["umount", volume], check=True))
    node.data = volume / "data"
    node.log_dirs = [node.data] if node.id in node.cluster.controllers_only else node.cluster.shape.log_dirs(node.data)


def start(cluster: Cluster, keys: dict[str, Any] | None = None, size: str = "64g") -> Prometheus:
    for node_id in cluster.first_nodes:
        mount(cluster[node_id], size)
    prometheus = Prometheus(cluster)
    cluster.start_all(KEYS | (keys or {}))
    return prometheus


def start_alone(cluster: Cluster, keys: dict[str, Any] | None = None, size: str = "64g") -> tuple[Prometheus, Node]:
    """Starts one node, with the topic `letters`."""
    node = tiered.alone(cluster)
    prometheus = start(cluster, keys, size)
    cluster.create_topic("letters", [[1]])
    return prometheus, node


def restart(node: Node, keys: dict[str, Any] | None = None) -> None:
    node.stop()
    node.start(keys).wait_until_ready()


def succeed(cluster: Cluster, *words: object) -> None:
    done = cluster.ottla(*words)
    expect_equal(done.returncode, 0, f"the exit code of {words} ({done.stderr})")


def sender(cluster: Cluster, topic: str, size_bytes: int = 10, count: int = 1, **config: object) -> Callable[[], None]:
    """Returns a function that sends records without a key, and does not care whether they arrive."""
    producer = Producer(cluster.client_config() | {"message.timeout.ms": 5000} | config)

    def send() -> None:
        with suppress(BufferError):
            for _ in range(count):
                producer.produce(topic, bytes(size_bytes))
        producer.poll(0)

    return send


def flip_a_bit(path: Path) -> None:
    with open(path, "r+b") as file:
        middle = len(file.read().rstrip(b"\0")) // 2
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, middle)[0] ^ 1]), middle)


@provokes(*DEAD_BROKER, "OttlaUnderReplicated", "OttlaGroupIsBehind", "OttlaHealingBlocked")
def a_group_falls_behind_and_a_broker_dies(cluster: Cluster) -> Prometheus:
    prometheus, brokers = start(cluster), Brokers(cluster)
    cluster.create_topic("letters", [[1, 2, 3], [2, 3, 1], [3, 1, 2]])
    brokers.produce("letters", {0: 10, 1: 10, 2: 10})
    brokers.commit("shop", "letters", {0: 10, 1: 10, 2: 10})
    prometheus.expect_quiet()

    # The group's coordinator does not lead this partition.
    partition = brokers.coordinator("shop") % 3
    brokers.produce("letters", {partition: 1}, age_seconds=400)
    alerts = prometheus.expect_alerts("OttlaGroupIsBehind")
    expect_equal([it["labels"]["group"] for it in alerts["OttlaGroupIsBehind"]], ["shop"], "the groups that are behind")

    cluster.kill(partition + 1)
    prometheus.expect_alerts(*DEAD_BROKER, "OttlaUnderReplicated", "OttlaGroupIsBehind")
    brokers.commit("shop", "letters", {partition: 11})
    succeed(cluster, "config", "set", "broker", "default", "ottla.heal.after.ms=1000")
    prometheus.expect_alerts(*DEAD_BROKER, "OttlaUnderReplicated", "OttlaHealingBlocked")
    return prometheus


@provokes("OttlaOfflinePartitions", "OttlaUnderMinIsr", "OttlaGroupLagUnknown")
def a_dead_broker_had_replicas_that_are_needed(cluster: Cluster) -> Prometheus:
    prometheus, brokers = start(cluster), Brokers(cluster)
    cluster.create_topic("lonely", [[3]])
    cluster.create_topic("pair", [[1, 3]])
    brokers.commit("shop", "lonely", {0: 0})
    prometheus.expect_quiet()

    cluster.kill(3)
    prometheus.expect_alerts(*DEAD_BROKER, "OttlaUnderReplicated", "OttlaOfflinePartitions", "OttlaUnderMinIsr", "OttlaGroupLagUnknown")
    cluster.start(3)
    prometheus.expect_quiet()
    return prometheus


@provokes("OttlaNoController", "OttlaDown")
def the_majority_dies_and_then_the_last_node(cluster: Cluster) -> Prometheus:
    prometheus = start(cluster)
    prometheus.expect_quiet()

    cluster.kill(1, 2)
    prometheus.expect_alerts("OttlaNodeDown", "OttlaNoController", "OttlaGroupLagUnknown", may=["OttlaBrokerFenced"])
    cluster.kill(3)
    prometheus.expect_alerts("OttlaNodeDown", "OttlaDown")
    return prometheus


@provokes("OttlaNoController")
@needs("separate")
def separate_controllers_lose_their_majority(cluster: Cluster) -> Prometheus:
    prometheus = start(cluster)
    prometheus.expect_quiet()
    active = cluster.active_controller()
    cluster.kill(*(node_id for node_id in cluster.voters if node_id != active))
    prometheus.expect_alerts("OttlaNodeDown", "OttlaNoController", "OttlaGroupLagUnknown")

    # This one scrapes only the brokers.
    prometheus.stop()
    prometheus = Prometheus(cluster, cluster.brokers)
    prometheus.expect_alerts("OttlaNoController", "OttlaGroupLagUnknown")
    cluster.start(*(node_id for node_id in cluster.voters if node_id != active))
    prometheus.expect_quiet()

    # The voter that survives its leader goes on naming it, so the brokers stay observers.
    active = cluster.active_controller()
    cluster.kill(active, next(node_id for node_id in cluster.voters if node_id != active))
    prometheus.expect_alerts("OttlaNoController", "OttlaGroupLagUnknown")
    return prometheus


@provokes("OttlaProducesFail", "OttlaGroupIsBehind", "OttlaConnectionsRefused")
def clients_misbehave_with_and_without_details(cluster: Cluster) -> Prometheus:
    stranger = cluster.host(100)
    prometheus, node = start_alone(cluster, {"max.connections.per.ip.overrides": f"{stranger}:0"})
    brokers = Brokers(cluster)
    cluster.create_topic("compacted", [[1]], {"cleanup.policy": "compact"})
    brokers.commit("shop", "letters", {0: 0})
    prometheus.expect_quiet()

    prometheus.expect_alerts("OttlaConnectionsRefused",
                             meanwhile=lambda: socket.create_connection((node.host, CLIENT_PORT), source_address=(stranger, 0)).close())
    alerts = prometheus.expect_alerts("OttlaProducesFail", meanwhile=sender(cluster, "compacted"))
    expect_equal([it["labels"].get("topic") for it in alerts["OttlaProducesFail"]], ["compacted"], "the topics of the alerts")

    restart(node, {"ottla.metrics.shown.max": 0})
    prometheus.expect_quiet()
    brokers.produce("letters", {0: 1}, age_seconds=400)
    prometheus.expect_alerts("OttlaProducesFail", "OttlaGroupIsBehind", meanwhile=sender(cluster, "compacted"))
    return prometheus


@provokes("OttlaCertificateExpires")
def a_certificate_is_about_to_expire(cluster: Cluster) -> Prometheus:
    def keystore(days: int) -> dict[str, str]:
        path = cluster.home / f"{days}.pem"
        command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=broker"]
        path.write_bytes(subprocess.run([*command, "-days", str(days), "-keyout", "-"], capture_output=True, check=True).stdout)
        return {"ssl.keystore.type": "PEM", "ssl.keystore.location": str(path)}

    host = cluster.host(1)
    listeners = f"PLAINTEXT://{cluster[1].address},CONTROLLER://{cluster[1].controller_address},SSL://{host}:21094"
    protocols = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL"
    prometheus, node = start_alone(cluster, {"listeners": listeners, "listener.security.protocol.map": protocols} | keystore(15))
    prometheus.expect_quiet()
    restart(node, keystore(13))
    prometheus.expect_alerts("OttlaCertificateExpires")
    return prometheus


@provokes("OttlaLogDirectoryOffline")
@needs("2-dirs")
def a_log_directory_fails(cluster: Cluster) -> Prometheus:
    prometheus, node = start_alone(cluster)
    cluster.create_topic("spread", [[1]] * 4)
    prometheus.expect_quiet()

    node.expect_errors(*FAILED_DIRECTORY)
    node.log_dirs[1].rename(node.data / "failed")
    prometheus.expect_alerts("OttlaLogDirectoryOffline", "OttlaOfflinePartitions", may=["OttlaProducesFail", "OttlaDiskWillBeFull"],
                             meanwhile=sender(cluster, "spread", 100_000))
    return prometheus


@provokes("OttlaDiskWillBeFull", "OttlaDiskFillsUp", "OttlaDiskFull")
def a_disk_fills_up(cluster: Cluster) -> Prometheus:
    prometheus, node = start_alone(cluster, size="400m")
    prometheus.expect_quiet()
    prometheus.expect_alerts("OttlaDiskWillBeFull", meanwhile=sender(cluster, "letters", 200_000))

    space = os.statvfs(node.data)
    with open(node.data.parent / "other", "wb", buffering=0) as other:
        os.posix_fallocate(other.fileno(), 0, (space.f_bavail - space.f_blocks * 14 // 100) * space.f_frsize)
        prometheus.expect_alerts("OttlaDiskFillsUp")

        node.expect_errors("No space left", "is full")
        other.seek(0, os.SEEK_END)
        with suppress(OSError):
            while True:
                other.write(bytes(MIB))
        prometheus.expect_alerts("OttlaDiskFillsUp", "OttlaDiskFull", meanwhile=sender(cluster, "letters", 200_000),
                                 may=["OttlaDiskWillBeFull", "OttlaProducesFail", "OttlaOfflinePartitions"])
    return prometheus


@provokes("OttlaCommitsAreSlow", "OttlaProducersWait")
def a_disk_is_too_slow(cluster: Cluster) -> Prometheus:
    cluster.has_default_journals = True
    disk = FaultyDisk(tiered.alone(cluster))
    prometheus, _ = start_alone(cluster, {"ottla.memory.bytes": 32 * MIB})
    prometheus.expect_quiet()

    disk.sync_seconds = 0.3
    prometheus.expect_alerts("OttlaCommitsAreSlow", meanwhile=sender(cluster, "letters"))
    disk.sync_seconds = 0.9
    flood = sender(cluster, "letters", 500_000, count=20, acks=1, **{"queue.buffering.max.kbytes": 64_000})
    prometheus.expect_alerts("OttlaCommitsAreSlow", "OttlaProducersWait", may=["OttlaDiskWillBeFull", "OttlaProducesFail"], meanwhile=flood)
    disk.repair()
    return prometheus


@provokes("OttlaDamagedRecords")
def a_segment_is_damaged(cluster: Cluster) -> Prometheus:
    prometheus, node = start_alone(cluster, {"ottla.scrub.interval.ms": 1000})
    cluster.produce("letters", 100, size=1000)
    restart(node)
    prometheus.expect_quiet()

    node.expect_errors("damaged")
    flip_a_bit(node.files("letters-0*/*.log")[0])
    prometheus.expect_alerts("OttlaDamagedRecords")
    return prometheus


@provokes("OttlaDamagedMetadataLog")
def the_metadata_log_is_damaged(cluster: Cluster) -> Prometheus:
    prometheus, node = start_alone(cluster, {"ottla.scrub.interval.ms": 1000})
    restart(node)
    prometheus.expect_quiet()

    node.expect_errors("damaged")
    flip_a_bit(node.files("metadata/*/*.log")[0])
    prometheus.expect_alerts("OttlaDamagedMetadataLog")
    return prometheus


@provokes("OttlaUnreadableReplicas")
def the_reads_of_a_segment_fail(cluster: Cluster) -> Prometheus:
    prometheus, node = start_alone(cluster, {"ottla.scrub.interval.ms": 1000})
    cluster.produce("letters", 100, size=1000)
    restart(node)
    prometheus.expect_quiet()

    node.expect_errors("Input/output error")
    reads = "pread64,preadv2,sendfile"
    strace = subprocess.Popen(["strace", "-qq", "-f", "-o", os.devnull, "-p", str(node.process.pid), "-P", node.files("letters-0*/*.log")[0],
                               "-e", f"trace={reads}", "-e", f"inject={reads}:error=EIO"])
    try:
        reader = tiered.Reader(cluster, "letters")
        prometheus.expect_alerts("OttlaUnreadableReplicas", meanwhile=reader.poll)
        reader.consumer.close()
    finally:
        strace.terminate()
        strace.wait()
    return prometheus


@provokes("OttlaRecordsSetAside")
def an_unclean_election_drops_acknowledged_records(cluster: Cluster) -> Prometheus:
    cluster.voters = [1]
    cluster.brokers = [1, 2, 3]
    prometheus = start(cluster)
    cluster.create_topic("letters", [[2, 3]], {"min.insync.replicas": "1", "unclean.leader.election.enable": "true"})
    prometheus.expect_quiet()

    cluster.kill(3)
    wait_until(lambda: cluster.partitions("letters", [1]) == [(2, [2])], "the follower has left the ISR")
    cluster.produce("letters", 100)
    cluster.kill(2)
    cluster.start(3)
    wait_until(lambda: cluster.partitions("letters", [1]) == [(3, [3])], "the follower leads")
    cluster.start(2)
    prometheus.expect_alerts("OttlaRecordsSetAside")
    return prometheus


@provokes("OttlaStrayLogs")
def an_older_metadata_log_lacks_a_topic(cluster: Cluster) -> Prometheus:
    prometheus, node = start_alone(cluster)
    node.stop()
    older = node.copy_data()
    node.start().wait_until_ready()
    cluster.create_topic("newer", [[1]])
    cluster.produce("newer", 10)
    prometheus.expect_quiet()

    node.stop()
    node.expect_errors(STRAY_LOG, "older")
    (node.data / "metadata").rename(node.data.parent / "newer-metadata")
    subprocess.run(["cp", "-a", older / "metadata", node.data], check=True)
    node.start()
    prometheus.expect_alerts("OttlaStrayLogs")
    return prometheus


@provokes("OttlaThreadsAreBusy")
def requests_keep_the_threads_busy(cluster: Cluster) -> Prometheus:
    prometheus, node = start_alone(cluster, {"ottla.task.threads": 1})
    cluster.create_topic("wide", [[1]] * 200)
    prometheus.expect_quiet()

    # The idle ratio covers the last minutes, or the time since the start.
    restart(node)
    # This is Metadata v1 for all topics.
    request = struct.pack(">ihhihi", 14, 3, 1, 0, -1, -1)

    def repeat(action: Callable[[], object]) -> None:
        with suppress(OSError):
            while action() != b"":
                pass

    with socket.create_connection((node.host, CLIENT_PORT)) as connection:
        for action in (lambda: connection.sendall(request * 1000), lambda: connection.recv(MIB)):
            threading.Thread(target=repeat, args=[action], daemon=True).start()
        prometheus.expect_alerts("OttlaThreadsAreBusy")
        connection.shutdown(socket.SHUT_RDWR)
    return prometheus


@provokes("OttlaFilesRunOut")
def connections_take_the_file_descriptors(cluster: Cluster) -> Prometheus:
    node, files_max = tiered.alone(cluster), 512
    launcher = node.home / "with-few-files"
    launcher.write_text(f'#!/bin/sh\nulimit -n {files_max}\nexec "{node.binary}" "$@"\n')
    launcher.chmod(0o755)
    node.binary = launcher
    prometheus, _ = start_alone(cluster)
    prometheus.expect_quiet()

    connections: list[socket.socket] = []

    def connect() -> None:
        # The kernel drops a burst beyond the listener's backlog, so a connection counts only once it has had a response.
        if len(connections) >= files_max:
            return
        for _ in range(20):
            with suppress(OSError), ExitStack() as unanswered:
                connection = unanswered.enter_context(socket.create_connection((node.host, CLIENT_PORT), timeout=1))
                connection.sendall(API_VERSIONS)
                connection.recv(1)
                cluster.defer(unanswered.pop_all().close)
                connections.append(connection)
                continue
            break

    prometheus.expect_alerts("OttlaFilesRunOut", meanwhile=connect)
    return prometheus


def start_with_bucket(cluster: Cluster, proxy_type: type[StoreProxy] = StoreProxy) -> tuple[Prometheus, Minio, Any]:
    store = tiered.start_store(cluster, Minio)
    proxy = proxy_type(store.port)
    cluster.defer(proxy.close)
    prometheus, _ = start_alone(cluster, tiered.QUICK | store.properties("tier", proxy.port))
    return prometheus, store, proxy


@provokes(*STORE_OUTAGE, "OttlaUploadsAreBehind", "OttlaRemoteReadsFail", "OttlaRemoteObjectsMissing")
def the_store_fails_and_then_loses_an_object(cluster: Cluster) -> Prometheus:
    prometheus, store, _ = start_with_bucket(cluster)
    cluster.create_topic("tiered", [[1]], tiered.TIERED)
    tiered.produce_remote(cluster, "tiered", 100)
    prometheus.expect_quiet()

    store.stop()
    prometheus.expect_alerts(*STORE_OUTAGE)
    cluster.produce("tiered", 100)
    prometheus.expect_alerts(*STORE_OUTAGE, "OttlaUploadsAreBehind")
    reader = tiered.Reader(cluster, "tiered")
    prometheus.expect_alerts(*STORE_OUTAGE, "OttlaUploadsAreBehind", "OttlaRemoteReadsFail", meanwhile=reader.poll)
    reader.consumer.close()
    store.start()
    tiered.wait_until_remote([cluster[1]], "tiered", 200)
    prometheus.expect_quiet()

    cluster.expect_errors("remote records cannot be read")
    for key in store.sizes():
        if key.endswith(".seg"):
            store.delete(key)
    # The restart empties the cache of downloads.
    restart(cluster[1])
    reader = tiered.Reader(cluster, "tiered")
    prometheus.expect_alerts("OttlaRemoteObjectsMissing", may=["OttlaRemoteReadsFail"], meanwhile=reader.poll)
    reader.consumer.close()
    return prometheus


@provokes("OttlaBucketNotOwned", "OttlaLogConflictsWithBucket")
def an_old_disk_gets_other_records_than_the_bucket(cluster: Cluster) -> Prometheus:
    prometheus, store, _ = start_with_bucket(cluster)
    node = cluster[1]
    cluster.create_topic("tiered", [[1]], tiered.TIERED)
    tiered.produce_remote(cluster, "tiered", 100)
    node.stop()
    yesterday = node.copy_data()
    node.start().wait_until_ready()
    tiered.produce_remote(cluster, "tiered", 100, after=100)
    prometheus.expect_quiet()

    node.stop()
    node.restore_data(yesterday)
    node.expect_errors(NOT_OWNER, "the log does not fit the bucket")
    store.stop()
    node.start().wait_until_ready()
    cluster.produce("tiered", 150)
    store.start()
    prometheus.expect_alerts("OttlaBucketNotOwned", may=["OttlaUploadsAreBehind", "OttlaLogConflictsWithBucket"])
    succeed(cluster, "tier", "claim", "--yes")
    prometheus.expect_alerts("OttlaLogConflictsWithBucket", may=["OttlaUploadsAreBehind"])
    return prometheus


class LaterStore(StoreProxy):
    """Lets days pass at the store, by whose clock a node tells the age of a backup."""

    days = 0

    def exchange(self, client: socket.socket, requests: BufferedReader, store: socket.socket, responses: Any) -> None:
        proxy = self

        class Responses:
            readinto = responses.readinto

            def readline(self) -> bytes:
                line: bytes = responses.readline()
                name, _, value = line.partition(b": ")
                if name.lower() != b"last-modified":
                    return line
                later = parsedate_to_datetime(value.decode()) + timedelta(days=proxy.days)
                return b"%s: %s\r\n" % (name, format_datetime(later, usegmt=True).encode())

        super().exchange(client, requests, store, Responses())


@provokes("OttlaMetadataBackupIsOld")
def the_backups_of_the_metadata_fail_for_days(cluster: Cluster) -> Prometheus:
    prometheus, store, proxy = start_with_bucket(cluster, LaterStore)
    wait_until(lambda: any("/metadata/" in key for key in store.sizes()), "the metadata has a backup")
    prometheus.expect_quiet()

    proxy.affects = lambda method, path: method == "PUT" and "/metadata/" in path
    proxy.fault = Fault.THROTTLE
    cluster.create_topic("newer", [[1]])
    proxy.days = 3
    prometheus.expect_alerts("OttlaMetadataBackupIsOld", may=["OttlaObjectStoreFails"])
    proxy.fault = Fault.NONE
    prometheus.expect_quiet()
    return prometheus


@provokes("OttlaTableIsBlocked", "OttlaTableIsBehind", "OttlaTableMissedRecords", "OttlaTableHasStopped")
def a_table_waits_for_its_store_misses_records_and_stops(cluster: Cluster) -> Prometheus:
    prometheus, store, _ = start_with_bucket(cluster)
    brokers = Brokers(cluster)
    cluster.create_topic("events", [[1]], TABLE)
    # The group of a table that waits for its commit interval is no consumer that is behind.
    cluster.create_topic("daily", [[1]], TABLE | {"ottla.table.commit.ms": "86400000"})
    for topic in ("events", "daily"):
        brokers.produce(topic, {0: 10})
        succeed(cluster, "table", "flush", topic)
    brokers.produce("daily", {0: 10}, age_seconds=400)
    prometheus.expect_value("count(kafka_consumergroup_group_max_lag_seconds > 300)", 1)
    prometheus.expect_quiet()

    store.stop()
    brokers.produce("events", {0: 10}, age_seconds=1000)
    prometheus.expect_alerts(*STORE_OUTAGE, "OttlaTableIsBlocked", "OttlaTableIsBehind", may=["OttlaUploadsAreBehind"])

    cluster.expect_errors("the table lacks", "were deleted before", "table has stopped", "table stops")
    brokers.produce("events", {0: 10})
    succeed(cluster, "topic", "trim", "events", "--to", "end", "--yes")
    restart(cluster[1])
    store.start()
    prometheus.expect_alerts("OttlaTableMissedRecords")
    prometheus.expect_quiet()

    succeed(cluster, "topic", "delete", "events", "--yes")
    cluster.create_topic("events", [[1]], TABLE)
    brokers.produce("events", {0: 1})
    prometheus.expect_alerts("OttlaTableHasStopped")
    return prometheus


@provokes("OttlaTableCannotDecode")
def the_first_records_of_a_table_cannot_be_decoded(cluster: Cluster) -> Prometheus:
    prometheus, _, _ = start_with_bucket(cluster)
    prometheus.expect_quiet()

    cluster.create_topic("events", [[1]], TABLE | {"ottla.table": "schema"})
    Brokers(cluster).produce("events", {0: 10})
    prometheus.expect_alerts("OttlaTableCannotDecode")
    prometheus.expect_quiet()
    Brokers(cluster).produce("events", {0: 10})
    prometheus.expect_alerts("OttlaTableCannotDecode")
    return prometheus


@provokes("OttlaMirrorHasStopped", "OttlaLinkIsBehind")
def the_source_of_a_link_replaces_a_topic_and_then_stops(cluster: Cluster) -> Prometheus:
    source = cluster.another("source")
    tiered.alone(source)
    source.start_all(KEYS | LONE_COORDINATOR)
    for topic in ("kept", "replaced"):
        source.create_topic(topic, [[1]])
        source.produce(topic, 10)
    (cluster.home / "east.properties").write_text(f"bootstrap.servers={source.bootstrap()}\n")
    prometheus, _ = start_alone(cluster, LONE_COORDINATOR | {"ottla.link.config.dir": cluster.home})
    succeed(cluster, "link", "create", "east")
    prometheus.expect_value('ottla_link_topics{state="mirror"}', 2)
    prometheus.expect_quiet()

    succeed(source, "topic", "delete", "replaced", "--yes")
    source.create_topic("replaced", [[1]])
    prometheus.expect_alerts("OttlaMirrorHasStopped")
    # The repair keeps the records of the earlier topic on the disk.
    cluster.may_set_aside = True
    succeed(cluster, "link", "repair", "east", "replaced", "--copy-again", "--yes")
    prometheus.expect_value('ottla_link_topics{state="mirror"}', 2)
    prometheus.expect_alerts(may=["OttlaRecordsSetAside"])

    source.stop(1)
    prometheus.expect_alerts("OttlaLinkIsBehind", may=["OttlaRecordsSetAside"])
    succeed(cluster, "link", "pause", "east")
    prometheus.expect_alerts(may=["OttlaRecordsSetAside"])
    return prometheus


if __name__ == "__main__":
    if INSIDE not in os.environ:
        as_root = [] if os.geteuid() == 0 else ["--map-root-user"]
        os.execvpe("unshare", ["unshare", *as_root, "--mount", sys.executable, *sys.argv], os.environ | {INSIDE: "1"})
    run(every_alert_has_a_scenario, *SCENARIOS)
