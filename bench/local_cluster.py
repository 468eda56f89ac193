"""Makes three brokers of either product on this machine, and their topics."""

import shutil
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from programs import ROOT

sys.path.insert(0, str(ROOT / "tests-clients"))

from harness.broker import Broker, Kafka, Ottla, new_cluster_id
from harness.cache import HERE, Cache
from harness.cluster import BROKERS, Cluster

# A maker returns one broker for its directory, its properties and its port.
Maker = Callable[[Path, dict[str, str], int], Broker]


def maker_of(broker: str, binary: Path, cache: Cache, jvm: Sequence[str]) -> Maker:
    cluster_id = new_cluster_id()

    def make(place: Path, properties: dict[str, str], port: int) -> Broker:
        if broker == "kafka":
            return Kafka(cache.with_jars("broker"), HERE / "java/log4j2.properties", place, properties, port, jvm,
                         cluster_id=cluster_id)
        return Ottla(binary, place, properties, port)
    return make


def cluster_of(broker: str, binary: Path, cache: Cache, home: Path, jvm: Sequence[str] = Kafka.SMALL_JVM,
               shared: dict[str, str] | None = None) -> Cluster:
    shutil.rmtree(home, ignore_errors=True)
    return Cluster(maker_of(broker, binary, cache, jvm), home, shared)


def pids_of(cluster: Cluster) -> list[int]:
    return [broker.process.pid for broker in cluster.brokers]


def end(cluster: Cluster) -> list[str]:
    """Kills the brokers, and returns the panics and errors in their logs. It also closes the logs, so that their volume can be unmounted."""
    cluster.kill()
    return [fault for broker in cluster.brokers for fault in broker.teardown.finish()]


def admin_library() -> Any:
    """It is imported late, because a program first restarts itself in the Python that has it."""
    from confluent_kafka import admin  # type: ignore[import-not-found, unused-ignore]
    return admin


def single_record_producer(bootstrap: str) -> Any:
    """An idempotent producer that sends each record at once."""
    import confluent_kafka
    return confluent_kafka.Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 0, "log_level": 0})


def create_topic(cluster: Cluster, topic: str, partitions: int) -> None:
    admin = admin_library().AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    admin.create_topics([admin_library().NewTopic(topic, partitions, BROKERS)])[topic].result(60)


def create_assigned_topic(cluster: Cluster, topic: str, assignment: list[list[int]], config: dict[str, str] | None = None) -> None:
    admin = admin_library().AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    new = admin_library().NewTopic(topic, len(assignment), replica_assignment=assignment, config=config or {})
    admin.create_topics([new])[topic].result(60)


def delete_topic(cluster: Cluster, topic: str) -> None:
    admin = admin_library().AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    admin.delete_topics([topic])[topic].result(60)
