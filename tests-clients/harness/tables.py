"""The suites of `tables/`, in which DuckDB, PyIceberg, Spark, Trino and DataFusion read topics as Iceberg tables."""

import os
from collections.abc import Callable
from pathlib import Path

from .cache import HERE, Cache, NotHere, runtime
from .containers import with_conda_forge
from .object_stores import with_azurite, with_minio
from .operations import NamespaceOperations
from .registry import with_serializers
from .tiering import Tiering

DIRECTORY = HERE / "tables"
READERS = (DIRECTORY / "requirements.txt", DIRECTORY / "requirements-duckdb.txt")
# Iceberg has no runtime for a later Spark.
PYSPARK = "pyspark==4.1.4"


def with_readers(cache: Cache) -> Path:
    return cache.with_environment("table-readers", *READERS)


def with_azure_readers(cache: Cache) -> Path:
    return cache.with_environment("table-readers-azure", DIRECTORY / "requirements.txt", DIRECTORY / "requirements-azure.txt")


def with_java_for_spark(cache: Cache) -> Path:
    """The Hadoop in this Spark calls `Subject.getSubject`, which fails since Java 23. Returns a JAVA_HOME."""
    return with_conda_forge(cache, "java-21", "openjdk=21") / "lib/jvm"


def with_spark(cache: Cache) -> Path:
    with_java_for_spark(cache)
    cache.with_jars("iceberg")
    cache.with_jars("iceberg-aws")
    return cache.with_environment("table-spark", PYSPARK)


def with_datafusion(cache: Cache) -> Path:
    return cache.with_environment("table-datafusion", *READERS, DIRECTORY / "requirements-datafusion.txt")


def with_trino(cache: Cache) -> Path:
    """Returns a directory with Trino in `opt/trino-server`, and with the Java that it needs."""
    return with_conda_forge(cache, "trino", "trino-server=434")


def with_catalog(cache: Cache) -> str:
    return str(cache.compiled("iceberg", [DIRECTORY / "CatalogClient.java", DIRECTORY / "RestCatalog.java"]))


def with_postgresql(cache: Cache) -> Path:
    return with_conda_forge(cache, "postgresql", "postgresql=18.6") / "bin"


def with_debezium(cache: Cache) -> str:
    """Returns the class path of a worker of Kafka Connect with Debezium and a converter for Avro."""
    converter = cache.compiled("avro-converter", [DIRECTORY / "RegistryAvroConverter.java"])
    return f"{cache.with_jars('connect')}/*:{cache.with_jars('debezium')}/*:{converter}"


class Tables(Tiering):
    client, version = "DuckDB, PyIceberg and Ottla's commands", "2.0.0 and 0.12.0"

    def __init__(self, kind: str, exercises: str, *fetches: Callable[[Cache], object], **attributes: object) -> None:
        super().__init__(kind, exercises, with_readers, with_serializers, *fetches, **{"name": f"tables-{kind}"} | attributes)

    def program(self) -> Path:
        return DIRECTORY / f"{self.kind}.py"


class TablesInOwnNetwork(Tables, NamespaceOperations):
    """It needs the ports of `ottla dev`, or its tables have the URLs of a real cloud, which no reader must be able to reach."""


class GuideWithDuckdb(NamespaceOperations):
    def prepare(self, cache: Cache) -> None:
        super().prepare(cache)
        with_readers(cache)


class GuideWithServiceUser(GuideWithDuckdb):
    def prepare(self, cache: Cache) -> None:
        super().prepare(cache)
        for program, package in (("curl", "curl"), ("openssl", "openssl"), ("setpriv", "util-linux")):
            runtime(program, package)
        if os.geteuid() != 0:
            raise NotHere("the nodes run as another user than the test, which needs root")


TABLE_SUITES = [
    Tables("flights", "real flights as Avro, through a change of their schema, aborted transactions and killed brokers, are read from MinIO "
           "by the lines of `ottla table describe`", with_minio, Cache.with_node, words=("pyiceberg",), waits_mostly=False),
    Tables("flights", "the same with Spark too, from MinIO and from a directory", with_minio, Cache.with_node, with_spark, words=("spark",),
           name="tables-spark", client="Spark, DuckDB and PyIceberg", version="4.1.4, 2.0.0 and 0.12.0", waits_mostly=False),
    Tables("schemas", "generated Avro, Protobuf and JSON schemas evolve; raw and undecodable records; a topic that is created again, "
           "a name that is taken, a store that is down, and logins", with_minio),
    Tables("external_catalog", "Iceberg's own REST catalog, with another writer, upkeep, a rollback, a dropped table, lost responses, TLS and a token",
           with_catalog),
    Tables("catalogs", "the token endpoint with three clients, a move to Iceberg's own catalog in a rolling restart, a removed partition spec, "
           "and SigV4", with_catalog, with_minio),
    Tables("reported_elsewhere", "ten situations in which other products have lost or repeated rows, or have stopped", with_catalog),
    Tables("operations", "moves between brokers and directories, restarts, a failed directory, a long history in the bucket, and a small "
           "container, all with separate controllers", with_minio, waits_mostly=False),
    Tables("debezium", "Debezium captures PostgreSQL as JSON and as Avro, through ALTER TABLE and kills of a broker and of Connect, and the "
           "printed query for the latest rows gives the database's", with_postgresql, with_debezium,
           client="Debezium, PostgreSQL and DuckDB", version="3.7.1, 18.6 and 2.0.0", language="Java, Python, Rust", waits_mostly=False),
    Tables("engines", "three engines log in at the token endpoint, and read all types, evolved schemas, partitions, merged and expired files, "
           "and the latest rows from MinIO", with_minio, with_trino, with_spark, with_datafusion,
           client="Trino, Spark and DataFusion", version="434, 4.1.4 and 53.0.0", language="Java, Python, Rust", waits_mostly=False),
    TablesInOwnNetwork("csv_guide", "a public CSV file reaches SQL by the commands of docs/csv.md", Cache.with_node, with_datafusion,
                       client="DuckDB, DataFusion and Ottla's commands", version="2.0.0 and 53.0.0"),
    TablesInOwnNetwork("azurite_tables", "a table in Azurite, through a killed broker and a merge of its files", with_azurite, with_azure_readers,
                       name="tables-azure", version="1.5.5 and 0.12.0"),
]
