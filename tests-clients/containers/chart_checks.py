"""The Helm chart is valid, and its pods form a cluster that serves clients through upgrades and restarts."""

import json
import os
import re
import shutil
import socket
import ssl
import subprocess
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from clients import QUIET, Writer, describe, expect_kept, expect_served, get
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import (
    AdminClient,
    NewTopic,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from engine import call, enter_namespaces
from nodes import (
    REPLACED_DISK,
    ROOT,
    TIMEOUT_SECONDS,
    Cluster,
    expect,
    expect_equal,
    run,
    wait_until,
)
from stateful_set import StatefulSet, by_kind, helm, parse, render
from stores import Minio

SECURED = {"tls": {"secretName": "certificate"}, "sasl": {"secretName": "users"}}
SINGLE = {"replicas": 1, "controllers": 1}
QUICK = {"group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}
HTTP_SERVICES = {"console": {"enabled": True, "serviceType": "NodePort"}, "registry": {"enabled": True}, "proxy": {"enabled": True}}
EVERYTHING = SECURED | HTTP_SERVICES | {
    "tier": {"url": "s3://logs/live", "secretName": "store"},
    "image": {"repository": "registry.example/ottla", "tag": "1", "pullSecrets": ["registry"]}, "replicas": 6, "controllers": 5,
    "clusterId": "4L6g3nShT-eMCtK--X86sw", "storage": {"size": "1Ti", "className": "fast"}, "priorityClassName": "high",
    "config": {"log.retention.bytes": 10_000_000_000, "auto.create.topics.enable": False, "ssl.principal.mapping.rules": r"RULE:^CN=(\w+)$/$1/"},
    "affinity": {"nodeAffinity": {}}, "nodeSelector": {"disk": "nvme"}, "tolerations": [{"key": "brokers", "operator": "Exists"}],
    "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "topology.kubernetes.io/zone", "whenUnsatisfiable": "DoNotSchedule"}],
    "podAnnotations": {"prometheus.io/port": "9644"}, "env": [{"name": "OTTLA_LOG", "value": "debug"}],
    "serviceAccount": {"create": True, "annotations": {"eks.amazonaws.com/role-arn": "role"}}, "podLabels": {"azure.workload.identity/use": "true"},
    "extraVolumes": [{"name": "keytab", "secret": {"secretName": "keytab"}}], "extraVolumeMounts": [{"name": "keytab", "mountPath": "/etc/keytab"}],
}


def manifests_are_valid_and_wrong_values_are_refused(cluster):
    def validate(name, manifests):
        (cluster.home / name).write_text(manifests)
        # The package's own script names the path at which it was installed, and so fails in a cache that has moved.
        command = [Path(os.environ["VALIDATOR"]) / "bin/python", "-m", "kubernetes_validate", "--strict", cluster.home / name]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    call(*helm("lint", "--strict"), input=json.dumps(EVERYTHING))
    everything = render("kafka", EVERYTHING)
    valid = validate("valid.yaml", render("kafka", {}) + everything + render("kafka", {"repair": True}))
    expect(valid.returncode == 0 and valid.stdout.count(" passed for ") == 13, f"the manifests are not valid: {valid}")
    expect(validate("misspelt.yaml", everything.replace("preStop:", "prestop:")).returncode != 0, "a misspelt field is valid")
    for line in ("log.retention.bytes=10000000000", "auto.create.topics.enable=false", r"ssl.principal.mapping.rules=RULE:^CN=(\\w+)$/$1/"):
        expect(f" {line}\n" in everything, f"server.properties lacks {line}")
    for release, values, cause in (
        ("kafka", {"replica": 3}, "replica"), ("kafka", {"replicas": 2}, "at least controllers"), ("kafka", {"controllers": 2}, "controllers"),
        ("kafka", {"config": {"log.dirs": "/tmp"}}, "sets itself"), ("kafka", {"config": {"a\nb": 1}}, "pattern"), ("1st", {}, "release name"),
        ("kafka", {"registry": {"enable": True}}, "enable"), ("kafka", {"tier": {"secretName": "store"}}, "needs tier.url"),
        ("kafka", {"tier": {"url": "file:///tmp"}}, "pattern"), ("kafka", {"podLabels": {"app.kubernetes.io/name": "a"}}, "sets itself"),
        ("kafka", {"extraVolumes": [{"name": "data"}]}, "uses itself"), ("kafka", {"serviceAccount": {"annotations": {"a": "b"}}}, "create=true"),
    ):
        refused = subprocess.run(helm("template", release), input=json.dumps(values), capture_output=True, text=True, check=False)
        expect(refused.returncode != 0 and cause in refused.stderr, f"{values} gives {refused.stderr or 'no error'}")


def pods_get_their_service_account_and_labels(_cluster: Cluster) -> None:
    for values, used, created in (({}, None, None), ({"serviceAccount": {"name": "own"}}, "own", None), (EVERYTHING, "kafka-ottla", "kafka-ottla")):
        objects = by_kind(render("kafka", values))
        pod, account = objects["StatefulSet"]["spec"]["template"], objects.get("ServiceAccount", {}).get("metadata", {})
        expect_equal((pod["spec"].get("serviceAccountName"), account.get("name")), (used, created), "the used and the created account")
        expect_equal(account.get("annotations"), values.get("serviceAccount", {}).get("annotations"), "the account's annotations")
        expect(values.get("podLabels", {}).items() <= pod["metadata"]["labels"].items(), "the pods lack a label")


def openshift_chooses_the_ids_unless_the_values_do(_cluster):
    def ids(values, *options):
        context = by_kind(render("kafka", values, *options))["StatefulSet"]["spec"]["template"]["spec"]["securityContext"]
        expect(context["runAsNonRoot"], "the pod may run as root")
        return [context.get(key) for key in ("runAsUser", "runAsGroup", "fsGroup")]

    openshift = "--api-versions=security.openshift.io/v1"
    expect_equal([ids({}), ids({}, openshift), ids({"podSecurityContext": {"runAsUser": 1000680000}}, openshift)],
                 [[1000] * 3, [None] * 3, [1000680000, None, None]], "the ids")


def an_upgrade_that_cannot_work_is_refused_with_its_remedy(cluster):
    """Without Kubernetes `lookup` finds nothing, so a copy of the chart takes the installed StatefulSet from a value."""
    chart = shutil.copytree(ROOT / "packaging/chart", cluster.home / "chart")
    template = chart / "templates/statefulset.yaml"
    template.write_text(re.sub(r"\(lookup [^)]*\)", ".Values.global", template.read_text()))
    installed = {"global": {"metadata": by_kind(render("kafka", {}))["StatefulSet"]["metadata"]}}
    for values, cause in (({}, ""), ({"replicas": 5, "controllers": 5}, ""), ({"controllers": 1}, "at least 3"),
                          ({"storage": {"size": "40Gi"}}, "delete statefulset kafka-ottla --cascade=orphan")):
        done = subprocess.run([helm()[0], "template", "kafka", chart, "--values", "-"], input=json.dumps(installed | values),
                              capture_output=True, text=True, check=False)
        expect(bool(done.returncode) == bool(cause) and cause in done.stderr, f"{values} gives {done.stderr or 'no error'}")


def shellcheck_passes_the_scripts_of_the_image_and_the_chart(_cluster):
    scripts = [path for pattern in ("image/root/*.sh", "image/root/etc/*/docker/*", "image/root/opt/kafka/*_*", "image/root/opt/kafka/bin/*",
                                    "chart/files/*")
               for path in (ROOT / "packaging").glob(pattern)]
    call(Path(os.environ["CONTAINER_TOOLS"]) / "shellcheck", "--external-sources", *scripts)


def upgrade_under_load(cluster, pods, values, config):
    writer, before = Writer(cluster, config), pods.template
    pods.apply(values | {"config": QUICK | {"num.partitions": 5}})
    expect(pods.template != before, "a change of `config` would restart no pod")

    def check():
        # The broker that is asked may learn of the last ISR a moment after the one that has joined it.
        wait_until(lambda: writer.isr_sizes() == [3, 3, 3], "the ISRs are full after the pod has become ready", seconds=5)
        writer.wait_for_progress()

    pods.roll(check)
    writer.finish()
    expect_equal(len(wait_until(lambda: describe(config | {"allow.auto.create.topics": True}, "new").topics["new"].partitions,
                                "the topic is created")), 5, "the partitions of a topic after the upgrade")


def pods_start_in_any_order_and_are_upgraded_under_load(cluster):
    values = {"config": QUICK}
    pods = StatefulSet(cluster, "plain", values, zones={0: "a", 1: "b", 2: "c", 3: "a"})
    pods.create(2)
    pods.wait_for(2, "startupProbe")
    expect(pods.passes(2, "livenessProbe") and not pods.passes(2, "readinessProbe"), "a pod without a quorum must be live, and not ready")
    pods.start(0, 1)
    expect_served(pods.bootstrap)
    upgrade_under_load(cluster, pods, values, pods.bootstrap)

    before = pods.template
    pods.apply({"replicas": 4, "config": QUICK | {"num.partitions": 5}})
    expect(pods.template == before, "one more pod would restart the others")
    pods.start(3)
    wait_until(lambda: len(describe(pods.bootstrap).brokers) == 4, "the cluster has four brokers")

    def racks():
        return [broker["rack"] for broker in json.loads(pods.pods[0].shell("ottla broker list -o json"))]

    wait_until(lambda: racks() == ["a", "b", "c", "a"], "the zones are the racks")
    # These are the steps of docs/containers.md for fewer pods.
    pods.pods[0].shell("ottla broker drain 3 --yes && ottla broker remove 3 --yes --no-wait")
    pods.delete(3)
    wait_until(lambda: racks() == ["a", "b", "c"], "the controller has unregistered the fourth broker")
    expect_kept(pods.bootstrap)


def a_wrong_value_reaches_only_the_pod_that_is_replaced(cluster):
    pods = StatefulSet(cluster, "wrong", {"config": QUICK | {"broker.rack": "given"}}, zones={1: "b"})
    pods.start()
    writer = Writer(cluster, pods.bootstrap)
    pods.apply({"config": QUICK | {"num.partitions": "six"}})
    pods.delete(2)
    expect(pods.create(2).exits_with(2) and "six" in pods.pods[2].log(), "the new pod has taken the wrong value")
    pods.pods[1].kill()
    pods.pods[1].start(pods.container["command"])
    pods.wait_for(1, "readinessProbe")
    expect_equal({broker["rack"] for broker in json.loads(pods.pods[1].shell("ottla broker list -o json"))}, {"given"}, "the racks")
    writer.wait_for_progress()
    pods.apply({"config": QUICK})
    pods.start(2)
    writer.finish()


def the_quorum_is_recovered_in_pods_that_run_no_node(cluster):
    """These are the steps of docs/containers.md, in secured pods, of which the fourth is no controller."""
    domain = "lost-ottla.streams.svc.cluster.local"
    secrets = {"certificate": certificate(cluster.home, domain, 1), "users": {"node": 'of "n\\ödé€', "admin": "of-admin"}}
    values = SECURED | {"config": QUICK, "replicas": 4}
    pods = StatefulSet(cluster, "lost", values, secrets)
    pods.start()
    pods.pods[3].shell("ottla topic create letters --replicas 4 && echo hello | ottla produce letters")
    for pod in pods.pods.values():
        pod.kill()
    cluster.expect_errors(*REPLACED_DISK)
    for ordinal in (1, 2):
        shutil.rmtree(pods.network.volume(f"data-{pods.name}-{ordinal}"))

    pods.apply(values | {"repair": True})
    expect(not any(key.endswith("Probe") for key in pods.container), "a probe would restart a pod that is being repaired")
    for pod in map(pods.create, range(4)):
        pod.wait_until(lambda pod=pod: "does not run" in pod.log(), "sleeps")
    config = "--config /run/ottla/server.properties"
    pods.pods[0].shell(f"ottla log verify /var/lib/kafka/data/log && ottla quorum recover {config} --dry-run && "
                       f"ottla quorum recover {config} --yes")
    pods.pods[3].shell(f"ottla quorum rejoin {config}")
    pods.apply(values)
    for ordinal in range(4):
        pods.delete(ordinal)
    pods.start()
    wait_until(lambda: voters(pods) == [0, 1, 2], "the quorum has its voters again")
    expect_equal(pods.pods[1].shell("ottla consume letters --offset start --num 1"), "hello\n", "the records")


def voters(pods):
    return [broker["id"] for broker in json.loads(pods.pods[0].shell("ottla broker list -o json")) if broker["voter"]]


def one_controller_becomes_three(cluster):
    """The second pod is a broker before it becomes a controller, and the third is new."""
    pods = StatefulSet(cluster, "more", {"config": QUICK, "replicas": 2, "controllers": 1})
    pods.start()
    expect_served(pods.bootstrap)
    pods.apply({"config": QUICK})
    pods.start(2)
    pods.roll(lambda: None, 1, 0)
    wait_until(lambda: voters(pods) == [0, 1, 2], "the quorum has three voters")
    expect_kept(pods.bootstrap)


def a_pod_stays_while_another_is_down_or_lags_and_all_may_restart_at_once(cluster):
    pods = StatefulSet(cluster, "outage", {"config": QUICK})
    pods.start()
    expect_served(pods.bootstrap)
    writer, cluster_id = Writer(cluster, pods.bootstrap), describe(pods.bootstrap).cluster_id

    def ottla(line):
        return pods.pods[1].shell(line)

    pods.pods[0].kill()
    wait_until(lambda: writer.isr_sizes() == [2, 2, 2], "the first pod has left the ISRs")
    writer.wait_for_progress()
    # The throttle will keep one replica of that pod behind. It would spare a replica that has been in sync lately.
    ottla("ottla config set broker default leader.replication.throttled.rate=1024")
    ottla("ottla topic create backlog --config 'leader.replication.throttled.replicas=*'")
    ottla("head -c 6000000 /dev/urandom | base64 | ottla produce backlog")
    with ThreadPoolExecutor(3) as threads:
        deletion = threads.submit(pods.delete, 2)
        pods.pods[2].wait_until(lambda: "The pod waits" in pods.pods[2].log(), "has logged why it does not stop")
        writer.wait_for_progress()
        lagging = pods.create(0)
        wait_until(lambda: writer.isr_sizes() == [3, 3, 3], "the first pod has caught up with all but the backlog")
        writer.wait_for_progress()
        expect(get(lagging.address, 9644, "/health/ready")[0] == 200 and pods.passes(0, "livenessProbe"), "the lagging pod does not serve")
        expect(not pods.passes(0, "readinessProbe"), "a pod with a lagging replica is ready")
        expect(not deletion.done(), "the pod has stopped while another was down or lagged")
        ottla("ottla config set broker default leader.replication.throttled.rate=1000000000")
        deletion.result()
        writer.wait_for_progress()
        pods.start(2)

        # The two that are left do not wait for the first, which has gone for good.
        pods.delete(0)
        list(threads.map(pods.delete, (1, 2)))
    pods.start()
    writer.finish()
    expect_kept(pods.bootstrap)
    expect_equal(describe(pods.bootstrap).cluster_id, cluster_id, "the cluster id")


def certificate(home, domain, serial):
    """The keys of a secret that cert-manager would write: an RSA key in PKCS#1, and a certificate without a subject."""
    if not (home / "ca.crt").exists():
        call("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=ca", "-keyout", "ca.key", "-out", "ca.crt",
             "-addext", "keyUsage=keyCertSign", cwd=home)
    call("openssl", "genrsa", "-traditional", "-out", "tls.key", cwd=home)
    call("openssl", "req", "-x509", "-key", "tls.key", "-subj", "/", "-CA", "ca.crt", "-CAkey", "ca.key", "-set_serial", serial,
         "-addext", f"subjectAltName=critical,DNS:{domain},DNS:*.{domain}", "-addext", "basicConstraints=CA:FALSE",
         "-addext", "extendedKeyUsage=serverAuth,clientAuth", "-out", "tls.crt", cwd=home)
    return {name: home / name for name in ("ca.crt", "tls.crt", "tls.key")}


def tls_and_sasl_come_from_secrets(cluster):
    password, domain = 'a "long" \\ pä$$word€; //', "secured-ottla.streams.svc.cluster.local"
    secrets = {"certificate": certificate(cluster.home, domain, 1), "users": {"node": "of-node\n", "admin": password, "app.1": "of-app"}}
    values = SECURED | {"config": QUICK}
    pods = StatefulSet(cluster, "secured", values, secrets)
    pods.start()

    def login(user, secret, mechanism="PLAIN"):
        return pods.bootstrap | {"security.protocol": "SASL_SSL", "ssl.ca.location": str(cluster.home / "ca.crt"),
                                 "sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": secret}

    def problem(port, user, secret):
        properties = f"security.protocol=SASL_SSL ssl.ca.location=/etc/ottla/tls/ca.crt sasl.mechanism=PLAIN sasl.username={user} sasl.password={secret}"
        report = pods.pods[0].shell(f"printf '%s\\n' {properties} >/run/ottla/client; "
                                    f"ottla doctor -b {domain}:{port} --command-config /run/ottla/client -o json || true")
        return json.loads(report)["addresses"][0]["steps"][-1]["problem"]

    expect_served(login("admin", password))
    wait_until(lambda: pods.pods[0].attempt("ottla", "cluster", "health").returncode == 0, "a command in a pod finds the cluster healthy")
    expect_equal([problem(9092, "app.1", "of-app"), problem(9092, "app.1", "wrong"), problem(9092, "node", "of-node"),
                  problem(9093, "node", "of-node"), problem(9094, "node", "of-node")],
                 [None, *["credentials_refused"] * 2, *["client_certificate_missing"] * 2], "the problems")
    application, admin = AdminClient(login("app.1", "of-app") | QUIET), AdminClient(login("admin", password) | QUIET)
    denied = application.create_topics([NewTopic("forbidden", 1)])["forbidden"].exception(TIMEOUT_SECONDS)
    expect(isinstance(denied, KafkaException) and denied.args[0].code() == KafkaError.TOPIC_AUTHORIZATION_FAILED, "ACLs are off")
    user = UserScramCredentialUpsertion("later", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096), b"of-later")
    admin.alter_user_scram_credentials([user])["later"].result(TIMEOUT_SECONDS)
    describe(login("later", "of-later", "SCRAM-SHA-512"))

    def serial_number():
        context = ssl.create_default_context(cafile=cluster.home / "ca.crt")
        with context.wrap_socket(socket.create_connection((pods.pods[0].address, 9092)), server_hostname=domain) as connection:
            return int(connection.getpeercert()["serialNumber"], 16)

    pods.network.directory("certificate", certificate(cluster.home, domain, 2))
    wait_until(lambda: serial_number() == 2, "a running pod presents the renewed certificate")
    upgrade_under_load(cluster, pods, values, login("admin", password))


def one_pod_with_tls_alone_serves_and_does_not_wait_to_stop(cluster):
    secrets = {"certificate": certificate(cluster.home, "one-ottla.streams.svc.cluster.local", 1), "users": {"admin": "of-admin"}}
    pods = StatefulSet(cluster, "one", SINGLE | SECURED, secrets)
    pod = pods.create(0)
    expect(pod.exits_with(2) and "has no key node" in pod.log(), f"an incomplete secret gives: {pod.log()}")

    pods.apply(SINGLE | {"tls": SECURED["tls"], "config": QUICK, "clusterId": EVERYTHING["clusterId"]})
    pods.start()
    config = pods.bootstrap | {"security.protocol": "SSL", "ssl.ca.location": str(cluster.home / "ca.crt")}
    expect_served(config)
    expect_equal(describe(config).cluster_id, EVERYTHING["clusterId"], "the cluster id")
    pods.delete(0)
    expect("The pod waits" not in pods.pods[0].log(), "the hook has waited for what cannot happen")


def the_store_and_the_backup_key_come_from_a_secret(cluster: Cluster) -> None:
    """The endpoint is the node's own HTTP port, so every write to the store fails."""
    store = {"endpoint": "http://127.0.0.1:9644\n", "allow_http": "true", "region": "eu-west-1", "access_key_id": "alice",
             "secret_access_key": "hidden-secret", "backup.key": "0123456789\\abcdefghij\nnode.id=7 hidden-key"}
    values = SINGLE | {"tier": {"url": "s3://logs/live", "secretName": "store"}, "config": QUICK}
    pods = StatefulSet(cluster, "tiered", values, {"store": store})
    pods.start()
    pod = pods.pods[0]
    bucket = json.loads(pod.shell("ottla tier status -o json"))["bucket"]
    expect(bucket["url"].startswith("s3://logs/live/") and bucket["has_backup_key"], f"the controller has {bucket}")
    lines = pod.shell("cat /run/ottla/server.properties").splitlines()
    for line in ("ottla.tier.option.endpoint=http://127.0.0.1:9644", r"ottla.backup.key=0123456789\\abcdefghij\nnode.id=7 hidden-key"):
        expect(line in lines, f"server.properties lacks {line}")
    cluster.teardown.add_secrets("hidden-key")


def the_stores_key_is_rotated_and_the_cluster_is_restored_on_empty_volumes(cluster: Cluster) -> None:
    """These are the steps of docs/containers.md."""
    store = Minio(cluster.home)
    quick = {"ottla.tier.lease.ms": 6000, "ottla.tier.lag.max.ms": 1000, "remote.log.manager.task.interval.ms": 250}
    values = {"tier": {"url": store.url(), "secretName": "store"}, "config": QUICK | quick}
    values |= {name: EVERYTHING[name] for name in ("extraVolumes", "extraVolumeMounts")}
    pods = StatefulSet(cluster, "restored", values, {"store": {}, "keytab": {"file": "mounted"}})
    store.host = f"10.78.{pods.network.number}.1"
    cluster.defer(store.stop)
    store.start()

    ca = certificate(cluster.home, "store", 1)["ca.crt"]
    pods.network.directory("store", store.options() | {"secret_access_key": "revoked-secret", "ca.crt": ca})
    pods.start()
    first = pods.pods[0]
    expect_equal(first.shell("cat /etc/keytab/file"), "mounted", "the file of the extra volume")
    first.shell("ottla topic create letters --partitions 1 --config remote.storage.enable=true && echo hello | ottla produce letters")
    first.wait_until(lambda: "SignatureDoesNotMatch" in first.log(), "has been refused by the store")
    pods.network.directory("store", store.options())

    restore = "ottla cluster restore --config /run/ottla/server.properties"
    plan = f"{restore} --dry-run --override log.dirs=/run/ottla/empty || true"
    wait_until(lambda: re.search(r"letters .* 0@0", first.shell(plan)), "the bucket has the topic and its record")
    for ordinal, pod in pods.pods.items():
        pod.kill()
        shutil.rmtree(pods.network.volume(f"data-{pods.name}-{ordinal}"))

    pods.apply(values | {"repair": True})
    for pod in map(pods.create, range(3)):
        pod.wait_until(lambda pod=pod: "does not run" in pod.log(), "sleeps")
    pods.pods[0].shell(f"{restore} --dry-run && {restore} --yes")
    pods.apply(values)
    for ordinal in range(3):
        pods.delete(ordinal)
    # The empty controllers are a majority, and must not form a cluster of their own while the restored one is late.
    for ordinal in (1, 2):
        pods.create(ordinal)
        pods.wait_for(ordinal, "startupProbe")
    pods.start(0)
    wait_until(lambda: voters(pods) == [0, 1, 2], "the quorum has its voters again")
    expect_equal(pods.pods[1].shell("ottla consume letters --offset start --num 1"), "hello\n", "the records")


def the_values_may_have_variables_providers_mechanisms_and_any_user(cluster):
    """None of these may collide with what the chart sets. The ids are those that OpenShift would assign."""
    password = "a${env:ZONE}${b:c}"
    variables = {"ZONE": "mine", "KAFKA_BOOTSTRAP_SERVERS": "localhost:9092", "KAFKA_NODE_ID": "7"}
    pods = StatefulSet(cluster, "own", SINGLE | {
        "sasl": SECURED["sasl"], "podSecurityContext": {"runAsUser": 1000680000, "runAsGroup": 0},
        "env": [{"name": name, "value": value} for name, value in variables.items()],
        "config": QUICK | {"config.providers": "env", "broker.rack": "${env:ZONE}", "listener.name.clients.sasl.enabled.mechanisms": "PLAIN",
                           "config.providers.env.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider"},
    }, {"users": {"node": password, "admin": password}}, zones={0: "a"})
    pods.start()
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "admin", "sasl.password": password}
    expect_served(pods.bootstrap | login)
    brokers = json.loads(pods.pods[0].shell("ottla broker list -o json -b localhost:9094 --command-config /run/ottla/client.properties"))
    expect_equal([(broker["id"], broker["rack"]) for broker in brokers], [(0, "mine")], "the brokers")


