"""No request ends a node by memory. A node in a container of 256 MiB has as many topics as its limit allows, and gets sixteen of the
largest requests at once. It may make them wait or refuse some, but must serve one of them and stay an eighth below its limit.

This file tries the worst ones, and checks that none is forgotten. `memory_sweep.py` tries all.
"""

import json
import os
import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from http.client import HTTPException
from pathlib import Path
from time import monotonic, time
from urllib.parse import urlencode

import large_requests
from api_client import AUTHORIZER, Api, start
from large_requests import BLOBS, GROUP, TOPIC, LongLists
from memory_cgroup import MemoryCgroup
from nodes import HTTP_PORT, ROOT, Cluster, Node, expect, expect_equal, run, wait_until

# isort: split
from batches import batch, record
from connection import Closed, Connection

MIB = 1 << 20
LIMIT_MIB, REPLICAS_MAX, AT_ONCE = 256, 4864, 16
# The first number of entries is just within what one request may take. Sixteen requests with the second would end the node.
ENTRIES_SERVED, ENTRIES_REFUSED = 50_000, 250_000
# A Produce, a Fetch or a heartbeat with so many entries is just small enough not to wait for memory.
ENTRIES_URGENT = REPLICAS_MAX + 1000
SCHEMAS = large_requests.Schemas()


class ContainedNode(Node):
    """Runs in a cgroup of its own. Where the machine allows none, it only reads such a limit from a mount namespace of its own."""

    def __init__(self, cluster, node_id, limit_mib=LIMIT_MIB):
        super().__init__(cluster, node_id)
        self.limit_mib = limit_mib
        cluster.has_default_journals = True
        try:
            self.cgroup = MemoryCgroup(limit_mib * MIB)
        except OSError as error:
            self.cgroup = None
            print(f"ok - the kernel holds a node to {limit_mib} MiB # SKIP there is no memory cgroup: {error}\n", end="", flush=True)
        else:
            cluster.defer(self.cgroup.remove)
            print(f"# the kernel limits the node to {limit_mib} MiB in {self.cgroup.path}", flush=True)

    def command(self):
        if self.cgroup:
            return self.cgroup.command(super().command())
        groups = self.home / "cgroup"
        (groups / "memory").mkdir(parents=True, exist_ok=True)
        for name in ("memory.max", "memory/memory.limit_in_bytes"):
            (groups / name).write_text(str(self.limit_mib * MIB))
        self.environment["PATH"] = os.environ["PATH"]
        script = 'mount --bind "$0" /sys/fs/cgroup && exec "$@"'
        return [shutil.which("unshare"), "--map-root-user", "--mount", "sh", "-c", script, groups, *super().command()]


class ContainedCluster(Cluster):
    node_type = ContainedNode


