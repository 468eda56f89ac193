"""Trino, Spark and DataFusion, which run SQL on the tables of the brokers' catalog and return rows of Python's values.

Each gets the store's endpoint and static credentials, so that none of them looks for credentials elsewhere.
"""

import base64
import json
import os
import pickle
import re
import subprocess
from contextlib import closing, suppress
from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from http.client import HTTPConnection
from importlib import import_module
from typing import Any
from urllib.parse import urlsplit

from tabled import HERE, Row  # isort: skip
from api import CACHE
from harness.broker import free_port
from harness.cache import Cache
from harness.tables import with_datafusion, with_java_for_spark, with_spark, with_trino
from nodes import TIMEOUT_SECONDS, Cluster, expect, expect_equal, wait_until
from stores import ACCESS_KEY, REGION, SECRET_KEY, Store

# The rows of a query, or its error.
Result = list[Row] | str
TRINO_SCALARS = {
    "date": date.fromisoformat, "decimal": Decimal, "varbinary": base64.b64decode,
    "bigint": int, "integer": int, "double": float, "real": float,
    "timestamp": datetime.fromisoformat, "timestamp with time zone": lambda text: datetime.fromisoformat(text.replace(" UTC", "Z")),
}


@dataclass
class Lake:
    """What an engine needs to read the tables. `credential` is a Kafka user's `NAME:PASSWORD`."""

    cluster: Cluster
    store: Store
    catalog_url: str
    credential: str

    def login(self) -> dict[str, str]:
        """The settings that docs/table-catalogs.md has for PyIceberg and Spark."""
        return {"credential": self.credential, "oauth2-server-uri": f"{self.catalog_url}/v1/oauth/tokens"}


def from_trino(value: Any, signature: dict[str, Any]) -> Any:
    """Converts a value of Trino's client protocol by its type."""
    if value is None:
        return None
    kind, arguments = signature["rawType"], [argument["value"] for argument in signature["arguments"]]
    if kind == "row":
        return {field["fieldName"]["name"]: from_trino(item, field["typeSignature"]) for field, item in zip(arguments, value, strict=True)}
    if kind == "array":
        return [from_trino(item, arguments[0]) for item in value]
    if kind == "map":
        return {from_trino(key, arguments[0]): from_trino(item, arguments[1]) for key, item in value.items()}
    return TRINO_SCALARS[kind](value) if kind in TRINO_SCALARS else value


class Trino:
    """One server on loopback, which has only the Iceberg plugin."""

    def __init__(self, lake: Lake, printed_properties: str) -> None:
        self.home, self.port = lake.cluster.home / "trino", free_port()
        prefix = with_trino(Cache(CACHE))
        server = prefix / "opt/trino-server"
        for folder in ("etc/catalog", "plugin"):
            (self.home / folder).mkdir(parents=True)
        (self.home / "plugin/iceberg").symlink_to(server / "plugin/iceberg")

        self.write_properties("etc/config.properties", {
            "node.environment": "test", "node.bind-ip": "127.0.0.1", "node.internal-address": "127.0.0.1",
            "http-server.http.port": self.port, "http-server.log.enabled": "false", "discovery.uri": f"http://127.0.0.1:{self.port}",
            "web-ui.enabled": "false",
        })
        lines = printed_properties.replace("USER:PASSWORD", lake.credential).splitlines()
        self.write_properties("etc/catalog/ottla.properties", dict(line.split("=", 1) for line in lines) | {
            "fs.hadoop.enabled": "false", "fs.native-s3.enabled": "true", "s3.endpoint": lake.store.endpoint(), "s3.region": REGION,
            "s3.path-style-access": "true", "s3.aws-access-key": ACCESS_KEY, "s3.aws-secret-key": SECRET_KEY,
        })

        command = [prefix / "bin/java", "-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:ReservedCodeCacheSize=256m", "-XX:+UseG1GC",
                   "-Duser.timezone=UTC", "-Dfile.encoding=UTF-8", "-Dconfig=etc/config.properties", "-cp", f"{server}/lib/*",
                   "io.trino.server.TrinoServer"]
        with open(self.home / "server.log", "wb") as log:
            self.process = subprocess.Popen(command, cwd=self.home, env={"HOME": str(self.home), "AWS_EC2_METADATA_DISABLED": "true"},
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        lake.cluster.defer(self.process.kill)
        wait_until(self.is_ready, "Trino has started", 4 * TIMEOUT_SECONDS)

    def write_properties(self, name: str, properties: dict[str, object]) -> None:
        (self.home / name).write_text("".join(f"{key}={value}\n" for key, value in properties.items()))

    def is_ready(self) -> bool:
        expect(self.process.poll() is None, f"Trino has exited: {(self.home / 'server.log').read_text()[-1500:]}")
        with suppress(OSError, ValueError):
            # A node is active before it has announced its catalogs.
            is_active = self.run("SELECT state FROM system.runtime.nodes") == [{"state": "active"}]
            return is_active and "NO_NODES_AVAILABLE" not in self.run("SELECT kafka_offset FROM ottla.kafka.raw")
        return False

    def request(self, method: str, path: str, body: bytes | None = None) -> Any:
        # Without this capability Trino rounds timestamps to milliseconds.
        headers = {"X-Trino-User": "analyst", "X-Trino-Client-Capabilities": "PARAMETRIC_DATETIME"}
        with closing(HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_SECONDS)) as connection:
            connection.request(method, path, body, headers)
            return json.load(connection.getresponse())

    def run(self, query: str) -> Result:
        page, rows = self.request("POST", "/v1/statement", query.encode()), []
        while "error" not in page:
            rows += [{column["name"]: from_trino(value, column["typeSignature"]) for column, value in zip(page["columns"], values, strict=True)}
                     for values in page.get("data", [])]
            if "nextUri" not in page:
                return rows
            page = self.request("GET", urlsplit(page["nextUri"]).path)
        return f"{page['error']['errorName']}: {page['error']['message']}"


