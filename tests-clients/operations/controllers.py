"""Tools that connect to a controller, and brokers whose controllers run apart."""

from nodes import TIMEOUT_SECONDS, expect, expect_equal, run, wait_until
from raw_client import SCHEMAS, Connection

TOPIC, BROKER, LOGGER = 2, 4, 8
DYNAMIC_BROKER, DYNAMIC_DEFAULT = 2, 3
TOPIC_AUTHORIZATION_FAILED, CLUSTER_AUTHORIZATION_FAILED = 29, 31
SINGLE = {"default.replication.factor": 1, "min.insync.replicas": 1}


def ask(address, api, version, body, user=None):
    with Connection(address, SCHEMAS, timeout=TIMEOUT_SECONDS) as connection:
        if user:
            connection.ask("SaslHandshake", 1, {"mechanism": "PLAIN"})
            login = connection.ask("SaslAuthenticate", 2, {"authBytes": f"\0{user}\0{user}-secret".encode()})
            expect_equal(login["errorCode"], 0, f"the authentication of {user}")
        return connection.ask(api, version, body)


def describe(address, kind, name, user=None):
    """The error code, and the configs by name."""
    resource = {"resourceType": kind, "resourceName": name, "configurationKeys": None}
    result = ask(address, "DescribeConfigs", 4, {"resources": [resource], "includeSynonyms": True}, user)["results"][0]
    return result["errorCode"], {config["name"]: config for config in result["configs"]}


def alter(address, kind, name, key, value, user=None):
    resource = {"resourceType": kind, "resourceName": name, "configs": [{"name": key, "configOperation": 0, "value": value}]}
    return ask(address, "IncrementalAlterConfigs", 1, {"resources": [resource]}, user)["responses"][0]["errorCode"]


def start_apart(cluster, keys_of_brokers, keys_of_controller=None):
    """Starts node 1 as the only controller, and brokers by their ids."""
    cluster.voters = [1]
    cluster.keys = {"default.replication.factor": None, "min.insync.replicas": None}
    controller = cluster[1]
    controller.start({"process.roles": "controller", "listeners": f"CONTROLLER://{controller.controller_address}"} | (keys_of_controller or {}))
    for node_id, keys in keys_of_brokers.items():
        cluster[node_id].start(keys)
    for node in cluster.running():
        node.wait_until_ready()
    return controller


def expect_listed(controller):
    def listed():
        answer = ask(controller.controller_address, "DescribeCluster", 1, {"endpointType": 2})
        return answer["brokers"] and (answer["controllerId"], [f"{one['host']}:{one['port']}" for one in answer["brokers"]])

    expect_equal(wait_until(listed, "a controller is listed"), (1, [controller.controller_address]), "the controllers")


def the_only_controller_lists_itself_and_has_loggers(cluster):
    controller = start_apart(cluster, {2: {}}, {"num.partitions": 7})
    expect_listed(controller)
    address = controller.controller_address
    expect_equal(describe(address, BROKER, "1")[1]["num.partitions"]["value"], "7", "a config of the controller")
    expect_equal(alter(address, LOGGER, "1", "server", "DEBUG"), 0, "the error of setting a level")
    expect_equal(describe(address, LOGGER, "1")[1]["server"]["value"], "DEBUG", "the level")
    wait_until(lambda: describe(address, LOGGER, "1") and " DEBUG " in controller.log(), "the controller logs at that level")
    votes = [node.metric("kafka_server_raftmetrics_current_vote") for node in (controller, cluster[2])]
    expect_equal(votes, [1, -1], "the votes of the leader and of an observer")
    # The alert OttlaNoController relies on this.
    is_observer = lambda: cluster[2].metric("kafka_server_raftmetrics_current_state", '"observer"')
    wait_until(is_observer, "the broker is an observer")
    cluster.kill(1)
    wait_until(lambda: not is_observer(), "the broker is no observer without a controller")


def an_automatic_topic_has_what_its_broker_sets(cluster):
    own = {"num.partitions": 5, "default.replication.factor": 2}
    start_apart(cluster, {2: own, 3: {}}, {"num.partitions": 3})

    def shape(broker, topic):
        def partitions():
            request = {"topics": [{"name": topic}], "allowAutoTopicCreation": True}
            return ask(cluster[broker].address, "Metadata", 9, request)["topics"][0]["partitions"]

        found = wait_until(partitions, f"{topic} exists")
        return len(found), len(found[0]["replicaNodes"])

    expect_equal(shape(2, "of-the-broker"), (5, 2), "partitions and replicas by the broker's configuration")
    expect_equal(shape(3, "of-the-controller"), (3, 1), "partitions and replicas by the controller's configuration")


