"""Tests the web console in headless Chromium, against three brokers with SASL, ACLs and the clients of `traffic.py`.

Each file of `screens/` has the tests of one screen, and `tab.js` says what a test can do.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
sys.path += [str(HERE.parent), str(HERE.parent / "operations")]

from harness.cache import Cache, runtime

CACHE = Cache(ROOT / "target/cache")
CACHE.go_on_in_python()

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import (
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from harness.canaries import PASSWORD
from harness.control import Control
from http_proxy import PORT, load_balancer
from nodes import TIMEOUT_SECONDS, Cluster, expect
from traffic import Traffic

SASL_PORT, CONSOLE_PORT, REGISTRY_PORT = 21094, 21680, 21681
# The user `admin` is a super user, and `guest` has no ACL at all.
ACLS = {
    "viewer": ["--operation describe,describe-configs,read --topic flights*", "--operation describe --group flight*"],
    "ingest": ["--operation produce --topic * --transactional-id *"],
    "analytics": ["--operation consume --topic * --group *"],
}
USERS = ["admin", "guest", *ACLS]


class SecuredCluster(Cluster):
    """Clients and the console authenticate by SCRAM. The nodes and this program use a plaintext listener, as super users."""

    def secured_address(self, node_id):
        return f"{self[node_id].host}:{SASL_PORT}"

    def start_secured(self):
        for node in (self[node_id] for node_id in self.voters):
            advertised = f"CLIENTS://{self.secured_address(node.id)},PLAINTEXT://{node.address}"
            node.keys = {
                "listeners": f"{advertised},CONTROLLER://{node.controller_address}",
                "advertised.listeners": advertised,
                "broker.rack": f"zone-{'abc'[node.id - 1]}",
                "ottla.console.listener": f"{node.host}:{CONSOLE_PORT}",
                "ottla.registry.listener": f"{node.host}:{REGISTRY_PORT}",
            }
        self.start_all({
            "listener.security.protocol.map": "CLIENTS:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "inter.broker.listener.name": "PLAINTEXT",
            "ottla.console.security.listener.name": "CLIENTS",
            "sasl.enabled.mechanisms": "SCRAM-SHA-256",
            "listener.name.clients.scram-sha-256.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:admin;User:ANONYMOUS",
            "auto.create.topics.enable": "false",
            # A broker that is fenced in a stall of the machine loses the history of its groups.
            "broker.session.timeout.ms": 30_000,
            "ottla.cluster.name": "flights-production",
            # A test elects the preferred leaders, which the controller would otherwise do every five minutes.
            "auto.leader.rebalance.enable": "false",
            # Some tests write records with old timestamps, which retention would delete.
            "log.retention.check.interval.ms": 86_400_000,
            "group.initial.rebalance.delay.ms": 0,
            "offsets.topic.num.partitions": 6,
            # One transaction stays open for the whole run, however slow the machine is.
            "transaction.max.timeout.ms": 3_600_000,
            "transaction.state.log.num.partitions": 3,
            "share.coordinator.state.topic.num.partitions": 3,
        })
        admin, scram = self.admin(), ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
        credentials = [UserScramCredentialUpsertion(user, scram, PASSWORD.encode()) for user in USERS]
        for created in admin.alter_user_scram_credentials(credentials).values():
            created.result(TIMEOUT_SECONDS)
        for user, acls in ACLS.items():
            for acl in acls:
                added = self.ottla("acl", "add", "--allow", f"User:{user}", *acl.split())
                expect(added.returncode == 0, added.stderr)

    def config_of(self, user):
        """The configuration of a confluent-kafka client."""
        return self.client_config() | {
            "bootstrap.servers": ",".join(map(self.secured_address, self.voters)),
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "SCRAM-SHA-256",
            "sasl.username": user,
            "sasl.password": PASSWORD,
        }

    # `Control` calls these. The browser uses the console of node 1.

    def open_transaction(self):
        """Leaves a transaction open on the topic `clients-held`."""
        producer = Producer(self.client_config() | {"transactional.id": "clients-stuck", "transaction.timeout.ms": 900_000})
        producer.init_transactions(TIMEOUT_SECONDS)
        producer.begin_transaction()
        producer.produce("clients-held", "uncommitted")
        expect(producer.flush(TIMEOUT_SECONDS) == 0, "the record of the transaction was not acknowledged")

    def start_reader(self):
        """Gives the group `groups-moved` a member that reads the topic `groups-new`, and never commits."""
        self.reader = Consumer(self.client_config() | {"group.id": "groups-moved", "auto.offset.reset": "earliest", "enable.auto.commit": False})
        self.reader.subscribe(["groups-new"])
        expect(self.reader.poll(TIMEOUT_SECONDS), "the reader gets no record")

    def stop_reader(self):
        self.reader.close()

    def kill_victim(self):
        self.kill(3)

    def start_victim(self):
        self.start(3)
        self.wait_until_healthy()


def arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ottla-binary", type=Path, default=ROOT / "target/ci/ottla")
    parser.add_argument("--home", type=Path, help="where the nodes keep their files; by default a temporary directory")
    parser.add_argument("--checkout", action="store_true", help="take the page from crates/console/web, not from the binary")
    parser.add_argument("--nginx", action="store_true", help="go through nginx with its defaults, under a path and to all brokers in turn")
    parser.add_argument("--screenshots", type=Path, metavar="DIR", help="write each checked view as a light, a dark and a narrow PNG")
    parser.add_argument("--warm-up", type=float, default=0, metavar="SECONDS", help="let the charts fill before the tests begin")
    parser.add_argument("--serve", type=Path, metavar="FILE", help="run no tests, describe the cluster in FILE, and wait for a signal")
    parser.add_argument("--attach", type=Path, metavar="FILE", help="test the cluster of a running --serve")
    parser.add_argument("screens", nargs="*", metavar="SCREEN[:WORD]", help="run only these files of screens/, or their tests with a word")
    return parser.parse_args()


def run_tests(given, cluster_facts):
    options = {
        "chromium": runtime("chromium", "chromium"),
        "modules": str(CACHE.with_console_tools()),
        "checkout": given.checkout and str(ROOT / "crates/console/web"),
        "screenshots": given.screenshots and str(given.screenshots.resolve()),
        "screens": given.screens,
    }
    environment = os.environ | {"CONSOLE_TESTS": json.dumps(cluster_facts | options)}
    with subprocess.Popen(["node", HERE / "runner.js"], env=environment, stdin=subprocess.DEVNULL) as runner:
        try:
            return runner.wait()
        finally:
            runner.terminate()


def main(given):
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda number, _frame: sys.exit(128 + number))
    if given.attach:
        return run_tests(given, json.loads(given.attach.read_text()))
    home = Path(tempfile.mkdtemp(prefix="console-", dir=given.home)).resolve()
    cluster, code = SecuredCluster(given.ottla_binary.resolve(), home), 1
    # One more slot is for the node of single_node.js.
    cluster.slots_min = cluster.first_slots + 1
    cluster.teardown.slots.reserve(cluster.first_slots)
    try:
        cluster.start_secured()
        traffic = Traffic(cluster, CACHE.with_node() / "vega-datasets/data")
        traffic.start()
        time.sleep(given.warm_up)
        facts = {
            "binary": str(cluster.binary),
            "bootstrap": cluster.bootstrap(),
            "consoles": [f"http://{cluster[node_id].host}:{CONSOLE_PORT}/" for node_id in cluster.voters],
            "control": Control(cluster).url,
            "home": str(home),
            "password": PASSWORD,
            "spareHost": cluster.host(9),
        }
        if given.nginx:
            load_balancer({"kafka": [cluster[node_id] for node_id in cluster.voters]})
            facts |= {"consoles": [f"http://{cluster.host(9)}:{PORT}/kafka/"] * len(cluster.voters), "nginx": True}
        if given.serve:
            given.serve.write_text(json.dumps(facts))
            print(f"The console is at {facts['consoles'][0]}. The users {', '.join(USERS)} have the password {PASSWORD}", flush=True)
            signal.pause()
        code = run_tests(given, facts)
        expect(not traffic.errors, f"a client has failed: {traffic.errors}")
    finally:
        cluster.close()
        for directory in home.glob("single-*"):
            cluster.teardown.adopt(directory)
        for fault in cluster.teardown.finish():
            print(f"not ok - teardown: {fault}")
            code = 1
        # The logs of a failed run are kept only where they were asked for.
        if code == 0 or not given.home:
            shutil.rmtree(home)
    return code


if __name__ == "__main__":
    try:
        status = main(arguments())
    except SystemExit as ended:
        status = ended.code
    except Exception:  # noqa: BLE001 - It is printed, and the clients' threads must not keep the process.
        sys.excepthook(*sys.exc_info())
        status = 1
    sys.stdout.flush()
    os._exit(status)
