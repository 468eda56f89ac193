"""What a node and `ottla cluster health` report, and how a node stops and starts, while parts of the cluster are missing."""

import signal
import socket
import struct
import threading
import time
from contextlib import suppress

from confluent_kafka.admin import NewTopic
from nodes import (
    CLIENT_PORT,
    CONTROLLER_PORT,
    TIMEOUT_SECONDS,
    expect,
    expect_equal,
    run,
    wait_until,
)
from shapes import needs
from topic_creation import ensure_topics

# With this session no scenario can pass by waiting until it has timed out.
ENDLESS_SESSION = {"broker.session.timeout.ms": 600_000}
IN_SYNC = "/health/ready?in-sync"
FIND_COORDINATOR, BROKER_HEARTBEAT, COORDINATOR_NOT_AVAILABLE = 10, 63, 15


def wait_for_readiness(node, status, words):
    def holds():
        found, text = node.get()
        return found == status and words in text

    wait_until(holds, f"/health/ready of node {node.id} is {status} and says '{words}'")


def find_coordinator(node, group):
    """Sends FindCoordinator v0, and returns its error code."""
    request = struct.pack(">hhihh", FIND_COORDINATOR, 0, 1, -1, len(group)) + group
    with socket.create_connection((node.host, CLIENT_PORT), timeout=90) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        return struct.unpack(">iih", connection.recv(10, socket.MSG_WAITALL))[2]


def a_stopped_broker_is_not_waited_for(cluster):
    cluster.start_all(ENDLESS_SESSION)
    cluster.create_topic("letters", [[1, 2, 3], [2, 3, 1], [3, 1, 2]])
    stopped = cluster[cluster.active_controller() % 3 + 1]
    written = cluster.produce("letters", 100)
    expect_equal(stopped.stop(), 0, "the exit code")
    admin = cluster.admin()
    ensure_topics(admin, [NewTopic("meanwhile", 3, 3)], TIMEOUT_SECONDS)
    stopped.start().wait_until_ready(IN_SYNC)
    cluster.wait_until_healthy()
    expect_equal(cluster.consume("letters"), written, "the records")


def a_broker_says_that_it_catches_up(cluster):
    """The leader is paused, so that the follower cannot catch up before the test has looked."""
    cluster.voters = [1]
    cluster.start_all(ENDLESS_SESSION)
    cluster.start(2, 3)
    cluster.wait_until_healthy()
    cluster.create_topic("letters", [[2, 3]], {"min.insync.replicas": "1"})
    cluster[3].stop()
    cluster.produce("letters", 10)
    cluster[2].signal(signal.SIGSTOP)
    cluster[3].start().wait_until_ready()
    # After five seconds, a notice of the failing requests to the paused leader comes first.
    status, text = cluster[3].get()
    expect(status == 200 and text.startswith("ready, but ") and text.endswith("its replica of letters-0 is not in sync yet"),
           f"/health/ready is {status} and says '{text}'")
    expect_equal(cluster[3].get(IN_SYNC)[0], 503, IN_SYNC)
    cluster[2].signal(signal.SIGCONT)
    cluster[3].wait_until_ready(IN_SYNC)
    wait_until(lambda: cluster[3].get() == (200, "ready"), "/health/ready of node 3 has no notice")


