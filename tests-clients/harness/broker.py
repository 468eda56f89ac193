"""The broker under test: start, kill, restart, stop. One class per product, one life cycle.

Knows nothing of clients. A test gets `bootstrap` (its address) and `data` (its log directory).
"""

import base64
import fcntl
import os
import random
import signal
import socket
import subprocess
import tempfile
import time
from pathlib import Path

from .build_options import QUICK_JAVA
from .node_slots import WEIGHTS
from .teardown import SET_ASIDE, Teardown

# As long as a start takes on a busy machine. A broker that has exited is noticed at once.
READY_SECONDS_MAX = 180
READY_LOOK_SECONDS = 0.05
STOP_SECONDS_MAX = 90
# Servers run many tasks at once. On a machine with two cores a node would by default run one.
TASK_THREADS = "4"
# By default each new log directory fills 64 MiB with zeros. Benchmarks, and the tests of disks and memory, keep that default.
SMALL_JOURNAL = {"ottla.journal.file.bytes": str(1 << 20)}

# Both products read these properties; a suite may add to them. The tests of other projects expect node 0 and four partitions
# by default.
PROPERTIES = {
    "node.id": "0",
    "process.roles": "broker,controller",
    "controller.listener.names": "CONTROLLER",
    "num.partitions": "4",
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.replication.factor": "1",
    "offsets.topic.num.partitions": "8",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "share.coordinator.state.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
}


# Below the range from which the kernel chooses, so that no outgoing connection and no other program takes a port before its broker.
PORTS = range(22000, 29000)
GIVEN_PORTS = set()
# Some suites choose ports in processes of their own. Each process locks the byte of a port in this file until it ends.
PORT_LOCKS = os.open(Path(tempfile.gettempdir()) / f"ottla-test-ports-{os.getuid()}", os.O_RDWR | os.O_CREAT, 0o600)


def free_port():
    """No port is given twice, because a suite may bind its port much later, or again after a restart."""
    for port in random.sample(PORTS, len(PORTS)):
        if port not in GIVEN_PORTS and reserve_port(port) and port_is_free(port):
            GIVEN_PORTS.add(port)
            return port
    raise RuntimeError(f"no port from {PORTS[0]} to {PORTS[-1]} is free")


