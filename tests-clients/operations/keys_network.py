"""Listeners that change at runtime, and the keys whose effect only a real socket or HTTP shows."""

import signal
import socket
import ssl
import struct
from contextlib import ExitStack, suppress
from pathlib import Path

from confluent_kafka import KafkaException
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource
from nodes import (
    CLIENT_PORT,
    ROOT,
    TIMEOUT_SECONDS,
    Failed,
    expect,
    expect_equal,
    run,
    wait_until,
)

STORES = ROOT / "crates/tls/tests/stores"
EXTRA_PORT, OTHER_PORT = 21094, 21095
API_VERSIONS, SASL_HANDSHAKE, SASL_AUTHENTICATE, DESCRIBE_ACLS = 18, 17, 36, 29
CLUSTER_AUTHORIZATION_FAILED = 31
PLAIN_USERS = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="alice-secret";'


def start_alone(cluster, keys=None):
    cluster.voters = [1]
    cluster.keys |= {"default.replication.factor": 1, "min.insync.replicas": 1}
    cluster[1].start(keys).wait_until_ready()
    return cluster[1]


def listener_configs(node, **more):
    """The two keys for the node's usual listeners and for more of them, each given as NAME=(protocol, port)."""
    listeners = "".join(f",{name}://{node.host}:{port}" for name, (_, port) in more.items())
    protocols = "".join(f",{name}:{protocol}" for name, (protocol, _) in more.items())
    return {"listeners": f"PLAINTEXT://{node.address},CONTROLLER://{node.controller_address}{listeners}",
            "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT{protocols}"}


def alter(node, configs):
    """Sets dynamic configs of the broker, and deletes those that are None."""
    entries = [ConfigEntry(name, value, incremental_operation=AlterConfigOpType.DELETE if value is None else AlterConfigOpType.SET)
               for name, value in configs.items()]
    admin, resource = node.cluster.admin(), ConfigResource("broker", str(node.id), incremental_configs=entries)
    admin.incremental_alter_configs([resource])[resource].result(TIMEOUT_SECONDS)


def replace(node, configs):
    """Replaces all dynamic configs of the broker by the older request AlterConfigs."""
    admin, resource = node.cluster.admin(), ConfigResource("broker", str(node.id), set_config=configs)
    admin.alter_configs([resource])[resource].result(TIMEOUT_SECONDS)


def expect_refused(node, configs, words, change=alter):
    try:
        change(node, configs)
    except KafkaException as error:
        expect("INVALID_REQUEST" in str(error) and words in str(error), f"{configs} is refused with {error}, not with {words!r}")
    else:
        raise Failed(f"{configs} was accepted")


def connect(node, port, seconds=TIMEOUT_SECONDS):
    return socket.create_connection((node.host, port), timeout=seconds)


def is_open(node, port):
    with suppress(ConnectionError), connect(node, port):
        return True
    return False


def frame(api, version=0, body=b""):
    return struct.pack(">ihhih", 10 + len(body), api, version, 1, -1) + body


def ask(connection, api=API_VERSIONS, version=0, body=b""):
    """The body of the response, or None if the broker has closed the connection."""
    with suppress(ConnectionError, ssl.SSLError), connection.makefile("rb") as stream:
        connection.sendall(frame(api, version, body))
        return stream.read(int.from_bytes(stream.read(4), "big"))[4:] or None
    return None


def describe_acls(connection):
    """The error code of a request that needs a permission, or None if the broker has closed the connection."""
    response = ask(connection, DESCRIBE_ACLS, 1, struct.pack(">bhbhhbb", 1, -1, 1, -1, -1, 1, 1))
    return response and int.from_bytes(response[4:6], "big")


def authenticates(connection, password):
    ask(connection, SASL_HANDSHAKE, 1, b"\0\5PLAIN")
    token = f"\0alice\0{password}".encode()
    return (ask(connection, SASL_AUTHENTICATE, 0, struct.pack(">i", len(token)) + token) or b"").startswith(b"\0\0")


