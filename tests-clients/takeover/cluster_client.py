"""Sends each raw request to the broker that serves it, and repeats it while leaders and coordinators move. It also works in ZooKeeper mode."""

import time
from collections.abc import Callable
from typing import Any

from broker_client import TIMEOUT_MS, BrokerClient, error_codes
from kafka_nodes import KafkaCluster, expect, wait_until
from security import Plaintext

# isort: split
from nodes import TIMEOUT_SECONDS

Message = dict[str, Any]
# The types of FindCoordinator.
GROUPS, TRANSACTIONS = 0, 1
# A topic, its leader or a coordinator is not there yet or has moved, or the previous transaction has not ended.
RETRIABLE = {3, 5, 6, 14, 15, 16, 19, 41, 51, 78, 100}
BACKOFF_SECONDS = 0.02


class ClusterClient:
    """Keeps one connection to each broker's present process."""

    def __init__(self, cluster: KafkaCluster) -> None:
        self.cluster = cluster
        self.connections: dict[int, tuple[object, BrokerClient]] = {}
        # The leader or coordinator that has last served a request, by partition or key.
        self.routes: dict[object, int] = {}

    def broker(self, broker: int) -> BrokerClient:
        node = self.cluster[broker]
        if broker not in self.connections or self.connections[broker][0] is not node.process:
            self.connections[broker] = node.process, BrokerClient(node, Plaintext(self.cluster))
            self.cluster.defer(self.connections[broker][1].socket.close)
        return self.connections[broker][1]

    def any_broker(self) -> BrokerClient:
        return self.broker(self.cluster.brokers[0])

    def metadata(self, *topics: str) -> Message:
        return self.any_broker().ask("Metadata", 12, {"topics": [{"name": topic} for topic in topics], "allowAutoTopicCreation": False})

    def send(self, find: Callable[[], int], api: str, version: int, request: Message, route: object = None) -> Message:
        """Returns a response without errors from the broker that `find` names. It names -1 while there is none."""
        deadline, response = time.monotonic() + TIMEOUT_SECONDS, None
        while time.monotonic() < deadline:
            if (broker := self.routes.pop(route) if route in self.routes else find()) >= 0:
                response = self.broker(broker).ask(api, version, request)
                if not (errors := error_codes(response)):
                    if route:
                        self.routes[route] = broker
                    return response
                expect(errors <= RETRIABLE, f"{self.broker(broker).name} has refused {api}: {response}")
            time.sleep(BACKOFF_SECONDS)
        raise TimeoutError(f"no broker has served {api} {str(request)[:200]}; the last response was {response}")

    def to_broker(self, broker: int, api: str, version: int, request: Message) -> Message:
        return self.send(lambda: broker, api, version, request)

    def to_controller(self, api: str, version: int, request: Message) -> Message:
        def find() -> int:
            named = self.metadata()["controllerId"]
            return named if named in self.cluster.brokers else -1

        return self.send(find, api, version, request)

    def leader(self, topic: str, index: int) -> int:
        return next((it["leaderId"] for it in self.metadata(topic)["topics"][0]["partitions"] if it["partitionIndex"] == index), -1)

    def to_leader(self, topic: str, index: int, api: str, version: int, request: Message) -> Message:
        return self.send(lambda: self.leader(topic, index), api, version, request, route=(topic, index))

    def to_coordinator(self, kind: int, key: str, api: str, version: int, request: Message) -> Message:
        def find() -> int:
            return self.any_broker().ask("FindCoordinator", 4, {"keyType": kind, "coordinatorKeys": [key]})["coordinators"][0]["nodeId"]

        return self.send(find, api, version, request, route=(kind, key))

    def list_offset(self, topic: str, index: int, timestamp: int, isolation: int = 0) -> tuple[int, int]:
        """The offset and the timestamp."""
        wanted = {"name": topic, "partitions": [{"partitionIndex": index, "timestamp": timestamp}]}
        request = {"replicaId": -1, "isolationLevel": isolation, "topics": [wanted]}
        found = self.to_leader(topic, index, "ListOffsets", 7, request)["topics"][0]["partitions"][0]
        return found["offset"], found["timestamp"]

    def alter_configs(self, resource_type: int, name: str, configs: Message) -> None:
        """A value of None deletes its key. Only a broker itself alters its own configs."""
        changes = [{"name": key, "configOperation": int(value is None), "value": None if value is None else str(value)}
                   for key, value in configs.items()]
        request = {"resources": [{"resourceType": resource_type, "resourceName": name, "configs": changes}]}
        self.to_broker(int(name) if name.isdigit() else self.cluster.brokers[0], "IncrementalAlterConfigs", 1, request)

    def reassign(self, replicas: dict[tuple[str, int], list[int]]) -> None:
        for (topic, index), brokers in replicas.items():
            moved = {"name": topic, "partitions": [{"partitionIndex": index, "replicas": brokers}]}
            self.to_controller("AlterPartitionReassignments", 0, {"topics": [moved], "timeoutMs": TIMEOUT_MS})
        wait_until(lambda: replicas.items() <= {place: it["replicaNodes"] for place, it in self.any_broker().partitions().items()}.items(),
                   "the reassignments have ended")

    def elect_preferred_leaders(self) -> None:
        """Returns when every broker knows that all ISRs are full, and that the preferred replicas lead."""
        def is_settled() -> bool:
            partitions = [it for broker in self.cluster.brokers for it in self.broker(broker).partitions().values()]
            if any(sorted(it["isrNodes"]) != sorted(it["replicaNodes"]) for it in partitions):
                return False
            if all(it["leaderId"] == it["replicaNodes"][0] for it in partitions):
                return True
            if (controller := self.metadata()["controllerId"]) in self.cluster.brokers:
                self.broker(controller).ask("ElectLeaders", 2, {"topicPartitions": None, "timeoutMs": TIMEOUT_MS})
            return False

        wait_until(lambda: all(len(self.broker(it).ask("Metadata", 12, {})["brokers"]) == len(self.cluster.brokers)
                               for it in self.cluster.brokers), "all brokers know each other")
        wait_until(is_settled, "all ISRs are full, and the preferred replicas lead")