def reserve_port(port: int) -> bool:
    try:
        fcntl.lockf(PORT_LOCKS, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
    except OSError:
        return False
    return True


def port_is_free(port):
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True


# Each process makes keys and certificates of its own, so that none replaces those of a suite that another one runs.
KEYS = Path(__file__).resolve().parents[2] / "target" / "tests-clients" / f"keys-{os.getpid()}"
# Where the suite `logins` keeps the keys that sign tokens. Kafka reads only a key file that its JVM was told of.
LOGIN_KEYS = KEYS / "logins"
# Where a suite may give tokens to brokers, and the keys that sign these tokens. Kafka asks only there, too.
PROVIDER = f"https://localhost:{free_port()}"


def fill(value, places):
    for name, place in places.items():
        value = value.replace(name, place)
    return value


def with_listeners(**further):
    """The properties of a broker with more listeners than the harness's own. Each is given by its name, as an address and a protocol."""
    listeners = ",".join(["PLAINTEXT://{bootstrap}", *(f"{name}://{address}" for name, (address, _) in further.items())])
    protocols = "".join(f",{name}:{protocol}" for name, (_, protocol) in further.items())
    return {
        "listeners": f"{listeners},CONTROLLER://{{controller}}",
        "advertised.listeners": listeners,
        "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT{protocols}",
        "inter.broker.listener.name": "PLAINTEXT",
    }


class Broker:
    """One node on a fixed port and data directory, so that a restart is the same broker again."""

    name = None
    # The address of /metrics, if the broker has it.
    http = ""
    host = "127.0.0.1"
    # Comes before the command, to run it in another network namespace.
    inside = ()

    def __init__(self, home: Path, properties=None, port=None):
        self.home = home
        self.data = home / "data"
        self.port = port or free_port()
        self.bootstrap = f"{self.host}:{self.port}"
        self.process = None
        # A test with several brokers gives them all the same one before they start.
        self.teardown: Teardown = Teardown()
        self.brokers = [self]
        home.mkdir(parents=True)
        controller = free_port()
        self.controller = f"127.0.0.1:{controller}"
        settings = PROPERTIES | {
            "listeners": f"PLAINTEXT://{self.bootstrap},CONTROLLER://127.0.0.1:{controller}",
            "advertised.listeners": f"PLAINTEXT://{self.bootstrap}",
            "controller.quorum.voters": f"0@127.0.0.1:{controller}",
            "log.dirs": str(self.data),
        } | (properties or {})
        # A single broker may get others beside it later (kraft.version 1).
        self.is_alone = "," not in settings["controller.quorum.voters"]
        self.is_controller = "controller" in settings["process.roles"]
        if self.is_alone:
            settings["controller.quorum.bootstrap.servers"] = settings.pop("controller.quorum.voters").split("@")[1]
        # `environment.NAME` is an environment variable of the process, not a property.
        prefix = "environment."
        self.environment = {key.removeprefix(prefix): settings.pop(key) for key in list(settings) if key.startswith(prefix)}
        self.config = home / "server.properties"
        places = {"{data}": str(self.data), "{bootstrap}": self.bootstrap, "{controller}": self.controller}
        self.settings = {key: fill(value, places) for key, value in settings.items()}
        self.config.write_text("".join(f"{key}={value}\n" for key, value in self.settings.items()))

    def command(self):
        raise NotImplementedError

    def start(self):
        self.launch()
        self.wait_until_ready()

    def launch(self):
        self.process = self.teardown.start(self.home.name, [*self.inside, *self.command()], self.home / "broker.log",
                                           is_judged=self.name == "ottla", slots=WEIGHTS[self.name], env=os.environ | self.environment)

    def wait_until_ready(self):
        deadline = time.monotonic() + READY_SECONDS_MAX
        while not self.answers():
            if self.process.poll() is not None:
                raise RuntimeError(f"{self.name} exited with {self.process.returncode} at start: {self.last_words()}")
            if time.monotonic() > deadline:
                raise RuntimeError(f"{self.name} is not ready after {READY_SECONDS_MAX} s: {self.last_words()}")
            time.sleep(READY_LOOK_SECONDS)

    def answers(self):
        """Whether the broker answers a Metadata request (v1, no topics), and names a broker in it."""
        request = bytes.fromhex("0003" "0001" "00000001" "ffff" "00000000")
        try:
            with socket.create_connection((self.host, self.port), timeout=2) as connection:
                connection.sendall(len(request).to_bytes(4, "big") + request)
                answer = connection.recv(4096)
        except OSError:
            return False
        # The answer begins with the frame length, the correlation id and the number of brokers.
        return len(answer) >= 12 and int.from_bytes(answer[8:12], "big") > 0

    def kill(self):
        """SIGKILL: data that the process has written stays in the page cache, everything else is lost."""
        # On a busy machine the ISR may have shrunk to this broker, which cannot know afterwards what was committed.
        self.teardown.expect_errors(*SET_ASIDE)
        self.process.kill()
        self.process.wait()

    def kill_and_restart(self):
        self.kill()
        self.start()

    def stop_and_restart(self):
        if self.stop() is None:
            raise RuntimeError(f"{self.name} is still running {STOP_SECONDS_MAX} s after SIGTERM")
        self.start()

    def stop(self):
        """Sends SIGTERM. Returns the exit code, or None if the process had to be killed."""
        if self.process is None or self.process.poll() is not None:
            return self.process and self.process.returncode
        self.process.send_signal(signal.SIGTERM)
        try:
            return self.process.wait(STOP_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            self.kill()
            return None

    def last_words(self):
        return (self.home / "broker.log").read_text(errors="replace")[-600:]


def new_cluster_id():
    """The id must not begin with a dash: Kafka's tool would read it as an option."""
    return base64.urlsafe_b64encode(b"a" + os.urandom(15)).decode().rstrip("=")


def format_by_kafka(java, broker, cluster, *arguments):
    """Runs `kafka-storage.sh format`, also for a broker of Ottla. `java` is the beginning of a command that runs Kafka's classes."""
    kind = ["--standalone"] if broker.is_alone and broker.is_controller else []
    subprocess.run([*java, "kafka.tools.StorageTool", "format", "-t", cluster, "-c", broker.config, *kind, *arguments],
                   check=True, capture_output=True, stdin=subprocess.DEVNULL)


class Kafka(Broker):
    """Apache Kafka from plain jars: the oracle that every suite has to pass first."""

    name = "kafka"
    version = "4.4.0"
    # Enough memory for tests, with the clients on the same machine.
    SMALL_JVM = ("-Xmx512m", "-Xms256m", "-XX:+UseSerialGC")
    # Without its second compiler Kafka is ready after 5 s of processor time, not 9. Not for measurements.
    QUICK_JVM = (*SMALL_JVM, *QUICK_JAVA)
    # The options of Kafka's own start scripts (bin/kafka-server-start.sh and bin/kafka-run-class.sh).
    DEFAULT_JVM = ("-Xmx1G", "-Xms1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
                   "-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent")

    def __init__(self, jars: Path, log4j: Path, home: Path, properties=None, port=None, jvm=QUICK_JVM, cluster_id=None):
        super().__init__(home, properties, port)
        self.java = self.with_classes(jars, log4j, jvm)
        self.format(cluster_id or new_cluster_id())

    @classmethod
    def with_classes(cls, jars, log4j, jvm=QUICK_JVM):
        """The beginning of a command that runs a class of Kafka."""
        allowed = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={(LOGIN_KEYS / 'keys.json').as_uri()},{PROVIDER}/token,{PROVIDER}/keys"
        return ["java", *jvm, allowed, f"-Dlog4j2.configurationFile={log4j}", "-cp", f"{jars}/*"]

    def format(self, cluster):
        format_by_kafka(self.java, self, cluster)

    def command(self):
        return [*self.java, "kafka.Kafka", self.config]


class Ottla(Broker):
    name = "ottla"

    def __init__(self, binary: Path, home: Path, properties=None, port=None):
        self.http = f"127.0.0.1:{free_port()}"
        own = {"ottla.http.listener": self.http, "ottla.console.listener": "127.0.0.1:0"}
        own["ottla.task.threads"] = TASK_THREADS
        super().__init__(home, own | (properties or {}), port)
        self.binary = binary

    def command(self):
        return [self.binary, "server", "--config", self.config]
