"""The cluster on which the loads of applications run: three brokers in three racks, plain or with TLS, SCRAM and ACLs."""

import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness.broker import Broker, Ottla, free_port
from harness.cluster import Cluster
from limits_loads import PROPERTIES, execute
from local_cluster import Maker, end
from logins.certificates import make_certificates
from rounds import say

RACK_AWARE = {"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}
USER, PASSWORD = "application", "only-for-this-benchmark"


@contextmanager
def racked_cluster(make: Maker, home: Path, properties: dict[str, str], on_fault: Callable[[str], None] = say) -> Iterator[Cluster]:
    """Starts the brokers, and removes them and their data at the end. After a failure their logs stay in `home`.

    `on_fault` is told at the end of each panic and error in those logs.
    """
    def in_own_rack(place: Path, own: dict[str, str], port: int) -> Broker:
        return make(place, own | {"broker.rack": f"rack-{own['node.id']}"}, port)

    shutil.rmtree(home, ignore_errors=True)
    cluster = Cluster(in_own_rack, home, PROPERTIES | RACK_AWARE | properties)
    try:
        cluster.start()
        yield cluster
    finally:
        for fault in end(cluster):
            on_fault(fault)
        for broker in cluster.brokers:
            shutil.rmtree(broker.data, ignore_errors=True)
    shutil.rmtree(home)


@dataclass(frozen=True)
class Secured:
    cluster: Cluster
    # These are the addresses of the listeners with SASL_SSL, and the file with which a client authenticates there.
    bootstrap: str
    client_config: Path


@contextmanager
def secured_cluster(binary: Path, home: Path, properties: dict[str, str], on_fault: Callable[[str], None] = say) -> Iterator[Secured]:
    """Clients use SCRAM over TLS, and brokers mutual TLS. The plain listeners remain for the controllers and for the set-up."""
    keys, addresses = home / "keys", []

    def make(place: Path, own: dict[str, str], port: int) -> Broker:
        if not keys.exists():
            make_certificates(keys)
        addresses.append(f"127.0.0.1:{free_port()}")
        further = f"CLIENTS://{addresses[-1]},BROKERS://127.0.0.1:{free_port()}"
        return Ottla(binary, place, own | {"listeners": f"{own['listeners']},{further}",
                                           "advertised.listeners": f"PLAINTEXT://{{bootstrap}},{further}"}, port)

    security = {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,CLIENTS:SASL_SSL,BROKERS:SSL",
        "inter.broker.listener.name": "BROKERS",
        "listener.name.brokers.ssl.client.auth": "required",
        "ssl.keystore.type": "PEM", "ssl.keystore.location": str(keys / "broker.pem"),
        "ssl.truststore.type": "PEM", "ssl.truststore.location": str(keys / "authority.pem"),
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:CN=broker",
    }
    with racked_cluster(make, home, security | properties, on_fault) as cluster:
        subprocess.run([binary, "user", "create", USER, "-b", cluster.bootstrap], input=PASSWORD, text=True, check=True, stdout=subprocess.DEVNULL)
        for resource in ("--topic", "--group", "--transactional-id"):
            execute(binary, "acl", "add", "--allow", f"User:{USER}", "--operation", "all", resource, "ottla-bench*", "-b", cluster.bootstrap)

        config = home / "client.properties"
        config.write_text(f"security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nsasl.username={USER}\nsasl.password={PASSWORD}\n"
                          f"ssl.ca.location={keys}/authority.pem\n")
        yield Secured(cluster, ",".join(addresses), config)
