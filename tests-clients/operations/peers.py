"""Connections between nodes: mistakes that are reported with their remedy, slow and silent networks, and peers of older releases."""

import re
import socket
import subprocess

from confluent_kafka import Producer, ShareConsumer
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
from quorum import voters
from relay import Relays, advertised_versions

BROKER_PORT, WRONG_PORT = 21094, 21095
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"


def with_broker_listener(cluster, ids, protocol="PLAINTEXT"):
    """Gives these nodes a listener of its own for other brokers."""
    cluster.keys |= {"inter.broker.listener.name": "BROKERS",
                     "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,BROKERS:{protocol}"}
    for node in (cluster[node_id] for node_id in ids):
        controller = f",CONTROLLER://{node.controller_address}" if node.id in cluster.voters else ""
        node.keys["listeners"] = f"PLAINTEXT://{node.address},BROKERS://{node.host}:{BROKER_PORT}{controller}"


def wait_for_report(node, status, peer, *words):
    """Waits until /health/ready has this status and names the peer and all the words, and until the log has a warning about the peer."""
    def is_reported():
        node.expect_running()
        found, text = node.get()
        return found == status and all(word in text for word in (f"at {peer} (", *words))

    def warnings():
        return [line for line in node.log().splitlines() if "WARN" in line and f"at {peer} (" in line]

    wait_until(is_reported, f"/health/ready of node {node.id} is {status} and reports {peer} with {words}")
    wait_until(warnings, f"node {node.id} warns of {peer}")
    return warnings()


def a_wrong_port_is_reported_by_a_node_that_stays_ready_until_it_is_corrected(cluster):
    cluster.voters, leader = [1], cluster[2]
    with_broker_listener(cluster, (1, 2))
    wrong = f"{leader.host}:{WRONG_PORT}"
    cluster.start(1)
    leader.start({"advertised.listeners": f"PLAINTEXT://{leader.address},BROKERS://{wrong}"}).wait_until_ready()
    cluster[1].wait_until_ready()
    cluster.create_topic("letters", [[2, 1]])
    warnings = wait_for_report(cluster[1], 200, wrong, "replica-fetcher", "Connection refused", "advertised.listeners")
    expect("to node 2" in warnings[0] and "advertised.listeners" in warnings[0], f"the warning is {warnings[0]}")
    leader.stop()
    leader.start({"advertised.listeners": None})
    wait_until(lambda: cluster[1].get() == (200, "ready"), "the report has ended")


def a_wrong_advertised_controller_port_is_reported(cluster):
    moved, wrong = cluster[3], f"{cluster[3].host}:{WRONG_PORT}"
    cluster.start_all()
    moved.stop()
    moved.start({"advertised.listeners": f"PLAINTEXT://{moved.address},CONTROLLER://{wrong}"})
    wait_for_report(cluster[1], 200, wrong, "Connection refused", "advertised.listeners")


def one_address_for_all_brokers_is_reported(cluster):
    cluster.voters, shared = [1], f"{cluster[1].host}:{BROKER_PORT}"
    with_broker_listener(cluster, (1, 2))
    cluster[2].keys["advertised.listeners"] = f"PLAINTEXT://{cluster[2].address},BROKERS://{shared}"
    cluster.start(2, 1)
    for node in cluster.running():
        node.wait_until_ready()
    cluster.create_topic("letters", [[2, 1]])
    wait_for_report(cluster[1], 200, shared, "to node 2", "an address of its own")


