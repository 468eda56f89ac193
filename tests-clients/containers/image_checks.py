"""The image stands in for apache/kafka: without settings, under Testcontainers, and with the settings of Kafka's examples."""

import json
import os
import re
import shlex
import tarfile
from pathlib import Path

from clients import describe, expect_kept, expect_served, get
from engine import Container, Network, enter_namespaces, image_settings, work
from kdc import Kdc, jaas
from nodes import ROOT, Cluster, expect, expect_equal, run

# isort: split
from harness.cache import Cache
from harness.mit_kerberos import with_kerberos

STORES = ROOT / "crates/tls/tests/stores"
DEFAULT_CLUSTER_ID, EXAMPLE_CLUSTER_ID = "5L6g3nShT-eMCtK--X86sw", "4L6g3nShT-eMCtK--X86sw"
# What Testcontainers and Kafka's examples have in common.
ONE_NODE = {
    "KAFKA_NODE_ID": 1, "KAFKA_PROCESS_ROLES": "broker,controller", "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": 1, "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": 1,
    "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": 1, "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": 0,
}
TESTCONTAINERS = {
    "KAFKA_INTER_BROKER_LISTENER_NAME": "BROKER", "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": 1,
    "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": 2**63 - 1, "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9094",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
}
EXAMPLE = ONE_NODE | {
    "CLUSTER_ID": EXAMPLE_CLUSTER_ID, "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@broker:29093", "KAFKA_LOG_DIRS": "/tmp/kraft-combined-logs",
    "KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR": 1, "KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR": 1,
}
OWN_VOLUME = "/var/lib/kafka/data"
# Public compose files mount these. Each has the place of the log directory in it.
OTHER_VOLUMES = {"/tmp/kafka-logs": ".", "/tmp/kraft-combined-logs": ".", "/bitnami/kafka/data": ".", "/bitnami/kafka": "data",
                 "/bitnami": "kafka/data", "/var/lib/kafka": "kafka-logs"}
RECOVERED = "Transitioning from RECOVERY to RUNNING"


def at(port):
    return {"bootstrap.servers": f"localhost:{port}"}


def has_console(container):
    return get(container.address, 9680, "/api/v1/session")[0] != 0


def the_archive_describes_one_image_for_docker_and_for_oci(_cluster):
    layout = work() / "layout"
    [docker], [listed] = json.loads((layout / "manifest.json").read_text()), json.loads((layout / "index.json").read_text())["manifests"]
    path_of = lambda descriptor: f"blobs/{descriptor['digest'].replace(':', '/')}"
    manifest = json.loads((layout / path_of(listed)).read_text())
    expect_equal([docker["Config"], *docker["Layers"]], list(map(path_of, [manifest["config"], *manifest["layers"]])), "the blobs")
    expect(listed["annotations"]["io.containerd.image.name"].endswith(f"/{docker['RepoTags'][0]}"), "the names differ")
    settings = image_settings()
    expect_equal((settings["User"], settings["Cmd"], settings.get("Entrypoint")), ("1000", ["/etc/kafka/docker/run"], None), "the start")
    expect_equal(sorted(settings["Volumes"]), ["/etc/kafka/secrets", "/mnt/shared/config", "/var/lib/kafka/data"], "the volumes")
    expect_equal(sorted(settings["ExposedPorts"]), ["8081/tcp", "8082/tcp", "9092/tcp"], "the ports")
    with tarfile.open(layout / docker["Layers"][0]) as layer:
        members = {f"/{member.name}": member for member in layer}
    for volume in {*settings["Volumes"], *OTHER_VOLUMES, "/opt/kafka"}:
        expect_equal((members[volume].uid, members[volume].gid, members[volume].mode), (1000, 0, 0o775), f"the owner of {volume}")
    for package in ("bash", "busybox", "ca-certificates", "libc6", "libgssapi-krb5-2", "netcat-openbsd"):
        expect(f"/usr/share/doc/{package}/copyright" in members, f"the licence of {package} is missing")


