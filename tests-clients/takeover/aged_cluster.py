"""A cluster with a past: three brokers that began on ZooKeeper with the protocol of Kafka 2.0, and that Kafka 3.9 has migrated to KRaft.

Its applications have worked through every step of that, and its cleaners too. A variant was then upgraded to Kafka 4.4. Ottla has no
part in making it. The directories are kept in the cache for a week, since transactions and producer ids expire after some weeks.
"""

import pickle
import re
import shutil
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from administration import GROUP_CONFIG, TOPIC_CONFIG
from aged_workload import (
    DAY_MS,
    INTERNAL_TOPICS,
    SEGMENT_BYTES,
    TOPICS,
    TRANSACTION_TIMEOUT_MS,
    State,
    Workload,
)
from broker_client import TIMEOUT_MS
from cluster_client import ClusterClient, Message
from kafka_nodes import CACHE, KafkaCluster, KafkaNode, expect, wait_until
from procedure import LONG_TIMEOUTS
from security import Plaintext

BROKERS, CONTROLLERS = (1, 2, 3), (11, 12, 13)
ZOOKEEPER_HOST, ZOOKEEPER_PORT = 20, 21181
KEYS = LONG_TIMEOUTS | {
    "broker.heartbeat.interval.ms": 500,
    "log.cleaner.backoff.ms": 300,
    "log.cleaner.min.cleanable.ratio": 0.001,
    "log.index.interval.bytes": 256,
    "log.index.size.max.bytes": 4096,
    # Without a delay, Kafka's retention races with the start of its cleaner.
    "log.initial.task.delay.ms": 5000,
    "log.retention.check.interval.ms": 500,
    "log.segment.delete.delay.ms": 1000,
    "metadata.log.max.record.bytes.between.snapshots": 32_768,
    "offsets.topic.segment.bytes": SEGMENT_BYTES,
    "transaction.state.log.segment.bytes": SEGMENT_BYTES,
    # Nothing expires while the directories are in the cache.
    "group.max.session.timeout.ms": DAY_MS,
    "offsets.retention.minutes": 30 * 24 * 60,
    "producer.id.expiration.ms": TRANSACTION_TIMEOUT_MS,
    "transaction.max.timeout.ms": TRANSACTION_TIMEOUT_MS,
    "transactional.id.expiration.ms": TRANSACTION_TIMEOUT_MS,
    "log.message.timestamp.after.max.ms": 400 * DAY_MS,
    # Nobody has removed these lines.
    "replica.lag.max.messages": 4000,
    "zookeeper.connection.timeout.ms": 18_000,
}
KEYS_OF_KAFKA_4 = {"offsets.topic.segment.bytes": None, "transaction.state.log.segment.bytes": None,
                   "share.coordinator.state.topic.num.partitions": 3, "group.share.delivery.count.limit": 10,
                   "share.coordinator.snapshot.update.records.per.snapshot": 2, "share.coordinator.state.topic.prune.interval.ms": 2000}
# The brokers' start script gives these, and their files do not have them.
OVERRIDES = {"log.retention.hours": "-1", "min.insync.replicas": "2"}


def move_by_hand(node: KafkaNode, partition: str) -> Path:
    """Moves a partition's folder to the other log directory of a stopped node, and returns that directory."""
    source, target = sorted(node.directories, key=lambda directory: not (directory / partition).exists())
    (source / partition).rename(target / partition)
    return target


