"""Tables in Iceberg's own REST catalog, where PyIceberg changes them too, and which fails."""

import subprocess
from dataclasses import dataclass
from pathlib import Path

import tabled  # isort: skip
import tiered
from api import CACHE, avro_record, ottla, produce
from harness import cache
from harness.broker import free_port
from harness.canaries import PASSWORD
from harness.tables import with_catalog
from nodes import TIMEOUT_SECONDS, Cluster, expect, expect_equal, run, wait_until
from store_proxy import Fault, StoreProxy
from stores import issue_certificate
from tabled import Readers, describe, expect_stop, flush, framed, wait_for_state

RAW = {"ottla.table": "raw"}
RESET = "ottla table reset letters --continue"
APPEND = """table.append(pyarrow.Table.from_pylist([{"kafka_partition": 99, "kafka_offset": 0, "kafka_value": b"foreign"}],
                                                   table.schema().as_arrow()))"""


@dataclass
class Catalog:
    """The brokers reach it through `proxy`, and the other writer directly."""

    port: int
    tls_port: int
    ca_file: Path
    proxy: StoreProxy
    readers: Readers

    def change(self, lines: str, table: str | None = "letters") -> None:
        """Runs lines of PyIceberg, which have the variables `catalog` and `table`."""
        start = f"import pyarrow, pyiceberg.catalog\ncatalog = pyiceberg.catalog.load_catalog('other', uri='http://127.0.0.1:{self.port}')\n"
        self.readers.run("pyiceberg", start + (f"table = catalog.load_table('kafka.{table}')\n" if table else "") + lines)