def without_settings_it_is_one_node_that_keeps_its_data_in_the_volume(cluster):
    network = Network(cluster)
    node = Container(network, "c0ffee", ports={9092: 9092}, variables={"http_proxy": "http://127.0.0.1:1"})
    expect(not node.is_healthy(), "the health check passes without a node")
    node.start().wait_until_healthy()
    expect_served(at(9092))
    expect_equal(describe(at(9092)).cluster_id, DEFAULT_CLUSTER_ID, "the cluster id")
    expect_equal(get(node.address, 9644, "/metrics")[0], 200, "the status of /metrics from outside")
    expect(has_console(node), "the console does not respond")
    expect_equal([get(node.address, port, "/")[0] for port in (8081, 8082)], [0, 0], "the statuses of the registry and the proxy")
    node.stop()

    volume = {"/var/lib/kafka/data": node.root / "var/lib/kafka/data"}
    arguments = ["KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9192", "KAFKA_OTTLA_HTTP_LISTENER=0.0.0.0:9700"]
    successor = Container(network, "decade", mounts=volume, ports={9192: 9192}, is_read_only=True)
    refused = successor.attempt(*image_settings()["Cmd"], "--override")
    expect(refused.returncode == 2 and "NAME=value" in refused.stderr, f"a wrong argument gives {refused}")
    successor.start([*image_settings()["Cmd"], *arguments])
    successor.wait_until(lambda: get(successor.address, 9700, "/health/ready")[0] == 200, "is ready")
    expect_kept(at(9192))


def with_volumes(network, mounts, variables=None):
    """Like an engine, this mounts a new anonymous volume where the image declares one and the user mounts none."""
    anonymous = {} if OWN_VOLUME in mounts else {OWN_VOLUME: network.volume(os.urandom(32).hex())}
    return Container(network, "broker", variables, mounts | anonymous)


def a_new_container_finds_the_data_in_the_volume_of_another_image(cluster):
    network = Network(cluster)
    mounts = {"/var/lib/kafka": network.volume("named")}
    first = with_volumes(network, mounts).start().wait_until_healthy()
    first.shell("echo hello | ottla produce letters")
    first.stop()
    second = with_volumes(network, mounts).start().wait_until_healthy()
    expect_equal(second.shell("ottla topic list").count("letters"), 1, "the topics in the new container")
    expect("volume" not in second.log(), f"a volume that is used gives a warning: {second.log()}")


def the_log_directory_follows_the_mounts_and_no_volume_stays_empty_in_silence(cluster):
    network = Network(cluster)
    # The script's choice shows without a node.
    programs = network.directory("programs", {"ottla": "#!/bin/sh\necho $KAFKA_LOG_DIRS\n"})
    (programs / "ottla").chmod(0o755)

    def choice(mounts, variables=None):
        done = with_volumes(network, mounts | {"/usr/local/bin": programs}, variables).attempt(*image_settings()["Cmd"])
        return done.stdout.strip() or done.returncode, done.stderr

    def expect_choice(mounts, directory, notice, variables=None):
        found, said = choice(mounts, variables)
        expect(found == directory and notice in said, f"{list(mounts)} gives {found}: {said}")

    empty, other, used = network.volume("empty"), network.volume("other"), network.directory("used", {"meta.properties": ""})
    for path, place in OTHER_VOLUMES.items():
        expect_equal(choice({path: empty}), (os.path.normpath(f"{path}/{place}"), ""), f"the choice with {path}")
    expect_equal(choice({OWN_VOLUME: empty}), (OWN_VOLUME, ""), "the choice with the image's own path")
    expect_choice({"/data": empty}, OWN_VOLUME, "anonymous volume")
    expect_choice({"/tmp/kafka-logs": empty, OWN_VOLUME: other}, OWN_VOLUME, "/tmp/kafka-logs is not used")
    expect_choice({"/tmp/kafka-logs": used, OWN_VOLUME: other}, "/tmp/kafka-logs", f"{OWN_VOLUME} is not used")
    # Compose hands the anonymous volume of an older image to the container that replaces it.
    inherited = network.directory("a" * 64, {"meta.properties": ""})
    expect_choice({"/tmp/kafka-logs": empty, OWN_VOLUME: inherited}, OWN_VOLUME, "/tmp/kafka-logs is not used")
    expect_choice({"/var/lib/kafka": empty}, OWN_VOLUME, "/var/lib/kafka is not used", {"KAFKA_LOG_DIRS": OWN_VOLUME})
    other.chmod(0o555)
    expect_choice({"/bitnami/kafka": other}, 2, "cannot write to the volume at /bitnami/kafka")


