"""Requests to one chosen broker, at versions that every release from Kafka 3.9 on has. A client library would choose the broker itself."""

from kafka_nodes import CACHE, expect, wait_until
from security import ADMIN

# isort: split
from connection import Connection
from nodes import TIMEOUT_SECONDS
from schema import Schemas

SCHEMAS = Schemas(next(CACHE.with_jars("clients").glob("kafka-clients-*.jar")))
TIMEOUT_MS = 30_000
# REQUEST_TIMED_OUT and NOT_CONTROLLER, after which admin clients send a request again.
RETRIABLE = {7, 41}


def error_codes(value):
    """The error codes other than NONE at any depth of a response."""
    if isinstance(value, dict):
        return {value.get("errorCode", 0)}.union(*map(error_codes, value.values())) - {0}
    return set().union(*map(error_codes, value)) if isinstance(value, list) else set()


class BrokerClient(Connection):
    """One authenticated connection, for a `with` statement."""

    def __init__(self, node, security, credentials=ADMIN):
        super().__init__(node.address, SCHEMAS, client_id="operator", timeout=TIMEOUT_SECONDS)
        self.name = f"{node.program} on node {node.id}"
        security.authenticate(self, credentials)

    def succeed(self, api, version, request, repeated=None):
        """Returns a response without errors. `repeated` is the error that the request gets if an earlier attempt has had its effect.

        That may be the first response, since a broker repeats a forwarded request when the active controller changes.
        """
        def attempt():
            response = self.ask(api, version, request)
            errors = error_codes(response) - {repeated}
            expect(errors <= RETRIABLE, f"{self.name} has refused {api}: {response}")
            return not errors and response

        return wait_until(attempt, f"{self.name} responds to {api} without a retriable error")

    def create_topic(self, topic, assignment, configs=None):
        new = {"name": topic, "numPartitions": -1, "replicationFactor": -1,
               "assignments": [{"partitionIndex": index, "brokerIds": replicas} for index, replicas in enumerate(assignment)],
               "configs": [{"name": name, "value": str(value)} for name, value in (configs or {}).items()]}
        self.succeed("CreateTopics", 7, {"topics": [new], "timeoutMs": TIMEOUT_MS}, repeated=36)

    def set_config(self, resource_type, name, key, value):
        resource = {"resourceType": resource_type, "resourceName": name, "configs": [{"name": key, "value": str(value)}]}
        self.succeed("IncrementalAlterConfigs", 1, {"resources": [resource]})

    def config(self, resource_type, name, key):
        resource = {"resourceType": resource_type, "resourceName": name, "configurationKeys": [key]}
        configs = self.ask("DescribeConfigs", 4, {"resources": [resource]})["results"][0]["configs"]
        return configs[0]["value"] if configs else None

    def partitions(self):
        """What Metadata says of each partition, by topic and index."""
        topics = self.ask("Metadata", 12, {"topics": None, "allowAutoTopicCreation": False})["topics"]
        return {(topic["name"], partition["partitionIndex"]): partition for topic in topics for partition in topic["partitions"]}

    def levels(self):
        """The finalized level of each feature that is on."""
        response = self.succeed("ApiVersions", 4, {"clientSoftwareName": "operator", "clientSoftwareVersion": "1"})
        return {feature["name"]: feature["maxVersionLevel"] for feature in response["finalizedFeatures"] if feature["maxVersionLevel"]}

    def quorum(self):
        """What the active controller says of the metadata log, or None if none responds."""
        response = self.ask("DescribeQuorum", 2, {"topics": [{"topicName": "__cluster_metadata", "partitions": [{"partitionIndex": 0}]}]})
        return None if error_codes(response) else response["topics"][0]["partitions"][0]
