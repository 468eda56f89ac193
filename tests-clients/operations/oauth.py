"""OAUTHBEARER with real signatures: which tokens a broker accepts, and how nodes get their own.

The provider and the proxy are mocks on loopback. Nodes and commands get no variable of this process, so its proxy settings
cannot reach them. openssl does the cryptography.
"""

import base64
import json
import runpy
import select
import socket
import ssl
import struct
import subprocess
import threading
import time
import urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from nodes import (
    CLIENT_PORT,
    ROOT,
    TIMEOUT_SECONDS,
    expect,
    expect_equal,
    run,
    wait_until,
)

MODULE = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"
SASL_PORT = CLIENT_PORT + 10
EXPECTED = {"sasl.oauthbearer.expected.audience": "kafka", "sasl.oauthbearer.expected.issuer": "issuer"}


def encoded(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def decoded(text):
    return base64.urlsafe_b64decode(text + "==")


def openssl(*words):
    return subprocess.run(["openssl", *map(str, words)], check=True, capture_output=True).stdout


class Key:
    """An Ed25519 key of the provider."""

    def __init__(self, cluster, name):
        self.name, self.file = name, cluster.home / f"{name}.key"
        openssl("genpkey", "-algorithm", "ed25519", "-out", self.file)
        public = openssl("pkey", "-in", self.file, "-pubout", "-outform", "DER")[-32:]
        self.jwk = {"kty": "OKP", "crv": "Ed25519", "kid": name, "x": encoded(public)}

    def token(self, key_id=None, **changes):
        """A claim that is None is left out."""
        now = int(time.time())
        claims = {"iss": "issuer", "aud": "kafka", "sub": "alice", "iat": now - 3600, "exp": now + 3600} | changes
        parts = [{"alg": "EdDSA", "kid": key_id or self.name}, {name: value for name, value in claims.items() if value is not None}]
        signed = ".".join(encoded(json.dumps(part).encode()) for part in parts)
        message = self.file.with_suffix(f".{threading.get_ident()}")
        message.write_text(signed)
        return f"{signed}.{encoded(openssl('pkeyutl', '-sign', '-rawin', '-inkey', self.file, '-in', message))}"


def serve(cluster, handler, certificate=None):
    """Returns the port."""
    handler.log_message = lambda *_: None
    server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
    if certificate:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate)
        server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    cluster.defer(server.shutdown)
    return server.server_port


class Provider:
    """Publishes `keys`, gives everybody a token, and keeps the forms of the requests for tokens."""

    def __init__(self, cluster, certificate=None):
        self.keys, self.forms = [Key(cluster, "first")], []
        provider = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self):
                self.respond({"keys": [key.jwk for key in provider.keys]})

            def do_POST(self):
                provider.forms.append(dict(urllib.parse.parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode())))
                self.respond({"access_token": provider.keys[0].token(sub="node")})

            def respond(self, body):
                text = json.dumps(body).encode()
                self.send_response(200)
                self.send_header("Content-Length", str(len(text)))
                self.end_headers()
                self.wfile.write(text)

        self.port = serve(cluster, Handler, certificate)
        self.url = f"{'https' if certificate else 'http'}://127.0.0.1:{self.port}"


def with_sasl_listener(node, provider, keys):
    """Starts a node that has a listener SASL beside the usual ones. Node 1 is the only controller."""
    node.cluster.voters = [1]
    controller = f",CONTROLLER://{node.controller_address}" if node.id == 1 else ""
    return node.start({
        "listeners": f"PLAINTEXT://{node.address},SASL://{node.host}:{SASL_PORT}{controller}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": f"{provider.url}/keys",
        "ottla.audit.log": node.home / "audit.json",
    } | keys)


def is_accepted(node, token):
    with socket.create_connection((node.host, SASL_PORT), TIMEOUT_SECONDS) as stream, stream.makefile("rb") as reader:
        def call(api_key, body):
            frame = struct.pack(">hhih", api_key, 1, 7, -1) + body
            stream.sendall(struct.pack(">i", len(frame)) + frame)
            return reader.read(struct.unpack(">i", reader.read(4))[0])[4:]

        call(17, struct.pack(">h", 11) + b"OAUTHBEARER")
        message = f"n,,\1auth=Bearer {token}\1\1".encode()
        response = call(36, struct.pack(">i", len(message)) + message)
        return response[:2] == b"\0\0" and b"invalid_token" not in response


