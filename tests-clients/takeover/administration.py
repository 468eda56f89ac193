"""Changes topics, configs, ACLs and credentials through one broker, and checks that every broker learns of each change."""

import base64
import secrets

from broker_client import TIMEOUT_MS, BrokerClient, error_codes
from kafka_nodes import eventually, expect_equal
from security import APPLICATION, Credentials, salted_password

# isort: split
from harness.canaries import PASSWORD

# The types of resources of configs.
TOPIC_CONFIG, BROKER_CONFIG, GROUP_CONFIG = 2, 4, 32
# The numbers of ACLs: types of resources, types of patterns, operations, and a permission.
TOPIC, GROUP, TRANSACTIONAL_ID = 2, 3, 5
ANY, LITERAL = 1, 3
ALL, DESCRIBE = 2, 8
ALLOW = 3
TOPIC_AUTHORIZATION_FAILED = 29
SCRAM_SHA_256, SCRAM_ITERATIONS = 1, 4096
WEEK_MS = 7 * 24 * 3_600_000


def allow(client, user, operation, resource_type, name):
    acl = {"resourceType": resource_type, "resourceName": name, "resourcePatternType": LITERAL, "principal": f"User:{user}", "host": "*",
           "operation": operation, "permissionType": ALLOW}
    client.succeed("CreateAcls", 3, {"creations": [acl]})


def acl_filter(user=None):
    return {"resourceTypeFilter": ANY, "resourceNameFilter": None, "patternTypeFilter": ANY, "principalFilter": user and f"User:{user}",
            "hostFilter": None, "operation": ANY, "permissionType": ANY}


class Administration:
    """Each round makes a topic and a user who may describe only that topic, and deletes those of the round before."""

    def __init__(self, cluster, security):
        self.cluster, self.security, self.rounds = cluster, security, 0

    def client(self, broker, *credentials):
        return BrokerClient(self.cluster[broker], self.security, *credentials)

    def admit_applications(self):
        """Gives the applications their ACLs. Returns the credentials of the Java clients: a delegation token, where there is SASL."""
        with self.client(self.cluster.brokers[0]) as client:
            for resource_type in (TOPIC, GROUP, TRANSACTIONAL_ID):
                allow(client, APPLICATION.name, ALL, resource_type, "*")
        return self.new_token(self.cluster.brokers[0], APPLICATION) if self.security.is_secured else APPLICATION

    def new_token(self, broker, owner):
        self.wait_until_known(owner)
        with self.client(broker, owner) as client:
            request = {"ownerPrincipalType": None, "ownerPrincipalName": None, "renewers": [], "maxLifetimeMs": -1}
            response = client.succeed("CreateDelegationToken", 3, request)
        token = Credentials(response["tokenId"], base64.b64encode(response["hmac"]).decode(), is_token=True)
        self.wait_until_known(token)
        return token

    def wait_until_known(self, credentials):
        for broker in self.cluster.brokers:
            eventually(self.client, broker, credentials).socket.close()

    def change_through(self, broker):
        self.rounds += 1
        name, earlier, brokers = f"round-{self.rounds}", f"round-{self.rounds - 1}", self.cluster.brokers
        with self.client(broker) as client:
            client.create_topic(name, [brokers])
            more = {"name": name, "count": 2, "assignments": None}
            client.succeed("CreatePartitions", 3, {"topics": [more], "timeoutMs": TIMEOUT_MS}, repeated=37)
            client.set_config(TOPIC_CONFIG, name, "retention.ms", WEEK_MS + self.rounds)
            client.set_config(BROKER_CONFIG, "", "log.retention.ms", WEEK_MS + self.rounds)
            allow(client, name, DESCRIBE, TOPIC, name)
            if self.rounds > 1:
                client.succeed("DeleteAcls", 3, {"filters": [acl_filter(earlier)]})
                client.succeed("DeleteTopics", 6, {"topics": [{"name": earlier}], "timeoutMs": TIMEOUT_MS}, repeated=3)
        self.expect_last_round()
        if self.security.is_secured:
            self.check_new_user(broker, Credentials(name, PASSWORD))

    def expect_last_round(self):
        name, retention = f"round-{self.rounds}", str(WEEK_MS + self.rounds)
        expected = ([(name, 0), (name, 1)], retention, retention, {f"User:{name}", f"User:{APPLICATION.name}"})

        def check(client):
            resources = client.succeed("DescribeAcls", 3, acl_filter())["resources"]
            found = (sorted(place for place in client.partitions() if place[0].startswith("round-")),
                     client.config(TOPIC_CONFIG, name, "retention.ms"), client.config(BROKER_CONFIG, "", "log.retention.ms"),
                     {acl["principal"] for resource in resources for acl in resource["acls"]})
            expect_equal(found, expected, f"the topics, configs and ACLs of {client.name}")

        for broker in self.cluster.brokers:
            with self.client(broker) as client:
                eventually(check, client)

    def check_new_user(self, broker, user):
        """The user's token is bound by the user's ACL on every broker, and at the controller, to which a broker forwards the principal."""
        salt = secrets.token_bytes(16)
        password = {"name": user.name, "mechanism": SCRAM_SHA_256, "iterations": SCRAM_ITERATIONS, "salt": salt,
                    "saltedPassword": salted_password(user.password, salt, SCRAM_ITERATIONS)}
        with self.client(broker) as client:
            client.succeed("AlterUserScramCredentials", 0, {"deletions": [], "upsertions": [password]})
        token = self.new_token(broker, user)
        for other in self.cluster.brokers:
            with self.client(other, token) as client:
                expect_equal({topic for topic, _ in client.partitions()}, {user.name}, f"the topics that {client.name} shows to {user.name}")
                response = client.ask("DeleteTopics", 6, {"topics": [{"name": user.name}], "timeoutMs": TIMEOUT_MS})
                expect_equal(error_codes(response), {TOPIC_AUTHORIZATION_FAILED}, f"the error of DeleteTopics through {client.name}")
