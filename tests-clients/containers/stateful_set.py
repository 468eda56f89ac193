"""A stand-in for Kubernetes, which runs the pods of the rendered chart with their volumes, probes and hooks.

The variable CONTAINER_TOOLS names the directory that has helm, and VALIDATOR a virtual environment with kubernetes-validate.
"""

import json
import os
import re
from pathlib import Path
from typing import Any

from clients import get
from engine import Container, Network, call, work
from nodes import expect, expect_equal

READ_YAML = "import json, sys, yaml; json.dump(list(yaml.safe_load_all(sys.stdin)), sys.stdout)"


def helm(*arguments):
    return [Path(os.environ["CONTAINER_TOOLS"]) / "helm", *arguments, next(work().glob("ottla-*.tgz")), "--values", "-"]


def render(release, values, *options):
    return call(*helm("template", "--namespace", "streams", *options, release), input=json.dumps(values))


def parse(manifests: str) -> list[dict[str, Any]]:
    return list(json.loads(call(Path(os.environ["VALIDATOR"]) / "bin/python", "-c", READ_YAML, input=manifests)))


def by_kind(manifests):
    """Of the services, this has only the headless one."""
    return {found["kind"]: found for found in parse(manifests) if found["kind"] != "Service" or "clusterIP" in found["spec"]}


class StatefulSet:
    def __init__(self, cluster, release, values, secrets=None, zones=None):
        """`zones` maps ordinals to the zones of their Kubernetes nodes."""
        self.network, self.release, self.zones = Network(cluster), release, zones or {}
        self.pods, self.hooks = {}, {}
        self.secrets = {name: self.network.directory(name, files) for name, files in (secrets or {}).items()}
        cluster.teardown.add_secrets(*(secrets or {}).get("users", {}).values())
        self.apply(values)

    def apply(self, values):
        """Renders the chart. Running pods keep their old template."""
        objects = by_kind(render(self.release, values))
        service = objects["Service"]
        self.name, self.spec = objects["StatefulSet"]["metadata"]["name"], objects["StatefulSet"]["spec"]
        self.template = self.spec["template"]
        [self.container] = self.template["spec"]["containers"]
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
        fields = {"metadata.name": name, "metadata.labels['topology.kubernetes.io/zone']": self.zones.get(ordinal, "")}
        fields |= {f"metadata.annotations['{key}']": text for key, text in self.template["metadata"]["annotations"].items()}
        sources = {claim["metadata"]["name"]: self.network.volume(f"{claim['metadata']['name']}-{name}")
                   for claim in self.spec["volumeClaimTemplates"]}
        for volume in pod["volumes"]:
            match volume:
                case {"downwardAPI": {"items": items}}:
                    files = {item["path"]: fields[item["fieldRef"]["fieldPath"]] for item in items}
                    sources[volume["name"]] = self.network.directory(f"fields-{os.urandom(4).hex()}", files)
                case {"secret": {"secretName": source}}:
                    sources[volume["name"]] = self.secrets[source]
                case {"emptyDir": _}:
                    sources[volume["name"]] = self.network.volume(f"empty-{os.urandom(4).hex()}")
        variables = {}
        for given in self.container["env"]:
            # Server-side apply, which Helm 4 uses, refuses that.
            expect(given["name"] not in variables, f"the variable {given['name']} occurs twice")
            variables[given["name"]] = (re.sub(r"\$\((\w+)\)", lambda reference: variables[reference[1]], given["value"])
                                        if "value" in given else fields[given["valueFrom"]["fieldRef"]["fieldPath"]])
        self.hooks[ordinal] = self.container.get("lifecycle")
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
        if hooks := self.hooks[ordinal]:
            self.pods[ordinal].run_hook(hooks["preStop"]["exec"]["command"])
        self.pods[ordinal].stop()

    def roll(self, after_each, *ordinals):
        """Replaces these pods or all, from the highest ordinal down. Like Kubernetes, it waits only for the pod that it has replaced."""
        for ordinal in sorted(ordinals or self.pods, reverse=True):
            self.delete(ordinal)
            self.create(ordinal)
            self.wait_for(ordinal, "readinessProbe")
            after_each()
