"""Configuration as people write it: config providers, JAAS files, variables, Java classes, and librdkafka's names for commands."""

import subprocess

from confluent_kafka import KafkaException
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
)
from nodes import ROOT, TIMEOUT_SECONDS, expect, expect_equal, run, wait_until

STORES = ROOT / "crates/tls/tests/stores"
SECURITY = "org.apache.kafka.common.security"
PLAIN = f"{SECURITY}.plain.PlainLoginModule"
PROVIDER = "org.apache.kafka.common.config.provider"
PROVIDERS = {
    "config.providers": "env,dir,file",
    "config.providers.env.class": f"{PROVIDER}.EnvVarConfigProvider",
    "config.providers.dir.class": f"{PROVIDER}.DirectoryConfigProvider",
    "config.providers.file.class": f"{PROVIDER}.FileConfigProvider",
}
SASL = {
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
}
JAAS_KEY = "listener.name.plaintext.plain.sasl.jaas.config"
SASL_CLIENT = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}


def single_node(cluster, keys):
    cluster.voters = [1]
    cluster.keys = {"default.replication.factor": 1, "min.insync.replicas": 1} | keys
    return cluster[1]


def command(cluster, properties, words=("cluster", "info"), variables=None):
    """Runs a command with these properties as its --command-config."""
    file = cluster.home / "client.properties"
    file.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
    line = [cluster.binary, *words, "-b", cluster.bootstrap(), "--command-config", file]
    return subprocess.run(line, env=variables or {}, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          timeout=TIMEOUT_SECONDS, check=False)


def succeeds(result):
    expect(result.returncode == 0, f"the command failed: {result.stderr}")
    return result


def fails(result, why):
    expect(result.returncode != 0 and why in result.stderr, f"expected a failure with {why!r}: {result.stderr}")


def password_of(user, password):
    return SASL_CLIENT | {"sasl.username": user, "sasl.password": password}


def providers_give_values_to_nodes_and_commands_but_not_to_clients(cluster):
    cluster.teardown.add_secrets("s3cret")
    secrets = cluster.home / "secrets"
    secrets.mkdir()
    (secrets / "rack.id").write_text("zone-a\n")
    (secrets / "password").write_text("s3cret\n")
    (secrets / "users.properties").write_text("alice=s3cret\n")
    (secrets / "link").symlink_to(cluster.home)
    (cluster.home / "outside").write_text("zone-b")
    node = single_node(cluster, SASL | PROVIDERS | {
        "config.providers.dir.param.allowed.paths": secrets,
        "config.providers.env.param.allowlist.pattern": "POD_.*",
        "advertised.listeners": "PLAINTEXT://${env:POD_ADDRESS}",
        JAAS_KEY: f'{PLAIN} required user_alice="${{file:{secrets}/users.properties:alice}}";',
    })
    node.environment = {"POD_ADDRESS": node.address, "OTHER": "zone-c"}
    for rack, why in ((f"${{dir:{secrets}/link:outside}}", "allowed.paths"), (f"${{dir:{secrets}/..:outside}}", "allowed.paths"),
                      ("${env:OTHER}", "allowlist.pattern")):
        expect_equal(node.start({"broker.rack": rack}).wait_for_exit(), 2, f"the exit code with {rack}")
        expect(why in node.log(), node.log())
    node.start({"broker.rack": f"${{dir:{secrets}:rack.id}}"}).wait_until_ready()

    alice = PROVIDERS | password_of("${env:USER}", f"${{dir:{secrets}:password}}")
    result = succeeds(command(cluster, alice, variables={"USER": "alice"}))
    expect("zone-a" in result.stdout and "warning" not in result.stderr, result.stdout + result.stderr)
    fails(command(cluster, alice), "the variable USER is not set")
    fails(command(cluster, password_of("alice", f"${{dir:{secrets}:password}}")), "sasl.password has a placeholder")

    admin = AdminClient(cluster.client_config() | password_of("alice", "s3cret"))
    for key, value in (("config.providers", "file"), ("config.providers.file.class", f"{PROVIDER}.FileConfigProvider"),
                       ("log.cleanup.policy", f"${{dir:{secrets}:password}}"),
                       ("listener.name.later.ssl.keystore.location", f"${{dir:{secrets}:password}}")):
        entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
        [altered] = admin.incremental_alter_configs([ConfigResource("broker", "1", incremental_configs=[entry])]).values()
        error = altered.exception(TIMEOUT_SECONDS)
        expect(isinstance(error, KafkaException) and "at runtime" in str(error) and "s3cret" not in str(error), f"{key}: {error}")
    [described] = admin.describe_configs([ConfigResource("broker", "1")]).values()
    values = {key: entry.value for key, entry in described.result(TIMEOUT_SECONDS).items()}
    expect(values["broker.rack"] == "zone-a" and "s3cret" not in str(values), "a secret is shown")


