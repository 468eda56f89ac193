"""Hosts on one machine. Each has network, UTS and mount namespaces, with an /etc and a /var/lib of its own.

All hosts know each other by the names that the test gives them. Each calls itself by another name, which no host can resolve,
as containers do. Nothing outside of the namespaces is changed.
"""

import ctypes
import http.client
import itertools
import os
import shlex
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from nodes import NODE_VARIABLES, TIMEOUT_SECONDS, expect, wait_until

INSIDE = "OTTLA_TEST_NAMESPACES"
OWN_FILES = ("hosts", "nsswitch.conf", "resolv.conf", "ottla")
# The mounts are made first. The process then only keeps the namespaces, until the test closes its input or ends.
KEEPER = """set -e
mount --rbind /etc "$1/etc/machine"
mount --bind "$2" "$1/etc/guide-bin/ottla"
mount --rbind "$1/etc" /etc
hostname "$3"
[ -z "$4" ] || mount --bind "$1/var-lib" /var/lib
echo ready
read -r _"""
TOOLS = {"kafka-topics.sh": "org.apache.kafka.tools.TopicCommand", "kafka-configs.sh": "org.apache.kafka.tools.ConfigCommand"}
device_numbers = itertools.count()


def enter_own_network():
    """Starts this program again in a network namespace in which it is root. The switches of all scenarios are there."""
    if INSIDE not in os.environ:
        as_root = [] if os.geteuid() == 0 else ["--map-root-user"]
        variables = os.environ | {INSIDE: "1", "PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin"}
        os.execvpe("unshare", ["unshare", "--net", *as_root, sys.executable, *sys.argv], variables)
    ip("link set lo up")


def ip(*commands, at=()):
    subprocess.run([*at, "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


def hosts(cluster, *names):
    """Makes hosts with these names, and one more for clients, on a switch of their own. Returns the one for clients first."""
    switch = f"switch{next(device_numbers)}"
    ip(f"link add {switch} type bridge", f"link set {switch} up")
    addresses = {name: f"10.77.0.{number}" for number, name in enumerate(("client", *names), 1)}
    return [Host(cluster, name, addresses, switch) for name in addresses]


class Host:
    def __init__(self, cluster, name, addresses, switch):
        self.name, self.home, self.process = name, cluster.home / name, None
        self.teardown = cluster.teardown
        self.make_files(addresses)
        # Clients keep the machine's /var/lib, since Kafka's jars may be there.
        arguments = [self.home, cluster.binary, f"container-of-{name}", "" if name == "client" else "own /var/lib"]
        self.keeper = subprocess.Popen(["unshare", "--net", "--uts", "--mount", "sh", "-c", KEEPER, "keeper", *arguments],
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        cluster.defer(self.end)
        expect(self.keeper.stdout.readline(), f"the namespaces of {name} could not be made")
        self.inside = ["nsenter", "--target", str(self.keeper.pid), "--net", "--uts", "--mount"]
        port = f"port{next(device_numbers)}"
        ip(f"link add {port} type veth peer name eth0 netns {self.keeper.pid}", f"link set {port} master {switch} up")
        ip(f"address add {addresses[name]}/24 dev eth0", "link set eth0 up", "link set lo up", at=self.inside)

    def make_files(self, addresses):
        etc = self.home / "etc"
        for directory in (etc / "machine", etc / "guide-bin", etc / "ottla", self.home / "var-lib"):
            directory.mkdir(parents=True)
        for entry in set(os.listdir("/etc")) - {*OWN_FILES, "machine"}:
            (etc / entry).symlink_to(f"machine/{entry}")
        (etc / "hosts").write_text("127.0.0.1 localhost\n" + "".join(f"{address} {name}\n" for name, address in addresses.items()))
        (etc / "nsswitch.conf").write_text("passwd: files\ngroup: files\nhosts: files\n")
        (etc / "guide-bin/ottla").touch()
        jars = os.environ.get("KAFKA_TOOLS", Path(__file__).resolve().parents[2] / "target/cache/kafka/tools")
        for script, main in TOOLS.items():
            java = shlex.join([os.path.realpath(shutil.which("java")), "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", f"{jars}/*", main])
            (etc / "guide-bin" / script).write_text(f'#!/bin/sh\nexec {java} "$@"\n')
            (etc / "guide-bin" / script).chmod(0o755)

    def file(self, path):
        """Where the test finds a file of this host's /etc."""
        return self.home / str(path).lstrip("/")

    def shell(self, command):
        """Commands run in /etc/ottla."""
        variables = ["PATH=/etc/guide-bin:/usr/bin:/bin", *map("=".join, NODE_VARIABLES.items())]
        return [*self.inside, "env", "-i", *variables, "sh", "-c", f"cd /etc/ottla && exec {command}"]

    def attempt(self, command, text=""):
        return subprocess.run(self.shell(command), input=text, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)

    def run(self, command, text=""):
        """Runs a command that must succeed, and returns all that it has printed."""
        done = self.attempt(command, text)
        expect(done.returncode == 0, f"`{command}` on {self.name} has exited with {done.returncode}: {done.stdout[-300:]} {done.stderr[-500:]}")
        return done.stdout + done.stderr

    def start(self, command):
        files = (path for path in self.file("/etc/ottla").rglob("*") if path.suffix in (".pem", ".properties"))
        self.teardown.add_settings(*(path.read_text() for path in files))
        self.process = self.teardown.start(self.name, self.shell(command), self.home / "node.log")

    def stop(self):
        self.process.terminate()
        expect(self.process.wait(TIMEOUT_SECONDS) == 0, f"the node on {self.name} has not stopped cleanly")

    def wait_until_ready(self, path="/health/ready"):
        def is_ready():
            expect(self.process.poll() is None, f"the node on {self.name} has exited: {(self.home / 'node.log').read_text()[-500:]}")
            # The default address for HTTP is local to the host, so a thread of its own enters that network.
            with ThreadPoolExecutor(1) as thread:
                status, text = thread.submit(self.get, path).result()
            return status == 200 and "requests to" not in text

        wait_until(is_ready, f"{path} on {self.name} is 200 and reports no failing peer")

    def get(self, path):
        with open(f"/proc/{self.keeper.pid}/ns/net") as network:
            expect(ctypes.CDLL(None).setns(network.fileno(), 0) == 0, f"the network of {self.name} cannot be entered")
        connection = http.client.HTTPConnection("127.0.0.1", 9644, timeout=90)
        try:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode().strip()
        except (OSError, http.client.HTTPException):
            return 0, ""
        finally:
            connection.close()

    def end(self):
        self.keeper.kill()
        self.keeper.wait()
