"""Follows docs/link-standby.md while consumers and idempotent producers keep running, through a failover that loses records and a failback."""

import sys
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).resolve().parents[1] / folder) for folder in (".", "operations", "takeover")]

from guide import Step
from nodes import Cluster, run, wait_until
from records import committed_offsets, end_offsets, read_log
from running_clients import TOPIC, RunningClients
from standby_pair import ASSIGNMENT, StandbyPair


class Scenario:
    def __init__(self, east: Cluster) -> None:
        self.pair = StandbyPair(east)
        self.east, self.west = east, self.pair.west
        self.pair.create(self.start_clients)

    def start_clients(self, _: Step) -> None:
        self.east.create_topic(TOPIC, ASSIGNMENT)
        self.clients = RunningClients(self.east, self.pair.name.address)
        self.clients.wait_for_progress()

    def fail_over(self) -> None:
        # A group that has never committed starts over, which is no fault of the link.
        groups = [name for name in self.clients.consumers if not name.endswith("-assigned")]
        wait_until(lambda: all(min(committed_offsets(self.west, group, TOPIC)) > 0 for group in groups), "west has offsets of all groups")
        self.pair.lose_east(self.clients.wait_for_progress)
        copied = end_offsets(self.west, TOPIC)
        # None of these clients has to restart.
        self.pair.fail_over(lambda _: None, lambda _: self.clients.wait_for_progress())
        self.clients.wait_for_progress()
        self.clients.forget_lost_records(copied, lambda: read_log(self.west, TOPIC))

    def fail_back(self) -> None:
        def move_other_clients(_: Step) -> None:
            self.clients.wait_for_progress(("java", "librdkafka"))
            self.pair.west_firewall.close()
            self.clients.wait_for_progress()

        self.pair.reverse()
        self.pair.switch_over(lambda _: None, move_other_clients)
        self.clients.stop_writing()
        self.clients.judge(read_log(self.east, TOPIC))


def running_clients_follow_a_failover_and_a_failback(east: Cluster) -> None:
    scenario = Scenario(east)
    scenario.fail_over()
    scenario.fail_back()


if __name__ == "__main__":
    run(running_clients_follow_a_failover_and_a_failback, all_need=["plain"])
