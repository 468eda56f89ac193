#!/usr/bin/env python3
"""Ottla takes over an aged cluster, runs it through rounds of its cleaner and of elections, and gives it back.

A copy of the cluster stays on Kafka without any restart, and gets the same requests. At each stage the two must respond alike.
"""

import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor

from aged_cluster import BROKERS, OVERRIDES, AgedCluster, move_by_hand
from aged_responses import Responses, Survey, differences
from aged_workload import INTERNAL_TOPICS, Workload
from kafka_nodes import KAFKA, KafkaCluster, KafkaNode, expect, expect_equal, run
from procedure import BLOCKED, Operator
from replicas import expect_equal_replicas
from security import Plaintext

# Replicas and coordinators may need a moment to learn of the last request.
CONVERGENCE_SECONDS = 30


class KafkaAlone:
    """The copy that is left alone. It works in a thread of its own."""

    def __init__(self, original: KafkaCluster, release: str, now_ms: int) -> None:
        cluster = original.another("left-alone", KafkaCluster)
        self.aged, self.thread = AgedCluster(cluster, release), ThreadPoolExecutor(1)
        self.aged.now_ms = now_ms
        self.workload = self.thread.submit(self.aged.start)
        self.responses = self.thread.submit(self.survey)

    def run_round(self) -> None:
        def work(previous: Future[Responses]) -> Responses:
            previous.result()
            self.workload.result().run_round()
            return self.survey()

        self.responses = self.thread.submit(work, self.responses)

    def survey(self) -> Responses:
        """Returns the responses once they no longer change."""
        earlier, deadline = None, time.monotonic() + CONVERGENCE_SECONDS
        while (responses := Survey(self.workload.result()).responses) != earlier:
            expect(not earlier or time.monotonic() < deadline, "the responses of the Kafka that is left alone keep changing")
            earlier = responses
        return responses