def an_init_container_waits_for_the_broker(cluster):
    network = Network(cluster)
    node, init = Container(network, "broker", example("INTERNAL", "PLAINTEXT", 10008)), Container(network, "init")
    topics = "/bin/kafka-topics --bootstrap-server broker:19092"
    impatient = init.attempt("sh", "-c", f"echo default.api.timeout.ms=1000 >client; {topics} --command-config client --list")
    expect(impatient.returncode == 5 and "cannot connect" in impatient.stderr, f"the end of the wait gives {impatient}")
    init.start(["sh", "-c", f"{topics} --create --topic orders --partitions 6"])
    init.wait_until(lambda: "waiting for a broker" in init.log(), "waits")
    node.start(["/__cacert_entrypoint.sh", *image_settings()["Cmd"]])
    expect(init.exits_with(0), f"the init container has failed: {init.log()}")
    expect(re.search(r"orders +6 ", node.shell("ottla topic list -b broker:19092")), "the topic lacks its partitions")


def the_other_tools_of_kafka_name_a_command_that_exists(cluster):
    container = Container(Network(cluster), "tools")
    said = container.shell("cd /opt/bitnami/kafka/bin; for tool in *.sh; do ./$tool --unknown 2>&1; done; true")
    expect('kafka-console-producer: use "ottla produce"' in said and "is missing" not in said, f"the tools say: {said}")
    container.shell(" && ".join(f"{command} --help" for command in set(re.findall(r'"(ottla [a-z ]+)"', said))))


def under_testcontainers(cluster, port, variables, script_path, command, script, awaited):
    """The library starts a command that waits for a script, copies the script in, and then waits for a line on stdout."""
    node = Container(Network(cluster), "f00dbabe", variables, ports={port[0]: port[1]})
    node.shell("touch /opt/kafka/written-by-the-module-for-rust")
    node.start(["sh", "-c", f"while [ ! -f {script_path} ]; do sleep 0.1; done; {command} {script_path}"], keeps_stderr=False)
    copy = node.root / "script"
    copy.write_text("\n".join(["#!/bin/bash", *script, ""]))
    copy.chmod(0o755)
    copy.rename(node.root / script_path.lstrip("/"))
    node.wait_until(lambda: re.search(awaited, node.log()), f"has logged {awaited}")
    expect(node.is_healthy(), "the node is not ready when its log says so")
    expect_equal(len(re.findall(awaited, node.log())), 1, "the number of such lines")
    expect_served(at(port[0]))
    return node


def testcontainers_for_java_starts_it(cluster):
    variables = ONE_NODE | TESTCONTAINERS | {
        "CLUSTER_ID": EXAMPLE_CLUSTER_ID, "KAFKA_LISTENERS": "PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093,CONTROLLER://0.0.0.0:9094",
        "KAFKA_LOG4J_ROOT_LOGLEVEL": "WARN"}
    script = ["export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:10001,BROKER://f00dbabe:9093", "/etc/kafka/docker/run"]
    node = under_testcontainers(cluster, (10001, 9092), variables, "/tmp/testcontainers_start.sh", "", script, RECOVERED)
    expect(" INFO " not in node.log(), "KAFKA_LOG4J_ROOT_LOGLEVEL has no effect")


