"""The compose file for three nodes under a Docker engine. CI runs this, so it is short; `docker_checks.py` has more."""

import docker_engine
from clients import get
from docker_engine import Project
from nodes import Cluster, expect_equal, run, wait_until
from sandbox import attempt, built


def three_nodes_serve_the_host_and_new_containers_find_the_data(cluster: Cluster) -> None:
    project = Project(cluster, built("compose.yaml"))
    project.up()
    expect_equal(get("127.0.0.1", 9680, "/api/v1/session")[0], 200, "the status of the console")
    expect_equal([get("127.0.0.1", 8081, "/schemas/types")[0], get("127.0.0.1", 8082, "/topics")[0]], [200, 200],
                 "the statuses of the registry and the proxy")
    project.shell("ottla-2", "ottla topic create letters -b ottla-1:9092")
    # On a busy machine a command may time out while a leader is elected. A repeated record does not change the first.
    produce = [cluster.binary, "produce", "letters", "-b", "localhost:19092"]
    wait_until(lambda: attempt(*produce, input="hello\n").returncode == 0, "the record is acknowledged")
    cluster.may_set_aside = True
    project.compose("down", "--timeout=0")
    project.up()
    consume = [cluster.binary, "consume", "letters", "--offset=start", "--num=1", "-b", "localhost:39092"]
    expect_equal(wait_until(lambda: attempt(*consume).stdout, "the record is read"), "hello\n", "the first record")


if __name__ == "__main__":
    docker_engine.start()
    run(three_nodes_serve_the_host_and_new_containers_find_the_data)
