"""The list of suites: what each needs, how it is started, how its report is read. `suite.py` has their base class."""

import json
import os
import runpy
import shutil
import threading

from . import librdkafka, results
from .broker import KEYS, LOGIN_KEYS, PROVIDER, free_port, port_is_free, with_listeners
from .cache import HERE, LIBRDKAFKA, RDKAFKA, RSKAFKA, NotHere, runtime
from .canaries import KEY_PASSWORD, NODE_PASSWORD, PASSWORD, TOKEN_KEY
from .console import Console, ConsoleBehindNginx, SignOn
from .containers import CONTAINER_SUITES
from .engines import Connect, ConnectExactlyOnce, Flink, Spark, Streams, StreamsOverCluster
from .examples import Examples
from .handover import Handover, HandoverToKafka
from .kafka_tiering import QUICK_TIERING, plugin_properties
from .keycloak import KeycloakRecipe
from .levels import NewLevels, NewLevelsOfFormatted
from .links import LINK_SUITES
from .monitoring import MONITORING_SUITES
from .operations import Guides, KerberosOperations, MountOperations, NamespaceOperations, Operations, ProxyOperations, RawOperations, Schemathesis, ToolOperations, Upgrade
from .packages import PACKAGE_SUITES
from .racks import FollowerReads, FollowerReadsBesideKafka, FollowerReadsFromKafka, FollowerReadsKilled
from .registry import REGISTRY_SUITES
from .results import FAILED, NOT_APPLICABLE, Check
from .runtimes import RUNTIME_SUITES
from .suite import OurProgram, Suite
from .tables import TABLE_SUITES, GuideWithDuckdb, GuideWithServiceUser
from .takeover import TAKEOVER_SUITES
from .tiering import TIERING_SUITES

BEHAVIOUR = ("acks 0, 1 and all; every codec; keys, headers, timestamps, nulls; 900 KiB and empty values; groups with "
             "members that join and leave; committed offsets across SIGKILL; seek by time; errors")

# A small machine runs one task at a time, so some suites do that too. Kafka ignores the key.
ONE_TASK_THREAD = {"ottla.task.threads": "1"}


class Kcat(OurProgram):
    name = client = "kcat"
    version = "1.7.1 (Debian)"
    language = "C"
    exercises = "metadata, produce, consume, keys, headers, nulls, codecs, offsets and timestamps, a balanced group"

    def prepare(self, cache):
        for command, package in (("kcat", "kcat"), ("curl", "curl")):
            if shutil.which(command) is None:
                raise NotHere(f"no `{command}` on this machine (Debian: {package})")

    def command(self, run):
        return ["bash", HERE / "shell" / "kcat.sh"]


class KafkaTools(OurProgram):
    name = "kafka-tools"
    client = "Kafka's console tools"
    version = "4.4.0"
    language = "Java"
    exercises = ("topics, console producer and consumer, consumer groups with reset-offsets, get-offsets, "
                 "delete-records, configs, dump-log of the broker's own segment file")

    def prepare(self, cache):
        cache.with_jars("tools")

    def command(self, run):
        return ["bash", HERE / "shell" / "kafka-tools.sh", run.cache.jars("tools")]


class ConfluentKafka(OurProgram):
    name = client = "confluent-kafka"
    version = "2.16.2"
    language = "Python (librdkafka)"
    exercises = BEHAVIOUR

    def prepare(self, cache):
        cache.with_python()

    def command(self, run):
        return [run.cache.with_python(), HERE / "python" / "confluent_checks.py"]


class ConfluentKafkaOverCluster(ConfluentKafka):
    name = "confluent-kafka-cluster"
    is_for_clusters = True
    waits_mostly = True
    exercises = "three brokers, each of which is killed in turn: an idempotent producer goes on, and a group reads each record once, in order"

    def command(self, run):
        return [run.cache.with_python(), HERE / "python" / "cluster_checks.py"]


class PlantedFaults(ConfluentKafka):
    name = "teardown"
    client, version, language = "both harnesses", "this checkout", "Python"
    exercises = "a panic, an unexpected exit, an undeclared ERROR and a secret in a log each fail a test; verdicts; the limit on nodes"
    needs_broker = False
    waits_mostly = True

    def command(self, run):
        return [run.cache.with_python(), HERE / "teardown" / "planted_faults.py", run.ottla, run.home]


class KafkaPython(OurProgram):
    name = client = "kafka-python"
    properties = ONE_TASK_THREAD
    version = "3.0.13"
    language = "Python"
    exercises = BEHAVIOUR

    def prepare(self, cache):
        cache.with_python()

    def command(self, run):
        return [run.cache.with_python(), HERE / "python" / "kafka_python_checks.py"]