def testcontainers_for_go_starts_it(cluster):
    listeners = "PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092,CONTROLLER://0.0.0.0:9094"
    variables = ONE_NODE | TESTCONTAINERS | {"KAFKA_LISTENERS": listeners, "KAFKA_REST_BOOTSTRAP_SERVERS": listeners, "KAFKA_BROKER_ID": 1}
    formats = 'kafka-storage format --ignore-formatted -t "$(kafka-storage random-uuid)" -c /etc/kafka/kafka.properties'
    # The library goes on after a failure. Here each step must succeed.
    script = ["set -e", "cd /etc/confluent/docker", "source ./bash-config",
              "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:10002,BROKER://f00dbabe:9092",
              "sed -i /KAFKA_ZOOKEEPER_CONNECT/d configure", f"echo {shlex.quote(formats)} >>configure", "echo >ensure",
              "./configure", "./launch"]
    under_testcontainers(cluster, (10002, 9093), variables, "/usr/sbin/testcontainers_start.sh", "bash", script, RECOVERED)


def testcontainers_for_python_starts_it(cluster):
    """By default this library configures a broker for ZooKeeper, whose start fails in the background."""
    variables = {
        "KAFKA_LISTENERS": "PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092", "KAFKA_INTER_BROKER_LISTENER_NAME": "BROKER",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT", "KAFKA_BROKER_ID": 1,
        "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": 1, "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": 1,
        "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": 10_000_000, "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": 0}
    script = ["set -e", "echo clientPort=2181 >zookeeper.properties", "zookeeper-server-start zookeeper.properties &",
              "export KAFKA_ZOOKEEPER_CONNECT=localhost:2181",
              "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:10003,BROKER://$(hostname -i):9092",
              "cd /etc/confluent/docker", ". ./bash-config", "./configure", "./launch"]
    under_testcontainers(cluster, (10003, 9093), variables, "/tc-start.sh", "sh", script, r"\[KafkaServer id=\d+\] started")


def testcontainers_for_rust_starts_it(cluster):
    variables = {key: TESTCONTAINERS[key] for key in TESTCONTAINERS if "LISTENER" in key or "VOTERS" in key} | {
        "KAFKA_LISTENERS": "PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093,CONTROLLER://0.0.0.0:9094", "KAFKA_BROKER_ID": 1,
        "KAFKA_PROCESS_ROLES": "broker,controller", "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER", "CLUSTER_ID": DEFAULT_CLUSTER_ID,
        # These only make the test quicker.
        "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": 0, "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": 1}
    script = ["export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:10009,BROKER://localhost:9093", "/etc/kafka/docker/run"]
    under_testcontainers(cluster, (10009, 9092), variables, "/opt/kafka/testcontainers_start.sh", "", script, "Kafka Server started")


def testcontainers_for_node_and_dotnet_and_confluents_classes_for_java_start_it(cluster):
    variables = ONE_NODE | TESTCONTAINERS | {
        "CLUSTER_ID": EXAMPLE_CLUSTER_ID, "KAFKA_BROKER_ID": 1, "KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE": "false",
        "KAFKA_LISTENERS": "PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092,CONTROLLER://0.0.0.0:9094"}
    script = ["set -e", "export KAFKA_ADVERTISED_LISTENERS=BROKER://f00dbabe:9092,PLAINTEXT://localhost:10010,",
              "echo '' >/etc/confluent/docker/ensure", "/etc/confluent/docker/run"]
    under_testcontainers(cluster, (10010, 9093), variables, "/testcontainers_start.sh", "", script, RECOVERED)


def example(listener, protocol, port):
    """The variables of Kafka's examples for one node, with a listener for the host and one for other containers."""
    return EXAMPLE | {
        "KAFKA_LISTENERS": f"CONTROLLER://:29093,{protocol}://:9092,{listener}://:19092",
        "KAFKA_ADVERTISED_LISTENERS": f"{protocol}://localhost:{port},{listener}://broker:19092",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": f"CONTROLLER:PLAINTEXT,{protocol}:{protocol},{listener}:{protocol}",
        "KAFKA_INTER_BROKER_LISTENER_NAME": listener,
    }