@needs("combined")
def a_node_without_a_majority_responds_and_stops_cleanly(cluster):
    began = time.monotonic()
    cluster.start_all()
    cluster.create_topic("letters", [[1, 2, 3], [2, 3, 1]])
    written = cluster.produce("letters", 100)
    # Both are paused first, so that neither can help to fence the other.
    for node_id in (2, 3):
        cluster[node_id].signal(signal.SIGSTOP)
    cluster.kill(2, 3)
    expect_equal(find_coordinator(cluster[1], b"readers"), COORDINATOR_NOT_AVAILABLE, "the error of FindCoordinator")
    wait_for_readiness(cluster[1], 503, "a majority of the controllers must run")
    expect_equal(cluster.consume("letters"), written, "the records")

    health = wait_until(lambda: 1 not in (report := cluster.health())["brokers_away"] and report, "node 1 responds to the check")
    expect_equal((health["healthy"], health["majority_missing"]), (False, True), "healthy and majority_missing")
    expect_equal((health["brokers_away"], health["controllers_away"]), ([2, 3], [2, 3]), "the nodes that are away")
    expect_equal(health["partitions_leaderless"], ["letters-1"], "the partitions without a leader")
    table = cluster.ottla("cluster", "health")
    expect(table.returncode == 10 and "2 of 3 must run" in table.stdout, f"cluster health gave {table}")
    warnings = cluster[1].log().count("no controller has accepted this broker")
    expect(1 <= warnings <= 1 + (time.monotonic() - began) // 60, f"there are {warnings} warnings about heartbeats, not one a minute")

    expect_equal(cluster[1].stop(), 0, "the exit code")

    cluster[1].start()
    wait_for_readiness(cluster[1], 503, "the node")
    cluster.start(2, 3)
    cluster.wait_until_healthy()
    wait_until(lambda: "nothing had to be recovered" in cluster[1].log(), "node 1 says that it had stopped cleanly")
    wait_until(lambda: find_coordinator(cluster[1], b"readers") == 0, "the group has a coordinator")


def a_second_broker_with_an_id_in_use_says_so_and_accepts_no_connection(cluster):
    cluster.voters = [1]
    cluster.start_all(ENDLESS_SESSION)
    cluster[2].start().wait_until_ready()
    second = cluster[3].start({"node.id": 2, "initial.broker.registration.timeout.ms": 600_000})
    wait_for_readiness(second, 503, "another process has its node.id")
    wait_until(lambda: "give each broker an id of its own" in second.log(), "the second broker logs the remedy")
    with socket.socket() as probe:
        expect(probe.connect_ex((second.host, CLIENT_PORT)) != 0, "a broker that cannot serve has accepted a connection")
    wait_until(lambda: cluster[2].get() == (200, "ready"), "the first broker is ready without a notice")


def a_replaced_broker_is_not_ready(cluster):
    cluster.voters = [1]
    cluster.start_all({"broker.session.timeout.ms": 4000, "broker.heartbeat.interval.ms": 500})
    cluster[2].start().wait_until_ready()
    cluster[2].signal(signal.SIGSTOP)
    cluster[2].expect_errors("another process has registered with this node's id")
    cluster[3].start({"node.id": 2}).wait_until_ready()
    cluster[2].signal(signal.SIGCONT)
    wait_for_readiness(cluster[2], 503, "has replaced this broker")
    expect_equal(cluster[2].stop(), 0, "the exit code of the replaced broker")
    cluster[3].wait_until_ready()


def a_clean_stop_and_a_missing_topic_do_not_fill_the_log(cluster):
    cluster.voters, session_seconds = [1], 4
    cluster.start_all({"broker.session.timeout.ms": session_seconds * 1000, "broker.heartbeat.interval.ms": 500,
                       "offsets.topic.replication.factor": 3})
    cluster[2].start().wait_until_ready()
    cluster[2].stop()
    logged_before = len(cluster[1].log())
    for _ in range(20):
        expect_equal(find_coordinator(cluster[1], b"readers"), COORDINATOR_NOT_AVAILABLE, "the error of FindCoordinator")
    wait_until(lambda: "could not be created automatically" in cluster[1].log(), "the log names the offsets topic")
    time.sleep(session_seconds + 1)
    log = cluster[1].log()[logged_before:]
    expect("session has timed out broker=2" not in log, "the session of a broker that had stopped has timed out")
    expect_equal(log.count("could not be created automatically"), 1, "the warnings about the offsets topic")


class Relay:
    """Passes connections on to a controller. It can swallow heartbeats, as a firewall does that has lost their connection."""

    def __init__(self, cluster, heartbeat_version_max=2):
        """Makes node 1 the only controller, and lets the others reach it through this relay."""
        controller, address = cluster[1], f"{cluster.host(9)}:{CONTROLLER_PORT}"
        cluster.voters, cluster.keys["controller.quorum.voters"] = [1], f"1@{address}"
        controller.keys["advertised.listeners"] = f"PLAINTEXT://{controller.address},CONTROLLER://{address}"
        self.target, self.server = (controller.host, CONTROLLER_PORT), socket.create_server((cluster.host(9), CONTROLLER_PORT))
        self.heartbeat_version_max, self.has_seen_versions = heartbeat_version_max, False
        # How many connections have had a heartbeat, and how many of the first ones are swallowed.
        self.heartbeat_connections, self.swallowed = 0, 0
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            threading.Thread(target=self.pass_requests, args=(self.server.accept()[0],), daemon=True).start()

    def pass_requests(self, client):
        number = None
        with suppress(OSError), client, socket.create_connection(self.target) as controller:
            threading.Thread(target=self.pass_responses, args=(controller, client), daemon=True).start()
            while len(length := client.recv(4, socket.MSG_WAITALL)) == 4:
                request = client.recv(int.from_bytes(length), socket.MSG_WAITALL)
                if number is None and int.from_bytes(request[:2]) == BROKER_HEARTBEAT:
                    number = self.heartbeat_connections = self.heartbeat_connections + 1
                if number is None or number > self.swallowed:
                    controller.sendall(length + request)

    def pass_responses(self, controller, client):
        served, shown = (struct.pack(">hhh", BROKER_HEARTBEAT, 0, version) for version in (2, self.heartbeat_version_max))
        with suppress(OSError):
            # The first response is that of ApiVersions.
            length = controller.recv(4, socket.MSG_WAITALL)
            versions = controller.recv(int.from_bytes(length), socket.MSG_WAITALL)
            self.has_seen_versions |= served in versions
            client.sendall(length + versions.replace(served, shown))
            while data := controller.recv(65536):
                client.sendall(data)


def a_broker_serves_under_a_controller_with_the_heartbeats_of_kafka_4_2(cluster):
    relay = Relay(cluster, heartbeat_version_max=1)
    cluster.start_all()
    cluster[2].start().wait_until_ready()
    expect(relay.has_seen_versions, "the relay has not lowered the version of BrokerHeartbeat")


def a_silent_heartbeat_connection_is_replaced_and_a_fenced_broker_is_not_ready(cluster):
    relay = Relay(cluster)
    # Only a timeout of the heartbeat's own can end the wait for its response.
    cluster.start_all({"controller.socket.timeout.ms": 600_000, "broker.heartbeat.interval.ms": 500, "broker.session.timeout.ms": 6000})
    cluster[2].start().wait_until_ready()
    relay.swallowed = relay.heartbeat_connections
    wait_until(lambda: relay.heartbeat_connections > relay.swallowed, "heartbeats come on a new connection")

    relay.swallowed = float("inf")
    wait_for_readiness(cluster[2], 503, "the broker is fenced; no controller has accepted this broker")
    wait_until(lambda: "did not respond to BrokerHeartbeat" in cluster[2].log(), "the broker warns of its heartbeats")
    relay.swallowed = 0
    cluster.wait_until_healthy()


@needs("combined")
def a_node_says_whether_it_may_be_restarted(cluster):
    def wait_for_verdict(node_id, status, words):
        def holds():
            found, text = cluster[node_id].get("/health/restartable")
            return found == status and words in text

        wait_until(holds, f"/health/restartable of node {node_id} is {status} and says '{words}'")

    cluster[3].keys = {"process.roles": "controller", "listeners": f"CONTROLLER://{cluster[3].controller_address}"}
    cluster.keys = {"broker.heartbeat.interval.ms": 200}
    cluster.start(1, 2, 3, 4)
    for node in cluster.running():
        node.wait_until_ready()
    cluster.create_topic("letters", [[1, 2, 4]], via=[1])
    # A probe reserves nothing, so one node after the other gets a yes.
    for node_id in (1, 3, 4):
        wait_for_verdict(node_id, 200, "restartable")

    cluster.stop(2)
    expect_equal(cluster[4].get("/health/restartable")[0], 503, "the first verdict after another broker has stopped")
    wait_for_verdict(4, 503, "letters-0")
    wait_for_verdict(3, 503, "no caught-up majority")
    cluster.kill(1)
    wait_for_verdict(4, 503, "active controller")


@needs("combined")
def the_notices_and_the_wrong_address_of_a_separate_controller_are_shown(cluster):
    for node in (cluster[node_id] for node_id in cluster.voters):
        node.keys = {"process.roles": "controller", "listeners": f"CONTROLLER://{node.controller_address}"}
    cluster.start(1, 2, 3, 4)
    cluster[4].wait_until_ready()
    cluster.create_topic("letters", [[4], [4]], via=[4])
    active = cluster.active_controller()
    moved, other = [node for node in cluster.running() if node.id not in (4, active)][:2]
    wrong = f"{moved.host}:{CONTROLLER_PORT + 100}"
    moved.stop()
    moved.start({"advertised.listeners": f"CONTROLLER://{wrong}"})
    wait_until(lambda: f"controller address {wrong}" in moved.get(IN_SYNC)[1], "the controller names its address")
    wait_until(lambda: wrong in other.get("/health/restartable")[1], "no other controller may be restarted")
    wait_until(lambda: [(it["node"], it["role"], it["address"]) for it in cluster.health([4])["nodes_unreachable"]]
               == [(moved.id, "controller", wrong)], "only the moved controller cannot be reached")

    moved.stop()
    moved.start({"advertised.listeners": None, "ottla.cluster.partitions.max": 1}).wait_until_ready(IN_SYNC)
    wait_until(lambda: cluster.health([4])["healthy"], "the cluster is healthy")
    wait_until(lambda: (table := cluster.ottla("cluster", "health", via=[4])).returncode == 0
               and f"Node {moved.id}: the cluster has 2 partitions" in table.stdout, "cluster health shows the notice")


if __name__ == "__main__":
    run(a_node_without_a_majority_responds_and_stops_cleanly,
        a_silent_heartbeat_connection_is_replaced_and_a_fenced_broker_is_not_ready,
        a_second_broker_with_an_id_in_use_says_so_and_accepts_no_connection,
        a_replaced_broker_is_not_ready,
        a_clean_stop_and_a_missing_topic_do_not_fill_the_log,
        a_broker_serves_under_a_controller_with_the_heartbeats_of_kafka_4_2,
        a_stopped_broker_is_not_waited_for,
        a_node_says_whether_it_may_be_restarted,
        the_notices_and_the_wrong_address_of_a_separate_controller_are_shown,
        a_broker_says_that_it_catches_up)