class KafkaPythonOwn(Suite):
    name = "kafka-python-own"
    client = "kafka-python"
    version = "3.0.13"
    language = "Python"
    exercises = "its own integration tests, from its source distribution"
    properties = {"group.min.session.timeout.ms": "1000"}

    def prepare(self, cache):
        cache.with_kafka_python_tests()

    def checks(self, run):
        source = run.cache.with_kafka_python_tests()
        report = run.home / "report.xml"
        left_out = [part for pattern in run.excused.left_out()
                    for part in ("--deselect", f"test/integration/{pattern.replace('::', '.py::', 1)}")]
        _, code = run.output(
            [run.cache.with_python(), "-m", "pytest", "-p", "no:cacheprovider", "-p", "kafka_python_mended", "-q", "--timeout=120",
             f"--junit-xml={report}", *left_out,
             *(f"test/integration/test_{part}_integration.py" for part in ("admin", "consumer", "producer"))],
            cwd=source, seconds_max=self.seconds_max,
            KAFKA_VERSION="4.3", KAFKA_URI=f"kafka://{run.broker.bootstrap}", KAFKA_ROOT=str(source),
            PYTHONPATH=f"{source}:{HERE / 'python'}")
        if not report.exists():
            return [Check("runs to its end", FAILED, f"exit {code}, see {run.home}")]
        checks = [self.by_version(check) for check in results.of_pytest(report, code)]
        return checks + [Check(pattern, NOT_APPLICABLE, run.excused.reason(pattern, "not run"))
                         for pattern in run.excused.left_out()]

    @staticmethod
    def by_version(check):
        """A test that has skipped itself because it is for brokers older than 4.4 does not apply."""
        if "KAFKA_VERSION <" in check.reason:
            return Check(check.name, NOT_APPLICABLE, "for brokers of an older Kafka, skips itself")
        return check


class KafkaJs(OurProgram):
    name = client = "kafkajs"
    properties = ONE_TASK_THREAD
    version = "2.2.4"
    language = "JavaScript"
    exercises = BEHAVIOUR

    def prepare(self, cache):
        cache.with_node()

    def command(self, run):
        return ["node", HERE / "node" / "kafkajs_checks.js", run.cache.with_node()]


class Platformatic(KafkaJs):
    name = "platformatic"
    client = "@platformatic/kafka"
    version = "2.20.0"
    exercises = "acks, codecs, headers, nulls, idempotence, offsets, groups across SIGKILL, admin of topics, configs, groups"

    def command(self, run):
        return ["node", HERE / "node" / "platformatic_checks.mjs", run.cache.with_node()]


class FranzGo(OurProgram):
    name = client = "franz-go"
    version = "1.22.6"
    language = "Go"
    exercises = BEHAVIOUR
    program = "franz"

    def prepare(self, cache):
        cache.with_go_program(self.program)

    def command(self, run):
        return [run.cache.with_go_program(self.program)]


class Sarama(FranzGo):
    name = client = "sarama"
    version = "1.63.0"
    program = "sarama"


class Monitors(FranzGo):
    name = program = "monitors"
    client = "franz-go and sarama, as kminion and kafka_exporter use them"
    version = "1.22.6, 1.63.0"
    exercises = ("what monitors of consumers ask: configs, log directories, groups, lag; `__consumer_offsets` read and its "
                 "records taken apart, tombstones too; an end to end probe")


class JavaClient(OurProgram):
    name = "java"
    client = "kafka-clients"
    version = "4.4.0"
    language = "Java"
    exercises = (BEHAVIOUR + "; static members, cooperative-sticky, group.protocol=consumer; admin of topics, configs, records, "
                 "offsets, groups")
    waits_mostly = True  # A killed member is given up after 45 s.

    def prepare(self, cache):
        cache.with_java_programs()

    def command(self, run):
        log4j = HERE / "java" / "log4j2.properties"
        return ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", f"-Dlog4j2.configurationFile={log4j}",
                "-cp", run.cache.with_java_programs(), "JavaClientChecks"]


class ShareGroups(JavaClient):
    name = "share-groups"
    client = "kafka-clients, KafkaShareConsumer"
    exercises = ("share groups: accepted, released and rejected; ten members that are killed at random, the broker too: each record "
                 "comes until it is acknowledged, and never after that")

    def command(self, run):
        return [*super().command(run)[:-1], "ShareGroup"]


class ShareGroupsOverCluster(ShareGroups):
    name = "share-groups-cluster"
    is_for_clusters = True
    exercises = "the same on three brokers, each of which is killed in turn"


class RollingRestart(JavaClient):
    name = "rolling-restart"
    exercises = ("members of a group, static ones too, are restarted one by one in the consumer protocol and then back in the classic one, "
                 "while records flow: each is consumed once")
    # Members of the consumer protocol learn of a change with a heartbeat.
    properties = {"group.consumer.heartbeat.interval.ms": "500", "group.consumer.min.heartbeat.interval.ms": "500"}

    def command(self, run):
        return [*super().command(run)[:-1], "RollingRestart"]


class SchemaRegistry(JavaClient):
    name = "schema-registry"
    client = "kafka-clients, as Confluent's Schema Registry uses it"
    exercises = "a compacted topic of one partition as a store: made and verified, read to its end, written and followed, killed"

    def command(self, run):
        return [*super().command(run)[:-1], "SchemaRegistryStore"]


class Karapace(OurProgram):
    name = "karapace"
    client = "confluent-kafka, as Karapace uses it"
    version = "2.16.2"
    language = "Python (librdkafka)"
    exercises = "a compacted topic of one partition as a store, across SIGKILL; a group of type `sr` that chooses a master"

    def prepare(self, cache):
        cache.with_python()
        cache.with_jars("clients")

    def command(self, run):
        jar = next(run.cache.jars("clients").glob("kafka-clients-*.jar"))
        return [run.cache.with_python(), HERE / "python" / "karapace_checks.py", jar]


