"""The modules of Testcontainers start the image under a Docker engine, by the code of docs/containers.md.

Each program of `modules/` starts a container, prints its address, and stops it when stdin is closed.
"""

import os
import subprocess
import threading

import docker_engine
from clients import expect_served
from nodes import TIMEOUT_SECONDS, Cluster, expect, expect_equal, run
from sandbox import call, work

# The helper containers of the libraries would come from a registry.
VARIABLES = {"TESTCONTAINERS_RYUK_DISABLED": "true", "TESTCONTAINERS_CHECKS_DISABLE": "true", "TESTCONTAINERS_HOST_OVERRIDE": "localhost",
             "TESTCONTAINERS_CONNECTION_MODE": "docker_host"}
# The modules read the tag as a release of Confluent's image.
WITHOUT_ZOOKEEPER = "ottla:8.0.0"


def serves(cluster: Cluster, language: str, *command: str) -> None:
    docker_engine.watch_containers(cluster)
    errors = cluster.home / "errors.log"
    with open(errors, "w") as log:
        program = subprocess.Popen(command, cwd=os.environ[f"TESTCONTAINERS_{language}"], env=os.environ | VARIABLES, text=True,
                                   stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
    timeout = threading.Timer(3 * TIMEOUT_SECONDS, program.kill)
    timeout.start()
    cluster.defer(timeout.cancel)
    cluster.defer(program.kill)
    address = next((line.strip().partition("=")[2] for line in program.stdout if line.startswith("bootstrap.servers=")), None)
    expect(address, f"the module has not started the container: {errors.read_text()[-1500:]}")
    expect_served({"bootstrap.servers": address})
    program.communicate()
    expect_equal(program.returncode, 0, "the exit code of the program")


def java(cluster: Cluster, name: str) -> None:
    version = call("docker", "version", "--format={{.Server.APIVersion}}").strip()
    serves(cluster, "JAVA", "java", "-XX:TieredStopAtLevel=1", f"-Duser.home={work()}", f"-Dapi.version={version}", "-cp", ".:jars/*", "Start", name, IMAGE)


def java_starts_it_as_apache_kafka(cluster: Cluster) -> None:
    java(cluster, "kafka.KafkaContainer")


def java_starts_it_as_confluents_image(cluster: Cluster) -> None:
    java(cluster, "kafka.ConfluentKafkaContainer")


def java_starts_it_by_the_older_class(cluster: Cluster) -> None:
    java(cluster, "containers.KafkaContainer")


def go_starts_it(cluster: Cluster) -> None:
    serves(cluster, "GO", "./module", IMAGE)


def python_starts_it(cluster: Cluster) -> None:
    serves(cluster, "PYTHON", "venv/bin/python", "start.py", IMAGE)


def python_starts_it_with_kraft(cluster: Cluster) -> None:
    serves(cluster, "PYTHON", "venv/bin/python", "start.py", "--kraft", WITHOUT_ZOOKEEPER)


def node_starts_it(cluster: Cluster) -> None:
    serves(cluster, "NODE", "node", "start.mjs", WITHOUT_ZOOKEEPER)


def rust_starts_it(cluster: Cluster) -> None:
    serves(cluster, "RUST", "target/debug/testcontainers-module", IMAGE)


if __name__ == "__main__":
    IMAGE = docker_engine.start()
    call("docker", "tag", IMAGE, WITHOUT_ZOOKEEPER)
    run(java_starts_it_as_apache_kafka, java_starts_it_as_confluents_image, java_starts_it_by_the_older_class, go_starts_it,
        python_starts_it, python_starts_it_with_kraft, node_starts_it, rust_starts_it, side_by_side=1)
