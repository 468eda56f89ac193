"""Says which command runs each suite: `cargo xtask test`, `ci` or `long`. A suite that is not named here runs in `ci`."""

import re

from .cache import HERE
from .operations import Operations
from .suite import Suite

TIERS = ("test", "ci", "long")

# These need only Python.
TEST = {"confluent-kafka", "confluent-kafka-cluster", "teardown"}

LONG = {
    # Each of these takes from half a minute to five minutes of a slow core.
    "console", "containers-image", "kafka-tools", "operations-deploy", "operations-guides", "operations-memory",
    "operations-peers", "operations-scaling", "operations-throttles", "packages", "runtimes-compose", "share-groups",
    "tables-schemas", "takeover-refusals", "tiering-flights",
    # This starts Kafka seven times.
    "takeover-check",
    # This starts Kafka more than ten times.
    "takeover-single-nodes",
    # The clients' own tests are long, and most must be compiled first.
    "kafka-python-own", "librdkafka-own", "rdkafka-own", "rskafka-own",
    # These fetch hundreds of megabytes.
    "flink", "spark", "tables-csv_guide", "tables-debezium", "tables-engines", "tables-spark",
    # This waits a minute, until health names a catalog that is down.
    "tables-external_catalog",
    # This fetches helm, and restarts whole clusters.
    "containers-chart",
    # These start Docker, Kubernetes or systemd.
    "runtimes-docker", "runtimes-kubernetes", "runtimes-strimzi", "runtimes-systemd", "runtimes-testcontainers",
    # These measure memory or need a fast broker.
    "churn", "events", "flights", "flights-secured", "growth", "hostile", "operations-memory_sweep",
    # These are variants of suites that `ci` runs.
    "connect-exactly-once", "karapace", "monitors", "platformatic", "rolling-restart",
    "schema-registry", "share-groups-cluster", "streams-cluster", "tokens-beside-kafka", "transactions-cluster",
    "flights-beside-kafka", "follower-reads-beside-kafka", "follower-reads-from-kafka", "follower-reads-killed",
    # The step `unit` runs the same tests against a broker in their own process.
    "ottla-commands",
    # These compile Ottla again, or install a Debian system.
    "packages-arm64", "packages-cargo", "packages-debian", "packages-portable",
    # These start a KDC, and wait for its tickets to expire.
    "operations-kerberos", "takeover-kerberos",
    # This fetches and starts Keycloak.
    "operations-keycloak",
    # These start a browser again, and wait for tokens to expire.
    "console-nginx", "operations-http_sign_on",
    # These need more clients of the schema registry than Python's, the flights, or six nodes.
    "registry-avro_flights", "registry-faults", "registry-karapace_takeover", "registry-languages", "registry-public_protos",
    # This restarts three of six nodes, and waits until a disk counts as stuck.
    "operations-rest_proxy_faults",
    # These need more stores than MinIO, or seven nodes.
    "tables-azure", "tables-operations", "tiering-buckets", "tiering-flights-azure", "tiering-flights-ceph", "tiering-operations",
    # This copies a bucket slowly, and starts three clusters.
    "tiering-lost_region",
    # This starts Iceberg's catalog three times, and restarts a cluster.
    "tables-catalogs",
    # This starts Iceberg's catalog four times.
    "tables-reported_elsewhere",
    # These provoke every alert, commit 200,000 offsets, or start Kafka. `ci` has the first scenarios.
    "monitoring-alerts-all", "monitoring-beside-kafka", "monitoring-values-all",
    # This mounts file systems, and fills them.
    "operations-full_disks",
    # This sends thousands of generated requests.
    "operations-http_schema",
    # These are upgrades and migrations.
    "takeover-aged-3.9", "takeover-aged-4.4", "takeover-beside_kafka", "takeover-untouched", "takeover-untouched-older",
    "handover", "handover-to-kafka", "new-levels", "new-levels-formatted", "operations-upgrade", "operations-upgrade_671052f8",
    "takeover-3.9", "takeover-4.0", "takeover-4.1", "takeover-4.4", "takeover-empty-dynamic", "takeover-empty-static",
    "takeover-finish", "takeover-killed", "takeover-mirror_maker", "takeover-older_releases", "takeover-secured",
    "takeover-tiered", "operations-upgrade_bed4e8c6",
    # These run two clusters, and wait for sessions to time out.
    "link-migration-2.8", "link-migration-4.4", "link-standby", "link-standby-clients",
}


def tier_of(suite):
    if suite.name in TEST:
        return "test"
    return "long" if suite.name in LONG else "ci"


def subclasses(base):
    for subclass in base.__subclasses__():
        yield subclass
        yield from subclasses(subclass)


def table_rows(text):
    return [[cell.strip() for cell in row.split("|")[1:-1]] for row in text.splitlines() if row.startswith("| ")]


def problems_of_the_page(suites):
    """Names each row of docs/clients.md without suites in the README's table, each suite in the wrong column, and wrong versions."""
    by_name = {suite.name: suite for suite in suites}
    section = (HERE / "README.md").read_text().split("## The suites behind docs/clients.md")[1].split("\n## ")[0]
    columns = {cells[0]: cells[1:] for cells in table_rows(section)}
    for cells in table_rows((HERE.parent / "docs/clients.md").read_text()):
        if cells[0] in ("Client", "What works"):
            continue
        if cells[0] not in columns:
            yield f"tests-clients/README.md names no suites for the row {cells[0]!r} of docs/clients.md"
        for cell, is_long in zip(columns.get(cells[0], ()), (False, True)):
            for name in re.findall(r"`([^`]+)`", cell):
                if name not in by_name or (tier_of(by_name[name]) == "long") != is_long:
                    yield f"tests-clients/README.md lists {name} in the wrong column, or no such suite exists"
                elif len(cells) == 3 and by_name[name].version != cells[1]:
                    yield f"docs/clients.md has the version {cells[1]} for {name}, which tests {by_name[name].version}"


def problems(suites):
    """Names the suites that no tier runs, and the names in the tiers and the docs that are wrong."""
    yield from problems_of_the_page(suites)
    names = [suite.name for suite in suites]
    for name in sorted({name for name in names if names.count(name) > 1} | (TEST & LONG)):
        yield f"the suite {name} is listed twice"
    for name in sorted((TEST | LONG) - set(names)):
        yield f"harness/tiers.py names the suite {name}, which does not exist"
    for name in sorted({kind.name for kind in subclasses(Suite) if kind.name} - set(names)):
        yield f"the suite {name} is in no tier; add it to SUITES in harness/suites.py"
    programs = {suite.program() for suite in suites if isinstance(suite, Operations)}
    for script in sorted(path for folder in ("links", "monitoring", "operations", "registry", "tables", "takeover", "tiering") for path in HERE.glob(f"{folder}/*.py")):
        has_scenarios = re.search(r'^if __name__ == "__main__":$.*^ +(nodes\.)?run\(', script.read_text(), re.MULTILINE | re.DOTALL)
        if has_scenarios and script not in programs:
            yield f"{script.relative_to(HERE)} is in no tier; add a suite for it to harness/suites.py, links.py, registry.py, tables.py, takeover.py or tiering.py"