class CrateTests(Suite):
    """The own tests of a client in Rust, from its published crate."""

    exercises = "its own tests, from the published crate"

    def programs(self, cache):
        raise NotImplementedError

    def where(self, broker):
        """The environment variables by which the tests find the broker."""
        raise NotImplementedError

    def prepare(self, cache):
        self.programs(cache)

    def checks(self, run):
        checks = []
        for program, path in sorted(self.programs(run.cache).items()):
            left_out = [pattern.split("::", 1)[1] for pattern in run.excused.left_out()
                        if pattern.startswith(f"{program}::")]
            skip = [part for name in left_out for part in ("--skip", name)]
            text, code = run.output([path, "--test-threads=2", "--exact", *skip], name=program,
                                    seconds_max=self.seconds_max, **self.where(run.broker))
            found = results.of_cargo_test(program, text)
            if not found or (code != 0 and all(check.outcome != FAILED for check in found)):
                found.append(Check(f"{program} runs to its end", FAILED, f"exit {code}, see {run.home}"))
            checks += found
            checks += [Check(f"{program}::{name}", NOT_APPLICABLE, run.excused.reason(f"{program}::{name}", "not run"))
                       for name in left_out]
        return checks


class RdkafkaOwn(CrateTests):
    name = "rdkafka-own"
    client = "rdkafka"
    version = RDKAFKA
    language = "Rust (librdkafka)"
    properties = {"num.partitions": "3"}
    port = 9092  # One of its tests expects the broker on this port.

    def programs(self, cache):
        return cache.with_rdkafka_tests()

    def where(self, broker):
        return {"KAFKA_HOST": broker.bootstrap}

    def checks(self, run):
        checks = super().checks(run)
        if run.broker.port == self.port:
            return checks
        return [Check(check.name, results.NOT_RUN, "port 9092, which it expects, is taken")
                if check.name == "test_metadata::test_metadata" else check for check in checks]


class RskafkaOwn(CrateTests):
    name = "rskafka-own"
    client = "rskafka"
    version = RSKAFKA
    language = "Rust"
    exercises = "its own tests but those beside a JVM and librdkafka, from the published crate"
    properties = {"auto.create.topics.enable": "false"}

    def programs(self, cache):
        return cache.with_rskafka_tests()

    def where(self, broker):
        return {"TEST_INTEGRATION": "1", "TEST_BROKER_IMPL": "kafka", "KAFKA_CONNECT": broker.bootstrap}


class LibrdkafkaOwn(Suite):
    name = "librdkafka-own"
    client = "librdkafka"
    version = LIBRDKAFKA
    language = "C, C++"
    exercises = "those of its own tests that ask a broker, and need neither three of them nor an authorizer"
    # Its tests expect members that subscribe one after the other to share the first generation.
    properties = {"group.initial.rebalance.delay.ms": "1000", "group.min.session.timeout.ms": "1000"}
    waits_mostly = True

    def prepare(self, cache):
        cache.with_librdkafka_tests()

    def checks(self, run):
        return librdkafka.checks(run.cache.with_librdkafka_tests(), run, run.full)