class AgedTakeover(Operator):
    def __init__(self, cluster: KafkaCluster, release: str) -> None:
        aged = AgedCluster(cluster, release)
        super().__init__(cluster, Plaintext(cluster))
        self.alone = KafkaAlone(cluster, release, aged.now_ms)
        self.workload: Workload = aged.start()
        self.responses = Responses()
        self.compare("at the start")

    def compare(self, stage: str, keeps_exact: bool = False) -> None:
        """With `keeps_exact`, nothing was written since the last comparison."""
        expected, before = self.alone.responses.result(), self.responses
        deadline = time.monotonic() + CONVERGENCE_SECONDS
        while True:
            is_last_attempt = time.monotonic() > deadline
            self.responses = found = Survey(self.workload).responses
            problems = [*differences(found.portable, expected.portable), *(differences(found.exact, before.exact) if keeps_exact else ())]
            problems += differences(found.of_kafka, {request: expected.of_kafka.get(request) for request in found.of_kafka})
            problems += [f"the search {search} has found {wrong}" for search, wrong in found.wrong_searches.items()
                         if expected.wrong_searches.get(search) != wrong]
            if not problems or is_last_attempt:
                break
        self.expect_none(problems, stage)
        self.expect_clean_logs(*self.cluster.all_nodes())
        self.remark(f"{stage}, {len(found.portable) + keeps_exact * len(found.exact)} responses are equal")

    def expect_none(self, problems: list[str], stage: str) -> None:
        expect(not problems, f"{stage}, {len(problems)} responses differ: {'; '.join(problems[:5])}")

    def run_round(self) -> None:
        self.alone.run_round()
        self.workload.run_round()
        self.compare(f"after round {self.workload.state.round}")

    def replace(self, node: KafkaNode, start: Callable[[KafkaNode], None]) -> None:
        old_program = node.program
        self.command("wait", "--node", node.id)
        self.stop(node)
        start(node)
        node.wait_until_ready()
        # The controllers are compared once, when all of them have changed.
        if node.is_broker or all(other.program == node.program for other in self.cluster.all_nodes()):
            self.settle()
            self.compare(f"after node {node.id} has gone from {old_program} to {node.program}", keeps_exact=True)

    def adopt_overrides(self, node: KafkaNode) -> None:
        """The check blocks until the file has what Kafka gets on its command line."""
        findings = self.command("check", "--config", node.config, exit_codes=(BLOCKED,))["findings"]
        lines = {finding["code"]: finding["lines"] for finding in findings}
        expect("log.retention.hours=-1" in lines.get("config-mismatch", ()), f"the retention does not block: {findings}")
        expect("lag-in-messages" in lines, f"the check does not name replica.lag.max.messages: {findings}")
        # A key that a dynamic config overrules only differs.
        wanted = dict(line.split("=", 1) for line in lines["config-mismatch"] + lines.get("config-differences", []))
        expect_equal(wanted, OVERRIDES, "the lines that the check asks for")
        node.keys |= wanted
        node.write_config()

    def take_over(self) -> None:
        self.check()
        for count in range(1, len(self.cluster.all_nodes()) + 1):
            node = self.cluster[self.status()["next"]]
            expect_equal(node.program, KAFKA, f"the program of node {node.id}, which `status` names as the next")
            if node.is_broker:
                self.adopt_overrides(node)
            self.check("--config", node.config, "--deep")
            self.replace(node, self.start_ottla)
            if count == 1:
                self.run_round()

    def start_ottla(self, node: KafkaNode) -> None:
        """On each broker, the operator first moves a partition with one replica and one with three to the other disk."""
        if node.is_broker:
            for partition in (f"single-{node.id - 1}", "latest-0"):
                move_by_hand(node, partition)
        node.start_ottla()

    def start_kafka(self, node: KafkaNode) -> None:
        node.give_back()
        node.start_kafka()

    def run_on_ottla(self) -> None:
        """Before each round, a broker and the active controller restart. So each round has new leader epochs."""
        for broker in BROKERS:
            for node in (self.cluster[broker], self.active_controller()):
                self.command("wait", "--node", node.id)
                self.stop(node)
                node.start().wait_until_ready()
            self.settle()
            self.run_round()
        expect_equal_replicas(self.cluster, self.security, is_quiet=True)

    def give_back(self) -> None:
        for node in self.cluster.all_nodes():
            self.replace(node, self.start_kafka)
            if node.id == BROKERS[0]:
                self.copy_internal_topics(node.id)
        expect_equal(self.status()["state"], "not-started", "the state after the way back")
        self.run_round()
        expect_equal_replicas(self.cluster, self.security, is_quiet=True)

    def copy_internal_topics(self, broker: int) -> None:
        """Lets a Kafka fetch all that Ottla's cleaner has left of the internal topics, and load its coordinators from that."""
        client = self.workload.client
        replicas = {place: it["replicaNodes"] for place, it in client.any_broker().partitions().items() if place[0] in INTERNAL_TOPICS}
        client.reassign({place: [it for it in brokers if it != broker] for place, brokers in replicas.items()})
        client.reassign(replicas)
        self.settle()
        self.compare(f"after Kafka on node {broker} has copied the internal topics", keeps_exact=True)


def there_and_back(cluster: KafkaCluster, release: str) -> None:
    takeover = AgedTakeover(cluster, release)
    takeover.take_over()
    takeover.run_on_ottla()
    takeover.give_back()


def a_cluster_that_kafka_3_9_has_migrated_responds_as_if_left_alone(cluster: KafkaCluster) -> None:
    there_and_back(cluster, "3.9")


def that_cluster_responds_as_if_left_alone_after_an_upgrade_to_4_4(cluster: KafkaCluster) -> None:
    there_and_back(cluster, "4.4")


if __name__ == "__main__":
    run(a_cluster_that_kafka_3_9_has_migrated_responds_as_if_left_alone, that_cluster_responds_as_if_left_alone_after_an_upgrade_to_4_4)
