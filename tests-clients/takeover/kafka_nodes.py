"""Clusters of Apache Kafka in which Ottla can run any node, on the same `server.properties` and the same directories.

Scenarios are written as for `operations/nodes.py`, whose classes these extend:

    def ottla_serves_the_records_of_kafka(cluster):
        cluster.start_kafka("3.9", voters=[1])
        cluster.create_topic("letters", [[1]])
        written = cluster.produce("letters", 100)
        cluster[1].stop_cleanly()
        cluster[1].start_ottla().wait_until_ready()
        expect_equal(cluster.consume("letters"), written, "the records")

    if __name__ == "__main__":
        run(ottla_serves_the_records_of_kafka)
"""

import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).resolve().parents[1] / folder) for folder in (".", "events", "logins", "operations", "wire")]

import nodes
from harness.broker import new_cluster_id
from harness.cache import Cache
from harness.kafka_releases import java_of
from harness.node_slots import WEIGHTS
from nodes import CONSOLE_PORT, HTTP_PORT, Failed, expect, expect_equal, wait_until

__all__ = ["CACHE", "KAFKA", "OTTLA", "Failed", "KafkaCluster", "KafkaNode", "eventually", "expect", "expect_equal", "run", "wait_until"]

CACHE = Cache(nodes.ROOT / "target/cache")
KAFKA, OTTLA = "kafka", "ottla"
# A JVM that shares a busy machine with others starts slowly.
START_SECONDS_MAX = 240
# The second line is that of ZooKeeper mode.
STARTED = re.compile(r"Kafka Server started|\[KafkaServer id=\d+\] started")


def eventually(check, *arguments):
    """Calls `check` until it no longer fails, and returns its result. At the timeout it fails with its own message."""
    deadline = time.monotonic() + nodes.TIMEOUT_SECONDS
    while True:
        try:
            return check(*arguments)
        except Failed:
            if time.monotonic() > deadline:
                raise
            time.sleep(nodes.POLL_SECONDS)