class FullNode:
    """A node at its limit of replicas, with `others` groups and transactional ids, and five times as many ACLs, quotas and users."""

    def __init__(self, cluster, others, keys=None):
        internal = {"offsets.topic.num.partitions": 1, "offsets.topic.replication.factor": 1, "transaction.state.log.min.isr": 1,
                    "transaction.state.log.num.partitions": 1, "transaction.state.log.replication.factor": 1}
        patient = {"offsets.commit.timeout.ms": 60_000, "broker.session.timeout.ms": 120_000, "auto.create.topics.enable": "false"}
        access = AUTHORIZER | {"super.users": "User:ANONYMOUS", "ottla.audit.log": None}
        self.node = start(cluster[1], internal | patient | access | (keys or {}))
        self.node.wait_until_ready()
        self.api, self.too_high = Api(self.node), []
        self.topics = [f"orders.{number}" for number in range(REPLICAS_MAX - 5)]
        self.groups = [f"group.{number}" for number in range(others)]
        self.transactions = [f"transaction.{number}" for number in range(others)]
        with self.connect(self.node.address) as wire:
            self.create_topics(wire)
            self.create_others(wire, others)
        self.whole_cluster = large_requests.of_whole_cluster(self.topics, self.groups, self.transactions)
        self.routes = self.api.get("openapi.json").json["paths"]

    def connect(self, address):
        return Connection(address, SCHEMAS, timeout=300)

    def create_topics(self, wire):
        def create(names, partitions=1):
            topics = [{"name": name, "numPartitions": partitions, "replicationFactor": 1} for name in names]
            return wire.ask("CreateTopics", 4, {"topics": topics, "timeoutMs": 90_000})["topics"]

        for kind in (0, 1):
            wait_until(lambda kind=kind: not wire.ask("FindCoordinator", 3, {"key": "any", "keyType": kind})["errorCode"], "it leads")
        create([BLOBS], 3)
        for first in range(0, len(self.topics), 1000):
            expect_equal({topic["errorCode"] for topic in create(self.topics[first:first + 1000])}, {0}, "the errors of new topics")
        expect("ottla.replicas.max" in (create(["too-many"])[0]["errorMessage"] or ""), "the node is not at its limit")
        self.topic_id = wire.ask("Metadata", 12, {"topics": [{"name": TOPIC}]})["topics"][0]["topicId"]
        for index, size in enumerate((30 * MIB, 4 * MIB - 1000, MIB - 1000)):
            self.produce(wire, BLOBS, index, [record(value=b"\1" * size)])

    def produce(self, wire, topic, index, records, transaction=None, codec="zstd", **fields):
        partition = {"index": index, "records": batch(records, codec=codec, first_time=int(time() * 1000), **fields)}
        request = {"transactionalId": transaction, "acks": 1, "timeoutMs": 90_000, "topicData": [{"name": topic, "partitionData": [partition]}]}
        wait_until(lambda: not wire.ask("Produce", 9, request)["responses"][0]["partitionResponses"][0]["errorCode"],
                   f"records are written to {topic}")

    def create_others(self, wire, count):
        for group in self.groups:
            topics = [{"name": topic, "partitions": [{}]} for topic in (self.topics if group == GROUP else self.topics[:5])]
            request = {"groupId": group, "topics": topics}
            wait_until(lambda request=request: not wire.ask("OffsetCommit", 8, request)["topics"][0]["partitions"][0]["errorCode"],
                       "offsets are committed")
        for transaction in self.transactions:
            request = {"transactionalId": transaction, "transactionTimeoutMs": 60_000}
            wait_until(lambda request=request: not wire.ask("InitProducerId", 4, request)["errorCode"], "a producer has an id")
        acl = {"resourceType": 2, "resourceName": TOPIC, "host": "*", "operation": 3, "permissionType": 3}
        created = wire.ask("CreateAcls", 3, {"creations": [acl | {"principal": f"User:{user}"} for user in range(5 * count)]})
        quotas = [{"entity": [{"entityType": "user", "entityName": str(user)}], "ops": [{"key": "producer_byte_rate", "value": 1e9}]}
                  for user in range(5 * count)]
        results = created["results"] + wire.ask("AlterClientQuotas", 1, {"entries": quotas})["entries"]
        users = [{"name": str(user), "mechanism": 1, "iterations": 4096, "salt": b"salt", "saltedPassword": bytes(32)}
                 for user in range(5 * count)]
        results += wire.ask("AlterUserScramCredentials", 0, {"upsertions": users})["results"]
        expect_equal({result["errorCode"] for result in results}, {0}, "the errors of ACLs, quotas and users")

    def served_apis(self, address):
        """The highest version of each API of a listener."""
        with self.connect(address) as wire:
            return {SCHEMAS.names[api["apiKey"]]: api["maxVersion"] for api in wire.ask("ApiVersions", 3, {
                "clientSoftwareName": "test", "clientSoftwareVersion": "1"})["apiKeys"]}

    @contextmanager
    def measured(self, what):
        """Prints the peak of the node's memory. The program's own pages do not count, since the kernel can drop them."""
        process, began, outcome = Path(f"/proc/{self.node.process.pid}"), monotonic(), []
        (process / "clear_refs").write_text("5")
        try:
            yield outcome
        finally:
            expect(not (self.node.cgroup and self.node.cgroup.has_killed()), f"the kernel has killed the node at its limit during {what}")
        self.node.expect_running()
        kib = {name: int(number) for name, number in re.findall(r"(\w+):\s+(\d+) kB", (process / "status").read_text())}
        peak_mib = (kib["VmHWM"] - kib["RssFile"]) >> 10
        print(f"# {peak_mib:4} MiB {monotonic() - began:5.1f} s  {sum(map(bool, outcome)):2} served, "
              f"of up to {max(outcome) >> 10} KiB  {what}", flush=True)
        if peak_mib > LIMIT_MIB * 7 // 8:
            self.too_high.append(f"{what}: {peak_mib} MiB")

    def burst(self, what, attempt, must_serve, at_once=AT_ONCE):
        """`attempt` returns the size of its response, or 0 if it was refused."""
        with self.measured(what) as sizes, ThreadPoolExecutor(at_once) as pool:
            sizes += pool.map(lambda _: attempt(), range(at_once))
        expect(any(sizes) or not must_serve, f"{what} is never served")
        return sizes

    def try_api(self, what, address, api, version, body, must_serve=True, at_once=AT_ONCE):
        with self.connect(address) as wire:
            frame = wire.frame(api, version, body)

        def attempt():
            with self.connect(address) as wire, suppress(Closed):
                wire.send(frame)
                size = int.from_bytes(wire.exactly(4), "big")
                for start_at in range(0, size, MIB):
                    wire.exactly(min(MIB, size - start_at))
                return size
            return 0

        self.burst(what, attempt, must_serve, at_once)

    def try_long_lists(self, address, api, version, count, at_once=AT_ONCE):
        lists = LongLists(SCHEMAS.request(api), version, self.topic_id)
        for path in lists.paths():
            what = f"{api} with {count} {'.'.join(field.name for field in path)}" + " at the controller" * (address != self.node.address)
            self.try_api(what, address, api, version, lists.body(path, count), must_serve=False, at_once=at_once)

    def try_route(self, path, body=None, port=None, must_serve=True, **arguments):
        api = Api(self.node, port=port) if port else self.api
        target = f"{path if port else path[1:]}?{urlencode(arguments)}"

        def attempt():
            sent = ("GET", target) if body is None else ("POST", target, json.dumps(body), {"Content-Type": "application/json"})
            with suppress(ConnectionError, HTTPException), api.open(*sent) as response:
                parts = [response.readline()] if path == "/records/tail" else iter(lambda: response.read(MIB), b"")
                return sum(map(len, parts)) * (response.status == 200)
            return 0

        return self.burst(target, attempt, must_serve)

    def expect_nothing_is_forgotten(self):
        served = set(self.served_apis(self.node.address)) | set(self.served_apis(self.node.controller_address))
        listed = set(self.whole_cluster) | set(" ".join(large_requests.NOT_GROWING.values()).split())
        expect_equal(served ^ listed, set(), "the APIs that large_requests.py lacks, or that do not exist")
        sources = "".join(path.read_text() for crate in ("private-api", "search")
                          for path in (ROOT / "crates" / crate / "src").rglob("*.rs"))
        named = set(re.findall(r'const NAME: &\'static str = "(.+)";', sources))
        listed = {*large_requests.queries([], []), *large_requests.QUERIES_NOT_GROWING}
        expect_equal(named ^ listed, set(), "the queries that large_requests.py lacks")
        writes = {path for path, methods in self.routes.items() if "post" in methods}
        expect_equal(writes ^ {*large_requests.bodies(), *large_requests.ROUTES_NOT_TRIED}, set(), "the POST routes that it lacks")
        for path in self.routes.keys() - writes:
            self.arguments(path)

    def arguments(self, path):
        """The arguments of a GET route for its largest page."""
        parameters = self.routes[path]["get"].get("parameters", [])
        required = {parameter["name"] for parameter in parameters if parameter.get("required")}
        expect_equal(required - large_requests.ARGUMENTS.keys(), set(), f"the arguments of {path} that large_requests.py lacks")
        optional = {parameter["name"] for parameter in parameters} & {"limit", "name"}
        return {name: large_requests.ARGUMENTS[name] for name in sorted(required | optional)}

    def try_operator_routes(self):
        source = (ROOT / "crates/http-server/src/http.rs").read_text()
        for path in sorted(set(re.findall(r'\("(/[a-z/]+)", true\)', source))):
            self.try_route(path, port=HTTP_PORT, must_serve=path == "/metrics")

    def expect_within_limit(self):
        expect(not self.too_high, f"the node needs more than seven eighths of {LIMIT_MIB} MiB for {'; '.join(self.too_high)}")
        self.node.wait_until_ready()


def the_largest_requests_fit_into_a_small_container(cluster):
    full = FullNode(cluster, others=10)
    full.expect_nothing_is_forgotten()
    address = full.node.address
    # Sixteen of these take too long in a build without optimisation.
    full.try_api("DescribeConfigs", address, "DescribeConfigs", *full.whole_cluster["DescribeConfigs"], at_once=4)
    full.try_api("Metadata", address, "Metadata", *full.whole_cluster["Metadata"])
    full.try_long_lists(address, "Produce", 9, ENTRIES_REFUSED)
    full.try_route("/records/payload", topic=BLOBS, partition=0, offset=0, part="value")
    full.expect_within_limit()


if __name__ == "__main__":
    run(the_largest_requests_fit_into_a_small_container, cluster_type=ContainedCluster, all_need=["plain"])
