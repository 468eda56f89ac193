"""Makes Kubernetes act like OpenShift towards a chart.

It gets the API group by which charts recognize OpenShift. In one namespace it gets the rules of the security context constraint
restricted-v2 that go beyond the Pod Security level `restricted`: the ids are assigned from a range, and others are refused.
"""

import json

from kubernetes_node import create
from nodes import Cluster, wait_until
from sandbox import attempt, call

FIRST_ID = 1_000_680_000
ADMISSION = "admissionregistration.k8s.io"
CONSTRAINTS = "securitycontextconstraints.security.openshift.io"


def enforce(cluster: Cluster, namespace: str) -> None:
    """The API group is removed when the scenario ends."""
    create({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": CONSTRAINTS}, "spec": {
        "group": "security.openshift.io", "scope": "Cluster", "names": {"kind": "SecurityContextConstraints", "plural": "securitycontextconstraints"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}]}})
    cluster.defer(lambda: call("kubectl", "delete", "customresourcedefinition", CONSTRAINTS))
    assigned = [{"patchType": "JSONPatch", "jsonPatch": {"expression": (
        f"has(object.spec.securityContext.{field}) ? [] : [JSONPatch{{op: 'add', path: '/spec/securityContext/{field}', value: {FIRST_ID}}}]"
    )}} for field in ("fsGroup", "runAsUser")]
    allowed = [{"expression": f"object.spec.securityContext.{field} == {FIRST_ID}"} for field in ("fsGroup", "runAsUser")]
    allowed.append({"expression": "object.spec.containers.all(container, !has(container.securityContext.runAsUser))"})
    new_pods = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
                "resourceRules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}]}
    for kind, version, policy, binding in (
        ("MutatingAdmissionPolicy", "v1beta1", {"mutations": assigned, "reinvocationPolicy": "Never"}, {}),
        ("ValidatingAdmissionPolicy", "v1", {"validations": allowed}, {"validationActions": ["Deny"]}),
    ):
        common = {"apiVersion": f"{ADMISSION}/{version}", "metadata": {"name": "restricted-v2"}}
        create(common | {"kind": kind, "spec": policy | {"matchConstraints": new_pods, "failurePolicy": "Fail"}},
               common | {"kind": f"{kind}Binding", "spec": binding | {"policyName": "restricted-v2"}})

    def admission(**ids: int) -> str:
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "probe"}, "spec": {
            "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}, **ids},
            "containers": [{"name": "probe", "image": "probe", "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}}]}}
        done = attempt("kubectl", "-n", namespace, "create", "--dry-run=server", "--output=json", "--filename=-", input=json.dumps(pod))
        return done.stdout + done.stderr

    wait_until(lambda: f'"runAsUser": {FIRST_ID}' in admission(), "a pod is assigned its user")
    wait_until(lambda: "restricted-v2" in admission(runAsUser=1000), "a pod with the user 1000 is refused")
    wait_until(lambda: "security.openshift.io/v1" in call("kubectl", "api-versions"), "the API group is served")
