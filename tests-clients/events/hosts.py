"""Three hosts on one machine: each is a network namespace with a broker, and a switch in this program's namespace joins them.
Faults of hosts are made here, and touch nothing outside of these namespaces.
"""

import os
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))

from harness.cluster import BROKERS, REPLICATED, Cluster  # noqa: E402
from harness.teardown import Teardown  # noqa: E402

NETWORK = "10.77.0"
PORT, CONTROLLER_PORT, HTTP_PORT = 9092, 9093, 8080
INSIDE = "OTTLA_EVENTS_INSIDE"


def enter_own_network():
    """Starts this program again in a network namespace of its own, in which it may change everything."""
    if INSIDE in os.environ:
        ip("link", "set", "lo", "up")
        return
    os.environ[INSIDE] = "1"
    as_root = [] if os.geteuid() == 0 else ["--map-root-user"]
    os.execvp("unshare", ["unshare", "--net", *as_root, sys.executable, *sys.argv])


def ip(*arguments, at=()):
    subprocess.run([*at, "ip", *map(str, arguments)], check=True, capture_output=True)


class Host:
    def __init__(self, number):
        self.address = f"{NETWORK}.{number + 1}"
        # This process only keeps the namespace.
        self.keeper = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec sleep infinity"],
                                       stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
        self.keeper.stdout.readline()
        self.inside = ("nsenter", f"--net=/proc/{self.keeper.pid}/ns/net")
        self.cable = f"port{number}"
        ip("link", "add", self.cable, "type", "veth", "peer", "name", "eth0", "netns", self.keeper.pid)
        ip("link", "set", self.cable, "master", "switch", "up")
        ip("address", "add", f"{self.address}/24", "dev", "eth0", at=self.inside)
        for device in ("lo", "eth0"):
            ip("link", "set", device, "up", at=self.inside)

    def unplug(self):
        """Drops all packets in both directions, without an error for either side."""
        ip("link", "set", self.cable, "nomaster")

    def plug_in(self):
        ip("link", "set", self.cable, "master", "switch")

    def end(self):
        self.keeper.kill()
        self.keeper.wait()


class Network:
    """The hosts and their switch."""

    def __init__(self):
        ip("link", "add", "switch", "type", "bridge")
        ip("address", "add", f"{NETWORK}.254/24", "dev", "switch")
        ip("link", "set", "switch", "up")
        self.teardown = Teardown()
        self.hosts = [Host(number) for number in range(BROKERS)]

    def broker(self, number, make, home, properties):
        """Makes the broker of this host. `make(home, properties, port)` is the same as for `Cluster`."""
        host = self.hosts[number]
        client = f"PLAINTEXT://{host.address}:{PORT}"
        broker = make(home / f"broker-{number}", properties | {
            "advertised.listeners": client, "ottla.http.listener": f"{host.address}:{HTTP_PORT}",
            "listeners": f"{client},CONTROLLER://{host.address}:{CONTROLLER_PORT}"}, PORT)
        broker.host, broker.inside, broker.bootstrap = host.address, host.inside, f"{host.address}:{PORT}"
        broker.http = broker.http and f"{host.address}:{HTTP_PORT}"
        broker.teardown = self.teardown
        return broker

    def end(self):
        for host in self.hosts:
            host.end()
        self.teardown.check()


class Hosts(Cluster):
    def __init__(self, make, home):
        self.network = Network()
        voters = ",".join(f"{number}@{host.address}:{CONTROLLER_PORT}" for number, host in enumerate(self.network.hosts))
        shared = REPLICATED | {"controller.quorum.voters": voters}
        self.brokers = [self.network.broker(number, make, home, shared | {"node.id": str(number)}) for number in range(BROKERS)]
        self.victims = self.brokers
        self.prepare(home)

    def host_of(self, broker):
        return self.network.hosts[self.brokers.index(broker)]

    def end(self):
        self.network.end()
