"""The `ssl.*` keys at the start and at runtime, files that are replaced under a running node, and certificates that expire."""

import socket
import ssl
import struct
import subprocess
import time

from confluent_kafka import KafkaException
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ResourceType
from confluent_kafka.admin import ConfigResource as Resource
from nodes import TIMEOUT_SECONDS, expect, expect_equal, run, wait_until

FIRST_PORT = 21100
DAY = 24 * 60 * 60
EXPIRY = "ottla_certificate_expiry_timestamp_seconds"
NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")
CA_CONFIG = """[ca]
default_ca=ca_section
[ca_section]
database=index
new_certs_dir=.
rand_serial=yes
unique_subject=no
default_md=sha256
copy_extensions=copy
policy=policy
[policy]
commonName=supplied
"""


class Ca:
    """A CA in a directory of its own, by openssl."""

    def __init__(self, cluster, name):
        self.home, self.count = cluster.home / name, 0
        self.home.mkdir()
        self.path = self.home / "ca.pem"
        (self.home / "config").write_text(CA_CONFIG)
        (self.home / "index").touch()
        self.openssl("req", "-x509", *NEW_KEY, "-keyout", "ca.key", "-out", self.path, "-subj", f"/CN={name}", "-days", 1000)

    def openssl(self, *words):
        return subprocess.run(["openssl", *map(str, words)], cwd=self.home, check=True, capture_output=True).stdout

    def issue(self, name="node", hosts="DNS:kafka.test", days=(-1, 365)):
        self.count += 1
        return Issued(self, self.home / f"{self.count}.pem", name, hosts, days)

    def as_pkcs12(self, password):
        path = self.home / "ca.p12"
        self.openssl("pkcs12", "-export", "-nokeys", "-in", self.path, "-passout", f"pass:{password}", "-out", path)
        return path


class Issued:
    """A key and its certificate, both in the PEM file `path`."""

    def __init__(self, ca, path, name, hosts, days):
        self.ca, self.path = ca, path
        begins, self.expires = (int(time.time()) + count * DAY for count in days)
        start, end = (time.strftime("%Y%m%d%H%M%SZ", time.gmtime(at)) for at in (begins, self.expires))
        ca.openssl("req", *NEW_KEY, "-keyout", path, "-subj", f"/CN={name}", "-addext", f"subjectAltName={hosts}", "-out", "request")
        self.key = path.read_text()
        self.certificate = ca.openssl("ca", "-batch", "-notext", "-config", "config", "-cert", ca.path, "-keyfile", "ca.key",
                                      "-startdate", start, "-enddate", end, "-in", "request").decode()
        path.write_text(self.key + self.certificate)

    def as_pkcs12(self, password):
        path = self.path.with_suffix(".p12")
        self.ca.openssl("pkcs12", "-export", "-in", self.path, "-passout", f"pass:{password}", "-out", path)
        return path

    def with_encrypted_key(self, password):
        path = self.path.with_suffix(".encrypted")
        path.write_bytes(self.ca.openssl("pkcs8", "-topk8", "-in", self.path, "-passout", f"pass:{password}") + self.certificate.encode())
        return path


def pem(keystore, truststore=None):
    keys = {"ssl.keystore.type": "PEM", "ssl.keystore.location": keystore}
    return keys | ({"ssl.truststore.type": "PEM", "ssl.truststore.location": truststore} if truststore else {})


def one_line(text):
    return text.replace("\n", " ")


