"""Two brokers of Apache Kafka as the source of a link. Applications reach them through a firewall, on a listener of their own."""

import signal
import subprocess

from confluent_kafka import ElectionType, KafkaException
from firewall import Firewall
from kafka_nodes import KafkaCluster, wait_until
from nodes import RESPONSE_SECONDS
from running_clients import session_timeout_keys

BROKERS = (1, 2)
ZOOKEEPER_PORT = 21181
KEYS = {
    "log.cleaner.backoff.ms": 500,
    # One of the two brokers may be down.
    "min.insync.replicas": 1,
    "transaction.state.log.min.isr": 1,
}
WITHOUT_KRAFT = dict.fromkeys(("node.id", "process.roles", "controller.listener.names", "controller.quorum.voters"))


class SourceKafka:
    def __init__(self, cluster: KafkaCluster, release: str, has_zookeeper: bool) -> None:
        self.cluster = cluster
        cluster.configure(release, voters=[] if has_zookeeper else BROKERS[:1], brokers=BROKERS, keys=KEYS)
        self.firewall = Firewall(cluster, "CLIENTS")
        if has_zookeeper:
            cluster.keys |= WITHOUT_KRAFT | {"zookeeper.connect": self.start_zookeeper(), "zookeeper.session.timeout.ms": 10_000,
                                             "zookeeper.connection.timeout.ms": 120_000}
            for broker in BROKERS:
                cluster[broker].keys["broker.id"] = broker
        else:
            cluster.keys |= session_timeout_keys(cluster)
            cluster.format()
        cluster.start_kafka()

    def start_zookeeper(self) -> str:
        """Returns its address."""
        home, host = self.cluster.home / "zookeeper", self.cluster.host(BROKERS[0])
        home.mkdir()
        (home / "zoo.cfg").write_text(f"dataDir={home}\nclientPortAddress={host}\nclientPort={ZOOKEEPER_PORT}\nadmin.enableServer=false\n")
        with open(home / "zookeeper.log", "wb") as log:
            process = subprocess.Popen([*self.cluster.java, "org.apache.zookeeper.server.ZooKeeperServerMain", home / "zoo.cfg"],
                                       stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.cluster.defer(lambda: (process.kill(), process.wait()), before_kill=True)
        return f"{host}:{ZOOKEEPER_PORT}"

    def kill_second_broker(self, topic: str) -> None:
        """Returns once the first broker leads all partitions of the topic."""
        self.cluster[BROKERS[1]].stop(signal.SIGKILL)
        wait_until(lambda: {leader for leader, _ in self.cluster.partitions(topic)} == {BROKERS[0]}, "the first broker leads")

    def restart_second_broker(self, topic: str) -> None:
        """Returns once it leads a partition of the topic again."""
        def leads() -> bool:
            admin = self.cluster.admin()
            try:
                admin.elect_leaders(ElectionType.PREFERRED, None).result(RESPONSE_SECONDS)
            except (KafkaException, TimeoutError):
                return False
            return BROKERS[1] in {leader for leader, _ in self.cluster.partitions(topic)}

        self.cluster[BROKERS[1]].start_kafka().wait_until_ready()
        wait_until(lambda: {len(isr) for _, isr in self.cluster.partitions(topic)} == {len(BROKERS)}, "the ISRs are full")
        wait_until(leads, "the second broker leads again")
