"""The image under a Docker engine and Compose, as docs/containers.md describes it."""

import json
import re
import sys

import docker_engine
from clients import Writer, expect_kept, expect_served, get
from docker_engine import Project
from image_archives import empty_image
from image_checks import OTHER_VOLUMES, OWN_VOLUME
from nodes import ROOT, Cluster, expect, expect_equal, run, wait_until
from sandbox import attempt, built, call

LOCAL = {"bootstrap.servers": "localhost:9092"}


def project_of(cluster: Cluster, **file: object) -> Project:
    (cluster.home / "compose.json").write_text(json.dumps({"name": "test", **file}))
    return Project(cluster, cluster.home / "compose.json")


def wait_until_healthy(container: str) -> None:
    wait_until(lambda: call("docker", "inspect", "--format={{.State.Health.Status}}", container) == "healthy\n", "the container is healthy")


def one_node_serves_and_stops_cleanly_as_any_user_without_privileges(cluster: Cluster) -> None:
    docker_engine.watch_containers(cluster)
    container = call("docker", "run", "--detach", "-p", "127.0.0.1:9092:9092", "-p", "127.0.0.1:9680:9680", "--read-only",
                     "--cap-drop=ALL", "--user=12345", IMAGE).strip()
    cluster.defer(lambda: call("docker", "rm", "--force", "--volumes", container))
    wait_until_healthy(container)
    expect_served(LOCAL)
    expect_equal(get("127.0.0.1", 9680, "/api/v1/session")[0], 200, "the status of the console")
    expect("anonymous volume" in attempt("docker", "logs", container).stderr, "the log does not say that a new container would lack the data")
    call("docker", "stop", "--time=60", container)
    expect_equal(call("docker", "wait", container), "0\n", "the exit code")
    call("docker", "start", container)
    wait_until_healthy(container)
    expect_kept(LOCAL)


def the_volumes_of_public_compose_files_keep_the_data(cluster: Cluster) -> None:
    paths = {path.replace("/", "-")[1:]: path for path in (OWN_VOLUME, *OTHER_VOLUMES)}
    project = project_of(cluster, volumes={name: {} for name in paths},
                         services={name: {"image": IMAGE, "volumes": [f"{name}:{path}"]} for name, path in paths.items()})
    project.up()
    for name in paths:
        project.shell(name, f"echo {name} | ottla produce letters")
    expect("volume" not in project.compose("logs"), "a volume that is used gives a warning")
    project.compose("down")
    project.up()
    for name in paths:
        expect_equal(project.shell(name, "ottla consume letters --offset start --num 1"), f"{name}\n", "the records in a new container")


def an_init_container_waits_for_the_broker(cluster: Cluster) -> None:
    create = "/opt/kafka/bin/kafka-topics.sh --bootstrap-server kafka:9092 --create --topic orders --partitions 6"
    project = project_of(cluster, services={
        "kafka": {"image": IMAGE, "environment": {
            "KAFKA_NODE_ID": 1, "KAFKA_PROCESS_ROLES": "broker,controller", "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@kafka:9093",
            "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER", "KAFKA_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093",
            "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka:9092"}},
        "init": {"image": IMAGE, "entrypoint": ["/bin/sh", "-c"], "command": [create]},
    })
    project.compose("up", "--detach", "init")
    wait_until(lambda: "waiting for a broker" in project.compose("logs", "init"), "the init container waits")
    project.up("kafka")
    expect_equal(call("docker", "wait", "test-init-1"), "0\n", "the exit code of the init container")
    expect(re.search(r"orders +6 ", project.shell("kafka", "ottla topic list")), "the topic lacks its partitions")


def three_nodes_serve_while_one_is_killed_and_lose_nothing_in_a_restart_of_all(cluster: Cluster) -> None:
    project = Project(cluster, built("compose.yaml"))
    services = json.loads(project.compose("config", "--format=json"))["services"].values()
    expect_equal({port["host_ip"] for service in services for port in service["ports"]}, {"127.0.0.1"}, "where the ports are published")
    project.up()
    writer = Writer(cluster, {"bootstrap.servers": "localhost:19092"})
    writer.wait_for_progress()
    cluster.may_set_aside = True
    project.compose("kill", "ottla-2")
    writer.wait_for_progress()
    project.up()
    wait_until(lambda: writer.isr_sizes() == [3, 3, 3], "the ISRs are full again")
    project.compose("down")
    project.up()
    writer.finish()


def the_image_index_gives_each_architecture_its_image(cluster: Cluster) -> None:
    """The image for the other architecture has no files."""
    own = call("docker", "inspect", "--format={{.Architecture}}", IMAGE).strip()
    other = "arm64" if own == "amd64" else "amd64"
    (empty := cluster.home / other).write_bytes(empty_image(IMAGE.partition(":")[2], other))
    index = call(sys.executable, ROOT / "packaging/join_images.py", "--output", cluster.home, built("*.oci.tar"), empty).strip()
    skopeo = ["skopeo", "--insecure-policy", "--tmpdir", cluster.home]
    call(*skopeo, "copy", "--all", f"oci-archive:{index}", f"dir:{cluster.home}/copied")
    for architecture in (own, other):
        found = json.loads(call(*skopeo, f"--override-arch={architecture}", "inspect", f"dir:{cluster.home}/copied"))
        expect_equal(found["Architecture"], architecture, "the architecture of the chosen image")
    call("ctr", "images", "import", "--all-platforms", "--no-unpack", index)
    expect(re.search(rf"library/{IMAGE} .* linux/amd64,linux/arm64 ", call("ctr", "images", "list")), "containerd lacks a platform")
    call(*skopeo, "copy", f"oci-archive:{index}", "docker-daemon:from-index:1")
    expect(call("docker", "run", "--rm", "from-index:1", "ottla", "--version").startswith("ottla "), "the image of the index does not run")


if __name__ == "__main__":
    IMAGE = docker_engine.start()
    run(one_node_serves_and_stops_cleanly_as_any_user_without_privileges, the_volumes_of_public_compose_files_keep_the_data,
        an_init_container_waits_for_the_broker, three_nodes_serve_while_one_is_killed_and_lose_nothing_in_a_restart_of_all,
        the_image_index_gives_each_architecture_its_image, side_by_side=1)
