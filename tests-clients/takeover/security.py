"""How nodes, clients and commands authenticate: not at all, by TLS and SCRAM, or by Kerberos. All kinds of cluster have ACLs."""

import base64
import hashlib
import hmac
import secrets
import ssl
from dataclasses import dataclass

from kafka_nodes import KafkaCluster, expect, expect_equal

# isort: split
from certificates import make_certificates
from harness.canaries import NODE_PASSWORD, PASSWORD, TOKEN_KEY
from kdc import Kdc, jaas

MECHANISM = "SCRAM-SHA-256"
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}


@dataclass
class Credentials:
    """A user's name and password, or a delegation token's id and HMAC."""

    name: str
    password: str
    is_token: bool = False

    def jaas(self):
        return (f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{self.name}" password="{self.password}" '
                f'tokenauth="{str(self.is_token).lower()}";')


# The first two are super users. The applications run as the third, with ACLs.
NODE, ADMIN, APPLICATION = Credentials("node", NODE_PASSWORD), Credentials("admin", PASSWORD), Credentials("application", PASSWORD)


class Plaintext:
    is_secured = hides_controllers = False
    format_arguments = ()

    def __init__(self, _cluster):
        self.keys = AUTHORIZER | {"super.users": "User:ANONYMOUS"}

    def java(self, _credentials):
        return {}

    def librdkafka(self, _credentials):
        return {}

    def authenticate(self, _connection, _credentials):
        pass


class Secured:
    """Clients and brokers use SCRAM over TLS. The controllers' listener demands a certificate."""

    is_secured = hides_controllers = True
    format_arguments = tuple(word for user in (NODE, ADMIN, APPLICATION)
                             for word in ("--add-scram", f"{MECHANISM}=[name={user.name},password={user.password}]"))

    def __init__(self, cluster):
        folder = cluster.home / "tls"
        make_certificates(folder, addresses=[node.host for node in cluster.all_nodes()])
        self.ca = str(folder / "authority.pem")
        self.keys = AUTHORIZER | {
            "super.users": "User:node;User:admin;User:CN=broker",
            "listener.security.protocol.map": "CLIENTS:SASL_SSL,CONTROLLER:SSL",
            "listener.name.controller.ssl.client.auth": "required",
            "listener.name.clients.scram-sha-256.sasl.jaas.config": NODE.jaas(),
            "sasl.enabled.mechanisms": MECHANISM,
            "sasl.mechanism.inter.broker.protocol": MECHANISM,
            "delegation.token.secret.key": TOKEN_KEY,
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": folder / "broker.pem",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": self.ca,
        }

    def java(self, credentials):
        """The properties of a Java client, which Ottla's commands read too."""
        return {"security.protocol": "SASL_SSL", "sasl.mechanism": MECHANISM, "sasl.jaas.config": credentials.jaas(),
                "ssl.truststore.type": "PEM", "ssl.truststore.location": self.ca}

    def librdkafka(self, credentials):
        return {"security.protocol": "SASL_SSL", "sasl.mechanism": MECHANISM, "sasl.username": credentials.name,
                "sasl.password": credentials.password, "ssl.ca.location": self.ca}

    def authenticate(self, connection, credentials):
        """Runs the TLS handshake and the exchange of RFC 5802 on a new connection of `wire/connection.py`."""
        def exchange(message):
            response = connection.ask("SaslAuthenticate", 2, {"authBytes": message.encode()})
            expect(response["errorCode"] == 0, f"{host} does not authenticate {credentials.name}: {response['errorMessage']}")
            return response["authBytes"].decode()

        host = connection.socket.getpeername()[0]
        connection.socket = ssl.create_default_context(cafile=self.ca).wrap_socket(connection.socket, server_hostname=host)
        expect_equal(connection.ask("SaslHandshake", 1, {"mechanism": MECHANISM})["errorCode"], 0, "the error of SaslHandshake")
        first = f"n={credentials.name},r={secrets.token_hex(16)}" + ",tokenauth=true" * credentials.is_token
        challenge = exchange(f"n,,{first}")
        fields = dict(field.split("=", 1) for field in challenge.split(","))
        salted = salted_password(credentials.password, base64.b64decode(fields["s"]), int(fields["i"]))
        key, final = hmac.digest(salted, b"Client Key", "sha256"), f"c=biws,r={fields['r']}"
        signature = hmac.digest(hashlib.sha256(key).digest(), f"{first},{challenge},{final}".encode(), "sha256")
        exchange(f"{final},p={base64.b64encode(bytes(a ^ b for a, b in zip(key, signature))).decode()}")


class Kerberos(Secured):
    """Nodes, commands and Java's clients use GSSAPI. Python's clients lack it, so their listener has SCRAM too."""

    hides_controllers = False

    def __init__(self, cluster: KafkaCluster) -> None:
        super().__init__(cluster)
        kdc = Kdc(cluster, lifetime_seconds=180)
        self.entries = {user.name: jaas(user.name, kdc.add(user.name)) for user in (ADMIN, APPLICATION)}
        for node in cluster.all_nodes():
            entry = jaas(f"kafka/{node.host}", kdc.add(f"kafka/{node.host}"))
            node.keys |= {f"listener.name.{listener}.gssapi.sasl.jaas.config": entry for listener in ("clients", "controller")}
        self.keys |= {
            "listener.security.protocol.map": "CLIENTS:SASL_SSL,CONTROLLER:SASL_SSL",
            "listener.name.controller.ssl.client.auth": None,
            "listener.name.controller.sasl.enabled.mechanisms": "GSSAPI",
            "sasl.enabled.mechanisms": f"GSSAPI,{MECHANISM}",
            "sasl.mechanism.inter.broker.protocol": None,
            "sasl.kerberos.service.name": "kafka",
            "sasl.kerberos.principal.to.local.rules": "RULE:[2:$1](kafka)s/kafka/node/,DEFAULT",
        }

    def java(self, credentials: Credentials) -> dict[str, str]:
        """The applications log in as their own principal, instead of using their delegation token."""
        entry = self.entries[APPLICATION.name if credentials.is_token else credentials.name]
        return super().java(credentials) | {"sasl.mechanism": "GSSAPI", "sasl.jaas.config": entry, "sasl.kerberos.service.name": "kafka"}


def salted_password(password, salt, iterations):
    return hashlib.pbkdf2_hmac("sha256", password.encode(), salt, iterations)


def write_properties(path, properties):
    path.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
    return path
