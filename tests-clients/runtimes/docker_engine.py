"""A Docker engine in the sandbox, with Ottla's image, and projects of Compose."""

import os
import subprocess
from pathlib import Path

import sandbox
from nodes import Cluster
from sandbox import Daemon, attempt, built, call, work

UP_SECONDS_MAX = 180


def start() -> str:
    """Enters the sandbox, and returns the name of the image."""
    sandbox.enter("image")
    # The plugin `opt` would write to the machine's /opt.
    sandbox.start_containerd('disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]')
    os.environ["DOCKER_HOST"] = "unix:///run/docker.sock"
    (work() / "daemon.json").write_text("{}")
    # Without --dns, containers would get the addresses of public name servers.
    Daemon("dockerd", "--config-file=daemon.json", "--containerd=/run/containerd/containerd.sock", f"--data-root={work()}/docker",
           "--exec-opt=native.cgroupdriver=cgroupfs", f"--oom-score-adjust={sandbox.oom_score()}", "--dns=127.0.0.1").wait_for("docker", "version")
    return call("docker", "load", "--input", built("*.oci.tar")).split()[-1]


class Project:
    """The containers of a compose file. Their logs are kept if the scenario fails."""

    def __init__(self, cluster: Cluster, file: Path) -> None:
        self.command = ["docker-compose", "--file", file]
        cluster.defer(lambda: self.compose("down", "--volumes", "--timeout=0"))
        cluster.defer(lambda: (cluster.home / "containers.log").write_text(attempt(*self.command, "logs").stdout))

    def compose(self, *arguments: object) -> str:
        return call(*self.command, *arguments, stdin=subprocess.DEVNULL)

    def up(self, *services: str) -> None:
        self.compose("up", "--wait", f"--wait-timeout={UP_SECONDS_MAX}", *services)

    def shell(self, service: str, line: str) -> str:
        return self.compose("exec", "-T", service, "sh", "-c", line)
