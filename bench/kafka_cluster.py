"""Prepares a cluster of Apache Kafka for the benchmarks in which Ottla replaces its nodes."""

import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from harness.broker import Kafka
from harness.cache import Cache
from harness.kafka_releases import java_of


@contextmanager
def formatted_cluster(ottla_binary: Path, cache: Cache, home: Path, release: str, **shape: Any) -> Iterator[Any]:
    """A cluster that has not started yet. `home` is emptied before and removed after. `shape` goes to `KafkaCluster.configure`."""
    # It needs the Python that has the clients.
    from kafka_nodes import KafkaCluster  # type: ignore[import-not-found]

    shutil.rmtree(home, ignore_errors=True)
    home.mkdir(parents=True)
    try:
        with closing(KafkaCluster(ottla_binary.resolve(), home)) as cluster:
            cluster.configure(release, **shape)
            cluster.format()
            cluster.java = java_of(cache, release, Kafka.SMALL_JVM)
            yield cluster
    finally:
        shutil.rmtree(home)
