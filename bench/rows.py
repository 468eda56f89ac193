"""The rows of the comparison: each is a load on one broker, with its figures. Knows no targets and no ratios."""

import re
import shutil
import subprocess
import time

from generator import RECORD_BYTES
from observed import cpu_seconds, memory_mib
from programs import ROOT
from raw_requests import create_single_replica_topic, produce, wait_until
from single_requests import commits_per_second

LOG4J = ROOT / "tests-clients/java/log4j2.properties"
JVM = ["-Xmx512m", f"-Dlog4j2.configurationFile={LOG4J}"]
RUN_SECONDS_MAX = 900
MIB, GIB = 1 << 20, 1 << 30
# A larger topic is deleted before the next pass writes to it, so that the passes do not fill the disk.
TOPIC_BYTES_MAX = GIB

START, IDLE_MEMORY = "start", "the process: RSS idle, MiB"
PRODUCER, CONSUMER = "ProducerPerformance, 1 KiB", "ConsumerPerformance"
TLS_PRODUCER, TLS_CONSUMER = f"{PRODUCER}, over TLS", f"{CONSUMER}, over TLS"
COMMITS = "commits of an offset, consumers: 1"


class Rows:
    """All rows of one product. Each may run again and again."""

    def __init__(self, broker, another, tools, options):
        self.broker = broker
        self.another = another  # Makes a second, empty broker of the same product.
        self.tools = tools
        self.options = options
        self.seconds = options.seconds
        self.made, self.filled = set(), set()  # Topics.
        self.figures = {}

    def pids(self):
        return [self.broker.process.pid]

    def once(self, name):
        """Runs one row, and returns its figures."""
        self.figures = {}
        self.rows()[name](name)
        return self.figures

    def rows(self):
        """The rows in their order: later ones read the topics of earlier ones, or fill them themselves."""
        return {
            START: self.first_start,
            f"{PRODUCER}, 1 partition": lambda name: self.producer(name, "perf-1", 1),
            f"{PRODUCER}, 100 partitions": lambda name: self.producer(name, "perf-100", 100),
            f"{CONSUMER}, 1 partition": lambda name: self.consumer(name, "perf-1", 1),
            f"{CONSUMER}, 100 partitions": lambda name: self.consumer(name, "perf-100", 100),
            TLS_PRODUCER: lambda name: self.producer(name, "perf-tls", 1, secured=True),
            TLS_CONSUMER: lambda name: self.consumer(name, "perf-tls", 1, secured=True),
            COMMITS: self.commits,
        }

    def first_start(self, name):
        other = self.another()
        try:
            began = time.monotonic()
            other.start()
            create_and_write(other, "first", 1)
            self.figures[f"{name}: to acknowledged produce, s"] = time.monotonic() - began
            time.sleep(1)
            self.figures[IDLE_MEMORY] = memory_mib(other.process.pid, "VmRSS")
        finally:
            other.stop()
            shutil.rmtree(other.home)

    def commits(self, name):
        self.make("commits", 1)
        self.figures[f"{name}: per s"] = commits_per_second(self.broker, "commits", self.seconds)

    def measured(self, name, load):
        """Runs `load`, which returns its records a second and its bytes, and adds the broker's CPU time."""
        before = cpu_seconds(self.broker.process.pid)
        self.figures[f"{name}: records/s"], size = load()
        self.figures[f"{name}: CPU-s per GiB"] = (cpu_seconds(self.broker.process.pid) - before) / size * GIB

    # Kafka's tools.

    def tool(self, main, *arguments):
        done = subprocess.run(
            ["java", *JVM, "-cp", f"{self.tools}/*", f"org.apache.kafka.tools.{main}", *map(str, arguments)],
            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=RUN_SECONDS_MAX)
        if done.returncode:
            raise RuntimeError(f"{main}: {done.stderr[-600:]}{done.stdout[-600:]}")
        return done.stdout

    def place(self, secured):
        """The arguments by which a tool finds the broker, and TLS if asked for."""
        if not secured:
            return ["--bootstrap-server", self.broker.bootstrap]
        config = self.broker.home / "client.properties"
        config.write_text(f"security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={self.broker.authority}\n")
        return ["--bootstrap-server", self.broker.encrypted, "--command-config", config]

    def producer(self, name, topic, partitions, secured=False):
        self.make(topic, partitions)
        records = int(60_000 * self.seconds)

        def load():
            report = self.options.generator.produce(self.place(secured), topic, records, -1)
            return report.rate(), records * RECORD_BYTES
        self.measured(name, load)
        self.filled.add(topic)

    def consumer(self, name, topic, partitions, secured=False):
        if topic not in self.filled:
            written = f"{PRODUCER}, {partitions} partition{'s' * (partitions > 1)}"
            self.producer(TLS_PRODUCER if secured else written, topic, partitions, secured=secured)
        records = int(50_000 * self.seconds)

        def load():
            out = self.options.generator.run("ConsumerPerformance", "--topic", topic, "--num-records", records,
                                             *self.place(secured), "--timeout", 60_000)
            header, line = [row.split(", ") for row in out.strip().splitlines()[-2:]]
            row = {key.strip(): value.strip() for key, value in zip(header, line)}
            return float(row["fetch.nMsg.sec"]), float(row["data.consumed.in.MB"]) * MIB
        self.measured(name, load)

    # Topics.

    def make(self, topic, partitions):
        if sum(file.stat().st_size for log in self.logs_of(topic) for file in log.glob("*.log")) > TOPIC_BYTES_MAX:
            self.delete(topic)
        if topic not in self.made:
            create_and_write(self.broker, topic, partitions)
            self.until_files(topic, partitions)
            self.made.add(topic)

    def delete(self, topic):
        self.tool("TopicCommand", "--bootstrap-server", self.broker.bootstrap, "--delete", "--topic", topic)
        deadline = time.monotonic() + RUN_SECONDS_MAX
        while any(self.logs_of(topic)):
            if time.monotonic() > deadline:
                raise RuntimeError(f"{topic} still has files")
            time.sleep(0.1)
        self.made.discard(topic)
        self.filled.discard(topic)

    def logs_of(self, topic):
        return (log for log in self.broker.data.iterdir() if re.fullmatch(rf"{re.escape(topic)}-\d+(\..*)?", log.name))

    def until_files(self, topic, partitions):
        """Waits until each partition has a segment, so that no row pays for them. Ottla makes them a second after the first record."""
        deadline = time.monotonic() + RUN_SECONDS_MAX
        while sum(any(log.glob("*.log")) for log in self.logs_of(topic)) < partitions:
            if time.monotonic() > deadline:
                raise RuntimeError(f"{topic} has no files")
            time.sleep(0.1)


def create_and_write(broker, topic, partitions):
    """Writes until each partition has taken a record. Kafka needs a moment for that, and syncs its epochs with the first one."""
    create_single_replica_topic(broker, topic, partitions)
    wanted = {(topic, index) for index in range(partitions)}
    wait_until(f"{topic} takes records", lambda: produce(broker, wanted) == wanted, poll_seconds=0.01)
