"""One node of Kubernetes in the sandbox: etcd, the control plane, a kubelet with containerd, and CoreDNS.

It has Ottla's image and local volumes. It has no kube-proxy, which headless services do not need, and enforces no limits of memory or CPU.
"""

import json
import os
import secrets
import tarfile
from pathlib import Path

import sandbox
from sandbox import HOST_NAME, Daemon, built, call, work

ADDRESS, PODS = "10.88.0.1", "10.88.0.0/24"
VOLUMES = 40
SANDBOX_IMAGE = "docker.io/library/pause:1"


def write(name: str, document: object) -> Path:
    path = work() / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(document))
    return path


def create(*documents: object) -> None:
    call("kubectl", "create", "--filename=-", input="\n".join(map(json.dumps, documents)))


def start() -> None:
    """Enters the sandbox, and returns when pods can run."""
    sandbox.enter("chart,image")
    # The kubelet and the network plugins have fixed paths there.
    for directory in ("/var/lib", "/var/log"):
        sandbox.discard_writes(directory)
    call("ip", "-batch", "-", input=f"link add pods address 02:00:00:00:00:01 type bridge\naddress add {ADDRESS}/24 dev pods\nlink set pods up")
    api_server = start_api_server()
    start_containerd()
    api_server.wait_for("kubectl", "get", "--raw=/readyz")
    control = ["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"]
    # On a busy machine the node must not be taken for lost.
    Daemon("kube-controller-manager", *control, "--service-account-private-key-file=accounts.key", "--node-monitor-grace-period=10m",
           f"--flex-volume-plugin-dir={work()}/volume-plugins",
           "--controllers=disruption,endpointslice,garbagecollector,namespace,nodelifecycle,persistentvolume-binder,pvc-protection,"
           "serviceaccount,statefulset")
    Daemon("kube-scheduler", *control)
    kubelet = start_kubelet()
    (work() / "Corefile").write_text(f". {{\n bind {ADDRESS}\n kubernetes cluster.local {{\n  kubeconfig {work()}/kubeconfig test\n }}\n}}\n")
    Daemon("coredns")
    Path("/etc/resolv.conf").write_text(f"nameserver {ADDRESS}\n")
    create_volumes()
    kubelet.wait_for("kubectl", "wait", "--for=condition=Ready", f"node/{HOST_NAME}", "--timeout=10s")


def start_api_server() -> Daemon:
    token = secrets.token_hex()
    (work() / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    call("openssl", "genrsa", "-out", work() / "accounts.key")
    os.environ["KUBECONFIG"] = str(write("kubeconfig", {
        "apiVersion": "v1", "kind": "Config", "current-context": "test",
        "clusters": [{"name": "test", "cluster": {"server": f"https://{ADDRESS}:6443", "certificate-authority": f"{work()}/api/apiserver.crt"}}],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
    }))
    Daemon("etcd", "--data-dir=/run/etcd", "--unsafe-no-fsync")
    # The feature that copies a node's zone to its pods is on by default from version 1.35 on.
    return Daemon("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--cert-dir=api", "--token-auth-file=tokens.csv",
                  f"--advertise-address={ADDRESS}", "--service-cluster-ip-range=10.96.0.0/24", "--kubelet-preferred-address-types=InternalIP",
                  "--service-account-issuer=test", "--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key",
                  "--enable-priority-and-fairness=false", "--runtime-config=admissionregistration.k8s.io/v1beta1=true",
                  "--feature-gates=MutatingAdmissionPolicy=true,PodTopologyLabelsAdmission=true")


def start_containerd() -> None:
    write("cni/pods.conflist", {"cniVersion": "0.4.0", "name": "pods", "plugins": [
        {"type": "bridge", "bridge": "pods", "isGateway": True, "ipam": {"type": "host-local", "subnet": PODS}}]})
    sandbox.start_containerd(f"""disabled_plugins = ["io.containerd.internal.v1.opt"]
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "{SANDBOX_IMAGE}"
        disable_apparmor = true
        disable_cgroup = true
        restrict_oom_score_adj = true
        cni = {{ bin_dir = "{sandbox.tool_paths('usr/lib/cni')[0]}", conf_dir = "{work()}/cni" }}""")
    call("ctr", "--namespace=k8s.io", "images", "import", built("*.oci.tar"))
    # The image that holds a pod's namespaces would come from a registry. Here it is Ottla's, with another command.
    with tarfile.open(built("*.oci.tar")) as archive:
        [manifest] = json.load(archive.extractfile("manifest.json"))
        config = json.load(archive.extractfile(manifest["Config"])) | {"config": {"Entrypoint": ["/usr/bin/sleep", "1000000"]}}
        write("pause/config.json", config)
        write("pause/manifest.json", [{"Config": "config.json", "Layers": ["layer"], "RepoTags": [SANDBOX_IMAGE]}])
        (work() / "pause/layer").write_bytes(archive.extractfile(manifest["Layers"][0]).read())
    call("tar", "-cf", "../pause.tar", "config.json", "layer", "manifest.json", cwd=work() / "pause")
    call("ctr", "--namespace=k8s.io", "images", "import", work() / "pause.tar")


def start_kubelet() -> Daemon:
    config = write("kubelet.json", {
        "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}}, "authorization": {"mode": "AlwaysAllow"},
        "cgroupDriver": "cgroupfs", "cgroupsPerQOS": False, "enforceNodeAllocatable": [], "failSwapOn": False, "oomScoreAdj": sandbox.oom_score(),
        "clusterDNS": [ADDRESS], "clusterDomain": "cluster.local", "makeIPTablesUtilChains": False,
        "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock", "volumePluginDir": f"{work()}/volume-plugins",
        "evictionHard": {"nodefs.available": "0%"}, "imageGCHighThresholdPercent": 100, "localStorageCapacityIsolation": False,
        # Mounted files are refreshed this often, instead of once a minute.
        "syncFrequency": "10s",
    })
    return Daemon("kubelet", f"--config={config}", "--kubeconfig=kubeconfig", f"--root-dir={work()}/kubelet", "--cert-dir=kubelet-certificates",
                  f"--node-ip={ADDRESS}")


def create_volumes() -> None:
    """Each volume is an empty directory of root, and serves one claim."""
    here = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [HOST_NAME]}]}
    volumes = [work() / f"volumes/volume-{number}" for number in range(VOLUMES)]
    for volume in volumes:
        volume.mkdir(parents=True)
    create({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "kubernetes.io/no-provisioner", "allowVolumeExpansion": True,
            "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}},
           *({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": volume.name},
              "spec": {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Ti"}, "storageClassName": "local", "local": {"path": str(volume)},
                       "nodeAffinity": {"required": {"nodeSelectorTerms": [here]}}}} for volume in volumes))
