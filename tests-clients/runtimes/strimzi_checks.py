"""The image in pods like Strimzi's, operated by the steps of docs/strimzi.md."""

import hashlib
import http.client
import json
import ssl
from pathlib import Path

import kubernetes_node
from clients import describe, expect_served, get
from nodes import REPLACED_DISK, expect, expect_equal, run, wait_until
from sandbox import attempt, call
from strimzi_cluster import CLUSTER_ID, CONFIG, WAIT_SECONDS, Pool, StrimziCluster
from transactional_writer import TransactionalWriter

OAUTH = {"listener.name.tls-9093.sasl.enabled.mechanisms": "OAUTHBEARER",
         "listener.name.tls-9093.oauthbearer.sasl.server.callback.handler.class": "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler"}


def broker_state(kafka, node, has_certificate=True):
    context = ssl.create_default_context(cafile=kafka.home / "trusted.crt")
    if has_certificate:
        context.load_cert_chain(kafka.home / "operator.crt", kafka.home / "operator.key")
    connection = http.client.HTTPSConnection(kafka.host(node), 8443, context=context, timeout=10)
    try:
        connection.request("GET", "/v1/broker-state/")
        return json.load(connection.getresponse())["brokerState"]
    except OSError:
        return None
    finally:
        connection.close()


def takeover_status(kafka, node):
    status = json.loads(kafka.shell(node, "ottla takeover status -o json"))
    return status["state"], {level["feature"]: level["level"] for level in status["levels"]}


def wait_until_healthy(kafka, node):
    health = ["kubectl", "-n", kafka.namespace, "exec", kafka.pod(node), "--", "ottla", "cluster", "health"]
    wait_until(lambda: attempt(*health).returncode == 0, "a command in a pod finds the cluster healthy", WAIT_SECONDS)


def checksums(directory):
    return {path: hashlib.sha256(path.read_bytes()).digest() for path in directory.rglob("*") if path.is_file()}


def kill(kafka, node):
    call("ctr", "--namespace=k8s.io", "tasks", "kill", "--signal=SIGKILL", kafka.status(node)["containerID"].rpartition("/")[2])