class AgedCluster:
    def __init__(self, cluster: KafkaCluster, release: str) -> None:
        """Makes the directories of this release if the cache lacks them."""
        self.cluster, self.client, self.now_ms = cluster, ClusterClient(cluster), int(time.time() * 1000)
        sources = [Path(__file__), Path(__file__).with_name("aged_workload.py"), str(self.now_ms // (7 * DAY_MS))]
        CACHE.once("aged-3.9", sources, self.migrate)
        if release != "3.9":
            CACHE.once(f"aged-{release}", [CACHE.root / "aged-3.9/state"], lambda: self.upgrade(release))
        self.release = release

    def configure(self, release: str) -> None:
        self.cluster.keys = {}
        keys = KEYS | Plaintext(self.cluster).keys | (KEYS_OF_KAFKA_4 if release != "3.9" else {})
        self.cluster.configure(release, voters=CONTROLLERS, brokers=BROKERS, directory_count=2, keys=keys)
        for node in self.brokers():
            node.keys = {"broker.id": node.id} | dict.fromkeys(OVERRIDES)
            node.kafka_arguments = [word for key, value in OVERRIDES.items() for word in ("--override", f"{key}={value}")]

    def brokers(self) -> list[KafkaNode]:
        return [self.cluster[broker] for broker in BROKERS]

    def start(self, release: str | None = None) -> Workload:
        """Starts Kafka on copies of the cached directories."""
        release = release or self.release
        self.configure(release)
        with CACHE.locked(f"aged-{release}"):
            for node in self.cluster.all_nodes():
                shutil.rmtree(node.data, ignore_errors=True)
                subprocess.run(["cp", "-a", CACHE.root / f"aged-{release}/node-{node.id}", node.data], check=True)
            state = pickle.loads((CACHE.root / f"aged-{release}/state").read_bytes())
        state.resumed_ms = self.now_ms
        self.cluster.start_kafka()
        self.client.elect_preferred_leaders()
        return Workload(self.client, state)

    def store(self, release: str, workload: Workload) -> None:
        for node in self.cluster.all_nodes():
            node.stop_cleanly()
        folder = CACHE.root / f"aged-{release}"
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        for node in self.cluster.all_nodes():
            subprocess.run(["cp", "-a", node.data, folder / f"node-{node.id}"], check=True)
        (folder / "state").write_bytes(pickle.dumps(workload.state))

    def restart(self, node: KafkaNode, meanwhile: Callable[[], object] = lambda: None) -> None:
        node.stop_cleanly()
        meanwhile()
        node.start_kafka().wait_until_ready()
        self.client.elect_preferred_leaders()

    def restart_brokers(self, keys: Message) -> None:
        for node in self.brokers():
            node.keys |= keys
            self.restart(node)

    def start_zookeeper(self) -> subprocess.Popen[bytes]:
        home, host = self.cluster.home / "zookeeper", self.cluster.host(ZOOKEEPER_HOST)
        home.mkdir()
        (home / "zoo.cfg").write_text(f"dataDir={home}\nclientPortAddress={host}\nclientPort={ZOOKEEPER_PORT}\nadmin.enableServer=false\n")
        with open(home / "zookeeper.log", "wb") as log:
            process = subprocess.Popen([*self.cluster.java, "org.apache.zookeeper.server.ZooKeeperServerMain", home / "zoo.cfg"],
                                       stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.cluster.defer(process.kill, before_kill=True)
        self.cluster.defer(process.wait)
        return process

    def migrate(self) -> None:
        """Begins on ZooKeeper, and follows the steps of Kafka's manual to KRaft."""
        cluster = self.cluster
        self.configure("3.9")
        zookeeper, connect = self.start_zookeeper(), {"zookeeper.connect": f"{cluster.host(ZOOKEEPER_HOST)}:{ZOOKEEPER_PORT}"}
        quorum = {"controller.listener.names": None, "controller.quorum.voters": None}
        in_kraft = {node.id: dict(node.keys) for node in self.brokers()}
        for node in self.brokers():
            # With this protocol, topics have no ids, and the coordinators write old versions of their records.
            node.keys |= connect | quorum | {"process.roles": None, "node.id": None, "inter.broker.protocol.version": "2.0",
                                             "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer"}
            node.start_kafka()
        for node in self.brokers():
            node.wait_until_ready()
        self.client.elect_preferred_leaders()
        workload = Workload(self.client, State(self.now_ms, self.now_ms))
        workload.create_topics()
        workload.run_round()
        self.restart_brokers({"inter.broker.protocol.version": "3.9"})
        workload.run_round()

        cluster.id, migration = self.client.metadata()["clusterId"], {"zookeeper.metadata.migration.enable": "true"}
        controllers = [cluster[controller] for controller in CONTROLLERS]
        for node in controllers:
            node.keys = connect | migration | {"inter.broker.listener.name": "CLIENTS"}
            node.format()
            node.start_kafka()
        for node in self.brokers():
            node.keys = {key: value for key, value in node.keys.items() if key not in quorum} | migration
            self.restart(node)
        wait_until(lambda: any("to DUAL_WRITE state" in node.log() for node in controllers), "the controller has migrated the metadata")
        workload.run_round()
        for node in self.brokers():
            node.keys = in_kraft[node.id]
            self.restart(node)
        cluster.stop(*CONTROLLERS)
        for node in controllers:
            node.keys = {}
            node.start_kafka()
        wait_until(lambda: any("POST_MIGRATION" in node.log() for node in controllers), "the migration is finalized")
        zookeeper.kill()

        self.restart(cluster[2], lambda: move_by_hand(cluster[2], "single-1"))
        workload.run_round()
        for path in (directory / "meta.properties" for node in self.brokers() for directory in node.directories):
            expect(re.search(r"(?m)^version=0$", path.read_text()), f"{path} does not show that it comes from ZooKeeper")
        self.store("3.9", workload)

    def upgrade(self, release: str) -> None:
        """Restarts each node with the new release, and then raises the feature levels."""
        workload = self.start("3.9")
        # Kafka 4 has a higher minimum of `segment.bytes`, and another key for small segments.
        sizes = {topic: configs["segment.bytes"] for topic, (_, configs) in TOPICS.items() if "segment.bytes" in configs}
        sizes |= dict.fromkeys(INTERNAL_TOPICS, SEGMENT_BYTES)
        for topic in sizes:
            self.client.alter_configs(TOPIC_CONFIG, topic, {"segment.bytes": None})
        self.configure(release)
        self.cluster.stop(*CONTROLLERS)
        self.cluster.start(*CONTROLLERS)
        for controller in CONTROLLERS:
            self.cluster[controller].wait_until_ready()
        self.restart_brokers({})
        for topic, size in sizes.items():
            self.client.alter_configs(TOPIC_CONFIG, topic, {"internal.segment.bytes": size})

        versions = self.client.to_broker(1, "ApiVersions", 4, {"clientSoftwareName": "operator", "clientSoftwareVersion": "1"})
        levels = {it["name"]: it["maxVersion"] for it in versions["supportedFeatures"] if it["name"] != "kraft.version"}
        updates = [{"feature": name, "maxVersionLevel": level, "upgradeType": 1} for name, level in levels.items()]
        self.client.to_controller("UpdateFeatures", 1, {"featureUpdates": updates, "timeoutMs": TIMEOUT_MS})
        wait_until(lambda: all(self.client.broker(broker).levels() == levels for broker in BROKERS), "all brokers have the new levels")
        self.client.alter_configs(GROUP_CONFIG, "sharers", {"share.auto.offset.reset": "earliest"})
        workload.state.is_kafka_4 = True
        workload.run_round()
        self.restart(self.cluster[1])
        workload.run_round()
        self.store(release, workload)