def the_plaintext_example_works_with_the_usual_health_checks(cluster):
    node = Container(Network(cluster), "broker", example("PLAINTEXT_INTERNAL", "PLAINTEXT", 10004), ports={10004: 9092})
    server = "--bootstrap-server broker:19092"
    checks = [f"/opt/kafka/bin/kafka-topics.sh {server} --list", "kafka-broker-api-versions --bootstrap-server=localhost:9092",
              f"/opt/kafka/bin/kafka-cluster.sh cluster-id {server}", "nc -z localhost 9092", "</dev/tcp/localhost/9092"]
    # The first and the third would wait for the node.
    for check in (checks[1], *checks[3:]):
        expect(node.attempt("/bin/sh", "-c", check).returncode != 0, f"`{check}` passes without a node")
    node.start().wait_until_healthy()
    expect_served(at(10004))
    outputs = [node.shell(check) for check in checks]
    expect_equal(outputs[0].split(), ["__consumer_offsets", "__transaction_state", "letters"], "the topics")
    expect_equal(outputs[2], f"Cluster ID: {EXAMPLE_CLUSTER_ID}\n", "the cluster id")
    expect((node.root / "tmp/kraft-combined-logs/meta.properties").exists() and has_console(node),
           "KAFKA_LOG_DIRS has no effect, or the console is off")

    topics = f"kafka-topics.sh {server}"
    create = f"{topics} --create --if-not-exists --topic orders --partitions=3 --replication-factor 1 --config retention.ms=77777"
    node.shell(f"{create} && {create} && {topics} --delete --topic letters")
    expect_equal(len(describe(at(10004), "orders").topics["orders"].partitions), 3, "the number of partitions")
    expect("77777" in node.shell(f"{topics} --describe --topic orders"), "the topic lacks its configuration")
    expect_equal(node.shell(f"{topics} --list --exclude-internal"), "orders\n", "the topics")
    for line in (f"{topics} --alter --topic orders", f"{topics} --create", f"{topics} --list --topic",
                 f"{topics} --list --delete --topic orders", "kafka-storage format --add-scram x"):
        refused = node.attempt("/bin/sh", "-c", line)
        expect(refused.returncode == 2 and "ottla --help" in refused.stderr, f"`{line}` gives {refused}")


def the_ssl_example_works(cluster):
    cluster.teardown.add_secrets("storepass")
    network = Network(cluster)
    secrets = network.directory("secrets", {"keystore.jks": STORES / "keytool.jks", "truststore.jks": STORES / "keytool-trust.jks",
                                            "store_creds": "storepass\n", "key_creds": "keypass\n"})
    variables = example("SSL-INTERNAL", "SSL", 10005) | {
        "KAFKA_SSL_KEYSTORE_FILENAME": "keystore.jks", "KAFKA_SSL_KEYSTORE_CREDENTIALS": "store_creds",
        "KAFKA_SSL_KEY_CREDENTIALS": "key_creds", "KAFKA_SSL_TRUSTSTORE_FILENAME": "truststore.jks",
        "KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "store_creds", "KAFKA_SSL_CLIENT_AUTH": "required",
        "KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM": ""}
    node = Container(network, "broker", variables, {"/etc/kafka/secrets": secrets}, {10005: 9092}).start().wait_until_healthy()
    identity = str(STORES / "client.pem")
    expect_served(at(10005) | {"security.protocol": "SSL", "ssl.ca.location": str(STORES / "authority.pem"),
                               "ssl.certificate.location": identity, "ssl.key.location": identity})
    expect(not has_console(node), "the console of a secured node is on by default")