class Server:
    """A single node with an SSL listener for each entry of `listeners`, which has the keys of that listener."""

    def __init__(self, cluster, listeners, keys=None):
        cluster.voters = [1]
        self.cluster, self.node = cluster, cluster[1]
        self.ports = {name: FIRST_PORT + index for index, name in enumerate(listeners)}
        addresses = "".join(f",{name.upper()}://{self.node.host}:{port}" for name, port in self.ports.items())
        self.node.start({
            "listeners": f"PLAINTEXT://{self.node.address},CONTROLLER://{self.node.controller_address}{addresses}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT" + "".join(f",{name.upper()}:SSL" for name in listeners),
            "default.replication.factor": 1,
            "min.insync.replicas": 1,
        } | {f"listener.name.{name}.{key}": value for name, own in listeners.items() for key, value in own.items()} | (keys or {}))
        self.node.wait_until_ready()

    def handshake(self, listener, client=None, version=None):
        """Returns the server's certificate, the version and the cipher suite, or None if a request gets no response."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if client:
            context.load_cert_chain(client.path)
        if version:
            context.minimum_version = context.maximum_version = version
        with socket.create_connection((self.node.host, self.ports[listener]), TIMEOUT_SECONDS) as plain:
            try:
                with context.wrap_socket(plain) as secured:
                    found = secured.getpeercert(binary_form=True), secured.version(), secured.cipher()[0]
                    secured.sendall(struct.pack(">ihhih", 10, 18, 0, 1, -1))  # ApiVersions
                    return found if secured.recv(4) else None
            except (ssl.SSLError, ConnectionError):
                return None

    def shows(self, listener, issued):
        found = self.handshake(listener)
        return bool(found) and found[0] == ssl.PEM_cert_to_DER_cert(issued.certificate)

    def alter(self, listener, keys):
        """Sets keys of a listener, or deletes those that are None. Returns the broker's error, if there is one."""
        self.cluster.teardown.add_settings(*(f"{key}={value}" for key, value in keys.items()))
        entries = [ConfigEntry(f"listener.name.{listener}.{key}", None if value is None else str(value),
                               incremental_operation=AlterConfigOpType.DELETE if value is None else AlterConfigOpType.SET)
                   for key, value in keys.items()]
        admin = self.cluster.admin()
        (future,) = admin.incremental_alter_configs([Resource(ResourceType.BROKER, "1", incremental_configs=entries)]).values()
        try:
            return future.result(TIMEOUT_SECONDS)
        except KafkaException as error:
            return error.args[0].str()


def every_form_of_a_store_is_used_from_the_start(cluster):
    ca, other_ca = Ca(cluster, "ca"), Ca(cluster, "other")
    own, alice, stranger = ca.issue(), ca.issue("alice"), other_ca.issue("stranger")
    keystores = {
        "pkcs12": {"ssl.keystore.type": "PKCS12", "ssl.keystore.location": own.as_pkcs12("s3cret"), "ssl.keystore.password": "s3cret"},
        "encrypted": pem(own.with_encrypted_key("s3cret")) | {"ssl.key.password": "s3cret"},
        "inline": {"ssl.keystore.type": "PEM", "ssl.keystore.key": one_line(own.key),
                   "ssl.keystore.certificate.chain": one_line(own.certificate)},
    }
    asks = pem(own.path) | {"ssl.client.auth": "required"}
    truststores = {
        "trustpem": asks | {"ssl.truststore.type": "PEM", "ssl.truststore.location": ca.path},
        "trustpkcs12": asks | {"ssl.truststore.location": ca.as_pkcs12("s3cret"), "ssl.truststore.password": "s3cret"},
        "trustinline": asks | {"ssl.truststore.type": "PEM", "ssl.truststore.certificates": one_line(ca.path.read_text())},
    }
    unprotected = ca.issue()
    empty = {"ssl.keystore.location": unprotected.as_pkcs12(""), "ssl.keystore.password": ""}
    server = Server(cluster, keystores | truststores | {"empty": empty})
    for listener in keystores:
        expect(server.shows(listener, own), f"{listener} does not show its certificate")
    expect(server.shows("empty", unprotected), "the keystore with an empty password is not used")
    for listener in truststores:
        admitted = [bool(server.handshake(listener, client)) for client in (alice, stranger, None)]
        expect_equal(admitted, [True, False, False], f"whether {listener} admits alice, a stranger, and a client without a certificate")


