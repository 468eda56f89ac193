"""A Docker engine in the sandbox, with Ottla's image, and projects of Compose."""

import os
import subprocess
import time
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


def watch_containers(cluster: Cluster) -> None:
    """Gives the teardown the logs of all containers, and each failure of one that the engine has not killed."""
    cluster.teardown.follow(work() / "docker/containers", "*/*-json.log")
    line = "{{.Action}} {{.Actor.Attributes.name}} {{or .Actor.Attributes.signal .Actor.Attributes.exitCode}}"
    events = subprocess.Popen(["docker", "events", f"--since={time.time():.3f}", "--filter=event=kill", "--filter=event=die", f"--format={line}"],
                              stdout=subprocess.PIPE, text=True)

    def note_exits() -> None:
        if events.poll() is not None:
            cluster.teardown.note_unexpected_exit("docker events", events.returncode)
        events.terminate()
        happened = [line.split() for line in events.communicate()[0].splitlines()]
        signalled = {(name, 128 + int(number)) for action, name, number in happened if action == "kill"}
        for action, name, number in happened:
            # An init container ends by itself, with 0.
            if action == "die" and int(number) != 0 and (name, int(number)) not in signalled:
                cluster.teardown.note_unexpected_exit(name, number)

    cluster.defer(note_exits, before_kill=True)


class Project:
    """The containers of a compose file. Their logs are kept if the scenario fails."""

    def __init__(self, cluster: Cluster, file: Path) -> None:
        self.command = ["docker-compose", "--file", file]
        watch_containers(cluster)
        cluster.defer(lambda: self.compose("down", "--volumes", "--timeout=0"))
        cluster.defer(lambda: (cluster.home / "containers.log").write_text(attempt(*self.command, "logs").stdout))

    def compose(self, *arguments: object) -> str:
        return call(*self.command, *arguments, stdin=subprocess.DEVNULL)

    def up(self, *services: str) -> None:
        self.compose("up", "--wait", f"--wait-timeout={UP_SECONDS_MAX}", *services)

    def shell(self, service: str, line: str) -> str:
        return self.compose("exec", "-T", service, "sh", "-c", line)
