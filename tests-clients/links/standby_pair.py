"""The clusters east and west of docs/link-standby.md, with the bootstrap name that their clients use.

The link reaches east through a firewall, so that it can be cut before east is killed. The clients reach west through another.
"""

from collections.abc import Callable

from firewall import Firewall
from forwarder import Forwarder
from guide import Guide, Step
from nodes import CLIENT_PORT, Cluster
from running_clients import session_timeout_keys

NAME_HOST = 100
ASSIGNMENT = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]
KEYS = {"group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}

Action = Callable[[Step], object]


class StandbyPair:
    """Each method follows a section of the guide. Its arguments do the steps that concern applications."""

    def __init__(self, east: Cluster) -> None:
        self.east, self.west = east, east.another("west")
        self.east_firewall, self.west_firewall = (Firewall(cluster, "PLAINTEXT") for cluster in (east, self.west))
        self.guide = Guide("link-standby.md", east, {"east-1:9092": self.east_firewall.address, "west-1:9092": self.west[1].address})
        self.name = Forwarder(east, f"{east.host(NAME_HOST)}:{CLIENT_PORT}", east[1].address)

    def create(self, start_applications: Action) -> None:
        def start_clusters(step: Step) -> None:
            for cluster in (self.east, self.west):
                self.guide.configure_brokers(step, cluster)
                cluster.start_all(KEYS | session_timeout_keys(cluster))

        self.guide.follow("Create the standby", {
            "Set this key": start_clusters,
            "On every broker of west": lambda step: self.guide.write_file(step, self.west),
            "On every broker of east": lambda step: self.guide.write_file(step, self.east),
            "Create the link": start_applications,
        })

    def lose_east(self, wait_for_writes: Callable[[], object]) -> None:
        """Kills east once it has records that west lacks."""
        self.east_firewall.close()
        wait_for_writes()
        self.east.kill(*self.east.first_nodes)

    def fail_over(self, before: Action, restart_applications: Action) -> None:
        """East must be down."""
        self.guide.follow("Fail over", {
            "no client reaches east": before,
            "Point the bootstrap name at west": lambda _: self.point_name_at(self.west_firewall.address),
            "Restart the transactional producers": restart_applications,
        })

    def reverse(self) -> None:
        def start_east(_: Step) -> None:
            self.east_firewall.open()
            self.east.start(*self.east.first_nodes)
            for node in self.east.running():
                node.wait_until_ready()

        self.guide.follow("Reverse the link", {"Start east": start_east})

    def replace_east(self) -> None:
        def start_empty(_: Step) -> None:
            for node in self.east.nodes.values():
                node.wipe_data()
            self.east_firewall.open()
            self.east.start_all()

        self.guide.follow("Replace a lost cluster", {"Start a new cluster": start_empty})

    def switch_over(self, stop_applications: Action, start_applications: Action) -> None:
        self.guide.follow("Switch over", {
            "Stop the transactional producers": stop_applications,
            "Point the bootstrap name at east": lambda _: self.point_name_at(self.east[1].address),
            "Start the transactional producers": start_applications,
        })

    def point_name_at(self, address: str) -> None:
        self.name.target = address
