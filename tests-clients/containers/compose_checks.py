"""The compose file for three nodes, as docker-compose reads it. The variable CONTAINER_TOOLS names the directory of that program."""

import json
import os
from pathlib import Path

from clients import Writer, get
from engine import Container, Network, call, enter_namespaces, image_settings, work
from nodes import expect_equal, run, wait_until


def three_nodes_serve_the_host_and_other_containers_while_one_is_killed(cluster):
    program = Path(os.environ["CONTAINER_TOOLS"]) / "docker-compose"
    services = json.loads(call(program, "--file", work() / "compose.yaml", "config", "--format", "json"))["services"]
    [image] = json.loads((work() / "layout/manifest.json").read_text())
    network, nodes = Network(cluster), []
    for name, service in services.items():
        expect_equal([service["image"]], image["RepoTags"], f"the image of {name}")
        expect_equal({port["host_ip"] for port in service["ports"]}, {"127.0.0.1"}, f"where the ports of {name} are published")
        expect_equal(service["healthcheck"]["test"], image_settings()["Healthcheck"]["Test"], f"the health check of {name}")
        ports = {int(port["published"]): port["target"] for port in service["ports"]}
        mounts = {volume["target"]: network.volume(volume["source"]) for volume in service["volumes"]}
        nodes.append(Container(network, name, service["environment"], mounts, ports).start())
    for node in nodes:
        node.wait_until_healthy()
    expect_equal(get("localhost", 9680, "/api/v1/session")[0], 200, "the status of the console")

    writer = Writer(cluster, {"bootstrap.servers": "localhost:19092"})
    writer.wait_for_progress()
    expect_equal(Container(network, "application").shell("ottla doctor -b ottla-1:9092").count("advertised as"), 3, "the brokers")
    nodes[1].kill()
    writer.wait_for_progress()
    nodes[1].start().wait_until_healthy()
    wait_until(lambda: writer.isr_sizes() == [3, 3, 3], "the ISRs are full again")
    writer.finish()
    for node in nodes:
        node.stop()


if __name__ == "__main__":
    enter_namespaces()
    run(three_nodes_serve_the_host_and_other_containers_while_one_is_killed)
