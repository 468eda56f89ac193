"""A second listener on each broker of a cluster, which can be closed while the first one stays open."""

from forwarder import Forwarder
from nodes import Cluster

BOUND_PORT, ADVERTISED_PORT = 21094, 21095


class Firewall:
    def __init__(self, cluster: Cluster, first_listener: str) -> None:
        """The cluster must not have started yet."""
        self.forwarders = []
        for node in (cluster[broker] for broker in cluster.brokers):
            bound, advertised = f"{node.host}:{BOUND_PORT}", f"{node.host}:{ADVERTISED_PORT}"
            controller = f",CONTROLLER://{node.controller_address}" if node.id in cluster.voters else ""
            node.keys |= {
                "listeners": f"{first_listener}://{node.address},GUARDED://{bound}{controller}",
                "advertised.listeners": f"{first_listener}://{node.address},GUARDED://{advertised}",
                "listener.security.protocol.map": f"{first_listener}:PLAINTEXT,GUARDED:PLAINTEXT,CONTROLLER:PLAINTEXT",
                "inter.broker.listener.name": first_listener,
            }
            self.forwarders.append(Forwarder(cluster, advertised, bound))
        self.address = self.forwarders[0].address

    def open(self) -> None:
        for forwarder in self.forwarders:
            forwarder.open()

    def drop(self) -> None:
        for forwarder in self.forwarders:
            forwarder.drop()

    def close(self) -> None:
        for forwarder in self.forwarders:
            forwarder.close()