def an_added_listener_is_protected_and_outlasts_a_restart(cluster):
    node = start_alone(cluster, {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                                 "super.users": "User:ANONYMOUS"})
    listeners = listener_configs(node, EXTRA=("SASL_PLAINTEXT", EXTRA_PORT))
    users = "listener.name.extra.plain.sasl.jaas.config"
    mechanisms = {"listener.name.extra.sasl.enabled.mechanisms": "PLAIN"}
    expect_refused(node, {"listeners": listeners["listeners"]}, "No security protocol defined for listener EXTRA")
    expect_refused(node, listeners | mechanisms, users)
    expect_refused(node, listeners | mechanisms | {users: PLAIN_USERS, "listener.name.EXTRA.ssl.client.auth": "required"}, "lower case")
    oauth = "listener.name.extra.oauthbearer.sasl.oauthbearer"
    expect_refused(node, listeners | {
        "listener.name.extra.sasl.enabled.mechanisms": "OAUTHBEARER",
        "listener.name.extra.oauthbearer.sasl.jaas.config": "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
        f"{oauth}.jwks.endpoint.url": f"file:{cluster.home}/keys.json", f"{oauth}.expected.issuer": "issuer", f"{oauth}.expected.audience": "kafka",
    }, "must be one that the broker's configuration file names")
    alter(node, listeners | mechanisms | {users: PLAIN_USERS})
    for restarts in (True, False):
        wait_until(lambda: is_open(node, EXTRA_PORT), "the listener is open")
        with connect(node, EXTRA_PORT) as anonymous, connect(node, EXTRA_PORT) as guesser, connect(node, EXTRA_PORT) as alice:
            expect_equal(describe_acls(anonymous), None, "the response without authentication")
            expect(not authenticates(guesser, "wrong") and authenticates(alice, "alice-secret"), "the passwords are not checked")
            expect_equal(describe_acls(alice), CLUSTER_AUTHORIZATION_FAILED, "the response without an ACL")
            expect(node.metric("kafka_server_socket_server_metrics_connection_count", 'listener="EXTRA"'), "the listener has no metrics")
        if restarts:
            node.stop()
            node.start().wait_until_ready()
    expect_refused(node, {users: PLAIN_USERS.replace("alice-secret", "new")}, "existing listener")
    expect_refused(node, listener_configs(node, EXTRA=("PLAINTEXT", EXTRA_PORT)), "Security protocol cannot be updated")
    cluster.teardown.add_settings(PLAIN_USERS)


def an_added_tls_listener_keeps_asking_for_certificates(cluster):
    cluster.expect_errors("the listener EXTRA cannot be opened")

    def is_served(certificate):
        context = ssl.create_default_context(cafile=STORES / "authority.pem")
        if certificate:
            context.load_cert_chain(STORES / certificate)
        with suppress(ConnectionError, ssl.SSLError), context.wrap_socket(connect(node, EXTRA_PORT), server_hostname="localhost") as tls:
            return ask(tls) is not None
        return False

    node, keystore, prefix = start_alone(cluster), cluster.home / "server.pem", "listener.name.extra.ssl"
    listeners = listener_configs(node, EXTRA=("SSL", EXTRA_PORT))
    stores = {f"{prefix}.keystore.type": "PEM", f"{prefix}.keystore.location": str(keystore),
              f"{prefix}.truststore.type": "PEM", f"{prefix}.truststore.location": str(STORES / "authority.pem")}
    expect_refused(node, listeners, "ssl.keystore.location")
    keystore_alone = {name: value for name, value in stores.items() if "keystore" in name}
    expect_refused(node, listeners | keystore_alone | {f"{prefix}.client.auth": "required"}, "without a truststore")
    alter(node, listeners | stores | {f"{prefix}.client.auth": "required"})
    wait_until(lambda: str(keystore) in node.get()[1], "health names the missing keystore")
    expect(not is_served("client.pem"), "a client is served without a keystore")
    (cluster.home / "new.pem").write_bytes((STORES / "server.pem").read_bytes())
    (cluster.home / "new.pem").rename(keystore)
    wait_until(lambda: is_served("client.pem"), "a client with a certificate is served")
    expect(not is_served(None), "a client without a certificate is served")
    expect_refused(node, {f"{prefix}.client.auth": None}, "existing listener")
    expect_refused(node, {f"{prefix}.truststore.location": None, f"{prefix}.truststore.type": None}, "without a truststore")
    expect_refused(node, listeners | stores, "existing listener", change=replace)
    expect_refused(node, {f"{prefix}.keystore.location": str(STORES / "other-host.pem")}, "SslFactory")


def a_listener_that_is_not_advertised_is_moved_and_removed(cluster):
    node = cluster[1]
    start_alone(cluster, listener_configs(node, EXTRA=("PLAINTEXT", EXTRA_PORT)) | {"advertised.listeners": f"PLAINTEXT://{node.address}"})
    usual = listener_configs(node)["listeners"]
    expect_refused(node, {"listeners": usual.replace(str(CLIENT_PORT), str(OTHER_PORT))}, "must keep PLAINTEXT://")
    expect_refused(node, {"listeners": usual.split(",")[0]}, "must keep CONTROLLER://")
    expect_refused(node, listener_configs(node, EXTRA=("PLAINTEXT", CLIENT_PORT)), "different port")
    expect_refused(node, listener_configs(node, EXTRA=("SSL", EXTRA_PORT)), "Security protocol cannot be updated")
    with connect(node, CLIENT_PORT) as unaffected:
        for port, configs in ((EXTRA_PORT, listener_configs(node, EXTRA=("PLAINTEXT", OTHER_PORT))), (OTHER_PORT, {"listeners": usual})):
            wait_until(lambda port=port: is_open(node, port), f"port {port} is open")
            with connect(node, port) as connection:
                expect(ask(connection), f"port {port} does not respond")
                alter(node, configs)
                expect_equal(connection.recv(1), b"", "what a connection of the closed listener receives")
            expect(not is_open(node, port), f"port {port} is still open")
        expect(ask(unaffected), "a connection of another listener was closed")
    node.stop()
    # The broker must not even bind the port of the removed listener.
    with socket.create_server((node.host, EXTRA_PORT)):
        node.start().wait_until_ready()
    alter(node, {"listeners": None})
    wait_until(lambda: is_open(node, EXTRA_PORT), "the listener of the file is open again")