def the_sasl_example_works(cluster):
    network = Network(cluster)
    jaas = ('KafkaServer {\n  org.apache.kafka.common.security.plain.PlainLoginModule required\n  username="admin" password="of-admin"\n'
            '  user_admin="of-admin" user_alice="of-alice";\n};\n')
    variables = example("SASL_INTERNAL", "SASL_PLAINTEXT", 10006) | {
        "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN", "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
        "KAFKA_OPTS": "-Djava.security.auth.login.config=/etc/kafka/secrets/broker_jaas.conf"}
    mounts = {"/etc/kafka/secrets": network.directory("secrets", {"broker_jaas.conf": jaas})}
    node = Container(network, "broker", variables, mounts, {10006: 9092}).start().wait_until_healthy()
    expect_served(at(10006) | {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "alice",
                               "sasl.password": "of-alice"})
    expect(node.attempt("kafka-broker-api-versions.sh", "--bootstrap-server", "broker:19092").returncode == 4, "SASL is not required")
    expect(not has_console(node), "the console of a secured node is on by default")


def kerberos_works_with_a_read_only_root(cluster: Cluster) -> None:
    network, kdc, principal = Network(cluster), Kdc(cluster), "kafka/localhost"
    secrets = network.directory("secrets", {"krb5.conf": kdc.conf, "kafka.keytab": kdc.add(principal),
                                            "jaas.conf": f"KafkaServer {{ {jaas(principal, Path('/etc/kafka/secrets/kafka.keytab'))} }};"})
    variables = example("SASL_INTERNAL", "SASL_PLAINTEXT", 10008) | {
        "KAFKA_SASL_KERBEROS_SERVICE_NAME": "kafka", "KAFKA_LOG_DIRS": OWN_VOLUME,
        "KAFKA_OPTS": "-Djava.security.auth.login.config=/etc/kafka/secrets/jaas.conf -Djava.security.krb5.conf=/etc/kafka/secrets/krb5.conf"}
    mounts = {"/etc/kafka/secrets": secrets, OWN_VOLUME: network.volume("data")}
    Container(network, "broker", variables, mounts, {10008: 9092}, is_read_only=True).start().wait_until_healthy()
    client = cluster.home / "client.properties"
    client.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.jaas.config={jaas('alice', kdc.add('alice'))}")
    done = cluster.run_ottla("doctor", "-b", "localhost:10008", "--command-config", client)
    expect(done.returncode == 0 and "(GSSAPI) is accepted" in done.stdout, f"`doctor` has printed {done.stdout}{done.stderr}")


def a_mounted_file_lies_below_the_variables_and_above_the_defaults(cluster):
    network = Network(cluster)
    lines = ["\ufefflog.dirs : /tmp/of-the-file", "# ottla.http.listener=", "node.id=7", "num.partitions=2", "process.roles=broker",
             "listeners=PLAINTEXT://:9092", "advertised.listeners=\\", "    PLAINTEXT://localhost:10007", "ottla.http.listener=\\",
             "    0.0.0.0:9700", "ottla.console.listener"]
    mounts = {"/mnt/shared/config": network.directory("config", {"server.properties": "\r\n".join(lines)})}
    variables = {"KAFKA_NODE_ID": 8, "KAFKA_PROCESS_ROLES": "broker,controller", "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": 0}
    node = Container(network, "broker", variables, mounts, {10007: 9092}).start().wait_until_healthy()
    expect_served(at(10007))
    expect_equal(list(describe(at(10007)).brokers), [8], "the brokers")
    expect_equal(get(node.address, 9700, "/health/ready")[0], 200, "the status at the file's port")
    expect((node.root / "tmp/of-the-file").is_dir() and not has_console(node), "a default has overridden the file")


