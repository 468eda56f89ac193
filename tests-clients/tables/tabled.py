"""What the scenarios of tables share. Importing it makes `../operations`, `../registry` and `../tiering` importable."""

import json
import os
import pickle
import subprocess
import sys
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent / "tiering"))

import tiered  # isort: skip
from api import CACHE, Registry, attempt, ottla, registry_of
from harness.cache import Cache
from harness.tables import with_azure_readers, with_readers
from nodes import TIMEOUT_SECONDS, Cluster, Failed, expect, expect_equal, wait_until
from stores import ACCESS_KEY, REGION, SECRET_KEY, Azurite, Store

READERS = ("duckdb", "pyiceberg")
Row = dict[str, Any]


def use_directory(cluster: Cluster) -> None:
    (cluster.home / "bucket").mkdir()
    cluster.keys |= tiered.QUICK | {"ottla.tier.url": f"file://{cluster.home}/bucket"}


def start_alone(cluster: Cluster) -> Registry:
    node = tiered.alone(cluster)
    registry = registry_of(node)
    node.start().wait_until_ready()
    return registry


def framed(schema_id: int, payload: bytes) -> bytes:
    return b"\0" + schema_id.to_bytes(4) + payload


def describe(cluster: Cluster, topic: str) -> dict[str, Any]:
    table: dict[str, Any] = json.loads(wait_until(lambda: attempt(cluster, "table", "describe", topic, "-o", "json").stdout,
                                                  f"`table describe {topic}` prints a table"))
    return table


def flush(cluster: Cluster, topic: str) -> None:
    describe(cluster, topic)
    ottla(cluster, "table", "flush", topic, "--wait", f"{TIMEOUT_SECONDS}s")


def wait_for_rows(cluster: Cluster, topic: str, count: int) -> None:
    """Waits until the writers have committed at least so many rows by themselves."""
    table: dict[str, Any] = {}

    def has_rows() -> bool:
        table.update(describe(cluster, topic))
        return int((table["contents"] or {}).get("rows", 0)) >= count

    try:
        wait_until(has_rows, f"the table of {topic} has {count} rows")
    except Failed as error:
        raise Failed(f"{error}; it is {table.get('state')}: {table.get('reason')}") from None


def wait_for_state(cluster: Cluster, topic: str, state: str, *words: str) -> None:
    """Waits until the table has this state, and a reason with all these words."""
    table: dict[str, Any] = {}

    def has_state() -> bool:
        table.update(describe(cluster, topic))
        return table["state"] == state and all(word in (table["reason"] or "") for word in words)

    try:
        wait_until(has_state, f"the table of {topic} is {state} with {words}")
    except Failed as error:
        raise Failed(f"{error}; it is {table.get('state')}: {table.get('reason')}") from None


def expect_stop(cluster: Cluster, topic: str, *words: str) -> None:
    """A flush, `table describe` and health must all name the cause and the command."""
    cluster.expect_errors(words[-1])
    describe(cluster, topic)
    refused = attempt(cluster, "table", "flush", topic, "--wait", f"{TIMEOUT_SECONDS}s")
    expect(refused.returncode != 0 and all(word in refused.stderr for word in words), f"the flush of a stopped table gives {refused}")
    wait_for_state(cluster, topic, "stopped", *words)
    tiered.wait_for_problem(cluster, *words)


def with_nulls(found: Any, wanted: Any) -> Any:
    """PyIceberg turns a null list or map of structs into an empty one, as it works around Arrow's issue 38809. This undoes that."""
    if isinstance(found, dict) and isinstance(wanted, dict):
        return {key: with_nulls(value, wanted.get(key)) for key, value in found.items()}
    if isinstance(found, list) and isinstance(wanted, list) and len(found) == len(wanted):
        return list(map(with_nulls, found, wanted))
    return None if wanted is None and found in ([], {}) else found


