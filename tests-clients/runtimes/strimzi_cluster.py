"""Stands in for Strimzi's Cluster Operator, which is not published as a package. It gives pods the files, secrets, mounts and probes
that Strimzi 1.2.0 gives them, and rolls them in its order.

A pod runs Ottla's image unchanged, or Kafka 4.3 as Strimzi's user on this machine's JVM.
"""

import json
import os
import shutil
import time
from dataclasses import dataclass, field
from pathlib import Path

import kubernetes_node
from confluent_kafka.admin import AdminClient, ConfigResource
from nodes import ROOT, expect, wait_until
from sandbox import attempt, built, call, work

NAME = "my-cluster"
CLUSTER_ID = "-FDlePzuRbCZpuXchPzrbA"
WAIT_SECONDS = 300
CONFIG = "/opt/kafka/custom-config/server.config"
PROVIDERS = "org.apache.kafka.common.config.provider"
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required ;"
RESOURCE_CONFIG = {"default.replication.factor": 3, "min.insync.replicas": 2, "offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}
START_KAFKA = f"""java=("$JAVA" -Xmx300m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dlog4j2.configurationFile=/log4j/log4j2.properties -cp '/jars/*')
"${{java[@]}}" kafka.tools.StorageTool format --cluster-id={CLUSTER_ID} --release-version=4.3-IV0 --config={CONFIG} --ignore-formatted &&
exec "${{java[@]}}" kafka.Kafka {CONFIG}"""


@dataclass
class Pool:
    roles: str
    ids: list[int]
    volumes: list[int] = field(default_factory=lambda: [0])
    metadata_volume: int = 0


class StrimziCluster:
    """A `Kafka` resource in a new namespace. Change its attributes, and call `roll`."""

    def __init__(self, cluster, namespace, image, *pools):
        self.cluster, self.namespace, self.image, self.pools = cluster, namespace, image, list(pools)
        self.config, self.security_context = dict(RESOURCE_CONFIG), {"fsGroup": 0}
        self.home, self.domain = cluster.home, f"{NAME}-kafka-brokers.{namespace}.svc"
        self.ca_generation = 0
        self.apply({"kind": "Namespace", "metadata": {"name": namespace}},
                   {"kind": "ServiceAccount", "metadata": {"name": f"{NAME}-kafka"}},
                   {"kind": "ConfigMap", "metadata": {"name": "api-ca"}, "data": {"ca.crt": (work() / "api/apiserver.crt").read_text()}},
                   {"kind": "ConfigMap", "metadata": {"name": "rack"}, "data": {"rack.id": "zone-a"}},
                   self.service("brokers", {}, publishNotReadyAddresses=True), self.service("bootstrap", {"broker": "true"}))
        self.new_ca()
        self.issue("operator", "/O=io.strimzi/CN=cluster-operator")
        cluster.teardown.follow(Path("/var/log/pods"), f"{namespace}_*/ottla/*.log")
        cluster.defer(self.remove)

    def remove(self):
        (self.home / "pods.log").write_text(attempt("kubectl", "-n", self.namespace, "describe", "pods").stdout)
        for node in self.nodes():
            (self.home / f"{self.pod(node)}.log").write_text(self.log(node))
        self.kubectl("delete", "pods", "--all", "--now")

    # The resources

    def kubectl(self, *arguments, **options):
        return call("kubectl", "--namespace", self.namespace, *arguments, **options)

    def apply(self, *documents):
        self.kubectl("apply", "--filename=-", input="\n".join(json.dumps({"apiVersion": "v1"} | it) for it in documents))

    def service(self, name, selector, **spec):
        """Without kube-proxy, each service is headless."""
        return {"kind": "Service", "metadata": {"name": f"{NAME}-kafka-{name}"},
                "spec": {"clusterIP": "None", "selector": {"strimzi.io/name": f"{NAME}-kafka"} | selector, "ports": [{"port": 9091}]} | spec}

    def pool_of(self, node):
        return next(pool for pool in self.pools if node in pool.ids)

    def nodes(self, role=""):
        """Controllers come first, as in Strimzi's roll."""
        pools = sorted(self.pools, key=lambda pool: "controller" not in pool.roles)
        return [node for pool in pools if role in pool.roles for node in pool.ids]

    def pod(self, node):
        return f"{NAME}-pool-{node}"

    def host(self, node):
        return f"{self.pod(node)}.{self.domain}"

    def new_ca(self):
        """Makes a CA that signs from now on, and that is trusted beside the earlier ones."""
        self.ca_generation += 1
        call("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/O=io.strimzi/CN=cluster-ca v{self.ca_generation}",
             "-addext", "keyUsage=keyCertSign", "-keyout", "ca.key", "-out", "ca.crt", cwd=self.home)
        with open(self.home / "trusted.crt", "a") as trusted:
            trusted.write((self.home / "ca.crt").read_text())
        bundle = (self.home / "trusted.crt").read_text()
        self.apply({"kind": "Secret", "metadata": {"name": f"{NAME}-trustbundle"}, "stringData": {"cluster-ca.crt": bundle, "clients-ca.crt": bundle}})

    def issue(self, name, subject, hosts=()):
        names = ["-addext", "subjectAltName=" + ",".join(f"DNS:{host}" for host in hosts)] if hosts else []
        call("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", subject, "-CA", "ca.crt", "-CAkey", "ca.key", *names,
             "-addext", "basicConstraints=CA:FALSE", "-keyout", f"{name}.key", "-out", f"{name}.crt", cwd=self.home)
        self.cluster.teardown.add_secrets((self.home / f"{name}.key").read_text().splitlines()[5])

    def issue_certificate(self, node):
        pod, bootstrap = self.pod(node), f"{NAME}-kafka-bootstrap"
        self.issue(pod, f"/O=io.strimzi/CN={NAME}-kafka", [self.host(node), bootstrap, f"{bootstrap}.{self.namespace}.svc"])
        self.apply({"kind": "Secret", "metadata": {"name": pod},
                    "stringData": {file: (self.home / file).read_text() for file in (f"{pod}.crt", f"{pod}.key")}})

    def server_config(self, node):
        pool, pod = self.pool_of(node), self.pod(node)
        is_broker = "broker" in pool.roles
        own = {"CONTROLPLANE-9090": "SSL"} if "controller" in pool.roles else {}
        own |= {"REPLICATION-9091": "SSL", "PLAIN-9092": "PLAINTEXT", "TLS-9093": "SASL_SSL", "MTLS-9094": "SSL"} if is_broker else {}
        protocols = {"CONTROLPLANE-9090": "SSL"} | own
        keys = {
            "node.id": node, "process.roles": pool.roles, "controller.listener.names": "CONTROLPLANE-9090",
            "controller.quorum.voters": ",".join(f"{voter}@{self.host(voter)}:9090" for voter in self.nodes("controller")),
            "metadata.log.dir": f"/var/lib/kafka/data-{pool.metadata_volume}/kafka-log{node}",
            "log.dirs": ",".join(f"/var/lib/kafka/data-{volume}/kafka-log{node}" for volume in pool.volumes),
            "listener.security.protocol.map": ",".join(f"{name}:{protocol}" for name, protocol in protocols.items()),
            "listeners": ",".join(f"{name}://0.0.0.0:{name[-4:]}" for name in own),
            "advertised.listeners": ",".join(f"{name}://{self.host(node)}:{name[-4:]}" for name in own),
            "sasl.enabled.mechanisms": "", "ssl.endpoint.identification.algorithm": "HTTPS",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": f"User:CN={NAME}-kafka,O=io.strimzi;User:CN=cluster-operator,O=io.strimzi",
            "metric.reporters": "org.apache.kafka.common.metrics.JmxReporter",
            "config.providers": "strimzienv,strimzisecrets" + ",strimzidir" * is_broker,
            "config.providers.strimzienv.class": f"{PROVIDERS}.EnvVarConfigProvider", "config.providers.strimzienv.param.allowlist.pattern": ".*",
            "config.providers.strimzisecrets.class": "io.strimzi.kafka.KubernetesSecretConfigProvider",
        }

        def secret(name, key):
            return f"${{strimzisecrets:{self.namespace}/{name}:{key}}}"

        for name, protocol in protocols.items():
            of_listener = {}
            if protocol != "PLAINTEXT":
                of_listener = {"ssl.keystore.certificate.chain": secret(pod, f"{pod}.crt"), "ssl.keystore.key": secret(pod, f"{pod}.key"), "ssl.keystore.type": "PEM"}
            if protocol == "SSL":
                cas = secret(f"{NAME}-trustbundle", "clients-ca.crt" if name.startswith("MTLS") else "cluster-ca.crt")
                of_listener |= {"ssl.truststore.certificates": cas, "ssl.truststore.type": "PEM", "ssl.client.auth": "required"}
            if protocol == "SASL_SSL":
                of_listener |= {"sasl.enabled.mechanisms": "SCRAM-SHA-512", "scram-sha-512.sasl.jaas.config": SCRAM}
            keys |= {f"listener.name.{name.lower()}.{key}": value for key, value in of_listener.items()}

        if is_broker:
            keys |= {"inter.broker.listener.name": "REPLICATION-9091", "broker.rack": "${strimzidir:/opt/kafka/init:rack.id}",
                     "config.providers.strimzidir.class": f"{PROVIDERS}.DirectoryConfigProvider", "config.providers.strimzidir.param.allowed.paths": "/opt/kafka"}
        return {key: str(value) for key, value in (keys | self.config).items()}

    def write_config_map(self, node):
        text = "".join(f"{key}={value}\n" for key, value in self.server_config(node).items())
        self.apply({"kind": "ConfigMap", "metadata": {"name": self.pod(node)},
                    "data": {"server.config": text, "cluster.id": CLUSTER_ID, "metadata.version": "4.3-IV0", "log4j2.properties": "rootLogger.level=INFO\n"}})

    def create_pod(self, node):
        pool, pod = self.pool_of(node), self.pod(node)
        account = [{"serviceAccountToken": {"path": "token"}}, {"configMap": {"name": "api-ca"}},
                   {"downwardAPI": {"items": [{"path": "namespace", "fieldRef": {"fieldPath": "metadata.namespace"}}]}}]
        mounts = {f"/var/lib/kafka/data-{volume}": {"persistentVolumeClaim": {"claimName": f"data-{volume}-{pod}"}} for volume in pool.volumes}
        claims = [{"kind": "PersistentVolumeClaim", "metadata": {"name": it["persistentVolumeClaim"]["claimName"]},
                   "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}} for it in mounts.values()]
        mounts |= {"/var/run/secrets/kubernetes.io/serviceaccount": {"projected": {"sources": account}},
                   "/tmp": {"emptyDir": {"medium": "Memory", "sizeLimit": "5Mi"}}, "/opt/kafka/custom-config/": {"configMap": {"name": pod}},
                   "/opt/kafka/init": {"configMap": {"name": "rack"}}, "/mnt/bucket": {"hostPath": {"path": str(self.bucket())}}}
        # Kafka ignores the last variable, and so must Ottla.
        variables = {"KAFKA_CLUSTER_NAME": NAME, "KAFKA_JMX_EXPORTER_ENABLED": "true", "KUBERNETES_SERVICE_HOST": kubernetes_node.ADDRESS,
                     "KUBERNETES_SERVICE_PORT": "6443", "KAFKA_LOG_DIRS": "/tmp/lost"}

        if self.image == "ottla":
            probes = {f"{kind}Probe": {"exec": {"command": [f"/opt/kafka/kafka_{kind}.sh"]}, "initialDelaySeconds": 1, "periodSeconds": period, "timeoutSeconds": 5}
                      for kind, period in (("liveness", 10), ("readiness", 2))}
            container = {"args": ["/opt/kafka/kafka_run.sh"]} | probes
        else:
            java = Path(shutil.which("java")).resolve()
            of_machine = {"/jars": os.environ["KAFKA_JARS"], "/log4j": ROOT / "tests-clients/takeover", "/libraries": libraries_directory()}
            of_machine |= {str(path): path for path in (java.parents[1], *Path("/etc").glob("java-*"))}
            mounts |= {path: {"hostPath": {"path": str(source)}} for path, source in of_machine.items()}
            variables |= {"JAVA": str(java), "LD_LIBRARY_PATH": "/libraries"}
            container = {"args": ["bash", "-c", START_KAFKA], "securityContext": {"runAsUser": 1001},
                         "readinessProbe": {"tcpSocket": {"port": 9091 if "broker" in pool.roles else 9090}, "periodSeconds": 2}}

        container |= {"name": self.image, "image": ottla_image(), "imagePullPolicy": "Never",
                      "env": [{"name": name, "value": value} for name, value in variables.items()],
                      "volumeMounts": [{"name": f"volume-{index}", "mountPath": path} for index, path in enumerate(mounts)]}
        self.apply(*claims, {
            "kind": "Pod", "metadata": {"name": pod, "labels": {"strimzi.io/name": f"{NAME}-kafka", "broker": str("broker" in pool.roles).lower()}},
            "spec": {"hostname": pod, "subdomain": f"{NAME}-kafka-brokers", "serviceAccountName": f"{NAME}-kafka", "automountServiceAccountToken": False,
                     "securityContext": self.security_context, "terminationGracePeriodSeconds": 30, "containers": [container],
                     "volumes": [{"name": f"volume-{index}"} | source for index, source in enumerate(mounts.values())]}})

    def bucket(self):
        (path := work() / f"bucket-of-{self.namespace}").mkdir(exist_ok=True)
        path.chmod(0o777)
        return path

    # What the operator does

    def start(self, *nodes):
        for node in nodes or self.nodes():
            self.issue_certificate(node)
            self.write_config_map(node)
            self.create_pod(node)
        for node in nodes or self.nodes():
            self.wait_until_ready(node)

    def replace(self, node):
        self.write_config_map(node)
        self.kubectl("delete", "pod", self.pod(node))
        self.create_pod(node)

    def roll(self, *nodes):
        for node in nodes or self.nodes():
            wait_until(lambda node=node: self.keeps_min_isr_without(node), f"node {node} may be restarted", WAIT_SECONDS)
            self.replace(node)
            self.wait_until_ready(node)

    def keeps_min_isr_without(self, node):
        topics = self.admin().list_topics(timeout=30).topics.values()
        partitions = [partition for topic in topics for partition in topic.partitions.values() if node in partition.replicas]
        return all(len(set(partition.isrs) - {node}) >= RESOURCE_CONFIG["min.insync.replicas"] for partition in partitions)

    def config_differences(self, node):
        """The keys of Kafka's for which Strimzi would reconfigure or restart a broker at each reconciliation."""
        admin, desired = self.admin(), self.server_config(node)
        [described] = (future.result(30) for future in admin.describe_configs([ConfigResource("broker", str(node))]).values())
        ignored = ("advertised.listeners", "authorizer.", "broker.id", "broker.rack", "config.providers.", "controller.quorum.", "listener.name.", "ottla.", "super.users")
        names = {name for name, entry in described.items() if not entry.is_default} | set(desired)
        return {name for name in names if not name.startswith(ignored) and (name not in described or described[name].value != desired.get(name))}

    # Looking at it

    def client(self):
        """The settings of the operator's own client."""
        return {"bootstrap.servers": f"{NAME}-kafka-bootstrap.{self.namespace}.svc:9091", "security.protocol": "SSL", "log_level": 0,
                "ssl.ca.location": str(self.home / "trusted.crt"), "socket.connection.setup.timeout.ms": 3000,
                "ssl.certificate.location": str(self.home / "operator.crt"), "ssl.key.location": str(self.home / "operator.key")}

    def admin(self):
        return AdminClient(self.client())

    def status(self, node):
        return json.loads(self.kubectl("get", "pod", self.pod(node), "--output=json"))["status"].get("containerStatuses", [{}])[0]

    def wait_until_ready(self, node):
        def is_ready():
            time.sleep(1)
            status = self.status(node)
            expect(status.get("restartCount", 0) < 2, f"pod {node} does not start: {self.log(node)[-1500:]}" if status.get("restartCount") else "")
            return status.get("ready")

        wait_until(is_ready, f"pod {node} is ready", WAIT_SECONDS)

    def wait_for_refusal(self, node, text):
        wait_until(lambda: self.status(node).get("restartCount", 0) > 0, f"pod {node} fails", WAIT_SECONDS)
        wait_until(lambda: text in self.log(node), f"the log of pod {node} has '{text}'")

    def log(self, node):
        return attempt("kubectl", "-n", self.namespace, "logs", self.pod(node)).stdout

    def shell(self, node, line):
        return self.kubectl("exec", self.pod(node), "--", "sh", "-c", line)

    def debug(self, node, *command):
        """Runs a command of Ottla's image beside a pod's container, as the manual does. Returns its exit code and its output."""
        def pod():
            return json.loads(self.kubectl("get", "pod", self.pod(node), "--output=json"))

        own, name = pod()["spec"]["containers"][0], f"debug-{time.monotonic_ns()}"
        (profile := self.home / "like-kafka.json").write_text(json.dumps({key: own[key] for key in ("env", "volumeMounts")}))
        self.kubectl("debug", self.pod(node), f"--container={name}", "--profile=baseline", f"--custom={profile}", f"--image={ottla_image()}", "--", *command)

        def end():
            return next((it["state"].get("terminated") for it in pod()["status"].get("ephemeralContainerStatuses", []) if it["name"] == name), None)

        return wait_until(end, f"{command} has ended", WAIT_SECONDS)["exitCode"], self.kubectl("logs", self.pod(node), f"--container={name}")

    def directory(self, node, volume=0):
        """A log directory, as this machine sees it."""
        name = self.kubectl("get", "pvc", f"data-{volume}-{self.pod(node)}", "--output=jsonpath={.spec.volumeName}")
        return work() / "volumes" / name / f"kafka-log{node}"


def ottla_image():
    return "docker.io/library/ottla:" + built("*.oci.tar").name.split("-")[1]


def libraries_directory():
    return Path(next(line.split()[-1] for line in Path("/proc/self/maps").read_text().splitlines() if "/libc.so" in line)).parent