class KafkaNode(nodes.Node):
    """One node. `program` says whether Kafka or Ottla runs it, or ran it last."""

    slots = WEIGHTS[KAFKA]

    def __init__(self, cluster, node_id):
        super().__init__(cluster, node_id)
        self.program = KAFKA
        self.kafka_arguments = []
        # The keys that only Ottla gets, by `--override`. A key that is None is left out.
        self.overrides = {
            "ottla.takeover": "true",
            "ottla.http.listener": f"{self.host}:{HTTP_PORT}",
            "ottla.console.listener": f"{self.host}:{CONSOLE_PORT}",
            "ottla.task.threads": nodes.TASK_THREADS,
        }

    @property
    def is_broker(self):
        return self.id in self.cluster.brokers

    @property
    def is_controller(self):
        return self.id in self.cluster.voters

    @property
    def directories(self):
        """The directories of `log.dirs`. The first has the metadata log."""
        return [self.data / f"disk-{number}" for number in range(1, (self.cluster.directory_count if self.is_broker else 1) + 1)]

    def write_config(self):
        """Writes a file without any key of Ottla: the cluster's keys, and then the node's. A key that is None is left out."""
        cluster = self.cluster
        roles = {"broker": (self.is_broker, f"CLIENTS://{self.address}"),
                 "controller": (self.is_controller, f"CONTROLLER://{self.controller_address}")}
        replicas = min(3, len(cluster.brokers))
        keys = {
            "node.id": self.id,
            "process.roles": ",".join(role for role, (has, _) in roles.items() if has),
            "listeners": ",".join(listener for has, listener in roles.values() if has),
            "listener.security.protocol.map": "CLIENTS:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "inter.broker.listener.name": "CLIENTS" if self.is_broker else None,
            "controller.listener.names": "CONTROLLER",
            "log.dirs": ",".join(map(str, self.directories)),
            "default.replication.factor": replicas,
            "min.insync.replicas": min(2, replicas),
            "offsets.topic.num.partitions": 3,
            "offsets.topic.replication.factor": replicas,
            "transaction.state.log.num.partitions": 3,
            "transaction.state.log.replication.factor": replicas,
            "transaction.state.log.min.isr": min(2, replicas),
            "group.initial.rebalance.delay.ms": 0,
            # Kafka's default is a quarter of the heap that a node gets here.
            "log.cleaner.dedupe.buffer.size": 4 << 20,
        }
        if cluster.is_dynamic:
            keys["controller.quorum.bootstrap.servers"] = ",".join(cluster[i].controller_address for i in cluster.voters)
        else:
            keys["controller.quorum.voters"] = ",".join(f"{i}@{cluster[i].controller_address}" for i in cluster.voters)
        keys |= cluster.keys | self.keys
        self.config.write_text("".join(f"{key}={value}\n" for key, value in keys.items() if value is not None))

    def is_judged(self):
        return self.program == OTTLA

    def command(self):
        if self.program == KAFKA:
            return [*self.cluster.java, "kafka.Kafka", self.config, *self.kafka_arguments]
        overrides = [word for key, value in self.overrides.items() if value is not None for word in ("--override", f"{key}={value}")]
        return [*super().command(), *overrides]

    def format(self, *arguments):
        """Runs `kafka-storage.sh format`."""
        self.write_config()
        command = [*self.cluster.java, "kafka.tools.StorageTool", "format", "-t", self.cluster.id, "-c", self.config, *arguments]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        expect(done.returncode == 0, f"Kafka does not format node {self.id}: {(done.stdout + done.stderr)[-600:]}")

    def start_kafka(self):
        """Starts Kafka and does not wait for it."""
        self.program = KAFKA
        return self.start()

    def start_ottla(self):
        """Starts Ottla and does not wait for it."""
        self.program = OTTLA
        return self.start()

    def wait_until_ready(self, path="/health/ready", seconds=START_SECONDS_MAX):
        def has_started():
            self.expect_running()
            return STARTED.search(self.log())

        if self.program == KAFKA:
            wait_until(has_started, f"Kafka has started on node {self.id}", seconds)
        else:
            super().wait_until_ready(path, seconds)

    def stop_cleanly(self):
        """Sends SIGTERM, after which a JVM exits with 143."""
        expected = 128 + signal.SIGTERM if self.program == KAFKA else 0
        expect_equal(self.stop(), expected, f"the exit code of {self.program} on node {self.id}")

    def kill(self):
        self.stop(signal.SIGKILL)

    def give_back(self, *arguments):
        """Runs `ottla takeover give-back` on the stopped node, and returns what it has printed. Fails unless it succeeds."""
        done = self.cluster.run_ottla("takeover", "give-back", "--config", self.config, *arguments)
        expect(done.returncode == 0, f"give-back on node {self.id} has exited with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout + done.stderr

    def wipe_data(self):
        """Gives the stopped node empty disks, on which Ottla may begin."""
        expect(not self.is_running(), f"the disks of node {self.id} are replaced while it runs")
        self.expect_errors(*nodes.REPLACED_DISK)
        for directory in self.directories:
            if directory.exists():
                shutil.rmtree(directory)
            directory.mkdir(parents=True)
            (directory / "ottla-begin-empty").touch()


class KafkaCluster(nodes.Cluster):
    """`voters` are the controllers, and `brokers` the brokers. A node that is in both lists has both roles."""

    node_type = KafkaNode

    def __init__(self, binary, home, full=False):
        super().__init__(binary, home, full)
        self.id = new_cluster_id()
        self.brokers = list(self.voters)
        self.release, self.java, self.is_dynamic, self.directory_count = None, None, False, 1

    def configure(self, release, voters=(1, 2, 3), brokers=None, is_dynamic=False, directory_count=1, keys=None):
        """Chooses the release and the shape of the cluster. By default each voter is a broker too."""
        self.release, self.java = release, java_of(CACHE, release)
        self.voters, self.brokers = list(voters), list(brokers or voters)
        self.is_dynamic, self.directory_count = is_dynamic, directory_count
        self.keys |= keys or {}

    def errors_of_faults(self):
        """`may_set_aside` is true after any stop of Kafka, which exits with 143. A takeover must set nothing aside all the same."""
        return ()

    def all_nodes(self):
        return [self[node_id] for node_id in sorted({*self.voters, *self.brokers})]

    def format(self, *arguments):
        """Formats every node. The arguments are those of `kafka-storage.sh format`, such as `--release-version`."""
        voters = ",".join(f"{i}@{self[i].controller_address}:{new_cluster_id()}" for i in self.voters)
        for node in self.all_nodes():
            quorum = ["--initial-controllers", voters] if node.is_controller else ["--no-initial-controllers"]
            node.format(*(quorum if self.is_dynamic else []), *arguments)

    def start_kafka(self, release=None, **shape):
        """Starts Kafka on every node, and waits for it. With a release it first calls `configure` and `format`."""
        if release:
            self.configure(release, **shape)
            self.format()
        for node in self.all_nodes():
            node.start_kafka()
        for node in self.all_nodes():
            node.wait_until_ready()

    def bootstrap(self, via=None):
        return super().bootstrap(via or [node.id for node in self.running() if node.is_broker])


def run(*scenarios, side_by_side=1):
    """Runs the scenarios as `nodes.run` does, by default one at a time, since each has several JVMs."""
    nodes.run(*scenarios, side_by_side=side_by_side, cluster_type=KafkaCluster, all_need=["plain"])