def start_catalog(cluster: Cluster) -> Catalog:
    home, port, tls_port = cluster.home / "catalog", free_port(), free_port()
    ca_file = issue_certificate(home)
    cache.run(["openssl", "pkcs12", "-export", "-in", "public.crt", "-inkey", "private.key", "-out", "keys.p12", "-passout", "pass:keys"], cwd=home)
    command = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Djavax.net.ssl.keyStore=keys.p12", "-Djavax.net.ssl.keyStorePassword=keys",
               "-cp", with_catalog(cache.Cache(CACHE)), "RestCatalog", str(port), str(tls_port), PASSWORD]
    with open(home / "catalog.log", "wb") as log:
        process = subprocess.Popen(command, cwd=home, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    cluster.defer(process.kill)
    catalog = Catalog(port, tls_port, ca_file, StoreProxy(port), Readers(cluster))
    cluster.defer(catalog.proxy.close)
    wait_until(lambda: "listening" in (home / "catalog.log").read_text(), "the catalog listens")
    tabled.use_directory(cluster)
    cluster.keys["ottla.table.catalog.url"] = f"http://127.0.0.1:{catalog.proxy.port}"
    return catalog


def another_writer_commits_in_between(cluster: Cluster) -> None:
    catalog, registry = start_catalog(cluster), tabled.start_alone(cluster)
    cluster.create_topic("letters", [[1], [1]], RAW | {"ottla.table.writers": "2"})
    values = cluster.produce("letters", 20) + cluster.produce("letters", 20, partition=1)
    catalog.readers.expect_values("letters", values)

    # The other writer commits after the broker has loaded the table, and before its commit arrives.
    def commit_first(method: str, _path: str) -> bool:
        if method == "POST" and b"foreign" not in values:
            values.append(b"foreign")
            catalog.change(APPEND)
        return False

    catalog.proxy.affects = commit_first
    values += cluster.produce("letters", 20)
    catalog.readers.expect_values("letters", values)
    expect("409 org.apache.iceberg.exceptions.CommitFailed" in (cluster.home / "catalog/catalog.log").read_text(), "no commit had a conflict")

    catalog.change("table.delete('kafka_partition == 0 and kafka_offset < 5')\n"
                   "table.update_schema().add_column('remark', pyiceberg.types.StringType()).commit()\n"
                   "table.update_spec().add_identity('kafka_partition').commit()\n"
                   "table.maintenance.expire_snapshots().by_ids([it.snapshot_id for it in table.snapshots()[:-1]]).commit()")
    catalog.readers.expect_values("letters", values[5:] + cluster.produce("letters", 20, partition=1))

    # The catalog numbers the columns, and a column that a user renames still gets its field.
    cluster.create_topic("points", [[1]], {"ottla.table": "schema"})
    items: dict[str, object] = {"name": "path", "type": {"type": "array", "items": avro_record("Step", {"name": "x", "type": "int"})}}
    schema_id = registry.register("points-value", avro_record("Point", {"name": "n", "type": "int"}, items))
    produce(cluster, "points", [(None, framed(schema_id, b"\2\2\6\0"), [])])
    catalog.readers.expect("points", [{"n": 1, "path": [{"x": 3}]}])
    catalog.change("table.update_schema().rename_column('n', 'number').commit()", "points")
    schema_id = registry.register("points-value", avro_record("Point", {"name": "n", "type": "long"}, items, {"name": "m", "type": "int", "default": 0}))
    produce(cluster, "points", [(None, framed(schema_id, b"\4\0\x08"), [])])
    catalog.readers.expect("points", [{"number": 1, "path": [{"x": 3}], "m": None}, {"number": 2, "path": [], "m": 4}])
    cluster.wait_until_healthy()


def upkeep_is_optional_and_keeps_what_another_writer_needs(cluster: Cluster) -> None:
    catalog, directory = start_catalog(cluster), cluster.home / "bucket/tables/kafka/letters"
    tabled.start_alone(cluster)
    cluster.create_topic("letters", [[1]], RAW)
    describe(cluster, "letters")
    values: list[bytes] = []

    def commit(count: int) -> None:
        for _ in range(count):
            values.extend(cluster.produce("letters", 1))
            ottla(cluster, "table", "flush", "letters", "--wait", f"{TIMEOUT_SECONDS}s")

    def own_data_files() -> int:
        return len(list(directory.glob("data/ottla-*.parquet")))

    commit(34)
    expect_equal(own_data_files(), 34, "the data files without upkeep")
    catalog.change(f"{APPEND}\ntable.manage_snapshots().create_tag(table.current_snapshot().snapshot_id, 'audit').commit()")
    values.append(b"foreign")
    foreign = [path for path in directory.glob("*/*") if not path.name.startswith("ottla-")]
    cluster.stop(1)
    cluster[1].start({"ottla.table.catalog.upkeep": "true"}).wait_until_ready()
    wait_until(lambda: (describe(cluster, "letters")["contents"] or {}).get("files") == 2, "the broker's files are merged into one")
    # Expiry begins at once only if 50 snapshots are due.
    commit(17)

    # Before the next append every snapshot becomes due, and just before their expiry the tag moves to the second.
    changes = ["table.transaction().set_properties({'history.expire.max-snapshot-age-ms': '1'}).commit_transaction()",
               "table.manage_snapshots().create_tag(table.snapshots()[1].snapshot_id, 'audit').commit()"]

    def change_first(method: str, _path: str) -> bool:
        if method == "POST" and changes:
            catalog.change(changes.pop(0))
        return False

    catalog.proxy.affects = change_first
    commit(1)
    wait_until(lambda: own_data_files() == 2 + 1 + 18, "only the tag's files, the merged one and the later ones are left")
    expect("tag audit has changed" in (cluster.home / "catalog/catalog.log").read_text(), "the catalog did not refuse the first expiry")
    catalog.change("assert table.scan(snapshot_id=table.refs()['audit'].snapshot_id).to_arrow().num_rows == 2\n"
                   "assert len(table.snapshots()) <= 5, table.snapshots()")
    catalog.readers.expect_values("letters", values)
    expect(len(foreign) >= 3 and all(path.exists() for path in foreign), f"some of the other writer's files are missing: {foreign}")
    cluster.wait_until_healthy()


def a_table_stops_after_a_rollback_or_a_drop(cluster: Cluster) -> None:
    catalog = start_catalog(cluster)
    tabled.start_alone(cluster)
    cluster.create_topic("letters", [[1]], RAW)
    kept = cluster.produce("letters", 20)
    flush(cluster, "letters")
    removed = cluster.produce("letters", 20)
    flush(cluster, "letters")
    catalog.change("table.manage_snapshots().rollback_to_snapshot(table.current_snapshot().parent_snapshot_id).commit()")
    later = cluster.produce("letters", 20)
    expect_stop(cluster, "letters", "rolled back", RESET)
    expect_equal([len(rows) for rows in catalog.readers.read("letters").values()], [20, 20], "the rows of the stopped table")
    ottla(cluster, *RESET.split()[1:])
    catalog.readers.expect_values("letters", kept + later)

    catalog.change("catalog.drop_table('kafka.letters')")
    later += cluster.produce("letters", 20)
    expect_stop(cluster, "letters", "dropped", RESET)
    cluster.kill(1)
    cluster[1].start().wait_until_ready()
    wait_for_state(cluster, "letters", "stopped", "dropped")
    ottla(cluster, *RESET.split()[1:])
    catalog.readers.expect_values("letters", kept + removed + later)

    catalog.change(f"catalog.create_table('kafka.taken', pyarrow.schema([('a', 'int32')]), 'file://{cluster.home}/taken')", None)
    cluster.create_topic("taken", [[1]], RAW)
    values = cluster.produce("taken", 20)
    expect_stop(cluster, "taken", "exists already", "ottla.table.name")
    ottla(cluster, "config", "set", "topic", "taken", "ottla.table.name=other.taken")
    catalog.readers.expect_values("taken", values)
    cluster.wait_until_healthy()


def a_table_waits_for_a_catalog_that_fails(cluster: Cluster) -> None:
    catalog = start_catalog(cluster)
    proxy = catalog.proxy
    # Each change of the table is made, its creation too, and the broker never hears so.
    proxy.fault, proxy.affects = Fault.LOSE_RESPONSE, lambda method, path: method == "POST" and "/tables" in path
    tabled.start_alone(cluster)
    cluster.create_topic("letters", [[1]], RAW | {"ottla.table.commit.ms": "1000"})
    values = cluster.produce("letters", 20)
    catalog.readers.expect_values("letters", values)

    # The catalog goes down with a commit that it has made.
    proxy.reset_counts()
    proxy.affects = lambda method, _path: method == "POST" or proxy.requests["POST"] > 0
    values += cluster.produce("letters", 20)
    wait_for_state(cluster, "letters", "blocked", f"the catalog at http://127.0.0.1:{proxy.port}")
    proxy.fault = Fault.THROTTLE
    values += cluster.produce("letters", 20)
    wait_until(lambda: not cluster.health()["healthy"], "the cluster is not healthy", seconds=180)
    tiered.wait_for_problem(cluster, "kafka.letters is blocked", "503", "catalog")
    proxy.fault = Fault.NONE
    catalog.readers.expect_values("letters", values)
    cluster.wait_until_healthy()


def the_catalog_is_reached_with_tls_and_a_token(cluster: Cluster) -> None:
    catalog, token = start_catalog(cluster), cluster.home / "token"
    token.write_text("outdated")
    cluster.keys |= {"ottla.table.catalog.url": f"https://127.0.0.1:{catalog.tls_port}", "ottla.table.catalog.warehouse": "lake",
                     "ottla.table.catalog.oauth.token.endpoint.url": f"file://{token}"}
    tabled.start_alone(cluster)
    cluster.create_topic("letters", [[1]], RAW)
    cluster.produce("letters", 20)
    wait_for_state(cluster, "letters", "blocked", "ottla.table.catalog.ca.file")
    # The certificate has only the address.
    for host, words in (("localhost", ("localhost", "certificate")), ("127.0.0.1", ("401", "ottla.table.catalog.oauth"))):
        cluster.stop(1)
        cluster[1].start({"ottla.table.catalog.ca.file": catalog.ca_file, "ottla.table.catalog.url": f"https://{host}:{catalog.tls_port}"})
        wait_for_state(cluster, "letters", "blocked", *words)
    token.write_text(PASSWORD)
    flush(cluster, "letters")
    catalog.change("assert table.scan().to_arrow().num_rows == 20")
    expect(PASSWORD not in str(describe(cluster, "letters")), "the token is shown")


if __name__ == "__main__":
    run(a_table_waits_for_a_catalog_that_fails, another_writer_commits_in_between, a_table_stops_after_a_rollback_or_a_drop,
        the_catalog_is_reached_with_tls_and_a_token, upkeep_is_optional_and_keeps_what_another_writer_needs, all_need=["plain"])