class OttlaCommands(Suite):
    name = "ottla-commands"
    client = "Ottla's own commands"
    version = "this checkout"
    language = "Rust"
    exercises = ("`ottla topic`, `produce`, `consume`, `group`, `transaction`, `config`, `acl`, `user`, `quota`, "
                 "`plan`, `apply`, `export`, `bench` and `cluster`, which speak to any Kafka")
    # Access control entries need an authorizer; this one refuses nobody.
    properties = {"allow.everyone.if.no.acl.found": "true",
                  "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}

    def prepare(self, cache):
        if "OTTLA_COMMAND_TESTS" not in os.environ:
            runtime("cargo", "cargo")

    def checks(self, run):
        """The variable OTTLA_COMMAND_TESTS may name the compiled tests, so that the suite need not wait for cargo's lock."""
        # This is the build of `cargo xtask test`. With another profile or fewer packages, everything would be built once more.
        program = ["cargo", "test", "-q", "--profile", "ci", "--workspace", "--test", "commands", "--"]
        if compiled := os.environ.get("OTTLA_COMMAND_TESTS"):
            program = [os.path.abspath(compiled)]

        crate = HERE.parent / "crates/cli"
        text, code = run.output([*program, "--format", "pretty", "--skip", "simulated::"], seconds_max=self.seconds_max, cwd=crate,
                                CARGO_MANIFEST_DIR=str(crate), OTTLA_TEST_BOOTSTRAP=run.broker.bootstrap)
        checks = results.of_cargo_test("commands", text)
        if not checks or (code != 0 and all(check.outcome != FAILED for check in checks)):
            checks.append(Check("runs to its end", FAILED, f"exit {code}, see {run.home}"))
        return checks


class Prometheus(OurProgram):
    name = "prometheus"
    client = "prometheus_client, and confluent-kafka for traffic"
    version = "0.27.0"
    language = "Python"
    exercises = ("`/metrics` in both text formats, read by Prometheus' own reader for Python, whose OpenMetrics is strict; "
                 "a group's lag beside what its consumer reckons")

    def prepare(self, cache):
        cache.with_python()

    def command(self, run):
        return [run.cache.with_python(), HERE / "python" / "prometheus_checks.py"]


class Alerts(OurProgram):
    name = "alerts"
    client = "promtool"
    version = "2.42 (Debian)"
    language = "Go"
    exercises = "every shipped alert fires, and none for two healthy clusters beside a Kafka; the filters of the dashboard"
    needs_broker = False
    waits_mostly = True

    def prepare(self, cache):
        runtime("promtool", "prometheus")
        cache.with_python()

    def command(self, run):
        return [run.cache.with_python(), HERE / "python" / "alert_checks.py"]


def limit_properties(name="PROPERTIES"):
    """Reads the properties from `wire/limits.py`, which stands beside the scenes that need them."""
    found = runpy.run_path(str(HERE / "wire" / "limits.py"))
    return found[name]


def make_login_certificates(lock=threading.Lock(), made=threading.Event()):
    """Makes the certificates once in a run, because suites that run side by side share them."""
    with lock:
        if not made.is_set():
            runpy.run_path(str(HERE / "logins" / "certificates.py"))["make_certificates"](LOGIN_KEYS)
            made.set()


class Wire(OurProgram):
    client = "raw requests of ours"
    version = "Kafka's schemas 4.4.0"
    language = "Python (sockets)"
    waits_mostly = True
    program = "wire_checks.py"

    def prepare(self, cache):
        cache.with_python()
        cache.with_jars("clients")

    def command(self, run):
        jar = next(run.cache.jars("clients").glob("kafka-clients-*.jar"))
        return [run.cache.with_python(), HERE / "wire" / self.program, jar, self.name]


class WireDefaults(Wire):
    name = "wire-defaults"
    exercises = "the description of each config of a broker that has the default interval of retention, and no records"


class WireWithoutRetention(Wire):
    """The records are dated 2023, so Ottla's first retention pass would delete them in a slow run."""

    def furnish(self, broker, cache):
        with open(broker.config, "a") as config:
            config.write("log.retention.check.interval.ms=86400000\n")


class WireScenes(WireWithoutRetention):
    name = "wire"
    exercises = "every served API at every version, and what no client would send: each answer as Apache Kafka gave it"


class WireGenerated(WireWithoutRetention):
    name = "wire-generated"
    exercises = "requests made by chance from Kafka's schemas, the same for both: 40 APIs at every version"


class WireSequences(WireWithoutRetention):
    name = "wire-sequences"
    exercises = "sequences made by chance: topics of odd configs, producers, groups, each request on what the earlier ones left"


class WireMembers(WireWithoutRetention):
    name = "wire-members"
    exercises = ("300 sequences made by chance of what members of consumer groups ask, of both protocols side by side; the coordinator "
                 "moves in between")
    properties = {"group.consumer.assignment.interval.ms": "0", "group.consumer.assignors": "range", "group.initial.rebalance.delay.ms": "0",
                  "group.consumer.session.timeout.ms": "600000", "group.consumer.max.session.timeout.ms": "600000"}


class WireTransactions(WireWithoutRetention):
    name = "wire-transactions"
    exercises = "300 sequences made by chance of what producers in transactions ask: old epochs, repeats, late markers"


class WireShares(WireWithoutRetention):
    name = "wire-shares"
    exercises = ("300 sequences made by chance of what members of share groups ask and say of their records, and of moved offsets; the "
                 "broker stops in between")
    properties = {"group.share.assignment.interval.ms": "0", "group.share.delivery.count.limit": "3",
                  "group.share.session.timeout.ms": "600000", "group.share.max.session.timeout.ms": "600000",
                  "group.share.record.lock.duration.ms": "600000", "group.share.max.record.lock.duration.ms": "600000",
                  "share.coordinator.state.topic.num.partitions": "4"}


class WireStreams(WireWithoutRetention):
    name = "wire-streams"
    exercises = ("300 sequences made by chance of what members of streams groups ask: tasks that they have or have not, old epochs, "
                 "instances that are away; the coordinator moves in between")
    properties = {"group.streams.assignment.interval.ms": "0", "group.streams.initial.rebalance.delay.ms": "0",
                  "group.streams.num.standby.replicas": "1", "group.streams.session.timeout.ms": "600000",
                  "group.streams.max.session.timeout.ms": "600000"}


class WireShareStates(WireWithoutRetention):
    name = "wire-share-states"
    exercises = ("300 sequences made by chance of what leaders of partitions ask the share coordinator: fenced leaders, new beginnings, "
                 "overlaps; the coordinator moves in between")
    properties = {"share.coordinator.snapshot.update.records.per.snapshot": "3", "share.coordinator.state.topic.num.partitions": "4"}


class WireLimits(WireWithoutRetention):
    name = "wire-limits"
    exercises = "a broker with small limits: sizes of groups, sessions, connections, frames; quota of a byte a second"
    properties = limit_properties()


class WireDirs(WireWithoutRetention):
    name = "wire-dirs"
    exercises = "a broker with two log directories: where replicas lie, how they move, what a cordoned directory gets"
    properties = limit_properties("TWO_DIRECTORIES")


class WireAccess(WireWithoutRetention):
    name = "wire-access"
    exercises = "a broker with an authorizer: each API without its rights and with them, prohibited, by prefix, from elsewhere"
    properties = limit_properties("ACCESS")


class WireRestarts(WireWithoutRetention):
    name = "wire-restarts"
    exercises = "what clients see of a broker that was stopped or killed, and started again: leader epochs, offsets, producers"


class WireTiering(Wire):
    name = "wire-tiering"
    exercises = "tiered topics, beside Kafka's own tiered storage: their configs, their offsets at each stage, remote reads, error 109"
    properties = QUICK_TIERING

    def prepare(self, cache):
        super().prepare(cache)
        cache.with_jars("tools")

    def furnish(self, broker, cache):
        store = broker.home / "store"
        store.mkdir()
        own = {"ottla.tier.url": store.as_uri(), "ottla.tier.lease.ms": "2000"}
        keys = own if broker.name == "ottla" else plugin_properties(cache, store, "PLAINTEXT")
        with open(broker.config, "a") as config:
            config.writelines(f"{key}={value}\n" for key, value in keys.items())

    def command(self, run):
        return ["env", f"TOOLS={run.cache.jars('tools')}", *super().command(run)]


class Hostile(WireWithoutRetention):
    name = "hostile"
    waits_mostly = False
    program = "hostile.py"
    exercises = ("10,000 idle connections, 1,000 slow senders of 100 MiB frames, clients that never read, decompression "
                 "bombs, garbage, 25,000 that do not log in: bounded memory, nobody else disturbed")

    def __init__(self):
        self.guarded = f"127.0.0.1:{free_port()}"
        self.properties = with_listeners(GUARDED=(self.guarded, "SASL_SSL")) | {
            "sasl.enabled.mechanisms": "PLAIN",
            "listener.name.guarded.plain.sasl.jaas.config":
                f"org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"{PASSWORD}\";",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": str(LOGIN_KEYS / "broker.pem"),
        }

    def prepare(self, cache):
        super().prepare(cache)
        runtime("openssl", "openssl")

    def furnish(self, broker, cache):
        super().furnish(broker, cache)
        make_login_certificates()

    def command(self, run):
        return ["env", f"GUARDED={self.guarded}", *super().command(run)]


class Churn(WireWithoutRetention):
    name = "churn"
    waits_mostly = False
    program = "churn.py"
    exercises = ("1,000 topics made and deleted while clients write, read and commit: all are answered, what stays is whole, "
                 "files, descriptors and memory come back, also across SIGKILL")
    properties = {"log.segment.delete.delay.ms": "1000"}


class Flights(OurProgram):
    name = "flights"
    client = "Java, confluent-kafka, kafka-python and kafkajs together"
    version = "as above"
    language = "four"
    exercises = ("real flights through SIGKILLs of the broker: every record once, in order per key, byte for "
                 "byte; one group of three kinds of consumers; reads from a time and from committed offsets")
    seconds_max = 3600
    slice_records = 60_000

    def prepare(self, cache):
        cache.with_java_programs()
        cache.with_node()
        cache.with_python()

    def command(self, run):
        size = [] if run.full else ["--slice", str(self.slice_records)]
        return [run.cache.with_python(), HERE / "flights" / "flights.py", "--work", run.home,
                "--java", run.cache.with_java_programs(), "--node-modules", run.cache.with_node(), *size]


class FlightsSecured(Flights):
    """Only the harness uses the plain listener. Brokers and controllers connect to each other by TLS and a login, as clients do."""

    name = "flights-secured"
    is_for_clusters = True
    exercises = "the same on three brokers, each of which is killed in turn, over TLS and with passwords, between the brokers too"
    keys = LOGIN_KEYS
    properties = {
        "listeners.further": "SECURED",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL,SECURED:SASL_SSL",
        "inter.broker.listener.name": "SECURED",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(LOGIN_KEYS / "broker.pem"),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(LOGIN_KEYS / "authority.pem"),
    } | {
        f"listener.name.{listener}.plain.sasl.jaas.config":
            f"org.apache.kafka.common.security.plain.PlainLoginModule required username=\"node\" password=\"{NODE_PASSWORD}\" "
            f"user_node=\"{NODE_PASSWORD}\" user_alice=\"{PASSWORD}\";"
        for listener in ("controller", "secured")
    }

    def prepare(self, cache):
        super().prepare(cache)
        runtime("openssl", "openssl")

    def furnish(self, broker, cache):
        make_login_certificates()

    def command(self, run):
        secured = {"authority": str(self.keys / "authority.pem"), "user": "alice", "password": PASSWORD}
        return ["env", f"BOOTSTRAP={','.join(run.broker.further.places)}", f"SECURED={json.dumps(secured)}", *super().command(run),
                "--replicas", "3"]


class Transactions(OurProgram):
    name = "transactions"
    client = "Java, confluent-kafka, franz-go and kafka-python, each read by another one"
    version = "as above"
    language = "four"
    exercises = ("read, write to two topics and commit offsets in one transaction; committed, aborted, fenced, too slow, empty; "
                 "what is seen of it at both isolation levels")
    properties = {"transaction.abort.timed.out.transaction.cleanup.interval.ms": "1000"}

    def prepare(self, cache):
        cache.with_java_programs()
        cache.with_python()
        cache.with_go_program(self.name)

    def command(self, run):
        return [run.cache.with_python(), HERE / "transactions" / "transactions.py",
                "--java", run.cache.with_java_programs(), "--go", run.cache.with_go_program(self.name)]


class Logins(OurProgram):
    name = "logins"
    client = "Java, confluent-kafka, kafka-python, franz-go and kafkajs"
    version = "as above"
    language = "five"
    keys = LOGIN_KEYS
    exercises = ("each client logs in by PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER, writes and reads; a wrong password is an error at once")
    waits_mostly = True

    def __init__(self):
        self.clients = f"127.0.0.1:{free_port()}"
        login = f"org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"{PASSWORD}\";"
        scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
        bearer = "listener.name.clients.oauthbearer."
        security = "org.apache.kafka.common.security.oauthbearer"
        self.properties = with_listeners(CLIENTS=(self.clients, "SASL_PLAINTEXT")) | {
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
            "delegation.token.secret.key": TOKEN_KEY,
            "ottla.http.login": f"reader:{PASSWORD}",
            "listener.name.clients.plain.sasl.jaas.config": login,
            f"{bearer}sasl.jaas.config": f"{security}.OAuthBearerLoginModule required;",
            # Without this handler Kafka takes unsigned tokens.
            f"{bearer}sasl.server.callback.handler.class": f"{security}.OAuthBearerValidatorCallbackHandler",
            "sasl.oauthbearer.jwks.endpoint.url": (self.keys / "keys.json").as_uri(),
            "sasl.oauthbearer.expected.audience": "kafka",
            "sasl.oauthbearer.expected.issuer": "https://issuer.example",
            "listener.name.clients.scram-sha-256.sasl.jaas.config": scram,
            "listener.name.clients.scram-sha-512.sasl.jaas.config": scram,
        }

    def prepare(self, cache):
        cache.with_java_programs()
        cache.with_node()
        cache.with_python()
        cache.with_go_program("login")
        cache.with_jars("tools")
        runtime("openssl", "openssl")

    def furnish(self, broker, cache):
        runpy.run_path(str(HERE / "logins" / "tokens.py"))["make_keys"](self.keys)

    def command(self, run):
        return ["env", f"CLIENTS={self.clients}", run.cache.with_python(), HERE / "logins" / "logins.py",
                "--java", run.cache.with_java_programs(), "--node-modules", run.cache.with_node(),
                "--go", run.cache.with_go_program("login"), "--keys", self.keys, "--tools", run.cache.jars("tools")]


class TokensBesideKafka(OurProgram):
    """Brokers and controllers log in to each other by tokens that soon expire. The harness uses a plain listener."""

    name = "tokens-beside-kafka"
    client = "confluent-kafka and Ottla's commands"
    version = "as above"
    language = "Python, Rust"
    exercises = ("two brokers of Ottla and one of Apache Kafka get tokens from a provider, and log in to each other and to the controller; "
                 "writes go on while tokens expire")
    is_for_clusters = True
    products = ("kafka", "ottla", "ottla")
    keys = KEYS / "provider"
    waits_mostly = True
    client_id, client_secret, token_seconds = "node", NODE_PASSWORD, 12

    def __init__(self):
        package = "org.apache.kafka.common.security.oauthbearer"
        self.properties = {
            "listeners.further": "SECURED",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,SECURED:SASL_PLAINTEXT",
            "inter.broker.listener.name": "SECURED",
            "sasl.enabled.mechanisms": "OAUTHBEARER",
            "sasl.mechanism.inter.broker.protocol": "OAUTHBEARER",
            "sasl.mechanism.controller.protocol": "OAUTHBEARER",
            "sasl.oauthbearer.jwks.endpoint.url": f"{PROVIDER}/keys",
            "sasl.oauthbearer.expected.audience": "kafka",
            "sasl.oauthbearer.expected.issuer": "https://issuer.example",
        }
        # Only the login says whom the provider's certificate is compared with.
        self.module = (f"{package}.OAuthBearerLoginModule required ssl.truststore.type=\"PEM\" "
                       f"ssl.truststore.location=\"{self.keys / 'authority.pem'}\";")
        for listener in ("controller", "secured"):
            own = f"listener.name.{listener}.oauthbearer."
            self.properties |= {
                f"{own}sasl.jaas.config": self.module,
                f"{own}sasl.login.callback.handler.class": f"{package}.OAuthBearerLoginCallbackHandler",
                f"{own}sasl.server.callback.handler.class": f"{package}.OAuthBearerValidatorCallbackHandler",
            }
        self.properties |= self.own_login()

    def own_login(self):
        return {
            "sasl.oauthbearer.token.endpoint.url": f"{PROVIDER}/token",
            "sasl.oauthbearer.client.credentials.client.id": self.client_id,
            "sasl.oauthbearer.client.credentials.client.secret": self.client_secret,
        }

    def prepare(self, cache):
        cache.with_python()
        runtime("openssl", "openssl")

    def furnish(self, broker, cache):
        runpy.run_path(str(HERE / "logins" / "certificates.py"))["make_certificates"](self.keys)
        tokens = runpy.run_path(str(HERE / "logins" / "tokens.py"))
        tokens["make_keys"](self.keys)
        tokens["provide"](self.keys, PROVIDER, self.client_id, self.client_secret, self.token_seconds)

    def command(self, run):
        file = run.home / "client.properties"
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "sasl.jaas.config": self.module} | self.own_login()
        file.write_text("".join(f"{key}={value}\n" for key, value in login.items()))
        return ["env", f"SECURED={run.broker.further.places[-1]}", f"PROVIDER={PROVIDER}", run.cache.with_python(),
                HERE / "logins" / "between_nodes.py", "--ottla-binary", run.ottla, "--login", file, "--authority", self.keys / "authority.pem"]