def tls_is_switched_on_by_a_restart_of_all_pods(cluster):
    secrets = {"certificate": certificate(cluster.home, "tls-ottla.streams.svc.cluster.local", 1)}
    pods = StatefulSet(cluster, "tls", {"config": QUICK}, secrets)
    pods.start()
    expect_served(pods.bootstrap)
    pods.apply({"tls": SECURED["tls"], "config": QUICK})
    for pod in pods.pods.values():
        pod.stop()
    pods.start()
    expect_kept(pods.bootstrap | {"security.protocol": "SSL", "ssl.ca.location": str(cluster.home / "ca.crt")})


def the_console_the_registry_and_the_proxy_get_services(cluster: Cluster) -> None:
    values = SINGLE | HTTP_SERVICES | {"config": QUICK}
    pods = StatefulSet(cluster, "web", values)
    pods.start()
    services = {found["metadata"]["name"]: found["spec"] for found in parse(render("web", values)) if found["kind"] == "Service"}
    for name, path in (("console", "/api/v1/session"), ("registry", "/subjects"), ("proxy", "/topics")):
        service = services[f"web-ottla-{name}"]
        expect(service["selector"].items() <= pods.template["metadata"]["labels"].items(), f"the service of the {name} selects no pod")
        expect_equal(get(pods.pods[0].address, service["ports"][0]["port"], path)[0], 200, f"the status of the {name}")
    request = urllib.request.Request(f"http://{pods.pods[0].address}:8082/consumers/readers", b'{"name": "one"}',
                                     {"Content-Type": "application/vnd.kafka.v2+json"})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=TIMEOUT_SECONDS) as response:
        expect_equal(json.load(response)["base_uri"], f"http://web-ottla-0.{pods.domain}:8082/consumers/readers/instances/one", "base_uri")


if __name__ == "__main__":
    enter_namespaces()
    run(pods_start_in_any_order_and_are_upgraded_under_load, a_pod_stays_while_another_is_down_or_lags_and_all_may_restart_at_once,
        the_quorum_is_recovered_in_pods_that_run_no_node, a_wrong_value_reaches_only_the_pod_that_is_replaced, one_controller_becomes_three,
        openshift_chooses_the_ids_unless_the_values_do, an_upgrade_that_cannot_work_is_refused_with_its_remedy,
        the_stores_key_is_rotated_and_the_cluster_is_restored_on_empty_volumes, pods_get_their_service_account_and_labels,
        tls_and_sasl_come_from_secrets, manifests_are_valid_and_wrong_values_are_refused,
        shellcheck_passes_the_scripts_of_the_image_and_the_chart, one_pod_with_tls_alone_serves_and_does_not_wait_to_stop,
        the_values_may_have_variables_providers_mechanisms_and_any_user, tls_is_switched_on_by_a_restart_of_all_pods,
        the_console_the_registry_and_the_proxy_get_services, the_store_and_the_backup_key_come_from_a_secret, side_by_side=4)