def a_jaas_file_serves_clients_nodes_and_commands(cluster):
    jaas = cluster.home / "jaas.conf"
    jaas.write_text(f"""// Both listeners use the general section.
        KafkaServer {{
            {PLAIN} required username="node" password="secret-1" user_node="secret-1" user_alice="secret-2";
        }};
        KafkaClient {{ {PLAIN} required username="alice" password="secret-2"; }};""")
    options = {"KAFKA_OPTS": f"-Xmx1g -Djava.security.auth.login.config={jaas}"}
    cluster.keys = SASL | {"listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
                           "sasl.mechanism.controller.protocol": "PLAIN", "min.insync.replicas": 3}
    for node in [cluster[i].start(environment=options) for i in cluster.first_nodes]:
        node.wait_until_ready()
    create = ("topic", "create", "letters", "--if-not-exists")
    wait_until(lambda: command(cluster, SASL_CLIENT, create, options).returncode == 0, "the topic is created")
    cluster.produce("letters", 3, config=password_of("alice", "secret-2"))
    fails(command(cluster, password_of("alice", "secret-1"), variables=options), "Invalid username or password")
    jaas.unlink()
    fails(command(cluster, SASL_CLIENT, variables=options), f"{jaas} (variable KAFKA_OPTS) cannot be read")


def a_variable_may_have_several_lines(cluster):
    value = f'{PLAIN} required \\\n  user_alice="secret-1" \\\n  user_bob="secret-2";\n'
    single_node(cluster, SASL).start(environment={"KAFKA_LISTENER_NAME_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG": value}).wait_until_ready()
    succeeds(command(cluster, password_of("bob", "secret-2")))


def commands_read_librdkafkas_names_for_tls(cluster):
    single_node(cluster, {
        "listener.security.protocol.map": "PLAINTEXT:SSL,CONTROLLER:PLAINTEXT", "ssl.client.auth": "required",
        "ssl.keystore.type": "PEM", "ssl.keystore.location": STORES / "server.pem",
        "ssl.truststore.type": "PEM", "ssl.truststore.location": STORES / "authority.pem",
    }).start().wait_until_ready()
    ca = (STORES / "authority.pem").read_text()
    key, begin, certificate = (STORES / "client.pem").read_text().partition("-----BEGIN CERTIFICATE")
    certificate, directory = begin + certificate, cluster.home / "cas"
    directory.mkdir()
    for path, text in ((cluster.home / "client.key", key), (cluster.home / "client.crt", certificate), (directory / "ca.crt", ca)):
        path.write_text(text)
    # The server's certificate does not name the node's address.
    tls = {"security.protocol": "ssl", "ssl.endpoint.identification.algorithm": "none"}
    files = tls | {"ssl.ca.location": directory, "ssl.certificate.location": cluster.home / "client.crt",
                   "ssl.key.location": cluster.home / "client.key"}
    texts = {"ssl.ca.pem": ca, "ssl.certificate.pem": certificate, "ssl.key.pem": key}
    for properties in (files, tls | {name: text.replace("\n", "\\n") for name, text in texts.items()},
                       files | dict.fromkeys(("ssl.certificate.location", "ssl.key.location"), STORES / "client.pem")):
        expect("warning" not in succeeds(command(cluster, properties)).stderr, f"a key of {list(properties)} is not read")
    briefly = ("cluster", "info", "--timeout", "5s")
    verifying = files | {"ssl.endpoint.identification.algorithm": "https"}
    wait_until(lambda: (done := command(cluster, verifying, briefly)).returncode and "certificate" in done.stderr, "the certificate is refused")
    unread = {"ssl.crl.location": "crl.pem", "sasl.password": "s3cret", "config.providers.a.class": "A", "acks": "all"}
    warned = succeeds(command(cluster, files | unread, ("cluster", "health"))).stderr
    expect_equal(warned.count(": config.providers.a.class, sasl.password, ssl.crl.location\n"), 1, f"the warnings in {warned}")