class Tls(OurProgram):
    name = "tls"
    client = "Java, confluent-kafka, kafka-python, franz-go and kafkajs"
    version = "as above"
    language = "five"
    exercises = ("each client writes and reads over TLS, with and without a certificate of its own; `kafka-configs.sh` renews the broker's "
                 "while a client goes on; plain text on the port of TLS, and the reverse")
    waits_mostly = True

    def __init__(self):
        self.encrypted, self.certified = (f"127.0.0.1:{free_port()}" for _ in range(2))
        self.certificates = KEYS / "tls"
        self.properties = with_listeners(ENCRYPTED=(self.encrypted, "SSL"), CERTIFIED=(self.certified, "SSL")) | {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": str(self.certificates / "broker.pem"),
            "ssl.key.password": KEY_PASSWORD,
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": str(self.certificates / "authority.pem"),
            "ssl.principal.mapping.rules": "RULE:^CN=([^,]+).*$/$1/,DEFAULT",
            "listener.name.certified.ssl.client.auth": "required",
        }

    def prepare(self, cache):
        cache.with_java_programs()
        cache.with_jars("tools")
        cache.with_node()
        cache.with_python()
        cache.with_go_program("login")
        runtime("openssl", "openssl")

    def furnish(self, broker, cache):
        runpy.run_path(str(HERE / "logins" / "certificates.py"))["make_certificates"](self.certificates, KEY_PASSWORD)

    def command(self, run):
        return ["env", f"ENCRYPTED={self.encrypted}", f"CERTIFIED={self.certified}", f"KEY_PASSWORD={KEY_PASSWORD}",
                run.cache.with_python(), HERE / "logins" / "tls.py", "--java", run.cache.with_java_programs(), "--node-modules", run.cache.with_node(), "--tools", run.cache.jars("tools"),
                "--go", run.cache.with_go_program("login"), "--certificates", self.certificates]