def a_port_that_is_taken_is_reported_until_it_is_free(cluster):
    node, problem = start_alone(cluster), "cannot listen on EXTRA://"
    node.expect_errors(problem)
    with socket.create_server((node.host, EXTRA_PORT)):
        alter(node, listener_configs(node, EXTRA=("PLAINTEXT", EXTRA_PORT), OTHER=("PLAINTEXT", OTHER_PORT))
              | {"listener.name.other.max.connections": "1"})
        wait_until(lambda: problem in node.get()[1], "health names the listener")
        node.stop()
        node.start().wait_until_ready()
        expect(problem in node.get()[1], "health does not name the listener after a restart")
        wait_until(lambda: any("ERROR" in line and problem in line for line in node.log().splitlines()), "the log names the listener")
    with connect(node, OTHER_PORT) as first:
        expect(ask(first), "the other new listener does not respond")
        with connect(node, OTHER_PORT, seconds=1) as second, suppress(TimeoutError):
            ask(second)
            raise Failed("the limit of the new listener does not hold")
    wait_until(lambda: problem not in node.get()[1], "health no longer names the listener")
    with connect(node, EXTRA_PORT) as connection:
        expect(ask(connection), "the listener does not respond")


def queued_bytes(connection):
    """The bytes in the send buffer and in the receive buffer of the broker's end of a connection."""
    def address(host, port):
        return f"{struct.unpack('=I', socket.inet_aton(host))[0]:08X}:{port:04X}"

    ends = [address(*connection.getpeername()), address(*connection.getsockname())]
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()]
    return next(([int(count, 16) for count in row[4].split(":")] for row in rows if row[1:3] == ends), [0, 0])


def sockets_have_the_configured_backlog_and_buffers(cluster):
    backlog, size = 3, 8192
    node = start_alone(cluster, {"socket.listen.backlog.size": backlog, "socket.receive.buffer.bytes": size, "socket.send.buffer.bytes": size})
    with socket.socket() as connection:
        # Linux lets a send buffer exceed its size by one segment, which may be half as large as the client's window.
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, size)
        connection.settimeout(2)
        connection.connect((node.host, CLIENT_PORT))

        # A client that reads no response fills the broker's send buffer, and then its receive buffer.
        def are_full():
            with suppress(TimeoutError):
                connection.sendall(frame(API_VERSIONS) * 100_000)
                return False
            return all(queued_bytes(connection))

        wait_until(are_full, "the buffers are full")
        # Linux doubles the sizes. Without the keys, each buffer holds 64 KiB and more.
        expect(max(queued_bytes(connection)) <= 4 * size, f"the buffers hold {queued_bytes(connection)} bytes")
    node.signal(signal.SIGSTOP)
    wait_until(lambda: all(") T " in task.read_text() for task in Path(f"/proc/{node.process.pid}/task").glob("*/stat")), "the broker is paused")
    with ExitStack() as waiting:
        # Linux lets one more connection wait than the backlog says.
        for _ in range(backlog + 1):
            waiting.enter_context(connect(node, CLIENT_PORT))
        with suppress(TimeoutError), connect(node, CLIENT_PORT, seconds=1):
            raise Failed("more connections wait than the backlog allows")


def metrics_have_the_configured_detail(cluster):
    node = start_alone(cluster, {"ottla.metrics.detail": "topic"})
    cluster.create_topic("letters", [[1]])
    wait_until(lambda: 'partition="0"' in node.get("/metrics?detail=auto")[1], "the default detail has the partition")
    metrics = node.get("/metrics")[1]
    expect('topic="letters"' in metrics and 'partition="0"' not in metrics, "the metrics are not by topic")


if __name__ == "__main__":
    run(
        an_added_listener_is_protected_and_outlasts_a_restart,
        an_added_tls_listener_keeps_asking_for_certificates,
        a_listener_that_is_not_advertised_is_moved_and_removed,
        a_port_that_is_taken_is_reported_until_it_is_free,
        sockets_have_the_configured_backlog_and_buffers,
        metrics_have_the_configured_detail,
        side_by_side=6,
    )