def with_spark_sql(cluster: Cluster, store: Store | None, command: str) -> list[str]:
    """Runs a printed command. The jars come from the cache instead of Maven Central, and the user's own settings from a file."""
    cache, home = Cache(CACHE), cluster.home / "spark"
    python, jars = with_spark(cache), [*cache.jars("iceberg").glob("iceberg-*"), *cache.jars("iceberg-aws").iterdir()]
    package = re.search(r"--packages org.apache.iceberg:(\S+):(\S+)", command)
    assert package
    expect_equal(f"{package[1]}-{package[2]}.jar", jars[0].name, "the package of the printed command")
    settings = {"master": "local[1]", "ui.enabled": "false", "sql.shuffle.partitions": "1", "sql.catalogImplementation": "in-memory",
                "driver.extraJavaOptions": "-XX:TieredStopAtLevel=1"}
    if store:
        own = {"endpoint": store.endpoint(), "path-style-access": "true", "access-key-id": ACCESS_KEY, "secret-access-key": SECRET_KEY}
        settings |= {f"sql.catalog.ottla.s3.{name}": value for name, value in own.items()}
    home.mkdir(exist_ok=True)
    (home / "spark-defaults.conf").write_text("".join(f"spark.{name} {value}\n" for name, value in settings.items()))
    variables = {"PATH": f"{python.parent}:{os.environ['PATH']}", "HOME": str(home), "SPARK_CONF_DIR": str(home), "SPARK_LOCAL_IP": "127.0.0.1",
                 "JAVA_HOME": str(with_java_for_spark(cache)), "LC_ALL": "C.UTF-8", "AWS_REGION": REGION, "AWS_EC2_METADATA_DISABLED": "true"}
    command = command.replace(package[0], f"--driver-class-path {':'.join(map(str, jars))}")
    done = subprocess.run(["bash", "-c", f"exec {command}"], cwd=home, env=variables, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          timeout=4 * TIMEOUT_SECONDS, check=False)
    (home / "errors.log").write_text(done.stderr)
    expect(done.returncode == 0, f"Spark has failed: {done.stderr[-600:]}")
    return done.stdout.splitlines()


def run_in_spark(lake: Lake, printed: str, queries: list[str]) -> list[Result]:
    """Runs the printed command with a token login in place of its password. Each result is a Parquet file, which keeps the types."""
    home = lake.cluster.home / "spark"
    home.mkdir(exist_ok=True)
    script, results = home / "queries.sql", [home / f"result-{number}" for number in range(len(queries))]
    script.write_text("".join(f"INSERT OVERWRITE DIRECTORY '{path}' USING parquet {query};\n" for path, query in zip(results, queries)))

    settings = {f"spark.sql.catalog.ottla.{key}": value for key, value in lake.login().items()}
    settings |= {"spark.sql.session.timeZone": "UTC", "spark.sql.parquet.outputTimestampType": "TIMESTAMP_MICROS",
                 "spark.hadoop.hive.cli.errors.ignore": "true"}
    command = re.sub(r"--conf \S+\.rest\.auth\.\S+", "", printed.rpartition(" -e ")[0])
    options = " ".join(f"--conf {key}={value}" for key, value in settings.items())
    with_spark_sql(lake.cluster, lake.store, f"{command} {options} -f {script}")

    read = import_module("pyarrow.parquet").read_table
    errors = set(re.findall(r"^\[[A-Z_.]+\] .*", (home / "errors.log").read_text(), re.MULTILINE))
    failure = f"it has no result, and spark/errors.log has {sorted(errors)}"
    return [read(path).to_pylist(maps_as_pydicts="strict") if (path / "_SUCCESS").exists() else failure for path in results]


def run_in_datafusion(lake: Lake, queries: list[str]) -> list[Result]:
    properties = lake.login() | {
        "uri": lake.catalog_url, "s3.endpoint": lake.store.endpoint(), "s3.region": REGION, "s3.access-key-id": ACCESS_KEY,
        "s3.secret-access-key": SECRET_KEY, "s3.path-style-access": "true", "s3.disable-ec2-metadata": "true", "s3.disable-config-load": "true",
    }
    variables = {"PATH": os.defpath, "HOME": str(lake.cluster.home), "AWS_EC2_METADATA_DISABLED": "true"}
    done = subprocess.run([with_datafusion(Cache(CACHE)), HERE / "datafusion_reader.py"], env=variables, input=pickle.dumps((properties, queries)),
                          capture_output=True, timeout=2 * TIMEOUT_SECONDS, check=False)
    expect(done.returncode == 0, f"DataFusion has failed: {done.stderr[-800:].decode(errors='replace')}")
    results: list[Result] = pickle.loads(done.stdout)
    return results