def protocols_cipher_suites_and_principals_follow_their_keys(cluster):
    ca = Ca(cluster, "ca")
    alice = ca.issue("alice")
    stores = pem(ca.issue(hosts=f"IP:{cluster[1].host}").path, ca.path) | {"ssl.client.auth": "requested"}
    server = Server(cluster, {
        "usual": stores,
        "old": stores | {"ssl.enabled.protocols": "TLSv1.2,TLSv1.1,TLSv1"},
        "chacha": stores | {"ssl.cipher.suites": "TLS_CHACHA20_POLY1305_SHA256"},
        "mapped": stores | {"ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/U"},
    }, {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS;User:ALICE"})
    expect_equal(server.handshake("usual")[1:], ("TLSv1.3", "TLS_AES_256_GCM_SHA384"), "the defaults")
    expect_equal(server.handshake("old")[1], "TLSv1.2", "the version")
    expect_equal(server.handshake("old", version=ssl.TLSVersion.TLSv1_3), None, "a handshake by TLS 1.3")
    expect_equal(server.handshake("chacha")[2], "TLS_CHACHA20_POLY1305_SHA256", "the cipher suite")
    config = cluster.home / "alice.properties"
    config.write_text("".join(f"{key}={value}\n" for key, value in (pem(alice.path, ca.path) | {"security.protocol": "SSL"}).items()))

    def create(listener):
        return cluster.run_ottla("topic", "create", listener, "-b", f"{server.node.host}:{server.ports[listener]}", "--command-config", config)

    mapped, usual = create("mapped"), create("usual")
    expect(mapped.returncode == 0, f"ALICE is a super user, and is refused: {mapped.stderr}")
    expect(usual.returncode != 0 and "authoriz" in usual.stderr.lower(), f"CN=alice has no ACL, and got: {usual.stderr}")


def a_keystore_is_altered_at_runtime(cluster):
    ca = Ca(cluster, "ca")
    first = ca.issue()
    server = Server(cluster, {
        "file": pem(first.path),
        "inline": {"ssl.keystore.type": "PEM", "ssl.keystore.key": one_line(first.key),
                   "ssl.keystore.certificate.chain": one_line(first.certificate)},
    })
    encrypted, pkcs12, inline = ca.issue(), ca.issue(), ca.issue()
    for listener, issued, keys in [
        ("file", encrypted, {"ssl.keystore.location": encrypted.with_encrypted_key("secret-1"), "ssl.key.password": "secret-1"}),
        ("file", pkcs12, {"ssl.keystore.type": "PKCS12", "ssl.keystore.location": pkcs12.as_pkcs12("secret-2"),
                          "ssl.keystore.password": "secret-2", "ssl.key.password": None}),
        ("inline", inline, {"ssl.keystore.key": inline.key, "ssl.keystore.certificate.chain": inline.certificate}),
    ]:
        expect_equal(server.alter(listener, keys), None, f"the error for {list(keys)}")
        wait_until(lambda listener=listener, issued=issued: server.shows(listener, issued), f"{list(keys)} are in force")
    expect("correct ssl.keystore.password" in (server.alter("file", {"ssl.keystore.password": "wrong"}) or ""), "a wrong password is taken")


def a_truststore_is_altered_at_runtime(cluster):
    old_ca, new_ca = Ca(cluster, "old"), Ca(cluster, "new")
    old, new = old_ca.issue("alice"), new_ca.issue("alice")
    asks = pem(old_ca.issue().path) | {"ssl.client.auth": "required", "ssl.truststore.type": "PEM"}
    server = Server(cluster, {
        "file": asks | {"ssl.truststore.location": old_ca.path},
        "inline": asks | {"ssl.truststore.certificates": one_line(old_ca.path.read_text())},
    })
    for listener, keys in [
        ("file", {"ssl.truststore.type": "PKCS12", "ssl.truststore.location": new_ca.as_pkcs12("s3cret"), "ssl.truststore.password": "s3cret"}),
        ("inline", {"ssl.truststore.certificates": new_ca.path.read_text()}),
    ]:
        expect(server.handshake(listener, old) and not server.handshake(listener, new), f"{listener} does not trust only the old CA")
        expect_equal(server.alter(listener, keys), None, f"the error for {list(keys)}")
        wait_until(lambda listener=listener: server.handshake(listener, new), f"{listener} trusts the new CA")
        expect(not server.handshake(listener, old), f"{listener} still trusts the old CA")


def a_certificate_may_change_its_names_only_where_that_is_allowed(cluster):
    ca = Ca(cluster, "ca")
    stores = pem(ca.issue().path)
    server = Server(cluster, {"dn": stores | {"ssl.allow.dn.changes": "true"}, "san": stores | {"ssl.allow.san.changes": "true"}})
    other_dn, other_san = ca.issue(name="other"), ca.issue(hosts="DNS:other.test")
    for listener, refused, key, taken in [("dn", other_san, "ssl.allow.san.changes", other_dn), ("san", other_dn, "ssl.allow.dn.changes", other_san)]:
        expect(key in (server.alter(listener, {"ssl.keystore.location": refused.path}) or ""), f"{listener} does not ask for {key}")
        expect_equal(server.alter(listener, {"ssl.keystore.location": taken.path}), None, f"the error of {listener}")
        wait_until(lambda listener=listener, taken=taken: server.shows(listener, taken), f"{listener} shows the new certificate")


def a_wrong_file_keeps_the_old_certificate_in_force_and_a_good_one_replaces_it(cluster):
    ca = Ca(cluster, "ca")
    first, renewed = ca.issue(), ca.issue(days=(-1, 400))
    wrong = {
        "half": (renewed.path.read_text()[:-200], "has no END line"),
        "expired": (ca.issue(days=(-9, -3)).path.read_text(), "the new certificate has expired"),
        "foreign": (ca.issue("other").path.read_text(), "ssl.allow.dn.changes"),
    }
    paths = {listener: cluster.home / f"{listener}.pem" for listener in wrong}
    for path in paths.values():
        path.write_text(first.path.read_text())
    server = Server(cluster, {listener: pem(path) for listener, path in paths.items()})
    for listener, (text, _) in wrong.items():
        paths[listener].write_text(text)
    for listener, (_, why) in wrong.items():
        wait_until(lambda why=why: why in server.node.get()[1], f"health says what is wrong with {listener}")
        expect(any("WARN" in line and why in line for line in server.node.log().splitlines()), f"no warning says: {why}")
        expect(server.shows(listener, first), f"{listener} has lost its certificate")
    cluster.expect_errors("keeps its old keystore and truststore")
    expect_equal(server.alter("expired", {"max.connections": 100}), None, "the error of an unrelated change")
    wait_until(lambda: any("ERROR" in line and "has expired" in line for line in server.node.log().splitlines()), "the file is refused again")
    expect(server.shows("expired", first), "an unrelated change has loaded the expired certificate")
    expect_equal(server.node.get()[0], 200, "the status of readiness")
    for path in paths.values():
        path.write_text(renewed.path.read_text())
    wait_until(lambda: "keystore" not in server.node.get()[1], "health has no notice any more")
    for listener in wrong:
        expect(server.shows(listener, renewed), f"{listener} does not show the renewed certificate")
        expect_equal(server.node.metric(EXPIRY, f'listener="{listener}"'), renewed.expires, "the metric")


def certificates_that_expire_are_reported(cluster):
    cluster.expect_errors("CN=over in the")
    ca = Ca(cluster, "ca")
    issued = {"good": ca.issue("good"), "soon": ca.issue("soon", days=(-355, 10)), "over": ca.issue("over", days=(-365, -3))}
    trusted = cluster.home / "trusted.pem"
    trusted.write_text(ca.path.read_text() + issued["over"].certificate)
    node = Server(cluster, {name: pem(own.path, trusted if name == "good" else None) for name, own in issued.items()}).node
    for name, own in issued.items():
        expect_equal(node.metric(EXPIRY, f'listener="{name}"', 'store="keystore"', f'subject="CN={name}"'), own.expires, f"the metric of {name}")
    expect(node.metric(EXPIRY, 'store="truststore"', 'subject="CN=ca"') > time.time() + 999 * DAY, "the metric of the CA is wrong")
    lines = {
        "CN=soon in the keystore of the listener soon expires in 9 days": "WARN",
        "CN=over in the keystore of the listener over expired 3 days ago": "ERROR",
        "CN=over in the truststore of the listener good expired 3 days ago": "ERROR",
    }
    wait_until(lambda: all(text in node.log() for text in lines), "the log names the certificates")
    time.sleep(5)  # The node looks at its certificates every 2 s.
    status, health = node.get()
    for text, level in lines.items():
        expect_equal([level in line for line in node.log().splitlines() if text in line], [True], f"the lines with {level} and {text}")
        expect_equal((status, text in health), (200, level == "ERROR"), f"the status of health, and whether it says {text}")
    expect("CN=good" not in node.log() + health, "a good certificate is reported")


def secure_between_nodes(cluster, stores, keys=None):
    """Node 1 is the controller and a broker, node 2 only a broker. Nodes use mutual TLS, and clients plain text."""
    cluster.voters = [1]
    cluster.keys |= {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL,NODES:SSL",
        "inter.broker.listener.name": "NODES",
        "ssl.client.auth": "required",
        "default.replication.factor": 2,
    } | stores | (keys or {})
    for node in cluster[1], cluster[2]:
        controller = f",CONTROLLER://{node.controller_address}" if node.id == 1 else ""
        node.start({"listeners": f"PLAINTEXT://{node.address},NODES://{node.host}:{FIRST_PORT}{controller}"})
    cluster.wait_until_healthy()


def expect_replication_in_both_directions(cluster):
    cluster.create_topic("letters", [[1, 2], [2, 1]], {"min.insync.replicas": "2"})
    for partition in 0, 1:
        cluster.produce("letters", 3, partition)


def nodes_skip_the_check_of_host_names_if_told_to(cluster):
    ca = Ca(cluster, "ca")
    secure_between_nodes(cluster, pem(ca.issue(hosts="DNS:elsewhere.test").path, ca.path), {"ssl.endpoint.identification.algorithm": ""})
    expect_replication_in_both_directions(cluster)


def stores_behind_a_swapped_symlink_are_used_for_incoming_and_outgoing_connections(cluster):
    mount = cluster.home / "secret"
    mount.mkdir()

    def publish(name, days):
        """Does what Kubernetes does to a mounted secret."""
        ca = Ca(cluster, name)
        issued = ca.issue(hosts=f"IP:{cluster[1].host},IP:{cluster[2].host}", days=(-1, days))
        (mount / "..new").symlink_to(ca.home)
        (mount / "..new").replace(mount / "..data")
        return issued

    first = publish("old", 100)
    for name in first.path.name, first.ca.path.name:
        (mount / name).symlink_to(f"..data/{name}")
    secure_between_nodes(cluster, pem(mount / first.path.name, mount / first.ca.path.name))
    renewed = publish("new", 200)
    for listener in "nodes", "controller":
        labels = f'listener="{listener}"', 'store="keystore"'
        wait_until(lambda labels=labels: cluster[2].metric(EXPIRY, *labels) == renewed.expires, f"node 2 has reloaded {listener}")
    # Node 1 comes back with no open connection, and has never known the old CA.
    cluster.stop(1)
    cluster.start(1)
    cluster.wait_until_healthy()
    expect_replication_in_both_directions(cluster)


if __name__ == "__main__":
    run(stores_behind_a_swapped_symlink_are_used_for_incoming_and_outgoing_connections,
        a_wrong_file_keeps_the_old_certificate_in_force_and_a_good_one_replaces_it,
        certificates_that_expire_are_reported,
        nodes_skip_the_check_of_host_names_if_told_to,
        every_form_of_a_store_is_used_from_the_start,
        protocols_cipher_suites_and_principals_follow_their_keys,
        a_keystore_is_altered_at_runtime,
        a_truststore_is_altered_at_runtime,
        a_certificate_may_change_its_names_only_where_that_is_allowed,
        side_by_side=4)