class TransactionsOverCluster(JavaClient):
    name = "transactions-cluster"
    client = "kafka-clients"
    exercises = ("four producers move money between accounts, each transfer one transaction, on three brokers that are killed "
                 "in turn: a reader finds each transfer whole, once and in order")
    is_for_clusters = True
    seconds, seconds_of_full = 25, 400

    def command(self, run):
        return [*super().command(run)[:-1], "Transfers", self.seconds_of_full if run.full else self.seconds]


class Events(OurProgram):
    name = "events"
    client = "kafka-clients and confluent-kafka together"
    version = "as above"
    language = "Java, Python (librdkafka)"
    exercises = ("three hosts: one is killed, the controller, all; restarted in order, robbed of a disk or a record (on request also "
                 "stopped and cut off): what is acknowledged is there once, in order, and every reader is given it")
    seconds_max = 1800
    needs_broker = False
    own_nodes = 3
    slice = "killed,order,disk,damaged"

    def prepare(self, cache):
        cache.with_java_programs()
        cache.with_python()
        runtime("ip", "iproute2")
        runtime("unshare", "util-linux")

    def command(self, run):
        size = ["--rounds", "3"] if run.full else ["--rounds", "1", "--only", self.slice]
        return [run.cache.with_python(), HERE / "events" / "events.py", "--broker", run.product, "--home", run.home / "hosts",
                "--ottla-binary", run.ottla, *size]


