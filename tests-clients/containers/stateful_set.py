"""A stand-in for Kubernetes, which runs the pods of the rendered chart with their volumes, probes and hooks.

The variable CONTAINER_TOOLS names the directory that has helm, and VALIDATOR a virtual environment with kubernetes-validate.
"""

import json
import os
from pathlib import Path

from clients import get
from engine import Container, Network, call, work
from nodes import expect, expect_equal

READ_YAML = "import json, sys, yaml; json.dump(list(yaml.safe_load_all(sys.stdin)), sys.stdout)"


def helm(*arguments):
    return [Path(os.environ["CONTAINER_TOOLS"]) / "helm", *arguments, next(work().glob("ottla-*.tgz")), "--values", "-"]


def render(release, values):
    return call(*helm("template", "--namespace", "streams", release), input=json.dumps(values))


class StatefulSet:
    def __init__(self, cluster, release, values, secrets=None):
        self.network, self.release, self.pods = Network(cluster), release, {}
        self.secrets = {name: self.network.directory(name, files) for name, files in (secrets or {}).items()}
        self.apply(values)

    def apply(self, values):
        """Renders the chart. Running pods keep their old template."""
        python = Path(os.environ["VALIDATOR"]) / "bin/python"
        objects = {found["kind"]: found for found in json.loads(call(python, "-c", READ_YAML, input=render(self.release, values)))}
        service, config = objects["Service"], objects["ConfigMap"]
        self.name, self.spec = objects["StatefulSet"]["metadata"]["name"], objects["StatefulSet"]["spec"]
        self.template = self.spec["template"]
        [self.container] = self.template["spec"]["containers"]
        self.config_maps = {config["metadata"]["name"]: self.network.directory("config", config["data"])}
        self.domain = f"{service['metadata']['name']}.{service['metadata']['namespace']}.svc.cluster.local"
        self.bootstrap = {"bootstrap.servers": f"{self.domain}:9092"}
        # This class starts all pods at once, and names them in DNS whether or not they are ready. Kubernetes does so only if:
        expect_equal((self.spec["podManagementPolicy"], service["spec"]["publishNotReadyAddresses"], service["spec"]["clusterIP"]),
                     ("Parallel", True, "None"), "the policy and the service")
        expect_equal(self.spec["serviceName"], service["metadata"]["name"], "the StatefulSet's service")
        for selector in (service["spec"]["selector"], objects["PodDisruptionBudget"]["spec"]["selector"]["matchLabels"]):
            expect(selector.items() <= self.template["metadata"]["labels"].items(), f"{selector} selects no pod")

    def create(self, ordinal):
        """Starts a pod, which gets a new address and its old volume."""
        name, pod = f"{self.name}-{ordinal}", self.template["spec"]
        sources = {claim["metadata"]["name"]: self.network.volume(f"{claim['metadata']['name']}-{name}")
                   for claim in self.spec["volumeClaimTemplates"]}
        for volume in pod["volumes"]:
            match volume:
                case {"configMap": {"name": source}}:
                    sources[volume["name"]] = self.config_maps[source]
                case {"secret": {"secretName": source}}:
                    sources[volume["name"]] = self.secrets[source]
                case {"emptyDir": _}:
                    sources[volume["name"]] = self.network.volume(f"empty-{os.urandom(4).hex()}")
        fields = {"metadata.name": name}
        variables = {given["name"]: given["value"] if "value" in given else fields[given["valueFrom"]["fieldRef"]["fieldPath"]]
                     for given in self.container["env"]}
        mounts = {mount["mountPath"]: sources[mount["name"]] for mount in self.container["volumeMounts"]}
        self.pods[ordinal] = Container(self.network, name, variables, mounts,
                                       user=(pod["securityContext"]["runAsUser"], pod["securityContext"]["runAsGroup"]),
                                       is_read_only=self.container["securityContext"]["readOnlyRootFilesystem"])
        self.network.set_name(f"{name}.{self.domain}", [self.pods[ordinal].address], also_for_clients=True)
        self.network.set_name(self.domain, [other.address for other in self.pods.values()], also_for_clients=True)
        return self.pods[ordinal].start(self.container["command"])

    def passes(self, ordinal, probe):
        request = self.container[probe]["httpGet"]
        [port] = [port["containerPort"] for port in self.container["ports"] if port["name"] == request["port"]]
        return get(self.pods[ordinal].address, port, request["path"])[0] == 200

    def wait_for(self, ordinal, probe):
        self.pods[ordinal].wait_until(lambda: self.passes(ordinal, probe), f"passes its {probe}")

    def start(self, *ordinals):
        """Creates these pods or all, and waits until every pod is ready."""
        for ordinal in ordinals or range(self.spec["replicas"]):
            self.create(ordinal)
        for ordinal in self.pods:
            for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
                self.wait_for(ordinal, probe)

    def delete(self, ordinal):
        self.pods[ordinal].run_hook(self.container["lifecycle"]["preStop"]["exec"]["command"])
        self.pods[ordinal].stop()

    def roll(self, after_each):
        """Replaces the pods from the highest ordinal down. Like Kubernetes, it waits only for the pod that it has replaced."""
        for ordinal in sorted(self.pods, reverse=True):
            self.delete(ordinal)
            self.create(ordinal)
            self.wait_for(ordinal, "readinessProbe")
            after_each()