def audited(node, **fields):
    lines = [json.loads(line) for line in (node.home / "audit.json").read_text().splitlines(keepends=True) if line.endswith("\n")]
    return [line for line in lines if fields.items() <= line.items()]


def the_claims_of_a_token_are_checked_as_configured(cluster):
    provider = Provider(cluster)
    key, now = provider.keys[0], int(time.time())
    node = with_sasl_listener(cluster[1], provider, EXPECTED | {
        "sasl.oauthbearer.sub.claim.name": "email",
        "sasl.oauthbearer.scope.claim.name": "scp",
        "sasl.oauthbearer.clock.skew.seconds": 1200,
        # These do not switch off the checks of claims that are expected.
        "sasl.oauthbearer.allow.unverified.audience": "true",
        "sasl.oauthbearer.allow.unverified.issuer": "true",
    })
    node.wait_until_ready()
    for changes, expected in [
        ({}, True), ({"exp": now - 600}, True), ({"scope": [7]}, True), ({"scp": {"a": 1}}, True),
        ({"exp": now - 1800}, False), ({"scp": [7]}, False), ({"email": None}, False),
        ({"aud": "other"}, False), ({"aud": None}, False), ({"iss": "other"}, False),
    ]:
        expect_equal(is_accepted(node, key.token(**{"email": "a@example"} | changes)), expected, f"a token with {changes}")
    expect(not is_accepted(node, Key(cluster, "forged").token(key_id=key.name, email="eve")), "a forged token is accepted")
    wait_until(lambda: audited(node, event="login", principal="User:a@example"), "the user has the name in the claim")
    refusal = {"mechanism": "OAUTHBEARER", "user": "eve", "failure": "a token is refused: its signature is wrong"}
    wait_until(lambda: audited(node, event="login failed", **refusal), "the forged token is audited")


def a_claim_that_may_be_unverified_need_not_be_there(cluster):
    provider = Provider(cluster)
    key = provider.keys[0]
    for name, claim, other, waiver in [
        ("audience", "aud", "iss", "sasl.oauthbearer.allow.unverified.audience"),
        ("issuer", "iss", "aud", "sasl.oauthbearer.allow.unverified.issuer"),
    ]:
        node = with_sasl_listener(cluster[1], provider, EXPECTED | {f"sasl.oauthbearer.expected.{name}": None})
        expect(node.wait_for_exit() != 0 and f"{waiver}=true" in node.log(), f"the start without {name}: {node.log()}")
        node.start({waiver: "true"}).wait_until_ready()
        expect(f"accepts OAuth tokens with any {name}" in node.log(), f"there is no warning: {node.log()}")
        accepted = [is_accepted(node, key.token(**changes)) for changes in ({claim: None}, {claim: "any"}, {other: "any"})]
        expect_equal(accepted, [True, True, False], f"tokens without {name}, with any {name}, and with a wrong {other}")
        node.stop()


def a_node_proves_itself_to_the_provider_by_an_assertion(cluster):
    provider, home = Provider(cluster), cluster.home
    openssl("genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-aes256", "-pass", "pass:words", "-out", home / "own.key")
    (home / "template").write_text('{"payload": {"team": "streams"}}')
    (home / "assertion").write_text("made.by.others\n")
    cluster.keys = EXPECTED | {
        "inter.broker.listener.name": "SASL",
        "sasl.mechanism.inter.broker.protocol": "OAUTHBEARER",
        "listener.name.sasl.oauthbearer.sasl.jaas.config": f"{MODULE};",
        "sasl.oauthbearer.token.endpoint.url": f"{provider.url}/token",
    }
    # A node gets its token before it looks for the controller.
    node = with_sasl_listener(cluster[2], provider, {
        "sasl.oauthbearer.assertion.algorithm": "ES256",
        "sasl.oauthbearer.assertion.private.key.file": home / "own.key",
        "sasl.oauthbearer.assertion.private.key.passphrase": "words",
        "sasl.oauthbearer.assertion.template.file": home / "template",
        "sasl.oauthbearer.assertion.claim.aud": "provider",
        "sasl.oauthbearer.assertion.claim.iss": "cluster",
        "sasl.oauthbearer.assertion.claim.sub": "node",
        "sasl.oauthbearer.assertion.claim.exp.seconds": 77,
        "sasl.oauthbearer.assertion.claim.nbf.seconds": 11,
        "sasl.oauthbearer.assertion.claim.jti.include": "true",
    })
    wait_until(lambda: node.expect_running() or provider.forms, "the node asks for a token")
    header, claims, signature = map(decoded, provider.forms[0]["client_assertion"].split("."))
    expect_equal((json.loads(header)["alg"], len(signature)), ("ES256", 64), "the algorithm and the size of the signature")
    claims = json.loads(claims)
    now, unique = claims.pop("iat"), claims.pop("jti")
    expect(unique, "the assertion has no id")
    expect_equal(claims, {"aud": "provider", "iss": "cluster", "sub": "node", "team": "streams", "exp": now + 77, "nbf": now - 11}, "the claims")
    cluster.kill(2)
    node.start({"sasl.oauthbearer.assertion.file": home / "assertion"})
    wait_until(lambda: provider.forms[-1]["client_assertion"] == "made.by.others", "the node sends the assertion of the file")


