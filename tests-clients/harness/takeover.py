"""The suites of `takeover/`, in which Ottla replaces the nodes of a cluster of Apache Kafka."""

from .cache import HERE
from .kafka_releases import java_of
from .mit_kerberos import with_kerberos
from .object_stores import with_ceph
from .operations import Operations


class Takeover(Operations):
    """Runs `takeover/SCRIPT.py`: the scenarios whose names contain one of `words`, or all. Only `releases` of Kafka are fetched."""

    waits_mostly = False
    seconds_max = 1800
    words = ()

    def __init__(self, script, releases, exercises, **attributes):
        super().__init__(script, exercises, **{"name": f"takeover-{script}", "releases": releases} | attributes)

    def prepare(self, cache):
        super().prepare(cache)
        for release in self.releases:
            java_of(cache, release)

    def program(self):
        return HERE / "takeover" / f"{self.kind}.py"

    def command(self, run):
        return [*super().command(run), *self.words]


class Replacement(Takeover):
    """Runs the scenario of `takeover/replacement.py` whose name contains `word`."""

    client = "kafka-clients, Kafka Streams, confluent-kafka and Ottla's commands"
    version = "4.4.0 and 2.16.2"
    language = "Java, Python (librdkafka), Rust"

    def __init__(self, variant, release, word, exercises):
        super().__init__("replacement", [release], exercises, name=f"takeover-{variant}", words=[word])

    def prepare(self, cache):
        super().prepare(cache)
        cache.with_jars("clients")
        cache.with_takeover_program()


class KerberosReplacement(Replacement):
    def prepare(self, cache):
        super().prepare(cache)
        with_kerberos(cache)


class TieredTakeover(Takeover):
    def prepare(self, cache):
        super().prepare(cache)
        cache.with_jars("clients")
        cache.with_jars("tiered-storage")
        with_ceph(cache)


class MirrorMaker(Takeover):
    client, version, language = "MirrorMaker 2", "4.4.0", "Java"

    def prepare(self, cache):
        super().prepare(cache)
        cache.with_jars("mirror")


TAKEOVER_SUITES = [
    Replacement("3.9", "3.9", "kafka_3_9", "three nodes of Kafka 3.9 with a static quorum are replaced in place and given back, under "
                "producers, transactions, compaction, groups and Kafka Streams"),
    Replacement("4.0", "4.0", "kafka_4_0", "the same with Kafka 4.0, and with both protocols of consumer groups"),
    Replacement("4.1", "4.1", "kafka_4_1", "the same with Kafka 4.1, a dynamic quorum and a share group"),
    Replacement("4.4", "4.4", "kafka_4_4", "the same with Kafka 4.4, and with groups of all four kinds"),
    Replacement("secured", "3.9", "secured", "the same with three separate controllers, TLS, SCRAM, ACLs and delegation tokens"),
    KerberosReplacement("kerberos", "3.9", "kerberos_of_3_9", "the same with Kerberos on all listeners, and a real KDC"),
    Replacement("killed", "3.9", "killed", "the same while the active controller is killed at each step"),
    Replacement("empty-static", "3.9", "join_a_static", "the same with empty directories"),
    Replacement("empty-dynamic", "3.9", "join_a_dynamic", "the same with empty directories in a dynamic quorum, whose voters nobody changes"),
    Replacement("finish", "3.9", "finish", "`ottla takeover finish` under load, after which new kinds of group work and give-back refuses"),
    MirrorMaker("mirror_maker", ["3.9"], "topics, their configs and the offsets of groups are copied from Kafka 3.9 to a cluster of Ottla"),
    TieredTakeover("tiered", ["4.4"], "Kafka's remote records are copied to the bucket; tiered logs are adopted, replicated and given back"),
    Takeover("older_releases", ["3.9", "4.0"], "one node: configs that only Kafka 3.9 has, and a consumer group of Kafka 4.0 with a regex"),
    Takeover("check", ["3.9"], "`ottla takeover check` and the check at a start, against clean, misconfigured and secured clusters"),
    Takeover("untouched", ["4.4"], "after adopt and give-back, Ottla and Kafka 4.4 answer as an untouched Kafka does", words=["4_4"]),
    Takeover("untouched", ["3.9", "4.0", "4.1"], "the same with Kafka 3.9, 4.0 and 4.1", name="takeover-untouched-older",
             words=["3_9", "4_0", "4_1"]),
    Takeover("aged", ["3.9"], "a cluster that Kafka 3.9 has migrated from ZooKeeper is taken over, compacted and given back, and responds "
             "as a copy does that was left alone", name="takeover-aged-3.9", words=["3_9"]),
    Takeover("aged", ["3.9", "4.4"], "the same after an upgrade of that cluster to Kafka 4.4", name="takeover-aged-4.4", words=["4_4"]),
    Takeover("beside_kafka", ["3.9"], "`ottla takeover status`, `wait` and `finish`, other commands and the console beside Kafka 3.9"),
    Takeover("refusals", ["3.9"], "one node: each program beside the other, killed, and on the other's or half-converted directories",
             words=["neither_program"]),
    Takeover("refusals", ["3.9", "4.4"], "one node at a time: snapshots of the metadata both ways, separate roles, an empty directory, the ELR",
             name="takeover-single-nodes", words=["the_snapshots", "separate_nodes", "an_adopted_broker"]),
]
