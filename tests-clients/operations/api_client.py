"""A client of a node's HTTP API, and nodes to use it with."""

import base64
import http.client
import json
import socket
from contextlib import suppress
from dataclasses import dataclass

from confluent_kafka.admin import (
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from nodes import CLIENT_PORT, CONSOLE_PORT, TIMEOUT_SECONDS, expect, wait_until

SECURED_PORT = CLIENT_PORT + 10
ONE_REPLICA = {"default.replication.factor": 1, "min.insync.replicas": 1}
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
TAIL = "/api/v1/records/tail?topic="


@dataclass
class Reply:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def json(self):
        return json.loads(self.body)

    def expect(self, status, text=""):
        expect(self.status == status and text.encode() in self.body, f"expected {status} {text!r}, found {self.status} {self.body[:400]}")
        return self


class Api:
    """Each request has a connection of its own. A path without a slash in front is below /api/v1."""

    def __init__(self, node, headers=None, tls=None, source=None, port=CONSOLE_PORT):
        self.node, self.headers, self.tls, self.port = node, headers or {}, tls, port
        self.source = source and (source, 0)

    def open(self, method, path, body=None, headers=None):
        """Returns the response with its body unread. Closing it closes the connection."""
        kind, secured = (http.client.HTTPSConnection, {"context": self.tls}) if self.tls else (http.client.HTTPConnection, {})
        connection = kind(self.node.host, self.port, timeout=TIMEOUT_SECONDS, source_address=self.source, **secured)
        path = path if path.startswith("/") else f"/api/v1/{path}"
        headers = {"Connection": "close"} | self.headers | (headers or {})
        self.node.cluster.teardown.add_secrets(*credentials_in(headers))
        connection.request(method, path, body, headers)
        return connection.getresponse()

    def request(self, method, path, body=None, headers=None):
        with self.open(method, path, body, headers) as response:
            return Reply(response.status, response.headers, response.read())

    def get(self, path, headers=None):
        return self.request("GET", path, headers=headers)

    def post(self, path, body, headers=None):
        return self.request("POST", path, json.dumps(body), {"Content-Type": "application/json"} | (headers or {}))

    def principal(self):
        return self.get("session").expect(200).json["principal"]

    def log_in(self, **form):
        """Returns a client with the cookie."""
        cookie = self.post("session/login", form).expect(200).headers["Set-Cookie"]
        return Api(self.node, {"Cookie": cookie.split(";")[0]}, self.tls)

    def tail(self, topic):
        response = self.open("GET", TAIL + topic)
        self.node.cluster.defer(response.close)
        expect(response.status == 200, f"the tail of {topic} has the status {response.status}")
        return response

    def socket(self, sent=b""):
        opened = socket.create_connection((self.node.host, self.port), TIMEOUT_SECONDS)
        self.node.cluster.defer(opened.close)
        opened.sendall(sent)
        return opened


def credentials_in(headers):
    """The cookie, the token or the password of a request."""
    yield headers.get("Cookie", "").partition("=")[2]
    scheme, _, credentials = headers.get("Authorization", "").partition(" ")
    yield credentials
    if scheme == "Basic":
        with suppress(ValueError):
            yield base64.b64decode(credentials).decode().partition(":")[2]


def basic(user, password=None):
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password or f'{user}-secret'}".encode()).decode()}


def plain(listener, *users):
    """The keys for these users of SASL/PLAIN. The first is the nodes' own."""
    passwords = " ".join(f'user_{user}="{user}-secret"' for user in users)
    module = "org.apache.kafka.common.security.plain.PlainLoginModule required"
    return {
        "sasl.enabled.mechanisms": "PLAIN",
        f"listener.name.{listener}.plain.sasl.jaas.config": f'{module} username="{users[0]}" password="{users[0]}-secret" {passwords};',
    }


def start(node, keys=None, protocol=None):
    """Starts a broker, and waits for its console. Node 1 is the only controller. With a protocol it also has a listener SECURED."""
    node.cluster.voters = [1]
    listeners = [f"PLAINTEXT://{node.address}"]
    listeners += [f"SECURED://{node.host}:{SECURED_PORT}"] if protocol else []
    listeners += [f"CONTROLLER://{node.controller_address}"] if node.id == 1 else []
    node.start(ONE_REPLICA | {
        "listeners": ",".join(listeners),
        "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURED:{protocol or 'SSL'}",
        "ottla.audit.log": node.home / "audit.json",
    } | (keys or {}))
    wait_until(lambda: node.expect_running() or "listening on" in node.log(), f"node {node.id} has started")
    return node


def set_password(cluster, user, password, mechanism=ScramMechanism.SCRAM_SHA_512):
    cluster.teardown.add_secrets(password)
    admin = cluster.admin()
    change = UserScramCredentialUpsertion(user, ScramCredentialInfo(mechanism, 4096), password.encode())
    admin.alter_user_scram_credentials([change])[user].result(TIMEOUT_SECONDS)


def read_to_end(opened):
    """What a socket receives until its peer closes it."""
    received = b""
    try:
        while part := opened.recv(1 << 16):
            received += part
    except ConnectionResetError:
        pass
    return received