class Readers:
    """DuckDB and PyIceberg, in a process of their own. `placeholders` has what a user fills into the printed lines."""

    def __init__(self, cluster: Cluster, store: Store | None = None) -> None:
        self.cluster = cluster
        self.placeholders: dict[str, str] = {}
        variables = {"PATH": os.environ["PATH"], "HOME": str(cluster.home), "AWS_EC2_METADATA_DISABLED": "true"}
        if isinstance(store, Azurite):
            endpoint = store.options()["endpoint"]
            variables["PYICEBERG_CATALOG__OTTLA__ADLS__CONNECTION_STRING"] = (
                f"DefaultEndpointsProtocol=http;AccountName={store.account};AccountKey={SECRET_KEY};BlobEndpoint={endpoint};DfsEndpoint={endpoint}")
        elif store:
            own = {"ENDPOINT": store.endpoint(), "REGION": REGION, "ACCESS_KEY_ID": ACCESS_KEY, "SECRET_ACCESS_KEY": SECRET_KEY}
            variables |= {f"PYICEBERG_CATALOG__OTTLA__S3__{name}": value for name, value in own.items()}
        python = (with_azure_readers if isinstance(store, Azurite) else with_readers)(Cache(CACHE))
        with open(cluster.home / "readers.log", "ab") as log:
            self.process = subprocess.Popen([python, HERE / "reader.py"], env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        cluster.defer(self.process.kill)

    def attempt(self, reader: str, lines: str) -> list[Row] | str:
        """Returns the rows that the lines show, or the error."""
        assert self.process.stdin and self.process.stdout
        for placeholder, value in self.placeholders.items():
            lines = lines.replace(placeholder, value)
        pickle.dump((reader, lines), self.process.stdin)
        self.process.stdin.flush()
        response: list[Row] | str = pickle.load(self.process.stdout)
        return response

    def run(self, reader: str, lines: str) -> list[Row]:
        response = self.attempt(reader, lines)
        if isinstance(response, str):
            raise Failed(f"{reader} has failed with {response[:700]}")
        return response

    def read(self, topic: str) -> dict[str, list[Row]]:
        """All rows by their partition and offset, as each reader gets them by the printed lines without their limit."""
        printed = describe(self.cluster, topic)["readers"]
        found = {reader: self.run(reader, printed[reader].replace(" LIMIT 10", "").replace("limit=10", "")) for reader in READERS}
        return {reader: sorted(rows, key=lambda row: (row["kafka_partition"], row["kafka_offset"])) for reader, rows in found.items()}

    def expect(self, topic: str, expected: list[Row]) -> list[Row]:
        """Flushes the table. Both readers must return the same rows, which have the expected values in the expected columns."""
        flush(self.cluster, topic)
        found = self.read(topic)
        for reader, rows in found.items():
            expect_equal(len(rows), len(expected), f"the number of rows that {reader} reads from {topic}")
            for number, (row, wanted, of_duckdb) in enumerate(zip(rows, expected, found["duckdb"])):
                for column, value in (of_duckdb | wanted).items():
                    actual = row.get(column, "no such column")
                    actual = with_nulls(actual, value) if reader == "pyiceberg" else actual
                    expect(actual == value, f"{reader} reads {actual!r:.600} from {column} in row {number} of {topic}, not {value!r:.600}; "
                                            f"its error is {row.get('kafka_error')}")
        return found["duckdb"]

    def expect_values(self, topic: str, values: list[bytes]) -> None:
        """The same for raw records in any order."""
        flush(self.cluster, topic)
        for reader, rows in self.read(topic).items():
            expect_equal(sorted(row["kafka_value"] for row in rows), sorted(values), f"the values that {reader} reads from {topic}")

    def expect_partitions(self, topic: str, partitions: list[list[bytes]]) -> None:
        """The same for the raw records of each partition, in their order."""
        self.expect(topic, [{"kafka_partition": index, "kafka_value": value} for index, values in enumerate(partitions) for value in values])