def brokers_and_commands_reach_the_provider_through_a_tunnel(cluster):
    runpy.run_path(str(ROOT / "tests-clients/logins/certificates.py"))["make_certificates"](cluster.home)
    provider, tunnels = Provider(cluster, cluster.home / "broker.pem"), []

    class Proxy(BaseHTTPRequestHandler):
        def do_CONNECT(self):
            tunnels.append(self.path)
            with socket.create_connection(("127.0.0.1", provider.port)) as target:
                self.send_response(200)
                self.end_headers()
                other = {self.connection: target, target: self.connection}
                try:
                    while data := (ready := select.select(list(other), [], [])[0][0]).recv(65536):
                        other[ready].sendall(data)
                except ConnectionError:
                    pass

    # Only an empty list of exceptions sends requests for loopback to a proxy.
    variables = {"KAFKA_OPTS": f"-Dhttps.proxyHost=127.0.0.1 -Dhttps.proxyPort={serve(cluster, Proxy)} -Dhttp.nonProxyHosts="}
    jaas = f'{MODULE} ssl.truststore.type="PEM" ssl.truststore.location="{cluster.home}/authority.pem";'
    client = {
        "sasl.oauthbearer.token.endpoint.url": f"{provider.url}/token",
        "sasl.oauthbearer.client.credentials.client.id": "node",
        "sasl.oauthbearer.client.credentials.client.secret": "n-secret",
    }
    for node in (cluster[1], cluster[2]):
        node.environment = variables
        with_sasl_listener(node, provider, EXPECTED | client | {
            "inter.broker.listener.name": "SASL",
            "sasl.mechanism.inter.broker.protocol": "OAUTHBEARER",
            "listener.name.sasl.oauthbearer.sasl.jaas.config": jaas,
        })
    for node in cluster.running():
        node.wait_until_ready()
    # Each node follows the other. Node 1 does so although its configuration names no other node.
    cluster.create_topic("letters", [[1, 2], [2, 1]])
    for partition in (0, 1):
        cluster.produce("letters", 3, partition)
    wait_until(lambda: all(audited(node, event="login", principal="User:node") for node in cluster.running()), "both followers authenticate")

    client |= {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "sasl.jaas.config": jaas}
    (file := cluster.home / "client.properties").write_text("".join(f"{key}={value}\n" for key, value in client.items()))
    command = [cluster.binary, "topic", "list", "-b", f"{cluster[1].host}:{SASL_PORT}", "--command-config", file]
    listed = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
    expect("letters" in listed.stdout, f"the command fails: {listed.stderr}")
    expect_equal(set(tunnels), {f"127.0.0.1:{provider.port}"}, "the targets of the tunnels")
    expect(len(tunnels) >= len(provider.forms) + 2 and len(provider.forms) >= 3, "a request for keys or a token has passed the proxy by")
    expect(all("without the proxy" not in node.log() for node in cluster.running()), "a tunnel has failed")


if __name__ == "__main__":
    run(
        the_claims_of_a_token_are_checked_as_configured,
        a_claim_that_may_be_unverified_need_not_be_there,
        a_node_proves_itself_to_the_provider_by_an_assertion,
        brokers_and_commands_reach_the_provider_through_a_tunnel,
        side_by_side=4,
    )
