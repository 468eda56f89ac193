"""The suites of engines such as Flink and Spark, whose applications read from the broker and write to it."""

from .broker import free_port
from .cache import HERE
from .suite import OurProgram

# Flink and Spark use reflection on these packages of Java itself.
OPENED = [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in (
    "java.io", "java.lang", "java.lang.invoke", "java.lang.reflect", "java.net", "java.nio", "java.util", "java.util.concurrent",
    "java.util.concurrent.atomic", "sun.nio.ch", "sun.nio.cs", "sun.security.action", "sun.util.calendar")]


class Connect(OurProgram):
    name = "connect"
    client = "Kafka Connect"
    version = "4.4.0"
    language = "Java"
    exercises = ("a distributed worker with file source and sink, its configuration, offsets and status in compacted "
                 "topics; broker and worker killed; pause, resume, offsets, delete")

    program = "connect_checks.py"

    def prepare(self, cache):
        cache.with_jars("connect")
        cache.with_python()

    def command(self, run):
        log4j = HERE / "java" / "log4j2.properties"
        return [run.cache.with_python(), HERE / "python" / self.program, run.cache.jars("connect"), log4j, free_port()]


class ConnectExactlyOnce(Connect):
    name = "connect-exactly-once"
    exercises = ("an exactly-once source that numbers its records, while three brokers in turn and the worker are killed: who reads committed records is "
                 "given each one once, in order")
    program = "connect_exactly_once.py"
    properties = {"transaction.abort.timed.out.transaction.cleanup.interval.ms": "1000"}
    waits_mostly = True
    is_for_clusters = True
    seconds_max = 600
    kills = 3

    def command(self, run):
        return ["env", f"KILLS={self.kills}", *super().command(run)]


class Streams(OurProgram):
    name = "streams"
    client = "Kafka Streams"
    version = "4.4.0"
    language = "Java"
    exercises = ("a join, a repartitioned count by window, stores with changelogs, under both group protocols: every record "
                 "counted once while instances come and go and the broker is killed; groups described, listed, deleted")
    # Members learn of their tasks with a heartbeat. The defaults of both products are made for larger groups.
    properties = {
        "group.streams.heartbeat.interval.ms": "500",
        "group.streams.initial.rebalance.delay.ms": "500",
        "group.streams.min.heartbeat.interval.ms": "500",
        "group.streams.min.session.timeout.ms": "6000",
        "group.streams.num.standby.replicas": "1",
        "group.streams.session.timeout.ms": "6000",
        "transaction.state.log.num.partitions": "4",
    }
    kills = 1

    def prepare(self, cache):
        cache.with_streams_program()

    def command(self, run):
        log4j = HERE / "java" / "log4j2.properties"
        return ["env", f"KILLS={self.kills}", "java", "-Xmx768m", f"-Dlog4j2.configurationFile={log4j}", "-cp",
                run.cache.with_streams_program(), "StreamsChecks"]


class StreamsOverCluster(Streams):
    name = "streams-cluster"
    is_for_clusters = True
    exercises = "the same on three brokers, each of which is killed in turn"
    properties = Streams.properties | {"transaction.state.log.min.isr": "2", "transaction.state.log.replication.factor": "3"}
    kills = 3


class Flink(OurProgram):
    name = "flink"
    client = "Flink's connector for Kafka"
    version = "5.0.0 for Flink 2.2.1"
    language = "Java"
    exercises = "a job with an exactly-once sink, while the broker is killed and the job itself fails: each record is copied once"
    # With fewer partitions a killed broker has less to recover.
    properties = {"transaction.state.log.num.partitions": "4"}
    program = "FlinkExactlyOnce"

    def class_path(self, cache):
        return cache.with_flink_program()

    def prepare(self, cache):
        self.class_path(cache)

    def command(self, run):
        log4j = HERE / "java" / "log4j2.properties"
        return ["env", "CHECK_SECONDS_MAX=500", "java", "-Xmx1g", *OPENED, f"-Dlog4j2.configurationFile={log4j}", "-cp",
                self.class_path(run.cache), self.program]


class Spark(Flink):
    name = "spark"
    client = "Spark's connector for Kafka"
    version = "4.3.0"
    exercises = "a table and a stream of what was committed, beside transactions that were aborted; the stream goes on from its checkpoint"
    program = "SparkReadsCommitted"

    def class_path(self, cache):
        return cache.with_spark_program()