def kafkas_own_classes_are_accepted(cluster):
    group = "org.apache.kafka.coordinator.group"
    classes = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "group.consumer.assignors": f"{group}.assignor.RangeAssignor,uniform",
        "metric.reporters": "org.apache.kafka.common.metrics.JmxReporter",
        "ssl.engine.factory.class": f"{SECURITY}.ssl.DefaultSslEngineFactory",
        "sasl.oauthbearer.jwt.validator.class": f"{SECURITY}.oauthbearer.BrokerJwtValidator",
        "listener.name.plaintext.principal.builder.class": f"{SECURITY}.authenticator.DefaultKafkaPrincipalBuilder",
        "listener.name.plaintext.plain.sasl.login.class": f"{SECURITY}.authenticator.DefaultLogin",
        "listener.name.plaintext.plain.sasl.server.callback.handler.class": f"{SECURITY}.plain.internals.PlainServerCallbackHandler",
    }
    # These keys leave no choice, and the node warns that they have no effect.
    only_assignors = {
        "group.share.assignors": f"{group}.assignor.SimpleAssignor",
        "group.streams.assignors": f"{group}.streams.assignor.StickyTaskAssignor",
    }
    users = {JAAS_KEY: f'{PLAIN} required user_alice="secret-1" user_bob="secret-2";', "super.users": "User:alice;User:ANONYMOUS"}
    node = single_node(cluster, SASL | classes | only_assignors | users).start()
    node.wait_until_ready()
    expect(not [key for key in classes if key in node.log()] and "class" not in node.get()[1], node.log())
    succeeds(command(cluster, password_of("alice", "secret-1"), ("topic", "create", "letters")))
    fails(command(cluster, password_of("bob", "secret-2"), ("topic", "describe", "letters")), "TOPIC_AUTHORIZATION_FAILED")


def a_foreign_class_stops_a_new_node_and_is_an_error_on_an_existing_one(cluster):
    node = single_node(cluster, SASL | {JAAS_KEY: f'{PLAIN} required user_alice="secret-1";'})
    keys = ["sasl.client.callback.handler.class", "sasl.login.callback.handler.class", "sasl.login.class",
            "sasl.oauthbearer.jwt.retriever.class", "sasl.oauthbearer.jwt.validator.class", "sasl.server.callback.handler.class",
            "security.providers", "ssl.engine.factory.class", "listener.name.controller.principal.builder.class",
            "listener.name.plaintext.plain.sasl.server.callback.handler.class"]
    for key in [*keys, "principal.builder.class", "authorizer.class.name"]:
        node.keys = {key: "com.example.Own"}
        expect(node.start().wait_for_exit() != 0 and f"{key}=com.example.Own" in node.log(), f"{key}: {node.log()}")
    node.keys = {}
    node.start().wait_until_ready()
    node.stop()
    expect_equal(node.start({"principal.builder.class": "com.example.Own"}).wait_for_exit(), 2, "the exit code")
    node.expect_errors("This node runs without the class only because it has run before")
    node.keys = dict.fromkeys(keys, "com.example.Own")
    node.start().wait_until_ready()
    errors = [line for line in node.log().splitlines() if "ERROR" in line]
    for key in keys:
        expect(any(f" {key}=" in line for line in errors) and f" {key}=" in node.get()[1], f"{key}: {errors}, {node.get()}")
    succeeds(command(cluster, password_of("alice", "secret-1")))


if __name__ == "__main__":
    run(providers_give_values_to_nodes_and_commands_but_not_to_clients, a_jaas_file_serves_clients_nodes_and_commands,
        a_variable_may_have_several_lines, commands_read_librdkafkas_names_for_tls, kafkas_own_classes_are_accepted,
        a_foreign_class_stops_a_new_node_and_is_an_error_on_an_existing_one)