def another_password_a_missing_scram_user_and_a_missing_acl_are_reported(cluster):
    cluster.voters, first = [1], f"{cluster[1].host}:{BROKER_PORT}"
    with_broker_listener(cluster, (1, 2, 3, 4), "SASL_PLAINTEXT")
    jaas, users = "listener.name.brokers.plain.sasl.jaas.config", 'user_node="the-right-one" user_stranger="the-right-one";'
    cluster.keys |= {"sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256", "sasl.mechanism.inter.broker.protocol": "PLAIN",
                     jaas: f'{PLAIN} username="node" password="the-right-one" {users}',
                     "listener.name.brokers.scram-sha-256.sasl.jaas.config": f'{SCRAM} username="nobody" password="hunter2";',
                     "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                     "super.users": "User:ANONYMOUS;User:node"}
    cluster[2].start({jaas: f'{PLAIN} username="node" password="hunter2" {users}'})
    cluster[3].start({"sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-256"})
    cluster[4].start({jaas: f'{PLAIN} username="stranger" password="the-right-one" {users}'})
    cluster.start(1)
    for node in cluster.running():
        node.wait_until_ready()
    cluster.create_topic("letters", [[1, 4]])
    wait_for_report(cluster[4], 200, first, "replica-fetcher", "AUTHORIZATION_FAILED", "super.users")
    for node in (cluster[2], cluster[3]):
        wait_for_report(node, 200, first, "sasl.jaas.config", "SCRAM must be created")
        expect("hunter2" not in node.get()[1], f"node {node.id} shows its password")
    wait_until(lambda: "requests of User:stranger" in cluster[1].get()[1], "node 1 names the principal that it refuses")
    health = cluster.ottla("cluster", "health")
    expect(health.returncode == 10 and "Node 2: requests to node 1" in health.stdout and "sasl.jaas.config" in health.stdout,
           f"cluster health gave {health}")


def controllers_that_are_no_super_users_are_named_on_both_sides(cluster):
    cluster.keys |= {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:admin"}
    cluster.start(1, 2, 3)
    refused = f"{cluster[2].controller_address} refuses this node"
    wait_for_report(cluster[1], 503, cluster[2].controller_address, refused, "principal User:ANONYMOUS to super.users")
    wait_until(lambda: re.search("requests of User:ANONYMOUS from .* is not in super.users", cluster[2].get()[1]),
               "/health/ready of node 2 names the principal that it refuses")
    wait_until(lambda: re.search("WARN.*requests of User:ANONYMOUS", cluster[2].log()), "node 2 warns of the refusals")
    hosts = re.findall(r"WARN.*requests of User:ANONYMOUS from (\S+):", cluster[2].log())
    expect_equal(len(hosts), len(set(hosts)), "the number of warnings, which is one for each host")


def a_certificate_for_another_host_is_reported_during_a_start_that_does_not_finish(cluster):
    cluster.voters, files = [1, 2], cluster.home / "security"
    expect_equal(cluster.run_ottla("security", "init", files, "--host", "elsewhere.test").returncode, 0, "the exit code of security init")
    cluster.keys |= {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL",
                     "ssl.keystore.type": "PEM", "ssl.keystore.location": files / "elsewhere.test.pem",
                     "ssl.truststore.type": "PEM", "ssl.truststore.location": files / "authority.pem"}
    cluster.start(1, 2)
    wait_for_report(cluster[1], 503, cluster[2].controller_address, "elsewhere.test", "check the certificates")
    wait_until(lambda: re.search("WARN.*still waits for its cluster", cluster[1].log()), "node 1 warns that no cluster forms")


def an_empty_controller_is_told_apart_from_one_of_another_cluster(cluster):
    cluster.start_all()
    cluster.kill(1, 2, 3)
    for node_id in (2, 3):
        cluster[node_id].wipe_data()
    # Node 2 knows only a controller that does not exist, and node 3 founds a cluster of its own.
    cluster[2].start({"controller.quorum.voters": None, "controller.quorum.bootstrap.servers": cluster[9].controller_address})
    cluster[3].start({"controller.quorum.voters": f"3@{cluster[3].controller_address}", "ottla.cluster.id": "b3R0bGEtdGVzdC1jYXNlcw",
                      "controller.quorum.fetch.timeout.ms": 1000})
    cluster.start(1)
    wait_for_report(cluster[1], 503, cluster[2].controller_address, "has no metadata yet")
    wait_for_report(cluster[1], 503, cluster[3].controller_address, "belongs to cluster b3R0bGEtdGVzdC1jYXNlcw")
    expect("another cluster" not in cluster[1].log(), "the empty node is said to belong to another cluster")


def the_setup_of_a_connection_times_out_as_configured(cluster):
    """The kernel accepts the connections to voter 2, and nobody responds to their SASL handshake."""
    cluster.voters, silent = [1, 2], cluster[2].controller_address
    cluster.defer(socket.create_server((cluster[2].host, CONTROLLER_PORT), backlog=1000).close)
    node = cluster[1].start({"socket.connection.setup.timeout.ms": 300, "socket.connection.setup.timeout.max.ms": 700,
                             "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
                             "sasl.enabled.mechanisms": "PLAIN", "sasl.mechanism.controller.protocol": "PLAIN",
                             "listener.name.controller.plain.sasl.jaas.config": f'{PLAIN} username="a" password="b" user_a="b";'},
                            {"OTTLA_LOG": "info,client=debug"})
    wait_for_report(node, 503, silent, "no response within 700 ms")
    # The warning repeats the timeout of whichever attempt fails after five seconds.
    timeouts = re.findall(rf" DEBUG .*{silent}: no response within (\d+) ms", node.log())
    expect_equal(timeouts[:3], ["300", "600", "700"], "the first timeouts")


SLOW_NAME_SERVER = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <unistd.h>

/* Resolves node-N.test to NETWORK.N, after longer than any request of the quorum may take. */
int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    char address[32];
    int id;
    if (!name || sscanf(name, "node-%d.test", &id) != 1) return EAI_NONAME;
    usleep(2500000);
    snprintf(address, sizeof address, NETWORK ".%d", id);
    return ((typeof(&getaddrinfo))dlsym(RTLD_NEXT, "getaddrinfo"))(address, service, hints, found);
}
"""


def nodes_and_commands_survive_a_slow_name_server(cluster):
    library, network = cluster.home / "names.so", cluster.host(1).rsplit(".", 1)[0]
    subprocess.run(["cc", "-shared", "-fPIC", f'-DNETWORK="{network}"', "-o", library, "-x", "c", "-", "-ldl"],
                   input=SLOW_NAME_SERVER, text=True, check=True)
    with_broker_listener(cluster, cluster.voters)
    cluster.keys["controller.quorum.voters"] = ",".join(f"{i}@node-{i}.test:{CONTROLLER_PORT}" for i in cluster.voters)
    for node in (cluster[node_id] for node_id in cluster.voters):
        name = f"node-{node.id}.test"
        node.start({"advertised.listeners": f"PLAINTEXT://{node.address},BROKERS://{name}:{BROKER_PORT},CONTROLLER://{name}:{CONTROLLER_PORT}"},
                   {"LD_PRELOAD": str(library)})
    cluster.wait_until_healthy()
    cluster.create_topic("letters", [[1, 2, 3]])
    cluster.produce("letters", 10)
    listed = subprocess.run([cluster.binary, "topic", "list", "-b", f"node-1.test:{CLIENT_PORT}"], env={"LD_PRELOAD": str(library)},
                            capture_output=True, text=True, check=False)
    expect("letters" in listed.stdout, f"topic list gave {listed}")


def through_relays(cluster):
    """Lets the three nodes reach each other only through relays. Clients connect directly."""
    relays = Relays(cluster)
    with_broker_listener(cluster, (1, 2, 3))
    for node_id in (1, 2, 3):
        node, host = cluster[node_id], cluster.host(10 + node_id)
        node.keys["advertised.listeners"] = f"PLAINTEXT://{node.address},BROKERS://{host}:{BROKER_PORT},CONTROLLER://{host}:{CONTROLLER_PORT}"
        for port in (BROKER_PORT, CONTROLLER_PORT):
            relays.add((host, port), (node.host, port))
    cluster.keys |= {"controller.quorum.voters": ",".join(f"{i}@{cluster.host(10 + i)}:{CONTROLLER_PORT}" for i in (1, 2, 3)),
                     "offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1,
                     "share.coordinator.state.topic.num.partitions": 3}
    return relays


def use_every_link(cluster, name):
    """Makes the brokers forward requests, replicate, verify transactions, write markers, and keep the state of a share group."""
    for node_id in (1, 2, 3):
        wait_until(lambda via=(node_id,): cluster.ottla("config", "set", "group", name, "share.auto.offset.reset=earliest", via=via).returncode == 0,
                   "a change is forwarded")
    admin = cluster.admin()
    # The random topic id decides which broker is a partition's share coordinator, and it may be the partition's own leader.
    # Partitions 0 and 3 have the same coordinator and different leaders, so at least one of them reads its state over the network.
    replicas = [[1, 2, 3], [2, 3, 1], [3, 1, 2], [2, 1, 3]]
    admin.create_topics([NewTopic(name, len(replicas), replica_assignment=replicas)])[name].exception(TIMEOUT_SECONDS)
    wait_until(lambda: len(cluster.partitions(name)) == len(replicas), "the topic exists")
    producer = Producer(cluster.client_config() | {"transactional.id": name})
    producer.init_transactions(TIMEOUT_SECONDS)
    producer.begin_transaction()
    for partition in range(len(replicas)):
        producer.produce(name, b"hello", partition=partition)
    producer.commit_transaction(TIMEOUT_SECONDS)
    for partition in range(len(replicas)):
        wait_until(lambda partition=partition: cluster.consume(name, partition) == [b"hello"], "the record is committed")
    consumer, received = ShareConsumer({"bootstrap.servers": cluster.bootstrap(), "group.id": name, "log_level": 0}), set()
    try:
        consumer.subscribe([name])
        wait_until(lambda: received.update(record.partition() for record in consumer.poll(0.2) if not record.error())
                   or len(received) == len(replicas),
                   "the share group has read all partitions")
        consumer.commit_sync()
    finally:
        consumer.close()
    wait_until(lambda: name in cluster.ottla("group", "describe", name).stdout, "the share group is described")


def all_connections_between_nodes_are_dropped_silently(cluster):
    relays = through_relays(cluster)
    cluster.start_all({"controller.socket.timeout.ms": 2000, "replica.socket.timeout.ms": 2000, "group.share.heartbeat.interval.ms": 500,
                       "group.share.min.heartbeat.interval.ms": 500})
    use_every_link(cluster, "before")
    kinds = {re.sub(r"(broker|node)-\d+-|-\d+$", "", client_id) for client_id in list(relays.client_ids.values())}
    missing = {"raft-client", "heartbeat", "forwarding", "fetcher", "clock", "transaction-markers", "share-states"} - kinds
    expect(not missing, f"there were no connections for {missing}")
    relays.drop_all()
    use_every_link(cluster, "after")
    cluster.wait_until_healthy()
    wait_until(lambda: all(node.get() == (200, "ready") for node in cluster.running()), "no node reports a failure")


# Each API that one node sends to another: its key, and its highest version in the first release from Kafka 3.9 on that has it.
# Those of OTHER_APIS have had no new version since, and the scenario need not send them. ListOffsets serves the lag of share
# groups, which came with Kafka 4.2.
SENT_APIS = {
    "Fetch": (1, 17), "ApiVersions": (18, 4), "AddPartitionsToTxn": (24, 5), "WriteTxnMarkers": (27, 1),
    "Vote": (52, 1), "BeginQuorumEpoch": (53, 1), "EndQuorumEpoch": (54, 1), "DescribeQuorum": (55, 2), "Envelope": (58, 0),
    "DescribeCluster": (60, 1), "BrokerRegistration": (62, 4), "BrokerHeartbeat": (63, 1), "ControllerRegistration": (70, 0),
    "AddRaftVoter": (80, 0), "InitializeShareGroupState": (83, 0), "ReadShareGroupState": (84, 0), "WriteShareGroupState": (85, 0),
    "ReadShareGroupStateSummary": (87, 0),
}
OTHER_APIS = {
    "ListOffsets": (2, 11),
    "CreateTopics": (19, 7), "AlterPartition": (56, 3), "FetchSnapshot": (59, 1), "AllocateProducerIds": (67, 0),
    "AssignReplicasToDirs": (73, 0), "RemoveRaftVoter": (81, 0), "UpdateRaftVoter": (82, 0), "DeleteShareGroupState": (86, 0),
}
FETCH, ALTER_PARTITION_REASSIGNMENTS, UPDATE_FEATURES, ADD_RAFT_VOTER, UNREGISTER_CONTROLLER = 1, 45, 57, 80, 94


def every_request_between_nodes_is_sent_in_the_versions_of_kafka_3_9(cluster):
    """The versions of a follower's requests go by metadata.version. A unit test of the fetcher has all of its levels."""
    relays, oldest = through_relays(cluster), dict((SENT_APIS | OTHER_APIS).values())
    forwarded = {ALTER_PARTITION_REASSIGNMENTS: 0, UPDATE_FEATURES: 1, ADD_RAFT_VOTER: 0, UNREGISTER_CONTROLLER: None}
    relays.versions_max = {CONTROLLER_PORT: oldest | forwarded, BROKER_PORT: {key: high for key, high in oldest.items() if key != FETCH}}
    cluster.keys |= {"controller.quorum.voters": None, "controller.quorum.bootstrap.servers": f"{cluster.host(11)}:{CONTROLLER_PORT}",
                     "controller.quorum.auto.join.enable": "true", "group.share.heartbeat.interval.ms": 500,
                     "group.share.min.heartbeat.interval.ms": 500}
    cluster.start_all()
    wait_until(lambda: voters(cluster) == [1, 2, 3], "there are three voters")
    use_every_link(cluster, "letters")

    def is_lowered(node):
        advertised = advertised_versions((node.host, CLIENT_PORT))
        return {key: advertised.get(key) for key in forwarded} == forwarded

    def only_standbys_lower():
        """After an election, the former active controller learns the versions only with its next request."""
        active = cluster[cluster.active_controller()]
        return all(is_lowered(node) == (node is not active) for node in cluster.running()) and active

    # On a busy machine an election can come before the stop. Then the node has no epoch to end.
    for _ in range(5):
        active = wait_until(only_standbys_lower, "all nodes but the active controller lower the versions of forwarded APIs")
        active.stop()
        cluster.active_controller()
        if any(sent == SENT_APIS["EndQuorumEpoch"][0] for sent, _ in set(relays.requests)):
            break
        cluster.start(active.id)
        cluster.wait_until_healthy()

    for name, (key, _) in SENT_APIS.items():
        wait_until(lambda key=key: any(key == sent for sent, _ in set(relays.requests)), f"{name} was sent")
    too_new = {(key, version) for key, version in set(relays.requests) if version > oldest.get(key, -1) and key != FETCH}
    expect(not too_new, f"these requests are newer than Kafka 3.9, or missing in the tables: {too_new}")
    for node in cluster.nodes.values():
        expect("cannot be encoded in version" not in node.log(), f"node {node.id} could not encode a request")


if __name__ == "__main__":
    run(all_connections_between_nodes_are_dropped_silently,
        every_request_between_nodes_is_sent_in_the_versions_of_kafka_3_9,
        nodes_and_commands_survive_a_slow_name_server,
        a_wrong_port_is_reported_by_a_node_that_stays_ready_until_it_is_corrected,
        a_certificate_for_another_host_is_reported_during_a_start_that_does_not_finish,
        a_wrong_advertised_controller_port_is_reported,
        an_empty_controller_is_told_apart_from_one_of_another_cluster,
        one_address_for_all_brokers_is_reported,
        another_password_a_missing_scram_user_and_a_missing_acl_are_reported,
        controllers_that_are_no_super_users_are_named_on_both_sides,
        the_setup_of_a_connection_times_out_as_configured,
        side_by_side=5, all_need=["combined"])