def an_unknown_key_is_described_without_its_value(cluster):
    cluster.voters = [1]
    cluster.start_all(SINGLE)
    expect_listed(cluster[1])
    address = cluster[1].address
    for name, key in (("", "log.retension.ms"), ("1", "log.retension.ms"), ("1", "listener.name.later.no.such")):
        expect_equal(alter(address, BROKER, name, key, "perhaps-a-password"), 0, f"the error of setting {key}")
    wait_until(lambda: "listener.name.later.no.such" in describe(address, BROKER, "1")[1], "the broker has the keys")
    for name, sources in (("", [DYNAMIC_DEFAULT]), ("1", [DYNAMIC_BROKER, DYNAMIC_DEFAULT])):
        configs = describe(address, BROKER, name)[1]
        expect("perhaps-a-password" not in repr(configs), "the value is described")
        expect(not [key for key in describe(address, BROKER, "")[1] if key != "log.retension.ms" and key != "min.insync.replicas"],
               "the default broker has a config that nobody has set")
        config = configs["log.retension.ms"]
        found = [config[field] for field in ("value", "isSensitive", "readOnly", "configType", "configSource")]
        expect_equal(found, [None, True, True, 0, sources[0]], f"the unknown key of broker '{name}'")
        expect_equal([synonym["source"] for synonym in config["synonyms"]], sources, "its synonyms")


def a_controller_describes_only_what_a_user_may_see(cluster):
    users = " ".join(f'user_{user}="{user}-secret"' for user in ("admin", "alice", "bob"))
    cluster.voters = [1]
    cluster[1].start(SINGLE | {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "listener.name.controller.plain.sasl.jaas.config":
            f'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="admin-secret" {users};',
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin;User:ANONYMOUS",
        "delegation.token.secret.key": "a key for tokens",
    }).wait_until_ready()
    address = cluster[1].controller_address
    cluster.create_topic("letters", [[1]], {"retention.ms": "1234"})
    password = {"name": "carol", "mechanism": 1, "iterations": 4096, "salt": b"salt", "saltedPassword": bytes(32)}
    ask(address, "AlterUserScramCredentials", 0, {"deletions": [], "upsertions": [password]}, "admin")
    token = ask(address, "CreateDelegationToken", 3, {"renewers": [], "maxLifetimeMs": -1}, "alice")

    def seen_by(user):
        credentials = ask(address, "DescribeUserScramCredentials", 0, {"users": None}, user)
        tokens = ask(address, "DescribeDelegationToken", 3, {"owners": None}, user)["tokens"]
        error, configs = describe(address, TOPIC, "letters", user)
        return [
            error or configs["retention.ms"]["value"],
            describe(address, BROKER, "1", user)[0],
            credentials["errorCode"] or [result["user"] for result in credentials["results"]],
            [one["hmac"] for one in tokens],
            alter(address, LOGGER, "1", "storage", "WARN", user),
        ]

    refused = [TOPIC_AUTHORIZATION_FAILED, CLUSTER_AUTHORIZATION_FAILED, CLUSTER_AUTHORIZATION_FAILED, [], CLUSTER_AUTHORIZATION_FAILED]
    allowed = ["1234", 0, ["carol"], [token["hmac"]], 0]
    expect_equal(seen_by("bob"), refused, "what a user without ACLs gets")
    expect_equal(seen_by("alice")[3], allowed[3], "the tokens that their owner sees")
    expect("-secret" not in repr(describe(address, BROKER, "1", "admin")), "a password is described")
    # Resource types and operations: DescribeConfigs on a topic; DescribeConfigs, Describe and ClusterAction on the cluster;
    # DescribeTokens on a user.
    acls = [(2, "letters", 10), (4, "kafka-cluster", 10), (4, "kafka-cluster", 8), (7, "User:alice", 14), (4, "kafka-cluster", 9)]
    for count, (kind, name, operation) in enumerate(acls, 1):
        acl = {"resourceType": kind, "resourceName": name, "resourcePatternType": 3, "principal": "User:bob", "host": "*",
               "operation": operation, "permissionType": 3}
        ask(address, "CreateAcls", 3, {"creations": [acl]}, "admin")
        expect_equal(seen_by("bob"), allowed[:count] + refused[count:], f"what a user gets with {count} ACLs")


def a_standby_refuses_the_envelope_of_describe_quorum(cluster):
    """Only then does a broker of Kafka look for the active controller."""
    def errors_of_envelopes():
        errors = []
        for node in (cluster[node_id] for node_id in cluster.voters):
            with Connection(node.controller_address, SCHEMAS, timeout=TIMEOUT_SECONDS) as connection:
                topic = {"topicName": "__cluster_metadata", "partitions": [{"partitionIndex": 0}]}
                envelope = {"requestData": connection.frame("DescribeQuorum", 2, {"topics": [topic]})[4:],
                            "requestPrincipal": b"\0\0\x05User\x0aANONYMOUS\0\0", "clientHostAddress": bytes([127, 0, 0, 1])}
                errors.append(connection.ask("Envelope", 0, envelope)["errorCode"])
        return sorted(errors)

    cluster.start_all()
    wait_until(lambda: errors_of_envelopes() == [0, 41, 41], "the two standbys respond with NOT_CONTROLLER")


if __name__ == "__main__":
    run(a_standby_refuses_the_envelope_of_describe_quorum,
        the_only_controller_lists_itself_and_has_loggers, an_automatic_topic_has_what_its_broker_sets,
        an_unknown_key_is_described_without_its_value, a_controller_describes_only_what_a_user_may_see, side_by_side=4)