class Growth(Events):
    name = "growth"
    exercises = ("a data directory of the first release gets two more brokers while clients write and read, then three replicas by "
                 "Kafka's own tool; its first broker dies, and nothing is lost")

    def prepare(self, cache):
        super().prepare(cache)
        cache.with_jars("tools")

    def command(self, run):
        return [run.cache.with_python(), HERE / "events" / "growth.py", "--home", run.home / "hosts", "--ottla-binary", run.ottla]


class FlightsBesideKafka(FlightsSecured):
    name = "flights-beside-kafka"
    products = ("kafka", "ottla", "ottla")
    exercises = "the same on two brokers of Ottla beside one of Apache Kafka, whose controller decides for all three; all of it locked"


SUITES = [suite() for suite in (Kcat, JavaClient, ShareGroups, ShareGroupsOverCluster, KafkaTools, ConfluentKafka, ConfluentKafkaOverCluster,
                                PlantedFaults, RdkafkaOwn, RskafkaOwn,
                                KafkaPython, KafkaPythonOwn, Examples,
                                KafkaJs, Platformatic, FranzGo, Sarama, Monitors, SchemaRegistry, Karapace, Connect,
                                ConnectExactlyOnce,
                                RollingRestart,
                                Streams, StreamsOverCluster, Flink, Spark,
                                OttlaCommands, Console, Prometheus, Alerts, Transactions, Logins, TokensBesideKafka, Tls,
                                LibrdkafkaOwn, WireLimits, WireAccess, WireScenes, WireSequences, WireMembers, WireTransactions, WireShareStates,
                                WireShares, WireStreams, WireDefaults,
                                WireDirs, WireRestarts, WireTiering, WireGenerated, Churn, Hostile, Flights,
                                FlightsSecured, FlightsBesideKafka, TransactionsOverCluster, Events, Growth,
                                FollowerReads, FollowerReadsKilled, FollowerReadsBesideKafka, FollowerReadsFromKafka,
                                NewLevels, NewLevelsOfFormatted, Handover, HandoverToKafka)]
