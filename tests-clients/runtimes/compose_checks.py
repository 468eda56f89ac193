"""The compose file for three nodes under a Docker engine. CI runs this, so it is short; `docker_checks.py` has more."""

import docker_engine
from clients import get
from docker_engine import Project
from nodes import Cluster, expect_equal, run
from sandbox import built, call


def three_nodes_serve_the_host_and_new_containers_find_the_data(cluster: Cluster) -> None:
    project = Project(cluster, built("compose.yaml"))
    project.up()
    expect_equal(get("127.0.0.1", 9680, "/api/v1/session")[0], 200, "the status of the console")
    project.shell("ottla-2", "ottla topic create letters -b ottla-1:9092")
    call(cluster.binary, "produce", "letters", "-b", "localhost:19092", input="hello\n")
    project.compose("down", "--timeout=0")
    project.up()
    expect_equal(call(cluster.binary, "consume", "letters", "--offset=start", "--num=1", "-b", "localhost:39092"), "hello\n", "the records")


if __name__ == "__main__":
    docker_engine.start()
    run(three_nodes_serve_the_host_and_new_containers_find_the_data)