def a_new_cluster_has_what_strimzi_expects_and_survives_its_changes(cluster):
    pool = Pool("broker,controller", [0, 1, 2], volumes=[0, 1])
    kafka = StrimziCluster(cluster, "new", "ottla", pool)
    kafka.config |= {"ottla.tier.url": "file:///mnt/bucket", "ottla.registry.listener": "0.0.0.0:8081", "ottla.balance.after.ms": 1000,
                     "prometheus.metrics.reporter.allowlist": "kafka_log.*,kafka_server.*"}
    kafka.start()
    writer = TransactionalWriter(cluster, kafka.client())

    expect_equal(describe(kafka.client()).cluster_id, CLUSTER_ID, "the cluster id")
    levels = takeover_status(kafka, 0)[1]
    expect_equal((levels["metadata.version"], levels["share.version"]), (30, 1), "the levels of 4.3-IV0")
    expect_equal(kafka.config_differences(0), set(), "the configs that Strimzi would keep changing")
    expect_equal((broker_state(kafka, 0), broker_state(kafka, 0, has_certificate=False)), (3, None), "the broker state, with and without a certificate")
    metrics = get(kafka.host(0), 9404, "/metrics")[1]
    expect("kafka_server_replicamanager_leadercount" in metrics and "kafka_topic_partitions" not in metrics, "the metrics have the wrong dialects")
    expect_equal(get(kafka.host(0), 8081, "/subjects")[0], 200, "the status of the registry")
    expect_equal({broker["rack"] for broker in json.loads(kafka.shell(0, "ottla broker list -o json"))}, {"zone-a"}, "the racks")

    kafka.shell(0, "echo of-app | ottla user create app && ottla acl add --allow User:app --operation all --topic '*' --group '*' --transactional-id '*'")
    with_scram = {"bootstrap.servers": f"{kafka.host(0)}:9093", "security.protocol": "SASL_SSL", "ssl.ca.location": str(kafka.home / "trusted.crt"),
                  "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "app", "sasl.password": "of-app"}
    expect_served(with_scram)

    # A container restarts with the new volume in its configuration, and without its mount.
    pool.volumes, pool.metadata_volume = [0, 1, 2], 2
    kafka.write_config_map(0)
    wait_until(lambda: "data-2" in kafka.shell(0, f"cat {CONFIG}"), "the pod has the new file", WAIT_SECONDS)
    cluster.expect_errors("no volume is mounted")
    kill(kafka, 0)
    kafka.wait_for_refusal(0, "no volume is mounted at /var/lib/kafka/data-2")

    voter = (kafka.directory(1) / "metadata/meta.properties").read_text()
    kafka.roll()
    expect_equal((kafka.directory(1, 2) / "metadata/meta.properties").read_text(), voter, "the identity of the moved metadata log")
    expect(not (kafka.directory(1) / "metadata").exists(), "the old metadata log is still there")

    kafka.pools.append(extra := Pool("broker", [3]))
    kafka.start(3)

    def replicas():
        return {replica for topic in describe(kafka.client()).topics.values() for it in topic.partitions.values() for replica in it.replicas}

    wait_until(lambda: 3 in replicas(), "the new broker gets replicas", WAIT_SECONDS)
    kafka.shell(0, "ottla broker drain 3 --yes")
    kafka.roll(3)
    expect(3 not in replicas(), "the drained broker has replicas")
    kafka.kubectl("delete", "pod", kafka.pod(3))
    kafka.pools.remove(extra)
    kafka.shell(0, "ottla broker remove 3 --yes")
    writer.finish()

    # A node with new volumes is ready only once the quorum can do without another one.
    cluster.may_set_aside = True
    cluster.expect_errors(*REPLACED_DISK)
    kafka.kubectl("delete", "pod", kafka.pod(1))
    kafka.kubectl("delete", "pvc", *(f"data-{volume}-{kafka.pod(1)}" for volume in pool.volumes))
    kafka.start(1)
    expect("does not vote yet" not in get(kafka.host(1), 9404, "/health/ready")[1], "a pod is ready before it votes")

    kafka.new_ca()
    kafka.roll()
    for node in kafka.nodes():
        kafka.issue_certificate(node)
    writer = TransactionalWriter(cluster, kafka.client(), "renewed")
    kafka.roll()
    writer.finish()
    wait_until_healthy(kafka, 0)

    # A node that has data refuses a plugin of Strimzi's too, and one that waits for others may be restarted.
    cluster.expect_errors("is a Java class")
    config, kafka.config = kafka.config, kafka.config | OAUTH
    kafka.replace(2)
    kafka.wait_for_refusal(2, "OAuthBearerValidatorCallbackHandler")
    kafka.config = config
    kafka.kubectl("delete", "pod", kafka.pod(1), kafka.pod(2))
    kafka.replace(0)
    wait_until(lambda: broker_state(kafka, 0) == 1, "the broker without a quorum is starting", WAIT_SECONDS)
    expect(not kafka.status(0)["ready"], "the broker without a quorum is ready")

    # The other two controllers stay away, and the quorum is recovered from this one.
    attempt("kubectl", "-n", kafka.namespace, "exec", kafka.pod(0), "--", "repair-mode", "on")
    wait_until(lambda: "does not run" in kafka.log(0), "the pod is in repair mode", WAIT_SECONDS)
    kafka.shell(0, "ottla quorum recover --config /tmp/ottla/server.config --yes && repair-mode off")
    kafka.wait_until_ready(0)
    expect_equal(kafka.status(0)["restartCount"], 1, "the restarts of the container")


def kafka_is_taken_over_and_given_back_under_a_transactional_producer(cluster):
    controllers, brokers = Pool("controller", [3, 4, 5], volumes=[0, 1]), Pool("broker", [0, 1, 2], volumes=[0, 1])
    kafka = StrimziCluster(cluster, "takeover", "kafka", controllers, brokers)
    kafka.start()
    writer = TransactionalWriter(cluster, kafka.client())

    def check(node):
        code, output = kafka.debug(node, "ottla", "takeover", "check", "--deep", "--config", CONFIG, "-o", "json")
        return code, {finding["code"]: finding for finding in json.loads(output)["findings"]}

    for node in (3, 0):
        code, findings = check(node)
        expect(code == 0 and "file-owner" in findings and "node-files" not in findings, f"the check of node {node} finds {findings}")

    # Kafka's files stay untouched if the volume keeps their permissions, or if Kafka was killed.
    cluster.expect_errors("cannot be adopted")
    kafka.image, kafka.security_context = "ottla", {"fsGroup": 0, "fsGroupChangePolicy": "OnRootMismatch"}
    kafka.kubectl("delete", "pod", kafka.pod(3))
    before = checksums(kafka.directory(3))
    kafka.create_pod(3)
    kafka.wait_for_refusal(3, "set runAsUser to 1001")
    expect_equal(checksums(kafka.directory(3)), before, "the files of Kafka")
    kafka.security_context |= {"runAsUser": 1001}
    kafka.roll(3)

    kafka.security_context = {"fsGroup": 0}
    kafka.roll(4, 5)
    kill(kafka, 0)
    kafka.kubectl("delete", "pod", kafka.pod(0), "--now")
    before = checksums(kafka.directory(0))
    kafka.create_pod(0)
    kafka.wait_for_refusal(0, "take the way back")
    expect("not shut down cleanly" in kafka.log(0), "the pod does not say why it fails")
    expect_equal(checksums(kafka.directory(0)), before, "the files of Kafka")
    kafka.image = "kafka"
    kafka.roll(0)
    kafka.image = "ottla"
    kafka.roll(0, 1, 2)
    writer.wait_for_progress()
    expect_equal(kafka.config_differences(0), set(), "the configs that Strimzi would keep changing")

    # The way back is still open after the metadata logs have moved, and for a broker that has never run Kafka.
    controllers.metadata_volume, brokers.volumes, brokers.metadata_volume = 1, [0, 1, 2], 2
    kafka.roll()
    brokers.ids.append(6)
    kafka.start(6)
    expect_equal(takeover_status(kafka, 3)[0], "open", "the state of the takeover")
    for node in (4, 5, 0, 1, 2, 6):
        kafka.shell(node, "give-back-at-stop")

    # Node 3 was forgotten, so Kafka refuses its directory until that is given back from beside it.
    kafka.image = "kafka"
    kafka.replace(3)
    kafka.wait_for_refusal(3, "__cluster_metadata-0")
    code, output = kafka.debug(3, "give-back-at-stop")
    expect(code == 0 and "are Kafka's now" in output, f"the give-back says {output}")
    wait_until(lambda: kafka.status(3)["ready"], "Kafka starts in the same pod", WAIT_SECONDS)
    kafka.roll(4, 5, 0, 1, 2, 6)
    writer.wait_for_progress()
    expect("Skipping recovery of" in kafka.log(0), "Kafka has not found a clean shutdown")

    kafka.image = "ottla"
    kafka.roll()
    kafka.shell(0, "ottla takeover wait && ottla takeover finish --yes")
    state, levels = takeover_status(kafka, 0)
    expect_equal((state, levels["metadata.version"], levels["kraft.version"]), ("finished", 30, 1), "the finished takeover")
    refused = attempt("kubectl", "-n", kafka.namespace, "exec", kafka.pod(0), "--", "give-back-at-stop")
    expect("has ended the way back" in refused.stderr, f"a give-back after the end gives {refused}")

    expect("TLS handshake" not in kafka.log(0), f"a controller disturbs a broker's TLS listener: {kafka.log(0)}")
    kafka.roll(3, 0)
    expect("true" not in kafka.shell(0, "ottla config get broker 0 ottla.takeover"), "a node still takes over")
    expect_equal(kafka.config_differences(0), set(), "the configs that Strimzi would keep changing")

    # The controllers become brokers too, and then one of them gives up its first role.
    controllers.roles = "broker,controller"
    kafka.roll(3, 4, 5)
    controllers.ids.remove(5)
    kafka.pools.append(Pool("broker", [5], controllers.volumes, controllers.metadata_volume))
    kafka.roll(5)
    voters = [broker["id"] for broker in json.loads(kafka.shell(0, "ottla broker list -o json")) if broker["voter"]]
    expect_equal(voters, [3, 4], "the voters")
    writer.finish()
    wait_until_healthy(kafka, 0)


if __name__ == "__main__":
    kubernetes_node.start()
    # Strimzi's addresses lack the cluster's domain.
    with open(Path("/etc/resolv.conf"), "a") as resolver:
        resolver.write("search cluster.local\noptions ndots:5\n")
    run(a_new_cluster_has_what_strimzi_expects_and_survives_its_changes, kafka_is_taken_over_and_given_back_under_a_transactional_producer, side_by_side=1)