SUITES += CONTAINER_SUITES
SUITES += [
    Operations("checklist", "`ottla cluster check` on a node with a misspelt key, an overriding variable and few file descriptors"),
    Operations("clocks", "retention, health and metrics while the clock of one node is ahead or behind"),
    RawOperations("keys_groups", "the effect of each configuration key of groups and offsets, other than timers"),
    RawOperations("keys_share_groups", "the effect of each configuration key of deliveries, dead letters and the share coordinator, other than timers"),
    RawOperations("keys_transactions", "the effect of each configuration key of transactions and internal topics, other than timers"),
    Operations("top", "the live view of `ottla top` on a terminal"),
    Operations("commands", "`cluster info` and `topic describe` while replicas lag; `group seek` with a share group"),
    RawOperations("controllers", "requests of tools to a controller, with ACLs; automatic topics with controllers that run apart"),
    Operations("logs", "the limit on repeated log lines; starts and stops that log nothing misleading"),
    Operations("configuration", "config providers, JAAS files, variables, Java classes and librdkafka's names, in nodes and commands"),
    Operations("benchmarks", "the search, the verdicts and one load of `bench/applications.py`"),
    Operations("elections", "elections after outages, with restored snapshots, replaced disks and brokers that stay away"),
    Operations("keys_network", "listeners that are added, moved and removed at runtime; the keys of sockets and metrics"),
    Operations("http_guards", "the guards and limits of both HTTP ports, and the console's files and keys"),
    Operations("http_logins", "passwords, tokens, certificates and cookies at the console"),
    Operations("rest_proxy", "the REST proxy: formats, errors, groups, a killed leader, and the commands of its page"),
    Operations("rest_proxy_faults", "the REST proxy during a move, restarts and a stuck disk"),
    Operations("http_lag", "records behind an open transaction, partitions without a commit, and offsets that nobody reads"),
    ProxyOperations("http_proxy", "the console behind nginx, with its defaults and with the manual's block"),
    ConsoleBehindNginx(),
    SignOn(),
    KeycloakRecipe(),
    RawOperations("http_callers", "ACLs, quotas and the audit log for the console's users on other brokers; a frozen broker"),
    Operations("memory", "the largest requests and downloads, sixteen at once, in a container of 256 MiB", waits_mostly=False),
    Operations("memory_sweep", "every API and HTTP route at the limits of such a container", waits_mostly=False, seconds_max=1800),
    NamespaceOperations("http_exposure", "the console's default port, and what other hosts may do there"),
    NamespaceOperations("registry_http", "guards, logins, ACLs and limits at the ports of the schema registry and the REST proxy"),
    Schemathesis("http_schema", "generated requests to every route of the HTTP API, and its responses against openapi.json"),
    Operations("oauth", "claims of OAuth tokens, EdDSA, assertions, a provider behind a proxy"),
    RawOperations("token_groups", "ACLs for the groups in OAuth tokens at every API, and unverified email addresses"),
    KerberosOperations("kerberos", "SASL/GSSAPI of clients, nodes and commands; short tickets, rotated keytabs, and the names of mistakes"),
    Operations("quorum", "restored and lost disks of controllers, new addresses, changes of voters, `ottla quorum recover`"),
    Operations("tls", "the keys `ssl.*`, keystores and truststores that are replaced at runtime, certificates that expire"),
    Operations("directories", "moves between log directories through restarts; connections that want all file descriptors"),
    Operations("disks", "a stuck, full or slow disk and a frozen follower, on one of three nodes"),
    MountOperations("full_disks", "starts, stops, reads and deletions on ext4 and XFS without a free byte or inode"),
    Operations("health", "readiness, `cluster health`, stops and starts while nodes or the majority of controllers are missing"),
    Operations("keys_without_effect", "keys without effect are warned about; the rates of throttles are validated and described"),
    ToolOperations("throttles", "kafka-reassign-partitions throttles a move, raises the throttle and removes it"),
    Operations("peers", "wrong ports, certificates, passwords and ACLs between nodes; slow DNS, dropped connections, older versions"),
    Guides("guides", "docs/cluster.md and docs/security.md word for word, on hosts in namespaces of their own"),
    GuideWithDuckdb("tutorial", "docs/tutorial.md word for word, with the output that it shows"),
    GuideWithDuckdb("bucket_guides", "docs/tiered-storage.md, cluster-restore.md and tables.md word for word, with the output that they show"),
    GuideWithServiceUser("deploy", "docs/deploy.md word for word, on four hosts in namespaces whose nodes run as a service user"),
    Operations("scaling", "three brokers become five, one dies, and three remain; a rolling restart by three scripts at once"),
    Operations("set_aside", "records that a replica must keep when its leader lacks them; topics deleted while a broker is away"),
    Upgrade("upgrade", "a cluster of an earlier release is upgraded node by node, and all at once, under producers, a group and transactions"),
    Upgrade("upgrade_671052f8", "the same upgrades from a release that heals and moves replicas between log directories", release="671052f8"),
    Upgrade("upgrade_bed4e8c6", "an upgrade from a release with tiered storage, and a restore from its bucket", release="bed4e8c6"),
]
SUITES += MONITORING_SUITES
SUITES += PACKAGE_SUITES
SUITES += REGISTRY_SUITES
SUITES += RUNTIME_SUITES
SUITES += TAKEOVER_SUITES
SUITES += LINK_SUITES
SUITES += TIERING_SUITES
SUITES += TABLE_SUITES


def port_for(suite):
    return suite.port if suite.port and port_is_free(suite.port) else None
