"""The Helm chart on a kubelet, operated by the steps of docs/containers.md."""

import json
from pathlib import Path
from typing import Any

import kubernetes_node
import openshift_rules
from chart_checks import QUICK, SECURED, certificate
from clients import Writer, describe, expect_kept, expect_served
from nodes import REPLACED_DISK, Cluster, expect, expect_equal, run, wait_until
from sandbox import HOST_NAME, attempt, built, call

WAIT_SECONDS = 300
PODS = "--selector=app.kubernetes.io/instance=ottla"
CONFIG = "--config=/run/ottla/server.properties"


class Release:
    """The release `ottla` in a new namespace with the Pod Security level `restricted`. Its state is kept if the scenario fails."""

    def __init__(self, cluster: Cluster, namespace: str) -> None:
        self.cluster, self.namespace, self.domain = cluster, namespace, f"ottla.{namespace}.svc.cluster.local"
        self.client: dict[str, str] = {"bootstrap.servers": f"{self.domain}:9092"}
        self.helm = ["helm", "--namespace", namespace, f"--timeout={WAIT_SECONDS}s"]
        kubernetes_node.create({"apiVersion": "v1", "kind": "Namespace",
                                "metadata": {"name": namespace, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
        # How often the scenario has killed the container of each pod.
        self.kills: dict[int, int] = {}
        cluster.teardown.follow(Path("/var/log/pods"), f"{namespace}_ottla-*/*/*.log")
        cluster.defer(self.remove)
        cluster.defer(self.note_exits)

    def note_exits(self) -> None:
        for ordinal in self.pods():
            status = self.container(ordinal)
            if status.get("restartCount", 0) > self.kills.get(ordinal, 0):
                self.cluster.teardown.note_unexpected_exit(f"pod {ordinal}", status["lastState"])

    def remove(self) -> None:
        for name, *command in (("pods", "describe", "pods,statefulsets"), ("nodes", "logs", PODS, "--prefix", "--tail=-1")):
            (self.cluster.home / f"{name}.log").write_text(attempt("kubectl", "-n", self.namespace, *command).stdout)
        self.kubectl("delete", "statefulset", "--all")
        self.kubectl("delete", "pods", "--all", "--now")

    def kubectl(self, *arguments: object) -> str:
        return call("kubectl", "--namespace", self.namespace, *arguments)

    def install(self, values: dict[str, object] | None = None) -> None:
        # The default requests would not fit on a small machine.
        own = {"config": QUICK, "resources": {"requests": {"cpu": "10m", "memory": "64Mi"}}}
        call(*self.helm, "install", "ottla", built("*.tgz"), "--values=-", input=json.dumps(own | (values or {})))
        self.wait_for_rollout()

    def install_secured(self) -> None:
        files = certificate(self.cluster.home, self.domain, 1)
        self.kubectl("create", "secret", "generic", "certificate", *(f"--from-file={path}" for path in files.values()))
        self.kubectl("create", "secret", "generic", "users", "--from-literal=node=of-node", "--from-literal=admin=of-admin")
        self.client |= {"security.protocol": "SASL_SSL", "ssl.ca.location": str(files["ca.crt"]), "sasl.mechanism": "PLAIN",
                        "sasl.username": "admin", "sasl.password": "of-admin"}
        self.cluster.teardown.add_secrets("of-node", "of-admin")
        self.install(SECURED)

    def upgrade_command(self, setting: str) -> list[object]:
        return [*self.helm, "upgrade", "ottla", built("*.tgz"), "--reuse-values", "--set", setting]

    def upgrade(self, setting: str) -> None:
        call(*self.upgrade_command(setting))

    def wait_for_rollout(self) -> None:
        self.kubectl("rollout", "status", "statefulset/ottla", f"--timeout={WAIT_SECONDS}s")

    def pods(self) -> dict[int, Any]:
        return {int(pod["metadata"]["name"].rpartition("-")[2]): pod for pod in json.loads(self.kubectl("get", "pods", "--output=json"))["items"]}

    def uids(self) -> dict[int, str]:
        return {ordinal: pod["metadata"]["uid"] for ordinal, pod in self.pods().items()}

    def container(self, ordinal: int) -> dict[str, Any]:
        """The status of a pod's container, which is empty until there is one."""
        return self.pods().get(ordinal, {}).get("status", {}).get("containerStatuses", [{}])[0]

    def shell(self, ordinal: int, line: str) -> str:
        return self.kubectl("exec", f"ottla-{ordinal}", "--", "sh", "-c", line)

    def brokers(self, field: str) -> list[object]:
        return [broker[field] for broker in json.loads(self.shell(0, "ottla broker list -o json"))]

    def wait_until_healthy(self) -> None:
        health = ["kubectl", "-n", self.namespace, "exec", "ottla-0", "--", "ottla", "cluster", "health"]
        wait_until(lambda: attempt(*health).returncode == 0, "a command in a pod finds the cluster healthy")


def an_upgrade_under_a_producer_loses_and_repeats_nothing(cluster: Cluster) -> None:
    release = Release(cluster, "upgrade")
    release.install()
    expect_served(release.client)
    writer, before = Writer(cluster, release.client), release.uids()
    writer.wait_for_progress()
    release.upgrade(r"config.num\.partitions=5")

    def is_replaced() -> bool:
        pods = release.pods().values()
        serving = [pod for pod in pods if "deletionTimestamp" not in pod["metadata"] and pod["status"]["phase"] == "Running"]
        expect(len(serving) >= 2, "the upgrade has stopped two pods at once")
        return not set(before.values()) & {pod["metadata"]["uid"] for pod in pods}

    wait_until(is_replaced, "all pods are replaced", WAIT_SECONDS)
    release.wait_for_rollout()
    writer.finish()
    expect_equal(len(wait_until(lambda: describe(release.client | {"allow.auto.create.topics": True}, "new").topics["new"].partitions,
                                "the topic is created")), 5, "the partitions of a topic after the upgrade")


def a_wrong_value_reaches_only_the_pod_that_is_replaced_and_is_rolled_back(cluster: Cluster) -> None:
    release = Release(cluster, "wrong")
    release.install()
    writer, before = Writer(cluster, release.client), release.uids()
    release.upgrade(r"config.num\.partitions=six")
    # The second restart has a backoff, in which the kubelet also refreshes the files of the old pods.
    wait_until(lambda: release.container(2).get("restartCount", 0) >= 2, "the new pod fails in a loop", WAIT_SECONDS)
    expect("num.partitions=six" in release.kubectl("logs", "ottla-2"), "the pod's log does not name the wrong value")
    writer.wait_for_progress()
    release.kills[1] = 1
    cluster.may_set_aside = True
    call("ctr", "--namespace=k8s.io", "tasks", "kill", "--signal=SIGKILL", release.container(1)["containerID"].rpartition("/")[2])
    wait_until(lambda: (status := release.container(1))["restartCount"] == 1 and status["ready"], "the old pod is back", WAIT_SECONDS)
    writer.wait_for_progress()
    call(*release.helm, "rollback", "ottla")
    release.wait_for_rollout()
    expect_equal([release.uids()[ordinal] for ordinal in (0, 1)], [before[0], before[1]], "the pods that had the right value")
    writer.finish()


def zones_become_racks_and_a_fourth_broker_comes_and_goes(cluster: Cluster) -> None:
    """The only Kubernetes node changes its zone."""
    def move_to(zone: str) -> None:
        call("kubectl", "label", "--overwrite", "node", HOST_NAME, f"topology.kubernetes.io/zone={zone}")

    release = Release(cluster, "zones")
    move_to("a")
    release.install()
    writer = Writer(cluster, release.client)
    move_to("b")
    release.kubectl("delete", "pod", "ottla-2")
    wait_until(lambda: release.container(2).get("ready"), "the third pod is back", WAIT_SECONDS)
    before = release.uids()
    release.upgrade("replicas=4")
    release.wait_for_rollout()
    wait_until(lambda: release.brokers("rack") == ["a", "a", "b", "b"], "the zones are the racks")
    release.shell(0, "ottla topic create spread --partitions 4")
    partitions = wait_until(lambda: describe(release.client, "spread").topics["spread"].partitions, "the topic is known").values()
    expect(any(3 in partition.replicas for partition in partitions), "the fourth broker has nothing to drain")

    release.shell(0, "ottla broker drain 3 --yes && ottla broker remove 3 --yes --no-wait")
    release.upgrade("replicas=3")
    wait_until(lambda: release.uids() == before, "the fourth pod is gone, and the others have stayed")
    wait_until(lambda: release.brokers("id") == [0, 1, 2], "the fourth broker is unregistered")
    release.wait_until_healthy()
    writer.finish()


def volumes_are_enlarged_without_a_restart(cluster: Cluster) -> None:
    """The volumes are directories, so only the claims and the StatefulSet change."""
    release = Release(cluster, "volumes")
    release.install()
    writer, before = Writer(cluster, release.client), release.uids()
    refused = attempt(*release.upgrade_command("storage.size=40Gi"))
    expect(refused.returncode != 0 and "delete statefulset ottla --cascade=orphan" in refused.stderr, f"the upgrade alone gives {refused}")
    for ordinal in before:
        release.kubectl("patch", "pvc", f"data-ottla-{ordinal}", "--patch", json.dumps({"spec": {"resources": {"requests": {"storage": "40Gi"}}}}))
    release.kubectl("delete", "statefulset", "ottla", "--cascade=orphan")
    release.upgrade("storage.size=40Gi")
    release.wait_for_rollout()
    size = "--output=jsonpath={.spec.volumeClaimTemplates[0].spec.resources.requests.storage}"
    expect_equal(release.kubectl("get", "statefulset/ottla", size), "40Gi", "the size of new claims")
    expect_equal(release.uids(), before, "the pods")
    writer.finish()


def the_quorum_of_secured_pods_is_recovered_after_two_volumes_are_lost(cluster: Cluster) -> None:
    release = Release(cluster, "recovery")
    release.install_secured()
    expect_served(release.client)
    release.wait_until_healthy()
    cluster_id = describe(release.client).cluster_id
    cluster.may_set_aside = True
    cluster.expect_errors(*REPLACED_DISK)
    # A claim is removed once no pod uses it, and the new pod gets a new one.
    release.kubectl("delete", "pvc", "data-ottla-1", "data-ottla-2", "--wait=false")
    release.kubectl("delete", "pods", "ottla-1", "ottla-2", "--now")
    readiness = ["kubectl", "-n", release.namespace, "exec", "ottla-1", "--", "sh", "-c", r"printf 'GET /health/ready HTTP/1.0\r\n\r\n' | nc -w 5 127.0.0.1 9644"]
    wait_until(lambda: "ottla quorum recover" in attempt(*readiness).stdout, "a pod with an empty volume names the remedy", WAIT_SECONDS)

    release.upgrade("repair=true")
    release.kubectl("delete", "pods", PODS)
    release.wait_for_rollout()
    wait_until(lambda: "does not run" in release.kubectl("logs", "ottla-0"), "the pod has written its configuration")
    release.shell(0, f"ottla log verify /var/lib/kafka/data/log && ottla quorum recover {CONFIG} --dry-run && ottla quorum recover {CONFIG} --yes")
    # A pod with a new volume may have copied the metadata log before the leader resigned.
    for ordinal in (1, 2):
        wait_until(lambda pod=f"ottla-{ordinal}": "does not run" in release.kubectl("logs", pod), "the pod has written its configuration")
        release.shell(ordinal, f"ottla quorum rejoin {CONFIG}")
    release.upgrade("repair=false")
    release.kubectl("delete", "pods", PODS)
    release.wait_for_rollout()
    wait_until(lambda: release.brokers("voter") == [True] * 3, "the quorum has its voters again")
    expect_equal(describe(release.client).cluster_id, cluster_id, "the cluster id")
    expect_kept(release.client)
    expect_served(release.client, "afterwards")


def it_installs_under_the_rules_of_openshift(cluster: Cluster) -> None:
    release = Release(cluster, "openshift")
    openshift_rules.enforce(cluster, release.namespace)
    release.install_secured()
    expect_equal(release.shell(0, "id -u"), f"{openshift_rules.FIRST_ID}\n", "the user of a pod")
    expect_served(release.client)
    expect_equal(release.shell(1, "ottla consume letters --offset start --num 1"), "hello\n", "what a command in a secured pod reads")


if __name__ == "__main__":
    kubernetes_node.start()
    run(an_upgrade_under_a_producer_loses_and_repeats_nothing, a_wrong_value_reaches_only_the_pod_that_is_replaced_and_is_rolled_back,
        zones_become_racks_and_a_fourth_broker_comes_and_goes, volumes_are_enlarged_without_a_restart,
        the_quorum_of_secured_pods_is_recovered_after_two_volumes_are_lost, it_installs_under_the_rules_of_openshift, side_by_side=1)