def the_console_binds_no_more_interfaces_than_the_listeners(cluster):
    network = Network(cluster)
    shared = ONE_NODE | {"KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9093",
                         "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT,CONTROLLER:PLAINTEXT"}
    for name, listeners, console, has_metrics in (
        ("sidecar", "PLAINTEXT://localhost:9092,CONTROLLER://:9093", "127.0.0.1", False),
        ("mixed", "PLAINTEXT://:9092,OTHER://127.0.0.1:9094,CONTROLLER://:9093", "127.0.0.1", True),
        ("named", "PLAINTEXT://named:9092,OTHER://0.0.0.0:9094,CONTROLLER://localhost:9093", None, True),
    ):
        node = Container(network, name, shared | {"KAFKA_LISTENERS": listeners}).start()
        node.wait_until(lambda node=node: RECOVERED in node.log(), "is ready")
        bound = [line.split()[3] for line in node.shell("netstat -ltn").splitlines() if ":9680 " in line]
        expect_equal(bound, [f"{console or node.address}:9680"], f"the console's address with {listeners}")
        expect_equal(get(node.address, 9644, "/metrics")[0] == 200, has_metrics, f"whether /metrics is open with {listeners}")
        expect(node.is_healthy(), f"the health check fails with {listeners}")


def controllers_and_brokers_of_a_cluster_get_no_defaults_of_a_single_node(cluster):
    network = Network(cluster)
    shared = {"KAFKA_CONTROLLER_QUORUM_VOTERS": "1@controller:9093", "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER"}
    controller = Container(network, "controller", shared | {
        "KAFKA_NODE_ID": 1, "KAFKA_PROCESS_ROLES": "controller", "KAFKA_LISTENERS": "CONTROLLER://:9093"})
    # OpenShift runs containers as an arbitrary user of the group root.
    broker = Container(network, "broker", shared | {
        "KAFKA_NODE_ID": 2, "KAFKA_PROCESS_ROLES": "broker", "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://broker:9092"}, user=(54321, 0))
    for node in (controller.start(), broker.start()):
        node.wait_until_healthy()
    [factor] = json.loads(broker.shell("ottla config get broker 2 offsets.topic.replication.factor -b broker:9092 -o json"))
    expect_equal(factor["value"], "3", "offsets.topic.replication.factor")
    expect(not has_console(broker), "the console of a cluster is on by default")
    broker.stop()
    controller.stop()


def variables_switch_the_registry_and_the_proxy_on(cluster: Cluster) -> None:
    variables = {"KAFKA_OTTLA_REGISTRY_LISTENER": "0.0.0.0:8081", "KAFKA_OTTLA_PROXY_LISTENER": "0.0.0.0:8082"}
    node = Container(Network(cluster), "broker", variables).start()
    node.wait_until(lambda: RECOVERED in node.log(), "is ready")
    expect_equal([get(node.address, 8081, "/subjects"), get(node.address, 8082, "/topics")], [(200, "[]")] * 2, "the responses")


if __name__ == "__main__":
    # The namespaces have no network from which to fetch the KDC.
    with_kerberos(Cache(ROOT / "target/cache"))
    enter_namespaces()
    run(the_archive_describes_one_image_for_docker_and_for_oci, without_settings_it_is_one_node_that_keeps_its_data_in_the_volume,
        testcontainers_for_java_starts_it, testcontainers_for_go_starts_it, testcontainers_for_python_starts_it,
        testcontainers_for_rust_starts_it, testcontainers_for_node_and_dotnet_and_confluents_classes_for_java_start_it,
        a_new_container_finds_the_data_in_the_volume_of_another_image, an_init_container_waits_for_the_broker,
        the_log_directory_follows_the_mounts_and_no_volume_stays_empty_in_silence, the_other_tools_of_kafka_name_a_command_that_exists,
        the_plaintext_example_works_with_the_usual_health_checks, the_ssl_example_works, the_sasl_example_works,
        kerberos_works_with_a_read_only_root, variables_switch_the_registry_and_the_proxy_on,
        a_mounted_file_lies_below_the_variables_and_above_the_defaults, the_console_binds_no_more_interfaces_than_the_listeners,
        controllers_and_brokers_of_a_cluster_get_no_defaults_of_a_single_node, side_by_side=5)
